//! The interface that each payment provider implements: it builds requests and interprets
//! responses. It sends nothing, reads no clock and knows no lease. See
//! docs/stripe/internals/providers.md.
//!
//! A *bill* is an invoice with the amount that is due. A *payer* is a customer's id at the
//! provider, with a payment method. The *profile* is the TOML table with the provider's guarantees
//! and limits.

use std::fmt;
use std::time::Duration;

use billing_types::{
    Bill, Charged, DeclineCode, Detail, IdempotencyKey, InvoiceId, MethodId, ObjectId, UnpaidCause,
};
use http::StatusCode;
use http::header::{HeaderMap, HeaderValue};

use self::ProviderCall::{Money, Safe};
use super::method_use::MethodUse;
use super::params::ChargeParams;
use crate::http::{HttpRequest, HttpResponse, path_segment};
use crate::instalment_id::whole_invoice;
use crate::pace::SEARCH;
use crate::payers::Payer;
use crate::secret::SecretKey;
use crate::transactions::{PaidBy, TransactionsAnswer, TransactionsQuery};
use crate::webhooks::WebhookFormat;

/// The code of the refusal with which a provider answers for a customer that it has deleted.
pub(crate) const CUSTOMER_DELETED: &str = "customer_deleted";

/// A payment provider. Every method is a pure function of its arguments.
pub trait Provider: Send + Sync {
    /// Returns the headers of every request. The one with the credential is marked as sensitive.
    fn headers(&self, key: &SecretKey) -> Result<HeaderMap, http::Error>;

    /// Returns the exact parameters of a charge. They depend on the arguments alone, because every
    /// gate that continues the attempt must send the same ones. `Err`: the provider can never
    /// charge this bill.
    fn params(&self, bill: &Bill, payer: &Payer) -> Result<ChargeParams, Refusal>;

    /// Returns what an operator must add to the profile before the gate may charge this bill. The
    /// gate still looks up its open attempt.
    fn missing_setting(&self, _bill: &Bill) -> Option<String> {
        None
    }

    /// Whether this text names a test method, of which the provider creates a new one for each
    /// charge. No earlier payment has used such a method.
    fn is_test_method(&self, _method: &str) -> bool {
        false
    }

    /// Builds the HTTP request of a call. None: this provider has no such call.
    fn request(&self, call: ProviderCall<'_>, context: CallContext<'_>) -> Option<HttpRequest>;

    /// Describes the error in a response, for operators. The ledger may store the text.
    fn error_text(&self, response: &HttpResponse) -> String {
        response.describe_unreadable()
    }

    /// Returns what the response says about repeating its request.
    fn hints(&self, _response: &HttpResponse) -> ResponseHints {
        ResponseHints::default()
    }

    /// Returns the parser of the provider's webhooks. None: the gate reads no webhooks of this
    /// provider.
    fn webhooks(&self) -> Option<&dyn WebhookFormat> {
        None
    }

    /// Returns what the response proves. The gate handles the statuses 401, 403 and 429 itself,
    /// because the provider did not carry out such a request.
    fn interpret(
        &self,
        call: ProviderCall<'_>,
        context: CallContext<'_>,
        response: &HttpResponse,
    ) -> ProviderAnswer;
}

/// What a provider says about a response, apart from the state of the payment.
#[derive(Clone, Debug, Default)]
pub struct ResponseHints {
    /// The provider repeated the response that it stored under the idempotency key. The payment may
    /// have changed since.
    pub replayed: bool,
    /// The same request would get the same response.
    pub should_not_retry: bool,
    /// The 429 is for an object that another request is changing. It says nothing about the rate.
    pub object_locked: bool,
    /// The provider's name for the rate limit that refused the request.
    pub rate_limit: Option<String>,
    /// The id under which the provider has logged the request.
    pub request_id: Option<String>,
    /// The provider's words about an error. They may quote personal data, so the ledger never gets
    /// them.
    pub message: Option<Detail>,
}

/// A call to the provider's API. When in doubt, make a new call a `MoneyCall`.
#[derive(Clone, Copy, Debug)]
pub enum ProviderCall<'a> {
    Money(MoneyCall<'a>),
    Safe(SafeCall<'a>),
}

/// A call that moves money or prepares that. Only `Gate::send_under_lease` takes it.
#[derive(Clone, Copy, Debug)]
pub enum MoneyCall<'a> {
    /// Creates the single-use object. That moves no money yet, but it uses the attempt's
    /// idempotency key and leaves a payment that can be confirmed.
    CreateObject,
    /// Confirms the object. Moves money at most once.
    ConfirmObject(&'a ObjectId),
    /// Charges at once. Moves money again unless the provider remembers the idempotency key.
    ChargeByKey,
}

/// A call that cannot move money, however late or often it arrives. It needs no lease.
#[derive(Clone, Copy, Debug)]
pub enum SafeCall<'a> {
    /// A harmless request that shows whether the provider is reached and accepts the credential.
    Ping,
    /// Cancels an unconfirmed object, so that it can never be charged.
    CancelObject(&'a ObjectId),
    /// Reads the state of an object or a charge.
    Retrieve(&'a ObjectId),

    /// Looks for charges made with the attempt's idempotency key.
    FindByKey,
    /// Reads one page of a customer's payments, newest first.
    ListPayments(&'a PaymentsQuery),
    /// Searches the account for at most this many payments that name one of the invoices. May lag.
    FindPayments(&'a [InvoiceId], u32),
    /// As `ListPayments`, for charges that another program has made without a single-use object.
    ListDirectCharges(&'a PaymentsQuery),
    /// As `FindPayments`, for such charges.
    FindDirectCharges(&'a [InvoiceId], u32),
    /// Reads the default payment method of the provider's customer.
    DefaultMethod(&'a str),
    /// Reads the account's charges, refunds, disputes or unpaid objects.
    ReadTransactions(&'a TransactionsQuery),
    /// Sends a GET request of an application, or of the check of a new key.
    Read(&'a ReadQuery),
}

impl ProviderCall<'_> {
    /// Returns the number of the call's operation. Calls with the same number count against the
    /// same one of the provider's rate limits.
    pub(crate) fn operation(self) -> usize {
        match self {
            Safe(SafeCall::Ping | SafeCall::ListPayments(_) | SafeCall::ReadTransactions(_)) => 0,
            Money(MoneyCall::CreateObject) => 1,
            Money(MoneyCall::ConfirmObject(_)) => 2,
            // No provider has both.
            Money(MoneyCall::ChargeByKey) | Safe(SafeCall::ListDirectCharges(_)) => 3,
            Safe(SafeCall::CancelObject(_)) => 4,
            Safe(SafeCall::Retrieve(_) | SafeCall::Read(_)) => 5,
            Safe(
                SafeCall::FindByKey | SafeCall::FindPayments(..) | SafeCall::FindDirectCharges(..),
            ) => SEARCH,
            Safe(SafeCall::DefaultMethod(_)) => 7,
        }
    }

    /// Whether this very request can move money.
    pub(crate) fn moves_money(self) -> bool {
        matches!(
            self,
            Money(MoneyCall::ConfirmObject(_) | MoneyCall::ChargeByKey)
        )
    }
}

/// A GET request to the provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadQuery {
    /// With its query, escaped as in a URL.
    pub path: String,
    /// The API version in which the reader wants the answer. None: that of the profile. Empty: the
    /// account's own version.
    pub version: Option<HeaderValue>,
}

impl ReadQuery {
    pub fn new(path: String) -> ReadQuery {
        ReadQuery {
            path,
            version: None,
        }
    }

    /// Returns the query that reads the PaymentIntent with this id.
    pub fn payment_intent(id: &str) -> ReadQuery {
        ReadQuery::new(format!("/v1/payment_intents/{}", path_segment(id)))
    }

    /// Asks for the answer in this API version. Without one, Stripe answers in the account's own
    /// version, as it does for a reader that names none.
    #[must_use]
    pub fn in_version(mut self, version: Option<HeaderValue>) -> ReadQuery {
        self.version = Some(version.unwrap_or(HeaderValue::from_static("")));
        self
    }

    /// Asks Stripe to replace the ids at these paths with their objects.
    #[must_use]
    pub fn expanding(mut self, paths: &[impl AsRef<str>]) -> ReadQuery {
        for path in paths {
            let separator = if self.path.contains('?') { '&' } else { '?' };
            self.path += &format!("{separator}expand[]={}", path_segment(path.as_ref()));
        }
        self
    }
}

/// The answer to a [`ReadQuery`]. `Debug` hides the body, which has personal data and secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct ProviderRead {
    pub status: StatusCode,
    pub body: serde_json::Value,
}

impl fmt::Debug for ProviderRead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ProviderRead({})", self.status)
    }
}

/// Selects payments of one customer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PaymentsQuery {
    /// Empty: all customers.
    pub customer: String,
    /// Unix seconds by the provider's clock.
    pub created_from: u64,
    /// The last second that counts. None: until now.
    pub created_to: Option<u64>,
    /// The last payment of the previous page.
    pub after: Option<String>,
    /// The most payments on the page.
    pub size: u32,
}

/// The charge that a call belongs to.
#[derive(Clone, Copy, Debug)]
pub struct CallContext<'a> {
    pub charge: &'a ChargeParams,
    /// None: the call belongs to no charge attempt.
    pub key: Option<&'a IdempotencyKey>,
}

impl CallContext<'_> {
    /// For calls that belong to no charge.
    pub const NO_CHARGE: CallContext<'static> = CallContext {
        charge: &ChargeParams::NONE,
        key: None,
    };
}

/// What a response proves. When in doubt, return `Unclear`: it costs one look-up, while a wrong
/// `Charged` or `Refused` costs money.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProviderAnswer {
    /// The provider is reached and accepts the credential.
    Ready,
    /// Money moved.
    Charged(Charged),
    /// More than one charge was made with one idempotency key: the provider did not honour it.
    ChargedTwice {
        first: Charged,
        others: Vec<Charged>,
    },
    /// The payment is being processed and may still succeed without another request.
    Processing(ObjectId),
    /// The object can be confirmed, and nothing succeeded on it. `refused`: why its last
    /// confirmation failed.
    Confirmable {
        object: ObjectId,
        refused: Option<Refusal>,
        /// The provider's customer, which an object keeps for good.
        customer: Option<String>,
    },
    /// The object succeeds if the customer completes a page, such as that of 3-D Secure.
    AwaitsCustomer {
        object: ObjectId,
        /// Unix seconds by the provider's clock.
        created: u64,
        customer: Option<String>,
    },
    /// The object succeeds if the customer sends a bank transfer. The provider waits for ever.
    AwaitsTransfer {
        object: ObjectId,
        /// Unix seconds by the provider's clock.
        created: u64,
        part_paid: bool,
    },
    /// The object is cancelled and can never succeed.
    Cancelled(ObjectId),
    /// The same, and a bank has declined its last charge. Only `SafeCall::Retrieve` shows that.
    CancelledAfterDecline(ObjectId, Refusal),
    /// The provider processed the request and moved no money for it.
    Refused(Refusal),

    /// A look-up found no charge that succeeded or still may.
    NothingFound,
    Payments(PaymentsPage),
    Transactions(TransactionsAnswer),
    Read(ProviderRead),
    /// None: the customer has no default payment method.
    DefaultMethod(Option<String>),
    /// The provider knows the key of this request with other parameters, and has not carried it
    /// out.
    OtherParameters,
    /// The response proves nothing. The text tells an operator why.
    Unclear(String),
}

impl ProviderAnswer {
    /// Combines the states of all charges with one idempotency key into one answer. A success wins
    /// over an undecided charge, and that wins over a decline. Several successes give
    /// `ChargedTwice`, and no charge gives `NothingFound`.
    pub(super) fn of_all_charges(
        charges: impl IntoIterator<Item = ProviderAnswer>,
    ) -> ProviderAnswer {
        let mut charged = Vec::new();
        let mut other = ProviderAnswer::NothingFound;
        for charge in charges {
            match charge {
                ProviderAnswer::Charged(success) => charged.push(success),
                undecided @ (ProviderAnswer::Processing(_) | ProviderAnswer::Unclear(_)) => {
                    other = undecided
                }
                // The first decline counts, because a list begins with the newest charge.
                refused if other == ProviderAnswer::NothingFound => other = refused,
                _ => {}
            }
        }
        match charged.pop() {
            None => other,
            Some(only) if charged.is_empty() => ProviderAnswer::Charged(only),
            Some(first) => ProviderAnswer::ChargedTwice {
                first,
                others: charged,
            },
        }
    }
}

/// Why the provider moved no money.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The provider's code.
    pub code: DeclineCode,
    /// The provider's message, for operators.
    pub message: Option<Detail>,
    /// True: the customer's bank declined. False: the provider rejected the request.
    pub by_bank: bool,
    /// The refusal's type, in terms that fit every provider.
    pub cause: UnpaidCause,
    pub retry: RetryAdvice,
    /// The card network fines an earlier retry.
    pub wait_min: Duration,
    /// Only the look-up of an object shows it.
    pub charge: Option<Box<FailedCharge>>,
    /// None: the gate or a profile's JSON API has refused.
    pub error: Option<Box<ProviderError>>,
    /// The customer's saved method that was declined, with its mandate. Only the look-up of an
    /// object shows it.
    pub method: Option<MethodId>,
}

/// The newest charge of an object, which has failed. It may be that of an earlier attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedCharge {
    pub id: String,
    /// Unix seconds by the provider's clock.
    pub created: u64,
    /// The key of the attempt that has created the object.
    pub object_key: Option<IdempotencyKey>,
    /// It was made with another payment method than the call's charge has.
    pub has_other_method: bool,
}

/// A refusal in the provider's own words.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProviderError {
    /// The number of the refused attempt.
    pub attempt: u32,
    /// The parameter that the provider has rejected.
    pub param: Option<String>,
    pub message: Option<String>,
    /// The id under which the provider has logged the request.
    pub request_id: Option<String>,
}

impl Refusal {
    /// Returns the text that the ledger stores. For a `ProviderError`, builds it from the code, the
    /// parameter and the request id. The provider's message may quote personal data, which the
    /// audit log could never forget. Any other refusal gives its own message.
    pub fn reason(&self) -> Option<Detail> {
        let Some(error) = &self.error else {
            return self.message.clone();
        };
        let rejected = error.param.as_deref().unwrap_or("the request");
        let what = if self.by_bank {
            "the bank has declined the payment".to_owned()
        } else {
            format!("the provider rejects {rejected}")
        };
        let request = error
            .request_id
            .as_ref()
            .map_or(String::new(), |id| format!(", request {id}"));
        let code = &self.code;
        bounded_detail(&format!("{what} ({code}{request})"))
    }

    /// Returns the refusal for an invoice that an operator cancelled before anything was charged.
    pub fn withdrawn() -> Refusal {
        Refusal::new("withdrawn", RetryAdvice::Stop).with_cause(UnpaidCause::Temporary)
    }

    /// Returns a refusal that wrongly takes a missing response for a decline. Only a test that
    /// breaks this rule on purpose uses it.
    pub fn silence() -> Refusal {
        Refusal::new("no_answer", RetryAdvice::TryLater)
    }

    /// Returns the refusal for an amount that exceeds the operator's `amount_max`.
    pub fn above_maximum(amount: billing_types::Money, max: u64) -> Refusal {
        let what = format!(
            "{amount} is more than amount_max in the provider's profile, which is {max} in the provider's unit"
        );
        Refusal::new("amount_too_large", RetryAdvice::Stop)
            .with_cause(UnpaidCause::AmountRefused)
            .with_message(&what)
    }

    /// Returns the refusal for an amount that the provider's unit cannot express.
    pub fn not_chargeable(why: &str) -> Refusal {
        Refusal::new("amount_not_chargeable", RetryAdvice::Stop)
            .with_cause(UnpaidCause::AmountRefused)
            .with_message(why)
    }

    /// Returns a final decline for a payment that has failed for a reason that the provider no
    /// longer shows. The account's holder may have refused the debit, so only an operator presents
    /// it again.
    pub fn without_reason() -> Refusal {
        Refusal {
            message: bounded_detail("the payment has failed, and the provider shows no reason"),
            by_bank: true,
            cause: UnpaidCause::Declined,
            ..Refusal::new("payment_failed", RetryAdvice::Stop)
        }
    }

    /// Sets the message, shortened as `bounded_detail` does.
    pub fn with_message(mut self, message: &str) -> Refusal {
        self.message = bounded_detail(message);
        self
    }

    /// Replaces the cause that follows from the advice with a more exact one.
    pub fn with_cause(mut self, cause: UnpaidCause) -> Refusal {
        self.cause = cause;
        self
    }

    /// Creates a refusal that has no message and does not come from a bank. Its cause follows from
    /// the advice.
    pub fn new(code: &str, retry: RetryAdvice) -> Refusal {
        Refusal {
            code: decline_code(code),
            message: None,
            by_bank: false,
            cause: retry.cause(),
            retry,
            charge: None,
            wait_min: Duration::ZERO,
            error: None,
            method: None,
        }
    }
}

/// Whether the charge may be tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryAdvice {
    /// Try again by the schedule in the profile.
    TryLater,
    /// A bank debit was returned for lack of funds. Only the first waits of the schedule apply.
    RepeatDebit,
    /// Do not try again. The customer or an operator has to act first.
    Stop,
    /// The provider does not know this customer or payment method. An operator has to correct the
    /// payer; the attempt does not count.
    CorrectPayer,
    /// The account cannot take this kind of method or this currency now. Other charges go on, and
    /// the attempt does not count.
    NotOffered,
    /// The merchant's account cannot charge at all. The worker pauses; the attempt does not count.
    CorrectAccount,
    /// The object was created with parameters that exclude this payment method.
    ReplaceObject,
    /// The provider rejected the request for a reason that the gate does not know. No bank was
    /// asked, so the attempt does not count.
    Unexplained,
}

impl RetryAdvice {
    /// Returns the cause of a refusal with this advice, if its codes say no more.
    ///
    /// A refusal that uses up no attempt gets a cause that needs a person, because no schedule ends
    /// its repeats.
    pub fn cause(self) -> UnpaidCause {
        match self {
            Self::TryLater => UnpaidCause::Declined,
            Self::RepeatDebit => UnpaidCause::LackOfFunds,
            Self::Stop => UnpaidCause::RequestRefused,
            Self::CorrectPayer => UnpaidCause::NoMethod,
            Self::CorrectAccount => UnpaidCause::AccountRefused,
            Self::NotOffered | Self::ReplaceObject | Self::Unexplained => UnpaidCause::Held,
        }
    }
}

/// One page of a customer's payments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PaymentsPage {
    pub payments: Vec<Payment>,
    /// Set if there is another page: the last payment of this one.
    pub more_after: Option<String>,
}

/// A payment as the provider's lists and searches show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payment {
    pub id: ObjectId,
    /// Unix seconds by the provider's clock.
    pub created: u64,
    /// The invoice in the payment's metadata, or empty.
    pub invoice: String,
    /// A different id under the second metadata key.
    pub second_invoice: Option<InvoiceId>,
    /// The id of the instalment that its metadata names, even if it was charged under another id.
    pub instalment: Option<InvoiceId>,
    pub paid_by: PaidBy,
    /// Made by a billingd cluster: this one, or another on the same account.
    pub by_billingd: bool,
    /// The requested amount, in ISO 4217's minor unit. 0: unreadable.
    pub amount_minor: u64,
    pub state: PaymentState,
    /// Its newest charge. None: it has none, or the answer does not show it.
    pub method_use: Option<MethodUse>,
}

impl Payment {
    /// Returns the invoice of which the payment is an instalment.
    pub fn whole_invoice(&self) -> Option<String> {
        whole_invoice(self.instalment.as_ref()?.as_str())
    }

    /// Whether its metadata names no invoice.
    pub fn is_unnamed(&self) -> bool {
        self.invoice.is_empty()
    }

    /// Whether one of the two metadata keys has exactly this id.
    pub fn names(&self, invoice: &InvoiceId) -> bool {
        self.invoice == invoice.as_str() || self.second_invoice.as_ref() == Some(invoice)
    }

    /// Whether it has succeeded, or may succeed without another request.
    pub fn moves_money(&self) -> bool {
        matches!(
            self.state,
            PaymentState::Charged(_) | PaymentState::Processing
        )
    }

    /// Returns each text under which the payment can concern an invoice. One may be a list of ids.
    pub fn named_ids(&self) -> impl Iterator<Item = String> + use<> {
        let first = Some(self.invoice.clone()).filter(|text| !text.is_empty());
        let second = self.second_invoice.as_ref().map(InvoiceId::to_string);
        [first, second, self.whole_invoice()].into_iter().flatten()
    }
}

/// Whether a listed payment has moved money, or still may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PaymentState {
    /// Money moved. A refund or a dispute may have taken it back since.
    Charged(Charged),
    /// It may still succeed without another request.
    Processing,
    /// It succeeds when the customer completes a page, such as that of 3-D Secure.
    AwaitsCustomer,
    /// It succeeds when a bank transfer arrives. After a part payment it is `Processing`.
    AwaitsTransfer,
    /// It succeeds when it is confirmed.
    Confirmable,
    /// It failed or was cancelled.
    Ended,
}

/// Keeps the first 200 characters, which fit the ledger's limit, replaces control characters with
/// spaces, and trims the result. None: nothing is left of it.
pub(crate) fn bounded_detail(text: &str) -> Option<Detail> {
    let text: String = text
        .chars()
        .map(|letter| if letter.is_control() { ' ' } else { letter })
        .take(200)
        .collect();
    Detail::new(text.trim()).ok()
}

/// Cleans a provider's code as `bounded_detail` does, and shortens it to the ledger's limit. An
/// empty or unusable code becomes `refused`.
pub(crate) fn decline_code(text: &str) -> DeclineCode {
    let detail = bounded_detail(text);
    let text = detail.as_ref().map_or("refused", Detail::as_str);
    // 32 characters have at most 128 bytes, which is the limit.
    let short: String = text.chars().take(32).collect();
    let code = DeclineCode::new(text).or_else(|_| DeclineCode::new(&short));
    code.unwrap_or_else(|_| {
        DeclineCode::new("refused").expect("seven letters are within the limit")
    })
}
