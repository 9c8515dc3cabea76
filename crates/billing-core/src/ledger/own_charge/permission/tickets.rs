//! Decides when a caller must run its look-up, and for which key. Takes no answer.

use billing_leases::Attempt;
use billing_types::limits::LOOK_UP_FRESH_MS;
use billing_types::{
    Addition, AttemptNumber, ClusterTime, FinishOwnCharge, LookUpTicket, OwnChargeState, OwnLease,
    OwnOutcome, ProviderId, Rejection, Reply, SearchQuestion, SearchTicket, rule,
};

use super::look_up::{awaited_attempt, with_older_ticket};
use super::proof::{is_believed, is_check_due};
use super::refusals::refusal_of_other_payer;
use super::request::Begin;
use super::unsent::kept_key;
use crate::digest::{Tag, digest};
use crate::ledger::attempt::own_key;
use crate::ledger::own_charge::state::own_refusal;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// The `search` of a ticket whose state names the pending payment.
const BY_PAYMENT_ID: u64 = 0;

/// Adds a ticket to a refusal, if the caller can look up an attempt whose outcome is missing, or
/// can check a payment.
pub(super) fn with_ticket(
    cx: &Context,
    invoice: &Invoice,
    begin: &Begin<'_>,
    state: OwnChargeState,
) -> OwnChargeState {
    if !cx.has(Addition::ProvenLookUps) {
        return with_older_ticket(cx, invoice, begin.caller, state);
    }
    let (number, search) = match state {
        _ if !begin.caller.has_look_up => return state,
        OwnChargeState::Pending { .. } if rule!(OnlyOutcomeEndsPending) => {
            (number_of_pending(cx, invoice), BY_PAYMENT_ID)
        }
        OwnChargeState::Pending { .. } | OwnChargeState::OutcomeUnknown { .. } => {
            let attempt = awaited_attempt(invoice).filter(|open| open.has_setting_of(begin.caller));
            (attempt.map(|open| open.number), search_of(begin))
        }
        OwnChargeState::Paid { .. }
        | OwnChargeState::Cancelled
        | OwnChargeState::NeedsPerson { .. } => {
            (number_to_check(cx, invoice, begin), search_of(begin))
        }
        _ => return state,
    };
    match number {
        Some(number) => ask(cx, invoice, number, search, state),
        None => state,
    }
}

/// Returns the number under which to ask about the pending payment. One that only a look-up has
/// shown has no attempt, and may get no webhook either. Nor may one that is past its expected end.
fn number_of_pending(cx: &Context, invoice: &Invoice) -> Option<AttemptNumber> {
    if let Some(attempt) = awaited_attempt(invoice) {
        return Some(attempt.number);
    }
    let payment = invoice.awaited_payment()?;
    let pending = payment.pending?;
    if pending.heard_at.is_some() && pending.expected_at.is_none_or(|at| at > cx.wall_earliest()) {
        return None;
    }
    payment.attempt.or(invoice.next_number().ok())
}

fn number_to_check(cx: &Context, invoice: &Invoice, begin: &Begin<'_>) -> Option<AttemptNumber> {
    let attempt = invoice.attempts().rfind(|attempt| {
        is_check_due(cx, invoice, attempt, cx.wall_earliest())
            && search_of_attempt(attempt) == Some(search_of(begin))
    })?;
    // Another payer must hear nothing of this payment.
    let is_payer = refusal_of_other_payer(cx, invoice, &begin.debt).is_none();
    is_payer.then_some(attempt.number)
}

/// Returns the refusal of a caller that would get a permission, and must run its look-up first.
pub(super) fn look_up_before_permission(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    begin: &Begin<'_>,
) -> Result<Option<OwnChargeState>, Rejection> {
    if !cx.has(Addition::ProvenLookUps) || !begin.caller.has_look_up || !rule!(LookUpComesFirst) {
        return Ok(None);
    }
    if let OwnLease::Held(token) = begin.lease {
        invoice.check_token(*token)?;
    }
    let open = invoice.unresolved_attempt().map(|attempt| attempt.number);
    let used = open
        .or_else(|| kept_key(cx, invoice, begin))
        .or_else(|| unasked_unsent_attempt(invoice, begin));
    let number = match used {
        Some(number) => number,
        None => invoice.next_number()?,
    };
    if has_fresh_answer(cx, invoice, number, search_of(begin)) {
        return Ok(None);
    }
    if invoice.extension.answered_ticket.is_some() {
        invoice.change().extension.answered_ticket = None;
    }
    // The look-up must know that the attempt is open, although the caller could continue it.
    let state = own_refusal(cx, invoice, begin.token(), false)
        .unwrap_or(OwnChargeState::NotBefore { wait_ms: 0 });
    Ok(Some(ask(cx, invoice, number, search_of(begin), state)))
}

/// Returns the newest attempt if it was reported as not sent, and no look-up has confirmed that.
fn unasked_unsent_attempt(invoice: &Invoice, begin: &Begin<'_>) -> Option<AttemptNumber> {
    let newest = invoice
        .attempts()
        .rfind(|attempt| attempt.own().is_some())?;
    let is_unasked = newest.was_not_sent()
        && newest.extension.was_looked_up.is_none()
        && newest.has_setting_of(begin.caller);
    (is_unasked && rule!(UnsentKeyIsAskedAbout)).then_some(newest.number)
}

/// Whether a look-up like the caller's has just found no payment for this number.
fn has_fresh_answer(cx: &Context, invoice: &Invoice, number: AttemptNumber, search: u64) -> bool {
    let answered = invoice.extension.answered_ticket.as_ref();
    answered.is_some_and(|answered| {
        answered.search == search
            && is_recent(cx, answered.ticket)
            && is_current(cx, invoice, number, answered.ticket)
    })
}

pub(super) fn is_recent(cx: &Context, ticket: LookUpTicket) -> bool {
    ticket.asked_at.ms_until(cx.scalars.now) <= LOOK_UP_FRESH_MS || !rule!(AnswerMustBeFresh)
}

/// Adds a ticket to the reply of a holder that has made a payment, if its look-up has no proof.
pub(super) fn with_ticket_for_proof(
    cx: &Context,
    invoice: &Invoice,
    finish: &FinishOwnCharge,
    reply: Reply,
) -> Reply {
    let has_payment = matches!(
        finish.outcome,
        OwnOutcome::Charged(_) | OwnOutcome::Pending(_) | OwnOutcome::PendingIn(..)
    );
    let number = finish.key.number;
    let unproven = invoice.attempt(number).filter(|attempt| {
        has_payment
            && attempt.has_look_up()
            && attempt.was_permitted_to(finish.token)
            && !is_believed(cx, attempt)
            && rule!(PaymentAsksForProof)
    });
    match (unproven.and_then(search_of_attempt), reply) {
        (Some(search), Reply::OwnChargeState(state)) => {
            Reply::OwnChargeState(Box::new(ask(cx, invoice, number, search, *state)))
        }
        (_, reply) => reply,
    }
}

/// Adds the question about attempt `number` to the state.
fn ask(
    cx: &Context,
    invoice: &Invoice,
    number: AttemptNumber,
    search: u64,
    state: OwnChargeState,
) -> OwnChargeState {
    let Some(debt) = invoice.debt() else {
        return state;
    };
    let former = invoice
        .attempt(number)
        .and_then(|attempt| attempt.extension.has_former_payer)
        .and_then(|()| invoice.extension.former_payers.as_ref()?.last());
    let ticket = ticket_at(cx, invoice, number, cx.scalars.now);
    OwnChargeState::Search {
        state: Box::new(state),
        question: Box::new(SearchQuestion {
            key: own_key(cx, invoice, number),
            customer: former.map_or(debt.customer, |payer| payer.customer.clone()),
            currency: debt.currency,
            ticket: SearchTicket {
                ticket,
                search,
                asked_on: cx.wall_earliest(),
            },
        }),
    }
}

/// Whether the invoice and the leader are as they were when the caller was asked about this number.
pub(super) fn is_current(
    cx: &Context,
    invoice: &Invoice,
    number: AttemptNumber,
    ticket: LookUpTicket,
) -> bool {
    ticket.asked_at <= cx.scalars.now && ticket_at(cx, invoice, number, ticket.asked_at) == ticket
}

/// The digest includes the leader, because a ledger that was rolled back has a new one. It may have
/// lost a payment that was made after the look-up.
fn ticket_at(
    cx: &Context,
    invoice: &Invoice,
    number: AttemptNumber,
    asked_at: ClusterTime,
) -> LookUpTicket {
    let attempt = invoice.attempt(number);
    let state = (
        &invoice.id,
        invoice.debt().map(|debt| (debt.customer, debt.currency)),
        (number, invoice.slot.number_last()),
        attempt.map(|attempt| (attempt, &attempt.extension.running_holders)),
        invoice.tracked_payments(),
        invoice.journal().len(),
        rule!(AnswerIsOfOneLeader).then_some(cx.leader_since),
        asked_at,
    );
    LookUpTicket {
        asked_at,
        state: digest(Tag::Ticket, &state, &mut Vec::new()) as u64,
    }
}

fn search_of(begin: &Begin<'_>) -> u64 {
    search_digest(begin.provider, begin.caller.sends_reference)
}

/// Returns the `search` of the callers that can prove something about this attempt.
pub(super) fn search_of_attempt(attempt: &Attempt) -> Option<u64> {
    let provider = attempt.extension.provider.as_ref()?;
    Some(search_digest(provider.as_ref(), attempt.sends_reference()))
}

/// The result is never [`BY_PAYMENT_ID`].
fn search_digest(provider: Option<&ProviderId>, sends_reference: bool) -> u64 {
    let provider = provider.filter(|_| rule!(CallerNamesProvider));
    let setting = sends_reference && rule!(SameSettingContinues);
    digest(Tag::Ticket, &(provider, setting), &mut Vec::new()) as u64 | 1
}
