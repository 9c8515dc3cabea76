//! Refuses a draft that selects no row of a table that has some. A worker would run it without an
//! error, and never charge anybody.

use super::Drafter;
use super::question::{Answer, Question};
use super::status::VOID;
use crate::error::{Error, setup_error};

/// The value of `--confirm` which says that nothing is owed today.
pub const OWED: &str = "owed";

impl Drafter<'_> {
    /// Fails if a finished draft has no condition for an open row. Asks if it selects no row today,
    /// unless all invoices are plainly closed.
    pub(super) async fn examine_selection(&mut self) -> Result<(), Error> {
        if !self.findings.questions.is_empty() {
            return Ok(());
        }
        if self.unknown_open_rows().is_some() {
            return Err(setup_error!(
                "the draft can select no row, because it does not know which rows are unpaid: pass --columns status=NAME with --open, or write `owed` by hand"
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
