//! Customers, payment methods, PaymentIntents and charges, and their JSON.

use std::collections::BTreeMap;

use billing_env::MonoTime;
use serde_json::{Value, json};

use crate::cards::{Decline, MethodTraits};
use crate::details::Details;
use crate::error::ApiError;
use crate::limits::METADATA_PAIRS_MAX;

pub type Metadata = BTreeMap<String, String>;

/// Returns the metadata after the changes. An empty value removes its key. Fails if more than
/// `METADATA_PAIRS_MAX` pairs remain.
pub fn changed_metadata(
    old: &Metadata,
    changes: Vec<(String, String)>,
) -> Result<Metadata, ApiError> {
    let mut metadata = old.clone();
    metadata.extend(changes);
    metadata.retain(|_, value| !value.is_empty());
    if metadata.len() > METADATA_PAIRS_MAX {
        let message = format!("metadata holds {METADATA_PAIRS_MAX} pairs at most.");
        return Err(ApiError::invalid_value("metadata", message));
    }
    Ok(metadata)
}

#[derive(Default)]
pub struct Customer {
    pub id: String,
    pub created: u64,
    pub email: Option<String>,
    pub name: Option<String>,
    pub description: Option<String>,
    pub default_method: Option<String>,
    /// A card that was saved through the older APIs.
    pub default_source: Option<String>,
    /// The attached payment methods, the oldest first.
    pub methods: Vec<String>,
    pub metadata: Metadata,
}

impl Customer {
    pub fn to_json(&self) -> Value {
        json!({
            "id": self.id, "object": "customer", "created": self.created, "livemode": false, "email": self.email,
            "name": self.name, "description": self.description, "metadata": self.metadata,
            "invoice_settings": { "default_payment_method": self.default_method }, "default_source": self.default_source,
        })
    }
}

pub struct Method {
    pub id: String,
    pub created: u64,
    pub traits: MethodTraits,
    pub customer: Option<String>,
    pub metadata: Metadata,
}

impl Method {
    pub fn to_json(&self) -> Value {
        let MethodTraits {
            kind, brand, last4, ..
        } = self.traits;
        let details = match kind {
            "card" => json!({
                "brand": brand, "last4": last4, "exp_month": 12, "exp_year": 2040, "fingerprint": format!("{brand}{last4}"),
            }),
            "paypal" | "customer_balance" => json!({}),
            _ => json!({ "bank_name": brand, "last4": last4 }),
        };
        json!({
            "id": self.id, "object": "payment_method", "created": self.created, "livemode": false, "type": kind,
            kind: details, "customer": self.customer, "metadata": self.metadata,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntentStatus {
    RequiresPaymentMethod,
    RequiresConfirmation,
    RequiresAction,
    RequiresCapture,
    Processing,
    Succeeded,
    Canceled,
}

impl IntentStatus {
    pub fn as_str(self) -> &'static str {
        match self {
            IntentStatus::RequiresPaymentMethod => "requires_payment_method",
            IntentStatus::RequiresConfirmation => "requires_confirmation",
            IntentStatus::RequiresAction => "requires_action",
            IntentStatus::RequiresCapture => "requires_capture",
            IntentStatus::Processing => "processing",
            IntentStatus::Succeeded => "succeeded",
            IntentStatus::Canceled => "canceled",
        }
    }
}

/// The customer's next step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Challenge,
    Redirect,
    Transfer { remaining: u64 },
}

impl Action {
    fn to_json(self, currency: &str) -> Value {
        let (kind, details) = match self {
            Action::Challenge => (
                "use_stripe_sdk",
                json!({ "type": "three_d_secure_redirect" }),
            ),
            Action::Redirect => ("redirect_to_url", json!({ "url": "https://example.com/" })),
            Action::Transfer { remaining } => (
                "display_bank_transfer_instructions",
                json!({ "amount_remaining": remaining, "currency": currency, "type": "us_bank_transfer" }),
            ),
        };
        json!({ "type": kind, kind: details })
    }
}

pub struct Intent {
    pub id: String,
    pub created: u64,
    /// When it was created, for the search lag.
    pub created_at: MonoTime,
    pub amount: u64,
    pub currency: String,
    pub customer: Option<String>,
    pub method: Option<String>,
    /// The mandate of the newest confirmation.
    pub mandate: Option<String>,
    pub details: Details,
    pub allows_redirects: bool,
    pub manual_capture: bool,
    pub status: IntentStatus,
    /// Counts only in the status `requires_action`.
    pub action: Action,
    pub latest_charge: Option<String>,
    pub last_error: Option<Value>,
    pub cancellation_reason: Option<String>,
    pub canceled: Option<u64>,
    /// Indexes of its charges, the oldest first.
    pub charges: Vec<usize>,
}

impl Intent {
    pub fn client_secret(&self) -> String {
        format!("{}_secret_sandbox", self.id)
    }

    pub fn to_json(&self) -> Value {
        let amount_if = |status| {
            if self.status == status {
                self.amount
            } else {
                0
            }
        };
        let action = (self.status == IntentStatus::RequiresAction)
            .then(|| self.action.to_json(&self.currency));
        let redirects = if self.allows_redirects {
            "always"
        } else {
            "never"
        };
        let details = &self.details;
        let (automatic, method_types) = if details.method_types.is_empty() {
            (
                json!({ "enabled": true, "allow_redirects": redirects }),
                json!(["card"]),
            )
        } else {
            (Value::Null, json!(details.method_types))
        };
        json!({
            "id": self.id, "object": "payment_intent", "created": self.created, "livemode": false,
            "amount": self.amount, "currency": self.currency,
            "amount_received": amount_if(IntentStatus::Succeeded), "amount_capturable": amount_if(IntentStatus::RequiresCapture),
            "capture_method": if self.manual_capture { "manual" } else { "automatic" }, "confirmation_method": "automatic",
            "automatic_payment_methods": automatic, "payment_method_types": method_types,
            "client_secret": self.client_secret(),
            "customer": self.customer, "payment_method": self.method, "description": details.description,
            "receipt_email": details.receipt_email, "statement_descriptor_suffix": details.statement_suffix,
            "metadata": details.metadata, "status": self.status.as_str(), "latest_charge": self.latest_charge,
            "last_payment_error": self.last_error, "next_action": action,
            "cancellation_reason": self.cancellation_reason, "canceled_at": self.canceled,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChargeStatus {
    Pending,
    Succeeded,
    Failed,
    /// Not captured yet.
    Authorized,
    /// Cancelled before its capture.
    Released,
}

impl ChargeStatus {
    pub fn as_str(self) -> &'static str {
        match self {
            ChargeStatus::Pending => "pending",
            ChargeStatus::Succeeded => "succeeded",
            ChargeStatus::Failed => "failed",
            ChargeStatus::Authorized => "authorized",
            ChargeStatus::Released => "released",
        }
    }

    /// Returns the status that the API shows: `Authorized` and `Released` become `Succeeded`.
    pub fn in_api(self) -> ChargeStatus {
        match self {
            ChargeStatus::Authorized | ChargeStatus::Released => ChargeStatus::Succeeded,
            other => other,
        }
    }
}

pub struct Charge {
    pub id: String,
    pub created: u64,
    /// When it was created, for the search lag. A charge of a PaymentIntent has the time of the
    /// PaymentIntent.
    pub created_at: MonoTime,
    pub amount: u64,
    pub currency: String,
    pub customer: Option<String>,
    /// `None` for a direct charge.
    pub intent: Option<String>,
    pub method: String,
    pub method_kind: Option<&'static str>,
    pub mandate: Option<String>,
    pub details: Details,
    pub status: ChargeStatus,
    pub failure: Option<Decline>,
    /// The sum of its refunds.
    pub refunded: u64,
    /// Stays set after the merchant has won.
    pub disputed: bool,
    /// The sum of its lost disputes.
    pub lost: u64,
}

impl Charge {
    /// Whether lost disputes cover the whole amount. Refunds do not count.
    pub fn is_returned(&self) -> bool {
        self.lost >= self.amount
    }

    /// Whether the merchant gave all of the money back.
    pub fn is_refunded(&self) -> bool {
        self.refunded == self.amount
    }

    pub fn to_json(&self) -> Value {
        let captured = matches!(self.status, ChargeStatus::Pending | ChargeStatus::Succeeded);
        let status = self.status.in_api();
        json!({
            "id": self.id, "object": "charge", "created": self.created, "livemode": false, "amount": self.amount,
            "amount_captured": if captured { self.amount } else { 0 }, "amount_refunded": self.refunded, "refunded": self.is_refunded(),
            "captured": captured, "paid": status == ChargeStatus::Succeeded, "currency": self.currency,
            "customer": self.customer, "payment_intent": self.intent, "payment_method": self.method,
            "description": self.details.description, "metadata": self.details.metadata, "status": status.as_str(),
            "receipt_email": self.details.receipt_email, "statement_descriptor_suffix": self.details.statement_suffix,
            "payment_method_details": self.method_details(),
            "failure_code": self.failure.map(|decline| decline.code),
            "failure_message": self.failure.map(|decline| decline.message),
            "outcome": self.outcome(), "disputed": self.disputed,
        })
    }

    fn method_details(&self) -> Value {
        let mut details = json!({ "type": self.method_kind });
        if let (Some(kind), Some(mandate)) = (self.method_kind, &self.mandate) {
            details[kind] = json!({ "mandate": mandate });
        }
        details
    }

    fn outcome(&self) -> Value {
        let decline = self.failure.as_ref();
        let (kind, network_status) = match decline {
            Some(_) => ("issuer_declined", "declined_by_network"),
            None => ("authorized", "approved_by_network"),
        };
        json!({
            "type": kind, "network_status": network_status,
            "reason": decline.and_then(|decline| decline.decline_code),
            "advice_code": decline.and_then(|decline| decline.advice_code),
            "network_decline_code": decline.and_then(|decline| decline.network_decline_code),
            "network_advice_code": decline.and_then(|decline| decline.network_advice_code),
        })
    }
}

/// How money goes back to a customer.
#[derive(Clone, Copy)]
pub enum ReturnKind {
    Refund,
    Dispute,
}

impl ReturnKind {
    pub fn name(self) -> &'static str {
        match self {
            ReturnKind::Refund => "refund",
            ReturnKind::Dispute => "dispute",
        }
    }
}
