//! The backstop: a shell that kills the command's processes if the watchdog is killed. It runs
//! another executable, so it survives a `killall` that hits both billingctl and the watchdog.
//!
//! It is not the command's ancestor. It finds the command by its id, and the other processes by
//! their process group or by a variable in their environment.

use std::{
    io::Write,
    os::unix::process::CommandExt,
    process::{ChildStdin, Command, Stdio},
};

use rustix::process::Pid;

/// `$1` is the variable. The kernel closes stdin when the watchdog is killed. The search is repeated
/// because a process may fork meanwhile. The group comes last, because it includes this shell.
const SCRIPT: &str = r#"
trap '' HUP INT QUIT TERM TSTP TTIN TTOU USR1 USR2
exec 3<&0
{
  id=
  while read -r line; do [ "$line" = leave ] && exit; id=$line; done
  kill -s KILL $id
  for search in 1 2 3 4 5; do
    files=$(grep -lF "$1=" /proc/[0-9]*/environ)
    [ "$files" ] || break
    for file in $files; do id=${file#/proc/}; kill -s KILL "${id%/*}"; done
  done
  kill -s KILL 0
} <&3 &
"#;

/// Dropping it without [`Backstop::dismiss`] kills the command's processes.
pub struct Backstop {
    /// A new process group, which has no leader.
    pub group: Pid,
    orders: ChildStdin,
}

impl Backstop {
    /// Starts the backstop's shell. Returns `None` if it cannot be started, as on a system without
    /// one. Call this before the process becomes a subreaper, so that the shell is no descendant of
    /// it.
    pub fn start(variable: &str) -> Option<Backstop> {
        let mut leader = Command::new("/bin/sh")
            .args(["-c", SCRIPT, "sh", variable])
            .current_dir("/")
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .ok()?;
        let group = Pid::from_child(&leader);
        let orders = leader.stdin.take();
        leader.wait().ok().filter(|status| status.success())?;
        orders.map(|orders| Backstop { group, orders })
    }

    /// Tells the shell the process id of the command. Pass `None` when the command has exited,
    /// because another process may get its id.
    pub fn set_command(&self, id: Option<Pid>) {
        self.order(&id.map_or(String::new(), |id| id.as_raw_pid().to_string()));
    }

    /// Tells the shell to exit without killing anything.
    pub fn dismiss(self) {
        self.order("leave");
    }

    fn order(&self, line: &str) {
        // Fails if the shell was killed. The watchdog works without it.
        let _ = (&self.orders).write_all(format!("{line}\n").as_bytes());
    }
}
