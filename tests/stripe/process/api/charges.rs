//! The charge call, and the calls that read and correct an invoice.

use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::{Direction, invoices};
use futures::future::try_join_all;

use super::*;

#[tokio::test]
async fn a_hundred_calls_at_three_workers_make_one_charge_although_the_leader_is_killed()
-> Result<()> {
    let mut test = TestBed::without_workers(3, &["--reply-delay-ms", "300"]).await?;
    for _ in 0..3 {
        test.add_worker(&[]).await?;
    }
    let addresses = test.addresses.clone();
    let request = charge_request("inv-1", json!({}));
    let calls = (0..100).map(|nth| repeated(&addresses[nth % 3], &request));
    let kill = async {
        let leader = test.cluster.wait_for_leader().await?;
        wait_until("the attempt has begun", TIMEOUT, async || {
            let read = test.cluster.client.get_invoice("inv-1", false).await;
            Ok(read.is_ok_and(|read| read.attempts > 0))
        })
        .await?;
        test.cluster.kill(leader)
    };
    let (answers, ()) = tokio::try_join!(try_join_all(calls), kill)?;
    let paid = json!({"status": "paid", "payment": answers[0].json()?["payment"]});
    for answer in answers {
        answer.is(200, paid.clone());
    }
    assert_eq!(test.books("inv-1").await?, (vec![4900], 0));
    Ok(())
}

#[tokio::test]
async fn the_details_reach_stripe_and_leave_the_ledger() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let details = json!({
        "description": "Tea & cake", "receipt_email": "zoe@example.com", "metadata": {"table": "7"},
    });
    let rejected = test
        .charge("inv-1", json!({"receipt_email": "zoe@"}))
        .await?;
    rejected.is(
        400,
        json!({"code": "payment_rejected", "decline_code": "email_invalid"}),
    );
    assert!(rejected.body.contains("receipt_email") && rejected.body.contains("req_"));
    let first =
        json!({"payment_method": POOR, "description": "first", "receipt_email": "zoe@example.org"});
    test.charge("inv-1", first).await?.is(402, json!({}));
    let order = async || anyhow::Ok(test.cluster.client.get_balance("inv-1", false).await?.order);
    assert!(
        order()
            .await?
            .is_some_and(|order| order.details.contains("zoe"))
    );

    let paid = test
        .charge("inv-1", details.clone())
        .await?
        .is(200, json!({"status": "paid", "replayed": false}));
    assert!(has(&test.intent(&paid["payment"]).await?, &details));
    assert!(order().await?.is_some_and(|order| order.details.is_empty()));
    let asked = ["An application asked"];
    let audit = billingctl(&test.cluster, "invoice explain inv-1", 0, &asked).await?;
    assert!(!audit.contains("zoe"));
    assert!(!test.workers[0].printed().contains("zoe"));

    test.charge("inv-1", json!({}))
        .await?
        .is(200, json!({"replayed": true}));
    assert_eq!(test.books("inv-1").await?, (vec![4900], 1));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_declined_method_is_tried_again_only_on_purpose() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let declined = |attempt| json!({"decline_code": "insufficient_funds", "invoice": {"status": "pending", "attempt": attempt}});
    for _ in 0..2 {
        test.charge("inv-1", json!({"payment_method": POOR}))
            .await?
            .is(402, declined(1));
    }
    // Seven clicks leave the schedule whole, and a repeated click is no attempt.
    for attempt in [1, 1, 2, 3, 4, 5, 6, 7] {
        let again = json!({"payment_method": POOR, "after_attempt": attempt});
        test.charge("inv-1", again)
            .await?
            .is(402, declined(attempt + 1));
    }
    let by_caller = json!({"payment_method": POOR, "retries": "caller"});
    let failed = json!({"invoice": {"status": "failed", "next_attempt_at": null}});
    test.charge("inv-2", by_caller).await?.is(402, failed);
    assert_eq!(test.books("inv-1").await?, (vec![], 8));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_declined_call_does_not_report_another_call_s_payment_as_new() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let proxy = test.add_worker_behind_proxy().await?;
    proxy.hold_at(Direction::Requests, b"/confirm");
    let address = test.addresses[0].clone();
    let request = charge_request("inv-1", json!({"payment_method": POOR}));
    let second = async {
        let is_held = async || Ok(proxy.is_holding());
        wait_until("the request is held", TIMEOUT, is_held).await?;
        test.add_worker(&[]).await?;
        let client = &test.cluster.client;
        client.force_release("inv-1", "its worker hangs").await?;
        let paid = test.charge("inv-1", json!({})).await;
        proxy.release();
        paid
    };
    let (first, second) = tokio::try_join!(repeated(&address, &request), second)?;
    first.is(200, json!({"replayed": true}));
    second.is(200, json!({"replayed": false}));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_charge_goes_on_without_its_caller_and_without_its_worker() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let proxy = test.add_worker_behind_proxy().await?;
    let client = test.cluster.client.clone();
    for id in ["inv-1", "inv-2"] {
        proxy.hold_at(Direction::Requests, b"POST /v1/payment_intents ");
        let request = charge_request(id, json!({"payment_method": "pm_card_amex"}));
        let is_held = async || Ok(proxy.is_holding());
        // The caller hangs up when the attempt has begun.
        tokio::select! {
            answer = request.send(&test.addresses[0]) => panic!("too early: {answer:?}"),
            held = wait_until("the request is held", TIMEOUT, is_held) => held?,
        }
        if id == "inv-1" {
            proxy.release();
        } else {
            test.workers[0].kill()?;
            client.force_release(id, "its worker is dead").await?;
            // It has no API, and would charge another card.
            let heir = test.start_worker("heir", &["--payment-method", POOR])?;
            test.workers.push(heir);
        }
        let is_paid = async || {
            let read = client.get_invoice(id, false).await?;
            Ok(!read.charge_reference.is_empty())
        };
        wait_until("it is paid", TIMEOUT, is_paid).await?;
        assert_eq!(test.books(id).await?, (vec![4900], 0));
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_call_goes_before_the_invoices_that_were_due_earlier() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    test.cluster.submit(invoices(200)).await?;
    test.add_worker(&["--rate", "8"]).await?;
    test.charge("urgent", json!({}))
        .await?
        .is(200, json!({"status": "paid"}));
    assert!(test.provider.charged().await? < 100);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn credits_cancellations_and_debits_show_in_the_balance_and_the_events() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.decline("inv-1", POOR).await?;
    let credit = |entry, kind, amount| test.credit("inv-1", entry, kind, amount);
    let due = |minor: u64| json!({"balance": {"due_minor": minor}});
    for _ in 0..2 {
        credit("t1", "transfer", 900).await?.is(200, due(4000));
    }
    credit("t1", "transfer", 901)
        .await?
        .is(409, json!({"code": "entry_refused"}));
    credit("c1", "credit_note", 4001)
        .await?
        .is(409, json!({"code": "entry_refused"}));
    credit("c1", "credit_note", 1000).await?.is(200, due(3000));
    test.charge("inv-1", json!({})).await?.is(200, due(0));
    assert_eq!(test.books("inv-1").await?, (vec![3000], 1));
    let cancel = test.call("POST /v1/invoices/inv-1/cancel").await?;
    cancel.is(409, json!({"code": "invoice_already_paid"}));

    let mut kinds = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = test
            .call(&format!("GET /v1/events?limit=2&after={cursor}"))
            .await?
            .is(200, json!({}));
        let events = page["events"].as_array().context("no events")?;
        kinds.extend(events.iter().map(|event| event["kind"].clone()));
        cursor = page["cursor"].as_str().context("no cursor")?.to_owned();
        if page["has_more"] == false {
            break;
        }
    }
    assert_eq!(
        kinds,
        [
            "created",
            "declined",
            "transfer",
            "credit_note",
            "payment",
            "paid"
        ]
    );
    let lost = test.call("GET /v1/events?after=3-0000000000000000").await?;
    lost.is(410, json!({"code": "cursor_gone"}));

    let declined = test.decline("inv-2", SECURE).await?;
    let object = &declined["invoice"]["payment_intent"];
    let cancel = test.call("POST /v1/invoices/inv-2/cancel").await?;
    cancel.is(200, json!({"status": "cancelled"}));
    assert_eq!(test.intent(object).await?["status"], "canceled");
    test.charge("inv-2", json!({}))
        .await?
        .is(409, json!({"code": "invoice_cancelled"}));

    let debit = json!({"payment_method": "pm_usBankAccount_processing"});
    test.charge("inv-3", debit)
        .await?
        .is(202, json!({"status": "processing"}));
    test.charge("inv-3", json!({}))
        .await?
        .is(202, json!({"replayed": true}));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_unknown_outcome_and_a_pause_are_503_and_never_a_decline() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let proxy = test.add_worker_behind_proxy().await?;
    let client = &test.cluster.client;
    client.pause_provider("stripe", true, "an outage").await?;
    let request = charge_request("inv-1", json!({"payment_method": "pm_card_visa"}));
    let paused = request.send(&test.addresses[0]).await?;
    assert_eq!(
        paused.header("content-type"),
        Some("application/problem+json")
    );
    assert!(paused.header("retry-after").is_some());
    paused.is(503, json!({"code": "unavailable"}));
    test.call("GET /v1/invoices/inv-1")
        .await?
        .is(404, json!({}));
    client.pause_provider("stripe", false, "it is over").await?;
    proxy.hold_at(Direction::Requests, b"/confirm");
    let unknown = request.send(&test.addresses[0]).await?;
    unknown.is(503, json!({"code": "unresolved"}));
    proxy.release();
    test.send(request).await?.is(200, json!({"status": "paid"}));
    assert_eq!(test.books("inv-1").await?, (vec![4900], 0));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_repeated_call_does_not_charge_a_struck_payment_again() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let paid = test.charge("inv-1", json!({})).await?.is(200, json!({}));
    let payment = paid["payment"].as_str().context("no payment")?;
    test.cluster
        .client
        .strike_payment("inv-1", payment, "refunded")
        .await?;
    test.charge("inv-1", json!({}))
        .await?
        .is(409, json!({"code": "payment_returned"}));
    assert_eq!(test.books("inv-1").await?, (vec![4900], 0));
    Ok(())
}
