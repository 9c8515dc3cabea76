//! Tokens and CAs change after `cluster setup`. A worker that comes later must not bring the old
//! ones back.

use anyhow::Result;

use super::sandbox_site::SandboxSite;
use crate::shared::machines::{BOOTSTRAP, FIRST_START, JOIN, change_access, whoami};

/// A node and a worker on machine 1. The node's tokens and CAs have changed since the setup.
/// `saved.tar` has the worker's settings, with the first CA alone.
async fn changed_site_with_worker() -> Result<SandboxSite> {
    let site = SandboxSite::new(1, &[1], &[], &[1]).await?;
    site.check(&format!(
        "1$ {FIRST_START} {BOOTSTRAP} => 0
         1$ billingd-run export-settings >saved.tar => 0"
    ))?;
    change_access(&site).await?;
    Ok(site)
}

#[tokio::test]
#[ignore = "long"]
async fn a_new_voter_standby_and_worker_get_the_present_tokens_and_cas() -> Result<()> {
    let mut site = changed_site_with_worker().await?;
    for machine in [
        "--node 2=$NETWORK.2",
        "--standby 3=$NETWORK.3",
        "--worker $NETWORK.4",
    ] {
        site.site.add_machine(machine)?;
    }
    site.check(&format!(
        "2$ {FIRST_START} {JOIN} --voter --allow-even => 0
         3$ {FIRST_START} {JOIN} => 0
         4$ tar -cf other.tar -C new ca.crt; {FIRST_START} <other.tar => 2 => stdin must be
         4$ {FIRST_START} <saved.tar => 0 => accepts these API tokens => application
         4$ cmp 1/etc/billingd/ca.crt $ROOT/etc/billing-worker/ca.crt => 0
         4$ [ ! -e $ROOT/bundle ] => 0
         desk$ billingctl doctor => 0 => the same tokens and CAs on nodes 1, 2 and 3"
    ))
}

#[tokio::test]
#[ignore = "long"]
async fn a_restore_on_a_new_machine_names_the_api_tokens_of_its_worker() -> Result<()> {
    let mut site = changed_site_with_worker().await?;
    site.site
        .add_machine("--node 2=$NETWORK.2 --worker $NETWORK.2")?;
    let restore = format!("{FIRST_START} restore backup --keep-key --settings saved.tar");
    let ana = whoami(2, "setup/ana.token");
    site.check(&format!(
        "desk$ billingctl cluster backup --out backup => 0
         1$ systemctl stop billing-worker billingd => 0
         2$ {restore} => 0 => accepts no token yet => accepts these API tokens
         desk$ {ana} => 2 => does not know the bearer token"
    ))
}
