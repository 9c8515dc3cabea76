//! The calls and the memory that a command needs for each line of its file.

use std::sync::Arc;

use billing_proto::v1::InvoiceStatus;
use billing_testkit::fuzz::{CountingAllocator, peak_of};

use crate::large_ledger::{LargeLedger, invoice_id, key, payment_id};
use crate::run::{Terminal, run_on};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// 200 MB for the 100,000 lines that a file may have.
const BYTES_PER_LINE_MAX: usize = 2_000;
/// The lines of the smaller file. It fills the buffers whose size is fixed.
const LINES: u64 = 1_024;
const EXPORT: &str = "payment_id,status,date,amount,currency,invoice_id,reference,return_id";
const LOAD: &str = "charge resolve --file - --time-zone UTC --yes";

fn piped(header: &str, lines: u64, line: impl Fn(u64) -> String) -> Terminal {
    let lines: Vec<_> = (1..=lines).map(line).collect();
    Terminal {
        stdin: format!("{header}\n{}\n", lines.join("\n")).into(),
        ..Terminal::default()
    }
}

/// Runs the command with a file and with one of twice the length, and checks by how much its memory
/// grows. The output must have the number of lines after the word `counted`.
fn check_memory(
    ledger: &LargeLedger,
    command: &str,
    header: &str,
    line: impl Fn(u64) -> String,
    counted: &str,
) {
    let words: Vec<_> = command.split(' ').collect();
    let [small, large] = [LINES, 2 * LINES].map(|lines| {
        let terminal = piped(header, lines, &line);
        // The node runs on the thread of the command.
        let (result, peak) = peak_of(|| run_on(ledger.server(), &terminal, &words));
        assert_eq!(result.code, 0, "{}", result.stderr);
        let output: Vec<_> = result.stdout.split_whitespace().collect();
        let summary = format!("{counted} {lines}");
        assert!(output.join(" ").contains(&summary), "{}", result.stdout);
        peak
    });
    let per_line = large.saturating_sub(small) / LINES as usize;
    println!("{per_line} bytes for each line");
    assert!(per_line <= BYTES_PER_LINE_MAX);
}

fn ledger(status: InvoiceStatus) -> LargeLedger {
    LargeLedger::new(2 * LINES, status)
}

fn success(number: u64) -> String {
    let payment = payment_id(number);
    let invoice = invoice_id(number);
    format!("{payment},succeeded,2026-11-21,49.00,EUR,{invoice},,")
}

#[test]
fn an_export_of_known_payments_keeps_little_for_each_line() {
    let paid = ledger(InvoiceStatus::Paid);
    check_memory(&paid, LOAD, EXPORT, success, "unchanged");
}

#[test]
fn an_export_with_json_output_keeps_little_for_each_line() {
    let paid = ledger(InvoiceStatus::Paid);
    let command = format!("{LOAD} -o json");
    check_memory(&paid, &command, EXPORT, success, "\"unchanged\":");
}

#[test]
fn an_export_of_new_payments_keeps_little_for_each_line() {
    let line = |number| {
        let payment = payment_id(number);
        let invoice = invoice_id(number);
        let reference = key(number).reference();
        format!("{payment},succeeded,2026-11-21,49.00,EUR,{invoice},{reference},")
    };
    check_memory(
        &ledger(InvoiceStatus::InDoubt),
        LOAD,
        EXPORT,
        line,
        "recorded",
    );
}

#[test]
fn an_export_of_refunds_keeps_little_for_each_line() {
    let line = |number| {
        let payment = payment_id(number);
        format!("{payment},refunded,2026-11-22,9.00,EUR,,,re-{number}")
    };
    check_memory(&ledger(InvoiceStatus::Paid), LOAD, EXPORT, line, "recorded");
}

#[test]
fn an_export_of_unknown_invoices_keeps_little_for_each_line() {
    check_memory(&LargeLedger::default(), LOAD, EXPORT, success, "kept");
}

#[test]
fn a_file_of_transfers_keeps_little_for_each_line() {
    let line = |number| format!("{},transfer {number},49.00 EUR", invoice_id(number));
    let command = "invoice paid --file - --dry-run";
    let header = "invoice_id,reference,amount";
    check_memory(
        &ledger(InvoiceStatus::Pending),
        command,
        header,
        line,
        "would change",
    );
}

#[test]
fn a_file_of_cancellations_is_read_in_pages_and_without_histories() {
    let server = ledger(InvoiceStatus::Pending).server();
    let calls = Arc::clone(&server.calls);
    let terminal = piped("invoice_id", LINES, invoice_id);
    let line = ["invoice", "cancel", "--file=-", "--reason=x", "--dry-run"];
    let result = run_on(server, &terminal, &line);
    assert_eq!(result.code, 0, "{}", result.stderr);
    assert_eq!(result.stdout.matches("would_change").count() as u64, LINES);
    assert_eq!(calls.count("GetBalances"), 4);
    assert_eq!(calls.count("GetInvoiceHistory"), 0);
}
