//! Kills a process group when billingctl is killed, also by SIGKILL. A shell waits at a pipe that
//! only billingctl holds open, and the kernel closes it with billingctl.

use std::{io, process::Stdio};

use rustix::process::Pid;
use tokio::process::{Child, Command};

/// No grace: all programs survive SIGKILL, and the next start needs their ports.
const SCRIPT: &str = "trap '' HUP INT QUIT TERM; read -r _; kill -s KILL 0";

/// Dropping it kills the group as well.
pub struct Watchdog {
    /// The shell's process group. Its id is not used again while this exists.
    pub group: Pid,
    /// Holds the pipe. Not waited for, so that the kernel keeps the id.
    _shell: Child,
}

impl Watchdog {
    /// Starts the shell in a process group of its own.
    pub fn start() -> io::Result<Watchdog> {
        let shell = Command::new("/bin/sh")
            .args(["-c", SCRIPT])
            .current_dir("/")
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let id = shell.id().and_then(|id| i32::try_from(id).ok());
        let group = id.and_then(Pid::from_raw);
        Ok(Watchdog {
            group: group.ok_or(io::ErrorKind::BrokenPipe)?,
            _shell: shell,
        })
    }
}
