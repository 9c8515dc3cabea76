//! Whether a node's archive is damaged, and how far its repair is.

/// The stages of a repair, in order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ArchiveStage {
    /// The intact records of the damaged file are copied into a new one.
    Salvaging,
    /// The other records are fetched from other nodes.
    Fetching,
    /// The new file has all records, but not yet its index.
    Indexing,
    /// The archive is intact: no repair is under way.
    #[default]
    Whole,
}

/// Why a repair does not proceed. The node keeps trying.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RepairObstacle {
    #[error("the repair needs room for a second archive: free space or enlarge the disk")]
    DiskFull,
    #[error(
        "the repair waits for other nodes: start them, and upgrade those of an earlier release"
    )]
    NoAnswer,
    #[error(
        "no node has an intact copy of {0} of its records: restore the newest backup with `billingctl cluster restore FILE`"
    )]
    NoCopy(u64),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchiveHealth {
    pub stage: ArchiveStage,
    /// How often this process has found damage. It also serves as the number of the current repair.
    pub found: u64,
    /// The newest damage. Empty if there was none.
    pub damage: String,
    /// Why the repair cannot proceed. `None` if it can.
    pub obstacle: Option<RepairObstacle>,
}

impl ArchiveHealth {
    /// Whether the archive is intact, so that no repair is under way.
    pub fn is_whole(&self) -> bool {
        self.stage == ArchiveStage::Whole
    }

    /// Returns a sentence for the operator: that the node repairs the damage, or what stops the
    /// repair.
    pub fn outlook(&self) -> String {
        match &self.obstacle {
            Some(obstacle) => obstacle.to_string(),
            None => "this node is repairing it".to_owned(),
        }
    }
}
