//! Refuses commands while the disks of a majority have no space for them. Otherwise these nodes
//! would stop at the same time, and no node could answer. A single node whose disk is full does not
//! stop the others: see `disk/full_disk.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use billing_core::{Command, Work};
use billing_store::LogDisk;

use super::proposals::{QueuedCommand, refuse};
use crate::node::raft_node::{RaftNode, is_majority};
use crate::raft::error::CallError;
use crate::raft::free_space::{FreeSpace, PeerFreeSpace};

/// What the leader knows about the disks of all nodes.
pub(crate) struct DiskLimit {
    pub log: Arc<dyn LogDisk>,
    pub others: PeerFreeSpace,
}

impl DiskLimit {
    /// Answers `DiskFull` to the commands of a batch for which no majority has enough free space,
    /// and returns the others. New work is refused first; commands that continue work pass until
    /// only the log's reserve is left.
    pub fn refuse_if_full(&self, node: &RaftNode, batch: Vec<QueuedCommand>) -> Vec<QueuedCommand> {
        let own = FreeSpace::of(self.log.space());
        if own == FreeSpace::Enough && !self.others.any_lacks() {
            return batch;
        }
        let mut free_by_node = self.others.known();
        free_by_node.insert(node.config.node, Some(own));
        let free = free_space_of_majority(
            &free_by_node,
            node.membership().membership().get_joint_config(),
        );
        let (passed, refused): (Vec<_>, Vec<_>) = batch
            .into_iter()
            .partition(|queued| free >= free_space_needed(&queued.command));
        if !refused.is_empty() {
            refuse(refused, &disk_full_error(&free_by_node));
        }
        passed
    }
}

/// Returns the highest level of free space that a majority has. A node that does not answer counts
/// as full. One that was not asked yet counts as having enough.
fn free_space_of_majority(
    free_by_node: &BTreeMap<u64, Option<FreeSpace>>,
    voters: &[BTreeSet<u64>],
) -> FreeSpace {
    let has = |least: FreeSpace| {
        let with_space = voters
            .iter()
            .flatten()
            .copied()
            .filter(|id| free_by_node.get(id).is_none_or(|free| *free >= Some(least)));
        is_majority(&with_space.collect(), voters)
    };
    match (has(FreeSpace::Enough), has(FreeSpace::Low)) {
        (true, _) => FreeSpace::Enough,
        (false, true) => FreeSpace::Low,
        (false, false) => FreeSpace::None,
    }
}

fn disk_full_error(free_by_node: &BTreeMap<u64, Option<FreeSpace>>) -> CallError {
    let lacks = |free: &Option<FreeSpace>| free.is_some_and(|free| free < FreeSpace::Enough);
    let full: Vec<String> = free_by_node
        .iter()
        .filter(|(_, free)| lacks(free))
        .map(|(id, _)| id.to_string())
        .collect();
    let disks = match &full[..] {
        [id] => format!("the disk of node {id} is full"),
        ids => format!("the disks of nodes {} are full", ids.join(", ")),
    };
    CallError::DiskFull {
        reason: format!("{disks}: refused, nothing was changed; free space or enlarge the disks"),
    }
}

fn free_space_needed(command: &Command) -> FreeSpace {
    match command.work() {
        Work::New => FreeSpace::Enough,
        Work::Ongoing => FreeSpace::Low,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENOUGH: Option<FreeSpace> = Some(FreeSpace::Enough);
    const LOW: Option<FreeSpace> = Some(FreeSpace::Low);
    const NONE: Option<FreeSpace> = Some(FreeSpace::None);
    const SILENT: Option<FreeSpace> = None;

    fn free(free_by_node: [Option<FreeSpace>; 3]) -> FreeSpace {
        free_space_of_majority(
            &(1..).zip(free_by_node).collect(),
            &[BTreeSet::from([1, 2, 3])],
        )
    }

    #[test]
    fn a_single_full_disk_stops_nothing() {
        assert_eq!(free([NONE, ENOUGH, ENOUGH]), FreeSpace::Enough);
        let others_not_asked = BTreeMap::from([(1, NONE)]);
        let voters = [BTreeSet::from([1, 2, 3])];
        let free = free_space_of_majority(&others_not_asked, &voters);
        assert_eq!(free, FreeSpace::Enough);
    }

    #[test]
    fn two_full_disks_of_three_stop_new_work_and_then_all_work() {
        assert_eq!(free([LOW, LOW, ENOUGH]), FreeSpace::Low);
        assert_eq!(free([LOW, NONE, ENOUGH]), FreeSpace::Low);
        assert_eq!(free([LOW, SILENT, ENOUGH]), FreeSpace::Low);
        assert_eq!(free([NONE, SILENT, ENOUGH]), FreeSpace::None);
        assert_eq!(free([NONE, NONE, NONE]), FreeSpace::None);
    }

    #[test]
    fn a_refusal_names_the_full_disks() {
        let free_by_node = BTreeMap::from([(1, LOW), (2, ENOUGH), (3, NONE), (4, SILENT)]);
        let refused = disk_full_error(&free_by_node).to_string();
        assert!(refused.starts_with("the disks of nodes 1, 3 are full"));
        let one = disk_full_error(&BTreeMap::from([(7, LOW)])).to_string();
        assert!(one.starts_with("the disk of node 7 is full"), "{one}");
    }
}
