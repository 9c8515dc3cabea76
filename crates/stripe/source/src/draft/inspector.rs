//! Reads the values of the invoice table and its links to other tables, and writes names and values
//! as readable SQL.

use std::collections::{BTreeMap, BTreeSet};

use billing_types::money::grouped;
use parking_lot::Mutex;

use super::constraints::{ForeignKey, allowed_values, mentions, split_subqueries};
use super::hints::{PayerName, stem};
use super::question::{Offer, SHOWN_VALUES_MAX, shown};
use crate::database::{Cells, Database, Dialect, Sql};
use crate::error::Error;
use crate::schema::{Column, DECIMAL_STRING, TableSchema};
use crate::signs::{folded, is_among, is_key, words};

/// Rows or distinct values that are read to understand a column.
pub const SAMPLE_MAX: usize = 100;
/// The newest rows of a table that a scan reads, and the characters of each value.
pub const ROWS_MAX: usize = 1_000_000;
pub const CELL_CHARS_MAX: usize = 128;
/// The newest rows of a table, whose values are shown and are compared with keys.
const SAMPLE_ROWS: usize = 200;

/// Queries the invoice table and the tables around it for a draft.
pub struct TableInspector<'a> {
    pub database: &'a Database,
    pub tables: &'a [TableSchema],
    /// The table of invoices.
    pub table: &'a TableSchema,
    /// The newest invoices.
    pub sample: Vec<Cells>,
    /// SQL: the conditions among whose rows the id is unique, such as `type = 10`. Empty if it is
    /// unique in the whole table.
    pub id_scope: Vec<String>,
    keys: Vec<ForeignKey>,
    /// Names that are known to need no quotes, or to need them.
    is_plain: BTreeMap<&'a str, bool>,
    /// The tables that were not read in full.
    skipped: Mutex<BTreeSet<String>>,
}

/// The row of another table to which a column of the invoice refers.
#[derive(Clone, Copy)]
pub struct Link<'a> {
    pub from: &'a Column,
    pub table: &'a TableSchema,
    pub key: &'a Column,
    /// False: only the names suggest it.
    pub is_declared: bool,
}

/// The distinct values of a column, the most frequent first. `None` is NULL.
pub struct DistinctValues(pub Vec<Option<String>>);

impl DistinctValues {
    /// Returns the values without NULL.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        self.0.iter().flatten()
    }

    /// Returns the values that are one of the space-separated `words`, in any spelling.
    pub fn among(&self, words: &str) -> Vec<String> {
        // In the order of `words`, so that the draft does not depend on the number of rows.
        let matches = |word| self.texts().filter(move |value| is_among(value, word));
        words
            .split_whitespace()
            .flat_map(matches)
            .cloned()
            .collect()
    }
}

impl std::fmt::Display for DistinctValues {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let values = self.0.iter().take(SHOWN_VALUES_MAX);
        let shown = values.map(|value| shown(value.as_deref()));
        let more = (self.0.len() > SHOWN_VALUES_MAX).then(|| "...".to_owned());
        match &shown.chain(more).collect::<Vec<_>>()[..] {
            [] => formatter.write_str("no values yet"),
            shown => formatter.write_str(&shown.join(", ")),
        }
    }
}

impl<'a> TableInspector<'a> {
    /// Reads the foreign keys, and which names of the invoice table need quotes.
    pub async fn new(
        database: &'a Database,
        tables: &'a [TableSchema],
        table: &'a TableSchema,
    ) -> Result<TableInspector<'a>, Error> {
        let mut inspector = TableInspector {
            database,
            tables,
            table,
            sample: Vec::new(),
            id_scope: Vec::new(),
            keys: ForeignKey::list(database).await?,
            is_plain: BTreeMap::new(),
            skipped: Mutex::default(),
        };
        inspector.learn_names(table, &table.columns).await?;
        inspector.sample = inspector.newest(table, "1 = 1").await?;
        Ok(inspector)
    }

    /// Returns the newest rows of `table` that satisfy `condition`.
    pub async fn newest(&self, table: &TableSchema, condition: &str) -> Result<Vec<Cells>, Error> {
        let mut rows = Vec::new();
        self.scan(table, condition, SAMPLE_ROWS, |cells| rows.push(cells))
            .await?;
        Ok(rows)
    }

    /// Offers columns of the invoice, each with a few of its values.
    pub fn offers(&self, columns: &[&Column]) -> Vec<Offer> {
        let offer = |column: &&Column| {
            let at = position(self.table, column);
            let mut values = Vec::new();
            for row in &self.sample {
                if values.len() < 3 && !values.contains(&row[at]) {
                    values.push(row[at].clone());
                }
            }
            Offer {
                value: column.name.clone(),
                label: format!("{:?} ({})", column.name, DistinctValues(values)),
            }
        };
        columns.iter().map(offer).collect()
    }

    /// Whether the invoice's column could hold a code, such as a status or a customer's number.
    pub fn may_be_code(&self, column: &Column) -> bool {
        let at = position(self.table, column);
        let values = self.sample.iter().filter_map(|row| row[at].as_ref());
        !(column.is_time() || has_fraction(column) || is_document(column, values))
    }

    /// Asks the database whether the names of `table`, its schema and `columns` need quotes, and
    /// remembers that for [`TableInspector::name`]. Each version of a database reserves other
    /// words.
    pub async fn learn_names(
        &mut self,
        table: &'a TableSchema,
        columns: impl IntoIterator<Item = &'a Column>,
    ) -> Result<(), Error> {
        let mut names = vec![&table.name];
        names.extend(&table.schema);
        names.extend(columns.into_iter().map(|column| &column.name));
        for name in names {
            let is_word = name.starts_with(|c: char| c.is_ascii_alphabetic())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            let is_plain = is_word && self.is_unreserved(name).await?;
            self.is_plain.insert(name, is_plain);
        }
        Ok(())
    }

    async fn is_unreserved(&self, word: &str) -> Result<bool, Error> {
        let dialect = self.table.dialect;
        let sql = match dialect {
            Dialect::Postgres => format!("SELECT quote_ident('{word}')"),
            Dialect::Sqlite | Dialect::MySql => {
                let quoted = dialect.quoted(word);
                format!("SELECT {word} FROM (SELECT '{word}' AS {quoted}) AS {word}")
            }
        };
        match self.database.values(&sql, &[]).await {
            Ok(values) => Ok(values == [word]),
            Err(error @ (Error::Unavailable(_) | Error::Login(_))) => Err(error),
            Err(_) => Ok(false),
        }
    }

    /// A name in SQL, in quotes unless it is known to need none.
    pub fn name(&self, name: &str) -> String {
        match self.is_plain.get(name) {
            Some(true) => name.to_owned(),
            Some(false) | None => self.table.dialect.quoted(name),
        }
    }

    /// Returns the table's name in SQL. It includes the schema unless that is `public` and on the
    /// search path, because the worker's role may have another search path.
    pub fn table_name(&self, table: &TableSchema) -> String {
        match &table.schema {
            Some(schema) if schema != "public" || !table.on_search_path => {
                format!("{}.{}", self.name(schema), self.name(&table.name))
            }
            Some(_) | None => self.name(&table.name),
        }
    }

    /// Returns `value` as an SQL literal for `column`: a whole number or a boolean without quotes,
    /// hex digits as bytes, and anything else as a string.
    pub fn literal(&self, column: &Column, value: &str) -> String {
        let dialect = self.table.dialect;
        let is_bare = match value {
            "true" | "false" => column.is_boolean() && dialect != Dialect::Sqlite,
            _ => (column.is_number() || column.is_boolean()) && value.parse::<i64>().is_ok(),
        };
        let is_hex = column.is_binary() && value.chars().all(|c| c.is_ascii_hexdigit());
        if is_hex && dialect == Dialect::Postgres {
            format!("decode('{value}', 'hex')")
        } else if is_hex {
            format!("X'{value}'")
        } else if is_bare {
            value.to_owned()
        } else {
            self.text_literal(value)
        }
    }

    pub fn text_literal(&self, text: &str) -> String {
        if text.contains('\\') {
            self.table.dialect.literal(text)
        } else {
            format!("'{}'", text.replace('\'', "''"))
        }
    }

    /// Returns the SQL condition that `column` has one of `values`.
    pub fn is_one_of(&self, column: &Column, values: &[String]) -> String {
        let literals: Vec<_> = values
            .iter()
            .map(|value| self.literal(column, value))
            .collect();
        match &literals[..] {
            [literal] => format!("{} = {literal}", self.name(&column.name)),
            _ => format!("{} IN ({})", self.name(&column.name), literals.join(", ")),
        }
    }

    /// As [`TableInspector::is_one_of`], for values among which `None` is NULL.
    pub fn has_value(&self, column: &Column, values: &[Option<String>]) -> String {
        let texts: Vec<_> = values.iter().flatten().cloned().collect();
        let is_null = format!("{} IS NULL", self.name(&column.name));
        if texts.is_empty() {
            is_null
        } else if values.contains(&None) {
            format!("({} OR {is_null})", self.is_one_of(column, &texts))
        } else {
            self.is_one_of(column, &texts)
        }
    }

    /// Returns the SQL condition that the flag or time in `column` is not set. Returns `None` if
    /// `values` do not show how to test that, as with a text flag or with 1970-01-01 in place of
    /// NULL.
    pub fn is_unset(&self, column: &Column, values: &DistinctValues) -> Option<String> {
        let name = self.name(&column.name);
        let is_number = |value: &String| value.parse::<f64>().is_ok();
        if column.is_boolean() && self.table.dialect == Dialect::Postgres {
            Some(format!("{name} IS NOT TRUE"))
        } else if column.is_time() || (names_a_time(column) && !column.is_number()) {
            let is_placeholder = |value: &String| {
                ["0", "1970-01-01", "9999"]
                    .iter()
                    .any(|prefix| value.starts_with(prefix))
                    || value.is_empty()
            };
            (!values.texts().any(is_placeholder)).then(|| format!("{name} IS NULL"))
        } else if column.is_number() || column.is_boolean() || column.sql_type.is_empty() {
            values
                .texts()
                .all(is_number)
                .then(|| format!("coalesce({name}, 0) = 0"))
        } else {
            None
        }
    }

    /// Counts the invoices that satisfy the SQL `condition`.
    pub async fn count(&self, condition: &str) -> Result<u64, Error> {
        let count = self.table.dialect.text("count(*)");
        let sql = format!(
            "SELECT {count} FROM {} WHERE {condition}",
            self.table.quoted()
        );
        let values = self.database.values(&sql, &[]).await?;
        Ok(values
            .first()
            .and_then(|number| number.parse().ok())
            .unwrap_or(0))
    }

    /// Returns the most frequent values of a column of the invoice table.
    pub async fn values(&self, column: &Column) -> Result<DistinctValues, Error> {
        self.values_where(self.table, column, "1 = 1").await
    }

    /// Returns the column's most frequent values, and after them the other values that an enum or a
    /// CHECK allows. Also returns whether the column has such an enum or CHECK.
    pub async fn possible_values(&self, column: &Column) -> Result<(DistinctValues, bool), Error> {
        let mut values = self.values(column).await?;
        let allowed = allowed_values(self.database, self.table, column).await?;
        let is_closed_list = !allowed.is_empty();
        for value in allowed.into_iter().map(Some) {
            if !values.0.contains(&value) {
                values.0.push(value);
            }
        }
        Ok((values, is_closed_list))
    }

    /// Returns the most frequent values of a column of any table, in the rows that satisfy
    /// `condition`.
    pub async fn values_where(
        &self,
        table: &TableSchema,
        column: &Column,
        condition: &str,
    ) -> Result<DistinctValues, Error> {
        let text = cell(table.dialect, column);
        let sql = format!(
            "SELECT {text} FROM {} WHERE {condition} GROUP BY 1 ORDER BY count(*) DESC, 1 LIMIT {SAMPLE_MAX}",
            table.quoted()
        );
        let rows = self.database.query(&sql, &[]).await?;
        Ok(DistinctValues(rows.into_iter().flatten().collect()))
    }

    /// Passes up to `limit` rows that satisfy `condition` to `visit`, in descending order of a
    /// unique column. Each cell is cut to [`CELL_CHARS_MAX`] characters, and an unreadable column
    /// is NULL.
    ///
    /// Records a table that it could not read in full, for [`TableInspector::skipped`]. A refused
    /// query is an error only for the table of invoices.
    pub async fn scan(
        &self,
        table: &TableSchema,
        condition: &str,
        limit: usize,
        visit: impl FnMut(Cells) + Send,
    ) -> Result<(), Error> {
        self.scan_with(table, &[], condition, limit, visit).await
    }

    /// As [`TableInspector::scan`]. The values of `expressions` follow the columns.
    pub async fn scan_with(
        &self,
        table: &TableSchema,
        expressions: &[String],
        condition: &str,
        limit: usize,
        mut visit: impl FnMut(Cells) + Send,
    ) -> Result<(), Error> {
        let dialect = table.dialect;
        let name = table.quoted();
        let cells = table.columns.iter().map(|column| {
            if column.readable {
                format!("substr({}, 1, {CELL_CHARS_MAX})", cell(dialect, column))
            } else {
                dialect.text("NULL")
            }
        });
        let key = table
            .columns
            .iter()
            .find(|column| column.unique && column.readable);
        let order =
            key.map(|column| format!("ORDER BY {name}.{} DESC", dialect.quoted(&column.name)));
        let computed = expressions.iter().map(|sql| dialect.text(sql));
        let cells = cells.chain(computed).collect::<Vec<_>>().join(", ");
        let order = order.unwrap_or_default();
        let sql = Sql::plain(format!(
            "SELECT {cells} FROM {name} WHERE {condition} {order} LIMIT {limit}"
        ));
        let mut rows = 0;
        let mut sink = |cells| {
            rows += 1;
            visit(cells);
            Ok(())
        };
        let scanned = self.database.session().await?.scan(&sql, &mut sink).await;
        if scanned.is_err()
            || rows == ROWS_MAX
            || table.columns.iter().any(|column| !column.readable)
        {
            self.note_skipped(table);
        }
        match scanned {
            Err(Error::Denied(_) | Error::Refused(_)) if table.name != self.table.name => Ok(()),
            scanned => scanned,
        }
    }

    /// Records that `table` was not examined in full.
    pub fn note_skipped(&self, table: &TableSchema) {
        self.skipped.lock().insert(table.name.clone());
    }

    /// Returns a warning that names the tables which were not examined in full, if there are any.
    pub fn skipped(&self) -> Option<String> {
        let tables = DistinctValues(self.skipped.lock().iter().cloned().map(Some).collect());
        let rows = grouped(ROWS_MAX as u64);
        (!tables.0.is_empty()).then(|| format!("warning: did not examine all of {tables}: the role lacks a privilege, a table has more than {rows} rows, or too many tables refer to the invoices"))
    }

    /// Whether `sql` uses this column of the invoice, and not only its namesake in a subquery.
    pub fn reads_column(&self, sql: &str, name: &str) -> bool {
        let [outer, inner] = split_subqueries(sql);
        let is_shadowed = self
            .other_tables()
            .iter()
            .any(|other| mentions(&inner, &other.name) && other.column(name).is_ok());
        let qualified = format!("{}.{}", self.name(&self.table.name), self.name(name));
        mentions(&outer, name)
            || mentions(&inner, &qualified)
            || mentions(&inner, name) && !is_shadowed
    }

    /// Whether `sql` uses the rows of `table` that refer to an invoice by `column`.
    pub fn reads_rows(&self, sql: &str, table: &TableSchema, column: &Column) -> bool {
        mentions(sql, &table.name)
            && (table.name != self.table.name || mentions(&split_subqueries(sql)[1], &column.name))
    }

    /// Whether the database has a boolean type of its own.
    pub fn has_booleans(&self) -> bool {
        self.table.dialect == Dialect::Postgres
    }

    /// Returns the SQL for `column` as an exact number that can be added to `:amount`. A float of
    /// 32 bits is rounded to two decimal places.
    pub fn number(&self, column: &Column) -> String {
        let name = self.name(&column.name);
        let is_short = self.is_short_float(column);
        match (self.table.dialect, &*column.sql_type) {
            // A direct conversion keeps six digits, and would charge 12,345.70 for 12,345.67.
            (Dialect::Postgres, "real") => {
                format!("CAST(CAST({name} AS float8) AS numeric(20, 2))")
            }
            (Dialect::Postgres, "money" | "double precision") => format!("CAST({name} AS numeric)"),
            (Dialect::Sqlite, DECIMAL_STRING) => Dialect::Sqlite.decimal(&name),
            (Dialect::MySql, _) if is_short => format!("CAST({name} AS decimal(20, 2))"),
            (Dialect::MySql, sql_type) if sql_type.starts_with("double") => {
                Dialect::MySql.decimal(&name)
            }
            (Dialect::Postgres | Dialect::Sqlite | Dialect::MySql, _) => name,
        }
    }

    /// Whether `column` is a float of 32 bits.
    pub fn is_short_float(&self, column: &Column) -> bool {
        self.table.dialect != Dialect::Sqlite
            && (column.sql_type == "real" || column.sql_type.starts_with("float"))
    }

    /// Returns the foreign key that `column` of `table` declares.
    pub fn foreign_key(&self, table: &TableSchema, column: &Column) -> Option<&ForeignKey> {
        self.keys.iter().find(|key| key.starts_at(table, column))
    }

    /// Returns `table` as `--ignore` takes it. That is `TABLE.*` if a column of the invoice has the
    /// same name, so that no answer dismisses both.
    pub fn subject(&self, table: &TableSchema) -> String {
        if self.table.column(&table.name).is_ok() {
            format!("{}.*", table.name)
        } else {
            table.name.clone()
        }
    }

    /// Returns the application's tables, without the table of invoices.
    pub fn other_tables(&self) -> Vec<&'a TableSchema> {
        let is_other = |table: &&TableSchema| {
            table.name != self.table.name
                && !table.name.starts_with("billingd_")
                && !table.name.starts_with("sqlite_")
        };
        self.tables.iter().filter(is_other).collect()
    }

    /// Returns the table and the key to which the invoice's column `from` refers. Uses a foreign
    /// key, or else the names. The key must be unique and readable.
    pub fn link(&self, from: &'a Column) -> Option<Link<'a>> {
        self.link_from(self.table, from)
    }

    /// As [`TableInspector::link`], for a column of any table.
    pub fn link_from(&self, source: &TableSchema, from: &'a Column) -> Option<Link<'a>> {
        let declared = self.foreign_key(source, from);
        let (table, key) = match declared {
            Some(key) => {
                let mut tables = self.other_tables().into_iter();
                let table = tables.find(|table| key.ends_at(table))?;
                let mut columns = table.columns.iter();
                let is_target = |own: &&Column| own.name.eq_ignore_ascii_case(&key.target_column);
                (table, columns.find(is_target)?)
            }
            None => self.named_target(source, from)?,
        };
        let is_comparable =
            key.is_integer() == from.is_integer() && key.is_text() == from.is_text();
        (key.readable && key.unique && (declared.is_some() || is_comparable)).then_some(Link {
            from,
            table,
            key,
            is_declared: declared.is_some(),
        })
    }

    /// Returns the links from a row of `table`, if the invoice's column `from` names it as the
    /// customer. They may lead to the customer's terms of payment.
    pub fn customer_links(&self, from: &Column, table: &'a TableSchema) -> Vec<Link<'a>> {
        let is_customer = PayerName::of(&from.name) == Some(PayerName::Clear);
        table
            .columns
            .iter()
            .filter(|column| is_customer && column.readable)
            .filter_map(|column| self.link_from(table, column))
            .filter(|link| link.table.name != table.name)
            .collect()
    }

    /// Returns the table that the name of `from` suggests, with its key: `currencies.id` for
    /// `currency_id`, `shop_users.id` for `user_id`, and `debtors.debtor_no` for `debtor_no`.
    fn named_target(
        &self,
        source: &TableSchema,
        from: &Column,
    ) -> Option<(&'a TableSchema, &'a Column)> {
        let name = stem(&from.name).concat();
        let names = [&*name, name.trim_suffix("id")];
        let is_key_name =
            names[1] != folded(&from.name) || name.starts_with("cod") && name.len() > 5;
        let is_named = |word: &str| {
            let plural = |name: &&str| {
                ["n", "en", "es"]
                    .iter()
                    .any(|end| word == format!("{name}{end}"))
            };
            names.contains(&&*singular(word)) || names.iter().any(plural)
        };
        let fit = |table: &'a TableSchema| {
            let mut parts = words(&table.name);
            parts.retain(|word| !is_among(word, "info master data"));
            let has_name = parts
                .last()
                .is_some_and(|word| is_named(word.trim_start_matches("tbl")))
                || parts
                    .last_chunk::<2>()
                    .is_some_and(|words| is_named(&words.concat()));
            let keys = || table.columns.iter().filter(|column| column.unique);
            let namesake = keys().find(|key| key.name == from.name && is_key_name);
            let id = keys().find(|key| is_among(&key.name, "id rowid"));
            let (rank, key) = if is_named(&folded(&table.name)) {
                (0, namesake.or(id)?)
            } else if has_name {
                (
                    1,
                    namesake
                        .or(id)
                        .filter(|_| from.is_integer() || is_key_name)?,
                )
            } else {
                (2, namesake.filter(|_| !from.unique)?)
            };
            Some(((rank, table.name.len()), table, key))
        };
        let tables = self.other_tables().into_iter();
        let (_, table, key) = tables
            .filter(|table| table.schema == self.table.schema && !name.is_empty())
            .filter(|table| table.name != source.name)
            .filter_map(fit)
            .min_by_key(|(rank, ..)| *rank)?;
        Some((table, key))
    }

    /// Returns `condition` and those of [`TableInspector::id_scope`] whose columns `table` has too.
    /// A row of `voided` with the type 13 is not about the invoice with its number and the type 10.
    pub fn in_scope(&self, table: &TableSchema, condition: &str) -> String {
        let applies = |sql: &&String| {
            let mut columns = self.table.columns.iter();
            columns.all(|own| !mentions(sql, &own.name) || table.column(&own.name).is_ok())
        };
        let scope = self.id_scope.iter().filter(applies).map(String::as_str);
        [condition]
            .into_iter()
            .chain(scope)
            .collect::<Vec<_>>()
            .join(" AND ")
    }

    /// The column of the invoice to which `column` of `table` refers, if a foreign key says it.
    pub fn referred_by(&self, table: &TableSchema, column: &Column) -> Option<&'a Column> {
        let key = self.foreign_key(table, column)?;
        self.table
            .columns
            .iter()
            .find(|column| column.name.eq_ignore_ascii_case(&key.target_column))
    }

    /// Returns a subquery that selects `value` from the rows of `table` whose `key` equals the
    /// invoice's column `own`, and that satisfy `condition`. Unlike a join, it drops no invoice and
    /// leaves the names in `--where` unambiguous.
    pub fn subquery(
        &self,
        value: &str,
        table: &TableSchema,
        key: &Column,
        own: &Column,
        condition: Option<&str>,
    ) -> String {
        let (alias, inner) = if table.name == self.table.name {
            (" AS other", "other".to_owned())
        } else {
            ("", self.name(&table.name))
        };
        let mut sides = [
            format!("{inner}.{}", self.name(&key.name)),
            format!("{}.{}", self.name(&self.table.name), self.name(&own.name)),
        ];
        if self.table.dialect == Dialect::Postgres && key.is_text() != own.is_text() {
            sides = sides.map(|side| Dialect::Postgres.text(&side));
        }
        let mut is_joined = sides.join(" = ");
        if !key.unique {
            is_joined = self.in_scope(table, &is_joined);
        }
        format!(
            "(SELECT {value} FROM {}{alias} WHERE {is_joined}{})",
            self.table_name(table),
            and(condition)
        )
    }
}

/// Returns the SQL for the value of `column` as text. Bytes become hex digits.
pub fn cell(dialect: Dialect, column: &Column) -> String {
    let name = dialect.quoted(&column.name);
    match dialect {
        Dialect::Postgres if column.is_binary() => format!("encode({name}, 'hex')"),
        Dialect::Postgres => dialect.amount_text(&name, &column.sql_type),
        Dialect::MySql | Dialect::Sqlite if column.is_binary() => {
            format!("nullif(hex({name}), '')")
        }
        Dialect::MySql if column.sql_type.starts_with("bit") => format!("{name} + 0"),
        Dialect::MySql | Dialect::Sqlite => dialect.text(&name),
    }
}

/// Returns ` AND condition`, or an empty string for `None`.
pub fn and(condition: Option<&str>) -> String {
    condition.map_or_else(String::new, |sql| format!(" AND {sql}"))
}

/// Whether the column's name suggests a time, regardless of its type: `deleted_at`, `paidOn`,
/// `date_paid`.
pub fn names_a_time(column: &Column) -> bool {
    let name = folded(&column.name);
    name.starts_with("date")
        || ["at", "on", "date", "time"]
            .iter()
            .any(|end| name.ends_with(end))
}

/// Whether the column's type is for numbers with decimal places.
pub fn has_fraction(column: &Column) -> bool {
    column.is_number() && !is_whole(column) && !column.sql_type.is_empty()
}

/// Whether the column's type is for whole numbers, as `integer` and `numeric(10,0)` are.
pub fn is_whole(column: &Column) -> bool {
    column.is_integer() || column.is_number() && column.sql_type.ends_with(",0)")
}

/// Whether a column with these `values` holds JSON, files or long texts, and thus no codes.
pub fn is_document<'v>(column: &Column, mut values: impl Iterator<Item = &'v String>) -> bool {
    let is_file = column.is_binary() && !is_key(&column.name);
    is_file
        || is_among(&column.sql_type, "json jsonb xml tsvector")
        || values.any(|text| text.starts_with(['{', '[']) || text.len() >= CELL_CHARS_MAX)
}

/// Returns the folded English singular of a table's name.
pub fn singular(name: &str) -> String {
    let name = folded(name);
    let endings = [
        ("ies", "y"),
        ("people", "person"),
        ("sses", "ss"),
        ("s", ""),
    ];
    let mut forms = endings.iter();
    let found = forms.find_map(|(end, new)| Some(format!("{}{new}", name.strip_suffix(end)?)));
    found.unwrap_or(name)
}

/// Returns the index of `column` among the columns of `table`.
pub fn position(table: &TableSchema, column: &Column) -> usize {
    table
        .columns
        .iter()
        .take_while(|other| other.name != column.name)
        .count()
}
