//! The test cards and test payment methods of Stripe's testing page, and how each one behaves.

use crate::error::ApiError;

/// A decline by a card issuer or a bank, with the fields that Stripe documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decline {
    pub code: &'static str,
    pub decline_code: Option<&'static str>,
    /// Stripe's advice: `try_again_later`, `do_not_try_again` or `confirm_card_data`.
    pub advice_code: Option<&'static str>,
    /// The issuer's or the bank's own code.
    pub network_decline_code: Option<&'static str>,
    /// The card scheme's own advice.
    pub network_advice_code: Option<&'static str>,
    pub param: Option<&'static str>,
    pub message: &'static str,
}

impl Decline {
    /// Returns the 402 `card_error` with the codes of this decline.
    pub fn error(&self) -> ApiError {
        ApiError::card(self.code, self.decline_code, self.message)
            .with("advice_code", self.advice_code)
            .with("network_decline_code", self.network_decline_code)
            .with("network_advice_code", self.network_advice_code)
            .with("param", self.param)
    }
}

/// The result of confirming a payment with this method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MethodBehaviour {
    Succeeds,
    Declines(Decline),
    /// The customer must authenticate first (3D Secure). Off session, the payment is declined.
    /// `then` follows after a successful authentication.
    RequiresAction {
        then: &'static MethodBehaviour,
    },
    /// A bank debit: it is `processing` first, and then succeeds, fails, or stays `processing`
    /// forever.
    Processes(DebitEnding),
    /// The customer gets instructions for a bank transfer, which never expire.
    AwaitsTransfer,
    /// The method was removed from its customer, and cannot be used again.
    Detached,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DebitEnding {
    Succeeds,
    Fails(Decline),
    Never,
}

/// The fixed properties of a payment method.
#[derive(Clone, Copy, Debug)]
pub struct MethodTraits {
    pub brand: &'static str,
    pub last4: &'static str,
    /// Stripe's `type`.
    pub kind: &'static str,
    /// Attaching it to a customer is declined.
    pub attach_declines: bool,
    pub behaviour: MethodBehaviour,
}

const TRY_AGAIN_LATER: Option<&str> = Some("try_again_later");
const DO_NOT_TRY_AGAIN: Option<&str> = Some("do_not_try_again");
const CONFIRM_CARD_DATA: Option<&str> = Some("confirm_card_data");

// Stripe lists these network codes for Visa with the same meaning.
const GENERIC: Decline = Decline {
    code: "card_declined",
    decline_code: Some("generic_decline"),
    advice_code: TRY_AGAIN_LATER,
    network_decline_code: Some("01"),
    network_advice_code: None,
    param: None,
    message: "Your card was declined.",
};
const INSUFFICIENT: Decline = Decline {
    decline_code: Some("insufficient_funds"),
    network_decline_code: Some("51"),
    message: "Your card has insufficient funds. Use a different payment method to complete this purchase.",
    ..GENERIC
};
const LOST: Decline = Decline {
    decline_code: Some("lost_card"),
    advice_code: DO_NOT_TRY_AGAIN,
    network_decline_code: Some("41"),
    ..GENERIC
};
const STOLEN: Decline = Decline {
    decline_code: Some("stolen_card"),
    network_decline_code: Some("43"),
    ..LOST
};
const VELOCITY: Decline = Decline {
    decline_code: Some("card_velocity_exceeded"),
    advice_code: None,
    network_decline_code: Some("65"),
    message: "Your card's balance, credit limit, or transaction amount limit was exceeded. Contact your card issuer.",
    ..GENERIC
};
const EXPIRED: Decline = Decline {
    code: "expired_card",
    decline_code: Some("expired_card"),
    advice_code: CONFIRM_CARD_DATA,
    network_decline_code: Some("54"),
    network_advice_code: Some("03"),
    param: Some("exp_month"),
    message: "Your card has expired.",
};
const CVC: Decline = Decline {
    code: "incorrect_cvc",
    decline_code: Some("incorrect_cvc"),
    advice_code: CONFIRM_CARD_DATA,
    network_decline_code: Some("N7"),
    param: Some("cvc"),
    message: "Your card's security code is incorrect.",
    ..GENERIC
};
const ZIP: Decline = Decline {
    code: "incorrect_zip",
    param: Some("address_zip"),
    message: "The postal code does not fit your card.",
    ..AUTHENTICATION_FAILED
};
const FRAUDULENT: Decline = Decline {
    decline_code: Some("fraudulent"),
    advice_code: None,
    network_decline_code: None,
    ..GENERIC
};
const PROCESSING_ERROR: Decline = Decline {
    code: "processing_error",
    decline_code: Some("processing_error"),
    network_decline_code: None,
    message: "The card couldn't be processed. Try the payment again. If it still fails, contact your card issuer.",
    ..GENERIC
};

// Returned bank debits. `code` and `message` are those of Stripe's page on error codes. The decline
// code belongs to the bank's return code (such as R01) on Stripe's page on network codes.
pub const BANK_FUNDS: Decline = Decline {
    code: "insufficient_funds",
    decline_code: Some("insufficient_funds"),
    advice_code: None,
    network_decline_code: Some("R01"),
    network_advice_code: None,
    param: None,
    message: "The customer's account has insufficient funds to cover this payment.",
};
const BANK_CLOSED: Decline = Decline {
    code: "account_closed",
    decline_code: Some("bank_account_closed"),
    network_decline_code: Some("R02"),
    message: "The customer's bank account has been closed.",
    ..BANK_FUNDS
};
const BANK_NO_ACCOUNT: Decline = Decline {
    code: "no_account",
    decline_code: Some("bank_account_invalid_details"),
    network_decline_code: Some("R03"),
    message: "The bank account could not be located.",
    ..BANK_FUNDS
};
const BANK_NOT_AUTHORIZED: Decline = Decline {
    code: "debit_not_authorized",
    decline_code: Some("debit_not_authorized"),
    network_decline_code: Some("R10"),
    message: "The customer has notified their bank that this payment was unauthorized.",
    ..BANK_FUNDS
};

/// The decline of an off-session payment that needs authentication.
pub const AUTHENTICATION_REQUIRED: Decline = Decline {
    code: "authentication_required",
    decline_code: Some("authentication_required"),
    advice_code: None,
    network_decline_code: Some("1A"),
    network_advice_code: None,
    param: None,
    message: "Your card was declined. This transaction requires authentication.",
};
/// The customer failed the authentication.
pub const AUTHENTICATION_FAILED: Decline = Decline {
    code: "payment_intent_authentication_failure",
    decline_code: None,
    network_decline_code: None,
    message: "The provided PaymentMethod has failed authentication.",
    ..AUTHENTICATION_REQUIRED
};
/// The decline of a payment with `mandate=mandate_canceled`.
pub const MANDATE_CANCELED: Decline = Decline {
    code: "india_recurring_payment_mandate_canceled",
    message: "The cardholder has canceled this mandate.",
    ..AUTHENTICATION_FAILED
};
/// The decline that `decline_share` causes.
pub const INJECTED: Decline = GENERIC;

const DEBITS: MethodBehaviour = MethodBehaviour::Processes(DebitEnding::Succeeds);
const CHALLENGED: MethodBehaviour = MethodBehaviour::RequiresAction {
    then: &MethodBehaviour::Succeeds,
};
const CHALLENGED_WITHOUT_FUNDS: MethodBehaviour = MethodBehaviour::RequiresAction {
    then: &MethodBehaviour::Declines(INSUFFICIENT),
};

const fn card(
    brand: &'static str,
    last4: &'static str,
    behaviour: MethodBehaviour,
) -> MethodTraits {
    MethodTraits {
        brand,
        last4,
        kind: "card",
        attach_declines: false,
        behaviour,
    }
}

const fn declining(last4: &'static str, decline: Decline) -> MethodTraits {
    MethodTraits {
        attach_declines: true,
        ..card("visa", last4, MethodBehaviour::Declines(decline))
    }
}

const fn bank(ending: DebitEnding) -> MethodTraits {
    other("us_bank_account", MethodBehaviour::Processes(ending))
}

const fn other(kind: &'static str, behaviour: MethodBehaviour) -> MethodTraits {
    MethodTraits {
        kind,
        ..card("STRIPE TEST BANK", "6789", behaviour)
    }
}

/// Stripe's test card numbers, each with the name of the test card that behaves the same.
const NUMBERS: &[(&str, &str)] = &[
    ("4242424242424242", "visa"),
    ("4000056655665556", "debit"),
    ("5555555555554444", "mastercard"),
    ("378282246310005", "amex"),
    ("4000000000000002", "chargeDeclined"),
    ("4000000000009995", "chargeDeclinedInsufficientFunds"),
    ("4000000000009987", "chargeDeclinedLostCard"),
    ("4000000000009979", "chargeDeclinedStolenCard"),
    ("4000000000006975", "chargeDeclinedVelocityLimitExceeded"),
    ("4000000000000069", "chargeDeclinedExpiredCard"),
    ("4000000000000127", "chargeDeclinedIncorrectCvc"),
    ("4000000000000119", "chargeDeclinedProcessingError"),
    ("4100000000000019", "radarBlock"),
    ("4000000000000341", "chargeCustomerFail"),
    ("4000002500003155", "authenticationRequiredOnSetup"),
    ("4000002760003184", "authenticationRequired"),
    (
        "4000008260003178",
        "authenticationRequiredChargeDeclinedInsufficientFunds",
    ),
];

/// `name`: what follows `pm_card_` or `tok_`.
fn test_card(name: &str) -> Option<MethodTraits> {
    // Stripe accepts both spellings, with and without the brand.
    Some(match name.trim_prefix("visa_") {
        "visa" => card("visa", "4242", MethodBehaviour::Succeeds),
        "debit" => card("visa", "5556", MethodBehaviour::Succeeds),
        "mastercard" => card("mastercard", "4444", MethodBehaviour::Succeeds),
        "amex" => card("amex", "0005", MethodBehaviour::Succeeds),
        "chargeDeclined" => declining("0002", GENERIC),
        "chargeDeclinedInsufficientFunds" => declining("9995", INSUFFICIENT),
        "chargeDeclinedLostCard" => declining("9987", LOST),
        "chargeDeclinedStolenCard" => declining("9979", STOLEN),
        "chargeDeclinedVelocityLimitExceeded" => declining("6975", VELOCITY),
        "chargeDeclinedExpiredCard" => declining("0069", EXPIRED),
        "chargeDeclinedIncorrectCvc" => declining("0127", CVC),
        "chargeDeclinedProcessingError" => declining("0119", PROCESSING_ERROR),
        "radarBlock" => declining("0019", FRAUDULENT),
        // Can be attached, and is declined when charged.
        "chargeCustomerFail" => card("visa", "0341", MethodBehaviour::Declines(GENERIC)),
        "authenticationRequiredOnSetup" => card("visa", "3155", CHALLENGED),
        "authenticationRequired" => card("visa", "3184", CHALLENGED),
        "authenticationRequiredChargeDeclinedInsufficientFunds" => {
            card("visa", "3178", CHALLENGED_WITHOUT_FUNDS)
        }
        _ => return None,
    })
}

/// The properties of a test payment method or token, such as `pm_card_visa` or `tok_visa`. `None`
/// if there is no such name.
pub fn by_name(name: &str) -> Option<MethodTraits> {
    if let Some(name) = name.strip_prefix("pm_card_").or(name.strip_prefix("tok_")) {
        return test_card(name);
    }
    Some(match name {
        "pm_usBankAccount" | "pm_usBankAccount_success" => bank(DebitEnding::Succeeds),
        "pm_usBankAccount_insufficientFunds" => bank(DebitEnding::Fails(BANK_FUNDS)),
        "pm_usBankAccount_accountClosed" => bank(DebitEnding::Fails(BANK_CLOSED)),
        "pm_usBankAccount_noAccount" => bank(DebitEnding::Fails(BANK_NO_ACCOUNT)),
        "pm_usBankAccount_debitNotAuthorized" => bank(DebitEnding::Fails(BANK_NOT_AUTHORIZED)),
        "pm_usBankAccount_processing" => bank(DebitEnding::Never),
        // These names are the sandbox's own.
        "pm_sandbox_paypal" => other("paypal", MethodBehaviour::Succeeds),
        "pm_sandbox_acssDebit" => other("acss_debit", DEBITS),
        "pm_sandbox_sepaDebit" => other("sepa_debit", DEBITS),
        "pm_sandbox_indianCard" => card("visa", "0123", DEBITS),
        "pm_sandbox_incorrectZip" => declining("0036", ZIP),
        "pm_sandbox_detached" => card("visa", "4242", MethodBehaviour::Detached),
        "pm_sandbox_bankTransfer" => other("customer_balance", MethodBehaviour::AwaitsTransfer),
        _ => return None,
    })
}

/// The properties of a card number. Like Stripe, refuses numbers with a wrong check digit, and
/// numbers that are not test cards.
pub fn by_number(number: &str) -> Result<MethodTraits, ApiError> {
    let digits = number.replace([' ', '-'], "");
    let known = NUMBERS.iter().find(|(known, _)| *known == digits);
    match known.and_then(|(_, name)| test_card(name)) {
        Some(traits) => Ok(traits),
        None if !passes_luhn(&digits) => Err(ApiError::card(
            "incorrect_number",
            None,
            "Your card number is incorrect.",
        )),
        None => Err(ApiError::card(
            "card_declined",
            Some("test_mode_live_card"),
            "Your card was declined. Your request was in test mode, but used a non test card.",
        )),
    }
}

/// The Luhn check of card numbers.
fn passes_luhn(digits: &str) -> bool {
    let mut sum = 0;
    for (position, letter) in digits.chars().rev().enumerate() {
        let Some(digit) = letter.to_digit(10) else {
            return false;
        };
        sum += match (position % 2, digit) {
            (0, digit) => digit,
            (_, digit) if digit * 2 > 9 => digit * 2 - 9,
            (_, digit) => digit * 2,
        };
    }
    (12..=19).contains(&digits.len()) && sum % 10 == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_card_has_a_valid_number_and_is_found_by_number_and_name() {
        for (number, name) in NUMBERS {
            assert!(passes_luhn(number), "{number}");
            let last4 = &number[number.len() - 4..];
            assert_eq!(by_number(number).expect(number).last4, last4);
            for prefix in ["pm_card_", "pm_card_visa_", "tok_"] {
                let named = by_name(&format!("{prefix}{name}"));
                assert_eq!(named.expect(name).last4, last4);
            }
        }
    }

    #[test]
    fn mistyped_numbers_and_real_cards_get_different_errors() {
        let error = |number| by_number(number).expect_err(number).to_json()["error"].take();
        assert_eq!(error("4242424242424241")["code"], "incorrect_number");
        let real = error("4111111111111111");
        assert_eq!(real["decline_code"], "test_mode_live_card");
        assert!(by_name("pm_card_nobody").is_none());
    }
}
