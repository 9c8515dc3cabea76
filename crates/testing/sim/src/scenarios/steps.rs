//! Steps that several scenarios share: requests of operators and clients, repeated until they
//! succeed.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_client::{AcquireOptions, Client, Failure, v1};
use billing_core::{FencingToken, IdempotencyKey, InvoiceId};
use billing_server::node::Role;
use tokio::sync::oneshot;

use crate::machines::node::peer;
use crate::machines::node_name;
use crate::profile::{CUSTOMERS, draw_customer};
use crate::properties::every_invoice_ends::is_under_way;
use crate::random::SeededRandom;
use crate::record::{Acknowledgement, RunRecord};
use crate::world::World;

const RETRY: Duration = Duration::from_millis(200);
/// A node that must exit does so within this time.
const END_PATIENCE: Duration = Duration::from_secs(60);
/// An invoice may take this long to end, because the back-off of an attempt in doubt doubles.
const ENDING_PATIENCE: Duration = Duration::from_hours(2);
/// The longest duration of a charge that has just begun.
const REST_PATIENCE: Duration = Duration::from_secs(120);

/// Draws one element. Fails when there is none.
pub fn pick<T: Copy>(world: &World, among: &[T]) -> Result<T> {
    world.random.pick(among).context("nothing to choose from")
}

/// The ids of all nodes except `left_out`.
pub fn all_but(world: &World, left_out: &[u64]) -> Vec<u64> {
    world
        .hosts
        .keys()
        .copied()
        .filter(|id| !left_out.contains(id))
        .collect()
}

/// Runs a request on the operator's machine, and retries after every error, even a refusal.
/// Advances the simulation until the request succeeds or the wait times out.
pub fn insist<T: Send + 'static>(
    world: &mut World,
    what: &str,
    work: impl AsyncFn(Client) -> Result<T, Failure> + Send + 'static,
) -> Result<T> {
    world.run_as_operator(what, move |client| until_done(client, work))
}

/// Repeats the request until it succeeds. Retries after every error, even a refusal.
pub async fn until_done<T>(client: Client, work: impl AsyncFn(Client) -> Result<T, Failure>) -> T {
    loop {
        match work(client.clone()).await {
            Ok(done) => return done,
            Err(_) => client.env().clock.sleep(RETRY).await,
        }
    }
}

/// Builds an invoice in USD without a due date. `amount` is in cents.
pub fn bill(invoice: &str, customer: &str, amount: u64) -> v1::Invoice {
    v1::Invoice {
        invoice_id: invoice.to_owned(),
        customer_id: customer.to_owned(),
        amount_minor: i64::try_from(amount).unwrap_or(i64::MAX),
        currency: "USD".to_owned(),
        ..Default::default()
    }
}

/// Submits the invoices, with retries. Returns how many were new or unchanged. If all were, records
/// their acknowledgements for the checks.
pub async fn submit_until_done(client: Client, record: RunRecord, bills: Vec<v1::Invoice>) -> u64 {
    let submit = async |client: Client| client.submit_invoices(bills.clone(), |_| {}).await;
    let submitted = until_done(client, submit).await;
    let known = submitted.submitted + submitted.unchanged;
    if known == bills.len() as u64 {
        for bill in &bills {
            record.acknowledged(&bill.invoice_id, Acknowledgement::Submitted);
        }
    }
    known
}

/// Submits these invoices, and waits until that is done. Fails unless each was new or unchanged.
/// Does not add them to `World::invoices`.
pub fn submit_bills(world: &mut World, bills: Vec<v1::Invoice>) -> Result<()> {
    let record = world.record.clone();
    let count = bills.len() as u64;
    let known = world.run_as_operator("submit invoices", move |client| {
        submit_until_done(client, record, bills)
    })?;
    ensure!(known == count, "only {known} of {count} were submitted");
    Ok(())
}

/// Submits `count` more invoices `inv-N`, adds them to `World::invoices`, and waits until that is
/// done. Most of their customers can pay.
pub fn submit(world: &mut World, count: u64) -> Result<()> {
    let first = world.invoices.len() as u64 + 1;
    for number in first..first + count {
        world.invoices.insert(format!("inv-{number}"), 100 + number);
    }
    submit_numbers(world, first..first + count)
}

/// Submits the invoices of [`submit`] again, as after a restore. Known invoices do not change.
pub fn submit_again(world: &mut World) -> Result<()> {
    let numbers = 1..world.invoices.len() as u64 + 1;
    submit_numbers(world, numbers)
}

fn submit_numbers(world: &mut World, numbers: Range<u64>) -> Result<()> {
    let seed = world.seed;
    let bills = numbers.map(|number| {
        let invoice = format!("inv-{number}");
        // Always the same customer for an invoice.
        let random = SeededRandom::new(seed, &format!("customer of {invoice}"));
        bill(&invoice, draw_customer(&random), 100 + number)
    });
    submit_bills(world, bills.collect())
}

/// Submits an invoice of a customer with a valid card, and adds it to `World::invoices`. The
/// provider's faults may still decline it.
pub fn submit_payable(world: &mut World) -> Result<InvoiceId> {
    let number = world.invoices.len() as u64 + 1;
    let invoice = format!("inv-{number}");
    submit_bills(world, vec![bill(&invoice, CUSTOMERS[0].0, 100 + number)])?;
    let id = InvoiceId::new(&invoice)?;
    world.invoices.insert(invoice, 100 + number);
    Ok(id)
}

/// Submits invoices, waits for an open attempt, and lets the workers charge for up to `lasts_ms`.
/// If no attempt is open then, submits more invoices until one is.
pub fn leave_attempts_open(world: &mut World, invoices: u64, lasts_ms: u64) -> Result<()> {
    submit(world, invoices)?;
    world.wait_until("an attempt is open", |world| !open_keys(world).is_empty())?;
    world.run_between_ms(0, lasts_ms)?;
    while open_keys(world).is_empty() {
        // The earlier attempts have ended.
        submit(world, 1)?;
        world.run_for(Duration::from_millis(100))?;
    }
    Ok(())
}

/// The idempotency keys of all unresolved attempts, according to the audit log.
pub fn open_keys(world: &World) -> Vec<IdempotencyKey> {
    world
        .replay()
        .invoices()
        .values()
        .filter_map(|known| known.attempt.as_ref())
        .map(|attempt| attempt.key.clone())
        .collect()
}

/// The POST requests that reached the provider: when, and under which of the ledger's keys.
pub fn posts(world: &World) -> Vec<(Duration, IdempotencyKey)> {
    world
        .record
        .lines()
        .into_iter()
        .filter_map(|(at, line)| {
            let request = line.strip_prefix("provider hears POST")?;
            let (_, key) = request.split_once(" key=")?;
            // The gate adds a suffix to the key.
            let key = key.split([' ', ':']).next()?;
            Some((at, IdempotencyKey::parse(key).ok()?))
        })
        .collect()
}

/// Acquires and releases a lease `times` times, with retries. That adds log entries, and shows that
/// the cluster accepts writes.
pub fn writes(world: &mut World, times: u64) -> Result<()> {
    for _ in 0..times {
        insist(world, "write something", async |client| {
            let options = AcquireOptions::default().ttl(Duration::from_secs(5));
            let guard = client.acquire("something", "desk", options).await?;
            guard.release().await
        })?;
    }
    Ok(())
}

/// Releases the lease with this token, and retries until the call succeeds.
pub fn release(world: &mut World, invoice: &str, token: u64) -> Result<()> {
    let invoice = invoice.to_owned();
    insist(world, "release a lease", async move |client| {
        let released = client.release_lease(&invoice, FencingToken(token));
        released.await.map(drop)
    })
}

/// The greatest term of all running nodes. Fails if none runs.
pub fn highest_term(world: &World) -> Result<u64> {
    world
        .statuses()
        .into_values()
        .map(|status| status.term)
        .max()
        .context("no node says its term")
}

/// Tells the callers, the clients that compete for leases, to finish their current lease and stop.
pub fn rest_callers(world: &World) {
    for caller in world.callers.values() {
        caller.rest();
    }
}

/// Waits for a leader and stops the callers. Waits, up to [`ENDING_PATIENCE`], until every invoice
/// has ended or waits for a retry, and then until all nodes have applied the same log. Then makes
/// the final checks of the properties.
pub fn finish_run(world: &mut World) -> Result<()> {
    world.wait_for_leader(&world.node_ids())?;
    rest_callers(world);
    let deadline = world.elapsed() + ENDING_PATIENCE;
    // `every_invoice_ends` reports the invoices that have not ended in time.
    while world.elapsed() < deadline && !nothing_is_under_way(world) {
        world.run_for(Duration::from_millis(500))?;
    }
    // The calls, sessions and leases of the callers end.
    world.run_for(Duration::from_secs(12))?;
    wait_until_idle(world)?;
    world.check_final_state()
}

/// The workers' invoices that have not ended and do not wait for their next attempt.
pub fn under_way(world: &World) -> impl Iterator<Item = &String> {
    world
        .invoices
        .keys()
        .filter(|invoice| is_under_way(world.replay(), world.records(), invoice))
}

/// Whether every invoice of the workers has ended or waits for its next attempt.
pub fn nothing_is_under_way(world: &World) -> bool {
    under_way(world).next().is_none()
}

/// Waits until all nodes have applied the whole log while no invoice is being charged. After
/// [`REST_PATIENCE`] it stops waiting for the invoices, without an error.
pub fn wait_until_idle(world: &mut World) -> Result<()> {
    let deadline = world.elapsed() + REST_PATIENCE;
    loop {
        world.wait_until_applied()?;
        world.check_properties()?;
        // The properties report the invoices that are still being charged.
        if nothing_is_under_way(world) || world.elapsed() >= deadline {
            return Ok(());
        }
        world.run_for(Duration::from_millis(500))?;
    }
}

/// Repeats a change of the membership until the members are as wanted. Does not wait for it.
fn change<T>(
    world: &World,
    wanted: impl Fn(&[v1::Member]) -> bool + Send + 'static,
    work: impl AsyncFn(Client) -> Result<T, Failure> + Send + 'static,
) -> Result<oneshot::Receiver<()>> {
    world.start_as_operator(async move |client| {
        loop {
            // The list of members shows whether the change was made.
            let _ = work(client.clone()).await;
            if let Ok(status) = client.status().await
                && wanted(&status.members)
            {
                return;
            }
            client.env().clock.sleep(RETRY).await;
        }
    })
}

/// Cuts a node off from the other nodes. Clients still reach it.
pub fn cut_off_from_nodes(world: &mut World, id: u64) {
    for other in all_but(world, &[id]) {
        world.network().partition(node_name(id), node_name(other));
    }
    world.note(format_args!("node {id} is cut off from the other nodes"));
}

/// Sets how long a sync takes on every node.
pub fn set_sync_takes(world: &World, takes: Duration) {
    for host in world.hosts.values() {
        host.disk.set_sync_takes(takes);
    }
}

/// Asks the leader to transfer its leadership to any node. Does not wait, and ignores a refusal.
pub fn transfer_leadership(world: &World) -> Result<()> {
    drop(world.start_as_operator(async |client| client.transfer_leader(None).await.is_ok())?);
    Ok(())
}

/// Transfers the leadership to this node, and waits until it leads.
pub fn make_leader(world: &mut World, id: u64) -> Result<()> {
    insist(world, "transfer the leadership", async move |client| {
        client.transfer_leader(Some(id)).await
    })?;
    world.wait_until("it leads", |world| leads(world, id))
}

/// Whether the node reports itself as leader.
pub fn leads(world: &World, id: u64) -> bool {
    let status = world.status(id);
    status.is_some_and(|status| status.role == Role::Leader)
}

fn has(members: &[v1::Member], id: u64, voter: bool) -> bool {
    members
        .iter()
        .any(|member| member.node_id == id && (member.voter || !voter))
}

/// Starts adding the node as a learner. The receiver resolves once it is a member.
pub fn begin_add(world: &World, id: u64) -> Result<oneshot::Receiver<()>> {
    let peer = peer(id);
    change(
        world,
        move |members| has(members, id, false),
        async move |client| client.add_learner(id, &peer.client, &peer.raft).await,
    )
}

/// Starts promoting a learner to voter, in place of `replaces` if that is given. The receiver
/// resolves once the membership shows the change.
pub fn begin_promote(
    world: &World,
    id: u64,
    replaces: Option<u64>,
) -> Result<oneshot::Receiver<()>> {
    change(
        world,
        move |members| {
            has(members, id, true) && replaces.is_none_or(|old| !has(members, old, false))
        },
        async move |client| client.promote_member(id, replaces, true).await,
    )
}

/// Starts removing the node. The receiver resolves once it is no longer a member.
pub fn begin_remove(world: &World, id: u64) -> Result<oneshot::Receiver<()>> {
    change(
        world,
        move |members| !members.is_empty() && !has(members, id, false),
        async move |client| client.remove_member(id, true).await,
    )
}

/// Replaces a node that must not start again under its id by a new one with an empty disk, as
/// `billingd join` does: added as a learner, started, then made a voter.
pub fn rejoin(world: &mut World, lost: u64) -> Result<()> {
    let fresh = world.new_node_id();
    world.retire(lost);
    let job = begin_add(world, fresh)?;
    world.done("add a learner", job)?;
    world.add_node(fresh);
    world.note(format_args!("node {fresh} joins"));
    let job = begin_promote(world, fresh, Some(lost))?;
    world.done("promote a learner", job)
}

/// Waits until the node has exited by itself, and returns its message. Fails after `patience`.
pub fn wait_until_ended(world: &mut World, id: u64, patience: Duration) -> Result<String> {
    world.wait_until_within(patience, "the node ends by itself", |world| {
        world.hosts[&id].ended().is_some() && world.hosts[&id].node().is_none()
    })?;
    Ok(world.hosts[&id].ended().unwrap_or_default())
}

/// Waits until the node has exited by itself, and checks that its message contains `advice`.
pub fn wait_for_advice(world: &mut World, id: u64, advice: &str) -> Result<()> {
    let reason = wait_until_ended(world, id, END_PATIENCE)?;
    world.note(format_args!("node {id} ended: {reason}"));
    ensure!(
        reason.contains(advice),
        "node {id} ended without the advice {advice:?}: {reason}"
    );
    Ok(())
}
