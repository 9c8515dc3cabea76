//! Programs for a released Java client work with today's client, and the released client works with
//! today's node. The release's folder has a copy of its client, and programs for it.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use billing_testkit::{
    harness::{binary, run},
    require, require_command,
};
use tempfile::TempDir;

use crate::shared::{
    facts::Facts,
    features::{PACKAGES, Release, since},
};

const TODAYS_CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/proto/java");
const PRINT_API: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/releases/JavaApi.java");
/// The client's only dependency, from Debian's package.
const GSON: &str = "/usr/share/java/gson.jar";
/// With these flags, a short program needs less CPU time.
const JVM_FLAGS: [&str; 2] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

fn has_java() -> bool {
    require_command("javac", &["--version"]) && require(GSON, Path::new(GSON).is_file())
}

/// The Java files in a folder and below it.
fn sources(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(sources(&path)?);
        } else if path.extension().is_some_and(|ending| ending == "java") {
            found.push(path);
        }
    }
    Ok(found)
}

/// Compiles the client in the folder `client` with these programs, and returns the classes' folder.
fn compile(client: &Path, programs: &[PathBuf], flags: &[&str]) -> Result<TempDir> {
    let classes = tempfile::tempdir()?;
    let mut javac = Command::new("javac");
    javac
        .args(JVM_FLAGS.map(|flag| format!("-J{flag}")))
        .args(flags)
        .args(["--release", "17"])
        .args(["-encoding", "UTF-8", "--class-path", GSON, "-d"])
        .arg(classes.path())
        .args(sources(&client.join("src/main/java"))?)
        .args(programs);
    run(&mut javac)?.expect(0, &[])?;
    Ok(classes)
}

fn java(classes: &Path, main_class: &str) -> Command {
    let class_path = format!("{}:{GSON}", classes.display());
    let mut java = Command::new("java");
    java.args(JVM_FLAGS)
        .args(["--class-path", &class_path, main_class]);
    java
}

/// Compiles and runs the release's programs with the client in the folder `client`. They start
/// today's node.
fn run_released_programs(release: &Release, client: &Path) -> Result<()> {
    if !has_java() {
        return Ok(());
    }
    let programs = sources(&release.folder().join("java/examples"))?;
    let classes = compile(client, &programs, &[])?;
    let mut program = java(classes.path(), "OwnCharges");
    program.env("BILLINGD_PROGRAM", binary("billingd")?);
    run(&mut program)?.expect(0, &["each invoice was charged as owed"])?;
    Ok(())
}

#[test]
#[ignore = "needs Java"]
fn the_java_client_keeps_its_signatures_records_and_sealed_types() -> Result<()> {
    if !has_java() {
        return Ok(());
    }
    let lints = ["-Xlint:all", "-Werror"];
    let classes = compile(Path::new(TODAYS_CLIENT), &[PRINT_API.into()], &lints)?;
    let printed = run(java(classes.path(), "JavaApi").arg(classes.path()))?.expect(0, &[])?;
    let facts = Facts::parse(&printed)?;
    since(PACKAGES).try_for_each(|release| facts.check(release, "java.txt"))
}

#[test]
#[ignore = "needs Java"]
fn a_program_for_a_released_java_client_works_with_todays_client() -> Result<()> {
    for release in since(PACKAGES) {
        run_released_programs(release, Path::new(TODAYS_CLIENT)).context(release.version)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Java"]
fn a_released_java_client_works_with_todays_node() -> Result<()> {
    for release in since(PACKAGES) {
        run_released_programs(release, &release.folder().join("java")).context(release.version)?;
    }
    Ok(())
}
