//! Audit records on the wire. Each carries its canonical bytes, from which a reader verifies the
//! hash chain without trusting the other fields.

use billing_core::{AuditRecord, ChainHash, Ledger};
use billing_proto::convert::timestamp;
use billing_proto::v1;
use tonic::Status;

use super::backend::Backend;
use super::failures::disk_failed;

/// Up to `limit` records from the index `from` on, and the hash before them, from this node's
/// memory or archive. Begins with the oldest record that this node has if `from` is lower. May
/// return fewer although more follow: a read of the archive ends with one stored run of records.
pub async fn read(
    backend: &Backend,
    from: u64,
    limit: usize,
) -> Result<(Vec<AuditRecord>, ChainHash), Status> {
    let in_memory = |ledger: &Ledger| {
        let all = ledger.audit_first_index() <= from.max(1);
        (all, ledger.audit(from, limit))
    };
    let (all, found) = backend.read(true, in_memory).await?.value;
    if all {
        return Ok(found);
    }
    let archived = backend.node.archivist().audit(from).await;
    Ok(match archived.map_err(disk_failed)? {
        Some((previous, mut records)) => {
            records.truncate(limit);
            (records, previous)
        }
        None => found,
    })
}

/// Converts an audit record to its gRPC message. `previous` is the hash of the record before.
pub fn to_wire(record: &AuditRecord, previous: ChainHash) -> v1::AuditRecord {
    v1::AuditRecord {
        index: record.index,
        cluster_time_ms: record.at.0,
        wall_time: Some(timestamp(record.wall)),
        actor: record.actor.to_string(),
        what: record.what.word().to_owned(),
        invoice_id: record
            .invoice
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        token: record.token.0,
        idempotency_key: record
            .key
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        detail: record.what.detail(),
        previous_hash: previous.to_vec(),
        hash: record.hash.to_vec(),
        canonical: record.canonical(),
    }
}
