//! The refusals that several commands share, and when each one is true.

use billing_core::*;

use super::Invoice;

/// The wait that a refusal names while a worker must cancel the invoice's object.
pub const CLOSING_OBJECT_MS: u64 = 1_000;

/// Whether these are the terms of an attempt that the customer confirms.
pub fn is_for_customer(terms: &Terms) -> bool {
    terms.fingerprint.as_bytes() == b"customer"
}

/// Refuses the command if there is any reason to.
pub fn refuse_for(reasons: Vec<Rejection>) -> Result<(), Vec<Rejection>> {
    if reasons.is_empty() {
        return Ok(());
    }
    Err(reasons)
}

pub fn not_found(id: &InvoiceId) -> Rejection {
    let invoice = id.clone();
    Rejection::NotFound { invoice }
}

pub fn not_submitted(id: &InvoiceId) -> Rejection {
    let invoice = id.clone();
    Rejection::NotSubmitted { invoice }
}

pub fn lease_ended(id: &InvoiceId, token: FencingToken) -> Rejection {
    let invoice = id.clone();
    Rejection::LeaseEnded { invoice, token }
}

pub fn already_paid(id: &InvoiceId, invoice: &Invoice) -> Rejection {
    Rejection::AlreadyPaid {
        invoice: id.clone(),
        reference: invoice.charges[0].clone(),
    }
}

pub fn invalid_field() -> Rejection {
    Rejection::InvalidArgument {
        field: "".into(),
        bound: "".into(),
    }
}

pub fn no_open_attempt(id: &InvoiceId) -> Rejection {
    let invoice = id.clone();
    Rejection::NoOpenAttempt { invoice }
}

pub fn charge_recorded(id: &InvoiceId, reference: &Reference) -> Rejection {
    let invoice = id.clone();
    let reference = reference.clone();
    Rejection::ChargeRecorded { invoice, reference }
}

pub fn wrong_key(id: &InvoiceId, key: &IdempotencyKey) -> Rejection {
    let invoice = id.clone();
    let presented = key.clone();
    Rejection::WrongKey { invoice, presented }
}

/// Why this key is not that of the unresolved attempt.
pub fn attempt_reasons(id: &InvoiceId, invoice: &Invoice, key: &IdempotencyKey) -> Vec<Rejection> {
    let was_issued = invoice
        .attempts
        .iter()
        .any(|attempt| attempt.number == key.number);
    match invoice.live() {
        Some(attempt) if attempt.number == key.number => Vec::new(),
        Some(_) => vec![wrong_key(id, key)],
        None if was_issued => vec![no_open_attempt(id)],
        None => vec![no_open_attempt(id), wrong_key(id, key)],
    }
}

pub fn attempts_used_up(id: &InvoiceId, invoice: &Invoice) -> Option<Rejection> {
    let is_used_up = invoice.highest >= limits::ATTEMPT_NUMBER_MAX;
    let invoice = id.clone();
    is_used_up.then_some(Rejection::AttemptsUsedUp { invoice })
}

pub fn other_object(id: &InvoiceId, invoice: &Invoice, presented: &ObjectId) -> Option<Rejection> {
    let recorded = invoice.object.as_ref().map(|object| object.id.clone());
    (recorded.as_ref() != Some(presented)).then(|| Rejection::OtherObject {
        invoice: id.clone(),
        presented: presented.clone(),
        recorded,
    })
}

pub fn wrong_terms(id: &InvoiceId, field: &'static str) -> Rejection {
    Rejection::WrongTerms {
        invoice: id.clone(),
        field: field.into(),
        recorded: "".into(),
        presented: "".into(),
    }
}

pub fn other_account(id: &InvoiceId, recorded: &Terms, presented: &Terms) -> Vec<Rejection> {
    let mut reasons = Vec::new();
    if recorded.provider != presented.provider {
        reasons.push(wrong_terms(id, "provider"));
    }
    if recorded.account != presented.account {
        reasons.push(wrong_terms(id, "account"));
    }
    if recorded.live != presented.live {
        reasons.push(wrong_terms(id, "mode"));
    }
    reasons
}
