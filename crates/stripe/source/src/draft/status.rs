//! Finds the column that says whether a row is paid, and what its values mean.

use super::hints::{Hint, PAID_FLAGS};
use super::inspector::{DistinctValues, SAMPLE_MAX, cell, names_a_time};
use super::profile::{NO, YES};
use super::question::{Answer, Offer, Question, QuestionRank, Setting};
use super::{Drafter, FileVersion};
use crate::error::Error;
use crate::schema::Column;
use crate::signs::{ColumnSign, is_among};

pub const UNPAID: &str = "open unpaid not_paid outstanding";
/// Beside one of `UNPAID`, these may be a step before or after it.
pub const ISSUED: &str = "sent issued finalized finalised posted committed viewed";
pub const DUE: &str = "due overdue past_due";
/// Beside any other open value, this may mean that a payment is on its way.
const PENDING: &str = "pending";
pub const PARTLY_PAID: &str = "partial partially_paid partly_paid part_paid";
pub const PAID: &str = "paid payed fully_paid settled succeeded";
const FAILED: &str = "failed payment_failed";
pub const NOT_OWED: &str = "draft void voided cancel cancelled canceled deleted refunded reversed \
    return credited uncollectible written_off disputed processing in_payment";
/// Those of `NOT_OWED` that say by themselves that the invoice does not stand.
pub const VOID: &str =
    "draft void voided cancel cancelled canceled deleted reversed return credited";

/// Stands for NULL in `--open`.
const NULL: &str = "NULL";

/// The column that says whether a row is paid, and the meaning of its values.
pub struct StatusColumn<'a> {
    pub column: &'a Column,
    /// The rows' values, and each value that the column's type or a CHECK allows.
    values: DistinctValues,
    /// Each of them with the number of its rows.
    offers: Vec<Offer>,
    /// The type or a CHECK allows no others.
    is_closed_list: bool,
    /// The first one reopens a row.
    pub open: Vec<String>,
    pub paid: Option<String>,
    pub failed: Option<String>,
    /// SQL. `None` while no open value is known.
    pub is_open: Option<String>,
}

impl<'a> Drafter<'a> {
    /// Finds the status column, and its values for open, paid and failed.
    pub(super) async fn find_status(&mut self) -> Result<(), Error> {
        let Some(column) = self.status_column().await? else {
            return Ok(());
        };
        let (mut values, is_closed_list) = self.inspector.possible_values(column).await?;
        let mut open = open_values(&values);
        let mut paid = values.among(PAID).into_iter().next();
        let mut is_open = None;
        let is_flag = ColumnSign::of(column) == Some(ColumnSign::Settled)
            || is_among(&column.name, PAID_FLAGS);
        let is_word = |value: &String| is_among(value, YES) || is_among(value, NO);
        if is_flag && column.is_text() && values.texts().all(is_word) {
            open = values.among(NO);
            paid = values.among(YES).into_iter().next();
        } else if is_flag
            && !column.is_text()
            && values
                .texts()
                .all(|value| is_among(value, "0 1 false true"))
        {
            let has_words = !values.among("false true").is_empty()
                || (column.is_boolean()
                    && values.texts().next().is_none()
                    && self.inspector.has_booleans());
            let [no, yes] = if has_words {
                ["false", "true"]
            } else {
                ["0", "1"]
            };
            open = vec![no.to_owned()];
            paid = Some(yes.to_owned());
            if self.version == FileVersion::Queries {
                is_open = self.inspector.is_unset(column, &values);
                values.0.retain(Option::is_some);
            }
        }
        if !self.choices.open.is_empty() {
            open = self.choices.open.clone();
            is_open = None;
        }
        let paid = self.choices.paid.clone().or(paid);
        if self.choices.open.is_empty() {
            open.retain(|value| Some(value) != paid.as_ref());
        }
        // A payment that is returned needs a status that the row can be set to.
        open.sort_by_key(|value| value == NULL);
        let is_free = |value: &String| !open.contains(value) && Some(value) != paid.as_ref();
        let offers = self.status_offers(column, &values).await?;
        self.findings.status = Some(StatusColumn {
            column,
            offers,
            failed: values.among(FAILED).into_iter().find(is_free),
            is_open: is_open.or((!open.is_empty()).then(|| self.has_status(column, &open))),
            values,
            is_closed_list,
            open,
            paid,
        });
        Ok(())
    }

    /// SQL: `column` has one of the `values` of `--open`.
    fn has_status(&self, column: &Column, values: &[String]) -> String {
        let values: Vec<_> = values
            .iter()
            .map(|value| (!self.is_null(value)).then(|| value.clone()))
            .collect();
        self.inspector.has_value(column, &values)
    }

    fn is_null(&self, value: &str) -> bool {
        value == NULL && self.version == FileVersion::Queries
    }

    /// Offers the `values` of a status, each with the number of its rows.
    async fn status_offers(
        &self,
        column: &'a Column,
        values: &DistinctValues,
    ) -> Result<Vec<Offer>, Error> {
        let table = self.inspector.table;
        let sql = format!(
            "SELECT {}, {} FROM {} WHERE {} GROUP BY 1 ORDER BY count(*) DESC LIMIT {SAMPLE_MAX}",
            cell(table.dialect, column),
            table.dialect.text("count(*)"),
            table.quoted(),
            self.inspector.in_scope(table, "1 = 1")
        );
        let counts = self.inspector.database.query(&sql, &[]).await?;
        let texts: Vec<_> = values.texts().cloned().collect();
        let labels = self.inspector.labels(table, column, &texts).await?;
        let offer = |value: &Option<String>| {
            let row = counts.iter().find(|row| row[0] == *value);
            let rows = row.and_then(|row| row[1].as_deref()).unwrap_or("0");
            let noun = if rows == "1" { "row" } else { "rows" };
            Offer {
                value: value.clone().unwrap_or(NULL.to_owned()),
                label: format!("{} in {rows} {noun}", labels.shown(value.as_deref())),
            }
        };
        Ok(values.0.iter().map(offer).collect())
    }

    /// Prefers the column in which rows are "paid" to one that only has the more usual name.
    async fn status_column(&mut self) -> Result<Option<&'a Column>, Error> {
        let mut found = self.candidates("status")?;
        if !self.is_chosen("status") {
            found.retain(|column| {
                ColumnSign::of(column) != Some(ColumnSign::PaidAmount) && !column.is_time()
            });
            let mut with_paid = Vec::new();
            for column in self.unexamined() {
                if ColumnSign::of(column) == Some(ColumnSign::Status)
                    && column.readable
                    && is_main_status(column)
                    && !self
                        .inspector
                        .values(column)
                        .await?
                        .among("paid")
                        .is_empty()
                {
                    with_paid.push(column);
                }
            }
            if with_paid.len() == 1 {
                found = with_paid;
            }
        }
        Ok(self.take("status", &found))
    }

    /// Completes the status values once the amount is known, asks about the unclear ones, and makes
    /// `on_paid` and `on_returned` set the status. A partly paid status counts as open if the
    /// amount is what remains after payments.
    pub(super) fn finish_status(&mut self) {
        let Some(mut status) = self.findings.status.take() else {
            return;
        };
        let column = status.column;
        let name = &status.column.name;
        let mut partly_paid = status.values.among(PARTLY_PAID);
        if self.choices.open.is_empty() && self.findings.amount_is_open && !partly_paid.is_empty() {
            status.open.extend(partly_paid.iter().cloned());
            status.is_open = Some(self.has_status(column, &status.open));
        }
        partly_paid.retain(|value| status.open.contains(value));
        let is_other = |value: &&Option<String>| {
            let text = value.as_deref().unwrap_or(NULL);
            !status.open.iter().any(|open| open == text)
                && (value.is_none() || **value != status.paid)
        };
        let others = DistinctValues(status.values.0.iter().filter(is_other).cloned().collect());
        let is_clear = |value: &Option<String>| {
            let lists = [NOT_OWED, PAID, FAILED];
            value
                .as_ref()
                .is_some_and(|text| lists.iter().any(|list| is_among(text, list)))
        };
        let unclear = DistinctValues(
            others
                .0
                .iter()
                .filter(|value| !is_clear(value))
                .cloned()
                .collect(),
        );
        if status.paid.is_none() && unclear.0.is_empty() {
            status.paid = self.assumed_paid(&status);
        }
        let mut questions = self.status_questions(&status, &unclear);
        if questions.is_empty() {
            questions.extend(self.archived_question(&status, &others));
        }
        self.findings.questions.extend(questions);
        if !others.0.is_empty() && !status.open.is_empty() {
            let note = format!("rows whose {name:?} is {others} are not charged");
            self.findings.notes.push(note);
        }
        if !partly_paid.is_empty() && !self.findings.amount_is_open {
            self.ask_about_parts(name, &partly_paid);
        }
        if let (Some(paid), Some(open)) = (&status.paid, status.open.first()) {
            let literal = |value: &String| {
                if self.is_null(value) {
                    value.clone()
                } else {
                    self.inspector.literal(column, value)
                }
            };
            let reopened = match (partly_paid.first(), &self.findings.stays_partly_paid) {
                // The ELSE gives the CASE the column's type, which a PostgreSQL enum needs.
                (Some(partly), Some(test)) => format!(
                    "CASE\n      WHEN {test} THEN {}\n      WHEN {sql_name} = {} THEN {}\n      ELSE {sql_name} END",
                    literal(partly),
                    literal(paid),
                    literal(open),
                    sql_name = self.inspector.name(name),
                ),
                _ => literal(open),
            };
            self.change(column, &literal(paid), &reopened);
            // MySQL assigns from left to right, and the status depends on the old amounts.
            self.findings.changes.rotate_right(1);
        }
        self.findings.status = Some(status);
    }

    /// Returns the questions about the values that mean open and paid.
    fn status_questions(
        &self,
        status: &StatusColumn<'_>,
        unclear: &DistinctValues,
    ) -> Vec<Question> {
        let StatusColumn {
            values, open, paid, ..
        } = status;
        let name = &status.column.name;
        let mut chosen = self.choices.settings();
        chosen.retain(|setting| matches!(&*setting.flag, "open" | "paid" | "archived"));
        let is_allowed = |setting: &Setting| {
            self.is_null(&setting.value) || values.texts().any(|text| *text == setting.value)
        };
        let contradiction = match paid {
            Some(paid) if open.contains(paid) => Some(format!("{paid:?} means both open and paid")),
            _ if status.is_closed_list && !chosen.iter().all(is_allowed) => {
                Some(format!("{name:?} allows only {values}"))
            }
            _ => None,
        };
        if let Some(finding) = contradiction {
            let again = Answer::withdraw("choose them again", chosen);
            return vec![Question::missing_part("Which values are right?", finding).answer(again)];
        }
        let labels: Vec<_> = status.offers.iter().map(|offer| &*offer.label).collect();
        let finding = format!("{name:?} is {}", labels.join("; "));
        let mut questions = Vec::new();
        let has_doubt = self.version == FileVersion::Queries
            && self.choices.open.is_empty()
            && !unclear.0.is_empty();
        let mut others: Vec<_> = self.inspector.table.columns.iter().collect();
        others.retain(|column| {
            column.name != *name && !column.unique && self.inspector.may_be_code(column)
        });
        others.sort_by_key(|column| {
            let is_named = matches!(Hint::of(column), Some(Hint::Status | Hint::Settled))
                || is_among(&column.name, PAID_FLAGS);
            (!is_named, !column.is_boolean(), Hint::of(column).is_some())
        });
        let other = Answer::column("another column says whether a row is paid", "status", "");
        let mut other = other.one_of("NAME", self.inspector.offers(&others));
        let mut none = Answer::column("no status says whether a row is paid", "status", "");
        for answer in other.iter_mut().chain([&mut none]) {
            answer.withdrawn.clone_from(&chosen);
        }
        if open.is_empty() || has_doubt {
            let mut offers = status.offers.clone();
            offers.retain(|offer| Some(&offer.value) != paid.as_ref());
            // The first value of `--open` reopens a row, so the usual ones come first.
            offers.sort_by_key(|offer| !open.contains(&offer.value));
            let charge = |label| Answer::new(label, "open", "");
            questions.push(
                Question::missing_part("Which values are to be charged?", &finding)
                    .answer(charge("these").some_of(offers))
                    .answer(charge("values that no row has yet").typed("VALUE,..."))
                    .answer(other.clone())
                    .answer(none.clone()),
            );
        }
        if paid.is_none() {
            let mut offers = status.offers.clone();
            offers.retain(|offer| offer.value != NULL && !self.choices.open.contains(&offer.value));
            let set = |label| Answer::new(label, "paid", "");
            questions.push(
                Question::missing_part("Which value means paid?", &finding)
                    .answer(set("this").one_of("VALUE", offers))
                    .answer(set("a value that no row has yet").typed("VALUE"))
                    .answer(other)
                    .answer(none),
            );
        }
        questions
    }

    /// Asks what it means if a paid row gets one of the `others`, the values that are neither open
    /// nor paid. The money of a void row needs a decision, and that of an archived one does not.
    fn archived_question(
        &self,
        status: &StatusColumn<'_>,
        others: &DistinctValues,
    ) -> Option<Question> {
        let name = &status.column.name;
        let archived = &self.choices.archived;
        let is_taken =
            |value: &&String| status.open.contains(value) || status.paid.as_ref() == Some(*value);
        if let Some(value) = archived.iter().find(is_taken) {
            let finding = format!("{value:?} is open or paid, so it cannot mean archived");
            let chosen = archived.iter().map(|value| Setting::new("archived", value));
            let again = Answer::withdraw("choose them again", chosen.collect());
            return Some(Question::missing_part("Which values are right?", finding).answer(again));
        }
        let mut offers = status.offers.clone();
        offers.retain(|offer| {
            others.texts().any(|value| *value == offer.value)
                && !is_among(&offer.value, VOID)
                && status.failed.as_ref() != Some(&offer.value)
        });
        if offers.is_empty() || !archived.is_empty() || self.is_confirmed(name) {
            return None;
        }
        let labels: Vec<_> = offers.iter().map(|offer| &*offer.label).collect();
        let finding = format!(
            "{name:?} is neither open nor paid if it is {}",
            labels.join("; ")
        );
        let topic = "If a paid row gets such a value, is it void or archived?";
        let some = Answer::new("these mean archived: the payment stands", "archived", "");
        let none = "all mean void: ask what becomes of the payment";
        let question = Question::new(QuestionRank::Booking, topic, finding)
            .answer(some.some_of(offers))
            .answer(Answer::new(none, "confirm", name));
        Some(question)
    }

    /// Asks about partly paid rows that would be charged in full. The question comes after those
    /// about payments, whose answers usually end it.
    fn ask_about_parts(&mut self, status: &str, partly_paid: &[String]) {
        let amount = self.findings.columns.get("amount");
        let Some(amount) = amount.filter(|column| !self.is_confirmed(&column.name)) else {
            return;
        };
        let finding = format!("rows whose {status:?} is {partly_paid:?} would be charged in full");
        let values = partly_paid.iter().map(|value| Setting::new("open", value));
        let question = Question::new(QuestionRank::Booking, "What do they still owe?", finding)
            .answer(Answer::new(
                "the amount is what remains",
                "confirm",
                &amount.name,
            ))
            .answer(
                Answer::new("the amount less a paid part", "columns", "amount_paid=").typed("NAME"),
            )
            .answer(Answer::withdraw("do not charge them", values.collect()));
        self.ask(question);
    }

    /// Returns "paid", in the case of the open value, for a version 1 file whose table has no paid
    /// row yet. Scripts rely on that. Returns `None` if anything suggests that the application
    /// records payments in another way.
    fn assumed_paid(&mut self, status: &StatusColumn<'_>) -> Option<String> {
        let is_rival = |column: &&Column| match ColumnSign::of(column) {
            Some(ColumnSign::Status) => is_main_status(column),
            Some(ColumnSign::Settled) => !names_a_time(column),
            Some(_) | None => false,
        };
        if self.version == FileVersion::Queries
            || status.is_closed_list
            || !status.column.is_text()
            || self.unexamined().iter().any(is_rival)
        {
            return None;
        }
        let capitals = status
            .open
            .first()?
            .chars()
            .take_while(|c| c.is_uppercase());
        let paid = ["paid", "Paid", "PAID"][capitals.count().min(2)];
        self.findings.notes.push(format!(
            "no row is paid yet, so the file assumes the status {paid:?}: pass --paid if the application uses another"
        ));
        Some(paid.to_owned())
    }
}

/// Whether the column's name says that it is the invoice's own status. False for the status of
/// something else, such as `email_status`.
pub fn is_main_status(column: &Column) -> bool {
    let names = "status state invoice_status invoice_state payment_status payment_state paid_status \
        aasm_state workflow_state";
    is_among(&column.name, names)
}

fn open_values(values: &DistinctValues) -> Vec<String> {
    let mut open = values.among(UNPAID);
    if open.is_empty() {
        open = values.among(ISSUED);
    }
    open.extend(values.among(DUE));
    if open.is_empty() {
        open = values.among(PENDING);
    }
    open
}
