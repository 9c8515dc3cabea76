//! The commands with which a worker has the ledger ask about a table's row. See
//! docs/stripe/internals/source.md.

use serde::{Deserialize, Serialize};

use super::{ReportRow, SubmitInvoice};
use crate::books::{PaymentLine, RowReading};
use crate::ids::{InvoiceId, SourceId};

/// A row asks for more than its invoice's entries explain. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportRise {
    /// The ledger takes this report only once the rise is accepted.
    pub report: ReportRow,
    /// The total rise over the submitted amount that needs no operator, in minor units.
    pub accepted_max: u64,
}

/// The row of an invoice is void, and the customer's row `copy` may have replaced it. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportVoidRow {
    pub void: InvoiceId,
    pub copy: InvoiceId,
    /// The table of `copy`.
    pub source: SourceId,
}

/// Submits the invoice of a row with its total, or says what the row shows now. Without sums, and for
/// an invoice without a total, it asks a person for that total. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportReading {
    /// With the row's total. Once the invoice has an attempt or an entry, its amount is not read.
    pub submit: SubmitInvoice,
    pub source: SourceId,
    /// The [`crate::JournalView::version`] that the worker has read before the row, or 0 if the debt is
    /// not stated. The other money rests on the entries of that version, so the ledger ignores another.
    pub version: u32,
    pub reading: RowReading,
}

/// A reading of a row that lists payments. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportReadingWithLines {
    pub report: ReportReading,
    pub lines: Vec<PaymentLine>,
}
