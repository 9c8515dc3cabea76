//! How invoices look.

pub use billing_explain::advice_for;
pub use billing_explain::decline::last_decline;
pub use billing_explain::invoice::id;
use billing_explain::{
    attempt::{account, attempt_state},
    audience::Audience,
    collection::invoice_step,
    fields::{self, Reader, amount, balance_cells, customer_lines},
    invoice::terms,
    story::open_at_provider,
};
use billing_proto::v1::{self, InvoiceStatus};

use super::{
    Card, InvoiceFacts, Json, Row,
    json::{object, status},
};
use crate::{args::Format, text::customer_name};

/// A row of `charge list`: the JSON of the invoice, with the columns of its open attempt.
pub struct ChargeRow(pub InvoiceFacts);

impl ChargeRow {
    /// `amounts` stand between the key and the provider.
    fn cells_with<const N: usize>(&self, amounts: [String; N], note: String) -> Vec<String> {
        let ChargeRow(state) = self;
        let numbered =
            |attempt: &v1::ChargeAttempt| format!("{} {}", attempt.number, attempt_state(attempt));
        let sent = state.invoice_message();
        let number = sent.open_attempt.as_ref().map(numbered);
        let attempt = sent.open_attempt.clone().unwrap_or_default();
        let mut cells = vec![
            state.invoice_id().to_owned(),
            status(sent.status),
            number.unwrap_or_default(),
            attempt.idempotency_key,
        ];
        let pending = state.pending_payments().first();
        cells.extend(amounts);
        cells.extend([
            terms(sent).map(account).unwrap_or_default(),
            pending.map_or(attempt.provider_object, |first| first.payment_id.clone()),
            note,
            advice_for(state),
        ]);
        cells
    }
}

impl Row for ChargeRow {
    const HEADERS: &'static [&'static str] = &[
        "INVOICE", "STATUS", "ATTEMPT", "KEY", "AMOUNT", "OPEN", "PROVIDER", "OBJECT", "NOTE",
        "NEXT",
    ];
    const CSV_HEADERS: &'static [&'static str] = &[
        "invoice",
        "status",
        "attempt",
        "key",
        "amount_minor",
        "provider",
        "object",
        "note",
        "next",
        "due_minor",
        "to_refund_minor",
        "amount",
    ];
    fn cells(&self) -> Vec<String> {
        let ChargeRow(state) = self;
        let amounts = [state.total_text(), state.to_collect_text()];
        self.cells_with(amounts, state.note_for_people())
    }
    fn csv_cells(&self) -> Vec<String> {
        let ChargeRow(state) = self;
        let submitted = state.invoice_message().invoice.as_ref().map(amount);
        let mut cells = self.cells_with([submitted.unwrap_or_default()], state.note.clone());
        let sums = [state.open_minor(), state.sums().to_refund.cast_signed()];
        cells.extend(sums.map(|sum| sum.to_string()));
        cells.push(state.amount_text(state.amount_minor()));
        cells
    }
    fn name(&self) -> String {
        self.0.invoice_id().to_owned()
    }
    fn json(self) -> Json {
        self.0.into()
    }
}

fn reader(format: Format) -> Reader {
    match format {
        Format::Table => Reader::Person,
        Format::Json | Format::Jsonl | Format::Name | Format::Csv => Reader::Program,
    }
}

/// The answer of `invoice get`. `now_ms` and `zone` are this machine's clock and time zone.
pub fn invoice(
    state: InvoiceFacts,
    now_ms: u64,
    zone: &jiff::tz::TimeZone,
    format: Format,
) -> Card {
    let reader = reader(format);
    // A program may take the CSV column `next` for a sign of a question.
    let step = invoice_step(Audience::Operator, &state).filter(|_| reader == Reader::Person);
    let next = match (step, state.step()) {
        (Some(step), Some(_)) => step,
        (Some(step), None) => match open_at_provider(&state) {
            Some(open) => format!("{open} For the operator: {step}"),
            None => step,
        },
        (None, Some(_)) => advice_for(&state),
        (None, None) => open_at_provider(&state).unwrap_or_default(),
    };
    Card {
        lines: fields::lines(&state, now_ms, zone, next, reader),
        name: state.invoice_id().to_owned(),
        json: state.into(),
    }
}

/// Formats the numbers of invoices by status: `2 PAID, 1 REVIEW`.
pub fn counts(invoices: &[(String, u64)]) -> String {
    invoices
        .iter()
        .map(|(status, count)| format!("{count} {status}"))
        .collect::<Vec<_>>()
        .join(", ")
}

/// An object with a field for each status.
pub fn by_status(invoices: Vec<(String, u64)>) -> Json {
    let fields = invoices
        .into_iter()
        .map(|(status, count)| (status.into(), count.into()));
    Json::Object(fields.collect())
}

/// Returns the card with an invoice's id and its status after a command has changed it.
pub fn changed(invoice_id: String, now: impl Into<i32>) -> Card {
    let status = status(now);
    Card {
        lines: vec![("invoice", invoice_id.clone()), ("status", status.clone())],
        name: invoice_id.clone(),
        json: object! { invoice_id, status },
    }
}

/// Returns the card for an invoice on which an operator has recorded an entry. It has the customer
/// and the sums, so that the operator notices a mistyped id. `state` is None if the invoice could
/// not be read, and then `now` is its status.
pub fn with_entry(
    invoice_id: String,
    now: InvoiceStatus,
    state: Option<&InvoiceFacts>,
    format: Format,
) -> Card {
    let mut card = changed(
        invoice_id,
        state.map_or(now.into(), |state| state.invoice_message().status),
    );
    if let Some(state) = state {
        card.lines.extend(customer_lines(state, reader(format)));
        if format == Format::Csv {
            card.lines
                .extend(balance_cells(state, state.payment_date()));
            let name = customer_name(state.customer_id());
            card.lines.push(("customer name", name));
        }
    }
    card.json = card.json.merge(object! {
        invoice: state.and_then(|state| state.invoice_message().invoice.clone()),
        balance: state.and_then(|state| state.message().balance.clone()),
        closing_object: state.map(|state| state.closing_object),
    });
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
            let state = InvoiceFacts::from(v1::GetInvoiceResponse {
                status: InvoiceStatus::Charging.into(),
                open_attempt: Some(v1::ChargeAttempt {
                    terms: Some(terms),
                    ..Default::default()
                }),
                ..Default::default()
            });
            let card = invoice(state.clone(), 0, &jiff::tz::TimeZone::UTC, Format::Table);
            let provider = card
                .lines
                .into_iter()
                .find(|(label, _)| *label == "provider");
            (
                provider.expect("a line for the provider").1,
                InvoiceRow::new(state.clone(), 0).cells()[2].clone(),
                ChargeRow(state).cells()[6].clone(),
            )
        };
        let live = "stripe acct_1 LIVE";
        let test = "stripe acct_1 test";
        assert_eq!(shown(true), (live.into(), "LIVE".into(), live.into()));
        assert_eq!(shown(false), (test.into(), "test".into(), test.into()));
    }
}
