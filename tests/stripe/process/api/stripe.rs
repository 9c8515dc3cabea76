//! The route for Stripe's libraries. `verdict/` runs real jobs through it.

use billing_client::v1::{EntryKind, RecordEntryRequest};

use super::*;

const CREATE: &str = "POST /v1/payment_intents";
const CHARGE: &str = "amount=4900&currency=eur&customer=cus_42&confirm=true&off_session=true&metadata[invoice_id]=inv-1";

#[track_caller]
pub(super) fn assert_names(refusal: &Response, status: u16, words: &[&str]) {
    let message = refusal.is(status, json!({}))["error"]["message"].to_string();
    assert!(words.iter().all(|word| message.contains(word)), "{message}");
}

impl TestBed {
    /// A job's call, in euro cents.
    pub(super) async fn ask(&self, id: &str, amount: u64, more: &str) -> Result<Response> {
        let form = CHARGE
            .replace("4900", &amount.to_string())
            .replace("inv-1", id)
            + more;
        self.send(Request::new(CREATE).form(&form)).await
    }
}

#[track_caller]
pub(super) fn assert_advises(refusal: &Response, step: &str, words: &[&str]) {
    refusal.is(400, json!({"error": {"next_step": step}}));
    assert_names(refusal, 400, words);
    assert!(!refusal.body.contains("new id"), "{refusal}");
}

#[tokio::test]
#[ignore = "long"]
async fn a_public_job_charges_once_or_learns_all_that_it_lacks() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let jobs: serde_json::Map<String, Value> = toml::from_str(include_str!("jobs.toml"))?;
    for (id, job) in jobs {
        let flags = job["key"]
            .as_str()
            .map(|key| ["--invoice-metadata-key", key]);
        test.add_worker(flags.as_slice().as_flattened()).await?;
        let own = job["form"].as_str().context("no form")?.replace("ID", &id);
        let form = format!(
            "amount=4900&currency=eur&customer=cus_42&payment_method=pm_card_visa&confirm=true&{own}"
        );
        let request = Request::new(job["line"].as_str().unwrap_or(CREATE)).form(&form);
        let first = test.send(request.clone()).await?;
        if let Some(words) = job["refused"].as_array() {
            let words: Vec<_> = words.iter().filter_map(Value::as_str).collect();
            assert_names(&first, 400, &words);
        } else {
            let paid = first.is(200, job.get("shows").cloned().unwrap_or(json!({})));
            test.send(request).await?.is(200, paid);
            assert_eq!(test.books(&id).await?, (vec![4900], 0), "{id}");
        }
    }
    test.add_worker(&["--invoice-metadata-key", "order_id"])
        .await?;
    let two_ids = test.charge("inv-1", json!({"metadata": {"order_id": "18"}}));
    two_ids.await?.is(400, json!({"code": "invalid_request"}));
    assert_eq!(test.provider.charged().await?, 8);
    Ok(())
}

#[tokio::test]
async fn after_a_deposit_a_job_gets_the_amount_that_it_asks_for_or_nothing() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    // The job for inv-1 calls before the whole debt of 59 is stated.
    for (id, revision) in [("inv-1", 1), ("inv-2", 0)] {
        let ask = async |amount| test.ask(id, amount, "").await;
        let deposit = test.pay_in_shop(id, "pm_card_visa").await?;
        let deposit = deposit["id"].as_str().context("no id")?;
        if revision == 1 {
            assert_names(&ask(4900).await?, 400, &["39.00 EUR are due", deposit]);
        }
        test.state_debt(id, 5900, revision).await?.ok()?;
        let paid = ask(4900).await?.is(200, json!({"amount": 4900}));
        ask(4900).await?.is(200, paid);
        assert_names(&ask(5900).await?, 400, &["paid another way", deposit]);
        assert_names(&ask(1000).await?, 400, &["is paid", "59.00 EUR"]);
        assert_eq!(test.books(id).await?, (vec![1000, 4900], 0));
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_job_gets_another_program_s_payment_only_of_a_whole_debt() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let ask = async |id, more: &str| test.ask(id, 1000, more).await;
    test.state_debt("stated", 1000, 0).await?.ok()?;
    let poor = format!("&payment_method={POOR}");
    ask("declined", &poor).await?.is(402, json!({}));
    for id in ["stated", "declined", "other-card"] {
        let payment = test.pay_in_shop(id, "pm_card_mastercard").await?["id"].clone();
        for _ in 0..2 {
            let answer = ask(id, "&payment_method=pm_card_visa").await?;
            if id == "other-card" {
                assert_advises(&answer, "ask_operator", &["a deposit"]);
            } else {
                answer.is(200, json!({"id": payment}));
            }
        }
        assert_eq!(test.books(id).await?.0, [1000], "{id}");
    }
    // It was a deposit. The customer transfers the rest, and the shop states the whole invoice.
    test.credit("other-card", "entry-1", "transfer", 1000)
        .await?
        .ok()?;
    let whole = test.state_debt("other-card", 2000, 1).await?;
    whole.is(200, json!({"status": "paid"}));
    assert_eq!(test.books("other-card").await?.0, [1000]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_job_states_no_debt_over_money_that_has_come_first() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    for (id, kind, whole, taken) in [
        ("deposit", "transfer", 2000, vec![1000]),
        ("discount", "credit_note", 2000, vec![1000]),
        ("paid", "transfer", 1000, vec![]),
    ] {
        test.credit(id, "entry-1", kind, 1000).await?.ok()?;
        assert_advises(&test.ask(id, 1000, "").await?, "state_debt", &["entry-1"]);
        test.state_debt(id, whole, 0).await?.ok()?;
        let answer = test.ask(id, 1000, "").await?;
        if taken.is_empty() {
            assert_advises(&answer, "stop_collecting", &["entry-1"])
        } else {
            drop(answer.is(200, json!({"amount": 1000})))
        }
        assert_eq!(test.books(id).await?.0, taken, "{id}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_job_gets_a_rest_that_is_smaller_than_the_deposit_without_an_operator() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.pay_in_shop("inv-1", "pm_card_visa").await?;
    let words = [
        "refund nothing",
        "PUT /v1/invoices/{id}, and repeat this call",
    ];
    assert_names(&test.ask("inv-1", 400, "").await?, 400, &words);
    test.state_debt("inv-1", 1400, 1).await?.ok()?;
    test.ask("inv-1", 400, "").await?.ok()?;
    assert_eq!(test.books("inv-1").await?.0, [1000, 400]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn billingd_s_own_payment_is_never_taken_for_a_deposit() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.pay_in_shop("inv-1", "pm_card_visa").await?;
    assert_advises(&test.ask("inv-1", 1400, "").await?, "check_amount", &[]);
    // A restore has lost the attempt for the other 4 euros, and `recover` records its payment.
    let client = &test.cluster.client;
    let mut own = RecordEntryRequest::new("inv-1", "pi_own", EntryKind::Payment);
    own.idempotency_key = format!("{}.2.inv-1", client.ledger(false).await?.ledger_id);
    own.amount_minor = 400;
    own.test = true;
    client.record_entry(own).await?;
    let answer = test.ask("inv-1", 1400, "").await?;
    assert_advises(&answer, "stop_collecting", &["pi_own of 4.00 EUR"]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_mandate_reaches_stripe_on_both_routes_also_after_a_call_without_it() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let mut debit = json!({"payment_method": "pm_sandbox_acssDebit", "currency": "CAD"});
    test.charge("inv-2", debit.clone())
        .await?
        .is(400, json!({}));
    debit["mandate"] = "mandate_1".into();
    test.charge("inv-2", debit).await?.is(202, json!({}));
    let form =
        CHARGE.replace("eur", "cad") + "&payment_method=pm_sandbox_acssDebit&mandate=mandate_1";
    test.send(Request::new(CREATE).form(&form)).await?.ok()?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_declined_job_can_name_another_kind_of_method() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let by = |method, kind| format!("&payment_method={method}&payment_method_types[]={kind}");
    let declined = test.ask("inv-1", 4900, &by(POOR, "card")).await?;
    declined.is(402, json!({}));
    let debit = by("pm_sandbox_sepaDebit", "sepa_debit");
    let running = test.ask("inv-1", 4900, &debit).await?;
    running.is(200, json!({"status": "processing"}));
    Ok(())
}

#[tokio::test]
async fn a_mandate_does_not_lift_the_decline_of_a_card() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    for mandate in ["", "mandate_1"] {
        let form = format!("{CHARGE}&payment_method={POOR}&mandate={mandate}");
        let declined = test.send(Request::new(CREATE).form(&form)).await?;
        declined.is(402, json!({}));
    }
    assert_eq!(test.books("inv-1").await?, (vec![], 1));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_job_gets_stripe_s_objects_and_errors() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let create = async |form: String| test.send(Request::new(CREATE).form(&form)).await;
    let poor = format!("{CHARGE}&payment_method={POOR}&metadata[plan]=gold&level3[a]=7");
    let declined = create(poor.clone()).await?;
    assert_eq!(declined.header("idempotent-replayed"), None);
    assert_eq!(declined.header("stripe-should-retry"), Some("false"));
    let intent = json!({"status": "requires_payment_method", "client_secret": null});
    let error = json!({"type": "card_error", "decline_code": "insufficient_funds", "payment_intent": intent});
    declined.is(402, json!({"error": error}));
    test.wait_for_status("inv-1", "failed").await?;
    let stored = test.cluster.client.get_balance("inv-1", false).await?.order;
    assert!(stored.context("no order")?.details.contains("level3"));
    let repeated = create(poor).await?;
    assert_eq!(repeated.header("idempotent-replayed"), Some("true"));
    assert_names(&repeated, 402, &["the bank is asked again from 2"]);
    let secure = create(format!("{CHARGE}&payment_method={SECURE}")).await?;
    assert_names(&secure, 402, &["/pay-now"]);

    let form =
        format!("{CHARGE}&payment_method=pm_card_visa&metadata[plan]=iron&expand[0]=latest_charge");
    let paid = json!({"status": "succeeded", "metadata": {"plan": "iron"}, "latest_charge": {"paid": true}});
    let id = create(form).await?.is(200, paid)["id"].clone();
    let again = create(format!("{CHARGE}&expand[0]=nonsense")).await?;
    assert_eq!(again.header("idempotent-replayed"), Some("true"));
    again.is(200, json!({"id": id}));
    let other = create(CHARGE.replace("4900", "4901")).await?;
    other.is(400, json!({"error": {"type": "idempotency_error"}}));
    assert_eq!(test.books("inv-1").await?, (vec![4900], 2));

    // Stripe counts the Icelandic krona in hundredths, and ISO 4217 does not.
    let krona = CHARGE
        .replace("eur", "isk")
        .replace("inv-1", "inv-2")
        .replace("4900", "490000");
    create(krona).await?.is(200, json!({"amount": 490_000}));
    test.call("GET /v1/invoices/inv-2")
        .await?
        .is(200, json!({"amount_minor": 4900}));
    Ok(())
}

#[tokio::test]
async fn what_billingd_cannot_promise_is_refused_by_name() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let unconfirmed = Request::new(CREATE).form(&CHARGE.replace("confirm=true", "confirm=false"));
    let refused = test.send(unconfirmed).await?;
    refused.is(400, json!({"error": {"param": "confirm"}}));
    let cancel = Request::new("POST /v1/invoices/in_1/cancel");
    for (request, named) in [
        (
            Request::new(CREATE).header("Stripe-Account", "acct_1"),
            "stripe-account",
        ),
        (Request::new("POST /v1/refunds"), "POST /v1/refunds"),
        (
            Request::new("GET /v1/customers/../balance"),
            "/v1/customers/../balance",
        ),
        (
            cancel.header("X-Stripe-Client-User-Agent", "{}"),
            "/v1/invoices/in_1",
        ),
    ] {
        assert_names(&test.send(request.form(CHARGE)).await?, 400, &[named]);
    }
    assert_eq!(test.provider.charged().await?, 0);
    test.call("GET /v1/customers/cus_42")
        .await?
        .is(200, json!({"object": "customer"}));
    Ok(())
}
