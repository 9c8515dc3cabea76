//! Decides which Begin probes a provider during its outage, and when. Reads no clock.

use crate::command::Admission;
use crate::ids::{ClusterTime, WallTime};

/// The wait after the first probe. It doubles with each further one.
const PROBE_WAIT_MS_MIN: u64 = 2_000;
const PROBE_WAIT_MS_MAX: u64 = 240_000;
/// The next probe waits at least this long for a holder that does not report.
const REPORT_AWAITED_MS: u64 = 60_000;
/// How long a due probe is kept for a fresh invoice.
const FRESH_AWAITED_MS: u64 = 30_000;

/// An invoice for which a Begin would open an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Candidate {
    Fresh,
    /// It has had an unknown outcome, or its last request was not sent. The fault may be its own.
    Troubled,
}

/// The time from ten unknown outcomes in a row until the provider's next answer.
#[derive(Debug)]
pub(super) struct Outage {
    pub since: WallTime,
    /// When the outage has last cost a caller its permission.
    pub withheld_at: Option<WallTime>,
    failed_probes: u32,
    next_probe_at: ClusterTime,
    is_probing: bool,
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
            failed_probes: 0,
            next_probe_at: ClusterTime(0),
            is_probing: false,
            is_fresh_waiting: false,
            kept_since: None,
        }
    }

    /// Decides about one Begin. Only one caller at a time gets [`Admission::Probe`].
    pub fn admit(&mut self, candidate: Option<Candidate>, now: ClusterTime) -> Admission {
        let wait_ms = now.ms_until(self.next_probe_at);
        if wait_ms > 0 {
            self.is_fresh_waiting |= candidate == Some(Candidate::Fresh);
            // A running probe may end the outage at any moment.
            let wait_ms = if self.is_probing {
                PROBE_WAIT_MS_MIN
            } else {
                wait_ms
            };
            return Admission::Withheld { wait_ms };
        }
        let may_probe = match candidate {
            None => false,
            Some(Candidate::Troubled) if self.is_fresh_waiting => {
                self.kept_since.get_or_insert(now).ms_until(now) >= FRESH_AWAITED_MS
            }
            Some(Candidate::Fresh | Candidate::Troubled) => true,
        };
        if !may_probe {
            return Admission::Withheld {
                wait_ms: PROBE_WAIT_MS_MIN,
            };
        }
        self.await_probe(now);
        Admission::Probe
    }

    /// The ledger has permitted the probe.
    pub fn begin_probe(&mut self, now: ClusterTime) {
        self.is_fresh_waiting = false;
        self.kept_since = None;
        self.await_probe(now);
    }

    fn await_probe(&mut self, now: ClusterTime) {
        self.is_probing = true;
        self.next_probe_at = now.plus(REPORT_AWAITED_MS.max(self.wait_ms()));
    }

    /// The ledger has refused the Begin for another cause, so the next caller may probe.
    pub fn drop_probe(&mut self, now: ClusterTime) {
        self.end_probe(now);
    }

    /// Makes the next probe due at once, unless one is running.
    pub fn hasten_probe(&mut self, now: ClusterTime) {
        if !self.is_probing {
            self.next_probe_at = now;
        }
    }

    /// The probe has sent nothing. That says nothing about the provider, and has cost no invoice.
    pub fn note_unsent_probe(&mut self, now: ClusterTime) {
        self.end_probe(now.plus(PROBE_WAIT_MS_MIN));
    }

    pub fn note_unknown_probe(&mut self, now: ClusterTime) {
        self.end_probe(now.plus(self.wait_ms()));
        self.failed_probes = self.failed_probes.saturating_add(1);
    }

    fn end_probe(&mut self, next_probe_at: ClusterTime) {
        self.is_probing = false;
        self.next_probe_at = next_probe_at;
    }

    /// Returns the wait after the next unknown probe.
    fn wait_ms(&self) -> u64 {
        let factor = 2_u64.saturating_pow(self.failed_probes);
        PROBE_WAIT_MS_MIN
            .saturating_mul(factor)
            .min(PROBE_WAIT_MS_MAX)
    }
}
