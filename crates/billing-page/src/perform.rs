//! Performs an action, if the invoice and the result are as its form has shown them.

use std::time::Duration;

use billing_env::within;
use billing_explain::facts::InvoiceFacts;
use billing_explain::slips::{indexed_names, used_by_other_invoice};
use billing_proto::v1::search_service_client::SearchServiceClient;
use billing_proto::{Failure, v1};
use billing_types::{Reference, limits::ALL_PROVIDERS};
use tonic::Status;

use crate::actions::Action;
use crate::error::ActionError;
use crate::form::Form;
use crate::preview::{form_version, is_stale, new_entry, preview};
use crate::request::{Part, Request, checked_reason};
use crate::split::Split;
use crate::visit::{Fields, Visit, version_of};
use crate::warnings::{suspicion, suspicions, warning};

/// After this time, the operator decides whether to record a reference that was not checked.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(25);
/// After this time, the outcome of an action is unknown. The listener waits longer for a response.
const ACTION_TIME_MAX: Duration = Duration::from_secs(50);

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

fn no_answer() -> Status {
    Status::deadline_exceeded("billingd did not answer")
}

/// Checks the form, and makes the change within a time limit. Refuses the change of an invoice if
/// the form showed another state or result, or if the operator has not answered a warning or a
/// suspicion. Afterwards it reads the invoice again, and reports a change that overlapped.
pub async fn perform(
    visit: &Visit<'_>,
    action: Action,
    fields: &Fields,
) -> Result<(), ActionError> {
    let form = Form::read(action, &visit.query, fields);
    let work = async {
        if action.has_invoice() {
            change_invoice(visit, action, &form, fields).await
        } else {
            change_cluster(visit, action, checked_reason(&form)?).await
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
    let checks_reference = action.has_reference() && form.insist != form.reference;
    let mut suspected = Vec::new();
    if checks_reference
        && let Some(kind) = action.recorded_money()
        && Reference::new(&form.reference).is_ok()
    {
        let search = other_invoice_with(visit, kind, &form.reference);
        let too_slow = "The search for other invoices with this reference took too long.";
        let found = within(&*visit.site.env.clock, SEARCH_TIME_MAX, search).await;
        suspected.extend(
            found
                .unwrap_or(Ok(Some(too_slow.into())))
                .map_err(ActionError::of_read)?,
        );
    }
    // The second request of a double click waits here, and then finds the invoice changed.
    let lock = visit.site.action_lock.clone().lock_owned().await;
    let state = visit
        .api
        .invoice(visit.query.get("id"), false)
        .await
        .map_err(ActionError::of_read)?;
    if is_stale(&state, fields) || !action.fits(&state) {
        return Err(ActionError::Stale);
    }
    let split = Split::read_for(action, visit, &state, &form.entry, &form.other_invoice).await?;
    let request = Request {
        action,
        form,
        state: &state,
        split: split.as_ref(),
        now: &visit.now(),
        ledger_id: &visit.node.ledger_id,
    };
    let preview = preview(visit, &request).await?;
    if checks_reference && let Some(new) = new_entry(&preview) {
        suspected.extend(suspicions(&request, new));
    }
    if !suspected.is_empty() {
        return Err(ActionError::SuspectEntry(suspected.join(" ")));
    }
    if fields.get("version") != form_version(&request, Some(&preview)) {
        return Err(ActionError::NotPreviewed);
    }
    if warning(&request, &preview).is_some_and(|text| version_of(text) != form.confirmed) {
        return Err(ActionError::NotConfirmed);
    }
    // A browser closes the first request of a double click. The task keeps the lock all the same.
    let changes = request.changes()?;
    let parts = request.parts()?;
    let mut api = visit.api.clone();
    api.seen = request.seen();
    let clock = visit.site.env.clock.clone();
    let task = tokio::spawn(async move {
        let _lock = lock;
        for (nth, change) in changes.into_iter().enumerate() {
            let sent = within(&*clock, ACTION_TIME_MAX, api.send(change)).await;
            sent.unwrap_or_else(|| Err(no_answer()))
                .map_err(|status| failed_call(nth, &parts, status))?;
        }
        Ok::<(), ActionError>(())
    });
    task.await.unwrap_or_else(|_| Err(no_answer().into()))?;
    // The lock does not stop another node's form, billingctl or a webhook. The invoice's version
    // does, but until an upgrade is finished, not all calls have one. The later change sees both
    // here.
    for (_, previewed) in &preview {
        let now = visit.api.invoice(previewed.invoice_id(), false).await;
        let unread = |_| Failure::Unknown(Status::unavailable("its result could not be read"));
        if !is_as_previewed(&now.map_err(unread)?, previewed) {
            return Err(ActionError::Overlapped);
        }
    }
    Ok(())
}

/// Returns the error for an action whose `nth` call has failed. The calls before it have succeeded,
/// and each was for one of the `parts`.
fn failed_call(nth: usize, parts: &[Part], status: Status) -> ActionError {
    if nth == 0 {
        return status.into();
    }
    let mut saved: Vec<_> = parts.iter().map(|part| part.invoice_id.clone()).collect();
    let unsaved = saved.split_off(nth);
    ActionError::PartlySplit {
        saved,
        unsaved,
        failure: Box::new(status.into()),
    }
}

/// A sentence about another invoice that has money of this kind under this reference. None: there
/// is none.
async fn other_invoice_with(
    visit: &Visit<'_>,
    kind: v1::EntryKind,
    reference: &str,
) -> Result<Option<String>, Status> {
    let own_id = visit.query.get("id");
    let request = v1::FindInvoiceIdsRequest {
        names: indexed_names(reference),
        stale_ok: false,
    };
    let mut searches = SearchServiceClient::new(visit.api.clone());
    let answer = searches.find_invoice_ids(request).await?.into_inner();
    if answer.unindexed_records > 0 {
        let unchecked = "The node is still indexing its archive, so billingd cannot tell whether \
                         another invoice has this reference.";
        return Ok(Some(unchecked.to_owned()));
    }
    let mut ids = vec![own_id.to_owned()];
    ids.extend(answer.found.into_iter().map(|found| found.invoice_id));
    let found = visit.api.invoices_by_id(ids).await?;
    let slip = used_by_other_invoice(own_id, kind, reference, &found);
    Ok(slip.as_ref().map(suspicion))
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
        let mut balance = v1::Balance {
            owed_minor,
            due_minor,
            ..Default::default()
        };
        for id in ids {
            let entry = v1::Entry {
                entry_id: (*id).to_owned(),
                own: id.starts_with("pi"),
                ..Default::default()
            };
            balance.entries.push(entry);
        }
        let message = v1::InvoiceBalance {
            balance: Some(balance),
            ..Default::default()
        };
        message.into()
    }

    #[test]
    fn a_split_that_fails_midway_names_the_saved_parts() {
        let parts = ["a", "b", "c"].map(|id| Part {
            invoice_id: id.to_owned(),
            minor: 100,
        });
        assert!(matches!(
            failed_call(0, &parts, no_answer()),
            ActionError::Call(_)
        ));
        assert!(matches!(
            failed_call(1, &parts, no_answer()),
            ActionError::PartlySplit { saved, unsaved, .. }
                if saved == ["a"] && unsaved == ["b", "c"]
        ));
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
