//! Drafts `billing.toml` for `billingctl source init`, from the names, types and values of a table.
//! Where two interpretations would charge different money, it asks the operator, and names the
//! option that decides. Only reads the database.
//!
//! [`ConfigDraft::new`] lists the steps. The first ones recognize columns by their names. The last
//! one, in `data_questions.rs`, judges all other columns and tables by their data. A column or
//! table is *unread* if the file's statements do not use it. `columns_file.rs` and
//! `queries_file.rs` write the text of version 1 and 2.

mod amount;
mod columns_file;
pub(crate) mod constraints;
mod data_questions;
mod deductions;
mod evidence;
mod fields;
mod inspector;
mod known_columns;
mod lookups;
mod payment_statements;
mod profile;
mod queries_file;
mod question;
mod references;
mod status;
mod unread;
mod unread_columns;
mod unread_tables;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use billing_core::Currency;

use crate::config::{Location, Unit};
use crate::database::{Database, Dialect};
use crate::error::{Error, setup_error};
use crate::schema::{Column, TableSchema};
use crate::signs::ColumnSign;
use inspector::TableInspector;
use payment_statements::PaymentStatements;
use question::Question;
pub use question::{GUESS_MARK, option};
use references::{Reference, TableSum};
use status::StatusColumn;
pub use unread::Unread;

/// The fields of `--columns` that the worker of a version 1 file writes.
const RESULT_FIELDS: [&str; 5] = ["reference", "paid_at", "fence", "reason", "next_attempt"];

/// The two formats of `billing.toml`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileVersion {
    /// Version 1: a mapping of columns, with the results in the user's table.
    Columns,
    /// Version 2: SQL statements, with the results in billingd's own tables.
    Queries,
}

/// What the operator has decided with options of `source init`. The draft fills in the rest.
#[derive(Debug, Default)]
pub struct Choices {
    /// `None`: version 2, unless result columns exist, are named or are to be added.
    pub version: Option<FileVersion>,
    pub add_columns: bool,
    pub table: Option<String>,
    /// Column names by field. An empty name leaves an optional field out.
    pub columns: BTreeMap<String, String>,
    pub amounts: Option<Unit>,
    pub currency: Option<String>,
    pub open: Vec<String>,
    pub paid: Option<String>,
    /// SQL that every owed row must satisfy. It answers the questions about the columns in it.
    pub conditions: Vec<String>,
    /// Columns, and sums as `TABLE.COLUMN [BY COLUMN] [WHERE SQL]`, that reduce the amount.
    pub deduct: Vec<String>,
    /// The table in which to book payments, in the form of such a sum.
    pub payments: Option<String>,
    pub time_zone: Option<String>,
    /// Columns and tables that do not change what is owed.
    pub ignore: Vec<String>,
    /// Amount columns that the draft reads correctly, although it has a doubt.
    pub confirm: Vec<String>,
    /// Relative to the folder of the file.
    pub payers: Option<PathBuf>,
    /// The role in the GRANTs.
    pub role: String,
}

/// The text of a file, and the statements that prepare the database for it.
#[derive(Debug)]
pub struct ConfigDraft {
    pub version: FileVersion,
    pub table: String,
    /// `None` if there are questions and the version cannot hold them.
    pub text: Option<String>,
    /// What the operator must answer, the most important first.
    pub questions: Vec<String>,
    /// Options for a shell that answer them. See [`GUESS_MARK`].
    pub answers: Vec<String>,
    /// What the operator should know, but need not answer.
    pub notes: Vec<String>,
    /// Adds the result columns, or creates billingd's own tables.
    pub preparation: Vec<String>,
    pub grants: Vec<String>,
}

impl ConfigDraft {
    /// Examines the database, and drafts a file with the questions that remain. A relative path in
    /// `location` is relative to the folder of the file.
    pub async fn new(
        database: &Database,
        location: Location,
        choices: &Choices,
    ) -> Result<ConfigDraft, Error> {
        let tables = TableSchema::list_by_values(database).await?;
        let table = fields::find_table(&tables, choices.table.as_deref())?;
        let mut drafter = Drafter {
            inspector: TableInspector::new(database, &tables, table).await?,
            choices,
            version: version(table, choices)?,
            findings: Findings::default(),
        };
        drafter.check_choices().await?;
        drafter.find_fields().await?;
        drafter.findings.references = drafter.inspector.references(drafter.row_key()).await?;
        drafter.find_status().await?;
        drafter.find_amount().await?;
        drafter.finish_status();
        drafter.find_currency().await?;
        drafter.compare_decimals().await?;
        drafter.find_payers().await?;
        drafter.examine_columns().await?;
        drafter.examine_customers();
        drafter.examine_parents().await?;
        drafter.examine_data().await?;
        question::sort(&mut drafter.findings.questions);
        match drafter.version {
            FileVersion::Columns => drafter.columns_file(location),
            FileVersion::Queries => drafter.queries_file(&location).await,
        }
    }
}

fn version(table: &TableSchema, choices: &Choices) -> Result<FileVersion, Error> {
    let is_mysql = table.dialect == Dialect::MySql;
    let has_results = choices.add_columns
        || table.column("billing_fence").is_ok()
        || (RESULT_FIELDS.iter()).any(|field| choices.columns.contains_key(*field));
    let version = choices.version.unwrap_or(if has_results && !is_mysql {
        FileVersion::Columns
    } else {
        FileVersion::Queries
    });
    let needs_queries = !choices.conditions.is_empty()
        || !choices.deduct.is_empty()
        || choices.payments.is_some()
        || (choices.columns.iter())
            .any(|(field, name)| field.starts_with("amount_") && !name.is_empty());
    match version {
        FileVersion::Columns if is_mysql => Err(setup_error!(
            "MySQL and MariaDB need a version 2 file: leave out --file-version"
        )),
        FileVersion::Columns if needs_queries => Err(setup_error!(
            "--where, --deduct, --payments, amount_paid and amount_open need a version 2 file: pass --file-version 2"
        )),
        FileVersion::Columns | FileVersion::Queries => Ok(version),
    }
}

/// The state of one run of [`ConfigDraft::new`]. The other files of this folder add its steps.
struct Drafter<'a> {
    inspector: TableInspector<'a>,
    choices: &'a Choices,
    version: FileVersion,
    findings: Findings<'a>,
}

/// What the steps have found so far.
#[derive(Default)]
struct Findings<'a> {
    /// The table's own columns, by field of `--columns`.
    columns: BTreeMap<&'static str, &'a Column>,
    /// The SQL of the result columns of `owed`, where it is not just a column.
    expressions: BTreeMap<&'static str, String>,
    /// Columns that a step has dealt with, beside `columns`.
    examined: BTreeSet<&'a str>,
    unit: Option<Unit>,
    status: Option<StatusColumn<'a>>,
    /// Nothing tells the paid rows from the open ones.
    lacks_status: bool,
    /// The amount before payments.
    total: Option<&'a Column>,
    /// Columns with a known name that no step could turn into a condition.
    signs: BTreeMap<&'a str, ColumnSign>,
    references: Vec<Reference<'a>>,
    /// The sum of `--payments` is first.
    sums: Vec<TableSum<'a>>,
    booking: Option<PaymentStatements<'a>>,
    /// SQL: the row is an invoice to collect, whether it is paid or not.
    is_invoice: Vec<String>,
    /// SQL: the row is not paid, apart from its status.
    is_unpaid: Vec<String>,
    /// SQL: the row is paid. For a table without a status.
    is_paid: Option<String>,
    /// SQL: a part of the row stays paid when the payment of `:amount` is returned.
    stays_partly_paid: Option<String>,
    /// The amount is what remains after earlier payments.
    amount_is_open: bool,
    changes: Vec<ColumnChange<'a>>,
    /// What `owed` reads in other tables, as in a GRANT: `SELECT (id, code) ON currencies`.
    reads: Vec<(&'a TableSchema, String)>,
    questions: Vec<Question>,
    notes: Vec<String>,
}

/// The values, in SQL, that a column gets when an invoice is paid and when its payment is returned.
struct ColumnChange<'a> {
    column: &'a Column,
    on_paid: String,
    on_returned: String,
}

impl<'a> Drafter<'a> {
    /// Adds a question about a part that the draft lacks. `answer` is the option that answers it.
    fn ask(&mut self, answer: String, advice: String) {
        self.findings
            .questions
            .push(Question::missing_part(answer, advice));
    }

    fn questions(&self) -> Vec<String> {
        self.findings.questions.iter().map(Question::text).collect()
    }

    fn answers(&self) -> Vec<String> {
        let mut seen = BTreeSet::from([""]);
        self.findings
            .questions
            .iter()
            .map(|question| &*question.answer)
            .filter(|answer| seen.insert(answer))
            .map(str::to_owned)
            .collect()
    }

    /// SQL: the row is known to be paid.
    fn is_paid(&self) -> String {
        let known = self.has_paid_status().or(self.findings.is_paid.clone());
        known.unwrap_or("1 = 0".to_owned())
    }

    fn change(&mut self, column: &'a Column, on_paid: &str, on_returned: &str) {
        self.findings.changes.push(ColumnChange {
            column,
            on_paid: on_paid.to_owned(),
            on_returned: on_returned.to_owned(),
        });
    }

    fn is_ignored(&self, name: &str) -> bool {
        self.choices.ignore.iter().any(|ignored| ignored == name)
    }

    fn is_confirmed(&self, name: &str) -> bool {
        self.choices
            .confirm
            .iter()
            .any(|confirmed| confirmed == name)
    }

    /// Whether `field` is read from this column of the invoice.
    fn is_used_as(&self, field: &str, column: &Column) -> bool {
        let used = self.findings.columns.get(field);
        used.is_some_and(|used| used.name == column.name)
    }

    /// Whether a payment writes this column.
    fn is_changed(&self, column: &Column) -> bool {
        self.findings
            .changes
            .iter()
            .any(|change| change.column.name == column.name)
    }

    fn is_in_condition(&self, name: &str) -> bool {
        self.choices
            .conditions
            .iter()
            .any(|sql| self.inspector.reads_column(sql, name))
    }

    /// The columns that neither a step nor `--ignore` has dealt with.
    fn unexamined(&self) -> Vec<&'a Column> {
        let is_new = |column: &&Column| {
            !self.is_ignored(&column.name)
                && !self.findings.examined.contains(&*column.name)
                && !(self.findings.columns.values()).any(|used| used.name == column.name)
        };
        self.inspector.table.columns.iter().filter(is_new).collect()
    }

    /// The conditions of `owed`, as far as they are known.
    fn conditions(&self) -> Vec<String> {
        let is_open = self
            .findings
            .status
            .as_ref()
            .and_then(|status| status.is_open.clone());
        let others = self
            .findings
            .is_invoice
            .iter()
            .chain(&self.findings.is_unpaid);
        is_open.into_iter().chain(others.cloned()).collect()
    }

    /// Counts the rows that satisfy the known conditions and `condition`.
    async fn count_owed(&self, condition: &str) -> Result<u64, Error> {
        let mut conditions = self.conditions();
        conditions.push(format!("({condition})"));
        self.inspector.count(&conditions.join(" AND ")).await
    }

    /// Refuses names that the database does not have, because a typing error would answer nothing.
    async fn check_choices(&mut self) -> Result<(), Error> {
        fields::check_names(self.choices.columns.keys())?;
        for name in &self.choices.confirm {
            self.inspector.table.column(name)?;
        }
        for name in &self.choices.ignore {
            let is_known = self.inspector.table.column(name).is_ok()
                || self
                    .inspector
                    .tables
                    .iter()
                    .any(|table| table.name == *name);
            if !is_known {
                return Err(setup_error!(
                    "--ignore: {name:?} is neither a table nor a column of {:?}",
                    self.inspector.table.name
                ));
            }
        }
        for sql in &self.choices.conditions {
            let counted = self.inspector.count(&format!("({sql})")).await;
            counted.map_err(|error| setup_error!("--where {sql:?}: {error}"))?;
            self.findings.is_invoice.push(parenthesized(sql));
        }
        for table in self.inspector.other_tables() {
            if (self.choices.conditions.iter()).any(|sql| constraints::mentions(sql, &table.name)) {
                self.findings.reads.push((table, "SELECT".to_owned()));
            }
        }
        Ok(())
    }
}

/// The condition `sql` in a form that can stand beside an AND.
fn parenthesized(sql: &str) -> String {
    if sql.contains("||") || constraints::mentions(sql, "or") || constraints::mentions(sql, "xor") {
        format!("({sql})")
    } else {
        sql.to_owned()
    }
}

/// Returns `currency` with the number of minor units in a stored amount of 1: 100 for decimal EUR.
fn scale(currency: Currency, unit: Unit) -> (Currency, u32) {
    match unit {
        Unit::Minor => (currency, 1),
        Unit::Decimal => (currency, 10_u32.pow(currency.decimals())),
    }
}
