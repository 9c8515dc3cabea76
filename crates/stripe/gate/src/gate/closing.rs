//! Cancels payments that must not succeed any more, because their invoice was closed or another
//! amount is due now. The ledger then marks an open attempt as withdrawn, or lists the payment
//! object (PaymentIntent) as one to close.
//!
//! The gate never edits an object's amount, because a late confirmation could then take either sum.
//!
//! A *job* is one charge under a lease. A *finding* is what the gate has learned about its attempt.
//! An attempt is *outdated* if the ledger has withdrawn it because the amount due has changed.

use billing_proto::v1::{self, InvoiceStatus};
use billing_proto::{Failure, convert};
use billing_types::{
    AttemptOutcome, Charged, FencingToken, Finality, IdempotencyKey, InvoiceId, ObjectId,
    Rejection, rule,
};

use super::customer::is_customer_attempt;
use super::entries::OwnPayment;
use super::unpaid::settle_step;
use super::{ChargeJob, Finding, Gate};
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::port::{Attempt, LedgerPort, read_or_empty};
use crate::provider::{CallContext, ChargeParams, ProviderAnswer, Refusal};

/// What became of a payment object that the gate had to cancel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Closed {
    /// It can never be paid, and the ledger has recorded that.
    Cancelled,
    /// The money had moved already, and the ledger has recorded the payment.
    Paid,
    /// It may still be paid, for this reason. Try again later.
    NotYet(String),
}

impl Gate {
    /// Returns the account through which this gate charges, in the form of the cluster's gRPC API.
    pub fn provider_account(&self) -> v1::ProviderAccount {
        let terms = &self.terms;
        v1::ProviderAccount::new(terms.provider.as_str(), terms.account.as_str(), terms.live)
    }

    /// Cancels the object at the provider, and reports the cancellation to the ledger. If the
    /// object was paid already, records that payment instead. Needs no lease, and is safe to
    /// repeat.
    ///
    /// Leaves the object alone and returns `NotYet` if it belongs to another account, or if
    /// something is still due and a bank transfer may be on its way. For an outdated attempt, first
    /// records the missing refunds and disputes of the invoice's payments.
    pub async fn close_object(
        &self,
        ledger: &impl LedgerPort,
        object: &v1::ObjectToClose,
    ) -> Result<Closed, Failure> {
        let not_yet = |why: &str| Ok(Closed::NotYet(why.to_owned()));
        let (Ok(id), Ok(key)) = (
            ObjectId::new(&object.provider_object),
            IdempotencyKey::parse(&object.idempotency_key),
        ) else {
            return not_yet("this version cannot read the object's id or key");
        };
        if object.account != Some(self.provider_account()) {
            return not_yet("the object belongs to another provider account");
        }
        let token = FencingToken::NONE;
        let completed = self.complete_balance(ledger, &key.invoice).await;
        match self.cancel_withdrawn(ledger, &key.invoice, &id).await {
            Finding::Cancelled(object) => {
                let kept = self.keep_decline(ledger, &key.invoice, &object).await;
                if let Err(why) = completed.and(kept) {
                    return not_yet(&why);
                }
                let cancelled = AttemptOutcome::Cancelled { object };
                match ledger.settle(&key.invoice, token, &key, cancelled).await {
                    // `OtherObject`: another worker has reported the cancellation first, and the
                    // invoice has its next object already.
                    Ok(_) | Err(Failure::Rejected(Rejection::OtherObject { .. })) => {
                        Ok(Closed::Cancelled)
                    }
                    Err(failure) => Err(failure),
                }
            }
            Finding::Charged(charged) => {
                let found = match self.look_up_own(&charged).await {
                    Ok(found) => found,
                    Err(why) => return not_yet(&why),
                };
                let own = OwnPayment {
                    key: &key,
                    token,
                    charged: &charged,
                    found: found.as_ref(),
                };
                self.record_own(ledger, &own).await?;
                Ok(Closed::Paid)
            }
            Finding::Processing => not_yet("the provider is processing the payment"),
            Finding::NotHandled(Obstacle { why, .. }, _) | Finding::Unclear(why) => not_yet(&why),
            other => not_yet(&format!("unexpected answer: {other:?}")),
        }
    }

    /// Cancels the object as [`Gate::close_object`] does, even if it waits for a bank transfer of
    /// which nothing has arrived. Use it when the customer has come back to pay the new amount.
    pub async fn replace_object(
        &self,
        ledger: &impl LedgerPort,
        object: &v1::ObjectToClose,
    ) -> Result<Closed, Failure> {
        let context = CallContext::NO_CHARGE;
        if let Ok(id) = ObjectId::new(&object.provider_object)
            && let Finding::AwaitsTransfer(..) = self.look_up_object(&id, context).await
        {
            self.cancel(&id, context).await; // The look-up below shows the result.
        }
        self.close_object(ledger, object).await
    }

    /// Checks that the ledger has neither ended nor withdrawn the job's attempt since it began. If
    /// the attempt is withdrawn, cancels its payment. The error is the finding to report.
    ///
    /// Call it only for a job that has sent no charge. `other` is another payment of the invoice
    /// that this job has just recorded.
    pub(super) async fn check_still_due(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        other: Option<Charged>,
    ) -> Result<(), Finding> {
        let recorded = self.read_balance(job).await?;
        let read = recorded.invoice.unwrap_or_default();
        let finding = match open_attempt_of(job, &read) {
            Some(open) if !open.withdrawn || !rule!(WithdrawnAttemptNeverSent) => return Ok(()),
            Some(_) => {
                let sole = !job.attempt.taken_over;
                self.end_withdrawn(job, recorded.attempt_outdated, sole)
                    .await
            }
            None => match (other, convert::status_from_wire(read.status)) {
                (Some(charged), Ok(status)) => return Err(Finding::Adopted(charged, status)),
                (None, _) | (_, Err(_)) => return Err(Finding::LeaseLost),
            },
        };
        Err(match other {
            Some(other) => Finding::AfterOtherPayment(other, Box::new(finding)),
            None => finding,
        })
    }

    /// Whether the ledger shows the attempt as still open and not withdrawn. False if the ledger
    /// cannot be read.
    pub(super) async fn may_send_again(&self, job: &ChargeJob<'_, impl LedgerPort>) -> bool {
        let read = self.read_balance(job).await;
        read.is_ok_and(|recorded| {
            recorded.invoice.is_some_and(|read| {
                open_attempt_of(job, &read).is_some_and(|open| !open.withdrawn)
                    || !rule!(WithdrawnAttemptNeverSent)
            })
        })
    }

    /// Cancels or looks up the payment of an attempt that was withdrawn before this lease began,
    /// and returns what became of it. For an outdated attempt, first records the missing refunds
    /// and disputes of the invoice's payments. If that fails, any finding but a charge becomes
    /// `Unclear`.
    pub(super) async fn continue_withdrawn(&self, job: &ChargeJob<'_, impl LedgerPort>) -> Finding {
        let completed = self.complete_balance(job.ledger, &job.bill.invoice).await;
        let outdated = completed == Ok(true);
        match (self.end_withdrawn(job, outdated, false).await, completed) {
            (finding @ (Finding::Charged(_) | Finding::ChargedTwice { .. }), _)
            | (finding, Ok(_)) => finding,
            (_, Err(why)) => Finding::Unclear(why),
        }
    }

    /// Returns whether the open attempt is outdated. If so, first records the missing refunds and
    /// disputes of the invoice's payments.
    ///
    /// This must succeed before an outdated attempt ends, because the ledger decides the invoice's
    /// status at that moment. The last lease holder may have recorded a payment and exited before
    /// it recorded the payment's dispute.
    async fn complete_balance(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
    ) -> Result<bool, String> {
        let failed = |why| format!("cannot bring the balance up to date: {why}");
        let recorded = ledger
            .balance(invoice)
            .await
            .map_err(|failure| failed(failure.to_string()))?;
        if recorded.attempt_outdated {
            let updated = self.update_returns(ledger, invoice, &recorded).await;
            updated.map_err(|error| failed(error.reason()))?;
        }
        Ok(recorded.attempt_outdated)
    }

    /// Cancels the object of a withdrawn attempt, or looks up its key if a charge may have been
    /// sent with it. Returns the finding to report.
    ///
    /// - `outdated`: the amount due has changed. Otherwise an operator has cancelled the invoice.
    /// - `sole`: this job has opened the attempt, so no gate has sent its charge.
    async fn end_withdrawn(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        outdated: bool,
        sole: bool,
    ) -> Finding {
        // The bill may have another amount than the attempt.
        let params = ChargeParams::of_any_amount(job.bill);
        let context = CallContext {
            charge: &params,
            ..job.context()
        };
        let finality = match (self.config.profile.single_use_object, &job.attempt.object) {
            (true, Some(object)) => {
                return self
                    .cancel_withdrawn(job.ledger, &job.bill.invoice, object)
                    .await;
            }
            (true, None) => Finality::NoObject,
            (false, _) if sole => Finality::SoleSend,
            (false, _) => {
                return match self.find_by_key(job.attempt, context).await {
                    Finding::Refused(refusal, Finality::None) => {
                        let recorded = self.record_decline(job.ledger, job.attempt, &refusal).await;
                        recorded.map_or_else(Finding::Unclear, |()| Finding::NothingFound)
                    }
                    finding => finding,
                };
            }
        };
        let why = "the amount due has changed, so nothing was charged";
        if outdated {
            Finding::NotHandled(Obstacle::brief(ObstacleKind::AmountChanged, why), finality)
        } else {
            Finding::Refused(Refusal::withdrawn(), finality)
        }
    }

    /// Cancels the object, unless something is still due and a bank transfer may be on its way. In
    /// that case returns `Processing`.
    ///
    /// For example, the customer has sent 80, or 30 of them, and gets a credit note of 10. A
    /// cancellation would put that money into their balance at the provider, and a worker would
    /// charge 70.
    async fn cancel_withdrawn(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
        object: &ObjectId,
    ) -> Finding {
        let recorded = match ledger.balance(invoice).await {
            Ok(recorded) => recorded,
            Err(failure) => return Finding::Unclear(format!("cannot read the attempt: {failure}")),
        };
        let status = recorded.invoice.as_ref().map(|read| read.status());
        let is_open = recorded.attempt_outdated
            || matches!(status, Some(InvoiceStatus::Pending | InvoiceStatus::Failed));
        let is_due = recorded.balance.iter().any(|balance| balance.due_minor > 0);
        if is_open && is_due && !recorded.row_closed {
            match self.retrieve(object, CallContext::NO_CHARGE).await {
                Ok(ProviderAnswer::AwaitsTransfer {
                    created, part_paid, ..
                }) if part_paid || self.is_transfer_awaited(object, created).await => {
                    return Finding::Processing;
                }
                Ok(_) => {}
                Err(finding) => return finding,
            }
        }
        self.cancel(object, CallContext::NO_CHARGE).await
    }

    /// Reads a cancelled object from the provider, and records its last decline on the open
    /// attempt. Does nothing unless such a decline would belong to that attempt. This must succeed
    /// before the gate reports the cancellation, because that report ends the attempt.
    ///
    /// For example, a credit note of 10 withdraws a running debit of 80, and the bank then returns
    /// the debit as not authorized. Without that decline, a worker would present the remaining 70.
    pub(super) async fn keep_decline(
        &self,
        ledger: &impl LedgerPort,
        invoice: &InvoiceId,
        object: &ObjectId,
    ) -> Result<(), String> {
        let recorded = read_or_empty(ledger, invoice)
            .await
            .map_err(|failure| format!("cannot read the attempt: {failure}"))?;
        let Some(attempt) = may_lack_decline(&recorded, object) else {
            return Ok(());
        };
        match self.retrieve(object, CallContext::NO_CHARGE).await {
            Ok(ProviderAnswer::CancelledAfterDecline(_, refusal)) => {
                self.record_decline(ledger, &attempt, &refusal).await
            }
            Ok(ProviderAnswer::Cancelled(_)) => Ok(()),
            Ok(_) | Err(_) => Err(format!(
                "cannot read the last charge of the cancelled {object}"
            )),
        }
    }

    /// Records a decline on the attempt. Needs no lease, and does not end the attempt.
    async fn record_decline(
        &self,
        ledger: &impl LedgerPort,
        attempt: &Attempt,
        refusal: &Refusal,
    ) -> Result<(), String> {
        let schedule = self.retry_schedule(ledger, attempt, refusal).await;
        let declined = self.not_charged(attempt, refusal, schedule, Finality::None);
        let step = settle_step(&attempt.key, FencingToken::NONE, declined);
        let report = self.unpaid_report(step, refusal.cause, refusal.method.clone());
        match ledger.report_unpaid(report).await {
            // Rejected: another gate has ended the attempt.
            Ok(_) | Err(Failure::Rejected(_)) => Ok(()),
            Err(failure) => Err(format!("cannot record the decline: {failure}")),
        }
    }

    pub(super) async fn read_balance(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
    ) -> Result<v1::InvoiceBalance, Finding> {
        let read = job.ledger.balance(&job.bill.invoice).await;
        read.map_err(|failure| self.try_later(job, format!("cannot read what is due: {failure}")))
    }
}

/// Returns the open attempt if a decline on this object would belong to it. None: such a decline
/// may be an earlier attempt's, or no worker has confirmed the object.
fn may_lack_decline(recorded: &v1::InvoiceBalance, object: &ObjectId) -> Option<Attempt> {
    let read = recorded.invoice.as_ref()?;
    let open = read.open_attempt.as_ref()?;
    // The ledger opens an attempt without a token only to have the object cancelled.
    let by_worker = open.token != FencingToken::NONE.0 && !is_customer_attempt(open);
    // Until a retry is confirmed, the object shows the decline of the attempt before.
    let is_with_opener =
        !open.taken_over && read.lease.iter().any(|lease| lease.token == open.token);
    let may_be_older = is_with_opener && open.number > 1;
    let attempt = Attempt::try_from(open).ok()?;
    let has_object = attempt.object.as_ref() == Some(object);
    let is_its_own = recorded.attempt_was_pending || (attempt.withdrawn && !may_be_older);
    (has_object && by_worker && is_its_own).then_some(attempt)
}

/// Returns the ledger's view of the job's attempt. None: the attempt has ended.
pub(super) fn open_attempt_of<'a, L>(
    job: &ChargeJob<'_, L>,
    read: &'a v1::GetInvoiceResponse,
) -> Option<&'a v1::ChargeAttempt> {
    let open = read.open_attempt.as_ref();
    open.filter(|open| open.number == job.attempt.key.number.get())
}
