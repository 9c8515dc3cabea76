//! Unary calls through generated stubs, to each node in turn: what a program gets that knows only
//! the protobuf files, and not which node leads. With one endpoint, all calls go to that node.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use billing_client::Tls;

use crate::{
    invoices::Invoices,
    load::{Caller, Operation, Size},
    wire::{self, Leases, Session},
};

/// A session gets no keep-alives, so it is replaced after this time, well before [`wire::TTL`].
const SESSION_FOR: Duration = Duration::from_secs(200);

/// Opens callers that acquire and release. Each request is a call to the next node, and the callers
/// begin with different nodes. There are as many connections to each node, at least one.
pub async fn callers(
    endpoints: Vec<String>,
    tls: Option<Tls>,
    invoices: Invoices,
    size: Size,
) -> Result<Vec<impl Caller>> {
    let mut connections = Vec::new();
    for _ in 0..size.connections.div_ceil(endpoints.len()) {
        let mut channels = Vec::new();
        for endpoint in &endpoints {
            channels.push(wire::channel(endpoint, tls.as_ref()).await?);
        }
        connections.push(channels);
    }
    let mut callers = Vec::new();
    for number in 0..size.callers {
        let channels = connections[number % connections.len()].clone();
        let mut turn = number;
        let mut next_node = move || {
            turn += 1;
            Leases::new(channels[turn % channels.len()].clone())
        };
        let holder = format!("bench-{number}");
        let invoice = invoices.invoice(number);
        let wait = invoices.wait();
        let mut session = Session::open(&mut next_node(), &holder, wire::TTL).await?;
        let mut opened = Instant::now();
        callers.push(async move || {
            if opened.elapsed() > SESSION_FOR {
                let mut leases = next_node();
                session.close(&mut leases).await?;
                session = Session::open(&mut leases, &holder, wire::TTL).await?;
                opened = Instant::now();
            }
            let acquire = session.acquire(&invoice, wait);
            let acquired = next_node().acquire_lease(acquire).await?.into_inner();
            let release = wire::release(&invoice, wire::token(acquired)?);
            let released = next_node().release_lease(release).await?.into_inner();
            ensure!(
                released.was_current,
                "the lease had ended before its release"
            );
            anyhow::Ok(Operation::Done(1))
        });
    }
    Ok(callers)
}
