//! `FindInvoiceIds` finds an own invoice by each of its names, in memory and in the archive.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use billing_client::{ChargeOutcome, Client, OwnCharge, PaymentFailure, PaymentNews, v1};
use billing_core::{ArchivedInvoice, IdempotencyKey};
use billing_raft::archivist::derive;
use billing_store::{ArchiveRow, ArchiveTable};

use super::application::{TOTAL_MINOR, pay};
use super::report::{restart, take_snapshot};
use crate::harness::Cluster;

async fn find(client: &Client, names: &[String]) -> Result<v1::FindInvoiceIdsResponse> {
    let request = v1::FindInvoiceIdsRequest {
        names: names.to_vec(),
        ..Default::default()
    };
    Ok(client.find_invoice_ids(request).await?)
}

/// Gives three invoices a name of each kind, and returns those names.
async fn fill(client: &Client) -> Result<Vec<String>> {
    let key = pay(client, "paid", "pay_1").await?;
    let failed = PaymentNews::failed("paid", "pay_0", PaymentFailure::new("no_funds"));
    pay(client, "back", "pay_2").await?;
    for news in [
        failed,
        PaymentNews::returned("back", "pay_2", "RET_1", TOTAL_MINOR),
        PaymentNews::refunded("paid", "pay_1", "Re_1", 100),
        PaymentNews::pending("early", "pay_3", None),
    ] {
        client.report_payment(news).await?;
    }
    let reference = IdempotencyKey::parse(&key)?.reference();
    let names = [
        "pay_1", &reference, "pay_0", "unknown", "pay_2", "pay_3", "ret_1", "re_1",
    ];
    Ok(names.map(str::to_owned).into())
}

async fn check(client: &Client, names: &[String]) -> Result<()> {
    let response = find(client, names).await?;
    let found = response.found.iter();
    let found: Vec<_> = found
        .map(|found| (found.name_index, found.invoice_id.as_str()))
        .collect();
    assert_eq!(
        found,
        [
            (0, "paid"),
            (1, "paid"),
            (2, "paid"),
            (4, "back"),
            (5, "early"),
            (6, "back"),
            (7, "paid")
        ]
    );
    Ok(())
}

/// Rewrites the archive as version 0.7 leaves it: with a complete index that has no references.
fn index_as_before(folder: &Path, change: fn(&mut [ArchiveRow])) -> Result<()> {
    let old = billing_store::open(folder, 1, None)?.archive;
    let position = old.position()?;
    let mut rows = Vec::new();
    for (number, value) in old.scan(ArchiveTable::Invoices, 0, u64::MAX, usize::MAX)? {
        let read = ArchivedInvoice::read(number, value).context("an archived invoice")?;
        rows.push(ArchiveRow {
            table: ArchiveTable::Invoices,
            number,
            name: read.invoice.as_str().into(),
            tag: read.status as u8,
            value: read.record,
            known_fields: None,
        });
    }
    drop(old);
    fs::remove_file(folder.join("archive"))?;
    fs::remove_file(folder.join("archive.sums"))?;
    let archive = billing_store::open(folder, 1, None)?.archive;
    let archive = archive.with_segment_bytes(1);
    archive.append_and_index(&rows, position, derive)?;
    assert_eq!(archive.indexed()?.invoices, position.invoices);
    change(&mut rows);
    Ok(archive.append(&rows, position)?)
}

#[tokio::test]
async fn an_invoice_in_memory_is_found_also_after_a_snapshot() -> Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let names = fill(&cluster.client()?).await?;
    check(&cluster.client()?, &names).await?;
    take_snapshot(&cluster).await?;
    restart(&mut cluster, |_| Ok(())).await?;
    check(&cluster.client()?, &names).await?;
    cluster.stop_all().await
}

#[tokio::test]
async fn an_archived_invoice_is_never_missed_while_its_names_are_indexed() -> Result<()> {
    let mut cluster = Cluster::tuned(1, |config| config.settled_kept = 0).await?;
    let names = fill(&cluster.client()?).await?;
    assert_eq!(cluster.archived(1).await?, 2);
    check(&cluster.client()?, &names).await?;
    take_snapshot(&cluster).await?;
    restart(&mut cluster, |folder| index_as_before(folder, |_| {})).await?;
    check(&cluster.client()?, &names).await?;

    // The new index stops before an unreadable record.
    restart(&mut cluster, |folder| {
        index_as_before(folder, |rows| rows[0].value.clear())
    })
    .await?;
    let response = find(&cluster.client()?, &names).await?;
    assert!(
        response.unindexed_records > 0 && response.found.is_empty(),
        "{response:?}"
    );
    cluster.stop_all().await
}

#[tokio::test]
async fn an_archived_invoice_is_found_by_a_payment_that_has_failed_at_once() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.settled_kept = 0).await?;
    let client = cluster.client()?;
    let failed = ChargeOutcome::PaymentFailed {
        payment_id: "tr_1".to_owned(),
        failure: PaymentFailure::new("no_funds"),
    };
    let charge = OwnCharge::new("inv", TOTAL_MINOR, "EUR", "cus-1");
    let send = |_| async { Ok(failed.clone()) };
    client.charge_once(&charge, "app/1", send).await?;
    client.cancel_own_invoice("inv", "void").await?;
    assert_eq!(cluster.archived(1).await?, 1);
    let found = find(&client, &["tr_1".to_owned()]).await?.found;
    let ids: Vec<_> = found.iter().map(|one| one.invoice_id.as_str()).collect();
    assert_eq!(ids, ["inv"]);
    cluster.stop_all().await
}
