//! The records of the ledger, and everything that follows from one record alone, such as its status
//! or its next deadline. Fields marked "derived" are not stored; they are computed from the others.
//!
//! The stored fields are frozen. New ones go into `extension.rs`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::command::{Charged, Finality, Terms};
use crate::cow::CowMap;
use crate::currency::Currency;
use crate::digest::{Tag, digest};
use crate::extension::{AttemptExtension, InvoiceExtension};
use crate::ids::{
    AccountId, AmountMinor, AttemptNumber, ClaimMax, ClusterTime, CustomerId, DeclineCode, Detail,
    Evidence, FencingToken, HolderId, IdempotencyKey, InvoiceId, ObjectId, Priority, ProviderId,
    Reference, Seq, SessionId, TtlMs, WaitMs, WallTime,
};
use crate::rejection::Rejection;
use crate::reply::{AttemptState, InvoiceStatus, ReviewReason};
use crate::rule;
use crate::table::{Keyed, hash_bytes};

/// A client process that the ledger considers alive.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Session {
    pub id: SessionId,
    pub holder: HolderId,
    pub ttl: TtlMs,
    /// None: an implicit session whose request has waited since before release 4. The waiter's
    /// deadline ends it.
    pub deadline: Option<ClusterTime>,
    /// The ledger has created the session for one request of a client without a session. It ends
    /// with that request's lease.
    pub implicit: bool,
    /// Answers to requests with a lower `seq` are no longer kept.
    pub floor: u64,
    /// Answered requests by seq. Each has its own digest, so a new one does not cause all to be
    /// hashed again.
    pub answered: CowMap<u64, Request>,
    /// Requests that wait in a queue, by seq.
    pub waiting: CowMap<u64, Request>,
    /// Derived: the leases that the session holds.
    #[serde(skip)]
    pub leases: CowMap<FencingToken, InvoiceId>,
    /// Derived: the digest of this session that `Ledger::digests` includes. Requests have their
    /// own.
    #[serde(skip)]
    pub digest: u128,
    /// Derived: the session has changed since that digest.
    #[serde(skip)]
    pub stale: bool,
    /// Derived: `Ledger::digests` includes every request below this seq.
    #[serde(skip)]
    pub unhashed_from: u64,
    /// The number of the last apply that changed this session.
    #[serde(skip)]
    pub touched: u64,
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

impl Keyed for Invoice {
    type Key = InvoiceId;
    fn key(&self) -> &InvoiceId {
        &self.id
    }
    fn hash(key: &InvoiceId) -> u64 {
        <InvoiceId as Keyed>::hash(key)
    }
}

impl Session {
    /// Returns the request with this sequence number, whether it is answered or waits.
    pub fn request(&self, seq: Seq) -> Option<&Request> {
        let seq = seq.get();
        self.answered.get(&seq).or_else(|| self.waiting.get(&seq))
    }

    pub fn request_mut(&mut self, seq: Seq) -> Option<&mut Request> {
        let seq = seq.get();
        match self.answered.get_mut(&seq) {
            Some(answered) => Some(answered),
            None => self.waiting.get_mut(&seq),
        }
    }

    pub fn requests(&self) -> impl Iterator<Item = &Request> {
        self.answered.values().chain(self.waiting.values())
    }

    /// Returns the requests that `Ledger::digests` does not include yet.
    pub fn unhashed(&self) -> impl Iterator<Item = &Request> {
        let before = self.unhashed_from.checked_sub(1);
        let answered = self.answered.iter_after(before.as_ref());
        answered
            .chain(self.waiting.iter_after(before.as_ref()))
            .map(|(_, request)| request)
            .filter(|request| request.digest.is_none())
    }

    /// Returns the fields that the session's own digest covers.
    pub fn hashed(&self) -> impl Serialize + '_ {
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
    /// Derived. None: `Ledger::digests` does not include it yet.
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

/// An ended session, remembered so that its id is never used again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct EndedSession {
    pub id: SessionId,
    pub at: ClusterTime,
    pub how: EndedKind,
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

/// An invoice, or an id that is only leased. In the second case the record is removed when the
/// lease ends, unless a charge was reported for the id.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Invoice {
    pub id: InvoiceId,
    pub submission: Option<Submission>,
    pub phase: Phase,
    pub lease: Option<Lease>,
    /// The newest token granted for this invoice.
    pub token_last: FencingToken,
    /// True if the last lease ended because its TTL was over.
    pub last_expired: bool,
    pub attempts: Vec<Attempt>,
    /// The highest attempt number so far, including numbers known only from reports. 0: none.
    pub number_last: u32,
    /// Attempts that did not charge the customer since the invoice was submitted or requeued.
    pub retries: u32,
    /// Leases that ended while the current attempt had no answer. Each one doubles the back-off.
    pub doubts: u32,
    /// No worker begins or continues an attempt before this time. A customer attempt does not wait.
    pub next_try: ClusterTime,
    /// The unresolved attempt waits for the provider or the customer until then.
    pub waiting_until: Option<ClusterTime>,
    /// The newest provider object. It belongs to the invoice, so later attempts confirm the same
    /// one.
    pub object: Option<Box<ProviderObject>>,
    /// The recorded payments and transfers that are not struck.
    pub charges: Vec<Charge>,
    /// The last outcome other than a payment that a lease holder has reported. A repeat of it is
    /// answered, not refused.
    pub last_settlement: Option<Box<LastSettlement>>,
    /// Only a few invoices have notes. Snapshots store them separately, so that records of format 5
    /// stay readable.
    #[serde(skip)]
    pub notes: Option<Box<Notes>>,
    /// Stored in [`Extensions`].
    #[serde(skip)]
    pub extension: InvoiceExtension,
    /// The requests that wait for the lease, in their order of arrival. Derived from the requests
    /// of the sessions.
    #[serde(skip)]
    pub queue: CowMap<u64, Waiter>,
    /// Derived: the index entries of this record.
    #[serde(skip)]
    pub indexed: IndexEntries,
    /// Derived: the digest of this record that `Ledger::digests` includes.
    #[serde(skip)]
    pub digest: u128,
    /// Derived: the record has changed since that digest.
    #[serde(skip)]
    pub stale: bool,
    /// The number of the last apply that changed this record.
    #[serde(skip)]
    pub touched: u64,
}

/// The extensions of an invoice and of its attempts. Snapshots, the archive and the state hash keep
/// them beside the invoice, and only if a field is set.
#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct Extensions {
    invoice: InvoiceExtension,
    attempts: Vec<(AttemptNumber, AttemptExtension)>,
}

/// Remarks of the operator, the worker or the provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Notes {
    /// Why the last attempt failed or no attempt was made yet.
    pub reason: Option<Detail>,
    /// Payments that were struck, which means voided. A late report of one of them changes nothing.
    pub struck: Vec<Reference>,
}

/// The debt: who owes how much, and from when.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Submission {
    pub customer: CustomerId,
    pub amount: AmountMinor,
    pub currency: Currency,
    pub due_at: WallTime,
    pub priority: Priority,
    /// Counts submissions in the whole ledger.
    pub sequence: u64,
}

/// The part of the status that does not follow from leases and attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The invoice is open: PENDING, PROCESSING, CHARGING, IN_DOUBT or WAITING.
    Ready,
    Paid,
    Failed,
    Review(ReviewReason),
    Cancelled,
}

/// A session's exclusive right to work on an invoice.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub token: FencingToken,
    pub session: SessionId,
    pub granted_at: ClusterTime,
    pub granted_wall: WallTime,
    /// None: the lease lasts as long as its session.
    pub own: Option<OwnTtl>,
}

/// A TTL of one lease, in addition to its session's.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct OwnTtl {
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

/// The provider's single-use object for a payment, such as a PaymentIntent. It charges at most
/// once, however often it is confirmed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ProviderObject {
    pub id: ObjectId,
    pub provider: ProviderId,
    pub account: AccountId,
    pub live: bool,
    pub cancelled: bool,
}

/// A recorded payment, with the attempt that made it. A missing amount or currency stands for the
/// invoice's.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Charge {
    pub reference: Reference,
    pub number: AttemptNumber,
    pub amount: Option<AmountMinor>,
    pub currency: Option<Currency>,
}

/// Identifies a reported outcome, so that the ledger recognizes a retry of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastSettlement {
    pub token: FencingToken,
    pub number: AttemptNumber,
    /// The digest of the outcome.
    pub outcome: u128,
}

/// One try to charge an invoice. Its number is part of its idempotency key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Attempt {
    pub number: AttemptNumber,
    pub state: AttemptState,
    pub opened_by: FencingToken,
    /// The token of the last BeginCharge.
    pub token: FencingToken,
    /// BeginCharge was called again, so several gates may have sent requests with the key.
    pub taken_over: bool,
    /// None: known only from a reported charge. Such an attempt is never open.
    pub terms: Option<Arc<Terms>>,
    /// No gate may send the key after this time, or after `not_after_wall`.
    pub not_after: ClusterTime,
    pub not_after_wall: WallTime,
    pub decline: Option<Decline>,
    /// Why the attempt has ended. None while it is unresolved.
    pub proof: Option<Proof>,
    /// Stored in [`Extensions`].
    #[serde(skip)]
    pub extension: AttemptExtension,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Decline {
    pub code: DeclineCode,
    pub retryable: bool,
}

/// The evidence with which an attempt ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Proof {
    Charged {
        reference: Reference,
    },
    Declined {
        finality: Finality,
        object: Option<ObjectId>,
    },
    LookedUp {
        granted_at: ClusterTime,
        granted_wall: WallTime,
    },
    ObjectCancelled {
        object: ObjectId,
    },
    /// An operator has found that nothing was charged.
    Person {
        at: ClusterTime,
        evidence: Evidence,
    },
    /// An operator has struck the payment of this attempt.
    Struck {
        reference: Reference,
        evidence: Evidence,
    },
    /// The pending payment of an own attempt has failed.
    PaymentFailed {
        payment: Reference,
    },
    /// The look-up of an own attempt began after this time, and has found no payment.
    NoPayment {
        asked_at: ClusterTime,
    },
}

impl Attempt {
    /// Whether the ledger still lacks proof that the attempt did or did not charge the customer.
    pub fn is_unresolved(&self) -> bool {
        match self.state {
            AttemptState::Open | AttemptState::Closing | AttemptState::Withdrawn => true,
            AttemptState::Settled | AttemptState::Declined | AttemptState::Cancelled => false,
        }
    }

    /// Returns the longest time from sending a request until the provider shows its effect.
    pub fn in_flight_ms(&self) -> u64 {
        self.terms
            .as_ref()
            .map_or(0, |terms| terms.in_flight_max.get())
    }

    /// Whether the provider repeats a decline for every request with this key.
    pub fn keeps_declines(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.sticky)
    }

    /// Whether the provider can be asked if this attempt has charged the customer.
    pub fn can_look_up(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.can_look_up)
    }

    /// Returns the cluster time after which no request with this key can still take effect.
    pub fn in_flight_until(&self) -> ClusterTime {
        self.not_after.plus(self.in_flight_ms())
    }

    /// Like [`Attempt::in_flight_until`], in wall time.
    pub fn in_flight_until_wall(&self) -> WallTime {
        self.not_after_wall.plus(self.in_flight_ms())
    }

    /// Whether a look-up that finds no payment proves that the attempt did not charge. It does if
    /// its lease was granted after the last request could take effect, by both clocks.
    pub fn look_up_counts(&self, granted_at: ClusterTime, granted_wall: WallTime) -> bool {
        self.can_look_up()
            && granted_at > self.in_flight_until()
            && granted_wall > self.in_flight_until_wall()
    }

    /// Returns how long a gate may still send the key, by the stricter of the two clocks. Returns 0
    /// unless the attempt is open.
    pub fn send_within_ms(&self, now: ClusterTime, wall: WallTime) -> u64 {
        match self.state {
            AttemptState::Open if !rule!(WallClockLimitsKeyToo) => now.ms_until(self.not_after),
            AttemptState::Withdrawn if !rule!(WithdrawnAttemptNeverSent) => {
                now.ms_until(self.not_after)
            }
            AttemptState::Open => now
                .ms_until(self.not_after)
                .min(wall.ms_until(self.not_after_wall)),
            AttemptState::Closing
            | AttemptState::Settled
            | AttemptState::Declined
            | AttemptState::Cancelled
            | AttemptState::Withdrawn => 0,
        }
    }
}

impl Charge {
    /// Whether the reported amount and currency match the invoice. A report may leave them out.
    pub fn pays(&self, submission: &Submission) -> bool {
        self.amount.is_none_or(|amount| amount == submission.amount)
            && self
                .currency
                .is_none_or(|currency| currency == submission.currency)
    }

    /// Builds the record of a payment that attempt `number` has made.
    pub fn new(charged: &Charged, number: AttemptNumber) -> Self {
        Self {
            reference: charged.reference.clone(),
            number,
            amount: charged.amount,
            currency: charged.currency,
        }
    }
}

/// The order of claims: earlier due date, then higher priority, then earlier submission.
pub(crate) type DueKey = (WallTime, std::cmp::Reverse<Priority>, u64);

/// The index entries that a record has, or should have. `index.rs` computes them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IndexEntries {
    pub status: Option<InvoiceStatus>,
    /// The record outlasts its lease: it is more than an id that is only leased.
    pub lasting: bool,
    /// For PENDING invoices whose back-off is over.
    pub due: Option<DueKey>,
    /// For PAID and CANCELLED invoices that can be archived: the last token granted.
    pub settled: Option<FencingToken>,
    /// For IN_DOUBT: when a worker may claim the invoice.
    pub in_doubt: Option<ClusterTime>,
    /// When time alone changes this record next.
    pub deadline: Option<ClusterTime>,
    /// For `due` and `in_doubt`.
    pub lane: Lane,
    /// A worker must cancel the provider object.
    pub closing: bool,
}

/// What a worker needs to charge an invoice: its table, its provider account and a new enough
/// version. Each lane has its own queue for claims. Names are hashed, and 0 stands for any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lane {
    /// The invoice's table.
    pub source: u64,
    /// The provider account of the unresolved attempt, or else of the charge request.
    pub account: u64,
    /// A worker of release 2 would charge the wrong amount or payment method.
    pub newer_worker: bool,
    /// A worker before release 6 would not compare the row with the amount due.
    pub has_books: bool,
}

impl Invoice {
    /// Creates the record of an id that has no debt, lease or attempt yet.
    pub fn new(id: InvoiceId) -> Self {
        Self {
            id,
            submission: None,
            phase: Phase::Ready,
            lease: None,
            token_last: FencingToken::NONE,
            last_expired: false,
            attempts: Vec::new(),
            number_last: 0,
            retries: 0,
            doubts: 0,
            next_try: ClusterTime::default(),
            waiting_until: None,
            object: None,
            charges: Vec::new(),
            last_settlement: None,
            notes: None,
            extension: InvoiceExtension::default(),
            queue: CowMap::default(),
            indexed: IndexEntries::default(),
            digest: 0,
            stale: false,
            touched: 0,
        }
    }

    /// Frees the spare capacity of the record's lists. A vector's first push makes room for four
    /// items, and most invoices have one attempt and one payment.
    pub fn shrink_to_fit(&mut self) {
        self.attempts.shrink_to_fit();
        self.charges.shrink_to_fit();
        if let Some(journal) = &mut self.extension.journal {
            journal.shrink_to_fit();
        }
    }

    /// Returns the record's digest for the state hash. It is the same in every release that can
    /// read the record.
    pub fn digest_of(&self, scratch: &mut Vec<u8>) -> u128 {
        match (&self.notes, self.extensions()) {
            (None, None) => digest(Tag::Invoice, self, scratch),
            (Some(notes), None) => digest(Tag::Invoice, &(self, notes), scratch),
            (notes, Some(more)) => digest(Tag::ExtendedInvoice, &(self, notes, more), scratch),
        }
    }

    /// Returns the first release that can read the extensions, or None if no field is set.
    pub fn extensions_release(&self) -> Option<u32> {
        self.attempts
            .iter()
            .map(|attempt| attempt.extension.min_release())
            .fold(self.extension.min_release(), Ord::max)
    }

    /// Returns the extensions of the invoice and its attempts for storage, or None if no field is
    /// set.
    pub fn extensions(&self) -> Option<Extensions> {
        self.extensions_release()?;
        let extended = self
            .attempts
            .iter()
            .filter(|attempt| attempt.extension.min_release().is_some());
        Some(Extensions {
            invoice: self.extension.clone(),
            attempts: extended
                .map(|attempt| (attempt.number, attempt.extension.clone()))
                .collect(),
        })
    }

    /// Restores what [`Invoice::extensions`] returned. Returns false if `stored` does not fit this
    /// invoice.
    #[must_use]
    pub fn extend(&mut self, stored: &Extensions) -> bool {
        self.extension = stored.invoice.clone();
        for attempt in &mut self.attempts {
            let found = stored
                .attempts
                .iter()
                .find(|(number, _)| *number == attempt.number);
            attempt.extension = found
                .map(|(_, extension)| extension.clone())
                .unwrap_or_default();
        }
        self.extensions().as_ref() == Some(stored)
    }

    /// Returns the token of the current lease, or NONE if the invoice is free.
    pub fn lease_token(&self) -> FencingToken {
        self.lease
            .as_ref()
            .map_or(FencingToken::NONE, |lease| lease.token)
    }

    /// Returns the notes for a change, and creates empty ones if there are none.
    pub fn notes_mut(&mut self) -> &mut Notes {
        self.notes.get_or_insert_default()
    }

    /// Ends the back-off and the wait for the provider, so that the next holder may work on the
    /// invoice at once. The back-off for an attempt in doubt starts again at its shortest.
    pub fn end_waits(&mut self, now: ClusterTime) {
        self.waiting_until = None;
        self.doubts = 0;
        self.next_try = now;
    }

    /// Returns when a worker may begin or continue an attempt. The hour after an undo delays only a
    /// new one.
    pub fn chargeable_from(&self) -> ClusterTime {
        let grace_until = self
            .extension
            .grace_until
            .filter(|_| self.unresolved_attempt().is_none());
        self.next_try.max(grace_until.unwrap_or_default())
    }

    pub fn attempt(&self, number: AttemptNumber) -> Option<&Attempt> {
        self.attempts
            .iter()
            .find(|attempt| attempt.number == number)
    }

    pub fn attempt_mut(&mut self, number: AttemptNumber) -> Option<&mut Attempt> {
        self.attempts
            .iter_mut()
            .find(|attempt| attempt.number == number)
    }

    /// Returns the attempt that has not ended yet. An invoice has at most one.
    pub fn unresolved_attempt(&self) -> Option<&Attempt> {
        self.attempts
            .iter()
            .rev()
            .find(|attempt| attempt.is_unresolved())
    }

    pub fn unresolved_attempt_mut(&mut self) -> Option<&mut Attempt> {
        self.attempts
            .iter_mut()
            .rev()
            .find(|attempt| attempt.is_unresolved())
    }

    /// Returns the unresolved attempt, or the rejection `NoOpenAttempt`.
    pub fn require_unresolved_attempt(&self) -> Result<&Attempt, Rejection> {
        self.unresolved_attempt()
            .ok_or_else(|| Rejection::NoOpenAttempt {
                invoice: self.id.clone(),
            })
    }

    /// Returns the unresolved attempt. Refuses if there is none, or if the key has another attempt
    /// number.
    pub fn attempt_with_key(&self, key: &IdempotencyKey) -> Result<&Attempt, Rejection> {
        let attempt = self.require_unresolved_attempt()?;
        if attempt.number != key.number {
            return Err(Rejection::WrongKey {
                invoice: self.id.clone(),
                presented: key.clone(),
            });
        }
        Ok(attempt)
    }

    /// Returns the status that users see. It follows from the phase, the lease and the attempt.
    pub fn status(&self) -> InvoiceStatus {
        match self.phase {
            Phase::Paid => InvoiceStatus::Paid,
            Phase::Failed => InvoiceStatus::Failed,
            Phase::Review(_) => InvoiceStatus::Review,
            Phase::Cancelled => InvoiceStatus::Cancelled,
            Phase::Ready => match (&self.lease, self.unresolved_attempt()) {
                (Some(_), Some(_)) => InvoiceStatus::Charging,
                (Some(_), None) => InvoiceStatus::Processing,
                (None, _) if self.awaited_payment().is_some() => InvoiceStatus::Waiting,
                (None, Some(_)) if self.waiting_until.is_some() => InvoiceStatus::Waiting,
                (None, Some(_)) => InvoiceStatus::InDoubt,
                (None, None) if self.extension.awaited.is_some() => InvoiceStatus::Waiting,
                (None, None) => InvoiceStatus::Pending,
            },
        }
    }

    /// Whether the record has no debt, money or attempt: its id is only leased, or
    /// [hidden](Self::is_hidden).
    pub fn is_lease_only(&self) -> bool {
        self.submission.is_none()
            && self.phase == Phase::Ready
            && self.attempts.is_empty()
            && self.charges.is_empty()
            && self.extension.awaited.is_none()
    }

    /// Whether the record can be removed: it has no debt, money, lease or waiter, and never had an
    /// attempt.
    pub fn is_unneeded(&self) -> bool {
        self.is_vacant() && self.number_last == 0
    }

    /// Whether the record only keeps the attempt number of a removed debt: see `take_debt_back`. No
    /// read shows such a record.
    pub fn is_hidden(&self) -> bool {
        self.number_last > 0 && self.is_vacant()
    }

    fn is_vacant(&self) -> bool {
        self.is_lease_only() && self.lease.is_none() && self.queue.is_empty()
    }

    /// Returns the terms of the newest attempt that has any.
    pub fn last_terms(&self) -> Option<Arc<Terms>> {
        self.attempts
            .iter()
            .rev()
            .find_map(|attempt| attempt.terms.clone())
    }

    /// Returns the recorded provider object unless it is cancelled. It may have been paid.
    pub fn uncancelled_object(&self) -> Option<&ProviderObject> {
        self.object.as_deref().filter(|object| !object.cancelled)
    }

    /// Returns the time after which the unresolved attempt cannot charge the customer any more: no
    /// request is in flight, and the provider has stopped working on it. Returns None if there is
    /// no such attempt.
    pub fn may_charge_until(&self) -> Option<ClusterTime> {
        let in_flight_until = self.unresolved_attempt()?.in_flight_until();
        Some(
            self.waiting_until
                .map_or(in_flight_until, |until| until.max(in_flight_until)),
        )
    }

    /// Returns when the unresolved attempt goes to REVIEW if it stays unanswered: once it cannot
    /// charge any more. Returns None if there is no such attempt, or if a look-up can resolve it.
    /// For an own attempt, see [`Attempt::own_review_at`]. No time ends the wait for its pending
    /// payment.
    pub fn review_at(&self) -> Option<ClusterTime> {
        let attempt = self.unresolved_attempt()?;
        if self.awaited_payment().is_some() {
            return None;
        }
        (attempt.own_review_at())
            .or_else(|| self.may_charge_until().filter(|_| !attempt.can_look_up()))
    }
}
