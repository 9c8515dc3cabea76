//! Decides how long an invoice waits before a gate asks the provider about it again. Stripe allows
//! an account 500 reads per payment in 30 days, so each wait grows. The waits depend only on what
//! the ledger stores, so they also grow across workers and restarts.

use std::time::Duration;

use billing_env::doubled;
use billing_proto::{convert, v1};
use billing_types::{
    AuditEvent, AuditRecord, Bill, DeclineCode, ObjectId, RefusalKind, RetryInMs, WallTime,
    refusal_kind,
};

use super::{ChargeJob, Gate};
use crate::port::{Attempt, LedgerPort};
use crate::provider::{ReadQuery, Refusal, RetryAdvice};

pub(super) const WAIT_MIN: Duration = Duration::from_secs(60);
/// The wait after the first request that the provider has failed.
const OUTAGE_WAIT_MIN: Duration = Duration::from_secs(1);
/// The longest wait between two look-ups. Allows 120 of them in 30 days.
const WAIT_MAX: Duration = Duration::from_hours(6);
/// The longest wait after an attempt that does not count. Allows 45 attempts in 30 days, and an
/// attempt usually takes five to seven reads.
const ATTEMPT_WAIT_MAX: Duration = Duration::from_hours(16);
/// A running payment is looked up after at most this many times `pending_every`.
const PENDING_FACTOR_MAX: u32 = 6;

/// For this long after a payment's creation, the customer may be at its 3-D Secure page. Later the
/// gate cancels such a payment if it is billingd's, and otherwise no longer waits for it.
pub(super) const CUSTOMER_PRESENT_S: u64 = 3_600;
/// How long the gate waits for a bank transfer to a payment of billingd, from when the customer has
/// chosen it.
const TRANSFER_AWAITED_S: u64 = 7 * 86_400;
/// How long an invoice waits for an operator to correct a refused customer or payment method. The
/// default retries after a bank's decline take as long.
const PAYER_AWAITED: Duration = Duration::from_hours(14 * 24);

/// Returns the wait after an attempt that does not count against the retry schedule. It begins at
/// `WAIT_MIN` and doubles with each attempt of the invoice, up to `ATTEMPT_WAIT_MAX`.
pub(super) fn after_uncounted(attempt: &Attempt) -> Duration {
    doubled(WAIT_MIN, attempt.key.number.get() - 1, ATTEMPT_WAIT_MAX)
}

/// Returns the longest wait after an attempt that has ended because a request failed. It begins at
/// `OUTAGE_WAIT_MIN` and doubles with each attempt of the invoice, up to `ATTEMPT_WAIT_MAX`.
pub(super) fn after_outage_max(attempt: &Attempt) -> Duration {
    doubled(
        OUTAGE_WAIT_MIN,
        attempt.key.number.get() - 1,
        ATTEMPT_WAIT_MAX,
    )
}

/// Clamps the wait to the range from one second to the longest that the ledger accepts.
pub(super) fn bounded(wait: Duration) -> RetryInMs {
    let ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
    RetryInMs::new(ms.max(1_000)).unwrap_or(RetryInMs::MAX)
}

/// Returns for how long the provider has refused the invoice with this code without a break, up to
/// the newest audit record.
///
/// Another refusal, a pending payment, a requeue, a correction or a new charge request is a break.
/// A rate limit is none. For example, a card lacks 80 for twelve days and is then removed. The
/// refusals of the removed card count from the twelfth day.
fn refused_for(history: &[AuditRecord], refused: &DeclineCode) -> Duration {
    let interrupts = |what: &AuditEvent| match what {
        AuditEvent::NotCharged { code, counted, .. } => {
            code != refused && refusal_kind(code.as_str(), *counted) != RefusalKind::Obstacle
        }
        _ => matches!(
            what,
            AuditEvent::Declined { .. }
                | AuditEvent::Pending { .. }
                | AuditEvent::Requeued { .. }
                | AuditEvent::Corrected { .. }
                | AuditEvent::ChargeRequested
                | AuditEvent::DefaultMethodChosen
        ),
    };
    let since = history.rsplit(|record| interrupts(&record.what)).next();
    let first = since.into_iter().flatten().find(
        |record| matches!(&record.what, AuditEvent::NotCharged { code, .. } if code == refused),
    );
    let ends = first.zip(history.last());
    Duration::from_millis(ends.map_or(0, |(first, last)| first.at.ms_until(last.at)))
}

impl Gate {
    /// Whether the provider has refused the customer or the payment method with this code for
    /// `PAYER_AWAITED` without a break, as the invoice's audit records show. The caller then fails
    /// the invoice. False if the invoice has been due for less than that time, or if the records
    /// cannot be read.
    pub(super) async fn has_waited_for_payer(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        refusal: &Refusal,
    ) -> bool {
        let of_payer = [RetryAdvice::CorrectPayer, RetryAdvice::ReplaceObject];
        if !of_payer.contains(&refusal.retry) || self.overdue(job.bill) < PAYER_AWAITED {
            return false;
        }
        // After a failed read, the next attempt decides.
        let history = job.ledger.history(&job.bill.invoice).await;
        history.is_ok_and(|history| refused_for(&history, &refusal.code) >= PAYER_AWAITED)
    }

    /// Returns the wait after a failed request: as long as passing problems have held the invoice
    /// up without a break, between `OUTAGE_WAIT_MIN` and `max`. So the wait doubles during an
    /// outage. Returns `max` if the ledger cannot be read.
    pub(super) async fn outage_wait(
        &self,
        ledger: &impl LedgerPort,
        bill: &Bill,
        max: Duration,
    ) -> Duration {
        let read = ledger.balance(&bill.invoice).await;
        let Some(collection) = read.ok().and_then(|read| read.collection) else {
            return max;
        };
        let now = WallTime(self.env.clock.wall_ms());
        let held_up_ms = collection
            .cause_since
            .filter(|_| collection.cause() == v1::UnpaidCause::Temporary)
            .and_then(|since| convert::wall_time(&since, "cause_since").ok())
            .map_or(0, |since| since.ms_until(now));
        Duration::from_millis(held_up_ms)
            .min(max)
            .max(OUTAGE_WAIT_MIN)
    }

    /// Returns the wait for a customer without a default payment method at the provider: a quarter
    /// of the time since the due date, between `WAIT_MIN` and `WAIT_MAX`.
    pub(super) fn default_method_wait(&self, bill: &Bill) -> Duration {
        (self.overdue(bill) / 4).clamp(WAIT_MIN, WAIT_MAX)
    }

    /// Returns the wait before the next look-up of a payment that the provider still processes. It
    /// grows by the profile's `pending_every` with each day after the due date, up to
    /// `PENDING_FACTOR_MAX` times that. It exceeds `WAIT_MAX` only if `pending_every` does.
    pub(super) fn pending_wait(&self, bill: &Bill) -> Duration {
        let every = self.config.profile.pending_every;
        let day = u32::try_from(self.overdue(bill).as_secs() / 86_400 + 1).unwrap_or(u32::MAX);
        (every * day.min(PENDING_FACTOR_MAX)).min(WAIT_MAX.max(every))
    }

    /// Returns the seconds that have passed since the Unix second `created`.
    pub(super) fn age_s(&self, created: u64) -> u64 {
        (self.env.clock.wall_ms() / 1_000).saturating_sub(created)
    }

    /// Whether a bank transfer for the payment object may still be on its way. It may for a week
    /// after the customer chose it, and once a part has arrived. True also if the object cannot be
    /// read.
    ///
    /// For example, a card was declined for 80 on 1 May, and the customer chooses a transfer on 20
    /// May. The week counts from the 20th, which only the object's payment method shows.
    pub(super) async fn is_transfer_awaited(&self, object: &ObjectId, created: u64) -> bool {
        if self.age_s(created) < TRANSFER_AWAITED_S {
            return true;
        }
        let mut query = ReadQuery::payment_intent(object.as_str());
        query.path += "?expand[]=payment_method";
        match self.read_with_secrets(&query).await {
            Ok(read) if read.status.is_success() => {
                let intent = read.body;
                // Money may have arrived since the caller's read.
                let remaining = &intent["next_action"]["display_bank_transfer_instructions"]["amount_remaining"];
                let chosen = intent["payment_method"]["created"].as_u64();
                remaining.as_u64() < intent["amount"].as_u64()
                    || chosen.is_some_and(|chosen| self.age_s(chosen) < TRANSFER_AWAITED_S)
            }
            read => {
                tracing::warn!(%object, ?read, "cannot read when the bank transfer was chosen");
                true
            }
        }
    }

    fn overdue(&self, bill: &Bill) -> Duration {
        Duration::from_millis(self.env.clock.wall_ms().saturating_sub(bill.due_at.0))
    }
}
