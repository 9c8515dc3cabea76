//! Fills in the facts that versions before 0.4 have not stored as fields. Only this file reads the
//! reasons in audit records.

use billing_client::{Client, Failure};
use billing_core::ledger::ROW_CLOSED;
use billing_core::{InvoiceStatus, Owner, StopReason};

use super::ledger::{StatedInvoice, history};

/// Workers of those versions know the cancellation by these words.
pub const REPEAT_REASON: &str = "it may repeat a paid invoice that the database has lost";

pub fn complete(invoice: &mut StatedInvoice) {
    if invoice.predates_0_4() {
        // They stored the time of the submission for a missing date. A row's date has no fraction.
        let due_ms = invoice.bill.due_at.0.cast_signed();
        invoice.due_s = (due_ms % 1_000 == 0).then_some(due_ms / 1_000);
    }
    if invoice.facts.owner != Some(Owner::Source) {
        invoice.row_open = invoice.debt.minor();
    } else if invoice.row_open == 0 {
        invoice.row_open = invoice.debt_with_amount(invoice.expected_in_row()).minor();
    }
}

/// Finds out who has cancelled the invoice, and in which status. Also fetches the words that
/// tell the operator which invoice a row may repeat.
pub async fn read_cancellation(
    client: &Client,
    id: &str,
    invoice: &mut StatedInvoice,
) -> Result<(), Failure> {
    let needs_words =
        invoice.predates_0_4() || invoice.facts.stop_reason == Some(StopReason::RowRepeated);
    if !needs_words || !invoice.has_status(InvoiceStatus::Cancelled) {
        return Ok(());
    }
    let mut reason = None;
    let mut had_failed = false;
    for record in history(client, id).await? {
        match &*record.what {
            "requeued" => {
                reason = None;
                had_failed = false;
            }
            "failed" | "paid" => {
                reason = None;
                had_failed = true;
            }
            "put in review" => had_failed = true,
            "cancelled" | "withdrawal asked" => reason = reason.or(Some(record.detail)),
            _ => {}
        }
    }
    invoice.facts.reason = reason.clone().unwrap_or_default();
    invoice.had_failed = had_failed && invoice.facts.entries.is_empty();
    invoice.facts.stop_reason = match reason {
        Some(words) if words == ROW_CLOSED => Some(StopReason::RowClosed),
        Some(words) if words.starts_with(REPEAT_REASON) => Some(StopReason::RowRepeated),
        Some(_) | None => invoice.facts.stop_reason,
    };
    Ok(())
}

pub async fn was_stopped_as_repeat(client: &Client, id: &str) -> Result<bool, Failure> {
    let records = history(client, id).await?;
    Ok(records
        .iter()
        .any(|it| it.detail.starts_with(REPEAT_REASON)))
}
