//! The routes with which an application reads and changes its invoice, and their JSON. The doc
//! comments of the handlers, the types and their fields are text of the OpenAPI file.

use axum::response::Response;
use billing_proto::{Failure, v1};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::bodies::invalid_field;
use super::charge_bodies::{payment_id, provider, version, zero_if_unset};
use super::charge_routes::empty_answer;
use super::charge_state::ChargeState;
use super::json::{self, JsonBody};
use super::numbers;
use super::problem::Problem;
use super::services::{HttpCaller, Services};

/// Returns the routes with their descriptions.
pub fn all() -> OpenApiRouter<Services> {
    OpenApiRouter::new()
        .routes(routes!(submit_own_invoice))
        .routes(routes!(get_own_invoice))
        .routes(routes!(cancel_own_invoice))
        .routes(routes!(retry_own_invoice))
        .routes(routes!(record_own_transfer))
        .routes(routes!(record_own_credit_note))
}

/// An invoice that you will charge when it is due.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SubmitOwnInvoiceRequest {
    /// As in `begin`.
    #[schema(min_length = 1, max_length = 128, example = "sub-7/2027-02")]
    invoice_id: String,
    /// As in `begin`.
    #[schema(minimum = 0, example = 4_900)]
    total_minor: i64,
    /// As in `begin`.
    #[schema(min_length = 3, max_length = 3, example = "EUR")]
    currency: String,
    /// As in `begin`.
    #[schema(min_length = 1, max_length = 128, example = "cus_42")]
    customer_id: String,
    /// As in `begin`.
    #[schema(minimum = 0)]
    version: Option<i64>,
    /// No attempt begins before this time, in Unix milliseconds. Only a higher `version` than that of
    /// the last such time may name another one. Default: the recorded time, or else at once.
    #[schema(minimum = 1)]
    #[serde(default, deserialize_with = "numbers::milliseconds")]
    due_at_unix_ms: Option<i64>,
    /// As in `begin`. `get-due-invoices` returns the invoice for this name.
    #[schema(min_length = 1, max_length = 64, example = "mollie")]
    provider: Option<String>,
}

/// Names the invoice that you want to read.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct GetOwnInvoiceRequest {
    /// As in `begin`.
    #[schema(min_length = 1, max_length = 128, example = "inv-7")]
    invoice_id: String,
}

/// Names the invoice that you cancel.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct CancelOwnInvoiceRequest {
    /// As in `begin`.
    #[schema(min_length = 1, max_length = 128, example = "inv-7")]
    invoice_id: String,
    /// Why, for people. The audit log keeps it, so send no personal data.
    reason: Option<String>,
}

/// Names the invoice that you retry.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RetryOwnInvoiceRequest {
    /// As in `begin`.
    #[schema(min_length = 1, max_length = 128, example = "inv-7")]
    invoice_id: String,
    /// Names the cause, such as the id of the customer's new card. Each id counts once, so a late
    /// repeat starts no second round. An invoice takes 64.
    #[schema(value_type = String, example = "card_2")]
    retry_id: Value,
    /// Makes this amount due on a paid invoice, such as a late fee. It must be the whole open sum, and
    /// only a higher total may have caused it. Null is refused.
    #[schema(minimum = 1, nullable = false)]
    #[serde(default, deserialize_with = "numbers::stated")]
    amount_minor: Option<i64>,
}

/// A transfer or a credit note.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RecordOwnEntryRequest {
    /// As in `begin`.
    #[schema(min_length = 1, max_length = 128, example = "inv-7")]
    invoice_id: String,
    /// The bank's unique reference, or the credit note's number. A repeat with it changes nothing.
    #[schema(value_type = String, example = "bank-4711")]
    id: Value,
    /// In the currency's minor unit, such as cents.
    #[schema(value_type = i64, minimum = 1, example = 2_000)]
    #[serde(deserialize_with = "numbers::whole")]
    amount_minor: Option<i64>,
    /// The ISO 4217 code. It must be that of the invoice.
    #[schema(min_length = 3, max_length = 3, example = "EUR")]
    currency: String,
    /// Its date, in Unix milliseconds. Default: now.
    #[schema(minimum = 1)]
    #[serde(default, deserialize_with = "numbers::milliseconds")]
    at_unix_ms: Option<i64>,
}

/// An invoice that your application charges itself. All amounts are in the currency's minor unit.
#[derive(Serialize, ToSchema)]
struct OwnInvoice {
    invoice_id: String,
    /// What `begin` would answer now. It is never a permission.
    state: ChargeState,
    /// The recorded total. 0, with an empty currency and customer: no call has stated it yet.
    total_minor: i64,
    currency: String,
    customer_id: String,
    /// The highest version so far, or null. Another customer or currency may not count yet.
    #[schema(required)]
    version: Option<u64>,
    /// The sum of the credit notes.
    credited_minor: i64,
    /// Payments and transfers, less what a bank has returned.
    paid_minor: i64,
    /// What you have given back.
    refunded_minor: i64,
    /// What a bank has taken back.
    returned_minor: i64,
    /// What remains to be charged.
    due_minor: i64,
    /// billingd lists the invoice for a person.
    needs_person: bool,
    /// What the customer has paid too much. It is 0 during any question, open dispute or running
    /// payment, and for an excess of recorded transfers alone. billingd does not make a refund happen
    /// only once: the sum stays until you report the refund.
    to_refund_minor: i64,
}

/// States or corrects an invoice by the rules of `begin`, and charges nothing.
///
/// Needs the role `charger`. A lower `version` changes nothing. Safe to repeat: a repeat lifts no wait
/// and no deferral.
#[utoipa::path(post, path = "/v1/charges/submit-own-invoice", request_body = SubmitOwnInvoiceRequest, responses(
    (status = 200, description = "The invoice, as it is now.", body = OwnInvoice),
    (status = 409, description = "The cluster has refused, for example because its memory is full.", body = Problem, content_type = "application/problem+json"),
))]
async fn submit_own_invoice(
    caller: HttpCaller,
    JsonBody(body): JsonBody<SubmitOwnInvoiceRequest>,
) -> Result<Response, Problem> {
    let request = v1::SubmitOwnInvoiceRequest {
        invoice_id: body.invoice_id,
        total_minor: Some(body.total_minor),
        currency: body.currency,
        customer_id: body.customer_id,
        version: version(body.version)?,
        due_at_unix_ms: zero_if_unset("due_at_unix_ms", body.due_at_unix_ms)?,
        provider: provider(body.provider)?,
    };
    let mut invoices = caller.own_invoices();
    let call = invoices.submit_own_invoice(caller.request(request));
    answer(caller.response(call).await)
}

/// Reads an invoice that you charge yourself.
///
/// Needs the role `reader`. The answer includes every change that was confirmed before the request.
#[utoipa::path(post, path = "/v1/charges/get-own-invoice", request_body = GetOwnInvoiceRequest, responses(
    (status = 200, description = "The invoice, as it is now.", body = OwnInvoice),
    (status = 409, description = "The cluster has refused, for example for an unknown or a paid invoice.", body = Problem, content_type = "application/problem+json"),
))]
async fn get_own_invoice(
    caller: HttpCaller,
    JsonBody(body): JsonBody<GetOwnInvoiceRequest>,
) -> Result<Response, Problem> {
    let request = v1::GetOwnInvoiceRequest {
        invoice_id: body.invoice_id,
    };
    let mut invoices = caller.own_invoices();
    let call = invoices.get_own_invoice(caller.request(request));
    answer(caller.response(call).await.map_err(Failure::of_read))
}

/// Cancels the unpaid rest, also before the first `begin`.
///
/// Needs the role `charger`. During a charge, the cancellation counts when that ends, and a person
/// is asked to refund a payment. Safe to repeat.
#[utoipa::path(post, path = "/v1/charges/cancel-own-invoice", request_body = CancelOwnInvoiceRequest, responses(
    (status = 200, description = "The invoice, as it is now.", body = OwnInvoice),
    (status = 409, description = "The cluster has refused, for example for an unknown or a paid invoice.", body = Problem, content_type = "application/problem+json"),
))]
async fn cancel_own_invoice(
    caller: HttpCaller,
    JsonBody(body): JsonBody<CancelOwnInvoiceRequest>,
) -> Result<Response, Problem> {
    let request = v1::CancelOwnInvoiceRequest {
        invoice_id: body.invoice_id,
        reason: body.reason.unwrap_or_default(),
    };
    let mut invoices = caller.own_invoices();
    let call = invoices.cancel_own_invoice(caller.request(request));
    answer(caller.response(call).await)
}

/// Allows new attempts after a final decline or a return.
///
/// Needs the role `charger`. Also ends the wait after another decline. Changes nothing in any other
/// state, or while the look-ups are in question. Safe to repeat.
#[utoipa::path(post, path = "/v1/charges/retry-own-invoice", request_body = RetryOwnInvoiceRequest, responses(
    (status = 200, description = "The invoice, as it is now.", body = OwnInvoice),
    (status = 409, description = "The cluster has refused, for example for an unknown or a paid invoice.", body = Problem, content_type = "application/problem+json"),
))]
async fn retry_own_invoice(
    caller: HttpCaller,
    JsonBody(body): JsonBody<RetryOwnInvoiceRequest>,
) -> Result<Response, Problem> {
    let invoice_id = body.invoice_id;
    let retry_id = payment_id(Some(body.retry_id));
    let mut invoices = caller.own_invoices();
    let Some(amount_minor) = body.amount_minor else {
        let request = v1::RetryOwnInvoiceRequest {
            invoice_id,
            retry_id,
        };
        let call = invoices.retry_own_invoice(caller.request(request));
        return answer(caller.response(call).await);
    };
    let request = v1::RetryOwnInvoiceWithAmountRequest {
        invoice_id,
        retry_id,
        amount_minor,
    };
    let call = invoices.retry_own_invoice_with_amount(caller.request(request));
    answer(caller.response(call).await)
}

/// Records money that the customer has paid another way.
///
/// Needs the role `charger`. It may come before the first `begin`. Safe to repeat.
#[utoipa::path(post, path = "/v1/charges/record-own-transfer", request_body = RecordOwnEntryRequest, responses(
    (status = 200, description = "The invoice, as it is now.", body = OwnInvoice),
    (status = 409, description = "The cluster has refused, for example for an unknown or a paid invoice.", body = Problem, content_type = "application/problem+json"),
))]
async fn record_own_transfer(
    caller: HttpCaller,
    JsonBody(body): JsonBody<RecordOwnEntryRequest>,
) -> Result<Response, Problem> {
    let request = v1::RecordOwnTransferRequest {
        invoice_id: body.invoice_id,
        id: payment_id(Some(body.id)),
        amount_minor: body
            .amount_minor
            .ok_or_else(|| invalid_field("amount_minor"))?,
        currency: body.currency,
        at_unix_ms: zero_if_unset("at_unix_ms", body.at_unix_ms)?,
    };
    let mut invoices = caller.own_invoices();
    let call = invoices.record_own_transfer(caller.request(request));
    answer(caller.response(call).await)
}

/// Lowers what the customer owes, by at most the unpaid rest and your goodwill refunds.
///
/// Needs the role `charger`. The total stays. Safe to repeat.
#[utoipa::path(post, path = "/v1/charges/record-own-credit-note", request_body = RecordOwnEntryRequest, responses(
    (status = 200, description = "The invoice, as it is now.", body = OwnInvoice),
    (status = 409, description = "The cluster has refused, for example for an unknown or a paid invoice.", body = Problem, content_type = "application/problem+json"),
))]
async fn record_own_credit_note(
    caller: HttpCaller,
    JsonBody(body): JsonBody<RecordOwnEntryRequest>,
) -> Result<Response, Problem> {
    let request = v1::RecordOwnCreditNoteRequest {
        invoice_id: body.invoice_id,
        id: payment_id(Some(body.id)),
        amount_minor: body
            .amount_minor
            .ok_or_else(|| invalid_field("amount_minor"))?,
        currency: body.currency,
        at_unix_ms: zero_if_unset("at_unix_ms", body.at_unix_ms)?,
    };
    let mut invoices = caller.own_invoices();
    let call = invoices.record_own_credit_note(caller.request(request));
    answer(caller.response(call).await)
}

fn answer(result: Result<v1::OwnInvoice, Failure>) -> Result<Response, Problem> {
    let invoice = result.map_err(Problem::of_charge)?;
    Ok(json::response(&OwnInvoice {
        invoice_id: invoice.invoice_id,
        state: invoice.state.ok_or_else(empty_answer)?.into(),
        total_minor: invoice.total_minor,
        currency: invoice.currency,
        customer_id: invoice.customer_id,
        version: invoice.version,
        credited_minor: invoice.credited_minor,
        paid_minor: invoice.paid_minor,
        refunded_minor: invoice.refunded_minor,
        returned_minor: invoice.returned_minor,
        due_minor: invoice.due_minor,
        needs_person: invoice.needs_person,
        to_refund_minor: invoice.to_refund_minor,
    }))
}
