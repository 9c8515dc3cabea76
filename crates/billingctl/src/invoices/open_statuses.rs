//! Decides by its status whether a row is open: from `--open`, or else from the known words.

use std::{collections::BTreeMap, slice};

use billing_explain::typed::{folded, quoted};
use billing_sheets::{Header, is_one_of};

use super::{
    columns::{AMOUNT, Cells, STATUS, STATUS_CELL, TRANSACTION_TYPE},
    statuses::{CREDITS, MAYBE_PAID, OTHER_DOCUMENTS, PARTLY_PAID, SETTLED, is_owed},
};
use crate::text::{self, counted};

/// Statuses in one message.
const STATUSES_SHOWN_MAX: usize = 20;

pub struct OpenStatuses {
    /// The values of `--open`.
    named: Vec<String>,
    /// The values of `--open` that no row has had so far.
    unmatched: Vec<String>,
    has_column: bool,
    /// The statuses in the first rows that are open without `--open`. Advice must name them, or the
    /// flag would leave their rows out.
    known: Vec<String>,
    /// The number of lines for each status that `--open` leaves out.
    left_out: BTreeMap<String, u64>,
}

/// Whether one of the values of `--open` is this status. Letter case and punctuation in words do
/// not matter, and `Overdue 5 days` also names `Overdue 12 days`.
fn is_named(named: &[String], status: &str) -> bool {
    let letters = |text: &str| folded(text).replace(|c: char| c.is_ascii_digit(), "");
    named.iter().any(|name| {
        name.trim() == status
            || (status.contains(char::is_alphabetic) && folded(name) == folded(status))
            || (is_owed(status) && letters(name) == letters(status))
    })
}

fn is_known(status: &str) -> bool {
    status.is_empty() || is_owed(status) || is_one_of(PARTLY_PAID, status)
}

impl OpenStatuses {
    /// Fails if `--open` has no column to apply to, or has a word such as `paid`.
    pub fn of(header: &Header, sample: &[&Cells], named: &[String]) -> Result<Self, String> {
        let not_owed = [SETTLED, CREDITS, OTHER_DOCUMENTS];
        if let Some(name) = named
            .iter()
            .find(|name| not_owed.iter().any(|words| is_one_of(words, name)))
        {
            return Err(format!(
                "--open has {}, which means that a row is not owed: remove it, and correct the status of such a row if it is unpaid",
                quoted(name)
            ));
        }
        let has_column = header.heading(STATUS_CELL).is_some();
        if !(named.is_empty() || has_column || header.heading(TRANSACTION_TYPE).is_some()) {
            let heading = header
                .unused()
                .find(|(_, heading)| folded(heading).contains("stat"))
                .map_or("HEADING", |(_, heading)| heading);
            return Err(format!(
                "--open needs the column of the statuses: pass --columns {}",
                header.mapping.clone().with(&STATUS, heading)
            ));
        }
        let mut known = Vec::new();
        for cells in sample
            .iter()
            .filter(|cells| has_column && !cells[AMOUNT].is_empty())
        {
            let status = &cells[STATUS_CELL];
            if is_known(status) && !is_named(&known, status) && known.len() < STATUSES_SHOWN_MAX {
                known.push(status.replace(',', " "));
            }
        }
        let mut unmatched = named.to_vec();
        unmatched.retain(|name| !name.trim().is_empty());
        Ok(OpenStatuses {
            named: named.to_vec(),
            unmatched,
            has_column,
            known,
            left_out: BTreeMap::new(),
        })
    }

    /// Whether `--open` has this status or type.
    fn names(&self, cell: &str) -> bool {
        is_named(&self.named, cell)
    }

    /// Notes that a row has this status or type.
    pub fn add(&mut self, cell: &str) {
        self.unmatched
            .retain(|name| !is_named(slice::from_ref(name), cell));
    }

    /// Returns a question for the operator if `--open` may have a typing error: one of its values
    /// is in no row, and it leaves out a status that may mean unpaid.
    pub fn question(&self) -> Option<String> {
        let name = self.unmatched.first()?;
        let status = self
            .left_out
            .keys()
            .find(|status| !is_one_of(MAYBE_PAID, status))?;
        Some(format!(
            "no row has {} of --open, and rows with {} would be skipped: correct that value, or remove it",
            quoted(name),
            quoted(status)
        ))
    }

    /// Whether `--open` is given and lacks this status. Counts such a line for the note.
    pub fn leaves_out(&mut self, status: &str) -> bool {
        if self.named.is_empty() || status.is_empty() || self.names(status) {
            return false;
        }
        if self.left_out.len() < STATUSES_SHOWN_MAX || self.left_out.contains_key(status) {
            *self.left_out.entry(status.to_owned()).or_default() += 1;
        }
        true
    }

    /// Fails unless the status and the type say that the row is an open invoice. The advice never
    /// switches a column off, because that would charge its paid rows too.
    pub fn check(&self, status: &str, transaction_type: &str) -> Result<(), String> {
        if !(is_known(status) || self.names(status)) {
            let example = if self.known.is_empty() {
                "STATUS,...".to_owned()
            } else {
                text::quoted(&self.known.join(","))
            };
            return Err(format!(
                "status {} is unknown: pass --open {example} to skip such rows, and add the status to that list only if it means unpaid",
                quoted(status)
            ));
        }
        if self.has_column && status.is_empty() && !(self.named.is_empty() || self.names("")) {
            return Err(format!(
                "status is empty: fill it in, or pass --open {} if such rows are unpaid",
                self.list_with("")
            ));
        }
        if !(is_known(transaction_type) || self.names(transaction_type)) {
            return Err(format!(
                "transaction_type {} is unknown: delete the row, or pass --open {} if such rows are invoices",
                quoted(transaction_type),
                self.list_with(transaction_type)
            ));
        }
        Ok(())
    }

    /// The value of `--open` that accepts one more status or type, quoted for a shell.
    fn list_with(&self, value: &str) -> String {
        let mut list = if self.named.is_empty() {
            self.known.clone()
        } else {
            self.named.clone()
        };
        list.push(value.replace(',', " "));
        text::quoted(&list.join(","))
    }

    /// Names the statuses that `--open` has left out, so that the operator notices a missed one.
    pub fn note(&self) -> Option<String> {
        let statuses: Vec<_> = self
            .left_out
            .iter()
            .map(|(status, lines)| format!("{} in {}", quoted(status), counted(*lines, "line")))
            .collect();
        (!statuses.is_empty()).then(|| format!("--open leaves out {}", statuses.join(", ")))
    }
}
