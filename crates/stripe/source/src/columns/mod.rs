//! Version 1 of `billing.toml`: one table in PostgreSQL or SQLite, with columns for the results and
//! the fencing token. The *fence* is the column with the token of the last write.

mod change;
mod setup;
mod statements;

use std::collections::BTreeMap;

use async_trait::async_trait;
use billing_types::FencingToken;

use self::change::{RowChange, decide};
pub(crate) use self::setup::{grants, missing_columns};
use self::statements::Statements;
use crate::config::ColumnConfig;
pub(crate) use crate::database::IdType;
use crate::database::{Cells, Database, Dialect, Origin, Sql};
use crate::doubts::DoubtColumns;
use crate::error::{Error, setup_error};
use crate::layout::{Layout, Preflight, Written, json};
use crate::result::InvoiceResult;
use crate::row::{InvoiceColumns, Row, RowState, filled, take};
use crate::schema::{Column, TableSchema};
use crate::signs::says_nothing_is_owed;

/// `$1`: a table. Returns no row unless row-level security applies to the role. Then it returns
/// the commands for which the role has a policy, such as `r` for SELECT and `w` for UPDATE.
const POLICIES: &str = "
    SELECT coalesce((SELECT string_agg(polcmd::text, '') FROM pg_policy, unnest(polroles) AS role
        WHERE polrelid = $1::text::regclass AND polpermissive
            AND CASE role WHEN 0 THEN true ELSE pg_has_role(role, 'USAGE') END), '')
    WHERE row_security_active($1::text)";

/// A source of version 1: a table whose columns were checked against the configuration.
pub(crate) struct ResultColumns {
    config: ColumnConfig,
    database: Database,
    /// The table's name for statements.
    table: String,
    statements: Statements,
    /// The amount column may hold what remains after payments.
    amount_is_open: bool,
    doubts: Option<DoubtColumns>,
}

/// Whether the column's name says that it holds the whole debt. Any other may be a remainder: a
/// `rest` of 40 is not paid by the deposit of 40 that has left it.
fn is_total(column: &Column) -> bool {
    const PARTS: &str = "total amount price gross grand invoice cents minor _in_ _";
    let name = column.name.to_lowercase();
    let rest = PARTS
        .split(' ')
        .fold(name, |rest, part| rest.replace(part, ""));
    rest.trim().is_empty()
}

impl ResultColumns {
    /// Connects, and checks the file, the table's columns and the role's right to read them.
    /// Refuses MySQL.
    pub async fn open(config: &ColumnConfig) -> Result<ResultColumns, Error> {
        config.check()?;
        let database = Database::at(config.database.address()?, config.time_zone.as_deref())?;
        if database.dialect() == Dialect::MySql {
            return Err(setup_error!(
                "MySQL needs a billing.toml of version 2; `billingctl source init` writes one"
            ));
        }
        let named = TableSchema::list(&database, &config.table).await?;
        let schema = named
            .iter()
            .filter(|table| table.name == config.table)
            .find(|table| match config.schema {
                Some(_) => table.schema == config.schema,
                None => table.on_search_path,
            })
            .ok_or_else(|| setup_error!("the database has no table {:?}", config.table))?;
        check_columns(config, schema)?;
        let statements = Statements::new(config, schema)?;
        let is_ignored = |name: &str, _| {
            let mut known = config.read_columns().chain(config.written_columns());
            !known.any(|known| known == name) && !config.ignore.iter().any(|known| known == name)
        };
        let id = (&*config.columns.id, statements.id_type);
        let table = ResultColumns {
            config: config.clone(),
            database,
            table: schema.quoted(),
            amount_is_open: !is_total(schema.column(&config.columns.amount)?),
            doubts: DoubtColumns::new(schema, id, is_ignored),
            statements,
        };
        table.rows(&[]).await?;
        table.check_policy('r', "SELECT").await?;
        Ok(table)
    }

    /// Returns the letters of the commands for which the role has a policy, or `None` if row-level
    /// security does not apply.
    async fn policies(&self) -> Result<Option<String>, Error> {
        if self.database.dialect() != Dialect::Postgres {
            return Ok(None);
        }
        Ok(self.database.values(POLICIES, &[&self.table]).await?.pop())
    }

    async fn check_policy(&self, letter: char, command: &str) -> Result<(), Error> {
        match self.policies().await? {
            Some(commands) if !commands.contains([letter, '*']) => Err(setup_error!(
                "row-level security is on for {}, and the role has no policy for {command}",
                self.table
            )),
            Some(_) | None => Ok(()),
        }
    }

    async fn validate_update(&self) -> Result<(), Error> {
        let update = Sql {
            text: self.statements.update.clone(),
            parameters: vec![Some("[]".to_owned())],
        };
        self.database.session().await?.validate(&update).await
    }

    fn read_row(&self, cells: Cells) -> Row {
        let mut cells = cells.into_iter();
        let mut row = Row::read(&mut cells, self.config.amounts);
        let [state, status, reference, fence, version] = take(&mut cells);
        row.fence = fence.parse().ok().map(FencingToken);
        row.state = match state.as_str() {
            "open" => RowState::Open,
            "paid" => RowState::Paid,
            "failed" if row.fence.is_some() => RowState::Failed,
            _ => RowState::Other,
        };
        row.owed = matches!(row.state, RowState::Open | RowState::Failed);
        row.is_voided = state.is_empty();
        row.has_unclear_status =
            matches!(state.as_str(), "" | "archived") && !says_nothing_is_owed(&status);
        row.is_recognised = row.fence.is_some();
        row.reopened = row.state == RowState::Open && row.fence.is_some();
        row.reference = filled(reference);
        row.raw.version = version;
        row
    }

    /// Runs the UPDATE, and returns what became of each change, by id. A refused batch is halved
    /// until the refused row is alone, so a row that breaks a constraint stops no other.
    async fn apply(&self, changes: &[RowChange<'_>]) -> Result<BTreeMap<String, Written>, Error> {
        let mut answers = BTreeMap::new();
        let mut parts = vec![changes];
        while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
            let update = &self.statements.update;
            match (self.database.values(update, &[&json(&part)]).await, part) {
                (Err(error @ (Error::Refused(_) | Error::Denied(_))), [change]) => {
                    answers.insert(change.id.to_owned(), Written::Refused(error.to_string()));
                }
                (Err(Error::Refused(_) | Error::Denied(_)), _) => {
                    parts.extend(part.chunks(part.len().div_ceil(2)));
                }
                (ids, _) => answers.extend(ids?.into_iter().map(|id| (id, Written::Done))),
            }
        }
        Ok(answers)
    }
}

fn check_columns(config: &ColumnConfig, schema: &TableSchema) -> Result<(), Error> {
    for column in config.read_columns().chain([&config.columns.status]) {
        schema.column(column)?;
    }
    let missing = missing_columns(config, schema).join(" ");
    if !missing.is_empty() {
        return Err(setup_error!(
            "the table needs columns for the results: {missing}"
        ));
    }
    let fence = schema.column(&config.results.fence)?;
    if !fence.is_integer() || (schema.dialect == Dialect::Postgres && fence.sql_type != "bigint") {
        return Err(setup_error!(
            "the column {:?} must have the type bigint",
            fence.name
        ));
    }
    Ok(())
}

#[async_trait]
impl Layout for ResultColumns {
    fn database(&self) -> &Database {
        &self.database
    }

    fn invoice_columns(&self) -> &InvoiceColumns {
        &self.statements.invoice
    }

    fn doubt_columns(&self) -> Option<&DoubtColumns> {
        self.doubts.as_ref()
    }

    fn origin(&self) -> Option<Origin> {
        Some(Origin {
            schema: self.config.schema.clone(),
            table: self.config.table.clone(),
            column: self.config.columns.id.clone(),
        })
    }

    /// Released state files store this text, so it must not change. `ignore` is added only where a
    /// file has it.
    fn mapping(&self) -> String {
        let config = &self.config;
        let mapping = json(&(
            self.database.identity(),
            &config.schema,
            &config.table,
            config.amounts,
            &config.currency,
            &config.columns,
            &config.status,
            &config.results,
        ));
        if config.ignore.is_empty() {
            mapping
        } else {
            mapping + &json(&config.ignore)
        }
    }

    fn marks_failures(&self) -> bool {
        self.config.status.failed.is_some()
    }

    fn owed_query(&self, only_due: bool) -> Sql {
        let Statements { due, owed, .. } = &self.statements;
        Sql::plain(if only_due { due } else { owed })
    }

    async fn read_due(&self, rows: Vec<Cells>) -> Result<Vec<Row>, Error> {
        let mut rows: Vec<_> = rows.into_iter().map(|row| self.read_row(row)).collect();
        if let Some(doubts) = &self.doubts {
            doubts.hold(&self.database, &mut rows).await?;
        }
        Ok(rows)
    }

    fn paid_query(&self) -> Sql {
        Sql::plain(&self.statements.paid_ids)
    }

    async fn rows(&self, ids: &[&str]) -> Result<Vec<Row>, Error> {
        let mut ids = ids.to_vec();
        ids.retain(|id| self.statements.id_type.accepts(id));
        ids.sort_unstable();
        let by_ids = &self.statements.by_ids;
        let cells = self.database.query(by_ids, &[&json(&ids)]).await?;
        let mut rows = self.read_due(cells).await?;
        // The database takes 007 for 7. In the ledger they are two invoices.
        rows.retain(|row| ids.binary_search(&row.id.as_str()).is_ok());
        Ok(rows)
    }

    async fn notes(&self) -> Result<Vec<String>, Error> {
        let note = |_| format!("row-level security may hide rows of {}", self.table);
        Ok(self.policies().await?.map(note).into_iter().collect())
    }

    async fn create_tables(&self) -> Result<(), Error> {
        Ok(())
    }

    async fn check_statements(&self) -> Result<(), Error> {
        self.check_policy('w', "UPDATE").await?;
        self.validate_update().await
    }

    /// A missing privilege is an error unless the connection is read-only: scripts rely on that to
    /// check the privileges for the result columns.
    async fn preflight(&self, is_read_only: bool) -> Result<Preflight, Error> {
        let mut found = Preflight::default();
        if is_read_only {
            found.leave_unchecked("the privileges for the result columns");
            match self.validate_update().await {
                Err(Error::Denied(_)) => {}
                valid => valid?,
            }
        } else {
            self.check_statements().await?;
        }
        Ok(found)
    }

    async fn policies_refuse(&self, id: &str) -> Result<bool, Error> {
        let Some(sql) = &self.statements.policies_refuse else {
            return Ok(false);
        };
        Ok(!self.database.query(sql, &[id]).await?.is_empty())
    }

    async fn counted_payments(&self, _: &str) -> Result<Option<Vec<String>>, Error> {
        Ok(self.amount_is_open.then(Vec::new))
    }

    async fn add_counted(&self, row: &mut Row) -> Result<(), Error> {
        row.is_remainder = self.amount_is_open;
        row.counted = row
            .reference
            .clone()
            .filter(|_| !row.owed)
            .into_iter()
            .collect::<Vec<_>>();
        Ok(())
    }

    async fn announce_charge(&self, row: &Row) -> Result<(), Error> {
        if row.fence.is_none() {
            let announce = Sql {
                text: self.statements.announce.clone(),
                parameters: vec![Some(row.id.clone())],
            };
            // The transaction limits the wait for the application's lock.
            let mut session = self.database.session().await?;
            session.begin().await?;
            let announced = session.execute(&announce).await;
            session.end(announced).await?;
        }
        Ok(())
    }

    async fn write(
        &self,
        token: FencingToken,
        results: &[(Row, InvoiceResult)],
    ) -> Result<Vec<Written>, Error> {
        let mut changes = Vec::new();
        let mut answers = Vec::new();
        for (row, result) in results {
            let (change, answer) = decide(row, result, token, self.amount_is_open).unzip();
            changes.extend(change);
            answers.push(answer);
        }
        let mut applied = self.apply(&changes).await?;
        Ok(results
            .iter()
            .zip(answers)
            .map(
                |((row, _), answer)| match (answer, applied.remove(&row.id)) {
                    (None, _) => Written::Skipped,
                    (Some(answer), Some(Written::Done)) => answer,
                    (Some(_), refused) => refused.unwrap_or(Written::Later),
                },
            )
            .collect())
    }
}
