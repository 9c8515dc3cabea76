//! Decides from Stripe's error whether a charge may be tried again: by the advice in the error,
//! else by its code. Also gives the error its type, as `Refusal::cause`. The provider's profile
//! (its TOML table) has the retry schedule.

use std::time::Duration;

use billing_types::{RefusalKind, UnpaidCause, refusal_kind};
use serde::Deserialize;
use serde_json::Value;

use crate::provider::causes::{CONDEMNING, cause_of_codes};
use crate::provider::interface::{ProviderError, Refusal, RetryAdvice, bounded_detail};

/// Codes after which the same card, account or wallet must not be charged again before the
/// customer or an operator acts. The same holds for the codes in `CONDEMNING`.
const FINAL: &[&str] = &[
    "authentication_not_handled",
    "authentication_required",
    "bank_account_frozen",
    "bank_account_restricted",
    "bank_account_unusable",
    "card_not_supported",
    "compliance_violation",
    "currency_not_supported",
    "debit_authorization_not_match",
    "duplicate_transaction",
    "expired_card",
    "expired_payment_information",
    "fraudulent",
    "highest_risk_level",
    "incorrect_address",
    "incorrect_cvc",
    "incorrect_number",
    "incorrect_pin",
    "incorrect_zip",
    "invalid_account_number",
    "invalid_cvc",
    "invalid_expiry_month",
    "invalid_expiry_year",
    "invalid_number",
    "invalid_payment_information",
    "invalid_pin",
    "live_mode_test_card",
    "merchant_blacklist",
    "new_account_information_available",
    "no_action_taken",
    "not_permitted",
    "offline_pin_required",
    "online_or_offline_pin_required",
    "partner_action_not_supported",
    "partner_duplicate_transaction",
    "partner_expired_card",
    "partner_high_risk_customer",
    "partner_invalid_amount",
    "partner_invalid_currency",
    "pin_try_exceeded",
    "recurring_not_supported_by_bank",
    "restricted_card",
    "security_violation",
    "service_not_allowed",
    "test_mode_live_card",
    "testmode_decline",
    "transaction_not_allowed",
];

/// Codes with which Stripe refuses only one payment method, or one kind of them.
const NOT_OFFERED: &[&str] = &[
    "capability_not_active",
    "charge_exceeds_source_limit",
    "livemode_mismatch",
    "payment_method_unactivated",
    "sepa_unsupported_account",
];

/// Stripe sends these rejections without a code. Each line has words of the message, and our code.
const BY_MESSAGE: [(&str, &str, RetryAdvice); 2] = [
    (
        "may not be used again",
        "payment_method_detached",
        RetryAdvice::CorrectPayer,
    ),
    (
        "No valid payment method types",
        "payment_method_unavailable",
        RetryAdvice::NotOffered,
    ),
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

/// The code of every decline by a wallet. Its decline code has the reason.
const BY_WALLET: &str = "payment_method_provider_decline";

/// Mastercard's advice that the cardholder has ended the recurring payments.
const MASTERCARD_REVOKED: u64 = 21;

/// A caller gets this many characters of Stripe's message.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// Stripe's error object.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct RawError {
    #[serde(rename = "type")]
    pub kind: String,
    pub code: Option<String>,
    pub decline_code: Option<String>,
    pub message: Option<String>,
    pub param: Option<String>,
    pub advice_code: Option<String>,
    pub network_advice_code: Option<String>,
    /// The id of the failed charge.
    pub charge: Value,
    pub payment_method: Value,
    /// Stands for `payment_method` if that was saved through the older APIs.
    pub source: Value,
}

#[derive(Deserialize)]
pub struct RawEnvelope {
    pub error: RawError,
}

impl RawError {
    /// Reads the error as a decline of a charge. None: this is another kind of error.
    pub fn declined(&self) -> Option<Refusal> {
        // A returned bank debit is not always a `card_error`, and may have no code.
        let code = self
            .decline_code
            .as_deref()
            .or(self.code.as_deref())
            .or(self.is_debit().then_some("debit_returned"))?;
        let declined = matches!(self.kind.as_str(), "card_error" | "")
            || self.decline_code.is_some()
            || self.is_debit()
            || self.merchant_advice().is_some()
            || is_final(code);
        declined.then(|| self.declined_with(code))
    }

    /// Builds the refusal for an error that is known to be a decline with this code, and decides
    /// whether the charge may be tried again. A bank debit is repeated only if it lacked funds. An
    /// error of the merchant's account becomes a refusal that is not the bank's.
    pub fn declined_with(&self, code: &str) -> Refusal {
        if let Some(advice) = self.merchant_advice() {
            return self.refusal(code, false, advice);
        }
        let code = match (code, self.code.as_deref()) {
            ("generic_decline", Some(exact @ "processing_error")) => exact,
            _ => code,
        };
        let no_funds = [Some(code), self.code.as_deref()].contains(&Some("insufficient_funds"));
        let retry = match self.advice(code) {
            RetryAdvice::TryLater if self.is_debit() && no_funds => RetryAdvice::RepeatDebit,
            _ if self.is_debit() => RetryAdvice::Stop,
            advice => advice,
        };
        self.refusal(code, true, retry)
    }

    /// Returns the advice for an error whose cause is in the merchant's account: it cannot charge
    /// at all, or not with this payment method. None: the cause is elsewhere.
    pub fn merchant_advice(&self) -> Option<RetryAdvice> {
        self.code
            .iter()
            .chain(&self.decline_code)
            .find_map(|code| match code.as_str() {
                code if refusal_kind(code, true) == RefusalKind::Account => {
                    Some(RetryAdvice::CorrectAccount)
                }
                code => NOT_OFFERED
                    .contains(&code)
                    .then_some(RetryAdvice::NotOffered),
            })
    }

    /// Whether the payment method is a bank debit, such as `sepa_debit`, `bacs_debit`,
    /// `us_bank_account` or the older `bank_account`.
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

    /// Reads the error as a request that Stripe has rejected without moving money. None: this is
    /// another kind of error. The advice depends on the rejected parameter and the code. A rejected
    /// amount or currency is final, and a rejected customer or payment method waits for an
    /// operator.
    pub fn refused_request(&self) -> Option<Refusal> {
        if self.kind != "invalid_request_error" {
            return None;
        }
        let message = self.message.as_deref().unwrap_or_default();
        if let Some((_, code, retry)) = BY_MESSAGE
            .iter()
            .find(|(words, ..)| message.contains(words))
        {
            return Some(self.refusal(code, false, *retry));
        }
        let is_of_sum = matches!(self.param.as_deref(), Some("amount" | "currency"));
        let code = match self.code.as_deref().unwrap_or("invalid_request") {
            // This code tells the ledger that no bank was asked, and a corrected debt may work.
            code if is_of_sum
                && !FINAL_REJECTIONS.contains(&code)
                && self.merchant_advice().is_none() =>
            {
                "amount_not_chargeable"
            }
            code => code,
        };
        let retry = match self.param.as_deref() {
            _ if self.decline_code.is_some() || !self.charge.is_null() => RetryAdvice::Stop,
            _ if code == "payment_intent_incompatible_payment_method" => RetryAdvice::ReplaceObject,
            Some("customer" | "mandate" | "payment_method" | "source") => RetryAdvice::CorrectPayer,
            _ if is_of_sum => RetryAdvice::Stop,
            _ if FINAL_REJECTIONS.contains(&code) || is_final(code) => RetryAdvice::Stop,
            Some(_) | None => RetryAdvice::Unexplained,
        };
        Some(self.refusal(code, false, self.merchant_advice().unwrap_or(retry)))
    }

    fn refusal(&self, code: &str, by_bank: bool, retry: RetryAdvice) -> Refusal {
        let bounded = |text: &String| text.chars().take(MESSAGE_CHARS_MAX).collect();
        Refusal {
            message: self.message.as_deref().and_then(bounded_detail),
            by_bank,
            cause: self.cause(code, by_bank, retry),
            wait_min: self.network_wait().unwrap_or_default(),
            error: Some(Box::new(ProviderError {
                param: self.param.as_ref().map(bounded),
                message: self.message.as_ref().map(bounded),
                ..ProviderError::default()
            })),
            ..Refusal::new(code, retry)
        }
    }

    /// Returns the type of the error, which the ledger stores under `code`.
    fn cause(&self, code: &str, by_bank: bool, retry: RetryAdvice) -> UnpaidCause {
        match retry {
            RetryAdvice::TryLater | RetryAdvice::RepeatDebit | RetryAdvice::Stop => {}
            RetryAdvice::CorrectPayer
                if code == "resource_missing" && self.param.as_deref() == Some("customer") =>
            {
                return UnpaidCause::UnknownCustomer;
            }
            uncounted => return uncounted.cause(),
        }
        let codes = [
            code,
            self.code.as_deref().unwrap_or_default(),
            self.decline_code.as_deref().unwrap_or_default(),
        ];
        let is_revoked = self.network_advice() == ("mastercard", Some(MASTERCARD_REVOKED));
        let has_asked_bank = by_bank || self.decline_code.is_some() || !self.charge.is_null();
        match cause_of_codes(&codes) {
            Some(UnpaidCause::AuthenticationNeeded) => UnpaidCause::AuthenticationNeeded,
            _ if is_revoked => UnpaidCause::MethodCondemned,
            Some(cause) => cause,
            // The Charges API declines a customer without a card with this code.
            None if code == "missing" => UnpaidCause::NoMethod,
            None if has_asked_bank => UnpaidCause::Declined,
            None => UnpaidCause::RequestRefused,
        }
    }

    /// Returns the card's network, and the number of its advice.
    fn network_advice(&self) -> (&str, Option<u64>) {
        let brand = self.payment_method["card"]["brand"].as_str();
        let advice = self.network_advice_code.as_ref();
        (
            brand.unwrap_or("mastercard"),
            advice.and_then(|code| code.parse().ok()),
        )
    }

    /// Returns for how long the card's network fines another try. None: for ever.
    fn network_wait(&self) -> Option<Duration> {
        let hours = match self.network_advice() {
            ("mastercard", Some(3 | MASTERCARD_REVOKED)) | ("visa", Some(1)) => return None,
            ("mastercard", Some(24)) => 1,
            ("mastercard", Some(25)) => 24,
            ("mastercard", Some(code @ 26..=30)) => (code - 25) * 48,
            _ => 0,
        };
        Some(Duration::from_hours(hours))
    }

    /// Decides whether a declined charge may be tried again: by the card network's advice, else by
    /// Stripe's, else by the codes.
    fn advice(&self, decline_code: &str) -> RetryAdvice {
        match self.advice_code.as_deref() {
            _ if self.network_wait().is_none() => RetryAdvice::Stop,
            Some("do_not_try_again" | "confirm_card_data") => RetryAdvice::Stop,
            Some("try_again_later") => RetryAdvice::TryLater,
            // The code of a returned bank debit is the bank's reason, and its decline code is more
            // general. Either one can rule out another try.
            Some(_) | None => match (self.code.as_deref(), decline_code) {
                // A card's issuer may allow the amount later, and a wallet never does.
                (Some(BY_WALLET), "invalid_amount") => RetryAdvice::Stop,
                (code, _) if code.is_some_and(is_final) || is_final(decline_code) => {
                    RetryAdvice::Stop
                }
                _ => RetryAdvice::TryLater,
            },
        }
    }

    /// Describes the error in one line for operators, without Stripe's message.
    pub fn to_text(&self, status: u16, request_id: Option<&str>) -> String {
        let request = request_id.map_or(String::new(), |id| format!(", request {id}"));
        let code = self.code.as_deref().unwrap_or("no code");
        format!("{status} {} ({code}{request})", self.kind)
    }
}

/// Whether the code rules out another try. An unknown code does not, because the schedule limits
/// the tries.
fn is_final(code: &str) -> bool {
    FINAL.contains(&code) || CONDEMNING.contains(&code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_error_has_its_code_its_kind_its_cause_and_its_advice() {
        let lines = include_str!("declines.txt").lines();
        for line in lines.filter(|line| !line.starts_with('#')) {
            let (expected, json) = line.split_once(" | ").expect("two columns");
            let error: RawError = serde_json::from_str(json).expect("an error");
            let read = error
                .refused_request()
                .or_else(|| error.declined())
                .expect("a refusal");
            let kind = refusal_kind(read.code.as_str(), true);
            let code = read.code;
            let hours = read.wait_min.as_secs() / 3_600;
            assert_eq!(
                format!("{code} {kind:?} {:?} {:?} {hours}h", read.cause, read.retry),
                expected
            );
        }
    }
}
