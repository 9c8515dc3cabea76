//! Programs for a released Python client work with today's client, and the released client works
//! with today's node. The release's folder has a copy of its client, and of that client's tests.

use std::{path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use billing_testkit::{
    harness::{Cluster, ClusterOptions, Output, Process, binary, run},
    python_with,
};

use crate::{
    facts::Facts,
    table::{PYTHON_CLIENT, Release, since},
};

const TODAYS_CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/proto/python");
const PRINT_API: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/releases/python_api.py");

/// A Python that imports `billingd` from this folder. `None`: gRPC's package is missing, and the
/// test is reported as skipped.
fn python_with_client(folder: &Path) -> Result<Option<Command>> {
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

/// Runs the release's tests against one of today's nodes, with the client in the folder `client`.
async fn run_released_tests(release: &Release, client: &Path) -> Result<()> {
    let Some(mut python) = python_with_client(client)? else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    options.nodes = 1;
    let mut cluster = Cluster::start(options).await?;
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
    let mut facts = Facts::default();
    for line in run(python.arg(PRINT_API))?.expect(0, &[])?.lines() {
        let (subject, fact) = line.split_once('\t').context("a line without a fact")?;
        facts.add(subject, fact);
    }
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
