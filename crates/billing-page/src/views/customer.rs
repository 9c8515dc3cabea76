//! The totals of a customer's invoices, and the customers whose name begins with a text.

use std::collections::BTreeMap;

use billing_explain::fields::all_sums;
use billing_explain::text::{clean, counted, customer_id, customer_name, grouped, money};
use billing_proto::v1;
use billing_types::limits::PAGE_MAX;
use maud::{Html, html};
use tonic::Status;

use super::parts::{customer_url, empty};
use crate::words::{capitalized, sum_name};
use crate::{selection::Selection, visit::Visit};

/// A customer with more pages of invoices gets no totals.
const TOTALLED_PAGES_MAX: usize = 20;
const CUSTOMERS_SHOWN: u32 = 10;
/// The sums that are shown even if they are zero.
const MAIN_SUMS: [&str; 3] = ["owed", "paid", "open"];

/// Renders the sums of the selected invoices on all pages, for each currency. With more than
/// [`TOTALLED_PAGES_MAX`] pages, renders a notice instead.
pub async fn totals(visit: &Visit<'_>, selection: &Selection) -> Result<Html, Status> {
    let mut totals = BTreeMap::<String, Vec<(&str, u128)>>::new();
    let mut token = String::new();
    let mut count = 0_u64;
    let mut tests = 0_u64;
    let mut in_question = 0_u64;
    for _ in 0..TOTALLED_PAGES_MAX {
        let (invoices, next) = selection
            .read(&visit.api, PAGE_MAX as u32, &token, true)
            .await?;
        for state in &invoices {
            let sums = all_sums(state);
            let zeros = || sums.iter().map(|(label, _)| (*label, 0)).collect();
            let total = totals
                .entry(state.currency_code().to_owned())
                .or_insert_with(zeros);
            for (total, (_, minor)) in total.iter_mut().zip(&sums) {
                total.1 += u128::from(minor.map_or(0, i64::unsigned_abs));
            }
            count += 1;
            in_question += u64::from(state.to_collect().is_none());
            tests += u64::from(visit.ledger.live && state.is_test());
        }
        token = next;
        if token.is_empty() {
            break;
        }
    }
    Ok(html! {
        @if !token.is_empty() {
            div.card { (empty("Too many invoices for totals.", "Download them, or choose a period.")) }
        } @else if count > 0 {
            section #totals .card {
                h2 { "Totals of this list " span.count { (grouped(count)) } }
                @if tests > 0 { p.note { "They include the invoices that are marked Test." } }
                @if in_question > 0 {
                    p.note {
                        "Owed and Open leave out " (counted(in_question, "invoice"))
                        " with an amount in question."
                    }
                }
                @for (currency, sums) in &totals {
                    dl.sums {
                        @for (label, sum) in sums {
                            @if *sum > 0 || MAIN_SUMS.contains(label) {
                                div {
                                    dt { (sum_name(label)) }
                                    dd { strong { (money(*sum, currency)) } }
                                }
                            }
                        }
                    }
                }
            }
        }
    })
}

/// Renders links to the first customers whose name begins with `text`, as typed or capitalized. An
/// index finds these at once, while a scan of a large ledger takes many pages. Nothing is shown
/// while the node builds that index.
pub async fn beginning_with(visit: &Visit<'_>, text: &str) -> Html {
    let mut found = Vec::new();
    for name in [text.to_owned(), capitalized(text)] {
        let Ok(prefix) = customer_id(&name) else {
            continue;
        };
        let request = v1::ListCustomersRequest {
            prefix: prefix.to_string(),
            max: CUSTOMERS_SHOWN,
            stale_ok: true,
        };
        if let Ok(response) = visit.api.reports().list_customers(request).await {
            found.extend(response.into_inner().customer_ids);
        }
    }
    found.sort();
    found.dedup();
    html! {
        @if !found.is_empty() {
            p #customers .links {
                span.soft { "Customers" }
                @for customer in &found {
                    a href=(customer_url(customer)) { bdi { (clean(&customer_name(customer))) } }
                }
            }
        }
    }
}
