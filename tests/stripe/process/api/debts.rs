//! Debts that an application states and corrects, and money that comes before them.

use billing_testkit::harness::steps::billingctl;

use super::*;

#[tokio::test]
async fn a_late_fee_corrects_the_debt_and_a_late_request_does_not_undo_it() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let put = |amount, replaces| test.state_debt("inv-1", amount, replaces);
    put(4900, 0).await?.is(200, json!({"revision": 1}));
    let mut run = test.start_worker("run", &["--until-empty"])?;
    run.expect_exit(0, &[]).await?;
    let waits = ["until the application asks for the charge"];
    let mut chosen = test.start_worker("one", &["charge-one", "--invoice", "inv-1"])?;
    chosen.expect_exit(1, &waits).await?;
    billingctl(&test.cluster, "invoice explain inv-1", 0, &waits).await?;
    let declined = test.decline("inv-1", POOR).await?;

    let with_fee = async || test.charge("inv-1", json!({"amount_minor": 5400})).await;
    let advice = |revision| json!({"next_step": "correct_debt", "invoice": {"revision": revision}});
    with_fee().await?.is(409, advice(1));
    for _ in 0..2 {
        put(5400, 1).await?.is(200, json!({"revision": 2}));
    }
    put(4900, 0).await?.is(409, advice(2));
    put(5000, 1).await?.is(409, advice(2));
    with_fee().await?.is(200, json!({"replayed": false}));
    let paid = json!({"code": "invoice_already_paid"});
    put(5900, 2).await?.is(409, paid);
    let old = test.intent(&declined["invoice"]["payment_intent"]).await?;
    assert_eq!(old["status"], "canceled");
    assert_eq!(test.books("inv-1").await?, (vec![5400], 1));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_payer_changes_only_if_the_former_one_has_paid_nothing() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let step = |step| json!({"next_step": step});
    for (id, method, status, wanted) in [
        ("a", "pm_card_visa", 409, step("ask_operator")),
        ("b", "pm_usBankAccount_processing", 409, step("call_later")),
        ("c", "", 200, json!({"customer": "cus_43"})),
    ] {
        test.decline(id, POOR).await?;
        if !method.is_empty() {
            test.pay_in_shop(id, method).await?;
        }
        let changed = test.send(debt_request(id, 4900, "cus_43", 1)).await?;
        changed.is(status, wanted);
    }
    let paid = test.charge("c", json!({"customer": "cus_43"})).await?;
    let payment = test.intent(&paid.is(200, json!({}))["payment"]).await?;
    assert_eq!(payment["customer"], "cus_43");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn money_and_a_cancellation_can_come_before_the_first_call() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let id = "Nº 2026/17";
    let encoded = "N%C2%BA%202026%2F17";
    let recorded = test.credit(encoded, "t1", "transfer", 900).await?;
    recorded.is(200, json!({"invoice_id": id, "status": "awaiting_debt"}));
    test.pay_in_shop(encoded, "pm_card_visa").await?;
    let paid = test.charge(encoded, json!({})).await?;
    paid.is(200, json!({"replayed": false}));
    assert_eq!(test.books(id).await?, (vec![1000, 3000], 0));

    let cancel = "POST /v1/invoices/inv-1/cancel";
    let unknown = json!({"next_step": "confirm_unknown_id"});
    test.call(cancel).await?.is(404, unknown);
    let meant = format!("{cancel}?even_if_unknown=true");
    test.call(&meant).await?.is(200, json!({}));
    let late = test.charge("inv-1", json!({})).await?;
    late.is(409, json!({"code": "invoice_cancelled"}));
    Ok(())
}

#[tokio::test]
async fn a_customer_whom_stripe_does_not_know_leaves_nothing_behind() -> Result<()> {
    let test = TestBed::start(&["--create-payers", "none"]).await?;
    let refused = json!({"code": "no_payment_method", "next_step": "fix_request"});
    let card = json!({"payment_method": "pm_card_visa"});
    test.charge("inv-1", card).await?.is(400, refused.clone());
    let stated = test.state_debt("inv-1", 4900, 0).await?;
    stated.is(400, refused);
    let read = test.call("GET /v1/invoices/inv-1").await?;
    read.is(404, json!({}));
    let customer = test.provider.call("POST /v1/customers", "").await?;
    let right = json!({"customer": customer["id"], "payment_method": "pm_card_visa"});
    let paid = test.charge("inv-1", right).await?;
    paid.is(200, json!({"replayed": false}));
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_operator_retries_with_the_default_method() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.decline("inv-1", POOR).await?;
    let endpoints = test.cluster.endpoint(1);
    let retry = format!("billingctl --endpoints {endpoints} invoice retry inv-1 --default-method");
    run_in(&test.folder, &retry)?.expect(0, &["the customer's present default"])?;
    test.wait_for_status("inv-1", "paid").await?;
    assert_eq!(test.books("inv-1").await?, (vec![4900], 1));
    Ok(())
}
