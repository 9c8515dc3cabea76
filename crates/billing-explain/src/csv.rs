//! Writes CSV in which a spreadsheet finds no formula.

use std::io::{self, Write};

use crate::text::clean;

/// Writes one line for each row. Escapes control characters, and puts an apostrophe before text
/// that a spreadsheet would run as a formula.
pub fn write(out: &mut dyn Write, rows: &[Vec<String>]) -> io::Result<()> {
    write_with_numbers(out, rows, &[])
}

/// Like [`write()`]. The columns at the positions `numbers` have our own amounts, and no user's
/// text. They get no apostrophe, so a spreadsheet can add up `-30.00`.
pub fn write_with_numbers(
    out: &mut dyn Write,
    rows: &[Vec<String>],
    numbers: &[usize],
) -> io::Result<()> {
    let field = |(position, cell): (usize, &String)| {
        let is_number = cell.bytes().all(|byte| b"-.0123456789".contains(&byte));
        if is_number && numbers.contains(&position) {
            cell.clone()
        } else {
            escape(&clean(cell))
        }
    };
    // The csv crate hides the kind of an I/O error, and a closed pipe must stay recognizable.
    let mut writer = csv::Writer::from_writer(Vec::new());
    for row in rows {
        writer.write_record(row.iter().enumerate().map(field))?;
    }
    writer.flush()?;
    out.write_all(writer.get_ref())
}

/// `amount_minor` for the header `AMOUNT MINOR`.
pub fn column_name(label: &str) -> String {
    label.to_lowercase().replace(' ', "_")
}

/// Skips apostrophes too, so that billing-sheets can tell ours from those of the text.
fn looks_like_formula(text: &str) -> bool {
    text.trim_start_matches(|c: char| c.is_whitespace() || c == '\'' || c == '"')
        .starts_with(['=', '+', '-', '@'])
}

/// Puts an apostrophe before a formula. In many locales a spreadsheet begins a new cell after each
/// semicolon, so each part counts as a cell.
fn escape(cell: &str) -> String {
    cell.split_inclusive(';')
        .flat_map(|part| [if looks_like_formula(part) { "'" } else { "" }, part])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_formula_becomes_text() {
        for (text, cell) in [
            ("=1+1", "'=1+1"),
            ("+49", "'+49"),
            ("-7", "'-7"),
            (" @SUM(A1)", "' @SUM(A1)"),
            ("a;=1", "a;'=1"),
            ("'=1", "''=1"),
            ("'tis inv-7", "'tis inv-7"),
        ] {
            assert_eq!(escape(text), cell);
        }
    }
}
