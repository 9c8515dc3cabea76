//! ReportService, and the lists that use an index. Each answer is compared with a list of all
//! invoices, which uses none.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Result, ensure};
use billing_core::Terms;
use billing_proto::restore::RestoreId;
use billing_proto::v1::settle_charge_request::Outcome;
use billing_proto::v1::{self, EntryKind, InvoiceStatus, RecordEntryRequest, ReportGroup};
use billing_server::{address, raft::Peer, restore::Source};
use billing_store::{ArchiveRow, ArchiveTable};
use tonic::{Code, Status};

use super::calls::{
    add_learner, batch, begin, charged, declined, failed, history, invoice, out_of_bounds, pages,
    settle, submit, until_ok,
};
use crate::harness::{Cluster, peer};

/// The ids and the amount of each group that is not empty.
type Groups = BTreeMap<(String, ReportGroup), (Vec<String>, i64)>;

fn bill(shown: &v1::InvoiceBalance) -> v1::Invoice {
    let state = shown.invoice.clone().unwrap_or_default();
    state.invoice.unwrap_or_default()
}

fn ids<'a>(shown: impl IntoIterator<Item = &'a v1::InvoiceBalance>) -> Vec<String> {
    shown
        .into_iter()
        .map(|listed| bill(listed).invoice_id)
        .collect()
}

async fn report(cluster: &Cluster, at: u64, max: u32) -> Result<v1::GetReportResponse, Status> {
    let request = v1::GetReportRequest {
        declined_max: max,
        ..Default::default()
    };
    let mut reports = cluster.reports(at);
    Ok(reports.get_report(request).await?.into_inner())
}

async fn customers(
    cluster: &Cluster,
    at: u64,
    prefix: &str,
    max: u32,
) -> Result<(Vec<String>, bool), Status> {
    let request = v1::ListCustomersRequest {
        prefix: prefix.into(),
        max,
        ..Default::default()
    };
    let mut reports = cluster.reports(at);
    let found = reports.list_customers(request).await?.into_inner();
    Ok((found.customer_ids, found.more))
}

/// All rows of a list, in pages of two.
async fn paged(
    page: impl AsyncFn(u32, String) -> Result<v1::ListBalancesResponse, Status>,
) -> Result<Vec<v1::InvoiceBalance>> {
    let pages = pages(async |token| {
        let page = page(2, token).await?;
        ensure!(page.invoices.len() <= 2, "a page is too long");
        Ok((page.invoices, page.next_page_token))
    });
    Ok(pages.await?.concat())
}

async fn list(
    cluster: &Cluster,
    at: u64,
    customer: &str,
    reference: &str,
) -> Result<Vec<v1::InvoiceBalance>> {
    paged(async |page_size, page_token| {
        let request = v1::ListBalancesRequest {
            reference: reference.into(),
            list: Some(v1::ListInvoicesRequest {
                customer_id: customer.into(),
                page_size,
                page_token,
                ..Default::default()
            }),
            ..Default::default()
        };
        let mut balances = cluster.balances(at);
        Ok(balances.list_balances(request).await?.into_inner())
    })
    .await
}

async fn members(
    cluster: &Cluster,
    at: u64,
    currency: &str,
    group: ReportGroup,
) -> Result<Vec<String>> {
    let rows = paged(async |page_size, page_token| {
        let mut request = v1::ListGroupRequest::default();
        request.set_group(group);
        request.currency = currency.into();
        request.page_size = page_size;
        request.page_token = page_token;
        let mut reports = cluster.reports(at);
        Ok(reports.list_group(request).await?.into_inner())
    });
    Ok(ids(&rows.await?))
}

/// The report, with the list behind each count.
async fn groups(cluster: &Cluster, at: u64) -> Result<Groups> {
    let mut groups = Groups::new();
    for currency in report(cluster, at, 0).await?.currencies {
        ensure!(currency.totals.len() == 8, "{currency:?}");
        for total in currency.totals {
            let ids = members(cluster, at, &currency.currency, total.group()).await?;
            ensure!(ids.len() as u64 == total.count, "{total:?} has {ids:?}");
            if (total.count, total.amount_minor) != (0, 0) {
                let key = (currency.currency.clone(), total.group());
                groups.insert(key, (ids, total.amount_minor));
            }
        }
    }
    Ok(groups)
}

fn expected(groups: &[(&str, ReportGroup, &str, i64)]) -> Groups {
    groups
        .iter()
        .map(|(currency, group, ids, amount)| {
            let ids = ids.split(' ').map(String::from).collect();
            ((currency.to_string(), *group), (ids, *amount))
        })
        .collect()
}

async fn check_lists(cluster: &Cluster, at: u64) -> Result<()> {
    let all = list(cluster, at, "", "").await?;
    ensure!(all.len() == INVOICES.len(), "{:?}", ids(&all));
    for customer in ["ana", "anabel", "ben", "an"] {
        let wanted = all
            .iter()
            .filter(|listed| bill(listed).customer_id == customer);
        assert_eq!(ids(&list(cluster, at, customer, "").await?), ids(wanted));
    }
    for reference in ["cash", "pi_test", "pi_live", "wrong", "right", "ana"] {
        let wanted = all.iter().filter(|listed| {
            listed
                .invoice
                .iter()
                .flat_map(|invoice| &invoice.charge_references)
                .any(|known| known == reference)
        });
        assert_eq!(ids(&list(cluster, at, "", reference).await?), ids(wanted));
    }
    let mut invoices = cluster.invoices(at);
    let history = invoices.get_invoice_history(history("a-cash")).await?;
    let words = history
        .into_inner()
        .records
        .into_iter()
        .map(|record| record.what)
        .filter(|word| ["submitted", "marked paid"].contains(&&**word));
    assert_eq!(words.collect::<Vec<_>>(), ["submitted", "marked paid"]);
    Ok(())
}

const INVOICES: [(&str, &str, i64, &str); 12] = [
    ("a-cash", "ana", 1_000, "EUR"),
    ("b-test", "ana", 2_000, "EUR"),
    ("c-live", "anabel", 4_000, "EUR"),
    ("d-struck", "ana", 300, "EUR"),
    ("e-yen", "ben", 500, "JPY"),
    ("f-cancelled", "cleo", 70, "EUR"),
    ("g-part", "ana", 800, "EUR"),
    ("h-over", "ben", 60, "EUR"),
    ("i-failed", "ben", 11, "EUR"),
    ("j-retried", "ben", 22, "EUR"),
    ("k-doubt", "ben", 33, "EUR"),
    ("l-open", "andy", 44, "EUR"),
];

async fn record(
    cluster: &Cluster,
    id: &str,
    entry: &str,
    kind: EntryKind,
    minor: i64,
) -> Result<()> {
    let mut request = RecordEntryRequest::new(id, entry, kind);
    request.amount_minor = minor;
    if matches!(kind, EntryKind::Refund | EntryKind::Dispute) {
        request.payment_id = format!("pi_{}", &id[2..]);
    }
    let mut balances = cluster.balances(1);
    balances.record_entry(request).await?;
    Ok(())
}

async fn charge(
    cluster: &Cluster,
    id: &str,
    live: bool,
    outcome: Outcome,
) -> Result<InvoiceStatus> {
    let held = cluster.leased(1, id, "worker").await?;
    let terms = v1::ChargeTerms {
        provider: "stripe".into(),
        live,
        ..(&Terms::manual()).into()
    };
    let attempt = cluster.begun(begin(&held, Some(terms))).await?;
    let settle = settle(&held, &attempt, outcome);
    let settled = cluster.charges(1).settle_charge(settle).await?;
    Ok(settled.get_ref().status())
}

/// Moves the audit records so far into the archive.
pub async fn fill_audit_log(cluster: &Cluster) -> Result<()> {
    let mut leases = cluster.leases(1);
    let session_id = cluster.new_session("filler").await?;
    for round in 0..2 {
        let items = (1..=800).map(|nth| v1::AcquireLeaseRequest {
            invoice_id: format!("filler-{round}-{nth}"),
            session_id: session_id.clone(),
            seq: round * 800 + nth,
            ..Default::default()
        });
        leases.acquire_leases(batch(items)).await?;
    }
    leases
        .close_session(v1::CloseSessionRequest { session_id })
        .await?;
    Ok(())
}

/// One node with invoices in every group. It archives each settled invoice at once.
async fn shop() -> Result<Cluster> {
    let cluster = Cluster::tuned(1, |config| {
        config.settled_kept = 0;
        config.audit_kept = 2 * 1_024;
        config.log_kept = 0;
    })
    .await?;
    let invoices = INVOICES.map(|(id, customer, amount, currency)| v1::Invoice {
        customer_id: customer.into(),
        currency: currency.into(),
        ..invoice(id, amount)
    });
    submit(&cluster, invoices.into()).await?;
    fill_audit_log(&cluster).await?;
    for (id, reference, amount) in [
        ("a-cash", "cash", 0),
        ("d-struck", "wrong", 0),
        ("e-yen", "cash", 0),
        ("g-part", "cash", 500),
        ("h-over", "cash", 65),
    ] {
        record(&cluster, id, reference, EntryKind::Transfer, amount).await?;
    }
    let cancel = v1::CancelInvoiceRequest {
        invoice_id: "f-cancelled".into(),
        ..Default::default()
    };
    cluster.invoices(1).cancel_invoice(cancel).await?;
    let declined = |retryable| declined(retryable, v1::Finality::SoleSend);
    let unknown = Outcome::Unknown(Default::default());
    for (id, live, outcome, status) in [
        ("b-test", false, charged("pi_test"), InvoiceStatus::Paid),
        ("c-live", true, charged("pi_live"), InvoiceStatus::Paid),
        ("i-failed", true, declined(false), InvoiceStatus::Failed),
        ("j-retried", true, declined(true), InvoiceStatus::Pending),
        ("k-doubt", true, unknown, InvoiceStatus::InDoubt),
    ] {
        assert_eq!(charge(&cluster, id, live, outcome).await?, status);
    }
    fill_audit_log(&cluster).await?;
    Ok(cluster)
}

/// Changes archived invoices. Two are archived again, and one stays in memory.
async fn correct(cluster: &Cluster) -> Result<()> {
    let strike = v1::StrikePaymentRequest {
        invoice_id: "d-struck".into(),
        reference: "wrong".into(),
        evidence: "another customer's transfer".into(),
    };
    cluster.charges(1).strike_payment(strike).await?;
    record(cluster, "d-struck", "right", EntryKind::Transfer, 0).await?;
    record(cluster, "b-test", "re_1", EntryKind::Refund, 150).await?;
    record(cluster, "c-live", "re_2", EntryKind::Refund, 1).await?;
    // So the newest record is not in use.
    record(cluster, "c-live", "du_1", EntryKind::Dispute, 15).await
}

async fn check_corrected(cluster: &Cluster, at: u64) -> Result<()> {
    let paid = "a-cash b-test c-live d-struck g-part h-over";
    let wanted = expected(&[
        ("EUR", ReportGroup::Collected, paid, 7_699),
        ("EUR", ReportGroup::CollectedInTest, "b-test", 1_850),
        ("EUR", ReportGroup::Open, "g-part l-open", 344),
        (
            "EUR",
            ReportGroup::Declined,
            "c-live i-failed j-retried",
            48,
        ),
        ("EUR", ReportGroup::InDoubt, "k-doubt", 33),
        ("EUR", ReportGroup::ToRefund, "h-over", 5),
        ("JPY", ReportGroup::Collected, "e-yen", 500),
    ]);
    assert_eq!(groups(cluster, at).await?, wanted);
    assert_eq!(ids(&list(cluster, at, "", "right").await?), ["d-struck"]);
    let found = customers(cluster, at, "an", 0).await?;
    assert_eq!(found.0, ["ana", "anabel", "andy"]);
    assert_eq!(customers(cluster, at, "cleo", 0).await?.0, ["cleo"]);
    check_lists(cluster, at).await
}

pub async fn take_snapshot(cluster: &Cluster) -> Result<()> {
    let request = v1::TakeSnapshotRequest::default();
    cluster.operators(1).take_snapshot(request).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "long"]
async fn sums_and_lists_follow_the_invoices_into_the_archive_and_back() -> Result<()> {
    let cluster = shop().await?;
    let paid = "a-cash b-test c-live d-struck g-part h-over";
    let wanted = expected(&[
        ("EUR", ReportGroup::Collected, paid, 7_865),
        ("EUR", ReportGroup::CollectedInTest, "b-test", 2_000),
        ("EUR", ReportGroup::Open, "g-part l-open", 344),
        ("EUR", ReportGroup::Declined, "i-failed j-retried", 33),
        ("EUR", ReportGroup::InDoubt, "k-doubt", 33),
        ("EUR", ReportGroup::ToRefund, "h-over", 5),
        ("JPY", ReportGroup::Collected, "e-yen", 500),
    ]);
    assert_eq!(groups(&cluster, 1).await?, wanted);
    check_lists(&cluster, 1).await?;
    correct(&cluster).await?;
    check_corrected(&cluster, 1).await?;

    let currencies = report(&cluster, 1, 2).await?.currencies;
    let declined = currencies
        .iter()
        .map(|currency| ids(&currency.largest_declined));
    let wanted = [vec!["j-retried", "c-live"], vec![]];
    assert_eq!(declined.collect::<Vec<_>>(), wanted, "by the amount due");
    for (max, more) in [(2, true), (3, false)] {
        let found = customers(&cluster, 1, "a", max).await?;
        assert_eq!((found.0.len(), found.1), (max as usize, more));
    }
    out_of_bounds(report(&cluster, 1, 21).await, "declined_max");
    out_of_bounds(customers(&cluster, 1, "", 0).await, "prefix");
    out_of_bounds(customers(&cluster, 1, "a", 1_001).await, "max");
    let mut reports = cluster.reports(1);
    let mut request = v1::ListGroupRequest::default();
    out_of_bounds(reports.list_group(request.clone()).await, "currency");
    request.currency = "EUR".into();
    out_of_bounds(reports.list_group(request).await, "group");
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_that_applies_its_log_again_counts_no_invoice_twice() -> Result<()> {
    let mut cluster = shop().await?;
    take_snapshot(&cluster).await?;
    correct(&cluster).await?;
    check_corrected(&cluster, 1).await?;
    restart(&mut cluster, |_| Ok(())).await?;
    check_corrected(&cluster, 1).await?;
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn sums_that_were_read_from_the_disk_follow_later_changes() -> Result<()> {
    let mut cluster = shop().await?;
    take_snapshot(&cluster).await?;
    let before = groups(&cluster, 1).await?;
    restart(&mut cluster, |_| Ok(())).await?;
    assert_eq!(groups(&cluster, 1).await?, before);
    correct(&cluster).await?;
    check_corrected(&cluster, 1).await?;
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_that_joins_and_a_restored_one_have_the_same_answers() -> Result<()> {
    let mut cluster = shop().await?;
    correct(&cluster).await?;
    let file = cluster.backup(1).await?;
    take_snapshot(&cluster).await?;
    cluster.launch_empty(2).await?;
    cluster.operators(1).add_learner(add_learner(2)).await?;
    let view = async || cluster.view(2, "a-cash").await;
    until_ok("node 2 has caught up", view).await?;
    check_corrected(&cluster, 2).await?;

    cluster.stop(2).await?;
    cluster.stop(1).await?;
    fs::remove_dir_all(cluster.folder(1))?;
    let Peer { client, raft } = peer(1);
    let peers = [address::Peer {
        id: 1,
        client,
        raft,
    }];
    let env = cluster.client_env();
    let id = RestoreId([7; RestoreId::BYTES]);
    let source = Source::read(file, id, &env).map_err(anyhow::Error::msg)?;
    let disk = billing_store::create(&cluster.folder(1), &source.identity(1, &peers, &env))?;
    source.fill(&disk, 1, &peers, &env).await?;
    drop(disk);
    cluster.restart(1).await?;
    cluster.until_ready().await?;
    check_corrected(&cluster, 1).await?;
    cluster.stop_all().await
}

/// Restarts the node. `change` gets its folder in between.
pub async fn restart(cluster: &mut Cluster, change: fn(&Path) -> Result<()>) -> Result<()> {
    cluster.stop(1).await?;
    change(&cluster.folder(1))?;
    cluster.restart(1).await?;
    cluster.until_ready().await
}

/// Rewrites the archive as earlier releases wrote it: the same rows, and no index.
pub fn remove_index(folder: &Path, change: fn(&mut ArchiveRow)) -> Result<()> {
    let old = billing_store::open(folder, 1, None)?.archive;
    let position = old.position()?;
    let mut rows = Vec::new();
    for table in ArchiveTable::ALL {
        for (number, value) in old.scan(table, 0, u64::MAX, usize::MAX)? {
            let read = billing_core::ArchivedInvoice::read(number, value.clone());
            let (name, tag) = read
                .map(|view| (view.invoice.as_str().into(), view.status as u8))
                .unwrap_or_default();
            rows.push(ArchiveRow {
                table,
                number,
                name,
                tag,
                value,
                known_fields: None,
            });
        }
    }
    let kept = |table| rows.iter().filter(|row| row.table == table).count();
    ensure!(kept(ArchiveTable::Audit) > 1, "the audit log is in memory");
    rows.iter_mut().for_each(change);
    drop(old);
    fs::remove_file(folder.join("archive"))?;
    fs::remove_file(folder.join("archive.sums"))?;
    let disk = billing_store::open(folder, 1, None)?;
    Ok(disk.archive.append(&rows, position)?)
}

/// Makes that record unreadable, so that the index stops before it.
pub fn spoil_second_record(row: &mut ArchiveRow) {
    if (row.table, row.number) == (ArchiveTable::Invoices, 2) {
        row.value.clear();
    }
}

#[tokio::test]
#[ignore = "long"]
async fn an_archive_without_an_index_gets_one() -> Result<()> {
    let mut cluster = shop().await?;
    correct(&cluster).await?;
    take_snapshot(&cluster).await?;
    restart(&mut cluster, |folder| remove_index(folder, |_| {})).await?;
    check_corrected(&cluster, 1).await?;
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn while_the_index_lags_lists_are_complete_and_sums_are_refused() -> Result<()> {
    let mut cluster = shop().await?;
    correct(&cluster).await?;
    take_snapshot(&cluster).await?;
    // The index stops before a record that no list needs: the first one of `d-struck`.
    restart(&mut cluster, |folder| {
        remove_index(folder, spoil_second_record)
    })
    .await?;
    check_lists(&cluster, 1).await?;
    let in_test = members(&cluster, 1, "EUR", ReportGroup::CollectedInTest).await?;
    assert_eq!(in_test, ["b-test"]);
    let lag = "1 of 9 records";
    failed(report(&cluster, 1, 0).await, Code::Unavailable, lag);
    failed(customers(&cluster, 1, "a", 0).await, Code::Unavailable, lag);
    cluster.stop_all().await
}
