//! Holds the open and the ended sessions, with their deadlines and their part of the state hash.
//! Touches no slot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use billing_types::{
    ClusterTime, FencingToken, HolderId, InvoiceId, LeaseView, Rejection, Reply, Seq, SessionId,
    SessionView, TtlMs, WaiterAnswer,
};

use crate::records::{Answer, EndedKind, EndedSession, Request, RequestBody, Session};
use crate::slot::Slot;
use crate::storage::cow::CowMap;
use crate::storage::digest::{Tag, digest};
use crate::storage::ended::EndedSessions;
use crate::storage::table::Table;

/// All sessions. A clone shares the records until one side changes them.
#[derive(Clone, Default)]
pub struct SessionTable {
    pub(crate) open: Table<Arc<Session>>,
    /// The ended sessions whose ids are still refused.
    pub(crate) ended: EndedSessions,
    pub(crate) deadlines: CowMap<(ClusterTime, SessionId), ()>,
    /// The waiting requests, by deadline and ticket.
    pub(crate) waiter_deadlines: CowMap<(ClusterTime, u64), (SessionId, Seq)>,
    /// How many sessions and leases have each TTL.
    pub(crate) ttls: BTreeMap<TtlMs, usize>,
    /// The sum of the digests of all records, except for changes in `stale`.
    pub(crate) digests: u128,
    /// The sessions that have changed since `digests` was updated. Some may be removed by now.
    stale: Vec<SessionId>,
    /// The number of answers that these sessions have got since.
    stale_requests: usize,
    /// In debug builds: the sessions that the current log entry has changed.
    pub(crate) touched: BTreeSet<SessionId>,
    /// The answers to waiters in the current log entry.
    answers: Vec<WaiterAnswer>,
    scratch: Vec<u8>,
}

/// What the host may read.
impl SessionTable {
    /// Whether the session is open.
    pub fn is_open(&self, id: SessionId) -> bool {
        self.open.contains(&id)
    }

    /// Whether the id is refused, because its session has ended.
    pub fn has_ended(&self, id: SessionId) -> bool {
        self.ended.contains(&id)
    }

    /// Returns the number of open sessions.
    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Returns the number of waiting requests in all queues.
    pub fn waiter_count(&self) -> usize {
        self.waiter_deadlines.len()
    }

    /// Returns the shortest TTL of a session or a lease.
    pub fn shortest_ttl(&self) -> Option<TtlMs> {
        self.ttls.first_key_value().map(|(ttl, _)| *ttl)
    }

    /// Returns when the next session expires.
    pub fn next_deadline(&self) -> Option<ClusterTime> {
        self.deadlines.first().map(|((deadline, _), ())| *deadline)
    }

    /// Returns the rejection for a session that is not open: it has ended, or is unknown.
    pub fn not_open(&self, id: SessionId) -> Rejection {
        if self.has_ended(id) {
            Rejection::SessionEnded { session: id }
        } else {
            Rejection::SessionNotFound { session: id }
        }
    }

    /// Returns an open session as clients see it.
    pub fn session_view(&self, id: SessionId, now: ClusterTime) -> Option<SessionView> {
        let session = self.get(id)?;
        Some(SessionView {
            session: id,
            holder: session.holder.clone(),
            ttl_ms: session.ttl.get(),
            expires_in_ms: session.deadline.map(|deadline| now.ms_until(deadline)),
            leases: session.leases.len() as u64,
        })
    }

    /// Returns the slot's lease as clients see it. It expires at its own deadline or at its
    /// session's, whichever is first.
    pub fn lease_view(&self, id: &InvoiceId, slot: &Slot, now: ClusterTime) -> Option<LeaseView> {
        let lease = slot.lease()?;
        let session = self.get(lease.session)?;
        let deadline = session
            .deadline
            .into_iter()
            .chain(slot.own_deadline())
            .min();
        Some(LeaseView {
            invoice: id.clone(),
            token: lease.token,
            holder: session.holder.clone(),
            session: lease.session,
            expires_in_ms: now.ms_until(deadline.unwrap_or(now)),
        })
    }

    /// Returns the rejection that names the slot's holder, or `LeaseEnded` if it has none.
    pub fn held_by_other(&self, id: &InvoiceId, slot: &Slot, now: ClusterTime) -> Rejection {
        match self.lease_view(id, slot, now) {
            Some(view) => Rejection::HeldByOther {
                invoice: view.invoice,
                holder: view.holder,
                expires_in_ms: view.expires_in_ms,
            },
            None => Rejection::LeaseEnded {
                invoice: id.clone(),
                token: slot.token_last(),
            },
        }
    }

    /// Returns the open sessions for a snapshot, in no order.
    pub fn open_sessions(&self) -> impl Iterator<Item = &Session> {
        self.open.values().map(Arc::as_ref)
    }

    /// Returns the packed [`EndedSession`] records for a snapshot, one or more at a time.
    pub fn packed_ended(&self) -> impl Iterator<Item = Arc<Vec<u8>>> {
        self.ended.packed()
    }
}

/// Changes of the records.
impl SessionTable {
    /// Refuses a later acquire with this request id, unless the id is known already.
    pub fn use_up(&mut self, id: SessionId, now: ClusterTime) {
        if !self.is_open(id) && !self.has_ended(id) {
            let token = FencingToken::NONE;
            self.remember_ended(id, EndedKind::Leased { token }, now);
        }
    }

    /// Ends a log entry, and returns the answers that it has given to waiters.
    pub fn finish_entry(&mut self) -> Vec<WaiterAnswer> {
        self.touched.clear();
        std::mem::take(&mut self.answers)
    }

    pub(crate) fn get(&self, id: SessionId) -> Option<&Session> {
        self.open.get(&id).map(Arc::as_ref)
    }

    /// Returns the request that an open session keeps under this sequence number.
    pub(crate) fn request(&self, id: SessionId, seq: Seq) -> Option<&Request> {
        self.get(id)?.request(seq)
    }

    /// Whether this is an implicit session whose request waits in a queue.
    pub(crate) fn is_implicit_waiter(&self, id: SessionId) -> bool {
        self.get(id)
            .is_some_and(|open| open.implicit && !open.waiting.is_empty())
    }

    /// Returns an open session for a change, and marks it for the state hash. Change its deadline
    /// only with `extend`.
    pub(crate) fn get_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        let session = Arc::make_mut(self.open.get_mut(&id)?);
        if !session.stale {
            session.stale = true;
            self.stale.push(id);
        }
        if cfg!(debug_assertions) {
            self.touched.insert(id);
        }
        Some(session)
    }

    /// Adds a session. It has no deadline until the caller extends it.
    pub(crate) fn insert(&mut self, id: SessionId, holder: HolderId, ttl: TtlMs, implicit: bool) {
        self.open.insert(Arc::new(Session {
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
        }));
        self.get_mut(id); // Marks it for the state hash.
    }

    /// Sets the session's deadline to `now` plus its TTL.
    pub(crate) fn extend(&mut self, id: SessionId, now: ClusterTime) {
        let Some(session) = self.get_mut(id) else {
            return;
        };
        let ttl = session.ttl;
        let deadline = now.plus(ttl.get());
        match session.deadline.replace(deadline) {
            Some(before) if before == deadline => return,
            Some(before) => {
                self.deadlines.remove(&(before, id));
            }
            None => self.count_ttl(ttl),
        }
        self.deadlines.insert((deadline, id), ());
    }

    /// Like `extend`, at the client's request. An implicit session of an old log may wait without a
    /// deadline, and gets none.
    pub(crate) fn keep_alive(&mut self, id: SessionId, now: ClusterTime) {
        if self.get(id).is_some_and(|open| open.deadline.is_some()) {
            self.extend(id, now);
        }
    }

    /// Removes a session, and remembers its id. The caller must have ended its leases and its
    /// waits.
    pub(crate) fn end(&mut self, id: SessionId, how: EndedKind, now: ClusterTime) {
        if let Some(session) = self.open.remove(&id) {
            if let Some(deadline) = session.deadline {
                self.deadlines.remove(&(deadline, id));
                self.discount_ttl(session.ttl);
            }
            let gone = session
                .requests()
                .filter_map(|request| request.digest)
                .fold(session.digest, u128::wrapping_add);
            self.digests = self.digests.wrapping_sub(gone);
        }
        self.remember_ended(id, how, now);
    }

    /// Remembers the id of an ended session. `how` decides the answer to a late request with it.
    pub(crate) fn remember_ended(&mut self, id: SessionId, how: EndedKind, at: ClusterTime) {
        let ended = EndedSession { id, at, how };
        let fresh = digest(Tag::Ended, &ended, &mut self.scratch);
        self.digests = self.digests.wrapping_add(fresh);
        self.ended.insert(ended);
    }

    pub(crate) fn forget_ended(&mut self, id: SessionId) {
        if let Some(ended) = self.ended.remove(&id) {
            let old = digest(Tag::Ended, &ended, &mut self.scratch);
            self.digests = self.digests.wrapping_sub(old);
        }
    }

    /// Stores the answer to request `seq`, for a retry of that request. Drops the session's oldest
    /// answers if it keeps too many, and refuses their `seq` from then on.
    pub(crate) fn keep_answer(
        &mut self,
        id: SessionId,
        seq: Seq,
        body: RequestBody,
        answer: Answer,
        kept_max: usize,
    ) {
        let request = Request {
            seq,
            body,
            answer,
            digest: None,
        };
        let Some(session) = self.get_mut(id) else {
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
        self.stale_requests += 1;
    }

    /// Drops the session's answers below `done_below`, which its client no longer needs, and
    /// refuses those sequence numbers from now on. Requests that still wait are kept.
    pub(crate) fn raise_floor(&mut self, id: SessionId, done_below: u64) {
        let Some(session) = self.get_mut(id) else {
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

    /// Adds the answer for a waiting request to the result of this log entry.
    pub(crate) fn answer_waiter(
        &mut self,
        session: SessionId,
        seq: Seq,
        result: Result<Reply, Rejection>,
    ) {
        self.answers.push(WaiterAnswer {
            session,
            seq,
            result,
        });
    }

    /// Counts one more session or lease with this TTL. The shortest TTL sets the tick interval.
    pub(crate) fn count_ttl(&mut self, ttl: TtlMs) {
        *self.ttls.entry(ttl).or_insert(0) += 1;
    }

    /// Counts one session or lease with this TTL less.
    pub(crate) fn discount_ttl(&mut self, ttl: TtlMs) {
        if let Some(count) = self.ttls.get_mut(&ttl) {
            *count -= 1;
            if *count == 0 {
                self.ttls.remove(&ttl);
            }
        }
    }
}

/// The sessions' part of the state hash. A changed session is hashed only when the hash is read or
/// the host asks for it, so several changes cost one digest.
impl SessionTable {
    /// Returns the sum of the digests of all sessions and their requests.
    pub fn digest_sum(&self) -> u128 {
        let mut scratch = Vec::new();
        let mut sum = self.digests;
        // A session that was removed and created again may be listed twice.
        for id in self.stale.iter().collect::<BTreeSet<_>>() {
            if let Some(session) = self.get(*id).filter(|session| session.stale) {
                let fresh = digest(Tag::Session, &session.hashed(), &mut scratch);
                sum = sum.wrapping_sub(session.digest).wrapping_add(fresh);
                for request in session.unhashed() {
                    let fresh = digest(Tag::Request, &request.hashed(*id), &mut scratch);
                    sum = sum.wrapping_add(fresh);
                }
            }
        }
        sum
    }

    /// Returns how many records [`SessionTable::digest_sum`] has to hash, at most.
    pub fn stale_count(&self) -> usize {
        self.stale.len() + self.stale_requests
    }

    /// Hashes the changed records, and keeps their digests.
    pub fn rehash(&mut self) {
        let mut sum = self.digests;
        for id in std::mem::take(&mut self.stale) {
            if self.get(id).is_some_and(|session| session.stale)
                && let Some(shared) = self.open.get_mut(&id)
            {
                let session = Arc::make_mut(shared);
                let fresh = digest(Tag::Session, &session.hashed(), &mut self.scratch);
                sum = sum.wrapping_sub(session.digest).wrapping_add(fresh);
                session.digest = fresh;
                session.stale = false;
                let unhashed: Vec<Seq> = session.unhashed().map(|request| request.seq).collect();
                for seq in unhashed {
                    if let Some(request) = session.request_mut(seq) {
                        let fresh = digest(Tag::Request, &request.hashed(id), &mut self.scratch);
                        sum = sum.wrapping_add(fresh);
                        request.digest = Some(fresh);
                    }
                }
                session.unhashed_from = u64::MAX;
            }
        }
        self.digests = sum;
        self.stale_requests = 0;
    }
}
