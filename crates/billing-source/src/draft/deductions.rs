//! Applies `--deduct` and `--payments`, and asks where the data contradicts them.

use super::evidence::{Evidence, ReferringRows};
use super::payment_statements::PaymentStatements;
use super::question::{Question, QuestionRank, guess, option};
use super::references::{Reference, TableSum};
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
        for text in choices
            .deduct
            .iter()
            .collect::<std::collections::BTreeSet<_>>()
        {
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
            let value = format!("sum({})", self.inspector.number(sum.amount));
            let condition = sum.condition.as_deref();
            let sql = sum.reference.subquery(&self.inspector, &value, condition);
            terms.push((term(&sql, sum.is_negative), sum.amount));
        }
        Ok(terms)
    }

    /// Reads `TABLE.COLUMN [BY COLUMN] [WHERE SQL]`.
    async fn table_sum(&mut self, text: &str, is_deducted: bool) -> Result<TableSum<'a>, Error> {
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
        let amount = table.column(amount)?;
        let mut known = self.findings.references.clone();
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
                self.findings.references.push(reference);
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
        let is_negative = self.is_negative(table, amount, condition).await;
        Ok(TableSum {
            reference,
            amount,
            condition: condition.map(parenthesized),
            is_deducted,
            is_negative: is_negative.map_err(|error| setup_error!("{text:?}: {error}"))?,
        })
    }

    /// Whether the column has negative numbers and no positive one, so that it must be added. Some
    /// applications store a credit of 30 as -30, and subtracting that from 100 would charge 130.
    async fn is_negative(
        &self,
        table: &TableSchema,
        column: &Column,
        condition: Option<&str>,
    ) -> Result<bool, Error> {
        if !column.is_number() {
            return Err(setup_error!(
                "{:?} is no number, but {}: convert and subtract it in owed",
                column.name,
                column.sql_type
            ));
        }
        let number = self.inspector.number(column);
        let sql = format!(
            "SELECT CASE WHEN min({number}) < 0 AND max({number}) <= 0 THEN 'yes' END FROM {} WHERE {}",
            table.quoted(),
            condition.unwrap_or("1 = 1")
        );
        Ok(!self.inspector.database.values(&sql, &[]).await?.is_empty())
    }

    /// Asks if a deduction seems to have a wrong sign or unit, or to take the same money off twice.
    /// A paid row of 300 would then owe -300. `rest` is the SQL of the amount before the `terms`,
    /// and `owed` the SQL after them.
    pub(super) async fn check_deductions(
        &mut self,
        amount: &Column,
        rest: &str,
        owed: &str,
        terms: &[(String, &Column)],
    ) -> Result<(), Error> {
        if terms.is_empty() || self.is_confirmed(&amount.name) {
            return Ok(());
        }
        let is_paid = self.is_paid();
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
        } else if overpaid > 0 && 2 * overpaid >= paid {
            "paid rows would owe less than nothing, as if it took the same money off twice"
        } else if terms
            .iter()
            .any(|(_, column)| column.is_integer() != amount.is_integer())
        {
            "the columns may have different units"
        } else if paid == 0 && (terms.len() > 1 || self.findings.amount_is_open) {
            "no paid row shows that it takes no money off twice"
        } else {
            return Ok(());
        };
        let confirm = option("confirm", &amount.name);
        self.ask(String::new(), format!("is --deduct right? The draft applies it, but {finding}. Change it, name payments that the amount counts with --payments, or pass {confirm}"));
        Ok(())
    }

    /// Adds questions and notes about the tables of `--deduct` and `--payments`. Returns the
    /// statements that book a payment in the first of these tables that holds payments, if one
    /// does.
    pub(super) async fn examine_sums(
        &self,
        evidence: &Evidence<'_, 'a>,
        questions: &mut Vec<Question>,
        notes: &mut Vec<String>,
    ) -> Result<Option<PaymentStatements<'a>>, Error> {
        let mut booking = None;
        for sum in &self.findings.sums {
            let mut rows = evidence
                .follow(sum.reference, sum.condition.as_deref().unwrap_or("1 = 1"))
                .await?;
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
                && (self.choices.payments.is_some()
                    || looks_paid
                    || is_payments_table(sum.reference))
            {
                booking = Some(self.booking(sum, &rows, notes).await?);
            }
        }
        Ok(booking)
    }

    async fn sum_questions(
        &self,
        evidence: &Evidence<'_, 'a>,
        sum: &TableSum<'a>,
        rows: &ReferringRows<'a>,
    ) -> Result<Vec<Question>, Error> {
        let table = &sum.reference.table.name;
        let mut questions = Vec::new();
        let ignore = option("ignore", table);
        let mut ask = |finding, advice, answer| {
            questions.push(Question {
                rank: QuestionRank::Payments,
                weight: 0.0,
                finding,
                advice,
                answer,
            });
        };
        if let Some((_, sums)) = rows.sums.first().filter(|(_, comparison)| {
            !sum.is_deducted && comparison.uncounted.open > 0 && self.findings.total.is_some()
        }) {
            ask(
                format!("{table:?} has more payments than the amount counts for {}", sums.uncounted),
                "Pass it to --deduct in place of --payments, narrow it with WHERE, or leave those rows out with --where".to_owned(),
                String::new(),
            );
        }
        let mut state_columns = evidence.state_columns(sum.reference, rows);
        state_columns.retain(|(column, _)| !sum.selects_by(column));
        if !state_columns.is_empty() && !self.is_ignored(table) {
            ask(
                format!(
                    "the draft counts rows of {table:?} that may differ{}",
                    describe_values(&state_columns)
                ),
                format!(
                    "Select those that count, as in \"{table}.{} WHERE ...\", or pass {ignore} if all do",
                    sum.amount.name
                ),
                guess("ignore", table),
            );
        }
        // Ask about the rows that the sum's condition leaves out. An open row of 900 may have a
        // payment of 900 that is authorised and not yet captured.
        if let Some(condition) = sum
            .condition
            .as_ref()
            .filter(|_| !self.is_answered(&sum.reference))
        {
            let is_left_out = format!("({condition}) IS NOT TRUE");
            let others = evidence.follow(sum.reference, &is_left_out).await?;
            let state_columns: Vec<_> = others
                .columns
                .iter()
                .filter(|(column, _)| sum.selects_by(column))
                .collect();
            let example = state_columns
                .first()
                .map(|(column, _)| format!("{} IN (...)", self.inspector.name(&column.name)));
            let none = evidence.not_exists(sum.reference, example.as_deref());
            if others.with.open > 0 {
                ask(
                    format!(
                        "{table:?} has further rows for {}{}",
                        others.with,
                        describe_values(&state_columns)
                    ),
                    format!(
                        "If one is a payment on its way, leave its invoice out, as with {}. Otherwise pass {ignore}",
                        option("where", &none)
                    ),
                    guess("where", &none),
                );
            }
        }
        Ok(questions)
    }
}

fn term(sql: &str, is_negative: bool) -> String {
    format!(
        " {} coalesce({sql}, 0)",
        if is_negative { '+' } else { '-' }
    )
}

/// The text before and after `keyword`, which may be in any case.
fn split<'t>(text: &'t str, keyword: &str) -> (&'t str, Option<&'t str>) {
    match text.to_ascii_lowercase().find(keyword) {
        Some(at) => (text[..at].trim(), Some(text[at + keyword.len()..].trim())),
        None => (text, None),
    }
}
