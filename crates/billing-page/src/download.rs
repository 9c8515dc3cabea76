//! A whole list as a CSV file. It is sent page by page, so its length takes no memory.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use billing_explain::{
    csv, facts::InvoiceFacts, fields::InvoiceRow, movements::MovementRow, text::decimal,
};
use billing_types::limits::PAGE_MAX;
use futures::{StreamExt, future::OptionFuture, stream};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use tonic::Status;

use crate::{period::Period, selection::Selection, visit::Visit};

/// Without it, Excel does not read the file as UTF-8.
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// The lines of one page, and the token of the next. An empty token ends the file.
type Lines = (Vec<u8>, String);

/// Streams all invoices that the query selects as `invoices.csv`. `visit` is the browser's request,
/// with access to the cluster. A list by payment date has one more column, since `paid` covers all
/// payments of an invoice.
pub async fn invoices(visit: &Visit<'_>) -> Result<Response, Status> {
    let selection = Selection::parse(visit)?;
    let api = visit.api.clone();
    let now_ms = visit.now_ms;
    let mut columns = InvoiceRow::SHEET_COLUMNS.to_vec();
    columns.extend(selection.payment_period().map(|_| "paid_in_period"));
    let read = move |token: String| {
        let selection = selection.clone();
        let api = api.clone();
        async move {
            let (invoices, next) = selection.read(&api, PAGE_MAX as u32, &token, false).await?;
            let row = |state| invoice_cells(state, &selection, now_ms);
            let mut text = Vec::new();
            csv::write(
                &mut text,
                &invoices.into_iter().map(row).collect::<Vec<_>>(),
            )?;
            Ok((text, next))
        }
    };
    file(visit, "invoices.csv", &columns, read).await
}

fn invoice_cells(state: InvoiceFacts, selection: &Selection, now_ms: u64) -> Vec<String> {
    let paid_in_period = selection
        .payment_period()
        .map(|period| match state.currency_code() {
            "" => String::new(),
            currency => decimal(period.paid(&state), currency),
        });
    let mut cells = InvoiceRow::new(state, now_ms).sheet();
    cells.extend(paid_in_period);
    cells
}

/// Streams the movements of the period that the query selects, as `movements-2026-12.csv`.
pub async fn movements(visit: &Visit<'_>) -> Result<Response, Status> {
    let period = Period::parse(visit)?;
    let api = visit.api.clone();
    let name = format!("movements-{}.csv", period.slug());
    let read = move |token: String| {
        let period = period.clone();
        let api = api.clone();
        async move {
            let page = period.read(&api, PAGE_MAX as u32, &token, false).await?;
            let mut text = Vec::new();
            MovementRow::write_csv(&mut text, &page.rows)?;
            Ok((text, page.next_token))
        }
    };
    file(visit, &name, MovementRow::CSV_COLUMNS, read).await
}

/// Streams the pages that `read` returns for each token. A file cannot show a banner (a notice on a
/// web page) to warn of stale data, so `read` must let the leader confirm each page. After an error
/// the connection ends early, and the browser reports a failed download.
async fn file<Read>(
    visit: &Visit<'_>,
    name: &str,
    columns: &[&str],
    read: impl Fn(String) -> Read + Send + 'static,
) -> Result<Response, Status>
where
    Read: Future<Output = Result<Lines, Status>> + Send + 'static,
{
    let mut head = Vec::from(BYTE_ORDER_MARK);
    csv::write(
        &mut head,
        &[columns.iter().map(ToString::to_string).collect()],
    )?;
    let first_page = read(String::new());
    let (lines, token) = first_page.await?;
    head.extend(lines);
    // The thread of the HTTP port polls the body.
    let thread = visit.site.thread.clone();
    let rest = stream::try_unfold(token, move |token| {
        let page = (!token.is_empty()).then(|| thread.clone().run(read(token)));
        async move { OptionFuture::from(page).await.transpose()?.transpose() }
    });
    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8".to_owned()),
        (
            CONTENT_DISPOSITION,
            format!("attachment; filename=\"{name}\""),
        ),
    ];
    let body = Body::from_stream(stream::iter([Ok(head)]).chain(rest));
    Ok((headers, body).into_response())
}
