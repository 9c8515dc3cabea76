//! Opens or continues the attempt of a gate that holds the lease, and records its provider object.

use std::sync::Arc;

use billing_types::{
    Addition, AmountMinor, AttachProviderObject, AttemptState, AuditEvent, BeginCharge,
    FencingToken, ProviderAccount, Rejection, Reply, invalid, rule,
};

use super::terms::{
    check_no_own_charges, check_object_account, check_order_account, check_same_terms, wrong_terms,
};
use crate::ledger::attempt::{
    MANUAL, allows_mode, check_charges_allowed, check_not_paused, closing_refusal, open_attempt,
    take_over,
};
use crate::ledger::lease::lease_refusal;
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, ProviderObject};

/// How long a refused client is told to wait while a worker cancels the invoice's provider object.
pub(crate) const CLOSING_OBJECT_MS: u64 = 1_000;

/// Opens a charge attempt for the lease holder, or lets the holder continue the open one.
/// Replies with the attempt and its idempotency key.
///
/// `amount` is the amount that the holder will charge, and must equal the amount due. None
/// stands for the submitted amount.
///
/// Refuses a stale token, an invoice that is not submitted or not due, and any charge while
/// charges are paused or not allowed yet. Also refuses terms that differ from those of the open
/// attempt, the provider object or the charge request, and an attempt whose key may not be sent
/// any more.
pub(crate) fn begin_attempt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    begin: &BeginCharge,
    amount: Option<AmountMinor>,
) -> Result<Reply, Rejection> {
    check_holder(invoice, begin.token)?;
    check_no_own_charges(invoice)?;
    let submission = invoice
        .submission
        .as_ref()
        .ok_or_else(|| Rejection::NotSubmitted {
            invoice: begin.invoice.clone(),
        })?;
    check_charges_allowed(cx)?;
    let amount = amount.unwrap_or(submission.amount);
    let due = invoice.balance().due;
    let check_amount = || {
        if amount.get() == due || !rule!(ChargeIsWhatIsDue) {
            Ok(())
        } else {
            Err(wrong_terms(
                &begin.invoice,
                "amount_minor",
                &due.to_string(),
                &amount.to_string(),
            ))
        }
    };
    check_not_paused(cx, &begin.terms.provider)?;
    let not_due = |due_in_ms: u64| Rejection::NotDue {
        invoice: begin.invoice.clone(),
        due_in_ms,
    };
    let next_try_in_ms = cx.scalars.now.ms_until(invoice.chargeable_from());
    match invoice.unresolved_attempt() {
        Some(attempt)
            if !rule!(WithdrawnAttemptNeverSent) && attempt.state == AttemptState::Withdrawn =>
        {
            take_over(cx, invoice, begin)
        }
        Some(attempt) if attempt.state != AttemptState::Open => {
            Err(closing_refusal(cx, invoice, attempt))
        }
        Some(_) if next_try_in_ms > 0 => Err(not_due(next_try_in_ms)),
        Some(_) if !rule!(TakeOverKeepsKey) => {
            invoice.change().slot.sabotage_attempt();
            open_attempt(cx, invoice, begin, amount)
        }
        Some(attempt) => {
            check_amount()?;
            if let Some(recorded) = &attempt.terms {
                check_same_terms(&begin.invoice, recorded, &begin.terms)?;
            }
            take_over(cx, invoice, begin)
        }
        // The gate means to continue an attempt in which the customer pays. That attempt has
        // ended since the gate acquired the lease.
        None if cx.has(Addition::CustomerAttempts) && begin.terms.are_for_customer() => {
            Err(Rejection::NoOpenAttempt {
                invoice: begin.invoice.clone(),
            })
        }
        None => {
            check_amount()?;
            if !allows_mode(cx, &begin.terms.provider, begin.terms.live) {
                return Err(wrong_terms(&begin.invoice, "mode", "live", "test"));
            }
            if invoice.object_to_close().is_some() {
                return Err(not_due(next_try_in_ms.max(CLOSING_OBJECT_MS)));
            }
            // If the two clocks differ, the later due time counts. A wrong clock can delay a
            // charge, never allow one early.
            let due_in_ms = next_try_in_ms.max(cx.wall_earliest().ms_until(invoice.not_before()));
            if due_in_ms > 0 {
                return Err(not_due(due_in_ms));
            }
            // By one of the clocks, the key would expire before it could be sent.
            let apart_ms = cx.wall_earliest().ms_until(cx.wall_latest());
            if apart_ms >= begin.terms.valid_for.get() {
                return Err(Rejection::ClocksDisagree { apart_ms });
            }
            check_object_account(invoice, &begin.terms)?;
            if invoice.waits_for_order() && begin.terms.provider.as_str() != MANUAL {
                return Err(wrong_terms(
                    &begin.invoice,
                    "payer",
                    "the application's",
                    "the worker's",
                ));
            }
            if invoice.extension.order.is_some() && begin.terms.provider.as_str() != MANUAL {
                check_order_account(invoice, &ProviderAccount::from(&*begin.terms))?;
                // A gate that has not read the application's charge request would charge
                // another payment method.
                if !begin.terms.follows_order() {
                    return Err(wrong_terms(
                        &begin.invoice,
                        "payer",
                        "the order's",
                        "the worker's",
                    ));
                }
            }
            open_attempt(cx, invoice, begin, amount)
        }
    }
}

/// Refuses a token that does not hold the lease. For a PAID invoice the rejection says so
/// instead.
fn check_holder(invoice: &Invoice, token: FencingToken) -> Result<(), Rejection> {
    if invoice.phase == Phase::Paid
        && let Some(refused) = lease_refusal(invoice)
    {
        return Err(refused);
    }
    if rule!(TokenCheckedAtBegin) {
        invoice.check_token(token)?;
    }
    Ok(())
}

/// Records the provider object that the lease holder has created for the open attempt, and
/// replies with the object that the holder must confirm. If the invoice has an uncancelled
/// object already, that one stays and is the reply.
///
/// Refuses a stale token, and an invoice without an unresolved attempt. Records no object that
/// was cancelled, and none for an attempt whose key may not be sent any more.
pub(crate) fn attach_object(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    attach: &AttachProviderObject,
) -> Result<Reply, Rejection> {
    check_holder(invoice, attach.token)?;
    check_no_own_charges(invoice)?;
    let attempt = invoice.require_unresolved_attempt()?;
    if rule!(FirstObjectStays)
        && let Some(object) = invoice.uncancelled_object()
    {
        return Ok(Reply::Attached {
            object: object.id.clone(),
        });
    }
    let terms = match (&attempt.terms, attempt.state) {
        (Some(terms), AttemptState::Open) => Arc::clone(terms),
        (_, _) => {
            return Err(closing_refusal(cx, invoice, attempt));
        }
    };
    if invoice
        .object
        .as_ref()
        .is_some_and(|cancelled| cancelled.id == attach.object)
    {
        return Err(invalid(
            "object",
            "a new object: the presented one was cancelled",
        ));
    }
    let number = attempt.number;
    invoice.change().object = Some(Box::new(ProviderObject {
        id: attach.object.clone(),
        provider: terms.provider.clone(),
        account: terms.account.clone(),
        live: terms.live,
        cancelled: false,
    }));
    let what = AuditEvent::ObjectAttached {
        object: attach.object.clone(),
    };
    cx.append_audit(what, Some(&attach.invoice), attach.token, Some(number));
    Ok(Reply::Attached {
        object: attach.object.clone(),
    })
}
