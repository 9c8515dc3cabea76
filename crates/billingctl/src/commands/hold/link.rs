//! The messages between billingctl and its helper processes: lines of JSON on a Unix socket. The
//! watchdog's standard streams belong to the command, and to inherit another file descriptor would
//! need unsafe code.

use std::{ffi::OsString, io, time::Duration};

use rustix::process::{Pid, Signal};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    net::{UnixListener, UnixStream},
};

use super::relay::Receiver;

/// The first message to the watchdog.
#[derive(Serialize, Deserialize)]
pub struct Job {
    pub program: OsString,
    pub arguments: Vec<OsString>,
    /// The process group that the command joins. `None`: a new one.
    pub group: Option<i32>,
    /// The name of an environment variable that only this command and its descendants have. The
    /// backstop finds them by it.
    pub marker: String,
    pub ttl: Duration,
    /// As in [`WatchdogCommand::ValidUntil`].
    pub valid_until_ns: u64,
    /// From this time of `CLOCK_BOOTTIME` on, the command is not started.
    pub start_by_ns: u64,
}

/// The later messages to the watchdog. The end of the stream orders it to stop all descendants.
#[derive(Serialize, Deserialize)]
pub enum WatchdogCommand {
    /// The lease was extended to this time of `CLOCK_BOOTTIME`, in nanoseconds.
    ValidUntil(u64),
    /// The signal with this number has arrived, and is meant for the command.
    Signal(i32, Receiver),
    /// The watchdog exits, and what the command has left running stays.
    Leave,
}

/// The messages of the watchdog.
#[derive(Serialize, Deserialize)]
pub enum Message {
    /// The watchdog starts the command next. Without this message the command has never run.
    Starting,
    /// Descendants have outlived the command. Precedes the report of its end.
    LeftRunning,
    /// billingctl acts on the first one.
    Report(Report),
}

/// Why the command does not run, or must stop.
#[derive(Serialize, Deserialize)]
pub enum Report {
    /// The command could not be started. `code` is the exit code of a shell for that.
    NotStarted { code: u8, error: String },
    /// The command has exited with this code. Its descendants may still run.
    Exited(i32),
    /// The signal with this number has ended the command. Its descendants may still run.
    Killed(i32),
    /// The lease is about to expire, so the watchdog stops all descendants.
    Overdue,
}

/// One end of the socket. The kernel closes it when its process is killed.
pub struct Link(Lines<BufReader<UnixStream>>);

impl Link {
    /// Listens on a Unix socket in the abstract namespace, which needs no folder and leaves no
    /// file.
    pub fn listen(name: &str) -> io::Result<UnixListener> {
        UnixListener::bind(format!("\0{name}"))
    }

    /// Waits for process `peer`. Any local user may connect, so other connections are closed.
    pub async fn accept(listener: &UnixListener, peer: Pid) -> io::Result<Link> {
        loop {
            if let Ok(link) = Link::only_to(peer, listener.accept().await?.0) {
                return Ok(link);
            }
        }
    }

    /// Connects to the socket `name`. Fails unless process `peer` listens there.
    pub async fn connect(name: &str, peer: Pid) -> io::Result<Link> {
        Link::only_to(peer, UnixStream::connect(format!("\0{name}")).await?)
    }

    /// Uses one end of a socket pair.
    pub fn on(stream: std::os::unix::net::UnixStream) -> io::Result<Link> {
        stream.set_nonblocking(true)?;
        Ok(Link(BufReader::new(UnixStream::from_std(stream)?).lines()))
    }

    fn only_to(peer: Pid, stream: UnixStream) -> io::Result<Link> {
        if stream.peer_cred()?.pid() != Some(peer.as_raw_pid()) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        Ok(Link(BufReader::new(stream).lines()))
    }

    /// Sends a message, and waits while the socket is full. Ignores an error: it means that the
    /// other process is gone, which [`Link::receive`] reports.
    pub async fn send(&mut self, message: &impl Serialize) {
        if let Ok(line) = serde_json::to_string(message) {
            let _ = self.0.get_mut().write_all((line + "\n").as_bytes()).await;
        }
    }

    /// Ends the stream to the other process, whose messages can still be received.
    pub async fn close(&mut self) {
        let _ = self.0.get_mut().shutdown().await;
    }

    /// Waits for the next message. Returns `None` if the other process has closed its end or is
    /// gone, or if the message is malformed. Cancel safe.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        serde_json::from_str(&self.0.next_line().await.ok()??).ok()
    }

    /// As [`Link::receive`], for the number of a signal.
    pub async fn receive_signal(&mut self) -> Option<Signal> {
        Signal::from_named_raw(self.receive().await?)
    }
}
