//! The manual's copy of the OpenAPI file, and schemathesis against that file.

use std::process::Command;

use billing_testkit::python_with;

use super::*;

const COPY: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../docs/reference/openapi.json"
);

/// Starts a worker, and returns a token for all of its calls.
async fn start() -> Result<(TestBed, String)> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let token = test.token("application,accounting")?;
    let hashes = test.folder.path().join("tokens").display().to_string();
    test.add_worker(&["--api-token-hashes", &hashes]).await?;
    Ok((test, token))
}

#[tokio::test]
async fn the_manual_has_the_served_openapi_file() -> Result<()> {
    let (test, token) = start().await?;
    let request = Request::new("GET /openapi.json").bearer(&token);
    let served = test.send(request).await?.is(200, json!({}));
    let served = serde_json::to_string_pretty(&served)? + "\n";
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(COPY, &served)?;
    }
    ensure!(
        std::fs::read_to_string(COPY)? == served,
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
    let (test, token) = start().await?;
    let settings = format!("headers = {{ Authorization = \"Bearer {token}\" }}");
    std::fs::write(test.folder.path().join("schemathesis.toml"), settings)?;
    let mut command = Command::new(python);
    command.current_dir(test.folder.path());
    let main = "from schemathesis.cli import schemathesis; schemathesis()";
    command.args(["-c", main, "run"]).arg(COPY);
    command.args(["--url", &format!("http://{}", test.addresses[0])]);
    command.args(["--seed", "1", "--max-examples", "20"]);
    command.args(["--phases", "examples,coverage,fuzzing"]);
    command.args(["--suppress-health-check", "all", "--request-timeout", "60"]);
    command.args(["--checks", "all"]);
    // No schema knows the currencies, the cursors or a declined card.
    command.args(["--exclude-checks", "positive_data_acceptance"]);
    run(&mut command)?.expect(0, &["Tested: 9"]).map(drop)
}
