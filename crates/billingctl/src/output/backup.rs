//! How snapshots, backups and restored folders look.

use billing_core::Ledger;
use billing_proto::{backup::Whole, v1};

use super::{
    Card, Json, Row,
    invoice::{by_status, counts},
    json::{hex, object, status, time},
};
use crate::text::{bytes, moment};

/// A snapshot that a node has written.
pub struct Snapshot {
    pub node: String,
    pub taken: v1::TakeSnapshotResponse,
}

impl Row for Snapshot {
    const HEADERS: &'static [&'static str] = &["NODE", "INDEX", "SIZE"];
    fn cells(&self) -> Vec<String> {
        vec![
            self.node.clone(),
            self.taken.index.to_string(),
            bytes(self.taken.bytes),
        ]
    }
    fn json(self) -> Json {
        let Snapshot { node, taken } = self;
        object! { node, index: taken.index, bytes: taken.bytes }
    }
}

/// The contents of a verified backup.
pub struct Contents {
    pub ledger: Ledger,
    /// The audit records that are older than those in `ledger`.
    pub archived_audit_records: u64,
}

/// Returns the card for a complete backup: its header, size and hashes. With `contents`, it also
/// counts them.
pub fn backup(file: String, whole: &Whole, contents: Option<&Contents>) -> Card {
    let header = whole.header.clone();
    let wall_time = header.wall_time.as_ref().map(time);
    let blake3 = hex(&whole.blake3);
    let state_hash = hex(&header.state_hash);
    let card = Card {
        lines: vec![
            ("file", file.clone()),
            ("ledger", header.ledger_id.clone()),
            ("as of entry", header.applied_index.to_string()),
            ("made", wall_time.as_deref().map(moment).unwrap_or_default()),
            (
                "by",
                format!("node {}, version {}", header.node_id, header.version),
            ),
            ("size", bytes(whole.bytes)),
            ("blake3", blake3.clone()),
            ("state hash", state_hash.clone()),
        ],
        name: file.clone(),
        json: object! {
            file, ledger_id: header.ledger_id, applied_index: header.applied_index, wall_time,
            cluster_time_ms: header.cluster_time_ms, node_id: header.node_id, version: header.version,
            format: header.format, ledger_format: header.ledger_format, bytes: whole.bytes, blake3,
            state_hash,
        },
    };
    match contents {
        Some(contents) => with_contents(card, contents),
        None => card,
    }
}

fn with_contents(mut card: Card, contents: &Contents) -> Card {
    let ledger = &contents.ledger;
    let mut invoices: Vec<(String, u64)> = ledger
        .counts()
        .iter()
        .filter(|(_, count)| *count > 0)
        .map(|(name, count)| (status(v1::InvoiceStatus::from(*name)), *count))
        .collect();
    invoices.sort();
    let leases = ledger.leases_count();
    let sessions = ledger.sessions_count();
    let in_memory = (ledger.audit_last_index() + 1).saturating_sub(ledger.audit_first_index());
    let audit_records = contents.archived_audit_records + in_memory;
    let charge_alarms = ledger.charge_alarms();
    card.lines.extend([
        ("invoices", counts(&invoices)),
        ("leases", leases.to_string()),
        ("sessions", sessions.to_string()),
        ("audit records", audit_records.to_string()),
        ("charge alarms", charge_alarms.to_string()),
    ]);
    let invoices = by_status(invoices);
    card.json = card
        .json
        .merge(object! { invoices, leases, sessions, audit_records, charge_alarms });
    card
}

/// A data folder that a restore has made.
pub struct Restored {
    pub node_id: u64,
    pub data_dir: String,
    /// The same for every node of one restore.
    pub restore_id: String,
}

impl Row for Restored {
    const HEADERS: &'static [&'static str] = &["NODE", "FOLDER", "RESTORE ID"];
    fn cells(&self) -> Vec<String> {
        vec![
            self.node_id.to_string(),
            self.data_dir.clone(),
            self.restore_id.clone(),
        ]
    }
    fn json(self) -> Json {
        object! { Restored { node_id, data_dir, restore_id } = self }
    }
}
