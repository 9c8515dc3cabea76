//! A TLS connection that fails once its peer's certificate has expired or lost its CA. TLS itself
//! checks a certificate only in the handshake, and our connections last for months.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use billing_env::BoxIo;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;

use crate::Tls;
use crate::files::Loaded;
use crate::peer::{CloseSignal, Peer};

struct WatchedStream {
    stream: TlsStream<BoxIo>,
    close: Arc<CloseSignal>,
    /// Keeps the thread alive that checks the peer.
    _tls: Tls,
}

/// Wraps `stream`, so that it fails once `tls` no longer trusts its peer. `host`: the peer is the
/// server of that name.
pub(crate) fn watched(
    tls: Tls,
    verified_by: Arc<Loaded>,
    stream: TlsStream<BoxIo>,
    host: Option<ServerName<'static>>,
) -> BoxIo {
    let close = Arc::default();
    if let Some(chain) = stream.get_ref().1.peer_certificates() {
        tls.watch(Peer::new(chain, host, verified_by, &close));
    }
    Box::new(WatchedStream {
        stream,
        close,
        _tls: tls,
    })
}

impl WatchedStream {
    fn open(&mut self) -> io::Result<Pin<&mut TlsStream<BoxIo>>> {
        if self.close.closed.load(Ordering::Acquire) {
            Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the certificate of this connection is no longer valid",
            ))
        } else {
            Ok(Pin::new(&mut self.stream))
        }
    }
}

impl AsyncRead for WatchedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.close.reader.register(cx.waker());
        self.open()?.poll_read(cx, buf)
    }
}

impl AsyncWrite for WatchedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.open()?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.open()?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.open()?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.open()?.poll_shutdown(cx)
    }
}
