//! A child process: how it starts, where its output goes, and that it never outlives this process.

use std::{
    fs::File,
    os::unix::process::CommandExt,
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, kill_process};

use super::orphans::{Watchdog, die_with_parent};
use super::{TIMEOUT, wait_until};

pub use rustix::process::Signal;

/// Polling interval for the exit of a child: `std::process::Child` has no way to await it.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Lines of its output in an error message.
const LINES_SHOWN: usize = 40;
/// The variable for `--http-listen`. It is `off` unless a command sets or removes it.
pub const HTTP_LISTEN: &str = "BILLINGD_HTTP_LISTEN";
/// The variable for `--leader-timeout`. A test that wants probes passes the flag.
const LEADER_TIMEOUT: &str = "BILLINGD_LEADER_TIMEOUT";

/// Finds the program `name` beside the running program, or in a test program's profile folder.
pub fn binary(name: &str) -> Result<PathBuf> {
    let here = std::env::current_exe().context("cannot find my own program file")?;
    // Cargo puts a test program into `build/<package>/<hash>/out` of that folder.
    let is_test = here.parent().is_some_and(|folder| folder.ends_with("out"));
    here.ancestors()
        .nth(if is_test { 5 } else { 1 })
        .map(|folder| folder.join(name))
        .filter(|path| path.is_file())
        .with_context(|| {
            format!(
                "{name} is not beside {}: build it first (`make build`, or `make test` for tests)",
                here.display()
            )
        })
}

/// Destination of a child's standard output and standard error.
#[derive(Debug, Clone)]
pub enum Output {
    /// Appends both to this file.
    File(PathBuf),
    Discard,
}

/// A child process. It is killed and reaped when dropped.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    /// `None` on Linux, and after the child is reaped.
    watchdog: Option<Watchdog>,
    log: Option<PathBuf>,
    /// Length of the log when the process started. An earlier process wrote that part.
    log_before: usize,
}

impl Process {
    /// Starts `command` in its own process group, so that a Ctrl-C in the terminal reaches only us
    /// and we can stop the child in order. The child ends with us, even when we are killed with
    /// SIGKILL. Linux already kills it when the thread that started it ends.
    pub fn start(
        name: impl Into<String>,
        mut command: Command,
        output: &Output,
    ) -> Result<Process> {
        command.process_group(0);
        Process::spawn(name.into(), command, output)
    }

    /// As [`Process::start`], but in a session of its own, without our terminal. Not for busy
    /// processes: with autogroups, the kernel gives each session the CPU share that all tests
    /// together have.
    pub fn start_in_session(name: &str, mut command: Command, output: &Output) -> Result<Process> {
        leave_session(&mut command);
        Process::spawn(name.to_owned(), command, output)
    }

    fn spawn(name: String, mut command: Command, output: &Output) -> Result<Process> {
        command.stdin(Stdio::null());
        // A node's default HTTP port may be a port that another test has drawn. A flag wins over
        // this variable, and older releases ignore it.
        if !command.get_envs().any(|(name, _)| name == HTTP_LISTEN) {
            command.env(HTTP_LISTEN, "off");
        }
        // Unoptimized nodes that share a few cores with other tests stall for longer than the default.
        if cfg!(debug_assertions) && !command.get_envs().any(|(name, _)| name == LEADER_TIMEOUT) {
            command.env(LEADER_TIMEOUT, "10m");
        }
        let mut log = None;
        let mut log_before = 0;
        match output {
            Output::File(path) => {
                let file = File::options()
                    .create(true)
                    .append(true)
                    .open(path)
                    .with_context(|| format!("cannot write {}", path.display()))?;
                log_before = usize::try_from(file.metadata()?.len())?;
                command.stdout(file.try_clone()?).stderr(file);
                log = Some(path.clone());
            }
            Output::Discard => {
                command.stdout(Stdio::null()).stderr(Stdio::null());
            }
        }
        let dies_with_parent = die_with_parent(&mut command);
        let child = command
            .spawn()
            .with_context(|| format!("cannot start {name}: {:?}", command.get_program()))?;
        let mut process = Process {
            name,
            child,
            watchdog: None,
            log,
            log_before,
        };
        if !dies_with_parent {
            let watchdog = Watchdog::start(&process.child).context("cannot run /bin/sh")?;
            process.watchdog = Some(watchdog);
        }
        Ok(process)
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// What it has printed so far, if its output goes to a file.
    pub fn printed(&self) -> String {
        let log = self.log.as_ref().and_then(|path| std::fs::read(path).ok());
        let own = log.as_ref().and_then(|log| log.get(self.log_before..));
        String::from_utf8_lossy(own.unwrap_or_default()).into_owned()
    }

    /// The last lines that it has printed, for an error message.
    pub fn last_lines(&self, lines: usize) -> String {
        let printed = self.printed();
        let all: Vec<&str> = printed.lines().collect();
        all[all.len().saturating_sub(lines)..].join("\n")
    }

    /// Waits until it has printed `words`. Fails when it ends before.
    pub async fn wait_for_words(&mut self, words: &str) -> Result<()> {
        let what = format!("{} prints {words:?}", self.name);
        let waited = wait_until(&what, TIMEOUT, async || {
            let exited = self.exited()?;
            let found = self.printed().contains(words);
            ensure!(found || exited.is_none(), "it ended before: {exited:?}");
            Ok(found)
        });
        waited.await.with_context(|| self.last_lines(LINES_SHOWN))
    }

    /// Sends a signal. Fails when the process has ended: its pid may belong to another process by
    /// then.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        if let Some(status) = self.exited()? {
            bail!("{} has ended already ({status})", self.name);
        }
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal).with_context(|| format!("cannot signal {}", self.name))
    }

    /// Sends SIGKILL and waits for the exit. The ports of the process are free afterwards.
    pub fn kill(&mut self) -> Result<()> {
        self.child
            .kill()
            .with_context(|| format!("cannot kill {}", self.name))?;
        self.child.wait()?;
        self.watchdog = None;
        Ok(())
    }

    /// Returns the exit status, if the process has ended.
    pub fn exited(&mut self) -> Result<Option<ExitStatus>> {
        let status = self.child.try_wait()?;
        if status.is_some() {
            self.watchdog = None;
        }
        Ok(status)
    }

    /// Fails when it has ended. The error contains its last lines.
    pub fn check_running(&mut self) -> Result<()> {
        if let Some(status) = self.exited()? {
            bail!("{} ended ({status}):\n{}", self.name, self.last_lines(10));
        }
        Ok(())
    }

    /// Waits at most `at_most` for the exit, and returns its status. `None` if the process still
    /// runs.
    pub async fn ended(&mut self, at_most: Duration) -> Result<Option<ExitStatus>> {
        let deadline = tokio::time::Instant::now() + at_most;
        loop {
            if let Some(status) = self.exited()? {
                return Ok(Some(status));
            }
            if tokio::time::Instant::now() >= deadline {
                return Ok(None);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until it ends. Fails unless it ends with exit code `code` and has printed all `words`.
    pub async fn expect_exit(&mut self, code: i32, words: &[&str]) -> Result<()> {
        let status = self.ended(TIMEOUT).await?;
        let printed = self.printed();
        let missing = words.iter().find(|words| !printed.contains(**words));
        ensure!(
            status.and_then(|status| status.code()) == Some(code) && missing.is_none(),
            "{}: expected exit code {code} and {words:?}, got {status:?}:\n{}",
            self.name,
            self.last_lines(LINES_SHOWN)
        );
        Ok(())
    }

    /// Sends SIGTERM. Fails unless it then ends with exit code 0 and has printed all `words`.
    pub async fn terminate(&mut self, words: &[&str]) -> Result<()> {
        self.signal(Signal::TERM)?;
        self.expect_exit(0, words).await
    }

    /// Sends SIGTERM, and SIGKILL if the process has not ended after `patience`.
    pub async fn stop(&mut self, patience: Duration) -> Result<()> {
        if self.exited()?.is_some() {
            return Ok(());
        }
        // A process that was stopped with SIGSTOP receives SIGTERM only after SIGCONT.
        self.signal(Signal::TERM)?;
        self.signal(Signal::CONT).ok();
        if self.ended(patience).await?.is_none() {
            self.kill()?;
        }
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Fails when the process has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[allow(unsafe_code)]
fn leave_session(command: &mut Command) {
    // SAFETY: between fork and exec the closure makes one system call; it touches neither our
    // memory nor a lock.
    unsafe {
        command.pre_exec(|| {
            rustix::process::setsid()?;
            Ok(())
        });
    }
}
