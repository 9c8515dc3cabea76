//! billingctl's side of the watchdog: starts it, tells it of extensions of the lease and of
//! signals, and decides what happens to the processes that the command leaves behind.

use std::{io, time::Duration};

use billing_client::{LeaseGuard, Loss};
use billing_env::{BootTime, Clock, Env};
use futures::FutureExt;
use rustix::process::{Pid, Signal, getpgrp};
use tokio::process::{Child, Command};

use super::{
    descendants::Descendants,
    link::{Job, Link, Order, Report},
    watchdog::{NAME, OUT_OF_REACH, PROGRAM},
};
use crate::{args::Acquire, commands::signals::Signals};

/// How often in each TTL the watchdog is told until when the lease is valid.
const UPDATES_PER_TTL: u32 = 50;

/// Why the command no longer runs.
pub enum End {
    /// With this exit code. What the command has left running stays.
    ByItself(i32),
    /// With this exit code, after billingctl got a signal.
    Interrupted(i32),
    /// The signal with this number ended the command.
    Killed(i32),
    NotStarted {
        code: u8,
        error: String,
    },
    Stopped(Loss),
    /// The lease was lost first, as when the machine slept.
    ExitedTooLate(Loss),
    WatchdogGone,
}

/// A command that runs below its watchdog.
pub struct Supervised {
    watchdog: Child,
    link: Link,
    /// They become billingctl's children if the watchdog is killed.
    descendants: Descendants,
    ttl: Duration,
    in_terminal: bool,
}

impl Supervised {
    /// `in_terminal`: the command joins billingctl's process group, because only the foreground
    /// group may read from a terminal. Otherwise it gets a group of its own.
    pub async fn start(
        env: &Env,
        acquire: &Acquire,
        guard: &LeaseGuard,
        in_terminal: bool,
    ) -> io::Result<Supervised> {
        let command = acquire.command.split_first();
        let (program, arguments) = command.ok_or(io::ErrorKind::InvalidInput)?;
        let descendants = Descendants::adopt()?;
        let socket = format!("{NAME}-{:032x}", u128::from_le_bytes(env.random.id()));
        let listener = Link::listen(&socket)?;
        // In a group of its own, neither Ctrl-Z nor a SIGKILL to billingctl's group reaches it.
        let mut watchdog = Command::new(PROGRAM)
            .arg0(NAME)
            .arg(&socket)
            .env("BILLING_INVOICE", guard.invoice_id())
            .env("BILLING_TOKEN", guard.token().0.to_string())
            .process_group(0)
            .spawn()?;
        let id = watchdog.id().and_then(|id| i32::try_from(id).ok());
        let id = id.and_then(Pid::from_raw).ok_or(io::ErrorKind::NotFound)?;
        let mut link = tokio::select! {
            link = Link::accept(&listener, id) => link?,
            status = watchdog.wait() => return Err(io::Error::other(status?.to_string())),
        };
        let job = Job {
            program: program.clone(),
            arguments: arguments.to_vec(),
            group: in_terminal.then(|| getpgrp().as_raw_pid()),
            ttl: acquire.ttl,
            valid_until_ns: guard.valid_until().0,
        };
        link.send(&job).await;
        Ok(Supervised {
            watchdog,
            link,
            descendants,
            ttl: acquire.ttl,
            in_terminal,
        })
    }

    /// Passes signals on until the command has ended or must be stopped. A signal sets no time
    /// limit: the command may finish its work under the lease, or go on as an editor does.
    pub async fn wait(
        &mut self,
        clock: &dyn Clock,
        guard: &LeaseGuard,
        signals: &mut Signals,
    ) -> End {
        let mut interrupted = false;
        let report = loop {
            tokio::select! {
                biased;
                signal = signals.next() => {
                    interrupted = true;
                    // Ctrl-C has reached the command already.
                    if !(self.in_terminal && signal == Signal::INT) {
                        self.link.send(&Order::Signal(signal.as_raw())).await;
                    }
                }
                report = self.link.receive() => break report,
                loss = guard.lost() => return End::Stopped(loss),
                () = clock.sleep(self.ttl / UPDATES_PER_TTL) => {}
            }
            let update = Order::ValidUntil(guard.valid_until().0);
            self.link.send(&update).await;
        };
        // Ctrl-C reaches the command at the same moment, and its exit can be read first. tokio
        // hands the signal on only in the next turn of its driver.
        tokio::task::yield_now().await;
        interrupted |= signals.next().now_or_never().is_some();
        match (report, guard.loss()) {
            (None, _) => End::WatchdogGone,
            (Some(Report::NotStarted { code, error }), _) => End::NotStarted { code, error },
            (Some(Report::Overdue), loss) => End::Stopped(loss.unwrap_or(Loss::Expired)),
            (Some(Report::Exited(_) | Report::Killed(_)), Some(loss)) => End::ExitedTooLate(loss),
            (Some(Report::Killed(signal)), None) => End::Killed(signal),
            (Some(Report::Exited(code)), None) if interrupted => End::Interrupted(code),
            (Some(Report::Exited(code)), None) => End::ByItself(code),
        }
    }

    /// Ends all descendants, unless the command ended by itself. False: some are out of reach.
    pub async fn finish(mut self, clock: &dyn Clock, end: &End) -> bool {
        if matches!(end, End::ByItself(_)) {
            self.link.send(&Order::Leave).await;
        }
        drop(self.link);
        let status = self.watchdog.wait().await;
        match status.ok().and_then(|status| status.code()) {
            Some(0) => true,
            Some(code) if code == i32::from(OUT_OF_REACH) => false,
            Some(_) | None => self.descendants.end(clock, BootTime(0)).await,
        }
    }
}
