//! Reads tables as spreadsheets and accounting programs save them, and adds up their amounts. If a
//! value has two readings, the error shows both. Start at [`Table`].

mod anomalies;
mod columns;
mod dates;
mod header;
mod hidden_rows;
mod id_values;
mod lines;
mod options;
mod payers;
mod records;
mod table;
mod text;
mod totals;
mod workbook;
mod workbook_cells;

pub use anomalies::{Anomalies, DuplicateGroup, InvoiceTerms};
pub use columns::{CUSTOMER_ID, Column, Heading, INVOICE_ID, Mapping};
pub use dates::{DateOrder, date, split_offset, split_time};
pub use header::Header;
pub use id_values::{IdValue, IdValues};
pub use lines::open_file;
pub use options::{Encoding, Options, Unreadable};
pub use payers::{ListedPayer, read_payers};
pub use table::{Broken, Entry, Row, Skipped, Table};
pub use text::{is_formula_error, is_one_of, is_rounded, is_total};
pub use totals::{Total, Totals};
pub use workbook_cells::is_workbook_number;
