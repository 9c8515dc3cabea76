//! `invoice explain`: the story of an invoice as rows, and the command that an operator runs next.

use billing_explain::audience::Audience;
use billing_explain::journal::action_name;
use billing_explain::own_sum;
use billing_explain::story::{self, Event};
pub use billing_explain::story::{events, next_step_lines, summary};
use jiff::tz::TimeZone;

use super::{
    InvoiceFacts, Json, Row,
    json::{object, time},
};
use crate::text::id_argument;

impl Row for Event {
    const HEADERS: &'static [&'static str] = &["TIME", "EVENT"];
    fn cells(&self) -> Vec<String> {
        vec![self.local_time.clone(), self.text_with_count()]
    }
    fn name(&self) -> String {
        self.text.clone()
    }
    fn json(self) -> Json {
        object! { time: time(&self.first_at), text: self.text, count: self.count }
    }
}

/// Returns the sum of an own invoice as aligned lines. Empty: the invoice has no such sum.
pub fn sum_lines(state: &InvoiceFacts) -> Vec<String> {
    let lines = own_sum::sum_lines(state);
    let label_width = lines.iter().map(|(label, _)| label.len()).max();
    let amount_width = lines.iter().map(|(_, amount)| amount.len()).max();
    let (label_width, amount_width) = label_width.zip(amount_width).unwrap_or_default();
    lines
        .iter()
        .map(|(label, amount)| format!("  {label:label_width$}  {amount:>amount_width$}"))
        .collect()
}

/// Says what an operator can undo, and with which command. None: nothing.
pub fn undoable(state: &InvoiceFacts) -> Option<String> {
    let actions = state.undoable().iter();
    let names: Vec<_> = actions.map(|action| action_name(state, action)).collect();
    let id = id_argument(state.invoice_id());
    (!names.is_empty()).then(|| {
        format!(
            "An operator can undo {}: billingctl invoice undo {id}",
            names.join(", or ")
        )
    })
}

/// What happens next, or what an operator can do.
pub fn next_step(state: &InvoiceFacts, now_ms: u64, zone: &TimeZone) -> String {
    story::next_step(Audience::Operator, state, now_ms, zone)
}
