//! The driver for PostgreSQL. Keeps no state in the server's session, so it works through
//! PgBouncer.
//!
//! tokio-postgres looks up each type that is not built in, such as an enum, with named statements
//! that it keeps for the connection's life. So only `describe` may call `Client::prepare`, and the
//! result columns of a query must have built-in types.

use std::error::Error as _;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::BytesMut;
use futures::TryStreamExt;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, RootCertStore};
use tokio::task::AbortHandle;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::types::{Format, FromSql, IsNull, ToSql, Type, to_sql_checked};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::dialect::Dialect;
use super::driver::{Cells, Connection, Driver, Origin, ResultColumn, Sink, Sql};
use super::url::{Url, is_loopback, needs_tls, with_tls_advice};
use crate::error::{Error, setup_error};

/// SQLSTATE classes that say nothing about the statement: connection, transaction state, resources,
/// object state, shutdown, I/O.
const TEMPORARY_CLASSES: [&str; 6] = ["08", "25", "53", "55", "57", "58"];
/// `$1`: a type. `$2` and `$3`: a table and the number of its column, or NULL.
const DESCRIBE_COLUMN: &str = "
    SELECT format_type($1::oid, NULL), n.nspname::text, c.relname::text, a.attname::text
    FROM (SELECT) AS one
    LEFT JOIN pg_attribute a ON a.attrelid = $2::oid AND a.attnum = $3::smallint
    LEFT JOIN pg_class c ON c.oid = a.attrelid
    LEFT JOIN pg_namespace n ON n.oid = c.relnamespace";
/// The schema and the name of each parameter's type in the statement `billingd_types`.
const PARAMETER_TYPES: &str = "
    SELECT n.nspname::text, t.typname::text
    FROM pg_prepared_statements s
    CROSS JOIN unnest(s.parameter_types) WITH ORDINALITY AS p (type_id, nth)
    JOIN pg_type t ON t.oid = p.type_id::oid
    JOIN pg_namespace n ON n.oid = t.typnamespace
    WHERE s.name = 'billingd_types'
    ORDER BY p.nth";
/// A script that closes the statements that tokio-postgres has named, or NULL. A pooler that tracks
/// statements gives them other names, and those must stay.
const CLOSING_SCRIPT: &str = "
    SELECT string_agg('DEALLOCATE ' || name, '; ')
    FROM pg_prepared_statements WHERE name ~ '^s[0-9]+$' AND NOT from_sql";

/// The settings in a URL.
pub struct Server {
    config: tokio_postgres::Config,
    /// A PEM file that replaces the public certificate authorities.
    authority: Option<String>,
}

impl Server {
    /// Parses a URL without its scheme, and decides whether to use TLS. Refuses a URL without a
    /// host. The option `schema` sets the search path.
    ///
    /// Reads `sslmode` and `sslrootcert` itself, or else `PGSSLMODE` and `PGSSLROOTCERT`:
    /// tokio-postgres knows neither `verify-full` nor certificate files.
    pub fn parse(text: &str) -> Result<Server, Error> {
        let mut url = Url::split(text)?;
        let variable = |name| std::env::var(name).ok();
        let mode = url.take("sslmode ssl").or_else(|| variable("PGSSLMODE"));
        // Prisma calls the CA's file `sslcert`.
        let prisma_authority = url.take("sslcert");
        let authority = url
            .take("sslrootcert")
            .or(prisma_authority)
            .or_else(|| variable("PGSSLROOTCERT"));
        let schemas = url.take("schema schema_search_path");
        let mut config: tokio_postgres::Config = url
            .join("postgres")
            .parse()
            .map_err(|error| setup_error!("the database's URL: {}", describe(&error)))?;
        if config.get_hosts().is_empty() && config.get_hostaddrs().is_empty() {
            return Err(setup_error!(
                "the database's URL names no host; for a Unix socket add ?host=FOLDER"
            ));
        }
        // PgBouncer refuses this option, so the usual schema goes without it.
        if let Some(schemas) = schemas.filter(|schemas| schemas != "public") {
            let quoted = |name: &str| Dialect::Postgres.quoted(name.trim());
            let path = schemas
                .split(',')
                .map(quoted)
                .collect::<Vec<_>>()
                .join(",")
                .replace('\\', "\\\\")
                .replace(' ', "\\ ");
            let others = config.get_options().unwrap_or_default();
            config.options(format!("{others} -c search_path={path}"));
        }
        let tls = needs_tls(mode.as_deref(), authority.is_some(), is_local(&config))?;
        config.ssl_mode(if tls {
            SslMode::Require
        } else {
            SslMode::Disable
        });
        let authority = authority.filter(|path| path != "system");
        Ok(Server { config, authority })
    }

    pub fn has_password(&self) -> bool {
        self.config.get_password().is_some()
    }

    fn tls(&self) -> Result<ClientConfig, Box<dyn std::error::Error>> {
        let mut roots = RootCertStore::empty();
        match &self.authority {
            None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
            Some(path) => {
                let pem = billing_env::read_small_file(path.as_ref())?;
                for certificate in CertificateDer::pem_slice_iter(&pem) {
                    roots.add(certificate?)?;
                }
            }
        }
        if roots.is_empty() {
            return Err("the file contains no certificate in PEM format".into());
        }
        // Deprecated because it has no post-quantum key exchange. The gate uses the same.
        #[expect(deprecated)]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        Ok(ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth())
    }
}

fn is_local(config: &tokio_postgres::Config) -> bool {
    let local = |host: &Host| match host {
        Host::Tcp(name) => is_loopback(name),
        Host::Unix(_) => true,
    };
    config.get_hosts().iter().all(local) && config.get_hostaddrs().iter().all(IpAddr::is_loopback)
}

#[derive(Clone)]
pub struct Postgres {
    config: tokio_postgres::Config,
    tls: MakeRustlsConnect,
}

impl Postgres {
    /// Prepares the driver, without connecting. Takes a missing password from `PGPASSWORD`. Reads
    /// the CA's file, and names the application `billingd` unless the URL has a name.
    pub fn new(mut server: Server) -> Result<Postgres, Error> {
        if !server.has_password()
            && let Ok(password) = std::env::var("PGPASSWORD")
        {
            server.config.password(password);
        }
        if server.config.get_application_name().is_none() {
            server.config.application_name("billingd");
        }
        let tls = server
            .tls()
            .map_err(|error| setup_error!("cannot use sslrootcert: {error}"))?;
        Ok(Postgres {
            config: server.config,
            tls: MakeRustlsConnect::new(tls),
        })
    }

    async fn open(&self) -> Result<PostgresConnection, tokio_postgres::Error> {
        let (client, socket) = self.config.connect(self.tls.clone()).await?;
        Ok(PostgresConnection {
            driver: self.clone(),
            client,
            task: tokio::spawn(socket).abort_handle(),
        })
    }
}

#[async_trait]
impl Driver for Postgres {
    fn dialect(&self) -> Dialect {
        Dialect::Postgres
    }

    fn identity(&self) -> String {
        let config = &self.config;
        let hosts = config.get_hosts().iter().map(|host| match host {
            Host::Tcp(name) => name.clone(),
            Host::Unix(folder) => folder.display().to_string(),
        });
        let ports = config.get_ports().iter().map(u16::to_string);
        let name = config.get_dbname().or(config.get_user()).map(str::to_owned);
        // The search path decides which tables the user's statements mean.
        let path = config.get_options().and_then(|options| {
            let (_, path) = options.split_once("-c search_path=\"")?;
            Some(format!("\"{path}"))
        });
        hosts
            .chain(ports)
            .chain(name)
            .chain(path)
            .collect::<Vec<_>>()
            .join(" ")
    }

    async fn connect(&self) -> Result<Box<dyn Connection>, Error> {
        Ok(Box::new(self.open().await?))
    }
}

struct PostgresConnection {
    driver: Postgres,
    client: tokio_postgres::Client,
    task: AbortHandle,
}

impl Drop for PostgresConnection {
    /// Ends the connection's task, which would wait for the answer to an abandoned statement, and
    /// so keep its locks.
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl PostgresConnection {
    async fn first_row<const N: usize>(
        &mut self,
        text: &str,
        parameters: Cells,
    ) -> Result<[Option<String>; N], Error> {
        let text = text.to_owned();
        let mut first = Cells::new();
        let mut keep = |row| {
            first = row;
            Ok(())
        };
        self.query(&Sql { text, parameters }, &mut keep).await?;
        let mut cells = first.into_iter();
        Ok(std::array::from_fn(|_| cells.next().flatten()))
    }

    async fn close_named_statements(&mut self) -> Result<(), Error> {
        let [script] = self.first_row(CLOSING_SCRIPT, Cells::new()).await?;
        match script {
            Some(script) => self.script(&script).await,
            None => Ok(()),
        }
    }

    async fn result_columns(&mut self, sql: &str) -> Result<Vec<ResultColumn>, Error> {
        let statement = self.client.prepare(sql).await?;
        let mut columns = Vec::new();
        for column in statement.columns() {
            let parameters = vec![
                Some(column.type_().oid().to_string()),
                column.table_oid().map(|oid| oid.to_string()),
                column.column_id().map(|number| number.to_string()),
            ];
            let [sql_type, schema, table, name] =
                self.first_row(DESCRIBE_COLUMN, parameters).await?;
            columns.push(ResultColumn {
                name: column.name().to_owned(),
                sql_type: sql_type.unwrap_or_default(),
                origin: table.zip(name).map(|(table, column)| Origin {
                    schema,
                    table,
                    column,
                }),
            });
        }
        Ok(columns)
    }
}

#[async_trait]
impl Connection for PostgresConnection {
    fn is_open(&self) -> bool {
        !self.client.is_closed()
    }

    async fn script(&mut self, sql: &str) -> Result<(), Error> {
        Ok(self.client.batch_execute(sql).await?)
    }

    async fn query(&mut self, sql: &Sql, sink: Sink<'_>) -> Result<(), Error> {
        let parameters = untyped(sql).into_iter().map(|value| (value, Type::UNKNOWN));
        let mut rows = pin!(self.client.query_typed_raw(&sql.text, parameters).await?);
        while let Some(row) = rows.try_next().await? {
            let cells: Result<_, _> = (0..row.len())
                .map(|cell| row.try_get(cell).map(|Text(text)| text))
                .collect();
            sink(cells.map_err(|error| Error::Refused(describe(&error)))?)?;
        }
        Ok(())
    }

    async fn execute(&mut self, sql: &Sql) -> Result<u64, Error> {
        let values = untyped(sql);
        let parameters: Vec<_> = values
            .iter()
            .map(|value| (value as _, Type::UNKNOWN))
            .collect();
        Ok(self.client.execute_typed(&sql.text, &parameters).await?)
    }

    /// Behind a pooler, a named statement must be closed in the transaction that made it.
    /// tokio-postgres would use its closed statements again, so this takes a connection of its own.
    async fn describe(&mut self, sql: &str) -> Result<Vec<ResultColumn>, Error> {
        // A refused login says nothing about the statement.
        let unavailable = |error| Error::Unavailable(describe(&error));
        let mut own = self.driver.open().await.map_err(unavailable)?;
        own.script("BEGIN").await?;
        // An earlier client of the pooler may have left statements with the same names.
        own.close_named_statements().await?;
        let columns = own.result_columns(sql).await;
        if columns.is_ok() {
            own.close_named_statements().await?;
        }
        own.script("ROLLBACK").await?;
        columns
    }

    async fn parameter_types(&mut self, sql: &str) -> Result<Vec<String>, Error> {
        let prepare = format!("PREPARE billingd_types AS {sql}");
        self.client.execute_typed(&prepare, &[]).await?;
        let read = async {
            let rows = self.client.query_typed(PARAMETER_TYPES, &[]).await?;
            self.client
                .batch_execute("DEALLOCATE billingd_types")
                .await?;
            rows.iter()
                .map(|row| Ok(Dialect::Postgres.table(Some(row.try_get(0)?), row.try_get(1)?)))
                .collect::<Result<_, tokio_postgres::Error>>()
        };
        // A rollback would keep the statement. This error closes the connection.
        read.await
            .map_err(|error| Error::Unavailable(describe(&error)))
    }

    /// Only EXPLAIN checks privileges. It accepts no CALL.
    async fn validate(&mut self, sql: &Sql) -> Result<(), Error> {
        let verb = sql.text.get(..4).unwrap_or_default();
        if verb.eq_ignore_ascii_case("call") {
            return self.describe(&sql.text).await.map(drop);
        }
        let explain = Sql {
            text: format!("EXPLAIN {}", sql.text),
            parameters: sql.parameters.clone(),
        };
        self.execute(&explain).await.map(drop)
    }

    async fn check_writable(&mut self) -> Result<(), Error> {
        let sql = "SELECT pg_is_in_recovery()::text, current_setting('transaction_read_only')";
        let [replica, read_only] = self.first_row(sql, Cells::new()).await?;
        match (replica.as_deref(), read_only.as_deref()) {
            (Some("false"), Some("off")) => Ok(()),
            (Some("false"), _) => Err(Error::ReadOnly(
                "the role's transactions are read-only".to_owned(),
            )),
            _ => Err(Error::Replica),
        }
    }
}

/// A cell of text, or of JSON as EXPLAIN returns it. `None` is NULL.
struct Text(Option<String>);

impl FromSql<'_> for Text {
    fn from_sql(of: &Type, raw: &[u8]) -> Result<Text, Box<dyn std::error::Error + Sync + Send>> {
        String::from_sql(of, raw).map(|text| Text(Some(text)))
    }

    fn from_sql_null(_: &Type) -> Result<Text, Box<dyn std::error::Error + Sync + Send>> {
        Ok(Text(None))
    }

    fn accepts(of: &Type) -> bool {
        *of == Type::JSON || <String as FromSql>::accepts(of)
    }
}

/// A value that the server reads like a quoted one: with the type of the column that it meets.
#[derive(Debug)]
struct Untyped<'a>(Option<&'a str>);

fn untyped(sql: &Sql) -> Vec<Untyped<'_>> {
    sql.parameters
        .iter()
        .map(|value| Untyped(value.as_deref()))
        .collect()
}

impl ToSql for Untyped<'_> {
    fn to_sql(
        &self,
        _: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        self.0.to_sql(&Type::TEXT, out)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}

impl From<tokio_postgres::Error> for Error {
    fn from(error: tokio_postgres::Error) -> Error {
        let why = describe(&error);
        match error.code().map(|state| state.code()) {
            Some("42501") => Error::Denied(why),
            Some("25006") => Error::ReadOnly(why),
            Some("55P03" | "40001" | "40P01") => Error::Locked(why),
            Some(code)
                if !TEMPORARY_CLASSES
                    .iter()
                    .any(|class| code.starts_with(class)) =>
            {
                Error::Refused(why)
            }
            Some(_) | None => Error::Unavailable(why),
        }
    }
}

fn describe(error: &tokio_postgres::Error) -> String {
    match (error.as_db_error(), error.source()) {
        // The error's detail would quote the whole row.
        (Some(error), _) => error.message().to_owned(),
        (None, Some(cause)) if error.to_string().contains("TLS") => {
            with_tls_advice(&format!("{error}: {cause}"))
        }
        (None, Some(cause)) => format!("{error}: {cause}"),
        (None, None) => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_machine_needs_tls_unless_the_url_disables_it() {
        for (url, mode) in [
            ("a:b?c@db.example/shop", SslMode::Require),
            ("db.example/shop?sslmode=prefer", SslMode::Require),
            ("db.example/shop?sslmode=disable", SslMode::Disable),
            ("localhost/shop", SslMode::Disable),
            ("localhost/shop?sslrootcert=ca.pem", SslMode::Require),
            ("/shop?host=/sockets", SslMode::Disable),
        ] {
            let server = Server::parse(url).expect(url);
            assert_eq!(server.config.get_ssl_mode(), mode, "{url}");
        }
    }
}
