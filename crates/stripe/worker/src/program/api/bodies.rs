//! The JSON of the API's requests and responses. The doc comments of the types and their fields are
//! text of the OpenAPI file.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use billing_client::v1::{self, InvoiceStatus};
use billing_explain::question::question;
use billing_gate::{RefusalKind, refusal_kind};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::time;

/// Returns a JSON response that no cache may keep, because it can have a client secret.
pub fn json(status: StatusCode, body: &impl Serialize) -> Response {
    let headers = [
        (CONTENT_TYPE, "application/json"),
        (CACHE_CONTROL, "no-store"),
    ];
    match serde_json::to_string(body) {
        Ok(text) => (status, headers, text + "\n").into_response(),
        Err(_) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
    }
}

/// What the customer owes.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DebtRequest {
    /// The whole invoice, before payments and credit notes. In the minor unit of `currency`.
    #[schema(minimum = 1, maximum = 1_000_000_000_000_u64, example = 4900)]
    pub amount_minor: u64,
    /// An ISO 4217 code.
    #[schema(pattern = "^[A-Za-z]{3}$", example = "EUR")]
    pub currency: String,
    /// Stripe's id of the customer.
    #[schema(pattern = "^[!-~]{1,128}$", example = "cus_42")]
    pub customer: String,
    /// For a correction: the invoice's present `revision`.
    #[schema(format = Int64, maximum = 4_294_967_295_u32)]
    pub replaces_revision: Option<u32>,
}

/// The amount that the customer owes, and how the worker charges it.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChargeRequest {
    /// In the minor unit of ISO 4217, such as cents.
    #[schema(minimum = 1, maximum = 1_000_000_000_000_u64, example = 4900)]
    pub amount_minor: u64,
    /// An ISO 4217 code.
    #[schema(pattern = "^[A-Za-z]{3}$", example = "EUR")]
    pub currency: String,
    /// Stripe's id of the customer.
    #[schema(pattern = "^[!-~]{1,128}$", example = "cus_42")]
    pub customer: String,
    /// Stripe's id of a payment method of this customer. Without it: the customer's default.
    #[schema(pattern = "^[!-~]{1,128}$")]
    pub payment_method: Option<String>,
    /// Stripe's id of the payment method's mandate. Scheduled retries keep both.
    #[schema(pattern = "^mandate_[!-~]*$")]
    pub mandate: Option<String>,
    /// Stripe shows it on the receipt.
    #[schema(max_length = 1000)]
    pub description: Option<String>,
    /// Where Stripe sends the receipt.
    #[schema(max_length = 254, example = "ana@example.com")]
    pub receipt_email: Option<String>,
    /// Follows your name on the customer's card statement.
    #[schema(max_length = 22)]
    pub statement_descriptor_suffix: Option<String>,
    /// For the PaymentIntent: at most 47 keys.
    #[serde(default)]
    pub metadata: BTreeMap<String, String>,
    #[serde(default)]
    pub retries: Retries,
    /// Skips the wait after a decline, if this is the invoice's newest `attempt`.
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub after_attempt: Option<u32>,
}

/// Who tries again after a decline: the workers by their schedule, or only the caller.
#[derive(Clone, Copy, Default, PartialEq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Retries {
    #[default]
    Schedule,
    Caller,
}

/// The word that an invoice is not to be charged before a day.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Deferral {
    /// The first day on which it may be charged, at most 366 days ahead. In a request it is a day
    /// in UTC.
    #[schema(format = Date, example = "2027-01-15")]
    pub until: String,
    /// For people and the audit log: 1 to 500 bytes on one line.
    #[schema(example = "will pay by transfer")]
    pub note: String,
}

/// A transfer or credit note, which lowers the amount that the customer owes.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreditRequest {
    pub kind: CreditKind,
    /// In the minor unit of `currency`.
    #[schema(minimum = 1, maximum = 1_000_000_000_000_u64, example = 1000)]
    pub amount_minor: u64,
    /// That of the invoice.
    #[schema(pattern = "^[A-Za-z]{3}$", example = "EUR")]
    pub currency: String,
    /// The day of the transfer or credit note. It stays that day in every time zone. Without it:
    /// now.
    #[schema(format = Date, example = "2026-12-01")]
    pub date: Option<String>,
    /// For a credit note: it may exceed the sum due. The invoice is then in `review` until you have
    /// refunded `to_refund_minor`.
    #[serde(default)]
    pub even_if_paid: bool,
}

/// A transfer is money that came another way. With a credit note you ask for less.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CreditKind {
    Transfer,
    CreditNote,
}

/// `unresolved`: a charge is on its way, or its outcome is not known. `processing`: a bank debit is
/// running. `failed`: no worker tries again. `awaiting_debt`: money waits or is on its way, without a debt.
#[derive(Clone, Copy, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    Pending,
    Unresolved,
    Processing,
    AwaitingCustomer,
    Paid,
    Failed,
    Review,
    Cancelled,
    AwaitingDebt,
}

/// An invoice with its balance.
#[derive(Serialize, ToSchema)]
pub struct Invoice {
    invoice_id: String,
    pub status: Status,
    customer: String,
    /// As it was last stated. A table's row changes it only before the first attempt or entry: see
    /// `balance.owed_minor`.
    amount_minor: i64,
    currency: String,
    /// 1 for the first statement of the debt, and one more for each correction. 0: none is stated.
    revision: u32,
    /// The number of the newest attempt. 0: there was none.
    attempt: u32,
    /// Stripe's id of the newest payment, or the id of the newest transfer. Null also if only other
    /// money has paid the invoice.
    payment: Option<String>,
    /// The PaymentIntent that can still be paid.
    pub payment_intent: Option<String>,
    /// Stripe's code, if the last attempt of the API was declined.
    decline_code: Option<String>,
    /// Why the invoice is not paid, or why a person must state its total. For people.
    reason: Option<String>,
    /// When a worker tries again, or ends the customer's attempt.
    #[schema(format = DateTime)]
    next_attempt_at: Option<String>,
    balance: Balance,
    /// The disputes and inquiries that a bank has not decided yet. Refund nothing while there is
    /// one. A won dispute leaves this list, and a lost one becomes an entry.
    open_disputes: Vec<OpenDispute>,
    /// Set while no new charge begins before a day.
    deferral: Option<Deferral>,
}

/// A dispute that the bank has not decided yet.
#[derive(Serialize, ToSchema)]
pub struct OpenDispute {
    /// Stripe's id of the dispute.
    id: String,
    /// The id of the disputed payment's entry.
    payment: String,
    /// In the minor unit of the payment's currency.
    amount_minor: i64,
    #[schema(format = DateTime)]
    opened_at: String,
}

/// The sums of an invoice, in minor units.
#[derive(Serialize, ToSchema)]
pub struct Balance {
    /// After credit notes and a cancellation.
    owed_minor: i64,
    /// Payments, transfers and other money, less what banks took back.
    paid_minor: i64,
    /// The part of `paid_minor` that only your database has. It has no entry.
    other_money_minor: i64,
    refunded_minor: i64,
    /// What remains to be charged.
    due_minor: i64,
    /// What the customer has paid too much. 0 while a dispute is open, or while a person must say
    /// how much a table's row is for.
    to_refund_minor: i64,
    /// The part of the debt that no entry covers since a restore. Only an operator makes it due.
    gap_minor: i64,
    /// What counts, the oldest first.
    entries: Vec<Entry>,
}

/// A line of a balance.
#[derive(Serialize, ToSchema)]
pub struct Entry {
    id: String,
    /// `payment`, `transfer`, `credit_note`, `refund` or `dispute`.
    kind: String,
    amount_minor: i64,
    currency: String,
    /// Stripe was in test mode, so no money moved.
    test: bool,
}

impl Invoice {
    /// Converts the ledger's answer into the API's JSON. `now_ms` is the Unix time of the read,
    /// which turns waits into dates.
    pub fn new(state: v1::InvoiceBalance, now_ms: u64) -> Invoice {
        let asks_total = state
            .next_step
            .as_ref()
            .is_some_and(|step| step.kind() == v1::NextStepKind::StateTotal);
        let facts = billing_explain::facts::InvoiceFacts::from(state);
        let total_question = asks_total.then(|| question(&facts));
        let deferred_ms = facts.deferred_for_ms(now_ms);
        let deferral = facts
            .deferral()
            .filter(|_| deferred_ms > 0)
            .map(|deferral| Deferral {
                until: deferral.day.clone(),
                note: deferral.note.clone(),
            });
        let deferral_words = billing_explain::deferral::sentence(&facts, now_ms);
        let pending_ms = if facts.awaits_call() { 0 } else { deferred_ms };
        let state = facts.into_message();
        let read = state.invoice.unwrap_or_default();
        let sums = state.balance.unwrap_or_default();
        let (status, next_in_ms) = match read.status() {
            InvoiceStatus::Paid => (Status::Paid, 0),
            InvoiceStatus::Failed => (Status::Failed, 0),
            InvoiceStatus::Review => (Status::Review, 0),
            InvoiceStatus::Cancelled => (Status::Cancelled, 0),
            _ if state.awaits_debt => (Status::AwaitingDebt, 0),
            _ if state.customer_attempt && !state.debit_running => {
                (Status::AwaitingCustomer, state.customer_wait_ms)
            }
            InvoiceStatus::Waiting => (Status::Processing, 0),
            InvoiceStatus::Pending if asks_total => (Status::Pending, 0),
            InvoiceStatus::Pending => (Status::Pending, read.next_attempt_in_ms.max(pending_ms)),
            InvoiceStatus::Processing
            | InvoiceStatus::Charging
            | InvoiceStatus::InDoubt
            | InvoiceStatus::Unspecified => (Status::Unresolved, read.next_attempt_in_ms),
        };
        let text = |text: String| Some(text).filter(|text| !text.is_empty());
        let decline = state.order.and_then(|mut order| order.declines.pop());
        let entries = sums.entries.iter().filter(|entry| !entry.struck);
        let invoice = read.invoice.unwrap_or_default();
        let journal = state.journal.unwrap_or_default();
        let disputes = journal.open_disputes;
        let total = journal.books.and_then(|books| books.total);
        Invoice {
            invoice_id: invoice.invoice_id,
            status,
            customer: invoice.customer_id,
            amount_minor: invoice.amount_minor,
            currency: invoice.currency,
            revision: state.revision,
            attempt: read.attempts,
            payment: read.charge_references.last().cloned(),
            payment_intent: text(state.provider_object),
            decline_code: decline
                .filter(|decline| refusal_kind(&decline.code, decline.counted) == RefusalKind::Bank)
                .map(|decline| decline.code),
            reason: total_question.or(text(if status == Status::Review {
                read.note
            } else {
                deferral_words.unwrap_or(read.reason)
            })),
            next_attempt_at: (next_in_ms > 0).then(|| time(now_ms + next_in_ms)),
            balance: Balance {
                owed_minor: sums.owed_minor,
                paid_minor: sums.paid_minor,
                other_money_minor: total.map_or(0, |total| total.other_minor),
                refunded_minor: sums.refunded_minor,
                due_minor: sums.due_minor,
                to_refund_minor: sums.to_refund_minor,
                gap_minor: sums.gap_minor,
                entries: entries.map(Entry::new).collect(),
            },
            open_disputes: disputes.into_iter().map(OpenDispute::new).collect(),
            deferral,
        }
    }
}

impl OpenDispute {
    fn new(dispute: v1::OpenDispute) -> OpenDispute {
        let opened_s = dispute.opened_at.unwrap_or_default().seconds.unsigned_abs();
        OpenDispute {
            id: dispute.entry_id,
            payment: dispute.payment_id,
            amount_minor: dispute.amount_minor,
            opened_at: time(opened_s.saturating_mul(1_000)),
        }
    }
}

impl Entry {
    fn new(entry: &v1::Entry) -> Entry {
        let kind = entry.kind().as_str_name().trim_start_matches("ENTRY_KIND_");
        Entry {
            id: entry.entry_id.clone(),
            kind: kind.to_lowercase(),
            amount_minor: entry.amount_minor,
            currency: entry.currency.clone(),
            test: entry.test,
        }
    }
}

/// The invoice after a charge call.
#[derive(Serialize, ToSchema)]
pub struct ChargeResponse {
    #[serde(flatten)]
    pub invoice: Invoice,
    /// The result is that of an earlier or concurrent call. False in at most one answer.
    pub replayed: bool,
}

/// What your payment form needs.
#[derive(Serialize, ToSchema)]
pub struct PayNowResponse {
    #[serde(flatten)]
    pub invoice: Invoice,
    /// Of `payment_intent`. Give it only to the customer, and neither store nor log it.
    pub client_secret: String,
}
