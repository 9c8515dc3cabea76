//! Previews and performs an action. The node computes the preview with the ledger's own rules, from
//! the request that is sent afterwards.

use std::time::Duration;

use billing_core::{Reference, Rejection, limits::ALL_PROVIDERS};
use billing_env::within;
use billing_explain::balance::entry_amount;
use billing_explain::facts::{EntryFacts, InvoiceFacts};
use billing_explain::fields::all_sums;
use billing_explain::invoice::id;
use billing_proto::Failure;
use billing_proto::v1::{self, preview_change_request::Change};
use tonic::Status;

use crate::actions::{Action, invoice_version};
use crate::form::{ActionError, Form};
use crate::visit::{Fields, Visit, version_of};

/// After this time, the operator decides whether to record a reference that was not checked.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(25);
/// After this time, the outcome of an action is unknown. The listener waits longer for a response.
const ACTION_TIME_MAX: Duration = Duration::from_secs(50);

/// Each invoice of an action, before and after it. Empty: only the action itself can tell.
pub type Preview = Vec<(InvoiceFacts, InvoiceFacts)>;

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

/// Whether the debt and the entries are as the preview had them. A worker may have charged what
/// stayed open.
fn is_as_previewed(now: &InvoiceFacts, previewed: &InvoiceFacts) -> bool {
    let money = |state: &InvoiceFacts| {
        let entries = state
            .entries
            .iter()
            .filter(|entry| !(entry.own && previewed.open_minor() > 0))
            .map(|entry| (entry.id.clone(), entry.amount, entry.struck));
        (state.sums().owed, entries.collect::<Vec<_>>())
    };
    money(now) == money(previewed)
}

fn read_failed(status: Status) -> ActionError {
    ActionError::Call(Failure::from(status).of_read())
}

fn no_answer() -> Status {
    Status::deadline_exceeded("billingd did not answer")
}

/// Returns two hashes of what a form shows, joined by a dot: that of the invoice, and that of the
/// action's result. A posted form must have the same version.
pub fn form_version(
    action: Action,
    state: &InvoiceFacts,
    form: &Form,
    preview: Option<&Preview>,
) -> String {
    let figures = |state: &InvoiceFacts| (state.invoice_message().status, all_sums(state));
    let shown = preview.map(|invoices| {
        invoices
            .iter()
            .map(|(before, after)| (figures(before), figures(after)))
            .collect::<Vec<_>>()
    });
    let entry = (!action.choices(state).is_empty()).then_some(&form.entry);
    // No sum shows money in another currency, or money that waits for its invoice.
    let amount = preview.and_then(new_entry).map(entry_amount);
    let result = version_of((entry, amount, shown));
    format!("{}.{result}", invoice_version(state))
}

/// Whether the invoice has changed since the form with these fields was shown.
pub fn is_stale(state: &InvoiceFacts, fields: &Fields) -> bool {
    fields.get("version").split('.').next() != Some(invoice_version(state).as_str())
}

/// Asks the node what `change` would do, and changes nothing. Fails if the ledger would refuse it,
/// or if it is no retry and would have no effect. The preview is empty if the ledger says that it
/// is too early.
pub async fn preview(
    visit: &Visit<'_>,
    action: Action,
    state: &InvoiceFacts,
    change: Change,
) -> Result<Preview, ActionError> {
    let ids = match &change {
        Change::SplitPayment(split) => vec![split.invoice_id.clone(), split.to_invoice_id.clone()],
        _ => vec![state.invoice_id().to_owned()],
    };
    let response = match visit.api.preview(ids, change).await.map_err(read_failed) {
        // The ledger's time stands still while it is idle, so the wait may be over.
        Err(ActionError::Call(Failure::Rejected(Rejection::TooEarly { .. }))) => {
            return Ok(Preview::new());
        }
        response => response?,
    };
    let preview: Preview = response
        .before
        .into_iter()
        .zip(response.after)
        .map(|(old, new)| (old.into(), new.into()))
        .collect();
    // A retry may change only the time of the next attempt.
    let is_same = |(old, new): &(_, _)| invoice_version(old) == invoice_version(new);
    if !action.is_retry() && preview.iter().all(is_same) {
        Err(ActionError::NoEffect)
    } else {
        Ok(preview)
    }
}

/// Checks the form, and makes the change within a time limit. Refuses the change of an invoice if
/// the form showed another state or result, or if a new entry looks like a mistake and the operator
/// has not insisted. Afterwards it reads the invoice again, and reports a change that overlapped.
pub async fn perform(
    visit: &Visit<'_>,
    action: Action,
    fields: &Fields,
) -> Result<(), ActionError> {
    let form = Form::read(action, fields);
    let work = async {
        if action.has_invoice() {
            change_invoice(visit, action, &form, fields).await
        } else {
            change_cluster(visit, action, form.checked_reason()?).await
        }
    };
    let result = within(&*visit.site.env.clock, ACTION_TIME_MAX, work).await;
    result.unwrap_or_else(|| Err(no_answer().into()))
}

async fn change_invoice(
    visit: &Visit<'_>,
    action: Action,
    form: &Form,
    fields: &Fields,
) -> Result<(), ActionError> {
    let checks_reference = action.has_reference() && fields.get("insist") != form.reference;
    let mut suspicions = Vec::new();
    if checks_reference && action.records_payment() && Reference::new(&form.reference).is_ok() {
        let search = other_invoice_paid_by(visit, &form.reference);
        let too_slow = "The search for other invoices with this reference took too long.";
        let found = within(&*visit.site.env.clock, SEARCH_TIME_MAX, search).await;
        suspicions.extend(
            found
                .unwrap_or(Ok(Some(too_slow.into())))
                .map_err(read_failed)?,
        );
    }
    // The second request of a double click waits here, and then finds the invoice changed.
    let lock = visit.site.action_lock.clone().lock_owned().await;
    let state = visit
        .api
        .invoice(visit.query.get("id"), false)
        .await
        .map_err(read_failed)?;
    if is_stale(&state, fields) || !action.fits(&state) {
        return Err(ActionError::Stale);
    }
    let change = form.change(visit, action, &state)?;
    let preview = preview(visit, action, &state, change.clone()).await?;
    if checks_reference && let Some(new) = new_entry(&preview) {
        suspicions.extend(form.suspicions(action, &state, new));
    }
    if !suspicions.is_empty() {
        return Err(ActionError::SuspectEntry(suspicions.join(" ")));
    }
    if fields.get("version") != form_version(action, &state, form, Some(&preview)) {
        return Err(ActionError::NotPreviewed);
    }
    // A browser closes the first request of a double click. The task keeps the lock all the same.
    let api = visit.api.clone();
    let clock = visit.site.env.clock.clone();
    let task = tokio::spawn(async move {
        let _lock = lock;
        within(&*clock, ACTION_TIME_MAX, api.send(change)).await
    });
    task.await
        .ok()
        .flatten()
        .unwrap_or_else(|| Err(no_answer()))?;
    // The lock does not stop another node's form, billingctl or a webhook. Of two changes in the
    // same instant, the later one sees both here.
    for (_, previewed) in &preview {
        let now = visit.api.invoice(previewed.invoice_id(), false).await;
        let unread = |_| Failure::Unknown(Status::unavailable("its result could not be read"));
        if !is_as_previewed(&now.map_err(unread).map_err(ActionError::Call)?, previewed) {
            return Err(ActionError::Overlapped);
        }
    }
    Ok(())
}

/// A sentence about another invoice with this payment. None: there is none.
async fn other_invoice_paid_by(
    visit: &Visit<'_>,
    reference: &str,
) -> Result<Option<String>, Status> {
    let own_id = visit.query.get("id");
    let mut request = v1::FindInvoicesRequest {
        reference: reference.to_owned(),
        ..Default::default()
    };
    // After a split, several invoices have the same payment.
    let own = visit.api.invoice(own_id, false).await?;
    if own.has_payment(reference) {
        return Ok(None);
    }
    loop {
        let page = visit
            .api
            .invoices()
            .find_invoices(request.clone())
            .await?
            .into_inner();
        if let Some(other) = page.invoices.iter().map(id).find(|id| id != own_id) {
            let why = format!("The reference {reference} is the payment of invoice {other}.");
            return Ok(Some(why));
        }
        if page.next_page_token.is_empty() {
            return Ok(None);
        }
        request.page_token = page.next_page_token;
    }
}

async fn change_cluster(
    visit: &Visit<'_>,
    action: Action,
    reason: String,
) -> Result<(), ActionError> {
    let mut cluster = visit.api.cluster();
    if action == Action::Allow {
        let request = v1::AllowChargesRequest { evidence: reason };
        cluster.allow_charges(request).await?;
        return Ok(());
    }
    let provider = visit.query.get("id").to_owned();
    let paused = action == Action::Pause;
    let all = paused || provider == ALL_PROVIDERS;
    let request = v1::PauseProviderRequest {
        provider,
        paused,
        reason,
        all,
    };
    cluster.pause_provider(request).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ids of our own payments begin with `pi`.
    fn invoice(owed_minor: i64, due_minor: i64, ids: &[&str]) -> InvoiceFacts {
        let mut balance = v1::Balance::default();
        balance.owed_minor = owed_minor;
        balance.due_minor = due_minor;
        for id in ids {
            let mut entry = v1::Entry::default();
            entry.entry_id = (*id).to_owned();
            entry.own = id.starts_with("pi");
            balance.entries.push(entry);
        }
        let mut message = v1::InvoiceBalance::default();
        message.balance = Some(balance);
        message.into()
    }

    #[test]
    fn only_a_charge_of_the_rest_may_follow_a_change_unseen() {
        let part = invoice(80, 50, &["t1"]);
        assert!(is_as_previewed(&invoice(80, 0, &["t1", "pi"]), &part));
        assert!(!is_as_previewed(&invoice(80, 20, &["t0", "t1"]), &part));
        assert!(!is_as_previewed(&invoice(30, 0, &["t1"]), &part));
        let whole = invoice(80, 0, &["t1"]);
        assert!(!is_as_previewed(&invoice(80, 0, &["t1", "pi"]), &whole));
    }
}
