//! Decides from Stripe's error whether a charge may be tried again: by the advice in the error,
//! else by its code. The profile has the schedule.

use serde::Deserialize;
use serde_json::Value;

use crate::provider::interface::{Refusal, RetryAdvice, bounded_detail, decline_code};

/// Codes after which the same card or account must not be charged again before the customer or an
/// operator acts.
const FINAL: &[&str] = &[
    "account_closed",
    "authentication_not_handled",
    "authentication_required",
    "authorization_revoked",
    "bank_account_closed",
    "bank_account_frozen",
    "bank_account_invalid_details",
    "bank_account_restricted",
    "bank_ownership_changed",
    "card_not_supported",
    "currency_not_supported",
    "debit_authorization_not_match",
    "debit_disputed",
    "debit_not_authorized",
    "duplicate_transaction",
    "expired_card",
    "fraudulent",
    "incorrect_address",
    "incorrect_cvc",
    "incorrect_number",
    "incorrect_pin",
    "incorrect_zip",
    "invalid_account",
    "invalid_account_number",
    "invalid_cvc",
    "invalid_expiry_month",
    "invalid_expiry_year",
    "invalid_number",
    "invalid_pin",
    "live_mode_test_card",
    "lost_card",
    "merchant_blacklist",
    "new_account_information_available",
    "no_account",
    "no_action_taken",
    "not_permitted",
    "offline_pin_required",
    "online_or_offline_pin_required",
    "pickup_card",
    "pin_try_exceeded",
    "recipient_deceased",
    "recurring_authorization_revoked",
    "restricted_card",
    "revocation_of_all_authorizations",
    "revocation_of_authorization",
    "security_violation",
    "service_not_allowed",
    "stolen_card",
    "stop_payment_order",
    "test_mode_live_card",
    "testmode_decline",
    "transaction_not_allowed",
];

/// Codes that only the merchant can correct, in the account at Stripe.
const ACCOUNT: &[&str] = &[
    "account_invalid",
    "api_key_expired",
    "capability_not_active",
    "charge_exceeds_source_limit",
    "livemode_mismatch",
    "not_allowed_on_standard_account",
    "payment_method_unactivated",
    "platform_account_required",
    "platform_api_key_expired",
    "progressive_onboarding_limit_exceeded",
    "secret_key_required",
    "sepa_unsupported_account",
    "testmode_charges_only",
    "tls_version_unsupported",
];

/// Codes of a rejected request that fail the invoice: Stripe cannot charge its amount, or a bank
/// may have been asked.
const FINAL_REJECTIONS: &[&str] = &[
    "amount_too_large",
    "amount_too_small",
    "charge_exceeds_transaction_limit",
    "charge_exceeds_weekly_limit",
    "invalid_charge_amount",
    "payment_intent_payment_attempt_failed",
    "payment_intent_unexpected_state",
];

/// Mastercard's advice codes 03 (do not try again) and 21 (payment cancelled). The card schemes
/// fine another try.
const NETWORK_ADVICE_STOP: &[&str] = &["03", "21"];

/// Stripe's error object.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct RawError {
    #[serde(rename = "type", default)]
    pub kind: String,
    #[serde(default)]
    pub code: Option<String>,
    #[serde(default)]
    pub decline_code: Option<String>,
    #[serde(default)]
    pub message: Option<String>,
    #[serde(default)]
    pub param: Option<String>,
    #[serde(default)]
    pub advice_code: Option<String>,
    #[serde(default)]
    pub network_advice_code: Option<String>,
    /// The id of the failed charge.
    #[serde(default)]
    pub charge: Value,
    #[serde(default)]
    pub payment_intent: Value,
    #[serde(default)]
    pub payment_method: Value,
    /// Stands for `payment_method` if that was saved through the older APIs.
    #[serde(default)]
    pub source: Value,
}

#[derive(Deserialize)]
pub struct RawEnvelope {
    pub error: RawError,
}

impl RawError {
    /// The decline of the customer's bank. None: this is another kind of error.
    pub fn declined(&self) -> Option<Refusal> {
        // A returned bank debit is not always a `card_error`, and may have no code.
        let code = self.decline_code.as_deref().or(self.code.as_deref());
        let code = code.or(self.is_debit().then_some("debit_returned"))?;
        let declined = matches!(self.kind.as_str(), "card_error" | "")
            || self.decline_code.is_some()
            || self.is_debit()
            || self.concerns_account()
            || FINAL.contains(&code);
        declined.then(|| self.declined_with(code))
    }

    /// For an error that is known to be a decline.
    pub fn declined_with(&self, code: &str) -> Refusal {
        let no_funds = [Some(code), self.code.as_deref()].contains(&Some("insufficient_funds"));
        let retry = match self.advice(code) {
            _ if self.concerns_account() => RetryAdvice::CorrectAccount,
            RetryAdvice::TryLater if self.is_debit() && no_funds => RetryAdvice::RepeatDebit,
            _ if self.is_debit() => RetryAdvice::Stop,
            advice => advice,
        };
        self.refusal(code, true, retry)
    }

    pub fn concerns_account(&self) -> bool {
        let mut codes = self.code.iter().chain(&self.decline_code);
        codes.any(|code| ACCOUNT.contains(&code.as_str()))
    }

    /// Such as `sepa_debit`, `bacs_debit`, `us_bank_account` and the older `bank_account`.
    fn is_debit(&self) -> bool {
        [
            &self.payment_method["type"],
            &self.source["type"],
            &self.source["object"],
        ]
        .into_iter()
        .filter_map(Value::as_str)
        .any(|kind| kind.ends_with("_debit") || kind.ends_with("bank_account"))
    }

    /// Stripe rejected the request and carried nothing out. None: this is another kind of error.
    pub fn refused_request(&self) -> Option<Refusal> {
        if self.kind != "invalid_request_error" {
            return None;
        }
        let code = self.code.as_deref().unwrap_or("invalid_request");
        let redirects = &self.payment_intent["automatic_payment_methods"]["allow_redirects"];
        let retry = match self.param.as_deref() {
            _ if self.concerns_account() => RetryAdvice::CorrectAccount,
            _ if self.decline_code.is_some() || !self.charge.is_null() => RetryAdvice::Stop,
            _ if code == "payment_intent_incompatible_payment_method" && redirects == "never" => {
                RetryAdvice::ReplaceObject
            }
            Some("customer" | "mandate" | "payment_method" | "source") => RetryAdvice::CorrectPayer,
            Some("amount" | "currency") => RetryAdvice::Stop,
            _ if FINAL_REJECTIONS.contains(&code) || FINAL.contains(&code) => RetryAdvice::Stop,
            Some(_) | None => RetryAdvice::Unexplained,
        };
        Some(self.refusal(code, false, retry))
    }

    fn refusal(&self, code: &str, by_bank: bool, retry: RetryAdvice) -> Refusal {
        Refusal {
            code: decline_code(code),
            message: self.message.as_deref().and_then(bounded_detail),
            by_bank,
            retry,
        }
    }

    fn advice(&self, decline_code: &str) -> RetryAdvice {
        let network = self.network_advice_code.as_deref();
        let stop = network.is_some_and(|advice| NETWORK_ADVICE_STOP.contains(&advice));
        match self.advice_code.as_deref() {
            _ if stop => RetryAdvice::Stop,
            Some("do_not_try_again" | "confirm_card_data") => RetryAdvice::Stop,
            Some("try_again_later") => RetryAdvice::TryLater,
            // The code of a returned bank debit is the bank's reason, and its decline code is more
            // general. Either one can rule out another try.
            Some(_) | None => match self.code.as_deref().map(advice_on) {
                Some(RetryAdvice::Stop) => RetryAdvice::Stop,
                _ => advice_on(decline_code),
            },
        }
    }

    /// One line for operators.
    pub fn to_text(&self, status: u16) -> String {
        let code = self.code.as_deref().unwrap_or("no code");
        let message = self.message.as_deref().unwrap_or_default();
        format!("{status} {} ({code}): {message}", self.kind)
    }
}

/// The advice for a code. An unknown code may be tried again, because the schedule limits the
/// tries.
fn advice_on(code: &str) -> RetryAdvice {
    match FINAL.binary_search(&code) {
        Ok(_) => RetryAdvice::Stop,
        Err(_) => RetryAdvice::TryLater,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(json: &str) -> RawError {
        let envelope: RawEnvelope = serde_json::from_str(json).expect("an error");
        envelope.error
    }

    #[test]
    fn each_code_has_the_right_advice() {
        assert!(FINAL.is_sorted());
        for later in ["insufficient_funds", "processing_error", "brand_new_code"] {
            assert_eq!(advice_on(later), RetryAdvice::TryLater, "{later}");
        }
        for stop in [
            "stolen_card",
            "authentication_not_handled",
            "authentication_required",
            "account_closed",
        ] {
            assert_eq!(advice_on(stop), RetryAdvice::Stop, "{stop}");
        }
    }

    #[test]
    fn the_advice_in_a_decline_overrides_its_code() {
        for (advice, expected) in [
            (r#""advice_code":"do_not_try_again""#, RetryAdvice::Stop),
            (r#""advice_code":"confirm_card_data""#, RetryAdvice::Stop),
            (r#""advice_code":"try_again_later""#, RetryAdvice::TryLater),
            (r#""network_advice_code":"03""#, RetryAdvice::Stop),
            (r#""network_advice_code":"02""#, RetryAdvice::TryLater),
        ] {
            let json = format!(
                r#"{{"error":{{"type":"card_error","code":"card_declined","decline_code":"do_not_honor",{advice}}}}}"#
            );
            let refusal = error(&json).declined().expect("a decline");
            assert_eq!(refusal.retry, expected, "{advice}");
        }
    }

    #[test]
    fn a_rejected_request_keeps_its_message_and_shows_a_wrong_payer() {
        let small = error(
            r#"{"error":{"type":"invalid_request_error","code":"amount_too_small","param":"amount","message":"Amount must be at least $0.50 usd"}}"#,
        );
        let refusal = small.refused_request().expect("a refusal");
        let message = refusal.message.map(|message| message.to_string());
        assert_eq!(
            (refusal.code.as_str(), message.as_deref(), refusal.retry),
            (
                "amount_too_small",
                Some("Amount must be at least $0.50 usd"),
                RetryAdvice::Stop
            )
        );
        let payer = error(
            r#"{"error":{"type":"invalid_request_error","code":"resource_missing","param":"customer","message":"No such customer: 'cus_x'"}}"#,
        );
        let refusal = payer.refused_request().expect("a refusal");
        assert_eq!(refusal.retry, RetryAdvice::CorrectPayer);
        let key = error(r#"{"error":{"type":"idempotency_error","message":"other parameters"}}"#);
        assert_eq!(key.refused_request(), None);
    }
}
