//! Fills in the facts that versions before 0.4 have not stored as fields. Only this file reads the
//! reasons in audit records.

use billing_client::v1::{InvoiceStatus, Owner, StopReason};
use billing_client::{Client, Failure};
use billing_core::ledger::ROW_CLOSED;

use super::ledger::{Recorded, history};

/// Workers of those versions know the cancellation by these words.
pub const REPEAT_REASON: &str = "it may repeat a paid invoice that the database has lost";

pub fn complete(invoice: &mut Recorded) {
    if invoice.is_old {
        // They stored the time of the submission for a missing date. A row's date has no fraction.
        let due_at = invoice.invoice.invoice.as_ref().and_then(|it| it.due_at);
        invoice.due_s = due_at.filter(|it| it.nanos == 0).map(|it| it.seconds);
    }
    if invoice.owner != Owner::Source {
        invoice.row_open = invoice.debt.minor();
    } else if invoice.row_open == 0 {
        invoice.row_open = invoice.with_amount(invoice.open()).minor();
    }
}

/// Finds out who has cancelled the invoice, and in which status. Also fetches the words that
/// tell the operator which invoice a row may repeat.
pub async fn read_cancellation(
    client: &Client,
    id: &str,
    invoice: &mut Recorded,
) -> Result<(), Failure> {
    let needs_words = invoice.is_old || invoice.stop_reason == StopReason::RowRepeated;
    if !needs_words || invoice.status() != InvoiceStatus::Cancelled {
        return Ok(());
    }
    let (mut reason, mut had_failed) = (None, false);
    for record in history(client, id).await? {
        match &*record.what {
            "requeued" => (reason, had_failed) = (None, false),
            "failed" | "paid" => (reason, had_failed) = (None, true),
            "put in review" => had_failed = true,
            "cancelled" | "withdrawal asked" => reason = reason.or(Some(record.detail)),
            _ => {}
        }
    }
    invoice.invoice.reason = reason.clone().unwrap_or_default();
    invoice.had_failed = had_failed && invoice.balance.entries.is_empty();
    invoice.stop_reason = match reason {
        Some(words) if words == ROW_CLOSED => StopReason::RowClosed,
        Some(words) if words.starts_with(REPEAT_REASON) => StopReason::RowRepeated,
        Some(_) | None => invoice.stop_reason,
    };
    Ok(())
}

pub async fn was_stopped_as_repeat(client: &Client, id: &str) -> Result<bool, Failure> {
    let records = history(client, id).await?;
    Ok(records
        .iter()
        .any(|it| it.detail.starts_with(REPEAT_REASON)))
}
