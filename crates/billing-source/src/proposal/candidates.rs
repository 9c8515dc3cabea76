//! Holds the draft against the data, and asks about each column and table that it leaves unread.

use std::collections::BTreeMap;

use billing_core::Currency;

use super::evidence::{Evidence, PAID_ROWS_MAX, Reading};
use super::profile::{Invoice, Standing, number};
use super::question::{GUESS_MARK, Question, Rank, guess, guess_column};
use super::references::Reference;
use super::survey::{ROWS_MAX, cell};
use super::unread_tables::described;
use super::{FileVersion, Proposer, RESULT_FIELDS, scale};
use crate::database::Dialect;
use crate::error::Error;
use crate::row::take;
use crate::schema::Column;
use crate::signs::Sign;

impl<'a> Proposer<'a> {
    pub(super) async fn examine_data(&mut self) -> Result<(), Error> {
        let reading = self.reading().await?;
        let evidence = Evidence::read(&self.survey, &self.plan.references, reading).await?;
        let (mut questions, dismissed) = self.column_questions(&evidence);
        let mut notes = Vec::new();
        questions.extend(self.plan.lacks_status.then(|| status_question(&evidence)));
        let is_unread = |it: &Reference<'a>| {
            !self.is_ignored(&it.table.name) && !self.plan.sums.iter().any(|sum| sum.follows(it))
        };
        questions.extend(
            evidence
                .table_questions(
                    is_unread,
                    |it| self.is_answered(it),
                    self.plan.amount_is_open,
                )
                .await?,
        );
        let booking = self
            .examine_sums(&evidence, &mut questions, &mut notes)
            .await?;
        if questions.is_empty() && self.plan.questions.is_empty() && !dismissed.is_empty() {
            notes.push(format!("the file does not read {dismissed:?}: today's open rows give no reason to. `source check` looks at them again"));
        } else if !self.knows_open_rows() {
            notes.push(
                "init examines the other columns once it knows the amount and the open rows"
                    .to_owned(),
            );
        }
        notes.extend(self.untouched(&evidence));
        notes.extend(self.survey.skipped());
        // A column and a table may hold the same 150 of 200. Deducting both would charge nothing.
        let mut may_deduct = !self.plan.amount_is_open;
        for question in questions.iter_mut().filter(|it| it.rank != Rank::Gap) {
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
        self.plan.booking = booking;
        self.plan.questions.extend(questions);
        self.plan.notes.extend(notes);
        Ok(())
    }

    pub(super) fn is_answered(&self, reference: &Reference<'a>) -> bool {
        let mut conditions = self.choices.conditions.iter();
        self.is_ignored(&reference.table.name)
            || conditions.any(|sql| {
                self.survey
                    .reads_rows(sql, reference.table, reference.column)
            })
    }

    /// The column that tells the rows apart, even while the question about the id is open.
    pub(super) fn row_key(&self) -> &'a Column {
        let columns = &self.survey.table.columns;
        let id = self.plan.columns.get("id").copied();
        id.or(columns.iter().find(|it| it.unique))
            .unwrap_or(&columns[0])
    }

    async fn reading(&self) -> Result<Reading<'a>, Error> {
        let (table, dialect, id) = (self.survey.table, self.survey.table.dialect, self.row_key());
        let value = |field| dialect.text(&self.expression(field).unwrap_or("NULL".to_owned()));
        let is_time = dialect == Dialect::Sqlite
            || self.plan.columns.get("due").is_none_or(|it| it.is_time());
        let due = self.expression("due").filter(|_| is_time);
        let is_due = due.map_or("1 = 1".to_owned(), |due| dialect.is_due(&due));
        let is_open = [self.conditions(), vec!["1 = 1".to_owned()]]
            .concat()
            .join(" AND ");
        let mut invoices = BTreeMap::new();
        for (standing, condition, limit) in [
            (Standing::Due, is_open, ROWS_MAX),
            (Standing::Paid, self.is_paid(), PAID_ROWS_MAX),
        ] {
            let sql = format!(
                "SELECT {}, {}, {}, CASE WHEN NOT {is_due} THEN 'later' END FROM {name} WHERE {condition} ORDER BY {name}.{} DESC LIMIT {limit}",
                cell(dialect, id),
                value("amount"),
                value("currency"),
                dialect.quoted(&id.name),
                name = table.quoted(),
            );
            for cells in self.survey.database.query(&sql, &[]).await? {
                let [id, owed, code, later] = take(&mut cells.into_iter());
                let is_later = standing == Standing::Due && !later.is_empty();
                let standing = if is_later {
                    Standing::DueLater
                } else {
                    standing
                };
                let currency = Currency::new(code.trim()).ok().zip(self.plan.unit);
                let currency = currency.map(|(currency, unit)| scale(currency, unit));
                let owed = number(&owed).unwrap_or(0.0);
                invoices.insert(id, Invoice::new(standing, owed, currency));
            }
        }
        Ok(Reading {
            id,
            total: self.plan.total,
            invoices,
            others: Standing::Other,
        })
    }

    /// The questions, and the columns that the data has dismissed.
    fn column_questions(&self, evidence: &Evidence<'_, 'a>) -> (Vec<Question>, Vec<String>) {
        let mut unexamined = self.unexamined();
        if self.version == FileVersion::Columns {
            for field in RESULT_FIELDS {
                let results = self.candidates(field).unwrap_or_default();
                unexamined.retain(|it| results.iter().all(|result| result.name != it.name));
            }
        }
        let mut unread: Vec<_> = evidence.columns.iter().collect();
        unread.retain(|(column, _)| unexamined.iter().any(|it| it.name == column.name));
        let lacks_due =
            !self.is_chosen("due") && self.candidates("due").is_ok_and(|it| it.is_empty());
        let mut questions = Vec::from_iter(evidence.due_question(&unread).filter(|_| lacks_due));
        let asks_due = !questions.is_empty();
        let mut dismissed = Vec::new();
        for (column, profile) in unread.into_iter().filter(|(it, profile)| {
            !self.is_in_condition(&it.name) || profile.amounts.shows_overcharge()
        }) {
            let sign = self.plan.signs.get(&*column.name).copied();
            let is_due_date = asks_due && profile.future.open > 0 && profile.unset.open == 0;
            match evidence.column_question(column, profile, sign) {
                Some(question)
                    if sign.is_some()
                        || question.rank == Rank::Payments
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

    /// Until then, every paid row counts as open, and nearly every column would be a question.
    fn knows_open_rows(&self) -> bool {
        self.expression("amount").is_some()
            && (self.plan.status.as_ref())
                .map_or(!self.plan.lacks_status, |it| it.is_open.is_some())
    }

    /// Warns of the columns that the application changes with a payment, and `on_paid` does not.
    fn untouched(&self, evidence: &Evidence<'_, 'a>) -> Option<String> {
        let columns = evidence.columns.iter().filter(|(column, profile)| {
            let is_named = matches!(Sign::of(column), Some(Sign::PaidAmount | Sign::Settled));
            let reference = self.candidates("reference").unwrap_or_default();
            let mut used = self.plan.columns.values().chain(&reference);
            let is_used = self.is_changed(column) || used.any(|it| it.name == column.name);
            (is_named || profile.follows_payment()) && !is_used
        });
        let names: Vec<_> = columns.map(|(column, _)| &column.name).collect();
        (self.version == FileVersion::Queries && !names.is_empty()).then(|| {
            format!("warning: on_paid leaves {names:?} untouched, which the application seems to change with a payment. Extend on_paid and on_returned if it relies on that")
        })
    }
}

fn status_question(evidence: &Evidence<'_, '_>) -> Question {
    let lists = evidence.columns.iter().filter(|(column, it)| {
        let may_tell = it.is_list() || it.has_dates() && it.unset.rows > 0;
        may_tell && it.values.len() > 1 && !column.unique
    });
    Question::gap(
        [
            guess_column("status", ""),
            guess("open", ""),
            guess("paid", ""),
        ]
        .join(" "),
        format!(
            "which rows are unpaid? Pass --columns status=NAME with --open and --paid, --columns amount_open=NAME, --columns paid_at=NAME --file-version 2, or else --columns status= and select them with --where{}",
            described(&Vec::from_iter(lists))
        ),
    )
}
