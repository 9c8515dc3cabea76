//! Opens the files that an operator names. A wrong path, such as a database dump or `/dev/zero`,
//! must not fill the memory.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::Path,
};

/// A bundle of all public CAs fits several times.
const SMALL_FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads settings, a key or certificates from a file or a pipe. Fails after 1 MiB.
pub fn read_small_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(SMALL_FILE_BYTES_MAX + 1);
    if file.read_to_end(&mut bytes)? as u64 > SMALL_FILE_BYTES_MAX {
        let why = format!("has more than {SMALL_FILE_BYTES_MAX} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// Like [`read_small_file`], for UTF-8.
pub fn read_small_text(path: &Path) -> io::Result<String> {
    io::read_to_string(&read_small_file(path)?[..])
}

/// Opens a file that the caller reads more than once. Refuses anything but a regular file, so it
/// never waits for the writer of a pipe.
pub fn open_regular_file(path: &Path) -> io::Result<File> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    File::open(path)
}
