//! The list of the movements of money, as `billingctl` and the web UI show it: its period, its rows
//! as text, JSON and CSV, and its totals.

use std::collections::BTreeMap;
use std::io::{self, Write};

use billing_proto::v1::{self, EntryKind};
use jiff::{ZonedDateTime, civil::Date, tz::TimeZone};
use prost_types::Timestamp;

use crate::balance::kind_name;
use crate::csv;
use crate::json::{Json, enum_name, object, time};
use crate::text::{customer_name, decimal, money};
use crate::typed::TimeArg;

/// Tells a reader what [`v1::ListMovementsResponse::omits_undated`] means.
pub const UNDATED_NOTE: &str =
    "some payments from before billingd or its version 0.3 have no date, so they are in no period";

/// A range of whole days in a reader's time zone.
#[derive(Clone, Debug)]
pub struct Days {
    /// The start of the first day. None: from the beginning.
    start: Option<ZonedDateTime>,
    /// The start of the day after the last one. None: no end.
    end: Option<ZonedDateTime>,
}

impl Days {
    /// Returns the days from the day or month `from` through the day or month `to`, in the zone of
    /// `now`. The error is a sentence for the reader.
    pub fn new(
        from: Option<TimeArg>,
        to: Option<TimeArg>,
        now: &ZonedDateTime,
    ) -> Result<Days, String> {
        let start = from.map(|from| span(from, now)).transpose()?;
        let end = to.map(|to| span(to, now)).transpose()?;
        let days = Days {
            start: start.map(|(start, _)| start),
            end: end.map(|(_, end)| end),
        };
        match (days.first(), days.last()) {
            (Some(first), Some(last)) if last < first => {
                Err(format!("the period is empty: {last} is before {first}"))
            }
            _ => Ok(days),
        }
    }

    /// As [`Days::new`], for one whole month.
    pub fn of_month(month: TimeArg, now: &ZonedDateTime) -> Result<Days, String> {
        let days = Days::new(Some(month), Some(month), now).ok();
        days.filter(|days| days.month().is_some())
            .ok_or_else(|| "write a month as 2026-12 or last-month".to_owned())
    }

    pub fn first(&self) -> Option<Date> {
        self.start.as_ref().map(ZonedDateTime::date)
    }

    pub fn last(&self) -> Option<Date> {
        self.end.as_ref()?.date().yesterday().ok()
    }

    /// Returns the first day, if the days are exactly one month.
    pub fn month(&self) -> Option<Date> {
        self.first()
            .filter(|first| first.day() == 1 && self.last() == Some(first.last_of_month()))
    }

    /// Returns the period of a request. None: the days have no bound.
    pub fn period(&self) -> Option<v1::Period> {
        let stamp = |at: &ZonedDateTime| Timestamp {
            seconds: at.timestamp().as_second(),
            nanos: 0,
        };
        let period = v1::Period {
            first_day: self.first().map(|day| day.to_string()).unwrap_or_default(),
            last_day: self.last().map(|day| day.to_string()).unwrap_or_default(),
            since: self.start.as_ref().map(stamp),
            until: self.end.as_ref().map(stamp),
        };
        (self.start.is_some() || self.end.is_some()).then_some(period)
    }
}

/// Returns the start and the end of a day or month. Refuses a time of day.
fn span(arg: TimeArg, now: &ZonedDateTime) -> Result<(ZonedDateTime, ZonedDateTime), String> {
    let start = arg.start(now).map_err(|error| error.to_string())?;
    let end = arg.end(now).map_err(|error| error.to_string())?;
    if start == end {
        return Err("a period has whole days: write 2026-12-01, 2026-12 or today".to_owned());
    }
    let zone = now.time_zone();
    Ok((
        start.to_zoned_datetime(zone.clone()),
        end.to_zoned_datetime(zone.clone()),
    ))
}

/// A movement with its day for one reader.
#[derive(Clone, Debug)]
pub struct MovementRow {
    pub movement: v1::Movement,
    /// The day that a person has typed, or else the day in the reader's time zone. Empty: the
    /// movement has no date.
    pub date: String,
}

impl MovementRow {
    /// The columns of [`MovementRow::csv`]. Programs read them, so a new one goes last.
    pub const CSV_COLUMNS: &'static [&'static str] = &[
        "date",
        "amount",
        "amount_minor",
        "currency",
        "test",
        "kind",
        "is_reversal",
        "invoice_id",
        "customer_id",
        "customer_name",
        "entry_id",
        "payment_id",
        "at",
        "recorded_at",
    ];
    /// The positions of the amounts, whose minus sign is no formula.
    pub const CSV_NUMBERS: &'static [usize] = &[1, 2];

    pub fn new(movement: v1::Movement, zone: &TimeZone) -> MovementRow {
        let date = if movement.day.is_empty() {
            movement
                .at
                .and_then(|at| jiff::Timestamp::from_second(at.seconds).ok())
                .map(|at| zone.to_datetime(at).date().to_string())
                .unwrap_or_default()
        } else {
            movement.day.clone()
        };
        MovementRow { movement, date }
    }

    /// Returns `refund`, or `refund reversed`.
    pub fn kind_text(&self) -> String {
        let kind = kind_name(self.movement.kind());
        if self.movement.is_reversal {
            format!("{kind} reversed")
        } else {
            kind.to_owned()
        }
    }

    /// Returns `-30.00 EUR`.
    pub fn amount_text(&self) -> String {
        signed_money(self.movement.amount_minor.into(), &self.movement.currency)
    }

    /// One cell for each of [`MovementRow::CSV_COLUMNS`].
    pub fn csv(&self) -> Vec<String> {
        let movement = &self.movement;
        let sign = if movement.amount_minor < 0 { "-" } else { "" };
        let amount = decimal(movement.amount_minor, &movement.currency);
        vec![
            self.date.clone(),
            format!("{sign}{amount}"),
            movement.amount_minor.to_string(),
            movement.currency.clone(),
            movement.test.to_string(),
            self.kind_key(),
            movement.is_reversal.to_string(),
            movement.invoice_id.clone(),
            movement.customer_id.clone(),
            customer_name(&movement.customer_id),
            movement.entry_id.clone(),
            movement.payment_id.clone(),
            self.time().unwrap_or_default(),
            movement.recorded_at.as_ref().map(time).unwrap_or_default(),
        ]
    }

    /// Writes one line of CSV for each row.
    pub fn write_csv(out: &mut dyn Write, rows: &[MovementRow]) -> io::Result<()> {
        let rows: Vec<_> = rows.iter().map(MovementRow::csv).collect();
        csv::write_with_numbers(out, &rows, Self::CSV_NUMBERS)
    }

    fn kind_key(&self) -> String {
        enum_name(self.movement.kind, EntryKind::as_str_name, "ENTRY_KIND_")
    }

    /// The time in RFC 3339. A typed day has none: Berlin's 1 December would read as 30 November.
    fn time(&self) -> Option<String> {
        let at = self.movement.at.filter(|_| self.movement.day.is_empty());
        at.as_ref().map(time)
    }
}

impl From<MovementRow> for Json {
    fn from(row: MovementRow) -> Json {
        let kind = row.kind_key();
        let at = row.time();
        let MovementRow { movement, date } = row;
        object! {
            date: (!date.is_empty()).then_some(date), amount_minor: movement.amount_minor,
            currency: movement.currency, test: movement.test, kind,
            is_reversal: movement.is_reversal, invoice_id: movement.invoice_id,
            customer_id: movement.customer_id, entry_id: movement.entry_id,
            payment_id: movement.payment_id, at,
            recorded_at: movement.recorded_at.as_ref().map(time),
        }
    }
}

/// Returns `-1,250.00 EUR`. See [`money`] about unknown currencies.
pub fn signed_money(minor: i128, currency: &str) -> String {
    let sign = if minor < 0 { "-" } else { "" };
    format!("{sign}{}", money(minor.unsigned_abs(), currency))
}

/// The sums of the movements in one currency: either of real money, or of test mode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Total {
    pub currency: String,
    pub test: bool,
    pub movements: u64,
    /// Payments and transfers less their reversals, in minor units.
    pub received: i128,
    /// Refunds less their reversals. Usually negative, like the rows.
    pub refunded: i128,
    /// Chargebacks less their reversals. Usually negative.
    pub disputed: i128,
    /// The part of [`Total::net`] that has not moved at the provider.
    pub by_transfer: i128,
}

impl Total {
    /// Returns the sum of all rows.
    pub fn net(&self) -> i128 {
        self.received + self.refunded + self.disputed
    }
}

impl From<Total> for Json {
    fn from(total: Total) -> Json {
        // No JSON reader takes more than 64 bits. A sum beyond them is null.
        let minor = |sum: i128| i64::try_from(sum).ok();
        object! {
            currency: total.currency.as_str(), test: total.test, movements: total.movements,
            amount_minor: minor(total.net()), received_minor: minor(total.received),
            refunded_minor: minor(total.refunded), disputed_minor: minor(total.disputed),
        }
    }
}

/// Adds up movements. It never adds two currencies, or test money to real money.
#[derive(Debug, Default)]
pub struct Totals(BTreeMap<(bool, String), Total>);

impl Totals {
    pub fn add(&mut self, movement: &v1::Movement) {
        let key = (movement.test, movement.currency.clone());
        let total = self.0.entry(key).or_insert_with(|| Total {
            currency: movement.currency.clone(),
            test: movement.test,
            ..Total::default()
        });
        total.movements += 1;
        let sum = match movement.kind() {
            EntryKind::Refund => &mut total.refunded,
            EntryKind::Dispute => &mut total.disputed,
            _ => &mut total.received,
        };
        *sum += i128::from(movement.amount_minor);
        if movement.by_transfer {
            total.by_transfer += i128::from(movement.amount_minor);
        }
    }

    /// Returns the totals of real money in order of currency, and then the totals of test mode.
    pub fn into_vec(self) -> Vec<Total> {
        self.0.into_values().collect()
    }
}

/// The money of a period that only the user's database has. It is in no movement.
#[derive(Clone, Debug, Default)]
pub struct LeftOut {
    /// Workers charge the rows of a table.
    pub has_table: bool,
    /// The other money in minor units, by currency.
    sums: BTreeMap<String, i128>,
}

impl LeftOut {
    /// Adds what one page of the list leaves out.
    pub fn add(&mut self, page: &v1::ListMovementsResponse) {
        self.has_table |= page.omits_table_money || !page.other_money.is_empty();
        for other in &page.other_money {
            *self.sums.entry(other.currency.clone()).or_default() += i128::from(other.amount_minor);
        }
    }

    fn sums(&self) -> impl Iterator<Item = (&str, i128)> {
        let sums = self.sums.iter().filter(|(_, minor)| **minor != 0);
        sums.map(|(currency, minor)| (currency.as_str(), *minor))
    }

    /// Says what is left out, in lower case and without a full stop. None: there is no table.
    pub fn note(&self) -> Option<String> {
        let note =
            "money that only your database has, such as transfers booked there, is not listed";
        let sums: Vec<_> = self
            .sums()
            .map(|(currency, minor)| signed_money(minor, currency))
            .collect();
        self.has_table.then(|| match sums.as_slice() {
            [] => note.to_owned(),
            sums => format!(
                "{note}; billingd has heard of {} of such other money in this period",
                sums.join(" and ")
            ),
        })
    }

    /// Returns one object for each currency with other money.
    pub fn json(&self) -> Vec<Json> {
        let sum = |(currency, minor): (&str, i128)| {
            object! { currency, amount_minor: i64::try_from(minor).ok() }
        };
        self.sums().map(sum).collect()
    }
}
