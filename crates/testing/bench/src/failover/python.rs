//! Runs the callers of `callers.py` as a process, and reads what became of each acquire.

use std::{
    io::{BufReader, Read},
    path::Path,
    process::{Child, Command, Stdio},
    thread,
};

use anyhow::{Context, Result, bail};

/// The process exits when its standard input is closed, so also when this is dropped.
pub struct PythonCallers(Child);

impl PythonCallers {
    /// Starts the process. Calls `note` after each acquire, with whether it was granted.
    pub fn start(
        python: &Path,
        endpoints: &[String],
        callers: usize,
        note: impl Fn(bool) + Send + 'static,
    ) -> Result<PythonCallers> {
        let mut child = Command::new(python)
            .args(["-c", include_str!("callers.py")])
            .args([endpoints.join(","), callers.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot run {}", python.display()))?;
        let stdout = BufReader::new(child.stdout.take().context("no pipe from Python")?);
        let results = stdout.bytes().map_while(Result::ok);
        thread::spawn(move || results.for_each(|result| note(result == b'+')));
        Ok(PythonCallers(child))
    }

    /// Fails if the process has exited.
    pub fn check(&mut self) -> Result<()> {
        match self.0.try_wait()? {
            Some(status) => bail!("the Python callers ended ({status})"),
            None => Ok(()),
        }
    }

    pub fn stop(mut self) -> Result<()> {
        self.check()?;
        self.0.wait()?; // Closes its standard input first.
        Ok(())
    }
}
