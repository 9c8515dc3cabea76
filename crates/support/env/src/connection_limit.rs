//! Bounds the connections of a listener, so that idle or slow clients cannot keep others out.
//!
//! At the bound, the listener closes the connection that has waited longest for its client: in a
//! TLS handshake, in a request's head or body, between two requests, or unread. That connection is
//! *replaced*. The listener never closes a connection whose handler is working. A streamed response
//! is safe only while it keeps writing. A request that has already arrived keeps its connection.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;

use crate::{BoxFuture, BoxIo, Clock, Listener, MonoTime, within};

/// A connection is not replaced for this long after its accept. In a burst, a busy client opens
/// hundreds of connections before it sends its first request.
const NEW_AGE_MIN: Duration = Duration::from_secs(1);
/// Nor is it replaced for this long after each write. So it has time for its handshake, its next
/// request, and the next part of a streamed response.
const AGE_MIN: Duration = Duration::from_millis(250);
/// How often a full listener searches for a connection that it may replace.
const REPLACE_RETRY: Duration = Duration::from_millis(25);

/// What happens to a new connection while the server works on all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhenBusy {
    /// It is closed at once.
    Refuse,
    /// It waits, and further ones wait in the kernel's backlog.
    Wait,
}

/// The open connections of one listener. Clones share them.
#[derive(Clone)]
pub struct ConnectionLimit(Arc<OpenConnections>);

struct OpenConnections {
    max: usize,
    when_busy: WhenBusy,
    clock: Arc<dyn Clock>,
    /// The oldest first.
    open: Mutex<Vec<ConnectionState>>,
    closed: Notify,
}

/// Whether one connection waits for its client or for the server. Clones share the state.
#[derive(Clone, Default)]
pub struct ConnectionState(Arc<Mutex<ConnectionActivity>>);

#[derive(Default)]
struct ConnectionActivity {
    client: Option<SocketAddr>,
    /// It is not replaced before this time. Reads don't move it: a slow client could send one byte
    /// after the other.
    safe_until: MonoTime,
    busy: bool,
    replaced: bool,
    /// The task that last used the connection.
    waker: Option<Waker>,
}

impl ConnectionState {
    /// Marks the connection as busy, so that it is not replaced, or as waiting for its client. It
    /// is busy while the server works on a request and needs nothing from the client.
    pub fn set_busy(&self, busy: bool) {
        self.0.lock().busy = busy;
    }

    /// The last value of [`ConnectionState::set_busy`].
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.0.lock().busy
    }
}

impl ConnectionLimit {
    /// Allows `max` connections at the same time.
    pub fn new(max: usize, when_busy: WhenBusy, clock: Arc<dyn Clock>) -> ConnectionLimit {
        ConnectionLimit(Arc::new(OpenConnections {
            max,
            when_busy,
            clock,
            open: Mutex::default(),
            closed: Notify::new(),
        }))
    }

    /// Applies the limit to `listener`. Reads and writes of a replaced connection fail.
    #[must_use]
    pub fn apply(&self, listener: Box<dyn Listener>) -> Box<dyn Listener> {
        Box::new(LimitedListener {
            listener,
            limit: self.0.clone(),
            next: None,
        })
    }

    /// Whether less than an eighth of the connections is free. A server should then keep no
    /// further one alive, since its client may send a request just as it is replaced.
    #[must_use]
    pub fn is_crowded(&self) -> bool {
        self.0.open.lock().len() > self.0.max - self.0.max / 8
    }

    /// The state of the newest connection from `client`. If there is none, returns a state that
    /// belongs to no connection.
    #[must_use]
    pub fn state_of(&self, client: SocketAddr) -> ConnectionState {
        let open = self.0.open.lock();
        let found = open
            .iter()
            .rfind(|connection| connection.0.lock().client == Some(client));
        found.cloned().unwrap_or_default()
    }
}

impl OpenConnections {
    /// Waits until another connection fits. False: the new connection is refused.
    async fn free_a_slot(&self) -> bool {
        loop {
            let closed = self.closed.notified();
            {
                let open = self.open.lock();
                if open.len() < self.max {
                    return true;
                }
                if self.when_busy == WhenBusy::Refuse && open.iter().all(ConnectionState::is_busy) {
                    return false;
                }
                replace_one(&open, self.clock.monotonic());
            }
            within(&*self.clock, REPLACE_RETRY, closed).await;
        }
    }
}

fn replace_one(open: &[ConnectionState], now: MonoTime) {
    let old = open
        .iter()
        .map(|connection| connection.0.lock())
        .filter(|state| !state.busy && !state.replaced)
        .filter(|state| now >= state.safe_until);
    if let Some(mut state) = old.min_by_key(|state| state.safe_until) {
        state.replaced = true;
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
    }
}

struct LimitedListener {
    listener: Box<dyn Listener>,
    limit: Arc<OpenConnections>,
    /// The connection that waits for a free slot. It is kept here, so that `accept` is safe to
    /// cancel.
    next: Option<(BoxIo, SocketAddr)>,
}

impl Listener for LimitedListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxIo, SocketAddr)>> {
        Box::pin(async move {
            loop {
                if self.next.is_none() {
                    self.next = Some(self.listener.accept().await?);
                }
                let fits = self.limit.free_a_slot().await;
                if let Some((io, client)) = self.next.take().filter(|_| fits) {
                    let io = LimitedIo::new(io, client, self.limit.clone());
                    return Ok((Box::new(io) as BoxIo, client));
                }
            }
        })
    }
}

/// A connection that counts until it is dropped.
struct LimitedIo {
    io: BoxIo,
    state: ConnectionState,
    limit: Arc<OpenConnections>,
}

impl LimitedIo {
    fn new(io: BoxIo, client: SocketAddr, limit: Arc<OpenConnections>) -> LimitedIo {
        let now = limit.clock.monotonic();
        let state = ConnectionState(Arc::new(Mutex::new(ConnectionActivity {
            client: Some(client),
            safe_until: now + NEW_AGE_MIN,
            ..ConnectionActivity::default()
        })));
        limit.open.lock().push(state.clone());
        LimitedIo { io, state, limit }
    }

    /// Fails once the connection is replaced. Otherwise its replacement will wake this task.
    fn io(&mut self, cx: &Context<'_>) -> io::Result<Pin<&mut BoxIo>> {
        let mut state = self.state.0.lock();
        if state.replaced {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        state.waker = Some(cx.waker().clone());
        Ok(Pin::new(&mut self.io))
    }
}

impl Drop for LimitedIo {
    fn drop(&mut self) {
        let mut open = self.limit.open.lock();
        open.retain(|other| !Arc::ptr_eq(&other.0, &self.state.0));
        self.limit.closed.notify_waiters();
    }
}

impl AsyncRead for LimitedIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.io).poll_read(cx, buf);
        if read.is_ready() {
            // A busy server may have taken the connection for idle before it read the request.
            self.state.0.lock().replaced = false;
        }
        self.io(cx)?;
        read
    }
}

impl AsyncWrite for LimitedIo {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = self.io(cx)?.poll_write(cx, buf);
        if written.is_ready() && !buf.is_empty() {
            self.state.0.lock().safe_until = self.limit.clock.monotonic() + AGE_MIN;
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.io(cx)?.poll_shutdown(cx)
    }
}
