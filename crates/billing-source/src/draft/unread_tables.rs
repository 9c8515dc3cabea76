//! Decides from its rows whether a table that refers to the invoices may change the amount owed. If
//! so, it builds a question for the operator.

use super::evidence::{Evidence, ReferringRows};
use super::inspector::DistinctValues;
use super::profile::ColumnProfile;
use super::question::{Question, QuestionRank, guess, option};
use super::references::{Reference, points_at};
use crate::error::Error;
use crate::schema::Column;
use crate::signs::{ColumnSign, folded};

/// The references that are examined, at the cost of one query each. A note names the tables behind
/// further references.
const REFERENCES_MAX: usize = 100;

impl<'a> Evidence<'_, 'a> {
    /// Returns a question for each table that refers to the invoices and may change the amount
    /// owed.
    ///
    /// `is_unread` selects the references to examine, of which it scans the first
    /// [`REFERENCES_MAX`]. `is_in_condition` says that the operator has already dealt with one in a
    /// condition. `is_open` says that the file's amount is what remains after payments.
    pub async fn table_questions(
        &self,
        is_unread: impl Fn(&Reference<'a>) -> bool,
        is_in_condition: impl Fn(&Reference<'a>) -> bool,
        is_open: bool,
    ) -> Result<Vec<Question>, Error> {
        let has_amounts = |reference: &Reference<'_>| {
            let mut amounts = self.inspector.amount_columns(reference.table);
            amounts.any(|own| own.name != reference.column.name)
        };
        let mut unread = self.references.iter().filter(|reference| {
            is_unread(reference) && (!reference.is_weak || has_amounts(reference))
        });
        let mut questions = Vec::new();
        for reference in unread.by_ref().take(REFERENCES_MAX) {
            let rows = self.follow(*reference, "1 = 1").await?;
            // A condition on the table is no answer while the table has money that the amount does
            // not count. Skipping the invoices with a pending payment does not deduct the 150 that
            // were paid for another invoice.
            let is_uncounted = rows
                .sums
                .first()
                .is_some_and(|(_, comparison)| comparison.uncounted.open > 0);
            if let Some(mut question) = self.instalment_question(*reference, &rows) {
                question.advice += &format!(
                    ". If that date is no due date, pass {}",
                    option("ignore", &reference.table.name)
                );
                questions.push(question);
            } else if (is_uncounted || !is_in_condition(reference))
                && !self.is_dismissed(*reference, &rows)
            {
                questions.push(self.table_question(*reference, &rows, is_open));
            }
        }
        unread.for_each(|reference| self.inspector.note_skipped(reference.table));
        Ok(questions)
    }

    /// Returns a question if the referring rows look like instalments: they add up to an open
    /// invoice's total, and some have a date in the future. For example, an invoice of 484 with two
    /// rows of 242, of which one is due in February, owes only 242 today.
    pub fn instalment_question(
        &self,
        reference: Reference<'a>,
        rows: &ReferringRows<'a>,
    ) -> Option<Question> {
        let (date, values) = rows
            .columns
            .iter()
            .find(|(_, profile)| profile.future.open > 0)?;
        let (_, sums) = rows
            .sums
            .iter()
            .find(|(_, comparison)| comparison.equals_total.open > 0)?;
        let table = &reference.table.name;
        let later = format!("NOT ({})", self.is_not_in_future(date, values));
        let none = self.not_exists(reference, Some(&later));
        Some(Question {
            rank: QuestionRank::MissingPart,
            weight: 0.0,
            finding: format!(
                "{table:?} seems to hold instalments: its rows add up to the total of {}, and {:?} is in the future in {} of its rows",
                sums.equals_total, date.name, values.future.open
            ),
            advice: format!(
                "Start again with {} to charge each on its date, or pass {} to wait for the last one",
                option("table", table),
                option("where", &none)
            ),
            answer: guess("where", &none),
        })
    }

    /// Whether the data shows that the referring table does not change the amount owed, so that it
    /// needs no question.
    fn is_dismissed(&self, reference: Reference<'a>, rows: &ReferringRows<'a>) -> bool {
        let is_own = reference.table.name == self.inspector.table.name;
        let is_uniform = self.is_uniform(reference, rows);
        // A table without amounts matters only if it surely refers to some open invoices, and
        // tells them from other invoices.
        let Some((_, sums)) = rows.sums.first() else {
            return reference.is_weak || rows.with.open == 0 || is_uniform;
        };
        // The items of an invoice add up to its total, whether it is paid or not.
        let are_items = rows.with.open > 0
            && rows.with.rows > 2
            && sums.equals_total.rows == sums.all.rows
            && !is_payments_table(reference)
            && is_uniform;
        // A weak reference rests only on small numbers that match ids, so its amounts must confirm
        // it in one of two ways. First, they fit: some open invoice has an amount, fewer than half
        // of the amounts are negative or above the total, and the column is named after no table.
        let is_other_key = self
            .inspector
            .tables
            .iter()
            .any(|table| points_at(&reference.column.name, &table.name));
        let fits =
            sums.nonzero.open > 0 && 2 * sums.misfits.rows < sums.nonzero.rows && !is_other_key;
        // Second, they add up to the total for at least a quarter of the invoices that have such
        // rows, and for at least one. That hardly happens by chance.
        let often_equals_total = 4 * sums.equals_total.rows >= rows.with.rows.max(1);
        let is_coincidence = reference.is_weak && !fits && !often_equals_total;
        are_items || is_coincidence || is_own && rows.with.open == 0
    }

    /// Whether every invoice has referring rows, and those of open and paid invoices look alike.
    /// That tells items from instalments: two instalments of 50 also add up to 100, but one of them
    /// may be paid or due next month.
    fn is_uniform(&self, reference: Reference<'a>, rows: &ReferringRows<'a>) -> bool {
        rows.without.rows == 0
            && !self
                .state_columns(reference, rows)
                .iter()
                .any(|(_, profile)| profile.is_unusual())
    }

    /// Returns the question about one referring table. It offers to leave out the invoices that
    /// have such rows, and to deduct the table's likeliest amount if it has one.
    fn table_question(
        &self,
        reference: Reference<'a>,
        rows: &ReferringRows<'a>,
        is_open: bool,
    ) -> Question {
        let Reference { table, column, .. } = reference;
        let state_columns = self.state_columns(reference, rows);
        let ignore = option("ignore", &table.name);
        let none = self.not_exists(
            reference,
            (rows.without.open == 0 && !state_columns.is_empty()).then_some("..."),
        );
        let skip = option("where", &none);
        let mut question = Question {
            rank: if rows.with.paid == 0 || rows.without.rows == 0 {
                QuestionRank::Differs
            } else {
                QuestionRank::Minor
            },
            weight: rows.with.weight(),
            finding: format!(
                "{:?} refers by {:?} to {}{}",
                table.name,
                column.name,
                rows.with,
                describe_values(&state_columns)
            ),
            advice: format!("Pass {skip} to leave them out, or {ignore}"),
            answer: guess("where", &none),
        };
        let Some((amount, sums)) = rows.sums.first() else {
            return question;
        };
        let is_payments = sums.looks_paid() || is_payments_table(reference);
        question.rank = if is_payments {
            QuestionRank::Payments
        } else if rows.with.open == 0 {
            QuestionRank::NoEffectToday
        } else if self.is_uniform(reference, rows) {
            QuestionRank::Minor
        } else if reference.is_weak || rows.without.rows == 0 {
            QuestionRank::Amount
        } else {
            QuestionRank::Unusual
        };
        question.finding += &format!(
            ". {:?} has a sum for {}{}",
            amount.name,
            sums.nonzero,
            self.equals_total(sums)
        );
        let mut sum = format!("{}.{}", table.name, amount.name);
        if self
            .references
            .iter()
            .filter(|other| other.table.name == table.name)
            .count()
            > 1
        {
            sum += &format!(" BY {}", column.name);
        }
        if !state_columns.is_empty() {
            sum += " WHERE ...";
        }
        let counted = if is_open && is_payments {
            format!(
                "{} if the amount counts these payments already, ",
                option("payments", &sum)
            )
        } else {
            String::new()
        };
        let deduct = option("deduct", &sum);
        question.advice = format!(
            "Pass {counted}{deduct} to charge that much less, {skip} to leave those rows out, or {ignore}"
        );
        question.answer = match question.rank {
            QuestionRank::Payments if is_open => guess("payments", &sum),
            _ if sums.is_surely_paid()
                && state_columns.is_empty()
                && is_payments_table(reference)
                && !reference.is_weak =>
            {
                deduct
            }
            QuestionRank::Minor => guess("ignore", &table.name),
            _ => guess("deduct", &sum),
        };
        question
    }

    /// Returns the flags, dates and lists that may say which of the referring rows count, such as a
    /// payment's state.
    pub fn state_columns<'r>(
        &self,
        reference: Reference<'a>,
        rows: &'r ReferringRows<'a>,
    ) -> Vec<&'r (&'a Column, ColumnProfile)> {
        let is_state_column = |(column, profile): &&(&Column, ColumnProfile)| {
            let is_mark = (profile.is_flag() || profile.has_dates())
                && profile.set.rows > 0
                && profile.unset.rows > 0;
            let is_list = profile.is_list()
                && profile.values.len() > 1
                && !self.inspector.is_key(reference.table, column);
            let is_named = matches!(
                ColumnSign::of(column),
                Some(ColumnSign::Status | ColumnSign::Removed)
            );
            let is_amount = rows
                .sums
                .first()
                .is_some_and(|(own, _)| own.name == column.name);
            (is_mark || is_list || is_named || profile.future.rows > 0)
                && !is_amount
                && column.name != reference.column.name
        };
        rows.columns.iter().filter(is_state_column).collect()
    }

    /// Returns the SQL condition that no row which satisfies `condition` refers to the invoice.
    pub fn not_exists(&self, reference: Reference<'a>, condition: Option<&str>) -> String {
        let rows = reference.subquery(self.inspector, "1", condition);
        format!("NOT EXISTS {rows}")
    }
}

/// Whether the name of the referring table ends with `payment` or `payments`.
pub fn is_payments_table(reference: Reference<'_>) -> bool {
    folded(&reference.table.name)
        .trim_end_matches('s')
        .ends_with("payment")
}

/// Returns a sentence for each column that lists its values, to be appended to a question.
pub fn describe_values(state_columns: &[&(&Column, ColumnProfile)]) -> String {
    state_columns
        .iter()
        .map(|(column, profile)| {
            format!(
                ". {:?} has {}",
                column.name,
                DistinctValues(profile.values.keys().cloned().collect())
            )
        })
        .collect()
}
