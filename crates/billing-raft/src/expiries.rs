//! Counts the leases that expired in one log entry, for a metric. Only reads the audit log.

use billing_core::limits::AUDIT_CHUNK_RECORDS;
use billing_core::{Actor, ArchivedAudit, AuditEvent, Ledger};

/// Returns the number of leases that expired in the entry that `ledger` has applied last.
/// `audit_before` is the index of the last audit record before that entry. `archived` has the
/// records that the entry has moved out of memory, which include its own if it wrote very many.
///
/// The ledger ends expired leases in its own name, before it runs the entry's commands. So this
/// stops at the first record of a client. It usually reads one record, and never counts the leases
/// of a session that its client has closed.
pub(crate) fn count(ledger: &Ledger, archived: &[ArchivedAudit], audit_before: u64) -> u64 {
    let ledger_actor = Actor::ledger();
    let first = ledger.audit_first_index().max(audit_before + 1);
    let in_memory =
        (first..=ledger.audit_last_index()).map_while(|index| ledger.audit(index, 1).0.pop());
    let expired = archived
        .iter()
        .filter(|chunk| chunk.first + AUDIT_CHUNK_RECORDS as u64 > audit_before + 1)
        .filter_map(|chunk| ArchivedAudit::read(chunk.first, &chunk.records))
        .flat_map(|(_, records)| records)
        .filter(|record| record.index > audit_before)
        .chain(in_memory)
        .take_while(|record| record.actor == ledger_actor)
        .filter(|record| {
            matches!(
                record.what,
                AuditEvent::LeaseExpired { .. } | AuditEvent::SessionLost { .. }
            )
        });
    expired.count() as u64
}

#[cfg(test)]
mod tests {
    use billing_core::release::JOURNAL;
    use billing_core::{
        AcquireLease, Bootstrap, Command, Config, FinishUpgrade, RequestId, Requester, Stamp,
        TtlMs, WaitMs,
    };

    use super::*;

    fn acquire(number: u64) -> Command {
        Command::AcquireLease(AcquireLease {
            invoice: format!("lock-{number}").parse().unwrap(),
            requester: Requester::Implicit {
                request: RequestId::new(u128::from(number).to_be_bytes()),
                holder: "ana".parse().unwrap(),
                ttl: TtlMs::new(1_000).unwrap(),
            },
            wait: WaitMs::new(0).unwrap(),
        })
    }

    #[test]
    fn more_leases_can_expire_in_one_entry_than_audit_records_stay_in_memory() {
        let start = Command::StartRelease(FinishUpgrade {
            release: JOURNAL,
            settled_kept: u32::MAX,
            audit_kept: 2_048,
        });
        let bootstrap = Command::Bootstrap(Bootstrap {
            ledger_id: "test".parse().unwrap(),
            no_prior_charges: true,
        });
        let batch: Vec<_> = [start, bootstrap]
            .into_iter()
            .chain((1..=3_000).map(acquire))
            .map(|command| (Actor::ledger(), command))
            .collect();
        let mut ledger = Ledger::new(Config::default());
        let granted = ledger.apply(Stamp::default(), &batch);
        assert!(granted.results.iter().all(Result::is_ok));

        let before = ledger.audit_last_index();
        let later = Stamp {
            elapsed_ms: 10_000,
            ..Stamp::default()
        };
        let applied = ledger.apply(later, &[]);
        assert!(ledger.audit_first_index() > before + 1);
        assert_eq!(count(&ledger, &applied.archived_audit, before), 3_000);
    }
}
