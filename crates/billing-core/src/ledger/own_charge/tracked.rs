//! Keeps an invoice's tracked payments, finds a payment's entry and attempt, and puts reports about
//! a payment in order. Records no money, and ends no attempt.

use billing_account::Question;
use billing_leases::{Attempt, Proof};

use crate::command::PaymentStatus;
use crate::currency::Currency;
use crate::entry::{EntryKind, VoidReason};
use crate::ids::{AmountMinor, AttemptNumber, ClusterTime, Reference, WallTime};
use crate::journal::Doubt;
use crate::ledger::record::state::Invoice;
use crate::limits::TRACKED_PAYMENTS_MAX;
use crate::own_payment::{Pending, TrackedPayment};
use crate::rejection::{Bound, Rejection, invalid};
use crate::rule;
use crate::time_range::TimeRange;

/// A report about one payment, without its status.
#[derive(Clone, Copy)]
pub(super) struct Report<'a> {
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
    /// It is about a return or a refund, and only proves that the payment has succeeded before.
    pub is_implied: bool,
}

/// Who has seen the status of a payment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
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
pub(super) enum Order {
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
            is_implied: false,
        }
    }

    /// Returns when the payment can have got the status.
    pub fn time_range(&self) -> TimeRange {
        let exact = self.at.map(|at| self.day.unwrap_or(TimeRange::at(at)));
        exact.unwrap_or(TimeRange::UNKNOWN)
    }
}

impl Invoice {
    pub(crate) fn tracked_payments(&self) -> &[TrackedPayment] {
        self.extension.payments.as_deref().unwrap_or_default()
    }

    pub(super) fn tracked(&self, id: &Reference) -> Option<&TrackedPayment> {
        let mut payments = self.tracked_payments().iter();
        payments.find(|payment| payment.id == *id)
    }

    /// Returns the tracked payment for a change, and starts to track a new one. A full list forgets
    /// its oldest failure. Refuses if it has none.
    pub(super) fn track(&mut self, id: &Reference) -> Result<&mut TrackedPayment, Rejection> {
        let payments = self.extension.payments.get_or_insert_default();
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
    pub(super) fn end_pending(&mut self, id: &Reference, at: Option<WallTime>) {
        self.note_date(id, at);
        let Some(payments) = &mut self.extension.payments else {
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
        self.extension.payments.take_if(|left| left.is_empty());
    }

    /// Notes the date of news that changes no status. A return that it has overtaken is then known
    /// to be earlier. A full list drops the date.
    pub(super) fn note_date(&mut self, id: &Reference, at: Option<WallTime>) {
        if at.is_some()
            && let Ok(payment) = self.track(id)
        {
            payment.dated = payment.dated.max(at);
        }
    }

    /// Returns the payments that are pending.
    pub(crate) fn pending_payments(&self) -> impl Iterator<Item = (&TrackedPayment, &Pending)> {
        let payments = self.tracked_payments().iter();
        payments.filter_map(|payment| Some((payment, payment.pending.as_ref()?)))
    }

    pub(crate) fn has_pending_payment(&self) -> bool {
        self.pending_payments().next().is_some()
    }

    pub(crate) fn is_pending(&self, id: &Reference) -> bool {
        let payment = self.tracked(id);
        payment.is_some_and(|payment| payment.pending.is_some())
    }

    /// Returns the first pending payment of attempt `number`.
    pub(super) fn pending_of(&self, number: AttemptNumber) -> Option<&TrackedPayment> {
        self.pending_payments()
            .map(|(payment, _)| payment)
            .find(|payment| payment.attempt == Some(number))
    }

    /// Returns the pending payment for which the invoice waits: that of the unresolved attempt, or
    /// the first one if no attempt is unresolved.
    pub(crate) fn awaited_payment(&self) -> Option<&TrackedPayment> {
        let (first, _) = self.pending_payments().next()?;
        match self.unresolved_attempt() {
            Some(attempt) => self.pending_of(attempt.number),
            None => rule!(PresentedAgainBlocks).then_some(first),
        }
    }

    /// Refuses a command that would start another charge, or call a running debit unpaid.
    pub(crate) fn check_nothing_pending(&self) -> Result<(), Rejection> {
        match self.pending_payments().next() {
            Some((payment, _)) if rule!(PresentedAgainBlocks) => {
                let bound = format!(
                    "that of an invoice without a pending payment: wait for the outcome of {}",
                    payment.id
                );
                Err(invalid("invoice_id", bound))
            }
            _ => Ok(()),
        }
    }

    /// Returns the id of the newest journal entry that this payment has, or would get first.
    pub(super) fn entry_of(&self, id: &Reference) -> Reference {
        match self.tracked(id).map_or(0, |payment| payment.repeats) {
            0 => self.recorded_id_of(id).unwrap_or(id).clone(),
            repeats => repeated_id(id, repeats),
        }
    }

    /// Returns the provider's id of the payment that has this journal entry.
    pub(crate) fn provider_id_of<'a>(&'a self, entry: &'a Reference) -> &'a Reference {
        let mut attempts = self.slot.attempts().iter().filter_map(Attempt::own);
        let named = attempts.find_map(|own| own.provider_id_of(entry));
        named.unwrap_or_else(|| self.repeated_payment(entry))
    }

    /// Returns the id of the payment that this entry records again, or else the entry's own id.
    pub(super) fn repeated_payment<'a>(&'a self, entry: &'a Reference) -> &'a Reference {
        let is_repeated = |payment: &&TrackedPayment| {
            (1..=payment.repeats).any(|repeat| repeated_id(&payment.id, repeat) == *entry)
        };
        let repeated = self.tracked_payments().iter().find(is_repeated);
        repeated.map_or(entry, |payment| &payment.id)
    }

    /// Whether an excess of own payments may not exist, so an operator must not refund it yet.
    pub(crate) fn is_own_excess_unsure(&self) -> bool {
        self.may_count_payment_twice()
            || self.may_have_guessed_amount()
            || !self.unrecorded_news().is_empty()
            || (self.has_one_sum() && self.asks_about_version())
            || (self.may_be_charged() && self.awaits_payment_for_version())
    }

    /// Whether an operator must still confirm the amount of a payment that belongs to no attempt.
    /// For example, attempts have asked for 49 and then for 54, and a return of 49 without a
    /// reference is the first news of its payment. The ledger guesses that the payment was 54.
    fn may_have_guessed_amount(&self) -> bool {
        let account = self.account();
        self.has_own_charges()
            && account
                .asked(Question::OtherSum)
                .filter_map(|entry| account.book.line(entry))
                .any(|line| line.is_from_outside())
    }

    /// Whether two entries may be one own payment, and no operator has answered yet. For example, a
    /// holder reports a payment without its id, and a webhook names the id without the reference.
    fn may_count_payment_twice(&self) -> bool {
        let has_unnamed = self.slot.attempts().iter().any(|attempt| {
            attempt.own().is_some() && self.unnamed_payment_of(Some(attempt.number)).is_some()
        });
        let account = self.account();
        let may_have_other_id = |entry| {
            let doubt = account.book.line(entry).and_then(|line| line.doubt);
            matches!(doubt, Some((Doubt::MayHaveOtherId, _)))
        };
        account.questions.iter().any(|(entry, _)| {
            has_unnamed || may_have_other_id(entry) || self.repeated_payment(entry) != entry
        })
    }

    /// Returns the ids of the payment's journal entries, the first one first.
    pub(super) fn entries_of(&self, id: &Reference) -> impl Iterator<Item = Reference> {
        let repeats = self.tracked(id).map_or(0, |payment| payment.repeats);
        let first = self.recorded_id_of(id).unwrap_or(id).clone();
        std::iter::once(first).chain((1..=repeats).map(move |repeat| repeated_id(id, repeat)))
    }

    /// Returns how much of the payment a bank has taken back or an operator has voided, and no later
    /// entry has brought again.
    pub(super) fn loss_of(&self, id: &Reference) -> Option<AmountMinor> {
        if !self.has_charge(&self.entry_of(id)) {
            return None;
        }
        let account = self.account();
        let mut whole = None;
        let mut kept = 0_u64;
        let mut lost = 0;
        for entry in self.entries_of(id) {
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
    pub(super) fn holds(&self, entry: &Reference) -> bool {
        self.charges.iter().any(|charge| charge.reference == *entry)
    }

    /// Whether a bank has taken all of this journal entry back, and no operator has struck it.
    pub(super) fn is_returned(&self, entry: &Reference) -> bool {
        let account = self.account();
        let line = account.book.line(entry);
        line.is_some_and(|line| line.void.is_none() && line.is_all_lost())
    }

    /// Returns the own attempt that has named this payment before.
    pub(super) fn attempt_of(&self, id: &Reference) -> Option<AttemptNumber> {
        let entry = self.recorded_id_of(id).unwrap_or(id);
        let has_made_it = |attempt: &&Attempt| match &attempt.proof {
            Some(Proof::Charged { reference } | Proof::Struck { reference, .. }) => {
                attempt.own().is_some() && reference == entry
            }
            _ => false,
        };
        let tracked = self.tracked(id).and_then(|payment| payment.attempt);
        tracked.or_else(|| Some(self.slot.attempts().iter().find(has_made_it)?.number))
    }

    /// Returns whether the report is earlier or later than the payment's present status. A look-up
    /// is later only once the provider's search must show what the last news has said.
    pub(super) fn order_of(&self, report: &Report<'_>) -> Order {
        let tracked = self.tracked(report.payment);
        let pending = tracked.and_then(|payment| payment.pending);
        let is_unclear = pending.is_some_and(|pending| pending.is_again && pending.is_unclear);
        match report.source {
            Source::Person => Order::Later,
            Source::Holder => Order::Unclear,
            Source::News => match report.at.zip(tracked.and_then(|payment| payment.dated)) {
                Some((at, dated)) if at < dated => Order::Earlier,
                // The date of an unclear payment may be that of its first presentation.
                Some((at, dated)) if at > dated && !is_unclear => Order::Later,
                Some(_) | None => Order::Unclear,
            },
            Source::LookUp(asked_at) => {
                let attempt = report.attempt.and_then(|number| self.attempt(number));
                let in_flight_ms = attempt
                    .or(self.unresolved_attempt())
                    .map_or(0, Attempt::in_flight_ms)
                    .max(pending.map_or(0, |pending| pending.in_flight_ms));
                let heard_at = pending.and_then(|pending| pending.heard_at);
                if pending.is_some() && heard_at.is_none_or(|at| asked_at >= at.plus(in_flight_ms))
                {
                    Order::Later
                } else {
                    Order::Unclear
                }
            }
        }
    }

    /// Whether attempt `number` is the unresolved one.
    pub(super) fn is_unresolved(&self, number: Option<AttemptNumber>) -> bool {
        let attempt = self.unresolved_attempt();
        attempt.is_some_and(|attempt| Some(attempt.number) == number)
    }
}

/// Builds the status of a payment that has succeeded.
pub(super) fn succeeded(amount: Option<AmountMinor>, currency: Option<Currency>) -> PaymentStatus {
    PaymentStatus::Succeeded { amount, currency }
}

/// Returns the entry id of a payment that is recorded again: `pay_7#2` for the first repeat.
pub(super) fn repeated_id(id: &Reference, repeat: u32) -> Reference {
    usable_id(&format!("{id}#{}", repeat + 1))
}

/// Returns the text as an id, or its hash if the text is too long.
pub(super) fn usable_id(text: &str) -> Reference {
    Reference::new(text).unwrap_or_else(|_| {
        let hash = blake3::hash(text.as_bytes()).to_hex();
        Reference::new(&hash).expect("64 hexadecimal digits")
    })
}
