//! Charges through single-use payment objects, such as Stripe's PaymentIntents: creates one,
//! records it in the ledger, and confirms the recorded one. Never confirms an object that the
//! ledger has not recorded.
//!
//! A *job* is one charge under a lease. A *finding* is what the gate has learned about its attempt.
//! An attempt is *taken over* if another lease holder may have used its key.

use billing_proto::Failure;
use billing_types::{AttemptNumber, Charged, Finality, ObjectId, Rejection, rule};

use super::exchange::NotCarriedOut;
use super::unanswered::Confirmed;
use super::{ChargeJob, Finding, Gate, LEDGER_TRIES_MAX, SENDS_MAX, ledger_back_off, waits};
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::port::{Attempt, LedgerPort};
use crate::provider::{CallContext, MoneyCall, ProviderAnswer, Refusal, RetryAdvice, SafeCall};

const KEY_USED: &str = "the attempt's key was used for another request, as after a restore";
const TOO_LATE: &str = "the attempt's send window is over";
const FOUND_CANCELLED: &str = "the next attempt creates another payment";

impl Gate {
    /// Carries out the job's attempt: prepares its object and confirms it. Returns the finding to
    /// report.
    pub(super) async fn charge_by_object(&self, job: &ChargeJob<'_, impl LedgerPort>) -> Finding {
        match (self.prepare_object(job).await, &job.attempt.object) {
            (Ok((object, last)), _) => self.confirm(job, &object, last).await,
            (Err(Finding::ChargedEarlier(other)), _) => {
                self.cancel_for_other_payment(job, other).await
            }
            (Err(Finding::Confirmable(last)), Some(object)) => {
                self.end_too_late(job, object, last).await
            }
            (Err(finding), _) => finding,
        }
    }

    /// Ends an attempt whose send window has closed before this job has sent a confirmation. `last`
    /// is the decline that the object has shown.
    async fn end_too_late(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        object: &ObjectId,
        last: Option<Refusal>,
    ) -> Finding {
        if self.config.profile.cancel {
            let confirmed = Confirmed::before_send(job);
            self.give_up(job, object, &confirmed, TOO_LATE).await
        } else {
            Finding::Confirmable(last.filter(|_| job.attempt.taken_over))
        }
    }

    /// Creates the attempt's object and records it in the ledger, or looks up the recorded one.
    /// Checks for other payments of the invoice, and that the amount is still due. Cancels a
    /// recorded object that belongs to another customer than the payer.
    ///
    /// Returns the object to confirm, and its last decline. The error is the finding to report
    /// instead.
    pub(super) async fn prepare_object(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
    ) -> Result<(ObjectId, Option<Refusal>), Finding> {
        let object = match &job.attempt.object {
            Some(object) => object.clone(),
            // The ledger has just accepted the object, so the amount is still due.
            None if !job.attempt.taken_over => {
                return Ok((self.create_and_attach(job).await?, None));
            }
            None => self.create_and_attach(job).await?,
        };
        // Another gate may have confirmed the object: in this attempt if it was taken over, or in
        // an earlier one.
        let answer = self.retrieve(&object, job.context()).await?;
        if let ProviderAnswer::Confirmable { customer, .. }
        | ProviderAnswer::AwaitsCustomer { customer, .. } = &answer
            && customer.as_deref() != job.customer
            && job.attempt.object.is_some()
            && rule!(NewCustomerGetsNewObject)
        {
            return Err(self
                .cancel_for_former_customer(job, &object, customer.as_deref())
                .await);
        }
        let last = match finding_of_object(answer) {
            Finding::Confirmable(last) => last,
            // A customer attempt has no confirmation, and uses up no retry in any case.
            Finding::Cancelled(object) if !job.params.confirm.is_empty() => {
                let confirmed = Confirmed::before_send(job);
                return Err(self
                    .end_cancelled(job, object, &confirmed, FOUND_CANCELLED)
                    .await);
            }
            finding => return Err(finding),
        };
        // In an attempt that was not taken over, the decline belongs to an earlier attempt.
        let refused = last.clone().filter(|_| job.attempt.taken_over);
        // For a new object, `create_and_attach` has just searched for other payments. For one that
        // was recorded before, that search may be days old.
        if job.attempt.object.is_some() {
            if self.env.clock.boottime() >= job.send_until {
                return Err(Finding::Confirmable(refused));
            }
            self.check_no_other_payment(job, Some(&object)).await?;
            self.check_method(job, last.as_ref()).await?;
            self.check_still_due(job, None).await?;
        }
        Ok((object, last))
    }

    /// Cancels an object that belongs to the payer's former customer at the provider, so that the
    /// next attempt creates a new one. Searches for that customer's payments first, because later
    /// attempts do not know the customer.
    async fn cancel_for_former_customer(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        object: &ObjectId,
        former: Option<&str>,
    ) -> Finding {
        let former = ChargeJob {
            customer: former,
            ..*job
        };
        match self.check_no_other_payment(&former, Some(object)).await {
            // The provider no longer knows the former customer.
            Err(Finding::Refused(refusal, _)) if refusal.retry == RetryAdvice::CorrectPayer => {}
            Err(finding) => return finding,
            Ok(()) => {}
        }
        self.cancel(object, job.context()).await
    }

    /// Cancels the attempt's object before the gate reports `other`, another payment that ends the
    /// invoice. Returns the finding to report: `ChargedEarlier` if the object is cancelled or there
    /// is none to cancel, and `ChargedTwice` if it was paid too.
    ///
    /// Otherwise the customer or a late confirmation could still pay the object, and no gate would
    /// look it up again.
    pub(super) async fn cancel_for_other_payment<L>(
        &self,
        job: &ChargeJob<'_, L>,
        other: Charged,
    ) -> Finding {
        let Some(object) = job
            .attempt
            .object
            .as_ref()
            .filter(|_| self.config.profile.cancel)
        else {
            return Finding::ChargedEarlier(other);
        };
        match self.cancel(object, job.context()).await {
            Finding::Cancelled(_) => Finding::ChargedEarlier(other),
            Finding::Charged(first) => Finding::ChargedTwice {
                first,
                others: vec![other],
            },
            finding => finding,
        }
    }

    /// Creates an object, checks for other payments, and records the object in the ledger. Returns
    /// the recorded object. If another gate's object was recorded first, cancels ours.
    async fn create_and_attach(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
    ) -> Result<ObjectId, Finding> {
        // Check before the creation too. The invoice may be waiting for another payment, and each
        // try would then leave a cancelled object.
        if job.attempt.key.number != AttemptNumber::FIRST {
            self.check_no_other_payment(job, None).await?;
            self.check_method(job, None).await?;
        }
        let (object, mut checked) = self.create_and_check(job, self.create(job)).await?;
        if checked.is_ok() {
            checked = self.check_method(job, None).await;
        }
        if let Err(finding) = checked {
            self.cancel_unused(&object, job.context()).await;
            return Err(finding);
        }
        if job.params.confirm.is_empty() && !rule!(ObjectRecordedBeforeSecret) {
            return Ok(object);
        }
        self.attach(job, object).await
    }

    /// Creates an object under the attempt's key. Repeats the request after an unclear answer.
    ///
    /// Without an object, the error is a finding that ends the attempt: only a recorded object is
    /// ever confirmed, and the ledger checks that none is recorded. The next attempt cancels an
    /// object that the provider has created nevertheless.
    async fn create(&self, job: &ChargeJob<'_, impl LedgerPort>) -> Result<ObjectId, Finding> {
        let mut params = job.params.clone();
        let mut why = String::new();
        let mut key_in_use = false;
        for sends in 0..SENDS_MAX {
            self.pause_between_sends(sends).await;
            let creating = ChargeJob {
                params: &params,
                ..*job
            };
            let reply = match self
                .send_under_lease(&creating, MoneyCall::CreateObject)
                .await
            {
                Ok(reply) => reply,
                Err(NotCarriedOut::LeaseLost) => return Err(Finding::LeaseLost),
                Err(NotCarriedOut::TooLate) => {
                    return Err(not_created(job, TOO_LATE));
                }
                // Only a recorded object is ever confirmed, and none is recorded.
                Err(NotCarriedOut::Obstacle(obstacle)) => {
                    return Err(Finding::NotHandled(obstacle, Finality::NoObject));
                }
            };
            key_in_use = reply.key_in_use;
            match reply.answer {
                ProviderAnswer::Confirmable { object, .. }
                | ProviderAnswer::AwaitsCustomer { object, .. }
                | ProviderAnswer::Processing(object)
                | ProviderAnswer::Cancelled(object) => return Ok(object),
                ProviderAnswer::Refused(refusal) => {
                    return Err(Finding::Refused(refusal, Finality::NoObject));
                }
                ProviderAnswer::Unclear(unclear) => {
                    why = unclear;
                    if reply.replayed || reply.should_not_retry {
                        break;
                    }
                }
                ProviderAnswer::OtherParameters if params.create == params.released_create => {
                    self.check_no_other_payment(job, None).await?;
                    let obstacle = Obstacle::brief(ObstacleKind::KeyUsed, KEY_USED);
                    return Err(Finding::NotHandled(obstacle, Finality::NoObject));
                }
                // A gate of an earlier release has created the object, and did not record it.
                ProviderAnswer::OtherParameters => {
                    why = "the key was used with other parameters".to_owned();
                    params.create.clone_from(&job.params.released_create);
                }
                other => why = format!("unexpected answer {other:?}"),
            }
        }
        if key_in_use {
            let why = format!("the provider is still creating the payment: {why}");
            return Err(Finding::Unclear(why));
        }
        Err(not_created(job, &why))
    }

    /// Records our object in the ledger, and returns the object that the ledger has. If that is
    /// another one, cancels ours.
    async fn attach(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        ours: ObjectId,
    ) -> Result<ObjectId, Finding> {
        let mut tries = 0;
        let recorded = loop {
            let failure = match job
                .ledger
                .attach(&job.bill.invoice, job.lease.token(), &ours)
                .await
            {
                Ok(recorded) => break recorded,
                // The attempt was withdrawn meanwhile, so no gate will record the object.
                Err(Failure::Rejected(Rejection::Closing { .. })) => {
                    self.cancel_unused(&ours, job.context()).await;
                    self.check_still_due(job, None).await?;
                    return Err(Finding::LeaseLost);
                }
                Err(Failure::Rejected(rejection)) => {
                    tracing::info!(invoice = %job.bill.invoice, object = %ours, %rejection, "attach refused");
                    return Err(Finding::LeaseLost);
                }
                Err(failure @ (Failure::NotApplied(_) | Failure::Unknown(_))) => failure,
            };
            tries += 1;
            if tries >= LEDGER_TRIES_MAX {
                return Err(Finding::Unclear(format!(
                    "the object {ours} could not be recorded: {failure}"
                )));
            }
            self.env.clock.sleep(ledger_back_off(tries)).await;
        };
        if recorded != ours {
            tracing::info!(invoice = %job.bill.invoice, %recorded, %ours, "another object was recorded first");
            self.cancel_unused(&ours, job.context()).await;
            match self.look_up_object(&recorded, job.context()).await {
                Finding::Confirmable(_) => {}
                finding => return Err(finding),
            }
        }
        Ok(recorded)
    }

    /// Cancels an object that is not recorded. A failure does no harm, because no gate ever
    /// confirms such an object.
    async fn cancel_unused(&self, object: &ObjectId, context: CallContext<'_>) {
        if self.config.profile.cancel {
            let call = SafeCall::CancelObject(object);
            let reply = self.send_without_lease(call, context).await;
            tracing::debug!(?reply, %object, "cancelled an unused object");
        }
    }

    /// Confirms the object, which moves the money, and returns the finding to report. After an
    /// unclear answer, looks the object up and sends again with the same key, up to `SENDS_MAX`
    /// sends. If none gets an answer, gives the attempt up.
    ///
    /// `last` is the decline that the object has shown before.
    async fn confirm(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        object: &ObjectId,
        last: Option<Refusal>,
    ) -> Finding {
        let mut why = String::new();
        let mut key_in_use = false;
        for sends in 0..SENDS_MAX {
            self.pause_between_sends(sends).await;
            if sends > 0 && !self.may_send_again(job).await {
                return Finding::Unclear(why);
            }
            let call = MoneyCall::ConfirmObject(object);
            let reply = match self.send_under_lease(job, call).await {
                Ok(reply) => reply,
                // An earlier confirmation may have succeeded. A look-up needs no lease.
                Err(NotCarriedOut::LeaseLost | NotCarriedOut::TooLate) if sends > 0 => {
                    return match self.look_up_object(object, job.context()).await {
                        Finding::Confirmable(None)
                        | Finding::Unclear(_)
                        | Finding::NotHandled(..) => Finding::Unclear(why),
                        finding => finding,
                    };
                }
                Err(NotCarriedOut::LeaseLost) => return Finding::LeaseLost,
                Err(NotCarriedOut::TooLate) => return self.end_too_late(job, object, last).await,
                Err(NotCarriedOut::Obstacle(obstacle)) => {
                    // "Not charged" is certain only if no confirmation was sent before.
                    let finality = if sends == 0 && !job.attempt.taken_over {
                        Finality::Object
                    } else {
                        Finality::None
                    };
                    return Finding::NotHandled(obstacle, finality);
                }
            };
            key_in_use = reply.key_in_use;
            match reply.answer {
                ProviderAnswer::Refused(refusal) if refusal.by_bank && !reply.replayed => {
                    return Finding::Refused(refusal, Finality::Object);
                }
                // An earlier attempt has created the object, perhaps for cards only.
                ProviderAnswer::Refused(refusal)
                    if refusal.retry == RetryAdvice::ReplaceObject
                        && job.attempt.object.is_some()
                        && self.config.profile.cancel =>
                {
                    return self.cancel(object, job.context()).await;
                }
                // Look the object up, because it may have succeeded already. That is one reason for
                // a rejection, and a stored decline may be older than the success.
                ProviderAnswer::Refused(refusal) => {
                    return match self.look_up_object(object, job.context()).await {
                        Finding::Confirmable(_) => Finding::Refused(refusal, Finality::Object),
                        finding => finding,
                    };
                }
                ProviderAnswer::Unclear(unclear) => {
                    tracing::info!(invoice = %job.bill.invoice, %object, why = %unclear, "no clear answer; looking it up");
                    why = unclear;
                    match self.look_up_object(object, job.context()).await {
                        // The provider stores this error under the key, so another send would get
                        // it again.
                        Finding::Confirmable(_)
                            if reply.should_not_retry
                                || (reply.replayed && self.config.profile.stored_errors) =>
                        {
                            break;
                        }
                        Finding::Cancelled(object) => {
                            let confirmed = Confirmed::after_send(job, last);
                            return self.end_cancelled(job, object, &confirmed, &why).await;
                        }
                        Finding::Confirmable(_) | Finding::Unclear(_) | Finding::NotHandled(..) => {
                        }
                        finding => return finding,
                    }
                }
                ProviderAnswer::Charged(charged) if reply.replayed => {
                    return Finding::Charged(charged);
                }
                ProviderAnswer::Charged(charged) => return Finding::JustCharged(charged),
                // The next attempt confirms the same object with a new key.
                ProviderAnswer::OtherParameters => {
                    let obstacle = Obstacle::brief(ObstacleKind::KeyUsed, KEY_USED);
                    return Finding::NotHandled(obstacle, Finality::Object);
                }
                // A stored answer shows the payment as it was at the first send.
                _ if reply.replayed => return self.look_up_after_replay(job, object).await,
                answer => match finding_of_object(answer) {
                    Finding::Confirmable(_) => {
                        why = "confirmed, and the object is still unconfirmed".to_owned()
                    }
                    finding => return finding,
                },
            }
        }
        if key_in_use || !self.config.profile.cancel {
            return Finding::Unclear(why);
        }
        let confirmed = Confirmed::after_send(job, last);
        self.give_up(job, object, &confirmed, &why).await
    }

    /// Looks the object up after the provider has repeated a stored answer. The first send with
    /// this key started the payment. So if the object can be confirmed again, that payment has
    /// failed since.
    async fn look_up_after_replay(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        object: &ObjectId,
    ) -> Finding {
        match self.look_up_object(object, job.context()).await {
            Finding::Confirmable(Some(refusal)) => Finding::Refused(refusal, Finality::Object),
            Finding::Confirmable(None) => {
                Finding::Unclear("the key was used, and the object is unconfirmed".to_owned())
            }
            finding => finding,
        }
    }

    /// Reads the object from the provider, and returns its state as a finding.
    pub(super) async fn look_up_object(
        &self,
        object: &ObjectId,
        context: CallContext<'_>,
    ) -> Finding {
        match self.retrieve(object, context).await {
            Ok(answer) => finding_of_object(answer),
            Err(finding) => finding,
        }
    }

    /// Reads the object from the provider. Fails if the request was not carried out, or if the
    /// provider does not know the object.
    pub(super) async fn retrieve(
        &self,
        object: &ObjectId,
        context: CallContext<'_>,
    ) -> Result<ProviderAnswer, Finding> {
        let call = SafeCall::Retrieve(object);
        match self.send_without_lease(call, context).await {
            Ok(reply) => match reply.answer {
                ProviderAnswer::Refused(refusal) => Err(Finding::Unclear(format!(
                    "the provider does not know {object} ({}): it is another account's, or was deleted; if deleted, `billingctl charge forget-object` frees the invoice",
                    refusal.code
                ))),
                answer => Ok(answer),
            },
            Err(obstacle) => Err(Finding::NotHandled(obstacle, Finality::None)),
        }
    }

    /// Looks up the object that the ledger has recorded for the attempt. `NothingFound` if there is
    /// none.
    pub(super) async fn look_up_recorded(
        &self,
        attempt: &Attempt,
        context: CallContext<'_>,
    ) -> Finding {
        match &attempt.object {
            Some(object) => self.look_up_object(object, context).await,
            // Only a recorded object is ever confirmed, so nothing was charged.
            None => Finding::NothingFound,
        }
    }

    /// Cancels an object, and returns its state afterwards. If the provider refuses or its answer
    /// is unclear, looks the object up. Returns `Unclear` if it can still be confirmed then.
    pub(super) async fn cancel(&self, object: &ObjectId, context: CallContext<'_>) -> Finding {
        let call = SafeCall::CancelObject(object);
        let answer = match self.send_without_lease(call, context).await {
            Ok(reply) => reply.answer,
            Err(obstacle) => return Finding::NotHandled(obstacle, Finality::None),
        };
        match answer {
            // The provider refuses to cancel a payment that has ended or is being processed.
            ProviderAnswer::Refused(_) | ProviderAnswer::Unclear(_) => {
                match self.look_up_object(object, context).await {
                    Finding::Confirmable(_)
                    | Finding::AwaitsCustomer(..)
                    | Finding::AwaitsTransfer(..) => {
                        Finding::Unclear(format!("{object} could not be cancelled yet"))
                    }
                    finding => finding,
                }
            }
            answer => finding_of_object(answer),
        }
    }
}

/// Returns the finding for an attempt that has got no object, for this reason.
fn not_created<L>(job: &ChargeJob<'_, L>, why: &str) -> Finding {
    let why = format!("the payment could not be created: {why}");
    let wait = waits::after_outage_max(job.attempt);
    let obstacle = Obstacle::new(ObstacleKind::NotCreated, why, wait);
    Finding::NotHandled(obstacle, Finality::NoObject)
}

fn finding_of_object(answer: ProviderAnswer) -> Finding {
    match answer {
        ProviderAnswer::Charged(charged) => Finding::Charged(charged),
        ProviderAnswer::ChargedTwice { first, others } => Finding::ChargedTwice { first, others },
        ProviderAnswer::AwaitsTransfer {
            object,
            created,
            part_paid: false,
        } => Finding::AwaitsTransfer(object, created),
        ProviderAnswer::Processing(_) | ProviderAnswer::AwaitsTransfer { .. } => {
            Finding::Processing
        }
        ProviderAnswer::AwaitsCustomer {
            object, created, ..
        } => Finding::AwaitsCustomer(object, created),
        ProviderAnswer::Confirmable { refused, .. } => Finding::Confirmable(refused),
        ProviderAnswer::Cancelled(object) | ProviderAnswer::CancelledAfterDecline(object, _) => {
            Finding::Cancelled(object)
        }
        ProviderAnswer::Unclear(why) => Finding::Unclear(format!("look-up: {why}")),
        other => Finding::Unclear(format!("look-up: unexpected answer {other:?}")),
    }
}
