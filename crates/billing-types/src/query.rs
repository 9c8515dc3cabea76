//! What a client or the web UI asks the ledger about workers and movements, and the answers.

use std::ops::{Range, RangeInclusive};

use crate::command::ProviderAccount;
use crate::currency::Currency;
use crate::day::Day;
use crate::ids::{CustomerId, InvoiceId, SessionId, SourceId, WallTime};
use crate::journal::EntryDate;
use crate::journal_view::Movement;
use crate::status::InvoiceStatus;

/// A worker's question whether it should send a [`crate::ClaimWork`] with these fields. It is a
/// read, and never in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeekWork {
    pub session: SessionId,
    pub account: ProviderAccount,
    pub source: Option<SourceId>,
}

/// The number of invoices in each status, and how many of them wait. An id that is only leased is
/// no invoice, and is in no count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Workload {
    counts: [u64; InvoiceStatus::ALL.len()],
    /// The PENDING invoices that wait only for their due date.
    pub not_due: u64,
    /// The PENDING invoices of `Ledger::pending_retries`.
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

    /// For the ledger, which then sets the other fields.
    #[doc(hidden)]
    #[must_use]
    pub fn new(counts: [u64; InvoiceStatus::ALL.len()]) -> Self {
        Self {
            counts,
            not_due: 0,
            retries: 0,
            doubts_due: 0,
        }
    }
}

/// A range of days in a reader's time zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Period {
    /// For a date that a person has typed.
    pub days: RangeInclusive<Day>,
    /// For any other date: from the start of the first day to the end of the last.
    pub times: Range<WallTime>,
}

impl Period {
    /// Whether the date is in the period.
    pub fn contains(&self, date: EntryDate) -> bool {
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

impl InvoiceMovements {
    /// For the ledger.
    #[doc(hidden)]
    #[must_use]
    pub fn new(
        invoice: InvoiceId,
        customer: Option<CustomerId>,
        movements: Vec<Movement>,
        other_money: Option<(Currency, i64)>,
    ) -> Self {
        Self {
            invoice,
            customer,
            movements,
            other_money,
        }
    }
}
