//! The provider's books of a run, and their comparison with the ledger.

use anyhow::{Context, Result};
use billing_client::{Client, v1};
use serde_json::{Value, json};

use super::provider::Charge;
use crate::books::{PAGE_SIZE, ledger};

/// The total of every invoice, in cents of a euro.
pub const TOTAL_MINOR: i64 = 4_900;

/// The status of a payment at the provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PaymentStatus {
    Pending,
    Succeeded,
    Failed,
    Returned,
    Refunded,
}

impl PaymentStatus {
    /// The word in the provider's responses.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Returned => "returned",
            Self::Refunded => "refunded",
        }
    }
}

/// A request that the provider has accepted.
#[derive(Clone, Debug)]
struct Payment {
    id: String,
    charge: Charge,
    /// A search has shown it.
    was_found: bool,
    status: PaymentStatus,
}

/// What the provider has done.
#[derive(Clone, Debug, Default)]
pub struct ProviderBooks {
    payments: Vec<Payment>,
}

/// How the invoices of a run stand, by the provider's books and the ledger together.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Charged once, and PAID.
    pub paid: usize,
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
    pub fn charge(&mut self, charge: Charge, has_keys: bool) -> String {
        let mut earlier = self.payments.iter().filter(|_| has_keys);
        if let Some(first) = earlier.find(|known| known.charge.reference == charge.reference) {
            return first.id.clone();
        }
        // Several books may share a ledger, which questions an id that pays two invoices.
        let id = format!("pay_{}_{}", self.payments.len() + 1, charge.invoice_id);
        self.payments.push(Payment {
            id: id.clone(),
            charge,
            was_found: false,
            status: PaymentStatus::Succeeded,
        });
        id
    }

    /// Answers `GET /payments`. A payment shows at once.
    pub fn search(&mut self, reference: &str) -> Value {
        let mut found = Vec::new();
        for payment in &mut self.payments {
            if payment.charge.reference == reference {
                payment.was_found = true;
                found.push(json!({"id": payment.id, "status": payment.status.as_str()}));
            }
        }
        json!({"payments": found})
    }

    /// Answers `GET /payments` for an invoice. All payments are in EUR, and by the customer `cus_42`.
    pub fn search_invoice(&mut self, invoice_id: &str) -> Value {
        let mut found = Vec::new();
        for payment in &mut self.payments {
            let charge = &payment.charge;
            if charge.invoice_id != invoice_id {
                continue;
            }
            payment.was_found = true;
            let mut shown = json!({
                "id": payment.id,
                "status": payment.status.as_str(),
                "reference": Some(&charge.reference).filter(|text| !text.is_empty()),
                "amount_minor": charge.amount_minor,
                "currency": "EUR",
                "customer_id": "cus_42",
            });
            if let PaymentStatus::Returned | PaymentStatus::Refunded = payment.status {
                shown["return_id"] = format!("return_of_{}", payment.id).into();
            }
            found.push(shown);
        }
        json!({"payments": found})
    }

    /// Answers `GET /returns`.
    pub(super) fn returns(&self) -> Value {
        let returns: Vec<Value> = self
            .payments
            .iter()
            .filter(|payment| payment.status == PaymentStatus::Returned)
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

    /// Returns all payments as a file for `billingctl charge resolve --file`, dated `date`.
    pub fn export(&self, date: &str) -> String {
        let mut lines =
            vec!["payment_id,status,date,amount,currency,reference,invoice_id".to_owned()];
        for payment in &self.payments {
            let charge = &payment.charge;
            lines.push(format!(
                "{},{},{date},{}.{:02},EUR,{},{}",
                payment.id,
                payment.status.as_str(),
                charge.amount_minor / 100,
                charge.amount_minor % 100,
                charge.reference,
                charge.invoice_id,
            ));
        }
        lines.join("\n") + "\n"
    }

    /// Lets the bank take back the payments of this invoice. [`ProviderBooks::amounts`] still has
    /// them.
    pub fn take_back(&mut self, invoice_id: &str) {
        for payment in &mut self.payments {
            if payment.charge.invoice_id == invoice_id {
                payment.status = PaymentStatus::Returned;
            }
        }
    }

    /// Changes the status of the payment with this id.
    pub fn set_status(&mut self, payment_id: &str, status: PaymentStatus) {
        for payment in &mut self.payments {
            if payment.id == payment_id {
                payment.status = status;
            }
        }
    }

    /// Returns the amounts of all payments that have neither failed nor gone back.
    pub fn kept(&self) -> Vec<i64> {
        kept_amounts(self.payments.iter())
    }

    /// Like [`ProviderBooks::kept`], for one invoice.
    pub fn kept_of(&self, invoice_id: &str) -> Vec<i64> {
        kept_amounts(self.payments_of(invoice_id))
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
        self.payments
            .iter()
            .filter(move |paid| paid.charge.invoice_id == invoice_id)
    }

    /// Compares the books with the ledger.
    pub async fn tally(&self, client: &Client, invoices: &[String]) -> Result<Tally> {
        let recorded = ledger(client).await?;
        let unknown = unknown_outcomes(client).await?;
        let mut tally = Tally::default();
        for id in invoices {
            let status = recorded.get(id).map(|entry| entry.status);
            let is_listed = unknown.contains(id);
            match (self.amounts(id).as_slice(), status) {
                ([TOTAL_MINOR], Some(v1::InvoiceStatus::Paid)) => tally.paid += 1,
                ([], Some(v1::InvoiceStatus::Paid)) => tally.wrong.push(id.clone()),
                ([] | [TOTAL_MINOR], _) if is_listed => tally.listed.push(id.clone()),
                ([] | [TOTAL_MINOR], _) => tally.open.push(id.clone()),
                _ => tally.wrong.push(id.clone()),
            }
        }
        Ok(tally)
    }
}

fn kept_amounts<'a>(payments: impl Iterator<Item = &'a Payment>) -> Vec<i64> {
    use PaymentStatus::{Pending, Succeeded};
    payments
        .filter(|payment| matches!(payment.status, Pending | Succeeded))
        .map(|payment| payment.charge.amount_minor)
        .collect()
}

/// Returns the ids of the invoices that need a person, and have an open attempt.
async fn unknown_outcomes(client: &Client) -> Result<Vec<String>> {
    let request = v1::ListCollectionRequest {
        page_size: PAGE_SIZE,
        ..Default::default()
    };
    let mut unknown = Vec::new();
    for listed in client.list_collection(request).await?.invoices {
        let state = listed.invoice.context("a listed invoice has no state")?;
        let own = listed.collection.and_then(|case| case.own_charge);
        if own.is_some() && state.open_attempt.is_some() {
            unknown.extend(state.invoice.map(|invoice| invoice.invoice_id));
        }
    }
    Ok(unknown)
}
