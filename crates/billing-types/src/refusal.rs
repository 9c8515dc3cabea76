//! Tells a bank's decline from other refusals by the stored code. No rule of the ledger depends on
//! it.

/// Codes with which the gate ends an attempt for a temporary reason.
const OBSTACLES: &[&str] = &[
    "amount_changed",
    "awaits_customer",
    "earlier_payments",
    "key_used",
    "not_connected",
    "not_prepared",
    "rate_limited",
];

/// Codes with which Stripe refuses every charge of the account.
const ACCOUNT: &[&str] = &[
    "account_invalid",
    "api_key_expired",
    "key_refused",
    "not_allowed_on_standard_account",
    "platform_account_required",
    "platform_api_key_expired",
    "progressive_onboarding_limit_exceeded",
    "secret_key_required",
    "testmode_charges_only",
    "tls_version_unsupported",
];

/// Beginnings of the other codes with which the gate or Stripe refuses before a bank is asked.
const NOT_BY_BANK: &[&str] = &[
    "amount_",
    "capability_",
    "charge_exceeds_",
    "charge_invalid_parameter",
    "country_",
    "customer_unknown",
    "email_invalid",
    "invalid_charge_amount",
    "invalid_request",
    "live_mode_test_card",
    "livemode_",
    "method_blocked",
    "missing",
    "parameter_",
    "payment_intent_incompatible_",
    "payment_intent_invalid_",
    "payment_intent_mandate_",
    "payment_intent_unexpected_",
    "payment_method_currency_",
    "payment_method_detached",
    "payment_method_invalid_",
    "payment_method_un",
    "rate_limit",
    "resource_",
    "sepa_unsupported_",
    "test_mode_live_card",
    "testmode_",
    "token_",
    "unknown_customer",
    "withdrawn",
];

/// Who or what has kept an attempt from charging.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RefusalKind {
    /// The customer's bank has declined.
    Bank,
    /// The provider or the gate does not accept the amount, the payer or a parameter.
    Request,
    /// The provider refuses the merchant's key or account.
    Account,
    /// A temporary problem, such as a rate limit or a lost connection. The same charge may succeed
    /// later.
    Obstacle,
}

/// Classifies a decline code that the ledger has stored. `counted`: the attempt has used up a
/// retry. An unknown code is `Bank` if it has, and `Request` otherwise.
pub fn refusal_kind(code: &str, counted: bool) -> RefusalKind {
    if ACCOUNT.contains(&code) {
        RefusalKind::Account
    } else if OBSTACLES.contains(&code) {
        RefusalKind::Obstacle
    } else if counted && !NOT_BY_BANK.iter().any(|start| code.starts_with(start)) {
        RefusalKind::Bank
    } else {
        RefusalKind::Request
    }
}
