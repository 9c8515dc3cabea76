//! Sends openraft's messages to one other node. Every call has a time-out.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use billing_proto::raft::Payload;
use futures::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RPCTypes, RaftNetworkFactory,
};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::sleep;
use tonic::{Code, Response, Status};

use super::acknowledgements::{Acknowledgement, Acknowledgements};
use super::election_delay::{ElectionDelay, VOTE_WAIT_MAX};
use super::fail_stop::FailStop;
use super::free_space::PeerFreeSpace;
use super::links::{Lane, Link, Links, body, payload};
use super::messages::{AppendAnswer, VoteMessage};
use super::peer_releases::PeerReleases;
use super::restored_peers::LatestRestore;
use super::snapshot::{Snapshot, SnapshotDescription, SnapshotFile, SnapshotHeader};
use super::transfers::Transfers;
use super::types::{Peer, SnapshotMeta, TypeConfig, Vote};

type Rpc<T> = Result<T, RPCError<TypeConfig>>;

/// How long a new commit index may wait for the next entry, to travel with it. Reads and waiters on
/// the follower wait as long.
const COMMIT_WAITS: Duration = Duration::from_millis(2);

/// The pause after an append stream failed. After a stall of the whole cluster all connections are
/// replaced, and sessions expire while no entry is committed.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

/// Pieces of a snapshot read ahead of the network.
const SNAPSHOT_PIECES_AHEAD: usize = 4;
/// The slowest rate, in bytes per second, at which a node may install a snapshot. A million
/// invoices took 27 s on two busy cores. A node that vanishes meanwhile breaks the connection much
/// earlier.
const INSTALLED_PER_SECOND_MIN: u64 = 1024 * 1024;

/// Makes a client per node and lane.
#[derive(Clone)]
pub struct Network {
    pub links: Links,
    pub me: u64,
    pub snapshots: Arc<dyn billing_store::SnapshotStore>,
    /// An append stream that does not open, or gives no answer, for this long is given up and
    /// opened again.
    pub patience: Duration,
    /// The snapshots that are being sent.
    pub transfers: Transfers,
    pub acknowledged: Acknowledgements,
    pub peer_free_space: PeerFreeSpace,
    pub peer_releases: PeerReleases,
    pub silence: Silence,
    pub election_delay: ElectionDelay,
    pub latest_restore: LatestRestore,
    pub stragglers: Stragglers,
    pub fail_stop: FailStop,
}

/// The nodes whose append stream is to fail at its next answer. Clones share them.
///
/// openraft purges no entry that an open append stream has yet to send. So a node that keeps
/// answering, but more slowly than the log grows, would fill the leader's disk and memory. After
/// the failure, openraft purges the log and sends that node a snapshot.
#[derive(Clone, Default)]
pub struct Stragglers(Arc<Mutex<BTreeSet<u64>>>);

impl Stragglers {
    /// Replaces the nodes.
    pub fn set(&self, nodes: BTreeSet<u64>) {
        *self.0.lock() = nodes;
    }

    /// Fails once for each time that `node` was set. A heartbeat never fails: its failure would
    /// free no entry, and the stream of entries would go on.
    fn check(&self, node: u64, lane: Lane) -> Rpc<()> {
        if lane == Lane::Entries && self.0.lock().remove(&node) {
            let why = "it lags too far to catch up from the log";
            return Err(failure(Status::aborted(why)));
        }
        Ok(())
    }
}

/// While this is set, the node sends no appends and no heartbeats. Messages already on a stream
/// still arrive. Clones share the flag.
#[derive(Clone, Default)]
pub struct Silence(Arc<AtomicBool>);

impl Silence {
    /// With `true`, stops this node's appends and heartbeats. With `false`, lets them go on.
    pub fn set(&self, silent: bool) {
        self.0.store(silent, Ordering::Relaxed);
    }

    fn is_on(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    fn check(&self) -> Rpc<()> {
        if self.is_on() {
            let kept =
                Status::unavailable("this node heard no majority, and is silent for a while");
            return Err(failure(kept));
        }
        Ok(())
    }
}

impl Network {
    fn client(&self, target: u64, peer: &Peer, lane: Lane) -> PeerClient {
        PeerClient {
            link: self.links.to(target, &peer.raft, lane),
            network: self.clone(),
            target,
            address: peer.raft.clone(),
            lane,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerClient;

    async fn new_client(&mut self, target: u64, node: &Peer) -> PeerClient {
        self.client(target, node, Lane::Entries)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Peer) -> PeerClient {
        self.client(target, node, Lane::Heartbeats)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Peer) -> PeerClient {
        self.client(target, node, Lane::Snapshots)
    }
}

/// The client for one other node.
pub struct PeerClient {
    link: Result<Link, Status>,
    network: Network,
    target: u64,
    address: String,
    lane: Lane,
}

impl PeerClient {
    fn timeout(&self, action: RPCTypes, timeout: Duration) -> RPCError<TypeConfig> {
        RPCError::Timeout(Timeout {
            action,
            id: self.network.me,
            target: self.target,
            timeout,
        })
    }

    async fn within<T>(
        &self,
        limit: Duration,
        action: RPCTypes,
        work: impl Future<Output = Rpc<T>>,
    ) -> Rpc<T> {
        let done = tokio::time::timeout(limit, work).await;
        done.unwrap_or_else(|_| Err(self.timeout(action, limit)))
    }

    /// Fails for a node that has named a release which is too old.
    fn link(&self) -> Rpc<Link> {
        let releases = &self.network.peer_releases;
        releases.check(self.target).map_err(failure)?;
        self.link.clone().map_err(failure)
    }

    async fn open(
        &self,
        requests: impl Stream<Item = Payload> + Send + 'static,
    ) -> Rpc<tonic::Streaming<Payload>> {
        self.network.silence.check()?;
        let mut link = self.link()?;
        let mut request = link.request(requests);
        let acknowledged = &self.network.acknowledged;
        acknowledged
            .add_to_request(self.target, &mut request)
            .map_err(failure)?;
        let free_by_node = &self.network.peer_free_space;
        match link.client.append(request).await {
            Ok(response) => {
                free_by_node.answered(self.target, response.metadata());
                Ok(response.into_inner())
            }
            Err(status) => {
                free_by_node.did_not_answer(self.target);
                self.network
                    .latest_restore
                    .note_refusal(&self.address, &status);
                Err(failure(status))
            }
        }
    }

    /// One request and its answer, within `limit`.
    async fn unary<Q, A, F, Fut>(
        &self,
        action: RPCTypes,
        label: &'static str,
        request: &Q,
        limit: Duration,
        call: F,
    ) -> Rpc<A>
    where
        Q: Serialize,
        A: DeserializeOwned,
        F: FnOnce(Link, tonic::Request<Payload>) -> Fut,
        Fut: Future<Output = Result<Response<Payload>, Status>>,
    {
        let link = self.link()?;
        let request = link.request(payload(label, request).map_err(failure)?);
        let answer = async { call(link, request).await.map_err(failure) };
        let response = self.within(limit, action, answer).await?;
        body(label, response.get_ref()).map_err(failure)
    }
}

fn append_answer(message: Result<Payload, Status>) -> Rpc<AppendResult<TypeConfig>> {
    let message = message.map_err(failure)?;
    let answer: AppendAnswer = body("append answer", &message).map_err(failure)?;
    Ok(answer.into())
}

/// After Unreachable openraft backs off. After any other error it tries again soon.
fn failure(status: Status) -> RPCError<TypeConfig> {
    match status.code() {
        Code::Unavailable | Code::FailedPrecondition | Code::Unauthenticated | Code::Internal => {
            RPCError::Unreachable(Unreachable::new(&status))
        }
        _ => RPCError::Network(NetworkError::new(&status)),
    }
}

/// The time that a node may take to install a complete snapshot of `bytes`.
fn installed_within(limit: Duration, bytes: u64) -> Duration {
    limit.saturating_add(Duration::from_secs(bytes / INSTALLED_PER_SECOND_MIN))
}

/// Drops requests that the next one makes needless. openraft tells each follower of each commit in
/// a message of its own, and under load the next entry, which carries the commit index too, follows
/// at once. Each message saved is one wake-up less on both nodes. Answers name the entry that they
/// reach, so none is missed.
fn without_superseded<S>(input: S) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin,
{
    // One timer for all waits. A later deadline for a pending timer does not wake the runtime's
    // driver, but a new timer that is due first does.
    let waits = Box::pin(sleep(COMMIT_WAITS));
    let state = (input.fuse(), None, waits);
    futures::stream::unfold(state, |(mut input, carried, mut waits)| async move {
        let mut request = match carried {
            Some(carried) => carried,
            None => input.next().await?,
        };
        let mut carried = None;
        while request.entries.is_empty() && carried.is_none() {
            waits.as_mut().reset(sleep(COMMIT_WAITS).deadline());
            tokio::select! {
                biased;
                next = input.next() => match next {
                    Some(next) if is_superseded(&request, &next) => request = next,
                    Some(next) => carried = Some(next),
                    None => break,
                },
                // No entry came in time, so the commit index is sent alone.
                () = &mut waits => break,
            }
        }
        Some((request, (input, carried, waits)))
    })
}

/// Whether `next` carries all information of `request`, which has no entries.
fn is_superseded(
    request: &AppendEntriesRequest<TypeConfig>,
    next: &AppendEntriesRequest<TypeConfig>,
) -> bool {
    request.vote == next.vote
        && request.prev_log_id == next.prev_log_id
        && request.leader_commit <= next.leader_commit
}

impl NetBackoff<TypeConfig> for PeerClient {
    /// Snapshots keep openraft's longer pause.
    fn backoff(&self) -> Option<Backoff> {
        (self.lane == Lane::Entries).then(|| Backoff::new(std::iter::repeat(RECONNECT_PAUSE)))
    }
}

/// Heartbeats and probes use a stream with one request.
impl NetStreamAppend<TypeConfig> for PeerClient {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Rpc<BoxStream<'s, Rpc<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            // openraft's time-out is shorter than one heartbeat interval. A busy node can answer
            // later each time, and its answers must still renew the leader's lease: the answers to
            // entries are too late for that if the disk is slow.
            let patience = self.network.patience;
            let asked = Arc::new(AtomicU64::new(0));
            let counter = asked.clone();
            // All requests of a stream have the vote of the first one.
            let vote = Arc::new(OnceLock::new());
            let first = vote.clone();
            let requests = without_superseded(input).map(move |request| {
                counter.fetch_add(1, Ordering::Relaxed);
                first.get_or_init(|| request.vote);
                payload("append", &request)
            });
            // A request that cannot be encoded ends the stream. Skipping it would leave a gap in
            // the follower's log.
            let silence = self.network.silence.clone();
            let requests = requests
                .take_while(move |request| std::future::ready(request.is_ok() && !silence.is_on()))
                .filter_map(|request| std::future::ready(request.ok()));
            let opened = self.within(patience, RPCTypes::AppendEntries, self.open(requests));
            let answers = opened.await?;
            let timeout = self.timeout(RPCTypes::AppendEntries, patience);
            let target = self.target;
            let lane = self.lane;
            let acknowledged = self.network.acknowledged.clone();
            let stragglers = self.network.stragglers.clone();
            let stream = futures::stream::unfold(Some((answers, 0)), move |state| {
                let asked = asked.clone();
                let timeout = timeout.clone();
                let vote = vote.clone();
                let acknowledged = acknowledged.clone();
                let stragglers = stragglers.clone();
                async move {
                    let (mut answers, answered) = state?;
                    loop {
                        let waiting = asked.load(Ordering::Relaxed) > answered;
                        let next = match tokio::time::timeout(patience, answers.next()).await {
                            Ok(next) => next?,
                            // The stream is idle: no request was open when the wait began.
                            Err(_) if !waiting => continue,
                            Err(_) => return Some((Err(timeout), None)),
                        };
                        let result = stragglers
                            .check(target, lane)
                            .and_then(|()| append_answer(next));
                        if let (Ok(Ok(Some(matching))), Some(&vote)) = (&result, vote.get()) {
                            let index = matching.index;
                            acknowledged.record(target, Acknowledgement { vote, index });
                        }
                        let goes_on = matches!(result, Ok(Ok(_)));
                        return Some((result, goes_on.then_some((answers, answered + 1))));
                    }
                }
            });
            Ok(Box::pin(stream) as BoxStream<'s, _>)
        })
    }
}

impl NetVote<TypeConfig> for PeerClient {
    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        // The voter saves its vote before it answers. openraft ignores an answer that comes after
        // the election.
        self.unary(
            RPCTypes::Vote,
            "vote",
            &VoteMessage::from(rpc),
            option.soft_ttl().max(VOTE_WAIT_MAX),
            |mut link, request| async move { link.client.vote(request).await },
        )
        .await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        // openraft asks again after the next election timeout.
        if !self.network.election_delay.is_over() {
            let why = "the last election may still be under way on slow disks";
            return Err(failure(Status::unavailable(why)));
        }
        self.unary(
            RPCTypes::PreVote,
            "pre-vote",
            &VoteMessage::from(rpc),
            option.soft_ttl(),
            |mut link, request| async move { link.client.pre_vote(request).await },
        )
        .await
    }
}

impl NetSnapshot<TypeConfig> for PeerClient {
    type SnapshotData = SnapshotFile;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let _transfer = self.network.transfers.begin();
        let sending = self.send_snapshot(vote, snapshot.meta, snapshot.snapshot, &option);
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = sending => sent.map_err(StreamingError::from),
        }
    }
}

impl NetTransferLeader<TypeConfig> for PeerClient {
    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        self.unary(
            RPCTypes::TransferLeader,
            "transfer",
            &req,
            option.soft_ttl(),
            |mut link, request| async move { link.client.transfer_leader(request).await },
        )
        .await
    }
}

impl PeerClient {
    async fn send_snapshot(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        file: SnapshotFile,
        option: &RPCOption,
    ) -> Rpc<SnapshotResponse<TypeConfig>> {
        let mut link = self.link()?;
        // A disk that cannot be read ends this node. openraft would treat it as a network error and
        // try for ever.
        let unreadable = |error: billing_store::StoreError| {
            let for_openraft = NetworkError::new(&error);
            if error.is_fatal() && billing_core::rule!(UnreadableSnapshotStopsNode) {
                self.network.fail_stop.trip(error);
            }
            RPCError::Network(for_openraft)
        };
        let mut reader = self
            .network
            .snapshots
            .read(file.id)
            .await
            .map_err(unreadable)?;
        let header = SnapshotHeader {
            vote,
            description: SnapshotDescription {
                meta,
                ids_used: (*file.ids_used).clone(),
            },
            bytes: file.sum.bytes,
            crc32c: file.sum.crc32c,
        };
        let header = payload("snapshot header", &header).map_err(failure)?;
        let (pieces, queued) = tokio::sync::mpsc::channel::<Payload>(SNAPSHOT_PIECES_AHEAD);
        // If the other node takes no piece for this long, it has stopped reading.
        let limit = option.hard_ttl();
        let install_limit = installed_within(limit, file.sum.bytes);
        let feed = async {
            let mut next = Some(header);
            while let Some(piece) = next {
                match tokio::time::timeout(limit, pieces.send(piece)).await {
                    Ok(Ok(())) => {}
                    // The call has ended, and its result says why.
                    Ok(Err(_)) => return Ok(()),
                    Err(_) => return Err(self.timeout(RPCTypes::InstallSnapshot, limit)),
                }
                next = reader
                    .next()
                    .await
                    .map_err(unreadable)?
                    .map(|body| Payload { body });
            }
            drop(pieces);
            Ok(())
        };
        let request = link.request(tokio_stream::wrappers::ReceiverStream::new(queued));
        let call = async { link.client.install_snapshot(request).await.map_err(failure) };
        tokio::pin!(call, feed);
        let response = tokio::select! {
            biased;
            response = &mut call => response,
            fed = &mut feed => {
                fed?;
                self.within(install_limit, RPCTypes::InstallSnapshot, call).await
            }
        };
        body("snapshot answer", response?.get_ref()).map_err(failure)
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Entry, log_id_at as at};

    /// An append from the leader of `term` with `entries` after entry 7, committed up to `commit`.
    fn append(term: u64, entries: u64, commit: u64) -> AppendEntriesRequest<TypeConfig> {
        let entry = |index| Entry {
            log_id: at(index),
            payload: EntryPayload::Blank,
        };
        AppendEntriesRequest {
            vote: Vote::new_committed(term, 1),
            prev_log_id: Some(at(7)),
            entries: (8..8 + entries).map(entry).collect(),
            leader_commit: Some(at(commit)),
        }
    }

    async fn sent(input: Vec<AppendEntriesRequest<TypeConfig>>) -> Vec<(u64, usize, Option<u64>)> {
        without_superseded(futures::stream::iter(input))
            .map(|request| {
                let commit = request.leader_commit.map(|commit| commit.index);
                (request.vote.leader_id.term, request.entries.len(), commit)
            })
            .collect()
            .await
    }

    #[test]
    fn a_large_snapshot_may_take_long_to_install() {
        let limit = Duration::from_secs(30);
        assert_eq!(installed_within(limit, 5_000), limit);
        // A million invoices, with more time than a machine with two cores took that ran four
        // nodes, clients and compilers.
        assert!(installed_within(limit, 124_000_000) > Duration::from_secs(4 * 27));
    }

    #[tokio::test]
    async fn a_commit_index_travels_with_the_next_entry() {
        let behind = vec![append(1, 0, 6), append(1, 0, 7), append(1, 2, 7)];
        assert_eq!(sent(behind).await, [(1, 2, Some(7))]);
    }

    #[tokio::test]
    async fn a_commit_index_without_a_next_entry_is_sent_alone() {
        assert_eq!(sent(vec![append(1, 0, 7)]).await, [(1, 0, Some(7))]);
        // A stream that stays open without another request.
        let silent = futures::stream::iter([append(1, 0, 7)]).chain(futures::stream::pending());
        let mut requests = std::pin::pin!(without_superseded(silent));
        let alone = requests.next().await.map(|request| request.leader_commit);
        assert_eq!(alone, Some(Some(at(7))));
    }

    #[tokio::test]
    async fn a_request_that_the_next_one_does_not_cover_is_sent_before_it() {
        let other_leader = vec![append(1, 0, 7), append(2, 1, 7)];
        assert_eq!(sent(other_leader).await, [(1, 0, Some(7)), (2, 1, Some(7))]);
        let lower_commit = vec![append(1, 0, 7), append(1, 1, 6)];
        assert_eq!(sent(lower_commit).await, [(1, 0, Some(7)), (1, 1, Some(6))]);
        let mut elsewhere = append(1, 1, 7);
        elsewhere.prev_log_id = Some(at(5));
        assert_eq!(
            sent(vec![append(1, 0, 7), elsewhere]).await,
            [(1, 0, Some(7)), (1, 1, Some(7))]
        );
    }

    #[test]
    fn only_the_entries_of_a_straggler_fail_and_only_once() {
        let stragglers = Stragglers::default();
        stragglers.set(BTreeSet::from([9]));
        assert!(stragglers.check(9, Lane::Heartbeats).is_ok());
        assert!(stragglers.check(2, Lane::Entries).is_ok());
        assert!(stragglers.check(9, Lane::Entries).is_err());
        assert!(stragglers.check(9, Lane::Entries).is_ok());
    }
}
