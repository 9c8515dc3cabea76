//! Stops the charge of a submitted invoice when a later file no longer asks for that money.

use billing_client::{Client, Failure};
use billing_explain::deferral;
use billing_proto::v1::{self, DeferAction, act_request::Action};
use billing_types::{Day, InvoiceStatus, Owner, WallTime};
use jiff::tz::TimeZone;

use super::act;
use crate::{
    failure::{Problem, or_rejection},
    output::InvoiceFacts,
    text::id_argument,
};

/// Later submissions recognize the cancellation and the deferral by these words.
const CANCELLATION_REASON: &str = "a file shows the invoice as paid or void";
const DEFERRAL_NOTE: &str = "its line in a file does not ask for the amount due";
/// The ledger allows a deferral of a year.
const HOLD_MS: u64 = 365 * 24 * 60 * 60 * 1_000;

/// Whether the invoice has a debt that is neither paid nor cancelled.
pub fn is_open(state: &InvoiceFacts) -> bool {
    let is_closed = matches!(
        state.status,
        Some(InvoiceStatus::Paid | InvoiceStatus::Cancelled)
    );
    state.is_submitted() && !is_closed
}

/// Cancels an invoice that the file shows as paid or void. Returns false if the ledger refuses
/// that, or if the file must not decide it: a table or an application collects the invoice, or a
/// payment is running, for which the books may call it paid.
pub async fn cancel(client: &Client, state: &InvoiceFacts) -> Result<bool, Failure> {
    let is_from_file = state.owner == Some(Owner::Operator) && !state.has_own_charges();
    if !is_from_file || state.has_open_payment() {
        return Ok(false);
    }
    let id = state.invoice_id();
    let request = v1::CancelDebtRequest::new(id, CANCELLATION_REASON, v1::StopReason::Unspecified);
    match client.cancel_debt(request).await {
        Ok(_) => Ok(true),
        Err(Failure::Rejected(_)) => Ok(false),
        Err(failure) if billing_client::is_denied(&failure) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// Defers the invoice until a person or a later file decides, and returns words that say so. An
/// invoice that is not charged without a person stays as it is, because a deferral would take it
/// off the list.
pub async fn hold(client: &Client, state: &InvoiceFacts) -> Result<String, Problem> {
    let id = state.invoice_id();
    let awaits_person = match state.status {
        Some(InvoiceStatus::Review) => true,
        Some(InvoiceStatus::Failed) => !state.awaits_new_method(),
        _ => false,
    };
    if awaits_person {
        return Ok("it is not charged without a person".to_owned());
    }
    let now_ms = client.env().clock.wall_ms();
    // A person's deferral keeps its note, so that no file lifts it.
    let note = state
        .deferral()
        .filter(|_| state.deferred_for_ms(now_ms) > 0)
        .map_or(DEFERRAL_NOTE, |deferral| &deferral.note);
    let day = Day::of(WallTime(now_ms + HOLD_MS)).to_string();
    let until =
        deferral::parse(&day, &TimeZone::UTC, note).map_err(|why| Problem::failed(why, ""))?;
    let deferred = act::send(client, Action::Defer(DeferAction::new(id, Some(until)))).await;
    Ok(match or_rejection(deferred)? {
        Ok(_) => format!(
            "no new charge begins for a year, or until you run billingctl invoice defer {} --lift",
            id_argument(id)
        ),
        Err(refusal) => format!("it can still be charged, because {refusal}"),
    })
}

/// Lifts the deferral of [`hold`], for an invoice whose line agrees with the ledger again.
pub async fn release(client: &Client, state: &InvoiceFacts) -> Result<(), Problem> {
    if is_open(state)
        && state
            .deferral()
            .is_some_and(|held| held.note == DEFERRAL_NOTE)
    {
        let lift = DeferAction::new(state.invoice_id(), None);
        act::send(client, Action::Defer(lift)).await?;
    }
    Ok(())
}

/// Whether the invoice is CANCELLED by [`cancel`], and not by a person.
pub async fn is_cancelled_by_file(client: &Client, state: &InvoiceFacts) -> Result<bool, Problem> {
    if state.status != Some(InvoiceStatus::Cancelled) {
        return Ok(false);
    }
    let history = client.get_invoice_history(state.invoice_id(), false).await;
    Ok(or_rejection(history)?
        .unwrap_or_default()
        .iter()
        .rev()
        .take_while(|record| record.what != "requeued")
        .any(|record| record.detail.contains(CANCELLATION_REASON)))
}
