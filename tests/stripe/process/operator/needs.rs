//! Invoices that need a person. The report, the web UI, `invoice list` and `doctor` must agree
//! about them, and each step must lead to payment.

use anyhow::{Context, Result, ensure};
use billing_client::v1::{self, PaymentNews};
use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::{Process, TIMEOUT, free_ports, invoice, wait_for};
use billing_testkit::http::Request;
use serde_json::{Value, json};

use crate::common::TestBed;
use crate::shared::needs::{check_all_agree, page};

fn overdue(id: &str, customer: &str) -> Result<v1::Invoice> {
    Ok(v1::Invoice {
        due_at: Some("2020-11-01T00:00:00Z".parse()?),
        ..invoice(id, customer, 8_000)
    })
}

async fn ctl(test: &TestBed, line: &str) -> Result<String> {
    billingctl(&test.cluster, line, 0, &[]).await
}

/// Runs the `invoice retry` that `invoice explain` advises.
async fn retry_as_advised(test: &TestBed, id: &str) -> Result<()> {
    let story = ctl(test, &format!("invoice explain {id} -o json")).await?;
    let story: Value = serde_json::from_str(&story)?;
    let next = story["next"].as_str().context("no next step")?;
    ensure!(!next.contains("The next charge follows"), "{next}");
    let at = next.find("invoice retry").context(next.to_owned())?;
    ctl(test, next[at..].split(';').next().unwrap_or_default()).await?;
    Ok(())
}

/// Saves a test card for the customer at the provider, and returns its id.
async fn save_card(test: &TestBed, customer: &str) -> Result<String> {
    let attach = "POST /v1/payment_methods/pm_card_visa/attach";
    let form = format!("customer={customer}");
    let card = test.provider.call(attach, &form).await?;
    Ok(card["id"].as_str().context("no id")?.to_owned())
}

async fn set_default(test: &TestBed, customer: &str, card: &str) -> Result<()> {
    let form = format!("invoice_settings[default_payment_method]={card}");
    let update = format!("POST /v1/customers/{customer}");
    test.provider.call(&update, &form).await?;
    Ok(())
}

async fn add_customer(test: &TestBed, id: &str) -> Result<()> {
    let form = format!("id={id}");
    test.provider.call("POST /_config/customers", &form).await?;
    Ok(())
}

/// Starts a worker with the HTTP API, and has an application call it for an invoice of 80.00 EUR.
async fn call_through_worker(
    test: &TestBed,
    flags: &[&str],
    id: &str,
    method: &str,
) -> Result<Process> {
    let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
    let flags = [&["--api-listen", &address], flags].concat();
    let mut worker = test.start_worker(&format!("worker-{id}"), &flags)?;
    worker.wait_for_words("serving the API").await?;
    worker.wait_for_words("session opened").await?;
    let body = json!({
        "amount_minor": 8_000, "currency": "EUR", "customer": "cus_app", "payment_method": method,
    });
    let request = Request::new(&format!("POST /v1/invoices/{id}/charge")).json(&body);
    wait_for("the call is answered", TIMEOUT, async || {
        let response = request.send(&address).await?;
        Ok((response.status != 503).then_some(()))
    })
    .await?;
    Ok(worker)
}

#[tokio::test]
#[ignore = "long"]
async fn every_tool_shows_the_same_needs_and_their_steps_lead_to_payment() -> Result<()> {
    let mut test = TestBed::with_http(1, &[]).await?;
    for customer in ["cus_app", "cus_gone"] {
        add_customer(&test, customer).await?;
    }
    test.provider
        .call("DELETE /v1/customers/cus_gone", "")
        .await?;
    let poor = "pm_card_visa_chargeDeclinedInsufficientFunds";
    let second = ["--account", "second", "--calls-only"];
    let mut other = call_through_worker(&test, &second, "other", poor).await?;
    other.terminate(&[]).await?;
    ctl(&test, "invoice retry other --default-method").await?;

    let ids = [
        "deleted", "disputed", "expired", "overpaid", "removed", "struck", "unlisted",
    ];
    let bills: Result<Vec<_>> = ids.iter().map(|id| overdue(id, id)).collect();
    test.cluster.submit(bills?).await?;
    let client = &test.cluster.client;
    let row = v1::Row::new(overdue("row", "row")?);
    client.report_rows("shop", vec![row]).await?;
    ctl(&test, "invoice paid overpaid --reference t1 --amount 80.00").await?;
    ctl(&test, "invoice paid overpaid --reference t2 --amount 5.00").await?;
    ctl(&test, "invoice paid struck --reference t3").await?;
    client.strike_payment("struck", "t3", "returned").await?;
    let payers = test.write_payers(&[
        "deleted,cus_gone,",
        "disputed,,pm_card_visa",
        "expired,,pm_card_chargeDeclinedExpiredCard",
        "removed,,pm_sandbox_detached",
    ])?;
    let flags = ["--payers", &payers];
    let mut worker = call_through_worker(&test, &flags, "called", "pm_sandbox_detached").await?;
    let payment = wait_for("the disputed invoice is paid", TIMEOUT, async || {
        let mut paid = client.get_invoice("disputed", false).await?;
        Ok(paid.charge_references.pop())
    })
    .await?;
    let news = |news| {
        let mut dispute = v1::ReportOnPaymentRequest::new("disputed", &payment, news);
        dispute.entry_id = "du_1".into();
        dispute.amount_minor = 8_000;
        dispute
    };
    client
        .report_on_payment(news(PaymentNews::DisputeOpened))
        .await?;
    let mut needs = vec![
        ("question", "overpaid"),
        ("open_dispute", "disputed"),
        ("money_returned", "struck"),
        ("failed", "expired"),
        ("no_method", "called removed unlisted"),
        ("unknown_customer", "deleted"),
        ("other_account", "other"),
        ("no_worker", "row"),
    ];
    check_all_agree(&test.cluster, &needs).await?;
    let sums = "3 invoices, 240.00 EUR open, due since 2020-11-01";
    billingctl(&test.cluster, "doctor", 1, &[sums, "FAIL  alarms"]).await?;
    let both = "invoice list --needs-person --status failed --customer struck -o csv";
    let csv = ctl(&test, both).await?;
    assert_eq!(csv.lines().count(), 2, "{csv}");
    assert!(csv.ends_with(",NEEDS_PERSON,MONEY_RETURNED,,\n"), "{csv}");
    // A plain retry would send the card that the application has named.
    let offered = page(&test.cluster, "/invoice?id=called").await?;
    assert!(offered.contains("do=retry-default&") && !offered.contains("do=retry&"));

    ctl(&test, "cluster pause-charges --reason x").await?;
    needs.truncate(6);
    needs.push(("charges_paused", "other row"));
    check_all_agree(&test.cluster, &needs).await?;
    ctl(&test, "cluster resume-charges --reason x").await?;

    worker.terminate(&[]).await?;
    let payers = ids.map(|id| format!("{id},,pm_card_visa"));
    test.write_payers(&payers.each_ref().map(String::as_str))?;
    set_default(&test, "cus_app", &save_card(&test, "cus_app").await?).await?;
    for id in [
        "called", "deleted", "expired", "removed", "struck", "unlisted",
    ] {
        retry_as_advised(&test, id).await?;
    }
    test.charge_all(&flags, &["charged=6"]).await?;
    test.charge_all(&second[..2], &["charged=1"]).await?;
    client
        .report_on_payment(news(PaymentNews::DisputeWon))
        .await?;
    ctl(
        &test,
        "invoice refunded overpaid --payment t2 --amount 5.00 --reference r1",
    )
    .await?;
    ctl(&test, "invoice paid row --reference t4").await?;
    check_all_agree(&test.cluster, &[]).await?;
    assert_eq!(test.provider.charged().await?, 8);
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_due_invoice_needs_a_person_while_no_worker_runs() -> Result<()> {
    let mut test = TestBed::with_http(1, &[]).await?;
    let mut worker = test.start_worker("worker", &[])?;
    worker.wait_for_words("session opened").await?;
    worker.terminate(&[]).await?;
    // The node scans 1,000 invoices for a page, so the first page of the list is empty.
    ctl(&test, "invoice generate 1100 --due 2999-01-01 --submit").await?;
    check_all_agree(&test.cluster, &[]).await?;
    test.cluster.submit([overdue("late", "ana")?]).await?;
    check_all_agree(&test.cluster, &[("no_worker", "late")]).await?;
    let listed = page(&test.cluster, "/invoices?needs=no_worker").await?;
    assert!(listed.contains("<tr data-key=\"late\"") && !listed.contains("Next page"));
    for command in ["get", "explain"] {
        let said = ctl(&test, &format!("invoice {command} late")).await?;
        assert!(said.contains("start billing-worker"), "{said}");
        assert!(!said.contains("as soon as"), "{said}");
    }
    // Only a slow disk may fail a check.
    let doctor = test.cluster.billingctl(&["doctor"]).await?;
    let failures = doctor
        .stdout
        .lines()
        .filter(|line| line.starts_with("FAIL  disk"));
    assert_eq!(
        doctor.code,
        Some(failures.count().try_into()?),
        "{doctor:?}"
    );

    test.charge_all(&[], &["charged=1"]).await?;
    check_all_agree(&test.cluster, &[]).await?;
    test.cluster.stop().await
}

#[tokio::test]
async fn a_saved_card_that_is_no_default_needs_a_person() -> Result<()> {
    let mut test = TestBed::with_http(1, &[]).await?;
    add_customer(&test, "cus_mira").await?;
    let card = save_card(&test, "cus_mira").await?;
    test.cluster.submit([overdue("inv-7", "cus_mira")?]).await?;
    let flags = ["--payers", "stripe", "--patience", "1s"];
    test.charge_all(&flags, &["postponed=1"]).await?;
    check_all_agree(&test.cluster, &[("no_method", "inv-7")]).await?;

    set_default(&test, "cus_mira", &card).await?;
    retry_as_advised(&test, "inv-7").await?;
    test.charge_all(&flags, &["charged=1"]).await?;
    check_all_agree(&test.cluster, &[]).await?;
    test.cluster.stop().await
}
