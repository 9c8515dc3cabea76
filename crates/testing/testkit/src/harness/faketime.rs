//! Finds the library that gives a process another clock.

use std::{fs, path::PathBuf};

/// The libfaketime library for programs with several threads.
pub fn faketime() -> Option<PathBuf> {
    const LIBRARY: &str = "faketime/libfaketimeMT.so.1";
    let mut folders: Vec<PathBuf> = ["/usr/lib", "/usr/local/lib", "/usr/lib64"]
        .map(PathBuf::from)
        .to_vec();
    // Debian has a folder for each architecture.
    let architectures = fs::read_dir("/usr/lib").ok()?;
    folders.extend(architectures.flatten().map(|entry| entry.path()));
    folders
        .into_iter()
        .map(|folder| folder.join(LIBRARY))
        .find(|path| path.is_file())
}
