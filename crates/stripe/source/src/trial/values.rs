//! Judges single values and short lists of rows, for the comparisons of a trial. Pure.

use crate::database::Cells;
use crate::draft::profile::{CODE_MAX, day, is_set, number};
use crate::schema::{Column, TableSchema};
use crate::signs::is_key;

/// Two amounts that differ by less are equal. The smallest minor unit is twice as much.
const NOISE: f64 = 0.0005;
/// Fewer paid invoices share too much by chance, so a column's name or type must support a finding.
pub const PAID_ROWS_TO_TRUST: usize = 3;

/// Whether nine in ten of `items` pass the test. Of fewer than ten, all must pass. False for none.
pub fn nearly_all<T>(items: &[T], test: impl Fn(&T) -> bool) -> bool {
    let passed = items.iter().filter(|item| test(item)).count();
    passed > 0 && 10 * passed >= 9 * items.len()
}

/// Whether more than half of `items` pass the test.
pub fn most<T>(items: &[T], test: impl Fn(&T) -> bool) -> bool {
    2 * items.iter().filter(|item| test(item)).count() > items.len()
}

/// Whether the cell is more than NULL, zero, false or empty text.
pub fn has_value(cell: &Option<String>) -> bool {
    cell.as_deref().is_some_and(is_set)
}

/// Whether the cell is a word or a small number, as a status is. False for NULL.
pub fn is_code(cell: &Option<String>) -> bool {
    cell.as_deref().is_some_and(|text| match number(text) {
        Some(code) => code.fract() == 0.0 && code.abs() <= CODE_MAX,
        None => !text.is_empty() && !text.contains(|c: char| c.is_numeric() || c == '@'),
    })
}

pub fn is_time(column: &Column, cell: &Option<String>) -> bool {
    column.is_time() || cell.as_deref().and_then(day).is_some()
}

/// The cell as a number. NULL and text count as 0.
pub fn amount(cell: &Option<String>) -> f64 {
    cell.as_deref().and_then(number).unwrap_or(0.0)
}

pub fn is_equal(a: f64, b: f64) -> bool {
    (a - b).abs() < NOISE
}

/// The sum of the column at `at`.
pub fn sum(rows: &[Cells], at: usize) -> f64 {
    rows.iter().map(|row| amount(&row[at])).sum()
}

/// Whether the column is a number, and no key.
pub fn may_be_amount(column: &Column) -> bool {
    column.is_number() && !column.unique && !is_key(&column.name)
}

/// The columns of `table` that may be amounts, with their positions.
pub fn amount_columns(table: &TableSchema) -> impl Iterator<Item = (usize, &Column)> {
    let columns = table.columns.iter().enumerate();
    columns.filter(|(_, column)| may_be_amount(column))
}

/// The cell in a sentence.
pub fn shown(cell: &Option<String>) -> String {
    match cell {
        Some(text) if number(text).is_some() => text.clone(),
        Some(text) => format!("{text:?}"),
        None => "NULL".to_owned(),
    }
}

/// A computed amount in a sentence, without the noise of floating point.
pub fn rounded(amount: f64) -> f64 {
    (amount * 1e4).round() / 1e4 + 0.0
}
