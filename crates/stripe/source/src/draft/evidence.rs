//! Collects statistics about the columns of the invoice table, and of each table that refers to it.
//! The questions about unused columns and tables are based on these. The statistics of one column
//! are its *profile*.

use std::collections::BTreeMap;

use super::constraints::mentions;
use super::hints::{Hint, MONEY, ends_with_id, has_word, is_staff, may_list_sellers, names_code};
use super::inspector::{ROWS_MAX, TableInspector, has_fraction, is_whole, position};
use super::profile::{
    AmountComparison, CODE_MAX, ColumnProfile, InvoiceCategory, InvoiceGroup, NOISE,
    SampledInvoice, number,
};
use super::question::Question;
use super::references::{Reference, Relations, points_at};
use crate::database::Cells;
use crate::error::Error;
use crate::schema::{Column, TableSchema};
use crate::signs::is_key;

/// The newest paid invoices, with which the open ones are compared.
pub const PAID_ROWS_MAX: usize = 10_000;

/// A table with more rows is rather one of customers or products than of sellers.
const SELLERS_MAX: usize = 5;

/// A whole number with one of these names is a place in some order.
const POSITIONS: &str = "sequence seq sort position period journal";

/// How a file reads the invoice table.
pub struct TableReading<'s> {
    /// SQL whose values follow the columns of each row.
    pub expressions: Vec<String>,
    /// "paid", or "closed" if the file does not tell paid rows from void ones.
    pub paid_word: &'static str,
    /// The name of the amount says that it includes taxes and surcharges.
    pub is_gross: bool,
    /// The columns and tables that do not change what is owed, as the operator has said.
    pub ignore: &'s [String],
}

/// The statistics of the invoice table, with the invoices to which other tables are compared.
pub struct Evidence<'s, 'a> {
    pub inspector: &'s TableInspector<'a>,
    pub relations: &'s Relations<'a>,
    pub columns: Vec<(&'a Column, ColumnProfile)>,
    /// These three are those of [`TableReading`].
    pub paid_word: &'static str,
    pub is_gross: bool,
    ignore: &'s [String],
    /// The positions of a tax and another amount that add up to the total of each open or paid row.
    tax_sums: Vec<[usize; 2]>,
    /// The open invoices and the newest paid ones.
    invoices: Vec<SampledInvoice>,
    /// Their positions, by the position of a key column and its value.
    positions: BTreeMap<usize, BTreeMap<String, Vec<usize>>>,
    today: String,
}

/// The rows of a table that refer to invoices.
pub struct ReferringRows<'a> {
    /// The invoices that have such a row, and the invoices that have none.
    pub with: InvoiceGroup,
    pub without: InvoiceGroup,
    /// The sum per invoice of each column that may be an amount, the likeliest first.
    pub sums: Vec<(&'a Column, AmountComparison)>,
    pub columns: Vec<(&'a Column, ColumnProfile)>,
}

impl<'s, 'a> Evidence<'s, 'a> {
    /// Scans the invoice table once, and builds the profile of each column. `judge` says how the
    /// file reads a row. Keeps the open and the newest paid invoices, for [`Evidence::follow`].
    pub async fn read(
        inspector: &'s TableInspector<'a>,
        relations: &'s Relations<'a>,
        reading: TableReading<'s>,
        judge: impl Fn(&Cells) -> SampledInvoice + Sync,
    ) -> Result<Self, Error> {
        let table = inspector.table;
        let today = format!("SELECT {}", table.dialect.text("current_date"));
        let keys = relations
            .children
            .iter()
            .chain(&relations.parents)
            .map(|reference| (position(table, reference.key), BTreeMap::new()));
        let mut evidence = Evidence {
            inspector,
            relations,
            columns: profiles(table),
            paid_word: reading.paid_word,
            is_gross: reading.is_gross,
            ignore: reading.ignore,
            tax_sums: tax_pairs(inspector),
            invoices: Vec::new(),
            positions: keys.collect(),
            today: inspector.database.values(&today, &[]).await?.concat(),
        };
        let scope = inspector.in_scope(table, "1 = 1");
        let mut paid_rows = 0;
        let mut serial = 0;
        inspector
            .scan_with(table, &reading.expressions, &scope, ROWS_MAX, |cells| {
                serial += 1;
                let invoice = SampledInvoice {
                    serial,
                    ..judge(&cells)
                };
                for ((_, profile), cell) in evidence.columns.iter_mut().zip(&cells) {
                    profile.add(&invoice, cell, &evidence.today);
                }
                let is_paid = invoice.category == InvoiceCategory::Paid;
                if is_paid || invoice.is_open() {
                    let value = |at: usize| cells[at].as_deref().and_then(number).unwrap_or(0.0);
                    evidence.tax_sums.retain(|&[tax, net]| {
                        (value(tax) + value(net) - invoice.total).abs() < NOISE
                    });
                }
                paid_rows += usize::from(is_paid);
                let is_closed = is_paid || invoice.category == InvoiceCategory::Other;
                if !is_closed || is_paid && paid_rows <= PAID_ROWS_MAX {
                    for (key, positions) in &mut evidence.positions {
                        if let Some(value) = cells[*key].clone() {
                            let invoices = positions.entry(value).or_default();
                            invoices.push(evidence.invoices.len());
                        }
                    }
                    evidence.invoices.push(invoice);
                }
            })
            .await?;
        add_labels(inspector, table, &mut evidence.columns).await?;
        mark_sellers(inspector, &mut evidence.columns).await?;
        Ok(evidence)
    }

    /// Whether the operator has said that this column or table does not change what is owed.
    pub fn is_ignored(&self, name: &str) -> bool {
        is_listed(self.ignore, name)
    }

    /// Whether the rows prove that the total includes this tax or net amount, as a net amount of
    /// 100 and a tax of 19 do for a total of 119.
    pub fn is_in_total(&self, column: &Column) -> bool {
        let at = position(self.inspector.table, column);
        self.tax_sums.iter().any(|pair| pair.contains(&at))
    }

    /// Whether `question` is about a column of a related table, and `sql` uses that column.
    pub fn is_about_read_column(&self, question: &Question, sql: &str) -> bool {
        let parts = question
            .subject
            .as_ref()
            .and_then(|subject| subject.rsplit_once('.'));
        parts.is_some_and(|(table, column)| {
            column != "*" && mentions(sql, table) && mentions(sql, column)
        })
    }

    /// Scans the rows that refer to invoices by `reference` and satisfy `condition`. Returns which
    /// invoices have such rows, the sums of their amounts per invoice, and a profile of each
    /// column. `reference` is one of `self.relations`.
    pub async fn follow(
        &self,
        reference: Reference<'a>,
        condition: &str,
    ) -> Result<ReferringRows<'a>, Error> {
        let Reference {
            table, column, key, ..
        } = reference;
        let amounts: Vec<_> = self
            .inspector
            .amount_columns(table)
            .filter(|amount| amount.name != column.name)
            .map(|amount| position(table, amount))
            .collect();
        let positions = self.positions.get(&position(self.inspector.table, key));
        let own = position(table, column);
        let mut columns = profiles(table);
        let mut sums = vec![None; self.invoices.len()];
        let condition = if column.unique {
            condition.to_owned()
        } else {
            self.inspector.in_scope(table, condition)
        };
        self.inspector
            .scan(table, &condition, ROWS_MAX, |cells| {
                let found = cells[own].as_ref().and_then(|key| positions?.get(key));
                for &found in found.into_iter().flatten() {
                    for ((_, profile), cell) in columns.iter_mut().zip(&cells) {
                        profile.add(&self.invoices[found], cell, &self.today);
                    }
                    let sums: &mut Vec<f64> =
                        sums[found].get_or_insert_with(|| vec![0.0; amounts.len()]);
                    for (sum, at) in sums.iter_mut().zip(&amounts) {
                        *sum += cells[*at].as_deref().and_then(number).unwrap_or(0.0);
                    }
                }
            })
            .await?;
        if column.unique {
            add_labels(self.inspector, table, &mut columns).await?;
        }
        let mut rows = ReferringRows {
            with: InvoiceGroup::default(),
            without: InvoiceGroup::default(),
            sums: amounts
                .iter()
                .map(|at| (&table.columns[*at], AmountComparison::default()))
                .collect(),
            columns,
        };
        for (invoice, sums) in self.invoices.iter().zip(&sums) {
            match sums {
                Some(_) => rows.with.add(invoice, invoice.owed),
                None => rows.without.add(invoice, invoice.owed),
            }
            for (at, (_, amounts)) in rows.sums.iter_mut().enumerate() {
                amounts.add(invoice, sums.as_ref().map_or(0.0, |sums| sums[at]));
            }
        }
        rows.sums.retain(|(column, sums)| {
            let values = &rows.columns[position(table, column)].1;
            let is_code = column.is_integer() && values.all.rows > 0 && values.largest <= CODE_MAX;
            sums.equals_total.rows > 0 || !(values.has_dates() || is_code)
        });
        rows.sums.sort_by_key(|(column, comparison)| {
            std::cmp::Reverse((
                comparison.equals_total.rows,
                !column.is_integer(),
                comparison.nonzero.weight() as u64,
            ))
        });
        Ok(rows)
    }
}

impl TableInspector<'_> {
    /// Whether the column is a number, and neither a key nor a code.
    pub fn may_be_amount(&self, table: &TableSchema, column: &Column) -> bool {
        let name = &column.name;
        // Beside amounts with decimal places, the whole number `move` is a key to `account_move`.
        let is_bare_key = || {
            matches!(
                Hint::of(column),
                None | Some(Hint::Ordinary | Hint::Party | Hint::Seller | Hint::Removal)
            ) && !has_word(name, MONEY)
                && self.table.columns.iter().any(has_fraction)
                && self.tables.iter().any(|other| points_at(name, &other.name))
        };
        let is_code =
            || names_code(name) || is_staff(name) || has_word(name, POSITIONS) || is_bare_key();
        column.is_number() && !self.is_key(table, column) && !(is_whole(column) && is_code())
    }

    /// Returns the columns of `table` that may be amounts.
    pub fn amount_columns<'t>(&self, table: &'t TableSchema) -> impl Iterator<Item = &'t Column> {
        table
            .columns
            .iter()
            .filter(move |column| self.may_be_amount(table, column))
    }

    /// Whether the column is unique, is a foreign key, or has the name of a key.
    pub fn is_key(&self, table: &TableSchema, column: &Column) -> bool {
        column.unique
            || is_key(&column.name)
            || ends_with_id(&column.name)
            || self.foreign_key(table, column).is_some()
    }
}

/// Whether `name` is in a list that an option has split at commas, also at those in `name`.
pub fn is_listed(list: &[String], name: &str) -> bool {
    let mut parts = name.split(',');
    parts.all(|part| list.iter().any(|entry| entry == part))
}

/// Returns the position of each tax of the invoice, paired with that of each other amount.
fn tax_pairs(inspector: &TableInspector<'_>) -> Vec<[usize; 2]> {
    let table = inspector.table;
    let amounts = || inspector.amount_columns(table);
    let mut pairs = Vec::new();
    for tax in amounts().filter(|column| Hint::of(column) == Some(Hint::Tax)) {
        for other in amounts().filter(|other| other.name != tax.name) {
            pairs.push([position(table, tax), position(table, other)]);
        }
    }
    pairs
}

/// Adds the names behind the values of each column that has few.
async fn add_labels<'a>(
    inspector: &TableInspector<'a>,
    table: &TableSchema,
    columns: &mut [(&'a Column, ColumnProfile)],
) -> Result<(), Error> {
    for (column, profile) in columns {
        if profile.has_all_values() && !column.unique {
            let values: Vec<_> = profile.texts().cloned().collect();
            profile.labels = inspector.labels(table, column, &values).await?;
        }
    }
    Ok(())
}

/// Marks the keys that could name the seller, unless the name of a column says that it does. Every
/// row has such a key, and it points to one of a handful of named rows.
async fn mark_sellers<'a>(
    inspector: &TableInspector<'a>,
    columns: &mut [(&'a Column, ColumnProfile)],
) -> Result<(), Error> {
    if columns
        .iter()
        .any(|(column, _)| Hint::of(column) == Some(Hint::Seller))
    {
        return Ok(());
    }
    for (column, profile) in columns {
        if let Some(link) = inspector.link(column)
            && profile.unset.rows == 0
            && profile.labels.0.len() > 1
            && may_list_sellers(&link.table.name)
        {
            let rows = inspector.newest(link.table, "1 = 1").await?;
            profile.may_name_seller = rows.len() <= SELLERS_MAX;
        }
    }
    Ok(())
}

fn profiles(table: &TableSchema) -> Vec<(&Column, ColumnProfile)> {
    table
        .columns
        .iter()
        .map(|column| (column, ColumnProfile::default()))
        .collect()
}
