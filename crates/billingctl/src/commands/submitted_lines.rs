//! Stops the charge of a submitted invoice when a later file no longer asks for that money.
//!
//! A file never cancels an invoice. Its "paid" may stand for a payment that a bank has since taken
//! back, for a transfer that a clerk will record, or for another debt with the same id.

use billing_client::Client;
use billing_explain::deferral;
use billing_proto::v1::{DeferAction, act_request::Action};
use billing_types::{Day, InvoiceStatus, WallTime};
use jiff::tz::TimeZone;

use super::act;
use crate::{
    failure::{Problem, or_rejection},
    output::InvoiceFacts,
    text::id_argument,
};

/// Later submissions recognize the deferral by these words.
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
