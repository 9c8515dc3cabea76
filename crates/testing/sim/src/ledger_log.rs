//! Records the log entries that the nodes apply in one run, with the state hash after each and a
//! digest of each reply. It only observes, so the run has the same trace with and without it.
//!
//! `tests/released/README.md` describes the format, and billing-core's `tests/old_logs/` reads it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use anyhow::{Result, bail, ensure};
use billing_core::{Actor, Applied, Command, Config, Ledger, Stamp};
use billing_server::raft::{ObservedBatch, observe_this_thread};
use serde::{Deserialize, Serialize};

/// The first bytes of a state hash.
type ShortHash = [u8; 8];
/// The first bytes of the hash of a reply.
type ReplyDigest = [u8; 4];

/// The log of one run. It begins with an empty ledger.
#[derive(Serialize, Deserialize)]
pub struct LedgerLog {
    /// The scenario and the seed.
    name: String,
    pub entries: Vec<LogEntry>,
    /// For each entry, the digests of its replies.
    replies: Vec<Vec<ReplyDigest>>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct LogEntry {
    /// Set for the first entry after a restore: the hash of the restored ledger.
    restored: Option<ShortHash>,
    stamp: Stamp,
    batch: Vec<(Actor, Command)>,
    hash_after: ShortHash,
}

/// Collects the entries of all nodes on this thread.
pub struct LogRecorder(Rc<RefCell<Recording>>);

struct Recording {
    /// The history that has the newest entry.
    current: History,
    /// The histories that a restore has left. Their cluster may come back and go on.
    others: Vec<History>,
    /// The hash after each entry. The state counts its entries, so a known hash means that a node
    /// has applied a recorded entry.
    hashes: BTreeSet<[u8; 32]>,
    /// The position of the first entry that follows neither a history nor a restore.
    first_gap: Option<usize>,
}

/// The entries that have led to one cluster's state.
#[derive(Clone)]
struct History {
    entries: Vec<LogEntry>,
    replies: Vec<Vec<ReplyDigest>>,
    hash_last: [u8; 32],
}

impl LogRecorder {
    /// Starts to record. Call it before the first step of the simulation.
    pub fn start() -> LogRecorder {
        let recording = Rc::new(RefCell::new(Recording {
            current: History {
                entries: Vec::new(),
                replies: Vec::new(),
                hash_last: Ledger::new(Config::default()).state_hash(),
            },
            others: Vec::new(),
            hashes: BTreeSet::new(),
            first_gap: None,
        }));
        let shared = recording.clone();
        observe_this_thread(move |observed| shared.borrow_mut().add(&observed));
        LogRecorder(recording)
    }

    /// Returns the log of the cluster that has applied the last entry. Fails if an entry belongs to
    /// no history, as when two nodes disagree.
    pub fn finish(self, name: String) -> Result<LedgerLog> {
        let mut recording = self.0.borrow_mut();
        if let Some(nth) = recording.first_gap {
            bail!("entry {nth} of {name} follows neither the entry before nor a restore");
        }
        let history = &mut recording.current;
        ensure!(!history.entries.is_empty(), "no node applied an entry");
        Ok(LedgerLog {
            name,
            entries: std::mem::take(&mut history.entries),
            replies: std::mem::take(&mut history.replies),
        })
    }
}

impl Recording {
    fn add(&mut self, observed: &ObservedBatch<'_>) {
        if !self.hashes.insert(observed.hash_after) {
            return;
        }
        let is_continued = |history: &History| history.hash_last == observed.hash_before;
        let mut restored = None;
        if !is_continued(&self.current) {
            if let Some(other) = self.others.iter_mut().find(|other| is_continued(other)) {
                std::mem::swap(&mut self.current, other);
            } else if observed.awaited_restore {
                self.others.push(self.current.clone());
                restored = Some(shorten(&observed.hash_before));
            } else {
                self.first_gap.get_or_insert(self.current.entries.len());
            }
        }
        let history = &mut self.current;
        history.hash_last = observed.hash_after;
        history.entries.push(LogEntry {
            restored,
            stamp: observed.batch.stamp,
            batch: observed.batch.commands.clone(),
            hash_after: shorten(&observed.hash_after),
        });
        history.replies.push(reply_digests(observed.applied));
    }
}

/// Returns a digest for the result of each command, and then for each answer to a waiting request.
fn reply_digests(applied: &Applied) -> Vec<ReplyDigest> {
    let results = applied.results.iter().map(digest);
    results.chain(applied.answers.iter().map(digest)).collect()
}

fn digest(reply: &impl Serialize) -> ReplyDigest {
    let bytes = postcard::to_vec(reply).expect("postcard encodes every reply");
    shorten(blake3::hash(&bytes).as_bytes())
}

fn shorten<const BYTES: usize>(hash: &[u8; 32]) -> [u8; BYTES] {
    std::array::from_fn(|nth| hash[nth])
}
