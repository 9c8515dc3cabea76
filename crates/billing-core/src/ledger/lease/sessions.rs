//! Opens, extends and ends sessions, and keeps their answers for retried requests. The ledger
//! remembers the ids of ended sessions, so that a delayed request cannot start one again.
//!
//! An *implicit* session is one that the ledger opens for a single lease request of a client
//! without a session.

use std::sync::Arc;

use super::leases::LeaseEnd;
use crate::audit::AuditEvent;
use crate::command::{CloseSession, KeepAlive, OpenSession};
use crate::cow::CowMap;
use crate::digest::{Tag, digest};
use crate::ids::{ClusterTime, FencingToken, HolderId, Seq, SessionId, TtlMs};
use crate::ledger::Ledger;
use crate::ledger::record::state::{
    Answer, EndedKind, EndedSession, Request, RequestBody, Session,
};
use crate::rejection::{Bound, Rejection};
use crate::reply::{Reply, SessionView};

impl Ledger {
    /// Opens a session. A retry with the same holder and TTL extends it. Refuses the id of an ended
    /// session, and of an open one with other parameters. Also refuses a TTL above the cluster's
    /// limit, and a new session while too many are open.
    pub(crate) fn open_session(&mut self, open: &OpenSession) -> Result<Reply, Rejection> {
        if self.ended.contains(&open.session) {
            return Err(Rejection::SessionEnded {
                session: open.session,
            });
        }
        if let Some(session) = self.session(open.session) {
            if session.holder != open.holder || session.ttl != open.ttl || session.implicit {
                return Err(Rejection::InvalidArgument {
                    field: "session_id".into(),
                    bound: "an unused id: a session with another holder or ttl_ms is open under this one"
                        .into(),
                });
            }
            return Ok(self.extend_session(open.session));
        }
        self.check_ttl(Some(open.ttl))?;
        self.check_session_bound()?;
        self.insert_session(open.session, open.holder.clone(), open.ttl, false);
        self.append_ledger_audit(AuditEvent::SessionOpened {
            session: open.session,
            holder: open.holder.clone(),
        });
        Ok(self.extend_session(open.session))
    }

    /// Refuses one more session if the maximum is open.
    pub(crate) fn check_session_bound(&self) -> Result<(), Rejection> {
        Bound::SessionsOpen.check(self.sessions.len(), self.config.sessions_open_max)
    }

    /// Adds a session. It has no deadline until the caller sets one.
    pub(super) fn insert_session(
        &mut self,
        id: SessionId,
        holder: HolderId,
        ttl: TtlMs,
        implicit: bool,
    ) {
        let session = Session {
            id,
            holder,
            ttl,
            deadline: None,
            implicit,
            floor: 1,
            answered: CowMap::default(),
            waiting: CowMap::default(),
            leases: CowMap::default(),
            digest: 0,
            stale: false,
            unhashed_from: u64::MAX,
            touched: 0,
        };
        self.sessions.insert(Arc::new(session));
        self.session_mut(id); // Marks it for the state hash.
    }

    /// Extends a session by its TTL. Only a keep-alive that follows an open or close of the same
    /// session in its batch comes here. [`Ledger::apply`] handles the others first.
    pub(crate) fn keep_alive(&mut self, keep: &KeepAlive) -> Result<Reply, Rejection> {
        match self.keep_alive_refusal(keep.session) {
            Some(refused) => Err(refused),
            None => Ok(self.extend_session(keep.session)),
        }
    }

    /// Returns the rejection for a keep-alive of this session, or None if the session is open.
    /// Before the bootstrap and during a restore, every keep-alive is refused.
    pub(crate) fn keep_alive_refusal(&self, id: SessionId) -> Option<Rejection> {
        if self.awaits_restore() || self.scalars.ledger_id.is_none() {
            return Some(Rejection::NotBootstrapped);
        }
        match self.session(id) {
            Some(_) => None,
            None => Some(self.session_missing(id)),
        }
    }

    /// Returns the rejection for a session that is not open: it has ended, or is unknown.
    pub(super) fn session_missing(&self, id: SessionId) -> Rejection {
        if self.ended.contains(&id) {
            Rejection::SessionEnded { session: id }
        } else {
            Rejection::SessionNotFound { session: id }
        }
    }

    /// Sets the session's deadline to now plus its TTL, and returns the session. An implicit
    /// session that has waited for its lease since before release 4 has no deadline, and gets none.
    /// Replies `SessionClosed` if the session is not open.
    pub(crate) fn extend_session(&mut self, id: SessionId) -> Reply {
        let now = self.scalars.now;
        let Some(session) = self.session(id) else {
            return Reply::SessionClosed { was_open: false };
        };
        let waits = session.implicit && session.deadline.is_none();
        if !waits {
            self.set_deadline(id, now.plus(session.ttl.get()));
        }
        match self.session_view(id) {
            Some(view) => Reply::Session(view),
            None => Reply::SessionClosed { was_open: false },
        }
    }

    /// Sets the session's deadline, and updates the indexes of deadlines and TTLs.
    pub(super) fn set_deadline(&mut self, id: SessionId, deadline: ClusterTime) {
        let Some(session) = self.session_mut(id) else {
            return;
        };
        let ttl = session.ttl;
        match session.deadline.replace(deadline) {
            Some(before) if before == deadline => return,
            Some(before) => {
                self.index.session_deadlines.remove(&(before, id));
            }
            None => self.index.count_ttl(ttl),
        }
        self.index.session_deadlines.insert((deadline, id), ());
    }

    /// Ends a session, its leases and its waiting requests at the client's request, and replies
    /// whether it was open. Never fails: an unknown id counts as ended from now on.
    pub(crate) fn close_session(&mut self, close: &CloseSession) -> Reply {
        let was_open = self.session(close.session).is_some();
        self.forget_absent(close.session);
        if was_open {
            self.append_ledger_audit(AuditEvent::SessionClosed {
                session: close.session,
            });
            self.end_session(close.session, &LeaseEnd::SessionClosed);
        } else if !self.ended.contains(&close.session) {
            // The request to open the session was lost or is delayed. If it arrives, it is refused.
            self.remember_ended(close.session, EndedKind::Opened);
        }
        Reply::SessionClosed { was_open }
    }

    /// Ends the session, its waiting requests and its leases, and remembers its id.
    pub(crate) fn end_session(&mut self, id: SessionId, how: &LeaseEnd) {
        self.leave_queues(id);
        let Some(session) = self.session_mut(id) else {
            return;
        };
        let implicit = session.implicit;
        let leases = session.leases.clone();
        let mut token = FencingToken::NONE;
        for (held, invoice) in leases.iter() {
            token = *held;
            self.with_existing_invoice(invoice, |ledger, invoice| {
                ledger.end_lease_of_session(invoice, how)
            });
        }
        self.remove_session(id);
        let how = if implicit {
            EndedKind::Leased { token }
        } else {
            EndedKind::Opened
        };
        self.remember_ended(id, how);
    }

    /// Removes the session's waiting requests from their queues, and answers each with
    /// `SessionEnded`.
    pub(crate) fn leave_queues(&mut self, id: SessionId) {
        let Some(session) = self
            .session(id)
            .filter(|session| !session.waiting.is_empty())
        else {
            return;
        };
        let waiting = session.waiting.clone();
        for request in waiting.values() {
            self.end_wait_with_session(id, request.seq);
        }
    }

    /// Removes a session from the table, the indexes and the state hash. The caller must have ended
    /// its leases and waiting requests, and must remember its id as ended.
    pub(super) fn remove_session(&mut self, id: SessionId) {
        let Some(session) = self.sessions.remove(&id) else {
            return;
        };
        if let Some(deadline) = session.deadline {
            self.index.session_deadlines.remove(&(deadline, id));
            self.index.discount_ttl(session.ttl);
        }
        let gone = session
            .requests()
            .filter_map(|request| request.digest)
            .fold(session.digest, u128::wrapping_add);
        self.digests = self.digests.wrapping_sub(gone);
    }

    /// Remembers the id of an ended session. `how` decides the answer to a late request with that
    /// id.
    pub(in crate::ledger) fn remember_ended(&mut self, id: SessionId, how: EndedKind) {
        let at = self.scalars.now;
        let ended = EndedSession { id, at, how };
        let fresh = digest(Tag::Ended, &ended, &mut self.context.scratch);
        self.digests = self.digests.wrapping_add(fresh);
        self.ended.insert(ended);
    }

    /// Stores the answer to request `seq`, for a retry of that request. Drops the session's oldest
    /// answers if it keeps too many, and refuses their `seq` from then on.
    pub(super) fn keep_answer(
        &mut self,
        id: SessionId,
        seq: Seq,
        body: RequestBody,
        answer: Answer,
    ) {
        let request = Request {
            seq,
            body,
            answer,
            digest: None,
        };
        let kept_max = self.config.answers_kept_max;
        let Some(session) = self.session_mut(id) else {
            return;
        };
        session.unhashed_from = session.unhashed_from.min(seq.get());
        let before = if request.is_queued() {
            let absent = session.answered.remove(&seq.get());
            session.waiting.insert(seq.get(), request).or(absent)
        } else {
            let queued = session.waiting.remove(&seq.get());
            session.answered.insert(seq.get(), request).or(queued)
        };
        let mut gone = before.and_then(|before| before.digest).unwrap_or(0);
        while session.answered.len() > kept_max {
            let Some((&oldest, _)) = session.answered.first() else {
                break;
            };
            session.floor = session.floor.max(oldest.saturating_add(1));
            let dropped = session.answered.remove(&oldest);
            gone = gone.wrapping_add(dropped.and_then(|dropped| dropped.digest).unwrap_or(0));
        }
        self.digests = self.digests.wrapping_sub(gone);
        self.stale.requests += 1;
    }

    /// Drops the session's answers below `done_below`, which its client no longer needs, and
    /// refuses those sequence numbers from now on. Requests that still wait are kept.
    pub(super) fn raise_floor(&mut self, id: SessionId, done_below: u64) {
        let Some(session) = self.session(id) else {
            return;
        };
        if done_below <= session.floor {
            return;
        }
        let Some(session) = self.session_mut(id) else {
            return;
        };
        session.floor = done_below;
        let mut gone = 0_u128;
        while let Some((&seq, _)) = session.answered.first()
            && seq < done_below
        {
            let dropped = session.answered.remove(&seq);
            gone = gone.wrapping_add(dropped.and_then(|dropped| dropped.digest).unwrap_or(0));
        }
        self.digests = self.digests.wrapping_sub(gone);
    }

    /// Returns an open session as clients see it, or None if it is unknown or has ended.
    #[must_use]
    pub fn session_view(&self, id: SessionId) -> Option<SessionView> {
        let session = self.session(id)?;
        Some(SessionView {
            session: id,
            holder: session.holder.clone(),
            ttl_ms: session.ttl.get(),
            expires_in_ms: session
                .deadline
                .map(|deadline| self.scalars.now.ms_until(deadline)),
            leases: session.leases.len() as u64,
        })
    }
}
