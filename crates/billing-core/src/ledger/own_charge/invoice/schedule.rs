//! Stores when a submitted invoice is due, and for which provider. Lifts no wait and no deferral.

use billing_types::{OwnSubmission, Rejection, invalid};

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
    let is_other = submission.due_at.is_some() && submission.due_at != own_due_at(cx, invoice);
    if is_other && !may_set_date(cx, invoice, submission) && !is_outdated && !invoice.is_settled() {
        let bound = format!(
            "as recorded for invoice {}. If its due date has changed, state a higher version",
            invoice.id
        );
        return Err(invalid("due_at", bound));
    }
    Ok(())
}

fn may_set_date(cx: &Context, invoice: &Invoice, submission: &OwnSubmission) -> bool {
    own_due_at(cx, invoice).is_none() || submission.version > invoice.extension.due_date_version
}

/// Stores the provider and the due date of a submission that has passed [`check_due_date`].
pub(crate) fn schedule(cx: &mut Context, invoice: &mut InvoiceHandle, submission: &OwnSubmission) {
    if invoice.extension.provider.as_ref() != Some(&submission.provider) {
        invoice.change().extension.provider = Some(submission.provider.clone());
    }
    let is_new =
        submission.due_at != own_due_at(cx, invoice) && may_set_date(cx, invoice, submission);
    let Some(due_at) = submission.due_at.filter(|_| is_new) else {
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
