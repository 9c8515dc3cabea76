//! Ends an attempt whose confirmation has got no usable answer, such as a status 500 that the
//! provider stores under the attempt's key. The provider may still carry such a request out, so
//! only the cancellation of the object proves that it never will. Waiting proves nothing.
//!
//! The error may have hidden a decline, which must count like any other. The attempts of an invoice
//! share an object, so the gate has to tell this attempt's decline from that of an earlier one.
//! See docs/stripe/internals/providers.md#after-a-server-error.

use billing_types::{AttemptOutcome, AuditEvent, FencingToken, Finality, ObjectId};

use super::{ChargeJob, Finding, Gate, waits};
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::port::LedgerPort;
use crate::provider::{ProviderAnswer, Refusal, RetryAdvice};

/// How far the cluster's wall clock may be ahead of the provider's.
const CLOCK_SKEW_MS_MAX: u64 = 60_000;

/// Which gates have sent a confirmation in the attempt.
pub(super) enum Confirmed {
    ByNoGate,
    /// `before` is the decline that the object showed before that.
    ByThisJob {
        before: Option<Refusal>,
    },
    /// An earlier lease holder may have sent one.
    Unknown,
}

impl Confirmed {
    /// Returns what a job knows that has sent no confirmation.
    pub fn before_send<L>(job: &ChargeJob<'_, L>) -> Confirmed {
        if job.attempt.taken_over {
            Confirmed::Unknown
        } else {
            Confirmed::ByNoGate
        }
    }

    /// Returns what a job knows that has sent one, for an object that showed `before` until then.
    pub fn after_send<L>(job: &ChargeJob<'_, L>, before: Option<Refusal>) -> Confirmed {
        if job.attempt.taken_over {
            Confirmed::Unknown
        } else {
            Confirmed::ByThisJob { before }
        }
    }
}

impl Gate {
    /// Looks the object up, and cancels it unless it shows a result of this attempt. Call it when
    /// the attempt's key can give no answer any more, for the reason `why`.
    ///
    /// For example, the confirmation of 80 gets a 500, and the object shows no charge. Once it is
    /// cancelled, the next attempt takes the 80 with a new object.
    pub(super) async fn give_up(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        object: &ObjectId,
        confirmed: &Confirmed,
        why: &str,
    ) -> Finding {
        let mut finding = self.look_up_object(object, job.context()).await;
        if let Finding::Confirmable(last) = &finding {
            match was_pending(job).await {
                Ok(false) => {}
                Ok(true) => return finding,
                Err(unclear) => return unclear,
            }
            if let Some(refusal) = own_decline(job, confirmed, last.clone()).await {
                return Finding::Refused(refusal, Finality::Object);
            }
            // The next lease holder may be confirming the object.
            if !job.lease.is_valid() {
                return Finding::LeaseLost;
            }
            tracing::info!(invoice = %job.bill.invoice, %object, why, "cancelling the payment");
            finding = self.cancel(object, job.context()).await;
        }
        match finding {
            Finding::Cancelled(object) => self.end_cancelled(job, object, confirmed, why).await,
            finding => finding,
        }
    }

    /// Returns the finding for an attempt whose object is cancelled. The attempt uses up no retry,
    /// unless a bank has declined it before the cancellation.
    pub(super) async fn end_cancelled(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        object: ObjectId,
        confirmed: &Confirmed,
        why: &str,
    ) -> Finding {
        match was_pending(job).await {
            Ok(false) => {}
            Ok(true) => return Finding::Cancelled(object),
            Err(unclear) => return unclear,
        }
        // The answer to a cancellation does not show the last charge.
        let last = match self.retrieve(&object, job.context()).await {
            Ok(ProviderAnswer::CancelledAfterDecline(_, refusal)) => Some(refusal),
            Ok(ProviderAnswer::Cancelled(_)) => None,
            Ok(_) => {
                let why = format!("cannot read the last charge of the cancelled {object}");
                return Finding::Unclear(why);
            }
            Err(finding) => return finding,
        };
        let finding = match own_decline(job, confirmed, last).await {
            Some(refusal) => Finding::Refused(refusal, Finality::Object),
            None => {
                let why = format!("{object} is cancelled and has charged nothing: {why}");
                let wait = waits::after_outage_max(job.attempt);
                let obstacle = Obstacle::new(ObstacleKind::Unanswered, why, wait);
                Finding::NotHandled(obstacle, Finality::Object)
            }
        };
        Finding::AfterCancellation(object, Box::new(finding))
    }
}

/// Tells the ledger that the object of an ended attempt is cancelled, so that the next attempt
/// creates another one. If this fails, the next attempt finds the cancellation itself.
pub(super) async fn report_cancellation(job: &ChargeJob<'_, impl LedgerPort>, object: ObjectId) {
    let key = &job.attempt.key;
    let cancelled = AttemptOutcome::Cancelled { object };
    let reported = job
        .ledger
        .settle(&key.invoice, FencingToken::NONE, key, cancelled);
    if let Err(failure) = reported.await {
        tracing::info!(invoice = %key.invoice, %failure, "the cancellation was not recorded");
    }
}

/// Whether the provider has shown the attempt's payment as running. Such an attempt has had its
/// answer, and the rules for a failed debit apply.
async fn was_pending(job: &ChargeJob<'_, impl LedgerPort>) -> Result<bool, Finding> {
    match job.ledger.balance(&job.bill.invoice).await {
        Ok(read) => Ok(read.attempt_was_pending),
        Err(failure) => Err(Finding::Unclear(format!(
            "cannot read the attempt: {failure}"
        ))),
    }
}

/// Returns the object's `last` decline, unless it is known to be that of an earlier attempt.
pub(super) async fn own_decline(
    job: &ChargeJob<'_, impl LedgerPort>,
    confirmed: &Confirmed,
    last: Option<Refusal>,
) -> Option<Refusal> {
    let last = last?;
    let is_earlier = match confirmed {
        Confirmed::ByNoGate => true,
        Confirmed::ByThisJob { before } => before
            .as_ref()
            .is_some_and(|before| before.charge == last.charge),
        Confirmed::Unknown => precedes_attempt(job, &last).await,
    };
    (!is_earlier).then_some(last)
}

/// Whether the declined charge cannot be the attempt's: an earlier attempt has created the object,
/// and the charge has another method than the attempt, or is older and allows another try.
///
/// False is the safe answer: it costs a retry, and presents no refused debit again.
async fn precedes_attempt(job: &ChargeJob<'_, impl LedgerPort>, decline: &Refusal) -> bool {
    let key = &job.attempt.key;
    let Some(charge) = &decline.charge else {
        return false;
    };
    if charge.object_key.as_ref() == Some(key) {
        return false;
    }
    if charge.has_other_method {
        return true;
    }
    // The age compares two clocks, and a wrong clock must not overrule a final decline.
    if decline.retry == RetryAdvice::Stop {
        return false;
    }
    let history = job.ledger.history(&key.invoice).await.unwrap_or_default();
    let begun = history
        .iter()
        .find(|record| record.what == AuditEvent::Begun && record.key.as_ref() == Some(key));
    let created_ms = charge.created.saturating_mul(1_000);
    begun.is_some_and(|begun| created_ms.saturating_add(CLOCK_SKEW_MS_MAX) < begun.wall.0)
}
