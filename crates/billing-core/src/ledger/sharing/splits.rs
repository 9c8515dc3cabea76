//! Moves a part of a payment to another invoice, as an operator has decided.
//!
//! The split is a fact of the payment's own invoice, the *holder*. The other invoice gets the
//! *share* as a transfer with the payment's id. The ledger keeps that transfer in line with the
//! payment: it shrinks with a correction, and takes its part of a dispute.

use billing_account::{Account, Line};
use billing_types::limits::FACTS_MAX;
use billing_types::{
    AmountMinor, AuditEvent, Awaited, EntryKind, FactKind, InvoiceId, InvoiceStatus, Origin,
    Posting, RecordEntry, Reference, Rejection, Reply, SplitPayment, VoidReason, invalid,
};

use super::candidates::{end_split_review, recipients_of};
use crate::ledger::Ledger;
use crate::ledger::money::{
    MoneyChangeCause, append_by_ledger, append_fact, audit_correction, audit_entry, change_money,
    check_entry_limit, check_room, posting_of, record_money_in,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, RecordedPayment};

/// What another invoice should have of a payment.
#[derive(Clone, Copy)]
struct WantedShare<'a> {
    holder: &'a Account,
    payment: &'a Line,
    amount: u64,
    /// The part of `amount` that banks have taken back.
    lost: u64,
}

impl Ledger {
    /// Says how much of a payment is for another invoice, and ends that invoice's wait for the
    /// split. For example, 50 of a payment of 130 go to the other invoice.
    ///
    /// A repeat changes nothing. Another amount corrects the split. With `even_if_unknown`, the
    /// share waits for an invoice of the same customer. Replies with the other invoice's status.
    pub(crate) fn split_payment(
        &mut self,
        split: &SplitPayment,
        even_if_unknown: bool,
    ) -> Result<Reply, Rejection> {
        let payment = (split.invoice.clone(), split.payment.clone());
        let amount = split.amount.map_or(0, AmountMinor::get);
        let given = self.check_split(split, even_if_unknown)?;
        let is_asked = self
            .invoice(&split.to)
            .is_some_and(|to| to.awaits_split(&payment));
        if amount != given || is_asked {
            let cause = if given > 0 {
                MoneyChangeCause::Correction
            } else {
                MoneyChangeCause::Answer
            };
            self.append_split(&payment, &split.to, amount, cause);
        }
        let status = self.invoice(&split.to).map(Invoice::status);
        Ok(Reply::Status {
            status: status.unwrap_or(InvoiceStatus::Waiting),
        })
    }

    /// Checks a split, and returns how much the other invoice has of the payment now.
    ///
    /// Refuses a payment that billingd has made, another currency, and more than is left of the
    /// payment or unpaid on the other invoice. Only an operator's act changes an earlier split. It
    /// must be confirmed if the amount is an earlier one, since it may be a late copy.
    fn check_split(&self, split: &SplitPayment, even_if_unknown: bool) -> Result<u64, Rejection> {
        let id = &split.payment;
        let invoice = split.invoice.clone();
        let from = self
            .invoice(&split.invoice)
            .ok_or(Rejection::NotFound { invoice })?;
        let account = from.account();
        let payment = account
            .book
            .line(id)
            .filter(|line| line.is_from_outside())
            .ok_or_else(|| {
                let bound = "that of a transfer, or of a payment that billingd has not made";
                invalid("entry_id", bound)
            })?;
        let to = self.invoice(&split.to);
        let is_stated = to.is_some_and(|to| to.submission.is_some());
        let given = account
            .book
            .share(id, &split.to)
            .map_or(0, |share| share.amount);
        let may_wait = (even_if_unknown || given > 0) && from.submission.is_some();
        if split.to == from.id || !(is_stated || may_wait) {
            return Err(invalid("to_invoice_id", "that of another invoice"));
        }
        let amount = split.amount.map_or(0, AmountMinor::get);
        if amount == given {
            return Ok(given);
        }

        let other = to.map(Invoice::account);
        let known = other.as_ref().and_then(|other| other.book.line(id));
        let is_other_entry = known
            .is_some_and(|line| line.posting.share_of.as_ref() != Some(&from.id))
            || (known.is_none() && to.is_some_and(|to| to.struck(id)));
        let is_change = known.is_some() && self.cx.origin != Origin::Operator;
        if is_other_entry || is_change {
            return Err(invalid(
                "to_invoice_id",
                "that of an invoice that never had this payment",
            ));
        }
        known.map_or(Ok(()), |share| check_keeps_outflows(share, amount))?;
        let is_earlier = |kind: &FactKind| {
            matches!(kind, FactKind::Split { payment, to, amount: earlier }
                if payment == id && *to == split.to && *earlier == amount)
        };
        if from.journal().iter().any(|fact| is_earlier(&fact.kind)) && !self.cx.act.confirmed {
            return Err(invalid(
                "confirmed",
                "true: this split was corrected or undone",
            ));
        }
        let currency = payment.posting.currency.or(from.currency());
        if to
            .and_then(Invoice::currency)
            .is_some_and(|other| Some(other) != currency)
        {
            return Err(invalid(
                "to_invoice_id",
                "that of an invoice in the payment's currency",
            ));
        }
        let lacking = other
            .as_ref()
            .filter(|_| is_stated)
            .map(|other| other.sums.lacking());
        let most = given + payment.left().min(lacking.unwrap_or(u64::MAX));
        if amount > most {
            let bound = format!("at most {most}, by the payment's rest and the other invoice's");
            return Err(invalid("amount_minor", bound));
        }
        check_room(from)?;
        if let (Some(to), Some(other)) = (to, &other) {
            check_room(to)?;
            check_entry_limit(to, other)?;
            to.next_number()?;
        }
        Ok(given)
    }

    /// Appends a split that was checked, and gives the other invoice its share.
    pub(super) fn append_split(
        &mut self,
        payment: &RecordedPayment,
        to: &InvoiceId,
        amount: u64,
        cause: MoneyChangeCause,
    ) {
        let (holder, id) = payment;
        let what = AuditEvent::PaymentSplit {
            payment: id.clone(),
            to: to.clone(),
            amount,
        };
        self.cx.audit_invoice(holder, what);
        self.with_existing_invoice(holder, |cx, invoice| {
            change_money(cx, invoice, cause, |cx, invoice| {
                let payment = id.clone();
                let to = to.clone();
                append_fact(
                    cx,
                    invoice,
                    FactKind::Split {
                        payment,
                        to,
                        amount,
                    },
                );
                invoice.change().offer_mut(id);
            });
        });
        let _ = self.with_invoice(to, |cx, invoice| end_split_review(cx, invoice, payment));
        if amount > 0 {
            self.record_share(payment, to, amount);
        }
        let cause = if cause == MoneyChangeCause::Answer {
            MoneyChangeCause::Other
        } else {
            cause
        };
        self.update_shares(payment, cause);
    }

    /// Records the first share that an invoice gets of this payment.
    pub(super) fn record_share(&mut self, payment: &RecordedPayment, to: &InvoiceId, amount: u64) {
        let (holder, id) = payment;
        let Some(from) = self.invoice(holder) else {
            return;
        };
        let Some(whole) = from.account().book.line(id).cloned() else {
            return;
        };
        let share = Posting {
            currency: whole.posting.currency.or(from.currency()),
            date: whole.posting.date,
            test: whole.posting.test,
            amount: AmountMinor::new(amount).ok(),
            share_of: Some(holder.clone()),
            ..posting_of(&self.cx, &RecordEntry::new(to, id, EntryKind::Transfer))
        };
        let awaited = Awaited {
            customer: from.submission.as_ref().map(|debt| debt.customer.clone()),
            ..Awaited::default()
        };
        self.with_invoice_or_new(to, |cx, invoice| {
            if invoice.account().book.line(id).is_some() {
                return;
            }
            invoice.change().await_debt(&awaited);
            // `check_split` has made its checks.
            let _ = record_money_in(cx, invoice, share, None);
            invoice
                .change()
                .change_sharing(|sharing| sharing.received.push(payment.clone()));
        });
    }

    /// Brings the shares of a payment in line with it. The payment's own invoice loses its part of
    /// a dispute first, and the earliest share last.
    ///
    /// For example, the bank takes 100 of 130 back, of which 50 went to another invoice. The first
    /// invoice loses its 80, and the other one 20.
    pub(super) fn update_shares(
        &mut self,
        (holder, id): &RecordedPayment,
        cause: MoneyChangeCause,
    ) {
        let Some(paid) = self.invoice(holder) else {
            return;
        };
        let account = paid.account();
        let Some(payment) = account.book.line(id) else {
            return;
        };
        let mut available = if payment.counts { payment.amount } else { 0 };
        let mut not_lost = available.saturating_sub(payment.lost);
        for to in recipients_of(paid, id) {
            let wanted = account.book.share(id, &to).map_or(0, |share| share.amount);
            let amount = wanted.min(available);
            let kept = amount.min(not_lost);
            available -= amount;
            not_lost -= kept;
            let _ = self.with_invoice(&to, |cx, invoice| {
                let share = WantedShare {
                    holder: &account,
                    payment,
                    amount,
                    lost: amount - kept,
                };
                update_share(cx, invoice, &share, cause);
            });
        }
    }

    /// After an undo or a correction, asks again about the invoices that this payment may be meant
    /// for, unless an operator's answer stands.
    pub(super) fn review_split_again(&mut self, payment: &RecordedPayment) {
        let (holder, id) = payment;
        let Some(account) = self.invoice(holder).map(Invoice::account) else {
            return;
        };
        self.cx.effects.money_in.push(payment.clone());
        let listed = self
            .offer(holder, id)
            .and_then(|offer| offer.listed.clone());
        let is_left = account.book.line(id).is_some_and(|line| line.left() > 0);
        for other in listed.iter().flatten().filter(|_| is_left) {
            if account.book.share(id, other).is_none() && self.review_for_split(other, payment) {
                self.review_for_split(holder, payment);
            }
        }
    }
}

impl WantedShare<'_> {
    /// Returns the fact that lets a share count as if it had never left, after an operator's undo.
    /// A payment that was typed again counts from then on, and so does its share.
    fn undo_of_removal(&self, share: &Line, cause: MoneyChangeCause) -> Option<FactKind> {
        let is_undo = cause == MoneyChangeCause::Correction
            && self.payment.counts_since == self.payment.position;
        let removal = share
            .void
            .filter(|void| matches!(void.reason, VoidReason::Struck | VoidReason::Undone))?;
        (is_undo && self.amount > 0).then_some(FactKind::Undone {
            position: removal.position as u32,
        })
    }

    /// Returns the fact that gives the share its amount and date, or None if it has them.
    fn change_of_amount(&self, share: &Line, cause: MoneyChangeCause) -> Option<FactKind> {
        let entry = share.id().clone();
        let date = self.payment.posting.date;
        match AmountMinor::new(self.amount) {
            Ok(amount) => {
                let is_right =
                    share.counts && share.amount == self.amount && share.posting.date == date;
                (!is_right).then_some(FactKind::Corrected {
                    entry,
                    amount,
                    date,
                })
            }
            Err(_) if !share.counts => None,
            Err(_) if cause == MoneyChangeCause::Correction => Some(FactKind::Retracted { entry }),
            Err(_) => Some(FactKind::Struck { entry }),
        }
    }
}

fn update_share(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    wanted: &WantedShare<'_>,
    cause: MoneyChangeCause,
) {
    let account = invoice.account();
    let Some(share) = account.book.line(wanted.payment.id()) else {
        return;
    };
    // If another entry has the dispute's id, the share cannot take its part, and is given up.
    let is_taken = |dispute: &Line| {
        let own = account.book.line(dispute.id());
        dispute.is_dispute() && own.is_some_and(|own| own.kind() != dispute.kind())
    };
    let is_blocked = wanted.lost > 0 && wanted.holder.book.returns_of(share.id()).any(is_taken);
    let amount = if is_blocked { 0 } else { wanted.amount };
    let wanted = WantedShare { amount, ..*wanted };
    let mut facts = Vec::new();
    facts.extend(wanted.undo_of_removal(share, cause));
    facts.extend(wanted.change_of_amount(share, cause));
    if amount > 0 {
        facts.extend(changes_of_disputes(cx, &account, &wanted));
    }
    // Each change queues the payment again. The limit ends that, even after a bug in these rules.
    if facts.is_empty() || invoice.journal().len() >= 2 * FACTS_MAX {
        return;
    }
    change_money(cx, invoice, cause, |cx, invoice| {
        for fact in facts {
            audit_share_fact(cx, invoice, &fact);
            append_by_ledger(cx, invoice, fact);
        }
    });
}

/// Returns the facts that give a share its part of the payment's disputes, lost and open. The
/// lost part stands under the id of the newest dispute.
fn changes_of_disputes(cx: &Context, account: &Account, wanted: &WantedShare<'_>) -> Vec<FactKind> {
    let id = wanted.payment.id();
    let at = cx.wall_earliest();
    let reversed = |entry: &Reference| FactKind::Reversed {
        entry: entry.clone(),
        at,
    };
    let mut facts = Vec::new();
    let copies: Vec<&Line> = account
        .book
        .lines
        .iter()
        .filter(|line| line.is_dispute() && line.kind().payment() == Some(id))
        .filter(|line| line.void.is_none() && wanted.holder.book.line(line.id()).is_some())
        .collect();
    let recorded: u64 = copies
        .iter()
        .filter_map(|line| line.posting.amount)
        .map(AmountMinor::get)
        .sum();
    let newest = wanted
        .holder
        .book
        .returns_of(id)
        .filter(|line| line.is_dispute())
        .last();
    let lost = newest.zip(AmountMinor::new(wanted.lost).ok());
    let lacks_newest =
        lost.is_some_and(|(newest, _)| copies.iter().all(|line| line.id() != newest.id()));
    if recorded != wanted.lost || lacks_newest {
        let is_replaced = |line: &&&Line| lost.is_none_or(|(newest, _)| newest.id() != line.id());
        facts.extend(
            copies
                .iter()
                .filter(is_replaced)
                .map(|line| reversed(line.id())),
        );
        if let Some((dispute, amount)) = lost {
            let is_new = account.book.line(dispute.id()).is_none();
            if is_new {
                facts.push(FactKind::Entry(Box::new(Posting {
                    amount: Some(amount),
                    ..dispute.posting.clone()
                })));
            }
            if !is_new || account.book.is_void(dispute.id()) {
                let entry = dispute.id().clone();
                let date = dispute.posting.date;
                facts.push(FactKind::Corrected {
                    entry,
                    amount,
                    date,
                });
            }
        }
    }
    let open = &wanted.holder.book.open_disputes;
    for dispute in open.iter().filter(|dispute| dispute.payment == *id) {
        let is_known = account.book.open_disputes.contains(dispute)
            || account.book.line(&dispute.id).is_some()
            || account.book.is_void(&dispute.id);
        if !is_known {
            facts.push(FactKind::DisputeOpened(Box::new(dispute.clone())));
        }
    }
    for dispute in account
        .book
        .open_disputes
        .iter()
        .filter(|dispute| dispute.payment == *id)
    {
        let is_lost = lost.is_some_and(|(newest, _)| *newest.id() == dispute.id);
        if !open.contains(dispute) && !is_lost {
            facts.push(reversed(&dispute.id));
        }
    }
    facts
}

fn audit_share_fact(cx: &mut Context, invoice: &Invoice, fact: &FactKind) {
    match fact {
        FactKind::Entry(dispute) => audit_entry(cx, invoice, dispute),
        FactKind::Corrected { entry, amount, .. } => {
            audit_correction(cx, invoice, entry, *amount, None)
        }
        _ => {}
    }
}

/// Refuses to lower a share below the money that has left it. A refund of the share would stop
/// counting, and the payment's own invoice would advise it again.
pub(super) fn check_keeps_outflows(share: &Line, amount: u64) -> Result<(), Rejection> {
    if amount < (share.refunded + share.moved).min(share.amount) {
        let bound = "at least what was refunded or split off: undo that first";
        return Err(invalid("amount_minor", bound));
    }
    Ok(())
}
