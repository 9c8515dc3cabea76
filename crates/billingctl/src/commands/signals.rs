//! The signals that ask billingctl to end: SIGINT, SIGTERM and SIGHUP.

use std::{fs, io};

use futures::future::OptionFuture;
use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};

use crate::failure::Problem;

/// While this exists, the signals do not end the process: the command handles them.
pub struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
    hang_up: Option<tokio::signal::unix::Signal>,
}

impl Signals {
    /// Starts to listen for signals. Under `nohup`, SIGHUP stays ignored.
    pub fn listen() -> Result<Signals, Problem> {
        Signals::listen_with(!ignores_hang_up())
    }

    /// Leaves SIGHUP as it is: ignored under `nohup`, and fatal otherwise.
    pub fn listen_without_hang_up() -> Result<Signals, Problem> {
        Signals::listen_with(false)
    }

    fn listen_with(hang_up: bool) -> Result<Signals, Problem> {
        let listen = || -> io::Result<Signals> {
            Ok(Signals {
                interrupt: signal(SignalKind::interrupt())?,
                terminate: signal(SignalKind::terminate())?,
                hang_up: hang_up.then(|| signal(SignalKind::hangup())).transpose()?,
            })
        };
        listen().map_err(|error| {
            Problem::failed(
                format!("cannot listen for signals: {error}"),
                "nothing was begun",
            )
        })
    }

    pub async fn next(&mut self) -> Signal {
        let hang_up = OptionFuture::from(self.hang_up.as_mut().map(|signal| signal.recv()));
        tokio::select! {
            _ = self.interrupt.recv() => Signal::INT,
            _ = self.terminate.recv() => Signal::TERM,
            Some(_) = hang_up => Signal::HUP,
        }
    }
}

/// Whether this process ignores SIGHUP. Its children do too, unless it listens for that signal.
pub fn ignores_hang_up() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status
        .lines()
        .find_map(|line| line.strip_prefix("SigIgn:"))
        .and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (Signal::HUP.as_raw() - 1)) != 0)
}
