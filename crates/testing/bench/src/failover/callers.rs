//! The load of the fail-over measurement: callers that acquire and release new invoices, and keep
//! some leases until they were looked up. Every lease that was acknowledged must survive a change
//! of leader. etcd's callers create and delete new keys. They keep none, nor do those in Python.

use std::{
    collections::HashMap,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use billing_client::{AcquireOptions, Client, FencingToken, LeaseGuard, SessionOptions};
use billing_proto::Failure;
use billing_testkit::harness::check_lease;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::python::PythonCallers;
use crate::{
    load::{Caller, Load, Operation, Size},
    peers::etcd,
};

/// Longer than any fault: no lease may end by time here.
const TTL: Duration = Duration::from_secs(300);
/// A caller keeps every n-th lease until it was looked up.
const KEEP_EVERY: u64 = 10;
const KEPT_MAX: usize = 50;
/// Shorter pauses between grants are not told apart, which bounds the log of a long run.
const RESOLUTION: Duration = Duration::from_millis(5);
/// After this time a caller of etcd tries the next member. It is far below etcd's election
/// time-out, so that the gap measures the election.
const ETCD_CALL_TIMEOUT: Duration = Duration::from_millis(100);

/// Callers at work.
pub struct Callers {
    source: Source,
    log: SharedLog,
}

enum Source {
    Tasks(Load),
    Python(PythonCallers),
}

type SharedLog = Arc<Mutex<Log>>;

#[derive(Default)]
struct Log {
    /// When leases were granted, in order. Has both ends of each pause of [`RESOLUTION`] or more.
    granted: Vec<Instant>,
    acquired: u64,
    failed: u64,
    /// Leases that were acknowledged and not released, by caller.
    kept: HashMap<usize, Vec<LeaseGuard>>,
    /// From now on every lease is released at once.
    keep_none: bool,
}

impl Log {
    fn note_grant(&mut self, at: Instant) {
        self.acquired += 1;
        match &mut self.granted[..] {
            [.., before, last] if at - *before < RESOLUTION => *last = at,
            _ => self.granted.push(at),
        }
    }

    /// Keeps the lease until it is looked up, or gives it back if the caller must release it.
    fn keep(&mut self, caller: usize, lease: LeaseGuard) -> Option<LeaseGuard> {
        let kept = self.kept.entry(caller).or_default();
        if self.keep_none || kept.len() >= KEPT_MAX {
            return Some(lease);
        }
        kept.push(lease);
        None
    }
}

impl Callers {
    /// Starts callers that use billingd's Rust client.
    pub async fn of_billingd(endpoints: Vec<String>, size: Size) -> Result<Callers> {
        let log = SharedLog::default();
        let shared = log.clone();
        let load = Load::start(move || billingd_callers(endpoints, size, shared)).await?;
        let source = Source::Tasks(load);
        Ok(Callers { source, log })
    }

    /// Starts callers that use billingd's Python client, run by the interpreter `python`.
    pub fn of_python(python: &Path, endpoints: &[String], size: Size) -> Result<Callers> {
        let log = SharedLog::default();
        let shared = log.clone();
        let note = move |granted| {
            if granted {
                shared.lock().note_grant(Instant::now())
            } else {
                shared.lock().failed += 1
            }
        };
        let source = Source::Python(PythonCallers::start(python, endpoints, size.callers, note)?);
        Ok(Callers { source, log })
    }

    /// Starts callers that lock keys in etcd.
    pub async fn of_etcd(endpoints: Vec<String>, size: Size) -> Result<Callers> {
        let log = SharedLog::default();
        let shared = log.clone();
        let load = Load::start(move || etcd_callers(endpoints, size, shared)).await?;
        let source = Source::Tasks(load);
        Ok(Callers { source, log })
    }

    /// Fails when an acquire was refused, or tokens did not grow.
    pub fn check_load(&mut self) -> Result<()> {
        match &mut self.source {
            Source::Tasks(load) => load.check(),
            Source::Python(callers) => callers.check(),
        }
    }

    /// The longest time without a grant that ended in `from..=until`, or lasted beyond it. It may
    /// have begun before `from`.
    pub fn longest_pause(&self, from: Instant, until: Instant) -> Duration {
        let log = self.log.lock();
        let first = log.granted.partition_point(|at| *at < from);
        let mut last = match first.checked_sub(1) {
            Some(before) => log.granted[before],
            None => from,
        };
        let mut longest = Duration::ZERO;
        for at in log.granted[first..].iter().take_while(|at| **at <= until) {
            longest = longest.max(*at - last);
            last = *at;
        }
        longest.max(until - last.min(until))
    }

    /// Looks every kept lease up and releases it. Returns their number, and fails when one is
    /// missing.
    pub async fn check_leases(&self, client: &Client) -> Result<u64> {
        let kept = std::mem::take(&mut self.log.lock().kept);
        let mut checked = 0;
        for lease in kept.into_values().flatten() {
            check_lease(client, &lease).await?;
            lease
                .release()
                .await
                .context("a kept lease cannot be released")?;
            checked += 1;
        }
        Ok(checked)
    }

    /// Stops the callers. Returns how many leases were acquired, and how many calls failed.
    pub async fn stop(self) -> Result<(u64, u64)> {
        let kept = {
            let mut log = self.log.lock();
            log.keep_none = true;
            std::mem::take(&mut log.kept)
        };
        // While the load thread still runs the client behind these guards.
        drop(kept);
        match self.source {
            Source::Tasks(load) => load.stop().await?,
            Source::Python(callers) => callers.stop()?,
        }
        let log = self.log.lock();
        Ok((log.acquired, log.failed))
    }
}

/// Opens callers that acquire new invoices, and note every grant.
async fn billingd_callers(
    endpoints: Vec<String>,
    size: Size,
    log: SharedLog,
) -> Result<Vec<impl Caller>> {
    let mut sessions = Vec::new();
    for number in 0..size.connections {
        let client = Client::builder().endpoints(endpoints.clone()).build()?;
        let options = SessionOptions::new(format!("failover-{number}"), TTL);
        sessions.push(client.open_session(options).await?);
    }
    let mut callers = Vec::new();
    for number in 0..size.callers {
        let session = sessions[number % sessions.len()].clone();
        let log = log.clone();
        let mut acquires = 0_u64;
        let mut last_token = None::<FencingToken>;
        callers.push(async move || {
            let invoice = format!("failover-{number}-{acquires}");
            acquires += 1;
            let lease = match session.acquire(&invoice, AcquireOptions::default()).await {
                Ok(lease) => lease,
                // The invoice is new, so no other caller can hold it.
                Err(Failure::Rejected(rejection)) => bail!("{invoice} was refused: {rejection}"),
                Err(Failure::NotApplied(_) | Failure::Unknown(_)) => {
                    log.lock().failed += 1;
                    return Ok(Operation::Done(0));
                }
            };
            let token = lease.token();
            let last = last_token.replace(token);
            ensure!(
                last < Some(token),
                "caller {number} was granted token {token} after {last:?}"
            );
            log.lock().note_grant(Instant::now());
            let to_release = if acquires.is_multiple_of(KEEP_EVERY) {
                log.lock().keep(number, lease)
            } else {
                Some(lease)
            };
            if let Some(lease) = to_release
                && lease.release().await.is_err()
            {
                log.lock().failed += 1;
            }
            anyhow::Ok(Operation::Done(1))
        });
    }
    Ok(callers)
}

/// Opens callers that lock new keys in etcd, and note every grant. They share one connection to
/// each member, and begin with different members.
async fn etcd_callers(
    endpoints: Vec<String>,
    size: Size,
    log: SharedLog,
) -> Result<Vec<impl Caller>> {
    let mut channels = Vec::new();
    for endpoint in &endpoints {
        channels.push(etcd::connect(endpoint).await?);
    }
    let lease = etcd::grant_lease(&channels[0]).await?;
    let mut callers = Vec::new();
    for number in 0..size.callers {
        // The first one gets the next call.
        let mut members: Vec<_> = channels.iter().cloned().map(etcd::Keys::new).collect();
        members.rotate_left(number % channels.len());
        let mut acquires = 0_u64;
        let log = log.clone();
        callers.push(async move || {
            let key = format!("failover-{number}-{acquires}");
            acquires += 1;
            let member = &mut members[0];
            let create = etcd::create(member, key.as_bytes(), lease);
            if let Ok(Ok(created)) = timeout(ETCD_CALL_TIMEOUT, create).await {
                ensure!(created, "{key} existed already");
                log.lock().note_grant(Instant::now());
                let delete = etcd::delete(member, key.as_bytes());
                if let Ok(Ok(_)) = timeout(ETCD_CALL_TIMEOUT, delete).await {
                    return Ok(Operation::Done(1));
                }
            }
            log.lock().failed += 1;
            members.rotate_left(1);
            anyhow::Ok(Operation::Done(0))
        });
    }
    Ok(callers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_drops_dense_grants_and_keeps_both_ends_of_a_pause() {
        let mut log = Log::default();
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        for ms in [0, 1, 2, 3, 40, 41, 42] {
            log.note_grant(at(ms));
        }
        assert_eq!(log.granted, [0, 3, 40, 42].map(at));
        assert_eq!(log.acquired, 7);
    }
}
