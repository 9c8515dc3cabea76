//! Gives the rules and the readers an invoice's account. Changes nothing.
//!
//! An invoice gets its journal with its first fact about money. `legacy/records.rs` answers for a
//! record without one.

use std::borrow::Cow;
use std::sync::Arc;

use billing_account::{Account, OtherMoneyChange, movements, other_money_changes, standing_facts};

use super::returns::dispute_stage;
use crate::currency::Currency;
use crate::ids::AmountMinor;
use crate::journal::{Fact, FactKind};
use crate::journal_view::{JournalView, Movement};
use crate::ledger::Ledger;
use crate::ledger::record::context::Context;
use crate::ledger::record::state::Invoice;
use crate::ledger::rows::accepted_amount::highest_accepted;
use crate::ledger::rows::missing_total::needs_total;
use crate::ledger::rows::readings::books_view;

impl Invoice {
    pub(crate) fn has_journal(&self) -> bool {
        self.extension.journal.is_some()
    }

    /// Whether the invoice has the sums of `own_sum.rs`. Cheaper than the account.
    pub(crate) fn has_one_sum(&self) -> bool {
        let mut journal = self.extension.journal.iter().flatten();
        journal.any(|fact| matches!(fact.kind, FactKind::OneSum))
    }

    /// Returns the stored journal, or else the record's conversion to a journal.
    pub(crate) fn journal(&self) -> Cow<'_, [Fact]> {
        match &self.extension.journal {
            Some(journal) => Cow::Borrowed(journal),
            None => Cow::Owned(self.first_journal()),
        }
    }

    pub(crate) fn account(&self) -> Arc<Account> {
        let journal = self.journal();
        let mut account = if self.is_changing {
            self.account_cache.get(&journal, self.currency())
        } else {
            Arc::new(Account::new(&journal, self.currency()))
        };
        if self.may_have_row_questions() {
            self.add_row_questions(&journal, Arc::make_mut(&mut account));
        }
        account
    }

    /// Returns the account as it would be after these facts.
    pub(crate) fn account_after(&self, facts: impl IntoIterator<Item = Fact>) -> Account {
        let mut journal = self.journal().into_owned();
        journal.extend(facts);
        let mut account = Account::new(&journal, self.currency());
        self.add_row_questions(&journal, &mut account);
        account
    }

    /// Whether the invoice has any of the fields that [`Invoice::add_row_questions`] reads.
    fn may_have_row_questions(&self) -> bool {
        self.books().is_some() || self.extension.rise.is_some() || self.extension.copy.is_some()
    }

    /// Adds the open questions about the invoice's row to the account of this journal.
    fn add_row_questions(&self, journal: &[Fact], account: &mut Account) {
        account.rise = if self.has_read_sums() {
            self.rise_of_reading(journal, account).map(|rise| rise.open)
        } else {
            self.extension
                .rise
                .as_ref()
                .filter(|rise| self.changes_debt(rise, journal, account))
                .map(|rise| rise.open)
        };
        account.copy = self
            .extension
            .copy
            .clone()
            .filter(|_| account.book.void_row_answer.is_none() && account.held() > 0);
        account.is_money_unsure |= self.may_be_paid_in_both_books(account);
        if account.asks_about_row() {
            account.hold_refund();
        }
        self.cap_guessed_debt(account);
    }

    /// Returns the currency of the debt, or None if it was never submitted.
    pub(crate) fn currency(&self) -> Option<Currency> {
        let submission = self.submission.as_ref();
        submission.map(|submission| submission.currency)
    }

    /// Returns the number that an operator's form names: see [`crate::Act::version`].
    pub(crate) fn version(&self) -> u32 {
        let revision = self.stated().map_or(0, |stated| stated.revision);
        let repeats = self
            .extension
            .repeats
            .as_ref()
            .map_or(0, |repeats| repeats.count);
        revision
            .saturating_add(self.journal().len() as u32)
            .saturating_add(repeats)
            .saturating_add(self.books().map_or(0, |books| books.readings))
    }

    /// The amount of the unresolved attempt, or else of the next one. None: nothing is due.
    pub(crate) fn amount_to_charge(&self) -> Option<AmountMinor> {
        match self.unresolved_attempt() {
            Some(attempt) => self.amount_of_attempt(attempt),
            None => AmountMinor::new(self.balance().due).ok(),
        }
    }

    /// Whether the last report has said that the row owes nothing.
    pub(crate) fn has_closed_row(&self) -> bool {
        let row = self.extension.row.as_ref();
        row.is_some_and(|row| row.closed_by.is_some())
    }

    /// Returns the money that has come and gone, in the order in which the ledger heard of it.
    pub(crate) fn movements(&self) -> Vec<Movement> {
        // Every change of an invoice asks this for its listing, and most come before any money.
        if !self.has_balance() && self.charges.is_empty() {
            return Vec::new();
        }
        movements(&self.journal(), self.currency(), self.extension.slips_from)
    }

    /// Returns the changes of the row's other money, which [`Invoice::movements`] leaves out.
    pub(crate) fn other_money_changes(&self) -> Vec<OtherMoneyChange> {
        let journal = self.extension.journal.as_deref().unwrap_or_default();
        other_money_changes(journal, self.currency())
    }
}

/// Returns the highest amount that the invoice's row or its journal has shown. The amount owed
/// counts only while it is no guess, and a total that was undone does not count.
pub(crate) fn highest_total(cx: &Context, invoice: &Invoice, account: &Account) -> u64 {
    let journal = invoice.journal();
    let in_journal = standing_facts(&journal, |_| true)
        .into_iter()
        .filter_map(|(_, fact)| match &fact.kind {
            FactKind::Debt { amount } => Some(amount.get()),
            FactKind::RowReported(row) | FactKind::RowAssumed(row) => {
                row.open.map(AmountMinor::get)
            }
            FactKind::RiseAccepted(rise) => Some(rise.open.get()),
            FactKind::Total(total) => Some(total.total),
            _ => None,
        });
    let in_row = invoice.books().map(|books| {
        let reading = &books.reading;
        reading.sums.map_or(reading.open, |sums| sums.total)
    });
    let raised = invoice.extension.rise.as_ref().map(|rise| rise.open.get());
    let owed = (!needs_total(cx, invoice, account)).then_some(account.balance.owed);
    let amounts = in_journal.chain(in_row).chain(raised).chain(owed);
    amounts.max().unwrap_or(0)
}

impl Ledger {
    /// Returns what clients see of the invoice's journal.
    pub(crate) fn journal_view(&self, invoice: &Invoice, account: &Account) -> JournalView {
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
}
