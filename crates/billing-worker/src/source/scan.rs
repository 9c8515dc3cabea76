//! Submits the due rows that the ledger lacks. Each scan reads all due rows: a position in the
//! table would miss rows that commit out of order, and rows that are opened again.

use std::time::Duration;

use anyhow::Result;
use billing_client::Failure;
use billing_client::v1::InvoiceStatus;
use billing_core::money::grouped;
use billing_source::{Debt, Row, RowState};

use super::ledger::{Recorded, history, submission};
use super::lost::{LostPayments, REPEAT_REASON, repeat_report};
use super::write_back::WriteBack;
use super::{CANCEL_REASON, Source};

/// The pause after a scan is at least this many times as long as the scan took.
const PAUSE_FACTOR: u32 = 9;

impl Source {
    /// Returns the pause before the next scan. With `--limit` it ends after that many chargeable
    /// rows, so that a trial with a wrong mapping does not fill the ledger.
    pub(super) async fn scan(&self, write_back: &WriteBack<'_>) -> Result<Duration> {
        let clock = &self.client.env().clock;
        let began = clock.monotonic();
        self.database.check_writable().await?;
        let mut batches = self.database.due_rows(self.state_folder()).await?;
        // After the rows, so that it knows of every restore that they show.
        let mut lost = LostPayments::read(self, write_back.state()).await?;
        let mut wanted = self.options.limit.unwrap_or(u64::MAX);
        let (mut submitted, mut failed) = (0, 0);
        while wanted > 0
            && let Some(rows) = batches.next().await?
        {
            let good: Vec<_> = rows.iter().filter_map(|row| self.debt_of(row)).collect();
            let ids: Vec<_> = good.iter().map(|(row, _)| &*row.id).collect();
            let all_recorded = Recorded::read_all(&self.client, &ids).await?;
            let mut invoices = Vec::new();
            for ((row, debt), recorded) in good.into_iter().zip(all_recorded) {
                let status = recorded.as_ref().map(Recorded::status);
                failed += u64::from(status == Some(InvoiceStatus::Failed));
                let chargeable = match &recorded {
                    Some(recorded) => self.compare(row, debt, recorded, write_back).await?,
                    None if row.state == RowState::Failed => {
                        let why = "its attempts were used up under another ledger; to charge it again, delete its row from billingd's table of results";
                        self.health.report(&row.id, why);
                        false
                    }
                    None => self.may_charge(row),
                };
                let is_new = recorded.iter().all(|known| known.invoice.attempts == 0);
                if !chargeable || (is_new && lost.stop_repeat(row, debt).await?) {
                    continue;
                }
                invoices.extend(recorded.is_none().then(|| submission(row, debt)));
                wanted -= u64::from(self.can_pay(row, debt));
                if wanted == 0 {
                    break;
                }
            }
            let answer = self.client.submit_invoices(invoices, |_| {}).await?;
            submitted += answer.submitted;
            for refused in answer.refused {
                self.health.report(&refused.invoice_id, &refused.reason);
            }
        }
        if submitted > 0 {
            tracing::info!(rows = submitted, "submitted");
        }
        if self.health.count_failed(failed) {
            tracing::warn!(
                "due rows whose attempts are used up: {}; `billingctl invoice retry ID` charges one again",
                grouped(failed)
            );
        }
        write_back.retry_unwritten();
        Ok(self.poll.max(clock.monotonic().since(began) * PAUSE_FACTOR))
    }

    /// Reports a row that is no valid invoice. A paid one may owe nothing.
    fn debt_of<'a>(&self, row: &'a Row) -> Option<(&'a Row, &'a Debt)> {
        if let (Err(problem), false) = (&row.debt, row.state == RowState::Paid) {
            self.health.report(&row.id, problem);
        }
        Some((row, row.debt.as_ref().ok()?))
    }

    /// Whether the row itself allows a charge. If it does not, reports why.
    fn may_charge(&self, row: &Row) -> bool {
        if let Some(why) = &row.hold {
            self.health.report(&row.id, why);
        } else if row.state == RowState::Paid && row.reopened {
            let why = "it is open again, but billingd has booked a payment that the ledger lacks";
            self.health.report(&row.id, why);
        }
        row.hold.is_none() && row.state != RowState::Paid
    }

    /// Handles a due row that the ledger has. Returns whether a worker can claim it now.
    async fn compare(
        &self,
        row: &Row,
        debt: &Debt,
        recorded: &Recorded,
        write_back: &WriteBack<'_>,
    ) -> Result<bool> {
        let status = recorded.status();
        let is_paid = status == InvoiceStatus::Paid;
        let reopened = (is_paid && row.is_reopened_after(recorded.payments())).then(|| {
            "it is open again, but the ledger has its payment; after a refund run `billingctl charge strike`".to_owned()
        });
        let problem = recorded
            .conflict(debt)
            .or_else(|| self.foreign_outcome(row, recorded));
        if let Some(problem) = problem.or(reopened) {
            self.health.report(&row.id, &problem);
            return Ok(false);
        }
        if let Some(why) = recorded.uncounted_payment() {
            self.health.report(&row.id, &why);
        }
        let is_unwritten = recorded.invoice.attempts > 0 && row.fence.is_none();
        match status {
            InvoiceStatus::Paid if row.names_any(recorded.payments()) => {}
            InvoiceStatus::Paid => write_back.suspect(&row.id),
            InvoiceStatus::Failed if row.state == RowState::Failed => {}
            InvoiceStatus::Failed if self.database.marks_failures() => write_back.suspect(&row.id),
            // The audit log is about to bring the result.
            InvoiceStatus::Processing | InvoiceStatus::Charging => {}
            _ if is_unwritten || row.names_any(&recorded.invoice.struck_references) => {
                write_back.add(&row.id);
            }
            _ => {}
        }
        Ok(match status {
            InvoiceStatus::Cancelled => {
                row.hold.is_none() && row.state != RowState::Paid && self.requeue(&row.id).await?
            }
            InvoiceStatus::Pending => {
                self.may_charge(row) && recorded.invoice.next_attempt_in_ms == 0
            }
            _ => false,
        })
    }

    /// Requeues an invoice that a worker cancelled while its row was closed. An operator's
    /// cancellation stands.
    async fn requeue(&self, id: &str) -> Result<bool> {
        let history = history(&self.client, id).await?;
        let since_requeue = history
            .iter()
            .rev()
            .take_while(|record| record.what != "requeued");
        let request = since_requeue
            .filter(|record| matches!(&*record.what, "cancelled" | "withdrawal asked"))
            .last();
        if let Some(record) = request.filter(|record| record.detail.starts_with(REPEAT_REASON)) {
            self.health.report(id, &repeat_report(&record.detail));
        }
        if request.is_none_or(|record| record.detail != CANCEL_REASON) {
            return Ok(false);
        }
        let reason = "its row in the database is open and due again";
        match self.client.requeue_invoice(id, reason).await {
            // Another worker was faster.
            Err(Failure::Rejected(_)) => Ok(false),
            requeued => Ok(requeued.map(|_| true)?),
        }
    }
}
