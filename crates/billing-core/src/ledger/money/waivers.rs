//! Builds the waivers of an own invoice, and records what its cancellation gives up. See
//! docs/internals/own-sum.md.

use std::sync::Arc;

use billing_account::{Account, Line, Returned};
use billing_types::journal::Waiver;
use billing_types::{Fact, FactKind, Origin, Reference};

use super::journal::{append_by_ledger, new_fact, open_journal};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Records what the invoice's cancellation gives up: all that is open.
pub(super) fn give_up_with_cancellation(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if !cx.act.may_be_repeat
        && let Some(account) = account_lacking_waiver(invoice)
    {
        // While a refund is in question, the merchant gives up only the least open sum.
        let unclear = account.purposes.most.total() - account.purposes.least.total();
        let unexplained = account.unexplained_refunds(&invoice.journal());
        let unexplained: u64 = unexplained.iter().map(|(_, part)| part).sum();
        let open = account.sums.uncollected() + account.balance.gap;
        // An open sum is given up whether or not its refund was a gift.
        let unclear = if unexplained <= open {
            unclear.saturating_sub(unexplained)
        } else {
            unclear.max(unexplained)
        };
        let amount = open.saturating_sub(unclear).cast_signed();
        append_by_ledger(cx, invoice, waiver(&account, amount, None));
    }
}

/// Returns the open sum of a closed invoice if each unexplained refund was a gift.
pub(super) fn least_open(invoice: &Invoice, account: &Account) -> u64 {
    let open = account.sums.uncollected();
    if open == 0 {
        return 0;
    }
    let unexplained = account.unexplained_refunds(&invoice.journal());
    open.saturating_sub(unexplained.iter().map(|(_, part)| part).sum())
}

pub(crate) fn waiver(account: &Account, amount: i64, kept: Option<&Reference>) -> FactKind {
    FactKind::Waived(Box::new(Waiver {
        amount,
        kept: kept.cloned(),
        is_of_cancellation: account.book.cancellation.is_some(),
    }))
}

/// Returns the account if the invoice is cancelled, and no waiver says what that gives up.
fn account_lacking_waiver(invoice: &Invoice) -> Option<Arc<Account>> {
    // Each payment comes here, so the ledger builds no account for an invoice without such a fact.
    let cancels = |fact: &Fact| {
        matches!(
            fact.kind,
            FactKind::Cancelled { .. } | FactKind::VoidRowDecided(_)
        )
    };
    if !invoice.has_one_sum() || !invoice.journal().iter().any(cancels) {
        return None;
    }
    let account = invoice.account();
    let book = &account.book;
    let has_waiver = book
        .standing_waivers()
        .any(|line| line.waiver.is_of_cancellation);
    (book.cancellation.is_some() && !has_waiver).then_some(account)
}

/// Whether the cancellation may be a late repeat, which an operator's cancellation confirms.
pub(super) fn asks_about_cancellation(invoice: &Invoice) -> bool {
    account_lacking_waiver(invoice).is_some_and(|account| account.sums.uncollected() > 0)
}

/// Stores what each refund of `account` has returned, unless an earlier answer still holds.
pub(super) fn explain_refunds(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    by: &Returned,
) {
    let purposes = &account.purposes;
    let lacks_answer = |line: &&Line| {
        line.explained.is_none() || purposes.least.by(line) != purposes.most.by(line)
    };
    for line in account.book.refunds().filter(lacks_answer) {
        let refund = line.id().clone();
        let returned = by.by(line);
        append_by_ledger(cx, invoice, FactKind::RefundExplained { refund, returned });
    }
}

/// Adds the waiver for a decision from before the one sum. That of a cancellation has its date, and
/// is undone with it.
pub(super) fn add_waiver(cx: &Context, invoice: &mut InvoiceHandle, amount: i64) {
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
    open_journal(invoice.change()).push(fact);
}
