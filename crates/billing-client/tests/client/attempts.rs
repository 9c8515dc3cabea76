//! How an application charges an invoice under a lease, also after lost responses and a suspend.

use std::assert_matches;

use billing_client::{AttemptOutcome, Client, Failure, Loss, Terms, v1};

use crate::fake::{Fake, Fault, SECOND, both_ways, invoice};

#[tokio::test]
async fn four_calls_charge_an_invoice() -> anyhow::Result<()> {
    let fake = Fake::start(1).await?;
    fake.client()?
        .submit_invoices([invoice("inv-7")], |_| {})
        .await?;

    let client = Client::connect(fake.addresses.clone()).await?;
    let lease = client.session("worker-1").await?.acquire("inv-7").await?;
    let attempt = lease.begin_charge(Terms::default()).await?;
    assert!(attempt.may_send());
    assert!(attempt.send_until() > client.env().clock.boottime());
    let status = attempt.settle(AttemptOutcome::charged("ch_1")?).await?;

    assert_eq!(status, v1::InvoiceStatus::Paid);
    assert!(!attempt.may_send(), "the lease has ended");
    assert_eq!(lease.loss(), Some(Loss::GivenUp));
    let invoice = client.get_invoice("inv-7", false).await?;
    assert_eq!(invoice.charge_reference, "ch_1");
    Ok(())
}

#[test]
fn after_a_lost_response_the_same_attempt_goes_on() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let client = fake.client()?;
        client.submit_invoices([invoice("inv-7")], |_| {}).await?;
        let lease = client.session("ana").await?.acquire("inv-7").await?;

        fake.fail_next("BeginCharge", [Fault::LoseReply]);
        let lost = lease.begin_charge(Terms::default()).await;
        assert_matches!(lost, Err(Failure::Unknown(_)));
        let attempt = lease.begin_charge(Terms::default()).await?;
        let record = attempt.record();
        assert_eq!((record.number, record.taken_over), (1, true));

        assert_eq!(attempt.attach_object("pi_1").await?, "pi_1");
        assert_eq!(attempt.attach_object("pi_2").await?, "pi_1");

        fake.fail_next("SettleCharge", [Fault::LoseReply, Fault::NotApplied]);
        let status = attempt.settle(AttemptOutcome::charged("pi_1")?).await?;
        assert_eq!(status, v1::InvoiceStatus::Paid);
        assert_eq!(fake.count("SettleCharge"), 3);
        let read = client.get_invoice("inv-7", false).await?;
        assert_eq!((read.charge_reference.as_str(), read.attempts), ("pi_1", 1));
        Ok(())
    })
}

#[test]
fn after_a_suspend_no_request_may_be_sent_but_a_payment_is_recorded() -> anyhow::Result<()> {
    both_ways(1, async |fake| {
        let (client, laptop) = fake.laptop_client()?;
        client.submit_invoices([invoice("inv-7")], |_| {}).await?;
        let lease = client.session("ana").await?.acquire("inv-7").await?;
        let attempt = lease.begin_charge(Terms::default()).await?;

        laptop.sleep_through(60 * SECOND);
        assert!(!attempt.may_send());
        let refused = lease.begin_charge(Terms::default()).await;
        assert_matches!(refused, Err(Failure::NotApplied(_)));
        assert_eq!(fake.count("BeginCharge"), 1, "it was not sent");
        let status = attempt.settle(AttemptOutcome::charged("ch_1")?).await?;
        assert_eq!(status, v1::InvoiceStatus::Paid);
        Ok(())
    })
}
