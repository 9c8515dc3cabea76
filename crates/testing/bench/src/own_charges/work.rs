//! Decides which invoice each caller charges next, and checks that only new invoices are charged.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use anyhow::{Result, ensure};
use parking_lot::Mutex;

use super::chargers::{Charger, Way};
use super::invoice::{Invoice, scrambled};
use crate::load::{Caller, Load, Operation};
use crate::stats::Latencies;

/// The callers that fill a ledger.
const FILLING_CALLERS: usize = 256;
/// In a monthly run, one of this many calls meets a new invoice.
pub const CALLS_PER_NEW_INVOICE: u64 = 10;
/// A prime. Steps of this size reach each invoice once, in another order than the archive's.
const STRIDE: u64 = 1_000_003;

/// The invoices of one ledger, which are charged in the order of their numbers. Clones share them.
#[derive(Clone, Default)]
pub struct Invoices {
    /// The number of the next new invoice.
    next: Arc<AtomicU64>,
    /// Counts the calls, to give each an id.
    calls: Arc<AtomicU64>,
    /// Counts the invoices that [`Invoices::next_archived`] has returned.
    archived: Arc<AtomicU64>,
}

/// What callers do.
#[derive(Clone)]
pub enum Work {
    /// They charge new invoices until the ledger has this many.
    New { until: u64 },
    /// Most calls meet one of the first `paid` invoices.
    MonthlyRun {
        paid: u64,
        latencies: Arc<Mutex<LatenciesByKind>>,
    },
}

#[derive(Default)]
pub struct LatenciesByKind {
    pub new: Latencies,
    pub paid: Latencies,
}

impl Invoices {
    /// The invoices of a ledger that has the first `paid` already.
    pub fn after(paid: u64) -> Invoices {
        Invoices {
            next: Arc::new(AtomicU64::new(paid)),
            ..Invoices::default()
        }
    }

    /// How many are paid, while no caller is at work.
    pub fn paid(&self) -> u64 {
        self.next.load(Ordering::Relaxed)
    }

    /// The next `count` new invoices. The caller must charge them.
    pub fn next_new(&self, count: u64) -> Vec<Invoice> {
        let first = self.next.fetch_add(count, Ordering::Relaxed);
        (first..first + count).map(Invoice::numbered).collect()
    }

    /// `count` invoices of the older half of the first `paid`. None comes again before all have
    /// come, because a call may bring its invoice back into a node's memory.
    pub fn next_archived(&self, count: u64, paid: u64) -> Vec<Invoice> {
        let first = self.archived.fetch_add(count, Ordering::Relaxed);
        (first..first + count)
            .map(|nth| Invoice::numbered(nth * STRIDE % paid.div_ceil(2)))
            .collect()
    }

    /// Charges new invoices until `until` are paid.
    pub async fn fill(&self, way: Way, endpoints: Vec<String>, until: u64) -> Result<()> {
        let work = Work::New { until };
        let invoices = self.clone();
        let open = move || invoices.callers(way, endpoints, FILLING_CALLERS, work);
        Load::start(open).await?.until_done().await
    }

    pub async fn callers(
        self,
        way: Way,
        endpoints: Vec<String>,
        count: usize,
        work: Work,
    ) -> Result<Vec<impl Caller>> {
        let mut callers = Vec::new();
        for mut charger in Charger::connect(way, &endpoints, count).await? {
            let invoices = self.clone();
            let work = work.clone();
            callers.push(async move || invoices.call(&mut charger, &work).await);
        }
        Ok(callers)
    }

    async fn call(&self, charger: &mut Charger, work: &Work) -> Result<Operation> {
        let call = self.calls.fetch_add(1, Ordering::Relaxed);
        let (number, is_new) = match work {
            Work::New { until } => match self.take_new(*until) {
                Some(number) => (number, true),
                None => return Ok(Operation::NothingLeft),
            },
            Work::MonthlyRun { .. } if call.is_multiple_of(CALLS_PER_NEW_INVOICE) => {
                (self.next.fetch_add(1, Ordering::Relaxed), true)
            }
            Work::MonthlyRun { paid, .. } => (scrambled(call) % paid, false),
        };
        let began = Instant::now();
        let was_charged = charger.charge(&Invoice::numbered(number), call).await?;
        ensure!(
            was_charged == is_new,
            "invoice {number}: new is {is_new}, and charged is {was_charged}"
        );
        if let Work::MonthlyRun { latencies, .. } = work {
            let mut latencies = latencies.lock();
            if is_new {
                latencies.new.record(began.elapsed());
            } else {
                latencies.paid.record(began.elapsed());
            }
        }
        Ok(Operation::Done(1))
    }

    fn take_new(&self, until: u64) -> Option<u64> {
        let following = |next| (next < until).then_some(next + 1);
        self.next
            .try_update(Ordering::Relaxed, Ordering::Relaxed, following)
            .ok()
    }
}
