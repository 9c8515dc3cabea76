//! The actions and checks that several questions share.

use billing_proto::v1::{EntryKind, VoidReason};
use billing_types::Owner;

use super::vocabulary::{
    Action, Choice, Condition, ConfirmCall, Confirmation, Receipt, ReceiptName, Statement, Warning,
};
use crate::facts::{EntryFacts, InvoiceFacts};

pub(super) fn id(state: &InvoiceFacts) -> String {
    state.invoice_id().to_owned()
}

/// Returns the ids of the entries that count.
pub(super) fn recorded(state: &InvoiceFacts) -> Vec<String> {
    let entries = state.standing_entries();
    entries.map(|entry| entry.id.to_string()).collect()
}

pub(super) fn receipt(state: &InvoiceFacts, entry: &EntryFacts) -> Receipt {
    let number = |entry: &EntryFacts| entry.key().map(|key| key.number);
    // The ledger tells the provider's id only for the newest attempt.
    let is_newest = state.entries.iter().filter_map(number).max() == number(entry);
    let reported = state.own_charge().map_or("", |own| &own.payment_id);
    let name = match entry.key() {
        None => ReceiptName::Reference,
        Some(_) if is_newest && !reported.is_empty() => ReceiptName::KeyOf(reported.to_owned()),
        Some(_) => ReceiptName::Key,
    };
    Receipt {
        id: entry.id.to_string(),
        amount: entry.amount,
        currency: entry.currency_code().to_owned(),
        name,
    }
}

/// Returns the payments and transfers that count, and those that a bank has returned. A provider
/// may go on showing those as succeeded.
pub(super) fn known_payments(state: &InvoiceFacts) -> Vec<Receipt> {
    state
        .entries
        .iter()
        .filter(|entry| entry.is_receipt())
        .filter(|entry| !entry.struck || entry.void_reason == VoidReason::Unspecified)
        .map(|entry| receipt(state, entry))
        .collect()
}

pub(super) fn confirm(state: &InvoiceFacts, entry: &str, purpose: Confirmation) -> Action {
    let excess = state.step().unwrap_or_default().amount;
    let call = match purpose {
        _ if !state.has_own_charges() => ConfirmCall::Resolve,
        Confirmation::Belongs | Confirmation::KeepsPayer => ConfirmCall::Stands,
        Confirmation::KeepsOverpayment => ConfirmCall::Keep(excess),
        Confirmation::KeepsPayment => {
            let left = state
                .entry(entry)
                .map_or(0, |payment| state.kept_minor(payment));
            ConfirmCall::Keep(excess.min(left.min(state.given_up_minor()).unsigned_abs()))
        }
    };
    Action::Confirm {
        invoice: id(state),
        entry: entry.to_owned(),
        purpose,
        call,
    }
}

/// Whether the entry can be a person's slip. A provider's payment is money that has moved: if a
/// payment of 80 is struck, the customer gets nothing back, and a retry takes 80 again.
pub(crate) fn may_be_slip(state: &InvoiceFacts, entry: &str) -> bool {
    let kind = state.entry(entry).map(|entry| entry.kind);
    matches!(kind, Some(EntryKind::Transfer | EntryKind::CreditNote))
}

pub(super) fn strike_if_misplaced(state: &InvoiceFacts, entry: &str) -> Choice {
    let strike = Action::Strike {
        invoice: id(state),
        entry: entry.to_owned(),
        is_harmless: may_be_slip(state, entry),
    };
    let entry = entry.to_owned();
    Choice::new(Condition::EntryNotForInvoice { entry }, strike).warn([Warning::RecordElsewhere])
}

/// Returns the checks that the money of an application's own charges is real, before a part of it
/// is refunded or given to another invoice. Empty: workers charge the invoice.
///
/// For example, the holder has reported 80 without an id, and a person has recorded the same 80 as
/// `pay_1`. After a refund of the seeming overpayment, nothing would be paid.
pub(super) fn check_receipts(state: &InvoiceFacts) -> Vec<Choice> {
    if !state.has_own_charges() {
        return Vec::new();
    }
    // Each pair is offered once, with its later entry.
    let joins = state.receipts().filter_map(|entry| {
        let earlier = state
            .entries
            .iter()
            .take_while(|other| other.id != entry.id);
        join_if_same(state, entry, earlier)
    });
    let strikes = state
        .receipts()
        .map(|entry| strike_if_no_money(state, entry));
    joins.chain(strikes).collect()
}

/// Returns the choice that joins the entry to one of the `candidates`. A strike would drop a later
/// return under its id. None: the ledger can join it to none of them.
pub(super) fn join_if_same<'a>(
    state: &InvoiceFacts,
    entry: &EntryFacts,
    candidates: impl Iterator<Item = &'a EntryFacts>,
) -> Option<Choice> {
    let can_join = |other: &&EntryFacts| {
        let is_known_by_first_id = first_entry_of(state, other)
            .is_some_and(|first| state.entry(first).is_some_and(|first| !first.is_void()));
        other.id != entry.id
            && other.is_receipt()
            && !other.is_void()
            && other.split_from.is_none()
            && other.currency == entry.currency
            && !is_known_by_first_id
    };
    let others: Vec<_> = candidates.filter(can_join).collect();
    if others.is_empty() || entry.split_from.is_some() || first_entry_of(state, entry).is_some() {
        return None;
    }
    let (second, same_as) = match others[..] {
        // Of two that count, the ledger keeps `same_as`, and news has the id of the payment.
        [only] if only.kind == EntryKind::Transfer && entry.kind == EntryKind::Payment => {
            (only, Some(entry))
        }
        [only] => (entry, Some(only)),
        _ => (entry, None),
    };
    let join = Action::JoinPayments {
        invoice: id(state),
        entry: second.id.to_string(),
        same_as: same_as.map(|first| first.id.to_string()),
    };
    let when = Condition::SamePayment {
        entry: receipt(state, entry),
        others: others.iter().map(|other| receipt(state, other)).collect(),
    };
    Some(Choice::new(when, join))
}

/// Returns the choice that joins an entry such as `pay_7#2` to the payment that it records again, so
/// that its returns and refunds count for that one. None: it is no such entry.
pub(super) fn join_if_repeat(state: &InvoiceFacts, entry: &EntryFacts) -> Option<Choice> {
    let first = state.entry(first_entry_of(state, entry)?)?;
    if first.is_void() {
        return None;
    }
    let when = Condition::SamePayment {
        entry: receipt(state, entry),
        others: vec![receipt(state, first)],
    };
    let join = Action::JoinPayments {
        invoice: id(state),
        entry: entry.id.to_string(),
        same_as: Some(first.id.to_string()),
    };
    Some(Choice::new(when, join))
}

pub(super) fn strike_if_no_money(state: &InvoiceFacts, entry: &EntryFacts) -> Choice {
    let mut others = known_payments(state);
    let cannot_join = first_entry_of(state, entry).is_some() || entry.split_from.is_some();
    others.retain(|other| cannot_join && other.id != entry.id.as_str());
    let strike = Action::Strike {
        invoice: id(state),
        entry: entry.id.to_string(),
        is_harmless: true,
    };
    let entry = receipt(state, entry);
    Choice::new(Condition::NoSeparateMoney { entry, others }, strike)
}

/// Returns the provider's id of the payment that an entry such as `pay_7#2` records again.
fn first_entry_of<'a>(state: &'a InvoiceFacts, entry: &EntryFacts) -> Option<&'a str> {
    let (first, _) = entry.id.as_str().rsplit_once('#')?;
    // The ledger cuts a long id before it adds the number.
    let mut doubted = state.own_charge()?.doubted.iter();
    let repeated = doubted.find(|payment| {
        payment.payment_id != entry.id.as_str() && payment.payment_id.starts_with(first)
    })?;
    Some(&repeated.payment_id)
}

/// Only its owner corrects a debt, unless its application charges it without a worker.
pub(super) fn statement(state: &InvoiceFacts) -> Statement {
    match state.owner {
        Some(Owner::Source) => Statement::Row,
        Some(Owner::Api) if !state.has_own_charges() => Statement::Put {
            revision: state.revision,
        },
        Some(Owner::Api | Owner::Operator) | None => Statement::Submit {
            customer: state.customer_id().to_owned(),
        },
    }
}

pub(super) fn state_debt(state: &InvoiceFacts) -> Action {
    Action::StateDebt {
        invoice: id(state),
        by: statement(state),
    }
}

pub(super) fn state_debt_if_other(state: &InvoiceFacts) -> Choice {
    let stated = state.amount_minor().unsigned_abs();
    Choice::new(Condition::DebtDiffers { stated }, state_debt(state))
}

/// `open` is the amount in question. A table lowers its row instead of writing a credit note.
pub(super) fn record_if_missing(state: &InvoiceFacts, open: Option<u64>) -> Choice {
    let invoice = id(state);
    let record = if state.source.is_some() {
        Action::RecordTransfers { invoice }
    } else {
        Action::RecordEntries { invoice }
    };
    let recorded = recorded(state);
    Choice::new(Condition::EntriesMissing { recorded, open }, record)
}

pub(super) fn cancel_if_given_up(state: &InvoiceFacts) -> Choice {
    let invoice = id(state);
    Choice::new(Condition::DebtCancelled, Action::Cancel { invoice })
}
