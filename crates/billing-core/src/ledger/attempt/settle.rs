//! Records outcomes and decides what each one proves. A reported charge always counts. A decline
//! ends an attempt only if no request with the same key has succeeded or still can. Silence and
//! time-outs never prove that the customer was not charged.

use billing_leases::{Decline, Proof};

use super::invoices::{close_invoice, put_in_review};
use super::payments::ReportedAttempt;
use crate::audit::AuditEvent;
use crate::command::{
    AttemptOutcome, Finality, NotCharged, Resolution, ResolveCharge, Retry, SettleCharge,
};
use crate::digest::{Tag, digest};
use crate::ids::{FencingToken, IdempotencyKey, InvoiceId, ObjectId, Reference, RetryInMs};
use crate::ledger::lease::holders::{
    end_lease_by_command, held_by_other, lease_refusal, review_if_unanswered,
};
use crate::ledger::legacy::Addition;
use crate::ledger::legacy::either::decide_by_balance;
use crate::ledger::money::decisions::resolve_charged;
use crate::ledger::money::entries::record_outcome;
use crate::ledger::orders::declines::{count_decline, next_wait, store_decline};
use crate::ledger::orders::requests::{after_attempt, take_debt_back};
use crate::ledger::own_charge::finish::resolve_own_not_charged;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::{InvoiceHandle, not_found};
use crate::ledger::record::state::{Invoice, LastSettlement, Phase, backoff_ms};
use crate::limits::PENDING_MS_MAX;
use crate::rejection::{Rejection, invalid};
use crate::reply::{AttemptState, Reply, ReviewReason};
use crate::rule;

/// The code with which a gate ends the unsent attempt of a cancelled invoice.
const WITHDRAWN: &str = "withdrawn";

/// The gate's schedule for the attempt that follows a decline.
#[derive(Clone, Copy)]
pub(crate) struct NextAttempt {
    /// The wait before the next attempt. None: there is no further attempt.
    pub retry_in: Option<RetryInMs>,
    /// Whether the ended attempt counts as one of the scheduled attempts.
    pub counted: bool,
}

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

/// Refuses an idempotency key of another invoice or of another ledger.
pub(crate) fn check_key(
    cx: &Context,
    invoice: &InvoiceId,
    key: &IdempotencyKey,
) -> Result<(), Rejection> {
    if key.invoice != *invoice {
        return Err(Rejection::InvalidArgument {
            field: "idempotency_key".into(),
            bound: "a key of the invoice that the request names".into(),
        });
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

/// Records an outcome that only the lease holder may report, and only for the unresolved
/// attempt. Ends the lease. Ends the attempt too if the outcome proves that nothing was
/// charged.
fn settle_as_holder(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    settle: &SettleCharge,
) -> Result<Reply, Rejection> {
    invoice.check_no_own_charges()?;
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
    let is_refuted = invoice.is_for_unknown_customer(&settle.outcome);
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
        // `settle` has handled these.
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
    invoice.check_no_own_charges()?;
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
        Retry::After(waits) => (invoice.scheduled_wait(waits), true),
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

/// Ends the unresolved attempt with `proof` that the customer was not charged. The invoice is
/// then tried again later, or becomes FAILED. If an operator has withdrawn it, it becomes
/// CANCELLED.
///
/// `next` is the gate's schedule. With None, the ledger uses its own back-off. The schedule of
/// a decline that is stored on the attempt overrides both. A customer attempt, or one that was
/// withdrawn without a decline, uses up no retry. If the invoice has entries, the balance
/// decides its status first.
pub(crate) fn end_without_charge(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    proof: Proof,
    next: Option<NextAttempt>,
) {
    let now = cx.scalars.now;
    let config = &cx.config;
    let by_customer = invoice.has_customer_attempt();
    let withdrawn = invoice.has_withdrawn_attempt();
    let declined = invoice
        .attempt_extension()
        .wait_after_decline
        .take()
        .map(|retry_in| NextAttempt {
            retry_in,
            counted: true,
        });
    let next = declined.or(next);
    let retryable = invoice
        .unresolved_attempt()
        .and_then(|attempt| attempt.decline.as_ref())
        .is_none_or(|decline| decline.retryable);
    invoice.change().slot.end(proof);
    let backoff = backoff_ms(
        config.retry_backoff_ms_min,
        config.retry_backoff_ms_max,
        invoice.retries,
    );
    let is_cancelled = withdrawn && !invoice.has_balance();
    let is_outdated = withdrawn && !is_cancelled && declined.is_none();
    let (wait, counted) = match next {
        _ if is_outdated || by_customer => (0, false),
        None => (backoff, true),
        Some(next) => (next.retry_in.map_or(0, RetryInMs::get), next.counted),
    };
    let changed = invoice.change();
    changed.waiting_until = None;
    changed.doubts = 0;
    changed.count_failure(counted);
    changed.next_try = now.plus(wait);
    let give_up = match next {
        _ if by_customer => false,
        None => !retryable || invoice.retries >= config.retries_max,
        Some(next) => next.retry_in.is_none(),
    };
    if invoice.has_balance() {
        decide_by_balance(cx, invoice);
    }
    if is_outdated || invoice.unresolved_attempt().is_some() {
        // The attempt was for an outdated amount and was not declined, so only the balance
        // decides the status. Or nothing is due, and its key awaits a look-up.
    } else if invoice.phase == Phase::Ready && is_cancelled {
        let what = AuditEvent::InvoiceCancelled { reason: None };
        close_invoice(cx, invoice, Phase::Cancelled, what);
    } else if invoice.phase == Phase::Ready && give_up {
        close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
    }
    after_attempt(cx, invoice);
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
        return Err(Rejection::ChargeRecorded {
            invoice: id.clone(),
            reference: charge.reference.clone(),
        });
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

/// Applies an operator's finding that an attempt did or did not charge the customer.
///
/// "Charged" records the payment, even if it was struck before. If the payment is recorded
/// already, the finding confirms it, which can end its review.
///
/// "Not charged" ends the unresolved attempt. The invoice becomes FAILED, unless its balance or
/// a requested cancellation decides otherwise. Refused while the invoice is leased, or a
/// payment could still appear.
pub(crate) fn resolve_charge(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
) -> Result<Reply, Rejection> {
    check_key(cx, &resolve.invoice, &resolve.key)?;
    match &resolve.verdict {
        Resolution::Charged(charged) => resolve_charged(cx, invoice, resolve, charged),
        Resolution::NotCharged => resolve_not_charged(cx, invoice, resolve),
    }
}

/// Ends the unresolved attempt because an operator has found no payment. Refused while the
/// invoice is leased, a request may be in flight, or the provider needs time, because the
/// payment could still appear.
fn resolve_not_charged(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
) -> Result<Reply, Rejection> {
    let id = &resolve.invoice;
    let now = cx.scalars.now;
    invoice.check_exists()?;
    let attempt = invoice.attempt_with_key(&resolve.key)?;
    if attempt.own().is_some() {
        return resolve_own_not_charged(cx, invoice, resolve);
    }
    if invoice.is_leased() {
        return Err(held_by_other(cx, invoice));
    }
    if waits_for_object(invoice) {
        return Err(invalid(
            "verdict",
            "`charged`: the customer can still pay, until a worker has cancelled the payment",
        ));
    }
    let in_ms = invoice.may_charge_until().map_or(0, |at| now.ms_until(at));
    if in_ms > 0 {
        return Err(Rejection::TooEarly {
            invoice: id.clone(),
            in_ms,
        });
    }
    let charged = !invoice.charges.is_empty();
    let withdrawn = attempt.state == AttemptState::Withdrawn;
    let number = attempt.number;
    let what = AuditEvent::Resolved {
        verdict: resolve.verdict.clone(),
        evidence: resolve.evidence.clone(),
    };
    cx.append_audit(what, Some(id), FencingToken::NONE, Some(number));
    invoice.change().slot.end(Proof::Person {
        at: now,
        evidence: resolve.evidence.clone(),
    });
    if invoice.has_balance() {
        invoice.change().waiting_until = None;
        decide_by_balance(cx, invoice);
        if invoice.phase == Phase::Ready {
            close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
        }
    } else if charged {
        // Another attempt has a recorded charge. The invoice stays in REVIEW until an operator
        // decides about it.
    } else if withdrawn {
        let what = AuditEvent::InvoiceCancelled { reason: None };
        close_invoice(cx, invoice, Phase::Cancelled, what);
    } else {
        close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed);
    }
    after_attempt(cx, invoice);
    invoice.status_reply()
}

/// Whether the customer can still pay in the unresolved attempt. Only a payment or the cancellation
/// of its provider object then ends the attempt.
fn waits_for_object(invoice: &Invoice) -> bool {
    invoice.has_customer_attempt() && invoice.payable_object().is_some()
}

/// Stores a decline on the unresolved attempt, and returns the proof if the decline is final.
/// Nothing is stored while the customer can still pay.
pub(crate) fn record_decline(
    invoice: &mut InvoiceHandle,
    token: FencingToken,
    finality: Finality,
    decline: Option<Decline>,
) -> Option<Proof> {
    if waits_for_object(invoice) {
        return None;
    }
    let object = invoice.uncancelled_object().map(|object| object.id.clone());
    invoice
        .change()
        .slot
        .decline(token, finality, decline, object)
}

impl Invoice {
    /// Marks the recorded provider object as one that can never succeed.
    ///
    /// # Panics
    /// If no object is recorded. The rule must have checked that.
    pub(crate) fn cancel_object(&mut self) {
        let object = self.object.as_mut();
        object.expect("the rule has found the object").cancelled = true;
    }

    /// Whether this payment was recorded before, even if it was struck since.
    pub(crate) fn has_charge(&self, reference: &Reference) -> bool {
        self.charges
            .iter()
            .any(|charge| charge.reference == *reference)
            || self.struck(reference)
    }

    /// Whether this payment was struck, which means voided.
    pub(crate) fn struck(&self, reference: &Reference) -> bool {
        let notes = self.notes.as_ref();
        notes.is_some_and(|notes| notes.struck.contains(reference))
    }
}

/// Stores the wait after a decline. It also holds if a look-up ends the attempt, or its amount
/// has changed. No later decline shortens it.
pub(crate) fn keep_wait(wait: &mut Option<Option<RetryInMs>>, retry_in: Option<RetryInMs>) {
    let both = wait.unwrap_or(retry_in).zip(retry_in);
    *wait = Some(both.map(|(earlier, new)| earlier.max(new)));
}
