//! The last checks before a charge or a payment form, after the search for earlier payments. They
//! cost one read of the ledger, and a request to the provider only for a payment that is disputed,
//! or that a finding of `reconcile` names.
//!
//! A *job* is one charge under a lease. A *finding* is otherwise what the gate has learned about
//! its attempt.

use billing_proto::v1;
use billing_types::{Finality, ObjectId};

use super::ceiling::why_above_total;
use super::closing::open_attempt_of;
use super::entries::FoundPayment;
use super::unanswered::Confirmed;
use super::{ChargeJob, Finding, Gate, waits};
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::port::LedgerPort;

impl Gate {
    /// Runs the checks. The error is the finding to report. `ours` is the attempt's object, and
    /// `shown` has the invoice's payments that the search has read.
    pub(super) async fn check_guards(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        ours: Option<&ObjectId>,
        mut shown: Vec<FoundPayment>,
    ) -> Result<(), Finding> {
        let mut recorded = self.read_balance(job).await?;
        if !is_guarded(job, &recorded) {
            return Ok(());
        }
        let found = self.record_found_payments(job, ours, &recorded, &mut shown);
        let mut has_news = Box::pin(found).await?;
        has_news |= Box::pin(self.read_disputed_payments(job, &recorded, &mut shown)).await?;
        if has_news {
            recorded = self.read_balance(job).await?;
        }
        if !is_guarded(job, &recorded) {
            return Box::pin(self.check_still_due(job, None)).await;
        }
        if let Some(why) = why_above_total(job.bill, &recorded, &shown) {
            return Err(self.ask_person(job, ObstacleKind::AboveTotal, why).await);
        }
        // The search may have recorded a dispute after the worker had compared the row.
        let mut books = recorded.journal.iter().flat_map(|journal| &journal.books);
        if books.any(|books| books.needs_total) {
            let why = "its row does not say what is owed, so it needs a total".to_owned();
            return Err(self.ask_person(job, ObstacleKind::AboveTotal, why).await);
        }
        Box::pin(self.check_disputes(job, &recorded, &shown)).await
    }

    /// Returns the finding that ends the attempt without a charge, and lists the invoice for a
    /// person. Cancels the recorded object first, because a customer or an earlier lease holder
    /// could still confirm it.
    pub(super) async fn ask_person(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        kind: ObstacleKind,
        why: String,
    ) -> Finding {
        let obstacle = Obstacle::new(kind, why, waits::after_uncounted(job.attempt));
        self.hold_for_person(job, obstacle).await
    }

    /// Does the work of `ask_person`, with the obstacle's own wait.
    pub(super) async fn hold_for_person(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        obstacle: Obstacle,
    ) -> Finding {
        tracing::warn!(invoice = %job.bill.invoice, why = obstacle.why, "not charged");
        let recorded = job.attempt.object.as_ref();
        match recorded.filter(|_| self.config.profile.cancel) {
            Some(object) => Box::pin(self.cancel_and_hold(job, object, obstacle)).await,
            None => self.held_back(job, obstacle),
        }
    }

    async fn cancel_and_hold(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        object: &ObjectId,
        obstacle: Obstacle,
    ) -> Finding {
        // The next lease holder may be confirming the object.
        if !job.lease.is_valid() {
            return Finding::LeaseLost;
        }
        let object = match self.cancel(object, job.context()).await {
            Finding::Cancelled(object) => object,
            finding => return finding,
        };
        // No gate confirms the object of a customer attempt.
        let confirmed = if job.params.confirm.is_empty() {
            Confirmed::ByNoGate
        } else {
            Confirmed::before_send(job)
        };
        let ended = self.end_cancelled(job, object, &confirmed, &obstacle.why);
        match ended.await {
            Finding::AfterCancellation(object, end) if matches!(*end, Finding::NotHandled(..)) => {
                let held = Finding::NotHandled(obstacle, Finality::Object);
                Finding::AfterCancellation(object, Box::new(held))
            }
            finding => finding,
        }
    }
}

/// Whether the ledger still asks for the job's amount. If the attempt was
/// withdrawn, the next step of the charge finds that.
pub(super) fn is_guarded<L>(job: &ChargeJob<'_, L>, recorded: &v1::InvoiceBalance) -> bool {
    let read = recorded.invoice.as_ref();
    let open = read.and_then(|read| open_attempt_of(job, read));
    open.is_some_and(|open| !open.withdrawn)
}
