//! Decides which signals the watchdog passes on, so that each reaches the command once. Pure: sends
//! nothing and reads no clock.
//!
//! A process cannot tell whether a signal was sent to it alone. So each [`Receiver`] reports its
//! signals, and the reports that come close together show how a signal was sent:
//!
//! | reported by | sent to | passed on to |
//! |---|---|---|
//! | billingctl | its id, as by `docker stop` | the command |
//! | also the witness | its process group, as by Ctrl-C | the command's group |
//! | also the watchdog | its program file, as by `killall` | the command |
//! | also the bystander | each process, as by systemd | no process |
//! | the watchdog, and not the witness | the command and its ancestors | no process |

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use billing_env::BootTime;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

/// Reports of a signal that are at most this far apart count as one sending. A service manager
/// signals its processes one after the other, and a busy machine runs them late.
pub const WINDOW: Duration = Duration::from_millis(250);
/// Further signals are dropped, as the kernel drops a signal that is pending already.
const DELAYED_MAX: usize = 256;

/// A process that reports its signals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Receiver {
    Billingctl,
    /// It shares billingctl's process group and program file.
    Witness,
    /// It shares only billingctl's program file, and is the command's parent.
    Watchdog,
    /// It shares neither.
    Bystander,
}

/// A signal, and the process that has got it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    pub signal: Signal,
    pub receiver: Receiver,
}

/// The processes that would have got a signal without billingctl.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Command,
    /// The command, and the processes in its group.
    Group,
}

/// Delays each signal until all reports of its sending have come.
#[derive(Default)]
pub struct Relay {
    /// When each receiver has last reported each signal.
    reported_at: BTreeMap<(i32, Receiver), BootTime>,
    /// Each with the time of its report, oldest first.
    delayed: VecDeque<(BootTime, Arrival)>,
}

impl Relay {
    /// Takes note of a report.
    pub fn note(&mut self, arrival: Arrival, now: BootTime) {
        let key = (arrival.signal.as_raw(), arrival.receiver);
        self.reported_at.insert(key, now);
        if self.delayed.len() < DELAYED_MAX {
            self.delayed.push_back((now, arrival));
        }
    }

    /// When the next report is due, if one is delayed.
    pub fn due_at(&self) -> Option<BootTime> {
        self.delayed.front().map(|(at, _)| *at + WINDOW)
    }

    /// Removes the reports that are due, up to the first signal to pass on, and returns that.
    pub fn take_due(&mut self, now: BootTime) -> Option<(Signal, Target)> {
        while self.due_at()? <= now {
            let (at, arrival) = self.delayed.pop_front()?;
            if let Some(target) = self.target(arrival, at) {
                return Some((arrival.signal, target));
            }
        }
        None
    }

    /// Whether the reports show that this signal was sent to each process.
    pub fn was_sent_to_all(&self, signal: Signal) -> bool {
        [Receiver::Watchdog, Receiver::Bystander]
            .into_iter()
            .all(|receiver| self.reported_at.contains_key(&(signal.as_raw(), receiver)))
    }

    /// Whether the reports show that this signal was sent to billingctl's process group.
    pub fn was_sent_to_group(&self, signal: Signal) -> bool {
        let receiver = Receiver::Witness;
        self.reported_at
            .get(&(signal.as_raw(), receiver))
            .is_some_and(|at| self.target(Arrival { signal, receiver }, *at) == Some(Target::Group))
    }

    /// Applies the module's table. Of the reports of one sending, at most one has a target.
    fn target(&self, arrival: Arrival, at: BootTime) -> Option<Target> {
        let missed = |receiver| {
            let last = self.reported_at.get(&(arrival.signal.as_raw(), receiver));
            last.is_none_or(|last| at.since(*last) > WINDOW)
        };
        match arrival.receiver {
            Receiver::Billingctl if missed(Receiver::Witness) && missed(Receiver::Watchdog) => {
                Some(Target::Command)
            }
            Receiver::Witness if missed(Receiver::Watchdog) => Some(Target::Group),
            Receiver::Witness if missed(Receiver::Bystander) => Some(Target::Command),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Receiver::*, Target::*, *};

    /// The targets that get SIGTERM after reports of it at these milliseconds.
    fn passed_on(reports: &[(u64, Receiver)]) -> Vec<Target> {
        let mut relay = Relay::default();
        let mut passed = Vec::new();
        for ms in 0..2_000 {
            let now = BootTime(0) + Duration::from_millis(ms);
            for &(_, receiver) in reports.iter().filter(|(at, _)| *at == ms) {
                let signal = Signal::TERM;
                relay.note(Arrival { signal, receiver }, now);
            }
            passed.extend(relay.take_due(now).map(|(_, target)| target));
        }
        passed
    }

    #[test]
    fn reports_that_come_close_together_show_how_a_signal_was_sent() {
        assert_eq!(passed_on(&[(0, Billingctl)]), [Command]);
        let twice = [(0, Billingctl), (9, Billingctl)];
        assert_eq!(passed_on(&twice), [Command; 2]);
        let timeout = [(0, Billingctl), (5, Witness), (9, Billingctl)];
        assert_eq!(passed_on(&timeout), [Group]);
        let killall = [(0, Billingctl), (5, Witness), (9, Watchdog)];
        assert_eq!(passed_on(&killall), [Command]);
        let systemd = [
            (0, Billingctl),
            (5, Witness),
            (9, Watchdog),
            (99, Bystander),
        ];
        assert!(passed_on(&systemd).is_empty());
        assert!(passed_on(&[(0, Billingctl), (200, Watchdog)]).is_empty());
        assert!(passed_on(&[(0, Watchdog), (200, Billingctl)]).is_empty());
        assert_eq!(passed_on(&[(0, Watchdog), (300, Billingctl)]), [Command]);
    }

    #[test]
    fn a_report_of_another_signal_drops_nothing() {
        let arrival = |signal, receiver| Arrival { signal, receiver };
        let mut relay = Relay::default();
        relay.note(arrival(Signal::HUP, Watchdog), BootTime(0));
        relay.note(arrival(Signal::TERM, Billingctl), BootTime(1));
        relay.note(arrival(Signal::HUP, Watchdog), BootTime(2));
        let due = relay.take_due(BootTime(1) + WINDOW);
        assert_eq!(due, Some((Signal::TERM, Command)));
    }
}
