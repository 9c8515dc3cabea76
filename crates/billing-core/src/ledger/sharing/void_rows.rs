//! Asks about the money of a void row before another row of its customer is charged.
//!
//! Accounting programs correct a paid invoice by voiding it, and issuing a *copy* under a new
//! number. Charging the copy would take 160 for 80. The ledger cannot tell a copy from a new debt,
//! so each row that a worker is about to charge waits in REVIEW. One answer about the void row ends
//! all these waits. Until then the void row keeps its status, and has no sum to refund.

use billing_account::Account;
use billing_types::limits::ENTRIES_MAX;
use billing_types::row_question::AwaitedVoidRow;
use billing_types::{
    AuditEvent, Bound, CustomerId, Detail, FactKind, InvoiceId, Reference, Rejection, Reply,
    ReportVoidRow, VoidRowAnswer, invalid, rule,
};

use super::candidates::stop_awaiting;
use crate::ledger::Ledger;
use crate::ledger::attempt::check_not_charged;
use crate::ledger::money::{
    MoneyChangeCause, append_by_ledger, append_fact, change_money, check_room, takes_totals,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, UNCHANGED};
use crate::ledger::worker::check_source;

/// A payment, and how much of it another invoice gets in all.
type MovedPart = (Reference, u64);

impl Ledger {
    /// Stops the copy if the void row has money about which no operator has decided, and then
    /// replies `Corrected`. Refuses invoices that are not rows of one customer.
    ///
    /// While the void row's attempt is unresolved, the ledger only notes the copy, so that it
    /// advises no refund if that payment succeeds. The worker postpones the copy meanwhile.
    pub(crate) fn report_void_row(&mut self, report: &ReportVoidRow) -> Result<Reply, Rejection> {
        let void = self.known_invoice(&report.void)?;
        let copy = self.known_invoice(&report.copy)?;
        check_source(copy, &report.source)?;
        let customer = customer_of_row(void);
        if void.id == copy.id || customer.is_none() || customer != customer_of_row(copy) {
            let bound = "that of another row of the same customer";
            return Err(invalid("void_invoice_id", bound));
        }
        let account = void.account();
        let is_running = void.unresolved_attempt().is_some();
        // An operator has said how much of a split payment is for the copy.
        let has_undecided_money = account
            .book
            .payments()
            .any(|line| line.left() > 0 && account.book.share(line.id(), &copy.id).is_none());
        if account.book.void_row_answer.is_some() || !(has_undecided_money || is_running) {
            return Ok(UNCHANGED);
        }
        let stops_copy = !is_running && copy.is_open() && copy.extension.awaited_void_row.is_none();
        let awaited = awaited_by(copy, &void.id, &account);
        self.with_existing_invoice(&report.void, |_, void| {
            if void.extension.copy.as_ref() != Some(&report.copy) {
                void.change().extension.copy = Some(report.copy.clone());
            }
        });
        if !(stops_copy && rule!(VoidRowStopsCopy)) {
            return Ok(UNCHANGED);
        }
        self.with_existing_invoice(&report.copy, |cx, copy| {
            change_money(cx, copy, MoneyChangeCause::Other, |_, copy| {
                copy.change().extension.awaited_void_row = Some(awaited);
            });
        });
        Ok(Reply::Corrected)
    }

    /// Records what becomes of the money of a void row, and replies with the status of its invoice.
    /// A move and a refund cancel its whole debt. A repeat changes nothing.
    ///
    /// `reconcile` also names a void row without a copy, so the ledger need not have asked. Refused
    /// for an invoice without a row or money, during its attempt, and after another answer.
    pub(crate) fn decide_void_row(
        &mut self,
        id: &InvoiceId,
        answer: &VoidRowAnswer,
    ) -> Result<Reply, Rejection> {
        let void = self.known_invoice(id)?;
        let account = void.account();
        match &account.book.void_row_answer {
            Some(known) if known == answer => return self.status_of(id),
            Some(_) => {
                let bound = "that of a void row without an answer: undo the earlier one first";
                return Err(invalid("invoice_id", bound));
            }
            None => {}
        }
        let is_collected = account.copy.is_none() && account.balance.due > 0;
        // Only the application can move or refund its other money.
        let keeps_other = *answer == VoidRowAnswer::Archived && account.book.other_money() > 0;
        let has_money = account.held() > 0 || keeps_other;
        if void.extension.row.is_none() || !has_money || is_collected {
            return Err(invalid("invoice_id", "that of a void row with money"));
        }
        if void.unresolved_attempt().is_some() {
            check_not_charged(void)?;
        }
        check_room(void)?;
        let moved = match answer.recipient() {
            Some(to) => Some((to, self.parts_to_move(void, &account, to)?)),
            None => None,
        };

        let what = AuditEvent::VoidRowDecided {
            answer: answer.clone(),
        };
        self.cx.audit_invoice(id, what);
        self.with_existing_invoice(id, |cx, void| {
            change_money(cx, void, MoneyChangeCause::Other, |cx, void| {
                append_fact(cx, void, FactKind::VoidRowDecided(answer.clone()));
                if let Some((to, parts)) = &moved {
                    split_off(cx, void, to, parts);
                }
            });
        });
        if let Some((to, parts)) = &moved {
            self.give_parts(id, to, parts);
        }
        self.status_of(id)
    }

    /// Returns the parts of the void row's payments that pay the invoice `to`, the oldest first.
    ///
    /// A copy of 60 gets 60 of a payment of 80. A copy of 20 whose row lists that payment has
    /// subtracted it already, and gets all 80. If the copy's row may count a payment or has risen,
    /// the copy gets the most that it may owe, and while it lacks its total it gets all. Otherwise
    /// that answer could lead to a refund, and then to a charge.
    fn parts_to_move(
        &self,
        void: &Invoice,
        account: &Account,
        to: &InvoiceId,
    ) -> Result<Vec<MovedPart>, Rejection> {
        let refused = |bound: &'static str| invalid("to_invoice_id", bound);
        let copy = self.known_invoice(to)?;
        let other = copy.account();
        if copy.id == void.id || copy.currency() != void.currency() || other.balance.due == 0 {
            return Err(refused("that of an unpaid invoice in the same currency"));
        }
        let in_question = other
            .sums
            .row
            .as_ref()
            .map_or(0, |row| row.most.saturating_sub(row.least));
        let raised = other.rise.filter(|_| takes_totals(&self.cx));
        let mut due = if copy.lacks_total(&other) {
            account.held()
        } else {
            other.balance.due.max(raised.map_or(0, |open| open.get())) + in_question
        };
        let mut parts = Vec::new();
        for payment in account.book.payments().filter(|line| line.left() > 0) {
            let id = payment.id();
            let is_other_entry = match other.book.line(id) {
                Some(line) => line.posting.share_of.as_ref() != Some(&void.id),
                None => copy.struck(id),
            };
            if is_other_entry {
                return Err(refused("that of an invoice that never had this payment"));
            }
            let given = account.book.share(id, to).map_or(0, |share| share.amount);
            if other.is_listed(id) && given == 0 {
                parts.push((id.clone(), payment.left()));
            } else if due > 0 {
                let part = payment.left().min(due);
                due -= part;
                parts.push((id.clone(), given + part));
            }
        }
        check_room(copy)?;
        copy.next_number()?;
        Bound::ChargesPerInvoice.check(other.book.lines.len() + parts.len(), ENTRIES_MAX)?;
        Ok(parts)
    }

    /// Ends the copy's wait, and gives it its shares. The answer says that its row has not
    /// subtracted them, so no second question follows.
    fn give_parts(&mut self, void: &InvoiceId, to: &InvoiceId, parts: &[MovedPart]) {
        self.with_existing_invoice(to, |cx, copy| {
            change_money(cx, copy, MoneyChangeCause::WaitEnded, |cx, copy| {
                copy.change().extension.awaited_void_row = None;
                for (payment, _) in parts {
                    stop_awaiting(copy.change(), &(void.clone(), payment.clone()));
                    let payment = payment.clone();
                    append_by_ledger(cx, copy, FactKind::NotDeducted { payment });
                }
            });
        });
        for (payment, amount) in parts {
            let payment = (void.clone(), payment.clone());
            self.record_share(&payment, to, *amount);
            self.update_shares(&payment, MoneyChangeCause::Other);
        }
    }

    /// Carries a change of a void row's money to the invoices that wait for it. They go on as
    /// before once an operator has answered, or no money is left.
    ///
    /// If a loss has taken the last money, they become FAILED instead, because a loss starts no
    /// charge. For example, a clerk may have struck the void row's transfer of 80 by mistake.
    pub(super) fn follow_void_row(&mut self, id: &InvoiceId) {
        let Some(void) = self
            .invoice(id)
            .filter(|void| void.extension.copy.is_some())
        else {
            return;
        };
        let account = void.account();
        let is_lost = account.book.void_row_answer.is_none() && account.ends_with_loss();
        let copies: Vec<_> = self.copies_of(void).map(|copy| copy.id.clone()).collect();
        for copy in copies {
            self.with_existing_invoice(&copy, |cx, copy| {
                if account.copy.is_some() {
                    let awaited = awaited_by(copy, id, &account);
                    copy.change().extension.awaited_void_row = Some(awaited);
                } else {
                    change_money(cx, copy, MoneyChangeCause::WaitEnded, |_, copy| {
                        copy.change().extension.awaited_void_row = None;
                        if is_lost {
                            fail_after_loss_of(copy.change(), id);
                        }
                    });
                }
            });
        }
    }

    /// Returns the invoices that wait for the answer about this void row.
    pub(crate) fn copies_of<'a>(&'a self, void: &'a Invoice) -> impl Iterator<Item = &'a Invoice> {
        self.related_invoices(void).filter(|copy| {
            let awaited = copy.extension.awaited_void_row.as_ref();
            awaited.is_some_and(|awaited| awaited.invoice == void.id)
        })
    }

    fn status_of(&self, id: &InvoiceId) -> Result<Reply, Rejection> {
        let status = self.known_invoice(id)?.status();
        Ok(Reply::Status { status })
    }
}

/// Appends the splits of a move. They are the ledger's, so only the answer can be undone.
fn split_off(cx: &mut Context, void: &mut InvoiceHandle, to: &InvoiceId, parts: &[MovedPart]) {
    for (payment, amount) in parts {
        let what = AuditEvent::PaymentSplit {
            payment: payment.clone(),
            to: to.clone(),
            amount: *amount,
        };
        cx.audit_invoice(&void.id, what);
        let split = FactKind::Split {
            payment: payment.clone(),
            to: to.clone(),
            amount: *amount,
        };
        append_by_ledger(cx, void, split);
        void.change().offer_mut(payment);
    }
}

/// Returns the customer, or None if the invoice comes from no table.
fn customer_of_row(invoice: &Invoice) -> Option<&CustomerId> {
    invoice.extension.row.as_ref()?;
    Some(&invoice.submission.as_ref()?.customer)
}

/// Makes a copy FAILED when its review ends. A new payment method does not restart it.
fn fail_after_loss_of(invoice: &mut Invoice, void: &InvoiceId) {
    let reason = format!(
        "it may replace the void row {void}, whose payment was struck or taken back: retry \
         only if the customer has really not paid"
    );
    let schedule = invoice.extension.suspended.get_or_insert_default();
    schedule.was_failed = true;
    schedule.reason = Detail::new(&reason).ok();
    invoice.extension.tried_methods = None;
}

/// Returns what `copy` stores about the invoice `void`, whose account this is.
fn awaited_by(copy: &Invoice, void: &InvoiceId, account: &Account) -> Box<AwaitedVoidRow> {
    let has_currency = copy.currency() == account.book.currency;
    Box::new(AwaitedVoidRow {
        invoice: void.clone(),
        held: if has_currency { account.held() } else { 0 },
    })
}
