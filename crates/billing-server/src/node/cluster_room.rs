//! Refuses commands while the disks of a majority have no room for them. Otherwise these nodes
//! would stop at the same time, and no node could answer. A single node whose disk is full does not
//! stop the others: see `full_disk.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use billing_core::{Command, Work};
use billing_store::LogDisk;

use super::proposals::{QueuedCommand, refuse};
use super::raft_node::{RaftNode, is_majority};
use crate::raft::disk_room::{DiskRoom, DiskRooms};
use crate::raft::error::CallError;

/// What the leader knows about the disks of all nodes.
pub(crate) struct ClusterRoom {
    pub log: Arc<dyn LogDisk>,
    pub others: DiskRooms,
}

impl ClusterRoom {
    /// Refuses the commands of a batch for which there is no room, and returns the others.
    pub fn refuse_without_room(
        &self,
        node: &RaftNode,
        batch: Vec<QueuedCommand>,
    ) -> Vec<QueuedCommand> {
        let own = DiskRoom::of(self.log.space());
        if own == DiskRoom::Enough && !self.others.any_lacks() {
            return batch;
        }
        let mut rooms = self.others.known();
        rooms.insert(node.config.node, Some(own));
        let room = room_of_majority(&rooms, node.membership().membership().get_joint_config());
        let (passed, refused): (Vec<_>, Vec<_>) = batch
            .into_iter()
            .partition(|queued| room >= room_needed(&queued.command));
        if !refused.is_empty() {
            refuse(refused, &no_room(&rooms));
        }
        passed
    }
}

/// The most room that a majority has. A node that does not answer has none. One that was not asked
/// yet has enough.
fn room_of_majority(rooms: &BTreeMap<u64, Option<DiskRoom>>, voters: &[BTreeSet<u64>]) -> DiskRoom {
    let has = |least: DiskRoom| {
        let with_room = voters
            .iter()
            .flatten()
            .copied()
            .filter(|id| rooms.get(id).is_none_or(|room| *room >= Some(least)));
        is_majority(&with_room.collect(), voters)
    };
    match (has(DiskRoom::Enough), has(DiskRoom::Low)) {
        (true, _) => DiskRoom::Enough,
        (false, true) => DiskRoom::Low,
        (false, false) => DiskRoom::None,
    }
}

fn no_room(rooms: &BTreeMap<u64, Option<DiskRoom>>) -> CallError {
    let lacks = |room: &Option<DiskRoom>| room.is_some_and(|room| room < DiskRoom::Enough);
    let full: Vec<String> = rooms
        .iter()
        .filter(|(_, room)| lacks(room))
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

fn room_needed(command: &Command) -> DiskRoom {
    match command.work() {
        Work::New => DiskRoom::Enough,
        Work::Ongoing => DiskRoom::Low,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENOUGH: Option<DiskRoom> = Some(DiskRoom::Enough);
    const LOW: Option<DiskRoom> = Some(DiskRoom::Low);
    const NONE: Option<DiskRoom> = Some(DiskRoom::None);
    const SILENT: Option<DiskRoom> = None;

    fn room(rooms: [Option<DiskRoom>; 3]) -> DiskRoom {
        room_of_majority(&(1..).zip(rooms).collect(), &[BTreeSet::from([1, 2, 3])])
    }

    #[test]
    fn a_single_full_disk_stops_nothing() {
        assert_eq!(room([NONE, ENOUGH, ENOUGH]), DiskRoom::Enough);
        let others_not_asked = BTreeMap::from([(1, NONE)]);
        let voters = [BTreeSet::from([1, 2, 3])];
        let room = room_of_majority(&others_not_asked, &voters);
        assert_eq!(room, DiskRoom::Enough);
    }

    #[test]
    fn two_full_disks_of_three_stop_new_work_and_then_all_work() {
        assert_eq!(room([LOW, LOW, ENOUGH]), DiskRoom::Low);
        assert_eq!(room([LOW, NONE, ENOUGH]), DiskRoom::Low);
        assert_eq!(room([LOW, SILENT, ENOUGH]), DiskRoom::Low);
        assert_eq!(room([NONE, SILENT, ENOUGH]), DiskRoom::None);
        assert_eq!(room([NONE, NONE, NONE]), DiskRoom::None);
    }

    #[test]
    fn a_refusal_names_the_full_disks() {
        let rooms = BTreeMap::from([(1, LOW), (2, ENOUGH), (3, NONE), (4, SILENT)]);
        let refused = no_room(&rooms).to_string();
        assert!(refused.starts_with("the disks of nodes 1, 3 are full"));
        let one = no_room(&BTreeMap::from([(7, LOW)])).to_string();
        assert!(one.starts_with("the disk of node 7 is full"), "{one}");
    }
}
