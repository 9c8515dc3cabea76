//! The money of an invoice as tables: its entries, and for a row of the user's database both books.

use billing_explain::balance::{entry_amount, entry_date, entry_remarks, is_returned_in_sum};
use billing_explain::books::{listed_payments, may_list_more, origin, side_by_side};
use billing_explain::facts::InvoiceFacts;
use billing_explain::text::clean;
use billing_proto::v1::EntryKind;
use jiff::tz::TimeZone;
use maud::{Html, html};

use super::table::payment_link;
use crate::words::{capitalized, entry_name};

/// Renders the row's sums beside the ledger's, and the payments that the row lists.
pub fn both_books(state: &InvoiceFacts) -> Html {
    html! {
        table #books .preview {
            thead { tr {
                th { "Sums" } th.number { "Your database, as last read" } th.number { "billingd" }
            } }
            tbody {
                @for line in side_by_side(state) {
                    @let differs = line.in_row.zip(line.in_ledger).is_some_and(|(a, b)| a != b);
                    tr {
                        th scope="row" { (capitalized(line.label)) }
                        @for sum in [line.in_row, line.in_ledger] {
                            td.number.changed[differs] {
                                @if let Some(minor) = sum { (state.sum_text(minor)) }
                                @else { span.soft { "Not known" } }
                            }
                        }
                    }
                }
            }
        }
        (payments_in_row(state))
    }
}

/// Renders nothing if the row has shown no payments.
fn payments_in_row(state: &InvoiceFacts) -> Html {
    let payments = listed_payments(state);
    html! {
        @if !payments.is_empty() {
            table #payment-lines {
                thead { tr { th { "Payment in your database, as last read" } th.number { "Amount" } } }
                tbody {
                    @for payment in &payments {
                        tr {
                            td {
                                @if payment.reference.is_empty() { span.soft { "No reference" } }
                                @else { bdi { (clean(&payment.reference)) } }
                                small {
                                    @if payment.is_recorded { "billingd has an entry" }
                                    @else { "billingd has no entry" }
                                    " with this reference"
                                }
                            }
                            td.number {
                                @if let Some(amount) = &payment.amount { (amount) }
                                @else { span.soft { "Not known" } }
                            }
                        }
                    }
                }
            }
            @if may_list_more(&payments) { p.note { "Your database may list more payments." } }
        }
    }
}

/// Renders the entries, the oldest first. Renders nothing if there are none.
pub fn entries(state: &InvoiceFacts, zone: &TimeZone) -> Html {
    html! {
        @if !state.entries.is_empty() {
            table {
                thead { tr { th { "Entry" } th { "Date" } th.number { "Amount" } } }
                tbody {
                    @for entry in &state.entries {
                        tr data-key=(entry.id.as_str()) {
                            td {
                                @if entry.kind == EntryKind::Payment {
                                    (payment_link(state, entry.id.as_str()))
                                } @else { bdi { (clean(entry.id.as_str())) } }
                                small {
                                    (entry_name(entry.kind))
                                    @for remark in entry_remarks(state, entry) { ", " (clean(&remark)) }
                                }
                            }
                            td.date { (entry_date(entry, zone)) }
                            @let is_void = entry.struck && !is_returned_in_sum(state, entry);
                            td.number.outdated[is_void] { (entry_amount(entry)) }
                        }
                    }
                }
            }
        }
    }
}

/// Says how much of what is paid has no entry. Renders nothing without other money.
pub fn other_money(state: &InvoiceFacts) -> Html {
    html! {
        @if let Some(total) = state.row_total().filter(|total| total.other > 0) {
            p #other-money .note {
                "Paid includes " (state.sum_text(total.other)) " of other money, " (origin(total))
                ". billingd has no entry for it."
            }
        }
    }
}
