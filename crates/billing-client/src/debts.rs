//! Submits, corrects and cancels debts. A debt is an invoice's total, to *state* it is to upsert
//! it, and its *owner* is who may change it: an operator, an application or a table. If a node runs
//! a release (a cluster version) without owners, the client uses the calls of that release where
//! they mean the same.

use billing_proto::{Failure, v1};
use billing_types::{OutOfBounds, Rejection};

use crate::{
    balances::{if_known, out_of_bounds},
    calls::Repeat,
    client::Client,
    unary::missing,
};

crate::unary::unary! {
    DebtService {
        StateDebts(StateDebtsRequest) -> SubmitInvoicesResponse,
        CancelDebt(CancelDebtRequest) -> CancelDebtResponse,
        HoldInvoice(HoldInvoiceRequest) -> HoldInvoiceResponse,
        SplitPayment(SplitPaymentRequest) -> SplitPaymentResponse,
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

    /// As [`Client::withdraw_invoice`], with a reason code beside the text. Until the cluster is
    /// upgraded, the ledger keeps only the text, and refuses an unknown id.
    pub async fn cancel_debt(
        &self,
        request: v1::CancelDebtRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        match if_known(self.change(request.clone()).await)? {
            Some(response) => Ok(response.status()),
            None => {
                self.withdraw_invoice(&request.invoice_id, &request.reason)
                    .await
            }
        }
    }

    /// As [`Client::postpone_invoice`], with a reason code beside the text. Until the cluster is
    /// upgraded, the ledger keeps only the text, and refuses an id without a debt.
    pub async fn hold_invoice(
        &self,
        request: v1::HoldInvoiceRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        if let Some(response) = if_known(self.change(request.clone()).await)? {
            return Ok(response.status());
        }
        let postpone = request.postpone.ok_or(OutOfBounds::new("postpone", "set"));
        Ok(self
            .change(postpone.map_err(out_of_bounds)?)
            .await?
            .status())
    }

    /// Gives a part of a payment to another invoice, and returns the status of that invoice. Safe
    /// to repeat.
    pub async fn split_payment(
        &self,
        request: v1::SplitPaymentRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let reply = self.call_upgraded(Repeat::DoubtingRefusals, request);
        Ok(reply.await?.value.status())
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
        let reply = self.call_upgraded(Repeat::DoubtingRefusals, request);
        Ok(reply.await?.value.status())
    }

    /// Returns invoices as they are, and as they would be after a change. Changes nothing, and is
    /// refused as the change itself would be.
    pub async fn preview_change(
        &self,
        request: v1::PreviewChangeRequest,
    ) -> Result<v1::PreviewChangeResponse, Failure> {
        let reply = self.call_upgraded(Repeat::Freely, request).await;
        Ok(reply.map_err(Failure::of_read)?.value)
    }

    /// Binds the name of a source to one table. Refused with [`Rejection::InvalidArgument`] if the
    /// name is already bound to another table. Safe to repeat.
    pub async fn register_source(&self, request: v1::RegisterSourceRequest) -> Result<(), Failure> {
        let reply = self.call_upgraded(Repeat::DoubtingRefusals, request);
        reply.await.map(drop)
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
