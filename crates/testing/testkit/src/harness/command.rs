//! Runs commands to their end.

use std::{path::Path, process::Command};

use anyhow::{Context, Result, ensure};

/// What a command printed, and its exit code.
#[derive(Debug)]
pub struct Finished {
    command: String,
    pub stdout: String,
    pub stderr: String,
    pub code: Option<i32>,
}

impl Finished {
    /// Returns the standard output. Fails unless the command ended with this exit code and printed
    /// all these words.
    pub fn expect(self, code: i32, words: &[&str]) -> Result<String> {
        let printed = format!("{}{}", self.stdout, self.stderr);
        let missing = words.iter().find(|words| !printed.contains(**words));
        ensure!(
            self.code == Some(code) && missing.is_none(),
            "{}: expected exit code {code} and {words:?}, got {:?}\n{printed}",
            self.command,
            self.code
        );
        Ok(self.stdout)
    }
}

/// Runs a command, and waits for its end. Fails only when it cannot be started.
pub fn run(command: &mut Command) -> Result<Finished> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    Ok(Finished {
        command: format!("{command:?}"),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        code: output.status.code(),
    })
}

/// Runs a command that must succeed.
pub(super) fn execute(command: &mut Command) -> Result<()> {
    run(command)?.expect(0, &[]).map(drop)
}

/// Copies a folder with its content. `to` must not exist.
pub fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    execute(Command::new("cp").arg("-r").arg(from).arg(to))
}

/// Compiles a C file to a library for `LD_PRELOAD`. `cc` is there, because Rust links with it.
pub fn compile_library(source: &Path, library: &Path) -> Result<()> {
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]);
    execute(compiler.arg(library).arg(source))
}
