//! Gives an invoice that becomes an own one with one sum the waivers that its earlier facts stood for.
//! Until then, a cancellation, an accepted sum and a waiting version override its balance, as in
//! release 7.

use billing_account::{Account, Line, Returned};

use crate::journal::{FactKind, Origin};
use crate::ledger::attempt::invoices::store_submission;
use crate::ledger::attempt::payments::pin_amounts;
use crate::ledger::money::journal::{append_from, new_fact, open_journal};
use crate::ledger::money::waivers::waiver;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Invoice;

/// Stores what each refund of `account` has returned, unless an earlier answer still holds.
pub(crate) fn explain_refunds(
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
        append_from(
            cx,
            Origin::Ledger,
            invoice,
            FactKind::RefundExplained { refund, returned },
        );
    }
}

/// Lets the total of a waiting version count, and returns whether there was one.
pub(crate) fn count_waiting_total(cx: &mut Context, invoice: &mut InvoiceHandle) -> bool {
    let Some((submit, recorded)) = invoice.next_total().zip(invoice.submission.clone()) else {
        return false;
    };
    pin_amounts(invoice.change(), recorded.amount);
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
pub(crate) fn add_waiver(cx: &Context, invoice: &mut InvoiceHandle, amount: i64) {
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

pub(crate) fn open_sum(invoice: &Invoice) -> i64 {
    invoice.account().sums.own.map_or(0, |own| own.open)
}
