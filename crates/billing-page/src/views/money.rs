//! The sums of each currency, and its largest declined invoices.

use billing_explain::facts::InvoiceFacts;
use billing_explain::text::{grouped, money};
use billing_proto::v1::{CurrencyReport, GetReportResponse, ReportGroup};
use maud::{Markup, html};
use tonic::Status;

use super::parts::{empty, sentence};
use super::table::invoice_table;
use crate::selection::group_key;
use crate::visit::{Visit, url};

/// Returns the heading of a group in the report.
pub fn group_name(group: ReportGroup) -> &'static str {
    match group {
        ReportGroup::Collected => "Collected",
        ReportGroup::CollectedInTest => "Test payments",
        ReportGroup::Open => "Open",
        ReportGroup::Declined => "Declined",
        ReportGroup::InDoubt => "Open, on hold",
        ReportGroup::ToRefund => "To refund",
        ReportGroup::Gap => "Gaps after a restore",
        ReportGroup::Awaiting => "Waits for its invoice",
        _ => "Invoices",
    }
}

/// The number of invoices in a group, and their sum in minor units.
fn total(report: &CurrencyReport, group: ReportGroup) -> (u64, u64) {
    let found = report.totals.iter().find(|total| total.group() == group);
    found.map_or((0, 0), |total| {
        (total.count, total.amount_minor.unsigned_abs())
    })
}

fn group_url(group: ReportGroup, currency: &str) -> String {
    url(
        "/invoices",
        &[("group", group_key(group)), ("currency", currency)],
    )
}

fn invoices(count: u64) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{} invoice{plural}", grouped(count))
}

/// Renders the sum of each group for each currency, with a link to its invoices. In a live ledger,
/// test payments are taken out of the collected sum. A node without sums says why, since zeros
/// would look like an answer.
pub fn sums(visit: &Visit<'_>, report: &Result<GetReportResponse, Status>) -> Markup {
    use ReportGroup::{
        Awaiting, Collected, CollectedInTest, Declined, Gap, InDoubt, Open, ToRefund,
    };
    let currencies = report.as_ref().map_or(&[][..], |report| &report.currencies);
    let has = |group| {
        currencies
            .iter()
            .any(|currency| total(currency, group).0 > 0)
    };
    let is_mixed = visit.ledger.live && has(CollectedInTest);
    let mut groups = vec![Collected, Open, Declined, InDoubt];
    groups.extend(
        [ToRefund, Awaiting, Gap]
            .into_iter()
            .filter(|group| has(*group)),
    );
    groups.extend(is_mixed.then_some(CollectedInTest));
    html! {
            section #money .card {
                h2 { "Money" }
                p.note {
                    "All invoices of this ledger. Collected is after refunds and disputes. "
                    "On hold is what is still unpaid on invoices in doubt or in review."
                    @if is_mixed { " Test payments are in the list of collected, but not in its sum." }
                }
                @if let Err(status) = report {
                    (empty("The sums are not known.", &sentence(status.message())))
                } @else if currencies.is_empty() {
                    (empty("No invoices yet.", "Submit some with billingctl invoice submit."))
                }
                @for report in currencies {
                    @let currency = &report.currency;
                    dl.sums data-key=(currency) {
                        @for &group in &groups {
                            @let (count, sum) = total(report, group);
                            @let sum = if is_mixed && group == Collected {
    sum.saturating_sub(total(report, CollectedInTest).1)
    } else {
    sum
    };
                            div.none[count == 0] data-key=(group_key(group)) {
                                dt { (group_name(group)) }
                                dd {
                                    strong { (money(sum.into(), currency)) }
                                    a href=(group_url(group, currency)) { (invoices(count)) }
                                }
                            }
                        }
                    }
                }
            }
        }
}

/// Renders a card for each currency's gaps, and for its entries that wait for their invoice. These
/// need an operator although they are not in REVIEW.
pub fn waiting(report: &GetReportResponse) -> Markup {
    let groups = [ReportGroup::Gap, ReportGroup::Awaiting];
    html! {
        @for report in &report.currencies {
            @for group in groups {
                @let (count, sum) = total(report, group);
                @if count > 0 {
                    div.card.heading {
                        h2 { (group_name(group)) ": " (money(sum.into(), &report.currency)) }
                        a href=(group_url(group, &report.currency)) { "Show " (invoices(count)) }
                    }
                }
            }
        }
    }
}

/// Renders the largest declined invoices, or nothing if there are none. Amounts of two currencies
/// cannot be compared, so each currency has its own order.
pub fn declined(visit: &Visit<'_>, report: &GetReportResponse) -> Markup {
    let count = |report: &CurrencyReport| total(report, ReportGroup::Declined).0;
    let currencies = || {
        report
            .currencies
            .iter()
            .filter(|currency| count(currency) > 0)
    };
    let largest: Vec<_> = currencies()
        .flat_map(|currency| currency.largest_declined.iter().cloned())
        .map(InvoiceFacts::from)
        .collect();
    if largest.is_empty() {
        return html! {};
    }
    html! {
        section #DECLINED .card {
            div.heading {
                div {
                    h2 { "Declined " span.count { (grouped(currencies().map(count).sum::<u64>())) } }
                    p.note { "Largest first. A failed invoice is tried again only by an operator." }
                }
                p.links {
                    @for report in currencies() {
                        a href=(group_url(ReportGroup::Declined, &report.currency)) {
                            "Show " (report.currency) " (" (grouped(count(report))) ")"
                        }
                    }
                }
            }
            (invoice_table(visit, &largest, &[]))
        }
    }
}
