//! Finds the signs that money which a person has typed is a slip, for `billingctl` and the web UI.
//! The ledger would accept each such entry, so the tools ask or warn. Calls nothing.

use std::fmt;

use billing_proto::v1::{EntryKind, RecordEntryRequest};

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

/// Returns the slip if the reference has paid another invoice. `holders` are the invoices that have
/// a payment with this reference. After a split, several have it, and each may name it.
pub fn pays_other_invoice(invoice_id: &str, reference: &str, holders: &[String]) -> Option<Slip> {
    if holders.iter().any(|holder| holder == invoice_id) {
        return None;
    }
    Some(Slip::PaysOtherInvoice {
        reference: reference.to_owned(),
        invoice: holders.first()?.clone(),
    })
}

/// Returns the slips that the invoice itself shows. `state` is the invoice as it was just read.
pub fn slips(state: &InvoiceFacts, new: NewMoney<'_>) -> Vec<Slip> {
    let mut found = Vec::new();
    if new.kind == EntryKind::Refund && state.is_at_stripe(new.payment) {
        let payment = new.payment.to_owned();
        found.push(Slip::RefundAtStripe { payment });
    }
    let known = state.entry(new.reference);
    // A repeat records no new money.
    if known.is_some_and(|entry| !entry.struck) || state.has_payment(new.reference) {
        return found;
    }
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
    let amount = match new.amount {
        0 => state.uncancelled_minor().unsigned_abs(),
        typed => typed,
    };
    if new.kind == EntryKind::Transfer && (1..=state.other_money()).contains(&amount) {
        let amount = state.sum_text(state.other_money());
        found.push(Slip::MayBeOtherMoney { amount });
    }
    let is_alike = |known: &&EntryFacts| {
        let is_same_kind = known.kind == new.kind || (known.is_receipt() && is_receipt);
        // Two clerks name one transfer differently, but not its amount.
        is_same_kind && (known.amount == amount || resembles(known.id.as_str(), new.reference))
    };
    found.extend(
        state
            .standing_entries()
            .filter(is_alike)
            .map(|known| Slip::Resembles {
                reference: known.id.to_string(),
                amount: entry_amount(known),
            }),
    );
    found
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
