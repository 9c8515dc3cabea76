//! `billingctl invoice list`, and the search for the invoices that a filter selects.

use std::{future::ready, ops::Range};

use billing_client::Client;
use billing_explain::collection::findings_without_invoice;
use billing_explain::typed::TimeArg;
use billing_proto::convert::timestamp;
use billing_proto::v1::{self, InvoiceStatus, PersonReason};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use jiff::{ZonedDateTime, civil::Date};
use prost_types::Timestamp;

use super::{
    context::{Context, PAGE_ROWS, page_size},
    payment_dates::{Length, PaymentDates},
};
use crate::{
    args::{Filter, Format, List},
    cluster::invoices_needing_person,
    failure::{Exit, Problem},
    invoices::wire_time,
    output::{InvoiceFacts, InvoiceRow, invoice::last_decline},
};

/// Prints the invoices that match the filters. Reads from the audit log when they became PAID, if a
/// filter or the output needs that.
pub async fn run(mut context: Context<'_, '_>, list: List) -> Result<Exit, Problem> {
    let List {
        needs_person,
        mut filter,
        payment,
        zone,
        no_payment_dates,
        limit,
        read,
    } = list;
    let clock = context.env.clock.clone();
    let limit = context.limit(&limit);
    let times = [
        filter.due_since,
        filter.due_before,
        payment.paid_since,
        payment.paid_before,
        payment.payment_since,
        payment.payment_before,
    ];
    let now = context.now_for(&zone, &times);
    let paid = Period::new(payment.paid_since, payment.paid_before, &now)?;
    if paid.is_bounded() && filter.status.is_empty() {
        filter.status.push(InvoiceStatus::Paid);
    }
    if payment.awaiting && filter.status.is_empty() {
        filter.status.push(InvoiceStatus::Waiting);
    }
    let made = Period::new(payment.payment_since, payment.payment_before, &now)?;
    let drops_rows = paid.is_bounded() || made.is_bounded();
    let format = context.options.output;
    let reads_log = drops_rows || !(no_payment_dates || format == Format::Name);
    let needs_paid_at = paid.is_bounded() || !matches!(format, Format::Table | Format::Name);
    let client = context.cluster.client().await?;
    let length = Length {
        limit,
        is_narrow: needs_person.is_some()
            || filter.customer.as_ref().is_some_and(|id| !id.is_empty()),
    };
    let dates = PaymentDates::new(client.clone(), read.stale, needs_paid_at, length);
    let drops_rows = drops_rows || payment.awaiting || payment.gaps;
    let page_rows = page_size(if drops_rows { 0 } else { limit });
    let found = match needs_person {
        None => matching(&client, &filter, &now, page_rows, read.stale)?.left_stream(),
        Some(reason) => needing_person(&client, reason, &filter, &now, read.stale)?.right_stream(),
    };
    let rows = found
        .try_filter(|state| ready(!payment.awaiting || state.awaits_debt()))
        .try_filter(|state| ready(!payment.gaps || state.sums().gap > 0))
        .map_ok(|state| InvoiceRow::new(state, clock.wall_ms()))
        // A payment that has a date of its own needs none from the audit log to be dropped.
        .try_filter(|row| {
            ready(row.payment_date().is_none() || made.contains(payment_time(row, &now)))
        });
    let rows = if reads_log {
        with_payment_dates(rows, dates).left_stream()
    } else {
        rows.right_stream()
    };
    let rows = rows.try_filter(|row| {
        ready(paid.contains(row.paid_at) && made.contains(payment_time(row, &now)))
    });
    let exit = context
        .list("invoices", "no invoice matches.", limit, rows)
        .await?;
    if filter.customer.is_none()
        && matches!(
            needs_person,
            Some(None | Some(PersonReason::ReconcileFinding))
        )
    {
        let report = client.collection_report(read.stale).await?;
        for finding in findings_without_invoice(&report) {
            context.say(&format!("Also needs a person: {finding}"));
        }
    }
    Ok(exit)
}

/// Lets `dates` say when the invoices became PAID, for a batch of rows at a time.
pub fn with_payment_dates(
    rows: impl Stream<Item = Result<InvoiceRow, Problem>>,
    dates: PaymentDates,
) -> impl Stream<Item = Result<InvoiceRow, Problem>> {
    let dated = stream::try_unfold(
        (Box::pin(rows.fuse()), dates, 0),
        |(mut rows, mut dates, dated)| async move {
            let mut batches = rows
                .as_mut()
                .try_ready_chunks(dates.length.next_batch(dated));
            let Some(mut batch) = batches.try_next().await.map_err(|error| error.1)? else {
                return Ok::<_, Problem>(None);
            };
            dates.fill(&mut batch).await?;
            let dated = dated + batch.len() as u64;
            Ok(Some((
                stream::iter(batch).map(Ok::<_, Problem>),
                (rows, dates, dated),
            )))
        },
    );
    dated.try_flatten()
}

/// Returns the time by which a filter finds the newest payment. A typed day is that day in every
/// time zone, so its start counts if the stored time falls on another day in the zone of `now`.
fn payment_time(row: &InvoiceRow, now: &ZonedDateTime) -> Option<Timestamp> {
    let at = row.payment_date()?;
    let start_of_typed_day = || {
        let day: Date = row.state.payment_day()?.to_string().parse().ok()?;
        let zone = now.time_zone();
        let stored = zone.to_datetime(jiff::Timestamp::from_second(at.seconds).ok()?);
        let start = zone.to_timestamp(day.into()).ok()?;
        (stored.date() != day).then(|| wire_time(start))
    };
    start_of_typed_day().or(Some(at))
}

/// The invoices that match, in order of id. `rows_wanted` is the size of a page if the node can
/// apply the whole filter.
///
/// The node filters by one status at most. A list for each of several statuses would miss an
/// invoice that a worker moves from one to another, so this reads all statuses in one pass.
pub fn matching<'f>(
    client: &Client,
    filter: &'f Filter,
    now: &ZonedDateTime,
    rows_wanted: u32,
    stale_ok: bool,
) -> Result<impl Stream<Item = Result<InvoiceFacts, Problem>> + use<'f>, Problem> {
    let due = Period::new(filter.due_since, filter.due_before, now)?;
    let drops_rows =
        filter.status.len() > 1 || filter.unpaid || filter.declined.is_some() || due.is_bounded();
    let request = v1::ListBalancesRequest {
        unpaid: filter.unpaid,
        list: Some(v1::ListInvoicesRequest {
            status: match filter.status[..] {
                [only] => only.into(),
                _ => InvoiceStatus::Unspecified.into(),
            },
            customer_id: filter.customer.clone().unwrap_or_default(),
            page_size: if drops_rows { PAGE_ROWS } else { rows_wanted },
            page_token: String::new(),
            stale_ok,
        }),
        ..Default::default()
    };
    Ok(client
        .balances(request)
        .map_ok(InvoiceFacts::from)
        .err_into()
        .try_filter(move |state| ready(passes(filter, &due, state))))
}

/// The invoices that match and need a person, in order of id. With None, for any reason.
fn needing_person<'f>(
    client: &Client,
    reason: Option<PersonReason>,
    filter: &'f Filter,
    now: &ZonedDateTime,
    stale_ok: bool,
) -> Result<impl Stream<Item = Result<InvoiceFacts, Problem>> + use<'f>, Problem> {
    let due = Period::new(filter.due_since, filter.due_before, now)?;
    let invoices = invoices_needing_person(client, reason.unwrap_or_default(), PAGE_ROWS, stale_ok);
    Ok(invoices.err_into().try_filter(move |state| {
        let customer = filter.customer.as_deref();
        ready(customer.is_none_or(|id| id == state.customer_id()) && passes(filter, &due, state))
    }))
}

/// Whether the invoice passes each part of the filter but the customer. `due` has its due dates.
fn passes(filter: &Filter, due: &Period, state: &InvoiceFacts) -> bool {
    let status = state.api_status();
    let is_settled = matches!(status, InvoiceStatus::Paid | InvoiceStatus::Cancelled);
    (filter.status.is_empty() || filter.status.contains(&status))
        && !(filter.unpaid && is_settled)
        && (filter.declined.is_none() || filter.declined.as_deref() == last_decline(state))
        && due.contains(state.bill.as_ref().map(|bill| timestamp(bill.due_at)))
}

/// A range of unix milliseconds.
struct Period(Range<i64>);

impl Period {
    fn new(
        since: Option<TimeArg>,
        before: Option<TimeArg>,
        now: &ZonedDateTime,
    ) -> Result<Period, Problem> {
        let unix_ms = |time: TimeArg| match time.start(now) {
            Ok(time) => Ok(time.as_millisecond()),
            Err(error) => Err(Problem::failed(error.to_string(), "")),
        };
        let since = since.map_or(Ok(i64::MIN), unix_ms)?;
        let before = before.map_or(Ok(i64::MAX), unix_ms)?;
        if since >= before {
            return Err(Problem::failed(
                "the period is empty: it must begin before it ends",
                "for one day, name the next day as the end",
            ));
        }
        Ok(Period(since..before))
    }

    fn is_bounded(&self) -> bool {
        self.0 != (i64::MIN..i64::MAX)
    }

    /// An unknown time is only in the period without bounds.
    fn contains(&self, time: Option<Timestamp>) -> bool {
        match time.and_then(|time| jiff::Timestamp::new(time.seconds, time.nanos).ok()) {
            Some(time) => self.0.contains(&time.as_millisecond()),
            None => !self.is_bounded(),
        }
    }
}
