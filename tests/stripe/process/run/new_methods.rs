//! `--retry-new-method` and blocked payment methods, with real processes. A run with
//! `--until-empty` looks for new methods before it ends, so it can show that nothing restarts.

use anyhow::{Context, Result};
use billing_client::v1::InvoiceStatus::{self, Failed, Paid, Pending};
use billing_client::v1::PersonReason;
use billing_testkit::harness::steps::{billingctl, run_in};
use billing_testkit::harness::{
    Cluster, Process, Provider, TIMEOUT, free_ports, invoice, wait_until,
};
use billing_testkit::http::{Request, Response};
use serde_json::{Value, json};

use crate::common::TestBed;
use crate::money::webhooks::{SECRET, delivery, sign};
use crate::source::shop::{Billing, Shop};

const FLAG: &str = "--retry-new-method";
const EXPIRED: &str = "pm_card_chargeDeclinedExpiredCard";
/// A card that can be saved, and whose charges fail for good.
const SECURE: &str = "pm_card_authenticationRequired";
/// A card that can be saved, and whose charges are tried again by the schedule.
const FAILING: &str = "pm_card_chargeCustomerFail";
const VISA: &str = "pm_card_visa";

async fn status(cluster: &Cluster, id: &str) -> Result<InvoiceStatus> {
    Ok(cluster.client.get_invoice(id, false).await?.status())
}

async fn wait_for_status(cluster: &Cluster, id: &str, wanted: InvoiceStatus) -> Result<()> {
    wait_until(&format!("{id} is {wanted:?}"), TIMEOUT, async || {
        Ok(status(cluster, id).await.is_ok_and(|found| found == wanted))
    })
    .await
}

/// Saves a method for `cus_ana`, and makes it her default. Returns its id.
async fn set_default(provider: &Provider, method: &str) -> Result<String> {
    let attach = format!("POST /v1/payment_methods/{method}/attach");
    let saved = provider.call(&attach, "customer=cus_ana").await?;
    let id = saved["id"].as_str().context("no id")?;
    let form = format!("invoice_settings[default_payment_method]={id}");
    provider.call("POST /v1/customers/cus_ana", &form).await?;
    Ok(id.to_owned())
}

/// Counts the invoice's charges, also the failed ones.
async fn tries(provider: &Provider, id: &str) -> Result<usize> {
    Ok(provider.books().await?.invoices.get(id).map_or(0, Vec::len))
}

/// Starts a test bed with the customer `cus_ana`, whose default is this method.
async fn start(method: &str) -> Result<TestBed> {
    let test = TestBed::start(&["--processing-ms", "50"]).await?;
    let provider = &test.provider;
    provider
        .call("POST /_config/customers", "id=cus_ana")
        .await?;
    set_default(provider, method).await?;
    Ok(test)
}

async fn submit(test: &TestBed, id: &str) -> Result<()> {
    test.cluster.submit([invoice(id, "cus_ana", 8_000)]).await
}

/// Charges the customers' default methods until no invoice is due.
async fn run(test: &TestBed, flags: &[&str]) -> Result<()> {
    let flags = [&["--payers", "stripe", "--patience", "5s"], flags].concat();
    test.charge_all(&flags, &[]).await
}

/// A running worker with the HTTP API and webhooks.
struct Server {
    worker: Process,
    api: String,
    webhooks: String,
}

impl Server {
    async fn start(test: &TestBed) -> Result<Server> {
        let ports = free_ports(2)?;
        let api = format!("127.0.0.1:{}", ports[0]);
        let webhooks = format!("127.0.0.1:{}", ports[1]);
        let secret = test.write("secret", SECRET)?;
        let settings = test.write("worker.toml", "retry_new_method = true\npayers = 'stripe'")?;
        let flags = [
            ["--config", &settings],
            ["--api-listen", &api],
            ["--webhook-listen", &webhooks],
            ["--webhook-secret-file", &secret],
        ];
        let mut worker = test.start_worker("server", flags.as_flattened())?;
        worker.wait_for_words("session opened").await?;
        Ok(Server {
            worker,
            api,
            webhooks,
        })
    }

    /// Asks for a charge of 80.00 EUR, with these further fields.
    async fn charge(&self, id: &str, mut body: Value) -> Result<Response> {
        body["amount_minor"] = json!(8_000);
        body["currency"] = json!("EUR");
        body["customer"] = json!("cus_ana");
        let request = Request::new(&format!("POST /v1/invoices/{id}/charge"));
        request.json(&body).send(&self.api).await
    }

    /// Delivers the sandbox's new events, each until the worker accepts it.
    async fn deliver(&self, provider: &Provider) -> Result<()> {
        let events = provider.call("POST /_config/events", "").await?;
        for event in events.as_array().context("no list")? {
            wait_until("the event is accepted", TIMEOUT, async || {
                let request = delivery(event, &sign(SECRET, event, 0)?);
                Ok(request.send(&self.webhooks).await?.status == 200)
            })
            .await?;
        }
        Ok(())
    }

    /// Lets the bank take the invoice's payment back.
    async fn lose_dispute(&self, test: &TestBed, id: &str) -> Result<()> {
        let paid = test.cluster.client.get_invoice(id, false).await?;
        let line = format!("POST /_config/return/{}", paid.charge_reference);
        test.provider.call(&line, "").await?;
        self.deliver(&test.provider).await?;
        wait_for_status(&test.cluster, id, Failed).await
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_new_card_in_the_row_pays_a_failed_invoice() -> Result<()> {
    let shop = Shop::sqlite()?.with_invoices(2).await?;
    let set_card = |card| format!("UPDATE invoices SET payment_method = '{card}'");
    shop.sql(&set_card(EXPIRED)).await?;
    let mut billing = Billing::start(&shop).await?;
    let mut worker = billing.worker(&format!("--source billing.toml --yes {FLAG}"))?;
    for id in ["1", "2"] {
        wait_for_status(&billing.cluster, id, Failed).await?;
    }
    shop.sql(&format!("{} WHERE id = 1", set_card(VISA)))
        .await?;
    shop.wait_for_row("id = 1 AND status = 'paid'").await?;
    worker.terminate(&[]).await?;

    // A worker without the table does not know the rows' cards.
    shop.write(
        "payers.csv",
        "customer_id,provider_customer,payment_method\n2,,pm_card_visa\n",
    )?;
    let without_table = format!("--payers payers.csv --until-empty {FLAG}");
    billing.run(&without_table, 0, &[]).await?;
    assert_eq!(status(&billing.cluster, "2").await?, Failed);
    assert_eq!(tries(&billing.provider, "2").await?, 1);
    assert_eq!(billing.charges().await?, "1:1999");
    billing.cluster.stop().await
}

#[tokio::test]
async fn each_new_card_in_the_payers_file_is_tried_once() -> Result<()> {
    let mut test = start(VISA).await?;
    let list = |card| test.write_payers(&[&format!("cus_ana,,{card}")]);
    let file = list(EXPIRED)?;
    submit(&test, "inv").await?;
    let flags = ["--payers", &file, FLAG];
    for (card, expected) in [(EXPIRED, 1), (SECURE, 2), (EXPIRED, 2)] {
        list(card)?;
        test.charge_all(&flags, &[]).await?;
        assert_eq!(tries(&test.provider, "inv").await?, expected, "{card}");
    }
    let mut worker = test.start_worker("w", &flags)?;
    worker.wait_for_words("session opened").await?;
    list(VISA)?;
    wait_for_status(&test.cluster, "inv", Paid).await?;
    worker.terminate(&[]).await?;
    test.provider.expect_paid(&test.cluster.client, 1).await?;
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_run_reads_the_default_only_with_the_flag_and_for_its_own_declines() -> Result<()> {
    let mut test = start(SECURE).await?;
    submit(&test, "before").await?;
    run(&test, &[]).await?;
    submit(&test, "failed").await?;
    run(&test, &[FLAG]).await?;
    set_default(&test.provider, VISA).await?;
    run(&test, &[]).await?;
    run(&test, &[FLAG, "--account", "other"]).await?;
    // The test card of a worker without payers is no new method.
    test.charge_all(&[FLAG], &[]).await?;
    assert_eq!(status(&test.cluster, "failed").await?, Failed);
    run(&test, &[FLAG]).await?;
    assert_eq!(status(&test.cluster, "failed").await?, Paid);
    assert_eq!(status(&test.cluster, "before").await?, Failed);
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_running_worker_notices_a_new_default_without_a_webhook() -> Result<()> {
    let mut test = start(FAILING).await?;
    let mut server = Server::start(&test).await?;
    assert_eq!(server.charge("inv", json!({})).await?.status, 402);
    set_default(&test.provider, VISA).await?;
    wait_for_status(&test.cluster, "inv", Paid).await?;
    server.worker.terminate(&[]).await?;
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn webhooks_tell_of_a_closed_account_and_of_the_card_that_replaces_it() -> Result<()> {
    let mut test = start(VISA).await?;
    let account = set_default(&test.provider, "pm_usBankAccount_accountClosed").await?;
    let mut server = Server::start(&test).await?;
    submit(&test, "inv").await?;
    wait_until("the debit has failed", TIMEOUT, async || {
        server.deliver(&test.provider).await?;
        Ok(status(&test.cluster, "inv").await? == Failed)
    })
    .await?;
    run(&test, &[FLAG]).await?;
    assert_eq!(tries(&test.provider, "inv").await?, 1);
    // An event counts once the worker's scan has found the invoice.
    wait_until(
        "an event makes the worker read the default",
        TIMEOUT,
        async || {
            let form = "invoice_settings[default_payment_method]=";
            test.provider
                .call("POST /v1/customers/cus_ana", form)
                .await?;
            test.provider
                .call("POST /v1/customers/cus_ana", &format!("{form}{account}"))
                .await?;
            server.deliver(&test.provider).await?;
            Ok(server.worker.printed().contains("a customer was updated"))
        },
    )
    .await?;
    set_default(&test.provider, VISA).await?;
    server.deliver(&test.provider).await?;
    wait_for_status(&test.cluster, "inv", Paid).await?;
    server.worker.terminate(&[]).await?;
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_new_default_replaces_no_named_method_and_no_retry_of_the_caller() -> Result<()> {
    let mut test = start(SECURE).await?;
    let mut server = Server::start(&test).await?;
    for (id, body) in [
        ("default", json!({})),
        ("named", json!({ "payment_method": EXPIRED })),
        ("caller", json!({ "retries": "caller" })),
    ] {
        assert_eq!(server.charge(id, body).await?.status, 402, "{id}");
    }
    server.worker.terminate(&[]).await?;
    set_default(&test.provider, VISA).await?;
    run(&test, &[FLAG]).await?;
    for (id, expected) in [("default", Paid), ("named", Failed), ("caller", Failed)] {
        assert_eq!(status(&test.cluster, id).await?, expected, "{id}");
    }
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_new_default_restarts_nothing_after_a_dispute_or_a_strike() -> Result<()> {
    let mut test = start(VISA).await?;
    let cluster = &test.cluster;
    let mut server = Server::start(&test).await?;
    let ids = ["disputed", "struck"];
    for id in ids {
        submit(&test, id).await?;
        wait_for_status(cluster, id, Paid).await?;
    }
    server.lose_dispute(&test, "disputed").await?;
    server.worker.terminate(&[]).await?;
    let payment = cluster.client.get_invoice("struck", false).await?;
    let payment = payment.charge_reference;
    let refund = format!("payment_intent={payment}");
    test.provider.call("POST /v1/refunds", &refund).await?;
    let strike = cluster
        .client
        .strike_payment("struck", &payment, "refunded");
    strike.await?;
    // An operator's retry ends in a decline, which alone would let a new method restart them.
    set_default(&test.provider, SECURE).await?;
    for id in ids {
        cluster.client.retry_invoice(id, "agreed").await?;
    }
    run(&test, &[FLAG]).await?;
    set_default(&test.provider, VISA).await?;
    run(&test, &[FLAG]).await?;
    for id in ids {
        assert_eq!(status(cluster, id).await?, Failed, "{id}");
        assert_eq!(tries(&test.provider, id).await?, 2, "{id}");
    }
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_disputed_card_is_charged_only_if_an_operator_retries() -> Result<()> {
    let mut test = start(VISA).await?;
    let cluster = &test.cluster;
    let mut server = Server::start(&test).await?;
    let pay_and_dispute = async |id| {
        let card = set_default(&test.provider, VISA).await?;
        assert_eq!(server.charge(id, json!({})).await?.status, 200);
        server.lose_dispute(&test, id).await?;
        anyhow::Ok(card)
    };
    let wait_for_block = async |id| {
        submit(&test, id).await?;
        wait_until("the invoice needs a person", TIMEOUT, async || {
            let read = cluster.client.get_balance(id, false).await?;
            Ok(read.person_reason() == Some(PersonReason::MethodBlocked))
        })
        .await
    };
    let card = pay_and_dispute("jan").await?;
    let refused = server.charge("feb", json!({})).await?.json()?;
    assert_eq!(refused["decline_code"], "method_blocked", "{refused}");
    assert_eq!(refused["next_step"], "use_other_method");
    assert_eq!(status(cluster, "feb").await?, Pending);
    let named = server.charge("feb", json!({ "payment_method": card }));
    assert_eq!(named.await?.json()?["decline_code"], "method_blocked");
    assert_eq!(tries(&test.provider, "feb").await?, 0);

    pay_and_dispute("mar").await?;
    wait_for_block("apr").await?;
    assert_eq!(tries(&test.provider, "apr").await?, 0);
    billingctl(cluster, "invoice retry apr", 0, &[]).await?;
    wait_for_status(cluster, "apr", Paid).await?;

    pay_and_dispute("may").await?;
    wait_for_block("jun").await?;
    set_default(&test.provider, VISA).await?;
    wait_for_status(cluster, "jun", Paid).await?;
    server.worker.terminate(&[]).await?;
    test.cluster.stop().await
}

#[test]
fn only_the_bundle_of_a_new_cluster_has_the_setting() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let new = "--ledger-id acme --operator ana --node 1=127.0.0.1 --worker 127.0.0.1";
    for (flags, file, is_on) in [
        (new, "127.0.0.1/billing-worker/worker.env", true),
        (
            "--join --worker 127.0.0.2",
            "127.0.0.2/billing-worker/join.env",
            false,
        ),
    ] {
        let line = format!("billingctl cluster setup --dir setup {flags}");
        run_in(&folder, &line)?.expect(0, &[])?;
        let settings = std::fs::read_to_string(folder.path().join("setup").join(file))?;
        assert_eq!(
            settings.contains("BILLING_WORKER_RETRY_NEW_METHOD=true\n"),
            is_on
        );
    }
    Ok(())
}
