//! A plan's read of one table, in terms that fit all databases.

use serde_json::Value;

use super::comparison::Comparison;
use crate::database::{Session, Sql};
use crate::error::Error;

/// To read fewer rows than this takes about as long as a round trip to the database.
pub const MANY_ROWS: u32 = 1_000;

/// How a plan finds the rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It visits all rows, because no index fits.
    Scan,
    /// An index fits some condition. That may be one which most rows meet, such as a status.
    Search,
}

/// A read that may visit many rows.
#[derive(Debug)]
pub struct TableRead {
    /// `None` in MySQL and SQLite.
    pub schema: Option<String>,
    pub table: String,
    pub is_partitioned: bool,
    /// The table has about this many rows or more. 0 if the database has no estimate.
    pub estimated_rows: f64,
    pub access: Access,
    /// The comparisons that the plan passes to an index.
    pub searched: Vec<Comparison>,
    /// The comparisons that it makes for each row that it visits.
    pub filtered: Vec<Comparison>,
}

/// Returns the plan of a statement. `explain` is the command that prints it as JSON.
pub async fn json_plan(
    session: &mut Session<'_>,
    explain: &str,
    sql: &Sql,
) -> Result<Value, Error> {
    let explain = Sql {
        text: format!("{explain} {}", sql.text),
        parameters: sql.parameters.clone(),
    };
    let rows = session.rows(&explain).await?;
    let text: String = rows.into_iter().flatten().flatten().collect();
    serde_json::from_str(&text)
        .map_err(|error| Error::Refused(format!("its plan is not JSON: {error}")))
}

/// Returns all objects in a plan, at any depth.
pub fn nodes(plan: &Value) -> Vec<&Value> {
    match plan {
        Value::Array(items) => items.iter().flat_map(nodes).collect(),
        Value::Object(fields) => std::iter::once(plan)
            .chain(fields.values().flat_map(nodes))
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns the strings that these nodes have under any of the keys.
pub fn texts<'a>(nodes: &[&'a Value], keys: &[&str]) -> Vec<&'a str> {
    nodes
        .iter()
        .flat_map(|&node| keys.iter().filter_map(move |key| node[*key].as_str()))
        .collect()
}
