//! Reads exports with one line per item, and with columns that show payments. The rows are invented.

use std::io::{self, Read};

use super::*;

/// Compares all invoices of a file, written as `a=1250 b=99`. A text after `?` must be in an error.
/// Without one, the file must have no error.
#[track_caller]
pub fn check_owed(file: impl AsRef<[u8]>, flags: &str, expected: &str) {
    let unit = if flags.contains("--amounts") {
        ""
    } else {
        "--amounts decimal"
    };
    let texts = read(&file, &format!("--currency USD {unit} {flags}"));
    let mut owed = Vec::new();
    let mut errors = String::new();
    for text in &texts {
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["--columns", ..] => {}
            [line, id, _, amount, ..] if line.ends_with(':') => owed.push(format!("{id}={amount}")),
            _ => errors += text,
        }
    }
    let (invoices, error) = expected.split_once('?').unwrap_or((expected, ""));
    assert!(
        owed.join(" ") == invoices.trim()
            && errors.contains(error.trim())
            && errors.is_empty() == error.is_empty(),
        "expected `{expected}`, got {texts:#?} for {:.600}",
        String::from_utf8_lossy(file.as_ref())
    );
}

#[test]
#[ignore = "long"]
fn each_export_gives_what_is_owed_or_a_question() {
    let mut file = String::new();
    let lines = include_str!("exports.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.split('|').map(str::trim).collect::<Vec<_>>()[..] {
            [row] => file.extend([row.strip_prefix("> ").expect(line), "\n"]),
            [flags, expected] => check_owed(std::mem::take(&mut file), flags, expected),
            [headings, rows, flags, expected] => {
                let file = format!("Invoice;Client;{headings}\n{}", rows.replace(" & ", "\n"));
                let amount = headings.split(';').next().expect(line).replace(' ', "");
                check_owed(
                    file,
                    &format!("--columns amount={amount} {flags}"),
                    expected,
                );
            }
            _ => panic!("no case: {line}"),
        }
    }
}

#[test]
fn a_time_needs_a_zone_in_its_cell_or_its_heading() {
    let file = |heading, due| {
        format!("invoice_id;customer_id;amount_minor;currency;{heading}\na;c;1;EUR;{due}")
    };
    for (heading, due, expected) in [
        ("Due", "Jan 28 2021", "2021-01-28T00:00:00Z"),
        ("Due Date (UTC)", "2026-12-04 12:33", "2026-12-04T12:33:00Z"),
        ("due_utc", "2026-12-04T12:33:05", "2026-12-04T12:33:05Z"),
        ("Due (UTC)", "12/31/2026 1:05 PM", "2026-12-31T13:05:00Z"),
        ("Due", "04-Dec-2026 12:33 UTC", "2026-12-04T12:33:00Z"),
    ] {
        let file = file(heading, due);
        let (lines, _) = InvoiceLines::open(file.as_bytes(), &InvoiceSheet::default()).expect(due);
        let Some(Ok(LineOutcome::Invoice(line))) = Invoices::read(lines, |_| {}).expect(due).next()
        else {
            panic!("{:?}", read(file, ""));
        };
        assert_eq!(line.invoice.due_at, Some(expected.parse().expect(due)));
    }
    for heading in ["Due", "Due (UTC+2)", "Due (Dutch time)"] {
        check(file(heading, "2026-12-04 12:33"), "", "has no time zone");
    }
}

#[test]
fn due_dates_are_in_the_chosen_zone_unless_the_file_names_one() {
    for (heading, due, expected) in [
        ("due_at", "2026-12-04", "2026-12-03 23:00 UTC"),
        ("due_at", "31.07.2026 00:00", "2026-07-30 22:00 UTC"),
        ("due_at", "2026-12-04 12:33", "2026-12-04 11:33 UTC"),
        ("due_at", "2026-12-04T12:33:00Z", "2026-12-04 12:33 UTC"),
        ("due_at", "2026-12-04 12:33 UTC", "2026-12-04 12:33 UTC"),
        ("Due (UTC)", "2026-12-04 12:33", "2026-12-04 12:33 UTC"),
        ("due_at", "2026-10-25 02:30", "a change of the clocks"),
        ("due_at", "20261204", "2026-12-03 23:00 UTC"),
        ("due_at", "31122026", "2026-12-30 23:00 UTC"),
        ("due_at", "01022026", "2 January 2026 with --dates mdy"),
        (
            "due_at",
            "2026-12-04 12:33:00 -0500",
            "2026-12-04 17:33 UTC",
        ),
        (
            "due_at",
            "12/31/2026 1:05 PM +05:30",
            "2026-12-31 07:35 UTC",
        ),
        ("due_at", "31.12.2026 00:00 GMT+2", "2026-12-30 22:00 UTC"),
        ("due_at", "2026-12-04+03:00", "2026-12-03 21:00 UTC"),
        ("due_at", "2026-12-04 12:33 CST", "due_at must be"),
        ("due_at", "today", "due_at must be"),
    ] {
        let file =
            format!("invoice_id,customer_id,amount_minor,currency,{heading}\na,c,1,EUR,{due}\n");
        let read = read(file, "--time-zone Europe/Berlin").join("\n");
        assert!(read.contains(expected), "{due}: {read}");
    }
}

#[test]
fn a_plain_balance_is_proposed_only_with_a_doubt_and_never_if_it_runs() {
    for (rows, is_running) in [
        ("1,ada,80.00,,80.00\n2,ada,-60.00,,20.00", true),
        ("1,ada,80.00,,80.00\n2,ada,30.00,,50.00", true),
        ("1,ada,80.00,,80.00\n2,ada,,30.00,50.00", true),
        ("2,ada,50.00,20.00,110.00\n1,ada,80.00,,80.00", true),
        ("1,ada,80.00,,80.00\n2,ben,80.00,30.00,50.00", false),
        ("1,ada,80.00,,80.00\n2,ben,40.00,,40.00", false),
        ("1,ada,80.00,,80.00\n2,ben,80.00,80.00,0.00", false),
    ] {
        let file = format!("Num,Customer,Invoice Amount,Payment,Balance\n{rows}\n");
        let flags = Flags::parse_from(["submit", "-", "--currency", "USD"]);
        let (_, proposal) = InvoiceLines::open(file.as_bytes(), &flags.sheet).expect(rows);
        let proposal = proposal.expect(rows);
        let names_balance = proposal.flags.contains("amount=Balance");
        assert_eq!(names_balance, !is_running, "{rows}");
        assert_eq!(proposal.doubt.is_some(), names_balance, "{rows}");
    }
}

#[test]
fn an_endless_line_is_refused() {
    let pipe = HEADER.as_bytes().chain(io::repeat(b'x'));
    let error = InvoiceLines::open(pipe, &InvoiceSheet::default()).err();
    assert!(error.is_some_and(|error| error.to_string().contains("bytes in one line")));
}

#[test]
fn a_list_of_billingctl_is_submitted_with_its_open_amounts() {
    let header = crate::output::InvoiceRow::CSV_COLUMNS.join(",");
    let rows = "\
        new,c,1250,USD,,PENDING,,,,0,,,,1250,0,0,0,0,1250,0,,,c,
        part,c,1250,USD,,PENDING,,,t,1,,,,1100,150,500,0,0,600,0,2026-12-01T00:00:00Z,x,c,2026-12-01
        credited,c,1250,USD,,FAILED,,,,0,,,,1100,150,0,0,0,1100,0,,x,c,
        twice,c,1250,USD,,REVIEW,,,t,2,,,,1250,0,2500,0,0,0,1250,2026-12-01T00:00:00Z,x,c,
        older,c,1250,USD,,FAILED,,,,0,,,,,,,,,1250,,,,c,";
    let file = format!(
        "{header}
{}",
        rows.replace(' ', "")
    );
    let owed = "new=1250 part=600 credited=1100 older=1250";
    check_owed(file, "--amounts minor", owed);
}

#[test]
fn an_ignored_balance_of_zero_keeps_its_invoice_out() {
    for (heading, cell, expected) in [
        ("Balance", "0,00", "b=5000 ? \"Balance\" is \"0,00\""),
        ("Saldo", "- €", "b=5000 ? may be paid"),
        ("amount_due", "$0.00", "b=5000 ? may be paid"),
        // The advice for an invoice that is owed.
        ("Balance", "", "a=12000 b=5000"),
        ("previous_balance", "0.00", "a=12000 b=5000"),
    ] {
        let file = format!("invoice_id;customer_id;amount;{heading}\na;c;120;{cell}\nb;c;50;170");
        check_owed(
            file,
            &format!("--columns amount=amount --ignore-column {heading}"),
            expected,
        );
    }
}
