//! JournalService. `commands.rs` translates the calls that are one command of the ledger.

use billing_core::{
    InvoiceId, InvoiceMovements, Ledger, MovementFilter, RowTotal, ScanPage, SearchKey,
};
use billing_proto::journal::movements_to_wire;
use billing_proto::v1;
use billing_proto::v1::act_request::Action;
use billing_proto::v1::journal_service_server::JournalService;
use prost::Message;
use tonic::{Request, Response, Status};

use super::archived;
use super::backend::Read;
use super::caller::Caller;
use super::commands::command_calls;
use super::failures::{disk_failed, out_of_bounds};
use super::page::{self, PAGE_BYTES_MAX, PageRequest};
use super::state::Services;

#[tonic::async_trait]
impl JournalService for Services {
    command_calls! {
        report_on_payment(ReportOnPaymentRequest);
        report_lost_change(ReportLostChangeRequest);
    }

    async fn act(
        &self,
        request: Request<v1::ActRequest>,
    ) -> Result<Response<v1::ActResponse>, Status> {
        if let Some(Action::StateTotal(stated)) = &request.get_ref().action {
            let caller = Caller::new(request.extensions());
            self.permit_total(&caller, stated).await?;
        }
        self.backend.call(request).await
    }

    async fn list_movements(
        &self,
        request: Request<v1::ListMovementsRequest>,
    ) -> Result<Response<v1::ListMovementsResponse>, Status> {
        let request = request.into_inner();
        let filter = MovementFilter::try_from(&request).map_err(out_of_bounds)?;
        let wanted = PageRequest::read(request.page_size, &request.page_token, request.stale_ok)?;
        let read = archived::list(&self.backend, &self.searches, wanted, filter).await?;
        let mut response = page_of_movements(read);
        response.omits_undated = request.period.is_some() && self.has_undated().await?;
        let has_table = |ledger: &Ledger| !ledger.sources().is_empty();
        response.omits_table_money = self.backend.read(true, has_table).await?.value;
        Ok(Response::new(response))
    }
}

impl Services {
    /// Refuses a total above the highest amount that the invoice has shown, and one that leaves
    /// more due than the row asks for, unless the caller may raise a debt. An invoice that is
    /// unknown, or from no table, has shown no amount.
    async fn permit_total(
        &self,
        caller: &Caller,
        stated: &v1::StateTotalAction,
    ) -> Result<(), Status> {
        let Err(refusal) = caller.permit(billing_rpc::RAISED_TOTAL) else {
            return Ok(());
        };
        let ids = [InvoiceId::new(&stated.invoice_id).map_err(out_of_bounds)?];
        let read = archived::invoices(&self.backend, false, &ids).await?;
        let view = read.value.first();
        let books = view.and_then(|view| view.journal.as_ref()?.books.as_ref());
        let total = RowTotal::new(
            stated.total_minor.unsigned_abs(),
            stated.other_minor.unsigned_abs(),
        );
        let exceeds_row = view.zip(books).is_some_and(|(view, books)| {
            let open = view.row_open.filter(|_| !view.row_closed);
            let held = view.balance.paid.saturating_sub(view.balance.refunded);
            books.exceeds_row(&total, held, open.map_or(0, |open| open.get()))
        });
        if exceeds_row || total.total > books.map_or(0, |books| books.highest_total) {
            return Err(refusal);
        }
        Ok(())
    }

    /// Whether any movement has no date. Such records are the oldest, so the archive's index has
    /// them first.
    async fn has_undated(&self) -> Result<bool, Status> {
        let look = |ledger: &Ledger| (ledger.has_undated_movements(), ledger.archive_last());
        let (is_in_memory, last) = self.backend.read(true, look).await?.value;
        if is_in_memory || last == 0 {
            return Ok(is_in_memory);
        }
        let archivist = self.backend.node.archivist();
        let names = archivist.names(Some(&SearchKey::Undated), String::new(), None, 1);
        Ok(!names.await.map_err(disk_failed)?.found.is_empty())
    }
}

/// Converts a page to a response. Ends it early at [`PAGE_BYTES_MAX`], after a whole invoice.
fn page_of_movements(read: Read<ScanPage<InvoiceMovements>>) -> v1::ListMovementsResponse {
    let ScanPage {
        rows,
        mut more_after,
    } = read.value;
    let mut response = v1::ListMovementsResponse {
        applied_index: read.applied_index,
        ..Default::default()
    };
    let mut bytes = 0;
    for found in rows {
        for movement in movements_to_wire(&found) {
            bytes += movement.encoded_len();
            response.movements.push(movement);
        }
        if let Some((currency, amount)) = found.other_money {
            response.add_other_money(&currency.to_string(), amount);
        }
        if bytes >= PAGE_BYTES_MAX {
            more_after = Some(found.invoice);
            break;
        }
    }
    response.next_page_token = more_after
        .as_ref()
        .map(page::token_after)
        .unwrap_or_default();
    response
}
