//! Adds up the lines to charge by their values in each column that billingctl does not read. The
//! sums show the operator a column that matters, whatever its heading.

use std::collections::BTreeSet;

use billing_explain::typed::{folded, quoted};
use billing_sheets::is_one_of;
use billing_types::Currency;

use super::{
    items::signed_money,
    statuses::{CREDITS, is_mark, is_zero, mark_pairs},
};
use crate::text::{self, counted};

/// Further columns are only listed as ignored.
const COLUMNS_MAX: usize = 256;
/// A column with more values tells lines apart only by being set or empty.
const VALUES_MAX: usize = 12;
/// A mark up to this length may be a part of any word.
const SHORT_MARK_BYTES_MAX: usize = 3;

/// The lines with one value and one currency.
struct Group {
    /// None: the cell is set, and its value does not matter.
    value: Option<String>,
    currency: Currency,
    lines: u64,
    sum_minor: i64,
}

struct Column {
    place: usize,
    heading: String,
    groups: Vec<Group>,
    has_many_values: bool,
}

pub struct UnreadColumns(Vec<Column>);

impl UnreadColumns {
    /// Starts the sums for the first [`COLUMNS_MAX`] of these columns, each given by its place and
    /// heading.
    pub fn new<'a>(headings: impl Iterator<Item = (usize, &'a String)>) -> UnreadColumns {
        let columns = headings.take(COLUMNS_MAX).map(|(place, heading)| Column {
            place,
            heading: heading.clone(),
            groups: Vec::new(),
            has_many_values: false,
        });
        UnreadColumns(columns.collect())
    }

    /// Counts a line and its amount under the value that it has in each column.
    pub fn add(&mut self, row: &[String], sum_minor: i64, currency: Currency) {
        for column in &mut self.0 {
            let value = Some(row.get(column.place).cloned().unwrap_or_default());
            column.add(Group {
                value,
                currency,
                lines: 1,
                sum_minor,
            });
        }
    }

    /// Returns a question for the operator if an unread column seems to mark credits. For example,
    /// an invoice of 80 has `S`, and a credit of 30 has `H`. Without that column, billingd would
    /// take 110.
    pub fn question(&self) -> Option<String> {
        let column = self.0.iter().find(|column| column.marks_credits())?;
        Some(format!(
            "a column seems to mark credits: {}; add {} to --columns to skip them, or pass \
             --ignore-column {} to charge all these lines",
            column.sums(),
            text::quoted(&format!("debit_mark={}", column.heading.replace(',', " "))),
            text::quoted(&column.heading)
        ))
    }

    /// Returns the sums by value of each column that has more than one value.
    pub fn notes(&self) -> impl Iterator<Item = String> {
        self.0
            .iter()
            .filter(|column| column.values().len() > 1)
            .map(|column| format!("not read: {}", column.sums()))
    }
}

impl Column {
    fn add(&mut self, mut new: Group) {
        new.value.take_if(|value| {
            // A date or an amount, and no code such as `1000` or `ZG02`.
            let is_number =
                value.contains(char::is_numeric) && value.contains(['.', ',', '-', '/']);
            let is_unset =
                value.is_empty() || (is_zero(value) && !value.contains(char::is_lowercase));
            (is_number || self.has_many_values) && !is_unset
        });
        let is_same =
            |group: &&mut Group| group.value == new.value && group.currency == new.currency;
        if let Some(group) = self.groups.iter_mut().find(is_same) {
            group.lines += new.lines;
            group.sum_minor = group.sum_minor.saturating_add(new.sum_minor);
        } else if self.values().len() < VALUES_MAX || self.values().contains(&new.value.as_deref())
        {
            self.groups.push(new);
        } else if !self.has_many_values && !self.marks_credits() {
            self.has_many_values = true;
            for group in std::mem::take(&mut self.groups).into_iter().chain([new]) {
                self.add(group);
            }
        }
    }

    fn values(&self) -> BTreeSet<Option<&str>> {
        self.groups
            .iter()
            .map(|group| group.value.as_deref())
            .collect()
    }

    fn marks_credits(&self) -> bool {
        // Negative items are deducted already.
        let mut values: BTreeSet<_> = self
            .groups
            .iter()
            .filter(|group| group.sum_minor >= 0)
            .filter_map(|group| group.value.as_deref())
            .collect();
        let has_empty = values.remove("");
        let count = |mark| values.iter().filter(|value| is_mark(mark, value)).count();
        let heading = folded(&self.heading);
        let names = |mark: &str| mark.len() > SHORT_MARK_BYTES_MAX && heading.contains(mark);
        let is_named = mark_pairs().any(|(debit, credit)| {
            heading == [debit, credit].concat() || (names(debit) && names(credit))
        });
        // Grades from A to D have the letters of a pair too, but several others beside them.
        let has_pair = mark_pairs().any(|(debit, credit)| {
            let debits = count(debit);
            let credits = count(credit);
            let has_debits = debits > 0 || (has_empty && credit == "cr");
            has_debits && credits > 0 && values.len() <= debits + credits + 1
        });
        has_pair
            || values.iter().any(|value| is_one_of(CREDITS, value))
            || (is_named && mark_pairs().all(|(debit, _)| count(debit) < values.len()))
    }

    /// `"Storno" is empty in 2 lines, 130.00 EUR; set in 1 line, 30.00 EUR`
    fn sums(&self) -> String {
        let groups = self.groups.iter().map(|group| {
            let value = match group.value.as_deref() {
                None => "set".to_owned(),
                Some("") => "empty".to_owned(),
                Some(value) => quoted(value),
            };
            let sum = signed_money(group.sum_minor, group.currency);
            format!("{value} in {}, {sum}", counted(group.lines, "line"))
        });
        format!(
            "{} is {}",
            quoted(&self.heading),
            groups.collect::<Vec<_>>().join("; ")
        )
    }
}
