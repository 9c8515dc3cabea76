//! Keeps a finding in the ledger for each due row that no worker charges, unless the row is valid
//! and its invoice needs a person already. A row that is gone after a loss gets one too, and so does
//! one whose invoice may show too much as due. A scan stores and ends only these findings, and
//! `reconcile` only the others.
//!
//! The findings follow from the rows alone, so all workers of a source want the same ones. A scan
//! that finds them in the ledger writes nothing.

use std::collections::BTreeMap;

use anyhow::Result;
use billing_client::Client;
use billing_source::{Row, RowState};
use billing_types::finding::{ComparedSide, Finding, FindingKey, FindingSubject, OpenFinding};
use billing_types::limits::UNCHARGED_ROWS_MAX;
use billing_types::money::grouped;
use billing_types::{Detail, InvoiceId, SourceId, WallTime};

use super::ledger::InLedger;
use super::plan::{ListedBy, RowQuestion, RowStep};
use super::rows::RowPlan;
use crate::detail::fit_detail;

/// The rows that one scan has left uncharged so far.
pub(super) struct UnchargedRows {
    side: ComparedSide,
    now: WallTime,
    /// The source's findings from before the scan.
    stored: Vec<OpenFinding>,
    /// How many rows can get a finding of their own, beside those of the other sources.
    room: usize,
    /// The words for the rows with the lowest ids, at most `room`.
    listed: BTreeMap<InvoiceId, String>,
    /// The rows that have no room, or no valid id.
    unlisted: u64,
    /// The lowest id of these, and its words.
    example: Option<(String, String)>,
}

impl UnchargedRows {
    /// Reads the ledger's findings. Call it before the rows are read, so that a finding which another
    /// worker stores meanwhile stays.
    pub async fn begin(client: &Client, source: &str) -> Result<UnchargedRows> {
        let side = ComparedSide::UnchargedRows(SourceId::new(source)?);
        let report = client.collection_report(false).await?;
        let mut stored = Vec::new();
        let mut room = UNCHARGED_ROWS_MAX;
        for open in &report.findings {
            let open = OpenFinding::try_from(open)?;
            let key = &open.finding.key;
            if key.side == side {
                stored.push(open);
            } else if key.side.is_by_workers() && key.subject != FindingSubject::Unlisted {
                room = room.saturating_sub(1);
            }
        }
        Ok(UnchargedRows {
            side,
            now: WallTime(client.env().clock.wall_ms()),
            stored,
            room,
            listed: BTreeMap::new(),
            unlisted: 0,
            example: None,
        })
    }

    /// Adds the row if it needs a finding.
    pub fn note(&mut self, planned: &RowPlan) {
        if let Some(question) = unlisted_question(planned, self.now) {
            self.add(planned, question);
        }
    }

    /// Adds each closed row whose invoice shows money as due that may not be owed. The application may
    /// have archived a paid row or given up the debt after a loss, or a refund may have been a gift.
    pub fn note_closed_rows(&mut self, plans: &[RowPlan]) {
        for planned in plans {
            let RowStep::Ask(question) = &planned.step else {
                continue;
            };
            let needs_finding = match question {
                RowQuestion::LossNotInRow => planned.row.state == RowState::Missing,
                RowQuestion::RefundMayBeGift(_) => !asks_for_money(&planned.row),
                _ => false,
            };
            if needs_finding {
                self.add(planned, question);
            }
        }
    }

    fn add(&mut self, planned: &RowPlan, question: &RowQuestion) {
        let words = question.with_advice();
        let Ok(id) = InvoiceId::new(&planned.row.id) else {
            return self.count_unlisted(planned.row.id.clone(), words);
        };
        self.listed.insert(id, words);
        if self.listed.len() > self.room
            && let Some((id, words)) = self.listed.pop_last()
        {
            self.count_unlisted(id.to_string(), words);
        }
    }

    fn count_unlisted(&mut self, id: String, words: String) {
        self.unlisted += 1;
        if self.example.as_ref().is_none_or(|(lowest, _)| id < *lowest) {
            self.example = Some((id, words));
        }
    }

    /// Ends the findings that are gone, and stores the new and changed ones. Unless the scan has
    /// read all rows, it only adds findings while there is room.
    pub async fn store(&self, client: &Client, has_read_all: bool) -> Result<()> {
        let wanted = self.details()?;
        for open in &self.stored {
            if has_read_all && !wanted.contains_key(&open.finding.key.subject) {
                client.end_finding(open.into()).await?;
            }
        }
        let mut room = self.room.saturating_sub(self.stored.len());
        for (subject, detail) in wanted {
            let mut stored = self.stored.iter().map(|open| &open.finding);
            let before = stored.find(|finding| finding.key.subject == subject);
            if before.is_some_and(|before| before.detail == detail || !has_read_all) {
                continue;
            }
            if !has_read_all && subject != FindingSubject::Unlisted {
                if room == 0 {
                    continue;
                }
                room -= 1;
            }
            let finding = Finding {
                key: FindingKey {
                    side: self.side.clone(),
                    subject,
                },
                payments: Vec::new(),
                detail,
                since: self.now,
            };
            client.report_finding((&finding).into()).await?;
        }
        Ok(())
    }

    /// Returns the words of each finding that the ledger should have.
    fn details(&self) -> Result<BTreeMap<FindingSubject, Detail>> {
        let listed = self.listed.iter().map(|(id, words)| {
            let line = format!("no worker charges its row: {words}");
            (FindingSubject::Invoice(id.clone()), line)
        });
        let unlisted = self.example.iter().map(|(id, words)| {
            let count = grouped(self.unlisted);
            let line = format!(
                "rows that no worker charges, and that only the workers' log lists: {count}, such as {id:?}: {words}"
            );
            (FindingSubject::Unlisted, line)
        });
        listed
            .chain(unlisted)
            .map(|(subject, line)| Ok((subject, Detail::new(&fit_detail(&line))?)))
            .collect()
    }
}

fn asks_for_money(row: &Row) -> bool {
    row.owed && !row.has_nothing_left()
}

/// Returns why an open row is not charged, unless a person hears of that in another way.
fn unlisted_question(planned: &RowPlan, now: WallTime) -> Option<&RowQuestion> {
    let RowPlan { ledger, row, step } = planned;
    let RowStep::Ask(question) = step else {
        return None;
    };
    // Until the due date, only an invoice that looks paid or shows a wrong amount can mislead.
    let misleads = ledger
        .stated()
        .is_some_and(|invoice| invoice.is_settled() || question.doubts_amount_due());
    let can_wait = row.due_later && !misleads;
    if can_wait || !asks_for_money(row) {
        return None;
    }
    let needs_finding = match (question.listing(), ledger) {
        (ListedBy::Ledger | ListedBy::Reconcile, _) => false,
        // No answer about the invoice helps until the row is mended.
        _ if row.debt.is_err() => true,
        (ListedBy::Worker, _) | (ListedBy::LedgerIfUnfinished, InLedger::Nothing) => true,
        // The ledger asks for the debt, unless an operator has cancelled the id.
        (ListedBy::LedgerIfUnfinished, InLedger::Awaiting(..)) => false,
        // No worker takes the lease before the invoice's own due date, or its deferral's day.
        (ListedBy::LedgerIfUnfinished, InLedger::Stated(invoice)) => {
            invoice.is_settled()
                || invoice.bill.due_at > now
                || invoice.facts.deferred_for_ms(now.0) > 0
        }
    };
    needs_finding.then_some(question)
}

#[cfg(test)]
mod tests {
    use billing_client::v1;
    use billing_types::{Currency, Money};

    use super::*;

    fn due_later() -> InLedger {
        let mut bill = v1::Invoice {
            invoice_id: "1".to_owned(),
            customer_id: "ana".to_owned(),
            amount_minor: 8_000,
            currency: "EUR".to_owned(),
            ..Default::default()
        };
        bill.due_at.get_or_insert_default().seconds = 1_800_000_000;
        let mut read = v1::InvoiceBalance::default();
        let invoice = read.invoice.get_or_insert_default();
        invoice.set_status(v1::InvoiceStatus::Pending);
        invoice.invoice = Some(bill);
        InLedger::new(read.into())
    }

    #[test]
    fn a_question_about_the_amount_due_does_not_wait_for_the_due_date() -> Result<()> {
        let more = Money::new(2100, Currency::new("EUR")?);
        for (question, is_listed) in [
            (RowQuestion::RefundMayBeGift(more), true),
            (RowQuestion::DiffersAfterLoss, true),
            (RowQuestion::Unusable("no customer".to_owned()), true),
            (RowQuestion::OtherOwner, false),
        ] {
            let mut row = Row::missing("1");
            row.owed = true;
            row.due_later = true;
            let mut planned = RowPlan {
                ledger: due_later(),
                row,
                step: RowStep::Ask(question),
            };
            let found = unlisted_question(&planned, WallTime(0));
            assert_eq!(found.is_some(), is_listed, "{found:?}");
            // Without an invoice, no amount is shown.
            planned.ledger = InLedger::Nothing;
            assert_eq!(unlisted_question(&planned, WallTime(0)), None);
        }
        Ok(())
    }
}
