//! Runs openraft's storage test suite on the log store and the state machine, on a real disk.
//!
//! The cases are those of `Suite::test_store`. They are listed here, because three of them need a
//! setup of their own. Compare the lists when openraft's version changes.

use std::io;
use std::sync::Arc;

use billing_env::RealClock;
use billing_store::{Disk, Identity};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use crate::archivist::Archivist;
use crate::clock::LeaderClock;
use crate::election_delay::ElectionDelay;
use crate::fail_stop::FailStop;
use crate::folders::{FolderId, Folders};
use crate::log::LogStore;
use crate::pieces::Offload;
use crate::replica::Replica;
use crate::snapshot_schedule::SnapshotSchedule;
use crate::state_machine::{StateMachine, Storage};
use crate::transfers::Transfers;
use crate::types::TypeConfig;

type Cases = Suite<TypeConfig, LogStore, StateMachine, Folder, ()>;

/// A new data folder.
struct Folder {
    disk: Disk,
    _path: TempDir,
}

/// Fails the test if the node would end.
fn fail_stop() -> FailStop {
    FailStop::new(|reason| panic!("the node ends: {reason}"))
}

impl Folder {
    fn new() -> io::Result<Folder> {
        let path = tempfile::tempdir()?;
        let identity = Identity {
            cluster: "demo".into(),
            node: 1,
            created_unix_ms: 0,
        };
        let disk = billing_store::create(&path.path().join("node"), &identity)?;
        Ok(Folder { disk, _path: path })
    }

    async fn log(&self) -> LogStore {
        let folders = Folders::open(self.disk.log.clone(), FolderId([1; 8]))
            .await
            .expect("a new folder opens");
        let delay = ElectionDelay::new(Arc::new(RealClock));
        LogStore::new(self.disk.log.clone(), folders, delay, fail_stop())
    }

    fn machine(&self) -> StateMachine {
        let clock = LeaderClock::new(1, Arc::new(RealClock));
        let storage = Storage {
            snapshots: self.disk.snapshots.clone(),
            log: self.disk.log.clone(),
            archivist: Archivist::new(self.disk.archive.clone(), Offload::Inline, fail_stop()),
        };
        StateMachine::new(
            Arc::new(Replica::new(clock, fail_stop())),
            storage,
            Offload::Inline,
            Transfers::default(),
            SnapshotSchedule::new(self.disk.snapshots.clone()),
            fail_stop(),
        )
    }
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine> for Folder {
    async fn build(&self) -> Result<((), LogStore, StateMachine), StorageError<TypeConfig>> {
        Ok(((), self.log().await, self.machine()))
    }
}

macro_rules! cases {
    ($($case:ident)*) => {$(
        #[tokio::test]
        async fn $case() -> io::Result<()> {
            let folder = Folder::new()?;
            Cases::$case(folder.log().await, folder.machine()).await
        }
    )*};
}

cases! {
    last_membership_in_log_initial
    last_membership_in_log
    last_membership_in_log_multi_step
    get_membership_initial
    get_membership_from_log_and_empty_sm
    get_membership_from_empty_log_and_sm
    get_membership_from_log_le_sm_last_applied
    get_membership_from_log_gt_sm_last_applied_1
    get_membership_from_log_gt_sm_last_applied_2
    get_initial_state_without_init
    get_initial_state_membership_from_empty_log_and_sm
    get_initial_state_membership_from_sm_inlog_is_smaller
    get_initial_state_membership_from_log_insm_is_smaller
    get_initial_state_with_state
    get_initial_state_last_log_gt_sm
    get_initial_state_last_log_lt_sm
    get_initial_state_last_log_lt_sm_past_snapshot
    get_initial_state_inverted_log_order
    get_initial_state_conflict_at_same_index
    get_initial_state_re_apply_committed
    save_vote
    get_log_entries
    limited_get_log_entries
    leader_bounded_stream
    entries_stream
    try_get_log_entry
    log_reader_reads_new_entries
    initial_logs
    get_log_state
    get_log_id
    last_id_in_log
    last_applied_state
    purge_logs_upto_0
    purge_logs_upto_5
    purge_logs_upto_20
    delete_logs_after_11
    delete_logs_after_5
    delete_logs_after_0
    delete_logs_after_none
    append_to_log
    snapshot_meta
    snapshot_meta_optional
    apply_single
    apply_multiple
}

/// This case purges entries that were never applied. A node refuses to start like that, because
/// it has lost data. So the state machine gets another folder, and does not see the purges.
#[tokio::test]
async fn get_initial_state_log_ids() -> io::Result<()> {
    let folder = Folder::new()?;
    let other = Folder::new()?;
    Cases::get_initial_state_log_ids(folder.log().await, other.machine()).await
}

/// This case expects openraft's own refusal of such a log, which the node's refusal would precede.
#[tokio::test]
async fn get_initial_state_sm_lt_purged() -> io::Result<()> {
    let folder = Folder::new()?;
    let other = Folder::new()?;
    Cases::get_initial_state_sm_lt_purged(folder.log().await, other.machine()).await
}

/// This case hands a snapshot from one state machine directly to another. Our snapshot only names
/// a file, which the network copies into the receiver's folder first. So the two share a folder.
#[tokio::test]
async fn transfer_snapshot() -> io::Result<()> {
    Cases::transfer_snapshot(&Folder::new()?).await
}
