//! Grants, renews and ends leases. Only the fencing token of an invoice's current lease is valid.
//!
//! A session numbers its requests with `seq`, and a retry with the same `seq` gets the first
//! answer. A client without a session gets an implicit one, which ends with its only lease. A
//! waiter is *absent* if its client has disconnected: see `waiters.rs`.

use crate::audit::AuditEvent;
use crate::command::{AcquireLease, ReleaseLease, RenewLease, Requester};
use crate::ids::{Evidence, FencingToken, HolderId, InvoiceId, Seq, SessionId, TtlMs};
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Answer, EndedKind, Invoice, Lease, OwnTtl, Phase, RequestBody};
use crate::rejection::{Bound, Rejection};
use crate::reply::{LeaseView, Leased, Reply};
use crate::rule;

/// Why a lease ends.
pub(crate) enum LeaseEnd {
    SessionExpired,
    SessionClosed,
    OwnTtlExpired,
    Released,
    Forced(Evidence),
    /// Ended by a command that has its own audit record: a settlement, a cancellation or an
    /// operator's decision.
    ByCommand,
}

impl LeaseEnd {
    /// Returns the audit event for a lease that ends for this reason.
    fn audit_event(&self, session: SessionId, holder: HolderId) -> AuditEvent {
        match self {
            Self::SessionExpired | Self::SessionClosed => {
                AuditEvent::SessionLost { session, holder }
            }
            Self::OwnTtlExpired => AuditEvent::LeaseExpired { holder },
            Self::Released => AuditEvent::Released { holder },
            Self::Forced(reason) => AuditEvent::ForceReleased {
                reason: reason.clone(),
                holder,
            },
            Self::ByCommand => AuditEvent::LeaseEnded { holder },
        }
    }
}

/// Whether a request gets the lease now or has to wait.
enum Availability {
    Free,
    Held,
}

impl Ledger {
    /// Grants the lease on an invoice if it is free. If it is held, queues a request that may wait,
    /// and refuses any other. Also refuses an invoice that is PAID, FAILED, CANCELLED or in REVIEW.
    /// Opens an implicit session for a client without one.
    ///
    /// The ledger keeps the answer. A retry of the request gets that answer, and never a second
    /// lease.
    pub(crate) fn acquire(&mut self, acquire: &AcquireLease) -> Result<Reply, Rejection> {
        let (session, seq) = acquire.requester.slot();
        let ttl = acquire.requester.ttl();
        self.check_ttl(ttl)?;
        let body = RequestBody::Acquire {
            invoice: acquire.invoice.clone(),
            wait: acquire.wait,
            ttl,
        };
        let repeated = match &acquire.requester {
            Requester::Session { done_below, .. } => {
                self.answer_if_repeated(session, seq, *done_below, &body)
            }
            Requester::Implicit { holder, .. } => {
                self.implicit_answer_if_repeated(session, holder, &acquire.invoice, &body)
            }
        };
        if let Some(answered) = repeated {
            if matches!(answered, Ok(Reply::Queued)) && self.is_implicit_waiter(session) {
                self.extend_session(session);
            }
            return answered.map_err(|refused| self.refresh_refusal(refused));
        }
        let place = self.take_place_of_absent(session, seq);
        let may_wait = match place {
            Some(place) => place.deadline > self.scalars.now,
            None => acquire.wait.get() > 0,
        };
        let availability = match self.availability(&acquire.invoice, session, may_wait) {
            Ok(availability) => availability,
            Err(refused) => {
                let kept = Box::new(refused.clone());
                match &acquire.requester {
                    Requester::Session { .. } => {
                        self.keep_answer(session, seq, body, Answer::Refused(kept));
                    }
                    Requester::Implicit { .. } => {
                        self.remember_ended(session, EndedKind::Refused(kept));
                    }
                }
                return Err(refused);
            }
        };
        if let Requester::Implicit { holder, ttl, .. } = &acquire.requester {
            self.insert_session(session, holder.clone(), *ttl, true);
        }
        match availability {
            Availability::Free => {
                let token = self.grant(&acquire.invoice, session, ttl);
                self.keep_answer(session, seq, body, Answer::Granted { token });
                self.leased_reply(&acquire.invoice, token)
            }
            Availability::Held => Ok(self.enqueue(session, seq, body, place)),
        }
    }

    /// Lowers the time left in a kept `HeldByOther` refusal to what that holder has left now.
    /// Returns other refusals unchanged.
    fn refresh_refusal(&self, mut refused: Rejection) -> Rejection {
        if let Rejection::HeldByOther {
            invoice,
            holder,
            expires_in_ms,
        } = &mut refused
            && self.has(Addition::AgedRefusals)
        {
            let lease = self.lease(invoice).filter(|lease| lease.holder == *holder);
            *expires_in_ms = lease.map_or(0, |lease| lease.expires_in_ms.min(*expires_in_ms));
        }
        refused
    }

    /// Returns the answer to a session's request that needs no new decision: a retry, or a request
    /// with a wrong session or `seq`. Returns None if the request is new, or retries that of an
    /// absent waiter.
    ///
    /// Also drops the kept answers below `done_below`, the `seq` below which the client needs none
    /// any more.
    pub(super) fn answer_if_repeated(
        &mut self,
        id: SessionId,
        seq: Seq,
        done_below: u64,
        body: &RequestBody,
    ) -> Option<Result<Reply, Rejection>> {
        let floor = match self.session(id) {
            Some(session) if !session.implicit => session.floor,
            Some(_) | None => return Some(Err(self.session_missing(id))),
        };
        if done_below > seq.get() {
            return Some(Err(Rejection::InvalidArgument {
                field: "done_below".into(),
                bound: "no more than the request's own seq".into(),
            }));
        }
        if done_below > floor {
            self.raise_floor(id, done_below);
        }
        self.kept_answer(id, seq, body)
    }

    /// Like [`Ledger::answer_if_repeated`], for a client without a session.
    fn implicit_answer_if_repeated(
        &self,
        id: SessionId,
        holder: &HolderId,
        invoice: &InvoiceId,
        body: &RequestBody,
    ) -> Option<Result<Reply, Rejection>> {
        if let Some(ended) = self.ended.get(&id) {
            return Some(Err(match ended.how {
                EndedKind::Opened => Rejection::SessionEnded { session: id },
                EndedKind::Leased { token } => Rejection::LeaseEnded {
                    invoice: invoice.clone(),
                    token,
                },
                EndedKind::Refused(refused) => *refused,
                EndedKind::Absent(_) => return self.check_session_bound().err().map(Err),
            }));
        }
        let Some(open) = self.session(id) else {
            return self.check_session_bound().err().map(Err);
        };
        if !open.implicit {
            return Some(Err(Rejection::InvalidArgument {
                field: "request_id".into(),
                bound: "an unused id: a session is open under this one".into(),
            }));
        }
        let other = Err(Rejection::SeqReused { seq: Seq::FIRST });
        if open.holder != *holder {
            return Some(other);
        }
        Some(self.kept_answer(id, Seq::FIRST, body).unwrap_or(other))
    }

    /// Returns the answer that the session keeps for `seq`. Refuses a `seq` that another request
    /// has used, or whose answer was dropped. Returns None if `seq` is new, or belongs to an absent
    /// waiter.
    fn kept_answer(
        &self,
        id: SessionId,
        seq: Seq,
        body: &RequestBody,
    ) -> Option<Result<Reply, Rejection>> {
        let Some(session) = self.session(id) else {
            return Some(Err(self.session_missing(id)));
        };
        let Some(request) = session.request(seq) else {
            let done_below = session.floor;
            if seq.get() < done_below {
                return Some(Err(Rejection::SeqBelow { seq, done_below }));
            }
            return None;
        };
        if request.body != *body && request.body != RequestBody::NeverSeen {
            return Some(Err(Rejection::SeqReused { seq }));
        }
        Some(match (&request.answer, body) {
            (Answer::Queued { .. }, _) => Ok(Reply::Queued),
            (Answer::Absent(_), _) => return None,
            (Answer::Granted { token }, RequestBody::Acquire { invoice, .. }) => {
                match self.leased_reply(invoice, *token) {
                    Err(_) if !rule!(RepeatedAcquireChecksLease) => Ok(Reply::Leased(Leased {
                        lease: LeaseView {
                            invoice: invoice.clone(),
                            token: *token,
                            holder: session.holder.clone(),
                            session: id,
                            expires_in_ms: session.ttl.get(),
                        },
                        open_attempt: None,
                    })),
                    answer => answer,
                }
            }
            (Answer::Claimed { leases }, _) => Ok(Reply::Claimed(self.claimed_view(leases))),
            (Answer::Refused(refused), _) => Err((**refused).clone()),
            (Answer::Withdrawn, RequestBody::Acquire { invoice, .. }) => {
                Err(Rejection::LeaseEnded {
                    invoice: invoice.clone(),
                    token: FencingToken::NONE,
                })
            }
            (
                Answer::Withdrawn | Answer::Granted { .. },
                RequestBody::Claim { .. } | RequestBody::NeverSeen,
            ) => Err(Rejection::ClaimEnded { seq }),
        })
    }

    /// Decides whether the request gets the lease now or waits for it, and refuses it otherwise. An
    /// implicit `session` is not open yet.
    fn availability(
        &self,
        id: &InvoiceId,
        session: SessionId,
        may_wait: bool,
    ) -> Result<Availability, Rejection> {
        self.check_grants_allowed()?;
        let invoice = self.invoice(id);
        if let Some(refused) = invoice.and_then(|invoice| self.lease_refusal(invoice)) {
            return Err(refused);
        }
        let Some(held) = invoice.filter(|invoice| invoice.lease.is_some()) else {
            self.check_lease_bound(session)?;
            return Ok(Availability::Free);
        };
        if !may_wait {
            return Err(self.held_by_other(held));
        }
        self.check_waiter_bounds(held, session)?;
        Ok(Availability::Held)
    }

    /// Refuses a new lease while leases from before a bootstrap or restore may still be in use.
    pub(crate) fn check_grants_allowed(&self) -> Result<(), Rejection> {
        match self.scalars.now.ms_until(self.scalars.grants_from) {
            0 => Ok(()),
            _ if !rule!(RestoreDelaysLeases) => Ok(()),
            in_ms => Err(Rejection::GrantsNotYet { in_ms }),
        }
    }

    /// Returns the rejection for an invoice whose status allows no lease, or None if it can be
    /// leased. Ignores whether it is leased now.
    pub(crate) fn lease_refusal(&self, invoice: &Invoice) -> Option<Rejection> {
        match (invoice.phase, invoice.charges.first()) {
            (Phase::Ready, _) => None,
            (Phase::Paid, Some(charge)) => Some(Rejection::AlreadyPaid {
                invoice: invoice.id.clone(),
                reference: charge.reference.clone(),
            }),
            (Phase::Paid, None) | (Phase::Failed | Phase::Review(_) | Phase::Cancelled, _) => {
                Some(Rejection::NotLeasable {
                    invoice: invoice.id.clone(),
                    status: invoice.status(),
                })
            }
        }
    }

    /// Refuses one more lease for a session that holds the maximum.
    pub(super) fn check_lease_bound(&self, session: SessionId) -> Result<(), Rejection> {
        let held = self.session(session).map_or(0, |open| open.leases.len());
        Bound::LeasesPerSession.check(held, self.config.leases_per_session_max)
    }

    /// Grants the lease on an invoice to a session, and returns the new fencing token. Creates the
    /// record if the id is unknown.
    ///
    /// `ttl` is the lease's own TTL. A lease of an implicit session has none: the session's TTL
    /// starts now. If the session is not open, nothing changes and the result is
    /// [`FencingToken::NONE`].
    ///
    /// # Panics
    /// If the invoice is leased already, or its status allows no lease. The caller must check both.
    pub(super) fn grant(
        &mut self,
        id: &InvoiceId,
        session_id: SessionId,
        ttl: Option<TtlMs>,
    ) -> FencingToken {
        let now = self.scalars.now;
        let wall = self.wall_earliest();
        let token = FencingToken(self.scalars.token_last.0 + 1);
        let Some(session) = self.session_mut(session_id) else {
            return FencingToken::NONE;
        };
        session.leases.insert(token, id.clone());
        let holder = session.holder.clone();
        let implicit = session.implicit;
        let session_ttl = session.ttl;
        if implicit {
            self.set_deadline(session_id, now.plus(session_ttl.get()));
        }
        let own = ttl.filter(|_| !implicit).map(|ttl| OwnTtl {
            ttl,
            deadline: now.plus(ttl.get()),
        });
        if let Some(own) = own {
            self.index.count_ttl(own.ttl);
        }
        let lease = Lease {
            token,
            session: session_id,
            granted_at: now,
            granted_wall: wall,
            own,
        };
        self.with_invoice_or_new(id, |_, invoice| {
            assert!(
                invoice.lease.is_none() && invoice.phase == Phase::Ready,
                "only a free invoice is granted, not {id}"
            );
            assert!(token > invoice.token_last, "tokens only grow");
            let changed = invoice.change();
            changed.token_last = token;
            changed.lease = Some(lease);
        });
        self.scalars.token_last = token;
        let what = AuditEvent::Acquired {
            session: session_id,
            holder,
        };
        self.append_audit(what, Some(id), token, None);
        token
    }

    /// Returns the lease and the unresolved attempt to the holder of `token`, or `LeaseEnded` if
    /// that token does not hold the lease.
    pub(super) fn leased_reply(
        &self,
        id: &InvoiceId,
        token: FencingToken,
    ) -> Result<Reply, Rejection> {
        let held = self.invoice(id).filter(|held| held.lease_token() == token);
        match held.and_then(|held| Some((held, self.lease_view(held)?))) {
            Some((held, lease)) => Ok(Reply::Leased(Leased {
                lease,
                open_attempt: self.open_attempt_view(held).map(Box::new),
            })),
            None => Err(Rejection::LeaseEnded {
                invoice: id.clone(),
                token,
            }),
        }
    }

    /// Refuses every fencing token but that of the invoice's current lease. The rejection says
    /// whether the presented lease has expired, has ended, or is not the newest one.
    pub(crate) fn check_token(
        &self,
        invoice: &Invoice,
        presented: FencingToken,
    ) -> Result<(), Rejection> {
        match &invoice.lease {
            Some(lease) if lease.token == presented => Ok(()),
            Some(lease) => Err(Rejection::StaleToken {
                presented,
                current: lease.token,
            }),
            None if presented == invoice.token_last && presented != FencingToken::NONE => {
                let expired = invoice.last_expired;
                let invoice = invoice.id.clone();
                let token = presented;
                Err(if expired {
                    Rejection::LeaseExpired { invoice, token }
                } else {
                    Rejection::LeaseEnded { invoice, token }
                })
            }
            None => Err(Rejection::StaleToken {
                presented,
                current: invoice.token_last,
            }),
        }
    }

    /// Restarts the TTL of a lease, or of its implicit session. A lease without a TTL of its own
    /// stays as it is, unless the request names one. A TTL in the request replaces the present one.
    /// Refuses a token that does not hold the lease, and a TTL above the cluster's limit.
    pub(crate) fn renew(&mut self, renew: &RenewLease) -> Result<Reply, Rejection> {
        self.check_ttl(renew.ttl)?;
        self.with_invoice(&renew.invoice, |ledger, invoice| {
            ledger.renew_lease(invoice, renew)
        })
        .unwrap_or_else(|| Err(lease_ended(renew)))
    }

    fn renew_lease(
        &mut self,
        invoice: &mut InvoiceHandle,
        renew: &RenewLease,
    ) -> Result<Reply, Rejection> {
        let now = self.scalars.now;
        let ended = || lease_ended(renew);
        self.check_token(invoice, renew.token)?;
        let mut lease = invoice.lease.clone().ok_or_else(ended)?;
        let id = lease.session;
        let own = lease.own;
        let session = self.session(id).ok_or_else(ended)?;
        if session.implicit {
            let before = session.ttl;
            let ttl = renew.ttl.unwrap_or(session.ttl);
            self.index.discount_ttl(before);
            self.index.count_ttl(ttl);
            if let Some(session) = self.session_mut(id) {
                session.ttl = ttl;
            }
            self.set_deadline(id, now.plus(ttl.get()));
        } else if let Some(ttl) = renew.ttl.or(own.map(|own| own.ttl)) {
            if let Some(own) = own {
                self.index.discount_ttl(own.ttl);
            }
            self.index.count_ttl(ttl);
            let deadline = now.plus(ttl.get());
            lease.own = Some(OwnTtl { ttl, deadline });
            invoice.change().lease = Some(lease);
        }
        self.lease_view(invoice)
            .map(Reply::Renewed)
            .ok_or_else(ended)
    }

    /// Ends a lease at its holder's request. A release with an old token succeeds and changes
    /// nothing, so a client can retry it.
    ///
    /// `BySeq` gives up the grant of that request: a lease, the leases of a claim, or a place in a
    /// queue. If the request has not arrived yet, the ledger refuses it when it does.
    pub(crate) fn release_lease(&mut self, release: &ReleaseLease) -> Result<Reply, Rejection> {
        match release {
            ReleaseLease::ByToken { invoice, token } => {
                let was_current = self.release_if_current(invoice, *token);
                Ok(Reply::Released { was_current })
            }
            ReleaseLease::BySeq { session, seq } => self.release_by_seq(*session, *seq),
        }
    }

    /// Gives up the grant of the request `seq`: a lease, the leases of a claim, or a place in a
    /// queue. If the request has not arrived yet, the ledger refuses it when it does.
    fn release_by_seq(&mut self, id: SessionId, seq: Seq) -> Result<Reply, Rejection> {
        let Some(session) = self.session(id) else {
            if seq == Seq::FIRST {
                self.forget_absent(id);
            }
            if !self.ended.contains(&id) {
                if seq != Seq::FIRST {
                    return Err(Rejection::SessionNotFound { session: id });
                }
                // This may be the id of an acquire without a session that has not arrived yet.
                // Remembering the id as ended refuses that acquire.
                let token = FencingToken::NONE;
                self.remember_ended(id, EndedKind::Leased { token });
            }
            return Ok(Reply::Released { was_current: false });
        };
        let Some(request) = session.request(seq) else {
            if seq.get() >= session.floor {
                self.keep_answer(id, seq, RequestBody::NeverSeen, Answer::Withdrawn);
            }
            return Ok(Reply::Released { was_current: false });
        };
        match (request.answer.clone(), request.body.clone()) {
            (Answer::Queued { .. }, _) => {
                self.withdraw(id, seq);
                Ok(Reply::Released { was_current: false })
            }
            (Answer::Absent(_), body) => {
                self.keep_answer(id, seq, body, Answer::Withdrawn);
                Ok(Reply::Released { was_current: false })
            }
            (Answer::Granted { token }, RequestBody::Acquire { invoice, .. }) => {
                self.release_lease(&ReleaseLease::ByToken { invoice, token })
            }
            (Answer::Claimed { leases }, _) => {
                let mut any = false;
                for (invoice, token) in leases {
                    any |= self.release_if_current(&invoice, token);
                }
                Ok(Reply::Released { was_current: any })
            }
            (Answer::Granted { .. }, RequestBody::Claim { .. } | RequestBody::NeverSeen)
            | (Answer::Refused(_) | Answer::Withdrawn, _) => {
                Ok(Reply::Released { was_current: false })
            }
        }
    }

    /// Ends the lease if `token` holds it, and returns whether it did.
    fn release_if_current(&mut self, id: &InvoiceId, token: FencingToken) -> bool {
        let released = self.with_invoice(id, |ledger, invoice| {
            let holds = |lease: &Lease| lease.token == token || !rule!(TokenCheckedAtRelease);
            let is_current = invoice.lease.as_ref().is_some_and(holds);
            if is_current {
                ledger.end_lease(invoice, &LeaseEnd::Released);
            }
            is_current
        });
        released == Some(true)
    }

    /// Ends the invoice's lease, if any. An implicit session ends with its lease. Otherwise like
    /// [`Ledger::end_lease_of_session`].
    pub(crate) fn end_lease(&mut self, invoice: &mut InvoiceHandle, how: &LeaseEnd) {
        let Some((session, token)) = self.end_lease_of_session(invoice, how) else {
            return;
        };
        if self
            .session(session)
            .is_some_and(|session| session.implicit)
        {
            self.remove_session(session);
            self.remember_ended(session, EndedKind::Leased { token });
        }
    }

    /// Ends the invoice's lease and leaves its session open. Returns the session and the token, or
    /// None if the invoice was not leased. Audits the end, and notes the invoice for
    /// `serve_freed_invoices`, which passes it to its next waiter.
    ///
    /// An unresolved attempt outlives the lease. The invoice is then IN_DOUBT and gets a back-off,
    /// unless it waits for the provider.
    pub(super) fn end_lease_of_session(
        &mut self,
        invoice: &mut InvoiceHandle,
        how: &LeaseEnd,
    ) -> Option<(SessionId, FencingToken)> {
        let now = self.scalars.now;
        let backoff_min = self.config.doubt_backoff_ms_min;
        let backoff_max = self.config.doubt_backoff_ms_max;
        let invoice = invoice.change();
        let lease = invoice.lease.take()?;
        invoice.last_expired = matches!(how, LeaseEnd::SessionExpired | LeaseEnd::OwnTtlExpired);
        // If the wait for the provider ended during the lease, the attempt is in doubt.
        invoice.waiting_until = invoice.waiting_until.filter(|until| *until > now);
        if !rule!(OpenAttemptSurvivesLease) {
            invoice.attempts.retain(|attempt| !attempt.is_unresolved());
        }
        if let Some(attempt) = invoice.unresolved_attempt_mut()
            && attempt.token == lease.token
        {
            attempt.note_holder_ran_until(now);
        }
        let number = invoice.unresolved_attempt().map(|attempt| attempt.number);
        if number.is_some() && invoice.phase == Phase::Ready && invoice.waiting_until.is_none() {
            let wait = backoff_ms(backoff_min, backoff_max, invoice.doubts);
            invoice.next_try = now.plus(wait);
            invoice.doubts = invoice.doubts.saturating_add(1);
        }

        if let Some(own) = lease.own {
            self.index.discount_ttl(own.ttl);
        }
        if let Some(session) = self.session_mut(lease.session) {
            session.leases.remove(&lease.token);
            let holder = session.holder.clone();
            let what = how.audit_event(lease.session, holder);
            self.append_audit(what, Some(&invoice.id), lease.token, number);
        }
        self.context.freed.push(invoice.id.clone());
        Some((lease.session, lease.token))
    }

    /// Returns the invoice's lease as clients see it, or None if the invoice is free.
    pub(crate) fn lease_view(&self, invoice: &Invoice) -> Option<LeaseView> {
        let lease = invoice.lease.as_ref()?;
        let session = self.session(lease.session)?;
        let deadline = self.lease_deadline(lease, session);
        Some(LeaseView {
            invoice: invoice.id.clone(),
            token: lease.token,
            holder: session.holder.clone(),
            session: lease.session,
            expires_in_ms: self.scalars.now.ms_until(deadline),
        })
    }
}

fn lease_ended(renew: &RenewLease) -> Rejection {
    Rejection::LeaseEnded {
        invoice: renew.invoice.clone(),
        token: renew.token,
    }
}

/// Returns `min`, doubled `times` times, and at most `max`.
pub(crate) fn backoff_ms(min: u64, max: u64, times: u32) -> u64 {
    min.saturating_mul(1_u64.checked_shl(times).unwrap_or(u64::MAX))
        .min(max)
}
