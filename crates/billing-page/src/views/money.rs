//! The sums of each currency. A sum of zero is not shown.

use std::cmp::Reverse;

use billing_explain::text::{grouped, money};
use billing_proto::v1::{CurrencyReport, GetReportResponse, ReportGroup};
use maud::{Markup, html};
use tonic::Status;

use super::parts::empty;
use crate::selection::group_key;
use crate::visit::{Visit, url};
use crate::words::{group_name, sentence};

/// The groups that get a column. Nearly every invoice is in one of them.
const COLUMNS: [ReportGroup; 5] = [
    ReportGroup::Collected,
    ReportGroup::Open,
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
    /// `None`: the sum is zero.
    fn of(report: &'a CurrencyReport, group: ReportGroup) -> Option<Sum<'a>> {
        let total = report.totals.iter().find(|total| total.group() == group)?;
        (total.amount_minor != 0).then_some(Sum {
            group,
            currency: &report.currency,
            count: total.count,
            minor: total.amount_minor.unsigned_abs(),
        })
    }

    /// The address of the list of its invoices.
    fn url(&self) -> String {
        let group = group_key(self.group);
        url(
            "/invoices",
            &[("group", group), ("currency", self.currency)],
        )
    }

    fn link(&self) -> Markup {
        html! {
            a href=(self.url()) {
                strong { (money(self.minor.into(), self.currency)) } " "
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
        let sums = COLUMNS.iter().filter_map(|group| Sum::of(currency, *group));
        Reverse(sums.map(|sum| sum.count).sum::<u64>())
    });
    report
}

/// Renders the sums, each with a link to its invoices. A node without sums says why, since an empty
/// table would look like an answer.
pub fn sums(visit: &Visit<'_>, report: &Result<GetReportResponse, Status>) -> Markup {
    html! {
        section #money .card {
            div.heading {
                h2 { "Money" }
                p.note { "All invoices. Collected is after refunds and chargebacks." }
            }
            @match report {
                Err(status) => (empty("The sums are not known.", &sentence(status.message()))),
                Ok(report) if report.currencies.is_empty() => {
                    (empty("No sums yet.", "They appear here when invoices arrive."))
                }
                Ok(report) => {
                    (table(visit, &report.currencies))
                    (rare_sums(visit, &report.currencies))
                    @if visit.ledger.live && has_test_payments(report) {
                        p.note { "Test payments are in the list of collected invoices, but not in its sum." }
                    }
                }
            }
        }
    }
}

fn has_test_payments(report: &GetReportResponse) -> bool {
    let mut currencies = report.currencies.iter();
    currencies.any(|currency| Sum::of(currency, ReportGroup::CollectedInTest).is_some())
}

/// As [`Sum::of`]. In a live ledger, the collected sum leaves out test payments.
fn real_sum<'a>(
    visit: &Visit<'_>,
    report: &'a CurrencyReport,
    group: ReportGroup,
) -> Option<Sum<'a>> {
    let mut sum = Sum::of(report, group)?;
    if visit.ledger.live
        && group == ReportGroup::Collected
        && let Some(test) = Sum::of(report, ReportGroup::CollectedInTest)
    {
        sum.minor = sum.minor.saturating_sub(test.minor);
    }
    (sum.minor > 0).then_some(sum)
}

/// One row for each currency, and one column for each group that has a sum.
fn table(visit: &Visit<'_>, currencies: &[CurrencyReport]) -> Markup {
    let has = |report, group: &ReportGroup| real_sum(visit, report, *group).is_some();
    let columns: Vec<_> = COLUMNS
        .into_iter()
        .filter(|group| currencies.iter().any(|report| has(report, group)))
        .collect();
    let rows = currencies
        .iter()
        .filter(|report| columns.iter().any(|group| has(report, group)));
    html! {
        @if !columns.is_empty() {
            table.money {
                thead { tr {
                    @for &group in &columns {
                        th data-key=(group_key(group)) { (group_name(group)) }
                    }
                } }
                tbody {
                    @for report in rows {
                        tr data-key=(report.currency) {
                            @for &group in &columns {
                                td data-key=(group_key(group)) data-label=(group_name(group)) {
                                    @if let Some(sum) = real_sum(visit, report, group) {
                                        (sum.link())
                                    }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// One line for each group that most ledgers do not have.
fn rare_sums(visit: &Visit<'_>, currencies: &[CurrencyReport]) -> Markup {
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
