//! Binds the statements that run for each invoice to the values of one row, so that the database
//! can show their plans.

use super::statements::{EventKind, Statements};
use super::template::Value;
use crate::config::QueryConfig;
use crate::database::{Database, IdType, Sql};
use crate::error::Error;
use crate::indexes::unless_refused;
use crate::row::Row;

/// The sample is the last of this many rows. In a plan, an id of 1 looks like the 1 of a flag.
const ROWS_READ: usize = 20;
/// Stand in while no row is owed.
const ANY_ID: &str = "1234";
const ANY_UUID: &str = "00000000-0000-0000-0000-000000000000";

/// Returns each statement about one invoice, with its key in the file.
pub async fn statements(
    database: &Database,
    statements: &Statements,
    config: &QueryConfig,
) -> Result<Vec<(String, Sql)>, Error> {
    let some_owed = statements.some_owed(ROWS_READ);
    let rows = unless_refused(database.session().await?.rows(&some_owed).await)?;
    let row = rows
        .into_iter()
        .map(|cells| Row::read(&mut cells.into_iter(), config.amounts))
        .rfind(|row| row.debt.is_ok());
    let (id, customer) = match &row {
        Some(row) => (row.id.as_str(), row.raw.customer.as_str()),
        None if statements.id_type == IdType::Uuid => (ANY_UUID, ANY_UUID),
        None => (ANY_ID, ANY_ID),
    };
    let values = [
        ("id", Value::Text(Some(id))),
        ("customer", Value::Text(Some(customer))),
        ("amount", Value::Integer("1999")),
        ("currency", Value::Text(Some("XTS"))),
        ("reference", Value::Text(Some("pi_sample"))),
    ];
    let mut named = Vec::new();
    named.extend(
        statements
            .owed_by_ids(&[id])
            .map(|sql| ("owed".to_owned(), sql)),
    );
    // Without `lock` in the file, the worker finds the row by the column that `owed` searches.
    let lock_key = config.lock.as_ref().map_or("owed", |_| "lock");
    for (key, query) in [
        ("state", &statements.state),
        ("payments", &statements.payments),
        ("total", &statements.total),
        (lock_key, &statements.find_row),
    ] {
        if let Some(query) = query {
            named.push((key.to_owned(), query.bind(&values)));
        }
    }
    for kind in EventKind::ALL {
        for statement in statements.on(kind) {
            named.push((format!("on_{}", kind.name()), statement.bind(&values)));
        }
    }
    Ok(named)
}
