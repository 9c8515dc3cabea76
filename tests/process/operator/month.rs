//! A clerk closes a month with `billingctl invoice movements` and the web UI, on a real node.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use billing_client::PaymentNews;
use billing_client::v1::act_request::Action;
use billing_client::v1::{self, EntryKind};
use billing_core::{Day, WallTime};
use billing_proto::convert::timestamp;
use billing_testkit::harness::invoice;
use billing_testkit::harness::steps::billingctl;
use billing_testkit::http::Request;
use serde_json::{Value, json};

use crate::office::Office;

const DAY_MS: u64 = 86_400_000;
/// When 1 December 2025 begins in Berlin. It is 30 November in UTC.
const BERLIN_DECEMBER_1: WallTime = WallTime(1_764_543_600_000);

fn now() -> Result<WallTime> {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(WallTime(since_1970.as_millis().try_into()?))
}

/// Returns when a day begins in Berlin, and that day. 0 stands for 1 December 2025.
fn berlin_day(days_after: i64) -> (WallTime, String) {
    let at = BERLIN_DECEMBER_1
        .0
        .saturating_add_signed(days_after * DAY_MS.cast_signed());
    (WallTime(at), Day::of(WallTime(at + DAY_MS)).to_string())
}

async fn act(test: &Office, action: Action) -> Result<()> {
    test.cluster.client.act(v1::ActRequest::new(action)).await?;
    Ok(())
}

/// Records a transfer. An empty day stands for a time that no person has typed.
async fn transfer(
    test: &Office,
    invoice: &str,
    reference: &str,
    minor: i64,
    (at, day): (WallTime, String),
) -> Result<()> {
    let mut entry = v1::RecordEntryRequest::new(invoice, reference, EntryKind::Transfer);
    entry.amount_minor = minor;
    entry.at = Some(timestamp(at));
    let mut record = v1::RecordAction::new(entry);
    record.day = day;
    act(test, Action::Record(record)).await
}

async fn undo_newest_action(test: &Office, invoice: &str) -> Result<()> {
    let read = test.cluster.client.get_balance(invoice, false).await?;
    let journal = read.journal.context("no journal")?;
    let newest = journal.undoable.last().context("nothing to undo")?;
    let undo = v1::UndoAction::new(invoice, newest, "a slip");
    act(test, Action::Undo(undo)).await
}

async fn movements(test: &Office, flags: &str) -> Result<Value> {
    let line = format!("invoice movements -o json {flags}");
    let printed = billingctl(&test.cluster, &line, 0, &[]).await?;
    Ok(serde_json::from_str(&printed)?)
}

/// Returns each row as `REFERENCE AMOUNT`.
async fn movement_lines(test: &Office, flags: &str) -> Result<Vec<String>> {
    let list = movements(test, flags).await?;
    let rows = list["movements"].as_array().context("no rows")?;
    let line = |row: &Value| format!("{} {}", row["entry_id"], row["amount_minor"]);
    Ok(rows.iter().map(|row| line(row).replace('"', "")).collect())
}

/// Gets a page as a browser with this cookie `billingd-zone` does.
async fn page_in(test: &Office, zone: &str, path: &str) -> Result<String> {
    let request =
        Request::new(&format!("GET {path}")).header("Cookie", &format!("billingd-zone={zone}"));
    let response = request.send(&test.cluster.http_address(1)).await?.ok()?;
    Ok(response.body.trim_start_matches('\u{feff}').to_owned())
}

/// Returns the total in euros: of real money, or of test money.
fn total(list: &Value, test: bool) -> i64 {
    let mut totals = list["totals"].as_array().into_iter().flatten();
    let found = totals.find(|total| total["currency"] == "EUR" && total["test"] == test);
    found
        .and_then(|total| total["amount_minor"].as_i64())
        .unwrap_or(0)
}

#[tokio::test]
async fn each_month_exports_its_own_part_of_an_invoice_in_every_time_zone() -> Result<()> {
    let mut test = Office::with_http(1).await?;
    test.cluster
        .submit([invoice("RE-1", "Bolt", 8_000)])
        .await?;
    transfer(&test, "RE-1", "first", 3_000, berlin_day(-11)).await?;
    transfer(&test, "RE-1", "second", 5_000, berlin_day(0)).await?;

    for (zone, offset_s) in [
        ("Europe/Berlin", 3_600),
        ("UTC", 0),
        ("Pacific/Honolulu", -36_000),
        ("Pacific/Kiritimati", 50_400),
    ] {
        let cookie = format!("{zone}|{offset_s}");
        for (month, last, row, amount) in [
            ("2025-11", 30, "2025-11-20,30.00,3000", "30.00"),
            ("2025-12", 31, "2025-12-01,50.00,5000", "50.00"),
        ] {
            let line = format!("invoice movements --month {month} --time-zone {zone} -o csv");
            let total = format!("total {amount} EUR in 1 movement");
            let csv = billingctl(&test.cluster, &line, 0, &[&total]).await?;
            let rows: Vec<_> = csv.lines().skip(1).collect();
            assert!(rows.len() == 1 && rows[0].starts_with(row), "{zone}: {csv}");
            let path = format!("/movements.csv?month={month}");
            assert_eq!(page_in(&test, &cookie, &path).await?, csv);
            let page = page_in(&test, &cookie, &format!("/movements?month={month}")).await?;
            assert!(
                page.contains(&format!("<strong>{amount} EUR</strong>")),
                "{page}"
            );

            let path = format!("/invoices.csv?date=paid&from={month}-01&to={month}-{last}");
            let invoices = page_in(&test, &cookie, &path).await?;
            let last_cells: Vec<_> = invoices
                .lines()
                .filter_map(|line| line.rsplit(',').next())
                .collect();
            assert_eq!(last_cells, ["paid_in_period", amount], "{zone}");
        }
    }

    test.cluster.submit([invoice("RE-2", "Bolt", 700)]).await?;
    transfer(
        &test,
        "RE-2",
        "untyped",
        700,
        (BERLIN_DECEMBER_1, String::new()),
    )
    .await?;
    for (flags, lines) in [
        ("--month 2025-11", &["first 3000", "untyped 700"][..]),
        ("--month 2025-11 --time-zone Europe/Berlin", &["first 3000"]),
        (
            "--from 2025-12-01 --to 2025-12-01 --time-zone Europe/Berlin",
            &["second 5000", "untyped 700"],
        ),
        ("--to 2025-11-20", &["first 3000"]),
    ] {
        assert_eq!(movement_lines(&test, flags).await?, lines, "{flags}");
    }
    for (flags, why) in [
        ("--month 2025-11-20", "write a month"),
        ("--from 30d", "whole days"),
        ("--from 2025-12 --to 2025-11", "the period is empty"),
    ] {
        billingctl(
            &test.cluster,
            &format!("invoice movements {flags}"),
            2,
            &[why],
        )
        .await?;
    }
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_slip_and_its_quick_correction_count_in_the_same_month() -> Result<()> {
    let mut test = Office::start().await?;
    let bills = ["=1+1", "b", "c"].map(|id| invoice(id, "ana", 8_000));
    test.cluster.submit(bills).await?;
    transfer(&test, "=1+1", "-7", 3_000, berlin_day(-11)).await?;
    transfer(&test, "b", "typo", 5_300, berlin_day(-10)).await?;
    transfer(&test, "c", "early", 1_000, berlin_day(-9)).await?;
    let closed = movements(&test, "--month 2025-11").await?;
    assert_eq!(total(&closed, false), 9_300);

    undo_newest_action(&test, "=1+1").await?;
    let mut correct = v1::CorrectAction::new("b", "typo");
    correct.amount_minor = 3_500;
    act(&test, Action::Correct(correct)).await?;
    let slips = "--from 2025-11-20 --to 2025-11-21";
    let changes = [
        "-7 3000",
        "-7 -3000",
        "typo 5300",
        "typo -5300",
        "typo 3500",
    ];
    assert_eq!(movement_lines(&test, slips).await?, changes);
    let row = ",-30.00,-3000,EUR,false,TRANSFER,true,'=1+1,ana,ana,'-7,,,2";
    let line = format!("invoice movements {slips} -o csv");
    billingctl(&test.cluster, &line, 0, &[row]).await?;
    let words = [
        "transfer reversed",
        "35.00 EUR in 5 movements",
        "there are more",
    ];
    let line = format!("invoice movements {slips} --limit 2");
    billingctl(&test.cluster, &line, 0, &words).await?;

    // Another date is a late fact. It moves the transfer, and counts it in no month twice.
    for (days_after, november, december) in [(-8, 4_500, 0), (2, 3_500, 1_000)] {
        let (at, day) = berlin_day(days_after);
        let mut correct = v1::CorrectAction::new("c", "early");
        correct.at = Some(timestamp(at));
        correct.day = day;
        act(&test, Action::Correct(correct)).await?;
        assert_eq!(
            total(&movements(&test, "--month 2025-11").await?, false),
            november
        );
        assert_eq!(
            total(&movements(&test, "--month 2025-12").await?, false),
            december
        );
    }
    assert_eq!(movement_lines(&test, slips).await?, changes);
    assert_eq!(total(&movements(&test, "").await?, false), 4_500);
    test.cluster.stop().await
}

#[tokio::test]
#[ignore = "long"]
async fn twelve_months_add_up_to_the_year_and_to_the_providers_books() -> Result<()> {
    let mut test = Office::start().await?;
    let ids: Vec<_> = (0..12).map(|nth| format!("inv-{nth}")).collect();
    let bills: Vec<_> = ids.iter().map(|id| invoice(id, "ana", 8_000)).collect();
    test.cluster.submit(bills).await?;
    for (nth, id) in (0..).zip(&ids) {
        let at = WallTime(now()?.0 - nth * 27 * DAY_MS);
        let date = (at, Day::of(at).to_string());
        transfer(&test, id, &format!("t-{nth}"), 1_000, date).await?;
    }
    undo_newest_action(&test, "inv-11").await?;
    test.cluster.client.cancel_invoice("inv-11", "").await?;
    test.charge_all(&[]).await?;
    assert_eq!(test.app.amounts(), [7_000; 11]);
    let received = 11_000 + test.app.amounts().iter().sum::<i64>();
    // The application has charged inv-0 first, and then inv-1.
    for news in [
        PaymentNews::refunded("inv-0", "pay_0", "refund-1", 250),
        PaymentNews::returned("inv-1", "pay_1", "return-1", 100),
    ] {
        test.cluster.client.report_payment(news).await?;
    }

    let today = Day::of(now()?);
    let mut months: Vec<_> = (0..366).map(|ago| today.minus(ago).month()).collect();
    months.dedup();
    months.truncate(12);
    let mut real = 0;
    for month in &months {
        let list = movements(&test, &format!("--month {month}")).await?;
        real += total(&list, false);
        assert_eq!(total(&list, true), 0);
    }
    assert_eq!(real, received - 350);
    let year = movements(&test, &format!("--from {} --to {}", months[11], months[0])).await?;
    let totals = json!([{
        "currency": "EUR", "test": false, "movements": 26, "amount_minor": real,
        "received_minor": received, "refunded_minor": -250, "disputed_minor": -100,
    }]);
    assert_eq!(year["totals"], totals);
    assert_eq!(movements(&test, "").await?, year);
    test.cluster.stop().await
}
