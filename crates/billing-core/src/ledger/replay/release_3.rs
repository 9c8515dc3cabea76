//! Submissions up to release 3: a debt has no owner, and is fixed from its first attempt on.

use billing_types::{Command, Owner, Rejection, Reply, ReportRow, SubmitInvoice};

use super::release_4::commands::takes_request_v4;
use super::release_4::rows::follow_row_v4;
use super::release_4::run_release_4;
use crate::ledger::Ledger;
use crate::ledger::attempt::{check_same_bill, store_submission};
use crate::ledger::lease::held_by_other;
use crate::ledger::money::check_owner;
use crate::ledger::record::{Context, InvoiceHandle, UNCHANGED};
use crate::ledger::worker::{check_bounds, check_source, follows_row, place_order};

/// Runs a command under the rules of release 3. They differ from today's in how invoices are
/// submitted and corrected.
pub(super) fn run_release_3(ledger: &mut Ledger, command: &Command) -> Result<Reply, Rejection> {
    match command {
        Command::SubmitInvoice(submit) => {
            ledger.on_invoice_or_new(&submit.invoice, submit, submit_once)
        }
        Command::SubmitOrCorrect(submit) => {
            ledger.on_invoice_or_new(&submit.invoice, submit, submit_or_correct)
        }
        Command::ReportRow(report) => {
            check_bounds(report)?;
            ledger.on_invoice_or_new(&report.submit.invoice, &**report, take_over_row)
        }
        Command::RequestCharge(request) if !takes_request_v4(ledger, request)? => Ok(UNCHANGED),
        Command::RequestCharge(request) => {
            ledger.with_invoice_or_new(&request.submit.invoice, |cx, invoice| {
                if invoice.submission.is_none() {
                    store_submission(cx, invoice, &request.statement().submit);
                }
                Ok(place_order(cx, invoice, request))
            })
        }
        _ => run_release_4(ledger, command),
    }
}

/// Stores the report of a row. An open row takes its invoice from any other source.
fn take_over_row(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportRow,
) -> Result<Reply, Rejection> {
    check_owner(invoice, Owner::Source)?;
    if report.closed {
        check_source(invoice, &report.source)?;
    }
    let reply = if follows_row(invoice, report)? {
        UNCHANGED
    } else {
        submit_or_correct(cx, invoice, &report.submit)?
    };
    Ok(follow_row_v4(cx, invoice, report, reply))
}

fn submit_once(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    submit: &SubmitInvoice,
) -> Result<Reply, Rejection> {
    match &invoice.submission {
        Some(known) => check_same_bill(known, submit, None).map(|()| UNCHANGED),
        None => Ok(store_submission(cx, invoice, submit)),
    }
}

/// Accepts corrections until the first charge attempt. A cancelled invoice stays cancelled.
fn submit_or_correct(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    submit: &SubmitInvoice,
) -> Result<Reply, Rejection> {
    let Some(known) = &invoice.submission else {
        return Ok(store_submission(cx, invoice, submit));
    };
    // A submission without a due date keeps the recorded one.
    let same = check_same_bill(known, submit, submit.due_at.as_ref());
    // The same id for another customer is a mistake: two systems may use the same numbers.
    let fixed = invoice.slot.number_last() > 0
        || invoice.has_entries_v4()
        || invoice.extension.order.is_some()
        || known.customer != submit.customer;
    match same {
        Err(refused) if fixed => return Err(refused),
        Ok(()) if fixed || known.priority == submit.priority || invoice.is_leased() => {
            return Ok(Reply::Submitted { unchanged: true });
        }
        Ok(()) | Err(_) => {}
    }
    if invoice.is_leased() {
        // The holder is about to charge the recorded amount.
        return Err(held_by_other(cx, invoice));
    }
    Ok(store_submission(cx, invoice, submit))
}
