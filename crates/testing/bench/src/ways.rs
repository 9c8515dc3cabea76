//! The measured ways to acquire and release a lease: by plain calls, or through the Rust client.
//! Each caller has a session of its own, which is opened before the measurement.

use std::{fmt, time::Duration};

use anyhow::{Result, ensure};
use billing_client::{AcquireOptions, Client, Session, SessionOptions, Tls};
use serde::Serialize;

use crate::{
    cluster::BenchCluster,
    invoices::Invoices,
    load::{Caller, Measurement, Operation, Size},
    plain, wire,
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
    match way {
        Way::Plain | Way::Leader => {
            let open = move || plain::callers(endpoints, tls, invoices, size);
            cluster.measure(open, length).await
        }
        Way::Unary | Way::Pipeline | Way::Batch => {
            let open = move || client_callers(endpoints, tls, way, invoices, size);
            cluster.measure(open, length).await
        }
    }
}

/// Opens callers that use the Rust client, with one client for each connection.
async fn client_callers(
    endpoints: Vec<String>,
    tls: Option<Tls>,
    way: Way,
    invoices: Invoices,
    size: Size,
) -> Result<Vec<impl Caller>> {
    let mut clients = Vec::new();
    for _ in 0..size.connections {
        let mut client = Client::builder().endpoints(endpoints.clone());
        if let Some(tls) = &tls {
            client = client.tls(tls.clone());
        }
        clients.push(client.unary_only(way == Way::Unary).build()?);
    }
    let mut callers = Vec::new();
    for (number, client) in (0..size.callers).zip(clients.iter().cycle()) {
        let options = SessionOptions::new(format!("bench-{number}"), CLIENT_TTL);
        let session = client.open_session(options).await?;
        let invoice = invoices.invoice(number);
        let wait = invoices.wait();
        let batch = (0..BATCH).map(|nth| format!("{invoice}-{nth}"));
        let batch: Option<Vec<String>> = (way == Way::Batch).then(|| batch.collect());
        callers.push(async move || {
            if let Some(batch) = &batch {
                return acquire_and_release_all(&session, batch).await;
            }
            let options = AcquireOptions::wait(wait);
            session.acquire(&invoice, options).await?.release().await?;
            anyhow::Ok(Operation::Done(1))
        });
    }
    Ok(callers)
}

async fn acquire_and_release_all(session: &Session, invoices: &[String]) -> Result<Operation> {
    let options = AcquireOptions::default();
    let acquired = session.acquire_each(invoices, options).await?;
    let mut items = Vec::with_capacity(invoices.len());
    for (invoice, guard) in invoices.iter().zip(acquired) {
        let guard = guard?;
        items.push(wire::release(invoice, guard.token().0));
        // Ends the guard without a release: all leases are released together below.
        guard.settled();
    }
    for released in session.client().release_leases(items).await? {
        ensure!(released?, "the lease had ended before its release");
    }
    Ok(Operation::Done(invoices.len() as u64))
}
