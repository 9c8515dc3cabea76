//! Runs the sandbox as the payment provider of a test, and workers that charge through it.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use billing_client::Client;
use serde_json::Value;

use super::{Output, Process, TIMEOUT, binary, wait_for, wait_until};
use crate::books::{self, Books};
use crate::http::Request;

/// The workers' API key. The sandbox accepts any test key.
pub const TEST_KEY: &str = "sk_test_demo";

/// The running sandbox. It is independent of any cluster, and killed with its books when dropped.
#[derive(Debug)]
pub struct Provider {
    process: Process,
    address: String,
    folder: PathBuf,
}

impl Provider {
    /// Starts the sandbox on a free port of 127.0.0.1. Its log and those of the workers go to
    /// `folder`.
    pub async fn start(folder: &Path, flags: &[&str]) -> Result<Provider> {
        std::fs::create_dir_all(folder)?;
        let port_file = folder.join("sandbox.address");
        let mut command = Command::new(binary("billing-sandbox")?);
        command
            .args(["--listen", "127.0.0.1:0", "--port-file"])
            .arg(&port_file)
            .args(flags);
        let output = Output::File(folder.join("sandbox.log"));
        let mut process = Process::start("billing-sandbox", command, &output)?;
        let address = wait_for("the sandbox listens", TIMEOUT, async || {
            process.check_running()?;
            let address = std::fs::read_to_string(&port_file).unwrap_or_default();
            Ok(Some(address.trim().to_owned()).filter(|address| !address.is_empty()))
        })
        .await?;
        Ok(Provider {
            process,
            address,
            folder: folder.to_owned(),
        })
    }

    /// The address, `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Sends a request such as `POST /v1/refunds` with the workers' key. Fails unless the status is
    /// 200.
    pub async fn call(&self, line: &str, form: &str) -> Result<Value> {
        let request = Request::new(line).bearer(TEST_KEY).form(form);
        request.send(&self.address).await?.ok()?.json()
    }

    /// Fetches the sandbox's books: its charges, by invoice.
    pub async fn books(&self) -> Result<Books> {
        books::ask(&self.address).await
    }

    /// Counts the invoices that were charged. Fails when one was charged twice.
    pub async fn charged(&self) -> Result<usize> {
        let mut charged = 0;
        for (invoice, rows) in self.books().await?.invoices {
            let succeeded = rows.iter().filter(|row| row.succeeded()).count();
            ensure!(
                succeeded <= 1,
                "{invoice} was charged {succeeded} times: {rows:?}"
            );
            charged += succeeded;
        }
        Ok(charged)
    }

    /// Fails unless the ledger agrees with the provider's books, and `paid` invoices are paid.
    pub async fn expect_paid(&self, client: &Client, paid: usize) -> Result<()> {
        let result = books::compare(&books::ledger(client).await?, &self.books().await?);
        ensure!(result.holds() && result.paid == paid, "{result:?}");
        Ok(())
    }

    /// Waits until at least `count` invoices were charged. Fails when one was charged twice.
    pub async fn wait_for_charges(&self, count: usize) -> Result<()> {
        wait_until(
            &format!("{count} invoices are charged"),
            TIMEOUT,
            async || Ok(self.charged().await? >= count),
        )
        .await
    }

    /// Starts the worker of another release, like [`Provider::worker`].
    pub fn worker_of_release(
        &self,
        program: &Path,
        name: &str,
        endpoints: &[String],
        flags: &[&str],
    ) -> Result<Process> {
        self.start_worker(program, &self.address, name, endpoints, flags)
    }

    /// Starts `billing-worker` with the holder name `name`.
    pub fn worker(&self, name: &str, endpoints: &[String], flags: &[&str]) -> Result<Process> {
        self.worker_through(&self.address, name, endpoints, flags)
    }

    /// Starts a worker that reaches the provider through a proxy at `address`.
    pub fn worker_through(
        &self,
        address: &str,
        name: &str,
        endpoints: &[String],
        flags: &[&str],
    ) -> Result<Process> {
        let program = binary("billing-worker")?;
        self.start_worker(&program, address, name, endpoints, flags)
    }

    fn start_worker(
        &self,
        program: &Path,
        address: &str,
        name: &str,
        endpoints: &[String],
        flags: &[&str],
    ) -> Result<Process> {
        let mut command = Command::new(program);
        command
            .args(["--endpoints", &endpoints.join(",")])
            .args(["--provider-url", &format!("http://{address}")])
            .args(["--holder", name])
            .args(flags)
            // Fewer than the default, so that a short run is still under way when a fault hits it.
            .env("BILLING_WORKER_CONCURRENCY", "16")
            .env("BILLING_PROVIDER_KEY", TEST_KEY);
        let output = Output::File(self.folder.join(format!("{name}.log")));
        Process::start(name, command, &output)
    }
}
