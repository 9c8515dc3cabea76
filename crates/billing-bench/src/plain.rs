//! Unary calls through generated stubs, to each node in turn: what a program gets that knows only
//! the protobuf files, and not which node leads. With one endpoint, all calls go to that node.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use billing_client::Tls;
use tonic::transport::Channel;

use crate::{
    invoices::Invoices,
    load::{Caller, Operation, Share, Workload},
    wire::{self, Leases, Session},
};

/// A session gets no keep-alives, so it is replaced after this time, well before [`wire::TTL`].
const SESSION_FOR: Duration = Duration::from_secs(200);

/// A channel to each node, used in turns.
struct Turns {
    channels: Vec<Channel>,
    next: usize,
}

impl Turns {
    fn next(&mut self) -> Channel {
        self.next = (self.next + 1) % self.channels.len();
        self.channels[self.next].clone()
    }
}

/// Opens the connections of one thread, and returns the turns of each of its callers. Callers begin
/// with different nodes. There are as many connections to each node, at least one.
async fn connect(
    endpoints: &[String],
    tls: Option<&Tls>,
    share: &Share,
) -> Result<Vec<(usize, Turns)>> {
    let mut connections = Vec::new();
    for _ in 0..share.connections.div_ceil(endpoints.len()) {
        let mut channels = Vec::new();
        for endpoint in endpoints {
            channels.push(wire::channel(endpoint, tls).await?);
        }
        connections.push(channels);
    }
    let turns = share.callers.clone().map(|caller| {
        let turns = Turns {
            channels: connections[caller % connections.len()].clone(),
            next: caller % endpoints.len(),
        };
        (caller, turns)
    });
    Ok(turns.collect())
}

/// Acquire and release pairs. Each request is a call to the next node.
#[derive(Clone)]
pub struct PlainPairs {
    pub endpoints: Vec<String>,
    pub tls: Option<Tls>,
    pub invoices: Invoices,
}

pub struct PlainCaller {
    turns: Turns,
    holder: String,
    session: Session,
    opened: Instant,
    invoice: String,
    wait: Duration,
}

impl Workload for PlainPairs {
    type Caller = PlainCaller;

    async fn open(&self, share: Share) -> Result<Vec<PlainCaller>> {
        let mut callers = Vec::new();
        for (caller, mut turns) in connect(&self.endpoints, self.tls.as_ref(), &share).await? {
            let mut leases = Leases::new(turns.next());
            let holder = format!("bench-{caller}");
            callers.push(PlainCaller {
                session: Session::open(&mut leases, &holder, wire::TTL).await?,
                turns,
                holder,
                opened: Instant::now(),
                invoice: self.invoices.invoice(caller),
                wait: self.invoices.wait(),
            });
        }
        Ok(callers)
    }
}

impl Caller for PlainCaller {
    async fn operate(&mut self) -> Result<Operation> {
        if self.opened.elapsed() > SESSION_FOR {
            let mut leases = Leases::new(self.turns.next());
            self.session.close(&mut leases).await?;
            self.session = Session::open(&mut leases, &self.holder, wire::TTL).await?;
            self.opened = Instant::now();
        }
        let acquire = self.session.acquire(&self.invoice, self.wait);
        let acquired = Leases::new(self.turns.next())
            .acquire_lease(acquire)
            .await?;
        let release = wire::release(&self.invoice, wire::token(acquired.into_inner())?);
        let released = Leases::new(self.turns.next())
            .release_lease(release)
            .await?;
        ensure!(
            released.into_inner().was_current,
            "the lease had ended before its release"
        );
        Ok(Operation::Done(1))
    }
}
