//! The status of an invoice.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The status that users see. docs/concepts.md explains each one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum InvoiceStatus {
    Pending,
    Processing,
    Charging,
    InDoubt,
    Waiting,
    Paid,
    Failed,
    Review,
    Cancelled,
}

impl InvoiceStatus {
    pub const ALL: [Self; 9] = [
        Self::Pending,
        Self::Processing,
        Self::Charging,
        Self::InDoubt,
        Self::Waiting,
        Self::Paid,
        Self::Failed,
        Self::Review,
        Self::Cancelled,
    ];

    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "PENDING",
            Self::Processing => "PROCESSING",
            Self::Charging => "CHARGING",
            Self::InDoubt => "IN_DOUBT",
            Self::Waiting => "WAITING",
            Self::Paid => "PAID",
            Self::Failed => "FAILED",
            Self::Review => "REVIEW",
            Self::Cancelled => "CANCELLED",
        }
    }
}

impl fmt::Display for InvoiceStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
