//! What each kind of database implements.

use async_trait::async_trait;

use super::dialect::{Dialect, IdType};
use crate::error::Error;

/// One row of a query. `None` is NULL.
pub type Cells = Vec<Option<String>>;

/// Receives the rows of a query. An error ends the query.
pub type Sink<'a> = &'a mut (dyn FnMut(Cells) -> Result<(), Error> + Send);

/// A statement and the values of its placeholders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sql {
    pub text: String,
    pub parameters: Cells,
}

impl Sql {
    /// Returns a statement without parameters.
    pub fn plain(text: impl Into<String>) -> Sql {
        Sql {
            text: text.into(),
            parameters: Vec::new(),
        }
    }

    /// Adds a value, and returns its placeholder. Placeholders must stand in the order of these
    /// calls.
    pub fn bind(&mut self, dialect: Dialect, value: Option<&str>) -> String {
        self.parameters.push(value.map(str::to_owned));
        match dialect {
            Dialect::Postgres => format!("${}", self.parameters.len()),
            Dialect::MySql | Dialect::Sqlite => "?".to_owned(),
        }
    }

    /// Like [`Sql::bind`], for the text of an [`IdType::Bytes`] in MySQL. For 32 hex digits it
    /// returns `unhex(?)`.
    pub fn bind_bytes(&mut self, text: &str) -> String {
        let placeholder = self.bind(Dialect::MySql, Some(text));
        if text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            format!("unhex({placeholder})")
        } else {
            placeholder
        }
    }

    /// Like [`Sql::bind`], for an array in PostgreSQL. `None` among the values is NULL.
    pub fn bind_array<'a>(&mut self, values: impl IntoIterator<Item = Option<&'a str>>) -> String {
        let mut array = String::from("{");
        for (nth, value) in values.into_iter().enumerate() {
            if nth > 0 {
                array.push(',');
            }
            let Some(value) = value else {
                array.push_str("NULL");
                continue;
            };
            array.push('"');
            for character in value.chars() {
                if matches!(character, '"' | '\\') {
                    array.push('\\');
                }
                array.push(character);
            }
            array.push('"');
        }
        array.push('}');
        self.bind(Dialect::Postgres, Some(&array))
    }

    /// Adds the ids that `id_type` accepts, and returns their placeholders as a list for `IN`.
    /// Returns `None` if it accepts none. For SQLite, it lists a numeric id both as text and as a
    /// number.
    pub fn bind_ids<'a>(
        &mut self,
        dialect: Dialect,
        id_type: IdType,
        ids: impl IntoIterator<Item = &'a str>,
    ) -> Option<String> {
        let mut list = Vec::new();
        for id in ids.into_iter().filter(|id| id_type.accepts(id)) {
            list.push(if id_type == IdType::Bytes {
                self.bind_bytes(id)
            } else {
                id_type.convert(&self.bind(dialect, Some(id)))
            });
            // SQLite converts no text for a computed id, or for a column without a type.
            if dialect == Dialect::Sqlite && id.parse::<i64>().is_ok() {
                list.push(format!("{} + 0", self.bind(dialect, Some(id))));
            }
        }
        (!list.is_empty()).then(|| format!("({})", list.join(", ")))
    }
}

/// A column in the result of a query.
pub struct ResultColumn {
    pub name: String,
    /// In lower case, such as `bigint`. Empty in SQLite, where each value has its own type.
    pub sql_type: String,
    /// `None`: the query computes it.
    pub origin: Option<Origin>,
}

/// The column of a table that a query returns unchanged.
#[derive(Clone)]
pub struct Origin {
    /// `None` in SQLite.
    pub schema: Option<String>,
    pub table: String,
    pub column: String,
}

/// Opens connections to one database.
#[async_trait]
pub trait Driver: Send + Sync {
    fn dialect(&self) -> Dialect;

    /// Returns a text that tells databases apart, without user and password. State files store it,
    /// so it must not change between releases.
    fn identity(&self) -> String;

    async fn connect(&self) -> Result<Box<dyn Connection>, Error>;
}

/// One connection of a driver. `Session` documents these methods. Dropping a connection rolls its
/// transaction back.
#[async_trait]
pub trait Connection: Send {
    /// False if the connection is known to be useless.
    fn is_open(&self) -> bool;

    async fn script(&mut self, sql: &str) -> Result<(), Error>;

    async fn query(&mut self, sql: &Sql, sink: Sink<'_>) -> Result<(), Error>;

    async fn execute(&mut self, sql: &Sql) -> Result<u64, Error>;

    async fn describe(&mut self, sql: &str) -> Result<Vec<ResultColumn>, Error>;

    async fn parameter_types(&mut self, _sql: &str) -> Result<Vec<String>, Error> {
        Err(Error::Refused("its parameters have no types".to_owned()))
    }

    async fn validate(&mut self, sql: &Sql) -> Result<(), Error> {
        self.describe(&sql.text).await.map(drop)
    }

    async fn check_writable(&mut self) -> Result<(), Error>;
}
