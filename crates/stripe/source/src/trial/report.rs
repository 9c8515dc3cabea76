//! What a trial of `on_paid` has found, for `billingctl` to print.

use crate::database::Cells;
use crate::row::Debt;

/// The outcome of `on_paid` for one invoice in a copy of the database.
#[derive(Debug)]
pub struct Trial {
    pub invoice_id: String,
    /// The payment that was made up.
    pub debt: Debt,
    /// The invoices that the application has paid, and with which the result was compared. The
    /// tables show the first one.
    pub paid_ids: Vec<String>,
    /// The table of invoices is first, if it is known.
    pub tables: Vec<TrialTable>,
    pub differences: Vec<Difference>,
    /// What the trial could not examine or decide.
    pub notes: Vec<String>,
}

/// Some rows of one table. Each value is cut to 128 characters.
#[derive(Debug)]
pub struct TrialTable {
    pub name: String,
    pub has_invoices: bool,
    pub columns: Vec<String>,
    pub rows: Vec<(RowRole, Cells)>,
    /// Further rows that are not in `rows`.
    pub omitted_rows: u64,
}

/// Why a trial shows a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowRole {
    /// A row before `on_paid`. The next row is the same one after it.
    Before,
    After,
    Added,
    Removed,
    /// It belongs to the tried invoice, and has not changed.
    Unchanged,
    /// It belongs to an invoice that the application has paid.
    Paid,
    /// An earlier row of a table that does not refer to invoices.
    Example,
}

impl RowRole {
    /// The role in text and JSON.
    pub fn name(self) -> &'static str {
        match self {
            RowRole::Before => "before",
            RowRole::After => "after",
            RowRole::Added => "added",
            RowRole::Removed => "removed",
            RowRole::Unchanged => "unchanged",
            RowRole::Paid => "paid",
            RowRole::Example => "example",
        }
    }
}

/// A way in which `on_paid` falls short of the application's own booking.
#[derive(Debug)]
pub struct Difference {
    pub kind: DifferenceKind,
    pub table: Option<String>,
    pub column: Option<String>,
    /// A sentence for the operator.
    pub text: String,
}

/// The kinds of differences, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DifferenceKind {
    /// The copy has kept a change after the rollback.
    NotRolledBack,
    /// A worker could not write the result.
    Refused,
    BookedTwice,
    /// `owed` still returns the row.
    StillOwed,
    /// An amount is wrong: a balance, a paid amount, or the amount of a new row.
    Amount,
    Status,
    /// A table has rows for paid invoices, and got none.
    MissingRows,
    /// The query `payments` does not list the payment.
    NotListed,
    /// A column is not set or cleared as in the application's rows.
    Column,
}

impl DifferenceKind {
    /// The kind in JSON.
    pub fn name(self) -> &'static str {
        match self {
            DifferenceKind::NotRolledBack => "not_rolled_back",
            DifferenceKind::Refused => "refused",
            DifferenceKind::BookedTwice => "booked_twice",
            DifferenceKind::StillOwed => "still_owed",
            DifferenceKind::Amount => "amount",
            DifferenceKind::Status => "status",
            DifferenceKind::MissingRows => "missing_rows",
            DifferenceKind::NotListed => "not_listed",
            DifferenceKind::Column => "column",
        }
    }
}

impl Difference {
    /// Returns a difference that concerns no single table.
    pub(super) fn new(kind: DifferenceKind, text: String) -> Difference {
        Difference {
            kind,
            table: None,
            column: None,
            text,
        }
    }

    /// Returns a difference in a table. `predicate` continues a sentence that begins with the name
    /// of the table or its column.
    pub(super) fn at(
        kind: DifferenceKind,
        table: &str,
        column: Option<&str>,
        predicate: &str,
    ) -> Difference {
        Difference {
            kind,
            table: Some(table.to_owned()),
            column: column.map(str::to_owned),
            text: match column {
                Some(column) => format!("{column:?} of {table:?} {predicate}"),
                None => format!("{table:?} {predicate}"),
            },
        }
    }
}
