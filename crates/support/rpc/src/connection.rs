//! An accepted connection. It is closed if it does not send the HTTP/2 preface in time, so that
//! idle sockets cannot use up a listener's bound. Clients and nodes send the preface right after
//! they connect. Later, HTTP/2 pings detect dead connections.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use billing_access::Origin;
use billing_env::{BoxFuture, BoxIo, Clock};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;
use tonic::transport::server::Connected;

pub(crate) const PREFACE_WITHIN: Duration = Duration::from_secs(10);
pub(crate) const PREFACE_BYTES: usize = 24;
/// The largest metadata of one request.
pub(crate) const METADATA_BYTES_MAX: u32 = 16 << 10;

/// An accepted connection. It counts towards its listener's bound until it is dropped.
pub struct Connection {
    pub(crate) io: BoxIo,
    pub(crate) origin: Origin,
    /// Bytes of the preface that have not arrived yet.
    missing: usize,
    /// `None` once the preface has arrived.
    preface_timeout: Option<BoxFuture<'static, ()>>,
    _permit: OwnedSemaphorePermit,
}

impl Connection {
    /// Wraps a connection, and starts the time-out for its preface. Holds `permit` until it is
    /// dropped.
    pub(crate) fn new(
        io: BoxIo,
        origin: Origin,
        clock: &dyn Clock,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        Connection {
            io,
            origin,
            missing: PREFACE_BYTES,
            preface_timeout: Some(clock.sleep(PREFACE_WITHIN)),
            _permit: permit,
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = Origin;

    fn connect_info(&self) -> Origin {
        self.origin.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut self.io).poll_read(cx, buf);
        let Some(preface_timeout) = &mut self.preface_timeout else {
            return read;
        };
        if read.is_pending() && preface_timeout.as_mut().poll(cx).is_ready() {
            self.preface_timeout = None;
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.missing = self.missing.saturating_sub(buf.filled().len() - before);
        if self.missing == 0 {
            self.preface_timeout = None;
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
