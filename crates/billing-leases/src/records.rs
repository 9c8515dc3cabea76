//! The records of a session and of its requests. Their stored layout must not change. Fields marked
//! "derived" are not stored; they are computed from the others.

use billing_types::{
    ClaimMax, ClusterTime, FencingToken, HolderId, InvoiceId, Rejection, Seq, SessionId, TtlMs,
    WaitMs,
};
use serde::{Deserialize, Serialize};

use crate::storage::cow::CowMap;
use crate::storage::table::{Keyed, hash_bytes};

/// A client process that the ledger considers alive.
#[derive(Clone, Serialize, Deserialize)]
pub struct Session {
    pub(crate) id: SessionId,
    pub(crate) holder: HolderId,
    pub(crate) ttl: TtlMs,
    /// None: an implicit session whose request has waited since before release 4. The waiter's
    /// deadline ends it.
    pub(crate) deadline: Option<ClusterTime>,
    /// The ledger has created the session for one request of a client without a session. It ends
    /// with that request's lease.
    pub(crate) implicit: bool,
    /// Answers to requests with a lower `seq` are no longer kept.
    pub(crate) floor: u64,
    /// Answered requests by seq. Each has its own digest, so a new one does not cause all to be
    /// hashed again.
    pub(crate) answered: CowMap<u64, Request>,
    /// Requests that wait in a queue, by seq.
    pub(crate) waiting: CowMap<u64, Request>,
    /// Derived: the leases that the session holds.
    #[serde(skip)]
    pub(crate) leases: CowMap<FencingToken, InvoiceId>,
    /// Derived: the digest of this session that `SessionTable::digests` includes. Requests have
    /// their own.
    #[serde(skip)]
    pub(crate) digest: u128,
    /// Derived: the session has changed since that digest.
    #[serde(skip)]
    pub(crate) stale: bool,
    /// Derived: `SessionTable::digests` includes every request below this seq.
    #[serde(skip)]
    pub(crate) unhashed_from: u64,
}

impl Keyed for Session {
    type Key = SessionId;
    fn key(&self) -> &SessionId {
        &self.id
    }
    fn hash(key: &SessionId) -> u64 {
        hash_bytes(key.as_bytes())
    }
}

impl Session {
    /// Returns the request with this sequence number, whether it is answered or waits.
    pub(crate) fn request(&self, seq: Seq) -> Option<&Request> {
        let seq = seq.get();
        self.answered.get(&seq).or_else(|| self.waiting.get(&seq))
    }

    pub(crate) fn request_mut(&mut self, seq: Seq) -> Option<&mut Request> {
        let seq = seq.get();
        match self.answered.get_mut(&seq) {
            Some(answered) => Some(answered),
            None => self.waiting.get_mut(&seq),
        }
    }

    pub(crate) fn requests(&self) -> impl Iterator<Item = &Request> {
        self.answered.values().chain(self.waiting.values())
    }

    /// Returns the requests that `SessionTable::digests` does not include yet.
    pub(crate) fn unhashed(&self) -> impl Iterator<Item = &Request> {
        let before = self.unhashed_from.checked_sub(1);
        let answered = self.answered.iter_after(before.as_ref());
        answered
            .chain(self.waiting.iter_after(before.as_ref()))
            .map(|(_, request)| request)
            .filter(|request| request.digest.is_none())
    }

    /// Returns the fields that the session's own digest covers.
    pub(crate) fn hashed(&self) -> impl Serialize + '_ {
        (
            &self.id,
            &self.holder,
            self.ttl,
            self.deadline,
            self.implicit,
            self.floor,
        )
    }
}

/// A request of a session, and its answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    pub seq: Seq,
    pub body: RequestBody,
    pub answer: Answer,
    /// Derived. None: `SessionTable::digests` does not include it yet.
    #[serde(skip)]
    pub digest: Option<u128>,
}

impl Request {
    /// Whether the request waits in an invoice's queue.
    pub fn is_queued(&self) -> bool {
        match self.answer {
            Answer::Queued { .. } => true,
            Answer::Granted { .. }
            | Answer::Claimed { .. }
            | Answer::Refused(_)
            | Answer::Withdrawn
            | Answer::Absent(_) => false,
        }
    }

    /// Returns the fields that the request's digest covers.
    pub fn hashed(&self, session: SessionId) -> impl Serialize + '_ {
        (session, self.seq, &self.body, &self.answer)
    }
}

/// The contents of a request, by which the ledger tells a retry from a reused sequence number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RequestBody {
    Acquire {
        invoice: InvoiceId,
        wait: WaitMs,
        ttl: Option<TtlMs>,
    },
    Claim {
        max: ClaimMax,
    },
    /// The client released the request before it arrived. It is refused when it does.
    NeverSeen,
}

/// The answer that a session keeps for a retry of its request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Queued {
        deadline: ClusterTime,
        ticket: u64,
    },
    Granted {
        token: FencingToken,
    },
    Claimed {
        leases: Vec<(InvoiceId, FencingToken)>,
    },
    Refused(Box<Rejection>),
    Withdrawn,
    /// Since release 4: the waiter's client has disconnected. A retry of the request takes this
    /// place in the queue again.
    Absent(QueuePlace),
}

/// A request's deadline and its position in a queue. The lowest ticket is served first.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct QueuePlace {
    pub deadline: ClusterTime,
    pub ticket: u64,
}

/// An ended session, remembered for a time so that its id is refused.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EndedSession {
    pub(crate) id: SessionId,
    pub(crate) at: ClusterTime,
    pub(crate) how: EndedKind,
}

/// What an ended session was. Decides the answer to a late request with its id.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum EndedKind {
    /// A session that a client had opened.
    Opened,
    /// An implicit session with a lease, or with a withdrawn request if `token` is NONE.
    Leased { token: FencingToken },
    /// An implicit session whose request was refused.
    Refused(Box<Rejection>),
    /// An implicit session whose request is [`Answer::Absent`].
    Absent(QueuePlace),
}
