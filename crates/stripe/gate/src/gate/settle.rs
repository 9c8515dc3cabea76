//! Reports the outcome of an attempt to the ledger. Repeats the report while its answer is lost, a
//! limited number of times.
//!
//! A *job* is one charge under a lease. A *finding* is what the gate has learned about its attempt.
//! An *obstacle* is a reason other than a decline for which a charge is put off.

use std::time::Duration;

use billing_proto::{Failure, convert};
use billing_types::limits::DEBIT_REPEATS_MAX;
use billing_types::{
    AttemptNumber, AttemptOutcome, Charged, Finality, IdempotencyKey, InvoiceStatus, MethodId,
    NotCharged, ObjectId, Rejection, Retry, RetryInMs, RetryWaits, UNKNOWN_CUSTOMER, UnpaidCause,
    WallTime, rule,
};

use super::entries::{FoundPayment, OwnPayment};
use super::unanswered::report_cancellation;
use super::unpaid::settle_step;
use super::waits::{self, CUSTOMER_PRESENT_S};
use super::{ChargeJob, Finding, Gate, LEDGER_TRIES_MAX, ledger_back_off};
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::outcome::ChargeOutcome;
use crate::port::{Attempt, LedgerPort};
use crate::provider::{Refusal, RetryAdvice, bounded_detail, decline_code};
use crate::transactions::BooksError;

/// How often the gate tries to report a successful charge. A cluster without a leader usually has
/// one again within seconds.
const CHARGED_TRIES_MAX: u32 = 12;

/// What the gate tells the ledger about an attempt.
enum LedgerReport<'a> {
    Outcome(AttemptOutcome),
    /// A decline or an obstacle, with its type, and its payment method if the provider names one.
    Unpaid(AttemptOutcome, UnpaidCause, Option<MethodId>),
    /// The attempt's payment, with the provider's record of it if the gate has read that.
    Payment(&'a Charged, Option<&'a FoundPayment>),
}

impl Gate {
    /// Reports the finding to the ledger, and returns the outcome for the worker. If the payment
    /// has waited too long for 3-D Secure or a bank transfer, cancels it first. Reports nothing if
    /// the lease is lost, or if another payment has ended the attempt.
    pub(super) async fn settle(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        finding: Finding,
    ) -> ChargeOutcome {
        self.env.pauses.reach("before_settle").await;
        let (other, finding) = match finding {
            Finding::AfterOtherPayment(other, finding) => (Some(other), *finding),
            finding => (None, finding),
        };
        let finding = match finding {
            // The cancellation comes second. It would end the attempt by itself, without the gate's
            // decline or wait.
            Finding::AfterCancellation(object, finding) => {
                let outcome = self.settle_finding(job, *finding, other).await;
                if outcome.ended_the_lease() {
                    report_cancellation(job, object).await;
                }
                return outcome;
            }
            Finding::Unclear(_) if !rule!(SilenceIsNoDecline) => {
                Finding::Refused(Refusal::silence(), self.finality(job, 1))
            }
            Finding::AwaitsCustomer(object, created) => {
                self.await_authentication(job, &object, created).await
            }
            Finding::AwaitsTransfer(object, created) => {
                if self.is_transfer_awaited(&object, created).await {
                    Finding::Processing
                } else {
                    self.cancel(&object, job.context()).await
                }
            }
            // The attempt's debit was running and no longer is, so it has failed.
            Finding::Confirmable(None) => match job.ledger.balance(&job.bill.invoice).await {
                Ok(read) => {
                    Finding::Confirmable(read.attempt_was_pending.then(Refusal::without_reason))
                }
                Err(failure) => Finding::Unclear(format!("cannot read the attempt: {failure}")),
            },
            finding => finding,
        };
        self.settle_finding(job, finding, other).await
    }

    /// Returns the finding for an object that waits for 3-D Secure. The invoice waits while the
    /// customer may still be at that page. After that the gate cancels the object.
    ///
    /// A wrong clock can only stop a payment here: the next payment needs the provider's
    /// cancellation of this one.
    async fn await_authentication<L>(
        &self,
        job: &ChargeJob<'_, L>,
        object: &ObjectId,
        created: u64,
    ) -> Finding {
        if !rule!(ChallengeHasDeadline) {
            return Finding::Processing;
        }
        let now_s = self.env.clock.wall_ms() / 1_000;
        let deadline = created.min(now_s) + CUSTOMER_PRESENT_S;
        if deadline <= now_s {
            tracing::info!(invoice = %job.bill.invoice, %object, "the customer has not completed 3-D Secure; cancelling the payment");
            return self.cancel(object, job.context()).await;
        }
        let at = convert::timestamp(WallTime(deadline * 1_000));
        let obstacle = Obstacle {
            kind: ObstacleKind::AwaitsCustomer,
            why: format!(
                "the customer has not completed 3-D Secure for {object}; a worker cancels it at {at}"
            ),
            retry_in: waits::after_uncounted(job.attempt)
                .min(Duration::from_secs(deadline - now_s)),
        };
        Finding::NotHandled(obstacle, Finality::Object)
    }

    /// Sends the ledger command that fits the finding. `other` is another payment of the invoice
    /// that this job has recorded.
    async fn settle_finding(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        finding: Finding,
        other: Option<Charged>,
    ) -> ChargeOutcome {
        let key = &job.attempt.key;
        let invoice = &job.bill.invoice;
        let paid_by_other = |status| {
            let closed = matches!(status, InvoiceStatus::Paid | InvoiceStatus::Review);
            other
                .filter(|_| closed)
                .map(|charged| ChargeOutcome::Charged {
                    charged,
                    status,
                    earlier: true,
                })
        };
        match finding {
            Finding::JustCharged(charged) => {
                let report = LedgerReport::Payment(&charged, None);
                self.settle_charged(job, &charged, report).await
            }
            Finding::Charged(charged) => self.settle_found(job, &charged).await,
            Finding::ChargedEarlier(charged) => {
                let report = LedgerReport::Outcome(AttemptOutcome::Charged(charged.clone()));
                self.settle_charged(job, &charged, report).await
            }

            Finding::Adopted(charged, status) => ChargeOutcome::Charged {
                charged,
                status,
                earlier: true,
            },
            // `settle` has replaced these.
            Finding::AwaitsCustomer(..)
            | Finding::AwaitsTransfer(..)
            | Finding::AfterCancellation(..)
            | Finding::AfterOtherPayment(..) => {
                self.settle_unclear(job, format!("unexpected finding: {finding:?}"))
                    .await
            }
            Finding::ChargedTwice { first, others } => {
                tracing::error!(%invoice, %key, first = %first.reference, more = others.len(), "charged more than once with one key");
                let mut outcome = self.settle_found(job, &first).await;
                for other in others {
                    // The ledger did not record the last payment. The next lease holder finds all
                    // of them again.
                    if !matches!(outcome, ChargeOutcome::Charged { .. }) {
                        break;
                    }
                    outcome = self.settle_found(job, &other).await;
                }
                outcome
            }
            Finding::Confirmable(Some(refusal)) => {
                self.settle_refused(job, refusal, Finality::Object).await
            }
            Finding::Refused(refusal, finality) => {
                self.settle_refused(job, refusal, finality).await
            }
            // Another request with this key may have charged, so the attempt stays in doubt.
            Finding::NotHandled(obstacle, Finality::None) if !obstacle.key_refused() => {
                self.settle_unclear(job, obstacle.why).await
            }
            Finding::NotHandled(mut obstacle, finality) => {
                if obstacle.kind.may_be_outage() {
                    let wait = self.outage_wait(job.ledger, job.bill, obstacle.retry_in);
                    obstacle.retry_in = wait.await;
                }
                let key_refused = obstacle.key_refused();
                let settlement = AttemptOutcome::NotCharged(Box::new(NotCharged {
                    code: decline_code(obstacle.kind.code()),
                    reason: bounded_detail(&obstacle.why),
                    finality,
                    retry: Retry::Uncounted(waits::bounded(obstacle.retry_in)),
                }));
                let report = LedgerReport::Unpaid(settlement, obstacle.kind.cause(), None);
                let why = obstacle.why;
                let outcome = if obstacle.kind == ObstacleKind::MethodBlocked {
                    ChargeOutcome::Postponed { why }
                } else {
                    ChargeOutcome::NotHandled { why, key_refused }
                };
                self.send_report(job, report, |status| {
                    paid_by_other(status).unwrap_or(outcome)
                })
                .await
            }
            Finding::Processing => {
                self.refusals.reset_streak();
                let wait_ms =
                    u64::try_from(self.pending_wait(job.bill).as_millis()).unwrap_or(u64::MAX);
                let expected_by = WallTime(self.env.clock.wall_ms()).plus(wait_ms);
                self.report(job, AttemptOutcome::Pending { expected_by }, |status| {
                    ChargeOutcome::Pending { status }
                })
                .await
            }
            Finding::NothingFound
                if !self.config.profile.nothing_found_proves()
                    && rule!(NothingFoundMayCompleteLater) =>
            {
                let why = "no charge was found, and the provider may still complete one";
                let detail = bounded_detail(why);
                self.report(job, AttemptOutcome::Undecided { detail }, |_| {
                    ChargeOutcome::InDoubt {
                        why: why.to_owned(),
                        settled: true,
                    }
                })
                .await
            }
            Finding::NothingFound | Finding::Confirmable(None) => {
                self.report(job, AttemptOutcome::LookedUp(None), |status| {
                    ChargeOutcome::NothingFound { status }
                })
                .await
            }
            Finding::Cancelled(object) => {
                if let Err(why) = self.keep_decline(job.ledger, invoice, &object).await {
                    return self.settle_unclear(job, why).await;
                }
                self.report(job, AttemptOutcome::Cancelled { object }, |status| {
                    paid_by_other(status).unwrap_or(ChargeOutcome::ObjectCancelled { status })
                })
                .await
            }
            Finding::Unclear(why) => self.settle_unclear(job, why).await,
            // The ledger ends an expired lease itself and gives the invoice to the next holder.
            Finding::LeaseLost => ChargeOutcome::LeaseLost,
        }
    }

    /// Reports a decline or a rejection. Returns `NotHandled` instead of `Declined` if the provider
    /// refuses the whole account.
    async fn settle_refused(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        mut refusal: Refusal,
        finality: Finality,
    ) -> ChargeOutcome {
        if job.params.by_application && refusal.cause == UnpaidCause::UnknownCustomer {
            refusal.code = decline_code(UNKNOWN_CUSTOMER);
        }
        if self.has_waited_for_payer(job, &refusal).await {
            refusal.retry = RetryAdvice::Stop;
        }
        self.note_decline(job, &refusal);
        let schedule = self.retry_schedule(job.ledger, job.attempt, &refusal).await;
        let settlement = self.not_charged(job.attempt, &refusal, schedule, finality);
        let account_refused = self.refusals.add(job, &refusal);
        let cause = if account_refused {
            UnpaidCause::AccountRefused
        } else {
            refusal.cause
        };
        // The outcome is logged, and the message may quote an application's details.
        let message = if job.params.by_application && !account_refused {
            refusal.reason()
        } else {
            refusal.message
        };
        let code = refusal.code;
        let report = LedgerReport::Unpaid(settlement, cause, refusal.method);
        self.send_report(job, report, |status| {
            if account_refused {
                ChargeOutcome::NotHandled {
                    why: format!(
                        "the provider refuses charges on this account ({code}): {}",
                        message.as_ref().map_or("", |message| message.as_str())
                    ),
                    key_refused: true,
                }
            } else {
                ChargeOutcome::Declined {
                    code,
                    reason: message,
                    status,
                }
            }
        })
        .await
    }

    /// Builds the ledger's report of a refusal, with the schedule of further attempts.
    pub(super) fn not_charged(
        &self,
        attempt: &Attempt,
        refusal: &Refusal,
        schedule: Vec<RetryInMs>,
        finality: Finality,
    ) -> AttemptOutcome {
        let waits = schedule
            .into_iter()
            .map(|wait| wait.max(waits::bounded(refusal.wait_min)));
        let after = |waits| RetryWaits::new(waits).map_or(Retry::Never, Retry::After);
        let retry = match refusal.retry {
            RetryAdvice::Stop => Retry::Never,
            RetryAdvice::TryLater => after(waits.collect()),
            RetryAdvice::RepeatDebit => after(waits.take(DEBIT_REPEATS_MAX).collect()),
            RetryAdvice::CorrectPayer
            | RetryAdvice::NotOffered
            | RetryAdvice::CorrectAccount
            | RetryAdvice::ReplaceObject
            | RetryAdvice::Unexplained => {
                Retry::Uncounted(waits::bounded(waits::after_uncounted(attempt)))
            }
        };
        AttemptOutcome::NotCharged(Box::new(NotCharged {
            code: refusal.code.clone(),
            reason: refusal.reason(),
            finality,
            retry,
        }))
    }

    /// Reports that the outcome is unknown, so that the attempt stays in doubt.
    async fn settle_unclear(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        why: String,
    ) -> ChargeOutcome {
        let detail = bounded_detail(&why);
        self.report(job, AttemptOutcome::Unknown { detail }, |_| {
            ChargeOutcome::InDoubt { why, settled: true }
        })
        .await
    }

    /// Reports a payment that may be old, with its date, refunds and disputes.
    async fn settle_found(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        charged: &Charged,
    ) -> ChargeOutcome {
        let found = match self.look_up_own(charged).await {
            Ok(found) => found,
            Err(why) => return self.settle_unclear(job, why).await,
        };
        let report = LedgerReport::Payment(charged, found.as_ref());
        self.settle_charged(job, charged, report).await
    }

    /// Reads the date, refunds and disputes of a payment that has succeeded. None: the provider
    /// will not show them, and the caller records the payment without them.
    ///
    /// Fails if a later read may show them, because the bank may have taken the money back.
    pub(super) async fn look_up_own(
        &self,
        charged: &Charged,
    ) -> Result<Option<FoundPayment>, String> {
        let reference = &charged.reference;
        match self.look_up_payment(reference.as_str()).await {
            Ok(found) => Ok(found),
            Err(BooksError::Unavailable(why)) => Err(format!(
                "{reference} has succeeded, but its disputes cannot be read: {why}"
            )),
            Err(error @ (BooksError::CannotList(_) | BooksError::Rejected(_))) => {
                tracing::warn!(%reference, %error, "recording the payment without its date");
                Ok(None)
            }
        }
    }

    /// Reports a successful payment, with up to `CHARGED_TRIES_MAX` tries.
    async fn settle_charged(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        charged: &Charged,
        report: LedgerReport<'_>,
    ) -> ChargeOutcome {
        let key = &job.attempt.key;
        let invoice = &job.bill.invoice;
        self.refusals.reset_streak();
        let charged = charged.clone();
        let earlier = matches!(report, LedgerReport::Outcome(_));
        match self.repeat_settle(job, report, CHARGED_TRIES_MAX).await {
            Ok(status) => {
                tracing::debug!(%invoice, %key, reference = %charged.reference, %status, "settled");
                ChargeOutcome::Charged {
                    charged,
                    status,
                    earlier,
                }
            }
            Err(failure) => {
                tracing::error!(%invoice, %key, reference = %charged.reference, %failure, "charged, but not recorded in the ledger");
                ChargeOutcome::ChargedUnsettled { charged, failure }
            }
        }
    }

    /// Reports an outcome that is neither a charge nor a refusal, as `send_report` does.
    async fn report(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        settlement: AttemptOutcome,
        outcome: impl FnOnce(InvoiceStatus) -> ChargeOutcome,
    ) -> ChargeOutcome {
        self.send_report(job, LedgerReport::Outcome(settlement), outcome)
            .await
    }

    /// Reports an outcome other than a charge. Once the ledger has recorded it, `outcome` builds
    /// the result from the invoice's new status.
    async fn send_report(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        report: LedgerReport<'_>,
        outcome: impl FnOnce(InvoiceStatus) -> ChargeOutcome,
    ) -> ChargeOutcome {
        match self.repeat_settle(job, report, LEDGER_TRIES_MAX).await {
            Ok(status) => outcome(status),
            Err(Failure::Rejected(
                Rejection::StaleToken { .. } | Rejection::LeaseExpired { .. },
            )) => ChargeOutcome::LeaseLost,
            Err(failure) => ChargeOutcome::InDoubt {
                why: format!("the ledger did not record the outcome: {failure}"),
                settled: false,
            },
        }
    }

    /// Repeats the report while its answer is lost. A charge that is reported twice changes
    /// nothing. Any other outcome counts only with the token and the key of the attempt.
    async fn repeat_settle(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
        report: LedgerReport<'_>,
        tries_max: u32,
    ) -> Result<InvoiceStatus, Failure> {
        let mut tries = 0;
        let mut wrong_key = None; // Only a sabotage test sets it.
        loop {
            let key = wrong_key.as_ref().unwrap_or(&job.attempt.key);
            let token = job.lease.token();
            let reported = match report {
                LedgerReport::Outcome(ref outcome) => {
                    job.ledger
                        .settle(&job.bill.invoice, token, key, outcome.clone())
                        .await
                }
                LedgerReport::Unpaid(ref outcome, cause, ref declined) => {
                    let step = settle_step(key, token, outcome.clone());
                    let sent = job.method.and_then(|chosen| chosen.payer.method_id());
                    let unpaid = self.unpaid_report(step, cause, sent.or(declined.clone()));
                    job.ledger.report_unpaid(unpaid).await
                }
                LedgerReport::Payment(charged, found) => {
                    let own = OwnPayment {
                        key,
                        token,
                        charged,
                        found,
                    };
                    self.record_own(job.ledger, &own).await
                }
            };
            let failure = match reported {
                Ok(status) => return Ok(status),
                Err(rejected @ Failure::Rejected(_)) => return Err(rejected),
                Err(failure @ (Failure::NotApplied(_) | Failure::Unknown(_))) => failure,
            };
            tries += 1;
            if tries >= tries_max {
                return Err(failure);
            }
            if !rule!(SettleRetryKeepsKey)
                && matches!(failure, Failure::Unknown(_))
                && let Ok(number) = AttemptNumber::new(u64::from(key.number.get()) + 1)
            {
                wrong_key = Some(IdempotencyKey {
                    number,
                    ..key.clone()
                });
            }
            self.env.clock.sleep(ledger_back_off(tries)).await;
        }
    }
}
