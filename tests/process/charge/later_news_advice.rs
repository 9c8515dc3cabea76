//! An operator follows billingd's advice to the letter, for what a provider says about a payment
//! later: a second id, a reversal, and news that the ledger cannot place. Each story ends with the
//! money that the provider holds, and with an empty list.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use billing_client::v1::ChargeReason;
use billing_client::{ChargeOutcome, PaymentFailure, PaymentNews};
use billing_testkit::harness::Cluster;
use billing_testkit::harness::application::{Application, Fate, TOTAL, bill};
use billing_testkit::harness::steps::{billingctl, shell, start_cluster};

use crate::charge::own_advice::{advised, explain, follow};

const IS_SAME: &str = "is the same payment as";
const IS_NO_MONEY: &str = "or was never paid";
const IS_REVERSED: &str = "not taken again since";
const IS_CHECKED: &str = "mark the news as checked";

/// Pays the invoice with the payment `pi_ID`.
async fn pay(cluster: &Cluster, id: &str) -> Result<()> {
    let charge = bill(id, TOTAL).send_window(Duration::from_secs(60));
    let send = |_| async { Ok(ChargeOutcome::charged(&format!("pi_{id}"))) };
    let result = cluster.client.charge_once(&charge, "app/1", send).await?;
    ensure!(result.state.reason() == ChargeReason::Paid, "{result:?}");
    Ok(())
}

/// Reports news with the key of the invoice's first attempt.
async fn tell(cluster: &Cluster, id: &str, news: PaymentNews) -> Result<()> {
    let news = news.reference(&format!("local.1.{id}"));
    cluster.client.report_payment(news).await?;
    Ok(())
}

/// Pays the invoice, and reports the success of `ch_ID` for the same attempt.
async fn pay_under_two_ids(cluster: &Cluster, id: &str) -> Result<()> {
    pay(cluster, id).await?;
    let second = PaymentNews::succeeded(id, &format!("ch_{id}"), Some(TOTAL));
    tell(cluster, id, second).await
}

/// Reports that the bank has taken all of `ch_ID` back.
async fn return_second_id(cluster: &Cluster, id: &str) -> Result<()> {
    let news = PaymentNews::returned(id, &format!("ch_{id}"), "dp_1", TOTAL);
    tell(cluster, id, news.at(SystemTime::now())).await
}

/// Runs the advised command with these values for its placeholders.
fn follow_with(cluster: &Cluster, id: &str, cue: &str, values: &[(&str, &str)]) -> Result<()> {
    let mut line = advised(cluster, id, cue)?;
    for (placeholder, value) in values {
        ensure!(line.contains(placeholder), "no {placeholder} in: {line}");
        line = line.replace(placeholder, value);
    }
    shell(cluster, &line)?.expect(0, &[])?;
    Ok(())
}

/// Checks that each view of the invoice gives this cause, and that none names a sum to refund.
async fn expect_question(cluster: &Cluster, id: &str, cause: &str, in_json: &str) -> Result<()> {
    let story = explain(cluster, id)?;
    ensure!(story.contains(cause), "no {cause} in: {story}");
    ensure!(!story.contains("to the customer"), "{story}");
    billingctl(cluster, &format!("invoice get {id}"), 0, &[cause]).await?;
    billingctl(cluster, "invoice list --needs-person", 0, &[id, cause]).await?;
    let json = [in_json, "\"to_refund_minor\": 0"];
    billingctl(cluster, &format!("invoice get {id} -o json"), 0, &json).await?;
    Ok(())
}

/// Returns the sum of the invoice's movements in the period that these flags name.
async fn moved(cluster: &Cluster, id: &str, period: &str) -> Result<i64> {
    let line = format!("invoice movements -o jsonl {period}");
    let mut sum = 0;
    for row in billingctl(cluster, &line, 0, &[]).await?.lines() {
        let row: serde_json::Value = serde_json::from_str(row)?;
        if row["invoice_id"] == id {
            sum += row["amount_minor"].as_i64().context("an amount")?;
        }
    }
    Ok(sum)
}

/// Checks that the books agree with what the provider holds of each invoice, and that no invoice
/// needs a person.
async fn expect_held(cluster: &Cluster, held: &[(&str, i64)]) -> Result<()> {
    for (id, minor) in held {
        assert_eq!(moved(cluster, id, "").await?, *minor, "{id}");
    }
    billingctl(cluster, "doctor", 0, &["no invoice needs a person"]).await?;
    Ok(())
}

/// Retries an invoice whose money has gone back, and lets the application collect it once.
async fn collect_again(cluster: &Cluster, id: &str) -> Result<()> {
    follow(cluster, id, "agrees to a new charge", "PENDING")?;
    let app = Application::default();
    let charge = bill(id, TOTAL).send_window(Duration::from_secs(60));
    let send = |_| async { Ok(ChargeOutcome::charged(&format!("card_{id}"))) };
    cluster.client.charge_once(&charge, "app/1", send).await?;
    app.charge(cluster, id, Fate::Charged).await?;
    ensure!(app.taken(id).is_empty(), "{id} was charged once more");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_advice_for_a_second_id_lets_its_chargeback_count() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    pay_under_two_ids(&cluster, "a").await?;
    expect_question(&cluster, "a", "may be a second id", "SECOND_ID").await?;
    assert_eq!(moved(&cluster, "a", "").await?, TOTAL);
    let story = explain(&cluster, "a")?;
    ensure!(!story.contains("second time") && !story.contains("160.00"));
    follow(&cluster, "a", "  1. ", "PAID")?;
    let shown = billingctl(&cluster, "invoice get a", 0, &["a second id of pi_a"]).await?;
    ensure!(!shown.contains("struck"), "{shown}");

    let joined = "the answer that \"ch_a\" is the same payment as \"pi_a\"";
    billingctl(&cluster, "invoice undo a", 0, &[joined]).await?;
    let action = billingctl(&cluster, "invoice undo a -o name", 0, &[]).await?;
    let undo = format!("invoice undo a --action {}", action.trim());
    billingctl(&cluster, &undo, 0, &["REVIEW"]).await?;
    follow(&cluster, "a", "  1. ", "PAID")?;

    return_second_id(&cluster, "a").await?;
    assert_eq!(moved(&cluster, "a", "").await?, 0);
    collect_again(&cluster, "a").await?;
    expect_held(&cluster, &[("a", TOTAL)]).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_second_id_may_be_no_money_or_a_further_payment_or_lack_its_reference() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    pay_under_two_ids(&cluster, "none").await?;
    follow(&cluster, "none", IS_NO_MONEY, "PAID")?;

    pay_under_two_ids(&cluster, "twice").await?;
    follow(&cluster, "twice", "it is a further payment", "REVIEW")?;
    follow_with(&cluster, "twice", "refund 80.00", &[("TEXT", "re_1")])?;
    let refund = PaymentNews::refunded("twice", "ch_twice", "re_1", TOTAL);
    tell(&cluster, "twice", refund).await?;

    // Without a reference, the second id counts until a person has joined it.
    pay(&cluster, "bare").await?;
    let second = PaymentNews::succeeded("bare", "ch_bare", Some(TOTAL));
    cluster.client.report_payment(second).await?;
    follow(&cluster, "bare", "  1. ", "PAID")?;
    return_second_id(&cluster, "bare").await?;
    collect_again(&cluster, "bare").await?;

    pay(&cluster, "first").await?;
    let returned = PaymentNews::returned("first", "ch_first", "dp_1", TOTAL);
    cluster.client.report_payment(returned).await?;
    expect_question(&cluster, "first", "that other news", "MAY_HAVE_OTHER_ID").await?;
    follow(&cluster, "first", IS_SAME, "FAILED")?;
    collect_again(&cluster, "first").await?;

    let ids = ["none", "twice", "bare", "first"];
    expect_held(&cluster, &ids.map(|id| (id, TOTAL))).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn money_that_goes_back_under_a_struck_id_finds_its_payment() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    for id in ["same", "real", "foreign"] {
        pay_under_two_ids(&cluster, id).await?;
        follow(&cluster, id, IS_NO_MONEY, "PAID")?;
        return_second_id(&cluster, id).await?;
        expect_question(&cluster, id, "has taken money back", "OF_STRUCK_PAYMENT").await?;
    }
    follow(&cluster, "same", IS_SAME, "FAILED")?;
    collect_again(&cluster, "same").await?;
    follow(&cluster, "real", "was collected for this invoice", "REVIEW")?;
    follow(&cluster, "real", "it is a further payment", "PAID")?;
    follow(&cluster, "foreign", "no money of this invoice", "PAID")?;
    let ids = ["same", "real", "foreign"];
    expect_held(&cluster, &ids.map(|id| (id, TOTAL))).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn an_unclear_reversal_and_a_failed_refund_end_as_the_provider_shows_them() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    for id in ["won", "lost"] {
        let payment = format!("pi_{id}");
        pay(&cluster, id).await?;
        let returned = PaymentNews::returned(id, &payment, "dp_1", TOTAL);
        tell(&cluster, id, returned).await?;
        tell(&cluster, id, PaymentNews::reversed(id, &payment, "dp_1")).await?;
        expect_question(&cluster, id, "may have been reversed", "UNCLEAR_REVERSAL").await?;
    }
    follow(&cluster, "won", IS_REVERSED, "PAID")?;
    follow(&cluster, "lost", "say that it stands", "FAILED")?;
    collect_again(&cluster, "lost").await?;

    let now = SystemTime::now();
    pay(&cluster, "gift").await?;
    let refund = PaymentNews::refunded("gift", "pi_gift", "re_1", 3_000);
    tell(&cluster, "gift", refund.at(now - Duration::from_secs(1))).await?;
    let failure = PaymentNews::reversed("gift", "pi_gift", "re_1");
    tell(&cluster, "gift", failure.at(now)).await?;
    let values = [("AMOUNT", "30.00"), ("TEXT", "re_2")];
    follow_with(&cluster, "gift", "refund it again", &values)?;
    follow(&cluster, "gift", "once that is recorded", "PAID")?;
    let again = PaymentNews::refunded("gift", "pi_gift", "re_2", 3_000);
    tell(&cluster, "gift", again).await?;

    expect_held(
        &cluster,
        &[("won", TOTAL), ("lost", TOTAL), ("gift", 5_000)],
    )
    .await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_typed_refund_and_its_news_count_once() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    for (id, typed) in [("told", "re_1"), ("worded", "sent-back")] {
        pay(&cluster, id).await?;
        let transfer = format!("invoice paid {id} --reference bank-{id} --amount 20.00");
        billingctl(&cluster, &transfer, 0, &["REVIEW", "TEXT is the"]).await?;
        // The operator has refunded at the provider, although the advice names the transfer.
        let payment = format!("pi_{id}");
        let now = jiff::Timestamp::now().to_string();
        let values = [
            ("PAYMENT_ID", &*payment),
            ("AMOUNT", "20.00"),
            ("TIME", &now),
            ("TEXT", typed),
        ];
        follow_with(&cluster, id, "do not refund it again", &values)?;
        let news = PaymentNews::refunded(id, &payment, "re_1", 2_000);
        tell(&cluster, id, news.at(SystemTime::now())).await?;
    }
    expect_question(&cluster, "worded", "typed by a person", "MAY_REPEAT_NEWS").await?;
    follow(&cluster, "worded", "is the same money as", "PAID")?;
    expect_held(&cluster, &[("told", TOTAL), ("worded", TOTAL)]).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_typed_return_counts_once_and_two_equal_refunds_count_twice() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    pay(&cluster, "back").await?;
    let typed = "invoice returned back --reference chargeback --amount 80.00";
    for _ in 0..2 {
        billingctl(&cluster, typed, 0, &["FAILED"]).await?;
    }
    let news = PaymentNews::returned("back", "pi_back", "dp_1", TOTAL);
    tell(&cluster, "back", news).await?;
    follow(&cluster, "back", "is the same money as", "FAILED")?;
    collect_again(&cluster, "back").await?;

    pay(&cluster, "two").await?;
    let typed = "invoice refunded two --reference bank-1 --amount 10.00";
    billingctl(&cluster, typed, 0, &["PAID"]).await?;
    let news = PaymentNews::refunded("two", "pi_two", "re_1", 1_000);
    tell(&cluster, "two", news).await?;
    follow(&cluster, "two", "both have gone back", "PAID")?;
    expect_held(&cluster, &[("back", TOTAL), ("two", 6_000)]).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn news_that_is_not_recorded_is_typed_in_and_checked() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    // The provider gives the return, and then its reversal, the id of their payment.
    pay(&cluster, "back").await?;
    let news = PaymentNews::returned("back", "pi_back", "pi_back", TOTAL);
    tell(&cluster, "back", news).await?;
    expect_question(&cluster, "back", "could not record", "UNRECORDED_NEWS").await?;
    let values = [("AMOUNT", "80.00"), ("RETURN_ID", "pi_back-2")];
    follow_with(&cluster, "back", "record what is missing", &values)?;
    follow(&cluster, "back", IS_CHECKED, "FAILED")?;
    let won = PaymentNews::reversed("back", "pi_back", "pi_back");
    tell(&cluster, "back", won).await?;
    follow(&cluster, "back", IS_REVERSED, "PAID")?;
    follow(&cluster, "back", IS_CHECKED, "PAID")?;

    for (id, true_minor) in [("more", 5_000), ("less", 2_000)] {
        pay(&cluster, id).await?;
        for minor in [3_000, true_minor] {
            let news = PaymentNews::refunded(id, &format!("pi_{id}"), "re_1", minor);
            tell(&cluster, id, news).await?;
        }
    }
    let values = [("AMOUNT", "20.00"), ("REFUND_ID", "re_1-2")];
    follow_with(&cluster, "more", "record what is missing", &values)?;
    follow(&cluster, "more", IS_CHECKED, "PAID")?;
    let record = advised(&cluster, "less", "record its true amount")?;
    follow(&cluster, "less", "with a lower amount", "PAID")?;
    let record = record.replace("AMOUNT", "20.00");
    shell(&cluster, &record.replace("REFUND_ID", "re_1-3"))?.expect(0, &["PAID"])?;

    // An overpayment gets no refund before the news is checked.
    pay(&cluster, "over").await?;
    let transfer = "invoice paid over --reference bank-1 --amount 20.00";
    billingctl(&cluster, transfer, 0, &["REVIEW"]).await?;
    let news = PaymentNews::refunded("over", "pi_over", "pi_over", 2_000);
    tell(&cluster, "over", news).await?;
    expect_question(&cluster, "over", "could not record", "UNRECORDED_NEWS").await?;
    let values = [("AMOUNT", "20.00"), ("REFUND_ID", "pi_over-2")];
    follow_with(&cluster, "over", "record what is missing", &values)?;
    follow(&cluster, "over", IS_CHECKED, "PAID")?;

    let held = [
        ("back", TOTAL),
        ("more", 3_000),
        ("less", 6_000),
        ("over", TOTAL),
    ];
    expect_held(&cluster, &held).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_typed_return_ends_with_the_win_of_its_twin() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let now = SystemTime::now();
    for (id, cue) in [("same", "is the same money as"), ("won", IS_REVERSED)] {
        let payment = format!("pi_{id}");
        pay(&cluster, id).await?;
        let typed = format!("invoice returned {id} --reference mail --amount 80.00");
        billingctl(&cluster, &typed, 0, &["FAILED"]).await?;
        let returned = PaymentNews::returned(id, &payment, "dp_1", TOTAL);
        tell(&cluster, id, returned.at(now - Duration::from_secs(1))).await?;
        let won = PaymentNews::reversed(id, &payment, "dp_1");
        tell(&cluster, id, won.at(now)).await?;
        follow(&cluster, id, cue, "PAID")?;
    }
    expect_held(&cluster, &[("same", TOTAL), ("won", TOTAL)]).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_chargeback_of_a_moved_payment_reaches_its_invoice() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let charge = bill("right", TOTAL).send_window(Duration::from_secs(60));
    let send = |_| async { Ok(ChargeOutcome::not_sent("no card")) };
    cluster.client.charge_once(&charge, "app/1", send).await?;
    pay_under_two_ids(&cluster, "a").await?;
    follow(&cluster, "a", IS_NO_MONEY, "PAID")?;
    let moved = "invoice paid right --reference ch_a --amount 80.00";
    billingctl(&cluster, moved, 0, &["PAID"]).await?;

    return_second_id(&cluster, "a").await?;
    let values = [
        ("OTHER_INVOICE", "right"),
        ("PAYMENT_ID", "ch_a"),
        ("AMOUNT", "80.00"),
    ];
    follow_with(&cluster, "a", "another invoice counts", &values)?;
    follow(&cluster, "a", "no money of this invoice", "PAID")?;
    collect_again(&cluster, "right").await?;
    expect_held(&cluster, &[("a", TOTAL), ("right", TOTAL)]).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_win_without_news_is_advised_before_the_retry() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    pay(&cluster, "a").await?;
    let returned = PaymentNews::returned("a", "pi_a", "dp_1", TOTAL);
    tell(&cluster, "a", returned).await?;
    let first = advised(&cluster, "a", "  1. ")?;
    assert_eq!(first, "billingctl invoice answer a --reversed dp_1");
    follow(&cluster, "a", "won dispute", "PAID")?;
    expect_held(&cluster, &[("a", TOTAL)]).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn early_news_needs_a_person_only_with_our_reference() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let app = Application::default();
    let seen = "charge resolve checkout --pending dd_1";
    billingctl(&cluster, seen, 1, &["is not known", "--even-if-unknown"]).await?;
    let meant = format!("{seen} --even-if-unknown");
    billingctl(&cluster, &meant, 0, &["the ledger lacks invoice checkout"]).await?;
    let refund = PaymentNews::refunded("old", "pay_old", "re_1", 3_000).at(SystemTime::now());
    cluster.client.report_payment(refund).await?;
    expect_held(&cluster, &[("checkout", 0), ("old", 0)]).await?;
    billingctl(&cluster, "invoice list", 0, &["no invoice matches"]).await?;
    for (id, reason) in [
        ("checkout", ChargeReason::Pending),
        ("old", ChargeReason::Paid),
    ] {
        let state = app.charge(&cluster, id, Fate::Charged).await?;
        assert_eq!(state.reason(), reason);
    }
    assert_eq!(moved(&cluster, "old", "--from yesterday").await?, -3_000);
    let note = ["from before billingd"];
    billingctl(&cluster, "invoice movements --from yesterday", 0, &note).await?;
    let recent = "invoice list --payment-since yesterday";
    billingctl(&cluster, recent, 0, &["no invoice matches"]).await?;

    for id in ["lost", "void"] {
        let failure = PaymentFailure::new("R01");
        tell(
            &cluster,
            id,
            PaymentNews::failed(id, &format!("dd_{id}"), failure),
        )
        .await?;
        let cause = [id, "a restore may have lost"];
        billingctl(&cluster, "invoice list --needs-person -o json", 0, &cause).await?;
        ensure!(explain(&cluster, id)?.contains("let the application repeat its call"));
    }
    app.charge(&cluster, "lost", Fate::Charged).await?;
    follow(&cluster, "void", "the debt was given up", "CANCELLED")?;
    let file = "printf '%s\\n' invoice_id,customer_id,amount_minor,currency void,cus-1,8000,EUR";
    shell(&cluster, &format!("{file} | billingctl invoice submit -"))?;
    billingctl(&cluster, "invoice get void", 0, &["CANCELLED"]).await?;
    assert_eq!(app.amounts(), [TOTAL]);
    expect_held(&cluster, &[("lost", TOTAL), ("void", 0), ("old", 5_000)]).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_that_a_person_finds_later_counts_in_its_own_month() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let app = Application::default();
    app.charge(&cluster, "found", Fate::ReplyLost).await?;
    let resolve = "charge resolve found --charged pay_0 --evidence dashboard --date";
    let future = format!("{resolve} 2999-01-01");
    billingctl(&cluster, &future, 1, &["--date is in the future"]).await?;
    let dated = format!("{resolve} 2025-12-31 --time-zone Europe/Berlin");
    billingctl(&cluster, &dated, 0, &["PAID"]).await?;
    assert_eq!(moved(&cluster, "found", "--month 2025-12").await?, TOTAL);
    assert_eq!(moved(&cluster, "found", "--from 2026-01").await?, 0);
    cluster.stop().await
}
