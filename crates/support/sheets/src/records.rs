//! Splits lines into cells. A quoted cell may span lines, but a quote that is not closed breaks
//! only its own line. The csv crate would silently merge the following invoices into that cell.

use std::{collections::VecDeque, io::Read};

use crate::{
    Unreadable,
    lines::{LINE_BYTES_MAX, Line, Lines},
};

/// A quote that stays open for more lines counts as not closed.
const RECORD_LINES_MAX: usize = 100;
pub const QUOTE_NOT_CLOSED: &str = "has a quote that is not closed";

/// One row of the file, with all its columns.
pub struct Record {
    /// The number of its first line.
    pub line: u64,
    pub line_count: usize,
    /// The cells without the spaces around them, or why the line cannot be split.
    pub cells: Result<Vec<String>, Unsplit>,
    /// The indexes of the cells with a space before their opening quote.
    pub padded: Vec<usize>,
}

/// A line that cannot be split into cells.
pub struct Unsplit {
    pub reason: String,
    pub text: String,
}

impl Record {
    pub fn is_blank(&self) -> bool {
        matches!(&self.cells, Ok(cells) if cells.iter().all(String::is_empty))
    }
}

pub struct Records<R> {
    pub lines: Lines<R>,
    /// Lines that were read and not yet consumed.
    ahead: VecDeque<Line>,
}

impl<R: Read> Records<R> {
    pub fn new(lines: Lines<R>) -> Self {
        let ahead = VecDeque::new();
        Records { lines, ahead }
    }

    /// The line that lies `offset` lines ahead.
    pub fn peek_line(&mut self, offset: usize) -> Result<Option<&Line>, Unreadable> {
        while self.ahead.len() <= offset
            && let Some(line) = self.lines.read()?
        {
            self.ahead.push_back(line);
        }
        Ok(self.ahead.get(offset))
    }

    /// Splits the record that begins `offset` lines ahead, without consuming it. If a quote is not
    /// closed or the line is too long, the record is that one line, and its `cells` are an error.
    pub fn peek(&mut self, offset: usize, separator: char) -> Result<Option<Record>, Unreadable> {
        let Some(first) = self.peek_line(offset)? else {
            return Ok(None);
        };
        let line = first.number;
        let mut cells = Vec::new();
        let mut open_cell = None;
        let mut padded = Vec::new();
        for nth in 0..RECORD_LINES_MAX {
            let Some(Line {
                text,
                is_too_long: false,
                ..
            }) = self.peek_line(offset + nth)?
            else {
                break;
            };
            match split(text, separator, open_cell.take(), &mut cells, &mut padded) {
                Split::Open(cell) => open_cell = Some(cell + "\n"),
                Split::StrayQuote => break,
                Split::Complete => {
                    return Ok(Some(Record {
                        line,
                        line_count: nth + 1,
                        cells: Ok(cells),
                        padded,
                    }));
                }
            }
        }
        let first = &self.ahead[offset];
        let reason = if first.is_too_long {
            format!("is longer than {LINE_BYTES_MAX} bytes")
        } else {
            QUOTE_NOT_CLOSED.to_owned()
        };
        Ok(Some(Record {
            line,
            line_count: 1,
            cells: Err(Unsplit {
                reason,
                text: first.text.clone(),
            }),
            padded,
        }))
    }

    /// Consumes the next record that is not blank.
    pub fn read(&mut self, separator: char) -> Result<Option<Record>, Unreadable> {
        let record = self.skip_blanks(separator)?;
        self.ahead
            .drain(..record.as_ref().map_or(0, |record| record.line_count));
        Ok(record)
    }

    /// Consumes blank records, and peeks at the record after them.
    pub fn skip_blanks(&mut self, separator: char) -> Result<Option<Record>, Unreadable> {
        loop {
            match self.peek(0, separator)? {
                Some(record) if record.is_blank() => self.ahead.drain(..record.line_count),
                other => return Ok(other),
            };
        }
    }
}

enum Split {
    Complete,
    /// The line ends inside a quoted cell, which has this text so far.
    Open(String),
    /// The quote that would close a cell of an earlier line is not at the end of a cell.
    StrayQuote,
}

/// Appends the cells of one line. `open_cell` is the quoted cell that the previous line left open.
fn split(
    mut rest: &str,
    separator: char,
    mut open_cell: Option<String>,
    cells: &mut Vec<String>,
    padded: &mut Vec<usize>,
) -> Split {
    loop {
        let continued = open_cell.is_some();
        let mut cell = open_cell.take().unwrap_or_default();
        let mut quoted = if continued {
            Some(rest)
        } else {
            rest.trim_start_matches(' ').strip_prefix('"')
        };
        if !continued && quoted.is_some() && rest.starts_with(' ') {
            padded.push(cells.len());
        }
        while let Some(inside) = quoted {
            let Some((text, after)) = inside.split_once('"') else {
                return Split::Open(cell + inside);
            };
            cell.push_str(text);
            rest = after;
            // Two quotes stand for one.
            quoted = after.strip_prefix('"').inspect(|_| cell.push('"'));
        }
        let next = rest.split_once(separator);
        let unquoted = next.map_or(rest, |(unquoted, _)| unquoted);
        if continued && !unquoted.trim().is_empty() {
            return Split::StrayQuote;
        }
        cells.push(if cell.is_empty() {
            unquoted.trim().to_owned()
        } else {
            (cell + unquoted).trim().to_owned()
        });
        match next {
            Some((_, after)) => rest = after,
            None => return Split::Complete,
        }
    }
}
