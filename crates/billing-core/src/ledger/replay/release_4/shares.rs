//! Allocates one payment to several invoices. The part that goes to another invoice is a *share*.
//!
//! The ledger puts the invoices that a payment could be meant for into REVIEW, and only an operator
//! splits the payment. An *offer* is such a payment, as its own invoice stores it. A *question* is
//! the mark on an invoice that waits for the split. These rules change several invoices, so most of
//! them run after the command, in `follow_shared_payments_v4`.
//!
//! In this file, `holder` is the invoice on which a payment is recorded, and not a lease holder.

use billing_types::debt::SharedPayment;
use billing_types::legacy_entry::Entry;
use billing_types::limits::{ENTRIES_MAX, LISTED_ASKED_MAX, LISTED_INVOICES_MAX};
use billing_types::{
    AmountMinor, AuditEvent, EntryKind, Evidence, InvoiceId, RecordEntry, RecordMoney, Reference,
    Rejection, Reply, SplitPayment, invalid, rule,
};

use super::awaited::record_early_v4;
use super::entries::{
    check_entry_limit_v4, entry_v4, record_entry_v4, record_kind_v4, remove_entry_v4,
};
use super::follow_ups::change_sharing_v4;
use super::rebalance::change_money_v4;
use crate::ledger::Ledger;
use crate::ledger::money::MoneyChangeCauseV4;
use crate::ledger::record::RecordedPayment;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

pub(super) fn record_money_v4(
    ledger: &mut Ledger,
    money: &RecordMoney,
) -> Result<Reply, Rejection> {
    let record = &money.record;
    let others = &money.other_invoices;
    if others.len() > LISTED_INVOICES_MAX {
        return Err(invalid("other_invoice_ids", "at most 16 ids"));
    }
    // A payment counts once, so a repeat goes to the invoice that has it. For example, 130
    // lists two invoices, and was recorded when only the second was known.
    let has_it = |id: &&InvoiceId| ledger.offer(id, &record.id).is_some();
    let mut record = record.clone();
    record.invoice = others
        .iter()
        .find(has_it)
        .unwrap_or(&record.invoice)
        .clone();
    let reply = match &money.awaited {
        Some(awaited) => record_early_v4(ledger, &record, awaited)?,
        None => record_entry_v4(ledger, &record)?,
    };
    if others.is_empty() || !record.kind.is_money_in() || !rule!(SharedPaymentReviewed) {
        return Ok(reply);
    }
    let listed = others.iter().chain([&money.record.invoice]);
    review_listed_invoices_v4(ledger, &(record.invoice, record.id), listed);
    let status = ledger.invoice(&money.record.invoice).map(Invoice::status);
    Ok(status.map_or(reply, |status| Reply::Status { status }))
}

fn review_listed_invoices_v4<'a>(
    ledger: &mut Ledger,
    payment: &RecordedPayment,
    listed: impl Iterator<Item = &'a InvoiceId>,
) {
    let (holder, id) = payment;
    let mut asked = ledger
        .offer(holder, id)
        .and_then(|offer| offer.listed.clone())
        .unwrap_or_default();
    let is_left = ledger
        .invoice(holder)
        .is_some_and(|invoice| left_of_v4(invoice, id) > 0);
    for other in listed.filter(|other| *other != holder && is_left) {
        let is_new = asked.len() < LISTED_ASKED_MAX && !asked.contains(other);
        if is_new && review_for_split_v4(ledger, other, payment) {
            asked.push(other.clone());
            review_for_split_v4(ledger, holder, payment);
        }
    }
    ledger.with_existing_invoice(holder, |_, invoice| {
        invoice.change().offer_mut(id).listed = Some(asked);
    });
}

/// Carries the effects of the last command to other invoices. Puts into REVIEW the related
/// invoices that an overpayment could pay in full, passes disputes on to shares, and ends the
/// reviews for payments with nothing left to split.
pub(crate) fn follow_shared_payments_v4(ledger: &mut Ledger) {
    for payment in std::mem::take(&mut ledger.cx.effects.money_in) {
        review_covered_invoices_v4(ledger, &payment);
    }
    for id in std::mem::take(&mut ledger.cx.effects.newly_due) {
        for payment in earlier_excesses_v4(ledger, &id) {
            review_if_covered_v4(ledger, &id, &payment);
        }
    }
    // An invoice returns to this set only after a question or a part of a share has ended.
    while let Some(holder) = ledger.cx.effects.sharing.pop_first() {
        let sharing = ledger
            .invoice(&holder)
            .and_then(|invoice| invoice.extension.sharing.clone());
        for offer in sharing.into_iter().flat_map(|sharing| sharing.offered) {
            let payment = (holder.clone(), offer.id.clone());
            follow_losses_v4(ledger, &payment, &offer.shares);
            end_idle_questions_v4(ledger, &payment, offer.listed.is_some());
        }
    }
}

/// Puts into REVIEW each related invoice that the excess of this payment could pay in full. For
/// example, a payment of 130 names an invoice of 80. The customer's open invoices of up to 50
/// go to REVIEW.
fn review_covered_invoices_v4(ledger: &mut Ledger, payment: &RecordedPayment) {
    let others = ledger
        .invoice(&payment.0)
        .filter(|invoice| excess_v4(invoice) > 0)
        .into_iter()
        .flat_map(|invoice| ledger.related_invoices(invoice));
    for other in others.map(|other| other.id.clone()).collect::<Vec<_>>() {
        review_if_covered_v4(ledger, &other, payment);
    }
}

/// Puts `other` into REVIEW if the excess of this payment could pay all that is due on it.
fn review_if_covered_v4(ledger: &mut Ledger, other: &InvoiceId, payment: &RecordedPayment) {
    let (holder, id) = payment;
    let (Some(paid), Some(open)) = (ledger.invoice(holder), ledger.invoice(other)) else {
        return;
    };
    let excess = excess_v4(paid).min(left_of_v4(paid, id));
    let is_covered = open.currency() == paid.currency() && open.balance_v4().due <= excess;
    if is_covered && rule!(SharedPaymentReviewed) && review_for_split_v4(ledger, other, payment) {
        ledger.with_existing_invoice(holder, |_, invoice| {
            invoice.change().offer_mut(id);
        });
    }
}

/// Returns the customer's undecided overpayments that may be meant for a debt which is stated
/// only now.
///
/// For example, the customer pays 130 on an invoice of 80, and a job then states one of 50. The
/// 130 may be meant for it. If January's 80 were just paid twice, they are not meant for
/// February's 80, unless those were due by then.
fn earlier_excesses_v4(ledger: &Ledger, id: &InvoiceId) -> Vec<RecordedPayment> {
    let Some((new, bill)) = ledger
        .invoice(id)
        .and_then(|invoice| Some((invoice, invoice.submission.as_ref()?)))
    else {
        return Vec::new();
    };
    let has_due_date = new.stated().and_then(|stated| stated.has_due_date) == Some(true);
    let overpaid = ledger.index.customers.overpaid_by(&bill.customer);
    let overpaid = overpaid.filter_map(|holder| ledger.invoice(holder));
    let mut payments = Vec::new();
    for paid in overpaid.filter(|invoice| invoice.id != *id) {
        let invoiced = paid.stated_amount().map(AmountMinor::get);
        for entry in paid
            .entries_v4()
            .iter()
            .filter(|entry| entry.is_from_outside())
        {
            let fits_its_invoice = Some(paid.amount_of_v4(entry)) == invoiced;
            let was_due = has_due_date && Some(bill.due_at) <= entry.at;
            if (was_due || !fits_its_invoice) && entry_v4(new, &entry.id).is_none() {
                payments.push((paid.id.clone(), entry.id.clone()));
            }
        }
    }
    payments
}

fn review_for_split_v4(ledger: &mut Ledger, id: &InvoiceId, payment: &RecordedPayment) -> bool {
    if ledger
        .invoice(id)
        .is_none_or(|invoice| invoice.balance_v4().due == 0)
    {
        return false;
    }
    ledger.with_existing_invoice(id, |cx, invoice| {
        change_money_v4(cx, invoice, MoneyChangeCauseV4::Other, |_, invoice| {
            let has_failed = invoice.has_failed();
            let sharing = invoice.change().extension.sharing.get_or_insert_default();
            sharing.was_failed |= has_failed;
            if !sharing.questions.contains(payment) && sharing.questions.len() < ENTRIES_MAX {
                sharing.questions.push(payment.clone());
            }
        });
    });
    true
}

fn end_split_review_v4(cx: &mut Context, invoice: &mut InvoiceHandle, payment: &RecordedPayment) {
    if !invoice.awaits_split(payment) {
        return;
    }
    let extension = &invoice.extension;
    let stays_failed = extension.sharing.iter().any(|sharing| sharing.was_failed)
        || extension.order.iter().any(|order| order.caller_retries);
    let cause = if stays_failed {
        MoneyChangeCauseV4::Other
    } else {
        MoneyChangeCauseV4::Answer
    };
    change_money_v4(cx, invoice, cause, |_, invoice| {
        change_sharing_v4(invoice.change(), |sharing| {
            sharing.questions.retain(|question| question != payment)
        });
    });
    invoice.change().reopen_order();
}

fn end_idle_questions_v4(ledger: &mut Ledger, payment: &RecordedPayment, lists_others: bool) {
    let (holder, id) = payment;
    let Some(paid) = ledger.invoice(holder) else {
        return;
    };
    let asked: Vec<_> = ledger
        .invoices_awaiting_split(paid, id)
        .map(|invoice| invoice.id.clone())
        .collect();
    if !asked.is_empty() && left_of_v4(paid, id) > 0 && (lists_others || excess_v4(paid) > 0) {
        return;
    }
    for other in asked.iter().chain([holder]) {
        ledger.with_existing_invoice(other, |cx, invoice| {
            end_split_review_v4(cx, invoice, payment)
        });
    }
    ledger.with_existing_invoice(holder, |_, invoice| {
        let is_needed =
            |offer: &SharedPayment| offer.id != *id || lists_others || !offer.shares.is_empty();
        change_sharing_v4(invoice.change(), |sharing| {
            sharing.offered.retain(is_needed)
        });
    });
}

/// Moves a part of a payment to another invoice, as an operator has decided, and ends that
/// invoice's wait for the split. For example, 50 of a payment of 130 go to the other invoice,
/// as a transfer with the payment's id.
///
/// Without an amount, only the wait ends. A repeat changes nothing. Refuses a payment that
/// billingd has made, another currency, and more than is left of the payment or unpaid on the
/// other invoice. Replies with the other invoice's status.
pub(super) fn split_payment_v4(
    ledger: &mut Ledger,
    split: &SplitPayment,
) -> Result<Reply, Rejection> {
    let payment = (split.invoice.clone(), split.payment.clone());
    let share = share_to_record_v4(ledger, split)?;
    let amount = split.amount.map_or(0, AmountMinor::get);
    if share.is_some()
        || ledger
            .invoice(&split.to)
            .is_some_and(|invoice| invoice.awaits_split(&payment))
    {
        let payment = split.payment.clone();
        let to = split.to.clone();
        let what = AuditEvent::PaymentSplit {
            payment,
            to,
            amount,
        };
        ledger.cx.audit_invoice(&split.invoice, what);
    }
    if share.is_some() {
        ledger.with_existing_invoice(&split.invoice, |cx, invoice| {
            change_money_v4(cx, invoice, MoneyChangeCauseV4::Answer, |_, invoice| {
                let offer = invoice.change().offer_mut(&split.payment);
                offer.shares.push((split.to.clone(), amount));
            });
        });
    }
    ledger.cx.effects.sharing.insert(split.invoice.clone());
    ledger.with_existing_invoice(&split.to, |cx, invoice| {
        end_split_review_v4(cx, invoice, &payment);
        if let Some(share) = &share {
            record_kind_v4(cx, invoice, share)?;

            change_sharing_v4(invoice.change(), |sharing| {
                sharing.received.push(payment.clone())
            });
        }
        invoice.status_reply()
    })
}

/// Checks a split, and returns the transfer to record on the receiving invoice. Returns None if
/// the split moves no money, or is a repeat.
fn share_to_record_v4(
    ledger: &Ledger,
    split: &SplitPayment,
) -> Result<Option<RecordEntry>, Rejection> {
    let invoice = split.invoice.clone();
    let id = &split.payment;
    let from = ledger
        .invoice(&split.invoice)
        .ok_or(Rejection::NotFound { invoice })?;
    let entry = entry_v4(from, id)
        .filter(Entry::is_from_outside)
        .ok_or_else(|| {
            invalid(
                "entry_id",
                "that of a transfer, or of a payment that billingd has not made",
            )
        })?;
    let to = ledger
        .invoice(&split.to)
        .filter(|to| to.id != from.id && to.submission.is_some())
        .ok_or_else(|| invalid("to_invoice_id", "that of another invoice"))?;
    let given = ledger
        .offer(&from.id, id)
        .into_iter()
        .flat_map(|offer| &offer.shares)
        .find(|share| share.0 == to.id)
        .map_or(0, |share| share.1);
    let amount = split.amount.map_or(0, AmountMinor::get);
    if amount == given {
        return Ok(None);
    }
    if given > 0 || to.has_charge(id) || entry_v4(to, id).is_some() {
        return Err(invalid(
            "to_invoice_id",
            "that of an invoice that never had this payment",
        ));
    }
    if entry.currency.or(from.currency()) != to.currency() {
        return Err(invalid(
            "to_invoice_id",
            "that of an invoice in the payment's currency",
        ));
    }
    let most = left_of_v4(from, id).min(to.sums_v4().lacking());
    if amount > most {
        let bound = format!("at most {most}, by the payment's rest and the other invoice's");
        return Err(invalid("amount_minor", bound));
    }
    check_entry_limit_v4(to)?;
    to.next_number()?;
    let mut share = RecordEntry::new(&to.id, id, EntryKind::Transfer);
    share.amount = split.amount;
    share.at = entry.at;
    share.test = entry.test;
    Ok(Some(share))
}

/// Passes the disputes of a split payment on to its shares. The payment's own invoice loses its
/// part first. A share that an operator has struck returns to that invoice.
///
/// For example, the bank takes 100 of 130 back, of which 50 went to another invoice. The first
/// invoice loses its 80, and the other one 20.
fn follow_losses_v4(
    ledger: &mut Ledger,
    (holder, id): &RecordedPayment,
    shares: &[(InvoiceId, u64)],
) {
    let Some(paid) = ledger.invoice(holder) else {
        return;
    };
    let entries = paid.entries_v4();
    let mut left = entry_v4(paid, id)
        .filter(|entry| !entry.struck)
        .map_or(0, |entry| {
            paid.amount_of_v4(&entry) - paid.taken_from_v4(&entries, &entry).1
        });
    let kind = EntryKind::Dispute {
        payment: id.clone(),
    };
    let disputes: Vec<_> = entries
        .iter()
        .filter(|entry| entry.kind == kind)
        .cloned()
        .collect();
    for (to, amount) in shares {
        let lost = amount.saturating_sub(left);
        left = left.saturating_sub(*amount);
        let has_share = ledger.with_existing_invoice(to, |cx, invoice| {
            lower_share_v4(cx, invoice, id, lost, &disputes)
        });
        if !has_share && lost == 0 {
            ledger.with_existing_invoice(holder, |cx, invoice| {
                change_money_v4(cx, invoice, MoneyChangeCauseV4::Other, |_, invoice| {
                    invoice
                        .change()
                        .offer_mut(id)
                        .shares
                        .retain(|share| share.0 != *to);
                });
            });
        }
    }
}

/// Records disputes on a share until they add up to `lost`, or strikes the share if it cannot.
/// Returns false if the share was struck before.
fn lower_share_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    id: &Reference,
    lost: u64,
    disputes: &[Entry],
) -> bool {
    let Some(share) = entry_v4(invoice, id).filter(|entry| !entry.struck) else {
        return false;
    };
    for won in disputes.iter().filter(|dispute| dispute.struck) {
        strike_with_payment_v4(cx, invoice, &won.id);
    }
    let dispute = disputes.iter().rfind(|dispute| !dispute.struck);
    let recorded = invoice.taken_from_v4(&invoice.entries_v4(), &share).1;
    let Ok(more) = AmountMinor::new(lost.saturating_sub(recorded)) else {
        return true;
    };
    let is_recorded = dispute
        .filter(|dispute| entry_v4(invoice, &dispute.id).is_none())
        .is_some_and(|dispute| {
            let mut record = RecordEntry::new(&invoice.id, &dispute.id, dispute.kind.clone());
            record.amount = Some(more);
            record.at = dispute.at;
            record_kind_v4(cx, invoice, &record).is_ok()
        });
    if !is_recorded {
        strike_with_payment_v4(cx, invoice, id);
    }
    true
}

fn strike_with_payment_v4(cx: &mut Context, invoice: &mut InvoiceHandle, id: &Reference) {
    if entry_v4(invoice, id).is_some_and(|entry| !entry.struck)
        && let Ok(evidence) = Evidence::new("it no longer counts on the invoice of its payment")
    {
        change_money_v4(cx, invoice, MoneyChangeCauseV4::Other, |cx, invoice| {
            remove_entry_v4(cx, invoice, id, &evidence);
        });
    }
}

/// Returns the money above the debt. Unlike the sum to refund, it includes payments in review.
fn excess_v4(invoice: &Invoice) -> u64 {
    let balance = invoice.balance_v4();
    balance.paid.saturating_sub(balance.refunded + balance.owed)
}

fn left_of_v4(invoice: &Invoice, id: &Reference) -> u64 {
    entry_v4(invoice, id)
        .filter(|entry| !entry.struck)
        .map_or(0, |entry| {
            let (refunded, disputed) = invoice.taken_from_v4(&invoice.entries_v4(), &entry);
            invoice
                .amount_of_v4(&entry)
                .saturating_sub(refunded + disputed + invoice.moved_from_v4(id))
        })
}
