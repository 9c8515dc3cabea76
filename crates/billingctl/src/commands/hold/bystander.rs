//! The bystander: an idle shell beside the watchdog. It runs another program file, so a signal to
//! each process of a service reaches it, and `killall /usr/bin/billingctl` does not.

use std::{
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::{Command, Stdio},
};

use rustix::process::Signal;

use super::link::Link;

/// Reports as the witness does. The arguments are the numbers of the signals. A trap interrupts
/// `read`, and so does the end of stdin.
const SCRIPT: &str = r#"
for number do trap "echo $number; signalled=1" "$number"; done
echo null
while signalled=; read -r _ || [ "$signalled" ]; do :; done
"#;

/// The shell exits when this is dropped. Without a working shell it reports nothing, and a signal
/// to each process is then passed on too.
pub struct Bystander(Option<Link>);

impl Bystander {
    /// Starts the shell, and waits until it listens for `signals`.
    pub async fn start(signals: impl Iterator<Item = Signal>) -> Bystander {
        Bystander(start_shell(signals).await)
    }

    /// Waits for the next signal. `None`: the shell is gone. Cancel safe.
    pub async fn next(&mut self) -> Option<Signal> {
        self.0.as_mut()?.receive_signal().await
    }
}

async fn start_shell(signals: impl Iterator<Item = Signal>) -> Option<Link> {
    let (ours, theirs) = UnixStream::pair().ok()?;
    Command::new("/bin/sh")
        .args(["-c", SCRIPT, "sh"])
        .args(signals.map(|signal| signal.as_raw().to_string()))
        .current_dir("/")
        .stdin(OwnedFd::from(theirs.try_clone().ok()?))
        .stdout(OwnedFd::from(theirs))
        .stderr(Stdio::null())
        .spawn()
        .ok()?;
    let mut link = Link::on(ours).ok()?;
    link.receive::<()>().await?;
    Some(link)
}
