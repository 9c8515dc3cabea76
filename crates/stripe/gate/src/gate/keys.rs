//! Charges at a provider without single-use payment objects. Every request charges again unless the
//! provider remembers its idempotency key. If the provider keeps no keys, the gate sends one
//! request at most.
//!
//! A *job* is one charge under a lease. A *finding* is what the gate has learned about its attempt.
//! The *profile* says what the provider guarantees.

use billing_types::{Finality, ObjectId};

use super::exchange::NotCarriedOut;
use super::{ChargeJob, Finding, Gate, SENDS_MAX};
use crate::port::{Attempt, LedgerPort};
use crate::provider::{CallContext, MoneyCall, ProviderAnswer, RetryAdvice, SafeCall};

impl Gate {
    /// Carries out the job's attempt, and returns the finding to report. Looks the key up if
    /// another gate may have used it, checks for other payments and that the amount is still due,
    /// and then sends the charge.
    pub(super) async fn charge_by_key(&self, job: &ChargeJob<'_, impl LedgerPort>) -> Finding {
        let profile = &self.config.profile;
        if let Some(object) = &job.attempt.object {
            // An earlier attempt went through another API of the same provider. Its object may
            // still be confirmed.
            return Finding::Unclear(unexpected_object(object));
        }
        if job.attempt.taken_over {
            if profile.look_up {
                match self.look_up_key(job.attempt, job.context()).await {
                    Finding::NothingFound if profile.keeps_keys() => {}
                    finding => return finding,
                }
            } else if !profile.keeps_keys() {
                return Finding::Unclear(
                    "another gate may have sent the charge, and the provider keeps no keys"
                        .to_owned(),
                );
            }
        }
        // Needed after a take-over too: the gate that opened the attempt may have stopped before
        // this check.
        if let Err(finding) = self.check_no_other_payment(job, None).await {
            return finding;
        }
        if let Err(finding) = self.check_method(job, None).await {
            return finding;
        }
        if let Err(finding) = self.check_still_due(job, None).await {
            return finding;
        }
        self.send_by_key(job).await
    }

    /// Sends the charge. After an unclear answer looks it up, and sends it again with the same key
    /// if the provider keeps keys.
    async fn send_by_key(&self, job: &ChargeJob<'_, impl LedgerPort>) -> Finding {
        let profile = &self.config.profile;
        let mut why = String::new();
        for sends in 0..SENDS_MAX {
            self.pause_between_sends(sends).await;
            if sends > 0 && !self.may_send_again(job).await {
                break;
            }
            let reply = match self.send_under_lease(job, MoneyCall::ChargeByKey).await {
                Ok(reply) => reply,
                // An earlier send may have succeeded. A look-up needs no lease.
                Err(NotCarriedOut::LeaseLost | NotCarriedOut::TooLate) if sends > 0 => {
                    return match self.look_up_key(job.attempt, job.context()).await {
                        Finding::NothingFound | Finding::Unclear(_) | Finding::NotHandled(..) => {
                            Finding::Unclear(why)
                        }
                        finding => finding,
                    };
                }
                Err(NotCarriedOut::LeaseLost) => return Finding::LeaseLost,
                // `charge_by_key` has looked the key up and found nothing.
                Err(NotCarriedOut::TooLate) if job.attempt.taken_over && profile.look_up => {
                    return Finding::NothingFound;
                }
                Err(NotCarriedOut::TooLate) => {
                    return Finding::Unclear("the key's send window is over".to_owned());
                }
                Err(NotCarriedOut::Obstacle(obstacle)) => {
                    // "Not charged" is certain only if no other request was sent with the key.
                    let finality = if sends == 0 && !job.attempt.taken_over {
                        Finality::SoleSend
                    } else {
                        Finality::None
                    };
                    return Finding::NotHandled(obstacle, finality);
                }
            };
            match reply.answer {
                ProviderAnswer::Charged(charged) if reply.replayed => {
                    return Finding::Charged(charged);
                }
                ProviderAnswer::Charged(charged) => return Finding::JustCharged(charged),
                ProviderAnswer::ChargedTwice { first, others } => {
                    return Finding::ChargedTwice { first, others };
                }
                // The provider may not store a rejection under the key. Once its cause is gone,
                // another request with the key can still charge.
                ProviderAnswer::Refused(refusal)
                    if !refusal.by_bank
                        && refusal.retry != RetryAdvice::Stop
                        && (sends > 0 || job.attempt.taken_over) =>
                {
                    return Finding::Refused(refusal, Finality::None);
                }
                ProviderAnswer::Refused(refusal) => {
                    return Finding::Refused(refusal, self.finality(job, sends + 1));
                }
                // A stored answer shows the payment as it was at the first send.
                ProviderAnswer::Processing(id) if reply.replayed => {
                    let call = SafeCall::Retrieve(&id);
                    return match self.send_without_lease(call, job.context()).await {
                        Ok(reply) => {
                            without_unproven_decline(self.finding_of_key(job.attempt, reply.answer))
                        }
                        Err(obstacle) => Finding::Unclear(obstacle.why),
                    };
                }
                ProviderAnswer::Processing(_) => return Finding::Processing,
                ProviderAnswer::Unclear(unclear) => {
                    tracing::info!(invoice = %job.bill.invoice, key = %job.attempt.key, why = %unclear, "no clear answer");
                    why = unclear;
                    if profile.look_up {
                        match self.look_up_key(job.attempt, job.context()).await {
                            // The look-up may lag, or the request may still be on its way.
                            Finding::NothingFound
                            | Finding::Unclear(_)
                            | Finding::NotHandled(..) => {}
                            finding => return finding,
                        }
                    }
                    let same_answer_again =
                        reply.should_not_retry || (reply.replayed && profile.stored_errors);
                    // Without kept keys a second request would charge a second time.
                    if !profile.keeps_keys() || same_answer_again {
                        break;
                    }
                }
                other => {
                    return Finding::Unclear(format!("unexpected answer to the charge: {other:?}"));
                }
            }
        }
        Finding::Unclear(why)
    }

    /// Searches the provider for charges that were made with the attempt's key. A decline counts
    /// only if the provider stores declines. Otherwise the result is `NothingFound`. `Unclear` if
    /// the provider has no look-up, or if the attempt has a payment object.
    pub(super) async fn look_up_key(&self, attempt: &Attempt, context: CallContext<'_>) -> Finding {
        without_unproven_decline(self.find_by_key(attempt, context).await)
    }

    /// Searches as `look_up_key` does, but also returns a decline that is not final.
    pub(super) async fn find_by_key(&self, attempt: &Attempt, context: CallContext<'_>) -> Finding {
        if !self.config.profile.look_up {
            return Finding::Unclear("the provider cannot look up a key".to_owned());
        }
        if let Some(object) = &attempt.object {
            return Finding::Unclear(unexpected_object(object));
        }
        match self.send_without_lease(SafeCall::FindByKey, context).await {
            Ok(reply) => self.finding_of_key(attempt, reply.answer),
            Err(obstacle) => Finding::NotHandled(obstacle, Finality::None),
        }
    }

    fn finding_of_key(&self, attempt: &Attempt, answer: ProviderAnswer) -> Finding {
        match answer {
            ProviderAnswer::Charged(charged) => Finding::Charged(charged),
            ProviderAnswer::ChargedTwice { first, others } => {
                Finding::ChargedTwice { first, others }
            }
            ProviderAnswer::Processing(_) => Finding::Processing,
            ProviderAnswer::Refused(refusal) if self.keeps_declines(attempt) => {
                Finding::Refused(refusal, Finality::Sticky)
            }
            ProviderAnswer::Refused(refusal) => Finding::Refused(refusal, Finality::None),
            ProviderAnswer::NothingFound => Finding::NothingFound,
            ProviderAnswer::Unclear(why) => Finding::Unclear(format!("look-up: {why}")),
            other => Finding::Unclear(format!("look-up: unexpected answer {other:?}")),
        }
    }
}

/// Turns a decline that is not final into `NothingFound`. If the provider does not store declines,
/// a request after the declined one may still succeed.
fn without_unproven_decline(finding: Finding) -> Finding {
    match finding {
        Finding::Refused(_, Finality::None) => Finding::NothingFound,
        finding => finding,
    }
}

fn unexpected_object(object: &ObjectId) -> String {
    format!("the ledger has recorded {object}, and this profile charges without objects")
}
