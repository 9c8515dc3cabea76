//! Repairs a damaged archive while the node keeps working: copies the intact records into a new
//! file, fetches the others from other nodes, and builds the index again. See
//! docs/internals/damage.md.
//!
//! These three stages are *salvaging*, *fetching* and *indexing*. An *obstacle* is the reason why a
//! repair does not proceed: the disk is full, other nodes do not answer, or none has a copy. A
//! *row* is one stored record of the archive.

use std::collections::BTreeMap;
use std::time::Duration;

use billing_core::Ledger;
use billing_core::limits::AUDIT_CHUNK_RECORDS;
use billing_store::{
    AUDIT_KEPT_MAX, Archive, ArchivePosition, ArchiveStage, ArchiveTable, RepairObstacle,
    StoreError,
};

use super::peer_archives::{NUMBERS_MAX, PeerArchives};
use crate::raft::Peer;
use crate::raft::archivist::derive;
use crate::raft::pieces;

/// The pause after a step that has not reached the next stage. It doubles, because each attempt to
/// fetch looks at all numbers again.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// After an attempt that fetched nothing, a large archive needs a longer pause: this much for each
/// row that was looked up. The attempt's duration is no measure of its work, because it includes
/// waits for other nodes.
const REST_MICROS_PER_ROW: u64 = 100;

/// Repairs the archive whenever it is damaged, one stage at a time, until the node ends. Reports
/// each obstacle in the archive's health and tries again. Any other failure of the disk ends the
/// node.
pub(in crate::node) async fn run(copies: PeerArchives) {
    let node = &copies.peers.node;
    let archive = copies.archivist.archive();
    let mut health = archive.health();
    let mut pause = PAUSE_MIN;
    loop {
        archive.until_damaged().await;
        let before = health.borrow().clone();
        let mut rest = Duration::ZERO;
        let stepped = match before.stage {
            _ if !archive.has_space_to_repair() => Ok(Some(RepairObstacle::DiskFull)),
            ArchiveStage::Salvaging => salvage(&copies).await,
            ArchiveStage::Fetching => fetch(&copies, before.found, &mut rest).await,
            ArchiveStage::Indexing | ArchiveStage::Whole => index(&copies).await,
        };
        let obstacle = match stepped {
            Ok(obstacle) => obstacle,
            // The new file is damaged too, so the repair begins again.
            Err(StoreError::ArchiveDamaged { .. }) => continue,
            Err(StoreError::Closed) => return,
            Err(error) => return node.fail_stop.trip(error),
        };
        if archive.set_obstacle(obstacle.clone())
            && let Some(obstacle) = &obstacle
        {
            tracing::error!(%obstacle, "the archive is still damaged");
        }
        let stage = health.borrow().stage;
        if stage == ArchiveStage::Whole {
            tracing::info!("the archive is repaired");
        }
        if rest > PAUSE_MAX {
            let damaged_again = async {
                let _ = health.wait_for(|now| now.found != before.found).await;
            };
            node.within(rest, damaged_again).await;
        } else if obstacle.is_some()
            || (before.stage, stage) == (ArchiveStage::Fetching, before.stage)
        {
            node.env.clock.sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        } else {
            pause = PAUSE_MIN;
            tokio::task::yield_now().await;
        }
    }
}

type Stepped = Result<Option<RepairObstacle>, StoreError>;

async fn salvage(copies: &PeerArchives) -> Stepped {
    let salvage = |archive: &Archive| archive.salvage(derive);
    copies.archivist.blocking(salvage).await?;
    Ok(None)
}

async fn index(copies: &PeerArchives) -> Stepped {
    copies.archivist.index_more().await;
    copies.archivist.blocking(Archive::finish_indexing).await?;
    // The index stops before a record that it cannot read.
    copies.peers.node.env.clock.sleep(PAUSE_MIN).await;
    Ok(None)
}

/// Fetches the rows that the archive lacks from other nodes. Sets `rest` to the pause before the
/// next attempt if rows are still missing and none was fetched.
async fn fetch(copies: &PeerArchives, found: u64, rest: &mut Duration) -> Stepped {
    let node = &copies.peers.node;
    let archivist = &copies.archivist;
    let ledger = node.replica.state().ledger.clone();
    archivist.written(archivist.queued()).await;
    let checked = ArchivePosition {
        invoices: ledger.archive_last(),
        audit: ledger.audit_first_index().saturating_sub(1),
    };
    let mut fetcher = Fetcher {
        copies,
        others: node.other_members(),
        gained: 0,
    };
    let asked = fetcher.others.len();
    let invoices = fetcher
        .fill(ArchiveTable::Invoices, 1..=checked.invoices)
        .await?;
    let offload = node.config.offload;
    let mut lost = archivist
        .blocking(move |_| {
            let lost = count_in_use(&ledger, &invoices);
            pieces::discard(ledger, offload);
            Ok(lost)
        })
        .await?;

    let chunks = (1..=checked.audit).step_by(AUDIT_CHUNK_RECORDS);
    let oldest = checked.audit.saturating_sub(AUDIT_KEPT_MAX);
    let chunks: Vec<_> = chunks.filter(|first| *first >= oldest).collect();
    let numbers = || chunks.clone().into_iter();
    let audit = fetcher.fill(ArchiveTable::Audit, numbers()).await?;
    let filters = fetcher.fill(ArchiveTable::AuditFilters, numbers()).await?;
    let all_answered = fetcher.others.len() == asked;
    // The first release archived nothing, so the oldest chunks may never have existed. Then no node
    // has them or their filters. Only the answers of all members confirm that.
    let never_existed = chunks
        .iter()
        .zip(&audit)
        .zip(&filters)
        .take_while(|((first, audit), filter)| first == audit && first == filter)
        .filter(|_| all_answered)
        .count();
    lost += audit.len() - never_existed;

    if lost > 0 {
        if fetcher.gained == 0 {
            let rows = checked.invoices + 2 * chunks.len() as u64;
            *rest = Duration::from_micros(rows * REST_MICROS_PER_ROW);
        }
        return Ok(Some(if all_answered {
            RepairObstacle::NoCopy(lost as u64)
        } else {
            RepairObstacle::NoAnswer
        }));
    }
    let keep_damaged = never_existed > 0;
    if keep_damaged {
        tracing::warn!(
            first = audit[0],
            last = audit[never_existed - 1] + AUDIT_CHUNK_RECORDS as u64 - 1,
            "no node has these audit records: they were never archived, or are lost; keeping the damaged file as archive.kept.N"
        );
    }
    let finish = move |archive: &Archive| archive.finish_fetching(found, checked, keep_damaged);
    archivist.blocking(finish).await?;
    Ok(None)
}

/// One attempt to fetch what the archive lacks.
struct Fetcher<'a> {
    copies: &'a PeerArchives,
    /// The members that have not failed to answer.
    others: BTreeMap<u64, Peer>,
    /// Rows fetched so far.
    gained: usize,
}

impl Fetcher<'_> {
    /// Fetches and stores those of these rows that this node lacks. Returns the numbers of the rows
    /// that it still lacks.
    async fn fill(
        &mut self,
        table: ArchiveTable,
        mut numbers: impl Iterator<Item = u64>,
    ) -> Result<Vec<u64>, StoreError> {
        let copies = self.copies;
        let mut not_sent = Vec::new();
        loop {
            let some: Vec<_> = numbers.by_ref().take(NUMBERS_MAX).collect();
            if some.is_empty() {
                return Ok(not_sent);
            }
            let absent = move |archive: &Archive| archive.absent(table, &some);
            let mut missing = copies.archivist.blocking(absent).await?;
            while let Some(rows) = copies.fetch(&mut self.others, table, &mut missing).await {
                tracing::info!(?table, rows = rows.len(), "fetched from another node");
                self.gained += rows.len();
                copies.archivist.archive().until_writable().await;
                let put = move |archive: &Archive| archive.put(table, rows, derive);
                copies.archivist.blocking(put).await?;
            }
            not_sent.extend(missing);
        }
    }
}

/// How many of these ascending numbers are the current record of an invoice. A backup leaves out
/// the other records, so a restored cluster has no such record.
fn count_in_use(ledger: &Ledger, numbers: &[u64]) -> usize {
    let Some(last) = numbers.last() else {
        return 0;
    };
    let not_in_use = ledger
        .records_not_in_use(*last)
        .filter(|number| numbers.binary_search(number).is_ok());
    numbers.len() - not_in_use.count()
}
