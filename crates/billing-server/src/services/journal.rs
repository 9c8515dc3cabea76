//! JournalService. `commands.rs` translates the calls that are one command of the ledger.

use billing_core::{InvoiceMovements, Ledger, MovementFilter, ScanPage, SearchKey};
use billing_proto::journal::movements_to_wire;
use billing_proto::v1;
use billing_proto::v1::journal_service_server::JournalService;
use prost::Message;
use tonic::{Request, Response, Status};

use super::archived::{self, disk_failed};
use super::backend::Read;
use super::commands::command_calls;
use super::failures::out_of_bounds;
use super::page::{self, PAGE_BYTES_MAX, PageRequest};
use super::state::Services;

#[tonic::async_trait]
impl JournalService for Services {
    command_calls! {
        act(ActRequest);
        report_on_payment(ReportOnPaymentRequest);
        report_lost_change(ReportLostChangeRequest);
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
        Ok(Response::new(response))
    }
}

impl Services {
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
    let mut response = v1::ListMovementsResponse::default();
    response.applied_index = read.applied_index;
    let mut bytes = 0;
    for found in rows {
        for movement in movements_to_wire(&found) {
            bytes += movement.encoded_len();
            response.movements.push(movement);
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
