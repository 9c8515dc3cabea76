//! The arguments of `billingctl source init`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

pub(super) const FILE_DEFAULT: &str = "billing.toml";

const INIT_EXAMPLES: &str = "\
Examples:
  billingctl source init    # the URL is in DATABASE_URL
  billingctl source init shop.db --only company_id=1 --skip direct_debit \\
      --deduct payments.amount --count payments.state=completed
  billingctl source init --table sales.bills --columns amount=gross \\
      --amounts minor --currency EUR";

/// Find the table of invoices, and write a draft of billing.toml.
///
/// If the payer is in doubt, or a column or another table may change what is owed, the command
/// asks. In a terminal it asks one question at a time, and ends with the command that repeats your
/// answers. Otherwise it prints the questions with the options of each answer, and exits with 2.
///
/// Prints the SQL that prepares the database, and the GRANTs for the worker. The file never
/// contains a password.
#[derive(Debug, Args)]
#[command(after_help = INIT_EXAMPLES, args_override_self = true)]
pub struct SourceInit {
    /// `postgres://USER@HOST/NAME`, `mysql://USER@HOST/NAME`, or an SQLite file. Other users of the
    /// machine can see arguments, so leave out a URL with a password: --url-env supplies it.
    pub url: Option<String>,
    /// The environment variable with the URL.
    #[arg(long, value_name = "NAME", default_value = "DATABASE_URL")]
    pub url_env: String,
    /// The table, as `NAME` or `SCHEMA.NAME`.
    #[arg(long, value_name = "NAME")]
    pub table: Option<String>,
    /// Columns for these fields: id, customer (also as KIND+ID), amount (also as a sum, or as
    /// PRICE*QUANTITY), amount_paid, amount_open, currency, status, due (also as DATE+DAYS),
    /// paid_at, provider_customer, payment_method, payment_reference (in the table of payments),
    /// and the result columns of version 1: reference, paid_at, fence, reason, next_attempt.
    /// `FIELD=` leaves an optional one out.
    #[arg(long, value_name = "FIELD=NAME,...", value_delimiter = ',', value_parser = field_and_column)]
    pub columns: Vec<(String, String)>,
    /// The unit of the amount column.
    #[arg(long, value_enum, value_name = "UNIT")]
    pub amounts: Option<SourceUnit>,
    /// The currency of all rows, for a table without such a column.
    #[arg(long, value_name = "CODE")]
    pub currency: Option<String>,
    /// The status values of rows to charge.
    #[arg(long, value_name = "VALUE,...", value_delimiter = ',')]
    pub open: Vec<String>,
    /// The status value of a paid row.
    #[arg(long, value_name = "VALUE")]
    pub paid: Option<String>,
    /// The status values of paid rows that are only put away. Any further value means void.
    #[arg(long, value_name = "VALUE,...", value_delimiter = ',')]
    pub archived: Vec<String>,
    /// Charge only the rows that have one of these values, or in which the column is set. NAME is a
    /// column, TABLE.COLUMN in a related row, or a TABLE with a row for the invoice. May be
    /// repeated.
    #[arg(long, value_name = "NAME[=VALUE,...]")]
    pub only: Vec<String>,
    /// Leave out the rows that --only would select. May be repeated.
    #[arg(long, value_name = "NAME[=VALUE,...]")]
    pub skip: Vec<String>,
    /// Any other condition for the rows to charge. It answers the questions about its columns.
    #[arg(long = "where", value_name = "SQL")]
    pub conditions: Vec<String>,
    /// Charge less by a column, or by the sum over the rows of a table that refer to the invoice:
    /// `TABLE.COLUMN[*COLUMN] [BY COLUMN] [WHERE SQL]`. May be repeated.
    #[arg(long, value_name = "COLUMN|SUM")]
    pub deduct: Vec<String>,
    /// Add a column or a sum, written as for --deduct. A negative number lowers the amount.
    #[arg(long, value_name = "COLUMN|SUM")]
    pub add: Vec<String>,
    /// The rows of a sum that count, written as for --only. May be repeated.
    #[arg(long, value_name = "TABLE.COLUMN[=VALUE,...]")]
    pub count: Vec<String>,
    /// The table in which to book payments, written as for --deduct. Alone, it says that the
    /// invoice's own columns count them already.
    #[arg(long, value_name = "SUM")]
    pub payments: Option<String>,
    /// What a new payment gets in a column: SQL that may read the invoice's row, NULL or DEFAULT.
    /// `COLUMN=` leaves the INSERT as a comment. May be repeated.
    #[arg(long = "payment-value", value_name = "COLUMN=SQL", value_parser = column_and_sql)]
    pub payment_values: Vec<(String, String)>,
    /// The zone of the times that have none, such as Europe/Berlin. Default: that of the database.
    #[arg(long, value_name = "ZONE")]
    pub time_zone: Option<String>,
    /// Columns, tables and TABLE.COLUMN that do not change what is owed.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub ignore: Vec<String>,
    /// Columns that the draft reads correctly, although it asks about them. The word `owed`
    /// confirms a draft that selects no row today.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub confirm: Vec<String>,
    /// How customers pay whose rows do not say it, as for `billing-worker --payers`.
    #[arg(long, value_name = "FILE|stripe")]
    pub payers: Option<PathBuf>,
    /// The worker's role in the printed GRANTs.
    #[arg(long, value_name = "NAME", default_value = "billing_worker")]
    pub role: String,
    /// The format of the file. Default: 2, unless the table has result columns, --columns names
    /// one, or --add-columns is given.
    #[arg(long, value_enum, value_name = "VERSION")]
    pub file_version: Option<SourceFileVersion>,
    /// Write a version 1 file, and add its result columns to the table without asking.
    #[arg(long)]
    pub add_columns: bool,
    /// The file to write.
    #[arg(long, value_name = "FILE", default_value = FILE_DEFAULT)]
    pub file: PathBuf,
    /// Replace the file if it exists. An unedited draft with questions is always replaced.
    #[arg(long)]
    pub force: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum SourceUnit {
    /// 1250 is 12.50 EUR.
    Minor,
    /// 12.50 is 12.50 EUR.
    Decimal,
    /// The gap in a command that release 0.4 has printed.
    #[value(name = "?", hide = true)]
    Undecided,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum SourceFileVersion {
    /// A mapping of columns. The results go into your table. Not for MySQL.
    #[value(name = "1")]
    Columns,
    /// SQL statements. The results go into billingd's own tables.
    #[value(name = "2")]
    Queries,
}

fn field_and_column(text: &str) -> Result<(String, String), &'static str> {
    let (field, column) = text
        .split_once('=')
        .ok_or("write FIELD=NAME, such as amount=total")?;
    Ok((field.to_owned(), column.to_owned()))
}

fn column_and_sql(text: &str) -> Result<(String, String), &'static str> {
    field_and_column(text).map_err(|_| "write COLUMN=SQL, such as account_id=4")
}
