//! A burst: many charges that one instance starts at once, and how the suite judges them.

use anyhow::{Result, ensure};
use billing_client::Client;
use billing_testkit::harness::own_charges::TOTAL_MINOR;
use futures::{StreamExt, TryStreamExt, stream};

use crate::adapters::Adapter;
use crate::provider::Provider;

const CHARGES: usize = 1_000;
/// The shell's adapter starts a process, and so a client, for each charge.
const PROCESSES: usize = 50;
/// A charge needs two Begins and a report, and the look-up's answer, which is not counted. A client
/// may add a copy for ten answers, and two a second.
const REQUESTS_PER_TEN_CHARGES_MAX: usize = 38;
/// The copies that a new client may send at once.
const FIRST_COPIES: usize = 10;
/// The default of the clients' option `max_sends`.
pub const SENDS_MAX: usize = 64;
const READS_AT_ONCE: usize = 64;

pub struct Burst {
    prefix: String,
    pub charges: usize,
    clients: usize,
}

impl Burst {
    /// The ids of its invoices begin with `prefix`.
    pub fn new(adapter: Adapter<'_>, prefix: &str) -> Burst {
        let (charges, clients) = match adapter {
            Adapter::Client("shell") => (PROCESSES, PROCESSES),
            _ => (CHARGES, 1),
        };
        Burst {
            prefix: prefix.to_owned(),
            charges,
            clients,
        }
    }

    /// Returns the adapter's command.
    pub fn command(&self) -> String {
        format!("burst {} {} {TOTAL_MINOR}", self.prefix, self.charges)
    }

    /// Fails if the nodes have got more Begins and reports than the budget of copies allows.
    pub fn check_requests(&self, requests: usize) -> Result<()> {
        let needed = 3 * self.charges;
        let max = self.charges * REQUESTS_PER_TEN_CHARGES_MAX / 10 + self.clients * FIRST_COPIES;
        ensure!(
            (needed..=max).contains(&requests),
            "the nodes have got {requests} requests, and not {needed} to {max}"
        );
        Ok(())
    }

    pub fn invoice_ids(&self) -> Vec<String> {
        (0..self.charges)
            .map(|number| format!("{}-{number}", self.prefix))
            .collect()
    }
}

/// Fails unless the provider has charged each customer the amount in `owed`, the ledger agrees, and
/// the ledger lists no invoice for a person.
pub async fn judge_each(
    ids: Vec<String>,
    owed: &[i64],
    provider: &Provider,
    ledger: &Client,
) -> Result<()> {
    let judge_one = async |id: String| {
        let taken = provider.state().books.amounts(&id);
        ensure!(taken == owed, "the provider has taken {taken:?} for {id}");
        let invoice = ledger.get_own_invoice(&id).await?;
        ensure!(
            invoice.paid_minor == taken.iter().sum::<i64>(),
            "the provider has taken {taken:?}, but the ledger has {invoice:?}"
        );
        ensure!(!invoice.needs_person, "a person is needed: {invoice:?}");
        Ok(())
    };
    stream::iter(ids)
        .map(judge_one)
        .buffer_unordered(READS_AT_ONCE)
        .try_collect()
        .await
}
