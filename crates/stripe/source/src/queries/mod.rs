//! Version 2 of `billing.toml`: the user's query says what is owed, results go into billingd's own
//! tables, and the user's statements book them in the application.

mod bookings;
mod checks;
mod clauses;
mod lateral;
mod own_tables;
mod payer_names;
mod preflight;
mod read;
mod rollback;
mod sample;
mod statements;
mod template;
mod void_signs;
mod write;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use billing_types::FencingToken;

use self::own_tables::Event;
pub(crate) use self::own_tables::OwnTables;
pub(crate) use self::payer_names::PayerNames;
use self::read::{Reader, add_result};
use self::statements::{EventKind, Statements};
use self::void_signs::VoidSigns;
use self::write::{ResultTransaction, standing_payments};
use crate::config::{QueryConfig, archived_states};
use crate::database::{Address, Cells, Database, Dialect, Origin, Session, Sql};
use crate::doubts::DoubtColumns;
use crate::error::{Error, setup_error};
use crate::indexes::{MissingIndex, missing_indexes};
use crate::layout::{Layout, Preflight, Written, json, source_name};
use crate::result::InvoiceResult;
use crate::row::{Debt, InvoiceColumns, Row, RowState};
use crate::schema::TableSchema;
use crate::signs::{ColumnSign, says_nothing_is_owed};

/// A source of version 2: a database that has accepted the user's queries.
pub(crate) struct Queries {
    config: QueryConfig,
    database: Database,
    statements: Statements,
    tables: OwnTables,
    /// False: billingd's tables do not exist yet, or the role may not read them.
    has_tables: AtomicBool,
    doubts: Option<DoubtColumns>,
    void_signs: VoidSigns,
    lists_bookings: bool,
}

impl Queries {
    /// Connects, parses all statements, and has the database check the queries that read. Runs none
    /// of them. Also looks for billingd's tables, which may be missing, and for unused columns that
    /// may change the amount owed.
    pub async fn open(config: &QueryConfig) -> Result<Queries, Error> {
        let mut address = config.database.address()?;
        if let Address::Sqlite(file) = &mut address {
            file.quotes_are_names = true;
        }
        let database = Database::at(address, config.time_zone.as_deref())?;
        let dialect = database.dialect();
        let statements = Statements::new(config, &mut database.session().await?).await?;
        checks::validate(&database, &checks::reads(&statements), config.row_security).await?;
        let tables = OwnTables::new(dialect, config.results.as_deref(), config.events.as_deref());
        let archived = archived_states(config.archived.as_deref());
        let void_signs = VoidSigns::new(&database, &statements, &tables, archived).await?;
        let queries = Queries {
            config: config.clone(),
            doubts: doubt_columns(&database, &statements, &config.ignore).await?,
            void_signs,
            lists_bookings: bookings::may_be_listed(&database, &statements).await?,
            tables,
            has_tables: AtomicBool::new(false),
            database,
            statements,
        };
        queries.find_tables().await?;
        Ok(queries)
    }

    fn has_tables(&self) -> bool {
        self.has_tables.load(Ordering::Relaxed)
    }

    async fn find_tables(&self) -> Result<(), Error> {
        let found = self.can_read_tables().await?;
        self.has_tables.store(found, Ordering::Relaxed);
        Ok(())
    }

    async fn can_read_tables(&self) -> Result<bool, Error> {
        let mut session = self.database.session().await?;
        let mut found = true;
        for sql in [self.tables.paid_ids(), self.tables.select_events("")] {
            found &= match session.validate(&sql).await {
                Err(Error::Refused(_) | Error::Denied(_)) => false,
                valid => valid.map(|()| true)?,
            };
        }
        let name = source_name(self.config.name.as_deref(), &self.name());
        self.tables.find_source_column(&mut session, name).await?;
        Ok(found)
    }

    /// Tries to add `billingd_source` to a table of results that lacks it. The worker also runs
    /// without the column, because its role may not own the table.
    async fn add_source_column(&self) -> Result<(), Error> {
        if let Some(alter) = self.tables.add_source_column() {
            let mut session = self.database.session().await?;
            // The transaction limits the wait for the table's lock.
            if session.begin().await.is_ok() {
                let altered = session.script(&alter).await;
                session.end(altered).await.ok();
            }
        }
        self.can_read_tables().await.map(drop)
    }

    /// Returns the statements that a worker needs beside the user's queries.
    fn writes(&self) -> checks::NamedStatements {
        let mut writes = checks::writes(&self.statements, self.config.amounts);
        if self.has_tables() {
            writes.extend(checks::own_writes(&self.tables));
        }
        writes
    }

    fn reader(&self) -> Reader<'_> {
        Reader {
            statements: &self.statements,
            unit: self.config.amounts,
        }
    }

    /// Adds billingd's result to each row, and the application's status where that matters.
    async fn complete(&self, session: &mut Session<'_>, rows: &mut [Row]) -> Result<(), Error> {
        let ids: Vec<_> = rows.iter().map(|row| &*row.id).collect();
        let mut results = if self.has_tables() {
            self.tables.results(session, &ids).await?
        } else {
            BTreeMap::new()
        };
        self.reader().add_statuses(session, rows).await?;
        for row in rows {
            let stored = results.remove(&row.id);
            let is_closed = stored.as_ref().is_some_and(|stored| stored.closed);
            if row.owed && is_closed {
                // A worker may have closed the row since it was read.
                *row = self.reader().row(session, &row.id).await?;
            }
            row.is_voided = !row.owed && row.status.iter().any(|word| self.may_mean_void(word));
            row.has_unclear_status = !row.owed && row.status.iter().any(|word| is_unclear(word));
            if let Some(stored) = stored {
                add_result(row, stored);
            }
        }
        Ok(())
    }

    /// Adds the payments that the application lists, and what workers have booked. `events` are the
    /// row's.
    async fn add_bookings(
        &self,
        session: &mut Session<'_>,
        row: &mut Row,
        events: &[Event],
    ) -> Result<(), Error> {
        row.is_remainder = true;
        row.counted = match row.raw.payments.take() {
            Some(prefetched) => prefetched,
            None => self.reader().payments(session, &row.id).await?,
        };
        row.lines.clone_from(&row.counted);
        let lists_none = self.config.payments.is_some() && row.counted.is_empty();
        row.counted.extend(row.reference.clone());
        if row.fence.is_none() {
            return Ok(());
        }
        row.booked = standing_payments(events)
            .filter(|paid| paid.applied)
            .map(|paid| paid.reference.clone())
            .collect();
        let paid = events.iter().filter(|event| event.kind == EventKind::Paid);
        row.handled = paid.map(|event| event.reference.clone()).collect();
        if let Some(sums) = &mut row.raw.sums
            && !self.config.on_paid.is_empty()
        {
            sums.bookings = events.iter().filter_map(Event::booking).collect();
        }
        row.is_booking_gone = lists_none && !row.booked.is_empty();
        row.counted.extend(row.booked.clone());
        let was_never_booked = |id: &String| {
            events
                .iter()
                .filter(|event| event.kind == EventKind::Paid)
                .any(|event| event.reference == *id && !event.applied)
        };
        let returns: Vec<_> = events
            .iter()
            .filter(|event| event.kind == EventKind::Returned)
            .filter(|event| !was_never_booked(&event.reference))
            .collect();
        if !returns.is_empty() {
            // Statements that have run may have left the row closed.
            let stored = self.tables.results(session, &[&row.id]).await?;
            let has_opened = row.owed
                || stored
                    .values()
                    .any(|result| result.state == RowState::Failed && !result.closed);
            let undone = |event: &&Event| (event.reference.clone(), event.applied && has_opened);
            row.returns = returns.iter().map(undone).collect();
        }
        // A payment has come after `on_failed`, and no `state` says who has closed the row.
        let has_failed = events
            .iter()
            .any(|event| event.kind == EventKind::Failed && event.applied);
        let may_hide = has_failed && !self.config.on_failed.is_empty();
        if may_hide && !row.is_recognised && row.state == RowState::Other && row.status.is_none() {
            row.state = RowState::Failed;
        }
        Ok(())
    }

    /// Reads the row of each id, with its sums and bookings.
    async fn rows_with_books(
        &self,
        session: &mut Session<'_>,
        ids: &[&str],
    ) -> Result<Vec<Row>, Error> {
        let mut rows = self.reader().rows(session, ids).await?;
        self.complete(session, &mut rows).await?;
        self.reader().add_sums(session, &mut rows).await?;
        let written = rows.iter().filter(|row| row.fence.is_some());
        let written: Vec<_> = written.map(|row| row.id.as_str()).collect();
        let mut events = self.tables.events_by_id(session, &written).await?;
        for row in &mut rows {
            let events = events.remove(&row.id).unwrap_or_default();
            self.add_bookings(session, row, &events).await?;
        }
        Ok(rows)
    }

    /// Whether this word of the query `state`, in lower case, may say that a paid row is void.
    fn may_mean_void(&self, word: &str) -> bool {
        let archived = archived_states(self.config.archived.as_deref());
        !matches!(word, "open" | "paid" | "failed") && archived.iter().all(|state| state != word)
    }

    async fn write_one(
        &self,
        session: &mut Session<'_>,
        token: FencingToken,
        id: &str,
        result: &InvoiceResult,
    ) -> Result<Written, Error> {
        session.begin().await?;
        let mut transaction = ResultTransaction {
            session,
            reader: self.reader(),
            tables: &self.tables,
            id,
            result,
        };
        let written = transaction.write(token).await;
        match session.end(written).await {
            Err(Error::Locked(_)) => Ok(Written::Later),
            Err(error @ (Error::Refused(_) | Error::Denied(_))) => {
                Ok(Written::Refused(error.to_string()))
            }
            written => written,
        }
    }
}

/// Whether this word of the query `state`, in lower case, leaves open whether an unpaid row is owed.
fn is_unclear(word: &str) -> bool {
    !matches!(word, "open" | "paid" | "failed") && !says_nothing_is_owed(word)
}

/// The columns beside the id's own that neither `owed` nor `ignore` mentions.
async fn doubt_columns(
    database: &Database,
    statements: &Statements,
    ignore: &[String],
) -> Result<Option<DoubtColumns>, Error> {
    let Some(origin) = &statements.origin else {
        return Ok(None);
    };
    let tables = TableSchema::list(database, &origin.table).await?;
    let Some(table) = tables
        .iter()
        .find(|table| table.schema.is_none() || table.schema == origin.schema)
    else {
        return Ok(None);
    };
    let words = &statements.owed.words;
    // Behind a view, the text of `owed` does not show which columns it uses.
    if !words.contains(&table.name.to_lowercase()) {
        return Ok(None);
    }
    let is_mentioned = |name: &str| words.contains(&name.to_lowercase());
    let is_balance = |sign| matches!(sign, ColumnSign::PaidAmount | ColumnSign::OpenAmount);
    let counts_payments = table
        .columns
        .iter()
        .filter(|column| is_mentioned(&column.name))
        .any(|column| ColumnSign::of(column).is_some_and(is_balance));
    let is_ignored = |name: &str, sign| {
        let is_answered = ignore.iter().any(|ignored| ignored == name);
        !(is_answered || is_mentioned(name) || counts_payments && is_balance(sign))
    };
    let id = (&*origin.column, statements.id_type);
    Ok(DoubtColumns::new(table, id, is_ignored))
}

#[async_trait]
impl Layout for Queries {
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
        self.statements.origin.clone()
    }

    fn mapping(&self) -> String {
        let config = &self.config;
        "version=2 ".to_owned()
            + &json(&(
                self.database.identity(),
                config.amounts,
                [
                    Some(&config.owed),
                    config.state.as_ref(),
                    config.payments.as_ref(),
                    config.lock.as_ref(),
                ],
                [&config.on_paid, &config.on_failed, &config.on_returned],
                self.tables.quoted(),
            ))
    }

    fn marks_failures(&self) -> bool {
        true
    }

    fn lists_bookings(&self) -> bool {
        self.lists_bookings
    }

    fn owed_query(&self, only_due: bool) -> Sql {
        self.statements.all_owed(only_due)
    }

    async fn read_due(&self, rows: Vec<Cells>) -> Result<Vec<Row>, Error> {
        let mut rows = self.reader().owed_rows(rows);
        let mut session = self.database.session().await?;
        self.complete(&mut session, &mut rows).await?;
        rows.retain(|row| row.owed);
        Ok(rows)
    }

    fn paid_query(&self) -> Sql {
        if self.has_tables() {
            self.tables.paid_ids()
        } else {
            Sql::plain("SELECT '' WHERE false")
        }
    }

    async fn rows(&self, ids: &[&str]) -> Result<Vec<Row>, Error> {
        let mut session = self.database.session().await?;
        let mut rows = self.reader().rows(&mut session, ids).await?;
        self.complete(&mut session, &mut rows).await?;
        rows.retain(|row| row.state != RowState::Missing || row.fence.is_some());
        Ok(rows)
    }

    async fn notes(&self) -> Result<Vec<String>, Error> {
        let [results, _] = self.tables.quoted();
        let notes = [
            (!self.has_tables()).then(|| {
                format!("{results} does not exist yet, or this role may not read it: no row counts as paid by billingd")
            }),
            self.config.on_paid.is_empty().then(|| {
                format!("the file has no on_paid: the application sees payments only in {results}")
            }),
            (!self.config.on_paid.is_empty() && self.config.on_returned.is_empty()).then(|| {
                "the file has no on_returned: the worker only reports a returned payment".to_owned()
            }),
        ];
        Ok(notes.into_iter().flatten().collect())
    }

    async fn warnings(&self) -> Result<Vec<String>, Error> {
        self.tables.warnings(&self.database).await
    }

    async fn missing_indexes(&self) -> Result<Vec<MissingIndex>, Error> {
        let statements = sample::statements(&self.database, &self.statements, &self.config).await?;
        missing_indexes(&self.database, &statements).await
    }

    async fn create_tables(&self) -> Result<(), Error> {
        if self.has_tables() {
            return self.add_source_column().await;
        }
        let statements = self.tables.create();
        let mut why = "the role may not read them".to_owned();
        for statement in &statements {
            // Another worker may be creating the table at this moment.
            if let Err(error) = self.database.session().await?.script(statement).await {
                why = error.to_string();
            }
        }
        self.find_tables().await?;
        self.has_tables().ok_or_else(|| {
            setup_error!(
                "cannot create or read billingd's tables: {why}. Create them, and grant SELECT, INSERT and UPDATE on them to the worker's role:\n{}",
                statements.join("\n")
            )
        })
    }

    /// Creates the tables if they are missing. Until they exist, reads fail: without them, a paid
    /// row could look unpaid.
    async fn replace_lost_tables(&self) -> Result<(), Error> {
        if !self.can_read_tables().await? {
            for statement in self.tables.create() {
                self.database.session().await?.script(&statement).await?;
            }
        }
        self.can_read_tables().await.map(drop)
    }

    async fn check_statements(&self) -> Result<(), Error> {
        let database = &self.database;
        let statements = &self.statements;
        checks::refuse_tables_without_transactions(database, statements, &self.tables).await?;
        let all = [checks::reads(statements), self.writes()].concat();
        checks::validate(database, &all, self.config.row_security).await
    }

    async fn preflight(&self, _is_read_only: bool) -> Result<Preflight, Error> {
        self.find_obstacles().await
    }

    async fn check_booking(&self, row: &mut Row, debt: &Debt) -> Result<(), Error> {
        self.try_booking(row, debt).await
    }

    async fn shared_id(&self, ids: &[&str]) -> Result<Option<String>, Error> {
        let Some(sql) = self.statements.find_shared_id(ids) else {
            return Ok(None);
        };
        let rows = self.database.session().await?.rows(&sql).await?;
        Ok(rows.into_iter().flatten().flatten().next())
    }

    async fn void_signs(
        &self,
        closed: &[&str],
        owed_id: &str,
    ) -> Result<BTreeMap<String, String>, Error> {
        if closed.is_empty() {
            return Ok(BTreeMap::new());
        }
        let mut session = self.database.session().await?;
        self.void_signs
            .find(&mut session, &self.statements, closed, owed_id)
            .await
    }

    async fn write_obstacle(&self, id: &str) -> Result<Option<&'static str>, Error> {
        let statements = &self.statements;
        let Some(find_row) = statements
            .find_row
            .as_ref()
            .filter(|_| statements.has_statements())
        else {
            return Ok(None);
        };
        let mut session = self.database.session().await?;
        let found = session.count(&find_row.bind_id(Some(id))).await;
        let found = found.map_err(|error| error.of("lock"))?;
        if found == 0 {
            return Ok(Some(
                "`owed` returns it, but a search for :id does not find it, so the statements would miss it",
            ));
        }
        self.reader().id_conflict(&mut session, id).await
    }

    async fn policies_refuse(&self, id: &str) -> Result<bool, Error> {
        let applies = self.config.row_security && self.database.dialect() == Dialect::Postgres;
        // A locking read obeys the policies for UPDATE.
        match self.statements.lock(Some(id), "FOR KEY SHARE") {
            Some(lock) if applies => Ok(self.database.session().await?.count(&lock).await? == 0),
            Some(_) | None => Ok(false),
        }
    }

    async fn counted_payments(&self, id: &str) -> Result<Option<Vec<String>>, Error> {
        let mut session = self.database.session().await?;
        self.reader().payments(&mut session, id).await.map(Some)
    }

    async fn prefetch_payments(&self, rows: &mut [&mut Row]) -> Result<(), Error> {
        let mut session = self.database.session().await?;
        self.reader().prefetch_payments(&mut session, rows).await
    }

    async fn add_counted(&self, row: &mut Row) -> Result<(), Error> {
        let mut session = self.database.session().await?;
        let events = match row.fence {
            Some(_) => self.tables.events(&mut session, &row.id).await?,
            None => Vec::new(),
        };
        self.add_bookings(&mut session, row, &events).await
    }

    async fn read_books(&self, rows: &mut [&mut Row]) -> Result<(), Error> {
        let mut session = self.database.session().await?;
        session.begin_snapshot().await?;
        let ids: Vec<_> = rows.iter().map(|row| row.id.as_str()).collect();
        let read = self.rows_with_books(&mut session, &ids).await;
        for (row, mut again) in rows.iter_mut().zip(session.end(read).await?) {
            // Without a result, only the checks before a charge set the hold.
            if row.is_recognised || row.fence.is_none_or(|fence| fence.0 == 0) {
                again.hold = again.hold.or(row.hold.take());
            }
            **row = again;
        }
        Ok(())
    }

    async fn announce_charge(&self, row: &Row) -> Result<(), Error> {
        if row.fence.is_none() {
            let [insert, _] = self.tables.raise_fence(&row.id, FencingToken(0));
            self.database.session().await?.execute(&insert).await?;
        }
        Ok(())
    }

    /// Each invoice has a transaction of its own, so that the application waits for one row at most.
    async fn write(
        &self,
        token: FencingToken,
        results: &[(Row, InvoiceResult)],
    ) -> Result<Vec<Written>, Error> {
        // One connection for all, or each result would queue behind the checks of all charges.
        let mut session = self.database.session().await?;
        let mut answers = Vec::new();
        for (row, result) in results {
            answers.push(self.write_one(&mut session, token, &row.id, result).await?);
        }
        Ok(answers)
    }
}
