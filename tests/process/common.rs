//! Steps that tests of several topics share.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use billing_client::{AcquireOptions, Client, LeaseGuard, Session, SessionId, SessionOptions, v1};
use billing_testkit::books::Books;
use billing_testkit::harness::{
    Cluster, ClusterOptions, Finished, Output, Process, Provider, TEST_KEY, binary, run,
};
pub use billing_testkit::python_with;
use futures::TryStreamExt;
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
        let path = self.folder.path().join(name);
        std::fs::write(&path, text)?;
        Ok(path.display().to_string())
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
}

/// Starts a cluster without a sandbox. The folder must live as long as the cluster.
pub async fn start_cluster(nodes: usize, flags: &[&str]) -> Result<(TempDir, Cluster)> {
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = nodes;
    options.flags = flags.iter().map(ToString::to_string).collect();
    Ok((folder, Cluster::start(options).await?))
}

/// The options of a cluster of one node, for a test whose subject is not replication.
pub fn one_node(folder: impl Into<PathBuf>) -> ClusterOptions {
    ClusterOptions {
        nodes: 1,
        ..ClusterOptions::new(folder)
    }
}

/// The command for a line whose first word names one of our programs.
pub fn command(line: &str) -> Result<Command> {
    let mut words = line.split_whitespace();
    let mut command = Command::new(binary(words.next().context("no program")?)?);
    command.args(words);
    Ok(command)
}

/// Runs such a line in `folder`.
pub fn run_in(folder: impl AsRef<Path>, line: &str) -> Result<Finished> {
    run(command(line)?.current_dir(folder))
}

/// Starts a command in `folder`, where its output goes to `NAME.log`.
pub fn start_in(folder: impl AsRef<Path>, name: &str, mut command: Command) -> Result<Process> {
    let log = folder.as_ref().join(format!("{name}.log"));
    command.current_dir(folder);
    Process::start(name, command, &Output::File(log))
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

/// Runs `billingctl LINE` in the cluster's folder, checks its exit code and words, and returns its
/// standard output.
pub async fn billingctl(
    cluster: &Cluster,
    line: &str,
    code: i32,
    words: &[&str],
) -> Result<String> {
    let endpoints = cluster.endpoints().join(",");
    let line = format!("billingctl --endpoints {endpoints} {line}");
    let folder = cluster.folder().to_owned();
    let finished = tokio::task::spawn_blocking(move || run_in(folder, &line)).await??;
    finished.expect(code, words)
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

/// Writes the file `backup` into the cluster's folder.
pub async fn back_up(cluster: &Cluster) -> Result<()> {
    billingctl(cluster, "cluster backup --out backup", 0, &[]).await?;
    Ok(())
}

/// Restores that file for every node into the subfolder `name`, and starts the nodes at the
/// addresses of the lost ones.
pub async fn restore(lost: &Cluster, name: &str) -> Result<Cluster> {
    let mut options = ClusterOptions::new(lost.folder().join(name));
    options.nodes = lost.endpoints().len();
    options.ports = lost.ports();
    std::fs::create_dir_all(&options.folder)?;
    let mut line = format!("cluster restore backup --peers {}", lost.peers());
    // Each path ends in `/`, as a shell completes it.
    line.extend((1..=options.nodes).map(|id| format!(" --node {id}={name}/node-{id}/")));
    billingctl(lost, &line, 0, &[]).await?;
    Cluster::start(options).await
}

/// A self-signed certificate for `host`, and its key, in PEM format.
pub fn certificate(host: &str) -> Result<[String; 2]> {
    let made = rcgen::generate_simple_self_signed([host.to_owned()])?;
    Ok([made.cert.pem(), made.signing_key.serialize_pem()])
}

/// A Python that imports the client from `proto/python`, or `None` if the test is skipped.
pub fn python_with_client() -> Option<Command> {
    let mut python = Command::new(python_with("grpc, google.protobuf")?);
    let package = concat!(env!("CARGO_MANIFEST_DIR"), "/proto/python");
    python.arg("-B").env("PYTHONPATH", package);
    Some(python)
}

/// The first block of code in this language on a page of the manual.
pub fn code_block<'a>(page: &'a str, language: &str) -> Result<&'a str> {
    let block = page
        .split("```")
        .find_map(|block| block.strip_prefix(language));
    block.with_context(|| format!("the page has no {language} block"))
}

/// The test in the place of a worker, with a session that no stall ends.
pub struct Worker {
    pub client: Client,
    pub session: Session,
}

impl Worker {
    pub async fn start(cluster: &Cluster) -> Result<Worker> {
        let client = cluster.client.clone();
        let options = SessionOptions::new("worker-1", Duration::from_secs(300));
        let session = client.open_session(options).await?;
        Ok(Worker { client, session })
    }

    /// Leases the invoice and opens an attempt through the object `pi_ID`. Returns the lease and
    /// the attempt's key.
    pub async fn begin(
        &self,
        id: &str,
        terms: Option<v1::ChargeTerms>,
    ) -> Result<(LeaseGuard, String)> {
        let lease = self.session.acquire(id, AcquireOptions::default()).await?;
        let client = &self.client;
        let token = lease.token();
        let begun = client.begin_charge(id, token, terms).await?;
        let object = format!("pi_{id}");
        client.attach_provider_object(id, token, &object).await?;
        Ok((lease, begun.attempt.idempotency_key))
    }
}

/// Ends each session under which `holder` has a lease, as the end of its TTL would. The session can
/// then have a TTL that no stall uses up, and the test does not wait for it.
pub async fn end_sessions(client: &Client, holder: &str) -> Result<()> {
    let request = v1::ListLeasesRequest {
        holder: holder.to_owned(),
        ..Default::default()
    };
    let leases: Vec<_> = client.leases(request).try_collect().await?;
    for lease in leases {
        let session = SessionId::from_slice(&lease.session_id)?;
        client.close_session(session).await?;
    }
    Ok(())
}
