//! Clients *act* on a lease (use it) for as long as the cluster's answers say that they hold it,
//! while a rival waits for it. They rely on the time left in a read, on a grant that comes late,
//! and on a guard that has reported no loss. `one_holder` and `holder_learns_of_end` check them.
//!
//! `hold_silently` takes a lease, and neither renews nor releases it. `insist` retries a request
//! until it succeeds or time runs out. `broken` reports a violated property, and `missed` turns a
//! failed wait into such a report.

use std::time::Duration;

use anyhow::{Context, Result};
use billing_client::{AcquireOptions, Client, Loss, SessionOptions, v1};
use billing_env::BootTime;
use billing_proto::v1::invoice_service_client::InvoiceServiceClient;
use billing_proto::v1::lease_service_client::LeaseServiceClient;
use tokio::sync::oneshot;
use tonic::Status;
use tonic::transport::Channel;

use super::queue::{hold_silently, leader_waiters};
use super::raw;
use super::steps::{all_but, finish_run, insist, pick, release};
use crate::machines::node_name;
use crate::properties::{broken, missed};
use crate::record::RunRecord;
use crate::world::World;

const SECOND: Duration = Duration::from_secs(1);
const WAIT: Duration = Duration::from_secs(60);
/// The leader ticks after a tenth of it, which is far more than a client's margin.
const LONG_TTL: Duration = Duration::from_secs(10);
const READ_EVERY: Duration = Duration::from_millis(50);

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    believe_reads(world)?;
    believe_a_batch(world)?;
    believe_a_stopped_follower(world)?;
    believe_a_guard(world)?;
    finish_run(world)
}

/// Asks for the lease until it is granted, and acts once.
fn start_rival(world: &World, invoice: &'static str) -> Result<oneshot::Receiver<()>> {
    let record = world.record.clone();
    world.start_as_operator(async move |client| {
        // It does not wait in the queue, which would make the leader tick more often.
        let options = AcquireOptions::default();
        loop {
            if let Ok(guard) = client.acquire(invoice, "rival", options).await {
                return record.act(invoice, guard.token().0, "rival");
            }
            client.env().clock.sleep(READ_EVERY).await;
        }
    })
}

/// The holder reads its lease in every way, and acts until the latest end that a read has named.
fn believe_reads(world: &mut World) -> Result<()> {
    const INVOICE: &str = "read";
    let token = hold_silently(world, INVOICE.to_owned(), LONG_TTL)?.0;
    let node = pick(world, &world.node_ids())?;
    let record = world.record.clone();
    let stale_ok = world.random.below(2) == 0;
    let holder = world.start_as_operator(async move |client| {
        let clock = &client.env().clock;
        let mut believed = BootTime::default();
        let reads_until = clock.boottime() + LONG_TTL / 3;
        while clock.boottime() < reads_until {
            let sent_at = clock.boottime();
            let read = async |channel| longest_time_left(channel, INVOICE, stale_ok).await;
            if let Some(Ok(left)) = raw::once(client.env(), node, SECOND, read).await {
                let usable = left.mul_f64(0.98).saturating_sub(SECOND / 10);
                believed = believed.max(sent_at + usable);
            }
            clock.sleep(READ_EVERY).await;
        }
        clock.sleep(believed.since(clock.boottime())).await;
        record.act(INVOICE, token, "reader");
        believed > reads_until + LONG_TTL / 2
    })?;
    world.run_for(LONG_TTL - SECOND)?;
    let rival = start_rival(world, INVOICE)?;
    world.done("the rival is granted the lease", rival)?;
    let is_useful = world.done("the reader stops", holder)?;
    anyhow::ensure!(is_useful, "the reads named far too little time");
    Ok(())
}

async fn longest_time_left(
    channel: Channel,
    invoice: &str,
    stale_ok: bool,
) -> Result<Duration, Status> {
    let mut leases = LeaseServiceClient::new(channel.clone());
    let invoice_id = invoice.to_owned();
    let get = v1::GetLeaseRequest {
        invoice_id: invoice_id.clone(),
        stale_ok,
    };
    let list = v1::ListLeasesRequest {
        stale_ok,
        ..Default::default()
    };
    let view = v1::GetInvoiceRequest {
        invoice_id,
        stale_ok,
    };
    let mut read = leases.list_leases(list).await?.into_inner().leases;
    read.extend(leases.get_lease(get).await?.into_inner().lease);
    let view = InvoiceServiceClient::new(channel).get_invoice(view).await?;
    read.extend(view.into_inner().lease);
    let left_ms = read.iter().map(|lease| lease.expires_in_ms).max();
    Ok(Duration::from_millis(left_ms.unwrap_or(0)))
}

/// Sends one AcquireLeases, and acts on each lease that the response reports as granted.
async fn act_on_grants(
    client: Client,
    node: u64,
    items: Vec<v1::AcquireLeaseRequest>,
    record: RunRecord,
) -> Option<usize> {
    let send = async |channel| {
        let request = v1::AcquireLeasesRequest { items };
        LeaseServiceClient::new(channel)
            .acquire_leases(request)
            .await
    };
    let response = raw::once(client.env(), node, WAIT, send).await?.ok()?;
    let mut acts = 0;
    for item in response.into_inner().items {
        if let Some(v1::acquire_leases_response::item::Result::Granted(granted)) = item.result {
            let lease = granted.lease?;
            record.act(&lease.invoice_id, lease.token, "batch");
            acts += 1;
        }
    }
    Some(acts)
}

/// One item of a batch is granted at once, and expires while the other one waits.
fn believe_a_batch(world: &mut World) -> Result<()> {
    hold_silently(world, "late".to_owned(), 4 * SECOND)?;
    let items = Vec::from(["early", "late"].map(|id| raw::plain_request(world, id, SECOND, WAIT)));
    let node = pick(world, &world.node_ids())?;
    let record = world.record.clone();
    let batch =
        world.start_as_operator(move |client| act_on_grants(client, node, items, record))?;
    world.wait_until("an item waits", |world| leader_waiters(world) == Some(1))?;
    let rival = start_rival(world, "early")?;
    world.done("the rival is granted the lease", rival)?;
    let acts = world.done("the batch is answered", batch)?;
    world.check_properties()?;
    anyhow::ensure!(acts == Some(1), "{acts:?} items were granted");
    Ok(())
}

/// A waiter's node is stopped while the lease is granted to the waiter, expires, and goes to the
/// rival.
fn believe_a_stopped_follower(world: &mut World) -> Result<()> {
    const INVOICE: &str = "stopped";
    let leader = world.wait_for_leader(&world.node_ids())?;
    let follower = pick(world, &all_but(world, &[leader]))?;
    let token = hold_silently(world, INVOICE.to_owned(), LONG_TTL)?;
    let request = raw::plain_request(world, INVOICE, 2 * SECOND, WAIT);
    let record = world.record.clone();
    let waiter = world.start_as_operator(async move |client| {
        let send = async |channel| raw::acquire(channel, request).await;
        if let Some(Ok(token)) = raw::once(client.env(), follower, WAIT, send).await {
            record.act(INVOICE, token, "waiter");
        }
    })?;
    world.wait_until("it waits", |world| leader_waiters(world) == Some(1))?;
    world.run_for(SECOND / 10)?;
    world.stop_machine(&node_name(follower), false);
    release(world, INVOICE, token.0)?;
    let rival = start_rival(world, INVOICE)?;
    world.done("the rival is granted the lease", rival)?;
    world.resume_machine(&node_name(follower));
    world.done("the waiter is answered", waiter)
}

/// An operator ends the lease of a session that goes on.
fn believe_a_guard(world: &mut World) -> Result<()> {
    const INVOICE: &str = "forced";
    const PROPERTY: &str = "holder_learns_of_end";
    let ttl = world.random.between_ms(2_000, 6_000);
    let holder = world.start_as_operator(async move |client| {
        let session = client
            .open_session(SessionOptions::new("holder", ttl))
            .await
            .ok()?;
        let guard = session.acquire(INVOICE, AcquireOptions::default()).await;
        Some(guard.ok()?.lost().await)
    })?;
    let held_for = SECOND + world.random.between_ms(0, 2_000);
    world.run_for(held_for)?;
    let forced = insist(world, "end the lease", async |client| {
        client.force_release(INVOICE, "take over").await
    })?;
    anyhow::ensure!(forced.was_leased, "the holder had no lease");
    let loss = world.done_within(ttl / 3, "the holder learns of it", holder);
    match loss
        .map_err(|error| missed(PROPERTY, error))?
        .context("no lease")?
    {
        Loss::Ended(_) => Ok(()),
        loss @ (Loss::Expired | Loss::GivenUp) => {
            Err(broken(PROPERTY, Some(INVOICE), loss.to_string()))
        }
    }
}
