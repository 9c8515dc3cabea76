//! Breaks promises that Stripe keeps, to test a program that checks them. The provider's own rules
//! stay as they are: a defect changes an object before a request, or the response after it.

use http::StatusCode;
use serde_json::{Value, json};

use crate::error::ApiResult;
use crate::form::Params;
use crate::objects::IntentStatus::{
    self, Canceled, Processing, RequiresAction, RequiresConfirmation, RequiresPaymentMethod,
    Succeeded,
};
use crate::provider::{Moment, Provider};
use crate::request::{CANCEL_INTENT, CONFIRM_INTENT, GET_INTENT, LIST_INTENTS, ReceivedRequest};

/// How long `Defect::StaleLists` hides a PaymentIntent.
const LIST_LAG_S: u64 = 60;

/// A promise that the sandbox breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Defect {
    /// A paid PaymentIntent can be paid again.
    SecondSuccess,
    /// A confirmation checks the status when it arrives, and not when it is executed.
    ConfirmRace,
    /// A cancelled PaymentIntent can be paid.
    PayCancelled,
    /// A paid PaymentIntent can be cancelled.
    CancelPaid,
    /// A PaymentIntent that waits for 3-D Secure cannot be cancelled.
    KeepChallenge,
    /// A decline cancels its PaymentIntent.
    DeclineCancels,
    /// A decline has no codes.
    BareDeclines,
    /// `off_session` is ignored.
    IgnoreOffSession,
    /// An idempotency key is replayed for other parameters, too.
    AnyParameters,
    /// An idempotency key protects nothing until its first request is executed.
    KeyRace,
    /// A paid PaymentIntent reads as unpaid.
    StaleReads,
    /// Lists leave out the PaymentIntents of the last minute.
    StaleLists,
    /// A PaymentIntent's charge shows no refunds.
    HideRefunds,
}

impl Defect {
    /// Applies the defect just before a request: changes the PaymentIntent's status or the
    /// parameters. `on_arrival`: the status that the PaymentIntent had before the delay.
    pub(crate) fn before(
        self,
        provider: &mut Provider,
        request: &ReceivedRequest,
        params: &mut Params,
        on_arrival: Option<IntentStatus>,
    ) {
        let id = &request.call.id;
        let was_open = matches!(
            on_arrival,
            Some(RequiresPaymentMethod | RequiresConfirmation)
        );
        match (self, request.endpoint().as_str(), provider.status(id)) {
            (Defect::SecondSuccess, CONFIRM_INTENT, Some(Succeeded))
            | (Defect::PayCancelled, CONFIRM_INTENT, Some(Canceled))
            | (Defect::CancelPaid, CANCEL_INTENT, Some(Succeeded)) => {
                provider.force_status(id, RequiresConfirmation);
            }
            (Defect::ConfirmRace, CONFIRM_INTENT, _) if was_open => {
                provider.force_status(id, RequiresConfirmation);
            }
            (Defect::KeepChallenge, CANCEL_INTENT, Some(RequiresAction)) => {
                provider.force_status(id, Processing);
            }
            (Defect::IgnoreOffSession, _, _) => params.ignore("off_session"),
            _ => {}
        }
    }

    /// Applies the defect just after a request: changes the response or the PaymentIntent.
    pub(crate) fn after(
        self,
        provider: &mut Provider,
        request: &ReceivedRequest,
        answer: &mut ApiResult,
        now: Moment,
    ) {
        match (self, request.endpoint().as_str(), answer) {
            (Defect::DeclineCancels, CONFIRM_INTENT, Err(error))
                if error.status == StatusCode::PAYMENT_REQUIRED =>
            {
                provider.force_status(&request.call.id, Canceled);
            }
            (Defect::BareDeclines, _, Err(error))
                if error.status == StatusCode::PAYMENT_REQUIRED =>
            {
                error.remove_codes();
            }
            (Defect::StaleReads, GET_INTENT, Ok(intent)) if intent["status"] == "succeeded" => {
                intent["status"] = json!(RequiresConfirmation.as_str());
            }
            (Defect::StaleLists, LIST_INTENTS, Ok(list)) => {
                if let Value::Array(intents) = &mut list["data"] {
                    let newest = now.unix_s.saturating_sub(LIST_LAG_S);
                    intents.retain(|intent| intent["created"].as_u64() <= Some(newest));
                }
            }
            (Defect::HideRefunds, GET_INTENT, Ok(intent)) => {
                if let Some(refunded) = intent.pointer_mut("/latest_charge/amount_refunded") {
                    *refunded = json!(0);
                }
            }
            _ => {}
        }
    }
}
