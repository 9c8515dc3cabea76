//! Follows the invoices that come from a user's database table, which is called their source.
//!
//! A worker reports each row: its open amount, and the payments that it *counts*, which means that
//! the table has already taken them into account. The ledger never guesses whether it counts
//! another payment, and marks that entry for review with a [`Question`]. A *loss* is a dispute or a
//! struck payment. A row is *closed* if it owes nothing.

use billing_types::entry::Row;
use billing_types::legacy_entry::{Decision, Entry, Question};
use billing_types::{
    AuditEvent, EntryKind, Owner, Reference, Rejection, Reply, ReportRow, StateDebt, rule,
};

use super::awaited::admit_early_entries_v4;
use super::debts::{apply_statement_v4, is_untouched_v4};
use super::follow_ups::{entries_mut_v4, outside_payment_disputed_by_v4};
use super::rebalance::change_money_v4;
use crate::ledger::Ledger;
use crate::ledger::money::{MoneyChangeCauseV4, check_owner};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, UNCHANGED};
use crate::ledger::worker::{check_bounds, check_source, follows_row, has_renamed, row_after};

pub(super) fn report_row_v4(ledger: &mut Ledger, report: &ReportRow) -> Result<Reply, Rejection> {
    check_bounds(report)?;
    ledger.on_invoice_or_new(&report.submit.invoice, report, |cx, invoice, report| {
        check_owner(invoice, Owner::Source)?;
        // An invoice stays with its source. If two databases have an invoice 17 of 80, the
        // payment of one must not pay the other.
        if !has_renamed(cx, &report.source, invoice) && rule!(SourceKeepsItsInvoices) {
            check_source(invoice, &report.source)?;
        }
        let follows_row = follows_row(invoice, report)?;
        let reply = if follows_row {
            UNCHANGED
        } else {
            apply_statement_v4(
                cx,
                invoice,
                &StateDebt::new(report.submit.clone(), Owner::Source),
            )?
        };
        let reply = follow_row_v4(cx, invoice, report, reply);
        admit_early_entries_v4(cx, invoice);
        if invoice.extension.row.is_some() {
            invoice.adopt(Owner::Source);
        }
        Ok(reply)
    })
}

/// Stores what the row of a submitted invoice shows. Ignores a report that changes nothing, and
/// most reports of a PAID invoice: see `ignores_v4`.
///
/// If the report can change the amount due, marks for review the payments that the row may or
/// may not count, audits the change, and lets the balance decide the status. That may withdraw
/// the open attempt. Returns `reply`, or `Corrected` in place of "unchanged" in that case.
pub(crate) fn follow_row_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportRow,
    reply: Reply,
) -> Reply {
    let submit = &report.submit;
    let is_fixed = !is_untouched_v4(invoice) || report.closed;
    let row = row_after(invoice, report, cx.wall_latest());
    let known = invoice.extension.row.as_deref();
    if known == Some(&row) || ignores_v4(invoice, &row) {
        return reply;
    }
    let is_same_debt = known.map_or(row.open.is_none() && !report.closed, |known| {
        (known.open, &known.closed_by, known.closing) == (row.open, &row.closed_by, row.closing)
    });
    let has_payments = invoice
        .entries_v4()
        .iter()
        .any(|entry| entry.kind.is_money_in());
    if (is_same_debt || !is_fixed) && !has_payments {
        invoice.change().extension.row = Some(Box::new(row));
        return reply;
    }
    let has_new_amount = known.and_then(|known| known.open) != row.open;
    let has_new_sums = has_new_amount
        || invoice.has_closed_row()
        || known.is_none_or(|known| known.counted != row.counted);
    change_money_v4(cx, invoice, MoneyChangeCauseV4::Answer, |cx, invoice| {
        let changed = invoice.change();
        let whole_before = changed.sums_v4().whole;
        changed.extension.row = Some(Box::new(row));
        if !report.closed {
            note_counted_losses_v4(changed, report, has_new_sums, whole_before);
        }
        let is_short = |entry: &Entry| {
            entry.question == Some(Question::Short) && report.counted.contains(&entry.id)
        };
        if report.closed && !report.void && changed.entries_v4().iter().any(is_short) {
            // A restore has lost why less was due. The row shows that our payment was the rest.
            let owed = changed.balance_v4().owed;
            changed
                .extension
                .decision
                .get_or_insert(Decision::Accepted { owed });
        }
        for entry in entries_mut_v4(changed) {
            compare_with(entry, report, has_new_amount);
        }
        let open = if report.closed {
            0
        } else {
            submit.amount.get()
        };
        let what = AuditEvent::RowChanged { open };
        cx.audit_invoice(&invoice.id, what);
    });
    match reply {
        Reply::Submitted { unchanged: true } => Reply::Corrected,
        reply => reply,
    }
}

/// Marks this entry for review if the row may or may not count it, and clears the mark once the
/// report settles that.
fn compare_with(entry: &mut Entry, report: &ReportRow, has_new_amount: bool) {
    match &entry.kind {
        EntryKind::Dispute { .. } => {
            if entry.loss_counted || report.closed {
                entry.question = None;
            }
        }
        EntryKind::Payment | EntryKind::Transfer if report.counted.contains(&entry.id) => {
            entry.question.take_if(|question| {
                !matches!(
                    question,
                    Question::OtherSum | Question::OtherDebt | Question::AboveDebt
                )
            });
        }
        EntryKind::Payment | EntryKind::Transfer => {
            if (!entry.own || has_new_amount) && rule!(UncountedPaymentReviewed) {
                entry.question.get_or_insert(Question::Uncounted);
            }
        }
        EntryKind::CreditNote | EntryKind::Refund { .. } => {}
    }
}

/// Notes which disputes and struck payments the amount of an open row includes. After any
/// change of the row's sums it includes them all, except a loss on our own payment: a worker
/// may have failed to write that to the table, so the row must list it.
fn note_counted_losses_v4(
    invoice: &mut Invoice,
    report: &ReportRow,
    has_new_sums: bool,
    whole_before: u64,
) {
    let entries = entries_mut_v4(invoice);
    let own: Vec<_> = entries
        .iter()
        .filter(|entry| entry.own && !entry.struck)
        .map(|entry| entry.id.clone())
        .collect();
    let own_payment = |entry: &Entry| own.iter().find(|id| entry.kind.payment() == Some(id));
    let is_listed = |id: &Reference| report.counted.contains(id);
    for entry in entries {
        entry.loss_counted = match own_payment(entry) {
            Some(payment) => is_listed(payment) && (entry.loss_counted || is_listed(&entry.id)),
            None => entry.loss_counted || has_new_sums,
        };
    }
    // The row's total has risen, so the application has written the loss to the table itself.
    if invoice.sums_v4().whole > whole_before {
        for entry in entries_mut_v4(invoice) {
            entry.loss_counted |= own_payment(entry).is_some_and(is_listed);
        }
    }
}

fn ignores_v4(invoice: &Invoice, row: &Row) -> bool {
    if invoice.phase != Phase::Paid {
        return false;
    }
    let mut after = invoice.clone();
    entries_mut_v4(&mut after);
    after.extension.row = Some(Box::new(row.clone()));
    let is_uncounted = |entry: &Entry| {
        entry.kind.is_money_in() && !entry.struck && !after.is_counted_v4(&entry.id)
    };
    let balance = after.balance_v4();
    let is_overpaid = balance.to_refund > 0 && after.entries_v4().iter().any(is_uncounted);
    let is_outside_loss = |entry: &Entry| outside_payment_disputed_by_v4(invoice, entry).is_some();
    let asks_for_loss = row.closed_by.is_none()
        && balance.due > 0
        && invoice.entries_v4().iter().any(is_outside_loss);
    !(is_overpaid || asks_for_loss)
}
