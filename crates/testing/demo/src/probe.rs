//! Measures for how long no client could get a lease: it acquires and releases one again and again.
//! The leases are on ids without an invoice, so no record of them stays.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use billing_client::{AcquireOptions, Client};
use tokio::task::JoinHandle;

/// Pause between two tries. The measured gap is at most this much too long.
const PAUSE: Duration = Duration::from_millis(10);
/// A try that hangs on a dead leader ends after this, and the next one goes to another node.
const TRY_FOR: Duration = Duration::from_millis(250);
const TTL: Duration = Duration::from_secs(1);

/// A running probe. It stops when dropped.
pub struct Probe {
    successes: Arc<Mutex<Vec<(Instant, Instant)>>>,
    task: JoinHandle<()>,
}

impl Probe {
    /// Starts to acquire and release through `endpoints`.
    pub fn start(endpoints: &[String]) -> Result<Probe> {
        let client = Client::builder()
            .endpoints(endpoints)
            .deadline(TRY_FOR)
            .attempt(TRY_FOR)
            .connect_timeout(TRY_FOR)
            .build()?;
        let successes = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&successes);
        let options = AcquireOptions::default().ttl(TTL);
        let task = tokio::spawn(async move {
            for number in 0..u64::MAX {
                let begun = Instant::now();
                let invoice = format!("failover-probe-{number}");
                if let Ok(lease) = client.acquire(&invoice, "failover-probe", options).await {
                    if let Ok(mut seen) = seen.lock() {
                        seen.push((begun, Instant::now()));
                    }
                    // When the release fails, the lease ends by its TTL.
                    let _ = lease.release().await;
                }
                tokio::time::sleep(PAUSE).await;
            }
        });
        Ok(Probe { successes, task })
    }

    /// Time from `since` to the first grant of a lease that was requested after `since`. Waits for
    /// one at most `at_most`.
    pub async fn gap(&self, since: Instant, at_most: Duration) -> Result<Duration> {
        let deadline = Instant::now() + at_most;
        loop {
            let first = self.successes.lock().ok().and_then(|seen| {
                seen.iter()
                    .find(|(begun, _)| *begun >= since)
                    .map(|(_, granted)| *granted)
            });
            if let Some(granted) = first {
                return Ok(granted - since);
            }
            if Instant::now() >= deadline {
                bail!("no lease was granted for {at_most:?} after the leader was killed");
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.task.abort();
    }
}
