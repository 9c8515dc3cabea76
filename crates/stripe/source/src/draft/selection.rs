//! Turns `--only`, `--skip` and `--count` into SQL. Each takes `NAME [BY COLUMN][=VALUE,...]`, so
//! that an ordinary answer needs no SQL.
//!
//! `NAME` is a column of the invoice, `TABLE.COLUMN` in a related row, or a `TABLE`. Without values
//! it selects the rows in which the column is set, or the invoices that have a row in the table.

use super::hints::{Hint, voids};
use super::inspector::DistinctValues;
use super::profile::{NO, YES, is_set};
use super::references::{Reference, split};
use super::{Drafter, parenthesized};
use crate::error::{Error, setup_error};
use crate::schema::{Column, TableSchema};
use crate::signs::is_among;

/// The parts of one option's value.
struct Selection<'t> {
    name: &'t str,
    by: Option<&'t str>,
    /// `None` in the list is NULL.
    values: Option<Vec<Option<String>>>,
}

impl<'t> Selection<'t> {
    fn parse(text: &'t str, invoices: &TableSchema) -> Selection<'t> {
        let is_own = |name| invoices.column(name).is_ok();
        let (name, values) = match text.split_once('=') {
            Some((name, values)) if !is_own(text) => (name, Some(parse_values(values))),
            Some(_) | None => (text, None),
        };
        let (name, by) = if is_own(name) {
            (name, None)
        } else {
            split(name, " by ")
        };
        Selection { name, by, values }
    }

    fn own_column<'a>(&self, invoices: &'a TableSchema) -> Option<&'a Column> {
        let column = invoices.column(self.name).ok();
        column.filter(|_| self.by.is_none())
    }
}

/// Splits a list of `escaped` values. Any other backslash stays, as in `App\Models\User`.
fn parse_values(text: &str) -> Vec<Option<String>> {
    let mut values = Vec::new();
    let mut value = String::new();
    let mut chars = text.chars().peekable();
    loop {
        match chars.next() {
            Some('\\') => value.push(chars.next_if(|c| matches!(c, '\\' | ',')).unwrap_or('\\')),
            end @ (Some(',') | None) => {
                values.push(match &*std::mem::take(&mut value) {
                    "NULL" => None,
                    r"\NULL" => Some("NULL".to_owned()),
                    text => Some(text.to_owned()),
                });
                if end.is_none() {
                    return values;
                }
            }
            Some(c) => value.push(c),
        }
    }
}

impl<'a> Drafter<'a> {
    /// Returns the values of `--only` and `--skip`, each with whether its rows are charged.
    fn selections(&self) -> Vec<(Selection<'a>, bool)> {
        let only = self.choices.only.iter().map(|text| (text, true));
        let skip = self.choices.skip.iter().map(|text| (text, false));
        only.chain(skip)
            .map(|(text, keeps)| (Selection::parse(text, self.inspector.table), keeps))
            .collect()
    }

    /// Applies the selections by the invoice's own columns.
    pub(super) async fn select_by_columns(&mut self) -> Result<(), Error> {
        let table = self.inspector.table;
        for (selection, keeps) in self.selections() {
            let Some(column) = selection.own_column(table) else {
                continue;
            };
            let sql = self.predicate(table, column, &selection, keeps).await?;
            let is_paid_mark = self.choices.columns.get("paid_at") == Some(&column.name);
            let hint = Hint::of(column);
            let may_change = hint.is_some_and(|hint| {
                hint.is_money() || matches!(hint, Hint::Settled | Hint::OtherPayment | Hint::Hold)
            });
            if hint == Some(Hint::Settled)
                && !keeps
                && selection.values.is_none()
                && !self.is_confirmed(&column.name)
            {
                self.findings.has_paid_mark = Some(format!("NOT ({sql})"));
            }
            if hint == Some(Hint::Removal) && !is_paid_mark && voids(&column.name) {
                self.findings.is_kept.push(sql.clone());
            }
            self.findings.own_conditions.push(sql.clone());
            self.add_selection(sql, !(may_change || is_paid_mark));
        }
        Ok(())
    }

    /// Applies the selections by related rows.
    pub(super) async fn select_by_tables(&mut self) -> Result<(), Error> {
        for (selection, keeps) in self.selections() {
            if selection.own_column(self.inspector.table).is_some() {
                continue;
            }
            let (reference, column) = self.related(&selection)?;
            let table = reference.table;
            self.inspector.learn_names(table, &table.columns).await?;
            let condition = match column {
                Some(column) => Some(self.predicate(table, column, &selection, true).await?),
                None => None,
            };
            let rows = reference.subquery(&self.inspector, "1", condition.as_deref());
            let sql = format!("{}EXISTS {rows}", if keeps { "" } else { "NOT " });
            let hint = column.map_or(Hint::of_table(&table.name), Hint::of);
            let is_deletion = hint == Some(Hint::Removal)
                && self.is_used_as("id", reference.key)
                && (column.is_none() || reference.column.unique);
            if is_deletion && voids(column.map_or(&table.name, |column| &column.name)) {
                self.findings.is_kept.push(sql.clone());
            }
            self.findings.reads.push((table, "SELECT".to_owned()));
            self.findings.table_conditions.push(sql.clone());
            self.add_selection(sql, is_deletion);
        }
        Ok(())
    }

    /// A paid row becomes void if it fails a condition that `defines_invoice`. It does not if its
    /// customer is blocked later, or changes to direct debit.
    fn add_selection(&mut self, sql: String, defines_invoice: bool) {
        if defines_invoice {
            self.findings.is_invoice.push(sql);
        } else {
            self.findings.is_collected.push(sql);
        }
    }

    /// Returns the conditions of `--count` for the rows of `table`.
    pub(super) async fn counted_rows(
        &mut self,
        table: &'a TableSchema,
    ) -> Result<Vec<String>, Error> {
        let mut conditions = Vec::new();
        for text in &self.choices.count {
            let selection = Selection::parse(text, self.inspector.table);
            if let Some(name) = column_in(table, selection.name) {
                let column = table.column(name)?;
                conditions.push(self.predicate(table, column, &selection, true).await?);
            }
        }
        Ok(conditions)
    }

    /// Refuses a `--count` that no sum has used, because a typing error would count all rows.
    pub(super) fn check_counts(&self) -> Result<(), Error> {
        let sums = || self.findings.sums.iter().chain(&self.findings.added_sums);
        let is_unused = |text: &&String| {
            let name = Selection::parse(text, self.inspector.table).name;
            sums().all(|sum| column_in(sum.reference.table, name).is_none())
        };
        match self.choices.count.iter().find(is_unused) {
            Some(text) => Err(setup_error!(
                "--count {text:?}: write TABLE.COLUMN=VALUE, with a table of --deduct, --add or --payments"
            )),
            None => Ok(()),
        }
    }

    /// Finds the related table that `selection` names, and its column if it names one.
    fn related(
        &self,
        selection: &Selection<'_>,
    ) -> Result<(Reference<'a>, Option<&'a Column>), Error> {
        let Selection { name, by, values } = selection;
        let is_named =
            |table: &TableSchema| table.name == *name || column_in(table, name).is_some();
        let relations = &self.findings.relations;
        let found = relations.find(is_named, *by);
        let reference = match (&found[..], by) {
            ([reference], _) | ([reference, ..], Some(_)) => *reference,
            ([_, ..], None) => {
                let columns: Vec<_> = found.iter().map(|found| relations.by(*found)).collect();
                return Err(setup_error!(
                    "write \"{name} BY COLUMN\" with one of {columns:?}"
                ));
            }
            ([], _) => {
                return Err(setup_error!(
                    "{name:?} is neither a column of {:?} nor in a related table: use --where for any other condition",
                    self.inspector.table.name
                ));
            }
        };
        match column_in(reference.table, name) {
            Some(column) => Ok((reference, Some(reference.table.column(column)?))),
            None if values.is_some() => Err(setup_error!("write {name}.COLUMN=VALUE")),
            None => Ok((reference, None)),
        }
    }

    /// Returns the SQL that is true for the selected rows of `table`, or without `keeps` for all
    /// others, also those with NULL. Warns of a value that no row has.
    async fn predicate(
        &mut self,
        table: &TableSchema,
        column: &Column,
        selection: &Selection<'_>,
        keeps: bool,
    ) -> Result<String, Error> {
        let inspector = &self.inspector;
        let Some(values) = &selection.values else {
            let values = inspector.values_where(table, column, "1 = 1").await?;
            let unset = self.is_unset_in(column, &values);
            return Ok(if keeps {
                format!("NOT ({unset})")
            } else {
                parenthesized(&unset)
            });
        };
        let mut unknown = Vec::new();
        for value in values.iter().filter(|value| value.is_some()) {
            let has_it = inspector.has_value(column, std::slice::from_ref(value));
            let found = inspector.values_where(table, column, &has_it).await;
            let found = found.map_err(|error| setup_error!("{:?}: {error}", selection.name))?;
            unknown.extend(found.0.is_empty().then(|| value.clone()));
        }
        let selected = inspector.has_value(column, values);
        if !unknown.is_empty() {
            self.findings.notes.push(format!(
                "warning: no row has {} in {:?}: check the spelling",
                DistinctValues(unknown),
                selection.name
            ));
        }
        Ok(if keeps {
            selected
        } else {
            format!("({selected}) IS NOT TRUE")
        })
    }

    /// SQL that is never NULL: the column has NULL, or another spelling of "not set" in `values`.
    fn is_unset_in(&self, column: &Column, values: &DistinctValues) -> String {
        let inspector = &self.inspector;
        let name = inspector.name(&column.name);
        let is_numeric = values.texts().all(|text| text.parse::<f64>().is_ok());
        if column.is_boolean() && inspector.has_booleans() {
            return format!("{name} IS NOT TRUE");
        }
        if (column.is_number() || column.is_boolean()) && is_numeric {
            return format!("coalesce({}, 0) = 0", inspector.number(column));
        }
        let mut spellings: Vec<_> = values.texts().map(String::as_str).collect();
        let is_flag = spellings
            .iter()
            .all(|text| !is_set(text) || is_among(text, YES) || is_among(text, NO));
        spellings.extend(column.is_text().then_some(""));
        spellings.retain(|text| !is_set(text) || is_flag && is_among(text, NO));
        spellings.sort_unstable();
        spellings.dedup();
        if spellings.is_empty() {
            return format!("{name} IS NULL");
        }
        let literals: Vec<_> = spellings
            .iter()
            .map(|text| inspector.text_literal(text))
            .collect();
        let text = inspector.table.dialect.text(&name);
        format!("{name} IS NULL OR {text} IN ({})", literals.join(", "))
    }
}

/// Returns `COLUMN` if `name` is `TABLE.COLUMN` for this table.
pub fn column_in<'t>(table: &TableSchema, name: &'t str) -> Option<&'t str> {
    name.strip_prefix(&*table.name)?.strip_prefix('.')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::draft::question::escaped;

    #[test]
    fn each_value_survives_a_list() {
        let values = [None, Some("NULL"), Some(""), Some(r"a,b\"), Some("x=1")];
        let list = values.map(escaped).join(",");
        let expected = values.map(|value| value.map(str::to_owned));
        assert_eq!(parse_values(&list), expected);
        assert_eq!(parse_values(r"App\User"), [Some(r"App\User".to_owned())]);
    }
}
