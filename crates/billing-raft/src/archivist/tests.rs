//! Tests of the queue to the archive, and of searches in its audit records.

use billing_core::{Actor, Bootstrap, Command, Config, FinishUpgrade, InvoiceStatus, Stamp};
use billing_store::{DeriveIndexFields, Disk, Identity, IndexFields};

use super::*;

fn disk_in(folder: &std::path::Path) -> Result<Disk, StoreError> {
    let identity = Identity {
        cluster: "tests".into(),
        node: 1,
        created_unix_ms: 0,
    };
    billing_store::create(&folder.join("node"), &identity)
}

#[test]
fn a_history_finds_each_chunk_once_however_far_the_index_is() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = disk_in(folder.path())?.archive;
    let invoice = InvoiceId::new("inv-7").expect("an id");
    // Every second chunk names the invoice. Its filter has all bits, and the others have none.
    let chunks = (1..=150).flat_map(|first| {
        let names_it = first % 2 == 1;
        rows_of(
            Archived::Audit(ArchivedAudit {
                first,
                filter: vec![if names_it { u8::MAX } else { 0 }; 2_048],
                records: archive_index::audit_key(&invoice).repeat(names_it.into()),
            }),
            None,
        )
    });
    let nowhere = ArchivePosition::default();
    let chunks: Vec<_> = chunks.collect();
    let derive: DeriveIndexFields = |_, key| {
        let keys: Vec<_> = (!key.is_empty())
            .then(|| key.to_vec())
            .into_iter()
            .collect();
        Some(IndexFields {
            keys,
            ..IndexFields::default()
        })
    };
    let mut chunks = chunks.chunks(20);
    loop {
        let more_rows = chunks.next().unwrap_or_default();
        archive.append(more_rows, nowhere)?;
        let last = archive
            .search_back(ArchiveTable::Audit, 0..148, 1, |_| true)?
            .0[0];
        let mut found = Vec::new();
        let mut more = Some(148);
        while let Some(before) = more {
            let page = chunks_of(&archive, &invoice, before)?;
            found.extend(page.0);
            more = page.1;
        }
        assert_eq!(
            found,
            (1..=last)
                .filter(|first| first % 2 == 1)
                .rev()
                .collect::<Vec<_>>()
        );
        if more_rows.is_empty() {
            return Ok(());
        }
        archive.append_and_index(&[], nowhere, derive)?;
    }
}

#[test]
fn the_archive_uses_a_new_format_only_after_its_upgrade() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = disk_in(folder.path())?.archive;
    let mut ledger = Ledger::new(Config::default());
    for (release, compresses, writes_runs) in [
        (4, false, false),
        (5, true, false),
        (6, true, false),
        (7, true, true),
    ] {
        let start = Command::StartRelease(FinishUpgrade {
            release,
            settled_kept: 1,
            audit_kept: u32::MAX,
        });
        ledger.apply(Stamp::default(), &[(Actor::ledger(), start)]);
        follow_release(&archive, &ledger);
        assert_eq!(archive.compresses(), compresses, "release {release}");
        assert_eq!(archive.writes_runs(), writes_runs, "release {release}");
    }
    Ok(())
}

#[tokio::test]
async fn a_read_waits_only_for_a_record_that_is_not_written() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = disk_in(folder.path())?.archive;
    let invoice = |number| ArchivedInvoice {
        number,
        invoice: InvoiceId::new(&format!("inv-{number}")).expect("an id"),
        status: InvoiceStatus::Paid,
        record: vec![7],
        listing: None,
    };
    let rows = rows_of(Archived::Invoice(invoice(1)), None);
    archive.append(&rows, ArchivePosition::default())?;
    let archivist = Archivist::new(archive, Offload::Inline, FailStop::new(|_| {}));
    archivist.push(vec![invoice(2)], Vec::new());

    let written = std::pin::pin!(archivist.own_records(vec![1]));
    assert!(futures::poll!(written).is_ready());
    let mut queued = std::pin::pin!(archivist.own_records(vec![1, 2]));
    assert!(futures::poll!(&mut queued).is_pending());
    let running = tokio::spawn(archivist.clone().run());
    assert_eq!(queued.await?.len(), 2);
    running.abort();
    Ok(())
}

#[tokio::test]
async fn an_evicted_invoice_is_indexed_without_decoding_its_record() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = disk_in(folder.path())?.archive;
    let archivist = Archivist::new(archive.clone(), Offload::Inline, FailStop::new(|_| {}));
    let mut ledger = Ledger::new(Config::default());
    let bootstrap = Command::Bootstrap(Bootstrap {
        ledger_id: LedgerId::new("L").expect("an id"),
        no_prior_charges: true,
    });
    ledger.apply(Stamp::default(), &[(Actor::ledger(), bootstrap)]);
    archivist.follow_release(&ledger);
    let unreadable = ArchivedInvoice {
        number: 1,
        invoice: InvoiceId::new("inv-1").expect("an id"),
        status: InvoiceStatus::Paid,
        record: vec![7],
        listing: Some(Arc::default()),
    };
    archivist.push(vec![unreadable], Vec::new());
    archivist.write_queued().await?;
    assert_eq!(archive.indexed()?.invoices, 1);
    assert_eq!(archive.indexed_second()?, 1);
    Ok(())
}

/// A snapshot waits for this. The log entries that archived the records are purged afterwards.
#[tokio::test]
async fn records_are_durable_when_they_count_as_written() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let disk = disk_in(folder.path())?;
    let fail_stop = FailStop::new(|_| {});
    let archivist = Archivist::new(disk.archive.clone(), Offload::Thread, fail_stop);
    let archived = (1..=3).map(|number| ArchivedInvoice {
        number,
        invoice: InvoiceId::new(&format!("inv-{number}")).expect("an id"),
        status: InvoiceStatus::Paid,
        record: vec![7; PAGE_BYTES],
        listing: None,
    });
    archivist.push(archived.collect(), Vec::new());
    let mut written = std::pin::pin!(archivist.written(archivist.queued()));
    assert!(futures::poll!(&mut written).is_pending());
    let running = tokio::spawn(archivist.clone().run());
    written.await;
    assert_eq!(disk.archive.position()?.invoices, 3);
    assert!(disk.archive.get(ArchiveTable::Invoices, 3)?.is_some());
    running.abort();
    Ok(())
}
