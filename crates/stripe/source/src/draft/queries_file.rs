//! Turns the findings into a commented version 2 file, and into the GRANTs for it.

use std::collections::BTreeSet;

use super::inspector::and;
use super::payment_catalogue::{ColumnDefault, defaults};
use super::question::{QUESTIONS_MAX, Round, Setting};
use super::{ColumnChange, ConfigDraft, Drafter};
use crate::config::{Config, Location, Unit};
use crate::database::Dialect;
use crate::error::{Error, setup_error};
use crate::queries::OwnTables;
use crate::schema::Column;

const HEADING: &str = "\
# Tells billing-worker what is owed, and how to book a payment.
# `billingctl source check` lists the rows that it would charge.
version = 2";
const QUESTIONS: &str = "\
# The worker refuses this file while a question is left. Answer them with options of
# `billingctl source init`, or edit the statements and delete the questions.";
const ANSWERS: &str = "# Your answers to `billingctl source init`. Editing them changes no charge.";
const IGNORE: &str = "# These do not change what is owed, so `billingctl source check` omits them.";
const PAYER_NAME: &str = "# Shows who pays. No charge depends on it.";
const AMOUNTS: &str = "# \"minor\": an amount of 1250 is 12.50. \"decimal\": 12.50 is 12.50.";
const OWED: &str = "# The rows to charge. The worker reads a row again just before it charges it.";
const STATE: &str =
    "# Whether one invoice is open, paid, failed, archived or void. Any other word needs a person.";
const TOTAL: &str =
    "# The total of any invoice, and what is paid of it. Their difference is the amount of owed.";
const OWN_TABLES: &str = "# billingd's own tables.";
const PAYMENTS: &str = "# The PaymentIntents that the amount counts, such as deposits. Any other holds the charge back.";
const ON_PAID: &str = "# Runs once for each payment, while the row still owes that amount.";
const ON_FAILED: &str = "# Runs once after the last attempt has failed.";
const ON_RETURNED: &str = "# Runs once if a booked payment is returned. It undoes on_paid.";

impl<'a> Drafter<'a> {
    /// Turns the findings into a version 2 file, with the statements that create billingd's tables
    /// and grant privileges. Unanswered questions go into the file, so that the worker refuses it.
    /// Also finds the columns for a payment's reference and a failure's reason, and warns if
    /// billingd's tables are open to other roles.
    pub(super) async fn queries_file(mut self, location: &Location) -> Result<ConfigDraft, Error> {
        if let Some(reference) = self.find("reference")? {
            self.change(reference, ":reference", "NULL");
        }
        if self.is_chosen("paid_at")
            && let Some(column) = self.find("paid_at")?
            && !self.is_changed(column)
        {
            self.change(column, ":paid_at", "NULL");
        }
        self.find("reason")?;
        self.omit_generated_columns().await?;
        let payer_name = self.payer_name_query().await?;
        let mut parts = vec![HEADING.to_owned()];
        let questions = Round::new(&self.findings.questions, QUESTIONS_MAX).texts();
        parts.extend(list(QUESTIONS, "questions", &questions));
        // If the operator deletes the question unanswered, "minor" charges the smaller amount.
        let unit = match self.findings.unit {
            Some(Unit::Decimal) => "decimal",
            Some(Unit::Minor) | None => "minor",
        };
        parts.push(format!("{AMOUNTS}\namounts = \"{unit}\""));
        if let Some(payers) = &self.choices.payers {
            parts.push(format!("payers = {}", string(&payers.to_string_lossy())));
        }
        let zone = self.choices.time_zone.as_ref();
        parts.extend(zone.map(|zone| format!("time_zone = {}", string(zone))));
        // The notes have escaped every name and value, so none can end its comment.
        let notes: Vec<_> = self
            .findings
            .notes
            .iter()
            .map(|note| format!("# Note: {note}.\n"))
            .collect();
        parts.push(format!(
            "{OWED}\n{}owed = {}",
            notes.concat(),
            string(&self.owed())
        ));
        parts.extend(
            self.state()
                .map(|sql| format!("{STATE}\nstate = {}", string(&sql))),
        );
        let total = self.total_query().await?;
        match &total {
            Some(sql) => parts.push(format!("{TOTAL}\ntotal = {}", string(sql))),
            None if self.findings.amount_is_open => parts.push(format!(
                "{TOTAL}\n# total = \"SELECT ... AS total, ... AS paid FROM ... WHERE ... = :id\""
            )),
            None => {}
        }
        let booking = self.findings.booking.as_ref();
        let payments = booking.and_then(|booking| {
            let with_amounts = booking.payments_with_amounts.as_ref();
            with_amounts
                .filter(|_| total.is_some())
                .or(booking.payments.as_ref())
        });
        match payments {
            Some(sql) => parts.push(format!("{PAYMENTS}\npayments = {}", string(sql))),
            None if self.findings.amount_is_open => parts.push(format!(
                "{PAYMENTS}\n# payments = \"SELECT ... AS reference FROM ... WHERE ... = :id\""
            )),
            None => {}
        }
        let is_converted = self.findings.expressions.contains_key("id");
        let needs_lock = is_converted || !self.inspector.id_scope.is_empty();
        if let Some(has_id) = self.has_id().filter(|_| needs_lock) {
            let table = self.inspector.table_name(self.inspector.table);
            parts.push(format!(
                "lock = {}",
                string(&format!("SELECT 1 FROM {table} WHERE {has_id}"))
            ));
        }
        if is_converted {
            self.findings.notes.push(
                "owed converts the ids: a large table needs an index on that expression".to_owned(),
            );
        }
        let changes = |value: for<'c> fn(&'c ColumnChange<'a>) -> &'c String| -> Vec<_> {
            self.findings
                .changes
                .iter()
                .map(|change| (change.column, value(change).clone()))
                .collect()
        };
        // The application may have voided or refunded the invoice since.
        let has_line = booking.and_then(|booking| booking.has_line.clone());
        let guards: Vec<_> = self.has_paid_status().into_iter().chain(has_line).collect();
        let may_return = (!guards.is_empty()).then(|| guards.join("\n  AND "));
        for (comment, key, values, guard, payment) in [
            (
                ON_PAID,
                "on_paid",
                changes(|change| &change.on_paid),
                None,
                booking.map(|booking| &booking.on_paid),
            ),
            (ON_FAILED, "on_failed", self.failure_values(), None, None),
            (
                ON_RETURNED,
                "on_returned",
                changes(|change| &change.on_returned),
                may_return,
                booking.map(|booking| &booking.on_returned),
            ),
        ] {
            let mut statements: Vec<_> = self
                .update(&values, guard)
                .map(|sql| string(&sql))
                .into_iter()
                .collect();
            let mut comment = comment.to_owned();
            for sql in payment.into_iter().flatten() {
                if booking.is_some_and(|booking| booking.is_complete) {
                    statements.push(string(sql));
                } else {
                    comment += &format!("\n# Complete and add: {:?}", sql.replace('\n', " "));
                }
            }
            parts.push(if statements.is_empty() {
                format!("{comment}\n# {key} = [\"UPDATE ... WHERE id = :id\"]")
            } else {
                format!("{comment}\n{key} = [{}]", statements.join(", "))
            });
        }
        parts.extend(payer_name.map(|sql| format!("{PAYER_NAME}\npayer_name = {}", string(&sql))));
        let settings = self.choices.settings();
        let answers: Vec<_> = settings
            .iter()
            .filter(|setting| setting.flag != "ignore")
            .map(Setting::argument)
            .collect();
        parts.extend(list(ANSWERS, "answers", &answers));
        parts.extend(list(IGNORE, "ignore", &self.ignored()));
        // The search path may differ between roles, and must not lead to a second pair of tables.
        let dialect = self.inspector.table.dialect;
        let schema = &self.inspector.table.schema;
        let own_tables = match schema.as_deref().filter(|name| !name.contains('.')) {
            Some(schema) => {
                let names = OwnTables::names_in(schema);
                let [results, events] = names.each_ref().map(|name| string(name));
                parts.push(format!(
                    "{OWN_TABLES}\nresults = {results}\nevents = {events}"
                ));
                OwnTables::new(dialect, Some(&names[0]), Some(&names[1]))
            }
            None => OwnTables::new(dialect, None, None),
        };
        let location = toml::to_string(location).map_err(|error| setup_error!("{error}"))?;
        parts.push(format!("[database]\n{location}"));
        let text = parts.join("\n\n");
        Config::parse(&text)?;
        self.findings
            .notes
            .extend(own_tables.warnings(self.inspector.database).await?);
        Ok(ConfigDraft {
            text: Some(text),
            preparation: own_tables.create(),
            grants: self.grants(&own_tables),
            ..self.outline().await?
        })
    }

    /// Keeps the invoice's generated columns out of each UPDATE, and warns if a payment should
    /// change one. MariaDB refuses such an UPDATE only when it runs, which is after the charge.
    async fn omit_generated_columns(&mut self) -> Result<(), Error> {
        let column_defaults = defaults(self.inspector.database, self.inspector.table).await?;
        for (name, default) in column_defaults {
            if default != ColumnDefault::Computed {
                continue;
            }
            let changes = &mut self.findings.changes;
            if changes.iter().any(|change| change.column.name == name) {
                changes.retain(|change| change.column.name != name);
                self.findings.notes.push(format!("warning: on_paid cannot set the generated column {name:?}. Make on_paid and on_returned set the columns from which it is computed, and test them with `source check --try-on-copy`"));
            }
            self.findings.generated.insert(name);
        }
        Ok(())
    }

    /// Returns the SQL for `field` in `owed`: the drafted expression, or else the column's name.
    /// Returns `None` if the draft has neither.
    pub(super) fn expression(&self, field: &str) -> Option<String> {
        let column = self.findings.columns.get(field);
        let name = column.map(|column| self.inspector.name(&column.name));
        self.findings.expressions.get(field).cloned().or(name)
    }

    /// Returns a condition that no row satisfies while the draft does not know which rows are open.
    pub(super) fn unknown_open_rows(&self) -> Option<String> {
        let has_rivals = self.candidates("status").is_ok_and(|found| found.len() > 1);
        match &self.findings.status {
            Some(status) if status.is_open.is_none() => {
                let name = self.inspector.name(&status.column.name);
                Some(format!("{name} IN (NULL)"))
            }
            None if has_rivals || self.findings.lacks_status => Some("1 = 0".to_owned()),
            Some(_) | None => None,
        }
    }

    /// The conditions of `owed`. While no open status is known, no row satisfies them.
    fn safe_conditions(&self) -> Vec<String> {
        let mut conditions = Vec::new();
        conditions.extend(self.unknown_open_rows());
        conditions.extend(self.conditions());
        if conditions.is_empty() {
            conditions.push("1 = 1".to_owned());
        }
        conditions
    }

    fn owed(&self) -> String {
        let required = ["id", "customer", "amount", "currency"]
            .map(|field| (field, self.expression(field).unwrap_or("NULL".to_owned())));
        let optional = ["due", "provider_customer", "payment_method"]
            .map(|field| Some((field, self.expression(field)?)));
        let results = required
            .into_iter()
            .chain(optional.into_iter().flatten())
            .map(|(field, sql)| {
                if sql == field {
                    sql
                } else {
                    format!("{sql} AS {field}")
                }
            });
        format!(
            "SELECT {}\nFROM {}\nWHERE {}",
            results.collect::<Vec<_>>().join(",\n       "),
            self.inspector.table_name(self.inspector.table),
            self.safe_conditions().join("\n  AND ")
        )
    }

    /// Returns the SQL condition that the row is the invoice `:id`, or `None` while the id column
    /// is unknown.
    pub(super) fn has_id(&self) -> Option<String> {
        let column = self.findings.columns.get("id")?;
        let id = if column.is_binary() {
            self.expression("id")?
        } else {
            self.inspector.name(&column.name)
        };
        let has_id = format!("{id} = :id");
        Some(self.inspector.in_scope(self.inspector.table, &has_id))
    }

    /// Returns the SQL condition that the row has the paid status, or `None` if the draft knows no
    /// such status.
    pub(super) fn has_paid_status(&self) -> Option<String> {
        let status = self.findings.status.as_ref()?;
        Some(
            self.inspector
                .is_one_of(status.column, &[status.paid.clone()?]),
        )
    }

    /// Drafts the query `state`, unless the draft cannot tell paid rows from void ones.
    fn state(&self) -> Option<String> {
        const AND: &str = "\n          AND ";
        let mut cases = Vec::new();
        let findings = &self.findings;
        let is_open = self.safe_conditions().join(AND);
        match (&findings.status, &findings.is_paid) {
            // A deleted row keeps its status.
            (Some(status), _) => {
                let mut conditions = vec![self.has_paid_status()?];
                conditions.extend_from_slice(&findings.is_kept);
                cases.push((conditions.join(AND), "paid"));
                let archived = &self.choices.archived;
                if !archived.is_empty() {
                    conditions[0] = self.inspector.is_one_of(status.column, archived);
                    cases.push((conditions.join(AND), "archived"));
                }
                let failed = status
                    .failed
                    .clone()
                    .map(|value| self.inspector.is_one_of(status.column, &[value]));
                cases.extend(failed.map(|sql| (sql, "failed")));
                cases.push((is_open, "open"));
            }
            // A void invoice may have a balance of 0, too.
            (None, Some(is_paid)) => {
                let mut conditions = vec![is_paid.clone()];
                conditions.extend_from_slice(&findings.is_invoice);
                cases.push((conditions.join(AND), "paid"));
                cases.push((is_open, "open"));
            }
            // Any other condition may be a mark of payment, and must not void a row.
            (None, None)
                if findings.is_kept.is_empty() || findings.is_kept != findings.is_invoice =>
            {
                return None;
            }
            (None, None) => {
                cases.push((is_open, "open"));
                cases.push((findings.is_kept.join(AND), "archived"));
            }
        }
        let cases = cases
            .iter()
            .map(|(sql, state)| format!("\n         WHEN {sql} THEN '{state}'"));
        let reference = match self.expression("reference") {
            Some(name) => format!(",\n       {name} AS reference"),
            None => String::new(),
        };
        Some(format!(
            "SELECT CASE{}\n         ELSE 'other' END AS state{reference}\nFROM {}\nWHERE {}",
            cases.collect::<String>(),
            self.inspector.table_name(self.inspector.table),
            self.has_id()?
        ))
    }

    fn failure_values(&self) -> Vec<(&'a Column, String)> {
        let failed = self.findings.status.as_ref().and_then(|status| {
            let literal = self
                .inspector
                .literal(status.column, status.failed.as_ref()?);
            Some((status.column, literal))
        });
        let reason = self
            .findings
            .columns
            .get("reason")
            .map(|column| (*column, ":reason".to_owned()));
        failed
            .into_iter()
            .chain(reason)
            .filter(|(column, _)| !self.findings.generated.contains(&column.name))
            .collect()
    }

    fn update(&self, values: &[(&Column, String)], guard: Option<String>) -> Option<String> {
        let assignments: Vec<_> = values
            .iter()
            .map(|(column, value)| format!("{} = {value}", self.inspector.name(&column.name)))
            .collect();
        let has_id = self.has_id().filter(|_| !values.is_empty())?;
        Some(format!(
            "UPDATE {}\nSET {}\nWHERE {has_id}{}",
            self.inspector.table_name(self.inspector.table),
            assignments.join(",\n    "),
            and(guard.as_deref())
        ))
    }

    fn grants(&self, own_tables: &OwnTables) -> Vec<String> {
        let table = self.inspector.table;
        let failure_values = self.failure_values();
        let mut written: BTreeSet<_> = self
            .findings
            .changes
            .iter()
            .map(|change| change.column)
            .chain(failure_values.iter().map(|(column, _)| *column))
            .map(|column| self.inspector.name(&column.name))
            .collect();
        if written.is_empty() {
            // Locking a row takes the UPDATE privilege on some column.
            written.insert(self.inspector.name(&self.row_key().name));
        }
        let update = match table.dialect {
            Dialect::Sqlite => return Vec::new(),
            Dialect::Postgres => {
                format!(
                    "SELECT, UPDATE ({})",
                    written.into_iter().collect::<Vec<_>>().join(", ")
                )
            }
            Dialect::MySql => "SELECT, UPDATE".to_owned(),
        };
        let privileges = [(table, update)]
            .into_iter()
            .chain(self.findings.reads.clone());
        let booking = self
            .findings
            .booking
            .as_ref()
            .filter(|booking| booking.is_complete);
        let booked = booking
            .iter()
            .flat_map(|booking| &booking.tables)
            .map(|table| (*table, "INSERT, DELETE".to_owned()));
        let mut privileges: Vec<_> = privileges.chain(booked).collect();
        let mut seen = BTreeSet::new();
        privileges.retain(|(table, what)| seen.insert((table.full_name(), what.clone())));
        let sequences = booking
            .iter()
            .flat_map(|booking| &booking.sequences)
            .map(|name| format!("USAGE ON SEQUENCE {name}"));
        let schemas: BTreeSet<_> = privileges
            .iter()
            .flat_map(|(table, _)| &table.schema)
            .collect();
        let schemas = schemas
            .iter()
            .map(|schema| format!("USAGE ON SCHEMA {}", self.inspector.name(schema)));
        let tables = privileges
            .iter()
            .map(|(table, what)| format!("{what} ON {}", self.inspector.table_name(table)));
        let own = own_tables
            .quoted()
            .map(|name| format!("SELECT, INSERT, UPDATE ON {name}"));
        let role = table.dialect.quoted(&self.choices.role);
        schemas
            .chain(tables)
            .chain(sequences)
            .chain(own)
            .map(|what| format!("GRANT {what} TO {role};"))
            .collect()
    }
}

/// Returns a commented TOML list with one entry in each line, or `None` without an entry.
fn list(comment: &str, key: &str, entries: &[String]) -> Option<String> {
    let lines: Vec<_> = entries
        .iter()
        .map(|entry| format!("  {},\n", string(entry)))
        .collect();
    (!lines.is_empty()).then(|| format!("{comment}\n{key} = [\n{}]", lines.concat()))
}

/// A TOML string, in the form that needs the fewest escapes.
fn string(text: &str) -> String {
    toml::Value::from(text).to_string()
}
