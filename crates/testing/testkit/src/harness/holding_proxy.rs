//! A TCP proxy that can hold back a request or an answer at a chosen text, so that a test can stop
//! a process at that very point. It changes and drops no bytes while both connections are open.

use std::sync::{
    Arc, Mutex, PoisonError,
    atomic::{AtomicBool, Ordering},
};

use anyhow::{Context, Result};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::Notify,
    task::JoinHandle,
};

/// Larger than any request here: a text that is split over two reads is not found.
const CHUNK_BYTES: usize = 64 * 1024;
/// A loopback address that nothing else in the tests listens on.
const HOST: &str = "127.0.0.2";

/// Which bytes are searched for the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the client to the target.
    Requests,
    /// From the target to the client.
    Responses,
}

/// Listens in front of each target, on the target's own port: a node refuses to be called by
/// another one. When dropped it accepts no new connections; open ones continue.
#[derive(Debug)]
pub struct HoldingProxy {
    addresses: Vec<String>,
    hold: Arc<Hold>,
    listeners: Vec<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Hold {
    wanted: Mutex<Option<(Direction, Vec<u8>)>>,
    is_holding: AtomicBool,
    released: Notify,
}

impl HoldingProxy {
    /// Starts a proxy for each target (`host:port`), on the same port of 127.0.0.2.
    pub async fn in_front_of(targets: &[String]) -> Result<HoldingProxy> {
        let hold = Arc::new(Hold::default());
        let mut addresses = Vec::new();
        let mut listeners = Vec::new();
        for target in targets {
            let (_, port) = target.rsplit_once(':').context("no host:port")?;
            let address = format!("{HOST}:{port}");
            let listener = TcpListener::bind(&address)
                .await
                .with_context(|| format!("cannot listen on {address}"))?;
            addresses.push(address);
            listeners.push(tokio::spawn(accept(listener, target.clone(), hold.clone())));
        }
        Ok(HoldingProxy {
            addresses,
            hold,
            listeners,
        })
    }

    /// `host:port` of each listener, in the order of the targets.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// Holds back the first chunk that contains `text`, and everything after it on that connection
    /// in that direction.
    pub fn hold_at(&self, direction: Direction, text: &[u8]) {
        *self.hold.wanted() = Some((direction, text.to_vec()));
    }

    /// Whether the text came and is held back now.
    pub fn is_holding(&self) -> bool {
        self.hold.is_holding.load(Ordering::SeqCst)
    }

    /// Passes on the bytes that were held back, and holds nothing any more.
    pub fn release(&self) {
        *self.hold.wanted() = None;
        self.hold.is_holding.store(false, Ordering::SeqCst);
        self.hold.released.notify_waiters();
    }
}

impl Drop for HoldingProxy {
    fn drop(&mut self) {
        for listener in &self.listeners {
            listener.abort();
        }
    }
}

impl Hold {
    fn wanted(&self) -> std::sync::MutexGuard<'_, Option<(Direction, Vec<u8>)>> {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether this chunk contains the wanted text. It is looked for only until it was found once.
    fn matches(&self, direction: Direction, chunk: &[u8]) -> bool {
        let mut wanted = self.wanted();
        let found = wanted.as_ref().is_some_and(|(held, text)| {
            let mut all = chunk.windows(text.len());
            *held == direction && all.any(|window| window == text.as_slice())
        });
        if found {
            *wanted = None;
        }
        found
    }

    async fn pass(&self, direction: Direction, chunk: &[u8]) {
        // Created before the search, so that a release right after it is not missed.
        let released = self.released.notified();
        if self.matches(direction, chunk) {
            self.is_holding.store(true, Ordering::SeqCst);
            released.await;
        }
    }
}

async fn accept(listener: TcpListener, target: String, hold: Arc<Hold>) {
    while let Ok((client, _)) = listener.accept().await {
        let target = target.clone();
        let hold = hold.clone();
        tokio::spawn(async move {
            // When the target refuses, `client` is dropped: the client sees its connection closed.
            let Ok(server) = TcpStream::connect(&target).await else {
                return;
            };
            let (client_in, client_out) = client.into_split();
            let (server_in, server_out) = server.into_split();
            tokio::join!(
                copy(client_in, server_out, Direction::Requests, &hold),
                copy(server_in, client_out, Direction::Responses, &hold),
            );
        });
    }
}

async fn copy(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, direction: Direction, hold: &Hold) {
    let mut chunk = vec![0; CHUNK_BYTES];
    while let Ok(length @ 1..) = from.read(&mut chunk).await {
        hold.pass(direction, &chunk[..length]).await;
        if to.write_all(&chunk[..length]).await.is_err() {
            return;
        }
    }
    // Fails when the receiver has closed its side already.
    let _ = to.shutdown().await;
}
