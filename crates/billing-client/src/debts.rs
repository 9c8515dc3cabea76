//! Submits, corrects and cancels debts. A debt is an invoice's total, to *state* it is to upsert
//! it, and its *owner* is who may change it: an operator, an application or a table.

use billing_proto::{Failure, v1};
use billing_types::Rejection;

use crate::{client::Client, unary::missing};

crate::unary::unary! {
    DebtService {
        StateDebts(StateDebtsRequest) -> SubmitInvoicesResponse,
        CancelDebt(CancelDebtRequest) -> CancelDebtResponse,
        HoldInvoice(HoldInvoiceRequest) -> HoldInvoiceResponse,
        RegisterSource(RegisterSourceRequest) -> RegisterSourceResponse,
        RetryWithDefaultMethod(RetryWithDefaultMethodRequest) -> RetryWithDefaultMethodResponse,
        PreviewChange(PreviewChangeRequest) -> PreviewChangeResponse,
    }
}

impl Client {
    /// Submits or corrects any number of debts, one in each statement. The positions of refused
    /// statements count over all of them. After a failure it is safe to send all of them again.
    pub async fn state_debts(
        &self,
        request: v1::StateDebtsRequest,
    ) -> Result<v1::SubmitInvoicesResponse, Failure> {
        self.send_in_parts(request.statements, statements_request)
            .await
    }

    /// As [`Client::state_debts`] for one debt, whose refusal is [`Failure::Rejected`].
    pub async fn state_debt(&self, statement: v1::DebtStatement) -> Result<(), Failure> {
        let request = statements_request(vec![statement]);
        check_accepted(self.state_debts(request).await?)
    }

    /// As [`Client::cancel_invoice`], with a reason code, and also while a charge attempt is open:
    /// a worker then cancels the payment at the provider first. Until it has, the status is
    /// IN_DOUBT or CHARGING. The invoice ends CANCELLED, or in REVIEW if the money moved before.
    /// After `Unknown`, read the invoice.
    pub async fn cancel_debt(
        &self,
        request: v1::CancelDebtRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        Ok(self.change(request).await?.status())
    }

    /// As [`Client::postpone_invoice`], with a reason code beside the text.
    pub async fn hold_invoice(
        &self,
        request: v1::HoldInvoiceRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        Ok(self.change(request).await?.status())
    }

    /// As [`Client::retry_invoice`], but workers charge the customer's default payment method
    /// instead of the one that the application has named.
    pub async fn retry_with_default_method(
        &self,
        invoice_id: &str,
        reason: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let mut request = v1::RetryWithDefaultMethodRequest::default();
        let retry = request.retry.get_or_insert_default();
        retry.invoice_id = invoice_id.to_owned();
        retry.reason = reason.to_owned();
        Ok(self.change(request).await?.status())
    }

    /// Returns invoices as they are, and as they would be after a change. Changes nothing, and is
    /// refused as the change itself would be.
    pub async fn preview_change(
        &self,
        request: v1::PreviewChangeRequest,
    ) -> Result<v1::PreviewChangeResponse, Failure> {
        self.read(request).await
    }

    /// Binds the name of a source to one table. Refused with [`Rejection::InvalidArgument`] if the
    /// name is already bound to another table. Safe to repeat.
    pub async fn register_source(&self, request: v1::RegisterSourceRequest) -> Result<(), Failure> {
        self.change(request).await.map(drop)
    }
}

/// Fails if the only item of a request was refused, also if this client cannot decode the reason.
pub(crate) fn check_accepted(mut response: v1::SubmitInvoicesResponse) -> Result<(), Failure> {
    let Some(refused) = response.refused.pop() else {
        return Ok(());
    };
    let rejection = refused
        .rejection
        .and_then(|rejection| Rejection::try_from(rejection).ok());
    Err(rejection.map_or_else(|| missing("rejection"), Failure::Rejected))
}

fn statements_request(statements: Vec<v1::DebtStatement>) -> v1::StateDebtsRequest {
    v1::StateDebtsRequest { statements }
}
