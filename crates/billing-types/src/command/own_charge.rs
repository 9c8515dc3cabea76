//! The two commands of an application that calls its payment provider itself. See
//! docs/internals/own-charge.md.

use serde::{Deserialize, Serialize};

use super::Command;
use crate::currency::Currency;
use crate::ids::{
    AmountMinor, CustomerId, DeclineCode, Detail, Evidence, FencingToken, HolderId, IdempotencyKey,
    InFlightMs, InvoiceId, ProviderId, Reference, RequestId, RetryInMs, TtlMs, ValidForMs,
};
use crate::release::{DUE_INVOICES, NEXT_CALLS, OWN_PAYMENTS, PROVEN_LOOK_UPS};

/// States an invoice if it is new, takes or checks its lease, and permits one request to the
/// provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginOwnCharge {
    pub invoice: InvoiceId,
    pub customer: CustomerId,
    pub total: AmountMinor,
    pub currency: Currency,
    /// What the caller will charge.
    pub amount: AmountMinor,
    /// Drawn at random for each Begin. It is also the id of the lease's implicit session.
    pub request: RequestId,
    /// The client has sent this request before, and has got no answer.
    pub is_repeat: bool,
    pub lease: OwnLease,
    pub times: OwnTimes,
}

/// A Begin whose caller says more about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginOwnAttempt {
    pub begin: BeginOwnCharge,
    pub caller: OwnCaller,
}

/// A Begin whose caller names its provider. See docs/internals/outages.md.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginAtProvider {
    pub attempt: BeginOwnAttempt,
    pub provider: ProviderId,
    /// Set by the leader.
    pub admission: Admission,
}

/// A Begin with all that its caller can say. The three older commands are parts of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginOwn {
    pub attempt: BeginOwnAttempt,
    pub provider: Option<ProviderId>,
    /// Set by the leader.
    pub admission: Admission,
    /// The caller charges what is due, if that is no more than [`BeginOwnCharge::amount`].
    pub is_at_most: bool,
}

/// Whether the leader lets a Begin open a new attempt. The log stores a variant by its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Admission {
    /// The provider has no outage.
    Open,
    /// This attempt is to show whether the outage is over.
    Probe,
    /// The caller may get a probe after this wait.
    Withheld { wait_ms: u64 },
}

/// What the caller of Begin sends, can look up and knows of its invoice. The default is a caller of release 6.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnCaller {
    /// It gives the provider the attempt's reference, and not its key.
    pub sends_reference: bool,
    pub has_look_up: bool,
    /// [`OwnTimes::in_flight`] is the caller's word, and no default.
    pub states_in_flight: bool,
    /// The application raises it with each change of the invoice.
    pub version: Option<u64>,
}

/// The lease under which an own charge runs. The log stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnLease {
    /// The command takes the lease. Without `ttl`, the ledger chooses one.
    New {
        holder: HolderId,
        ttl: Option<TtlMs>,
    },
    /// The caller has acquired the lease before.
    Held(FencingToken),
}

/// The times of an own attempt. Its first Begin fixes them, but a longer time in flight holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnTimes {
    /// How long after its permission a holder may send.
    pub send_window: ValidForMs,
    pub in_flight: InFlightMs,
    /// How long the provider honours an idempotency key. None: the attempt is sent once.
    pub keys_honoured: Option<ValidForMs>,
}

/// Reports the outcome of an own attempt. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishOwnCharge {
    pub key: IdempotencyKey,
    /// The token of the sender's permission. NONE: the sender has looked the attempt up.
    pub token: FencingToken,
    pub outcome: OwnOutcome,
}

/// The outcome of an own attempt. The log stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnOutcome {
    Charged(OwnPayment),
    Declined {
        code: DeclineCode,
        retry: OwnRetry,
    },
    /// No request has left the holder.
    NotSent {
        detail: Option<Detail>,
        retry_in: RetryInMs,
    },
    Unknown {
        detail: Option<Detail>,
    },
    /// A look-up has found no payment, and the sender confirms that this holder has stopped.
    NotCharged {
        stopped_holder: Detail,
        evidence: Evidence,
    },
    Pending(OwnPending),
    /// A decline that names its payment.
    Failed {
        payment: Reference,
        code: DeclineCode,
        retry: OwnRetry,
    },
    /// A pending payment that states its currency.
    PendingIn(OwnPending, Currency),
}

/// A payment that the provider has accepted, and not decided yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnPending {
    pub id: Reference,
    /// The time until its expected end.
    pub expected_in_ms: Option<u64>,
}

/// The payment of an own attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnPayment {
    /// None: the ledger derives an id from the attempt's key.
    pub id: Option<Reference>,
    /// None: the amount of the attempt.
    pub amount: Option<AmountMinor>,
    /// None: the currency of the invoice.
    pub currency: Option<Currency>,
}

/// When an attempt may follow a decline. The log stores a variant by its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnRetry {
    /// Until release 8: after a minute, which doubles with each decline.
    BackOff,
    After(RetryInMs),
    Never,
    /// After the next wait of [`crate::limits::OWN_DECLINE_WAITS_DAYS`].
    Schedule,
}

impl Command {
    /// Returns the Begin of an own charge, in whichever form the command has it.
    #[must_use]
    pub fn own_begin(&self) -> Option<(&BeginOwnCharge, OwnCaller)> {
        match self {
            Self::BeginOwnCharge(begin) => Some((begin, OwnCaller::default())),
            Self::BeginOwnAttempt(own) => Some((&own.begin, own.caller)),
            Self::BeginAtProvider(named) => Some((&named.attempt.begin, named.attempt.caller)),
            Self::BeginOwn(own) => Some((&own.attempt.begin, own.attempt.caller)),
            _ => None,
        }
    }

    /// Returns the provider of a Begin with the leader's decision, if its form has room for that.
    #[must_use]
    pub fn admission(&self) -> Option<(Option<&ProviderId>, Admission)> {
        match self {
            Self::BeginAtProvider(named) => Some((Some(&named.provider), named.admission)),
            Self::BeginOwn(own) => Some((own.provider.as_ref(), own.admission)),
            _ => None,
        }
    }

    /// Writes the leader's decision into a command that has an [`Command::admission`].
    #[must_use]
    pub fn with_admission(mut self, admission: Admission) -> Self {
        match &mut self {
            Self::BeginAtProvider(named) => named.admission = admission,
            Self::BeginOwn(own) => own.admission = admission,
            _ => {}
        }
        self
    }
}

impl BeginOwnCharge {
    /// Returns the token of the lease that the caller has acquired before, or NONE.
    #[must_use]
    pub fn token(&self) -> FencingToken {
        match self.lease {
            OwnLease::New { .. } => FencingToken::NONE,
            OwnLease::Held(token) => token,
        }
    }
}

impl OwnOutcome {
    /// Returns the first release that can read this outcome.
    #[must_use]
    pub fn min_release(&self) -> u32 {
        match self {
            Self::Declined { retry, .. } | Self::Failed { retry, .. }
                if *retry == OwnRetry::Schedule =>
            {
                DUE_INVOICES
            }
            Self::Charged(_)
            | Self::Declined { .. }
            | Self::NotSent { .. }
            | Self::Unknown { .. }
            | Self::NotCharged { .. } => 6,
            Self::Pending(_) => OWN_PAYMENTS,
            Self::Failed { .. } => NEXT_CALLS,
            Self::PendingIn(..) => PROVEN_LOOK_UPS,
        }
    }
}
