//! The questions about money that the shared rules and the readers ask of any record. One with a
//! journal answers by today's rules, and one without by those of release 4.

use super::release_4::next_step::next_step_v4;
use super::release_4::rebalance;
use super::release_4::rebalance::decide_by_balance_v4;
use crate::debt::{InvoiceNextStep, StopReason};
use crate::entry::{Balance, EntryView};
use crate::journal_view::JournalView;
use crate::ledger::Ledger;
use crate::ledger::money::status::{MoneyChangeCause, decide_status};
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Invoice;
use crate::release::JOURNAL;

/// The parts of an invoice's view that follow from its money.
pub(crate) struct MoneyView {
    pub balance: Balance,
    pub entries: Vec<EntryView>,
    pub is_cancelled: bool,
    pub stop_reason: Option<StopReason>,
    pub next_step: Option<InvoiceNextStep>,
    pub journal: Option<JournalView>,
}

impl Invoice {
    /// Whether the invoice's balance decides its status. Until then its attempts do.
    pub(crate) fn has_balance(&self) -> bool {
        self.has_journal() || self.has_entries_v4()
    }

    pub(crate) fn balance(&self) -> Balance {
        if self.has_journal() {
            self.account().balance
        } else {
            self.balance_v4()
        }
    }

    /// Returns the entries as clients see them, the oldest first.
    pub(crate) fn entry_views(&self) -> Vec<EntryView> {
        if self.has_journal() {
            self.account().entry_views()
        } else {
            self.entry_views_v4()
        }
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        if self.has_journal() {
            self.account().book.cancellation.is_some()
        } else {
            self.is_cancelled_v4()
        }
    }

    /// Whether the bank has taken money back, or an entry was struck.
    pub(crate) fn has_lost_money(&self) -> bool {
        if self.has_journal() {
            self.account().has_lost_money()
        } else {
            self.has_lost_money_v4()
        }
    }

    /// Whether an operator must decide about the money of this invoice.
    pub(crate) fn needs_review(&self) -> bool {
        if self.has_journal() {
            self.review_reason(&self.account()).is_some()
        } else {
            self.review_reason_v4(&self.balance_v4()).is_some()
        }
    }
}

/// Sets the status of an invoice with a balance, after its attempt has ended.
pub(crate) fn decide_by_balance(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if invoice.has_journal() {
        decide_status(cx, invoice, &invoice.account(), MoneyChangeCause::Other);
    } else {
        decide_by_balance_v4(cx, invoice, rebalance::MoneyChangeCause::Other);
    }
}

/// Returns the next step of [`money_view`].
pub(crate) fn next_step_for_readers(ledger: &Ledger, invoice: &Invoice) -> Option<InvoiceNextStep> {
    if invoice.has_journal() {
        ledger.shown_step(invoice, &invoice.account())
    } else {
        next_step_v4(ledger, invoice)
    }
}

/// A record without a journal keeps its sums. Once the upgrade is finished, it also shows what
/// an operator can undo or correct.
pub(crate) fn money_view(ledger: &Ledger, invoice: &Invoice) -> MoneyView {
    let account = (ledger.cx.release >= JOURNAL).then(|| invoice.account());
    let journal = account
        .as_ref()
        .map(|account| ledger.journal_view(invoice, account));
    match account {
        Some(account) if invoice.has_journal() => MoneyView {
            balance: ledger.shown_balance(invoice, &account),
            entries: account.entry_views(),
            is_cancelled: account.book.cancellation.is_some() || account.is_void(),
            stop_reason: account
                .shown_stop_reason()
                .or(invoice.extension.stop_reason),
            next_step: ledger.shown_step(invoice, &account),
            journal,
        },
        _ => {
            let mut entries = invoice.entry_views_v4();
            let converted = account.iter().flat_map(|account| account.entry_views());
            for (entry, converted) in entries.iter_mut().zip(converted) {
                entry.void = converted.void;
                entry.is_typed = converted.is_typed;
            }
            MoneyView {
                balance: invoice.balance_v4(),
                entries,
                is_cancelled: invoice.is_cancelled_v4(),
                stop_reason: invoice.stop_reason_v4(),
                next_step: next_step_v4(ledger, invoice),
                journal,
            }
        }
    }
}
