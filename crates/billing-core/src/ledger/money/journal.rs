//! Appends facts to an invoice's journal, keeps the record's copies of it, and audits its entries
//! and alarms. Sets no status.

use std::sync::{Arc, LazyLock};

use billing_account::{Account, is_correction};
use billing_types::limits::{ENTRIES_MAX, FACTS_MAX, FACTS_RESERVED, STRUCK_KEPT_MAX};
use billing_types::order::SuspendedSchedule;
use billing_types::{
    Alarm, AmountMinor, AuditEvent, Bound, EntryDate, Evidence, Fact, FactKind, FencingToken,
    InvoiceId, Origin, Posting, RecordEntry, Reference, Rejection, ReviewReason, VoidReason,
    invalid,
};

use super::additions::note_correction;
use super::older::{drop_older_fields, may_have_failed};
use crate::ledger::attempt::{return_to_own_attempt, strike_charge};
use crate::ledger::record::{Charge, Context, Invoice, InvoiceHandle, Phase};

/// Appends a fact that the sender of the current command has told. Unless the fact can change
/// no sum, the caller must be inside of `change_money`.
pub(crate) fn append_fact(cx: &Context, invoice: &mut InvoiceHandle, kind: FactKind) {
    append_from(cx, cx.origin, invoice, kind);
}

/// Like [`append_fact`], for a fact that the ledger has concluded itself.
pub(crate) fn append_by_ledger(cx: &Context, invoice: &mut InvoiceHandle, kind: FactKind) {
    append_from(cx, Origin::Ledger, invoice, kind);
}

/// Like [`append_fact`], with another origin.
pub(crate) fn append_from(
    cx: &Context,
    origin: Origin,
    invoice: &mut InvoiceHandle,
    kind: FactKind,
) {
    let fact = Fact {
        origin,
        ..new_fact(cx, invoice, kind)
    };
    if is_correction(&fact) {
        note_correction(cx, invoice);
    }
    let invoice = invoice.change();
    invoice.account_cache.clear();
    let journal = open_journal(invoice);
    journal.reserve_exact(1);
    journal.push(fact);
}

/// Builds a fact that the sender of the current command has told.
pub(crate) fn new_fact(cx: &Context, invoice: &Invoice, kind: FactKind) -> Fact {
    Fact {
        kind,
        origin: cx.origin,
        recorded_at: Some(cx.wall_earliest()),
        status: invoice.status(),
    }
}

/// Returns the stored journal. The first call stores what follows from the record's fields, so a
/// rule must make it before it changes the debt, a payment, the phase or an attempt.
pub(crate) fn open_journal(invoice: &mut Invoice) -> &mut Vec<Fact> {
    if !invoice.has_journal() {
        let journal = invoice.journal().into_owned();
        // A review without a journal has suspended no schedule.
        let mut was_failed =
            matches!(invoice.phase, Phase::Review(_)) && is_declined_for_good(invoice);
        if invoice.has_older_money() {
            was_failed |= may_have_failed(invoice);
            drop_older_fields(invoice);
        }
        if was_failed {
            invoice.extension.suspended = Some(Box::new(SuspendedSchedule {
                was_failed,
                ..SuspendedSchedule::default()
            }));
        }
        invoice.extension.journal = Some(journal);
    }
    invoice.extension.journal.get_or_insert_default()
}

/// Updates the record's copies of its journal, and audits each payment that no longer counts.
/// Returns the account.
pub(super) fn follow_journal(cx: &mut Context, invoice: &mut InvoiceHandle) -> Arc<Account> {
    static FOLLOWS_PAYMENT: LazyLock<Evidence> = LazyLock::new(|| {
        Evidence::new("it no longer counts on the invoice of its payment").expect("a short text")
    });
    let account = invoice.account();
    let evidence = cx
        .evidence
        .take()
        .unwrap_or_else(|| FOLLOWS_PAYMENT.clone());
    for gone in update_copies(invoice.change(), &account, &evidence) {
        let what = AuditEvent::PaymentStruck {
            reference: gone.reference,
            evidence: evidence.clone(),
        };
        cx.append_audit(
            what,
            Some(&invoice.id),
            FencingToken::NONE,
            Some(gone.number),
        );
    }
    account
}

/// Brings the fields that older rules and clients read in line with the journal: the row, the
/// payments and the struck ids. Ends the questions about a row that the journal has answered.
/// Returns the payments that no longer count.
fn update_copies(invoice: &mut Invoice, account: &Account, evidence: &Evidence) -> Vec<Charge> {
    if account.book.total.is_none() {
        invoice.extension.row = account.row().cloned().map(Box::new);
    }
    if invoice
        .extension
        .rise
        .as_ref()
        .is_some_and(|rise| invoice.has_taken(rise))
    {
        invoice.extension.rise = None;
    }
    // If money is due again, a worker looks at the void row before it charges.
    if account.balance.due == 0 {
        invoice.extension.awaited_void_row = None;
    }
    let is_received = |id: &Reference| account.received().any(|line| line.id() == id);
    let is_gone = |charge: &&Charge| !is_received(&charge.reference);
    let gone: Vec<_> = invoice.charges.iter().filter(is_gone).cloned().collect();
    for charge in &gone {
        let object = invoice.object.clone();
        strike_charge(invoice, &charge.reference, evidence);
        // The customer can pay the object of a failed debit again. So it may be with an object
        // whose id an operator has typed by mistake.
        let void = account.book.void_of(&charge.reference);
        if void.is_some_and(|void| void.reason != VoidReason::Struck) {
            invoice.object = object;
        }
    }
    for line in account.received() {
        let is_listed = |charge: &Charge| charge.reference == *line.id();
        if let Some(number) = line.posting.number
            && !invoice.charges.iter().any(is_listed)
        {
            invoice.charges.push(Charge {
                reference: line.id().clone(),
                number,
                amount: line.posting.amount,
                currency: line.posting.currency,
            });
            invoice.slot.settle(number, line.id());
            return_to_own_attempt(invoice, line.id());
        }
    }
    let struck = struck_ids(account);
    if !struck.is_empty() || invoice.notes.is_some() {
        invoice.notes_mut().struck = struck;
    }
    gone
}

/// Returns the payments that a gate must not record again. A failed debit is left out, because
/// its object may still succeed. So is another customer's payment: a gate of an earlier release
/// would ask about it before each charge, and a worker would take it for a loss.
fn struck_ids(account: &Account) -> Vec<Reference> {
    let book = &account.book;
    let payments = book.lines.iter().filter(|line| line.kind().is_money_in());
    let mut gone: Vec<_> = payments
        .filter(|line| !line.is_received() && !book.is_of_other_customer(line))
        .collect();
    gone.sort_by_key(|line| line.changed_at);
    let is_reversed = |id| {
        book.void_of(id)
            .is_some_and(|void| void.reason == VoidReason::Reversed)
    };
    book.void_ids
        .iter()
        .map(|(id, _)| id)
        .chain(gone.into_iter().map(|line| line.id()))
        .filter(|id| !is_reversed(id))
        .take(STRUCK_KEPT_MAX)
        .cloned()
        .collect()
}

/// Refuses an operator's fact, or the closing of a row, if the journal is nearly full. The last
/// places are for money that the provider reports.
pub(crate) fn check_room(invoice: &Invoice) -> Result<(), Rejection> {
    check_facts(invoice, FACTS_MAX - FACTS_RESERVED)
}

pub(crate) fn check_facts(invoice: &Invoice, max: usize) -> Result<(), Rejection> {
    if invoice.journal().len() >= max {
        let bound = format!("that of an invoice whose money has changed fewer than {max} times");
        return Err(invalid("invoice_id", bound));
    }
    Ok(())
}

/// A void entry makes room for a new one, until the journal is full.
pub(crate) fn check_entry_limit(invoice: &Invoice, account: &Account) -> Result<(), Rejection> {
    let lines = &account.book.lines;
    let standing = lines.iter().filter(|line| line.void.is_none()).count();
    Bound::ChargesPerInvoice.check(standing + account.book.open_disputes.len(), ENTRIES_MAX)?;
    Bound::ChargesPerInvoice.check(invoice.journal().len(), FACTS_MAX)
}

/// Builds the entry of a command. Without a date, the money has moved now.
pub(crate) fn posting_of(cx: &Context, record: &RecordEntry) -> Posting {
    Posting {
        id: record.id.clone(),
        kind: record.kind.clone(),
        amount: record.amount,
        currency: record.currency,
        date: Some(EntryDate {
            at: record.at.or(cx.act.at).unwrap_or(cx.wall_earliest()),
            day: cx.act.day,
        }),
        test: record.test,
        own: false,
        pays_rest: false,
        number: None,
        share_of: None,
    }
}

pub(crate) fn audit_entry(cx: &mut Context, invoice: &Invoice, entry: &Posting) {
    let what = AuditEvent::EntryRecorded {
        id: entry.id.clone(),
        kind: entry.kind.clone(),
        amount: entry.amount.map_or(0, AmountMinor::get),
        currency: entry.currency.or(invoice.currency()),
    };
    cx.audit_invoice(&invoice.id, what);
}

pub(crate) fn raise_alarm(
    cx: &mut Context,
    id: &InvoiceId,
    payment: &Reference,
    reason: ReviewReason,
) {
    cx.scalars.charge_alarms += 1;
    cx.effects.alarms.push(Alarm {
        invoice: id.clone(),
        reference: payment.clone(),
        reason,
    });
}

/// Notes a transfer or another program's payment for `follow_shared_payments`, because it may
/// overpay its invoice.
pub(crate) fn note_money_in(cx: &mut Context, invoice: &Invoice, payment: &Reference) {
    let payment = (invoice.id.clone(), payment.clone());
    cx.effects.money_in.push(payment);
}

/// Whether the newest attempt was declined for good.
pub(super) fn is_declined_for_good(invoice: &Invoice) -> bool {
    let newest = invoice.newest_begun_attempt();
    let decline = newest.and_then(|attempt| attempt.decline.as_ref());
    decline.is_some_and(|decline| !decline.retryable && invoice.retries > 0)
}
