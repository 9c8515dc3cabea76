//! The commands with which a worker has the ledger ask about a table's row. See
//! docs/internals/source.md.

use serde::{Deserialize, Serialize};

use super::ReportRow;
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
