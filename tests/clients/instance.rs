//! One running adapter: its commands, its answers and its signals.

use std::fs::File;
use std::process::Stdio;

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Lines, Take};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

/// The suite reads no more from one adapter, as if its stdout had ended.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// When it is dropped, its process group is killed, as in the crash of its machine.
pub struct Instance {
    child: Child,
    commands: ChildStdin,
    answers: Lines<BufReader<Take<ChildStdout>>>,
}

impl Instance {
    pub fn start(mut command: Command, log: File) -> Result<Instance> {
        command
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log);
        let program = command.as_std().get_program().to_owned();
        let mut child = command
            .spawn()
            .with_context(|| format!("cannot start {program:?}"))?;
        let commands = child.stdin.take().context("no stdin")?;
        let stdout = child.stdout.take().context("no stdout")?;
        let answers = BufReader::new(stdout.take(OUTPUT_BYTES_MAX)).lines();
        Ok(Instance {
            child,
            commands,
            answers,
        })
    }

    pub async fn tell(&mut self, command: &str) -> Result<()> {
        let line = format!("{command}\n");
        self.commands
            .write_all(line.as_bytes())
            .await
            .context("the adapter has exited")
    }

    /// Cancel safe.
    pub async fn answer(&mut self) -> Result<String> {
        self.answers
            .next_line()
            .await?
            .context("the adapter has exited without an answer")
    }

    pub fn terminate(&self) -> Result<()> {
        let pid = self.pid().context("the adapter has exited")?;
        Ok(kill_process(pid, Signal::TERM)?)
    }

    pub async fn wait_for_exit(&mut self) -> Result<()> {
        self.child.wait().await?;
        Ok(())
    }

    /// None once the process is reaped, because another one may then have its id.
    fn pid(&self) -> Option<Pid> {
        Pid::from_raw(self.child.id()?.try_into().ok()?)
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        if let Some(group) = self.pid() {
            // Fails only if the group has ended already.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}
