//! `billingctl dev --nodes-only` and `make cluster` as their users meet them. Every test uses free
//! ports, or a network of its own.

use std::fs;
use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use billing_client::Client;
use billing_testkit::harness::dev::{Dev, dev, runs};
use billing_testkit::harness::steps::{billingctl, command, run_in, start_in};
use billing_testkit::harness::{
    Cluster, ClusterOptions, Signal, TIMEOUT, VirtualNetwork, binary, invoices, run, wait_for,
    wait_until,
};
use billing_testkit::require;
use rustix::process::kill_process;
use serde_json::Value;

/// The flags of `make cluster`.
const MAKE_CLUSTER: &str = "--nodes-only --nodes 3";

#[tokio::test]
#[ignore = "long"]
async fn make_cluster_replaces_a_killed_leader_and_stops_when_a_node_fails() -> Result<()> {
    // A hard link needs the file system of the programs.
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    for name in ["billingctl", "billingd"] {
        fs::hard_link(binary(name)?, folder.path().join(name))?;
    }
    // It needs no other program, and the key of the user's own worker does not concern it.
    let mut command = dev(&folder.path().join("billingctl"), MAKE_CLUSTER);
    command.env("PATH", "");
    command.env("BILLING_PROVIDER_KEY", "sk_live_made_up");
    let mut cluster = Dev::start(folder.path(), command).await?;
    let endpoints = cluster.endpoints();
    let client = Client::builder().endpoints(endpoints.clone()).build()?;
    let view_of = async |id: u64| client.status_of(&endpoints[id as usize - 1]).await.ok();
    let first = wait_for("node 1 knows the leader", TIMEOUT, async || {
        Ok(view_of(1).await.filter(|view| view.leader_id != 0))
    })
    .await?;
    let leader = format!("node-{}", first.leader_id);
    let before_kill = Instant::now();
    cluster.kill_child(&leader).await?;
    assert!(before_kill.elapsed() >= Duration::from_secs(5));
    wait_until("it is back, under a new leader", TIMEOUT, async || {
        let view = view_of(first.leader_id).await;
        Ok(view.is_some_and(|view| view.term > first.term && view.leader_id != 0))
    })
    .await?;

    let children = cluster.children();
    kill_process(cluster.pid("node-2")?, Signal::USR1)?;
    let logged_by_nodes = "shutting down";
    let words = ["node-2 ended", "other nodes were stopped", logged_by_nodes];
    cluster.process.expect_exit(2, &words).await?;
    assert!(!children.into_iter().any(runs));
    Ok(())
}

#[tokio::test]
async fn a_node_for_tests_tells_the_name_of_its_ledger() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let command = dev(&binary("billingctl")?, "--nodes-only --free-ports -o jsonl");
    let mut node = start_in(folder.path(), "dev", command)?;
    let printed = wait_for("the line of JSON", TIMEOUT, async || {
        let printed = node.printed();
        let mut lines = printed.lines();
        Ok(lines.find_map(|line| serde_json::from_str::<Value>(line).ok()))
    })
    .await?;
    let endpoint = printed["endpoints"][0].as_str().context("no endpoint")?;
    let client = Client::builder().endpoints([endpoint]).deadline(TIMEOUT);
    let ledger = client.build()?.ledger(false).await?;
    assert_eq!(printed["ledger"], ledger.ledger_name);
    node.signal(Signal::TERM)?;
    node.expect_exit(0, &[]).await
}

#[tokio::test]
async fn nodes_alone_end_with_a_killed_make_and_keep_their_data() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let billingctl = binary("billingctl")?;
    let mut make = Command::new("sh");
    make.args(["-c", r#""$@"; exit"#, "sh"]).arg(&billingctl);
    make.args(["dev", "--nodes-only", "--exit-with-parent"]);
    let first = Dev::start(folder.path(), make).await?;
    let client = Client::builder()
        .endpoints(first.endpoints())
        .deadline(TIMEOUT)
        .build()?;
    client.submit_invoices(invoices(1), |_| {}).await?;
    let data = first.data.clone();
    first.kill(1).await?;
    let unlocked = async || Ok(fs::File::open(&data)?.try_lock().is_ok());
    wait_until("billingctl has ended", TIMEOUT, unlocked).await?;

    // As if billingctl had been killed just before it recorded the bootstrap.
    let mut setup: Value = serde_json::from_slice(&fs::read(data.join("dev.json"))?)?;
    setup["bootstrapped"] = false.into();
    // As if the node had been restored from the backup of another ledger.
    setup["ledger_id"] = "replaced".into();
    fs::write(data.join("dev.json"), setup.to_string())?;

    // The nodes take the user's settings, even one that shuts out callers without a token.
    fs::write(folder.path().join("hashes"), "")?;
    let mut command = Command::new("nohup");
    command.arg(&billingctl).args(["dev", "--nodes-only"]);
    command.env("BILLINGD_TOKEN_HASHES", "hashes");
    command.env("BILLINGD_OPERATOR_TOKEN", "true");
    let mut second = Dev::start(folder.path(), command).await?;
    let endpoint = second.address("nodes/0/clients")?;
    let refusal = client.status().await.err().context("no token is needed")?;
    assert!(refusal.to_string().contains("token"), "{refusal}");
    let mut get = Command::new(&billingctl);
    run(get.args(["--endpoints", &endpoint, "invoice", "get", "inv-0"]))?.expect(0, &["cus-1"])?;
    // Under nohup, billingctl still restarts a node after the terminal has closed.
    second.process.signal(Signal::HUP)?;
    second.kill_child("node-1").await?;
    second.stop().await
}

/// Up to release 0.3, `make cluster` ran the harness's cluster on the default ports.
#[tokio::test]
#[ignore = "long"]
async fn dev_opens_the_folder_of_an_earlier_release() -> Result<()> {
    if !require("a network namespace", VirtualNetwork::create(0).is_ok()) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let mut earlier = Cluster::start(ClusterOptions {
        ports: vec![7101, 7102, 7103, 7201, 7202, 7203],
        ..ClusterOptions::new(folder.path().join("old"))
    })
    .await?;
    earlier.submit(invoices(1)).await?;
    earlier.stop().await?;
    let dev = || {
        let mut command = command("billingctl dev --nodes-only --nodes 3 --data old")?;
        command.env("BILLINGD_LOG", "warn");
        command.env("BILLINGD_OPERATOR_TOKEN", "true");
        command.current_dir(&folder);
        anyhow::Ok(command)
    };
    let taken = TcpListener::bind("127.0.0.1:8103")?;
    run(&mut dev()?)?.expect(2, &["cannot listen on 127.0.0.1:8103"])?;
    drop(taken);

    // The user's own worker and sandbox may run beside it.
    let _theirs = [7300, 7301].map(|port| TcpListener::bind(("127.0.0.1", port)));
    let mut cluster = Dev::start_as_given(folder.path(), dev()?).await?;
    billingctl(&earlier, "invoice get inv-0", 0, &["cus-1"]).await?;
    billingctl(&earlier, "whoami", 0, &["unix:"]).await?;
    assert!(!cluster.printed().contains("INFO"));
    let children = cluster.children();
    cluster.process.terminate(&["stays in old"]).await?;
    assert_eq!(
        children.into_iter().map(runs).collect::<Vec<_>>(),
        [false; 3]
    );
    Ok(())
}

#[test]
fn the_folder_of_an_earlier_make_cluster_that_has_lost_two_nodes_is_refused() -> Result<()> {
    let folder = tempfile::tempdir()?;
    fs::create_dir_all(folder.path().join("old/node-1"))?;
    let line = "billingctl dev --free-ports --data old --nodes-only";
    run_in(&folder, line)?.expect(2, &["old/node-2 is missing"])?;
    Ok(())
}
