//! Keeps an invoice from being charged before a day. Ends no attempt, and changes no money.
//!
//! Claims and every kind of begin read that day beside the due date, so old workers obey it too.

use billing_types::limits::{DEFERRAL_DAYS_MAX, DEFERRAL_NOTE_BYTES_MAX};
use billing_types::{Addition, Day, Deferral, Rejection, Reply, WallTime, invalid};

use crate::ledger::attempt::end_request;
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Sets the deferral of an unsettled invoice, or lifts it. A repeat changes nothing.
pub(crate) fn defer(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    deferral: Option<&Deferral>,
) -> Result<Reply, Rejection> {
    if invoice.extension.deferral.as_deref() == deferral {
        return invoice.status_reply();
    }
    let words = match deferral {
        Some(deferral) => {
            check_deferral(cx, invoice, deferral)?;
            format!(
                "the charge was deferred until {}: {}",
                deferral.day, deferral.note
            )
        }
        None => "the deferral was lifted".to_owned(),
    };
    let changed = invoice.change();
    changed.extension.deferral = deferral.cloned().map(Box::new);
    // The time for which workers have left the invoice alone counts from here.
    if changed.unresolved_attempt().is_none() {
        changed.next_try = changed.next_try.max(cx.scalars.now);
    }
    cx.audit_decision(&invoice.id, &words);
    // The caller of a request that still waits expects no charge weeks later.
    if deferral.is_some() && invoice.phase == Phase::Ready {
        end_request(cx, invoice);
    }
    invoice.status_reply()
}

fn check_deferral(cx: &Context, invoice: &Invoice, deferral: &Deferral) -> Result<(), Rejection> {
    if invoice.submission.is_none() {
        let invoice = invoice.id.clone();
        return Err(Rejection::NotSubmitted { invoice });
    }
    if invoice.is_settled() {
        return Err(invoice.wrong_status("unpaid"));
    }
    // No time zone is a whole day from UTC.
    let day_in_utc = Day::of(deferral.until);
    if ![deferral.day, deferral.day.minus(1)].contains(&day_in_utc) {
        return Err(invalid("until", "the beginning of the day"));
    }
    let wall = cx.wall_earliest();
    if deferral.until <= wall || day_in_utc.minus(DEFERRAL_DAYS_MAX) > Day::of(wall) {
        return Err(invalid("until", "after today, and at most a year ahead"));
    }
    if deferral.note.as_str().len() > DEFERRAL_NOTE_BYTES_MAX {
        return Err(invalid(
            "note",
            format!("at most {DEFERRAL_NOTE_BYTES_MAX} bytes"),
        ));
    }
    Ok(())
}

/// Returns the due date, if one was stated. Any other invoice is dated by the leader's clock. If
/// that was a year ahead, the application would wait a year, and the ledger would not list it.
pub(crate) fn own_due_at(cx: &Context, invoice: &Invoice) -> Option<WallTime> {
    let is_undated = invoice
        .stated()
        .is_some_and(|stated| stated.has_due_date == Some(false));
    if is_undated && cx.has(Addition::OwnPayments) {
        return None;
    }
    invoice.submission.as_ref().map(|debt| debt.due_at)
}
