//! Reads PostgreSQL's plans.

use serde_json::Value;

use super::comparison::comparisons;
use super::read::{Access, TableRead, json_plan, nodes, texts};
use crate::database::{Session, Sql};
use crate::error::Error;

/// With these settings, the planner scans a table only if no index fits.
const PREFER_INDEXES: &str = "SET LOCAL enable_seqscan = off; SET LOCAL enable_hashjoin = off;
    SET LOCAL enable_mergejoin = off; SET LOCAL jit = off";
/// For a schema and a table: the schema and name of the table whose partition it is, or else its
/// own, whether it is a partition, and its estimated rows.
const ROOT_TABLE: &str = "
    SELECT root_schema.nspname::text, root.relname::text, c.relispartition::text, c.reltuples::text
    FROM pg_class c
    JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_class root ON root.oid = coalesce(pg_partition_root(c.oid)::oid, c.oid)
    JOIN pg_namespace root_schema ON root_schema.oid = root.relnamespace
    WHERE n.nspname = $1 AND c.relname = $2";

/// Returns the estimated cost of a query.
pub async fn cost(session: &mut Session<'_>, sql: &Sql) -> Result<f64, Error> {
    let plan = json_plan(session, "EXPLAIN (FORMAT JSON)", sql).await?;
    plan[0]["Plan"]["Total Cost"]
        .as_f64()
        .ok_or_else(|| Error::Refused("its plan has no cost".to_owned()))
}

/// Returns the statement's reads of tables. Changes settings until the transaction ends.
pub async fn table_reads(session: &mut Session<'_>, sql: &Sql) -> Result<Vec<TableRead>, Error> {
    session.script(PREFER_INDEXES).await?;
    let plan = json_plan(session, "EXPLAIN (VERBOSE, FORMAT JSON)", sql).await?;
    let nodes = nodes(&plan);
    let joins = texts(&nodes, &["Join Filter", "Hash Cond", "Merge Cond"]);
    let mut reads = Vec::new();
    for &node in &nodes {
        let [schema, table, alias] = texts(&[node], &["Schema", "Relation Name", "Alias"])[..]
        else {
            continue;
        };
        let index_conditions = texts(&[node], &["Index Cond", "Recheck Cond"]);
        let searched = comparisons(&index_conditions, alias, &sql.parameters);
        let access = match node["Node Type"].as_str() {
            _ if !searched.is_empty() => Access::Search,
            Some("Seq Scan") => Access::Scan,
            Some("Index Scan" | "Index Only Scan" | "Bitmap Heap Scan")
                if index_conditions.is_empty() && !stops_early(node, &nodes) =>
            {
                Access::Scan
            }
            Some(_) | None => continue,
        };
        let root = Sql {
            text: ROOT_TABLE.to_owned(),
            parameters: vec![Some(schema.to_owned()), Some(table.to_owned())],
        };
        let root = session.rows(&root).await?.concat();
        let [schema, Some(table), Some(is_partition), Some(rows)] = &root[..] else {
            continue;
        };
        let filters = [texts(&[node], &["Filter"]), joins.clone()].concat();
        reads.push(TableRead {
            schema: schema.clone(),
            table: table.clone(),
            is_partitioned: is_partition == "true",
            estimated_rows: rows.parse().unwrap_or_default(),
            access,
            searched,
            filtered: comparisons(&filters, alias, &sql.parameters),
        });
    }
    Ok(reads)
}

/// Whether the plan takes only the first rows of an index, as for `ORDER BY day DESC LIMIT 1`.
fn stops_early(scan: &Value, nodes: &[&Value]) -> bool {
    scan["Filter"].is_null()
        && nodes
            .iter()
            .any(|node| node["Node Type"] == "Limit" && node["Plans"][0] == *scan)
}
