//! Reads foreign keys, enums, CHECK constraints and triggers from the database's catalogue.

use crate::database::{Database, Dialect};
use crate::error::Error;
use crate::schema::{Column, TableSchema};

/// Each query returns the keys of one column: schema, table and column, then those of the target.
const POSTGRES_KEYS: &str = "
    SELECT n.nspname::text, c.relname::text, a.attname::text,
        tn.nspname::text, tc.relname::text, ta.attname::text
    FROM pg_constraint k
    JOIN pg_class c ON c.oid = k.conrelid
    JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = k.conkey[1]
    JOIN pg_class tc ON tc.oid = k.confrelid AND NOT tc.relispartition
    JOIN pg_namespace tn ON tn.oid = tc.relnamespace
    JOIN pg_attribute ta ON ta.attrelid = tc.oid AND ta.attnum = k.confkey[1]
    WHERE k.contype = 'f' AND cardinality(k.conkey) = 1";
const SQLITE_KEYS: &str = "
    SELECT NULL, t.name, k.\"from\", NULL, target.name,
        coalesce(k.\"to\", (SELECT name FROM pragma_table_info(target.name) WHERE pk = 1))
    FROM sqlite_schema t, pragma_foreign_key_list(t.name) k, sqlite_schema target
    WHERE t.type = 'table' AND target.type = 'table' AND target.name = k.\"table\" COLLATE NOCASE
    GROUP BY t.name, k.id HAVING count(*) = 1";
const MYSQL_KEYS: &str = "
    SELECT NULL, table_name, min(column_name),
        NULL, min(referenced_table_name), min(referenced_column_name)
    FROM information_schema.key_column_usage
    WHERE table_schema = database() AND referenced_table_schema = database()
    GROUP BY table_name, constraint_name HAVING count(*) = 1";

const POSTGRES_LABELS: &str = "
    SELECT enumlabel::text FROM pg_enum JOIN pg_attribute ON atttypid = enumtypid
    WHERE attrelid = $1::regclass AND attname = $2 ORDER BY enumsortorder";
const MYSQL_TYPE: &str = "
    SELECT column_type FROM information_schema.columns
    WHERE table_schema = database() AND table_name = ? AND column_name = ?";

/// A foreign key of one column.
pub struct ForeignKey {
    table: (Option<String>, String),
    column: String,
    target: (Option<String>, String),
    pub target_column: String,
}

impl ForeignKey {
    /// Reads all single-column foreign keys of the database from the catalogue.
    pub async fn list(database: &Database) -> Result<Vec<ForeignKey>, Error> {
        let sql = match database.dialect() {
            Dialect::Postgres => POSTGRES_KEYS,
            Dialect::Sqlite => SQLITE_KEYS,
            Dialect::MySql => MYSQL_KEYS,
        };
        let rows = database.query(sql, &[]).await?;
        Ok(rows
            .into_iter()
            .filter_map(|row| {
                let [schema, table, column, target_schema, target, target_column] =
                    row.try_into().ok()?;
                Some(ForeignKey {
                    table: (schema, table?),
                    column: column?,
                    target: (target_schema, target?),
                    target_column: target_column?,
                })
            })
            .collect())
    }

    /// Whether this is the foreign key of `column` in `table`.
    pub fn starts_at(&self, table: &TableSchema, column: &Column) -> bool {
        self.table.0 == table.schema && self.table.1 == table.name && self.column == column.name
    }

    /// Whether the key refers to `table`.
    pub fn ends_at(&self, table: &TableSchema) -> bool {
        self.target.0 == table.schema && self.target.1 == table.name
    }
}

/// The labels of an enum, or the strings in `CHECK (column IN (...))`. Empty if there is neither.
pub async fn allowed_values(
    database: &Database,
    table: &TableSchema,
    column: &Column,
) -> Result<Vec<String>, Error> {
    let quoted = table.quoted();
    let is_enum = column.sql_type == "enum";
    let definitions = match table.dialect {
        Dialect::Postgres if is_enum => {
            return database
                .values(POSTGRES_LABELS, &[&quoted, &column.name])
                .await;
        }
        Dialect::MySql if is_enum => {
            let types = database
                .values(MYSQL_TYPE, &[&table.name, &column.name])
                .await?;
            return Ok(literals(&types.concat().replace(r"\\", r"\")));
        }
        Dialect::Postgres => {
            let sql =
                "SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = $1::regclass";
            database.values(sql, &[&quoted]).await?
        }
        Dialect::Sqlite => {
            let sql = "SELECT sql FROM sqlite_schema WHERE name = $1";
            database.values(sql, &[&table.name]).await?
        }
        // A role with privileges on single columns may not see the definition.
        Dialect::MySql => match database
            .values(&format!("SHOW CREATE TABLE {quoted}"), &[])
            .await
        {
            Err(Error::Refused(_)) => Vec::new(),
            shown => shown?,
        },
    };
    let is_list = |check: &&str| {
        let mut named = table
            .columns
            .iter()
            .filter(|column| mentions(check, &column.name));
        named.next().is_some_and(|first| first.name == column.name)
            && named.next().is_none()
            && (mentions(check, "in") || mentions(check, "any"))
            && !mentions(check, "not")
    };
    let list = definitions.iter().flat_map(|sql| checks(sql)).find(is_list);
    Ok(list.map(literals).unwrap_or_default())
}

/// Whether `table` has a trigger that the role can see.
pub async fn has_triggers(database: &Database, table: &TableSchema) -> Result<bool, Error> {
    let sql = match table.dialect {
        Dialect::Postgres => {
            "SELECT '' FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid WHERE relname::text = $1 AND NOT tgisinternal"
        }
        Dialect::MySql => {
            "SELECT '' FROM information_schema.triggers WHERE event_object_schema = database() AND event_object_table = ?"
        }
        Dialect::Sqlite => {
            "SELECT '' FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = $1 COLLATE NOCASE"
        }
    };
    Ok(!database.values(sql, &[&table.name]).await?.is_empty())
}

/// Splits `sql` into the text outside its subqueries and the text inside them. Both are in lower
/// case, and without string literals.
pub fn split_subqueries(sql: &str) -> [String; 2] {
    let code = without_literals(sql);
    let mut parts = [String::new(), String::new()];
    let mut depth = 0;
    for (at, c) in code.char_indices() {
        match c {
            '(' if depth > 0 || code[at + 1..].trim_start().starts_with("select") => depth += 1,
            ')' if depth > 0 => depth -= 1,
            _ => {}
        }
        parts[usize::from(depth > 0)].push(c);
    }
    parts
}

/// The parenthesis after each CHECK in `sql`.
fn checks(sql: &str) -> Vec<&str> {
    let lower = sql.to_ascii_lowercase();
    lower
        .match_indices("check")
        .filter_map(|(start, word)| {
            let rest = sql[start + word.len()..].trim_start().strip_prefix('(')?;
            let mut depth = 1;
            let mut in_literal = false;
            let end = rest.find(|c| {
                match c {
                    '\'' => in_literal = !in_literal,
                    '(' if !in_literal => depth += 1,
                    ')' if !in_literal => depth -= 1,
                    _ => {}
                }
                depth == 0
            })?;
            Some(&rest[..end])
        })
        .collect()
}

/// The values of the string literals in `sql`.
fn literals(sql: &str) -> Vec<String> {
    let pieces: Vec<_> = sql.split('\'').collect();
    let mut values: Vec<String> = Vec::new();
    let (pairs, _) = pieces.as_chunks();
    for &[outside, inside] in pairs {
        match values.last_mut() {
            // Nothing stands between the two quotes of an escaped one.
            Some(value) if outside.is_empty() => value.extend(["'", inside]),
            Some(_) | None => values.push(inside.to_owned()),
        }
    }
    values
}

/// Returns `sql` in lower case, with a space in place of each string literal.
fn without_literals(sql: &str) -> String {
    let code: Vec<_> = sql.split('\'').step_by(2).collect();
    code.join(" ").to_lowercase()
}

/// Whether `sql` has `name` as a whole word outside its string literals.
pub fn mentions(sql: &str, name: &str) -> bool {
    let code = without_literals(sql);
    let name = name.to_lowercase();
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    code.match_indices(&name).any(|(start, _)| {
        !code[..start].ends_with(is_word) && !code[start + name.len()..].starts_with(is_word)
    })
}
