//! Parses a node's answer into [`InvoiceFacts`]. Refuses nothing: see that type for the reasons.
//!
//! - `awaited`: the debt is not stated yet, and something waits for it, such as an early payment.
//! - `closing_object`: a worker must still cancel the invoice's PaymentIntent.
//! - `attempt_outdated`: a worker must cancel the open attempt, because the amount due has changed.

use billing_proto::convert::{WireEnum, status_from_wire, wall_time};
use billing_proto::v1;
use billing_types::{
    Awaited, Balance, Bill, Currency, Day, Owner, Priority, ProviderAccount, Reference,
    ReviewReason, StopReason, WallTime,
};
use prost_types::Timestamp;
use serde::de::{DeserializeOwned, IntoDeserializer, value};

use super::{
    ActionFacts, ActionId, AttemptFacts, DeclineFacts, DisputeFacts, EntryFacts, InvoiceFacts,
    JournalFacts, OrderFacts, RiseFacts, RuleChangeFacts, StepFacts,
};

/// Replaces a currency that is not three letters, which no node sends. ISO 4217 has no such code,
/// so it equals the currency of no call, row or payment.
const NO_CURRENCY: &str = "ZZZ";

impl From<v1::InvoiceBalance> for InvoiceFacts {
    fn from(message: v1::InvoiceBalance) -> InvoiceFacts {
        let no_invoice = v1::GetInvoiceResponse::default();
        let invoice = message.invoice.as_ref().unwrap_or(&no_invoice);
        let entries = message.balance.iter().flat_map(|balance| &balance.entries);
        InvoiceFacts {
            id: invoice
                .invoice
                .as_ref()
                .and_then(|sent| id_or_none(&sent.invoice_id)),
            status: status_from_wire(invoice.status).ok(),
            bill: invoice.invoice.as_ref().and_then(bill),
            currency: first_currency(&message),
            owner: Owner::from_number(message.owner),
            revision: message.revision,
            has_due_date: message.has_due_date,
            awaited: awaited(&message),
            balance: message.balance.as_ref().map(balance),
            entries: entries.map(entry).collect(),
            payments: references(&invoice.charge_references),
            struck_payments: references(&invoice.struck_references),
            journal: message.journal.as_ref().map(journal),
            is_leased: invoice.lease.is_some(),
            leased_id: invoice
                .lease
                .as_ref()
                .and_then(|lease| id_or_none(&lease.invoice_id)),
            attempts: invoice.attempts,
            open_attempt: invoice.open_attempt.as_ref().map(attempt),
            last_account: invoice.last_terms.as_ref().map(account_of_terms),
            next_attempt_in_ms: invoice.next_attempt_in_ms,
            object: id_or_none(&message.provider_object),
            closing_object: message.closing_object,
            attempt_outdated: message.attempt_outdated,
            customer_attempt: message.customer_attempt,
            debit_running: message.debit_running,
            order: message.order.as_ref().map(order),
            source: id_or_none(&message.source),
            row_open: minor(message.row_open_minor),
            row_closed: message.row_closed,
            stop_reason: StopReason::from_number(message.stop_reason),
            named_step: message.next_step.as_ref().map(StepFacts::from),
            review_reason: ReviewReason::from_number(message.review_reason),
            decline_code: id_or_none(message.decline_code()),
            note: invoice.note.clone(),
            reason: invoice.reason.clone(),
            message,
        }
    }
}

impl From<v1::GetInvoiceResponse> for InvoiceFacts {
    fn from(invoice: v1::GetInvoiceResponse) -> InvoiceFacts {
        let message = v1::InvoiceBalance {
            invoice: Some(invoice),
            ..Default::default()
        };
        InvoiceFacts::from(message)
    }
}

impl From<&v1::NextStep> for StepFacts {
    fn from(step: &v1::NextStep) -> StepFacts {
        StepFacts {
            kind: step.kind(),
            entry: id_or_none(&step.entry_id),
            amount: minor(step.amount_minor),
            other_invoice: id_or_none(&step.other_invoice_id),
            metadata_keys: step.metadata_keys.clone(),
        }
    }
}

/// Reads a value as the ledger reads a stored one: without a check of its bounds.
fn unchecked<T: DeserializeOwned>(
    value: impl IntoDeserializer<'static>,
) -> Result<T, value::Error> {
    T::deserialize(value.into_deserializer())
}

/// Reads one of the ledger's ids. Not for a currency, which must be three letters.
fn id<T: DeserializeOwned>(text: &str) -> T {
    unchecked(text).expect("a stored id can be any string")
}

/// As [`id`]. An empty string on the wire stands for no id.
fn id_or_none<T: DeserializeOwned>(text: &str) -> Option<T> {
    (!text.is_empty()).then(|| id(text))
}

fn references(ids: &[String]) -> Vec<Reference> {
    ids.iter().map(|text| id(text)).collect()
}

/// Reads a currency in any letter case. Anything but three letters becomes [`NO_CURRENCY`].
fn currency(code: &str) -> Currency {
    unchecked(code.to_ascii_uppercase())
        .or_else(|_| unchecked(NO_CURRENCY))
        .expect("NO_CURRENCY is three upper-case letters")
}

/// Returns the currency of the debt, or else of the first entry that has one.
fn first_currency(message: &v1::InvoiceBalance) -> Option<Currency> {
    let bills = message.invoice.iter().flat_map(|invoice| &invoice.invoice);
    let entries = message.balance.iter().flat_map(|balance| &balance.entries);
    bills
        .map(|bill| bill.currency.as_str())
        .chain(entries.map(|entry| entry.currency.as_str()))
        .find(|code| !code.is_empty())
        .map(currency)
}

/// Reads an amount in minor units. A negative one, which no node sends, becomes 0.
fn minor(amount: i64) -> u64 {
    u64::try_from(amount).unwrap_or(0)
}

fn attempt_number(number: u32) -> billing_types::AttemptNumber {
    unchecked(u64::from(number)).expect("a stored attempt number can be any u32")
}

/// `None`: the time is missing, or is not in the years 1970 to 9999.
fn time(at: Option<&Timestamp>) -> Option<WallTime> {
    wall_time(at?, "at").ok()
}

/// `None` for an invoice that was never submitted. The node then sends only its id.
fn bill(invoice: &v1::Invoice) -> Option<Bill> {
    Some(Bill {
        invoice: id(&invoice.invoice_id),
        customer: id_or_none(&invoice.customer_id)?,
        amount: unchecked(minor(invoice.amount_minor)).expect("a stored amount can be any u64"),
        currency: currency(&invoice.currency),
        due_at: time(invoice.due_at.as_ref()).unwrap_or_default(),
        priority: unchecked::<Priority>(i64::from(invoice.priority)).unwrap_or_default(),
    })
}

/// Returns the owner and the customer that the ledger expects for a debt that is not stated yet.
/// `None`: nothing waits for a debt.
fn awaited(message: &v1::InvoiceBalance) -> Option<Awaited> {
    if !message.awaits_debt {
        return None;
    }
    let Some(awaited) = &message.awaited else {
        return Some(Awaited::default());
    };
    Some(Awaited {
        owner: Owner::from_number(awaited.owner),
        customer: id_or_none(&awaited.customer_id),
        provider_customer: id_or_none(&awaited.provider_customer_id),
    })
}

fn balance(sums: &v1::Balance) -> Balance {
    let mut balance = Balance::default();
    balance.owed = minor(sums.owed_minor);
    balance.credited = minor(sums.credited_minor);
    balance.paid = minor(sums.paid_minor);
    balance.refunded = minor(sums.refunded_minor);
    balance.disputed = minor(sums.disputed_minor);
    balance.due = minor(sums.due_minor);
    balance.to_refund = minor(sums.to_refund_minor);
    balance.gap = minor(sums.gap_minor);
    balance
}

fn entry(entry: &v1::Entry) -> EntryFacts {
    EntryFacts {
        id: id(&entry.entry_id),
        kind: entry.kind(),
        amount: minor(entry.amount_minor),
        currency: (!entry.currency.is_empty()).then(|| currency(&entry.currency)),
        at: time(entry.at.as_ref()),
        day: Day::new(&entry.day).ok(),
        payment: id_or_none(&entry.payment_id),
        test: entry.test,
        own: entry.own,
        struck: entry.struck,
        void_reason: entry.void_reason(),
        doubtful: entry.doubtful,
        counted_by_source: entry.counted_by_source,
        moved: minor(entry.moved_minor),
        split_from: id_or_none(&entry.split_from),
        is_debit: entry.is_debit,
        is_typed: entry.is_typed,
        provider_customer: id_or_none(&entry.provider_customer_id),
    }
}

fn journal(journal: &v1::Journal) -> JournalFacts {
    JournalFacts {
        version: journal.version,
        undoable: journal.undoable.iter().map(action).collect(),
        open_disputes: journal.open_disputes.iter().map(dispute).collect(),
        grace_ms: journal.grace_ms,
        rule_change: journal.rule_change.as_ref().map(rule_change),
        rise: journal.rise.as_ref().map(|rise| RiseFacts {
            amount: minor(rise.amount_minor),
            accepted_max: minor(rise.accepted_rise_minor),
        }),
        is_void_row_decided: journal.void_row_decided,
        lost_change: journal
            .lost_change
            .as_ref()
            .and_then(|change| change.try_into().ok()),
        books: journal.books.as_ref().map(Into::into),
    }
}

fn action(action: &v1::UndoableAction) -> ActionFacts {
    ActionFacts {
        id: ActionId {
            number: action.number,
            recorded_at: time(action.recorded_at.as_ref()),
        },
        kind: action.kind(),
        entry: id_or_none(&action.entry_id),
        amount: minor(action.amount_minor),
        other_invoice: id_or_none(&action.other_invoice_id),
        warning: (action.warning != 0).then(|| action.warning()),
    }
}

fn dispute(dispute: &v1::OpenDispute) -> DisputeFacts {
    DisputeFacts {
        id: id(&dispute.entry_id),
        payment: id(&dispute.payment_id),
        amount: minor(dispute.amount_minor),
        opened_at: time(dispute.opened_at.as_ref()),
        is_inquiry: dispute.stage() == v1::DisputeStage::Inquiry,
    }
}

fn rule_change(change: &v1::RuleChange) -> RuleChangeFacts {
    RuleChangeFacts {
        old_due: minor(change.old_due_minor),
        old_to_refund: minor(change.old_to_refund_minor),
        new_due: minor(change.new_due_minor),
        new_to_refund: minor(change.new_to_refund_minor),
    }
}

fn attempt(attempt: &v1::ChargeAttempt) -> AttemptFacts {
    AttemptFacts {
        number: attempt_number(attempt.number),
        idempotency_key: attempt.idempotency_key.clone(),
        object: id_or_none(&attempt.provider_object),
        account: attempt.terms.as_ref().map(account_of_terms),
        withdrawn: attempt.withdrawn,
        is_open: attempt.state() == v1::AttemptState::Open,
        send_within_ms: attempt.send_within_ms,
        look_up_in_ms: attempt.look_up_in_ms,
        can_look_up: attempt.terms.as_ref().is_none_or(|terms| terms.can_look_up),
    }
}

fn account_of_terms(terms: &v1::ChargeTerms) -> ProviderAccount {
    ProviderAccount {
        provider: id(&terms.provider),
        account: id(&terms.account),
        live: terms.live,
    }
}

fn account(account: &v1::ProviderAccount) -> ProviderAccount {
    ProviderAccount {
        provider: id(&account.provider),
        account: id(&account.account),
        live: account.live,
    }
}

fn order(order: &v1::Order) -> OrderFacts {
    OrderFacts {
        account: order.account.as_ref().map(account),
        method: id_or_none(&order.payment_method),
        requested: order.requested,
        details: order.details.clone(),
        declines: order.declines.iter().map(decline).collect(),
    }
}

fn decline(decline: &v1::MethodDecline) -> DeclineFacts {
    DeclineFacts {
        method: id(&decline.payment_method),
        attempt: attempt_number(decline.attempt),
        code: id(&decline.code),
        reason: decline.reason.clone(),
        counted: decline.counted,
        is_final: decline.is_final,
        retry_in_ms: decline.retry_in_ms,
    }
}
