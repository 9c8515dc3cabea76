//! Every form in which programs and people see the fields of an invoice: JSON, CSV, the lines of
//! `billingctl invoice get`, and the details in the web UI. A new field is shown by this file
//! alone.

use billing_core::WallTime;
use billing_proto::{
    convert::timestamp,
    v1::{self, GetInvoiceResponse, InvoiceStatus},
};
use jiff::tz::TimeZone;
use prost_types::Timestamp;

use crate::{
    attempt::{account, attempt_lines, lease_lines, mode},
    invoice::{due, id, last_decline, next_attempt, next_attempt_in_ms, payments, terms},
    json::{self, Json, object, status, time},
};

impl From<v1::Invoice> for Json {
    fn from(invoice: v1::Invoice) -> Json {
        object! {
            v1::Invoice {
                invoice_id, customer_id, amount_minor, currency, due_at: due_at.as_ref().map(time),
                priority,
            } = invoice
        }
    }
}

impl From<GetInvoiceResponse> for Json {
    fn from(mut state: GetInvoiceResponse) -> Json {
        state.charge_references = payments(&state).to_vec();
        object! {
            GetInvoiceResponse {
                invoice, status: json::status(status), lease, open_attempt, charge_reference, attempts,
                note, applied_index, next_attempt_in_ms, reason, charge_references,
                struck_references, last_terms,
            } = state
        }
    }
}

impl From<InvoiceRow> for Json {
    fn from(row: InvoiceRow) -> Json {
        let derived = object! {
            paid_at: row.paid_at.as_ref().map(time),
            last_decline: last_decline(&row.state),
            next_attempt_at: row.next_attempt_at(),
        };
        Json::from(row.state).merge(derived)
    }
}

/// An invoice in a list, with the values that follow from its state.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct InvoiceRow {
    pub state: GetInvoiceResponse,
    /// None: not PAID, not looked up, or older than the audit log reaches.
    pub paid_at: Option<Timestamp>,
    /// This machine's time when the invoice was read.
    pub now_ms: u64,
}

impl InvoiceRow {
    /// The columns of [`InvoiceRow::csv`]. Programs read them, so a new one goes last.
    pub const CSV_COLUMNS: &'static [&'static str] = &[
        "invoice_id",
        "customer_id",
        "amount_minor",
        "currency",
        "due_at",
        "status",
        "mode",
        "paid_at",
        "reference",
        "attempts",
        "last_decline",
        "next_attempt_at",
        "reason",
    ];

    /// Without a payment date.
    pub fn new(state: GetInvoiceResponse, now_ms: u64) -> InvoiceRow {
        InvoiceRow {
            state,
            paid_at: None,
            now_ms,
        }
    }

    /// One cell for each of [`InvoiceRow::CSV_COLUMNS`].
    pub fn csv(&self) -> Vec<String> {
        let state = &self.state;
        let invoice = state.invoice.clone().unwrap_or_default();
        vec![
            id(state),
            invoice.customer_id,
            invoice.amount_minor.to_string(),
            invoice.currency,
            invoice.due_at.as_ref().map(time).unwrap_or_default(),
            status(state.status),
            self.mode(),
            self.paid_at.as_ref().map(time).unwrap_or_default(),
            payments(state).join(", "),
            state.attempts.to_string(),
            last_decline(state).unwrap_or_default().to_owned(),
            self.next_attempt_at().unwrap_or_default(),
            self.reason().to_owned(),
        ]
    }

    /// RFC 3339, to the second.
    pub fn next_attempt_at(&self) -> Option<String> {
        let wait_ms = next_attempt_in_ms(&self.state, self.now_ms)?;
        let at = timestamp(WallTime(self.now_ms.saturating_add(wait_ms)));
        Some(time(&Timestamp { nanos: 0, ..at }))
    }

    /// Why the invoice is not paid. Leaves out a note that only repeats the decline code.
    pub fn reason(&self) -> &str {
        let state = &self.state;
        match (state.status(), state.reason.as_str()) {
            (_, "") if state.note.starts_with("declined: ") => "",
            (InvoiceStatus::Review, _) | (_, "") => &state.note,
            (_, reason) => reason,
        }
    }

    /// `LIVE` or `test`. Empty before the first charge attempt.
    pub fn mode(&self) -> String {
        terms(&self.state).map(mode).unwrap_or_default().to_owned()
    }
}

/// The labelled values of `billingctl invoice get`. `review_next` tells how to end a REVIEW.
pub fn lines(
    state: &GetInvoiceResponse,
    now_ms: u64,
    zone: &TimeZone,
    review_next: String,
) -> Vec<(&'static str, String)> {
    let mut lines = vec![
        ("invoice", id(state)),
        ("status", status(state.status)),
        ("next attempt", next_attempt(state, now_ms, zone)),
        ("reason", state.reason.clone()),
        ("note", state.note.clone()),
        ("next", review_next),
    ];
    if let Some(invoice) = &state.invoice {
        lines.extend(customer_lines(invoice));
        lines.push(("due", due(invoice)));
        lines.push(("priority", invoice.priority.to_string()));
    }
    lines.push(("charge", payments(state).join(", ")));
    lines.push(("attempts", state.attempts.to_string()));
    match &state.open_attempt {
        Some(attempt) => lines.extend(attempt_lines(attempt)),
        None => lines.push(("provider", terms(state).map(account).unwrap_or_default())),
    }
    if let Some(lease) = &state.lease {
        lines.extend(lease_lines(lease).into_iter().skip(1));
    }
    lines
}

/// The customer and the amount, by which an operator recognizes an invoice.
pub fn customer_lines(invoice: &v1::Invoice) -> [(&'static str, String); 2] {
    [
        ("customer", invoice.customer_id.clone()),
        ("amount", format!("{} (minor units)", amount(invoice))),
    ]
}

/// The amount in minor units, and the currency: `1250 EUR`.
pub fn amount(invoice: &v1::Invoice) -> String {
    format!("{} {}", invoice.amount_minor, invoice.currency)
}

/// The labelled values that the web UI shows beside the id, the status and the amount.
pub fn details(state: &GetInvoiceResponse) -> Vec<(&'static str, String)> {
    let invoice = state.invoice.clone().unwrap_or_default();
    let mut details = vec![
        ("Customer", invoice.customer_id.clone()),
        ("Due", due(&invoice)),
        ("Attempts", state.attempts.to_string()),
    ];
    if let Some(terms) = terms(state) {
        details.push((
            "Provider",
            format!("{}, account {}", terms.provider, terms.account),
        ));
        details.push(("Mode", if terms.live { "Live" } else { "Test" }.to_owned()));
    }
    if let Some(attempt) = &state.open_attempt {
        details.push(("Idempotency key", attempt.idempotency_key.clone()));
        details.push(("Provider's object", attempt.provider_object.clone()));
    }
    details.push(("Payments", payments(state).join(", ")));
    details.push(("Struck payments", state.struck_references.join(", ")));
    if let Some(lease) = &state.lease {
        details.push(("Held by", lease.holder.clone()));
    }
    details
}
