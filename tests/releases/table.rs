//! The table of released versions.
//!
//! To add one, add its row, and its folder in `tests/released/`. Copy `billingd/` and
//! `tests/one_node.py` from `proto/python` to `python/` in that folder. Then run these tests with
//! its programs and `RECORD_RELEASE=VERSION`, which writes its facts there. Never record one again.

use std::path::{Path, PathBuf};

/// A released version.
pub struct Release {
    pub version: &'static str,
    pub commit: &'static str,
    /// The number of its rules and formats in `billing-core/src/release.rs`.
    pub number: u32,
}

/// Oldest first.
pub static RELEASES: [Release; 4] = [
    Release::new("0.1", "ff7b829", 1),
    Release::new("0.2", "27cb240", 2),
    Release::new("0.3", "1f04459", 3),
    Release::new("0.4", "dc7e543", 4),
];

/// The first number with the archive and corrections.
pub const ARCHIVE: u32 = 2;
/// The first number with files of facts. It has kept the flags and JSON fields of the one before.
pub const FACTS: u32 = 2;
/// The first number with the HTTP API, `billingctl dev` and bundles.
pub const HTTP_API: u32 = 3;
/// The first number with the Python client.
pub const PYTHON_CLIENT: u32 = 4;

impl Release {
    const fn new(version: &'static str, commit: &'static str, number: u32) -> Release {
        Release {
            version,
            commit,
            number,
        }
    }

    /// The folder with its data and facts.
    pub fn folder(&self) -> PathBuf {
        let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
        released.join(self.commit)
    }

    /// Whether `name` is its version or its commit.
    pub fn is_named(&self, name: &str) -> bool {
        name == self.version || name == self.commit
    }
}

/// The releases with this number or a higher one.
pub fn since(number: u32) -> impl Iterator<Item = &'static Release> {
    RELEASES
        .iter()
        .filter(move |release| release.number >= number)
}

#[test]
fn the_changelog_and_the_manifests_name_these_versions() {
    let changelog = include_str!("../../docs/CHANGELOG.md");
    for release in &RELEASES {
        let row = format!(
            "| {} | {} | {} |",
            release.version, release.commit, release.number
        );
        assert!(changelog.contains(&row), "the changelog lacks {row}");
    }
    let image = include_str!("../../crates/billing-server/packaging/kubernetes/kustomization.yaml");
    assert!(image.contains(&format!("newTag: {}\n", billing_env::VERSION)));
    let python = include_str!("../../proto/python/pyproject.toml");
    assert!(python.contains(&format!("version = \"{}\"\n", billing_env::VERSION)));
}
