//! An attempt, and what follows from its fields. Changes nothing: `slot.rs` does.
//!
//! A *gate* is the library with which a worker calls the payment provider.

mod host_fields;
mod own;
mod proof;

use std::sync::Arc;

use billing_types::extension::AttemptExtension;
use billing_types::{
    AttemptNumber, AttemptState, ClusterTime, DeclineCode, FencingToken, Terms, WallTime, rule,
};
use serde::{Deserialize, Serialize};

pub use host_fields::HostFields;
pub use proof::Proof;

/// One try to charge an invoice. Its number is part of its idempotency key. Only its
/// [`crate::Slot`] can change a stored one.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Attempt {
    pub number: AttemptNumber,
    pub state: AttemptState,
    pub opened_by: FencingToken,
    /// The token of its newest holder.
    pub token: FencingToken,
    /// More than one request may have been sent, because a holder has continued the attempt.
    pub taken_over: bool,
    /// None: known only from a reported charge. Such an attempt is never open.
    pub terms: Option<Arc<Terms>>,
    /// No gate may send the key after this time, or after `not_after_wall`.
    pub not_after: ClusterTime,
    pub not_after_wall: WallTime,
    pub decline: Option<Decline>,
    /// Why the attempt has ended. None while it is unresolved.
    pub proof: Option<Proof>,
    /// Not serialized with the slot: the host must save these fields, and give them back with
    /// [`crate::Slot::load_extension`].
    #[serde(skip)]
    pub extension: AttemptExtension,
}

/// A provider's refusal to charge.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Decline {
    pub code: DeclineCode,
    pub retryable: bool,
}

impl Attempt {
    /// Creates an attempt that has had no holder.
    pub(crate) fn new(number: AttemptNumber, state: AttemptState) -> Self {
        Self {
            number,
            state,
            opened_by: FencingToken::NONE,
            token: FencingToken::NONE,
            taken_over: false,
            terms: None,
            not_after: ClusterTime::default(),
            not_after_wall: WallTime::default(),
            decline: None,
            proof: None,
            extension: AttemptExtension::default(),
        }
    }

    /// Whether the ledger still lacks proof that the attempt did or did not charge the customer.
    pub fn is_unresolved(&self) -> bool {
        match self.state {
            AttemptState::Open | AttemptState::Closing | AttemptState::Withdrawn => true,
            AttemptState::Settled | AttemptState::Declined | AttemptState::Cancelled => false,
        }
    }

    /// Returns the longest time from sending a request until the provider shows its effect.
    pub fn in_flight_ms(&self) -> u64 {
        self.terms
            .as_ref()
            .map_or(0, |terms| terms.in_flight_max.get())
    }

    /// Whether the provider repeats a decline for every request with this key.
    pub fn keeps_declines(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.sticky)
    }

    /// Whether the provider can be asked if this attempt has charged the customer.
    pub fn can_look_up(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.can_look_up)
    }

    /// Returns the cluster time after which no request that was sent in time can take effect.
    pub fn in_flight_until(&self) -> ClusterTime {
        self.not_after.plus(self.in_flight_ms())
    }

    /// Like [`Attempt::in_flight_until`], in wall time.
    pub fn in_flight_until_wall(&self) -> WallTime {
        self.not_after_wall.plus(self.in_flight_ms())
    }

    /// Whether a look-up that finds no payment proves that the attempt did not charge. It does if
    /// its lease was granted after the last request could take effect, by both clocks.
    pub fn look_up_counts(&self, granted_at: ClusterTime, granted_wall: WallTime) -> bool {
        self.can_look_up()
            && granted_at > self.in_flight_until()
            && granted_wall > self.in_flight_until_wall()
    }

    /// Returns how long a gate may still send the key, by the stricter of the two clocks. Returns 0
    /// unless the attempt is open.
    pub fn send_within_ms(&self, now: ClusterTime, wall: WallTime) -> u64 {
        match self.state {
            AttemptState::Open if !rule!(WallClockLimitsKeyToo) => now.ms_until(self.not_after),
            AttemptState::Withdrawn if !rule!(WithdrawnAttemptNeverSent) => {
                now.ms_until(self.not_after)
            }
            AttemptState::Open => now
                .ms_until(self.not_after)
                .min(wall.ms_until(self.not_after_wall)),
            AttemptState::Closing
            | AttemptState::Settled
            | AttemptState::Declined
            | AttemptState::Cancelled
            | AttemptState::Withdrawn => 0,
        }
    }

    /// Returns how long a holder may send its request.
    pub fn send_window_ms(&self) -> u64 {
        self.terms.as_ref().map_or(0, |terms| terms.valid_for.get())
    }

    /// Whether the customer confirms this attempt's payment, and no worker does.
    pub fn is_by_customer(&self) -> bool {
        self.extension.by_customer.is_some()
    }
}
