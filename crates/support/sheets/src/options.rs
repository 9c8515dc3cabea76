//! What the user has said about a file, and the error that asks the user to say more.

use std::{io, str::FromStr};

use crate::columns::Mapping;

/// What the user has said about a file.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub columns: Mapping,
    /// The encoding of a text file without a byte order mark. Default: UTF-8.
    pub encoding: Option<Encoding>,
    /// The name of a sheet, if the file is a workbook.
    pub sheet: Option<String>,
    /// For messages: `payers-` if the flags are `--payers-columns` and `--payers-encoding`.
    pub flag_prefix: &'static str,
}

impl Options {
    /// Returns the full flag for a message, such as `--payers-columns` for `columns`.
    pub(crate) fn flag(&self, name: &str) -> String {
        format!("--{}{name}", self.flag_prefix)
    }
}

/// The file cannot be used, not even its lines that were read so far.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    /// The format, the encoding or the header is wrong. The text says what to do.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A character encoding, parsed from a name such as `windows-1250`.
#[derive(Clone, Copy, Debug)]
pub struct Encoding(pub(crate) &'static encoding_rs::Encoding);

impl FromStr for Encoding {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        encoding_rs::Encoding::for_label_no_replacement(name.as_bytes())
            .map(Encoding)
            .ok_or("name an encoding such as windows-1252, windows-1250, shift_jis or macintosh")
    }
}
