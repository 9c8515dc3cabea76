//! Audit records and their hash chain: the hash of each record covers the record before it.
//! The ledger's `audit_log.rs` stores them.

mod change;
mod need;
mod words;

use serde::{Deserialize, Serialize};

use crate::command::{Finality, Resolution};
use crate::decode_error;
use crate::entry::EntryKind;
use crate::ids::{
    Actor, AmountMinor, ClusterTime, CustomerId, DeclineCode, Detail, Evidence, FencingToken,
    HolderId, IdempotencyKey, InvoiceId, LedgerId, MetadataName, ObjectId, ProviderId, Reference,
    RetryInMs, SessionId, SourceId, WallTime,
};
use crate::journal_view::ActionKind;
use crate::lost_change::LostChange;
use crate::reply::{LeaseEvent, LeaseEventKind, ReviewReason};
use crate::row_question::VoidRowAnswer;

pub use change::NotedChange;
pub use need::PersonNeeded;

pub type ChainHash = [u8; 32];

/// The hash before the first record of a log.
pub const CHAIN_START: ChainHash = [0; 32];

/// One change of the ledger. `hash` covers all other fields and the previous record.
///
/// Deserialized from the bytes of `RecordFields`, which leave out `index` and `hash`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct AuditRecord {
    /// Starts at 1 and has no gaps.
    #[serde(skip)]
    pub index: u64,
    pub at: ClusterTime,
    pub wall: WallTime,
    pub actor: Actor,
    pub what: AuditEvent,
    pub invoice: Option<InvoiceId>,
    /// NONE: not about a lease.
    pub token: FencingToken,
    pub key: Option<IdempotencyKey>,
    #[serde(skip)]
    pub hash: ChainHash,
}

/// The fields of a record that do not follow from its position in the log. Borrowed, so that none
/// is copied before it is written.
#[derive(Serialize)]
pub struct RecordFields<'a> {
    pub at: ClusterTime,
    pub wall: WallTime,
    pub actor: &'a Actor,
    pub what: &'a AuditEvent,
    pub invoice: Option<&'a InvoiceId>,
    pub token: FencingToken,
    pub key: Option<&'a IdempotencyKey>,
}

/// Bytes that are not an audit record in canonical form.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotCanonical {
    #[error("the bytes are not an audit record: {0}")]
    Unreadable(String),
    /// If a record had two forms, a node could hash one and show the other.
    #[error("the bytes are not in canonical form")]
    OtherForm,
}

impl AuditRecord {
    /// Returns the grant or the end of a lease that this record notes, if any.
    #[must_use]
    pub fn lease_event(&self) -> Option<LeaseEvent> {
        let (kind, holder) = self.what.lease()?;
        Some(LeaseEvent {
            index: self.index,
            kind,
            invoice: self.invoice.clone()?,
            token: self.token,
            holder: holder.clone(),
            at: self.at,
            what: self.what.word(),
        })
    }

    /// Returns the bytes that are hashed together with the previous record's hash: the index and
    /// the other fields, packed with postcard.
    #[must_use]
    pub fn canonical(&self) -> Vec<u8> {
        // Fails only for a sequence of unknown length, which no record has.
        postcard::to_vec(&(self.index, self.fields())).expect("a record is written to memory")
    }

    /// Borrows the fields that the log stores: all but the index and the hash.
    pub fn fields(&self) -> RecordFields<'_> {
        RecordFields {
            at: self.at,
            wall: self.wall,
            actor: &self.actor,
            what: &self.what,
            invoice: self.invoice.as_ref(),
            token: self.token,
            key: self.key.as_ref(),
        }
    }

    /// Decodes what [`AuditRecord::canonical`] returned. The bytes do not include the record's
    /// hash, so the caller passes it. Does not verify that hash. Refuses every other encoding of
    /// the same record.
    pub fn from_canonical(bytes: &[u8], hash: ChainHash) -> Result<AuditRecord, NotCanonical> {
        let unreadable = |error| NotCanonical::Unreadable(decode_error::describe(&error));
        let (index, fields) = postcard::from_bytes(bytes).map_err(unreadable)?;
        let record = AuditRecord {
            index,
            hash,
            ..fields
        };
        if record.canonical() == bytes {
            Ok(record)
        } else {
            Err(NotCanonical::OtherForm)
        }
    }

    /// Returns the invoice to which this record may have brought a payment's id.
    #[must_use]
    pub fn invoice_with_new_payment(&self) -> Option<&InvoiceId> {
        let has_payment = matches!(
            self.what,
            AuditEvent::Charged { .. } | AuditEvent::EntryCorrected { .. }
        );
        self.invoice.as_ref().filter(|_| has_payment)
    }
}

/// Computes the hash of a record, over the previous hash and the record's canonical bytes.
#[must_use]
pub fn chain_hash(previous: &ChainHash, canonical: &[u8]) -> ChainHash {
    hash_of(&[previous, canonical].concat())
}

/// Like [`chain_hash`], with both inputs in one slice.
pub fn hash_of(previous_and_canonical: &[u8]) -> ChainHash {
    *blake3::hash(previous_and_canonical).as_bytes()
}

/// The first record that breaks a chain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokenChain {
    #[error("the hash of audit record {index} does not match its contents")]
    Hash { index: u64 },
    #[error("audit record {index} follows record {previous}: records are missing")]
    Gap { previous: u64, index: u64 },
}

/// Checks that the indexes have no gap, and that each record's hash covers its contents and the
/// hash before it. `anchor` is the hash before the first record. Returns the hash of the last
/// record, or `anchor` if there is none.
pub fn verify_chain(records: &[AuditRecord], anchor: ChainHash) -> Result<ChainHash, BrokenChain> {
    let mut previous = anchor;
    for (nth, record) in records.iter().enumerate() {
        if nth > 0 && records[nth - 1].index.checked_add(1) != Some(record.index) {
            return Err(BrokenChain::Gap {
                previous: records[nth - 1].index,
                index: record.index,
            });
        }
        if chain_hash(&previous, &record.canonical()) != record.hash {
            return Err(BrokenChain::Hash {
                index: record.index,
            });
        }
        previous = record.hash;
    }
    Ok(previous)
}

/// The event of an audit record, with the details that no other field of the record has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditEvent {
    Bootstrapped {
        ledger_id: LedgerId,
        no_prior_charges: bool,
    },
    Restored {
        reason: Evidence,
    },
    ChargesAllowed {
        evidence: Evidence,
    },
    ProviderPaused {
        provider: ProviderId,
        reason: Evidence,
    },
    ProviderResumed {
        provider: ProviderId,
        reason: Evidence,
    },
    SessionOpened {
        session: SessionId,
        holder: HolderId,
    },
    SessionClosed {
        session: SessionId,
    },
    SessionExpired {
        session: SessionId,
    },
    Acquired {
        session: SessionId,
        holder: HolderId,
    },
    Released {
        holder: HolderId,
    },
    LeaseExpired {
        holder: HolderId,
    },
    SessionLost {
        session: SessionId,
        holder: HolderId,
    },
    ForceReleased {
        reason: Evidence,
        holder: HolderId,
    },
    Submitted {
        customer: CustomerId,
        amount: AmountMinor,
        currency: crate::currency::Currency,
    },
    InvoiceCancelled {
        reason: Option<Evidence>,
    },
    Requeued {
        reason: Option<Evidence>,
    },
    /// A charge attempt was opened.
    Begun,
    /// A lease holder has continued the open attempt.
    TakenOver,
    ObjectAttached {
        object: ObjectId,
    },
    Charged {
        reference: Reference,
    },
    /// `proven`: whether the ledger accepted the decline as final. If not, the attempt stays
    /// unresolved, and no gate sends its key again.
    Declined {
        code: DeclineCode,
        retryable: bool,
        finality: Finality,
        proven: bool,
    },
    /// A look-up found no payment. `counts`: it was late enough to end the attempt.
    LookedUpNone {
        counts: bool,
    },
    ObjectCancelled {
        object: ObjectId,
    },
    Pending {
        expected_by: WallTime,
    },
    Unknown {
        detail: Option<Detail>,
    },
    Resolved {
        verdict: Resolution,
        evidence: Evidence,
    },
    /// The time that the provider or the customer had for the payment is over.
    WaitingEnded,
    PutInReview {
        reason: ReviewReason,
    },
    Paid,
    Failed,
    /// Follows the record of the settlement, cancellation or decision that ended the lease.
    LeaseEnded {
        holder: HolderId,
    },
    /// The owner has corrected the debt.
    Corrected {
        customer: CustomerId,
        amount: AmountMinor,
        currency: crate::currency::Currency,
    },
    /// Without an invoice, it is a need or a change: see [`AuditRecord::person_needed`] and
    /// [`AuditRecord::noted_change`].
    Postponed {
        reason: Detail,
    },
    /// The wait before the next attempt was ended.
    RetriedNow {
        reason: Option<Evidence>,
    },
    /// The customer paid another way.
    MarkedPaid {
        reference: Reference,
    },
    /// A worker must cancel the payment at the provider, then the invoice is cancelled.
    WithdrawalAsked {
        reason: Option<Evidence>,
    },
    PaymentStruck {
        reference: Reference,
        evidence: Evidence,
    },
    ObjectForgotten {
        object: ObjectId,
        evidence: Evidence,
    },
    /// Like [`AuditEvent::Declined`], with the gate's reason. `retry_in`: None if there is no
    /// further attempt. `counted`: the attempt uses up a retry.
    NotCharged {
        code: DeclineCode,
        reason: Option<Detail>,
        finality: Finality,
        proven: bool,
        retry_in: Option<RetryInMs>,
        counted: bool,
    },
    /// Every node understands this release.
    UpgradeFinished {
        release: u32,
    },
    /// An entry was added to the balance. If this ledger or a transfer pays the whole invoice, the
    /// log has only `Charged` or `MarkedPaid`.
    EntryRecorded {
        id: Reference,
        kind: EntryKind,
        amount: u64,
        currency: Option<crate::currency::Currency>,
    },
    /// The invoice's row has another open amount, or counts other payments. 0: it is closed.
    RowChanged {
        open: u64,
    },
    /// The amount due has changed, so a worker must cancel the attempt's payment at the provider.
    AttemptOutdated,
    /// An application has asked for an attempt.
    ChargeRequested,
    /// An attempt has begun in which the customer confirms the payment.
    CustomerAttemptOpened,
    /// An operator has said how much of a payment is for another invoice.
    PaymentSplit {
        payment: Reference,
        to: InvoiceId,
        amount: u64,
    },
    /// The name of a source was tied to a table.
    SourceRegistered {
        source: SourceId,
        identity: Reference,
    },
    /// Retries charge the customer's default method, and no longer the one of the charge request.
    DefaultMethodChosen,
    /// The ledger has removed the debt, because the provider does not know the customer of the call
    /// that created it.
    DebtTakenBack,
    /// A customer disputes a payment, and the bank has not decided yet.
    DisputeOpened {
        id: Reference,
        payment: Reference,
        amount: AmountMinor,
        currency: Option<crate::currency::Currency>,
    },
    /// The merchant has won a dispute. If it was lost before, a `PaymentStruck` with its id comes
    /// first.
    DisputeWon {
        id: Reference,
    },
    /// An operator has undone an action. For a transfer, a `PaymentStruck` follows.
    Undone {
        action: ActionKind,
        entry: Option<Reference>,
        reason: Option<Evidence>,
    },
    /// An entry has this amount now, and counts again if it was void.
    EntryCorrected {
        id: Reference,
        amount: AmountMinor,
        currency: Option<crate::currency::Currency>,
        reason: Option<Evidence>,
    },
    /// An operator has said how much of a refund was a gift, and how much has returned an
    /// overpayment.
    RefundExplained {
        refund: Reference,
        gift: u64,
        returned: u64,
    },
    /// The row's higher amount is owed. `by_limit`: the source's limit has accepted it.
    RiseAccepted {
        open: AmountMinor,
        by_limit: bool,
    },
    /// An operator has decided about the money of the invoice's void row.
    VoidRowDecided {
        answer: VoidRowAnswer,
    },
    /// An operator has accepted that an upgrade changes the invoice's sums.
    NewRulesAccepted,
    /// A job's call has got a payment whose metadata differs from the call's under these keys.
    RepeatDiffered {
        payment: Reference,
        keys: Vec<MetadataName>,
    },
    /// An operator has compared such calls with the application's books.
    RepeatsAccepted,
    /// This customer of the provider has made a payment, and is not known as the invoice's payer.
    OtherCustomerPaid {
        payment: Reference,
        customer: CustomerId,
    },
    /// An operator has said that such a payment is not for this invoice.
    PaymentDisowned {
        payment: Reference,
        evidence: Evidence,
    },
    /// The provider shows that a restore has lost a change.
    LostChangeFound(Box<LostChange>),
    /// An operator has said that this amount is still owed after a restore.
    DueConfirmed {
        amount: AmountMinor,
    },
}

impl AuditEvent {
    /// Returns whether the event grants or ends a lease, and the holder. Returns None for other
    /// events. Every grant and every end has a record of its own.
    #[must_use]
    pub fn lease(&self) -> Option<(LeaseEventKind, &HolderId)> {
        match self {
            Self::Acquired { holder, .. } => Some((LeaseEventKind::Granted, holder)),
            Self::Released { holder }
            | Self::LeaseExpired { holder }
            | Self::SessionLost { holder, .. }
            | Self::ForceReleased { holder, .. }
            | Self::LeaseEnded { holder } => Some((LeaseEventKind::Ended, holder)),
            Self::Bootstrapped { .. }
            | Self::Restored { .. }
            | Self::ChargesAllowed { .. }
            | Self::ProviderPaused { .. }
            | Self::ProviderResumed { .. }
            | Self::SessionOpened { .. }
            | Self::SessionClosed { .. }
            | Self::SessionExpired { .. }
            | Self::Submitted { .. }
            | Self::InvoiceCancelled { .. }
            | Self::Requeued { .. }
            | Self::Begun
            | Self::TakenOver
            | Self::ObjectAttached { .. }
            | Self::Charged { .. }
            | Self::Declined { .. }
            | Self::LookedUpNone { .. }
            | Self::ObjectCancelled { .. }
            | Self::Pending { .. }
            | Self::Unknown { .. }
            | Self::Resolved { .. }
            | Self::WaitingEnded
            | Self::PutInReview { .. }
            | Self::Paid
            | Self::Failed
            | Self::Corrected { .. }
            | Self::Postponed { .. }
            | Self::RetriedNow { .. }
            | Self::MarkedPaid { .. }
            | Self::WithdrawalAsked { .. }
            | Self::PaymentStruck { .. }
            | Self::ObjectForgotten { .. }
            | Self::NotCharged { .. }
            | Self::UpgradeFinished { .. }
            | Self::EntryRecorded { .. }
            | Self::RowChanged { .. }
            | Self::AttemptOutdated
            | Self::ChargeRequested
            | Self::DefaultMethodChosen
            | Self::DebtTakenBack
            | Self::PaymentSplit { .. }
            | Self::SourceRegistered { .. }
            | Self::DisputeOpened { .. }
            | Self::DisputeWon { .. }
            | Self::OtherCustomerPaid { .. }
            | Self::PaymentDisowned { .. }
            | Self::Undone { .. }
            | Self::EntryCorrected { .. }
            | Self::RiseAccepted { .. }
            | Self::VoidRowDecided { .. }
            | Self::RefundExplained { .. }
            | Self::NewRulesAccepted
            | Self::RepeatDiffered { .. }
            | Self::RepeatsAccepted
            | Self::LostChangeFound(_)
            | Self::DueConfirmed { .. }
            | Self::CustomerAttemptOpened => None,
        }
    }
}
