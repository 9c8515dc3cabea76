//! A file is decoded once: by its byte order mark, else by `--encoding`, else as UTF-8.

use super::{check, read, utf_16};

const HEADER: &str = "invoice_id,amount_minor,currency,customer_id,note\n";
const RENE: &str = "invoice_id,amount_minor,currency,name\na,1,EUR,Renè\n";
const UTF_8_MARK: &[u8] = b"\xef\xbb\xbf";

#[track_caller]
fn check_refused(file: &[u8], flags: &str, start: &str, advice: &str) {
    let texts = read(file, flags);
    let is_refused =
        matches!(&texts[..], [only] if only.starts_with(start) && only.contains(advice));
    assert!(is_refused, "{texts:?}");
}

#[test]
fn a_name_has_the_same_id_in_every_encoding() {
    let windows = b"invoice_id,amount_minor,currency,name\na,1,EUR,Ren\xe8\n";
    for (file, flags) in [
        (RENE.into(), ""),
        (RENE.replace('è', "e\u{300}").into(), ""),
        (windows.into(), "--encoding windows-1252"),
        (utf_16(RENE, u16::to_le_bytes), "--encoding utf-16le"),
        (utf_16(RENE, u16::to_be_bytes), "--encoding utf-16be"),
    ] {
        check(file, flags, "a Ren%C3%A8 1");
    }
    check(windows, "--encoding windows-1250", "a Ren%C4%8D 1");
}

#[test]
fn a_byte_order_mark_overrides_the_flag() {
    let marked = format!("\u{feff}{RENE}");
    for file in [
        marked.clone().into_bytes(),
        utf_16(&marked, u16::to_le_bytes),
        utf_16(&marked, u16::to_be_bytes),
    ] {
        check(file, "--encoding windows-1252", "a Ren%C3%A8 1");
    }
}

#[test]
fn bytes_that_do_not_fit_refuse_the_whole_file() {
    // The line lies beyond the rows that are read with the header, and its column is not read.
    let rows: String = (0..2_000).map(|id| format!("i{id},1,EUR,c,\n")).collect();
    let file = [HEADER.as_bytes(), rows.as_bytes(), b"z,1,EUR,c,caf\xe9\n"].concat();
    let advice = "--encoding windows-1252";
    check_refused(&file, "", "line 2002 is not UTF-8", advice);
    check_refused(&file, "--encoding utf-8", "line 2002 is not UTF-8", advice);
    let japanese = "--encoding shift_jis";
    check_refused(&file, japanese, "line 2002 is not Shift_JIS", advice);
    check(&file, advice, "2002: z c 1 EUR");

    let damaged = "line 2002 has a damaged character";
    let marked = [UTF_8_MARK, &file].concat();
    check_refused(&marked, advice, damaged, "--encoding has no effect");
    let mut cut = utf_16(
        &format!("\u{feff}{HEADER}{rows}z,1,EUR,c"),
        u16::to_le_bytes,
    );
    cut.pop();
    check_refused(&cut, "", damaged, "says UTF-16LE");
}

#[test]
fn utf_16_without_a_mark_needs_the_flag() {
    for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
        for flags in ["", "--encoding windows-1252"] {
            let file = utf_16(&format!("{HEADER}a,1,EUR,Renè,\n"), bytes);
            let start = "line 1: the header has zero bytes";
            check_refused(&file, flags, start, "--encoding utf-16le");
        }
    }
    check(format!("{HEADER}a,1,EUR,c,\0"), "", "2: a c 1 EUR");
}

#[test]
fn valid_utf_8_is_never_taken_for_another_encoding() {
    let lost = format!("{HEADER}a,1,EUR,c,caf\u{fffd}\nb,1,EUR,Ren\u{fffd},\n");
    check(&lost, "", "2: a c 1 EUR");
    check(&lost, "", "has a character that was lost");
    // One of these long lines is cut inside a character.
    for start in ["", "x", "xx"] {
        let long = format!(
            "{HEADER}a,1,EUR,c,{start}{}\nb,1,EUR,c,",
            "€".repeat(20_000)
        );
        check(&long, "", "2! is longer than");
        check(&long, "", "3: b c 1 EUR");
    }
}
