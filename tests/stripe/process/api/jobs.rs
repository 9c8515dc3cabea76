//! What a job hears on the route for Stripe's libraries. No worker here gets webhooks.

use std::process::Command;
use std::sync::{Arc, Mutex};

use billing_client::v1::{self, PersonReason};
use billing_testkit::harness::steps::billingctl;
use billing_testkit::python_with;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::stripe::{assert_advises, assert_names};
use super::*;

pub(super) const VISA: &str = "&payment_method=pm_card_visa";
const MASTERCARD: &str = "&payment_method=pm_card_mastercard";
/// A debit that runs until the test ends it.
pub(super) const DEBIT: &str = "&payment_method=pm_usBankAccount_processing";
const HOUR_MS: u64 = 3_600_000;

pub(super) fn poor() -> String {
    format!("&payment_method={POOR}")
}

pub(super) fn id_of(object: &Value) -> Result<&str> {
    object["id"].as_str().context("no id")
}

#[track_caller]
fn assert_refused(refusal: &Response, code: &str, words: &[&str]) {
    let error = json!({"type": "invalid_request_error", "code": code});
    refusal.is(400, json!({"error": error}));
    assert_advises(refusal, "ask_operator", words);
}

impl TestBed {
    /// A job's call that must get a PaymentIntent.
    pub(super) async fn pay(&self, id: &str, amount: u64, more: &str) -> Result<Value> {
        let answer = self.ask(id, amount, more).await?;
        Ok(answer.is(200, json!({"amount": amount})))
    }

    /// A job's call in dollars, which a debit from a US bank account needs.
    pub(super) async fn ask_in_dollars(
        &self,
        id: &str,
        amount: u64,
        more: &str,
    ) -> Result<Response> {
        let form = format!(
            "amount={amount}&currency=usd&customer=cus_42&confirm=true&off_session=true&metadata[invoice_id]={id}{more}"
        );
        self.send(Request::new("POST /v1/payment_intents").form(&form))
            .await
    }

    /// Lets the bank act on a payment, as in `return` or `end_debit`.
    pub(super) async fn at_bank(&self, action: &str, payment: &Value, form: &str) -> Result<Value> {
        let line = format!("POST /_config/{action}/{}", id_of(payment)?);
        self.provider.call(&line, form).await
    }

    async fn refund(&self, payment: &Value, amount: u64) -> Result<Value> {
        let form = format!("payment_intent={}&amount={amount}", id_of(payment)?);
        self.provider.call("POST /v1/refunds", &form).await
    }

    async fn recorded(&self, id: &str) -> Result<v1::InvoiceBalance> {
        Ok(self.cluster.client.get_balance(id, false).await?)
    }

    pub(super) async fn need(&self, id: &str) -> Result<Option<PersonReason>> {
        Ok(self.recorded(id).await?.person_reason())
    }

    pub(super) async fn operate(&self, line: &str) -> Result<String> {
        billingctl(&self.cluster, line, 0, &[]).await
    }
}

/// Stands before the sandbox as Stripe does for a key that may not read balance transactions. Keeps
/// the requests, in lower case.
struct RestrictedKey {
    address: String,
    requests: Arc<Mutex<Vec<String>>>,
    listener: JoinHandle<()>,
}

impl RestrictedKey {
    async fn before(provider: &str) -> Result<RestrictedKey> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = requests.clone();
        let provider = provider.to_owned();
        let listener = tokio::spawn(async move {
            while let Ok((worker, _)) = listener.accept().await {
                tokio::spawn(relay(worker, provider.clone(), seen.clone()));
            }
        });
        Ok(RestrictedKey {
            address,
            requests,
            listener,
        })
    }

    /// Returns the API version that the newest request names.
    fn last_version(&self) -> Option<String> {
        let requests = self.requests.lock().ok()?;
        let version = requests
            .last()?
            .lines()
            .find_map(|line| line.strip_prefix("stripe-version:"))?;
        Some(version.trim().to_owned())
    }

    fn count(&self) -> usize {
        self.requests.lock().map_or(0, |requests| requests.len())
    }
}

impl Drop for RestrictedKey {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

/// The worker writes the head of a request at once, so one read has all of it.
async fn relay(
    mut worker: TcpStream,
    provider: String,
    seen: Arc<Mutex<Vec<String>>>,
) -> Result<()> {
    const REFUSAL: &str =
        r#"{"error":{"type":"invalid_request_error","message":"Not with this key."}}"#;
    let mut provider = TcpStream::connect(provider).await?;
    let mut request = vec![0; 65_536];
    let mut response = vec![0; 65_536];
    loop {
        let length = tokio::select! {
            length = worker.read(&mut request) => length?,
            length = provider.read(&mut response) => {
                let length = length?;
                ensure!(length > 0, "the provider has closed the connection");
                worker.write_all(&response[..length]).await?;
                continue;
            }
        };
        ensure!(length > 0, "the worker has closed the connection");
        let text = String::from_utf8_lossy(&request[..length]).to_lowercase();
        if text.contains("balance_transaction") {
            let head = format!(
                "HTTP/1.1 403 Forbidden\r\ncontent-length: {}",
                REFUSAL.len()
            );
            worker
                .write_all(format!("{head}\r\n\r\n{REFUSAL}").as_bytes())
                .await?;
        } else {
            if text.contains(" http/1.1")
                && let Ok(mut seen) = seen.lock()
            {
                seen.push(text);
            }
            provider.write_all(&request[..length]).await?;
        }
    }
}

async fn behind_restricted_key() -> Result<(TestBed, RestrictedKey)> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let stripe = RestrictedKey::before(test.provider.address()).await?;
    test.add_worker_through(&stripe.address, &[]).await?;
    Ok((test, stripe))
}

#[tokio::test]
#[ignore = "long"]
async fn a_returned_payment_is_no_success_and_each_named_way_collects_the_debt() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    for id in ["same", "default", "form"] {
        let paid = test.pay(id, 8000, VISA).await?;
        test.at_bank("return", &paid, "").await?;
        let retry = format!("billingctl invoice retry {id}`");
        let words = [retry.as_str(), "--default-method", "/pay-now"];
        assert_refused(
            &test.ask(id, 8000, MASTERCARD).await?,
            "payment_returned",
            &words,
        );
        assert_eq!(test.need(id).await?, Some(PersonReason::MoneyReturned));
        assert!(test.books(id).await?.0.is_empty(), "{id}");
    }
    test.operate("invoice retry same").await?;
    test.operate("invoice retry default --default-method")
        .await?;
    let form = test
        .call("POST /v1/invoices/form/pay-now")
        .await?
        .ok()?
        .json()?;
    let intent = form["payment_intent"].as_str().context("no form")?;
    let confirm = format!("POST /v1/payment_intents/{intent}/confirm");
    test.provider
        .call(&confirm, "payment_method=pm_card_mastercard")
        .await?;
    test.call("POST /v1/invoices/form/pay-now")
        .await?
        .is(409, json!({"code": "invoice_already_paid"}));
    for id in ["same", "default", "form"] {
        test.wait_for_status(id, "paid").await?;
        let paid = test.pay(id, 8000, MASTERCARD).await?;
        let recorded = test.call(&format!("GET /v1/invoices/{id}")).await?;
        recorded.is(200, json!({"payment": paid["id"]}));
        assert_eq!(test.books(id).await?.0, [8000], "{id}");
    }
    Ok(())
}

#[tokio::test]
async fn a_payment_is_a_success_until_all_of_it_is_refunded() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let paid = test.pay("inv-1", 8000, VISA).await?;
    test.refund(&paid, 3000).await?;
    test.pay("inv-1", 8000, VISA).await?;
    let refund = test.refund(&paid, 5000).await?;
    let refusal = test.ask("inv-1", 8000, MASTERCARD).await?;
    assert_refused(
        &refusal,
        "payment_returned",
        &["refunded", "as a new invoice"],
    );
    let invoice = test.call("GET /v1/invoices/inv-1").await?;
    invoice.is(
        200,
        json!({"status": "paid", "balance": {"refunded_minor": 8000}}),
    );
    test.at_bank("fail_refund", &refund, "").await?;
    assert_eq!(test.pay("inv-1", 8000, VISA).await?["id"], paid["id"]);

    // The first call finds another program's payment, which was refunded before.
    let in_shop = test.pay_in_shop("inv-2", "pm_card_visa").await?;
    test.refund(&in_shop, 1000).await?;
    assert_refused(
        &test.ask("inv-2", 1000, VISA).await?,
        "payment_unnamed",
        &["refunded in full"],
    );
    test.operate("invoice retry inv-2").await?;
    assert_ne!(test.pay("inv-2", 1000, VISA).await?["id"], in_shop["id"]);

    // The job's payment was the rest after a deposit.
    test.pay_in_shop("inv-3", "pm_card_visa").await?;
    test.state_debt("inv-3", 6000, 0).await?.ok()?;
    let rest = test.pay("inv-3", 5000, VISA).await?;
    test.refund(&rest, 5000).await?;
    assert_refused(
        &test.ask("inv-3", 5000, VISA).await?,
        "payment_returned",
        &["refunded"],
    );
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_job_records_an_open_dispute_and_keeps_its_payment() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let paid = test.pay("inv-1", 8000, VISA).await?;
    test.at_bank("return", &paid, "status=needs_response")
        .await?;
    test.pay("inv-1", 8000, VISA).await?;
    assert_eq!(test.need("inv-1").await?, Some(PersonReason::OpenDispute));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_job_never_gets_another_customer_s_payment() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    // The metadata names our customer, so the ledger counts this payment.
    let form = "amount=5000&currency=eur&customer=cus_ben&confirm=true&payment_method=pm_card_visa&metadata[invoice_id]=inv-1&metadata[customer_id]=cus_42";
    let of_ben = test.provider.call("POST /v1/payment_intents", form).await?;
    test.state_debt("inv-1", 5000, 0).await?.ok()?;
    for more in [VISA, "&expand[]=customer"] {
        let refusal = test.ask("inv-1", 5000, more).await?;
        assert_refused(
            &refusal,
            "invoice_already_paid",
            &[id_of(&of_ben)?, "cus_ben"],
        );
    }
    assert_eq!(test.books("inv-1").await?.0, [5000]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_repeat_with_other_metadata_replays_and_needs_a_person_once() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let instalment = async |nth: u32| {
        let more = format!("{VISA}&metadata[plan]=gold&metadata[instalment]=part-{nth}");
        test.pay("inv-1", 4000, &more).await
    };
    let paid = instalment(1).await?;
    // The merchant's webhook handler marks the payment.
    let update = format!("POST /v1/payment_intents/{}", id_of(&paid)?);
    test.provider.call(&update, "metadata[booked]=yes").await?;
    instalment(1).await?;
    assert_eq!(test.need("inv-1").await?, None);

    assert_eq!(instalment(2).await?["id"], paid["id"]);
    assert_eq!(test.need("inv-1").await?, Some(PersonReason::RepeatDiffers));
    let step = test.recorded("inv-1").await?.next_step.context("no step")?;
    assert_eq!(step.metadata_keys, ["instalment"]);
    let explained = test.operate("invoice explain inv-1").await?;
    assert!(
        explained.contains("\"instalment\"") && !explained.contains("part-"),
        "{explained}"
    );
    assert!(explained.contains("--repeats-checked"), "{explained}");
    test.wait_for_status("inv-1", "paid").await?;

    test.operate("invoice answer inv-1 --repeats-checked")
        .await?;
    instalment(2).await?;
    assert_eq!(test.need("inv-1").await?, None);
    test.pay("inv-1", 4000, "&metadata[instalment]=part-1")
        .await?;
    let step = test.recorded("inv-1").await?.next_step.context("no step")?;
    assert_eq!(step.metadata_keys, ["plan"]);
    assert_eq!(test.books("inv-1").await?.0, [4000]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn another_program_s_payment_with_another_description_needs_a_person() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    for (id, description, need) in [
        ("same", "Deposit", None),
        ("half", "Balance", Some(PersonReason::RepeatDiffers)),
    ] {
        let form = format!(
            "amount=4000&currency=eur&customer=cus_42&confirm=true{VISA}&metadata[invoice_id]={id}&description=Deposit"
        );
        let deposit = test
            .provider
            .call("POST /v1/payment_intents", &form)
            .await?;
        test.state_debt(id, 4000, 0).await?.ok()?;
        let more = format!("{VISA}&description={description}");
        assert_eq!(test.pay(id, 4000, &more).await?["id"], deposit["id"]);
        assert_eq!(test.need(id).await?, need, "{id}");
    }
    test.operate("invoice answer half --repeats-checked")
        .await?;
    for (description, need) in [
        ("Balance", None),
        ("Fee", Some(PersonReason::RepeatDiffers)),
    ] {
        let more = format!("{VISA}&description={description}");
        test.pay("half", 4000, &more).await?;
        assert_eq!(test.need("half").await?, need, "{description}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_call_without_a_method_needs_a_person_until_the_next_call() -> Result<()> {
    let test = TestBed::start(&["--create-payers", "none"]).await?;
    let customer = test.provider.call("POST /v1/customers", "").await?;
    let without = json!({"customer": customer["id"]});
    for _ in 0..2 {
        let refused = test.charge("inv-1", without.clone()).await?;
        refused.is(400, json!({"code": "no_payment_method"}));
        assert_eq!(test.need("inv-1").await?, Some(PersonReason::NoMethod));
    }
    let explained = test.operate("invoice explain inv-1").await?;
    assert!(explained.contains("repeat its charge call"), "{explained}");
    let with_card = json!({"customer": customer["id"], "payment_method": "pm_card_visa"});
    let paid = test.charge("inv-1", with_card).await?;
    paid.is(200, json!({"replayed": false}));
    assert_eq!(test.need("inv-1").await?, None);

    let form = format!("customer={}", id_of(&customer)?);
    let attach = "POST /v1/payment_methods/pm_card_visa/attach";
    let card = test.provider.call(attach, &form).await?;
    let detach = format!("POST /v1/payment_methods/{}/detach", id_of(&card)?);
    test.provider.call(&detach, "").await?;
    let removed = json!({"customer": customer["id"], "payment_method": card["id"]});
    test.charge("inv-2", removed).await?.is(400, json!({}));
    assert_eq!(test.need("inv-2").await?, Some(PersonReason::NoMethod));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn racing_calls_and_running_debits_need_a_person_only_if_they_differ() -> Result<()> {
    let test = TestBed::start(&["--confirm-delay-ms", "200"]).await?;
    for (id, second, need) in [
        ("same", 1, None),
        ("other", 2, Some(PersonReason::RepeatDiffers)),
    ] {
        let [first, second] = [1, second].map(|nth| format!("{VISA}&metadata[part]={nth}"));
        tokio::try_join!(test.pay(id, 4000, &first), test.pay(id, 4000, &second))?;
        assert_eq!(test.need(id).await?, need, "{id}");
    }
    for (nth, need) in [(1, None), (1, None), (2, Some(PersonReason::RepeatDiffers))] {
        let more = format!("{DEBIT}&metadata[part]={nth}");
        let running = test.ask_in_dollars("debit", 4000, &more).await?;
        running.is(200, json!({"status": "processing"}));
        assert_eq!(test.need("debit").await?, need);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_payment_carries_the_details_of_the_call_that_paid() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let details = |nth: u32| {
        format!("&description=tx-{nth}&receipt_email=to{nth}@example.com&metadata[tx{nth}]=yes")
    };
    let declined = test.ask("inv-1", 8000, &(poor() + &details(1))).await?;
    let first = declined.is(402, json!({}))["error"]["payment_intent"]["id"].clone();
    let paid = test.ask("inv-1", 8000, &(details(2) + VISA)).await?;
    let metadata = json!({"tx1": null, "tx2": "yes"});
    paid.is(
        200,
        json!({"description": "tx-2", "receipt_email": "to2@example.com", "metadata": metadata}),
    );
    assert_eq!(paid.header("idempotent-replayed"), None);
    assert_eq!(test.intent(&first).await?["status"], "canceled");
    assert_eq!(test.need("inv-1").await?, None);
    let log = test.workers[0].printed();
    assert!(
        log.contains("closed=Ok(Cancelled)"),
        "the call has waited for the closer: {log}"
    );
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn after_a_decline_a_job_pays_exactly_its_lower_amount() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let differs = json!({"error": {"type": "idempotency_error"}});
    for amount in [8000, 6000] {
        test.ask("lower", amount, &poor()).await?.is(402, json!({}));
    }
    test.ask("lower", 8000, VISA)
        .await?
        .is(400, differs.clone());
    test.pay("lower", 5000, VISA).await?;
    test.ask("lower", 8000, VISA)
        .await?
        .is(400, differs.clone());
    assert_eq!(test.books("lower").await?, (vec![5000], 2));

    test.ask("deposit", 6000, &poor()).await?.is(402, json!({}));
    test.pay_in_shop("deposit", "pm_card_visa").await?;
    assert_names(
        &test.ask("deposit", 4000, VISA).await?,
        400,
        &["50.00 EUR are due"],
    );
    test.pay("deposit", 5000, VISA).await?;
    let invoice = test.call("GET /v1/invoices/deposit").await?;
    invoice.is(200, json!({"status": "paid", "amount_minor": 6000}));
    assert_eq!(test.books("deposit").await?.0, [1000, 5000]);

    test.state_debt("stated", 8000, 0).await?.ok()?;
    test.ask("stated", 8000, &poor()).await?.is(402, json!({}));
    test.ask("stated", 5000, VISA).await?.is(400, differs);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_caller_that_retries_waits_half_a_day_and_a_schedule_a_whole_one() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    for _ in 0..3 {
        test.ask("job", 8000, &poor()).await?.is(402, json!({}));
    }
    assert_eq!(test.books("job").await?, (vec![], 1));
    test.decline("scheduled", POOR).await?;
    for (id, hours) in [("job", 12), ("scheduled", 24)] {
        let order = test.recorded(id).await?.order.context("no order")?;
        assert_eq!(
            order.declines[0].retry_in_ms.div_ceil(HOUR_MS),
            hours,
            "{id}"
        );
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_failed_debit_frees_its_invoice_in_a_call_or_a_read() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let failed_debit = async |id| {
        let running = test.ask_in_dollars(id, 8000, DEBIT).await?;
        let running = running.is(200, json!({"status": "processing"}));
        test.at_bank("end_debit", &running, "outcome=failure")
            .await?;
        anyhow::Ok(id_of(&running)?.to_owned())
    };
    for (id, amount) in [("card", 8000), ("lower", 5000)] {
        failed_debit(id).await?;
        let paid = test.ask_in_dollars(id, amount, VISA).await?;
        paid.is(200, json!({"status": "succeeded"}));
        assert_eq!(test.books(id).await?, (vec![amount], 1));
    }
    failed_debit("again").await?;
    let declined = test.ask_in_dollars("again", 8000, DEBIT).await?;
    declined.is(402, json!({"error": {"type": "card_error"}}));
    for (id, path) in [
        ("retrieved", "payment_intents/"),
        ("listed", "charges?payment_intent="),
    ] {
        let intent = failed_debit(id).await?;
        test.call(&format!("GET /v1/{path}{intent}")).await?.ok()?;
        let invoice = test.call(&format!("GET /v1/invoices/{id}")).await?;
        invoice.is(200, json!({"status": "failed"}));
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn every_answer_is_read_in_the_job_s_version_or_in_none() -> Result<()> {
    let (test, stripe) = behind_restricted_key().await?;
    for version in [None, Some("2020-08-27")] {
        let id = version.unwrap_or("none");
        let create = |method: &str| {
            let form = format!(
                "amount=8000&currency=eur&customer=cus_42&confirm=true&off_session=true&metadata[invoice_id]={id}{method}"
            );
            Request::new("POST /v1/payment_intents").form(&form)
        };
        let retrieve = Request::new("GET /v1/payment_intents?limit=1&customer=cus_42");
        for (mut request, status) in [(create(&poor()), 402), (create(VISA), 200), (retrieve, 200)]
        {
            if let Some(version) = version {
                request = request.header("Stripe-Version", version);
            }
            test.send(request).await?.is(status, json!({}));
            assert_eq!(stripe.last_version().as_deref(), version, "{status}");
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_refused_expansion_hides_neither_the_payment_nor_the_other_expansions() -> Result<()> {
    let (test, stripe) = behind_restricted_key().await?;
    let expand = "expand[0]=latest_charge.balance_transaction&expand[1]=customer";
    let expanded = json!({"status": "succeeded", "latest_charge": {"paid": true}, "customer": {"id": "cus_42"}});
    let paid = test.ask("inv-1", 8000, &format!("{VISA}&{expand}")).await?;
    let paid = paid.is(200, expanded.clone());
    let retrieve = format!("GET /v1/payment_intents/{}?{expand}", id_of(&paid)?);
    test.call(&retrieve).await?.is(200, expanded);

    // The refusal has not stopped the worker, and a first payment is read only once.
    let before = stripe.count();
    let paid = test.pay("inv-2", 8000, VISA).await?;
    let read = format!("get /v1/payment_intents/{}", id_of(&paid)?).to_lowercase();
    let requests = stripe.requests.lock().map(|all| all[before..].to_vec());
    let reads = requests
        .iter()
        .flatten()
        .filter(|request| request.starts_with(&read));
    assert_eq!(reads.count(), 1);
    Ok(())
}

#[tokio::test]
#[ignore = "needs Python"]
async fn stripe_s_python_library_raises_the_errors_that_a_job_expects() -> Result<()> {
    let Some(python) = python_with("stripe") else {
        return Ok(());
    };
    let (test, _stripe) = behind_restricted_key().await?;
    let mut job = Command::new(python);
    job.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/process/api/job.py"))
        .args([&test.addresses[0], test.provider.address()]);
    tokio::task::spawn_blocking(move || run(&mut job))
        .await??
        .expect(0, &[])?;
    assert_eq!(test.books("inv-1").await?, (vec![5000], 1));
    assert_eq!(test.need("inv-1").await?, Some(PersonReason::RepeatDiffers));
    Ok(())
}

#[tokio::test]
async fn a_deposit_of_half_does_not_answer_a_job_s_call_for_the_rest() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.pay_in_shop("half", "pm_card_visa").await?;
    for _ in 0..2 {
        let refusal = test.ask("half", 1000, VISA).await?;
        assert_refused(&refusal, "invoice_already_paid", &["or a deposit"]);
    }
    // After a PUT, the amount is known to be the whole invoice.
    let whole = test.pay_in_shop("whole", "pm_card_visa").await?;
    test.state_debt("whole", 1000, 0).await?.ok()?;
    assert_eq!(test.pay("whole", 1000, VISA).await?["id"], whole["id"]);

    let all = test.call("GET /v1/payment_intents").await?;
    all.is(400, json!({"error": {"type": "invalid_request_error"}}));
    Ok(())
}

#[tokio::test]
async fn a_call_is_not_told_paid_after_the_refund_of_another_program_s_payment() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let in_shop = test.pay_in_shop("inv-1", "pm_card_visa").await?;
    let call = json!({"amount_minor": 1000, "payment_method": "pm_card_visa"});
    let paid = test.charge("inv-1", call.clone()).await?;
    paid.is(200, json!({"status": "paid"}));
    test.refund(&in_shop, 1000).await?;
    // A job's call reads the refund, as a webhook would.
    test.ask("inv-1", 1000, VISA).await?.is(400, json!({}));
    let refusal = test.charge("inv-1", call).await?;
    refusal.is(409, json!({"code": "payment_returned"}));
    Ok(())
}

#[tokio::test]
async fn a_plain_retry_does_not_repeat_the_final_decline_of_a_named_card() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.decline("inv-1", "pm_card_chargeDeclinedExpiredCard")
        .await?;
    let words = ["declined for good", "--default-method"];
    for line in [
        "invoice retry inv-1",
        "invoice requeue inv-1 --reason again",
    ] {
        billingctl(&test.cluster, line, 1, &words).await?;
    }
    billingctl(
        &test.cluster,
        "invoice retry --status FAILED --yes",
        0,
        &words,
    )
    .await?;
    let bulk = "invoice requeue --status FAILED --reason again --yes";
    billingctl(&test.cluster, bulk, 1, &words).await?;
    test.wait_for_status("inv-1", "failed").await?;
    test.operate("invoice retry inv-1 --default-method").await?;
    test.wait_for_status("inv-1", "paid").await?;
    assert_eq!(test.books("inv-1").await?, (vec![4900], 1));
    Ok(())
}
