//! The actions and checks that several questions share.

use billing_proto::v1::{EntryKind, VoidReason};
use billing_types::Owner;

use super::vocabulary::{
    Action, Choice, Condition, Confirmation, Receipt, ReceiptName, Statement, Warning,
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

pub(super) fn receipts(state: &InvoiceFacts) -> Vec<Receipt> {
    let receipts = state.receipts();
    receipts.map(|entry| receipt(state, entry)).collect()
}

/// Like [`receipts`], with the payments that a bank has returned. A provider may go on showing
/// those as succeeded.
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
    Action::Confirm {
        invoice: id(state),
        entry: entry.to_owned(),
        purpose,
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

/// Returns the checks that the money of an application's own charges is real, before a part of
/// `payment` is refunded or given to another invoice. Empty: workers charge the invoice.
///
/// For example, the holder has reported 80 without an id, and a person has recorded the same 80 as
/// `pay_1`. After a refund of the seeming overpayment, nothing would be paid.
pub(super) fn strike_repeats(state: &InvoiceFacts, payment: &str) -> Vec<Choice> {
    if !state.has_own_charges() {
        return Vec::new();
    }
    let all = receipts(state);
    // Of two equal entries, either may go. Otherwise only the person knows which one repeats.
    let is_pair = matches!(&all[..], [first, second] if first.amount == second.amount);
    let check = |entry: &Receipt| {
        let others = all.iter().filter(|other| other.id != entry.id);
        let when = Condition::NoSeparateMoney {
            entry: entry.clone(),
            others: others.cloned().collect(),
        };
        let strike = Action::Strike {
            invoice: id(state),
            entry: entry.id.clone(),
            is_harmless: true,
        };
        Choice::new(when, strike)
    };
    all.iter()
        .filter(|entry| !is_pair || entry.id == payment)
        .map(check)
        .collect()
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
