//! The customer pays the invoice's own PaymentIntent in the application's form.

use billing_testkit::harness::application::{Application, Fate};
use billing_testkit::harness::invoice;
use billing_testkit::harness::steps::billingctl;

use super::*;

const PAY_NOW: &str = "POST /v1/invoices/inv-1/pay-now";

/// Confirms as Stripe.js does.
async fn confirm(test: &TestBed, form: &Value, method: &str) -> Result<Response> {
    let text = |name| form[name].as_str().context(name);
    let object = text("payment_intent")?;
    let secret = text("client_secret")?;
    let line = format!("POST /v1/payment_intents/{object}/confirm");
    let body = format!("client_secret={secret}&payment_method={method}");
    let request = Request::new(&line).bearer("pk_test_shop").form(&body);
    request.send(test.provider.address()).await
}

#[tokio::test]
async fn no_call_charges_an_invoice_that_its_application_charges() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let app = Application::default();
    app.charge(&test.cluster, "inv-1", Fate::Declined).await?;
    let refusal = json!({"code": "own_charge", "next_step": "ask_operator"});
    let debt = json!({"amount_minor": 8000, "customer": "cus-1"});
    test.charge("inv-1", debt).await?.is(409, refusal.clone());
    test.call(PAY_NOW).await?.is(409, refusal);
    assert_eq!(test.books("inv-1").await?, (Vec::new(), 0));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_customer_pays_the_declined_object_while_charges_wait() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let declined = test.decline("inv-1", SECURE).await?;
    assert_eq!(declined["invoice"]["status"], "failed");
    let object = &declined["invoice"]["payment_intent"];
    let id = object.as_str().context("no object")?;
    billingctl(&test.cluster, "invoice get inv-1", 0, &[id]).await?;

    let offered = json!({"status": "awaiting_customer", "payment_intent": object});
    let form = test.call(PAY_NOW).await?.is(200, offered.clone());
    let explained = test
        .cluster
        .billingctl(&["invoice", "explain", "inv-1"])
        .await?;
    let explained = explained.expect(0, &["has a payment form"])?;
    assert!(
        !explained.contains("debit") && !explained.contains("processing"),
        "{explained}"
    );
    let charge = charge_request("inv-1", json!({}))
        .send(&test.addresses[0])
        .await?;
    charge.is(503, json!({"code": "unresolved"}));
    confirm(&test, &form, POOR).await?.is(402, json!({}));
    confirm(&test, &form, SECURE)
        .await?
        .is(200, json!({"status": "requires_action"}));
    test.call(PAY_NOW).await?.is(200, offered);
    test.provider
        .call(
            &format!("POST /_config/authenticate/{id}"),
            "outcome=success",
        )
        .await?;

    test.call(PAY_NOW)
        .await?
        .is(409, json!({"code": "invoice_already_paid"}));
    test.charge("inv-1", json!({}))
        .await?
        .is(200, json!({"payment": object}));
    assert_eq!(test.books("inv-1").await?.0, [4900]);
    let folder = test.folder.path().display().to_string();
    let found = run(std::process::Command::new("grep").args(["-rl", "_secret_", &folder]))?;
    assert_eq!(
        (found.code, found.stdout.as_str()),
        (Some(1), ""),
        "a log or a node has the secret"
    );
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_transfer_ends_the_secret_and_the_next_one_is_for_the_rest() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    test.add_worker(&["--payment-method", SECURE]).await?;
    test.cluster
        .submit([invoice("inv-1", "ana", 4_900)])
        .await?;
    test.wait_for_status("inv-1", "failed").await?;
    let first = test.call(PAY_NOW).await?.is(200, json!({}));
    let recorded = test.credit("inv-1", "t1", "transfer", 900).await?;
    recorded.is(200, json!({}));
    test.wait_for_status("inv-1", "failed").await?;
    confirm(&test, &first, "pm_card_visa")
        .await?
        .is(400, json!({}));

    let second = test.call(PAY_NOW).await?.is(200, json!({}));
    confirm(&test, &second, "pm_card_visa")
        .await?
        .is(200, json!({}));
    test.call(PAY_NOW)
        .await?
        .is(409, json!({"invoice": {"status": "paid"}}));
    assert_eq!(test.books("inv-1").await?.0, [4000]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_debit_from_the_form_is_processing() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.decline("inv-1", SECURE).await?;
    let form = test.call(PAY_NOW).await?.is(200, json!({}));
    confirm(&test, &form, "pm_usBankAccount_processing")
        .await?
        .is(200, json!({}));
    test.call(PAY_NOW)
        .await?
        .is(409, json!({"code": "payment_processing"}));
    test.charge("inv-1", json!({}))
        .await?
        .is(202, json!({"status": "processing"}));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn after_a_credit_note_only_the_customer_gives_up_a_chosen_transfer() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.decline("inv-1", SECURE).await?;
    let first = test.call(PAY_NOW).await?.is(200, json!({}));
    confirm(&test, &first, "pm_sandbox_bankTransfer")
        .await?
        .ok()?;
    test.credit("inv-1", "c1", "credit_note", 900).await?.ok()?;
    test.charge("inv-1", json!({})).await?.is(202, json!({}));

    let second = test.call(PAY_NOW).await?.is(200, json!({}));
    let given_up = test.intent(&first["payment_intent"]).await?;
    assert_eq!(given_up["status"], "canceled");
    confirm(&test, &second, "pm_card_visa").await?.ok()?;
    assert_eq!(test.books("inv-1").await?.0, [4000]);
    Ok(())
}
