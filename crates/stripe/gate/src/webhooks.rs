//! Webhook events in the gate's terms, and the interface by which a provider verifies and reads its
//! own. `gate/events.rs` records them.

use std::sync::{Arc, PoisonError, RwLock};

use billing_proto::Failure;
use billing_types::{IdempotencyKey, InvoiceId, ObjectId};
use ring::hmac;

/// Verifies and parses one provider's webhook events. Every method is a pure function of its
/// arguments.
pub trait WebhookFormat: Send + Sync {
    /// Returns the provider's name and the header with its signature.
    fn sender(&self) -> WebhookSender;

    /// Returns the provider's id of the customer whose default payment method may have changed,
    /// if a verified body tells of that.
    fn updated_customer(&self, body: &[u8]) -> Option<String>;

    /// Checks that one of the secrets has signed `body` near `now_s` (Unix seconds).
    fn verify(
        &self,
        secrets: &WebhookSecrets,
        signature: &str,
        body: &[u8],
        now_s: u64,
    ) -> Result<(), BadSignature>;

    /// Parses a body that is verified. The error says why it is not an event.
    fn read(&self, body: &[u8]) -> Result<Event, String>;
}

/// What an HTTP server must know about the provider whose webhooks it receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WebhookSender {
    /// The provider's name, for messages.
    pub name: &'static str,
    /// The request header with the signature.
    pub signature_header: &'static str,
}

/// The signing secrets of a webhook endpoint: several during a rotation. `Debug` shows none.
#[derive(Clone, Debug)]
pub struct WebhookSecrets(Arc<RwLock<Arc<[hmac::Key]>>>);

impl WebhookSecrets {
    pub(crate) fn of_keys(keys: Vec<hmac::Key>) -> WebhookSecrets {
        WebhookSecrets(Arc::new(RwLock::new(keys.into())))
    }

    pub(crate) fn keys(&self) -> Arc<[hmac::Key]> {
        let keys = self.0.read().unwrap_or_else(PoisonError::into_inner);
        keys.clone()
    }

    /// Replaces the secrets with those of `new`, here and in every clone of this value.
    pub fn replace(&self, new: &WebhookSecrets) {
        let keys = new.keys();
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = keys;
    }
}

/// Why a signature was refused. Repeats no text of the request.
#[derive(Debug, PartialEq, Eq)]
pub enum BadSignature {
    /// The header does not have Stripe's form. Other providers return `NoMatch` instead.
    Malformed,
    NoMatch,
    /// The signature's time is this many seconds from ours.
    OutOfTolerance(u64),
}

impl std::error::Error for BadSignature {}

/// One event of a provider.
pub struct Event {
    /// The provider's id, for the log.
    pub id: String,
    /// The provider's name for the type of the event, for the log.
    pub kind: String,
    /// The event is about real money.
    pub live: bool,
    /// None: the event does not concern this gate. `Err`: its payment is unreadable.
    pub content: Result<Option<EventContent>, String>,
}

/// What an event has about a payment, a refund or a dispute.
pub enum EventContent {
    /// A snapshot event has the object as it was then.
    Snapshot(PaymentChange),
    /// A thin event only names the object.
    Thin(RelatedObject),
}

/// The object that a thin event names.
#[derive(Clone, Debug)]
pub struct RelatedObject {
    /// Safe as a segment of a path.
    pub id: ObjectId,
    /// The provider's name for the type of the object. It follows from the type of the event.
    pub kind: &'static str,
    /// The type of the snapshot event that tells the same.
    pub event: String,
    /// The event says that this payment has succeeded.
    pub is_success: bool,
}

/// What an event says about a payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PaymentChange {
    Succeeded(ReportedPayment),
    /// One try failed. A later try on the same object may be running, or may have succeeded.
    Failed(ReportedPayment),
    Cancelled(ReportedPayment),
    /// A refund or a dispute of this charge has changed. A returned debit is a dispute too.
    Returned(ObjectId),
}

/// A single-use object or a charge that names an invoice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedPayment {
    pub id: ObjectId,
    pub invoice: InvoiceId,
    /// A different id under the second metadata key.
    pub second_invoice: Option<InvoiceId>,
    /// Its metadata names an instalment, which the ledger may have under its whole invoice.
    pub is_instalment: bool,
    /// The key of the attempt that created it. None: another program or billingd 0.1 created it.
    pub key: Option<IdempotencyKey>,
}

/// What the gate has done with an event. In both cases the provider need not send the event again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receipt {
    /// The cluster has committed the fact.
    Recorded,
    /// There is nothing to record, for this reason.
    Ignored(&'static str),
}

/// Why an event was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum EventError {
    /// Nothing changed.
    #[error(transparent)]
    Signature(#[from] BadSignature),
    /// The event is signed, and unreadable or of the wrong mode. Nothing changed.
    #[error("the event is unusable: {0}")]
    Unusable(String),
    /// A part may be recorded. The next delivery of the event completes it.
    #[error("the event is not recorded yet: {0}")]
    TryLater(String),
}

impl EventError {
    /// Returns the cause without the words about an event, for callers that handle no event.
    pub(crate) fn reason(&self) -> String {
        match self {
            EventError::Signature(bad) => bad.to_string(),
            EventError::Unusable(why) | EventError::TryLater(why) => why.clone(),
        }
    }
}

/// Creates `EventError::TryLater` with this reason.
pub(crate) fn try_later(why: impl ToString) -> EventError {
    EventError::TryLater(why.to_string())
}

/// Creates `EventError::Unusable` with this reason.
pub(crate) fn unusable(why: impl ToString) -> EventError {
    EventError::Unusable(why.to_string())
}

impl From<Failure> for EventError {
    fn from(failure: Failure) -> EventError {
        EventError::TryLater(failure.to_string())
    }
}

/// Reads the payer of an invoice from its row in the merchant's SQL table.
pub trait RowPayers: Send + Sync {
    /// Whether it reads the table `source`. If so, a row without the provider's id means that no
    /// worker has it.
    fn reads(&self, _source: &str) -> bool {
        true
    }

    /// Returns the provider's id of the customer of the invoice `debt`, from the table `source`.
    /// None: no row names one. The error says why the row cannot be read now.
    fn provider_customer<'a>(
        &'a self,
        source: &'a str,
        debt: &'a billing_proto::v1::Invoice,
    ) -> futures::future::BoxFuture<'a, Result<Option<String>, String>>;
}
