//! The last step of a draft: reads the data, and asks about each column and table that the draft
//! does not use but that may change the amount owed.
//!
//! The *draft* is the `billing.toml` ("the file") that `source init` proposes, and `FileVersion` is
//! its format: 1 maps columns, 2 has SQL statements. A *sign* is what a column's name and type
//! suggest about the debt. `amount_is_open` means that the amount is what remains after earlier
//! payments.

use std::collections::BTreeMap;

use billing_core::Currency;

use super::evidence::{Evidence, PAID_ROWS_MAX, TableReading};
use super::inspector::{ROWS_MAX, cell};
use super::profile::{InvoiceCategory, SampledInvoice, number};
use super::question::{GUESS_MARK, Question, QuestionRank, guess, guess_column};
use super::references::Reference;
use super::unread_tables::describe_values;
use super::{Drafter, FileVersion, RESULT_FIELDS, scale};
use crate::database::Dialect;
use crate::error::Error;
use crate::row::take;
use crate::schema::Column;
use crate::signs::ColumnSign;

impl<'a> Drafter<'a> {
    /// Compares open and paid invoices, and adds a question for the operator about each unused
    /// column or table that may change the amount owed. Also asks about a missing status or due
    /// date, drafts the statements for the application's table of payments, and adds notes and
    /// warnings. Then rewrites the suggested answers, except in `MissingPart` questions: at most
    /// one `--deduct` stays sure, and for a version 1 file each becomes a guessed `--ignore`.
    pub(super) async fn examine_data(&mut self) -> Result<(), Error> {
        let reading = self.reading().await?;
        let evidence = Evidence::read(&self.inspector, &self.findings.references, reading).await?;
        let (mut questions, dismissed) = self.column_questions(&evidence);
        let mut notes = Vec::new();
        questions.extend(
            self.findings
                .lacks_status
                .then(|| status_question(&evidence)),
        );
        let is_unread = |reference: &Reference<'a>| {
            !self.is_ignored(&reference.table.name)
                && !self.findings.sums.iter().any(|sum| sum.follows(reference))
        };
        questions.extend(
            evidence
                .table_questions(
                    is_unread,
                    |reference| self.is_answered(reference),
                    self.findings.amount_is_open,
                )
                .await?,
        );
        let booking = self
            .examine_sums(&evidence, &mut questions, &mut notes)
            .await?;
        if questions.is_empty() && self.findings.questions.is_empty() && !dismissed.is_empty() {
            notes.push(format!("the file does not read {dismissed:?}: today's open rows give no reason to. `source check` looks at them again"));
        } else if !self.knows_open_rows() {
            notes.push(
                "init examines the other columns once it knows the amount and the open rows"
                    .to_owned(),
            );
        }
        notes.extend(self.untouched_columns_warning(&evidence));
        notes.extend(self.inspector.skipped());
        // Suggest at most one `--deduct` as a sure answer, and none if the amount is already the
        // rest after payments. A column and a table may both hold the 150 that were paid of 200,
        // and deducting both would charge nothing.
        let mut may_deduct = !self.findings.amount_is_open;
        for question in questions
            .iter_mut()
            .filter(|question| question.rank != QuestionRank::MissingPart)
        {
            if question.answer.starts_with("--deduct")
                && !question.answer.contains(GUESS_MARK)
                && !std::mem::take(&mut may_deduct)
            {
                question.answer = guess("deduct", "");
            }
            if self.version == FileVersion::Columns {
                question.advice += ". Any answer but --ignore needs --file-version 2";
                question.answer = guess("ignore", "");
            }
        }
        self.findings.booking = booking;
        self.findings.questions.extend(questions);
        self.findings.notes.extend(notes);
        Ok(())
    }

    /// Whether the operator has dealt with the referring table, by `--ignore` or in a `--where`.
    pub(super) fn is_answered(&self, reference: &Reference<'a>) -> bool {
        let mut conditions = self.choices.conditions.iter();
        self.is_ignored(&reference.table.name)
            || conditions.any(|sql| {
                self.inspector
                    .reads_rows(sql, reference.table, reference.column)
            })
    }

    /// Returns the column that tells the rows apart: the id, or while the question about the id is
    /// open, a unique column or the first one.
    pub(super) fn row_key(&self) -> &'a Column {
        let columns = &self.inspector.table.columns;
        self.findings
            .columns
            .get("id")
            .copied()
            .or(columns.iter().find(|column| column.unique))
            .unwrap_or(&columns[0])
    }

    /// Runs the draft's conditions, and returns the newest open and paid invoices with their
    /// amounts.
    async fn reading(&self) -> Result<TableReading<'a>, Error> {
        let table = self.inspector.table;
        let dialect = self.inspector.table.dialect;
        let id = self.row_key();
        let value = |field| dialect.text(&self.expression(field).unwrap_or("NULL".to_owned()));
        let is_time = dialect == Dialect::Sqlite
            || self
                .findings
                .columns
                .get("due")
                .is_none_or(|column| column.is_time());
        let due = self.expression("due").filter(|_| is_time);
        let is_due = due.map_or("1 = 1".to_owned(), |due| dialect.is_due(&due));
        let is_open = [self.conditions(), vec!["1 = 1".to_owned()]]
            .concat()
            .join(" AND ");
        let mut invoices = BTreeMap::new();
        for (category, condition, limit) in [
            (InvoiceCategory::Due, is_open, ROWS_MAX),
            (InvoiceCategory::Paid, self.is_paid(), PAID_ROWS_MAX),
        ] {
            let sql = format!(
                "SELECT {}, {}, {}, CASE WHEN NOT {is_due} THEN 'later' END FROM {name} WHERE {condition} ORDER BY {name}.{} DESC LIMIT {limit}",
                cell(dialect, id),
                value("amount"),
                value("currency"),
                dialect.quoted(&id.name),
                name = table.quoted(),
            );
            for cells in self.inspector.database.query(&sql, &[]).await? {
                let [id, owed, code, later] = take(&mut cells.into_iter());
                let is_later = category == InvoiceCategory::Due && !later.is_empty();
                let category = if is_later {
                    InvoiceCategory::DueLater
                } else {
                    category
                };
                let currency = Currency::new(code.trim())
                    .ok()
                    .zip(self.findings.unit)
                    .map(|(currency, unit)| scale(currency, unit));
                let owed = number(&owed).unwrap_or(0.0);
                invoices.insert(id, SampledInvoice::new(category, owed, currency));
            }
        }
        Ok(TableReading {
            id,
            total: self.findings.total,
            invoices,
            others: InvoiceCategory::Other,
        })
    }

    /// Returns the questions about the unused columns, and the names of those unused columns whose
    /// values give no reason to ask.
    fn column_questions(&self, evidence: &Evidence<'_, 'a>) -> (Vec<Question>, Vec<String>) {
        let mut unexamined = self.unexamined();
        if self.version == FileVersion::Columns {
            for field in RESULT_FIELDS {
                let results = self.candidates(field).unwrap_or_default();
                unexamined
                    .retain(|candidate| results.iter().all(|result| result.name != candidate.name));
            }
        }
        let mut unread: Vec<_> = evidence.columns.iter().collect();
        unread.retain(|(column, _)| {
            unexamined
                .iter()
                .any(|candidate| candidate.name == column.name)
        });
        // Ask for a due date only if no column has a usual name and the operator has named none.
        let lacks_due =
            !self.is_chosen("due") && self.candidates("due").is_ok_and(|found| found.is_empty());
        let mut questions: Vec<_> = evidence
            .due_question(&unread)
            .filter(|_| lacks_due)
            .into_iter()
            .collect();
        let asks_due = !questions.is_empty();
        let mut dismissed = Vec::new();
        // A column in a `--where` counts as answered, unless it shows that the draft overcharges.
        for (column, profile) in unread.into_iter().filter(|(column, profile)| {
            !self.is_in_condition(&column.name) || profile.amounts.shows_overcharge()
        }) {
            let sign = self.findings.signs.get(&*column.name).copied();
            let is_due_date = asks_due && profile.future.open > 0 && profile.unset.open == 0;
            match evidence.column_question(column, profile, sign) {
                // A known name or paid money is always worth a question. Any other column waits
                // until the open rows are known, and the question about the due date covers dates.
                Some(question)
                    if sign.is_some()
                        || question.rank == QuestionRank::Payments
                        || self.knows_open_rows() && !is_due_date =>
                {
                    questions.push(question)
                }
                Some(_) => {}
                None => dismissed.push(column.name.clone()),
            }
        }
        (questions, dismissed)
    }

    /// Whether the draft has an amount and can tell open rows from paid ones. Until it can, every
    /// paid row counts as open, and nearly every column would be a question.
    fn knows_open_rows(&self) -> bool {
        self.expression("amount").is_some()
            && (self.findings.status.as_ref()).map_or(!self.findings.lacks_status, |status| {
                status.is_open.is_some()
            })
    }

    /// Returns a warning about the columns that the application seems to change with a payment, and
    /// that `on_paid` does not change.
    fn untouched_columns_warning(&self, evidence: &Evidence<'_, 'a>) -> Option<String> {
        let names: Vec<_> = evidence
            .columns
            .iter()
            .filter(|(column, profile)| {
                let is_named = matches!(
                    ColumnSign::of(column),
                    Some(ColumnSign::PaidAmount | ColumnSign::Settled)
                );
                let reference = self.candidates("reference").unwrap_or_default();
                let mut used = self.findings.columns.values().chain(&reference);
                let is_used =
                    self.is_changed(column) || used.any(|other| other.name == column.name);
                (is_named || profile.follows_payment()) && !is_used
            })
            .map(|(column, _)| &column.name)
            .collect();
        (self.version == FileVersion::Queries && !names.is_empty()).then(|| {
            format!("warning: on_paid leaves {names:?} untouched, which the application seems to change with a payment. Extend on_paid and on_returned if it relies on that")
        })
    }
}

/// Returns the question for a table without a known status. It shows the values of each column that
/// could tell paid rows from unpaid ones.
fn status_question(evidence: &Evidence<'_, '_>) -> Question {
    let lists = evidence.columns.iter().filter(|(column, profile)| {
        let may_tell = profile.is_list() || profile.has_dates() && profile.unset.rows > 0;
        may_tell && profile.values.len() > 1 && !column.unique
    });
    Question::missing_part(
        [
            guess_column("status", ""),
            guess("open", ""),
            guess("paid", ""),
        ]
        .join(" "),
        format!(
            "which rows are unpaid? Pass --columns status=NAME with --open and --paid, --columns amount_open=NAME, --columns paid_at=NAME --file-version 2, or else --columns status= and select them with --where{}",
            describe_values(&lists.collect::<Vec<_>>())
        ),
    )
}
