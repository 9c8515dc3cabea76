//! Passes each action of an operator to its rule, unless the invoice has changed since the operator
//! has seen it.

use billing_account::Account;
use billing_types::RefundPurpose;
use billing_types::{
    Act, Action, ActionKind, CorrectEntry, EntryDate, IfUnchanged, InvoiceId, Origin, RecordMoney,
    Rejection, Reply, UndoAction, invalid,
};

use crate::ledger::Ledger;
use crate::ledger::collection::defer;
use crate::ledger::money::{
    accept_new_rules, cancel_debt, correct_entry, explain_refund, state_gift, undo_action,
};
use crate::ledger::operator::{
    accept_refused_calls, clear_failed_refunds, clear_late_return, resolve_charge, resolve_on,
};
use crate::ledger::own_charge::{
    answer_entry, check_typed_date, clear_lost_attempts, explain_by_purpose,
    follow_earlier_reversal, forget_charged, give_up, keep_excess, note_purpose, reopen,
};
use crate::ledger::record::{ActContext, Context, Invoice, InvoiceHandle};
use crate::ledger::worker::{accept_repeats, accept_rise, confirm_due, state_total};

impl Ledger {
    /// Runs the command of a form, unless the invoice has changed since the form was shown.
    ///
    /// Every form raises the version. For example, a retry adds no fact to the journal, so a
    /// cancellation that was opened before it would otherwise be accepted too.
    pub(super) fn run_if_unchanged(&mut self, form: &IfUnchanged) -> Result<Reply, Rejection> {
        let id = &form.seen.invoice;
        self.check_version(id, form.seen.version)?;
        self.cx.act.has_version = true;
        let reply = self.run_and_note(&form.command)?;
        // The record of a plain lease ends with the lease, so it cannot keep a count.
        let needs_raise =
            |invoice: &Invoice| invoice.version() == form.seen.version && !invoice.is_lease_only();
        if self.invoice(id).is_some_and(needs_raise) {
            self.with_existing_invoice(id, |_, invoice| {
                let forms = invoice.change().extension.forms.get_or_insert(0);
                *forms = forms.saturating_add(1);
            });
        }
        Ok(reply)
    }

    fn check_version(&self, id: &InvoiceId, seen: u32) -> Result<(), Rejection> {
        let version = self.invoice(id).map_or(0, Invoice::version);
        if seen != version {
            let bound = format!("{version}: the invoice has changed since it was read");
            return Err(invalid("version", bound));
        }
        Ok(())
    }

    /// Runs an operator's action, unless the invoice has changed since the operator has seen it.
    pub(super) fn act(&mut self, act: &Act) -> Result<Reply, Rejection> {
        let id = act.action.invoice();
        if let Some(seen) = act.version {
            self.check_version(id, seen)?;
        }
        self.cx.origin = Origin::Operator;
        self.cx.act = ActContext {
            confirmed: act.confirmed,
            has_version: act.version.is_some(),
            ..ActContext::default()
        };
        match &act.action {
            Action::Record {
                money,
                day,
                even_if_paid,
            } => {
                self.cx.act.day = *day;
                self.cx.act.even_if_paid = *even_if_paid;
                self.record_typed(money)
            }
            Action::RecordRefund {
                money,
                day,
                purpose,
            } => {
                self.cx.act.day = *day;
                self.record_refund(money, *purpose)
            }
            Action::Strike(strike) => self.strike(strike),
            Action::Cancel(debt) => self.on_invoice_or_new(id, debt, cancel_debt),
            Action::Resolve(resolve) => self.on_invoice_or_new(id, resolve, resolve_charge),
            Action::ResolveOn { resolve, date } => {
                self.with_invoice_or_new(id, |cx, invoice| resolve_on(cx, invoice, resolve, *date))
            }
            Action::AnswerEntry { entry, answer, .. } => {
                self.decide(id, |cx, invoice| answer_entry(cx, invoice, entry, answer))
            }
            Action::Split {
                split,
                even_if_unknown,
            } => self.split_payment(split, *even_if_unknown),
            Action::Correct(correct) => self.mend(id, |cx, invoice| {
                if let Some(date) = correct.date {
                    let account = invoice.account();
                    let line = account.book.line(&correct.entry);
                    check_typed_date(
                        cx,
                        invoice,
                        line.and_then(|line| line.kind().payment()),
                        date,
                    )?;
                }
                correct_entry(cx, invoice, correct)
            }),
            Action::Undo(undo) => self.undo(undo),
            Action::ExplainRefund {
                refund, was_gift, ..
            } => self.decide(id, |cx, invoice| {
                explain_refund(cx, invoice, refund, *was_gift)
            }),
            Action::AcceptRise { open, .. } => {
                self.decide(id, |cx, invoice| accept_rise(cx, invoice, *open))
            }
            Action::ConfirmDue { amount, .. } => {
                let invoice = self.known_invoice(id)?;
                let step = self.next_step(invoice, &invoice.account());
                self.decide(id, |cx, invoice| confirm_due(cx, invoice, *amount, step))
            }
            Action::StateTotal { total, other, .. } => {
                self.decide(id, |cx, invoice| state_total(cx, invoice, *total, *other))
            }
            Action::Defer { deferral, .. } => {
                self.decide(id, |cx, invoice| defer(cx, invoice, deferral.as_ref()))
            }
            Action::CheckFailedRefunds { .. } => self.decide(id, clear_failed_refunds),
            Action::CheckLookUp { .. } => self.decide(id, clear_lost_attempts),
            Action::CheckLateReturn { .. } => self.decide(id, clear_late_return),
            Action::GiveUp { amount, .. } => {
                self.decide(id, |cx, invoice| give_up(cx, invoice, *amount))
            }
            Action::StateGift { refund, gift, .. } => {
                self.decide(id, |cx, invoice| state_gift(cx, invoice, refund, *gift))
            }
            Action::Keep {
                payment, amount, ..
            } => self.decide(id, |cx, invoice| keep_excess(cx, invoice, payment, *amount)),
            Action::Reopen { amount, reason, .. } => self.decide(id, |cx, invoice| {
                reopen(cx, invoice, *amount, reason.clone())
            }),
            Action::DecideVoidRow { answer, .. } => self.decide_void_row(id, answer),
            Action::AcceptNewRules { .. } => self.decide(id, accept_new_rules),
            Action::AcceptRepeats { .. } => self.decide(id, |cx, invoice| {
                accept_refused_calls(cx, invoice);
                accept_repeats(cx, invoice)
            }),
        }
    }

    /// Runs `rule` on the invoice of an action, which must exist.
    fn decide(
        &mut self,
        id: &InvoiceId,
        rule: impl FnOnce(&mut Context, &mut InvoiceHandle) -> Result<Reply, Rejection>,
    ) -> Result<Reply, Rejection> {
        self.on_invoice(id, &(), |cx, invoice, ()| rule(cx, invoice))
    }

    fn undo(&mut self, undo: &UndoAction) -> Result<Reply, Rejection> {
        let invoice = self.known_invoice(&undo.invoice)?;
        let account = invoice.account();
        let undoable = self.undoable(invoice, &account);
        let charged = undoable
            .iter()
            .find(|action| action.number == undo.number && action.kind == ActionKind::Charged)
            .and_then(|action| account.book.line(action.entry.as_ref()?));
        self.mend(&undo.invoice, |cx, invoice| {
            undo_action(cx, invoice, undo, &undoable)?;
            if let Some(payment) = charged {
                forget_charged(cx, invoice, payment);
            }
            invoice.status_reply()
        })
    }

    /// Records a typed refund with its purpose. A refused refund keeps no purpose.
    fn record_refund(
        &mut self,
        money: &RecordMoney,
        purpose: RefundPurpose,
    ) -> Result<Reply, Rejection> {
        let record = &money.record;
        let before = self
            .known_invoice(&record.invoice)?
            .extension
            .refund_purposes
            .clone();
        let mut stated = before.iter().flatten();
        if stated.any(|(id, other)| *id == record.id && *other != purpose) {
            let bound = "that which this refund has: `billingctl invoice answer` changes it";
            return Err(invalid("purpose", bound));
        }
        let is_late = self.with_invoice_or_new(&record.invoice, |_, invoice| {
            note_purpose(invoice, &record.id, purpose)
        })?;
        let recorded = self.record_typed(money);
        self.decide(&record.invoice, |cx, invoice| {
            if recorded.is_err() {
                invoice.change().extension.refund_purposes = before;
            } else if is_late {
                explain_by_purpose(cx, invoice, &record.id, purpose);
            }
            recorded.and_then(|_| invoice.status_reply())
        })
    }

    /// Records a typed entry, unless its date is impossible.
    fn record_typed(&mut self, money: &RecordMoney) -> Result<Reply, Rejection> {
        let record = &money.record;
        let day = self.cx.act.day;
        let Some(date) = record.at.map(|at| EntryDate { at, day }) else {
            return self.record_or_correct(money);
        };
        self.with_invoice_or_new(&record.invoice, |cx, invoice| {
            check_typed_date(cx, invoice, record.kind.payment(), date)
        })?;
        let reply = self.record_or_correct(money)?;
        let followed = self.with_invoice_or_new(&record.invoice, |cx, invoice| {
            follow_earlier_reversal(cx, invoice, record, date)
        });
        Ok(followed.unwrap_or(reply))
    }

    /// Records a typed entry. If an entry of the same kind with this id was struck or undone, the
    /// new one corrects it.
    fn record_or_correct(&mut self, money: &RecordMoney) -> Result<Reply, Rejection> {
        let record = &money.record;
        let account = self.invoice(&record.invoice).map(Invoice::account);
        let has_void_one = |account: &Account| {
            account.book.line(&record.id).is_some_and(|line| {
                line.void.is_some() && *line.kind() == record.kind && line.is_typed(account)
            })
        };
        let Some(account) = account.filter(|account| has_void_one(account)) else {
            return self.record_money(money);
        };
        if record.amount.is_none() {
            let bound = "set: an entry with this id was struck or undone";
            return Err(invalid("amount_minor", bound));
        }
        if record.currency.is_some() && record.currency != account.book.currency {
            return Err(invalid("currency", "that of the invoice"));
        }
        let correct = CorrectEntry {
            invoice: record.invoice.clone(),
            entry: record.id.clone(),
            amount: record.amount,
            date: record.at.map(|at| EntryDate {
                at,
                day: self.cx.act.day,
            }),
            reason: None,
        };
        self.mend(&record.invoice, |cx, invoice| {
            correct_entry(cx, invoice, &correct)
        })
    }
}
