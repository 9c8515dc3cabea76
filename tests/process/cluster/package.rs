//! What a node reports to systemd. Needs neither root nor a running systemd; `make test-install`
//! tests with both.

use anyhow::{Result, ensure};

use crate::shared::service::{Service, addresses};

#[tokio::test]
async fn a_bootstrapping_node_is_ready_without_a_quorum_and_a_new_node_when_it_has_joined()
-> Result<()> {
    let folder = tempfile::tempdir()?;
    let [client_1, raft_1, client_2, raft_2, client_3, raft_3] = addresses()?;
    let node = |id, arguments: &str| {
        let arguments = format!("{arguments} --node-id {id} --data-dir {id}");
        Service::start(folder.path(), id, "billingd", &arguments)
    };
    let peers = format!("1={client_1}/{raft_1},2={client_2}/{raft_2}");
    let found = format!("--bootstrap --ledger-id test --peers {peers}");

    let first = node("1", &found)?;
    assert_eq!(
        first.reports(&["READY=1"]).await?,
        "READY=1\nSTATUS=node 1 waits for the other nodes\n"
    );
    let _second = node("2", &found)?;
    first.reports(&["is the leader", "follows node 2"]).await?;

    let join = format!("join --voter --cluster {client_1} --peers 3={client_3}/{raft_3}");
    let third = node("3", &join)?;
    third.reports(&["READY=1"]).await?;
    let log = third.process.printed();
    ensure!(log.contains("this node has a vote"), "{log}");
    third.stop().await
}
