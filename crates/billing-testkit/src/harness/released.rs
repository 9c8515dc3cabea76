//! The programs of a released version, built from the repository's history.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};

use super::binary;

/// The root of the repository.
const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

const PROGRAMS: [&str; 3] = ["billingd", "billing-worker", "billingctl"];

/// The programs of a released version.
#[derive(Debug)]
pub struct ReleasedPrograms {
    pub billingd: PathBuf,
    pub worker: PathBuf,
    pub billingctl: PathBuf,
}

impl ReleasedPrograms {
    /// Builds the programs of these commits in `target/released/`, which takes minutes. Later calls
    /// find them there.
    pub fn build(commits: &[&str]) -> Result<Vec<ReleasedPrograms>> {
        // Above `target/debug`, which contains the programs of this version.
        let billingd = binary("billingd")?;
        let target = billingd.ancestors().nth(2).context("a folder for builds")?;
        let work = target.join("released/build");
        // Two tests may ask at once, and would share that folder.
        let lock = fs::File::create(target.join("released.lock"))?;
        lock.lock()?;
        let mut built = Vec::new();
        for commit in commits {
            let folder = target.join("released").join(commit);
            let programs = PROGRAMS.map(|name| folder.join(name));
            if !programs.iter().all(|program| program.is_file()) {
                // Cargo checks a cached crate against the files that it was built from. While
                // another commit's files are still there, it takes that commit's crate for fresh.
                if work.exists() {
                    fs::remove_dir_all(&work)?;
                }
                let source = work.join(commit);
                fs::create_dir_all(&source)?;
                write_source(commit, &source)?;
                compile(&source, target)?;
                fs::create_dir_all(&folder)?;
                for name in PROGRAMS {
                    fs::rename(work.join("target/debug").join(name), folder.join(name))?;
                }
            }
            let [billingd, worker, billingctl] = programs;
            built.push(ReleasedPrograms {
                billingd,
                worker,
                billingctl,
            });
        }
        if work.exists() {
            fs::remove_dir_all(&work)?;
        }
        Ok(built)
    }
}

/// Writes the files of `commit` to `folder`.
fn write_source(commit: &str, folder: &Path) -> Result<()> {
    let mut git = Command::new("git");
    git.args(["-C", REPOSITORY, "archive", commit]);
    let mut archive = git.stdout(Stdio::piped()).spawn().context("run git")?;
    let files = archive.stdout.take().context("the output of git")?;
    let mut tar = Command::new("tar");
    // With the commit's file times, cargo would take another commit's build for up to date.
    tar.args(["-x", "--touch"])
        .arg("-C")
        .arg(folder)
        .stdin(files);
    let unpacked = tar.status().context("run tar")?;
    ensure!(
        archive.wait()?.success() && unpacked.success(),
        "the released version {commit} is not in this clone: fetch the whole history (git fetch --unshallow)"
    );
    Ok(())
}

/// Builds into the folder `target` beside `source`. Cargo keeps its intermediate files in
/// `own_target`, and so finds the dependencies that have not changed since the release.
fn compile(source: &Path, own_target: &Path) -> Result<()> {
    let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut build = Command::new(cargo);
    build
        // The whole workspace gives the dependencies the features of `make debug`.
        .args(["build", "--locked", "--workspace"])
        .args(PROGRAMS.iter().flat_map(|name| ["--bin", name]))
        .args(["--target-dir", "../target"])
        .current_dir(source)
        .env("CARGO_BUILD_BUILD_DIR", own_target)
        // Cargo would join the flags of both `.cargo/config.toml`, and compile all dependencies again.
        .env("RUSTFLAGS", "--cfg tokio_unstable")
        // Cargo caches what a wrapper compiles under other names. So the release's crates do not
        // overwrite ours.
        .env("RUSTC_WORKSPACE_WRAPPER", "env")
        // Our manifest's profiles replace the release's. Cargo ignores its other tables here.
        .args(["--config", &format!("{REPOSITORY}/Cargo.toml")])
        // These programs run for a minute.
        .args(["--config", "profile.dev.package.billing-core.opt-level=0"])
        .args(["--config", "profile.dev.package.billing-raft.opt-level=0"])
        .env("CARGO_INCREMENTAL", "0");
    // The test runner sets these variables. ring's build script watches them, so Cargo would compile
    // ring and all that depends on it again.
    for (name, _) in env::vars_os() {
        let prefixes = ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"];
        let text = name.to_string_lossy();
        if prefixes.iter().any(|prefix| text.starts_with(prefix)) {
            build.env_remove(&name);
        }
    }
    let built = build.status().context("run cargo")?;
    ensure!(built.success(), "the released version does not compile");
    Ok(())
}
