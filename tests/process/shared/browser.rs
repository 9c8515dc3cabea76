//! Runs a script that uses the web UI in headless Chromium.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use billing_testkit::harness::{Cluster, binary, run};

/// Whether the browser's tools are installed. If not, the test is skipped.
pub fn has_browser() -> bool {
    let probe = r#"command -v chromium &&
        node -e "require.resolve('playwright-core'); require.resolve('axe-core')""#;
    let found = run(Command::new("sh").args(["-c", probe])).is_ok_and(|ran| ran.code == Some(0));
    let tools = "chromium, and the packages of tests/process/operator/page/package.json";
    billing_testkit::require(tools, found)
}

/// Runs a script in the cluster's folder, against the page of node `id`.
pub fn run_script(cluster: &Cluster, id: usize, script: &Path, arguments: &[String]) -> Result<()> {
    let mut node = Command::new("node");
    node.arg(script)
        .args(arguments)
        .current_dir(cluster.folder())
        .env("PAGE_ADDRESS", cluster.http_address(id))
        .env("BILLINGCTL", binary("billingctl")?)
        .env("BILLINGCTL_ENDPOINTS", cluster.endpoint(id));
    print!("{}", run(&mut node)?.expect(0, &[])?);
    Ok(())
}
