//! InvoiceService. `commands.rs` translates the calls that are one command of the ledger.

use billing_core::{
    Command, CustomerId, InvoiceFilter, OutOfBounds, ProviderId, Reference, ScanPage, SubmitInvoice,
};
use billing_proto::convert::value_or_none;
use billing_proto::v1::invoice_service_server::InvoiceService;
use billing_proto::{convert, v1};
use futures::StreamExt;
use tonic::{Request, Response, Status, Streaming};

use super::caller::{self, CLIENT};
use super::commands::command_calls;
use super::failures::out_of_bounds;
use super::page::PageRequest;
use super::state::Services;
use super::submission::Submission;
use super::{archived, history, page, reads};

/// Invoices of one stream that one proposal carries. Flow control holds back further ones: with one
/// proposal at a time, invoices of equal priority and due time are claimed in the order of
/// submission.
const SUBMITS_PER_PROPOSAL: usize = 1_024;

#[tonic::async_trait]
impl InvoiceService for Services {
    command_calls! {
        claim_invoices(ClaimInvoicesRequest);
        cancel_invoice(CancelInvoiceRequest);
        requeue_invoice(RequeueInvoiceRequest);
        retry_invoice(RetryInvoiceRequest);
        mark_invoice_paid(MarkInvoicePaidRequest);
        withdraw_invoice(WithdrawInvoiceRequest);
        postpone_invoice(PostponeInvoiceRequest);
    }

    async fn submit_invoices(
        &self,
        request: Request<Streaming<v1::SubmitInvoicesRequest>>,
    ) -> Result<Response<v1::SubmitInvoicesResponse>, Status> {
        let actor = caller::actor(CLIENT, request.extensions());
        let mut chunks = request.into_inner().ready_chunks(SUBMITS_PER_PROPOSAL);
        let mut submission = Submission::default();
        while let Some(chunk) = chunks.next().await {
            // The invoices before an unreadable message are submitted.
            let unreadable = chunk
                .iter()
                .find_map(|parsed| parsed.as_ref().err().cloned());
            let commands = chunk.into_iter().map_while(Result::ok).map(command);
            submission
                .propose(&self.backend, &actor, commands.collect())
                .await?;
            unreadable.map_or(Ok(()), Err)?;
        }
        Ok(Response::new(submission.answer))
    }

    async fn get_invoice(
        &self,
        request: Request<v1::GetInvoiceRequest>,
    ) -> Result<Response<v1::GetInvoiceResponse>, Status> {
        let response = reads::get_invoice(&self.backend, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn list_invoices(
        &self,
        request: Request<v1::ListInvoicesRequest>,
    ) -> Result<Response<v1::ListInvoicesResponse>, Status> {
        let request = request.into_inner();
        let status = convert::status_filter(request.status).map_err(out_of_bounds)?;
        let customer =
            value_or_none(&request.customer_id, CustomerId::new).map_err(out_of_bounds)?;
        let wanted = PageRequest::read(request.page_size, &request.page_token, request.stale_ok)?;
        let filter = InvoiceFilter {
            status,
            customer,
            ..InvoiceFilter::default()
        };
        self.invoice_page(wanted, filter).await
    }

    async fn get_invoice_history(
        &self,
        request: Request<v1::GetInvoiceHistoryRequest>,
    ) -> Result<Response<v1::GetInvoiceHistoryResponse>, Status> {
        let response = history::get(&self.backend, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn find_invoices(
        &self,
        request: Request<v1::FindInvoicesRequest>,
    ) -> Result<Response<v1::ListInvoicesResponse>, Status> {
        let request = request.into_inner();
        let reference = request.reference.as_str();
        let provider = request.provider.as_str();
        let reference = value_or_none(reference, Reference::new).map_err(out_of_bounds)?;
        let provider = value_or_none(provider, ProviderId::new).map_err(out_of_bounds)?;
        let wanted = PageRequest::read(request.page_size, &request.page_token, request.stale_ok)?;
        let filter = InvoiceFilter {
            reference,
            provider,
            ..InvoiceFilter::default()
        };
        self.invoice_page(wanted, filter).await
    }
}

impl Services {
    async fn invoice_page(
        &self,
        wanted: PageRequest,
        filter: InvoiceFilter,
    ) -> Result<Response<v1::ListInvoicesResponse>, Status> {
        let read = archived::list(&self.backend, &self.searches, wanted, filter).await?;
        let applied_index = read.applied_index;
        let ScanPage { rows, more_after } = read.value;
        Ok(Response::new(v1::ListInvoicesResponse {
            next_page_token: more_after
                .as_ref()
                .map(page::token_after)
                .unwrap_or_default(),
            invoices: rows
                .into_iter()
                .map(|view| convert::invoice_to_wire(view, applied_index))
                .collect(),
            applied_index,
        }))
    }
}

fn command(request: v1::SubmitInvoicesRequest) -> (String, Result<Command, OutOfBounds>) {
    let id = request
        .invoice
        .as_ref()
        .map(|invoice| invoice.invoice_id.clone());
    let command = SubmitInvoice::try_from(request).map(Command::SubmitOrCorrect);
    (id.unwrap_or_default(), command)
}
