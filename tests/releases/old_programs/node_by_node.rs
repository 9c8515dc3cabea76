//! A cluster is upgraded from the last release node by node, while an application makes its own
//! charges.

use std::path::Path;

use anyhow::Result;
use billing_core::release::RELEASE;
use billing_env::VERSION;
use billing_testkit::harness::{
    Cluster, ClusterOptions, NodeView, ReleasedPrograms, TIMEOUT, own_charges::OwnChargeLoad,
    wait_until,
};

use crate::shared::{
    features::last_release,
    leadership::{NODE_FLAGS, check_changes_of_leader, make_leader},
    upgrade::{compare_nodes, go_back, restart_node},
};

/// The charges after each step. The provider loses a request and a reply among so many.
const CHARGES_PER_STEP: usize = 12;

/// Restarts node `id` with this `billingd`, while the provider has taken a payment that the ledger
/// does not know yet. Only the open attempt keeps that invoice from a second charge.
async fn restart_during_a_charge(
    cluster: &mut Cluster,
    load: &OwnChargeLoad,
    id: usize,
    billingd: Option<&Path>,
) -> Result<()> {
    let held = load.hold_reply().await?;
    restart_node(cluster, id, billingd).await?;
    load.wait_for_charges(CHARGES_PER_STEP).await?;
    drop(held);
    Ok(())
}

#[tokio::test]
#[ignore = "builds a released version first: make test-upgrade"]
async fn a_cluster_is_upgraded_node_by_node_during_own_charges() -> Result<()> {
    let release = last_release();
    let released = ReleasedPrograms::build(&[release.commit])?.remove(0);
    let old = released.billingd.as_path();
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path().join("cluster"));
    options.billingd = Some(old.to_owned());
    options.flags = NODE_FLAGS.map(String::from).into();
    let mut cluster = Cluster::start(options).await?;
    let load = OwnChargeLoad::start(&cluster.client).await?;
    load.wait_for_charges(CHARGES_PER_STEP).await?;

    restart_during_a_charge(&mut cluster, &load, 1, None).await?;
    // These charges go through a new leader with two old followers.
    make_leader(&cluster, 1).await?;
    load.wait_for_charges(CHARGES_PER_STEP).await?;
    restart_during_a_charge(&mut cluster, &load, 2, None).await?;
    // These go through an old leader. The operator puts one node back meanwhile.
    make_leader(&cluster, 3).await?;
    restart_during_a_charge(&mut cluster, &load, 2, Some(old)).await?;
    restart_during_a_charge(&mut cluster, &load, 2, None).await?;
    check_changes_of_leader(&mut cluster, old).await?;

    restart_during_a_charge(&mut cluster, &load, 3, None).await?;
    wait_until("the upgrade is finished", TIMEOUT, async || {
        cluster.all_running()?;
        let views = cluster.views().await;
        let finished = |view: &NodeView| view.version == VERSION && view.release_in_use == RELEASE;
        Ok(views.iter().flatten().filter(|view| finished(view)).count() == 3)
    })
    .await?;
    load.wait_for_charges(CHARGES_PER_STEP).await?;
    load.stop_and_check(&cluster.client).await?;

    let backup = compare_nodes(&cluster, folder.path()).await?;
    go_back(&mut cluster, release, old, &backup).await?;
    compare_nodes(&cluster, folder.path()).await?;
    cluster.stop().await
}
