//! Decides from its rows whether a table that is related to the invoices may change the amount
//! owed. If so, it builds a question for the operator.

use super::evidence::{Evidence, ReferringRows};
use super::hints::{Hint, PayerName, has_word, is_payments_name, is_staff, names_code};
use super::inspector::{DistinctValues, Link, has_fraction, is_document};
use super::profile::{AmountComparison, ColumnProfile};
use super::question::{Answer, Offer, Question, QuestionRank};
use super::references::{Reference, points_at};
use crate::error::Error;
use crate::schema::Column;
use crate::signs::ColumnSign;

/// The references that are examined, at the cost of one query each. A note names the tables behind
/// further references.
const REFERENCES_MAX: usize = 100;
/// The columns of a table by whose values one question offers to leave invoices out.
const STATE_COLUMNS_MAX: usize = 3;

impl<'a> Evidence<'_, 'a> {
    /// Returns the questions about the tables that refer to the invoices.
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
        let mut unread = self.relations.children.iter().filter(|reference| {
            is_unread(reference)
                && !self.is_ignored(&self.inspector.subject(reference.table))
                && (!reference.is_weak || has_amounts(reference))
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
            if let Some(question) = self.instalment_question(*reference, &rows) {
                questions.push(question);
            } else if (is_uncounted || !is_in_condition(reference))
                && !self.is_dismissed(*reference, &rows)
            {
                questions.push(self.table_question(*reference, &rows, is_open));
            }
            if reference.column.unique && !reference.is_weak {
                questions.extend(self.row_questions(*reference, &rows, true));
            }
        }
        unread.for_each(|reference| self.inspector.note_skipped(reference.table));
        Ok(questions)
    }

    /// Returns the questions about the rows that an invoice points to, or shares its id with.
    /// `is_read` says whether the file reads a column of the invoice.
    pub async fn parent_questions(
        &self,
        is_read: impl Fn(&Column) -> bool,
    ) -> Result<Vec<Question>, Error> {
        let mut questions = Vec::new();
        for parent in &self.relations.parents {
            // The author's account may be closed without any effect on the debt.
            let from = &parent.key.name;
            let is_bystander = is_staff(from)
                || is_payments_table(*parent)
                || PayerName::of(from).is_some() && !is_read(parent.key);
            if is_bystander || self.is_ignored(&self.inspector.subject(parent.table)) {
                continue;
            }
            let rows = self.follow(*parent, "1 = 1").await?;
            // An instalment of 60 is not owed while its invoice of 60 is a draft.
            let has_same_amount = rows.sums.iter().any(|(_, sums)| sums.equals_total.open > 0);
            let is_same_document = parent.key.unique || has_same_amount;
            questions.extend(self.row_questions(*parent, &rows, is_same_document));
        }
        Ok(questions)
    }

    /// Returns the questions about the flags of a related row, of which an invoice has at most one.
    /// If that row `is_same_document`, its kinds and its unknown lists count too.
    fn row_questions(
        &self,
        reference: Reference<'a>,
        rows: &ReferringRows<'a>,
        is_same_document: bool,
    ) -> Vec<Question> {
        let inspector = self.inspector;
        let has_seller = inspector
            .table
            .columns
            .iter()
            .any(|column| Hint::of(column) == Some(Hint::Seller));
        let question = |(column, profile): &(&Column, ColumnProfile)| {
            let hint = Hint::of(column);
            let is_flag = profile.is_flag() && (column.is_boolean() || column.is_integer());
            let is_key = inspector.is_key(reference.table, column)
                || column.is_integer() && names_code(&column.name);
            let may_matter = match hint {
                Some(Hint::Removal | Hint::Hold | Hint::Status) => true,
                // The provider's id of a saved card is no other way of paying.
                Some(Hint::OtherPayment) => !profile.texts().any(|text| is_provider_id(text)),
                Some(Hint::Seller) => !has_seller && is_key,
                Some(Hint::Kind | Hint::Settled) => is_same_document,
                Some(_) => false,
                None if is_key || has_fraction(column) => false,
                None => is_flag || is_same_document && profile.is_list(),
            };
            let subject = format!("{}.{}", reference.table.name, column.name);
            let is_copy = is_same_document
                && self.columns.iter().any(|(own, values)| {
                    own.name == column.name
                        && values.has_all_values()
                        && values.open_values().eq(profile.open_values())
                });
            if !may_matter
                || is_copy
                || column.name == reference.column.name
                || self.is_ignored(&subject)
            {
                return None;
            }
            let mut question =
                self.selection_question(Some(reference), column, profile, hint, false)?;
            let is_by_data = question.may_be_listed() || question.rank == QuestionRank::LikeStatus;
            if hint.is_none() && !is_same_document && is_by_data {
                question.rank = QuestionRank::Minor;
            }
            Some(question)
        };
        rows.columns.iter().filter_map(question).collect()
    }

    /// Returns a question if the referring rows look like instalments: they add up to an open
    /// invoice's total, and some have a date in the future. For example, an invoice of 484 with two
    /// rows of 242, of which one is due in February, owes only 242 today.
    pub fn instalment_question(
        &self,
        reference: Reference<'a>,
        rows: &ReferringRows<'a>,
    ) -> Option<Question> {
        let table = &reference.table.name;
        let subject = |date: &Column| format!("{table}.{}", date.name);
        let (date, values) = rows
            .columns
            .iter()
            .find(|(date, profile)| profile.future.open > 0 && !self.is_ignored(&subject(date)))?;
        let (_, sums) = rows
            .sums
            .iter()
            .find(|(_, comparison)| comparison.equals_total.open > 0)?;
        if reference.is_weak && 2 * sums.equals_total.open <= rows.with.open {
            return None;
        }
        let later = format!("NOT ({})", self.is_not_in_future(date, values));
        let later = reference.subquery(self.inspector, "1", Some(&later));
        let finding = format!(
            "{table:?} seems to hold instalments: its rows add up to the total of {}, and {:?} is in the future in {} of its rows",
            sums.equals_total, date.name, values.future.open
        );
        let question = Question::missing_part("Are they instalments?", finding)
            .or_ignore("no, that is no due date", &subject(date))
            .answer(Answer::new("yes: charge each on its date", "table", table))
            .answer(Answer::new(
                "yes: wait for the last one",
                "where",
                format!("NOT EXISTS {later}"),
            ));
        Some(question)
    }

    /// Whether the data shows that the referring table does not change the amount owed, so that it
    /// needs no question.
    fn is_dismissed(&self, reference: Reference<'a>, rows: &ReferringRows<'a>) -> bool {
        let is_own = reference.table.name == self.inspector.table.name;
        let hint = Hint::of_table(&reference.table.name).filter(|_| !is_own);
        let is_alike = self.is_alike(reference, rows);
        // A table without amounts matters only if it surely refers to some open invoices, and
        // tells them from other invoices. A table of void invoices matters before it has a row.
        let Some((_, sums)) = rows.sums.first() else {
            let is_uniform = rows.without.rows == 0 && is_alike;
            return reference.is_weak
                || !hint.is_some_and(Hint::excludes) && (rows.with.open == 0 || is_uniform);
        };
        // The items of an invoice add up to its total, whether it is paid or not.
        let are_items = rows.with.open > 0
            && rows.with.rows > 2
            && rows.without.open == 0
            && sums.equals_total.rows == rows.with.rows
            && !is_payments_table(reference)
            && is_alike;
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

    /// Whether the referring rows of open and paid invoices look alike. That tells items from
    /// instalments: two instalments of 50 also add up to 100, but one of them may be paid or due
    /// next month.
    fn is_alike(&self, reference: Reference<'a>, rows: &ReferringRows<'a>) -> bool {
        let mut columns = self.state_columns(reference, rows).into_iter();
        // Each flag of an invoice's only row has a question of its own.
        reference.column.unique && !reference.is_weak
            || !columns.any(|(_, profile)| profile.is_unusual() || profile.has_alarming_value())
    }

    /// Returns the question about one referring table. It offers to leave out the invoices that
    /// have such rows, and to deduct or add the table's amounts if it has some.
    fn table_question(
        &self,
        reference: Reference<'a>,
        rows: &ReferringRows<'a>,
        is_open: bool,
    ) -> Question {
        let Reference { table, column, .. } = reference;
        let ReferringRows { with, without, .. } = rows;
        let mut state_columns = self.state_columns(reference, rows);
        state_columns
            .retain(|(column, _)| !matches!(Hint::of(column), Some(Hint::Ordinary | Hint::Stamp)));
        state_columns.sort_by_key(|(column, profile)| {
            let is_named = matches!(Hint::of(column), Some(Hint::Status | Hint::Removal));
            (!profile.has_alarming_value(), !is_named)
        });
        state_columns.truncate(STATE_COLUMNS_MAX);
        let mut affected = Vec::new();
        if with.open > 0 || with.covered == 0 {
            affected.push(with.to_string());
        }
        if with.covered > 0 {
            let rows = if with.covered == 1 { "row" } else { "rows" };
            let covered = with.covered;
            affected.push(format!(
                "{covered} open {rows} that the draft finds covered"
            ));
        }
        if with.open == 0 && with.paid > 0 {
            affected.push(format!("{} of the {} rows", with.paid, self.paid_word));
        }
        let mut finding = format!(
            "{:?} refers by {:?} to {}",
            table.name,
            column.name,
            affected.join(", and to ")
        );
        let sums = rows.sums.first().map(|(amount, sums)| {
            finding += &format!(". {:?} has a sum for {}", amount.name, sums.values());
            finding += &self.equals_total(sums);
            sums
        });
        finding += &describe_values(&state_columns);
        let hint = Hint::of_table(&table.name).filter(|_| table.name != self.inspector.table.name);
        let is_payments = sums.is_some_and(|sums| sums.looks_paid()) && hint != Some(Hint::Net);
        let has_alarm = state_columns
            .iter()
            .any(|(_, profile)| profile.has_alarming_value());
        let has_money = sums.is_some_and(|sums| sums.nonzero.open + sums.nonzero.covered > 0);
        let is_partial = sums.is_none() && with.open > 0 && without.open > 0;
        // A journal books the debt as well as its payments, so the sum of its links reaches the
        // total of an unpaid invoice. Only the entries themselves say which are payments.
        let books_debts = hint != Some(Hint::Net)
            && sums.is_some_and(|sums| {
                sums.misfits.rows > 0
                    && 2 * (sums.equals_total.open + sums.misfits.open) > with.open
            });
        let entries = self
            .linked_entries(reference)
            .filter(|_| is_partial || books_debts);
        if let Some(link) = entries {
            finding += &format!(
                ". Its {:?} leads to amounts in {:?}, which no option can deduct",
                link.from.name, link.table.name
            );
        }
        let rank = match hint {
            _ if is_payments || entries.is_some() => QuestionRank::Payments,
            Some(hint) if hint.is_money() && sums.is_some() => QuestionRank::Payments,
            _ if reference.is_weak && without.open == 0 => QuestionRank::Minor,
            _ if reference.is_weak => QuestionRank::Amount,
            Some(hint @ (Hint::Removal | Hint::OtherPayment | Hint::Hold)) => {
                QuestionRank::of_selection(hint)
            }
            Some(Hint::Net | Hint::Ordinary) if !has_money || without.open == 0 => {
                QuestionRank::Minor
            }
            // A credit of 30 for one of ten open invoices must not be dismissed with the list.
            None if has_money && without.open > 0 => QuestionRank::Payments,
            _ if has_alarm || table.name == self.inspector.table.name => QuestionRank::Exclusion,
            _ if with.open + with.covered == 0 => QuestionRank::Minor,
            _ if without.open == 0 && self.is_alike(reference, rows) => QuestionRank::Minor,
            _ if sums.is_some() || hint.is_some_and(Hint::is_money) => QuestionRank::Unusual,
            _ if with.is_rarely_paid(&self.columns[0].1.all) => QuestionRank::Unusual,
            _ => QuestionRank::Differs,
        };
        let mut question = Question::new(rank, "Does it change what is owed?", finding)
            .or_ignore("no", &self.inspector.subject(table));
        question.weight = with.weight();
        let offers = match entries {
            Some(_) => Vec::new(),
            None => self.sum_offers(reference, rows),
        };
        let sum = |label, flag| Answer::new(label, flag, "").one_of("SUM", offers.clone());
        let counted = sum("the amount counts these payments already", "payments");
        let selector = self.relations.selector(reference, None);
        let skip = Answer::new(
            "do not charge an invoice with such a row",
            "skip",
            &selector,
        );
        let only = Answer::new("charge only an invoice with such a row", "only", &selector);
        question = question
            .answer(counted.filter(|_| is_open && rank == QuestionRank::Payments))
            .answer(sum("charge that much less", "deduct"))
            .answer(sum("add it, with its sign", "add"))
            .answer(entries.map(|_| Answer::edit("they are payments: I will deduct them in owed")))
            .answer(skip)
            .answer((sums.is_none() && without.open > 0).then_some(only));
        for (column, profile) in state_columns {
            question = question.answer(self.skip_by(reference, column, profile));
        }
        question
    }

    /// Returns the link from a referring table to the entries of a journal or to payments.
    fn linked_entries(&self, reference: Reference<'a>) -> Option<Link<'a>> {
        let inspector = self.inspector;
        let is_money =
            |column: &Column| has_word(&column.name, "debit amount* betrag* montant importe");
        reference
            .table
            .columns
            .iter()
            .filter(|column| {
                column.name != reference.column.name && PayerName::of(&column.name).is_none()
            })
            .filter_map(|column| inspector.link_from(reference.table, column))
            .find(|link| inspector.amount_columns(link.table).any(is_money))
    }

    /// Offers each amount of the referring table as `--deduct` takes it, the likeliest first.
    pub fn sum_offers(&self, reference: Reference<'a>, rows: &ReferringRows<'a>) -> Vec<Offer> {
        let offer = |(amount, sums): &(&Column, AmountComparison)| {
            let value = self.relations.selector(reference, Some(amount));
            let label = format!("{value:?} for {}", sums.values());
            Offer { value, label }
        };
        let is_used = |(at, (_, sums)): &(usize, &(&Column, AmountComparison))| {
            *at == 0 || sums.nonzero.rows > 0
        };
        let used = rows.sums.iter().enumerate().filter(is_used);
        used.map(|(_, sum)| offer(sum)).collect()
    }

    /// Returns the answer that leaves out an invoice by a column of its referring rows.
    pub fn skip_by(
        &self,
        reference: Reference<'a>,
        column: &Column,
        profile: &ColumnProfile,
    ) -> Option<Answer> {
        let selector = self.relations.selector(reference, Some(column));
        let label = format!(
            "do not charge an invoice with a row whose {:?}",
            column.name
        );
        if profile.has_dates() {
            Some(Answer::new(label + " is set", "skip", selector))
        } else {
            Answer::new(label + " has some values", "skip", selector + "=")
                .some_of(profile.value_offers())
        }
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
            let is_amount = rows.sums.iter().any(|(own, _)| own.name == column.name);
            (is_mark || is_list || is_named || profile.future.rows > 0)
                && !is_amount
                && !is_document(column, profile.texts())
                && column.name != reference.column.name
        };
        rows.columns.iter().filter(is_state_column).collect()
    }
}

/// Whether the name of the referring table ends with a word for payments.
pub fn is_payments_table(reference: Reference<'_>) -> bool {
    is_payments_name(&reference.table.name)
}

fn is_provider_id(value: &str) -> bool {
    ["cus_", "pm_", "card_", "src_", "ba_"]
        .iter()
        .any(|prefix| value.starts_with(prefix))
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
