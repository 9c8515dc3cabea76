//! Prints what a bulk change did or would do, and chooses its exit code.

use std::collections::BTreeMap;

use billing_explain::to_collect::IN_QUESTION;

use super::{Change, ChangeOutcome};
use crate::{
    commands::{cancellation::has_open_payment, context::Context, lines::broken_json},
    failure::{Exit, Problem},
    invoices::Broken,
    output::{
        Json, Row,
        json::{object, status},
    },
    text::{counted, customer_name, money},
};

const OPEN_PAYMENT: &str =
    "a worker cancels the open payment first, and the money may move before that";
const OWN_PAYMENT: &str = "the application's charge must end first, and it may take the money";

impl Change {
    /// The result as one word for programs, and a note for people.
    fn result(&self) -> (&'static str, String) {
        let (result, note) = self.outcome_in_words();
        let Some(date) = &self.transfer_date else {
            return (result, note.to_owned());
        };
        let open = self.open_minor.unsigned_abs();
        let paid = match self.transfer_minor {
            Some(minor) => money(minor.into(), &self.invoice.currency),
            None if open == 0 || self.is_in_question => "all that is open".to_owned(),
            None => money(open.into(), &self.invoice.currency),
        };
        match note {
            "" => (result, format!("pays {paid} {date}")),
            note => (result, format!("pays {paid} {date}; {note}")),
        }
    }

    fn outcome_in_words(&self) -> (&'static str, &str) {
        let open_payment = if self.has_own_charges {
            OWN_PAYMENT
        } else {
            OPEN_PAYMENT
        };
        match &self.outcome {
            ChangeOutcome::Planned if self.status.is_some_and(has_open_payment) => {
                ("would_change", open_payment)
            }
            ChangeOutcome::Planned => ("would_change", ""),
            ChangeOutcome::Changed => ("changed", ""),
            ChangeOutcome::Unchanged => ("unchanged", ""),
            ChangeOutcome::Refused(reason) => ("refused", reason),
            ChangeOutcome::Refunded => (
                "refused",
                "a payment was struck or disputed; to charge it anyway, pass its id",
            ),
            ChangeOutcome::Withdrawn => ("unknown", open_payment),
            ChangeOutcome::Unanswered => ("unknown", "the command ended early"),
        }
    }
}

impl Row for &Change {
    const HEADERS: &'static [&'static str] = &[
        "INVOICE", "CUSTOMER", "AMOUNT", "OPEN", "STATUS", "RESULT", "NOTE",
    ];
    const CSV_HEADERS: &'static [&'static str] = &[
        "invoice_id",
        "customer_id",
        "amount",
        "status",
        "result",
        "note",
        "open",
        "customer_name",
    ];
    fn cells(&self) -> Vec<String> {
        let mut cells = self.csv_cells();
        // The name, which is the last cell, replaces the customer's id.
        cells.swap_remove(1);
        cells[3..].rotate_right(1);
        if self.is_in_question {
            IN_QUESTION.clone_into(&mut cells[3]);
        }
        cells
    }
    fn csv_cells(&self) -> Vec<String> {
        let sum = |minor: i64| match minor.unsigned_abs() {
            0 => String::new(),
            minor => money(minor.into(), &self.invoice.currency),
        };
        let (result, note) = self.result();
        vec![
            self.invoice.invoice_id.clone(),
            self.invoice.customer_id.clone(),
            sum(self.invoice.amount_minor),
            self.status.map(status).unwrap_or_default(),
            result.to_owned(),
            note,
            sum(self.open_minor),
            customer_name(&self.invoice.customer_id),
        ]
    }
    fn json(self) -> Json {
        let (result, note) = self.result();
        let change =
            object! { status: self.status.map(status), result, note, open_minor: self.open_minor };
        Json::from(self.invoice.clone()).merge(change)
    }
}

/// Counts the invoices with this outcome. Also returns that count in words, with the open amounts
/// by currency: `3 invoices, 37.50 EUR`.
pub(super) fn total(changes: &[Change], outcome: &ChangeOutcome) -> (u64, String) {
    let mut count = 0;
    let mut sums = BTreeMap::<&str, u128>::new();
    let mut in_question = 0;
    for change in changes.iter().filter(|change| change.outcome == *outcome) {
        count += 1;
        let open = (!change.is_in_question).then_some(change.open_minor.unsigned_abs());
        match change.transfer_minor.or(open) {
            Some(minor) => *sums.entry(&change.invoice.currency).or_default() += u128::from(minor),
            None => in_question += 1,
        }
    }
    let mut words = vec![counted(count, "invoice")];
    words.extend(sums.into_iter().map(|(currency, sum)| money(sum, currency)));
    if in_question > 0 {
        words.push(format!("{} {IN_QUESTION}", counted(in_question, "amount")));
    }
    (count, words.join(", "))
}

/// Prints the result of a bulk change. Then fails as unknown if an outcome is not known, or as
/// refused if an invoice was refused or a line was broken. `broken_lines` are the lines of a file
/// that led to no change.
pub fn print(
    context: &mut Context<'_, '_>,
    changes: &[Change],
    broken_lines: Vec<Broken>,
    dry_run: bool,
) -> Result<Exit, Problem> {
    let count = |word| {
        changes
            .iter()
            .filter(|change| change.result().0 == word)
            .count() as u64
    };
    let [would_change, changed, unchanged, refused, unknown] =
        ["would_change", "changed", "unchanged", "refused", "unknown"].map(count);
    let broken = broken_lines.len() as u64;
    let mut lines = vec![if dry_run {
        ("would change", total(changes, &ChangeOutcome::Planned).1)
    } else {
        ("changed", total(changes, &ChangeOutcome::Changed).1)
    }];
    let counts = [
        ("unchanged", unchanged),
        ("refused", refused),
        ("unknown", unknown),
        ("broken", broken),
    ];
    let others = counts.into_iter().filter(|(_, count)| *count > 0);
    lines.extend(others.map(|(label, count)| (label, count.to_string())));
    let summary = object! {
        dry_run, would_change, changed, unchanged, refused, unknown, broken,
        broken_lines: broken_json(broken_lines),
    };
    let rows = changes.iter().collect();
    context
        .printer()
        .report("invoices", rows, "no such invoice.", &lines, summary)?;
    if unknown > 0 {
        return Err(Problem::unknown(
            format!(
                "the outcome for {} is not known yet",
                counted(unknown, "invoice")
            ),
            "see whether the money has moved: billingctl invoice get ID; invoice cancel can wait with --wait 2m",
        ));
    }
    if refused + broken > 0 {
        let what = format!("{} cannot be changed", counted(refused + broken, "invoice"));
        return Err(Problem::refused(what, ""));
    }
    Ok(Exit::Done)
}
