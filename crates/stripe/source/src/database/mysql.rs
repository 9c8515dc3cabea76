//! The driver for MySQL and MariaDB.

use async_trait::async_trait;
use mysql_async::consts::ColumnType;
use mysql_async::prelude::Queryable;
use mysql_async::{Column, Conn, Opts, OptsBuilder, Params, SslOpts, UrlError, Value};

use super::dialect::Dialect;
use super::driver::{Connection, Driver, Origin, ResultColumn, Sink, Sql};
use super::url::{Url, is_loopback, needs_tls, with_tls_advice};
use crate::error::{Error, setup_error};

const SESSION_SETTINGS: [&str; 3] = [
    "SET NAMES utf8mb4",
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    "SET SESSION autocommit = 1, innodb_lock_wait_timeout = 1",
];
const SELF_MADE_CERTIFICATE: &str = "The certificate that MySQL makes for itself has no host name, \
    and billingd checks the name even with VERIFY_CA: set the server's ssl_cert and ssl_key, or connect with socket=FILE";
/// The number of the character set `binary`.
const BINARY: u16 = 63;

/// The settings in a URL.
pub struct Server(Opts);

impl Server {
    /// Parses a URL without its scheme, decides whether to use TLS, and reads the CA's file.
    /// Refuses an unknown option, and a URL without a database.
    pub fn parse(text: &str) -> Result<Server, Error> {
        let mut url = Url::split(text)?;
        url.take("connect_timeout");
        let mode = url.take("sslmode ssl_mode ssl-mode ssl");
        let authority = url.take("sslrootcert sslca ssl_ca ssl-ca sslcert");
        let socket = url.take("socket unix_socket");
        if let Some(name) = url.first_option() {
            return Err(setup_error!("the database's URL: unknown option `{name}`"));
        }
        // With a socket, SQLAlchemy leaves the host out.
        let text = url.join("mysql").replacen("@/", "@localhost/", 1);
        let options = Opts::from_url(&text).map_err(|error| match error {
            UrlError::Parse(why) => setup_error!("the database's URL: {why}"),
            _ => setup_error!("the database's URL must be mysql://USER@HOST/NAME"),
        })?;
        if options.db_name().is_none() {
            return Err(setup_error!("the URL names no database after the host"));
        }
        let is_local = socket.is_some() || is_loopback(options.ip_or_hostname());
        let tls = needs_tls(mode.as_deref(), authority.is_some(), is_local)?;
        let tls = match (tls && socket.is_none(), authority) {
            (false, _) => None,
            (true, None) => Some(SslOpts::default()),
            (true, Some(path)) => {
                let pem = billing_env::read_small_file(path.as_ref())
                    .map_err(|error| setup_error!("cannot use sslrootcert: {error}"))?;
                let tls = SslOpts::default().with_disable_built_in_roots(true);
                Some(tls.with_root_certs(vec![pem.into()]))
            }
        };
        let options = OptsBuilder::from_opts(options)
            .ssl_opts(tls)
            .socket(socket)
            .prefer_socket(false)
            .client_found_rows(true)
            .init(SESSION_SETTINGS.to_vec());
        Ok(Server(options.into()))
    }

    /// Makes each new session use this time zone.
    pub fn set_time_zone(&mut self, name: &str) {
        // A server without time zone tables knows only offsets.
        let zone = Dialect::MySql.literal(if name == "UTC" { "+00:00" } else { name });
        let settings = [self.0.init(), &[format!("SET time_zone = {zone}")]].concat();
        self.0 = OptsBuilder::from_opts(self.0.clone()).init(settings).into();
    }

    pub fn has_password(&self) -> bool {
        self.0.pass().is_some()
    }
}

#[async_trait]
impl Driver for Server {
    fn dialect(&self) -> Dialect {
        Dialect::MySql
    }

    fn identity(&self) -> String {
        let host = self.0.socket().unwrap_or(self.0.ip_or_hostname());
        let port = self.0.tcp_port();
        let name = self.0.db_name().unwrap_or_default();
        format!("{host} {port} {name}")
    }

    async fn connect(&self) -> Result<Box<dyn Connection>, Error> {
        Ok(Box::new(Conn::new(self.0.clone()).await?))
    }
}

#[async_trait]
impl Connection for Conn {
    fn is_open(&self) -> bool {
        !self.is_disconnected()
    }

    async fn script(&mut self, sql: &str) -> Result<(), Error> {
        Ok(self.query_drop(sql).await?)
    }

    async fn query(&mut self, sql: &Sql, sink: Sink<'_>) -> Result<(), Error> {
        let mut rows = self.exec_iter(&*sql.text, parameters(sql)).await?;
        while let Some(row) = rows.next().await? {
            sink(row.unwrap_raw().into_iter().map(text).collect())?;
        }
        Ok(rows.drop_result().await?)
    }

    async fn execute(&mut self, sql: &Sql) -> Result<u64, Error> {
        self.exec_drop(&*sql.text, parameters(sql)).await?;
        Ok(self.affected_rows())
    }

    async fn describe(&mut self, sql: &str) -> Result<Vec<ResultColumn>, Error> {
        // A cached statement would not show a changed table or privilege.
        let cached = self.prep(sql).await?;
        self.close(cached).await?;
        let statement = self.prep(sql).await?;
        Ok(statement.columns().iter().map(result_column).collect())
    }

    async fn check_writable(&mut self) -> Result<(), Error> {
        let sql = "SELECT CAST(@@read_only AS char), CAST(@@innodb_read_only AS char)";
        let settings: Option<(String, String)> = self.query_first(sql).await?;
        let is_off = |setting: &str| matches!(setting, "0" | "OFF");
        match settings {
            Some((server, engine)) if is_off(&server) && is_off(&engine) => Ok(()),
            // An administrator could write all the same, but `read_only` marks a replica.
            Some(_) | None => Err(Error::Replica),
        }
    }
}

fn parameters(sql: &Sql) -> Params {
    sql.parameters
        .iter()
        .map(|value| value.as_deref().into())
        .collect::<Vec<Value>>()
        .into()
}

fn text(value: Option<Value>) -> Option<String> {
    match value? {
        Value::NULL => None,
        Value::Bytes(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        number_or_time => Some(number_or_time.as_sql(true).trim_matches('\'').to_owned()),
    }
}

fn result_column(column: &Column) -> ResultColumn {
    let sql_type = match column.column_type() {
        ColumnType::MYSQL_TYPE_FLOAT => "real",
        ColumnType::MYSQL_TYPE_STRING | ColumnType::MYSQL_TYPE_VAR_STRING
            if column.character_set() == BINARY && column.column_length() == 16 =>
        {
            "binary(16)"
        }
        ColumnType::MYSQL_TYPE_DATE
        | ColumnType::MYSQL_TYPE_DATETIME
        | ColumnType::MYSQL_TYPE_TIMESTAMP => "timestamp",
        _ => "other",
    };
    let origin = Origin {
        schema: Some(column.schema_str().into_owned()),
        table: column.org_table_str().into_owned(),
        column: column.org_name_str().into_owned(),
    };
    let has_origin = !column.schema_ref().is_empty() && !origin.table.is_empty();
    ResultColumn {
        name: column.name_str().into_owned(),
        sql_type: sql_type.to_owned(),
        origin: has_origin.then_some(origin),
    }
}

impl From<mysql_async::Error> for Error {
    fn from(error: mysql_async::Error) -> Error {
        let mysql_async::Error::Server(refusal) = error else {
            let why = error.to_string();
            return Error::Unavailable(if why.contains("certificate") {
                format!("{}. {SELF_MADE_CERTIFICATE}", with_tls_advice(&why))
            } else if why.contains("TLS") || why.contains("SSL") {
                with_tls_advice(&why)
            } else {
                why
            });
        };
        let why = refusal.message;
        match refusal.code {
            // A privilege on the database, a table, a column or a routine.
            1044 | 1142 | 1143 | 1370 => Error::Denied(why),
            // A lock's time-out, a deadlock, NOWAIT.
            1205 | 1213 | 3572 => Error::Locked(why),
            1290 | 1792 | 1836 => Error::ReadOnly(why),
            1298 => setup_error!(
                "time_zone: {why}; load the server's time zone tables with mysql_tzinfo_to_sql"
            ),
            // A full disk, no memory, a failed commit.
            1021 | 1030 | 1037 | 1041 | 1114 | 1180 => Error::Unavailable(why),
            // A lost connection, a shutdown, a killed statement.
            _ if refusal.state.starts_with("08") || refusal.state == "70100" => {
                Error::Unavailable(why)
            }
            _ => Error::Refused(why),
        }
    }
}
