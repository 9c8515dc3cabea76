//! What a node has seen of the own charges at one provider.

use std::collections::{BTreeMap, VecDeque};

use super::outage::Outage;
use super::unanswered::OpenTickets;
use crate::command::OwnOutcome;
use crate::ids::WallTime;
use crate::limits::DAY_MS;
use crate::own_charge::OwnChargeState;

/// The outcomes that say whether most charges fail: the newest ones, for as long as a person may
/// take to look at a nightly run.
const RECENT_MAX: usize = 100;
const RECENT_MS: u64 = DAY_MS;
const RECENT_MIN: usize = 10;
/// An outage begins once this many of the recent requests have an unknown outcome, and they are at
/// least one in [`UNKNOWN_SHARE`].
const UNKNOWN_MIN: usize = 10;
const UNKNOWN_SHARE: usize = 5;
/// An outage is shown for this long after its last refusal. Without callers, no probe can end it.
const WITHHELD_SHOWN_MS: u64 = 3_600_000;

/// What a holder has reported of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Charged,
    Pending,
    Declined,
    NotSent,
    Unknown,
}

impl Outcome {
    pub const ALL: [Self; 5] = [
        Self::Charged,
        Self::Pending,
        Self::Declined,
        Self::NotSent,
        Self::Unknown,
    ];

    /// None: only a look-up has this outcome.
    pub(super) fn of(outcome: &OwnOutcome) -> Option<Self> {
        match outcome {
            OwnOutcome::Charged(_) => Some(Self::Charged),
            OwnOutcome::Pending(_) | OwnOutcome::PendingIn(..) => Some(Self::Pending),
            OwnOutcome::Declined { .. } | OwnOutcome::Failed { .. } => Some(Self::Declined),
            OwnOutcome::NotSent { .. } => Some(Self::NotSent),
            OwnOutcome::Unknown { .. } => Some(Self::Unknown),
            OwnOutcome::NotCharged { .. } => None,
        }
    }

    /// Whether the provider has answered the request.
    pub(super) fn is_answer(self) -> bool {
        match self {
            Self::Charged | Self::Pending | Self::Declined => true,
            Self::NotSent | Self::Unknown => false,
        }
    }

    /// Returns its name in metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Charged => "charged",
            Self::Pending => "pending",
            Self::Declined => "declined",
            Self::NotSent => "not_sent",
            Self::Unknown => "unknown",
        }
    }
}

/// Returns the name of a refusal in metrics.
pub(super) fn refusal_name(state: &OwnChargeState) -> &'static str {
    match state {
        OwnChargeState::Paid { .. } => "paid",
        OwnChargeState::Held { .. } => "held",
        OwnChargeState::NotBefore { .. } => "not_before",
        OwnChargeState::OutcomeUnknown { .. } => "outcome_unknown",
        OwnChargeState::NeedsPerson { .. } => "needs_person",
        OwnChargeState::Cancelled => "cancelled",
        OwnChargeState::Paused(_) => "paused",
        OwnChargeState::Withheld { .. } => "withheld",
        OwnChargeState::OtherAmount { .. } => "other_amount",
        OwnChargeState::Pending { .. } => "pending",
        OwnChargeState::Outdated { .. } => "outdated",
        OwnChargeState::OtherDebt { .. } => "other_debt",
        OwnChargeState::Search { state, .. } if refusal_name(state) == "not_before" => "look_up",
        OwnChargeState::LookUp { state, .. }
        | OwnChargeState::Search { state, .. }
        | OwnChargeState::WithTotal { state, .. }
        | OwnChargeState::WithNextCall { state, .. } => refusal_name(state),
    }
}

/// The answers and reports in the log entries that this process has proposed as the leader. So no
/// other node counts them too, and neither does a replay of the log.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    pub permissions: u64,
    pub outcomes: BTreeMap<Outcome, u64>,
    /// By the reason's name.
    pub refusals: BTreeMap<&'static str, u64>,
}

/// The state of one provider.
#[derive(Debug, Default)]
pub(super) struct Provider {
    pub called_at: WallTime,
    pub outage: Option<Outage>,
    pub open_tickets: OpenTickets,
    /// The time of each recent request's end, and whether its outcome is unknown. The oldest first.
    requests: VecDeque<(WallTime, bool)>,
    /// The time of each recent outcome, and whether it is a failure. The oldest first.
    recent: VecDeque<(WallTime, bool)>,
}

/// What people are shown of a provider.
#[derive(Clone, Debug, Default)]
pub struct Health {
    pub counts: Counts,
    /// The start of the outage, while callers are turned away.
    pub withheld_since: Option<WallTime>,
    pub recent_unknown: usize,
    pub recent_charges: usize,
    pub recent_failures: usize,
}

impl Health {
    /// Whether most of the recent charges have failed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.recent_charges >= RECENT_MIN && 2 * self.recent_failures > self.recent_charges
    }
}

impl Provider {
    /// Counts a request that has left, and begins an outage if too many outcomes are unknown.
    pub fn add_request(&mut self, is_unknown: bool, wall: WallTime) {
        while let Some((at, _)) = self.requests.front()
            && (self.requests.len() == RECENT_MAX || at.ms_until(wall) >= RECENT_MS)
        {
            self.requests.pop_front();
        }
        self.requests.push_back((wall, is_unknown));
        if is_unknown && self.outage.is_none() {
            let unknown = self.recent_unknown();
            if unknown >= UNKNOWN_MIN && unknown * UNKNOWN_SHARE >= self.requests.len() {
                self.outage = Some(Outage::new(wall));
            }
        }
    }

    fn recent_unknown(&self) -> usize {
        let requests = self.requests.iter();
        requests.filter(|(_, is_unknown)| *is_unknown).count()
    }

    /// Forgets the outage's unknown outcomes too, so that one more does not begin the next.
    pub fn end_outage(&mut self) {
        self.outage = None;
        self.requests.retain(|(_, is_unknown)| !is_unknown);
    }

    /// Most retries of a declined or a missing card fail again, so those failures say nothing.
    pub fn add_recent(&mut self, outcome: Outcome, is_retry: bool, wall: WallTime) {
        let has_failed = match outcome {
            Outcome::Declined | Outcome::NotSent if is_retry => return,
            Outcome::Declined | Outcome::NotSent | Outcome::Unknown => true,
            Outcome::Charged | Outcome::Pending => false,
        };
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((wall, has_failed));
    }

    pub fn health(&self, wall: WallTime) -> Health {
        let is_withholding = |outage: &&Outage| {
            let is_recent = |at: WallTime| at.ms_until(wall) < WITHHELD_SHOWN_MS;
            outage.answers == 0 && outage.withheld_at.is_some_and(is_recent)
        };
        let outage = self.outage.as_ref().filter(is_withholding);
        let recent = self
            .recent
            .iter()
            .filter(|(at, _)| at.ms_until(wall) < RECENT_MS);
        Health {
            counts: Counts::default(),
            withheld_since: outage.map(|outage| outage.since),
            recent_unknown: self.recent_unknown(),
            recent_charges: recent.clone().count(),
            recent_failures: recent.filter(|(_, has_failed)| *has_failed).count(),
        }
    }
}
