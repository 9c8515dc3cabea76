//! What the nodes serve while their ledger is of a release before 8.

use std::assert_matches;

use anyhow::Result;
use billing_core::release::{OLDEST_SERVED, RELEASE};
use billing_proto::{Failure, v1};
use billing_testkit::harness::{TIMEOUT, wait_until};

use crate::replication::restored::without_node_3_at_release;

#[tokio::test]
async fn an_old_ledger_is_served_once_its_lost_member_is_removed() -> Result<()> {
    let cluster = without_node_3_at_release(OLDEST_SERVED - 1).await?;
    let open = v1::OpenSessionRequest {
        holder: "ana".to_owned(),
        ttl_ms: 5_000,
        ..Default::default()
    };
    for at in [1, 2] {
        wait_until("the node says why it is not ready", TIMEOUT, async || {
            let why = cluster.status(at).await?.not_ready;
            Ok(why.contains("the upgrade is not finished"))
        })
        .await?;
        let mut leases = cluster.leases(at);
        let written = leases.open_session(open.clone()).await.err();
        let list = v1::ListLeasesRequest {
            stale_ok: true,
            ..Default::default()
        };
        let read = leases.list_leases(list).await.err();
        for refusal in [written, read] {
            assert_matches!(
                refusal.map(Failure::from),
                Some(Failure::NotApplied(why)) if why.message().contains("once the upgrade")
            );
        }
    }

    cluster.client()?.remove_member(3, true).await?;
    wait_until("the nodes are ready", TIMEOUT, async || {
        let status = cluster.status(1).await?;
        Ok(status.release_in_use == RELEASE && status.not_ready.is_empty())
    })
    .await?;
    cluster.leases(1).open_session(open).await?;
    cluster.stop_all().await
}
