//! Decides which signals the watchdog passes on, so that each reaches the command once. Pure: sends
//! nothing and reads no clock.
//!
//! A process cannot tell whether a signal was sent to it alone. So three processes report their
//! signals, each for one [`Scope`], and of the reports that come close together only the widest
//! counts.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use billing_env::BootTime;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

/// Reports of a signal that are at most this far apart count as one sending. A service manager
/// signals its processes one after the other, and a busy machine runs them late.
const WINDOW: Duration = Duration::from_millis(250);
/// Further signals are dropped, as the kernel drops a signal that is pending already.
const DELAYED_MAX: usize = 256;

/// To which processes a signal was sent, from narrow to wide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    /// To billingctl, as by `kill` or `docker stop`.
    Process,
    /// To billingctl's process group, as by a terminal or `timeout`. The witness reports it.
    Group,
    /// To each process, as by systemd. The watchdog, in a group of its own, gets only such signals.
    All,
}

/// A signal, and the scope for which a process has reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    pub signal: Signal,
    pub scope: Scope,
}

/// Delays each signal until no report with a wider scope can follow.
#[derive(Default)]
pub struct Relay {
    /// When each signal was last reported for each scope.
    reported_at: BTreeMap<(i32, Scope), BootTime>,
    /// Each with the time at which it is due, oldest first.
    delayed: VecDeque<(BootTime, Arrival)>,
}

impl Relay {
    /// Takes note of a report. A signal to all processes is never due: the command has it already.
    pub fn note(&mut self, arrival: Arrival, now: BootTime) {
        let Arrival { signal, scope } = arrival;
        self.reported_at.insert((signal.as_raw(), scope), now);
        self.delayed
            .retain(|(_, earlier)| earlier.signal != signal || earlier.scope >= scope);
        let follows_wider = self.reported_at.iter().any(|(&(number, other), &at)| {
            number == signal.as_raw() && other > scope && now.since(at) <= WINDOW
        });
        if scope != Scope::All && !follows_wider && self.delayed.len() < DELAYED_MAX {
            self.delayed.push_back((now + WINDOW, arrival));
        }
    }

    /// When the next signal is due, if one is delayed.
    pub fn due_at(&self) -> Option<BootTime> {
        self.delayed.front().map(|(at, _)| *at)
    }

    /// Removes and returns the next signal to pass on, if it is due.
    pub fn take_due(&mut self, now: BootTime) -> Option<Arrival> {
        self.due_at().filter(|at| *at <= now)?;
        self.delayed.pop_front().map(|(_, arrival)| arrival)
    }
}

#[cfg(test)]
mod tests {
    use super::{Scope::*, *};

    /// The scopes that are passed on after reports of SIGTERM at these milliseconds.
    fn passed_on(reports: &[(u64, Scope)]) -> Vec<Scope> {
        let mut relay = Relay::default();
        let mut passed = Vec::new();
        for ms in 0..2_000 {
            let now = BootTime(0) + Duration::from_millis(ms);
            for &(_, scope) in reports.iter().filter(|(at, _)| *at == ms) {
                let signal = Signal::TERM;
                relay.note(Arrival { signal, scope }, now);
            }
            passed.extend(relay.take_due(now).map(|arrival| arrival.scope));
        }
        passed
    }

    #[test]
    fn of_reports_that_come_close_together_the_widest_counts() {
        assert_eq!(passed_on(&[(0, Process)]), [Process]);
        assert_eq!(passed_on(&[(0, Process), (9, Process)]), [Process; 2]);
        assert_eq!(
            passed_on(&[(0, Process), (5, Group), (9, Process)]),
            [Group]
        );
        assert_eq!(passed_on(&[(0, Process), (200, All)]), []);
        assert_eq!(passed_on(&[(0, All), (100, Group), (200, Process)]), []);
        assert_eq!(passed_on(&[(0, All), (300, Process)]), [Process]);
    }

    #[test]
    fn a_wider_report_of_another_signal_drops_nothing() {
        let arrival = |signal, scope| Arrival { signal, scope };
        let mut relay = Relay::default();
        relay.note(arrival(Signal::HUP, All), BootTime(0));
        relay.note(arrival(Signal::TERM, Process), BootTime(1));
        relay.note(arrival(Signal::HUP, All), BootTime(2));
        let due = relay.take_due(BootTime(1) + WINDOW);
        assert_eq!(due, Some(arrival(Signal::TERM, Process)));
    }
}
