//! Programs for a released TypeScript client work with today's client, and the released client
//! works with today's node. The release's folder has a copy of its client, and of its tests.

use std::{fs, os::unix::fs::symlink, path::Path, process::Command};

use anyhow::{Context, Result};
use billing_testkit::{
    harness::{binary, copy_folder, run},
    require, require_command,
};

use crate::shared::{
    facts::Facts,
    features::{PACKAGES, Release, since},
};

const TODAYS_CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/proto/typescript");
const PRINT_API: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/releases/typescript_api.cjs"
);

/// Runs the release's tests in an application that has installed the client in the folder `client`.
/// They start today's node.
fn run_released_tests(release: &Release, client: &Path) -> Result<()> {
    if !require_command("node", &["--version"]) {
        return Ok(());
    }
    let application = tempfile::tempdir()?;
    let modules = application.path().join("node_modules");
    fs::create_dir(&modules)?;
    symlink(client, modules.join("billingd"))?;
    let tests = release.folder().join("typescript/tests");
    copy_folder(&tests, &application.path().join("tests"))?;
    let mut node = Command::new("node");
    node.args(["--test", "--test-reporter=tap", "--test-concurrency=2"])
        .args(["tests/charges.test.mjs", "tests/leases.test.mjs"])
        .current_dir(&application)
        .env("BILLINGD_PROGRAM", binary("billingd")?);
    run(&mut node)?.expect(0, &["\n# fail 0\n"])?;
    Ok(())
}

#[test]
#[ignore = "needs Node"]
fn the_typescript_client_keeps_its_declarations() -> Result<()> {
    let modules = Path::new(TODAYS_CLIENT).join("node_modules");
    let has_compiler = modules.join("typescript").is_dir();
    if !require("`npm ci` in proto/typescript", has_compiler) {
        return Ok(());
    }
    let mut node = Command::new("node");
    node.args([PRINT_API, TODAYS_CLIENT])
        .env("NODE_PATH", modules);
    let facts = Facts::parse(&run(&mut node)?.expect(0, &[])?)?;
    since(PACKAGES).try_for_each(|release| facts.check(release, "typescript.txt"))
}

#[test]
#[ignore = "needs Node"]
fn a_program_for_a_released_typescript_client_works_with_todays_client() -> Result<()> {
    for release in since(PACKAGES) {
        run_released_tests(release, Path::new(TODAYS_CLIENT)).context(release.version)?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Node"]
fn a_released_typescript_client_works_with_todays_node() -> Result<()> {
    for release in since(PACKAGES) {
        let client = release.folder().join("typescript");
        run_released_tests(release, &client).context(release.version)?;
    }
    Ok(())
}
