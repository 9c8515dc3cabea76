//! Reads the rows of a table one by one. Tells data from titles and totals, and reports
//! cells that a spreadsheet damaged.

use std::io::Read;

use billing_explain::typed::{is_split_amount, quoted, thousandths};

use crate::{
    Column, Header, Options, Unreadable,
    lines::Lines,
    records::{QUOTE_NOT_CLOSED, Record, Records, Unsplit},
    text::{is_formula_error, is_rounded, is_total, without_text_marks},
};

/// A row that is neither blank nor the header.
#[derive(Debug, PartialEq, Eq)]
pub enum Entry<T> {
    Row(T),
    Skipped(Skipped),
    Broken(Broken),
}

/// A row of data.
#[derive(Debug, PartialEq, Eq)]
pub struct Row<const N: usize> {
    /// Counted from 1, as in an editor.
    pub line: u64,
    /// In the order of the columns. A cell that the file does not have is empty.
    pub cells: [String; N],
    /// Every cell of the line, in the order of the file.
    pub all: Vec<String>,
    /// The line ends before one of the columns that the header has.
    pub is_short: bool,
    /// The workbook does not show the row: it is hidden, filtered out, collapsed, or has no height.
    pub is_hidden: bool,
}

/// A row without data, such as a title or a total. It is not an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skipped {
    pub line: u64,
    pub reason: String,
}

/// A line that cannot be read. The reader continues with the next line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    pub line: u64,
    pub reason: String,
}

/// An iterator over the rows of a CSV file, in constant memory, or of a workbook. The first of its
/// `N` columns identifies a row.
///
/// ```
/// # use billing_sheets::*;
/// let file = "Invoice ID;Note\ninv-7;late\n".as_bytes();
/// for entry in Table::open(file, [INVOICE_ID], &Options::default())? {
///     match entry? {
///         Entry::Row(Row { cells: [invoice_id], .. }) => println!("{invoice_id}"),
///         Entry::Skipped(_) => {}
///         Entry::Broken(Broken { line, reason }) => eprintln!("{line}: {reason}"),
///     }
/// }
/// # Ok::<(), Unreadable>(())
/// ```
pub struct Table<R, const N: usize> {
    records: Records<R>,
    columns: [Column; N],
    header: Header,
    /// The file has billingd's own format, in which `'-7` is an id with an apostrophe.
    verbatim: bool,
    after_total: bool,
    broken_ids: Vec<String>,
    /// The sum of the amounts so far in thousandths, read with each decimal mark.
    sums: [u64; 2],
    /// The user has said that a number after an amount is not a part of it.
    pub numbers_after_amount: bool,
    /// Selects the rows that need no value in a required column.
    pub may_be_incomplete: fn(&[String; N]) -> bool,
}

impl<R: Read, const N: usize> Table<R, N> {
    /// Finds the header. If headings only resemble their columns, the error proposes a mapping.
    pub fn open(input: R, columns: [Column; N], options: &Options) -> Result<Self, Unreadable> {
        Self::open_with_proposal(input, columns, options)?.without_proposal(options)
    }

    /// Returns the table, or an error if its headings only resemble their columns, so that the user
    /// must confirm a [`Header::proposal`].
    pub fn without_proposal(self, options: &Options) -> Result<Self, Unreadable> {
        match &self.header.proposal {
            None => Ok(self),
            Some(mapping) => Err(Unreadable::Refused(format!(
                "line {}: the columns have other names; if this is right, pass {} {mapping}",
                self.header.line,
                options.flag("columns")
            ))),
        }
    }

    /// Like [`Table::open`], but accepts headings that only resemble their columns. The caller must
    /// then ask the user to confirm [`Header::proposal`].
    pub fn open_with_proposal(
        input: R,
        columns: [Column; N],
        options: &Options,
    ) -> Result<Self, Unreadable> {
        let mut records = Records::new(Lines::open(input, options)?);
        let header = Header::find(&mut records, &columns, options)?;
        let is_ours = |heading: &String| columns.iter().any(|column| column.name == heading);
        Ok(Table {
            verbatim: N > 1 && header.separator == ',' && header.headings.iter().all(is_ours),
            records,
            columns,
            header,
            after_total: false,
            broken_ids: Vec::new(),
            sums: [0; 2],
            numbers_after_amount: false,
            may_be_incomplete: |_| false,
        })
    }

    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Whether the file has billingd's own headings, and commas. Its cells are then taken
    /// literally: the apostrophe of `'-7` is not removed.
    pub fn is_verbatim(&self) -> bool {
        self.verbatim
    }

    pub fn is_workbook(&self) -> bool {
        self.records.lines.is_workbook
    }

    /// The ids that the last broken row may have. There are several if its cells may have shifted.
    pub fn broken_ids(&self) -> &[String] {
        &self.broken_ids
    }

    /// The cells that may be the id. Each surplus separator may have moved it to the right.
    fn possible_ids(&self, cells: &[impl AsRef<str>]) -> Vec<String> {
        let surplus = cells.len().saturating_sub(self.header.headings.len());
        cells
            .iter()
            .skip(self.header.places[0].unwrap_or(0))
            .take(surplus + 1)
            .map(|cell| self.value(cell.as_ref()))
            .collect()
    }

    /// Like `possible_ids`, for lines whose quotes are wrong.
    fn possible_ids_in_text(&self, text: &str) -> Vec<String> {
        text.lines()
            .flat_map(|line| {
                let cells = line
                    .split(self.header.separator)
                    .map(|cell| cell.trim_matches([' ', '"', '=']));
                self.possible_ids(&cells.collect::<Vec<_>>())
            })
            .collect()
    }

    fn value(&self, cell: &str) -> String {
        if self.verbatim {
            cell.to_owned()
        } else {
            without_text_marks(cell)
        }
    }

    fn read(&mut self) -> Result<Option<Entry<Row<N>>>, Unreadable> {
        while let Some(record) = self.records.read(self.header.separator)? {
            if record.line != self.header.line {
                return self.entry(record).map(Some);
            }
            self.verbatim &= record.padded.is_empty();
        }
        Ok(None)
    }

    fn entry(&mut self, record: Record) -> Result<Entry<Row<N>>, Unreadable> {
        let line = record.line;
        let all = match &record.cells {
            Ok(all) => all,
            Err(Unsplit { reason, text }) => {
                self.broken_ids = self.possible_ids_in_text(text);
                return Ok(Entry::Broken(Broken {
                    line,
                    reason: reason.clone(),
                }));
            }
        };
        let cells: [String; N] = std::array::from_fn(|nth| {
            let cell = self.header.places[nth].and_then(|place| all.get(place));
            cell.map(|cell| self.value(cell)).unwrap_or_default()
        });
        // Two stray quotes enclose at least the separators of one whole row.
        let hides_rows = |cell: &String| {
            cell.contains('\n')
                && cell.matches(self.header.separator).count() + 1 >= all.len().max(2)
        };
        if all.iter().any(hides_rows) {
            let text = all.join(&self.header.separator.to_string());
            self.broken_ids = self.possible_ids_in_text(&text);
            let last = line + record.line_count as u64 - 1;
            let reason = format!(
                "{QUOTE_NOT_CLOSED} until line {last}, and may hide rows; remove the quote or the line breaks"
            );
            return Ok(Entry::Broken(Broken { line, reason }));
        }
        if let Some(reason) = self.reason_to_skip(line, all, &cells)? {
            return Ok(Entry::Skipped(Skipped { line, reason }));
        }
        self.after_total = false;
        for (amount, sum) in self.amount(&cells).into_iter().zip(&mut self.sums) {
            *sum = sum.saturating_add(amount.unwrap_or(0));
        }
        Ok(match self.check(&record, all, &cells) {
            Ok(()) => Entry::Row(Row {
                line,
                cells,
                is_short: self
                    .header
                    .places
                    .iter()
                    .any(|place| *place >= Some(all.len())),
                is_hidden: self.records.lines.is_hidden(line),
                all: record.cells.unwrap_or_default(),
            }),
            Err(reason) => {
                self.broken_ids = self.possible_ids(all);
                Entry::Broken(Broken { line, reason })
            }
        })
    }

    fn amount(&self, cells: &[String; N]) -> [Option<u64>; 2] {
        let nth = self.columns.iter().position(|column| column.is_amount);
        nth.map_or([None; 2], |nth| thousandths(&cells[nth]))
    }

    /// The cell after the nth column, if it can be the rest of an amount without quotes.
    fn rest_of_amount<'a>(&self, nth: usize, all: &'a [String]) -> Option<&'a String> {
        let column = &self.columns[nth];
        let header = &self.header;
        if !column.is_amount || header.separator != ',' || self.numbers_after_amount {
            return None;
        }
        let place = header.places[nth]?;
        // Ids may be numbers, and billingd's own format may have the priority there.
        let next = header
            .places
            .iter()
            .position(|next| *next == Some(place + 1));
        let expected = next
            .is_some_and(|next| self.columns[next].is_id || header.headings[place] == column.name);
        all.get(place + 1)
            .filter(|rest| !expected && is_split_amount(&all[place], rest))
    }

    /// `all` are the cells of the whole row, `cells` those of the columns.
    fn reason_to_skip(
        &mut self,
        line: u64,
        all: &[String],
        cells: &[String; N],
    ) -> Result<Option<String>, Unreadable> {
        let id = &cells[0];
        let label = all
            .iter()
            .find(|cell| !cell.is_empty())
            .map_or("", String::as_str);
        let filled = cells.iter().filter(|cell| !cell.is_empty()).count();
        let missing = (0..N)
            .filter(|nth| self.columns[*nth].needs_value && cells[*nth].is_empty())
            .count();
        let is_complete = missing == 0 && filled >= N.min(2);
        let kind = if line < self.header.line {
            // Sorting a sheet can move its header below rows of data.
            let has_digits = cells.concat().contains(|c: char| c.is_ascii_digit());
            let is_numbered = id.contains(char::is_numeric) && self.amount(cells) != [None; 2];
            let may_be_id = !id.contains(':') && (is_numbered || !id.contains(' '));
            if is_complete && has_digits && may_be_id {
                return Ok(None);
            }
            "a title"
        } else if all == self.header.headings {
            "a second header"
        } else if is_complete {
            return Ok(None);
        } else if (id.is_empty() || id == label) && is_total(label) {
            self.after_total = true;
            "a total"
        } else if !cells.concat().contains(char::is_alphanumeric) {
            "a row without data"
        } else if self.after_total && filled == 1 && label.contains(' ') {
            "a note below a total"
        } else if id.is_empty()
            && missing > 1
            && self
                .amount(cells)
                .into_iter()
                .zip(self.sums)
                .any(|(amount, sum)| amount == Some(sum))
            && self.records.skip_blanks(self.header.separator)?.is_none()
        {
            "a total"
        } else {
            return Ok(None);
        };
        Ok(Some(format!("{kind} ({})", quoted(label))))
    }

    fn check(&self, record: &Record, all: &[String], cells: &[String; N]) -> Result<(), String> {
        if record.line < self.header.line {
            return Err(format!(
                "is above the header in line {}; move the header up",
                self.header.line
            ));
        }
        let width = all.len();
        let headings = self.header.headings.len();
        if width > headings {
            return Err(format!("has {width} fields, the header has {headings}"));
        }
        for (nth, (column, cell)) in self.columns.iter().zip(cells).enumerate() {
            // The first release took these quotes for a part of the id.
            let has_quotes = (cell.starts_with("=\"") && cell.ends_with('"'))
                || self.header.places[nth].is_some_and(|place| record.padded.contains(&place));
            let name = column.name;
            if column.needs_value && cell.is_empty() && !(self.may_be_incomplete)(cells) {
                return Err(format!("{name} is missing"));
            }
            let fault = if cell.contains('\n') {
                let last = record.line + record.line_count as u64 - 1;
                &format!("{QUOTE_NOT_CLOSED} until line {last}; remove the line break")
            } else if column.is_id && is_rounded(cell) {
                "was rounded by a spreadsheet; export it again, with the column formatted as text"
            } else if column.is_id && self.verbatim && has_quotes {
                "has quotes that may be a part of the id; remove the = or the space before them"
            } else if let Some(rest) = self.rest_of_amount(nth, all) {
                &format!(
                    "and the next cell {} may be one amount; put it in quotes, or pass --numbers-after-amount if they are two values",
                    quoted(rest)
                )
            } else if is_formula_error(cell) {
                "is the error of a formula; correct it in the spreadsheet"
            } else if !self.verbatim && cell.contains(char::REPLACEMENT_CHARACTER) {
                "has a character that was lost in another encoding"
            } else {
                continue;
            };
            return Err(format!("{name} {} {fault}", quoted(cell)));
        }
        Ok(())
    }
}

impl<R: Read, const N: usize> Iterator for Table<R, N> {
    type Item = Result<Entry<Row<N>>, Unreadable>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}
