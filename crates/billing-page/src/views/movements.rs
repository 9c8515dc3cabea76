//! The movements of money in a month or another period, with the totals of each currency.

use axum::response::Response;
use billing_explain::movements::{Days, MovementRow, Total, UNDATED_NOTE, signed_money};
use billing_explain::text::{clean, customer_name, grouped, month_name, year_month, zone_name};
use jiff::{Timestamp, ToSpan, civil::Date};
use maud::{Html, html};
use tonic::Status;

use super::layout;
use super::parts::{PAGE_ROWS, customer_url, empty, pager};
use crate::period::{ALL_MONTHS, FIELDS, Period, Statement};
use crate::visit::{Visit, invoice_url, url};
use crate::words::{entry_name, sentence};

/// A sum of a [`Total`], with its heading.
type Column = (&'static str, fn(&Total) -> i128);

const PARTS: [Column; 5] = [
    ("Received", |total| total.received),
    ("Refunded", |total| total.refunded),
    ("Returned", |total| total.disputed),
    ("Net at the provider", |total| {
        total.net() - total.by_transfer
    }),
    ("Net by transfer", |total| total.by_transfer),
];

/// Renders `/movements`, in order of date.
pub async fn show(visit: &Visit<'_>) -> Result<Response, Status> {
    let period = Period::parse(visit)?;
    let token = visit.query.get("page");
    let Statement {
        page,
        totals,
        left_out,
    } = period
        .by_date(&visit.api, token, PAGE_ROWS as usize)
        .await?;
    let title = title(&period.days);
    let fields = fields(&period.days);
    let query: Vec<_> = fields
        .iter()
        .map(|(name, value)| (*name, &**value))
        .collect();
    let content = html! {
        div.heading {
            h1 { (title) }
            a.button href=(url("/movements.csv", &query)) download { "Download CSV" }
        }
        (chooser(&period.days))
        @if !totals.is_empty() { (totals_card(&totals)) }
        @if let Some(note) = left_out.note() { p #left-out .card { (sentence(&note)) } }
        div.card {
            p.note {
                "Days are in the time zone " (zone_name(&visit.now()))
                ", and a typed date stays as it was typed."
                @if page.omits_undated {
                    " " (sentence(UNDATED_NOTE)) " "
                    a href=(url("/movements", &[("month", ALL_MONTHS)])) { "Show all movements" }
                }
            }
            @if !page.rows.is_empty() {
                (table(visit, &page.rows))
            } @else if left_out.has_table {
                (empty("billingd has recorded no movement in this period.",
                    "Choose another month above."))
            } @else if token.is_empty() {
                (empty("No money has moved in this period.", "Choose another month above."))
            } @else {
                (empty("No more movements.", "This is the end of the list."))
            }
            (pager(visit, "/movements", &FIELDS, &page.next_token))
        }
    };
    Ok(layout::still(visit, &title, content))
}

fn title(days: &Days) -> String {
    match (days.month(), days.first(), days.last()) {
        (Some(month), ..) => format!("Movements in {}", month_name(month)),
        (None, Some(first), Some(last)) => format!("Movements from {first} to {last}"),
        (None, Some(first), None) => format!("Movements since {first}"),
        (None, None, Some(last)) => format!("Movements up to {last}"),
        (None, None, None) => "All movements".to_owned(),
    }
}

/// Returns the query that selects these days, also after the current month has ended.
fn fields(days: &Days) -> Vec<(&'static str, String)> {
    if days.period().is_none() {
        return vec![("month", ALL_MONTHS.to_owned())];
    }
    vec![
        ("from", day_text(days.first())),
        ("to", day_text(days.last())),
    ]
}

fn day_text(day: Option<Date>) -> String {
    day.map(|day| day.to_string()).unwrap_or_default()
}

/// Some browsers show a month's input as a text field, so it has a placeholder and a pattern.
fn chooser(days: &Days) -> Html {
    let month = days.month();
    let neighbour = |months: i32, name: &str| {
        let other = month.and_then(|month| month.checked_add(months.months()).ok());
        html! {
            @if let Some(other) = other {
                a.button href=(url("/movements", &[("month", &year_month(other))])) { (name) }
            }
        }
    };
    html! {
        div.chooser {
            form.filter action="/movements" {
                label {
                    "Month"
                    input type="month" name="month" required placeholder="2026-12"
                        pattern="[0-9]{4}-[0-9]{2}" value=[month.map(year_month)];
                }
                button { "Show month" }
                (neighbour(-1, "Previous month"))
                (neighbour(1, "Next month"))
            }
            form.filter action="/movements" {
                label { "From" input type="date" name="from" value=(day_text(days.first())); }
                label { "To" input type="date" name="to" value=(day_text(days.last())); }
                button { "Show days" }
            }
        }
    }
}

/// One row for each currency, and another for its test money. A part that is zero stays empty.
fn totals_card(totals: &[Total]) -> Html {
    let parts: Vec<_> = PARTS
        .into_iter()
        .filter(|(_, sum)| totals.iter().any(|total| sum(total) != 0))
        .collect();
    html! {
        section #totals .card {
            h2 { "Totals" }
            table.figures {
                thead { tr {
                    th { "Currency" }
                    th.number { "Movements" }
                    @for (name, _) in &parts { th.number { (name) } }
                    th.number { "Total" }
                } }
                tbody {
                    @for total in totals {
                        tr {
                            th scope="row" { (total.currency) (test_badge(total.test)) }
                            td.number data-label="Movements" { (grouped(total.movements)) }
                            @for (name, sum) in &parts {
                                td.number data-label=(name) {
                                    @if sum(total) != 0 {
                                        (signed_money(sum(total), &total.currency))
                                    }
                                }
                            }
                            td.number data-label="Total" {
                                strong { (signed_money(total.net(), &total.currency)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn table(visit: &Visit<'_>, rows: &[MovementRow]) -> Html {
    html! {
        table #movements .figures {
            thead { tr {
                th { "Invoice" } th { "Customer" } th { "Date" } th { "Kind" } th { "Reference" }
                th.number { "Amount" } th { "Recorded" }
            } }
            tbody { @for row in rows { (table_row(visit, row)) } }
        }
    }
}

fn table_row(visit: &Visit<'_>, row: &MovementRow) -> Html {
    let movement = &row.movement;
    let customer = &movement.customer_id;
    let recorded = movement
        .recorded_at
        .and_then(|at| Timestamp::from_second(at.seconds).ok())
        .map(|at| visit.zone.to_datetime(at).date());
    html! {
        tr {
            th scope="row" {
                a href=(invoice_url(&movement.invoice_id)) { (clean(&movement.invoice_id)) }
            }
            td data-label="Customer" {
                @if !customer.is_empty() {
                    a href=(customer_url(customer)) { bdi { (clean(&customer_name(customer))) } }
                }
            }
            td data-label="Date" { @if !row.date.is_empty() { span.day { (row.date) } } }
            td data-label="Kind" {
                (entry_name(movement.kind()))
                @if movement.is_reversal { " reversed" }
                (test_badge(movement.test))
            }
            td data-label="Reference" { bdi { (clean(&movement.entry_id)) } }
            td.number data-label="Amount" { (row.amount_text()) }
            td.soft data-label="Recorded" { @if let Some(day) = recorded { span.day { (day) } } }
        }
    }
}

fn test_badge(is_test: bool) -> Html {
    html! { @if is_test { " " span.badge.warn { "Test" } } }
}
