//! Makes one payment of all reports that an own attempt has charged the customer, and asks an
//! operator where those reports contradict each other.

use std::borrow::Cow;

use billing_leases::{Attempt, Proof};

use super::life_cycle::record_status;
use super::reopen::contradict_person;
use super::second_ids::doubt_twin_of_returned;
use super::shared_ids::audit_named_payment;
use super::state::own_key;
use super::success::settle_by_entry;
use super::tracked::{Report, Source, succeeded, usable_id};
use crate::command::{Charged, FinishOwnCharge, OwnPayment, RecordEntry};
use crate::entry::EntryKind;
use crate::ids::{AttemptNumber, Evidence, FencingToken, IdempotencyKey, Reference, WallTime};
use crate::journal::{Doubt, FactKind};
use crate::ledger::attempt::payments::ReportedAttempt;
use crate::ledger::legacy::Addition;
use crate::ledger::legacy::own_branches::stored_doubt;
use crate::ledger::money::entries::{posting_of, record_doubted_money_in, record_money_in};
use crate::ledger::money::status::{MoneyChangeCause, append_fact, change_money};
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Charge, Invoice};
use crate::own_charge::PaymentAlias;
use crate::rejection::Rejection;
use crate::reply::AttemptState;

/// Records that an own attempt has charged the customer.
pub(super) fn record_own_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    finish: &FinishOwnCharge,
    payment: &OwnPayment,
) -> Result<(), Rejection> {
    let number = finish.key.number;
    if is_from_lost_log(cx, invoice, finish) {
        return record_lost_payment(cx, invoice, finish, payment);
    }
    let is_holder = |attempt: &Attempt| attempt.was_permitted_to(finish.token);
    if let Some(id) = &payment.id
        && invoice.attempt(number).is_some_and(is_holder)
    {
        claim_doubted_payment(cx, invoice, number, id);
    }
    if cx.has(Addition::OwnPayments)
        && let Some(id) = invoice.id_of(number, payment)
        && let Ok(report) = invoice.report_of(finish, &id)
        && invoice.has_history(&report)
    {
        return record_status(
            cx,
            invoice,
            report,
            &succeeded(payment.amount, payment.currency),
        );
    }
    let keyed = ReportedAttempt {
        number,
        token: finish.token,
        as_outcome: true,
    };
    record_attempts_payment(cx, invoice, keyed, payment, None, None)
}

/// Ends the unresolved attempt `number` with a payment that is in question as that of another
/// attempt, and returns whether it has done so. The question stays.
///
/// For example, a look-up of attempt 1 searches by the invoice's id, answers late, and names
/// the payment of attempt 2. Only attempt 2's holder or a person can put that right. Another
/// such look-up might find attempt 1's payment while attempt 2 makes a second one.
pub(super) fn claim_doubted_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    id: &Reference,
) -> bool {
    let is_claimed = cx.has(Addition::UnnamedPayments)
        && invoice.is_unresolved(Some(number))
        && invoice.attempt_of(id).is_some_and(|other| other != number)
        && invoice.account().question_about(id).is_some();
    if is_claimed {
        settle_by_entry(cx, invoice, number, id);
    }
    is_claimed
}

/// Records a payment as the outcome of this attempt, with the provider's date `at`.
pub(super) fn record_attempts_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    keyed: ReportedAttempt,
    payment: &OwnPayment,
    at: Option<WallTime>,
    doubt: Option<Doubt>,
) -> Result<(), Rejection> {
    let number = keyed.number;
    let derived = || derived_id(&own_key(cx, invoice, number));
    let charged = Charged {
        reference: payment.id.clone().unwrap_or_else(derived),
        amount: payment.amount,
        currency: payment.currency,
    };
    let mut record = RecordEntry::new(&invoice.id, &charged.reference, EntryKind::Payment);
    record.amount = payment.amount;
    record.currency = payment.currency;
    record.at = at;
    let is_of_other = invoice.has_former_payer(Some(number));
    let doubt = doubt.or(is_of_other.then_some(stored_doubt(cx, Doubt::FormerPayer)));
    let before = invoice.attempt(number).map(|attempt| attempt.state);
    let is_new = invoice.payment_of_attempt(number).is_none();
    let may_repeat_news = cx.has(Addition::OwnPayments)
        && payment.id.is_none()
        && is_new
        && (invoice.has_unclaimed_payment()
            || (cx.has(Addition::UnnamedPayments) && invoice.has_lost_payment_of(number)));
    record_doubted_money_in(cx, invoice, posting_of(cx, &record), Some(keyed), doubt)?;
    let contradicted = match before {
        None => {
            invoice.change().slot.adopt_lost_attempt(number);
            None
        }
        // Its only holder has said that it has not charged.
        Some(AttemptState::Declined) => invoice
            .payment_of_attempt(number)
            .cloned()
            .zip(Some(Doubt::AttemptNotOpen)),
        Some(_) if may_repeat_news => invoice
            .unnamed_payment_of(Some(number))
            .zip(Some(Doubt::MayHaveOtherId)),
        Some(_) => None,
    };
    if invoice.is_second_id_in_question(&charged.reference) {
        // That question covers any other difference between the two reports.
    } else if let Some((payment, doubt)) =
        contradicted.or(invoice.payment_contradicted_by(number, &charged))
    {
        question_payment(cx, invoice, payment, doubt);
    } else if invoice
        .attempt(number)
        .is_some_and(|own| own.was_permitted_to(keyed.token))
    {
        // An operator may have struck this id, so that the report has recorded nothing.
        contradict_person(cx, invoice, number);
    }
    if is_new {
        doubt_twin_of_returned(cx, invoice, &charged.reference, at);
    }
    Ok(())
}

/// Whether the sender's permission is older than the attempt with its key. A restore has then
/// lost the sender's attempt, and the ledger has used the number again.
fn is_from_lost_log(cx: &Context, invoice: &Invoice, finish: &FinishOwnCharge) -> bool {
    let attempt = invoice.attempt(finish.key.number);
    cx.scalars.now < cx.scalars.old_keys_until
        && finish.token != FencingToken::NONE
        && attempt.is_some_and(|attempt| finish.token < attempt.first_token())
}

/// Records a payment that no known attempt has made. Its derived id includes the token, because
/// the key alone names the other attempt's payment.
fn record_lost_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    finish: &FinishOwnCharge,
    payment: &OwnPayment,
) -> Result<(), Rejection> {
    let derived = || usable_id(&format!("{}.{}", finish.key, finish.token));
    let id = payment.id.clone().unwrap_or_else(derived);
    let mut record = RecordEntry::new(&invoice.id, &id, EntryKind::Payment);
    record.amount = payment.amount;
    record.currency = payment.currency;
    record_money_in(cx, invoice, posting_of(cx, &record), None)?;
    Ok(())
}

/// Returns the id under which to record a payment of attempt `number`. That is the id of an own
/// attempt's first payment, unless both reports have named different ids of the provider.
///
/// For example, the holder reports 80 without an id, and a look-up reports `pay_7`. The
/// customer has paid 80, and not 160.
pub(crate) fn id_of_own_payment(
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

/// Puts the invoice into REVIEW until an operator has answered about this entry, unless the
/// ledger asks about it already.
pub(super) fn question_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    entry: Reference,
    doubt: Doubt,
) {
    if !invoice.account().doubts(&entry) {
        let doubt = stored_doubt(cx, doubt);
        change_money(
            cx,
            invoice,
            MoneyChangeCause::Contradiction,
            |cx, invoice| {
                append_fact(cx, invoice, FactKind::Doubted { entry, doubt });
            },
        );
    }
}

impl Invoice {
    /// Whether the journal has a payment that belongs to no attempt, even one that was returned. A
    /// report without an id may mean that payment.
    fn has_unclaimed_payment(&self) -> bool {
        self.entry_views().iter().any(|entry| {
            entry.kind == EntryKind::Payment
                && self.attempt_of(self.provider_id_of(&entry.id)).is_none()
        })
    }

    /// Whether news has named this attempt for a payment that has lost its money. For example, a
    /// success comes without a reference, and its return with one. The attempt then stays open, and
    /// its holder's late report without an id may mean that payment.
    fn has_lost_payment_of(&self, number: AttemptNumber) -> bool {
        self.tracked_payments()
            .iter()
            .any(|payment| payment.attempt == Some(number) && self.loss_of(&payment.id).is_some())
    }

    /// Returns the provider's id of a payment of attempt `number`. A report without one means the
    /// attempt's pending payment, or its payment that a bank has returned or a person has struck.
    pub(super) fn id_of(&self, number: AttemptNumber, payment: &OwnPayment) -> Option<Reference> {
        let pending = self.pending_of(number).map(|pending| &pending.id);
        let lost = match self
            .attempt(number)
            .and_then(|attempt| attempt.proof.as_ref())
        {
            Some(Proof::Struck { reference, .. }) => Some(self.provider_id_of(reference)),
            _ => None,
        };
        payment.id.as_ref().or(pending).or(lost).cloned()
    }

    /// Whether the payment was pending, has failed or has lost money. A holder's word against a strike
    /// does not count, because it opens the attempt again: see `reopen.rs`.
    fn has_history(&self, report: &Report<'_>) -> bool {
        let is_lost = self.loss_of(report.payment).is_some();
        let is_against_strike = || {
            let entry = self.entry_of(report.payment);
            report.source == Source::Holder && self.account().book.is_void(&entry)
        };
        self.tracked(report.payment).is_some()
            || (is_lost && !is_against_strike())
            || self.is_second_id_in_question(report.payment)
    }

    /// Returns the entry of the attempt's payment, if no report has named the provider's id.
    pub(super) fn unnamed_payment_of(&self, number: Option<AttemptNumber>) -> Option<Reference> {
        let number = number?;
        let entry = self.payment_of_attempt(number)?;
        let key = IdempotencyKey::parse(entry.as_str()).ok()?;
        let is_unnamed = key.invoice == self.id && self.provider_id_of(entry) == entry;
        is_unnamed.then(|| entry.clone())
    }

    /// Whether the report names another amount or currency than this entry has.
    pub(super) fn has_other_sum(&self, entry: &Reference, report: &Charged) -> bool {
        let recorded = self
            .charges
            .iter()
            .find(|charge| charge.reference == *entry);
        recorded.is_some_and(|recorded| {
            let currency = recorded.currency.or(self.currency());
            (report.amount.is_some() && report.amount != recorded.amount)
                || (report.currency.is_some() && report.currency != currency)
        })
    }

    /// Returns the first payment of this attempt that still counts.
    pub(super) fn payment_of_attempt(&self, number: AttemptNumber) -> Option<&Reference> {
        let mut references = self.charges.iter().map(|charge| &charge.reference);
        let charge = self.charges.iter().find(|charge| charge.number == number);
        charge.map(|charge| &charge.reference).or_else(|| {
            // A payment that was first recorded without its key has a number of its own.
            let Some(Proof::Charged { reference }) = &self.attempt(number)?.proof else {
                return None;
            };
            references.find(|counted| *counted == reference)
        })
    }

    /// Returns the entry of the payment that has this further id: a later report has named a payment
    /// with a derived id, or a person has joined two ids.
    pub(super) fn recorded_id_of(&self, named: &Reference) -> Option<&Reference> {
        let mut aliases = self
            .slot
            .attempts()
            .iter()
            .filter_map(|attempt| attempt.own()?.alias.as_ref());
        let alias = aliases.find(|alias| alias.provider_id == *named);
        let recorded = alias.map(|alias| &alias.recorded_id);
        self.joined_to(recorded.unwrap_or(named)).or(recorded)
    }

    /// Ends the own attempt whose only payment is about to be struck, also if that payment has
    /// another number.
    pub(crate) fn strike_from_own_attempt(&mut self, reference: &Reference, evidence: &Evidence) {
        let Some(attempt) = self.slot.attempts().iter().find(|attempt| {
            attempt.own().is_some() && self.payment_of_attempt(attempt.number) == Some(reference)
        }) else {
            return;
        };
        let is_another =
            |charge: &Charge| charge.number == attempt.number && charge.reference != *reference;
        if !self.charges.iter().any(is_another) {
            self.slot.strike(attempt.number, reference, evidence);
        }
    }

    /// Reverses [`Invoice::strike_from_own_attempt`] for a payment that counts again.
    pub(crate) fn return_to_own_attempt(&mut self, payment: &Reference) {
        let has_lost_it = |attempt: &&Attempt| {
            attempt.own().is_some()
                && matches!(&attempt.proof, Some(Proof::Struck { reference, .. }) if reference == payment)
        };
        if let Some(attempt) = self.slot.attempts().iter().find(has_lost_it) {
            self.slot.settle(attempt.number, payment);
        }
    }

    /// Returns the entry with the ids under which the ledger has its payment. A payment that was
    /// first reported without an id stays under the derived one, and people use the provider's.
    pub(crate) fn with_recorded_ids<'a>(&self, record: &'a RecordEntry) -> Cow<'a, RecordEntry> {
        let named = record.kind.payment().unwrap_or(&record.id);
        let Some(recorded) = self.recorded_id_of(named).cloned() else {
            return Cow::Borrowed(record);
        };
        let mut record = record.clone();
        match &mut record.kind {
            EntryKind::Payment | EntryKind::Transfer => record.id = recorded,
            EntryKind::Refund { payment, .. } | EntryKind::Dispute { payment } => {
                *payment = recorded
            }
            EntryKind::CreditNote => {}
        }
        Cow::Owned(record)
    }

    /// Whether this is an own attempt that has a payment already. A payment with another id may be
    /// a second charge, or the same payment under another name.
    pub(crate) fn has_own_payment(&self, number: AttemptNumber) -> bool {
        self.attempt(number).and_then(Attempt::own).is_some()
            && self.payment_of_attempt(number).is_some()
    }

    /// Whether this is an own attempt whose payment a bank has returned.
    pub(super) fn has_returned_payment(&self, number: AttemptNumber) -> bool {
        let attempt = self
            .attempt(number)
            .filter(|attempt| attempt.own().is_some());
        matches!(
            attempt.and_then(|attempt| attempt.proof.as_ref()),
            Some(Proof::Struck { reference, .. }) if self.is_returned(reference)
        )
    }

    /// Returns the recorded payment that this report of attempt `number` does not fit: the payment
    /// has another sum, or belongs to another attempt although this one has ended without a charge.
    fn payment_contradicted_by(
        &self,
        number: AttemptNumber,
        report: &Charged,
    ) -> Option<(Reference, Doubt)> {
        let named = self
            .recorded_id_of(&report.reference)
            .unwrap_or(&report.reference);
        let recorded = self
            .charges
            .iter()
            .find(|charge| charge.reference == *named)
            .or_else(|| {
                let payment = self.payment_of_attempt(number)?;
                self.charges
                    .iter()
                    .find(|charge| charge.reference == *payment)
            })?;
        let is_other_sum = self.has_other_sum(&recorded.reference, report);
        let is_other_attempt = self.attempt(number).is_some_and(|attempt| {
            matches!(
                attempt.state,
                AttemptState::Declined | AttemptState::Cancelled
            )
        });
        let doubt = is_other_sum
            .then_some(Doubt::OtherReportedSum)
            .or(is_other_attempt.then_some(Doubt::AttemptNotOpen))?;
        Some((recorded.reference.clone(), doubt))
    }
}

/// Returns the id of a payment that was reported without one.
fn derived_id(key: &IdempotencyKey) -> Reference {
    usable_id(&key.to_string())
}
