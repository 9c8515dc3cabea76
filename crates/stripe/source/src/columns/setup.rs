//! The SQL that prepares a table for the worker: result columns and privileges.

use crate::config::ColumnConfig;
use crate::database::Dialect;
use crate::schema::TableSchema;

/// Returns an ALTER TABLE for each result column that the table lacks.
pub fn missing_columns(config: &ColumnConfig, table: &TableSchema) -> Vec<String> {
    let time = match table.dialect {
        Dialect::Postgres => "timestamptz",
        Dialect::MySql | Dialect::Sqlite => "text",
    };
    let results = &config.results;
    let columns = [
        (Some(&results.reference), "text"),
        (Some(&results.paid_at), time),
        (Some(&results.fence), "bigint"),
        (results.reason.as_ref(), "text"),
        (results.next_attempt.as_ref(), time),
    ];
    columns
        .into_iter()
        .filter_map(|(name, sql_type)| {
            let name = table
                .dialect
                .quoted(name.filter(|name| table.column(name).is_err())?);
            Some(format!(
                "ALTER TABLE {} ADD COLUMN {name} {sql_type};",
                table.quoted()
            ))
        })
        .collect()
}

/// Returns the GRANTs that let `role` read the table and update the results. Empty for SQLite,
/// which has no roles.
pub fn grants(config: &ColumnConfig, table: &TableSchema, role: &str) -> Vec<String> {
    let Some(schema) = &table.schema else {
        return Vec::new();
    };
    let quoted = |name: &str| table.dialect.quoted(name);
    let table = table.quoted();
    let role = quoted(role);
    let written: Vec<_> = config.written_columns().map(|name| quoted(name)).collect();
    vec![
        format!("GRANT USAGE ON SCHEMA {} TO {role};", quoted(schema)),
        format!("GRANT SELECT ON {table} TO {role};"),
        format!(
            "GRANT UPDATE ({}) ON {table} TO {role};",
            written.join(", ")
        ),
    ]
}
