//! News and a person's entries reach the same rules through the real programs.

use anyhow::{Result, ensure};
use billing_client::v1::{ChargeReason, RefundPurpose};
use billing_client::{ChargeOutcome, OwnCharge, OwnEntry, PaymentNews};
use billing_testkit::harness::application::{Fate, TOTAL, bill};

use crate::office::{Office, ctl};

/// Starts a node, and pays these invoices with `pay_0`, `pay_1` and so on.
async fn with_paid(ids: &[&str]) -> Result<Office> {
    let test = Office::start().await?;
    for id in ids {
        test.app.charge(&test.cluster, id, Fate::Charged).await?;
    }
    Ok(test)
}

async fn is_listed(test: &Office, id: &str) -> Result<bool> {
    Ok(test.cluster.client.get_own_invoice(id).await?.needs_person)
}

#[tokio::test]
async fn a_return_under_another_invoices_id_lists_both() -> Result<()> {
    let test = with_paid(&["a", "b", "c", "d"]).await?;
    let by_payment = PaymentNews::returned("b", "pay_0", "dp_1", TOTAL);
    let by_reference = PaymentNews::returned("d", "ch_9", "dp_2", TOTAL).reference("local.1.c");
    for news in [by_payment, by_reference] {
        test.cluster.client.report_payment(news).await?;
    }
    for (id, other) in [("a", "b"), ("b", "a"), ("c", "d"), ("d", "c")] {
        ensure!(is_listed(&test, id).await?, "{id} is not listed");
        let names_other = format!("invoice {other}");
        ctl(&test, &format!("invoice explain {id}"), 0, &[&names_other])?;
    }
    ctl(&test, "invoice answer a --news-checked pay_0", 0, &[])?;
    ensure!(!is_listed(&test, "a").await?);
    Ok(())
}

#[tokio::test]
async fn a_long_payment_id_is_valid_in_news() -> Result<()> {
    let test = Office::start().await?;
    let client = &test.cluster.client;
    let id = "p".repeat(600);
    let send = |_| async { Ok(ChargeOutcome::charged(&id)) };
    client.charge_once(&bill("a", TOTAL), "app/1", send).await?;
    let returned = PaymentNews::returned("a", &id, &"r".repeat(600), TOTAL);
    client.report_payment(returned).await?;
    let invoice = client.get_own_invoice("a").await?;
    assert_eq!((invoice.returned_minor, invoice.due_minor), (TOTAL, TOTAL));
    Ok(())
}

#[tokio::test]
async fn another_payer_is_never_told_paid() -> Result<()> {
    let test = Office::start().await?;
    let client = &test.cluster.client;
    let send = |_| async { Ok(ChargeOutcome::charged("pay_1")) };
    let paid = client
        .charge_once(&OwnCharge::new("a", TOTAL, "EUR", "ana"), "app/1", send)
        .await?;
    assert_eq!(paid.state.reason(), ChargeReason::Paid);
    for (currency, customer) in [("EUR", "ben"), ("USD", "ana")] {
        let other = OwnCharge::new("a", TOTAL, currency, customer).version(2);
        let send = |_| async { unreachable!("a paid invoice permits no charge") };
        let result = client.charge_once(&other, "app/2", send).await;
        let reason = result.map(|result| result.state.reason());
        ensure!(reason.is_err(), "{currency} {customer}: {reason:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_refunds_purpose_counts_from_news_and_from_a_person() -> Result<()> {
    let test = with_paid(&["a", "b", "c"]).await?;
    let client = &test.cluster.client;
    let refund = |id, payment| PaymentNews::refunded(id, payment, &format!("re_{id}"), 900);
    client.report_payment(refund("a", "pay_0")).await?;
    client
        .report_payment(refund("b", "pay_1").purpose(RefundPurpose::Overpayment))
        .await?;
    let typed = "invoice refunded c --payment pay_2 --reference re_c --amount 9.00";
    ctl(&test, &format!("{typed} --purpose overpayment"), 0, &[])?;
    for (id, is_open) in [("a", false), ("b", true), ("c", true)] {
        assert_eq!(is_listed(&test, id).await?, is_open, "{id}");
    }
    Ok(())
}

#[tokio::test]
async fn charged_keeps_no_excess_and_can_be_undone() -> Result<()> {
    let test = Office::start().await?;
    let client = &test.cluster.client;
    for id in ["a", "b"] {
        test.app.charge(&test.cluster, id, Fate::ReplyLost).await?;
    }
    for _ in 0..2 {
        let resolve = "charge resolve a --charged pay_0 --amount 89.00 --evidence dashboard";
        ctl(&test, resolve, 0, &["REVIEW"])?;
    }
    ctl(&test, "invoice answer a --stands pay_0", 0, &["REVIEW"])?;
    ctl(
        &test,
        "invoice answer a --keep pay_0 4.00",
        1,
        &["must be 9.00 EUR"],
    )?;
    ctl(&test, "invoice answer a --keep pay_0 9.00", 0, &["PAID"])?;

    ctl(
        &test,
        "charge resolve b --charged typo --evidence dashboard",
        0,
        &["PAID"],
    )?;
    let action = ctl(&test, "invoice undo b -o name", 0, &[])?;
    ctl(
        &test,
        &format!("invoice undo b --action {} --yes", action.trim()),
        0,
        &["PAID -> REVIEW", "was permitted to charge"],
    )?;
    assert_eq!(client.get_own_invoice("b").await?.paid_minor, 0);
    ctl(
        &test,
        "charge resolve b --charged pay_1 --evidence dashboard",
        0,
        &["PAID"],
    )?;
    Ok(())
}

#[tokio::test]
async fn a_person_names_the_part_of_a_refund_that_was_a_gift() -> Result<()> {
    let test = with_paid(&["a"]).await?;
    let client = &test.cluster.client;
    client
        .report_payment(PaymentNews::refunded("a", "pay_0", "re_1", 2_900))
        .await?;
    client
        .record_own_credit_note("a", OwnEntry::new("note", 2_000, "EUR"))
        .await?;
    ctl(&test, "invoice explain a", 0, &["--part-gift re_1 AMOUNT"])?;
    ctl(&test, "invoice answer a --part-gift re_1 13.00", 0, &[])?;
    assert_eq!(client.get_own_invoice("a").await?.to_refund_minor, 400);
    Ok(())
}
