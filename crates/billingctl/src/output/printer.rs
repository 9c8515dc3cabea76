//! Writes answers to stdout in the format that `--output` names: cards for one thing, listings for
//! rows.

use std::{
    cell::Cell,
    io::{self, Write},
    marker::PhantomData,
};

use billing_explain::csv;
use serde::{Serialize, Serializer, ser::SerializeMap};

use super::{Json, table};
use crate::{args::Format, text::clean};

/// One thing, shown by itself.
pub struct Card {
    /// For people: label and value, in reading order. Lines without a value are left out.
    pub lines: Vec<(&'static str, String)>,
    /// For `-o name`: the argument that another command takes for this thing. Several are on a line
    /// each.
    pub name: String,
    pub json: Json,
}

/// A row of a list.
pub trait Row {
    const HEADERS: &'static [&'static str];
    const CSV_HEADERS: &'static [&'static str] = Self::HEADERS;
    /// The positions of the CSV columns with amounts that may be negative.
    const CSV_NUMBERS: &'static [usize] = &[];
    /// The least width of each column. Columns beyond the end of this list have none.
    const WIDTHS_MIN: &'static [u16] = &[];
    /// One for each header.
    fn cells(&self) -> Vec<String>;
    /// One for each CSV header.
    fn csv_cells(&self) -> Vec<String> {
        self.cells()
    }
    /// For `-o name`: the argument that another command takes for this row.
    fn name(&self) -> String {
        self.cells().swap_remove(0)
    }
    fn json(self) -> Json;
}

/// How many rows of a table are collected before its columns get their width.
const LAID_OUT_ROWS: usize = 500;

pub struct Printer<'a> {
    out: &'a mut dyn Write,
    format: Format,
    /// The width of the terminal. None: stdout is not a terminal, and lines may have any length.
    columns: Option<u16>,
}

impl<'a> Printer<'a> {
    pub fn new(out: &'a mut dyn Write, format: Format, columns: Option<u16>) -> Self {
        Printer {
            out,
            format,
            columns,
        }
    }

    pub fn card(&mut self, card: Card) -> io::Result<()> {
        match self.format {
            Format::Table => table::card(self.out, &card.lines, self.columns),
            Format::Csv => {
                let (header, row) = card
                    .lines
                    .into_iter()
                    .map(|(label, value)| (csv::column_name(label), value))
                    .unzip();
                csv::write(self.out, &[header, row])
            }
            Format::Json => self.json_document(&card.json),
            Format::Jsonl => self.json_line(&card.json),
            Format::Name => card
                .name
                .split('\n')
                .try_for_each(|name| writeln!(self.out, "{}", clean(name))),
        }
    }

    /// Prints a list together with a summary: one JSON object, or rows with `lines` below them.
    /// `empty` is the sentence for people when there are no rows.
    pub fn report<R: Row>(
        &mut self,
        field: &'static str,
        rows: Vec<R>,
        empty: &str,
        lines: &[(&'static str, String)],
        summary: Json,
    ) -> io::Result<()> {
        if self.format == Format::Json {
            return self.json_document(&JsonReport {
                field,
                rows: JsonRows(Cell::new(rows)),
                summary,
            });
        }
        self.rows(field, rows, false, empty)?;
        self.below(lines)
    }

    /// Prints a list that is complete, or ended early (`more`). `field` is its name in JSON, and
    /// `empty` the sentence for people when there are no rows.
    pub fn rows<R: Row>(
        &mut self,
        field: &'static str,
        rows: Vec<R>,
        more: bool,
        empty: &str,
    ) -> io::Result<()> {
        let mut listing = self.listing(field);
        for row in rows {
            listing.row(row)?;
        }
        listing.end(more, empty)
    }

    /// For people only: a card below a table.
    pub fn below(&mut self, lines: &[(&'static str, String)]) -> io::Result<()> {
        if self.format != Format::Table || lines.is_empty() {
            return Ok(());
        }
        writeln!(self.out)?;
        table::card(self.out, lines, self.columns)
    }

    /// For people only: columns without headers.
    pub fn plain_rows(&mut self, rows: &[[String; 3]]) -> io::Result<()> {
        let rows = rows.iter().map(|row| row.each_ref().map(String::as_str));
        table::rows(self.out, rows, self.columns)
    }

    /// For people only: groups of lines, with an empty line between them.
    pub fn paragraphs(&mut self, paragraphs: &[&[String]]) -> io::Result<()> {
        for (nth, lines) in paragraphs
            .iter()
            .filter(|lines| !lines.is_empty())
            .enumerate()
        {
            if nth > 0 {
                writeln!(self.out)?;
            }
            for line in *lines {
                writeln!(self.out, "{}", clean(line))?;
            }
        }
        Ok(())
    }

    /// Starts a list whose rows arrive one by one. `field` is its name in JSON.
    pub fn listing<'p, R: Row>(&'p mut self, field: &'static str) -> Listing<'p, 'a, R> {
        let header = R::CSV_HEADERS.iter().copied().map(csv::column_name);
        let waiting: Vec<_> = (self.format == Format::Csv)
            .then(|| header.collect())
            .into_iter()
            .collect();
        Listing {
            printer: self,
            field,
            layout: None,
            waiting,
            rows: 0,
            row_type: PhantomData,
        }
    }

    fn json_document(&mut self, json: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer_pretty(&mut *self.out, json)?;
        writeln!(self.out)
    }

    fn json_line(&mut self, json: &Json) -> io::Result<()> {
        serde_json::to_writer(&mut *self.out, json)?;
        writeln!(self.out)
    }
}

/// One object with the rows under `field`, and then the fields of `summary`.
struct JsonReport<R> {
    field: &'static str,
    rows: JsonRows<R>,
    summary: Json,
}

impl<R: Row> Serialize for JsonReport<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut object = serializer.serialize_map(None)?;
        object.serialize_entry(self.field, &self.rows)?;
        if let Json::Object(fields) = &self.summary {
            for (name, value) in fields {
                object.serialize_entry(name, value)?;
            }
        }
        object.end()
    }
}

/// Converts one row at a time, because the JSON of a row takes over a kB. Writing uses the rows up.
struct JsonRows<R>(Cell<Vec<R>>);

impl<R: Row> Serialize for JsonRows<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.take().into_iter().map(R::json))
    }
}

/// A list that is being printed. If it is dropped before [`Listing::end`], the JSON document stays
/// incomplete, which tells its reader that rows are missing.
pub struct Listing<'p, 'a, R> {
    printer: &'p mut Printer<'a>,
    field: &'static str,
    layout: Option<table::Layout>,
    /// Rows of a table or of CSV that are not printed yet.
    waiting: Vec<Vec<String>>,
    rows: u64,
    row_type: PhantomData<R>,
}

impl<R: Row> Listing<'_, '_, R> {
    /// Adds a row. Rows of a table or of CSV are collected, and printed [`LAID_OUT_ROWS`] at a
    /// time.
    pub fn row(&mut self, row: R) -> io::Result<()> {
        match self.printer.format {
            Format::Table => self.waiting.push(row.cells()),
            Format::Csv => self.waiting.push(row.csv_cells()),
            Format::Json => {
                match self.rows {
                    0 => write!(self.printer.out, "{{\n  \"{}\": [\n    ", self.field)?,
                    _ => write!(self.printer.out, ",\n    ")?,
                }
                serde_json::to_writer(&mut *self.printer.out, &row.json())?;
            }
            Format::Jsonl => self.printer.json_line(&row.json())?,
            Format::Name => writeln!(self.printer.out, "{}", clean(&row.name()))?,
        }
        self.rows += 1;
        if self.waiting.len() >= LAID_OUT_ROWS {
            self.lay_out()?;
        }
        Ok(())
    }

    /// Prints a row at once, for a reader who waits for it.
    pub fn row_now(&mut self, row: R) -> io::Result<()> {
        self.row(row)?;
        self.lay_out()?;
        self.flush()
    }

    /// Flushes stdout, but prints no collected rows. Fails if the rows printed so far could not be
    /// written.
    pub fn flush(&mut self) -> io::Result<()> {
        self.printer.out.flush()
    }

    /// Prints the collected rows in columns that fit them all.
    fn lay_out(&mut self) -> io::Result<()> {
        let rows = std::mem::take(&mut self.waiting);
        if rows.is_empty() {
            return Ok(());
        }
        if self.printer.format == Format::Csv {
            return csv::write_with_numbers(self.printer.out, &rows, R::CSV_NUMBERS);
        }
        let columns = self.printer.columns;
        let layout = self
            .layout
            .get_or_insert_with(|| table::Layout::new(R::HEADERS, R::WIDTHS_MIN, columns));
        layout.print(self.printer.out, &rows)
    }

    /// How many rows were printed or collected.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Ends the list. `more`: there are rows beyond the limit. `empty` is the sentence that people
    /// read when there are no rows.
    pub fn end(self, more: bool, empty: &str) -> io::Result<()> {
        self.end_with(more, empty, Json::Null)
    }

    /// Like [`Listing::end`]. A JSON document also gets the fields of the object `summary`.
    pub fn end_with(mut self, more: bool, empty: &str, summary: Json) -> io::Result<()> {
        match self.printer.format {
            Format::Table if self.rows == 0 => writeln!(self.printer.out, "{empty}"),
            Format::Json => {
                let out = &mut *self.printer.out;
                match self.rows {
                    0 => write!(out, "{{\n  \"{}\": []", self.field)?,
                    _ => write!(out, "\n  ]")?,
                }
                write!(out, ",\n  \"more\": {more}")?;
                if let Json::Object(fields) = summary {
                    for (name, value) in fields {
                        write!(out, ",\n  \"{name}\": ")?;
                        serde_json::to_writer(&mut *out, &value)?;
                    }
                }
                writeln!(out, "\n}}")
            }
            Format::Table if self.layout.is_none() && self.printer.columns.is_some() => {
                let Printer { out, columns, .. } = self.printer;
                table::compact(*out, R::HEADERS, &self.waiting, *columns)
            }
            Format::Table | Format::Csv => self.lay_out(),
            Format::Jsonl | Format::Name => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::json::object;

    #[derive(Clone, Copy)]
    struct Pair(&'static str, u32);

    impl Row for Pair {
        const HEADERS: &'static [&'static str] = &["LEFT", "RIGHT"];
        fn cells(&self) -> Vec<String> {
            vec![self.0.to_owned(), self.1.to_string()]
        }
        fn json(self) -> Json {
            object! { left: self.0, right: self.1 }
        }
    }

    fn print(format: Format, columns: Option<u16>, rows: &[Pair]) -> String {
        let mut out = Vec::new();
        let mut printer = Printer::new(&mut out, format, columns);
        let printed = printer.rows("pairs", rows.to_vec(), false, "none.");
        printed.expect("a Vec takes every byte");
        String::from_utf8(out).expect("only text was written")
    }

    const ANA: Pair = Pair("ana", 7);
    const BENJAMIN: Pair = Pair("benjamin", 12);

    #[test]
    fn a_table_of_many_rows_has_one_header_and_its_columns_keep_their_width() {
        let mut rows = vec![BENJAMIN; LAID_OUT_ROWS];
        rows.push(ANA);
        let text = print(Format::Table, None, &rows);
        assert_eq!(text.matches("LEFT").count(), 1);
        assert!(text.ends_with("benjamin  12\nana       7\n"));
    }

    #[test]
    fn a_narrow_terminal_gets_blocks_instead_of_broken_lines() {
        assert_eq!(
            print(Format::Table, Some(15), &[BENJAMIN]),
            "LEFT      RIGHT\nbenjamin  12\n"
        );
        assert_eq!(
            print(Format::Table, Some(14), &[BENJAMIN, ANA]),
            "LEFT   benjamin\nRIGHT  12\n\nLEFT   ana\nRIGHT  7\n"
        );
    }

    #[test]
    fn each_name_of_a_card_has_a_line_of_its_own() {
        let mut out = Vec::new();
        let card = Card {
            lines: Vec::new(),
            name: "1\n2\n9".to_owned(),
            json: Json::Null,
        };
        let printed = Printer::new(&mut out, Format::Name, None).card(card);
        printed.expect("a Vec takes every byte");
        assert_eq!(out, b"1\n2\n9\n");
    }

    #[test]
    fn an_empty_list_is_a_sentence_for_people_and_no_output_for_programs() {
        assert_eq!(print(Format::Table, None, &[]), "none.\n");
        assert_eq!(print(Format::Jsonl, None, &[]), "");
        assert_eq!(print(Format::Name, None, &[]), "");
    }
}
