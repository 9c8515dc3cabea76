//! Reads a deferral as a person types it, and puts it into words.

use billing_proto::v1::{self, InvoiceStatus};
use jiff::{civil::Date, tz::TimeZone};

use crate::collection::awaits_other_payment;
use crate::facts::InvoiceFacts;

/// Returns the deferral to a day such as `2026-12-01`, which begins as it does in `zone`. The error is
/// for people.
pub fn parse(day: &str, zone: &TimeZone, note: &str) -> Result<v1::Deferral, String> {
    let wrong = || "the day must have the form 2026-12-01".to_owned();
    let date: Date = day.parse().map_err(|_| wrong())?;
    if date.to_string() != day {
        return Err(wrong());
    }
    let seconds = zone
        .to_timestamp(date.into())
        .map_err(|_| wrong())?
        .as_second();
    Ok(v1::Deferral::new(
        day,
        prost_types::Timestamp { seconds, nanos: 0 },
        note,
    ))
}

impl InvoiceFacts {
    /// Returns the deferral as the ledger shows it. Its day may have begun already.
    pub fn deferral(&self) -> Option<&v1::Deferral> {
        self.message().collection.as_ref()?.deferral.as_ref()
    }

    /// Whether a payment may still succeed, which no deferral stops: ours, or another program's.
    pub fn has_open_payment(&self) -> bool {
        self.open_attempt.is_some() || awaits_other_payment(self)
    }

    /// Returns how long the deferral still lasts. 0: there is none.
    pub fn deferred_for_ms(&self, now_ms: u64) -> u64 {
        let until = self.deferral().and_then(|deferral| deferral.until);
        let until_s = until.map_or(0, |until| until.seconds.unsigned_abs());
        until_s.saturating_mul(1_000).saturating_sub(now_ms)
    }
}

/// Says until when the invoice is deferred, and what can still pay it. None: it is not deferred.
pub fn sentence(state: &InvoiceFacts, now_ms: u64) -> Option<String> {
    let deferral = state
        .deferral()
        .filter(|_| state.deferred_for_ms(now_ms) > 0)?;
    let rest = if state.has_open_payment() {
        "A payment is open already and goes on, so the customer must not pay again before it ends."
    } else if state.api_status() == InvoiceStatus::Review {
        "Its question still needs an answer."
    } else {
        "The debt stays open, and the customer can still pay it, also on your site."
    };
    let note = deferral.note.trim_end_matches('.');
    Some(format!(
        "No new charge begins before {}: {note}. {rest}",
        deferral.day
    ))
}
