//! Turns the rounds of the clients' calls into a table, and into one of their ratios to a release.

use anyhow::Result;
use serde::Serialize;

use super::kinds::{CALLERS, Call, Language};
use crate::own_charges::figures::{client_us, divided, server_us};
use crate::{
    common::CommonArgs,
    load::Measurement,
    report::Report,
    stats::{Median, median_of},
};

/// The rounds of one call through one client.
pub struct Cell {
    pub call: Call,
    pub client: Language,
    /// The version of an earlier release of billingd.
    pub release: Option<&'static str>,
    /// Calls a second in the last turn, which may have been a warm-up.
    pub last_rate: f64,
    pub rounds: Vec<Measurement>,
}

impl Cell {
    pub fn new(call: Call, client: Language, release: Option<&'static str>) -> Cell {
        Cell {
            call,
            client,
            release,
            last_rate: 0.0,
            rounds: Vec::new(),
        }
    }
}

/// One line of either table.
#[derive(Debug, Serialize)]
struct Figure {
    call: Call,
    client: Language,
    release: Option<&'static str>,
    per_second: Median,
    client_us: Median,
    /// On all nodes together.
    server_us: Median,
}

pub fn show(common: &CommonArgs, cells: &[Cell], report: &mut Report) -> Result<()> {
    let figures: Vec<_> = cells
        .iter()
        .map(|cell| Figure::of(cell, |figure| median_of(&cell.rounds, figure)))
        .collect();
    report.line(format!(
        "\neach call through one process with {CALLERS} callers: {} rounds of about {:?}",
        common.rounds,
        common.length()
    ));
    report.line("repeat, news and read meet archived invoices; events is one caller's page of 100; run is a submission, and a charge with a look-up");
    let rows: Vec<_> = figures
        .iter()
        .map(|figure| figure.row(Median::to_string))
        .collect();
    report.table(&["call", "calls/s", "client us", "server us"], &rows);
    report.fact("calls", serde_json::to_value(&figures)?);

    let ratios: Vec<_> = cells.iter().filter_map(|cell| ratio(cell, cells)).collect();
    if !ratios.is_empty() {
        report.line("\nthis build, divided by the release's client and nodes in the same round. The Rust client is always this build's");
        let rows: Vec<_> = ratios
            .iter()
            .map(|ratio| ratio.row(Median::as_ratio))
            .collect();
        report.table(&["call", "x calls/s", "x client us", "x server us"], &rows);
        report.fact("calls_ratios", serde_json::to_value(&ratios)?);
    }
    Ok(())
}

/// `None` unless `released` is a release's cell.
fn ratio(released: &Cell, all: &[Cell]) -> Option<Figure> {
    released.release?;
    let wanted = (released.call, released.client, None);
    let own = all
        .iter()
        .find(|cell| (cell.call, cell.client, cell.release) == wanted)?;
    Some(Figure::of(released, |figure| {
        divided(&own.rounds, &released.rounds, figure)
    }))
}

impl Figure {
    fn of(cell: &Cell, median: impl Fn(fn(&Measurement) -> f64) -> Median) -> Figure {
        Figure {
            call: cell.call,
            client: cell.client,
            release: cell.release,
            per_second: median(Measurement::per_second),
            client_us: median(client_us),
            server_us: median(server_us),
        }
    }

    fn row(&self, show: fn(&Median) -> String) -> Vec<String> {
        let release = self.release.unwrap_or_default();
        vec![
            format!("{}, {} {release}", self.call, self.client),
            show(&self.per_second),
            show(&self.client_us),
            show(&self.server_us),
        ]
    }
}
