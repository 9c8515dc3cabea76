//! What every command works with: the cluster, the clock and the streams, and the few ways in which
//! commands print answers, ask the operator, and call the cluster for many items.

use std::{
    cell::Cell,
    future::ready,
    io::{BufRead, BufReader, Read},
};

use billing_env::Env;
use billing_explain::typed::{TimeArg, zone_name};
use billing_proto::v1;
use futures::{Stream, StreamExt};
use jiff::{Timestamp, ZonedDateTime};

use crate::{
    Streams,
    args::{Global, Limit, Zone},
    cluster::Cluster,
    failure::{Exit, Problem},
    output::{Card, Printer, Row},
    progress::Progress,
    text::clean,
};

/// Calls that a command about many invoices makes at the same time.
pub const CALLS_AT_ONCE: usize = 32;
/// Rows of one request. The server has the same limit.
pub const PAGE_ROWS: u32 = billing_types::limits::PAGE_MAX as u32;
/// Rows of a list on a terminal, without `--limit`.
const TERMINAL_ROWS: u64 = 100;
/// Bytes read as the answer to a question. A longer answer is not a yes.
const ANSWER_BYTES_MAX: u64 = 64;

pub struct Context<'c, 's> {
    pub cluster: &'c Cluster,
    pub env: Env,
    pub options: &'c Global,
    pub streams: &'c mut Streams<'s>,
}

impl Context<'_, '_> {
    pub fn printer(&mut self) -> Printer<'_> {
        Printer::new(
            self.streams.stdout,
            self.options.output,
            self.streams.stdout_columns,
        )
    }

    /// Starts a progress display on stderr. `total` is the position at the end, if it is known.
    pub fn progress(&mut self, total: Option<u64>) -> Progress<'_> {
        Progress::new(
            self.streams.stderr,
            self.streams.stderr_is_terminal,
            &*self.env.clock,
            total,
        )
    }

    /// Prints the answer of a command that has succeeded.
    pub fn print(&mut self, card: Card) -> Result<Exit, Problem> {
        self.printer().card(card)?;
        Ok(Exit::Done)
    }

    /// Returns how many rows a list prints: `--limit`, or else 100 on a terminal and all elsewhere.
    /// 0: all.
    pub fn limit(&self, limit: &Limit) -> u64 {
        let default = self.streams.stdout_columns.map_or(0, |_| TERMINAL_ROWS);
        limit.limit.unwrap_or(default)
    }

    /// Prints rows as they arrive, `limit` at most (0: all). `field` names the list in JSON,
    /// `empty` is the sentence for people when there are no rows.
    pub async fn list<R: Row>(
        &mut self,
        field: &'static str,
        empty: &str,
        limit: u64,
        rows: impl Stream<Item = Result<R, impl Into<Problem>>>,
    ) -> Result<Exit, Problem> {
        let mut rows = Box::pin(rows);
        let mut printer = self.printer();
        let mut listing = printer.listing(field);
        let mut more = false;
        while let Some(row) = rows.next().await {
            let row = row.map_err(Into::into)?;
            if limit > 0 && listing.rows() == limit {
                more = true;
                break;
            }
            listing.row(row)?;
            // Requests no further page for a reader that has left.
            if listing.rows().is_multiple_of(u64::from(PAGE_ROWS)) {
                listing.flush()?;
            }
        }
        listing.end(more, empty)?;
        if more {
            self.say(&format!(
                "there are more; --limit {limit} cut them, --limit 0 shows all"
            ));
        }
        Ok(Exit::Done)
    }

    /// The current time in the zone of `--time-zone`. Names the zone on stderr if it decides the
    /// meaning of one of `times`.
    pub fn now_for(&mut self, zone: &Zone, times: &[Option<TimeArg>]) -> ZonedDateTime {
        let now = self.now_in(zone);
        if times.iter().flatten().any(|time| time.depends_on_zone()) {
            self.say(&zone_note(&now));
        }
        now
    }

    /// The current time in the zone of `--time-zone`, or else in UTC.
    pub fn now_in(&self, zone: &Zone) -> ZonedDateTime {
        self.now().to_zoned_datetime(zone.or_utc())
    }

    pub fn now(&self) -> Timestamp {
        let now_ms = i64::try_from(self.env.clock.wall_ms()).unwrap_or(i64::MAX);
        Timestamp::from_millisecond(now_ms).unwrap_or(Timestamp::MAX)
    }

    /// Flushes stdout, and writes a line to stderr with its control characters escaped.
    pub fn say(&mut self, text: &str) {
        // A failed write to stdout fails the command when it ends.
        let _ = self.streams.stdout.flush();
        // If stderr is closed, the exit code still tells the outcome.
        let _ = writeln!(self.streams.stderr, "{}", clean(text));
    }

    /// Tells the operator what will be done. On a terminal asks first, and only `y` or `yes` goes
    /// on. Without a terminal it goes on unasked.
    pub fn confirm(&mut self, what: &str) -> Result<(), Problem> {
        self.say(what);
        if !self.streams.stdin_is_terminal {
            return Ok(());
        }
        self.say("Go on? [y/N]");
        let mut answer = String::new();
        BufReader::new((&mut *self.streams.stdin).take(ANSWER_BYTES_MAX))
            .read_line(&mut answer)
            .map_err(|error| {
                Problem::failed(
                    format!("cannot read the answer: {error}"),
                    "say --yes instead",
                )
            })?;
        if matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes") {
            return Ok(());
        }
        Err(Problem::refused("not confirmed; nothing changed", ""))
    }

    /// Like [`Context::confirm`], for a change of many invoices: refuses when it cannot ask.
    pub fn confirm_many(&mut self, what: &str) -> Result<(), Problem> {
        if self.streams.stdin_is_terminal {
            return self.confirm(what);
        }
        Err(Problem::refused(
            format!("{what}; stdin is not a terminal, so billingctl cannot ask first"),
            "nothing changed; to go on, add --yes",
        ))
    }
}

/// Returns the note that names the time zone in which the command's dates are read.
pub fn zone_note(now: &ZonedDateTime) -> String {
    format!("reading dates in time zone {}", zone_name(now))
}

/// How many rows to request at a time, to print `limit` rows (0: all) and to learn whether there
/// are more.
pub fn page_size(limit: u64) -> u32 {
    match limit.saturating_add(1) {
        1 => PAGE_ROWS,
        rows => u32::try_from(rows).unwrap_or(u32::MAX).min(PAGE_ROWS),
    }
}

/// Builds the request for the invoices with this status, in full pages. `Unspecified`: all
/// invoices.
pub fn list_request(status: v1::InvoiceStatus, stale_ok: bool) -> v1::ListInvoicesRequest {
    v1::ListInvoicesRequest {
        status: status.into(),
        page_size: PAGE_ROWS,
        stale_ok,
        ..Default::default()
    }
}

/// Makes a call for each item, [`CALLS_AT_ONCE`] at a time, and hands the answers to `answered`, in
/// order. The first error stops it: no other call begins, and those already sent are waited for, so
/// that no answer is lost.
pub async fn call_each<Item, Answer, Call>(
    items: Vec<Item>,
    call: impl Fn(Item) -> Call,
    mut answered: impl FnMut(Answer),
) -> Result<(), Problem>
where
    Call: Future<Output = Result<Answer, Problem>>,
{
    let stopped = Cell::new(false);
    let mut calls = futures::stream::iter(items)
        .take_while(|_| ready(!stopped.get()))
        .map(call)
        .buffered(CALLS_AT_ONCE);
    let mut outcome = Ok(());
    while let Some(answer) = calls.next().await {
        match answer {
            Ok(answer) => answered(answer),
            Err(problem) => {
                stopped.set(true);
                // Of several errors, report one that may have changed something.
                if outcome.is_ok() || matches!(problem, Problem::Unknown(_)) {
                    outcome = Err(problem);
                }
            }
        }
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_error_stops_further_calls_and_loses_no_answer() {
        let begun = Cell::new(0);
        let call = |nth: usize| {
            begun.set(begun.get() + 1);
            ready(match nth {
                3 => Err(Problem::failed("no leader", "")),
                4 => Err(Problem::unknown("the answer was lost", "")),
                5 => Err(Problem::failed("no leader", "")),
                nth => Ok(nth),
            })
        };
        let mut answers = Vec::new();
        let calls = call_each((0..1_000).collect(), call, |nth| answers.push(nth));
        let problem = calls.await.expect_err("three calls failed");
        assert_eq!(problem.exit(), Exit::Unknown);
        assert!(begun.get() < 2 * CALLS_AT_ONCE, "{} began", begun.get());
        assert_eq!(answers.len(), begun.get() - 3);
    }

    #[test]
    fn a_page_has_one_row_more_than_the_limit() {
        assert_eq!([0, 1, 999, 5_000].map(page_size), [1_000, 2, 1_000, 1_000]);
    }
}
