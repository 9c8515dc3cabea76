//! The command that starts each client's adapter. `make test-clients` builds what they need.

pub mod rust;

use std::env;
use std::path::Path;

use anyhow::{Result, bail};
use billing_testkit::harness::binary;
use tokio::process::Command;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

pub const CLIENTS: [&str; 5] = ["rust", "python", "typescript", "java", "shell"];

/// A mistake of `faulty.py`, which must fail this case with these words.
pub struct Mistake {
    pub name: &'static str,
    pub case: &'static str,
    pub failure: &'static str,
}

pub const MISTAKES: &[Mistake] = &[
    // The Begin that asks for the look-up uses the id up, so the invoice stays unpaid.
    Mistake {
        name: "derived-request-id",
        case: "decline_and_late_fee",
        failure: "step 2, Sends(Ana): no request has come",
    },
    // Only the holder's name lets the ledger tell two requests with the same id apart.
    Mistake {
        name: "derived-request-id-and-shared-name",
        case: "lost_reply_to_a_rivals_begin",
        failure: "charged twice",
    },
    Mistake {
        name: "exception-as-not-sent",
        case: "exception_after_the_charge",
        failure: "charged twice",
    },
    Mistake {
        name: "exception-as-no-answer",
        case: "request_leaves_late",
        failure: r#"Calls(Ben, "outcome_unknown"): the answer is "paid""#,
    },
];

#[derive(Clone, Copy)]
pub enum Adapter<'a> {
    /// One of [`CLIENTS`], or `python-asyncio`.
    Client(&'a str),
    Faulty(&'a Mistake),
    /// A user's shell command.
    Program(&'a str),
}

impl<'a> Adapter<'a> {
    /// Returns an adapter for each form of `run` that this client has.
    pub fn with_run(client: &'a str) -> Vec<Adapter<'a>> {
        match client {
            "shell" => Vec::new(),
            "python" => vec![Adapter::Client(client), Adapter::Client("python-asyncio")],
            _ => vec![Adapter::Client(client)],
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Adapter::Client(name) => name,
            Adapter::Faulty(mistake) => mistake.name,
            Adapter::Program(_) => "program",
        }
    }

    /// Our adapters run in `folder`. A user's program runs where the suite was started.
    pub fn command(self, folder: &Path) -> Result<Command> {
        let mut command = match self {
            Adapter::Client(name) => client(name)?,
            Adapter::Faulty(mistake) => {
                let mut faulty = python("faulty.py");
                faulty.arg(mistake.name);
                faulty
            }
            Adapter::Program(line) => {
                let mut shell = Command::new("sh");
                shell.args(["-c", &format!("exec env {line}")]);
                return Ok(shell);
            }
        };
        command.current_dir(folder).env("TMPDIR", folder);
        Ok(command)
    }
}

fn client(name: &str) -> Result<Command> {
    let mut command;
    match name {
        "rust" => {
            command = Command::new(env::current_exe()?);
            command.arg("--rust-adapter");
        }
        "python" => command = python("python.py"),
        "python-asyncio" => {
            command = python("python.py");
            command.arg("--asyncio");
        }
        "typescript" => {
            command = Command::new("node");
            command.arg(path_of("typescript.mjs"));
        }
        "java" => {
            let classes = format!("{ROOT}/target/clients/java");
            command = Command::new("java");
            // The optimizing compiler would cost each start seconds of CPU time.
            command.args([
                "-XX:TieredStopAtLevel=1",
                "-XX:+UseSerialGC",
                "-XX:-UsePerfData",
            ]);
            command.args(["-cp", &format!("{classes}:{classes}/*"), "Adapter"]);
        }
        "shell" => {
            command = Command::new(path_of("shell.sh"));
            command.env("BILLINGCTL", binary("billingctl")?);
        }
        _ => bail!("no client is called {name}"),
    }
    Ok(command)
}

fn python(file: &str) -> Command {
    let mut python = Command::new(format!("{ROOT}/target/tools/python/bin/python"));
    python
        .arg(path_of(file))
        .env("PYTHONPATH", format!("{ROOT}/proto/python"));
    python
}

fn path_of(file: &str) -> String {
    format!("{ROOT}/tests/clients/adapters/{file}")
}
