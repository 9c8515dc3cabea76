//! The load of the fail-over measurement: callers that acquire and release new invoices, and keep
//! some leases until they were looked up. Every lease that was acknowledged must survive a change
//! of leader.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use billing_client::{AcquireOptions, Client, FencingToken, LeaseGuard, Session, SessionOptions};
use billing_proto::Failure;
use billing_testkit::harness::check_lease;
use parking_lot::{Mutex, MutexGuard};

use crate::load::{Caller, Load, Operation, Share, Size, Workload};

/// Longer than any fault: no lease may end by time here.
const TTL: Duration = Duration::from_secs(300);
/// A caller keeps every n-th lease until it was looked up.
const KEEP_EVERY: u64 = 10;
const KEPT_MAX: usize = 50;

/// Callers at work.
pub struct Callers {
    load: Load,
    log: SharedLog,
}

#[derive(Clone, Default)]
struct SharedLog(Arc<Mutex<Log>>);

#[derive(Default)]
struct Log {
    /// When each lease was granted, in order.
    granted: Vec<Instant>,
    acquired: u64,
    failed: u64,
    /// Leases that were acknowledged and not released, by caller.
    kept: HashMap<usize, Vec<LeaseGuard>>,
    /// From now on every lease is released at once.
    keep_none: bool,
}

/// Totals of all callers.
pub struct Done {
    pub acquired: u64,
    pub failed: u64,
}

impl SharedLog {
    fn lock(&self) -> MutexGuard<'_, Log> {
        self.0.lock()
    }
}

impl Callers {
    /// Starts `callers` that share `connections` clients.
    pub async fn start(
        endpoints: Vec<String>,
        callers: usize,
        connections: usize,
    ) -> Result<Callers> {
        let log = SharedLog::default();
        let acquires = LoggedAcquires {
            endpoints,
            log: log.clone(),
        };
        let size = Size::of(callers, connections);
        let load = Load::start(&acquires, size).await?;
        Ok(Callers { load, log })
    }

    /// Fails when an acquire was refused, or tokens did not grow.
    pub fn check_load(&mut self) -> Result<()> {
        self.load.check()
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

    pub async fn stop(self) -> Result<Done> {
        let kept = {
            let mut log = self.log.lock();
            log.keep_none = true;
            std::mem::take(&mut log.kept)
        };
        // While the load thread still runs the client behind these guards.
        drop(kept);
        self.load.stop().await?;
        let log = self.log.lock();
        Ok(Done {
            acquired: log.acquired,
            failed: log.failed,
        })
    }
}

/// Acquires of new invoices that note every grant.
#[derive(Clone)]
struct LoggedAcquires {
    endpoints: Vec<String>,
    log: SharedLog,
}

struct LoggedCaller {
    number: usize,
    acquires: u64,
    last_token: Option<FencingToken>,
    session: Session,
    log: SharedLog,
}

impl Workload for LoggedAcquires {
    type Caller = LoggedCaller;

    async fn open(&self, share: Share) -> Result<Vec<LoggedCaller>> {
        let mut sessions = Vec::new();
        for number in 0..share.connections {
            let client = Client::builder()
                .endpoints(self.endpoints.clone())
                .build()?;
            let options = SessionOptions::new(format!("failover-{number}"), TTL);
            sessions.push(client.open_session(options).await?);
        }
        let callers = share.callers.map(|number| LoggedCaller {
            number,
            acquires: 0,
            last_token: None,
            session: sessions[number % sessions.len()].clone(),
            log: self.log.clone(),
        });
        Ok(callers.collect())
    }
}

impl Caller for LoggedCaller {
    async fn operate(&mut self) -> Result<Operation> {
        let invoice = format!("failover-{}-{}", self.number, self.acquires);
        self.acquires += 1;
        let options = AcquireOptions::default();
        let lease = match self.session.acquire(&invoice, options).await {
            Ok(lease) => lease,
            // The invoice is new, so no other caller can hold it.
            Err(Failure::Rejected(rejection)) => bail!("{invoice} was refused: {rejection}"),
            Err(Failure::NotApplied(_) | Failure::Unknown(_)) => {
                self.log.lock().failed += 1;
                return Ok(Operation::Done(0));
            }
        };
        let token = lease.token();
        ensure!(
            self.last_token.is_none_or(|last| last < token),
            "caller {} was granted token {token} after {:?}",
            self.number,
            self.last_token
        );
        self.last_token = Some(token);
        let to_release = {
            let mut log = self.log.lock();
            log.acquired += 1;
            log.granted.push(Instant::now());
            let keep = !log.keep_none && self.acquires.is_multiple_of(KEEP_EVERY);
            let kept = log.kept.entry(self.number).or_default();
            if keep && kept.len() < KEPT_MAX {
                kept.push(lease);
                None
            } else {
                Some(lease)
            }
        };
        if let Some(lease) = to_release
            && lease.release().await.is_err()
        {
            self.log.lock().failed += 1;
        }
        Ok(Operation::Done(1))
    }
}
