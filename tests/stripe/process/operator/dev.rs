//! `billingctl dev` with its worker and sandbox, as its users meet it. Every test uses free ports.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;

use anyhow::{Context, Result};
use billing_source::Database;
use billing_testkit::harness::dev::{Dev, dev};
use billing_testkit::harness::steps::command;
use billing_testkit::harness::{Signal, binary, run};
use billing_testkit::http::Request;
use billing_testkit::{books, require, require_command};
use rustix::process::{geteuid, kill_process};
use serde_json::{Value, json};

use crate::shared::unix_user::{OTHER_USER, as_user};

#[tokio::test]
#[ignore = "needs root"]
async fn the_workers_api_refuses_a_second_user() -> Result<()> {
    if !require("root", geteuid().is_root()) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let running = Dev::start(folder.path(), dev(&binary("billingctl")?, "")).await?;
    let api = running.address("api")?;
    let read = async || Request::new("GET /v1/invoices/inv-1").send(&api).await;
    as_user(OTHER_USER, async || {
        let response = read().await?;
        assert_eq!(response.status, 403, "{response}");
        assert!(response.body.contains("--api-token-hashes"), "{response}");
        Request::new("GET /livez").send(&api).await?.ok()
    })?;
    assert_eq!(read().await?.status, 404);
    running.stop().await
}

#[tokio::test]
#[ignore = "needs curl"]
async fn ledger_and_sandbox_both_remember_a_charge_after_a_restart() -> Result<()> {
    if !require_command("curl", &["--version"]) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let billingctl = binary("billingctl")?;
    let first = Dev::start(folder.path(), dev(&billingctl, "")).await?;
    first.charge("inv-1")?;
    first.stop().await?;

    let second = Dev::start(folder.path(), dev(&billingctl, "")).await?;
    second.charge("inv-1")?;
    second.charge("inv-2")?;
    let mut reconcile = command("billing-worker reconcile --since 1d")?;
    reconcile
        .args(["--endpoints", &second.address("nodes/0/clients")?])
        .arg(format!(
            "--provider-url=http://{}",
            second.address("sandbox")?
        ))
        .env("BILLING_PROVIDER_KEY", "sk_test_sandbox");
    run(&mut reconcile)?.expect(0, &["2 charged, 0 twice, 0 missing"])?;
    second.stop().await
}

#[tokio::test]
async fn only_the_worker_of_a_new_folder_retries_with_a_new_method() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let billingctl = binary("billingctl")?;
    for is_new in [true, false] {
        let running = Dev::start(folder.path(), dev(&billingctl, "")).await?;
        let worker = running.pid("worker")?.as_raw_nonzero();
        let flags = fs::read_to_string(format!("/proc/{worker}/cmdline"))?;
        assert_eq!(flags.contains("--retry-new-method"), is_new);
        let file = running.data.join("dev.json");
        running.stop().await?;
        // The folder of an earlier release lacks the field.
        let mut setup: serde_json::Map<String, Value> = serde_json::from_slice(&fs::read(&file)?)?;
        setup.remove("retry_new_method");
        fs::write(&file, serde_json::to_vec(&setup)?)?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs curl"]
async fn killed_processes_start_again_and_none_outlives_a_killed_billingctl() -> Result<()> {
    if !require_command("curl", &["--version"]) {
        return Ok(());
    }
    let folder = tempfile::tempdir()?;
    let billingctl = binary("billingctl")?;
    let three = Dev::start(folder.path(), dev(&billingctl, "--nodes 3")).await?;
    three.charge("inv-1")?;
    let kills = ["sandbox", "node-1", "worker"].map(|name| three.kill_child(name));
    futures::future::try_join_all(kills).await?;
    three.charge("inv-2")?;
    let books = books::ask(&three.address("sandbox")?).await?;
    assert_eq!(
        books.invoices.keys().collect::<Vec<_>>(),
        ["inv-1", "inv-2"]
    );
    three.kill(5).await
}

/// A worker asks about a debit after an hour, and never about a refund or a dispute. So only
/// webhooks can bring these facts.
#[tokio::test]
#[ignore = "long"]
async fn the_sandboxs_webhooks_reach_the_ledger_also_across_kills() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let running = Dev::start(folder.path(), dev(&binary("billingctl")?, "")).await?;
    let api = running.address("api")?;
    let sandbox = running.address("sandbox")?;
    let charge = async |invoice: &str, method: &str| {
        let body = json!({
            "amount_minor": 8000, "currency": "USD", "customer": "cus_1", "payment_method": method,
        });
        let call = Request::new(&format!("POST /v1/invoices/{invoice}/charge")).json(&body);
        call.send(&api).await
    };
    let at_sandbox = async |path: &str, form: &str| {
        let request = Request::new(&format!("POST /_config/{path}")).form(form);
        request.send(&sandbox).await?.ok()
    };
    assert_eq!(charge("debit", "pm_usBankAccount").await?.status, 202);
    running
        .wait_for_field("debit", "/status", json!("paid"))
        .await?;
    let paid = charge("card", "pm_card_visa").await?.ok()?.json()?;
    let payment = paid["payment"].as_str().context("no payment")?;
    at_sandbox(
        "v1/refunds",
        &format!("payment_intent={payment}&amount=1000"),
    )
    .await?;
    running
        .wait_for_field("card", "/balance/refunded_minor", json!(1000))
        .await?;

    // The secret is in the environment of both processes, and nowhere else.
    for name in ["sandbox", "worker"] {
        let process = format!("/proc/{}", running.pid(name)?.as_raw_nonzero());
        assert!(fs::read_to_string(format!("{process}/environ"))?.contains("=whsec_"));
        let arguments = fs::read_to_string(format!("{process}/cmdline"))?;
        let log = fs::read_to_string(running.data.join(name).with_extension("log"))?;
        assert!(!(arguments + &log + &running.printed()).contains("whsec_"));
    }

    // Both die before the worker has read the event.
    kill_process(running.pid("worker")?, Signal::STOP)?;
    at_sandbox(&format!("return/{payment}"), "amount=3000").await?;
    running.kill_child("sandbox").await?;
    running.kill_child("worker").await?;
    running
        .wait_for_field("card", "/balance/paid_minor", json!(5000))
        .await?;
    let delivered = fs::read_to_string(running.data.join("sandbox.jsonl.delivered"))?;
    let distinct: BTreeSet<_> = delivered.lines().collect();
    let repeats = delivered.lines().count() - distinct.len();
    assert_eq!(repeats, 0, "the new sandbox has sent accepted events again");
    running.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn it_says_why_it_does_not_start() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let billingctl = binary("billingctl")?;
    let try_with = |flags: &str, key: &str| {
        let mut command = dev(&billingctl, &format!("--free-ports {flags}"));
        run(command
            .current_dir(&folder)
            .env("BILLING_PROVIDER_KEY", key))
    };
    let refused = try_with("", "sk_live_made_up")?;
    assert!(!refused.stderr.contains("made_up"));
    refused.expect(1, &["is not a test key"])?;
    assert_eq!(fs::read_dir(&folder)?.count(), 0);
    // A first start that fails does not bind the folder to its flags.
    try_with("--provider-url x", "sk_test_1")?.expect(2, &["billing-worker: --provider-url"])?;

    let running = Dev::start(folder.path(), dev(&billingctl, "")).await?;
    try_with("", "")?.expect(2, &["another `billingctl dev` runs"])?;
    let api = running.address("api")?;
    running.stop().await?;
    // A folder of an earlier `make cluster` that has lost two nodes.
    fs::create_dir_all(folder.path().join("old/node-1"))?;
    for (flags, key, why) in [
        ("--data old", "", "is not from `billingctl dev`"),
        ("--nodes-only", "", "dev` without --nodes-only"),
        ("--data .", "", "is not from `billingctl dev`"),
        ("--data dev.log", "", "cannot keep data in dev.log"),
        ("--sample", "", "created without --sample"),
        ("--sample", "", "name another folder with --data"),
        ("--sample --nodes-only", "", "cannot be used with"),
        ("--sample --source billing.toml", "", "cannot be used with"),
        ("--sample --provider-url x", "sk_test_1", "cannot be used"),
        ("--nodes 3", "", "was created with --nodes 1"),
        ("--provider-url x", "", "needs the provider's test key"),
        ("--provider-url x", "sk_test_1", "without --provider-url"),
        ("--source missing.toml", "", "cannot read missing.toml"),
    ] {
        try_with(flags, key)?.expect(2, &[why])?;
    }
    let _taken = TcpListener::bind(&api)?;
    try_with("", "")?.expect(2, &[&format!("cannot listen on {api}")])?;
    Ok(())
}

#[tokio::test]
async fn the_folder_of_nodes_alone_gets_no_worker() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let billingctl = binary("billingctl")?;
    let nodes = Dev::start(folder.path(), dev(&billingctl, "--nodes-only")).await?;
    let file = nodes.data.join("dev.json");
    nodes.stop().await?;
    // As if billingctl had been killed just before it recorded the bootstrap.
    let mut setup: Value = serde_json::from_slice(&fs::read(&file)?)?;
    setup["bootstrapped"] = false.into();
    fs::write(file, setup.to_string())?;
    run(dev(&billingctl, "--free-ports").current_dir(&folder))?
        .expect(2, &["was created by `make cluster` or with --nodes-only"])?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn after_cargo_install_it_names_missing_programs_and_finds_them_on_the_path() -> Result<()> {
    // A hard link needs the file system of the programs.
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let built = binary("billingctl")?;
    let installed = folder.path().join("bin/billingctl");
    fs::create_dir(folder.path().join("bin"))?;
    fs::hard_link(&built, &installed)?;
    let list = r#""billingctl 0.1.0 (git+https://example.org/b?tag=v1#0a1b)" = ["billingctl"]"#;
    fs::write(folder.path().join(".crates.toml"), list)?;
    let advice = "cargo install --locked --git https://example.org/b --rev 0a1b \
                  billing-server billing-worker billing-sandbox";
    let mut alone = dev(&installed, "--free-ports");
    run(alone.current_dir(&folder).env("PATH", ""))?.expect(2, &[advice])?;

    let mut command = dev(&installed, "");
    command.env("PATH", built.with_file_name(""));
    Dev::start(folder.path(), command).await?.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_rehearsal_charges_the_due_rows_and_leaves_the_database_alone() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("shop.db");
    fs::write(&file, "")?;
    let database = Database::open(&file.display().to_string())?;
    for statement in [
        "CREATE TABLE invoices (id TEXT PRIMARY KEY, cents INTEGER, card TEXT, status TEXT)",
        "INSERT INTO invoices VALUES ('a', 100, 'pm_1', 'open'), ('b', 200, 'pm_1', 'open'),
            ('paid', 300, 'pm_1', 'paid'), ('no-card', 400, NULL, 'open')",
    ] {
        database.query(statement, &[]).await?;
    }
    let source = r#"
        version = 2
        amounts = "minor"
        owed = """SELECT id, 'ana' AS customer, cents AS amount, 'EUR' AS currency,
            card AS payment_method FROM invoices WHERE status = 'open'"""
        on_paid = "UPDATE invoices SET status = 'paid' WHERE id = :id"
        database.sqlite = "shop.db""#;
    fs::write(folder.path().join("billing.toml"), source)?;
    let before = fs::read(&file)?;

    let mut command = dev(&binary("billingctl")?, "--source billing.toml");
    // A worker that inherited this would write to the database.
    command.env("BILLING_WORKER_SOURCE", "billing.toml");
    let mut rehearsal = Dev::start(folder.path(), command).await?;
    let outcome = "rehearsal: 2 of 2 invoices in the ledger paid";
    rehearsal.process.wait_for_words(outcome).await?;
    assert!(rehearsal.printed().contains("ana has no payment method"));
    let books = books::ask(&rehearsal.address("sandbox")?).await?;
    assert_eq!(books.invoices.keys().collect::<Vec<_>>(), ["a", "b"]);
    let data = rehearsal.data.clone();
    rehearsal.stop().await?;
    assert!(fs::read(&file)? == before, "the database has changed");
    assert!(!data.exists(), "the next rehearsal needs a new ledger");
    Ok(())
}
