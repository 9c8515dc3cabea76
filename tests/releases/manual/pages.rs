//! The last release's pages, and the account of their code blocks: a test takes each block, or
//! [`NOT_RUN`] says why none does.

use std::{fs, path::PathBuf};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{RELEASES, Release, manual::code_blocks};
use tempfile::TempDir;

pub static RELEASE: &Release = RELEASES.last().expect("a release");

/// Every page in these folders is a guide.
const GUIDES: [&str; 2] = ["docs/clients", "docs/operate"];
const OTHER_PAGES: [&str; 12] = [
    "README.md",
    "docs/reference/grpc.md",
    "docs/reference/http-leases.md",
    "docs/reference/java.md",
    "docs/reference/python.md",
    "docs/reference/rust.md",
    "docs/reference/shell.md",
    "docs/reference/typescript.md",
    "proto/README.md",
    "proto/java/README.md",
    "proto/python/recipes/README.md",
    "proto/typescript/README.md",
];
/// The pages link the programs in these folders. Each file counts as one block.
const PROGRAMS: [&str; 2] = ["crates/billing-client/examples", "proto/java/examples"];
const OTHER_FILES: [&str; 2] = ["proto", "tests/python_reflection.py"];

/// The blocks that no test runs: the reason, and each block's page with some of its words.
const NOT_RUN: &[(&str, &[(&str, &str)])] = &[
    (
        "it builds the repository, or shows the output of that",
        &[
            ("README.md", "make example"),
            ("README.md", "3 instances charge"),
        ],
    ),
    (
        "it only declares the dependency on a client",
        &[
            ("docs/reference/rust.md", "[dependencies]"),
            ("proto/java/README.md", "<dependency>"),
        ],
    ),
    (
        "it does not call billingd",
        &[
            ("docs/clients/leases.md", "UPDATE reports"),
            ("docs/operate/cluster.md", "scp setup/{node,backup}"),
        ],
    ),
    (
        "CI has neither grpcurl nor Go; `grpc.rs` guards these calls",
        &[
            ("README.md", "grpcurl"),
            ("docs/clients/leases.md", "LeaseService/AcquireLease"),
            ("docs/clients/leases.md", "LeaseService/RenewLease"),
            ("docs/clients/leases.md", "go mod init"),
            ("docs/clients/leases.md", "package main"),
        ],
    ),
    (
        "only `.ci/install --all` installs Kotlin",
        &[("proto/java/examples/MonthlyRun.kt", "fun main")],
    ),
    (
        "it needs several machines with the package; `flags.rs` guards the flags of billingctl",
        &[
            ("docs/operate/backup.md", "rsync -a"),
            ("docs/operate/backup.md", "first-start restore\n"),
            ("docs/operate/backup.md", "--even-if-older"),
            ("docs/operate/backup.md", "node10$"),
            ("docs/operate/backup.md", "--node 6="),
            ("docs/operate/backup.md", "other_voters$"),
            ("docs/operate/cluster.md", "fetch-access"),
            ("docs/operate/install.md", "--bootstrap"),
            ("docs/operate/install.md", "node4$"),
            ("docs/operate/install.md", "node8$"),
            ("docs/operate/install.md", "single$"),
            ("docs/operate/install.md", "billingd-new.deb"),
        ],
    ),
];

/// The test that is in charge of a block.
#[derive(Clone, Copy, PartialEq)]
pub enum Suite {
    Python,
    TypeScript,
    Java,
    Rust,
    Shell,
}

impl Suite {
    fn of(block: &Block) -> Suite {
        match block.language.as_str() {
            _ if block.page == "docs/reference/shell.md" => Suite::Shell,
            "python" | "sql" => Suite::Python,
            "js" => Suite::TypeScript,
            "java" | "kt" => Suite::Java,
            "rust,no_run" | "rs" => Suite::Rust,
            _ => Suite::Shell,
        }
    }
}

struct Block {
    page: String,
    /// The tag of a block, or the extension of a file.
    language: String,
    code: String,
    is_taken: bool,
}

/// A copy of the release's pages, clients and example programs.
pub struct Manual {
    folder: TempDir,
    blocks: Vec<Block>,
}

impl Manual {
    pub fn from_git() -> Result<Manual> {
        let folder = tempfile::tempdir()?;
        let paths = [&GUIDES[..], &OTHER_PAGES, &PROGRAMS, &OTHER_FILES].concat();
        RELEASE.write_files(&paths, folder.path())?;
        let mut pages = OTHER_PAGES.map(str::to_owned).to_vec();
        for parent in GUIDES.iter().chain(&PROGRAMS) {
            for entry in fs::read_dir(folder.path().join(parent))? {
                let entry = entry?;
                if entry.file_type()?.is_file() {
                    pages.push(format!("{parent}/{}", entry.file_name().display()));
                }
            }
        }
        let mut blocks = Vec::new();
        for page in pages {
            let text = fs::read_to_string(folder.path().join(&page))?;
            let found = match page.rsplit_once('.').context("no extension")? {
                (_, "md") => code_blocks(&text),
                (_, extension) => vec![(extension.to_owned(), text)],
            };
            blocks.extend(found.into_iter().map(|(language, code)| Block {
                page: page.clone(),
                language,
                code,
                is_taken: false,
            }));
        }
        Ok(Manual { folder, blocks })
    }

    pub fn path(&self, path: &str) -> PathBuf {
        self.folder.path().join(path)
    }

    /// Returns the page's first block that has these words. The caller must run it.
    pub fn take(&mut self, page: &str, words: &str) -> Result<String> {
        let block = self
            .blocks
            .iter_mut()
            .find(|block| block.page == page && block.code.contains(words))
            .with_context(|| format!("{page} has no block with {words:?}"))?;
        block.is_taken = true;
        Ok(block.code.clone())
    }

    /// Returns the page's blocks in this language, joined. The caller must run them.
    pub fn take_all(&mut self, page: &str, language: &str) -> Result<String> {
        let mut joined = String::new();
        for block in &mut self.blocks {
            if block.page == page && block.language == language {
                block.is_taken = true;
                joined += &block.code;
            }
        }
        ensure!(!joined.is_empty(), "{page} has no {language} block");
        Ok(joined)
    }

    /// Fails if the suite has left out a block that [`NOT_RUN`] lacks.
    pub fn check_all_taken(mut self, suite: Suite) -> Result<()> {
        for (reason, blocks) in NOT_RUN {
            for (page, words) in *blocks {
                self.take(page, words).context(*reason)?;
            }
        }
        let left: Vec<_> = self
            .blocks
            .iter()
            .filter(|block| !block.is_taken && Suite::of(block) == suite)
            .map(|block| format!("{}:\n{}", block.page, block.code))
            .collect();
        ensure!(left.is_empty(), "no test runs\n{}", left.join("\n"));
        Ok(())
    }
}

/// Returns the code with each first text replaced by the second.
pub fn fill(code: &str, replacements: &[(&str, &str)]) -> Result<String> {
    let mut code = code.to_owned();
    for (old, new) in replacements {
        ensure!(code.contains(old), "the example lacks {old:?}:\n{code}");
        code = code.replace(old, new);
    }
    Ok(code)
}
