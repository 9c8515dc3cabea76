//! Decodes a file into lines of text: by its byte order mark, else by the user's encoding, else as
//! UTF-8. Accepts the line ends LF, CR LF and CR. The rows of a workbook become lines too.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Chain, Cursor, Read, Take},
    path::Path,
};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};

use crate::workbook::read as read_workbook;
use crate::{Options, Unreadable};

/// Larger files are refused.
const FILE_BYTES_MAX: u64 = 1 << 30;
const FILE_LINES_MAX: u64 = 20_000_000;
/// A longer line is reported as unreadable, and the reader goes on.
pub const LINE_BYTES_MAX: usize = 16 * 1024;
/// A file with a longer line is refused. A device or a pipe may never end its line.
const BROKEN_LINE_BYTES_MAX: u64 = 16 << 20;
/// The bytes that identify the format of a file.
const SIGNATURE_BYTES: u64 = 8;

/// Opens a table. Refuses a folder, and a file that is too large without reading it. A pipe has no
/// size, so the reader fails when it reaches the limit.
pub fn open_file(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        return Err(io::Error::new(
            io::ErrorKind::IsADirectory,
            "it is a folder",
        ));
    }
    check_limit(metadata.len(), FILE_BYTES_MAX, "bytes; split it")?;
    Ok(file)
}

fn check_limit(count: u64, count_max: u64, what: &str) -> io::Result<()> {
    if count > count_max {
        let why = format!("it has more than {count_max} {what}");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(())
}

pub struct Line {
    /// Counted from 1.
    pub number: u64,
    /// The text without its line end.
    pub text: String,
    /// `text` may be only the start of the line.
    pub is_too_long: bool,
}

type Decoder<R> = DecodeReaderBytes<Chain<Cursor<Vec<u8>>, Take<R>>, Vec<u8>>;

pub struct Lines<R> {
    input: BufReader<Decoder<R>>,
    encoding: &'static Encoding,
    has_byte_order_mark: bool,
    /// For messages, such as `--encoding`.
    encoding_flag: String,
    number: u64,
    decoded_bytes: u64,
    pub is_workbook: bool,
    /// The rows that the workbook does not show, in ascending order.
    hidden_rows: Vec<u64>,
    after_carriage_return: bool,
    /// A terminal reports its end only once.
    ended: bool,
}

impl<R: Read> Lines<R> {
    /// Begins to read `input` as lines of text. Converts an `.xlsx` workbook at once, and refuses
    /// other formats that are not text, such as PDF.
    pub fn open(mut input: R, options: &Options) -> Result<Self, Unreadable> {
        let mut start = Vec::new();
        (&mut input).take(SIGNATURE_BYTES).read_to_end(&mut start)?;
        let is_workbook = start.starts_with(b"PK\x03\x04");
        let mut hidden_rows = Vec::new();
        if is_workbook {
            let (text, hidden) = read_workbook(start.chain(&mut input), options)?;
            start = text.into_bytes();
            hidden_rows = hidden;
        } else if let Some(format) = other_format(&start) {
            return Err(Unreadable::Refused(format!(
                "the file is {format}; save the table as \"CSV UTF-8\""
            )));
        }
        let marked = Encoding::for_bom(&start).map(|(encoding, _)| encoding);
        let chosen = options.encoding.filter(|_| !is_workbook);
        let encoding = marked.or(chosen.map(|chosen| chosen.0)).unwrap_or(UTF_8);
        let rest = input.take(if is_workbook { 0 } else { u64::MAX });
        // UTF-8 passes through, so that `text` can tell invalid bytes from a U+FFFD in the file.
        let decoder = DecodeReaderBytesBuilder::new()
            .encoding((encoding != UTF_8).then_some(encoding))
            .utf8_passthru(true)
            .strip_bom(true)
            .build(Cursor::new(start).chain(rest));
        Ok(Lines {
            input: BufReader::new(decoder),
            encoding,
            has_byte_order_mark: marked.is_some(),
            encoding_flag: options.flag("encoding"),
            number: 0,
            decoded_bytes: 0,
            is_workbook,
            hidden_rows,
            after_carriage_return: false,
            ended: false,
        })
    }

    /// Whether the line with this number is a row that its workbook does not show.
    pub fn is_hidden(&self, number: u64) -> bool {
        self.hidden_rows.binary_search(&number).is_ok()
    }

    /// Returns the next line, or `None` at the end of the file. Fails if the line does not fit the
    /// encoding, and once the file has too many lines or bytes.
    pub fn read(&mut self) -> Result<Option<Line>, Unreadable> {
        let Some(bytes) = self.read_bytes()? else {
            return Ok(None);
        };
        self.number += 1;
        check_limit(self.number, FILE_LINES_MAX, "lines; split it")?;
        let is_too_long = bytes.len() > LINE_BYTES_MAX;
        let text = if is_too_long || self.is_workbook {
            // A long line may be cut inside a character, and is reported as broken in any case.
            String::from_utf8_lossy_owned(bytes)
        } else {
            self.text(bytes).map_err(Unreadable::Refused)?
        };
        Ok(Some(Line {
            number: self.number,
            text,
            is_too_long,
        }))
    }

    /// Checks a line from the decoder. An error is about the whole file, because a wrong encoding
    /// may also have changed the headings and names in the lines that fit.
    fn text(&self, bytes: Vec<u8>) -> Result<String, String> {
        let line = self.number;
        let flag = &self.encoding_flag;
        // The decoder writes U+FFFD for bytes that do not fit.
        let fits =
            |text: &String| self.encoding == UTF_8 || !text.contains(char::REPLACEMENT_CHARACTER);
        String::from_utf8(bytes).ok().filter(fits).ok_or_else(|| {
            let name = self.encoding.name();
            if self.has_byte_order_mark {
                format!(
                    "line {line} has a damaged character: correct it; the file's byte order mark \
                     says {name}, so {flag} has no effect"
                )
            } else {
                format!(
                    "line {line} is not {name}: save the file as \"CSV UTF-8\", or name its \
                     encoding; for Excel on Windows, that is usually {flag} windows-1252"
                )
            }
        })
    }

    /// Consumes a whole line, and stops copying it once it is too long.
    fn read_bytes(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        let start = self.decoded_bytes;
        while !self.ended {
            let ahead = match self.input.fill_buf() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                ahead => ahead?,
            };
            self.ended = ahead.is_empty();
            let ends_previous_line = self.after_carriage_return && ahead.starts_with(b"\n");
            let end = ahead.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
            self.after_carriage_return = end.is_some_and(|end| ahead[end] == b'\r');
            if line.len() <= LINE_BYTES_MAX {
                line.extend_from_slice(&ahead[..end.unwrap_or(ahead.len())]);
            }
            let used = end.map_or(ahead.len(), |end| end + 1);
            self.input.consume(used);
            self.decoded_bytes += used as u64;
            check_limit(self.decoded_bytes, FILE_BYTES_MAX, "bytes; split it")?;
            check_limit(
                self.decoded_bytes - start,
                BROKEN_LINE_BYTES_MAX,
                "bytes in one line",
            )?;
            if end.is_some() && !ends_previous_line {
                return Ok(Some(line));
            }
        }
        Ok((!line.is_empty()).then_some(line))
    }
}

/// Names the format of a file that is not CSV.
fn other_format(start: &[u8]) -> Option<&'static str> {
    Some(match start {
        [0xd0, 0xcf, 0x11, 0xe0, ..] => "an Excel workbook (.xls, or .xlsx with a password)",
        [b'%', b'P', b'D', b'F', ..] => "a PDF document",
        [b'<', b'?' | b'!', ..] | [b'<', b'h', b't', b'm', b'l', ..] => "XML or HTML",
        [0x1f, 0x8b, ..] => "compressed with gzip",
        [_, _, 0, 0, ..] | [0, 0, ..] => "binary or UTF-32",
        _ => return None,
    })
}
