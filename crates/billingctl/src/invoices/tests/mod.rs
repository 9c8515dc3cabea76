//! Reads files of invoices in the forms in which people, Windows and spreadsheets save them.

mod encodings;
mod exports;
mod workbooks;

use billing_proto::v1;
use clap::Parser;

use super::{InvoiceLines, Invoices, Line, LineOutcome};
use crate::{args::InvoiceSheet, output::json::time, text::date};

const HEADER: &str = "invoice_id,customer_id,amount_minor,currency,due_at,priority\n";
const ROWS: &str = "a1,c1,123450,EUR,2026-12-01,5\na2,c2,99,USD,2026-12-31,-2\n";

#[derive(Parser)]
struct Flags {
    file: String,
    #[command(flatten)]
    sheet: InvoiceSheet,
}

/// The invoices of a file that needs no flags and has no broken line.
pub fn invoices(file: &[u8]) -> Vec<v1::Invoice> {
    let (lines, proposal) = InvoiceLines::open(file, &InvoiceSheet::default()).expect("a header");
    assert!(proposal.is_none());
    let lines = Invoices::read(lines, |_| {}).expect("a file within the limits");
    lines
        .filter_map(|entry| match entry.expect("a slice has no I/O errors") {
            LineOutcome::Invoice(line) => Some(line.invoice),
            LineOutcome::Skipped(_) | LineOutcome::Settled(..) | LineOutcome::NotInOpen(..) => None,
            LineOutcome::Broken(broken) => {
                panic!("{broken:?} in {}", String::from_utf8_lossy(file))
            }
        })
        .collect()
}

/// One text for the proposal, and one for each invoice and each error.
fn read(file: impl AsRef<[u8]>, flags: &str) -> Vec<String> {
    let flags = Flags::parse_from(["submit", "-"].into_iter().chain(flags.split_whitespace()));
    let (lines, proposal) = match InvoiceLines::open(file.as_ref(), &flags.sheet) {
        Ok(opened) => opened,
        Err(error) => return vec![error.to_string()],
    };
    let lines = match Invoices::read(lines, |_| {}) {
        Ok(lines) => lines,
        Err(error) => return vec![error.to_string()],
    };
    if let Some(question) = lines.currency_question {
        return vec![question];
    }
    let texts = lines.filter_map(|entry| match entry.expect("a slice has no I/O errors") {
        LineOutcome::Invoice(Line {
            number, invoice, ..
        }) => {
            let v1::Invoice {
                invoice_id,
                customer_id,
                amount_minor,
                currency,
                due_at,
                priority,
            } = invoice;
            let due = due_at.map_or("now".to_owned(), |due| date(&time(&due)));
            Some(format!(
                "{number}: {invoice_id} {customer_id} {amount_minor} {currency} {due} {priority}"
            ))
        }
        LineOutcome::Skipped(_) | LineOutcome::Settled(..) | LineOutcome::NotInOpen(..) => None,
        LineOutcome::Broken(broken) => Some(format!("{}! {}", broken.line, broken.reason)),
    });
    proposal
        .map(|proposal| proposal.flags)
        .into_iter()
        .chain(texts)
        .collect()
}

#[track_caller]
fn check(file: impl AsRef<[u8]>, flags: &str, expected: &str) {
    let texts = read(file, flags).join("\n");
    assert!(texts.contains(expected), "no `{expected}` in:\n{texts}");
}

/// Each line of `cases` is `rows | flags | expected text`. ` & ` separates rows.
#[track_caller]
fn check_rows(header: &str, cases: &str) {
    for case in cases.trim().lines() {
        let parts: Vec<_> = case.split('|').map(str::trim).collect();
        check(
            format!("{header}{}", parts[0].replace(" & ", "\n")),
            parts[1],
            parts[2],
        );
    }
}

fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[test]
#[ignore = "long"]
fn every_ordinary_form_gives_the_result_of_the_clean_file() {
    let clean = format!("{HEADER}{ROWS}");
    assert_eq!(
        read(&clean, ""),
        [
            "2: a1 c1 123450 EUR 2026-12-01 5",
            "3: a2 c2 99 USD 2026-12-31 -2"
        ]
    );
    let each_line =
        |change: fn(&str) -> String| clean.lines().map(|line| change(line) + "\n").collect();
    let dates = |first, last| {
        clean
            .replace("2026-12-01", first)
            .replace("2026-12-31", last)
    };
    let forms = [
        clean.clone(),
        clean.trim_end().to_owned(),
        clean.replace('\n', "\r\n"),
        clean.replace('\n', "\r"),
        clean.replace('\n', "\n \n,,,,,\n"),
        clean.replace('\n', ",\n"),
        clean.replace('\n', ",27\" screen\n"),
        clean.replace('\n', ",\"Main St, \"\"A\"\"\n\nBerlin\"\n"),
        clean.replace(',', ";"),
        clean.replace(',', "\t"),
        clean.replace(',', " , "),
        clean.replace("EUR", "eur"),
        clean
            .replace(',', ";")
            .replace("a1", "=\"a1\"")
            .replace("-2", "'-2"),
        each_line(|line| format!("\"{}\"", line.replace(',', "\", \""))),
        each_line(|line| line.rsplit(',').collect::<Vec<_>>().join(",")),
        HEADER.to_uppercase().replace('_', " ") + ROWS,
        format!("sep=;\n{}", clean.replace(',', ";")),
        format!("sep=~\n{}", clean.replace(',', "~")),
        format!("Open invoices,,,,,\n,,,,,\n{clean}"),
        format!("# Exported: 2026-12-01\nWho,,What,,When,\n{clean}"),
        format!("```csv\n{clean}```\n"),
        format!("{HEADER},,$,,,-\n{ROWS}{HEADER}"),
        format!("{clean}Total,,123549,,,3\nPrinted on Monday\n"),
        format!("{clean}Summe:,2,123549,EUR\n").replace(',', ";"),
        format!("{clean},,123549\n,,\n"),
        dates("01.12.2026", "31.12.2026"),
        dates("01/12/2026", "31/12/2026"),
        dates("12/1/2026", "12/31/2026 0:00"),
        dates("2026/12/01", "2026-12-31T01:00:00+01:00"),
        dates("1 Dec 2026", "\"December 31, 2026\""),
    ];
    for text in forms {
        let marked = format!("\u{feff}{text}");
        for file in [
            text.clone().into_bytes(),
            marked.clone().into_bytes(),
            utf_16(&marked, u16::to_le_bytes),
            utf_16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(invoices(&file), invoices(clean.as_bytes()), "{text}");
        }
    }
}

#[test]
fn a_german_export_is_read() {
    let file = b"Offene Posten;;;;;\r\n\r\n\
        Rechnungs-Nr.;Kunden-Nr.;Betrag;W\xe4hrung;F\xe4llig am;Status;Ort\r\n\
        RE-1;10001;1.234,50 \x80;EUR;01.12.2026;offen;K\xf6ln\r\n\
        RE-2;10002;1.200;EUR;02.12.2026;\xfcberf\xe4llig;Ulm\r\n\
        RE-3;10002;5,00;EUR;02.12.2026;bezahlt;Ulm\r\n\
        Summe;;2.439,50;;;;\r\n";
    assert_eq!(
        read(file, "--encoding windows-1252"),
        [
            "--columns 'invoice_id=Rechnungs-Nr.,customer_id=Kunden-Nr.,amount=Betrag,\
         currency=Währung,due_at=Fällig am' --amounts decimal",
            "4: RE-1 10001 123450 EUR 2026-12-01 0",
            "5: RE-2 10002 120000 EUR 2026-12-02 0",
        ]
    );
}

#[test]
fn a_quickbooks_report_is_read() {
    let file = r#"Invoice List by Date,,,,,,,
"December 1-31, 2026",,,,,,,

,Date,Transaction type,Num,Name,Due date,Amount,Open balance
November,,,,,,,
,11/01/2026,Invoice,1001,"Acme, Inc.",12/01/2026,"2,000.00","1,250.00"
,11/20/2026,Invoice,1002,Beta,12/20/2026,99.00,0.00
,11/21/2026,Estimate,1003,Beta,12/21/2026,5.00,5.00
Total for November,,,,,,"$2,104.00","$1,255.00"
TOTAL,,,,,,"$2,104.00","$1,255.00"

"Thursday, December 24, 2026 10:00 AM",,,,,,,
"#;
    check(file, "", "amount=Open balance");
    let flags = "--columns invoice_id=Num,customer_id=Name,due_at=DueDate,amount=OpenBalance";
    check(file, flags, "pass --currency CODE");
    let flags = format!("{flags} --amounts decimal --currency USD");
    assert_eq!(
        read(file, &flags),
        ["6: 1001 Acme,%20Inc. 125000 USD 2026-12-01 0"]
    );
}

#[test]
fn an_amount_is_exact_or_reported() {
    check_rows(
        "invoice_id;customer_id;amount;currency\n",
        "a;c;1250;GBP             |                         | 1250 is 1,250.00 GBP with --amounts decimal, or 12.50 GBP with
         a;c;1250;GBP             | --columns amount_minor=amount | names no unit
         a;c;1250;GBP             | --amounts decimal       | c 125000 GBP
         a;c;1250;GBP             | --amounts minor         | c 1250 GBP
         a;c;7;EUR & b;c;1.5;EUR  | --amounts minor         | is not in minor units
         a;c;1.234;EUR            | --amounts decimal       | is 1.234 EUR with --amounts decimal-point, or 1234 EUR with
         a;c;1.234;EUR            | --amounts decimal-comma | c 123400 EUR
         a;c;1.234;EUR            | --amounts decimal-point | not a multiple of 0.01 EUR
         a;c;1.234;KWD            | --amounts decimal-point | c 1234 KWD
         a;c;12.50;EUR            | --amounts decimal-comma | must be a number like 1.234,50
         a;c;1,000;EUR & b;c;1,5;EUR & d;c;1.5;EUR | --amounts decimal | is 1000 EUR with
         a;c;1.500;EUR & b;c;12.50;USD | --amounts decimal  | or 1500 EUR with
         a;c;2.000;JPY & b;c;12.50;USD | --amounts decimal  | or 2000 JPY with
         a;c;1.500;KWD & b;c;12.50;USD | --amounts decimal  | c 1500 KWD
         a;c;1250.0;EUR           |                         | names no unit
         a;c;1250.0;EUR           | --amounts minor         | c 1250 EUR
         a;c;0,500;EUR            | --amounts decimal       | c 50 EUR
         a;c;1\u{a0}234,5;€       | --amounts decimal       | c 123450 EUR
         a;c;12,- €;EUR           | --amounts decimal       | c 1200 EUR
         a;c;CHF 1'234.50;CHF     | --amounts decimal       | c 123450 CHF
         a;c;¥500.00;JPY          | --amounts decimal       | c 500 JPY
         a;c;$5.00;EUR            | --amounts decimal       | does not stand for EUR
         a;c;.50;EUR              | --amounts decimal       | 2! amount
         a;c;1.12.2026;EUR        | --amounts decimal       | must be a number
         a;c;(5.00);EUR           | --amounts decimal       | is negative
         a;c;5,00-;EUR            | --amounts decimal       | is negative
         a;c;1.2E+05;EUR          | --amounts decimal       | may be rounded
         a;c;999999999999999999;EUR | --amounts decimal     | is too large",
    );
    check_rows(
        HEADER,
        "a,c,1250,EUR    | --amounts decimal | names minor units
         a,c,1250,EUR & b,c,12.50,EUR | --amounts decimal | names minor units
         a,c,12.0,EUR & b,c,12.5,EUR  |      | 2! amount_minor must be
         a,c,12.00,EUR   |                   | 2! amount_minor must be
         a,c,1.2E+05,EUR |                   | may be rounded
         a,c,#REF!,EUR   |                   | is the error of a formula",
    );
}

#[test]
fn formatted_minor_units_never_become_major_units() {
    check_rows(
        "invoice_id,customer_id,Amount (cents),currency\n",
        "a,c,1250.0,EUR |                   | --amounts minor
         a,c,1250.0,EUR | --amounts minor   | c 1250 EUR
         a,c,12.50,EUR  | --amounts decimal | names minor units",
    );
    for amount in ["1250.0", "1.250", "1 250"] {
        let file = format!("{HEADER}a,c,{amount},EUR");
        assert!(!read(&file, "")[0].contains("--amounts"), "{amount}");
        check(&file, "--amounts decimal", "names minor units");
    }
}

#[test]
fn a_date_with_two_readings_is_reported() {
    check_rows(
        "invoice_id,customer_id,amount_minor,currency,due_at\n",
        "a,c,1,EUR,01/02/2026 |             | is 1 February 2026 with --dates dmy, or 2 January 2026 with --dates mdy
         a,c,1,EUR,01/02/2026 | --dates mdy | EUR 2026-01-02
         a,c,1,EUR,31/12/2026 | --dates mdy | does not have the month first
         a,c,1,EUR,26/12/01   |             | or 1 December 2026 if you write the year in full
         a,c,1,EUR,26.12.01   |             | or 1 December 2026 if you write the year in full
         a,c,1,EUR,31.12.26   | --dates dmy | EUR 2026-12-31
         a,c,1,EUR,26.12.01 & b,c,1,EUR,31.12.2026 | | 2! due_at
         a,c,1,EUR,01.02.2027 & b,c,1,EUR,12.31.2026 & d,c,1,EUR,2026-12-01 | | EUR 2027-01-02
         a,c,1,EUR,01.02.2027 & b,c,1,EUR,12.31.2026 & d,c,1,EUR,31.12.2026 | | 2! due_at
         a,c,1,EUR,46387      |             | number for 2026-12-31
         a,c,1,EUR,31.02.2026 |             | due_at must be
         a,c,1,EUR,           |             | EUR now
         a,c,1,EUR,01/02/2026 & b,c,1,EUR,31.12.2026 | | 2! due_at
         a,c,1,EUR,01/02/2026 & b,c,1,EUR,31/12/2026 & d,c,1,EUR,12/31/2026 | | 2! due_at",
    );
}

#[test]
fn damaged_ids_are_reported_and_unusual_ones_kept() {
    check_rows(
        HEADER,
        r#"2.02612E+11,c,1,EUR   | | 2! invoice_id "2.02612E+11" was rounded
           a,"2,5E+11",1,EUR     | | 2! customer_id "2,5E+11" was rounded
           a,c 1,1,EUR           | | 2! customer_id must be
           ,,1,EUR & b,c,1,EUR   | | 2! invoice_id is missing
           a,c,100,EUR & ,,500,EUR | | 3! invoice_id is missing
           ="007",c,1,EUR        | | has quotes that may be a part of the id
           a, "x",1,EUR          | | 2! customer_id "x" has quotes
           Total,c,1,EUR         | | 2! "Total" may be a total
           12E4,007,1,EUR        | | 2: 12E4 007
           '-7,Total,1,EUR       | | 2: '-7 Total
           total-7,a;b,1,EUR     | | 2: total-7 a;b"#,
    );
}

#[test]
fn the_apostrophes_that_invoice_list_adds_are_removed() {
    let file =
        "invoice_id,customer_id,amount_minor,currency,reason\n'=a;'-b,''@c,1,EUR\n'd,c,1,EUR";
    assert_eq!(
        read(file, ""),
        ["2: =a;-b '@c 1 EUR now 0", "3: 'd c 1 EUR now 0"]
    );
}

#[test]
fn a_broken_line_hides_no_other_line() {
    let file = "invoice_id,customer_id,amount_minor,currency,note\n\
        a,c,1,EUR,\"open\nb,c,1,EUR\nd,c,1,EUR,\"closed\"\n";
    assert_eq!(
        read(file, ""),
        [
            "2! has a quote that is not closed",
            "3: b c 1 EUR now 0",
            "4: d c 1 EUR now 0"
        ]
    );
    let long = "x".repeat(50_000);
    assert_eq!(
        read(format!("{HEADER}{long}\nb,c,1,EUR\n{long}"), ""),
        [
            "2! is longer than 16384 bytes",
            "3: b c 1 EUR now 0",
            "4! is longer than 16384 bytes"
        ]
    );
}

#[test]
fn a_doubt_about_the_file_names_its_cause() {
    check("\n\n", "", "the file is empty");
    check(b"PK\x03\x04\x14\0\0\0", "", "no readable .xlsx workbook");
    check(b"\xd0\xcf\x11\xe0\xa1\xb1", "", "an Excel workbook");
    check(ROWS, "", "add a header");
    check(format!("{ROWS}{HEADER}"), "", "1! is above the header");
    check_rows(
        "invoice_id,customer_id,amount_minor,currency,",
        r#"due_ta     |                                | --columns 'due_at=due_ta'
           Invoice ID |                                | names "invoice_id" twice
           x          | --columns due_at=y             | names "y" for due_at, but
           x          | --columns date=x               | takes one of invoice_id,
           x          | --columns amount=customer_id   | for two columns
           status & a,c,1,EUR,Partially paid |         | record its payments
           status & a,c,1,EUR,paid | --columns status= | 2: a c 1"#,
    );
}

#[test]
fn an_ignored_column_swallows_no_amount_and_no_row() {
    check_rows(
        "invoice_id,customer_id,currency,amount,",
        r#", & a,c,EUR,12,50       | --amounts decimal | may be one amount
           note & a,c,EUR,1,234.50 | --amounts decimal | may be one amount
           tax & a,c,EUR,12.50,2   | --amounts decimal | c 1250 EUR
           tax & a,c,EUR,100,19    | --amounts decimal --numbers-after-amount | c 10000 EUR
           note & a,c,EUR,1,"rush & b,c,EUR,1, & d,c,EUR,1,27" | --amounts minor | until line 4"#,
    );
}

#[test]
fn only_an_open_status_is_submitted() {
    let file =
        |status| format!("invoice_id,customer_id,amount_minor,currency,status\na,c,1,EUR,{status}");
    for status in ["Paid in Full", "uncollectible", "Deleted", "Written off"] {
        assert!(read(file(status), "").is_empty(), "{status}");
    }
    check(file("Overdue (partially paid)"), "", "record its payments");
    check(file("On hold"), "", "pass --open STATUS,...");
    check(file("On hold"), "--open on_hold", "2: a c 1");
    check(file("Overdue 12 days"), "--open overdue_5_days", "2: a c 1");
    check(file("Partial"), "--open partial", "record its payments");
    check(file(""), "--open open", "status is empty");
    check(file(""), "--open open,", "2: a c 1");
    for status in ["Failed", "Completed", "-1"] {
        let file = format!("{}\nb,c,1,EUR,1", file(status));
        assert_eq!(read(file, "--open 1"), ["3: b c 1 EUR now 0"], "{status}");
    }
    check(file("Overdue 5 days"), "", "2: a c 1");
}
