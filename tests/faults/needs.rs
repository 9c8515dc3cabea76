//! Finds out which tools and rights this machine has, by trying them. Installs nothing.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;
use billing_testkit::harness::{faketime, run};

/// A tool or right that a test needs.
#[derive(Debug, Clone, Copy)]
pub enum Need {
    /// Network namespaces, which need root.
    Networks,
    /// Private mounts, which need root.
    Mounts,
    Nft,
    Faketime,
    Fuse,
}

/// Whether the command succeeds.
fn succeeds(program: &str, arguments: &[&str]) -> bool {
    run(Command::new(program).args(arguments)).is_ok_and(|finished| finished.code == Some(0))
}

impl Need {
    /// Returns what to install or allow, if it is missing.
    pub fn missing(&self) -> Option<String> {
        let (present, name) = match self {
            Need::Networks => (
                succeeds("unshare", &["--net", "ip", "link", "set", "lo", "up"])
                    && succeeds("nsenter", &["--version"]),
                "root with network namespaces (unshare, nsenter, ip)",
            ),
            Need::Mounts => (
                succeeds(
                    "unshare",
                    &["--mount", "mount", "-t", "tmpfs", "none", "/tmp"],
                ),
                "root with mount namespaces (unshare, mount)",
            ),
            Need::Nft => (
                // Without network namespaces, only those are reported as missing.
                succeeds("unshare", &["--net", "nft", "add table inet probe"])
                    || Need::Networks.missing().is_some() && succeeds("nft", &["--version"]),
                "nft (Debian: nftables)",
            ),
            Need::Faketime => (faketime().is_some(), "faketime (Debian: libfaketime)"),
            Need::Fuse => (
                Path::new("/dev/fuse").exists()
                    && succeeds("cc", &["--version"])
                    && succeeds("pkg-config", &["--exists", "fuse3"]),
                "fuse and a C compiler (Debian: fuse3 libfuse3-dev pkg-config gcc)",
            ),
        };
        (!present).then(|| name.to_owned())
    }
}

/// Compiles the file system that loses unsynced writes. Returns the path of the program.
pub fn lossy_disk(folder: &Path) -> Result<PathBuf> {
    let mut flags = Command::new("pkg-config");
    let flags = run(flags.args(["--cflags", "--libs", "fuse3"]))?.expect(0, &[])?;
    let program = folder.join("lossy_disk");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/faults/lossy_disk.c");
    let mut compiler = Command::new("cc");
    compiler
        .args(["-O2", "-Wall", "-o"])
        .arg(&program)
        .arg(source)
        .args(flags.split_whitespace());
    run(&mut compiler)?.expect(0, &[])?;
    Ok(program)
}
