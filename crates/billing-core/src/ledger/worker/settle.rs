//! Records outcomes and decides what each one proves. A reported charge always counts. A decline
//! ends an attempt only if no request with the same key has succeeded or still can. Silence and
//! time-outs never prove that the customer was not charged.

use billing_leases::{Decline, Proof};
use billing_types::limits::PENDING_MS_MAX;
use billing_types::{
    Addition, AttemptOutcome, AuditEvent, FencingToken, Finality, NotCharged, ObjectId, Rejection,
    Reply, Retry, RetryInMs, ReviewReason, SettleCharge, rule,
};

use super::orders::declines::{count_decline, next_wait, scheduled_wait, store_decline};
use super::orders::requests::{is_for_unknown_customer, take_debt_back};
use super::terms::check_no_own_charges;
use crate::digest::{Tag, digest};
use crate::ledger::attempt::{
    NextAttempt, ReportedAttempt, check_key, put_in_review, record_decline, review_if_unanswered,
    waits_for_object,
};
use crate::ledger::lease::{end_lease_by_command, lease_refusal};
use crate::ledger::money::{end_without_charge, record_outcome};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, LastSettlement, Phase, not_found};

/// The code with which a gate ends the unsent attempt of a cancelled invoice.
const WITHDRAWN: &str = "withdrawn";

/// Records the outcome of an attempt, and replies with the invoice's new status.
///
/// Any client may report a payment, a cancelled provider object, or the decline of an attempt
/// that was withdrawn or pending. A payment is recorded even for an unknown id, and an
/// unexpected one puts the invoice into REVIEW.
///
/// Every other outcome needs the token of the current lease, and ends that lease. It ends the
/// attempt only if it proves that nothing was charged. If the provider does not know the
/// customer of a debt that a charge request has just created, the ledger removes that debt.
pub(crate) fn settle_charge(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    settle: &SettleCharge,
) -> Result<Reply, Rejection> {
    check_key(cx, &settle.invoice, &settle.key)?;
    match &settle.outcome {
        AttemptOutcome::Charged(charged) | AttemptOutcome::LookedUp(Some(charged)) => {
            let keyed = ReportedAttempt {
                number: settle.key.number,
                token: settle.token,
                as_outcome: true,
            };
            record_outcome(cx, invoice, keyed, charged)
        }
        _ if invoice.is_blank() => Err(not_found(&settle.invoice)),
        AttemptOutcome::Cancelled { object } => object_cancelled(cx, invoice, settle, object),
        AttemptOutcome::NotCharged(ended)
            if settle.token == FencingToken::NONE && keeps_late_decline(cx, invoice) =>
        {
            decline_withdrawn(cx, invoice, settle, ended)
        }
        AttemptOutcome::Declined { .. }
        | AttemptOutcome::NotCharged(_)
        | AttemptOutcome::LookedUp(None)
        | AttemptOutcome::Undecided { .. }
        | AttemptOutcome::Pending { .. }
        | AttemptOutcome::Unknown { .. } => settle_as_holder(cx, invoice, settle),
    }
}

/// Records an outcome that only the lease holder may report, and only for the unresolved
/// attempt. Ends the lease. Ends the attempt too if the outcome proves that nothing was
/// charged.
fn settle_as_holder(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    settle: &SettleCharge,
) -> Result<Reply, Rejection> {
    check_no_own_charges(invoice)?;
    let id = &settle.invoice;
    let now = cx.scalars.now;
    let outcome = digest(Tag::Outcome, &settle.outcome, &mut Vec::new());
    let this = LastSettlement {
        token: settle.token,
        number: settle.key.number,
        outcome,
    };
    if invoice.last_settlement.as_deref() == Some(&this)
        && settle.token != FencingToken::NONE
        && invoice.lease_token() != settle.token
    {
        // A repeat: the first report was recorded, but its answer was lost.
        return invoice.status_reply();
    }
    if invoice.phase == Phase::Paid
        && let Some(refused) = lease_refusal(invoice)
    {
        return Err(refused);
    }
    let decline = matches!(
        settle.outcome,
        AttemptOutcome::Declined { .. } | AttemptOutcome::NotCharged(_)
    );
    match invoice.check_token(settle.token) {
        Err(_) if !rule!(TokenCheckedAtSettle) => {}
        Err(_) if !rule!(StaleDeclineRefused) && decline => {}
        checked => checked?,
    }
    let attempt = invoice.attempt_with_key(&settle.key)?;
    let number = attempt.number;
    let is_refuted = is_for_unknown_customer(invoice, &settle.outcome);
    match &settle.outcome {
        AttemptOutcome::NotCharged(ended) => not_charged(cx, invoice, settle, ended),
        AttemptOutcome::Declined {
            code,
            retryable,
            finality,
        } => {
            let decline = Decline {
                code: code.clone(),
                retryable: *retryable,
            };
            let proof = record_decline(invoice, settle.token, *finality, Some(decline));
            let what = AuditEvent::Declined {
                code: code.clone(),
                retryable: *retryable,
                finality: *finality,
                proven: proof.is_some(),
            };
            cx.append_audit(what, Some(id), settle.token, Some(number));
            if let Some(proof) = proof {
                end_without_charge(cx, invoice, proof, None);
            }
        }
        AttemptOutcome::LookedUp(_) => {
            let counts = invoice
                .slot
                .lease()
                .map(|lease| {
                    if rule!(LookUpDatedByLeaseGrant) {
                        (lease.granted_at, lease.granted_wall)
                    } else {
                        (now, cx.wall_earliest())
                    }
                })
                .filter(|_| !waits_for_object(invoice))
                .filter(|(at, granted_wall)| {
                    attempt.look_up_counts(*at, *granted_wall) || !rule!(EarlyLookUpProvesNothing)
                });
            let what = AuditEvent::LookedUpNone {
                counts: counts.is_some(),
            };
            cx.append_audit(what, Some(id), settle.token, Some(number));
            if let Some((granted_at, granted_wall)) = counts {
                let proof = Proof::LookedUp {
                    granted_at,
                    granted_wall,
                };
                end_without_charge(cx, invoice, proof, None);
            }
        }
        AttemptOutcome::Pending { expected_by } => {
            // If the wall clock is wrong, the next holder just asks the provider too early. So
            // a late date is never refused.
            let wait_ms = cx.wall_latest().ms_until(*expected_by);
            if wait_ms > PENDING_MS_MAX {
                return Err(Rejection::InvalidArgument {
                    field: "pending.expected_by".into(),
                    bound: "at most 30 days ahead".into(),
                });
            }
            let what = AuditEvent::Pending {
                expected_by: *expected_by,
            };
            cx.append_audit(what, Some(id), settle.token, Some(number));
            if invoice.has_customer_attempt() {
                *invoice.attempt_extension().debit_running = Some(());
            }
            if cx.has(Addition::LateDeclines) {
                *invoice.attempt_extension().was_pending = Some(());
            }
            // A date in the past says nothing, so the attempt is in doubt.
            invoice.change().waiting_until = (wait_ms > 0).then(|| now.plus(wait_ms));
        }
        AttemptOutcome::Undecided { detail } => {
            let lease = invoice.slot.lease();
            let counts = lease
                .is_some_and(|lease| attempt.look_up_counts(lease.granted_at, lease.granted_wall));
            let what = AuditEvent::Unknown {
                detail: detail.clone(),
            };
            cx.append_audit(what, Some(id), settle.token, Some(number));
            if counts {
                put_in_review(cx, invoice, ReviewReason::Unanswered);
            }
        }
        AttemptOutcome::Unknown { detail } => {
            let what = AuditEvent::Unknown {
                detail: detail.clone(),
            };
            cx.append_audit(what, Some(id), settle.token, Some(number));
        }
        // `settle_charge` has handled these.
        AttemptOutcome::Charged(_) | AttemptOutcome::Cancelled { .. } => {}
    }
    invoice.change().last_settlement = Some(Box::new(this));
    end_lease_by_command(cx, invoice);
    review_if_unanswered(cx, invoice);
    let reply = invoice.status_reply();
    if is_refuted && invoice.unresolved_attempt().is_none() {
        take_debt_back(cx, invoice);
    }
    reply
}

/// Whether a decline of the unresolved attempt sets the retry schedule even if something else
/// ends the attempt. That holds for an attempt that was withdrawn or was pending at the
/// provider, unless the customer pays in it.
///
/// For example, a credit note of 10 withdraws a debit of 80, and the bank then refuses that
/// debit for good. Cancelling the provider object ends the attempt, and no worker presents the
/// other 70. Nor does a worker present again a refused debit of 80 that a clerk has cancelled
/// at the provider.
fn keeps_late_decline(cx: &Context, invoice: &Invoice) -> bool {
    let attempt = invoice.unresolved_attempt();
    (invoice.has_withdrawn_attempt()
        || attempt.is_some_and(|attempt| attempt.extension.was_pending.is_some()))
        && !invoice.has_customer_attempt()
        && cx.has(Addition::LateDeclines)
        && rule!(WithdrawnDeclineCounts)
}

/// Records the first late decline of an attempt: see `keeps_late_decline`. Needs no lease,
/// because it ends no attempt and can only delay the next one.
fn decline_withdrawn(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    settle: &SettleCharge,
    ended: &NotCharged,
) -> Result<Reply, Rejection> {
    check_no_own_charges(invoice)?;
    if invoice
        .attempt_with_key(&settle.key)?
        .extension
        .wait_after_decline
        .is_none()
    {
        let unproven = NotCharged {
            finality: Finality::None,
            ..ended.clone()
        };
        not_charged(cx, invoice, settle, &unproven);
    }
    invoice.status_reply()
}

/// Records a decline with the gate's reason and retry schedule. Ends the attempt if the decline
/// is proven final.
fn not_charged(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    settle: &SettleCharge,
    ended: &NotCharged,
) {
    let id = &settle.invoice;
    invoice.change().notes_mut().reason = ended.reason.clone();
    let (retry_in, counted) = match &ended.retry {
        Retry::Never => (None, true),
        Retry::After(waits) if cx.has(Addition::DeclineWindows) => {
            (next_wait(invoice, waits), true)
        }
        Retry::After(waits) => (scheduled_wait(invoice, waits), true),
        Retry::Uncounted(wait) => (Some(*wait), false),
    };
    let is_withdrawn = invoice.has_withdrawn_attempt();
    // No bank has declined, so workers go on if an operator undoes the cancellation.
    let is_unsent = is_withdrawn && invoice.has_journal() && ended.code.as_str() == WITHDRAWN;
    let is_declined = counted && !is_unsent;
    let decline = is_declined.then(|| Decline {
        code: ended.code.clone(),
        retryable: retry_in.is_some(),
    });
    let proof = record_decline(invoice, settle.token, ended.finality, decline);
    let what = AuditEvent::NotCharged {
        code: ended.code.clone(),
        reason: ended.reason.clone(),
        finality: ended.finality,
        proven: proof.is_some(),
        retry_in,
        counted,
    };
    cx.append_audit(what, Some(id), settle.token, Some(settle.key.number));
    let is_kept = is_declined && keeps_late_decline(cx, invoice);
    if is_kept {
        let wait = invoice.attempt_extension().wait_after_decline;
        if wait.replace(retry_in).is_none() {
            note_decline(cx, invoice, ended, retry_in, counted);
        }
    }
    if let Some(proof) = proof {
        if !is_withdrawn && !is_kept {
            note_decline(cx, invoice, ended, retry_in, counted);
        }
        let next = NextAttempt { retry_in, counted };
        end_without_charge(cx, invoice, proof, Some(next));
    }
}

/// Notes a decline in the invoice's charge request, if the attempt has used its method.
fn note_decline(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    ended: &NotCharged,
    retry_in: Option<RetryInMs>,
    counted: bool,
) {
    let is_stored = store_decline(cx, invoice, ended, retry_in, counted);
    if is_stored && counted && cx.has(Addition::DeclineWindows) {
        count_decline(cx, invoice);
    }
}

/// Records that the provider has cancelled the invoice's object, and ends the unresolved
/// attempt, if any. That is safe because a cancelled object can never succeed.
fn object_cancelled(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    settle: &SettleCharge,
    object: &ObjectId,
) -> Result<Reply, Rejection> {
    let id = &settle.invoice;
    let recorded = invoice.object.as_ref();
    let Some(known) = recorded.filter(|recorded| recorded.id == *object) else {
        let recorded = recorded.map(|recorded| recorded.id.clone());
        return Err(Rejection::OtherObject {
            invoice: id.clone(),
            presented: object.clone(),
            recorded,
        });
    };
    if known.cancelled {
        return invoice.status_reply();
    }
    // A provider cannot cancel a successful payment, so one of the two reports is wrong. The
    // charge stays recorded.
    let mut charges = invoice.charges.iter();
    if let Some(charge) = charges.find(|charge| charge.reference.as_str() == object.as_str()) {
        return Err(invoice.charge_recorded(&charge.reference));
    }
    let number = invoice.unresolved_attempt().map(|attempt| attempt.number);
    let by_holder = settle.token != FencingToken::NONE && invoice.lease_token() == settle.token;
    let what = AuditEvent::ObjectCancelled {
        object: object.clone(),
    };
    cx.append_audit(what, Some(id), settle.token, number);
    invoice.change().cancel_object();
    if number.is_some() {
        let proof = Proof::ObjectCancelled {
            object: object.clone(),
        };
        end_without_charge(cx, invoice, proof, None);
    }
    if by_holder {
        end_lease_by_command(cx, invoice);
    }
    invoice.status_reply()
}
