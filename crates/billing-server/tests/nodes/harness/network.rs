//! A network in memory, with faults between machines. It opens no socket.

use std::collections::BTreeMap;
use std::future::ready;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use billing_env::{BoxFuture, BoxIo, Listener, Net};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::CLIENTS;

const BUFFER_BYTES: usize = 64 * 1024;
/// Between nodes. So followers lag behind their leader, and time passes in a busy cluster.
const LATENCY: Duration = Duration::from_millis(1);
/// A slow connection pauses after each piece of this size. Smaller messages are not delayed.
const SLOW_BYTES: usize = 16 * 1024;
const SLOW_PAUSE: Duration = Duration::from_millis(60);
/// With [`Fault::Late`], in each direction.
const LATE_BY: Duration = Duration::from_millis(125);

/// What happens to the connections that one machine opens to another. Connections in the other
/// direction are not affected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// They close, and the other machine is unreachable.
    Cut,
    /// They close, and the other machine refuses new ones as if its process had exited.
    Refused,
    /// They stay open, and their bytes wait.
    Stalled,
    /// Large requests take long.
    Slow,
    /// An answer takes longer than a heartbeat interval, as on a very busy machine.
    Late,
    /// Requests arrive, but no answer comes back.
    AnswersLost,
    /// No request arrives, and the sender does not notice.
    RequestsLost,
    /// Requests are lost from the first one that contains this text.
    LostFrom(String),
    /// Requests are lost after the first one that contains this text.
    LostAfter(String),
}

/// The machine that connects, and the one that accepts.
type Link = (u64, u64);
/// A connection and the address that it comes from.
type Accepted = (BoxIo, SocketAddr);

/// Clones are the same network.
#[derive(Clone, Default)]
pub struct Network {
    listeners: Arc<Mutex<BTreeMap<String, Port>>>,
    faults: watch::Sender<BTreeMap<Link, Fault>>,
}

#[derive(Clone)]
struct Port {
    machine: u64,
    exit: CancellationToken,
    backlog: mpsc::UnboundedSender<Accepted>,
}

impl Network {
    /// Replaces the fault of the connections that `from` opens to `to`.
    pub fn set(&self, from: u64, to: u64, fault: Fault) {
        self.faults.send_modify(|faults| {
            faults.insert((from, to), fault);
        });
    }

    /// Removes all faults.
    pub fn mend(&self) {
        self.faults.send_modify(BTreeMap::clear);
    }

    /// The network for a process on `machine`. Its connections and listeners close at `exit`.
    pub(super) fn for_process(&self, machine: u64, exit: CancellationToken) -> impl Net + use<> {
        ProcessNet {
            network: self.clone(),
            machine,
            exit,
        }
    }

    fn fault(&self, link: Link) -> Option<Fault> {
        self.faults.borrow().get(&link).cloned()
    }

    async fn until(&self, link: Link, holds: fn(Option<&Fault>) -> bool) {
        let mut faults = self.faults.subscribe();
        // Fails only without a sender, and the sender lives in self.
        let _ = faults.wait_for(|faults| holds(faults.get(&link))).await;
    }

    /// Whether these bytes of a request arrive.
    fn delivers(&self, link: Link, bytes: &[u8]) -> bool {
        let (marker, marked_arrives) = match self.fault(link) {
            Some(Fault::LostFrom(marker)) => (marker, false),
            Some(Fault::LostAfter(marker)) => (marker, true),
            fault => return fault != Some(Fault::RequestsLost),
        };
        let is_marked = bytes
            .windows(marker.len())
            .any(|window| window == marker.as_bytes());
        if is_marked {
            self.set(link.0, link.1, Fault::RequestsLost);
        }
        !is_marked || marked_arrives
    }

    /// Copies one direction of a connection to its end.
    async fn carry(
        &self,
        link: Link,
        direction: Direction,
        mut from: ReadHalf<DuplexStream>,
        mut to: WriteHalf<DuplexStream>,
    ) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let is_slow = direction == Direction::Requests && self.fault(link) == Some(Fault::Slow);
            let read_max = if is_slow { SLOW_BYTES } else { BUFFER_BYTES };
            let read = from.read(&mut buffer[..read_max]).await?;
            if is_slow && read == SLOW_BYTES {
                sleep(SLOW_PAUSE).await;
            } else if self.fault(link) == Some(Fault::Late) {
                sleep(LATE_BY).await;
            } else if link.0 != CLIENTS {
                sleep(LATENCY).await;
            }
            self.until(link, |fault| fault != Some(&Fault::Stalled))
                .await;
            if read == 0 {
                return to.shutdown().await;
            }
            let arrives = match direction {
                Direction::Requests => self.delivers(link, &buffer[..read]),
                Direction::Answers => self.fault(link) != Some(Fault::AnswersLost),
            };
            if arrives {
                to.write_all(&buffer[..read]).await?;
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Requests,
    Answers,
}

struct ProcessNet {
    network: Network,
    machine: u64,
    exit: CancellationToken,
}

impl ProcessNet {
    fn open(&self, address: &str) -> io::Result<BoxIo> {
        let network = self.network.clone();
        let exit = self.exit.clone();
        let listening = network.listeners.lock().get(address).cloned();
        let port = listening
            .filter(|port| !port.exit.is_cancelled())
            .ok_or(ErrorKind::ConnectionRefused)?;
        let link = (self.machine, port.machine);
        if exit.is_cancelled() || network.fault(link) == Some(Fault::Cut) {
            return Err(ErrorKind::HostUnreachable.into());
        }
        let (client, near) = duplex(BUFFER_BYTES);
        let (server, far) = duplex(BUFFER_BYTES);
        let origin = SocketAddr::from(([127, 0, 0, self.machine as u8], 0));
        if network.fault(link) == Some(Fault::Refused)
            || port.backlog.send((Box::new(server), origin)).is_err()
        {
            return Err(ErrorKind::ConnectionRefused.into());
        }
        tokio::spawn(async move {
            let (from_client, to_client) = split(near);
            let (from_server, to_server) = split(far);
            let requests = network.carry(link, Direction::Requests, from_client, to_server);
            let answers = network.carry(link, Direction::Answers, from_server, to_client);
            tokio::select! {
                biased;
                () = exit.cancelled() => {}
                () = port.exit.cancelled() => {}
                () = network.until(link, |fault| matches!(fault, Some(Fault::Cut | Fault::Refused))) => {}
                _ = futures::future::join(requests, answers) => {}
            }
        });
        Ok(Box::new(client))
    }
}

impl Net for ProcessNet {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        Box::pin(ready(self.open(address)))
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        let (backlog, accepted) = mpsc::unbounded_channel();
        let port = Port {
            machine: self.machine,
            exit: self.exit.clone(),
            backlog,
        };
        self.network.listeners.lock().insert(address.into(), port);
        let address = address.into();
        Box::pin(ready(Ok(Box::new(Backlog { address, accepted }) as _)))
    }
}

struct Backlog {
    address: String,
    accepted: mpsc::UnboundedReceiver<Accepted>,
}

impl Listener for Backlog {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.address.parse().map_err(io::Error::other)
    }

    fn accept(&mut self) -> BoxFuture<'_, io::Result<Accepted>> {
        Box::pin(async { Ok(self.accepted.recv().await.ok_or(ErrorKind::AddrInUse)?) })
    }
}
