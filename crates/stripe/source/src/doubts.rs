//! Looks at the columns that `billing.toml` does not mention, for signs that a row is not owed. A
//! *doubt* is such a sign, for example a set `deleted_at`.

use std::collections::BTreeMap;

use crate::database::{Database, IdType, Sql};
use crate::error::Error;
use crate::row::{Row, take};
use crate::schema::TableSchema;
use crate::signs::ColumnSign;

/// Values of a flag or a time that mean "no".
const UNSET: [&str; 6] = ["", "0", "f", "false", "n", "no"];

/// The columns of a table whose names suggest that they change what is owed.
pub struct DoubtColumns {
    /// All of the query before its list of ids.
    select: String,
    id_type: IdType,
    columns: Vec<(String, ColumnSign)>,
}

impl DoubtColumns {
    /// Finds the readable columns of `table` that may change the amount owed, and for which
    /// `is_ignored` says that the file does not use them. Returns `None` if there is none.
    pub fn new(
        table: &TableSchema,
        (id, id_type): (&str, IdType),
        is_ignored: impl Fn(&str, ColumnSign) -> bool,
    ) -> Option<DoubtColumns> {
        let dialect = table.dialect;
        let cell = |name: &str| format!("t.{}", dialect.quoted(name));
        let mut cells = vec![id_type.text(dialect, &cell(id))];
        let mut columns = Vec::new();
        for column in table.columns.iter().filter(|column| column.readable) {
            let sign = ColumnSign::of(column).filter(|sign| is_judged(*sign));
            if let Some(sign) = sign.filter(|sign| is_ignored(&column.name, *sign)) {
                cells.push(dialect.amount_text(&cell(&column.name), &column.sql_type));
                columns.push((column.name.clone(), sign));
            }
        }
        let cells = cells.join(", ");
        let table = table.quoted();
        (!columns.is_empty()).then(|| DoubtColumns {
            select: format!("SELECT {cells} FROM {table} AS t WHERE {} IN", cell(id)),
            id_type,
            columns,
        })
    }

    /// Reads these columns for the rows. Sets [`Row::hold`], the reason not to charge, on each row
    /// that a column shows as deleted or partly paid.
    pub async fn hold(&self, database: &Database, rows: &mut [Row]) -> Result<(), Error> {
        if !self.columns.iter().any(|(_, sign)| is_about_debt(*sign)) {
            return Ok(());
        }
        let values = self.read(database, rows).await?;
        for row in rows {
            let found = values
                .get(&row.id)
                .and_then(|cells| self.not_owed(row, cells));
            row.hold = found.map(|(column, why)| {
                format!("{why}: say what is owed in a billing.toml of version 2, or add ignore = [{column:?}] to this one")
            });
        }
        Ok(())
    }

    /// The first column that speaks against a charge of the row's amount, and what it says.
    fn not_owed(&self, row: &Row, cells: &[String]) -> Option<(&str, String)> {
        let number = |text: &str| text.trim().parse::<f64>().ok();
        self.columns
            .iter()
            .zip(cells)
            .find_map(|((name, sign), value)| {
                let meaning = match sign {
                    ColumnSign::Removed if is_set(value) => "deleted or void",
                    ColumnSign::PaidAmount if number(value)? > 0.0 => "partly paid",
                    ColumnSign::OpenAmount if number(value)? < number(&row.raw.amount)? => {
                        "partly paid"
                    }
                    _ => return None,
                };
                Some((
                    &**name,
                    format!("{name} is {value:?}, so it may be {meaning}"),
                ))
            })
    }

    /// The cells of the owed rows, by id.
    async fn read(
        &self,
        database: &Database,
        rows: &[Row],
    ) -> Result<BTreeMap<String, Vec<String>>, Error> {
        let owed = rows.iter().filter(|row| row.debt.is_ok());
        let mut sql = Sql::default();
        let Some(list) = sql.bind_ids(database.dialect(), self.id_type, owed.map(|row| &*row.id))
        else {
            return Ok(BTreeMap::new());
        };
        sql.text = format!("{} {list}", self.select);
        Ok(database
            .session()
            .await?
            .rows(&sql)
            .await?
            .into_iter()
            .map(|cells| {
                let mut cells = cells.into_iter();
                let [id] = take(&mut cells);
                (id, cells.map(Option::unwrap_or_default).collect())
            })
            .collect())
    }
}

fn is_about_debt(sign: ColumnSign) -> bool {
    matches!(
        sign,
        ColumnSign::Removed | ColumnSign::PaidAmount | ColumnSign::OpenAmount
    )
}

fn is_judged(sign: ColumnSign) -> bool {
    is_about_debt(sign)
        || matches!(
            sign,
            ColumnSign::DocumentType | ColumnSign::Tenant | ColumnSign::Status
        )
}

/// Whether the value of a flag or a time means "yes".
pub fn is_set(value: &str) -> bool {
    // MySQL prints a bit as a byte, and has a date of zeros.
    let value = value.trim_matches([' ', '\0']).to_lowercase();
    !UNSET.contains(&&*value) && !value.starts_with("0000-00-00")
}

/// Finds the rows that would be charged although they may not be owed, for `source check`.
pub struct DoubtFinder<'a> {
    columns: &'a DoubtColumns,
    database: &'a Database,
    /// The id and the cells of the first row.
    first: Option<(String, Vec<String>)>,
}

impl<'a> DoubtFinder<'a> {
    pub fn new(columns: &'a DoubtColumns, database: &'a Database) -> Self {
        DoubtFinder {
            columns,
            database,
            first: None,
        }
    }

    /// Returns why rows may not be owed, by id: a column shows them as deleted or partly paid, or
    /// their tenant, type or status differs from that of the first row that this finder has seen.
    pub async fn doubts(&mut self, rows: &[Row]) -> Result<BTreeMap<String, String>, Error> {
        let values = self.columns.read(self.database, rows).await?;
        let mut doubts = BTreeMap::new();
        for row in rows {
            let Some(cells) = values.get(&row.id) else {
                continue;
            };
            let (first_id, first) = self
                .first
                .get_or_insert_with(|| (row.id.clone(), cells.clone()));
            let differing = self
                .columns
                .columns
                .iter()
                .zip(cells.iter().zip(&*first))
                .find(|((_, sign), (own, first))| !is_about_debt(*sign) && own != first)
                .map(|((name, _), (own, first))| {
                    format!("{name} is {own:?}, but {first:?} in row {first_id:?}")
                });
            let doubt = self.columns.not_owed(row, cells).map(|(_, why)| why);
            doubts.extend(doubt.or(differing).map(|doubt| (row.id.clone(), doubt)));
        }
        Ok(doubts)
    }
}
