//! Finds out from the audit log whether a lease that has ended was lost. A release cannot tell: it
//! finds no lease after an expiry, but also after an earlier copy of the same release.

use billing_core::Rejection;
use billing_core::limits::PAGE_MAX;
use billing_proto::{Failure, v1};

use super::services::HttpCaller;

/// Whether the lease with this token was lost: it expired, an operator forced its end, or the audit
/// log does not have its end, as after a restore. The lease must have ended.
pub async fn was_lost(caller: &HttpCaller, id: &str, token: u64) -> Result<bool, Failure> {
    let mut invoices = caller.invoices();
    // The newest record is usually the end. A page that memory fills needs no read of the archive.
    let mut request = v1::GetInvoiceHistoryRequest {
        invoice_id: id.to_owned(),
        page_size: 1,
        ..Default::default()
    };
    loop {
        let call = invoices.get_invoice_history(caller.request(request.clone()));
        let page = match caller.response(call).await {
            Err(Failure::Rejected(Rejection::NotFound { .. })) => return Ok(true),
            page => page.map_err(Failure::of_read)?,
        };
        let mut newest_first = page.records.iter().rev();
        if let Some(lost) = newest_first.find_map(|record| shows_loss(record, token)) {
            return Ok(lost);
        }
        if page.next_page_token.is_empty() {
            return Ok(true);
        }
        request.page_token = page.next_page_token;
        request.page_size = (request.page_size * 10).min(PAGE_MAX as u32);
    }
}

/// Whether the lease with `token` was lost, if no newer record has decided that. `None`: an older
/// record decides.
fn shows_loss(record: &v1::AuditRecord, token: u64) -> Option<bool> {
    match record.what.as_str() {
        // The end of a lease is newer than its grant, and than the grants of lower tokens.
        "acquired" if record.token <= token => Some(true),
        _ if record.token != token => None,
        "force-released" | "lease expired" | "lease ended with its session" => Some(true),
        // The second is the end by a payment, a cancellation or a correction of the invoice.
        "released" | "lease ended" => Some(false),
        _ => None,
    }
}
