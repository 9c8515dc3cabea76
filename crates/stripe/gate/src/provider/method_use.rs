//! What a listed charge shows about its payment method.

use billing_types::{DeclineCode, ObjectId};

/// One charge of a payment method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MethodUse {
    /// The id of the charge, never that of its object.
    pub charge: ObjectId,
    /// The provider's id of the payment method.
    pub method: String,
    pub mandate: Option<String>,
    /// Unix seconds by the provider's clock.
    pub created: u64,
    pub result: UseResult,
}

/// What has become of a charge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UseResult {
    Pending,
    Succeeded,
    /// It has succeeded, and has a dispute or an inquiry. A list does not show how that has ended.
    Disputed,
    Declined,
    /// It was declined with this code, which says that the method is stolen, lost, closed or
    /// revoked.
    Condemned(DeclineCode),
}
