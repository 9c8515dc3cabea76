//! The sums of each currency. A group without invoices is not shown.

use std::cmp::Reverse;

use billing_explain::movements::signed_money;
use billing_explain::text::{grouped, money, month_name, year_month};
use billing_proto::v1::{CurrencyReport, GetReportResponse, ReportGroup};
use jiff::{civil::Date, tz::TimeZone};
use maud::{Html, html};
use tonic::Status;

use super::{parts::empty, trends::collected};
use crate::selection::group_key;
use crate::visit::{Visit, url};
use crate::words::{group_name, status_sentence};

/// The groups of all that is due.
const OPEN: [ReportGroup; 3] = [
    ReportGroup::Open,
    ReportGroup::Declined,
    ReportGroup::InDoubt,
];

/// The groups that get a column, after this month's money and the open sum.
const COLUMNS: [ReportGroup; 3] = [
    ReportGroup::Declined,
    ReportGroup::InDoubt,
    ReportGroup::ToRefund,
];

/// The invoices of one group in one currency.
struct Sum<'a> {
    group: ReportGroup,
    currency: &'a str,
    count: u64,
    minor: u64,
}

impl<'a> Sum<'a> {
    /// `None`: the group is empty. If all its amounts are in question, the sum is zero.
    fn of(report: &'a CurrencyReport, group: ReportGroup) -> Option<Sum<'a>> {
        let total = report.totals.iter().find(|total| total.group() == group)?;
        (total.count > 0 || total.amount_minor != 0).then_some(Sum {
            group,
            currency: &report.currency,
            count: total.count,
            minor: total.amount_minor.unsigned_abs(),
        })
    }

    /// Returns all that is due, under the group `Unspecified`.
    fn open(report: &'a CurrencyReport) -> Option<Sum<'a>> {
        let parts = || OPEN.iter().filter_map(|group| Sum::of(report, *group));
        parts().next().map(|first| Sum {
            group: ReportGroup::Unspecified,
            count: parts().map(|part| part.count).sum(),
            minor: parts().fold(0, |sum, part| part.minor.saturating_add(sum)),
            ..first
        })
    }

    /// The address of the list of its invoices.
    fn url(&self) -> String {
        if self.group == ReportGroup::Unspecified {
            return url("/invoices", &[("unpaid", "1"), ("currency", self.currency)]);
        }
        let group = group_key(self.group);
        url(
            "/invoices",
            &[("group", group), ("currency", self.currency)],
        )
    }

    fn link(&self) -> Html {
        html! {
            a href=(self.url()) {
                strong {
                    @if self.minor == 0 { "In question" }
                    @else { (money(self.minor.into(), self.currency)) }
                }
                " "
                small {
                    (grouped(self.count))
                    span.unit { @if self.count == 1 { " invoice" } @else { " invoices" } }
                }
            }
        }
    }
}

/// Sorts the currencies by their number of invoices, the main currency first.
pub fn main_currency_first(mut report: GetReportResponse) -> GetReportResponse {
    report.currencies.sort_by_cached_key(|currency| {
        let sums = Sum::of(currency, ReportGroup::Collected)
            .into_iter()
            .chain(Sum::open(currency));
        Reverse(sums.map(|sum| sum.count).sum::<u64>())
    });
    report
}

/// Renders the sums, each with a link to its invoices. A node without sums says why, since an empty
/// table would look like an answer.
pub fn sums(visit: &Visit<'_>, report: &Result<GetReportResponse, Status>) -> Html {
    html! {
        section #money .card {
            div.heading {
                h2 { "Money" }
                p.note {
                    "The month is in UTC, after refunds and returns. Open includes what has "
                    "failed or has an unknown outcome, and no amount that is in question."
                }
            }
            @match report {
                Err(status) => (empty("The sums are not known.", &status_sentence(status))),
                Ok(report) if report.currencies.is_empty() => {
                    (empty("No sums yet.", "They appear here when invoices arrive."))
                }
                Ok(report) => {
                    (table(visit, &report.currencies))
                    (rare_sums(visit, &report.currencies))
                }
            }
        }
    }
}

/// The node adds money up by days in UTC.
fn today_in_utc(visit: &Visit<'_>) -> Date {
    visit.now().with_time_zone(TimeZone::UTC).date()
}

/// Renders the money of the present month, with a link to its movements.
fn this_month(visit: &Visit<'_>, report: &CurrencyReport) -> Html {
    let month = year_month(today_in_utc(visit));
    let days = report
        .collected_by_day
        .iter()
        .filter(|day| day.day.starts_with(&month));
    let minor: i128 = days.map(|day| collected(visit, day)).sum();
    html! {
        @if minor != 0 {
            a href=(url("/movements", &[("month", &month)])) {
                strong { (signed_money(minor, &report.currency)) }
            }
        }
    }
}

/// One row for each currency, and one column for each group that has a sum.
fn table(visit: &Visit<'_>, currencies: &[CurrencyReport]) -> Html {
    let columns: Vec<_> = COLUMNS
        .into_iter()
        .filter(|group| {
            currencies
                .iter()
                .any(|report| Sum::of(report, *group).is_some())
        })
        .collect();
    let month = format!("Collected in {}", month_name(today_in_utc(visit)));
    html! {
        table.money {
            thead { tr {
                th data-key="COLLECTED" { (month) }
                th data-key="OPEN" { "Open" }
                @for &group in &columns { th data-key=(group_key(group)) { (group_name(group)) } }
            } }
            tbody {
                @for report in currencies {
                    tr data-key=(report.currency) {
                        td data-key="COLLECTED" data-label=(month) { (this_month(visit, report)) }
                        td data-key="OPEN" data-label="Open" {
                            @if let Some(sum) = Sum::open(report) { (sum.link()) }
                        }
                        @for &group in &columns {
                            td data-key=(group_key(group)) data-label=(group_name(group)) {
                                @if let Some(sum) = Sum::of(report, group) { (sum.link()) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// One line for each group that most ledgers do not have.
fn rare_sums(visit: &Visit<'_>, currencies: &[CurrencyReport]) -> Html {
    let mut groups = vec![ReportGroup::Awaiting, ReportGroup::Gap];
    groups.extend(visit.ledger.live.then_some(ReportGroup::CollectedInTest));
    html! {
        @for group in groups {
            @let sums: Vec<_> = currencies.iter().filter_map(|one| Sum::of(one, group)).collect();
            @if !sums.is_empty() {
                p.rare data-key=(group_key(group)) {
                    span.soft { (group_name(group)) }
                    @for sum in &sums { (sum.link()) }
                }
            }
        }
    }
}
