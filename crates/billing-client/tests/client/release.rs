//! The one check that the cluster is new enough, and calls that a node does not have.

use std::assert_matches;
use std::sync::Arc;

use anyhow::Result;
use billing_client::{Client, Failure, FencingToken, v1};
use billing_env::Env;
use billing_testkit::fake::{Answers, FakeServer};
use futures::future::try_join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::fake::{Fault, PausedClock, SECOND, both_ways};

const NODES: [&str; 2] = ["a:1", "b:1"];

/// The status of each node, which a test can change.
type Statuses = Arc<Mutex<[v1::GetStatusResponse; 2]>>;

/// The status of a follower that knows `release`, in a ledger that uses `release_in_use`.
fn status(release: u32, release_in_use: u32) -> v1::GetStatusResponse {
    v1::GetStatusResponse {
        node_id: 2,
        leader_id: 1,
        ledger_id: "shop".to_owned(),
        version: format!("0.{release}.0"),
        release,
        release_in_use,
        ..Default::default()
    }
}

fn cluster(statuses: [v1::GetStatusResponse; 2]) -> (Arc<FakeServer>, Statuses, Env) {
    let statuses = Arc::new(Mutex::new(statuses));
    let mut server = FakeServer::default();
    for (node, address) in NODES.into_iter().enumerate() {
        let mut answers = Answers::new(statuses.clone());
        answers.unary(move |all, _: v1::GetStatusRequest| Ok(all.lock()[node].clone()));
        answers.unary(|_, _: v1::ReleaseLeaseRequest| Ok(v1::ReleaseLeaseResponse::default()));
        answers.unary(|_, _: v1::GetLedgerRequest| Ok(v1::GetLedgerResponse::default()));
        answers.unary(|_, _: v1::RemoveMemberRequest| Ok(v1::RemoveMemberResponse::default()));
        server.add_node(address, answers);
    }
    let server = Arc::new(server);
    let env = Env {
        clock: PausedClock::start(),
        net: server.clone(),
        ..Env::real()
    };
    (server, statuses, env)
}

fn client(env: &Env) -> Result<Client> {
    Ok(Client::builder()
        .env(env.clone())
        .endpoints(NODES)
        .build()?)
}

async fn change(client: &Client) -> Result<bool, Failure> {
    client.release_lease("inv-7", FencingToken(1)).await
}

#[tokio::test]
async fn an_old_cluster_gets_no_change_until_it_is_upgraded() -> Result<()> {
    let (server, statuses, env) = cluster([status(7, 7), status(7, 7)]);
    let client = client(&env)?;
    let started = Instant::now();
    assert_matches!(
        change(&client).await,
        Err(Failure::NotApplied(why))
            if why.message().contains("0.7.0") && why.message().contains("stop all nodes")
    );
    assert!(started.elapsed() < SECOND, "the error comes at once");
    client.status().await?;
    client.ledger(false).await?;
    client.remove_member(3, true).await?;

    *statuses.lock() = [status(8, 7), status(8, 7)];
    assert_matches!(
        change(&client).await,
        Err(Failure::NotApplied(why)) if why.message().contains("start each member")
    );
    assert_eq!(server.calls.count("ReleaseLease"), 0);

    let finish_upgrade = async {
        sleep(2 * SECOND).await;
        *statuses.lock() = [status(8, 8), status(8, 8)];
    };
    let (changed, ()) = tokio::join!(change(&client), finish_upgrade);
    changed?;
    Ok(())
}

#[tokio::test]
async fn a_client_asks_once_for_all_its_calls() -> Result<()> {
    let (server, _, env) = cluster([status(9, 8), status(9, 8)]);
    let first = client(&env)?;
    try_join_all((0..100).map(|_| change(&first))).await?;
    change(&first).await?;
    assert_eq!(server.calls.count("GetStatus"), 1);

    // `Client::connect` reads the status too.
    let second = client(&env)?;
    second.status().await?;
    change(&second).await?;
    assert_eq!(server.calls.count("GetStatus"), 2);
    Ok(())
}

#[tokio::test]
async fn an_old_node_that_has_left_the_cluster_fails_no_call() -> Result<()> {
    let removed = v1::GetStatusResponse {
        leader_id: 0,
        ..status(7, 7)
    };
    let (server, _, env) = cluster([removed, status(8, 8)]);
    // Each client begins at a random endpoint.
    while !server.calls.nodes_called("GetStatus").contains(&0) {
        change(&client(&env)?).await?;
    }
    assert!(!server.calls.nodes_called("ReleaseLease").contains(&0));
    Ok(())
}

#[test]
fn a_method_that_a_node_lacks_is_not_applied() -> Result<()> {
    both_ways(1, async |fake| {
        fake.fail_always("ReleaseLease", Some(Fault::Unimplemented));
        assert_matches!(change(&fake.client()?).await, Err(Failure::NotApplied(_)));
        assert_eq!(fake.count("ReleaseLease"), 1);
        Ok(())
    })
}
