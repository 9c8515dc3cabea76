//! Creates a file atomically: it appears complete and durable, or not at all.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tempfile::NamedTempFile;

/// A file that only its owner can read. Never replaces another file. Dropping it removes it.
pub struct NewFile {
    path: PathBuf,
    temporary: BufWriter<NamedTempFile>,
}

impl NewFile {
    /// Begins a temporary file beside `path`. Fails if `path` exists.
    pub fn create(path: &Path) -> anyhow::Result<NewFile> {
        ensure!(
            !path.exists(),
            "{} exists: remove it, or choose another name",
            path.display()
        );
        let temporary = NamedTempFile::with_prefix_in(".unfinished-", folder_of(path));
        Ok(NewFile {
            temporary: BufWriter::new(temporary.with_context(|| cannot_write(path))?),
            path: path.to_owned(),
        })
    }

    pub fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        self.temporary
            .write_all(bytes)
            .with_context(|| cannot_write(&self.path))
    }

    /// Syncs the finished file to disk, and makes it appear under its final name. Fails if a file
    /// has that name by now.
    pub fn publish(self) -> anyhow::Result<()> {
        let NewFile { path, temporary } = self;
        let publish = || {
            let file = temporary.into_inner()?;
            file.as_file().sync_all()?;
            file.persist_noclobber(&path)?;
            File::open(folder_of(&path))?.sync_all()
        };
        publish().with_context(|| cannot_write(&path))
    }
}

fn folder_of(path: &Path) -> &Path {
    path.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

fn cannot_write(path: &Path) -> String {
    format!("cannot write {}", path.display())
}
