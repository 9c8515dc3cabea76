//! Counts the invoices by whether a worker can act on them now. Changes nothing.

use billing_types::{InvoiceStatus, WallTime, Workload};

use crate::ledger::Ledger;

impl Ledger {
    /// Counts the invoices at the time `wall`. The caller passes it because the ledger's own time
    /// stands still while the cluster is idle.
    ///
    /// Reads every queued invoice, so call it on a copy of the ledger.
    #[must_use]
    pub fn workload(&self, wall: WallTime) -> Workload {
        let wall = wall.max(self.cx.wall_earliest());
        let not_due = self
            .index
            .due
            .iter()
            .filter(|(_, ((due_at, ..), _))| *due_at > wall);
        let doubts_due = self
            .index
            .in_doubt
            .iter()
            .filter(|(_, ((claimable_at, _), _))| *claimable_at <= self.now());
        let mut counts = [0; InvoiceStatus::ALL.len()];
        for (status, count) in self.counts() {
            counts[status as usize] = count;
        }
        let mut workload = Workload::new(counts);
        workload.not_due = not_due.count() as u64;
        workload.retries = self.pending_retries();
        workload.doubts_due = doubts_due.count() as u64;
        workload
    }
}
