//! JournalService. `commands.rs` translates the calls that are one command of the ledger.

use std::sync::Arc;

use billing_proto::v1;
use billing_proto::v1::journal_service_server::JournalService;
use tonic::{Request, Response, Status};

use super::backend::Backend;
use super::commands::command_calls;
use super::searches::Searches;

pub struct Journals(pub Backend, pub Arc<Searches>);

#[tonic::async_trait]
impl JournalService for Journals {
    command_calls! {
        act(ActRequest);
        report_on_payment(ReportOnPaymentRequest);
    }

    async fn list_movements(
        &self,
        _request: Request<v1::ListMovementsRequest>,
    ) -> Result<Response<v1::ListMovementsResponse>, Status> {
        let _ = &self.1;
        Err(Status::unimplemented("ListMovements"))
    }
}
