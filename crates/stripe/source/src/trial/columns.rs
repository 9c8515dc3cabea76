//! Compares one row after `on_paid` with the same row of invoices that the application has paid.
//! Pure.
//!
//! Ids, times and amounts differ between any two invoices. So only a *mark of payment* counts:
//! something that nearly all paid invoices have, and most due invoices lack.

use std::collections::BTreeSet;

use super::report::{Difference, DifferenceKind};
use super::values::{
    PAID_ROWS_TO_TRUST, amount, amount_columns, has_value, is_code, is_equal, is_time,
    may_be_amount, most, nearly_all, shown,
};
use crate::database::Cells;
use crate::schema::{Column, TableSchema};
use crate::signs::{ColumnSign, folded, is_key};

/// Parts of the name of a column that describes a payment.
const PAYMENT_WORDS: [&str; 6] = ["pay", "paid", "transaction", "charge", "receipt", "settle"];
/// With more values among the paid rows, a column is no status.
const PAID_STATUSES_MAX: usize = 3;

/// The rows of one table in which each invoice has exactly one row.
pub struct RowComparison<'a> {
    pub table: &'a TableSchema,
    pub before: &'a Cells,
    pub after: &'a Cells,
    pub paid: Vec<&'a Cells>,
    /// They include `before`.
    pub due: Vec<&'a Cells>,
    /// The amount of the payment, in the unit of the database.
    pub payment: f64,
    /// The invoice's customer and currency, which say nothing about a payment.
    pub party: [&'a str; 2],
}

impl RowComparison<'_> {
    /// Returns at most one difference for each column.
    pub fn differences(&self) -> Vec<Difference> {
        let columns = self.table.columns.iter().enumerate();
        columns
            .filter_map(|(at, column)| {
                let (kind, predicate) = self
                    .open_balance(at, column)
                    .or_else(|| self.wrong_paid_amount(at, column))
                    .or_else(|| self.other_status(at, column))
                    .or_else(|| self.not_set(at, column))
                    .or_else(|| self.not_cleared(at))?;
                let name = Some(&*column.name);
                Some(Difference::at(kind, &self.table.name, name, &predicate))
            })
            .collect()
    }

    /// The column was the amount owed, and is 0 in the paid rows but not in this one.
    fn open_balance(&self, at: usize, column: &Column) -> Option<(DifferenceKind, String)> {
        let is_balance = ColumnSign::of(column) == Some(ColumnSign::OpenAmount)
            || may_be_amount(column) && is_equal(amount(&self.before[at]).abs(), self.payment);
        let is_zero = |row: &&Cells| is_equal(amount(&row[at]), 0.0);
        (is_balance && nearly_all(&self.paid, is_zero) && !is_zero(&self.after)).then(|| {
            let predicate = format!("{}, but 0 in the paid rows", self.outcome(at));
            (DifferenceKind::Amount, predicate)
        })
    }

    /// The column reaches another one, the total, in the paid rows but not in this one.
    fn wrong_paid_amount(&self, at: usize, column: &Column) -> Option<(DifferenceKind, String)> {
        let is_plausible = self.has_enough_paid_rows()
            || ColumnSign::of(column) == Some(ColumnSign::PaidAmount)
            || self.due.iter().any(|row| !has_value(&row[at]));
        if !may_be_amount(column) || !is_plausible {
            return None;
        }
        let (total_at, total) = amount_columns(self.table).find(|(total, _)| {
            let reaches = |row: &&Cells| is_equal(amount(&row[at]), amount(&row[*total]));
            let lacks = amount(&self.before[*total]) - amount(&self.before[at]);
            lacks > self.payment / 2.0
                && self.paid.iter().any(|row| has_value(&row[at]))
                && nearly_all(&self.paid, reaches)
                && !most(&self.due, reaches)
        })?;
        (!is_equal(amount(&self.after[at]), amount(&self.after[total_at]))).then(|| {
            let predicate = format!(
                "{}, but in the paid rows it equals {:?}, which is {}",
                self.outcome(at),
                total.name,
                shown(&self.after[total_at])
            );
            (DifferenceKind::Amount, predicate)
        })
    }

    /// The column has a code that no paid row has.
    fn other_status(&self, at: usize, column: &Column) -> Option<(DifferenceKind, String)> {
        let after = &self.after[at];
        let values: BTreeSet<_> = self.paid.iter().map(|row| &row[at]).collect();
        let is_list = (1..=PAID_STATUSES_MAX).contains(&values.len())
            && values.iter().all(|value| is_code(value))
            && (column.is_integer() || !may_be_amount(column));
        let is_party = after
            .as_deref()
            .is_some_and(|text| self.party.contains(&text));
        if !is_list || is_party || values.contains(after) {
            return None;
        }
        let sign = ColumnSign::of(column);
        let is_named = matches!(sign, Some(ColumnSign::Status | ColumnSign::Settled));
        // A value that `on_paid` has chosen, such as the method "card", may well be new.
        let is_mark = self.has_enough_paid_rows()
            && *after == self.before[at]
            && !is_key(&column.name)
            && self.paid.iter().all(|row| has_value(&row[at]))
            && self.due.iter().all(|row| !values.contains(&row[at]));
        (is_named || is_mark).then(|| {
            let values: Vec<_> = values.into_iter().map(shown).collect();
            let predicate = format!(
                "{}, but {} in the paid rows",
                self.outcome(at),
                values.join(" or ")
            );
            (DifferenceKind::Status, predicate)
        })
    }

    /// The column is set in the paid rows, but not in this one.
    fn not_set(&self, at: usize, column: &Column) -> Option<(DifferenceKind, String)> {
        let is_set = |row: &&Cells| has_value(&row[at]);
        let example = &self.paid.iter().find(|row| is_set(row))?[at];
        let name = folded(&column.name);
        let is_plausible = self.has_enough_paid_rows()
            || is_time(column, example)
            || PAYMENT_WORDS.iter().any(|word| name.contains(word));
        let is_mark = nearly_all(&self.paid, is_set) && !most(&self.due, is_set);
        (is_plausible && is_mark && !is_set(&self.after)).then(|| {
            let predicate = format!(
                "{}, but is set in the paid rows, for example to {}",
                self.outcome(at),
                shown(example)
            );
            (DifferenceKind::Column, predicate)
        })
    }

    /// The column is set in every due row and in no paid row, and stays set in this one.
    fn not_cleared(&self, at: usize) -> Option<(DifferenceKind, String)> {
        let is_set = |row: &&Cells| has_value(&row[at]);
        let is_mark = self.has_enough_paid_rows()
            && self.due.len() > 1
            && self.due.iter().all(is_set)
            && !self.paid.iter().any(is_set);
        (is_mark && is_set(&self.after)).then(|| {
            let predicate = format!("{}, but is not set in the paid rows", self.outcome(at));
            (DifferenceKind::Column, predicate)
        })
    }

    fn has_enough_paid_rows(&self) -> bool {
        self.paid.len() >= PAID_ROWS_TO_TRUST
    }

    /// Such as `stays NULL` or `becomes 80`.
    fn outcome(&self, at: usize) -> String {
        let verb = if self.before[at] == self.after[at] {
            "stays"
        } else {
            "becomes"
        };
        format!("{verb} {}", shown(&self.after[at]))
    }
}
