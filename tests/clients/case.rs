//! The form of a case: its settings, and the steps that `play.rs` runs.

use billing_testkit::harness::own_charges::PaymentStatus;

use crate::proxy::{Loss, Method};

/// A story about one invoice and two instances of an application.
pub struct Case {
    pub name: &'static str,
    pub times: Times,
    pub steps: &'static [Step],
    /// The payments that the provider must have kept at the end, in cents.
    pub kept: &'static [i64],
}

impl Case {
    /// Whether the case breaks a node, so that no other case may run beside it.
    pub fn breaks_leader(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(step, Step::KillLeader | Step::FreezeLeader))
    }
}

/// The settings of a charge. Ben takes only the last two from his case, because they describe the
/// provider.
#[derive(Clone, Copy)]
pub struct Times {
    pub ttl_ms: u64,
    pub send_window_ms: u64,
    pub provider_timeout_ms: u64,
    pub in_flight_ms: u64,
    /// Zero: the provider has no idempotency keys.
    pub keys_honoured_ms: u64,
}

/// Longer than any wait of a step. So if a lease ends, a report has ended it.
pub const LONG: Times = Times {
    ttl_ms: 300_000,
    send_window_ms: 300_000,
    provider_timeout_ms: 300_000,
    in_flight_ms: 300_000,
    keys_honoured_ms: 0,
};

/// An instance of the application. It starts with its first command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Who {
    Ana,
    Ben,
}

/// How the provider ends the request that it holds.
#[derive(Clone, Copy, Debug)]
pub enum Reply {
    /// Names the payment of [`Step::Book`].
    Payment,
    Decline,
    ServerError,
    HangUp,
}

/// How the provider answers a look-up.
#[derive(Clone, Copy, Debug, Default)]
pub enum Search {
    #[default]
    Works,
    /// Shows no payment yet.
    Lags,
    /// Answers with status 500 and an empty list.
    Fails,
}

/// Something that the suite does or awaits. The provider charges each request at once, except that of
/// [`Step::Sends`] or [`Step::Race`].
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The instance calls `charge_once`, and must get this answer.
    Calls(Who, &'static str),
    /// The instance calls `charge_once`, and the case goes on meanwhile.
    Starts(Who),
    /// Likewise, until its function runs. The provider holds that request.
    Sends(Who),
    /// The running call must end with this answer.
    Answers(Who, &'static str),
    /// Both instances call at once. The provider holds the winner's request, and the other instance must
    /// answer `held` meanwhile.
    Race,
    /// The winner's call must end with this answer.
    WinnerAnswers(&'static str),
    /// The running call must end with an error or with `outcome_unknown`.
    GivesUp(Who),
    /// The running call must end with any answer but `paid`.
    Returns(Who),
    /// Later calls state this total and version.
    States(i64, u64),
    /// The instance reports the present status of the booked payment, as its webhook would.
    Reports(Who),
    Cancel(Who),
    Sigterm(Who),
    Exits(Who),
    Kill(Who),

    /// The provider makes a payment for the held request, or changes that payment's status.
    Book(PaymentStatus),
    Respond(Reply),
    /// The case fails if a faulty search gets no look-up.
    SetSearch(Search),

    /// Disturbs the instance's calls of this method at all nodes. The case fails if none is hit.
    Disturb(Who, Method, Loss),
    /// Waits until that fault has hit a call.
    Hit(Who),
    /// Ends that fault, and delivers the delayed replies.
    Mend(Who),
    /// The instance's first address will be a node of another ledger. Otherwise it is the leader.
    ForeignNodeFirst(Who),
    KillLeader,
    FreezeLeader,

    /// Waits until the invoice has this state.
    Ledger(&'static str),
    /// Waits until a Begin has got the invoice's first permission.
    Granted,
    /// Waits until no instance holds the invoice.
    LeaseIsOver,
    /// Waits until no lease, back-off or time in flight is left.
    WaitIsOver,
    /// Lets time pass in an instance, where the suite can observe nothing.
    PassMs(u64),
    /// The payment must not be one of the invoice's first attempt.
    FirstPermissionUnused,
    /// The invoice must be listed for a person.
    Listed,
    /// A person confirms that the holder has stopped, and has not charged.
    ConfirmNotCharged,
    /// A person allows a new attempt now.
    Retry,
}
