//! The texts that a list shows of an invoice, and the search in them. Both read one [`Row`], so the
//! search finds each value of a list.

use billing_explain::audience::Audience;
use billing_explain::collection::reason_label;
use billing_explain::decline::{self, Remedy};
use billing_explain::facts::InvoiceFacts;
use billing_explain::invoice::due;
use billing_explain::own_payment::why_listed;
use billing_explain::question::question;
use billing_explain::story::waits_for;
use billing_explain::text::{NameSearch, clean, customer_name, folded, short};
use billing_explain::to_collect::IN_QUESTION;
use billing_proto::v1::InvoiceStatus;
use jiff::tz::TimeZone;

use crate::words::{capitalized, entry_day, sentence, status_name};

const REASON_CHARS_LISTED: usize = 120;

/// The cells of an invoice in a list. An empty text is not shown.
pub struct Row<'a> {
    pub id: &'a str,
    pub customer: String,
    /// The open amount if it is a part of the invoice's amount, and otherwise that amount.
    pub amount: String,
    /// `open of 900.00 EUR`, if `amount` is only a part. The total, if `amount` is in question.
    pub part_of: String,
    pub status: InvoiceStatus,
    /// `Paid 2026-12-01`
    pub paid: String,
    /// `Due 2026-12-01`
    pub due: String,
    /// The label of the reason for which the invoice needs a person.
    pub need: &'static str,
    /// Why the invoice has its status.
    pub reason: String,
    /// The payments that count, and the provider's object that can still be paid.
    pub payments: Vec<&'a str>,
}

impl<'a> Row<'a> {
    /// `zone` decides the day of a payment. A due date is in UTC.
    pub fn new(state: &'a InvoiceFacts, zone: &TimeZone) -> Row<'a> {
        let status = state.api_status();
        let mut amount = state.total_text();
        let mut part_of = String::new();
        match state.to_collect() {
            Some(open) if open > 0 && open != state.total_minor() => {
                part_of = format!("open of {amount}");
                amount = state.amount_text(open);
            }
            Some(_) => {}
            None => {
                part_of = format!("total {amount}");
                amount = capitalized(IN_QUESTION);
            }
        }
        let paid_label = match status {
            InvoiceStatus::Paid => "Paid",
            _ => "Payment",
        };
        let newest = state.receipts().max_by_key(|entry| entry.at);
        let paid_at = newest.map(|entry| entry_day(entry, zone));
        let due_at = state.invoice_message().invoice.as_ref().map(due);
        let mut payments = state.payment_ids();
        let object = state.object_id();
        if !object.is_empty() && !state.has_payment(object) {
            payments.push(object);
        }
        Row {
            id: state.invoice_id(),
            customer: clean(&customer_name(state.customer_id())),
            amount,
            part_of,
            status,
            paid: labelled_day(paid_label, &paid_at.unwrap_or_default()),
            due: labelled_day("Due", &due_at.unwrap_or_default()),
            need: state.person_reason().map_or("", reason_label),
            reason: clean(&short(&why(state), REASON_CHARS_LISTED)),
            payments,
        }
    }
}

/// Returns the label and the day of a formatted time. Empty: there is no time.
fn labelled_day(label: &str, time: &str) -> String {
    let day = time.split_whitespace().next();
    day.map(|day| format!("{label} {day}")).unwrap_or_default()
}

/// Says why the invoice has its status, as far as its state tells. Empty: there is nothing to add.
fn why(state: &InvoiceFacts) -> String {
    if let Some(why) = state.why_no_amount() {
        return capitalized(&why);
    }
    let sums = state.sums();
    let text = |minor: u64| state.amount_text(minor.cast_signed());
    match state.api_status() {
        _ if state.awaits_total() => capitalized(&question(state)),
        InvoiceStatus::Review => capitalized(&question(state)),
        _ if state.asks_about_pending() => capitalized(&why_listed(Audience::Clerk, state)) + ".",
        InvoiceStatus::InDoubt if state.awaits_look_up() => {
            "Its application looks the payment up.".into()
        }
        InvoiceStatus::InDoubt if state.is_withdrawn() && !state.has_own_charges() => {
            "billingd cancels the payment.".into()
        }
        // `reason` may belong to an earlier attempt.
        InvoiceStatus::InDoubt => "The outcome of the charge is unknown.".into(),
        InvoiceStatus::Waiting => waits_for(state).into(),
        InvoiceStatus::Paid if sums.gap > 0 => {
            format!("Since a restore, no entry covers {}.", text(sums.gap))
        }
        InvoiceStatus::Paid if state.other_money() > 0 => {
            format!("With {} of other money.", text(state.other_money()))
        }
        // The newest decline may be older than that payment.
        InvoiceStatus::Failed if sums.disputed > 0 => {
            format!("A bank took back {}.", text(sums.disputed))
        }
        InvoiceStatus::Failed if state.lost_a_payment() => {
            "A payment was voided. The customer may have been refunded.".into()
        }
        InvoiceStatus::Pending | InvoiceStatus::Failed => why_unpaid(state),
        InvoiceStatus::Paid
        | InvoiceStatus::Processing
        | InvoiceStatus::Charging
        | InvoiceStatus::Cancelled
        | InvoiceStatus::Unspecified => String::new(),
    }
}

fn why_unpaid(state: &InvoiceFacts) -> String {
    if let Some(deferral) = state.deferral() {
        return sentence(&format!(
            "deferred until {}: {}",
            deferral.day, deferral.note
        ));
    }
    let mut sentences: Vec<_> = decline::sentence(state).into_iter().collect();
    sentences.extend(
        match (
            decline::other_reason(Audience::Clerk, state),
            decline::remedy(state),
        ) {
            (Some(code), _) if state.reason.is_empty() => Some(format!("Not charged: {code}")),
            (Some(reason), _) => Some(sentence(&reason)),
            (None, Some(Remedy::PayNow)) => Some("Ask the customer to pay.".to_owned()),
            (None, Some(Remedy::OtherMethod)) => Some("Ask for another payment method.".to_owned()),
            (None, Some(Remedy::Retry) | None) => None,
        },
    );
    sentences.join(" ")
}

/// The words that a viewer has typed into the search box.
#[derive(Clone)]
pub struct Search {
    /// Without letter case, accents and punctuation.
    words: Vec<String>,
    zone: TimeZone,
}

impl Search {
    /// `None`: the text has no word. `zone` is the viewer's.
    pub fn new(text: &str, zone: &TimeZone) -> Option<Search> {
        let words = NameSearch::new(text).words().to_vec();
        (!words.is_empty()).then(|| Search {
            words,
            zone: zone.clone(),
        })
    }

    /// Whether the invoice has every word. A word may be a part of an id, a name or a reference,
    /// also of an entry or a payment that does not count. In the other cells and in an attempt's
    /// reference it must be a whole word, or `20` would find each invoice by its date.
    pub fn finds(&self, state: &InvoiceFacts) -> bool {
        let row = Row::new(state, &self.zone);
        let entries = state.entries.iter().map(|entry| entry.id.as_str());
        let struck = state.struck_payments.iter().map(|id| id.as_str());
        let own = state.own_charge();
        let pending = state.pending_payments().iter();
        let lost = own.iter().flat_map(|own| &own.lost);
        let names: Vec<String> = [row.id, &row.customer]
            .into_iter()
            .chain(row.payments)
            .chain(entries)
            .chain(struck)
            .chain(pending.map(|payment| payment.payment_id.as_str()))
            .chain(lost.map(|payment| payment.payment_id.as_str()))
            .chain(
                state
                    .message()
                    .failed_payment_ids
                    .iter()
                    .map(String::as_str),
            )
            .map(|name| NameSearch::comparable(&clean(name)))
            .collect();
        let status = status_name(row.status);
        let cells = [
            row.amount,
            row.part_of,
            status,
            row.paid,
            row.due,
            row.need.to_owned(),
            row.reason,
        ];
        self.words.iter().all(|word| {
            let attempts = own.iter().flat_map(|own| &own.attempts);
            let mut cell_words = cells
                .iter()
                .flat_map(|cell| cell.split_whitespace())
                .chain(attempts.map(|attempt| attempt.reference.as_str()));
            names.iter().any(|name| name.contains(word))
                || cell_words.any(|shown| folded(shown) == *word)
        })
    }
}
