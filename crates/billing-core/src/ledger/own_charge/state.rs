//! Says why an application may not charge an invoice now, and which invoices and attempts are its
//! own.

use billing_leases::Attempt;

use super::versions::follow_version;
use crate::audit::AuditEvent;
use crate::debt::Owner;
use crate::ids::{AttemptNumber, FencingToken, IdempotencyKey, ProviderId, WallTime};
use crate::ledger::attempt::attempts::{MANUAL, check_charges_allowed, check_not_paused};
use crate::ledger::attempt::invoices::close_invoice;
use crate::ledger::lease::holders::{lease_view, review_if_unanswered};
use crate::ledger::legacy::Addition;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::own_charge::OwnChargeState;
use crate::rejection::{Rejection, invalid};
use crate::reply::{AttemptState, Reply, ReviewReason};

/// Ends a report: brings the review in line with the attempt, and replies with what Begin would
/// answer a caller that can continue it.
pub(super) fn own_reply(cx: &mut Context, invoice: &mut InvoiceHandle) -> Reply {
    update_own_review(cx, invoice);
    follow_version(cx, invoice);
    invoice.reply_with(own_state(cx, invoice, true))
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
        (awaits_look_up || invoice.awaited_payment().is_some()) && invoice.fits_balance(attempt)
    };
    if invoice.phase == Phase::Review(ReviewReason::Unanswered)
        && invoice.unresolved_attempt().is_some_and(is_awaited)
    {
        close_invoice(
            cx,
            invoice,
            Phase::Ready,
            AuditEvent::Requeued { reason: None },
        );
    }
    review_if_unanswered(cx, invoice);
}

/// Returns why a caller gets no permission now, whatever amount it names. `token` is that of
/// the caller's lease, or NONE. `can_continue`: the caller would send the open attempt's key.
pub(super) fn own_refusal(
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
    let is_stopped = has_changed || !invoice.unrecorded_news().is_empty();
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
        Phase::Paid => Some(invoice.paid_state()),
        Phase::Review(_) if invoice.account().is_above_lower_total() => Some(invoice.paid_state()),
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

/// Returns the due date, if one was stated. Any other invoice is dated by the leader's clock. If
/// that was a year ahead, the application would wait a year, and the ledger would not list it.
pub(crate) fn own_due_at(cx: &Context, invoice: &Invoice) -> Option<WallTime> {
    let is_undated = invoice
        .stated()
        .is_some_and(|stated| stated.has_due_date == Some(false));
    if is_undated && cx.has(Addition::OwnPayments) {
        return None;
    }
    invoice.submission.as_ref().map(|debt| debt.due_at)
}

/// Refuses own charges during a pause, and after a restore until they are allowed.
pub(crate) fn check_own_charges_allowed(cx: &Context) -> Result<(), Rejection> {
    check_charges_allowed(cx)?;
    cx.lease_settings().check_grants_allowed(cx.scalars.now)?;
    check_not_paused(cx, &ProviderId::new(MANUAL)?)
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

/// Returns the key of one of the invoice's attempts.
///
/// # Panics
/// Before the bootstrap, when the ledger has no invoices.
pub(super) fn own_key(cx: &Context, invoice: &Invoice, number: AttemptNumber) -> IdempotencyKey {
    let ledger = cx.scalars.ledger_id.clone();
    IdempotencyKey {
        ledger: ledger.expect("a ledger with invoices has an id"),
        number,
        invoice: invoice.id.clone(),
    }
}

impl Invoice {
    /// Whether the invoice's application charges it itself, and no worker may.
    pub(crate) fn has_own_charges(&self) -> bool {
        self.extension.own_charges.is_some()
    }

    /// Refuses the calls of workers and gates on an invoice that its application charges itself.
    pub(crate) fn check_no_own_charges(&self) -> Result<(), Rejection> {
        if self.has_own_charges() {
            let bound = "one that its application does not charge itself: only Begin and Finish \
                         of OwnChargeService charge this invoice";
            return Err(invalid("invoice_id", bound));
        }
        Ok(())
    }

    /// Whether the invoice can be open with this unresolved attempt. One that has opened again on a
    /// paid invoice cannot.
    fn fits_balance(&self, attempt: &Attempt) -> bool {
        let amount = self.amount_of_attempt(attempt).map(|amount| amount.get());
        attempt.state != AttemptState::Open
            || (amount == Some(self.balance().due) && !self.needs_review())
    }

    /// Names the first payment, by the provider's id if a later report has brought that.
    fn paid_state(&self) -> OwnChargeState {
        let payment = self.charges.first().map(|charge| {
            let own = self.attempt(charge.number).and_then(Attempt::own);
            let named = own.and_then(|own| own.provider_id_of(&charge.reference));
            named
                .unwrap_or_else(|| self.repeated_payment(&charge.reference))
                .clone()
        });
        OwnChargeState::Paid { payment }
    }
}

impl InvoiceHandle {
    /// Keeps workers from charging the invoice from now on.
    pub(super) fn give_to_application(&mut self) {
        self.adopt(Owner::Api);
        self.change().extension.own_charges = Some(());
    }
}
