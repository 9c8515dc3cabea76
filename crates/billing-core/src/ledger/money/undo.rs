//! An operator's acts on money, and the three ways to take something back. None removes a fact.
//!
//! - An *undo* leaves the invoice as it would have been without the action.
//! - A *correction* gives a typed entry another amount or date.
//! - A *strike* voids any entry. It gives the sums of an undo, but starts no charge.

use billing_account::{Account, Line, Question, standing_facts};

use super::awaited::cancel_debt;
use super::decisions::{accept_new_rules, append_facts, explain_refund};
use super::entries::check_credit;
use super::lost_changes::confirm_due;
use super::payers::disown_payment;
use super::returns::audit_void;
use super::status::{MoneyChangeCause, append_fact, change_money};
use crate::audit::AuditEvent;
use crate::command::{Act, Action, CorrectEntry, RecordMoney, StrikePayment, UndoAction};
use crate::entry::{EntryKind, VoidReason};
use crate::ids::{AmountMinor, Evidence, FencingToken, InvoiceId, Reference};
use crate::journal::{EntryDate, Fact, FactKind, Origin};
use crate::journal_view::{ActionKind, UndoWarning, UndoableAction};
use crate::ledger::Ledger;
use crate::ledger::attempt::settle::resolve_charge;
use crate::ledger::collection::deferrals::defer;
use crate::ledger::collection::failed_refunds::check_failed_refunds;
use crate::ledger::collection::late_returns::check_late_return;
use crate::ledger::collection::repeats::accept_repeats;
use crate::ledger::legacy::branches::corrects_guessed_amounts;
use crate::ledger::own_charge::answers::answer_entry;
use crate::ledger::own_charge::dates::resolve_on;
use crate::ledger::own_charge::look_up::check_look_up;
use crate::ledger::own_charge::money_back::doubt_money_back;
use crate::ledger::own_charge::waivers::{give_up, reopen};
use crate::ledger::record::context::{ActContext, Context};
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Invoice;
use crate::ledger::rows::readings::state_total;
use crate::ledger::rows::rises::accept_rise;
use crate::ledger::rows::void_rows::splits_of_answer;
use crate::ledger::sharing::splits::check_keeps_outflows;
use crate::rejection::{Rejection, invalid};
use crate::reply::Reply;

impl Ledger {
    /// Runs an operator's action, unless the invoice has changed since the operator has seen it.
    pub(crate) fn act(&mut self, act: &Act) -> Result<Reply, Rejection> {
        let id = act.action.invoice();
        let version = self.invoice(id).map_or(0, Invoice::version);
        if act.version.is_some_and(|seen| seen != version) {
            let bound = format!("{version}: the invoice has changed since it was read");
            return Err(invalid("version", bound));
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
            Action::Strike(strike) => self.strike(strike),
            Action::Cancel(debt) => self.on_invoice_or_new(id, debt, cancel_debt),
            Action::Resolve(resolve) => self.on_invoice_or_new(id, resolve, resolve_charge),
            Action::ResolveOn { resolve, date } => {
                self.with_invoice_or_new(id, |cx, invoice| resolve_on(cx, invoice, resolve, *date))
            }
            Action::AnswerEntry { entry, answer, .. } => {
                self.on_invoice(id, &(), |cx, invoice, ()| {
                    answer_entry(cx, invoice, entry, answer)
                })
            }
            Action::Split {
                split,
                even_if_unknown,
            } => self.split_payment(split, *even_if_unknown),
            Action::Correct(correct) => {
                self.mend(id, |cx, invoice| correct_entry(cx, invoice, correct))
            }
            Action::Undo(undo) => {
                let invoice = self.known_invoice(id)?;
                let undoable = self.undoable(invoice, &invoice.account());
                self.mend(id, |cx, invoice| undo_action(cx, invoice, undo, &undoable))
            }
            Action::ExplainRefund {
                refund, was_gift, ..
            } => self.on_invoice(id, refund, |cx, invoice, refund| {
                explain_refund(cx, invoice, refund, *was_gift)
            }),
            Action::AcceptRise { open, .. } => self.on_invoice(id, open, |cx, invoice, open| {
                accept_rise(cx, invoice, *open)
            }),
            Action::ConfirmDue { amount, .. } => {
                let invoice = self.known_invoice(id)?;
                let step = self.next_step(invoice, &invoice.account());
                self.on_invoice(id, amount, |cx, invoice, amount| {
                    confirm_due(cx, invoice, *amount, step)
                })
            }
            Action::StateTotal { total, other, .. } => {
                self.on_invoice(id, &(), |cx, invoice, ()| {
                    state_total(cx, invoice, *total, *other)
                })
            }
            Action::Defer { deferral, .. } => self.on_invoice(id, &(), |cx, invoice, ()| {
                defer(cx, invoice, deferral.as_ref())
            }),
            Action::CheckFailedRefunds { .. } => {
                self.on_invoice(id, &(), |cx, invoice, ()| check_failed_refunds(cx, invoice))
            }
            Action::CheckLookUp { .. } => {
                self.on_invoice(id, &(), |cx, invoice, ()| check_look_up(cx, invoice))
            }
            Action::CheckLateReturn { .. } => {
                self.on_invoice(id, &(), |cx, invoice, ()| check_late_return(cx, invoice))
            }
            Action::GiveUp { amount, .. } => self.on_invoice(id, amount, |cx, invoice, amount| {
                give_up(cx, invoice, *amount)
            }),
            Action::Reopen { amount, reason, .. } => {
                self.on_invoice(id, amount, |cx, invoice, amount| {
                    reopen(cx, invoice, *amount, reason.clone())
                })
            }
            Action::DecideVoidRow { answer, .. } => self.decide_void_row(id, answer),
            Action::AcceptNewRules { .. } => {
                self.on_invoice(id, &(), |cx, invoice, ()| accept_new_rules(cx, invoice))
            }
            Action::AcceptRepeats { .. } => {
                self.on_invoice(id, &(), |cx, invoice, ()| accept_repeats(cx, invoice))
            }
        }
    }

    /// Records a typed entry. If an entry of the same kind with this id was struck or undone, the
    /// new one corrects it.
    fn record_typed(&mut self, money: &RecordMoney) -> Result<Reply, Rejection> {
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

    /// Runs an undo or a correction, and carries it to the invoices that share a payment with this
    /// one. If more of a payment is left over afterwards, the ledger asks again whom it is for.
    fn mend(
        &mut self,
        id: &InvoiceId,
        change: impl FnOnce(&mut Context, &mut InvoiceHandle) -> Result<Reply, Rejection>,
    ) -> Result<Reply, Rejection> {
        let before = self.invoice(id).map(Invoice::account);
        let reply = self.on_invoice(id, &(), |cx, invoice, ()| change(cx, invoice))?;
        let (Some(before), Some(after)) = (before, self.invoice(id).map(Invoice::account)) else {
            return Ok(reply);
        };
        let has_more_left = after.sums.excess() > before.sums.excess();
        for line in after
            .book
            .lines
            .iter()
            .filter(|line| line.kind().is_money_in())
        {
            let payment = (id.clone(), line.id().clone());
            self.update_shares(&payment, MoneyChangeCause::Correction);
            if line.posting.own {
                continue;
            }
            let was_received = before.received().any(|old| old.id() == line.id());
            if has_more_left || !was_received || after.book.shares.len() < before.book.shares.len()
            {
                self.review_split_again(&payment);
            }
        }
        let status = self.invoice(id).map(Invoice::status);
        Ok(status.map_or(reply, |status| Reply::Status { status }))
    }

    /// Voids an entry. The others decide the status, and only an operator starts another charge.
    /// The strike of a share takes its split back.
    pub(crate) fn strike(&mut self, strike: &StrikePayment) -> Result<Reply, Rejection> {
        let id = &strike.reference;
        let account = self.invoice(&strike.invoice).map(Invoice::account);
        let share = account
            .as_ref()
            .and_then(|account| account.book.line(id))
            .filter(|line| line.counts);
        let holder = share
            .and_then(|share| self.invoice(share.posting.share_of.as_ref()?))
            .filter(|holder| holder.account().book.share(id, &strike.invoice).is_some());
        if let Some((share, holder)) = share.zip(holder) {
            check_keeps_outflows(share, 0)?;
            holder.check_room()?;
            let payment = (holder.id.clone(), id.clone());
            self.append_split(&payment, &strike.invoice, 0, MoneyChangeCause::Other);
        }
        self.on_invoice(&strike.invoice, strike, strike_entry)
    }
}

fn strike_entry(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    strike: &StrikePayment,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let id = &strike.reference;
    match account.book.line(id) {
        Some(line) if line.is_payer_asked => disown_payment(cx, invoice, strike)?,
        _ if account.book.is_void(id) && account.question_about(id).is_none() => {}
        // Clients of earlier releases strike a payment that the bank has taken back.
        Some(line) if line.is_all_lost() => {}
        // The ledger would copy the dispute to the share again.
        Some(line) if line.counts && account.book.is_copied_dispute(line) => {
            let bound = "no dispute of a share: strike it on the invoice of its payment";
            return Err(invalid("reference", bound));
        }
        Some(line) => {
            invoice.check_room()?;
            change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
                let entry = id.clone();
                append_fact(cx, invoice, FactKind::Struck { entry });
                audit_void(cx, invoice, line, strike.evidence.clone());
                doubt_money_back(cx, invoice, id);
            });
        }
        None => {
            let bound = "that of a payment which is recorded for the invoice";
            return Err(invalid("reference", bound));
        }
    }
    invoice.status_reply()
}

/// Gives a typed entry, or an own invoice's payment in question, another amount or date. A
/// repeat changes nothing. To bring back an entry that was struck or undone, or an earlier
/// amount, the act must be confirmed: it may be a late copy of an earlier request.
fn correct_entry(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    correct: &CorrectEntry,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let id = &correct.entry;
    let is_guess = corrects_guessed_amounts(cx, invoice) && account.question_about(id).is_some();
    let line = account
        .book
        .line(id)
        .filter(|line| match line.kind() {
            EntryKind::Payment => is_guess && line.posting.share_of.is_none(),
            _ => line.is_typed(&account),
        })
        .ok_or_else(|| invalid("entry_id", "that of an entry which a person has typed"))?;
    let amount = correct.amount.or(line.posting.amount);
    let amount = amount.ok_or_else(|| invalid("amount_minor", "set: the entry has no amount"))?;
    let date = correct.date.or(line.posting.date);
    let is_void = line.void.is_some();
    if !is_void && line.posting.amount == Some(amount) && line.posting.date == date {
        return invoice.status_reply();
    }
    if (is_void || invoice.had_values(id, amount, date)) && !cx.act.confirmed {
        return Err(invalid(
            "confirmed",
            "true: this entry was struck, undone or corrected",
        ));
    }
    invoice.check_room()?;
    if is_void {
        invoice.check_entry_limit(&account)?;
    }
    check_new_amount(cx, invoice, &account, line, amount.get())?;
    change_money(cx, invoice, MoneyChangeCause::Correction, |cx, invoice| {
        let entry = id.clone();
        append_fact(
            cx,
            invoice,
            FactKind::Corrected {
                entry,
                amount,
                date,
            },
        );
        audit_correction(cx, invoice, id, amount, correct.reason.clone());
    });
    invoice.status_reply()
}

/// Refuses an amount that the entry could not have had when it was recorded, or that is less
/// than a transfer's refunds, disputes and shares.
fn check_new_amount(
    cx: &mut Context,
    invoice: &Invoice,
    account: &Account,
    line: &Line,
    amount: u64,
) -> Result<(), Rejection> {
    let rise = amount.saturating_sub(if line.counts { line.amount } else { 0 });
    let payment = line.kind().payment().and_then(|id| account.book.line(id));
    let left = payment.map(|payment| {
        payment.amount
            - if line.is_refund() {
                payment.refunded
            } else {
                payment.lost
            }
    });
    let gone = line.refunded + line.lost + line.moved;
    if *line.kind() == EntryKind::CreditNote && rise > 0 {
        cx.act.even_if_paid |= line.counts;
        check_credit(cx, invoice, account, Some(rise))?;
        let is_paid = rise > account.balance.due + account.balance.gap;
        if is_paid && !cx.act.confirmed && !invoice.awaits_debt() {
            return Err(invalid(
                "confirmed",
                "true: the credit note is then above the amount due",
            ));
        }
        Ok(())
    } else if left.is_some_and(|left| rise > left) {
        Err(invalid(
            "amount_minor",
            "at most what is left of the payment",
        ))
    } else if line.counts && amount < gone.min(line.amount) {
        Err(invalid(
            "amount_minor",
            "at least what was refunded or split off",
        ))
    } else {
        Ok(())
    }
}

pub(crate) fn audit_correction(
    cx: &mut Context,
    invoice: &Invoice,
    id: &Reference,
    amount: AmountMinor,
    reason: Option<Evidence>,
) {
    let what = AuditEvent::EntryCorrected {
        id: id.clone(),
        amount,
        currency: invoice.currency(),
        reason,
    };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
}

/// Takes one of the invoice's undoable actions back. A repeat changes nothing.
fn undo_action(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    undo: &UndoAction,
    undoable: &[UndoableAction],
) -> Result<Reply, Rejection> {
    let journal = invoice.journal();
    let fact = journal
        .get(undo.number as usize)
        .filter(|fact| fact.recorded_at == undo.recorded_at)
        .ok_or_else(|| invalid("number", "that of an action on this invoice"))?;
    let undone = match &fact.kind {
        FactKind::Entry(posting) => FactKind::Retracted {
            entry: posting.id.clone(),
        },
        _ => FactKind::Undone {
            position: undo.number,
        },
    };
    if journal.iter().any(|fact| fact.kind == undone) {
        return invoice.status_reply();
    }
    let mut facts = vec![undone];
    let mut rise = None;
    match &fact.kind {
        FactKind::RiseAccepted(accepted) => rise = Some(accepted.clone()),
        FactKind::VoidRowDecided(_) => {
            let splits = splits_of_answer(&journal, undo.number as usize);
            facts.extend(splits.map(|split| FactKind::Undone {
                position: split as u32,
            }));
        }
        _ => {}
    }
    let action = undoable
        .iter()
        .find(|action| action.number == undo.number)
        .ok_or_else(|| invalid("number", "that of an operator's action which still stands"))?;
    match action.warning.filter(|_| !cx.act.confirmed) {
        Some(UndoWarning::MoneyMovedSince) => {
            return Err(invalid(
                "confirmed",
                "true: money was charged or refunded since",
            ));
        }
        Some(UndoWarning::NotByOperator) => {
            let bound = "true: a worker or an earlier version has made this strike";
            return Err(invalid("confirmed", bound));
        }
        None => invoice.check_room()?,
    }
    let what = AuditEvent::Undone {
        action: action.kind,
        entry: action.entry.clone(),
        reason: undo.reason.clone(),
    };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
    cx.evidence = undo
        .reason
        .clone()
        .or(Evidence::new("an operator has undone it").ok());
    if action.kind == ActionKind::Cancellation {
        invoice.change().extension.stop_reason = None;
    }
    if let Some(rise) = rise {
        // The ledger asks again, about the newest amount that it has heard of.
        invoice.change().extension.rise.get_or_insert(rise);
    }
    append_facts(cx, invoice, MoneyChangeCause::Correction, facts)
}

impl Ledger {
    /// Returns the actions that an operator can undo, the oldest first. An action that a later fact
    /// has replaced is not among them, and neither is anything that the provider has reported.
    pub(super) fn undoable(&self, invoice: &Invoice, account: &Account) -> Vec<UndoableAction> {
        let journal = invoice.journal();
        let facts = standing_facts(&journal, |_| true);
        let describe = |(position, fact): &(usize, &Fact)| {
            let (kind, line, amount) = action_of(account, *position, fact)?;
            let other_invoice = match &fact.kind {
                FactKind::Split { to, .. } => Some(to.clone()),
                FactKind::VoidRowDecided(answer) => answer.recipient().cloned(),
                _ => None,
            };
            let is_share_used = other_invoice
                .iter()
                .filter_map(|to| self.invoice(to))
                .any(|to| is_share_used(&to.account(), &invoice.id, line));
            let warning = if kind == ActionKind::Strike && fact.origin != Origin::Operator {
                Some(UndoWarning::NotByOperator)
            } else {
                let has_moved = has_money_moved_after(account, *position) || is_share_used;
                has_moved.then_some(UndoWarning::MoneyMovedSince)
            };
            let mut action = UndoableAction::new(*position as u32, kind, amount);
            action.recorded_at = fact.recorded_at;
            action.entry = line.cloned();
            action.other_invoice = other_invoice;
            action.warning = warning;
            Some(action)
        };
        facts.iter().filter_map(describe).collect()
    }
}

/// Returns the kind, the entry and the amount of the action that this fact stands for. None: it is
/// no operator's action, or a later fact has replaced it.
fn action_of<'a>(
    account: &Account,
    position: usize,
    fact: &'a Fact,
) -> Option<(ActionKind, Option<&'a Reference>, u64)> {
    let book = &account.book;
    let is_by_person = fact.origin != Origin::Ledger;
    let amount_of = |id| book.line(id).map_or(0, |line: &Line| line.amount);
    match &fact.kind {
        FactKind::Entry(posting) => {
            let line = book.line(&posting.id)?;
            let kind = match line.kind() {
                _ if line.void.is_some() || !line.is_typed(account) => return None,
                EntryKind::Payment => return None,
                EntryKind::Transfer if posting.pays_rest => ActionKind::MarkPaid,
                EntryKind::Transfer => ActionKind::Transfer,
                EntryKind::CreditNote => ActionKind::CreditNote,
                EntryKind::Refund { .. } => ActionKind::Refund,
                EntryKind::Dispute { .. } => ActionKind::Dispute,
            };
            // The sums only assume an amount for such an entry. An operator must state it.
            let lacks_amount = line.posting.amount.is_none()
                && account.question_about(line.id()) == Some(Question::OtherDebt);
            let amount = if lacks_amount { 0 } else { line.amount };
            // An entry that was undone and then corrected is undone with its correction.
            (!line.was_retracted).then_some((kind, Some(&posting.id), amount))
        }
        FactKind::Corrected { entry, amount, .. } if fact.origin == Origin::Operator => {
            let line = book.line(entry)?;
            (line.changed_at == position && line.is_typed(account)).then_some((
                ActionKind::Correction,
                Some(entry),
                amount.get(),
            ))
        }
        FactKind::Struck { entry } if is_by_person => {
            let void = book.void_of(entry)?;
            let is_share = book
                .line(entry)
                .is_some_and(|line| line.posting.share_of.is_some());
            let is_struck = matches!(void.reason, VoidReason::Struck | VoidReason::OtherCustomer);
            (void.position == position && is_struck && !is_share)
                .then(|| (ActionKind::Strike, Some(entry), amount_of(entry)))
        }
        FactKind::Split {
            payment,
            to,
            amount,
        } if is_by_person => (book.share(payment, to)?.position == position).then_some((
            ActionKind::Split,
            Some(payment),
            *amount,
        )),
        FactKind::Cancelled { by_row: false } => {
            let cancellation = book.cancellation?;
            (cancellation.position <= position).then_some((ActionKind::Cancellation, None, 0))
        }
        // The ledger's own waiver is undone with its cancellation.
        FactKind::Waived(waiver) if is_by_person => {
            let kind = match waiver.kept {
                Some(_) => ActionKind::Keep,
                None => ActionKind::Cancellation,
            };
            let mut waivers = book.standing_waivers();
            waivers
                .any(|line| line.position == position)
                .then(|| (kind, waiver.kept.as_ref(), waiver.amount.unsigned_abs()))
        }
        // A waiver has taken their place.
        FactKind::Accepted { owed: Some(_) } | FactKind::PartWasOwed | FactKind::Kept { .. }
            if book.has_one_sum =>
        {
            None
        }
        // Also while a bank has the payment, because a won dispute brings the decision back.
        FactKind::Accepted { owed } => Some((ActionKind::Keep, None, owed.unwrap_or(0))),
        FactKind::PartWasOwed => Some((ActionKind::Keep, None, 0)),
        FactKind::Kept { payment } => Some((ActionKind::Keep, Some(payment), amount_of(payment))),
        FactKind::RefundExplained { refund, returned } if is_by_person => {
            Some((ActionKind::Answer, Some(refund), *returned))
        }
        FactKind::GiftConfirmed { refund, gift } => {
            let returned = amount_of(refund).saturating_sub(*gift);
            Some((ActionKind::Answer, Some(refund), returned))
        }
        FactKind::Confirmed { entry }
        | FactKind::Answered { entry }
        | FactKind::SamePayment { entry, .. }
        | FactKind::OtherCustomerAccepted { payment: entry }
            if fact.origin == Origin::Operator =>
        {
            Some((ActionKind::Answer, Some(entry), amount_of(entry)))
        }
        FactKind::RulesAccepted => Some((ActionKind::Answer, None, 0)),
        // A later report of the row has its own amount, which the undo would not change.
        FactKind::RiseAccepted(rise) if is_by_person => {
            let is_newest = account.row.as_ref()?.reported_at == position;
            is_newest.then_some((ActionKind::Rise, None, rise.open.get()))
        }
        FactKind::Total(total) if fact.origin == Origin::Operator => {
            let kind = if total.is_by_person {
                ActionKind::Answer
            } else {
                ActionKind::Rise
            };
            (book.total.as_ref()?.position == position).then_some((kind, None, total.total))
        }
        FactKind::VoidRowDecided(_) => Some((ActionKind::VoidRow, None, 0)),
        FactKind::LostChangeEnded { due } if is_by_person => {
            Some((ActionKind::StillOwed, None, *due))
        }
        FactKind::ShortfallOwed { amount } => Some((ActionKind::StillOwed, None, amount.get())),
        _ => None,
    }
}

/// Whether a payment, a refund or a transfer of the rest came after this position. Its amount may
/// have followed from the action there.
fn has_money_moved_after(account: &Account, position: usize) -> bool {
    account.book.lines.iter().any(|line| {
        let may_follow =
            *line.kind() == EntryKind::Payment || line.is_refund() || line.posting.pays_rest;
        line.counts && line.position > position && may_follow
    })
}

/// Whether money has moved on the invoice that has a share of this payment of `holder`, since it got
/// that share. None stands for any payment of `holder`.
fn is_share_used(recipient: &Account, holder: &InvoiceId, payment: Option<&Reference>) -> bool {
    let is_meant = |share: &&Line| match payment {
        Some(id) => share.id() == id,
        None => share.posting.share_of.as_ref() == Some(holder),
    };
    let mut shares = recipient.book.lines.iter().filter(is_meant);
    shares.any(|share| has_money_moved_after(recipient, share.position))
}

impl Invoice {
    /// Whether the entry has had this amount and date at any time.
    fn had_values(&self, id: &Reference, wanted: AmountMinor, on: Option<EntryDate>) -> bool {
        self.journal().iter().any(|fact| match &fact.kind {
            FactKind::Entry(posting) => {
                posting.id == *id && posting.amount == Some(wanted) && posting.date == on
            }
            FactKind::Corrected {
                entry,
                amount,
                date,
            } => entry == id && *amount == wanted && *date == on,
            _ => false,
        })
    }
}
