//! The manual's copy of the OpenAPI file, and schemathesis against that file.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use billing_testkit::harness::steps::run_in;
use billing_testkit::harness::{NodeSetup, Process, run};
use billing_testkit::http::Request;
use billing_testkit::python_with;

/// A generated request could wait for minutes for the lease of an earlier one. This hook shortens
/// valid waits, and leaves invalid ones as they are.
const SHORT_WAITS: &str = r#"
import schemathesis

@schemathesis.hook
def before_call(context, case, **options):
    wait = case.body.get("wait_ms") if isinstance(case.body, dict) else None
    if type(wait) is int and 0 < wait <= 300_000:
        case.body["wait_ms"] = 1
    wait = str((case.query or {}).get("wait_ms"))
    if wait.isascii() and wait.isdigit() and 0 < int(wait) <= 60_000:
        case.query["wait_ms"] = 1
"#;

const COPY: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/docs/reference/openapi-leases.json"
);

/// Starts a node that checks roles, and returns a token for all calls.
async fn serve(setup: &NodeSetup) -> Result<(Process, String)> {
    let create = "billingctl token create --hashes hashes --name ana --roles worker,gate";
    let token = run_in(setup.folder(), create)?.expect(0, &[])?;
    let flags = "--bootstrap --no-prior-charges --token-hashes hashes";
    Ok((setup.serve(flags).await?, token))
}

#[tokio::test]
async fn the_manual_has_the_served_openapi_file() -> Result<()> {
    let setup = NodeSetup::new()?;
    let (_node, _token) = serve(&setup).await?;
    let served = Request::new("GET /openapi.json").send(&setup.http).await?;
    let served = serde_json::to_string_pretty(&served.ok()?.json()?)? + "\n";
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(COPY, &served)?;
    }
    ensure!(
        fs::read_to_string(COPY)? == served,
        "run this test with UPDATE_GOLDEN=1"
    );
    Ok(())
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_answers_fit_the_openapi_file() -> Result<()> {
    let Some(python) = python_with("schemathesis") else {
        return Ok(());
    };
    let setup = NodeSetup::new()?;
    let (_node, token) = serve(&setup).await?;
    fs::write(setup.path("hooks.py"), SHORT_WAITS)?;
    let token = token.trim();
    let settings = format!("headers = {{ Authorization = \"Bearer {token}\" }}");
    fs::write(setup.path("schemathesis.toml"), settings)?;
    let mut command = Command::new(python);
    command.current_dir(setup.folder());
    let main = "from schemathesis.cli import schemathesis; schemathesis()";
    command.args(["-c", main, "run"]).arg(COPY);
    command.env("SCHEMATHESIS_HOOKS", "hooks");
    command.args(["--url", &format!("http://{}", setup.http)]);
    command.args(["--seed", "1", "--max-examples", "20"]);
    command.args(["--phases", "examples,coverage,fuzzing"]);
    command.args(["--suppress-health-check", "all", "--request-timeout", "60"]);
    command.args(["--checks", "all"]);
    // No schema knows the tokens that were granted, or counts the bytes of an id.
    command.args(["--exclude-checks", "positive_data_acceptance"]);
    run(&mut command)?.expect(0, &["Tested: 18"]).map(drop)
}
