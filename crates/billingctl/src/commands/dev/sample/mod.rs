//! `billingctl dev --sample`: plays the application, the clerk and the customers' banks of a month.
//! It uses only the public calls of the cluster and of the sandbox. The worker makes today's charges
//! with its usual settings, and learns of the dispute and the refund by webhook. No worker can charge
//! in the past, so the customers of earlier days have paid on the shop's own page.

mod month;

use std::{collections::BTreeMap, slice, time::Duration};

use billing_client::Client;
use billing_explain::text::{customer_id, money};
use billing_proto::v1::{self, EntryKind, InvoiceStatus};
use humantime::format_duration;

use self::month::{Sale, Story};
use super::{http, ports::Port};
use crate::failure::Problem;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the month may make no progress.
const STEP_WAIT_MAX: Duration = Duration::from_secs(90);
const DAY_S: i64 = 24 * 60 * 60;
const GOOD_CARD: &str = "pm_card_mastercard";

/// The month, and the cluster that gets it.
pub struct Sample {
    sales: Vec<Sale>,
    client: Client,
    /// The start of today in UTC, in Unix seconds.
    today_s: i64,
}

/// An invoice as the ledger has it.
struct Shown {
    state: v1::GetInvoiceResponse,
    balance: v1::Balance,
}

impl Sample {
    pub fn new(client: &Client) -> Sample {
        let now_s = (client.env().clock.wall_ms() / 1_000).cast_signed();
        Sample {
            sales: month::sales(),
            client: client.clone(),
            today_s: now_s - now_s % DAY_S,
        }
    }

    /// Submits the invoices to an empty ledger, with the transfers, credit notes and payment
    /// methods that precede their first charge. No worker may run yet: it would charge too early.
    pub async fn submit(&self, sandbox: Port) -> Result<(), Problem> {
        let invoices = self.sales.iter().map(|sale| self.invoice(sale));
        let invoices = invoices.collect::<Result<Vec<_>, _>>()?;
        let submitted = self.client.submit_invoices(invoices, |_| {}).await?;
        if let Some(refused) = submitted.refused.first() {
            return Err(unfilled(&refused.invoice_id, &refused.reason));
        }
        for sale in &self.sales {
            if let Some(method) = sale.story.first_method() {
                self.request_charge(sale, method).await?;
            }
            let mut entry = match sale.story {
                Story::Checkout => self.pay_on_page(sale, sandbox).await?,
                Story::Transfer => transfer(sale, sale.amount_minor),
                Story::PartTransfer(amount_minor) | Story::Overpaid(amount_minor) => {
                    transfer(sale, amount_minor)
                }
                Story::CreditNote(amount_minor) => credit_note(sale, amount_minor),
                Story::Card
                | Story::Upcoming
                | Story::Declined(_)
                | Story::Debit
                | Story::NewCard(_)
                | Story::Disputed
                | Story::Refunded(_) => continue,
            };
            entry.at = Some(self.due_at(sale));
            self.client.record_entry(entry).await?;
        }
        Ok(())
    }

    /// Makes a payment at the sandbox that is dated on the due date, and returns its entry.
    async fn pay_on_page(
        &self,
        sale: &Sale,
        sandbox: Port,
    ) -> Result<v1::RecordEntryRequest, Problem> {
        let form = format!(
            "amount={}&currency={}&payment_method={GOOD_CARD}&confirm=true\
             &metadata[invoice_id]={}&at={}",
            sale.amount_minor,
            sale.currency.to_lowercase(),
            sale.id,
            self.due_at(sale).seconds
        );
        let created = http::create(
            self.client.env(),
            sandbox,
            "/_config/v1/payment_intents",
            &form,
        )
        .await;
        let payment =
            created.map_err(|error| unfilled(&sale.id, &format!("the sandbox failed: {error}")))?;
        let mut entry = v1::RecordEntryRequest::new(&sale.id, &payment, EntryKind::Payment);
        entry.amount_minor = sale.amount_minor;
        entry.test = true;
        Ok(entry)
    }

    /// Waits until the worker has tried each due invoice, and then plays the rest of each story.
    /// Returns when the ledger has recorded all of it. Not safe to repeat: it would refund again.
    pub async fn complete(&self, sandbox: Port) -> Result<(), Problem> {
        let tried = self.wait_for(&self.sales, is_tried).await?;
        for (sale, shown) in self.sales.iter().zip(tried) {
            self.finish_story(sale, &shown.state.charge_reference, sandbox)
                .await?;
        }
        Ok(())
    }

    /// Plays the events after the first attempt, and waits until the ledger shows them. `payment`
    /// is the PaymentIntent, if that attempt has paid.
    async fn finish_story(&self, sale: &Sale, payment: &str, sandbox: Port) -> Result<(), Problem> {
        let at_sandbox = async |path: &str, form: &str| match http::status(
            self.client.env(),
            sandbox,
            "POST",
            path,
            form,
        )
        .await
        {
            Ok(http::OK) => Ok(()),
            Ok(status) => Err(unfilled(
                &sale.id,
                &format!("the sandbox answered {status}"),
            )),
            Err(error) => Err(unfilled(&sale.id, &format!("the sandbox failed: {error}"))),
        };
        let is_finished: fn(&Sale, &Shown) -> bool = match sale.story {
            Story::NewCard(amount_minor) => {
                let entry = transfer(sale, amount_minor);
                self.client.record_entry(entry).await?;
                self.request_charge(sale, GOOD_CARD).await?;
                |_, shown| shown.state.status() == InvoiceStatus::Paid
            }
            Story::Disputed => {
                at_sandbox(&format!("/_config/return/{payment}"), "status=lost").await?;
                |_, shown| shown.balance.disputed_minor > 0
            }
            Story::Refunded(amount_minor) => {
                let form = format!("payment_intent={payment}&amount={amount_minor}");
                at_sandbox("/_config/v1/refunds", &form).await?;
                |_, shown| shown.balance.refunded_minor > 0
            }
            Story::Card
            | Story::Checkout
            | Story::Upcoming
            | Story::Transfer
            | Story::PartTransfer(_)
            | Story::CreditNote(_)
            | Story::Overpaid(_)
            | Story::Declined(_)
            | Story::Debit => return Ok(()),
        };
        self.wait_for(slice::from_ref(sale), is_finished).await?;
        Ok(())
    }

    /// Describes the sample's invoices as the ledger has them now, in one line.
    pub async fn summary(&self) -> Result<String, Problem> {
        let mut paid = 0;
        let mut collected = BTreeMap::new();
        let mut open = BTreeMap::new();
        for Shown { state, balance } in self.read(&self.sales).await? {
            if state.status() == InvoiceStatus::Paid {
                paid += 1;
            }
            let currency = state.invoice.unwrap_or_default().currency;
            *collected.entry(currency.clone()).or_default() +=
                balance.paid_minor - balance.refunded_minor;
            *open.entry(currency).or_default() += balance.due_minor;
        }
        Ok(format!(
            "{paid} of {} invoices paid; collected {}; open {}",
            self.sales.len(),
            sums(&collected),
            sums(&open)
        ))
    }

    /// Reads the invoices until `is_wanted` holds for all, and returns them in the same order.
    /// Fails if no further one gets there within [`STEP_WAIT_MAX`], and names one that is behind.
    async fn wait_for(
        &self,
        sales: &[Sale],
        is_wanted: fn(&Sale, &Shown) -> bool,
    ) -> Result<Vec<Shown>, Problem> {
        let clock = &self.client.env().clock;
        let mut advanced_at = clock.monotonic();
        let mut behind_min = sales.len();
        loop {
            let all = self.read(sales).await?;
            let behind: Vec<_> = sales
                .iter()
                .zip(&all)
                .filter(|(sale, shown)| !is_wanted(sale, shown))
                .collect();
            let Some((sale, _)) = behind.first() else {
                return Ok(all);
            };
            if behind.len() < behind_min {
                behind_min = behind.len();
                advanced_at = clock.monotonic();
            } else if clock.monotonic().since(advanced_at) > STEP_WAIT_MAX {
                let limit = format_duration(STEP_WAIT_MAX);
                let why = format!("it has not advanced within {limit}; worker.log may say why");
                return Err(unfilled(&sale.id, &why));
            }
            clock.sleep(POLL_INTERVAL).await;
        }
    }

    /// Reads the invoices, in the same order.
    async fn read(&self, sales: &[Sale]) -> Result<Vec<Shown>, Problem> {
        let ids: Vec<&str> = sales.iter().map(|sale| sale.id.as_str()).collect();
        let found = self.client.get_balances(&ids, false).await?;
        let shown = |found: v1::InvoiceBalance| Shown {
            state: found.invoice.unwrap_or_default(),
            balance: found.balance.unwrap_or_default(),
        };
        Ok(found
            .into_iter()
            .map(|found| shown(found.unwrap_or_default()))
            .collect())
    }

    /// Asks for an attempt with this payment method, as the HTTP API does. Retries keep the method.
    async fn request_charge(&self, sale: &Sale, method: &str) -> Result<(), Problem> {
        let request = v1::RequestChargeRequest {
            invoice: Some(self.invoice(sale)?),
            // The account of a worker with the default settings and a test key.
            account: Some(v1::ProviderAccount::new("stripe", "default", false)),
            payment_method: method.to_owned(),
            ..Default::default()
        };
        self.client.request_charge(request).await?;
        Ok(())
    }

    fn invoice(&self, sale: &Sale) -> Result<v1::Invoice, Problem> {
        let customer = customer_id(&sale.customer).map_err(|why| unfilled(&sale.id, &why))?;
        Ok(v1::Invoice {
            invoice_id: sale.id.clone(),
            customer_id: customer.to_string(),
            amount_minor: sale.amount_minor,
            currency: sale.currency.to_owned(),
            due_at: Some(self.due_at(sale)),
            ..v1::Invoice::default()
        })
    }

    fn due_at(&self, sale: &Sale) -> prost_types::Timestamp {
        prost_types::Timestamp {
            seconds: self.today_s + sale.due_in_days * DAY_S,
            nanos: 0,
        }
    }
}

/// Whether the first attempt has its outcome, or the story has no attempt.
fn is_tried(sale: &Sale, Shown { state, .. }: &Shown) -> bool {
    match sale.story {
        Story::Upcoming | Story::Overpaid(_) => true,
        Story::Declined(_) | Story::NewCard(_) => {
            state.attempts > 0 && state.open_attempt.is_none() && state.lease.is_none()
        }
        Story::Debit => state.status() == InvoiceStatus::Waiting,
        Story::Card
        | Story::Checkout
        | Story::Transfer
        | Story::PartTransfer(_)
        | Story::CreditNote(_)
        | Story::Disputed
        | Story::Refunded(_) => state.status() == InvoiceStatus::Paid,
    }
}

fn transfer(sale: &Sale, amount_minor: i64) -> v1::RecordEntryRequest {
    let reference = format!("bank transfer {}", sale.id);
    let mut entry = v1::RecordEntryRequest::new(&sale.id, &reference, EntryKind::Transfer);
    entry.amount_minor = amount_minor;
    entry
}

fn credit_note(sale: &Sale, amount_minor: i64) -> v1::RecordEntryRequest {
    let reference = format!("credit note {}", sale.id);
    let mut entry = v1::RecordEntryRequest::new(&sale.id, &reference, EntryKind::CreditNote);
    entry.amount_minor = amount_minor;
    entry
}

/// `1,250.00 EUR and 80.00 USD`
fn sums(by_currency: &BTreeMap<String, i64>) -> String {
    let amounts: Vec<String> = by_currency
        .iter()
        .map(|(currency, minor)| money(minor.unsigned_abs().into(), currency))
        .collect();
    amounts.join(" and ")
}

fn unfilled(invoice_id: &str, why: &str) -> Problem {
    Problem::failed(
        format!("cannot add {invoice_id} to the sample: {why}"),
        "run the same command again; it begins afresh",
    )
}
