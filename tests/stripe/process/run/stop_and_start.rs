//! A worker stops within seconds, and starts without its database. No row is charged twice, or
//! without the operator's confirmation.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::steps::wait_for_doctor;
use billing_testkit::harness::{
    Direction, HoldingProxy, Process, Signal, TIMEOUT, free_ports, wait_for, wait_until,
};
use billing_testkit::http::{Request, Response};
use serde_json::json;
use tokio::net::TcpListener;

use crate::source::shop::{Billing, Shop};

/// The default grace and the wrap-up take 8 s. The rest is for a busy machine.
const STOPS_WITHIN: Duration = Duration::from_secs(20);
const SANDBOX: [&str; 2] = ["--create-payers", "all"];

/// A worker on billing.toml, with the API and the probes.
struct ServingWorker {
    process: Process,
    api: String,
    probes: String,
}

impl ServingWorker {
    /// Returns the flags, and the addresses of the API and the probes.
    fn listeners() -> Result<(String, String, String)> {
        let ports = free_ports(2)?;
        let api = format!("127.0.0.1:{}", ports[0]);
        let probes = format!("127.0.0.1:{}", ports[1]);
        let flags = format!("--api-listen {api} --http-listen {probes}");
        Ok((flags, api, probes))
    }

    async fn start(billing: &Billing<'_>, more: &str) -> Result<ServingWorker> {
        let (flags, api, probes) = ServingWorker::listeners()?;
        let mut process = billing.worker(&format!("--source billing.toml {flags} {more}"))?;
        process.wait_for_words("session opened").await?;
        Ok(ServingWorker {
            process,
            api,
            probes,
        })
    }

    /// Asks for a charge of 19.99 EUR, and repeats the call after a 503.
    async fn charge(&self, id: &str, customer: &str) -> Result<Response> {
        let debt = json!({"amount_minor": 1999, "currency": "EUR", "customer": customer});
        let request = Request::new(&format!("POST /v1/invoices/{id}/charge")).json(&debt);
        wait_for("the status is not 503", TIMEOUT, async || {
            let response = request.send(&self.api).await?;
            Ok(Some(response).filter(|response| response.status != 503))
        })
        .await
    }
}

async fn expect_quick_exit(worker: &mut Process) -> Result<()> {
    let status = worker.ended(STOPS_WITHIN).await?;
    let is_clean = status.is_some_and(|status| status.success());
    ensure!(is_clean, "{status:?}\n{}", worker.last_lines(20));
    Ok(())
}

/// A shop with one open row, whose programs reach PostgreSQL only while a proxy runs. Returns the
/// proxy's target too.
async fn shop_behind_proxy() -> Result<Option<(Shop, [String; 1])>> {
    let Some(shop) = Shop::postgres(None).await? else {
        return Ok(None);
    };
    let mut shop = shop.with_invoices(1).await?;
    let port = shop.postgres.as_ref().context("no server")?.port;
    shop.url =
        format!("postgres://billing_worker:hunter2@127.0.0.2:{port}/postgres?sslmode=disable");
    Ok(Some((shop, [format!("127.0.0.1:{port}")])))
}

#[tokio::test]
#[ignore = "long"]
async fn a_slow_bank_delays_no_stop_and_the_next_worker_books_its_charge() -> Result<()> {
    let shop = Shop::sqlite()?.with_invoices(1).await?;
    let billing = Billing::start(&shop).await?;
    let (flags, api, _) = ServingWorker::listeners()?;
    let (mut worker, _bank) = billing.worker_in_mid_charge(&flags).await?;
    worker.signal(Signal::TERM)?;
    worker.wait_for_words("stopping").await?;
    Request::new("GET /v1/invoices/1").send(&api).await?.ok()?;
    expect_quick_exit(&mut worker).await?;

    let mut next = billing.worker("--source billing.toml")?;
    shop.wait_for_row("status = 'paid'").await?;
    next.terminate(&[]).await?;
    assert_eq!(billing.charges().await?, "1:1999");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_hanging_database_delays_no_stop() -> Result<()> {
    let Some((shop, server)) = shop_behind_proxy().await? else {
        return Ok(());
    };
    let billing = Billing::start(&shop).await?;
    let proxy = HoldingProxy::in_front_of(&server).await?;
    // The worker hangs while it books the payment.
    proxy.hold_at(Direction::Requests, b"pi_");
    let mut worker = billing.worker("--source billing.toml --yes")?;
    wait_until("the database hangs", TIMEOUT, async || {
        worker.check_running()?;
        Ok(proxy.is_holding())
    })
    .await?;
    worker.signal(Signal::TERM)?;
    expect_quick_exit(&mut worker).await?;

    proxy.release();
    billing.charge_all(0, &[]).await?;
    assert_eq!(shop.count("status = 'paid'").await?, 1);
    assert_eq!(billing.charges().await?, "1:1999");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn without_its_database_a_worker_serves_calls_and_charges_no_row() -> Result<()> {
    let Some((shop, server)) = shop_behind_proxy().await? else {
        return Ok(());
    };
    let billing = Billing::with_sandbox(&shop, &SANDBOX).await?;
    let proxy = HoldingProxy::in_front_of(&server).await?;
    billing.submit_only(&[]).await?;
    drop(proxy);

    let mut worker = ServingWorker::start(&billing, "").await?;
    worker.charge("order-1", "cus_42").await?.ok()?;
    let of_row = worker.charge("1", "1").await?;
    assert_eq!(of_row.status, 409, "{of_row}");
    let readiness = Request::new("GET /readyz").send(&worker.probes).await?;
    assert!(readiness.body.contains("waiting for the database"));
    assert_eq!(readiness.status, 503);
    assert_eq!(billing.charges().await?, "order-1:1999");

    let _proxy = HoldingProxy::in_front_of(&server).await?;
    shop.wait_for_row("status = 'paid'").await?;
    worker.charge("order-2", "cus_43").await?.ok()?;
    worker.process.terminate(&["the database is back"]).await?;
    assert_eq!(billing.charges().await?, "1:1999 order-1:1999 order-2:1999");
    Ok(())
}

#[tokio::test]
#[ignore = "needs a database server"]
async fn a_database_that_comes_late_still_needs_the_confirmation() -> Result<()> {
    let Some((shop, server)) = shop_behind_proxy().await? else {
        return Ok(());
    };
    let billing = Billing::with_sandbox(&shop, &SANDBOX).await?;
    // A run that is meant to end does not wait, and neither does a wrong file.
    billing.charge_all(2, &[]).await?;
    shop.write("wrong.toml", "version = 99")?;
    billing.run("--source wrong.toml", 2, &["version"]).await?;

    // This port takes connections, and never answers.
    let silent = TcpListener::bind(server[0].replace("127.0.0.1", "127.0.0.2")).await?;
    let mut worker = ServingWorker::start(&billing, "").await?;
    worker.process.signal(Signal::TERM)?;
    expect_quick_exit(&mut worker.process).await?;
    drop(silent);

    let mut worker = ServingWorker::start(&billing, "").await?;
    let _proxy = HoldingProxy::in_front_of(&server).await?;
    worker
        .process
        .wait_for_words("this mapping is not confirmed yet")
        .await?;
    worker.process.terminate(&[]).await?;
    assert_eq!(billing.charges().await?, "");
    Ok(())
}

/// Confirms billing.toml, and charges nothing.
async fn confirm(billing: &Billing<'_>) -> Result<()> {
    let line = "--source billing.toml --yes charge-one --invoice 99";
    billing.run(line, 1, &["no due row"]).await
}

#[tokio::test]
#[ignore = "long"]
async fn an_unconfirmed_worker_serves_calls_shows_in_doctor_and_charges_no_row() -> Result<()> {
    let shop = Shop::sqlite()?.with_invoices(1).await?;
    let billing = Billing::with_sandbox(&shop, &SANDBOX).await?;
    billing.submit_only(&[]).await?;
    shop.lose_state_file()?;

    let worker = ServingWorker::start(&billing, "--holder oak").await?;
    worker.charge("order-1", "cus_42").await?.ok()?;
    assert_eq!(worker.charge("1", "1").await?.status, 409);
    let warning = "WARN workers billing.toml is not confirmed on oak";
    wait_for_doctor(&billing.cluster, warning).await?;
    let readiness = Request::new("GET /readyz").send(&worker.probes).await?;
    assert!(readiness.body.contains("not confirmed"), "{readiness}");
    assert_eq!(billing.charges().await?, "order-1:1999");

    confirm(&billing).await?;
    shop.wait_for_row("status = 'paid'").await?;
    wait_for_doctor(&billing.cluster, "ok workers 1 running worker").await?;
    assert_eq!(billing.charges().await?, "1:1999 order-1:1999");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_confirmation_without_due_rows_outlasts_a_worker_with_the_previous_file() -> Result<()> {
    let shop = Shop::sqlite()?.with_invoices(1).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    let previous = shop.read("billing.toml.state")?;
    shop.edit_mapping("due = ", "# due = ")?;
    let run = "--source billing.toml --until-empty";
    billing
        .run(run, 2, &["No row is due", "not confirmed"])
        .await?;
    confirm(&billing).await?;
    shop.write("billing.toml.state", &previous)?;
    shop.sql("INSERT INTO invoices (id) VALUES (2)").await?;
    billing.run(run, 0, &["charged=1 "]).await
}
