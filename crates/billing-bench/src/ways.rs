//! The measured ways to acquire and release a lease: by plain calls, or through the Rust client.
//! Each caller has a session of its own, which is opened before the measurement.

use std::{fmt, time::Duration};

use anyhow::{Result, ensure};
use billing_client::{AcquireOptions, Client, SessionOptions, Tls};
use serde::Serialize;

use crate::{
    cluster::BenchCluster,
    invoices::Invoices,
    load::{Caller, Measurement, Operation, Share, Size, Workload},
    plain::PlainPairs,
    wire,
};

/// Leases that are acquired in one call.
const BATCH: usize = 100;
/// Of the Rust client's sessions. The client keeps them alive.
const CLIENT_TTL: Duration = Duration::from_secs(30);

/// How leases are acquired and released.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Way {
    /// A call for each request, to the next node, without the Rust client
    Plain,
    /// The same, all to the leader
    Leader,
    /// A call for each request, through the Rust client
    Unary,
    /// Tagged requests on one stream, the Rust client's default
    Pipeline,
    /// A hundred at once: acquire_each and release_leases
    Batch,
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Way::Plain => "plain calls to any node",
            Way::Leader => "plain calls to the leader",
            Way::Unary => "Rust client, unary",
            Way::Pipeline => "Pipeline",
            Way::Batch => "AcquireLeases(100)",
        })
    }
}

/// Measures acquire and release pairs.
pub async fn measure(
    cluster: &mut BenchCluster,
    way: Way,
    invoices: Invoices,
    size: Size,
    length: Duration,
) -> Result<Measurement> {
    let endpoints = match way {
        Way::Leader => vec![cluster.leader_endpoint().await?],
        Way::Plain | Way::Unary | Way::Pipeline | Way::Batch => cluster.nodes.endpoints(),
    };
    let tls = cluster.nodes.client.tls().cloned();
    let client = ByClient {
        endpoints: endpoints.clone(),
        tls: tls.clone(),
        unary: way == Way::Unary,
        invoices,
    };
    match way {
        Way::Plain | Way::Leader => {
            let pairs = PlainPairs {
                endpoints,
                tls,
                invoices,
            };
            cluster.measure(&pairs, size, length).await
        }
        Way::Unary | Way::Pipeline => cluster.measure(&client, size, length).await,
        Way::Batch => cluster.measure(&ClientBatches(client), size, length).await,
    }
}

fn holder(caller: usize) -> String {
    format!("bench-{caller}")
}

/// Pairs through the Rust client.
#[derive(Clone)]
struct ByClient {
    endpoints: Vec<String>,
    tls: Option<Tls>,
    /// Whether each request is a call of its own, instead of a message on a Pipeline.
    unary: bool,
    invoices: Invoices,
}

struct ClientCaller {
    session: billing_client::Session,
    invoice: String,
    options: AcquireOptions,
}

impl Workload for ByClient {
    type Caller = ClientCaller;

    async fn open(&self, share: Share) -> Result<Vec<ClientCaller>> {
        let clients = (0..share.connections)
            .map(|_| self.client())
            .collect::<Result<Vec<_>>>()?;
        let mut callers = Vec::new();
        for caller in share.callers {
            let client = &clients[caller % clients.len()];
            let options = SessionOptions::new(holder(caller), CLIENT_TTL);
            callers.push(ClientCaller {
                session: client.open_session(options).await?,
                invoice: self.invoices.invoice(caller),
                options: AcquireOptions::wait(self.invoices.wait()),
            });
        }
        Ok(callers)
    }
}

impl ByClient {
    /// Creates the client of one connection.
    fn client(&self) -> Result<Client> {
        let mut client = Client::builder().endpoints(self.endpoints.clone());
        if let Some(tls) = &self.tls {
            client = client.tls(tls.clone());
        }
        Ok(client.unary_only(self.unary).build()?)
    }
}

impl Caller for ClientCaller {
    async fn operate(&mut self) -> Result<Operation> {
        let lease = self.session.acquire(&self.invoice, self.options).await?;
        lease.release().await?;
        Ok(Operation::Done(1))
    }
}

/// Batches of a hundred pairs through the Rust client.
#[derive(Clone)]
struct ClientBatches(ByClient);

struct ClientBatchCaller {
    session: billing_client::Session,
    invoices: Vec<String>,
}

impl Workload for ClientBatches {
    type Caller = ClientBatchCaller;

    async fn open(&self, share: Share) -> Result<Vec<ClientBatchCaller>> {
        let callers = share.callers.clone().zip(self.0.open(share).await?);
        Ok(callers
            .map(|(number, caller)| ClientBatchCaller {
                session: caller.session,
                invoices: batch_of_invoices(number),
            })
            .collect())
    }
}

impl Caller for ClientBatchCaller {
    async fn operate(&mut self) -> Result<Operation> {
        let options = AcquireOptions::default();
        let acquired = self.session.acquire_each(&self.invoices, options).await?;
        let mut items = Vec::with_capacity(BATCH);
        for (invoice, guard) in self.invoices.iter().zip(acquired) {
            let guard = guard?;
            items.push(wire::release(invoice, guard.token().0));
            // Ends the guard without a release: all leases are released together below.
            guard.settled();
        }
        for released in self.session.client().release_leases(items).await? {
            ensure!(released?, "the lease had ended before its release");
        }
        Ok(Operation::Done(BATCH as u64))
    }
}

fn batch_of_invoices(caller: usize) -> Vec<String> {
    (0..BATCH)
        .map(|number| format!("bench-{caller}-{number}"))
        .collect()
}
