//! Reads `.xlsx` workbooks, also small ones that claim to be huge.

use std::io::{Cursor, Write};

use zip::{ZipWriter, write::SimpleFileOptions};

use super::{exports::check_owed, read};
use crate::invoices::read_payments;

const RELATIONS: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";

/// Its sheets are `S0`, `S1` and so on. Style 1 has the number format `format`.
fn workbook(sheets: &[&str], format: &str) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    let mut part = |name: &str, xml: String| {
        zip.start_file(name, SimpleFileOptions::default())
            .expect(name);
        zip.write_all(xml.as_bytes()).expect(name);
    };
    let mut names = String::new();
    let mut targets = String::new();
    for (nth, rows) in sheets.iter().enumerate() {
        names += &format!("<sheet name='S{nth}' r:id='r{nth}'/>");
        targets += &format!(
            "<Relationship Id='r{nth}' Type='{RELATIONS}/worksheet' Target='worksheets/{nth}.xml'/>"
        );
        part(
            &format!("xl/worksheets/{nth}.xml"),
            format!(
                "<worksheet><dimension ref='A1:XFD1048576'/><sheetData>{rows}</sheetData></worksheet>"
            ),
        );
    }
    part(
        "_rels/.rels",
        format!(
            "<Relationships><Relationship Id='r' Type='{RELATIONS}/officeDocument' Target='xl/workbook.xml'/></Relationships>"
        ),
    );
    part(
        "xl/_rels/workbook.xml.rels",
        format!("<Relationships>{targets}</Relationships>"),
    );
    part(
        "xl/workbook.xml",
        format!("<workbook xmlns:r='{RELATIONS}'><sheets>{names}</sheets></workbook>"),
    );
    part(
        "xl/styles.xml",
        format!(
            "<styleSheet><numFmts><numFmt numFmtId='164' formatCode='{format}'/></numFmts><cellXfs><xf/><xf numFmtId='164'/></cellXfs></styleSheet>"
        ),
    );
    zip.finish().expect("an archive").into_inner()
}

/// A header, and these cells in row 3. A number after `~` has style 1.
fn sheet(cells: &str) -> String {
    row("", "invoice_id customer_id amount due_at") + &row("r='3'", cells)
}

fn row(attributes: &str, cells: &str) -> String {
    let cell = |text: &str| match text.split_at(1) {
        ("~", number) => format!("<c s='1'><v>{number}</v></c>"),
        ("=", formula) => format!("<c><f>{formula}</f><v/></c>"),
        ("#", _) => format!("<c t='e'><v>{text}</v></c>"),
        _ if text.parse::<f64>().is_ok() => format!("<c><v>{text}</v></c>"),
        _ => format!("<c t='inlineStr'><is><t>{text}</t></is></c>"),
    };
    let cells: String = cells.split(' ').map(cell).collect();
    format!("<row {attributes}>{cells}</row>")
}

#[test]
fn cells_keep_their_values() {
    let file = workbook(&[&sheet("a 7 12.5 ~46387")], "dd/mm/yy");
    assert_eq!(
        read(file, "--amounts decimal --currency EUR"),
        ["3: a 7 1250 EUR 2026-12-31 0"]
    );
    for (cells, format, expected) in [
        ("a c 0.10000000000002274", "", "a=10"),
        ("a c 1.234,50", "", "a=123450"),
        ("a c ~1.234", "0.00", "? not a multiple of 0.01"),
        ("a c ~5", "0.00 [$€-407]", "? does not stand for USD"),
        ("a c ~5.5", "[$$-409]0.00", "a=550"),
        ("~7 c 5", "\"INV-\"000", "INV-007=500"),
        ("12345678901234567 c 5", "", "? was rounded"),
        ("#SPILL! c 5", "", "? the error of a formula"),
        ("a c 5 =TODAY()+30", "", "? line 3: a formula has no result"),
    ] {
        check_owed(
            workbook(&[&sheet(cells)], format),
            "--amounts decimal-comma",
            expected,
        );
    }
}

#[test]
fn the_operator_chooses_among_several_sheets() {
    let first = sheet("a c 1");
    let second = sheet("b c 2");
    check_owed(workbook(&["", &second], ""), "", "b=200");
    let both = workbook(&[&first, &second], "");
    check_owed(&both, "", r#"? "S0", "S1": pass --sheet"#);
    check_owed(&both, "--sheet S1", "b=200");
    check_owed(&both, "--sheet S2", "? pass --sheet");
}

#[test]
fn a_small_workbook_cannot_claim_much_memory() {
    let rows = sheet("a c 1");
    let far = format!("{rows}<row><c r='XFD1048576'><v>1</v></c></row>");
    check_owed(workbook(&[&far], ""), "", "? more than 20000000 cells");
    check_owed(
        workbook(&[&rows], &"0".repeat(3_000)),
        "",
        "? has a style of more",
    );
    check_owed(workbook(&[&rows.repeat(2)], ""), "", "? out of order");
    for (declared, expected) in [
        (1_u32 << 30, "? 256 MiB of unpacked"),
        (10, "? no readable .xlsx"),
    ] {
        let mut file = workbook(&[&rows], "");
        // The unpacked size of the first part, in the archive's directory.
        let entry = file.windows(4).position(|bytes| bytes == b"PK\x01\x02");
        file[entry.expect("a directory") + 24..][..4].copy_from_slice(&declared.to_le_bytes());
        check_owed(file, "", expected);
    }
}

#[test]
fn a_row_that_the_clerk_cannot_see_is_not_charged() {
    // The attributes of the rows of the invoices `b` and `c`.
    for (second, third, expected) in [
        ("hidden='0' ht='12'", "", "a=100 b=200 c=300"),
        ("outlineLevel='1'", "", "a=100 b=200 c=300"),
        ("hidden='1'", "", "a=100 c=300 ? invoice b is hidden"),
        (
            "r='7' hidden='true'",
            "",
            "a=100 c=300 ? invoice b is hidden",
        ),
        ("ht='0' customHeight='1'", "", "a=100 c=300 ? is hidden"),
        (
            "outlineLevel='1'",
            "collapsed='1'",
            "a=100 c=300 ? is hidden",
        ),
    ] {
        let rows = [
            row("", "invoice_id customer_id amount"),
            row("", "a x 1"),
            row(second, "b x 2"),
            row(third, "c x 3"),
        ];
        check_owed(workbook(&[&rows.concat()], ""), "", expected);
    }
}

#[test]
fn only_a_hidden_row_that_would_be_charged_is_refused() {
    let rows = |hidden: &str| {
        let header = row("", "invoice_id customer_id amount status");
        header + &row("", "a x 1 open") + &row("hidden='1'", hidden)
    };
    let paid = rows("b x 2 paid");
    let open = rows("b x 2 open");
    let both = workbook(&[&open, &paid], "");
    check_owed(&both, "--sheet S1", "a=100");
    check_owed(&both, "--sheet S0", "a=100 ? invoice b is hidden");
    // A hidden item keeps its whole invoice out.
    let item = workbook(&[&rows("a x 2 open")], "");
    check_owed(item, "--items sum", "? invoice a is left out");
}

#[test]
fn a_hidden_transfer_is_not_recorded() {
    let rows = row("", "invoice_id reference") + &row("hidden='1'", "a t1") + &row("", "b t2");
    let file = workbook(&[&rows], "");
    let today = jiff::civil::date(2026, 12, 31);
    let read = read_payments(
        &file[..],
        &Default::default(),
        &Default::default(),
        None,
        today,
    );
    let read = read.expect("a header");
    assert_eq!(read.good.len(), 1);
    assert_eq!(read.good[0].invoice_id, "b");
    assert!(read.broken[0].reason.contains("is hidden"));
}
