//! Compares the customer of another program's payment with the invoice's payer. A payment by
//! another customer is in the journal, but counts only once an operator says so.
//!
//! For example, two shops share a provider account, and both have an order 1041. Ben's 30 for the
//! other shop must not lower Ana's 80. But Ben may also be her employer, so only a person knows.

use billing_account::{Account, Line};

use super::entries::{audit_entry, posting_of};
use super::status::{MoneyChangeCause, append_fact, append_from, change_money};
use crate::audit::AuditEvent;
use crate::command::{RecordCustomerPayment, RecordEntry, StrikePayment};
use crate::entry::{EntryKind, PayingCustomer};
use crate::ids::{Evidence, FencingToken, Reference};
use crate::journal::{Doubt, Fact, FactKind, Origin};
use crate::ledger::Ledger;
use crate::ledger::attempt::payments::check_entry;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Invoice;
use crate::ledger::sharing::candidates::note_money_in;
use crate::limits::LISTED_INVOICES_MAX;
use crate::rejection::{Rejection, invalid};
use crate::reply::Reply;

impl Ledger {
    /// Records a payment with its customer. For an id without a debt it waits, and the statement of
    /// the debt decides. Also compares a payment that an earlier report has left without a
    /// customer.
    pub(crate) fn record_customer_payment(
        &mut self,
        report: &RecordCustomerPayment,
    ) -> Result<Reply, Rejection> {
        let mut money = report.money.clone();
        money.awaited.get_or_insert_default();
        let record = &money.record;
        let others = &money.other_invoices;
        if record.kind != EntryKind::Payment || record.key.is_some() || record.amount.is_none() {
            let bound = "set only for a payment with an amount and without an idempotency key";
            return Err(invalid("paid_by", bound));
        }
        if others.len() > LISTED_INVOICES_MAX {
            return Err(invalid("other_invoice_ids", "at most 16 ids"));
        }
        check_entry(&self.cx, self.invoice(&record.invoice), record)?;
        // The invoice that has the payment has compared its customer.
        if others.iter().any(|id| self.offer(id, &record.id).is_some()) {
            return self.record_money(&money);
        }
        let id = &record.invoice;
        let invoice = self.invoice(id);
        if invoice.is_some_and(|invoice| invoice.is_new_of_other_customer(report)) {
            self.on_invoice(id, report, record_void_payment)?;
        }
        // For a void payment this is a repeat, which adds its dispute and the listed invoices.
        self.record_money(&money)?;
        self.on_invoice(id, report, note_customer)
    }
}

/// Records a new payment by another customer, so that it never counts before the answer.
fn record_void_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &RecordCustomerPayment,
) -> Result<Reply, Rejection> {
    let record = &report.money.record;
    let account = invoice.account();
    invoice.check_entry_limit(&account)?;
    let mut payment = posting_of(cx, record);
    // The doubt becomes a question once the payment counts.
    let doubt = if invoice.has_other_currency_than(record) {
        Some(Doubt::OtherSum)
    } else {
        invoice.doubt_after_lowering(&account, &payment)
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
fn note_customer(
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
    let is_payer = invoice.has_payer(&report.paid_by);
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
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
}

/// Lets each payment in question count if other facts answer the question: the debt names its
/// customer now, or the merchant has assigned the payment to this invoice. `change_money` calls
/// it after each change.
pub(super) fn answer_payer_questions(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if !invoice.has_other_customer() {
        return;
    }
    let account = invoice.account();
    for line in account.book.asked_payments() {
        let Some(customer) = line.paid_by.as_ref().map(|known| &known.customer) else {
            continue;
        };
        let payment = line.id().clone();
        let answer = if invoice.has_payer(customer) {
            paid_by(&payment, customer, true)
        } else if invoice.is_assigned_by_merchant(&account, line) {
            FactKind::OtherCustomerAccepted { payment }
        } else {
            if invoice.counts_payment(&payment) {
                let why = format!("customer {} has made it", customer.provider_id);
                cx.evidence = Evidence::new(&why).ok();
            }
            continue;
        };
        count_payment(cx, Origin::Ledger, invoice, line, answer);
    }
}

/// Records an operator's word that another customer's payment is for this invoice. It then
/// counts with its own amount, so 30 leave 50 of 80 due. Refused after its strike.
pub(super) fn accept_other_customer(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    line: &Line,
) -> Result<(), Rejection> {
    if !line.is_payer_asked {
        let bound = "that of a payment which is not struck: undo its strike";
        return Err(invalid("reference", bound));
    }
    invoice.check_room()?;
    change_money(cx, invoice, MoneyChangeCause::Payment, |cx, invoice| {
        let payment = line.id().clone();
        let accepted = FactKind::OtherCustomerAccepted { payment };
        count_payment(cx, Origin::Operator, invoice, line, accepted);
    });
    Ok(())
}

/// Records an operator's word that the payment in question is not for this invoice. Unlike any
/// other strike it is no loss, so the invoice goes on as before the question.
pub(super) fn disown_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    strike: &StrikePayment,
) -> Result<(), Rejection> {
    invoice.check_room()?;
    change_money(cx, invoice, MoneyChangeCause::Other, |cx, invoice| {
        let entry = strike.reference.clone();
        append_fact(cx, invoice, FactKind::Struck { entry });
        let what = AuditEvent::PaymentDisowned {
            payment: strike.reference.clone(),
            evidence: strike.evidence.clone(),
        };
        cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
    });
    Ok(())
}

/// Appends the answer by which a payment in question counts. Audits the payment as a new one,
/// unless it has counted until this command.
fn count_payment(
    cx: &mut Context,
    origin: Origin,
    invoice: &mut InvoiceHandle,
    payment: &Line,
    answer: FactKind,
) {
    append_from(cx, origin, invoice, answer);
    if invoice.counts_payment(payment.id()) {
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

fn paid_by(payment: &Reference, customer: &PayingCustomer, is_payer: bool) -> FactKind {
    FactKind::PaidBy {
        payment: payment.clone(),
        customer: Box::new(customer.clone()),
        is_payer,
    }
}

impl Invoice {
    /// Whether an operator must say if a payment by another customer counts.
    pub(super) fn asks_about_payer(&self) -> bool {
        self.has_other_customer() && self.account().book.asked_payments().next().is_some()
    }

    /// Whether a payment has ever been by another customer. Cheaper than the account.
    fn has_other_customer(&self) -> bool {
        let is_by_other =
            |fact: &Fact| matches!(fact.kind, FactKind::PaidBy { is_payer, .. } if !is_payer);
        self.extension.journal.iter().flatten().any(is_by_other)
    }

    /// Whether the debt names this customer, or an earlier version of it has.
    fn has_payer(&self, customer: &PayingCustomer) -> bool {
        let present = self.submission.iter().map(|debt| &debt.customer);
        let former = self.extension.former_payers.iter().flatten();
        present
            .chain(former.map(|payer| &payer.customer))
            .any(|id| *id == customer.provider_id || Some(id) == customer.known_as.as_ref())
    }

    /// Whether the debt is stated for another customer than the payment's, and the ledger has not
    /// heard of that payment.
    fn is_new_of_other_customer(&self, report: &RecordCustomerPayment) -> bool {
        let id = &report.money.record.id;
        let book = &self.account().book;
        let is_known = book.line(id).is_some() || book.is_void(id) || self.is_object(id);
        self.submission.is_some() && !self.has_payer(&report.paid_by) && !is_known
    }

    /// Whether the invoice's row lists the payment, or an operator has recorded or split it. False
    /// once an operator has undone an acceptance, because the row may list it only as a result.
    fn is_assigned_by_merchant(&self, account: &Account, payment: &Line) -> bool {
        let accepted = FactKind::OtherCustomerAccepted {
            payment: payment.id().clone(),
        };
        let is_assigned = account.is_listed(payment.id())
            || payment.origin == Origin::Operator
            || payment.moved > 0;
        is_assigned && self.journal().iter().all(|fact| fact.kind != accepted)
    }

    /// Whether the payment has counted before the current change of money.
    fn counts_payment(&self, id: &Reference) -> bool {
        self.charges.iter().any(|charge| charge.reference == *id)
    }

    fn has_other_currency_than(&self, record: &RecordEntry) -> bool {
        record.currency.is_some() && record.currency != self.currency()
    }
}
