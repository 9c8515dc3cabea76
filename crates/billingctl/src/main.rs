//! Runs `billingctl` with the arguments and streams of the process.

use std::{
    io::{self, BufWriter, IsTerminal},
    process::ExitCode,
};

use billing_access::OperatorNet;
use billing_env::Env;
use billingctl::{Exit, Streams, TimeZone, die_of_sigint, run, run_as_helper};

fn main() -> ExitCode {
    if let Some(code) = run_as_helper() {
        return code;
    }
    let stdout = io::stdout();
    let stdout_columns = stdout
        .is_terminal()
        .then(|| rustix::termios::tcgetwinsize(&stdout).ok())
        .flatten()
        .map(|size| size.ws_col)
        .filter(|columns| *columns > 0);
    let exit = run(
        std::env::args_os().collect(),
        Env::real(),
        OperatorNet::around,
        Streams {
            stdin: &mut io::stdin().lock(),
            stdout: &mut BufWriter::new(stdout.lock()),
            stderr: &mut io::stderr(),
            stdout_columns,
            stderr_is_terminal: io::stderr().is_terminal(),
            stdin_is_terminal: io::stdin().is_terminal(),
            local_time_zone: local_time_zone(),
        },
    );
    if exit == Exit::Interrupted {
        die_of_sigint();
    }
    ExitCode::from(exit.code())
}

/// UTC if the machine has no time zone.
fn local_time_zone() -> TimeZone {
    match TimeZone::system() {
        zone if zone.is_unknown() => TimeZone::UTC,
        zone => zone,
    }
}
