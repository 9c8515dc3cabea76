//! The provider's books (its payments, refunds and disputes), as the shop's checks read them.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::Value;

use crate::machines::provider::ProviderMachine;

/// The codes of the sandbox's declines that say a method is stolen, lost, closed or revoked.
const CONDEMNING: [&str; 4] = [
    "lost_card",
    "stolen_card",
    "bank_account_closed",
    "debit_not_authorized",
];

/// One use of a payment method.
#[derive(Debug, Clone)]
pub struct Charge {
    pub method: String,
    /// In unix seconds.
    pub created_s: u64,
    pub has_succeeded: bool,
    pub has_failed: bool,
    /// Its decline has condemned the method, or the shop has lost a dispute of it.
    pub blocks_method: bool,
}

/// A PaymentIntent in live mode.
#[derive(Debug, Clone)]
pub struct Payment {
    pub id: String,
    /// The first one, if it lists several, until [`Payments::assign`].
    pub invoice: String,
    pub amount: u64,
    /// In unix seconds.
    pub created_s: u64,
    pub status: String,
    /// billingd created it.
    pub ours: bool,
    /// The idempotency key of billingd's attempt. Empty unless it is `ours`.
    pub key: String,
    /// It has a charge, failed or not, or waits for the customer.
    pub was_confirmed: bool,
    pub was_declined: bool,
    /// The last decline asked for 3-D Secure.
    pub needs_authentication: bool,
    pub by_debit: bool,
    pub refunded: u64,
    pub disputed: bool,
    /// The amount of each of its refunds and disputes, by id.
    pub returns: BTreeMap<String, u64>,
    /// The ids of the disputes that the shop has lost.
    pub lost_disputes: Vec<String>,
    /// The ids of its disputes that the bank has not decided yet.
    pub open_disputes: Vec<String>,
    /// What the bank took back for good.
    pub lost: u64,
    /// The oldest first.
    pub charges: Vec<Charge>,
}

impl Payment {
    pub fn has_succeeded(&self) -> bool {
        self.status == "succeeded"
    }

    /// Whether the payment is still processing.
    pub fn is_running(&self) -> bool {
        self.status == "processing"
    }

    /// Whether the PaymentIntent can still be paid: its status is one of `requires_*`.
    pub fn is_payable(&self) -> bool {
        self.status.starts_with("requires_")
    }

    /// The amount of a successful payment less lost disputes, or else 0. A refund does not lower
    /// it.
    pub fn paid(&self) -> u64 {
        if self.has_succeeded() {
            self.amount - self.lost
        } else {
            0
        }
    }

    /// What the shop still has of it, after refunds too.
    pub fn kept(&self) -> u64 {
        self.paid().saturating_sub(self.refunded)
    }
}

/// All PaymentIntents. Each is read again only when it may have changed.
#[derive(Default)]
pub struct Payments {
    /// The oldest first.
    by_invoice: BTreeMap<String, Vec<Payment>>,
    /// The invoice of each PaymentIntent.
    invoices: BTreeMap<String, String>,
}

impl Payments {
    /// Returns the ids of the PaymentIntents that were never read, the oldest first.
    pub fn unread(&self, provider: &ProviderMachine) -> Result<Vec<String>> {
        let mut unread = Vec::new();
        let mut after = String::new();
        loop {
            let page = list(provider, &format!("/v1/payment_intents?limit=1{after}"))?;
            let id = page.first().map(|intent| text(&intent["id"]));
            let Some(id) = id.filter(|id| !self.invoices.contains_key(*id)) else {
                unread.reverse();
                return Ok(unread);
            };
            after = format!("&starting_after={id}");
            unread.push(id.to_owned());
        }
    }

    /// Reads a PaymentIntent with its charges, refunds and disputes, and returns its invoice.
    pub fn read(&mut self, provider: &ProviderMachine, id: &str) -> Result<&str> {
        let intent = provider.execute("GET", &format!("/v1/payment_intents/{id}"), "")?;
        let parts_of = |kind| {
            list(
                provider,
                &format!("/v1/{kind}?limit=100&payment_intent={id}"),
            )
        };
        let mut parts = Vec::new();
        if !intent["latest_charge"].is_null() {
            parts = parts_of("charges")?;
        }
        if parts.iter().any(|charge| charge["amount_refunded"] != 0) {
            parts.extend(parts_of("refunds")?);
        }
        if parts.iter().any(|charge| charge["disputed"] == true) {
            parts.extend(parts_of("disputes")?);
        }
        parts.reverse();
        let mut payment = payment(&intent, &parts.iter().collect::<Vec<_>>());
        let invoice = self
            .invoices
            .entry(id.to_owned())
            .or_insert(payment.invoice);
        payment.invoice = invoice.clone();
        let payments = self.by_invoice.entry(invoice.clone()).or_default();
        match payments.iter_mut().find(|known| known.id == id) {
            Some(known) => *known = payment,
            None => payments.push(payment),
        }
        Ok(invoice)
    }

    /// Gives a payment that lists several invoices to another one of them.
    pub fn assign(&mut self, id: &str, invoice: &str) {
        let former = self.invoices.insert(id.to_owned(), invoice.to_owned());
        let payments = former.and_then(|former| self.by_invoice.get_mut(&former));
        let moved = payments.and_then(|all| all.extract_if(.., |payment| payment.id == id).next());
        if let Some(mut payment) = moved {
            invoice.clone_into(&mut payment.invoice);
            self.by_invoice
                .entry(invoice.to_owned())
                .or_default()
                .push(payment);
        }
    }

    /// The payments of this invoice, the oldest first.
    pub fn of(&self, invoice: &str) -> std::slice::Iter<'_, Payment> {
        self.by_invoice
            .get(invoice)
            .map_or(&[][..], Vec::as_slice)
            .iter()
    }

    pub fn find(&self, id: &str) -> Option<&Payment> {
        self.of(self.invoices.get(id)?)
            .find(|payment| payment.id == id)
    }
}

/// Returns the first page of a list, the newest object first.
fn list(provider: &ProviderMachine, path: &str) -> Result<Vec<Value>> {
    let mut page = provider.execute("GET", path, "")?;
    Ok(serde_json::from_value(page["data"].take())?)
}

/// `parts`: its charges, refunds and disputes.
fn payment(intent: &Value, parts: &[&Value]) -> Payment {
    let sum = |object: &str, status: &str| -> u64 {
        parts
            .iter()
            .filter(|part| part["object"] == object && part["status"] == status)
            .filter_map(|part| part["amount"].as_u64())
            .sum()
    };
    let is_debit = |part: &&Value| {
        part["status"] == "succeeded" && part["payment_method_details"]["type"] == "us_bank_account"
    };
    let id = |object: &Value| text(&object["id"]).to_owned();
    let disputes = |status: &str| {
        parts
            .iter()
            .filter(|part| part["object"] == "dispute" && part["status"] == status)
            .map(|dispute| id(dispute))
            .collect()
    };
    let lost = sum("dispute", "lost");
    let charge = |part: &&Value| Charge {
        method: text(&part["payment_method"]).to_owned(),
        created_s: part["created"].as_u64().unwrap_or_default(),
        has_succeeded: part["status"] == "succeeded",
        has_failed: part["status"] == "failed",
        blocks_method: CONDEMNING.contains(&text(&part["outcome"]["reason"]))
            || (part["status"] == "succeeded" && lost > 0),
    };
    let mut invoices = text(&intent["metadata"]["invoice_id"]).split(',');
    Payment {
        id: id(intent),
        invoice: invoices.next().unwrap_or_default().to_owned(),
        amount: intent["amount"].as_u64().unwrap_or_default(),
        created_s: intent["created"].as_u64().unwrap_or_default(),
        status: text(&intent["status"]).to_owned(),
        ours: intent["metadata"]["idempotency_key"].is_string(),
        key: text(&intent["metadata"]["idempotency_key"]).to_owned(),
        was_confirmed: !parts.is_empty() || intent["status"] == "requires_action",
        was_declined: sum("charge", "failed") > 0,
        needs_authentication: intent["last_payment_error"]["code"] == "authentication_required",
        by_debit: parts.iter().any(is_debit),
        refunded: sum("refund", "succeeded"),
        disputed: parts.iter().any(|part| part["object"] == "dispute"),
        returns: parts
            .iter()
            .filter(|part| part["object"] != "charge")
            .map(|part| (id(part), part["amount"].as_u64().unwrap_or_default()))
            .collect(),
        lost_disputes: disputes("lost"),
        open_disputes: disputes("under_review"),
        lost,
        charges: parts
            .iter()
            .filter(|part| part["object"] == "charge")
            .map(charge)
            .collect(),
    }
}

/// The JSON value as a string. Empty if it is not a string.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
