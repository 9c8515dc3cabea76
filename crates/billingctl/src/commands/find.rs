//! `billingctl invoice find`: takes what the web UI's search takes, and tries the fastest search
//! first. Changes nothing.

use std::{future::ready, pin::pin};

use billing_client::Client;
use billing_explain::slips::indexed_names;
use billing_explain::typed::{NameSearch, folded};
use billing_proto::v1;
use billing_types::{IdempotencyKey, InvoiceId, limits::REFERENCE_LENGTH};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use jiff::civil::Date;

use super::{
    context::{Context, list_request, page_size},
    export::search::invoices_of,
    list::with_payment_dates,
    payment_dates::{Length, PaymentDates},
};
use crate::{
    args::{Find, Format},
    cluster::invoices,
    failure::{Exit, Problem},
    output::{InvoiceFacts, InvoiceRow, Row},
    text::customer_name,
};

/// Prints the invoices of the first search that finds any.
pub async fn run(mut context: Context<'_, '_>, find: Find) -> Result<Exit, Problem> {
    let text = find.words.join(" ");
    let text = text.trim();
    let limit = context.limit(&find.limit);
    let now_ms = context.env.clock.wall_ms();
    let row = |state| InvoiceRow::new(state, now_ms);
    let search = NameSearch::new(text);
    let client = context.cluster.client().await?;

    let exact = with_exact_name(&client, text).await?;
    let rows = if !exact.is_empty() {
        stream::iter(exact).map(row).map(Ok).boxed_local()
    } else if !is_amount_or_date(text) && has_any_with_name(&client, text).await? {
        let named = with_name(&client, text, page_size(limit));
        named.map_ok(row).boxed_local()
    } else {
        let all = list_request(v1::InvoiceStatus::Unspecified, false);
        invoices(&client, all)
            .err_into()
            .map_ok(row)
            .try_filter(|row| ready(has_all_words(row, &search)))
            .boxed_local()
    };
    let needs_paid_at = !matches!(context.options.output, Format::Table | Format::Name);
    let length = Length {
        limit,
        is_narrow: true,
    };
    let dates = PaymentDates::new(client.clone(), false, needs_paid_at, length);
    let rows = with_payment_dates(rows, dates);
    context
        .list("invoices", "no invoice matches.", limit, rows)
        .await
}

/// Returns the invoice with exactly this id, or else those with exactly this entry or attempt.
async fn with_exact_name(client: &Client, text: &str) -> Result<Vec<InvoiceFacts>, Problem> {
    if InvoiceId::new(text).is_ok() {
        let found = read(client, &[text]).await?;
        if !found.is_empty() {
            return Ok(found);
        }
    }
    let mut names = indexed_names(text);
    // A provider may show a reference in small letters.
    if text.len() == REFERENCE_LENGTH && !names.is_empty() {
        names.push(text.to_ascii_uppercase());
    }
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let holders = invoices_of(client, &names).await?;
    let mut ids: Vec<_> = holders.into_iter().map(|(_, id)| id).collect();
    if let Ok(key) = IdempotencyKey::parse(text)
        && key.ledger.as_str() == client.ledger(false).await?.ledger_id
    {
        ids.push(key.invoice.to_string());
    }
    // The index names only some of the invoices that a common word, such as "cash", has paid.
    if !ids.is_empty() && names.contains(&text) {
        let mut paid = pin!(client.find_invoices(text, ""));
        while let Some(state) = paid.try_next().await? {
            ids.push(billing_explain::invoice::id(&state));
        }
    }
    ids.sort_unstable();
    ids.dedup();
    let ids: Vec<_> = ids.iter().map(String::as_str).collect();
    read(client, &ids).await
}

/// Reads those of the ids that are invoices.
async fn read(client: &Client, ids: &[&str]) -> Result<Vec<InvoiceFacts>, Problem> {
    let found = client.get_balances(ids, false).await?;
    Ok(found
        .into_iter()
        .flatten()
        .map(InvoiceFacts::from)
        .filter(|state| !state.is_only_leased())
        .collect())
}

/// Without its punctuation, `119.00` is a part of some id in a large ledger.
fn is_amount_or_date(text: &str) -> bool {
    let is_number = text.chars().all(|c| c.is_ascii_digit() || ".,".contains(c));
    (is_number && text.contains(['.', ','])) || (text.contains('-') && text.parse::<Date>().is_ok())
}

async fn has_any_with_name(client: &Client, text: &str) -> Result<bool, Problem> {
    let first = pin!(with_name(client, text, 1)).try_next().await?;
    Ok(first.is_some())
}

/// Returns the invoices that have each word in their id or their customer's name, the newest first.
fn with_name(
    client: &Client,
    text: &str,
    page_size: u32,
) -> impl Stream<Item = Result<InvoiceFacts, Problem>> + use<> {
    let mut request = v1::ListBalancesRequest::default();
    request.list.get_or_insert_default().page_size = page_size;
    request.newest_first.get_or_insert_default().name = text.to_owned();
    let found = client.balances(request);
    found.map_ok(InvoiceFacts::from).err_into()
}

/// Whether the invoice has every word. A word may be a part of an id or a name. In the other cells
/// and in an attempt's reference it must be a whole word, or `20` would find each invoice by its
/// date.
fn has_all_words(row: &InvoiceRow, search: &NameSearch) -> bool {
    let state = &row.state;
    let customer = customer_name(state.customer_id());
    let mut ids = vec![state.invoice_id(), &customer, state.object_id()];
    ids.extend(state.payment_ids());
    ids.extend(state.entries.iter().map(|entry| entry.id.as_str()));
    ids.extend(state.struck_payments.iter().map(|id| id.as_str()));
    ids.extend(
        state
            .message()
            .failed_payment_ids
            .iter()
            .map(String::as_str),
    );
    let cells = row.cells();
    let mut whole_words: Vec<_> = cells
        .iter()
        .flat_map(|cell| cell.split_whitespace())
        .collect();
    if let Some(own) = state.own_charge() {
        ids.extend(own.pending.iter().map(|payment| &*payment.payment_id));
        ids.extend(own.lost.iter().map(|payment| &*payment.payment_id));
        whole_words.extend(own.attempts.iter().map(|attempt| &*attempt.reference));
    }
    let ids: Vec<_> = ids.into_iter().map(NameSearch::comparable).collect();
    search.words().iter().all(|word| {
        ids.iter().any(|id| id.contains(word))
            || whole_words.iter().any(|shown| folded(shown) == *word)
    })
}
