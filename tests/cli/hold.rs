//! `billingctl lease acquire ... -- COMMAND` with real commands: their environment, their exit
//! codes, and their end when the lease is lost.

use std::{fs, path::Path};

use billing_testkit::harness::{TIMEOUT, wait_until};

use crate::{
    run::{CliResult, run_billingctl_with_child},
    script::{Script, TOKEN},
};

/// Runs `command` under a lease of 1 s on `invoice`. That time passes only while `billingctl`
/// waits, so no stall ends the lease.
fn hold(script: &Script, invoice: &str, command: &[&str]) -> CliResult {
    let acquire = ["lease", "acquire", invoice, "--ttl=1s", "--"];
    run_billingctl_with_child(script, &[&acquire, command].concat())
}

/// The command that runs `code` in a shell, where `$1` is `file`.
fn sh<'a>(code: &'a str, file: &'a Path) -> [&'a str; 5] {
    let file = file.to_str().expect("a path in UTF-8");
    ["sh", "-c", code, "sh", file]
}

#[track_caller]
fn assert_failed(result: &CliResult, code: u8, beginning: &str) {
    assert_eq!(result.code, code, "{result:?}");
    assert!(result.stderr.starts_with(beginning), "{result:?}");
}

fn read(file: &Path) -> String {
    fs::read_to_string(file)
        .unwrap_or_default()
        .trim()
        .to_owned()
}

/// True for a zombie: the process that adopted it may not have reaped it yet.
fn has_ended(process: &str) -> bool {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let state = stat.rsplit_once(") ").map(|(_, rest)| rest);
    state.is_none_or(|state| state.starts_with(['Z', 'X']))
}

#[test]
fn a_command_gets_invoice_and_token_and_its_exit_code_is_returned() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("seen");
    let command = sh("echo $BILLING_INVOICE $BILLING_TOKEN > $1; exit 7", &file);
    let result = hold(&Script::three_nodes(), "inv-7", &command);
    assert_eq!(
        (result.code, result.stderr.as_str(), result.stdout.as_str()),
        (7, "", "")
    );
    assert_eq!(read(&file), format!("inv-7 {TOKEN}"));
    Ok(())
}

#[test]
fn a_command_may_run_longer_than_the_ttl_because_the_lease_is_kept_alive() -> anyhow::Result<()> {
    let log = tempfile::NamedTempFile::new()?;
    let logging = Script {
        keep_alive_log: Some(log.path().to_owned()),
        ..Script::three_nodes()
    };
    // The client sends a keep-alive after each third of the TTL.
    let command = sh(
        "until [ $(wc -l < $1) -ge 4 ]; do sleep 0.1; done",
        log.path(),
    );
    let result = hold(&logging, "inv-7", &command);
    assert_eq!((result.code, result.stderr.as_str()), (0, ""));
    assert!(read(log.path()).lines().count() >= 4);
    Ok(())
}

#[test]
fn without_a_lease_the_command_does_not_run() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("seen");
    let command = sh("echo started > $1", &file);
    let result = hold(&Script::three_nodes(), "inv-held", &command);
    assert_eq!(result.code, 1);
    assert_eq!(
        result.stderr,
        "refused: invoice inv-held is held by ben for another 12s\n"
    );
    assert!(!file.exists(), "the command must not run without the lease");
    Ok(())
}

#[test]
fn missing_and_killed_commands_return_the_exit_codes_of_a_shell() {
    let run = |command: &[&str]| hold(&Script::three_nodes(), "inv-7", command);
    let result = run(&["no-such-command-anywhere"]);
    assert_failed(
        &result,
        127,
        "failed: cannot run no-such-command-anywhere: ",
    );
    let result = run(&["/"]);
    assert_eq!(result.code, 126, "{}", result.stderr);
    assert_eq!(run(&["sh", "-c", "kill -9 $$"]).code, 128 + 9);
}

#[test]
fn a_lost_lease_stops_the_command_and_its_children() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("seen");
    let expiring = Script {
        sessions_expire_after: Some(file.clone()),
        ..Script::three_nodes()
    };
    // The shell writes the file after it has set the trap, so SIGTERM cannot come too early.
    let code = "trap 'echo terminated >> $1; exit 0' TERM; sleep 1000 & echo $! > $1; wait";
    let result = hold(&expiring, "inv-7", &sh(code, &file));
    assert_failed(&result, 2, "failed: the lease on inv-7 was lost (");
    assert!(result.stderr.contains("sh was stopped"), "{result:?}");
    let seen = read(&file);
    let mut lines = seen.lines();
    let child = lines.next().unwrap_or_default().to_owned();
    assert_eq!(lines.next(), Some("terminated"), "SIGTERM must come first");
    // billingctl signals the child, but cannot wait for it.
    let what = format!("process {child} has ended");
    let ended = wait_until(&what, TIMEOUT, async || Ok(has_ended(&child)));
    tokio::runtime::Runtime::new()?.block_on(ended)
}
