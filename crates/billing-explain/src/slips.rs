//! Finds the signs that money which a person has typed is a slip, for `billingctl` and the web UI.
//! The ledger would accept each such entry, so the tools ask or warn. Calls nothing.

use std::fmt;

use billing_proto::v1::{EntryKind, RecordEntryRequest};
use billing_types::Reference;
use jiff::{Timestamp, civil::Date, tz::TimeZone};

use crate::balance::entry_amount;
use crate::cause::Cause;
use crate::facts::{EntryFacts, InvoiceFacts};
use crate::invoice::same_kind;
use crate::text::folded;

/// An entry that a person is about to record.
#[derive(Clone, Copy)]
pub struct NewMoney<'a> {
    /// `Payment`: the person resolves the open attempt with it.
    pub kind: EntryKind,
    pub reference: &'a str,
    /// In minor units. 0: all that is open.
    pub amount: u64,
    /// For a refund: the id of its payment.
    pub payment: &'a str,
}

impl NewMoney<'_> {
    /// Returns the amount that the entry would have on this invoice.
    fn amount_on(&self, state: &InvoiceFacts) -> u64 {
        match self.amount {
            0 => state.uncancelled_minor().unsigned_abs(),
            typed => typed,
        }
    }

    /// Whether the invoice has this entry already, so that it adds no money.
    fn is_repeat_on(&self, state: &InvoiceFacts) -> bool {
        let known = state.entry(self.reference);
        known.is_some_and(|entry| !entry.struck) || state.has_payment(self.reference)
    }
}

impl<'a> From<&'a RecordEntryRequest> for NewMoney<'a> {
    fn from(entry: &'a RecordEntryRequest) -> NewMoney<'a> {
        NewMoney {
            kind: entry.kind(),
            reference: &entry.entry_id,
            amount: entry.amount_minor.unsigned_abs(),
            payment: &entry.payment_id,
        }
    }
}

/// A sign that a typed entry is a mistake. Its text has no full stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Slip {
    /// The reference has paid another invoice. That is more often a typing error than one payment
    /// for several invoices.
    PaysOtherInvoice { reference: String, invoice: String },
    /// Another invoice has a refund or a return with this id, so the same money would count twice.
    GoneBackOnOtherInvoice { reference: String, invoice: String },
    /// The invoice has this reference in another letter case. The ledger takes that for another id.
    OtherLetterCase { reference: String, amount: String },
    /// The invoice has a transfer with this amount and day, under another reference.
    SameTransfer { reference: String, amount: String },
    /// billingd reads this payment's refunds at Stripe. Under another id, the refund counts twice.
    RefundAtStripe { payment: String },
    /// The open attempt can only move money through its own object.
    OtherObject {
        object: String,
        reference: String,
        /// False: the reference may belong to the object, as a charge (`ch_`) belongs to its
        /// payment intent (`pi_`).
        is_certain: bool,
    },
    /// The payment is the open attempt's bank debit, which can still fail.
    DebitRunning,
    /// An entry with this reference was struck or undone.
    Replaces { reference: String, amount: String },
    /// The invoice waits for its part of another invoice's payment.
    MayBeShare { payment: String, invoice: String },
    /// An entry of the same kind has the same amount, or a similar reference.
    Resembles { reference: String, amount: String },
    /// The other money of the invoice's row is enough to be this very transfer.
    MayBeOtherMoney { amount: String },
}

impl fmt::Display for Slip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PaysOtherInvoice { reference, invoice } => {
                write!(f, "{reference} is the payment of invoice {invoice}")
            }
            Self::GoneBackOnOtherInvoice { reference, invoice } => {
                write!(f, "{reference} is a refund or return of invoice {invoice}")
            }
            Self::OtherLetterCase { reference, amount } => write!(
                f,
                "\"{reference}\" is recorded already, with {amount}, and differs only in letter case"
            ),
            Self::SameTransfer { reference, amount } => write!(
                f,
                "\"{reference}\" is recorded already, with {amount}, and may be this very transfer"
            ),
            Self::RefundAtStripe { payment } => write!(
                f,
                "{payment} is a payment at Stripe, whose refunds billingd reads there"
            ),
            Self::OtherObject {
                object, reference, ..
            } => write!(
                f,
                "the open charge pays through {object}, not through {reference}"
            ),
            Self::DebitRunning => f.write_str(
                "the provider is still processing this payment, and a bank debit can fail days later",
            ),
            Self::Replaces { reference, amount } => write!(
                f,
                "\"{reference}\" was recorded with {amount}, and then voided or undone"
            ),
            Self::MayBeShare { payment, invoice } => write!(
                f,
                "this money may be a part of \"{payment}\" on invoice {invoice}"
            ),
            Self::Resembles { reference, amount } => {
                write!(f, "\"{reference}\" is recorded already, with {amount}")
            }
            Self::MayBeOtherMoney { amount } => write!(
                f,
                "{amount} of other money count already, and may include this transfer"
            ),
        }
    }
}

/// Returns the names under which `FindInvoiceIds` finds the invoices that have this reference. The
/// node indexes a payment by its exact id, and a transfer, a refund or a return in small letters.
pub fn indexed_names(reference: &str) -> Vec<String> {
    let mut names = vec![reference.to_owned(), reference.to_lowercase()];
    names.dedup();
    names.retain(|name| Reference::new(name).is_ok());
    names
}

/// Returns the slip if another invoice has money of this kind under this reference, in any letter
/// case. `found` are the invoice itself and those that have one of the [`indexed_names`]. After a
/// split, several invoices have one reference, and each may name it.
pub fn used_by_other_invoice(
    invoice_id: &str,
    kind: EntryKind,
    reference: &str,
    found: &[InvoiceFacts],
) -> Option<Slip> {
    let has_gone_back = |kind| matches!(kind, EntryKind::Refund | EntryKind::Dispute);
    let has_reference = |state: &&InvoiceFacts| {
        if has_gone_back(kind) {
            state
                .standing_entries()
                .any(|entry| has_gone_back(entry.kind) && is_same_id(entry.id.as_str(), reference))
        } else {
            let mut payments = state.payments.iter();
            payments.any(|id| is_same_id(id.as_str(), reference))
        }
    };
    let holders: Vec<_> = found
        .iter()
        .filter(has_reference)
        .map(InvoiceFacts::invoice_id)
        .collect();
    if holders.contains(&invoice_id) {
        return None;
    }
    let reference = reference.to_owned();
    let invoice = (*holders.first()?).to_owned();
    Some(if has_gone_back(kind) {
        Slip::GoneBackOnOtherInvoice { reference, invoice }
    } else {
        Slip::PaysOtherInvoice { reference, invoice }
    })
}

fn is_same_id(one: &str, other: &str) -> bool {
    one.to_lowercase() == other.to_lowercase()
}

/// Returns the slips that the invoice itself shows. `state` is the invoice as it was just read.
pub fn slips(state: &InvoiceFacts, new: NewMoney<'_>) -> Vec<Slip> {
    let mut found = Vec::new();
    if new.kind == EntryKind::Refund && state.is_at_stripe(new.payment) {
        let payment = new.payment.to_owned();
        found.push(Slip::RefundAtStripe { payment });
    }
    if new.is_repeat_on(state) {
        return found;
    }
    let known = state.entry(new.reference);
    found.extend(known.map(|old| Slip::Replaces {
        reference: old.id.to_string(),
        amount: entry_amount(old),
    }));
    let is_receipt = matches!(new.kind, EntryKind::Payment | EntryKind::Transfer);
    if is_receipt && let Some((Cause::MayBePaidByOther, step)) = state.question() {
        found.push(Slip::MayBeShare {
            payment: step.entry_id().to_owned(),
            invoice: step.other_invoice_id().to_owned(),
        });
    }
    if new.kind == EntryKind::Payment {
        found.extend(other_object(state, new.reference));
    }
    let is_attempt = new.kind == EntryKind::Payment || new.reference == state.object_id();
    if is_attempt && state.is_debit_running() {
        found.push(Slip::DebitRunning);
    }
    let amount = new.amount_on(state);
    if new.kind == EntryKind::Transfer && (1..=state.other_money()).contains(&amount) {
        let amount = state.sum_text(state.other_money());
        found.push(Slip::MayBeOtherMoney { amount });
    }
    let is_alike = |known: &&EntryFacts| {
        let is_same_kind = known.kind == new.kind || (known.is_receipt() && is_receipt);
        // Two clerks name one transfer differently, but not its amount.
        is_same_kind && (known.amount == amount || resembles(known.id.as_str(), new.reference))
    };
    for known in state.standing_entries().filter(is_alike) {
        let reference = known.id.to_string();
        let amount = entry_amount(known);
        if new.kind != EntryKind::CreditNote && is_same_id(&reference, new.reference) {
            found.push(Slip::OtherLetterCase { reference, amount });
        } else {
            found.push(Slip::Resembles { reference, amount });
        }
    }
    found
}

/// Returns the slip if a new transfer has the amount and the day of a recorded one. For example,
/// one clerk has typed 40 as "transfer 4711", and another types them as "4711".
pub fn same_transfer(
    state: &InvoiceFacts,
    new: NewMoney<'_>,
    day: Option<Date>,
    zone: &TimeZone,
) -> Option<Slip> {
    if new.kind != EntryKind::Transfer {
        return None;
    }
    let known =
        same_money(state, new, day, zone).find(|entry| entry.kind == EntryKind::Transfer)?;
    Some(Slip::SameTransfer {
        reference: known.id.to_string(),
        amount: entry_amount(known),
    })
}

/// Returns the payments and transfers that may be the `new` money under another reference: those
/// with its amount that may have come on `day`. Money without a day may have come on any.
pub fn same_money<'a>(
    state: &'a InvoiceFacts,
    new: NewMoney<'_>,
    day: Option<Date>,
    zone: &'a TimeZone,
) -> impl Iterator<Item = &'a EntryFacts> + use<'a> {
    let is_new = !new.is_repeat_on(state);
    let amount = new.amount_on(state);
    state.receipts().filter(move |entry| {
        is_new
            && amount > 0
            && entry.amount == amount
            && day.is_none_or(|day| may_have_come_on(entry, day, zone))
    })
}

/// An entry that a person has typed without a day may have come on any day until it was typed.
pub(crate) fn may_have_come_on(entry: &EntryFacts, day: Date, zone: &TimeZone) -> bool {
    if let Some(typed) = entry.day {
        return typed.to_string() == day.to_string();
    }
    let at = entry
        .at
        .and_then(|at| Timestamp::from_millisecond(at.0.cast_signed()).ok());
    let Some(recorded) = at.map(|at| zone.to_datetime(at).date()) else {
        return true;
    };
    day == recorded || (entry.kind == EntryKind::Transfer && day < recorded)
}

fn other_object(state: &InvoiceFacts, reference: &str) -> Option<Slip> {
    let own = state.open_attempt.as_ref()?.object.as_ref();
    let object = own.or(state.object.as_ref())?.as_str();
    (object != reference).then(|| Slip::OtherObject {
        object: object.to_owned(),
        reference: reference.to_owned(),
        is_certain: own.is_some() && same_kind(object, reference),
    })
}

/// `4715` resembles `Transfer 4715`.
fn resembles(one: &str, other: &str) -> bool {
    let one = folded(one);
    let other = folded(other);
    one.contains(&other) || other.contains(&one)
}
