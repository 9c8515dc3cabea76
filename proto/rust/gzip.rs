//! Reads a backup file in either form: plain, or compressed with gzip. The first bytes decide,
//! never the name.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};

use flate2::read::MultiGzDecoder;

/// The start of every gzip file. The second byte of a plain backup is the tag of its header, 0x0a.
const MAGIC: [u8; 2] = [0x1f, 0x8b];

/// The plain bytes of a file, in constant memory. It can seek only to the start, which is all that
/// [`crate::backup::verify`] needs.
pub struct Uncompressed<'a> {
    file: &'a File,
    /// `None`: the file is plain. Like `gzip -d`, this decoder accepts several members, and checks
    /// the CRC of each.
    decoder: Option<MultiGzDecoder<&'a File>>,
}

impl<'a> Uncompressed<'a> {
    /// Begins to read `file` from its start.
    pub fn new(mut file: &'a File) -> io::Result<Self> {
        let mut start = Vec::new();
        file.rewind()?;
        file.take(MAGIC.len() as u64).read_to_end(&mut start)?;
        file.rewind()?;
        let decoder = (start == MAGIC).then(|| MultiGzDecoder::new(file));
        Ok(Uncompressed { file, decoder })
    }

    /// Whether the file is compressed, so that its length says little about its content.
    pub fn is_gzip(&self) -> bool {
        self.decoder.is_some()
    }
}

impl Read for Uncompressed<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match &mut self.decoder {
            Some(decoder) => decoder.read(into).map_err(explained),
            None => self.file.read(into),
        }
    }
}

impl Seek for Uncompressed<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        if to != SeekFrom::Start(0) {
            return Err(ErrorKind::Unsupported.into());
        }
        *self = Uncompressed::new(self.file)?;
        Ok(0)
    }
}

/// Says in the words of a backup's errors that the decoder has refused its input.
fn explained(error: io::Error) -> io::Error {
    let why = match error.kind() {
        ErrorKind::UnexpectedEof => "its gzip data is cut short".to_owned(),
        ErrorKind::InvalidInput | ErrorKind::InvalidData => {
            format!("its gzip data is damaged: {error}")
        }
        _ => return error,
    };
    io::Error::new(ErrorKind::InvalidData, why)
}
