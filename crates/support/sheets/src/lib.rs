//! Reads tables as spreadsheets and accounting programs save them, and adds up their amounts. If a
//! value has two readings, the error shows both. Start at [`Table`]. [`TimeArg`] reads the
//! dates of a command line.

mod amounts;
mod anomalies;
mod columns;
mod currencies;
mod dates;
mod header;
#[cfg(feature = "workbooks")]
mod hidden_rows;
mod id_values;
mod lines;
mod name_search;
mod options;
mod payers;
mod records;
mod table;
mod text;
mod time_arg;
mod totals;
#[cfg(feature = "workbooks")]
mod workbook;
#[cfg(feature = "workbooks")]
mod workbook_cells;

pub use amounts::{DecimalMark, amount_currencies, decimal_amount, thousandths, typed_amount};
pub use anomalies::{Anomalies, DuplicateGroup, InvoiceTerms};
pub use columns::{CUSTOMER_ID, Column, Heading, INVOICE_ID, Mapping};
pub use currencies::{currencies, has_other_meaning};
pub use dates::{DateOrder, date, split_offset, split_time};
pub use header::Header;
pub use id_values::{IdValue, IdValues};
pub use lines::open_file;
pub use name_search::NameSearch;
pub use options::{Encoding, Options, Unreadable};
pub use payers::{ListedPayer, read_payers};
pub use table::{Broken, Entry, Row, Skipped, Table};
pub use text::{
    customer_id, customer_name, folded, is_formula_error, is_one_of, is_rounded, is_total, quoted,
    wrong,
};
pub use time_arg::{BadTime, TimeArg, time_zone, zone_name};
pub use totals::{Total, Totals};
#[cfg(feature = "workbooks")]
pub use workbook_cells::is_workbook_number;
