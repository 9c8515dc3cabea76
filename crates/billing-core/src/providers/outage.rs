//! Decides which Begins probe a provider during its outage, and when. Reads no clock.

use crate::command::Admission;
use crate::ids::{ClusterTime, WallTime};

/// The wait after the first probe. It doubles with each further one.
const PROBE_WAIT_MS_MIN: u64 = 2_000;
const PROBE_WAIT_MS_MAX: u64 = 240_000;
/// A probe keeps its place at least this long, unless it ends earlier.
const REPORT_AWAITED_MS: u64 = 60_000;
/// How long a due probe is kept for a fresh invoice.
const FRESH_AWAITED_MS: u64 = 30_000;
/// So many answers in a row end the outage. A provider that fails 30 % of its requests gives them
/// in one of 1,250 rounds.
const ANSWERS_NEEDED: usize = 20;

/// An invoice for which a Begin would open an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Candidate {
    Fresh,
    /// It has had an unknown outcome, or its last request was not sent. The fault may be its own.
    Troubled,
}

/// The time in which each new attempt at a provider is a *probe*. A *round* begins with one probe,
/// allows one more at once for each answer, and ends with an unknown outcome.
#[derive(Debug)]
pub(super) struct Outage {
    pub since: WallTime,
    /// When the outage has last cost an invoice its permission.
    pub withheld_at: Option<WallTime>,
    /// The number of rounds that have failed.
    pub round: u32,
    /// The answers of this round.
    pub answers: usize,
    next_probe_at: ClusterTime,
    /// The probes that the leader has admitted, and that have not ended.
    open_probes: usize,
    /// From this time on, those count as ended. A Begin can get lost on its way to the log.
    open_until: ClusterTime,
    /// Until this time, the invoices that the queue has handed out as probes may still be called.
    offered_until: ClusterTime,
    /// A fresh invoice was turned away since the last probe began.
    is_fresh_waiting: bool,
    /// When a troubled invoice has first asked for the probe that is due.
    kept_since: Option<ClusterTime>,
}

impl Outage {
    /// The first probe is due at once.
    pub fn new(since: WallTime) -> Self {
        Self {
            since,
            withheld_at: None,
            round: 0,
            answers: 0,
            next_probe_at: ClusterTime(0),
            open_probes: 0,
            open_until: ClusterTime(0),
            offered_until: ClusterTime(0),
            is_fresh_waiting: false,
            kept_since: None,
        }
    }

    pub fn is_over(&self) -> bool {
        self.answers >= ANSWERS_NEEDED
    }

    /// Returns how many further probes may begin now.
    fn room(&mut self, now: ClusterTime) -> usize {
        if now >= self.open_until {
            self.open_probes = 0;
        }
        if now < self.next_probe_at {
            return 0;
        }
        (self.answers + 1).saturating_sub(self.open_probes)
    }

    /// Decides about one Begin.
    pub fn admit(&mut self, candidate: Option<Candidate>, now: ClusterTime) -> Admission {
        let soon = Admission::Withheld {
            wait_ms: PROBE_WAIT_MS_MIN,
        };
        if self.room(now) == 0 {
            self.is_fresh_waiting |= candidate == Some(Candidate::Fresh);
            return match now.ms_until(self.next_probe_at) {
                // A running probe may make room at any moment.
                0 => soon,
                wait_ms => Admission::Withheld { wait_ms },
            };
        }
        let may_probe = match candidate {
            None => false,
            Some(Candidate::Troubled) if self.is_fresh_waiting && self.answers == 0 => {
                self.kept_since.get_or_insert(now).ms_until(now) >= FRESH_AWAITED_MS
            }
            Some(Candidate::Fresh | Candidate::Troubled) => true,
        };
        if !may_probe {
            return soon;
        }
        self.open_probes += 1;
        self.open_until = now.plus(REPORT_AWAITED_MS.max(self.wait_ms()));
        Admission::Probe
    }

    /// Returns how many of `wanted` invoices the queue may hand out as probes.
    pub fn offer(&mut self, wanted: usize, now: ClusterTime) -> usize {
        if now < self.offered_until {
            return 0;
        }
        let offered = wanted.min(self.room(now));
        if offered > 0 {
            self.offered_until = now.plus(PROBE_WAIT_MS_MIN);
        }
        offered
    }

    /// The ledger has permitted a probe.
    pub fn begin_probe(&mut self) {
        self.is_fresh_waiting = false;
        self.kept_since = None;
    }

    /// A probe has ended, or the ledger has refused its Begin for another cause.
    pub fn end_probe(&mut self) {
        self.open_probes = self.open_probes.saturating_sub(1);
    }

    /// Makes the next probe due at once.
    pub fn hasten_probe(&mut self, now: ClusterTime) {
        self.next_probe_at = now;
        self.offered_until = now;
    }

    pub fn note_answer(&mut self, now: ClusterTime) {
        self.answers += 1;
        self.hasten_probe(now);
    }

    /// A probe has sent nothing. That says nothing about the provider, and has cost no invoice.
    pub fn note_unsent_probe(&mut self, now: ClusterTime) {
        if self.answers == 0 {
            self.next_probe_at = now.plus(PROBE_WAIT_MS_MIN);
        }
    }

    pub fn fail_round(&mut self, now: ClusterTime) {
        self.next_probe_at = now.plus(self.wait_ms());
        self.round = self.round.saturating_add(1);
        self.answers = 0;
    }

    /// Returns the wait after the next unknown probe.
    fn wait_ms(&self) -> u64 {
        let factor = 2_u64.saturating_pow(self.round);
        PROBE_WAIT_MS_MIN
            .saturating_mul(factor)
            .min(PROBE_WAIT_MS_MAX)
    }
}
