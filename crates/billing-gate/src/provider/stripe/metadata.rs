//! Reads which invoice and customer a payment names in its metadata. Lists, searches,
//! reconciliation and webhook events all use it.

use std::collections::BTreeMap;
use std::str::FromStr;

use billing_core::{IdempotencyKey, InvoiceId};

use super::api::{KEY_IN_METADATA, object_id, search_path};
use crate::provider::interface::{Payment, PaymentState};
use crate::transactions::PaidBy;

const INVOICE: &str = "invoice_id";
const CUSTOMER: &str = "customer_id";
/// The key with the ledger's customer if the application uses `customer_id` itself.
pub(super) const OWN_CUSTOMER: &str = "billingd_customer_id";
/// The gate sets these, and finds its payments by them.
pub(super) const OWN_KEYS: [&str; 4] = [INVOICE, CUSTOMER, OWN_CUSTOMER, KEY_IN_METADATA];

/// A key of Stripe's metadata that billingd does not set, such as `order_id`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataKey(String);

impl MetadataKey {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for MetadataKey {
    type Err = String;

    fn from_str(key: &str) -> Result<MetadataKey, String> {
        if OWN_KEYS.contains(&key) {
            return Err(format!("billingd sets and reads {key} itself"));
        }
        let is_syntax = |letter: char| letter.is_control() || "[]\"\\,".contains(letter);
        if !(1..=40).contains(&key.chars().count()) || key.contains(is_syntax) || key.trim() != key
        {
            return Err("name one key of 1 to 40 characters, such as order_id".to_owned());
        }
        Ok(MetadataKey(key.to_owned()))
    }
}

/// The keys that name an invoice: `invoice_id`, and perhaps one more.
#[derive(Default)]
pub struct InvoiceKeys(pub Option<MetadataKey>);

/// The invoice, the customer and the attempt that a payment names.
pub(super) struct PaymentMetadata {
    /// May be a list. Empty: none.
    pub invoice: String,
    /// Another program has put a different id under the second key.
    pub second_invoice: Option<InvoiceId>,
    /// Set if a billingd cluster has made the payment.
    pub key: Option<IdempotencyKey>,
    pub paid_by: PaidBy,
}

impl InvoiceKeys {
    /// Reads the invoice, the customer and the idempotency key from a payment's metadata.
    /// `customer` is Stripe's field of that name. The invoice is `invoice_id`, or else the value of
    /// the second key. The idempotency key counts only if it has the form of a ledger's key for
    /// that invoice.
    pub(super) fn names(
        &self,
        metadata: &BTreeMap<String, String>,
        customer: Option<&str>,
    ) -> PaymentMetadata {
        let get = |key: &str| metadata.get(key).filter(|text| !text.is_empty());
        let mut invoices = self
            .iter()
            .filter_map(get)
            .map(|id| InvoiceId::respell(id.trim()));
        let invoice = invoices.next().unwrap_or_default();
        // Other programs use the same field, so the key must be a ledger's key of this invoice.
        let key = get(KEY_IN_METADATA)
            .and_then(|key| IdempotencyKey::parse(key).ok())
            .filter(|key| key.invoice.as_str() == invoice);
        let second = invoices.find(|second| *second != invoice && key.is_none());
        let named = get(OWN_CUSTOMER).or(get(CUSTOMER));
        PaymentMetadata {
            invoice,
            second_invoice: second.and_then(|id| id.parse().ok()),
            key,
            paid_by: PaidBy::new(named.map(String::as_str), customer),
        }
    }

    /// Returns the path and query of a search for payments that name one of the invoices.
    pub(super) fn search_path(&self, path: &str, invoices: &[InvoiceId], limit: u32) -> String {
        search_path(path, &self.iter().collect::<Vec<_>>(), invoices, limit)
    }

    fn iter(&self) -> impl Iterator<Item = &str> {
        [INVOICE]
            .into_iter()
            .chain(self.0.iter().map(MetadataKey::as_str))
    }
}

impl PaymentMetadata {
    /// Builds the `Payment` that has this metadata. An unreadable amount becomes 0.
    pub fn payment(
        self,
        id: &str,
        created: u64,
        amount_minor: Option<u64>,
        state: PaymentState,
    ) -> Result<Payment, String> {
        Ok(Payment {
            id: object_id(id)?,
            created,
            invoice: self.invoice,
            second_invoice: self.second_invoice,
            paid_by: self.paid_by,
            by_billingd: self.key.is_some(),
            amount_minor: amount_minor.unwrap_or(0),
            state,
            method_use: None,
        })
    }
}
