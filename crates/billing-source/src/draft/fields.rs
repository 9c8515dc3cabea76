//! Finds the table, and its columns by their usual names. To *ask* is to add a question for the
//! operator to the draft.

use super::inspector::{SAMPLE_MAX, cell};
use super::question::guess_column;
use super::{Drafter, FileVersion};
use crate::database::Dialect;
use crate::error::{Error, setup_error};
use crate::schema::{Column, TableSchema};
use crate::signs::{folded, is_among};

/// For each field of `--columns`, the usual names of its column. Names after a `|` count only if
/// the table has none of those before it.
const COLUMN_NAMES: [(&str, &str); 16] = [
    (
        "id",
        "id | invoice_id | invoice_number invoice_no number | uuid",
    ),
    (
        "customer",
        "customer_id | customer customer_number customer_no client_id | partner_id contact_id | account_id user_id | stripe_customer_id",
    ),
    (
        "amount",
        "amount amount_cents amount_in_cents amount_minor cents total total_cents total_minor total_amount total_amount_cents amount_total grand_total gross_amount amount_gross total_gross gross_total total_incl_tax total_ttc invoice_total | value",
    ),
    ("amount_paid", ""),
    ("amount_open", ""),
    (
        "payment_reference",
        "payment_intent_id stripe_payment_intent_id provider_payment_id | transaction_id transaction_reference response_code external_id | reference payment_reference | number payment_number",
    ),
    (
        "currency",
        "currency currency_code amount_currency total_currency | currency_id",
    ),
    (
        "status",
        "payment_status paid_status payment_state | paid is_paid | status state invoice_status | status_id invoice_status_id",
    ),
    (
        "due",
        "due due_at due_on due_date date_due payment_due_date invoice_date_due invoice_due_date",
    ),
    (
        "provider_customer",
        "provider_customer provider_customer_id stripe_customer stripe_customer_id",
    ),
    (
        "payment_method",
        "stripe_payment_method stripe_payment_method_id | default_payment_method default_payment_method_id | payment_method_id | payment_method",
    ),
    (
        "reference",
        "billing_reference | provider_reference | payment_intent_id stripe_payment_intent_id | charge_id",
    ),
    ("paid_at", "billing_paid_at | paid_at | paid_on paid_date"),
    ("fence", "billing_fence"),
    ("reason", "billing_reason | failure_reason decline_reason"),
    (
        "next_attempt",
        "billing_next_attempt | next_attempt next_attempt_at",
    ),
];
const TABLE_NAMES: &str = "invoice invoices | bill bills receivables account_move";

/// Fails if `--columns` names a field that does not exist.
pub fn check_names<'a>(mut chosen: impl Iterator<Item = &'a String>) -> Result<(), Error> {
    let fields = COLUMN_NAMES.map(|(field, _)| field);
    match chosen.find(|field| !fields.contains(&field.as_str())) {
        Some(field) => Err(setup_error!(
            "--columns knows no {field:?}, only {}",
            fields.join(", ")
        )),
        None => Ok(()),
    }
}

/// Returns the table of invoices: the `chosen` one, the only one, or the one with a usual name.
/// Otherwise it fails with an error that asks for `--table`, because all other steps need the
/// table.
pub fn find_table<'a>(
    tables: &'a [TableSchema],
    chosen: Option<&str>,
) -> Result<&'a TableSchema, Error> {
    let tables: Vec<_> = (tables.iter())
        .filter(|table| !table.name.starts_with("billingd_") && !table.name.starts_with("sqlite_"))
        .collect();
    let fits = |table: &&TableSchema| match chosen {
        Some(name) => table.name == name || table.full_name() == name,
        None => {
            let name = folded(&table.name);
            let mut ends = TABLE_NAMES.split_whitespace();
            tables.len() == 1 || ends.any(|end| name.ends_with(&folded(end)))
        }
    };
    let candidates: Vec<_> = tables.iter().copied().filter(fits).collect();
    let listed = match candidates[..] {
        [table] => return Ok(table),
        [] if tables.is_empty() => return Err(setup_error!("the database has no tables")),
        [] => tables,
        _ => candidates,
    };
    let names: Vec<_> = listed
        .iter()
        .take(SAMPLE_MAX)
        .map(|table| table.full_name())
        .collect();
    Err(setup_error!(
        "which table has the invoices? Pass --table with one of {names:?}"
    ))
}

/// The columns of `table` that have the most usual name for `field`.
pub fn usual_columns<'a>(table: &'a TableSchema, field: &str) -> Vec<&'a Column> {
    let fits = |column: &Column| match field {
        // With another type, such a column is a foreign key or a kind of payment.
        "provider_customer" | "payment_method" | "reference" | "reason" => column.is_text(),
        _ => true,
    };
    COLUMN_NAMES
        .iter()
        .filter(|(known, _)| *known == field)
        .flat_map(|(_, names)| names.split('|'))
        .map(|names| {
            table
                .columns
                .iter()
                .filter(|column| fits(column) && is_among(&column.name, names))
                .collect::<Vec<_>>()
        })
        .find(|found| !found.is_empty())
        .unwrap_or_default()
}

impl<'a> Drafter<'a> {
    /// Returns the columns that may hold `field`: the column that the operator has chosen, or else
    /// the columns with a usual name. That leaves out the columns of `--ignore`. Fails if the
    /// chosen column does not exist.
    pub(super) fn candidates(&self, field: &str) -> Result<Vec<&'a Column>, Error> {
        let table = self.inspector.table;
        match self.choices.columns.get(field).map(String::as_str) {
            Some("") => Ok(Vec::new()),
            Some(name) => Ok(vec![table.column(name)?]),
            None => {
                let mut found = usual_columns(table, field);
                found.retain(|column| !self.is_ignored(&column.name));
                Ok(found)
            }
        }
    }

    /// Whether the operator has named `field` in `--columns`.
    pub(super) fn is_chosen(&self, field: &str) -> bool {
        self.choices.columns.contains_key(field)
    }

    /// If `found` has exactly one column, records it as the column for `field` and returns it. With
    /// several, asks which one it is and returns `None`.
    pub(super) fn take(&mut self, field: &'static str, found: &[&'a Column]) -> Option<&'a Column> {
        match found {
            [] => None,
            [column] => {
                self.findings.columns.insert(field, column);
                Some(column)
            }
            _ => {
                self.findings
                    .examined
                    .extend(found.iter().map(|column| &*column.name));
                self.ask_for_column(field, found);
                None
            }
        }
    }

    /// Passes the [`Drafter::candidates`] for `field` to [`Drafter::take`].
    pub(super) fn find(&mut self, field: &'static str) -> Result<Option<&'a Column>, Error> {
        let found = self.candidates(field)?;
        Ok(self.take(field, &found))
    }

    /// Asks which of `columns` holds `field`.
    pub(super) fn ask_for_column(&mut self, field: &str, columns: &[&Column]) {
        let names: Vec<_> = columns.iter().map(|column| &column.name).collect();
        self.ask(
            guess_column(field, ""),
            format!(
                "which column has the {field}? Pass --columns {field}=NAME with one of {names:?}"
            ),
        );
    }

    /// Finds the columns for the id, the customer and the due date. Asks if one is unclear, or if
    /// the id is not unique. Adds a note about the due date's time zone, or that there is no due
    /// date.
    pub(super) async fn find_fields(&mut self) -> Result<(), Error> {
        self.find_id()?;
        if self.candidates("customer")?.is_empty() {
            let mut columns = self.unexamined();
            columns.retain(|column| !column.is_time() && !column.is_boolean());
            columns.sort_by_key(|column| {
                (
                    self.inspector.link(column).is_none(),
                    !self.inspector.is_key(self.inspector.table, column),
                )
            });
            self.ask_for_column("customer", &columns);
        }
        self.find("customer")?;
        for field in ["id", "customer"] {
            // The worker itself converts MySQL's BINARY(16), and so keeps the use of its index.
            let dialect = self.inspector.table.dialect;
            let is_converted =
                |column: &Column| dialect == Dialect::MySql && column.sql_type == "binary(16)";
            if let Some(column) = self
                .findings
                .columns
                .get(field)
                .filter(|column| column.is_binary() && !is_converted(column))
            {
                self.findings
                    .expressions
                    .insert(field, cell(dialect, column));
            }
        }
        self.find_due()?;
        self.findings.notes.push(match self.expression("due") {
            Some(_) => format!("a time without a zone is read in {}: pass --time-zone if the application writes another", self.inspector.database.time_zone().await?),
            None => "the file names no due date: every open row is due at once".to_owned(),
        });
        Ok(())
    }

    fn find_id(&mut self) -> Result<(), Error> {
        let table = self.inspector.table;
        let unique: Vec<_> = table
            .columns
            .iter()
            .filter(|column| column.unique)
            .collect();
        let mut found = self.candidates("id")?;
        if !self.is_chosen("id") && !unique.is_empty() && !found.iter().any(|column| column.unique)
        {
            found = unique;
        }
        if found.is_empty() {
            self.ask_for_column("id", &table.columns.iter().collect::<Vec<_>>());
        }
        let Some(id) = self.take("id", &found) else {
            return Ok(());
        };
        let name = &id.name;
        if !id.unique {
            let index = table.dialect.quoted(&format!("{}_{name}_key", table.name));
            self.ask(guess_column("id", ""), format!(
                "is {name:?} unique? A payment is written to every row with its id. Pass --columns id=NAME, or run: CREATE UNIQUE INDEX {index} ON {} ({});",
                table.quoted(),
                table.dialect.quoted(name)
            ));
        }
        Ok(())
    }

    /// Applies `--columns due=DATE+DAYS`.
    fn add_days(&mut self, start: &'a Column, days: &'a str) -> Result<(), Error> {
        let table = self.inspector.table;
        if self.version == FileVersion::Columns {
            return Err(setup_error!(
                "due=DATE+DAYS needs a version 2 file: pass --file-version 2"
            ));
        }
        self.findings.examined.extend([&start.name, days]);
        let days = match days.parse::<u16>() {
            Ok(days) => days.to_string(),
            Err(_) => format!(
                "coalesce({}, 0)",
                self.inspector.name(&table.column(days)?.name)
            ),
        };
        let name = self.inspector.name(&start.name);
        let time = if start.is_integer() {
            table.dialect.time(&name)
        } else {
            name.clone()
        };
        let due = match table.dialect {
            Dialect::Postgres => format!("{time} + {days} * interval '1 day'"),
            Dialect::MySql => format!("{time} + INTERVAL {days} DAY"),
            // NULL would be due at once. The worker reports an unreadable text instead.
            Dialect::Sqlite => {
                format!("coalesce(datetime({time}, {days} || ' days'), 'unreadable')")
            }
        };
        // An invoice with 30 days to pay is not due before it has been issued.
        self.findings.is_unpaid.push(format!("{name} IS NOT NULL"));
        self.findings.expressions.insert("due", due);
        Ok(())
    }

    fn find_due(&mut self) -> Result<(), Error> {
        let table = self.inspector.table;
        let chosen = self
            .choices
            .columns
            .get("due")
            .filter(|text| table.column(text).is_err());
        if let Some((start, days)) = chosen.and_then(|text| text.split_once('+')) {
            return self.add_days(table.column(start.trim())?, days.trim());
        }
        if let Some(due) = self.find("due")?
            && self.version == FileVersion::Queries
            && self.inspector.table.dialect != Dialect::Sqlite
            && !due.is_time()
        {
            self.findings.columns.remove("due");
            self.ask(guess_column("due", ""), format!(
                "{:?} is no date, but {}. Pass --columns due=NAME+0 for unix seconds, convert it in owed and call it due, or pass --columns due= to charge every open row at once",
                due.name, due.sql_type
            ));
        }
        Ok(())
    }
}
