//! Gives an application the permission to send one request to its provider. Ends no attempt.

use std::sync::Arc;

use billing_leases::{Attempt, Host};

use super::versions::Standing;
use crate::command::{
    AcquireLease, BeginCharge, BeginOwnCharge, OwnCaller, OwnLease, OwnTimes, Requester, StateDebt,
    SubmitInvoice, Terms,
};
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
    /// States the invoice if it is new, and replies with a permission or with the reason why the
    /// caller gets none. A permission comes with the lease and an open attempt.
    ///
    /// Refuses an invoice that workers charge, another total, currency or customer than the
    /// recorded one unless its version is higher, a stale token, and a request id that is used up.
    ///
    /// With a `pause`, the caller gets that in place of a new permission. Only an outage lets an
    /// open attempt continue, because that risks no further invoice.
    pub(crate) fn begin_own_charge(
        &mut self,
        begin: &BeginOwnCharge,
        caller: OwnCaller,
        pause: Option<OwnChargeState>,
    ) -> Result<Reply, Rejection> {
        let id = &begin.invoice;
        let known = self.invoice(id);
        if let Some(invoice) = known {
            invoice.check_not_for_workers()?;
        }
        if let Some(invoice) = known
            && let Some(recorded) = invoice.debt()
        {
            match invoice.standing_of(recorded, begin, caller.version) {
                Standing::Current => {}
                Standing::Higher(version) => {
                    self.check_own_lease(begin)?;
                    self.raise_version(begin, version);
                }
                Standing::Outdated(version) => {
                    let reply = invoice.reply_with(self.outdated_state(invoice, version));
                    self.use_up_request(begin.request);
                    return Ok(reply);
                }
                Standing::Other(expected) => {
                    return self.refuse_other_debt(invoice, &expected, begin);
                }
            }
        } else {
            self.check_own_lease(begin)?;
            self.state_own_debt(begin)?;
            if let Some(version) = caller.version {
                self.raise_version(begin, version);
            }
        }
        let answer = self.with_existing_invoice(id, |ledger, invoice| {
            let answer = ledger.answer_without_new_permission(invoice, begin, caller);
            let continues_in_outage = matches!(pause, Some(OwnChargeState::Withheld { .. }))
                && invoice.unresolved_attempt().is_some();
            let pause = pause.filter(|_| !continues_in_outage);
            answer.or_else(|| Some(invoice.reply_with(pause?)))
        });
        if let Some(answer) = answer {
            if !matches!(answer, Reply::Permitted(_)) {
                self.use_up_request(begin.request);
            }
            return Ok(answer);
        }
        self.check_own_lease(begin)?;
        if let OwnLease::New { holder, ttl } = &begin.lease {
            let requester = Requester::Implicit {
                request: begin.request,
                holder: holder.clone(),
                ttl: ttl.unwrap_or(TtlMs::OWN_CHARGE.min(self.config.ttl_max)),
            };
            billing_leases::acquire(
                self,
                &AcquireLease {
                    invoice: id.clone(),
                    requester,
                    wait: WaitMs::new(0)?,
                },
            )?;
        }
        self.with_existing_invoice(id, |ledger, invoice| ledger.permit(invoice, begin, caller))
    }

    /// Refuses a token that does not hold the lease, and a request that cannot get a new lease.
    ///
    /// A request id is good for one answer. A delayed copy of a Begin would otherwise open an
    /// attempt that no client waits for.
    fn check_own_lease(&self, begin: &BeginOwnCharge) -> Result<(), Rejection> {
        let invoice = &begin.invoice;
        let session = begin.request.session();
        let is_used_up = self.sessions.has_ended(session);
        match &begin.lease {
            OwnLease::Held(token) => match self.invoice(invoice) {
                Some(known) if is_used_up && self.has(Addition::OwnPayments) => {
                    known.check_token(*token)?;
                    Err(invalid("request_id", "drawn at random for each Begin"))
                }
                Some(known) => known.check_token(*token),
                None => Err(Rejection::LeaseEnded {
                    invoice: invoice.clone(),
                    token: *token,
                }),
            },
            OwnLease::New { ttl, .. } => {
                if is_used_up {
                    return Err(Rejection::LeaseEnded {
                        invoice: invoice.clone(),
                        token: FencingToken::NONE,
                    });
                }
                if self.sessions.is_open(session) {
                    return Err(invalid("request_id", "drawn at random for each Begin"));
                }
                self.settings().check_ttl(*ttl)?;
                self.settings().check_session_bound(&self.sessions)
            }
        }
    }

    /// Creates the invoice for its application. Money that has waited for the debt counts at once,
    /// and so does another invoice's payment that names it.
    fn state_own_debt(&mut self, begin: &BeginOwnCharge) -> Result<(), Rejection> {
        let submit = SubmitInvoice {
            invoice: begin.invoice.clone(),
            customer: begin.customer.clone(),
            amount: begin.total,
            currency: begin.currency,
            due_at: None,
            priority: Priority::default(),
        };
        self.state_debt(&StateDebt::new(submit, Owner::Api))?;
        self.with_existing_invoice(&begin.invoice, |_, invoice| {
            invoice.change().extension.own_charges = Some(());
        });
        self.follow_shared_payments();
        Ok(())
    }

    /// Returns the permission that a repeat has got before, or the reason for a refusal. Returns
    /// None if the caller gets a new permission.
    fn answer_without_new_permission(
        &mut self,
        invoice: &mut InvoiceHandle,
        begin: &BeginOwnCharge,
        caller: OwnCaller,
    ) -> Option<Reply> {
        if invoice.is_repeated_by(begin)
            && let Some(permission) = self.own_permission(invoice)
        {
            return Some(Reply::Permitted(Box::new(permission)));
        }
        self.take_callers_terms(invoice, begin, caller);
        // After an outage, the wall clock ends a key's life before the cluster time does.
        let is_unanswered =
            |attempt: &Attempt| !self.may_continue(attempt) && !attempt.has_look_up();
        if invoice.status() == InvoiceStatus::InDoubt
            && invoice.unresolved_attempt().is_some_and(is_unanswered)
        {
            self.put_in_review(invoice, ReviewReason::Unanswered);
        }
        let can_continue = keys_honoured(&begin.times).is_some()
            && invoice.unresolved_attempt().is_some_and(|attempt| {
                attempt.has_setting_of(caller) && !self.awaits_look_up(attempt, caller)
            });
        let mut refusal = self
            .own_refusal(invoice, begin.token(), can_continue)
            .or_else(|| self.refusal_of_terms(invoice, begin));
        if refusal.is_none() && self.look_up_unsent(invoice, begin, caller) {
            refusal = self.own_refusal(invoice, FencingToken::NONE, false);
        }
        let refusal = self.with_ticket(invoice, caller, refusal?);
        Some(invoice.reply_with(refusal))
    }

    /// Refuses a send window that is over at once by one of the nodes' clocks, and another amount
    /// than is due.
    fn refusal_of_terms(
        &self,
        invoice: &Invoice,
        begin: &BeginOwnCharge,
    ) -> Option<OwnChargeState> {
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
        begin: &BeginOwnCharge,
        caller: OwnCaller,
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
            invoice.change().slot.start_send_window(self.time());
        } else if let Some(number) = self.kept_key(invoice, begin, caller) {
            self.resume_unsent(invoice, number, lease.token)?;
            invoice.change().slot.start_send_window(self.time());
            self.take_callers_terms(invoice, begin, caller);
        } else {
            self.open_attempt(invoice, &charge, begin.amount)?;
            invoice.give_to_application();
            if self.has(Addition::OwnPayments) {
                let extension = invoice.attempt_extension();
                *extension.sends_reference = caller.sends_reference.then_some(());
                *extension.has_look_up = caller.has_look_up.then_some(());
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
        let permission = self.own_permission(invoice);
        permission
            .map(|permission| Reply::Permitted(Box::new(permission)))
            .ok_or_else(|| self.held_by_other(invoice))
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
    fn is_repeated_by(&self, begin: &BeginOwnCharge) -> bool {
        let Some(attempt) = self.unresolved_attempt() else {
            return false;
        };
        attempt.own().is_some_and(|own| {
            let is_same_caller = match &begin.lease {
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
