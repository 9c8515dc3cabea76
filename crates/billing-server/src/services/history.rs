//! GetInvoiceHistory: the audit records of one invoice, in pages from the newest record back. A
//! page ends before it is too large for a client with default settings.

use billing_core::limits::PAGE_MAX;
use billing_core::{CHAIN_START, InvoiceId, Ledger, OutOfBounds, Rejection};
use billing_proto::{request, status, v1};
use prost::Message;
use tonic::Status;

use super::audit;
use super::backend::Backend;
use super::failures::{disk_failed, out_of_bounds};

/// Bytes of records in one response. By default, gRPC clients refuse a message above 4 MiB.
const PAGE_BYTES_MAX: usize = 3 << 20;
/// What a response needs for each record beside its bytes: the number of the field and the length.
const RECORD_FRAME_BYTES: usize = 4;
/// Begins each page token. The index of the oldest record of the page before follows.
const VERSION: &str = "1.";

/// Answers GetInvoiceHistory with one page of the invoice's audit records, from memory and the
/// archive. Each page has older records than the one before, and lists them oldest first. An
/// invoice without records is refused with `NotFound`.
pub async fn get(
    backend: &Backend,
    request: v1::GetInvoiceHistoryRequest,
) -> Result<v1::GetInvoiceHistoryResponse, Status> {
    let invoice = InvoiceId::new(&request.invoice_id).map_err(out_of_bounds)?;
    let records_max = match request.page_size {
        0 => usize::MAX,
        size => request::page_size(size).map_err(out_of_bounds)?,
    };
    let mut before = read_token(&request.page_token).map_err(out_of_bounds)?;
    let mut stale_ok = request.stale_ok;
    let mut bytes = 0;
    let mut records = Vec::new();
    let next_page_token = 'page: loop {
        let wanted = (records_max - records.len()).min(PAGE_MAX);
        if wanted == 0 {
            break token_before(before);
        }
        let read = backend.read(stale_ok, |ledger| {
            newest_before(ledger, &invoice, before, wanted)
        });
        let older = read.await?.value;
        let has_more = older.len() == wanted;
        for record in older {
            bytes += record.encoded_len() + RECORD_FRAME_BYTES;
            if bytes > PAGE_BYTES_MAX {
                break 'page token_before(before);
            }
            before = record.index;
            records.push(record);
        }
        if !has_more {
            break archived(backend, &invoice, before, &mut records, records_max).await?;
        }
        // After a linearizable read, this node has everything that the further reads need.
        stale_ok = true;
        // New log entries are applied between two reads.
        tokio::task::yield_now().await;
    };
    if records.is_empty() && request.page_token.is_empty() {
        return Err(status::refused(&Rejection::NotFound { invoice }));
    }
    records.reverse();
    Ok(v1::GetInvoiceHistoryResponse {
        records,
        next_page_token,
    })
}

/// Adds the archived records below the index `before`, as far as they fit. Returns the token of the
/// next page.
async fn archived(
    backend: &Backend,
    invoice: &InvoiceId,
    before: u64,
    records: &mut Vec<v1::AuditRecord>,
    records_max: usize,
) -> Result<String, Status> {
    let size = |record: &v1::AuditRecord| record.encoded_len() + RECORD_FRAME_BYTES;
    let mut bytes: usize = records.iter().map(size).sum();
    let mut search = Some(before);
    let mut before = before;
    while let Some(below) = search {
        let found = backend.node.archivist().history(invoice.clone(), below);
        let (older, more) = found.await.map_err(disk_failed)?;
        for (record, previous) in older {
            let record = audit::to_wire(&record, previous);
            bytes += size(&record);
            if bytes > PAGE_BYTES_MAX || records.len() == records_max {
                return Ok(token_before(before));
            }
            before = record.index;
            records.push(record);
        }
        search = more;
    }
    Ok(String::new())
}

/// The newest `limit` records of the invoice below the index `before`, newest first.
fn newest_before(
    ledger: &Ledger,
    invoice: &InvoiceId,
    before: u64,
    limit: usize,
) -> Vec<v1::AuditRecord> {
    ledger
        .history_before(invoice, before, limit)
        .into_iter()
        .map(|record| {
            let previous = ledger.audit_hash_before(record.index);
            audit::to_wire(&record, previous.unwrap_or(CHAIN_START))
        })
        .collect()
}

fn token_before(index: u64) -> String {
    format!("{VERSION}{index}")
}

/// The index below which the page begins.
fn read_token(token: &str) -> Result<u64, OutOfBounds> {
    if token.is_empty() {
        return Ok(u64::MAX);
    }
    let index = token
        .strip_prefix(VERSION)
        .and_then(|index| index.parse().ok());
    index.ok_or(OutOfBounds::new(
        "page_token",
        "empty, or as next_page_token returned it",
    ))
}
