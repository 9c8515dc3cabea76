//! Decides what happens to a test whose tool is missing, so that no test is skipped unseen.

use std::{env, fs::File, io::Write, process::Command};

/// Returns `present`. If it is false, the caller skips what needs `tool`.
///
/// The skip is appended to the file that `SKIPPED_TESTS` names, which `make test-all` prints at its
/// end. Without that variable it goes to standard error.
///
/// # Panics
///
/// If the tool is missing and the variable `CI` is set. Always in `make test`, which promises to
/// need no tool: the calling test must be an ignored one.
#[must_use]
#[track_caller]
pub fn require(tool: &str, present: bool) -> bool {
    assert!(
        !crate::size::needs_no_tools(),
        "this test needs {tool}, so `make test` must leave it out: give it the attribute `ignore`"
    );
    assert!(
        present || env::var_os("CI").is_none_or(|value| value.is_empty()),
        "this test needs {tool}. No test is skipped while the variable CI is set"
    );
    if !present {
        report_skipped(tool);
    }
    present
}

/// Lists the test as skipped, also in CI. Only for data that cannot be installed.
pub fn report_skipped(needed: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    let line = format!("skipped {test}: needs {needed}\n");
    let written = match env::var_os("SKIPPED_TESTS") {
        Some(path) => File::options()
            .create(true)
            .append(true)
            .open(path)
            .and_then(|mut list| list.write_all(line.as_bytes())),
        // The test runner hides what a passing test prints with `eprintln!`.
        None => std::io::stderr().write_all(line.as_bytes()),
    };
    written.expect("a skipped test can be reported");
}

/// The Python that `PYTHON` names, or `None` if it lacks these modules and the test is skipped.
#[must_use]
#[track_caller]
pub fn python_with(modules: &str) -> Option<String> {
    let python = std::env::var("PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let import = format!("import {modules}");
    require_command(&python, &["-c", &import]).then_some(python)
}

/// [`require`] for a tool that is present if this command succeeds.
#[must_use]
#[track_caller]
pub fn require_command(program: &str, arguments: &[&str]) -> bool {
    let output = Command::new(program).args(arguments).output();
    let works = output.is_ok_and(|output| output.status.success());
    require(&format!("`{program} {}`", arguments.join(" ")), works)
}
