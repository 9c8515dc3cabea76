//! Steps that tests of several topics share.

use std::path::PathBuf;

use anyhow::Result;
use billing_client::{Client, SessionId, v1};
use billing_testkit::harness::ClusterOptions;
use futures::TryStreamExt;

/// The options of a cluster of one node, for a test whose subject is not replication.
pub fn one_node(folder: impl Into<PathBuf>) -> ClusterOptions {
    ClusterOptions {
        nodes: 1,
        ..ClusterOptions::new(folder)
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
