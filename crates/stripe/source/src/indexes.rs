//! Finds the tables of which a statement about one invoice reads many rows, and the indexes that
//! would prevent it. The database's plans and catalogue decide. Changes nothing.

use std::fmt;

use crate::database::{Access, Comparison, Database, Dialect, MANY_ROWS, Sql, TableRead, Term};
use crate::error::Error;
use crate::schema::{Column, TableSchema};

/// Each query returns the first column of each index of a table. The parameters are the table's
/// schema, if it has one, and its name.
const POSTGRES_FIRST_COLUMNS: &str = "
    SELECT a.attname::text FROM pg_index i
    JOIN pg_class c ON c.oid = i.indrelid
    JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = i.indkey[0]
    WHERE i.indisvalid AND n.nspname = $1 AND c.oid IN (
        SELECT oid FROM pg_class WHERE relname = $2
        UNION SELECT relid FROM pg_class, pg_partition_tree(oid) WHERE relname = $2)";
const MYSQL_FIRST_COLUMNS: &str = "
    SELECT column_name FROM information_schema.statistics
    WHERE table_schema = database() AND table_name = ? AND seq_in_index = 1";
const SQLITE_FIRST_COLUMNS: &str = "
    SELECT c.name FROM pragma_index_list($1) i, pragma_index_info(i.name) c WHERE c.seqno = 0";
/// MySQL indexes only the beginning of a TEXT or BLOB column. An invoice's id is no longer.
const MYSQL_PREFIX_LENGTH: usize = 128;

/// A table of which the worker reads many rows for each invoice. Prints as advice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingIndex {
    /// The keys in `billing.toml` of the statements that read it so.
    pub statements: Vec<String>,
    pub table: String,
    /// The `CREATE INDEX`. `None`: the plan shows no column on which a new index would help.
    pub create: Option<String>,
    /// The columns of that index.
    columns: Vec<String>,
}

impl fmt::Display for MissingIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let statements = self.statements.join("`, `");
        write!(
            f,
            "missing index: for each invoice, the database searches the table {:?} row by row in `{statements}`",
            self.table
        )?;
        match &self.create {
            Some(create) => write!(f, ". Run: {create}"),
            None => f.write_str(
                ". Compare an indexed column with a value of its own type and collation, or index the expression that the statement compares",
            ),
        }
    }
}

/// Returns the indexes that these named statements lack in tables of at least [`MANY_ROWS`] rows.
/// Skips a statement that the database does not explain, such as a CALL or one that the role may
/// not run.
pub(crate) async fn missing_indexes(
    database: &Database,
    statements: &[(String, Sql)],
) -> Result<Vec<MissingIndex>, Error> {
    let mut missing: Vec<MissingIndex> = Vec::new();
    for (name, sql) in statements {
        let reads = database.session().await?.table_reads(sql).await;
        for read in unless_refused(reads)? {
            let indexed = first_columns(database, &read).await?;
            if !lacks_index(&read, &indexed) || !is_large(database, &read).await? {
                continue;
            }
            let mut found = advise(database, &read, &indexed).await?;
            // An index that an earlier statement lacks may serve this one too.
            let serves = |known: &&mut MissingIndex| {
                let is_compared =
                    |column: &String| by_invoice(&read).any(|own| own.column == *column);
                known.table == found.table
                    && (known.create == found.create
                        || known.columns.first().is_some_and(is_compared))
            };
            match missing.iter_mut().find(serves) {
                Some(known) if known.statements.contains(name) => {}
                Some(known) => known.statements.push(name.clone()),
                None => {
                    found.statements.push(name.clone());
                    missing.push(found);
                }
            }
        }
    }
    Ok(missing)
}

/// Turns a statement's refusal into an empty answer.
pub(crate) fn unless_refused<T: Default>(answer: Result<T, Error>) -> Result<T, Error> {
    match answer {
        Err(Error::Refused(_) | Error::Denied(_) | Error::Locked(_) | Error::ReadOnly(_)) => {
            Ok(T::default())
        }
        answer => answer,
    }
}

/// Returns the comparisons whose values differ between invoices.
fn by_invoice(read: &TableRead) -> impl Iterator<Item = &Comparison> {
    read.searched
        .iter()
        .chain(&read.filtered)
        .filter(|comparison| comparison.with != Term::Constant)
}

/// Whether no index leads the read to the rows of one invoice. `indexed` are the columns with
/// which the table's indexes begin.
fn lacks_index(read: &TableRead, indexed: &[String]) -> bool {
    if read.access == Access::Scan {
        return true;
    }
    let is_indexed = |comparison: &Comparison| indexed.contains(&comparison.column);
    // An index on (tenant_id, invoice_id) fits only if the statement compares both.
    let is_served = read.searched.iter().any(is_indexed)
        && read
            .searched
            .iter()
            .any(|comparison| comparison.with != Term::Constant);
    by_invoice(read).next().is_some() && !is_served && !by_invoice(read).any(is_indexed)
}

async fn first_columns(database: &Database, read: &TableRead) -> Result<Vec<String>, Error> {
    let sql = match database.dialect() {
        Dialect::Postgres => POSTGRES_FIRST_COLUMNS,
        Dialect::MySql => MYSQL_FIRST_COLUMNS,
        Dialect::Sqlite => SQLITE_FIRST_COLUMNS,
    };
    let names = read.schema.iter().chain([&read.table]);
    let names: Vec<_> = names.map(String::as_str).collect();
    database.values(sql, &names).await
}

/// Whether the table has [`MANY_ROWS`] rows. It also counts them, because an estimate may be
/// missing or old.
async fn is_large(database: &Database, read: &TableRead) -> Result<bool, Error> {
    if read.estimated_rows >= f64::from(MANY_ROWS) {
        return Ok(true);
    }
    let dialect = database.dialect();
    let table = dialect.table(read.schema.as_deref(), &read.table);
    let last = format!("SELECT '' FROM {table} LIMIT 1 OFFSET {}", MANY_ROWS - 1);
    Ok(!unless_refused(database.values(&last, &[]).await)?.is_empty())
}

/// Returns the advice for a read that lacks an index, without the statements' keys.
async fn advise(
    database: &Database,
    read: &TableRead,
    indexed: &[String],
) -> Result<MissingIndex, Error> {
    let tables = TableSchema::list(database, &read.table).await?;
    let table = tables.iter().find(|table| table.schema == read.schema);
    let columns = table
        .and_then(|table| key_columns(table, read, indexed))
        .unwrap_or_default();
    Ok(MissingIndex {
        statements: Vec::new(),
        table: read.table.clone(),
        create: table
            .filter(|_| !columns.is_empty())
            .map(|table| create_index(table, &columns, read.is_partitioned)),
        columns: columns.iter().map(|column| column.name.clone()).collect(),
    })
}

/// Returns the columns by which the read finds an invoice's rows. Returns `None` if an index on
/// them would not help: one has an index already, or the read converts one.
fn key_columns<'a>(
    table: &'a TableSchema,
    read: &TableRead,
    indexed: &[String],
) -> Option<Vec<&'a Column>> {
    let best = by_invoice(read).map(|comparison| comparison.with).max()?;
    let mut columns: Vec<&Column> = Vec::new();
    for comparison in by_invoice(read).filter(|comparison| comparison.with == best) {
        let column = table.column(&comparison.column).ok()?;
        // PostgreSQL shows each varchar with a cast to text, which its index does not mind.
        if indexed.contains(&column.name) || (comparison.is_cast && !column.is_text()) {
            return None;
        }
        if columns.iter().all(|known| known.name != column.name) {
            columns.push(column);
        }
    }
    Some(columns)
}

fn create_index(table: &TableSchema, columns: &[&Column], is_partitioned: bool) -> String {
    let dialect = table.dialect;
    let head = match dialect {
        Dialect::Postgres if is_partitioned => "CREATE INDEX".to_owned(),
        // Without CONCURRENTLY, the application's writes wait until the index is built.
        Dialect::Postgres => "CREATE INDEX CONCURRENTLY".to_owned(),
        Dialect::MySql | Dialect::Sqlite => {
            let names: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
            // MySQL allows 64 characters.
            let name = format!("{:.30}_{:.29}_idx", table.name, names.join("_"));
            format!("CREATE INDEX {}", dialect.quoted(&name))
        }
    };
    let key = |column: &&Column| {
        let name = dialect.quoted(&column.name);
        let is_long = column.sql_type.ends_with("text") || column.sql_type.ends_with("blob");
        if dialect == Dialect::MySql && is_long {
            format!("{name}({MYSQL_PREFIX_LENGTH})")
        } else {
            name
        }
    };
    let keys: Vec<_> = columns.iter().map(key).collect();
    format!("{head} ON {} ({});", table.quoted(), keys.join(", "))
}
