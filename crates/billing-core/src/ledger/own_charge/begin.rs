//! Gives an application the permission to send one request to its provider. Ends no attempt.

use std::sync::Arc;

use billing_leases::{Attempt, Host};

use super::request::Begin;
use super::versions::Standing;
use super::versions::submission_of;
use crate::command::{AcquireLease, BeginCharge, OwnLease, OwnTimes, Requester, StateDebt, Terms};
use crate::debt::{Owner, StopReason};
use crate::ids::{
    AccountId, ClusterTime, FencingToken, Priority, TtlMs, ValidForMs, WaitMs, WallTime,
};
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Invoice;
use crate::own_charge::{OwnChargeState, OwnPermission, RunningHolder};
use crate::rejection::{Rejection, invalid};
use crate::reply::{AttemptState, InvoiceStatus, Reply, ReviewReason};
use crate::rule;

/// The account in the terms of an own attempt. Its provider is `manual`, because the ledger cannot
/// know whether the application charges in live or test mode.
const APPLICATION: &str = "application";

impl Ledger {
    /// Replies with a permission, or with the reason why the caller gets none. A permission comes with
    /// the lease and an open attempt.
    pub(crate) fn begin_own_charge(&mut self, begin: &Begin<'_>) -> Result<Reply, Rejection> {
        let id = begin.invoice;
        if let Some(refusal) =
            self.with_invoice_or_new(id, |ledger, invoice| ledger.take_debt(invoice, begin))?
        {
            return Ok(refusal);
        }
        // Another invoice's payment may name this one.
        self.follow_shared_payments();
        if let Some(version) = begin.caller.version {
            self.with_existing_invoice(id, |ledger, invoice| {
                ledger.raise_version(invoice, &begin.debt, version)
            });
            self.follow_shared_payments();
        }
        if let Some(answer) = self.with_existing_invoice(id, |ledger, invoice| {
            ledger.answer_without_new_permission(invoice, begin)
        })? {
            return Ok(answer);
        }
        if let Some(acquire) = self.lease_request(begin)? {
            billing_leases::acquire(self, &acquire)?;
        }
        self.with_existing_invoice(id, |ledger, invoice| ledger.permit(invoice, begin))
    }

    /// States the debt if it is new, or else compares it with the recorded one. Returns the reply if
    /// the caller's version is outdated, or its debt is another one.
    ///
    /// Refuses an invoice that workers charge. A Begin that would change the debt must pass
    /// [`Ledger::check_own_lease`] first.
    fn take_debt(
        &mut self,
        invoice: &mut InvoiceHandle,
        begin: &Begin<'_>,
    ) -> Result<Option<Reply>, Rejection> {
        invoice.check_not_for_workers()?;
        match invoice.standing_of(begin) {
            Standing::Current => {}
            Standing::New => {
                self.check_own_lease(invoice, begin)?;
                self.state_own_debt(invoice, begin)?;
            }
            Standing::Higher => self.check_own_lease(invoice, begin)?,
            Standing::Outdated(highest) => {
                let state = self.outdated_state(invoice, highest);
                return Ok(Some(self.refuse_begin(invoice, begin, state)));
            }
            Standing::Other(expected) => {
                let state = self.other_debt_state(invoice, &expected, &begin.debt)?;
                self.note_answer_to_begin(invoice, begin, Some(&state));
                return Ok(Some(Reply::OwnChargeState(Box::new(state))));
            }
        }
        Ok(None)
    }

    /// Refuses a token that does not hold the lease, and a request that cannot get a new lease.
    ///
    /// A request id is good for one answer. A delayed copy of a Begin would otherwise open an
    /// attempt that no client waits for.
    fn check_own_lease(&self, invoice: &InvoiceHandle, begin: &Begin<'_>) -> Result<(), Rejection> {
        let session = begin.request.session();
        let is_used_up = self.sessions.has_ended(session);
        let lease_ended = || Rejection::LeaseEnded {
            invoice: invoice.id.clone(),
            token: begin.token(),
        };
        let not_random = || invalid("request_id", "drawn at random for each Begin");
        match begin.lease {
            OwnLease::Held(_) if invoice.is_blank() => Err(lease_ended()),
            OwnLease::Held(token) => {
                invoice.check_token(*token)?;
                if is_used_up && self.has(Addition::OwnPayments) {
                    return Err(not_random());
                }
                Ok(())
            }
            OwnLease::New { .. } if is_used_up => Err(lease_ended()),
            OwnLease::New { .. } if self.sessions.is_open(session) => Err(not_random()),
            OwnLease::New { ttl, .. } => {
                self.lease_settings().check_ttl(*ttl)?;
                self.lease_settings().check_session_bound(&self.sessions)
            }
        }
    }

    /// Creates the invoice for its application. Money that has waited for the debt counts at once.
    fn state_own_debt(
        &mut self,
        invoice: &mut InvoiceHandle,
        begin: &Begin<'_>,
    ) -> Result<(), Rejection> {
        let submit = submission_of(begin.invoice, &begin.debt, Priority::default());
        self.state_debt(invoice, &StateDebt::new(submit, Owner::Api))?;
        invoice.change().extension.own_charges = Some(());
        Ok(())
    }

    /// Returns the permission that a repeat has got before, or the reason for a refusal. Returns
    /// None if the caller gets a new permission.
    fn answer_without_new_permission(
        &mut self,
        invoice: &mut InvoiceHandle,
        begin: &Begin<'_>,
    ) -> Result<Option<Reply>, Rejection> {
        if invoice.is_repeated_by(begin)
            && let Some(permission) = self.own_permission(invoice)
        {
            return Ok(Some(self.grant_begin(invoice, begin, permission)));
        }
        self.take_callers_terms(invoice, begin);
        self.review_if_key_has_expired(invoice);
        if let Some(state) = self.refusal_of_caller(invoice, begin) {
            let state = self.with_ticket(invoice, begin.caller, state);
            return Ok(Some(self.refuse_begin(invoice, begin, state)));
        }
        if let Some(state) = self.refusal_of_provider(invoice, begin) {
            return Ok(Some(self.refuse_begin(invoice, begin, state)));
        }
        self.check_own_lease(invoice, begin)?;
        Ok(None)
    }

    /// Asks a person about an attempt in doubt that no caller can continue or look up any more. After
    /// an outage, the wall clock ends a key's life before the cluster time does.
    fn review_if_key_has_expired(&mut self, invoice: &mut InvoiceHandle) {
        let is_unanswered =
            |attempt: &Attempt| !self.may_continue(attempt) && !attempt.has_look_up();
        if invoice.status() == InvoiceStatus::InDoubt
            && invoice.unresolved_attempt().is_some_and(is_unanswered)
        {
            self.put_in_review(invoice, ReviewReason::Unanswered);
        }
    }

    /// Returns why this caller may not charge the invoice now.
    fn refusal_of_caller(
        &mut self,
        invoice: &mut InvoiceHandle,
        begin: &Begin<'_>,
    ) -> Option<OwnChargeState> {
        let can_continue = self.can_send_key_again(invoice, begin);
        if let Some(state) = self.own_refusal(invoice, begin.token(), can_continue) {
            return Some(state);
        }
        if let Some(state) = self.refusal_of_terms(invoice, begin) {
            return Some(state);
        }
        if self.look_up_unsent(invoice, begin) {
            return self.own_refusal(invoice, FencingToken::NONE, false);
        }
        None
    }

    /// Whether this caller would send the key of the unresolved attempt, and need not look it up first.
    fn can_send_key_again(&self, invoice: &Invoice, begin: &Begin<'_>) -> bool {
        keys_honoured(&begin.times).is_some()
            && invoice.unresolved_attempt().is_some_and(|attempt| {
                attempt.has_setting_of(begin.caller) && !self.awaits_look_up(attempt, begin.caller)
            })
    }

    /// Replies with a refusal, and uses up the request id.
    fn refuse_begin(
        &mut self,
        invoice: &mut InvoiceHandle,
        begin: &Begin<'_>,
        state: OwnChargeState,
    ) -> Reply {
        self.use_up_request(begin.request);
        self.note_answer_to_begin(invoice, begin, Some(&state));
        invoice.reply_with(state)
    }

    fn grant_begin(
        &mut self,
        invoice: &mut InvoiceHandle,
        begin: &Begin<'_>,
        permission: OwnPermission,
    ) -> Reply {
        self.note_answer_to_begin(invoice, begin, None);
        Reply::Permitted(Box::new(permission))
    }

    /// Returns the request for the caller's lease, unless it holds one already.
    fn lease_request(&self, begin: &Begin<'_>) -> Result<Option<AcquireLease>, Rejection> {
        let OwnLease::New { holder, ttl } = begin.lease else {
            return Ok(None);
        };
        let requester = Requester::Implicit {
            request: begin.request,
            holder: holder.clone(),
            ttl: ttl.unwrap_or(TtlMs::OWN_CHARGE.min(self.config.ttl_max)),
        };
        Ok(Some(AcquireLease {
            invoice: begin.invoice.clone(),
            requester,
            wait: WaitMs::new(0)?,
        }))
    }

    /// Refuses a send window that is over at once by one of the nodes' clocks, and another amount
    /// than is due.
    fn refusal_of_terms(&self, invoice: &Invoice, begin: &Begin<'_>) -> Option<OwnChargeState> {
        let apart_ms = self.wall_earliest().ms_until(self.wall_latest());
        let fixed = invoice.unresolved_attempt().map(Attempt::send_window_ms);
        if apart_ms >= fixed.unwrap_or(begin.times.send_window.get()) {
            let why = Rejection::ClocksDisagree { apart_ms };
            return Some(OwnChargeState::Paused(why));
        }
        let due = invoice.balance().due;
        (begin.amount.get() != due).then_some(OwnChargeState::OtherAmount { due })
    }

    /// Opens an attempt for the holder of the invoice's lease, or lets it continue the open or the
    /// unsent one with a new send window.
    fn permit(
        &mut self,
        invoice: &mut InvoiceHandle,
        begin: &Begin<'_>,
    ) -> Result<Reply, Rejection> {
        let lease = self
            .lease_view(invoice)
            .ok_or_else(|| self.held_by_other(invoice))?;
        let charge = BeginCharge {
            invoice: begin.invoice.clone(),
            token: lease.token,
            terms: Arc::new(Terms {
                account: AccountId::new(APPLICATION)?,
                valid_for: begin.times.send_window,
                in_flight_max: begin.times.in_flight,
                ..Terms::manual()
            }),
        };
        if invoice.unresolved_attempt().is_some() {
            self.take_over(invoice, &charge)?;
            invoice.change().slot.start_send_window(self.lease_time());
        } else if let Some(number) = self.kept_key(invoice, begin) {
            self.resume_unsent(invoice, number, lease.token)?;
            invoice.change().slot.start_send_window(self.lease_time());
            self.take_callers_terms(invoice, begin);
        } else {
            self.open_attempt(invoice, &charge, begin.amount)?;
            invoice.give_to_application();
            if self.has(Addition::OwnPayments) {
                let extension = invoice.attempt_extension();
                *extension.sends_reference = begin.caller.sends_reference.then_some(());
                *extension.has_look_up = begin.caller.has_look_up.then_some(());
                *extension.began_at = Some(self.wall_earliest());
            }
        }
        let holder = RunningHolder {
            token: lease.token,
            name: lease.holder,
            request: begin.request,
        };
        let continued_until = self.continued_until(&begin.times);
        let follows_holders = self.has(Addition::OwnPayments);
        let slot = &mut invoice.change().slot;
        slot.add_holder(holder, continued_until, follows_holders);
        let permission = self
            .own_permission(invoice)
            .ok_or_else(|| self.held_by_other(invoice))?;
        Ok(self.grant_begin(invoice, begin, permission))
    }

    /// Returns until when a further holder may be permitted: its send window and the time in flight
    /// must end while the provider honours the key. Returns None without keys.
    fn continued_until(&self, times: &OwnTimes) -> Option<(ClusterTime, WallTime)> {
        let needed_ms = times.send_window.get() + times.in_flight.get();
        let left_ms = keys_honoured(times)?.get().saturating_sub(needed_ms);
        Some((
            self.scalars.now.plus(left_ms),
            self.wall_earliest().plus(left_ms),
        ))
    }

    /// Returns the permission of the lease holder, or None if it may send nothing any more.
    fn own_permission(&self, invoice: &Invoice) -> Option<OwnPermission> {
        let lease = self.lease_view(invoice)?;
        let attempt = invoice.unresolved_attempt()?;
        let send_within_ms = attempt.send_within_ms(self.scalars.now, self.wall_latest());
        let may_send = attempt.token == lease.token
            && attempt.state == AttemptState::Open
            && send_within_ms > 0
            && (!invoice.has_pending_payment() || !rule!(PresentedAgainBlocks));
        may_send.then_some(OwnPermission {
            key: self.own_key(invoice, attempt.number),
            token: lease.token,
            amount: invoice.amount_of_attempt(attempt)?,
            send_within_ms,
            expires_in_ms: lease.expires_in_ms,
            is_continued: attempt.has_had_other_holders(),
        })
    }
}

/// Returns how long the provider honours keys. Only the caller's statement allows a second holder.
fn keys_honoured(times: &OwnTimes) -> Option<ValidForMs> {
    if rule!(OwnAttemptSentOnce) {
        times.keys_honoured
    } else {
        Some(ValidForMs::MANUAL)
    }
}

impl Invoice {
    /// Refuses an invoice that a worker charges, or on which a payment may run that Begin cannot
    /// see.
    pub(super) fn check_not_for_workers(&self) -> Result<(), Rejection> {
        let attempt = self.unresolved_attempt();
        let why = if self.extension.row.is_some() || self.owner() == Some(Owner::Source) {
            "it comes from a table"
        } else if self.extension.order.is_some() {
            "its charge was requested from a worker"
        } else if attempt.is_some_and(|attempt| attempt.own().is_none()) {
            "it has an open attempt of BeginCharge"
        } else if self.payable_object().is_some()
            || self.extension.stop_reason == Some(StopReason::PaymentRunning)
        {
            "it has a payment at the provider that can still succeed"
        } else {
            return Ok(());
        };
        let bound = format!("that of an invoice which no worker charges: {why}");
        Err(invalid("invoice_id", bound))
    }

    /// Whether this request repeats the Begin that has got the newest permission.
    fn is_repeated_by(&self, begin: &Begin<'_>) -> bool {
        let Some(attempt) = self.unresolved_attempt() else {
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
                && self.amount_of_attempt(attempt) == Some(begin.amount)
        })
    }
}
