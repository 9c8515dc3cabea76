//! Every form in which programs and people see the fields of an invoice: JSON, CSV, the lines of
//! `billingctl invoice get`, and the details in the web UI. A new field is shown by this file
//! alone, except for the lines of [`crate::own_sum`].

use billing_proto::{
    convert::timestamp,
    v1::{self, GetInvoiceResponse, InvoiceStatus},
};
use billing_types::{Balance, BooksView, Day, PaymentLine, RowReading, RowTotal, WallTime};
use jiff::tz::TimeZone;
use prost_types::Timestamp;

use crate::{
    attempt::{account, attempt_lines, lease_lines, mode},
    balance::{csv_remarks, entry_amount, entry_date, entry_remarks, kind_name},
    books::origin,
    cause::Cause,
    collection::{case_name, reason_label},
    decline::last_decline,
    facts::{ActionFacts, EntryFacts, InvoiceFacts},
    invoice::{due, terms},
    journal::{action_name, dispute_amount, grace_sentence, refund_reason},
    json::{self, Json, enum_name, object, status, time},
    own_payment::{pending_line, unproven_look_up},
    prose::has_only_decline,
    prose::with_customer_names,
    question::question,
    schedule::{next_attempt, next_attempt_in_ms},
    text::{customer_name, decimal, local},
    to_collect::IN_QUESTION,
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
    fn from(state: GetInvoiceResponse) -> Json {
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
            split_from: entry.split_from, day: (!entry.day.is_empty()).then_some(entry.day),
            void_reason: name_if_set(entry.void_reason, v1::VoidReason::as_str_name, "VOID_REASON_"),
            is_debit: entry.is_debit, is_typed: entry.is_typed,
            provider_customer_id: entry.provider_customer_id,
        }
    }
}

/// As [`enum_name`]. None: the value is UNSPECIFIED.
fn name_if_set<E: TryFrom<i32>>(number: i32, name: fn(&E) -> &str, prefix: &str) -> Option<String> {
    (number != 0).then(|| enum_name(number, name, prefix))
}

impl From<&ActionFacts> for Json {
    fn from(action: &ActionFacts) -> Json {
        let warning = action.warning.map(|warning| {
            enum_name(
                warning.into(),
                v1::UndoWarning::as_str_name,
                "UNDO_WARNING_",
            )
        });
        object! {
            action: action.id.to_string(),
            recorded_at: action.id.recorded_at.map(|at| time(&timestamp(at))),
            kind: enum_name(action.kind.into(), v1::ActionKind::as_str_name, "ACTION_KIND_"),
            entry_id: action.entry.as_ref().map_or("", |entry| entry.as_str()),
            amount_minor: action.amount, other_invoice_id: action.other_invoice_id(), warning,
        }
    }
}

impl From<v1::OpenDispute> for Json {
    fn from(dispute: v1::OpenDispute) -> Json {
        object! {
            entry_id: dispute.entry_id, payment_id: dispute.payment_id,
            amount_minor: dispute.amount_minor, opened_at: dispute.opened_at.as_ref().map(time),
        }
    }
}

impl From<v1::RuleChange> for Json {
    fn from(change: v1::RuleChange) -> Json {
        object! {
            old_due_minor: change.old_due_minor, old_to_refund_minor: change.old_to_refund_minor,
            new_due_minor: change.new_due_minor, new_to_refund_minor: change.new_to_refund_minor,
        }
    }
}

impl From<&RowTotal> for Json {
    fn from(total: &RowTotal) -> Json {
        object! {
            total_minor: total.total, other_money_minor: total.other, void: total.is_void,
            by_person: total.is_by_person,
        }
    }
}

impl From<&RowReading> for Json {
    fn from(reading: &RowReading) -> Json {
        let sums = reading.sums;
        object! {
            open_minor: reading.open, total_minor: sums.map(|sums| sums.total),
            paid_minor: sums.map(|sums| sums.paid), other_money_minor: sums.map(|sums| sums.other),
            void: reading.is_void,
        }
    }
}

impl From<&PaymentLine> for Json {
    fn from(line: &PaymentLine) -> Json {
        object! {
            reference: line.reference.as_ref().map(|text| text.as_str()), amount_minor: line.amount,
        }
    }
}

impl From<&BooksView> for Json {
    fn from(books: &BooksView) -> Json {
        object! {
            total: books.total.as_ref(), reading: books.reading.as_ref(),
            needs_total: books.needs_total, differs: books.differs,
            overrides_row: books.overrides_row, highest_total_minor: books.highest_total,
            payment_lines: Json::List(books.payment_lines.iter().map(Json::from).collect()),
        }
    }
}

/// The field `journal` of an invoice. None: the ledger does not know the id.
pub fn journal_json(state: &InvoiceFacts) -> Option<Json> {
    let journal = state.message().journal.clone()?;
    let undoable: Vec<_> = state.undoable().iter().collect();
    Some(object! {
        version: journal.version, undoable, open_disputes: journal.open_disputes,
        grace_ms: journal.grace_ms, rule_change: journal.rule_change, books: state.books(),
    })
}

impl From<v1::Balance> for Json {
    fn from(balance: v1::Balance) -> Json {
        object! {
            owed_minor: balance.owed_minor, credited_minor: balance.credited_minor,
            paid_minor: balance.paid_minor, refunded_minor: balance.refunded_minor,
            disputed_minor: balance.disputed_minor, due_minor: balance.due_minor,
            to_refund_minor: balance.to_refund_minor, entries: balance.entries,
            gap_minor: balance.gap_minor,
        }
    }
}

impl From<v1::NextStep> for Json {
    fn from(step: v1::NextStep) -> Json {
        object! {
            kind: enum_name(step.kind, v1::NextStepKind::as_str_name, "NEXT_STEP_KIND_"),
            entry_id: step.entry_id, amount_minor: step.amount_minor,
            other_invoice_id: step.other_invoice_id, metadata_keys: step.metadata_keys,
        }
    }
}

impl From<&v1::Collection> for Json {
    fn from(collection: &v1::Collection) -> Json {
        object! {
            case: case_value(collection), reason: reason_value(collection),
            next_attempt_at: collection.next_attempt_at.as_ref().map(time),
            cause: name_if_set(collection.cause, v1::UnpaidCause::as_str_name, "UNPAID_CAUSE_"),
            cause_since: collection.cause_since.as_ref().map(time),
            own_charge: collection.own_charge.as_ref(),
            deferred_until: collection.deferral.as_ref().map(|deferral| deferral.day.as_str()),
            deferral_note: collection.deferral.as_ref().map(|deferral| deferral.note.as_str()),
        }
    }
}

impl From<&v1::OwnCharge> for Json {
    fn from(own: &v1::OwnCharge) -> Json {
        object! {
            holder: own.holder.as_str(), has_keys: own.has_keys,
            payment_id: own.payment_id.as_str(), running_holders: own.running_holders.as_str(),
            holders_ended: own.holders_ended, has_look_up: own.has_look_up,
            look_up_unproven: own.look_up_unproven, provider: own.provider.as_str(),
            sends_reference: own.sends_reference,
            in_flight_until: own.in_flight_until.as_ref().map(time), attempts: own.attempts.clone(),
            pending: own.pending.clone(), doubted: own.doubted.clone(), lost: own.lost.clone(),
            next_debt: own.next_debt.clone(), questions: own.questions.clone(),
            joined: own.joined.clone(), unrecorded: own.unrecorded.clone(), sum: own.sum.as_ref(),
            refused_begin: own.refused_begin.as_ref(),
        }
    }
}

impl From<v1::OwnAttempt> for Json {
    fn from(attempt: v1::OwnAttempt) -> Json {
        object! {
            key: attempt.key, reference: attempt.reference,
            began_at: attempt.began_at.as_ref().map(time), payment_ids: attempt.payment_ids,
        }
    }
}

impl From<v1::PendingPayment> for Json {
    fn from(pending: v1::PendingPayment) -> Json {
        object! {
            payment_id: pending.payment_id, key: pending.key,
            since: pending.since.as_ref().map(time),
            expected_at: pending.expected_at.as_ref().map(time),
            presented_again: pending.presented_again, unclear: pending.unclear,
            dated: pending.dated.as_ref().map(time),
        }
    }
}

impl From<v1::NextDebt> for Json {
    fn from(debt: v1::NextDebt) -> Json {
        object! {
            customer_id: debt.customer_id, total_minor: debt.total_minor, currency: debt.currency,
        }
    }
}

impl From<v1::LostPayment> for Json {
    fn from(lost: v1::LostPayment) -> Json {
        object! { payment_id: lost.payment_id, key: lost.key, }
    }
}

impl From<v1::DoubtedPayment> for Json {
    fn from(doubted: v1::DoubtedPayment) -> Json {
        object! {
            entry_id: doubted.entry_id, payment_id: doubted.payment_id,
            other_invoice_id: doubted.other_invoice_id,
        }
    }
}

impl From<v1::EntryQuestion> for Json {
    fn from(question: v1::EntryQuestion) -> Json {
        let doubt = name_if_set(question.doubt, v1::EntryDoubt::as_str_name, "ENTRY_DOUBT_");
        object! { entry_id: question.entry_id, doubt }
    }
}

impl From<v1::JoinedPayment> for Json {
    fn from(joined: v1::JoinedPayment) -> Json {
        object! { entry_id: joined.entry_id, same_as_entry_id: joined.same_as_entry_id, }
    }
}

impl From<v1::UnrecordedNews> for Json {
    fn from(news: v1::UnrecordedNews) -> Json {
        let kind = name_if_set(news.kind, v1::EntryKind::as_str_name, "ENTRY_KIND_");
        object! { payment_id: news.payment_id, id: news.id, kind, amount_minor: news.amount_minor, }
    }
}

/// `NEEDS_PERSON`. None: the invoice is finished.
fn case_value(collection: &v1::Collection) -> Option<String> {
    let name = v1::CollectionCase::as_str_name;
    name_if_set(collection.case, name, "COLLECTION_CASE_")
}

/// `NO_METHOD`. None: the invoice needs no person.
fn reason_value(collection: &v1::Collection) -> Option<String> {
    let name = v1::PersonReason::as_str_name;
    name_if_set(collection.reason, name, "PERSON_REASON_")
}

/// The CSV columns of the invoice's case, with their names.
fn collection_cells(state: &InvoiceFacts) -> [(&'static str, String); 2] {
    let collection = state.message().collection.as_ref();
    [
        ("case", collection.and_then(case_value)),
        ("person_reason", collection.and_then(reason_value)),
    ]
    .map(|(name, cell)| (name, cell.unwrap_or_default()))
}

/// The CSV columns of a row's total, with their names. Both are empty without one.
fn total_cells(state: &InvoiceFacts) -> [(&'static str, String); 2] {
    let total = state.row_total();
    [
        ("row_total_minor", total.map(|total| total.total)),
        ("other_money_minor", total.map(|total| total.other)),
    ]
    .map(|(name, minor)| (name, minor.map(|sum| sum.to_string()).unwrap_or_default()))
}

impl From<InvoiceFacts> for Json {
    fn from(state: InvoiceFacts) -> Json {
        let balance = balance_json(&state, state.payment_date());
        Json::from(state.into_message().invoice.unwrap_or_default()).merge(balance)
    }
}

/// The fields that follow those of `GetInvoice`.
fn balance_json(state: &InvoiceFacts, payment_date: Option<Timestamp>) -> Json {
    object! {
        balance: state.message().balance.clone(), payment_date: payment_date.as_ref().map(time),
        source: state.source_id(), provider_object: state.object_id(),
        closing_object: state.closing_object, attempt_outdated: state.attempt_outdated,
        owner: owner(state), revision: state.revision, awaits_debt: state.awaits_debt(),
        next_step: state.message().next_step.clone(),
        payment_day: state.payment_day().map(|day| day.to_string()), journal: journal_json(state),
        collection: state.message().collection.as_ref(),
    }
}

/// `OPERATOR`, `API` or `SOURCE`. None: the debt is not stated.
fn owner(state: &InvoiceFacts) -> Option<String> {
    name_if_set(state.message().owner, v1::Owner::as_str_name, "OWNER_")
}

/// `API, revision 2`
fn owner_line(state: &InvoiceFacts) -> String {
    owner(state)
        .map(|owner| format!("{owner}, revision {}", state.revision))
        .unwrap_or_default()
}

/// A sum of a balance: its name for programs, its label for people, and its value.
type Sum = (&'static str, &'static str, fn(&Balance) -> u64);

/// The label of the part of `paid` for which the ledger has no entry.
const OTHER_MONEY: &str = "other money";

const SUMS: [Sum; 7] = [
    ("owed_minor", "owed", |balance| balance.owed),
    ("credited_minor", "credited", |balance| balance.credited),
    ("paid_minor", "paid", |balance| balance.paid),
    ("refunded_minor", "refunded", |balance| balance.refunded),
    ("disputed_minor", "disputed", |balance| balance.disputed),
    ("due_minor", "open", |balance| balance.due),
    ("to_refund_minor", "to refund", |balance| balance.to_refund),
];

impl From<InvoiceRow> for Json {
    fn from(row: InvoiceRow) -> Json {
        let derived = object! {
            paid_at: row.paid_at.as_ref().map(time),
            last_decline: last_decline(&row.state),
            next_attempt_at: row.next_attempt_at(),
        };
        let balance = balance_json(&row.state, row.payment_date());
        Json::from(row.state.into_message().invoice.unwrap_or_default())
            .merge(derived)
            .merge(balance)
    }
}

/// An invoice in a list, with the values that follow from its state.
#[derive(Clone, Debug)]
pub struct InvoiceRow {
    pub state: InvoiceFacts,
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
        "customer_name",
        "payment_day",
        "case",
        "person_reason",
        "row_total_minor",
        "other_money_minor",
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
        "payment_day",
        "needs_person",
    ];

    /// Makes a row whose `paid_at` is not looked up yet.
    pub fn new(state: InvoiceFacts, now_ms: u64) -> InvoiceRow {
        InvoiceRow {
            state,
            paid_at: None,
            now_ms,
        }
    }

    /// One cell for each of [`InvoiceRow::CSV_COLUMNS`].
    pub fn csv(&self) -> Vec<String> {
        let state = &self.state;
        let invoice = state.invoice_message().invoice.clone().unwrap_or_default();
        let mut cells = vec![
            state.invoice_id().to_owned(),
            invoice.customer_id,
            invoice.amount_minor.to_string(),
            invoice.currency,
            invoice.due_at.as_ref().map(time).unwrap_or_default(),
            status(state.invoice_message().status),
            self.mode(),
            self.paid_at.as_ref().map(time).unwrap_or_default(),
            state.payment_ids().join(", "),
            state.attempts.to_string(),
            last_decline(state).unwrap_or_default().to_owned(),
            self.next_attempt_at().unwrap_or_default(),
            self.reason().to_owned(),
        ];
        cells.extend(balance_cells(state, self.payment_date()).map(|(_, cell)| cell));
        cells.push(customer_name(state.customer_id()));
        cells.push(payment_day(state));
        cells.extend(collection_cells(state).map(|(_, cell)| cell));
        cells.extend(total_cells(state).map(|(_, cell)| cell));
        cells
    }

    /// The row for a person's spreadsheet: the customer's name, and amounts in major units.
    pub fn sheet(&self) -> Vec<String> {
        let state = &self.state;
        let major = |minor| match state.currency_code() {
            "" => String::new(),
            currency => decimal(minor, currency),
        };
        let due_at = state
            .invoice_message()
            .invoice
            .as_ref()
            .and_then(|invoice| invoice.due_at);
        vec![
            state.invoice_id().to_owned(),
            customer_name(state.customer_id()),
            status(state.invoice_message().status),
            state.currency_code().to_owned(),
            major(state.total_minor()),
            major(state.sums().paid.cast_signed()),
            major(state.sums().refunded.cast_signed()),
            // An empty cell would let a reader of this file take the whole amount for open.
            state
                .to_collect()
                .map_or_else(|| IN_QUESTION.to_owned(), major),
            major(state.sums().to_refund.cast_signed()),
            due_at.as_ref().map(time).unwrap_or_default(),
            self.payment_date().as_ref().map(time).unwrap_or_default(),
            mode_name(state).to_owned(),
            state.payment_ids().join(", "),
            match self.reason_for_people() {
                reason if state.cause() == Some(Cause::OpenSum) => reason,
                _ if state.api_status() == InvoiceStatus::Paid => String::new(),
                reason if reason.is_empty() => last_decline(state).unwrap_or_default().to_owned(),
                reason => reason,
            },
            payment_day(state),
            state.person_reason().map_or("", reason_label).to_owned(),
        ]
    }

    /// When the newest payment was made. For a payment of an earlier release that is `paid_at`.
    pub fn payment_date(&self) -> Option<Timestamp> {
        // An application's payment without a date is older than the day on which billingd heard of it.
        let paid_at = self.paid_at.filter(|_| !self.state.has_own_charges());
        self.state.payment_date().or(paid_at)
    }

    /// Returns when the next attempt may begin, in RFC 3339 to the second. None: the invoice waits
    /// for no attempt.
    pub fn next_attempt_at(&self) -> Option<String> {
        let wait_ms = next_attempt_in_ms(&self.state, self.now_ms)?;
        let at = timestamp(WallTime(self.now_ms.saturating_add(wait_ms)));
        Some(time(&Timestamp { nanos: 0, ..at }))
    }

    /// Returns why the invoice is not paid: the worker's `reason`, or the ledger's note if there is
    /// no reason or the invoice is in REVIEW. Without a reason, a note that only repeats the
    /// decline code is left out.
    pub fn reason(&self) -> &str {
        let state = &self.state;
        match (state.api_status(), state.reason.as_str()) {
            (_, "") if has_only_decline(&state.note) => "",
            (InvoiceStatus::Review, _) | (_, "") => &state.note,
            (_, reason) => reason,
        }
    }

    /// As [`InvoiceRow::reason`], with the names of customers. The question comes in its place if
    /// the invoice needs its total, has an open sum that is not due, or shows no open amount.
    pub fn reason_for_people(&self) -> String {
        let is_about_sum = matches!(
            self.state.cause(),
            Some(Cause::OpenSum | Cause::OtherVersion)
        );
        if is_about_sum || self.state.awaits_total() || self.state.asked_news().is_some() {
            return question(&self.state);
        }
        self.state
            .why_no_amount()
            .unwrap_or_else(|| with_customer_names(self.reason()))
    }

    /// `LIVE` or `test`. Empty before the first charge attempt.
    pub fn mode(&self) -> String {
        terms(self.state.invoice_message())
            .map(mode)
            .unwrap_or_default()
            .to_owned()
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
    state: &InvoiceFacts,
    now_ms: u64,
    zone: &TimeZone,
    next: String,
    reader: Reader,
) -> Vec<(&'static str, String)> {
    let (reason, note) = match reader {
        Reader::Person => (with_customer_names(&state.reason), state.note_for_people()),
        Reader::Program => (state.reason.clone(), state.note.clone()),
    };
    let mut lines = vec![
        ("invoice", state.invoice_id().to_owned()),
        ("status", status(state.invoice_message().status)),
    ];
    if reader == Reader::Person {
        lines.push(("case", case_name(state)));
        let deferral = state
            .deferral()
            .filter(|_| state.deferred_for_ms(now_ms) > 0);
        lines.extend(deferral.map(|deferral| {
            (
                "deferred",
                format!("until {}: {}", deferral.day, deferral.note),
            )
        }));
    }
    let may_begin = state.has_own_charges() && state.obstacle().is_none();
    if reader == Reader::Program || state.is_on_schedule() || may_begin {
        lines.push(("next attempt", next_attempt(state, now_ms, zone)));
    }
    lines.extend([("reason", reason), ("note", note), ("next", next)]);
    if let Some(invoice) = &state.invoice_message().invoice {
        lines.extend(customer_lines(state, reader));
        lines.push(("due", due(invoice)));
        lines.push(("priority", invoice.priority.to_string()));
    }
    if reader == Reader::Program {
        lines.push(("charge", state.payment_ids().join(", ")));
    } else {
        let entries = state.entries.iter();
        lines.extend(entries.map(|entry| {
            let line = entry_line(entry, entry_date(entry, zone), entry_remarks(state, entry));
            (kind_name(entry.kind), line)
        }));
        lines.extend(total_lines(state));
        lines.extend(journal_lines(state, now_ms, zone));
    }
    let attempts = match reader {
        Reader::Person => state.charge_attempts().to_string(),
        Reader::Program => state.attempts.to_string(),
    };
    lines.push(("attempts", attempts));
    match &state.invoice_message().open_attempt {
        Some(attempt) => lines.extend(attempt_lines(attempt)),
        None => lines.push((
            "provider",
            terms(state.invoice_message())
                .map(account)
                .unwrap_or_default(),
        )),
    }
    if let Some(own) = state.own_charge().filter(|_| reader == Reader::Person) {
        lines.push(("permitted", own.holder.clone()));
        lines.push(("provider's id", own.payment_id.clone()));
        lines.extend(
            state
                .sent_reference()
                .map(|sent| ("reference", sent.to_owned())),
        );
        lines.extend(unproven_look_up(state).map(|why| ("no proof", why)));
        let pending = own.pending.iter();
        lines.extend(pending.map(|payment| ("pending", pending_line(payment, zone))));
    }
    if let Some(lease) = &state.invoice_message().lease {
        lines.extend(lease_lines(lease).into_iter().skip(1));
    }
    if reader == Reader::Program {
        lines.extend(balance_cells(state, state.payment_date()));
    }
    lines.push(("source", state.source_id().to_owned()));
    // An open attempt has named it above.
    let is_named = reader == Reader::Person && state.open_attempt.is_some();
    if !is_named {
        lines.push(("open payment", state.object_id().to_owned()));
    }
    lines.push(("owner", owner_line(state)));
    if reader == Reader::Program {
        lines.push(("customer name", customer_name(state.customer_id())));
        lines.push(("payment day", payment_day(state)));
        lines.extend(collection_cells(state));
        lines.extend(total_cells(state));
    }
    lines
}

/// The day that a person has typed for the payment date. Empty: none.
fn payment_day(state: &InvoiceFacts) -> String {
    let day = state.payment_day();
    day.map(|day| day.to_string()).unwrap_or_default()
}

/// The other money, where a row's total comes from, and the question about the sums.
fn total_lines(state: &InvoiceFacts) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    if let Some(total) = state.row_total() {
        if total.other > 0 {
            let other = state.sum_text(total.other);
            lines.push((OTHER_MONEY, format!("{other}, a part of what is paid")));
        }
        let void = if total.is_void { ", void" } else { "" };
        let line = format!("{}, {}{void}", state.total_text(), origin(total));
        lines.push(("total", line));
    }
    if state.awaits_total() {
        lines.push(("question", question(state)));
    } else {
        lines.extend(state.why_no_amount().map(|why| ("question", why)));
    }
    lines
}

/// The open disputes, why money is to be refunded, the wait after an undo, and the actions that can
/// be undone.
fn journal_lines(
    state: &InvoiceFacts,
    now_ms: u64,
    zone: &TimeZone,
) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    for dispute in state.open_disputes() {
        let mut parts = vec![dispute.id.to_string(), dispute_amount(state, dispute)];
        parts.extend(dispute.opened_at.map(|at| local(at.0, zone)));
        parts.push(format!("of {}", dispute.payment));
        lines.push(("open dispute", parts.join(", ")));
    }
    lines.extend(refund_reason(state).map(|reason| ("why refund", reason)));
    lines.extend(grace_sentence(state, now_ms, zone).map(|grace| ("wait", grace)));
    let undoable = state.undoable().iter();
    lines.extend(undoable.map(|action| ("can undo", action_name(state, action))));
    lines
}

/// The customer and the amount, by which an operator recognizes an invoice. A person also gets the
/// sums of the balance.
pub fn customer_lines(state: &InvoiceFacts, reader: Reader) -> Vec<(&'static str, String)> {
    match (reader, &state.invoice_message().invoice) {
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

/// Returns the amount and the sums of the balance as labelled texts. Leaves out the sums that are
/// zero, and the sums that the others imply.
pub fn sums(state: &InvoiceFacts) -> Vec<(&'static str, String)> {
    let amount = state.total_minor();
    let is_untouched = state.entries.is_empty();
    let says_more = |label: &str, minor: i64| match label {
        "owed" => {
            minor != amount - state.sums().credited.cast_signed() && minor != state.open_minor()
        }
        "open" => minor != amount || !is_untouched,
        // Readers show it with the entries.
        OTHER_MONEY => false,
        _ => true,
    };
    let text = |(label, minor): (&'static str, Option<i64>)| match minor {
        Some(minor) => {
            (minor > 0 && says_more(label, minor)).then(|| (label, state.amount_text(minor)))
        }
        None => (label == "open").then(|| (label, IN_QUESTION.to_owned())),
    };
    [("amount", Some(amount))]
        .into_iter()
        .chain(all_sums(state))
        .filter_map(text)
        .collect()
}

/// Each sum of the balance for people with its label, in minor units. The order is always the same.
/// The other money is a part of `paid`. None: the sum is in question. What is owed is in question
/// whenever the open amount is, because one follows from the other.
pub fn all_sums(state: &InvoiceFacts) -> Vec<(&'static str, Option<i64>)> {
    let balance = state.sums();
    let is_in_question = state.to_collect().is_none();
    let sums = SUMS.map(|(_, label, sum)| {
        let is_hidden = is_in_question && matches!(label, "owed" | "open");
        (label, (!is_hidden).then(|| sum(&balance).cast_signed()))
    });
    let gap = ("gap", Some(balance.gap.cast_signed()));
    let other = (OTHER_MONEY, Some(state.other_money().cast_signed()));
    let uncollected = (
        "open, not due",
        Some(state.uncollected_minor().cast_signed()),
    );
    sums.into_iter().chain([uncollected, gap, other]).collect()
}

/// Formats a sum of [`all_sums`], also if it is zero.
pub fn sum_or_question(state: &InvoiceFacts, minor: Option<i64>) -> String {
    match minor {
        Some(minor) => state.sum_text(minor.unsigned_abs()),
        None => IN_QUESTION.to_owned(),
    }
}

/// The CSV columns of a balance, with their names: the sums in minor units, the payment date, and
/// all entries in one cell.
pub fn balance_cells(
    state: &InvoiceFacts,
    payment_date: Option<Timestamp>,
) -> impl Iterator<Item = (&'static str, String)> {
    let balance = state.balance.as_ref();
    let sums = SUMS.map(|(name, _, sum)| (name, balance.map(|sums| sum(sums).to_string())));
    let entries: Vec<_> = state
        .entries
        .iter()
        .map(|entry| {
            let date = match entry.at {
                Some(at) if entry.day.is_none_or(|day| day == Day::of(at)) => {
                    local(at.0, &TimeZone::UTC)
                }
                Some(_) | None => entry_date(entry, &TimeZone::UTC),
            };
            let line = entry_line(entry, date, csv_remarks(entry));
            format!("{} {line}", kind_name(entry.kind))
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
fn entry_line(entry: &EntryFacts, date: String, remarks: Vec<String>) -> String {
    let mut parts = vec![entry.id.to_string(), entry_amount(entry), date];
    parts.extend(remarks);
    parts.retain(|part| !part.is_empty());
    parts.join(", ")
}

/// Returns `Test` if the newest attempt or a payment was in test mode, and otherwise `Live`.
/// Instead of `Live`, it is empty without an attempt, or after a manual one, whose terms say
/// nothing about its money.
pub fn mode_name(state: &InvoiceFacts) -> &'static str {
    match state.newest_account() {
        _ if state.is_test() => "Test",
        Some(account) if account.provider.as_str() != "manual" => "Live",
        Some(_) | None => "",
    }
}

/// The amount in minor units, and the currency: `1250 EUR`. Only for released CSV columns, since
/// a person would read it as 1,250.00 EUR.
pub fn amount(invoice: &v1::Invoice) -> String {
    format!("{} {}", invoice.amount_minor, invoice.currency)
}

/// The labelled values that the web UI shows beside the id, the status and the amount.
pub fn details(state: &InvoiceFacts) -> Vec<(&'static str, String)> {
    let invoice = state.invoice_message().invoice.clone().unwrap_or_default();
    let mut details = vec![
        ("Customer", customer_name(&invoice.customer_id)),
        ("Due", due(&invoice)),
        ("Owner", owner_line(state)),
        ("Table", state.source_id().to_owned()),
        ("Charge attempts", state.charge_attempts().to_string()),
    ];
    if let Some(own) = state.own_charge() {
        details.push(("Provider", "The application's own".to_owned()));
        details.push(("Permitted", own.holder.clone()));
        details.push(("Provider's id of the payment", own.payment_id.clone()));
        details.extend(
            state
                .sent_reference()
                .map(|sent| ("Reference", sent.to_owned())),
        );
    } else if let Some(newest) = state.newest_account() {
        details.push((
            "Provider",
            format!("{}, account {}", newest.provider, newest.account),
        ));
    }
    details.push(("Mode", mode_name(state).to_owned()));
    if let Some(attempt) = &state.open_attempt {
        details.push(("Idempotency key", attempt.idempotency_key.clone()));
    }
    if !state.is_at_stripe(state.object_id()) {
        details.push(("Provider's object", state.object_id().to_owned()));
    }
    if let Some(lease) = &state.invoice_message().lease {
        details.push(("Held by", lease.holder.clone()));
    }
    details
}
