//! What a node has found damaged on its disk, for `doctor` and the metrics.

use std::time::Duration;

use billing_env::within;
use billing_store::{Archive, LogCheckCursor, RepairObstacle, StoreError};

use crate::node::Node;

/// A failing disk can take minutes for a read. `doctor` must still hear of the damage that is
/// known.
const CHECK_WAIT_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// Damaged files since the node started.
    pub found: u64,
    /// Describes the most urgent damage, or else one that was repaired. Empty if there was none.
    pub newest: String,
    /// The log has damage that the node cannot repair, so its next start may fail.
    pub log_damaged: bool,
    /// The archive is damaged, and its repair has not ended.
    pub repairing: bool,
    /// Why that repair does not proceed: the disk is full, other nodes do not answer, or none has a
    /// copy.
    pub obstacle: Option<RepairObstacle>,
    /// Complete background checks since the node started.
    pub checks: u64,
}

impl Node {
    /// This node's own archive. Its calls may block.
    pub fn archive(&self) -> &Archive {
        self.archivist().archive()
    }

    /// Checks the log's small files and its newest entries on the disk, which takes milliseconds.
    /// [`Node::damage`] has the result. Returns after `CHECK_WAIT_MAX` at most; the check then
    /// continues in the background.
    pub async fn check_small_files(&self) {
        let clock = &*self.running.node.env.clock;
        if let Some(check) = self.running.log_check.clone()
            && let Some(Err(error)) =
                within(clock, CHECK_WAIT_MAX, check.step(LogCheckCursor::default())).await
        {
            tracing::warn!(%error, "the log was not checked");
        }
    }

    /// Returns the damage that this node has found so far. Reads no file.
    pub fn damage(&self) -> Damage {
        let archive = self.archive().health().borrow().clone();
        let snapshots = self.running.snapshots.damaged();
        let log = self
            .running
            .log_check
            .as_ref()
            .map(|check| check.health())
            .unwrap_or_default();
        let newest = match snapshots.last() {
            _ if log.is_damaged => log.damage,
            _ if archive.found > 0 => archive.damage.clone(),
            Some(StoreError::SnapshotDamaged { location, what }) => format!("{location}: {what}"),
            Some(_) | None => log.damage,
        };
        Damage {
            found: archive.found + snapshots.len() as u64 + log.found,
            newest,
            log_damaged: log.is_damaged,
            repairing: !archive.is_whole(),
            obstacle: archive.obstacle,
            checks: self.counters().damage_checks.get(),
        }
    }
}
