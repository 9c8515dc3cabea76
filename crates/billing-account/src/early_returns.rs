//! Lists the money that banks have taken back for an invoice whose debt is not stated yet.

use billing_types::currency::Currency;
use billing_types::entry::EntryKind;
use billing_types::ids::WallTime;
use billing_types::journal::EntryDate;
use billing_types::journal_view::Movement;
use billing_types::own_payment::EarlyNews;
use billing_types::{Day, PaymentStatus, ReportPayment};

/// Returns a movement for each return in the kept news, unless its newest news is a reversal. One
/// without a date counts at `heard_at`.
pub fn early_returns(kept: &[EarlyNews], heard_at: WallTime) -> Vec<Movement> {
    let mut listed: Vec<Movement> = Vec::new();
    for early in kept {
        let news = &early.news;
        let PaymentStatus::Returned(back) = &news.status else {
            continue;
        };
        let reverses = |other: &EarlyNews| {
            other.news.status == PaymentStatus::Reversed(back.id.clone())
                && news.at.is_some()
                && other.news.at > news.at
        };
        if kept.iter().any(reverses) || listed.iter().any(|known| known.entry == back.id) {
            continue;
        }
        let kind = EntryKind::Dispute {
            payment: news.payment.clone(),
        };
        let amount = -back.amount.get().cast_signed();
        let mut movement = Movement::new(back.id.clone(), kind, amount, currency_of(kept, news));
        let at = news.at.unwrap_or(heard_at);
        let day = early.day.map(|_| Day::of(at));
        movement.date = Some(EntryDate { at, day });
        movement.recorded_at = Some(heard_at);
        listed.push(movement);
    }
    listed
}

/// Only the news of a payment's success can name its currency.
fn currency_of(kept: &[EarlyNews], back: &ReportPayment) -> Currency {
    let named = |early: &EarlyNews| match early.news.status {
        PaymentStatus::Succeeded { currency, .. } if early.news.payment == back.payment => currency,
        _ => None,
    };
    kept.iter().find_map(named).unwrap_or(Currency::UNKNOWN)
}
