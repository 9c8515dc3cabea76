//! Files of invoices and payments: reads them, and generates invoices for tests.

mod cells;
mod columns;
mod currency_columns;
mod export;
mod generate;
mod headings;
mod ignored_balances;
mod items;
mod notation;
mod open_statuses;
mod payment_cells;
mod payments;
mod ranking;
mod reader;
mod settlement;
mod statuses;
#[cfg(test)]
pub mod tests;
mod total_rows;
mod unread;
mod whole_file;

pub use billing_sheets::{Broken, Unreadable};
pub use export::{Dated, Export, ExportLine, MoneyBackCell, Status, read_export};
pub use generate::{Plan, write_csv};
#[cfg(any(test, fuzzing))]
pub use notation::due_at;
pub use notation::wire_time;
pub use payments::{Payment, read_payments};
pub use reader::InvoiceLines;
pub use whole_file::{Invoices, Line, LineOutcome};

/// The header of a generated file of invoices.
pub const COLUMNS: [&str; 6] = [
    "invoice_id",
    "customer_id",
    "amount_minor",
    "currency",
    "due_at",
    "priority",
];
