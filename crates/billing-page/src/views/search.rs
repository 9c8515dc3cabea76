//! Leads from the search box to the invoice with that id, payment or attempt, or else to the list
//! of all matches.

use axum::response::{IntoResponse, Redirect, Response};
use billing_types::limits::REFERENCE_LENGTH;
use billing_types::{IdempotencyKey, InvoiceId, Reference};
use jiff::civil::Date;
use tonic::{Code, Status};

use crate::selection::Selection;
use crate::visit::{Visit, url};

/// Redirects to the invoice with exactly this id or to the only one with this payment or
/// attempt, and otherwise to the invoices with such an id or customer.
pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    let text = visit.query.get("q").trim();
    let to = match only_invoice(visit, text).await? {
        Some(id) => url("/invoice", &[("id", &id), ("q", text)]),
        None if is_amount_or_date(text) => url("/invoices", &[("q", text)]),
        None => url("/invoices", &[("name", text)]),
    };
    Ok(Redirect::to(&to).into_response())
}

/// Without its punctuation, `119.00` is a part of some id in a large ledger.
fn is_amount_or_date(text: &str) -> bool {
    let is_number = text.chars().all(|c| c.is_ascii_digit() || ".,".contains(c));
    (is_number && text.contains(['.', ','])) || (text.contains('-') && text.parse::<Date>().is_ok())
}

/// The invoice with exactly this id, or else the only one with exactly this payment or attempt.
/// Reads only indexes, and the invoices that they name.
async fn only_invoice(visit: &Visit<'_>, text: &str) -> Result<Option<String>, Status> {
    if InvoiceId::new(text).is_ok() {
        match visit.api.invoice(text, true).await {
            Ok(_) => return Ok(Some(text.to_owned())),
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => return Err(status),
        }
    }
    if Reference::new(text).is_err() {
        return Ok(None);
    }
    let paid_by = Selection {
        reference: text.to_owned(),
        ..Selection::default()
    };
    let (invoices, next_token) = paid_by.read(&visit.api, 2, "", true).await?;
    Ok(match (&invoices[..], next_token.as_str()) {
        ([only], "") => Some(only.invoice_id().to_owned()),
        ([], _) => only_invoice_of_attempt(visit, text).await?,
        _ => None,
    })
}

/// The only invoice with this key or reference of an attempt, or with this payment that does not
/// count: a running, failed, returned or voided one.
async fn only_invoice_of_attempt(visit: &Visit<'_>, text: &str) -> Result<Option<String>, Status> {
    let mut names = vec![text.to_owned()];
    // A provider may show a reference in small letters.
    if text.len() == REFERENCE_LENGTH {
        names.push(text.to_ascii_uppercase());
    }
    let mut ids = visit.api.ids_with_names(names).await?;
    if let Ok(key) = IdempotencyKey::parse(text)
        && key.ledger.as_str() == visit.node.ledger_id
    {
        ids.push(key.invoice.to_string());
    }
    ids.sort_unstable();
    ids.dedup();
    // The index also has the ids for which the ledger keeps only early news. They have no page.
    Ok(match &visit.api.invoices_by_id(ids).await?[..] {
        [only] => Some(only.invoice_id().to_owned()),
        _ => None,
    })
}
