//! Runs a query about one invoice for many ids at once in PostgreSQL, as a lateral join with an
//! array of the ids. The server then plans the query once. To plan it for each id takes many times
//! as long as to run it.

use super::template::Template;
use crate::database::{Cells, Dialect, Session, Sql};
use crate::error::Error;

/// For fewer ids, the join does not pay for the round trips that prepare it.
pub const IDS_MIN: usize = 10;
/// To plan a simple query takes about as long as to run a plan of this cost.
const PLANNING_COST: f64 = 100.0;
/// A costlier join gets only [`COSTLY_IDS_MAX`] ids at a time, so that it does not time out. By
/// default, PostgreSQL also begins to compile a plan to machine code at this cost.
const COST_MAX: f64 = 100_000.0;
const COSTLY_IDS_MAX: usize = 50;

/// Returns the rows of `query` for each id, in the order of the ids. `None` among them is NULL.
///
/// Returns `None` if the caller must run the query itself: the database is not PostgreSQL, there
/// are few ids, the join would be slower, or the server refuses it. For example, it refuses
/// `max(:id)`, and has no index for `LIKE :id || '%'` unless it knows the id.
pub async fn rows_by_id(
    session: &mut Session<'_>,
    query: &Template,
    ids: &[Option<&str>],
) -> Result<Option<Vec<Vec<Cells>>>, Error> {
    if session.dialect() != Dialect::Postgres || ids.len() < IDS_MIN {
        return Ok(None);
    }
    // A refusal would abort the caller's transaction, and so end its snapshot.
    let has_savepoint = session.is_in_transaction();
    if has_savepoint {
        session.script("SAVEPOINT billingd_join").await?;
    }
    match run(session, query, ids).await {
        Err(Error::Refused(_) | Error::Denied(_)) => {
            if has_savepoint {
                session.script("ROLLBACK TO billingd_join").await?;
            }
            Ok(None)
        }
        rows => rows,
    }
}

async fn run(
    session: &mut Session<'_>,
    query: &Template,
    ids: &[Option<&str>],
) -> Result<Option<Vec<Vec<Cells>>>, Error> {
    let single = query.bind_id(ids.iter().copied().flatten().next());
    // Asked each time, because a migration may change a type while the worker runs.
    let types = session.parameter_types(&single).await?;
    let cost = session.cost(&join(query, &types, ids)).await?;
    let cost_per_id = cost / ids.len() as f64;
    if cost_per_id > PLANNING_COST && cost_per_id > PLANNING_COST + session.cost(&single).await? {
        return Ok(None);
    }
    let at_once = if cost > COST_MAX {
        COSTLY_IDS_MAX
    } else {
        ids.len()
    };
    let mut all = Vec::new();
    for ids in ids.chunks(at_once) {
        let rows = session.rows(&join(query, &types, ids)).await?;
        all.extend(by_position(rows, ids.len())?);
    }
    Ok(Some(all))
}

/// Returns the join. Each of its rows is the position of an id, from 1, and a row of `query`.
///
/// Each `:id` gets an array of its own, of the type that the server has inferred for it. So the
/// server reads an id as it reads the parameter, and chooses the same operators.
fn join(query: &Template, types: &[String], ids: &[Option<&str>]) -> Sql {
    let alias = query.unused_prefix();
    let mut sql = Sql::default();
    let mut arrays = Vec::new();
    let mut columns = Vec::new();
    for (nth, sql_type) in types.iter().enumerate() {
        let placeholder = sql.bind_array(ids.iter().copied());
        arrays.push(format!("{placeholder}::{sql_type}[]"));
        columns.push(format!("{alias}id{nth}"));
    }
    // As after a parameter, a dot or a subscript may follow the parentheses.
    let subquery = query.with_expressions(|nth| format!("({alias}.{alias}id{nth})"));
    sql.text = format!(
        "SELECT {alias}position::text, {alias}rows.*
        FROM unnest({}) WITH ORDINALITY AS {alias} ({}, {alias}position),
        LATERAL ({subquery}) AS {alias}rows",
        arrays.join(", "),
        columns.join(", ")
    );
    sql
}

/// Sorts rows into `count` lists by their first cell, which is a position from 1, and removes it.
pub fn by_position(rows: Vec<Cells>, count: usize) -> Result<Vec<Vec<Cells>>, Error> {
    let mut lists = vec![Vec::new(); count];
    for row in rows {
        let mut cells = row.into_iter();
        let position = cells.next().flatten();
        let index = position.and_then(|text| text.parse::<usize>().ok()?.checked_sub(1));
        let list = index
            .and_then(|index| lists.get_mut(index))
            .ok_or_else(|| Error::Refused("a row belongs to no id".to_owned()))?;
        list.push(cells.collect());
    }
    Ok(lists)
}
