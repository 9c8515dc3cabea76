//! Reads archived records from other nodes when this node's own copy is damaged, and answers such
//! reads. A record has the same number and the same bytes on every node.
//!
//! A *row* here is one stored record of the archive: an invoice, a run of audit records, or its
//! Bloom filter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use billing_core::ArchivedRecord;
use billing_env::within;
use billing_store::{Archive, ArchiveStage, ArchiveTable, StoreError};
use serde::{Deserialize, Serialize};
use tonic::Status;

use crate::node::peers::Peers;
use crate::raft::Peer;
use crate::raft::archivist::{Archivist, derive};
use crate::raft::links::{Lane, body, payload};

/// Rows that one request asks for.
pub(in crate::node) const NUMBERS_MAX: usize = 4_096;
/// An answer ends with the row that reaches this size.
const ANSWER_BYTES: usize = 1024 * 1024;
/// The next node is asked after this.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Numbers and values.
pub(in crate::node) type Rows = Vec<(u64, Vec<u8>)>;

/// The request of `ReadRecords`.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::node) struct WantedRows {
    /// The index in [`ArchiveTable::ALL`].
    table: u8,
    numbers: Vec<u64>,
}

#[derive(Clone)]
pub(crate) struct PeerArchives {
    pub peers: Arc<Peers>,
    pub archivist: Archivist,
}

impl PeerArchives {
    /// Reads the archived invoices with these numbers from this node's disk, or else from any node
    /// that has them. Stores nothing that it has fetched. If no other node sends a record, reads
    /// this node's archive once more, and fails if it is still missing.
    pub async fn records(&self, numbers: BTreeSet<u64>) -> Result<Vec<ArchivedRecord>, StoreError> {
        let archivist = &self.archivist;
        let table = ArchiveTable::Invoices;
        let own = archivist.own_records(numbers.iter().copied().collect());
        let mut found: BTreeMap<_, _> = own.await?.into_iter().collect();
        let mut missing: Vec<_> = numbers.into_iter().collect();
        missing.retain(|number| !found.contains_key(number));
        if !missing.is_empty() {
            let mut others = self.peers.node.other_members();
            while let Some(rows) = self.fetch(&mut others, table, &mut missing).await {
                found.extend(rows);
            }
        }
        if !missing.is_empty() {
            found.extend(archivist.records(missing).await?);
        }
        let record = |(number, record)| ArchivedRecord { number, record };
        Ok(found.into_iter().map(record).collect())
    }

    /// Asks the `others` in turn for the `missing` rows, and returns the first answer that has
    /// some. Removes their numbers from `missing`, and the nodes that do not answer from `others`.
    /// `None`: no remaining node has any of them.
    pub(in crate::node) async fn fetch(
        &self,
        others: &mut BTreeMap<u64, Peer>,
        table: ArchiveTable,
        missing: &mut Vec<u64>,
    ) -> Option<Rows> {
        for (node, peer) in others.clone() {
            for numbers in missing.clone().chunks(NUMBERS_MAX) {
                match self.ask(node, &peer, table, numbers).await {
                    Ok(rows) if rows.is_empty() => {}
                    Ok(rows) => {
                        let found: BTreeSet<_> = rows.iter().map(|(number, _)| *number).collect();
                        missing.retain(|number| !found.contains(number));
                        return Some(rows);
                    }
                    Err(status) => {
                        tracing::debug!(node, reason = status.message(), "no archived records");
                        others.remove(&node);
                        break;
                    }
                }
            }
        }
        None
    }

    /// Leaves out the rows that this node cannot decode, so that the next node is asked for them.
    async fn ask(
        &self,
        node: u64,
        peer: &Peer,
        table: ArchiveTable,
        numbers: &[u64],
    ) -> Result<Rows, Status> {
        let wanted = WantedRows {
            table: table as u8,
            numbers: numbers.to_vec(),
        };
        let mut link = self.peers.links.to(node, &peer.raft, Lane::Snapshots)?;
        let request = link.request(payload("wanted rows", &wanted)?);
        let clock = &*self.peers.node.env.clock;
        let answer = within(clock, ANSWER_TIMEOUT, link.client.read_records(request))
            .await
            .ok_or_else(|| Status::deadline_exceeded("no answer in time"))??;
        let mut rows: Rows = body("rows", answer.get_ref())?;
        rows.retain(|(number, value)| {
            numbers.binary_search(number).is_ok() && derive(table, value).is_some()
        });
        Ok(rows)
    }
}

/// Answers `ReadRecords` with those of the wanted rows that this node has, up to about
/// `ANSWER_BYTES`, also while it repairs its own archive. An empty answer is final. While the
/// repair may still find the rows, the answer is UNAVAILABLE instead.
pub(in crate::node) async fn serve(
    archivist: &Archivist,
    wanted: WantedRows,
) -> Result<Rows, Status> {
    let table = ArchiveTable::ALL
        .get(usize::from(wanted.table))
        .copied()
        .filter(|_| wanted.numbers.len() <= NUMBERS_MAX)
        .ok_or_else(|| Status::invalid_argument("no such table, or too many rows"))?;
    archivist.try_flush().await;
    let read = archivist.blocking(move |archive: &Archive| {
        let is_salvaging = || archive.health().borrow().stage == ArchiveStage::Salvaging;
        let was_salvaging = is_salvaging();
        let rows = archive.get_each(table, &wanted.numbers, ANSWER_BYTES)?;
        Ok((rows, was_salvaging || is_salvaging()))
    });
    match read.await {
        Ok((rows, true)) if rows.is_empty() => Err(Status::unavailable(
            "this node is still reading its damaged archive",
        )),
        Ok((rows, _)) => Ok(rows),
        Err(error) => Err(Status::unavailable(error.to_string())),
    }
}
