//! Opens charge attempts, one at a time for each invoice, and records their provider object. The
//! next lease holder continues an unresolved attempt with the same idempotency key.

use std::sync::Arc;

use billing_leases::Attempt;

use crate::audit::AuditEvent;
use crate::command::{AttachProviderObject, BeginCharge, ProviderAccount, Terms};
use crate::extension::LedgerExtension;
use crate::ids::{AmountMinor, AttemptNumber, FencingToken, IdempotencyKey, InvoiceId, ProviderId};
use crate::ledger::lease::holders::lease_refusal;
use crate::ledger::legacy::Addition;
use crate::ledger::own_charge::state::own_look_up_in_ms;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase, ProviderObject};
use crate::rejection::Rejection;
use crate::reply::{AttemptState, ChargeAttempt, InvoiceStatus, Reply};
use crate::rule;

/// How long a refused client is told to wait while a worker cancels the invoice's provider object.
pub(crate) const CLOSING_OBJECT_MS: u64 = 1_000;
/// The provider of [`Terms::manual`]. A person makes such a charge, so it counts as neither live
/// nor test mode.
pub(crate) const MANUAL: &str = "manual";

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

/// Refuses a new attempt at this provider account if charges are not allowed yet, are paused,
/// or would be in test mode on a live ledger.
pub(crate) fn check_may_charge(
    cx: &Context,
    id: &InvoiceId,
    account: &ProviderAccount,
) -> Result<(), Rejection> {
    check_charges_allowed(cx)?;
    check_not_paused(cx, &account.provider)?;
    if allows_mode(cx, &account.provider, account.live) {
        Ok(())
    } else {
        Err(wrong_terms(id, "mode", "live", "test"))
    }
}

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
    invoice.check_no_own_charges()?;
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
        Some(attempt) if attempt.state != AttemptState::Open => Err(Rejection::Closing {
            invoice: begin.invoice.clone(),
            number: attempt.number,
            look_up_in_ms: look_up_in_ms(cx, attempt),
        }),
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
            invoice.check_object_account(&begin.terms)?;
            if invoice.waits_for_order() && begin.terms.provider.as_str() != MANUAL {
                return Err(wrong_terms(
                    &begin.invoice,
                    "payer",
                    "the application's",
                    "the worker's",
                ));
            }
            if invoice.extension.order.is_some() && begin.terms.provider.as_str() != MANUAL {
                invoice.check_order_account(&ProviderAccount::from(&*begin.terms))?;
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
    let submitted = invoice
        .submission
        .as_ref()
        .map(|submission| submission.amount);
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

fn begun_reply(cx: &Context, invoice: &Invoice) -> Result<Reply, Rejection> {
    open_attempt_view(cx, invoice)
        .map(|attempt| Reply::Begun(Box::new(attempt)))
        .ok_or_else(|| Rejection::NoOpenAttempt {
            invoice: invoice.id.clone(),
        })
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
    invoice.check_no_own_charges()?;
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
            return Err(Rejection::Closing {
                invoice: attach.invoice.clone(),
                number: attempt.number,
                look_up_in_ms: look_up_in_ms(cx, attempt),
            });
        }
    };
    if invoice
        .object
        .as_ref()
        .is_some_and(|cancelled| cancelled.id == attach.object)
    {
        return Err(Rejection::InvalidArgument {
            field: "object".into(),
            bound: "a new object: the presented one was cancelled".into(),
        });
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

/// Returns how long until a look-up that finds no payment can end this attempt. The look-up
/// must run under a lease that is granted after that time, by both the cluster time and the
/// wall clock.
pub(crate) fn look_up_in_ms(cx: &Context, attempt: &Attempt) -> u64 {
    let cluster = cx.scalars.now.ms_until(attempt.in_flight_until().plus(1));
    cluster.max(
        cx.wall_earliest()
            .ms_until(attempt.in_flight_until_wall().plus(1)),
    )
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

fn wrong_terms(
    invoice: &InvoiceId,
    field: &'static str,
    recorded: &str,
    presented: &str,
) -> Rejection {
    Rejection::WrongTerms {
        invoice: invoice.clone(),
        field: field.into(),
        recorded: recorded.into(),
        presented: presented.into(),
    }
}

impl Invoice {
    /// Refuses terms with another provider account than that of the invoice's uncancelled object.
    /// Only the account that has the object can confirm or cancel it.
    pub(crate) fn check_object_account(&self, presented: &Terms) -> Result<(), Rejection> {
        let Some(object) = self.uncancelled_object() else {
            return Ok(());
        };
        let recorded = ProviderAccount {
            provider: object.provider.clone(),
            account: object.account.clone(),
            live: object.live,
        };
        check_same_account(&recorded, &self.id, &presented.into())
    }
}

/// Refuses `presented` if its provider, account or mode differs from `recorded`.
pub(crate) fn check_same_account(
    recorded: &ProviderAccount,
    invoice: &InvoiceId,
    presented: &ProviderAccount,
) -> Result<(), Rejection> {
    let mode = |live: bool| if live { "live" } else { "test" };
    let fields = [
        (
            "provider",
            recorded.provider.as_str(),
            presented.provider.as_str(),
        ),
        (
            "account",
            recorded.account.as_str(),
            presented.account.as_str(),
        ),
        ("mode", mode(recorded.live), mode(presented.live)),
    ];
    for (field, recorded, presented) in fields {
        if recorded != presented {
            return Err(wrong_terms(invoice, field, recorded, presented));
        }
    }
    Ok(())
}

/// Refuses to continue an attempt with another account or other parameters than it began with. The
/// provider would refuse them, or take them for another charge.
fn check_same_terms(
    invoice: &InvoiceId,
    recorded: &Terms,
    presented: &Terms,
) -> Result<(), Rejection> {
    check_same_account(&recorded.into(), invoice, &presented.into())?;
    let recorded = &recorded.fingerprint;
    let presented = &presented.fingerprint;
    if recorded != presented {
        let recorded = recorded.to_string();
        let presented = presented.to_string();
        return Err(wrong_terms(invoice, "fingerprint", &recorded, &presented));
    }
    Ok(())
}
