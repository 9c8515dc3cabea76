//! Serves an application that does its own retries, such as a nightly job: chooses the waits after
//! its declines, and brings its invoice up to date without a webhook. Sends no charge.

use std::time::Duration;

use billing_proto::v1;
use billing_types::limits::RETRY_WAITS_MAX;
use billing_types::{Bill, InvoiceId, RetryInMs};

use super::{ChargeJob, Finding, Gate, waits};
use crate::outcome::ChargeOutcome;
use crate::port::{Attempt, HeldLease, LedgerPort};
use crate::provider::{ChargeParams, Refusal, RetryAdvice};

/// The longest wait before a caller's own retry reaches the bank. A daily job does not reach an
/// invoice at the same hour each day, so this is well below a day.
const CALLER_WAIT_MAX: Duration = Duration::from_hours(12);

impl Gate {
    /// Returns the waits between the attempts after this refusal: the profile's, or shorter ones if
    /// only the invoice's application retries. The ledger keeps those retries within the card
    /// networks' limits.
    pub(super) async fn retry_schedule(
        &self,
        ledger: &impl LedgerPort,
        attempt: &Attempt,
        refusal: &Refusal,
    ) -> Vec<RetryInMs> {
        let mut schedule = Vec::from(self.config.profile.retries.after(refusal.code.as_str()));
        let has_retries = matches!(
            refusal.retry,
            RetryAdvice::TryLater | RetryAdvice::RepeatDebit
        );
        // An empty schedule is the operator's way to forbid every retry after this code.
        if !has_retries || schedule.is_empty() {
            return schedule;
        }
        let recorded = ledger.balance(&attempt.key.invoice).await;
        let caller_retries =
            recorded.is_ok_and(|recorded| recorded.order.is_some_and(|order| order.caller_retries));
        if caller_retries {
            let longest = waits::bounded(CALLER_WAIT_MAX);
            schedule.resize(RETRY_WAITS_MAX, longest);
            for wait in &mut schedule {
                *wait = longest.min(*wait);
            }
        }
        schedule
    }

    /// Reads each payment of the invoice at the provider, and records the refunds and disputes that
    /// `recorded` lacks. Needs no lease, and is safe to repeat. The error says why the balance may
    /// still be out of date.
    pub async fn refresh_payments(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
        recorded: &v1::InvoiceBalance,
    ) -> Result<(), String> {
        let updated = self.update_returns(ledger, invoice, recorded).await;
        updated.map_err(|error| error.reason())
    }

    /// Looks up the attempt's bank debit, and reports its end to the ledger. Returns None, and
    /// reports nothing, if the debit still runs or the look-up proves nothing.
    ///
    /// The invoice must have been WAITING for this attempt. A decline on the object then belongs to
    /// this attempt, and to no earlier one.
    pub async fn end_debit<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        attempt: &Attempt,
    ) -> Option<ChargeOutcome> {
        if attempt.account != Some(self.account()) {
            return None;
        }
        let params = ChargeParams::of_any_amount(bill);
        let job = ChargeJob::without_sends(ledger, lease, bill, &params, attempt);
        let finding = if attempt.withdrawn {
            self.continue_withdrawn(&job).await
        } else {
            self.look_up_recorded(attempt, job.context()).await
        };
        match finding {
            Finding::Charged(_) | Finding::Confirmable(_) | Finding::Cancelled(_) => {
                Some(self.settle(&job, finding).await)
            }
            _ => None,
        }
    }
}
