//! How invoices look, and which command ends a REVIEW.

pub use billing_explain::invoice::{id, last_decline, payments};
use billing_explain::{
    attempt::{account, attempt_state},
    fields::{self, amount, customer_lines},
    invoice::terms,
};
use billing_proto::v1::{self, GetInvoiceResponse, InvoiceStatus};

use super::{
    Card, Json, Row,
    json::{object, status},
};
use crate::text::quoted;

/// A row of `charge list`: the JSON of the invoice, with the columns of its open attempt.
pub struct ChargeRow(pub GetInvoiceResponse);

impl Row for ChargeRow {
    const HEADERS: &'static [&'static str] = &[
        "INVOICE",
        "STATUS",
        "ATTEMPT",
        "KEY",
        "AMOUNT MINOR",
        "PROVIDER",
        "OBJECT",
        "NOTE",
        "NEXT",
    ];
    fn cells(&self) -> Vec<String> {
        let ChargeRow(state) = self;
        let numbered =
            |attempt: &v1::ChargeAttempt| format!("{} {}", attempt.number, attempt_state(attempt));
        let attempt = state.open_attempt.clone().unwrap_or_default();
        vec![
            id(state),
            status(state.status),
            state
                .open_attempt
                .as_ref()
                .map(numbered)
                .unwrap_or_default(),
            attempt.idempotency_key,
            state.invoice.as_ref().map(amount).unwrap_or_default(),
            terms(state).map(account).unwrap_or_default(),
            attempt.provider_object,
            state.note.clone(),
            review_next(state),
        ]
    }
    fn name(&self) -> String {
        id(&self.0)
    }
    fn json(self) -> Json {
        self.0.into()
    }
}

/// The answer of `invoice get`. `now_ms` and `zone` are this machine's clock and time zone.
pub fn invoice(state: GetInvoiceResponse, now_ms: u64, zone: &jiff::tz::TimeZone) -> Card {
    Card {
        lines: fields::lines(&state, now_ms, zone, review_next(&state)),
        name: id(&state),
        json: state.into(),
    }
}

/// The commands by which an operator ends a REVIEW. Empty for an invoice in another status.
pub fn review_next(state: &GetInvoiceResponse) -> String {
    if state.status() != InvoiceStatus::Review {
        return String::new();
    }
    let invoice_id = quoted(&id(state));
    let submitted = state
        .invoice
        .as_ref()
        .is_some_and(|invoice| !invoice.customer_id.is_empty());
    let strike = |reference: &str| {
        let argument = quoted(reference);
        format!(
            "refund {reference}, then: billingctl charge strike {invoice_id} --reference {argument} --evidence TEXT"
        )
    };
    if let Some(attempt) = &state.open_attempt {
        let key = quoted(&attempt.idempotency_key);
        return format!(
            "look for this key at the provider, then: billingctl charge resolve {invoice_id} --key {key} --not-charged --evidence TEXT, \
             or --charged REFERENCE if money moved"
        );
    }
    match payments(state) {
        [] => format!(
            "billingctl invoice requeue {invoice_id} --reason TEXT, or billingctl invoice cancel {invoice_id} --reason TEXT"
        ),
        [only] if submitted => format!(
            "if it pays the invoice: billingctl charge resolve {invoice_id} --charged {} --evidence TEXT; if not: {}",
            quoted(only),
            strike(only)
        ),
        // The newest payment is the unexpected one.
        [.., last] => strike(last),
    }
}

/// `2 PAID, 1 REVIEW`
pub fn counts(invoices: &[(String, u64)]) -> String {
    let counts = invoices
        .iter()
        .map(|(status, count)| format!("{count} {status}"));
    counts.collect::<Vec<_>>().join(", ")
}

/// An object with a field for each status.
pub fn by_status(invoices: Vec<(String, u64)>) -> Json {
    let fields = invoices
        .into_iter()
        .map(|(status, count)| (status.into(), count.into()));
    Json::Object(fields.collect())
}

/// The status of an invoice after a command has changed it.
pub fn changed(invoice_id: String, now: impl Into<i32>) -> Card {
    let status = status(now);
    Card {
        lines: vec![("invoice", invoice_id.clone()), ("status", status.clone())],
        name: invoice_id.clone(),
        json: object! { invoice_id, status },
    }
}

/// An invoice that an operator marked PAID, with its customer and amount, which show a mistyped id.
/// `invoice` is None when it could not be read.
pub fn marked_paid(invoice_id: String, now: InvoiceStatus, invoice: Option<v1::Invoice>) -> Card {
    let mut card = changed(invoice_id, now);
    card.lines.extend(invoice.iter().flat_map(customer_lines));
    card.json = card.json.merge(object! { invoice });
    card
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::InvoiceRow;

    #[test]
    fn a_live_attempt_looks_unlike_a_test_attempt() {
        let shown = |live| {
            let terms = v1::ChargeTerms {
                provider: "stripe".into(),
                account: "acct_1".into(),
                live,
                ..Default::default()
            };
            let state = GetInvoiceResponse {
                status: InvoiceStatus::Charging.into(),
                open_attempt: Some(v1::ChargeAttempt {
                    terms: Some(terms),
                    ..Default::default()
                }),
                ..Default::default()
            };
            let card = invoice(state.clone(), 0, &jiff::tz::TimeZone::UTC);
            let provider = card
                .lines
                .into_iter()
                .find(|(label, _)| *label == "provider");
            (
                provider.expect("a line for the provider").1,
                InvoiceRow::new(state.clone(), 0).cells()[2].clone(),
                ChargeRow(state).cells()[5].clone(),
            )
        };
        let (live, test) = ("stripe acct_1 LIVE", "stripe acct_1 test");
        assert_eq!(shown(true), (live.into(), "LIVE".into(), live.into()));
        assert_eq!(shown(false), (test.into(), "test".into(), test.into()));
    }
}
