//! The nodes' events as JSON, for the HTTP route and for `billingctl events`. The doc comments of the
//! types and their fields are text of the OpenAPI file.

use billing_proto::v1;
use serde::Serialize;

use super::time;

/// Events in the order in which they happened.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EventPage {
    /// The oldest first.
    events: Vec<Event>,
    /// The `after` of your next call, also if `events` is empty.
    cursor: String,
    /// More events may exist already, even if `events` is empty.
    has_more: bool,
    /// Set only for an empty `after`: the cluster no longer has its oldest events. Read each of your
    /// invoices with `get-own-invoice` once.
    lacks_oldest: bool,
}

impl From<v1::ReadEventsResponse> for EventPage {
    fn from(sent: v1::ReadEventsResponse) -> Self {
        Self {
            events: sent.events.into_iter().map(Into::into).collect(),
            cursor: sent.cursor,
            has_more: sent.has_more,
            lacks_oldest: sent.lacks_oldest,
        }
    }
}

/// A change of an invoice.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Event {
    /// Identifies the event, and continues after it.
    cursor: String,
    /// Such as `payment`, `transfer`, `paid` or `person_needed`. A later release may add kinds, so
    /// store `current` for every kind.
    kind: String,
    /// The invoice that has changed.
    invoice_id: String,
    /// When the cluster recorded the change.
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    at: String,
    /// The same time in Unix milliseconds.
    at_unix_ms: i64,
    /// Who has made the change, as the audit log names the caller.
    actor: String,
    /// The entry that the event records, corrects or takes back. Null: it is about no entry.
    #[cfg_attr(feature = "openapi", schema(required))]
    entry: Option<EventEntry>,
    /// With `declined`: the code of the decline. With `person_needed`: why, such as `money_returned`.
    #[cfg_attr(feature = "openapi", schema(required))]
    reason: Option<String>,
    /// The words of the audit log, for people.
    detail: String,
    /// The invoice at the time of this call, which may be long after the event. Null: the ledger no
    /// longer has the invoice.
    #[cfg_attr(feature = "openapi", schema(required))]
    current: Option<EventInvoice>,
}

impl From<v1::Event> for Event {
    fn from(sent: v1::Event) -> Self {
        Self {
            cursor: sent.cursor,
            kind: sent.kind,
            invoice_id: sent.invoice_id,
            at: time(sent.at_unix_ms.unsigned_abs()),
            at_unix_ms: sent.at_unix_ms,
            actor: sent.actor,
            entry: sent.entry.map(Into::into),
            reason: if_set(sent.reason),
            detail: sent.detail,
            current: sent.current.map(Into::into),
        }
    }
}

/// Money that has moved, or a credit note.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EventEntry {
    /// The provider's id, the bank's reference, or the credit note's number.
    id: String,
    /// `payment`, `transfer`, `credit_note`, `refund`, or `dispute` for money that a bank takes back.
    kind: String,
    /// In the currency's minor unit, and never negative.
    amount_minor: i64,
    /// The ISO 4217 code. Null: the entry has come before its invoice, and has named none.
    #[cfg_attr(feature = "openapi", schema(required))]
    currency: Option<String>,
    /// With `refund` and `dispute`: the id of the payment.
    #[cfg_attr(feature = "openapi", schema(required))]
    payment_id: Option<String>,
}

impl From<v1::EventEntry> for EventEntry {
    fn from(sent: v1::EventEntry) -> Self {
        Self {
            id: sent.id,
            kind: sent.kind,
            amount_minor: sent.amount_minor,
            currency: if_set(sent.currency),
            payment_id: if_set(sent.payment_id),
        }
    }
}

/// An invoice as it is now. All amounts are in the currency's minor unit.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EventInvoice {
    /// `PENDING`, `PROCESSING`, `CHARGING`, `IN_DOUBT`, `WAITING`, `PAID`, `FAILED`, `REVIEW` or
    /// `CANCELLED`.
    status: String,
    /// Your id of the customer.
    customer_id: String,
    /// The ISO 4217 code.
    currency: String,
    /// The recorded total. Zero, with an empty currency and customer: it is not stated yet.
    total_minor: i64,
    /// The highest version so far.
    #[cfg_attr(feature = "openapi", schema(required))]
    version: Option<u64>,
    /// The sum of the credit notes.
    credited_minor: i64,
    /// What the customer must pay in all: the total, less credit notes and what you have given up.
    owed_minor: i64,
    /// Payments and transfers, less what a bank has returned.
    paid_minor: i64,
    /// What a bank has taken back.
    returned_minor: i64,
    /// What you have given back.
    refunded_minor: i64,
    /// What remains to be charged.
    due_minor: i64,
    /// What the customer has paid too much.
    to_refund_minor: i64,
    /// billingd lists the invoice for a person.
    needs_person: bool,
    /// With `needs_person`: why, such as `money_returned`.
    #[cfg_attr(feature = "openapi", schema(required))]
    person_reason: Option<String>,
    /// The entries that count now, the oldest first. A payment that is split counts with this
    /// invoice's part.
    entries: Vec<EventEntry>,
}

impl From<v1::EventInvoice> for EventInvoice {
    fn from(sent: v1::EventInvoice) -> Self {
        Self {
            status: sent.status,
            customer_id: sent.customer_id,
            currency: sent.currency,
            total_minor: sent.total_minor,
            version: sent.version,
            credited_minor: sent.credited_minor,
            owed_minor: sent.owed_minor,
            paid_minor: sent.paid_minor,
            returned_minor: sent.returned_minor,
            refunded_minor: sent.refunded_minor,
            due_minor: sent.due_minor,
            to_refund_minor: sent.to_refund_minor,
            needs_person: sent.needs_person,
            person_reason: if_set(sent.person_reason),
            entries: sent.entries.into_iter().map(Into::into).collect(),
        }
    }
}

fn if_set(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}
