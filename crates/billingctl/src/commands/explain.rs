//! `billingctl invoice explain`: reads an invoice and its history, and prints its story.

use billing_client::{Failure, Rejection};
use billing_explain::{fields::journal_json, own_charge};

use super::context::Context;
use crate::{
    args::Format,
    failure::{Exit, Problem},
    output::{
        Card, InvoiceFacts, Row,
        json::{object, status},
        story,
    },
};

pub async fn run(
    mut context: Context<'_, '_>,
    invoice_id: String,
    stale_ok: bool,
) -> Result<Exit, Problem> {
    let client = context.cluster.client().await?;
    let state = InvoiceFacts::from(client.get_balance(&invoice_id, stale_ok).await?);
    let mut summary = story::summary(&state);
    let records = match client.get_invoice_history(&invoice_id, stale_ok).await {
        Err(Failure::Rejected(Rejection::NotFound { .. })) => {
            summary.push("Its history is older than the audit log reaches.".into());
            Vec::new()
        }
        records => records?,
    };
    let zone = &context.streams.local_time_zone;
    let events = story::events(&records, &state, zone);
    let now_ms = context.env.clock.wall_ms();
    let next = story::next_step(&state, now_ms, zone);
    let next_lines = story::next_step_lines(&state, now_ms, zone);
    let commands: Vec<_> = [own_charge::correction(&state), story::undoable(&state)]
        .into_iter()
        .flatten()
        .collect();
    let format = context.options.output;
    let mut printer = context.printer();
    match format {
        Format::Table => {
            let events: Vec<_> = events
                .iter()
                .map(|event| event.cells().join("  "))
                .collect();
            let sum = story::sum_lines(&state);
            printer.paragraphs(&[&summary, &sum, &events, &next_lines, &commands])?;
        }
        Format::Csv => printer.rows("events", events, false, "")?,
        Format::Json | Format::Jsonl | Format::Name => {
            let events: Vec<_> = events.into_iter().map(Row::json).collect();
            let balance = state.message().balance.clone();
            let status = status(state.invoice_message().status);
            let summary = summary.join(" ");
            printer.card(Card {
                lines: Vec::new(),
                name: invoice_id.clone(),
                json: object! {
                    invoice_id, status, summary, events, next, balance,
                    journal: journal_json(&state), collection: state.message().collection.as_ref(),
                },
            })?;
        }
    }
    Ok(Exit::Done)
}
