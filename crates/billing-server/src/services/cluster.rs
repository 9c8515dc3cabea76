//! ClusterService: the status of a node, and an operator's commands for the whole cluster.
//! `commands.rs` translates the calls that are one command of the ledger.

use std::time::Duration;

use billing_core::{Ledger, limits::RELEASE};
use billing_proto::convert::timestamp;
use billing_proto::v1::cluster_service_server::ClusterService;
use billing_proto::{status, v1};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::caller::Caller;
use super::commands::command_calls;
use super::state::Services;
use super::{audit, backup, membership};
use crate::node::Role;
use crate::raft::FORMAT;
use crate::raft::free_space::FreeSpace;

/// Records of the audit log that one read copies. The next read follows once the client has taken
/// these.
const AUDIT_RECORDS_PER_READ: usize = 256;

type AuditRecords = BoxStream<v1::ReadAuditLogResponse>;

#[tonic::async_trait]
impl ClusterService for Services {
    command_calls! {
        force_release(ForceReleaseRequest);
        pause_provider(PauseProviderRequest);
        allow_charges(AllowChargesRequest);
    }

    async fn get_status(
        &self,
        _request: Request<v1::GetStatusRequest>,
    ) -> Result<Response<v1::GetStatusResponse>, Status> {
        Ok(Response::new(self.cluster_status().await?))
    }

    async fn get_identity(
        &self,
        request: Request<v1::GetIdentityRequest>,
    ) -> Result<Response<v1::GetIdentityResponse>, Status> {
        let caller = Caller::new(request.extensions());
        let principal = caller.principal();
        let identity = principal.and_then(|principal| principal.identity());
        let roles = match principal {
            Some(principal) => principal.roles().iter().copied().collect(),
            None => billing_access::Role::Operator.includes().to_vec(),
        };
        Ok(Response::new(v1::GetIdentityResponse {
            name: identity.map_or("", |identity| identity.name()).to_owned(),
            roles: roles.iter().map(ToString::to_string).collect(),
            roles_checked: principal.is_some(),
        }))
    }

    type ReadAuditLogStream = AuditRecords;

    async fn read_audit_log(
        &self,
        request: Request<v1::ReadAuditLogRequest>,
    ) -> Result<Response<AuditRecords>, Status> {
        let request = request.into_inner();
        // The stream ends at the record that is newest now. The log may grow faster than the client
        // reads it.
        let last = self
            .backend
            .read(false, |ledger| ledger.audit_last_index())
            .await?
            .value;
        let first = request.from_index;
        let left = match request.limit {
            0 => u64::MAX,
            limit => limit,
        };
        let backend = self.backend.clone();
        let pages = stream::try_unfold((first, left), move |(from, left)| {
            let backend = backend.clone();
            async move {
                let wanted =
                    AUDIT_RECORDS_PER_READ.min(usize::try_from(left).unwrap_or(usize::MAX));
                if wanted == 0 || from > last {
                    return Ok(None);
                }
                // A stream that ended without an error would pass for the whole log.
                if backend.stopping().now_or_never().is_some() {
                    return Err(status::not_applied("this node shuts down"));
                }
                // This node has all records up to `last` since the linearizable read above.
                let (records, mut previous) = audit::read(&backend, from, wanted).await?;
                let mut page = Vec::with_capacity(records.len());
                for record in records.iter().take_while(|record| record.index <= last) {
                    page.push(audit::to_wire(record, previous));
                    previous = record.hash;
                }
                let Some(end) = page.last().map(|record| record.index) else {
                    return Ok(None);
                };
                let left = left - page.len() as u64;
                Ok::<_, Status>(Some((page, (end + 1, left))))
            }
        });
        let records = pages
            .map_ok(|page| stream::iter(page.into_iter().map(Ok)))
            .try_flatten()
            .map(|record| {
                record.map(|record| v1::ReadAuditLogResponse {
                    record: Some(record),
                })
            });
        Ok(Response::new(Box::pin(records)))
    }

    async fn add_learner(
        &self,
        request: Request<v1::AddLearnerRequest>,
    ) -> Result<Response<v1::AddLearnerResponse>, Status> {
        membership::add_learner(&self.backend, request).await
    }

    async fn promote_member(
        &self,
        request: Request<v1::PromoteMemberRequest>,
    ) -> Result<Response<v1::PromoteMemberResponse>, Status> {
        membership::promote(&self.backend, request).await
    }

    async fn remove_member(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::RemoveMemberResponse>, Status> {
        membership::remove(&self.backend, request).await
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        membership::transfer_leader(&self.backend, request).await
    }

    async fn take_snapshot(
        &self,
        request: Request<v1::TakeSnapshotRequest>,
    ) -> Result<Response<v1::TakeSnapshotResponse>, Status> {
        backup::take_snapshot(&self.backend, request).await
    }

    type BackupStream = backup::Parts;

    async fn backup(
        &self,
        request: Request<v1::BackupRequest>,
    ) -> Result<Response<backup::Parts>, Status> {
        backup::stream(&self.backend, request).await
    }
}

impl Services {
    /// The status as this node sees it. It may lag behind the leader, and is never forwarded.
    async fn cluster_status(&self) -> Result<v1::GetStatusResponse, Status> {
        let node = self.backend.node.status_without_hash();
        let read = self.backend.read_status(true, status_of_ledger).await?;
        let disk = self.backend.node.disk();
        let micros = |took: Duration| u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let hash = node.hashes.last();
        let (leader_id, leader_address) = node
            .leader
            .map_or((0, String::new()), |leader| (leader.node, leader.client));
        Ok(v1::GetStatusResponse {
            node_id: node.node,
            ledger_id: node.ledger_id.map(|id| id.to_string()).unwrap_or_default(),
            role: match node.role {
                Role::Leader => v1::NodeRole::Leader,
                Role::Follower => v1::NodeRole::Follower,
                Role::Candidate => v1::NodeRole::Candidate,
                Role::Learner => v1::NodeRole::Learner,
                Role::Stopped => v1::NodeRole::Unspecified,
            }
            .into(),
            term: node.term,
            leader_id,
            leader_address,
            members: node.members.into_iter().map(v1::Member::from).collect(),
            last_log_index: node.last_log.unwrap_or(0),
            committed_index: node.committed.unwrap_or(0),
            applied_index: read.applied_index,
            snapshot_index: node.snapshot.unwrap_or(0),
            cluster_time_ms: node.cluster_time.0,
            state_hash: hash.map(|state| state.hash.to_vec()).unwrap_or_default(),
            state_hash_index: hash.map_or(0, |state| state.index),
            wall_clock_alarm: node.wall_correction_ms != 0,
            version: billing_env::VERSION.to_owned(),
            format: FORMAT,
            wall_time: Some(timestamp(self.backend.node.own_wall())),
            fsync_p50_us: disk.sync_p50.map_or(0, micros),
            fsync_p99_us: disk.sync_p99.map_or(0, micros),
            first_log_index: disk.first_index.unwrap_or(0),
            data_bytes: disk.bytes,
            release: RELEASE,
            disk_free_bytes: disk.space.map_or(0, |space| space.free),
            disk_size_bytes: disk.space.map_or(0, |space| space.size),
            disk_full_in_s: disk.full_in.map_or(0, |left| left.as_secs().max(1)),
            disk_full: FreeSpace::of(disk.space) < FreeSpace::Enough,
            not_ready: self.readiness.borrow().err().unwrap_or_default().to_owned(),
            ..read.value
        })
    }
}

/// The part of the status that the ledger knows.
fn status_of_ledger(ledger: &Ledger) -> v1::GetStatusResponse {
    let count = |(status, count)| v1::StatusCount {
        status: v1::InvoiceStatus::from(status).into(),
        count,
    };
    let paused = ledger.paused_providers();
    v1::GetStatusResponse {
        charges_allowed: ledger.charges_allowed(),
        invoices: ledger.counts().into_iter().map(count).collect(),
        leases: ledger.leases_count(),
        sessions: ledger.sessions_count(),
        charge_alarms: ledger.charge_alarms(),
        paused_providers: paused.map(|(provider, _)| provider.to_string()).collect(),
        // Until the restored nodes have met, the ledger waits without an end.
        grants_in_ms: ledger.grants_in_ms().min(billing_core::TtlMs::MAX.get()),
        pending_retries: ledger.pending_retries(),
        waiters: ledger.waiters_count(),
        release_in_use: ledger.release_in_use(),
        ..Default::default()
    }
}
