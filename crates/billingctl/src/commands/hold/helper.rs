//! The names under which billingctl starts its own program again. They lack "billingctl", so that
//! `pkill billingctl` spares these processes.

use std::{os::unix::process::CommandExt, process::Command};

/// This program, even if its file was replaced since it started.
pub const PROGRAM: &str = "/proc/self/exe";
/// The command's parent.
pub const WATCHDOG: &str = "lease-watchdog";
/// Reports the signals to billingctl's process group.
pub const WITNESS: &str = "lease-witness";
/// Only sends itself SIGINT.
pub const INTERRUPTED: &str = "lease-sigint";

/// Ends this process by SIGINT. bash stops a script after Ctrl-C only if its command has ended in
/// this way: exit code 130 is not enough. Returns if the program cannot be started again.
pub fn die_of_sigint() {
    // tokio never removes its signal handler, but `exec` does.
    let _ = Command::new(PROGRAM).arg0(INTERRUPTED).exec();
}
