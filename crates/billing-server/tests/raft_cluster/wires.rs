//! The outgoing connections of one node. A test can cut or refuse them, drop everything after a
//! marker, or lose the answers. Calls from other nodes to this one are not affected.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use billing_env::{BoxFuture, BoxIo, Listener, Net, RealNet};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;

/// Bytes that a slow connection sends at a time. Smaller calls are not delayed.
const SLOW_BYTES: usize = 16 * 1024;
const SLOW_MOMENT: Duration = Duration::from_millis(60);

/// Whether the bytes with the marker arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Marked {
    Arrives,
    IsLost,
}

#[derive(Debug)]
struct Swallowing {
    marker: Vec<u8>,
    marked: Marked,
    seen: bool,
}

#[derive(Default)]
struct Shared {
    /// Closed addresses, each with the error for a new connection.
    closed: watch::Sender<BTreeMap<String, io::ErrorKind>>,
    swallowing: Mutex<BTreeMap<String, Swallowing>>,
    deaf_to: Mutex<BTreeSet<String>>,
    slow_to: Mutex<BTreeSet<String>>,
}

/// The kernel's sockets with faults. Clones share the faults.
#[derive(Default, Clone)]
pub struct Wires(Arc<Shared>);

impl Wires {
    /// Closes connections and lets no new one open, as a broken network does.
    pub fn cut(&self, address: &str) {
        self.close(address, io::ErrorKind::HostUnreachable);
    }

    /// Closes connections and refuses new ones, as if the process at `address` had ended.
    pub fn refuse(&self, address: &str) {
        self.close(address, io::ErrorKind::ConnectionRefused);
    }

    fn close(&self, address: &str, error: io::ErrorKind) {
        self.0.closed.send_modify(|closed| {
            closed.insert(address.to_owned(), error);
        });
    }

    /// Removes all faults.
    pub fn mend(&self) {
        self.0.closed.send_modify(BTreeMap::clear);
        self.0.swallowing.lock().clear();
        self.0.deaf_to.lock().clear();
        self.0.slow_to.lock().clear();
    }

    /// Bytes to `address` arrive, but no answer comes back.
    pub fn lose_answers(&self, address: &str) {
        self.0.deaf_to.lock().insert(address.to_owned());
    }

    /// From now on each connection to `address` sends only [`SLOW_BYTES`] at a time.
    pub fn slow_down(&self, address: &str) {
        self.0.slow_to.lock().insert(address.to_owned());
    }

    fn is_slow_to(&self, address: &str) -> bool {
        self.0.slow_to.lock().contains(address)
    }

    /// Once `marker` was sent to `address`, nothing arrives there any more. The sender does not
    /// notice.
    pub fn swallow(&self, address: &str, marker: &str, marked: Marked) {
        let swallowing = Swallowing {
            marker: marker.as_bytes().to_vec(),
            marked,
            seen: false,
        };
        self.0
            .swallowing
            .lock()
            .insert(address.to_owned(), swallowing);
    }

    /// Whether these bytes arrive.
    fn arrives(&self, address: &str, bytes: &[u8]) -> bool {
        let mut all = self.0.swallowing.lock();
        let Some(swallowing) = all.get_mut(address) else {
            return true;
        };
        if swallowing.seen {
            return false;
        }
        let marker = &swallowing.marker;
        swallowing.seen = bytes.windows(marker.len()).any(|found| found == marker);
        !swallowing.seen || swallowing.marked == Marked::Arrives
    }

    fn is_deaf_to(&self, address: &str) -> bool {
        self.0.deaf_to.lock().contains(address)
    }
}

async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    arrives: impl Fn(&[u8]) -> bool,
    slow: impl Fn() -> bool,
) -> io::Result<()> {
    let mut bytes = vec![0; 64 * 1024];
    loop {
        let take = if slow() { SLOW_BYTES } else { bytes.len() };
        let read = from.read(&mut bytes[..take]).await?;
        if read == 0 {
            return to.shutdown().await;
        }
        if arrives(&bytes[..read]) {
            to.write_all(&bytes[..read]).await?;
        }
        if read == SLOW_BYTES && slow() {
            tokio::time::sleep(SLOW_MOMENT).await;
        }
    }
}

impl Net for Wires {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        let wires = self.clone();
        let address = address.to_owned();
        let mut closed = self.0.closed.subscribe();
        Box::pin(async move {
            if let Some(&error) = closed.borrow().get(&address) {
                return Err(error.into());
            }
            let (answers, far) = tokio::io::split(RealNet.connect(&address).await?);
            let (near, relay) = tokio::io::duplex(64 * 1024);
            tokio::spawn(async move {
                let (said, hears) = tokio::io::split(relay);
                tokio::select! {
                    _ = closed.wait_for(|closed| closed.contains_key(&address)) => {}
                    _ = carry(said, far, |bytes| wires.arrives(&address, bytes), || wires.is_slow_to(&address)) => {}
                    _ = carry(answers, hears, |_| !wires.is_deaf_to(&address), || false) => {}
                }
            });
            Ok(Box::new(near) as BoxIo)
        })
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        RealNet.listen(address)
    }
}

/// Wires for each of `nodes`, and the same as the networks with which a cluster starts.
pub fn wired(
    nodes: std::ops::RangeInclusive<u64>,
) -> (BTreeMap<u64, Wires>, BTreeMap<u64, Arc<dyn Net>>) {
    let wires: BTreeMap<u64, Wires> = nodes.map(|id| (id, Wires::default())).collect();
    let nets = wires
        .iter()
        .map(|(&id, wires)| (id, Arc::new(wires.clone()) as Arc<dyn Net>))
        .collect();
    (wires, nets)
}
