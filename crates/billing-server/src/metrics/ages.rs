//! Finds the age of the oldest invoice of each status. Reads the ledger a page at a time, so an
//! apply waits for one page at most.

use billing_core::limits::PAGE_MAX;
use billing_core::{InvoiceStatus, Ledger, WallTime};
use billing_env::MonoTime;

use super::REUSE_PER_PAGE;
use crate::node::{CallError, Consistency, Node};

/// The last search of each status.
#[derive(Default)]
pub(super) struct OldestInvoices([Option<Search>; InvoiceStatus::ALL.len()]);

#[derive(Clone, Copy)]
struct Search {
    ended: MonoTime,
    /// The pages that it read after the first one.
    further_pages: u32,
    waiting_since: Option<WallTime>,
}

impl OldestInvoices {
    /// Returns how many seconds the oldest invoice of each status has waited, or 0 without one.
    /// Leaves out PAID and CANCELLED. Reuses the result of a recent search that needed several
    /// pages. `counts` has the number of invoices of each status.
    pub async fn ages(
        &mut self,
        node: &Node,
        counts: &[(InvoiceStatus, u64)],
    ) -> Result<Vec<(InvoiceStatus, f64)>, CallError> {
        let mut ages = Vec::new();
        for &(status, count) in counts {
            if matches!(status, InvoiceStatus::Paid | InvoiceStatus::Cancelled) {
                continue;
            }
            let last = &mut self.0[status as usize];
            let found = match last.filter(|last| last.is_reusable(node.now(), count)) {
                Some(last) => last,
                None => *last.insert(search(node, status).await?),
            };
            // The ledger's own time stands still while the cluster is idle or has no leader.
            let age_ms = found.waiting_since.map(|since| since.ms_until(node.wall()));
            ages.push((status, age_ms.unwrap_or(0) as f64 / 1e3));
        }
        Ok(ages)
    }
}

impl Search {
    fn is_reusable(&self, now: MonoTime, invoices_now: u64) -> bool {
        let pages_now = u32::try_from(invoices_now / PAGE_MAX as u64).unwrap_or(u32::MAX);
        now.since(self.ended) < REUSE_PER_PAGE * self.further_pages.min(pages_now)
    }
}

async fn search(node: &Node, status: InvoiceStatus) -> Result<Search, CallError> {
    let mut after = None;
    let mut waiting_since = None;
    let mut further_pages = 0;
    loop {
        let read = |ledger: &Ledger| ledger.waiting_since(status, after.as_ref());
        let (page, _) = node.read(Consistency::Stale, read).await?;
        waiting_since = page.rows.into_iter().chain(waiting_since).min();
        after = page.more_after;
        if after.is_none() {
            return Ok(Search {
                ended: node.now(),
                further_pages,
                waiting_since,
            });
        }
        further_pages += 1;
        // `/livez` and `/readyz` share this thread.
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_a_long_search_is_reused() {
        let reused = |further_pages, after_s, invoices_now| {
            let search = Search {
                ended: MonoTime(0),
                further_pages,
                waiting_since: None,
            };
            search.is_reusable(search.ended + Duration::from_secs(after_s), invoices_now)
        };
        assert!(reused(1_000, 99, 1_000_001));
        assert!(!reused(1_000, 100, 1_000_001));
        assert!(!reused(1_000, 0, 999), "few invoices are left");
        assert!(!reused(0, 0, 1_000_001), "PENDING has an index");
    }
}
