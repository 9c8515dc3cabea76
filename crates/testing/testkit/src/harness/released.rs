//! The released versions, and their programs, which are built from the repository's history.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};

use super::{binary, run};

/// The root of the repository.
const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

const PROGRAMS: [&str; 3] = ["billingd", "billing-worker", "billingctl"];
/// Builds the Rust client, with the libraries that its examples use.
const CLIENT: [&str; 3] = ["--example", "charge_once", "--message-format=json"];

/// A released version.
#[derive(Debug)]
pub struct Release {
    pub version: &'static str,
    pub commit: &'static str,
    /// The number of its rules and formats in `billing-types/src/release.rs`.
    pub number: u32,
}

/// Oldest first. `tests/released/README.md` says how to add one.
pub static RELEASES: [Release; 8] = [
    Release::new("0.1", "ff7b829", 1),
    Release::new("0.2", "27cb240", 2),
    Release::new("0.3", "1f04459", 3),
    Release::new("0.4", "dc7e543", 4),
    Release::new("0.5", "6b8c81c", 5),
    Release::new("0.6", "5d241035", 6),
    Release::new("0.7", "006cc36f", 7),
    Release::new("0.8", "48f95f1d", 8),
];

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
        Path::new(REPOSITORY)
            .join("tests/released")
            .join(self.commit)
    }

    /// Whether `name` is its version or its commit.
    pub fn is_named(&self, name: &str) -> bool {
        name == self.version || name == self.commit
    }

    /// Writes these of its files and folders to `folder`. No paths: all of them.
    pub fn write_files(&self, paths: &[&str], folder: &Path) -> Result<()> {
        write_source(self.commit, paths, folder)
    }

    /// As [`build_client`], for its client.
    pub fn build_client(&self) -> Result<String> {
        let builds = Builds::lock()?;
        let source = builds.unpack(self.commit)?;
        let messages = builds.work().join("messages.json");
        let mut build = debug_build(&builds.target);
        build.args(CLIENT).stdout(fs::File::create(&messages)?);
        compile(build, &source)?;
        let messages = fs::read_to_string(messages)?;
        builds.remove_work()?;
        Ok(messages)
    }

    /// Builds one of its programs as its own `make build` does, which takes minutes. Later calls
    /// find the program in `target/released/COMMIT/optimized/`.
    pub fn optimized(&self, name: &str) -> Result<PathBuf> {
        let builds = Builds::lock()?;
        let folder = builds.folder_of(self.commit).join("optimized");
        let program = folder.join(name);
        if !program.is_file() {
            let built = compile_optimized(&builds.unpack(self.commit)?, name)?;
            fs::create_dir_all(&folder)?;
            fs::rename(built.join(name), &program)?;
        }
        builds.remove_work()?;
        Ok(program)
    }
}

/// Builds today's Rust client, unless `make debug` has. Returns Cargo's JSON messages, which name the
/// file of each library.
pub fn build_client() -> Result<String> {
    let mut build = cargo();
    build
        .args(["build", "--locked", "--workspace"])
        .args(CLIENT);
    run(build.current_dir(REPOSITORY))?.expect(0, &[])
}

/// The unoptimized programs of a released version.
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
        let builds = Builds::lock()?;
        let mut all = Vec::new();
        for commit in commits {
            let folder = builds.folder_of(commit);
            let programs = PROGRAMS.map(|name| folder.join(name));
            if !programs.iter().all(|program| program.is_file()) {
                let built = compile_programs(&builds.unpack(commit)?, &builds.target)?;
                fs::create_dir_all(&folder)?;
                for name in PROGRAMS {
                    fs::rename(built.join(name), folder.join(name))?;
                }
            }
            let [billingd, worker, billingctl] = programs;
            all.push(ReleasedPrograms {
                billingd,
                worker,
                billingctl,
            });
        }
        builds.remove_work()?;
        Ok(all)
    }
}

/// The folder `target/released/`. One process at a time uses it, because all build in one place.
struct Builds {
    /// The target folder of this version.
    target: PathBuf,
    _lock: fs::File,
}

impl Builds {
    fn lock() -> Result<Builds> {
        // Above `target/debug` or `target/release`, which contains the programs of this version.
        let billingd = binary("billingd")?;
        let target = billingd.ancestors().nth(2).context("a folder for builds")?;
        let lock = fs::File::create(target.join("released.lock"))?;
        lock.lock()?;
        Ok(Builds {
            target: target.to_owned(),
            _lock: lock,
        })
    }

    fn folder_of(&self, commit: &str) -> PathBuf {
        self.target.join("released").join(commit)
    }

    /// The folder for the source and the output of the current build.
    fn work(&self) -> PathBuf {
        self.target.join("released/build")
    }

    /// Writes the files of `commit` to a new folder, and returns it.
    fn unpack(&self, commit: &str) -> Result<PathBuf> {
        // Cargo checks a cached crate against the files that it was built from. While another
        // commit's files are still there, it takes that commit's crate for fresh.
        self.remove_work()?;
        let source = self.work().join(commit);
        fs::create_dir_all(&source)?;
        write_source(commit, &[], &source)?;
        Ok(source)
    }

    fn remove_work(&self) -> Result<()> {
        if self.work().exists() {
            fs::remove_dir_all(self.work())?;
        }
        Ok(())
    }
}

/// Writes the files of `commit` to `folder`.
fn write_source(commit: &str, paths: &[&str], folder: &Path) -> Result<()> {
    let mut git = Command::new("git");
    git.args(["-C", REPOSITORY, "archive", commit]).args(paths);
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

/// Builds [`PROGRAMS`], and returns their folder.
fn compile_programs(source: &Path, own_target: &Path) -> Result<PathBuf> {
    let mut build = debug_build(own_target);
    build.args(PROGRAMS.iter().flat_map(|name| ["--bin", name]));
    Ok(compile(build, source)?.join("debug"))
}

/// A `cargo build` for a release. It keeps its intermediate files in `own_target`, and so finds the
/// dependencies that have not changed since the release.
fn debug_build(own_target: &Path) -> Command {
    let mut build = cargo();
    build
        // The whole workspace gives the dependencies the features of `make debug`.
        .args(["build", "--locked", "--workspace"])
        .env("CARGO_BUILD_BUILD_DIR", own_target)
        // Cargo caches what a wrapper compiles under other names. So the release's crates do not
        // overwrite ours.
        .env("RUSTC_WORKSPACE_WRAPPER", "env")
        // Cargo merges our manifest's profiles into the release's, and ignores its other tables.
        .args(["--config", &format!("{REPOSITORY}/Cargo.toml")])
        .env("CARGO_INCREMENTAL", "0");
    build
}

/// Builds a program with the command of the release's `make build`, and returns its folder. The
/// packages of that command decide the features of the dependencies, also if only one is linked.
fn compile_optimized(source: &Path, name: &str) -> Result<PathBuf> {
    let mut make = Command::new("make");
    make.args(["--dry-run", "--no-print-directory", "build", "CARGO="])
        .current_dir(source)
        // The variables on the command line of our own `make` must not reach the release's.
        .env_remove("MAKEFLAGS");
    let recipe = make.stderr(Stdio::inherit()).output().context("run make")?;
    ensure!(
        recipe.status.success(),
        "the released version has no `make build`"
    );
    let mut build = cargo();
    build
        .args(String::from_utf8(recipe.stdout)?.split_whitespace())
        .args(["--bin", name]);
    Ok(compile(build, source)?.join("release"))
}

fn cargo() -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // The test runner sets these variables. ring's build script watches them, so Cargo would compile
    // ring and all that depends on it again.
    for (name, _) in env::vars_os() {
        let prefixes = ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"];
        let text = name.to_string_lossy();
        if prefixes.iter().any(|prefix| text.starts_with(prefix)) {
            cargo.env_remove(&name);
        }
    }
    cargo
}

/// Runs a `cargo build` in `source`, and returns its target folder, which is beside `source`.
fn compile(mut build: Command, source: &Path) -> Result<PathBuf> {
    build
        .args(["--target-dir", "../target"])
        .current_dir(source)
        // Cargo would join the flags of both `.cargo/config.toml`, and rebuild all dependencies.
        .env("RUSTFLAGS", "--cfg tokio_unstable");
    let built = build.status().context("run cargo")?;
    ensure!(built.success(), "the released version does not compile");
    Ok(source.with_file_name("target"))
}
