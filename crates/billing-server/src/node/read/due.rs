//! Hands out due invoices from the leader's queue, and fills that queue when it is first needed.
//! Writes no log entry. See docs/internals/due-invoices.md.

use std::sync::Arc;
use std::time::Duration;

use billing_core::due_call::DueCall;
use billing_core::due_queue::{DueInvoices, DueQueue, DueRequest};
use billing_core::limits::PAGE_MAX;
use billing_core::release::DUE_INVOICES;
use billing_core::{InvoiceId, Ledger, Stamp};
use tokio::sync::{Notify, watch};
use tonic::Status;

use crate::node::disk::peer_archives::PeerArchives;
use crate::node::raft_node::RaftNode;
use crate::raft::error::CallError;
use crate::raft::links::{Lane, body, payload};
use crate::raft::replica::LeadersQueue;
use crate::raft::types::LeaderId;

/// A call waits this long for the queue to fill, and then gets what the queue has so far.
const FILL_AWAITED: Duration = Duration::from_secs(1);
/// A fill lets the heartbeats run after this many invoices. A leader that is silent for long loses
/// its office, and the next one would fill its own queue.
const FILL_STEP: usize = 100;
/// The queue counts in cluster time, and due dates follow the wall clock. So it is filled anew
/// when that clock has jumped by this much.
const WALL_JUMP_MS_MAX: u64 = 5_000;

type Answer = Result<DueInvoices, CallError>;

/// The way to the queue of due invoices.
pub(crate) struct Due {
    archive: PeerArchives,
    wanted: Notify,
    filled: watch::Sender<()>,
}

impl Due {
    pub fn new(archive: PeerArchives) -> Self {
        Self {
            archive,
            wanted: Notify::new(),
            filled: watch::Sender::new(()),
        }
    }

    fn node(&self) -> &RaftNode {
        &self.archive.peers.node
    }

    /// Takes due invoices, here or at the leader. Does not wait for any to become due.
    pub async fn take(&self, request: &DueRequest) -> Answer {
        let node = self.node();
        if node.leadership().is_some() {
            return self.take_here(request).await;
        }
        let patience = FILL_AWAITED + node.config.election_timeout_max;
        let answer = node.within(patience, self.take_at_leader(request)).await;
        let late = || CallError::not_applied("the leader did not answer in time");
        answer.unwrap_or_else(|| Err(late()))
    }

    async fn take_at_leader(&self, request: &DueRequest) -> Answer {
        let node = self.node();
        let (leader, peer) = node.leader().ok_or_else(|| node.no_leader())?;
        let failed = |status: Status| {
            CallError::not_applied(format!("the leader, node {leader}: {}", status.message()))
        };
        let links = &self.archive.peers.links;
        let mut link = links.to(leader, &peer.raft, Lane::Calls).map_err(failed)?;
        let request = link.request(payload("due request", request).map_err(failed)?);
        let response = link.client.take_due(request).await.map_err(failed)?;
        body::<Answer>("due invoices", response.get_ref()).map_err(failed)?
    }

    /// On the leader. Any other node answers with an error, and does not pass the call on.
    pub async fn take_here(&self, request: &DueRequest) -> Answer {
        let node = self.node();
        let (leadership, stamp) = leaders_stamp(node)?;
        if node.replica.state().ledger.release_in_use() < DUE_INVOICES {
            return Err(node.upgrade_unfinished());
        }
        let mut filled = self.filled.subscribe();
        if !is_filled(node, leadership, &stamp) {
            self.wanted.notify_one();
            node.within(FILL_AWAITED, filled.changed()).await;
        }
        let (_, stamp) = leaders_stamp(node)?;
        let now = stamp.proposed();
        let end_waits = |due: &mut LeadersQueue| due.queue.end_waits(now, PAGE_MAX);
        while with_queue(node, leadership, end_waits) == Some(true) {
            tokio::task::yield_now().await;
        }
        let state = node.replica.state();
        let mut providers = node.replica.providers.lock();
        let taken = with_queue(node, leadership, |due| {
            let mut taken = due
                .queue
                .take(request, &state.ledger, &mut providers, now, stamp.wall);
            if !due.is_filled {
                taken.quiet_ms = 0;
            }
            taken
        });
        taken.ok_or_else(|| CallError::not_applied("the queue of due invoices is being filled"))
    }

    /// Begins a new queue, and adds the invoices in memory and the archived ones that may need a
    /// check. The log entries that follow meanwhile reach it by themselves.
    async fn fill(&self, leadership: LeaderId, stamp: Stamp) {
        let node = self.node();
        let ledger = {
            let state = node.replica.state();
            *node.replica.due.lock() = Some(LeadersQueue {
                queue: DueQueue::default(),
                leadership,
                wall_ahead_ms: wall_ahead_ms(&stamp),
                is_filled: false,
            });
            state.ledger.copy_at(stamp)
        };
        let mut in_memory = ledger.due_calls().peekable();
        while in_memory.peek().is_some() {
            if node.leadership() != Some(leadership) {
                return;
            }
            let page = in_memory.by_ref().take(FILL_STEP).flatten().collect();
            add(node, leadership, &ledger, page);
            tokio::task::yield_now().await;
        }
        for numbers in ledger.records_to_check().chunks(FILL_STEP) {
            if node.leadership() != Some(leadership) {
                return;
            }
            let records = self.archive.records(numbers.iter().copied().collect());
            // Records that no node can read must not hold up the other invoices.
            let records = records.await.unwrap_or_else(|error| {
                tracing::warn!(%error, "the checks of some archived invoices are not handed out");
                Default::default()
            });
            let calls = records
                .iter()
                .filter_map(|record| ledger.due_call_of_record(record));
            add(node, leadership, &ledger, calls.collect());
        }
        with_queue(node, leadership, |due| due.is_filled = true);
    }
}

/// Fills the queue whenever a call lacks it. So a cluster whose applications never ask has none.
pub(crate) async fn run(due: Arc<Due>) {
    let node = due.node();
    loop {
        due.wanted.notified().await;
        if let Ok((leadership, stamp)) = leaders_stamp(node)
            && !is_filled(node, leadership, &stamp)
        {
            due.fill(leadership, stamp).await;
        }
        due.filled.send_replace(());
    }
}

fn leaders_stamp(node: &RaftNode) -> Result<(LeaderId, Stamp), CallError> {
    let leadership = node.leadership().ok_or_else(|| node.no_leader())?;
    let stamp = node.replica.clock.stamp(leadership);
    let elected = || CallError::not_applied("this node has just been elected");
    Ok((leadership, stamp.ok_or_else(elected)?))
}

/// A jump counts once the ledger believes it.
fn wall_ahead_ms(stamp: &Stamp) -> i64 {
    stamp.wall.0.cast_signed() - stamp.wall_jumped_ms.max(0) - stamp.proposed().0.cast_signed()
}

fn is_filled(node: &RaftNode, leadership: LeaderId, stamp: &Stamp) -> bool {
    let is_current = |due: &mut LeadersQueue| {
        due.is_filled && due.wall_ahead_ms.abs_diff(wall_ahead_ms(stamp)) <= WALL_JUMP_MS_MAX
    };
    with_queue(node, leadership, is_current) == Some(true)
}

/// Returns None if this leadership has no queue.
fn with_queue<T>(
    node: &RaftNode,
    leadership: LeaderId,
    work: impl FnOnce(&mut LeadersQueue) -> T,
) -> Option<T> {
    let mut due = node.replica.due.lock();
    due.as_mut()
        .filter(|due| due.leadership == leadership)
        .map(work)
}

fn add(node: &RaftNode, leadership: LeaderId, ledger: &Ledger, calls: Vec<(InvoiceId, DueCall)>) {
    with_queue(node, leadership, |due| {
        for (id, call) in calls {
            due.queue.fill(id, &call, ledger.now());
        }
    });
}
