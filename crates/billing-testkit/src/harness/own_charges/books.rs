//! The provider's books of a run, and their comparison with the ledger.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use billing_client::{Client, Failure, Rejection, v1};
use serde_json::{Value, json};

use super::provider::Charge;
use crate::books::{PAGE_SIZE, ledger};

/// The total of every invoice, in cents of a euro.
pub const TOTAL_MINOR: i64 = 4_900;

/// Money that the provider has taken.
#[derive(Debug)]
struct Payment {
    id: String,
    charge: Charge,
    /// A search has shown it.
    was_found: bool,
    is_returned: bool,
}

/// What the provider has done.
#[derive(Debug, Default)]
pub struct ProviderBooks {
    payments: Vec<Payment>,
    pub(super) declined: BTreeSet<String>,
}

/// How the invoices of a run stand, by the provider's books and the ledger together.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Charged once, and PAID.
    pub paid: usize,
    /// Declined and not charged. The ledger has no open attempt.
    pub declined: usize,
    /// The ids that need a person because their outcome is unknown.
    pub listed: Vec<String>,
    /// The application has still work to do on these.
    pub open: Vec<String>,
    /// Charged twice or for another amount, or PAID without a charge.
    pub wrong: Vec<String>,
}

impl ProviderBooks {
    /// Takes the money, and returns the payment's id. With `has_keys`, a known reference gets its
    /// first payment instead.
    pub(super) fn charge(&mut self, charge: Charge, has_keys: bool) -> String {
        let mut earlier = self.payments.iter().filter(|_| has_keys);
        if let Some(first) = earlier.find(|known| known.charge.reference == charge.reference) {
            return first.id.clone();
        }
        let id = format!("pay_{}", self.payments.len() + 1);
        self.payments.push(Payment {
            id: id.clone(),
            charge,
            was_found: false,
            is_returned: false,
        });
        id
    }

    /// Answers `GET /payments`. A payment shows at once.
    pub(super) fn search(&mut self, reference: &str) -> Value {
        let mut found = Vec::new();
        for payment in &mut self.payments {
            if payment.charge.reference == reference {
                payment.was_found = true;
                found.push(json!({"id": payment.id, "status": "succeeded"}));
            }
        }
        json!({"payments": found})
    }

    /// Answers `GET /returns`.
    pub(super) fn returns(&self) -> Value {
        let returns: Vec<Value> = (self.payments.iter())
            .filter(|payment| payment.is_returned)
            .map(|payment| {
                json!({
                    "id": format!("return_of_{}", payment.id),
                    "kind": "return",
                    "payment_id": payment.id,
                    "invoice_id": payment.charge.invoice_id,
                    "amount_minor": payment.charge.amount_minor,
                    "reference": payment.charge.reference,
                })
            })
            .collect();
        json!({"returns": returns})
    }

    /// Lets the bank take back the payments of this invoice. [`ProviderBooks::amounts`] still has
    /// them.
    pub fn take_back(&mut self, invoice_id: &str) {
        for payment in &mut self.payments {
            payment.is_returned |= payment.charge.invoice_id == invoice_id;
        }
    }

    /// Whether a look-up has found a payment of this invoice.
    pub fn was_found(&self, invoice_id: &str) -> bool {
        self.payments_of(invoice_id).any(|paid| paid.was_found)
    }

    /// Returns the amounts that the provider has taken for this invoice.
    pub fn amounts(&self, invoice_id: &str) -> Vec<i64> {
        let payments = self.payments_of(invoice_id);
        payments.map(|paid| paid.charge.amount_minor).collect()
    }

    fn payments_of(&self, invoice_id: &str) -> impl Iterator<Item = &Payment> {
        (self.payments.iter()).filter(move |paid| paid.charge.invoice_id == invoice_id)
    }

    /// Compares the books with the ledger.
    pub async fn tally(&self, client: &Client, invoices: &[String]) -> Result<Tally> {
        let recorded = ledger(client).await?;
        let unknown = unknown_outcomes(client).await?;
        let mut tally = Tally::default();
        for id in invoices {
            let status = recorded.get(id).map(|entry| entry.status);
            let is_listed = unknown.iter().any(|attempt| attempt.invoice_id == *id);
            match (self.amounts(id).as_slice(), status) {
                ([TOTAL_MINOR], Some(v1::InvoiceStatus::Paid)) => tally.paid += 1,
                ([], Some(v1::InvoiceStatus::Paid)) => tally.wrong.push(id.clone()),
                ([] | [TOTAL_MINOR], _) if is_listed => tally.listed.push(id.clone()),
                ([], Some(v1::InvoiceStatus::Pending)) if self.declined.contains(id) => {
                    tally.declined += 1;
                }
                ([] | [TOTAL_MINOR], _) => tally.open.push(id.clone()),
                _ => tally.wrong.push(id.clone()),
            }
        }
        Ok(tally)
    }

    /// Answers the listed attempts from the books, as a person would. Leaves an attempt alone while
    /// a look-up is too early. The caller must know that no holder will send any more.
    pub async fn answer_list(&self, client: &Client) -> Result<()> {
        for attempt in unknown_outcomes(client).await? {
            let UnknownOutcome { key, holder, .. } = &attempt;
            let answered = match self.payments_of(&attempt.invoice_id).next() {
                Some(payment) => client.report_charged(key, &payment.id).await,
                None => client.report_not_charged(key, holder, "the books").await,
            };
            match answered {
                Ok(_) | Err(Failure::Rejected(Rejection::TooEarly { .. })) => {}
                Err(failure) => return Err(failure.into()),
            }
        }
        Ok(())
    }
}

/// An attempt on the list of invoices that need a person.
struct UnknownOutcome {
    invoice_id: String,
    key: String,
    holder: String,
}

async fn unknown_outcomes(client: &Client) -> Result<Vec<UnknownOutcome>> {
    let mut request = v1::ListCollectionRequest::default();
    request.page_size = PAGE_SIZE;
    let mut unknown = Vec::new();
    for listed in client.list_collection(request).await?.invoices {
        let state = listed.invoice.context("a listed invoice has no state")?;
        let own = listed.collection.and_then(|case| case.own_charge);
        if let (Some(invoice), Some(attempt), Some(own)) = (state.invoice, state.open_attempt, own)
        {
            unknown.push(UnknownOutcome {
                invoice_id: invoice.invoice_id,
                key: attempt.idempotency_key,
                holder: own.holder,
            });
        }
    }
    Ok(unknown)
}
