//! The part of the first rule that is checked all the time: no charge exceeds the truth.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use anyhow::{Context, Result};
use billing_core::{AuditEvent, IdempotencyKey};

use super::books::{Payments, text};
use super::debt::{Debt, Way, statement_in};
use super::methods::{Block, Methods};
use crate::properties::broken;
use crate::replay::SeenRecord;
use crate::world::World;

/// After this time `World` has read the audit records that came before a request.
const RECORDS_READ_AFTER: Duration = Duration::from_millis(50);

/// A request of a worker that can start a payment.
pub struct Confirmation {
    at: Duration,
    worker: String,
    key: IdempotencyKey,
    amount: u64,
    customer: String,
    /// The block of its payment method. A repeat with the same key reaches no bank, and has none.
    block: Option<Block>,
}

/// The property `charges_what_is_owed`: no worker asks the provider for more than was owed under
/// its lease.
#[derive(Default)]
pub struct ChargesWhatIsOwed {
    lines_read: usize,
    waiting: VecDeque<Confirmation>,
    keys_heard: BTreeSet<String>,
}

impl ChargesWhatIsOwed {
    /// Reads the workers' new confirmations of PaymentIntents from the trace, and queues them for
    /// [`Confirmation::check`]. Skips the PaymentIntents that could no longer be paid in `before`, the
    /// provider's payments before these requests.
    pub fn listen(&mut self, world: &World, before: &Payments, methods: &Methods) -> Result<()> {
        let lines = world.record.lines_after(self.lines_read);
        self.lines_read += lines.len();
        for (at, line) in lines {
            let Some((intent, worker, key)) = confirmation_in(&line) else {
                continue;
            };
            if before
                .find(intent)
                .is_some_and(|payment| !payment.is_payable())
            {
                continue;
            }
            let path = format!("/v1/payment_intents/{intent}");
            let intent = world.provider.execute("GET", &path, "")?;
            let amount = intent["amount"].as_u64();
            let is_first = self.keys_heard.insert(key.to_owned());
            let method = line.split_once(" method=").filter(|_| is_first);
            self.waiting.push_back(Confirmation {
                block: method.and_then(|(_, method)| methods.block(method)),
                at,
                worker: worker.to_owned(),
                key: IdempotencyKey::parse(key)?,
                customer: text(&intent["customer"]).to_owned(),
                amount: amount.context("a PaymentIntent without an amount")?,
            });
        }
        Ok(())
    }

    /// Returns the next queued confirmation, once the audit records before it are read.
    pub fn next_ready(&mut self, now: Duration) -> Option<Confirmation> {
        if self.waiting.front()?.at + RECORDS_READ_AFTER > now {
            return None;
        }
        self.waiting.pop_front()
    }

    /// Whether every confirmation so far was handed out.
    pub fn is_done(&self) -> bool {
        self.waiting.is_empty()
    }
}

impl Confirmation {
    pub fn invoice(&self) -> &str {
        self.key.invoice.as_str()
    }

    /// It may ask for no more than was owed at some moment since its lease was granted. For a debt
    /// of the API, it must also name the stated customer. [`Block::check_use`] judges its payment
    /// method. `records` are those of the debt's customer.
    pub fn check(&self, debt: &Debt, records: &[SeenRecord]) -> Result<()> {
        let invoice = self.invoice();
        let (granted, begun) = lease_and_begin(records, self).unwrap_or_default();
        let before = &records[..begun];
        let stated = before
            .iter()
            .rev()
            .find_map(|record| statement_in(record, invoice));
        let is_payer = stated.is_none_or(|statement| statement.customer == self.customer);
        let owed = if debt.way != Way::Api || is_payer {
            // The ledger also knows the entries from between the grant and the begin.
            debt.chargeable_since(granted).min(debt.rest_after(before))
        } else {
            0
        };
        if self.amount > owed {
            let what = format!(
                "{} asks {} for {} at {:?}. At most {owed} was owed under its lease of {granted:?}",
                self.worker, self.customer, self.amount, self.at
            );
            return Err(broken("charges_what_is_owed", Some(invoice), what));
        }
        match &self.block {
            Some(block) => block.check_use(invoice, granted, before),
            None => Ok(()),
        }
    }
}

/// The PaymentIntent, the sender and the ledger's key.
fn confirmation_in(line: &str) -> Option<(&str, &str, &str)> {
    let request = line.strip_prefix("provider hears POST /v1/payment_intents/")?;
    let (intent, rest) = request.split_once("/confirm from ")?;
    let (worker, key) = rest.split_once(" key=")?;
    Some((intent, worker, key.rsplit_once(':')?.0))
}

/// The grant of the sender's first lease under which it could send this key, and the number of
/// records before its BeginCharge. A stalled task may send while its worker has a newer lease.
fn lease_and_begin(records: &[SeenRecord], sent: &Confirmation) -> Option<(Duration, usize)> {
    let mut leases = BTreeMap::new();
    records.iter().enumerate().find_map(|(before, seen)| {
        let record = &seen.record;
        match &record.what {
            AuditEvent::Acquired { holder, .. } if holder.as_str() == sent.worker => {
                leases.insert(record.token, seen.not_before);
                None
            }
            AuditEvent::Begun | AuditEvent::TakenOver if record.key.as_ref() == Some(&sent.key) => {
                Some((*leases.get(&record.token)?, before))
            }
            _ => None,
        }
    })
}
