//! The driver for SQLite. Statements run on another thread, so that a locked file delays no
//! keep-alive.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use rusqlite::config::DbConfig;
use rusqlite::types::ValueRef;
use rusqlite::{ErrorCode, MAIN_DB, OpenFlags, params_from_iter};
use tokio::sync::{Mutex, mpsc};

use super::dialect::Dialect;
use super::driver::{Cells, Connection, Driver, Origin, ResultColumn, Sink, Sql};
use crate::error::{Error, setup_error};

/// How long a statement waits for another program's lock on the file.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// Rows on their way from the other thread. With more, that thread waits.
const ROWS_QUEUED_MAX: usize = 1_000;

#[derive(Clone)]
pub struct File {
    pub path: PathBuf,
    /// Without this, SQLite takes a misspelt or renamed `"column"` for a string, which counts as 0.
    pub quotes_are_names: bool,
}

impl File {
    pub fn new(path: PathBuf) -> File {
        File {
            path,
            quotes_are_names: false,
        }
    }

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
        Ok(Box::new(SqliteConnection {
            connection: Arc::new(Mutex::new(connection)),
            path: self.path.clone(),
            inode,
            has_written: false,
        }))
    }
}

struct SqliteConnection {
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
        let mut connection = self.connection.clone().lock_owned().await;
        let answer = tokio::task::spawn_blocking(move || call(&mut connection)).await;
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
        let (sql, (sender, mut receiver)) = (sql.clone(), mpsc::channel(ROWS_QUEUED_MAX));
        let read = self.run(move |sqlite| {
            let mut statement = sqlite.prepare_cached(&sql.text)?;
            let width = statement.column_count();
            let mut rows = statement.query(params_from_iter(&sql.parameters))?;
            while let Some(row) = rows.next()? {
                let cells = (0..width).map(|cell| row.get_ref(cell).map(text));
                let cells: Cells = cells.collect::<Result<_, _>>()?;
                if sender.blocking_send(cells).is_err() {
                    break;
                }
            }
            Ok(())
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
            let columns = statement.columns_with_metadata().map(|column| {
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
            });
            Ok(columns.collect())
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
        self.has_written.then_some(()).ok_or_else(|| {
            let path = self.path.display();
            Error::ReadOnly(format!("{path} or its folder is read-only"))
        })
    }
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
