//! Compares the customer of another program's payment with the invoice's payer. A payment by
//! another customer is in the journal, but counts only once an operator says so.
//!
//! For example, two shops share a provider account, and both have an order 1041. Ben's 30 for the
//! other shop must not lower Ana's 80. But Ben may also be her employer, so only a person knows.

use billing_account::{Account, Line};
use billing_types::{
    AuditEvent, Evidence, Fact, FactKind, FencingToken, Origin, PayingCustomer,
    RecordCustomerPayment, Reference,
};

use super::journal::{append_from, audit_entry, note_money_in};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Lets each payment in question count if other facts answer the question: the debt names its
/// customer now, or the merchant has assigned the payment to this invoice. `change_money` calls
/// it after each change.
pub(super) fn answer_payer_questions(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if !has_other_customer(invoice) {
        return;
    }
    let account = invoice.account();
    for line in account.book.asked_payments() {
        let Some(customer) = line.paid_by.as_ref().map(|known| &known.customer) else {
            continue;
        };
        let payment = line.id().clone();
        let answer = if has_payer(invoice, customer) {
            paid_by(&payment, customer, true)
        } else if is_assigned_by_merchant(invoice, &account, line) {
            FactKind::OtherCustomerAccepted { payment }
        } else {
            if counts_payment(invoice, &payment) {
                let why = format!("customer {} has made it", customer.provider_id);
                cx.evidence = Evidence::new(&why).ok();
            }
            continue;
        };
        count_payment(cx, Origin::Ledger, invoice, line, answer);
    }
}

/// Appends the answer by which a payment in question counts. Audits the payment as a new one,
/// unless it has counted until this command.
pub(crate) fn count_payment(
    cx: &mut Context,
    origin: Origin,
    invoice: &mut InvoiceHandle,
    payment: &Line,
    answer: FactKind,
) {
    append_from(cx, origin, invoice, answer);
    if counts_payment(invoice, payment.id()) {
        return;
    }
    let what = AuditEvent::Charged {
        reference: payment.id().clone(),
    };
    let number = payment.posting.number;
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, number);
    audit_entry(cx, invoice, &payment.posting);
    note_money_in(cx, invoice, payment.id());
}

pub(crate) fn paid_by(payment: &Reference, customer: &PayingCustomer, is_payer: bool) -> FactKind {
    FactKind::PaidBy {
        payment: payment.clone(),
        customer: Box::new(customer.clone()),
        is_payer,
    }
}

/// Whether an operator must say if a payment by another customer counts.
pub(super) fn asks_about_payer(invoice: &Invoice) -> bool {
    has_other_customer(invoice) && invoice.account().book.asked_payments().next().is_some()
}

/// Whether a payment has ever been by another customer. Cheaper than the account.
fn has_other_customer(invoice: &Invoice) -> bool {
    let is_by_other =
        |fact: &Fact| matches!(fact.kind, FactKind::PaidBy { is_payer, .. } if !is_payer);
    invoice.extension.journal.iter().flatten().any(is_by_other)
}

/// Whether the debt names this customer, or an earlier version of it has.
pub(crate) fn has_payer(invoice: &Invoice, customer: &PayingCustomer) -> bool {
    let present = invoice.submission.iter().map(|debt| &debt.customer);
    let former = invoice.extension.former_payers.iter().flatten();
    present
        .chain(former.map(|payer| &payer.customer))
        .any(|id| *id == customer.provider_id || Some(id) == customer.known_as.as_ref())
}

/// Whether the debt is stated for another customer than the payment's, and the ledger has not
/// heard of that payment.
pub(crate) fn is_new_of_other_customer(invoice: &Invoice, report: &RecordCustomerPayment) -> bool {
    let id = &report.money.record.id;
    let book = &invoice.account().book;
    let is_known = book.line(id).is_some() || book.is_void(id) || invoice.is_object(id);
    invoice.submission.is_some() && !has_payer(invoice, &report.paid_by) && !is_known
}

/// Whether the invoice's row lists the payment, or an operator has recorded or split it. False
/// once an operator has undone an acceptance, because the row may list it only as a result.
fn is_assigned_by_merchant(invoice: &Invoice, account: &Account, payment: &Line) -> bool {
    let accepted = FactKind::OtherCustomerAccepted {
        payment: payment.id().clone(),
    };
    let is_assigned =
        account.is_listed(payment.id()) || payment.origin == Origin::Operator || payment.moved > 0;
    is_assigned && invoice.journal().iter().all(|fact| fact.kind != accepted)
}

/// Whether the payment has counted before the current change of money.
fn counts_payment(invoice: &Invoice, id: &Reference) -> bool {
    invoice.charges.iter().any(|charge| charge.reference == *id)
}
