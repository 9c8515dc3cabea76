//! Compares the ledger with the provider's books and with the company's own records. It has no
//! exemptions. The property `one_charge` watches the books for a second charge all the time.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use billing_client::v1::{self, InvoiceStatus};
use billing_client::{Client, Failure};
use billing_core::{AuditEvent, IdempotencyKey};

use super::answers::{is_of, list};
use super::company::{Company, Debt, Event, SEND_WINDOW};
use crate::properties::broken;
use crate::scenarios::steps::insist;
use crate::world::World;

/// Enough for a key's life, the time in flight, and all retries of a declined card.
const PATIENCE: Duration = Duration::from_secs(120);
const READ_EVERY: Duration = Duration::from_millis(500);

/// What the ledger says about one invoice.
struct Verdict {
    debt: Debt,
    /// Empty if the ledger does not have the invoice.
    invoice: v1::GetInvoiceResponse,
    balance: v1::Balance,
    /// The invoice is on the list of those that need a person.
    is_listed: bool,
}

/// The property `paid_or_listed`: without any answer, each invoice becomes PAID, or is listed for a
/// person as FAILED or in REVIEW.
pub fn check_paid_or_listed(world: &mut World, company: &Company) -> Result<()> {
    let has_ended = |verdict: &Verdict| match verdict.invoice.status() {
        InvoiceStatus::Paid => !verdict.is_listed,
        InvoiceStatus::Failed | InvoiceStatus::Review => verdict.is_listed,
        _ => false,
    };
    for verdict in wait_for_all(world, company, "paid_or_listed", has_ended)? {
        check_books(world, &verdict)?;
        if verdict.invoice.status() == InvoiceStatus::Review {
            company.count(Event::ListedAfterFaults, &verdict.debt.id);
        }
    }
    Ok(())
}

/// The property `answers_finish_list`: with true answers, each invoice that the provider accepts
/// becomes PAID. The others become FAILED, and only they stay listed.
pub fn check_list_finished(world: &mut World, company: &Company) -> Result<()> {
    let has_ended = |verdict: &Verdict| match verdict.invoice.status() {
        InvoiceStatus::Paid => !verdict.is_listed,
        InvoiceStatus::Failed => verdict.is_listed && !verdict.debt.is_payable(),
        _ => false,
    };
    for verdict in wait_for_all(world, company, "answers_finish_list", has_ended)? {
        check_books(world, &verdict)?;
    }
    check_function_calls(world, company)?;
    count_late_reports(world, company);
    Ok(())
}

/// Waits until no charge function runs and all invoices have ended. Breaks `property` if one has not
/// ended in time.
fn wait_for_all(
    world: &mut World,
    company: &Company,
    property: &str,
    has_ended: impl Fn(&Verdict) -> bool,
) -> Result<Vec<Verdict>> {
    let deadline = world.elapsed() + PATIENCE;
    loop {
        world.run_for(READ_EVERY)?;
        let debts = company.debts();
        let verdicts = insist(world, "the ledger is read", async move |client| {
            read_verdicts(&client, &debts).await
        })?;
        let calls = company.calls();
        let is_running = |debt: &Debt| {
            let mut calls = calls.iter();
            calls.any(|call| call.invoice == debt.id && call.ended_at.is_none())
        };
        let open = verdicts
            .iter()
            .find(|verdict| !has_ended(verdict) || is_running(&verdict.debt));
        match open {
            None => {
                // The audit records must be as new as the verdicts.
                world.check_properties()?;
                return Ok(verdicts);
            }
            Some(open) if world.elapsed() > deadline => {
                let what = format!("listed: {}, {:?}", open.is_listed, open.invoice);
                return Err(broken(property, Some(&open.debt.id), what));
            }
            Some(_) => {}
        }
    }
}

async fn read_verdicts(client: &Client, debts: &[Debt]) -> Result<Vec<Verdict>, Failure> {
    let listed = list(client).await?;
    let ids: Vec<&str> = debts.iter().map(|debt| debt.id.as_str()).collect();
    let balances = client.get_balances(&ids, false).await?;
    let verdicts = debts.iter().zip(balances).map(|(debt, known)| {
        let known = known.unwrap_or_default();
        Verdict {
            debt: debt.clone(),
            invoice: known.invoice.unwrap_or_default(),
            balance: known.balance.unwrap_or_default(),
            is_listed: listed.iter().any(|invoice| is_of(invoice, debt)),
        }
    });
    Ok(verdicts.collect())
}

/// The property `ledger_matches_books`: each charge has the invoice's amount. A PAID invoice has one
/// charge, which the ledger has recorded once. Any other invoice has a charge only while it is in
/// REVIEW for an open attempt.
fn check_books(world: &World, verdict: &Verdict) -> Result<()> {
    let debt = &verdict.debt;
    let invoice = &verdict.invoice;
    let rows = world.provider.books().charges_of(&debt.id);
    let charged: Vec<_> = rows.iter().filter(|row| row.succeeded).collect();
    let recorded = world
        .records()
        .iter()
        .filter(|seen| seen.is_of(&debt.id))
        .filter(|seen| matches!(seen.record.what, AuditEvent::Charged { .. }))
        .count();
    let is_asked = invoice.status() == InvoiceStatus::Review && invoice.open_attempt.is_some();
    let matches = match (&charged[..], &invoice.charge_references[..]) {
        ([charge], [reference]) => {
            // A report without a payment id is recorded under the attempt's key.
            let is_named = *reference == charge.id || IdempotencyKey::parse(reference).is_ok();
            is_named
                && recorded == 1
                && (invoice.status() == InvoiceStatus::Paid || is_asked)
                && verdict.balance.paid_minor == debt.amount.cast_signed()
        }
        ([_], []) => is_asked,
        ([], []) => invoice.status() != InvoiceStatus::Paid,
        _ => false,
    };
    if matches && rows.iter().all(|row| row.amount == debt.amount) {
        return Ok(());
    }
    let property = if charged.len() > 1 {
        "one_charge"
    } else {
        "ledger_matches_books"
    };
    let what = format!(
        "{} is owed, and {recorded} charges are audited: {invoice:?}, {:?}",
        debt.amount, verdict.balance
    );
    Err(broken(property, Some(&debt.id), what))
}

/// The property `function_needs_permission`: the block enters the charge function once at most for
/// each permission in the audit log, and within its send window.
fn check_function_calls(world: &World, company: &Company) -> Result<()> {
    let mut used = BTreeSet::new();
    for call in company.calls() {
        let permission = world.records().iter().find(|seen| {
            matches!(seen.record.what, AuditEvent::Begun | AuditEvent::TakenOver)
                && seen.is_of(&call.invoice)
                && seen.record.token.0 == call.token
        });
        // Clocks may drift by 1 % each.
        let until = permission.map(|seen| seen.at + SEND_WINDOW.mul_f64(1.02));
        let is_first = used.insert(call.token);
        if !is_first || until.is_none_or(|until| call.entered_at > until) {
            let what = format!(
                "entered at {:?} with token {}; first use: {is_first}, permitted until {until:?}",
                call.entered_at, call.token
            );
            let invoice = Some(call.invoice.as_str());
            return Err(broken("function_needs_permission", invoice, what));
        }
    }
    Ok(())
}

/// Counts the outcomes that a holder has reported after the end of its lease.
fn count_late_reports(world: &World, company: &Company) {
    let mut ended = BTreeSet::new();
    let mut resolved = BTreeSet::new();
    for record in world.records().iter().map(|seen| &seen.record) {
        match (&record.what, &record.invoice) {
            (
                AuditEvent::LeaseExpired { .. }
                | AuditEvent::SessionLost { .. }
                | AuditEvent::ForceReleased { .. },
                _,
            ) => {
                ended.insert(record.token.0);
            }
            (AuditEvent::Charged { .. } | AuditEvent::NotCharged { .. }, Some(invoice))
                if ended.contains(&record.token.0) =>
            {
                company.count(Event::LateReport, invoice.as_str());
            }
            (AuditEvent::Resolved { .. }, _) => {
                resolved.insert(&record.key);
            }
            (AuditEvent::Unknown { .. }, Some(invoice)) if resolved.contains(&record.key) => {
                company.count(Event::UnknownAfterNotCharged, invoice.as_str());
            }
            _ => {}
        }
    }
}
