//! Keeps the news that comes before its invoice, and records it when the debt is stated.
//!
//! Such news is about a payment at the checkout, or about an invoice from before billingd. Most of
//! these invoices are never asked for, so their record is hidden and moves to the archive. It draws
//! no conclusion until then, because it knows neither the total nor the currency.

use std::collections::BTreeMap;

use super::news::record_news;
use crate::command::{PaymentStatus, ReportPayment};
use crate::debt::{Awaited, Owner};
use crate::ids::AttemptNumber;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::limits::EARLY_NEWS_MAX;
use crate::own_payment::EarlyNews;
use crate::rejection::{Bound, Rejection};
use crate::rule;
use crate::time_range::TimeRange;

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
    invoice.give_to_application();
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

/// Records the kept news in its order of arrival, once the debt is stated.
pub(crate) fn record_early_news(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if invoice.extension.early_news.is_none() || invoice.submission.is_none() {
        return;
    }
    let kept = invoice.change().extension.early_news.take();
    for early in kept.iter().flatten().filter(|_| rule!(EarlyNewsCounts)) {
        // The limit on early news is below those of an invoice, so none of it is refused.
        let _ = record_news(cx, invoice, &early.news, early.day);
    }
}

impl Invoice {
    /// Whether the kept news must not wait for a Begin. Either it has named an attempt that a restore
    /// has lost, or it shows a payment of a cancelled invoice, for which no Begin will come.
    pub(crate) fn asks_about_early_news(&self) -> bool {
        let Some(kept) = &self.extension.early_news else {
            return false;
        };
        let is_paid = || kept.iter().any(|early| has_money_left(&early.news, kept));
        self.slot.number_last() > 0 || (self.phase == Phase::Cancelled && is_paid())
    }
}

/// Whether this is a success, and the kept news does not show that all of its amount was refunded.
fn has_money_left(news: &ReportPayment, kept: &[EarlyNews]) -> bool {
    let PaymentStatus::Succeeded { amount, .. } = news.status else {
        return false;
    };
    let mut refunds = BTreeMap::new();
    for other in kept
        .iter()
        .filter(|other| other.news.payment == news.payment)
    {
        match &other.news.status {
            PaymentStatus::Refunded(back) => {
                refunds.insert(&back.id, back.amount.get());
            }
            PaymentStatus::Returned(_) | PaymentStatus::Reversed(_) => return true,
            PaymentStatus::Succeeded { .. }
            | PaymentStatus::Pending { .. }
            | PaymentStatus::Failed(_) => {}
        }
    }
    amount.is_none_or(|amount| amount.get() != refunds.values().sum::<u64>())
}
