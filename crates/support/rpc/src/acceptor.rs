//! Accepts connections for tonic's servers and bounds their number. A connection beyond the bound
//! is accepted and closed at once, since its client would otherwise wait in the kernel's backlog
//! without an error.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use billing_access::{LocalUsers, Origin};
use billing_env::{BoxIo, Clock, Listener};
use billing_tls::{Port, Tls};
use futures::stream::{BoxStream, Stream, StreamExt};
use tokio::sync::Semaphore;

use crate::connection::Connection;
use crate::handshakes::{Handshakes, Proof};

/// Pause after a failed accept. The usual cause is a lack of file descriptors, which an immediate
/// retry would not solve.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// Accepts the connections of one listener, and counts them.
pub struct Acceptor {
    listener: Box<dyn Listener>,
    clock: Arc<dyn Clock>,
    /// `client` or `node`, for the log.
    peer: &'static str,
    free: Arc<Semaphore>,
    max: usize,
    /// A connection was refused and logged. Further ones are not logged until the open connections
    /// have fallen to half of the bound.
    refusing: bool,
    /// `None`: plain text, for every caller.
    handshakes: Option<Handshakes>,
}

impl Acceptor {
    /// Creates an acceptor that keeps at most `max` connections of `listener` open at the same
    /// time. `peer` names the callers in the log: `client` or `node`.
    pub fn new(
        listener: Box<dyn Listener>,
        clock: Arc<dyn Clock>,
        peer: &'static str,
        max: usize,
    ) -> Acceptor {
        Acceptor {
            listener,
            clock,
            peer,
            free: Arc::new(Semaphore::new(max)),
            max,
            refusing: false,
            handshakes: None,
        }
    }

    /// Turns TLS on, if `tls` is given. A connection is then yielded only after its handshake, but
    /// counts towards the bound as soon as it is accepted.
    #[must_use]
    pub fn tls(self, tls: Option<Tls>, port: Port) -> Acceptor {
        self.demand(tls.map(Proof::Tls), port)
    }

    /// Checks the Unix user of each connection, if `users` is given. It takes the place of TLS. The
    /// port for nodes refuses another user. The other ports yield the connection with
    /// [`Origin::is_stranger`], so that their servers can still answer probes.
    #[must_use]
    pub fn local_users(self, users: Option<LocalUsers>, port: Port) -> Acceptor {
        self.demand(users.map(Proof::UnixUser), port)
    }

    fn demand(mut self, proof: Option<Proof>, port: Port) -> Acceptor {
        if let Some(proof) = proof {
            self.handshakes = Some(Handshakes::new(proof, port, self.clock.clone()));
        }
        self
    }

    /// The accepted connections, as tonic's `serve_with_incoming_shutdown` takes them. The stream
    /// never ends.
    pub fn incoming(self) -> impl Stream<Item = io::Result<Connection>> + Send {
        futures::stream::unfold(self, |mut acceptor| async move {
            loop {
                match acceptor.accept().await {
                    Ok(connection) => return Some((Ok(connection), acceptor)),
                    Err(error) => {
                        tracing::warn!(%error, "a connection could not be accepted");
                        acceptor.clock.sleep(ACCEPT_RETRY).await;
                    }
                }
            }
        })
    }

    /// As [`Acceptor::incoming`], for an HTTP server: yields each connection with its caller's
    /// address and identity.
    pub fn with_origins(self) -> BoxStream<'static, (BoxIo, Origin)> {
        Box::pin(self.incoming().filter_map(|connection| async {
            let connection = connection.ok()?;
            let origin = connection.origin.clone();
            Some((Box::new(connection) as BoxIo, origin))
        }))
    }

    async fn accept(&mut self) -> io::Result<Connection> {
        loop {
            let (io, from) = match &mut self.handshakes {
                None => self.listener.accept().await?,
                Some(handshakes) => tokio::select! {
                    biased;
                    connection = handshakes.succeeded() => return Ok(connection),
                    accepted = self.listener.accept() => accepted?,
                },
            };
            match Arc::clone(&self.free).try_acquire_owned() {
                Ok(permit) => {
                    self.refusing &= self.free.available_permits() < self.max / 2;
                    let connection = Connection::new(io, from.into(), &*self.clock, permit);
                    match &mut self.handshakes {
                        None => return Ok(connection),
                        Some(handshakes) => {
                            handshakes.begin(connection, self.listener.local_addr()?)
                        }
                    }
                }
                Err(_) if self.refusing => {}
                Err(_) => {
                    self.refusing = true;
                    tracing::warn!(
                        max = self.max,
                        "{} connections are refused: there are too many",
                        self.peer
                    );
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::Mutex;

    use billing_env::{BootTime, BoxFuture, BoxIo, MonoTime, RealClock};
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
    use tokio::sync::mpsc;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::connection::{PREFACE_BYTES, PREFACE_WITHIN};

    /// A clock whose sleeps all end when the test cancels `over`.
    #[derive(Default)]
    struct ManualClock {
        over: CancellationToken,
        slept: Mutex<Vec<Duration>>,
    }

    impl Clock for ManualClock {
        fn monotonic(&self) -> MonoTime {
            RealClock.monotonic()
        }

        fn boottime(&self) -> BootTime {
            RealClock.boottime()
        }

        fn wall_ms(&self) -> u64 {
            RealClock.wall_ms()
        }

        fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
            self.slept.lock().expect("no panic holds it").push(duration);
            Box::pin(self.over.clone().cancelled_owned())
        }
    }

    struct Queue(mpsc::UnboundedReceiver<DuplexStream>);

    impl Listener for Queue {
        fn local_addr(&self) -> io::Result<SocketAddr> {
            Ok(([127, 0, 0, 1], 0).into())
        }

        fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxIo, SocketAddr)>> {
            Box::pin(async move {
                let Some(io) = self.0.recv().await else {
                    return std::future::pending().await;
                };
                Ok((Box::new(io) as BoxIo, self.local_addr()?))
            })
        }
    }

    struct TestListener {
        acceptor: Acceptor,
        came: mpsc::UnboundedSender<DuplexStream>,
        clock: Arc<ManualClock>,
    }

    impl TestListener {
        fn new(max: usize) -> TestListener {
            let (came, queue) = mpsc::unbounded_channel();
            let clock = Arc::new(ManualClock::default());
            let acceptor = Acceptor::new(Box::new(Queue(queue)), clock.clone(), "test", max);
            TestListener {
                acceptor,
                came,
                clock,
            }
        }

        fn connect(&self) -> DuplexStream {
            let (ours, theirs) = tokio::io::duplex(64);
            let _ = self.came.send(theirs);
            ours
        }
    }

    #[tokio::test]
    async fn a_connection_without_a_preface_is_closed_and_one_with_it_may_be_silent()
    -> io::Result<()> {
        let mut listener = TestListener::new(8);
        let _silent = listener.connect();
        let mut slow = listener.connect();
        let mut spoke = listener.connect();
        let mut read = Vec::new();
        for _ in 0..3 {
            let mut io = listener.acceptor.accept().await?;
            // Reads one byte more than the preface.
            read.push(tokio::spawn(async move {
                let mut words = [0; PREFACE_BYTES + 1];
                io.read_exact(&mut words)
                    .await
                    .map_err(|error| error.kind())
            }));
        }
        slow.write_all(&[7; PREFACE_BYTES - 1]).await?;
        spoke.write_all(&[7; PREFACE_BYTES]).await?;
        // The runtime has one thread, so after this all readers have read their bytes and wait.
        tokio::task::yield_now().await;
        assert_eq!(
            *listener.clock.slept.lock().expect("no panic holds it"),
            [PREFACE_WITHIN; 3]
        );
        listener.clock.over.cancel();
        let silent_read = read.remove(0).await?;
        let slow_read = read.remove(0).await?;
        assert_eq!(silent_read, Err(io::ErrorKind::TimedOut));
        assert_eq!(slow_read, Err(io::ErrorKind::TimedOut));
        spoke.write_u8(7).await?;
        assert!(read.remove(0).await?.is_ok(), "still there");
        Ok(())
    }

    #[tokio::test]
    async fn a_connection_beyond_the_bound_is_closed_until_another_ends() -> io::Result<()> {
        let mut listener = TestListener::new(1);
        let _first = listener.connect();
        let held = listener.acceptor.accept().await?;
        let mut second = listener.connect();
        assert!(
            listener.acceptor.accept().now_or_never().is_none(),
            "not accepted"
        );
        assert_eq!(second.read(&mut [0]).await?, 0, "and closed");
        drop(held);
        let _third = listener.connect();
        listener.acceptor.accept().await?;
        Ok(())
    }
}
