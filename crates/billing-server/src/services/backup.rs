//! Snapshots on request, and backups: the whole ledger as a stream that the client writes to a
//! file. A slow client delays only its own stream.

use billing_core::WallTime;
use billing_proto::backup::{CHUNK_BYTES_MAX, Composer};
use billing_proto::{convert, status::not_applied, v1};
use futures::{StreamExt, stream};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::backend::Backend;
use super::failures::{call_failed, disk_failed};
use crate::raft::pieces::Pieces;

pub type Parts = BoxStream<v1::BackupResponse>;

/// Answers TakeSnapshot once this node has a durable snapshot of its applied state.
pub async fn take_snapshot(
    backend: &Backend,
    _request: Request<v1::TakeSnapshotRequest>,
) -> Result<Response<v1::TakeSnapshotResponse>, Status> {
    let taken = backend.node.take_snapshot().await.map_err(call_failed)?;
    Ok(Response::new(v1::TakeSnapshotResponse {
        index: taken.index,
        bytes: taken.bytes,
    }))
}

/// Answers Backup with a stream of this node's ledger, including its archived records. Fails if the
/// archive lacks records. The stream ends without its trailer when the node shuts down.
pub async fn stream(
    backend: &Backend,
    _request: Request<v1::BackupRequest>,
) -> Result<Response<Parts>, Status> {
    let archivist = backend.node.archivist();
    // The client asks another node.
    let has_all = archivist.check_has_all_records().await;
    has_all.map_err(disk_failed)?;
    let copy = backend.node.copy().map_err(call_failed)?;
    archivist.written(archivist.queued()).await;
    // A follower may be behind. A rejection would be final, so the client would not ask again.
    let ledger_id = copy
        .ledger
        .ledger_id()
        .ok_or_else(|| not_applied("this node has no ledger yet"))?;
    let header = v1::BackupHeader {
        format: 0,
        ledger_format: u32::from(copy.ledger.format()),
        ledger_id: ledger_id.to_string(),
        applied_index: copy.index,
        cluster_time_ms: copy.ledger.now().0,
        wall_time: Some(convert::timestamp(WallTime(copy.wall_ms))),
        node_id: copy.node,
        version: billing_env::VERSION.to_owned(),
        state_hash: copy.ledger.state_hash().to_vec(),
    };
    let (composer, first) = Composer::begin(header);
    let pieces = backend
        .node
        .pieces(copy.ledger, CHUNK_BYTES_MAX)
        .map_err(|error| Status::internal(error.to_string()))?;
    // The permit is held until the stream is dropped. It bounds how many copies of the ledger are
    // in memory.
    let permit = copy.permit;
    let rest = stream::try_unfold((Some(composer), pieces, permit), |state| async move {
        let (Some(composer), pieces, permit) = state else {
            return Ok(None);
        };
        let (part, composer, pieces) = next(composer, pieces).await?;
        Ok::<_, Status>(Some((part, (composer, pieces, permit))))
    });
    let parts = stream::once(std::future::ready(Ok(first))).chain(rest);
    // A client recognizes a backup that is cut off here by its missing trailer.
    Ok(Response::new(Box::pin(
        parts.take_until(backend.stopping()),
    )))
}

async fn next(
    mut composer: Composer,
    mut pieces: Pieces,
) -> Result<(v1::BackupResponse, Option<Composer>, Pieces), Status> {
    let piece = pieces
        .next()
        .await
        .map_err(|error| Status::internal(error.to_string()))?;
    Ok(match piece {
        Some(piece) => (composer.chunk(piece.into()), Some(composer), pieces),
        None => (composer.end(), None, pieces),
    })
}
