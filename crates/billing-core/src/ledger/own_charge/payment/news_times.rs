//! Notes when webhooks and exports arrive, so that monitoring can tell when they have stopped. No
//! rule reads these times.

use billing_types::{Addition, PaymentStatus, ReportPayment};

use crate::ledger::record::Context;

/// Notes news that a webhook or an export must have brought, even if it repeats what the ledger
/// knows. A checkout reports pending and failed payments by itself, and an application its refunds,
/// so those say nothing about whether a return would be reported.
pub(super) fn note_news(cx: &mut Context, news: &ReportPayment) {
    let is_from_provider = match news.status {
        PaymentStatus::Succeeded { .. }
        | PaymentStatus::Returned(_)
        | PaymentStatus::Reversed(_) => !news.is_checked,
        PaymentStatus::Pending { .. } | PaymentStatus::Failed(_) | PaymentStatus::Refunded(_) => {
            false
        }
    };
    if is_from_provider && cx.has(Addition::NewsTimes) {
        cx.extension.last_news_at = Some(cx.wall_earliest());
        cx.extension.paid_without_news_at = None;
    }
}

/// Notes that an own attempt has made a payment which the ledger did not know.
pub(super) fn note_new_payment(cx: &mut Context) {
    if cx.extension.paid_without_news_at.is_none() && cx.has(Addition::NewsTimes) {
        cx.extension.paid_without_news_at = Some(cx.wall_earliest());
    }
}
