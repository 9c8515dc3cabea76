//! One run of the user's job: its environment and its process group.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};

use anyhow::Context;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};

pub const TEST_KEY: &str = "sk_test_verdict";

/// Whether the text contains one of Stripe's live keys. `task_live_run` does not.
pub fn has_live_key(text: &OsStr) -> bool {
    text.to_string_lossy()
        .split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
        .any(|word| {
            ["sk_live_", "rk_live_", "sk_org_"]
                .iter()
                .any(|prefix| word.starts_with(prefix))
        })
}

/// A process group. Dropping it kills all its processes.
pub struct Job {
    leader: Child,
    status: Option<ExitStatus>,
}

impl Job {
    /// Starts the command in a new process group. Its environment points it at the sandbox on this
    /// port of 127.0.0.1, and has a test key in the place of each live key. Its stdout goes to our
    /// stderr.
    pub fn start(words: &[OsString], port: u16) -> anyhow::Result<Job> {
        let (program, arguments) = words.split_first().context("the command is empty")?;
        let url = format!("http://127.0.0.1:{port}");
        let live = env::vars_os().filter(|(_, value)| has_live_key(value));
        let no_proxy = match env::var("no_proxy").or_else(|_| env::var("NO_PROXY")) {
            Ok(hosts) if hosts == "*" => hosts,
            Ok(hosts) => format!("127.0.0.1,{hosts}"),
            Err(_) => "127.0.0.1".to_owned(),
        };
        let leader = Command::new(program)
            .args(arguments)
            // A dotenv library would fill a removed variable with the live key again.
            .envs(live.map(|(name, _)| (name, TEST_KEY)))
            .env("STRIPE_API_KEY", TEST_KEY)
            .env("STRIPE_SECRET_KEY", TEST_KEY)
            .env("STRIPE_API_BASE", &url)
            .env("STRIPE_API_PORT", port.to_string())
            .env("BILLING_PROVIDER_KEY", TEST_KEY)
            .env("BILLING_WORKER_PROVIDER_URL", &url)
            .env_remove("BILLING_WORKER_PROVIDER_KEY_FILE")
            .envs([("no_proxy", &no_proxy), ("NO_PROXY", &no_proxy)])
            .stdin(Stdio::null())
            .stdout(io::stderr())
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        Ok(Job {
            leader,
            status: None,
        })
    }

    /// The exit status, once `reap` or `kill` has seen the end.
    pub fn status(&self) -> Option<ExitStatus> {
        self.status
    }

    /// If the command has ended, records its exit status and kills the processes that it left
    /// behind. Does not wait for a running command.
    pub fn reap(&mut self) -> io::Result<()> {
        // NOWAIT leaves a zombie, so no other process can get the group's id before the kill.
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let leader = WaitId::Pid(Pid::from_child(&self.leader));
        if self.status.is_none() && waitid(leader, options)?.is_some() {
            self.kill()?;
        }
        Ok(())
    }

    /// Sends SIGKILL to the whole group, and waits for the command to end.
    pub fn kill(&mut self) -> io::Result<()> {
        if self.status.is_none() {
            kill_process_group(Pid::from_child(&self.leader), Signal::KILL)?;
            self.status = Some(self.leader.wait()?);
        }
        Ok(())
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            eprintln!("cannot kill process group {}: {error}", self.leader.id());
        }
    }
}
