//! The commands behind the worker's HTTP API.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::debts::StateDebt;
use super::{ProviderAccount, SubmitInvoice, Terms};
use crate::debt::Owner;
use crate::ids::*;
use crate::limits::DETAILS_BYTES_MAX;

/// Begins the fingerprint of an attempt whose gate has read the invoice's charge request, which the
/// code calls its order.
pub const ORDER_FINGERPRINT_PREFIX: &[u8] = b"order:";

/// The fingerprint of every customer attempt. A fingerprint identifies a charge's parameters.
pub const CUSTOMER_FINGERPRINT: &[u8] = b"customer";

/// The decline code of an attempt whose customer the provider does not know.
pub const UNKNOWN_CUSTOMER: &str = "unknown_customer";

/// A request that gets an attempt only while exactly this amount is due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestAmount {
    pub request: RequestCharge,
    pub amount: AmountMinor,
}

/// Submits an invoice, or compares it with the recorded one, and asks for one attempt with this
/// payment method. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestCharge {
    /// Its customer is the provider's id of the customer. Its priority is ignored.
    pub submit: SubmitInvoice,
    pub account: ProviderAccount,
    pub method: MethodId,
    /// `method` is the customer's default. Scheduled retries use the default of their day.
    pub is_default: bool,
    /// No worker retries by itself: an attempt that ends unpaid leaves the invoice FAILED.
    pub caller_retries: bool,
    pub details: Option<PaymentDetails>,
    /// The declined attempt that the caller has seen. If it is the newest one, the request skips
    /// the wait after its decline.
    pub after_attempt: Option<AttemptNumber>,
}

impl RequestCharge {
    /// Returns the command that creates the invoice of this request, with the application as its
    /// owner and without a due date.
    #[doc(hidden)]
    pub fn statement(&self) -> StateDebt {
        let submit = SubmitInvoice {
            due_at: None,
            ..self.submit.clone()
        };
        StateDebt::new(submit, Owner::Api)
    }
}

/// A job's call gets a payment that has other metadata than the call. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportRepeat {
    pub invoice: InvoiceId,
    pub payment: Reference,
    /// A hash of the payment's id and the call's metadata. The ledger only compares it.
    pub digest: u64,
    /// The keys whose values differ: 1 to [`crate::limits::REPEAT_KEYS_MAX`].
    pub keys: Vec<MetadataName>,
}

/// Opens an attempt in which only the customer confirms the payment, or gives the open one more
/// time. Needs no lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenCustomerAttempt {
    pub invoice: InvoiceId,
    pub terms: Arc<Terms>,
}

impl Terms {
    /// Whether these are the terms of an attempt in which the customer confirms the payment.
    #[doc(hidden)]
    pub fn are_for_customer(&self) -> bool {
        self.fingerprint.as_bytes() == CUSTOMER_FINGERPRINT
    }

    /// Whether the fingerprint says that the gate has read the invoice's charge request, and so
    /// charges the payment method that it asks for.
    #[doc(hidden)]
    pub fn follows_order(&self) -> bool {
        self.fingerprint
            .as_bytes()
            .starts_with(ORDER_FINGERPRINT_PREFIX)
    }
}

/// Parameters for the provider, such as a description and a receipt address. The ledger does not
/// read them. They are personal data, so `Debug` hides them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaymentDetails(Arc<str>);

impl PaymentDetails {
    /// Refuses an empty text, and one above [`DETAILS_BYTES_MAX`] bytes.
    pub fn new(text: &str) -> Result<Self, OutOfBounds> {
        if (1..=DETAILS_BYTES_MAX).contains(&text.len()) {
            Ok(Self(Arc::from(text)))
        } else {
            Err(OutOfBounds::new("details", "at most 4096 bytes"))
        }
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for PaymentDetails {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PaymentDetails({} bytes)", self.0.len())
    }
}
