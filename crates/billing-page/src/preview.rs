//! Shows what an action would do. The node computes that with the ledger's own rules, from the
//! requests that are sent afterwards. Changes nothing.

use billing_explain::balance::entry_amount;
use billing_explain::books::needs_operator;
use billing_explain::facts::{EntryFacts, InvoiceFacts};
use billing_explain::fields::all_sums;
use billing_proto::Failure;
use billing_proto::v1::preview_change_request::Change;
use billing_types::{Reference, Rejection};

use crate::actions::{Action, invoice_version};
use crate::error::ActionError;
use crate::request::Request;
use crate::visit::{Fields, Visit, version_of};

/// A preview reads this many invoices that share a payment with the action's own.
const RELATED_INVOICES_MAX: usize = 200;

/// Each invoice that an action changes, before and after it. An id that the ledger does not know
/// yet has the default before. Empty: only the action itself can tell.
pub type Preview = Vec<(InvoiceFacts, InvoiceFacts)>;

/// Asks the node what the request would do. Fails if the ledger would refuse it, or if it is no
/// retry and would have no effect. The preview is empty if the ledger says that it is too early.
///
/// The node previews one call at a time. So a split into several parts shows the invoices that get
/// them, and not the payment's own invoice.
pub async fn preview(visit: &Visit<'_>, request: &Request<'_>) -> Result<Preview, ActionError> {
    let changes = request.changes()?;
    // The node checks this role only when the call is made.
    if request.action == Action::StateTotal
        && !visit.is_operator()
        && let Some(why) = needs_operator(request.state, &request.total()?)
    {
        return Err(ActionError::Invalid(why));
    }
    // The ledger forgets a plain lease at its end, so there is no state afterwards to show.
    if request.action == Action::ForceRelease && request.state.is_only_leased() {
        return Ok(Preview::new());
    }
    let parts = request.parts()?;
    let mut preview = Preview::new();
    for (nth, change) in changes.into_iter().enumerate() {
        let ids = match (request.split, parts.get(nth)) {
            (Some(split), Some(part)) if parts.len() == 1 => {
                vec![split.holder.invoice_id(), &part.invoice_id]
            }
            (_, Some(part)) => vec![part.invoice_id.as_str()],
            (_, None) => with_related(request.state),
        };
        match preview_call(visit, &ids, change).await {
            // The ledger's time stands still while it is idle, so the wait may be over.
            Err(ActionError::Call(Failure::Rejected(Rejection::TooEarly { .. }))) => {
                return Ok(Preview::new());
            }
            invoices => preview.extend(invoices?),
        }
    }
    // A retry may change only the time of the next attempt.
    preview.retain(|(before, after)| {
        let is_retried = request.action.is_retry() && after.id == request.state.id;
        is_retried || invoice_version(before) != invoice_version(after)
    });
    if preview.is_empty() {
        return Err(ActionError::NoEffect);
    }
    Ok(preview)
}

async fn preview_call(
    visit: &Visit<'_>,
    ids: &[&str],
    change: Change,
) -> Result<Preview, ActionError> {
    let ids = ids.iter().map(|id| (*id).to_owned()).collect();
    let response = visit.api.preview(ids, change).await;
    let response = response.map_err(ActionError::of_read)?;
    let known: Vec<InvoiceFacts> = response.before.into_iter().map(Into::into).collect();
    let with_before = |after: InvoiceFacts| {
        let before = known
            .iter()
            .find(|old| old.invoice_id() == after.invoice_id());
        (before.cloned().unwrap_or_default(), after)
    };
    let changed = response.after.into_iter().map(InvoiceFacts::from);
    Ok(changed.map(with_before).collect())
}

/// Returns the id of the invoice, and then those of the invoices that share a payment or the
/// question about a void row with it.
fn with_related(state: &InvoiceFacts) -> Vec<&str> {
    let recipients = state.undoable().iter().map(|action| &action.other_invoice);
    let holders = state.standing_entries().map(|entry| &entry.split_from);
    let mut ids = vec![state.invoice_id()];
    if let Some((void, copy)) = state.void_row_and_copy() {
        ids.push(if void == ids[0] { copy } else { void });
    }
    for other in recipients.chain(holders).flatten() {
        if !ids.contains(&other.as_str()) && ids.len() <= RELATED_INVOICES_MAX {
            ids.push(other.as_str());
        }
    }
    ids
}

/// Returns the first entry that counts after the action and did not count before, with its amount
/// as the ledger has read it.
pub fn new_entry(preview: &Preview) -> Option<&EntryFacts> {
    preview.iter().find_map(|(before, after)| {
        let counted_before =
            |id: &Reference| before.standing_entries().any(|entry| entry.id == *id);
        after
            .standing_entries()
            .find(|entry| !counted_before(&entry.id))
    })
}

/// Returns two hashes of what a form shows, joined by a dot: that of the invoice, and that of the
/// action's result. A posted form must have the same version.
pub fn form_version(request: &Request<'_>, preview: Option<&Preview>) -> String {
    let result = |(before, after): &(InvoiceFacts, InvoiceFacts)| {
        // No sum shows money in another currency, or money that waits for its invoice.
        let mut amounts: Vec<_> = after.standing_entries().map(entry_amount).collect();
        amounts.sort();
        let sums = (all_sums(after), after.open_minor());
        let figures = (after.invoice_message().status, sums, amounts);
        version_of((after.invoice_id(), invoice_version(before), figures))
    };
    let shown = preview.map(|invoices| invoices.iter().map(result).collect::<Vec<_>>());
    let action = request.action;
    let has_choice = action.picks_pending() || !action.entries_to_pick(request.state).is_empty();
    let entry = has_choice.then_some((&request.form.entry, &request.form.same_as));
    let holder = request.split.map(|split| invoice_version(&split.holder));
    let result = version_of((entry, holder, shown));
    format!("{}.{result}", invoice_version(request.state))
}

/// Whether the invoice has changed since the form with these fields was shown.
pub fn is_stale(state: &InvoiceFacts, fields: &Fields) -> bool {
    fields.get("version").split('.').next() != Some(invoice_version(state).as_str())
}
