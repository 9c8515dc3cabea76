//! Waits for a condition, up to a time limit.

use std::time::Duration;

use anyhow::{Result, bail};

/// Time-out of a wait in tests, demo and benchmarks. An idle machine needs a tenth of it.
pub const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls `find` until it returns a value. Fails with the first error of `find`, or after `within`
/// with an error that names `what`.
pub async fn wait_for<T>(
    what: &str,
    within: Duration,
    mut find: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let deadline = tokio::time::Instant::now() + within;
    loop {
        if let Some(found) = find().await? {
            return Ok(found);
        }
        if tokio::time::Instant::now() >= deadline {
            bail!("time-out after {within:?} while waiting until {what}");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Polls `holds` until it returns true. Fails like [`wait_for`].
pub async fn wait_until(
    what: &str,
    within: Duration,
    mut holds: impl AsyncFnMut() -> Result<bool>,
) -> Result<()> {
    wait_for(what, within, async || Ok(holds().await?.then_some(()))).await
}
