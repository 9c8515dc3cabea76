//! The types that say how an invoice gets paid from here on, or why it needs a person. The rule is
//! in `ledger/collection/`. See docs/internals/collection.md.

use serde::{Deserialize, Serialize};

use crate::command::ProviderAccount;
use crate::currency::Currency;
pub use crate::deferral::Deferral;
use crate::ids::{Detail, InvoiceId, MethodId, Reference, SessionId, SourceId, WallTime};
use crate::own_charge::OwnChargeView;
pub use crate::unpaid_cause::UnpaidCause;

/// What happens next to an invoice that is not finished. Each such invoice is in exactly one case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Collection {
    NotDue {
        due_at: WallTime,
    },
    /// A worker, the provider or the customer is working on a payment.
    Running,
    /// A worker tries it at this time, or as soon as one has room after it.
    Scheduled {
        at: WallTime,
    },
    /// Only a call of its application starts the next attempt.
    AwaitsApplication,
    NeedsPerson(PersonReason),
}

impl Collection {
    /// Returns why the invoice needs a person, or None in the other cases.
    #[must_use]
    pub fn reason(self) -> Option<PersonReason> {
        match self {
            Self::NeedsPerson(reason) => Some(reason),
            Self::NotDue { .. } | Self::Running | Self::Scheduled { .. } => None,
            Self::AwaitsApplication => None,
        }
    }
}

/// Why an invoice needs a person. An invoice stores a variant by its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PersonReason {
    /// The ledger asks about its money: see [`crate::InvoiceNextStep`].
    Question,
    OpenDispute,
    /// A job's call with other metadata has got the payment of an earlier call.
    RepeatDiffers,
    /// A bank has taken a payment back, or an operator has struck one.
    MoneyReturned,
    /// No further attempt follows by itself.
    Failed,
    /// The customer has no payment method, or has removed it.
    NoMethod,
    /// The provider does not know the customer, or has deleted it.
    UnknownCustomer,
    /// Workers do not send the customer's method, after a lost dispute or a final decline.
    MethodBlocked,
    /// The provider refuses the merchant's key or account.
    AccountRefused,
    /// Workers run, and none has the provider account or the mode that the invoice needs.
    OtherAccount,
    /// A worker has postponed it for another lasting reason, which the invoice's `reason` gives.
    Held,
    /// A passing problem or another program's payment has held it up for too long.
    Stalled,
    /// It is due, and no running worker claims it.
    NoWorker,
    /// It is due, and charges are paused, or not allowed yet after a restore.
    ChargesPaused,
    /// It is due, and its application has not called for a week.
    ApplicationSilent,
    /// A reconciliation has found that the provider or the database differs from the ledger.
    ReconcileFinding,
    /// A refund has failed, so the customer lacks money that the merchant has promised.
    RefundFailed,
    /// A pending payment of an own charge is overdue, unclear, or one too many.
    PendingPayment,
    /// Its application has stated another customer or currency than the money is for, or a paid or
    /// cancelled own invoice has an open sum.
    InvoiceChanged,
    /// Look-ups have ended several attempts in a row without a payment, and may have missed some.
    NoPaymentFound,
    /// A bank has taken money of a cancelled invoice back, which the cancellation has not given up.
    LateReturn,
    /// The ledger could not record money that the provider reports.
    UnrecordedNews,
    /// Its application calls, and Begin keeps refusing: see [`crate::own_charge::RefusedBegins`].
    BeginRefused,
}

impl PersonReason {
    pub const ALL: [Self; 23] = [
        Self::Question,
        Self::OpenDispute,
        Self::RepeatDiffers,
        Self::MoneyReturned,
        Self::Failed,
        Self::NoMethod,
        Self::UnknownCustomer,
        Self::MethodBlocked,
        Self::AccountRefused,
        Self::OtherAccount,
        Self::Held,
        Self::Stalled,
        Self::NoWorker,
        Self::ChargesPaused,
        Self::ApplicationSilent,
        Self::ReconcileFinding,
        Self::RefundFailed,
        Self::PendingPayment,
        Self::InvoiceChanged,
        Self::NoPaymentFound,
        Self::LateReturn,
        Self::UnrecordedNews,
        Self::BeginRefused,
    ];

    /// Returns the reason's name in the audit log, JSON, flags and metrics. It never changes.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Question => "question",
            Self::OpenDispute => "open_dispute",
            Self::RepeatDiffers => "repeat_differs",
            Self::MoneyReturned => "money_returned",
            Self::Failed => "failed",
            Self::NoMethod => "no_method",
            Self::UnknownCustomer => "unknown_customer",
            Self::MethodBlocked => "method_blocked",
            Self::AccountRefused => "account_refused",
            Self::OtherAccount => "other_account",
            Self::Held => "held",
            Self::Stalled => "stalled",
            Self::NoWorker => "no_worker",
            Self::ChargesPaused => "charges_paused",
            Self::ApplicationSilent => "application_silent",
            Self::ReconcileFinding => "reconcile_finding",
            Self::RefundFailed => "refund_failed",
            Self::PendingPayment => "pending_payment",
            Self::InvoiceChanged => "invoice_changed",
            Self::NoPaymentFound => "no_payment_found",
            Self::LateReturn => "late_return",
            Self::UnrecordedNews => "unrecorded_news",
            Self::BeginRefused => "begin_refused",
        }
    }

    /// Whether the usual step is to ask the customer for a payment method or a transfer.
    #[must_use]
    pub fn awaits_customer(self) -> bool {
        matches!(self, Self::Failed | Self::NoMethod | Self::MethodBlocked)
    }

    /// Whether a restart of a worker or a short pause gives this reason to all due invoices at
    /// once. The audit log records such a reason only after it has lasted some minutes.
    #[must_use]
    pub fn is_cluster_wide(self) -> bool {
        matches!(
            self,
            Self::OtherAccount | Self::NoWorker | Self::ChargesPaused
        )
    }
}

/// Why the last lease holder has left an invoice unpaid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unpaid {
    pub cause: UnpaidCause,
    /// The first of the reports in a row with this cause.
    pub since: WallTime,
    /// The first of the reports in a row that have neither used up a retry nor called for a person.
    pub held_up_since: Option<WallTime>,
}

/// The payment methods that have not paid an invoice whose workers try a new method by themselves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriedMethods {
    pub methods: Vec<MethodId>,
    /// The time of a bank's newest decline, or of the first refusal of the newest method.
    pub declined_at: WallTime,
}

/// The workers that claim invoices with one provider account and table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerGroup {
    /// None: they claim with `ClaimInvoices`, which names no account.
    pub account: Option<ProviderAccount>,
    pub source: Option<SourceId>,
    /// Some of their sessions. The group is present while one of these is open.
    pub sessions: Vec<SessionId>,
}

/// What clients see of an invoice's collection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CollectionView {
    /// None: the invoice is finished, or its id is only leased.
    pub case: Option<Collection>,
    pub unpaid: Option<Unpaid>,
    /// When an operator last retried it after a loss, or with a blocked or condemned method.
    pub retried_at: Option<WallTime>,
    /// Set while [`crate::RetryWithNewMethod`] can restart the invoice.
    pub tried_methods: Option<TriedMethods>,
    /// The words of its open findings, one for each side that differs.
    pub findings: Vec<Detail>,
    /// The provider's payments that those findings name.
    pub found_payments: Vec<Reference>,
    /// Set if its application charges it itself.
    pub own_charge: Option<OwnChargeView>,
    /// Set for an unsettled invoice until the ledger's own time has reached that day.
    pub deferral: Option<Deferral>,
    /// The refunds that have failed, until a person has checked them.
    pub failed_refunds: Vec<Reference>,
}

impl CollectionView {
    /// For the ledger, which then sets the other fields.
    #[doc(hidden)]
    #[must_use]
    pub fn new(case: Option<Collection>) -> Self {
        Self {
            case,
            unpaid: None,
            retried_at: None,
            tried_methods: None,
            findings: Vec::new(),
            found_payments: Vec::new(),
            own_charge: None,
            deferral: None,
            failed_refunds: Vec::new(),
        }
    }
}

/// An invoice that is not finished, as a scan of the ledger finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unfinished<'a> {
    pub invoice: &'a InvoiceId,
    pub case: Collection,
    /// None: the invoice was never submitted.
    pub currency: Option<Currency>,
    /// The amount due, in minor units.
    pub due: u64,
    /// `due` is in question, so people are not shown it: see [`crate::sums_question`].
    pub is_due_in_question: bool,
    /// None: the invoice was never submitted.
    pub due_at: Option<WallTime>,
    /// Set if it needs a person only because its customer must act: when that wait has begun.
    pub awaits_customer_since: Option<WallTime>,
    /// Set if an own attempt has neither an outcome nor a pending payment: since when.
    pub unknown_since: Option<WallTime>,
}

impl<'a> Unfinished<'a> {
    /// For the ledger, which then sets the other fields.
    #[doc(hidden)]
    #[must_use]
    pub fn new(invoice: &'a InvoiceId, case: Collection, due: u64) -> Self {
        Self {
            invoice,
            case,
            currency: None,
            due,
            is_due_in_question: false,
            due_at: None,
            awaits_customer_since: None,
            unknown_since: None,
        }
    }
}

/// Selects the invoices of `Ledger::list_collection`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CollectionFilter {
    /// With None, for any reason.
    NeedsPerson(Option<PersonReason>),
    /// [`crate::RetryWithNewMethod`] can restart them.
    AwaitsNewMethod,
}
