//! Builds the statements that read and write the table. Names and status values are quoted. Data
//! travels in one parameter, as JSON where it is a list. The *fence* is the column with the fencing
//! token of the last write.

use crate::config::{ColumnConfig, archived_states};
use crate::database::{Dialect, IdType};
use crate::error::{Error, setup_error};
use crate::row::InvoiceColumns;
use crate::schema::TableSchema;

/// The statements for one table. The queries return the cells of `invoice`, and then state,
/// reference, fence and version.
pub struct Statements {
    pub id_type: IdType,
    pub invoice: InvoiceColumns,
    pub due: String,
    /// Also the rows that are due later.
    pub owed: String,
    /// `$1`: a list of ids.
    pub by_ids: String,
    pub paid_ids: String,
    /// `$1`: an id. Returns a row if row-level security forbids its update. `None` for SQLite.
    pub policies_refuse: Option<String>,
    /// `$1`: an id. Sets the fence of a row that has none to 0, before the row's first charge.
    pub announce: String,
    /// `$1`: a list of `RowChange`. Returns the ids of the changed rows.
    pub update: String,
}

impl IdType {
    /// Returns the type of the id column. Fails unless the column is unique and has a supported
    /// type.
    pub fn of(table: &TableSchema, column: &str) -> Result<IdType, Error> {
        let id = table.column(column)?;
        if !id.unique {
            let index = quoted(&format!("{}_{column}_key", table.name));
            let table = table.quoted();
            return Err(setup_error!(
                "the id column must be unique: CREATE UNIQUE INDEX {index} ON {table} ({});",
                quoted(column)
            ));
        }
        // SQLite converts no text for a column of these two types.
        IdType::named(table.dialect, &id.sql_type)
            .filter(|_| !["", "blob"].contains(&&*id.sql_type))
            .ok_or_else(|| {
                setup_error!("the id column {column:?} must have the type integer, uuid or text")
            })
    }
}

impl Statements {
    /// Builds all statements for the table. Fails if the id column is not unique or has an
    /// unsupported type, or if the column for the amount or for a time is missing.
    pub fn new(config: &ColumnConfig, table: &TableSchema) -> Result<Statements, Error> {
        let id_type = IdType::of(table, &config.columns.id)?;
        let sql = Builder {
            config,
            table,
            id_type,
        };
        let dialect = table.dialect;
        let invoice = sql.invoice_columns()?;
        let id = &invoice.id;
        let name = table.quoted();
        let reference = cell(&config.results.reference);
        let fence = cell(&config.results.fence);
        let cells = [
            invoice.select(dialect),
            sql.state(),
            dialect.text(&cell(&config.columns.status)),
            dialect.text(&reference),
            dialect.text(&fence),
            sql.version(),
        ];
        let select = format!("SELECT {} FROM {name} AS t", cells.join(", "));
        let is_open = sql.is_open();
        let is_due = invoice.is_due(dialect);
        // A locking read obeys the policies for UPDATE.
        let policies_refuse = format!(
            "SELECT '' WHERE CASE WHEN row_security_active({}::text) THEN NOT EXISTS
                (SELECT FROM {name} AS t WHERE {id} = {} FOR KEY SHARE) END",
            sql.literal(&name),
            id_type.convert("$1")
        );
        let owed = format!("{select} WHERE {is_open} AND {id} IS NOT NULL");
        Ok(Statements {
            id_type,
            due: format!("{owed} AND {is_due} ORDER BY {id}"),
            owed: format!("{owed} ORDER BY {id}"),
            by_ids: format!("{select} WHERE {}", sql.id_is_listed()),
            paid_ids: format!(
                "SELECT {} FROM {name} AS t WHERE {fence} IS NOT NULL AND {} = 'paid'",
                dialect.text(id),
                sql.state()
            ),
            policies_refuse: (dialect == Dialect::Postgres).then_some(policies_refuse),
            announce: format!(
                "UPDATE {name} AS t SET {} = 0 WHERE {id} = {} AND {fence} IS NULL",
                quoted(&config.results.fence),
                id_type.convert("$1")
            ),
            update: sql.update()?,
            invoice,
        })
    }
}

/// PostgreSQL and SQLite quote names alike.
fn quoted(name: &str) -> String {
    Dialect::Postgres.quoted(name)
}

/// A column of the table, which every statement calls `t`.
fn cell(column: &str) -> String {
    format!("t.{}", quoted(column))
}

/// A field of a `RowChange`.
fn field(name: &str) -> String {
    format!("(v.value ->> '{name}')")
}

struct Builder<'a> {
    config: &'a ColumnConfig,
    table: &'a TableSchema,
    id_type: IdType,
}

impl Builder<'_> {
    fn invoice_columns(&self) -> Result<InvoiceColumns, Error> {
        let columns = &self.config.columns;
        let optional = |column: &Option<String>| column.as_deref().map(cell);
        let amount_type = self.table.column(&columns.amount)?.sql_type.clone();
        let fixed_currency = self.literal(self.config.currency.as_deref().unwrap_or_default());
        Ok(InvoiceColumns {
            id: cell(&columns.id),
            customer: cell(&columns.customer),
            binary: Vec::new(),
            amount: (cell(&columns.amount), amount_type),
            currency: optional(&columns.currency).unwrap_or(fixed_currency),
            due: optional(&columns.due),
            provider_customer: optional(&columns.provider_customer),
            payment_method: optional(&columns.payment_method),
        })
    }

    fn literal(&self, text: &str) -> String {
        self.table.dialect.literal(text)
    }

    fn is_open(&self) -> String {
        let open: Vec<_> = self
            .config
            .status
            .open
            .iter()
            .map(|value| self.literal(value))
            .collect();
        format!(
            "{} IN ({})",
            cell(&self.config.columns.status),
            open.join(", ")
        )
    }

    fn state(&self) -> String {
        let status = cell(&self.config.columns.status);
        let values = &self.config.status;
        let is_open = self.is_open();
        let paid = self.literal(&values.paid);
        let failed = values
            .failed
            .as_ref()
            .map_or("NULL".to_owned(), |value| self.literal(value));
        let archived: Vec<_> = archived_states(self.config.archived.as_deref())
            .iter()
            .map(|value| self.literal(value))
            .chain(["NULL".to_owned()])
            .collect();
        let archived = archived.join(", ");
        format!(
            "CASE WHEN {is_open} THEN 'open' WHEN {status} = {paid} THEN 'paid'
                WHEN {status} = {failed} THEN 'failed'
                WHEN lower(CAST({status} AS text)) IN ({archived}) THEN 'archived' END"
        )
    }

    /// All cells on which the worker bases a change.
    fn version(&self) -> String {
        let ColumnConfig {
            columns, results, ..
        } = self.config;
        let names = [
            &columns.status,
            &columns.customer,
            &columns.amount,
            &results.reference,
        ];
        let cells: Vec<_> = names
            .into_iter()
            .chain(&columns.currency)
            .map(|name| cell(name))
            .collect();
        format!("concat_ws(' ', {})", cells.join(", "))
    }

    fn id_is_listed(&self) -> String {
        let id = cell(&self.config.columns.id);
        let listed = self.id_type.convert("v.value");
        match self.table.dialect {
            Dialect::Postgres => format!(
                "{id} = ANY (ARRAY(SELECT {listed} FROM json_array_elements_text($1::json) AS v))"
            ),
            Dialect::MySql | Dialect::Sqlite => {
                format!("{id} IN (SELECT {listed} FROM json_each($1) AS v)")
            }
        }
    }

    /// Converts a field with unix seconds for a column.
    fn time(&self, name: &str, column: &str) -> Result<String, Error> {
        let seconds = format!("CAST({} AS bigint)", field(name));
        let column = self.table.column(column)?;
        let time = self.table.dialect.time(&field(name));
        Ok(match self.table.dialect {
            _ if column.is_integer() => seconds,
            Dialect::Postgres if column.is_text() => format!("{time}::text"),
            Dialect::Sqlite if column.sql_type == "date" => format!("date({time})"),
            Dialect::Postgres | Dialect::MySql | Dialect::Sqlite => time,
        })
    }

    fn assignments(&self, token: &str) -> Result<String, Error> {
        let ColumnConfig {
            columns,
            results,
            status,
            ..
        } = self.config;
        let open = self.literal(&status.open[0]);
        let paid = self.literal(&status.paid);
        let failed = self.literal(status.failed.as_ref().unwrap_or(&status.open[0]));
        let state = field("state");
        let old = cell(&columns.status);
        let new_status = format!(
            "CASE {state} WHEN 'open' THEN {open} WHEN 'paid' THEN {paid}
                WHEN 'failed' THEN {failed} ELSE {old} END"
        );
        let payment = |column: &str, value: String| {
            format!(
                "CASE WHEN {state} = 'paid' OR ({state} IS NOT NULL AND {old} = {paid})
                THEN {value} ELSE {} END",
                cell(column)
            )
        };
        let paid_at = self.time("paid_at_s", &results.paid_at)?;
        let mut values = vec![
            (&columns.status, new_status),
            (
                &results.reference,
                payment(&results.reference, field("reference")),
            ),
            (&results.paid_at, payment(&results.paid_at, paid_at)),
            (&results.fence, token.to_owned()),
        ];
        if let Some(column) = &results.reason {
            values.push((column, field("reason")));
        }
        if let Some(column) = &results.next_attempt {
            values.push((column, self.time("next_attempt_s", column)?));
        }
        Ok(values
            .iter()
            .map(|(column, value)| format!("{} = {value}", quoted(column)))
            .collect::<Vec<_>>()
            .join(", "))
    }

    fn update(&self) -> Result<String, Error> {
        let table = self.table.quoted();
        let id = quoted(&self.config.columns.id);
        let fence = cell(&self.config.results.fence);
        let token = format!("CAST({} AS bigint)", field("token"));
        let set = self.assignments(&token)?;
        let same_id = format!("t.{id} = {}", self.id_type.convert(&field("id")));
        let condition = format!(
            "{same_id} AND ({fence} IS NULL OR {fence} < {token}) AND {} = {}",
            self.version(),
            field("version")
        );
        Ok(match self.table.dialect {
            // Waiting for a locked row could deadlock with the user's application.
            Dialect::Postgres => format!(
                "UPDATE {table} AS t SET {set}
                FROM (SELECT v.value FROM jsonb_array_elements($1::jsonb) AS v
                    JOIN {table} AS t ON {same_id} FOR NO KEY UPDATE OF t SKIP LOCKED) AS v
                WHERE {condition} RETURNING t.{id}::text"
            ),
            Dialect::MySql | Dialect::Sqlite => format!(
                "UPDATE {table} AS t SET {set} FROM json_each($1) AS v
                WHERE {condition} RETURNING {id}"
            ),
        })
    }
}
