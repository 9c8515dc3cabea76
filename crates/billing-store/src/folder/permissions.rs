//! Makes a node's folder, which contains the ledger, readable by its owner only.

use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// A folder that a new file system contains from the beginning.
pub(crate) const LOST_AND_FOUND: &str = "lost+found";

/// The bits of a file mode for owner, group and others.
const MODE_MASK: u32 = 0o777;
const FOLDER_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// Removes the rights of other users from the folder and everything in it.
///
/// This fails if another user owns the folder, as with some mounted volumes. Then it logs a
/// warning, and the node starts nevertheless.
pub(crate) fn restrict_to_owner(folder: &Path) {
    // Follows a link to the folder itself, but no links inside it.
    restrict(folder, fs::metadata(folder));
}

fn restrict(path: &Path, metadata: io::Result<Metadata>) {
    let outcome = metadata.and_then(|metadata| {
        let restricted = set_mode(path, &metadata);
        if metadata.is_dir() {
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                if entry.file_name() != LOST_AND_FOUND {
                    restrict(&entry.path(), entry.metadata());
                }
            }
        }
        restricted
    });
    if let Err(error) = outcome {
        tracing::warn!(
            path = %path.display(),
            %error,
            "other users may be able to read the ledger: make the user that billingd runs as the owner of its data folder"
        );
    }
}

fn set_mode(path: &Path, metadata: &Metadata) -> io::Result<()> {
    let wanted = match metadata {
        metadata if metadata.is_dir() => FOLDER_MODE,
        metadata if metadata.is_file() => FILE_MODE,
        _ => return Ok(()),
    };
    let mode = metadata.permissions().mode();
    if mode & MODE_MASK == wanted {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !MODE_MASK | wanted))
}
