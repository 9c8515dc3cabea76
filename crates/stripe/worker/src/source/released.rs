//! Fills in the facts that versions before 0.4 have not stored as fields. Only this file reads the
//! reasons in audit records.

use billing_client::{Client, Failure};
use billing_explain::prose;
use billing_types::{InvoiceStatus, Owner, StopReason};

use super::ledger::{StatedInvoice, history};

/// Sets `due_s` and `row_open` where the ledger has not stored them: for an invoice from before
/// 0.4, and for one whose row no source has reported.
pub fn complete(invoice: &mut StatedInvoice) {
    if invoice.predates_0_4() {
        // Those versions stored the time of the submission in place of a missing date. Only a date
        // in whole seconds can be a row's.
        let due_ms = invoice.bill.due_at.0.cast_signed();
        invoice.due_s = (due_ms % 1_000 == 0).then_some(due_ms / 1_000);
    }
    if invoice.facts.owner != Some(Owner::Source) {
        invoice.row_open = invoice.debt.minor();
    } else if invoice.row_open == 0 {
        invoice.row_open = invoice.debt_with_amount(invoice.expected_in_row()).minor();
    }
}

/// Reads from the audit log why a CANCELLED invoice was cancelled, and whether it had failed
/// before. Sets `stop_reason`, `reason` and `had_failed`.
///
/// Does so only for an invoice from before 0.4, and for one that may repeat a paid invoice whose
/// row the database has lost. Only the words of the reason name that paid invoice.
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
    let stop_reason = reason.as_deref().and_then(prose::stop_reason);
    invoice.facts.stop_reason = stop_reason.or(invoice.facts.stop_reason);
    Ok(())
}

/// Whether the audit log shows that a worker has cancelled the invoice as a possible repeat.
pub async fn was_stopped_as_repeat(client: &Client, id: &str) -> Result<bool, Failure> {
    let records = history(client, id).await?;
    Ok(records
        .iter()
        .any(|record| prose::stop_reason(&record.detail) == Some(StopReason::RowRepeated)))
}

/// Whether the audit log shows that a worker has held the invoice back because it may replace
/// another row. The ledger stores that cause only in words.
pub async fn was_held_as_copy(client: &Client, id: &str) -> Result<bool, Failure> {
    let records = history(client, id).await?;
    Ok(records
        .iter()
        .any(|record| record.what == "postponed" && prose::is_about_copy(&record.detail)))
}

#[test]
fn each_question_about_a_copy_is_recognized_by_its_words() -> anyhow::Result<()> {
    use super::plan::RowQuestion;

    let id = || "1".to_owned();
    let money = billing_types::Money::new(3_000, billing_types::Currency::new("EUR")?);
    for question in [
        RowQuestion::LooksLike(id()),
        RowQuestion::MayBeVoid(id(), "a sign".to_owned()),
        RowQuestion::MayReplaceStruck(id(), "t1".to_owned()),
        RowQuestion::MayReplaceOtherMoney(id(), money),
    ] {
        assert!(prose::is_about_copy(&question.with_advice()), "{question}");
    }
    Ok(())
}
