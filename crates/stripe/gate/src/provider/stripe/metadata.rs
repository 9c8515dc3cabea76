//! Reads which invoice and customer a payment names in its metadata. Lists, searches,
//! reconciliation and webhook events all use it.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use billing_types::{IdempotencyKey, InvoiceId};
use form_urlencoded::Serializer;

use super::api::{KEY_IN_METADATA, object_id, search_path};
use crate::instalment_id::{instalment_id, whole_invoice};
use crate::provider::interface::{Payment, PaymentState};
use crate::transactions::PaidBy;

const INVOICE: &str = "invoice_id";
const CUSTOMER: &str = "customer_id";
/// The key with the ledger's customer if the application uses `customer_id` itself.
pub(super) const OWN_CUSTOMER: &str = "billingd_customer_id";
/// The key with the ledger's id of an instalment. `invoice_id` then has the whole invoice.
pub(super) const OWN_INVOICE: &str = "billingd_invoice_id";
/// The key with the idempotency key of an instalment's attempt: see [`with_key`].
const OWN_ATTEMPT: &str = "billingd_idempotency_key";
/// The ledger id under which the payment of an instalment names its whole invoice.
const INSTALMENT_LEDGER: &str = "billingd-instalment";
/// The gate sets these, and finds its payments by them.
pub(super) const OWN_KEYS: [&str; 6] = [
    INVOICE,
    OWN_INVOICE,
    CUSTOMER,
    OWN_CUSTOMER,
    KEY_IN_METADATA,
    OWN_ATTEMPT,
];

/// Returns the form `body` with the attempt's idempotency key added to the payment's metadata.
///
/// An instalment gets a key for its whole invoice, of a ledger that does not exist, and its own key
/// under `OWN_ATTEMPT`. This must stay as it is: a worker may continue an attempt that an earlier
/// version has begun, and Stripe refuses a repeated idempotency key with other parameters.
pub(super) fn with_key(body: &str, key: &IdempotencyKey) -> String {
    let name = |key: &str| format!("metadata[{key}]");
    let own_invoice = name(OWN_INVOICE);
    let is_instalment =
        form_urlencoded::parse(body.as_bytes()).any(|(name, _)| name == own_invoice);
    let mut body = Serializer::new(body.to_owned());
    match key_of_whole(key).filter(|_| is_instalment) {
        Some(of_whole) => body
            .append_pair(&name(KEY_IN_METADATA), &of_whole.to_string())
            .append_pair(&name(OWN_ATTEMPT), &key.to_string()),
        None => body.append_pair(&name(KEY_IN_METADATA), &key.to_string()),
    };
    body.finish()
}

/// Returns the key that an instalment's payment shows for its whole invoice.
fn key_of_whole(key: &IdempotencyKey) -> Option<IdempotencyKey> {
    Some(IdempotencyKey {
        ledger: INSTALMENT_LEDGER.parse().ok()?,
        number: key.number,
        invoice: whole_invoice(key.invoice.as_str())?.parse().ok()?,
    })
}

/// The metadata keys that can hold the idempotency key of a payment's attempt. The first one that a
/// payment has is the attempt's.
pub const ATTEMPT_METADATA_KEYS: [&str; 2] = [OWN_ATTEMPT, KEY_IN_METADATA];

/// Returns the text that a payment's metadata gives as the idempotency key of its attempt.
pub(super) fn attempt_key(metadata: &BTreeMap<String, String>) -> Option<&str> {
    let mut keys = ATTEMPT_METADATA_KEYS.into_iter();
    keys.find_map(|key| metadata.get(key)).map(String::as_str)
}

/// A key of Stripe's metadata that billingd does not set, such as `order_id`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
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

/// Several keys of Stripe's metadata that together name an invoice, as in
/// `invoice_id,installment_id`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataKeys {
    /// The first key, which names the whole invoice. None: it is `invoice_id`.
    pub invoice: Option<MetadataKey>,
    /// The other keys, which name the instalment. Their order in the setting makes no difference.
    pub instalment: BTreeSet<MetadataKey>,
}

impl FromStr for MetadataKeys {
    type Err = String;

    fn from_str(list: &str) -> Result<MetadataKeys, String> {
        let names: Vec<_> = list.split(',').map(str::trim).collect();
        let is_unique = names.iter().collect::<BTreeSet<_>>().len() == names.len();
        match &names[..] {
            [first, further @ ..] if is_unique && !further.is_empty() => Ok(MetadataKeys {
                invoice: (*first != INVOICE).then(|| first.parse()).transpose()?,
                instalment: further.iter().map(|key| key.parse()).collect::<Result<_, _>>()?,
            }),
            _ => Err("name two or more different keys, the invoice's first, such as invoice_id,installment_id".to_owned()),
        }
    }
}

/// The keys that name an invoice: `invoice_id`, perhaps a second one, and the keys of instalments.
#[derive(Default)]
pub struct InvoiceKeys {
    second: Option<MetadataKey>,
    instalment: BTreeSet<MetadataKey>,
}

/// The invoice, the customer and the attempt that a payment names.
pub(super) struct PaymentMetadata {
    /// May be a list. Empty: none.
    pub invoice: String,
    /// Another program has put a different id under the second key.
    pub second_invoice: Option<InvoiceId>,
    /// Differs from `invoice` if a worker without these keys has charged the instalment.
    pub instalment: Option<InvoiceId>,
    /// Set if a billingd cluster has made the payment.
    pub key: Option<IdempotencyKey>,
    pub paid_by: PaidBy,
}

impl InvoiceKeys {
    /// `second` names an invoice as `invoice_id` does, and `instalment` an instalment of it.
    pub fn new(second: Option<MetadataKey>, instalment: BTreeSet<MetadataKey>) -> InvoiceKeys {
        InvoiceKeys { second, instalment }
    }

    /// Reads the invoice, the customer and the idempotency key from a payment's metadata.
    /// `customer` is Stripe's field of that name.
    ///
    /// A ledger's payment names the invoice for which it was made. Any other names its instalment,
    /// or else `invoice_id`, or else the value of the second key. The idempotency key counts only
    /// if it has the form of a ledger's key for that invoice.
    pub(super) fn names(
        &self,
        metadata: &BTreeMap<String, String>,
        customer: Option<&str>,
    ) -> PaymentMetadata {
        let get = |key: &str| metadata.get(key).filter(|text| !text.is_empty());
        let mut ids: Vec<_> = [OWN_INVOICE]
            .into_iter()
            .chain(self.iter())
            .filter_map(get)
            .map(|id| InvoiceId::respell(id.trim()))
            .collect();
        // Other programs use the same field, so the key must be a ledger's key of this invoice.
        let key = attempt_key(metadata)
            .and_then(|key| IdempotencyKey::parse(key).ok())
            .filter(|key| ids.first().is_some_and(|id| key.invoice.as_str() == id));
        let instalment = self.instalment(metadata, &ids, key.is_some());
        if key.is_some() {
            ids.truncate(1);
        } else if let Some(instalment) = &instalment {
            // The whole invoice is no second debt. An id that is an instalment's already may be
            // one.
            let whole = whole_invoice(instalment.as_str());
            ids.retain(|id| Some(id) != whole.as_ref() || whole_invoice(id).is_some());
            ids.insert(0, instalment.to_string());
        }
        let invoice = ids.first().cloned().unwrap_or_default();
        let second = ids.iter().find(|second| **second != invoice);
        let named = get(OWN_CUSTOMER).or(get(CUSTOMER));
        PaymentMetadata {
            second_invoice: second.and_then(|id| id.parse().ok()),
            invoice,
            instalment,
            key,
            paid_by: PaidBy::new(named.map(String::as_str), customer),
        }
    }

    /// Returns the id of the instalment that a payment names. `ids` are its values under the keys
    /// for an invoice, with that of the second key last. `by_ledger`: the first is a ledger's id.
    ///
    /// The job's values count before the id that a worker has made of them, because that worker may
    /// have had other keys. With the first two swapped, this worker's `7~1` was its `1~7`.
    fn instalment(
        &self,
        metadata: &BTreeMap<String, String>,
        ids: &[String],
        by_ledger: bool,
    ) -> Option<InvoiceId> {
        let first = ids.first()?;
        let as_written = whole_invoice(first).and_then(|_| first.parse().ok());
        let has_whole = metadata.contains_key(OWN_INVOICE);
        if self.instalment.is_empty() {
            return as_written.filter(|_| has_whole);
        }
        let values: Option<Vec<&str>> = self
            .instalment
            .iter()
            .map(|key| Some(metadata.get(key.as_str())?.trim()).filter(|value| !value.is_empty()))
            .collect();
        match values {
            Some(values) if has_whole || !(by_ledger && as_written.is_some()) => {
                instalment_id(ids.last()?, &values).ok()
            }
            Some(_) | None => as_written,
        }
    }

    /// Returns the path and query of a search for payments that name one of the invoices, or the
    /// whole invoice of an instalment among them.
    pub(super) fn search_path(&self, path: &str, invoices: &[InvoiceId], limit: u32) -> String {
        let mut ids: Vec<_> = invoices.iter().map(InvoiceId::to_string).collect();
        if !self.instalment.is_empty() {
            let wholes = invoices.iter().filter_map(|id| whole_invoice(id.as_str()));
            ids.extend(wholes.filter(|whole| !whole.is_empty()));
        }
        search_path(path, &self.iter().collect::<Vec<_>>(), &ids, limit)
    }

    fn iter(&self) -> impl Iterator<Item = &str> {
        [INVOICE]
            .into_iter()
            .chain(self.second.iter().map(MetadataKey::as_str))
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
            instalment: self.instalment,
            paid_by: self.paid_by,
            by_billingd: self.key.is_some(),
            amount_minor: amount_minor.unwrap_or(0),
            state,
            method_use: None,
        })
    }
}
