//! Lets an invoice be charged again, or sooner, on a person's word.

use billing_account::{Account, Question};
use billing_types::order::BeforeCustomer;
use billing_types::{
    AmountMinor, AuditEvent, ClusterTime, FactKind, Owner, Rejection, Reply, RequeueInvoice,
    RetryInvoice, Rise, StopReason, invalid, rule,
};

use super::change::append_facts;
use super::doubts::check_news_recorded;
use super::journal::{append_fact, check_room, follow_journal, new_fact, open_journal};
use super::status::{MoneyChangeCause, review_reason};
use crate::ledger::attempt::{check_not_charged, review_if_unanswered};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Makes a FAILED, CANCELLED or REVIEW invoice PENDING again, with a fresh retry schedule.
/// Refused while an attempt is unresolved, payments are in REVIEW or look-ups are in question,
/// or if nothing would be due. A CANCELLED invoice loses its charge request, if any, and the
/// operator then owns its debt. It goes to REVIEW instead if it is not clear how much is due. A
/// PAID own invoice is requeued only for its open sum.
///
/// If the review is only about disputes, the requeue confirms that the amount of the invoice's
/// row includes them. If nothing is then due or the row is closed, the balance decides the
/// status.
///
/// It also accepts a rise of the row that the operator must have seen: see `rise_for_requeue`.
pub(crate) fn requeue_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    requeue: &RequeueInvoice,
) -> Result<Reply, Rejection> {
    let account = invoice.account();
    let is_about_disputes = account.questions_only_disputes() && invoice.share_question().is_none();
    let is_uncollected = invoice.is_settled() && account.sums.uncollected() > 0;
    check_requeue(invoice, is_about_disputes, is_uncollected)?;
    let mut facts: Vec<FactKind> = account
        .questions
        .iter()
        .filter(|(_, question)| *question != Question::RefundPurpose)
        .map(|(entry, _)| FactKind::Confirmed {
            entry: entry.clone(),
        })
        .collect();
    let answers = facts.clone();
    let has_closing = account.row().is_some_and(|row| row.closing.is_some());
    let is_closed = account.book.cancellation.is_some() || has_closing || is_uncollected;
    if is_closed || account.is_stopped_by_loss {
        check_room(invoice)?;
        facts.push(FactKind::Requeued);
    }
    let rise = rise_for_requeue(invoice, &account);
    if let Some(rise) = &rise {
        check_room(invoice)?;
        facts.push(FactKind::RiseAccepted(rise.clone()));
    }
    let owed = invoice.account_after(facts.iter().map(|kind| new_fact(cx, invoice, kind.clone())));
    let is_unclear = review_reason(invoice, &owed).is_some();
    let is_settled = owed.balance.due == 0 && !is_unclear;
    let what = AuditEvent::Requeued {
        reason: requeue.reason.clone(),
    };
    if is_about_disputes && (is_settled || invoice.has_closed_row()) {
        cx.audit_invoice(&invoice.id, what);
        return append_facts(cx, invoice, MoneyChangeCause::Answer, answers);
    }
    if is_settled || (is_unclear && invoice.phase != Phase::Cancelled) {
        let bound = if owed.rise.is_some() || invoice.extension.awaited_void_row.is_some() {
            "that of an invoice without a question about a row: answer that first"
        } else if owed.lost_change().is_some() {
            "that of an invoice without a question about a restore: answer that first"
        } else {
            "an invoice on which something is due"
        };
        return Err(invalid("invoice_id", bound));
    }
    cx.audit_invoice(&invoice.id, what);
    if let Some(rise) = rise {
        audit_rise(cx, invoice, rise.open, false);
    }
    if is_unclear {
        open_journal(invoice.change());
        restart_collection(invoice.change(), cx.scalars.now);
        return append_facts(cx, invoice, MoneyChangeCause::Other, facts);
    }
    if !facts.is_empty() || invoice.has_balance() {
        open_journal(invoice.change());
        for fact in facts {
            append_fact(cx, invoice, fact);
        }
        follow_journal(cx, invoice);
    }
    if owed.balance.due > account.balance.due {
        cx.effects.newly_due.push(invoice.id.clone());
    }
    collect_again(invoice.change(), cx.scalars.now);
    invoice.status_reply()
}

/// Ends the wait before the invoice's next attempt, unless the invoice is leased. Requeues a
/// FAILED invoice, unless `only_waiting` is set. Refuses a PAID, CANCELLED or REVIEW invoice,
/// and one with a pending own payment.
///
/// The wait for the provider or for a customer attempt ends too, but `only_waiting` leaves a
/// customer attempt alone. The invoice goes to REVIEW if only an operator can then resolve its
/// attempt.
pub(crate) fn retry_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    retry: &RetryInvoice,
) -> Result<Reply, Rejection> {
    let id = &retry.invoice;
    let now = cx.scalars.now;
    if !retry.only_waiting {
        invoice.check_nothing_pending()?;
    }
    match invoice.phase {
        Phase::Ready => {}
        Phase::Failed if retry.only_waiting => return invoice.status_reply(),
        Phase::Failed => {
            return requeue_invoice(
                cx,
                invoice,
                &RequeueInvoice {
                    invoice: id.clone(),
                    reason: retry.reason.clone(),
                },
            );
        }
        Phase::Paid | Phase::Review(_) | Phase::Cancelled => {
            check_not_charged(invoice)?;
            return Err(invoice.wrong_status("PENDING, IN_DOUBT, WAITING or FAILED"));
        }
    }
    if invoice.has_customer_attempt() && retry.only_waiting {
        return invoice.status_reply(); // A new payer must not end the customer's payment.
    }
    if invoice.extension.before_customer.is_some() {
        // The retry follows once a worker has cancelled the customer's payment.
        invoice.change().extension.before_customer = Some(BeforeCustomer {
            was_failed: false,
            next_try: now,
        });
    }
    // Only an operator ends the hour after an undo.
    let ends_grace = !retry.only_waiting && invoice.extension.grace_until > Some(now);
    if ends_grace {
        invoice.change().extension.grace_until = None;
    }
    let waits = invoice.next_try > now || invoice.waiting_until.is_some() || ends_grace;
    if waits && !invoice.is_leased() {
        let changed = invoice.change();
        changed.next_try = now;
        changed.waiting_until = None;
        changed.end_hold();
        let what = AuditEvent::RetriedNow {
            reason: retry.reason.clone(),
        };
        cx.audit_invoice(id, what);
        review_if_unanswered(cx, invoice);
    }
    invoice.status_reply()
}

fn check_requeue(
    invoice: &Invoice,
    is_about_disputes: bool,
    is_uncollected: bool,
) -> Result<(), Rejection> {
    invoice.check_nothing_pending()?;
    check_news_recorded(invoice)?;
    if invoice.asks_about_look_up() {
        let bound = "that of an invoice whose look-ups are not in question: search the provider \
                     for its payments, and run `billingctl invoice answer --look-up-checked`";
        return Err(invalid("invoice_id", bound));
    }
    if is_uncollected {
        return Ok(());
    }
    let is_checked = match invoice.unresolved_attempt() {
        Some(_) => rule!(RequeueWaitsForAttempt),
        None => !is_about_disputes,
    };
    if is_checked {
        check_not_charged(invoice)?;
    }
    let id = invoice.id.clone();
    match invoice.phase {
        _ if invoice.submission.is_none() => Err(Rejection::NotSubmitted { invoice: id }),
        Phase::Failed | Phase::Cancelled | Phase::Review(_) => Ok(()),
        Phase::Ready | Phase::Paid => Err(invoice.wrong_status("FAILED, CANCELLED or REVIEW")),
    }
}

/// Makes the invoice PENDING and due now, with all its retries.
fn collect_again(invoice: &mut Invoice, now: ClusterTime) {
    restart_collection(invoice, now);
    invoice.phase = Phase::Ready;
    if !rule!(RequeueWaitsForAttempt) {
        invoice.slot.sabotage_attempt();
    }
}

/// Drops the waits and failures from before a requeue, also if a REVIEW comes first.
fn restart_collection(invoice: &mut Invoice, now: ClusterTime) {
    // A worker must see that an operator has overruled its suspicion of a repeat.
    invoice
        .extension
        .stop_reason
        .take_if(|reason| *reason != StopReason::RowRepeated);
    // Cancel and requeue is how an operator drops a charge request for a wrong customer or
    // account. The cancellation has removed the request's details already.
    if invoice.phase == Phase::Cancelled
        && invoice.extension.order.take().is_some()
        && let Some(stated) = &mut invoice.extension.stated
    {
        stated.owner = Owner::Operator;
    }
    invoice.extension.suspended = None;
    invoice.extension.grace_until = None;
    invoice.restart_schedule(now);
}

pub(crate) fn audit_rise(cx: &mut Context, invoice: &Invoice, open: AmountMinor, by_limit: bool) {
    let what = AuditEvent::RiseAccepted { open, by_limit };
    cx.audit_invoice(&invoice.id, what);
}

/// Returns the rise that a requeue accepts. A requeue names no amount, so the operator must have
/// seen this one: it is the only amount that the ledger has ever asked about. The requeue of a
/// closed row is a worker's, and accepts nothing.
fn rise_for_requeue(invoice: &Invoice, account: &Account) -> Option<Box<Rise>> {
    let is_seen = invoice.extension.rises_asked == Some(1)
        && !invoice.has_closed_row()
        && account.stop_reason().is_none();
    invoice.extension.rise.clone().filter(|_| is_seen)
}
