//! Gives an application the permission to send one request to its provider. Ends no attempt.

use std::sync::{Arc, LazyLock};

use billing_leases::Attempt;
use billing_types::limits::ALL_PROVIDERS;
use billing_types::own_charge::RunningHolder;
use billing_types::{
    AccountId, AcquireLease, Addition, Admission, AttemptState, BeginCharge, ClusterTime,
    FencingToken, InvoiceStatus, OwnChargeState, OwnLease, OwnPermission, OwnTimes, ProviderId,
    Rejection, Reply, Requester, ReviewReason, Terms, TtlMs, ValidForMs, WaitMs, WallTime, rule,
};

use super::look_up::{awaits_look_up, take_callers_terms};
use super::refusals::{check_own_lease, grant_begin, refuse_begin};
use super::request::Begin;
use super::tickets::{look_up_before_permission, with_ticket};
use super::unsent::{kept_key, look_up_unsent, resume_unsent};
use crate::ledger::attempt::{check_not_paused, open_attempt, own_key, put_in_review, take_over};
use crate::ledger::lease::{held_by_other, lease_view};
use crate::ledger::own_charge::state::{give_to_application, may_continue, own_refusal};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// The account in the terms of an own attempt. Its provider is `manual`, because the ledger cannot
/// know whether the application charges in live or test mode.
static APPLICATION: LazyLock<AccountId> =
    LazyLock::new(|| AccountId::new("application").expect("a short word"));

/// Returns the permission that a repeat has got before, or the reason for a refusal. Returns
/// None if the caller gets a new permission.
pub(crate) fn answer_without_new_permission(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &Begin<'_>,
) -> Result<Option<Reply>, Rejection> {
    if is_repeated_by(invoice, begin)
        && let Some(permission) = own_permission(cx, invoice)
    {
        return Ok(Some(grant_begin(cx, invoice, begin, permission)));
    }
    take_callers_terms(cx, invoice, begin);
    take_callers_provider(cx, invoice, begin);
    review_if_key_has_expired(cx, invoice);
    if let Some(state) = refusal_of_caller(cx, invoice, begin) {
        let state = with_ticket(cx, invoice, begin, state);
        return Ok(Some(refuse_begin(cx, invoice, begin, state)));
    }
    if let Some(state) = refusal_of_provider(cx, invoice, begin) {
        return Ok(Some(refuse_begin(cx, invoice, begin, state)));
    }
    if let Some(state) = look_up_before_permission(cx, invoice, begin)? {
        return Ok(Some(refuse_begin(cx, invoice, begin, state)));
    }
    check_own_lease(cx, invoice, begin)?;
    Ok(None)
}

/// Returns the request for the caller's lease, unless it holds one already.
pub(crate) fn lease_request(
    cx: &Context,
    begin: &Begin<'_>,
) -> Result<Option<AcquireLease>, Rejection> {
    let OwnLease::New { holder, ttl } = begin.lease else {
        return Ok(None);
    };
    let requester = Requester::Implicit {
        request: begin.request,
        holder: holder.clone(),
        ttl: ttl.unwrap_or(TtlMs::OWN_CHARGE.min(cx.config.ttl_max)),
    };
    Ok(Some(AcquireLease {
        invoice: begin.invoice.clone(),
        requester,
        wait: WaitMs::new(0)?,
    }))
}

/// Opens an attempt for the holder of the invoice's lease, or lets it continue the open or the
/// unsent one with a new send window.
pub(crate) fn permit(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &Begin<'_>,
) -> Result<Reply, Rejection> {
    let lease = lease_view(cx, invoice).ok_or_else(|| held_by_other(cx, invoice))?;
    let charge = BeginCharge {
        invoice: begin.invoice.clone(),
        token: lease.token,
        terms: Arc::new(Terms {
            account: APPLICATION.clone(),
            valid_for: begin.times.send_window,
            in_flight_max: begin.times.in_flight,
            ..Terms::manual()
        }),
    };
    if invoice.unresolved_attempt().is_some() {
        take_over(cx, invoice, &charge)?;
        invoice.change().slot.start_send_window(cx.lease_time());
    } else if let Some(number) = kept_key(cx, invoice, begin) {
        resume_unsent(cx, invoice, number, lease.token)?;
        invoice.change().slot.start_send_window(cx.lease_time());
        take_callers_terms(cx, invoice, begin);
    } else {
        open_attempt(cx, invoice, &charge, begin.amount)?;
        give_to_application(invoice);
        if cx.has(Addition::OwnPayments) {
            let extension = invoice.attempt_extension();
            *extension.sends_reference = begin.caller.sends_reference.then_some(());
            *extension.has_look_up = begin.caller.has_look_up.then_some(());
            *extension.began_at = Some(cx.wall_earliest());
        }
    }
    if cx.has(Addition::ProvenLookUps) {
        *invoice.attempt_extension().provider = Some(begin.provider.cloned());
        take_callers_provider(cx, invoice, begin);
        invoice.change().extension.answered_ticket = None;
    }
    let holder = RunningHolder {
        token: lease.token,
        name: lease.holder,
        request: begin.request,
    };
    let continued_until = continued_until(cx, &begin.times);
    let follows_holders = cx.has(Addition::OwnPayments);
    let slot = &mut invoice.change().slot;
    slot.add_holder(holder, continued_until, follows_holders);
    let permission = own_permission(cx, invoice).ok_or_else(|| held_by_other(cx, invoice))?;
    Ok(grant_begin(cx, invoice, begin, permission))
}

/// Gives an invoice without a provider that of its caller. Only a submission replaces one, because a
/// caller may turn to a second provider for one attempt.
fn take_callers_provider(cx: &Context, invoice: &mut InvoiceHandle, begin: &Begin<'_>) {
    let is_new = invoice.extension.provider.is_none() && invoice.has_own_charges();
    if is_new && cx.has(Addition::DueInvoices) {
        invoice.change().extension.provider = Some(begin.provider.cloned());
    }
}

/// Whether this request repeats the Begin that has got the newest permission.
fn is_repeated_by(invoice: &Invoice, begin: &Begin<'_>) -> bool {
    let Some(attempt) = invoice.unresolved_attempt() else {
        return false;
    };
    attempt.own().is_some_and(|own| {
        let is_same_caller = match begin.lease {
            OwnLease::New { holder, .. } => own.holders.last() == Some(holder),
            OwnLease::Held(token) => *token == attempt.token,
        };
        begin.is_repeat
            && begin.request == own.request
            && is_same_caller
            && invoice.amount_of_attempt(attempt) == Some(begin.amount)
    })
}

/// Asks a person about an attempt in doubt that no caller can continue or look up any more. After
/// an outage, the wall clock ends a key's life before the cluster time does.
fn review_if_key_has_expired(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let is_unanswered = |attempt: &Attempt| !may_continue(cx, attempt) && !attempt.has_look_up();
    if invoice.status() == InvoiceStatus::InDoubt
        && invoice.unresolved_attempt().is_some_and(is_unanswered)
    {
        put_in_review(cx, invoice, ReviewReason::Unanswered);
    }
}

/// Returns why this caller may not charge the invoice now.
fn refusal_of_caller(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &Begin<'_>,
) -> Option<OwnChargeState> {
    let can_continue = can_send_key_again(cx, invoice, begin);
    if let Some(state) = own_refusal(cx, invoice, begin.token(), can_continue) {
        return Some(state);
    }
    if let Some(state) = refusal_of_terms(cx, invoice, begin) {
        return Some(state);
    }
    if look_up_unsent(cx, invoice, begin) {
        return own_refusal(cx, invoice, FencingToken::NONE, false);
    }
    None
}

/// Returns the pause or the outage of the caller's provider. An outage lets an open attempt
/// continue, because that risks no further invoice.
fn refusal_of_provider(
    cx: &Context,
    invoice: &Invoice,
    begin: &Begin<'_>,
) -> Option<OwnChargeState> {
    if let Some(Err(why)) = begin.provider.map(|name| check_not_paused(cx, name)) {
        return Some(OwnChargeState::Paused(why));
    }
    match begin.admission {
        Admission::Withheld { wait_ms } if invoice.unresolved_attempt().is_none() => {
            Some(OwnChargeState::Withheld {
                provider: begin
                    .provider
                    .cloned()
                    .or(ProviderId::new(ALL_PROVIDERS).ok())?,
                wait_ms,
            })
        }
        Admission::Withheld { .. } | Admission::Open | Admission::Probe => None,
    }
}

/// Refuses a send window that is over at once by one of the nodes' clocks, and another amount
/// than is due.
fn refusal_of_terms(cx: &Context, invoice: &Invoice, begin: &Begin<'_>) -> Option<OwnChargeState> {
    let apart_ms = cx.wall_earliest().ms_until(cx.wall_latest());
    let fixed = invoice.unresolved_attempt().map(Attempt::send_window_ms);
    if apart_ms >= fixed.unwrap_or(begin.times.send_window.get()) {
        let why = Rejection::ClocksDisagree { apart_ms };
        return Some(OwnChargeState::Paused(why));
    }
    let due = invoice.balance().due;
    (begin.amount.get() != due || due == 0).then_some(OwnChargeState::OtherAmount { due })
}

/// Whether this caller would send the key of the unresolved attempt, and need not look it up first.
fn can_send_key_again(cx: &Context, invoice: &Invoice, begin: &Begin<'_>) -> bool {
    keys_honoured(&begin.times).is_some()
        && invoice.unresolved_attempt().is_some_and(|attempt| {
            attempt.has_setting_of(begin.caller)
                && !attempt.is_at_other_provider(begin.provider)
                && !awaits_look_up(cx, attempt, begin.caller)
        })
}

/// Returns until when a further holder may be permitted: its send window and the time in flight
/// must end while the provider honours the key. Returns None without keys.
fn continued_until(cx: &Context, times: &OwnTimes) -> Option<(ClusterTime, WallTime)> {
    let needed_ms = times.send_window.get() + times.in_flight.get();
    let left_ms = keys_honoured(times)?.get().saturating_sub(needed_ms);
    Some((
        cx.scalars.now.plus(left_ms),
        cx.wall_earliest().plus(left_ms),
    ))
}

/// Returns the permission of the lease holder, or None if it may send nothing any more.
fn own_permission(cx: &Context, invoice: &Invoice) -> Option<OwnPermission> {
    let lease = lease_view(cx, invoice)?;
    let attempt = invoice.unresolved_attempt()?;
    let send_within_ms = attempt.send_within_ms(cx.scalars.now, cx.wall_latest());
    let may_send = attempt.token == lease.token
        && attempt.state == AttemptState::Open
        && send_within_ms > 0
        && (!invoice.has_pending_payment() || !rule!(PresentedAgainBlocks));
    may_send.then_some(OwnPermission {
        key: own_key(cx, invoice, attempt.number),
        token: lease.token,
        amount: invoice.amount_of_attempt(attempt)?,
        send_within_ms,
        expires_in_ms: lease.expires_in_ms,
        is_continued: attempt.has_had_other_holders(),
    })
}

/// Returns how long the provider honours keys. Only the caller's statement allows a second holder.
fn keys_honoured(times: &OwnTimes) -> Option<ValidForMs> {
    if rule!(OwnAttemptSentOnce) {
        times.keys_honoured
    } else {
        Some(ValidForMs::MANUAL)
    }
}
