//! Reads and replaces the small files of this crate.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use rustix::fs::{Mode, OFlags};

/// Opens a regular file for reading. Does not wait for the writer of a named pipe.
pub(crate) fn open(path: &Path, flags: OFlags) -> io::Result<File> {
    let flags = flags | OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    Ok(file)
}

/// Reads the file as UTF-8. Fails if it has more than `bytes_max` bytes.
pub(crate) fn read(file: File, bytes_max: usize) -> io::Result<String> {
    let mut text = String::new();
    file.take(bytes_max as u64 + 1).read_to_string(&mut text)?;
    if text.len() > bytes_max {
        return Err(io::Error::other(format!("more than {bytes_max} bytes")));
    }
    Ok(text)
}

/// Opens the folder that contains the absolute `path`.
pub(crate) fn folder_of(path: &Path) -> io::Result<File> {
    File::open(path.parent().unwrap_or(path))
}

/// Replaces the file at the absolute `path` atomically and durably. An existing file keeps its
/// owner, group and mode. The caller must exclude other writers.
pub(crate) fn replace(path: &Path, text: &str, mode_if_new: u32) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".billingd-tmp");
    // A killed writer may have left the file. If it stays, `create_new` fails.
    let _ = fs::remove_file(&temporary);
    let mut options = File::options();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&temporary)?;
    let mut write = || {
        let permissions = match fs::metadata(path) {
            Ok(old) => {
                fchown(&file, Some(old.uid()), Some(old.gid()))?;
                old.permissions()
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Permissions::from_mode(mode_if_new)
            }
            Err(error) => return Err(error),
        };
        file.set_permissions(permissions)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    };
    write().inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    folder_of(path)?.sync_all()
}
