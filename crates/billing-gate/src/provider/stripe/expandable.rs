//! A related object in Stripe's responses, which may be only an id. What the response does not show
//! is unknown, and never counts as false.

use serde::Deserialize;

/// Stripe shows a related object by its id, or whole if the request expanded it.
#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum Expandable<T> {
    Id(String),
    Whole(T),
}

/// Whether a charge's money has gone back to the customer, or still may.
#[derive(Deserialize)]
pub(super) struct ChargeFlags {
    #[serde(default)]
    id: String,
    refunded: Option<bool>,
    disputed: Option<bool>,
}

impl Expandable<ChargeFlags> {
    pub fn id(&self) -> &str {
        match self {
            Expandable::Id(id) | Expandable::Whole(ChargeFlags { id, .. }) => id,
        }
    }

    /// None: the response does not say.
    pub fn refunded(&self) -> Option<bool> {
        match self {
            Expandable::Id(_) => None,
            Expandable::Whole(charge) => charge.refunded,
        }
    }

    /// False only if the response shows that the charge is not disputed.
    pub fn may_be_disputed(&self) -> bool {
        match self {
            Expandable::Id(_) => true,
            Expandable::Whole(charge) => charge.disputed != Some(false),
        }
    }
}
