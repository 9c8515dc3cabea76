//! The overview's cards about time: the money collected by day, and the open amounts by age. Each
//! has one line for a currency, and shows no sum of zero.

use billing_explain::movements::signed_money;
use billing_explain::text::{counted, money};
use billing_proto::v1::{AgeTotal, CurrencyReport, DayTotal};
use maud::{Html, html};

use crate::visit::{Visit, url};

/// The days of the chart, up to today.
pub const DAYS: u32 = 31;
/// The size of a chart in its own units. The style sheet stretches it.
const DAY_WIDTH: usize = 10;
const CHART_HEIGHT: i128 = 100;
/// A smaller amount still gets a bar of this height, so that it differs from a day without money.
const BAR_HEIGHT_MIN: i128 = 8;

/// Renders both cards side by side, or nothing if neither has a sum.
pub fn cards(visit: &Visit<'_>, currencies: &[CurrencyReport]) -> Html {
    let by_day = by_day(visit, currencies);
    let by_age = by_age(currencies);
    html! {
        @if by_day.is_some() || by_age.is_some() {
            div.trends { (by_day.unwrap_or_default()) (by_age.unwrap_or_default()) }
        }
    }
}

/// Like the sum Collected, a day leaves out test payments once the ledger is live.
pub fn collected(visit: &Visit<'_>, day: &DayTotal) -> i128 {
    let test = if visit.ledger.live {
        0
    } else {
        day.test_amount_minor
    };
    i128::from(day.amount_minor) + i128::from(test)
}

fn by_day(visit: &Visit<'_>, currencies: &[CurrencyReport]) -> Option<Html> {
    let charts: Vec<_> = currencies
        .iter()
        .map(|report| Chart::new(visit, report))
        .filter(|chart| chart.days.iter().any(|(_, minor)| *minor != 0))
        .collect();
    let first_chart = charts.first()?;
    let first = first_chart.days.first().map_or("", |(day, _)| day);
    let last = first_chart.days.last().map_or("", |(day, _)| day);
    Some(html! {
        section #by-day .card {
            div.heading {
                h2 { "Collected by day" }
                p.note { "Last " (DAYS) " days, in UTC" }
                a href=(url("/movements", &[("from", first), ("to", last)])) { "Movements" }
            }
            div.days {
                @for chart in &charts {
                    div data-key=(chart.currency) {
                        (chart.svg())
                        span.number {
                            @if chart.sum() == 0 { (chart.currency) }
                            @else { (signed_money(chart.sum(), chart.currency)) }
                        }
                    }
                }
                p.axis aria-hidden="true" { span { (first) } span { "today" } }
            }
        }
    })
}

/// The amount of each day in one currency, the earliest first.
struct Chart<'a> {
    currency: &'a str,
    days: Vec<(&'a str, i128)>,
}

impl<'a> Chart<'a> {
    fn new(visit: &Visit<'_>, report: &'a CurrencyReport) -> Chart<'a> {
        let days = report.collected_by_day.iter();
        Chart {
            currency: &report.currency,
            days: days.map(|day| (&*day.day, collected(visit, day))).collect(),
        }
    }

    fn sum(&self) -> i128 {
        self.days.iter().map(|(_, minor)| minor).sum()
    }

    fn day_text(&self, day: &str, minor: i128) -> String {
        format!("{day}: {}", signed_money(minor, self.currency))
    }

    /// One bar for each day. A day on which more went back than came in points down.
    fn svg(&self) -> Html {
        let amounts = self.days.iter().map(|(_, minor)| *minor);
        let top = amounts.clone().fold(0, i128::max);
        let range = (top - amounts.fold(0, i128::min)).max(1);
        let zero = top * CHART_HEIGHT / range;
        let texts: Vec<_> = self
            .days
            .iter()
            .filter(|(_, minor)| *minor != 0)
            .map(|(day, minor)| self.day_text(day, *minor))
            .collect();
        let width = self.days.len() * DAY_WIDTH;
        html! {
            svg role="img" aria-label=(texts.join("; ")) preserveAspectRatio="none"
                viewBox={ "0 0 " (width) " " (CHART_HEIGHT) } {
                line x1="0" y1=(zero) x2=(width) y2=(zero) {}
                @for (nth, &(day, minor)) in self.days.iter().enumerate() {
                    @if minor != 0 {
                        @let height = (minor.abs() * CHART_HEIGHT / range).max(BAR_HEIGHT_MIN);
                        @let y = if minor < 0 { zero } else { zero - height };
                        rect.back[minor < 0] x=(nth * DAY_WIDTH + 1) y=(y)
                            width=(DAY_WIDTH - 2) height=(height) {
                            title { (self.day_text(day, minor)) }
                        }
                    }
                }
            }
        }
    }
}

/// One row for each currency with an open amount, and one column for each age that has any.
fn by_age(currencies: &[CurrencyReport]) -> Option<Html> {
    let rows: Vec<_> = currencies
        .iter()
        .filter(|report| report.open_by_age.iter().any(|age| age.amount_minor > 0))
        .collect();
    let ages = &rows.first()?.open_by_age;
    let columns: Vec<_> = (0..ages.len())
        .filter(|nth| rows.iter().any(|report| age_total(report, *nth).is_some()))
        .map(|nth| (nth, age_name(&ages[nth], ages.get(nth + 1))))
        .collect();
    Some(html! {
        section #by-age .card {
            div.heading {
                h2 { "Unpaid by age" }
                p.note { "Days since the due date" }
            }
            table.figures {
                thead { tr { @for (_, name) in &columns { th.number { (name) } } } }
                tbody {
                    @for report in &rows {
                        tr data-key=(report.currency) {
                            @for (nth, name) in &columns {
                                @let total = age_total(report, *nth);
                                td.number data-label=(name)
                                    title=[total.map(|total| counted(total.count, "invoice"))] {
                                    @if let Some(total) = total {
                                        @let minor = total.amount_minor.unsigned_abs();
                                        (money(minor.into(), &report.currency))
                                    }
                                }
                            }
                        }
                    }
                }
            }
        }
    })
}

/// None: there is nothing of that age to collect in this currency.
fn age_total(report: &CurrencyReport, nth: usize) -> Option<&AgeTotal> {
    report
        .open_by_age
        .get(nth)
        .filter(|age| age.amount_minor > 0)
}

/// Names a range of ages, which ends where the `next` one begins.
fn age_name(age: &AgeTotal, next: Option<&AgeTotal>) -> String {
    match (age.min_days, next.and_then(|next| next.min_days)) {
        (None, _) => "Not due yet".to_owned(),
        (Some(min), Some(end)) => format!("{min} to {} days", end.saturating_sub(1)),
        (Some(min), None) => format!("{min} days or more"),
    }
}
