//! A person states the total of a row, and every reader shows a row with other money.

use anyhow::{Context, Result};
use billing_client::Client;
use billing_client::v1::{self, EntryKind};
use billing_testkit::harness::steps::billingctl;
use billing_testkit::harness::{Cluster, invoice};
use billing_testkit::http::Request;
use serde_json::{Value, json};

use crate::common::TestBed;
use crate::source::shop::{Billing, Shop};

/// Reports a row whose application has booked `paid` of `total`, as a worker does.
pub async fn read_row(client: &Client, id: &str, total: i64, paid: i64) -> Result<()> {
    let row = reading(client, id, total, paid).await?;
    client.report_rows("shop", vec![row]).await?;
    Ok(())
}

async fn reading(client: &Client, id: &str, total: i64, paid: i64) -> Result<v1::Row> {
    let known = client.get_balances(&[id], false).await?.pop().flatten();
    let journal = known.and_then(|known| known.journal);
    let mut row = v1::Row::new(invoice(id, id, total));
    row.version = journal.map_or(0, |journal| journal.version);
    let reading = row.reading.get_or_insert_default();
    reading.open_minor = (total - paid).max(0);
    let sums = reading.sums.get_or_insert_default();
    sums.total_minor = total;
    sums.paid_minor = paid;
    sums.other_minor = paid;
    Ok(row)
}

/// Adds a row of 80.00 EUR that has a payment of 80.00 EUR, and as much other money.
pub async fn add_row_paid_twice(client: &Client, id: &str) -> Result<()> {
    read_row(client, id, 8_000, 0).await?;
    let mut payment = v1::RecordEntryRequest::new(id, &format!("pi_{id}"), EntryKind::Payment);
    payment.amount_minor = 8_000;
    client.record_entry(payment).await?;
    read_row(client, id, 8_000, 8_000).await
}

async fn json_of(cluster: &Cluster, line: &str) -> Result<Value> {
    let printed = billingctl(cluster, &format!("{line} -o json"), 0, &[]).await?;
    Ok(serde_json::from_str(&printed)?)
}

#[tokio::test]
async fn a_stated_total_says_what_follows_and_can_be_undone() -> Result<()> {
    let test = TestBed::start(&[]).await?;
    let cluster = &test.cluster;
    add_row_paid_twice(&cluster.client, "7").await?;
    cluster.submit([invoice("file", "ana", 8_000)]).await?;
    for (line, code, words) in [
        ("get 7", 0, "really came twice"),
        ("answer 7 --total 80.00", 2, "--other-money"),
        ("answer 7 --refund --other-money 0", 2, "cannot be used"),
        ("answer 7 --total 80 --other-money 0", 1, "decimal places"),
        ("answer file --total 0 --other-money 0", 1, "from no table"),
        (
            "answer 7 --total 80.00 --other-money 80.00",
            0,
            "80.00 EUR are to be refunded",
        ),
        (
            "answer 7 --total 0 --other-money 0",
            0,
            "80.00 EUR are to be refunded",
        ),
        (
            "answer 7 --total 80.00 --other-money 0",
            0,
            "nothing is due, and nothing is to be refunded",
        ),
        ("explain 7", 0, "A person stated the total: 80.00 EUR in"),
        ("history 7", 0, "a person stated the total"),
        ("undo 7", 0, "the statement of 80.00 EUR as the total"),
    ] {
        billingctl(cluster, &format!("invoice {line}"), code, &[words]).await?;
    }
    let counted = "source counted 7 --reference pi_7";
    billingctl(cluster, counted, 1, &["state the total instead"]).await?;

    let paid = json_of(cluster, "invoice get 7").await?;
    assert_eq!(paid["status"], "PAID");
    let action = paid["journal"]["undoable"][0]["action"].as_str();
    let undo = format!("invoice undo 7 --action {}", action.context("an action")?);
    billingctl(cluster, &undo, 0, &["PAID -> REVIEW"]).await?;
    Ok(())
}

#[tokio::test]
async fn a_row_that_only_other_money_has_paid_is_paid_without_a_movement() -> Result<()> {
    let test = TestBed::with_http(1, &[]).await?;
    let cluster = &test.cluster;
    read_row(&cluster.client, "7", 8_000, 3_000).await?;
    let typed = "invoice paid 7 --reference t1 --amount 30.00";
    billingctl(cluster, typed, 0, &["may include this transfer"]).await?;
    read_row(&cluster.client, "8", 5_000, 0).await?;
    read_row(&cluster.client, "8", 5_000, 5_000).await?;

    let words = ["without a payment", "50.00 EUR of other money"];
    billingctl(cluster, "invoice explain 8", 0, &words).await?;
    let csv = billingctl(cluster, "invoice list --status PAID -o csv", 0, &[]).await?;
    assert!(csv.ends_with(",5000,5000\n"), "{csv}");
    let paid = json_of(cluster, "invoice get 8").await?;
    let total = &paid["journal"]["books"]["total"];
    assert_eq!(total["other_money_minor"], 5_000);

    let euros = json!([{ "currency": "EUR", "amount_minor": 8_000 }]);
    for (period, other_money) in [
        ("", euros.clone()),
        ("--from yesterday --to today", euros),
        ("--month 2020-01", json!([])),
    ] {
        let list = json_of(cluster, &format!("invoice movements {period}")).await?;
        assert_eq!(list["other_money"], other_money, "{period}");
    }
    for (path, words) in [
        ("/movements?month=all", "80.00 EUR of such other money"),
        ("/invoice?id=8", "Paid includes 50.00 EUR of other money"),
        ("/invoice?id=7", "book it only in your application"),
    ] {
        let request = Request::new(&format!("GET {path}"));
        let page = request.send(&cluster.http_address(1)).await?.ok()?.body;
        assert!(page.contains(words), "{page}");
    }
    Ok(())
}

#[tokio::test]
async fn people_see_no_amount_in_question_and_programs_still_get_it() -> Result<()> {
    let test = TestBed::with_http(1, &[]).await?;
    let cluster = &test.cluster;
    read_row(&cluster.client, "plain", 5_000, 0).await?;
    read_row(&cluster.client, "raised", 8_000, 0).await?;
    let typed = "invoice paid raised --reference t1 --amount 33.00";
    billingctl(cluster, typed, 0, &["47.00 EUR"]).await?;
    read_row(&cluster.client, "raised", 9_000, 0).await?;

    let has_amount = |text: &str| text.contains("47.00") || text.contains("97.00");
    for (line, words) in [
        ("invoice list", "in question"),
        ("invoice get raised", "in question"),
        ("invoice explain raised", "now asks for 90.00 EUR"),
        ("charge list --review", "in question"),
    ] {
        let printed = billingctl(cluster, line, 0, &[words]).await?;
        assert!(!has_amount(&printed), "{printed}");
    }
    for (path, words) in [
        ("/", "<strong>50.00 EUR</strong>"),
        ("/invoices", "In question"),
        ("/invoices?needs=question", "In question"),
        ("/invoices?customer=raised", "leave out 1 invoice"),
        ("/invoice?id=raised", "in question"),
        ("/invoices.csv", ",in question,"),
    ] {
        let request = Request::new(&format!("GET {path}"));
        let page = request.send(&cluster.http_address(1)).await?.ok()?.body;
        assert!(page.contains(words) && !has_amount(&page), "{path}: {page}");
    }

    let raised = json_of(cluster, "invoice get raised").await?;
    assert_eq!(raised["balance"]["due_minor"], 4_700);
    billingctl(cluster, "invoice list -o csv", 0, &[",4700,"]).await?;
    let report = cluster.client.report(0, false).await?;
    let due = report.currencies[0].open_by_age.iter();
    assert_eq!(due.map(|age| age.amount_minor).sum::<i64>(), 9_700);
    Ok(())
}

const QUERIES: &str = r#"amounts = "minor"
    owed = """SELECT id, 'ana' AS customer, total - paid AS amount, 'EUR' AS currency,
        'pm_card_chargeDeclinedExpiredCard' AS payment_method FROM invoices WHERE paid < total"""
    state = "SELECT CASE WHEN paid < total THEN 'open' ELSE 'paid' END AS state FROM invoices WHERE id = :id"
    on_paid = ["UPDATE invoices SET paid = paid + :amount WHERE id = :id"]"#;
const TOTAL: &str = r#"total = "SELECT total, paid FROM invoices WHERE id = :id""#;

#[tokio::test]
#[ignore = "long"]
async fn the_movements_say_that_they_lack_a_transfer_which_the_application_has_booked() -> Result<()>
{
    for (query, words) in [
        (TOTAL, "80.00 EUR of such other money"),
        ("", "only your database has"),
    ] {
        let shop = Shop::sqlite()?;
        shop.admin("CREATE TABLE invoices (id integer PRIMARY KEY, total integer, paid integer)")
            .await?;
        shop.sql("INSERT INTO invoices VALUES (7, 8000, 0)").await?;
        shop.write_queries(&format!("{QUERIES}\n{query}"))?;
        let billing = Billing::start(&shop).await?;
        billing.charge_all(0, &["declined=1"]).await?;
        shop.sql("UPDATE invoices SET paid = 8000").await?;
        billing.charge_all(0, &[]).await?;
        billingctl(&billing.cluster, "invoice movements", 0, &[words]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_web_ui_shows_the_payments_of_a_row_as_text() -> Result<()> {
    let test = TestBed::with_http(1, &[]).await?;
    let cluster = &test.cluster;
    add_row_paid_twice(&cluster.client, "7").await?;
    let line = v1::PaymentLine {
        reference: "<b>transfer 4711".to_owned(),
        amount_minor: Some(7_999),
    };
    let mut row = reading(&cluster.client, "7", 8_000, 8_000).await?;
    row.payment_lines = vec![line];
    cluster.client.report_rows("shop", vec![row]).await?;

    let request = Request::new("GET /invoice?id=7");
    let page = request.send(&cluster.http_address(1)).await?.ok()?.body;
    let (_, table) = page
        .split_once("id=\"payment-lines\"")
        .context("the lines")?;
    assert!(table.contains("&lt;b&gt;transfer 4711"), "{table}");
    assert!(table.contains("79.99 EUR"), "{table}");
    assert!(!page.contains("<b>transfer"), "{page}");

    // A later reading without lines leaves none behind.
    read_row(&cluster.client, "7", 8_000, 9_000).await?;
    let invoice = json_of(cluster, "invoice get 7").await?;
    assert_eq!(invoice["journal"]["books"]["payment_lines"], json!([]));
    Ok(())
}
