//! Finds the entry of an own attempt's payment, whichever id a report names. A further id of the
//! provider is a question, because a library may have sent the request twice.

use std::borrow::Cow;

use billing_account::{Account, Line};
use billing_leases::{Attempt, Proof};
use billing_types::own_charge::PaymentAlias;
use billing_types::{
    Addition, AmountMinor, AttemptNumber, Doubt, EntryKind, FactKind, IdempotencyKey, Origin,
    Posting, RecordEntry, Reference, Rejection, Reply, rule,
};

use super::change::change_money;
use super::journal::append_fact;
use super::status::MoneyChangeCause;
use super::unchecked::audit_named_payment;
use crate::ledger::attempt::own_key;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Returns the id under which to record a payment of attempt `number`. That is the id of an own
/// attempt's first payment, unless both reports have named different ids of the provider.
///
/// For example, the holder reports 80 without an id, and a look-up reports `pay_7`. The
/// customer has paid 80, and not 160.
pub(super) fn id_of_own_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    reported: Reference,
) -> Reference {
    if let Some(recorded) = invoice.recorded_id_of(&reported) {
        return recorded.clone();
    }
    let own = invoice.attempt(number).and_then(Attempt::own);
    let (Some(own), Some(first)) = (own, invoice.payment_of_attempt(number).cloned()) else {
        return reported;
    };
    let derived = derived_id(&own_key(cx, invoice, number));
    if reported == derived {
        return first;
    }
    if first != derived || own.alias.is_some() {
        return reported;
    }
    let alias = PaymentAlias {
        recorded_id: derived,
        provider_id: reported,
    };
    invoice.change().slot.set_alias(number, alias);
    audit_named_payment(cx, invoice, &first);
    first
}

/// Returns the entry with the ids under which the ledger has its payment. A payment that was
/// first reported without an id stays under the derived one, and operators use the provider's.
pub(super) fn with_recorded_ids<'a>(
    invoice: &Invoice,
    record: &'a RecordEntry,
) -> Cow<'a, RecordEntry> {
    let named = record.kind.payment().unwrap_or(&record.id);
    let Some(recorded) = invoice.recorded_id_of(named).cloned() else {
        return Cow::Borrowed(record);
    };
    let mut record = record.clone();
    match &mut record.kind {
        EntryKind::Payment | EntryKind::Transfer => record.id = recorded,
        EntryKind::Refund { payment, .. } | EntryKind::Dispute { payment } => *payment = recorded,
        EntryKind::CreditNote => {}
    }
    Cow::Owned(record)
}

/// Whether this is an own attempt that has a payment already. A payment with another id may be
/// a second charge, or the same payment under another name.
pub(super) fn has_own_payment(invoice: &Invoice, number: AttemptNumber) -> bool {
    invoice.attempt(number).and_then(Attempt::own).is_some()
        && invoice.payment_of_attempt(number).is_some()
}

/// Whether this is an own attempt whose payment a bank has returned.
fn has_returned_payment(invoice: &Invoice, number: AttemptNumber) -> bool {
    let attempt = invoice
        .attempt(number)
        .filter(|attempt| attempt.own().is_some());
    matches!(
        attempt.and_then(|attempt| attempt.proof.as_ref()),
        Some(Proof::Struck { reference, .. }) if invoice.is_returned(reference)
    )
}

/// Returns the id of a payment that was reported without one.
pub(crate) fn derived_id(key: &IdempotencyKey) -> Reference {
    Reference::or_hash(&key.to_string())
}

/// Whether a new payment id of this attempt is a second one: the attempt is an own one, and has
/// made a payment, even one that a bank has returned.
pub(crate) fn asks_about_second_id(cx: &Context, invoice: &Invoice, number: AttemptNumber) -> bool {
    cx.has(Addition::LaterNews)
        && (has_own_payment(invoice, number) || has_returned_payment(invoice, number))
}

/// Records a payment under a second id of attempt `number`. It is in question, and counts only
/// once a person has said that it is a further payment.
pub(super) fn record_second_id(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    mut payment: Posting,
    number: AttemptNumber,
) -> Result<Reply, Rejection> {
    if !rule!(SecondIdIsQuestion) {
        return invoice.status_reply();
    }
    let attempt = invoice.attempt(number);
    let asked = attempt.and_then(|attempt| invoice.amount_of_attempt(attempt));
    payment.amount = payment.amount.or(asked);
    payment.number = Some(number);
    payment.own = true;
    let entry = payment.id.clone();
    let words = format!("the payment of attempt {number} has the second id {entry}");
    cx.audit_decision(&invoice.id, &words);
    change_money(
        cx,
        invoice,
        MoneyChangeCause::Contradiction,
        |cx, invoice| {
            let doubt = Doubt::SecondId;
            append_fact(cx, invoice, FactKind::Entry(Box::new(payment)));
            append_fact(cx, invoice, FactKind::Doubted { entry, doubt });
        },
    );
    invoice.status_reply()
}

/// Returns the doubt about a new payment of an own invoice that may be a recorded one under a second
/// id: their amounts are equal, and no attempt is known for one of them.
///
/// For example, a holder reports `pi_1` of 49, and a webhook without a reference `ch_1` of 49. A
/// refund of the 49 "too many" would leave the invoice unpaid.
pub(super) fn doubt_about_equal_payment(
    cx: &Context,
    invoice: &Invoice,
    account: &Account,
    new: &Posting,
) -> Option<Doubt> {
    let is_at_provider =
        |posting: &Posting| posting.kind == EntryKind::Payment && posting.share_of.is_none();
    let may_be_it = |known: &Line| {
        is_at_provider(&known.posting)
            && new.amount.map(AmountMinor::get) == Some(known.amount)
            && !(new.own && known.posting.own)
    };
    let asks =
        cx.has(Addition::EqualPaymentsAsk) && invoice.has_own_charges() && is_at_provider(new);
    (asks && account.received().any(may_be_it)).then_some(Doubt::MayHaveOtherId)
}

/// Returns the doubt about an application's new transfer that may be one which a person has recorded.
///
/// For example, a clerk types 20 as "4711", and the application's import reports them as
/// "bank-4711". The next charge would take 20 too little.
pub(super) fn doubt_about_equal_transfer(
    cx: &Context,
    account: &Account,
    new: &Posting,
) -> Option<Doubt> {
    let may_be_it = |known: &Line| {
        known.is_typed_transfer()
            && known.origin == Origin::Operator
            && new.amount.map(AmountMinor::get) == Some(known.amount)
    };
    let asks = cx.has(Addition::EqualPaymentsAsk)
        && cx.origin == Origin::Program
        && new.kind == EntryKind::Transfer
        && account.sums.own.is_some();
    (asks && account.received().any(may_be_it)).then_some(Doubt::MayHaveOtherId)
}
