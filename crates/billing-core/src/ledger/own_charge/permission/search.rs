//! Takes the answer of a look-up: records what it has found, and then what it has not.

use billing_leases::Attempt;
use billing_types::limits::LOOK_UP_FRESH_MS;
use billing_types::own_charge::BeginRefusal;
use billing_types::{
    AnswerSearch, AttemptNumber, Found, OwnChargeState, OwnPayment, PaymentStatus, Rejection,
    Reply, SearchAnswer, rule,
};

use super::found::{Search, Shown, ranked, record_found};
use super::look_up::{end_lost_attempt, record_no_payment};
use super::proof::{is_believed, is_check_due, note_checked, note_found};
use super::tickets::{is_current, is_recent, search_of_attempt};
use crate::ledger::attempt::{ReportedAttempt, check_key};
use crate::ledger::money::derived_id;
use crate::ledger::own_charge::invoice::versions::reply_with;
use crate::ledger::own_charge::payment::outcome::{id_of, record_attempts_payment};
use crate::ledger::own_charge::payment::tracked::{is_unresolved, succeeded};
use crate::ledger::own_charge::state::{check_is_own, own_reply};
use crate::ledger::record::{Context, InvoiceHandle, Phase};

/// Records the answer of a look-up, and replies with what Begin would answer now.
pub(crate) fn answer_search(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    answer: &AnswerSearch,
) -> Result<Reply, Rejection> {
    check_key(cx, &invoice.id, &answer.key)?;
    check_is_own(invoice)?;
    let number = answer.key.number;
    let ticket = answer.ticket.ticket;
    let attempt = invoice.attempt(number);
    let is_of_provider = attempt.and_then(search_of_attempt) == Some(answer.ticket.search);
    let asked_on = answer.ticket.asked_on;
    let search = Search {
        key: &answer.key,
        asked_at: ticket.asked_at,
        is_current: is_current(cx, invoice, number, ticket) || !rule!(AnswerCountsForItsState),
        is_check: is_of_provider
            && attempt.is_some_and(|attempt| is_check_due(cx, invoice, attempt, asked_on)),
        number_last: invoice.slot.number_last(),
        all: match &answer.answer {
            SearchAnswer::All(all) => all,
            _ => &[],
        },
    };

    let shown = record_all(cx, invoice, &search, &answer.answer)?;
    if is_of_provider && shown == Shown::Payment {
        note_found(cx, invoice, number);
    }
    if search.is_check {
        let is_missed = shown != Shown::Payment && invoice.payment_of_attempt(number).is_some();
        note_checked(cx, invoice, number, is_missed);
    }
    match shown {
        Shown::NoPayment if search.is_current => {
            record_absence(cx, invoice, answer, is_of_provider)?
        }
        Shown::Payment => note_arrived(invoice, number),
        Shown::NoPayment | Shown::Unclear => {}
    }
    let is_awaited = end_wait_for_answer(invoice);
    let reply = own_reply(cx, invoice);
    if is_awaited && (shown == Shown::Unclear || !is_recent(cx, ticket)) {
        // The same look-up would be of no more use, so the caller must not repeat it at once.
        let wait_ms = LOOK_UP_FRESH_MS;
        return Ok(reply_with(invoice, OwnChargeState::NotBefore { wait_ms }));
    }
    Ok(reply)
}

/// Records each status of the answer.
fn record_all(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    search: &Search<'_>,
    answer: &SearchAnswer,
) -> Result<Shown, Rejection> {
    match answer {
        SearchAnswer::NoPayment => Ok(Shown::NoPayment),
        SearchAnswer::One(found) => record_one(cx, invoice, search, found),
        SearchAnswer::ChargedWithoutId { amount, currency } => {
            let payment = OwnPayment {
                id: None,
                amount: *amount,
                currency: *currency,
            };
            record_without_id(cx, invoice, search, &payment)
        }
        SearchAnswer::All(all) => Ok(record_list(cx, invoice, search, all)),
    }
}

/// Records the one status that answers for the key.
fn record_one(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    search: &Search<'_>,
    found: &Found,
) -> Result<Shown, Rejection> {
    let shown = record_found(cx, invoice, search, found, true)?;
    let is_open = is_unresolved(invoice, Some(search.key.number));
    if matches!(found.status, PaymentStatus::Failed(_))
        && is_open
        && !rule!(OtherFailureIsNoPayment)
    {
        end_lost_attempt(cx, invoice, search.asked_at);
    }
    Ok(shown)
}

/// A success without an id is the attempt's payment, whichever id that has or gets.
fn record_without_id(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    search: &Search<'_>,
    payment: &OwnPayment,
) -> Result<Shown, Rejection> {
    let number = search.key.number;
    let attempt = invoice
        .attempt(number)
        .filter(|attempt| attempt.own().is_some());
    let id = match (attempt, id_of(invoice, number, payment)) {
        (_, Some(id)) => id,
        (None, None) => derived_id(search.key),
        (Some(attempt), None) => {
            if !attempt.has_had_payment() {
                let keyed = ReportedAttempt::resolved(number);
                record_attempts_payment(cx, invoice, keyed, payment, None, None)?;
            }
            return Ok(Shown::Payment);
        }
    };
    let found = Found::new(id, succeeded(payment.amount, payment.currency));
    record_one(cx, invoice, search, &found)
}

/// Records a list. A status that the ledger refuses does not keep the others from counting.
fn record_list(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    search: &Search<'_>,
    all: &[Found],
) -> Shown {
    let mut shown = Shown::NoPayment;
    for found in ranked(all) {
        let recorded = record_found(cx, invoice, search, found, false);
        shown = shown.max(recorded.unwrap_or(Shown::Unclear));
    }
    shown
}

/// Notes that a request which was reported as not sent has made a payment. Its key is then neither
/// sent nor asked about again.
fn note_arrived(invoice: &mut InvoiceHandle, number: AttemptNumber) {
    if invoice.attempt(number).is_some_and(Attempt::was_not_sent) {
        invoice.change().slot.forbid_further_holders(number);
        note_looked_up(invoice, number);
    }
}

fn note_looked_up(invoice: &mut InvoiceHandle, number: AttemptNumber) {
    if let Some(extension) = invoice.change().slot.extension_mut(number) {
        *extension.was_looked_up = Some(());
    }
}

/// Takes the word that the key has no payment. It may end the attempt, and lets the next Begin
/// send that key.
fn record_absence(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    answer: &AnswerSearch,
    is_of_provider: bool,
) -> Result<(), Rejection> {
    let number = answer.key.number;
    let ticket = answer.ticket;
    match invoice.attempt(number) {
        Some(attempt) if attempt.is_unresolved() => {
            let is_proven = is_of_provider && is_believed(cx, attempt);
            record_no_payment(cx, invoice, ticket.ticket.asked_at, is_proven)?;
        }
        Some(attempt) if attempt.has_had_payment() => return Ok(()),
        Some(_) => note_looked_up(invoice, number),
        None => {}
    }
    // What the answer has brought may have changed the invoice.
    let is_fresh = is_recent(cx, ticket.ticket) && is_current(cx, invoice, number, ticket.ticket);
    if invoice.phase == Phase::Ready && is_fresh {
        invoice.change().extension.answered_ticket = Some(Box::new(ticket));
    }
    Ok(())
}

/// Forgets an unanswered ticket, if the invoice now waits for something else. An answer that brings
/// no progress leaves it, so that a person is told in the end. Returns whether it is left.
fn end_wait_for_answer(invoice: &mut InvoiceHandle) -> bool {
    let refused = invoice.extension.refused_begins.as_ref();
    let is_awaited = refused.is_some_and(|refused| refused.cause == BeginRefusal::LookUpUnanswered);
    if is_awaited && (invoice.phase != Phase::Ready || invoice.may_be_charged()) {
        invoice.change().extension.refused_begins = None;
        return false;
    }
    is_awaited
}
