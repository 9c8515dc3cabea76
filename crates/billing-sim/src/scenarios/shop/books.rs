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
    /// It has a charge, failed or not, or waits for the customer.
    pub was_confirmed: bool,
    pub was_declined: bool,
    /// The last decline asked for 3-D Secure.
    pub needs_authentication: bool,
    pub by_debit: bool,
    pub refunded: u64,
    pub disputed: bool,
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
        u64::from(self.has_succeeded()) * (self.amount - self.lost)
    }
}

/// All PaymentIntents, the oldest first.
#[derive(Default)]
pub struct Payments(Vec<Payment>);

impl Payments {
    /// Reads all PaymentIntents from the provider, with their charges, refunds and disputes.
    pub fn read(provider: &ProviderMachine) -> Result<Payments> {
        let objects = provider.execute("GET", "/_config/objects", "")?;
        let all = |kind: &str| objects[kind].as_array().into_iter().flatten();
        let mut parts = BTreeMap::<&str, Vec<&Value>>::new();
        for part in all("charges").chain(all("refunds")).chain(all("disputes")) {
            let intent = text(&part["payment_intent"]);
            parts.entry(intent).or_default().push(part);
        }
        let payments = all("payment_intents").map(|intent| {
            let parts = parts.remove(text(&intent["id"])).unwrap_or_default();
            payment(intent, &parts)
        });
        Ok(Payments(payments.collect()))
    }

    /// Gives each payment in `holders` to its invoice there.
    pub fn assign(&mut self, holders: &BTreeMap<String, String>) {
        for payment in &mut self.0 {
            if let Some(invoice) = holders.get(&payment.id) {
                payment.invoice.clone_from(invoice);
            }
        }
    }

    /// The payments of this invoice.
    pub fn of<'a>(&'a self, invoice: &'a str) -> impl Iterator<Item = &'a Payment> {
        self.0
            .iter()
            .filter(move |payment| payment.invoice == invoice)
    }

    /// The charges of all PaymentIntents.
    pub fn charges(&self) -> impl Iterator<Item = &Charge> {
        self.0.iter().flat_map(|payment| &payment.charges)
    }

    pub fn find(&self, id: &str) -> Option<&Payment> {
        self.0.iter().find(|payment| payment.id == id)
    }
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
        id: text(&intent["id"]).to_owned(),
        invoice: invoices.next().unwrap_or_default().to_owned(),
        amount: intent["amount"].as_u64().unwrap_or_default(),
        created_s: intent["created"].as_u64().unwrap_or_default(),
        status: text(&intent["status"]).to_owned(),
        ours: intent["metadata"]["idempotency_key"].is_string(),
        was_confirmed: !parts.is_empty() || intent["status"] == "requires_action",
        was_declined: sum("charge", "failed") > 0,
        needs_authentication: intent["last_payment_error"]["code"] == "authentication_required",
        by_debit: parts.iter().any(is_debit),
        refunded: sum("refund", "succeeded"),
        disputed: parts.iter().any(|part| part["object"] == "dispute"),
        open_disputes: parts
            .iter()
            .filter(|part| part["object"] == "dispute" && part["status"] == "under_review")
            .map(|dispute| text(&dispute["id"]).to_owned())
            .collect(),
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
