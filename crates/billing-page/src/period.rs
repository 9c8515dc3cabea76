//! The period that the query of a URL selects, for the list of movements and for its download.

use billing_core::limits::PAGE_MAX;
use billing_explain::movements::{Days, LeftOut, MovementRow, Total, Totals};
use billing_explain::text::{TimeArg, year_month};
use billing_proto::v1;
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
        let mut request = v1::ListMovementsRequest::default();
        request.period = self.days.period();
        request.page_size = invoices;
        page_token.clone_into(&mut request.page_token);
        request.stale_ok = stale_ok;
        Ok(api.journals().list_movements(request).await?.into_inner())
    }

    /// Adds up all movements of the period, and the money that they leave out. Reads the node's own
    /// copy.
    pub async fn totals(&self, api: &Api) -> Result<(Vec<Total>, LeftOut), Status> {
        let mut totals = Totals::default();
        let mut left_out = LeftOut::default();
        let mut token = String::new();
        loop {
            let page = self.ask(api, PAGE_MAX as u32, &token, true).await?;
            left_out.add(&page);
            for movement in &page.movements {
                totals.add(movement);
            }
            token = page.next_page_token;
            if token.is_empty() {
                return Ok((totals.into_vec(), left_out));
            }
        }
    }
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
