//! Translates orders (an application's requests to charge an invoice now) and attempts that the
//! customer confirms to and from the types of the ledger.

use std::sync::Arc;

use billing_types::limits::REPEAT_KEYS_MAX;
use billing_types::{
    AttemptNumber, Command, InvoiceId, MetadataName, MethodId, OpenCustomerAttempt, OrderView,
    OutOfBounds, PaymentDetails, Reference, ReportRepeat, RequestAmount, RequestCharge,
};

use crate::convert::{amount_from_wire, in_field, text_or_empty, value_or_none};
use crate::v1;

impl TryFrom<v1::RequestChargeRequest> for RequestCharge {
    type Error = OutOfBounds;
    fn try_from(request: v1::RequestChargeRequest) -> Result<RequestCharge, OutOfBounds> {
        let invoice = request.invoice.ok_or(OutOfBounds::new("invoice", "set"))?;
        let account = request.account.ok_or(OutOfBounds::new("account", "set"))?;
        let after_attempt = Some(request.after_attempt)
            .filter(|number| *number != 0)
            .map(|number| AttemptNumber::new(number.into()));
        Ok(RequestCharge {
            submit: invoice.try_into()?,
            account: (&account).try_into()?,
            method: MethodId::new(&request.payment_method)?,
            is_default: request.is_default,
            caller_retries: request.caller_retries,
            details: value_or_none(&request.details, PaymentDetails::new)?,
            after_attempt: after_attempt.transpose()?,
        })
    }
}

/// Uses the older `RequestCharge` if that holds all fields of the request, and otherwise
/// `RequestAmount` or `RequestLowerAmount`.
impl TryFrom<v1::RequestChargeRequest> for Command {
    type Error = OutOfBounds;
    fn try_from(request: v1::RequestChargeRequest) -> Result<Command, OutOfBounds> {
        let only = request.only_amount_minor;
        let field = "only_amount_minor";
        let lowers_debt = request.lowers_debt;
        let request = RequestCharge::try_from(request)?;
        if lowers_debt && only != request.submit.amount.get().cast_signed() {
            return Err(OutOfBounds::new(
                field,
                "the invoice's amount with lowers_debt",
            ));
        }
        if only == 0 {
            return Ok(Command::RequestCharge(Box::new(request)));
        }
        if !request.caller_retries {
            return Err(OutOfBounds::new(field, "0 without caller_retries"));
        }
        if lowers_debt {
            return Ok(Command::RequestLowerAmount(Box::new(request)));
        }
        let amount = amount_from_wire(only).map_err(in_field(field))?;
        Ok(Command::RequestAmount(Box::new(RequestAmount {
            request,
            amount,
        })))
    }
}

impl TryFrom<v1::ReportRepeatRequest> for ReportRepeat {
    type Error = OutOfBounds;
    fn try_from(request: v1::ReportRepeatRequest) -> Result<Self, OutOfBounds> {
        if !(1..=REPEAT_KEYS_MAX).contains(&request.metadata_keys.len()) {
            return Err(OutOfBounds::new("metadata_keys", "1..=16 keys"));
        }
        Ok(ReportRepeat {
            invoice: InvoiceId::new(&request.invoice_id)?,
            payment: Reference::new(&request.payment_id).map_err(in_field("payment_id"))?,
            digest: request.digest,
            keys: request
                .metadata_keys
                .iter()
                .map(|key| MetadataName::new(key))
                .collect::<Result<_, _>>()?,
        })
    }
}

impl TryFrom<v1::OpenCustomerAttemptRequest> for OpenCustomerAttempt {
    type Error = OutOfBounds;
    fn try_from(request: v1::OpenCustomerAttemptRequest) -> Result<Self, OutOfBounds> {
        let terms = request.terms.ok_or(OutOfBounds::new("terms", "set"))?;
        Ok(OpenCustomerAttempt {
            invoice: InvoiceId::new(&request.invoice_id)?,
            terms: Arc::new(terms.try_into()?),
        })
    }
}

impl v1::RequestChargeResponse {
    /// Creates the response. `requested` says whether a charge attempt follows because of the call.
    #[must_use]
    pub fn new(requested: bool) -> Self {
        Self { requested }
    }
}

impl From<&OrderView> for v1::Order {
    fn from(order: &OrderView) -> v1::Order {
        let declines = order
            .declines
            .iter()
            .map(|(decline, retry_in_ms)| v1::MethodDecline {
                payment_method: decline.method.to_string(),
                attempt: decline.attempt.get(),
                code: decline.code.to_string(),
                reason: text_or_empty(decline.reason.as_ref()),
                counted: decline.counted,
                is_final: retry_in_ms.is_none(),
                retry_in_ms: retry_in_ms.unwrap_or(0),
            });
        let details = order.details.as_ref().map(PaymentDetails::as_str);
        v1::Order {
            payment_method: text_or_empty(order.method.as_ref()),
            caller_retries: order.caller_retries,
            details: details.unwrap_or_default().to_owned(),
            requested: order.requested,
            declines: declines.collect(),
            account: Some((&order.account).into()),
            is_default: order.is_default,
            may_lower_debt: order.may_lower_debt,
            stated_by_request: order.stated_by_request,
        }
    }
}
