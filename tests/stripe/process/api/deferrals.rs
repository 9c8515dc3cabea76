//! A card is declined, and the customer promises a transfer.

use billing_testkit::harness::steps::billingctl;
use jiff::{Timestamp, ToSpan, tz::TimeZone};

use super::*;

fn next_week() -> String {
    (TimeZone::UTC.to_datetime(Timestamp::now()).date() + 7.days()).to_string()
}

async fn defer(test: &TestBed, id: &str, until: &str) -> Result<Response> {
    let body = json!({"until": until, "note": "will transfer"});
    test.send(Request::new(&format!("PUT /v1/invoices/{id}/deferral")).json(&body))
        .await
}

#[tokio::test]
async fn only_lifting_a_deferral_lets_a_new_card_pay() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let day = next_week();
    defer(&test, "inv-1", &day).await?.is(404, json!({}));
    test.decline("inv-1", POOR).await?;
    for wrong in ["2020-01-01", "2999-01-01", "soon"] {
        defer(&test, "inv-1", wrong).await?.is(400, json!({}));
    }
    defer(&test, "inv-1", &day)
        .await?
        .is(200, json!({"deferral": {"until": day}}));
    billingctl(&test.cluster, "invoice retry inv-1", 0, &[]).await?;
    test.charge("inv-1", json!({}))
        .await?
        .is(409, json!({"code": "invoice_not_due"}));
    assert!(test.books("inv-1").await?.0.is_empty());

    test.call("DELETE /v1/invoices/inv-1/deferral")
        .await?
        .is(200, json!({"deferral": null}));
    wait_until("the new card has paid", TIMEOUT, async || {
        Ok(test.charge("inv-1", json!({})).await?.status == 200)
    })
    .await?;
    assert_eq!(test.books("inv-1").await?.0, [4900]);
    defer(&test, "inv-1", &day).await?.is(409, json!({}));
    Ok(())
}

#[tokio::test]
async fn a_payment_form_goes_on_and_the_answer_says_so() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.decline("inv-1", POOR).await?;
    let day = next_week();
    let line = format!("invoice defer inv-1 --until {day} --note promised");
    billingctl(&test.cluster, &line, 0, &["the customer can still pay it"]).await?;
    test.call("POST /v1/invoices/inv-1/pay-now")
        .await?
        .is(200, json!({}));
    billingctl(&test.cluster, &line, 0, &["A payment is open already"]).await?;
    defer(&test, "inv-1", &day).await?.is(202, json!({}));
    Ok(())
}

#[tokio::test]
async fn the_promised_transfer_is_never_advised_for_refund() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.decline("deferred", POOR).await?;
    defer(&test, "deferred", &next_week())
        .await?
        .is(200, json!({}));
    test.credit("deferred", "t-1", "transfer", 4900)
        .await?
        .is(200, json!({"status": "paid"}));

    test.decline("cancelled", POOR).await?;
    test.call("POST /v1/invoices/cancelled/cancel").await?;
    test.wait_for_status("cancelled", "cancelled").await?;
    let asked = json!({"status": "review", "balance": {"to_refund_minor": 0}});
    test.credit("cancelled", "t-2", "transfer", 4900)
        .await?
        .is(200, asked);
    Ok(())
}
