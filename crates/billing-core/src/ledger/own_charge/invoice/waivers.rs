//! A person's decisions about the sum of an own invoice: to give money up, to keep an excess, and
//! to make money due again. Each is a waiver with an amount. See docs/internals/own-sum.md.

use billing_account::{Account, Line, Question};
use billing_types::{
    AmountMinor, Evidence, Fact, FactKind, Money, Reference, Rejection, Reply, RequeueInvoice,
    invalid,
};

use crate::ledger::money::{
    MoneyChangeCause, append_fact, append_facts, change_money, check_room, new_fact,
    requeue_invoice, waiver,
};
use crate::ledger::own_charge::no_charge::await_next_call;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Gives up the open sum of a PAID or CANCELLED invoice, and refuses another amount. A repeat
/// changes nothing.
pub(crate) fn give_up(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    amount: AmountMinor,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let open = account.sums.uncollected();
    let newest = account.book.standing_waivers().last();
    let is_repeat = newest.is_some_and(|line| line.waiver.amount == amount.get().cast_signed())
        || given_up_last(invoice, &account) == amount.get();
    if open == 0 && is_repeat {
        return invoice.status_reply();
    }
    if open == 0 || !invoice.is_settled() {
        let bound = "that of a paid or cancelled own invoice with an open sum";
        return Err(invalid("invoice_id", bound));
    }
    if amount.get() != open {
        return Err(invalid("amount_minor", format!("{open}, which is open")));
    }
    give_up_open_sum(cx, invoice)?;
    invoice.status_reply()
}

/// Gives up the open sum of a PAID or CANCELLED invoice. Changes nothing without one.
pub(crate) fn give_up_open_sum(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
) -> Result<(), Rejection> {
    let account = invoice.account();
    let open = account.sums.uncollected();
    if open == 0 || !invoice.is_settled() {
        return Ok(());
    }
    check_room(invoice)?;
    let facts = facts_that_give_up(invoice, &account, &account, open);
    audit_waiver(cx, invoice, open, None);
    append_facts(cx, invoice, MoneyChangeCause::Other, facts).map(drop)
}

/// Returns the facts that give `amount` up. The unexplained refunds of `before` become goodwill
/// first, and the rest is a waiver in the account `after`.
fn facts_that_give_up(
    invoice: &Invoice,
    before: &Account,
    after: &Account,
    amount: u64,
) -> Vec<FactKind> {
    let mut rest = amount;
    let mut facts = Vec::new();
    for (line, part) in before.unexplained_refunds(&invoice.journal()) {
        let gift = part.min(rest);
        rest -= gift;
        let refund = line.id().clone();
        let returned = line.amount - line.goodwill() - gift;
        facts.push(FactKind::RefundExplained { refund, returned });
    }
    if rest > 0 {
        facts.push(waiver(after, rest.cast_signed(), None));
    }
    facts
}

/// Returns how much the newest command has given up, if that has made a refund goodwill.
fn given_up_last(invoice: &Invoice, account: &Account) -> u64 {
    let journal = invoice.journal();
    let newest = journal.last().and_then(Fact::recorded_at);
    let amount = |fact: &Fact| match &fact.kind {
        FactKind::RefundExplained { refund, .. } => account.book.line(refund).map(Line::goodwill),
        FactKind::Waived(waiver) => u64::try_from(waiver.amount).ok(),
        _ => None,
    };
    let facts = journal
        .iter()
        .enumerate()
        .rev()
        .take_while(|(position, fact)| {
            account.book.is_plain(*position) && fact.recorded_at == newest
        });
    facts.map_while(|(_, fact)| amount(fact)).sum()
}

/// Makes `amount` due on a PAID or CANCELLED invoice. Whatever else a requeue would make due is
/// given up. A repeat changes nothing.
///
/// For example, an invoice of 80 is cancelled with 61 paid, and a bank returns the 61. Reopening it
/// for 61 leaves the other 19 given up.
pub(crate) fn reopen(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    amount: AmountMinor,
    reason: Option<Evidence>,
) -> Result<Reply, Rejection> {
    if invoice.has_own_charges() && invoice.is_open() && invoice.balance().due == amount.get() {
        return invoice.status_reply();
    }
    if !invoice.has_own_charges() || !invoice.is_settled() {
        let bound = "that of a paid or cancelled invoice which its application charges itself";
        return Err(invalid("invoice_id", bound));
    }
    let reopened = invoice.account_after([new_fact(cx, invoice, FactKind::Requeued)]);
    let most = reopened.balance.due;
    let Some(rest) = most.checked_sub(amount.get()) else {
        let bound = format!("at most {most}, which is unpaid");
        return Err(invalid("amount_minor", bound));
    };
    let facts = facts_that_give_up(invoice, &invoice.account(), &reopened, rest);
    let id = invoice.id.clone();
    requeue_invoice(
        cx,
        invoice,
        &RequeueInvoice {
            invoice: id,
            reason,
        },
    )?;
    if rest > 0 {
        audit_waiver(cx, invoice, rest, None);
        append_facts(cx, invoice, MoneyChangeCause::Other, facts)?;
    }
    await_next_call(cx, invoice);
    invoice.status_reply()
}

/// Keeps the money of this payment that is too much, and refuses another amount. A repeat changes
/// nothing.
pub(crate) fn keep_excess(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    payment: &Reference,
    amount: AmountMinor,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let mut receipts = account.received().filter(|_| account.book.has_one_sum);
    let id = invoice.recorded_id_of(payment).unwrap_or(payment).clone();
    let Some(line) = receipts.find(|line| *line.id() == id) else {
        let bound = "that of a payment of an invoice which its application charges itself";
        return Err(invalid("entry_id", bound));
    };
    let is_asked = account.question_about(&id).is_none()
        && (!account.questions.is_empty() || invoice.share_question().is_some());
    if is_asked || invoice.unresolved_attempt().is_some() {
        let bound = "that of an invoice without another question: answer that first";
        return Err(invalid("invoice_id", bound));
    }
    let excess = may_keep(&account, line);
    let is_repeat = account
        .book
        .standing_waivers()
        .last()
        .is_some_and(|line| line.waiver.kept.as_ref() == Some(&id));
    if is_repeat && (excess == 0 || !cx.act.is_deliberate()) {
        return invoice.status_reply();
    }
    if excess == 0 {
        let bound = "that of a payment whose excess can be kept now: `billingctl invoice explain` shows the next step";
        return Err(invalid("entry_id", bound));
    }
    if amount.get() != excess {
        return Err(invalid(
            "amount_minor",
            format!("{excess}, which can be kept of {id}"),
        ));
    }
    check_room(invoice)?;
    keep(cx, invoice, &account, &id, amount.get());
    invoice.status_reply()
}

pub(super) fn keep(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    payment: &Reference,
    amount: u64,
) {
    // A hidden part of the waivers would otherwise replace the money that the merchant keeps.
    let shown = account.sums.own.map_or(0, |own| own.given_up);
    let hidden = (account.waived() - shown).max(0);
    waive(
        cx,
        invoice,
        account,
        -amount.cast_signed() - hidden,
        Some(payment),
    );
}

/// Records and audits a person's waiver.
pub(super) fn waive(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    amount: i64,
    kept: Option<&Reference>,
) {
    audit_waiver(cx, invoice, amount.unsigned_abs(), kept);
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        append_fact(cx, invoice, waiver(account, amount, kept));
    });
}

fn audit_waiver(cx: &mut Context, invoice: &Invoice, amount: u64, kept: Option<&Reference>) {
    if let Some(currency) = invoice.currency() {
        let money = Money::new(amount, currency);
        let words = match kept {
            Some(payment) => format!("a person has kept {money} of {payment}"),
            None => format!("a person has given up {money}"),
        };
        cx.audit_decision(&invoice.id, &words);
    }
}

/// Returns how much of the excess a person may keep with this payment. One payment too many must be
/// refunded or struck, so that is 0 for several payments, unless the excess was once owed.
pub(super) fn may_keep(account: &Account, payment: &Line) -> u64 {
    let excess = account.balance.to_refund;
    let given_up = account
        .sums
        .own
        .map_or(0, |own| own.given_up.max(0).unsigned_abs());
    let may_keep_all =
        excess <= given_up || account.received().count() == 1 || account.is_above_lower_total();
    match account.question_about(payment.id()) {
        Some(Question::PaidBeforeCancellation) => excess.min(given_up).min(payment.left()),
        None if may_keep_all => excess,
        Some(_) | None => 0,
    }
}

/// Whether a person has made the invoice due after it was paid or cancelled, also by an undo.
pub(super) fn was_reopened(invoice: &Invoice) -> bool {
    let mut journal = invoice.extension.journal.iter().flatten();
    let was_cancelled = journal.any(|fact| matches!(fact.kind, FactKind::Cancelled { .. }));
    let was_requeued = invoice.has_one_sum() && !invoice.account().book.reopened_at.is_empty();
    (was_cancelled || was_requeued) && !invoice.is_cancelled()
}
