//! Says why an application may not charge an invoice now, and which invoices are its own. Keeps the
//! review of an unresolved attempt up to date.

use billing_leases::Attempt;
use billing_types::{
    AttemptState, FencingToken, OwnChargeState, Owner, Rejection, Reply, ReviewReason, StopReason,
    invalid,
};

use super::invoice::versions::{follow_version, reply_with};
use crate::ledger::attempt::{
    check_own_charges_allowed, own_key, own_look_up_in_ms, reopen_invoice, review_if_unanswered,
};
use crate::ledger::collection::{is_paid_in_review, own_due_at};
use crate::ledger::lease::lease_view;
use crate::ledger::money::{has_open_news, needs_review};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// Ends a report: brings the review in line with the attempt, and replies with what Begin would
/// answer a caller that can continue it.
pub(super) fn own_reply(cx: &mut Context, invoice: &mut InvoiceHandle) -> Reply {
    update_own_review(cx, invoice);
    follow_version(cx, invoice);
    reply_with(invoice, own_state(cx, invoice, true))
}

/// Returns what Begin would answer a caller without a lease. A permission is NOT_BEFORE without a
/// wait.
pub(super) fn own_state(cx: &Context, invoice: &Invoice, can_continue: bool) -> OwnChargeState {
    let refusal = own_refusal(cx, invoice, FencingToken::NONE, can_continue);
    refusal.unwrap_or(OwnChargeState::NotBefore { wait_ms: 0 })
}

/// Asks a person for the outcome of the unresolved attempt if nothing else can bring it. Takes
/// that question back if the payment is pending, or a look-up can now end the attempt.
pub(super) fn update_own_review(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let is_awaited = |attempt: &Attempt| {
        let awaits_look_up = attempt.has_look_up()
            && attempt.have_holders_ended()
            && cx.scalars.now < attempt.look_up_overdue_at();
        (awaits_look_up || invoice.awaited_payment().is_some()) && fits_balance(invoice, attempt)
    };
    if invoice.phase == Phase::Review(ReviewReason::Unanswered)
        && invoice.unresolved_attempt().is_some_and(is_awaited)
    {
        reopen_invoice(cx, invoice);
    }
    review_if_unanswered(cx, invoice);
}

/// Returns why a caller gets no permission now, whatever amount it names. `token` is that of
/// the caller's lease, or NONE. `can_continue`: the caller would send the open attempt's key.
pub(crate) fn own_refusal(
    cx: &Context,
    invoice: &Invoice,
    token: FencingToken,
    can_continue: bool,
) -> Option<OwnChargeState> {
    let attempt = invoice.unresolved_attempt();
    if let Some(lease) = lease_view(cx, invoice) {
        let is_used = attempt.is_some_and(|attempt| attempt.token == lease.token);
        if lease.token != token || is_used {
            return Some(OwnChargeState::Held {
                holder: lease.holder,
                expires_in_ms: lease.expires_in_ms,
            });
        }
    }
    if let Some(payment) = invoice.awaited_payment().filter(|_| !invoice.is_settled()) {
        return Some(OwnChargeState::Pending {
            key: payment.attempt.map(|number| own_key(cx, invoice, number)),
            payment: payment.id.clone(),
        });
    }
    // A further request would charge a debt that the application has changed since.
    let has_changed = invoice.next_debt().is_some();
    // News that is not recorded may be a won dispute.
    let is_stopped = has_changed || has_open_news(invoice);
    let is_open = invoice.phase == Phase::Ready && !invoice.has_pending_payment() && !is_stopped;
    if let Some(attempt) = attempt
        && let Some(own) = attempt.own()
        && !(can_continue && is_open && may_continue(cx, attempt))
    {
        return Some(OwnChargeState::OutcomeUnknown {
            key: own_key(cx, invoice, attempt.number),
            holder: own.holder_names(),
            look_up_in_ms: own_look_up_in_ms(cx, invoice, attempt),
        });
    }
    match invoice.phase {
        Phase::Paid => Some(paid_state(invoice)),
        Phase::Review(_) if is_paid_in_review(invoice) => Some(paid_state(invoice)),
        Phase::Cancelled => Some(OwnChargeState::Cancelled),
        Phase::Ready if !is_stopped && !invoice.asks_about_look_up() => own_wait(cx, invoice),
        Phase::Ready | Phase::Failed | Phase::Review(_) => Some(OwnChargeState::NeedsPerson {
            status: invoice.status(),
        }),
    }
}

/// Returns the wait or the pause that holds an open invoice up. If the two clocks differ, the
/// later time counts.
fn own_wait(cx: &Context, invoice: &Invoice) -> Option<OwnChargeState> {
    let due_at = own_due_at(cx, invoice);
    // A deferral lets an open attempt go on.
    let deferred_until = invoice
        .unresolved_attempt()
        .is_none()
        .then(|| invoice.deferred_until());
    let due_in_ms = due_at
        .max(deferred_until)
        .map_or(0, |at| cx.wall_earliest().ms_until(at));
    let wait_ms = due_in_ms.max(cx.scalars.now.ms_until(invoice.chargeable_from()));
    if wait_ms > 0 {
        return Some(OwnChargeState::NotBefore { wait_ms });
    }
    let allowed = check_own_charges_allowed(cx);
    allowed.err().map(OwnChargeState::Paused)
}

/// Whether a further holder may send the key of this unresolved attempt.
pub(super) fn may_continue(cx: &Context, attempt: &Attempt) -> bool {
    attempt.continued_until().is_some() && is_key_honoured(cx, attempt)
}

/// Whether the provider will still honour the attempt's key for one more request, by both
/// clocks.
pub(super) fn is_key_honoured(cx: &Context, attempt: &Attempt) -> bool {
    is_key_honoured_after(cx, attempt, attempt.in_flight_ms())
}

/// Like [`is_key_honoured`], for a request that may be in flight for longer.
pub(super) fn is_key_honoured_after(cx: &Context, attempt: &Attempt, in_flight_ms: u64) -> bool {
    let added_ms = in_flight_ms.saturating_sub(attempt.in_flight_ms());
    let until = attempt.own().and_then(|own| own.continued_until);
    until.is_some_and(|(cluster, wall)| {
        cx.scalars.now.plus(added_ms) < cluster && cx.wall_latest().plus(added_ms) < wall
    })
}

/// Whether the invoice can be open with this unresolved attempt. One that has opened again on a
/// paid invoice cannot.
fn fits_balance(invoice: &Invoice, attempt: &Attempt) -> bool {
    let amount = invoice
        .amount_of_attempt(attempt)
        .map(|amount| amount.get());
    attempt.state != AttemptState::Open
        || (amount == Some(invoice.balance().due) && !needs_review(invoice))
}

/// Names the first payment, by the provider's id if a later report has brought that.
fn paid_state(invoice: &Invoice) -> OwnChargeState {
    let payment = invoice.charges.first().map(|charge| {
        let own = invoice.attempt(charge.number).and_then(Attempt::own);
        let named = own.and_then(|own| own.provider_id_of(&charge.reference));
        named
            .unwrap_or_else(|| invoice.repeated_payment(&charge.reference))
            .clone()
    });
    OwnChargeState::Paid { payment }
}

/// Keeps workers from charging the invoice from now on.
pub(super) fn give_to_application(invoice: &mut InvoiceHandle) {
    invoice.adopt(Owner::Api);
    invoice.change().extension.own_charges = Some(());
}

/// Refuses an invoice that a worker charges, or on which a payment may run that Begin cannot
/// see.
pub(super) fn check_not_for_workers(invoice: &Invoice) -> Result<(), Rejection> {
    let attempt = invoice.unresolved_attempt();
    let why = if invoice.extension.row.is_some() || invoice.owner() == Some(Owner::Source) {
        "it comes from a table"
    } else if invoice.extension.order.is_some() {
        "its charge was requested from a worker"
    } else if attempt.is_some_and(|attempt| attempt.own().is_none()) {
        "it has an open attempt of BeginCharge"
    } else if invoice.payable_object().is_some()
        || invoice.extension.stop_reason == Some(StopReason::PaymentRunning)
    {
        "it has a payment at the provider that can still succeed"
    } else {
        return Ok(());
    };
    let bound = format!("that of an invoice which no worker charges: {why}");
    Err(invalid("invoice_id", bound))
}

/// Refuses an invoice that another program has stated, unless a Begin has taken it over.
pub(crate) fn check_is_own(invoice: &Invoice) -> Result<(), Rejection> {
    check_not_for_workers(invoice)?;
    let awaited = invoice.extension.awaited.as_ref();
    let is_of_table = awaited.is_some_and(|awaited| awaited.owner == Some(Owner::Source));
    if !invoice.has_own_charges() && (invoice.submission.is_some() || is_of_table) {
        let bound = "that of an invoice which no worker charges: another program has stated it";
        return Err(invalid("invoice_id", bound));
    }
    Ok(())
}
