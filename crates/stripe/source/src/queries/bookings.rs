//! Finds out whether the query `payments` lists the payments that `on_paid` books. If it does, a paid
//! row that lists none has lost them, as when the application voids it.

use super::clauses::Relation;
use super::statements::{EventKind, Statements};
use crate::database::{Database, Dialect};
use crate::error::Error;

/// Whether `on_paid` inserts each reference into a table that `payments` may read. A view may read
/// any table. A wrong yes costs questions until the file has `state`, and a wrong no may cost
/// a second charge.
pub async fn may_be_listed(database: &Database, statements: &Statements) -> Result<bool, Error> {
    let filled: Vec<_> = statements
        .on(EventKind::Paid)
        .iter()
        .filter(|statement| statement.parameters().any(|name| name == "reference"))
        .filter_map(Relation::filled_by)
        .collect();
    let Some(payments) = statements.payments.as_ref().filter(|_| !filled.is_empty()) else {
        return Ok(false);
    };
    let read = Relation::read_by(payments);
    if filled
        .iter()
        .any(|filled| read.iter().any(|read| read.may_be(filled)))
    {
        return Ok(true);
    }
    let sql = match database.dialect() {
        Dialect::Postgres => {
            "SELECT lower(relname::text) FROM pg_class WHERE relkind IN ('v', 'm')"
        }
        Dialect::MySql => {
            "SELECT lower(table_name) FROM information_schema.tables WHERE table_type = 'VIEW'"
        }
        Dialect::Sqlite => "SELECT lower(name) FROM sqlite_schema WHERE type = 'view'",
    };
    let views = database.values(sql, &[]).await?;
    Ok(read
        .iter()
        .chain(&filled)
        .any(|relation| views.contains(&relation.name)))
}
