//! Counts the leases that expired in one log entry, for a metric. Only reads the audit log.

use billing_core::{Actor, AuditEvent, Ledger};

/// Returns the number of leases that expired in the entry that `ledger` has applied last.
/// `audit_before` is the index of the last audit record before that entry.
///
/// The ledger ends expired leases in its own name, before it runs the entry's commands. So this
/// stops at the first record of a client. It usually reads one record, and never counts the leases
/// of a session that its client has closed.
pub(crate) fn count(ledger: &Ledger, audit_before: u64) -> u64 {
    let ledger_actor = Actor::ledger();
    let first = ledger.audit_first_index().max(audit_before + 1);
    let expired = (first..=ledger.audit_last_index())
        .map_while(|index| ledger.audit(index, 1).0.pop())
        .take_while(|record| record.actor == ledger_actor)
        .filter(|record| {
            matches!(
                record.what,
                AuditEvent::LeaseExpired { .. } | AuditEvent::SessionLost { .. }
            )
        });
    expired.count() as u64
}
