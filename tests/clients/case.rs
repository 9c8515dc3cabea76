//! The form of a case: its settings, and the steps that `play.rs` runs.

use billing_testkit::harness::own_charges::PaymentStatus;

use crate::month::Plan;
use crate::proxy::{Loss, Method};

/// A story about one invoice and two instances of an application, or about many invoices.
pub struct Case {
    pub name: &'static str,
    pub times: Times,
    pub steps: &'static [Step],
    /// The payments that the provider must have kept at the end, in cents. With many invoices: of
    /// each.
    pub kept: &'static [i64],
}

impl Case {
    /// Whether the case breaks or loads the nodes, so that no other case may run beside it.
    pub fn runs_alone(&self) -> bool {
        self.loads_machine()
            || self.has(|step| matches!(step, Step::KillLeader | Step::FreezeLeader))
    }

    /// Whether one client's run of it keeps the machine busy.
    pub fn loads_machine(&self) -> bool {
        self.is_burst() || self.month().is_some()
    }

    pub fn month(&self) -> Option<&'static Plan> {
        match self.steps {
            [Step::Month(plan)] => Some(plan),
            _ => None,
        }
    }

    pub fn is_burst(&self) -> bool {
        self.has(|step| matches!(step, Step::Burst(_)))
    }

    /// Whether the case has a provider of its own. No other case then proves its look-up, or pauses
    /// it with unknown outcomes.
    pub fn names_provider(&self) -> bool {
        !self.has(|step| matches!(step, Step::NoProviderName))
    }

    pub fn has_outage(&self) -> bool {
        self.has(|step| matches!(step, Step::ProviderIsDown(true)))
    }

    /// Whether the provider charges twice by itself, so that the invoice must end with a person.
    pub fn has_hidden_resend(&self) -> bool {
        self.has(|step| matches!(step, Step::BookAgain))
    }

    pub fn has_huge_id(&self) -> bool {
        self.has(|step| matches!(step, Step::RefusesHugeId(_)))
    }

    pub fn has_many_invoices(&self) -> bool {
        self.loads_machine() || self.has_outage()
    }

    /// Whether a user's own adapter runs it only with `--optional`.
    pub fn is_optional(&self) -> bool {
        self.has_many_invoices()
            || self.has_huge_id()
            || self.has(|step| {
                matches!(
                    step,
                    Step::KeepConnections | Step::AtMost(_) | Step::States(0, _)
                )
            })
    }

    /// Whether it runs only with `--long`.
    pub fn is_long(&self) -> bool {
        if let Some(plan) = self.month() {
            return plan.is_long;
        }
        self.is_burst() && self.has(|step| matches!(step, Step::SlowDisks | Step::FreezeLeader))
    }

    fn has(&self, is_wanted: impl Fn(&Step) -> bool) -> bool {
        self.steps.iter().any(is_wanted)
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
    /// Also names that payment, if there is one.
    Decline,
    ServerError,
    HangUp,
    /// A status that the adapter does not know, so that its function raises an exception.
    Unexpected,
}

/// How the provider answers a look-up.
#[derive(Clone, Copy, Debug, Default)]
pub enum Search {
    #[default]
    Works,
    /// Shows no payment yet.
    Lags,
    /// Shows no payment ever, as a search in the wrong account does.
    Blind,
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
    /// The instance pays another invoice. A look-up that works proves itself by that payment.
    ChargesAnother(Who),
    /// The instance calls `charge_once` with an id of a megabyte. It must answer with an error, and
    /// send no Begin. Needs [`Step::CountRequests`].
    RefusesHugeId(Who),
    /// The instance calls `charge_once` again and again, until the invoice is listed for a person.
    CallsUntilListed(Who),
    /// Later calls state this total and version.
    States(i64, u64),
    /// Later calls pass this `at_most_minor`.
    AtMost(i64),
    /// The instance reports the present status of the booked payment, as its webhook would.
    Reports(Who),
    Cancel(Who),
    Sigterm(Who),
    Exits(Who),
    Kill(Who),
    /// The instance calls `charge_once` for many invoices at once, and the case goes on meanwhile.
    Burst(Who),
    /// All calls of that burst must return `paid`.
    BurstIsPaid(Who),
    /// The instance calls `charge_once` for 20 invoices, one after the other. The provider must get
    /// only ten requests and the probes, and the other calls must answer `paused`.
    RunIsPaused(Who),
    /// The instance calls for those invoices again and again, until each is paid.
    RunIsPaid(Who),
    /// Instances with Ana's times collect a month of invoices by `run`. Must be the only step.
    Month(&'static Plan),

    /// The provider makes a payment for the held request, or changes that payment's status.
    Book(PaymentStatus),
    /// The provider makes a second payment for the held request, as if an HTTP library had sent it
    /// again.
    BookAgain,
    /// The provider has a payment of the invoice from the shop's checkout, without a reference.
    BookCheckout,
    /// The provider has a payment of the attempt with this number, which the ledger has lost in a
    /// rollback. The case fails if a request has its reference.
    BookLost(u32, PaymentStatus),
    Respond(Reply),
    /// The calls name no provider. All such cases count as one provider, so together they must leave
    /// fewer than the ten unknown outcomes that can pause it.
    NoProviderName,
    /// The case fails if a faulty search gets no look-up.
    SetSearch(Search),
    /// While it is down, the provider answers each charge with status 503, and charges nothing.
    ProviderIsDown(bool),
    /// The provider keeps its connections alive. Otherwise it closes each after one response.
    KeepConnections,
    /// The provider must have got this many requests to charge, after any [`Step::ChargesAnother`].
    ProviderRequests(usize),
    /// The provider charges each request, but keeps its response until [`Step::SendResponses`].
    DelayResponses,
    /// Waits until the provider keeps a response.
    ResponseIsDelayed,
    /// It must keep no more responses than a client may have sends and look-ups at once.
    FewResponsesAreDelayed,
    SendResponses,

    /// Disturbs the instance's calls of this method at all nodes. The case fails if none is hit.
    Disturb(Who, Method, Loss),
    /// Waits until that fault has hit a call.
    Hit(Who),
    /// Ends that fault, and delivers the delayed replies.
    Mend(Who),
    /// The instance's first address will be a node of another ledger. Otherwise it is the leader.
    ForeignNodeFirst(Who),
    /// The instance will use only that other ledger.
    UsesForeignLedger(Who),
    /// Counts the instance's Begins and reports at all nodes.
    CountRequests(Who),
    /// That count must be within the budget of copies.
    FewRequests(Who),
    KillLeader,
    FreezeLeader,
    /// Each sync of a node's disk takes 500 ms.
    SlowDisks,

    /// Waits until the invoice has this state.
    Ledger(&'static str),
    /// The suite answers the first look-up, so that an instance's first Begin gets the permission.
    LookUpIsAnswered,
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
    /// The application records a credit note of this amount.
    CreditNote(i64),
}
