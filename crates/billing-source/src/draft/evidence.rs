//! Collects statistics about the columns of the invoice table, and of each table that refers to it.
//! The questions about unused columns and tables are based on these. The statistics of one column
//! are its *profile*.

use std::collections::BTreeMap;

use super::inspector::{ROWS_MAX, TableInspector, position};
use super::profile::{
    AmountComparison, CODE_MAX, ColumnProfile, InvoiceCategory, InvoiceGroup, SampledInvoice,
    number,
};
use super::references::Reference;
use crate::error::Error;
use crate::schema::{Column, TableSchema};
use crate::signs::is_key;

/// The newest paid invoices, with which the open ones are compared.
pub const PAID_ROWS_MAX: usize = 10_000;

/// How a file reads the invoice table.
pub struct TableReading<'a> {
    pub id: &'a Column,
    /// The amount before payments.
    pub total: Option<&'a Column>,
    /// By id.
    pub invoices: BTreeMap<String, SampledInvoice>,
    /// The category of every row that is not in `invoices`.
    pub others: InvoiceCategory,
}

/// The statistics of the invoice table, with the invoices to which other tables are compared.
pub struct Evidence<'s, 'a> {
    pub inspector: &'s TableInspector<'a>,
    pub references: &'s [Reference<'a>],
    pub columns: Vec<(&'a Column, ColumnProfile)>,
    /// "paid", or "closed" if the file does not tell paid rows from void ones.
    pub paid_word: &'static str,
    /// The open invoices and the newest paid ones.
    invoices: Vec<SampledInvoice>,
    /// Their positions, by the position of a key column and its value.
    positions: BTreeMap<usize, BTreeMap<String, usize>>,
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
    /// Scans the invoice table once, and builds the profile of each column. Keeps the open invoices
    /// and the newest paid ones, for [`Evidence::follow`].
    pub async fn read(
        inspector: &'s TableInspector<'a>,
        references: &'s [Reference<'a>],
        reading: TableReading<'a>,
    ) -> Result<Self, Error> {
        let table = inspector.table;
        let today = format!("SELECT {}", table.dialect.text("current_date"));
        let keys = references
            .iter()
            .map(|reference| (position(table, reference.key), BTreeMap::new()));
        let mut evidence = Evidence {
            inspector,
            references,
            columns: profiles(table),
            paid_word: if reading.others == InvoiceCategory::Paid {
                "closed"
            } else {
                "paid"
            },
            invoices: Vec::new(),
            positions: keys.collect(),
            today: inspector.database.values(&today, &[]).await?.concat(),
        };
        let id = position(table, reading.id);
        let total = reading.total.map(|column| position(table, column));
        let other = SampledInvoice::new(reading.others, 0.0, None);
        let mut paid_rows = 0;
        inspector
            .scan(table, "1 = 1", ROWS_MAX, |cells| {
                let known = cells[id].as_ref().and_then(|id| reading.invoices.get(id));
                let mut invoice = *known.unwrap_or(&other);
                invoice.total = total
                    .and_then(|at| number(cells[at].as_ref()?))
                    .unwrap_or(invoice.total);
                for ((_, profile), cell) in evidence.columns.iter_mut().zip(&cells) {
                    profile.add(&invoice, cell, &evidence.today);
                }
                let is_paid = invoice.category == InvoiceCategory::Paid;
                paid_rows += usize::from(is_paid);
                if invoice.is_open() || is_paid && paid_rows <= PAID_ROWS_MAX {
                    for (key, positions) in &mut evidence.positions {
                        positions.extend(
                            cells[*key]
                                .clone()
                                .map(|value| (value, evidence.invoices.len())),
                        );
                    }
                    evidence.invoices.push(invoice);
                }
            })
            .await?;
        Ok(evidence)
    }

    /// Scans the rows that refer to invoices by `reference` and satisfy `condition`. Returns which
    /// invoices have such rows, the sums of their amounts per invoice, and a profile of each
    /// column. `reference` is one of `self.references`.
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
        self.inspector
            .scan(table, condition, ROWS_MAX, |cells| {
                let Some(&found) = cells[own].as_ref().and_then(|key| positions?.get(key)) else {
                    return;
                };
                for ((_, profile), cell) in columns.iter_mut().zip(&cells) {
                    profile.add(&self.invoices[found], cell, &self.today);
                }
                let sums: &mut Vec<f64> =
                    sums[found].get_or_insert_with(|| vec![0.0; amounts.len()]);
                for (sum, at) in sums.iter_mut().zip(&amounts) {
                    *sum += cells[*at].as_deref().and_then(number).unwrap_or(0.0);
                }
            })
            .await?;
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
    /// Whether the column is a number and no key.
    pub fn may_be_amount(&self, table: &TableSchema, column: &Column) -> bool {
        column.is_number() && !self.is_key(table, column)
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
        column.unique || is_key(&column.name) || self.foreign_key(table, column).is_some()
    }
}

fn profiles(table: &TableSchema) -> Vec<(&Column, ColumnProfile)> {
    table
        .columns
        .iter()
        .map(|column| (column, ColumnProfile::default()))
        .collect()
}
