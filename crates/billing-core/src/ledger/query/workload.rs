//! Counts the invoices by whether a worker can act on them now. Changes nothing.

use crate::ids::WallTime;
use crate::ledger::Ledger;
use crate::ledger::record::state::Invoice;
use crate::reply::InvoiceStatus;

/// The number of invoices in each status, and how many of them wait. An id that is only leased is
/// no invoice, and is in no count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Workload {
    counts: [u64; InvoiceStatus::ALL.len()],
    /// The PENDING invoices that wait only for their due date.
    pub not_due: u64,
    /// The PENDING invoices of [`Ledger::pending_retries`].
    pub retries: u64,
    /// The IN_DOUBT invoices that a worker can continue now.
    pub doubts_due: u64,
}

impl Workload {
    /// Returns the number of invoices with this status, archived or not.
    #[must_use]
    pub fn count(&self, status: InvoiceStatus) -> u64 {
        self.counts[status as usize]
    }

    /// Returns the number of all invoices.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }
}

impl Ledger {
    /// Counts the invoices at the time `wall`. The caller passes it because the ledger's own time
    /// stands still while the cluster is idle.
    ///
    /// Reads every lease and every queued invoice, so call it on a copy of the ledger.
    #[must_use]
    pub fn workload(&self, wall: WallTime) -> Workload {
        let wall = wall.max(self.wall_earliest());
        let only_leased = self
            .index
            .listed(InvoiceStatus::Processing)
            .iter_after(None)
            .filter(|id| self.invoice(id).is_some_and(Invoice::is_lease_only));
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
        counts[InvoiceStatus::Processing as usize] -= only_leased.count() as u64;
        Workload {
            counts,
            not_due: not_due.count() as u64,
            retries: self.pending_retries(),
            doubts_due: doubts_due.count() as u64,
        }
    }
}
