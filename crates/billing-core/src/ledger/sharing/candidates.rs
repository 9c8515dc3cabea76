//! Records money, and finds the invoices that one payment may be meant for. The part that goes to
//! another invoice is a *share*, and `splits.rs` moves it.
//!
//! The ledger puts the invoices that a payment could be meant for into REVIEW, and only an operator
//! splits the payment. An *offer* is such a payment, as its own invoice stores it. A *question* is
//! the mark on an invoice that waits for the split. These rules change several invoices, so most of
//! them run after the command, in `follow_shared_payments`.
//!
//! In this file, `holder` is the invoice on which a payment is recorded, and not a lease holder.

use billing_types::debt::SharedPayment;
use billing_types::limits::{ENTRIES_MAX, LISTED_ASKED_MAX, LISTED_INVOICES_MAX};
use billing_types::{
    AmountMinor, EntryKind, FactKind, InvoiceId, RecordCustomerPayment, RecordMoney, Reference,
    Rejection, Reply, invalid, rule,
};

use crate::ledger::Ledger;
use crate::ledger::money::{
    MoneyChangeCause, change_money, check_entry, holds_doubted_payments, is_new_of_other_customer,
    record_early, record_entry, waits_for_any_excess,
};
use crate::ledger::own_charge::may_count_payment_twice;
use crate::ledger::record::{Context, Invoice, InvoiceHandle, RecordedPayment};
use crate::ledger::worker::{note_customer, record_void_payment};

impl Ledger {
    /// Records an entry that may arrive before its debt, or name several invoices. If a payment
    /// names other open invoices, they go to REVIEW until an operator splits it.
    pub(crate) fn record_money(&mut self, money: &RecordMoney) -> Result<Reply, Rejection> {
        let record = &money.record;
        let others = &money.other_invoices;
        if others.len() > LISTED_INVOICES_MAX {
            return Err(invalid("other_invoice_ids", "at most 16 ids"));
        }
        // A payment counts once, so a repeat goes to the invoice that has it. For example, 130
        // lists two invoices, and was recorded when only the second was known.
        let has_it = |id: &&InvoiceId| self.offer(id, &record.id).is_some();
        let mut record = record.clone();
        record.invoice = others
            .iter()
            .find(has_it)
            .unwrap_or(&record.invoice)
            .clone();
        let reply =
            self.with_invoice_or_new(&record.invoice, |cx, invoice| match &money.awaited {
                Some(awaited) => record_early(cx, invoice, &record, awaited),
                None => record_entry(cx, invoice, &record),
            })?;
        if others.is_empty() || !record.kind.is_money_in() || !rule!(SharedPaymentReviewed) {
            return Ok(reply);
        }
        let listed = others.iter().chain([&money.record.invoice]);
        self.review_listed_invoices(&(record.invoice, record.id), listed);
        let status = self.invoice(&money.record.invoice).map(Invoice::status);
        Ok(status.map_or(reply, |status| Reply::Status { status }))
    }

    /// Puts the open invoices that a payment lists into REVIEW, and with them the payment's own
    /// invoice if that is open. For example, a payment of 50 lists invoices of 80 and 50. Neither
    /// is charged until an operator has decided.
    fn review_listed_invoices<'a>(
        &mut self,
        payment: &RecordedPayment,
        listed: impl Iterator<Item = &'a InvoiceId>,
    ) {
        let (holder, id) = payment;
        let mut asked = self
            .offer(holder, id)
            .and_then(|offer| offer.listed.clone())
            .unwrap_or_default();
        let is_left = self
            .invoice(holder)
            .is_some_and(|invoice| may_have_some_of(invoice, id));
        for other in listed.filter(|other| *other != holder && is_left) {
            let is_new = asked.len() < LISTED_ASKED_MAX && !asked.contains(other);
            if is_new && self.review_for_split(other, payment) {
                asked.push(other.clone());
                self.review_for_split(holder, payment);
            }
        }
        self.with_existing_invoice(holder, |_, invoice| {
            invoice.change().offer_mut(id).listed = Some(asked);
        });
    }

    /// Carries the effects of the last command to other invoices. Puts into REVIEW the related
    /// invoices that an overpayment may be meant for, passes disputes on to shares, and ends the
    /// reviews for payments with nothing left to split, and for void rows that are decided.
    pub(crate) fn follow_shared_payments(&mut self) {
        for payment in std::mem::take(&mut self.cx.effects.money_in) {
            self.review_covered_invoices(&payment);
        }
        self.review_newly_due();
        // An invoice returns to this set only after a question or a part of a share has ended.
        while let Some(holder) = self.cx.effects.sharing.pop_first() {
            self.follow_void_row(&holder);
            let sharing = self
                .invoice(&holder)
                .and_then(|invoice| invoice.extension.sharing.clone());
            for offer in sharing.into_iter().flat_map(|sharing| sharing.offered) {
                let payment = (holder.clone(), offer.id.clone());
                self.update_shares(&payment, MoneyChangeCause::Other);
                self.end_idle_questions(&payment, offer.listed.is_some());
            }
            self.review_newly_due();
        }
    }

    /// Puts into REVIEW each invoice on which money has become due, if an undecided overpayment
    /// may be meant for it. For example, 130 are paid on an invoice of 80, and a card pays another
    /// one of 50. If the bank takes those 50 back, the customer's 50 too many may still pay it.
    fn review_newly_due(&mut self) {
        for id in std::mem::take(&mut self.cx.effects.newly_due) {
            for payment in self.earlier_excesses(&id) {
                self.review_if_covered(&id, &payment);
            }
        }
    }

    /// Puts into REVIEW each related invoice that the excess of this payment may be meant for. For
    /// example, a payment of 130 names an invoice of 80. The customer's open invoices of up to 50
    /// go to REVIEW.
    fn review_covered_invoices(&mut self, payment: &RecordedPayment) {
        let others = self
            .invoice(&payment.0)
            .filter(|invoice| invoice.account().sums.excess() > 0)
            .into_iter()
            .flat_map(|invoice| self.related_invoices(invoice))
            .filter(|other| !other.is_settled());
        for other in others.map(|other| other.id.clone()).collect::<Vec<_>>() {
            self.review_if_covered(&other, payment);
        }
    }

    /// Puts `other` into REVIEW if the excess of this payment could pay all that is due on it, or
    /// some of it if the payment lists `other` or its debt has changed.
    fn review_if_covered(&mut self, other: &InvoiceId, payment: &RecordedPayment) {
        let (holder, id) = payment;
        let (Some(paid), Some(open)) = (self.invoice(holder), self.invoice(other)) else {
            return;
        };
        if holds_doubted_payments(&self.cx) && may_count_payment_twice(paid) {
            return;
        }
        let account = paid.account();
        let excess = account.sums.excess().min(left_of(paid, id));
        let needed = if payment_lists(paid, id, other) || waits_for_any_excess(&self.cx, open) {
            1
        } else {
            open.balance().due
        };
        let is_covered = open.currency() == paid.currency() && needed <= excess;
        // A share is not offered back to the invoice that has the whole payment.
        let is_decided = account.book.share(id, other).is_some()
            || account
                .book
                .line(id)
                .is_some_and(|line| line.posting.share_of.as_ref() == Some(other));
        if is_covered
            && !is_decided
            && rule!(SharedPaymentReviewed)
            && self.review_for_split(other, payment)
        {
            self.with_existing_invoice(holder, |_, invoice| {
                invoice.change().offer_mut(id);
            });
        }
    }

    /// Returns the customer's undecided overpayments that may be meant for a debt which is due
    /// only now.
    ///
    /// For example, the customer pays 130 on an invoice of 80, and a job then states one of 50. The
    /// 130 may be meant for it. If January's 80 were just paid twice, they are not meant for
    /// February's 80, unless those were due by then, or the payment lists them.
    fn earlier_excesses(&self, id: &InvoiceId) -> Vec<RecordedPayment> {
        let Some((new, bill)) = self
            .invoice(id)
            .and_then(|invoice| Some((invoice, invoice.submission.as_ref()?)))
        else {
            return Vec::new();
        };
        let has_due_date = new.stated().and_then(|stated| stated.has_due_date) == Some(true);
        let overpaid = self.index.customers.overpaid_by(&bill.customer);
        let overpaid = overpaid.filter_map(|holder| self.invoice(holder));
        let mut payments = Vec::new();
        for paid in overpaid.filter(|invoice| invoice.id != *id) {
            let invoiced = paid.stated_amount().map(AmountMinor::get);
            for entry in paid
                .account()
                .book
                .lines
                .iter()
                .filter(|line| line.is_from_outside())
            {
                let fits_its_invoice = Some(entry.amount) == invoiced;
                let was_due = has_due_date && Some(bill.due_at) <= entry.at();
                let may_be_meant =
                    was_due || !fits_its_invoice || payment_lists(paid, entry.id(), id);
                if may_be_meant && new.account().book.line(entry.id()).is_none() {
                    payments.push((paid.id.clone(), entry.id().clone()));
                }
            }
        }
        payments
    }

    /// Returns the invoices that this invoice's payments list, and the customer's other invoices.
    /// Every node has the same ones in memory, and finds them in the same order.
    pub(crate) fn related_invoices<'a>(
        &'a self,
        invoice: &'a Invoice,
    ) -> impl Iterator<Item = &'a Invoice> {
        let of_customer = invoice
            .submission
            .iter()
            .flat_map(|debt| self.index.customers.invoices_of(&debt.customer, None));
        invoice
            .offers()
            .flat_map(|offer| offer.listed.iter().flatten())
            .chain(of_customer)
            .filter(|id| **id != invoice.id)
            .filter_map(|id| self.invoice(id))
    }

    /// Returns the other invoices that wait for an operator to split the payment `id` of `holder`.
    pub(crate) fn invoices_awaiting_split<'a>(
        &'a self,
        holder: &'a Invoice,
        id: &Reference,
    ) -> impl Iterator<Item = &'a Invoice> + use<'a> {
        let payment = (holder.id.clone(), id.clone());
        self.related_invoices(holder)
            .filter(move |invoice| invoice.awaits_split(&payment))
    }

    pub(crate) fn offer(&self, holder: &InvoiceId, id: &Reference) -> Option<&SharedPayment> {
        self.invoice(holder)?.offers().find(|offer| offer.id == *id)
    }

    /// Puts an invoice into REVIEW until an operator splits this payment. Returns false, and
    /// changes nothing, if the invoice is unknown or nothing is due on it.
    pub(super) fn review_for_split(&mut self, id: &InvoiceId, payment: &RecordedPayment) -> bool {
        if self
            .invoice(id)
            .is_none_or(|invoice| invoice.balance().due == 0)
        {
            return false;
        }
        self.with_existing_invoice(id, |cx, invoice| {
            change_money(cx, invoice, MoneyChangeCause::Other, |_, invoice| {
                let sharing = invoice.change().extension.sharing.get_or_insert_default();
                if !sharing.questions.contains(payment) && sharing.questions.len() < ENTRIES_MAX {
                    sharing.questions.push(payment.clone());
                }
            });
        });
        true
    }

    /// Ends the reviews for a payment that has nothing left to split, or that no other invoice
    /// waits for. For example, its excess of 50 was refunded, kept or given away.
    fn end_idle_questions(&mut self, payment: &RecordedPayment, lists_others: bool) {
        let (holder, id) = payment;
        let Some(paid) = self.invoice(holder) else {
            return;
        };
        let asked: Vec<_> = self
            .invoices_awaiting_split(paid, id)
            .map(|invoice| invoice.id.clone())
            .collect();
        let has_excess = paid.account().sums.excess() > 0;
        let has_shares = !recipients_of(paid, id).is_empty();
        // An attempt may have claimed the payment since, and `check_split` refuses such a payment.
        let is_claimed = holds_doubted_payments(&self.cx) && is_of_attempt(paid, id);
        let is_offered = may_have_some_of(paid, id) && !is_claimed;
        if !asked.is_empty() && is_offered && (lists_others || has_excess) {
            return;
        }
        for other in asked.iter().chain([holder]) {
            self.with_existing_invoice(other, |cx, invoice| end_split_review(cx, invoice, payment));
        }
        self.with_existing_invoice(holder, |_, invoice| {
            let is_needed = |offer: &SharedPayment| offer.id != *id || lists_others || has_shares;
            invoice
                .change()
                .change_sharing(|sharing| sharing.offered.retain(is_needed));
        });
    }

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
        if invoice.is_some_and(|invoice| is_new_of_other_customer(invoice, report)) {
            self.on_invoice(id, report, record_void_payment)?;
        }
        // For a void payment this is a repeat, which adds its dispute and the listed invoices.
        self.record_money(&money)?;
        self.on_invoice(id, report, note_customer)
    }
}

/// Ends the invoice's wait for the split of this payment. An invoice that is still open goes on
/// as before the review.
pub(super) fn end_split_review(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    payment: &RecordedPayment,
) {
    if invoice.awaits_split(payment) {
        change_money(cx, invoice, MoneyChangeCause::WaitEnded, |_, invoice| {
            stop_awaiting(invoice.change(), payment);
        });
    }
}

/// Whether this invoice's payment `id` has listed `other` while that was open.
fn payment_lists(invoice: &Invoice, id: &Reference, other: &InvoiceId) -> bool {
    let offer = invoice.offers().find(|offer| offer.id == *id);
    offer.is_some_and(|offer| offer.listed.iter().flatten().any(|listed| listed == other))
}

/// Returns how much of this payment was not refunded, disputed or given to another invoice.
fn left_of(invoice: &Invoice, id: &Reference) -> u64 {
    invoice
        .account()
        .book
        .line(id)
        .map_or(0, |line| line.left())
}

/// Whether some of this payment is left, or an operator may still say that it counts.
fn may_have_some_of(invoice: &Invoice, id: &Reference) -> bool {
    let account = invoice.account();
    let line = account.book.line(id);
    line.is_some_and(|line| line.left() > 0 || line.is_payer_asked)
}

fn is_of_attempt(invoice: &Invoice, id: &Reference) -> bool {
    let account = invoice.account();
    account.book.line(id).is_some_and(|line| line.posting.own)
}

pub(super) fn stop_awaiting(invoice: &mut Invoice, payment: &RecordedPayment) {
    invoice.change_sharing(|sharing| sharing.questions.retain(|question| question != payment));
}

/// Returns the invoices that have ever had a share of this payment, the earliest first.
pub(super) fn recipients_of(invoice: &Invoice, id: &Reference) -> Vec<InvoiceId> {
    let mut recipients = Vec::new();
    for fact in invoice.journal().iter() {
        if let FactKind::Split {
            payment,
            to,
            amount: 1..,
        } = &fact.kind
            && payment == id
            && !recipients.contains(to)
        {
            recipients.push(to.clone());
        }
    }
    recipients
}
