//! Starts release 5 at every point of release 4's logs where an invoice has changed, and checks
//! what the upgrade promises for that invoice.

use std::collections::{BTreeMap, BTreeSet};

use billing_core::release::DEBTS;
use billing_core::{
    Act, Action, AttemptState, Command, EntryKind, Evidence, InvoiceId, InvoiceStatus, InvoiceView,
    Ledger, NextStepKind, PaymentNews, RecordEntry, Reference, ReportOnPayment, StrikePayment,
};

use crate::logs::{self, Log};
use crate::replica::Replica;

/// Returns the positions of the entries that have changed an invoice, with the ids of those
/// invoices. The last entry has all ids.
fn changes(log: &Log, states: &[Replica]) -> Vec<(usize, Vec<InvoiceId>)> {
    let mut changes = Vec::new();
    for (nth, pair) in (1..).zip(states.windows(2)) {
        let [before, after] = pair else { continue };
        let ids = if nth + 1 == states.len() || log.entries[nth].restored.is_some() {
            after.ids()
        } else {
            let first = before.ledger.audit_last_index() + 1;
            let (records, _) = after.ledger.audit(first, usize::MAX);
            let ids: BTreeSet<_> = records
                .into_iter()
                .filter_map(|record| record.invoice)
                .collect();
            ids.into_iter().collect()
        };
        if !ids.is_empty() && !after.ledger.awaits_restore() {
            changes.push((nth, ids));
        }
    }
    changes
}

fn is_settled(invoice: &InvoiceView) -> bool {
    matches!(
        invoice.status,
        InvoiceStatus::Paid | InvoiceStatus::Cancelled
    )
}

/// Gives a settled invoice with a payment its journal, by a fact that changes no sum: the merchant
/// has won a dispute of which the ledger never heard.
fn touch(replica: &mut Replica, invoice: &InvoiceView) {
    let payment = invoice
        .entries
        .iter()
        .find(|entry| entry.kind.is_money_in());
    let Some(payment) = payment.filter(|_| is_settled(invoice)) else {
        return;
    };
    let won = Command::ReportOnPayment(Box::new(ReportOnPayment {
        invoice: invoice.invoice.clone(),
        payment: payment.id.clone(),
        news: PaymentNews::DisputeWon {
            id: Reference::new("du_unheard").unwrap(),
        },
        at: None,
    }));
    replica.run(won).unwrap();
}

/// The amount due, and the sum to refund.
fn sums(invoice: &InvoiceView) -> (u64, u64) {
    (invoice.balance.due, invoice.balance.to_refund)
}

/// What the upgrade has done to an invoice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Outcome {
    Same,
    /// The sums are the same, but today's rules have another question.
    OtherQuestion,
    /// The rules give other sums, and the invoice has asked at the upgrade.
    Asks,
    /// Like `Asks`, but the invoice was settled, and has asked at the next change of its money.
    AsksLater,
}

/// Upgrades a copy that archives all its settled invoices, and checks one invoice.
fn check_upgrade(before: &Replica, old: &InvoiceView) -> Outcome {
    let id = &old.invoice;
    let mut replica = before.upgraded(0);
    let mut new = replica.view(id).unwrap();
    if is_settled(old) {
        assert_eq!((new.status, new.balance), (old.status, old.balance));
        touch(&mut replica, old);
        new = replica.view(id).unwrap();
    }
    assert!(new.balance.due <= old.balance.due, "{old:#?}\n{new:#?}");
    assert!(
        new.balance.to_refund <= old.balance.to_refund,
        "{old:#?}\n{new:#?}"
    );
    let entries = |invoice: &InvoiceView| -> Vec<_> {
        let entries = invoice.entries.iter();
        entries
            .map(|entry| (entry.id.clone(), entry.at, entry.moved))
            .collect()
    };
    assert_eq!(entries(&new), entries(old));

    let step = |invoice: &InvoiceView| invoice.next_step.as_ref().map(|step| step.kind);
    let Some(change) = new.journal.as_ref().unwrap().rule_change else {
        assert_eq!(sums(&new), sums(old), "{old:#?}\n{new:#?}");
        if (new.status, step(&new)) == (old.status, step(old)) {
            return Outcome::Same;
        }
        // The upgrade starts no charge, and closes no invoice.
        assert_eq!(new.status, InvoiceStatus::Review, "{old:#?}\n{new:#?}");
        return Outcome::OtherQuestion;
    };
    assert_eq!((change.old_due, change.old_to_refund), sums(old));
    match &new.open_attempt {
        Some(attempt) => assert_ne!(attempt.state, AttemptState::Open),
        None => {
            assert_eq!(new.status, InvoiceStatus::Review);
            assert_eq!(step(&new), Some(NextStepKind::AcceptNewRules));
        }
    }

    let accept = Command::Act(Box::new(Act {
        action: Action::AcceptNewRules {
            invoice: id.clone(),
        },
        version: new.journal.map(|journal| journal.version),
        confirmed: false,
    }));
    replica.run(accept).unwrap();
    let accepted = replica.view(id).unwrap();
    assert_eq!(sums(&accepted), (change.new_due, change.new_to_refund));
    assert_ne!(accepted.status, InvoiceStatus::Pending);
    if is_settled(old) {
        Outcome::AsksLater
    } else {
        Outcome::Asks
    }
}

/// Calls `visit` once for each state of each invoice in the logs.
fn for_each_invoice(mut visit: impl FnMut(&Replica, &InvoiceView)) {
    for log in logs::read(DEBTS) {
        let states = log.replay();
        let mut seen = Vec::new();
        for (nth, ids) in changes(&log, &states) {
            for invoice in ids.iter().filter_map(|id| states[nth].view(id)) {
                let state = (
                    invoice.invoice.clone(),
                    invoice.status,
                    invoice.balance,
                    invoice.extension.clone(),
                );
                if !seen.contains(&state) {
                    seen.push(state);
                    visit(&states[nth], &invoice);
                }
            }
        }
    }
}

#[test]
#[ignore = "needs xz"]
fn the_upgrade_changes_no_invoice_of_the_shop() {
    let mut archived = 0;
    for_each_invoice(|replica, invoice| {
        assert_eq!(
            check_upgrade(replica, invoice),
            Outcome::Same,
            "{invoice:#?}"
        );
        archived += usize::from(replica.ledger.archived_number(&invoice.invoice).is_some());
    });
    assert!(archived > 0, "release 4 has archived none of them");
}

/// Returns a strike of each entry, and a lost dispute of each payment. The releases disagree about
/// these where a payment was refunded or disputed before.
fn losses(invoice: &InvoiceView) -> Vec<Command> {
    let mut commands = Vec::new();
    for entry in invoice.entries.iter().filter(|entry| !entry.struck) {
        commands.push(Command::StrikePayment(StrikePayment {
            invoice: invoice.invoice.clone(),
            reference: entry.id.clone(),
            evidence: Evidence::new("a test").unwrap(),
        }));
        if entry.kind == EntryKind::Payment {
            let payment = entry.id.clone();
            let id = Reference::new("du_lost").unwrap();
            let dispute = RecordEntry::new(&invoice.invoice, &id, EntryKind::Dispute { payment });
            commands.push(Command::RecordEntry(Box::new(dispute)));
        }
    }
    commands
}

#[test]
#[ignore = "needs xz"]
fn an_invoice_asks_where_the_rules_differ() {
    let mut counts = BTreeMap::new();
    for_each_invoice(|replica, invoice| {
        if invoice.entries.len() < 2 {
            return;
        }
        for loss in losses(invoice) {
            let mut replica = replica.clone();
            if replica.run(loss).is_ok() {
                let old = replica.view(&invoice.invoice).unwrap();
                *counts.entry(check_upgrade(&replica, &old)).or_insert(0) += 1;
            }
        }
    });
    for outcome in [Outcome::Same, Outcome::Asks, Outcome::AsksLater] {
        assert!(counts.contains_key(&outcome), "{counts:?}");
    }
}

/// The ledger checks its invariants after each entry, and when it reads a snapshot.
#[test]
#[ignore = "needs xz"]
fn the_rest_of_a_log_runs_on_an_upgraded_ledger() {
    for log in logs::read(DEBTS) {
        let states = log.replay();
        let middle = states.len() / 2;
        let mut replica = states[middle].upgraded(u32::MAX);
        let rest = log.entries[middle + 1..].iter();
        for entry in rest.take_while(|entry| entry.restored.is_none()) {
            replica.apply(entry.stamp, &entry.batch);
        }
        let mut snapshot = Vec::new();
        replica.ledger.write_to(&mut snapshot).unwrap();
        let read = Ledger::read_from(&mut snapshot.as_slice()).unwrap();
        assert_eq!(read.format(), 9, "{}", log.name);
        assert_eq!(read.state_hash(), replica.ledger.state_hash());
    }
}
