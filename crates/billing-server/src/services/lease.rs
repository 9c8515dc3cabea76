//! LeaseService. `commands.rs` translates the calls that are one command of the ledger.

use std::sync::OnceLock;

use billing_core::HolderId;
use billing_proto::convert::value_or_none;
use billing_proto::status::{item_error, queue_full};
use billing_proto::v1::lease_service_server::LeaseService;
use billing_proto::{Failure, v1};
use futures::{StreamExt, stream};
use tokio::sync::SemaphorePermit;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::backend::Backend;
use super::caller::{CLIENT, Caller};
use super::commands::{LedgerRequest, command_calls};
use super::failures::out_of_bounds;
use super::page::PageRequest;
use super::state::Services;
use super::time_left::count_from_now;
use super::{batch, page, pipeline, reads, watch};

/// KeepAlive requests that one proposal carries. Flow control holds back further ones.
const KEEP_ALIVES_PER_PROPOSAL: usize = 1_024;

type KeepAlives = BoxStream<v1::KeepAliveResponse>;

#[tonic::async_trait]
impl LeaseService for Services {
    command_calls! {
        open_session(OpenSessionRequest);
        close_session(CloseSessionRequest);
        release_lease(ReleaseLeaseRequest);
        renew_lease(RenewLeaseRequest);
    }

    async fn acquire_lease(
        &self,
        request: Request<v1::AcquireLeaseRequest>,
    ) -> Result<Response<v1::AcquireLeaseResponse>, Status> {
        let _permit = self.begin_wait(std::slice::from_ref(request.get_ref()))?;
        self.backend.call(request).await
    }

    type KeepAliveStream = KeepAlives;

    async fn keep_alive(
        &self,
        request: Request<Streaming<v1::KeepAliveRequest>>,
    ) -> Result<Response<KeepAlives>, Status> {
        let caller = Caller::new(request.extensions());
        let backend = self.backend.clone();
        let stopped = backend.stopping();
        // One proposal at a time: requests that arrive meanwhile share the next one, and answers
        // keep the order of requests.
        let answers = request
            .into_inner()
            .ready_chunks(KEEP_ALIVES_PER_PROPOSAL)
            .then(move |requests| keep_alive(backend.clone(), caller.clone(), requests))
            .flat_map(stream::iter)
            .take_until(stopped);
        Ok(Response::new(Box::pin(answers)))
    }

    async fn acquire_leases(
        &self,
        request: Request<v1::AcquireLeasesRequest>,
    ) -> Result<Response<v1::AcquireLeasesResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let _permit = self.begin_wait(&request.items)?;
        let response = batch::acquire(&self.backend, &Caller::new(&extensions), request).await?;
        Ok(Response::new(response))
    }

    async fn release_leases(
        &self,
        request: Request<v1::ReleaseLeasesRequest>,
    ) -> Result<Response<v1::ReleaseLeasesResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let response = batch::release(&self.backend, &Caller::new(&extensions), request).await?;
        Ok(Response::new(response))
    }

    async fn renew_leases(
        &self,
        request: Request<v1::RenewLeasesRequest>,
    ) -> Result<Response<v1::RenewLeasesResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let response = batch::renew(&self.backend, &Caller::new(&extensions), request).await?;
        Ok(Response::new(response))
    }

    async fn get_lease(
        &self,
        request: Request<v1::GetLeaseRequest>,
    ) -> Result<Response<v1::GetLeaseResponse>, Status> {
        let response = reads::get_lease(&self.backend, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn list_leases(
        &self,
        request: Request<v1::ListLeasesRequest>,
    ) -> Result<Response<v1::ListLeasesResponse>, Status> {
        let request = request.into_inner();
        let wanted = PageRequest::read(request.page_size, &request.page_token, request.stale_ok)?;
        let holder = value_or_none(&request.holder, HolderId::new).map_err(out_of_bounds)?;
        let rows = wanted.rows;
        // `walk` may read several times. A watch that starts at the first read's index sees all
        // later changes.
        let watch_index = OnceLock::new();
        let read = page::walk(&self.backend, wanted, |ledger, after, rows| {
            watch_index.get_or_init(|| ledger.audit_last_index() + 1);
            let mut leases = ledger.leases(holder.as_ref(), after, rows);
            count_from_now(&self.backend.node, ledger, &mut leases.rows);
            leases
        })
        .await?;
        Ok(Response::new(v1::ListLeasesResponse {
            next_page_token: page::next(&read.value, rows, |lease| &lease.invoice),
            leases: read.value.into_iter().map(v1::Lease::from).collect(),
            applied_index: read.applied_index,
            watch_index: watch_index.get().copied().unwrap_or(0),
        }))
    }

    type WatchLeasesStream = watch::Events;

    async fn watch_leases(
        &self,
        request: Request<v1::WatchLeasesRequest>,
    ) -> Result<Response<watch::Events>, Status> {
        watch::serve(&self.backend, request).await
    }

    type PipelineStream = pipeline::Responses;

    async fn pipeline(
        &self,
        request: Request<Streaming<v1::PipelineRequest>>,
    ) -> Result<Response<pipeline::Responses>, Status> {
        Ok(Response::new(pipeline::serve(
            self.backend.clone(),
            request,
        )))
    }
}

impl Services {
    /// Counts a call as a waiter until the permit is dropped, if any of its acquires may wait. Fails
    /// with RESOURCE_EXHAUSTED at the limit.
    fn begin_wait(
        &self,
        acquires: &[v1::AcquireLeaseRequest],
    ) -> Result<Option<SemaphorePermit<'_>>, Status> {
        if acquires.iter().all(|acquire| acquire.wait_ms == 0) {
            return Ok(None);
        }
        let full = |_| queue_full("calls that wait for a lease", self.lease_waiters_max);
        self.lease_waiters.try_acquire().map(Some).map_err(full)
    }
}

/// Proposes the requests together and answers each under its tag. The stream ends at a request that
/// cannot be read.
async fn keep_alive(
    backend: Backend,
    caller: Caller,
    requests: Vec<Result<v1::KeepAliveRequest, Status>>,
) -> Vec<Result<v1::KeepAliveResponse, Status>> {
    let mut unreadable = None;
    let mut tags = Vec::with_capacity(requests.len());
    let mut commands = Vec::with_capacity(requests.len());
    for request in requests {
        match request {
            Ok(request) => {
                tags.push(request.tag);
                let translated = backend.command_of(&caller, request);
                commands.push(translated.map(|(command, _)| command));
            }
            Err(status) => {
                unreadable = Some(Err(status));
                break;
            }
        }
    }
    let actor = caller.actor(CLIENT);
    let results = backend.propose_each(actor, commands.into_iter()).await;
    tags.into_iter()
        .zip(results)
        .map(|(tag, result)| {
            let response = result
                .and_then(|reply| v1::KeepAliveRequest::response(reply).map_err(Failure::Unknown));
            let result = match response {
                Ok(response) => response.result,
                Err(failure) => Some(v1::keep_alive_response::Result::Error(item_error(&failure))),
            };
            Ok(v1::KeepAliveResponse { tag, result })
        })
        .chain(unreadable)
        .collect()
}
