//! Answers of the ledger, and views of its state. Views contain remaining times, because cluster
//! time has no meaning outside the ledger.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

use crate::collection::CollectionView;
use crate::command::{ProviderAccount, Terms};
use crate::currency::Currency;
use crate::debt::{InvoiceNextStep, Stated, StopReason};
use crate::entry::{Balance, EntryView};
use crate::extension::{AttemptExtension, InvoiceExtension};
use crate::ids::*;
use crate::journal_view::JournalView;
use crate::order::OrderView;
use crate::own_charge::{OwnChargeState, OwnPermission};
use crate::own_invoice::OwnInvoiceView;
use crate::rejection::Rejection;
pub use crate::status::InvoiceStatus;

/// The answer to a command that was not refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Bootstrapped {
        ledger_id: LedgerId,
    },
    Restored {
        ledger_id: LedgerId,
    },
    /// Answers OpenSession and KeepAlive.
    Session(SessionView),
    SessionClosed {
        was_open: bool,
    },
    Leased(Leased),
    /// The request waits for the lease. Its answer follows later in `Applied::answers`.
    Queued,
    WaiterWithdrawn {
        was_waiting: bool,
    },
    Renewed(LeaseView),
    Released {
        was_current: bool,
    },
    Claimed(Claimed),
    /// `unchanged`: the invoice was submitted before with the same contents.
    Submitted {
        unchanged: bool,
    },
    /// The status after a change to an invoice or a charge attempt.
    Status {
        status: InvoiceStatus,
    },
    Begun(Box<ChargeAttempt>),
    /// The recorded object, which may have been created by an earlier holder. Confirm only this
    /// one.
    Attached {
        object: ObjectId,
    },
    ForceReleased {
        was_leased: bool,
        status: InvoiceStatus,
    },
    /// Answers PauseProvider, PauseCharges, AllowCharges and Tick.
    Done,
    /// Answers AcquireLeases, RenewLeases and ReleaseLeases: one result per item. The answer to a
    /// queued item follows in `Applied::answers`.
    Each(Vec<Result<Reply, Rejection>>),
    /// The command has corrected the debt, or changed what its row shows.
    Corrected,
    /// Nothing changed: the command names an archived invoice. The leader repeats it as
    /// [`crate::Command::WithRecords`], so no client sees this answer.
    RecordNeeded,
    /// The sender of BeginOwnCharge may charge.
    Permitted(Box<OwnPermission>),
    /// Answers FinishOwnCharge, and a BeginOwnCharge that gets no permission.
    OwnChargeState(Box<OwnChargeState>),
    /// Answers ChangeOwnInvoice.
    OwnInvoice(Box<OwnInvoiceView>),
}

/// A granted lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leased {
    pub lease: LeaseView,
    /// The attempt that this holder must continue or look up. It must not charge the customer
    /// another way.
    pub open_attempt: Option<Box<ChargeAttempt>>,
}

/// The invoices that a claim has leased.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claimed {
    pub leased: Vec<ClaimedInvoice>,
    /// Only if nothing was claimed: how long until the next invoice may become due.
    pub next_due_in_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimedInvoice {
    pub lease: LeaseView,
    pub bill: Bill,
    pub open_attempt: Option<ChargeAttempt>,
}

/// The later answer to a request that was [`Reply::Queued`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaiterAnswer {
    pub session: SessionId,
    pub seq: Seq,
    pub result: Result<Reply, Rejection>,
}

/// A charge that the ledger did not expect. The invoice is in REVIEW.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    pub invoice: InvoiceId,
    pub reference: Reference,
    pub reason: ReviewReason,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionView {
    pub session: SessionId,
    pub holder: HolderId,
    pub ttl_ms: u64,
    /// None: the ledger has opened the session for one request before release 4, and that request
    /// still waits for its lease.
    pub expires_in_ms: Option<u64>,
    pub leases: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseView {
    pub invoice: InvoiceId,
    pub token: FencingToken,
    pub holder: HolderId,
    pub session: SessionId,
    /// Until the deadline of the lease or of its session, whichever comes first.
    pub expires_in_ms: u64,
}

/// A lease was granted, or it ended. Renewals are not reported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseEvent {
    /// The index of the audit record. Grows, and is the same on every replica.
    pub index: u64,
    pub kind: LeaseEventKind,
    pub invoice: InvoiceId,
    pub token: FencingToken,
    pub holder: HolderId,
    pub at: ClusterTime,
    /// The reason, in the words of the audit log.
    pub what: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEventKind {
    Granted,
    /// Released, expired, settled, forced, or ended with its session.
    Ended,
}

/// One page of a search through the records. Each search reads a limited number of records, so a
/// page may be empty although later ones are not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanPage<T> {
    pub rows: Vec<T>,
    /// The next page begins after this id. None: the search is complete.
    pub more_after: Option<InvoiceId>,
}

/// A page of [`LeaseEvent`]s.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseEvents {
    pub events: Vec<LeaseEvent>,
    /// Continue with this index.
    pub next_index: u64,
    /// Events below this index are no longer kept.
    pub oldest_index: u64,
}

/// A submitted invoice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bill {
    pub invoice: InvoiceId,
    pub customer: CustomerId,
    pub amount: AmountMinor,
    pub currency: Currency,
    pub due_at: WallTime,
    pub priority: Priority,
}

/// A charge attempt, as gates and operators see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChargeAttempt {
    pub number: AttemptNumber,
    pub idempotency_key: IdempotencyKey,
    /// The token of the last BeginCharge for this attempt.
    pub token: FencingToken,
    pub state: AttemptState,
    /// Send no request later than this after BeginCharge was sent. 0: send none.
    pub send_within_ms: u64,
    pub provider_object: Option<ObjectId>,
    /// Another gate may have sent requests with the same key.
    pub taken_over: bool,
    /// None: the ledger knows the attempt only from a reported charge.
    pub terms: Option<Arc<Terms>>,
    /// How long until a look-up that finds no payment can end the attempt. It must run under a
    /// lease that is granted after that time. 0: now.
    pub look_up_in_ms: u64,
}

/// The state of a charge attempt. `Open`, `Closing` and `Withdrawn` attempts are unresolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AttemptState {
    /// The lease holder may send the attempt's key to the provider.
    Open,
    /// The provider declined, but another request with the same key may still succeed. No gate
    /// sends the key again; a look-up or an operator ends the attempt.
    Closing,
    /// The customer was charged.
    Settled,
    /// The provider declined, and no request with the same key can still succeed.
    Declined,
    /// The customer was not charged: the provider cancelled the object, a look-up found nothing, or
    /// an operator decided so.
    Cancelled,
    /// The invoice was cancelled, or its amount has changed. No gate sends the key again; the next
    /// holder cancels the payment at the provider.
    Withdrawn,
}

/// An invoice as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvoiceView {
    pub invoice: InvoiceId,
    /// None: never submitted. The id is only leased, or a charge was reported for it.
    pub bill: Option<Bill>,
    pub status: InvoiceStatus,
    pub lease: Option<LeaseView>,
    pub open_attempt: Option<ChargeAttempt>,
    /// The terms of the newest attempt.
    pub last_terms: Option<Arc<Terms>>,
    /// The first recorded payment.
    pub charge_reference: Option<Reference>,
    /// All recorded payments and transfers.
    pub charge_references: Vec<Reference>,
    /// Payments that do not count any more, because they were refunded or entered by mistake.
    pub struck_references: Vec<Reference>,
    /// The highest attempt number so far; 0: none.
    pub attempts: u32,
    pub waiters: u64,
    /// How long until BeginCharge is allowed and a worker may claim the invoice; 0: now.
    pub next_try_in_ms: u64,
    pub review: Option<ReviewReason>,
    /// The code of the last decline.
    pub declined: Option<DeclineCode>,
    /// Why the last attempt failed or no attempt was made yet, in the worker's words.
    pub reason: Option<Detail>,
    pub extension: InvoiceExtension,
    /// The newer fields of the unresolved attempt.
    pub attempt_extension: AttemptExtension,
    pub balance: Balance,
    /// The entries of the balance, oldest first.
    pub entries: Vec<EntryView>,
    /// The table that the invoice comes from.
    pub source: Option<SourceId>,
    /// The last report of its row has said that the row owes nothing.
    pub row_closed: bool,
    /// The provider object that can still be paid.
    pub object: Option<ObjectId>,
    /// A worker must cancel `object` at the provider. No attempt begins until then.
    pub closing_object: bool,
    /// The unresolved attempt was withdrawn because the amount has changed, not by an operator.
    pub attempt_outdated: bool,
    /// Set if an application has requested the charge.
    pub order: Option<OrderView>,
    /// Set while a customer attempt is unresolved: the time until a worker looks at it.
    pub customer_wait_ms: Option<u64>,
    /// The owner and the revision of the debt. None: the invoice was never submitted.
    pub stated: Option<Stated>,
    /// An entry, a postponement or a cancellation has arrived, and waits for the invoice to be
    /// submitted.
    pub awaits_debt: bool,
    /// Why a worker has cancelled or postponed the invoice.
    pub stop_reason: Option<StopReason>,
    /// The last open amount of its row.
    pub row_open: Option<AmountMinor>,
    pub next_step: Option<InvoiceNextStep>,
    /// None: the cluster does not have release 5 yet.
    pub journal: Option<JournalView>,
    /// None: likewise.
    pub collection: Option<CollectionView>,
}

impl InvoiceView {
    /// Returns what the open attempt of an application charges, in minor units. None: it has none.
    #[must_use]
    pub fn own_attempt_minor(&self) -> Option<u64> {
        self.extension.own_charges?;
        self.open_attempt.as_ref()?;
        let invoiced = self.bill.as_ref().map(|bill| bill.amount);
        let amount = self.attempt_extension.amount.or(invoiced);
        amount.map(AmountMinor::get)
    }
}

/// A provider object that a worker must cancel.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ObjectToClose {
    pub invoice: InvoiceId,
    pub object: ObjectId,
    /// A key under which the result can be reported.
    pub key: IdempotencyKey,
    pub account: ProviderAccount,
}

impl ObjectToClose {
    /// For the ledger.
    #[doc(hidden)]
    #[must_use]
    pub fn new(
        invoice: InvoiceId,
        object: ObjectId,
        key: IdempotencyKey,
        account: ProviderAccount,
    ) -> Self {
        Self {
            invoice,
            object,
            key,
            account,
        }
    }
}

/// Why an operator must decide about an invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ReviewReason {
    /// The attempt has no answer, no request can still be in flight, and the provider has no
    /// look-up.
    Unanswered,
    /// A second payment was reported.
    SecondCharge,
    /// The charged amount or currency differs from the invoice.
    OtherSum,
    /// The charge belongs to an attempt that was not open.
    AttemptNotOpen,
    /// The invoice was cancelled.
    WasCancelled,
    /// The invoice is unknown, or only its id is leased.
    NotSubmitted,
    /// Its row asks for more than before.
    RowRaised,
    /// It may be the copy of a void row that still has money.
    VoidRow,
    /// The provider shows that a restore has lost a change.
    LostChange,
}

impl fmt::Display for ReviewReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unanswered => "no answer, and the provider cannot be asked",
            Self::SecondCharge => "charged a second time",
            Self::OtherSum => "charged with another sum than invoiced",
            Self::AttemptNotOpen => "charged under an attempt that was not open",
            Self::WasCancelled => "charged although cancelled",
            Self::NotSubmitted => "charged although never submitted",
            Self::RowRaised => "its row asks for more than before",
            Self::VoidRow => "it may replace a paid row that is void",
            Self::LostChange => "a restore may have lost a change",
        })
    }
}
