//! The Python client of `proto/python`, and its tests, against real nodes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use billing_client::Token;
use billing_testkit::harness::steps::{
    back_up, one_node, python_with_client, restore, run_in, start_cluster, start_in,
};
use billing_testkit::harness::{
    Cluster, ClusterOptions, NodeHost, Output, Process, Signal, VirtualNetwork, binary, free_ports,
};
use billing_testkit::{python_with, require, require_command};

/// The longest file of tests waits for two minutes.
const RUN_TIME_MAX: Duration = Duration::from_secs(400);

/// The path of a file in `proto/python/tests`.
pub fn python_test(file: &str) -> PathBuf {
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/proto/python/tests");
    Path::new(tests).join(file)
}

/// The command that runs a file of tests. `None`: a package is missing, and the test is skipped.
fn python_running(file: &str) -> Option<Command> {
    python_with("grpc_reflection")?;
    let mut python = python_with_client()?;
    python.arg(python_test(file));
    Some(python)
}

/// Runs the tests in the cluster's folder, and fails unless they pass.
async fn passes(mut python: Command, cluster: &mut Cluster) -> Result<()> {
    python
        .current_dir(cluster.folder())
        .env("BILLINGCTL", binary("billingctl")?)
        .env("BILLINGCTL_ENDPOINTS", cluster.endpoints().join(","))
        .env("NODE_PROCESS", cluster.node(1)?.pid().to_string());
    let output = Output::File(cluster.folder().join("python.log"));
    let mut tests = Process::start("python", python, &output)?;
    tests.ended(RUN_TIME_MAX).await?;
    tests.expect_exit(0, &["\nOK"]).await
}

async fn passes_with_one_node(file: &str) -> Result<()> {
    let Some(python) = python_running(file) else {
        return Ok(());
    };
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    passes(python, &mut cluster).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_client_passes_its_tests_with_one_node() -> Result<()> {
    passes_with_one_node("one_node.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_holder_reports_a_forced_release_and_not_its_own_payment() -> Result<()> {
    passes_with_one_node("losses.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn tasks_exclude_each_other_and_a_cancelled_one_leaves_no_lease() -> Result<()> {
    passes_with_one_node("event_loop.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn threads_decorated_functions_and_forked_children_exclude_each_other() -> Result<()> {
    passes_with_one_node("threads.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn threads_charge_once_through_lost_requests_and_replies() -> Result<()> {
    passes_with_one_node("charge_once.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn tasks_charge_once_wherever_they_are_cancelled() -> Result<()> {
    passes_with_one_node("charge_once_async.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn news_and_look_ups_settle_pending_and_unknown_payments() -> Result<()> {
    passes_with_one_node("payments.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn reversals_early_news_and_found_returns_leave_one_payment() -> Result<()> {
    passes_with_one_node("later_news.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_look_up_runs_before_each_attempt_and_checks_each_payment() -> Result<()> {
    passes_with_one_node("look_ups.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn no_accident_makes_a_customer_pay_twice_unseen() -> Result<()> {
    let Some(mut python) = python_running("second_payments.py") else {
        return Ok(());
    };
    python.env("BILLINGD_PROGRAM", binary("billingd")?);
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    passes(python, &mut cluster).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn an_outage_does_not_use_up_the_holders_of_a_key() -> Result<()> {
    passes_with_one_node("key_holders.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_function_has_ended_only_if_its_outcome_says_so() -> Result<()> {
    passes_with_one_node("function_ended.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn charges_and_leases_outlast_a_shortage_of_threads() -> Result<()> {
    passes_with_one_node("thread_shortage.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn more_callers_wait_their_turn_and_send_few_copies() -> Result<()> {
    let Some(mut python) = python_running("bursts.py") else {
        return Ok(());
    };
    python.env("BILLINGD_PROGRAM", binary("billingd")?);
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    passes(python, &mut cluster).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn calls_share_a_stream_and_outlast_it() -> Result<()> {
    passes_with_one_node("streams.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_client_prefers_the_leader_among_its_endpoints() -> Result<()> {
    let Some(python) = python_running("leader.py") else {
        return Ok(());
    };
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    passes(python, &mut cluster).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_burst_runs_no_more_than_max_sends_at_once() -> Result<()> {
    passes_with_one_node("max_sends.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_run_handles_each_due_invoice_until_it_is_stopped() -> Result<()> {
    passes_with_one_node("due.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_failure_is_a_decline_and_a_result_says_when_to_call_again() -> Result<()> {
    passes_with_one_node("results.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_client_uses_no_cluster_before_release_8() -> Result<()> {
    passes_with_one_node("old_nodes.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_run_of_charges_reuses_its_threads() -> Result<()> {
    passes_with_one_node("reused_threads.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_value_of_another_type_works_or_raises_and_loses_no_payment() -> Result<()> {
    passes_with_one_node("wrong_types.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_client_refuses_by_itself_what_no_repeat_could_mend() -> Result<()> {
    passes_with_one_node("refusals.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_stopped_client_begins_no_charge_and_waits_for_the_running_ones() -> Result<()> {
    passes_with_one_node("stopping.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn green_threads_exclude_each_other() -> Result<()> {
    if python_with("gevent, eventlet").is_none() {
        return Ok(());
    }
    passes_with_one_node("green_threads.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn leases_go_on_while_tokens_are_distributed_and_replaced() -> Result<()> {
    let Some(mut python) = python_running("tokens.py") else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let create = "billingctl token create --hashes hashes --name ana --roles operator";
    let created = run_in(&folder, create)?;
    let mut options = ClusterOptions::new(folder.path());
    options.credentials.token = Some(Token::new(&created.expect(0, &[])?)?);
    for id in 1..=options.nodes {
        let hashes = folder.path().join(format!("hashes-{id}"));
        fs::copy(folder.path().join("hashes"), &hashes)?;
        let setting = format!("BILLINGD_TOKEN_HASHES={}", hashes.display());
        let host = NodeHost::here(["env".to_owned(), setting]);
        options.hosts.push(host);
    }
    let mut cluster = Cluster::start(options).await?;
    python.env("UNUSED_ADDRESS", format!("127.0.0.1:{}", free_ports(1)?[0]));
    passes(python, &mut cluster).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn an_endpoint_of_another_cluster_grants_no_lease() -> Result<()> {
    let Some(mut python) = python_running("other_cluster.py") else {
        return Ok(());
    };
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    let (_other_folder, other) = start_cluster(1, &[]).await?;
    python.arg(other.endpoint(1));
    passes(python, &mut cluster).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_standby_outlasts_a_cluster_that_is_down_and_then_grants_nothing() -> Result<()> {
    let Some(mut python) = python_running("standby.py") else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let mut options = one_node(folder.path());
    options.bootstrap_flags = vec!["--ttl-max=10s".to_owned()];
    let mut cluster = Cluster::start(options).await?;
    back_up(&cluster).await?;
    cluster.kill(1)?;
    python.env("BILLINGCTL_ENDPOINTS", cluster.endpoint(1));
    let output = Output::File(folder.path().join("python.log"));
    let mut standby = Process::start("python", python, &output)?;
    standby.wait_for_words("may stand until its TTL").await?;
    let _restored = restore(&cluster, "restored").await?;
    standby.expect_exit(0, &["has the lease"]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_client_goes_on_with_a_new_cluster_at_its_endpoints() -> Result<()> {
    let Some(mut python) = python_running("new_cluster.py") else {
        return Ok(());
    };
    let (folder, mut cluster) = start_cluster(3, &[]).await?;
    let replaced = folder.path().join("replaced");
    python.env("BILLINGCTL_ENDPOINTS", cluster.endpoints().join(","));
    python.arg(&replaced);
    let output = Output::File(folder.path().join("python.log"));
    let mut program = Process::start("python", python, &output)?;
    program.wait_for_words("first cluster").await?;
    cluster.stop().await?;
    let mut options = ClusterOptions::new(folder.path().join("new"));
    options.ports = cluster.ports();
    let _new = Cluster::start(options).await?;
    fs::write(replaced, "")?;
    program.expect_exit(0, &["second cluster"]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn an_outage_pauses_only_the_provider_that_the_client_or_the_call_names() -> Result<()> {
    passes_with_one_node("outages.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_client_reads_and_awaits_events() -> Result<()> {
    let Some(mut python) = python_running("events.py") else {
        return Ok(());
    };
    python.env("BILLINGD_PROGRAM", binary("billingd")?);
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    passes(python, &mut cluster).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_guides_loops_follow_the_events_through_a_killed_leader() -> Result<()> {
    let Some(mut python) = python_running("events_guide.py") else {
        return Ok(());
    };
    let (_folder, mut cluster) = start_cluster(3, &[]).await?;
    let leader = cluster.wait_for_leader().await?;
    python
        .env("BILLINGD_PROGRAM", binary("billingd")?)
        .env("LEADER_PROCESS", cluster.node(leader)?.pid().to_string());
    passes(python, &mut cluster).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_first_guides_charge_once_with_run_with_celery_and_at_a_checkout() -> Result<()> {
    if python_with("celery").is_none() {
        return Ok(());
    }
    passes_with_one_node("guides.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn an_application_changes_its_invoice() -> Result<()> {
    passes_with_one_node("own_invoices.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_month_of_changes_is_right_to_the_cent_without_a_shell() -> Result<()> {
    passes_with_one_node("month_of_changes.py").await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn charges_stay_with_their_ledger_and_its_restore() -> Result<()> {
    let Some(mut python) = python_running("same_ledger.py") else {
        return Ok(());
    };
    let (folder, mut first) = start_cluster(1, &[]).await?;
    let (_staging_folder, staging) = start_cluster(1, &[]).await?;
    python
        .arg(first.client.ledger(false).await?.ledger_name)
        .arg(staging.endpoint(1))
        .env("BILLINGCTL_ENDPOINTS", first.endpoint(1));
    let mut tests = start_in(folder.path(), "python", python)?;
    tests.wait_for_words("ready for restored").await?;
    back_up(&first).await?;
    first.kill(1)?;
    let mut restored = restore(&first, "second").await?;
    fs::write(folder.path().join("restored"), "")?;

    tests.wait_for_words("ready for wiped").await?;
    restored.kill(1)?;
    let mut options = one_node(folder.path().join("third"));
    options.ports = first.ports();
    let _wiped = Cluster::start(options).await?;
    fs::write(folder.path().join("wiped"), "")?;
    tests.expect_exit(0, &["\nOK"]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn an_applications_test_starts_a_real_node_and_leaves_nothing() -> Result<()> {
    if python_with("pytest").is_none() {
        return Ok(());
    }
    let Some(mut python) = python_running("testing_node.py") else {
        return Ok(());
    };
    python.env("BILLINGD_PROGRAM", binary("billingd")?);
    let folder = tempfile::tempdir()?;
    let output = Output::File(folder.path().join("python.log"));
    let mut tests = Process::start("python", python, &output)?;
    tests.expect_exit(0, &["\nOK"]).await
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_lease_outlasts_new_addresses_of_its_node() -> Result<()> {
    let Some(python) = python_with("grpc, google.protobuf") else {
        return Ok(());
    };
    if !require_command("unshare", &["--net", "--mount", "ip", "link"]) {
        return Ok(());
    }
    let package = concat!(env!("CARGO_MANIFEST_DIR"), "/proto/python");
    let mut unshare = Command::new("unshare");
    unshare
        .args(["--net", "--mount", python.as_str(), "-B"])
        .arg(python_test("new_addresses.py"))
        .env("PYTHONPATH", package)
        .env("BILLINGD_PROGRAM", binary("billingd")?);
    let folder = tempfile::tempdir()?;
    let output = Output::File(folder.path().join("python.log"));
    let mut tests = Process::start("python", unshare, &output)?;
    tests.expect_exit(0, &["\nOK"]).await
}

/// Runs the program in `file` with the leader as its first endpoint, and calls `fault` with the
/// leader while the program holds its lease.
async fn keeps_its_lease(
    file: &str,
    lan: Option<&VirtualNetwork>,
    fault: impl FnOnce(&mut Cluster, usize) -> Result<()>,
) -> Result<()> {
    let Some(mut python) = python_running(file) else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let mut options = ClusterOptions::new(folder.path());
    if let Some(lan) = lan {
        options.hosts = lan.hosts();
        options.flags.push("--insecure".to_owned());
    }
    let mut cluster = Cluster::start(options).await?;
    let (leader, _) = cluster.wait_for_agreement().await?;
    let mut endpoints = cluster.endpoints();
    endpoints.swap(0, leader - 1);
    let failed = folder.path().join("failed");
    python.env("BILLINGCTL_ENDPOINTS", endpoints.join(","));
    python.arg(&failed);
    let output = Output::File(folder.path().join("python.log"));
    let mut holder = Process::start("python", python, &output)?;
    holder.wait_for_words("holding").await?;
    fault(&mut cluster, leader)?;
    fs::write(failed, "")?;
    holder.expect_exit(0, &["kept the lease"]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_lease_outlasts_a_killed_leader() -> Result<()> {
    keeps_its_lease("fail_over.py", None, Cluster::kill).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_lease_outlasts_a_frozen_leader() -> Result<()> {
    keeps_its_lease("fail_over.py", None, |cluster, id| {
        cluster.node(id)?.signal(Signal::STOP)
    })
    .await
}

/// Cuts the leader off from the other nodes. The program still reaches it.
async fn keeps_its_lease_through_a_cut(file: &str) -> Result<()> {
    let lan = VirtualNetwork::create(3);
    if !require("network namespaces", lan.is_ok()) || !require_command("nft", &["--version"]) {
        return Ok(());
    }
    let lan = lan?;
    let cut_off = |_: &mut Cluster, leader| lan.cut_off(leader);
    keeps_its_lease(file, Some(&lan), cut_off).await
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_lease_outlasts_a_leader_that_is_cut_off_from_the_other_nodes() -> Result<()> {
    keeps_its_lease_through_a_cut("fail_over.py").await
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_manuals_channel_leaves_a_node_that_is_cut_off() -> Result<()> {
    keeps_its_lease_through_a_cut("manual_channel.py").await
}
