//! The route for Stripe's libraries. `verdict/` runs real jobs through it.

use super::*;

const CREATE: &str = "POST /v1/payment_intents";
const CHARGE: &str = "amount=4900&currency=eur&customer=cus_42&confirm=true&off_session=true&metadata[invoice_id]=inv-1";

#[track_caller]
fn assert_names(refusal: &Response, status: u16, words: &[&str]) {
    let message = refusal.is(status, json!({}))["error"]["message"].to_string();
    assert!(words.iter().all(|it| message.contains(it)), "{message}");
}

#[tokio::test]
async fn a_public_job_charges_once_or_learns_all_that_it_lacks() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let jobs: serde_json::Map<String, Value> = toml::from_str(include_str!("jobs.toml"))?;
    for (id, job) in jobs {
        let flags = job["key"].as_str().map(|it| ["--invoice-metadata-key", it]);
        test.add_worker(flags.as_slice().as_flattened()).await?;
        let own = job["form"].as_str().context("no form")?.replace("ID", &id);
        let form = format!(
            "amount=4900&currency=eur&customer=cus_42&payment_method=pm_card_visa&confirm=true&{own}"
        );
        let request = Request::new(job["line"].as_str().unwrap_or(CREATE)).form(&form);
        let first = test.send(request.clone()).await?;
        if let Some(words) = job["refused"].as_array() {
            let words = Vec::from_iter(words.iter().filter_map(Value::as_str));
            assert_names(&first, 400, &words);
        } else {
            let paid = first.is(200, job.get("shows").cloned().unwrap_or(json!({})));
            test.send(request).await?.is(200, paid);
            assert_eq!(test.books(&id).await?, (vec![4900], 0), "{id}");
        }
    }
    assert_eq!(test.provider.charged().await?, 8);
    Ok(())
}

#[tokio::test]
async fn after_a_deposit_a_job_gets_the_amount_that_it_asks_for_or_nothing() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    // The job for inv-1 calls before the whole debt of 59 is stated.
    for (id, revision) in [("inv-1", 1), ("inv-2", 0)] {
        let ask = async |amount| {
            let form = CHARGE.replace("inv-1", id).replace("4900", amount);
            test.send(Request::new(CREATE).form(&form)).await
        };
        let deposit = test.pay_in_shop(id, "pm_card_visa").await?;
        let deposit = deposit["id"].as_str().context("no id")?;
        if revision == 1 {
            assert_names(&ask("4900").await?, 400, &["3900 are due", deposit]);
        }
        let debt = json!({"amount_minor": 5900, "currency": "EUR", "customer": "cus_42", "replaces_revision": revision});
        let put = Request::new(&format!("PUT /v1/invoices/{id}")).json(&debt);
        test.send(put).await?.ok()?;
        let paid = ask("4900").await?.is(200, json!({"amount": 4900}));
        ask("4900").await?.is(200, paid);
        assert_names(&ask("5900").await?, 400, &["paid another way", deposit]);
        assert_names(&ask("1000").await?, 400, &["is paid", "5900"]);
        assert_eq!(test.books(id).await?, (vec![1000, 4900], 0));
    }
    Ok(())
}

#[tokio::test]
async fn a_job_gets_another_program_s_payment_only_if_that_is_no_deposit() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let ask = async |id, more: &str| {
        let form = CHARGE.replace("inv-1", id).replace("4900", "1000") + more;
        test.send(Request::new(CREATE).form(&form)).await
    };
    let (visa, other_card) = ("&payment_method=pm_card_visa", "pm_card_mastercard");
    let debt = json!({"amount_minor": 1000, "currency": "EUR", "customer": "cus_42"});
    let put = Request::new("PUT /v1/invoices/stated").json(&debt);
    test.send(put).await?.ok()?;
    let poor = format!("&payment_method={POOR}");
    ask("declined", &poor).await?.is(402, json!({}));
    for (id, card, more, is_its_payment) in [
        ("same-request", "pm_card_visa", "", true),
        ("stated", other_card, "", true),
        ("declined", other_card, "", true),
        ("other-card", other_card, "", false),
        ("other-text", "pm_card_visa", "&description=Rest", false),
        ("other-metadata", "pm_card_visa", "&metadata[part]=2", false),
    ] {
        let payment = test.pay_in_shop(id, card).await?["id"].clone();
        for _ in 0..2 {
            let answer = ask(id, &format!("{visa}{more}")).await?;
            if is_its_payment {
                answer.is(200, json!({"id": payment}));
            } else {
                answer.is(400, json!({"error": {"next_step": "ask_operator"}}));
                assert_names(
                    &answer,
                    400,
                    &[payment.as_str().context("no id")?, "new id"],
                );
            }
        }
        assert_eq!(test.books(id).await?.0, [1000], "{id}");
    }
    ask("other-card-rest", visa).await?.ok()?;
    assert_eq!(test.books("other-card-rest").await?.0, [1000]);

    let transfer = json!({"kind": "transfer", "amount_minor": 1000, "currency": "EUR"});
    let put = Request::new("PUT /v1/invoices/transferred/credits/t-1").json(&transfer);
    test.send(put).await?.ok()?;
    assert_names(&ask("transferred", visa).await?, 400, &["t-1", "new id"]);
    Ok(())
}

#[tokio::test]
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
async fn a_job_gets_stripe_s_objects_and_errors() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let create = async |form: String| test.send(Request::new(CREATE).form(&form)).await;
    let poor = format!("{CHARGE}&payment_method={POOR}&metadata[plan]=gold");
    let declined = create(poor.clone()).await?;
    assert_eq!(declined.header("idempotent-replayed"), None);
    assert_eq!(declined.header("stripe-should-retry"), Some("false"));
    let intent = json!({"status": "requires_payment_method", "client_secret": null});
    let error = json!({"type": "card_error", "decline_code": "insufficient_funds", "payment_intent": intent});
    declined.is(402, json!({"error": error}));
    test.wait_for_status("inv-1", "failed").await?;
    let repeated = create(poor).await?;
    assert_eq!(repeated.header("idempotent-replayed"), Some("true"));
    assert_names(&repeated, 402, &["the bank is asked again from 2"]);
    let secure = create(format!("{CHARGE}&payment_method={SECURE}")).await?;
    assert_names(&secure, 402, &["/pay-now"]);

    let form = format!("{CHARGE}&payment_method=pm_card_visa&expand[0]=latest_charge");
    let paid = json!({"status": "succeeded", "metadata": {"plan": "gold"}, "latest_charge": {"paid": true}});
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
    test.call("GET /v1/invoices/inv-2", "")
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
    test.call("GET /v1/customers/cus_42", "")
        .await?
        .is(200, json!({"object": "customer"}));
    Ok(())
}
