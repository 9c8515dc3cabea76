//! Cancels the provider objects, such as PaymentIntents, that the ledger no longer needs, so that
//! no customer can complete them. The lease only keeps workers from repeating each other's
//! requests: no safety rests on it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use billing_client::{AcquireOptions, Client, Failure, v1};
use billing_env::{MonoTime, doubled};
use billing_gate::{Closed, Gate};
use futures::{StreamExt, TryStreamExt};
use tokio::sync::Mutex;

use crate::admission::{Barred, barred};

const LEASE_ID: &str = "billing-worker:close-objects";
const POLL_EVERY: Duration = Duration::from_secs(1);
/// The objects behind these wait until earlier ones are closed.
const LISTED_MAX: usize = 10_000;
const OBJECTS_PER_LEASE: usize = 100;
const CLOSED_AT_ONCE: usize = 4;
/// The waits for an object that cannot be cancelled yet. A debit runs for days, and Stripe limits
/// the reads of an account.
const WAIT_FIRST: Duration = Duration::from_secs(2);
const WAIT_MAX: Duration = Duration::from_hours(1);

/// Closes the objects of one provider account.
pub struct Closer {
    client: Client,
    gate: Arc<Gate>,
    holder: String,
    lease_ttl: Duration,
    /// By invoice and object: the failed tries, and the time of the next. Locked during a round.
    waits: Mutex<BTreeMap<(String, String), (u32, MonoTime)>>,
    has_worked: AtomicBool,
}

fn key(object: &v1::ObjectToClose) -> (String, String) {
    (object.invoice_id.clone(), object.provider_object.clone())
}

impl Closer {
    pub fn new(client: Client, gate: Arc<Gate>, holder: String, lease_ttl: Duration) -> Closer {
        Closer {
            client,
            gate,
            holder,
            lease_ttl,
            waits: Mutex::default(),
            has_worked: AtomicBool::new(false),
        }
    }

    /// Keeps cancelling the provider objects that the ledger lists as no longer needed. Never
    /// returns.
    pub async fn run(&self) -> Infallible {
        loop {
            self.client.env().clock.sleep(POLL_EVERY).await;
            if let Err(failure) = self.round().await {
                tracing::info!(%failure, "cannot close provider objects now");
            }
        }
    }

    /// Cancels the objects that are due for a try, and then returns whether nothing has happened
    /// since the last call: no object was closed, and none had its first try. Otherwise a run must
    /// not end yet, because the invoice of a closed object may be due.
    pub async fn is_done(&self) -> Result<bool, Failure> {
        self.round().await?;
        Ok(!self.has_worked.swap(false, Ordering::Relaxed))
    }

    /// Tries to cancel up to `OBJECTS_PER_LEASE` objects, under the lease on `LEASE_ID`. Does
    /// nothing while the cluster does not allow charges.
    async fn round(&self) -> Result<(), Failure> {
        let client = &self.client;
        let clock = &self.client.env().clock;
        let mut waits = self.waits.lock().await;
        if self.due_objects(&mut waits).await?.is_empty() {
            return Ok(());
        }
        let barred = barred(client, self.gate.is_live()).await?;
        if barred.is_some_and(|barred| barred != Barred::TestOnLiveLedger) {
            return Ok(());
        }
        let terms = AcquireOptions::wait(self.lease_ttl).ttl(self.lease_ttl);
        let lease = client.acquire(LEASE_ID, &self.holder, terms).await?;
        // The previous holder may have closed them.
        let objects = self.due_objects(&mut waits).await?;
        self.has_worked
            .fetch_or(objects.is_empty(), Ordering::Relaxed);
        let objects = objects.into_iter().take_while(|_| lease.is_valid());
        let close = |object| async move {
            let closed = self.gate.close_object(client, &object).await;
            (key(&object), closed)
        };
        let mut answers = futures::stream::iter(objects)
            .map(close)
            .buffered(CLOSED_AT_ONCE);
        while let Some((key, answer)) = answers.next().await {
            let (invoice, object) = &key;
            let tries = waits.get(&key).map_or(0, |(tries, _)| *tries);
            let is_closed = matches!(answer, Ok(Closed::Cancelled | Closed::Paid));
            self.has_worked
                .fetch_or(tries == 0 || is_closed, Ordering::Relaxed);
            match answer {
                Ok(Closed::Cancelled) => {
                    tracing::info!(invoice, object, "the payment was cancelled at the provider");
                }
                Ok(Closed::Paid) => {
                    tracing::warn!(invoice, object, "too late to cancel: it is paid")
                }
                Ok(Closed::NotYet(why)) => {
                    tracing::warn!(invoice, object, why, "not cancelled yet")
                }
                other => tracing::warn!(invoice, object, ?other, "not cancelled yet"),
            }
            // The next listing removes the wait of an object that is closed.
            let next_at = clock.monotonic() + doubled(WAIT_FIRST, tries, WAIT_MAX);
            waits.insert(key, (tries.saturating_add(1), next_at));
        }
        drop(answers);
        lease.release().await.map(drop)
    }

    /// The objects to try now, new ones first. Forgets the waits of those that are not listed.
    async fn due_objects(
        &self,
        waits: &mut BTreeMap<(String, String), (u32, MonoTime)>,
    ) -> Result<Vec<v1::ObjectToClose>, Failure> {
        let listed = self
            .client
            .objects_to_close(Some(&self.gate.provider_account()));
        let mut objects: Vec<_> = listed.take(LISTED_MAX).try_collect().await?;
        *waits = objects
            .iter()
            .filter_map(|object| waits.remove_entry(&key(object)))
            .collect();
        let now = self.client.env().clock.monotonic();
        objects.retain(|object| waits.get(&key(object)).is_none_or(|(_, at)| *at <= now));
        objects.sort_by_cached_key(|object| waits.contains_key(&key(object)));
        objects.truncate(OBJECTS_PER_LEASE);
        Ok(objects)
    }
}
