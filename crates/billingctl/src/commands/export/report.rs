//! Prints what an export does or would do to each line and to each unknown attempt.

use std::io;

use billing_client::Failure;
use billing_types::Money;

use crate::{
    args::Format,
    commands::lines::broken_json,
    failure::{Problem, one_line},
    invoices::{Broken, ExportLine},
    output::{Json, Printer, Row, json::object},
    refusal::Message,
};

/// Lines of other sales, and lines of early news, that a table for people shows.
const OTHERS_SHOWN_MAX: usize = 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    WouldRecord,
    Recorded,
    WouldKeep,
    /// The ledger keeps the line until its invoice is stated.
    Kept,
    /// The ledger has the line's news, or the line is a failure that ends nothing.
    Unchanged,
    /// The line matches no own invoice.
    Other,
    Refused,
    WouldEnd,
    Ended,
    /// The period does not cover the attempt.
    Outside,
    /// The period covers the attempt, and it stays unknown all the same.
    Left,
    /// The cluster's answer is lost, so the change may have been made.
    Unknown,
}

impl Outcome {
    fn word(self) -> &'static str {
        match self {
            Outcome::WouldRecord => "would_record",
            Outcome::Recorded => "recorded",
            Outcome::WouldKeep => "would_keep",
            Outcome::Kept => "kept",
            Outcome::Unchanged => "unchanged",
            Outcome::Other => "other",
            Outcome::Refused => "refused",
            Outcome::WouldEnd => "would_end",
            Outcome::Ended => "ended",
            Outcome::Outside | Outcome::Left => "left",
            Outcome::Unknown => "unknown",
        }
    }
}

/// A line of the export, or an unknown attempt for which it has no payment.
pub struct Item<'a> {
    /// None: it is an attempt.
    pub line: Option<&'a ExportLine>,
    pub invoice_id: &'a str,
    pub key: String,
    /// The line's amount as billingctl has read it.
    pub amount: Option<Money>,
    pub outcome: Outcome,
    pub note: String,
}

impl Item<'_> {
    pub fn line_number(&self) -> Option<u64> {
        self.line.map(|line| line.line)
    }

    fn payment_id(&self) -> &str {
        self.line.map_or("", ExportLine::payment_id)
    }

    fn status(&self) -> &'static str {
        self.line.map_or("", |line| line.status.word())
    }

    /// The line's day, or its time in UTC. May be empty.
    fn date(&self) -> String {
        text_or_empty(self.line.and_then(|line| line.date))
    }

    /// Gives the item an outcome, with the reason and the next step as its note.
    pub fn explain(&mut self, outcome: Outcome, message: Message) {
        self.outcome = outcome;
        self.note = match message.next.as_str() {
            "" => message.what,
            next => format!("{}; {next}", message.what),
        };
    }

    /// Notes that the item's call has failed, and returns the problem that ends the command.
    pub fn note_failure(&mut self, failure: Failure) -> Problem {
        let outcome = match failure {
            Failure::Unknown(_) => Outcome::Unknown,
            Failure::Rejected(_) | Failure::NotApplied(_) => self.outcome_without_effect(),
        };
        self.explain(outcome, Message::new(one_line(&failure), ""));
        failure.into()
    }

    fn outcome_without_effect(&self) -> Outcome {
        if self.line.is_some() {
            Outcome::Refused
        } else {
            Outcome::Left
        }
    }
}

fn text_or_empty(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

impl Row for &Item<'_> {
    const HEADERS: &'static [&'static str] = &[
        "LINE", "INVOICE", "PAYMENT", "STATUS", "AMOUNT", "DATE", "RESULT", "NOTE",
    ];
    const CSV_HEADERS: &'static [&'static str] = &[
        "line",
        "invoice_id",
        "payment_id",
        "status",
        "result",
        "note",
        "key",
        "amount",
        "date",
    ];
    fn cells(&self) -> Vec<String> {
        vec![
            text_or_empty(self.line_number()),
            self.invoice_id.to_owned(),
            self.payment_id().to_owned(),
            self.status().to_owned(),
            text_or_empty(self.amount),
            self.date(),
            self.outcome.word().to_owned(),
            self.note.clone(),
        ]
    }
    fn csv_cells(&self) -> Vec<String> {
        vec![
            text_or_empty(self.line_number()),
            self.invoice_id.to_owned(),
            self.payment_id().to_owned(),
            self.status().to_owned(),
            self.outcome.word().to_owned(),
            self.note.clone(),
            self.key.clone(),
            text_or_empty(self.amount),
            self.date(),
        ]
    }
    fn name(&self) -> String {
        self.invoice_id.to_owned()
    }
    fn json(self) -> Json {
        object! {
            line: self.line_number(),
            invoice_id: self.invoice_id,
            payment_id: self.payment_id(),
            status: self.status(),
            result: self.outcome.word(),
            note: self.note.as_str(),
            key: self.key.as_str(),
            amount: text_or_empty(self.amount),
            date: self.date(),
        }
    }
}

pub struct Report<'a> {
    pub items: Vec<Item<'a>>,
    pub broken: Vec<Broken>,
}

impl Report<'_> {
    /// Gives an outcome to each item that the command has not sent, because an error has ended it.
    pub fn note_unsent(&mut self) {
        for item in &mut self.items {
            if matches!(
                item.outcome,
                Outcome::WouldRecord | Outcome::WouldKeep | Outcome::WouldEnd
            ) {
                let note = Message::new("not sent, because the command ended early", "");
                item.explain(item.outcome_without_effect(), note);
            }
        }
    }

    pub fn count(&self, outcomes: &[Outcome]) -> u64 {
        let items = self.items.iter();
        items
            .filter(|item| outcomes.contains(&item.outcome))
            .count() as u64
    }

    /// Prints the lines in the order of the file, then the attempts, then the counts. A table for
    /// people leaves out the unchanged lines, and most other sales and early news.
    pub fn print(
        &self,
        mut printer: Printer<'_>,
        format: Format,
        is_preview: bool,
    ) -> io::Result<()> {
        let mut rows: Vec<_> = self.items.iter().collect();
        rows.sort_by_key(|item| item.line_number().unwrap_or(u64::MAX));
        let mut others = 0;
        let mut early = 0;
        rows.retain(|item| match (format, item.outcome) {
            (Format::Table, Outcome::Other) => {
                others += 1;
                others <= OTHERS_SHOWN_MAX
            }
            (Format::Table, Outcome::WouldKeep | Outcome::Kept) => {
                early += 1;
                early <= OTHERS_SHOWN_MAX
            }
            (Format::Name, Outcome::WouldKeep | Outcome::Kept)
            | (Format::Table | Format::Name, Outcome::Unchanged | Outcome::Other) => false,
            _ => true,
        });
        let recorded = self.count(&[Outcome::WouldRecord, Outcome::Recorded]);
        let kept = self.count(&[Outcome::WouldKeep, Outcome::Kept]);
        let unchanged = self.count(&[Outcome::Unchanged]);
        let other = self.count(&[Outcome::Other]);
        let refused = self.count(&[Outcome::Refused]);
        let broken = self.broken.len() as u64;
        let ended = self.count(&[Outcome::WouldEnd, Outcome::Ended]);
        let left = self.count(&[Outcome::Outside, Outcome::Left]);
        let unknown = self.count(&[Outcome::Unknown]);
        let (record, keep, end) = if is_preview {
            ("would record", "would keep", "would end")
        } else {
            ("recorded", "kept", "ended")
        };
        let unless_zero = |count: u64| match count {
            0 => String::new(),
            count => count.to_string(),
        };
        let lines = [
            (record, recorded.to_string()),
            (keep, unless_zero(kept)),
            ("unchanged", unless_zero(unchanged)),
            ("other sales", unless_zero(other)),
            ("refused", unless_zero(refused)),
            ("broken", unless_zero(broken)),
            (end, unless_zero(ended)),
            ("left", unless_zero(left)),
            ("unknown", unless_zero(unknown)),
        ];
        let summary = object! {
            dry_run: is_preview, recorded, unchanged, other, refused, broken, ended, left, unknown,
            broken_lines: broken_json(self.broken.clone()), kept,
        };
        printer.report("results", rows, "no news.", &lines, summary)
    }
}
