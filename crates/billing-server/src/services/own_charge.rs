//! OwnChargeService, OwnPaymentService and OwnInvoiceService. Each call but the two reads is one
//! command of the ledger, which `commands.rs` translates.

use billing_core::InvoiceId;
use billing_proto::v1::own_charge_service_server::OwnChargeService;
use billing_proto::v1::own_invoice_service_server::OwnInvoiceService;
use billing_proto::v1::own_payment_service_server::OwnPaymentService;
use billing_proto::{status, v1};
use tonic::{Request, Response, Status};

use super::commands::command_calls;
use super::due::due_invoices;
use super::failures::out_of_bounds;
use super::state::Services;

impl OwnChargeService for Services {
    command_calls! {
        begin(BeginRequest);
        finish(FinishRequest);
    }
}

impl OwnPaymentService for Services {
    command_calls! {
        report_payment(ReportPaymentRequest);
        answer_look_up(AnswerLookUpRequest);
        give_back(GiveBackRequest);
        resolve_by_export(ResolveByExportRequest);
    }
}

#[tonic::async_trait]
impl OwnInvoiceService for Services {
    command_calls! {
        submit_own_invoice(SubmitOwnInvoiceRequest);
        cancel_own_invoice(CancelOwnInvoiceRequest);
        retry_own_invoice(RetryOwnInvoiceRequest);
        retry_own_invoice_with_amount(RetryOwnInvoiceWithAmountRequest);
        record_own_transfer(RecordOwnTransferRequest);
        record_own_credit_note(RecordOwnCreditNoteRequest);
    }

    async fn get_due_invoices(
        &self,
        request: Request<v1::GetDueInvoicesRequest>,
    ) -> Result<Response<v1::GetDueInvoicesResponse>, Status> {
        let ids = due_invoices(self, request.into_inner()).await?;
        let invoice_ids = ids.iter().map(InvoiceId::to_string).collect();
        Ok(Response::new(v1::GetDueInvoicesResponse { invoice_ids }))
    }

    async fn get_own_invoice(
        &self,
        request: Request<v1::GetOwnInvoiceRequest>,
    ) -> Result<Response<v1::OwnInvoice>, Status> {
        let id = InvoiceId::new(&request.get_ref().invoice_id).map_err(out_of_bounds)?;
        let invoice = self.backend.own_invoice(false, &id).await?;
        let invoice = invoice.map_err(|why| status::refused(&why))?;
        Ok(Response::new(invoice.into()))
    }
}
