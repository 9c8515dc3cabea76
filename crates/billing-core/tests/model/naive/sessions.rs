//! Sessions, and everything that ends at a deadline.

use billing_core::*;

use super::leases::doubt_backoff;
use super::refusals::invalid_field;
use super::{Answer, Ended, Expected, Lease, LeaseEnd, Model, Session};

impl Model {
    pub fn is_alive(&self, session: SessionId) -> bool {
        self.sessions.contains_key(&session)
    }

    /// Why this session cannot be used. The id of an implicit session counts as unknown.
    pub fn session_reasons(&self, session: SessionId) -> Vec<Rejection> {
        let unknown = Rejection::SessionNotFound { session };
        match self.ended.get(&session) {
            Some(ended) if ended.implicit => vec![Rejection::SessionEnded { session }, unknown],
            Some(_) => vec![Rejection::SessionEnded { session }],
            None => vec![unknown],
        }
    }

    pub fn keep(&mut self, id: SessionId) {
        let now = self.now;
        let session = self.sessions.get_mut(&id).expect("judged alive");
        if session.deadline.is_some() {
            session.deadline = Some(now + session.ttl);
        }
    }

    pub fn open_session(&mut self, open: &OpenSession) -> Expected {
        if self.ended.contains_key(&open.session) {
            return Err(vec![Rejection::SessionEnded {
                session: open.session,
            }]);
        }
        if let Some(session) = self.sessions.get(&open.session) {
            if session.implicit || session.holder != open.holder || session.ttl != open.ttl.get() {
                return Err(vec![invalid_field()]);
            }
            self.keep(open.session);
            return Ok(Reply::Session(self.session_view(open.session)));
        }
        if self.sessions.len() >= self.config.sessions_open_max {
            return Err(vec![self.overloaded(Bound::SessionsOpen)]);
        }
        self.start_session(open.session, open.holder.clone(), open.ttl.get(), false);
        Ok(Reply::Session(self.session_view(open.session)))
    }

    /// The deadline of an implicit session starts later, with its wait or its lease.
    pub fn start_session(&mut self, id: SessionId, holder: HolderId, ttl: u64, implicit: bool) {
        let session = Session {
            holder,
            ttl,
            deadline: (!implicit).then_some(self.now + ttl),
            implicit,
            floor: 1,
            answers: Default::default(),
        };
        self.sessions.insert(id, session);
    }

    /// Keeps the id from being used again. An earlier end of the session stays.
    pub fn remember_ended(&mut self, id: SessionId, implicit: bool, answer: Option<Answer>) {
        self.ended.entry(id).or_insert(Ended {
            implicit,
            at: self.now,
            answer,
        });
    }

    pub fn keep_alive(&mut self, keep: &KeepAlive) -> Expected {
        if !self.is_alive(keep.session) {
            return Err(self.session_reasons(keep.session));
        }
        self.keep(keep.session);
        Ok(Reply::Session(self.session_view(keep.session)))
    }

    pub fn close_session(&mut self, close: &CloseSession) -> Expected {
        let was_open = self.is_alive(close.session);
        if was_open {
            self.end_session(close.session, LeaseEnd::Ended);
        }
        // The session was closed before it was opened. Its id cannot be used any more.
        self.remember_ended(close.session, false, None);
        Ok(Reply::SessionClosed { was_open })
    }

    /// Ends the session with its leases, and refuses its waiting requests.
    pub fn end_session(&mut self, id: SessionId, how: LeaseEnd) {
        for (invoice, waiter) in self.take_waiters(|waiter| waiter.session == id) {
            let ended = Rejection::SessionEnded { session: id };
            self.answer(id, waiter.seq, Err(vec![ended]));
            self.freed.insert(invoice);
        }
        self.end_leases(|lease| lease.session == id, how);
        if let Some(mut session) = self.sessions.remove(&id) {
            let answer = session.answers.remove(&1).filter(|_| session.implicit);
            self.remember_ended(id, session.implicit, answer);
        }
    }

    fn end_leases(&mut self, such: impl Fn(&Lease) -> bool, how: LeaseEnd) {
        for id in self.ids_of(|invoice| invoice.lease.as_ref().is_some_and(&such)) {
            self.end_lease(&id, how);
        }
    }

    /// Ends the current lease, and its implicit session if it has one.
    pub fn end_lease(&mut self, id: &InvoiceId, how: LeaseEnd) {
        let now = self.now;
        let invoice = self.invoices.get_mut(id).expect("leased");
        let lease = invoice.lease.take().expect("leased");
        invoice.last_expired = how == LeaseEnd::Expired;
        // While the provider works on the payment, its expected date replaces the back-off.
        if invoice.live().is_some()
            && invoice.final_status.is_none()
            && invoice.pending_until <= now
        {
            invoice.pending_until = 0;
            invoice.doubts += 1;
            invoice.next_try = now + doubt_backoff(invoice.doubts);
        }
        self.freed.insert(id.clone());
        if self.sessions[&lease.session].implicit {
            self.end_session(lease.session, how);
        }
    }

    pub fn end_lease_if_held(&mut self, id: &InvoiceId) {
        if self.invoices[id].lease.is_some() {
            self.end_lease(id, LeaseEnd::Ended);
        }
    }

    pub fn expire(&mut self) {
        let now = self.now;
        self.ended
            .retain(|_, ended| !ended.implicit || ended.at + limits::IMPLICIT_REMEMBERED_MS > now);
        self.time_out_waiters();
        let due: Vec<SessionId> = self
            .sessions
            .iter()
            .filter(|(_, session)| session.deadline.is_some_and(|deadline| deadline <= now))
            .map(|(id, _)| *id)
            .collect();
        for session in due {
            // The node of a waiter without a session has not repeated the request for a TTL.
            if self.sessions[&session].implicit && self.mark_absent(session, Seq::FIRST) {
                self.count("a silent waiter becomes absent");
            } else {
                self.end_session(session, LeaseEnd::Expired);
            }
        }
        let is_due = |lease: &Lease| lease.own_deadline.is_some_and(|at| at <= now);
        self.end_leases(is_due, LeaseEnd::Expired);
        for invoice in self.invoices.values_mut() {
            // No back-off, because the provider has named this time.
            let waited = 0 < invoice.pending_until && invoice.pending_until <= now;
            if waited && invoice.lease.is_none() && invoice.final_status.is_none() {
                invoice.pending_until = 0;
                invoice.next_try = now;
            }
        }
        // Time can change any invoice that is not closed, so all of them are checked.
        let open = self.ids_of(|invoice| invoice.final_status.is_none());
        self.freed.extend(open);
        self.serve_freed();
    }

    /// Refuses waiters whose deadline has passed, and names the holder until now. Comes before
    /// everything else that ends at the same time.
    pub fn time_out_waiters(&mut self) {
        let now = self.now;
        for (id, waiter) in self.take_waiters(|waiter| waiter.place.deadline <= now) {
            let mut reasons = self.cannot_lease(&id);
            let session = waiter.session;
            if self.sessions[&session].deadline.is_some_and(|at| at <= now) {
                reasons.push(Rejection::SessionEnded { session });
            }
            self.answer(session, waiter.seq, Err(reasons));
        }
    }
}
