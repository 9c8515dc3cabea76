//! billingctl's side of the watchdog: starts it, tells it of extensions of the lease and of
//! signals, and decides what happens to the processes that the command leaves behind.

use std::{ffi::OsString, fs::File, future::pending, io, time::Duration};

use billing_client::{LeaseGuard, Loss};
use billing_env::{BootTime, Clock, Env, within};
use rustix::process::{Pid, getpgrp};
use tokio::process::{Child, Command};

use super::{
    descendants::{Descendants, Signalled},
    helper::{PROGRAM, WATCHDOG},
    link::{Job, Link, Message, Report, WatchdogCommand},
    relay::{Arrival, Receiver},
    watchdog::{OUT_OF_REACH, Schedule},
    witness::Arrivals,
};
use crate::commands::signals::is_interruption;

/// A shell's exit code for a command that a signal has ended is this plus the signal's number.
pub const BY_SIGNAL: i32 = 128;
/// How often in each TTL the watchdog is told until when the lease is valid.
const UPDATES_PER_TTL: u32 = 50;
/// How long the watchdog may take to connect and to read its job. Then the command is not run.
const START_MAX: Duration = Duration::from_secs(60);

/// Why the command no longer runs.
pub enum StopReason {
    /// With this exit code. What the command has left running stays.
    ByItself(i32),
    /// With this exit code, after billingctl got a signal that asks it to end.
    Interrupted(i32),
    /// With this exit code, after another signal has killed the command.
    Killed(i32),
    NotStarted {
        code: u8,
        error: String,
    },
    Stopped(Loss),
    /// The lease was lost first, as after a forced release or when the machine slept.
    ExitedTooLate(Loss),
    /// The watchdog was killed, or reads no more orders.
    WatchdogGone,
}

/// What has become of the command's processes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Processes {
    NeverStarted,
    /// They have ended, or may stay.
    Settled,
    /// Some remain that billingctl may not signal.
    OutOfReach,
}

/// A command, and the times within which it may run.
pub struct Launch<'c> {
    pub command: &'c [OsString],
    /// The command's further environment. `None` removes an inherited variable.
    pub variables: Vec<(&'static str, Option<OsString>)>,
    pub stdin_is_terminal: bool,
    /// The command's stdout goes to stderr, because billingctl prints data.
    pub stdout_to_stderr: bool,
    /// The times between the watchdog's signals are fractions of this: see [`Schedule`].
    pub ttl: Duration,
    /// From this time on, the command is not started.
    pub start_by: BootTime,
    /// All descendants end before this time, unless the renewals of a lease move it.
    pub valid_until: BootTime,
}

/// A command that runs below its watchdog.
pub struct Supervised {
    watchdog: Child,
    link: Link,
    /// They become billingctl's children if the watchdog is killed.
    descendants: Descendants,
    schedule: Schedule,
    /// The watchdog has sent [`Message::Starting`].
    started: bool,
    /// The watchdog has sent [`Report::Exited`].
    has_exited: bool,
    /// The watchdog has sent [`Message::LeftRunning`].
    has_left_processes: bool,
}

impl Supervised {
    /// Starts the user's command under a watchdog. With a terminal, the command joins billingctl's
    /// process group, so that the shell's job control covers it and it can ask for a password.
    /// Otherwise it gets a group of its own, which the backstop can kill.
    pub async fn start(env: &Env, launch: Launch<'_>) -> io::Result<Supervised> {
        let in_terminal = launch.stdin_is_terminal || File::open("/dev/tty").is_ok();
        let command = launch.command.split_first();
        let (program, arguments) = command.ok_or(io::ErrorKind::InvalidInput)?;
        let descendants = Descendants::adopt()?;
        let random = u128::from_le_bytes(env.random.id());
        let socket = format!("{WATCHDOG}-{random:032x}");
        let listener = Link::listen(&socket)?;
        let mut watchdog = Command::new(PROGRAM);
        // In a group of its own, neither Ctrl-Z nor a SIGKILL to billingctl's group reaches it.
        watchdog.arg0(WATCHDOG).arg(&socket).process_group(0);
        for (name, value) in &launch.variables {
            match value {
                Some(value) => watchdog.env(name, value),
                None => watchdog.env_remove(name),
            };
        }
        if launch.stdout_to_stderr {
            watchdog.stdout(io::stderr());
        }
        let mut watchdog = watchdog.spawn()?;
        let id = watchdog
            .id()
            .and_then(|id| i32::try_from(id).ok())
            .and_then(Pid::from_raw)
            .ok_or(io::ErrorKind::NotFound)?;
        let connecting = async {
            let mut link = tokio::select! {
                link = Link::accept(&listener, id) => link?,
                status = watchdog.wait() => return Err(io::Error::other(status?.to_string())),
            };
            let job = Job {
                program: program.clone(),
                arguments: arguments.to_vec(),
                group: in_terminal.then(|| getpgrp().as_raw_pid()),
                marker: format!("BILLING_HOLD_{random:032X}"),
                ttl: launch.ttl,
                valid_until_ns: launch.valid_until.0,
                start_by_ns: launch.start_by.0,
            };
            link.send(&job).await;
            Ok(link)
        };
        let Some(link) = within(&*env.clock, START_MAX, connecting).await else {
            watchdog.start_kill()?;
            return Err(io::ErrorKind::TimedOut.into());
        };
        Ok(Supervised {
            watchdog,
            link: link?,
            descendants,
            schedule: Schedule {
                ttl: launch.ttl,
                valid_until_ns: launch.valid_until.0,
            },
            started: false,
            has_exited: false,
            has_left_processes: false,
        })
    }

    /// Passes signals and the lease's newest expiry on to the watchdog, until the command has ended
    /// or must be stopped. A signal sets no time limit: the command may finish its work under the
    /// lease, or go on as an editor does. Without a `guard`, only the times of the [`Launch`] apply.
    pub async fn wait(
        &mut self,
        clock: &dyn Clock,
        mut guard: Option<&LeaseGuard>,
        arrivals: &mut Arrivals,
    ) -> StopReason {
        let mut interrupted = false;
        let ttl = self.schedule.ttl;
        let report = loop {
            let arrival = tokio::select! {
                biased;
                report = self.next_report() => break report,
                (lease, loss) = lost(guard) => {
                    // After an expiry there is no time to ask for the cause.
                    if loss == Loss::Expired || lease.confirm().await.is_err() {
                        return StopReason::Stopped(loss);
                    }
                    // The command has ended the lease by settling its charge, and may go on.
                    guard = None;
                    self.schedule.valid_until_ns = u64::MAX;
                    None
                }
                arrival = arrivals.next() => Some(arrival),
                () = clock.sleep(ttl / UPDATES_PER_TTL) => None,
            };
            interrupted |= arrival.is_some_and(|arrival| is_interruption(arrival.signal));
            // A signal to the group has missed a command that had not started.
            let arrival =
                arrival.filter(|arrival| self.started || arrival.receiver == Receiver::Billingctl);
            // The socket fills up while the watchdog is stopped.
            tokio::select! {
                biased;
                () = self.update_watchdog(guard, arrival) => {}
                (_, loss) = lost(guard) => return StopReason::Stopped(loss),
                () = clock.sleep(ttl) => return StopReason::WatchdogGone,
            }
        };
        // Ctrl-C reaches the command at the same moment, and its exit can be read first.
        interrupted |= arrivals.has_interruption().await;
        self.has_exited = matches!(report, Some(Report::Exited(_)));
        let end = match report {
            None => return StopReason::WatchdogGone,
            Some(Report::NotStarted { code, error }) => {
                return StopReason::NotStarted { code, error };
            }
            Some(Report::Overdue) => {
                let loss = guard.and_then(LeaseGuard::loss);
                return StopReason::Stopped(loss.unwrap_or(Loss::Expired));
            }
            Some(Report::Killed(signal)) if interrupted => {
                StopReason::Interrupted(BY_SIGNAL + signal)
            }
            Some(Report::Exited(code)) if interrupted => StopReason::Interrupted(code),
            Some(Report::Killed(signal)) => StopReason::Killed(BY_SIGNAL + signal),
            Some(Report::Exited(code)) => StopReason::ByItself(code),
        };
        self.loss_before_exit(clock, guard)
            .await
            .map_or(end, StopReason::ExitedTooLate)
    }

    /// Whether the command has exited, was not killed, and has left no process running.
    pub fn has_exited_alone(&self) -> bool {
        self.has_exited && !self.has_left_processes
    }

    /// Tells the watchdog of a signal, if there is one, and until when the command may run.
    async fn update_watchdog(&mut self, guard: Option<&LeaseGuard>, arrival: Option<Arrival>) {
        if let Some(guard) = guard {
            self.schedule.valid_until_ns = guard.valid_until().0;
        }
        if let Some(Arrival { signal, receiver }) = arrival {
            let order = WatchdogCommand::Signal(signal.as_raw(), receiver);
            self.link.send(&order).await;
        }
        let order = WatchdogCommand::ValidUntil(self.schedule.valid_until_ns);
        self.link.send(&order).await;
    }

    /// Returns why the lease has not lasted until the command's exit. Asks the cluster, because a
    /// forced release may have come since the last check. Stops asking well before the watchdog
    /// would end the processes that the command has left running.
    async fn loss_before_exit(
        &self,
        clock: &dyn Clock,
        guard: Option<&LeaseGuard>,
    ) -> Option<Loss> {
        let guard = guard?;
        let known = guard.loss();
        let limit = self.schedule.stop_at().since(clock.boottime()) / 2;
        let confirmed = within(clock, limit, guard.confirm()).await;
        confirmed.map_or(known, Result::err)
    }

    /// `None`: the watchdog is gone. Cancel safe.
    async fn next_report(&mut self) -> Option<Report> {
        loop {
            match self.link.receive().await? {
                Message::Starting => self.started = true,
                Message::LeftRunning => self.has_left_processes = true,
                Message::Report(report) => return Some(report),
            }
        }
    }

    /// Ends all descendants, unless the command ended by itself.
    pub async fn finish(self, clock: &dyn Clock, end: &StopReason) -> Processes {
        self.close(clock, matches!(end, StopReason::ByItself(_)))
            .await
    }

    /// Ends all descendants, however the command ended.
    pub async fn end_descendants(self, clock: &dyn Clock) -> Processes {
        self.close(clock, false).await
    }

    /// Ends the watchdog, and the descendants unless they `may_stay`. If the watchdog has not done
    /// that when SIGKILL is due, billingctl kills it with them.
    async fn close(mut self, clock: &dyn Clock, may_stay: bool) -> Processes {
        let now = clock.boottime();
        let limit = self.schedule.kill_at(now).since(now);
        let exit = async {
            if may_stay {
                self.link.send(&WatchdogCommand::Leave).await;
            }
            self.link.close().await;
            self.watchdog.wait().await.ok()?.code()
        };
        let settled = match within(clock, limit, exit).await {
            Some(Some(0)) => true,
            Some(Some(code)) if code == i32::from(OUT_OF_REACH) => false,
            None if may_stay => true,
            Some(_) | None => {
                self.descendants
                    .end(clock, BootTime(0), Signalled::None)
                    .await
            }
        };
        if !settled {
            return Processes::OutOfReach;
        }
        if !self.started {
            // The watchdog has exited, so this only reads what it has sent.
            self.next_report().await;
        }
        if self.started {
            Processes::Settled
        } else {
            Processes::NeverStarted
        }
    }
}

/// Waits until the lease is lost. Never returns without a lease.
async fn lost(guard: Option<&LeaseGuard>) -> (&LeaseGuard, Loss) {
    match guard {
        Some(guard) => (guard, guard.lost().await),
        None => pending().await,
    }
}
