//! An operator reads the one sum of an application's invoice, and follows the advice about it.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use billing_client::v1::ChargeReason;
use billing_client::{ChargeOutcome, OwnCharge, OwnEntry, PaymentNews};
use billing_testkit::harness::Cluster;
use billing_testkit::harness::steps::{billingctl, shell, start_cluster};

use crate::charge::own_advice::{advised, explain, follow};

const DAY: Duration = Duration::from_hours(24);

fn version(number: u64, total_minor: i64) -> OwnCharge {
    OwnCharge::new("inv", total_minor, "EUR", "cus-1").version(number)
}

/// Returns the amount that the permission has, or the reason why there is none.
async fn charge(
    cluster: &Cluster,
    charge: &OwnCharge,
    outcome: ChargeOutcome,
) -> Result<Result<i64, ChargeReason>> {
    let mut permitted = None;
    let send = |permission: billing_client::Permission| {
        permitted = Some(permission.amount_minor());
        async move { Ok(outcome) }
    };
    let result = cluster.client.charge_once(charge, "app/1", send).await?;
    Ok(permitted.ok_or(result.state.reason()))
}

async fn charge_card(cluster: &Cluster, bill: &OwnCharge) -> Result<Result<i64, ChargeReason>> {
    charge(cluster, bill, ChargeOutcome::charged("card_1")).await
}

/// Begins the debit `pay_1` of 49.00.
async fn begin_debit(cluster: &Cluster) -> Result<()> {
    let pending = ChargeOutcome::pending("pay_1", 3 * DAY);
    assert_eq!(
        charge(cluster, &version(1, 4_900), pending).await?,
        Ok(4_900)
    );
    Ok(())
}

/// Reports news of this many days ago.
async fn tell(cluster: &Cluster, days_ago: u32, news: PaymentNews) -> Result<()> {
    let news = news.at(SystemTime::now() - days_ago * DAY);
    cluster.client.report_payment(news).await?;
    Ok(())
}

fn succeeded() -> PaymentNews {
    PaymentNews::succeeded("inv", "pay_1", Some(4_900))
}

/// Checks the paragraph of `invoice explain` that has the sum.
fn expect_sum(cluster: &Cluster, wanted: &[&str]) -> Result<()> {
    let story = explain(cluster, "inv")?;
    let sum = story.split("\n\n").nth(1).context("a second paragraph")?;
    let lines: Vec<_> = sum
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .map(|line| line.replace(" EUR", ""))
        .collect();
    assert_eq!(lines, wanted);
    Ok(())
}

async fn expect_unlisted(cluster: &Cluster) -> Result<()> {
    ensure!(!cluster.client.get_own_invoice("inv").await?.needs_person);
    Ok(())
}

/// Follows the advice to refund, which must begin with these words.
fn refund(cluster: &Cluster, words: &str, status: &str) -> Result<()> {
    let line = advised(cluster, "inv", words)?.replace("TEXT", "re_9");
    shell(cluster, &line)?.expect(0, &[status]).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refunded_debit_that_comes_back_is_listed_and_can_be_collected() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    begin_debit(&cluster).await?;
    cluster
        .client
        .cancel_own_invoice("inv", "withdrawn")
        .await?;
    tell(&cluster, 0, succeeded()).await?;
    let warning = ["probably a bank debit", "lose the money twice"];
    billingctl(&cluster, "invoice explain inv", 0, &warning).await?;
    refund(&cluster, "refund 49.00 EUR of pay_1", "CANCELLED")?;
    expect_unlisted(&cluster).await?;

    // Within one second, the dates cannot tell that the return has come after the refund.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let returned = PaymentNews::returned("inv", "pay_1", "ret_1", 4_900);
    tell(&cluster, 0, returned).await?;
    let list = "invoice list --needs-person late_return";
    billingctl(&cluster, list, 0, &["49.00 EUR are neither paid"]).await?;
    let sum = [
        "total 49.00",
        "given up -49.00",
        "payments -49.00",
        "returns 49.00",
        "refunds 49.00",
        "open 49.00",
    ];
    expect_sum(&cluster, &sum)?;
    follow(&cluster, "inv", "show 49.00 EUR as owed", "PENDING")?;
    assert_eq!(charge_card(&cluster, &version(1, 4_900)).await?, Ok(4_900));
    expect_unlisted(&cluster).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_advice_to_refund_counts_a_fee_and_names_the_transfer() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    begin_debit(&cluster).await?;
    let raised = charge_card(&cluster, &version(2, 5_400)).await?;
    assert_eq!(raised, Err(ChargeReason::Pending));
    let transfer = OwnEntry::new("bank-1", 5_400, "EUR");
    cluster.client.record_own_transfer("inv", transfer).await?;
    tell(&cluster, 0, succeeded()).await?;
    let sum = [
        "total 54.00",
        "payments -49.00",
        "transfers -54.00",
        "open, to refund -49.00",
    ];
    expect_sum(&cluster, &sum)?;
    refund(&cluster, "refund 49.00 EUR of bank-1", "PAID")?;
    expect_unlisted(&cluster).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn goodwill_hides_no_later_overpayment() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    begin_debit(&cluster).await?;
    tell(&cluster, 20, succeeded()).await?;
    let goodwill = PaymentNews::refunded("inv", "pay_1", "re_1", 2_000);
    tell(&cluster, 10, goodwill).await?;
    expect_unlisted(&cluster).await?;
    let transfer = OwnEntry::new("bank-1", 2_000, "EUR");
    cluster.client.record_own_transfer("inv", transfer).await?;
    // The transfer has no date, so it may have come before the refund.
    let sum = [
        "total 49.00",
        "goodwill in question",
        "payments -49.00",
        "transfers -20.00",
        "refunds 20.00",
        "open in question",
    ];
    expect_sum(&cluster, &sum)?;
    follow(&cluster, "inv", "was a gift, which", "REVIEW")?;
    let sum = [
        "total 49.00",
        "goodwill -20.00",
        "payments -49.00",
        "transfers -20.00",
        "refunds 20.00",
        "open, to refund -20.00",
    ];
    expect_sum(&cluster, &sum)?;
    let why = "only 29.00 EUR are owed, because 20.00 EUR were refunded as goodwill";
    billingctl(&cluster, "invoice explain inv", 0, &[why]).await?;
    refund(&cluster, "refund 20.00 EUR of bank-1", "REVIEW")?;
    follow(&cluster, "inv", "both have gone back", "PAID")?;
    expect_unlisted(&cluster).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_after_a_requeue_waits_for_a_person() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let client = &cluster.client;
    let declined = ChargeOutcome::DeclinedForGood {
        code: "stolen_card".to_owned(),
    };
    assert_eq!(
        charge(&cluster, &version(1, 4_900), declined).await?,
        Ok(4_900)
    );
    client.cancel_own_invoice("inv", "job 7").await?;
    billingctl(&cluster, "invoice requeue inv --reason slip", 0, &[]).await?;

    client.cancel_own_invoice("inv", "job 7").await?;
    billingctl(&cluster, "invoice explain inv", 0, &["late repeat"]).await?;
    expect_sum(&cluster, &["total 49.00", "open 49.00"])?;
    follow(&cluster, "inv", "show 49.00 EUR as owed", "PENDING")?;
    assert_eq!(client.get_own_invoice("inv").await?.due_minor, 4_900);

    client.cancel_own_invoice("inv", "job 8").await?;
    follow(&cluster, "inv", "otherwise give it up", "CANCELLED")?;
    expect_sum(&cluster, &["total 49.00", "given up -49.00", "open 0.00"])?;
    expect_unlisted(&cluster).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fee_on_a_paid_invoice_is_given_up_or_made_due_by_its_amount() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    assert_eq!(charge_card(&cluster, &version(1, 4_900)).await?, Ok(4_900));
    let raised = version(2, 5_400);
    assert_eq!(
        charge_card(&cluster, &raised).await?,
        Err(ChargeReason::Paid)
    );
    let json = ["\"sum\": {", "\"uncollected_minor\": 500"];
    billingctl(&cluster, "invoice explain inv -o json", 0, &json).await?;

    let reopen = "invoice requeue inv --reason fee --amount";
    for (line, code, words) in [
        ("invoice answer inv --give-up 4.00", 1, "must be 5.00 EUR"),
        (&format!("{reopen} 6.00"), 1, "at most 5.00 EUR"),
        (&format!("{reopen} 3.00 --dry-run"), 0, "nothing changed"),
        (
            "invoice requeue --unpaid --reason fee --amount 3.00",
            2,
            "--amount",
        ),
        (
            "invoice requeue --status PAID --reason fee --dry-run",
            1,
            "another id",
        ),
        ("invoice answer inv --give-up 5.00", 0, "PAID"),
        ("invoice answer inv --give-up 5.00", 0, "PAID"),
        ("invoice get inv", 0, "the decision to give up 5.00 EUR"),
    ] {
        shell(&cluster, &format!("billingctl {line} 2>&1"))?.expect(code, &[words])?;
    }
    expect_unlisted(&cluster).await?;

    let waiver = billingctl(&cluster, "invoice undo inv -o name", 0, &[]).await?;
    let undo = format!("billingctl invoice undo inv --action {}", waiver.trim());
    shell(&cluster, &undo)?.expect(0, &["PAID", "--give-up 5.00"])?;
    let part = advised(&cluster, "inv", "only for a part")?.replace("AMOUNT", "3.00");
    shell(&cluster, &part)?.expect(0, &["PENDING"])?;
    let sum = [
        "total 54.00",
        "given up -2.00",
        "payments -49.00",
        "open 3.00",
    ];
    expect_sum(&cluster, &sum)?;
    assert_eq!(cluster.client.get_own_invoice("inv").await?.due_minor, 300);
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_who_reports_a_debit_after_its_webhook_gives_no_fee_up() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    begin_debit(&cluster).await?;
    let raised = charge_card(&cluster, &version(2, 5_400)).await?;
    assert_eq!(raised, Err(ChargeReason::Pending));
    tell(&cluster, 0, succeeded()).await?;
    let report = "billingctl charge resolve inv --charged pay_1 --evidence dashboard 2>&1";
    shell(&cluster, report)?.expect(0, &["PAID"])?;
    expect_sum(&cluster, &["total 54.00", "payments -49.00", "open 5.00"])?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_credit_note_or_a_plain_requeue_answers_an_open_sum() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    assert_eq!(charge_card(&cluster, &version(1, 4_900)).await?, Ok(4_900));
    let raised = version(2, 5_400);
    assert_eq!(
        charge_card(&cluster, &raised).await?,
        Err(ChargeReason::Paid)
    );
    let credit = "invoice credit inv --reference CN-1 --amount 2.00";
    billingctl(&cluster, credit, 0, &["PAID", "3.00 EUR"]).await?;
    billingctl(
        &cluster,
        "invoice requeue inv --reason fee",
        0,
        &["PENDING"],
    )
    .await?;
    let second = ChargeOutcome::charged("card_2");
    let rest = raised.amount_minor(300);
    assert_eq!(charge(&cluster, &rest, second).await?, Ok(300));
    expect_unlisted(&cluster).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn another_customer_is_answered_before_any_refund() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    begin_debit(&cluster).await?;
    let moved = OwnCharge::new("inv", 4_900, "EUR", "cus-2").version(2);
    assert!(charge_card(&cluster, &moved).await?.is_err());
    let running = ["customer cus-2 owes 49.00 EUR", "have your provider cancel"];
    billingctl(&cluster, "invoice explain inv", 0, &running).await?;

    let transfer = OwnEntry::new("bank-1", 1_000, "EUR");
    cluster.client.record_own_transfer("inv", transfer).await?;
    tell(&cluster, 0, succeeded()).await?;
    let story = explain(&cluster, "inv")?;
    ensure!(!story.contains("refund 10.00") && story.contains("in question"));
    follow(&cluster, "inv", "leave the money where it is", "REVIEW")?;
    refund(&cluster, "refund 10.00 EUR of bank-1", "PAID")?;
    expect_unlisted(&cluster).await?;
    cluster.stop().await
}
