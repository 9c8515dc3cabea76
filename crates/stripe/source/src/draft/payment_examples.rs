//! Reads the application's newest payments, and finds the rows of which one payment consists.
//!
//! The *entry* is the row that refers to the invoice. It may belong to a *header*, a row in another
//! table that has the whole payment. In a journal, a *counter entry* balances it.

use std::collections::{BTreeMap, BTreeSet};

use super::Drafter;
use super::inspector::{cell, position};
use super::payment_catalogue::{ColumnDefault, defaults};
use super::profile::number;
use super::references::{TableSum, points_at};
use crate::database::Cells;
use crate::error::Error;
use crate::schema::{Column, TableSchema};
use crate::signs::folded;

/// The newest payments, from which the draft learns.
const EXAMPLES_MAX: usize = 200;
/// The rows that are read for them in another table.
const RELATED_ROWS_MAX: usize = 20_000;

/// One of the application's rows, and the row of its invoice.
pub struct Example {
    pub cells: Cells,
    pub invoice: Cells,
}

/// The part that a row plays in a payment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RowKind {
    Header,
    Entry,
    CounterEntry,
}

/// A row that each payment needs.
pub struct PaymentRow<'a> {
    pub kind: RowKind,
    pub table: &'a TableSchema,
    pub amount: &'a Column,
    pub is_negative: bool,
    pub defaults: BTreeMap<String, ColumnDefault>,
    pub examples: Vec<Example>,
}

/// The entry's column `link` holds the `key` of its header.
pub struct Header<'a> {
    pub row: PaymentRow<'a>,
    pub key: &'a Column,
    pub link: &'a Column,
}

/// The rows of one payment.
pub struct PaymentRows<'a> {
    pub header: Option<Header<'a>>,
    pub entry: PaymentRow<'a>,
    pub counter_entry: Option<PaymentRow<'a>>,
}

impl<'a> PaymentRows<'a> {
    /// Returns the row that stands for the whole payment: the header, or else the entry.
    pub fn first(&self) -> &PaymentRow<'a> {
        self.header
            .as_ref()
            .map_or(&self.entry, |header| &header.row)
    }

    /// Returns the rows in the order of their INSERTs.
    pub fn all(&self) -> Vec<&PaymentRow<'a>> {
        let header = self.header.iter().map(|header| &header.row);
        let entries = [&self.entry].into_iter().chain(&self.counter_entry);
        header.chain(entries).collect()
    }
}

impl PaymentRow<'_> {
    /// Returns the value of `column` in each example.
    pub fn values(&self, column: &Column) -> Vec<Option<&str>> {
        let at = position(self.table, column);
        let cells = self.examples.iter().map(|example| &example.cells[at]);
        cells.map(Option::as_deref).collect()
    }

    /// Returns the name of `column` in `--payment-value`.
    pub fn option_name(&self, column: &Column) -> String {
        match self.kind {
            RowKind::Header => format!("{}.{}", self.table.name, column.name),
            RowKind::Entry => column.name.clone(),
            RowKind::CounterEntry => format!("counter.{}", column.name),
        }
    }
}

impl<'a> Drafter<'a> {
    /// Reads the newest rows that `sum` counts, and their headers and counter entries.
    pub(super) async fn payment_rows(&self, sum: &TableSum<'a>) -> Result<PaymentRows<'a>, Error> {
        let inspector = &self.inspector;
        let table = sum.reference.table;
        let link = position(table, sum.reference.column);
        let key = position(inspector.table, sum.reference.key);
        let mut rows = Vec::new();
        let condition = &inspector.in_scope(table, sum.condition.as_deref().unwrap_or("1 = 1"));
        inspector
            .scan(table, condition, EXAMPLES_MAX, |cells| rows.push(cells))
            .await?;
        let is_invoice = [vec!["1 = 1".to_owned()], self.findings.is_invoice.clone()].concat();
        let keys = rows.iter().map(|row| &row[link]);
        let invoices = self
            .rows_with(
                inspector.table,
                sum.reference.key,
                keys,
                &is_invoice.join(" AND "),
            )
            .await?;
        // A payment of another seller, or for another kind of document, is no example.
        let examples = rows.into_iter().filter_map(|cells| {
            let invoice = invoices.iter().find(|row| row[key] == cells[link])?.clone();
            Some(Example { cells, invoice })
        });
        let mut examples: Vec<_> = examples.collect();
        // `owed` decides the sign of a sum that it deducts. A refund must not decide any other.
        let is_negative = if sum.is_deducted {
            sum.is_negative
        } else {
            is_mostly_negative(table, sum.amount, &examples)
        };
        // A refund has other accounts and kinds than a payment.
        examples.retain(|example| (amount(table, sum.amount, &example.cells) < 0.0) == is_negative);
        let entry = PaymentRow {
            kind: RowKind::Entry,
            table,
            amount: sum.amount,
            is_negative,
            defaults: defaults(inspector.database, table).await?,
            examples,
        };
        Ok(PaymentRows {
            header: self.header(sum, &entry).await?,
            counter_entry: self.counter_entry(sum, &entry).await?,
            entry,
        })
    }

    /// Returns the tables to which `column` of `table` may refer, each with its key: the target of
    /// a foreign key, or else the tables with a similar name.
    pub(super) fn targets(
        &self,
        table: &TableSchema,
        column: &Column,
    ) -> Vec<(&'a TableSchema, &'a Column)> {
        let declared = self.inspector.foreign_key(table, column);
        let target = |other: &'a TableSchema| {
            let mut columns = other.columns.iter().filter(|key| key.readable);
            let key = match declared {
                Some(key) if key.ends_at(other) => {
                    columns.find(|own| own.name.eq_ignore_ascii_case(&key.target_column))
                }
                None if other.schema == table.schema && points_at(&column.name, &other.name) => {
                    columns.find(|key| key.unique && key.is_integer() == column.is_integer())
                }
                Some(_) | None => None,
            };
            Some((other, key.filter(|_| other.name != table.name)?))
        };
        let tables = self.inspector.other_tables().into_iter();
        tables.filter_map(target).collect()
    }

    /// Finds the table to which the entries refer, and in which a row has the sum of its entries.
    /// Without an example, the names must say so.
    async fn header(
        &self,
        sum: &TableSum<'a>,
        entry: &PaymentRow<'a>,
    ) -> Result<Option<Header<'a>>, Error> {
        let links = entry.table.columns.iter().filter(|link| {
            ![sum.reference.column, sum.amount]
                .iter()
                .any(|used| used.name == link.name)
                // An order has the sum of its payments too.
                && self.inspector.table.column(&link.name).is_err()
        });
        for link in links {
            for (table, key) in self.targets(entry.table, link) {
                if let Some(row) = self.header_row(entry, link, table, key).await? {
                    return Ok(Some(Header { row, key, link }));
                }
            }
        }
        Ok(None)
    }

    async fn header_row(
        &self,
        entry: &PaymentRow<'a>,
        link: &Column,
        table: &'a TableSchema,
        key: &Column,
    ) -> Result<Option<PaymentRow<'a>>, Error> {
        let link_at = position(entry.table, link);
        let key_at = position(table, key);
        let ids = entry.examples.iter().map(|example| &example.cells[link_at]);
        let headers = self.rows_with(table, key, ids.clone(), "1 = 1").await?;
        // A header may also pay invoices that are no examples.
        let entries = self.rows_with(entry.table, link, ids, "1 = 1").await?;
        let mut examples = Vec::new();
        let mut sums = Vec::new();
        for cells in headers {
            let belongs = |row: &Cells| row[link_at] == cells[key_at];
            let Some(first) = entry.examples.iter().find(|own| belongs(&own.cells)) else {
                continue;
            };
            let parts = entries.iter().filter(|row| belongs(row));
            let parts = parts.map(|row| amount(entry.table, entry.amount, row));
            sums.push(parts.sum::<f64>().abs());
            let invoice = first.invoice.clone();
            examples.push(Example { cells, invoice });
        }
        let found = self.inspector.amount_columns(table).find(|column| {
            if entry.examples.is_empty() {
                return folded(&table.name).contains("payment")
                    && folded(&column.name).contains("amount");
            }
            let equal = examples.iter().zip(&sums).filter(|(example, sum)| {
                **sum > 0.0 && is_equal(amount(table, column, &example.cells).abs(), **sum)
            });
            2 * equal.count() > examples.len()
        });
        let Some(column) = found else {
            return Ok(None);
        };
        Ok(Some(PaymentRow {
            kind: RowKind::Header,
            table,
            amount: column,
            is_negative: is_mostly_negative(table, column, &examples),
            defaults: defaults(self.inspector.database, table).await?,
            examples,
        }))
    }

    /// Finds the rows that balance the entries, if the rows of most invoices add up to 0. Of the
    /// invoice's rows with the opposite amount, the counter entry shares most values with the
    /// entry.
    async fn counter_entry(
        &self,
        sum: &TableSum<'a>,
        entry: &PaymentRow<'a>,
    ) -> Result<Option<PaymentRow<'a>>, Error> {
        if sum.condition.is_none() {
            return Ok(None);
        }
        let table = entry.table;
        let link = position(table, sum.reference.column);
        let keys = entry.examples.iter().map(|example| &example.cells[link]);
        let journal = self
            .rows_with(table, sum.reference.column, keys, "1 = 1")
            .await?;
        let amount = |row: &Cells| amount(table, entry.amount, row);
        let counter = |example: &Example| {
            let own = journal
                .iter()
                .filter(|row| row[link] == example.cells[link]);
            if !is_equal(own.clone().map(amount).sum(), 0.0) {
                return None;
            }
            let shared = |row: &&Cells| {
                let pairs = row.iter().zip(&example.cells);
                pairs.filter(|(a, b)| a == b).count()
            };
            let opposite = own.filter(|row| is_equal(amount(row), -amount(&example.cells)));
            Some(Example {
                cells: opposite.max_by_key(shared)?.clone(),
                invoice: example.invoice.clone(),
            })
        };
        let examples: Vec<_> = entry.examples.iter().filter_map(counter).collect();
        let is_journal = 2 * examples.len() > entry.examples.len();
        Ok(is_journal.then(|| PaymentRow {
            kind: RowKind::CounterEntry,
            table,
            amount: entry.amount,
            is_negative: !entry.is_negative,
            defaults: entry.defaults.clone(),
            examples,
        }))
    }

    /// Reads the rows that have one of `values` in `column`, and that satisfy `condition`.
    async fn rows_with(
        &self,
        table: &TableSchema,
        column: &Column,
        values: impl Iterator<Item = &Option<String>>,
        condition: &str,
    ) -> Result<Vec<Cells>, Error> {
        let dialect = table.dialect;
        let values: BTreeSet<_> = values.flatten().map(|text| dialect.literal(text)).collect();
        let mut rows = Vec::new();
        if !values.is_empty() {
            let list = values.into_iter().collect::<Vec<_>>().join(", ");
            let condition = format!("{} IN ({list}) AND {condition}", cell(dialect, column));
            self.inspector
                .scan(table, &condition, RELATED_ROWS_MAX, |cells| {
                    rows.push(cells)
                })
                .await?;
        }
        Ok(rows)
    }
}

fn is_mostly_negative(table: &TableSchema, column: &Column, examples: &[Example]) -> bool {
    let is_negative = |example: &&Example| amount(table, column, &example.cells) < 0.0;
    2 * examples.iter().filter(is_negative).count() > examples.len()
}

/// The number in `column` of `row`, or 0.
pub fn amount(table: &TableSchema, column: &Column, row: &Cells) -> f64 {
    let cell = row[position(table, column)].as_deref();
    cell.and_then(number).unwrap_or(0.0)
}

/// Whether two amounts differ by less than half of the smallest minor unit.
pub fn is_equal(a: f64, b: f64) -> bool {
    (a - b).abs() < 0.0005
}
