//! Reads what people type into a command line, a form or a cell: amounts, currencies, names and
//! times. billing-sheets builds on it, so that a node needs no reader of files.

mod amounts;
mod currencies;
mod name_search;
mod text;
mod time_arg;

pub use amounts::{
    DecimalMark, amount_currencies, decimal_amount, is_split_amount, thousandths, typed_amount,
};
pub use currencies::{currencies, has_other_meaning};
pub use name_search::NameSearch;
pub use text::{customer_id, customer_name, folded, is_digits, quoted, unanimous, wrong};
pub use time_arg::{BadTime, TimeArg, time_zone, zone_name};
