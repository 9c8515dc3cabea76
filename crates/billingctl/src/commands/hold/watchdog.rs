//! The watchdog: a second process of this program, between billingctl and the command. It ends all
//! descendants before the lease expires, even if billingctl is stopped or killed. It also passes
//! signals on to the command. It needs no network, and prints nothing.

use std::{
    env,
    ffi::OsStr,
    fs::File,
    io::{self, Read},
    os::unix::{fs::PermissionsExt, process::CommandExt},
    path::PathBuf,
    process::{Command, ExitCode, Stdio},
    time::Duration,
};

use billing_env::{BootTime, Clock};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpgid, getppid, kill_process, kill_process_group};
use tokio::signal::unix::{SignalKind, signal};

use super::{
    backstop::Backstop,
    bystander::Bystander,
    descendants::{Descendants, Signalled, own_children},
    helper::PROGRAM,
    link::{Job, Link, Message, Report, WatchdogCommand},
    relay::{Arrival, Receiver, Relay, Target, WINDOW},
};
use crate::commands::signals::{Signals, is_interruption};

/// The watchdog's exit code if descendants remain that it may not signal.
pub const OUT_OF_REACH: u8 = 3;

/// The longest time between SIGTERM and SIGKILL.
const GRACE_MAX: Duration = Duration::from_secs(5);
/// Timers stand still while the machine is suspended, so the watchdog reads the clock this often.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The exit codes of a shell for a command that does not exist, and for one that is not executable.
const NOT_FOUND: u8 = 127;
const NOT_RUNNABLE: u8 = 126;
/// A file with a zero among its first bytes is a binary, for example of another architecture.
const SCRIPT_HEAD_BYTES: u64 = 128;

/// When the descendants get their signals.
pub struct Schedule {
    pub ttl: Duration,
    pub valid_until_ns: u64,
}

impl Schedule {
    /// When SIGTERM is due, unless the lease is extended. A keep-alive is sent after a third of the
    /// TTL, so nearly half of the TTL remains for a fail-over.
    pub fn stop_at(&self) -> BootTime {
        self.before_expiry(self.lead())
    }

    /// Returns when SIGKILL follows a SIGTERM at `now`: after half the TTL or [`GRACE_MAX`],
    /// whichever is less, and at the latest shortly before the lease expires. The client learns of
    /// a forced release within a third of the TTL, so the command is gone within one TTL.
    pub fn kill_at(&self, now: BootTime) -> BootTime {
        let latest = self.before_expiry(self.lead() / 5);
        latest.min(now + GRACE_MAX.min(self.ttl / 2))
    }

    fn lead(&self) -> Duration {
        GRACE_MAX.min(self.ttl / 6)
    }

    fn before_expiry(&self, by: Duration) -> BootTime {
        BootTime(0) + Duration::from_nanos(self.valid_until_ns).saturating_sub(by)
    }
}

/// Runs in the watchdog: gets its job at `socket`, and carries it out. Fails only before the
/// command starts.
pub async fn watch(socket: &str, clock: &dyn Clock) -> io::Result<ExitCode> {
    let signals = Signals::listen_for_command()?;
    let mut link = Link::connect(socket, getppid().ok_or(io::ErrorKind::NotFound)?).await?;
    let job: Job = link.receive().await.ok_or(io::ErrorKind::UnexpectedEof)?;
    let backstop = Backstop::start(&job.marker);
    let code = run(&job, link, signals, backstop.as_ref(), clock).await;
    if let Some(backstop) = backstop {
        backstop.dismiss();
    }
    code
}

/// Starts the command, and follows billingctl's orders. Fails only before the command starts.
async fn run(
    job: &Job,
    mut link: Link,
    mut signals: Signals,
    backstop: Option<&Backstop>,
    clock: &dyn Clock,
) -> io::Result<ExitCode> {
    let mut exits = signal(SignalKind::child())?;
    let mut descendants = Descendants::adopt()?;
    let mut bystander = Bystander::start(signals.kinds()).await;
    let group = job
        .group
        .or(backstop.map(|backstop| backstop.group.as_raw_pid()))
        .map_or_else(new_group, Ok)?;
    let tell_backstop = |command| {
        backstop
            .into_iter()
            .for_each(|backstop| backstop.set_command(command))
    };
    let mut schedule = Schedule {
        ttl: job.ttl,
        valid_until_ns: job.valid_until_ns,
    };
    let helpers = own_children();
    // These came before the command, so they do not show that it has got them.
    signals.take_pending().await;
    let started = if clock.boottime() < schedule.stop_at().min(BootTime(job.start_by_ns)) {
        link.send(&Message::Starting).await;
        start(job, group)
    } else {
        Err(Report::Overdue)
    };
    let command = match started {
        Ok(command) => command,
        Err(report) => {
            link.send(&Message::Report(report)).await;
            return Ok(ExitCode::SUCCESS);
        }
    };
    tell_backstop(Some(command));
    let mut is_running = true;
    let mut relay = Relay::default();
    let mut has_terminated_group = false;
    let mut delayed_report: Option<(BootTime, Report)> = None;
    loop {
        let now = clock.boottime();
        if let Some((_, report)) = delayed_report.take_if(|(due_at, _)| *due_at <= now) {
            link.send(&Message::Report(report)).await;
        }
        let left = schedule.stop_at().since(now);
        let next_signal_in = relay.due_at().map_or(Duration::MAX, |at| at.since(now));
        let report_in = delayed_report
            .as_ref()
            .map_or(Duration::MAX, |(at, _)| at.since(now));
        tokio::select! {
            biased;
            order = link.receive() => match order {
                Some(WatchdogCommand::ValidUntil(ns)) => schedule.valid_until_ns = ns,
                Some(WatchdogCommand::Signal(number, receiver)) => {
                    if let Some(signal) = Signal::from_named_raw(number) {
                        relay.note(Arrival { signal, receiver }, clock.boottime());
                    }
                }
                Some(WatchdogCommand::Leave) => return Ok(ExitCode::SUCCESS),
                None => break,
            },
            () = std::future::ready(()), if left.is_zero() => {
                link.send(&Message::Report(Report::Overdue)).await;
                break;
            }
            _ = exits.recv() => {
                if let Some(report) = reap(&mut descendants, command) {
                    is_running = false;
                    tell_backstop(None);
                    // The command's orphans are children of this process now.
                    if own_children().iter().any(|child| !helpers.contains(child)) {
                        link.send(&Message::LeftRunning).await;
                        // A signal may have ended the command. Its reports show whether the orphans
                        // have got it too, and billingctl sends none once it knows of the exit.
                        delayed_report = Some((clock.boottime() + WINDOW.min(left / 4), report));
                    } else {
                        link.send(&Message::Report(report)).await;
                    }
                }
            }
            signal = signals.next() => {
                relay.note(Arrival { signal, receiver: Receiver::Watchdog }, clock.boottime());
            }
            Some(signal) = bystander.next() => {
                relay.note(Arrival { signal, receiver: Receiver::Bystander }, clock.boottime());
            }
            () = clock.sleep(left.min(next_signal_in).min(report_in).min(CHECK_EVERY)) => {
                // Another process may get the id of a command that has exited.
                while let Some((signal, target)) = relay.take_due(clock.boottime()) && is_running {
                    pass_on(signal, target, job, command, group);
                    has_terminated_group |= signal == Signal::TERM && target == Target::Group;
                }
            }
        }
    }
    // Its shell is a descendant, and outlives SIGTERM.
    drop(bystander);
    let kill_at = schedule.kill_at(clock.boottime());
    // With a terminal, the command shares billingctl's group.
    has_terminated_group |= job.group.is_some() && relay.was_sent_to_group(Signal::TERM);
    let terminated = if is_running {
        // The lease ends, so a command that has outlived an earlier SIGTERM must stop now.
        Signalled::None
    } else if relay.was_sent_to_all(Signal::TERM) {
        Signalled::All
    } else if has_terminated_group {
        Signalled::Group(group)
    } else {
        Signalled::None
    };
    Ok(if descendants.end(clock, kill_at, terminated).await {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(OUT_OF_REACH)
    })
}

/// Sends a signal to the processes that would have got it without billingctl, and have not got it.
/// `group` is the process group in which the command has started.
fn pass_on(signal: Signal, target: Target, job: &Job, command: Pid, group: i32) {
    // A stopped process handles an interruption only when it continues.
    let resume = is_interruption(signal).then_some(Signal::CONT);
    // Programs such as `timeout` move to a group of their own.
    let is_in_group = getpgid(Some(command)).is_ok_and(|now| now.as_raw_pid() == group);
    let own_group = Pid::from_raw(group).filter(|_| job.group.is_none());
    // A failure means that the process has exited, or belongs to another user.
    for signal in [signal].into_iter().chain(resume) {
        if let (Target::Group, Some(own_group)) = (target, own_group) {
            let _ = kill_process_group(own_group, signal);
        }
        if target == Target::Command || !is_in_group {
            let _ = kill_process(command, signal);
        }
    }
}

/// Makes a process group, which lasts until its short-lived leader is reaped. The command must not
/// lead one, because `setsid` would then fork and return. It must not join the watchdog's either,
/// because a signal to that group could stop the watchdog.
fn new_group() -> io::Result<i32> {
    let mut leader = Command::new(PROGRAM);
    leader.arg("--version").stdout(Stdio::null());
    Ok(Pid::from_child(&leader.process_group(0).spawn()?).as_raw_pid())
}

/// Starts the command. As `execvp` does, it passes a script without `#!` to the shell.
fn start(job: &Job, group: i32) -> Result<Pid, Report> {
    let spawn = |command: &mut Command| {
        command
            .args(&job.arguments)
            .env(&job.marker, "1")
            .process_group(group)
            .spawn()
    };
    let mut started = spawn(&mut Command::new(&job.program));
    if let Err(error) = &started
        && Errno::from_io_error(error) == Some(Errno::NOEXEC)
        && let Some(script) = find_script(&job.program)
    {
        started = spawn(Command::new("/bin/sh").arg("--").arg(script));
    }
    started
        .map(|child| Pid::from_child(&child))
        .map_err(|error| Report::NotStarted {
            code: match error.kind() {
                io::ErrorKind::NotFound => NOT_FOUND,
                _ => NOT_RUNNABLE,
            },
            error: error.to_string(),
        })
}

/// Returns the file that a command's name stands for, unless it is a binary.
fn find_script(program: &OsStr) -> Option<PathBuf> {
    let is_executable = |path: &PathBuf| {
        path.metadata()
            .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    let path = if program.as_encoded_bytes().contains(&b'/') {
        PathBuf::from(program)
    } else {
        env::split_paths(&env::var_os("PATH")?)
            .map(|folder| folder.join(program))
            .find(is_executable)?
    };
    let mut head = Vec::new();
    File::open(&path)
        .ok()?
        .take(SCRIPT_HEAD_BYTES)
        .read_to_end(&mut head)
        .ok()?;
    (!head.contains(&0)).then_some(path)
}

/// Collects the children that have exited. Returns a report if the command is among them.
fn reap(descendants: &mut Descendants, command: Pid) -> Option<Report> {
    let mut report = None;
    descendants.reap(|id, status| {
        if id == command {
            report = status
                .terminating_signal()
                .map(Report::Killed)
                .or(status.exit_status().map(Report::Exited));
        }
    });
    report
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_leave_time_for_a_fail_over_and_come_before_the_expiry() {
        let at = |ms| BootTime(0) + Duration::from_millis(ms);
        // The TTL, the end of the lease, SIGTERM and SIGKILL before it, SIGKILL after a stop at 0.
        for [ttl, valid_until, stop, kill, early_kill] in [
            [3_000, 2_840, 2_340, 2_740, 1_500],
            [30_000, 29_300, 24_300, 28_300, 5_000],
            [300_000, 293_900, 288_900, 292_900, 5_000],
        ] {
            let schedule = Schedule {
                ttl: Duration::from_millis(ttl),
                valid_until_ns: at(valid_until).0,
            };
            assert_eq!(schedule.stop_at(), at(stop));
            assert_eq!(schedule.kill_at(at(stop)), at(kill));
            assert_eq!(schedule.kill_at(at(0)), at(early_kill));
        }
    }
}
