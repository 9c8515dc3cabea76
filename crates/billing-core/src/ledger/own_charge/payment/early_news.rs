//! Keeps news that comes before its invoice, until the debt is stated.
//!
//! Such news is about a payment at the checkout, or about an invoice from before billingd. Most of
//! these invoices are never asked for, so their record is hidden and moves to the archive. It draws
//! no conclusion until then, because it knows neither the total nor the currency.

use billing_types::limits::EARLY_NEWS_MAX;
use billing_types::own_payment::EarlyNews;
use billing_types::{
    Addition, AttemptNumber, Awaited, Bound, Owner, PaymentStatus, Reference, Rejection,
    ReportPayment, TimeRange,
};

use crate::ledger::own_charge::state::give_to_application;
use crate::ledger::record::{Context, InvoiceHandle};

/// Keeps the news, unless it is kept already. `lost_attempt` is set if it has the reference of
/// this invoice's attempt, which a restore must have lost. The invoice then needs a person, as
/// it does after a return.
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
    if kept.len() >= EARLY_NEWS_MAX && cx.has(Addition::EarlyFailuresYield) {
        forget_oldest_failure(invoice, &early.news.payment);
    }
    let kept = invoice.extension.early_news.as_deref().unwrap_or_default();
    Bound::ChargesPerInvoice.check(kept.len(), EARLY_NEWS_MAX)?;
    let words = format!(
        "news about payment {} waits for the invoice",
        early.news.payment
    );
    cx.audit_decision(&invoice.id, &words);
    give_to_application(invoice);
    let is_return = matches!(early.news.status, PaymentStatus::Returned(_));
    let changed = invoice.change();
    let kept = changed.extension.early_news.get_or_insert_default();
    kept.reserve_exact(1);
    kept.push(early);
    if let Some(number) = lost_attempt {
        changed.slot.use_up_number(number);
    }
    let is_loss = is_return && cx.has(Addition::EarlyReturns);
    if is_loss {
        changed
            .extension
            .early_return_at
            .get_or_insert(cx.wall_earliest());
    }
    if is_loss || lost_attempt.is_some() {
        changed.await_debt(&Awaited {
            owner: Some(Owner::Api),
            ..Awaited::default()
        });
    }
    Ok(())
}

/// Drops the kept news of the oldest payment that has failed, and has never moved money.
fn forget_oldest_failure(invoice: &mut InvoiceHandle, except: &Reference) {
    let kept = invoice.extension.early_news.as_deref().unwrap_or_default();
    let has_only_failed = |payment: &Reference| {
        let statuses = kept.iter().filter(|early| early.news.payment == *payment);
        let mut statuses = statuses.map(|early| &early.news.status).rev();
        matches!(statuses.next(), Some(PaymentStatus::Failed(_)))
            && statuses.all(|status| {
                matches!(
                    status,
                    PaymentStatus::Failed(_) | PaymentStatus::Pending { .. }
                )
            })
    };
    let mut payments = kept.iter().map(|early| &early.news.payment);
    if let Some(failed) = payments
        .find(|payment| *payment != except && has_only_failed(payment))
        .cloned()
        && let Some(kept) = &mut invoice.change().extension.early_news
    {
        kept.retain(|early| early.news.payment != failed);
    }
}
