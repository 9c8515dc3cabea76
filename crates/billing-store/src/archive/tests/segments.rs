//! Searches and sums while a segment is open, while sealed ones are merged, and after a restart.

use std::ops::ControlFlow;

use super::*;
use crate::archive::progress::IndexProgress;

const CUSTOMERS: u64 = 7;

/// About thirty invoices fill a segment.
fn open_with_segments(folder: &Path) -> Result<Archive, StoreError> {
    let archive = Archive {
        segment_bytes: 1_000,
        ..open_in(folder, 7)?
    };
    archive.append_and_index(&[], NOWHERE, derive)?;
    Ok(archive)
}

fn payment(number: u64) -> String {
    format!("pay-{}", number * 7_919 % 10_007)
}

/// An invoice with a customer and a payment, and an audit row about that customer.
fn rows_of(number: u64) -> [ArchiveRow; 2] {
    let customer = number % CUSTOMERS;
    let audit = ArchiveRow {
        table: ArchiveTable::Audit,
        ..row(number, "", &format!(" log-{customer}"))
    };
    let keys = format!("cus-{customer} {}", payment(number));
    [invoice(number, &keys), audit]
}

fn check_searches(archive: &Archive, last: u64) -> Result<(), StoreError> {
    let of_first = || (1..=last).filter(|number| number % CUSTOMERS == 1);
    assert!(numbers(archive, "cus-1")?.into_iter().eq(of_first()));
    let newest = archive.audit_with(b"log-1", u64::MAX, 5)?;
    assert!(newest.into_iter().eq(of_first().rev().take(5)));
    assert_eq!(archive.keys(b"cus-", 99)?.len() as u64, CUSTOMERS.min(last));

    let all = 1..=last + 99;
    let keys: Vec<Vec<u8>> = all.clone().map(|number| payment(number).into()).collect();
    for (number, page) in all.zip(archive.names_of_each(&keys, 9)?) {
        let found = page.found.iter().map(|(_, number)| *number);
        assert!(found.eq((number <= last).then_some(number)), "{number}");
    }

    let mut entries = 0;
    archive.scan_index(b"", |_| {
        entries += 1;
        ControlFlow::Continue(())
    })?;
    assert_eq!(entries, 3 * last);
    let sums = archive.sums()?;
    let counted: u64 = sums.by_name.iter().map(|(_, sum)| sum.count).sum();
    assert_eq!((sums.last, counted), (last, 2 * last));
    Ok(())
}

#[test]
fn searches_find_each_row_once_whatever_is_sealed() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let mut archive = open_with_segments(folder.path())?;
    let mut last = 0;
    for write in 1..=26 {
        let first = last + 1;
        last += write * 7 % 19 + 1;
        let rows: Vec<_> = (first..=last).flat_map(rows_of).collect();
        assert!(!archive.append_and_index(&rows, NOWHERE, derive)?);
        if write % 4 == 0 {
            drop(archive);
            archive = open_with_segments(folder.path())?;
        }
        check_searches(&archive, last)?;
    }
    Ok(())
}

#[test]
fn the_index_is_written_only_for_a_full_segment() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = open_with_segments(folder.path())?;
    let mut stored = IndexProgress::default();
    let mut seals = 0;
    for number in 1..=70 {
        archive.append_and_index(&rows_of(number), NOWHERE, derive)?;
        let now = archive.read(ArchiveStage::Whole, IndexProgress::stored_in)?;
        seals += usize::from(std::mem::replace(&mut stored, now) != now);
    }
    assert_eq!(seals, 2);
    check_searches(&archive, 70)
}

#[test]
fn a_repair_forgets_the_open_segment() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = Archive {
        segment_bytes: usize::MAX,
        ..open_in(folder.path(), 7)?
    };
    let rows: Vec<_> = (1..=ROWS).map(|nth| invoice(nth, "ana")).collect();
    archive.append_and_index(&rows, ALL_ROWS, derive)?;
    flip(folder.path(), b"inv-00200 ana");
    assert!(is_refused(check_all(&archive)));
    assert_eq!(repair(&archive)?, [200]);
    assert_eq!(archive.sums()?.by_name[0].1.count, ROWS);
    Ok(())
}
