//! Records another program's payment with its customer. `money/payers.rs` decides if it counts.

use billing_account::Line;
use billing_types::{
    AuditEvent, Doubt, EntryKind, FactKind, Origin, RecordCustomerPayment, RecordEntry, Rejection,
    Reply,
};

use crate::ledger::money::{
    MoneyChangeCause, append_fact, change_money, check_entry_limit, count_payment,
    doubt_after_lowering, has_payer, paid_by, posting_of,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Records a new payment by another customer, so that it never counts before the answer.
pub(crate) fn record_void_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &RecordCustomerPayment,
) -> Result<Reply, Rejection> {
    let record = &report.money.record;
    let account = invoice.account();
    check_entry_limit(invoice, &account)?;
    let mut payment = posting_of(cx, record);
    // The doubt becomes a question once the payment counts.
    let doubt = if has_other_currency_than(invoice, record) {
        Some(Doubt::OtherSum)
    } else {
        doubt_after_lowering(invoice, &account, &payment)
    };
    let number = invoice.next_number()?;
    payment.number = Some(number);
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        invoice.change().slot.use_up_number(number);
        append_other_customer(cx, invoice, report);
        append_fact(cx, invoice, FactKind::Entry(Box::new(payment)));
        if let Some(doubt) = doubt {
            let entry = record.id.clone();
            append_fact(cx, invoice, FactKind::Doubted { entry, doubt });
        }
    });
    invoice.status_reply()
}

/// Stores the customer of a recorded payment, once. A later report can only show that the
/// customer of a payment in question is the payer after all.
pub(crate) fn note_customer(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &RecordCustomerPayment,
) -> Result<Reply, Rejection> {
    let id = &report.money.record.id;
    let account = invoice.account();
    let is_outside = |line: &&Line| *line.kind() == EntryKind::Payment && !line.posting.own;
    let Some(line) = account.book.line(id).filter(is_outside) else {
        return invoice.status_reply();
    };
    let is_payer = has_payer(invoice, &report.paid_by);
    let fact = paid_by(id, &report.paid_by, is_payer);
    if line.is_payer_asked && is_payer {
        change_money(cx, invoice, MoneyChangeCause::Payment, |cx, invoice| {
            count_payment(cx, Origin::Program, invoice, line, fact);
        });
    } else if line.paid_by.is_none() && line.counts {
        if invoice.submission.is_some() && !is_payer {
            change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
                append_other_customer(cx, invoice, report);
            });
        } else if invoice.has_journal() && (is_payer || invoice.awaits_debt()) {
            append_fact(cx, invoice, fact);
        }
    }
    invoice.status_reply()
}

fn append_other_customer(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &RecordCustomerPayment,
) {
    let id = &report.money.record.id;
    append_fact(cx, invoice, paid_by(id, &report.paid_by, false));
    let what = AuditEvent::OtherCustomerPaid {
        payment: id.clone(),
        customer: report.paid_by.provider_id.clone(),
    };
    cx.audit_invoice(&invoice.id, what);
}

fn has_other_currency_than(invoice: &Invoice, record: &RecordEntry) -> bool {
    record.currency.is_some() && record.currency != invoice.currency()
}
