//! A whole list as a CSV file. It is sent page by page, so its length takes no memory.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use billing_core::limits::PAGE_MAX;
use billing_explain::{csv, facts::InvoiceFacts, fields::InvoiceRow};
use futures::{StreamExt, stream};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use tonic::Status;

use crate::{selection::Selection, visit::Visit};

/// Without it, Excel does not read the file as UTF-8.
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Streams all invoices that the query selects as `invoices.csv`. `visit` is the browser's request,
/// with access to the cluster. A file cannot show a banner (a notice on a web page) to warn of
/// stale data, so the leader confirms each page. After an error the connection ends early, and the
/// browser reports a failed download.
pub async fn invoices(visit: &Visit<'_>) -> Result<Response, Status> {
    let selection = Selection::parse(visit)?;
    let api = visit.api.clone();
    let now_ms = visit.now_ms;
    let (first, token) = selection.read(&api, PAGE_MAX as u32, "", false).await?;
    let mut head = Vec::from(BYTE_ORDER_MARK);
    let columns = InvoiceRow::SHEET_COLUMNS.iter().map(ToString::to_string);
    csv::write(&mut head, &[columns.collect()])?;
    head.extend(lines(first, now_ms)?);
    let rest = stream::try_unfold(token, move |token| {
        let selection = selection.clone();
        let api = api.clone();
        async move {
            if token.is_empty() {
                return Ok::<_, Status>(None);
            }
            let (invoices, next) = selection.read(&api, PAGE_MAX as u32, &token, false).await?;
            Ok(Some((lines(invoices, now_ms)?, next)))
        }
    });
    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8"),
        (CONTENT_DISPOSITION, "attachment; filename=\"invoices.csv\""),
    ];
    let body = Body::from_stream(stream::iter([Ok(head)]).chain(rest));
    Ok((headers, body).into_response())
}

fn lines(invoices: Vec<InvoiceFacts>, now_ms: u64) -> std::io::Result<Vec<u8>> {
    let rows = invoices
        .into_iter()
        .map(|state| InvoiceRow::new(state, now_ms).sheet());
    let mut text = Vec::new();
    csv::write(&mut text, &rows.collect::<Vec<_>>())?;
    Ok(text)
}
