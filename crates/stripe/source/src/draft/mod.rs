//! Drafts `billing.toml` for `billingctl source init`, from the names, types and values of a table.
//! Where two interpretations would charge different money, it asks the operator, and names the
//! options of each answer. Only reads the database.
//!
//! [`ConfigDraft::new`] lists the steps. The first ones recognize columns by their names. The last
//! one, in `data_questions.rs`, judges all other columns and tables by their data. A column or
//! table is *unread* if the file's statements do not use it. `columns_file.rs` and
//! `queries_file.rs` write the text of version 1 and 2.

mod amount;
mod choices;
mod columns_file;
pub(crate) mod constraints;
mod data_questions;
mod deductions;
mod empty_selection;
mod evidence;
mod fields;
mod hints;
pub(crate) mod inspector;
mod known_columns;
mod labels;
mod lookups;
mod paid_marks;
mod payer;
mod payment_catalogue;
mod payment_examples;
mod payment_questions;
mod payment_statements;
mod payment_values;
pub(crate) mod profile;
mod quantities;
mod queries_file;
mod question;
pub(crate) mod references;
mod selection;
mod status;
mod total;
mod unread;
mod unread_columns;
mod unread_tables;

use std::collections::{BTreeMap, BTreeSet};

use billing_types::Currency;

use crate::config::{Location, Unit};
use crate::database::{Database, Dialect};
use crate::error::{Error, setup_error};
use crate::sample::Sample;
use crate::schema::{Column, TableSchema};
use amount::AmountParts;
pub use choices::{Choices, FileVersion};
use inspector::{Link, TableInspector};
use payment_statements::PaymentStatements;
pub use question::{Answer, Gap, QUESTIONS_MAX, Question, QuestionRank, Round, Setting};
use references::{Relations, TableSum};
use status::StatusColumn;
pub use unread::Unread;

/// The fields of `--columns` that the worker of a version 1 file writes.
const RESULT_FIELDS: [&str; 5] = ["reference", "paid_at", "fence", "reason", "next_attempt"];

/// The text of a file, and the statements that prepare the database for it.
#[derive(Debug)]
pub struct ConfigDraft {
    pub version: FileVersion,
    pub table: String,
    /// `None` if there are questions and the version cannot hold them.
    pub text: Option<String>,
    /// What the operator must answer, the most important first.
    pub questions: Vec<Question>,
    /// The options that the file stores.
    pub answers: Vec<Setting>,
    /// A few due rows with their payers. Empty while a question is open.
    pub sample: Sample,
    /// Asks whether those rows have the right payers. Its first answer is yes.
    pub payer_confirmation: Option<Question>,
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
        let table = match fields::find_table(database, &tables, choices.table.as_deref()).await? {
            Ok(table) => table,
            Err(question) => return Ok(ConfigDraft::without_table(question, choices)),
        };
        let mut drafter = Drafter {
            inspector: TableInspector::new(database, &tables, table).await?,
            choices,
            version: version(table, choices)?,
            findings: Findings::default(),
        };
        drafter.check_choices().await?;
        drafter.select_by_columns().await?;
        drafter.find_id().await?;
        drafter.find_customer().await?;
        drafter.find_due().await?;
        drafter.find_relations().await?;
        drafter.select_by_tables().await?;
        drafter.find_status().await?;
        if drafter.findings.status.is_none() && !choices.archived.is_empty() {
            return Err(setup_error!(
                "--archived needs a status: name its column with --columns status=NAME"
            ));
        }
        drafter.find_amount().await?;
        drafter.check_counts()?;
        drafter.finish_status();
        drafter.find_currency().await?;
        drafter.compare_decimals().await?;
        drafter.find_payers().await?;
        drafter.examine_columns().await?;
        drafter.examine_customers();
        drafter.examine_data().await?;
        drafter.examine_selection().await?;
        drafter.finish_questions();
        match drafter.version {
            FileVersion::Columns => drafter.columns_file(location).await,
            FileVersion::Queries => drafter.queries_file(&location).await,
        }
    }

    /// Returns the draft whose only content is the question about the table.
    fn without_table(question: Question, choices: &Choices) -> ConfigDraft {
        ConfigDraft {
            version: choices.version.unwrap_or(FileVersion::Queries),
            table: String::new(),
            text: None,
            questions: vec![question],
            answers: choices.settings(),
            sample: Sample::default(),
            payer_confirmation: None,
            notes: Vec::new(),
            preparation: Vec::new(),
            grants: Vec::new(),
        }
    }

    /// Returns the open questions as the file and JSON have them.
    pub fn question_texts(&self) -> Vec<String> {
        Round::with_list(&self.questions, QUESTIONS_MAX).texts()
    }
}

fn version(table: &TableSchema, choices: &Choices) -> Result<FileVersion, Error> {
    let is_mysql = table.dialect == Dialect::MySql;
    let has_results = choices.add_columns
        || table.column("billing_fence").is_ok()
        || RESULT_FIELDS
            .iter()
            .any(|field| choices.columns.contains_key(*field));
    let version = choices.version.unwrap_or(if has_results && !is_mysql {
        FileVersion::Columns
    } else {
        FileVersion::Queries
    });
    let settings = choices.settings();
    let needs_queries = settings.into_iter().find(choices::needs_queries);
    match (version, needs_queries) {
        (FileVersion::Columns, _) if is_mysql => Err(setup_error!(
            "MySQL and MariaDB need a version 2 file: leave out --file-version"
        )),
        (FileVersion::Columns, Some(setting)) => Err(setup_error!(
            "{setting} needs a version 2 file: pass --file-version 2"
        )),
        (FileVersion::Columns | FileVersion::Queries, _) => Ok(version),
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
    /// SQL: the amount before payments, if it is a sum or a product.
    computed_total: Option<String>,
    /// SQL: the columns of `--add`, to be appended to the total.
    added_to_total: String,
    /// SQL: each is true if a number that the amount needs is NULL.
    lacks_number: Vec<String>,
    /// SQL: the days to pay are NULL.
    lacks_days: Option<String>,
    /// SQL: the amount, if the draft computes it and it may be 0.
    rest: Option<String>,
    /// The id is unknown, or several rows have the same.
    lacks_key: bool,
    /// The payer's row.
    payer: Option<Link<'a>>,
    /// Other columns that could have named the payer or the seller.
    rivals: Vec<&'a str>,
    /// The currency's column, as `--skip` takes it, if it is in a linked row.
    linked_currency: Option<String>,
    relations: Relations<'a>,
    /// The sum of `--payments` is first.
    sums: Vec<TableSum<'a>>,
    added_sums: Vec<TableSum<'a>>,
    booking: Option<PaymentStatements<'a>>,
    /// SQL: the row is an invoice to collect, whether it is paid or not.
    is_invoice: Vec<String>,
    /// SQL: the row is neither deleted nor void. These are among `is_invoice` too.
    is_kept: Vec<String>,
    /// SQL: billingd is to collect the invoice. A paid row that fails one of these stays paid.
    is_collected: Vec<String>,
    /// SQL: the operator's conditions on the invoice's columns, and those on related rows. Each
    /// `--where` is among both.
    own_conditions: Vec<String>,
    table_conditions: Vec<String>,
    /// SQL: the row is not paid, apart from its status.
    is_unpaid: Vec<String>,
    /// SQL: the row is paid. For a table without a status.
    is_paid: Option<String>,
    /// SQL: the row has a mark of payment that `--skip` names.
    has_paid_mark: Option<String>,
    /// SQL: a part of the row stays paid when the payment of `:amount` is returned.
    stays_partly_paid: Option<String>,
    /// The amount is what remains after earlier payments.
    amount_is_open: bool,
    /// What the query `total` is made of.
    amount_parts: Option<AmountParts<'a>>,
    changes: Vec<ColumnChange<'a>>,
    /// The invoice's generated columns, which no statement may set.
    generated: BTreeSet<String>,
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
    fn ask(&mut self, question: Question) {
        self.findings.questions.push(question);
    }

    /// Finds the related tables. The payer's is among them, also if only a type names it.
    async fn find_relations(&mut self) -> Result<(), Error> {
        let mut relations = self.inspector.relations(self.row_key()).await?;
        if let Some(payer) = self.findings.payer {
            relations
                .parents
                .retain(|parent| parent.key.name != payer.from.name);
            relations.parents.push(payer.into());
        }
        self.findings.relations = relations;
        Ok(())
    }

    /// Sorts the questions, and completes the answers that need another table or version.
    fn finish_questions(&mut self) {
        let mut of_table = self.choices.settings();
        of_table.retain(|setting| {
            !["file-version", "time-zone", "amounts", "currency"].contains(&&*setting.flag)
        });
        let questions = &mut self.findings.questions;
        question::sort(questions);
        let mut seen = BTreeSet::new();
        questions.retain(|question| seen.insert(question.headline()));
        // The answer to the list must not also dismiss an earlier question with the same subject.
        let mut subjects = BTreeSet::new();
        questions.retain(|question| {
            subjects.insert(question.subject.clone()) || !question.may_be_listed()
        });
        question::merge_twins(questions);
        for answer in questions
            .iter_mut()
            .flat_map(|question| &mut question.answers)
        {
            if answer
                .settings
                .iter()
                .any(|setting| setting.flag == "table")
            {
                answer.withdrawn.clone_from(&of_table);
            }
            let settings = answer.completed(answer.gap.as_ref().map_or("", |gap| gap.placeholder));
            let is_computed = |setting: &Setting| {
                let (field, name) = setting.value.split_once('=').unwrap_or_default();
                let is_own =
                    name.is_empty() || name == "NAME" || self.inspector.table.column(name).is_ok();
                setting.flag == "columns" && (!is_own || field == "status" && name.is_empty())
            };
            if self.version == FileVersion::Columns
                && settings
                    .iter()
                    .any(|setting| choices::needs_queries(setting) || is_computed(setting))
            {
                answer.settings.insert(0, Setting::new("file-version", "2"));
            }
        }
    }

    /// Returns the columns and tables that `source check` need not name.
    fn ignored(&self) -> Vec<String> {
        let mut names = self.choices.ignore.clone();
        names.extend(self.findings.rivals.iter().map(|name| (*name).to_owned()));
        names.sort();
        names.dedup();
        names
    }

    /// Returns a draft without text or statements.
    async fn outline(&self) -> Result<ConfigDraft, Error> {
        let mut answers = self.choices.settings();
        answers.retain(|setting| setting.flag != "ignore");
        let ignored = self.ignored().into_iter();
        answers.extend(ignored.map(|name| Setting::new("ignore", name)));
        Ok(ConfigDraft {
            version: self.version,
            table: self.inspector.table.name.clone(),
            text: None,
            questions: self.findings.questions.clone(),
            answers,
            sample: self.sample().await?,
            payer_confirmation: self.payer_confirmation(),
            notes: self.findings.notes.clone(),
            preparation: Vec::new(),
            grants: Vec::new(),
        })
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
        evidence::is_listed(&self.choices.ignore, name)
    }

    fn is_confirmed(&self, name: &str) -> bool {
        evidence::is_listed(&self.choices.confirm, name)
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
        self.findings
            .own_conditions
            .iter()
            .any(|sql| self.inspector.reads_column(sql, name))
    }

    /// The columns that neither a step nor `--ignore` has dealt with.
    fn unexamined(&self) -> Vec<&'a Column> {
        let is_new = |column: &&Column| {
            !self.is_ignored(&column.name)
                && !self.findings.examined.contains(&*column.name)
                && !self
                    .findings
                    .columns
                    .values()
                    .any(|used| used.name == column.name)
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
            .chain(&self.findings.is_collected)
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
        let invoices = self.inspector.table;
        let tables = self.inspector.tables;
        let has_column = |table: &TableSchema, name: &str| {
            let mut parts = table
                .columns
                .iter()
                .flat_map(|column| column.name.split(','));
            parts.any(|part| part == name)
        };
        for name in &self.choices.confirm {
            if name != empty_selection::OWED && !tables.iter().any(|table| has_column(table, name))
            {
                invoices.column(name)?;
            }
        }
        for name in &self.choices.ignore {
            let is_about = |table: &TableSchema| {
                let column = selection::column_in(table, name);
                self.inspector.subject(table) == *name
                    || column.is_some_and(|column| has_column(table, column))
            };
            if !has_column(invoices, name) && !tables.iter().any(is_about) {
                return Err(setup_error!(
                    "--ignore: {name:?} is neither a table nor a column of {:?}",
                    invoices.name
                ));
            }
        }
        for sql in &self.choices.conditions {
            let counted = self.inspector.count(&format!("({sql})")).await;
            counted.map_err(|error| setup_error!("--where {sql:?}: {error}"))?;
            self.findings.is_invoice.push(parenthesized(sql));
            self.findings.own_conditions.push(parenthesized(sql));
            self.findings.table_conditions.push(parenthesized(sql));
        }
        for table in self.inspector.other_tables() {
            if self
                .choices
                .conditions
                .iter()
                .any(|sql| constraints::mentions(sql, &table.name))
            {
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
