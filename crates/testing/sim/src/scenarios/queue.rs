//! Builds a queue of waiters for one lease, and checks that all are granted in order and in time.
//! Reports `waiters_in_order` or `expiry_in_time`.

use std::mem::forget;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::AcquireOptions;
use billing_core::FencingToken;
use billing_server::node::{Consistency, Node};
use futures::FutureExt;
use tokio::sync::oneshot;

use super::steps::insist;
use crate::properties::broken;
use crate::world::World;

/// How long a waiter waits.
const WAIT: Duration = Duration::from_secs(120);
/// A waiter releases the lease at once, so this is only a limit.
const TTL: Duration = Duration::from_secs(10);

type Granted = Result<(u64, Duration), String>;

/// Waiters for one invoice, in the order in which they came.
pub struct Queue {
    invoice: &'static str,
    held_at: Duration,
    ttl: Duration,
    waiting: Vec<oneshot::Receiver<Granted>>,
}

/// Counts the waiters for all leases in the node's own state. Zero if the read fails.
pub fn waiters(node: &Node) -> u64 {
    // A stale read completes at once.
    match node
        .read(Consistency::Stale, |ledger| ledger.waiters_count())
        .now_or_never()
    {
        Some(Ok((count, _))) => count,
        _ => 0,
    }
}

/// Counts the waiters that the leader has applied. `None`: no node leads.
pub fn leader_waiters(world: &World) -> Option<u64> {
    let leader = world.hosts[&world.current_leader()?].node()?;
    Some(waiters(&leader))
}

/// Acquires the lease for `ttl`, with retries, and returns its token. The holder neither renews nor
/// releases it.
pub fn hold_silently(world: &mut World, invoice: String, ttl: Duration) -> Result<FencingToken> {
    insist(world, "hold a lease", async move |client| {
        let options = AcquireOptions::default().ttl(ttl);
        let guard = client.acquire(&invoice, "silent", options).await?;
        let token = guard.token();
        forget(guard);
        Ok(token)
    })
}

impl Queue {
    /// Grants the lease for `ttl` to a client that never releases it, and then queues `count`
    /// others. There must be no other waiters. Each waiter releases the lease as soon as it gets
    /// it. Fails if `ttl` passes before all are queued.
    pub fn form(
        world: &mut World,
        invoice: &'static str,
        ttl: Duration,
        count: u64,
    ) -> Result<Queue> {
        hold_silently(world, invoice.to_owned(), ttl)?;
        let held_at = world.elapsed();
        let mut waiting = Vec::new();
        for number in 1..=count {
            let record = world.record.clone();
            waiting.push(world.start_as_operator(async move |client| {
                let holder = format!("waiter-{number}");
                let options = AcquireOptions::wait(WAIT).ttl(TTL);
                let acquired = client.acquire(invoice, &holder, options).await;
                let guard = acquired.map_err(|failure| failure.to_string())?;
                let granted = (guard.token().0, record.now());
                // The result of the release does not matter.
                let _ = guard.release().await;
                Ok(granted)
            })?);
            world.wait_until("a waiter is in the queue", |world| {
                leader_waiters(world) >= Some(number)
            })?;
        }
        ensure!(
            world.elapsed() < held_at + ttl,
            "the queue took too long to form"
        );
        Ok(Queue {
            invoice,
            held_at,
            ttl,
            waiting,
        })
    }

    /// Whether the first lease has not expired yet, so that no waiter can be granted.
    pub fn stands(&self, world: &World) -> bool {
        world.elapsed() < self.held_at + self.ttl
    }

    /// Waits until every waiter has got the lease. Fails unless they got it in order, and the first
    /// one within `patience` after the first lease's TTL. `patience` must allow for changes of
    /// leader, during which ClusterTime stands still.
    pub fn served(self, world: &mut World, patience: Duration) -> Result<()> {
        let mut granted = Vec::new();
        for waiter in self.waiting {
            let answer = world
                .done_within(2 * WAIT, "a waiter is granted", waiter)?
                .map_err(|why| broken("waiters_in_order", Some(self.invoice), why));
            granted.push(answer?);
        }
        if !granted.is_sorted() {
            let what = format!("granted as {granted:?}");
            return Err(broken("waiters_in_order", Some(self.invoice), what));
        }
        let first = granted.first().map_or(Duration::ZERO, |(_, at)| *at);
        let late = first.saturating_sub(self.held_at + self.ttl);
        if late > patience {
            let what = format!("it ended {late:?} after its deadline");
            return Err(broken("expiry_in_time", Some(self.invoice), what));
        }
        Ok(())
    }
}
