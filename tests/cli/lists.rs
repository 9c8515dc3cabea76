//! What `invoice list` reads of a large ledger.

use std::sync::{Arc, atomic::Ordering};

use billing_explain::text::time;
use billing_proto::v1::InvoiceStatus;

use crate::large_ledger::{LargeLedger, invoice_id, paid_at};
use crate::run::{CliResult, Terminal, run_on};

/// Checks that the list has the first invoices, each with the time at which it became PAID.
fn assert_dated(list: &CliResult, rows: u64) {
    assert_eq!(list.code, 0, "{}", list.stderr);
    let lines: Vec<_> = list
        .stdout
        .lines()
        .filter(|line| line.contains("inv-"))
        .collect();
    assert_eq!(lines.len() as u64, rows);
    for (number, line) in (1..).zip(lines) {
        assert!(line.contains(&invoice_id(number)), "{line}");
        // The payment's own date is the same time.
        assert!(line.matches(&time(&paid_at(number))).count() >= 2, "{line}");
    }
}

/// Runs a list with this many rows. Returns how many histories it has read, and how many records of
/// the log.
fn reads(ledger: LargeLedger, line: &str, rows: u64) -> (usize, u64) {
    let server = ledger.server();
    let calls = Arc::clone(&server.calls);
    let line: Vec<_> = line.split(' ').collect();
    assert_dated(&run_on(server, &Terminal::default(), &line), rows);
    let records = ledger.records_sent.load(Ordering::Relaxed);
    (calls.count("GetInvoiceHistory"), records)
}

fn paid(invoices: u64) -> LargeLedger {
    LargeLedger::new(invoices, InvoiceStatus::Paid)
}

#[test]
fn a_short_list_reads_only_the_histories_of_its_rows() {
    for line in [
        "invoice list --limit 600 -o csv",
        "invoice list --limit 600 -o jsonl --paid-since 2020-01-01",
        "invoice find inv --limit 600 -o csv",
    ] {
        assert_eq!(reads(paid(13_000), line, 600), (601, 0), "{line}");
    }
}

#[test]
fn a_list_does_not_read_a_log_that_is_far_longer_than_itself() {
    let ledger = LargeLedger {
        lease_records: 200_000,
        ..paid(1_100)
    };
    // For each of its two pages it asks for one record, to learn that the log is long.
    let (histories, records) = reads(ledger, "invoice list -o csv", 1_100);
    assert_eq!(histories, 1_100);
    assert!(records <= 2, "{records}");
}

#[test]
fn a_whole_list_reads_the_log_once_and_no_history() {
    assert_eq!(reads(paid(1_100), "invoice list -o csv", 1_100), (0, 3_300));
}
