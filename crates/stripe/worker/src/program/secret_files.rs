//! Decides which files with secrets the worker reads again while it runs.

use std::path::{Path, PathBuf};

/// Returns the path if the file can change. A pipe, as from `<(pass show stripe)`, cannot be read
/// twice. systemd copies a unit's credentials when it starts the unit, so the log warns of those.
pub fn to_follow(flag: &str, path: Option<&Path>) -> Option<PathBuf> {
    let path = path.filter(|path| path.is_file())?;
    let credentials = std::env::var_os("CREDENTIALS_DIRECTORY").filter(|folder| !folder.is_empty());
    if credentials.is_some_and(|folder| path.starts_with(folder)) {
        tracing::warn!(
            "{flag} names systemd's copy of a credential, which does not follow its original: restart the worker after a change, or name a file in /etc/billing-worker"
        );
    }
    Some(path.to_owned())
}
