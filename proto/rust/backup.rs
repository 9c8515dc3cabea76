//! The backup file: `BackupResponse` messages, each after its length as a varint. Writes, reads and
//! verifies it one chunk at a time.
//!
//! A file contains one header, chunks in order without gaps, and one trailer. Each chunk has a
//! checksum. The trailer's BLAKE3 covers the header and all chunks, so that parts of two backups
//! never pass as one.

use std::io::{self, BufReader, Read, Seek, Write};

use billing_types::WallTime;
use billing_types::snapshot::{BadSnapshot, StoredLedger};
use prost::Message;

use crate::v1::{BackupChunk, BackupHeader, BackupResponse, BackupTrailer, backup_response::Part};

/// The newest version of the file format that this build reads. Versions start at 1.
pub const FORMAT: u32 = 1;
/// Bytes of the ledger in one chunk.
pub const CHUNK_BYTES_MAX: usize = 1024 * 1024;
/// A chunk with its other fields, or a header, whose texts are short.
const MESSAGE_BYTES_MAX: usize = CHUNK_BYTES_MAX + 4096;
const HASH_BYTES: usize = 32;
/// How far the clock of a restore may be behind the time of its backup.
const CLOCK_BEHIND_MAX_MS: u64 = 30_000;

/// Why a file or a stream is not a whole backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("this is not a backup, or its beginning is damaged: {0}")]
    NotABackup(&'static str),
    #[error(
        "the backup has format {found}, and this program reads up to {FORMAT}: use a newer version of it"
    )]
    Newer { found: u32 },
    #[error(
        "the backup is cut short: it ends after {bytes} bytes of the ledger, without its trailer"
    )]
    CutShort { bytes: u64 },
    /// The first `at` bytes of the ledger are good.
    #[error("the backup is damaged {at} bytes into the ledger: {what}")]
    Damaged { at: u64, what: &'static str },
    /// The file is intact, but the ledger in it breaks a rule.
    #[error("the ledger in the backup cannot be used: {0}")]
    Ledger(BadSnapshot),
    #[error("the ledger in the backup is not the one that its header names")]
    OtherLedger,
    #[error("the backup cannot be read: {0}")]
    Io(#[from] io::Error),
}

impl From<BackupError> for io::Error {
    fn from(error: BackupError) -> io::Error {
        match error {
            BackupError::Io(error) => error,
            other => io::Error::new(io::ErrorKind::InvalidData, other),
        }
    }
}

/// The summary of a complete backup.
#[derive(Debug, Clone, PartialEq)]
pub struct Whole {
    pub header: BackupHeader,
    /// The size of the encoded ledger.
    pub bytes: u64,
    /// The hash of the header and the encoded ledger. It identifies the backup.
    pub blake3: [u8; HASH_BYTES],
}

/// Creates the messages of one backup.
pub struct Composer {
    hasher: blake3::Hasher,
    bytes: u64,
}

impl Composer {
    /// Sets `header.format`, and returns the composer with the backup's first message, the header.
    pub fn begin(mut header: BackupHeader) -> (Composer, BackupResponse) {
        header.format = FORMAT;
        let mut hasher = blake3::Hasher::new();
        hasher.update(&header.encode_to_vec());
        (Composer { hasher, bytes: 0 }, part(Part::Header(header)))
    }

    /// Returns the message for the next bytes of the ledger. Panics if they exceed
    /// [`CHUNK_BYTES_MAX`].
    pub fn chunk(&mut self, bytes: Vec<u8>) -> BackupResponse {
        assert!(
            bytes.len() <= CHUNK_BYTES_MAX,
            "readers refuse a longer chunk"
        );
        self.hasher.update(&bytes);
        let offset = self.bytes;
        self.bytes += bytes.len() as u64;
        part(Part::Chunk(BackupChunk {
            offset,
            crc32c: crc32c::crc32c(&bytes),
            bytes,
        }))
    }

    /// Returns the last message: the trailer, with the length and the hash.
    pub fn end(self) -> BackupResponse {
        part(Part::Trailer(BackupTrailer {
            bytes: self.bytes,
            blake3: self.hasher.finalize().as_bytes().to_vec(),
        }))
    }
}

fn part(part: Part) -> BackupResponse {
    BackupResponse { part: Some(part) }
}

/// Verifies the messages of one backup in order, and fails at the first wrong one.
#[derive(Default)]
pub struct Checker {
    header: Option<BackupHeader>,
    hasher: blake3::Hasher,
    bytes: u64,
    sealed: Option<[u8; HASH_BYTES]>,
}

impl Checker {
    pub fn new() -> Checker {
        Checker::default()
    }

    /// The bytes of the ledger that were verified so far.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the backup's header, or `None` before the first message.
    pub fn header(&self) -> Option<&BackupHeader> {
        self.header.as_ref()
    }

    /// Verifies the next message against those before it, and adds it to the hash.
    pub fn take(&mut self, message: &BackupResponse) -> Result<(), BackupError> {
        let at = self.bytes;
        let damaged = |what| Err(BackupError::Damaged { at, what });
        if self.sealed.is_some() {
            return damaged("a message follows the trailer");
        }
        match (&message.part, self.header.is_some()) {
            (Some(Part::Header(header)), false) => {
                check_header(header)?;
                self.hasher.update(&header.encode_to_vec());
                self.header = Some(header.clone());
            }
            (_, false) => {
                return Err(BackupError::NotABackup("it does not begin with a header"));
            }
            (Some(Part::Header(_)), true) => return damaged("it contains a second header"),
            (Some(Part::Chunk(chunk)), true) => {
                if chunk.offset != at {
                    return damaged("a chunk is missing or in the wrong place");
                }
                if chunk.bytes.len() > CHUNK_BYTES_MAX {
                    return damaged("a chunk is too long");
                }
                if crc32c::crc32c(&chunk.bytes) != chunk.crc32c {
                    return damaged("the checksum of a chunk does not match");
                }
                self.hasher.update(&chunk.bytes);
                self.bytes += chunk.bytes.len() as u64;
            }
            (Some(Part::Trailer(trailer)), true) => {
                let sum = *self.hasher.finalize().as_bytes();
                if trailer.bytes != at {
                    return damaged("the length in the trailer does not match");
                }
                if trailer.blake3 != sum {
                    return damaged("the hash in the trailer does not match");
                }
                self.sealed = Some(sum);
            }
            (None, true) => return damaged("a message is empty"),
        }
        Ok(())
    }

    /// Returns the summary of the complete backup. Call this after the last message. Fails if the
    /// trailer was missing.
    pub fn finish(self) -> Result<Whole, BackupError> {
        let bytes = self.bytes;
        let header = self.header.ok_or(BackupError::NotABackup("it is empty"))?;
        let blake3 = self.sealed.ok_or(BackupError::CutShort { bytes })?;
        Ok(Whole {
            header,
            bytes,
            blake3,
        })
    }
}

fn check_header(header: &BackupHeader) -> Result<(), BackupError> {
    if header.format > FORMAT {
        return Err(BackupError::Newer {
            found: header.format,
        });
    }
    if header.format == 0 || header.ledger_id.is_empty() || header.state_hash.len() != HASH_BYTES {
        return Err(BackupError::NotABackup("its header is incomplete"));
    }
    Ok(())
}

/// Writes the length of the message, then the message.
pub fn write(to: &mut impl Write, message: &BackupResponse) -> io::Result<()> {
    to.write_all(&message.encode_length_delimited_to_vec())
}

/// Reads a backup from a file. The returned chunks match their checksums. The backup is complete
/// only when [`Reader::next_chunk`] has returned `None`.
pub struct Reader<R> {
    from: R,
    checker: Checker,
    header: BackupHeader,
    /// The chunk that [`Read`] is returning.
    chunk: io::Cursor<Vec<u8>>,
}

impl<R: Read> Reader<R> {
    /// Reads the header. `from` should be buffered, because lengths are read byte by byte.
    pub fn open(mut from: R) -> Result<Reader<R>, BackupError> {
        let mut checker = Checker::new();
        // An unreadable first message means that the file is no backup, not that it is damaged.
        let first = read(&mut from, 0)
            .map_err(|error| match error {
                BackupError::Damaged { what, .. } => BackupError::NotABackup(what),
                BackupError::CutShort { .. } => BackupError::NotABackup("it ends too early"),
                other => other,
            })?
            .ok_or(BackupError::NotABackup("it is empty"))?;
        checker.take(&first)?;
        let header = checker
            .header()
            .cloned()
            .ok_or(BackupError::NotABackup("it does not begin with a header"))?;
        Ok(Reader {
            from,
            checker,
            header,
            chunk: io::Cursor::default(),
        })
    }

    pub fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// Returns the next bytes of the ledger, or `None` after a correct trailer at the end of the file.
    pub fn next_chunk(&mut self) -> Result<Option<Vec<u8>>, BackupError> {
        let Some(message) = read(&mut self.from, self.checker.bytes())? else {
            return match self.checker.sealed {
                Some(_) => Ok(None),
                None => Err(BackupError::CutShort {
                    bytes: self.checker.bytes(),
                }),
            };
        };
        self.checker.take(&message)?;
        match message.part {
            Some(Part::Chunk(chunk)) => Ok(Some(chunk.bytes)),
            // After the trailer, this reads the end of the file. The checker has refused the others.
            Some(Part::Header(_) | Part::Trailer(_)) | None => self.next_chunk(),
        }
    }

    /// Reads and verifies the rest of the file.
    pub fn finish(mut self) -> Result<Whole, BackupError> {
        while self.next_chunk()?.is_some() {}
        self.checker.finish()
    }
}

/// Reads the encoded ledger. If the backup is damaged, the error has the kind
/// [`io::ErrorKind::InvalidData`] and contains a [`BackupError`].
impl<R: Read> Read for Reader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.chunk.read(into)?;
            if read > 0 || into.is_empty() {
                return Ok(read);
            }
            match self.next_chunk()? {
                Some(chunk) => self.chunk = io::Cursor::new(chunk),
                None => return Ok(0),
            }
        }
    }
}

/// Verifies the file, then the ledger in it: its invariants, its audit chain, and its hash in the
/// header. This reads the ledger twice. `progress` receives the number of bytes read so far, which
/// ends at twice the size of the ledger. Returns the file's summary and the ledger.
pub fn verify<L: StoredLedger>(
    from: &mut (impl Read + Seek),
    progress: impl FnMut(u64),
) -> Result<(Whole, L), BackupError> {
    verify_with(from, progress, &mut |_| Ok(()))
}

/// Like [`verify`]. Passes the archived records to `archived`, after the file was found intact.
pub fn verify_with<L: StoredLedger>(
    from: &mut (impl Read + Seek),
    mut progress: impl FnMut(u64),
    archived: &mut dyn FnMut(L::Archived) -> io::Result<()>,
) -> Result<(Whole, L), BackupError> {
    from.rewind()?;
    let mut reader = Reader::open(BufReader::new(&mut *from))?;
    while reader.next_chunk()?.is_some() {
        progress(reader.checker.bytes());
    }
    let whole = reader.finish()?;
    from.rewind()?;
    let mut reader = Reader::open(BufReader::new(&mut *from))?;
    let ledger = {
        let mut second_pass = SecondPass {
            from: &mut reader,
            bytes: whole.bytes,
            progress: &mut progress,
        };
        L::read_with(&mut second_pass, archived).map_err(ledger_error)?
    };
    // The file may have changed since the first pass.
    let again = reader.finish()?;
    let ledger_id = ledger.ledger_id().map(ToString::to_string);
    if again != whole
        || ledger.state_hash() != whole.header.state_hash[..]
        || ledger_id.as_deref() != Some(&*whole.header.ledger_id)
    {
        return Err(BackupError::OtherLedger);
    }
    Ok((whole, ledger))
}

/// An intact backup is from the future of this machine's clock.
#[derive(Debug, thiserror::Error)]
#[error(
    "it was made {} s later than this machine's clock says now: correct this clock, or the clocks of the nodes",
    .by_ms / 1_000
)]
pub struct ClockBehind {
    by_ms: u64,
}

/// Fails if `now` is more than 30 seconds before the time of a verified backup. After a restore,
/// fencing tokens start at the wall clock, so a clock behind the backup would start them too low.
///
/// The earlier of two times counts: that of the header, and that of the last log entry. A node with
/// a wrong clock may have written either, and then the other one has a majority's time.
pub fn check_clock(whole: &Whole, last_entry: WallTime, now: WallTime) -> Result<(), ClockBehind> {
    let header = whole
        .header
        .wall_time
        .as_ref()
        .and_then(|time| crate::convert::wall_time(time, "wall_time").ok());
    let made = header.map_or(last_entry, |header| header.min(last_entry));
    match now.ms_until(made) {
        0..=CLOCK_BEHIND_MAX_MS => Ok(()),
        by_ms => Err(ClockBehind { by_ms }),
    }
}

/// Returns the error of the backup file if that is why the ledger could not be read.
fn ledger_error(error: BadSnapshot) -> BackupError {
    match error {
        BadSnapshot::Io(error) => match error.downcast::<BackupError>() {
            Ok(backup_error) => backup_error,
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                BackupError::Ledger(BadSnapshot::Torn("it ends too early".to_owned()))
            }
            Err(error) => BackupError::Io(error),
        },
        other => BackupError::Ledger(other),
    }
}

/// Reports the progress of the second pass of [`verify`].
struct SecondPass<'a, R, P> {
    from: &'a mut Reader<R>,
    bytes: u64,
    progress: &'a mut P,
}

impl<R: Read, P: FnMut(u64)> Read for SecondPass<'_, R, P> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let before = self.from.checker.bytes();
        let read = self.from.read(into)?;
        let now = self.from.checker.bytes();
        if now > before {
            (self.progress)(self.bytes + now);
        }
        Ok(read)
    }
}

/// Reads one message. `None`: the file has ended. Errors name the position `at` in the ledger.
fn read(from: &mut impl Read, at: u64) -> Result<Option<BackupResponse>, BackupError> {
    let cut = |error: io::Error| match error.kind() {
        io::ErrorKind::UnexpectedEof => BackupError::CutShort { bytes: at },
        _ => BackupError::Io(error),
    };
    let Some(length) = read_length(from, at)? else {
        return Ok(None);
    };
    let mut bytes = vec![0; length];
    from.read_exact(&mut bytes).map_err(cut)?;
    let damaged = |what| BackupError::Damaged { at, what };
    let message =
        BackupResponse::decode(&*bytes).map_err(|_| damaged("a message cannot be read"))?;
    // Decoding ignores unknown fields, and a flipped bit can turn a known field into an unknown one.
    // A newer format may have further fields; its number is refused later.
    let newer = matches!(&message.part, Some(Part::Header(header)) if header.format > FORMAT);
    if !newer && message.encode_to_vec() != bytes {
        return Err(damaged("a message contains unknown data"));
    }
    Ok(Some(message))
}

fn read_length(from: &mut impl Read, at: u64) -> Result<Option<usize>, BackupError> {
    let mut length = 0;
    let mut shift = 0;
    while shift <= 21 {
        let mut byte = [0];
        match from.read(&mut byte) {
            Ok(0) if shift == 0 => return Ok(None),
            Ok(0) => return Err(BackupError::CutShort { bytes: at }),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error.into()),
        }
        length |= usize::from(byte[0] & 0x7f) << shift;
        if length > MESSAGE_BYTES_MAX {
            break;
        }
        if byte[0] & 0x80 == 0 {
            return Ok(Some(length));
        }
        shift += 7;
    }
    Err(BackupError::Damaged {
        at,
        what: "a length is too large",
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    const HASH: [u8; HASH_BYTES] = [9; HASH_BYTES];

    fn header(state_hash: [u8; HASH_BYTES]) -> BackupHeader {
        BackupHeader {
            ledger_id: "demo".to_owned(),
            applied_index: 7,
            state_hash: state_hash.to_vec(),
            ..BackupHeader::default()
        }
    }

    /// A backup file with one chunk for each piece.
    pub(crate) fn file(state_hash: [u8; HASH_BYTES], pieces: &[Vec<u8>]) -> Vec<u8> {
        let (mut composer, first) = Composer::begin(header(state_hash));
        let mut messages = vec![first];
        messages.extend(pieces.iter().map(|piece| composer.chunk(piece.clone())));
        messages.push(composer.end());
        let mut file = Vec::new();
        for message in &messages {
            write(&mut file, message).expect("a Vec takes every byte");
        }
        file
    }

    fn check(file: &[u8]) -> Result<Whole, BackupError> {
        Reader::open(file)?.finish()
    }

    #[test]
    fn a_written_backup_is_read_back() -> Result<(), BackupError> {
        let file = file(HASH, &[b"seven".into(), vec![], b"eight".into()]);
        let mut content = String::new();
        let mut reader = Reader::open(&*file)?;
        reader.read_to_string(&mut content)?;
        assert_eq!(content, "seveneight");
        let whole = reader.finish()?;
        assert_eq!(whole.bytes, 10);
        assert_eq!(whole.header.format, FORMAT);
        assert_eq!(whole.header.applied_index, 7);
        Ok(())
    }

    #[test]
    fn a_flipped_bit_or_a_missing_byte_is_detected() {
        let good = file(HASH, &[b"seven".into(), b"eight".into()]);
        for at in 0..good.len() {
            for bit in 0..8 {
                let mut bad = good.clone();
                bad[at] ^= 1 << bit;
                assert!(check(&bad).is_err(), "byte {at}, bit {bit}");
            }
            assert!(check(&good[..at]).is_err(), "cut to {at} bytes");
        }
        let mut longer = good.clone();
        longer.extend_from_slice(&good);
        assert!(check(&longer).is_err(), "two backups in one file");
    }

    #[test]
    fn an_error_names_the_kind_of_damage() {
        let good = file(HASH, &[b"seven".into(), b"eight".into()]);
        let cut = check(&good[..good.len() - 1]).err();
        assert!(
            matches!(cut, Some(BackupError::CutShort { bytes: 10 })),
            "{cut:?}"
        );
        for foreign in [
            &b""[..],
            b"#!/bin/sh\nexit 0\n",
            b"\x7fELF\x02\x01",
            &[0xff; 64],
        ] {
            let error = check(foreign).err();
            assert!(
                matches!(error, Some(BackupError::NotABackup(_))),
                "{foreign:?}: {error:?}"
            );
        }
        let (mut composer, _) = Composer::begin(header(HASH));
        let newer = part(Part::Header(BackupHeader {
            format: FORMAT + 1,
            ..header(HASH)
        }));
        let error = check(&newer.encode_length_delimited_to_vec()).err();
        assert!(
            matches!(error, Some(BackupError::Newer { found: 2 })),
            "{error:?}"
        );
        let headless = composer
            .chunk(b"seven".to_vec())
            .encode_length_delimited_to_vec();
        assert!(matches!(check(&headless), Err(BackupError::NotABackup(_))));
    }

    #[test]
    fn parts_of_two_backups_are_refused() -> Result<(), BackupError> {
        let (mut one, first) = Composer::begin(header(HASH));
        let (mut other, _) = Composer::begin(BackupHeader {
            applied_index: 8,
            ..header(HASH)
        });
        let chunk = one.chunk(b"seven".to_vec());
        other.chunk(b"seven".to_vec());
        let mut checker = Checker::new();
        checker.take(&first)?;
        checker.take(&chunk)?;
        assert!(matches!(
            checker.take(&other.end()),
            Err(BackupError::Damaged { at: 5, .. })
        ));
        Ok(())
    }
}
