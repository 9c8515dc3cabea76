//! Keeps the news that comes before its invoice, and records it when the debt is stated.
//!
//! Such news is about a payment at the checkout, or about an invoice from before billingd. Most of
//! these invoices are never asked for, so their record is hidden and moves to the archive. It draws
//! no conclusion until then, because it knows neither the total nor the currency.

use billing_types::limits::EARLY_NEWS_MAX;
use billing_types::own_payment::EarlyNews;
use billing_types::{
    AttemptNumber, Awaited, Bound, Owner, PaymentStatus, Rejection, ReportPayment, TimeRange,
};

use crate::ledger::own_charge::state::give_to_application;
use crate::ledger::record::{Context, InvoiceHandle};

/// Keeps the news, unless it is kept already. `lost_attempt` is set if it has the reference of
/// this invoice's attempt, which a restore must have lost. The invoice then needs a person.
pub(super) fn keep_early_news(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    news: &ReportPayment,
    day: Option<TimeRange>,
    lost_attempt: Option<AttemptNumber>,
) -> Result<(), Rejection> {
    let mut news = news.clone();
    // `expected_in_ms` is relative to the report. Without it, repeats compare equal, and the first
    // Begin uses no stale value.
    if let PaymentStatus::Pending { expected_in_ms } = &mut news.status {
        *expected_in_ms = None;
    }
    let early = EarlyNews { news, day };
    let kept = invoice.extension.early_news.as_deref().unwrap_or_default();
    if kept.contains(&early) {
        return Ok(());
    }
    Bound::ChargesPerInvoice.check(kept.len(), EARLY_NEWS_MAX)?;
    let words = format!(
        "news about payment {} waits for the invoice",
        early.news.payment
    );
    cx.audit_decision(&invoice.id, &words);
    give_to_application(invoice);
    let changed = invoice.change();
    let kept = changed.extension.early_news.get_or_insert_default();
    kept.reserve_exact(1);
    kept.push(early);
    if let Some(number) = lost_attempt {
        changed.slot.use_up_number(number);
        changed.await_debt(&Awaited {
            owner: Some(Owner::Api),
            ..Awaited::default()
        });
    }
    Ok(())
}
