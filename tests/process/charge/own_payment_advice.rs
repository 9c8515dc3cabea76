//! An operator follows billingd's advice to the letter, for an application's debits that are pending,
//! come back or get lost. The books of the application's provider judge.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::v1::ChargeReason;
use billing_client::{ChargeOutcome, LookUpOutcome, PaymentFailure, PaymentNews};
use billing_testkit::harness::application::{TOTAL, bill};
use billing_testkit::harness::steps::{billingctl, shell, start_cluster};
use billing_testkit::harness::{Cluster, TIMEOUT, wait_until};

use crate::charge::own_advice::{advised, explain, follow};

const THREE_DAYS: Duration = Duration::from_hours(3 * 24);

#[derive(Clone, Copy, PartialEq)]
enum Status {
    Running,
    Collected,
    /// It has failed, or was cancelled or returned.
    Gone,
}

/// An application, with the books of its provider: each payment's invoice and status by its id.
struct Shop<'a> {
    cluster: &'a Cluster,
    books: RefCell<BTreeMap<String, (String, Status)>>,
}

impl<'a> Shop<'a> {
    fn new(cluster: &'a Cluster) -> Self {
        let books = RefCell::default();
        Self { cluster, books }
    }

    fn book(&self, invoice: &str, payment: &str, status: Status) {
        let mut books = self.books.borrow_mut();
        books.insert(payment.to_owned(), (invoice.to_owned(), status));
    }

    /// Calls once. With a permission, the provider books the payment, and the holder reports
    /// `outcome`.
    async fn charge(
        &self,
        invoice: &str,
        payment: &str,
        status: Status,
        outcome: ChargeOutcome,
    ) -> Result<ChargeReason> {
        let send = |_| async move {
            self.book(invoice, payment, status);
            Ok(outcome)
        };
        let charge = bill(invoice, TOTAL).send_window(Duration::from_secs(60));
        let result = self.cluster.client.charge_once(&charge, "app/1", send);
        Ok(result.await?.state.reason())
    }

    async fn charge_card(&self, invoice: &str, payment: &str) -> Result<ChargeReason> {
        let outcome = ChargeOutcome::charged(payment);
        self.charge(invoice, payment, Status::Collected, outcome)
            .await
    }

    async fn debit(&self, invoice: &str, payment: &str) -> Result<ChargeReason> {
        let outcome = ChargeOutcome::pending(payment, THREE_DAYS);
        self.charge(invoice, payment, Status::Running, outcome)
            .await
    }

    /// Pays the invoice, and lets the bank take all of it back.
    async fn pay_and_return(&self, invoice: &str, payment: &str) -> Result<()> {
        self.charge_card(invoice, payment).await?;
        self.book(invoice, payment, Status::Gone);
        let back = format!("back_{payment}");
        self.tell(PaymentNews::returned(invoice, payment, &back, TOTAL))
            .await
    }

    async fn tell(&self, news: PaymentNews) -> Result<()> {
        self.cluster.client.report_payment(news).await?;
        Ok(())
    }

    /// Runs the advised command for this payment, which must leave the invoice with this status.
    fn follow_with(&self, invoice: &str, cue: &str, payment: &str, status: &str) -> Result<()> {
        let line = advised(self.cluster, invoice, cue)?.replace("PAYMENT_ID", payment);
        shell(self.cluster, &line)?.expect(0, &[status])?;
        Ok(())
    }

    /// Lets the application call once more, and checks that the provider has then collected only
    /// this payment for the invoice, and runs no other.
    async fn expect_paid_by(&self, invoice: &str, payment: &str) -> Result<()> {
        let reason = self.charge_card(invoice, &format!("card_{invoice}")).await;
        assert_eq!(reason?, ChargeReason::Paid, "{invoice}");
        let books = self.books.borrow();
        let standing: Vec<_> = books
            .iter()
            .filter(|(_, (of, status))| of == invoice && *status != Status::Gone)
            .map(|(id, (_, status))| (id.as_str(), *status == Status::Collected))
            .collect();
        assert_eq!(standing, [(payment, true)], "{invoice}");
        Ok(())
    }
}

fn expect_words(cluster: &Cluster, invoice: &str, said: &[&str], unsaid: &[&str]) -> Result<()> {
    let story = explain(cluster, invoice)?;
    for words in said {
        ensure!(story.contains(words), "no {words} in: {story}");
    }
    for words in unsaid {
        ensure!(!story.contains(words), "{words} in: {story}");
    }
    Ok(())
}

async fn expect_calm(cluster: &Cluster) -> Result<()> {
    let doctor = billingctl(cluster, "doctor", 0, &["no invoice needs a person"]).await?;
    let is_warning = |line: &str| line.starts_with("warn") && line.contains("DOUBT");
    ensure!(!doctor.lines().any(is_warning), "{doctor}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_debit_with_a_lost_reply_is_never_booked_as_money() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let shop = Shop::new(&cluster);
    for (id, payment) in [("good", "dd_1"), ("bad", "dd_2")] {
        let lost = ChargeOutcome::no_answer("time-out");
        shop.charge(id, payment, Status::Running, lost).await?;
        let said = ["has succeeded, under any key", "--file EXPORT"];
        expect_words(&cluster, id, &said, &["stop"])?;
        shop.follow_with(id, "that is still running", payment, "WAITING")?;
        let said = [payment, "has been pending since", "no further charge"];
        expect_words(&cluster, id, &said, &["retry", "billingd asks"])?;
        assert_eq!(shop.charge_card(id, "card").await?, ChargeReason::Pending);
    }
    expect_calm(&cluster).await?;
    let json = ["\"payment_id\": \"dd_1\"", "\"holders_ended\": true"];
    billingctl(&cluster, "invoice get good -o json", 0, &json).await?;
    billingctl(&cluster, "charge list --waiting", 0, &["dd_1", "dd_2"]).await?;

    shop.book("good", "dd_1", Status::Collected);
    shop.tell(PaymentNews::succeeded("good", "dd_1", None))
        .await?;
    shop.expect_paid_by("good", "dd_1").await?;
    shop.book("bad", "dd_2", Status::Gone);
    let failure = PaymentFailure::new("insufficient_funds");
    shop.tell(PaymentNews::failed("bad", "dd_2", failure))
        .await?;
    let said = ["It is not paid", "pending payment failed (insufficient_"];
    expect_words(&cluster, "bad", &said, &[])?;
    billingctl(&cluster, "invoice retry bad", 0, &["PENDING"]).await?;
    shop.expect_paid_by("bad", "card_bad").await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_pending_payment_that_is_one_too_many_or_unclear_leaves_the_list() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let shop = Shop::new(&cluster);
    let list = "invoice list --needs-person pending_payment";

    shop.charge_card("paid", "card_1").await?;
    shop.debit("two", "dd_1").await?;
    for (id, payment) in [("paid", "dd_2"), ("two", "dd_3")] {
        shop.book(id, payment, Status::Running);
        shop.tell(PaymentNews::pending(id, payment, None)).await?;
        billingctl(&cluster, list, 0, &[id]).await?;
        expect_words(&cluster, id, &["have your provider cancel"], &["retry"])?;
        shop.book(id, payment, Status::Gone);
    }
    follow(&cluster, "paid", "dd_2 is not for this invoice", "PAID")?;
    shop.expect_paid_by("paid", "card_1").await?;
    follow(&cluster, "two", "dd_3 is not for this invoice", "WAITING")?;

    // News without a date says that a failed debit is pending. That may be late.
    for (id, payment) in [("late", "dd_4"), ("again", "dd_5"), ("through", "dd_6")] {
        shop.debit(id, payment).await?;
        let failure = PaymentFailure::new("R01");
        shop.tell(PaymentNews::failed(id, payment, failure)).await?;
        shop.tell(PaymentNews::pending(id, payment, None)).await?;
        billingctl(&cluster, list, 0, &[id]).await?;
        expect_words(&cluster, id, &["cannot tell whether"], &[])?;
    }
    shop.book("late", "dd_4", Status::Gone);
    follow(&cluster, "late", "try of it is scheduled", "PENDING")?;
    billingctl(&cluster, "invoice retry late", 0, &["PENDING"]).await?;
    shop.expect_paid_by("late", "card_late").await?;
    follow(&cluster, "again", "shows that dd_5 is still", "WAITING")?;
    shop.book("through", "dd_6", Status::Collected);
    follow(&cluster, "through", "been returned since", "PAID")?;
    shop.expect_paid_by("through", "dd_6").await?;
    expect_calm(&cluster).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_debit_that_came_back_without_news_is_not_taken_for_a_failure() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let shop = Shop::new(&cluster);
    shop.debit("inv", "dd_1").await?;
    shop.tell(PaymentNews::pending("inv", "dd_2", None)).await?;
    let said = [
        "even if it came back later",
        "record any return or refund",
        "cancelled before it was collected",
    ];
    expect_words(&cluster, "inv", &said, &["or returned"])?;

    let seen = "billingctl charge resolve inv --pending dd_1 --evidence 'it was closed as paid'";
    shell(&cluster, seen)?;
    let cited = "A person saw payment dd_1 still running: \"it was closed as paid\".";
    expect_words(&cluster, "inv", &[cited], &[])?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_cancellation_and_a_transfer_wait_for_a_pending_payment() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let shop = Shop::new(&cluster);
    shop.debit("void", "dd_1").await?;
    billingctl(&cluster, "invoice cancel void --reason void", 3, &[]).await?;
    expect_words(&cluster, "void", &["cancellation waits for its"], &[])?;
    shop.tell(PaymentNews::succeeded("void", "dd_1", None))
        .await?;
    follow(&cluster, "void", "refund 80.00 EUR of", "CANCELLED")?;

    shop.debit("wired", "dd_2").await?;
    let paid = "billingctl invoice paid wired --reference T1 --amount 80.00";
    shell(&cluster, paid)?;
    expect_words(&cluster, "wired", &["cannot stop a pending payment"], &[])?;
    let failure = PaymentFailure::new("cancelled");
    shop.tell(PaymentNews::failed("wired", "dd_2", failure))
        .await?;
    let reason = shop.charge_card("wired", "card").await?;
    assert_eq!(reason, ChargeReason::Paid);
    assert!(!shop.books.borrow().contains_key("card"));
    expect_calm(&cluster).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn returned_money_is_collected_once_whatever_the_provider_does_next() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let shop = Shop::new(&cluster);
    for id in ["owed", "again", "late", "true", "surplus"] {
        shop.pay_and_return(id, &format!("dd_{id}")).await?;
    }
    follow(&cluster, "owed", "agrees to a new charge", "PENDING")?;
    shop.expect_paid_by("owed", "card_owed").await?;

    // The provider has presented the debit again and collected it, and has sent no news.
    shop.book("again", "dd_again", Status::Collected);
    shop.follow_with("again", "does not count here", "dd_again", "FAILED")?;
    expect_words(&cluster, "again", &[], &["invoice retry"])?;
    follow(&cluster, "again", "been returned since", "PAID")?;
    shop.expect_paid_by("again", "dd_again").await?;

    follow(&cluster, "surplus", "agrees to a new charge", "PENDING")?;
    shop.charge_card("surplus", "card_1").await?;
    for id in ["late", "true", "surplus"] {
        let payment = format!("dd_{id}");
        shop.tell(PaymentNews::succeeded(id, &payment, None))
            .await?;
        expect_words(&cluster, id, &["and then reported as succeeded"], &[])?;
    }
    shop.book("true", "dd_true", Status::Collected);
    follow(&cluster, "true", "otherwise confirm it", "PAID")?;
    shop.expect_paid_by("true", "dd_true").await?;
    follow(&cluster, "surplus", "not collected yet", "PAID")?;
    shop.expect_paid_by("surplus", "card_1").await?;
    follow(&cluster, "late", "not collected yet", "FAILED")?;
    follow(&cluster, "late", "agrees to a new charge", "PENDING")?;
    shop.expect_paid_by("late", "card_late").await?;
    expect_calm(&cluster).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_payment_that_has_failed_runs_or_pays_another_invoice_is_not_confirmed() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let shop = Shop::new(&cluster);
    // The application has taken an accepted debit for money.
    for (id, status) in [("failed", Status::Gone), ("runs", Status::Running)] {
        let payment = format!("dd_{id}");
        let outcome = ChargeOutcome::charged(&payment);
        shop.charge(id, &payment, status, outcome).await?;
        let failure = PaymentFailure::new("R01");
        shop.tell(PaymentNews::failed(id, &payment, failure))
            .await?;
        let strike = advised(&cluster, id, "has failed, is still running or")?;
        let struck = shell(&cluster, &strike)?;
        struck.expect(0, &["FAILED", "first look at your provider"])?;
    }
    follow(&cluster, "failed", "agrees to a new charge", "PENDING")?;
    shop.expect_paid_by("failed", "card_failed").await?;
    shop.follow_with("runs", "does not count here", "dd_runs", "FAILED")?;
    shop.book("runs", "dd_runs", Status::Collected);
    follow(&cluster, "runs", "been returned since", "PAID")?;
    shop.expect_paid_by("runs", "dd_runs").await?;

    // The provider has cut two keys to the same text, and repeats its first answer.
    shop.charge_card("first", "pay_1").await?;
    let repeated = ChargeOutcome::charged("pay_1");
    shop.charge("second", "none", Status::Gone, repeated)
        .await?;
    let is_asked = async || Ok(explain(&cluster, "second")?.contains("also recorded on invoice"));
    wait_until("the leader finds the id", TIMEOUT, is_asked).await?;
    follow(&cluster, "second", "and not for this one", "FAILED")?;
    follow(&cluster, "second", "agrees to a new charge", "PENDING")?;
    shop.expect_paid_by("second", "card_second").await?;
    if explain(&cluster, "first")?.contains("also recorded on invoice") {
        follow(&cluster, "first", "otherwise confirm it", "PAID")?;
    }
    shop.expect_paid_by("first", "pay_1").await?;
    expect_calm(&cluster).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_look_up_needs_no_person_until_it_has_ended_three_attempts() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let shop = Shop::new(&cluster);
    let charge = bill("inv", TOTAL).sends_reference();
    let proof = bill("proof", TOTAL).sends_reference();
    for found in [LookUpOutcome::NoPayment, LookUpOutcome::charged("pay_0")] {
        let send = |_| async { Ok(ChargeOutcome::no_answer("time-out")) };
        let look_up = |_| async { Ok(found.clone()) };
        let client = &cluster.client;
        let result = client.charge_once_with_look_up(&proof, "app/1", send, look_up);
        result.await?;
    }
    // The look-up now searches in the wrong place, and so misses the payment of the last attempt.
    let call = async || -> Result<ChargeReason> {
        let send = |_| async { Ok(ChargeOutcome::no_answer("time-out")) };
        let look_up = |_| async { Ok(LookUpOutcome::NoPayment) };
        let client = &cluster.client;
        let result = client.charge_once_with_look_up(&charge, "app/1", send, look_up);
        Ok(result.await?.state.reason())
    };
    assert_eq!(call().await?, ChargeReason::OutcomeUnknown);
    let said = ["under the reference", "no person needs to act"];
    expect_words(&cluster, "inv", &said, &["under the key"])?;
    expect_calm(&cluster).await?;

    let has_failed = async || Ok(call().await? == ChargeReason::NeedsPerson);
    wait_until("three attempts have ended", TIMEOUT, has_failed).await?;
    shop.book("inv", "pay_1", Status::Collected);
    let said = [
        "looked the payment up, and found none",
        "or if you find none",
    ];
    expect_words(&cluster, "inv", &said, &["billingd asked"])?;
    shop.follow_with("inv", "each payment that has succeeded", "pay_1", "REVIEW")?;
    follow(&cluster, "inv", "otherwise confirm it", "PAID")?;
    billingctl(
        &cluster,
        "invoice list --needs-person no_payment_found",
        0,
        &["inv"],
    )
    .await?;
    follow(&cluster, "inv", "or if you find none", "PAID")?;
    shop.expect_paid_by("inv", "pay_1").await?;
    expect_calm(&cluster).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_return_after_a_cancellation_is_given_up_or_collected_without_the_cancelled_part()
-> Result<()> {
    const CANCELLED: i64 = 1_900;
    const KEPT: i64 = TOTAL - CANCELLED;
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let shop = Shop::new(&cluster);
    for (id, payment) in [("void", "dd_1"), ("owed", "dd_2")] {
        shop.charge_card(id, payment).await?;
        shop.tell(PaymentNews::returned(id, payment, "part", CANCELLED))
            .await?;
        cluster.client.cancel_own_invoice(id, "goodwill").await?;
        shop.tell(PaymentNews::returned(id, payment, "rest", KEPT))
            .await?;
        billingctl(
            &cluster,
            "invoice list --needs-person late_return",
            0,
            &[id],
        )
        .await?;
    }
    let give_up = "invoice answer void --return-checked";
    billingctl(&cluster, give_up, 0, &["CANCELLED"]).await?;

    follow(&cluster, "owed", "show 61.00 EUR as owed", "PENDING")?;
    assert_eq!(
        cluster.client.get_own_invoice("owed").await?.due_minor,
        KEPT
    );
    expect_calm(&cluster).await?;
    cluster.stop().await
}
