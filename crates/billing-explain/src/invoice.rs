//! Reads single values of a node's messages, for the code that prints them or has only the answer
//! of `GetInvoice`. Advice and forms read [`crate::facts::InvoiceFacts`].

use billing_proto::v1::{self, GetInvoiceResponse};
use billing_types::{RefusalKind, refusal_kind};

use crate::text::{date, time};

/// The terms of the newest attempt. None: there was no attempt.
pub fn terms(state: &GetInvoiceResponse) -> Option<&v1::ChargeTerms> {
    let open = state.open_attempt.as_ref();
    open.and_then(|attempt| attempt.terms.as_ref())
        .or(state.last_terms.as_ref())
}

/// Returns the invoice's id, or else the id in its lease. Empty: the answer has neither.
pub fn id(state: &GetInvoiceResponse) -> String {
    let invoice = state.invoice.as_ref().map(|invoice| &invoice.invoice_id);
    let lease = state.lease.as_ref().map(|lease| &lease.invoice_id);
    invoice.or(lease).cloned().unwrap_or_default()
}

/// Formats the due date as [`date`] does. Empty: there is none.
pub fn due(invoice: &v1::Invoice) -> String {
    invoice
        .due_at
        .as_ref()
        .map(|due| date(&time(due)))
        .unwrap_or_default()
}

/// Whether a bank has declined with this code. False for a code with which the gate or the provider
/// refuses before a bank is asked.
pub fn is_by_bank(code: &str) -> bool {
    refusal_kind(code, true) == RefusalKind::Bank
}

/// `pi` for `pi_3MtwBw`. None: the id has no prefix.
fn object_kind(id: &str) -> Option<&str> {
    id.split_once('_').map(|(kind, _)| kind)
}

/// Whether two ids of a provider name the same kind of object, such as two payment intents.
pub fn same_kind(one: &str, other: &str) -> bool {
    object_kind(one).is_some() && object_kind(one) == object_kind(other)
}
