//! This node's copy of the replicated state. Only the state machine changes it; reads, waiters and
//! the proposer use it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use billing_core::due_queue::DueQueue;
use billing_core::providers::Providers;
use billing_core::{ClusterTime, Ledger};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::clock::LeaderClock;
use super::fail_stop::{EndReason, FailStop};
use super::types::{LeaderId, LogId, Membership};
use super::waiters::Waiters;

/// The state hash is published at every multiple of this index: the node shows it in its status,
/// and compares it with the other nodes'.
pub const HASH_EVERY: u64 = 10_000;
/// Published hashes kept, to compare with nodes that lag a little.
const HASHES_KEPT: usize = 8;
/// Additional hashes are kept at multiples of this index, so that a node that started or installed
/// a snapshot can be compared before the next published one.
const SAMPLE_EVERY: u64 = 16;
const SAMPLES_KEPT: usize = 64;
const _: () = assert!(HASH_EVERY.is_multiple_of(SAMPLE_EVERY));

/// The state hash after the entry at `index` was applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct StateHash {
    pub index: u64,
    pub hash: [u8; 32],
}

/// The ledger, and how far the log is applied to it.
pub struct AppliedState {
    pub ledger: Ledger,
    pub applied: Option<LogId>,
    pub membership: Membership,
    /// Every node id that was ever a member's. None is used again.
    pub ids_used: BTreeSet<u64>,
    /// The hashes at multiples of [`HASH_EVERY`], oldest first. An installed snapshot clears them.
    pub hashes: VecDeque<StateHash>,
    /// Counts the commands whose attempt the ledger then found wrong in its own check, such as one
    /// for more than is due. The count begins when this process starts. It is not replicated. Each
    /// such attempt is a bug.
    pub failed_self_checks: u64,
    /// Counts the leases that expired in entries that this process proposed as the leader. So no
    /// other node counts them too, and neither does a replay of the log.
    pub expired_leases: u64,
    /// The hash of the current state, once it was asked for. [`Replica::state_mut`] forgets it.
    current_hash: OnceLock<[u8; 32]>,
    hashes_computed: AtomicU64,
    samples: VecDeque<StateHash>,
    noted: Option<u64>,
    hash_due: watch::Sender<u64>,
}

impl AppliedState {
    fn new() -> AppliedState {
        AppliedState {
            ledger: Ledger::new(billing_core::Config::default()),
            applied: None,
            membership: Membership::default(),
            ids_used: BTreeSet::new(),
            hashes: VecDeque::new(),
            failed_self_checks: 0,
            expired_leases: 0,
            current_hash: OnceLock::new(),
            hashes_computed: AtomicU64::new(0),
            samples: VecDeque::new(),
            noted: None,
            hash_due: watch::Sender::new(0),
        }
    }

    /// The hash of the current state. Hashes each invoice that has changed since the last sample,
    /// and applies wait meanwhile.
    pub fn hash(&self) -> StateHash {
        let hash = self.current_hash.get_or_init(|| {
            self.hashes_computed.fetch_add(1, Ordering::Relaxed);
            self.ledger.state_hash()
        });
        StateHash {
            index: self.applied_index().unwrap_or(0),
            hash: *hash,
        }
    }

    /// How often [`AppliedState::hash`] has computed a hash since this process started.
    pub fn hashes_computed(&self) -> u64 {
        self.hashes_computed.load(Ordering::Relaxed)
    }

    pub fn applied_index(&self) -> Option<u64> {
        self.applied.map(|applied| applied.index)
    }

    /// Keeps the state hash if the applied index is one at which nodes compare. If the index has
    /// jumped, as after a snapshot, forgets the older hashes first. Notifies [`Replica::hash_due`]
    /// after a jump, and at multiples of [`HASH_EVERY`]. Call this after every change of `applied`,
    /// under the same lock.
    pub fn note_hash(&mut self) {
        let Some(index) = self.applied_index() else {
            return;
        };
        let installed = self
            .noted
            .map_or(index > 1, |noted| noted.checked_add(1) != Some(index));
        self.noted = Some(index);
        if installed {
            // The hashes of the replaced state say nothing about the installed one.
            self.hashes.clear();
            self.samples.clear();
        }
        let sampled = index > 0 && index.is_multiple_of(SAMPLE_EVERY);
        let published = sampled && index.is_multiple_of(HASH_EVERY);
        if sampled {
            let hash = StateHash {
                index,
                hash: self.ledger.state_hash_kept(),
            };
            keep(&mut self.samples, hash, SAMPLES_KEPT);
            if published {
                keep(&mut self.hashes, hash, HASHES_KEPT);
            }
        }
        if published || installed {
            self.hash_due.send_replace(index);
        }
    }

    /// All hashes by which this state can be compared, with the current one last. An index may
    /// appear twice.
    pub fn known_hashes(&self) -> Vec<StateHash> {
        self.hashes
            .iter()
            .chain(&self.samples)
            .copied()
            .chain(self.applied.map(|_| self.hash()))
            .collect()
    }
}

fn keep(hashes: &mut VecDeque<StateHash>, hash: StateHash, at_most: usize) {
    hashes.push_back(hash);
    while hashes.len() > at_most {
        hashes.pop_front();
    }
}

/// The queue of due invoices of one leadership.
pub struct LeadersQueue {
    pub queue: DueQueue,
    pub leadership: LeaderId,
    /// How far the wall clock was ahead of the cluster time when the queue began.
    pub wall_ahead_ms: i64,
    /// It has all invoices from before it began.
    pub is_filled: bool,
}

/// This node's copy of the replicated state.
pub struct Replica {
    /// A lock of the standard library, because its poisoning reveals a panic during an apply.
    state: RwLock<AppliedState>,
    applied: watch::Sender<Option<u64>>,
    pub waiters: Waiters,
    pub clock: LeaderClock,
    /// Notified after each log entry while the ledger has unchecked payments.
    pub payments_to_check: Notify,
    /// Not replicated. Lock it after the state.
    pub providers: Mutex<Providers>,
    /// Set on a leader once a client has asked for due invoices. Lock it after the providers.
    pub due: Mutex<Option<LeadersQueue>>,
    fail_stop: FailStop,
}

impl Replica {
    pub fn new(clock: LeaderClock, fail_stop: FailStop) -> Replica {
        Replica {
            state: RwLock::new(AppliedState::new()),
            applied: watch::Sender::new(None),
            waiters: Waiters::default(),
            clock,
            payments_to_check: Notify::new(),
            providers: Mutex::default(),
            due: Mutex::default(),
            fail_stop,
        }
    }

    /// Locks the state for reading. Applies wait meanwhile, so release it soon. Ends the node if an
    /// apply has panicked.
    pub fn state(&self) -> RwLockReadGuard<'_, AppliedState> {
        let state = self.state.read();
        state.unwrap_or_else(|poisoned| self.apply_panicked(poisoned))
    }

    /// Locks the state for writing. Only the state machine may call this. Ends the node if an apply
    /// has panicked.
    pub fn state_mut(&self) -> RwLockWriteGuard<'_, AppliedState> {
        let state = self.state.write();
        let mut state = state.unwrap_or_else(|poisoned| self.apply_panicked(poisoned));
        state.current_hash.take();
        state
    }

    /// The ledger may be half changed, so the node ends instead of serving it.
    fn apply_panicked<T>(&self, poisoned: PoisonError<T>) -> T {
        let reason = "the ledger panicked while it applied an entry";
        self.fail_stop.trip(EndReason::Bug(reason.to_owned()));
        poisoned.into_inner()
    }

    /// Returns the cluster time of the last applied entry.
    pub fn now(&self) -> ClusterTime {
        self.state().ledger.now()
    }

    /// Announces that the log is applied up to `index`, which wakes the tasks that wait for it.
    /// Ignores an index that is not higher than the last one. Call this after the lock is released.
    pub fn publish_applied(&self, index: Option<u64>) {
        self.applied.send_if_modified(|applied| {
            let newer = index > *applied;
            if newer {
                *applied = index;
            }
            newer
        });
    }

    /// Resolves when the entry at `index` is applied here.
    pub async fn wait_applied(&self, index: u64) {
        let mut applied = self.applied.subscribe();
        // Fails only without a sender, and the sender lives in self.
        let _ = applied
            .wait_for(|applied| applied.is_some_and(|applied| applied >= index))
            .await;
    }

    /// Returns a channel with the index of the last applied entry.
    pub fn applied(&self) -> watch::Receiver<Option<u64>> {
        self.applied.subscribe()
    }

    /// Returns a channel with the index at which this state should be compared with the other
    /// nodes': that of the last published hash or installed snapshot.
    pub fn hash_due(&self) -> watch::Receiver<u64> {
        self.state().hash_due.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id_at;

    fn applied(state: &mut AppliedState, indexes: impl IntoIterator<Item = u64>) {
        for index in indexes {
            state.applied = Some(log_id_at(index));
            state.note_hash();
        }
    }

    fn known(state: &AppliedState) -> Vec<u64> {
        let hashes = state.known_hashes();
        hashes.iter().map(|state| state.index).collect()
    }

    #[test]
    fn a_comparison_is_due_at_every_published_hash() {
        let mut state = AppliedState::new();
        let due = state.hash_due.subscribe();
        applied(&mut state, 0..=HASH_EVERY + 5);
        assert_eq!(*due.borrow(), HASH_EVERY);
        let known = known(&state);
        assert!(known.contains(&HASH_EVERY), "published: {known:?}");
        assert!(known.contains(&(HASH_EVERY - 5 * SAMPLE_EVERY)), "sampled");
        assert!(known.contains(&(HASH_EVERY + 5)), "as it is now");
        assert!(known.len() <= HASHES_KEPT + SAMPLES_KEPT + 1);
    }

    #[test]
    fn an_installed_snapshot_is_compared_and_clears_the_old_hashes() {
        let mut state = AppliedState::new();
        let mut due = state.hash_due.subscribe();
        applied(&mut state, 0..=100);
        assert!(due.has_changed().is_ok_and(|changed| !changed), "no jump");
        applied(&mut state, [5_003]);
        assert_eq!(*due.borrow_and_update(), 5_003);
        assert_eq!(known(&state), [5_003]);
        applied(&mut state, 5_004..=5_008);
        assert!(due.has_changed().is_ok_and(|changed| !changed));
        assert_eq!(known(&state), [5_008, 5_008], "sampled, and as it is now");
    }
}
