//! billingctl's side of the watchdog: starts it, tells it of extensions of the lease and of
//! signals, and decides what happens to the processes that the command leaves behind.

use std::{fs::File, io, time::Duration};

use billing_client::{LeaseGuard, Loss};
use billing_env::{BootTime, Clock, Env, within};
use futures::FutureExt;
use rustix::fs::{FileType, fstat};
use rustix::process::{Pid, Signal, getpgrp};
use rustix::termios::tcgetpgrp;
use tokio::process::{Child, Command};

use super::{
    descendants::Descendants,
    link::{Job, Link, Message, Report, WatchdogCommand},
    watchdog::{NAME, OUT_OF_REACH, PROGRAM, Schedule},
};
use crate::{args::Acquire, commands::signals::Signals};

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
    /// With this exit code, after billingctl got a signal.
    Interrupted(i32),
    /// With this exit code, after a signal that only the command got.
    Killed(i32),
    NotStarted {
        code: u8,
        error: String,
    },
    Stopped(Loss),
    /// The lease was lost first, as when the machine slept.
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

/// A command that runs below its watchdog.
pub struct Supervised {
    watchdog: Child,
    link: Link,
    /// They become billingctl's children if the watchdog is killed.
    descendants: Descendants,
    schedule: Schedule,
    /// The watchdog has sent [`Message::Starting`].
    started: bool,
    in_terminal: bool,
}

impl Supervised {
    /// Starts the user's command under a watchdog. In a terminal the command joins billingctl's
    /// process group, because only the foreground group may read from it. Otherwise it gets a group
    /// of its own.
    pub async fn start(
        env: &Env,
        acquire: &Acquire,
        guard: &LeaseGuard,
        stdin_is_terminal: bool,
    ) -> io::Result<Supervised> {
        // With a pipe as stdin, a command may still ask for a password. A script's background job
        // has the device /dev/null.
        let is_piped = fstat(io::stdin())
            .is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) != FileType::CharacterDevice);
        let in_terminal = stdin_is_terminal || (is_piped && is_in_foreground());
        let command = acquire.command.split_first();
        let (program, arguments) = command.ok_or(io::ErrorKind::InvalidInput)?;
        let descendants = Descendants::adopt()?;
        let random = u128::from_le_bytes(env.random.id());
        let socket = format!("{NAME}-{random:032x}");
        let listener = Link::listen(&socket)?;
        // In a group of its own, neither Ctrl-Z nor a SIGKILL to billingctl's group reaches it.
        let mut watchdog = Command::new(PROGRAM)
            .arg0(NAME)
            .arg(&socket)
            .env("BILLING_INVOICE", guard.invoice_id())
            .env("BILLING_TOKEN", guard.token().0.to_string())
            .process_group(0)
            .spawn()?;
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
                ttl: acquire.ttl,
                valid_until_ns: guard.loss().map_or(guard.valid_until().0, |_| 0),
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
                ttl: acquire.ttl,
                valid_until_ns: guard.valid_until().0,
            },
            started: false,
            in_terminal,
        })
    }

    /// Passes signals and the lease's newest expiry on to the watchdog, until the command has ended
    /// or must be stopped. A signal sets no time limit: the command may finish its work under the
    /// lease, or go on as an editor does.
    pub async fn wait(
        &mut self,
        clock: &dyn Clock,
        guard: &LeaseGuard,
        signals: &mut Signals,
    ) -> StopReason {
        let mut interrupted = false;
        let ttl = self.schedule.ttl;
        let report = loop {
            let signal = tokio::select! {
                biased;
                signal = signals.next() => Some(signal),
                report = self.next_report() => break report,
                loss = guard.lost() => return StopReason::Stopped(loss),
                () = clock.sleep(ttl / UPDATES_PER_TTL) => None,
            };
            interrupted |= signal.is_some();
            // Ctrl-C has reached the command already.
            let is_key = || self.in_terminal && is_in_foreground();
            let signal = signal.filter(|signal| !(*signal == Signal::INT && is_key()));
            self.schedule.valid_until_ns = guard.valid_until().0;
            let link = &mut self.link;
            let schedule = &self.schedule;
            let sending = async {
                if let Some(signal) = signal {
                    link.send(&WatchdogCommand::Signal(signal.as_raw())).await;
                }
                link.send(&WatchdogCommand::ValidUntil(schedule.valid_until_ns))
                    .await;
            };
            // The socket fills up while the watchdog is stopped.
            tokio::select! {
                biased;
                () = sending => {}
                loss = guard.lost() => return StopReason::Stopped(loss),
                () = clock.sleep(ttl) => return StopReason::WatchdogGone,
            }
        };
        // Ctrl-C reaches the command at the same moment, and its exit can be read first. tokio
        // hands the signal on only in the next turn of its driver.
        tokio::task::yield_now().await;
        interrupted |= signals.next().now_or_never().is_some();
        match (report, guard.loss()) {
            (None, _) => StopReason::WatchdogGone,
            (Some(Report::NotStarted { code, error }), _) => StopReason::NotStarted { code, error },
            (Some(Report::Overdue), loss) => StopReason::Stopped(loss.unwrap_or(Loss::Expired)),
            (Some(Report::Exited(_) | Report::Killed(_)), Some(loss)) => {
                StopReason::ExitedTooLate(loss)
            }
            (Some(Report::Killed(signal)), None) if interrupted => {
                StopReason::Interrupted(BY_SIGNAL + signal)
            }
            (Some(Report::Exited(code)), None) if interrupted => StopReason::Interrupted(code),
            (Some(Report::Killed(signal)), None) => StopReason::Killed(BY_SIGNAL + signal),
            (Some(Report::Exited(code)), None) => StopReason::ByItself(code),
        }
    }

    /// `None`: the watchdog is gone. Cancel safe.
    async fn next_report(&mut self) -> Option<Report> {
        loop {
            match self.link.receive().await? {
                Message::Starting => self.started = true,
                Message::Report(report) => return Some(report),
            }
        }
    }

    /// Ends all descendants, unless the command ended by itself. If the watchdog has not done that
    /// when SIGKILL is due, billingctl kills it with them.
    pub async fn finish(mut self, clock: &dyn Clock, end: &StopReason) -> Processes {
        let may_stay = matches!(end, StopReason::ByItself(_));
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
            Some(_) | None => self.descendants.end(clock, BootTime(0)).await,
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

/// Whether keys at the controlling terminal reach this process.
fn is_in_foreground() -> bool {
    File::open("/dev/tty").is_ok_and(|terminal| tcgetpgrp(terminal) == Ok(getpgrp()))
}
