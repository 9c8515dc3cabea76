//! A node reads the settings file of every release. `billingd.toml` in a release's folder has each
//! key of that release. The worker's crate has the same test of `worker.toml`.

use std::fs;

use anyhow::{Context, Result};
use billing_testkit::harness::{
    run,
    steps::{command, run_in},
};

use crate::shared::features::RELEASES;

#[test]
fn a_node_takes_each_value_from_the_settings_file_of_every_release() -> Result<()> {
    // The files name this bundle's certificates and tokens.
    let folder = tempfile::tempdir()?;
    let setup =
        "billingctl cluster setup --dir . --ledger-id acme --operator ana --node 2=127.0.0.1";
    run_in(&folder, setup)?.expect(0, &[])?;
    let bundle = folder.path().join("127.0.0.1/billingd");
    for release in &RELEASES {
        let file = release.folder().join("billingd.toml");
        let mut check = command("billingd check-config --config")?;
        let printed = run(check.arg(&file).current_dir(&bundle))?.expect(0, &[]);
        let printed = printed.context(release.version)?;
        let from_file: Vec<&str> = printed
            .lines()
            .filter(|line| line.contains("# file "))
            .collect();
        let read: toml::Table = from_file.join("\n").parse()?;
        let written: toml::Table = fs::read_to_string(&file)?.parse()?;
        assert_eq!(read, written, "{}", release.version);
    }
    Ok(())
}
