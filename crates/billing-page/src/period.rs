//! The period that the query of a URL selects, for the list of movements and for its download.

use std::collections::BTreeMap;

use billing_explain::movements::{Days, LeftOut, MovementRow, Total, Totals};
use billing_explain::text::{TimeArg, year_month};
use billing_proto::v1;
use billing_types::limits::PAGE_MAX;
use jiff::tz::TimeZone;
use tonic::Status;

use crate::{api::Api, visit::Visit};

/// The fields of a query that select a period.
pub const FIELDS: [&str; 3] = ["month", "from", "to"];
/// The value of `month` that selects every movement, with or without a date.
pub const ALL_MONTHS: &str = "all";

/// Whole days in the viewer's time zone.
#[derive(Clone)]
pub struct Period {
    pub days: Days,
    zone: TimeZone,
}

/// One page of movements. It may be short or empty before the end of the list.
pub struct Page {
    pub rows: Vec<MovementRow>,
    /// Empty: this is the last page.
    pub next_token: String,
    pub omits_undated: bool,
}

impl Period {
    /// Reads `month`, or else `from` and `to`. Without any of them, it is the current month.
    pub fn parse(visit: &Visit<'_>) -> Result<Period, Status> {
        let now = visit.now();
        let days = match FIELDS.map(|name| visit.query.get(name)) {
            ["", "", ""] => month(&year_month(now.date()), &now),
            ["", from, to] => day(from).and_then(|from| Days::new(from, day(to)?, &now)),
            [ALL_MONTHS, ..] => Days::new(None, None, &now),
            [text, ..] => month(text, &now),
        };
        Ok(Period {
            days: days.map_err(Status::invalid_argument)?,
            zone: visit.zone.clone(),
        })
    }

    /// Returns the period for a file's name: `2026-12`, `2026-12-01-to-2026-12-07` or `all`.
    pub fn slug(&self) -> String {
        match (self.days.month(), self.days.first(), self.days.last()) {
            (Some(month), ..) => year_month(month),
            (None, Some(first), Some(last)) => format!("{first}-to-{last}"),
            (None, Some(first), None) => format!("from-{first}"),
            (None, None, Some(last)) => format!("to-{last}"),
            (None, None, None) => ALL_MONTHS.to_owned(),
        }
    }

    /// Reads the movements of up to `invoices` invoices, from the node's own copy if `stale_ok`.
    pub async fn read(
        &self,
        api: &Api,
        invoices: u32,
        page_token: &str,
        stale_ok: bool,
    ) -> Result<Page, Status> {
        let page = self.ask(api, invoices, page_token, stale_ok).await?;
        let row = |movement| MovementRow::new(movement, &self.zone);
        Ok(Page {
            rows: page.movements.into_iter().map(row).collect(),
            next_token: page.next_page_token,
            omits_undated: page.omits_undated,
        })
    }

    async fn ask(
        &self,
        api: &Api,
        invoices: u32,
        page_token: &str,
        stale_ok: bool,
    ) -> Result<v1::ListMovementsResponse, Status> {
        let mut request = v1::ListMovementsRequest {
            period: self.days.period(),
            page_size: invoices,
            ..Default::default()
        };
        page_token.clone_into(&mut request.page_token);
        request.stale_ok = stale_ok;
        Ok(api.journals().list_movements(request).await?.into_inner())
    }

    /// Reads the whole period from the node's own copy, because the node lists it by invoice. Keeps
    /// only the totals, and the first `rows` movements by date behind the token `after`.
    pub async fn by_date(&self, api: &Api, after: &str, rows: usize) -> Result<Statement, Status> {
        let mut totals = Totals::default();
        let mut left_out = LeftOut::default();
        let mut first = BTreeMap::new();
        let mut token = String::new();
        let omits_undated = loop {
            let page = self.ask(api, PAGE_MAX as u32, &token, true).await?;
            left_out.add(&page);
            let invoices = page
                .movements
                .chunk_by(|one, next| one.invoice_id == next.invoice_id);
            for (nth, movement) in invoices.flat_map(|movements| movements.iter().enumerate()) {
                totals.add(movement);
                let row = MovementRow::new(movement.clone(), &self.zone);
                let place = format!("{} {} {nth:05}", row.date, movement.invoice_id);
                if place.as_str() > after {
                    first.insert(place, row);
                }
                if first.len() > rows + 1 {
                    first.pop_last();
                }
            }
            token = page.next_page_token;
            if token.is_empty() {
                break page.omits_undated;
            }
        };
        let has_more = first.len() > rows && first.pop_last().is_some();
        let last = first.keys().next_back().filter(|_| has_more);
        let page = Page {
            next_token: last.cloned().unwrap_or_default(),
            rows: first.into_values().collect(),
            omits_undated,
        };
        Ok(Statement {
            page,
            totals: totals.into_vec(),
            left_out,
        })
    }
}

/// One page of a period in order of date, with the sums of the whole period.
pub struct Statement {
    pub page: Page,
    pub totals: Vec<Total>,
    pub left_out: LeftOut,
}

fn month(text: &str, now: &jiff::ZonedDateTime) -> Result<Days, String> {
    let wrong = |_| format!("{text} is no month: write it as 2026-12");
    Days::of_month(text.parse().map_err(wrong)?, now)
}

/// None: the field is empty.
fn day(text: &str) -> Result<Option<TimeArg>, String> {
    let day = (!text.is_empty()).then(|| text.parse()).transpose();
    day.map_err(|_| format!("{text} is no date: write it as 2026-12-01"))
}
