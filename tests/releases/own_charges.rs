//! This version continues the own charges in a release's `api.tar.xz`. `own_charges.py` has made
//! them, in every state.

use std::{fs, path::Path};

use anyhow::{Context, Result};
use billing_testkit::harness::{NodeHost, TIMEOUT, run, steps::python_with_client, wait_until};

use crate::shared::{
    features::{OWN_CHARGES, since},
    node::{start, unpack},
};

const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/releases/own_charges.py");

#[tokio::test]
#[ignore = "needs Python"]
async fn a_program_continues_the_own_charges_that_a_release_has_stored() -> Result<()> {
    for release in since(OWN_CHARGES) {
        let Some(mut python) = python_with_client() else {
            return Ok(());
        };
        let folder = tempfile::tempdir()?;
        let files = folder.path();
        unpack(&release.folder().join("api.tar.xz"), files)?;
        let move_data = |node: &Path, _: &str| Ok(fs::rename(files.join("dev/node-1"), node)?);
        let mut cluster = start(NodeHost::here([]), &files.join("cluster"), move_data).await?;
        for id in ["own-declined", "own-not-sent"] {
            wait_until("the next attempt may begin", TIMEOUT, async || {
                let invoice = cluster.client.get_invoice(id, false).await?;
                Ok(invoice.next_attempt_in_ms == 0)
            })
            .await?;
        }
        run(python.args([PROGRAM, "check", &cluster.endpoint(1)]))?
            .expect(0, &["0 own charges differ"])
            .context(release.version)?;
        cluster.stop().await?;
    }
    Ok(())
}
