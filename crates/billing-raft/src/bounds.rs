//! Every limit of a node, and what happens at it. The ledger's limits are in
//! `billing_core::limits`.

use std::time::Duration;

/// Commands that wait to be proposed or forwarded. Session commands and the others have a queue of
/// this size each. More: Overloaded.
pub const PROPOSALS_QUEUED_MAX: usize = 16_384;
/// A batch ends at this number of commands, or at the number of bytes below.
pub const BATCH_COMMANDS_MAX: usize = 1_024;
/// With its frame, a batch stays below the largest value that the log's disk takes.
pub const BATCH_BYTES_MAX: usize = 48 * 1024;
/// Session commands that go first in a batch. After them, or after the bytes below, come the
/// others.
pub const SESSION_COMMANDS_FIRST_MAX: usize = 768;
pub const SESSION_BYTES_FIRST_MAX: usize = 36 * 1024;
/// Log entries proposed and not yet answered. At the limit, commands wait for the next batch.
pub const ENTRIES_IN_FLIGHT_MAX: usize = 8;
/// Batches on their way to the leader. At the limit, commands wait for the next batch.
pub const FORWARDS_IN_FLIGHT_MAX: usize = 8;
/// Callers of this node that wait for a lease. More: Overloaded.
pub const WAITERS_MAX: usize = 65_536;
/// Linearizable reads that wait for the leader to be confirmed. More: Overloaded.
pub const READS_WAITING_MAX: usize = 16_384;
/// Watch calls on one node. More: Overloaded.
pub const WATCHERS_MAX: usize = 1_024;
/// Audit records that a watcher may lag behind. More: the watch ends with IndexPurged.
pub const WATCH_LAG_MAX: u64 = 500_000;

/// While a leader sends a snapshot, it delays its next one by up to this many entries. More: they
/// are purged, and the receiving node needs another snapshot.
pub const LOG_HELD_MAX: u64 = 500_000;
/// A node writes a snapshot when its log has grown by this much since the last one, or by the size
/// of the last one if that is more. A large ledger is then written less often.
pub const LOG_GROWTH_MIN: u64 = 64 * 1024 * 1024;
/// The same while the disk is tight: it has so little free space that a later snapshot might not
/// fit.
pub const LOG_GROWTH_MIN_TIGHT: u64 = 4 * 1024 * 1024;
/// A snapshot of up to this size is written after `snapshot_every` entries. A larger one waits
/// until the replay of the log costs as much as loading it.
pub const SNAPSHOT_BYTES_CHEAP: u64 = 16 * 1024 * 1024;
/// Bytes of the newest log entries that a node keeps although its snapshot has them, for followers
/// that lag a little. None while the disk is tight. The log takes as much memory as it has bytes.
pub const LOG_KEPT_BYTES_MIN: u64 = 2 * 1024 * 1024;
/// A leader keeps up to this many if another member still lacks them.
pub const LOG_KEPT_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Copies of the ledger that are being sent as backups. Changes meanwhile are in memory twice.
/// More: Overloaded.
pub const COPIES_MAX: usize = 2;

/// More voters make every write slower and nothing safer. One more is refused.
pub const VOTERS_MAX: usize = 9;
/// Voters and learners. One more is refused: each node remembers the data folders of all.
pub const MEMBERS_MAX: usize = 12;
/// Log entries that a learner may be behind to get a vote, or a voter to become the leader.
pub const PROMOTE_LAG_MAX: u64 = 100;

/// Connections from other nodes: four from each, and as many that are being replaced. One more is
/// closed.
pub const NODE_CONNECTIONS_MAX: usize = 128;

/// The default time-out of a call: `NotApplied` for a queued command, `Unknown` for a proposed one.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Wall clocks and state hashes are compared at least this often.
pub const HELLO_EVERY: Duration = Duration::from_secs(60);
/// A wall clock may differ this much from the members' median. If it differs more, the node stamps
/// the median, logs a warning, and sets `wall_clock_alarm` in its status.
pub const WALL_OFF_MAX_MS: u64 = 30_000;

const _: () = assert!(NODE_CONNECTIONS_MAX >= 2 * 4 * MEMBERS_MAX);
const _: () = assert!(BATCH_BYTES_MAX < 64 * 1024);
// A watch ends before its next records are dropped by release 1, which has no archive.
const _: () = assert!(WATCH_LAG_MAX < billing_core::limits::AUDIT_RECORDS_MAX as u64);
const _: () = assert!(SESSION_COMMANDS_FIRST_MAX < BATCH_COMMANDS_MAX);
const _: () = assert!(SESSION_BYTES_FIRST_MAX < BATCH_BYTES_MAX);
