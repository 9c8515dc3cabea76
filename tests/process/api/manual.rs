//! The manual's copy of the OpenAPI file, and schemathesis against that file.

use std::path::Path;
use std::process::Command;

use billing_testkit::require_command;

use super::*;

fn python() -> String {
    std::env::var("PYTHON").unwrap_or_else(|_| "python3".to_owned())
}

#[tokio::test]
#[ignore = "needs Python"]
async fn the_answers_fit_the_openapi_file() -> Result<()> {
    let mut test = TestBed::without_workers(1, &[]).await?;
    let token = test.token("application,accounting")?;
    let hashes = test.folder.path().join("tokens").display().to_string();
    test.add_worker(&["--api-token-hashes", &hashes]).await?;
    let request = Request::new("GET /openapi.json").bearer(&token);
    let served = test.send(request).await?.is(200, json!({}));
    let served = serde_json::to_string_pretty(&served)? + "\n";
    let copy = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/openapi.json");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&copy, &served)?;
    }
    ensure!(
        std::fs::read_to_string(&copy)? == served,
        "run this test with UPDATE_GOLDEN=1"
    );

    if !require_command(&python(), &["-c", "import schemathesis"]) {
        return Ok(());
    }
    let settings = format!("headers = {{ Authorization = \"Bearer {token}\" }}");
    std::fs::write(test.folder.path().join("schemathesis.toml"), settings)?;
    let mut command = Command::new(python());
    command.current_dir(test.folder.path());
    let main = "from schemathesis.cli import schemathesis; schemathesis()";
    command.args(["-c", main, "run"]).arg(&copy);
    command.args(["--url", &format!("http://{}", test.addresses[0])]);
    command.args(["--seed", "1", "--max-examples", "20"]);
    command.args(["--phases", "examples,coverage,fuzzing"]);
    command.args(["--suppress-health-check", "all", "--request-timeout", "60"]);
    command.args(["--checks", "all"]);
    // No schema knows the currencies, the cursors or a declined card.
    command.args(["--exclude-checks", "positive_data_acceptance"]);
    run(&mut command)?.expect(0, &["Tested: 7"]).map(drop)
}
