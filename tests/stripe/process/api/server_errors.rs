//! A status 500 of Stripe, which it stores under the idempotency key, holds a call up for seconds.

use super::*;

/// Sends the request while Stripe answers every POST with 500, and repeats it once Stripe is well.
async fn send_through_outage(test: &TestBed, fault: &str, request: Request) -> Result<Response> {
    let set = async |share: u8| {
        let form = format!("{fault}={share}");
        test.provider.call("POST /_config/faults", &form).await
    };
    set(1).await?;
    let failed = request.send(&test.addresses[0]).await?;
    failed.is(503, json!({"code": "unavailable"}));
    set(0).await?;
    test.send(request).await
}

#[tokio::test]
#[ignore = "long"]
async fn a_charge_call_is_paid_once_after_a_500_at_the_creation() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let call = charge_request("inv-1", json!({}));
    let answer = send_through_outage(&test, "error_after_share", call).await?;
    answer.is(200, json!({"status": "paid"}));
    assert_eq!(test.books("inv-1").await?, (vec![4900], 0));
    Ok(())
}

#[tokio::test]
async fn a_customer_gets_a_payment_form_after_a_500_at_the_creation() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.state_debt("inv-1", 4900, 0).await?.ok()?;
    let call = Request::new("POST /v1/invoices/inv-1/pay-now");
    let answer = send_through_outage(&test, "error_before_share", call).await?;
    answer.is(200, json!({"status": "awaiting_customer"}));
    Ok(())
}
