//! The evidence that ends an attempt, and when it is sufficient. Silence and time-outs are none.

use billing_types::{
    AttemptState, ClusterTime, Evidence, FencingToken, Finality, ObjectId, Reference, WallTime,
    rule,
};
use serde::{Deserialize, Serialize};

use super::Attempt;

/// The evidence with which an attempt ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Proof {
    /// The provider has this payment.
    Charged { reference: Reference },
    /// The provider has declined, and no other request with the key can succeed.
    Declined {
        finality: Finality,
        object: Option<ObjectId>,
    },
    /// A worker's look-up under a lease that was granted at this time has found no payment.
    LookedUp {
        granted_at: ClusterTime,
        granted_wall: WallTime,
    },
    /// The provider has cancelled the only object through which the attempt could charge.
    ObjectCancelled { object: ObjectId },
    /// An operator has found that nothing was charged.
    Person { at: ClusterTime, evidence: Evidence },
    /// An operator has struck the payment of this attempt.
    Struck {
        reference: Reference,
        evidence: Evidence,
    },
    /// The pending payment of an own attempt has failed.
    PaymentFailed { payment: Reference },
    /// The look-up of an own attempt began after this time, and has found no payment.
    NoPayment { asked_at: ClusterTime },
}

impl Proof {
    /// Returns the state of an attempt that this proof ends.
    pub(crate) fn state(&self) -> AttemptState {
        match self {
            Self::Charged { .. } => AttemptState::Settled,
            Self::Declined { .. } | Self::PaymentFailed { .. } => AttemptState::Declined,
            Self::LookedUp { .. }
            | Self::ObjectCancelled { .. }
            | Self::Person { .. }
            | Self::Struck { .. }
            | Self::NoPayment { .. } => AttemptState::Cancelled,
        }
    }
}

impl Attempt {
    /// Whether the attempt confirms the holder's reason why the decline is final.
    pub fn decline_is_final(
        &self,
        finality: Finality,
        token: FencingToken,
        object_recorded: bool,
    ) -> bool {
        match finality {
            Finality::None => false,
            Finality::Sticky => self.keeps_declines(),
            Finality::SoleSend => {
                self.state != AttemptState::Closing
                    && self.opened_by == token
                    && self.has_one_known_request()
            }
            // The object can be confirmed again by the next attempt, or by a request that is still
            // in flight. For a withdrawn invoice only its cancellation ends that.
            Finality::Object => object_recorded && self.state != AttemptState::Withdrawn,
            Finality::NoObject if !rule!(NoObjectComparedWithLedger) => true,
            Finality::NoObject => !object_recorded && self.state != AttemptState::Closing,
        }
    }

    /// Whether one holder has had the attempt, and has not reported an unknown outcome.
    fn has_one_known_request(&self) -> bool {
        !self.taken_over && self.own().is_none_or(|own| !own.was_unknown)
    }

    /// Whether the attempt is unresolved and has no proof, or has ended with a sufficient one.
    ///
    /// Every build withholds an invoice's further attempts if this is false. So it may read only
    /// facts that no later event turns against a proof, and must hold for every release's records.
    /// For example, the end of a key's life may be removed after `PaymentFailed` has relied on it.
    pub fn fits_its_proof(&self) -> bool {
        let Some(proof) = &self.proof else {
            return self.is_unresolved() && self.terms.is_some();
        };
        let is_sufficient = match proof {
            Proof::Declined { finality, object } => match finality {
                Finality::None => false,
                Finality::Sticky => self.keeps_declines(),
                Finality::SoleSend => self.has_one_known_request(),
                Finality::Object => object.is_some(),
                Finality::NoObject => object.is_none(),
            },
            Proof::LookedUp {
                granted_at,
                granted_wall,
            } => self.look_up_counts(*granted_at, *granted_wall),
            Proof::Person { at, .. } => *at >= self.in_flight_until(),
            Proof::NoPayment { asked_at } => {
                *asked_at >= self.in_flight_until() && self.have_holders_ended()
            }
            Proof::Charged { .. }
            | Proof::ObjectCancelled { .. }
            | Proof::Struck { .. }
            | Proof::PaymentFailed { .. } => true,
        };
        is_sufficient && self.state == proof.state()
    }

    /// Whether the attempt has had a payment, even if that no longer counts.
    pub fn has_had_payment(&self) -> bool {
        matches!(
            self.proof,
            Some(Proof::Charged { .. } | Proof::Struck { .. })
        )
    }
}
