//! Runs the application's own call to a payment provider so that an invoice is charged once.
//!
//! - `types.rs` has what the caller passes and gets.
//! - `status.rs` has the one form of a payment for `send`, the look-up and news.
//! - `begin.rs` gets the permission.
//! - `attempt.rs` keeps its lease, and reports its outcome.
//! - `look_up.rs` asks the caller what the provider shows, before and after an attempt.
//! - `found.rs` has what the look-up answers.
//! - `news.rs` reports what has become of a payment later.
//! - `invoice.rs` submits, reads and changes the invoice.
//! - `due.rs` asks which invoices are due.
//! - `run.rs` calls the caller's handler for each of them.

mod attempt;
mod begin;
mod due;
mod found;
mod invoice;
mod look_up;
mod news;
mod run;
mod status;
mod types;

use std::error::Error;
use std::future::Future;

use billing_proto::status::{not_applied, unmet_condition};
use billing_proto::v1::finish_request::{NotCharged, Outcome};
use billing_proto::{Failure, v1};
use billing_types::{FencingToken, OutOfBounds};

use crate::client::Client;
use crate::sends::{NoPlace, STANDSTILL_MAX, SendPlace};
use attempt::OwnAttempt;
use begin::Answer;
pub use due::DueOptions;
pub use found::{Found, LookUpOutcome};
pub use invoice::{OwnEntry, OwnSubmission};
pub use look_up::LookUp;
pub use news::PaymentNews;
pub use run::RunOptions;
pub use status::PaymentStatus;
pub use types::{ChargeError, ChargeOutcome, ChargeResult, OwnCharge, PaymentFailure, Permission};

crate::unary::unary! {
    OwnChargeService {
        Begin(BeginRequest) -> BeginResponse,
        Finish(FinishRequest) -> FinishResponse,
    }
}

impl Client {
    /// Calls `send` if this process may charge the invoice now, and records what it returns. Any
    /// number of processes may call this for the same invoice. `holder` names this one for people.
    ///
    /// `send` must send one request to the provider, with its library's retries off. If it returns
    /// an error, panics, or is cancelled with this future, the outcome is unknown. No process then
    /// charges the invoice until news, a look-up or a person has said what happened: see
    /// [`Client::charge_once_with_look_up`]. For your HTTP library's own errors and for a status
    /// 5xx, return [`ChargeOutcome::NoAnswer`], so that a look-up can end the attempt.
    ///
    /// Any number of tasks may call this at once. Beyond [`crate::ClientBuilder::max_sends`], they
    /// wait their turn, which uses up no send window.
    ///
    /// The client renews the lease while `send` runs, and repeats its report until a node takes it.
    /// After a panic or a cancellation it reports in the background: await [`Client::drain`]
    /// before the process exits.
    pub async fn charge_once<Sent>(
        &self,
        charge: &OwnCharge,
        holder: &str,
        send: impl FnOnce(Permission) -> Sent,
    ) -> Result<ChargeResult, ChargeError>
    where
        Sent: Future<Output = Result<ChargeOutcome, Box<dyn Error + Send + Sync>>>,
    {
        let _running = self.inner.sends.count_as_running();
        let place = self.admit(charge).await?;
        let answer = self.begin_own_charge(charge, holder).await;
        self.send_if_permitted(charge, answer.map_err(ChargeError::NotBegun)?, place, send)
            .await
    }

    /// Refuses a call that leads to charges, if any ledger could answer it.
    fn require_ledger_name(&self) -> Result<(), Failure> {
        if self.lacks_ledger_name() {
            let bound = "the name that `billingctl cluster status` shows, unless all endpoints are \
                         on loopback";
            return Err(Failure::Rejected(OutOfBounds::new("ledger", bound).into()));
        }
        Ok(())
    }

    /// Checks what a node of version 0.8 would not, and waits for the call's turn.
    async fn admit(&self, charge: &OwnCharge) -> Result<SendPlace<'_>, ChargeError> {
        self.require_ledger_name().map_err(ChargeError::NotBegun)?;
        if charge.request.at_most_minor.is_some() && charge.request.amount_minor.is_some() {
            let both = OutOfBounds::new("at_most_minor", "unset if amount_minor is set");
            return Err(ChargeError::NotBegun(Failure::Rejected(both.into())));
        }
        match self.inner.sends.place(&*self.inner.env.clock).await {
            Ok(place) => Ok(place),
            Err(NoPlace::Stopped) => Err(ChargeError::Stopped),
            Err(NoPlace::Standstill) => {
                let why = format!(
                    "max_sends charges are running, and none has ended for {STANDSTILL_MAX:?}; the \
                     request was never sent"
                );
                Err(ChargeError::NotBegun(Failure::NotApplied(not_applied(why))))
            }
        }
    }

    /// Runs `send` and reports its outcome, if Begin has answered with a permission. Frees `place`
    /// before the report.
    async fn send_if_permitted<Sent>(
        &self,
        charge: &OwnCharge,
        answer: Answer,
        place: SendPlace<'_>,
        send: impl FnOnce(Permission) -> Sent,
    ) -> Result<ChargeResult, ChargeError>
    where
        Sent: Future<Output = Result<ChargeOutcome, Box<dyn Error + Send + Sync>>>,
    {
        let permission = match answer {
            Answer::Permitted(permission) => permission,
            Answer::Refused(state) => return Ok(ChargeResult::refused(state)),
        };
        let attempt = OwnAttempt::start(self, charge, &permission);
        let mut error = None;
        let outcome = match self.reason_not_to_send(charge, &permission) {
            Some((outcome, why)) => {
                error = Some(why);
                outcome
            }
            None if permission.is_fresh() => {
                let sending = async move { send(permission).await };
                let sent = self.inner.sends.sharing_place(sending).await;
                sent.unwrap_or_else(|error| ChargeOutcome::Failed(error.to_string()))
            }
            None => ChargeOutcome::not_started("the permission came too late"),
        };
        drop(place);
        let result = attempt.finish(outcome).await?;
        error.map_or(Ok(result), Err)
    }

    /// Returns the outcome to report and the caller's error, if `send` must not use the permission.
    fn reason_not_to_send(
        &self,
        charge: &OwnCharge,
        permission: &Permission,
    ) -> Option<(ChargeOutcome, ChargeError)> {
        let permitted = permission.amount_minor();
        if let Some(at_most) = charge.request.at_most_minor
            && permitted > at_most
        {
            let why = format!(
                "the permission is for {permitted}, and at_most_minor is {at_most}: a node of \
                 version 0.8 ignores that limit, so upgrade the cluster"
            );
            let outcome = ChargeOutcome::not_sent(&why);
            let failure = Failure::NotApplied(unmet_condition(why));
            return Some((outcome, ChargeError::NotBegun(failure)));
        }
        if self.is_stopped() {
            let outcome = ChargeOutcome::not_started("the client is stopped");
            return Some((outcome, ChargeError::Stopped));
        }
        None
    }

    /// Records a payment that you have found at the provider for the attempt with this `key`, and
    /// returns the invoice's new state. Safe to repeat.
    pub async fn report_charged(
        &self,
        key: &str,
        payment_id: &str,
    ) -> Result<v1::ChargeState, Failure> {
        let outcome = ChargeOutcome::charged(payment_id).to_wire();
        let request = attempt::report(key, FencingToken::NONE, outcome);
        self.finish_own_charge(request, self.inner.deadline).await
    }

    /// Records that the provider has no payment for the attempt with this `key`, so that the next
    /// [`Client::charge_once`] charges. `evidence` says where you have looked. Safe to repeat.
    ///
    /// Look only after the state `OutcomeUnknown` has come with a `wait_ms` of zero. Pass that
    /// state's `holder` as `stopped_holder` only if you know that it has stopped, at least the time
    /// in flight before you looked. If it can still send, the customer pays twice.
    pub async fn report_not_charged(
        &self,
        key: &str,
        stopped_holder: &str,
        evidence: &str,
    ) -> Result<v1::ChargeState, Failure> {
        let found = NotCharged {
            stopped_holder: stopped_holder.to_owned(),
            evidence: evidence.to_owned(),
        };
        let request = attempt::report(key, FencingToken::NONE, Outcome::NotCharged(found));
        self.finish_own_charge(request, self.inner.deadline).await
    }
}
