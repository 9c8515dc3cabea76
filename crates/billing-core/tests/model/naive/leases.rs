//! Leases, queues, and repeated requests.

use billing_core::*;

use super::refusals::*;
use super::{
    Answer, Ended, Expected, FinalStatus, Lease, LeaseEnd, LedgerResult, Model, QueuePlace,
    RequestBody, RequestState, Session, Waiter,
};

impl Model {
    pub fn overloaded(&self, bound: Bound) -> Rejection {
        let max = match bound {
            Bound::SessionsOpen => self.config.sessions_open_max,
            Bound::LeasesPerSession => self.config.leases_per_session_max,
            Bound::WaitersPerInvoice => self.config.waiters_per_invoice_max,
            Bound::WaitersPerSession => self.config.waiters_per_session_max,
            Bound::ProvidersPaused => limits::PROVIDERS_PAUSED_MAX,
            Bound::ChargesPerInvoice => limits::CHARGES_PER_INVOICE_MAX,
        };
        Rejection::Overloaded {
            bound,
            max: max as u64,
        }
    }

    pub fn leases_of(&self, session: SessionId) -> usize {
        self.invoices
            .values()
            .flat_map(|invoice| &invoice.lease)
            .filter(|lease| lease.session == session)
            .count()
    }

    pub fn grants_not_yet(&self) -> Option<Rejection> {
        let in_ms = self.grants_from.saturating_sub(self.now);
        (in_ms > 0).then_some(Rejection::GrantsNotYet { in_ms })
    }

    /// All reasons why this invoice cannot be leased now. Empty: it can.
    pub fn cannot_lease(&self, id: &InvoiceId) -> Vec<Rejection> {
        let mut reasons: Vec<_> = self.grants_not_yet().into_iter().collect();
        let Some(invoice) = self.invoices.get(id) else {
            return reasons;
        };
        reasons.extend(self.held(id, invoice));
        if invoice.final_status.is_some() {
            reasons.push(Rejection::NotLeasable {
                invoice: id.clone(),
                status: self.status(invoice),
            });
        }
        if invoice.final_status == Some(FinalStatus::Paid) {
            reasons.push(already_paid(id, invoice));
        }
        reasons
    }

    /// Records the answer to a waiter. Takes the ledger's choice if it is a correct one.
    pub fn answer(&mut self, id: SessionId, seq: Seq, expected: Expected) {
        let state = match &expected {
            Ok(Reply::Leased(leased)) => {
                RequestState::Granted(leased.lease.invoice.clone(), leased.lease.token)
            }
            Ok(_) => RequestState::Withdrawn,
            Err(reasons) => {
                let told = self
                    .told
                    .iter()
                    .find(|told| told.session == id && told.seq == seq && told.result.is_err());
                match told.map(|told| &told.result) {
                    Some(Err(told)) => RequestState::Refused(told.clone()),
                    _ => RequestState::Refused(reasons[0].clone()),
                }
            }
        };
        self.end_wait(id, seq, expected, state);
    }

    /// An implicit session ends with a wait that has brought no lease.
    pub fn end_wait(&mut self, id: SessionId, seq: Seq, expected: Expected, state: RequestState) {
        let refused = expected.is_err();
        self.answers.push((id, seq, expected));
        if let Some(session) = self.sessions.get_mut(&id) {
            if let Some(answer) = session.answers.get_mut(&u64::from(seq)) {
                answer.state = state;
            }
            Self::drop_oldest(session, self.config.answers_kept_max);
            if session.implicit && refused {
                self.end_session(id, LeaseEnd::Ended);
            }
        }
    }

    /// Gives each free invoice to its next waiter. The ledger may choose the order among invoices
    /// that became free at the same time.
    pub fn serve_freed(&mut self) {
        while !self.freed.is_empty() {
            let mut freed: Vec<InvoiceId> = std::mem::take(&mut self.freed).into_iter().collect();
            let told = &self.told;
            freed.sort_by_key(|id| {
                told.iter()
                    .position(|told| match &told.result {
                        Ok(Reply::Leased(leased)) => leased.lease.invoice == *id,
                        _ => false,
                    })
                    .unwrap_or(usize::MAX)
            });
            for id in freed {
                self.serve(&id);
            }
        }
    }

    pub fn serve(&mut self, id: &InvoiceId) {
        self.review_unanswered(id);
        loop {
            let Some(invoice) = self.invoices.get_mut(id) else {
                return;
            };
            if invoice.final_status.is_some() {
                let waiting = std::mem::take(&mut invoice.waiters);
                if waiting.is_empty() {
                    return;
                }
                let mut reasons = self.cannot_lease(id);
                reasons.retain(|reason| !matches!(reason, Rejection::HeldByOther { .. }));
                for waiter in waiting {
                    self.answer(waiter.session, waiter.seq, Err(reasons.clone()));
                }
                return;
            }
            if invoice.lease.is_some() {
                return;
            }
            if invoice.waiters.is_empty() {
                if invoice.bill.is_none() && invoice.attempts.is_empty() {
                    self.invoices.remove(id);
                }
                return;
            }
            if self.grants_from > self.now {
                return;
            }
            let waiter = invoice.waiters.remove(0);
            if self.leases_of(waiter.session) >= self.config.leases_per_session_max {
                let over = vec![self.overloaded(Bound::LeasesPerSession)];
                self.answer(waiter.session, waiter.seq, Err(over));
                continue;
            }
            let leased = self.grant(id, waiter.session, waiter.ttl);
            self.answer(waiter.session, waiter.seq, Ok(leased));
        }
    }

    /// Grants the lease on a free invoice.
    pub fn grant(&mut self, id: &InvoiceId, session: SessionId, ttl: Option<u64>) -> Reply {
        self.token_last += 1;
        let token = FencingToken(self.token_last);
        let now = self.now;
        let wall = self.wall_low;
        let owner = self.sessions.get_mut(&session).expect("alive");
        if owner.implicit {
            owner.deadline = Some(now + owner.ttl);
        }
        let invoice = self.invoices.entry(id.clone()).or_default();
        invoice.token_last = token;
        invoice.lease = Some(Lease {
            token,
            session,
            own_ttl: ttl,
            own_deadline: ttl.map(|ttl| now + ttl),
            granted_at: now,
            granted_wall: wall,
        });
        self.leased(id)
    }

    pub fn leased(&self, id: &InvoiceId) -> Reply {
        let invoice = &self.invoices[id];
        Reply::Leased(Leased {
            lease: self.lease_view(id).expect("granted"),
            open_attempt: self.open_attempt(id, invoice).map(Box::new),
        })
    }

    /// Drops the answers that the client does not need any more.
    pub fn raise_floor(session: &mut Session, done_below: u64) {
        if done_below > session.floor {
            session.floor = done_below;
            session
                .answers
                .retain(|seq, answer| *seq >= done_below || answer.is_queued());
        }
    }

    pub fn remember(
        &mut self,
        id: SessionId,
        seq: Seq,
        asked: Option<RequestBody>,
        state: RequestState,
    ) {
        let session = self.sessions.get_mut(&id).expect("alive");
        session
            .answers
            .insert(u64::from(seq), Answer { asked, state });
        Self::drop_oldest(session, self.config.answers_kept_max);
    }

    /// Drops the oldest answers beyond the bound. Requests that still wait are not counted.
    pub fn drop_oldest(session: &mut Session, kept_max: usize) {
        let dropped: Vec<u64> = session
            .answers
            .iter()
            .filter(|(_, kept)| !kept.is_queued())
            .rev()
            .skip(kept_max)
            .map(|(seq, _)| *seq)
            .collect();
        for seq in dropped {
            session.answers.remove(&seq);
            session.floor = session.floor.max(seq + 1);
        }
    }

    /// The earlier answer to this seq. None: the request is new, or that of an absent waiter.
    pub fn before(
        &mut self,
        id: SessionId,
        seq: Seq,
        done_below: u64,
        asked: &RequestBody,
        told: &LedgerResult,
    ) -> Option<Expected> {
        let session = self.sessions.get_mut(&id)?;
        if done_below > u64::from(seq) {
            return Some(Err(vec![invalid_field()])); // The client does not want the answer.
        }
        Self::raise_floor(session, done_below);
        let floor = session.floor;
        let answer = session.answers.get(&u64::from(seq)).cloned();
        if let Some(answer) = &answer
            && matches!(answer.state, RequestState::Absent(_))
            && answer.asked.as_ref() == Some(asked)
        {
            return None;
        }
        let repeated = answer.map(|answer| self.repeated(seq, &answer, asked));
        if u64::from(seq) >= floor {
            return repeated;
        }
        // If the request still waited when the floor passed its seq, the ledger may keep or drop
        // it.
        let below = Rejection::SeqBelow {
            seq,
            done_below: floor,
        };
        Some(match repeated {
            Some(Ok(reply)) if told.is_ok() => Ok(reply),
            Some(Err(mut reasons)) => {
                reasons.push(below);
                Err(reasons)
            }
            Some(Ok(_)) | None => Err(vec![below]),
        })
    }

    pub fn repeated(&self, seq: Seq, answer: &Answer, asked: &RequestBody) -> Expected {
        if answer.asked.as_ref().is_some_and(|before| before != asked) {
            return Err(vec![Rejection::SeqReused { seq }]);
        }
        let withdrawn = match asked {
            RequestBody::Acquire { invoice, .. } => lease_ended(invoice, FencingToken::NONE),
            RequestBody::Claim { .. } => Rejection::ClaimEnded { seq },
        };
        match &answer.state {
            RequestState::Queued => Ok(Reply::Queued),
            RequestState::Granted(id, token) if self.stands(id, *token) => Ok(self.leased(id)),
            RequestState::Granted(id, token) => Err(vec![lease_ended(id, *token)]),
            RequestState::Claimed(leases) => {
                let held: Vec<_> = leases
                    .iter()
                    .filter(|(id, token)| self.stands(id, *token))
                    .cloned()
                    .collect();
                Ok(self.claimed(&held))
            }
            RequestState::Refused(reason) => Err(vec![self.aged(reason)]),
            RequestState::Absent(_) => unreachable!("its repeat is decided anew"),
            RequestState::Withdrawn => Err(vec![withdrawn]),
        }
    }

    pub fn stands(&self, id: &InvoiceId, token: FencingToken) -> bool {
        self.invoices
            .get(id)
            .and_then(|invoice| invoice.lease.as_ref())
            .is_some_and(|lease| lease.token == token)
    }

    pub fn acquire(&mut self, acquire: &AcquireLease, told: &LedgerResult) -> Expected {
        let ttl = match &acquire.requester {
            Requester::Session { ttl, .. } => ttl.map(TtlMs::get),
            Requester::Implicit { ttl, .. } => Some(ttl.get()),
        };
        let (id, seq) = acquire.requester.slot();
        let wait = acquire.wait.get();
        let asked = RequestBody::Acquire {
            invoice: acquire.invoice.clone(),
            wait,
            ttl,
        };
        let place = self.place_of_absent(id, seq);
        let mut start = None;
        match &acquire.requester {
            Requester::Session { done_below, .. } => {
                if !self.is_alive(id) {
                    return Err(self.session_reasons(id));
                }
                if let Some(before) = self.before(id, seq, *done_below, &asked, told) {
                    return before;
                }
            }
            Requester::Implicit { holder, .. } => {
                if let Some(session) = self.sessions.get(&id) {
                    if !session.implicit || session.holder != *holder {
                        return Err(vec![Rejection::SeqReused { seq }]);
                    }
                    if let Some(before) = self.before(id, seq, 0, &asked, told) {
                        if before == Ok(Reply::Queued) && self.release >= 4 {
                            self.count("a repeat keeps a waiter present");
                            self.keep(id);
                        }
                        return before;
                    }
                } else if place.is_some() {
                    if self.sessions.len() >= self.config.sessions_open_max {
                        return Err(vec![self.overloaded(Bound::SessionsOpen)]);
                    }
                    self.ended.remove(&id);
                } else if let Some(ended) = self.ended.get(&id) {
                    return Err(self.used_before(id, seq, ended, &asked));
                }
                start = Some(holder.clone());
            }
        }
        let own_ttl = ttl.filter(|_| start.is_none());

        let mut over = Vec::new();
        if start.is_some() && self.sessions.len() >= self.config.sessions_open_max {
            over.push(self.overloaded(Bound::SessionsOpen));
        }
        let mut reasons = self.cannot_lease(&acquire.invoice);
        let held = |reason: &Rejection| matches!(reason, Rejection::HeldByOther { .. });
        let deadline = place.map_or(self.now + wait, |place| place.deadline);
        if place.is_some() && deadline <= self.now {
            self.count("an absent waiter returns after its deadline");
        }
        if !reasons.is_empty() && reasons.iter().all(held) && deadline > self.now {
            if self.invoices[&acquire.invoice].waiters.len() >= self.config.waiters_per_invoice_max
            {
                over.push(self.overloaded(Bound::WaitersPerInvoice));
            }
            if self.waiters_of(id) >= self.config.waiters_per_session_max {
                over.push(self.overloaded(Bound::WaitersPerSession));
            }
            if over.is_empty() {
                if let Some(holder) = start {
                    self.start_session(id, holder, ttl.unwrap_or(0), true);
                    if self.release >= 4 {
                        let session = self.sessions.get_mut(&id).expect("just started");
                        session.deadline = Some(self.now + session.ttl);
                    }
                }
                self.remember(id, seq, Some(asked), RequestState::Queued);
                self.arrivals += 1;
                let arrival = place.map_or(self.arrivals, |place| place.arrival);
                let waiter = Waiter {
                    session: id,
                    seq,
                    place: QueuePlace { arrival, deadline },
                    ttl: own_ttl,
                };
                let queue = &mut self.invoice_mut(&acquire.invoice).waiters;
                let is_ahead = queue.iter().any(|other| other.place.arrival > arrival);
                queue.push(waiter);
                queue.sort_by_key(|waiter| waiter.place.arrival);
                if is_ahead {
                    self.count("an absent waiter returns ahead of a later one");
                }
                return Ok(Reply::Queued);
            }
            return self.refused(id, seq, asked, over, told);
        }
        if self.leases_of(id) >= self.config.leases_per_session_max {
            over.push(self.overloaded(Bound::LeasesPerSession));
        }
        reasons.extend(over);
        if !reasons.is_empty() {
            return self.refused(id, seq, asked, reasons, told);
        }
        if let Some(holder) = start {
            self.start_session(id, holder, ttl.unwrap_or(0), true);
        }
        let leased = self.grant(&acquire.invoice, id, own_ttl);
        let state = RequestState::Granted(acquire.invoice.clone(), FencingToken(self.token_last));
        self.remember(id, seq, Some(asked), state);
        Ok(leased)
    }

    /// Why a request of an ended implicit session is refused: with the earlier refusal, or with
    /// LeaseEnded.
    pub fn used_before(
        &self,
        id: SessionId,
        seq: Seq,
        ended: &Ended,
        asked: &RequestBody,
    ) -> Vec<Rejection> {
        let Some(answer) = ended.answer.as_ref().filter(|_| ended.implicit) else {
            return vec![Rejection::SessionEnded { session: id }];
        };
        let mut reasons = self.repeated(seq, answer, asked).err().unwrap_or_default();
        // The ledger may name the invoice of the first request, or the one in this request.
        let ended = |first: &InvoiceId, token| {
            let other = asked_for(asked, first);
            [lease_ended(first, token), lease_ended(other, token)]
        };
        match &answer.state {
            RequestState::Granted(invoice, token) => reasons.extend(ended(invoice, *token)),
            RequestState::Refused(reason) => {
                reasons.push(self.aged(reason));
                if let (Rejection::SessionEnded { .. }, RequestBody::Acquire { invoice, .. }) =
                    (reason, asked)
                {
                    reasons.push(lease_ended(invoice, FencingToken::NONE));
                }
            }
            RequestState::Queued
            | RequestState::Withdrawn
            | RequestState::Claimed(_)
            | RequestState::Absent(_) => {
                if let Some(RequestBody::Acquire { invoice, .. }) = &answer.asked {
                    reasons.extend(ended(invoice, FencingToken::NONE));
                }
            }
        }
        reasons
    }

    pub fn waiters_of(&self, session: SessionId) -> usize {
        self.invoices
            .values()
            .flat_map(|invoice| &invoice.waiters)
            .filter(|waiter| waiter.session == session)
            .count()
    }

    /// Keeps the refusal for a repeat of the request. An implicit session ends with it.
    pub fn refused(
        &mut self,
        id: SessionId,
        seq: Seq,
        asked: RequestBody,
        reasons: Vec<Rejection>,
        told: &LedgerResult,
    ) -> Expected {
        let kept = match told {
            Err(told) => told.clone(),
            Ok(_) => reasons[0].clone(),
        };
        if self.is_alive(id) {
            self.remember(id, seq, Some(asked), RequestState::Refused(kept));
        } else if kept != self.overloaded(Bound::SessionsOpen) {
            // A refusal because of too many sessions is not kept.
            let answer = Some(Answer {
                asked: Some(asked),
                state: RequestState::Refused(kept),
            });
            self.remember_ended(id, true, answer);
        }
        Err(reasons)
    }

    pub fn withdraw(&mut self, withdraw: &WithdrawWaiter) -> Expected {
        let was_waiting = if self.release >= 4 {
            self.mark_absent(withdraw.session, withdraw.seq)
        } else {
            self.take_waiter(withdraw.session, withdraw.seq)
        };
        Ok(Reply::WaiterWithdrawn { was_waiting })
    }

    /// Removes a waiter whose request has ended without a lease.
    pub fn take_waiter(&mut self, session: SessionId, seq: Seq) -> bool {
        let taken = self.take_waiters(|waiter| waiter.session == session && waiter.seq == seq);
        let Some((id, _)) = taken.first() else {
            return false;
        };
        let ended = lease_ended(id, FencingToken::NONE);
        self.end_wait(session, seq, Err(vec![ended]), RequestState::Withdrawn);
        true
    }

    /// Removes these waiters from all queues.
    pub fn take_waiters(&mut self, such: impl Fn(&Waiter) -> bool) -> Vec<(InvoiceId, Waiter)> {
        let mut taken = Vec::new();
        for (id, invoice) in &mut self.invoices {
            let gone = invoice.waiters.extract_if(.., |waiter| such(waiter));
            taken.extend(gone.map(|waiter| (id.clone(), waiter)));
        }
        taken
    }

    /// All reasons why this token is refused. Empty: it is the current one.
    pub fn token_reasons(&self, id: &InvoiceId, token: FencingToken) -> Vec<Rejection> {
        let stale = |current| Rejection::StaleToken {
            presented: token,
            current,
        };
        let ended = lease_ended(id, token);
        match self.invoices.get(id) {
            None => vec![stale(FencingToken::NONE), ended, not_found(id)],
            Some(_) if self.stands(id, token) => Vec::new(),
            Some(invoice) if token != invoice.token_last || token == FencingToken::NONE => {
                vec![stale(invoice.token_last)]
            }
            Some(invoice) if invoice.last_expired => vec![Rejection::LeaseExpired {
                invoice: id.clone(),
                token,
            }],
            Some(_) => vec![ended],
        }
    }

    pub fn renew(&mut self, renew: &RenewLease) -> Expected {
        refuse_for(self.token_reasons(&renew.invoice, renew.token))?;
        let now = self.now;
        let invoice = self.invoices.get_mut(&renew.invoice).expect("leased");
        let lease = invoice.lease.as_mut().expect("leased");
        let session = self.sessions.get_mut(&lease.session).expect("alive");
        if session.implicit {
            if let Some(ttl) = renew.ttl {
                session.ttl = ttl.get();
            }
            session.deadline = Some(now + session.ttl);
        } else {
            lease.own_ttl = renew.ttl.map(TtlMs::get).or(lease.own_ttl);
            lease.own_deadline = lease.own_ttl.map(|ttl| now + ttl);
        }
        Ok(Reply::Renewed(
            self.lease_view(&renew.invoice).expect("leased"),
        ))
    }

    /// Ends those of the leases that still stand.
    pub fn release(&mut self, leases: &[(InvoiceId, FencingToken)]) -> Expected {
        let mut was_current = false;
        for (id, token) in leases {
            if self.stands(id, *token) {
                self.end_lease(id, LeaseEnd::Ended);
                was_current = true;
            }
        }
        Ok(Reply::Released { was_current })
    }

    pub fn release_by_seq(&mut self, id: SessionId, seq: Seq) -> Expected {
        let is_absent = self.place_of_absent(id, seq).is_some();
        if is_absent {
            self.count("an absent waiter gives up its place");
        }
        let Some(session) = self.sessions.get(&id) else {
            if is_absent {
                self.ended.remove(&id);
            }
            if !self.ended.contains_key(&id) && seq != Seq::FIRST {
                return Err(vec![Rejection::SessionNotFound { session: id }]);
            }
            // Perhaps an implicit request that has not arrived yet. It is refused when it does.
            let answer = Some(Answer {
                asked: None,
                state: RequestState::Withdrawn,
            });
            self.remember_ended(id, true, answer);
            return Ok(Reply::Released { was_current: false });
        };
        let answer = session.answers.get(&u64::from(seq)).cloned();
        match answer.as_ref().map(|answer| answer.state.clone()) {
            Some(RequestState::Granted(invoice, token)) => {
                return self.release(&[(invoice, token)]);
            }
            Some(RequestState::Claimed(leases)) => return self.release(&leases),
            Some(RequestState::Refused(_)) => {}
            None if u64::from(seq) < session.floor => {} // The answer is no longer kept.
            Some(RequestState::Queued | RequestState::Withdrawn | RequestState::Absent(_))
            | None => {
                self.take_waiter(id, seq);
                if self.is_alive(id) {
                    let asked = answer.and_then(|answer| answer.asked);
                    self.remember(id, seq, asked, RequestState::Withdrawn);
                }
            }
        }
        Ok(Reply::Released { was_current: false })
    }

    pub fn force_release(&mut self, force: &ForceRelease) -> Expected {
        let Some(invoice) = self.invoices.get(&force.invoice) else {
            return Err(vec![not_found(&force.invoice)]);
        };
        let was_leased = invoice.lease.is_some();
        if was_leased {
            self.end_lease(&force.invoice, LeaseEnd::Ended);
        }
        let status = self.status_after(&force.invoice);
        Ok(Reply::ForceReleased { was_leased, status })
    }
}

fn asked_for<'a>(asked: &'a RequestBody, otherwise: &'a InvoiceId) -> &'a InvoiceId {
    match asked {
        RequestBody::Acquire { invoice, .. } => invoice,
        RequestBody::Claim { .. } => otherwise,
    }
}

pub fn doubt_backoff(doubts: u32) -> u64 {
    backoff(
        limits::DOUBT_BACKOFF_MS_MIN,
        limits::DOUBT_BACKOFF_MS_MAX,
        doubts,
    )
}

/// Doubles with each time, from `min` up to `max`.
pub fn backoff(min: u64, max: u64, times: u32) -> u64 {
    let mut ms = min;
    for _ in 1..times {
        ms = (ms * 2).min(max);
    }
    ms
}
