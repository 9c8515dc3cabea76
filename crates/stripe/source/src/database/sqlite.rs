//! The driver for SQLite. Statements run on another thread, so that a locked file delays no
//! keep-alive. In a simulation they run on the caller's thread.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use billing_env::Clock;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use parking_lot::Mutex;
use rusqlite::config::DbConfig;
use rusqlite::functions::FunctionFlags;
use rusqlite::types::ValueRef;
use rusqlite::{ErrorCode, MAIN_DB, OpenFlags, params_from_iter};
use tokio::sync::mpsc;

use super::dialect::Dialect;
use super::driver::{Cells, Connection, Driver, Origin, ResultColumn, Sink, Sql};
use crate::error::{Error, setup_error};

/// How long a statement waits for another program's lock on the file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// Rows on their way from the other thread. With more, that thread waits.
const ROWS_QUEUED_MAX: usize = 1_000;

/// An SQLite file, and the settings for connections to it.
#[derive(Clone)]
pub struct File {
    pub path: PathBuf,
    /// Double quotes always mean a name. Without this, SQLite takes a misspelt or renamed
    /// `"column"` for a string, which counts as 0.
    pub quotes_are_names: bool,
    pub time_zone: TimeZone,
    pub simulated_clock: Option<Arc<dyn Clock>>,
}

impl File {
    pub fn new(path: PathBuf) -> File {
        File {
            path,
            quotes_are_names: false,
            time_zone: TimeZone::UTC,
            simulated_clock: None,
        }
    }

    /// Makes the path canonical. Fails if the file does not exist.
    pub fn resolve(self) -> Result<File, Error> {
        let path = self.path.canonicalize().map_err(|error| {
            setup_error!(
                "cannot open the SQLite file {}: {error}",
                self.path.display()
            )
        })?;
        Ok(File { path, ..self })
    }
}

#[async_trait]
impl Driver for File {
    fn dialect(&self) -> Dialect {
        Dialect::Sqlite
    }

    fn identity(&self) -> String {
        self.path.display().to_string()
    }

    async fn connect(&self) -> Result<Box<dyn Connection>, Error> {
        let inode = inode(&self.path);
        // SQLite falls back to reading if the file is read-only.
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE;
        let connection = rusqlite::Connection::open_with_flags(&self.path, flags)?;
        connection.busy_timeout(BUSY_TIMEOUT)?;
        if self.quotes_are_names {
            connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
        }
        let zone = &self.time_zone;
        let utc = &TimeZone::UTC;
        define_conversion(&connection, "billingd_to_utc", zone.clone(), utc.clone())?;
        define_conversion(&connection, "billingd_to_local", utc.clone(), zone.clone())?;
        if let Some(clock) = &self.simulated_clock {
            simulate(&connection, clock)?;
        }
        Ok(Box::new(SqliteConnection {
            is_simulated: self.simulated_clock.is_some(),
            connection: Arc::new(Mutex::new(connection)),
            path: self.path.clone(),
            inode,
            has_written: false,
        }))
    }
}

/// SQLite knows no zones by name. The SQL function `name` converts a wall-clock time, in seconds
/// since 1970. A time that occurs twice counts as the later one, so no row is due early.
fn define_conversion(
    sqlite: &rusqlite::Connection,
    name: &str,
    from: TimeZone,
    to: TimeZone,
) -> rusqlite::Result<()> {
    let convert = move |seconds: i64| {
        let wall_clock = TimeZone::UTC.to_datetime(Timestamp::from_second(seconds).ok()?);
        let instant = from.to_ambiguous_timestamp(wall_clock).later().ok()?;
        Some(instant.as_second() + i64::from(to.to_offset(instant).seconds()))
    };
    sqlite.create_scalar_function(name, 1, FunctionFlags::SQLITE_UTF8, move |call| {
        // 9999-12-31 stands for "never", and is beyond the range of `Timestamp`.
        Ok(call
            .get::<Option<i64>>(0)?
            .map(|seconds| convert(seconds).unwrap_or(seconds)))
    })
}

/// Takes the real time and the waits for locks and disks out of a connection.
fn simulate(sqlite: &rusqlite::Connection, clock: &Arc<dyn Clock>) -> rusqlite::Result<()> {
    let clock = clock.clone();
    let now =
        move || Timestamp::from_millisecond(clock.wall_ms().cast_signed()).unwrap_or_default();
    let flags = FunctionFlags::SQLITE_UTF8;
    let seconds = now.clone();
    sqlite.create_scalar_function("unixepoch", 0, flags, move |_| Ok(seconds().as_second()))?;
    sqlite.create_scalar_function("current_timestamp", 0, flags, move |_| {
        Ok(now().strftime("%F %T").to_string())
    })?;
    sqlite.busy_timeout(Duration::ZERO)?;
    sqlite.pragma_update(None, "synchronous", "OFF")
}

struct SqliteConnection {
    is_simulated: bool,
    connection: Arc<Mutex<rusqlite::Connection>>,
    path: PathBuf,
    inode: Option<u64>,
    /// `check_writable` has succeeded.
    has_written: bool,
}

impl SqliteConnection {
    async fn run<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut rusqlite::Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        if self.is_simulated {
            return Ok(call(&mut self.connection.lock())?);
        }
        let connection = self.connection.clone();
        let answer = tokio::task::spawn_blocking(move || call(&mut connection.lock())).await;
        Ok(answer.map_err(|error| Error::Unavailable(error.to_string()))??)
    }
}

#[async_trait]
impl Connection for SqliteConnection {
    /// After a restore has replaced the file, this connection would still read the old one.
    fn is_open(&self) -> bool {
        self.inode == inode(&self.path)
    }

    async fn script(&mut self, sql: &str) -> Result<(), Error> {
        let sql = sql.to_owned();
        self.run(move |sqlite| sqlite.execute_batch(&sql)).await
    }

    async fn query(&mut self, sql: &Sql, sink: Sink<'_>) -> Result<(), Error> {
        if self.is_simulated {
            let mut passed = Ok(());
            read_rows(&self.connection.lock(), sql, |cells| {
                passed = sink(cells);
                passed.is_ok()
            })?;
            return passed;
        }
        let sql = sql.clone();
        let (sender, mut receiver) = mpsc::channel(ROWS_QUEUED_MAX);
        let read = self.run(move |sqlite| {
            read_rows(sqlite, &sql, |cells| sender.blocking_send(cells).is_ok())
        });
        let pass_on = async move {
            while let Some(cells) = receiver.recv().await {
                sink(cells)?;
            }
            Ok(())
        };
        tokio::try_join!(read, pass_on).map(drop)
    }

    async fn execute(&mut self, sql: &Sql) -> Result<u64, Error> {
        let sql = sql.clone();
        self.run(move |sqlite| {
            // This count includes the rows that the triggers of a view change.
            let before = sqlite.total_changes();
            let mut statement = sqlite.prepare_cached(&sql.text)?;
            let mut rows = statement.query(params_from_iter(&sql.parameters))?;
            while rows.next()?.is_some() {}
            Ok(sqlite.total_changes() - before)
        })
        .await
    }

    async fn describe(&mut self, sql: &str) -> Result<Vec<ResultColumn>, Error> {
        let sql = sql.to_owned();
        self.run(move |sqlite| {
            // Only a statement that runs makes SQLite notice a changed schema.
            sqlite.execute_batch("SELECT 1 FROM sqlite_schema WHERE false")?;
            let statement = sqlite.prepare(&sql)?;
            Ok(statement
                .columns_with_metadata()
                .map(|column| {
                    let origin = column.table_name().zip(column.origin_name());
                    ResultColumn {
                        name: column.name().to_owned(),
                        sql_type: String::new(),
                        origin: origin.map(|(table, column)| Origin {
                            schema: None,
                            table: table.to_owned(),
                            column: column.to_owned(),
                        }),
                    }
                })
                .collect())
        })
        .await
    }

    /// Once for each connection, writes a page and rolls back. That needs the journal, and so a
    /// writable folder.
    async fn check_writable(&mut self) -> Result<(), Error> {
        if self.has_written {
            return Ok(());
        }
        let write = self.run(|sqlite| {
            if sqlite.is_readonly(MAIN_DB)? {
                return Ok(false);
            }
            let transaction =
                sqlite.transaction_with_behavior(rusqlite::TransactionBehavior::Immediate)?;
            transaction.pragma_update(None, "user_version", 0)?;
            transaction.rollback().map(|()| true)
        });
        self.has_written = match write.await {
            Err(Error::ReadOnly(_)) => false,
            written => written?,
        };
        self.has_written.ok_or_else(|| {
            let path = self.path.display();
            Error::ReadOnly(format!("{path} or its folder is read-only"))
        })
    }
}

/// Passes on the rows of a query until `keep` returns false.
fn read_rows(
    sqlite: &rusqlite::Connection,
    sql: &Sql,
    mut keep: impl FnMut(Cells) -> bool,
) -> rusqlite::Result<()> {
    let mut statement = sqlite.prepare_cached(&sql.text)?;
    let width = statement.column_count();
    let mut rows = statement.query(params_from_iter(&sql.parameters))?;
    while let Some(row) = rows.next()? {
        let cells = (0..width).map(|cell| row.get_ref(cell).map(text));
        if !keep(cells.collect::<Result<_, _>>()?) {
            break;
        }
    }
    drop(rows);
    // A cached EXPLAIN would not show a new index.
    if statement.is_explain() > 0 {
        statement.discard();
    }
    Ok(())
}

fn inode(path: &Path) -> Option<u64> {
    path.metadata().ok().map(|file| file.ino())
}

fn text(value: ValueRef<'_>) -> Option<String> {
    match value {
        ValueRef::Null => None,
        ValueRef::Integer(number) => Some(number.to_string()),
        // The shortest decimal that reads back as the same number: 19.99 stays 19.99.
        ValueRef::Real(number) => Some(number.to_string()),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => {
            Some(String::from_utf8_lossy(bytes).into_owned())
        }
    }
}

impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Error {
        use ErrorCode::{
            CannotOpen, DatabaseBusy, DatabaseLocked, DiskFull, ReadOnly, SystemIoFailure,
        };
        let why = match &error {
            // The whole error would quote the statement.
            rusqlite::Error::SqlInputError { msg, .. } => msg.clone(),
            other => other.to_string(),
        };
        match error.sqlite_error_code() {
            Some(DatabaseBusy | DatabaseLocked | DiskFull | SystemIoFailure | CannotOpen) => {
                Error::Unavailable(why)
            }
            Some(ReadOnly) => Error::ReadOnly(why),
            Some(_) | None => Error::Refused(why),
        }
    }
}

#[cfg(test)]
mod tests {
    use billing_env::{BootTime, BoxFuture, MonoTime};
    use futures::FutureExt;

    use super::*;

    struct NewYear2001;

    impl Clock for NewYear2001 {
        fn monotonic(&self) -> MonoTime {
            MonoTime(0)
        }

        fn boottime(&self) -> BootTime {
            BootTime(0)
        }

        fn wall_ms(&self) -> u64 {
            978_307_200_000
        }

        fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
            Box::pin(std::future::pending())
        }
    }

    #[test]
    fn a_simulated_file_needs_no_runtime_and_reads_the_given_clock() {
        let empty = tempfile::NamedTempFile::new().expect("a file");
        let mut file = File::new(empty.path().to_owned());
        file.simulated_clock = Some(Arc::new(NewYear2001));
        let is_due = |day| Dialect::Sqlite.is_due(day);
        let past = is_due("'2000-12-31'");
        let future = is_due("'2001-01-02'");
        let sql = Sql::plain(format!("SELECT current_timestamp, {past}, {future}"));
        let mut cells = Vec::new();
        let mut keep = |row: Cells| {
            cells.extend(row.into_iter().flatten());
            Ok(())
        };
        let query = async { file.connect().await?.query(&sql, &mut keep).await };
        query.now_or_never().expect("no wait").expect("an answer");
        assert_eq!(cells, ["2001-01-01 00:00:00", "1", "0"]);
    }
}
