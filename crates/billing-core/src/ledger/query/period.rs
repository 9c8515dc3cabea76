//! Finds the invoices whose money has moved in a period, and those movements. Changes nothing.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use super::listing::SearchKey;
use crate::currency::Currency;
use crate::day::Day;
use crate::ids::{CustomerId, InvoiceId, WallTime};
use crate::journal::EntryDate;
use crate::journal_view::Movement;
use crate::ledger::Ledger;
use crate::ledger::record::archive::unpack;
use crate::ledger::record::state::Invoice;
use crate::limits::PAGE_MAX;
use crate::reply::ScanPage;

/// The most months that a search merges from the index: two years, and a month at each end for the
/// time zone. A search for a longer period reads every invoice.
const MONTHS_MERGED_MAX: usize = 26;

/// A range of days in a reader's time zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Period {
    /// For a date that a person has typed.
    pub days: RangeInclusive<Day>,
    /// For any other date: from the start of the first day to the end of the last.
    pub times: Range<WallTime>,
}

impl Period {
    fn contains(&self, date: EntryDate) -> bool {
        match date.day {
            Some(day) => self.days.contains(&day),
            None => self.times.contains(&date.at),
        }
    }
}

/// Selects the movements of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MovementFilter {
    /// None: all movements, also without a date.
    pub period: Option<Period>,
}

/// The selected movements of one invoice, in the order in which the ledger heard of them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InvoiceMovements {
    pub invoice: InvoiceId,
    /// None: the invoice was never submitted.
    pub customer: Option<CustomerId>,
    /// Empty only if there is other money.
    pub movements: Vec<Movement>,
    /// The selected change of the row's other money, in minor units. The movements leave it out.
    /// Never 0.
    pub other_money: Option<(Currency, i64)>,
}

impl MovementFilter {
    /// Returns the keys under which an index finds all candidates. Empty: every invoice is one.
    #[must_use]
    pub fn keys(&self) -> Vec<SearchKey> {
        let Some(Period { days, times }) = &self.period else {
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
    pub fn select_archived(&self, record: &[u8]) -> Option<InvoiceMovements> {
        self.select(&unpack(record)?)
    }

    fn select(&self, invoice: &Invoice) -> Option<InvoiceMovements> {
        let mut movements = invoice.movements();
        let mut changes = invoice.other_money_changes();
        if let Some(period) = &self.period {
            movements.retain(|movement| movement.date.is_some_and(|date| period.contains(date)));
            changes.retain(|change| period.times.contains(&change.at));
        }
        let other: i64 = changes.iter().map(|change| change.amount).sum();
        let other_money = invoice.currency().zip((other != 0).then_some(other));
        let submission = invoice.submission.as_ref();
        (!movements.is_empty() || other_money.is_some()).then(|| InvoiceMovements {
            invoice: invoice.id.clone(),
            customer: submission.map(|submission| submission.customer.clone()),
            movements,
            other_money,
        })
    }
}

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
        let select = |invoice: &Invoice| filter.select(invoice);
        let keys = filter.keys();
        if keys.is_empty() {
            return self.scan(self.ids_after(after), limit, select);
        }
        // One id more than a scan reads, so that the scan sees whether the list goes on.
        let ids: BTreeSet<&InvoiceId> = keys
            .iter()
            .filter_map(|key| self.index.listings.by_key.get(key))
            .flat_map(|ids| ids.iter_after(after).take(PAGE_MAX + 1))
            .map(|(id, ())| id)
            .collect();
        self.scan(ids.into_iter(), limit, select)
    }

    /// Returns the selected movements of one invoice. None: it has none, or is not in memory.
    #[must_use]
    pub fn movements_of(
        &self,
        filter: &MovementFilter,
        id: &InvoiceId,
    ) -> Option<InvoiceMovements> {
        filter.select(self.invoice(id)?)
    }

    /// Whether an invoice in memory has a movement without a date.
    #[must_use]
    pub fn has_undated_movements(&self) -> bool {
        self.index.listings.by_key.contains(&SearchKey::Undated)
    }
}
