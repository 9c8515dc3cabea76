//! Applies `--add`, `--deduct` and `--payments`, and asks where the data contradicts them.

use std::collections::BTreeSet;

use super::evidence::{Evidence, ReferringRows};
use super::hints::{Hint, has_word, is_gross, is_quantity};
use super::profile::is_set;
use super::quantities::factors;
use super::question::{Answer, Question, QuestionRank, Setting, escaped};
use super::references::{Reference, TableSum, split};
use super::unread_tables::{describe_values, is_payments_table};
use super::{Drafter, parenthesized};
use crate::error::{Error, setup_error};
use crate::schema::{Column, TableSchema};

impl<'a> Drafter<'a> {
    /// Returns the column of `--deduct` that equals `total` in most paid rows. That is the paid
    /// amount, so a payment must raise it.
    pub(super) async fn deducted_paid_amount(
        &self,
        total: &Column,
    ) -> Result<Option<&'a Column>, Error> {
        let inspector = &self.inspector;
        let is_paid = self.is_paid();
        let columns = self
            .choices
            .deduct
            .iter()
            .filter_map(|name| inspector.table.column(name).ok());
        for column in columns.filter(|column| column.is_number() && total.is_number()) {
            let is_equal = format!(
                "{is_paid} AND abs({} - {}) < 0.0001",
                inspector.number(column),
                inspector.number(total)
            );
            if 2 * inspector.count(&is_equal).await? > inspector.count(&is_paid).await? {
                return Ok(Some(column));
            }
        }
        Ok(None)
    }

    /// Applies `--add`. Returns the SQL terms to append, such as ` + coalesce(fee, 0)`, each with
    /// its column. A number keeps its sign, so an adjustment of -5 lowers the amount.
    pub(super) async fn additions(&mut self) -> Result<Vec<(String, &'a Column)>, Error> {
        let table = self.inspector.table;
        let mut terms = Vec::new();
        for text in self.choices.add.iter().collect::<BTreeSet<_>>() {
            if self.choices.deduct.contains(text) {
                return Err(setup_error!("{text:?} cannot be both added and deducted"));
            }
            if let Ok(column) = table.column(text) {
                require_number(column)?;
                self.findings.examined.insert(&column.name);
                let term = term(&self.inspector.number(column), true);
                self.findings.added_to_total += &term;
                terms.push((term, column));
            } else {
                let sum = self.table_sum(text, false).await?;
                terms.push((term(&self.subquery(&sum), true), sum.amount));
                self.findings.added_sums.push(sum);
            }
        }
        Ok(terms)
    }

    fn subquery(&self, sum: &TableSum<'a>) -> String {
        let value = sum.value(&self.inspector);
        let condition = sum.condition.as_deref();
        sum.reference.subquery(&self.inspector, &value, condition)
    }

    /// Returns the term with which `owed` deducts the sum, and the SQL for that sum as a positive
    /// number. `None`: `owed` does not deduct it.
    pub(super) fn deducted_sum(&self, sum: &TableSum<'a>) -> Option<(String, String)> {
        let subquery = self.subquery(sum);
        let sign = if sum.is_negative { "-" } else { "" };
        let paid = format!("{sign}coalesce({subquery}, 0)");
        sum.is_deducted
            .then(|| (term(&subquery, sum.is_negative), paid))
    }

    /// Applies `--deduct` and `--payments`: adds each sum over another table to the findings.
    /// Returns the SQL terms to append to the amount, such as ` - coalesce(credit, 0)`, each with
    /// its column. A column whose numbers are all negative is added. Fails for a column that is
    /// unknown or no number.
    pub(super) async fn deductions(&mut self) -> Result<Vec<(String, &'a Column)>, Error> {
        let choices = self.choices;
        let table = self.inspector.table;
        let mut terms = Vec::new();
        if let Some(text) = &choices.payments {
            let sum = self.table_sum(text, choices.deduct.contains(text)).await?;
            self.findings.sums.push(sum);
        }
        for text in choices.deduct.iter().collect::<BTreeSet<_>>() {
            match table.column(text) {
                Ok(column) if self.is_used_as("amount_paid", column) => {}
                Ok(column) => {
                    let is_negative = self.is_negative(table, column, None).await?;
                    self.findings.examined.insert(&column.name);
                    terms.push((term(&self.inspector.number(column), is_negative), column));
                }
                Err(_) if choices.payments.as_ref() == Some(text) => {}
                Err(_) => {
                    let sum = self.table_sum(text, true).await?;
                    self.findings.sums.push(sum);
                }
            }
        }
        for sum in self.findings.sums.iter().filter(|sum| sum.is_deducted) {
            terms.push((term(&self.subquery(sum), sum.is_negative), sum.amount));
        }
        Ok(terms)
    }

    /// Reads `TABLE.COLUMN[*COLUMN] [BY COLUMN] [WHERE SQL]`, and adds the conditions of `--count`.
    pub(super) async fn table_sum(
        &mut self,
        text: &str,
        is_deducted: bool,
    ) -> Result<TableSum<'a>, Error> {
        let (rest, condition) = split(text, " where ");
        let (name, by) = split(rest, " by ");
        let found = name.rsplit_once('.').and_then(|(table, column)| {
            let tables = self
                .inspector
                .tables
                .iter()
                .filter(|schema| schema.name == table || schema.full_name() == table);
            Some((
                tables.min_by_key(|schema| schema.schema != self.inspector.table.schema)?,
                column,
            ))
        });
        let (table, amount) = found.ok_or_else(|| {
            setup_error!(
                "{name:?} is neither a column of {:?} nor TABLE.COLUMN",
                self.inspector.table.name
            )
        })?;
        let (amount, quantity) = factors(table, amount)?;
        let is_payments = self.choices.payments.as_deref() == Some(text);
        if is_payments && quantity.is_some() {
            return Err(setup_error!("--payments takes no product"));
        }
        let mut known = self.findings.relations.children.clone();
        known.retain(|reference| {
            reference.table.full_name() == table.full_name()
                && by.is_none_or(|by| reference.column.name == by)
        });
        let reference = match (&known[..], by) {
            ([reference], _) => *reference,
            (_, Some(by)) => {
                let reference = Reference {
                    table,
                    column: table.column(by)?,
                    key: self.row_key(),
                    is_weak: false,
                };
                self.findings.relations.children.push(reference);
                reference
            }
            (_, None) => {
                return Err(setup_error!(
                    "which column of {:?} refers to the invoice? Write \"{name} BY COLUMN\"",
                    table.name
                ));
            }
        };
        self.inspector.learn_names(table, &table.columns).await?;
        self.findings.reads.push((table, "SELECT".to_owned()));
        if quantity.is_none() && !is_payments {
            self.ask_about_quantity(table, amount, text).await?;
        }
        self.ask_about_missing_quantity(table, amount, quantity)
            .await?;
        let mut conditions = self.counted_rows(table).await?;
        conditions.extend(condition.map(parenthesized));
        let condition = (!conditions.is_empty()).then(|| conditions.join(" AND "));
        let is_negative = self.is_negative(table, amount, condition.as_deref()).await;
        let sum = TableSum {
            reference,
            amount,
            quantity,
            condition,
            is_deducted,
            is_negative: is_negative.map_err(|error| setup_error!("{text:?}: {error}"))?,
        };
        if quantity.is_some() {
            self.require_all_lines(&sum);
        }
        Ok(sum)
    }

    /// Whether the column has negative numbers and no positive one, so that it must be added. Some
    /// applications store a credit of 30 as -30, and subtracting that from 100 would charge 130.
    async fn is_negative(
        &self,
        table: &TableSchema,
        column: &Column,
        condition: Option<&str>,
    ) -> Result<bool, Error> {
        require_number(column)?;
        let number = self.inspector.number(column);
        let sql = format!(
            "SELECT CASE WHEN min({number}) < 0 AND max({number}) <= 0 THEN 'yes' END FROM {} WHERE {}",
            table.quoted(),
            condition.unwrap_or("1 = 1")
        );
        Ok(!self.inspector.database.values(&sql, &[]).await?.is_empty())
    }

    /// Asks if a deduction seems to have a wrong sign or unit, or to take the same money off twice.
    /// A paid row of 300 would then owe -300. `rest` is the SQL of the amount with the `additions`
    /// and before the `terms`, and `owed` the SQL after them.
    pub(super) async fn check_deductions(
        &mut self,
        amount: &Column,
        [rest, owed]: [&str; 2],
        additions: &[(String, &Column)],
        terms: &[(String, &Column)],
    ) -> Result<(), Error> {
        if additions.is_empty() && terms.is_empty() || self.is_confirmed(&amount.name) {
            return Ok(());
        }
        let is_paid = self.has_paid_status().unwrap_or(format!("{owed} <= 0"));
        let mut conditions = self.findings.is_invoice.clone();
        conditions.extend([
            is_paid,
            format!("{} > 0", self.total().unwrap_or("1".to_owned())),
        ]);
        let is_paid = conditions.join(" AND ");
        let paid = self.inspector.count(&is_paid).await?;
        let overpaid = self
            .inspector
            .count(&format!("{is_paid} AND {owed} < 0"))
            .await?;
        let finding = if self
            .count_owed(&format!("{owed} > {rest} + 0.0001"))
            .await?
            > 0
        {
            "it raises the amount of some open rows"
        } else if overpaid > 0 && 2 * overpaid >= paid && !terms.is_empty() {
            "paid rows would owe less than nothing, as if it took the same money off twice"
        } else if terms
            .iter()
            .chain(additions)
            .any(|(_, column)| column.is_integer() != amount.is_integer())
        {
            "the columns may have different units"
        } else if paid == 0 && terms.len() + usize::from(self.findings.amount_is_open) > 1 {
            "no paid row shows that it takes no money off twice"
        } else {
            return Ok(());
        };
        let finding = format!("the draft applies --add and --deduct, but {finding}");
        let mut question = Question::missing_part("Is that right?", finding).answer(Answer::new(
            "yes",
            "confirm",
            &amount.name,
        ));
        for setting in self.choices.settings() {
            if setting.flag == "add" || setting.flag == "deduct" {
                let label = format!("no, {:?} is wrong", setting.value);
                question = question.answer(Answer::withdraw(label, vec![setting]));
            }
        }
        self.ask(question.answer(Answer::edit("no: I will edit the amount in owed")));
        Ok(())
    }

    /// Adds questions and notes about the tables of `--deduct` and `--payments`. Returns the
    /// position of the first sum whose table holds payments, if one does.
    pub(super) async fn examine_sums(
        &self,
        evidence: &Evidence<'_, 'a>,
        questions: &mut Vec<Question>,
        notes: &mut Vec<String>,
    ) -> Result<Option<usize>, Error> {
        for sum in &self.findings.added_sums {
            let condition = sum.condition.as_deref().unwrap_or("1 = 1");
            let rows = evidence.follow(sum.reference, condition).await?;
            questions.extend(self.count_questions(evidence, sum, &rows));
            questions.extend(self.further_amounts(evidence, sum, &rows));
        }
        let mut booking = None;
        for (nth, sum) in self.findings.sums.iter().enumerate() {
            let mut rows = evidence
                .follow(sum.reference, sum.condition.as_deref().unwrap_or("1 = 1"))
                .await?;
            questions.extend(self.count_questions(evidence, sum, &rows));
            if sum.is_deducted {
                questions.extend(self.further_amounts(evidence, sum, &rows));
            }
            rows.sums
                .retain(|(column, _)| column.name == sum.amount.name);
            questions.extend(self.sum_questions(evidence, sum, &rows).await?);
            // Without a status, an invoice with a full credit note counts as paid, too.
            let looks_paid = rows
                .sums
                .iter()
                .any(|(_, comparison)| comparison.looks_paid())
                && (self.findings.status.is_some() || self.findings.sums.len() == 1);
            let all = evidence.follow(sum.reference, "1 = 1").await?;
            questions.extend(evidence.instalment_question(sum.reference, &all));
            let awaits_payment = all
                .sums
                .iter()
                .any(|(_, comparison)| 2 * comparison.equals_total.open > comparison.all.open);
            if awaits_payment && self.choices.payments.is_none() {
                notes.push(format!("warning: on_paid leaves {:?} untouched, because it has rows for the open amounts already. Add an UPDATE, or pass it to --payments for an INSERT", sum.reference.table.name));
                continue;
            }
            let is_own = sum.reference.table.name == self.inspector.table.name;
            if booking.is_none()
                && !is_own
                && sum.quantity.is_none()
                && (self.choices.payments.is_some()
                    || looks_paid
                    || is_payments_table(sum.reference))
            {
                booking = Some(nth);
            }
        }
        Ok(booking)
    }

    /// Returns a question about each other amount in the rows of a sum that may change the debt. A
    /// payment of 95 with a write-off of 5 settles 100, and a line of 100 may have a tax of 19.
    fn further_amounts(
        &self,
        evidence: &Evidence<'_, 'a>,
        sum: &TableSum<'a>,
        rows: &ReferringRows<'a>,
    ) -> Vec<Question> {
        let table = sum.reference.table;
        let mut questions = Vec::new();
        if is_gross(&sum.amount.name) && !sum.is_deducted
            || self.is_ignored(&self.inspector.subject(table))
        {
            return questions;
        }
        for (column, sums) in &rows.sums {
            let subject = format!("{}.{}", table.name, column.name);
            let hint = Hint::of(column);
            let may_count = match hint {
                Some(Hint::Deduction) => true,
                Some(Hint::Surcharge) if has_word(&column.name, "discount* skonto* rabatt*") => {
                    true
                }
                Some(Hint::Surcharge | Hint::Tax | Hint::Percentage) => !sum.is_deducted,
                Some(_) | None => false,
            };
            let mut summed = self.findings.sums.iter().chain(&self.findings.added_sums);
            if !may_count
                || sums.nonzero.open == 0
                || summed.any(|other| std::ptr::eq(other.amount, *column))
                || self.is_ignored(&subject)
            {
                continue;
            }
            let finding = format!("{subject:?} has a sum for {}", sums.values());
            let topic = "Does it change the amount to charge?";
            let mut question = Question::new(QuestionRank::Payments, topic, finding)
                .or_ignore("no, or the amount includes it", &subject);
            if hint != Some(Hint::Percentage) {
                let selector = evidence.relations.selector(sum.reference, Some(column));
                question = question
                    .answer(Answer::new("charge that much less", "deduct", &selector))
                    .answer(Answer::new("add it, with its sign", "add", &selector));
            }
            questions.push(question.answer(Answer::edit("I will compute the amount in owed")));
        }
        questions
    }

    /// Returns a question about each column that may say which rows of a sum count, such as a
    /// payment's state.
    fn count_questions(
        &self,
        evidence: &Evidence<'_, 'a>,
        sum: &TableSum<'a>,
        rows: &ReferringRows<'a>,
    ) -> Vec<Question> {
        let table = &sum.reference.table.name;
        let mut questions = Vec::new();
        if self.is_ignored(&self.inspector.subject(sum.reference.table)) {
            return questions;
        }
        // If all rows add up to each paid invoice's total, then each of their values counts. That
        // proves nothing if the total is computed from them.
        let is_independent = sum.is_deducted || self.findings.total.is_some();
        let adds_up = is_independent
            && rows.sums.iter().any(|(amount, sums)| {
                amount.name == sum.amount.name && sums.equals_total.paid == sums.all.paid
            });
        for entry in evidence.state_columns(sum.reference, rows) {
            let (column, profile) = entry;
            let subject = format!("{table}.{}", column.name);
            if sum.selects_by(column) || is_quantity(column) || self.is_ignored(&subject) {
                continue;
            }
            let is_proven = adds_up && profile.values.values().all(|group| group.paid > 0);
            let rank = match Hint::of(column) {
                _ if is_proven && !profile.has_alarming_value() && profile.values.len() > 1 => {
                    QuestionRank::Minor
                }
                Some(Hint::Ordinary | Hint::Stamp | Hint::OtherPayment) => QuestionRank::Minor,
                Some(_) | None => QuestionRank::Payments,
            };
            let finding = format!(
                "the draft counts all rows of {table:?}{}",
                describe_values(&[entry])
            );
            let count = |label, value| Answer::new(label, "count", value);
            let mut question =
                Question::new(rank, "Which of them count?", finding).or_ignore("all", &subject);
            if profile.has_dates() || profile.set.rows == 0 && !column.is_text() {
                let spellings = profile.values.keys().map(Option::as_deref);
                let mut unset: Vec<_> =
                    spellings.filter(|text| !text.is_some_and(is_set)).collect();
                unset.extend((!unset.contains(&None)).then_some(None));
                let unset: Vec<_> = unset.into_iter().map(escaped).collect();
                question = question
                    .answer(count(
                        "not those where it is set",
                        format!("{subject}={}", unset.join(",")),
                    ))
                    .answer(count("only those where it is set", subject));
            } else {
                let values = format!("{subject}=");
                question = question
                    .answer(
                        count("those with some values", values.clone())
                            .some_of(profile.value_offers()),
                    )
                    .answer(count("those with values not shown", values).typed("VALUE,..."));
            }
            questions.push(question);
        }
        questions
    }

    /// Returns the questions about payments that the amount does not count.
    async fn sum_questions(
        &self,
        evidence: &Evidence<'_, 'a>,
        sum: &TableSum<'a>,
        rows: &ReferringRows<'a>,
    ) -> Result<Vec<Question>, Error> {
        let table = &sum.reference.table.name;
        let mut questions = Vec::new();
        let subject = format!("{table}.{}", sum.amount.name);
        if let (Some((_, sums)), Some(text)) = (rows.sums.first(), &self.choices.payments)
            && !sum.is_deducted
            && sums.uncounted.open > 0
            && self.findings.total.is_some()
            && !self.is_ignored(&subject)
        {
            let finding = format!(
                "{table:?} has more payments than the amount counts for {}",
                sums.uncounted
            );
            let withdrawn = vec![Setting::new("payments", text)];
            let mut question = Question::new(QuestionRank::Payments, "Which is right?", finding)
                .answer(Answer::new(
                    "the table: charge that much less",
                    "deduct",
                    text,
                ))
                .or_ignore("the amount", &subject)
                .answer(Answer::withdraw("these are no payments", withdrawn));
            // The question about the rows that count comes first, and may end this one.
            question.weight = -1.0;
            questions.push(question);
        }
        // Ask about the rows that the sum's condition leaves out. An open row of 900 may have a
        // payment of 900 that is authorised and not yet captured.
        let condition = sum.condition.as_ref();
        let Some(condition) = condition.filter(|_| !self.is_answered(&sum.reference)) else {
            return Ok(questions);
        };
        let is_left_out = format!("({condition}) IS NOT TRUE");
        let others = evidence.follow(sum.reference, &is_left_out).await?;
        let mut columns: Vec<_> = others.columns.iter().collect();
        columns.retain(|(column, _)| {
            sum.selects_by(column) && Hint::of(column) != Some(Hint::Removal)
        });
        let Some((first, _)) = columns.first() else {
            return Ok(questions);
        };
        let subject = format!("{table}.{}", first.name);
        if others.with.open > 0 && !self.is_ignored(&subject) {
            let values = describe_values(&columns);
            let finding = format!("{table:?} has further rows for {}{values}", others.with);
            let topic = "Is one of them a payment on its way?";
            let mut question =
                Question::new(QuestionRank::Payments, topic, finding).or_ignore("no", &subject);
            for (column, profile) in columns {
                question = question.answer(evidence.skip_by(sum.reference, column, profile));
            }
            questions.push(question);
        }
        Ok(questions)
    }
}

fn require_number(column: &Column) -> Result<(), Error> {
    if column.is_number() {
        return Ok(());
    }
    Err(setup_error!(
        "{:?} is no number, but {}: convert it in owed",
        column.name,
        column.sql_type
    ))
}

fn term(sql: &str, is_added: bool) -> String {
    let sign = if is_added { '+' } else { '-' };
    format!(" {sign} coalesce({sql}, 0)")
}
