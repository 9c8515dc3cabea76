//! Compares all that `on_paid` has changed with the invoices that the application has paid, and
//! chooses the rows to show. Pure.

use std::collections::BTreeSet;

use super::changes::TableChange;
use super::columns::RowComparison;
use super::report::{Difference, DifferenceKind, RowRole, TrialTable};
use super::sample::SampledRow;
use super::values::{
    PAID_ROWS_TO_TRUST, amount, amount_columns, has_value, is_code, is_equal, most, nearly_all,
    rounded, shown, sum,
};
use crate::database::Cells;
use crate::draft::constraints::mentions;
use crate::draft::profile::CODE_MAX;
use crate::draft::references::Reference;
use crate::schema::TableSchema;
use crate::signs::{ColumnSign, folded};

/// The rows of one table that are shown for each role.
const SHOWN_ROWS_MAX: usize = 6;

/// The tried invoice, and other invoices to compare it with.
pub struct Sample<'a> {
    pub table: &'a TableSchema,
    pub references: Vec<Reference<'a>>,
    /// The tried invoice is first, as it was before `on_paid`.
    pub due: Vec<SampledRow>,
    pub paid: Vec<SampledRow>,
    /// The tried invoice after `on_paid`. `None`: its row is gone.
    pub after: Option<SampledRow>,
}

/// The facts of one trial.
pub struct Comparison<'a> {
    /// `None`: the table of invoices is unknown.
    pub sample: Option<&'a Sample<'a>>,
    pub changes: &'a [TableChange<'a>],
    /// The amount of the payment, in the unit of the database.
    pub payment: f64,
    /// The invoice's customer and currency.
    pub party: [&'a str; 2],
    /// The statements of `on_paid`.
    pub on_paid: &'a [String],
}

impl Sample<'_> {
    /// Drops each weak reference, unless `is_known` accepts it or its rows add up to the totals of
    /// the paid invoices.
    pub fn drop_coincidences(&mut self, is_known: impl Fn(&Reference<'_>) -> bool) {
        for nth in (0..self.references.len()).rev() {
            let reference = &self.references[nth];
            if reference.is_weak && !is_known(reference) && self.payment_column(nth).is_none() {
                self.references.remove(nth);
                for invoice in self.due.iter_mut().chain(&mut self.paid) {
                    invoice.related.remove(nth);
                }
            }
        }
    }

    /// Whether the column at `at`, summed over the invoice's rows of the `nth` reference, equals a
    /// total of the invoice: an amount that every due invoice has, and that is no paid part.
    fn covers(&self, invoice: &SampledRow, nth: usize, at: usize) -> bool {
        let sum = sum(&invoice.related[nth], at).abs();
        amount_columns(self.table).any(|(total, column)| {
            let smallest = if column.is_integer() { CODE_MAX } else { 1.0 };
            sum > smallest
                && is_equal(sum, amount(&invoice.cells[total]).abs())
                && self.due.iter().all(|due| has_value(&due.cells[total]))
                && ColumnSign::of(column) != Some(ColumnSign::PaidAmount)
        })
    }

    /// The position of the column in the `nth` reference that covers paid invoices and no due ones.
    fn payment_column(&self, nth: usize) -> Option<usize> {
        let mut columns = amount_columns(self.references[nth].table).map(|(at, _)| at);
        columns.find(|at| {
            let covers = |invoice: &SampledRow| self.covers(invoice, nth, *at);
            // Other paid invoices are credited or written off.
            let is_usual = most(&self.paid, covers)
                || names_payments(self.references[nth].table) && self.paid.iter().any(covers);
            is_usual && !most(&self.due, covers)
        })
    }

    /// Says what the paid invoices have in the table of the `nth` reference, if due ones lack it.
    fn rows_of_paid_invoices(&self, nth: usize) -> Option<String> {
        let table = self.references[nth].table;
        let has_rows = |invoice: &SampledRow| !invoice.related[nth].is_empty();
        let with_rows = self.paid.iter().filter(|paid| has_rows(paid)).count();
        let is_mark = |has: &dyn Fn(&SampledRow) -> bool| {
            self.paid.len() >= PAID_ROWS_TO_TRUST
                && nearly_all(&self.paid, has)
                && !most(&self.due, has)
        };
        let is_named = folded(&table.name)
            .trim_end_matches('s')
            .ends_with("payment");
        if is_named && with_rows > 0 || self.payment_column(nth).is_some() || is_mark(&has_rows) {
            let paid = self.paid.len();
            return Some(format!("rows for {with_rows} of {paid} paid invoices"));
        }
        // A journal has rows for every invoice, and rows of a further kind for a paid one.
        let rows = &self.paid.iter().find(|paid| has_rows(paid))?.related[nth];
        let mut cells = rows.iter().flat_map(|row| row.iter().enumerate());
        let (at, value) = cells.find(|(at, value)| {
            let has_kind =
                |invoice: &SampledRow| invoice.related[nth].iter().any(|row| row[*at] == **value);
            is_code(value) && is_mark(&has_kind)
        })?;
        let name = &table.columns[at].name;
        Some(format!(
            "a row with {name:?} = {} for the paid invoices",
            shown(value)
        ))
    }

    /// The position of the first reference from `table`.
    fn reference_from(&self, table: &TableSchema) -> Option<usize> {
        let mut references = self.references.iter();
        references.position(|reference| std::ptr::eq(reference.table, table))
    }
}

impl<'a> Comparison<'a> {
    /// Returns the differences, the gravest first and one for each column, and notes.
    pub fn differences(&self) -> (Vec<Difference>, Vec<String>) {
        let mut differences = Vec::new();
        let mut notes = Vec::new();
        for change in self.changes {
            differences.extend(self.doubled_updates(change));
            differences.extend(self.wrong_amounts(change));
            differences.extend(self.incomplete_rows(change, &mut notes));
        }
        if let Some(sample) = self.sample {
            differences
                .extend(self.compare_rows(sample, sample.table, |invoice| Some(&invoice.cells)));
            for nth in 0..sample.references.len() {
                differences.extend(self.compare_related(sample, nth));
            }
        }
        differences.sort_by_key(|difference| difference.kind);
        let mut seen = BTreeSet::new();
        differences.retain(|found| seen.insert((found.table.clone(), found.column.clone())));
        (differences, notes)
    }

    /// Compares the one row that each invoice has in `table`. Returns nothing if one has not.
    fn compare_rows(
        &self,
        sample: &'a Sample<'a>,
        table: &'a TableSchema,
        row: impl Fn(&'a SampledRow) -> Option<&'a Cells>,
    ) -> Vec<Difference> {
        let comparison = || {
            Some(RowComparison {
                table,
                before: row(sample.due.first()?)?,
                after: row(sample.after.as_ref()?)?,
                paid: sample.paid.iter().map(&row).collect::<Option<_>>()?,
                due: sample.due.iter().map(&row).collect::<Option<_>>()?,
                payment: self.payment,
                party: self.party,
            })
        };
        comparison().map_or(Vec::new(), |rows| rows.differences())
    }

    fn compare_related(&self, sample: &'a Sample<'a>, nth: usize) -> Vec<Difference> {
        let table = sample.references[nth].table;
        let mut differences =
            self.compare_rows(sample, table, |invoice| match &invoice.related[nth][..] {
                [row] => Some(row),
                _ => None,
            });
        if differences.is_empty()
            && self.change_of(table).is_none()
            && let Some(rows) = sample.rows_of_paid_invoices(nth)
        {
            let predicate = format!("got no row, but has {rows}");
            let kind = DifferenceKind::MissingRows;
            differences.push(Difference::at(kind, &table.name, None, &predicate));
        }
        differences
    }

    /// Finds the amounts that have moved by twice the payment, as when `on_paid` and a trigger both
    /// raise the paid amount.
    fn doubled_updates(&self, change: &TableChange<'_>) -> Vec<Difference> {
        let mut differences = Vec::new();
        for (before, after) in &change.updated {
            for (at, column) in amount_columns(change.table) {
                let moved = (amount(&after[at]) - amount(&before[at])).abs();
                if is_equal(moved, 2.0 * self.payment) {
                    let predicate = format!(
                        "goes from {} to {}, so the payment of {} is booked twice. A trigger may do what on_paid does",
                        shown(&before[at]),
                        shown(&after[at]),
                        self.payment
                    );
                    let kind = DifferenceKind::BookedTwice;
                    let name = Some(&*column.name);
                    differences.push(Difference::at(kind, &change.table.name, name, &predicate));
                }
            }
        }
        differences
    }

    /// Compares the amounts in the new rows with the payment, and with the rows of paid invoices.
    fn wrong_amounts(&self, change: &TableChange<'_>) -> Vec<Difference> {
        let table = change.table;
        let mut differences = Vec::new();
        let paid = self.paid_rows_by_invoice(table);
        let payment_column = self
            .sample
            .and_then(|sample| sample.payment_column(sample.reference_from(table)?));
        for (at, column) in amount_columns(table).filter(|_| !change.added.is_empty()) {
            let added = sum(&change.added, at);
            let carriers = change.added.iter();
            let carriers = carriers.filter(|row| is_equal(amount(&row[at]).abs(), self.payment));
            let carriers = carriers.count();
            // A journal with a column for debit or credit has each amount twice.
            let has_pair = |rows: &&[Cells]| {
                let values: Vec<_> = rows.iter().map(|row| &row[at]).collect();
                values.iter().collect::<BTreeSet<_>>().len() < values.len()
            };
            let is_single = if paid.is_empty() {
                names_payments(table)
            } else {
                !most(&paid, has_pair)
            };
            let is_balanced = |rows: &&[Cells]| {
                is_equal(sum(rows, at), 0.0) && rows.iter().any(|row| has_value(&row[at]))
            };
            let is_negative = most(&paid, |rows| sum(rows, at) < 0.0);
            let sign = if is_negative { -1.0 } else { 1.0 };
            let expected = sign * self.payment;
            let is_right = is_equal(added, expected) || self.clears_balance(sign * added);
            let (kind, predicate) = if carriers > 1 && added.abs() > 1.5 * self.payment && is_single
            {
                let predicate = format!(
                    "has the payment of {} in {carriers} new rows, so it is booked twice. A trigger may do what on_paid does",
                    self.payment
                );
                (DifferenceKind::BookedTwice, predicate)
            } else if nearly_all(&paid, is_balanced) && !is_equal(added, 0.0) {
                let predicate = format!(
                    "adds up to {} in the new rows, but to 0 for each paid invoice: the counter entry is missing",
                    rounded(added)
                );
                (DifferenceKind::Amount, predicate)
            } else if nearly_all(&paid, is_balanced)
                && let Some(row) = change.added.iter().find(|row| is_reversed(row, at, &paid))
            {
                let predicate = format!(
                    "is {} in a new row, but the application's rows of that kind have the opposite sign",
                    shown(&row[at])
                );
                (DifferenceKind::Amount, predicate)
            } else if payment_column == Some(at) && !is_right {
                let predicate = format!(
                    "adds up to {} in the new rows, but the application would book {expected}",
                    rounded(added)
                );
                (DifferenceKind::Amount, predicate)
            } else {
                continue;
            };
            let name = Some(&*column.name);
            differences.push(Difference::at(kind, &table.name, name, &predicate));
        }
        differences
    }

    /// Whether `on_paid` has lowered a column of the invoice from `booked` to 0. That is the
    /// payment in the application's own unit, which `owed` may have converted.
    fn clears_balance(&self, booked: f64) -> bool {
        let Some(sample) = self.sample else {
            return false;
        };
        let Some((before, after)) = sample.due.first().zip(sample.after.as_ref()) else {
            return false;
        };
        amount_columns(sample.table).any(|(at, _)| {
            booked > 0.0
                && is_equal(amount(&before.cells[at]), booked)
                && !has_value(&after.cells[at])
        })
    }

    /// Finds the columns that the application fills, and that the new rows leave empty or give an
    /// unknown status. A column that `on_paid` sets to NULL on purpose is only a note.
    fn incomplete_rows(
        &self,
        change: &TableChange<'_>,
        notes: &mut Vec<String>,
    ) -> Vec<Difference> {
        let table = change.table;
        let mut examples: Vec<&Cells> = self
            .paid_rows_by_invoice(table)
            .into_iter()
            .flatten()
            .collect();
        if examples.is_empty() {
            examples.extend(&change.others);
        }
        let mut differences = Vec::new();
        for (at, column) in table.columns.iter().enumerate() {
            let is_filled = |row: &&Cells| row[at].as_deref().is_some_and(|text| !text.is_empty());
            let Some(example) = examples.iter().find(|row| has_value(&row[at])) else {
                continue;
            };
            let is_new = |row: &&Cells| examples.iter().all(|other| other[at] != row[at]);
            let is_status = ColumnSign::of(column) == Some(ColumnSign::Status);
            let usual = shown(&example[at]);
            let empty = change.added.iter().find(|row| !is_filled(row));
            let (kind, predicate) = if empty.is_some() && nearly_all(&examples, is_filled) {
                let predicate = format!(
                    "is empty in the new row, but the application fills it, for example with {usual}"
                );
                (DifferenceKind::Column, predicate)
            } else if let Some(row) = change.added.iter().find(is_new).filter(|_| is_status) {
                let predicate = format!(
                    "is {} in the new row, but the application writes values such as {usual}",
                    shown(&row[at])
                );
                (DifferenceKind::Status, predicate)
            } else {
                continue;
            };
            let difference = Difference::at(kind, &table.name, Some(&column.name), &predicate);
            let is_intended = |sql: &String| {
                [&*table.name, &*column.name, "null"]
                    .iter()
                    .all(|word| mentions(sql, word))
            };
            if empty.is_some() && self.on_paid.iter().any(is_intended) {
                notes.push(format!("{}; on_paid says NULL", difference.text));
            } else {
                differences.push(difference);
            }
        }
        differences
    }

    fn change_of(&self, table: &TableSchema) -> Option<&'a TableChange<'a>> {
        let mut changes = self.changes.iter();
        changes.find(|change| std::ptr::eq(change.table, table))
    }

    /// The rows in `table` of each paid invoice that has any.
    fn paid_rows_by_invoice(&self, table: &TableSchema) -> Vec<&'a [Cells]> {
        let Some(sample) = self.sample else {
            return Vec::new();
        };
        let Some(nth) = sample.reference_from(table) else {
            return Vec::new();
        };
        let rows = sample.paid.iter().map(|invoice| &invoice.related[nth][..]);
        rows.filter(|rows| !rows.is_empty()).collect()
    }

    /// Returns the rows to show: the invoice beside a paid one, the rows that belong to either, and
    /// all other changed rows.
    pub fn tables(&self) -> Vec<TrialTable> {
        let mut tables: Vec<&TableSchema> = Vec::new();
        let invoices = self.sample.map(|sample| sample.table);
        let changed = self.changes.iter().map(|change| change.table);
        let references = self.sample.iter().flat_map(|sample| &sample.references);
        let related = references.map(|reference| reference.table);
        for table in invoices.into_iter().chain(changed).chain(related) {
            if !tables.iter().any(|listed| std::ptr::eq(*listed, table)) {
                tables.push(table);
            }
        }
        let shown = tables.into_iter().map(|table| self.shown_table(table));
        shown.filter(|table| !table.rows.is_empty()).collect()
    }

    fn shown_table(&self, table: &TableSchema) -> TrialTable {
        let is_invoices = |sample: &Sample<'_>| std::ptr::eq(sample.table, table);
        let rows_of = |invoice: Option<&'a SampledRow>| -> Vec<&'a Cells> {
            let Some((sample, invoice)) = self.sample.zip(invoice) else {
                return Vec::new();
            };
            match sample.reference_from(table) {
                Some(nth) => invoice.related[nth].iter().collect(),
                None if is_invoices(sample) => vec![&invoice.cells],
                None => Vec::new(),
            }
        };
        let mut unchanged = rows_of(self.sample.and_then(|sample| sample.after.as_ref()));
        let paid = rows_of(self.sample.and_then(|sample| sample.paid.first()));
        let mut rows = Vec::new();
        let change = self.change_of(table);
        if let Some(change) = change {
            unchanged.retain(|row| change.others.contains(row));
            for (before, after) in &change.updated {
                rows.extend([(RowRole::Before, before), (RowRole::After, after)]);
            }
            rows.extend(change.added.iter().map(|row| (RowRole::Added, row)));
            rows.extend(change.removed.iter().map(|row| (RowRole::Removed, row)));
        }
        let example = change
            .filter(|change| paid.is_empty() && !change.added.is_empty())
            .and_then(|change| change.others.last());
        rows.extend(unchanged.into_iter().map(|row| (RowRole::Unchanged, row)));
        rows.extend(paid.into_iter().map(|row| (RowRole::Paid, row)));
        rows.extend(example.map(|row| (RowRole::Example, row)));
        let mut shown = TrialTable {
            name: table.name.clone(),
            has_invoices: self.sample.is_some_and(is_invoices),
            columns: table.columns.iter().map(|own| own.name.clone()).collect(),
            rows: Vec::new(),
            omitted_rows: 0,
        };
        for (role, row) in rows {
            let alike = shown.rows.iter().filter(|(other, _)| *other == role);
            if alike.count() < SHOWN_ROWS_MAX {
                shown.rows.push((role, row.clone()));
            } else {
                shown.omitted_rows += 1;
            }
        }
        shown
    }
}

/// Whether the amount at `at` is on the wrong side of a journal: `row` shares a value, such as its
/// account, with rows of the `paid` invoices that nearly all have the opposite sign.
fn is_reversed(row: &Cells, at: usize, paid: &[&[Cells]]) -> bool {
    let mut shared = (0..row.len()).filter(|other| *other != at && has_value(&row[*other]));
    shared.any(|shared| {
        let rows = paid.iter().copied().flatten();
        let alike: Vec<_> = rows.filter(|other| other[shared] == row[shared]).collect();
        alike.len() >= PAID_ROWS_TO_TRUST
            && nearly_all(&alike, |other| amount(&other[at]) * amount(&row[at]) < 0.0)
    })
}

/// Whether the table's name says that it has to do with payments.
fn names_payments(table: &TableSchema) -> bool {
    let name = folded(&table.name);
    name.contains("payment") || name.contains("receipt")
}
