//! The two books of an invoice from a user's table: what its row says, and the total that the ledger
//! has taken from it. The rules are in `ledger/worker/rows/`. See
//! docs/stripe/internals/totals.md.
//!
//! All amounts are minor units. *Other money* is what the table counts as paid, and the ledger has no
//! entry for.

use serde::{Deserialize, Serialize};

use crate::ids::{Detail, Reference, WallTime};

/// The fact that makes a row an ordinary invoice. The newest one replaces the last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RowTotal {
    /// What the customer must pay in all, after credit notes.
    pub total: u64,
    pub other: u64,
    /// The row has given up its rest, so only the money that it has taken is owed.
    pub is_void: bool,
    pub is_by_person: bool,
    /// The query `total` has given it, and the row shows no sign of a refund that the ledger lacks.
    pub is_read: bool,
    /// The ids that the row lists, also those that the ledger does not know yet.
    pub listed: Vec<Reference>,
}

/// What a worker has read of a row, in one snapshot of the database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowReading {
    /// What the row asks for. 0: it is closed.
    pub open: u64,
    /// None: `billing.toml` has no query `total`, or the row is gone.
    pub sums: Option<RowSums>,
    /// As [`RowTotal::is_void`].
    pub is_void: bool,
    /// The ids that the row lists, or that a worker has booked on it, in order.
    pub listed: Vec<Reference>,
    /// The rise over the submitted amount that needs no operator.
    pub accepted_rise_max: u64,
}

impl RowReading {
    /// Whether both readings give the same total, other money and void.
    #[must_use]
    pub fn has_total_of(&self, other: &Self) -> bool {
        let total = |reading: &Self| reading.sums.map(|sums| (sums.total, sums.other));
        total(self) == total(other) && self.is_void == other.is_void
    }
}

/// The answer of the query `total`, with the other money that follows from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowSums {
    pub total: u64,
    pub paid: u64,
    pub other: u64,
    /// The row counts less than was booked there for the ledger's entries. The application may have
    /// given money back without the provider.
    pub is_short: bool,
}

/// One result of the query `payments`. People see it as evidence, and no rule reads it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaymentLine {
    /// The table's own text, which need not be a valid id. None: it is empty or NULL.
    pub reference: Option<Detail>,
    /// Negative for money that went back. None: the query gives no amounts.
    pub amount: Option<i64>,
}

/// What the ledger keeps beside the journal about the comparison with the row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Books {
    /// The newest reading.
    pub reading: RowReading,
    /// How many readings there were. It is a part of the invoice's version.
    pub readings: u32,
    /// The reading that a person's newest statement has answered.
    pub answered: Option<RowReading>,
    /// When a worker first saw that the row asks for another amount than is due.
    pub differs_since: Option<WallTime>,
    /// A worker has seen that difference again an hour later.
    pub has_lasted: bool,
}

/// What readers see of both books.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BooksView {
    /// None: neither the row nor a person has stated a total.
    pub total: Option<RowTotal>,
    /// None: workers report only the row's remainder.
    pub reading: Option<RowReading>,
    /// There is no total, and the history is not plain. No worker charges the invoice.
    pub needs_total: bool,
    /// A worker has reported that the row asks for another amount than is due.
    pub differs: bool,
    /// A person's statement holds, whatever the row asks for.
    pub overrides_row: bool,
    /// The same reading, reported again, would change something.
    pub awaits_reading: bool,
    /// When the journal got its newest fact.
    pub changed_at: Option<WallTime>,
    /// The highest amount that the row or the ledger has shown. A clerk may state no higher total.
    pub highest_total: u64,
    /// A worker has registered the invoice's source with the query `payments`.
    pub lists_payments: bool,
    /// The lines of the newest reading. Empty also if its worker has sent none.
    pub payment_lines: Vec<PaymentLine>,
}

impl BooksView {
    /// Whether this total and other money would have a worker charge more than the open row asks
    /// for. `held` is the sum that the customer has paid and not got back. `remainder` is the row's
    /// open amount where no reading has it.
    ///
    /// For example, a row of 80 has 30 of other money, and asks for 50. Without those 30, 80 are
    /// due.
    #[must_use]
    pub fn exceeds_row(&self, stated: &RowTotal, held: u64, remainder: u64) -> bool {
        let open = self
            .reading
            .as_ref()
            .map_or(remainder, |reading| reading.open);
        let recorded = held.saturating_sub(self.total.as_ref().map_or(0, |known| known.other));
        open > 0 && stated.total.saturating_sub(stated.other) > recorded + open
    }
}

impl RowTotal {
    /// Builds the total that a reader has received.
    #[must_use]
    pub fn new(total: u64, other: u64) -> Self {
        Self {
            total,
            other,
            is_void: false,
            is_by_person: false,
            is_read: false,
            listed: Vec::new(),
        }
    }
}
