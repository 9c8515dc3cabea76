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
    balance::{InvoiceState, entry_amount, entry_remarks, kind_name},
    invoice::{due, id, last_decline, next_attempt, next_attempt_in_ms, payments, terms},
    json::{self, Json, enum_name, object, status, time},
    text::{customer_name, decimal, local_stamp},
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

impl From<v1::Entry> for Json {
    fn from(entry: v1::Entry) -> Json {
        let kind = enum_name(entry.kind, v1::EntryKind::as_str_name, "ENTRY_KIND_");
        object! {
            entry_id: entry.entry_id, kind, amount_minor: entry.amount_minor,
            currency: entry.currency, at: entry.at.as_ref().map(time), payment_id: entry.payment_id,
            test: entry.test, own: entry.own, struck: entry.struck, doubtful: entry.doubtful,
            counted_by_source: entry.counted_by_source, moved_minor: entry.moved_minor,
            split_from: entry.split_from,
        }
    }
}

impl From<v1::Balance> for Json {
    fn from(balance: v1::Balance) -> Json {
        let sums = SUMS.map(|(name, _, sum)| (name.into(), sum(&balance).into()));
        Json::Object(sums.into())
            .merge(object! { entries: balance.entries, gap_minor: balance.gap_minor })
    }
}

impl From<v1::NextStep> for Json {
    fn from(step: v1::NextStep) -> Json {
        object! {
            kind: enum_name(step.kind, v1::NextStepKind::as_str_name, "NEXT_STEP_KIND_"),
            entry_id: step.entry_id, amount_minor: step.amount_minor,
            other_invoice_id: step.other_invoice_id,
        }
    }
}

impl From<InvoiceState> for Json {
    fn from(state: InvoiceState) -> Json {
        let balance = balance_json(&state, state.payment_date());
        Json::from(state.response).merge(balance)
    }
}

/// The fields that follow those of `GetInvoice`.
fn balance_json(state: &InvoiceState, payment_date: Option<Timestamp>) -> Json {
    object! {
        balance: state.balance.clone(), payment_date: payment_date.as_ref().map(time),
        source: state.source.as_str(), provider_object: state.provider_object.as_str(),
        closing_object: state.closing_object, attempt_outdated: state.attempt_outdated,
        owner: owner(state), revision: state.revision, awaits_debt: state.awaits_debt,
        next_step: state.step(),
    }
}

/// `OPERATOR`, `API` or `SOURCE`. None: the debt is not stated.
fn owner(state: &InvoiceState) -> Option<String> {
    (state.owner != 0).then(|| enum_name(state.owner, v1::Owner::as_str_name, "OWNER_"))
}

/// `API, revision 2`
fn owner_line(state: &InvoiceState) -> String {
    owner(state)
        .map(|owner| format!("{owner}, revision {}", state.revision))
        .unwrap_or_default()
}

/// A sum of a balance: its name for programs, its label for people, and its value.
type Sum = (&'static str, &'static str, fn(&v1::Balance) -> i64);

const SUMS: [Sum; 7] = [
    ("owed_minor", "owed", |balance| balance.owed_minor),
    ("credited_minor", "credited", |balance| {
        balance.credited_minor
    }),
    ("paid_minor", "paid", |balance| balance.paid_minor),
    ("refunded_minor", "refunded", |balance| {
        balance.refunded_minor
    }),
    ("disputed_minor", "disputed", |balance| {
        balance.disputed_minor
    }),
    ("due_minor", "open", |balance| balance.due_minor),
    ("to_refund_minor", "to refund", |balance| {
        balance.to_refund_minor
    }),
];

impl From<InvoiceRow> for Json {
    fn from(row: InvoiceRow) -> Json {
        let derived = object! {
            paid_at: row.paid_at.as_ref().map(time),
            last_decline: last_decline(&row.state),
            next_attempt_at: row.next_attempt_at(),
        };
        let balance = balance_json(&row.state, row.payment_date());
        Json::from(row.state.response).merge(derived).merge(balance)
    }
}

/// An invoice in a list, with the values that follow from its state.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct InvoiceRow {
    pub state: InvoiceState,
    /// When the ledger made the invoice PAID. None: not PAID, not looked up, or older than the
    /// audit log reaches.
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
        "owed_minor",
        "credited_minor",
        "paid_minor",
        "refunded_minor",
        "disputed_minor",
        "due_minor",
        "to_refund_minor",
        "payment_date",
        "entries",
    ];

    /// The columns of [`InvoiceRow::sheet`].
    pub const SHEET_COLUMNS: &'static [&'static str] = &[
        "invoice_id",
        "customer",
        "status",
        "currency",
        "amount",
        "paid",
        "refunded",
        "open",
        "to_refund",
        "due_at",
        "payment_date",
        "mode",
        "reference",
        "reason",
    ];

    /// Without `paid_at`.
    pub fn new(state: InvoiceState, now_ms: u64) -> InvoiceRow {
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
        let mut cells = vec![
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
        ];
        cells.extend(balance_cells(state, self.payment_date()).map(|(_, cell)| cell));
        cells
    }

    /// The row for a person's spreadsheet: the customer's name, and amounts in major units.
    pub fn sheet(&self) -> Vec<String> {
        let state = &self.state;
        let major = |minor| match state.currency() {
            "" => String::new(),
            currency => decimal(minor, currency),
        };
        let due_at = state.invoice.as_ref().and_then(|invoice| invoice.due_at);
        vec![
            id(state),
            customer_name(state.customer_id()),
            status(state.status),
            state.currency().to_owned(),
            major(state.amount_minor()),
            major(state.sum(|balance| balance.paid_minor)),
            major(state.sum(|balance| balance.refunded_minor)),
            major(state.open_minor()),
            major(state.sum(|balance| balance.to_refund_minor)),
            due_at.as_ref().map(time).unwrap_or_default(),
            self.payment_date().as_ref().map(time).unwrap_or_default(),
            mode_name(state).to_owned(),
            payments(state).join(", "),
            match self.reason() {
                _ if state.status() == InvoiceStatus::Paid => String::new(),
                "" => last_decline(state).unwrap_or_default().to_owned(),
                reason => reason.to_owned(),
            },
        ]
    }

    /// When the newest payment was made. For a payment of an earlier release that is `paid_at`.
    pub fn payment_date(&self) -> Option<Timestamp> {
        self.state.payment_date().or(self.paid_at)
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

/// Who reads labelled values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// Gets names, amounts in major units, and only the sums that say something.
    Person,
    /// Gets the columns of a CSV file: ids, minor units, and new columns last.
    Program,
}

/// The labelled values of `billingctl invoice get`. `next` is the next step, if one is needed.
pub fn lines(
    state: &InvoiceState,
    now_ms: u64,
    zone: &TimeZone,
    next: String,
    reader: Reader,
) -> Vec<(&'static str, String)> {
    let mut lines = vec![
        ("invoice", id(state)),
        ("status", status(state.status)),
        ("next attempt", next_attempt(state, now_ms, zone)),
        ("reason", state.reason.clone()),
        ("note", state.note.clone()),
        ("next", next),
    ];
    if let Some(invoice) = &state.invoice {
        lines.extend(customer_lines(state, reader));
        lines.push(("due", due(invoice)));
        lines.push(("priority", invoice.priority.to_string()));
    }
    if reader == Reader::Program || state.balance.is_none() {
        lines.push(("charge", payments(state).join(", ")));
    } else {
        let entries = state.entries().iter();
        lines.extend(entries.map(|entry| (kind_name(entry.kind()), entry_line(entry, zone))));
    }
    lines.push(("attempts", state.attempts.to_string()));
    match &state.open_attempt {
        Some(attempt) => lines.extend(attempt_lines(attempt)),
        None => lines.push(("provider", terms(state).map(account).unwrap_or_default())),
    }
    if let Some(lease) = &state.lease {
        lines.extend(lease_lines(lease).into_iter().skip(1));
    }
    if reader == Reader::Program {
        lines.extend(balance_cells(state, state.payment_date()));
    }
    lines.push(("source", state.source.clone()));
    // An open attempt has named it above.
    let is_named = reader == Reader::Person && state.open_attempt.is_some();
    if !is_named {
        lines.push(("open payment", state.provider_object.clone()));
    }
    lines.push(("owner", owner_line(state)));
    lines
}

/// The customer and the amount, by which an operator recognizes an invoice. A person also gets the
/// sums of the balance.
pub fn customer_lines(state: &InvoiceState, reader: Reader) -> Vec<(&'static str, String)> {
    match (reader, &state.invoice) {
        (_, None) => Vec::new(),
        (Reader::Program, Some(invoice)) => vec![
            ("customer", invoice.customer_id.clone()),
            ("amount", format!("{} (minor units)", amount(invoice))),
        ],
        (Reader::Person, Some(invoice)) => {
            let mut lines = vec![("customer", customer_name(&invoice.customer_id))];
            lines.extend(sums(state));
            lines
        }
    }
}

/// The amount, and the sums of the balance that are not zero. Leaves out those that the others imply.
pub fn sums(state: &InvoiceState) -> Vec<(&'static str, String)> {
    let amount = state.amount_minor();
    let is_untouched = state.entries().is_empty();
    let says_more = |&(label, minor): &(&str, i64)| match label {
        "owed" => {
            minor != amount - state.sum(|balance| balance.credited_minor)
                && minor != state.open_minor()
        }
        "open" => minor != amount || !is_untouched,
        _ => true,
    };
    [("amount", amount)]
        .into_iter()
        .chain(all_sums(state))
        .filter(|sum| sum.1 > 0 && says_more(sum))
        .map(|(label, minor)| (label, state.money(minor)))
        .collect()
}

/// Each sum of the balance with its label, in minor units. The order is always the same.
pub fn all_sums(state: &InvoiceState) -> Vec<(&'static str, i64)> {
    let sums = SUMS.map(|(_, label, sum)| (label, state.sum(sum)));
    let gap = ("gap", state.sum(|balance| balance.gap_minor));
    sums.into_iter().chain([gap]).collect()
}

/// The CSV columns of a balance, with their names. A node without balances leaves all sums but
/// the open amount empty.
pub fn balance_cells(
    state: &InvoiceState,
    payment_date: Option<Timestamp>,
) -> impl Iterator<Item = (&'static str, String)> {
    let balance = state.balance.as_ref();
    let sums = SUMS.map(|(name, _, sum)| {
        let open = (name == "due_minor").then(|| state.open_minor());
        (name, balance.map(sum).or(open).map(|sum| sum.to_string()))
    });
    let entries: Vec<_> = state
        .entries()
        .iter()
        .map(|entry| {
            format!(
                "{} {}",
                kind_name(entry.kind()),
                entry_line(entry, &TimeZone::UTC)
            )
        })
        .collect();
    let more = [
        ("payment_date", payment_date.as_ref().map(time)),
        ("entries", Some(entries.join(" | "))),
    ];
    sums.into_iter()
        .chain(more)
        .map(|(name, cell)| (name, cell.unwrap_or_default()))
}

/// `re_1, 10.00 EUR, 2026-12-01 10:00 CET, of pi_1`
fn entry_line(entry: &v1::Entry, zone: &TimeZone) -> String {
    let mut parts = vec![entry.entry_id.clone(), entry_amount(entry)];
    parts.extend(entry.at.map(|at| local_stamp(&at, zone)));
    parts.extend(entry_remarks(entry));
    parts.retain(|part| !part.is_empty());
    parts.join(", ")
}

/// `Test`, or `Live` for real money. Empty without a provider: the terms of a manual attempt say
/// nothing about its money.
pub fn mode_name(state: &InvoiceState) -> &'static str {
    match terms(state) {
        _ if state.is_test() => "Test",
        Some(terms) if terms.provider != "manual" => "Live",
        Some(_) | None => "",
    }
}

/// The amount in minor units, and the currency: `1250 EUR`.
pub fn amount(invoice: &v1::Invoice) -> String {
    format!("{} {}", invoice.amount_minor, invoice.currency)
}

/// The labelled values that the web UI shows beside the id, the status and the amount.
pub fn details(state: &InvoiceState) -> Vec<(&'static str, String)> {
    let invoice = state.invoice.clone().unwrap_or_default();
    let mut details = vec![
        ("Customer", customer_name(&invoice.customer_id)),
        ("Due", due(&invoice)),
        ("Owner", owner_line(state)),
        ("Table", state.source.clone()),
        ("Charge attempts", state.charge_attempts().to_string()),
    ];
    if let Some(terms) = terms(state) {
        details.push((
            "Provider",
            format!("{}, account {}", terms.provider, terms.account),
        ));
    }
    details.push(("Mode", mode_name(state).to_owned()));
    if let Some(attempt) = &state.open_attempt {
        details.push(("Idempotency key", attempt.idempotency_key.clone()));
    }
    if !state.is_at_stripe(&state.provider_object) {
        details.push(("Provider's object", state.provider_object.clone()));
    }
    if let Some(lease) = &state.lease {
        details.push(("Held by", lease.holder.clone()));
    }
    details
}
