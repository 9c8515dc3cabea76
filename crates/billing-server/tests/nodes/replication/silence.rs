//! A leader that hears no majority, while its own messages arrive.

use std::time::Duration;

use anyhow::Result;

use super::commands::*;
use crate::harness::{Cluster, Fault, until};

/// The cut lasts into the leader's silence. That begins after an election timeout and a heartbeat,
/// and lasts four timeouts or until the others answer.
const CUT_TIMEOUTS: u32 = 2;

#[tokio::test]
#[ignore = "long"]
async fn a_leader_that_hears_no_majority_lets_the_others_elect_another() -> Result<()> {
    let (cluster, first) = with_session(defaults).await?;
    let others = cluster.others(first);
    for &other in &others {
        cluster.network.set(first, other, Fault::AnswersLost);
    }
    let second = cluster.leader_among(&others).await?;
    assert_ne!(first, second);
    grant(cluster.node(second), 1).await?;
    cluster.network.mend();
    assert_eq!(cluster.leader().await?, second);
    cluster.same_state().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_silent_leader_sends_again_when_only_it_can_lead() -> Result<()> {
    let (mut cluster, leader) = with_session(defaults).await?;
    let others = cluster.others(leader);
    let dead = others[0];
    let behind = others[1];
    cluster
        .network
        .set(leader, behind, Fault::LostFrom("inv-1".into()));
    cluster.network.set(leader, dead, Fault::Cut);
    // Only the leader has this entry.
    let node = cluster.node(leader).clone();
    let acquire = acquire(1)?;
    let asked = tokio::spawn(async move { node.propose(actor(), acquire).await });
    let is_ahead = |cluster: &Cluster| {
        cluster.node(leader).status().last_log > cluster.node(behind).status().last_log
    };
    until("the entry is in one log only", || is_ahead(&cluster)).await?;
    cluster.kill(dead).await?;
    let config = cluster.config(leader);
    let cut = CUT_TIMEOUTS * config.election_timeout_max;
    assert!(cut > config.election_timeout_max + config.heartbeat + Duration::from_millis(300));
    tokio::time::sleep(cut).await;
    assert!(is_ahead(&cluster));
    cluster.network.mend();
    // The node may have ended the call by now. Its entry is committed in any case.
    asked.abort();
    until("the entry is in both logs", || !is_ahead(&cluster)).await?;
    check_granted(cluster.node(behind), 1).await?;
    Ok(())
}
