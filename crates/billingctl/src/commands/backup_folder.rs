//! A folder of scheduled backups: the name of the next one, and which ones are outdated. Ignores
//! the backups of other ledgers, and all other files.

use std::num::NonZeroUsize;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use billing_types::LedgerId;
use jiff::{SignedDuration, Timestamp, civil::DateTime};

/// The end of the name of an unfinished backup.
pub const UNFINISHED: &str = ".partial";
const PLAIN: &str = ".backup";
const GZIP: &str = ".gz";
/// In UTC. Names sort by their time.
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";
/// The time-out of the daily task, in the package and in the manifests.
const RUN_TIME_MAX: SignedDuration = SignedDuration::from_hours(12);

pub struct BackupFolder<'a> {
    dir: &'a Path,
    /// The start of each name, before the time.
    prefix: String,
    /// The name of the next backup, without [`GZIP`].
    new_name: String,
    now: Timestamp,
}

impl<'a> BackupFolder<'a> {
    pub fn new(dir: &'a Path, ledger: &LedgerId, now: Timestamp) -> BackupFolder<'a> {
        BackupFolder {
            dir,
            prefix: format!("{ledger}-"),
            new_name: format!("{ledger}-{}{PLAIN}", now.strftime(TIME_FORMAT)),
            now,
        }
    }

    /// Creates the folder and its parents, durably and for the owner alone, unless they exist.
    pub fn create(&self) -> io::Result<()> {
        let dir = std::path::absolute(self.dir)?;
        let missing = dir.ancestors().take_while(|path| !path.exists()).count();
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&dir)?;
        dir.ancestors()
            .skip(1)
            .take(missing)
            .try_for_each(|parent| fs::File::open(parent)?.sync_all())
    }

    /// Returns the path of the next backup, `LEDGER-TIME.backup` or `LEDGER-TIME.backup.gz`.
    /// Creates nothing.
    pub fn new_file(&self, compress: bool) -> PathBuf {
        let end = if compress { GZIP } else { "" };
        self.dir.join(format!("{}{end}", self.new_name))
    }

    /// Lists the files, finished or not, that are older than the newest `keep` finished backups. A
    /// name from the future does not count, so a wrong clock cannot make the new backup outdated.
    /// Plain and compressed files count alike, because an operator may switch between them.
    pub fn outdated(&self, keep: NonZeroUsize) -> io::Result<Vec<PathBuf>> {
        let names = self.names_up_to(&format!("{}{GZIP}", self.new_name))?;
        let oldest_kept = names
            .iter()
            .filter(|name| !name.ends_with(UNFINISHED))
            .rev()
            .take(keep.get())
            .min();
        Ok(names
            .iter()
            .filter(|name| Some(*name) < oldest_kept)
            .map(|name| self.dir.join(name))
            .collect())
    }

    /// The unfinished files of runs that began more than [`RUN_TIME_MAX`] ago.
    pub fn abandoned(&self) -> io::Result<Vec<PathBuf>> {
        let began = (self.now - RUN_TIME_MAX).strftime(TIME_FORMAT);
        let names = self.names_up_to(&format!("{}{began}", self.prefix))?;
        Ok(names
            .iter()
            .filter(|name| name.ends_with(UNFINISHED))
            .map(|name| self.dir.join(name))
            .collect())
    }

    /// The oldest first.
    fn names_up_to(&self, last: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.dir)? {
            let name = entry?.file_name().into_string().ok();
            names.extend(name.filter(|name| self.is_backup(name) && name.as_str() <= last));
        }
        names.sort();
        Ok(names)
    }

    fn is_backup(&self, name: &str) -> bool {
        let rest = name.strip_prefix(&self.prefix);
        let parts = rest.and_then(|rest| rest.split_once(PLAIN));
        parts.is_some_and(|(time, end)| {
            DateTime::strptime(TIME_FORMAT, time).is_ok()
                && (end.is_empty() || end == GZIP || end.ends_with(UNFINISHED))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_backups_of_this_ledger_are_outdated() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let now = "2026-03-05T02:00:00Z".parse()?;
        let folder = BackupFolder::new(dir.path(), &LedgerId::new("acme")?, now);
        let outdated = [
            "acme-20260228T020000Z.backup.gz",
            "acme-20260301T020000Z.backup",
            "acme-20260302T020000Z.backup.0a1b2c3d.partial",
        ];
        let kept = [
            "acme-20260303T020000Z.backup.gz",
            "acme-20260304T020000Z.backup.0a1b2c3d.partial",
            "acme-20260305T020000Z.backup",
            "acme-20990101T020000Z.backup",
            "acme-20260101T020000Z.backup.gpg",
            "acme-1-20260101T020000Z.backup",
            "acme-2025.backup",
        ];
        for name in outdated.iter().chain(&kept) {
            fs::write(dir.path().join(name), "")?;
        }
        assert_eq!(folder.new_file(false), dir.path().join(kept[2]));
        let outdated = outdated.map(|name| dir.path().join(name));
        assert_eq!(folder.outdated(2.try_into()?)?, outdated);
        assert!(folder.outdated(4.try_into()?)?.is_empty());
        Ok(())
    }

    #[test]
    fn only_old_unfinished_files_are_abandoned() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let now = "2026-03-05T02:00:00Z".parse()?;
        let folder = BackupFolder::new(dir.path(), &LedgerId::new("acme")?, now);
        let names = [
            "acme-20260304T135959Z.backup.0a1b2c3d.partial",
            "acme-20260304T140001Z.backup.0a1b2c3d.partial",
            "acme-20260301T020000Z.backup",
            "acme-1-20260301T020000Z.backup.0a1b2c3d.partial",
        ];
        for name in names {
            fs::write(dir.path().join(name), "")?;
        }
        assert_eq!(folder.abandoned()?, [dir.path().join(names[0])]);
        Ok(())
    }
}
