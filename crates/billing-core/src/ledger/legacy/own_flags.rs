//! Moves an own invoice to the one sum. Until then, a cancellation, an accepted sum and a waiting
//! version override its balance, as in release 7. This file gives it the waivers that they stood for.
//!
//! The upgrade converts the invoices in memory whose sums can differ. Any other one, also in the
//! archive, converts when its money or its total next changes.

use billing_account::{Account, Line, Question, Returned};

use super::Addition;
use crate::entry::EntryKind;
use crate::ids::InvoiceId;
use crate::journal::{Fact, FactKind, Origin};
use crate::ledger::Ledger;
use crate::ledger::attempt::invoices::store_submission;
use crate::ledger::money::status::{MoneyChangeCause, append_from, change_money, new_fact};
use crate::ledger::own_charge::waivers::waiver;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::own_charge::OwnDebt;

/// Converts the own invoices in memory whose sums can differ, in the order of their ids.
pub(crate) fn convert_own_invoices(ledger: &mut Ledger) {
    let mut ids: Vec<InvoiceId> = ledger
        .invoices
        .values()
        .filter(|invoice| invoice.has_own_charges() && !invoice.is_plain())
        .map(|invoice| invoice.id.clone())
        .collect();
    ids.sort_unstable();
    for id in ids {
        ledger.with_existing_invoice(&id, follow_one_sum);
    }
}

/// Converts the invoice if that is due, and brings its status in line.
fn follow_one_sum(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if is_to_convert(cx, invoice) {
        change_money(cx, invoice, MoneyChangeCause::Other, |_, _| {});
    }
}

/// Converts the invoice before a version with this debt is stored, unless that changes no debt.
pub(crate) fn convert_for_version(cx: &mut Context, invoice: &mut InvoiceHandle, debt: &OwnDebt) {
    if invoice.debt().as_ref() != Some(debt) || invoice.next_debt().is_some() {
        follow_one_sum(cx, invoice);
    }
}

fn is_to_convert(cx: &Context, invoice: &Invoice) -> bool {
    cx.has(Addition::OneSum)
        && invoice.has_own_charges()
        && invoice.submission.is_some()
        && !invoice.has_one_sum()
}

/// Converts the invoice if that is due. The caller must then decide its status.
pub(crate) fn adopt_one_sum(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if !is_to_convert(cx, invoice) {
        return;
    }
    let old = (!invoice.is_plain()).then(|| invoice.account());
    let marker = Fact {
        origin: Origin::Ledger,
        recorded_at: None,
        ..new_fact(cx, invoice, FactKind::OneSum)
    };
    invoice.change().open_journal().push(marker);
    let Some(old) = old else {
        return;
    };
    let is_cancelled = old.book.cancellation.is_some();
    if is_cancelled || old.book.accepted.is_some() {
        // A cancellation gave up any later total.
        if is_cancelled {
            count_waiting_total(cx, invoice);
        }
        // The waiver has no place among the earlier facts, so their refunds must not depend on it.
        if old.asked(Question::RefundPurpose).next().is_none() {
            // Gifts above the whole debt are what a later credit note has explained.
            let gifts = old
                .balance
                .refunded
                .saturating_sub(old.purposes.by_dates.total());
            let new = invoice.account();
            let returned = if gifts > old.sums.whole {
                &new.purposes.most
            } else {
                &old.purposes.by_dates
            };
            explain_refunds(cx, invoice, &old, returned);
        }
        let kept = invoice.change().extension.kept_before_return.take();
        let kept = kept.map_or(0, |kept| kept.min(old.sums.whole));
        let whole = invoice.account().sums.whole;
        let mut owed = old.balance.owed.max(kept);
        // Only a person keeps an excess.
        if old.book.accepted.is_none() {
            owed = owed.min(whole);
        }
        add_waiver(cx, invoice, whole.cast_signed() - owed.cast_signed());
    }
    let mut permitted = old.balance.due;
    let open = invoice.open_sum();
    if invoice.is_version_accepted() && count_waiting_total(cx, invoice) {
        // A person has billed or refunded the difference, so it changes no open sum.
        let new = invoice.account();
        explain_refunds(cx, invoice, &new, &new.purposes.most);
        add_waiver(cx, invoice, invoice.open_sum() - open);
        // After a return, that version has stopped all charges.
        permitted = 0;
    }
    if invoice.balance().due > permitted {
        let changed = FactKind::RulesChanged {
            due: permitted,
            to_refund: old.balance.to_refund,
        };
        append_from(cx, Origin::Ledger, invoice, changed);
    }
}

/// Stores what each refund of `account` has returned, unless an earlier answer still holds.
fn explain_refunds(cx: &Context, invoice: &mut InvoiceHandle, account: &Account, by: &Returned) {
    let purposes = &account.purposes;
    let lacks_answer = |line: &&Line| {
        line.explained.is_none() || purposes.least.by(line) != purposes.most.by(line)
    };
    for line in account.book.refunds().filter(lacks_answer) {
        let refund = line.id().clone();
        let returned = by.by(line);
        append_from(
            cx,
            Origin::Ledger,
            invoice,
            FactKind::RefundExplained { refund, returned },
        );
    }
}

/// Lets the total of a waiting version count, and returns whether there was one.
fn count_waiting_total(cx: &mut Context, invoice: &mut InvoiceHandle) -> bool {
    let Some((submit, recorded)) = invoice.next_total().zip(invoice.submission.clone()) else {
        return false;
    };
    invoice.change().pin_amounts(recorded.amount);
    let amount = submit.amount;
    append_from(cx, Origin::Ledger, invoice, FactKind::Debt { amount });
    store_submission(cx, invoice, &submit);
    if invoice
        .next_debt()
        .is_some_and(|next| next.customer == recorded.customer)
    {
        invoice.end_next_debt();
    }
    true
}

/// Adds the waiver for a decision of release 7. That of a cancellation has its date, and is undone
/// with it.
fn add_waiver(cx: &Context, invoice: &mut InvoiceHandle, amount: i64) {
    let account = invoice.account();
    let kept = account.received().next().filter(|_| amount < 0);
    let mut fact = new_fact(
        cx,
        invoice,
        waiver(&account, amount, kept.map(|line| line.id())),
    );
    fact.origin = Origin::EarlierRelease;
    if let Some(cancellation) = account.book.cancellation {
        fact.origin = Origin::Ledger;
        fact.recorded_at = cancellation.at;
    } else if amount == 0 {
        return;
    }
    invoice.change().open_journal().push(fact);
}

impl Invoice {
    fn open_sum(&self) -> i64 {
        self.account().sums.own.map_or(0, |own| own.open)
    }

    /// Whether the invoice has no question, no waiting version, and no fact that the rules of release 7
    /// read in another way.
    fn is_plain(&self) -> bool {
        let is_read_alike = |fact: &Fact| match &fact.kind {
            FactKind::Cancelled { .. } | FactKind::Accepted { .. } => false,
            FactKind::Entry(posting) => !matches!(posting.kind, EntryKind::Refund { .. }),
            _ => true,
        };
        !matches!(self.phase, Phase::Review(_))
            && self.next_debt().is_none()
            && self.extension.journal.iter().flatten().all(is_read_alike)
    }
}
