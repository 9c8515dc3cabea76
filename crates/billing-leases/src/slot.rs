//! The lease and the attempts of one invoice. The fields are private, and no method lends a
//! `&mut Lease` or a `&mut Attempt`, so this file and `slot/holders.rs` have every change of them.
//! The host edits only an attempt's [`HostFields`].

mod holders;

use std::sync::Arc;

use billing_types::extension::AttemptExtension;
use billing_types::limits::ATTEMPTS_KEPT_MAX;
use billing_types::{
    AttemptNumber, AttemptState, ClusterTime, Evidence, FencingToken, Finality, InFlightMs,
    InvoiceId, ObjectId, Reference, Rejection, Seq, SessionId, Terms, TtlMs, WallTime, rule,
};
use serde::{Deserialize, Serialize};

use crate::attempt::{Attempt, Decline, HostFields, Proof};
use crate::storage::cow::CowMap;

/// An invoice's lease, its queue, and its attempts. The stored layout must not change.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Slot {
    lease: Option<Lease>,
    /// The newest token granted for this invoice.
    token_last: FencingToken,
    /// True if the last lease ended because its TTL was over.
    last_expired: bool,
    /// In the order of their numbers.
    attempts: Vec<Attempt>,
    /// The highest attempt number so far, including numbers known only from reports. 0: none.
    number_last: u32,
    /// The requests that wait for the lease, by ticket. Derived from the requests of the sessions.
    #[serde(skip)]
    pub(crate) queue: CowMap<u64, Waiter>,
}

/// A session's exclusive right to work on an invoice.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Lease {
    pub token: FencingToken,
    pub session: SessionId,
    pub granted_at: ClusterTime,
    pub granted_wall: WallTime,
    /// None: the lease lasts as long as its session.
    pub own: Option<OwnTtl>,
}

/// A TTL of one lease, in addition to its session's.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct OwnTtl {
    pub ttl: TtlMs,
    pub deadline: ClusterTime,
}

/// A request in the queue of a leased invoice.
#[derive(Clone, Debug)]
pub(crate) struct Waiter {
    pub session: SessionId,
    pub seq: Seq,
    pub ttl: Option<TtlMs>,
    pub deadline: ClusterTime,
}

/// The time of a log entry, by both clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// Never goes back, and stands still while the cluster has no leader.
    pub cluster: ClusterTime,
    /// The earliest wall time that may be right.
    pub wall: WallTime,
}

/// The lease. Only the rules of this crate change it.
impl Slot {
    /// Returns the current lease, or None if the invoice is free.
    pub fn lease(&self) -> Option<&Lease> {
        self.lease.as_ref()
    }

    /// Returns the token of the current lease, or NONE if the invoice is free.
    pub fn lease_token(&self) -> FencingToken {
        self.lease().map_or(FencingToken::NONE, |lease| lease.token)
    }

    /// Returns the newest token granted for this invoice, even if its lease has ended.
    pub fn token_last(&self) -> FencingToken {
        self.token_last
    }

    /// Returns when the lease's own TTL is over, if it has one.
    pub fn own_deadline(&self) -> Option<ClusterTime> {
        Some(self.lease()?.own?.deadline)
    }

    /// Returns how many requests wait for the lease.
    pub fn waiter_count(&self) -> usize {
        self.queue.len()
    }

    /// Refuses every fencing token but that of the current lease. The rejection says whether the
    /// presented lease has expired, has ended, or is not the newest one.
    pub fn check_token(&self, id: &InvoiceId, presented: FencingToken) -> Result<(), Rejection> {
        match &self.lease {
            Some(lease) if lease.token == presented => Ok(()),
            Some(lease) => Err(Rejection::StaleToken {
                presented,
                current: lease.token,
            }),
            None if presented == self.token_last && presented != FencingToken::NONE => {
                let invoice = id.clone();
                let token = presented;
                Err(if self.last_expired {
                    Rejection::LeaseExpired { invoice, token }
                } else {
                    Rejection::LeaseEnded { invoice, token }
                })
            }
            None => Err(Rejection::StaleToken {
                presented,
                current: self.token_last,
            }),
        }
    }

    pub(crate) fn grant(&mut self, lease: Lease) {
        assert!(self.lease.is_none(), "only a free invoice is granted");
        assert!(lease.token > self.token_last, "tokens only grow");
        self.token_last = lease.token;
        self.lease = Some(lease);
    }

    pub(crate) fn renew(&mut self, own: OwnTtl) {
        if let Some(lease) = &mut self.lease {
            lease.own = Some(own);
        }
    }

    /// Removes the lease and returns it. An unresolved attempt stays.
    pub(crate) fn take_lease(&mut self, has_expired: bool, now: ClusterTime) -> Option<Lease> {
        let lease = self.lease.take()?;
        self.last_expired = has_expired;
        if !rule!(OpenAttemptSurvivesLease) {
            self.sabotage_attempt();
        }
        let attempt = self.unresolved_attempt();
        if attempt.is_some_and(|attempt| attempt.token == lease.token) {
            self.note_holder_ran_until(now);
        }
        Some(lease)
    }
}

/// Reading the attempts.
impl Slot {
    /// Returns the attempts that the slot keeps, in the order of their numbers.
    pub fn attempts(&self) -> &[Attempt] {
        &self.attempts
    }

    /// Returns the attempt with this number, unless it is unknown or forgotten.
    pub fn attempt(&self, number: AttemptNumber) -> Option<&Attempt> {
        self.attempts
            .iter()
            .find(|attempt| attempt.number == number)
    }

    /// Returns the attempt that has not ended yet. An invoice has at most one.
    pub fn unresolved_attempt(&self) -> Option<&Attempt> {
        self.attempts
            .iter()
            .rfind(|attempt| attempt.is_unresolved())
    }

    /// Returns the highest attempt number so far, or 0.
    pub fn number_last(&self) -> u32 {
        self.number_last
    }

    /// Returns the number of the next attempt. Refuses if the numbers are used up.
    pub fn next_number(&self, id: &InvoiceId) -> Result<AttemptNumber, Rejection> {
        AttemptNumber::new(u64::from(self.number_last) + 1).map_err(|_| Rejection::AttemptsUsedUp {
            invoice: id.clone(),
        })
    }
}

/// The four ways to an unresolved attempt. Each needs all other attempts to have ended.
impl Slot {
    /// Opens the next attempt, and returns its number. `token` must hold the lease. For an attempt
    /// in which the customer pays, it is NONE, and the invoice must be free.
    pub fn open(
        &mut self,
        id: &InvoiceId,
        token: FencingToken,
        terms: Arc<Terms>,
        now: Now,
    ) -> Result<AttemptNumber, Rejection> {
        if token != FencingToken::NONE || self.lease.is_some() {
            self.check_holder(id, token)?;
        }
        self.check_all_ended(id)?;
        let number = self.next_number(id)?;
        self.insert(Attempt {
            opened_by: token,
            token,
            terms: Some(terms),
            ..Attempt::new(number, AttemptState::Open)
        });
        self.start_send_window(now);
        Ok(number)
    }

    /// Adds an attempt that no holder may send, and returns its number. It stands for a payment
    /// that an ended attempt has left at the provider, until the next holder has cancelled that.
    pub fn add_withdrawn(&mut self, id: &InvoiceId, now: Now) -> Result<AttemptNumber, Rejection> {
        self.check_all_ended(id)?;
        let number = self.next_number(id)?;
        let Some(last) = self.attempts.iter().rfind(|last| last.terms.is_some()) else {
            return Err(Rejection::NoOpenAttempt {
                invoice: id.clone(),
            });
        };
        let mut extension = last.extension.clone();
        extension.was_pending = None;
        self.insert(Attempt {
            taken_over: true,
            terms: last.terms.clone(),
            not_after: now.cluster,
            not_after_wall: now.wall,
            extension,
            ..Attempt::new(number, AttemptState::Withdrawn)
        });
        Ok(number)
    }

    /// Makes an ended attempt unresolved again, because its proof is in doubt.
    ///
    /// # Panics
    /// If an attempt is unresolved, `number` is unknown or has charged, or `state` is that of an
    /// ended attempt.
    pub fn reopen(&mut self, number: AttemptNumber, state: AttemptState) {
        assert!(
            self.unresolved_attempt().is_none(),
            "only one attempt is unresolved"
        );
        let attempt = self
            .attempt_mut(number)
            .expect("the caller has found the attempt");
        assert!(
            attempt.state != AttemptState::Settled,
            "a charged attempt stays ended"
        );
        attempt.state = state;
        attempt.proof = None;
        assert!(attempt.is_unresolved(), "only a proof ends an attempt");
    }

    /// Opens an ended attempt again for the lease holder, and forgets its earlier holders. The host
    /// must know that it was not sent.
    ///
    /// # Panics
    /// If `number` is unknown or has charged.
    pub fn resume(
        &mut self,
        id: &InvoiceId,
        number: AttemptNumber,
        token: FencingToken,
    ) -> Result<(), Rejection> {
        self.check_holder(id, token)?;
        self.check_all_ended(id)?;
        self.reopen(number, AttemptState::Open);
        let attempt = self.unresolved_mut();
        attempt
            .extension
            .first_token
            .get_or_insert(attempt.opened_by);
        attempt.opened_by = token;
        attempt.token = token;
        if let Some(own) = &mut attempt.extension.own {
            own.holders.clear();
            attempt.extension.running_holders = Some(Vec::new());
        }
        Ok(())
    }

    fn check_holder(&self, id: &InvoiceId, token: FencingToken) -> Result<(), Rejection> {
        if rule!(TokenCheckedAtBegin) {
            self.check_token(id, token)?;
        }
        Ok(())
    }

    fn check_all_ended(&self, id: &InvoiceId) -> Result<(), Rejection> {
        match self.unresolved_attempt() {
            Some(attempt) => Err(Rejection::AttemptOpen {
                invoice: id.clone(),
                number: attempt.number,
            }),
            None => Ok(()),
        }
    }
}

/// Changes of the unresolved attempt that leave it unresolved. Each panics if there is none.
impl Slot {
    /// Lets the lease holder continue the attempt with the same key, and returns its number.
    /// Requests may have been sent already, even under this token: the holder may have restarted.
    pub fn take_over(
        &mut self,
        id: &InvoiceId,
        token: FencingToken,
    ) -> Result<AttemptNumber, Rejection> {
        self.check_holder(id, token)?;
        let attempt = self.unresolved_mut();
        attempt.taken_over |= rule!(RepeatedBeginIsTakeOver) || attempt.token != token;
        attempt.token = token;
        Ok(attempt.number)
    }

    /// Stores a decline, and returns the proof for [`Slot::end`] if the decline is final. Otherwise
    /// an open attempt becomes `Closing`, and no holder sends its key again.
    ///
    /// `decline` is None if the provider did not process the request, and the attempt then keeps
    /// its state. `object` is the invoice's single-use object at the provider, if it has one.
    pub fn decline(
        &mut self,
        token: FencingToken,
        finality: Finality,
        decline: Option<Decline>,
        object: Option<ObjectId>,
    ) -> Option<Proof> {
        let attempt = self.unresolved_mut();
        let proven = attempt.decline_is_final(finality, token, object.is_some());
        if decline.is_some() {
            attempt.decline = decline;
            if !proven && attempt.state == AttemptState::Open {
                attempt.state = AttemptState::Closing;
            }
        }
        proven.then(|| Proof::Declined {
            finality,
            object: object.filter(|_| finality == Finality::Object),
        })
    }

    /// Keeps all holders from sending the key again, because the invoice has changed.
    pub fn withdraw(&mut self) {
        self.unresolved_mut().state = AttemptState::Withdrawn;
    }

    /// Starts the time in which the holder may send its request.
    pub fn start_send_window(&mut self, now: Now) {
        let attempt = self.unresolved_mut();
        let window_ms = attempt.send_window_ms();
        attempt.not_after = now.cluster.plus(window_ms);
        attempt.not_after_wall = now.wall.plus(window_ms);
    }

    /// Notes that an application which calls its provider itself has run until `now`. It may have
    /// sent its request after the send window, so the wait for that request starts again.
    pub fn note_holder_ran_until(&mut self, now: ClusterTime) {
        let attempt = self.unresolved_mut();
        if attempt.own().is_some() {
            attempt.not_after = attempt.not_after.max(now);
        }
    }

    /// Raises the longest time that a request may need to take effect. The last take-over must then
    /// come as much earlier, so that its request still arrives while the provider honours the key.
    pub fn raise_in_flight(&mut self, in_flight: InFlightMs) {
        let attempt = self.unresolved_mut();
        let added_ms = in_flight.get().saturating_sub(attempt.in_flight_ms());
        if added_ms == 0 {
            return;
        }
        if let Some(terms) = &mut attempt.terms {
            Arc::make_mut(terms).in_flight_max = in_flight;
        }
        if let Some(own) = &mut attempt.extension.own
            && let Some((cluster, wall)) = &mut own.continued_until
        {
            cluster.0 = cluster.0.saturating_sub(added_ms);
            wall.0 = wall.0.saturating_sub(added_ms);
        }
    }
}

/// The three ways to end an attempt. None needs the lease, because a webhook or a person can bring
/// the proof.
impl Slot {
    /// Ends the unresolved attempt. The proof decides its state.
    ///
    /// # Panics
    /// If there is none.
    pub fn end(&mut self, proof: Proof) {
        end_with(self.unresolved_mut(), proof);
    }

    /// Ends attempt `number` as charged by the payment `reference`, even if it had ended before.
    /// Adds the attempt if it is unknown, as after a restore.
    pub fn settle(&mut self, number: AttemptNumber, reference: &Reference) {
        let proof = Proof::Charged {
            reference: reference.clone(),
        };
        match self.attempt_mut(number) {
            Some(known) => end_with(known, proof),
            None => self.insert(Attempt {
                proof: Some(proof),
                ..Attempt::new(number, AttemptState::Settled)
            }),
        }
    }

    /// Ends attempt `number` as not charged, because its payment `reference` no longer counts.
    pub fn strike(&mut self, number: AttemptNumber, reference: &Reference, evidence: &Evidence) {
        if let Some(attempt) = self.attempt_mut(number) {
            let proof = Proof::Struck {
                reference: reference.clone(),
                evidence: evidence.clone(),
            };
            end_with(attempt, proof);
        }
    }
}

fn end_with(attempt: &mut Attempt, proof: Proof) {
    attempt.state = proof.state();
    attempt.proof = Some(proof);
}

/// Bookkeeping, which opens and ends no attempt.
impl Slot {
    /// Lends the fields of an attempt that the host keeps, such as its amount.
    pub fn extension_mut(&mut self, number: AttemptNumber) -> Option<HostFields<'_>> {
        Some(HostFields::of(&mut self.attempt_mut(number)?.extension))
    }

    /// Like [`Slot::extension_mut`], for each attempt that is `wanted`.
    pub fn extensions_mut(
        &mut self,
        wanted: impl Fn(&Attempt) -> bool,
    ) -> impl Iterator<Item = HostFields<'_>> {
        self.attempts
            .iter_mut()
            .filter(move |attempt| wanted(attempt))
            .map(|attempt| HostFields::of(&mut attempt.extension))
    }

    /// Gives an attempt of a slot that was just deserialized its stored extension. Returns false
    /// and changes nothing if the attempt is unknown, or has an extension already.
    #[must_use]
    pub fn load_extension(&mut self, number: AttemptNumber, stored: AttemptExtension) -> bool {
        match self.attempt_mut(number) {
            Some(attempt) if attempt.extension == AttemptExtension::default() => {
                attempt.extension = stored;
                true
            }
            Some(_) | None => false,
        }
    }

    /// Keeps later attempts from getting this number or a lower one.
    pub fn use_up_number(&mut self, number: AttemptNumber) {
        self.number_last = self.number_last.max(number.get());
    }

    /// Forgets the attempts that have ended. Their numbers stay used up.
    pub fn forget_ended(&mut self) {
        self.attempts.retain(Attempt::is_unresolved);
    }

    /// Frees the spare capacity of the list of attempts.
    pub fn shrink_to_fit(&mut self) {
        self.attempts.shrink_to_fit();
    }

    /// Loses the unresolved attempt, for a simulation that has switched a rule off. Does nothing in
    /// a shipped build.
    #[doc(hidden)]
    pub fn sabotage_attempt(&mut self) {
        #[cfg(feature = "sabotage")]
        self.attempts.retain(|attempt| !attempt.is_unresolved());
    }

    /// Inserts an attempt in the order of its number. If the slot then has too many, removes the
    /// oldest one that ended without a charge.
    fn insert(&mut self, attempt: Attempt) {
        self.use_up_number(attempt.number);
        let at = self
            .attempts
            .partition_point(|known| known.number < attempt.number);
        self.attempts.reserve_exact(1);
        self.attempts.insert(at, attempt);
        if self.attempts.len() > ATTEMPTS_KEPT_MAX {
            let uncharged = |attempt: &Attempt| {
                !attempt.is_unresolved() && attempt.state != AttemptState::Settled
            };
            if let Some(oldest) = self.attempts.iter().position(uncharged) {
                self.attempts.remove(oldest);
            }
        }
    }

    fn attempt_mut(&mut self, number: AttemptNumber) -> Option<&mut Attempt> {
        self.attempts
            .iter_mut()
            .find(|attempt| attempt.number == number)
    }

    fn unresolved_mut(&mut self) -> &mut Attempt {
        self.attempts
            .iter_mut()
            .rfind(|attempt| attempt.is_unresolved())
            .expect("the caller has found an unresolved attempt")
    }
}
