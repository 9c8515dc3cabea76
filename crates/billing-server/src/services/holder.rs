//! HolderService. Proposes no command.

use billing_core::{HolderId, InvoiceId, Ledger, OutOfBounds};
use billing_proto::v1::holder_service_server::HolderService;
use billing_proto::{request, v1};
use tonic::{Request, Response, Status};

use super::failures::out_of_bounds;
use super::state::Services;

const WORKER_ID_BYTES: usize = 16;
const DIGEST_DIGITS_MAX: usize = 64;

#[tonic::async_trait]
impl HolderService for Services {
    async fn announce_worker(
        &self,
        request: Request<v1::AnnounceWorkerRequest>,
    ) -> Result<Response<v1::AnnounceWorkerResponse>, Status> {
        let request = request.into_inner();
        let setup = request.setup.unwrap_or_default();
        check_setup(&setup).map_err(out_of_bounds)?;
        if request.exits {
            self.workers.forget(&setup.worker_id);
        } else {
            self.workers.note(setup, self.backend.node.now())?;
        }
        Ok(Response::new(v1::AnnounceWorkerResponse::default()))
    }

    async fn list_workers(
        &self,
        _request: Request<v1::ListWorkersRequest>,
    ) -> Result<Response<v1::ListWorkersResponse>, Status> {
        let response = v1::ListWorkersResponse {
            workers: self.workers.list(self.backend.node.now()),
        };
        Ok(Response::new(response))
    }

    async fn get_lease_ages(
        &self,
        request: Request<v1::GetLeaseAgesRequest>,
    ) -> Result<Response<v1::GetLeaseAgesResponse>, Status> {
        let request = request.into_inner();
        request::items(request.invoice_ids.len()).map_err(out_of_bounds)?;
        let ids: Vec<InvoiceId> = request
            .invoice_ids
            .iter()
            .map(|id| InvoiceId::new(id))
            .collect::<Result<_, _>>()
            .map_err(out_of_bounds)?;
        let grants = |ledger: &Ledger| -> Vec<_> {
            ids.iter().filter_map(|id| ledger.lease_grant(id)).collect()
        };
        let grants = self.backend.read(request.stale_ok, grants).await?.value;
        let now = self.backend.node.wall_now();
        let mut response = v1::GetLeaseAgesResponse::default();
        for (token, granted_at) in grants {
            let age = v1::LeaseAge {
                token: token.0,
                age_ms: granted_at.ms_until(now),
            };
            response.ages.push(age);
        }
        Ok(Response::new(response))
    }
}

fn check_setup(setup: &v1::WorkerSetup) -> Result<(), OutOfBounds> {
    if setup.worker_id.len() != WORKER_ID_BYTES {
        return Err(OutOfBounds::new("worker_id", "16 bytes"));
    }
    HolderId::new(&setup.holder)?;
    let digest = &setup.api_tokens_digest;
    if digest.len() > DIGEST_DIGITS_MAX || !digest.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(OutOfBounds::new(
            "api_tokens_digest",
            "at most 64 hex digits",
        ));
    }
    Ok(())
}
