//! Keeps an invoice's charge request and its retry schedule in step with its phase.

use billing_leases::Attempt;
use billing_types::order::{MethodDecline, OrderStage};
use billing_types::{ClusterTime, UnpaidCause, rule};

use super::state::{Invoice, Phase};

impl Invoice {
    /// Whether the invoice has an unresolved attempt in which the customer confirms the payment.
    pub(crate) fn has_customer_attempt(&self) -> bool {
        self.unresolved_attempt()
            .is_some_and(Attempt::is_by_customer)
    }

    /// Counts an attempt that has ended without a charge towards the retry limit. `counted` is
    /// false for an attempt that uses up no retry, for example because no bank was asked. Also
    /// notes if it was requested ahead of the schedule, for `scheduled_wait`.
    pub(crate) fn count_failure(&mut self, counted: bool) {
        if counted {
            self.retries += 1;
        }
        if let Some(early) = &mut self.extension.early_attempts {
            if early.is_pending && counted {
                early.declined += 1;
            }
            early.is_pending = false;
        }
    }

    /// Restarts the retry schedule: the invoice is due now, has all its attempts again, and forgets
    /// its declined payment methods.
    pub(crate) fn restart_schedule(&mut self, now: ClusterTime) {
        self.retries = 0;
        self.next_try = now;
        self.extension.failed_debits = None;
        self.extension.early_attempts = None;
        self.extension.recent_declines = None;
        self.forget_lost_attempts();
        self.extension.awaits_retry = None;
        if let Some(order) = &mut self.extension.order {
            order.declines.clear();
        }
    }

    /// Whether a charge request waits for its attempt to begin.
    pub(crate) fn is_requested(&self) -> bool {
        let order = self.extension.order.as_ref();
        self.phase == Phase::Ready
            && order.is_some_and(|order| order.stage == OrderStage::Requested)
    }

    /// Whether the invoice is FAILED, or will be again if its customer attempt ends unpaid.
    pub(crate) fn has_failed(&self) -> bool {
        let before = self.extension.before_customer;
        self.phase == Phase::Failed || before.is_some_and(|before| before.was_failed)
    }

    /// Whether the next attempt stands in for a request's attempt that a passing problem has ended.
    /// It then charges the default method that the request has read, so that its decline answers
    /// the request. Never true before release 5, which stores no cause.
    ///
    /// For example, a call for 80 meets a server error, and the bank declines a worker's attempt a
    /// second later. The waiting call gets that decline, and does not present the card again.
    pub(crate) fn resumes_request(&self) -> bool {
        let Some(order) = self.extension.order.as_deref() else {
            return false;
        };
        let ended = self.attempts().rfind(|attempt| !attempt.is_unresolved());
        // A later postponement has set another time. The cause is then that postponement's, and
        // the request may be days old.
        let was_held_up = |decline: &MethodDecline| {
            !decline.counted
                && decline.retry_at == Some(self.next_try)
                && ended.is_some_and(|attempt| attempt.number == decline.attempt)
        };
        let cause = self.extension.unpaid.map(|unpaid| unpaid.cause);
        order.is_default
            && order.stage == OrderStage::Answered
            && cause == Some(UnpaidCause::Temporary)
            && order.declines.last().is_some_and(was_held_up)
    }

    /// Notes in the charge request, if any, that a worker has begun an attempt. Forgets the earlier
    /// decline of the payment method that the attempt uses.
    pub(crate) fn begin_order(&mut self) {
        let is_requested = self.is_requested() || self.resumes_request();
        if let Some(order) = &mut self.extension.order {
            order.stage = if is_requested {
                OrderStage::Charging
            } else {
                OrderStage::Retrying
            };
            if order.charges_its_method() {
                order
                    .declines
                    .retain(|decline| decline.method != order.method);
            }
        }
    }

    /// Marks the charge request as answered. Returns whether the invoice must become FAILED,
    /// because only its application retries.
    pub(crate) fn answer_order(&mut self) -> bool {
        self.extension.order.as_mut().is_some_and(|order| {
            order.stage = OrderStage::Answered;
            order.caller_retries && rule!(CallerRetriesAlone)
        })
    }

    /// Lets the application request a charge again after a review, if the invoice is open and no
    /// money went back.
    pub(crate) fn reopen_order(&mut self) {
        if matches!(self.phase, Phase::Ready | Phase::Failed)
            && !self.has_lost_money()
            && let Some(order) = &mut self.extension.order
            && order.stage == OrderStage::Closed
        {
            order.stage = OrderStage::Answered;
        }
    }

    /// Sets the invoice's phase, which is its status without regard to leases and attempts. PAID,
    /// CANCELLED and REVIEW close its charge request, and FAILED answers one that waits. For PAID
    /// and CANCELLED, the ledger also forgets the request's personal data and all declines.
    pub(crate) fn set_phase(&mut self, phase: Phase) {
        self.phase = phase;
        if self.is_settled() {
            self.forget_collection();
        }
        let Some(order) = &mut self.extension.order else {
            return;
        };
        match phase {
            Phase::Paid | Phase::Cancelled => {
                order.stage = OrderStage::Closed;
                order.details = None;
                order.declines = Vec::new();
            }
            Phase::Review(_) => order.stage = OrderStage::Closed,
            Phase::Failed if order.stage == OrderStage::Requested => {
                order.stage = OrderStage::Answered;
            }
            Phase::Ready | Phase::Failed => {}
        }
    }
}
