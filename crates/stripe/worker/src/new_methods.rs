//! `--retry-new-method`: finds the declined invoices for which this worker would charge another
//! payment method now, and asks the ledger to restart them. Charges nothing, and the ledger decides
//! which invoices may be restarted. See docs/stripe/internals/providers.md#a-new-payment-method.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use billing_client::v1;
use billing_env::MonoTime;
use billing_gate::{NoDefaultMethod, Payer, PayerChoice, bill_of};
use billing_types::{Bill, InvoiceId};
use futures::StreamExt;
use tokio::sync::Mutex;

use crate::admission::barred;
use crate::charger::Charger;

/// The pause between two rounds. A round reads default methods, and may scan the ledger first.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// The shortest pause between two scans of the ledger and the rows.
const SCAN_PAUSE_MIN: Duration = Duration::from_secs(2);
/// The pause after a scan is this many times as long as the scan, so a large ledger gets few scans.
const SCAN_PAUSE_FACTOR: u32 = 10;
const SCAN_PAUSE_MAX: Duration = Duration::from_secs(600);
/// The invoices of one page, whose rows one query reads.
const PAGE_SIZE: u32 = 500;
/// The waits between two reads of a customer's default method are half the time since the decline,
/// within these bounds. That gives about 80 reads in 30 days, and Stripe allows 500 per payment.
const READ_WAIT_MIN: Duration = Duration::from_secs(5);
const READ_WAIT_MAX: Duration = Duration::from_hours(12);
const READS_AT_ONCE: usize = 4;

/// An invoice that awaits a new payment method.
struct Declined {
    bill: Bill,
    tried: Vec<String>,
    /// Unix seconds.
    declined_at: u64,
    /// The invoice has an application's charge request, so its customer's default method pays.
    has_order: bool,
}

/// A customer of the provider whose default method would pay some declined invoices.
#[derive(Default)]
struct WatchedCustomer {
    invoices: Vec<(Declined, Payer)>,
    /// When the worker has last read the default method, in Unix seconds.
    read_at: Option<u64>,
    /// The next round reads the default method without a wait.
    is_urgent: bool,
}

impl WatchedCustomer {
    /// Returns the Unix second from which the default method is read again.
    fn next_read_at(&self) -> u64 {
        let declines = self.invoices.iter().map(|(invoice, _)| invoice.declined_at);
        next_read_at(declines.max().unwrap_or(0), self.read_at)
    }
}

fn next_read_at(declined_at: u64, read_at: Option<u64>) -> u64 {
    let since = read_at.map_or(declined_at, |at| at.max(declined_at));
    let wait = Duration::from_secs((since - declined_at) / 2);
    since + wait.clamp(READ_WAIT_MIN, READ_WAIT_MAX).as_secs()
}

/// What the watch remembers between two rounds.
#[derive(Default)]
struct WatchState {
    /// By the provider's id. Has at most one entry for each invoice that the ledger lists.
    customers: BTreeMap<String, WatchedCustomer>,
    /// None: the next round scans.
    next_scan_at: Option<MonoTime>,
}

/// Watches the declined invoices that one worker could charge.
pub struct NewMethodWatch {
    charger: Charger,
    /// False: the gate has one test card for all customers, which replaces no method.
    has_payers: bool,
    /// The first round reads the default methods of all customers, because the run may end soon.
    reads_all_first: bool,
    state: Mutex<WatchState>,
    has_looked: AtomicBool,
    has_restarted: AtomicBool,
}

impl NewMethodWatch {
    pub fn new(charger: Charger, has_payers: bool, until_empty: bool) -> NewMethodWatch {
        NewMethodWatch {
            charger,
            has_payers,
            reads_all_first: until_empty,
            state: Mutex::default(),
            has_looked: AtomicBool::new(false),
            has_restarted: AtomicBool::new(false),
        }
    }

    /// Keeps restarting the invoices whose customers have a new method. Never returns.
    pub async fn run(&self) -> Infallible {
        loop {
            if let Err(error) = self.round().await {
                tracing::warn!("cannot look for new payment methods now: {error:#}");
            }
            self.has_looked.store(true, Ordering::Relaxed);
            self.charger.client.env().clock.sleep(ROUND_PAUSE).await;
        }
    }

    /// Whether the first round is over, and no invoice was restarted since the last call. Otherwise
    /// a run must not end yet.
    pub fn is_done(&self) -> bool {
        self.has_looked.load(Ordering::Relaxed)
            && !self.has_restarted.swap(false, Ordering::Relaxed)
    }

    async fn round(&self) -> Result<()> {
        let clock = &self.charger.client.env().clock;
        let mut state = self.state.lock().await;
        let began_at = clock.monotonic();
        if state.next_scan_at.is_none_or(|at| at <= began_at) {
            let scanned = self.scan(&mut state.customers).await;
            let pause = clock.monotonic().since(began_at) * SCAN_PAUSE_FACTOR;
            // A time-out says nothing about the size of the ledger.
            let pause = if scanned.is_ok() {
                pause.clamp(SCAN_PAUSE_MIN, SCAN_PAUSE_MAX)
            } else {
                SCAN_PAUSE_MIN
            };
            state.next_scan_at = Some(clock.monotonic() + pause);
            scanned?;
        }
        self.read_defaults(&mut state.customers).await
    }

    /// Reads the invoices that await a new method. Restarts an invoice if its row or the payers
    /// file names one, and fills `customers` with the invoices that follow a default method.
    async fn scan(&self, customers: &mut BTreeMap<String, WatchedCustomer>) -> Result<()> {
        let client = &self.charger.client;
        let mut found: BTreeMap<String, Vec<(Declined, Payer)>> = BTreeMap::new();
        let mut request = v1::ListCollectionRequest {
            awaits_new_method: true,
            page_size: PAGE_SIZE,
            ..Default::default()
        };
        loop {
            let page = client.list_collection(request.clone()).await?;
            let own = page.invoices.into_iter().filter(|state| self.is_own(state));
            let invoices = own.filter_map(declined).collect();
            for (invoice, payer) in self.with_payers(invoices).await? {
                if !payer.uses_default_method() {
                    self.restart_if_new(&invoice, &payer).await?;
                } else if let Some(customer) = payer.provider_customer.clone() {
                    found.entry(customer).or_default().push((invoice, payer));
                }
            }
            if page.next_page_token.is_empty() {
                break;
            }
            request.page_token = page.next_page_token;
        }
        customers.retain(|customer, _| found.contains_key(customer));
        for (customer, invoices) in found {
            customers.entry(customer).or_default().invoices = invoices;
        }
        Ok(())
    }

    /// Whether this worker could charge the invoice: it has the account of the declined attempt,
    /// and the invoice's source or none.
    fn is_own(&self, state: &v1::InvoiceBalance) -> bool {
        let account = self.charger.gate.provider_account();
        let terms = state.invoice.iter().flat_map(|read| &read.last_terms);
        let mut accounts = terms
            .map(|terms| v1::ProviderAccount::new(&terms.provider, &terms.account, terms.live));
        let has_payer_source = match &state.order {
            Some(_) => self.charger.gate.takes_orders(),
            None => self.charger.source_name().unwrap_or_default() == state.source,
        };
        has_payer_source && accounts.any(|declined_at| declined_at == account)
    }

    /// Returns each invoice with the payer that this worker would charge now, if it has one.
    async fn with_payers(&self, invoices: Vec<Declined>) -> Result<Vec<(Declined, Payer)>> {
        let of_rows = invoices.iter().filter(|invoice| !invoice.has_order);
        let bills: Vec<_> = of_rows.map(|invoice| &invoice.bill).collect();
        let rows = match &self.charger.check {
            Some(check) if !bills.is_empty() => Some(check.payers(&bills).await?),
            _ => None,
        };
        let with_payer = |invoice: Declined| {
            let payer = self.payer(&invoice, rows.as_ref())?;
            Some((invoice, payer))
        };
        Ok(invoices.into_iter().filter_map(with_payer).collect())
    }

    /// Chooses the payer as [`Charger::charge`] does. `rows` is None for a worker without a source.
    fn payer(
        &self,
        invoice: &Declined,
        rows: Option<&BTreeMap<InvoiceId, PayerChoice>>,
    ) -> Option<Payer> {
        let bill = &invoice.bill;
        if invoice.has_order {
            return Some(Payer {
                provider_customer: Some(bill.customer.to_string()),
                payment_method: String::new(),
            });
        }
        let choice = match rows {
            Some(rows) => rows.get(&bill.invoice)?,
            None => &PayerChoice::Configured,
        };
        match choice {
            PayerChoice::Given(payer) => Some(payer.clone()),
            PayerChoice::Configured if self.has_payers => self.charger.gate.payer(&bill.customer),
            PayerChoice::Configured | PayerChoice::Withheld(_) => None,
        }
    }

    /// Reads the default methods of the urgent customers, and of the one customer who is most
    /// overdue. The latter waits while the rate limit delays charges.
    async fn read_defaults(&self, customers: &mut BTreeMap<String, WatchedCustomer>) -> Result<()> {
        let gate = &self.charger.gate;
        let now = self.charger.client.env().clock.wall_ms() / 1_000;
        let updated = gate.take_updated_customers();
        let reads_all = self.reads_all_first && !self.has_looked.load(Ordering::Relaxed);
        for (id, customer) in customers.iter_mut() {
            if updated.contains(id) {
                tracing::info!(
                    customer = id,
                    "a customer was updated; reading the default method"
                );
                customer.is_urgent = true;
            }
            customer.is_urgent |= reads_all;
        }
        let next = customers
            .values_mut()
            .min_by_key(|customer| customer.next_read_at());
        if let Some(next) = next
            && next.next_read_at() <= now
            && gate.slowed().is_none()
        {
            next.is_urgent = true;
        }
        let urgent = customers.iter().filter(|(_, customer)| customer.is_urgent);
        let ids: Vec<_> = urgent.map(|(id, _)| id.clone()).collect();
        let read = |id: String| async move { (gate.default_method_of(&id).await, id) };
        let mut answers = futures::stream::iter(ids).map(read).buffered(READS_AT_ONCE);
        while let Some((answer, id)) = answers.next().await {
            let Some(customer) = customers.get_mut(&id) else {
                continue;
            };
            customer.read_at = Some(now);
            customer.is_urgent = false;
            match answer {
                Ok(default) => {
                    for (invoice, payer) in &customer.invoices {
                        let payer = payer.clone().or_default_method(&default);
                        self.restart_if_new(invoice, &payer).await?;
                    }
                }
                Err(NoDefaultMethod::Missing(_) | NoDefaultMethod::UnknownCustomer(_)) => {}
                Err(error) => {
                    tracing::warn!(customer = id, ?error, "cannot read the default method")
                }
            }
        }
        Ok(())
    }

    /// Asks the ledger to restart the invoice, unless it has tried the payer's method, or the
    /// cluster lets this worker change nothing.
    async fn restart_if_new(&self, invoice: &Declined, payer: &Payer) -> Result<()> {
        let Charger { client, gate, .. } = &self.charger;
        let Some(method) = payer.untried_method(&invoice.tried) else {
            return Ok(());
        };
        if barred(client, gate.is_live()).await?.is_some() {
            return Ok(());
        }
        let id = invoice.bill.invoice.as_str();
        let status = client.retry_with_new_method(id, method.as_str()).await?;
        tracing::info!(invoice = id, %method, ?status, "the customer has a new payment method");
        self.has_restarted.store(true, Ordering::Relaxed);
        Ok(())
    }
}

/// Reads a listed invoice. None: this version cannot read it.
fn declined(state: v1::InvoiceBalance) -> Option<Declined> {
    let collection = state.collection?;
    Some(Declined {
        bill: bill_of(&state.invoice?.invoice?).ok()?,
        tried: collection.tried_methods,
        declined_at: u64::try_from(collection.declined_at?.seconds).ok()?,
        has_order: state.order.is_some(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_method_is_read_soon_after_a_decline_and_rarely_in_30_days() {
        let declined_at = 1_000_000;
        let first = next_read_at(declined_at, None);
        assert_eq!(first, declined_at + 5);
        let reads =
            std::iter::successors(Some(first), |at| Some(next_read_at(declined_at, Some(*at))));
        let count = reads
            .take_while(|at| *at < declined_at + 30 * 86_400)
            .count();
        assert!((70..90).contains(&count), "{count}");
    }
}
