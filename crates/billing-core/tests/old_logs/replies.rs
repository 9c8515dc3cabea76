//! Replays the logs from release 6 on, which also have a digest of each reply. A node sends its
//! replies to nodes of other releases, so their encoding must stay the same too.

use std::collections::BTreeSet;
use std::fmt::Debug;

use billing_core::{Applied, Command, Rejection, Reply};
use serde::{Deserialize, Serialize};

use crate::logs::{Log, LogEntry, read_file};

/// The first bytes of the hash of a reply.
type ReplyDigest = [u8; 4];

#[derive(Deserialize)]
pub struct LogWithReplies {
    log: Log,
    /// For each entry: the digests of its commands' results, and then of its answers to waiting
    /// requests.
    replies: Vec<Vec<ReplyDigest>>,
}

/// What the logs of each release must contain about leases and workers, in the words of [`cases`].
pub const LEASE_CASES: &[&str] = &[
    "OpenSession: Session",
    "KeepAlive: Session",
    "KeepAlive: SessionEnded",
    "CloseSession: SessionClosed",
    "AcquireLease Implicit: Leased",
    "AcquireLease Implicit: HeldByOther",
    "AcquireLease Implicit: Queued",
    "AcquireLease Session: Leased",
    "AcquireLease Session: HeldByOther",
    "AcquireLease Session: Queued",
    "waiter: Leased",
    "waiter: HeldByOther",
    "WithdrawWaiter: WaiterWithdrawn",
    "RenewLease: Renewed",
    "RenewLease: LeaseExpired",
    "RenewLease: StaleToken",
    "ReleaseLease: Released",
    "AcquireLeases: Each",
    "RenewLeases: Each",
    "ReleaseLeases: Each",
    "ClaimInvoices: Claimed",
    "ClaimWork: Claimed",
    "ClaimRows: Claimed",
    "ForceRelease: ForceReleased",
    "BeginCharge: Begun",
    "BeginPayment: Begun",
    "SettleCharge: Status",
];

/// Returns the logs of this release.
pub fn read(release: u32) -> Vec<LogWithReplies> {
    read_file(&format!("logs_{release}.xz"))
}

impl LogWithReplies {
    /// Replays the log, calls `inspect` with each entry and its result, and returns the number of
    /// the entries.
    ///
    /// # Panics
    /// If a reply or a state differs from the recorded one, or the log ends in another release.
    pub fn replay(&self, release: u32, mut inspect: impl FnMut(&LogEntry, &Applied)) -> usize {
        let log = &self.log;
        let states = log.replay_with(|nth, applied| {
            let entry = &log.entries[nth];
            assert!(
                reply_digests(&applied) == self.replies[nth],
                "entry {nth} of {} gives other replies: {:#?}\n{:#?}\n{:#?}",
                log.name,
                entry.batch,
                applied.results,
                applied.answers
            );
            inspect(entry, &applied);
        });
        let in_use = states.last().map(|last| last.ledger.release_in_use());
        assert_eq!(in_use, Some(release), "{}", log.name);
        states.len()
    }
}

/// Panics unless each of the `required` cases was seen.
pub fn assert_seen(seen: &BTreeSet<String>, required: &[impl AsRef<str>]) {
    let missing: Vec<&str> = required
        .iter()
        .map(AsRef::as_ref)
        .filter(|case| !seen.contains(*case))
        .collect();
    assert!(missing.is_empty(), "the logs lack {missing:?}: {seen:#?}");
}

fn digest(reply: &impl Serialize) -> ReplyDigest {
    let bytes = postcard::to_vec(reply).expect("postcard encodes every reply");
    let hash = blake3::hash(&bytes);
    std::array::from_fn(|nth| hash.as_bytes()[nth])
}

fn reply_digests(applied: &Applied) -> Vec<ReplyDigest> {
    let results = applied.results.iter().map(digest);
    results.chain(applied.answers.iter().map(digest)).collect()
}

/// Returns the name of an enum's variant.
pub fn variant(value: &impl Debug) -> String {
    let text = format!("{value:?}");
    text.chars()
        .take_while(char::is_ascii_alphanumeric)
        .collect()
}

fn command_kind(command: &Command) -> String {
    match command {
        Command::WithRecords(with) => command_kind(&with.command),
        Command::AcquireLease(acquire) => format!("AcquireLease {}", variant(&acquire.requester)),
        Command::BeginOwnCharge(begin) => format!("BeginOwnCharge {}", variant(&begin.lease)),
        Command::FinishOwnCharge(finish) => format!("FinishOwnCharge {}", variant(&finish.outcome)),
        other => variant(other),
    }
}

fn result_kind(result: &Result<Reply, Rejection>) -> String {
    match result {
        Ok(Reply::OwnChargeState(state)) => variant(state),
        Ok(reply) => variant(reply),
        Err(rejection) => variant(rejection),
    }
}

/// Names each command of the entry with its result, and each answer to a waiting request.
pub fn cases(entry: &LogEntry, applied: &Applied) -> Vec<String> {
    let mut cases = Vec::new();
    for ((_, command), result) in entry.batch.iter().zip(&applied.results) {
        cases.push(format!(
            "{}: {}",
            command_kind(command),
            result_kind(result)
        ));
    }
    for answer in &applied.answers {
        cases.push(format!("waiter: {}", result_kind(&answer.result)));
    }
    cases
}
