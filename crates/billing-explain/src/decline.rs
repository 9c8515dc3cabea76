//! Tells the merchant why an invoice is unpaid, and what can still pay it. The provider's own
//! message for a decline is written for the cardholder.

use billing_proto::v1::UnpaidCause;
use billing_types::{DeclineCode, InvoiceStatus};

use crate::audience::Audience;
use crate::facts::InvoiceFacts;
use crate::invoice::is_by_bank;
use crate::prose;

/// What can pay an invoice after a decline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// The same payment method may work later.
    Retry,
    OtherMethod,
    /// Only the customer can confirm the payment.
    PayNow,
}

/// The meaning of Stripe's decline codes. Some of the others forbid a retry, so none is advised.
fn meaning(code: &str) -> (&'static str, Remedy) {
    use Remedy::{OtherMethod, PayNow, Retry};
    match code {
        "authentication_required" | "authentication_not_handled" => {
            ("The bank asks for 3-D Secure", PayNow)
        }
        "card_declined" | "do_not_honor" | "generic_decline" => {
            ("The bank declined without a reason", Retry)
        }
        "insufficient_funds" => ("The customer lacks the funds", Retry),
        "card_velocity_exceeded" | "withdrawal_count_limit_exceeded" => {
            ("The card is over its limit", Retry)
        }
        "issuer_not_available" | "processing_error" | "try_again_later" => {
            ("The bank could not process the charge", Retry)
        }
        "expired_card" => ("The card has expired", OtherMethod),
        "incorrect_cvc" | "incorrect_number" | "incorrect_zip" | "invalid_account" => {
            ("The saved details of the card are wrong", OtherMethod)
        }
        "lost_card" | "pickup_card" | "restricted_card" | "stolen_card" => {
            ("The bank has blocked the card", OtherMethod)
        }
        "fraudulent" | "merchant_blacklist" => ("The provider has blocked the charge", OtherMethod),
        "card_not_supported" | "currency_not_supported" => {
            ("The card cannot pay this kind of charge", OtherMethod)
        }
        "account_closed" | "no_account" => ("The bank account does not exist", OtherMethod),
        _ => ("The charge was declined", OtherMethod),
    }
}

/// The code of the newest decline.
pub fn last_decline(state: &InvoiceFacts) -> Option<&str> {
    state.decline_code.as_ref().map(DeclineCode::as_str)
}

/// Returns the code of the newest decline, if a bank gave it. None also if a payment was struck or
/// disputed: the decline may be older than that payment.
fn bank_decline(state: &InvoiceFacts) -> Option<&str> {
    last_decline(state).filter(|code| is_by_bank(code) && !state.lost_a_payment())
}

/// Returns what can pay the invoice after its newest decline. None: that was no bank's decline, or
/// a payment was struck or disputed, or the code is that of an application's own provider.
pub fn remedy(state: &InvoiceFacts) -> Option<Remedy> {
    let code = bank_decline(state).filter(|_| !state.has_own_charges());
    code.map(|code| match state.unpaid_cause() {
        UnpaidCause::MethodCondemned => Remedy::OtherMethod,
        UnpaidCause::AuthenticationNeeded => Remedy::PayNow,
        _ => meaning(code).1,
    })
}

/// Whether a plain retry would send the payment method that the application has named, although
/// its decline has ended the invoice and would only repeat.
pub fn retry_repeats_decline(state: &InvoiceFacts) -> bool {
    let is_declined = state.order.iter().any(|order| {
        order
            .declines
            .iter()
            .any(|decline| decline.is_final && order.method.as_ref() == Some(&decline.method))
    });
    is_declined
        && state.status == Some(InvoiceStatus::Failed)
        && matches!(remedy(state), Some(Remedy::OtherMethod | Remedy::PayNow))
}

/// Returns the newest decline as a sentence with its code: `The card has expired (expired_card).`
/// None: as for [`remedy`].
pub fn sentence(state: &InvoiceFacts) -> Option<String> {
    bank_decline(state).map(|code| format!("{} ({code}).", meaning(code).0))
}

/// Returns the invoice's `reason` for this reader, unless [`sentence`] says the same. Without a
/// reason, returns the code of a decline for which there is no such sentence.
pub fn other_reason(audience: Audience, state: &InvoiceFacts) -> Option<String> {
    if state.reason.is_empty() {
        let code = last_decline(state).filter(|_| bank_decline(state).is_none());
        return code.map(str::to_owned);
    }
    // The reason is the application's own text, and no cause stands for it.
    if state.has_own_charges() {
        return Some(state.reason.clone());
    }
    let cause = state.unpaid_cause();
    // The ledger stores the cause with each reason, and forgets it at a retry.
    let is_decline = |code| match cause {
        UnpaidCause::Unspecified => prose::repeats_decline(&state.reason, code),
        UnpaidCause::Declined
        | UnpaidCause::LackOfFunds
        | UnpaidCause::AuthenticationNeeded
        | UnpaidCause::MethodCondemned => true,
        _ => false,
    };
    if bank_decline(state).is_some_and(is_decline) {
        return None;
    }
    Some(audience.unpaid_reason(cause, &state.reason))
}
