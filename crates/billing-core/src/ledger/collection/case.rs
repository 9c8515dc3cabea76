//! Decides how an invoice gets paid from here on, or why it needs a person. Every list, count,
//! metric and event about that comes from [`case_of`]. Changes nothing, and no rule about money
//! depends on it.

use billing_leases::Attempt;
use billing_types::limits::{
    APPLICATION_AWAITED_MS, BEGINS_REFUSED_MS, OTHER_PAYMENT_AWAITED_MS, PENDING_OVERDUE_MS,
    REQUEST_DECLINES_MAX, STALLED_AFTER_MS,
};
use billing_types::order::{Order, OrderStage};
use billing_types::own_charge::{BeginRefusal, RefusedBegins};
use billing_types::own_payment::{Pending, TrackedPayment};
use billing_types::{
    Addition, Collection, FencingToken, InvoiceStatus, OwnDebt, PersonReason, StopReason,
    UnpaidCause, WallTime,
};

use super::deferrals::own_due_at;
use super::matters::{asks_for_total, awaits_payment_for_version, open_matter};
use super::workers::{Workers, running_workers};
use crate::ledger::attempt::{MANUAL, check_not_paused, check_own_charges_allowed};
use crate::ledger::money::has_open_news;
use crate::ledger::record::{Context, Invoice, Phase};

/// Returns the invoice's case at the time `wall`, or None if it is finished or only leased.
pub(crate) fn case_of(
    cx: &Context,
    invoice: &Invoice,
    workers: &Workers<'_>,
    wall: WallTime,
) -> Option<Collection> {
    // A record that can be archived needs no person: see `fits_archive`.
    if invoice.indexed.settled.is_some() || invoice.is_lease_only() {
        return None;
    }
    if let Some(reason) = open_matter(invoice) {
        return Some(Collection::NeedsPerson(reason));
    }
    let is_deferred = invoice.deferred_until() > wall
        && invoice.unresolved_attempt().is_none()
        && !(cx.has(Addition::DeferredQuestions) && awaits_answer(invoice));
    let case = match invoice.phase {
        Phase::Paid if refuses_other_payer(invoice) && is_refused_for_long(invoice, wall) => {
            Some(Collection::NeedsPerson(PersonReason::BeginRefused))
        }
        Phase::Paid | Phase::Cancelled => None,
        Phase::Review(_) => Some(Collection::NeedsPerson(PersonReason::Question)),
        // It becomes FAILED when its attempt ends.
        Phase::Ready if invoice.extension.awaits_retry.is_some() => {
            Some(Collection::NeedsPerson(PersonReason::MoneyReturned))
        }
        Phase::Ready if invoice.has_pending_payment() => Some(pending_case(invoice, wall)),
        Phase::Ready | Phase::Failed if is_deferred => Some(Collection::NotDue {
            due_at: invoice.not_before(),
        }),
        Phase::Failed => Some(failed_case(invoice, wall)),
        Phase::Ready if invoice.has_own_charges() => Some(own_case(cx, invoice, wall)),
        Phase::Ready => Some(open_case(cx, invoice, workers, wall)),
    };
    let needs_nobody = matches!(
        case,
        Some(Collection::Running | Collection::AwaitsApplication)
    );
    if needs_nobody && awaits_payment_for_version(invoice) {
        return Some(Collection::NeedsPerson(PersonReason::InvoiceChanged));
    }
    case
}

/// Whether the invoice is listed for a person now.
pub(crate) fn needs_person(cx: &Context, invoice: &Invoice) -> bool {
    let case = case_of(cx, invoice, &running_workers(cx), cx.wall_earliest());
    cx.has(Addition::Collection) && case.and_then(Collection::reason).is_some()
}

/// Returns the case of an open invoice that its application charges itself.
fn own_case(cx: &Context, invoice: &Invoice, wall: WallTime) -> Collection {
    let looked_up = invoice
        .unresolved_attempt()
        .filter(|attempt| attempt.has_look_up());
    let overdue = match looked_up {
        Some(attempt) => {
            (attempt.look_up_overdue_at() <= cx.scalars.now).then_some(PersonReason::Stalled)
        }
        None => running_case(invoice, wall).reason(),
    };
    if let Some(reason) = obstacle_of(invoice, wall).or(overdue) {
        return Collection::NeedsPerson(reason);
    }
    if invoice.is_leased() || looked_up.is_some() {
        return Collection::Running;
    }
    if let Some(due_at) = own_due_at(cx, invoice).filter(|due_at| *due_at > wall) {
        return Collection::NotDue { due_at };
    }
    let is_waiting = invoice.chargeable_from() > cx.scalars.now;
    let provider = invoice.extension.provider.iter().flatten().next();
    let is_paused = check_own_charges_allowed(cx).is_err()
        || provider.is_some_and(|name| check_not_paused(cx, name).is_err());
    if !is_waiting && is_paused {
        return Collection::NeedsPerson(PersonReason::ChargesPaused);
    }
    application_case(invoice, wall)
}

/// Returns the case of an invoice that workers or its application may still charge.
fn open_case(cx: &Context, invoice: &Invoice, workers: &Workers<'_>, wall: WallTime) -> Collection {
    let Some(submission) = &invoice.submission else {
        return Collection::NeedsPerson(PersonReason::Question);
    };
    let attempt = invoice.unresolved_attempt();
    // The ledger itself asks a person when a manual attempt stays unanswered.
    let is_manual = attempt
        .and_then(|attempt| attempt.terms.as_ref())
        .is_some_and(|terms| terms.provider.as_str() == MANUAL);
    if invoice.status() == InvoiceStatus::Waiting || is_manual {
        return running_case(invoice, wall);
    }
    if attempt.is_none() && submission.due_at > wall {
        let due_at = submission.due_at;
        return Collection::NotDue { due_at };
    }
    if attempt.is_none() && invoice.waits_for_order() {
        let lacks_method = lasting_obstacle(invoice) == Some(PersonReason::NoMethod);
        if lacks_method && cx.has(Addition::MissingMethods) {
            return Collection::NeedsPerson(PersonReason::NoMethod);
        }
        return application_case(invoice, wall);
    }
    if let Some(reason) = obstacle_of(invoice, wall) {
        return Collection::NeedsPerson(reason);
    }
    let wait_ms = cx.scalars.now.ms_until(invoice.chargeable_from());
    if wait_ms == 0
        && let Some(reason) = workers.lack_for(invoice)
    {
        return Collection::NeedsPerson(reason);
    }
    // A hold for a debit that a restore has lost lasts until a worker sees the outcome.
    let is_held = invoice.extension.stop_reason == Some(StopReason::PaymentRunning);
    if is_held && workers.lack_for(invoice) == Some(PersonReason::NoWorker) {
        return Collection::NeedsPerson(PersonReason::NoWorker);
    }
    if invoice.is_leased() || attempt.is_some() || awaits_other_payment(invoice) {
        return running_case(invoice, wall);
    }
    // A worker may keep its session and claim nothing, or give the invoice back without a word.
    let ignored_ms = invoice
        .chargeable_from()
        .ms_until(cx.scalars.now)
        .min(invoice.not_before().ms_until(wall));
    if ignored_ms >= STALLED_AFTER_MS {
        return Collection::NeedsPerson(PersonReason::NoWorker);
    }
    let at = cx.wall_earliest().plus(wait_ms);
    Collection::Scheduled { at }
}

/// A payment runs, unless its attempt has stayed unresolved for too long after its key's last use.
/// A bank or a customer gets more time than a lost answer.
fn running_case(invoice: &Invoice, wall: WallTime) -> Collection {
    let Some(attempt) = invoice.unresolved_attempt() else {
        return Collection::Running;
    };
    let is_slow = invoice.waiting_until.is_some()
        || attempt.extension.was_pending.is_some()
        || attempt.is_by_customer();
    let patience_ms = if is_slow {
        OTHER_PAYMENT_AWAITED_MS
    } else {
        STALLED_AFTER_MS
    };
    if attempt.in_flight_until_wall().ms_until(wall) >= patience_ms {
        Collection::NeedsPerson(PersonReason::Stalled)
    } else {
        Collection::Running
    }
}

/// A pending own payment runs, unless it is overdue, its news is unclear, or the customer may pay
/// twice. A look-up gets a day to clear unclear news.
fn pending_case(invoice: &Invoice, wall: WallTime) -> Collection {
    let open = invoice.unresolved_attempt().map(|attempt| attempt.number);
    let needs_person = |(payment, pending): (&TrackedPayment, &Pending)| {
        let attempt = payment.attempt.and_then(|number| invoice.attempt(number));
        let patience_ms = match attempt {
            _ if !pending.is_unclear => OTHER_PAYMENT_AWAITED_MS,
            Some(attempt) if attempt.has_look_up() => {
                attempt.in_flight_ms().max(pending.in_flight_ms) + STALLED_AFTER_MS
            }
            Some(_) | None => 0,
        };
        let is_beside_attempt =
            open.is_some() && payment.attempt.is_some() && payment.attempt != open;
        is_beside_attempt
            || pending.since.plus(patience_ms) <= wall
            || pending
                .expected_at
                .is_some_and(|at| at.plus(PENDING_OVERDUE_MS) <= wall)
    };
    if invoice.pending_payments().count() > 1 || invoice.pending_payments().any(needs_person) {
        Collection::NeedsPerson(PersonReason::PendingPayment)
    } else {
        Collection::Running
    }
}

fn failed_case(invoice: &Invoice, wall: WallTime) -> Collection {
    let may_call = |order: &Order| order.caller_retries && order.stage != OrderStage::Closed;
    if invoice.extension.order.as_deref().is_some_and(may_call)
        && invoice.retries < REQUEST_DECLINES_MAX
    {
        // Each call restarts the application's week, and no call removes a lasting obstacle.
        let obstacle = lasting_obstacle(invoice);
        return obstacle.map_or_else(|| application_case(invoice, wall), Collection::NeedsPerson);
    }
    let is_returned = invoice.extension.awaits_retry.is_some()
        || (invoice.has_journal() && invoice.account().is_stopped_by_loss);
    let reason = if is_returned {
        Some(PersonReason::MoneyReturned)
    } else {
        lasting_obstacle(invoice)
    };
    Collection::NeedsPerson(reason.unwrap_or(PersonReason::Failed))
}

/// An application has a week from the due date, and from each of its calls about the invoice.
fn application_case(invoice: &Invoice, wall: WallTime) -> Collection {
    let since = invoice
        .not_before()
        .max(invoice.extension.called_at.unwrap_or_default());
    if is_refused_for_long(invoice, wall) {
        Collection::NeedsPerson(PersonReason::BeginRefused)
    } else if since.ms_until(wall) >= APPLICATION_AWAITED_MS {
        Collection::NeedsPerson(PersonReason::ApplicationSilent)
    } else {
        Collection::AwaitsApplication
    }
}

/// Returns since when only the customer can help an invoice with this reason. None: the merchant
/// must act, as when the provider refuses the request itself.
pub(crate) fn awaits_customer_since(invoice: &Invoice, reason: PersonReason) -> Option<WallTime> {
    let unpaid = invoice
        .extension
        .unpaid
        .filter(|_| reason.awaits_customer())?;
    match unpaid.cause {
        UnpaidCause::NoMethod | UnpaidCause::MethodBlocked => Some(unpaid.since),
        // Until its last attempt, the invoice has needed no person.
        UnpaidCause::Declined
        | UnpaidCause::LackOfFunds
        | UnpaidCause::AuthenticationNeeded
        | UnpaidCause::MethodCondemned => attempted_or_due_at(invoice).max(Some(unpaid.since)),
        _ => None,
    }
}

/// Returns why further attempts are unlikely to succeed before a person has acted.
fn obstacle_of(invoice: &Invoice, wall: WallTime) -> Option<PersonReason> {
    let is_held_up = invoice.extension.unpaid.is_some_and(|unpaid| {
        // The wait for a look-up can be longer than a day, and has a limit of its own.
        let is_temporary = unpaid.cause == UnpaidCause::Temporary
            && !invoice
                .unresolved_attempt()
                .is_some_and(Attempt::has_look_up);
        let held_up_ms = unpaid.held_up_since.map_or(0, |since| since.ms_until(wall));
        held_up_ms >= OTHER_PAYMENT_AWAITED_MS
            || (is_temporary && unpaid.since.ms_until(wall) >= STALLED_AFTER_MS)
    });
    let is_kept = invoice
        .slot
        .lease()
        .is_some_and(|lease| lease.granted_wall.ms_until(wall) >= STALLED_AFTER_MS);
    if is_held_up || is_kept {
        return Some(PersonReason::Stalled);
    }
    lasting_obstacle(invoice)
}

/// Whether the invoice is held, or asks for its total. Until a person has answered, the customer
/// cannot be told what to pay.
fn awaits_answer(invoice: &Invoice) -> bool {
    lasting_obstacle(invoice) == Some(PersonReason::Held)
        || asks_for_total(invoice, &invoice.account())
}

fn lasting_obstacle(invoice: &Invoice) -> Option<PersonReason> {
    lasting_reason(invoice.extension.unpaid?.cause)
}

fn awaits_other_payment(invoice: &Invoice) -> bool {
    let cause = invoice.extension.unpaid.map(|unpaid| unpaid.cause);
    cause == Some(UnpaidCause::OtherPaymentRunning)
        || invoice.extension.stop_reason == Some(StopReason::PaymentRunning)
}

/// Returns the reason for which this cause needs a person at once, if it does.
pub(super) fn lasting_reason(cause: UnpaidCause) -> Option<PersonReason> {
    match cause {
        UnpaidCause::NoMethod => Some(PersonReason::NoMethod),
        UnpaidCause::UnknownCustomer => Some(PersonReason::UnknownCustomer),
        UnpaidCause::MethodBlocked => Some(PersonReason::MethodBlocked),
        UnpaidCause::AccountRefused => Some(PersonReason::AccountRefused),
        UnpaidCause::Held => Some(PersonReason::Held),
        // These use up the schedule, and the invoice then becomes FAILED.
        UnpaidCause::Declined
        | UnpaidCause::LackOfFunds
        | UnpaidCause::AuthenticationNeeded
        | UnpaidCause::MethodCondemned
        | UnpaidCause::AmountRefused
        | UnpaidCause::RequestRefused => None,
        UnpaidCause::OtherPaymentRunning | UnpaidCause::Temporary => None,
    }
}

/// Returns the refusals of the application's newest calls, unless the ledger has come to agree with
/// them.
pub(crate) fn standing_refusals(invoice: &Invoice) -> Option<&RefusedBegins> {
    let refused = invoice.extension.refused_begins.as_deref()?;
    let stands = match &refused.cause {
        BeginRefusal::OtherAmount(amount) => amount.get() != invoice.balance().due,
        BeginRefusal::OtherDebt(debt) => invoice.debt().as_ref() != Some(debt),
        BeginRefusal::Outdated { .. } | BeginRefusal::Paused => true,
        BeginRefusal::LookUpUnanswered => {
            invoice.phase == Phase::Ready && invoice.extension.answered_ticket.is_none()
        }
    };
    stands.then_some(refused)
}

/// Whether the invoice is paid, by another customer or in another currency than this debt has. A
/// person may have accepted that payment for the payer of the highest version.
pub(crate) fn is_paid_by_other(invoice: &Invoice, debt: &OwnDebt) -> bool {
    let is_same =
        |other: &OwnDebt| other.customer == debt.customer && other.currency == debt.currency;
    let accepted = invoice
        .next_debt()
        .filter(|_| invoice.is_version_accepted());
    let is_paid = match invoice.phase {
        Phase::Paid => true,
        Phase::Review(_) => is_paid_in_review(invoice),
        Phase::Ready | Phase::Failed | Phase::Cancelled => false,
    };
    is_paid && !invoice.debt().iter().chain(accepted).any(is_same)
}

/// Whether an invoice in REVIEW is paid, and only has too much money.
pub(crate) fn is_paid_in_review(invoice: &Invoice) -> bool {
    let account = invoice.account();
    account.is_above_lower_total()
        || (invoice.has_plain_sum() && account.is_paid_beyond_doubt() && !has_open_news(invoice))
}

/// Whether a paid invoice has refused the calls for another payer's debt, which is still unpaid.
pub(crate) fn refuses_other_payer(invoice: &Invoice) -> bool {
    let refused = invoice.extension.refused_begins.as_deref();
    // Earlier releases keep the refusals from before the payment.
    match refused.filter(|_| invoice.extension.other_payer_refused.is_some()) {
        Some(RefusedBegins {
            cause: BeginRefusal::OtherDebt(debt),
            ..
        }) => is_paid_by_other(invoice, debt),
        Some(_) | None => false,
    }
}

/// Whether the application's calls have been refused for a day. After a single refusal that time is
/// a week, as for silence, because one instance may have read old data. A look-up has only the day.
fn is_refused_for_long(invoice: &Invoice, wall: WallTime) -> bool {
    standing_refusals(invoice).is_some_and(|refused| {
        let patience_ms = if refused.is_repeated || refused.cause == BeginRefusal::LookUpUnanswered
        {
            BEGINS_REFUSED_MS
        } else {
            APPLICATION_AWAITED_MS
        };
        refused.since.ms_until(wall) >= patience_ms
    })
}

pub(crate) fn attempted_or_due_at(invoice: &Invoice) -> Option<WallTime> {
    let begun = invoice.attempts().rev().find_map(|attempt| {
        let valid_for_ms = match attempt.opened_by {
            // An operator opened it to withdraw a payment. Its key was never valid.
            FencingToken::NONE => attempt.terms.as_ref().map(|_| 0)?,
            _ => attempt.terms.as_ref()?.valid_for.get(),
        };
        Some(WallTime(
            attempt.not_after_wall.0.saturating_sub(valid_for_ms),
        ))
    });
    begun.or(invoice.submission.as_ref().map(|bill| bill.due_at))
}
