//! A job charges an invoice in instalments, and two metadata keys name each.

use super::*;

const KEYS: [&str; 2] = ["--invoice-metadata-keys", "invoice_id,part"];
const DEBT: &str = "amount=1000&currency=eur&customer=cus_42&confirm=true&off_session=true&payment_method=pm_card_visa";

/// The form of a payment of 10 euros. `metadata` has words such as `part=1`.
fn form(metadata: &str) -> String {
    let fields = metadata.split(' ').filter_map(|word| word.split_once('='));
    fields.fold(DEBT.to_owned(), |form, (key, value)| {
        format!("{form}&metadata[{key}]={value}")
    })
}

impl TestBed {
    /// The job's call at one of the workers.
    async fn job_at(&self, worker: usize, metadata: &str) -> Result<Response> {
        let request = Request::new("POST /v1/payment_intents").form(&form(metadata));
        repeated(&self.addresses[worker], &request).await
    }

    /// Returns the PaymentIntent with which the worker answers the job.
    async fn paid_at(&self, worker: usize, metadata: &str) -> Result<Value> {
        let answer = self.job_at(worker, metadata).await?;
        Ok(answer.is(200, json!({"status": "succeeded"}))["id"].clone())
    }

    async fn assert_refused(&self, worker: usize, metadata: &str, words: &str) -> Result<()> {
        let answer = self.job_at(worker, metadata).await?;
        let is_refused = answer.status == 400 && answer.body.contains(words);
        ensure!(is_refused, "{metadata}: {answer}");
        Ok(())
    }

    /// The job as it ran before billingd. Returns the PaymentIntent.
    async fn job_at_stripe(&self, metadata: &str) -> Result<Value> {
        let form = form(metadata);
        Ok(self
            .provider
            .call("POST /v1/payment_intents", &form)
            .await?["id"]
            .clone())
    }

    /// Replaces the running worker by one with these keys, which then makes all charges. Returns
    /// its number.
    async fn switch_to(&mut self, keys: Option<&str>) -> Result<usize> {
        if let Some(worker) = self.workers.last_mut() {
            worker.terminate(&[]).await?;
        }
        let flags: Vec<_> = keys.into_iter().flat_map(|keys| [KEYS[0], keys]).collect();
        self.add_worker(&flags).await?;
        Ok(self.workers.len() - 1)
    }

    /// Worker 0 reads only `invoice_id`, and worker 1 also `part`.
    async fn with_both_workers() -> Result<TestBed> {
        let mut test = TestBed::start(&[]).await?;
        test.add_worker(&KEYS).await?;
        Ok(test)
    }
}

#[tokio::test]
#[ignore = "long"]
async fn each_instalment_is_charged_once_with_the_jobs_own_metadata() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    test.add_worker(&KEYS).await?;
    test.add_worker(&["--invoice-metadata-keys", "order_id,year,month"])
        .await?;
    for (worker, metadata, id) in [
        (0, "invoice_id=a part=1", "a~1"),
        (0, "invoice_id=a part=2", "a~2"),
        (0, "invoice_id=b~c part=d", "b%257Ec~d"),
        (0, "invoice_id=b part=c~d", "b~c%257Ed"),
        (0, "invoice_id=whole", "whole"),
        (1, "order_id=7 year=2026 month=1", "7~1~2026"),
        (1, "order_id=7 year=2026 month=2", "7~2~2026"),
    ] {
        let payment = test.paid_at(worker, metadata).await?;
        assert_eq!(test.paid_at(worker, metadata).await?, payment);
        let at_stripe = test.intent(&payment).await?;
        for (key, value) in metadata.split(' ').filter_map(|word| word.split_once('=')) {
            assert_eq!(at_stripe["metadata"][key], value, "{at_stripe}");
        }
        let invoice = test.call(&format!("GET /v1/invoices/{id}")).await?;
        invoice.is(200, json!({"status": "paid"}));
    }
    test.assert_refused(1, "order_id=7 month=3", "metadata[year]")
        .await?;
    test.assert_refused(0, "part=3", "invoice_id").await?;
    test.assert_refused(0, "invoice_id=a", "instalment").await?;
    let books = test.provider.books().await?.invoices;
    assert_eq!(books.values().flatten().count(), 7);
    Ok(())
}

#[tokio::test]
async fn an_instalment_that_was_paid_before_the_switch_is_not_charged_again() -> Result<()> {
    let test = TestBed::with_both_workers().await?;
    let through_billingd = test.paid_at(0, "invoice_id=a part=1").await?;
    let by_old_job = test.job_at_stripe("invoice_id=b part=1").await?;
    for (id, first) in [("a", through_billingd), ("b", by_old_job)] {
        for _ in 0..2 {
            let second = test.paid_at(1, &format!("invoice_id={id} part=2")).await?;
            assert_ne!(second, first);
            let again = test.paid_at(1, &format!("invoice_id={id} part=1")).await?;
            assert_eq!(again, first);
        }
        assert_eq!(test.books(id).await?.0, [1000, 1000]);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_payment_without_its_instalment_stops_the_call_until_it_names_one() -> Result<()> {
    let test = TestBed::with_both_workers().await?;
    let through_billingd = test.paid_at(0, "invoice_id=a").await?;
    let by_old_job = test.job_at_stripe("invoice_id=b").await?;
    for (id, first) in [("a", through_billingd), ("b", by_old_job)] {
        let payment = first.as_str().context("no id")?;
        let part = |number| format!("invoice_id={id} part={number}");
        for number in [1, 2] {
            test.assert_refused(1, &part(number), payment).await?;
        }
        assert_eq!(test.books(id).await?.0, [1000]);
        let update = format!("POST /v1/payment_intents/{payment}");
        test.provider.call(&update, "metadata[part]=1").await?;
        assert_eq!(test.paid_at(1, &part(1)).await?, first);
        assert_ne!(test.paid_at(1, &part(2)).await?, first);
        assert_eq!(test.books(id).await?.0, [1000, 1000]);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_transfer_for_the_whole_invoice_stops_the_retry_of_a_declined_instalment() -> Result<()> {
    let test = TestBed::with_both_workers().await?;
    let metadata = "invoice_id=a part=1";
    let with_poor_card = form(metadata).replace("pm_card_visa", POOR);
    let request = Request::new("POST /v1/payment_intents").form(&with_poor_card);
    test.send(request).await?.is(402, json!({}));
    let recorded = test.credit("a", "tr-1", "transfer", 1000).await?;
    recorded.is(200, json!({"status": "awaiting_debt"}));
    test.assert_refused(1, metadata, "tr-1").await?;
    assert!(test.books("a").await?.0.is_empty());

    test.state_debt("a~1", 1000, 0).await?.is(200, json!({}));
    test.paid_at(1, metadata).await?;
    assert_eq!(test.books("a").await?.0, [1000]);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_worker_without_the_keys_charges_no_instalment_again() -> Result<()> {
    let test = TestBed::with_both_workers().await?;
    test.paid_at(1, "invoice_id=a part=1").await?;
    test.assert_refused(0, "invoice_id=a part=1", "--invoice-metadata-keys")
        .await?;
    assert_eq!(test.books("a").await?.0, [1000]);
    for number in 0..10 {
        let id = format!("race-{number}");
        let metadata = format!("invoice_id={id} part=1");
        tokio::try_join!(test.job_at(0, &metadata), test.job_at(1, &metadata))?;
        test.paid_at(1, &metadata).await?;
        assert_eq!(test.books(&id).await?.0, [1000], "{id}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_change_of_the_keys_charges_no_instalment_again() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let metadata = "order_id=7 year=2026 month=1";
    let worker = test.switch_to(Some("order_id,year,month")).await?;
    let payment = test.paid_at(worker, metadata).await?;
    let worker = test.switch_to(Some("order_id,month,year")).await?;
    assert_eq!(test.paid_at(worker, metadata).await?, payment);
    for (keys, metadata) in [
        ("month,year,order_id", metadata),
        ("order_id,month", metadata),
        (
            "order_id,year,month,day",
            "order_id=7 year=2026 month=1 day=5",
        ),
    ] {
        let worker = test.switch_to(Some(keys)).await?;
        test.assert_refused(worker, metadata, "under other --invoice-metadata-keys")
            .await?;
    }
    assert_eq!(test.provider.charged().await?, 1);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_worker_without_the_keys_sees_an_instalment_that_no_job_has_paid() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    test.switch_to(Some(KEYS[1])).await?;
    let by_hand = charge_request(
        "a~1",
        json!({"amount_minor": 1000, "payment_method": "pm_card_visa"}),
    );
    test.send(by_hand).await?.is(200, json!({}));
    let with_poor_card = form("invoice_id=b part=1").replace("pm_card_visa", POOR);
    let declined = Request::new("POST /v1/payment_intents").form(&with_poor_card);
    test.send(declined).await?.is(402, json!({}));

    // An operator's retry can still collect `b~1`.
    let worker = test.switch_to(None).await?;
    for metadata in ["invoice_id=a part=1", "invoice_id=b part=1"] {
        test.assert_refused(worker, metadata, KEYS[0]).await?;
    }
    assert_eq!(test.provider.charged().await?, 1);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_transfer_for_the_whole_invoice_stops_an_instalment_that_no_bank_has_declined()
-> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let worker = test.switch_to(Some(KEYS[1])).await?;
    // The payment without an instalment stops the first call before its confirmation.
    let deposit = test.job_at_stripe("invoice_id=a").await?;
    let deposit = deposit.as_str().context("no id")?;
    let metadata = "invoice_id=a part=1";
    test.assert_refused(worker, metadata, deposit).await?;
    let update = format!("POST /v1/payment_intents/{deposit}");
    test.provider.call(&update, "metadata[part]=0").await?;

    test.credit("a", "tr-1", "transfer", 1000)
        .await?
        .is(200, json!({}));
    test.assert_refused(worker, metadata, "tr-1").await?;
    assert_eq!(test.provider.charged().await?, 1);
    Ok(())
}
