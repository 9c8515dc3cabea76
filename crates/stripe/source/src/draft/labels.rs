//! Finds the names behind the keys of small tables, such as kinds of document and ways of paying.
//! An operator cannot tell whether the rows with `doctype_id` 1000002 are owed.

use super::hints::{Hint, is_payments_name};
use super::inspector::{Link, TableInspector, position};
use super::profile::{Labels, is_yes};
use super::question::shown;
use crate::database::Cells;
use crate::error::Error;
use crate::schema::{Column, TableSchema};
use crate::signs::{folded, is_among};

const LABEL_NAMES: &str = "name label title libelle nom nombre nome naam bezeichnung description \
    descripcion descrizione code";

impl<'a> TableInspector<'a> {
    /// Looks up the names behind some `values` of a column of `source`.
    pub async fn labels(
        &self,
        source: &TableSchema,
        column: &'a Column,
        values: &[String],
    ) -> Result<Labels, Error> {
        let linked = self.link_from(source, column);
        let link = linked.or_else(|| self.ways_of_paying(column));
        let found = link.and_then(|link| Some((link, label_column(link.table)?)));
        let Some((Link { table, key, .. }, label)) = found.filter(|_| !values.is_empty()) else {
            return Ok(Labels::default());
        };
        let rows = self.newest(table, &self.is_one_of(key, values)).await?;
        let entry = |row: &Cells| {
            let mut text = shown(Some(row[position(table, label)].as_deref()?));
            if linked.is_none() {
                text = format!("perhaps {text} of {:?}", table.name);
            }
            for (flag, cell) in table.columns.iter().zip(row) {
                let is_telling = matches!(Hint::of(flag), Some(Hint::OtherPayment | Hint::Removal));
                if is_telling && !self.is_key(table, flag) && cell.as_deref().is_some_and(is_yes) {
                    text += &format!(", {:?}", flag.name);
                }
            }
            Some((row[position(table, key)].clone()?, text))
        };
        Ok(Labels(rows.iter().filter_map(entry).collect()))
    }

    /// Links a number that may be a way of paying to the only table that could list those ways. It
    /// is named after payments, and has names but no times.
    fn ways_of_paying(&self, from: &'a Column) -> Option<Link<'a>> {
        let mut tables = self.other_tables();
        tables.retain(|table| {
            let is_named = Hint::of_target(&table.name) == Some(Hint::OtherPayment);
            let is_list =
                is_payments_name(&table.name) && !table.columns.iter().any(Column::is_time);
            (is_named || is_list) && label_column(table).is_some()
        });
        let [table] = tables[..] else {
            return None;
        };
        let key = table.columns.iter().find(|column| column.unique)?;
        let fits = Hint::of(from) == Some(Hint::OtherPayment) && !from.is_boolean();
        (fits && from.is_integer() && key.is_integer() && key.readable).then_some(Link {
            from,
            table,
            key,
            is_declared: false,
        })
    }
}

fn label_column(table: &TableSchema) -> Option<&Column> {
    let texts = || {
        table
            .columns
            .iter()
            .filter(|column| column.is_text() && column.readable)
    };
    let mut names = LABEL_NAMES.split_whitespace();
    let usual = names.find_map(|name| texts().find(|column| is_among(&column.name, name)));
    usual.or_else(|| texts().find(|column| folded(&column.name).ends_with("name")))
}
