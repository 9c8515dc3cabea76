//! BalanceService. `commands.rs` translates the calls that are one command of the ledger.

use billing_core::{
    CustomerId, InvoiceFilter, InvoiceView, Ledger, ProviderAccount, Reference, ScanPage,
};
use billing_proto::convert::{status_filter, value_or_none};
use billing_proto::v1::balance_service_server::BalanceService;
use billing_proto::{balance, v1};
use prost::Message;
use tonic::{Request, Response, Status};

use super::backend::Read;
use super::caller::{self, CLIENT};
use super::commands::command_calls;
use super::failures::out_of_bounds;
use super::page::{self, PAGE_BYTES_MAX, PageRequest};
use super::state::Services;
use super::{archived, submission::Submission};

#[tonic::async_trait]
impl BalanceService for Services {
    command_calls! {
        begin_payment(BeginPaymentRequest);
        record_entry(RecordEntryRequest);
        claim_work(ClaimWorkRequest);
        request_charge(RequestChargeRequest);
        open_customer_attempt(OpenCustomerAttemptRequest);
    }

    async fn report_rows(
        &self,
        request: Request<v1::ReportRowsRequest>,
    ) -> Result<Response<v1::SubmitInvoicesResponse>, Status> {
        let caller = caller::Caller::new(request.extensions());
        let actor = caller.actor(CLIENT);
        let rows = balance::rows(request.into_inner())
            .map_err(out_of_bounds)?
            .map(|(id, row)| (id, row.map(|command| caller.if_unchanged(command))));
        let mut submission = Submission::default();
        submission
            .propose(&self.backend, &actor, rows.collect())
            .await?;
        Ok(Response::new(submission.answer))
    }

    async fn get_balances(
        &self,
        request: Request<v1::GetBalancesRequest>,
    ) -> Result<Response<v1::GetBalancesResponse>, Status> {
        let ids = balance::invoice_ids(request.get_ref()).map_err(out_of_bounds)?;
        let read = archived::invoices(&self.backend, request.get_ref().stale_ok, &ids).await?;
        let to_wire = |view| balance::to_wire(view, read.applied_index);
        let response = v1::GetBalancesResponse {
            invoices: read.value.into_iter().map(to_wire).collect(),
        };
        Ok(Response::new(response))
    }

    async fn list_balances(
        &self,
        request: Request<v1::ListBalancesRequest>,
    ) -> Result<Response<v1::ListBalancesResponse>, Status> {
        let request = request.into_inner();
        let list = request.list.unwrap_or_default();
        let filter = InvoiceFilter {
            status: status_filter(list.status).map_err(out_of_bounds)?,
            customer: value_or_none(&list.customer_id, CustomerId::new).map_err(out_of_bounds)?,
            reference: value_or_none(&request.reference, Reference::new).map_err(out_of_bounds)?,
            unpaid: request.unpaid,
            ..InvoiceFilter::default()
        };
        if let Some(newest) = request.newest_first {
            return self
                .list_newest(&list, filter, &newest)
                .await
                .map(Response::new);
        }
        let wanted = PageRequest::read(list.page_size, &list.page_token, list.stale_ok)?;
        let read = archived::list(&self.backend, &self.searches, wanted, filter).await?;
        Ok(Response::new(page_of_balances(read)))
    }

    async fn list_objects_to_close(
        &self,
        request: Request<v1::ListObjectsToCloseRequest>,
    ) -> Result<Response<v1::ListObjectsToCloseResponse>, Status> {
        let request = request.into_inner();
        let account = request
            .account
            .as_ref()
            .map(ProviderAccount::try_from)
            .transpose()
            .map_err(out_of_bounds)?;
        let wanted = PageRequest::read(request.page_size, &request.page_token, false)?;
        let rows = wanted.rows;
        let read = page::walk(&self.backend, wanted, |ledger, after, rows| {
            ledger.objects_to_close(account.as_ref(), after, rows)
        })
        .await?;
        let response = v1::ListObjectsToCloseResponse {
            next_page_token: page::next(&read.value, rows, |object| &object.invoice),
            objects: read.value.into_iter().map(Into::into).collect(),
        };
        Ok(Response::new(response))
    }

    async fn get_ledger(
        &self,
        request: Request<v1::GetLedgerRequest>,
    ) -> Result<Response<v1::GetLedgerResponse>, Status> {
        let read = self
            .backend
            .read_status(request.get_ref().stale_ok, ledger_response);
        let mut response = read.await?.value;
        if let Some(other) = self.backend.node.replaced_by() {
            response.charges_allowed = false;
            let replacement = response.replaced_by.get_or_insert_default();
            replacement.cluster = other.name.to_string();
            replacement.raft_address = other.address.to_string();
        }
        Ok(Response::new(response))
    }
}

/// Converts a page of invoices to a response. Ends it early at `PAGE_BYTES_MAX`; the page token
/// then continues from there.
pub fn page_of_balances(read: Read<ScanPage<InvoiceView>>) -> v1::ListBalancesResponse {
    let ScanPage {
        rows,
        mut more_after,
    } = read.value;
    let mut response = v1::ListBalancesResponse {
        applied_index: read.applied_index,
        ..Default::default()
    };
    let mut bytes = 0;
    for view in rows {
        let id = view.invoice.clone();
        let row = balance::to_wire(view, read.applied_index);
        bytes += row.encoded_len();
        response.invoices.push(row);
        if bytes >= PAGE_BYTES_MAX {
            more_after = Some(id);
            break;
        }
    }
    response.next_page_token = more_after
        .as_ref()
        .map(page::token_after)
        .unwrap_or_default();
    response
}

/// Leaves `replaced_by` to the node, which may know of a restore before its ledger does.
fn ledger_response(ledger: &Ledger) -> v1::GetLedgerResponse {
    let mut response = v1::GetLedgerResponse {
        ledger_id: ledger
            .ledger_id()
            .map(ToString::to_string)
            .unwrap_or_default(),
        ledger_name: ledger.ledger_name().unwrap_or_default(),
        release: ledger.release_in_use(),
        charges_allowed: ledger.charges_allowed(),
        live: ledger.is_live(),
        has_test_attempts: ledger.has_test_attempts(),
        ..Default::default()
    };
    for source in ledger.sources() {
        let mut registered = v1::RegisteredSource::from(source);
        registered.lists_payments = ledger.lists_payments(&source.name);
        response.sources.push(registered);
    }
    response
}
