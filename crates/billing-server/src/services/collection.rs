//! CollectionService. `commands.rs` translates the calls that are one command of the ledger.

use billing_core::{CollectionFilter, Ledger, PeekWork, SessionId};
use billing_proto::v1;
use billing_proto::v1::collection_service_server::CollectionService;
use tonic::{Request, Response, Status};

use super::balance::page_of_balances;
use super::caller::Caller;
use super::commands::command_calls;
use super::failures::out_of_bounds;
use super::page::PageRequest;
use super::state::Services;
use super::time_left::{count_from_now, leases_of};
use crate::collection_report;

#[tonic::async_trait]
impl CollectionService for Services {
    command_calls! {
        report_unpaid(ReportUnpaidRequest);
        retry_with_new_method(RetryWithNewMethodRequest);
        report_repeat(ReportRepeatRequest);
        report_finding(ReportFindingRequest);
        end_finding(EndFindingRequest);
    }

    async fn get_collection_report(
        &self,
        request: Request<v1::GetCollectionReportRequest>,
    ) -> Result<Response<v1::GetCollectionReportResponse>, Status> {
        let _alone = self.reporting.lock().await;
        let copy = self
            .backend
            .read(request.get_ref().stale_ok, Ledger::clone)
            .await?;
        let mut response = v1::GetCollectionReportResponse {
            groups: collection_report::groups(&copy.value, self.backend.node.wall_now()).await,
            findings: copy
                .value
                .findings()
                .iter()
                .map(|open| v1::OpenFinding::new(open, copy.value.is_on_invoice(&open.finding)))
                .collect(),
            applied_index: copy.applied_index,
            ..Default::default()
        };
        collection_report::add_own_charges(&mut response, &self.backend.node);
        Ok(Response::new(response))
    }

    async fn list_collection(
        &self,
        request: Request<v1::ListCollectionRequest>,
    ) -> Result<Response<v1::ListBalancesResponse>, Status> {
        let request = request.into_inner();
        let filter = CollectionFilter::try_from(&request).map_err(out_of_bounds)?;
        let wanted = PageRequest::read(request.page_size, &request.page_token, request.stale_ok)?;
        let list = |ledger: &Ledger| {
            let mut page = ledger.list_collection(filter, wanted.after.as_ref(), wanted.rows);
            count_from_now(&self.backend.node, ledger, leases_of(&mut page.rows));
            page
        };
        let read = self.backend.read(wanted.stale_ok, list).await?;
        Ok(Response::new(page_of_balances(read)))
    }

    async fn peek_work(
        &self,
        request: Request<v1::PeekWorkRequest>,
    ) -> Result<Response<v1::PeekWorkResponse>, Status> {
        let mut peek = PeekWork::try_from(request.get_ref()).map_err(out_of_bounds)?;
        let caller = Caller::new(request.extensions());
        peek.session = SessionId::new(caller.session(*peek.session.as_bytes()));
        let look = |ledger: &Ledger| {
            // The ledger's time is that of the last log entry.
            let lag_ms = self.backend.node.lag_ms_max(ledger).unwrap_or(u64::MAX);
            let claim_in_ms = ledger.claim_needed_in_ms(&peek)?;
            Some(claim_in_ms.saturating_sub(lag_ms))
        };
        let claim_in_ms = self.backend.read(false, look).await?.value;
        let response = v1::PeekWorkResponse {
            should_claim: claim_in_ms == Some(0),
            next_due_in_ms: claim_in_ms.unwrap_or(0),
        };
        Ok(Response::new(response))
    }
}
