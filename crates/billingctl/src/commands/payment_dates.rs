//! Finds out when invoices became PAID. Only the audit log has that time.
//!
//! A list reads the history of each invoice, or else the whole log once, into a temporary file. It
//! reads the log only if that is less work, so a long log does not slow a short list down.

use std::pin::pin;

use billing_client::{Client, Failure, Rejection};
use billing_proto::v1::{AuditRecord, InvoiceStatus};
use billing_types::AuditEvent;
use futures::{StreamExt, TryStreamExt, stream};
use prost_types::Timestamp;
use rusqlite::{Connection, OptionalExtension};

use super::context::PAGE_ROWS;
use crate::{
    failure::Problem,
    output::{InvoiceRow, Row},
};

/// A list reads this many histories before it asks how long it will be.
const HISTORIES_UNASKED_MAX: u64 = 500;
/// A list that expects at most this many paid invoices never reads the whole log: a page, and the row that
/// shows whether there are more.
const SHORT_LIST_ROWS_MAX: u64 = PAGE_ROWS as u64 + 1;
/// One history costs about as much as this many records of the log, because the node decodes a
/// whole chunk of records for it.
const RECORDS_PER_HISTORY: u64 = 100;
/// A list that has dated this many times its limit drops most rows by their date. It will probably
/// read all invoices.
const LIMITS_DATED_MAX: u64 = 4;
const HISTORIES_AT_ONCE: usize = 4;
/// The history of a paid invoice usually ends with `paid` and the end of its lease.
const NEWEST_RECORDS: u32 = 2;

/// What is known in advance about the number of a list's rows.
#[derive(Clone, Copy)]
pub struct Length {
    /// The rows that the list prints at most. 0: all.
    pub limit: u64,
    /// The node selects the invoices, for example by their customer, so they are probably few.
    pub is_narrow: bool,
}

impl Length {
    /// Returns how many rows to date next, after `dated` rows: first those that the limit needs,
    /// and then as many again as so far.
    pub fn next_batch(self, dated: u64) -> usize {
        let rows = match self.limit {
            0 => u64::MAX,
            limit if dated <= limit => (limit - dated).saturating_add(1),
            _ => dated,
        };
        rows.min(PAGE_ROWS.into()) as usize
    }
}

pub struct PaymentDates {
    client: Client,
    stale_ok: bool,
    /// False: only for payments without a date, which an earlier release recorded.
    for_all: bool,
    pub length: Length,
    paid_rows: u64,
    index: Option<PaymentIndex>,
}

impl PaymentDates {
    pub fn new(client: Client, stale_ok: bool, for_all: bool, length: Length) -> PaymentDates {
        PaymentDates {
            client,
            stale_ok,
            for_all,
            length,
            paid_rows: 0,
            index: None,
        }
    }

    /// Sets `paid_at` in the rows of PAID invoices, from the audit log. Without `for_all`, skips
    /// the rows that have a payment date.
    pub async fn fill(&mut self, rows: &mut [InvoiceRow]) -> Result<(), Problem> {
        let paid: Vec<_> = rows
            .iter_mut()
            .filter(|row| row.state.api_status() == InvoiceStatus::Paid)
            .filter(|row| self.for_all || row.payment_date().is_none())
            .collect();
        self.paid_rows += paid.len() as u64;
        // Reading the audit log needs a leader, and a stale list must work without one.
        if paid.is_empty() || self.stale_ok || !self.is_log_cheaper().await? {
            return stream::iter(paid)
                .map(|row| self.read_history(row))
                .buffer_unordered(HISTORIES_AT_ONCE)
                .try_collect()
                .await;
        }
        let index = match &mut self.index {
            Some(index) => index,
            None => self.index.insert(PaymentIndex::new().map_err(file_failed)?),
        };
        index.catch_up(&self.client).await?;
        for row in paid {
            row.paid_at = index.get(&row.name()).map_err(file_failed)?;
        }
        Ok(())
    }

    /// Whether the whole log is less work than the histories of the list's paid invoices.
    async fn is_log_cheaper(&self) -> Result<bool, Problem> {
        if self.index.is_some() {
            return Ok(true);
        }
        if self.paid_rows <= HISTORIES_UNASKED_MAX {
            return Ok(false);
        }
        let rows = self.paid_rows_expected().await?.max(self.paid_rows);
        if rows <= SHORT_LIST_ROWS_MAX {
            return Ok(false);
        }
        let records = rows.saturating_mul(RECORDS_PER_HISTORY);
        let mut beyond = pin!(self.client.read_audit_log(records, 1));
        Ok(beyond.try_next().await?.is_none())
    }

    async fn paid_rows_expected(&self) -> Result<u64, Problem> {
        let Length { limit, is_narrow } = self.length;
        if is_narrow || !self.for_all {
            return Ok(self.paid_rows);
        }
        let counts = self.client.status().await?.invoices;
        let in_ledger = counts
            .iter()
            .find(|count| count.status() == InvoiceStatus::Paid)
            .map_or(0, |paid| paid.count);
        if self.paid_rows <= limit.saturating_mul(LIMITS_DATED_MAX) {
            Ok(in_ledger.min(limit))
        } else {
            Ok(in_ledger)
        }
    }

    async fn read_history(&self, row: &mut InvoiceRow) -> Result<(), Problem> {
        let client = &self.client;
        let id = row.name();
        let last_payment = |records: Vec<AuditRecord>| records.iter().rev().find_map(paid_at);
        let newest = client.get_newest_invoice_history(&id, NEWEST_RECORDS, self.stale_ok);
        row.paid_at = match newest.await.map(last_payment) {
            Ok(None) => last_payment(client.get_invoice_history(&id, self.stale_ok).await?),
            // The invoice is older than the audit log reaches.
            Err(Failure::Rejected(Rejection::NotFound { .. })) => None,
            found => found?,
        };
        Ok(())
    }
}

fn paid_at(record: &AuditRecord) -> Option<Timestamp> {
    record
        .wall_time
        .filter(|_| record.what == AuditEvent::Paid.word())
}

/// The time of the newest `paid` record of each invoice.
struct PaymentIndex {
    database: Connection,
    /// The first audit record that was not read yet.
    next_index: u64,
}

impl PaymentIndex {
    fn new() -> rusqlite::Result<PaymentIndex> {
        // With an empty name, SQLite keeps a cache of fixed size, and the rest in an unlinked file.
        let database = Connection::open("")?;
        database.execute_batch(
            "CREATE TABLE paid (invoice TEXT PRIMARY KEY, seconds, nanos) WITHOUT ROWID; BEGIN",
        )?;
        Ok(PaymentIndex {
            database,
            next_index: 0,
        })
    }

    /// Reads the records since the last call. Workers may charge while the list is printed.
    async fn catch_up(&mut self, client: &Client) -> Result<(), Problem> {
        let mut insert = self
            .database
            .prepare("REPLACE INTO paid VALUES (?, ?, ?)")
            .map_err(file_failed)?;
        let mut records = Box::pin(client.read_audit_log(self.next_index, 0));
        while let Some(record) = records.try_next().await? {
            self.next_index = record.index.saturating_add(1);
            if let Some(Timestamp { seconds, nanos }) = paid_at(&record) {
                insert
                    .execute((record.invoice_id, seconds, nanos))
                    .map_err(file_failed)?;
            }
        }
        Ok(())
    }

    fn get(&self, invoice_id: &str) -> rusqlite::Result<Option<Timestamp>> {
        let select = "SELECT seconds, nanos FROM paid WHERE invoice = ?";
        let found = self.database.query_row(select, [invoice_id], |row| {
            Ok(Timestamp {
                seconds: row.get(0)?,
                nanos: row.get(1)?,
            })
        });
        found.optional()
    }
}

fn file_failed(error: rusqlite::Error) -> Problem {
    Problem::failed(
        format!("cannot keep the payment dates in a temporary file: {error}"),
        "set TMPDIR to a folder with free space, or add --no-payment-dates",
    )
}
