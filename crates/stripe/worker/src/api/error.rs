//! Why a call did not succeed, and what its caller does next.

use std::fmt;

use billing_client::{Failure, Rejection, v1};
use billing_explain::facts::InvoiceFacts;
use billing_explain::text::id_argument;
use billing_gate::ProviderError;
use billing_types::{InvoiceId, OutOfBounds};

/// The kind of an [`ApiError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    InvalidRequest,
    /// The customer is unknown, or has no payment method to charge.
    NoPaymentMethod,
    /// The provider has rejected the request, and asked no bank.
    PaymentRejected,
    /// The customer's bank has declined.
    Declined,
    NotFound,
    /// The invoice has another amount, currency or customer.
    InvoiceDiffers,
    /// The call asks for an exact amount, and another amount is due or the debt is not stated.
    AmountNotDue,
    AlreadyPaid,
    Cancelled,
    InReview,
    NotDue,
    /// A payment of the invoice was disputed or struck, so only an operator starts another charge.
    /// Or a job's payment was refunded in full.
    PaymentReturned,
    /// A bank debit or another payment is running.
    PaymentProcessing,
    /// The invoice comes from a database table, and this call would not see its row.
    InvoiceFromTable,
    /// The invoice belongs to another provider account, or to the other of test and live mode.
    OtherAccount,
    TooManyAttempts,
    /// The ledger has refused this transfer or credit note.
    EntryRefused,
    /// The audit log no longer has the record that a cursor names, as after a restore.
    CursorGone,
    /// Money may have moved. Repeat the call.
    Unresolved,
    /// The cluster, the provider or the worker cannot do it now. Repeat the call.
    Unavailable,
    /// The invoice's application charges it with `Begin` and `Finish`, so no worker does.
    OwnCharge,
}

/// What to do after a refusal. `detail` ends with the same in words. A later release may add steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[cfg_attr(feature = "program", derive(utoipa::ToSchema), schema(as = NextStep))]
#[serde(rename_all = "snake_case")]
pub enum CallerAdvice {
    RepeatCall,
    CallLater,
    CallOtherWorker,
    FixRequest,
    UseOtherMethod,
    PayNow,
    CheckAmount,
    CorrectDebt,
    StateDebt,
    ConfirmUnknownId,
    LeaveToTable,
    AskOperator,
    StopCollecting,
    RestartEvents,
}

/// The advice in words. No advice may lead a caller to use a second invoice id for one debt.
///
/// If a declined 80 came back as 85 under a second id, the schedule would still charge the first,
/// and the customer would pay 165.
impl fmt::Display for CallerAdvice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::RepeatCall => "Repeat this call",
            Self::CallLater => "Repeat this call later, and collect nothing another way meanwhile",
            Self::CallOtherWorker => "Call a worker with the invoice's account, mode and source",
            Self::FixRequest => "Correct the request, and send it again",
            Self::UseOtherMethod => "Charge the same id with another payment method, or use pay-now",
            Self::PayNow => {
                "The customer must authenticate: ask them to your payment form, and get its \
                 client_secret from POST /v1/invoices/{id}/pay-now"
            }
            Self::CheckAmount => {
                "Keep the id, and compare this debt with the whole invoice in your books. If they \
                 agree, ask for the amount that is due. Otherwise send the whole invoice to PUT \
                 /v1/invoices/{id} with this revision as replaces_revision, and repeat this call"
            }
            Self::CorrectDebt => {
                "Keep the id, and compare this debt with your books. If it is right, call with these \
                 values. If it has changed, send today's debt to PUT /v1/invoices/{id} with this \
                 revision as replaces_revision, and then charge it. If nothing is owed, cancel it"
            }
            Self::StateDebt => {
                "If the id is right, state its debt with PUT /v1/invoices/{id}, and repeat this call"
            }
            Self::ConfirmUnknownId => {
                "If the id is right and must never be charged, repeat with ?even_if_unknown=true"
            }
            Self::LeaveToTable => "Leave it to the table's worker, and make changes in the row",
            Self::AskOperator => "Ask an operator, and collect nothing another way meanwhile",
            Self::StopCollecting => "Do not collect this debt, under any id",
            Self::RestartEvents => "Read your open invoices, and start without a cursor",
        })
    }
}

impl Reason {
    /// The advice for this reason, unless the error has a better one.
    fn usual_advice(self) -> CallerAdvice {
        match self {
            Self::InvalidRequest | Self::NoPaymentMethod | Self::PaymentRejected => {
                CallerAdvice::FixRequest
            }
            Self::Declined => CallerAdvice::UseOtherMethod,
            Self::NotFound => CallerAdvice::StateDebt,
            Self::InvoiceDiffers => CallerAdvice::CorrectDebt,
            Self::AmountNotDue => CallerAdvice::CheckAmount,
            Self::AlreadyPaid | Self::Cancelled => CallerAdvice::StopCollecting,
            Self::InReview
            | Self::PaymentReturned
            | Self::TooManyAttempts
            | Self::EntryRefused
            | Self::OwnCharge => CallerAdvice::AskOperator,
            Self::NotDue | Self::PaymentProcessing => CallerAdvice::CallLater,
            Self::InvoiceFromTable => CallerAdvice::LeaveToTable,
            Self::OtherAccount => CallerAdvice::CallOtherWorker,
            Self::CursorGone => CallerAdvice::RestartEvents,
            Self::Unresolved | Self::Unavailable => CallerAdvice::RepeatCall,
        }
    }
}

/// A call that has not succeeded.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{detail}")]
pub struct ApiError {
    pub reason: Reason,
    /// The facts, for people.
    pub detail: String,
    pub next_step: CallerAdvice,
    /// With [`Reason::Declined`] and [`Reason::PaymentRejected`]: the provider's code.
    pub decline_code: Option<String>,
    /// With [`Reason::Declined`]: the wait until a call asks the bank again. `None`: no call does.
    /// With [`Reason::NotDue`] after an undo or a correction: the wait until a call charges.
    pub retry_in_ms: Option<u64>,
    /// With [`Reason::Declined`]: the decline is that of an earlier or concurrent call.
    pub replayed: bool,
    /// The provider's own description of its refusal, if this worker has received it.
    pub provider: Option<Box<ProviderError>>,
    /// The invoice as the call has last read it.
    pub invoice: Option<Box<v1::InvoiceBalance>>,
}

impl ApiError {
    /// Returns an error with the usual advice for its reason.
    pub fn new(reason: Reason, detail: impl Into<String>) -> ApiError {
        ApiError {
            reason,
            detail: detail.into(),
            next_step: reason.usual_advice(),
            decline_code: None,
            retry_in_ms: None,
            replayed: false,
            provider: None,
            invoice: None,
        }
    }

    /// Replaces the advice.
    #[must_use]
    pub(super) fn advise(self, next_step: CallerAdvice) -> ApiError {
        ApiError { next_step, ..self }
    }

    /// Attaches the invoice, if the ledger knows its id.
    #[must_use]
    pub(super) fn about(self, invoice: &InvoiceFacts) -> ApiError {
        let message = invoice.message();
        ApiError {
            invoice: message.invoice.is_some().then(|| Box::new(message.clone())),
            ..self
        }
    }

    /// The error of a call that ends before it knows whether money has moved.
    pub(super) fn unresolved() -> ApiError {
        ApiError::new(Reason::Unresolved, "the outcome is not known yet")
    }
}

impl From<OutOfBounds> for ApiError {
    fn from(out: OutOfBounds) -> ApiError {
        ApiError::new(Reason::InvalidRequest, out.to_string())
    }
}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> ApiError {
        match failure {
            Failure::Rejected(rejection) => rejection.into(),
            Failure::NotApplied(status) => {
                let why = format!("the cluster has not answered: {}", status.message());
                ApiError::new(Reason::Unavailable, why)
            }
            Failure::Unknown(_) => ApiError::unresolved(),
        }
    }
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> ApiError {
        let reason = match &rejection {
            Rejection::InvalidArgument { field, .. } if field == "source" => {
                return from_table();
            }
            Rejection::AttemptsUsedUp { .. } => {
                let why = "the invoice was declined too often";
                return ApiError::new(Reason::TooManyAttempts, why);
            }
            Rejection::InvalidArgument { .. } => Reason::InvalidRequest,
            Rejection::NotFound { .. } | Rejection::NotSubmitted { .. } => Reason::NotFound,
            Rejection::AlreadyPaid { .. } => Reason::AlreadyPaid,
            Rejection::ChargeRecorded { .. } => Reason::InReview,
            Rejection::NotDue { .. } => Reason::NotDue,
            Rejection::WrongStatus { .. } => Reason::PaymentReturned,
            Rejection::WrongTerms { .. } => Reason::OtherAccount,
            Rejection::AttemptOpen { .. } | Rejection::Closing { .. } => Reason::Unresolved,
            // Such as a pause, a restore or a full cluster. To repeat a call is always safe.
            _ => Reason::Unavailable,
        };
        ApiError::new(reason, rejection.to_string())
    }
}

/// The refusal of a call that a paid invoice does not allow.
pub(super) fn already_paid() -> ApiError {
    ApiError::new(Reason::AlreadyPaid, "the invoice is paid")
}

/// The refusal of a charge after a bank has taken a payment back, an operator has struck one, or
/// more has become due after billingd's own payment.
pub(super) fn payment_returned(id: &InvoiceId) -> ApiError {
    let why = format!(
        "a payment of the invoice was returned or struck, or more has become due since its \
         charge, so no call charges it. The customer can pay through \
         POST /v1/invoices/{{id}}/pay-now. An operator charges the same payment method again with \
         `billingctl invoice retry {}`, or the customer's default by adding --default-method. Once \
         the invoice is paid, this call gets the new payment",
        id_argument(id.as_str())
    );
    ApiError::new(Reason::PaymentReturned, why)
}

/// The refusal of a call while a payment of the invoice is running.
pub(super) fn processing() -> ApiError {
    let why = "a bank debit or transfer for the invoice is running";
    ApiError::new(Reason::PaymentProcessing, why)
}

/// The refusal of a call for an invoice that comes from a database table.
pub(super) fn from_table() -> ApiError {
    let why = "the invoice comes from a database table, and this call would not see its row";
    ApiError::new(Reason::InvoiceFromTable, why)
}
