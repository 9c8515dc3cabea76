//! Runs `billingctl dev`, and finds its ports and its child processes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, kill_process};
use serde_json::Value;

use super::{Output, Process, Signal, TIMEOUT, run, wait_until};
use crate::http;

/// `billingctl dev` after it has said that it is ready.
pub struct Dev {
    pub process: Process,
    pub data: PathBuf,
}

impl Dev {
    /// `command` is `billingctl dev` with its flags, and without `--data`.
    pub async fn start(folder: &Path, mut command: Command) -> Result<Dev> {
        command.arg("--free-ports");
        Dev::start_as_given(folder, command).await
    }

    /// Like [`Dev::start`], on the ports that `command` names or on the default ones.
    pub async fn start_as_given(folder: &Path, mut command: Command) -> Result<Dev> {
        // The harness would raise the time-out, and users have the default.
        command
            .current_dir(folder)
            .env_remove("BILLINGD_LEADER_TIMEOUT");
        let mut process = Process::start("dev", command, &Output::File(folder.join("dev.log")))?;
        process.wait_for_words("  billingctl --endpoints ").await?;
        let printed = process.printed();
        let data = printed.lines().find_map(|line| line.strip_prefix("data "));
        let data = folder.join(data.context("no data folder")?.trim());
        Ok(Dev { process, data })
    }

    pub fn printed(&self) -> String {
        self.process.printed()
    }

    /// The address of a port in `dev.json`, such as `api` or `nodes/0/clients`.
    pub fn address(&self, port: &str) -> Result<String> {
        let setup: Value = serde_json::from_slice(&fs::read(self.data.join("dev.json"))?)?;
        let port = setup["ports"].pointer(&format!("/{port}"));
        Ok(format!("127.0.0.1:{}", port.context("no such port")?))
    }

    /// The nodes' addresses for clients.
    pub fn endpoints(&self) -> Vec<String> {
        (0..)
            .map(|node| self.address(&format!("nodes/{node}/clients")))
            .map_while(Result::ok)
            .collect()
    }

    /// Runs the `curl` line that it has printed, for this invoice. Returns the answer.
    pub fn charge(&self, invoice: &str) -> Result<String> {
        let printed = self.printed();
        let line = printed
            .lines()
            .find(|line| line.starts_with("  curl "))
            .context("no curl line")?
            .replace("inv-7", invoice);
        let line = format!("{line} --retry 30 --retry-delay 1 --retry-connrefused");
        let mut shell = Command::new("sh");
        run(shell.args(["-c", &line]).env("no_proxy", "127.0.0.1"))?.expect(0, &[r#""paid""#])
    }

    /// Waits until the HTTP API shows an invoice with `wanted` at this JSON pointer.
    pub async fn wait_for_field(&self, invoice: &str, pointer: &str, wanted: Value) -> Result<()> {
        let url = format!("http://{}/v1/invoices/{invoice}", self.address("api")?);
        let what = format!("{invoice} has {pointer} = {wanted}");
        wait_until(&what, TIMEOUT, async || {
            // The worker may be starting.
            let shown = http::get(&url).await.and_then(|response| response.json());
            Ok(shown.is_ok_and(|shown| shown.pointer(pointer) == Some(&wanted)))
        })
        .await
    }

    /// Presses Ctrl-C.
    pub async fn stop(mut self) -> Result<()> {
        let children = self.children();
        self.process.signal(Signal::INT)?;
        self.process.expect_exit(0, &[]).await?;
        ensure!(!children.is_empty(), "no process id was recorded");
        ensure!(!children.into_iter().any(runs), "a process is left");
        Ok(())
    }

    /// Sends SIGKILL, and waits until all these children have ended by themselves.
    pub async fn kill(mut self, children: usize) -> Result<()> {
        let running = self.children();
        assert_eq!(running.len(), children);
        self.process.kill()?;
        let ended = async || Ok(!running.iter().copied().any(runs));
        wait_until("all processes have ended", TIMEOUT, ended).await
    }

    /// Kills a child, and waits until it runs again.
    pub async fn kill_child(&self, name: &str) -> Result<()> {
        let killed = self.pid(name)?;
        kill_process(killed, Signal::KILL)?;
        let restarted = async || Ok(self.pid(name).is_ok_and(|pid| pid != killed));
        wait_until(&format!("{name} runs again"), TIMEOUT, restarted).await
    }

    pub fn pid(&self, name: &str) -> Result<Pid> {
        let text = fs::read_to_string(self.data.join(name).with_extension("pid"))?;
        Pid::from_raw(text.trim().parse()?).context("no process id")
    }

    pub fn children(&self) -> Vec<Pid> {
        let names = ["worker", "sandbox", "node-1", "node-2", "node-3"];
        names.iter().flat_map(|name| self.pid(name)).collect()
    }
}

/// Whether the process runs. A zombie has no program file.
pub fn runs(process: Pid) -> bool {
    Path::new(&format!("/proc/{}/exe", process.as_raw_nonzero())).exists()
}

/// The command `billingctl dev FLAGS` of this program.
pub fn dev(billingctl: &Path, flags: &str) -> Command {
    let mut command = Command::new(billingctl);
    command.arg("dev").args(flags.split_whitespace());
    command
}
