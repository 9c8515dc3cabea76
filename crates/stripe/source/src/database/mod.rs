//! One interface to PostgreSQL, MySQL and SQLite: a small pool of connections, time-outs and
//! transactions. All values travel as text, so no driver rounds an amount.

mod address;
mod dialect;
mod driver;
mod mysql;
mod plan;
mod postgres;
mod sqlite;
mod url;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jiff::tz::TimeZone;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

pub(crate) use self::address::Address;
pub(crate) use self::dialect::{Dialect, IdType};
pub(crate) use self::driver::{Cells, Origin, ResultColumn, Sql};
use self::driver::{Connection, Driver, Sink};
pub(crate) use self::plan::{Access, Comparison, MANY_ROWS, TableRead, Term};
use crate::error::{Error, setup_error};

/// The server with its replicas, the schemas of the role, and the role if policies choose its rows.
const POSTGRES_INSTANCE: [&str; 3] = [
    "SELECT system_identifier::text FROM pg_control_system()",
    "SELECT current_schemas(false)::text",
    "SELECT current_user::text FROM pg_class WHERE relrowsecurity AND row_security_active(oid) LIMIT 1",
];
const MACHINE_ID: &str = "/etc/machine-id";
/// One each for a scan, a write and a charge. Further statements wait.
const CONNECTIONS_MAX: usize = 3;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// After this time without an answer, the connection counts as lost.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The same for a query that returns all due rows.
const SCAN_TIMEOUT: Duration = Duration::from_mins(10);
/// Applies to one transaction, so a pooler hands the session on unchanged.
const REPEATABLE_READ: &str = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ";

/// A database. After a lost connection, the next statement opens a new one.
pub struct Database {
    driver: Box<dyn Driver>,
    idle: Mutex<Vec<Box<dyn Connection>>>,
    permits: Semaphore,
    is_read_only: AtomicBool,
    /// Replaces the server's own zone.
    time_zone: Option<String>,
}

impl Database {
    /// Returns a handle for the database at `url`. It connects with the first statement, and never
    /// creates a database.
    pub fn open(url: &str) -> Result<Database, Error> {
        Database::open_in(url, None)
    }

    /// Like [`Database::open`]. `time_zone` is the zone of the times that have none, such as
    /// `Europe/Berlin`.
    pub fn open_in(url: &str, time_zone: Option<&str>) -> Result<Database, Error> {
        Database::at(Address::parse(url)?, time_zone)
    }

    /// Like [`Database::open_in`], for a parsed URL.
    pub(crate) fn at(mut address: Address, time_zone: Option<&str>) -> Result<Database, Error> {
        if let Some(name) = time_zone {
            // This also refuses an offset: PostgreSQL would take +09:00 for west of Greenwich.
            let zone = TimeZone::get(name).map_err(|error| {
                setup_error!("time_zone must be a name such as UTC or Europe/Berlin: {error}")
            })?;
            match &mut address {
                Address::Postgres(_) => {} // See `transaction_zone`.
                Address::MySql(server) => server.set_time_zone(name),
                Address::Sqlite(file) => file.time_zone = zone,
            }
        }
        Ok(Database {
            time_zone: time_zone.map(str::to_owned),
            driver: address.driver()?,
            idle: Mutex::default(),
            permits: Semaphore::new(CONNECTIONS_MAX),
            is_read_only: AtomicBool::new(false),
        })
    }

    /// The name of the zone in which the database reads and writes a time that has none.
    pub async fn time_zone(&self) -> Result<String, Error> {
        let sql = match (&self.time_zone, self.dialect()) {
            (Some(name), _) => return Ok(name.clone()),
            (None, Dialect::Sqlite) => return Ok("UTC".to_owned()),
            (None, Dialect::Postgres) => "SELECT current_setting('TimeZone')",
            (None, Dialect::MySql) => {
                "SELECT IF(@@time_zone = 'SYSTEM', @@system_time_zone, @@time_zone)"
            }
        };
        Ok(self.values(sql, &[]).await?.concat())
    }

    /// PostgreSQL gets the zone for each transaction, because a pooler may hand the session to the
    /// application next.
    fn transaction_zone(&self) -> Option<&str> {
        self.time_zone
            .as_deref()
            .filter(|_| self.dialect() == Dialect::Postgres)
    }

    /// From now on, each query outside a transaction gets a read-only one.
    pub(crate) fn make_queries_read_only(&self) {
        self.is_read_only.store(true, Ordering::Relaxed);
    }

    /// Runs one statement as a transaction, and returns its rows. Its placeholders are `$1`, `$2`,
    /// or `?` in MySQL. In PostgreSQL its result columns must be text.
    pub async fn query(&self, sql: &str, parameters: &[&str]) -> Result<Vec<Cells>, Error> {
        let parameters = parameters.iter().map(|text| Some((*text).to_owned()));
        let sql = Sql {
            text: sql.to_owned(),
            parameters: parameters.collect(),
        };
        self.session().await?.rows(&sql).await
    }

    /// The values that a statement with one result column returns, without NULL.
    pub(crate) async fn values(
        &self,
        sql: &str,
        parameters: &[&str],
    ) -> Result<Vec<String>, Error> {
        let rows = self.query(sql, parameters).await?;
        Ok(rows.into_iter().flatten().flatten().collect())
    }

    /// Takes an idle connection or opens a new one. Waits while all connections are in use.
    pub(crate) async fn session(&self) -> Result<Session<'_>, Error> {
        let permit = self
            .permits
            .acquire()
            .await
            .map_err(|error| Error::Unavailable(error.to_string()))?;
        let idle = std::iter::from_fn(|| self.idle.lock().pop()).find(|idle| idle.is_open());
        let connection = match idle {
            Some(connection) => connection,
            None => match within(CONNECT_TIMEOUT, self.driver.connect()).await {
                // A refused login says nothing about a statement or its rows.
                Err(Error::Refused(why) | Error::Denied(why)) => Err(Error::Login(why)),
                connected => connected,
            }?,
        };
        Ok(Session {
            database: self,
            connection: Some(connection),
            in_transaction: false,
            _permit: permit,
        })
    }

    /// Returns a text that tells databases apart, without user and password.
    pub(crate) fn identity(&self) -> String {
        self.driver.identity()
    }

    /// Returns a text that tells apart two databases with the same address: `localhost` on two
    /// machines, or two roles that each see their own tables or rows. A fail-over does not change
    /// it, except behind a local proxy of MySQL.
    ///
    /// It has PostgreSQL's system identifier and search path, with the role if row-level security
    /// applies. For a local MySQL it is the host name, for a remote one empty, and for SQLite the
    /// machine's id.
    pub(crate) async fn instance(&self) -> Result<String, Error> {
        let address = self.identity();
        let host = address.split(' ').next().unwrap_or_default();
        let is_local = !host.contains('.') || host.starts_with("127.") || host.starts_with('/');
        let queries: &[&str] = match self.dialect() {
            Dialect::Postgres => &POSTGRES_INSTANCE,
            Dialect::MySql if is_local => &["SELECT @@hostname"],
            Dialect::MySql => &[],
            // Unlike the host name, it is the same in all containers of one image.
            Dialect::Sqlite => return Ok(std::fs::read_to_string(MACHINE_ID).unwrap_or_default()),
        };
        let mut facts = Vec::new();
        for sql in queries {
            match self.values(sql, &[]).await {
                // Some hosted servers lack a function, or forbid it.
                Err(Error::Refused(_) | Error::Denied(_)) => {}
                values => facts.extend(values?),
            }
        }
        Ok(facts.join(" "))
    }

    pub(crate) fn dialect(&self) -> Dialect {
        self.driver.dialect()
    }
}

/// The use of one connection. If the caller drops it during a statement or a transaction, the
/// connection closes and the database rolls back.
pub(crate) struct Session<'a> {
    database: &'a Database,
    /// `None` during a statement, and after the connection has failed.
    connection: Option<Box<dyn Connection>>,
    in_transaction: bool,
    _permit: SemaphorePermit<'a>,
}

impl Session<'_> {
    pub fn dialect(&self) -> Dialect {
        self.database.dialect()
    }

    /// Runs a query, and returns all its rows.
    pub async fn rows(&mut self, sql: &Sql) -> Result<Vec<Cells>, Error> {
        let mut rows = Vec::new();
        let mut keep = |row| {
            rows.push(row);
            Ok(())
        };
        self.query(sql, &mut keep, STATEMENT_TIMEOUT).await?;
        Ok(rows)
    }

    /// Runs a long query, and passes each row to `sink` as it arrives.
    pub async fn scan(&mut self, sql: &Sql, sink: Sink<'_>) -> Result<(), Error> {
        self.query(sql, sink, SCAN_TIMEOUT).await
    }

    async fn query(&mut self, sql: &Sql, sink: Sink<'_>, limit: Duration) -> Result<(), Error> {
        let database = self.database;
        let is_read_only = database.is_read_only.load(Ordering::Relaxed);
        let begin = if self.in_transaction {
            None
        } else if is_read_only {
            Some(database.dialect().begin_read_only())
        } else {
            database.transaction_zone().map(|_| "BEGIN")
        };
        if let Some(begin) = begin {
            self.begin_with(begin).await?;
        }
        let mut connection = self.take()?;
        let answer = within(limit, connection.query(sql, sink)).await;
        match self.put_back(connection, answer) {
            Err(Error::ReadOnly(why)) if is_read_only => Err(setup_error!(
                "a query in the file writes or locks, and this command only reads: {why}"
            )),
            answer if begin.is_none() => answer,
            answer => self.end(answer).await,
        }
    }

    /// Runs a statement, and returns the number of rows that it has matched.
    pub async fn execute(&mut self, sql: &Sql) -> Result<u64, Error> {
        let mut connection = self.take()?;
        let answer = within(STATEMENT_TIMEOUT, connection.execute(sql)).await;
        self.put_back(connection, answer)
    }

    /// Returns the number of rows in the result of a query with columns of any type.
    pub async fn count(&mut self, sql: &Sql) -> Result<u64, Error> {
        match self.dialect() {
            Dialect::Postgres => self.execute(sql).await,
            Dialect::MySql | Dialect::Sqlite => Ok(self.rows(sql).await?.len() as u64),
        }
    }

    /// The result columns of a query. Does not run it.
    pub async fn describe(&mut self, sql: &Sql) -> Result<Vec<ResultColumn>, Error> {
        let mut connection = self.take()?;
        let answer = within(STATEMENT_TIMEOUT, connection.describe(&sql.text)).await;
        self.put_back(connection, answer)
    }

    /// Returns the quoted names of the types that PostgreSQL infers for a statement's parameters.
    /// Does not run it.
    pub async fn parameter_types(&mut self, sql: &Sql) -> Result<Vec<String>, Error> {
        if self.in_transaction {
            return self.prepare_for_types(sql).await;
        }
        // Behind PgBouncer, a prepared statement must be closed in the transaction that made it.
        self.begin_with("BEGIN").await?;
        let types = self.prepare_for_types(sql).await;
        self.end(types).await
    }

    async fn prepare_for_types(&mut self, sql: &Sql) -> Result<Vec<String>, Error> {
        let mut connection = self.take()?;
        let answer = within(STATEMENT_TIMEOUT, connection.parameter_types(&sql.text)).await;
        self.put_back(connection, answer)
    }

    /// Checks the names, types and privileges of a statement. Runs neither it nor a trigger.
    pub async fn validate(&mut self, sql: &Sql) -> Result<(), Error> {
        let mut connection = self.take()?;
        let answer = within(STATEMENT_TIMEOUT, connection.validate(sql)).await;
        self.put_back(connection, answer)
    }

    /// Fails on a replica, and on a read-only server, session or file.
    pub async fn check_writable(&mut self) -> Result<(), Error> {
        let mut connection = self.take()?;
        let answer = within(STATEMENT_TIMEOUT, connection.check_writable()).await;
        self.put_back(connection, answer)
    }

    /// Begins a transaction in which each statement sees all that was committed before it.
    pub async fn begin(&mut self) -> Result<(), Error> {
        self.begin_with(self.dialect().begin()).await
    }

    /// Begins a transaction in which all statements see the database as the first one does. It is
    /// read-only only if all queries are, because a user's query may lock rows or call a function
    /// that writes.
    pub async fn begin_snapshot(&mut self) -> Result<(), Error> {
        let dialect = self.dialect();
        let begin = if self.database.is_read_only.load(Ordering::Relaxed) {
            dialect.begin_read_only()
        } else {
            "BEGIN"
        };
        match dialect {
            Dialect::Postgres => {
                let script = format!("{begin}; {REPEATABLE_READ}");
                self.begin_with(&script).await
            }
            // The level is for the next transaction. A proxy may refuse two statements in one text.
            Dialect::MySql => {
                self.begin_with(REPEATABLE_READ).await?;
                self.script(begin).await
            }
            Dialect::Sqlite => self.begin_with(begin).await,
        }
    }

    pub fn is_in_transaction(&self) -> bool {
        self.in_transaction
    }

    async fn begin_with(&mut self, begin: &str) -> Result<(), Error> {
        self.in_transaction = true;
        let mut script = begin.to_owned();
        if let Some(zone) = self.database.transaction_zone() {
            script.extend(["; SET LOCAL TIME ZONE ", &Dialect::Postgres.literal(zone)]);
        }
        self.script(&script).await
    }

    /// Commits if `result` is a success, and rolls back otherwise. Returns `result`, or the error
    /// of a failed commit.
    pub async fn end<T>(&mut self, result: Result<T, Error>) -> Result<T, Error> {
        let ending = if result.is_ok() { "COMMIT" } else { "ROLLBACK" };
        let ended = self.script(ending).await;
        // SQLite keeps the transaction open if a deferred constraint refuses the commit.
        self.in_transaction = ended.is_err() && self.script("ROLLBACK").await.is_err();
        result.and_then(|value| ended.map(|()| value))
    }

    /// Ends the transaction, and undoes its changes.
    pub async fn roll_back(&mut self) -> Result<(), Error> {
        self.script("ROLLBACK").await?;
        self.in_transaction = false;
        Ok(())
    }

    /// Runs statements that have no parameters and no result.
    pub async fn script(&mut self, sql: &str) -> Result<(), Error> {
        let mut connection = self.take()?;
        let answer = within(STATEMENT_TIMEOUT, connection.script(sql)).await;
        self.put_back(connection, answer)
    }

    fn take(&mut self) -> Result<Box<dyn Connection>, Error> {
        let connection = self.connection.take();
        connection.ok_or_else(|| Error::Unavailable("the connection was lost".to_owned()))
    }

    fn put_back<T>(
        &mut self,
        connection: Box<dyn Connection>,
        answer: Result<T, Error>,
    ) -> Result<T, Error> {
        match answer {
            Ok(_) | Err(Error::Refused(_) | Error::Denied(_) | Error::Locked(_)) => {
                self.connection = Some(connection);
            }
            // After a failover, only new connections reach the new primary.
            Err(
                Error::Unavailable(_)
                | Error::Login(_)
                | Error::ReadOnly(_)
                | Error::Replica
                | Error::Setup(_),
            ) => {
                self.database.idle.lock().clear();
            }
        }
        answer
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        if !self.in_transaction {
            self.database.idle.lock().extend(self.connection.take());
        }
    }
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let answer = tokio::time::timeout(limit, call).await;
    answer.map_err(|_| Error::Unavailable(format!("no answer within {limit:?}")))?
}
