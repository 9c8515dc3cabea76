//! A network whose connections break just when a reply about an invoice arrives. The swarm's faults
//! seldom hit the few milliseconds between a Begin and its reply, or those before a report.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use billing_env::{BoxFuture, BoxIo, Listener, Net};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::company::{Company, Phase};
use crate::machines::Machine;
use crate::net::SimNet;

const LOST_ONE_IN: u64 = 12;

/// The network between one process and the nodes. Clones share the lost replies.
#[derive(Clone)]
pub struct LossyNet {
    machine: Machine,
    company: Arc<Company>,
    lost: Arc<Mutex<Vec<String>>>,
    /// Until this true time, every write fails.
    cut_until: Arc<Mutex<Duration>>,
}

impl LossyNet {
    pub fn new(machine: Machine, company: Arc<Company>) -> LossyNet {
        LossyNet {
            machine,
            company,
            lost: Arc::default(),
            cut_until: Arc::default(),
        }
    }

    /// Lets no request through for this long.
    pub fn cut_for(&self, time: Duration) {
        *self.cut_until.lock() = self.machine.record.now() + time;
    }

    /// Whether a lost reply has contained this text.
    pub fn has_lost(&self, text: &str) -> bool {
        self.lost.lock().iter().any(|reply| reply.contains(text))
    }

    /// Decides whether these bytes are lost.
    fn loses(&self, bytes: &[u8]) -> bool {
        let is_lost = self.company.phase() == Phase::Faults
            && bytes.windows(4).any(|window| window == b"inv-")
            && self.machine.random.below(LOST_ONE_IN) == 0;
        if is_lost {
            let reply = String::from_utf8_lossy(bytes).into_owned();
            self.lost.lock().push(reply);
        }
        is_lost
    }
}

impl Net for LossyNet {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        let connecting = SimNet(self.machine.clock.clone()).connect(address);
        let net = self.clone();
        Box::pin(async move {
            let io = connecting.await?;
            Ok(Box::new(LossyConnection { io, net }) as BoxIo)
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        SimNet(self.machine.clock.clone()).listen(address)
    }

    fn is_loopback(&self, address: &str) -> bool {
        SimNet(self.machine.clock.clone()).is_loopback(address)
    }
}

struct LossyConnection {
    io: BoxIo,
    net: LossyNet,
}

impl AsyncRead for LossyConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        if self.net.loses(&buffer.filled()[before..]) {
            buffer.set_filled(before);
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for LossyConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.net.machine.record.now() < *self.net.cut_until.lock() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
