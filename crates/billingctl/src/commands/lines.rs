//! Opens files of invoices and payments, and reports the lines that were not taken.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read},
    path::Path,
};

use crate::{
    args::Format,
    failure::Problem,
    invoices::{Broken, Unreadable},
    output::{Json, json::object},
    progress::Progress,
    text::clean,
};

/// Lines reported on stderr. More would scroll everything else away.
const LINES_REPORTED_MAX: u64 = 50;

/// An open file, or stdin.
pub struct Input<'a> {
    pub name: String,
    pub text: Box<dyn BufRead + 'a>,
    /// The size. None: it is a pipe.
    pub bytes: Option<u64>,
}

impl<'a> Input<'a> {
    /// Opens a file for reading. The path `-` means stdin.
    pub fn open(path: &Path, stdin: &'a mut dyn Read) -> Result<Input<'a>, Problem> {
        if path == Path::new("-") {
            return Ok(Input {
                name: "stdin".to_owned(),
                text: Box::new(BufReader::new(stdin)),
                bytes: None,
            });
        }
        let name = path.display().to_string();
        match open(path) {
            Ok((file, bytes)) => Ok(Input {
                name,
                text: Box::new(BufReader::new(file)),
                bytes,
            }),
            Err(error) => Err(Problem::failed(
                format!("cannot read {name}: {error}"),
                "name a CSV or .xlsx file, or - for stdin",
            )),
        }
    }
}

/// Returns the file, and its size unless it is a pipe or a device.
fn open(path: &Path) -> io::Result<(File, Option<u64>)> {
    let file = billing_sheets::open_file(path)?;
    let data = file.metadata()?;
    Ok((file, data.is_file().then_some(data.len())))
}

/// The problem with a file that could not be read at all.
pub fn unreadable(name: &str, error: Unreadable, next: &str) -> Problem {
    match error {
        Unreadable::Refused(reason) => Problem::refused(format!("{name}: {reason}"), next),
        Unreadable::Io(error) => Problem::failed(format!("cannot read {name}: {error}"), ""),
    }
}

/// A line that the cluster or billingctl refused.
pub struct RefusedLine {
    pub line: u64,
    pub invoice_id: String,
    pub reason: String,
    /// What to do about it. May be empty.
    pub next: String,
}

impl From<RefusedLine> for Json {
    fn from(refused: RefusedLine) -> Json {
        object! { RefusedLine { line, invoice_id, reason, next } = refused }
    }
}

pub fn broken_json(lines: Vec<Broken>) -> Json {
    Json::list(lines, |broken| object! { Broken { line, reason } = broken })
}

/// Shows the progress, and reports single lines as they occur.
pub struct Reporter<'a> {
    pub name: String,
    pub progress: Progress<'a>,
    /// False with JSON output, whose document lists the lines.
    prints: bool,
    reported: u64,
}

impl<'a> Reporter<'a> {
    pub fn new(name: String, progress: Progress<'a>, format: Format) -> Reporter<'a> {
        Reporter {
            name,
            progress,
            prints: matches!(format, Format::Table | Format::Name | Format::Csv),
            reported: 0,
        }
    }

    /// Reports a refused line with its advice, as [`Reporter::line`] does.
    pub fn refused(&mut self, refused: &RefusedLine) {
        let text = match refused.next.as_str() {
            "" => refused.reason.clone(),
            next => format!("{}; {next}", refused.reason),
        };
        self.line(refused.line, &text);
    }

    /// Prints `FILE:LINE: text` to stderr, for the first [`LINES_REPORTED_MAX`] lines. Prints
    /// nothing with JSON output.
    pub fn line(&mut self, line: u64, text: &str) {
        self.reported += 1;
        if !self.prints || self.reported > LINES_REPORTED_MAX + 1 {
            return;
        }
        let text = if self.reported > LINES_REPORTED_MAX {
            format!("... only the first {LINES_REPORTED_MAX} are shown; -o json has more\n")
        } else {
            format!("{}:{line}: {}\n", clean(&self.name), clean(text))
        };
        self.progress.say(&text);
    }
}
