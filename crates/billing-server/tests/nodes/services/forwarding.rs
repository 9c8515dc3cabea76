//! Three nodes: each answers every call, names the leader, and waits for a lease on behalf of its
//! callers.

use std::process::Command;

use anyhow::{Context, Result};
use billing_core::{InvoiceId, Ledger};
use billing_env::Env;
use billing_proto::v1;
use billing_server::node::Consistency;
use billing_testkit::clock::IdleClock;
use billing_testkit::harness::run;
use tokio::io::copy_bidirectional;
use tokio::net::TcpListener;
use tonic::Code;
use tonic::metadata::MetadataMap;

use super::calls::{
    self, acquire, acquire_waiting, assert_refused, failed, get_lease, lease, with_request_id,
};
use crate::harness::{Cluster, peer};

fn leader_named(metadata: &MetadataMap) -> Option<(u64, String)> {
    let text = |key| metadata.get(key)?.to_str().ok();
    let id = text("billing-leader-id")?.parse().ok()?;
    Some((id, text("billing-leader-address")?.to_owned()))
}

#[tokio::test]
#[ignore = "long"]
async fn only_the_leader_reports_how_far_each_log_reaches() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    let matched = async |at| {
        let members = cluster.status(at).await?.members;
        anyhow::Ok(
            members
                .iter()
                .map(|one| one.matched_index)
                .collect::<Vec<_>>(),
        )
    };
    cluster.until_replicated(leader).await?;
    let last = cluster.status(leader).await?.last_log_index;
    assert!(last > 0);
    assert_eq!(matched(leader).await?, [last; 3]);
    assert_eq!(matched(followers[0]).await?, [0; 3]);
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn every_node_answers_and_every_answer_names_the_leader() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    let expected = Some((leader, peer(leader).client));
    let granted = cluster.try_lease(followers[0], "inv-7", "ana").await?;
    assert_eq!(leader_named(granted.metadata()), expected);
    let granted = lease(granted)?;
    assert_eq!(granted.session_id.len(), 16, "the server drew an id");

    let refusal = cluster.try_lease(followers[1], "inv-7", "ben").await;
    let status = refusal.as_ref().err().context("granted twice")?;
    assert_eq!(
        leader_named(status.metadata()),
        expected,
        "errors name it too"
    );
    assert_refused!(refusal, Aborted, HeldByOther);

    // Reads on a follower are linearizable: they see every change that any node has acknowledged.
    for at in 1..=3 {
        let seen = cluster.leases(at).get_lease(get_lease("inv-7")).await?;
        assert_eq!(leader_named(seen.metadata()), expected);
        let held = seen.into_inner().lease.context("held")?;
        assert_eq!(held.token, granted.token, "node {at}");
    }
    assert!(cluster.released(leader, &granted).await?);
    assert!(!cluster.released(leader, &granted).await?);
    for at in 1..=3 {
        assert_eq!(cluster.lease_of(at, "inv-7").await?, None, "node {at}");
    }
    let records = cluster.audit_log(followers[0], 0, 0).await?;
    let actors: Vec<_> = records.into_iter().map(|record| record.actor).collect();
    assert!(
        actors.contains(&"ana@127.0.0.100".to_owned()),
        "the audit log names the client, not the follower that forwarded: {actors:?}"
    );
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_cancelled_acquire_leaves_the_queue_and_is_never_granted() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let (_, followers) = cluster.leader_and_followers().await?;
    let held = cluster.leased(followers[1], "inv-7", "ana").await?;
    let waiting = cluster.queued(followers[0], "inv-7", "ben").await?;
    waiting.abort();
    cluster.until_waiters("inv-7", 0).await?;
    cluster.released(followers[1], &held).await?;
    assert_eq!(cluster.lease_of(1, "inv-7").await?, None);
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_client_that_waits_on_a_stopping_node_keeps_its_place_in_the_queue() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let (leader, followers) = cluster.leader_and_followers().await?;
    let goes = followers[0];
    let held = cluster.leased(leader, "inv-7", "ana").await?;
    let wait = with_request_id(7, acquire_waiting("inv-7", "ben"));
    let waiting = cluster.acquiring(goes, wait.clone());
    cluster.until_waiters("inv-7", 1).await?;
    // A stopping node forwards its queued commands. If it withdrew the waiter, that would be
    // applied when it has stopped.
    cluster.stop(goes).await?;
    failed(waiting.await?, Code::Unknown, "");
    let id = InvoiceId::new("inv-7")?;
    let stays = cluster.node(leader);
    let look = |ledger: &Ledger| ledger.invoice_view(&id).map(|view| view.waiters);
    let (waiters, _) = stays.read(Consistency::Linearizable, look).await?;
    assert_eq!(waiters, Some(1), "the waiter keeps its place");
    // The same request at another node continues with that place.
    let again = cluster.acquiring(followers[1], wait);
    cluster.released(leader, &held).await?;
    assert_eq!(calls::granted(again).await?.holder, "ben");
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn an_acquire_that_waited_too_long_is_refused_with_the_holder() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let (_, followers) = cluster.leader_and_followers().await?;
    cluster.leased(1, "inv-7", "ana").await?;
    let wait = v1::AcquireLeaseRequest {
        wait_ms: 300,
        ..acquire("inv-7", "ben")
    };
    let answer = cluster.leases(followers[0]).acquire_lease(wait).await;
    assert_refused!(answer, Aborted, HeldByOther { holder, .. } if holder.as_str() == "ana");
    cluster.stop_all().await
}

/// Passes the connections of a real socket on to a node.
async fn bridge(listener: TcpListener, env: Env, node: u64) -> Result<()> {
    loop {
        let (mut outside, _) = listener.accept().await?;
        outside.set_nodelay(true)?;
        let mut inside = env.net.connect(&peer(node).client).await?;
        tokio::spawn(async move { copy_bidirectional(&mut outside, &mut inside).await });
    }
}

/// A client without generated code.
#[tokio::test]
#[ignore = "needs Python"]
async fn a_python_client_calls_every_node_through_reflection() -> Result<()> {
    let python = std::env::var("PYTHON").unwrap_or_else(|_| "python3".to_owned());
    if !billing_testkit::require_command(&python, &["-c", "import grpc, grpc_reflection"]) {
        return Ok(());
    }
    let cluster = Cluster::start(3).await?;
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/python_reflection.py"
    );
    let mut command = Command::new(&python);
    command.arg(script);
    for id in cluster.ids() {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        command.arg(listener.local_addr()?.to_string());
        tokio::spawn(bridge(listener, cluster.client_env(), id));
    }
    // Python lives in real time, so the cluster's time must not jump ahead.
    tokio::time::resume();
    IdleClock::current();
    let (done, finished) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || done.send(run(&mut command)));
    let said = finished.await??.expect(0, &[])?;
    assert_eq!(said.lines().count(), 3, "one line per node: {said}");
    cluster.stop_all().await
}
