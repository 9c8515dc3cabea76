//! The flags that say how to read a CSV file or a workbook.

use billing_sheets::{Encoding, Mapping, Options};
use billing_types::Currency;
use clap::{Args, ValueEnum};

use super::shared::Zone;

const HEADING: &str = "Reading the file";

// For every kind of file.
#[derive(Clone, Debug, Default, Args)]
pub struct Sheet {
    /// The file's headings for the columns, such as 'invoice_id=Invoice No'. Nothing after the =
    /// means that the file has no such column.
    #[arg(long, value_name = "COLUMN=HEADING,...", overrides_with = "columns", requires = "file", help_heading = HEADING)]
    pub columns: Option<Mapping>,
    /// The encoding of a file without a byte order mark, such as windows-1252. Default: UTF-8.
    #[arg(long, value_name = "NAME", requires = "file", help_heading = HEADING)]
    pub encoding: Option<Encoding>,
    /// The sheet to read, if the file is a workbook with several.
    #[arg(long = "sheet", value_name = "NAME", requires = "file", help_heading = HEADING)]
    pub sheet_name: Option<String>,
}

impl Sheet {
    /// Returns these flags as the options of the file reader.
    pub fn options(&self) -> Options {
        Options {
            columns: self.columns.clone().unwrap_or_default(),
            encoding: self.encoding,
            sheet: self.sheet_name.clone(),
            flag_prefix: "",
        }
    }
}

// For files of payments.
#[derive(Clone, Debug, Default, Args)]
pub struct PaymentSheet {
    /// The unit of the amounts. Needed if none has decimal places.
    #[arg(long, value_enum, value_name = "UNIT", conflicts_with = "reference", help_heading = HEADING)]
    pub amounts: Option<Amounts>,
    /// The column after the amount has its own numbers: 12,50 without quotes is two values.
    #[arg(long, conflicts_with = "reference", help_heading = HEADING)]
    pub numbers_after_amount: bool,
    /// How to read 01/02/2026. Needed if no other date shows the order.
    #[arg(long, value_enum, value_name = "ORDER", conflicts_with = "reference", help_heading = HEADING)]
    pub dates: Option<Dates>,
}

// For files of invoices.
#[derive(Clone, Debug, Default, Args)]
pub struct InvoiceSheet {
    #[command(flatten)]
    pub sheet: Sheet,
    /// The unit of the amounts. Needed unless their heading is amount_minor.
    #[arg(long, value_enum, value_name = "UNIT", help_heading = HEADING)]
    pub amounts: Option<Amounts>,
    /// The column after the amount has its own numbers: 12,50 without quotes is two values.
    #[arg(long, help_heading = HEADING)]
    pub numbers_after_amount: bool,
    /// How to read 01/02/2026. Needed if no other due date shows the order.
    #[arg(long, value_enum, value_name = "ORDER", help_heading = HEADING)]
    pub dates: Option<Dates>,
    /// The currency (ISO 4217) of rows that have none.
    #[arg(long, value_name = "CODE", value_parser = Currency::new, help_heading = HEADING)]
    pub currency: Option<Currency>,
    /// The currency of your own books. Needed for amounts in it, such as Odoo's Amount Due Signed.
    #[arg(long, value_name = "CODE", value_parser = Currency::new, help_heading = HEADING)]
    pub company_currency: Option<Currency>,
    /// The statuses of the rows to charge, such as 'Pending payment,On hold'. Rows with another
    /// status are skipped.
    #[arg(long, value_name = "STATUS,...", value_delimiter = ',', help_heading = HEADING)]
    pub open: Vec<String>,
    /// What the amounts mean in a file with one line per item.
    #[arg(long, value_enum, value_name = "HOW", help_heading = HEADING)]
    pub items: Option<ItemAmounts>,
    /// A column that only seems to show a payment, a credit, an open amount, a void invoice or the
    /// currency. May be repeated.
    #[arg(long, value_name = "HEADING", help_heading = HEADING)]
    pub ignore_column: Vec<String>,
    /// A row that has the sum of its neighbours is an invoice, and not their total.
    #[arg(long, help_heading = HEADING)]
    pub no_total_rows: bool,
    #[command(flatten)]
    pub zone: Zone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ItemAmounts {
    /// Each line has the amount of its item. The invoice is their sum.
    Sum,
    /// Each line repeats the amount of the whole invoice.
    Once,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Amounts {
    /// Minor units: 1250 is 12.50 EUR.
    Minor,
    /// Major units, with the decimal mark that the file shows: 1250 is 1,250.00 EUR.
    Decimal,
    /// Major units, written as 1,234.50.
    DecimalPoint,
    /// Major units, written as 1.234,50.
    DecimalComma,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Dates {
    /// Day, month, year.
    Dmy,
    /// Month, day, year.
    Mdy,
}
