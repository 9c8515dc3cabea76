//! Charges through localstripe behind TLS. Replies are lost, one of three workers is killed, and
//! one is suspended for longer than its session's TTL.
//!
//! Needs a Python with localstripe, which `PYTHON` names (python3 by default), and is skipped
//! without it.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::AcquireOptions;
use billing_testkit::harness::steps::{one_node, start_in};
use billing_testkit::harness::{
    Cluster, Output, Process, Signal, TEST_KEY, TIMEOUT, free_ports, invoice, run, wait_until,
};
use billing_testkit::http::Request;
use billing_testkit::python_with;
use tokio::net::TcpStream;

use super::front::TlsProxy;
use crate::common::worker_command;

const INVOICES: usize = 30;
/// Invoices of a customer whose card is declined.
const DECLINED_INVOICES: usize = 3;
const RUN_TIMEOUT: Duration = Duration::from_secs(900);

/// Charges by invoice: id, amount, status.
type Books = BTreeMap<String, Vec<(String, i64, String)>>;

struct OtherProvider {
    process: Process,
    address: String,
}

impl OtherProvider {
    /// Returns `None` if localstripe cannot run.
    async fn start(folder: &Path, flags: &[&str]) -> Result<Option<OtherProvider>> {
        let Some(python) = python_with("localstripe") else {
            return Ok(None);
        };
        let port = free_ports(1)?[0];
        let mut command = Command::new(&python);
        command
            .arg(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/process/provider/provider.py"
            ))
            .arg(port.to_string())
            .args(flags);
        let output = Output::File(folder.join("provider.log"));
        let mut process = Process::start("provider", command, &output)?;
        let address = format!("127.0.0.1:{port}");
        wait_until("the provider listens", TIMEOUT, async || {
            process.check_running()?;
            Ok(TcpStream::connect(&address).await.is_ok())
        })
        .await?;
        Ok(Some(OtherProvider { process, address }))
    }

    async fn call(&self, line: &str, form: &str) -> Result<serde_json::Value> {
        let request = Request::new(line).bearer(TEST_KEY).form(form);
        request.send(&self.address).await?.ok()?.json()
    }

    async fn books(&self) -> Result<Books> {
        let books = self.call("GET /_config/books", "").await?;
        Ok(serde_json::from_value(books)?)
    }
}

fn amount(number: usize) -> i64 {
    1_000 + number as i64
}

fn charged(books: &Books) -> usize {
    books
        .values()
        .flatten()
        .filter(|row| row.2 == "succeeded")
        .count()
}

async fn expect_one_charge_each(flags: &[&str]) -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let folder = temporary.path();
    let flags = [&["--lose-reply-every", "3"], flags].concat();
    let Some(mut provider) = OtherProvider::start(folder, &flags).await? else {
        return Ok(());
    };
    let proxy = TlsProxy::start(&provider.address, folder, "localhost", false).await?;

    // One invoice was paid by hand before it was submitted to the ledger.
    let customer = provider.call("POST /v1/customers", "name=Ana").await?;
    let customer = customer["id"].as_str().context("a customer's id")?;
    let by_hand = format!(
        "amount=777&currency=eur&customer={customer}&payment_method=pm_card_visa&confirm=true&metadata[invoice_id]=by-hand"
    );
    provider.call("POST /v1/payment_intents", &by_hand).await?;

    let mut cluster = Cluster::start(one_node(folder.join("cluster"))).await?;
    // If the provider ignores idempotency keys, each lost reply leaves another payment object. For
    // a known customer, the worker cancels it first. If that reply is lost, too, the invoice waits
    // a minute, so one such invoice is enough.
    let known_every = if flags.contains(&"--no-idempotency") {
        usize::MAX
    } else {
        20
    };
    let solvent = (0..INVOICES).map(|number| {
        let has_customer = number > 0 && number % known_every == 0;
        let customer = if has_customer { "ana" } else { "solvent" };
        invoice(format!("inv-{number}"), customer, amount(number))
    });
    let broke =
        (0..DECLINED_INVOICES).map(|number| invoice(format!("broke-{number}"), "broke", 500));
    let all = solvent.chain(broke).chain([invoice("by-hand", "ana", 777)]);
    cluster.submit(all).await?;

    let payers = folder.join("payers.csv");
    let table = format!(
        "customer_id,provider_customer,payment_method\nana,{customer},pm_card_visa\nsolvent,,pm_card_visa\nbroke,,pm_card_chargeCustomerFail\n"
    );
    std::fs::write(&payers, table)?;
    let worker = |name: &str, ttl: &str| -> Result<Process> {
        // So slow that the run is not finished when its workers are killed and suspended.
        let line = format!("--rate 15 --holder {name} --session-ttl {ttl} --until-empty");
        let mut command = worker_command(&cluster, &proxy.url, &line)?;
        command.args(["--provider-ca", &proxy.authority, "--payers", "payers.csv"]);
        start_in(folder, name, command)
    };
    // The test leases one invoice, so that no worker ends its run before `suspended` has lost its
    // session.
    let options = AcquireOptions::default().ttl(Duration::from_secs(300));
    let held = cluster.client.acquire("inv-0", "test", options).await?;
    let mut killed = worker("killed", "3s")?;
    let mut suspended = worker("suspended", "3s")?;
    let mut steady = worker("steady", "5m")?;
    for worker in [&mut killed, &mut suspended, &mut steady] {
        worker.wait_for_words("session opened").await?;
    }
    wait_until(
        "a sixth of the invoices is charged",
        RUN_TIMEOUT,
        async || Ok(charged(&provider.books().await?) >= INVOICES / 6),
    )
    .await?;
    killed.kill()?;
    suspended.signal(Signal::STOP)?;
    // The test's lease counts as a session.
    let expired = async || Ok(cluster.client.status().await?.sessions == 2);
    wait_until("only `steady` has a session", TIMEOUT, expired).await?;
    suspended.signal(Signal::CONT)?;
    suspended
        .wait_for_words("session lost; opening another")
        .await?;
    held.release().await?;
    // `expect_exit` does not wait long enough.
    for worker in [&mut steady, &mut suspended] {
        worker.ended(RUN_TIMEOUT).await?;
    }
    steady.expect_exit(0, &[]).await?;
    suspended.expect_exit(0, &[]).await?;

    let books = provider.books().await?;
    let expected = (0..INVOICES).map(|number| (format!("inv-{number}"), amount(number)));
    for (invoice, amount) in expected.chain([("by-hand".to_owned(), 777)]) {
        let rows = books.get(&invoice).map_or(&[][..], Vec::as_slice);
        let succeeded: Vec<_> = rows.iter().filter(|row| row.2 == "succeeded").collect();
        ensure!(
            matches!(succeeded[..], [charge] if charge.1 == amount),
            "{invoice} of {amount}: {rows:?}"
        );
    }
    ensure!(
        charged(&books) == INVOICES + 1,
        "other invoices were charged, too"
    );
    let url = format!("http://{}", provider.address);
    let mut reconcile = worker_command(&cluster, &url, "reconcile --since yesterday")?;
    run(&mut reconcile)?.expect(0, &["0 twice, 0 missing, 0 with another amount\n"])?;
    let lost = proxy.replies_lost();
    ensure!(lost > INVOICES / 3, "only {lost} replies were lost");
    for process in [&killed, &suspended, &steady, &provider.process] {
        let name = process.name();
        ensure!(
            !process.printed().contains(TEST_KEY),
            "the key is in the log of {name}"
        );
    }
    provider.process.kill()?;
    cluster.stop().await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_third_party_provider_charges_each_invoice_once() -> Result<()> {
    expect_one_charge_each(&[]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn without_idempotency_keys_the_single_use_object_prevents_a_second_charge() -> Result<()> {
    expect_one_charge_each(&["--no-idempotency"]).await
}
