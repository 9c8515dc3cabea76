//! Invoices that were settled long ago leave the memory. Clients notice no difference.

use std::assert_matches;
use std::time::Duration;

use anyhow::Result;
use billing_core::{
    Actor, Archived, AuditRecord, CHAIN_START, CancelInvoice, Command, InvoiceId, Ledger,
    verify_chain,
};
use billing_proto::{Failure, backup, v1};
use billing_testkit::harness::{TIMEOUT, wait_until};
use futures::{TryStreamExt, future::try_join_all};
use tonic::Code;

use super::calls::{
    acquire, add_learner, assert_refused, batch, begin, charged, get_invoice, history, invoice,
    pages, settle, submit,
};
use super::report::fill_audit_log;
use crate::harness::Cluster;

const INVOICES: [&str; 5] = ["inv-1", "inv-2", "inv-3", "inv-4", "inv-5"];

/// A cluster whose ledger keeps one settled invoice in memory, with five paid ones.
async fn five_paid(nodes: u64) -> Result<Cluster> {
    let cluster = Cluster::tuned(nodes, |config| {
        config.settled_kept = 1;
        config.snapshot_every = 10;
        config.log_kept = 0;
    })
    .await?;
    let invoices = INVOICES.map(|id| invoice(id, 500));
    submit(&cluster, invoices.into()).await?;
    for id in INVOICES {
        let paid = v1::MarkInvoicePaidRequest {
            invoice_id: id.into(),
            reference: format!("transfer of {id}"),
        };
        cluster.invoices(1).mark_invoice_paid(paid).await?;
    }
    Ok(cluster)
}

#[tokio::test]
#[ignore = "long"]
async fn an_archived_invoice_is_found_and_never_charged_again() -> Result<()> {
    let cluster = five_paid(3).await?;
    for at in 1..=3 {
        for id in INVOICES {
            let view = cluster.view(at, id).await?;
            assert_eq!(view.status(), v1::InvoiceStatus::Paid, "{id}");
            assert_eq!(view.charge_reference, format!("transfer of {id}"));
        }
        assert_eq!(cluster.archived(at).await?, 4, "they are not in memory");
    }
    for id in INVOICES {
        let again = cluster.try_lease(2, id, "ana").await;
        assert_refused!(again, AlreadyExists, AlreadyPaid);
    }
    submit(&cluster, vec![invoice("inv-1", 500)]).await?;
    let status = cluster.status(1).await?;
    let mut paid = status
        .invoices
        .iter()
        .filter(|count| count.status() == v1::InvoiceStatus::Paid);
    assert_eq!(paid.next().map(|paid| paid.count), Some(5));
    cluster.stop_all().await
}

#[tokio::test]
async fn a_list_has_archived_invoices_in_order() -> Result<()> {
    let cluster = five_paid(1).await?;
    submit(&cluster, vec![invoice("inv-2b", 500)]).await?;
    for (status, wanted) in [
        (
            v1::InvoiceStatus::Unspecified,
            vec!["inv-1", "inv-2", "inv-2b", "inv-3", "inv-4", "inv-5"],
        ),
        (v1::InvoiceStatus::Paid, INVOICES.into()),
        (v1::InvoiceStatus::Pending, vec!["inv-2b"]),
        (v1::InvoiceStatus::Cancelled, vec![]),
    ] {
        assert_eq!(cluster.listed(status, 2).await?, wanted, "{status:?}");
    }
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_that_joins_and_a_backup_get_the_archive() -> Result<()> {
    let mut cluster = five_paid(1).await?;
    let mut operators = cluster.operators(1);
    cluster.purge_log(1).await?;
    cluster.launch_empty(2).await?;
    // A client repeats this call, so a node that is behind does not fail a backup.
    let early = cluster
        .operators(2)
        .backup(v1::BackupRequest::default())
        .await;
    assert_matches!(
        early.err().map(Failure::from),
        Some(Failure::NotApplied(why)) if why.code() == Code::Unavailable && why.message().contains("no ledger")
    );
    operators.add_learner(add_learner(2)).await?;
    wait_until("node 2 has the archive", TIMEOUT, async || {
        Ok(cluster.archived(2).await? == 4)
    })
    .await?;
    let stale = v1::GetInvoiceRequest {
        stale_ok: true,
        ..get_invoice("inv-1")
    };
    let view = cluster.invoices(2).get_invoice(stale).await?.into_inner();
    assert_eq!(view.status(), v1::InvoiceStatus::Paid);

    let mut file = cluster.backup(1).await?;
    let mut ids = Vec::new();
    let verified = backup::verify_with::<Ledger>(&mut file, |_| {}, &mut |archived| {
        if let Archived::Invoice(invoice) = archived {
            ids.push(invoice.invoice.to_string());
        }
        Ok(())
    });
    assert_eq!(verified?.1.archived_count(), 4);
    assert_eq!(ids, INVOICES[..4]);
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn archived_audit_records_are_read_and_verified() -> Result<()> {
    let cluster = Cluster::tuned(1, |config| config.audit_kept = 2 * 1_024).await?;
    cluster.leased(1, "first", "ana").await?;
    for round in 0..5 {
        let items = (0..1_000).map(|nth| acquire(&format!("id-{round}-{nth}"), "ana"));
        cluster.leases(1).acquire_leases(batch(items)).await?;
    }
    let mut records = Vec::new();
    for record in cluster.audit_log(1, 0, 0).await? {
        let hash = record.hash.as_slice().try_into()?;
        records.push(AuditRecord::from_canonical(&record.canonical, hash)?);
    }
    assert!(records.len() > 5_000, "{} records", records.len());
    assert_eq!(records.first().map(|first| first.index), Some(1));
    verify_chain(&records, CHAIN_START)?;
    let mut invoices = cluster.invoices(1);
    let history = invoices
        .get_invoice_history(history("first"))
        .await?
        .into_inner()
        .records;
    assert_eq!(history.len(), 1, "{history:?}");
    let same = records
        .iter()
        .find(|record| record.index == history[0].index);
    assert_eq!(
        same.map(|same| same.hash.to_vec()),
        Some(history[0].hash.clone())
    );
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn audit_records_are_compressed_also_on_a_node_that_joins() -> Result<()> {
    let mut cluster = Cluster::tuned(1, |config| {
        config.audit_kept = 2 * 1_024;
        config.log_kept = 0;
    })
    .await?;
    fill_audit_log(&cluster).await?;
    cluster.purge_log(1).await?;
    cluster.launch_empty(2).await?;
    cluster.operators(1).add_learner(add_learner(2)).await?;
    cluster.same_state().await?;
    let records = cluster.audit_log(1, 0, 0).await?;
    assert!(cluster.audit_log(2, 0, 0).await? == records);
    // A plain record has the length of an id before it, and a key of the index an `a`.
    for at in 1..=2 {
        let file = std::fs::read(cluster.folder(at).join("archive"))?;
        let has = |text: &[u8]| file.windows(text.len()).any(|bytes| bytes == text);
        assert!(!has(b"\x0cfiller-0-700"), "node {at}");
        assert!(at == 2 || has(b"afiller-0-700"), "it is not archived");
    }
    cluster.stop_all().await
}

#[tokio::test]
#[ignore = "long"]
async fn a_search_that_runs_out_of_time_continues_on_the_next_page() -> Result<()> {
    let mut cluster = Cluster::new(1)?;
    cluster.limits.search_time_max = Duration::ZERO;
    cluster.tune = |config| config.settled_kept = 1;
    let cluster = cluster.bootstrap().await?;
    // A search reads 1,000 archived records at a time. inv-1500 stays in memory.
    let wanted = ["inv-1000", "inv-1500", "inv-2000", "inv-2001", "inv-2099"];
    let ids = (0..2_100).map(|nth| format!("inv-{nth:04}"));
    submit(&cluster, ids.clone().map(|id| invoice(&id, 500)).collect()).await?;
    for id in wanted {
        let held = cluster.leased(1, id, "ana").await?;
        let attempt = cluster.begun(begin(&held, None)).await?;
        let settle = settle(&held, &attempt, charged(&format!("payment of {id}")));
        if id != "inv-1500" {
            cluster.charges(1).settle_charge(settle).await?;
        }
    }
    let cancel = |id: String| {
        let invoice = InvoiceId::new(&id)?;
        let reason = None;
        Ok(Command::CancelInvoice(CancelInvoice { invoice, reason }))
    };
    let cancels = ids
        .filter(|id| !wanted.contains(&&**id))
        .map(cancel)
        .collect::<Result<Vec<_>>>()?;
    cluster.apply_all(1, cancels.into_iter()).await?;
    // Each log entry archives a limited number of invoices.
    wait_until("the invoices are archived", TIMEOUT, async || {
        let tick = cluster.node(1).propose(Actor::ledger(), Command::Tick);
        tick.await??;
        Ok(cluster.archived(1).await? == 2_098)
    })
    .await?;
    let client = &cluster.invoices(1);

    // A customer has an index, so one call is enough.
    let request = v1::ListInvoicesRequest {
        customer_id: "nobody".into(),
        ..Default::default()
    };
    let page = client.clone().list_invoices(request).await?.into_inner();
    assert_eq!((page.invoices.len(), &*page.next_page_token), (0, ""));

    // More searches than the node runs at a time, with pages that end by size or by time.
    let searches = (1..=8).map(|page_size| {
        pages(async move |page_token| {
            let request = v1::FindInvoicesRequest {
                provider: "manual".into(),
                page_size,
                page_token,
                ..Default::default()
            };
            let page = client.clone().find_invoices(request).await?.into_inner();
            Ok((page.invoices, page.next_page_token))
        })
    });
    for pages in try_join_all(searches).await? {
        assert!(pages[0].is_empty(), "the first call ends before a match");
        let found = pages.into_iter().flatten().filter_map(|row| row.invoice);
        assert_eq!(found.map(|row| row.invoice_id).collect::<Vec<_>>(), wanted);
    }
    cluster.stop_all().await
}

#[tokio::test]
async fn an_audit_log_that_a_shutdown_cuts_short_ends_with_an_error() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    // More bytes than the connection buffers.
    let invoices = (0..1_000).map(|nth| invoice(&format!("{nth:0128}"), 500));
    submit(&cluster, invoices.collect()).await?;
    let request = v1::ReadAuditLogRequest::default();
    let log = cluster.operators(1).read_audit_log(request).await?;
    let (stopped, read) =
        tokio::join!(cluster.stop_all(), log.into_inner().try_collect::<Vec<_>>());
    let count = read.map(|records| records.len());
    assert!(count.is_err(), "{count:?}");
    stopped
}

#[tokio::test]
async fn the_newest_come_first_and_once_wherever_they_are() -> Result<()> {
    let cluster = five_paid(1).await?;
    submit(&cluster, vec![invoice("abc-6", 500)]).await?;
    // This brings inv-2 back into memory, and leaves its archived record outdated.
    let again = v1::StrikePaymentRequest {
        invoice_id: "inv-2".into(),
        reference: "transfer of inv-2".into(),
        evidence: "a slip".into(),
    };
    cluster.charges(1).strike_payment(again).await?;
    assert!(cluster.archived(1).await? >= 2);
    let list = async |change: fn(&mut v1::ListBalancesRequest)| {
        let mut request = v1::ListBalancesRequest {
            newest_first: Some(v1::NewestFirst::default()),
            ..Default::default()
        };
        request.list.get_or_insert_default().page_size = 2;
        change(&mut request);
        let mut ids = Vec::new();
        loop {
            let page = cluster
                .balances(1)
                .list_balances(request.clone())
                .await?
                .into_inner();
            ids.extend(
                page.invoices
                    .into_iter()
                    .filter_map(|row| Some(row.invoice?.invoice?.invoice_id)),
            );
            if page.next_page_token.is_empty() {
                return anyhow::Ok(ids.join(" "));
            }
            request.list.get_or_insert_default().page_token = page.next_page_token;
        }
    };
    assert_eq!(list(|_| {}).await?, "abc-6 inv-5 inv-4 inv-3 inv-2 inv-1");
    assert_eq!(list(|request| request.unpaid = true).await?, "abc-6 inv-2");
    let paid = list(|request| {
        request
            .list
            .get_or_insert_default()
            .set_status(v1::InvoiceStatus::Paid)
    });
    assert_eq!(paid.await?, "inv-5 inv-4 inv-3 inv-1");
    let named = list(|request| request.newest_first.get_or_insert_default().name = "INV3".into());
    assert_eq!(named.await?, "inv-3");
    let returned = list(|request| {
        request
            .newest_first
            .get_or_insert_default()
            .set_needs_person(v1::PersonReason::MoneyReturned)
    });
    assert_eq!(returned.await?, "inv-2");
    Ok(())
}
