//! The types of declines and postponements. A gate chooses one, so that the ledger compares no
//! provider's code.

use serde::{Deserialize, Serialize};

/// Why a gate has not collected an invoice, in terms that fit every provider. The log stores a
/// variant by its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnpaidCause {
    /// The bank has declined for another reason than the next three.
    Declined,
    /// The bank has declined for lack of funds, so a lower amount may succeed.
    LackOfFunds,
    /// The bank wants the customer to confirm, as with 3-D Secure. The method itself is good.
    AuthenticationNeeded,
    /// The method is stolen, lost, closed or revoked.
    MethodCondemned,
    /// The amount or the currency is refused. That says nothing about the method.
    AmountRefused,
    /// The provider refuses another parameter, and no bank was asked.
    RequestRefused,
    NoMethod,
    UnknownCustomer,
    /// The gate has not sent the method, because of a lost dispute or an earlier condemnation.
    MethodBlocked,
    AccountRefused,
    /// A payment that this ledger has not started may still pay the invoice.
    OtherPaymentRunning,
    /// A passing problem, such as a rate limit or a lost connection.
    Temporary,
    /// A lasting problem of another kind, such as a row that cannot be charged.
    Held,
}

impl UnpaidCause {
    /// Whether the customer's bank was asked, and has declined the payment method.
    #[must_use]
    pub fn is_bank_decline(self) -> bool {
        matches!(
            self,
            Self::Declined | Self::LackOfFunds | Self::AuthenticationNeeded | Self::MethodCondemned
        )
    }

    /// Whether another payment method may succeed where this one has not.
    #[must_use]
    pub fn concerns_method(self) -> bool {
        match self {
            Self::Declined
            | Self::LackOfFunds
            | Self::AuthenticationNeeded
            | Self::MethodCondemned
            | Self::NoMethod
            | Self::UnknownCustomer
            | Self::MethodBlocked => true,
            Self::AmountRefused
            | Self::RequestRefused
            | Self::AccountRefused
            | Self::OtherPaymentRunning
            | Self::Temporary
            | Self::Held => false,
        }
    }
}
