//! `billingctl lease acquire ... -- COMMAND`: holds a lease while a command runs, as `flock` does
//! with a file. After a signal or a lost lease, all descendants end before the lease does.
//!
//! billingctl keeps the lease alive. Its child, the [`watchdog`], is the command's parent. The
//! [`backstop`] acts if both are killed.

mod backstop;
mod descendants;
mod link;
mod supervise;
mod watchdog;

use std::time::Duration;

use billing_client::{AcquireOptions, LeaseGuard, Loss, Session, SessionOptions};
use billing_env::within;

use self::supervise::{BY_SIGNAL, Processes, StopReason, Supervised};
use super::{
    context::Context,
    lease_wait::{refused, wait_in_turns},
    signals::Signals,
};
use crate::{
    args::Acquire,
    failure::{Exit, Problem, or_rejection},
};

pub use self::watchdog::run_as_watchdog;

/// Opens a session, waits for the lease, runs the command, and closes the session, which releases
/// the lease. Returns the command's exit code, or an error if the lease was lost.
pub async fn run(mut context: Context<'_, '_>, acquire: Acquire) -> Result<Exit, Problem> {
    let mut signals = Signals::listen()?;
    let holder = acquire.holder.clone().unwrap_or_else(default_holder);
    // The lease lasts as long as its session, which the client keeps alive.
    let client = context.cluster.client().await?;
    let mut session = client
        .open_session(SessionOptions::new(holder, acquire.ttl))
        .await?;
    let guard = match wait_for_lease(&mut context, &acquire, &mut session, &mut signals).await {
        Ok(guard) => guard,
        Err(problem) => {
            // This also withdraws the request. If it fails, the session ends by its TTL.
            let _ = session.close().await;
            return Err(problem);
        }
    };
    let ran = hold(&mut context, &acquire, &guard, &mut signals).await;
    // A lease that is lost, or expires meanwhile, needs no release.
    if guard.is_valid()
        && let Some(Err(failure)) =
            within(&*context.env.clock, guard.remaining(), session.close()).await
    {
        let ttl = humantime::format_duration(acquire.ttl);
        context.say(&format!(
            "the lease on {} was not released and ends within {ttl}: {failure}",
            acquire.invoice_id
        ));
    }
    ran
}

async fn wait_for_lease(
    context: &mut Context<'_, '_>,
    acquire: &Acquire,
    session: &mut Session,
    signals: &mut Signals,
) -> Result<LeaseGuard, Problem> {
    let clock = context.env.clock.clone();
    let began = clock.monotonic();
    let waited = || clock.monotonic().since(began);
    let waiting = wait_in_turns(acquire.wait, waited, async |mut turn: Duration| {
        loop {
            let options = AcquireOptions::wait(turn);
            let answer = session.acquire(&acquire.invoice_id, options).await;
            if session.is_valid() || waited() >= acquire.wait {
                return answer;
            }
            // An outage has outlasted the TTL. Nothing runs yet, so a new session waits on.
            let _ = session.close().await;
            let renewed = SessionOptions::new(session.holder(), acquire.ttl);
            *session = session.client().open_session(renewed).await?;
            turn = turn.min(acquire.wait.saturating_sub(waited()));
        }
    });
    let answer = tokio::select! {
        answer = waiting => or_rejection(answer)?,
        signal = signals.next() => return Err(Problem::Reported(exit(BY_SIGNAL + signal.as_raw()))),
    };
    answer.map_err(|rejection| refused(context, rejection, acquire.conflict_exit_code))
}

/// Runs the command. Returns when the lease may be released.
async fn hold(
    context: &mut Context<'_, '_>,
    acquire: &Acquire,
    guard: &LeaseGuard,
    signals: &mut Signals,
) -> Result<Exit, Problem> {
    let Some(name) = acquire.command.first().map(|name| name.to_string_lossy()) else {
        return Ok(Exit::Done);
    };
    let clock = context.env.clock.clone();
    let release_from = clock.monotonic() + acquire.hold_at_least.unwrap_or_default();
    let stdin_is_terminal = context.streams.stdin_is_terminal;
    let started = Supervised::start(&context.env, acquire, guard, stdin_is_terminal).await;
    let mut command = started.map_err(|error| {
        let what = format!("cannot start the watchdog, so {name} was not run: {error}");
        Problem::failed(what, "check that /proc is mounted")
    })?;
    let end = command.wait(&*clock, guard, signals).await;
    let processes = command.finish(&*clock, &end).await;
    if processes == Processes::OutOfReach {
        context.say(&format!(
            "processes of {name} still run: billingctl may not signal them"
        ));
    }
    match end {
        StopReason::ByItself(code) | StopReason::Killed(code) => {
            tokio::select! {
                biased;
                () = clock.sleep(release_from.since(clock.monotonic())) => {}
                _ = signals.next() => {}
                loss = guard.lost() => context.say(&format!(
                    "the lease on {} was lost ({loss}) after {name} had exited",
                    guard.invoice_id()
                )),
            }
            Ok(exit(code))
        }
        StopReason::Interrupted(code) => Ok(exit(code)),
        StopReason::NotStarted { code, error } => {
            context.say(&format!("failed: cannot run {name}: {error}"));
            Err(Problem::Reported(Exit::Command(code)))
        }
        StopReason::Stopped(loss) if processes == Processes::NeverStarted => Err(Problem::failed(
            format!(
                "the lease on {} was lost ({loss}); {name} was not run",
                guard.invoice_id()
            ),
            "repeat, perhaps with a longer --ttl",
        )),
        StopReason::WatchdogGone if processes == Processes::NeverStarted => Err(Problem::failed(
            format!("the watchdog ended, so {name} was not run"),
            "repeat",
        )),
        StopReason::Stopped(loss) => Err(lost(guard, &name, &loss, "was stopped")),
        StopReason::ExitedTooLate(loss) => Err(lost(guard, &name, &loss, "exited after that")),
        StopReason::WatchdogGone => Err(Problem::failed(
            format!("the watchdog ended or hung, so {name} was killed"),
            "check how far it got",
        )),
    }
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

fn exit(code: i32) -> Exit {
    Exit::Command(u8::try_from(code).unwrap_or(u8::MAX))
}

/// The default name of a lease's holder: user and host, such as `ana@host`.
pub fn default_holder() -> String {
    let names = ["USER", "LOGNAME"];
    let user = names
        .into_iter()
        .find_map(|name| std::env::var(name).ok())
        .unwrap_or_else(|| format!("uid{}", rustix::process::getuid()));
    let system = rustix::system::uname();
    format!("{user}@{}", system.nodename().to_string_lossy())
}
