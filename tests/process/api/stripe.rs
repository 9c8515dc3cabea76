//! The route for Stripe's libraries. `verdict/` runs real jobs through it.

use super::*;

const CREATE: &str = "POST /v1/payment_intents";
const CHARGE: &str = "amount=4900&currency=eur&customer=cus_42&confirm=true&off_session=true&metadata[invoice_id]=inv-1";

#[tokio::test]
async fn a_job_gets_stripe_s_objects_and_errors() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let create = async |form: String| test.send(Request::new(CREATE).form(&form)).await;
    let declined = create(format!(
        "{CHARGE}&payment_method={POOR}&metadata[plan]=gold"
    ))
    .await?;
    assert_eq!(declined.header("stripe-should-retry"), Some("false"));
    let intent = json!({"status": "requires_payment_method", "client_secret": null});
    let error = json!({"type": "card_error", "decline_code": "insufficient_funds", "payment_intent": intent});
    declined.is(402, json!({"error": error}));
    test.wait_for_status("inv-1", "failed").await?;

    let form = format!("{CHARGE}&payment_method=pm_card_visa&expand[0]=latest_charge");
    let paid = json!({"status": "succeeded", "metadata": {"plan": "gold"}, "latest_charge": {"paid": true}});
    let id = create(form).await?.is(200, paid)["id"].clone();
    let again = create(format!("{CHARGE}&expand[0]=nonsense")).await?;
    assert_eq!(again.header("idempotent-replayed"), Some("true"));
    again.is(200, json!({"id": id}));
    let other = create(CHARGE.replace("4900", "4901")).await?;
    other.is(400, json!({"error": {"type": "idempotency_error"}}));
    assert_eq!(test.books("inv-1").await?, (vec![4900], 1));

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
    for (form, param) in [
        (format!("{CHARGE}&capture_method=manual"), "capture_method"),
        (format!("{CHARGE}&amount=1"), "amount"),
        (
            format!("{CHARGE}&metadata[customer_id]=7"),
            "metadata[customer_id]",
        ),
        (CHARGE.replace("confirm=true", "confirm=false"), "confirm"),
        (
            CHARGE.replace("invoice_id", "order"),
            "metadata[invoice_id]",
        ),
    ] {
        test.send(Request::new(CREATE).form(&form))
            .await?
            .is(400, json!({"error": {"param": param}}));
    }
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
        let refused = test.send(request.form(CHARGE)).await?;
        let message = refused.is(400, json!({}))["error"]["message"].to_string();
        assert!(message.contains(named), "{message}");
    }
    assert_eq!(test.provider.charged().await?, 0);
    test.call("GET /v1/customers/cus_42", "")
        .await?
        .is(200, json!({"object": "customer"}));
    Ok(())
}
