//! Says why an application may not charge an invoice now, and which invoices and attempts are its
//! own.

use crate::ids::{AttemptNumber, ClusterTime, FencingToken, IdempotencyKey, ProviderId, WallTime};
use crate::ledger::Ledger;
use crate::ledger::attempt::attempts::MANUAL;
use crate::ledger::record::state::{Attempt, Invoice, Phase};
use crate::limits::OWN_HOLDERS_MAX;
use crate::own_charge::{OwnAttempt, OwnChargeState, OwnChargeView};
use crate::rejection::{Rejection, invalid};
use crate::reply::AttemptState;

impl Ledger {
    /// Returns why a caller gets no permission now, whatever amount it names. `token` is that of
    /// the caller's lease, or NONE. `has_keys`: the caller sends idempotency keys.
    pub(super) fn own_refusal(
        &self,
        invoice: &Invoice,
        token: FencingToken,
        has_keys: bool,
    ) -> Option<OwnChargeState> {
        let attempt = invoice.unresolved_attempt();
        if let Some(lease) = self.lease_view(invoice) {
            let is_used = attempt.is_some_and(|attempt| attempt.token == lease.token);
            if lease.token != token || is_used {
                return Some(OwnChargeState::Held {
                    holder: lease.holder,
                    expires_in_ms: lease.expires_in_ms,
                });
            }
        }
        if let Some(attempt) = attempt
            && let Some(own) = attempt.own()
            && !(has_keys && invoice.phase == Phase::Ready && self.may_continue(attempt))
        {
            return Some(OwnChargeState::OutcomeUnknown {
                key: self.own_key(invoice, attempt.number),
                holder: own.holder_names(),
                look_up_in_ms: self.own_look_up_in_ms(invoice, attempt),
            });
        }
        match invoice.phase {
            Phase::Paid => Some(invoice.paid_state()),
            Phase::Cancelled => Some(OwnChargeState::Cancelled),
            Phase::Failed | Phase::Review(_) => Some(OwnChargeState::NeedsPerson {
                status: invoice.status(),
            }),
            Phase::Ready => self.own_wait(invoice),
        }
    }

    /// Returns the wait or the pause that holds an open invoice up. If the two clocks differ, the
    /// later time counts.
    fn own_wait(&self, invoice: &Invoice) -> Option<OwnChargeState> {
        let due_at = invoice.submission.as_ref().map(|debt| debt.due_at);
        // A deferral lets an open attempt go on.
        let deferred_until = invoice
            .unresolved_attempt()
            .is_none()
            .then(|| invoice.deferred_until());
        let due_in_ms = due_at
            .max(deferred_until)
            .map_or(0, |at| self.wall_earliest().ms_until(at));
        let wait_ms = due_in_ms.max(self.scalars.now.ms_until(invoice.chargeable_from()));
        if wait_ms > 0 {
            return Some(OwnChargeState::NotBefore { wait_ms });
        }
        let allowed = self.check_own_charges_allowed();
        allowed.err().map(OwnChargeState::Paused)
    }

    /// Refuses own charges during a pause, and after a restore until they are allowed.
    pub(crate) fn check_own_charges_allowed(&self) -> Result<(), Rejection> {
        self.check_charges_allowed()?;
        self.check_grants_allowed()?;
        self.check_not_paused(&ProviderId::new(MANUAL)?)
    }

    /// Whether the provider will still honour the attempt's key for one more holder, by both
    /// clocks.
    pub(super) fn may_continue(&self, attempt: &Attempt) -> bool {
        attempt
            .continued_until()
            .is_some_and(|(cluster, wall)| self.scalars.now < cluster && self.wall_latest() < wall)
    }

    /// Returns how long a request with the key of this own attempt may still succeed, or a further
    /// holder may still get a permission. An earlier look-up that finds nothing can be outdated.
    pub(crate) fn own_look_up_in_ms(&self, invoice: &Invoice, attempt: &Attempt) -> u64 {
        let review_at = (attempt.own_review_at()).filter(|_| invoice.phase == Phase::Ready);
        let at = attempt.in_flight_until().max(review_at.unwrap_or_default());
        self.scalars.now.ms_until(at)
    }

    /// Returns the key of one of the invoice's attempts.
    ///
    /// # Panics
    /// Before the bootstrap, when the ledger has no invoices.
    pub(super) fn own_key(&self, invoice: &Invoice, number: AttemptNumber) -> IdempotencyKey {
        let ledger = self.scalars.ledger_id.clone();
        IdempotencyKey {
            ledger: ledger.expect("a ledger with invoices has an id"),
            number,
            invoice: invoice.id.clone(),
        }
    }
}

impl Invoice {
    /// Whether the invoice's application charges it itself, and no worker may.
    pub fn has_own_charges(&self) -> bool {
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

    /// Returns what clients see of the invoice's own charges, or None if it has none.
    pub(crate) fn own_charge_view(&self) -> Option<OwnChargeView> {
        let attempts = self.attempts.iter().rev();
        let newest = (self.unresolved_attempt().into_iter().chain(attempts)).find_map(Attempt::own);
        let paid = (self.attempts.iter().rev())
            .find_map(|attempt| attempt.own().zip(self.payment_of_attempt(attempt.number)));
        self.has_own_charges().then(|| OwnChargeView {
            holder: newest.map(OwnAttempt::holder_names).unwrap_or_default(),
            has_keys: newest.is_some_and(|own| own.continued_until.is_some()),
            payment_id: paid.and_then(|(own, payment)| own.provider_id_of(payment).cloned()),
        })
    }

    /// Returns the fields of the own attempt `number` for a change.
    pub(super) fn own_attempt_mut(&mut self, number: AttemptNumber) -> Option<&mut OwnAttempt> {
        let attempt = (self.attempts.iter_mut()).find(|attempt| attempt.number == number)?;
        attempt.extension.own.as_deref_mut()
    }

    /// Names the first payment, by the provider's id if a later report has brought that.
    fn paid_state(&self) -> OwnChargeState {
        let payment = self.charges.first().map(|charge| {
            let own = self.attempt(charge.number).and_then(Attempt::own);
            let named = own.and_then(|own| own.provider_id_of(&charge.reference));
            named.unwrap_or(&charge.reference).clone()
        });
        OwnChargeState::Paid { payment }
    }
}

impl Attempt {
    /// Returns the fields of an own attempt, or None if Begin has not opened this one.
    pub fn own(&self) -> Option<&OwnAttempt> {
        self.extension.own.as_deref()
    }

    /// Whether this token can be that of one of the attempt's holders.
    pub(super) fn was_permitted_to(&self, token: FencingToken) -> bool {
        token != FencingToken::NONE && (self.opened_by..=self.token).contains(&token)
    }

    /// Returns when this own attempt needs a person unless a lease stands: as soon as no holder can
    /// continue it. Returns None if it is no own attempt.
    pub(crate) fn own_review_at(&self) -> Option<ClusterTime> {
        self.own()?;
        let (until, _) = self.continued_until().unwrap_or_default();
        Some(until)
    }

    /// Notes that a holder of this own attempt has run until now. It may have sent its request
    /// after the send window, so the time in flight starts again.
    pub(crate) fn note_holder_ran_until(&mut self, now: ClusterTime) {
        if self.own().is_some() {
            self.not_after = self.not_after.max(now);
        }
    }

    /// Returns until when a further holder may continue this own attempt, or None if none may.
    fn continued_until(&self) -> Option<(ClusterTime, WallTime)> {
        let own = self.own()?;
        let has_room = self.state == AttemptState::Open && own.holders.len() < OWN_HOLDERS_MAX;
        own.continued_until.filter(|_| has_room)
    }
}
