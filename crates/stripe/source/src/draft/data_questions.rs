//! The last step of a draft: reads the data, and asks about each column and table that the draft
//! does not use but that may change the amount owed.
//!
//! The *draft* is the `billing.toml` ("the file") that `source init` proposes, and `FileVersion` is
//! its format: 1 maps columns, 2 has SQL statements. `amount_is_open` means that the amount is what
//! remains after earlier payments.

use billing_types::Currency;

use super::evidence::{Evidence, TableReading};
use super::hints::{Hint, PAID_FLAGS, is_gross};
use super::profile::{ColumnProfile, InvoiceCategory, SampledInvoice, number};
use super::question::{Answer, Question, QuestionRank};
use super::references::Reference;
use super::unread_columns::merge_unused;
use super::unread_tables::describe_values;
use super::{Drafter, FileVersion, RESULT_FIELDS, scale};
use crate::database::{Cells, Dialect};
use crate::error::Error;
use crate::row::take;
use crate::schema::Column;
use crate::signs::is_among;

impl<'a> Drafter<'a> {
    /// Compares open and paid invoices, and adds a question for the operator about each unused
    /// column or table that may change the amount owed. Also asks about a missing status or due
    /// date, drafts the statements for the application's table of payments, and adds notes and
    /// warnings.
    pub(super) async fn examine_data(&mut self) -> Result<(), Error> {
        let evidence = self.evidence().await?;
        let unread = self.unread_columns(&evidence);
        let mut questions = Vec::new();
        let mut notes = Vec::new();
        if self.findings.lacks_status && self.expression("amount").is_some() {
            questions.push(self.status_question(&evidence, &unread).await?);
        }
        // Ask for a due date only if no column has a usual name and the operator has named none.
        let lacks_due = !self.is_chosen("due") && self.candidates("due")?.is_empty();
        let due_question = evidence.due_question(&unread).filter(|_| lacks_due);
        let asks_due = due_question.is_some();
        questions.extend(due_question);
        let mut booking = None;
        let mut changes = Vec::new();
        let mut rivals = Vec::new();
        if self.knows_open_rows() {
            let mut dismissed = Vec::new();
            let mut unused = Vec::new();
            let is_seller = |column: &Column| Hint::of(column) == Some(Hint::Seller);
            let has_seller = self
                .inspector
                .table
                .columns
                .iter()
                .any(|column| is_seller(column) && self.is_in_condition(&column.name));
            for (column, profile) in unread {
                // A condition on a column answers its question, unless the draft overcharges. The
                // question about the due date covers the dates.
                if self.is_in_condition(&column.name) && !profile.amounts.shows_overcharge()
                    || asks_due && profile.future.open > 0 && profile.unset.open == 0
                {
                    continue;
                }
                // With one seller selected, the seller's name has nothing more to select.
                if has_seller && is_seller(column) && profile.open_values().count() == 1 {
                    rivals.push(&*column.name);
                    continue;
                }
                match evidence.column_question(column, profile) {
                    Some(question) if profile.set.rows == 0 && question.rules_out() => {
                        unused.push(question);
                    }
                    Some(question) => questions.push(question),
                    None => dismissed.push(&column.name),
                }
            }
            questions.extend(merge_unused(unused));
            questions.extend(self.related_questions(&evidence).await?);
            booking = self
                .examine_sums(&evidence, &mut questions, &mut notes)
                .await?;
            // An answer about the kind of document usually leaves the credit notes out.
            if questions.iter().all(Question::may_be_listed) {
                questions.extend(self.negative_question().await?);
            }
            let (marks, warning) = self.paid_marks(&evidence);
            changes = marks;
            dismissed.retain(|name| changes.iter().all(|change| change.column.name != **name));
            let is_finished = questions.is_empty() && self.findings.questions.is_empty();
            if is_finished && !dismissed.is_empty() {
                notes.push(format!("the file does not read {dismissed:?}: today's open rows give no reason to. `source check` looks at them again"));
            }
            notes.extend(warning.filter(|_| is_finished));
        } else {
            notes.push(
                "init examines the other columns and tables once it knows the amount and the open rows"
                    .to_owned(),
            );
        }
        notes.extend(self.inspector.skipped());
        self.findings.questions.extend(questions);
        self.findings.notes.extend(notes);
        self.findings.changes.extend(changes);
        self.findings.rivals.extend(rivals);
        self.draft_booking(booking).await
    }

    /// Returns the questions about related tables and rows that the operator has not answered.
    async fn related_questions(&self, evidence: &Evidence<'_, 'a>) -> Result<Vec<Question>, Error> {
        let findings = &self.findings;
        let is_unread = |reference: &Reference<'a>| {
            let mut sums = findings.sums.iter().chain(&findings.added_sums);
            !sums.any(|sum| sum.follows(reference))
        };
        let is_answered = |reference: &Reference<'a>| self.is_answered(reference);
        let mut questions = evidence
            .table_questions(is_unread, is_answered, findings.amount_is_open)
            .await?;
        // To ignore a table also ends the questions about its sum, so the list must not name it.
        questions.retain(|question| {
            let sums = findings.sums.iter().chain(&findings.added_sums);
            let mut subjects = sums.map(|sum| self.inspector.subject(sum.reference.table));
            !question.may_be_listed() || !subjects.any(|subject| question.subject == Some(subject))
        });
        let is_payer = |column: &Column| self.is_used_as("customer", column);
        questions.extend(evidence.parent_questions(is_payer).await?);
        questions.retain(|question| {
            let mut conditions = findings.table_conditions.iter();
            !conditions.any(|sql| evidence.is_about_read_column(question, sql))
        });
        Ok(questions)
    }

    /// Returns a question if open rows have a negative amount, which a worker reports as bad rows.
    async fn negative_question(&self) -> Result<Option<Question>, Error> {
        let amount = self.findings.columns.get("amount").filter(|column| {
            column.is_number()
                && self.version == FileVersion::Queries
                && !self.is_confirmed(&column.name)
        });
        let Some(amount) = amount else {
            return Ok(None);
        };
        let name = &amount.name;
        let number = self.inspector.number(amount);
        let rows = self.count_owed(&format!("{number} < 0")).await?;
        let finding = format!("{name:?} is negative in {rows} of the open rows");
        let question = Question::new(QuestionRank::Booking, "Are they credit notes?", finding)
            .answer(Answer::new(
                "yes: leave them out",
                "where",
                format!("{number} >= 0"),
            ))
            .answer(Answer::new("no: report them as bad rows", "confirm", name));
        Ok((rows > 0).then_some(question))
    }

    /// Whether the operator has dealt with the referring table, by `--ignore` or in a condition.
    pub(super) fn is_answered(&self, reference: &Reference<'a>) -> bool {
        let mut conditions = self.findings.table_conditions.iter();
        self.is_ignored(&self.inspector.subject(reference.table))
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

    /// SQL: the row satisfies the known conditions of `owed`.
    pub(super) fn is_open(&self) -> String {
        let mut conditions = self.conditions();
        conditions.push("1 = 1".to_owned());
        conditions.join(" AND ")
    }

    /// SQL: the row's due date has come, as far as the draft knows one.
    pub(super) fn is_due(&self) -> String {
        let dialect = self.inspector.table.dialect;
        let column = self.findings.columns.get("due");
        let is_time = dialect == Dialect::Sqlite || column.is_none_or(|column| column.is_time());
        let due = self.expression("due").filter(|_| is_time);
        due.map_or("1 = 1".to_owned(), |due| dialect.is_due(&due))
    }

    /// Scans the invoices, and judges each by the draft's conditions.
    async fn evidence(&self) -> Result<Evidence<'_, 'a>, Error> {
        let findings = &self.findings;
        let value = |field| self.expression(field).unwrap_or("NULL".to_owned());
        let is_open = self.is_open();
        let mut is_covered = [&findings.is_invoice[..], &findings.is_collected].concat();
        let has_open_status = findings
            .status
            .as_ref()
            .and_then(|status| status.is_open.clone());
        is_covered.push(has_open_status.unwrap_or("1 = 0".to_owned()));
        let category = format!(
            "CASE WHEN {is_open} THEN CASE WHEN NOT {} THEN 'later' ELSE 'due' END
            WHEN {} THEN 'paid' WHEN {} AND {} <= 0 THEN 'covered' END",
            self.is_due(),
            self.is_paid(),
            is_covered.join(" AND "),
            findings.rest.as_deref().unwrap_or("NULL"),
        );
        // Without a known total, the balance and the paid part add up to it.
        let total = self.total().or_else(|| {
            let number = |field| Some(self.inspector.number(findings.columns.get(field)?));
            let paid = number("amount_paid")?;
            Some(format!("{} + coalesce({paid}, 0)", number("amount")?))
        });
        let reading = TableReading {
            expressions: vec![
                category,
                format!("CASE WHEN {is_open} THEN {} END", value("amount")),
                total.unwrap_or("NULL".to_owned()),
                value("currency"),
            ],
            paid_word: "paid",
            is_gross: findings
                .total
                .iter()
                .chain(findings.columns.get("amount"))
                .any(|column| is_gross(&column.name)),
            ignore: &self.choices.ignore,
        };
        let unit = findings.unit;
        let first = self.inspector.table.columns.len();
        let judge = |cells: &Cells| {
            let [category, owed, total, code] = take(&mut cells[first..].iter().cloned());
            let category = match &*category {
                "due" => InvoiceCategory::Due,
                "later" => InvoiceCategory::DueLater,
                "paid" => InvoiceCategory::Paid,
                "covered" => InvoiceCategory::Covered,
                _ => InvoiceCategory::Other,
            };
            let owed = number(&owed).unwrap_or(0.0);
            let currency = Currency::new(code.trim())
                .ok()
                .zip(unit)
                .map(|(currency, unit)| scale(currency, unit));
            SampledInvoice {
                total: number(&total).unwrap_or(owed),
                ..SampledInvoice::new(category, owed, currency)
            }
        };
        Evidence::read(&self.inspector, &findings.relations, reading, judge).await
    }

    /// Returns the columns that no step has dealt with, and their profiles.
    fn unread_columns<'e>(
        &self,
        evidence: &'e Evidence<'_, 'a>,
    ) -> Vec<&'e (&'a Column, ColumnProfile)> {
        let mut unexamined = self.unexamined();
        if self.version == FileVersion::Columns {
            for field in RESULT_FIELDS {
                let results = self.candidates(field).unwrap_or_default();
                unexamined
                    .retain(|candidate| results.iter().all(|result| result.name != candidate.name));
            }
        }
        let mut unread: Vec<_> = evidence.columns.iter().collect();
        unread.retain(|(column, _)| unexamined.iter().any(|other| other.name == column.name));
        unread
    }

    /// Whether the draft has an amount and can tell open rows from paid ones. Until it can, every
    /// paid row counts as open, and nearly every column would be a question.
    pub(super) fn knows_open_rows(&self) -> bool {
        self.expression("amount").is_some()
            && !self.findings.lacks_key
            && self
                .findings
                .status
                .as_ref()
                .map_or(!self.findings.lacks_status, |status| {
                    status.is_open.is_some()
                })
    }

    /// Returns the question for a table without a known status. It offers each column and table
    /// that could tell paid rows from unpaid ones.
    async fn status_question(
        &self,
        evidence: &Evidence<'_, 'a>,
        unread: &[&(&'a Column, ColumnProfile)],
    ) -> Result<Question, Error> {
        let inspector = &self.inspector;
        let mut lists = unread.to_vec();
        lists.retain(|(column, profile)| {
            let is_code = (profile.is_list() || profile.is_flag()) && inspector.may_be_code(column);
            is_code && !column.unique && profile.set.rows > 0 && profile.values.len() > 1
                || Hint::of(column) == Some(Hint::Status)
        });
        lists.sort_by_key(|(column, _)| {
            let is_status = Hint::of(column) == Some(Hint::Status);
            (!is_among(&column.name, PAID_FLAGS), !is_status)
        });
        let statuses: Vec<_> = lists.iter().map(|(column, _)| *column).collect();
        let mut times = unread.to_vec();
        times.retain(|(column, profile)| {
            (column.is_time() || profile.has_dates()) && profile.unset.rows > 0
        });
        let times: Vec<_> = times.iter().map(|(column, _)| *column).collect();
        let mut numbers: Vec<_> = inspector.amount_columns(inspector.table).collect();
        numbers.retain(|column| !self.is_used_as("amount", column) && column.readable);
        numbers.sort_by_key(|column| {
            let is_named = matches!(Hint::of(column), Some(Hint::PaidAmount | Hint::OpenAmount));
            (!is_named, column.is_integer())
        });
        let mut sums = Vec::new();
        for reference in &self.findings.relations.children {
            let rows = evidence.follow(*reference, "1 = 1").await?;
            let is_confirmed = rows.sums.iter().any(|(_, sums)| sums.equals_total.rows > 0);
            if is_confirmed || !reference.is_weak {
                sums.extend(evidence.sum_offers(*reference, &rows));
            }
        }
        let pick = |label, field, columns: &[&Column]| {
            Answer::column(label, field, "").one_of("NAME", inspector.offers(columns))
        };
        let paid_at = Answer::new("a column has the time of the payment", "file-version", "2")
            .and("columns", "paid_at=")
            .one_of("NAME", inspector.offers(&times));
        lists.truncate(3);
        let finding = format!("found no status{}", describe_values(&lists));
        Ok(Question::missing_part("Which rows are unpaid?", finding)
            .answer(pick("a status or a flag says it", "status", &statuses))
            .answer(pick("a column has the paid part", "amount_paid", &numbers))
            .answer(pick(
                "a column has the unpaid rest",
                "amount_open",
                &numbers,
            ))
            .answer(paid_at)
            .answer(Answer::new("a table has the payments", "deduct", "").one_of("SUM", sums))
            .answer(Answer::column(
                "all, apart from those that other answers leave out",
                "status",
                "",
            )))
    }
}
