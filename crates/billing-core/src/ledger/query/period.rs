//! Finds the invoices whose money has moved in a period, and those movements. Changes nothing.

use std::collections::BTreeSet;

use billing_types::limits::PAGE_MAX;
use billing_types::{Day, InvoiceId, InvoiceMovements, MovementFilter, Period, ScanPage, WallTime};

use super::reads::scan;
use crate::ledger::Ledger;
use crate::ledger::record::Invoice;
use crate::ledger::tables::{SearchKey, unpack};

/// The most months that a search merges from the index: two years, and a month at each end for the
/// time zone. A search for a longer period reads every invoice.
const MONTHS_MERGED_MAX: usize = 26;

impl Ledger {
    /// Returns a page of the invoices in memory that have a selected movement. The page is ordered
    /// by id, and begins above `after`.
    #[must_use]
    pub fn movements(
        &self,
        filter: &MovementFilter,
        after: Option<&InvoiceId>,
        limit: usize,
    ) -> ScanPage<InvoiceMovements> {
        let select = |id: &InvoiceId| self.movements_of(filter, id);
        let keys = movement_keys(filter);
        if keys.is_empty() {
            return scan(self.ids_after(after), limit, select);
        }
        // One id more than a scan reads, so that the scan sees whether the list goes on.
        let ids: BTreeSet<&InvoiceId> = keys
            .iter()
            .flat_map(|key| self.listings().ids_with(key, after).take(PAGE_MAX + 1))
            .collect();
        scan(ids.into_iter(), limit, select)
    }

    /// Returns the selected movements of one invoice. None: it has none, or is not in memory.
    #[must_use]
    pub fn movements_of(
        &self,
        filter: &MovementFilter,
        id: &InvoiceId,
    ) -> Option<InvoiceMovements> {
        select(filter, &*self.invoices.peek(id)?)
    }

    /// Whether an invoice in memory has a movement without a date.
    #[must_use]
    pub fn has_undated_movements(&self) -> bool {
        self.listings().has(&SearchKey::Undated)
    }
}

/// Returns the keys under which an index finds all candidates. Empty: every invoice is one.
#[must_use]
pub fn movement_keys(filter: &MovementFilter) -> Vec<SearchKey> {
    let Some(Period { days, times }) = &filter.period else {
        return Vec::new();
    };
    let last_time = WallTime(times.end.0.saturating_sub(1));
    let first = Day::of(times.start).min(*days.start()).month();
    let last = Day::of(last_time).max(*days.end()).month();
    let months = first.through(last);
    if months.len() > MONTHS_MERGED_MAX {
        return Vec::new();
    }
    months.map(SearchKey::Month).collect()
}

/// Returns the selected movements of an archived record. None: it has none, or the bytes are no
/// archived record.
#[must_use]
pub fn archived_movements(filter: &MovementFilter, record: &[u8]) -> Option<InvoiceMovements> {
    select(filter, &unpack(record)?)
}

fn select(filter: &MovementFilter, invoice: &Invoice) -> Option<InvoiceMovements> {
    let mut movements = invoice.movements();
    let mut changes = invoice.other_money_changes();
    if let Some(period) = &filter.period {
        movements.retain(|movement| movement.date.is_some_and(|date| period.contains(date)));
        changes.retain(|change| period.times.contains(&change.at));
    }
    let other: i64 = changes.iter().map(|change| change.amount).sum();
    let other_money = invoice.currency().zip((other != 0).then_some(other));
    let submission = invoice.submission.as_ref();
    (!movements.is_empty() || other_money.is_some()).then(|| {
        InvoiceMovements::new(
            invoice.id.clone(),
            submission.map(|submission| submission.customer.clone()),
            movements,
            other_money,
        )
    })
}
