//! Calls that would take or leave wrong money, and need a person instead.

use billing_client::v1::PersonReason;
use billing_testkit::harness::Direction;

use super::jobs::{VISA, id_of, poor};
use super::stripe::assert_advises;
use super::*;

impl TestBed {
    /// The customer pays through a link that passes no metadata on. Returns the payment's id.
    async fn pay_by_link(&self, amount: u64) -> Result<String> {
        let form = format!("amount={amount}&currency=eur&customer=cus_42&confirm=true{VISA}");
        let paid = self.provider.call("POST /v1/payment_intents", &form);
        Ok(id_of(&paid.await?)?.to_owned())
    }
}

#[tokio::test]
async fn a_job_s_call_asks_about_an_unnamed_payment_and_both_answers_collect_once() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    for id in ["same", "other"] {
        test.ask(id, 8317, &poor()).await?.is(402, json!({}));
    }
    let payment = test.pay_by_link(8317).await?;
    for _ in 0..2 {
        let refusal = test.ask("same", 8317, VISA).await?;
        assert_advises(&refusal, "ask_operator", &[&payment]);
        assert_eq!(test.need("same").await?, Some(PersonReason::Held));
        test.operate("invoice retry --status FAILED --yes").await?;
    }
    let record = format!("invoice paid same --reference {payment}");
    let explained = test.operate("invoice explain same").await?;
    assert!(explained.contains(&record), "{explained}");
    test.operate(&record).await?;
    let refusal = test.ask("same", 8317, VISA).await?;
    refusal.is(400, json!({"error": {"code": "invoice_already_paid"}}));
    assert!(test.books("same").await?.0.is_empty());
    // The payment has its invoice now.
    test.pay("other", 8317, VISA).await?;

    test.ask("third", 500, &poor()).await?.is(402, json!({}));
    test.pay_by_link(500).await?;
    test.ask("third", 500, VISA).await?.is(400, json!({}));
    test.operate("invoice retry third").await?;
    test.pay("third", 500, VISA).await?;
    assert_eq!(test.books("third").await?.0, [500]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_worker_finishes_a_call_after_the_answer_about_an_unnamed_payment() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.state_debt("inv-1", 4900, 0).await?;
    test.pay_by_link(4900).await?;
    let with_card = json!({"payment_method": "pm_card_visa"});
    let refusal = test.charge("inv-1", with_card).await?;
    let error = json!({"decline_code": "payment_unnamed", "next_step": "ask_operator"});
    refusal.is(400, error);
    test.operate("invoice retry --status PENDING --yes").await?;
    assert_eq!(test.need("inv-1").await?, Some(PersonReason::Held));
    test.operate("invoice retry inv-1").await?;
    test.wait_for_status("inv-1", "paid").await?;
    assert_eq!(test.books("inv-1").await?.0, [4900]);
    Ok(())
}

#[tokio::test]
async fn a_job_s_disputed_card_is_not_sent_until_an_operator_retries() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let form = "type=card&card[token]=tok_visa";
    let card = test.provider.call("POST /v1/payment_methods", form).await?;
    let card = format!("&payment_method={}", id_of(&card)?);
    let january = test.pay("jan", 8000, &card).await?;
    test.at_bank("return", &january, "status=lost").await?;
    for _ in 0..2 {
        let refusal = test.ask("feb", 8000, &card).await?;
        assert_advises(&refusal, "use_other_method", &["blocked"]);
        assert_eq!(test.need("feb").await?, Some(PersonReason::MethodBlocked));
        assert_eq!(test.books("feb").await?, (vec![], 0));
    }
    test.operate("invoice retry feb").await?;
    test.pay("feb", 8000, &card).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_call_that_was_waiting_does_not_send_a_card_that_is_disputed_meanwhile() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let proxy = test.add_worker_behind_proxy().await?;
    let form = "type=card&card[token]=tok_visa";
    let card = test.provider.call("POST /v1/payment_methods", form).await?;
    let card = format!("&payment_method={}", id_of(&card)?);
    let january = test.pay("jan", 8000, &card).await?;
    proxy.hold_at(Direction::Requests, b"POST /v1/payment_intents ");
    let is_held = async || Ok(proxy.is_holding());
    tokio::select! {
        answer = test.ask("feb", 8000, &card) => panic!("too early: {answer:?}"),
        held = wait_until("the request is held", TIMEOUT, is_held) => held?,
    }
    test.workers[0].kill()?;
    test.at_bank("return", &january, "status=lost").await?;
    let client = &test.cluster.client;
    client.force_release("feb", "its worker is dead").await?;
    test.add_worker(&[]).await?;
    let is_listed = async || Ok(test.need("feb").await? == Some(PersonReason::MethodBlocked));
    wait_until("it is listed", TIMEOUT, is_listed).await?;
    assert_eq!(test.books("feb").await?, (vec![], 0));
    Ok(())
}

#[tokio::test]
async fn a_call_for_more_than_a_late_call_has_paid_needs_a_person_once() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    test.ask("inv-7", 6800, &poor()).await?.is(402, json!({}));
    test.pay("inv-7", 5100, VISA).await?;
    test.ask("inv-7", 4000, VISA).await?.is(400, json!({}));
    assert_eq!(test.need("inv-7").await?, None);

    test.ask("inv-7", 6800, VISA).await?.is(400, json!({}));
    assert_eq!(test.need("inv-7").await?, Some(PersonReason::RepeatDiffers));
    let explained = test.operate("invoice explain inv-7").await?;
    assert!(explained.contains("exceeds 51.00 EUR"), "{explained}");
    test.operate("invoice answer inv-7 --repeats-checked")
        .await?;
    for (amount, need) in [(6800, None), (7000, Some(PersonReason::RepeatDiffers))] {
        test.ask("inv-7", amount, VISA).await?.is(400, json!({}));
        assert_eq!(test.need("inv-7").await?, need);
    }
    assert_eq!(test.books("inv-7").await?.0, [5100]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_call_for_more_than_a_late_call_s_running_debit_needs_a_person() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let ask = async |amount, method: &str| test.ask_in_dollars("inv-7", amount, method).await;
    ask(6800, &poor()).await?.is(402, json!({}));
    let running = ask(5100, super::jobs::DEBIT).await?;
    running.is(200, json!({"status": "processing"}));
    ask(6800, VISA).await?.is(400, json!({}));
    assert_eq!(test.need("inv-7").await?, Some(PersonReason::RepeatDiffers));
    Ok(())
}
