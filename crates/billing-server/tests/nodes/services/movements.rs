//! ListMovements and the sums by day and by age, for invoices in memory and in the archive.

use anyhow::Result;
use billing_core::{Day, WallTime};
use billing_proto::convert::timestamp;
use billing_proto::v1::journal_service_client::JournalServiceClient;
use billing_proto::v1::{self, EntryKind, PaymentNews, RecordEntryRequest};

use super::calls::{invoice, out_of_bounds, pages, submit};
use super::report::{fill_audit_log, remove_index, restart, spoil_second_record, take_snapshot};
use crate::harness::Cluster;

const DAY_MS: u64 = 86_400_000;

fn days_ago(now: WallTime, days: u64) -> WallTime {
    WallTime(now.0 - days * DAY_MS)
}

/// The days in UTC from `first` to `last` days ago.
fn period(now: WallTime, first: u64, last: u64) -> v1::Period {
    let midnight = WallTime(now.0 - now.0 % DAY_MS);
    v1::Period {
        first_day: Day::of(days_ago(now, first)).to_string(),
        last_day: Day::of(days_ago(now, last)).to_string(),
        since: Some(timestamp(days_ago(midnight, first))),
        until: Some(timestamp(days_ago(midnight, last).plus(DAY_MS))),
    }
}

/// Returns each movement as `INVOICE ENTRY AMOUNT`, from pages of two invoices.
async fn listed(cluster: &Cluster, period: Option<v1::Period>) -> Result<Vec<String>> {
    let pages = pages(async |token| {
        let request = v1::ListMovementsRequest {
            period: period.clone(),
            page_size: 2,
            page_token: token,
            ..Default::default()
        };
        let mut journals = JournalServiceClient::new(cluster.channel(1));
        let page = journals.list_movements(request).await?.into_inner();
        Ok((page.movements, page.next_page_token))
    });
    let line =
        |row: &v1::Movement| format!("{} {} {}", row.invoice_id, row.entry_id, row.amount_minor);
    Ok(pages.await?.iter().flatten().map(line).collect())
}

async fn record(
    cluster: &Cluster,
    id: &str,
    entry: &str,
    kind: EntryKind,
    minor: i64,
    at: WallTime,
) -> Result<()> {
    let mut request = RecordEntryRequest::new(id, entry, kind);
    request.amount_minor = minor;
    request.at = Some(timestamp(at));
    if matches!(kind, EntryKind::Refund | EntryKind::Dispute) {
        request.payment_id = format!("pi_{id}");
    }
    cluster.balances(1).record_entry(request).await?;
    Ok(())
}

/// One node that archives each settled invoice at once, and the time from which its dates count.
/// `b` is archived twice, and `c` stays in memory.
async fn shop() -> Result<(Cluster, WallTime)> {
    let cluster = Cluster::tuned(1, |config| {
        config.settled_kept = 0;
        config.audit_kept = 2 * 1_024;
        config.log_kept = 0;
    })
    .await?;
    let now = WallTime(cluster.client_env().clock.wall_ms());
    let bill = |id, due_at| v1::Invoice {
        due_at: Some(timestamp(due_at)),
        ..invoice(id, 100)
    };
    let mut bills = Vec::from(["a", "b", "c", "d", "e"].map(|id| bill(id, days_ago(now, 45))));
    bills.push(bill("old", days_ago(now, 200)));
    bills.push(bill("soon", now.plus(9 * DAY_MS)));
    submit(&cluster, bills).await?;
    fill_audit_log(&cluster).await?;
    for (id, entry, kind, minor, days) in [
        ("a", "pi_a", EntryKind::Payment, 100, 100),
        ("b", "pi_b", EntryKind::Payment, 100, 70),
        ("c", "t_c", EntryKind::Transfer, 30, 40),
        ("d", "pi_d", EntryKind::Payment, 100, 40),
        ("e", "pi_e", EntryKind::Payment, 100, 5),
        ("b", "re_b", EntryKind::Refund, 7, 5),
    ] {
        record(&cluster, id, entry, kind, minor, days_ago(now, days)).await?;
    }
    fill_audit_log(&cluster).await?;
    assert_eq!(cluster.archived(1).await?, 4);
    Ok((cluster, now))
}

async fn check_lists(cluster: &Cluster, now: WallTime) -> Result<()> {
    let all = [
        "a pi_a 100",
        "b pi_b 100",
        "b re_b -7",
        "c t_c 30",
        "d pi_d 100",
        "e pi_e 100",
    ];
    assert_eq!(listed(cluster, None).await?, all);
    for (first, last, lines) in [
        (100, 5, &all[..]),
        (1_000, 0, &all),
        (99, 41, &["b pi_b 100"]),
        (40, 40, &["c t_c 30", "d pi_d 100"]),
        (39, 0, &["b re_b -7", "e pi_e 100"]),
        (4, 0, &[]),
    ] {
        let found = listed(cluster, Some(period(now, first, last))).await?;
        assert_eq!(found, lines, "from {first} to {last} days ago");
    }
    Ok(())
}

async fn check_sums(cluster: &Cluster, now: WallTime) -> Result<()> {
    let request = v1::GetReportRequest {
        days: 90,
        ..Default::default()
    };
    let report = cluster.reports(1).get_report(request).await?.into_inner();
    let euros = &report.currencies[0];
    assert_eq!(euros.collected_by_day.len(), 90);
    let days: Vec<_> = euros
        .collected_by_day
        .iter()
        .filter(|day| day.amount_minor != 0)
        .map(|day| (day.day.clone(), day.amount_minor))
        .collect();
    let wanted = [(70, 100), (40, 130), (5, 93)]
        .map(|(days, minor)| (Day::of(days_ago(now, days)).to_string(), minor));
    assert_eq!(days, wanted);
    let ages: Vec<_> = euros
        .open_by_age
        .iter()
        .map(|age| (age.min_days, age.count, age.amount_minor))
        .collect();
    let wanted = [
        (None, 1, 100),
        (Some(0), 0, 0),
        (Some(31), 1, 70),
        (Some(61), 0, 0),
        (Some(91), 1, 100),
    ];
    assert_eq!(ages, wanted);
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn archived_invoices_are_listed_and_summed_also_after_their_index_is_lost() -> Result<()> {
    let (mut cluster, now) = shop().await?;
    check_lists(&cluster, now).await?;
    check_sums(&cluster, now).await?;
    take_snapshot(&cluster).await?;
    restart(&mut cluster, |folder| remove_index(folder, |_| {})).await?;
    check_lists(&cluster, now).await?;
    check_sums(&cluster, now).await?;
    // The index now stops before the first record of `b`, which no list needs.
    restart(&mut cluster, |folder| {
        remove_index(folder, spoil_second_record)
    })
    .await?;
    check_lists(&cluster, now).await?;
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_win_that_overtakes_its_lost_dispute_gives_the_same_months() -> Result<()> {
    let (cluster, now) = shop().await?;
    let mut journals = JournalServiceClient::new(cluster.channel(1));
    for (id, is_win_first) in [("a", true), ("b", false)] {
        let dispute = format!("du_{id}");
        let mut win =
            v1::ReportOnPaymentRequest::new(id, &format!("pi_{id}"), PaymentNews::DisputeWon);
        win.entry_id.clone_from(&dispute);
        win.at = Some(timestamp(days_ago(now, 2)));
        if is_win_first {
            journals.report_on_payment(win.clone()).await?;
        }
        record(
            &cluster,
            id,
            &dispute,
            EntryKind::Dispute,
            20,
            days_ago(now, 50),
        )
        .await?;
        journals.report_on_payment(win).await?;
    }
    let lost = listed(&cluster, Some(period(now, 50, 50))).await?;
    assert_eq!(lost, ["a du_a -20", "b du_b -20"]);
    let won = listed(&cluster, Some(period(now, 2, 0))).await?;
    assert_eq!(won, ["a du_a 20", "b du_b 20"]);
    cluster.stop_all().await
}

#[tokio::test]
async fn a_period_that_is_incomplete_or_empty_is_refused() -> Result<()> {
    let cluster = Cluster::tuned(1, |_| {}).await?;
    let now = WallTime(cluster.client_env().clock.wall_ms());
    let mut without_time = period(now, 1, 0);
    without_time.since = None;
    let mut misspelled = period(now, 1, 0);
    misspelled.last_day = "1.12.2026".into();
    for (period, field) in [
        (without_time, "since"),
        (misspelled, "last_day"),
        (period(now, 0, 1), "period"),
    ] {
        let request = v1::ListMovementsRequest {
            period: Some(period),
            ..Default::default()
        };
        let mut journals = JournalServiceClient::new(cluster.channel(1));
        out_of_bounds(journals.list_movements(request).await, field);
    }
    let request = v1::GetReportRequest {
        days: 367,
        ..Default::default()
    };
    out_of_bounds(cluster.reports(1).get_report(request).await, "days");
    cluster.stop_all().await
}
