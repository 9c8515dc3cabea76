//! Reads tables and columns from the database's catalogue.

use crate::database::{Database, Dialect};
use crate::error::{Error, setup_error};

/// Each query returns: schema, table, column, type, "1" if unique, "1" if the table needs no schema
/// before its name, "1" if the role may read the column, "1" if an INSERT must set it, "1" if it
/// allows NULL. The parameter is a table's name, or empty for all.
const POSTGRES_COLUMNS: &str = "
    SELECT n.nspname::text, c.relname::text, a.attname::text,
        CASE t.typtype WHEN 'd' THEN format_type(t.typbasetype, t.typtypmod) WHEN 'e' THEN 'enum'
            ELSE format_type(a.atttypid, a.atttypmod) END,
        EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisunique AND i.indisvalid
            AND i.indnkeyatts = 1 AND i.indkey[0] = a.attnum AND i.indpred IS NULL)::int::text,
        pg_table_is_visible(c.oid)::int::text,
        has_column_privilege(c.oid, a.attnum, 'SELECT')::int::text,
        (a.attnotnull AND NOT a.atthasdef AND a.attidentity = '')::int::text,
        (NOT a.attnotnull)::int::text
    FROM pg_class c
    JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
    JOIN pg_type t ON t.oid = a.atttypid
    WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND $1 IN ('', c.relname::text)
        AND n.nspname !~ '^(pg_|information_schema$)'
    ORDER BY 1, 2, a.attnum";
const SQLITE_COLUMNS: &str = "
    SELECT NULL, t.name, c.name, lower(c.type),
        (c.pk = 1 AND (SELECT max(pk) FROM pragma_table_info(t.name)) = 1)
            OR EXISTS (SELECT 1 FROM pragma_index_list(t.name) i WHERE i.\"unique\" AND NOT i.partial
                AND (SELECT group_concat(cid) FROM pragma_index_info(i.name)) = c.cid || ''),
        1, 1, (c.\"notnull\" OR c.pk > 0) AND c.dflt_value IS NULL AND c.hidden = 0
            AND NOT (c.pk = 1 AND lower(c.type) = 'integer'),
        NOT c.\"notnull\"
    FROM sqlite_schema t, pragma_table_xinfo(t.name) c
    WHERE t.type = 'table' AND t.rootpage > 0 AND $1 IN ('', t.name)
    ORDER BY 2, c.cid";
const MYSQL_COLUMNS: &str = "
    SELECT NULL, c.table_name, c.column_name,
        CASE WHEN c.data_type IN ('enum', 'set') THEN c.data_type ELSE lower(c.column_type) END,
        u.column_name IS NOT NULL, 1, c.privileges LIKE '%select%',
        c.is_nullable = 'NO' AND c.column_default IS NULL AND c.extra = '', c.is_nullable = 'YES'
    FROM information_schema.columns c
    LEFT JOIN (SELECT DISTINCT CAST(table_name AS binary) AS table_name, min(column_name) AS column_name
        FROM information_schema.statistics WHERE table_schema = database() AND non_unique = 0
        GROUP BY CAST(table_name AS binary), index_name HAVING count(*) = 1) u
        ON u.table_name = CAST(c.table_name AS binary) AND u.column_name = c.column_name
    WHERE c.table_schema = database()
        AND CAST(? AS binary) IN ('', CAST(c.table_name AS binary))
        AND CAST(c.table_name AS binary) IN (SELECT CAST(table_name AS binary)
            FROM information_schema.tables WHERE table_schema = database() AND table_type <> 'VIEW')
    ORDER BY CAST(c.table_name AS binary), c.ordinal_position";

/// The type that [`TableSchema::list_by_values`] gives to text such as `110.00`.
pub const DECIMAL_STRING: &str = "decimal string";

/// A table and its columns.
pub struct TableSchema {
    pub dialect: Dialect,
    pub schema: Option<String>,
    pub name: String,
    pub on_search_path: bool,
    pub columns: Vec<Column>,
}

pub struct Column {
    pub name: String,
    /// In lower case, such as `numeric(12,2)`.
    pub sql_type: String,
    /// A unique index covers this column alone.
    pub unique: bool,
    /// The role has the SELECT privilege on it.
    pub readable: bool,
    /// It allows no NULL and has no default.
    pub required: bool,
    pub nullable: bool,
}

impl TableSchema {
    /// The tables with this name in all schemas. An empty name matches every table.
    pub async fn list(database: &Database, name: &str) -> Result<Vec<TableSchema>, Error> {
        let dialect = database.dialect();
        let sql = match dialect {
            Dialect::Postgres => POSTGRES_COLUMNS,
            Dialect::MySql => MYSQL_COLUMNS,
            Dialect::Sqlite => SQLITE_COLUMNS,
        };
        let rows = database.query(sql, &[name]).await?;
        let text = |cell: &Option<String>| cell.clone().unwrap_or_default();
        Ok(rows
            .chunk_by(|a, b| a[..2] == b[..2])
            .map(|rows| {
                let columns = rows.iter().map(|row| Column {
                    name: text(&row[2]),
                    sql_type: text(&row[3]),
                    unique: text(&row[4]) == "1",
                    readable: text(&row[6]) == "1",
                    required: text(&row[7]) == "1",
                    nullable: text(&row[8]) == "1",
                });
                TableSchema {
                    dialect,
                    schema: rows[0][0].clone(),
                    name: text(&rows[0][1]),
                    on_search_path: text(&rows[0][5]) == "1",
                    columns: columns.collect(),
                }
            })
            .collect())
    }

    /// Returns the table with these names, which are in lower case. `None`: it is a view, or lies
    /// in another database of MySQL or SQLite.
    pub async fn find(
        database: &Database,
        schema: Option<&str>,
        name: &str,
    ) -> Result<Option<TableSchema>, Error> {
        let default_schema = match database.dialect() {
            Dialect::Postgres => String::new(),
            Dialect::MySql => database.values("SELECT database()", &[]).await?.concat(),
            Dialect::Sqlite => "main".to_owned(),
        };
        let is_named = |table: &TableSchema| {
            let own_schema = table.schema.as_ref().unwrap_or(&default_schema);
            table.name.to_lowercase() == name
                && schema.map_or(table.on_search_path, |schema| {
                    own_schema.to_lowercase() == schema
                })
        };
        // The list of all tables is slower, and most names are in lower case.
        for filter in [name, ""] {
            if let Some(table) = TableSchema::list(database, filter)
                .await?
                .into_iter()
                .find(is_named)
            {
                return Ok(Some(table));
            }
        }
        Ok(None)
    }

    /// Returns all tables. In SQLite it also reads the values: a text column that has only decimal
    /// numbers counts as a number.
    pub async fn list_by_values(database: &Database) -> Result<Vec<TableSchema>, Error> {
        let mut tables = TableSchema::list(database, "").await?;
        for table in tables
            .iter_mut()
            .filter(|table| table.dialect == Dialect::Sqlite)
        {
            let exists = format!("EXISTS (SELECT 1 FROM {} WHERE", table.quoted());
            for column in table
                .columns
                .iter_mut()
                .filter(|column| column.is_text() && !column.unique)
            {
                let name = Dialect::Sqlite.quoted(&column.name);
                let sql = format!(
                    "SELECT '' WHERE NOT {exists} {name} GLOB '*[^-0-9.]*' OR {name} GLOB '*.*.*')
                    AND {exists} {name} GLOB '*.*')"
                );
                if !database.values(&sql, &[]).await?.is_empty() {
                    column.sql_type = DECIMAL_STRING.to_owned();
                }
            }
        }
        Ok(tables)
    }

    /// Returns the quoted name with its schema, for statements.
    pub fn quoted(&self) -> String {
        self.dialect.table(self.schema.as_deref(), &self.name)
    }

    /// Returns `SCHEMA.NAME` or `NAME` without quotes, as `--table` takes it.
    pub fn full_name(&self) -> String {
        match &self.schema {
            Some(schema) => format!("{schema}.{}", self.name),
            None => self.name.clone(),
        }
    }

    /// Returns the column with this name. The error lists the table's columns.
    pub fn column(&self, name: &str) -> Result<&Column, Error> {
        let found = self.columns.iter().find(|column| column.name == name);
        found.ok_or_else(|| {
            let names: Vec<_> = self.columns.iter().map(|column| &column.name).collect();
            setup_error!("{:?} has no column {name:?}, only {names:?}", self.name)
        })
    }
}

impl Column {
    pub fn is_integer(&self) -> bool {
        self.type_has("int") && !self.type_has("interval point")
    }

    /// Whether the column holds numbers. True also for an SQLite column without a type.
    pub fn is_number(&self) -> bool {
        let is_number = self.is_integer() || self.type_has("num dec real double float money");
        (is_number && !self.is_boolean()) || self.sql_type.is_empty()
    }

    pub fn is_boolean(&self) -> bool {
        self.type_has("bool tinyint(1) bit(1)")
    }

    pub fn is_time(&self) -> bool {
        self.type_has("date time")
    }

    pub fn is_text(&self) -> bool {
        self.type_has("char text")
    }

    pub fn is_binary(&self) -> bool {
        self.sql_type.starts_with("binary") || self.type_has("blob bytea varbinary(16)")
    }

    fn type_has(&self, words: &str) -> bool {
        words.split(' ').any(|word| self.sql_type.contains(word))
    }
}
