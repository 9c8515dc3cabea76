//! The two questions about a row: it has risen, or it may replace a row that is paid and void.

use anyhow::{Context, Result};
use billing_client::v1::{self, EntryKind};
use billing_testkit::harness::steps::billingctl;

use super::balances::{COLUMNS, DECLINED, JOURNAL, open_shop};
use super::shop::{Billing, Shop};

const VISA: &str = "pm_card_visa";
const RECONCILE: &str = "reconcile --since 1d --wait 0s --source billing.toml";
const ADD_FEE: &str = "UPDATE invoices SET cents = 8500, card = 'pm_card_visa'";

#[tokio::test]
#[ignore = "long"]
async fn a_late_fee_is_charged_after_one_answer() -> Result<()> {
    for has_columns in [false, true] {
        let shop = Shop::sqlite()?;
        open_shop(&shop, &[DECLINED]).await?;
        if has_columns {
            shop.write_config(COLUMNS)?;
        }
        let billing = Billing::start(&shop).await?;
        billing.charge_all(0, &["declined=1"]).await?;
        shop.sql(ADD_FEE).await?;
        billing.charge_all(1, &["has risen to 85.00 EUR"]).await?;
        assert_eq!(billing.statuses("1").await?, "Review");
        let other = ["invoice", "answer", "1", "--amount", "84.00"];
        let refused = billing.cluster.billingctl(&other).await?;
        assert!(
            refused.stderr.contains("must be 85.00 EUR"),
            "{}",
            refused.stderr
        );

        billing.operator("invoice answer 1 --amount 85.00").await?;
        billing.operator("invoice retry 1").await?;
        billing.charge_all(0, &["charged=1 "]).await?;
        assert_eq!(billing.charges().await?, "1:8500");
        assert_eq!(shop.count("cents = 0 OR status = 'paid'").await?, 1);
        billing.run(RECONCILE, 0, &[]).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_file_accepts_a_fee_up_to_its_limit() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[DECLINED, DECLINED]).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["declined=2"]).await?;
    shop.edit_mapping("owed = ", "accept_rise_up_to = ['5.00 EUR']\nowed = ")?;
    shop.sql("UPDATE invoices SET cents = 8499 + id").await?;
    billing.charge_all(1, &["has risen to 85.01 EUR"]).await?;
    assert_eq!(billing.statuses("1 2").await?, "Pending Review");

    shop.sql("UPDATE invoices SET cents = 8000 WHERE id = 2")
        .await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.statuses("1 2").await?, "Pending Pending");
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_fee_that_was_paid_by_transfer_is_not_to_be_refunded() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[DECLINED]).await?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["declined=1"]).await?;
    shop.sql(ADD_FEE).await?;
    billing.charge_all(1, &["has risen"]).await?;
    billing
        .record("1", EntryKind::Transfer, "wire", 8500)
        .await?;
    shop.sql(
        "UPDATE invoices SET cents = 0;
        INSERT INTO journal VALUES (1, 8500, 'wire', NULL)",
    )
    .await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.statuses("1").await?, "Review");
    billing.operator("invoice answer 1 --amount 85.00").await?;
    billing.charge_all(0, &[]).await?;
    assert_eq!(billing.statuses("1").await?, "Paid");
    assert_eq!(shop.sql(JOURNAL).await?, "1:8500");
    Ok(())
}

/// Pays row 1, gives it this status, and adds row 2 with this amount.
async fn reissue<'a>(shop: &'a Shop, status: &str, cents: u32) -> Result<Billing<'a>> {
    let billing = Billing::start(shop).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    shop.sql(&format!(
        "UPDATE invoices SET status = '{status}', cents = 8000;
        INSERT INTO invoices (id, cents) VALUES (2, {cents})"
    ))
    .await?;
    Ok(billing)
}

#[tokio::test]
#[ignore = "long"]
async fn a_copy_waits_for_the_answer_about_its_void_row() -> Result<()> {
    for (has_columns, cents, answer, statuses, charges) in [
        (false, 8000, "--move-to 2", "Cancelled Paid", "1:8000"),
        (
            false,
            9000,
            "--move-to 2",
            "Cancelled Paid",
            "1:8000 2:1000",
        ),
        (true, 9000, "--move-to 2", "Cancelled Paid", "1:8000 2:1000"),
        (false, 8000, "--refund", "Review+8000 Paid", "1:8000 2:8000"),
        (true, 8000, "--archived", "Paid Paid", "1:8000 2:8000"),
    ] {
        let shop = Shop::sqlite()?;
        open_shop(&shop, &[VISA]).await?;
        if has_columns {
            shop.write_config(COLUMNS)?;
        }
        let billing = reissue(&shop, "void", cents).await?;
        billing
            .charge_all(1, &["may replace the row \"1\""])
            .await?;
        assert_eq!(billing.statuses("1 2").await?, "Paid Review");
        billing.run(RECONCILE, 1, &["but the row is void"]).await?;

        billing
            .operator(&format!("invoice answer 1 {answer}"))
            .await?;
        billing.charge_all(0, &[]).await?;
        assert_eq!(billing.statuses("1 2").await?, statuses, "{answer}");
        assert_eq!(billing.charges().await?, charges, "{answer}");
        let is_booked = "id = 2 AND (cents = 0 OR status = 'paid')";
        assert_eq!(shop.count(is_booked).await?, 1, "{answer}");
        let code = i32::from(answer == "--refund");
        billing.run(RECONCILE, code, &[]).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn a_copy_waits_while_the_transfer_of_its_void_row_is_struck() -> Result<()> {
    const STRIKE: &str = "charge strike 1 --reference wire --evidence slip";
    for (was_paid, charges) in [(true, ""), (false, "2:8000")] {
        let shop = Shop::sqlite()?;
        open_shop(&shop, &[DECLINED]).await?;
        let billing = Billing::start(&shop).await?;
        billing.charge_all(0, &["declined=1"]).await?;
        let transfer = v1::RecordEntryRequest::new("1", "wire", EntryKind::Transfer);
        billing.cluster.client.record_entry(transfer).await?;
        billing.charge_all(0, &[]).await?;
        shop.sql(
            "UPDATE invoices SET status = 'void', cents = 8000;
            INSERT INTO invoices (id) VALUES (2)",
        )
        .await?;
        billing.operator(STRIKE).await?;
        billing
            .charge_all(1, &["an operator has struck wire"])
            .await?;
        assert_eq!(billing.charges().await?, "");

        let actions = billingctl(&billing.cluster, "invoice undo 1 -o name", 0, &[]).await?;
        let strike = actions.lines().last().context("an action")?;
        billing
            .operator(&format!("invoice undo 1 --action {strike}"))
            .await?;
        if was_paid {
            billing.operator("invoice answer 1 --move-to 2").await?;
        } else {
            billing.operator("invoice answer 1 --archived").await?;
            billing.operator(STRIKE).await?;
            billing.operator("invoice retry 2").await?;
        }
        // No worker takes a booking out of a void row.
        billing
            .charge_all(1, &["make sure that it shows no such payment"])
            .await?;
        assert_eq!(billing.statuses("2").await?, "Paid");
        assert_eq!(billing.charges().await?, charges);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn the_age_of_a_void_rows_payment_counts_from_the_due_date_of_the_copy() -> Result<()> {
    for (due, code, status) in [("2021-04-14", 1, "Review"), ("2021-04-17", 0, "Paid")] {
        let shop = Shop::sqlite()?;
        open_shop(&shop, &[DECLINED]).await?;
        add_due_dates(&shop).await?;
        let billing = Billing::start(&shop).await?;
        billing.charge_all(0, &["declined=1"]).await?;
        // Its date is 15 January 2021.
        billing.record("1", EntryKind::Transfer, "wire", 0).await?;
        billing.charge_all(0, &[]).await?;
        shop.sql(&format!(
            "UPDATE invoices SET status = 'void', cents = 8000;
            INSERT INTO invoices (id, due) VALUES (2, '{due}')"
        ))
        .await?;
        billing.charge_all(code, &[]).await?;
        assert_eq!(billing.statuses("2").await?, status, "{due}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn an_archived_row_asks_nothing_and_a_deleted_one_holds_its_copy() -> Result<()> {
    for has_columns in [false, true] {
        let shop = Shop::sqlite()?;
        open_shop(&shop, &[VISA]).await?;
        if has_columns {
            shop.write_config(COLUMNS)?;
        }
        shop.edit_mapping("amounts = ", "archived = ['Filed']\namounts = ")?;
        let billing = reissue(&shop, "filed", 8000).await?;
        billing.charge_all(0, &["charged=1 "]).await?;
        shop.sql(
            "DELETE FROM invoices WHERE id = 1;
            INSERT INTO invoices (id) VALUES (3)",
        )
        .await?;
        billing.charge_all(1, &["it is deleted"]).await?;
        billing.operator("invoice answer 1 --archived").await?;
        billing.operator("invoice retry 3").await?;
        billing.charge_all(0, &["charged=1 "]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_paid_row_that_is_marked_as_deleted_holds_its_copy_although_state_calls_it_paid()
-> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop(&shop, &[VISA]).await?;
    shop.sql("ALTER TABLE invoices ADD COLUMN deleted_at date")
        .await?;
    shop.edit_mapping("AND cents > 0", "AND cents > 0 AND deleted_at IS NULL")?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    shop.sql(
        "UPDATE invoices SET deleted_at = '2020-02-01';
        INSERT INTO invoices (id) VALUES (2)",
    )
    .await?;
    billing
        .charge_all(1, &["may be void: deleted_at is"])
        .await?;
    billing.operator("invoice answer 1 --move-to 2").await?;
    assert_eq!(billing.statuses("2").await?, "Paid");
    assert_eq!(billing.charges().await?, "1:8000");
    Ok(())
}

#[tokio::test]
async fn an_overdue_row_needs_a_person_and_is_collected_once_it_is_selected_again() -> Result<()> {
    for has_columns in [false, true] {
        let shop = Shop::sqlite()?;
        open_shop(&shop, &[DECLINED]).await?;
        if has_columns {
            shop.write_config(COLUMNS)?;
        }
        let billing = Billing::start(&shop).await?;
        billing.charge_all(0, &["declined=1"]).await?;
        shop.sql(&format!(
            "UPDATE invoices SET status = 'overdue', card = '{VISA}'"
        ))
        .await?;
        billing.operator("invoice retry 1").await?;
        billing.charge_all(1, &["neither paid nor void"]).await?;
        let list = "invoice list --needs-person held -o name";
        assert_eq!(billingctl(&billing.cluster, list, 0, &[]).await?, "1\n");

        shop.sql("UPDATE invoices SET status = 'open'").await?;
        billing.operator("invoice retry 1").await?;
        billing.charge_all(0, &["charged=1 "]).await?;
    }
    Ok(())
}

/// Opens a shop with two equal rows, whose file has due dates and no query `state`.
async fn open_shop_without_state(shop: &Shop) -> Result<()> {
    open_shop(shop, &[VISA, VISA]).await?;
    add_due_dates(shop).await?;
    shop.edit_mapping("state = ", "# state = ")
}

async fn add_due_dates(shop: &Shop) -> Result<()> {
    shop.sql("ALTER TABLE invoices ADD COLUMN due date DEFAULT '2020-01-01'")
        .await?;
    shop.edit_mapping("card AS payment_method", "due, card AS payment_method")
}

#[tokio::test]
#[ignore = "long"]
async fn without_state_a_row_that_looks_like_a_paid_one_waits_for_an_answer() -> Result<()> {
    for (answer, statuses, charges) in [
        ("--move-to 3", "Cancelled Paid", "1:8000"),
        ("--refund", "Review+8000 Paid", "1:8000 3:8000"),
        ("--archived", "Paid Paid", "1:8000 3:8000"),
    ] {
        let shop = Shop::sqlite()?;
        open_shop_without_state(&shop).await?;
        shop.sql("DELETE FROM invoices WHERE id = 2").await?;
        let billing = Billing::start(&shop).await?;
        billing.charge_all(0, &["charged=1 "]).await?;
        shop.sql(
            "DELETE FROM journal;
            INSERT INTO invoices (id) VALUES (3)",
        )
        .await?;
        billing
            .charge_all(1, &["looks like the paid row \"1\""])
            .await?;
        assert_eq!(billing.charges().await?, "1:8000");
        let held = ["billingctl invoice answer 1"];
        billingctl(&billing.cluster, "invoice get 3", 0, &held).await?;

        billing
            .operator(&format!("invoice answer 1 {answer}"))
            .await?;
        if !answer.starts_with("--move-to") {
            billing.operator("invoice retry 3").await?;
        }
        billing.charge_all(0, &[]).await?;
        assert_eq!(billing.statuses("1 3").await?, statuses, "{answer}");
        assert_eq!(billing.charges().await?, charges, "{answer}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn without_state_equal_rows_are_charged_while_the_table_lists_their_payments() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop_without_state(&shop).await?;
    let billing = Billing::start(&shop).await?;
    let trial = "--source billing.toml --yes --limit 1";
    billing.run(trial, 0, &["charged=1 "]).await?;
    billing.charge_all(0, &["charged=1 "]).await?;
    shop.sql("INSERT INTO invoices (id) VALUES (3)").await?;
    billing.charge_all(0, &["charged=1 "]).await
}

#[tokio::test]
#[ignore = "long"]
async fn without_state_daily_invoices_are_charged_although_no_payment_is_listed() -> Result<()> {
    let shop = Shop::sqlite()?;
    open_shop_without_state(&shop).await?;
    shop.sql("CREATE TABLE cheques (id integer, reference varchar(60))")
        .await?;
    shop.edit_mapping("reference FROM journal", "reference FROM cheques")?;
    let billing = Billing::start(&shop).await?;
    billing.charge_all(0, &["charged=2 "]).await?;
    for (id, due) in [(3, "2020-01-02"), (4, "2020-01-03")] {
        shop.sql(&format!(
            "INSERT INTO invoices (id, due) VALUES ({id}, '{due}')"
        ))
        .await?;
        billing.charge_all(0, &["charged=1 "]).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn check_and_worker_ask_for_the_query_state_which_frees_a_held_row() -> Result<()> {
    const WARNING: &str = "has no query `state`";
    let shop = Shop::sqlite()?;
    open_shop_without_state(&shop).await?;
    let billing = Billing::start(&shop).await?;
    shop.check(0, &[WARNING])?;
    billing.charge_all(0, &["charged=2 "]).await?;
    shop.sql("DELETE FROM journal;\nINSERT INTO invoices (id) VALUES (3)")
        .await?;
    billing
        .charge_all(1, &[WARNING, "looks like the paid row"])
        .await?;

    shop.edit_mapping("# state = ", "state = ")?;
    billing.operator("invoice retry 3").await?;
    billing.charge_all(0, &["charged=1 "]).await
}
