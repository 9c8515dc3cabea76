//! The child processes of `billingctl dev`. None outlives it, even if it is killed.

use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom},
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    time::Duration,
};

use billing_env::{Clock, within};
use futures::future::select_all;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use super::{ports::Port, watchdog::Watchdog};
use crate::failure::Problem;

/// Between SIGTERM and SIGKILL. Longer than the grace of the nodes and of the worker.
const STOP_WAIT_MAX: Duration = Duration::from_secs(15);
/// An error shows this many of the last lines of a log, from this many of its last bytes.
const LOG_LINES_SHOWN: usize = 5;
const LOG_BYTES_READ: u64 = 8_192;

/// Which program a process runs.
#[derive(Clone, Copy)]
pub enum Role {
    Node(usize),
    Sandbox(Port),
    Worker(Port),
}

impl Role {
    /// The name of the process, which is also that of its log and of its file with the process id.
    pub fn name(self) -> String {
        match self {
            Role::Node(id) => format!("node-{id}"),
            Role::Sandbox(_) => "sandbox".to_owned(),
            Role::Worker(_) => "worker".to_owned(),
        }
    }
}

/// Where the processes write their output.
#[derive(Clone, Copy)]
pub enum Logs {
    Files,
    Stderr,
}

/// A process that has ended.
pub struct ExitedProcess {
    pub role: Role,
    pub status: ExitStatus,
    /// None: it wrote to stderr.
    log: Option<PathBuf>,
}

impl ExitedProcess {
    /// Whether it exited with 0, or was ended by SIGTERM or SIGKILL. After any other end, it would
    /// probably fail again if it were restarted.
    pub fn was_stopped(&self) -> bool {
        let signals = [Signal::KILL, Signal::TERM].map(|signal| Some(signal.as_raw()));
        self.status.success() || signals.contains(&self.status.signal())
    }
}

impl From<ExitedProcess> for Problem {
    fn from(ExitedProcess { role, status, log }: ExitedProcess) -> Problem {
        let what = format!("{} ended ({status})", role.name());
        match log {
            Some(log) => Problem::failed(what + &last_lines(&log).unwrap_or_default(), ""),
            None => Problem::failed(
                what + ", so the other nodes were stopped",
                "read the node's message above",
            ),
        }
    }
}

/// The running processes. They are in the group of a watchdog, so Ctrl-C reaches only billingctl.
pub struct Processes {
    folder: PathBuf,
    logs: Logs,
    /// In the order of their start.
    running: Vec<(Role, Child)>,
    watchdog: Watchdog,
}

impl Processes {
    /// Starts the watchdog, and no other process yet. Log files and process ids go to `folder`.
    pub fn new(folder: &Path, logs: Logs) -> Result<Processes, Problem> {
        let watchdog = Watchdog::start()
            .map_err(|error| Problem::failed(format!("cannot run /bin/sh: {error}"), ""))?;
        Ok(Processes {
            folder: folder.to_owned(),
            logs,
            running: Vec::new(),
            watchdog,
        })
    }

    /// Spawns `command` in the watchdog's group, and writes its pid file. With [`Logs::Files`], its
    /// output is appended to its log.
    pub fn start(&mut self, role: Role, mut command: Command) -> Result<(), Problem> {
        let mut start = || -> io::Result<()> {
            if let Some(log) = self.log(role) {
                let log = File::options().create(true).append(true).open(log)?;
                command.stdout(log.try_clone()?).stderr(log);
            }
            let child = command
                .stdin(Stdio::null())
                .process_group(self.watchdog.group.as_raw_nonzero().get())
                .spawn()?;
            let id = child.id().map(|id| format!("{id}\n"));
            self.running.push((role, child));
            fs::write(self.file(role, "pid"), id.unwrap_or_default())
        };
        let failed = |error| Problem::failed(format!("cannot start {}: {error}", role.name()), "");
        start().map_err(failed)
    }

    /// Waits until any process ends, and removes its pid file. Waits for ever if none runs. Cancel
    /// safe.
    pub async fn next_end(&mut self) -> Result<ExitedProcess, Problem> {
        if self.running.is_empty() {
            return std::future::pending().await;
        }
        let children = self.running.iter_mut();
        let (status, position, _) =
            select_all(children.map(|(_, child)| Box::pin(child.wait()))).await;
        let (role, _) = self.running.remove(position);
        self.remove_pid_file(role);
        let failed = |error| Problem::failed(format!("lost {}: {error}", role.name()), "");
        Ok(ExitedProcess {
            role,
            status: status.map_err(failed)?,
            log: self.log(role),
        })
    }

    /// Runs `work`. Fails if a process ends first.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Problem> {
        tokio::select! {
            done = work => Ok(done),
            ended = self.next_end() => Err(ended?.into()),
        }
    }

    /// Ends all processes with SIGTERM, and with SIGKILL after [`STOP_WAIT_MAX`]. The worker goes
    /// first, because it needs the others to finish its charges.
    pub async fn stop(mut self, clock: &dyn Clock) {
        let (worker, others): (Vec<_>, _) = std::mem::take(&mut self.running)
            .into_iter()
            .partition(|(role, _)| matches!(role, Role::Worker(_)));
        for together in [worker, others] {
            for (_, child) in &together {
                let id = child.id().and_then(|id| i32::try_from(id).ok());
                // An error means that the process has just ended.
                let _ = id
                    .and_then(Pid::from_raw)
                    .map(|id| kill_process(id, Signal::TERM));
            }
            for (role, mut child) in together {
                if within(clock, STOP_WAIT_MAX, child.wait()).await.is_none() {
                    let _ = child.kill().await;
                }
                self.remove_pid_file(role);
            }
        }
    }

    fn log(&self, role: Role) -> Option<PathBuf> {
        match self.logs {
            Logs::Files => Some(self.file(role, "log")),
            Logs::Stderr => None,
        }
    }

    fn file(&self, role: Role, extension: &str) -> PathBuf {
        self.folder.join(role.name()).with_extension(extension)
    }

    fn remove_pid_file(&self, role: Role) {
        // The next start replaces a file that stays.
        let _ = fs::remove_file(self.file(role, "pid"));
    }
}

/// Each line is indented, and follows a line break.
fn last_lines(log: &Path) -> io::Result<String> {
    let mut file = File::open(log)?;
    let mut bytes = Vec::new();
    let start = file.metadata()?.len().saturating_sub(LOG_BYTES_READ);
    file.seek(SeekFrom::Start(start))?;
    file.read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let skipped = text.lines().count().saturating_sub(LOG_LINES_SHOWN);
    Ok(text
        .lines()
        .skip(skipped)
        .flat_map(|line| ["\n  ", line])
        .collect())
}
