//! The command line of billingd for operators. The cluster decides every rule; this crate sends
//! requests and shows answers.
//!
//! [`run`] is the whole program. Tests call it with arguments and streams of their own. For
//! `lease acquire -- COMMAND` and `charge run` it starts the program again, so `main` first calls
//! [`run_as_helper`].

mod args;
mod authority;
mod cluster;
mod commands;
mod doctor;
mod expected;
mod failure;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod http_port;
mod invoices;
mod members;
mod old_release;
mod output;
mod packed;
mod progress;
mod refusal;
mod survey;

use std::{
    ffi::OsString,
    io::{Read, Write},
};

use billing_env::Env;
use billing_explain::text;
use clap::FromArgMatches;

use crate::{args::Cli, failure::Problem, output::DeferredErrors};

pub use crate::{
    args::command,
    commands::{die_of_sigint, run_as_helper},
    failure::Exit,
};
pub use jiff::tz::TimeZone;

/// The program's streams, and the properties of their terminal.
pub struct Streams<'a> {
    pub stdin: &'a mut dyn Read,
    pub stdout: &'a mut dyn Write,
    pub stderr: &'a mut dyn Write,
    /// The width of stdout's terminal. None: stdout is not a terminal, and lines may have any
    /// length.
    pub stdout_columns: Option<u16>,
    /// True: the progress bar can redraw itself.
    pub stderr_is_terminal: bool,
    /// True: an operator can answer questions, and a command that runs under a lease can read from
    /// the terminal.
    pub stdin_is_terminal: bool,
    pub local_time_zone: TimeZone,
}

/// The width of help texts when stdout is not a terminal.
const COLUMNS_DEFAULT: u16 = 100;

/// Runs one command line, whose first argument is the program's name. Blocks, and starts its own
/// tokio runtime. A command with neither TLS nor a token runs in `without_credentials(&env)`.
/// `main` passes a function that makes connections present a local node's operator token.
pub fn run(
    args: Vec<OsString>,
    env: Env,
    without_credentials: fn(&Env) -> Env,
    streams: Streams<'_>,
) -> Exit {
    let mut stdout = DeferredErrors::new(streams.stdout);
    let mut streams = Streams {
        stdin: streams.stdin,
        stdout: &mut stdout,
        stderr: streams.stderr,
        stdout_columns: streams.stdout_columns,
        stderr_is_terminal: streams.stderr_is_terminal,
        stdin_is_terminal: streams.stdin_is_terminal,
        local_time_zone: streams.local_time_zone,
    };
    let columns = usize::from(streams.stdout_columns.unwrap_or(COLUMNS_DEFAULT));
    let cli = match parse(args::with_id_last(args), columns) {
        Ok(cli) => cli,
        Err(error) => return usage(&error, &mut streams),
    };
    let credentials = &cli.global.credentials;
    let env = if credentials.cacert.is_some() || credentials.token_file.is_some() {
        env
    } else {
        without_credentials(&env)
    };
    let outcome = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime.block_on(commands::run(cli, env, &mut streams)),
        Err(error) => Err(Problem::failed(format!("cannot start: {error}"), "")),
    };
    // A failed write may show only here. An error follows the output.
    let outcome = match streams.stdout.flush().map_err(Problem::from) {
        Ok(()) | Err(Problem::OutputClosed) => outcome,
        Err(unwritten) => outcome.and(Err(unwritten)),
    };
    match outcome {
        Ok(exit) => exit,
        Err(problem) => {
            // If stderr is closed, the exit code still tells the outcome.
            let _ = streams.stderr.write_all(problem.text().as_bytes());
            problem.exit()
        }
    }
}

fn parse(args: Vec<OsString>, columns: usize) -> Result<Cli, clap::Error> {
    let mut command = args::command().term_width(columns.clamp(40, usize::from(COLUMNS_DEFAULT)));
    let matches = command
        .try_get_matches_from_mut(&args)
        .map_err(|error| args::with_suggestions(error, &args))?;
    Cli::from_arg_matches(&matches)
        .and_then(|cli| args::refuse_empty_command(cli, &args))
        .and_then(|cli| args::refuse_key_before_resolve(cli, &args))
        .map_err(|error| error.format(&mut command))
}

/// Prints `--help` and `--version` to stdout, and errors of the command line to stderr with exit
/// code 2.
fn usage(error: &clap::Error, streams: &mut Streams<'_>) -> Exit {
    let text = error.render().to_string();
    let (written, exit) = match error.exit_code() {
        0 => (
            streams
                .stdout
                .write_all(text.as_bytes())
                .and_then(|()| streams.stdout.flush()),
            Exit::Done,
        ),
        _ => (streams.stderr.write_all(text.as_bytes()), Exit::Failed),
    };
    match written.map_err(Problem::from) {
        Ok(()) | Err(Problem::OutputClosed) => exit,
        Err(_) => Exit::Failed,
    }
}
