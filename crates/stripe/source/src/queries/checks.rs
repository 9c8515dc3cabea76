//! Finds out before a charge whether the database would refuse the result, hide rows, or keep half
//! of a transaction. Changes nothing.

use std::collections::BTreeSet;

use billing_types::FencingToken;

use super::own_tables::{Event, OwnTables, StoredResult};
use super::statements::{EventKind, Statements};
use super::write::{LOCK_CLAUSE, values};
use crate::database::{Database, Dialect, Sql};
use crate::error::{Error, setup_error};
use crate::row::{RowState, Unit, take};

const SCHEMAS: &str =
    "SELECT schema_name, schema_name = database() FROM information_schema.schemata";
/// The tables of one schema that keep a change after a rollback.
const WITHOUT_TRANSACTIONS: &str = "
    SELECT lower(t.table_name), t.engine
    FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine
    WHERE t.table_schema = ? AND coalesce(e.transactions, 'NO') <> 'YES'";
/// Each view and each table with a trigger, and the SQL behind it, as far as the role may see it.
const DEFINITIONS: &str = "
    SELECT lower(table_name), lower(view_definition) FROM information_schema.views
    WHERE table_schema = database()
    UNION ALL SELECT lower(event_object_table), lower(action_statement)
    FROM information_schema.triggers WHERE event_object_schema = database()";

/// Statements with their names for messages.
pub type NamedStatements = Vec<(String, Sql)>;

/// Returns the user's queries `owed`, `state`, `payments` and `total`, for [`validate`].
pub fn reads(statements: &Statements) -> NamedStatements {
    let mut named = vec![("owed".to_owned(), statements.all_owed(true))];
    for (name, query) in [
        ("state", &statements.state),
        ("payments", &statements.payments),
        ("total", &statements.total),
    ] {
        named.extend(
            query
                .iter()
                .map(|query| (name.to_owned(), query.bind_id(None))),
        );
    }
    named
}

/// Returns the user's statements that write or lock, for [`validate`]. All parameters are NULL.
pub fn writes(statements: &Statements, unit: Unit) -> NamedStatements {
    let lock = statements.lock(None, LOCK_CLAUSE);
    let name = "the statement that locks an invoice's row (`lock` in billing.toml)";
    let mut named: NamedStatements = lock.map(|sql| (name.to_owned(), sql)).into_iter().collect();
    for kind in EventKind::ALL {
        for statement in statements.on(kind) {
            let mut sql = statement.bind(&values("", &any_event(), unit, None, None));
            // NULL fits every type.
            sql.parameters.fill(None);
            named.push((format!("on_{}", kind.name()), sql));
        }
    }
    named
}

/// Returns one of each statement that the worker runs on billingd's own tables.
pub fn own_writes(tables: &OwnTables) -> NamedStatements {
    let result = StoredResult {
        fence: FencingToken(0),
        source: None,
        state: RowState::Paid,
        reference: None,
        reason: None,
        booked: false,
        closed: false,
    };
    let [insert, raise] = tables.raise_fence("", result.fence);
    let statements = [
        insert,
        raise,
        tables.store("", &result, None, None),
        tables.select_events(""),
        tables.insert_event("", &any_event()),
    ];
    let name = "billingd's tables need SELECT, INSERT and UPDATE";
    statements.map(|sql| (name.to_owned(), sql)).into()
}

fn any_event() -> Event {
    Event {
        kind: EventKind::Paid,
        reference: String::new(),
        applied: false,
        customer: String::new(),
        amount: String::new(),
        currency: String::new(),
    }
}

/// Checks the names, types and privileges of the statements. Unless the user has
/// `accepted_row_security`, refuses a statement to which a policy applies: a hidden payment would
/// be charged again.
pub async fn validate(
    database: &Database,
    statements: &[(String, Sql)],
    accepted_row_security: bool,
) -> Result<(), Error> {
    let mut session = database.session().await?;
    let is_postgres = database.dialect() == Dialect::Postgres;
    if is_postgres {
        session.begin().await?;
    }
    let validation = async {
        for (name, sql) in statements {
            session
                .validate(sql)
                .await
                .map_err(|error| error.of(name))?;
        }
        if !is_postgres || accepted_row_security {
            return Ok(());
        }
        // With this setting, PostgreSQL refuses a statement instead of applying a policy to it.
        session.script("SET LOCAL row_security = off").await?;
        for (name, sql) in statements {
            session.validate(sql).await.map_err(|error| match error {
                Error::Denied(why) => setup_error!(
                    "{name}: {why}. If the policies let this role see and write all that the statements need, add row_security = true"
                ),
                other => other,
            })?;
        }
        Ok(())
    };
    let validated = validation.await;
    if is_postgres {
        session.end(validated).await
    } else {
        validated
    }
}

/// Refuses a table of MySQL without transactions if a statement that writes or locks names it,
/// directly or through a view or trigger.
pub async fn refuse_tables_without_transactions(
    database: &Database,
    statements: &Statements,
    tables: &OwnTables,
) -> Result<(), Error> {
    if database.dialect() != Dialect::MySql {
        return Ok(());
    }
    let writes = EventKind::ALL.iter().flat_map(|kind| statements.on(*kind));
    let locks = statements.lock(None, LOCK_CLAUSE).is_some();
    let mut words: BTreeSet<_> = writes
        .chain(statements.find_row.iter().filter(|_| locks))
        .flat_map(|template| template.words.clone())
        .collect();
    words.extend(tables.quoted().into_iter().flat_map(names_in));
    let mut definitions: Vec<[String; 2]> = database
        .query(DEFINITIONS, &[])
        .await?
        .into_iter()
        .map(|row| take(&mut row.into_iter()))
        .collect();
    while let Some(at) = definitions
        .iter()
        .position(|[name, _]| words.contains(name))
    {
        words.extend(names_in(&definitions.swap_remove(at)[1]));
    }
    for cells in database.query(SCHEMAS, &[]).await? {
        let [schema, is_current] = take(&mut cells.into_iter());
        if is_current != "1" && !words.contains(&schema.to_lowercase()) {
            continue;
        }
        for cells in database.query(WITHOUT_TRANSACTIONS, &[&schema]).await? {
            let [table, engine] = take(&mut cells.into_iter());
            if words.contains(&table) {
                return Err(setup_error!(
                    "the table {table} uses {engine}, which has no transactions, so a payment could be booked twice: ALTER TABLE ... ENGINE=InnoDB"
                ));
            }
        }
    }
    Ok(())
}

/// All that may be a name in a text of MySQL, in lower case.
fn names_in(sql: &str) -> Vec<String> {
    sql.split(|c: char| !c.is_alphanumeric() && c != '_')
        .chain(sql.split('`'))
        .map(str::to_lowercase)
        .collect()
}
