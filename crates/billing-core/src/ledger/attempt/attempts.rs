//! Opens charge attempts, one at a time for each invoice. The next lease holder continues an
//! unresolved attempt with the same idempotency key.

use std::sync::Arc;

use billing_leases::Attempt;
use billing_types::extension::LedgerExtension;
use billing_types::{
    AmountMinor, AttemptNumber, AuditEvent, BeginCharge, ChargeAttempt, IdempotencyKey, InvoiceId,
    InvoiceStatus, ProviderId, Rejection, Reply, Terms, invalid, rule,
};

use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase};

/// The provider of [`Terms::manual`]. A person makes such a charge, so it counts as neither live
/// nor test mode.
pub(crate) const MANUAL: &str = "manual";

/// Opens the next attempt for the lease holder, notes it in the invoice's charge request,
/// audits it, and replies with it.
///
/// # Panics
/// Unless the invoice is PROCESSING: leased, and without an unresolved attempt.
pub(crate) fn open_attempt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &BeginCharge,
    amount: AmountMinor,
) -> Result<Reply, Rejection> {
    assert!(
        invoice.status() == InvoiceStatus::Processing,
        "a new attempt on {} only while PROCESSING",
        invoice.id
    );
    let number = add_open_attempt(cx, invoice, begin, amount)?;
    invoice.change().begin_order();
    cx.append_audit(
        AuditEvent::Begun,
        Some(&begin.invoice),
        begin.token,
        Some(number),
    );
    begun_reply(cx, invoice)
}

/// Adds an open attempt with the next number, and returns that number. The caller must have
/// checked that the invoice has no unresolved attempt. Refuses if the numbers are used up.
///
/// Also notes whether the ledger charges in live or test mode, resets the back-off for attempts
/// in doubt, and forgets that a payment from before a restore was running. Marks a provider
/// object that was paid as cancelled, so that this attempt gets a new one.
pub(crate) fn add_open_attempt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &BeginCharge,
    amount: AmountMinor,
) -> Result<AttemptNumber, Rejection> {
    // A refusal must not mark the record as changed.
    invoice.next_number()?;
    let terms = trusted_terms(cx, &begin.terms);
    let number = invoice
        .change()
        .slot
        .open(&begin.invoice, begin.token, terms, cx.lease_time())?;
    let submitted = invoice.stated_amount();
    *invoice.attempt_extension().amount = Some(amount).filter(|amount| Some(*amount) != submitted);
    note_mode(&mut cx.extension, &begin.terms);
    let changed = invoice.change();
    if changed.uncancelled_object().is_some() && changed.payable_object().is_none() {
        // The recorded object has succeeded, so the rest of the amount needs a new one.
        changed.cancel_object();
    }
    changed.doubts = 0;
    changed.extension.suspended = None;
    changed.end_hold();
    Ok(number)
}

/// Lets the holder continue the unresolved attempt with the same idempotency key, and marks the
/// attempt as taken over. Requests may have been sent already, even under this token: the gate
/// may have restarted.
pub(crate) fn take_over(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &BeginCharge,
) -> Result<Reply, Rejection> {
    let number = invoice
        .change()
        .slot
        .take_over(&begin.invoice, begin.token)?;
    cx.append_audit(
        AuditEvent::TakenOver,
        Some(&begin.invoice),
        begin.token,
        Some(number),
    );
    begun_reply(cx, invoice)
}

/// Returns the terms to store for a new attempt: the gate's, but for a time after a restore
/// without `sticky`, the promise that the provider repeats a decline.
///
/// The key may have been used before the restore. The provider may then forget an old decline
/// between two requests, and charge on the second one. So the ledger must not rely on the
/// provider to repeat a decline under this key.
fn trusted_terms(cx: &Context, terms: &Arc<Terms>) -> Arc<Terms> {
    let may_be_old = cx.scalars.now < cx.scalars.old_keys_until;
    if !(rule!(RestoreDistrustsDeclines) && terms.sticky && may_be_old) {
        return Arc::clone(terms);
    }
    Arc::new(Terms {
        sticky: false,
        ..Terms::clone(terms)
    })
}

/// Records that the ledger has begun an attempt in live mode, or in test mode. A manual attempt
/// counts as neither.
pub(crate) fn note_mode(ledger: &mut LedgerExtension, terms: &Terms) {
    if terms.provider.as_str() == MANUAL {
        return;
    }
    if terms.live {
        ledger.live = Some(());
    } else {
        ledger.tested = Some(());
    }
}

fn begun_reply(cx: &Context, invoice: &Invoice) -> Result<Reply, Rejection> {
    open_attempt_view(cx, invoice)
        .map(|attempt| Reply::Begun(Box::new(attempt)))
        .ok_or_else(|| Rejection::NoOpenAttempt {
            invoice: invoice.id.clone(),
        })
}

/// Returns the invoice's unresolved attempt as clients see it, or None if it has none.
pub(crate) fn open_attempt_view(cx: &Context, invoice: &Invoice) -> Option<ChargeAttempt> {
    let attempt = invoice.unresolved_attempt()?;
    let (send_within_ms, look_up_in_ms) = match attempt.own() {
        // Only a permission of Begin lets a client send an own attempt.
        Some(_) => (0, own_look_up_in_ms(cx, invoice, attempt)),
        None => (
            attempt.send_within_ms(cx.scalars.now, cx.wall_latest()),
            look_up_in_ms(cx, attempt),
        ),
    };
    Some(ChargeAttempt {
        number: attempt.number,
        idempotency_key: IdempotencyKey {
            ledger: cx.scalars.ledger_id.clone()?,
            number: attempt.number,
            invoice: invoice.id.clone(),
        },
        token: attempt.token,
        state: attempt.state,
        send_within_ms,
        provider_object: invoice.uncancelled_object().map(|object| object.id.clone()),
        taken_over: attempt.taken_over,
        terms: attempt.terms.clone(),
        look_up_in_ms,
    })
}

/// Returns how long until a look-up that finds no payment can end this attempt. The look-up
/// must run under a lease that is granted after that time, by both the cluster time and the
/// wall clock.
fn look_up_in_ms(cx: &Context, attempt: &Attempt) -> u64 {
    let cluster = cx.scalars.now.ms_until(attempt.in_flight_until().plus(1));
    cluster.max(
        cx.wall_earliest()
            .ms_until(attempt.in_flight_until_wall().plus(1)),
    )
}

/// Returns how long a request with the key of this own attempt may still succeed, or a further
/// holder may still get a permission. An earlier look-up that finds nothing can be outdated.
pub(crate) fn own_look_up_in_ms(cx: &Context, invoice: &Invoice, attempt: &Attempt) -> u64 {
    let continued = attempt
        .continued_until()
        .filter(|_| invoice.phase == Phase::Ready);
    let (continued_until, _) = continued.unwrap_or_default();
    cx.scalars
        .now
        .ms_until(attempt.in_flight_until().max(continued_until))
}

/// Refuses a charge after a bootstrap or restore, until an operator has allowed charges.
pub(crate) fn check_charges_allowed(cx: &Context) -> Result<(), Rejection> {
    if cx.scalars.charges_allowed || !rule!(RestoreForbidsCharges) {
        Ok(())
    } else {
        Err(Rejection::ChargesNotAllowed)
    }
}

/// Whether a new attempt may begin in this mode. A ledger that has begun a live attempt refuses
/// test mode, because a test payment must not pay a real invoice. The provider `manual` is
/// always allowed.
pub(crate) fn allows_mode(cx: &Context, provider: &ProviderId, live: bool) -> bool {
    live || cx.extension.live.is_none()
        || provider.as_str() == MANUAL
        || !rule!(LiveLedgerRefusesTests)
}

/// Refuses a charge at this provider while an operator has paused it, or all charges.
pub(crate) fn check_not_paused(cx: &Context, provider: &ProviderId) -> Result<(), Rejection> {
    let all = cx.charges_paused.as_ref().map(|(all, why)| (all, why));
    match all.or_else(|| cx.paused.get_key_value(provider)) {
        Some((provider, reason)) => Err(Rejection::ProviderPaused {
            provider: provider.clone(),
            reason: reason.clone(),
        }),
        None => Ok(()),
    }
}

/// Refuses own charges during a pause, and after a restore until they are allowed.
pub(crate) fn check_own_charges_allowed(cx: &Context) -> Result<(), Rejection> {
    check_charges_allowed(cx)?;
    cx.lease_settings().check_grants_allowed(cx.scalars.now)?;
    check_not_paused(cx, &Terms::manual().provider)
}

/// Returns the key of one of the invoice's attempts.
///
/// # Panics
/// Before the bootstrap, when the ledger has no invoices.
pub(crate) fn own_key(cx: &Context, invoice: &Invoice, number: AttemptNumber) -> IdempotencyKey {
    let ledger = cx.scalars.ledger_id.clone();
    IdempotencyKey {
        ledger: ledger.expect("a ledger with invoices has an id"),
        number,
        invoice: invoice.id.clone(),
    }
}

/// Refuses an idempotency key of another invoice or of another ledger.
pub(crate) fn check_key(
    cx: &Context,
    invoice: &InvoiceId,
    key: &IdempotencyKey,
) -> Result<(), Rejection> {
    if key.invoice != *invoice {
        return Err(invalid(
            "idempotency_key",
            "a key of the invoice that the request names",
        ));
    }
    match &cx.scalars.ledger_id {
        Some(ledger_id) if *ledger_id == key.ledger => Ok(()),
        Some(ledger_id) => Err(Rejection::ForeignKey {
            presented: key.clone(),
            ledger_id: ledger_id.clone(),
        }),
        None => Err(Rejection::NotBootstrapped),
    }
}

/// Builds the refusal of a command on an attempt whose key may not be sent any more.
pub(crate) fn closing_refusal(cx: &Context, invoice: &Invoice, attempt: &Attempt) -> Rejection {
    Rejection::Closing {
        invoice: invoice.id.clone(),
        number: attempt.number,
        look_up_in_ms: look_up_in_ms(cx, attempt),
    }
}
