//! Fetches a snapshot from another node when a start finds that no intact one reaches the log, and
//! answers such requests. The node still has its log and its vote, so it keeps its id.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use billing_env::{Clock, within};
use billing_proto::raft::Payload;
use billing_store::{SnapshotStore, SnapshotSum};
use futures::{StreamExt, stream};
use openraft::RaftLogReader as _;
use openraft::storage::RaftLogStorage as _;
use tonic::codegen::BoxStream;
use tonic::{Code, Status};

use crate::node::config::NodeConfig;
use crate::raft::links::{Lane, Links, body, payload};
use crate::raft::log::LogStore;
use crate::raft::snapshot::SnapshotDescription;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::LogId;

/// For each message of a node.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Before the nodes that have not answered are asked again. They may be starting too.
const PAUSE: Duration = Duration::from_millis(500);

/// The first message: the description, the length and the checksum. The pieces follow.
type Header = (SnapshotDescription, u64, u32);

pub(in crate::node) struct LostSnapshot<'a> {
    pub config: &'a NodeConfig,
    pub clock: &'a dyn Clock,
    pub links: &'a Links,
    pub snapshots: &'a dyn SnapshotStore,
    pub log: LogStore,
}

impl LostSnapshot<'_> {
    /// Fetches and stores a snapshot of another node, if no intact one of this node reaches its
    /// log. Asks the other nodes in turn, for `lost_snapshot_patience` at most. If none can be
    /// fetched, the start fails afterwards.
    pub async fn replace(mut self, machine: &StateMachine) {
        if self.config.lost_snapshot_patience.is_zero() {
            return;
        }
        // Read before the check, which removes damaged snapshots from the list.
        let mut others = self.members();
        if !machine.lacks_snapshot().await {
            return;
        }
        let deadline = self.clock.monotonic() + self.config.lost_snapshot_patience;
        while !others.is_empty() && self.clock.monotonic() < deadline {
            for (node, address) in others.clone() {
                match self.fetch(node, &address).await {
                    Ok(()) => {
                        return tracing::info!(node, "fetched a snapshot for the damaged one");
                    }
                    Err(status) => {
                        tracing::warn!(node, reason = status.message(), "no snapshot was fetched");
                        if status.code() == Code::NotFound {
                            others.remove(&node);
                        }
                    }
                }
            }
            self.clock.sleep(PAUSE).await;
        }
    }

    /// The addresses of the other nodes, from the settings and the snapshots' descriptions.
    fn members(&self) -> BTreeMap<u64, String> {
        let mut members = self.config.members.clone();
        for info in self.snapshots.list().iter().rev() {
            if let Ok(description) = SnapshotDescription::decode(&info.meta) {
                let listed = description.meta.last_membership.membership().nodes();
                members.extend(listed.map(|(node, peer)| (*node, peer.clone())));
            }
        }
        members.remove(&self.config.node);
        members
            .into_iter()
            .map(|(node, peer)| (node, peer.raft))
            .collect()
    }

    async fn fetch(&mut self, node: u64, address: &str) -> Result<(), Status> {
        let state = self.log.get_log_state().await?;
        let (purged, last) = state
            .last_purged_log_id
            .zip(state.last_log_id)
            .ok_or_else(|| Status::not_found("the log is empty"))?;
        let mut link = self.links.to(node, address, Lane::Snapshots)?;
        let request = link.request(payload("indexes", &(purged.index, last.index))?);
        let answer = timely(self.clock, link.client.read_snapshot(request)).await?;
        let mut pieces = answer.into_inner();
        let header = timely(self.clock, pieces.message()).await?;
        let (description, bytes, crc32c): Header =
            body("snapshot header", &header.unwrap_or_default())?;
        let end = match description.meta.last_log_id {
            Some(end) if self.continues(end, purged, last).await? => end,
            Some(_) | None => return Err(Status::not_found("its snapshot does not fit this log")),
        };
        let meta = description.encode().map_err(internal)?;
        let mut writer = self
            .snapshots
            .create(end.index, meta)
            .await
            .map_err(internal)?;
        while let Some(piece) = timely(self.clock, pieces.message()).await? {
            writer.write(piece.body).await.map_err(internal)?;
        }
        let written = writer.finish(Some(SnapshotSum { bytes, crc32c })).await;
        written.map(drop).map_err(internal)
    }

    /// Whether this node's log has the same entries as a snapshot that ends at `end`, as far as
    /// both reach. Otherwise the log has entries that only a leader may replace.
    async fn continues(&mut self, end: LogId, purged: LogId, last: LogId) -> Result<bool, Status> {
        if end.index <= purged.index {
            return Ok(end == purged);
        } else if end.index > last.index {
            return Ok(end.leader_id == last.leader_id);
        }
        let entries = self.log.try_get_log_entries(end.index..=end.index).await?;
        Ok(entries.first().is_some_and(|entry| entry.log_id == end))
    }
}

/// Answers `ReadSnapshot` for a log from `purged` to `last`: with the newest snapshot that ends
/// within it, or else the oldest one beyond it.
pub(in crate::node) async fn serve(
    snapshots: &Arc<dyn SnapshotStore>,
    (purged, last): (u64, u64),
) -> Result<BoxStream<Payload>, Status> {
    let mut listed = snapshots.list();
    listed.retain(|info| info.id.index >= purged);
    let info = listed
        .iter()
        .find(|info| info.id.index <= last)
        .or(listed.last())
        .ok_or_else(|| Status::not_found("its snapshots are older than this log"))?;
    let description = SnapshotDescription::decode(&info.meta).map_err(internal)?;
    let header: Header = (description, info.sum.bytes, info.sum.crc32c);
    let header = payload("snapshot header", &header);
    let reader = snapshots.read(info.id).await.map_err(internal)?;
    let pieces = stream::try_unfold(reader, |mut reader| async move {
        let piece = reader.next().await.map_err(internal)?;
        Ok(piece.map(|body| (Payload { body }, reader)))
    });
    Ok(Box::pin(stream::iter([header]).chain(pieces)))
}

async fn timely<T>(
    clock: &dyn Clock,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let answer = within(clock, ANSWER_TIMEOUT, call).await;
    answer.ok_or_else(|| Status::deadline_exceeded("no answer in time"))?
}

fn internal(error: impl std::fmt::Display) -> Status {
    Status::internal(error.to_string())
}
