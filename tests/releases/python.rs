//! Programs for a released Python client work with today's client, and the released client works
//! with today's node. The release's folder has a copy of its client, and of that client's tests.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use billing_client::Client;
use billing_testkit::{
    harness::{
        Cluster, ClusterOptions, NodeHost, Output, Process, TIMEOUT, binary, run, wait_until,
    },
    python_with,
};

use crate::shared::{
    facts::Facts,
    features::{OWN_CHARGES, PYTHON_CLIENT, Release, since},
    node::{start, unpack},
};

const TODAYS_CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/proto/python");
const PRINT_API: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/releases/python_api.py");

/// A Python that imports `billingd` from this folder. `None`: gRPC's package is missing, and the
/// test is reported as skipped.
pub fn python_with_client(folder: &Path) -> Result<Option<Command>> {
    // Without this file, Python would silently import an installed client.
    let package = folder.join("billingd/__init__.py");
    ensure!(package.is_file(), "{} is missing", package.display());
    let Some(program) = python_with("grpc, google.protobuf") else {
        return Ok(None);
    };
    let mut python = Command::new(program);
    python.arg("-B").env("PYTHONPATH", folder);
    Ok(Some(python))
}

async fn start_one_node(folder: &Path) -> Result<Cluster> {
    let mut options = ClusterOptions::new(folder);
    options.nodes = 1;
    Cluster::start(options).await
}

/// Runs the release's tests against one of today's nodes, with the client in the folder `client`.
async fn run_released_tests(release: &Release, client: &Path) -> Result<()> {
    let Some(mut python) = python_with_client(client)? else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let mut cluster = start_one_node(folder.path()).await?;
    python
        .arg(release.folder().join("python/tests/one_node.py"))
        .env("BILLINGCTL", binary("billingctl")?)
        .env("BILLINGCTL_ENDPOINTS", cluster.endpoint(1))
        .env("NODE_PROCESS", cluster.node(1)?.pid().to_string());
    let output = Output::File(folder.path().join("python.log"));
    let mut tests = Process::start("python", python, &output)?;
    tests.expect_exit(0, &["\nOK"]).await?;
    cluster.stop().await
}

#[test]
#[ignore = "needs Python"]
fn the_client_keeps_its_names_signatures_and_exceptions() -> Result<()> {
    let Some(mut python) = python_with_client(Path::new(TODAYS_CLIENT))? else {
        return Ok(());
    };
    let facts = Facts::parse(&run(python.arg(PRINT_API))?.expect(0, &[])?)?;
    since(PYTHON_CLIENT).try_for_each(|release| facts.check(release, "python.txt"))
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_program_for_a_released_client_works_with_todays_client() -> Result<()> {
    for release in since(PYTHON_CLIENT) {
        run_released_tests(release, Path::new(TODAYS_CLIENT))
            .await
            .context(release.version)?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_released_client_works_with_todays_node() -> Result<()> {
    for release in since(PYTHON_CLIENT) {
        run_released_tests(release, &release.folder().join("python"))
            .await
            .context(release.version)?;
    }
    Ok(())
}

/// The folders of the release's own client and of today's.
pub fn both_clients(release: &Release) -> [PathBuf; 2] {
    [release.folder().join("python"), TODAYS_CLIENT.into()]
}

/// A release's `own_charges.py`, with the client in the folder `client`.
struct OwnChargesProgram<'a> {
    release: &'a Release,
    client: &'a Path,
    endpoint: &'a str,
}

impl OwnChargesProgram<'_> {
    /// Leaves own charges in every state.
    fn fill(&self) -> Result<()> {
        self.run("fill", &[])
    }

    /// Continues the charges of [`Self::fill`], as soon as their retries are due.
    async fn check(&self) -> Result<()> {
        let client = Client::builder().endpoints([self.endpoint]).build()?;
        for id in ["own-declined", "own-not-sent"] {
            wait_until("the next attempt may begin", TIMEOUT, async || {
                Ok(client.get_invoice(id, false).await?.next_attempt_in_ms == 0)
            })
            .await?;
        }
        self.run("check", &["0 own charges differ"])
    }

    fn run(&self, step: &str, words: &[&str]) -> Result<()> {
        let mut python = python_with_client(self.client)?.context("Python lacks gRPC")?;
        let program = self.release.folder().join("python/tests/own_charges.py");
        run(python.arg(program).args([step, self.endpoint]))?
            .expect(0, words)
            .with_context(|| format!("{step} with the client in {}", self.client.display()))?;
        Ok(())
    }
}

#[tokio::test]
#[ignore = "needs Python"]
async fn both_clients_continue_the_own_charges_that_a_release_has_stored() -> Result<()> {
    if python_with_client(Path::new(TODAYS_CLIENT))?.is_none() {
        return Ok(());
    }
    for release in since(OWN_CHARGES) {
        for client in &both_clients(release) {
            let folder = tempfile::tempdir()?;
            let files = folder.path();
            unpack(&release.folder().join("api.tar.xz"), files)?;
            let move_data = |node: &Path, _: &str| Ok(fs::rename(files.join("dev/node-1"), node)?);
            let mut cluster = start(NodeHost::here([]), &files.join("cluster"), move_data).await?;
            let program = OwnChargesProgram {
                release,
                client,
                endpoint: &cluster.endpoint(1),
            };
            program.check().await.context(release.version)?;
            cluster.stop().await?;
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_released_program_makes_own_charges_at_a_new_node_with_both_clients() -> Result<()> {
    if python_with_client(Path::new(TODAYS_CLIENT))?.is_none() {
        return Ok(());
    }
    for release in since(OWN_CHARGES) {
        for client in &both_clients(release) {
            let folder = tempfile::tempdir()?;
            let mut cluster = start_one_node(folder.path()).await?;
            let program = OwnChargesProgram {
                release,
                client,
                endpoint: &cluster.endpoint(1),
            };
            program.fill().context(release.version)?;
            program.check().await.context(release.version)?;
            cluster.stop().await?;
        }
    }
    Ok(())
}
