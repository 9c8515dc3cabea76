//! Sets up the testkit's fake server with the real ledger, and clients for it.

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::Context;
use billing_client::{Client, ClientBuilder, Failure, RELEASE_MIN, Session, SessionOptions, v1};
use billing_env::{BootTime, BoxFuture, Clock, Env, MonoTime};
pub use billing_testkit::fake::Fault;
use billing_testkit::{
    clock::IdleClock,
    fake::{Answers, Calls, FakeLedger, FakeServer},
};
use billing_types::{CHAIN_START, InvoiceId, LeaseView};
use futures::{StreamExt, stream};
use tokio::time::Instant;

pub const SECOND: Duration = Duration::from_secs(1);

/// Runs a test twice, on new nodes: its clients use a Pipeline, then a call for each request.
pub fn both_ways(
    nodes: usize,
    test: impl AsyncFn(Fake) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    for unary_only in [false, true] {
        println!("unary_only: {unary_only}");
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build()?.block_on(async {
            let fake = Fake::in_memory(nodes)?;
            test(Fake { unary_only, ..fake }).await
        })?;
    }
    Ok(())
}

/// Nodes with one ledger. Derefs to the log and the faults of their calls.
pub struct Fake {
    pub ledger: FakeLedger,
    pub addresses: Vec<String>,
    /// The clock of the nodes, and the network that leads to them.
    pub env: Env,
    server: Arc<FakeServer>,
    unary_only: bool,
}

impl Fake {
    /// Nodes on a [`PausedClock`].
    pub fn in_memory(nodes: usize) -> anyhow::Result<Fake> {
        Fake::in_memory_with(PausedClock::start(), nodes)
    }

    /// Nodes on a [`PausedClock`], and their [`Fake::client`].
    pub fn with_client(nodes: usize) -> anyhow::Result<(Fake, Client)> {
        let fake = Fake::in_memory(nodes)?;
        let client = fake.client()?;
        Ok((fake, client))
    }

    pub fn in_memory_with(clock: Arc<dyn Clock>, nodes: usize) -> anyhow::Result<Fake> {
        let ledger = FakeLedger::start(clock.clone())?;
        let mut server = FakeServer::default();
        let addresses: Vec<_> = (0..nodes).map(|node| format!("node-{node}:1")).collect();
        for (node, address) in addresses.iter().enumerate() {
            server.add_node(address, answers(&ledger, node));
        }
        let server = Arc::new(server);
        let env = Env {
            clock,
            net: server.clone(),
            ..Env::real()
        };
        Ok(Fake {
            ledger,
            addresses,
            env,
            server,
            unary_only: false,
        })
    }

    /// Nodes on loopback ports, for a client with the real network and the real clock.
    pub async fn start(nodes: usize) -> anyhow::Result<Fake> {
        let mut fake = Fake::in_memory_with(IdleClock::current(), nodes)?;
        for address in &mut fake.addresses {
            *address = fake.server.listen_on_loopback(address).await?;
        }
        fake.env = IdleClock::env();
        Ok(fake)
    }

    /// A client of these nodes with short time limits.
    pub fn client(&self) -> anyhow::Result<Client> {
        Ok(self.builder().build()?)
    }

    /// A client that soon gives up.
    pub fn impatient_client(&self) -> anyhow::Result<Client> {
        let builder = self.builder().attempt(Duration::from_millis(100));
        Ok(builder.deadline(Duration::from_millis(250)).build()?)
    }

    /// A client on a machine that the test can suspend.
    pub fn laptop_client(&self) -> anyhow::Result<(Client, Arc<PausedClock>)> {
        let clock = PausedClock::new();
        let mut env = self.env.clone();
        env.clock = clock.clone();
        Ok((self.builder().env(env).build()?, clock))
    }

    pub fn builder(&self) -> ClientBuilder {
        Client::builder()
            .env(self.env.clone())
            .endpoints(self.addresses.clone())
            .unary_only(self.unary_only)
            .attempt(Duration::from_millis(500))
            .deadline(Duration::from_secs(3))
    }

    pub fn lease(&self, invoice: &str) -> anyhow::Result<Option<LeaseView>> {
        let invoice = InvoiceId::new(invoice)?;
        Ok(self.ledger.read(|ledger| ledger.lease(&invoice)))
    }

    /// Waits until no lease on the invoice is held.
    pub async fn until_free(&self, invoice: &str) -> anyhow::Result<()> {
        eventually(&format!("{invoice} is free"), || {
            Ok(self.lease(invoice)?.is_none())
        })
        .await
    }

    /// Waits until `count` requests stand in the queue for the lease.
    pub async fn until_waiting(&self, invoice: &str, count: u64) -> anyhow::Result<()> {
        let invoice = InvoiceId::new(invoice)?;
        let view = || self.ledger.read(|ledger| ledger.invoice_view(&invoice));
        eventually(&format!("{count} wait for {invoice}"), || {
            Ok(view().map_or(0, |view| view.waiters) == count)
        })
        .await
    }
}

impl Deref for Fake {
    type Target = Calls;

    fn deref(&self) -> &Calls {
        &self.server.calls
    }
}

/// The ledger's answers, the node's number as its status, and an audit log of ten empty records.
fn answers(ledger: &FakeLedger, node: usize) -> Answers<FakeLedger> {
    let mut answers = ledger.answers();
    answers.unary(|_, _: v1::GetIdentityRequest| Ok(v1::GetIdentityResponse::default()));
    answers.unary(move |_, _: v1::GetStatusRequest| {
        Ok(v1::GetStatusResponse {
            node_id: node as u64,
            release_in_use: RELEASE_MIN,
            ..Default::default()
        })
    });
    answers.server_streaming(|_, request: v1::ReadAuditLogRequest| {
        let v1::ReadAuditLogRequest { from_index, limit } = request;
        let count = if limit == 0 { 10 } else { limit as usize };
        let responses = (from_index.max(1)..=10).take(count).map(|index| {
            let record = Some(v1::AuditRecord {
                index,
                previous_hash: CHAIN_START.to_vec(),
                ..Default::default()
            });
            Ok(v1::ReadAuditLogResponse { record })
        });
        Ok(stream::iter(responses).boxed())
    });
    answers
}

/// Shows tokio's paused time, which jumps to the next timer when all tasks wait. So a sleep takes
/// no real time, and a stall ends no time limit. Sockets need the slower [`IdleClock`].
pub struct PausedClock {
    began: Instant,
    suspended_ns: AtomicU64,
}

impl PausedClock {
    /// Pauses tokio's time.
    pub fn start() -> Arc<PausedClock> {
        tokio::time::pause();
        PausedClock::new()
    }

    fn new() -> Arc<PausedClock> {
        Arc::new(PausedClock {
            began: Instant::now(),
            suspended_ns: AtomicU64::new(0),
        })
    }

    /// Suspends the machine: its boot time jumps, and its timers do not move.
    pub fn sleep_through(&self, by: Duration) {
        self.suspended_ns
            .fetch_add(by.as_nanos() as u64, Ordering::SeqCst);
    }
}

impl Clock for PausedClock {
    fn monotonic(&self) -> MonoTime {
        MonoTime(self.began.elapsed().as_nanos() as u64)
    }
    fn boottime(&self) -> BootTime {
        BootTime(self.monotonic().0 + self.suspended_ns.load(Ordering::SeqCst))
    }
    fn wall_ms(&self) -> u64 {
        1_795_366_800_000 + self.began.elapsed().as_millis() as u64
    }
    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }
}

/// Opens a session of ana.
pub async fn session_with_ttl(client: &Client, ttl: Duration) -> Result<Session, Failure> {
    client.open_session(SessionOptions::new("ana", ttl)).await
}

/// An invoice that is due.
pub fn invoice(id: &str) -> v1::Invoice {
    v1::Invoice {
        invoice_id: id.to_owned(),
        customer_id: "cus-1".to_owned(),
        amount_minor: 1_250,
        currency: "EUR".to_owned(),
        ..Default::default()
    }
}

/// Waits until `holds` returns true, for five seconds at most.
pub async fn eventually(
    what: &str,
    mut holds: impl FnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let holding = async {
        while !holds()? {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    };
    soon(what, holding).await?
}

/// The future's value, or an error that names `what` after five seconds.
pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> anyhow::Result<T> {
    tokio::time::timeout(Duration::from_secs(5), future)
        .await
        .with_context(|| format!("took too long: {what}"))
}
