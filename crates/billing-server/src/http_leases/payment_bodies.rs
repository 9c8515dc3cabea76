//! The JSON of news, of a look-up's answer and of a permission that is given back, and its
//! translation to gRPC messages. The doc comments of the types and their fields are text of the
//! OpenAPI file.

use billing_proto::v1::answer_look_up_request::{self, NoPayment};
use billing_proto::v1::report_payment_request::{self, MoneyBack, Succeeded};
use billing_proto::v1::{self, finish_request};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::bodies::invalid_field;
use super::charge_bodies::{payment_id, request_id, text, wait_ms, zero_if_unset};
use super::charge_state::ChargeState;
use super::numbers;
use super::problem::Problem;

/// News about a payment. Fields of another status are ignored.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReportPaymentRequest {
    /// The invoice that the payment is for.
    #[schema(min_length = 1, max_length = 128, example = "inv-7")]
    invoice_id: String,
    /// The provider's id of the payment.
    #[schema(value_type = String, example = "pay_1")]
    payment_id: Value,
    /// The reference or the key of its permission, if the provider shows one.
    reference: Option<String>,
    /// When the payment got this status by the provider's clock, in Unix milliseconds. It tells late
    /// news from a debit that is presented again. Without it, billingd may have to ask a person.
    #[schema(minimum = 1)]
    #[serde(default, deserialize_with = "numbers::milliseconds")]
    at_unix_ms: Option<i64>,
    #[schema(inline)]
    day: Option<Day>,
    #[schema(inline)]
    status: Status,
    /// With `succeeded`: the amount that the provider took, by default that of the permission.
    /// Required with `returned` and `refunded`: the amount that has gone back.
    #[schema(minimum = 1)]
    #[serde(default, deserialize_with = "numbers::whole")]
    amount_minor: Option<i64>,
    /// With `succeeded` and `pending`: an ISO 4217 code. Default: the currency of the invoice.
    currency: Option<String>,
    /// With `pending`: the time until the payment's expected end.
    #[serde(default, deserialize_with = "numbers::any")]
    expected_in_ms: Option<f64>,
    /// With `failed`: the provider's code, such as `insufficient_funds`.
    #[schema(value_type = Option<String>)]
    code: Option<Value>,
    /// With `failed`: the wait before the next attempt. Default: a day.
    #[serde(default, deserialize_with = "numbers::any")]
    retry_in_ms: Option<f64>,
    /// With `failed`: no further attempt follows, and the invoice needs a person.
    never: Option<bool>,
    /// Required with `returned`, `refunded` and `reversed`: the provider's id of the return or the
    /// refund.
    #[schema(value_type = Option<String>)]
    id: Option<Value>,
    #[schema(inline)]
    purpose: Option<Purpose>,
}

/// With `refunded`: what the refund was for. `goodwill`: you give all of it up. `overpayment`: it
/// returns money that is too much. Without it, billingd may have to ask a person.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Purpose {
    Goodwill,
    Overpayment,
}

/// Set it if the provider shows only a day. Other news of that day may then be earlier or later.
/// `at_unix_ms` must lie in the day.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Day {
    /// The first millisecond of the day in the provider's time zone, in Unix milliseconds.
    #[schema(value_type = i64, required = true)]
    #[serde(deserialize_with = "numbers::milliseconds")]
    first_unix_ms: Option<i64>,
    /// Its last millisecond.
    #[schema(value_type = i64, required = true)]
    #[serde(deserialize_with = "numbers::milliseconds")]
    last_unix_ms: Option<i64>,
}

/// `failed`: for good. While the provider may retry the payment, it is `pending`. `returned`: the
/// bank has taken money back, which is owed again. `refunded`: you have given money back, which
/// only a person makes due again. `reversed`: a return or a refund is undone, because the dispute is won or the
/// refund has failed. Give it and what it reverses their dates, or a person is asked.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Status {
    Succeeded,
    Pending,
    Failed,
    Returned,
    Refunded,
    Reversed,
}

/// What the provider shows: all that it has for the invoice, or one status for the key. Of several
/// payments with the key, name one that has succeeded or is pending.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AnswerLookUpRequest {
    /// The `key` of the state that has asked for the look-up.
    key: String,
    /// The `look_up_ticket` of that state.
    ticket: String,
    #[schema(inline)]
    answer: Answer,
    /// The provider's id of the payment. Only `charged` may lack it, and `no_payment` must.
    #[schema(value_type = Option<String>)]
    payment_id: Option<Value>,
    /// With `charged`: the amount that the provider took, by default that of the permission.
    /// Required with `returned` and `refunded`: the amount that has gone back.
    #[schema(minimum = 1)]
    #[serde(default, deserialize_with = "numbers::whole")]
    amount_minor: Option<i64>,
    /// With `charged` and `pending`: an ISO 4217 code. Default: the currency of the invoice.
    currency: Option<String>,
    /// With `pending`: the time until the payment's expected end.
    #[serde(default, deserialize_with = "numbers::any")]
    expected_in_ms: Option<f64>,
    /// With `failed`: the provider's code, such as `insufficient_funds`.
    #[schema(value_type = Option<String>)]
    code: Option<Value>,
    /// With `failed`: the wait before the next attempt. Default: a day.
    #[serde(default, deserialize_with = "numbers::any")]
    retry_in_ms: Option<f64>,
    /// With `failed`: no further attempt follows, and the invoice needs a person.
    never: Option<bool>,
    /// Required with `returned` and `refunded`: the provider's id of the return or the refund.
    #[schema(value_type = Option<String>)]
    id: Option<Value>,
    /// Required with `all`: each payment, return, refund and reversal of the invoice, in any order.
    #[schema(max_items = 200)]
    found: Option<Vec<Found>>,
}

/// A payment, a return, a refund or a reversal, with the fields of `report-payment`. A payment
/// without one of the invoice's references is a question, unless it states the invoice's customer,
/// its currency and the amount due.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Found {
    /// The provider's id of the payment.
    #[schema(value_type = String, example = "pay_1")]
    payment_id: Value,
    /// The reference or the key that the provider shows with the payment.
    reference: Option<String>,
    /// When it got this status by the provider's clock, in Unix milliseconds.
    #[schema(minimum = 1)]
    #[serde(default, deserialize_with = "numbers::milliseconds")]
    at_unix_ms: Option<i64>,
    /// Your id of the customer who has paid, as in `begin`.
    customer_id: Option<String>,
    #[schema(inline)]
    status: Status,
    /// With `succeeded`: the amount that the provider took. Required with `returned` and
    /// `refunded`: the amount that has gone back.
    #[schema(minimum = 1)]
    #[serde(default, deserialize_with = "numbers::whole")]
    amount_minor: Option<i64>,
    /// With `succeeded` and `pending`: an ISO 4217 code.
    currency: Option<String>,
    /// With `pending`: the time until the payment's expected end.
    #[serde(default, deserialize_with = "numbers::any")]
    expected_in_ms: Option<f64>,
    /// With `failed`: the provider's code, such as `insufficient_funds`.
    #[schema(value_type = Option<String>)]
    code: Option<Value>,
    /// With `failed`: the wait before the next attempt. Default: a day.
    #[serde(default, deserialize_with = "numbers::any")]
    retry_in_ms: Option<f64>,
    /// With `failed`: no further attempt follows, and the invoice needs a person.
    never: Option<bool>,
    /// Required with `returned`, `refunded` and `reversed`: the provider's id of the return or the
    /// refund.
    #[schema(value_type = Option<String>)]
    id: Option<Value>,
    #[schema(inline)]
    purpose: Option<Purpose>,
}

/// `failed`: the provider shows only a payment that has failed. Unless that is the pending one, it
/// counts as `no_payment`. `no_payment`: the provider has answered, and shows no payment.
/// `returned`, `refunded`: the payment has succeeded, and money has gone back. `all`: `found` has all
/// that the provider shows for the invoice.
#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Answer {
    Charged,
    Pending,
    Failed,
    NoPayment,
    Returned,
    Refunded,
    All,
}

/// The news or the answer is taken.
#[derive(Serialize, ToSchema)]
pub struct ChargeStateResponse {
    /// What `begin` would answer now. It is never a permission.
    pub state: ChargeState,
}

/// Names a `begin`. Never name one whose permission you have used.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GiveBackRequest {
    /// As in the `begin`.
    #[schema(min_length = 1, max_length = 128, example = "inv-7")]
    invoice_id: String,
    /// As in the `begin`.
    #[schema(
        pattern = "^[0-9a-fA-F]{8}-[0-9a-fA-F]{4}-4[0-9a-fA-F]{3}-[89abAB][0-9a-fA-F]{3}-[0-9a-fA-F]{12}$"
    )]
    request_id: String,
}

/// The request has no permission any more.
#[derive(Serialize, ToSchema)]
pub struct GiveBackResponse {
    /// What `begin` would answer now. Null: the request had no permission to give back.
    #[schema(required)]
    pub state: Option<ChargeState>,
}

/// Returns an id that the ledger cannot derive.
fn required_id(field: &str, value: Option<Value>) -> Result<String, Problem> {
    let id = payment_id(value);
    if id.trim().is_empty() {
        return Err(Problem::invalid(format!(
            "{field} must be the provider's id"
        )));
    }
    Ok(id)
}

fn money_back(id: Option<Value>, amount_minor: Option<i64>) -> Result<MoneyBack, Problem> {
    let back = MoneyBack {
        id: required_id("id", id)?,
        amount_minor: amount_minor.ok_or_else(|| invalid_field("amount_minor"))?,
    };
    Ok(back)
}

impl From<Day> for report_payment_request::Day {
    fn from(day: Day) -> Self {
        Self {
            first_unix_ms: day.first_unix_ms.unwrap_or_default(),
            last_unix_ms: day.last_unix_ms.unwrap_or_default(),
        }
    }
}

impl TryFrom<ReportPaymentRequest> for v1::ReportPaymentRequest {
    type Error = Problem;

    fn try_from(request: ReportPaymentRequest) -> Result<Self, Problem> {
        let status = match request.status {
            Status::Succeeded => {
                let succeeded = Succeeded {
                    amount_minor: request.amount_minor,
                    currency: request.currency.unwrap_or_default(),
                };
                report_payment_request::Status::Succeeded(succeeded)
            }
            Status::Pending => {
                let pending = report_payment_request::Pending {
                    expected_in_ms: wait_ms(request.expected_in_ms),
                    currency: request.currency.unwrap_or_default(),
                };
                report_payment_request::Status::Pending(pending)
            }
            Status::Failed => {
                let failed = report_payment_request::Failed {
                    code: text(request.code),
                    retry_in_ms: wait_ms(request.retry_in_ms),
                    never: request.never.unwrap_or(false),
                };
                report_payment_request::Status::Failed(failed)
            }
            Status::Returned => {
                let back = money_back(request.id, request.amount_minor)?;
                report_payment_request::Status::Returned(back)
            }
            Status::Refunded => {
                let back = money_back(request.id, request.amount_minor)?;
                report_payment_request::Status::Refunded(back)
            }
            Status::Reversed => {
                let reversed = report_payment_request::Reversed {
                    id: required_id("id", request.id)?,
                };
                report_payment_request::Status::Reversed(reversed)
            }
        };
        let purpose = match (request.status, request.purpose) {
            (Status::Refunded, Some(Purpose::Goodwill)) => v1::RefundPurpose::Goodwill,
            (Status::Refunded, Some(Purpose::Overpayment)) => v1::RefundPurpose::Overpayment,
            _ => v1::RefundPurpose::Unspecified,
        };
        let news = v1::ReportPaymentRequest {
            purpose: purpose.into(),
            invoice_id: request.invoice_id,
            payment_id: required_id("payment_id", Some(request.payment_id))?,
            reference: request.reference.unwrap_or_default(),
            at_unix_ms: zero_if_unset("at_unix_ms", request.at_unix_ms)?,
            day: request.day.map(Into::into),
            status: Some(status),
            ..Default::default()
        };
        Ok(news)
    }
}

impl TryFrom<Found> for answer_look_up_request::Found {
    type Error = Problem;

    fn try_from(found: Found) -> Result<Self, Problem> {
        let news = v1::ReportPaymentRequest::try_from(ReportPaymentRequest {
            invoice_id: String::new(),
            payment_id: found.payment_id,
            reference: found.reference,
            at_unix_ms: found.at_unix_ms,
            day: None,
            status: found.status,
            amount_minor: found.amount_minor,
            currency: found.currency,
            expected_in_ms: found.expected_in_ms,
            code: found.code,
            retry_in_ms: found.retry_in_ms,
            never: found.never,
            id: found.id,
            purpose: found.purpose,
        })?;
        Ok(Self {
            payment_id: news.payment_id,
            reference: news.reference,
            at_unix_ms: news.at_unix_ms,
            customer_id: found.customer_id.unwrap_or_default(),
            status: news.status.map(Into::into),
            purpose: news.purpose,
        })
    }
}

impl TryFrom<AnswerLookUpRequest> for v1::AnswerLookUpRequest {
    type Error = Problem;

    fn try_from(request: AnswerLookUpRequest) -> Result<Self, Problem> {
        let answer = match request.answer {
            Answer::All => {
                let found = request.found.ok_or_else(|| invalid_field("found"))?;
                let found: Result<_, _> = found.into_iter().map(TryInto::try_into).collect();
                answer_look_up_request::Answer::All(answer_look_up_request::All { found: found? })
            }
            _ if request.found.is_some() => {
                return Err(Problem::invalid("only the answer all has found"));
            }
            Answer::Charged => {
                let charged = finish_request::Charged {
                    payment_id: payment_id(request.payment_id),
                    amount_minor: request.amount_minor,
                    currency: request.currency.unwrap_or_default(),
                };
                answer_look_up_request::Answer::Charged(charged)
            }
            Answer::Pending => {
                let pending = finish_request::Pending {
                    payment_id: required_id("payment_id", request.payment_id)?,
                    expected_in_ms: wait_ms(request.expected_in_ms),
                    currency: request.currency.unwrap_or_default(),
                };
                answer_look_up_request::Answer::Pending(pending)
            }
            Answer::Failed => {
                answer_look_up_request::Answer::Failed(answer_look_up_request::Failed {
                    // Without an id, the caller may mean that its look-up has failed.
                    payment_id: required_id("payment_id", request.payment_id)?,
                    code: text(request.code),
                    retry_in_ms: wait_ms(request.retry_in_ms),
                    never: request.never.unwrap_or(false),
                })
            }
            Answer::Returned | Answer::Refunded => {
                let back = money_back(request.id, request.amount_minor)?;
                let found = answer_look_up_request::MoneyBack {
                    payment_id: required_id("payment_id", request.payment_id)?,
                    id: back.id,
                    amount_minor: back.amount_minor,
                };
                if matches!(request.answer, Answer::Returned) {
                    answer_look_up_request::Answer::Returned(found)
                } else {
                    answer_look_up_request::Answer::Refunded(found)
                }
            }
            Answer::NoPayment if request.payment_id.is_some() => {
                let why = "no_payment has no payment_id: answer charged, pending or failed";
                return Err(Problem::invalid(why));
            }
            Answer::NoPayment => answer_look_up_request::Answer::NoPayment(NoPayment::default()),
        };
        let found = v1::AnswerLookUpRequest {
            key: request.key,
            ticket: request.ticket,
            answer: Some(answer),
        };
        Ok(found)
    }
}

impl TryFrom<GiveBackRequest> for v1::GiveBackRequest {
    type Error = Problem;

    fn try_from(request: GiveBackRequest) -> Result<Self, Problem> {
        let back = v1::GiveBackRequest {
            invoice_id: request.invoice_id,
            request_id: request_id(&request.request_id)?,
        };
        Ok(back)
    }
}
