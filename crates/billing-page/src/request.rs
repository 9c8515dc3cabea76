//! Turns the form of an action into the calls that make it. The checks here catch a person's
//! mistakes, like those of `billingctl`. Calls nothing.
//!
//! Each form is sent with the version of its invoice, so the ledger refuses it once the invoice has
//! changed.

use billing_explain::choices::{self, ConfirmCall, choices};
use billing_explain::deferral;
use billing_explain::entry::{
    Mistake, TypedDate, TypedEntry, check_against_balance, check_day, correction, currency_of,
    minor_or_zero, minor_units, typed_date,
};
use billing_explain::facts::{EntryFacts, InvoiceFacts};
use billing_explain::own_charge::stop_question;
use billing_explain::schedule::newest_key;
use billing_explain::slips::{NewMoney, Slip, slips};
use billing_explain::text::{customer_id, money};
use billing_proto::balance::row_counting;
use billing_proto::v1::act_request::Action as Act;
use billing_proto::v1::preview_change_request::Change;
use billing_proto::v1::report_payment_request::{self, Status};
use billing_proto::v1::resolve_charge_request::{Charged, NotCharged, Word};
use billing_proto::v1::{self, EntryKind, InvoiceStatus};
use billing_types::{Evidence, InvoiceId, Reference, SeenInvoice};
use jiff::ZonedDateTime;

use crate::actions::{Action, recording_of};
use crate::error::ActionError;
use crate::form::{Form, GIFT, OVERPAYMENT};
use crate::split::Split;
use crate::words::entry_day;

/// A form, with the state for which it is filled in.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// It must fit the invoice.
    pub action: Action,
    pub form: &'a Form,
    pub state: &'a InvoiceFacts,
    /// Only for [`Action::Split`].
    pub split: Option<&'a Split>,
    /// In the operator's time zone.
    pub now: &'a ZonedDateTime,
    pub ledger_id: &'a str,
}

/// The part of a payment that an operator gives to an invoice.
pub struct Part {
    pub invoice_id: String,
    pub minor: i64,
}

/// Returns the reason, or an error unless it is one line of 1 to 1,024 bytes.
pub fn checked_reason(form: &Form) -> Result<String, ActionError> {
    match Evidence::new(&form.reason) {
        Ok(_) => Ok(form.reason.clone()),
        Err(_) => Err(ActionError::invalid(
            "Give a reason of 1 to 1,024 bytes, on one line",
        )),
    }
}

impl Request<'_> {
    /// Returns the invoice as the form has shown it. None: the form is a split, whose first call
    /// has the version of the payment's invoice and raises it.
    pub fn seen(&self) -> Option<SeenInvoice> {
        if self.split.is_some() {
            return None;
        }
        Some(SeenInvoice {
            invoice: InvoiceId::new(self.state.invoice_id()).ok()?,
            version: self.state.journal.as_ref()?.version,
        })
    }

    /// Checks the form, and returns its calls in order. Only a split can have more than one: a call
    /// for each of [`Request::parts`].
    pub fn changes(&self) -> Result<Vec<Change>, ActionError> {
        let Some(split) = self.split else {
            return Ok(vec![self.change()?]);
        };
        let holder = &split.holder;
        let mut changes = Vec::new();
        for part in self.parts()? {
            let payment = split.payment.id.as_str();
            let mut action =
                v1::SplitAction::new(holder.invoice_id(), payment, &part.invoice_id, part.minor);
            action.even_if_unknown = true;
            let mut change = on_money(holder, Act::Split(action), true);
            // The first call raises the version. If it succeeds, the form was current.
            if let Change::Act(request) = &mut change
                && !changes.is_empty()
            {
                request.version = None;
            }
            changes.push(change);
        }
        Ok(changes)
    }

    /// Returns the parts of a split, the smallest first. The ledger lets all stopped invoices go on
    /// once no money is spare, so the largest part must come last.
    pub fn parts(&self) -> Result<Vec<Part>, ActionError> {
        let Some(split) = self.split else {
            return Ok(Vec::new());
        };
        let currency = split.payment.currency_code();
        let text = |minor: i64| money(minor.unsigned_abs().into(), currency);
        let mut parts = Vec::new();
        for (nth, other) in split.stopped.iter().enumerate() {
            let minor = match self.form.part(nth, &other.id) {
                "" => continue,
                typed => minor_or_zero(typed, currency)?,
            };
            if minor > other.lacking {
                let why = format!("Invoice {} lacks only {}", other.id, text(other.lacking));
                return Err(ActionError::Invalid(why));
            }
            let invoice_id = other.id.clone();
            parts.push(Part { invoice_id, minor });
        }
        if split.stopped.is_empty() && !self.form.amount.is_empty() {
            if self.form.other_invoice.is_empty() {
                return Err(ActionError::invalid("Name the other invoice"));
            }
            parts.push(Part {
                invoice_id: self.form.other_invoice.clone(),
                minor: minor_or_zero(&self.form.amount, currency)?,
            });
        }
        if parts.is_empty() {
            return Err(ActionError::invalid("Give an amount"));
        }
        let given = parts.iter().map(|part| split.given_minor(&part.invoice_id));
        let available = split.left_minor() + given.sum::<i64>();
        if parts.iter().map(|part| part.minor).sum::<i64>() > available {
            let why = format!("Only {} of the payment are left", text(available));
            return Err(ActionError::Invalid(why));
        }
        parts.sort_by_key(|part| part.minor);
        Ok(parts)
    }

    fn change(&self) -> Result<Change, ActionError> {
        let Request {
            action,
            form,
            state,
            ..
        } = *self;
        let choices = action.entries_to_pick(state);
        let picked = choices
            .iter()
            .find(|choice| choice.id.as_str() == form.entry);
        if !choices.is_empty() && picked.is_none() {
            return Err(ActionError::invalid("Pick one of the recorded entries"));
        }
        let mut pending = state.pending_payments().iter();
        if action.picks_pending() && !pending.any(|payment| payment.payment_id == form.entry) {
            return Err(ActionError::invalid("Pick one of the pending payments"));
        }
        if action.has_amount() && action != Action::Charged && form.amount.is_empty() {
            return Err(ActionError::invalid("Give an amount"));
        }
        let invoice_id = state.invoice_id().to_owned();
        let reason = if action.has_reason() {
            checked_reason(form)?
        } else {
            String::new()
        };
        let retry = v1::RetryInvoiceRequest {
            invoice_id: invoice_id.clone(),
            reason: reason.clone(),
            only_waiting: state.api_status() != InvoiceStatus::Failed && state.grace_ms() == 0,
        };
        match action {
            // `changes` builds the calls of a split, and the others are about no invoice.
            Action::Pause | Action::Resume | Action::Allow | Action::Split => {
                Err(ActionError::Stale)
            }
            Action::Retry | Action::RetryWithNewMethod => Ok(Change::RetryInvoice(retry)),
            Action::RetryWithDefault => {
                let request = v1::RetryWithDefaultMethodRequest { retry: Some(retry) };
                Ok(Change::RetryWithDefaultMethod(request))
            }
            Action::Requeue => {
                let request = v1::RequeueInvoiceRequest { invoice_id, reason };
                Ok(Change::RequeueInvoice(request))
            }
            Action::Reopen => {
                let amount = minor_units(&form.amount, state.currency_code())?;
                let reopen = v1::ReopenAction::new(&invoice_id, amount, &reason);
                Ok(on_money(state, Act::Reopen(reopen), false))
            }
            Action::GiveUp => {
                let seen = state.uncollected_minor().cast_signed();
                let give_up = v1::GiveUpAction::new(&invoice_id, seen);
                Ok(on_money(state, Act::GiveUp(give_up), false))
            }
            Action::ForceRelease => {
                let request = v1::ForceReleaseRequest { invoice_id, reason };
                Ok(Change::ForceRelease(request))
            }
            Action::Join => {
                if form.same_as.is_empty() || form.same_as == form.entry {
                    return Err(ActionError::invalid("Pick two different entries"));
                }
                self.answer(&form.entry, v1::EntryAnswer::SamePayment)
            }
            Action::FurtherPayment | Action::Stands => {
                self.answer(&form.entry, v1::EntryAnswer::Stands)
            }
            Action::Reverse => self.answer(&form.entry, v1::EntryAnswer::Reversed),
            Action::CheckNews => {
                let news = state.asked_news().ok_or(ActionError::Stale)?;
                self.answer(&news.id, v1::EntryAnswer::NewsChecked)
            }
            Action::Counted => self.counted(),
            Action::StateDebt => self.statement(),
            Action::Charged => self.resolve(Word::Charged(self.found_payment()?)),
            Action::NotCharged => self.resolve(Word::NotCharged(NotCharged {})),
            Action::MarkPending => {
                Reference::new(&form.reference).map_err(Mistake::Reference)?;
                let status = Status::Pending(report_payment_request::Pending::default());
                let mut news = self.news(&form.reference, status);
                // The payment joins the open attempt, unless an earlier one has made it.
                if let Some(attempt) = &state.open_attempt {
                    news.reference.clone_from(&attempt.idempotency_key);
                }
                Ok(Change::ReportPayment(news))
            }
            Action::MarkSucceeded => self.resolve(Word::Charged(Charged {
                reference: form.entry.clone(),
                ..Default::default()
            })),
            Action::MarkFailed => {
                let status = Status::Failed(report_payment_request::Failed::default());
                Ok(Change::ReportPayment(self.news(&form.entry, status)))
            }
            Action::Keep | Action::KeepPayment | Action::KeepPayer | Action::Confirm => {
                self.confirm(picked.ok_or(ActionError::Stale)?)
            }
            Action::Defer => {
                let deferral = deferral::parse(&form.date, self.now.time_zone(), &reason)
                    .map_err(ActionError::Invalid)?;
                Ok(on_money(
                    state,
                    Act::Defer(v1::DeferAction::new(&invoice_id, Some(deferral))),
                    false,
                ))
            }
            Action::LiftDeferral => Ok(on_money(
                state,
                Act::Defer(v1::DeferAction::new(&invoice_id, None)),
                false,
            )),
            Action::CheckFailedRefunds => {
                let check = v1::CheckFailedRefundsAction::new(&invoice_id);
                Ok(on_money(state, Act::CheckFailedRefunds(check), false))
            }
            Action::CheckLookUp => {
                let check = v1::CheckLookUpAction::new(&invoice_id);
                Ok(on_money(state, Act::CheckLookUp(check), false))
            }
            Action::CheckLateReturn => {
                let check = v1::CheckLateReturnAction::new(&invoice_id);
                Ok(on_money(state, Act::CheckLateReturn(check), false))
            }
            Action::Transfer => self.record(EntryKind::Transfer),
            Action::Credit => self.record(EntryKind::CreditNote),
            Action::Refund => self.record(EntryKind::Refund),
            Action::Return => self.record(EntryKind::Dispute),
            Action::Strike => self.void(reason),
            Action::Correct => self.correct(reason),
            Action::Undo => {
                let undone = form.undone_action(state).ok_or(ActionError::Stale)?;
                let undo = undone.id.undo(&invoice_id, &reason);
                Ok(on_money(state, Act::Undo(undo), undone.warning.is_some()))
            }
            Action::ExplainRefund => self.explain_refund(),
            Action::AcceptNewRules => {
                let accept = v1::AcceptNewRulesAction::new(&invoice_id);
                Ok(on_money(state, Act::AcceptNewRules(accept), false))
            }
            Action::AcceptRepeats => {
                let accept = v1::AcceptRepeatsAction::new(&invoice_id);
                Ok(on_money(state, Act::AcceptRepeats(accept), false))
            }
            Action::AcceptRise => {
                let seen = state.step().unwrap_or_default().amount.cast_signed();
                let accept = v1::AcceptRiseAction::new(&invoice_id, seen);
                Ok(on_money(state, Act::AcceptRise(accept), false))
            }
            Action::StateTotal => Ok(on_money(state, Act::StateTotal(self.total()?), false)),
            Action::ConfirmDue => {
                let seen = state.step().unwrap_or_default().amount.cast_signed();
                let confirm = v1::ConfirmDueAction::new(&invoice_id, seen);
                Ok(on_money(state, Act::ConfirmDue(confirm), false))
            }
            Action::MoveToCopy => self.decide_void_row(v1::VoidRowAnswer::Move),
            Action::RefundVoidRow => self.decide_void_row(v1::VoidRowAnswer::Refund),
            Action::KeepVoidRow => self.decide_void_row(v1::VoidRowAnswer::Archived),
            // `Act` always withdraws, which would leave a declined invoice IN_DOUBT.
            Action::Cancel if state.open_attempt.is_none() => {
                let request = v1::CancelInvoiceRequest { invoice_id, reason };
                Ok(Change::CancelInvoice(request))
            }
            Action::Cancel => {
                let cancel = v1::CancelAction::new(&invoice_id, &reason);
                Ok(on_money(state, Act::Cancel(cancel), false))
            }
        }
    }

    /// Confirms or keeps the entry, by the call that the invoice's advice names.
    fn confirm(&self, entry: &EntryFacts) -> Result<Change, ActionError> {
        let state = self.state;
        let id = entry.id.as_str();
        if !state.has_own_charges() {
            return self.resolve(Word::Charged(Charged {
                reference: id.to_owned(),
                amount_minor: entry.amount.cast_signed(),
                currency: entry.currency_code().to_owned(),
            }));
        }
        if matches!(self.action, Action::Confirm | Action::KeepPayer) {
            return self.answer(id, v1::EntryAnswer::Stands);
        }
        let kept = choices(state)
            .into_iter()
            .find_map(|choice| match choice.action {
                choices::Action::Confirm {
                    call: ConfirmCall::Keep(amount),
                    ..
                } => Some(amount),
                _ => None,
            });
        let amount = kept.ok_or(ActionError::Stale)?.cast_signed();
        let keep = v1::KeepAction::new(state.invoice_id(), id, amount);
        Ok(on_money(state, Act::Keep(keep), false))
    }

    fn resolve(&self, word: Word) -> Result<Change, ActionError> {
        let request = v1::ResolveChargeRequest {
            invoice_id: self.state.invoice_id().to_owned(),
            idempotency_key: newest_key(self.state, self.ledger_id).unwrap_or_default(),
            word: Some(word),
            evidence: self.form.reason.clone(),
        };
        if self.action.has_payment_date() && !self.form.date.is_empty() {
            let date = self.typed_date()?;
            let dated = v1::ResolveOnAction {
                resolve: Some(request),
                at: Some(date.at),
                day: date.day,
            };
            return Ok(on_money(self.state, Act::ResolveOn(dated), false));
        }
        // The form is performed only once its viewer has ticked the box of this question.
        let is_asked = self.action == Action::NotCharged && stop_question(self.state).is_some();
        Ok(on_money(self.state, Act::Resolve(request), is_asked))
    }

    fn answer(&self, entry_id: &str, kind: v1::EntryAnswer) -> Result<Change, ActionError> {
        let mut answer = v1::AnswerEntryAction::new(self.state.invoice_id(), entry_id, kind);
        answer.same_as_entry_id.clone_from(&self.form.same_as);
        if self.action.has_date() && !self.form.date.is_empty() {
            let date = self.typed_date()?;
            answer.at = Some(date.at);
            answer.day = date.day;
        }
        Ok(on_money(self.state, Act::AnswerEntry(answer), false))
    }

    /// Builds the news that the viewer has just seen this status at the provider.
    fn news(&self, payment_id: &str, status: Status) -> v1::ReportPaymentRequest {
        let mut news = v1::ReportPaymentRequest {
            invoice_id: self.state.invoice_id().to_owned(),
            payment_id: payment_id.to_owned(),
            status: Some(status),
            checked: true,
            ..Default::default()
        };
        news.evidence.clone_from(&self.form.reason);
        news
    }

    /// A voided or undone entry with the same reference is replaced.
    fn record(&self, kind: EntryKind) -> Result<Change, ActionError> {
        let Request { form, state, .. } = *self;
        let typed = TypedEntry {
            kind,
            reference: &form.reference,
            amount: Some(&form.amount),
            date: None,
            payment: if matches!(kind, EntryKind::Refund | EntryKind::Dispute) {
                form.entry.as_str()
            } else {
                ""
            },
        };
        let mut record = typed.parse(state, self.now)?;
        let new = record.entry.as_ref().map(NewMoney::from);
        if new.is_some_and(|new| slips(state, new).contains(&Slip::DebitRunning)) {
            return Err(ActionError::DebitRunning);
        }
        record.even_if_paid = kind == EntryKind::CreditNote;
        if kind == EntryKind::Refund {
            record.set_purpose(match form.purpose.as_str() {
                GIFT => v1::RefundPurpose::Goodwill,
                OVERPAYMENT => v1::RefundPurpose::Overpayment,
                _ => v1::RefundPurpose::Unspecified,
            });
        }
        let known = state.entry(&form.reference);
        let is_replacement =
            known.is_some_and(|old| old.struck && old.is_typed && old.kind == kind);
        if !is_replacement {
            check_against_balance(state, &record)?;
        }
        let entry = record.entry.get_or_insert_default();
        if !form.date.is_empty() {
            let date = self.typed_date()?;
            entry.at = Some(date.at);
            check_day(state, entry, self.now.time_zone())?;
            record.day = date.day;
        }
        Ok(on_money(state, Act::Record(record), is_replacement))
    }

    /// An entry of today gets the present time. Midnight would put it before today's charges.
    fn typed_date(&self) -> Result<TypedDate, Mistake> {
        let typed = self.form.date.parse().map_err(Mistake::Date)?;
        let mut date = typed_date(typed, self.now)?;
        if self.form.date == self.now.date().to_string() {
            date.at.seconds = self.now.timestamp().as_second();
            date.at.nanos = self.now.timestamp().subsec_nanosecond();
        }
        Ok(date)
    }

    /// Undoes an entry that a person has typed, so the invoice goes on as it would have without it.
    /// Strikes any other, and one whose undo has a warning. No charge follows a strike.
    fn void(&self, reason: String) -> Result<Change, ActionError> {
        let Request { form, state, .. } = *self;
        let recording = recording_of(state, &form.entry);
        let act = match recording.filter(|action| action.warning.is_none() && !form.only_void) {
            Some(action) => Act::Undo(action.id.undo(state.invoice_id(), &reason)),
            None => Act::Strike(v1::StrikePaymentRequest {
                invoice_id: state.invoice_id().to_owned(),
                reference: form.entry.clone(),
                evidence: reason,
            }),
        };
        Ok(on_money(state, act, false))
    }

    fn correct(&self, reason: String) -> Result<Change, ActionError> {
        let Request { form, state, .. } = *self;
        let entry = form
            .picked_entry(state)
            .filter(|entry| self.state.is_correctable(entry));
        let entry = entry.ok_or(ActionError::Stale)?;
        let mut correct = correction(state, &form.entry, Some(&form.amount), None, self.now)?;
        correct.reason = reason;
        if !form.date.is_empty() && form.date != entry_day(entry, self.now.time_zone()) {
            let date = self.typed_date()?;
            correct.at = Some(date.at);
            correct.day = date.day;
        }
        Ok(on_money(state, Act::Correct(correct), true))
    }

    fn explain_refund(&self) -> Result<Change, ActionError> {
        let was_gift = match self.form.purpose.as_str() {
            GIFT => true,
            OVERPAYMENT => false,
            _ => return Err(ActionError::invalid("Say what the refund was for")),
        };
        let state = self.state;
        let step = state.step().unwrap_or_default();
        if !self.form.amount.is_empty() {
            if !was_gift {
                return Err(ActionError::invalid("Give an amount only for a gift"));
            }
            let amount = minor_units(&self.form.amount, state.currency_code())?;
            let gift = v1::StateGiftAction::new(state.invoice_id(), step.entry_id(), amount);
            return Ok(on_money(state, Act::StateGift(gift), false));
        }
        let answer = v1::ExplainRefundAction::new(state.invoice_id(), step.entry_id(), was_gift);
        Ok(on_money(state, Act::ExplainRefund(answer), false))
    }

    /// The action is the void row's, also on the page of its copy. That page does not know the void
    /// row's version, but the form's own version covers the preview of both invoices.
    fn decide_void_row(&self, answer: v1::VoidRowAnswer) -> Result<Change, ActionError> {
        let state = self.state;
        let (void, copy) = state.void_row_and_copy().ok_or(ActionError::Stale)?;
        let mut decision = v1::DecideVoidRowAction::new(void, answer);
        if answer == v1::VoidRowAnswer::Move {
            copy.clone_into(&mut decision.to_invoice_id);
        }
        let act = Act::DecideVoidRow(decision);
        if void == state.invoice_id() {
            Ok(on_money(state, act, false))
        } else {
            Ok(Change::Act(v1::ActRequest::new(act)))
        }
    }

    /// The payment of the open attempt. Without an amount, it has that of the attempt.
    fn found_payment(&self) -> Result<Charged, Mistake> {
        Reference::new(&self.form.reference).map_err(Mistake::Reference)?;
        let amount_minor = match self.form.amount.as_str() {
            "" => 0,
            text => minor_units(text, self.state.currency_code())?,
        };
        Ok(Charged {
            reference: self.form.reference.clone(),
            amount_minor,
            ..Default::default()
        })
    }

    /// Returns the total and the other money of the form. Either may be zero, and neither empty.
    pub fn total(&self) -> Result<v1::StateTotalAction, ActionError> {
        let Request { form, state, .. } = *self;
        if form.other_money.is_empty() {
            return Err(ActionError::invalid("Give the other money, or 0"));
        }
        let total = minor_or_zero(&form.amount, state.currency_code())?;
        let other = minor_or_zero(&form.other_money, state.currency_code())?;
        Ok(v1::StateTotalAction::new(state.invoice_id(), total, other))
    }

    fn counted(&self) -> Result<Change, ActionError> {
        let row = row_counting(self.state.message(), &self.form.entry)
            .map_err(|_| ActionError::invalid("Only your database can answer for this payment"))?;
        let request = v1::ReportRowsRequest {
            source: self.state.source_id().to_owned(),
            rows: vec![row],
        };
        Ok(Change::ReportRows(request))
    }

    /// The first statement of a debt, or the same debt with the typed amount.
    fn statement(&self) -> Result<Change, ActionError> {
        let Request { form, state, .. } = *self;
        let mut invoice = state
            .bill
            .clone()
            .map(v1::Invoice::from)
            .unwrap_or_default();
        if !state.is_submitted() {
            let customer = customer_id(&form.customer).map_err(ActionError::Invalid)?;
            invoice.invoice_id = state.invoice_id().to_owned();
            invoice.customer_id = customer.to_string();
            invoice.currency = currency_of(&form.amount, state.currency_code()).to_owned();
        }
        invoice.amount_minor = minor_units(&form.amount, &invoice.currency)?;
        invoice.due_at = None;
        let mut statement = v1::DebtStatement::new(invoice, v1::Owner::Operator);
        statement.correct_attempted = state.is_submitted();
        let request = v1::StateDebtsRequest {
            statements: vec![statement],
        };
        Ok(Change::StateDebts(request))
    }
}

/// Returns the call for an action on the money of this invoice, as `state` shows it.
///
/// The ledger wants `confirmed` for a risky undo, and for a request that may be a late copy of an
/// earlier one. The version rules out a late copy, and [`crate::warnings`] asks about the rest.
fn on_money(state: &InvoiceFacts, act: Act, confirmed: bool) -> Change {
    let mut request = v1::ActRequest::new(act);
    request.version = state.journal.as_ref().map(|journal| journal.version);
    request.confirmed = confirmed;
    Change::Act(request)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::visit::Fields;

    /// The call for a transfer that a clerk in Berlin records on 3 December.
    fn transfer(version: u32) -> Change {
        let mut message = v1::InvoiceBalance::default();
        let invoice = message.invoice.get_or_insert_default();
        invoice.invoice.get_or_insert_default().currency = "EUR".into();
        message.journal = Some(v1::Journal {
            version,
            ..Default::default()
        });
        let fields = Fields::parse(b"amount=30.00&reference=t1&date=2026-12-01");
        let request = Request {
            action: Action::Transfer,
            form: &Form::read(Action::Transfer, &Fields::parse(b""), &fields),
            state: &InvoiceFacts::from(message),
            split: None,
            now: &"2026-12-03T10:00+01:00[+01:00]"
                .parse::<ZonedDateTime>()
                .unwrap(),
            ledger_id: "shop",
        };
        request.change().ok().unwrap()
    }

    #[test]
    fn a_transfer_has_the_version_and_the_day() {
        let Change::Act(request) = transfer(7) else {
            panic!("no Act");
        };
        assert_eq!(request.version, Some(7));
        assert!(matches!(request.action, Some(Act::Record(record)) if record.day == "2026-12-01"));
    }
}
