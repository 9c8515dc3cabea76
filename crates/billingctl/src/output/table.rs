//! Lays out rows and cards for people: as columns if they fit the terminal, and otherwise as one
//! block per row.

use std::io::{self, Write};

use comfy_table::{ColumnConstraint, ContentArrangement, Table, Width, presets};

use crate::text::clean;

/// The columns of one list. Its rows may be printed in several parts, and a column never becomes
/// narrower.
pub struct Layout {
    headers: Vec<&'static str>,
    terminal: Option<u16>,
    widths: Vec<u16>,
    parts: u64,
    /// Whether each row is a block. The first part decides for all, even if later ones would fit.
    blocks: bool,
}

impl Layout {
    pub fn new(headers: &[&'static str], widths_min: &[u16], terminal: Option<u16>) -> Self {
        let mut widths = widths_min.to_vec();
        widths.resize(headers.len(), 0);
        Layout {
            headers: headers.to_vec(),
            terminal,
            widths,
            parts: 0,
            blocks: false,
        }
    }

    /// Prints the next rows, the first time with the headers. If the first rows are too wide for
    /// the terminal, every row becomes a block of labelled lines. Panics unless each row has a cell
    /// for every header.
    pub fn print(&mut self, out: &mut dyn Write, rows: &[Vec<String>]) -> io::Result<()> {
        let mut table = empty_table();
        if self.parts == 0 {
            table.set_header(&self.headers);
        }
        for row in rows {
            assert_eq!(row.len(), self.headers.len(), "a cell for every header");
            table.add_row(row.iter().map(|cell| clean(cell)));
        }
        align(&mut table);
        for (width, needed) in self
            .widths
            .iter_mut()
            .zip(table.column_max_content_widths())
        {
            *width = (*width).max(needed);
        }
        if self.parts == 0 {
            let gaps = 2 * (self.widths.len() as u64).saturating_sub(1);
            let natural = self
                .widths
                .iter()
                .map(|width| u64::from(*width))
                .sum::<u64>()
                + gaps;
            self.blocks = self
                .terminal
                .is_some_and(|terminal| natural > u64::from(terminal));
        }
        if self.blocks {
            for (nth, row) in rows.iter().enumerate() {
                if self.parts > 0 || nth > 0 {
                    writeln!(out)?;
                }
                let lines = self.headers.iter().copied().zip(row.iter().cloned());
                card(out, &lines.collect::<Vec<_>>(), self.terminal)?;
            }
        } else {
            for (column, width) in table.column_iter_mut().zip(&self.widths) {
                // comfy-table counts the padding as part of a column.
                let padded = width + column.padding_width();
                column.set_constraint(ColumnConstraint::Absolute(Width::Fixed(padded)));
            }
            write_lines(out, &table)?;
        }
        self.parts += 1;
        Ok(())
    }
}

/// Prints a complete list without its empty columns, so that it fits more terminals.
pub fn compact(
    out: &mut dyn Write,
    headers: &[&'static str],
    rows: &[Vec<String>],
    terminal: Option<u16>,
) -> io::Result<()> {
    let is_used = |column: &usize| rows.iter().any(|row| !row[*column].is_empty());
    let used: Vec<_> = (0..headers.len()).filter(is_used).collect();
    let headers: Vec<_> = used.iter().map(|column| headers[*column]).collect();
    let cells = |row: &Vec<String>| used.iter().map(|column| row[*column].clone()).collect();
    let rows: Vec<_> = rows.iter().map(cells).collect();
    Layout::new(&headers, &[], terminal).print(out, &rows)
}

/// Prints a label and a value per line. Lines without a value are left out.
pub fn card(
    out: &mut dyn Write,
    lines: &[(&'static str, String)],
    terminal: Option<u16>,
) -> io::Result<()> {
    let lines = lines.iter().filter(|(_, value)| !value.is_empty());
    rows(
        out,
        lines.map(|(label, value)| [*label, value.as_str()]),
        terminal,
    )
}

/// Prints columns without headers. On a narrow terminal a long text of the last column continues
/// below itself.
pub fn rows<'r, const COLUMNS: usize>(
    out: &mut dyn Write,
    rows: impl Iterator<Item = [&'r str; COLUMNS]>,
    terminal: Option<u16>,
) -> io::Result<()> {
    let mut table = empty_table();
    if let Some(terminal) = terminal {
        table
            .set_content_arrangement(ContentArrangement::Dynamic)
            .set_width(terminal.max(CARD_COLUMNS_MIN));
    }
    for row in rows {
        table.add_row(row.map(clean));
    }
    for column in table.column_iter_mut().take(COLUMNS - 1) {
        column.set_constraint(ColumnConstraint::ContentWidth);
    }
    align(&mut table);
    write_lines(out, &table)
}

/// The least width for columns without headers. A narrower terminal breaks the lines itself.
const CARD_COLUMNS_MIN: u16 = 40;

fn empty_table() -> Table {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_content_arrangement(ContentArrangement::Disabled);
    table
}

/// Two spaces between columns, none before the first.
fn align(table: &mut Table) {
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
}

fn write_lines(out: &mut dyn Write, table: &Table) -> io::Result<()> {
    for line in table.lines() {
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}
