//! Builds what readers see of an invoice's money: its balance, the sum to refund, and the actions
//! that an operator can undo. These also depend on the invoices that share a payment with it.

use billing_account::{Account, Line, Question, standing_facts};
use billing_types::release::JOURNAL;
use billing_types::{
    ActionKind, Addition, Balance, EntryKind, EntryView, Fact, FactKind, InvoiceId,
    InvoiceNextStep, InvoiceStatus, JournalView, NextStepKind, Origin, Reference, StopReason,
    UndoWarning, UndoableAction, VoidReason, rule,
};

use super::older::{next_step_v4, stop_reason_v4};
use crate::ledger::Ledger;
use crate::ledger::money::{dispute_stage, takes_totals};
use crate::ledger::own_charge::{is_only_implied, is_own_excess_unsure};
use crate::ledger::record::{Context, Invoice, Phase, highest_accepted};
use crate::ledger::worker::{books_view, hides_excess};

/// The parts of an invoice's view that follow from its money.
pub(crate) struct MoneyView {
    pub balance: Balance,
    pub entries: Vec<EntryView>,
    pub is_cancelled: bool,
    pub stop_reason: Option<StopReason>,
    pub next_step: Option<InvoiceNextStep>,
    pub journal: Option<JournalView>,
}

/// A record with older money keeps its sums. From release 5 on, it also shows what an operator can
/// undo or correct.
pub(super) fn money_view(ledger: &Ledger, invoice: &Invoice) -> MoneyView {
    let account = invoice.account();
    let has_journals = ledger.cx.release >= JOURNAL;
    let journal = has_journals.then(|| ledger.journal_view(invoice, &account));
    if !invoice.has_older_money() {
        return MoneyView {
            balance: ledger.shown_balance(invoice, &account),
            entries: account.entry_views(),
            is_cancelled: account.book.cancellation.is_some() || account.is_void(),
            stop_reason: account
                .shown_stop_reason()
                .or(invoice.extension.stop_reason),
            next_step: ledger.shown_step(invoice, &account),
            journal,
        };
    }
    let mut entries = invoice.entry_views_v4();
    if has_journals {
        for (entry, converted) in entries.iter_mut().zip(account.entry_views()) {
            entry.void = converted.void;
            entry.is_typed = converted.is_typed;
        }
    }
    MoneyView {
        balance: invoice.balance_v4(),
        entries,
        is_cancelled: invoice.is_cancelled_v4(),
        stop_reason: stop_reason_v4(invoice),
        next_step: next_step_v4(ledger, invoice),
        journal,
    }
}

impl Ledger {
    /// Returns the actions that an operator can undo, the oldest first. An action that a later fact
    /// has replaced is not among them, and neither is anything that the provider has reported.
    pub(crate) fn undoable(&self, invoice: &Invoice, account: &Account) -> Vec<UndoableAction> {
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

    /// Returns what clients see of the invoice's journal.
    fn journal_view(&self, invoice: &Invoice, account: &Account) -> JournalView {
        let grace_until = invoice.extension.grace_until;
        let books = books_view(&self.cx, invoice, account);
        let lacks_total = books.as_ref().is_some_and(|books| books.total.is_none());
        let mut view = JournalView::new(invoice.version());
        view.undoable = self.undoable(invoice, account);
        view.open_disputes = account.book.open_disputes.clone();
        view.dispute_stages = account
            .book
            .open_disputes
            .iter()
            .map(|open| dispute_stage(&invoice.journal(), &open.id))
            .collect();
        view.grace_ms = grace_until.map_or(0, |until| self.cx.scalars.now.ms_until(until));
        // A settled record of an earlier release keeps its sums until its money changes.
        view.rule_change = account.rule_change.filter(|_| invoice.has_journal());
        view.rise = if invoice.has_read_sums() {
            invoice.rise_of_reading(&invoice.journal(), account)
        } else {
            invoice.extension.rise.as_deref().cloned()
        };
        view.is_void_row_decided = account.book.void_row_answer.is_some();
        view.lost_change = account.lost_change().cloned();
        view.books = books;
        view.highest_accepted = lacks_total
            .then(|| highest_accepted(&invoice.journal()))
            .flatten();
        view
    }

    /// Returns what the application may refund without a person. It is 0 during any question, open
    /// dispute or running payment, and if the excess consists only of typed transfers, which may be
    /// slips.
    pub(crate) fn sum_to_refund(&self, invoice: &Invoice) -> u64 {
        if !matches!(invoice.phase, Phase::Review(_)) || invoice.may_be_charged() {
            return 0;
        }
        let account = invoice.account();
        let excess = self.shown_balance(invoice, &account).to_refund;
        let is_asked = !account.questions.is_empty()
            || invoice.share_question().is_some()
            || invoice.asks_about_look_up();
        // No attempt and no news has told the amount of such a payment.
        let is_guessed =
            |line: &Line| line.is_from_outside() && is_only_implied(invoice, line.id());
        let typed: u64 = account
            .book
            .payments()
            .filter(|line| line.is_typed_transfer())
            .map(Line::left)
            .sum();
        if is_asked || typed >= excess || account.received().any(is_guessed) {
            0
        } else {
            excess
        }
    }

    /// Returns the balance that readers see. It has no guessed sum to refund.
    fn shown_balance(&self, invoice: &Invoice, account: &Account) -> Balance {
        let mut balance = account.balance;
        let may_be_owed = takes_totals(&self.cx) && account.is_cancelled_debt_paid();
        // The excess may be meant for the customer's other invoice.
        let awaits_split = takes_totals(&self.cx)
            && balance.to_refund > 0
            && self
                .next_step(invoice, account)
                .is_some_and(|step| step.kind == NextStepKind::SplitPayment);
        let is_own_unsure = hides_own_excess(&self.cx, invoice);
        if hides_excess(&self.cx, account) || may_be_owed || awaits_split || is_own_unsure {
            balance.to_refund = 0;
        }
        balance
    }
}

/// Whether readers see no sum to refund, because an own payment may count twice or too high.
fn hides_own_excess(cx: &Context, invoice: &Invoice) -> bool {
    cx.has(Addition::OwnPayments)
        && invoice.has_own_charges()
        && is_own_excess_unsure(invoice)
        && rule!(NoRefundOfPaymentInQuestion)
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
    // A person can undo the ledger's own word that a refund is goodwill.
    let is_goodwill = |id| {
        let mut refunds = book.refunds().filter(|line| line.id() == id);
        refunds.any(|line| book.is_plain(line.position) && line.goodwill() > 0)
    };
    match &fact.kind {
        FactKind::Entry(posting) => {
            let line = book
                .line(&posting.id)
                .filter(|line| line.position == position)?;
            let kind = match line.kind() {
                _ if line.void.is_some() || !line.is_typed(account) => return None,
                EntryKind::Payment if is_only_charged(account, line) => ActionKind::Charged,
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
        FactKind::RefundExplained { refund, returned } if is_by_person || is_goodwill(refund) => {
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
        FactKind::Requeued
            if book.is_plain(position) && book.reopened_at.last() == Some(&position) =>
        {
            let was_closed = matches!(fact.status, InvoiceStatus::Paid | InvoiceStatus::Cancelled);
            (was_closed && book.cancellation.is_none()).then_some((ActionKind::Reopening, None, 0))
        }
        FactKind::LostChangeEnded { due } if is_by_person => {
            Some((ActionKind::StillOwed, None, *due))
        }
        FactKind::ShortfallOwed { amount } => Some((ActionKind::StillOwed, None, amount.get())),
        _ => None,
    }
}

/// Whether nothing but a person's "charged" shows this payment of an own invoice.
fn is_only_charged(account: &Account, payment: &Line) -> bool {
    let mut lines = account.book.lines.iter();
    account.book.is_plain(payment.position)
        && payment.moved == 0
        && payment.posting.share_of.is_none()
        && !lines.any(|line| line.kind().payment() == Some(payment.id()))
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

/// Whether money has moved on the invoice that has a share of this payment of `holder`, since it
/// got that share. None stands for any payment of `holder`.
fn is_share_used(recipient: &Account, holder: &InvoiceId, payment: Option<&Reference>) -> bool {
    let is_meant = |share: &&Line| match payment {
        Some(id) => share.id() == id,
        None => share.posting.share_of.as_ref() == Some(holder),
    };
    let mut shares = recipient.book.lines.iter().filter(is_meant);
    shares.any(|share| has_money_moved_after(recipient, share.position))
}
