//! `billingctl lease acquire ... -- COMMAND`: holds a lease while a command runs, as `flock` does
//! with a file, and stops the command when the lease is lost.
//!
//! The command runs in the process group of its [`Watchdog`], so that its children end with it. If
//! stdin is a terminal it stays in billingctl's group instead: a background group may not read from
//! the terminal, and Ctrl-C reaches the command there anyway.

use std::{io, os::unix::process::ExitStatusExt, process::ExitStatus, time::Duration};

use billing_client::{AcquireOptions, LeaseGuard, Loss, SessionOptions};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::process::{Child, Command};

use super::{context::Context, signals::Signals, watchdog::Watchdog};
use crate::{
    args::Acquire,
    failure::{Exit, Problem},
};

/// Between SIGTERM and SIGKILL, for a command whose lease is lost.
const GRACE: Duration = Duration::from_secs(5);
/// When billingctl is killed, its last keep-alive is up to a third of the TTL old. SIGKILL follows
/// within half of the TTL, so before another client can get the lease.
const GRACES_PER_TTL: u32 = 2;

/// The exit codes of a shell for a command that does not exist, and for one that is not executable.
const NOT_FOUND: u8 = 127;
const NOT_RUNNABLE: u8 = 126;
/// A shell's exit code for a command that a signal has ended is this plus the signal's number.
const BY_SIGNAL: i32 = 128;

pub async fn run(mut context: Context<'_, '_>, acquire: Acquire) -> Result<Exit, Problem> {
    let mut signals = Signals::listen()?;
    let holder = acquire.holder.clone().unwrap_or_else(default_holder);
    // The lease lasts as long as its session, which the client keeps alive.
    let client = context.cluster.client().await?;
    let session = client
        .open_session(SessionOptions::new(holder, acquire.ttl))
        .await?;
    let granted = tokio::select! {
        granted = session.acquire(&acquire.invoice_id, AcquireOptions::wait(acquire.wait)) => granted,
        signal = signals.next() => {
            // Closing the session also withdraws the request for the lease.
            let _ = session.close().await;
            return Err(Problem::Reported(ended_by(signal)));
        }
    };
    let guard = match granted {
        Ok(guard) => guard,
        Err(failure) => {
            let _ = session.close().await; // If this fails, the session ends by its TTL.
            return Err(failure.into());
        }
    };
    let ran = hold(&mut context, &acquire, &guard, &mut signals).await;
    // A lost lease needs no release.
    if guard.is_valid()
        && let Err(failure) = session.close().await
    {
        let ttl = humantime::format_duration(acquire.ttl);
        context.say(&format!(
            "the lease on {} was not released and ends within {ttl}: {failure}",
            acquire.invoice_id
        ));
    }
    ran
}

/// Runs the command under the lease to its end.
async fn hold(
    context: &mut Context<'_, '_>,
    acquire: &Acquire,
    guard: &LeaseGuard,
    signals: &mut Signals,
) -> Result<Exit, Problem> {
    let Some((program, arguments)) = acquire.command.split_first() else {
        return Ok(Exit::Done);
    };
    let name = program.to_string_lossy().into_owned();
    let own_group = !context.streams.stdin_is_terminal;
    let mut watchdog = match Watchdog::start(GRACE.min(acquire.ttl / GRACES_PER_TTL)) {
        Ok(watchdog) => Some(watchdog),
        Err(error) => {
            context.say(&format!(
                "cannot run /bin/sh, so {name} goes on if billingctl is killed: {error}"
            ));
            None
        }
    };
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env("BILLING_INVOICE", guard.invoice_id())
        .env("BILLING_TOKEN", guard.token().0.to_string())
        .kill_on_drop(true);
    if own_group {
        command.process_group(match &mut watchdog {
            Some(watchdog) => {
                watchdog.guard_group().await;
                watchdog.group.as_raw_nonzero().get()
            }
            None => 0,
        });
    }
    let child = match command.spawn() {
        Ok(child) => child,
        Err(error) => {
            if let Some(watchdog) = watchdog {
                watchdog.command_ended().await;
            }
            let code = if error.kind() == io::ErrorKind::NotFound {
                NOT_FOUND
            } else {
                NOT_RUNNABLE
            };
            context.say(&format!("failed: cannot run {name}: {error}"));
            return Err(Problem::Reported(Exit::Command(code)));
        }
    };
    if !own_group && let (Some(watchdog), Some(id)) = (&mut watchdog, child.id()) {
        watchdog.guard_process(id).await;
    }
    let mut running = Running {
        child,
        own_group,
        watchdog,
    };
    let ended = running.wait_for_end(context, guard, signals, &name).await;
    if let Some(watchdog) = running.watchdog {
        watchdog.command_ended().await;
    }
    ended
}

fn lost(guard: &LeaseGuard, name: &str, loss: &Loss, end: &str) -> Problem {
    Problem::failed(
        format!(
            "the lease on {} was lost ({loss}); {name} {end}",
            guard.invoice_id()
        ),
        format!(
            "another holder may work on it by now: check what was changed without token {}",
            guard.token().0
        ),
    )
}

fn exit_of(status: ExitStatus) -> Exit {
    let code = status
        .code()
        .or_else(|| status.signal().map(|signal| BY_SIGNAL + signal))
        .unwrap_or(BY_SIGNAL);
    Exit::Command(u8::try_from(code).unwrap_or(u8::MAX))
}

fn ended_by(signal: Signal) -> Exit {
    Exit::Command(u8::try_from(BY_SIGNAL + signal.as_raw()).unwrap_or(u8::MAX))
}

struct Running {
    child: Child,
    own_group: bool,
    watchdog: Option<Watchdog>,
}

impl Running {
    /// Returns when the command has ended, by itself or because its lease is lost.
    async fn wait_for_end(
        &mut self,
        context: &Context<'_, '_>,
        guard: &LeaseGuard,
        signals: &mut Signals,
        name: &str,
    ) -> Result<Exit, Problem> {
        loop {
            tokio::select! {
                biased;
                ended = self.child.wait() => {
                    let status = ended.map_err(|error| Problem::unknown(format!("cannot tell how {name} exited: {error}"), ""))?;
                    // If the machine slept, the lease may have ended before the command did.
                    return match guard.loss() {
                        None => Ok(exit_of(status)),
                        Some(loss) => Err(lost(guard, name, &loss, "exited after that")),
                    };
                }
                loss = guard.lost() => {
                    self.stop(context).await;
                    return Err(lost(guard, name, &loss, "was stopped"));
                }
                signal = signals.next() => self.forward(signal),
            }
        }
    }

    /// Passes a signal on to the command. Ctrl-C in a terminal has reached it already.
    fn forward(&self, signal: Signal) {
        if self.own_group || signal != Signal::INT {
            self.send(signal);
        }
    }

    /// Sends SIGTERM, and SIGKILL after [`GRACE`].
    async fn stop(&mut self, context: &Context<'_, '_>) {
        self.send(Signal::TERM);
        tokio::select! {
            biased;
            _ = self.child.wait() => {}
            () = context.env.clock.sleep(GRACE) => {}
        }
        // The group may outlive its first process.
        self.send(Signal::KILL);
        let _ = self.child.wait().await; // The lost lease is reported in any case.
    }

    fn send(&self, signal: Signal) {
        // `None`: it has ended, and another process may have its number by now.
        let child = self.child.id().and_then(|id| i32::try_from(id).ok());
        let child = child.and_then(Pid::from_raw);
        let group = self.watchdog.as_ref().map(|watchdog| watchdog.group);
        // An error means that the command has just ended.
        let _ = match (self.own_group, group.or(child), child) {
            (true, Some(group), _) => kill_process_group(group, signal),
            (false, _, Some(child)) => kill_process(child, signal),
            (true, None, _) | (false, _, None) => Ok(()),
        };
    }
}

/// `ana@host`
pub fn default_holder() -> String {
    let names = ["USER", "LOGNAME"];
    let user = names.into_iter().find_map(|name| std::env::var(name).ok());
    let user = user.unwrap_or_else(|| format!("uid{}", rustix::process::getuid()));
    let system = rustix::system::uname();
    format!("{user}@{}", system.nodename().to_string_lossy())
}
