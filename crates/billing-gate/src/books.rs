//! The provider's own record of its charges, which a reconciliation compares with the ledger.

use billing_core::{Currency, CustomerId, InvoiceId, ObjectId};

/// A charge that succeeded or still may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderCharge {
    pub id: ObjectId,
    /// The single-use object through which the charge was made.
    pub object: Option<ObjectId>,
    /// Unix seconds by the provider's clock.
    pub created: u64,
    /// From the metadata.
    pub invoice: Option<InvoiceId>,
    /// From the metadata.
    pub customer: Option<CustomerId>,
    /// From the metadata.
    pub idempotency_key: Option<Box<str>>,
    /// In ISO 4217's minor unit, before refunds.
    pub amount_minor: u64,
    pub refunded_minor: u64,
    pub currency: Currency,
    pub state: ChargeState,
}

impl ProviderCharge {
    /// The id under which a worker records the charge in the ledger.
    pub fn reference(&self) -> &str {
        self.object.as_ref().unwrap_or(&self.id).as_str()
    }

    /// Whether `reference` is the id of the charge or of its object. An operator may record either.
    pub fn has_reference(&self, reference: &str) -> bool {
        self.reference() == reference || self.id.as_str() == reference
    }
}

/// Where the money of a charge is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChargeState {
    /// The merchant has the money, or a part of it after a partial refund.
    Succeeded,
    /// A bank debit that is being processed, or an authorization that is not captured yet.
    Pending,
    /// Refunded in full.
    Refunded,
    /// The bank holds the money until a dispute is decided. The merchant may still win it back.
    DisputeOpen,
    /// The customer's bank took the money back: a chargeback, or a returned debit.
    Disputed,
}

impl ChargeState {
    /// Whether the money went back to the customer.
    pub fn is_returned(self) -> bool {
        matches!(self, ChargeState::Refunded | ChargeState::Disputed)
    }
}

/// Why the provider's charges could not be read.
#[derive(Debug, thiserror::Error)]
pub enum BooksError {
    #[error(
        "the provider `{0}` cannot list its charges: compare its own export with `billingctl invoice list --status PAID`"
    )]
    CannotList(String),
    #[error("the provider rejects the request for its charges: {0}")]
    Rejected(String),
    #[error("cannot read the provider's charges: {0}")]
    Unavailable(String),
}

/// One read of the provider's books.
#[derive(Clone, Debug)]
pub enum BooksQuery {
    Page(PageQuery),
    /// The charge with this id, or the newest charge of the object with this id.
    Charge(String),
    /// The disputes of a charge.
    Disputes(ObjectId),
}

/// Selects one page of the account's charges, newest first.
#[derive(Clone, Debug)]
pub struct PageQuery {
    /// Unix seconds by the provider's clock, inclusive.
    pub from: u64,
    /// Exclusive. None: charges of any time, also before `from`.
    pub until: Option<u64>,
    /// The last charge of the previous page.
    pub after: Option<ObjectId>,
    pub size: u32,
}

/// The answer to a `BooksQuery`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BooksAnswer {
    Charges(ChargesPage),
    Disputes {
        /// The state in which the disputes leave their charge.
        state: ChargeState,
        /// The sum of the lost disputes, in the provider's unit.
        lost: u64,
    },
    /// The provider does not accept the query. A repeat would get the same answer.
    Rejected(String),
}

/// Leaves out failed charges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChargesPage {
    pub charges: Vec<ProviderCharge>,
    /// Set if there is another page: the id and creation time of this page's last charge.
    pub more_after: Option<(ObjectId, u64)>,
}
