//! What the client refuses by itself, because no repeat of the call could succeed. The network in
//! memory has no nodes, so any other call fails as not applied.

use std::{assert_matches, pin::pin, sync::Arc, time::Duration};

use anyhow::{Result, bail};
use billing_client::{
    BuildError, ChargeError, ChargeOutcome, Client, ClientBuilder, DueOptions, EventsError,
    Failure, LookUpOutcome, OwnCharge, OwnSubmission, PaymentNews, Rejection, RunOptions,
    WatchOptions,
};
use billing_env::Env;
use billing_testkit::fake::FakeServer;
use futures::TryStreamExt;

use crate::fake::{PausedClock, SECOND, invoice, soon};

const REMOTE: [&str; 2] = ["127.0.0.1:1", "node-2:1"];
const LOOPBACK: [&str; 3] = ["127.0.0.2:1", "localhost:1", "[::1]:1"];

fn without_nodes() -> Env {
    Env {
        clock: PausedClock::start(),
        net: Arc::new(FakeServer::default()),
        ..Env::real()
    }
}

fn builder(env: &Env, endpoints: &[&str]) -> ClientBuilder {
    Client::builder()
        .env(env.clone())
        .endpoints(endpoints.iter().copied())
}

/// Returns the failure of each call that leads to a charge, except `run`.
async fn own_charge_failures(client: &Client, id: &str) -> Result<Vec<Option<Failure>>> {
    let invoice = OwnCharge::new(id, 4_900, "EUR", "cus_42");
    let send = |_| async { Ok(ChargeOutcome::charged("pay_7")) };
    let look_up = |_| async { Ok(LookUpOutcome::NoPayment) };
    let plain = client.charge_once(&invoice, "ana", send).await;
    let looking_up = client
        .charge_once_with_look_up(&invoice, "ana", send, look_up)
        .await;
    let mut failures = Vec::new();
    for charged in [plain, looking_up] {
        let Err(ChargeError::NotBegun(failure)) = charged else {
            bail!("{charged:?}");
        };
        failures.push(Some(failure));
    }
    let submission = OwnSubmission::new(id, 4_900, "EUR", "cus_42");
    failures.push(client.submit_own_invoice(submission).await.err());
    let due = DueOptions::default().prefix(id);
    failures.push(client.due_invoices(&due).await.err());
    Ok(failures)
}

async fn run_failure(client: &Client, prefix: &str) -> Option<Failure> {
    let options = RunOptions::default().prefix(prefix);
    let run = client.run(|_| async { Ok(()) }, options);
    soon("run ends", run).await.ok()?.err()
}

#[track_caller]
fn assert_refused(failure: Option<Failure>, wrong_field: &str) {
    assert_matches!(
        failure,
        Some(Failure::Rejected(Rejection::InvalidArgument { field, .. })) if field == wrong_field
    );
}

#[tokio::test]
async fn without_the_ledgers_name_a_client_with_a_provider_is_not_built() {
    let built = builder(&without_nodes(), &REMOTE).provider("acme").build();
    assert_matches!(built, Err(BuildError::NoLedgerName));
}

#[tokio::test]
async fn without_the_name_a_client_makes_no_own_charge_and_keeps_news_and_leases() -> Result<()> {
    let client = builder(&without_nodes(), &REMOTE).build()?;
    for failure in own_charge_failures(&client, "inv-7").await? {
        assert_refused(failure, "ledger");
    }
    assert_refused(run_failure(&client, "").await, "ledger");
    let news = PaymentNews::succeeded("inv-7", "pay_7", None);
    let reported = client.report_payment(news).await;
    assert_matches!(reported, Err(Failure::NotApplied(_)));
    let lease = client.get_lease("job", false).await;
    assert_matches!(lease, Err(Failure::NotApplied(_)));
    Ok(())
}

#[tokio::test]
async fn the_ledgers_name_or_loopback_is_enough_for_own_charges() -> Result<()> {
    let env = without_nodes();
    for enough in [
        builder(&env, &REMOTE).ledger("shop.1"),
        builder(&env, &LOOPBACK),
    ] {
        let client = enough.provider("acme").build()?;
        for failure in own_charge_failures(&client, "inv-7").await? {
            assert_matches!(failure, Some(Failure::NotApplied(_)));
        }
    }
    Ok(())
}

#[tokio::test]
async fn an_id_of_a_megabyte_is_refused_in_each_kind_of_call() -> Result<()> {
    let env = without_nodes();
    let huge = "x".repeat(1 << 20);
    for unary_only in [false, true] {
        let client = builder(&env, &LOOPBACK).unary_only(unary_only).build()?;
        let news = PaymentNews::succeeded("inv-7", &huge, None);
        let mut watch = pin!(client.watch_leases(WatchOptions::invoice(&huge)));
        let mut failures = own_charge_failures(&client, &huge).await?;
        failures.extend([
            run_failure(&client, &huge).await,
            client.report_payment(news).await.err(),
            client.report_charged(&huge, "pay_7").await.err(),
            client.cancel_own_invoice("inv-7", &huge).await.err(),
            client.get_lease(&huge, false).await.err(),
            client.session(&huge).await.err(),
            client.submit_invoices([invoice(&huge)], |_| {}).await.err(),
            watch.try_next().await.err(),
        ]);
        for wait in [Duration::ZERO, SECOND] {
            let Err(EventsError::Failed(failure)) = client.read_events(&huge, 1, wait).await else {
                bail!("the cursor is not refused");
            };
            failures.push(Some(failure));
        }
        for failure in failures {
            assert_refused(failure, "request");
        }
    }
    Ok(())
}
