//! Gives the rules and the readers an invoice's account. Changes nothing.
//!
//! An invoice gets its journal with its first fact about money.

use std::borrow::Cow;
use std::sync::Arc;

use billing_account::{Account, OtherMoneyChange, early_returns, movements, other_money_changes};
use billing_types::{
    AmountMinor, Balance, Currency, EntryView, Fact, FactKind, Movement, ReviewReason,
};

use super::state::{Invoice, Phase, implied_fact};

impl Invoice {
    /// Whether the invoice's balance decides its status. Until then its attempts do.
    pub(crate) fn has_balance(&self) -> bool {
        self.has_journal() || self.extension.entries.is_some()
    }

    /// Whether the record has no journal, and more than a debt to say about its money. Only
    /// `older/` can then read it. An earlier release has stored it, or it comes from a row.
    pub(crate) fn has_older_money(&self) -> bool {
        if self.has_journal() {
            return false;
        }
        let extension = &self.extension;
        extension.entries.is_some()
            || extension.decision.is_some()
            || extension.gap.is_some()
            || extension.kept_payments.is_some()
            || extension.row.is_some()
            || extension.sharing.is_some()
            || (self.submission.is_some() && extension.stated.is_none())
            || !self.charges.is_empty()
            || self
                .notes
                .as_ref()
                .is_some_and(|notes| !notes.struck.is_empty())
            || self.is_settled()
            || self.phase == Phase::Review(ReviewReason::WasCancelled)
            || self.has_withdrawn_attempt()
    }

    pub(crate) fn balance(&self) -> Balance {
        if self.has_journal() {
            return self.account().balance;
        }
        if self.has_older_money() {
            return self.balance_v4();
        }
        let mut balance = Balance::default();
        balance.owed = self.submission.as_ref().map_or(0, |debt| debt.amount.get());
        balance.due = balance.owed;
        balance
    }

    /// Returns the entries as clients see them, the oldest first.
    pub(crate) fn entry_views(&self) -> Vec<EntryView> {
        if self.has_older_money() {
            self.entry_views_v4()
        } else {
            self.account().entry_views()
        }
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        if self.has_journal() {
            self.account().book.cancellation.is_some()
        } else {
            self.has_older_money() && self.is_cancelled_v4()
        }
    }

    /// Whether the bank has taken money back, or an entry was struck.
    pub(crate) fn has_lost_money(&self) -> bool {
        if self.has_journal() {
            self.account().has_lost_money()
        } else {
            self.has_older_money() && self.has_lost_money_v4()
        }
    }

    /// Whether workers or an application may charge the invoice, now or after a retry.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Ready | Phase::Failed)
    }

    pub(crate) fn has_journal(&self) -> bool {
        self.extension.journal.is_some()
    }

    /// Whether the invoice has the one sum of an own invoice. Cheaper than the account.
    pub(crate) fn has_one_sum(&self) -> bool {
        let mut journal = self.extension.journal.iter().flatten();
        journal.any(|fact| matches!(fact.kind, FactKind::OneSum | FactKind::PlainSum))
    }

    /// Whether the invoice's next refund changes nothing of what it is owed.
    pub(crate) fn has_plain_sum(&self) -> bool {
        let mut journal = self.extension.journal.iter().flatten();
        journal.any(|fact| matches!(fact.kind, FactKind::PlainSum))
    }

    /// Returns the stored journal, or else the one with which the record would begin.
    pub(crate) fn journal(&self) -> Cow<'_, [Fact]> {
        match &self.extension.journal {
            Some(journal) => Cow::Borrowed(journal),
            None if self.has_older_money() => Cow::Owned(self.older_journal()),
            None => self.debt_fact().into_iter().collect(),
        }
    }

    /// Returns the first fact of a journal: the debt as it stands, if one is stated.
    fn debt_fact(&self) -> Option<Fact> {
        let amount = self.submission.as_ref()?.amount;
        Some(implied_fact(FactKind::Debt { amount }))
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
            .saturating_add(self.extension.forms.unwrap_or(0))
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
        if !self.has_balance()
            && self.charges.is_empty()
            && self.extension.early_return_at.is_none()
        {
            return Vec::new();
        }
        let mut listed = movements(
            &self.journal(),
            self.currency(),
            self.extension.slips_from,
            self.has_own_charges(),
        );
        if let Some((kept, heard_at)) = self
            .extension
            .early_news
            .as_deref()
            .zip(self.extension.early_return_at)
        {
            listed.extend(early_returns(kept, heard_at));
        }
        listed
    }

    /// Returns the changes of the row's other money, which [`Invoice::movements`] leaves out.
    pub(crate) fn other_money_changes(&self) -> Vec<OtherMoneyChange> {
        let journal = self.extension.journal.as_deref().unwrap_or_default();
        other_money_changes(journal, self.currency())
    }
}
