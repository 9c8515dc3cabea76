//! Keeps the Stripe worker in its annex: `crates/stripe/` and `tests/stripe/`.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use anyhow::{Context, Result};
use billing_testkit::harness::run;
use serde::Deserialize;

use crate::{ROOT, report};

const ANNEX_FOLDERS: [&str; 2] = ["crates/stripe", "tests/stripe"];

/// The only packages outside the annex that may depend on it.
const USERS_OF_THE_ANNEX: [&str; 3] = ["billingctl", "billing-sim", "billing-bench"];

/// What `cargo metadata` prints of the workspace.
#[derive(Deserialize)]
struct Workspace {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: String,
    /// Of every kind: also those of tests, of build scripts and of single platforms.
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
}

impl Workspace {
    fn read() -> Result<Workspace> {
        let metadata = cargo("metadata --frozen --no-deps --format-version=1")?;
        Ok(serde_json::from_str(&metadata)?)
    }

    /// The names of the annex's packages.
    fn annex(&self) -> BTreeSet<&str> {
        let folders = ANNEX_FOLDERS.map(|folder| Path::new(ROOT).join(folder));
        self.packages
            .iter()
            .filter(|package| {
                let manifest = Path::new(&package.manifest_path);
                folders.iter().any(|folder| manifest.starts_with(folder))
            })
            .map(|package| package.name.as_str())
            .collect()
    }
}

fn cargo(line: &str) -> Result<String> {
    let mut cargo = Command::new(env!("CARGO"));
    run(cargo.args(line.split(' ')).current_dir(ROOT))?.expect(0, &[])
}

#[test]
fn the_product_does_not_depend_on_the_annex() -> Result<()> {
    let workspace = Workspace::read()?;
    let annex = workspace.annex();
    assert!(annex.contains("billing-gate"), "the annex is {annex:?}");
    let mut wrong = Vec::new();
    for package in &workspace.packages {
        let name = package.name.as_str();
        if annex.contains(name) || USERS_OF_THE_ANNEX.contains(&name) {
            continue;
        }
        for dependency in &package.dependencies {
            if annex.contains(dependency.name.as_str()) {
                wrong.push(format!("{name} must not depend on {}", dependency.name));
            }
        }
    }
    report(&wrong)
}

/// `make test` leaves the packages of this list out, and `make test-stripe` tests them.
#[test]
fn the_makefile_lists_the_packages_of_the_annex() -> Result<()> {
    let makefile = fs::read_to_string(Path::new(ROOT).join("Makefile"))?;
    let listed = makefile
        .lines()
        .find_map(|line| line.strip_prefix("ANNEX := "))
        .context("the Makefile has no ANNEX")?;
    let listed: BTreeSet<&str> = listed.split(' ').collect();
    assert_eq!(listed, Workspace::read()?.annex());
    Ok(())
}

/// The example's application is compiled with the dev-dependencies of billing-client.
#[test]
fn the_example_compiles_no_annex_and_no_spreadsheets() -> Result<()> {
    let tree = "tree --frozen --prefix=none --all-features";
    let programs = cargo(&format!(
        "{tree} --edges=no-dev -p billing-server -p billing-demo"
    ))?;
    let application = cargo(&format!("{tree} -p billing-client"))?;
    let compiled: BTreeSet<&str> = programs
        .lines()
        .chain(application.lines())
        .filter_map(|line| line.split(' ').next())
        .collect();
    assert!(compiled.contains("openraft"), "{compiled:?}");

    let workspace = Workspace::read()?;
    let mut unwanted = workspace.annex();
    unwanted.extend(["billing-sheets", "calamine"]);
    let wrong: Vec<String> = compiled
        .intersection(&unwanted)
        .map(|name| format!("`make example` compiles {name}"))
        .collect();
    report(&wrong)
}
