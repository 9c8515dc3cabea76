//! What the ledger stores and answers about an *own charge*: one that an application makes with its
//! own call to the provider. The rules are in `ledger/own_charge/`.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::currency::Currency;
use crate::ids::{
    AmountMinor, ClusterTime, CustomerId, FencingToken, HolderId, IdempotencyKey, InvoiceId,
    ProviderId, Reference, RequestId, WallTime,
};
use crate::journal::Doubt;
use crate::limits::ALL_PROVIDERS;
use crate::look_up::SearchQuestion;
pub use crate::look_up_ticket::LookUpTicket;
use crate::own_payment::{CrossedNews, ReturnDates, UnrecordedNews};
use crate::own_sum::OwnSum;
use crate::rejection::Rejection;
use crate::status::InvoiceStatus;

/// Who owes how much.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnDebt {
    pub customer: CustomerId,
    pub total: AmountMinor,
    pub currency: Currency,
}

/// What an own attempt stores beside the fields of every attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnAttempt {
    /// The names of its holders, each once, the newest last.
    pub holders: Vec<HolderId>,
    /// The Begin that has got the newest permission.
    pub request: RequestId,
    /// Set if the provider honours keys: from this time on, by either clock, no holder continues
    /// the attempt.
    pub continued_until: Option<(ClusterTime, WallTime)>,
    /// A holder has reported that it does not know the outcome.
    pub was_unknown: bool,
    /// A holder has reported after a person had ended the attempt without a charge. It opens again
    /// as soon as no other attempt is unresolved.
    pub is_contradicted: bool,
    /// Set once a report has named a payment that was recorded under the id derived from the key.
    pub alias: Option<PaymentAlias>,
}

/// A holder that has not reported the end of its function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningHolder {
    pub token: FencingToken,
    pub name: HolderId,
    /// The Begin that has got its permission.
    pub request: RequestId,
}

/// Two ids of one payment. They stay one payment also after a strike or a dispute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaymentAlias {
    pub recorded_id: Reference,
    pub provider_id: Reference,
}

impl OwnAttempt {
    /// An attempt that has no holder yet.
    pub fn new(request: RequestId) -> Self {
        Self {
            holders: Vec::with_capacity(1),
            request,
            continued_until: None,
            was_unknown: false,
            is_contradicted: false,
            alias: None,
        }
    }

    /// Returns the provider's id for this recorded payment, if a later report has brought it.
    pub fn provider_id_of(&self, recorded: &Reference) -> Option<&Reference> {
        let alias = self.alias.as_ref()?;
        (alias.recorded_id == *recorded).then_some(&alias.provider_id)
    }

    /// Names the processes that may have sent the key, separated by commas.
    pub fn holder_names(&self) -> String {
        let names: Vec<&str> = self.holders.iter().map(HolderId::as_str).collect();
        names.join(", ")
    }
}

/// The right to send one request to the provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnPermission {
    pub key: IdempotencyKey,
    pub token: FencingToken,
    pub amount: AmountMinor,
    pub send_within_ms: u64,
    /// The time left of the lease.
    pub expires_in_ms: u64,
    /// An earlier holder may have sent the same key.
    pub is_continued: bool,
}

/// Why an application may not charge an invoice now. Nodes send a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OwnChargeState {
    Paid {
        payment: Option<Reference>,
    },
    Held {
        holder: HolderId,
        expires_in_ms: u64,
    },
    NotBefore {
        wait_ms: u64,
    },
    OutcomeUnknown {
        key: IdempotencyKey,
        /// All holders of the attempt, separated by commas.
        holder: String,
        /// Until a look-up can show that the attempt has not charged.
        look_up_in_ms: u64,
    },
    NeedsPerson {
        status: InvoiceStatus,
    },
    Cancelled,
    /// With the rejection that `BeginCharge` would get.
    Paused(Rejection),
    OtherAmount {
        due: u64,
    },
    Pending {
        /// None: no known attempt has made the payment.
        key: Option<IdempotencyKey>,
        payment: Reference,
    },
    /// Until release 8: the caller is to look up the attempt of this state, which is unknown or
    /// pending.
    LookUp {
        state: Box<OwnChargeState>,
        ticket: LookUpTicket,
    },
    /// A Begin has stated this higher version than the caller's.
    Outdated {
        version: u64,
    },
    /// A state with the recorded total, which may differ from the caller's.
    WithTotal {
        state: Box<OwnChargeState>,
        total: AmountMinor,
    },
    /// The caller has named another debt than the recorded one. Clients get `why` as an error.
    OtherDebt {
        why: Rejection,
        state: Box<OwnChargeState>,
    },
    /// A state with what its application is to do next.
    WithNextCall {
        state: Box<OwnChargeState>,
        /// None: the invoice is paid or cancelled.
        call_again_in_ms: Option<u64>,
        /// The invoice is listed for a person.
        needs_person: bool,
        /// What the application may refund now, in minor units.
        to_refund: u64,
    },
    /// The provider has an outage. The caller may get a probe after the wait.
    Withheld {
        /// [`ALL_PROVIDERS`] for a caller that names none.
        provider: ProviderId,
        wait_ms: u64,
    },
    /// The caller is to run its look-up.
    Search {
        state: Box<OwnChargeState>,
        question: Box<SearchQuestion>,
    },
}

impl fmt::Display for OwnChargeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Paid { .. } => f.write_str("the invoice is paid"),
            Self::Held {
                holder,
                expires_in_ms,
            } => write!(f, "{holder} holds the lease for another {expires_in_ms} ms"),
            Self::NotBefore { wait_ms: 0 } => f.write_str("the next attempt may begin now"),
            Self::NotBefore { wait_ms } => write!(f, "the next attempt may begin in {wait_ms} ms"),
            Self::OutcomeUnknown { key, holder, .. } => write!(
                f,
                "{holder} may have charged the customer under the key {key} or its reference {}: \
                 look the payment up at the provider, and report what you find",
                key.reference()
            ),
            Self::NeedsPerson { status } => write!(
                f,
                "the invoice is {status} and needs a person: `billingctl invoice get` shows the \
                 next step"
            ),
            Self::Cancelled => f.write_str("the invoice is cancelled"),
            Self::Paused(why) => why.fmt(f),
            Self::Withheld { provider, wait_ms } => {
                let provider = match provider.as_str() {
                    ALL_PROVIDERS => "your provider",
                    name => name,
                };
                write!(
                    f,
                    "charges at {provider} are paused, because many have had an unknown outcome: \
                     call again in {wait_ms} ms, when one may probe it"
                )
            }
            Self::OtherAmount { due } => write!(
                f,
                "{due} minor units are due, which your amount does not allow: record the payment or \
                 credit note that the ledger lacks, or else correct your books"
            ),
            Self::Pending { key, payment } => {
                write!(f, "the payment {payment} is pending")?;
                key.iter()
                    .try_for_each(|key| write!(f, " under the key {key}"))
            }
            Self::Search { state, .. } if matches!(**state, Self::NotBefore { .. }) => {
                f.write_str("the next attempt may begin once your look-up has answered")
            }
            Self::LookUp { state, .. }
            | Self::Search { state, .. }
            | Self::WithTotal { state, .. }
            | Self::WithNextCall { state, .. } => state.fmt(f),
            Self::Outdated { version } => write!(
                f,
                "the invoice has changed to version {version}: read it again, and then repeat"
            ),
            Self::OtherDebt { why, .. } => why.fmt(f),
        }
    }
}

/// The Begins in a row that were refused for a cause which no wait of the invoice ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedBegins {
    /// Of the newest one.
    pub cause: BeginRefusal,
    pub since: WallTime,
    /// There was more than one.
    pub is_repeated: bool,
}

/// Why a Begin was refused, with what its caller has stated. An invoice stores a variant by its
/// position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BeginRefusal {
    OtherAmount(AmountMinor),
    Outdated {
        version: u64,
        highest: u64,
    },
    OtherDebt(OwnDebt),
    /// By an outage of its provider, by an operator, or because the nodes' clocks differ.
    Paused,
    /// It was asked for a look-up, and no answer has come.
    LookUpUnanswered,
}

/// What clients see of an invoice that its application charges itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnChargeView {
    /// All holders of the unresolved or else the newest attempt, separated by commas. Empty: no
    /// attempt has begun.
    pub holder: String,
    /// The provider honours the key of that attempt.
    pub has_keys: bool,
    /// The provider's id of the newest attempt's payment, if that is recorded under its key.
    pub payment_id: Option<Reference>,
    /// The holders of the unresolved attempt that may still send, separated by commas.
    pub running_holders: String,
    /// Each holder of the unresolved attempt has reported that its function has ended.
    pub holders_ended: bool,
    pub has_look_up: bool,
    /// The unresolved attempt has a look-up, whose "no payment" does not count yet.
    pub is_look_up_unproven: bool,
    /// The provider of the unresolved or else the newest attempt, if its caller has named one.
    pub provider: Option<ProviderId>,
    pub sends_reference: bool,
    /// The latest end of the unresolved attempt's time in flight.
    pub in_flight_until: Option<WallTime>,
    /// The oldest first.
    pub attempts: Vec<OwnAttemptView>,
    pub pending: Vec<PendingPaymentView>,
    pub lost: Vec<LostPaymentView>,
    pub doubted: Vec<DoubtedPaymentView>,
    /// The debt of the highest version, as long as it differs from the recorded one.
    pub next_debt: Option<OwnDebt>,
    /// Each entry in question, with the cause.
    pub questions: Vec<(Reference, Doubt)>,
    /// Each second id, with the entry of its payment.
    pub joined: Vec<(Reference, Reference)>,
    /// The news that is not recorded, and that no person has checked.
    pub unrecorded: Vec<UnrecordedNews>,
    /// The news that has named another invoice too, and that no person has checked.
    pub crossed: Vec<CrossedNews>,
    /// Each payment's entry whose date is assumed, with the provider's date of its present status.
    pub assumed_dates: Vec<(Reference, Option<WallTime>)>,
    pub return_dates: Vec<ReturnDates>,
    /// None: the debt is not stated, or the invoice's money has not changed since release 7.
    pub sum: Option<OwnSum>,
    pub refused_begins: Option<RefusedBegins>,
}

impl OwnChargeView {
    /// For the ledger, which then sets the other fields.
    #[doc(hidden)]
    #[must_use]
    pub fn new(holder: String) -> Self {
        Self {
            holder,
            has_keys: false,
            payment_id: None,
            running_holders: String::new(),
            holders_ended: false,
            has_look_up: false,
            is_look_up_unproven: false,
            provider: None,
            sends_reference: false,
            in_flight_until: None,
            attempts: Vec::new(),
            pending: Vec::new(),
            lost: Vec::new(),
            doubted: Vec::new(),
            next_debt: None,
            questions: Vec::new(),
            joined: Vec::new(),
            unrecorded: Vec::new(),
            crossed: Vec::new(),
            assumed_dates: Vec::new(),
            return_dates: Vec::new(),
            sum: None,
            refused_begins: None,
        }
    }
}

/// What clients see of an own attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OwnAttemptView {
    pub key: IdempotencyKey,
    /// The time of its first permission, if that is known.
    pub began_at: Option<WallTime>,
    /// The provider's ids of its payments that are pending or have succeeded.
    pub payments: Vec<Reference>,
}

impl OwnAttemptView {
    /// For the ledger.
    #[doc(hidden)]
    #[must_use]
    pub fn new(key: IdempotencyKey, began_at: Option<WallTime>, payments: Vec<Reference>) -> Self {
        Self {
            key,
            began_at,
            payments,
        }
    }
}

/// What clients see of a pending payment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingPaymentView {
    pub payment: Reference,
    /// None: no known attempt has made it.
    pub key: Option<IdempotencyKey>,
    pub since: WallTime,
    pub expected_at: Option<WallTime>,
    /// It had failed or was returned before.
    pub is_again: bool,
    /// Its news may be late, or belong elsewhere.
    pub is_unclear: bool,
    /// The provider's date of its newest news, if that had one.
    pub dated: Option<WallTime>,
}

impl PendingPaymentView {
    /// For the ledger, which then sets the other fields.
    #[doc(hidden)]
    #[must_use]
    pub fn new(payment: Reference, since: WallTime) -> Self {
        Self {
            payment,
            key: None,
            since,
            expected_at: None,
            is_again: false,
            is_unclear: false,
            dated: None,
        }
    }
}

/// A payment that has failed or was returned. The provider may present it again under its id.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostPaymentView {
    pub payment: Reference,
    /// None: no known attempt has made it.
    pub key: Option<IdempotencyKey>,
}

impl LostPaymentView {
    /// For the ledger.
    #[doc(hidden)]
    #[must_use]
    pub fn new(payment: Reference, key: Option<IdempotencyKey>) -> Self {
        Self { payment, key }
    }
}

/// A payment that was recorded again after a return or a strike, or whose id another invoice has.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DoubtedPaymentView {
    /// The id of its newest entry.
    pub entry: Reference,
    /// The provider's id.
    pub payment: Reference,
    pub other_invoice: Option<InvoiceId>,
}

impl DoubtedPaymentView {
    /// For the ledger.
    #[doc(hidden)]
    #[must_use]
    pub fn new(entry: Reference, payment: Reference, other_invoice: Option<InvoiceId>) -> Self {
        Self {
            entry,
            payment,
            other_invoice,
        }
    }
}
