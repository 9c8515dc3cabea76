//! The record of an invoice, and what follows from it alone, such as its status or its digest.
//! Fields marked "derived" are not stored; they are computed from the others.
//!
//! The stored fields are frozen. New ones go into `extension.rs` of `billing-types`.

use std::sync::Arc;

use billing_leases::{Attempt, Slot};
use billing_types::extension::{AttemptExtension, InvoiceExtension};
use billing_types::{
    AccountId, AmountMinor, AttemptNumber, Charged, ClusterTime, Currency, CustomerId, Detail,
    Fact, FactKind, FencingToken, IdempotencyKey, InvoiceId, InvoiceStatus, ObjectId, Origin,
    Priority, ProviderId, Reference, Rejection, ReviewReason, Terms, WallTime,
};
use serde::{Deserialize, Serialize};

use super::account_cache::AccountCache;
use crate::digest::{Tag, digest};
use crate::ledger::tables::Listing;

/// An invoice, or an id that is only leased. In the second case the record is removed when the
/// lease ends, unless a charge was reported for the id.
#[derive(Clone, Serialize, Deserialize)]
pub struct Invoice {
    pub(crate) id: InvoiceId,
    pub(crate) submission: Option<Submission>,
    pub(crate) phase: Phase,
    /// The lease and the attempts.
    pub(crate) slot: Slot,
    /// Attempts that did not charge the customer since the invoice was submitted or requeued.
    pub(crate) retries: u32,
    /// Leases that ended while the current attempt had no answer. Each one doubles the back-off.
    pub(crate) doubts: u32,
    /// No worker begins or continues an attempt before this time. A customer attempt does not wait.
    pub(crate) next_try: ClusterTime,
    /// The unresolved attempt waits for the provider or the customer until then.
    pub(crate) waiting_until: Option<ClusterTime>,
    /// The newest provider object. It belongs to the invoice, so later attempts confirm the same
    /// one.
    pub(crate) object: Option<Box<ProviderObject>>,
    /// The recorded payments and transfers that are not struck.
    pub(crate) charges: Vec<Charge>,
    /// The last outcome other than a payment that a lease holder has reported. A repeat of it is
    /// answered, not refused.
    pub(crate) last_settlement: Option<Box<LastSettlement>>,
    /// Only a few invoices have notes. Snapshots store them separately, so that records of format 5
    /// stay readable.
    #[serde(skip)]
    pub(crate) notes: Option<Box<Notes>>,
    /// Stored in [`Extensions`].
    #[serde(skip)]
    pub(crate) extension: InvoiceExtension,
    /// Derived: the index entries of this record.
    #[serde(skip)]
    pub(crate) indexed: IndexEntries,
    /// Derived: the digest of this record that `Ledger::digests` includes.
    #[serde(skip)]
    pub(crate) digest: u128,
    /// Derived: the record has changed since that digest.
    #[serde(skip)]
    pub(crate) stale: bool,
    /// Derived: the listing of this record. To save memory, only a settled one keeps it.
    #[serde(skip)]
    pub(crate) listing: Option<Arc<Listing>>,
    /// Derived: the current log entry has changed the record.
    #[serde(skip)]
    pub(crate) is_changing: bool,
    /// Derived: set only while the record `is_changing`.
    #[serde(skip)]
    pub(crate) account_cache: AccountCache,
    /// The number of the last apply that changed this record.
    #[serde(skip)]
    pub(crate) touched: u64,
    /// For `assert_is_older`: this node has created the record under release 8 or later.
    #[serde(skip)]
    pub(crate) is_new: bool,
}

/// The extensions of an invoice and of its attempts. Snapshots, the archive and the state hash keep
/// them beside the invoice, and only if a field is set.
#[derive(Serialize, Deserialize)]
pub(crate) struct Extensions {
    invoice: InvoiceExtension,
    attempts: Vec<(AttemptNumber, AttemptExtension)>,
}

/// Is written like [`Extensions`], and copies nothing.
#[derive(Serialize)]
pub(crate) struct ExtensionsRef<'a> {
    invoice: &'a InvoiceExtension,
    attempts: Vec<(AttemptNumber, &'a AttemptExtension)>,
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

/// Identifies a reported outcome, so that the ledger recognizes a retry of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastSettlement {
    pub token: FencingToken,
    pub number: AttemptNumber,
    /// The digest of the outcome.
    pub outcome: u128,
}

/// The order of claims: earlier due date, then higher priority, then earlier submission.
pub(crate) type DueKey = (WallTime, std::cmp::Reverse<Priority>, u64);

/// The index entries that a record has, or should have. `tables/index.rs` computes them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IndexEntries {
    pub status: Option<InvoiceStatus>,
    /// The record outlasts its lease: it is more than an id that is only leased.
    pub lasting: bool,
    /// The record has a status, but it is no invoice: clients only lease its id, or wait for it.
    pub only_leased: bool,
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
    pub(super) fn new(id: InvoiceId) -> Self {
        Self {
            id,
            submission: None,
            phase: Phase::Ready,
            slot: Slot::default(),
            retries: 0,
            doubts: 0,
            next_try: ClusterTime::default(),
            waiting_until: None,
            object: None,
            charges: Vec::new(),
            last_settlement: None,
            notes: None,
            extension: InvoiceExtension::default(),
            indexed: IndexEntries::default(),
            digest: 0,
            stale: false,
            listing: None,
            is_changing: false,
            account_cache: AccountCache::default(),
            touched: 0,
            is_new: false,
        }
    }

    /// Returns the record's search keys and sums. A rule must not call it after a change.
    pub(crate) fn listing(&self) -> Arc<Listing> {
        match &self.listing {
            Some(listing) => Arc::clone(listing),
            None => Arc::new(Listing::of(self)),
        }
    }

    /// Frees the spare capacity of the record's lists. A vector's first push makes room for four
    /// items, and most invoices have one attempt and one payment.
    pub(crate) fn shrink_to_fit(&mut self) {
        self.slot.shrink_to_fit();
        self.charges.shrink_to_fit();
        if let Some(journal) = &mut self.extension.journal {
            journal.shrink_to_fit();
        }
    }

    /// Returns the record's digest for the state hash. It is the same in every release that can
    /// read the record.
    pub(crate) fn digest_of(&self, scratch: &mut Vec<u8>) -> u128 {
        match (&self.notes, self.extensions()) {
            (None, None) => digest(Tag::Invoice, self, scratch),
            (Some(notes), None) => digest(Tag::Invoice, &(self, notes), scratch),
            (notes, Some(more)) => digest(Tag::ExtendedInvoice, &(self, notes, more), scratch),
        }
    }

    /// Returns the first release that can read the extensions, or None if no field is set.
    pub(crate) fn extensions_release(&self) -> Option<u32> {
        self.attempts()
            .map(|attempt| attempt.extension.min_release())
            .fold(self.extension.min_release(), Ord::max)
    }

    /// Returns the extensions of the invoice and its attempts for storage, or None if no field is
    /// set.
    pub(crate) fn extensions(&self) -> Option<ExtensionsRef<'_>> {
        self.extensions_release()?;
        let attempts = self
            .attempts()
            .filter(|attempt| attempt.extension.min_release().is_some())
            .map(|attempt| (attempt.number, &attempt.extension));
        Some(ExtensionsRef {
            invoice: &self.extension,
            attempts: attempts.collect(),
        })
    }

    /// Restores what [`Invoice::extensions`] returned. Returns false if `stored` does not fit this
    /// invoice.
    #[must_use]
    pub(crate) fn extend(&mut self, stored: Extensions) -> bool {
        self.extension = stored.invoice;
        let mut numbers = Vec::new();
        for (number, stored) in stored.attempts {
            if !self.slot.load_extension(number, stored) {
                return false;
            }
            numbers.push(number);
        }
        self.extensions().is_some_and(|now| {
            let extended = now.attempts.iter().map(|(number, _)| number);
            extended.eq(&numbers)
        })
    }

    pub(crate) fn is_leased(&self) -> bool {
        self.slot.lease().is_some()
    }

    /// Returns the token of the current lease, or NONE if the invoice is free.
    pub(crate) fn lease_token(&self) -> FencingToken {
        self.slot.lease_token()
    }

    /// Returns the notes for a change, and creates empty ones if there are none.
    pub(crate) fn notes_mut(&mut self) -> &mut Notes {
        self.notes.get_or_insert_default()
    }

    /// Ends the back-off and the wait for the provider, so that the next holder may work on the
    /// invoice at once. The back-off for an attempt in doubt starts again at its shortest.
    pub(crate) fn end_waits(&mut self, now: ClusterTime) {
        self.waiting_until = None;
        self.doubts = 0;
        self.next_try = now;
    }

    /// Returns when a worker may begin or continue an attempt. The hour after an undo delays only a
    /// new one.
    pub(crate) fn chargeable_from(&self) -> ClusterTime {
        let grace_until = self
            .extension
            .grace_until
            .filter(|_| self.unresolved_attempt().is_none());
        self.next_try.max(grace_until.unwrap_or_default())
    }

    pub(crate) fn attempt(&self, number: AttemptNumber) -> Option<&Attempt> {
        self.slot.attempt(number)
    }

    /// Returns the attempt that has not ended yet. An invoice has at most one.
    pub(crate) fn unresolved_attempt(&self) -> Option<&Attempt> {
        self.slot.unresolved_attempt()
    }

    /// Returns the unresolved attempt, or the rejection `NoOpenAttempt`.
    pub(crate) fn require_unresolved_attempt(&self) -> Result<&Attempt, Rejection> {
        self.unresolved_attempt()
            .ok_or_else(|| Rejection::NoOpenAttempt {
                invoice: self.id.clone(),
            })
    }

    /// Returns the unresolved attempt. Refuses if there is none, or if the key has another attempt
    /// number.
    pub(crate) fn attempt_with_key(&self, key: &IdempotencyKey) -> Result<&Attempt, Rejection> {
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
    pub(crate) fn status(&self) -> InvoiceStatus {
        match self.phase {
            Phase::Paid => InvoiceStatus::Paid,
            Phase::Failed => InvoiceStatus::Failed,
            Phase::Review(_) => InvoiceStatus::Review,
            Phase::Cancelled => InvoiceStatus::Cancelled,
            Phase::Ready => match (self.slot.lease(), self.unresolved_attempt()) {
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
    pub(crate) fn is_lease_only(&self) -> bool {
        self.submission.is_none()
            && self.phase == Phase::Ready
            && self.slot.attempts().is_empty()
            && self.charges.is_empty()
            && self.extension.awaited.is_none()
    }

    /// Whether the record can be removed: it has no debt, money, news, lease or waiter, and never
    /// had an attempt.
    pub(crate) fn is_unneeded(&self) -> bool {
        self.is_vacant() && !self.has_memory()
    }

    /// Whether the record only keeps early news, or the attempt number of a removed debt: see
    /// `take_debt_back`. No list or count shows such a record.
    pub(crate) fn is_hidden(&self) -> bool {
        // In this order, a list reads only the debt of nearly every record.
        self.is_vacant() && self.has_memory()
    }

    /// Whether the record has something that a later debt with its id must know.
    pub(crate) fn has_memory(&self) -> bool {
        self.slot.number_last() > 0 || self.extension.early_news.is_some()
    }

    fn is_vacant(&self) -> bool {
        self.is_lease_only() && !self.is_leased() && self.slot.waiter_count() == 0
    }

    /// Returns the terms of the newest attempt that has any.
    pub(crate) fn last_terms(&self) -> Option<Arc<Terms>> {
        self.attempts()
            .rev()
            .find_map(|attempt| attempt.terms.clone())
    }

    /// Returns the recorded provider object unless it is cancelled. It may have been paid.
    pub(crate) fn uncancelled_object(&self) -> Option<&ProviderObject> {
        self.object.as_deref().filter(|object| !object.cancelled)
    }

    /// Returns the time after which the unresolved attempt cannot charge the customer any more: no
    /// request is in flight, and the provider has stopped working on it. Returns None if there is
    /// no such attempt.
    pub(crate) fn may_charge_until(&self) -> Option<ClusterTime> {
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
    pub(crate) fn review_at(&self) -> Option<ClusterTime> {
        let attempt = self.unresolved_attempt()?;
        if self.awaited_payment().is_some() {
            return None;
        }
        attempt
            .own_review_at()
            .or_else(|| self.may_charge_until().filter(|_| !attempt.can_look_up()))
    }
}

/// Returns `min`, doubled `times` times, and at most `max`.
pub(crate) fn backoff_ms(min: u64, max: u64, times: u32) -> u64 {
    min.saturating_mul(1_u64.checked_shl(times).unwrap_or(u64::MAX))
        .min(max)
}

/// Builds a fact that follows from a record's fields, and that no command has told. Such a fact has
/// the origin `EarlierRelease`, also on a new invoice.
pub(super) fn implied_fact(kind: FactKind) -> Fact {
    Fact {
        kind,
        origin: Origin::EarlierRelease,
        recorded_at: None,
        status: InvoiceStatus::Pending,
    }
}
