//! The gRPC service for the other nodes of the cluster. Checks the caller's cluster, id, data
//! folder and release, then passes the message to openraft or to the part of the node that answers
//! it.

use std::sync::Arc;

use billing_proto::raft::raft_service_server::RaftService;
use billing_proto::raft::{Payload, Relayed};
use billing_store::{ArchivePosition, LogDisk, SnapshotStore, SnapshotSum, StoreError};
use futures::StreamExt;
use openraft::Snapshot;
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use tokio::sync::watch;
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Response, Status, Streaming};

use super::{HelloRequest, HelloResponse, Peers, STANDBY};
use crate::node::disk::full_disk;
use crate::node::disk::lost_snapshot;
use crate::node::disk::peer_archives;
use crate::node::membership::changes::MembershipChanges;
use crate::node::membership::removal::RemovalWatch;
use crate::node::membership::rules::ChangeAnswer;
use crate::node::raft_node::until_true;
use crate::node::read::due::Due;
use crate::node::read::linearizable;
use crate::node::status::Receiving;
use crate::node::write::forward;
use crate::node::write::proposals::ProposalQueue;
use crate::node::write::relay;
use crate::raft::acknowledgements::Acknowledgement;
use crate::raft::archivist::{ArchivePage, Archivist};
use crate::raft::fail_stop::EndReason;
use crate::raft::free_space::FreeSpace;
use crate::raft::links::{Introduction, Lane, body, introduction, payload};
use crate::raft::messages::{AppendAnswer, VoteMessage};
use crate::raft::peer_releases::announce_release;
use crate::raft::snapshot::{SnapshotFile, SnapshotHeader};
use crate::raft::succession::Succession;
use crate::raft::types::TypeConfig;

/// The gRPC metadata with which a node says that it compresses its archive, so the upgrade is
/// finished. The receiver of a snapshot stores the records before its own ledger knows that.
const COMPRESSES_ARCHIVE: &str = "billing-compresses-archive";

pub(crate) struct PeerService {
    pub peers: Arc<Peers>,
    pub archivist: Archivist,
    pub due: Arc<Due>,
    pub changes: Arc<MembershipChanges>,
    pub proposals: ProposalQueue,
    pub removal: Arc<RemovalWatch>,
    /// The snapshot that this node is receiving.
    pub receiving: Arc<watch::Sender<Option<Receiving>>>,
    pub succession: Succession,
    /// True once the listener for other nodes is to close.
    pub listener_closing: watch::Receiver<bool>,
    pub log: Arc<dyn LogDisk>,
    pub snapshots: Arc<dyn SnapshotStore>,
}

type Answers = BoxStream<Payload>;

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("the consensus on this node stopped: {error}"))
}

impl PeerService {
    async fn check_caller<T>(&self, request: &Request<T>) -> Result<Introduction, Status> {
        let who = introduction(request.metadata())?;
        self.peers.check_caller(&who).await?;
        let node = &self.peers.node;
        node.check_release(who.from, request.metadata())?;
        Ok(who)
    }

    /// Refuses votes and log entries until a restored node may take part.
    fn check_takes_part(&self) -> Result<(), Status> {
        match self.peers.node.restore_meeting.why_not_yet() {
            Some(why) => Err(Status::unavailable(why)),
            None => Ok(()),
        }
    }

    /// Ends this node if its log is shorter than it once told the leader.
    fn check_not_rolled_back(&self, acknowledgement: &Acknowledgement) -> Result<(), Status> {
        // The log is read before the vote. `Acknowledgement::is_lost` says why.
        let log = self.log.state();
        let last = log.map_err(|error| Status::unavailable(error.to_string()))?;
        if !acknowledgement.is_lost(last.last, self.peers.folders.vote()) {
            return Ok(());
        }
        let leader = acknowledgement.vote.leader_id;
        let reason = format!(
            "the log of node {} ends at entry {}, and it told node {}, which leads in term {}, that entry {} is on its disk: this data \
             folder is older than what it acknowledged, as one that was put back out of a copy; {}",
            self.peers.node.me.node,
            last.last.unwrap_or(0),
            leader.node_id,
            leader.term,
            acknowledgement.index,
            billing_store::REJOIN
        );
        let end = EndReason::Contradicted(reason.clone());
        self.peers.node.fail_stop.trip(end);
        Err(Status::failed_precondition(reason))
    }
}

#[tonic::async_trait]
impl RaftService for PeerService {
    type AppendStream = Answers;
    type RelayStream = BoxStream<Relayed>;
    type ReadSnapshotStream = Answers;

    async fn hello(&self, request: Request<Payload>) -> Result<Response<Payload>, Status> {
        let who = self.check_caller(&request).await?;
        let hello = HelloRequest::from_request(&request)?;
        let node = &self.peers.node;
        if hello.removal_notice {
            self.removal.removal_notice.notify_one();
        }
        if let Some(initial_members) = hello.initial_members
            && initial_members != node.config.members
        {
            return Err(Status::failed_precondition(format!(
                "nodes {} and {} were started with different peers: found a cluster with one and the same list",
                who.from, node.config.node
            )));
        }
        let hashes = if hello.wants_hashes {
            node.replica.state().known_hashes()
        } else {
            Vec::new()
        };
        let answer = HelloResponse {
            folder: self.peers.folders.own(),
            wall_ms: node.env.clock.wall_ms(),
            hashes,
            is_standby: node.config.standby,
        };
        let mut response = Response::new(payload("greeting", &answer)?);
        announce_release(response.metadata_mut());
        if answer.is_standby {
            response.metadata_mut().insert(STANDBY, 1_u16.into());
        }
        Ok(response)
    }

    async fn append(
        &self,
        request: Request<Streaming<Payload>>,
    ) -> Result<Response<Answers>, Status> {
        self.check_caller(&request).await?;
        self.check_takes_part()?;
        if let Some(acknowledgement) = Acknowledgement::from_metadata(request.metadata())? {
            self.check_not_rolled_back(&acknowledgement)?;
        }
        self.removal.count_append();
        let log = self.log.clone();
        let clock = self.peers.node.env.clock.clone();
        let requests = request
            .into_inner()
            .scan((log, clock), |(log, clock), message| {
                let log = log.clone();
                let clock = clock.clone();
                // An error ends this stream, and the leader opens a new one.
                let request: Result<AppendEntriesRequest<TypeConfig>, Status> =
                    message.and_then(|message| body("append", &message));
                if let Err(status) = &request {
                    tracing::debug!(reason = status.message(), "an append stream ends");
                }
                async move {
                    let request = request.ok()?;
                    if !request.entries.is_empty() {
                        full_disk::until_log_has_space(&*log, &*clock).await;
                    }
                    Some(request)
                }
            });
        let requests = Box::pin(requests);
        let answers = self.peers.node.raft.stream_append(requests).map(|answer| {
            let answer = AppendAnswer::from(answer.map_err(stopped)?);
            payload("append answer", &answer)
        });
        let mut response: Response<Answers> = Response::new(Box::pin(answers));
        FreeSpace::of(self.log.space()).announce(response.metadata_mut());
        Ok(response)
    }

    async fn vote(&self, request: Request<Payload>) -> Result<Response<Payload>, Status> {
        self.check_caller(&request).await?;
        self.check_takes_part()?;
        let message: VoteMessage = body("vote", request.get_ref())?;
        let raft = &self.peers.node.raft;
        // If this node's vote changes before openraft handles the request, the new lease holds.
        let own_vote = raft
            .with_raft_state(|state| *state.vote_ref())
            .await
            .map_err(stopped)?;
        let vote = self.succession.incoming(message.into_request(own_vote));
        let answer = raft.vote(vote).await.map_err(stopped)?;
        payload("vote", &answer).map(Response::new)
    }

    async fn pre_vote(&self, request: Request<Payload>) -> Result<Response<Payload>, Status> {
        self.check_caller(&request).await?;
        self.check_takes_part()?;
        let message: VoteMessage = body("pre-vote", request.get_ref())?;
        let vote = VoteRequest::new(message.vote, message.last_log_id);
        let answer = self
            .peers
            .node
            .raft
            .pre_vote(vote.clone())
            .await
            .map_err(stopped)?;
        let answer = self.succession.pre_voted(&vote, answer);
        payload("pre-vote", &answer).map(Response::new)
    }

    async fn transfer_leader(
        &self,
        request: Request<Payload>,
    ) -> Result<Response<Payload>, Status> {
        self.check_caller(&request).await?;
        self.check_takes_part()?;
        let transfer = body("transfer", request.get_ref())?;
        let answer = self
            .peers
            .node
            .raft
            .handle_transfer_leader(transfer)
            .await
            .map_err(stopped)?;
        payload("transfer", &answer).map(Response::new)
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<Payload>>,
    ) -> Result<Response<Payload>, Status> {
        let sender = self.check_caller(&request).await?;
        self.check_takes_part()?;
        let mut pieces = request.into_inner();
        let first = pieces
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("a snapshot begins with its header"))?;
        let header: SnapshotHeader = body("snapshot header", &first)?;
        let file = self.receive(&sender, &header, pieces).await?;
        let snapshot = Snapshot {
            meta: header.description.meta,
            snapshot: file,
        };
        let answer = self
            .peers
            .node
            .raft
            .install_full_snapshot(header.vote, snapshot)
            .await
            .map_err(stopped)?;
        payload("snapshot answer", &answer).map(Response::new)
    }

    async fn relay(
        &self,
        request: Request<Streaming<Relayed>>,
    ) -> Result<Response<BoxStream<Relayed>>, Status> {
        let who = Arc::new(self.check_caller(&request).await?);
        let peers = self.peers.clone();
        let proposals = self.proposals.clone();
        let mut listener_closing = self.listener_closing.clone();
        let listener_closing = async move { until_true(&mut listener_closing).await };
        let batches = request.into_inner().take_until(listener_closing);
        Ok(Response::new(relay::serve(batches, move |batch| {
            let peers = peers.clone();
            let proposals = proposals.clone();
            let who = who.clone();
            Box::pin(async move {
                // The caller may have been removed since it opened the stream.
                peers.check_caller(&who).await?;
                let commands = batch.part.unwrap_or_default();
                let checks = batch.token_checks.unwrap_or_default();
                forward::serve(&peers.node, &proposals, &commands, &checks).await
            })
        })))
    }

    async fn change_membership(
        &self,
        request: Request<Payload>,
    ) -> Result<Response<Payload>, Status> {
        self.check_caller(&request).await?;
        let change = body("change", request.get_ref())?;
        // A node that does not lead does not pass the request on: one hop at most.
        let node = &self.peers.node;
        let answer = if node.leadership().is_some() {
            self.changes.change_as_leader(change).await
        } else {
            ChangeAnswer::Elsewhere(node.why_no_leader())
        };
        payload("word", &answer).map(Response::new)
    }

    async fn read_archive(&self, request: Request<Payload>) -> Result<Response<Payload>, Status> {
        self.check_caller(&request).await?;
        let (invoices, audit) = body("position", request.get_ref())?;
        let page =
            self.archivist
                .page_after(invoices, audit)
                .await
                .map_err(|error| match error {
                    // The caller asks another node.
                    StoreError::ArchiveDamaged { .. } => Status::data_loss(error.to_string()),
                    error => self.disk_failed(error),
                })?;
        let mut response = Response::new(payload("archive page", &page)?);
        if self.archivist.archive().compresses() {
            response
                .metadata_mut()
                .insert(COMPRESSES_ARCHIVE, 1_u16.into());
        }
        Ok(response)
    }

    async fn read_records(&self, request: Request<Payload>) -> Result<Response<Payload>, Status> {
        self.check_caller(&request).await?;
        let wanted = body("wanted rows", request.get_ref())?;
        let rows = peer_archives::serve(&self.archivist, wanted).await?;
        payload("rows", &rows).map(Response::new)
    }

    async fn read_snapshot(&self, request: Request<Payload>) -> Result<Response<Answers>, Status> {
        self.check_caller(&request).await?;
        let log = body("indexes", request.get_ref())?;
        let pieces = lost_snapshot::serve(&self.snapshots, log).await?;
        Ok(Response::new(pieces))
    }

    async fn read_index(&self, request: Request<Payload>) -> Result<Response<Payload>, Status> {
        self.check_caller(&request).await?;
        linearizable::serve(&self.peers.node).await
    }

    async fn take_due(&self, request: Request<Payload>) -> Result<Response<Payload>, Status> {
        self.check_caller(&request).await?;
        let wanted = body("due request", request.get_ref())?;
        let taken = self.due.take_here(&wanted).await;
        Ok(Response::new(payload("due invoices", &taken)?))
    }
}

/// Clears the node's status when a snapshot was received or given up.
struct ClearReceiving<'a>(&'a watch::Sender<Option<Receiving>>);

impl Drop for ClearReceiving<'_> {
    fn drop(&mut self) {
        self.0.send_replace(None);
    }
}

impl PeerService {
    fn disk_failed(&self, error: StoreError) -> Status {
        let status = Status::unavailable(error.to_string());
        if error.is_fatal() {
            self.peers.node.fail_stop.trip(error);
        } else {
            tracing::warn!(%error, "a snapshot of the leader was not received");
        }
        status
    }

    /// Fetches what the sender of a snapshot has archived and this node has not. After a broken
    /// connection, the next attempt continues where this one ended.
    async fn fetch_archive(
        &self,
        sender: &Introduction,
        header: &SnapshotHeader,
    ) -> Result<(), Status> {
        let members = header.description.meta.last_membership.membership().nodes();
        let mut others = members.filter(|(node, _)| ![sender.from, sender.to].contains(node));
        let mut source = (sender.from, &sender.from_raft);
        let mut position = self
            .archivist
            .position()
            .await
            .map_err(|error| self.disk_failed(error))?;
        loop {
            let from_sender = source.0 == sender.from;
            let page = match self.archive_page(source, position).await {
                Ok(page) => page,
                Err(status) if from_sender && status.code() != Code::DataLoss => {
                    return Err(status);
                }
                // The sender's archive is damaged. Another member is asked instead. If its archive
                // lags, a repair adds the rest.
                Err(status) => {
                    let Some((node, peer)) = others.next() else {
                        tracing::warn!(reason = status.message(), "no member can send its archive");
                        return Err(Status::unavailable(status.message()));
                    };
                    source = (*node, &peer.raft);
                    continue;
                }
            };
            let complete = page.complete.is_some();
            let stored = self.archivist.store(position, page).await;
            position = stored.map_err(|error| self.disk_failed(error))?;
            if complete {
                return Ok(());
            }
        }
    }

    async fn archive_page(
        &self,
        (node, address): (u64, &String),
        after: ArchivePosition,
    ) -> Result<ArchivePage, Status> {
        let links = &self.peers.links;
        let patience = self.peers.node.config.call_timeout;
        let mut link = links.to(node, address, Lane::Snapshots)?;
        let request = link.request(payload("position", &(after.invoices, after.audit))?);
        let page = link.client.read_archive(request);
        let page = self.peers.node.within(patience, page).await;
        let late = || Status::deadline_exceeded(format!("node {node} does not send its archive"));
        let page = page.ok_or_else(late)??;
        if page.metadata().contains_key(COMPRESSES_ARCHIVE) {
            self.archivist.archive().start_compressing();
        }
        body("archive page", page.get_ref())
    }

    /// Writes a snapshot to this node's store. Keeps it only if length and checksum match the
    /// header.
    async fn receive(
        &self,
        sender: &Introduction,
        header: &SnapshotHeader,
        mut pieces: Streaming<Payload>,
    ) -> Result<SnapshotFile, Status> {
        let failed = |error| self.disk_failed(error);
        let index = header
            .description
            .meta
            .last_log_id
            .map_or(0, |last| last.index);
        let meta = header
            .description
            .encode()
            .map_err(|error| Status::internal(error.to_string()))?;
        // The leader backs off, and offers the snapshot again.
        self.snapshots
            .check_free_space(header.bytes)
            .map_err(failed)?;
        let mut writer = self.snapshots.create(index, meta).await.map_err(failed)?;
        let mut receiving = Receiving {
            received: 0,
            bytes: header.bytes,
        };
        let _clear = ClearReceiving(&self.receiving);
        while let Some(piece) = pieces.message().await? {
            receiving.received = receiving.received.saturating_add(piece.body.len() as u64);
            self.receiving.send_replace(Some(receiving));
            if receiving.received > header.bytes {
                return Err(Status::invalid_argument(
                    "a snapshot is longer than its header says",
                ));
            }
            writer.write(piece.body).await.map_err(failed)?;
        }
        // Before the snapshot counts: a node that starts from it needs these records.
        self.fetch_archive(sender, header).await?;
        let expected = SnapshotSum {
            bytes: header.bytes,
            crc32c: header.crc32c,
        };
        let info = writer.finish(Some(expected)).await.map_err(failed)?;
        Ok(SnapshotFile::new(
            &info,
            header.description.ids_used.clone(),
        ))
    }
}
