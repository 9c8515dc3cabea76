//! Stores when a submitted invoice is due, and for which provider. Lifts no wait and no deferral.

use billing_types::{OwnSubmission, Rejection, WallTime, invalid};

use crate::ledger::collection::own_due_at;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Refuses another due date, unless the version is higher than that of the recorded date. A daily
/// repeat with "tomorrow" would otherwise put the charge off for ever.
///
/// The invoice's own version says nothing here, because a Begin may have stated it first.
pub(crate) fn check_due_date(
    cx: &Context,
    invoice: &Invoice,
    submission: &OwnSubmission,
) -> Result<(), Rejection> {
    let is_outdated =
        submission.version.is_some() && submission.version < invoice.highest_version();
    let is_moved = own_due_at(cx, invoice).is_some() && new_date(cx, invoice, submission).is_some();
    if is_moved && !is_outdated && submission.version <= invoice.extension.due_date_version {
        let bound = format!(
            "as recorded for invoice {}. If its due date has changed, state a higher version",
            invoice.id
        );
        return Err(invalid("due_at", bound));
    }
    Ok(())
}

/// Returns the due date of the submission, unless that is recorded or no longer matters.
fn new_date(cx: &Context, invoice: &Invoice, submission: &OwnSubmission) -> Option<WallTime> {
    let is_new = submission.due_at != own_due_at(cx, invoice) && !invoice.is_settled();
    submission.due_at.filter(|_| is_new)
}

/// Stores the provider and the due date of a submission that has passed [`check_due_date`].
pub(crate) fn schedule(cx: &mut Context, invoice: &mut InvoiceHandle, submission: &OwnSubmission) {
    if invoice.extension.provider.as_ref() != Some(&submission.provider) {
        invoice.change().extension.provider = Some(submission.provider.clone());
    }
    let Some(due_at) = new_date(cx, invoice, submission) else {
        return;
    };
    if own_due_at(cx, invoice).is_some() {
        cx.audit_decision(&invoice.id, "its application has moved the due date");
    }
    let changed = invoice.change();
    changed.extension.due_date_version = submission.version;
    if let Some((debt, stated)) = changed
        .submission
        .as_mut()
        .zip(changed.extension.stated.as_mut())
    {
        debt.due_at = due_at;
        stated.has_due_date = Some(true);
    }
}
