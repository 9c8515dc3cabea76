//! The witness: an idle process of this program in billingctl's process group. A signal that it
//! gets was not sent to billingctl alone.

use std::{
    io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
    process::{ExitCode, Stdio},
    time::Duration,
};

use billing_env::{Clock, within};
use futures::FutureExt;
use rustix::process::Signal;
use tokio::process::{Child, Command};

use super::{
    helper::{PROGRAM, WITNESS},
    link::Link,
    relay::{Arrival, Receiver},
};
use crate::commands::signals::{Signals, is_interruption};

/// How long billingctl waits for the last reports of the witness, which may be stopped.
const EXIT_MAX: Duration = Duration::from_secs(2);

/// The signals that reach billingctl and its witness.
pub struct Arrivals {
    signals: Signals,
    witness: Child,
    link: Link,
    /// The witness has reported SIGINT.
    has_ctrl_c: bool,
    /// [`Arrivals::next`] has returned a signal that asks billingctl to end.
    was_interrupted: bool,
}

impl Arrivals {
    /// Starts the witness, and then listens. In this order, a signal that kills the witness before
    /// it listens kills billingctl too.
    pub async fn listen() -> io::Result<Arrivals> {
        let (ours, theirs) = UnixStream::pair()?;
        let witness = Command::new(PROGRAM)
            .arg0(WITNESS)
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let mut link = Link::on(ours)?;
        let is_ready: Option<()> = link.receive().await;
        is_ready.ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(Arrivals {
            signals: Signals::listen_for_command()?,
            witness,
            link,
            has_ctrl_c: false,
            was_interrupted: false,
        })
    }

    /// Waits for the next signal. A signal to the group arrives twice, once for each receiver.
    /// Cancel safe.
    pub async fn next(&mut self) -> Arrival {
        let arrival = tokio::select! {
            signal = self.signals.next() => Arrival { signal, receiver: Receiver::Billingctl },
            Some(signal) = self.link.receive_signal() => {
                self.has_ctrl_c |= signal == Signal::INT;
                Arrival { signal, receiver: Receiver::Witness }
            }
        };
        self.was_interrupted |= is_interruption(arrival.signal);
        arrival
    }

    /// Whether a signal that asks billingctl to end was read before.
    pub fn was_interrupted(&self) -> bool {
        self.was_interrupted
    }

    /// Waits for a signal that asks billingctl to end, and drops the other signals.
    pub async fn next_interruption(&mut self) -> Signal {
        loop {
            let Arrival { signal, .. } = self.next().await;
            if is_interruption(signal) {
                return signal;
            }
        }
    }

    /// Whether such a signal has reached billingctl and was not read yet.
    pub async fn has_interruption(&mut self) -> bool {
        // tokio hands a signal on only in the next turn of its driver.
        tokio::task::yield_now().await;
        self.next_interruption().now_or_never().is_some()
    }

    /// Ends the witness. Returns whether the process group has got SIGINT, as from Ctrl-C.
    pub async fn finish(mut self, clock: &dyn Clock) -> bool {
        let exit = async {
            self.link.close().await;
            while let Some(signal) = self.link.receive_signal().await {
                self.has_ctrl_c |= signal == Signal::INT;
            }
            self.witness.wait().await
        };
        within(clock, EXIT_MAX, exit).await;
        self.has_ctrl_c
    }
}

/// Runs in the witness: reports each signal on the socket that is its stdin, until billingctl
/// closes that socket.
pub async fn report_signals() -> io::Result<ExitCode> {
    let mut signals = Signals::listen_for_command()?;
    let mut link = Link::on(io::stdin().as_fd().try_clone_to_owned()?.into())?;
    link.send(&()).await;
    loop {
        tokio::select! {
            signal = signals.next() => link.send(&signal.as_raw()).await,
            _ = link.receive::<()>() => break,
        }
    }
    for signal in signals.take_pending().await {
        link.send(&signal.as_raw()).await;
    }
    Ok(ExitCode::SUCCESS)
}
