//! Reads the plans of MySQL and MariaDB.

use super::comparison::{Term, comparisons, has_parameter};
use super::read::{Access, MANY_ROWS, TableRead, json_plan, nodes, texts};
use crate::database::{Session, Sql};
use crate::error::Error;

/// The format that MariaDB shares. It and older versions of MySQL have no other, and refuse this.
const FIRST_FORMAT: &str = "SET explain_json_format_version = 1";
const TABLES: &str =
    "SELECT table_name FROM information_schema.tables WHERE table_schema = database()";
/// A node with one of these keys is the target of an INSERT, or the result of a subquery.
const NO_READ: [&str; 3] = ["insert", "materialized", "materialized_from_subquery"];

/// Returns the statement's reads that may visit many rows.
pub async fn table_reads(session: &mut Session<'_>, sql: &Sql) -> Result<Vec<TableRead>, Error> {
    match session.script(FIRST_FORMAT).await {
        Ok(()) | Err(Error::Refused(_)) => {}
        Err(error) => return Err(error),
    }
    let plan = json_plan(session, "EXPLAIN FORMAT=JSON", sql).await?;
    let nodes = nodes(&plan);
    let tables = session.rows(&Sql::plain(TABLES)).await?;
    let tables: Vec<_> = tables.into_iter().flatten().flatten().collect();
    let conditions = texts(&nodes, &["attached_condition"]);
    let has_read_a_row = texts(&nodes, &["access_type"]).contains(&"const");
    let mut reads = Vec::new();
    for &node in &nodes {
        let [alias, access_type] = texts(&[node], &["table_name", "access_type"])[..] else {
            continue;
        };
        if alias.starts_with('<') || NO_READ.iter().any(|key| !node[*key].is_null()) {
            continue;
        }
        let rows = node["rows"]
            .as_f64()
            .or(node["rows_examined_per_scan"].as_f64())
            .unwrap_or_default();
        let own_condition = node["attached_condition"].as_str();
        let access = match access_type {
            // With a LIMIT, the estimate assumes that the first rows meet the condition.
            "index" if own_condition.is_none() && rows < f64::from(MANY_ROWS) => continue,
            "ALL" | "index" if node["possible_keys"].is_null() => Access::Scan,
            _ if rows < f64::from(MANY_ROWS) => continue,
            _ => Access::Search,
        };
        let mut filtered = comparisons(&conditions, alias, &sql.parameters);
        // The planner reads a row with a known key itself, and prints its columns as constants.
        let may_be_joined = has_read_a_row
            && access == Access::Scan
            && own_condition.is_some_and(|own| !has_parameter(own, &sql.parameters))
            && filtered.iter().all(|found| found.with == Term::Constant);
        if may_be_joined {
            for comparison in &mut filtered {
                comparison.with = Term::Computed;
            }
        }
        reads.push(TableRead {
            schema: None,
            table: table_of(alias, &sql.text, &tables).to_owned(),
            is_partitioned: false,
            estimated_rows: rows,
            access,
            searched: Vec::new(),
            filtered,
        });
    }
    Ok(reads)
}

/// Returns the table whose name stands before `alias` in the statement, or else `alias`. A plan
/// has only the alias.
fn table_of<'a>(alias: &'a str, statement: &str, tables: &'a [String]) -> &'a str {
    let statement = statement.replace('`', "");
    let words: Vec<_> = statement
        .split_whitespace()
        .filter(|word| !word.eq_ignore_ascii_case("as"))
        .collect();
    words
        .windows(2)
        .filter(|pair| pair[1].split([',', ')']).next() == Some(alias))
        .filter_map(|pair| pair[0].rsplit(['.', ',', '(']).next())
        .find_map(|name| tables.iter().find(|table| *table == name))
        .map_or(alias, String::as_str)
}
