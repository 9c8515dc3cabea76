//! Arguments that select invoices, for a list or for a change of many.

use std::path::PathBuf;

use billing_proto::v1::InvoiceStatus;
use clap::Args;
use clap::builder::{NonEmptyStringValueParser, PossibleValuesParser, TypedValueParser};
use jiff::{Timestamp, civil::Date, tz::TimeZone};

const DAY_MS: i64 = 86_400_000;
const FILTERS: &str = "Filters";

// An invoice must match every flag that is given.
#[derive(Debug, Args)]
#[group(id = "filter")]
pub struct Filter {
    /// Only invoices with one of these statuses, separated by commas.
    #[arg(long, value_parser = status(), ignore_case = true, value_delimiter = ',', help_heading = FILTERS)]
    pub status: Vec<InvoiceStatus>,
    /// Only invoices that are neither PAID nor CANCELLED.
    #[arg(long, conflicts_with = "status", help_heading = FILTERS)]
    pub unpaid: bool,
    /// Only invoices of this customer.
    #[arg(long, value_name = "ID", help_heading = FILTERS)]
    pub customer: Option<String>,
    /// Only invoices whose last decline has this code, such as expired_card.
    #[arg(long, value_name = "CODE", value_parser = NonEmptyStringValueParser::new(), help_heading = FILTERS)]
    pub declined: Option<String>,
    /// Only invoices due at or after this time: 2026-12-01 or today (midnight UTC), RFC 3339, now,
    /// or 30d for 30 days ago.
    #[arg(long, visible_alias = "since", value_name = "TIME", value_parser = time, help_heading = FILTERS)]
    pub due_since: Option<TimeBound>,
    /// Only invoices due before this time.
    #[arg(long, value_name = "TIME", value_parser = time, help_heading = FILTERS)]
    pub due_before: Option<TimeBound>,
}

#[derive(Debug, Args)]
pub struct PaymentFilter {
    /// Only invoices that became PAID at or after this time.
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with = "unpaid", help_heading = FILTERS)]
    pub paid_since: Option<TimeBound>,
    /// Only invoices that became PAID before this time.
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with = "unpaid", help_heading = FILTERS)]
    pub paid_before: Option<TimeBound>,
}

// The invoices that a command changes: one id, a file, or a filter.
#[derive(Debug, Args)]
pub struct Selection {
    /// The invoice's id.
    #[arg(required_unless_present_any = ["file", "filter"], conflicts_with_all = ["file", "filter", "expect"])]
    pub invoice_id: Option<String>,
    /// Instead of an id: a CSV or .xlsx file with the column invoice_id. `-` reads stdin.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["filter", "expect"])]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub sheet: super::Sheet,
    /// Show what would happen to each invoice, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before changing the invoices of a file or a customer. Needed without a terminal.
    #[arg(long, short)]
    pub yes: bool,
    /// Go on, without asking, only if the filter changes exactly so many invoices. A filter without
    /// --customer needs this. --dry-run shows the number.
    #[arg(long, value_name = "N")]
    pub expect: Option<u64>,
    #[command(flatten)]
    pub filter: Filter,
}

impl Selection {
    /// The id, if the command is to change one invoice.
    pub fn single(&self) -> Option<String> {
        self.invoice_id.clone().filter(|_| !self.dry_run)
    }
}

/// One end of a period.
#[derive(Clone, Copy, Debug)]
pub enum TimeBound {
    At(Timestamp),
    Today,
    AgoMs(i64),
}

impl TimeBound {
    pub fn unix_ms(self, now_ms: u64) -> i64 {
        let now_ms = i64::try_from(now_ms).unwrap_or(i64::MAX);
        match self {
            TimeBound::At(time) => time.as_millisecond(),
            TimeBound::Today => now_ms - now_ms % DAY_MS,
            TimeBound::AgoMs(ms) => now_ms - ms,
        }
    }
}

fn time(text: &str) -> Result<TimeBound, &'static str> {
    let midnight = || {
        // jiff also reads a date from a time without a zone, and would drop the hours.
        let date: Date = text.parse().ok().filter(|_| text.len() == 10)?;
        Some(date.to_zoned(TimeZone::UTC).ok()?.timestamp())
    };
    let ago = || {
        let ms = humantime::parse_duration(text).ok()?.as_millis();
        ms.try_into().ok().map(TimeBound::AgoMs)
    };
    match text {
        "now" => Ok(TimeBound::AgoMs(0)),
        "today" => Ok(TimeBound::Today),
        _ => (text.parse().ok().or_else(midnight).map(TimeBound::At))
            .or_else(ago)
            .ok_or("write 2026-12-01, 2026-12-01T09:00:00Z, today, now, or 30d for 30 days ago"),
    }
}

/// Reads a status by its name, such as `IN_DOUBT`.
fn status() -> impl TypedValueParser<Value = InvoiceStatus> {
    let names = billing_core::InvoiceStatus::ALL.map(billing_core::InvoiceStatus::as_str);
    PossibleValuesParser::new(names).try_map(|name| {
        let name = format!("INVOICE_STATUS_{}", name.to_ascii_uppercase());
        InvoiceStatus::from_str_name(&name).ok_or("the API has no such status")
    })
}
