//! The records of an archive, their index and their repair, on real files.

mod interrupted;
mod segments;

use std::fs;

use super::progress::INDEXED;
use super::*;

/// Without a cache, so that each read meets the file as it is. Each write seals a segment.
fn open_before_upgrade(folder: &Path, seed: u32) -> Result<Archive, StoreError> {
    let files = Box::new(ArchiveFolder {
        path: folder.to_owned(),
        _lock: crate::file_system::durable_files::lock(folder)?,
    });
    let database = ArchiveDatabase::open(files, ARCHIVE.into(), FolderSeed(seed), 0)?;
    Ok(Archive {
        segment_bytes: 1,
        ..Archive::new(database, FolderSeed(seed))
    })
}

/// As after a finished upgrade.
fn open_in(folder: &Path, seed: u32) -> Result<Archive, StoreError> {
    let archive = open_before_upgrade(folder, seed)?;
    archive.start_writing_runs();
    Ok(archive)
}

fn row(number: u64, name: &str, value: &str) -> ArchiveRow {
    ArchiveRow {
        table: ArchiveTable::Invoices,
        number,
        name: name.into(),
        tag: value.len() as u8,
        value: value.into(),
        known_fields: None,
    }
}

#[test]
fn records_are_found_by_number_and_by_name_after_a_restart() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = open_in(folder.path(), 7)?;
    assert_eq!(archive.position()?, ArchivePosition::default());
    assert_eq!(archive.names(None, b"", None, 9)?, ArchivedNames::default());
    let position = |invoices| ArchivePosition { invoices, audit: 0 };
    archive.append(
        &[row(1, "inv-7", "one"), row(2, "inv-10", "two")],
        position(2),
    )?;
    archive.append(&[row(3, "inv-7", "three")], position(3))?;
    archive.append(&[row(2, "inv-10", "two")], position(2))?;
    drop(archive);
    let archive = open_in(folder.path(), 7)?;
    assert_eq!(archive.position()?, position(3), "it never goes back");
    assert_eq!(
        archive.get(ArchiveTable::Invoices, 3)?,
        Some(b"three".to_vec())
    );
    assert_eq!(archive.get(ArchiveTable::Invoices, 4)?, None);
    let names = archive.names(None, b"", None, 9)?;
    let wanted = [("inv-10", 2), ("inv-7", 1), ("inv-7", 3)]
        .map(|(name, number)| (name.as_bytes().to_vec(), number));
    assert_eq!(names.found, wanted);
    assert_eq!(names.read_to, None);
    let page = archive.names(None, b"", None, 1)?;
    assert_eq!(page.found, wanted[..1]);
    assert_eq!(page.read_to, Some(b"inv-10".to_vec()));
    assert_eq!(archive.names(None, b"inv-10", None, 9)?.found, wanted[1..]);
    assert_eq!(
        archive.names(None, b"", Some(5), 9)?.found,
        wanted[2..],
        "its tag"
    );
    assert_eq!(archive.names(None, b"inv-7", None, 9)?.found, []);
    let some = archive.scan(ArchiveTable::Invoices, 2, u64::MAX, 0)?;
    assert_eq!(some, [(2, b"two".to_vec())], "one record at least");
    Ok(())
}

#[test]
fn a_record_of_another_folder_is_refused() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = open_in(folder.path(), 7)?;
    archive.append(&[row(1, "inv-7", "one")], ArchivePosition::default())?;
    drop(archive);
    let copied = open_in(folder.path(), 8)?;
    let read = copied.get(ArchiveTable::Invoices, 1);
    assert!(is_refused(read));
    Ok(())
}

/// A value is words. The first is the name, and each other one a key with the amount 10.
fn derive(table: ArchiveTable, value: &[u8]) -> Option<IndexFields> {
    let mut words = std::str::from_utf8(value).ok()?.split(' ').map(Vec::from);
    let name = words.next()?;
    let keys: Vec<Vec<u8>> = words.collect();
    let summed = keys.iter().filter(|_| table == ArchiveTable::Invoices);
    Some(IndexFields {
        name,
        tag: 0,
        amounts: summed.map(|key| (key.clone(), 10)).collect(),
        keys,
    })
}

fn invoice(number: u64, key: &str) -> ArchiveRow {
    let name = format!("inv-{number:05}");
    row(number, &name, &format!("{name} {key}"))
}

fn numbers(archive: &Archive, key: &str) -> Result<Vec<u64>, StoreError> {
    let names = archive.names(Some(key.as_bytes()), b"", None, usize::MAX)?;
    Ok(names.found.into_iter().map(|(_, number)| number).collect())
}

const NOWHERE: ArchivePosition = ArchivePosition {
    invoices: 0,
    audit: 0,
};

#[test]
fn both_indexes_decode_only_the_rows_without_known_fields() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = open_in(folder.path(), 7)?;
    archive.start_second_index(|_| derive(ArchiveTable::Audit, b"inv-00001 decoded"));
    let fields = |value: &str| derive(ArchiveTable::Invoices, value.as_bytes()).expect("words");
    let mut known = invoice(2, "ana");
    known.known_fields = Some(KnownFields {
        first: fields("inv-00002 ben"),
        second: fields("inv-00002 known"),
    });
    archive.append_and_index(&[invoice(1, "ana"), known], NOWHERE, derive)?;
    for (key, number) in [("ana", 1), ("decoded", 1), ("ben", 2), ("known", 2)] {
        assert_eq!(numbers(&archive, key)?, [number], "{key}");
    }
    Ok(())
}

#[test]
fn an_index_of_version_0_4_is_built_again_and_keeps_its_own_position() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = open_in(folder.path(), 7)?;
    archive.append(&[invoice(1, "ana may"), invoice(2, "ana")], NOWHERE)?;
    archive.write(|transaction| {
        transaction.open_table(INDEXED)?.insert(0, 2)?;
        let entry = names::entry(&mut BytesMut::new(), Some(b"ana"), b"inv-00001", 1, 0);
        NAMES_BY_KEY.insert(transaction, Destination::Tree, &[entry])
    })?;
    assert_eq!(archive.indexed()?.invoices, 0);

    archive.append_and_index(&[invoice(3, "may")], NOWHERE, derive)?;
    assert_eq!(archive.indexed()?.invoices, 3);
    assert_eq!(numbers(&archive, "ana")?, [1, 2]);
    assert_eq!(numbers(&archive, "may")?, [1, 3]);
    let sums = archive.sums()?.by_name;
    assert!(sums.len() == 2 && sums.iter().all(|(_, sum)| sum.amount == 20));
    let old_position = archive.read(ArchiveStage::Whole, |transaction| {
        let stored = transaction.open_table(INDEXED)?;
        Ok(stored.get(0)?.map(|last| last.value()))
    })?;
    assert_eq!(old_position, Some(2));
    Ok(())
}

#[test]
#[ignore = "long"]
fn an_index_that_lags_continues_after_a_restart_and_counts_each_row_once() -> Result<(), StoreError>
{
    let folder = tempfile::tempdir().expect("a folder");
    let archive = open_in(folder.path(), 7)?;
    let key = |number: u64| ["ana", "anabel", "ben"][(number % 2_500).min(2) as usize];
    let rows: Vec<_> = (1..=5_000).map(|nth| invoice(nth, key(nth))).collect();
    archive.append(&rows, NOWHERE)?;
    assert_eq!(archive.sums()?, ArchiveSums::default());
    assert!(archive.append_and_index(&[], NOWHERE, derive)?, "it lags");
    assert_eq!(archive.indexed()?.invoices, 2_521, "32 KiB of rows");
    drop(archive);

    let archive = open_in(folder.path(), 7)?;
    assert_eq!(archive.indexed()?.invoices, 2_521);
    assert!(!archive.append_and_index(&rows[..9], NOWHERE, derive)?);
    assert!(!archive.append_and_index(&[invoice(5_001, "ana")], NOWHERE, derive)?);
    assert!(!archive.append_and_index(&rows[4_990..], NOWHERE, derive)?);
    assert_eq!(numbers(&archive, "ana")?, [2_500, 5_000, 5_001]);
    assert_eq!(numbers(&archive, "anabel")?, [1, 2_501]);
    assert_eq!(numbers(&archive, "an")?, [0; 0]);
    let page = archive.names(Some(b"ana"), b"inv-02500", None, 1)?;
    assert_eq!(page.found, [(b"inv-05000".to_vec(), 5_000)]);
    assert_eq!(page.read_to, Some(b"inv-05000".to_vec()));
    assert_eq!(archive.keys(b"an", 9)?, [b"ana".as_slice(), b"anabel"]);
    assert_eq!(archive.keys(b"", 1)?, [b"ana"]);
    let sum = |(key, count): (&str, u64)| {
        let amount = u128::from(count) * 10;
        (key.into(), ArchiveSum { count, amount })
    };
    let by_name = [("ana", 3), ("anabel", 2), ("ben", 4_996)].map(sum).into();
    let last = 5_001;
    assert_eq!(archive.sums()?, ArchiveSums { last, by_name });
    Ok(())
}

#[test]
fn the_index_passes_numbers_without_a_row_but_no_unreadable_row() -> Result<(), StoreError> {
    let unreadable = ArchiveRow {
        value: vec![0xff],
        ..invoice(2, "ana")
    };
    for (second, indexed) in [(unreadable, 1), (invoice(5, "ana"), 9)] {
        let folder = tempfile::tempdir().expect("a folder");
        let archive = open_in(folder.path(), 7)?;
        let rows = [invoice(1, "ana"), second, invoice(3, "ana")];
        let position = ArchivePosition {
            invoices: 9,
            audit: 0,
        };
        assert!(!archive.append_and_index(&rows, position, derive)?);
        assert_eq!(archive.indexed()?.invoices, indexed);
        assert!(archive.get(ArchiveTable::Invoices, 3)?.is_some());
    }
    Ok(())
}

#[test]
fn old_audit_rows_are_removed_with_their_keys() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = open_in(folder.path(), 7)?;
    let append = |number, value| {
        let rows = [ArchiveTable::AuditFilters, ArchiveTable::Audit].map(|table| ArchiveRow {
            table,
            ..row(number, "", value)
        });
        let position = ArchivePosition {
            invoices: 0,
            audit: number,
        };
        archive.append_and_index(&rows, position, derive)
    };
    append(1, " ana ben")?;
    append(1_025, " ana")?;
    assert_eq!(archive.audit_with(b"ana", u64::MAX, 9)?, [1_025, 1]);
    assert_eq!(archive.audit_with(b"ana", 1_025, 9)?, [1]);
    assert_eq!(archive.audit_with(b"ana", 0, 9)?, [0; 0]);
    append(AUDIT_KEPT_MAX + 2, " cleo")?;
    assert_eq!(archive.audit_with(b"ana", u64::MAX, 9)?, [1_025]);
    assert_eq!(archive.keys(b"", 9)?, [b"ana".as_slice(), b"cleo"]);
    assert_eq!(archive.get(ArchiveTable::AuditFilters, 1)?, None);
    Ok(())
}

#[test]
fn searches_join_the_entries_from_before_and_after_the_upgrade() -> Result<(), StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = open_before_upgrade(folder.path(), 7)?;
    let append = |number: u64, name: &str| {
        let audit = ArchiveRow {
            table: ArchiveTable::Audit,
            ..row(number, "", " log")
        };
        let rows = [row(number, name, &format!("{name} ana by-{name}")), audit];
        let position = ArchivePosition {
            invoices: 0,
            audit: number,
        };
        archive.append_and_index(&rows, position, derive)
    };
    append(1, "b")?;
    append(2, "d")?;
    let has_runs = archive.read(ArchiveStage::Whole, |transaction| {
        Ok(open(transaction, NAMES.runs)?.is_some()
            || open(transaction, NAMES_BY_KEY.runs)?.is_some())
    })?;
    assert!(!has_runs, "an earlier release must find every entry");

    archive.start_writing_runs();
    // A restarted node stores row 2 again.
    for (number, name) in (2..).zip(["d", "c", "a", "e", "b"]) {
        append(number, name)?;
    }
    let by_name = [4, 1, 6, 3, 2, 5];
    assert_eq!(numbers(&archive, "ana")?, by_name);
    let names = archive.names(None, b"", None, 9)?.found;
    assert!(names.iter().map(|(_, number)| number).eq(&by_name));
    assert_eq!(archive.keys(b"by-", 3)?, [b"by-a", b"by-b", b"by-c"]);
    assert_eq!(archive.audit_with(b"log", 5, 3)?, [4, 3, 2]);
    let each = archive.names_of_each(&[b"by-b".into(), b"by-x".into()], 9)?;
    assert_eq!(each[0].found, [(b"b".into(), 1), (b"b".into(), 6)]);
    assert_eq!(each[1], ArchivedNames::default());

    let position = ArchivePosition {
        invoices: 0,
        audit: AUDIT_KEPT_MAX + 7,
    };
    archive.append_and_index(&[invoice(7, "ben")], position, derive)?;
    assert!(archive.keys(b"log", 9)?.is_empty());
    Ok(())
}

fn audit_rows(count: u64) -> Vec<ArchiveRow> {
    let chunk = |number| ArchiveRow {
        table: ArchiveTable::Audit,
        ..row(number, "", " ana")
    };
    (1..=count).map(chunk).collect()
}

const ROWS: u64 = 300;
const ALL_ROWS: ArchivePosition = ArchivePosition {
    invoices: ROWS,
    audit: 0,
};

/// A closed archive of [`ROWS`] invoices.
fn filled() -> Result<tempfile::TempDir, StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let rows: Vec<_> = (1..=ROWS).map(|nth| invoice(nth, "ana")).collect();
    open_in(folder.path(), 7)?.append_and_index(&rows, ALL_ROWS, derive)?;
    Ok(folder)
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("reads");
    change(&mut bytes);
    fs::write(path, bytes).expect("writes");
}

/// Flips a bit wherever the archive has `text`.
fn flip(folder: &Path, text: &[u8]) {
    change(&folder.join(ARCHIVE), |bytes| {
        let offsets: Vec<_> = (0..bytes.len())
            .filter(|at| bytes[*at..].starts_with(text))
            .collect();
        assert!(!offsets.is_empty());
        offsets.into_iter().for_each(|at| bytes[at + 4] ^= 1);
    });
}

fn check_all(archive: &Archive) -> Result<(), StoreError> {
    let mut next = Some(ArchiveCheckCursor::default());
    while let Some(cursor) = next {
        next = archive.check(&cursor)?;
    }
    Ok(())
}

/// Returns the rows that another node must send.
fn salvage(archive: &Archive) -> Result<Vec<u64>, StoreError> {
    while archive.stage() == ArchiveStage::Salvaging {
        archive.salvage(derive)?;
    }
    archive.absent(ArchiveTable::Invoices, &(1..=ROWS).collect::<Vec<_>>())
}

/// Does what a node does, and checks the result. Returns the rows that it had to fetch.
fn repair(archive: &Archive) -> Result<Vec<u64>, StoreError> {
    let absent = salvage(archive)?;
    let fetched = absent.iter().map(|nth| (*nth, invoice(*nth, "ana").value));
    archive.put(ArchiveTable::Invoices, fetched.collect(), derive)?;
    let found = archive.health().borrow().found;
    archive.finish_fetching(found, ALL_ROWS, false)?;
    archive.finish_indexing()?;
    assert!(is_refused(numbers(archive, "ana")), "it has no index yet");
    while archive.append_and_index(&[], NOWHERE, derive)? {}
    archive.finish_indexing()?;
    check_all(archive)?;
    assert_eq!(numbers(archive, "ana")?, (1..=ROWS).collect::<Vec<_>>());
    let names = archive.names(None, b"", None, usize::MAX)?;
    assert_eq!(names.found.len() as u64, ROWS);
    Ok(absent)
}

fn is_refused<T>(read: Result<T, StoreError>) -> bool {
    matches!(read, Err(StoreError::ArchiveDamaged { .. }))
}

#[test]
fn a_list_fails_at_a_damaged_index_which_needs_no_other_node() -> Result<(), StoreError> {
    let folder = filled()?;
    let archive = open_in(folder.path(), 7)?;
    flip(folder.path(), b"ana\0inv-00200");
    assert!(is_refused(numbers(&archive, "ana")));
    assert_eq!(repair(&archive)?, [0; 0]);
    Ok(())
}

#[test]
fn a_repair_ends_although_audit_rows_arrive_in_bulk() -> Result<(), StoreError> {
    let folder = filled()?;
    let archive = open_in(folder.path(), 7)?;
    flip(folder.path(), b"ana\0inv-00200");
    assert!(is_refused(numbers(&archive, "ana")));
    assert!(salvage(&archive)?.is_empty());
    let found = archive.health().borrow().found;
    archive.finish_fetching(found, ALL_ROWS, false)?;
    archive.append_and_index(&audit_rows(20), NOWHERE, derive)?;
    archive.finish_indexing()?;
    assert_eq!(archive.indexed()?.audit, 20);
    Ok(())
}

#[test]
fn the_check_finds_a_damaged_record_and_its_neighbours_are_kept() -> Result<(), StoreError> {
    let folder = filled()?;
    let archive = open_in(folder.path(), 7)?;
    archive.drop_caches()?;
    check_all(&archive)?;
    flip(folder.path(), b"inv-00200 ana");
    assert!(is_refused(check_all(&archive)));
    assert_eq!(repair(&archive)?, [200]);
    assert!(!folder.path().join("archive.damaged").exists());
    Ok(())
}

#[test]
fn a_file_that_cannot_be_opened_is_repaired() -> Result<(), StoreError> {
    type Damage = fn(&Path);
    let damages: [(Damage, usize); 4] = [
        (|path| change(path, |bytes| bytes[..4096].fill(0)), 0),
        (|path| change(path, |bytes| bytes.truncate(4096)), 300),
        (|path| change(path, Vec::clear), 300),
        (|path| fs::remove_file(path).expect("removes"), 300),
    ];
    for (damage, fetched) in damages {
        let folder = filled()?;
        damage(&folder.path().join(ARCHIVE));
        assert_eq!(repair(&open_in(folder.path(), 7)?)?.len(), fetched);
    }
    Ok(())
}

#[test]
fn an_archive_that_an_earlier_release_wrote_is_verified_once() -> Result<(), StoreError> {
    let folder = filled()?;
    let earlier = Database::open(folder.path().join(ARCHIVE)).expect("opens");
    commit(&earlier, |transaction| advance(transaction, ALL_ROWS)).expect("writes");
    drop(earlier);
    let archive = open_in(folder.path(), 7)?;
    check_all(&archive)?;
    assert_eq!(archive.health().borrow().found, 0);
    drop(archive);

    fs::remove_file(folder.path().join("archive.sums")).expect("removes");
    flip(folder.path(), b"ana\0inv-00200");
    assert_eq!(repair(&open_in(folder.path(), 7)?)?, [0; 0]);
    Ok(())
}

#[test]
fn a_repair_survives_a_restart_and_damage_to_the_new_file() -> Result<(), StoreError> {
    let folder = filled()?;
    let archive = open_in(folder.path(), 7)?;
    flip(folder.path(), b"inv-00200 ana");
    assert!(is_refused(check_all(&archive)));
    assert_eq!(salvage(&archive)?, [200]);
    drop(archive);
    let archive = open_in(folder.path(), 7)?;
    flip(folder.path(), b"inv-00100 ana");
    assert!(is_refused(check_all(&archive)));
    assert_eq!(repair(&archive)?, [200]);
    Ok(())
}

#[test]
fn a_repair_does_not_end_before_the_ledger_reaches_its_rows() -> Result<(), StoreError> {
    let folder = filled()?;
    let archive = open_in(folder.path(), 7)?;
    let position = |invoices| ArchivePosition { invoices, audit: 0 };
    archive.require(position(ROWS + 1))?;
    assert_eq!(salvage(&archive)?, [0; 0]);
    archive.append_and_index(&[invoice(ROWS + 2, "ana")], position(ROWS + 2), derive)?;
    assert_eq!(archive.position()?, NOWHERE);
    archive.finish_fetching(1, ALL_ROWS, false)?;
    assert_eq!(archive.stage(), ArchiveStage::Fetching);
    archive.finish_fetching(1, position(ROWS + 1), false)?;
    assert_eq!(archive.position()?, position(ROWS + 2));
    Ok(())
}

#[test]
fn a_disk_that_damages_every_new_file_ends_the_node() -> Result<(), StoreError> {
    let folder = filled()?;
    for _ in 0..4 {
        change(&folder.path().join(ARCHIVE), Vec::clear);
        open_in(folder.path(), 7)?;
    }
    change(&folder.path().join(ARCHIVE), Vec::clear);
    let opened = open_in(folder.path(), 7);
    assert!(matches!(opened, Err(StoreError::Damaged { .. })));
    Ok(())
}

/// An audit row of 40 KB that has the key `ana`.
fn chunk(number: u64) -> ArchiveRow {
    let text = format!(" chunk-{number}").repeat(5_000);
    ArchiveRow {
        table: ArchiveTable::Audit,
        ..row(number, "", &format!(" ana{text}"))
    }
}

/// A closed archive with the plain audit row 1, and the compressed ones 2 to 4.
fn partly_compressed() -> Result<tempfile::TempDir, StoreError> {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = open_in(folder.path(), 7)?;
    archive.append_and_index(&[chunk(1)], NOWHERE, derive)?;
    archive.start_compressing();
    archive.append_and_index(&[2, 3, 4].map(chunk), NOWHERE, derive)?;
    Ok(folder)
}

fn stored_chunk(archive: &Archive, number: u64) -> Result<Vec<u8>, StoreError> {
    archive.read(ArchiveStage::Salvaging, |transaction| {
        let table = transaction.open_table(AUDIT)?;
        let record = table.get(number)?;
        Ok(record.expect("it is stored").value().to_vec())
    })
}

#[test]
fn compressed_audit_rows_are_read_like_plain_ones() -> Result<(), StoreError> {
    let folder = partly_compressed()?;
    let archive = open_in(folder.path(), 7)?;
    assert!(stored_chunk(&archive, 1)?.ends_with(&chunk(1).value));
    assert!(stored_chunk(&archive, 2)?.len() < 1_000);
    check_all(&archive)?;
    let table = ArchiveTable::Audit;
    let all = [1, 2, 3, 4].map(|number| (number, chunk(number).value));
    assert!(archive.scan(table, 1, 4, usize::MAX)? == all);
    assert_eq!(archive.audit_with(b"ana", 9, 9)?, [4, 3, 2, 1]);
    let found = archive.search_back(table, 0..9, 9, |value| value.ends_with(b"chunk-3"))?;
    assert_eq!(found, (vec![3], None));
    // A message to another node has the values, so their size ends a page.
    assert!(archive.scan(table, 2, 4, 50_000)? == all[1..3]);
    assert!(archive.get_each(table, &[2, 3, 4], 50_000)? == all[1..3]);
    Ok(())
}

#[test]
fn a_repair_keeps_the_intact_compressed_rows_as_they_are() -> Result<(), StoreError> {
    let folder = partly_compressed()?;
    let archive = open_in(folder.path(), 7)?;
    let intact = stored_chunk(&archive, 2)?;
    flip(folder.path(), &stored_chunk(&archive, 3)?[20..]);
    assert!(is_refused(check_all(&archive)));
    salvage(&archive)?;
    assert_eq!(archive.absent(ArchiveTable::Audit, &[1, 2, 3, 4])?, [3]);
    assert_eq!(stored_chunk(&archive, 2)?, intact);
    Ok(())
}
