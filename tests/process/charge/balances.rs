//! Balances through `billing-client` on real nodes: lists beyond one message, and every way in
//! which a ledger is stored.

use anyhow::Result;
use billing_client::Client;
use billing_client::v1::{self, EntryKind, RecordEntryRequest};
use billing_testkit::harness::steps::{back_up, restore, start_cluster};
use billing_testkit::harness::{TIMEOUT, invoice};
use futures::TryStreamExt;

/// All invoices as the client's node has them, without the index of the read. Their cases are left
/// out too, because a restore pauses all charges.
async fn balances(client: &Client) -> Result<Vec<v1::InvoiceBalance>> {
    let mut request = v1::ListBalancesRequest::default();
    let list = request.list.get_or_insert_default();
    list.page_size = 1_000;
    list.stale_ok = true;
    let mut all: Vec<_> = client.balances(request).try_collect().await?;
    for invoice in all.iter_mut().flat_map(|shown| &mut shown.invoice) {
        invoice.applied_index = 0;
    }
    for collection in all.iter_mut().flat_map(|shown| &mut shown.collection) {
        collection.set_case(v1::CollectionCase::Unspecified);
        collection.set_reason(v1::PersonReason::Unspecified);
    }
    Ok(all)
}

#[tokio::test]
#[ignore = "long"]
async fn balances_survive_a_kill_a_snapshot_and_a_restore() -> Result<()> {
    let (_folder, mut cluster) = start_cluster(1, &[]).await?;
    let client = cluster.client.clone();

    // More rows than one request takes, by their number and by their bytes.
    let ids: Vec<_> = (0..1_100).map(|nth| format!("row-{nth:04}")).collect();
    let mut rows: Vec<_> = ids
        .iter()
        .map(|id| v1::Row::new(invoice(id, "ana", 500)))
        .collect();
    for row in &mut rows[..80] {
        row.counted_payment_ids = (0..64).map(|nth| format!("{nth:0128}")).collect();
    }
    rows[1_099].invoice = None;
    let reported = client.report_rows("shop", rows).await?;
    // The client repeats a request whose answer is late, and the repeat finds its rows unchanged.
    assert_eq!(reported.submitted + reported.unchanged, 1_099);
    assert_eq!(reported.refused[0].position, 1_099);
    let ids: Vec<_> = ids.iter().map(String::as_str).collect();
    let found = client.get_balances(&ids, false).await?;
    assert_eq!(found.iter().position(Option::is_none), Some(1_099));

    cluster.submit([invoice("inv-1", "ben", 8_000)]).await?;
    for (id, kind, amount_minor, payment_id) in [
        ("cash", EntryKind::Transfer, 1_000, ""),
        ("goodwill", EntryKind::CreditNote, 500, ""),
        ("pi_1", EntryKind::Payment, 3_000, ""),
        ("re_1", EntryKind::Refund, 200, "pi_1"),
        ("du_1", EntryKind::Dispute, 100, "pi_1"),
    ] {
        let mut entry = RecordEntryRequest::new("inv-1", id, kind);
        entry.amount_minor = amount_minor;
        entry.payment_id = payment_id.to_owned();
        client.record_entry(entry).await?;
    }
    let before = balances(&client).await?;
    assert_eq!(before.len(), 1_100);
    let balance = before[0].balance.clone().unwrap_or_default();
    assert_eq!((balance.due_minor, balance.entries.len()), (3_600, 5));

    for from_snapshot in [false, true] {
        if from_snapshot {
            client
                .take_snapshot_of(&cluster.endpoint(1), TIMEOUT)
                .await?;
        }
        cluster.kill(1)?;
        cluster.start_node(1)?;
        cluster.wait_for_agreement().await?;
        client.ledger(false).await?;
        assert!(
            balances(&client).await? == before,
            "snapshot: {from_snapshot}"
        );
    }

    back_up(&cluster).await?;
    cluster.stop().await?;
    let mut restored = restore(&cluster, "restored").await?;
    assert!(balances(&restored.client).await? == before);
    restored.stop().await
}
