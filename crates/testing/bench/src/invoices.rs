//! The invoices of a measurement: the benchmark submits some, and its callers lease others.

use std::{ops::Range, time::Duration};

use anyhow::Result;
use billing_client::v1;
use billing_testkit::harness::invoice;
use futures::future::try_join_all;

use crate::cluster::BenchCluster;

/// Concurrent submit calls.
const SUBMITTERS: u64 = 4;
/// The invoices of a small ledger.
pub const EARLY: u64 = 10_000;
/// The invoices of each of their customers.
pub const OF_EARLY_CUSTOMER: u64 = 10;

/// Submits the invoices with these numbers, and returns when all are in the ledger.
pub async fn submit(cluster: &BenchCluster, numbers: Range<u64>) -> Result<()> {
    let each = (numbers.end - numbers.start).div_ceil(SUBMITTERS);
    let shares = (0..SUBMITTERS).map(|share| {
        let first = numbers.start + share * each;
        let invoices = (first..numbers.end.min(first + each)).map(numbered_invoice);
        cluster.nodes.submit(invoices)
    });
    try_join_all(shares).await?;
    Ok(())
}

/// The id of the invoice with this number.
pub fn id(number: u64) -> String {
    format!("inv-{number:09}")
}

/// The customer of the invoice with this number. Those of the [`EARLY`] invoices have no others.
pub fn customer(number: u64) -> String {
    if number < EARLY {
        format!("customer-{}-early", number / OF_EARLY_CUSTOMER * 50)
    } else {
        format!("customer-{}", number % 50_000)
    }
}

fn numbered_invoice(number: u64) -> v1::Invoice {
    let amount = 1_000 + (number % 90_000) as i64;
    invoice(id(number), &customer(number), amount)
}

/// Which invoices the callers want.
#[derive(Clone, Copy, Debug)]
pub enum Invoices {
    /// Each caller has its own.
    Own,
    /// All callers want the same one, and wait in its queue for this long.
    Shared { wait: Duration },
}

impl Invoices {
    /// The id of the invoice that this caller leases.
    pub fn invoice(self, caller: usize) -> String {
        match self {
            Invoices::Own => format!("bench-{caller}"),
            Invoices::Shared { .. } => "bench-one".to_owned(),
        }
    }

    /// How long an acquire may wait in the lease's queue.
    pub fn wait(self) -> Duration {
        match self {
            Invoices::Own => Duration::ZERO,
            Invoices::Shared { wait } => wait,
        }
    }
}
