//! `billing-worker check-provider` against the sandbox: as it is, and with each promise broken.

use std::process::Command;

use anyhow::{Context, Result};
use billing_testkit::harness::steps::command;
use billing_testkit::harness::{
    Output, Process, Provider, Signal, TEST_KEY, TIMEOUT, free_ports, run, wait_until,
};
use serde_json::Value;
use tempfile::TempDir;

/// The sandbox's JSON API.
const ACME: &str = r#"
[acme]
api = "keyed_http"
as_of = "2026-12-18"
sources = []
api_version = ""
key_retention = "24h"
sticky_declines = true
stored_errors = false
single_use_object = false
look_up = true
look_up_lag = "0s"
in_flight_max = "10m"
valid_for = "30m"
cancel = false
request_timeout = "30s"
pending_every = "1h"

[acme.http]
charge = "/json/payments"
body = { amount = "{amount}", currency = "{currency}", invoice = "{invoice}", source = "{payment_method}" }
reference = "/id"
state = "/status"
succeeded = ["succeeded"]
declined_status = [402]
look_up = "/json/payments?key={idempotency_key}"
look_up_list = "/payments"
"#;

struct Sandbox {
    provider: Provider,
    folder: TempDir,
}

impl Sandbox {
    async fn start(flags: &str) -> Result<Sandbox> {
        let folder = tempfile::tempdir()?;
        std::fs::write(folder.path().join("acme.toml"), ACME)?;
        let flags: Vec<_> = flags.split_whitespace().collect();
        let provider = Provider::start(folder.path(), &flags).await?;
        Ok(Sandbox { provider, folder })
    }

    fn check(&self, flags: &str) -> Result<Command> {
        let mut command = check_at(self.provider.address(), flags)?;
        command.current_dir(self.folder.path());
        Ok(command)
    }

    async fn get(&self, path: &str) -> Result<Value> {
        self.provider.call(&format!("GET /_config{path}"), "").await
    }

    /// Fails unless each object is cancelled or refunded, and its customer is deleted.
    async fn expect_clean(&self) -> Result<()> {
        let objects = self.get("/objects").await?;
        let all = |kind: &str| objects[kind].as_array().into_iter().flatten();
        for intent in all("payment_intents") {
            let ended = intent["status"] == "canceled" || intent["status"] == "succeeded";
            assert!(ended, "{intent}");
        }
        for charge in all("charges") {
            assert_eq!(charge["paid"], charge["refunded"], "{charge}");
        }
        let customer = objects["payment_intents"][0]["customer"].as_str();
        let path = format!("/v1/customers/{}", customer.context("no object")?);
        assert_eq!(self.get(&path).await?["deleted"], true);
        Ok(())
    }
}

fn check_at(address: &str, flags: &str) -> Result<Command> {
    let line = format!("billing-worker check-provider --provider-url http://{address} {flags}");
    let mut command = command(&line)?;
    command.env("BILLING_PROVIDER_KEY", TEST_KEY);
    Ok(command)
}

/// Fails unless a sandbox with these flags fails exactly the named rows.
async fn expect_failures(sandbox: &str, check: &str, names: &str) -> Result<()> {
    let started = Sandbox::start(sandbox).await?;
    let finished = run(started.check(check)?.args(["-o", "json"]))?;
    let report: Value =
        serde_json::from_str(&finished.stdout).with_context(|| format!("{finished:?}"))?;
    let rows = report["assumptions"].as_array().context("no rows")?;
    let failed: Vec<_> = rows
        .iter()
        .filter(|row| row["verdict"] == "fail")
        .filter_map(|row| row["name"].as_str())
        .collect();
    assert_eq!(failed.join(" "), names, "{sandbox}: {report}");
    finished.expect(1, &[]).map(drop)
}

#[tokio::test]
async fn every_assumption_holds_at_the_sandbox_and_nothing_is_left_behind() -> Result<()> {
    let sandbox = Sandbox::start("--amount-min stripe").await?;
    let all_hold = ["18 ok, 0 fail, 0 unknown, 0 skipped"];
    for flags in ["", "--currency ISK"] {
        let table = run(&mut sandbox.check(flags)?)?.expect(0, &all_hold)?;
        assert!(!table.contains("left behind"), "{table}");
    }
    sandbox.expect_clean().await
}

#[tokio::test]
#[ignore = "long"]
async fn each_broken_promise_fails_its_row() -> Result<()> {
    for (sandbox, names) in [
        ("--defect second-success", "one-success confirm-race"),
        ("--defect confirm-race", "confirm-race cancel-race"),
        ("--defect key-race", "key-race"),
        (
            "--defect pay-cancelled",
            "cancel cancel-race cancel-challenge",
        ),
        ("--defect cancel-paid", "cancel-paid"),
        ("--defect keep-challenge", "cancel-challenge"),
        ("--defect decline-cancels", "retry decline authentication"),
        ("--defect bare-declines", "decline authentication"),
        ("--defect ignore-off-session", "authentication"),
        ("--defect any-parameters", "key-parameters"),
        ("--defect stale-reads", "look-up"),
        ("--defect stale-lists", "list"),
        ("--defect hide-refunds", "refund"),
        ("--refuse-search 400", "search"),
        ("--forget-declines", "key-decline"),
        (
            "--ignore-keys",
            "key-replay key-parameters key-race key-decline",
        ),
        ("--decline-share 1", "charge retry decline authentication"),
    ] {
        expect_failures(sandbox, "", names).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_profile_without_objects_is_checked_for_what_it_assumes() -> Result<()> {
    let acme = "--profiles acme.toml --provider acme";
    let methods = format!("{acme} --good-method tok_visa --declined-method tok_chargeDeclined");
    let sandbox = Sandbox::start("").await?;
    for (flags, code, words) in [
        ("--provider stripe-charges", 0, "8 ok, 0 fail, 0 unknown"),
        (&methods, 0, "7 ok, 0 fail, 0 unknown"),
        (acme, 2, "pass --good-method"),
        ("--good-method tok_visa", 2, "Stripe has its own test cards"),
    ] {
        run(&mut sandbox.check(flags)?)?.expect(code, &[words])?;
    }
    expect_failures("--defect key-race", &methods, "key-race").await?;
    expect_failures("--search-lag-ms 600000", &methods, "look-up").await?;
    expect_failures(
        "--ignore-keys",
        &methods,
        "key-replay key-parameters key-race",
    )
    .await
}

#[tokio::test]
async fn a_live_key_is_refused_before_anything_is_sent() -> Result<()> {
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?.to_string();
    for (key, flags) in [
        ("sk_live_a", ""),
        ("rk_live_a", "--live"),
        (TEST_KEY, "--live"),
    ] {
        run(check_at(&address, flags)?.env("BILLING_PROVIDER_KEY", key))?
            .expect(2, &["only a test key"])?;
    }
    assert!(listener.accept().is_err(), "the check has connected");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_provider_that_does_not_answer_neither_passes_nor_fails() -> Result<()> {
    let nobody = format!("127.0.0.1:{}", free_ports(1)?[0]);
    run(&mut check_at(&nobody, "")?)?.expect(2, &["no connection"])?;
    for (flags, words) in [
        ("--refuse-all 403", "required permissions"),
        ("--refuse-search 403", "1 unknown"),
        ("--lose-reply-every 2", "0 fail"),
    ] {
        run(&mut Sandbox::start(flags).await?.check("")?)?.expect(2, &[words])?;
    }
    Ok(())
}

#[tokio::test]
async fn an_interrupted_check_cleans_up() -> Result<()> {
    let sandbox = Sandbox::start("--confirm-delay-ms 500").await?;
    let log = Output::File(sandbox.folder.path().join("check.log"));
    let mut check = Process::start("check", sandbox.check("")?, &log)?;
    let charged = async || Ok(!sandbox.provider.books().await?.invoices.is_empty());
    wait_until("the check has charged", TIMEOUT, charged).await?;
    check.signal(Signal::INT)?;
    check.expect_exit(2, &["the check was stopped"]).await?;
    sandbox.expect_clean().await
}

#[tokio::test]
#[ignore = "long"]
async fn the_key_of_stripe_sandbox_create_is_a_test_key() -> Result<()> {
    let sandbox = Sandbox::start("").await?;
    let mut check = sandbox.check("")?;
    run(check.env("BILLING_PROVIDER_KEY", "rkcs_test_made_up"))?.expect(0, &["0 fail"])?;
    Ok(())
}
