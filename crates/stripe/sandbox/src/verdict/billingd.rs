//! The billingd between the job and the provider: `billingctl dev` on a temporary folder. The test
//! knows only its command line and its HTTP port.

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, anyhow, bail};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::unix::pipe;

use super::job::TEST_KEY;

/// A node and a worker. Dropping it ends them, and deletes their data.
pub struct Billingd {
    supervisor: Child,
    folder: TempDir,
}

impl Billingd {
    /// Starts `billingctl dev` in a temporary folder, with the provider on this port of 127.0.0.1.
    /// The future returns the address of the worker's HTTP API, once it can charge.
    pub fn start(
        port: u16,
        metadata_flag: Option<(&str, String)>,
    ) -> Result<(Billingd, impl Future<Output = Result<String>> + use<>)> {
        let [billingctl] = billing_env::find_programs(["billingctl"])
            .map_err(|missing| anyhow!("{}: {}", missing.what, missing.next))?;
        let folder = TempDir::with_prefix("billing-verdict-").context("no temporary folder")?;
        let (stdout, stdout_reader) = pipe::pipe()?;
        let supervisor = Command::new(billingctl)
            .args(["dev", "--free-ports", "--exit-with-parent", "-o", "jsonl"])
            .args(["--provider-url", &format!("http://127.0.0.1:{port}")])
            .args(metadata_flag.map(|(flag, keys)| format!("{flag}={keys}")))
            .arg("--data")
            .arg(folder.path().join("data"))
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .env("BILLING_PROVIDER_KEY", TEST_KEY)
            .stdin(Stdio::null())
            .stdout(stdout.into_blocking_fd()?)
            .process_group(0)
            .spawn()
            .context("cannot start billingctl")?;
        let address = async {
            let line = BufReader::new(stdout_reader).lines().next_line().await?;
            let ready: Value = serde_json::from_str(&line.context("billingd did not start")?)?;
            let url = ready["api"].as_str().context("billingd has no HTTP API")?;
            Ok(url.trim_start_matches("http://").to_owned())
        };
        Ok((Billingd { supervisor, folder }, address))
    }

    /// Sends SIGKILL to the worker. `billingctl dev` starts it again.
    pub fn kill_worker(&self) -> Result<()> {
        let text = fs::read_to_string(self.folder.path().join("data/worker.pid"))?;
        let worker = Pid::from_raw(text.trim().parse()?).context("no process id")?;
        Ok(kill_process(worker, Signal::KILL)?)
    }

    /// Fails if `billingctl dev` has exited.
    pub fn check_running(&mut self) -> Result<()> {
        match self.supervisor.try_wait()? {
            Some(status) => bail!("billingd ended ({status})"),
            None => Ok(()),
        }
    }
}

impl Drop for Billingd {
    fn drop(&mut self) {
        if self.check_running().is_ok()
            && kill_process(Pid::from_child(&self.supervisor), Signal::TERM).is_ok()
        {
            // The folder must outlast the processes.
            let _ = self.supervisor.wait();
        }
    }
}
