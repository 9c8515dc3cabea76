//! Runs the driver in `proto/LANGUAGE/bench/`, with this build's client or a release's.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{env, fs, thread};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{Release, run};
use tokio::sync::mpsc;

use super::kinds::Call;
use crate::own_charges::invoice::Invoice;

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");
/// The Java client's only dependency, from Debian's package.
const GSON: &str = "/usr/share/java/gson.jar";

/// The process is killed when this is dropped.
pub struct Driver {
    process: Child,
    lines: mpsc::Receiver<String>,
}

impl Driver {
    /// `PYTHON` names a Python that has grpcio and protobuf. Each of these functions may write to
    /// `folder`.
    pub fn python(release: Option<&Release>, folder: &Path) -> Result<Command> {
        let client = client_folder("python", "driver.py", release, folder)?;
        let mut python = Command::new(env::var_os("PYTHON").unwrap_or_else(|| "python3".into()));
        python.arg("-B").arg(client.join("bench/driver.py"));
        python.env("PYTHONPATH", client);
        Ok(python)
    }

    pub fn node(release: Option<&Release>, folder: &Path) -> Result<Command> {
        let client = client_folder("typescript", "driver.mjs", release, folder)?;
        let mut node = Command::new("node");
        node.arg(client.join("bench/driver.mjs"));
        Ok(node)
    }

    /// Compiles the driver and the client.
    pub fn java(release: Option<&Release>, folder: &Path) -> Result<Command> {
        let client = client_folder("java", "Driver.java", release, folder)?;
        let main = release.map_or("DriverWithRun", |_| "Driver");
        let classes = folder.join(main);
        let sources = env::join_paths([client.join("src/main/java"), client.join("bench")])?;
        let mut javac = Command::new("javac");
        javac.args(["-encoding", "UTF-8", "-cp", GSON]);
        javac
            .arg("-sourcepath")
            .arg(sources)
            .arg("-d")
            .arg(&classes);
        run(javac.arg(client.join(format!("bench/{main}.java"))))?.expect(0, &[])?;
        let mut java = Command::new("java");
        let class_path = env::join_paths([classes, GSON.into()])?;
        java.arg("-cp").arg(class_path).arg(main);
        Ok(java)
    }

    /// Returns when the driver is ready for its first turn.
    pub async fn start(mut command: Command, endpoints: &[String]) -> Result<Driver> {
        let mut process = command
            .arg(endpoints.join(","))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot run {command:?}"))?;
        let output = BufReader::new(process.stdout.take().context("no pipe from the driver")?);
        let (sender, lines) = mpsc::channel(1);
        thread::spawn(move || {
            let mut printed = output.lines().map_while(Result::ok);
            printed.all(|line| sender.blocking_send(line).is_ok())
        });
        let mut driver = Driver { process, lines };
        driver.until_ready().await?;
        Ok(driver)
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Makes `call` for each invoice.
    pub async fn turn(&mut self, call: Call, invoices: &[Invoice]) -> Result<()> {
        let mut line = Vec::new();
        write!(line, "{call} {}", call.callers())?;
        for invoice in invoices {
            let Invoice {
                id,
                customer,
                payment,
            } = invoice;
            write!(line, " {id},{customer},{payment}")?;
        }
        writeln!(line)?;
        let input = self.process.stdin.as_mut();
        input.context("no pipe to the driver")?.write_all(&line)?;
        self.until_ready().await
    }

    async fn until_ready(&mut self) -> Result<()> {
        let line = self.lines.recv().await.context("the driver has exited")?;
        ensure!(line == "ready", "the driver has printed {line:?}");
        Ok(())
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // Fails when the process has exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the folder of a client's source. A release's is written to `folder`, with our `driver`.
fn client_folder(
    language: &str,
    driver: &str,
    release: Option<&Release>,
    folder: &Path,
) -> Result<PathBuf> {
    let path = format!("proto/{language}");
    let own = Path::new(REPOSITORY).join(&path);
    let Some(release) = release else {
        return Ok(own);
    };
    release.write_files(&[&path], folder)?;
    let client = folder.join(path);
    fs::create_dir_all(client.join("bench"))?;
    let driver = Path::new("bench").join(driver);
    fs::copy(own.join(&driver), client.join(&driver))?;
    Ok(client)
}
