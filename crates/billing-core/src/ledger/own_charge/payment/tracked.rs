//! Keeps an invoice's tracked payments, finds a payment's entry and attempt, and puts reports about
//! a payment in order. Records no money, and ends no attempt.

use billing_leases::{Attempt, Proof};
use billing_types::limits::TRACKED_PAYMENTS_MAX;
use billing_types::own_payment::TrackedPayment;
use billing_types::{
    AmountMinor, AttemptNumber, Bound, ClusterTime, Currency, EntryKind, IdempotencyKey, Origin,
    PaymentStatus, Reference, Rejection, TimeRange, VoidReason, WallTime,
};

use crate::ledger::money::has_assumed_date;
use crate::ledger::record::{Invoice, repeated_id};

/// A report about one payment, without its status.
#[derive(Clone, Copy)]
pub(crate) struct Report<'a> {
    pub payment: &'a Reference,
    /// The attempt that has made the payment, if that is known.
    pub attempt: Option<AttemptNumber>,
    pub source: Source,
    /// The provider's date of the status.
    pub at: Option<WallTime>,
    /// Set if the provider shows only the day of `at`.
    pub day: Option<TimeRange>,
    /// It has a reference that no attempt of the invoice can have.
    pub is_foreign: bool,
    /// A look-up has found it without a reference, and it does not state the invoice's debt.
    pub is_unstated: bool,
    /// It is about a return or a refund, and only proves that the payment has succeeded before.
    pub is_implied: bool,
}

/// Who has seen the status of a payment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// The holder of the attempt, in the answer to its request.
    Holder,
    /// A webhook or an export.
    News,
    /// A look-up that began after this time.
    LookUp(ClusterTime),
    /// A person, just now.
    Person,
}

/// Where a report stands against the status that the ledger has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Earlier,
    Later,
    Unclear,
}

impl<'a> Report<'a> {
    /// Builds a report without a date.
    pub fn new(payment: &'a Reference, attempt: Option<AttemptNumber>, source: Source) -> Self {
        Self {
            payment,
            attempt,
            source,
            at: None,
            day: None,
            is_foreign: false,
            is_unstated: false,
            is_implied: false,
        }
    }

    /// Returns when the payment can have got the status.
    pub fn time_range(&self) -> TimeRange {
        let exact = self.at.map(|at| self.day.unwrap_or(TimeRange::at(at)));
        exact.unwrap_or(TimeRange::UNKNOWN)
    }
}

/// Returns the tracked payment for a change, and starts to track a new one. A full list forgets
/// its oldest failure. Refuses if it has none.
pub(super) fn track_payment<'a>(
    invoice: &'a mut Invoice,
    id: &Reference,
) -> Result<&'a mut TrackedPayment, Rejection> {
    let payments = invoice.extension.payments.get_or_insert_default();
    if let Some(at) = payments.iter().position(|payment| payment.id == *id) {
        return Ok(&mut payments[at]);
    }
    let is_over = |payment: &TrackedPayment| {
        payment.pending.is_none() && payment.repeats == 0 && payment.other_invoice.is_none()
    };
    if payments.len() >= TRACKED_PAYMENTS_MAX
        && let Some(oldest) = payments.iter().position(is_over)
    {
        payments.remove(oldest);
    }
    let at = payments.len();
    Bound::ChargesPerInvoice.check(at, TRACKED_PAYMENTS_MAX)?;
    payments.reserve_exact(1);
    payments.push(TrackedPayment::new(id.clone()));
    Ok(&mut payments[at])
}

/// Ends the wait for a payment that has succeeded. The journal has all that the ledger needs
/// of it, unless it has a date or a history.
pub(super) fn end_pending(invoice: &mut Invoice, id: &Reference, at: Option<WallTime>) {
    note_date(invoice, id, at);
    let Some(payments) = &mut invoice.extension.payments else {
        return;
    };
    payments.retain_mut(|payment| {
        if payment.id != *id {
            return true;
        }
        payment.pending = None;
        payment.dated.is_some()
            || payment.failure.is_some()
            || payment.repeats > 0
            || payment.other_invoice.is_some()
    });
    invoice.extension.payments.take_if(|left| left.is_empty());
}

/// Notes the date of news that changes no status. A return that it has overtaken is then known
/// to be earlier. A full list drops the date.
pub(super) fn note_date(invoice: &mut Invoice, id: &Reference, at: Option<WallTime>) {
    if at.is_some()
        && let Ok(payment) = track_payment(invoice, id)
    {
        payment.dated = payment.dated.max(at);
    }
}

/// Returns the id of the newest journal entry that this payment has, or would get first.
pub(crate) fn entry_of(invoice: &Invoice, id: &Reference) -> Reference {
    match invoice.tracked(id).map_or(0, |payment| payment.repeats) {
        0 => invoice.recorded_id_of(id).unwrap_or(id).clone(),
        repeats => repeated_id(id, repeats),
    }
}

/// Returns how much of the payment a bank has taken back or an operator has voided, and no later
/// entry has brought again.
pub(crate) fn loss_of(invoice: &Invoice, id: &Reference) -> Option<AmountMinor> {
    if !invoice.has_charge(&entry_of(invoice, id)) {
        return None;
    }
    let account = invoice.account();
    let mut whole = None;
    let mut kept = 0_u64;
    let mut lost = 0;
    for entry in invoice.entries_of(id) {
        let line = account.book.line(&entry)?;
        lost = match line.void.map(|void| void.reason) {
            Some(VoidReason::Struck) => line.amount,
            // The provider's word lets an undone transfer count again: see `repeat_money_in`.
            Some(VoidReason::Undone) if *line.kind() == EntryKind::Payment => line.amount,
            Some(
                VoidReason::Undone
                | VoidReason::Reversed
                | VoidReason::OtherCustomer
                | VoidReason::SecondId
                | VoidReason::SamePayment,
            ) => 0,
            None => line.lost,
        };
        whole.get_or_insert(line.amount);
        kept = kept.saturating_add(line.amount.saturating_sub(lost));
    }
    // The newest entry may be larger than the first.
    AmountMinor::new(lost.max(whole?.saturating_sub(kept))).ok()
}

/// Whether the merchant still has money of this journal entry.
pub(crate) fn holds_entry(invoice: &Invoice, entry: &Reference) -> bool {
    invoice
        .charges
        .iter()
        .any(|charge| charge.reference == *entry)
}

/// Returns the own attempt that has named this payment before.
pub(crate) fn attempt_of(invoice: &Invoice, id: &Reference) -> Option<AttemptNumber> {
    let entry = invoice.recorded_id_of(id).unwrap_or(id);
    let has_made_it = |attempt: &&Attempt| match &attempt.proof {
        Some(Proof::Charged { reference } | Proof::Struck { reference, .. }) => {
            attempt.own().is_some() && reference == entry
        }
        _ => false,
    };
    let tracked = invoice.tracked(id).and_then(|payment| payment.attempt);
    tracked.or_else(|| Some(invoice.attempts().find(has_made_it)?.number))
}

/// Returns the date of the payment's present status. That of a typed return comes from the journal,
/// because a person can correct it.
fn date_of_status(invoice: &Invoice, id: &Reference) -> Option<WallTime> {
    let reported = invoice.tracked(id).and_then(|payment| payment.dated);
    if !invoice.has_journal() {
        return reported;
    }
    let account = invoice.account();
    let entry = entry_of(invoice, id);
    let typed = account.book.returns_of(&entry).filter(|line| {
        line.is_dispute()
            && line.origin == Origin::Operator
            && account.book.is_plain(line.position)
            && !has_assumed_date(invoice, &account, line)
    });
    reported.max(typed.filter_map(|line| line.at()).max())
}

/// Returns whether the report is earlier or later than the payment's present status. A look-up
/// is later only once the provider's search must show what the last news has said.
pub(crate) fn order_of(invoice: &Invoice, report: &Report<'_>) -> Order {
    let tracked = invoice.tracked(report.payment);
    let pending = tracked.and_then(|payment| payment.pending);
    let is_unclear = pending.is_some_and(|pending| pending.is_again && pending.is_unclear);
    match report.source {
        Source::Person => Order::Later,
        Source::Holder => Order::Unclear,
        Source::News => match report.at.zip(date_of_status(invoice, report.payment)) {
            Some((at, dated)) if at < dated => Order::Earlier,
            // The date of an unclear payment may be that of its first presentation.
            Some((at, dated)) if at > dated && !is_unclear => Order::Later,
            Some(_) | None => Order::Unclear,
        },
        Source::LookUp(asked_at) => {
            let attempt = report.attempt.and_then(|number| invoice.attempt(number));
            let in_flight_ms = attempt
                .or(invoice.unresolved_attempt())
                .map_or(0, Attempt::in_flight_ms)
                .max(pending.map_or(0, |pending| pending.in_flight_ms));
            let heard_at = pending.and_then(|pending| pending.heard_at);
            if pending.is_some() && heard_at.is_none_or(|at| asked_at >= at.plus(in_flight_ms)) {
                Order::Later
            } else {
                Order::Unclear
            }
        }
    }
}

pub(crate) fn is_unresolved(invoice: &Invoice, number: Option<AttemptNumber>) -> bool {
    let attempt = invoice.unresolved_attempt();
    attempt.is_some_and(|attempt| Some(attempt.number) == number)
}

pub(crate) fn succeeded(amount: Option<AmountMinor>, currency: Option<Currency>) -> PaymentStatus {
    PaymentStatus::Succeeded { amount, currency }
}

pub(super) fn has_ended_before(invoice: &Invoice, id: &Reference) -> bool {
    invoice
        .tracked(id)
        .is_some_and(TrackedPayment::has_ended_before)
}

pub(crate) fn has_failed_before(invoice: &Invoice, id: &Reference) -> bool {
    invoice
        .tracked(id)
        .is_some_and(|payment| payment.failure.is_some())
}

/// Returns the entry of the attempt's payment, if no report has named the provider's id.
pub(crate) fn unnamed_payment_of(
    invoice: &Invoice,
    number: Option<AttemptNumber>,
) -> Option<Reference> {
    let number = number?;
    let entry = invoice.payment_of_attempt(number)?;
    let key = IdempotencyKey::parse(entry.as_str()).ok()?;
    let is_unnamed = key.invoice == invoice.id && invoice.provider_id_of(entry) == entry;
    is_unnamed.then(|| entry.clone())
}
