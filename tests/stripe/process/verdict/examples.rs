//! The example jobs get the verdicts that docs/stripe/reference/verdict.md shows. All of them share
//! the code for stable keys, so only the cron loop runs with those.

use std::process::Command;

use anyhow::{Context, Result};
use billing_testkit::harness::{Output, Postgres, Process, run};

use super::{expect_cured, expect_twice, python_with, verdict};

const EXAMPLES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../crates/stripe/sandbox/examples"
);

/// For each column of the page's table: the flags of the verdict, and those of the job.
const COLUMNS: [(&str, &[&str]); 4] = [
    ("-o json", &[]),
    ("-o json", &["--stable-key"]),
    ("-o json --expire-keys", &["--stable-key"]),
    ("-o json --through-billingd", &[]),
];
const THROUGH_BILLINGD: usize = 3;

/// Checks one cell of the page's table.
fn check(python: &str, example: &str, column: usize, variable: Option<(&str, &str)>) -> Result<()> {
    let row = include_str!("../../../../docs/stripe/reference/verdict.md")
        .lines()
        .find(|line| line.starts_with(&format!("| [{example}]")));
    let cell = row.and_then(|row| row.split('|').nth(3 + column));
    let twice: Vec<_> = cell
        .expect("the page has the cell")
        .trim()
        .split(", ")
        .filter(|name| *name != "none")
        .collect();

    let script = format!("{EXAMPLES}/{example}");
    let folder = tempfile::tempdir()?;
    let mut setup = Command::new(python);
    setup.args([&script, "--setup"]).envs(variable);
    run(setup.current_dir(&folder))?.expect(0, &[])?;
    let (flags, job_flags) = COLUMNS[column];
    let mut command = verdict(folder.path(), flags)?;
    command.args([python, &script]).args(job_flags);
    if column == THROUGH_BILLINGD && twice.is_empty() {
        return expect_cured(command.envs(variable));
    }
    expect_twice(command.envs(variable), &twice).map(drop)
}

#[test]
#[ignore = "needs Python"]
fn the_cron_loop_is_safe_only_while_a_stable_key_lasts() -> Result<()> {
    let Some(python) = python_with("stripe") else {
        return Ok(());
    };
    (0..THROUGH_BILLINGD).try_for_each(|column| check(&python, "cron_loop.py", column, None))
}

#[test]
#[ignore = "needs Python"]
fn billingd_cures_the_cron_loop() -> Result<()> {
    python_with("stripe").map_or(Ok(()), |python| {
        check(&python, "cron_loop.py", THROUGH_BILLINGD, None)
    })
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_redis_lock_prevents_only_the_overlap_and_billingd_the_rest() -> Result<()> {
    let Some(python) = python_with("stripe, redis")
        .filter(|_| billing_testkit::require_command("redis-server", &["--version"]))
    else {
        return Ok(());
    };
    let folder = tempfile::tempdir()?;
    let socket = folder.path().join("redis.sock");
    let mut command = Command::new("redis-server");
    command
        .args(["--port", "0", "--save", "", "--unixsocket"])
        .arg(&socket)
        .current_dir(&folder);
    let mut redis = Process::start("redis", command, &Output::File(folder.path().join("log")))?;
    redis.wait_for_words("to accept connections").await?;
    let url = format!("unix://{}", socket.display());
    let check = |column| check(&python, "redis_lock.py", column, Some(("REDIS_URL", &url)));
    [0, THROUGH_BILLINGD].into_iter().try_for_each(check)
}

#[tokio::test]
#[ignore = "needs Python"]
async fn a_row_lock_prevents_only_the_overlap_and_billingd_the_rest() -> Result<()> {
    let Some(python) = python_with("stripe, psycopg") else {
        return Ok(());
    };
    let postgres = Postgres::start(None).await?;
    if !billing_testkit::require("PostgreSQL", postgres.is_some()) {
        return Ok(());
    }
    let url = postgres.as_ref().context("it has started")?.url("admin");
    let check = |column| {
        check(
            &python,
            "skip_locked.py",
            column,
            Some(("DATABASE_URL", &url)),
        )
    };
    [0, THROUGH_BILLINGD].into_iter().try_for_each(check)
}
