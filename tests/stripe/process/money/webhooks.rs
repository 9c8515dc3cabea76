//! A real worker receives the sandbox's events, in the order that each test chooses. Workers look
//! up a debit once an hour, so only a webhook can end one here.

use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use billing_client::AcquireOptions;
use billing_client::v1::{GetInvoiceResponse, InvoiceStatus as Status};
use billing_core::{AttemptOutcome, WallTime};
use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::{
    Cluster, Process, Provider, Signal, TIMEOUT, free_ports, invoice, run, wait_for, wait_until,
};
use billing_testkit::http::Request;
use billing_testkit::python_with;
use ring::hmac;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::common;
use crate::source::shop::Shop;

pub const SECRET: &str = "whsec_new";
const INVOICE: &str = "inv-1";
const DEBIT: &str = "pm_usBankAccount";
const FAILING_DEBIT: &str = "pm_usBankAccount_insufficientFunds";
const ENDLESS_DEBIT: &str = "pm_usBankAccount_processing";
const SECURE_CARD: &str = "pm_card_authenticationRequired";
const SUCCEEDED: &str = "payment_intent.succeeded";
const FAILED: &str = "payment_intent.payment_failed";

struct TestBed {
    cluster: Cluster,
    provider: Provider,
    worker: Process,
    address: String,
    events: Vec<Value>,
    _folder: tempfile::TempDir,
}

impl TestBed {
    /// Charges one invoice to `method`, and waits until it has `status`.
    async fn start(profile: &str, method: &str, status: Status) -> Result<TestBed> {
        let bed = common::TestBed::start(&["--processing-ms", "50"]).await?;
        let test = TestBed::with_worker(bed, &["--provider", profile, "--payers", "stripe"])?;
        test.stripe("/_config/customers", "id=cus_1").await?;
        test.pay_with(method).await?;
        test.cluster
            .submit([invoice(INVOICE, "cus_1", 4_200)])
            .await?;
        test.wait_for(status).await?;
        Ok(test)
    }

    fn with_worker(bed: common::TestBed, flags: &[&str]) -> Result<TestBed> {
        let secrets = bed.write("secrets", &format!("whsec_old\n{SECRET}\n"))?;
        let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
        let own = [
            "--webhook-listen",
            &address,
            "--webhook-secret-file",
            &secrets,
        ];
        Ok(TestBed {
            worker: bed.start_worker("w", &[&own, flags].concat())?,
            cluster: bed.cluster,
            provider: bed.provider,
            address,
            events: Vec::new(),
            _folder: bed.folder,
        })
    }

    async fn stripe(&self, path: &str, form: &str) -> Result<Value> {
        self.provider.call(&format!("POST {path}"), form).await
    }

    async fn pay_with(&self, method: &str) -> Result<()> {
        let attach = format!("/v1/payment_methods/{method}/attach");
        let method = self.stripe(&attach, "customer=cus_1").await?;
        let id = method["id"].as_str().context("no id")?;
        let form = format!("invoice_settings[default_payment_method]={id}");
        self.stripe("/v1/customers/cus_1", &form).await.map(drop)
    }

    async fn retry_with(&self, method: &str, status: Status) -> Result<()> {
        self.pay_with(method).await?;
        self.cluster.client.retry_invoice(INVOICE, "").await?;
        self.wait_for(status).await
    }

    /// Adds the sandbox's new events, and returns the first of all that is `wanted`.
    async fn find_event(&mut self, wanted: impl Fn(&Value) -> bool) -> Result<Option<Value>> {
        let new = self.stripe("/_config/events", "").await?;
        self.events.append(&mut serde_json::from_value(new)?);
        Ok(self.events.iter().find(|event| wanted(event)).cloned())
    }

    /// Waits for the first event of this type.
    async fn event(&mut self, kind: &str) -> Result<Value> {
        let find = async || self.find_event(|event| event["type"] == kind).await;
        wait_for(kind, TIMEOUT, find).await
    }

    /// A guest pays on the shop's own page. Returns the event.
    async fn pay_the_shop(&mut self, amount: u64, metadata: &str) -> Result<Value> {
        let currency = self
            .invoice()
            .await?
            .invoice
            .context("no invoice")?
            .currency;
        let form = format!(
            "amount={amount}&currency={}&payment_method=pm_card_visa&confirm=true&{metadata}",
            currency.to_lowercase()
        );
        let paid = self.stripe("/v1/payment_intents", &form).await?;
        let event = self.find_event(|event| event["data"]["object"]["id"] == paid["id"]);
        event.await?.context("no event")
    }

    async fn return_debit(&mut self) -> Result<Value> {
        let charge = self.event("charge.succeeded").await?;
        let path = format!("/_config/return/{}", object_id(&charge));
        self.stripe(&path, "").await?;
        self.event("charge.dispute.closed").await
    }

    /// Returns the status, a space and the body.
    async fn send(&self, event: &Value, signature: &str) -> Result<String> {
        let response = delivery(event, signature).send(&self.address).await?;
        Ok(response.to_string())
    }

    /// Delivers the event. Checks how the answer begins, and the invoice's status right after it.
    async fn check(&self, event: &Value, answer: &str, status: Status) -> Result<()> {
        let answered = self.send(event, &sign(SECRET, event, 0)?).await?;
        let found = self.invoice().await?.status();
        ensure!(
            answered.starts_with(answer) && found == status,
            "expected {answer} and {status:?}, got {answered} and {found:?} for {event}"
        );
        Ok(())
    }

    async fn invoice(&self) -> Result<GetInvoiceResponse> {
        Ok(self.cluster.client.get_invoice(INVOICE, false).await?)
    }

    async fn wait_for(&self, status: Status) -> Result<()> {
        let reached = async || Ok(self.invoice().await?.status() == status);
        let waited = wait_until(status.as_str_name(), TIMEOUT, reached).await;
        waited.with_context(|| self.worker.last_lines(10))
    }
}

pub fn sign(secret: &str, event: &Value, age_s: u64) -> Result<String> {
    let time = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() - age_s;
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let signature = hmac::sign(&key, format!("{time}.{event}").as_bytes());
    Ok(format!("t={time},v1={}", hex::encode(signature)))
}

pub fn delivery(event: &Value, signature: &str) -> Request {
    let request = Request::new("POST /stripe").json(event);
    request.header("Stripe-Signature", signature)
}

/// Sends only the start of a request. Returns all that the server sends before it closes the
/// connection.
async fn send_unfinished(address: &str, start: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(start.as_bytes()).await?;
    let mut response = String::new();
    tokio::time::timeout(TIMEOUT, stream.read_to_string(&mut response)).await??;
    Ok(response)
}

fn object_id(event: &Value) -> &str {
    event["data"]["object"]["id"].as_str().unwrap_or_default()
}

/// The thin form of a snapshot event.
fn thin(event: &Value) -> Value {
    let object = &event["data"]["object"];
    let kind = object["object"].as_str().unwrap_or_default();
    json!({
        "id": "evt_test_1",
        "object": "v2.core.event",
        "type": format!("v1.{}", event["type"].as_str().unwrap_or_default()),
        "livemode": false,
        "context": null,
        "created": "2026-01-01T10:00:00.000Z",
        "related_object": {
            "id": object["id"],
            "type": kind,
            "url": format!("/v1/{kind}s/{}", object_id(event)),
        },
    })
}

/// The event with another value in one field of its object.
fn with(event: &Value, field: &str, value: Value) -> Value {
    let mut event = event.clone();
    event["data"]["object"][field] = value;
    event
}

#[tokio::test]
#[ignore = "long"]
async fn a_returned_debit_stays_unpaid_until_an_operator_retries_it() -> Result<()> {
    for (profile, kind) in [
        ("stripe", SUCCEEDED),
        ("stripe-charges", "charge.succeeded"),
    ] {
        let mut test = TestBed::start(profile, DEBIT, Status::Waiting).await?;
        let success = test.event(kind).await?;
        test.check(&success, "200 recorded", Status::Paid).await?;
        let charge = test.event("charge.succeeded").await?;
        let returned = test.return_debit().await?;
        test.check(&success, "200 ignored", Status::Paid).await?;
        test.check(&charge, "200 ignored", Status::Paid).await?;
        test.check(&returned, "200 recorded", Status::Failed)
            .await?;
        test.check(&success, "200 ignored", Status::Failed).await?;
        test.retry_with("pm_card_visa", Status::Paid).await?;
        for event in [&success, &returned] {
            test.check(event, "200 ignored", Status::Paid).await?;
        }
        assert_eq!(test.provider.charged().await?, 1);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_struck_payment_is_not_charged_again_unless_its_dispute_is_lost() -> Result<()> {
    for (profile, status) in [("stripe", "won"), ("stripe-charges", "under_review")] {
        let mut test = TestBed::start(profile, "pm_card_visa", Status::Paid).await?;
        let charge = test.event("charge.succeeded").await?;
        let path = format!("/_config/return/{}", object_id(&charge));
        test.stripe(&path, &format!("status={status}")).await?;
        let client = &test.cluster.client;
        let paid = test.invoice().await?;
        client
            .strike_payment(INVOICE, &paid.charge_reference, "disputed")
            .await?;
        test.retry_with("pm_card_visa", Status::Review).await?;
        assert_eq!(test.provider.charged().await?, 1);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_payment_intent_and_its_charge_are_one_payment() -> Result<()> {
    let mut test = TestBed::start("stripe", SECURE_CARD, Status::Failed).await?;
    let failure = test.event(FAILED).await?;
    let id = object_id(&failure);
    let card = format!("payment_method={SECURE_CARD}");
    test.stripe(&format!("/v1/payment_intents/{id}/confirm"), &card)
        .await?;
    test.stripe(&format!("/_config/authenticate/{id}"), "outcome=success")
        .await?;
    let charge = test.event("charge.succeeded").await?;
    test.cluster
        .client
        .mark_invoice_paid(INVOICE, object_id(&charge))
        .await?;
    let success = test.event(SUCCEEDED).await?;
    // The event confirms the operator's entry, unless the worker has read the payment before.
    test.check(&success, "200", Status::Paid).await?;
    // The worker reads the payment when it closes the object, and would record a dispute itself.
    let client = &test.cluster.client;
    let closed = async || Ok(!client.get_balance(INVOICE, false).await?.closing_object);
    wait_until("the worker has closed the object", TIMEOUT, closed).await?;
    for event in [&success, &failure] {
        test.check(event, "200 ignored", Status::Paid).await?;
    }
    let returned = test.return_debit().await?;
    test.check(&returned, "200 recorded", Status::Failed)
        .await?;
    for event in [&success, &returned] {
        test.check(event, "200 ignored", Status::Failed).await?;
    }
    test.retry_with("pm_card_visa", Status::Paid).await?;
    assert_eq!(test.provider.charged().await?, 1);
    Ok(())
}

#[tokio::test]
async fn a_return_may_overtake_the_success() -> Result<()> {
    let mut test = TestBed::start("stripe", DEBIT, Status::Waiting).await?;
    let returned = test.return_debit().await?;
    test.check(&returned, "200 recorded", Status::Failed)
        .await?;
    let success = test.event(SUCCEEDED).await?;
    test.check(&success, "200 ignored", Status::Failed).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_failure_ends_its_own_attempt_and_no_later_one() -> Result<()> {
    for (profile, kind) in [("stripe", FAILED), ("stripe-charges", "charge.failed")] {
        let mut test = TestBed::start(profile, FAILING_DEBIT, Status::Waiting).await?;
        let failure = test.event(kind).await?;
        test.stripe("/_config/faults", "refuse_all=403").await?;
        let answer = test.send(&failure, &sign(SECRET, &failure, 0)?).await?;
        assert!(answer.starts_with("503"), "{answer}");
        test.stripe("/_config/faults", "refuse_all=0").await?;
        test.wait_for(Status::Waiting).await?;

        test.check(&failure, "200 recorded", Status::Pending)
            .await?;
        test.check(&failure, "200 ignored", Status::Pending).await?;
        let declined = test.invoice().await?;
        assert!(declined.note.contains("insufficient_funds"), "{declined:?}");
        assert!(declined.next_attempt_in_ms > 23 * 3_600_000, "{declined:?}");
        test.retry_with(ENDLESS_DEBIT, Status::Waiting).await?;
        test.check(&failure, "200 ignored", Status::Waiting).await?;
        assert_eq!(test.invoice().await?.attempts, 2);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_failure_completes_an_operators_cancellation() -> Result<()> {
    let mut test = TestBed::start("stripe", FAILING_DEBIT, Status::Waiting).await?;
    let failure = test.event(FAILED).await?;
    // Acts as a worker that could not cancel the debit, because it was still running.
    let client = &test.cluster.client;
    let options = AcquireOptions::default().ttl(TIMEOUT);
    let lease = client.acquire(INVOICE, "test", options).await?;
    client.withdraw_invoice(INVOICE, "").await?;
    let key = &lease.open_attempt().context("no attempt")?.idempotency_key;
    let expected_by = WallTime(client.env().clock.wall_ms() + 3_600_000);
    let pending = AttemptOutcome::Pending { expected_by };
    client
        .settle_charge(INVOICE, lease.token(), key, &pending)
        .await?;
    test.check(&failure, "200 recorded", Status::Cancelled)
        .await
}

#[tokio::test]
#[ignore = "long"]
async fn a_cancellation_ends_only_the_attempt_with_its_object() -> Result<()> {
    let mut test = TestBed::start("stripe", FAILING_DEBIT, Status::Waiting).await?;
    let failure = test.event(FAILED).await?;
    let cancel = format!("/v1/payment_intents/{}/cancel", object_id(&failure));
    test.stripe(&cancel, "").await?;
    let cancelled = test.event("payment_intent.canceled").await?;
    test.check(&cancelled, "200 recorded", Status::Pending)
        .await?;
    // The bank has declined, so the next debit waits for a day.
    assert!(test.invoice().await?.next_attempt_in_ms > 80_000_000);
    test.retry_with(ENDLESS_DEBIT, Status::Waiting).await?;
    test.check(&cancelled, "200 ignored", Status::Waiting).await
}

#[tokio::test]
#[ignore = "long"]
async fn the_shops_payments_refunds_and_disputes_give_one_balance_in_either_order() -> Result<()> {
    for backwards in [false, true] {
        let mut test = TestBed::start("stripe", SECURE_CARD, Status::Failed).await?;
        let metadata = format!("metadata[invoice_id]={INVOICE}");
        let first = test.pay_the_shop(1_200, &metadata).await?;
        let second = test.pay_the_shop(3_000, &metadata).await?;
        test.check(&first, "200 recorded", Status::Failed).await?;
        let first = object_id(&first);
        let second = object_id(&second);
        test.stripe("/v1/refunds", &format!("payment_intent={first}&amount=200"))
            .await?;
        test.stripe(&format!("/_config/return/{second}"), "amount=1000")
            .await?;
        test.event("charge.dispute.closed").await?;
        if backwards {
            test.events.reverse();
        }
        for event in test.events.iter().chain(&test.events) {
            let answer = test.send(event, &sign(SECRET, event, 0)?).await?;
            assert!(answer.starts_with("200"), "{answer} for {event}");
        }
        let read = test.cluster.client.get_balance(INVOICE, false).await?;
        let sums = read.balance.context("no balance")?;
        assert_eq!(
            [
                sums.paid_minor,
                sums.refunded_minor,
                sums.disputed_minor,
                sums.due_minor
            ],
            [3_200, 200, 1_000, 1_000]
        );
        assert_eq!(test.invoice().await?.status(), Status::Failed);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_payment_that_lists_two_invoices_is_recorded_once_and_stops_the_other() -> Result<()> {
    let mut test = TestBed::start("stripe", SECURE_CARD, Status::Failed).await?;
    test.cluster.submit([invoice("RE 2", "cus_1", 800)]).await?;
    let both = test
        .pay_the_shop(5_000, "metadata[invoice_id]=RE+2,+inv-1")
        .await?;
    test.check(&both, "200 recorded", Status::Review).await?;
    test.check(&both, "200 ignored", Status::Review).await?;
    assert!(test.invoice().await?.charge_references.is_empty());
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_payment_counts_if_only_the_row_knows_its_customer_at_stripe() -> Result<()> {
    let bed = common::TestBed::start(&["--create-payers", "all"]).await?;
    let shop = Shop::sqlite()?;
    shop.sql(&format!(
        "CREATE TABLE invoices (id TEXT PRIMARY KEY, method TEXT, status TEXT DEFAULT 'open');
         INSERT INTO invoices (id, method) VALUES ('inv-1', '{SECURE_CARD}'), ('inv-2', 'pm_card_visa')"
    ))
    .await?;
    let source = r#"
        version = 2
        amounts = "minor"
        owed = """SELECT id, 'ana' AS customer, 4200 AS amount, 'EUR' AS currency,
            'cus_1' AS provider_customer, method AS payment_method FROM invoices WHERE status = 'open'"""
        state = "SELECT status AS state FROM invoices WHERE id = :id"
        on_paid = ["UPDATE invoices SET status = 'paid' WHERE id = :id"]
        database.sqlite = "PATH""#;
    let source = bed.write("billing.toml", &source.replace("PATH", &shop.url))?;
    let mut test = TestBed::with_worker(bed, &["--source", &source, "--yes"])?;
    let open = "SELECT count(*) FROM invoices WHERE status = 'open'";
    let is_booked = async || Ok(shop.sql(open).await? == "1");
    wait_until("billingd has charged inv-2", TIMEOUT, is_booked).await?;
    test.wait_for(Status::Failed).await?;
    for (id, customer, answer, status) in [
        // The row's amount may count this payment already.
        (INVOICE, "cus_1", "200 recorded", Status::Review),
        ("inv-2", "cus_1", "200 recorded", Status::Review),
    ] {
        let fields =
            format!("customer={customer}&metadata[invoice_id]={id}&metadata[customer_id]=7");
        let event = test.pay_the_shop(4_200, &fields).await?;
        test.check(&event, answer, status).await?;
    }
    let paid_twice = test.cluster.client.get_invoice("inv-2", false).await?;
    assert_eq!(paid_twice.status(), Status::Review);
    let balance = test.cluster.client.get_balance("inv-2", false).await?;
    assert_eq!(balance.balance.context("no balance")?.paid_minor, 8_400);
    Ok(())
}

#[tokio::test]
async fn a_guests_second_payment_with_an_unknown_customer_number_is_a_question() -> Result<()> {
    let mut test = TestBed::start("stripe", "pm_card_visa", Status::Paid).await?;
    let fields = format!("metadata[invoice_id]={INVOICE}&metadata[customer_id]=4711");
    let event = test.pay_the_shop(4_200, &fields).await?;
    test.check(&event, "200 recorded", Status::Review).await?;
    let confirm = format!(
        "charge resolve {INVOICE} --charged {} --evidence asked",
        object_id(&event)
    );
    billingctl(&test.cluster, &confirm, 0, &[]).await?;
    let read = test.cluster.client.get_balance(INVOICE, false).await?;
    assert_eq!(read.balance.context("no balance")?.to_refund_minor, 4_200);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn another_customers_payment_is_a_question_and_never_returns_after_the_answer() -> Result<()>
{
    for (method, status) in [
        (SECURE_CARD, Status::Failed),
        ("pm_card_visa", Status::Paid),
    ] {
        let mut test = TestBed::start("stripe", method, status).await?;
        test.stripe("/_config/customers", "id=cus_2").await?;
        let fields = format!("customer=cus_2&metadata[invoice_id]={INVOICE}");
        let event = test.pay_the_shop(4_200, &fields).await?;
        test.check(&event, "200 recorded", Status::Review).await?;
        let client = &test.cluster.client;
        let read = client.get_balance(INVOICE, false).await?;
        assert_eq!(read.balance.context("no balance")?.to_refund_minor, 0);
        let note = test.invoice().await?.note;
        assert!(note.contains("cus_1") && note.contains("cus_2"), "{note}");
        client
            .strike_payment(INVOICE, object_id(&event), "another shop's")
            .await?;
        for again in [&event, &thin(&event)] {
            test.check(again, "200 ignored", status).await?;
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn thin_events_record_payments_refunds_and_disputes() -> Result<()> {
    for (profile, kind) in [
        ("stripe", SUCCEEDED),
        ("stripe-charges", "charge.succeeded"),
    ] {
        let mut test = TestBed::start(profile, DEBIT, Status::Waiting).await?;
        let success = thin(&test.event(kind).await?);
        test.check(&success, "200 recorded", Status::Paid).await?;
        test.check(&success, "200 ignored", Status::Paid).await?;
        let names = format!("metadata[invoice_id]={INVOICE}");
        let second = test.pay_the_shop(4_200, &names).await?;
        test.check(&thin(&second), "200 recorded", Status::Review)
            .await?;
        let form = format!("payment_intent={}", object_id(&second));
        test.stripe("/v1/refunds", &form).await?;
        let refund = thin(&test.event("refund.created").await?);
        test.check(&refund, "200 recorded", Status::Paid).await?;
        let same_refund = thin(&test.event("charge.refunded").await?);
        test.check(&same_refund, "200 ignored", Status::Paid)
            .await?;
        let returned = thin(&test.return_debit().await?);
        test.check(&returned, "200 recorded", Status::Failed)
            .await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn thin_events_end_an_attempt_only_as_stripe_shows_it() -> Result<()> {
    let mut test = TestBed::start("stripe", FAILING_DEBIT, Status::Waiting).await?;
    let failure = thin(&test.event(FAILED).await?);
    test.check(&failure, "200 recorded", Status::Pending)
        .await?;

    let mut test = TestBed::start("stripe", ENDLESS_DEBIT, Status::Waiting).await?;
    let running = test.event("payment_intent.processing").await?;
    let mut early = thin(&running);
    for kind in [SUCCEEDED, "payment_intent.canceled"] {
        early["type"] = json!(format!("v1.{kind}"));
        test.check(&early, "200 ignored", Status::Waiting).await?;
    }

    let mut test = TestBed::start("stripe", FAILING_DEBIT, Status::Waiting).await?;
    let failure = test.event(FAILED).await?;
    let cancel = format!("/v1/payment_intents/{}/cancel", object_id(&failure));
    test.stripe(&cancel, "").await?;
    let cancelled = thin(&test.event("payment_intent.canceled").await?);
    test.check(&cancelled, "200 recorded", Status::Pending)
        .await
}

#[tokio::test]
#[ignore = "long"]
async fn a_thin_event_names_only_an_object_of_the_workers_own_account() -> Result<()> {
    let mut test = TestBed::start("stripe", DEBIT, Status::Waiting).await?;
    let success = thin(&test.event(SUCCEEDED).await?);
    let changed = |field: &str, value: Value| {
        let mut event = success.clone();
        event[field] = value;
        event
    };
    let object = &success["related_object"];
    let mut connected = changed("context", json!("acct_1"));
    connected["related_object"]["id"] = json!("pi_of_that_account");
    for (event, answer) in [
        (changed("livemode", json!(true)), "400"),
        (changed("related_object", Value::Null), "400"),
        (changed("related_object", json!({"id": "pi_1/x?y"})), "400"),
        (
            changed("type", json!("v2.core.event_destination.ping")),
            "200 ignored",
        ),
        (
            changed("type", json!("v1.billing.meter.no_meter_found")),
            "200 ignored",
        ),
        (connected, "200 ignored"),
    ] {
        test.check(&event, answer, Status::Waiting).await?;
    }
    let other_url = json!({"id": object["id"], "url": "/v1/customers/cus_1"});
    let event = changed("related_object", other_url);
    test.check(&event, "200 recorded", Status::Paid).await
}

#[tokio::test]
#[ignore = "long"]
async fn an_event_pays_the_instalment_that_its_keys_name() -> Result<()> {
    let bed = common::TestBed::start(&["--create-payers", "all"]).await?;
    bed.cluster.submit([invoice(INVOICE, "ana", 4_200)]).await?;
    let settings = bed.write("worker.toml", "invoice_metadata_keys = 'invoice_id,part'")?;
    let mut test = TestBed::with_worker(bed, &["--config", &settings])?;
    test.wait_for(Status::Paid).await?;
    billingctl(&test.cluster, "cluster pause-charges --reason test", 0, &[]).await?;
    let ids = ["a~1", "a~2", "a~3"];
    test.cluster
        .submit(ids.map(|id| invoice(id, "ana", 500)))
        .await?;
    let first = test.pay_the_shop(500, "metadata[invoice_id]=a&metadata[part]=1");
    let first = first.await?;
    let third = test.pay_the_shop(500, "metadata[invoice_id]=a&metadata[part]=3");
    for event in [first, thin(&third.await?)] {
        test.check(&event, "200 recorded", Status::Paid).await?;
    }
    for (id, is_paid) in ids.into_iter().zip([true, false, true]) {
        let read = test.cluster.client.get_invoice(id, false).await?;
        assert_eq!(read.status() == Status::Paid, is_paid, "{id}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_refund_ends_a_review_until_it_fails() -> Result<()> {
    let mut test = TestBed::start("stripe", "pm_card_visa", Status::Paid).await?;
    let second = test
        .pay_the_shop(4_200, &format!("metadata[invoice_id]={INVOICE}"))
        .await?;
    test.check(&second, "200 recorded", Status::Review).await?;
    test.stripe(
        "/v1/refunds",
        &format!("payment_intent={}", object_id(&second)),
    )
    .await?;
    let refunded = test.event("refund.created").await?;
    test.check(&refunded, "200 recorded", Status::Paid).await?;
    test.stripe(
        &format!("/_config/fail_refund/{}", object_id(&refunded)),
        "",
    )
    .await?;
    let failed = test.event("refund.updated").await?;
    test.check(&failed, "200 recorded", Status::Review).await?;
    test.check(&refunded, "200 ignored", Status::Review).await
}

#[tokio::test]
#[ignore = "long"]
async fn forged_and_foreign_events_pay_nothing() -> Result<()> {
    let mut test = TestBed::start("stripe", DEBIT, Status::Waiting).await?;
    let success = test.event(SUCCEEDED).await?;
    for signature in [
        String::new(),
        sign("whsec_guessed", &success, 0)?,
        sign(SECRET, &success, 400)?,
    ] {
        assert!(test.send(&success, &signature).await?.starts_with("400"));
    }
    let mut live = success.clone();
    let mut connected = success.clone();
    live["livemode"] = json!(true);
    connected["account"] = json!("acct_1");
    let ledger = test.cluster.client.status().await?.ledger_id;
    let metadata = |ledger: &str| {
        format!("metadata[invoice_id]=lost&metadata[idempotency_key]={ledger}.1.lost")
    };
    for (event, answer) in [
        (live, "400"),
        (json!([]), "400"),
        (connected, "200 ignored"),
        (with(&success, "metadata", json!({})), "200 ignored"),
        (with(&success, "id", json!("pi_other")), "200 ignored"),
        (
            test.pay_the_shop(4_200, "metadata[invoice_id]=lost")
                .await?,
            "200 ignored",
        ),
        (
            test.pay_the_shop(4_200, &metadata("other")).await?,
            "200 ignored",
        ),
        (
            test.pay_the_shop(4_200, &metadata(&ledger)).await?,
            "200 recorded",
        ),
    ] {
        test.check(&event, answer, Status::Waiting).await?;
    }
    // From now on the id awaits its debt, so it also gets the shop's payments.
    let later = test.pay_the_shop(500, "metadata[invoice_id]=lost").await?;
    test.check(&later, "200 recorded", Status::Waiting).await?;
    assert!(
        test.cluster
            .client
            .get_balance("lost", false)
            .await?
            .awaits_debt
    );
    assert!(!test.worker.printed().contains("whsec_"));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn limits_and_outages_lose_no_event() -> Result<()> {
    let mut test = TestBed::start("stripe", DEBIT, Status::Waiting).await?;
    let success = test.event(SUCCEEDED).await?;
    let long = Request::new("POST /").header("X", &"x".repeat(32 * 1024));
    assert_eq!(long.send(&test.address).await?.status, 431);
    test.cluster.kill(1)?;
    let address = &test.address;
    let signature = sign(SECRET, &success, 0)?;
    let (large, slow_head, slow_body, unrecorded) = tokio::try_join!(
        send_unfinished(address, "POST / HTTP/1.1\r\nContent-Length: 524289\r\n\r\n"),
        send_unfinished(address, "POST / HT"),
        send_unfinished(address, "POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\n{"),
        test.send(&success, &signature),
    )?;
    assert_eq!(
        [&large[..12], &slow_head, &slow_body, &unrecorded[..3]],
        ["HTTP/1.1 413", "", "", "503"]
    );
    test.cluster.start_node(1)?;
    test.cluster.wait_for_leader().await?;
    test.check(&success, "200 recorded", Status::Paid).await
}

#[tokio::test]
#[ignore = "long"]
async fn slow_senders_do_not_delay_an_event() -> Result<()> {
    let mut test = TestBed::start("stripe", DEBIT, Status::Waiting).await?;
    let success = test.event(SUCCEEDED).await?;
    let mut slow = Vec::new();
    for _ in 0..128 {
        let mut stream = TcpStream::connect(&test.address).await?;
        stream
            .write_all(b"POST / HTTP/1.1\r\nContent-Length: 2\r\n\r\n{")
            .await?;
        slow.push(stream);
    }
    assert!(test.send(&success, "").await?.starts_with("400"));
    // The newest slow sender can still finish, so that request did not wait for a time-out.
    let newest = slow.last_mut().context("no sender")?;
    newest.write_all(b"}").await?;
    assert_eq!(newest.read_u8().await?, b'H');
    test.check(&success, "200 recorded", Status::Paid).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_stopping_worker_answers_the_event_that_it_is_recording() -> Result<()> {
    let mut test = TestBed::start("stripe", FAILING_DEBIT, Status::Waiting).await?;
    let failure = test.event(FAILED).await?;
    test.provider.process().signal(Signal::STOP)?;
    let request = delivery(&failure, &sign(SECRET, &failure, 0)?);
    let address = test.address.clone();
    let (answer, ()) = tokio::try_join!(request.send(&address), async {
        test.wait_for(Status::Charging).await?;
        test.worker.signal(Signal::TERM)?;
        let closed = async || Ok(TcpStream::connect(&address).await.is_err());
        wait_until("the worker stops listening", TIMEOUT, closed).await?;
        test.provider.process().signal(Signal::CONT)
    })?;
    assert_eq!(answer.to_string(), "200 recorded\n");
    test.worker.expect_exit(0, &[]).await
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_signature_of_stripes_python_library_is_accepted() -> Result<()> {
    let import = "import sys, stripe; sign = stripe.WebhookSignature.generate_signature_header";
    let usable = |python: &String| billing_testkit::require_command(python, &["-c", import]);
    let Some(python) = python_with("stripe").filter(usable) else {
        return Ok(());
    };
    let mut test = TestBed::start("stripe", DEBIT, Status::Waiting).await?;
    let success = test.event(SUCCEEDED).await?;
    let program = format!("{import}; print(sign(sys.argv[1], 'whsec_old'))");
    let arguments = ["-c", &program, &success.to_string()];
    let signature = run(Command::new(&python).args(arguments))?.expect(0, &[])?;
    assert_eq!(
        test.send(&success, signature.trim()).await?,
        "200 recorded\n"
    );
    Ok(())
}
