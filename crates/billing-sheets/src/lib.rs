//! Reads tables as spreadsheets and accounting programs save them, and adds up their amounts. If a
//! value has two readings, the error shows both. Start at [`Table`].

mod amounts;
mod columns;
mod dates;
mod header;
mod lines;
mod money;
mod records;
mod table;
mod text;
mod workbook;
mod workbook_cells;

pub use amounts::{DecimalMark, decimal_amount};
pub use columns::{CUSTOMER_ID, Column, INVOICE_ID, Mapping};
pub use dates::{DateOrder, date, split_time};
pub use header::Header;
pub use lines::{Encoding, open_file};
pub use money::{Money, Total, Totals, decimals, grouped};
pub use table::{Broken, Entry, Options, Row, Skipped, Table, Unreadable};
pub use text::{
    customer_id, folded, is_formula_error, is_one_of, is_rounded, is_total, quoted, wrong,
};
pub use workbook_cells::is_workbook_number;
