//! A cluster with the sandbox and workers, which tests of several topics share.

use std::process::Command;

use anyhow::Result;
use billing_testkit::books::Books;
use billing_testkit::harness::steps::{command, one_node, write_in};
use billing_testkit::harness::{Cluster, ClusterOptions, Process, Provider, TEST_KEY};
use tempfile::TempDir;

/// A cluster and a sandbox in one temporary folder.
pub struct TestBed {
    pub cluster: Cluster,
    pub provider: Provider,
    pub folder: TempDir,
}

impl TestBed {
    /// Starts one node and the sandbox.
    pub async fn start(sandbox_flags: &[&str]) -> Result<TestBed> {
        TestBed::with_options(sandbox_flags, |_| {}).await
    }

    /// Starts a test bed whose nodes serve probes, metrics and the page.
    pub async fn with_http(nodes: usize, sandbox_flags: &[&str]) -> Result<TestBed> {
        let change = |options: &mut ClusterOptions| {
            options.nodes = nodes;
            options.http = true;
        };
        TestBed::with_options(sandbox_flags, change).await
    }

    /// Like [`TestBed::start`], after `change` has changed the options of the cluster.
    pub async fn with_options(
        sandbox_flags: &[&str],
        change: impl FnOnce(&mut ClusterOptions),
    ) -> Result<TestBed> {
        let folder = tempfile::tempdir()?;
        let mut options = one_node(folder.path());
        change(&mut options);
        Ok(TestBed {
            cluster: Cluster::start(options).await?,
            provider: Provider::start(folder.path(), sandbox_flags).await?,
            folder,
        })
    }

    /// Writes a file into the folder, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> Result<String> {
        write_in(&self.folder, name, text)
    }

    /// Writes these rows to `payers.csv`, and returns its path.
    pub fn write_payers(&self, rows: &[&str]) -> Result<String> {
        let header = "customer_id,provider_customer,payment_method";
        self.write("payers.csv", &format!("{header}\n{}\n", rows.join("\n")))
    }

    pub fn start_worker(&self, name: &str, flags: &[&str]) -> Result<Process> {
        self.provider.worker(name, &self.cluster.endpoints(), flags)
    }

    /// Runs a worker until no invoice is due. It must succeed and print `words`.
    pub async fn charge_all(&self, flags: &[&str], words: &[&str]) -> Result<()> {
        let flags = [&["--until-empty"], flags].concat();
        let mut worker = self.start_worker("worker", &flags)?;
        worker.expect_exit(0, words).await
    }

    /// Returns all amounts that the sandbox has taken, in the order of their invoices' ids.
    pub async fn amounts(&self) -> Result<Vec<u64>> {
        let books = self.provider.books().await?;
        Ok(books
            .invoices
            .values()
            .flatten()
            .map(|charge| charge.1)
            .collect())
    }
}

/// `billing-worker LINE` with the test key, for the cluster and the provider at `url`.
pub fn worker_command(cluster: &Cluster, url: &str, line: &str) -> Result<Command> {
    let mut command = command(&format!("billing-worker {line}"))?;
    command
        .env("BILLING_WORKER_ENDPOINTS", cluster.endpoints().join(","))
        .env("BILLING_WORKER_PROVIDER_URL", url)
        .env("BILLING_PROVIDER_KEY", TEST_KEY);
    Ok(command)
}

/// Returns each charge in the sandbox's books as `INVOICE AMOUNT STATUS`.
pub fn charge_lines(books: Books) -> Vec<String> {
    let mut lines = Vec::new();
    for (id, charges) in books.invoices {
        for charge in charges {
            lines.push(format!("{id} {} {}", charge.1, charge.3));
        }
    }
    lines
}

/// A self-signed certificate for `host`, and its key, in PEM format.
pub fn certificate(host: &str) -> Result<[String; 2]> {
    let made = rcgen::generate_simple_self_signed([host.to_owned()])?;
    Ok([made.cert.pem(), made.signing_key.serialize_pem()])
}
