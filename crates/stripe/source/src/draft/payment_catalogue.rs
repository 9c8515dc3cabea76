//! Reads from the catalogue what the database itself does to a new payment: defaults and triggers.

use std::collections::BTreeMap;

use super::constraints::mentions;
use crate::database::{Database, Dialect};
use crate::error::Error;
use crate::row::take;
use crate::schema::TableSchema;

/// Each query returns: column, "computed" or "serial" or nothing, the default, the sequence.
const POSTGRES_DEFAULTS: &str = r"
    SELECT attname::text,
        CASE WHEN attgenerated <> '' THEN 'computed'
            WHEN attidentity <> '' OR pg_get_expr(adbin, adrelid) LIKE 'nextval(%' THEN 'serial' END,
        pg_get_expr(adbin, adrelid),
        coalesce(pg_get_serial_sequence(attrelid::regclass::text, attname),
            replace(substring(pg_get_expr(adbin, adrelid) FROM 'nextval[(]''(.*)''::regclass'), '''''', ''''))
    FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
    WHERE attrelid = $1::regclass AND attnum > 0 AND NOT attisdropped";
const MYSQL_DEFAULTS: &str = "
    SELECT column_name,
        CASE WHEN extra LIKE '%auto_increment%' THEN 'serial'
            WHEN generation_expression <> '' THEN 'computed' END,
        column_default, NULL
    FROM information_schema.columns WHERE table_schema = database() AND table_name = ?";
const SQLITE_DEFAULTS: &str = "
    SELECT name,
        CASE WHEN hidden > 0 THEN 'computed'
            WHEN pk = 1 AND lower(type) = 'integer'
                AND (SELECT max(pk) FROM pragma_table_info($1)) = 1 THEN 'serial' END,
        dflt_value, NULL
    FROM pragma_table_xinfo($1)";

/// Each query returns a table's triggers: the events, and the SQL that runs. PostgreSQL's rules
/// count as triggers.
const POSTGRES_TRIGGERS: &str = "
    SELECT pg_get_triggerdef(t.oid), prosrc FROM pg_trigger t JOIN pg_proc p ON p.oid = tgfoid
    WHERE tgrelid = $1::regclass AND NOT tgisinternal
    UNION ALL SELECT pg_get_ruledef(oid), pg_get_ruledef(oid) FROM pg_rewrite
    WHERE ev_class = $1::regclass";
const MYSQL_TRIGGERS: &str = "
    SELECT event_manipulation, action_statement FROM information_schema.triggers
    WHERE event_object_schema = database() AND event_object_table = ?";
const SQLITE_TRIGGERS: &str = "
    SELECT sql, sql FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = $1 COLLATE NOCASE";

/// What a column gets if an INSERT leaves it out.
#[derive(Clone, PartialEq, Eq)]
pub enum ColumnDefault {
    /// The next number. PostgreSQL takes it from this sequence.
    Serial(Option<String>),
    /// No INSERT may set the column.
    Computed,
    /// The result of a function, such as the time.
    Function,
    Constant(String),
}

/// Returns the defaults of the columns that have one.
pub async fn defaults(
    database: &Database,
    table: &TableSchema,
) -> Result<BTreeMap<String, ColumnDefault>, Error> {
    let queries = [POSTGRES_DEFAULTS, MYSQL_DEFAULTS, SQLITE_DEFAULTS];
    let mut defaults = BTreeMap::new();
    for [name, kind, sql, sequence] in ask(database, table, queries).await? {
        let is_null = sql.to_lowercase().starts_with("null");
        let default = match &*kind {
            "serial" => ColumnDefault::Serial((!sequence.is_empty()).then_some(sequence)),
            "computed" => ColumnDefault::Computed,
            _ if sql.is_empty() || is_null => continue,
            _ => match sql
                .strip_prefix('\'')
                .and_then(|rest| rest.rsplit_once('\''))
            {
                Some((text, _)) => ColumnDefault::Constant(text.replace("''", "'")),
                None if sql.contains('(') || sql.to_lowercase().starts_with("current_") => {
                    ColumnDefault::Function
                }
                None => ColumnDefault::Constant(sql),
            },
        };
        defaults.insert(name, default);
    }
    Ok(defaults)
}

/// Whether a trigger may book a new row of `table` again. Either it runs when such a row is added
/// or deleted, or it runs when an invoice changes and names `table`. For example, with a trigger
/// that raises the invoice's paid amount, `on_paid` would book 50 as 100.
pub async fn may_book_again(
    database: &Database,
    table: &TableSchema,
    invoices: &TableSchema,
) -> Result<bool, Error> {
    let queries = [POSTGRES_TRIGGERS, MYSQL_TRIGGERS, SQLITE_TRIGGERS];
    let own: Vec<[String; 2]> = ask(database, table, queries).await?;
    let of_invoices: Vec<[String; 2]> = ask(database, invoices, queries).await?;
    let adds_or_deletes =
        |[events, _]: &[String; 2]| mentions(events, "insert") || mentions(events, "delete");
    let names_table = |[_, sql]: &[String; 2]| mentions(sql, &table.name);
    Ok(own.iter().any(adds_or_deletes) || of_invoices.iter().any(names_table))
}

/// Runs the query for the database of `table`: that of PostgreSQL, MySQL or SQLite.
async fn ask<const N: usize>(
    database: &Database,
    table: &TableSchema,
    [postgres, mysql, sqlite]: [&str; 3],
) -> Result<Vec<[String; N]>, Error> {
    let rows = match table.dialect {
        Dialect::Postgres => database.query(postgres, &[&table.quoted()]).await?,
        Dialect::MySql => database.query(mysql, &[&table.name]).await?,
        Dialect::Sqlite => database.query(sqlite, &[&table.name]).await?,
    };
    let rows = rows.into_iter().map(|row| take(&mut row.into_iter()));
    Ok(rows.collect())
}
