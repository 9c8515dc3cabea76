//! The signals that ask billingctl to end: SIGINT, SIGTERM and SIGHUP.

use std::io;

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
    pub fn listen() -> Result<Signals, Problem> {
        Signals::listen_with(true)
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
