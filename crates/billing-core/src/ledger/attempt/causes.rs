//! Guesses the cause of a decline from its code. Gates before version 0.5 name no cause, and nor
//! does a program that calls `SettleCharge` itself.

use billing_leases::Attempt;
use billing_types::{DeclineCode, RefusalKind, UNKNOWN_CUSTOMER, UnpaidCause, refusal_kind};

/// Returns the type of the attempt's decline, or None if it has none.
pub(crate) fn decline_cause(attempt: &Attempt) -> Option<UnpaidCause> {
    let decline = attempt.decline.as_ref()?;
    Some(
        attempt
            .extension
            .cause
            .unwrap_or_else(|| cause_of_code(&decline.code, true)),
    )
}

/// Returns the cause that the gates of versions 0.1 to 0.4 have meant by this code. `counted`: the
/// attempt has used up a retry.
pub(crate) fn cause_of_code(code: &DeclineCode, counted: bool) -> UnpaidCause {
    match code.as_str() {
        "amount_not_chargeable"
        | "amount_too_large"
        | "amount_too_small"
        | "charge_exceeds_transaction_limit"
        | "charge_exceeds_weekly_limit"
        | "currency_not_supported"
        | "invalid_amount"
        | "invalid_charge_amount" => UnpaidCause::AmountRefused,
        "insufficient_funds" => UnpaidCause::LackOfFunds,
        "authentication_required" | "awaits_customer" => UnpaidCause::AuthenticationNeeded,
        "earlier_payments" => UnpaidCause::OtherPaymentRunning,
        "payment_method_detached" | "resource_missing" => UnpaidCause::NoMethod,
        UNKNOWN_CUSTOMER => UnpaidCause::UnknownCustomer,
        other => match refusal_kind(other, counted) {
            RefusalKind::Bank => UnpaidCause::Declined,
            RefusalKind::Account => UnpaidCause::AccountRefused,
            RefusalKind::Obstacle => UnpaidCause::Temporary,
            RefusalKind::Request if counted => UnpaidCause::RequestRefused,
            _ => UnpaidCause::Held,
        },
    }
}
