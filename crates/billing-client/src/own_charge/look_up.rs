//! Runs the application's look-up whenever the cluster asks for it, and reports what it finds. The
//! cluster decides when to ask, and what the answer proves: see docs/internals/look-ups.md.

use std::error::Error;
use std::future::Future;
use std::panic::AssertUnwindSafe;

use billing_proto::v1::{self, ChargeReason};
use futures::FutureExt;

use super::begin::Answer;
use super::found::LookUpOutcome;
use super::types::{ChargeError, ChargeOutcome, ChargeResult, OwnCharge, Permission};
use crate::client::Client;

/// How many look-ups may come before one permission. A ledger that has lost entries asks about one
/// reference after the other. At the limit, the call returns its refusal, and the next one goes on.
const LOOK_UPS_MAX: usize = 32;

/// The invoice whose payments the application is to find at its provider.
///
/// It also names one attempt: an earlier one, or else the next. It has only the name that
/// [`OwnCharge`] says you send. A search for the other one would find no payment, and the customer
/// would pay again.
#[derive(Clone, Debug)]
pub struct LookUp {
    state: v1::ChargeState,
    invoice_id: String,
    sends_reference: bool,
}

impl LookUp {
    fn new(request: &v1::BeginRequest, asked: &v1::ChargeState) -> Self {
        let mut state = asked.clone();
        // A node of version 0.8 leaves these empty.
        if state.customer_id.is_empty() {
            state.customer_id.clone_from(&request.customer_id);
            state.currency.clone_from(&request.currency);
        }
        Self {
            state,
            invoice_id: request.invoice_id.clone(),
            sends_reference: request.sends_reference,
        }
    }

    /// The invoice. Search by this exact id.
    #[must_use]
    pub fn invoice_id(&self) -> &str {
        &self.invoice_id
    }

    /// The recorded customer, whose payments you are to search.
    #[must_use]
    pub fn customer_id(&self) -> &str {
        &self.state.customer_id
    }

    /// The ISO 4217 code of the recorded currency.
    #[must_use]
    pub fn currency(&self) -> &str {
        &self.state.currency
    }

    /// Whether the attempt is pending, or its outcome is unknown.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(
            self.state.reason(),
            ChargeReason::OutcomeUnknown | ChargeReason::Pending
        )
    }

    /// The key of the attempt's permission. None: you have set [`OwnCharge::sends_reference`].
    #[must_use]
    pub fn key(&self) -> Option<&str> {
        (!self.sends_reference).then_some(&self.state.key)
    }

    /// The reference of the attempt's permission. None: you have not set
    /// [`OwnCharge::sends_reference`].
    #[must_use]
    pub fn reference(&self) -> Option<&str> {
        self.sends_reference.then_some(&self.state.reference)
    }

    /// The provider's id of the pending payment. None: search for the payments.
    #[must_use]
    pub fn payment_id(&self) -> Option<&str> {
        let is_pending = self.state.reason() == ChargeReason::Pending;
        Some(self.state.payment_id.as_str()).filter(|id| is_pending && !id.is_empty())
    }
}

impl Client {
    /// Like [`Client::charge_once`], and calls `look_up` before each attempt. It also calls it for an
    /// attempt that is pending or unknown, and to check a new payment. So it may call several
    /// clones of `look_up`, one after the other. Needs [`OwnCharge::in_flight`].
    ///
    /// `look_up` must ask the provider, and send no payment. If it returns an error or panics,
    /// nothing is charged. If it does so in a check, the call's result stays as it is.
    ///
    /// "No payment" ends an unknown attempt only if `send` has returned
    /// [`ChargeOutcome::NoAnswer`], the time in flight has passed since, and this provider's look-up
    /// has found a payment before. After an error, a crash, a panic or a cancellation of `send`, a
    /// look-up can find the payment, but only a person can say that there is none.
    pub async fn charge_once_with_look_up<Sent, Looked>(
        &self,
        charge: &OwnCharge,
        holder: &str,
        send: impl FnOnce(Permission) -> Sent,
        look_up: impl FnOnce(LookUp) -> Looked + Clone,
    ) -> Result<ChargeResult, ChargeError>
    where
        Sent: Future<Output = Result<ChargeOutcome, Box<dyn Error + Send + Sync>>>,
        Looked: Future<Output = Result<LookUpOutcome, Box<dyn Error + Send + Sync>>>,
    {
        let _running = self.inner.sends.count_as_running();
        // The call keeps its place to the end, because a check can follow the report.
        let _place = self.admit(charge).await?;
        let mut charge = charge.clone();
        charge.request.has_look_up = true;
        let mut look_ups = 0;
        let mut open_key = None;
        let answer = loop {
            if self.is_stopped() {
                return Err(ChargeError::Stopped);
            }
            let answer = self.begin_own_charge(&charge, holder).await;
            let asked = match answer.map_err(ChargeError::NotBegun)? {
                Answer::Refused(state) if awaits_look_up(&state) => state,
                answer => break answer,
            };
            let question = LookUp::new(&charge.request, &asked);
            // Under the caller's own lease, only the next Begin shows that an attempt is still open.
            let is_still_open = question.is_open() && open_key.as_ref() == Some(&asked.key);
            if is_still_open || look_ups == LOOK_UPS_MAX {
                return Ok(ChargeResult::refused(asked));
            }
            look_ups += 1;
            open_key = question.is_open().then(|| asked.key.clone());
            let state = self.run_look_up(&asked, question, look_up.clone()).await?;
            if !may_be_free(&charge, &state) {
                return Ok(ChargeResult::refused(state));
            }
        };
        let mut result = self.send_if_permitted(&charge, answer, None, send).await?;
        if !result.state.look_up_ticket.is_empty() {
            result.state = self.check_payment(&charge, result.state, look_up).await;
        }
        Ok(result)
    }

    /// Lets the look-up check a payment that the ledger knows, and returns the new state. After a
    /// failure it returns `asked`, because the caller must still learn of the payment.
    async fn check_payment<Looked>(
        &self,
        charge: &OwnCharge,
        asked: v1::ChargeState,
        look_up: impl FnOnce(LookUp) -> Looked,
    ) -> v1::ChargeState
    where
        Looked: Future<Output = Result<LookUpOutcome, Box<dyn Error + Send + Sync>>>,
    {
        let mut question = LookUp::new(&charge.request, &asked);
        // A check must show that the search works, so it gets no id to fetch the payment by.
        question.state.payment_id.clear();
        let answering = AssertUnwindSafe(self.run_look_up(&asked, question, look_up));
        // An error's text can contain a secret, so the log does not get it.
        let why = match answering.catch_unwind().await {
            Ok(Ok(state)) => return state,
            Ok(Err(ChargeError::LookUpFailed(_))) => "the look-up has returned an error",
            Ok(Err(_)) => "the cluster has not taken the answer",
            Err(_) => "the look-up has panicked",
        };
        tracing::warn!(key = asked.key, "the check of a payment has failed: {why}");
        asked
    }

    /// Runs the look-up that `asked` has asked for, reports its answer, and returns the new state.
    async fn run_look_up<Looked>(
        &self,
        asked: &v1::ChargeState,
        question: LookUp,
        look_up: impl FnOnce(LookUp) -> Looked,
    ) -> Result<v1::ChargeState, ChargeError>
    where
        Looked: Future<Output = Result<LookUpOutcome, Box<dyn Error + Send + Sync>>>,
    {
        let looking = async move { look_up(question).await };
        let found = self.inner.sends.sharing_place(looking).await;
        let found = found.map_err(|error| ChargeError::LookUpFailed(error.to_string()))?;
        let request = v1::AnswerLookUpRequest {
            key: asked.key.clone(),
            ticket: asked.look_up_ticket.clone(),
            answer: Some(found.into_wire()),
        };
        let state = self.state_after(request).await;
        state.map_err(ChargeError::NotBegun)
    }
}

/// Whether an attempt waits for the answer to this refusal's ticket. Any other ticket is a check.
fn awaits_look_up(refusal: &v1::ChargeState) -> bool {
    !refusal.look_up_ticket.is_empty()
        && matches!(
            refusal.reason(),
            ChargeReason::NotBefore | ChargeReason::OutcomeUnknown | ChargeReason::Pending
        )
}

/// Under the caller's own lease, the state is `Held`, and only Begin can say more.
fn may_be_free(charge: &OwnCharge, state: &v1::ChargeState) -> bool {
    match state.reason() {
        ChargeReason::NotBefore => state.wait_ms == 0,
        ChargeReason::Held => charge.request.token != 0,
        _ => false,
    }
}
