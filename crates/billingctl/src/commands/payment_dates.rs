//! Finds out when invoices became PAID. Only the audit log has that time.
//!
//! A short list reads the history of each invoice. Each history is a search through the log, so a
//! long list reads the log once instead, into a temporary file.

use billing_client::{Client, Failure, Rejection};
use billing_proto::v1::{AuditRecord, InvoiceStatus};
use billing_types::AuditEvent;
use futures::{StreamExt, TryStreamExt, stream};
use prost_types::Timestamp;
use rusqlite::{Connection, OptionalExtension};

use crate::{
    failure::Problem,
    output::{InvoiceRow, Row},
};

/// A list with more paid invoices reads the whole audit log.
const HISTORIES_MAX: usize = 500;
const HISTORIES_AT_ONCE: usize = 4;
/// The history of a paid invoice usually ends with `paid` and the end of its lease.
const NEWEST_RECORDS: u32 = 2;

pub struct PaymentDates {
    client: Client,
    stale_ok: bool,
    /// False: only for payments without a date, which an earlier release recorded.
    for_all: bool,
    paid_rows: usize,
    index: Option<PaymentIndex>,
}

impl PaymentDates {
    pub fn new(client: Client, stale_ok: bool, for_all: bool) -> PaymentDates {
        PaymentDates {
            client,
            stale_ok,
            for_all,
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
        self.paid_rows += paid.len();
        // Reading the audit log needs a leader, and a stale list must work without one.
        if paid.is_empty() || self.paid_rows <= HISTORIES_MAX || self.stale_ok {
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
