//! Finds for `source check` what would stop a worker with a file of version 2, or refuse its first
//! booking. Only reads and prepares statements.

use super::Queries;
use super::checks;
use super::clauses::{Clauses, Insert};
use super::own_tables::Event;
use super::statements::EventKind;
use super::template::{Template, Value};
use super::write::values;
use crate::database::{Dialect, Session, Sql};
use crate::draft::constraints::has_triggers;
use crate::error::Error;
use crate::layout::Preflight;
use crate::row::{Debt, Row, amount_text, take};
use crate::schema::TableSchema;

/// As long as the id of a PaymentIntent.
const ANY_REFERENCE: &str = "pi_000000000000000000000000";
const ANY_TIME_S: &str = "1700000000";
const WRITING_VERBS: [&str; 5] = ["insert", "update", "delete", "replace", "merge"];

/// `$1`: a schema, or empty for the default one. Returns no row if it does not exist.
const MAY_CREATE_IN: &str = "SELECT has_schema_privilege(oid, 'CREATE')::text FROM pg_namespace
    WHERE nspname = coalesce(nullif($1::text, ''), current_schema())";
/// `$1`: a table. Returns its serial columns whose sequences the role may not use. EXPLAIN does not
/// check that privilege.
const DENIED_SEQUENCES: &str = "SELECT lower(attname::text), sequence
    FROM pg_attribute, pg_get_serial_sequence(attrelid::regclass::text, attname) AS sequence
    WHERE attrelid = $1::text::regclass AND atthasdef AND NOT attisdropped
        AND NOT has_sequence_privilege(sequence, 'USAGE, UPDATE')";
/// With this setting, InnoDB refuses each write at READ COMMITTED.
const LOGS_STATEMENTS: &str =
    "SELECT '' FROM dual WHERE @@log_bin AND @@sql_log_bin AND @@binlog_format = 'STATEMENT'";

impl Queries {
    /// Validates each statement that a worker validates at its start, and goes on after a missing
    /// privilege. Fails for an invalid statement, as a worker does.
    pub(super) async fn find_obstacles(&self) -> Result<Preflight, Error> {
        let database = &self.database;
        let statements = &self.statements;
        checks::refuse_tables_without_transactions(database, statements, &self.tables).await?;
        let mut found = Preflight::default();
        for named in self.writes() {
            let (name, sql) = &named;
            let verb = sql
                .text
                .split(' ')
                .next()
                .unwrap_or_default()
                .to_lowercase();
            let one = std::slice::from_ref(&named);
            match checks::validate(database, one, self.config.row_security).await {
                Ok(()) => found.role_writes |= WRITING_VERBS.contains(&verb.as_str()),
                Err(error @ (Error::Denied(_) | Error::ReadOnly(_))) => {
                    found.deny(error.to_string());
                    found.leave_unchecked(name);
                }
                Err(error) => return Err(error),
            }
        }
        if !self.has_tables() {
            self.check_creation(&mut found).await?;
        }
        for kind in EventKind::ALL {
            for insert in statements.on(kind).iter().filter_map(Insert::of) {
                self.check_insert(kind, insert, &mut found).await?;
            }
        }
        let is_mysql = database.dialect() == Dialect::MySql;
        if is_mysql && !database.values(LOGS_STATEMENTS, &[]).await?.is_empty() {
            let why = "with binlog_format = STATEMENT, the server refuses the worker's writes: set it to ROW or MIXED";
            found.obstacles.push(why.to_owned());
        }
        Ok(found)
    }

    /// Finds out whether a worker could create each of billingd's tables that it cannot read.
    async fn check_creation(&self, found: &mut Preflight) -> Result<(), Error> {
        let tables = self.tables.quoted();
        if tables[0] == tables[1] {
            let why = "`results` and `events` name the same table";
            found.obstacles.push(why.to_owned());
        }
        let settings = [&self.config.results, &self.config.events];
        let reads = [self.tables.select_results(), self.tables.select_events("")];
        for (nth, create) in self.tables.create().iter().enumerate() {
            let table = tables[nth];
            let mut session = self.database.session().await?;
            let exists = Sql::plain(format!("SELECT 1 FROM {table}"));
            let answer = match session.validate(&exists).await {
                Ok(()) => session.validate(&reads[nth]).await.map_err(|error| {
                    error.of(&format!("{table} exists, and is not billingd's table"))
                }),
                Err(Error::Refused(_)) => {
                    found.leave_unchecked(
                        "the statements on billingd's tables, which do not exist yet",
                    );
                    let name = settings[nth].as_deref().unwrap_or_default();
                    let schema = name.split_once('.').map_or("", |(schema, _)| schema);
                    let answer = may_create(&mut session, schema, create).await;
                    answer.map_err(|error| error.of(&format!("cannot create {table}")))
                }
                failed => failed,
            };
            match answer {
                Ok(()) => {}
                Err(error @ Error::Refused(_)) => found.obstacles.push(error.to_string()),
                Err(error @ (Error::Denied(_) | Error::ReadOnly(_))) => found.deny(format!(
                    "{error}. Create it, and grant SELECT, INSERT and UPDATE on it to the worker's role: {create}"
                )),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Checks the columns that an INSERT leaves to their defaults. A database notices a problem
    /// with them only when the statement runs, which is after the charge.
    async fn check_insert(
        &self,
        kind: EventKind,
        insert: Insert,
        found: &mut Preflight,
    ) -> Result<(), Error> {
        let database = &self.database;
        let Some(listed) = insert.columns else {
            return Ok(());
        };
        let table = TableSchema::find(database, insert.schema.as_deref(), &insert.table).await?;
        let Some(table) = table else {
            return Ok(());
        };
        let key = format!("on_{}", kind.name());
        let name = &table.name;
        let mut missing: Vec<_> = table
            .columns
            .iter()
            .filter(|column| column.required && !listed.contains(&column.name.to_lowercase()))
            .collect();
        match database.dialect() {
            Dialect::Postgres => {
                for cells in database.query(DENIED_SEQUENCES, &[&table.quoted()]).await? {
                    let [column, sequence] = take(&mut cells.into_iter());
                    if !listed.contains(&column) {
                        found.deny(format!("{key} needs USAGE on the sequence {sequence}"));
                    }
                }
            }
            // MySQL fills in the first value of an enum, and outside its strict mode any column.
            Dialect::MySql => {
                let mode = database.values("SELECT @@sql_mode", &[]).await?.concat();
                missing.retain(|column| mode.contains("STRICT") && column.sql_type != "enum");
            }
            // SQLite allows NULL in a primary key.
            Dialect::Sqlite => {
                let sql = "SELECT name FROM pragma_table_info($1) WHERE \"notnull\"";
                let not_null = database.values(sql, &[name]).await?;
                missing.retain(|column| not_null.contains(&column.name));
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        let missing: Vec<_> = missing.iter().map(|column| &column.name).collect();
        if has_triggers(database, &table).await? {
            found.leave_unchecked(&format!("whether a trigger on {name} sets {missing:?}"));
        } else {
            found.obstacles.push(format!(
                "{key}: the INSERT into {name} must set {missing:?}, which have no default"
            ));
        }
        Ok(())
    }

    /// Runs the queries of a booking for this owed row, and sets its status. Fails with
    /// [`Error::Refused`] if the database or the worker would refuse that booking.
    pub(super) async fn try_booking(&self, row: &mut Row, debt: &Debt) -> Result<(), Error> {
        let mut session = self.database.session().await?;
        self.reader().add_status(&mut session, row).await?;
        self.reader().payments(&mut session, &row.id).await?;
        let unit = self.config.amounts;
        let event = Event {
            kind: EventKind::Paid,
            reference: ANY_REFERENCE.to_owned(),
            applied: false,
            customer: row.raw.customer.clone(),
            amount: amount_text(debt.amount.get(), unit, debt.currency),
            currency: debt.currency.to_string(),
        };
        let values = values(&row.id, &event, unit, None, Some(ANY_TIME_S));
        // Only PostgreSQL converts the values to their columns' types without running a statement.
        if session.dialect() == Dialect::Postgres {
            for kind in [EventKind::Paid, EventKind::Returned] {
                for statement in self.statements.on(kind) {
                    match session.validate(&statement.bind(&values)).await {
                        Err(Error::Denied(_)) => {}
                        valid => valid.map_err(|error| error.of(&format!("on_{}", kind.name())))?,
                    }
                }
            }
        }
        if self.on_paid_misses(&mut session, &values).await? {
            return Err(Error::Refused("on_paid finds no row to change".to_owned()));
        }
        Ok(())
    }

    /// Whether `on_paid` is known to leave the row as it is: it begins with an UPDATE, no UPDATE
    /// finds a row, and `owed` reads no table that an INSERT fills.
    async fn on_paid_misses(
        &self,
        session: &mut Session<'_>,
        values: &[(&str, Value<'_>)],
    ) -> Result<bool, Error> {
        let on_paid = self.statements.on(EventKind::Paid);
        if on_paid.first().is_none_or(|first| first.verb != "update") {
            return Ok(false);
        }
        for statement in on_paid {
            let may_change = match (Insert::of(statement), updated_rows(statement)) {
                (Some(insert), _) => self.statements.owed.words.contains(&insert.table),
                (None, Some(query)) => match session.count(&query.bind(values)).await {
                    Err(Error::Refused(_) | Error::Denied(_)) => true,
                    count => count? > 0,
                },
                (None, None) => true,
            };
            if may_change {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns the query for the rows that a plain UPDATE would change.
fn updated_rows(statement: &Template) -> Option<Template> {
    let clauses = Clauses::of(statement).filter(|_| statement.verb == "update")?;
    statement.with_text(&clauses.select("1")?)
}

/// Fails unless the role could run `create` in `schema`, which is empty for the default one.
async fn may_create(session: &mut Session<'_>, schema: &str, create: &str) -> Result<(), Error> {
    let about_schema = |text: &str| Sql {
        text: text.to_owned(),
        parameters: vec![Some(schema.to_owned())],
    };
    let no_schema = || Error::Refused("its schema does not exist".to_owned());
    match session.dialect() {
        Dialect::Postgres => {
            let rows = session.rows(&about_schema(MAY_CREATE_IN)).await?;
            match rows.into_iter().flatten().flatten().next().as_deref() {
                Some("true") => Ok(()),
                None if !schema.is_empty() => Err(no_schema()),
                Some(_) | None => Err(Error::Denied("no privilege in its schema".to_owned())),
            }
        }
        // MySQL checks the privilege when it prepares the statement, but not the schema.
        Dialect::MySql => {
            session.validate(&Sql::plain(create)).await?;
            let find =
                about_schema("SELECT '' FROM information_schema.schemata WHERE schema_name = ?");
            if schema.is_empty() || session.count(&find).await? > 0 {
                Ok(())
            } else {
                Err(no_schema())
            }
        }
        Dialect::Sqlite => session.validate(&Sql::plain(create)).await,
    }
}
