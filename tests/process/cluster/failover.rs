//! Kills leaders of a real cluster while clients acquire leases. Every acknowledged lease keeps its
//! token, and tokens only grow. `make bench BENCH=failover` measures how long a failover takes.

use anyhow::Result;
use billing_testkit::harness::AcquireLoad;
use billing_testkit::harness::steps::start_cluster;

const KILLS: usize = 3;
const CLIENTS: usize = 4;
/// Leases acknowledged before and after each kill.
const LEASES_PER_KILL: usize = 30;

#[tokio::test]
async fn no_acknowledged_lease_is_lost_when_leaders_are_killed() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    let load = AcquireLoad::start(&cluster.client, CLIENTS).await?;
    for _ in 0..KILLS {
        load.wait_for_grants(LEASES_PER_KILL).await?;
        let leader = cluster.wait_for_leader().await?;
        cluster.kill(leader)?;
        load.wait_for_grants(LEASES_PER_KILL).await?;
        cluster.start_node(leader)?;
    }
    load.stop_and_check(&cluster.client).await?;
    cluster.stop().await
}
