//! Refuses a draft that can select no row, or that selects none of a table that has some. A worker
//! would run it without an error, and never charge a customer.

use super::Drafter;
use super::constraints::mentions;
use super::question::{Answer, Question};
use super::status::VOID;
use crate::error::{Error, setup_error};
use crate::schema::Column;

/// The value of `--confirm` which says that nothing is owed today.
pub const OWED: &str = "owed";

impl Drafter<'_> {
    /// Fails if a finished draft has no condition for an open row, or one that can never hold. Asks
    /// if it selects no row today, unless all invoices are plainly closed.
    pub(super) async fn examine_selection(&mut self) -> Result<(), Error> {
        if !self.findings.questions.is_empty() {
            return Ok(());
        }
        if self.unknown_open_rows().is_some() {
            return Err(setup_error!(
                "the draft can select no row, because it does not know which rows are unpaid: pass --columns status=NAME with --open, or write `owed` by hand"
            ));
        }
        if let Some(column) = self.column_that_is_never_null() {
            let name = &column.name;
            return Err(setup_error!(
                "the draft can select no row, because it needs {name:?} to be NULL, which that column does not allow: pass --columns due={name} if it is the day by which to pay, or else --ignore {name}, and leave out any option that asks for its NULL"
            ));
        }
        if self.is_confirmed(OWED) || self.count_owed("1 = 1").await? > 0 {
            return Ok(());
        }
        let rows = self.inspector.count("1 = 1").await?;
        if rows == 0 || self.are_all_closed().await? {
            return Ok(());
        }
        let mut applied = Vec::new();
        for condition in self.conditions() {
            applied.push(condition);
            if self.inspector.count(&applied.join(" AND ")).await? == 0 {
                break;
            }
        }
        let finding = format!(
            "the draft selects no row, because none satisfies {:?}",
            applied.join(" AND ")
        );
        let mut question = Question::missing_part("Which answer is wrong?", finding);
        for setting in self.choices.settings() {
            if matches!(
                &*setting.flag,
                "open" | "only" | "skip" | "where" | "deduct"
            ) {
                question = question.answer(Answer::withdraw(setting.to_string(), vec![setting]));
            }
        }
        let question = question
            .answer(Answer::edit("the draft is: I will edit owed"))
            .answer(Answer::new("none: nothing is owed today", "confirm", OWED));
        self.ask(question);
        Ok(())
    }

    /// Returns a NOT NULL column that the draft's conditions require to be NULL.
    fn column_that_is_never_null(&self) -> Option<&Column> {
        let conditions = self.conditions();
        let null_columns: Vec<_> = conditions
            .iter()
            .flat_map(|sql| required_nulls(sql))
            .collect();
        let columns = &self.inspector.table.columns;
        columns
            .iter()
            .find(|column| !column.nullable && null_columns.contains(&column.name.to_lowercase()))
    }

    /// Whether the draft takes some rows for invoices to collect, and every row is paid, archived, or
    /// has a word for void as its status.
    async fn are_all_closed(&self) -> Result<bool, Error> {
        let findings = &self.findings;
        let mut is_closed = format!("({})", self.is_paid());
        if let Some(status) = &findings.status {
            let mut values = self.inspector.values(status.column).await?.among(VOID);
            values.extend_from_slice(&self.choices.archived);
            if !values.is_empty() {
                is_closed += &format!(" OR {}", self.inspector.is_one_of(status.column, &values));
            }
        }
        let mut conditions = [&findings.is_invoice[..], &findings.is_collected].concat();
        conditions.push("1 = 1".to_owned());
        let invoices = self.inspector.count(&conditions.join(" AND ")).await?;
        let unexplained = format!("({is_closed}) IS NOT TRUE");
        Ok(invoices > 0 && self.inspector.count(&unexplained).await? == 0)
    }
}

/// Returns the names, in lower case, that must be NULL for `sql` to hold. Understands only tests
/// that are joined by AND, and returns none for other SQL.
fn required_nulls(sql: &str) -> Vec<String> {
    let has_alternatives = sql.contains("||")
        || ["or", "xor", "select", "case"]
            .into_iter()
            .any(|word| mentions(sql, word));
    let plain = sql.to_lowercase().replace(['"', '`', '(', ')'], " ");
    let plain = plain.split_whitespace().collect::<Vec<_>>().join(" ");
    let is_negated = mentions(&plain.replace("not null", ""), "not");
    if has_alternatives || is_negated {
        return Vec::new();
    }
    plain
        .split(" and ")
        .filter_map(|test| test.strip_suffix(" is null"))
        .map(str::to_owned)
        .collect()
}

#[test]
fn only_a_null_that_every_row_needs_is_required() {
    for (sql, names) in [
        ("paid_at IS NULL", "paid_at"),
        ("(\"Paid At\" IS NULL)", "paid at"),
        ("a is not null and b is null AND c = 1", "b"),
        ("(a IS NULL OR a = '')", ""),
        ("NOT (a = 1 AND b IS NULL)", ""),
        ("(a = 1 AND b IS NULL) IS NOT TRUE", ""),
        ("EXISTS (SELECT 1 FROM t WHERE a = 1 AND b IS NULL)", ""),
    ] {
        assert_eq!(required_nulls(sql).join(","), names, "{sql}");
    }
}
