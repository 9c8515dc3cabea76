//! Gives a decline its type, by its codes. The codes are Stripe's, which other providers often
//! copy. See docs.stripe.com/declines/codes and docs.stripe.com/declines/network-codes.

use billing_types::UnpaidCause;

/// The card, bank account or wallet is stolen, lost or closed, or its holder has revoked the
/// consent.
pub(super) const CONDEMNING: &[&str] = &[
    "account_closed",
    "authorization_revoked",
    "bank_account_closed",
    "bank_account_invalid_details",
    "bank_ownership_changed",
    "debit_disputed",
    "debit_not_authorized",
    "india_recurring_payment_mandate_canceled",
    "invalid_account",
    "invalid_authorization",
    "invalid_billing_agreement",
    "lost_card",
    "lost_or_stolen_card",
    "no_account",
    "pickup_card",
    "recipient_deceased",
    "recurring_authorization_revoked",
    "revocation_of_all_authorizations",
    "revocation_of_authorization",
    "stolen_card",
    "stop_payment_order",
    "tokenized_account_number_deactivated",
];

const OF_AUTHENTICATION: &[&str] = &[
    "authentication_not_handled",
    "authentication_required",
    "mobile_device_authentication_required",
    "payment_intent_authentication_failure",
];

const OF_AMOUNT: &[&str] = &[
    "amount_not_chargeable",
    "amount_too_large",
    "amount_too_small",
    "charge_exceeds_transaction_limit",
    "charge_exceeds_weekly_limit",
    "currency_not_supported",
    "invalid_amount",
    "invalid_charge_amount",
    "partner_invalid_amount",
    "partner_invalid_currency",
];

const OF_FUNDS: &[&str] = &["insufficient_funds", "partner_insufficient_funds"];

/// Returns the type of a decline with these codes. None: no code says more than that the charge was
/// declined.
///
/// If the codes differ, a demand for 3-D Secure comes first, because it never condemns a method.
pub(super) fn cause_of_codes(codes: &[&str]) -> Option<UnpaidCause> {
    let causes = [
        (OF_AUTHENTICATION, UnpaidCause::AuthenticationNeeded),
        (CONDEMNING, UnpaidCause::MethodCondemned),
        (OF_AMOUNT, UnpaidCause::AmountRefused),
        (OF_FUNDS, UnpaidCause::LackOfFunds),
    ];
    causes
        .into_iter()
        .find(|(known, _)| codes.iter().any(|code| known.contains(code)))
        .map(|(_, cause)| cause)
}
