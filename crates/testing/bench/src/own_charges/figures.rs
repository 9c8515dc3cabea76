//! Turns the measured rounds into tables. A ratio divides figures of the same round, so that a slow
//! phase of the machine cancels out.

use anyhow::Result;
use serde::Serialize;

use super::chargers::Way;
use super::systems::billingd_name;
use super::work::Work;
use crate::{
    load::Measurement,
    report::{Report, megabytes, number},
    restart::Restart,
    stats::{Latencies, Median, Percentiles, median_of},
};

pub const NEW_HEAD: [&str; 8] = [
    "who",
    "callers",
    "charges/s",
    "x etcd",
    "x PostgreSQL",
    "p50 ms",
    "server us",
    "client us",
];
pub const MONTHLY_HEAD: [&str; 9] = [
    "who",
    "callers",
    "calls/s",
    "x etcd",
    "paid: p50 ms",
    "paid: worst ms",
    "new: p50 ms",
    "new: worst ms",
    "server us",
];
const NODES_HEAD: [&str; 5] = [
    "a node",
    "peak MB when filled",
    "peak MB at the end",
    "start after a kill, s",
    "its CPU s",
];
const RATIOS_HEAD: [&str; 5] = ["way", "release", "callers", "x per second", "x server us"];

/// The rounds of one figure.
pub struct Cell {
    pub way: Way,
    /// The version of an earlier release of billingd.
    pub release: Option<&'static str>,
    pub callers: u16,
    pub work: Work,
    pub rounds: Vec<Measurement>,
}

/// One line of a table. A ratio is missing if the other way was not measured.
#[derive(Debug, Serialize)]
struct Figure {
    who: Way,
    release: Option<&'static str>,
    callers: u16,
    per_second: Median,
    /// Calls a second, divided by those at etcd's leader.
    ratio: Option<Median>,
    /// The same, divided by those of [`Way::like_etcd`]. The table shows this one.
    ratio_like_etcd: Option<Median>,
    ratio_postgres: Option<Median>,
    /// Of the calls that charge.
    new_latency: Percentiles,
    /// Of the calls that meet a paid invoice. Only a monthly run has them.
    paid_latency: Option<Percentiles>,
    /// CPU time of a call on all servers together.
    server_us: Median,
    client_us: Median,
}

/// This build beside an earlier release, in one way and with one number of callers.
#[derive(Debug, Serialize)]
struct Ratio {
    way: Way,
    release: &'static str,
    callers: u16,
    /// Above 1, this build is faster.
    per_second: Median,
    /// Below 1, this build is cheaper.
    server_us: Median,
}

/// The most memory that a node of one cluster has had, and its start after a kill.
#[derive(Debug, Serialize)]
pub struct NodeFigures {
    pub release: Option<&'static str>,
    /// After the filling, when all ledgers are equal.
    pub filled_bytes: u64,
    pub end_bytes: u64,
    /// After the filling.
    pub restart: Restart,
}

/// Adds the table of `cells`, and their ratios to a release. `facts` names both in the JSON.
pub fn show(cells: &[Cell], head: &[&str], facts: [&str; 2], report: &mut Report) -> Result<()> {
    let [figures_fact, ratios_fact] = facts;
    let figures: Vec<_> = cells.iter().map(|cell| Figure::of(cell, cells)).collect();
    report.table(head, &figures.iter().map(Figure::row).collect::<Vec<_>>());
    report.fact(figures_fact, serde_json::to_value(&figures)?);
    let ratios: Vec<_> = cells
        .iter()
        .filter_map(|cell| Ratio::of(cell, cells))
        .collect();
    if !ratios.is_empty() {
        report.line("\nthis build, divided by the release in the same round");
        report.table(
            &RATIOS_HEAD,
            &ratios.iter().map(Ratio::row).collect::<Vec<_>>(),
        );
        report.fact(ratios_fact, serde_json::to_value(&ratios)?);
    }
    Ok(())
}

/// Adds the table of the nodes' memory and start. This build's must come first.
pub fn show_nodes(nodes: &[NodeFigures], report: &mut Report) -> Result<()> {
    let row = |node: &NodeFigures| {
        vec![
            billingd_name(node.release),
            megabytes(node.filled_bytes),
            megabytes(node.end_bytes),
            format!("{:.2}", node.restart.seconds),
            format!("{:.2}", node.restart.cpu_seconds),
        ]
    };
    let mut rows: Vec<_> = nodes.iter().map(row).collect();
    if let [own, released] = nodes {
        let ratio =
            |figure: fn(&NodeFigures) -> f64| format!("{:.2}", figure(own) / figure(released));
        rows.push(vec![
            "this build, divided by the release".to_owned(),
            ratio(|node| node.filled_bytes as f64),
            ratio(|node| node.end_bytes as f64),
            ratio(|node| node.restart.seconds),
            ratio(|node| node.restart.cpu_seconds),
        ]);
    }
    report.line("");
    report.table(&NODES_HEAD, &rows);
    report.fact("nodes", serde_json::to_value(nodes)?);
    Ok(())
}

impl Cell {
    /// Finds the cell with the same callers in `way`. For billingd, it is this build's.
    fn beside<'a>(&self, way: Way, all: &'a [Cell]) -> Option<&'a Cell> {
        let wanted = (way, None, self.callers);
        all.iter()
            .find(|cell| (cell.way, cell.release, cell.callers) == wanted)
    }

    fn divided_by(&self, other: &Cell, figure: fn(&Measurement) -> f64) -> Median {
        divided(&self.rounds, &other.rounds, figure)
    }
}

/// The median of the rounds' ratios.
pub fn divided(
    own: &[Measurement],
    other: &[Measurement],
    figure: fn(&Measurement) -> f64,
) -> Median {
    let both: Vec<_> = own.iter().zip(other).collect();
    median_of(&both, |(own, other)| figure(own) / figure(other))
}

pub fn client_us(round: &Measurement) -> f64 {
    round.us_each(round.client_cpu)
}

pub fn server_us(round: &Measurement) -> f64 {
    round.us_each(round.watched_cpu.iter().sum())
}

impl Figure {
    fn of(cell: &Cell, all: &[Cell]) -> Figure {
        let (new_latency, paid_latency) = match &cell.work {
            Work::New { .. } => {
                let rounds = cell.rounds.iter().map(|round| &round.latencies);
                (Latencies::merged(rounds).figures(), None)
            }
            Work::MonthlyRun { latencies, .. } => {
                let latencies = latencies.lock();
                (latencies.new.figures(), Some(latencies.paid.figures()))
            }
        };
        let times = |way| Some(cell.divided_by(cell.beside(way, all)?, Measurement::per_second));
        Figure {
            who: cell.way,
            release: cell.release,
            callers: cell.callers,
            per_second: median_of(&cell.rounds, Measurement::per_second),
            ratio: times(Way::Etcd),
            ratio_like_etcd: times(cell.way.like_etcd()),
            ratio_postgres: times(Way::Postgres),
            new_latency,
            paid_latency,
            server_us: median_of(&cell.rounds, server_us),
            client_us: median_of(&cell.rounds, client_us),
        }
    }

    fn row(&self) -> Vec<String> {
        let name = if self.who.is_billingd() {
            format!("{}, {}", billingd_name(self.release), self.who)
        } else {
            self.who.to_string()
        };
        let show = |ratio: Option<Median>| ratio.map_or("-".to_owned(), |ratio| ratio.as_ratio());
        let mut row = vec![
            name,
            self.callers.to_string(),
            self.per_second.to_string(),
            show(self.ratio_like_etcd),
        ];
        let new = self.new_latency;
        let server_us = self.server_us.middle;
        if let Some(paid) = self.paid_latency {
            row.extend(
                [
                    paid.p50_ms,
                    paid.most_ms,
                    new.p50_ms,
                    new.most_ms,
                    server_us,
                ]
                .map(number),
            );
        } else {
            row.push(show(self.ratio_postgres));
            row.extend([new.p50_ms, server_us, self.client_us.middle].map(number));
        }
        row
    }
}

impl Ratio {
    /// `None` unless `released` is a release's cell.
    fn of(released: &Cell, all: &[Cell]) -> Option<Ratio> {
        let release = released.release?;
        let own = released.beside(released.way, all)?;
        Some(Ratio {
            way: released.way,
            release,
            callers: released.callers,
            per_second: own.divided_by(released, Measurement::per_second),
            server_us: own.divided_by(released, server_us),
        })
    }

    fn row(&self) -> Vec<String> {
        vec![
            self.way.to_string(),
            self.release.to_owned(),
            self.callers.to_string(),
            self.per_second.as_ratio(),
            self.server_us.as_ratio(),
        ]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A cell whose one round made `done` charges in a second, with a second of CPU time.
    fn cell(way: Way, release: Option<&'static str>, callers: u16, done: u64) -> Cell {
        let round = Measurement {
            latencies: Latencies::default(),
            done,
            each: Vec::new(),
            length: Duration::from_secs(1),
            watched_cpu: vec![Duration::from_secs(1)],
            client_cpu: Duration::ZERO,
        };
        Cell {
            way,
            release,
            callers,
            work: Work::New { until: 0 },
            rounds: vec![round],
        }
    }

    #[test]
    fn a_way_is_compared_with_calls_to_the_same_kind_of_node() {
        let others = [
            cell(Way::Etcd, None, 1, 7),
            cell(Way::Etcd, None, 64, 200),
            cell(Way::EtcdAnyNode, None, 64, 100),
            cell(Way::Postgres, None, 64, 800),
        ];
        let ways = [
            (Way::Plain, 4.0),
            (Way::Http, 4.0),
            (Way::Leader, 2.0),
            (Way::Client, 2.0),
        ];
        for (way, like_etcd) in ways {
            let figure = Figure::of(&cell(way, None, 64, 400), &others);
            let ratios = [figure.ratio, figure.ratio_like_etcd, figure.ratio_postgres];
            let middles = ratios.map(|ratio| ratio.map(|ratio| ratio.middle));
            assert_eq!(middles, [2.0, like_etcd, 0.5].map(Some), "{way}");
        }
    }

    #[test]
    fn this_build_is_divided_by_the_release_in_the_same_way() {
        let cells = [
            cell(Way::Plain, None, 64, 7),
            cell(Way::Leader, Some("0.7"), 64, 300),
            cell(Way::Leader, None, 64, 400),
        ];
        let ratios = cells.iter().filter_map(|cell| Ratio::of(cell, &cells));
        let rows: Vec<_> = ratios.map(|ratio| ratio.row()).collect();
        let expected = [
            "plain calls to the leader",
            "0.7",
            "64",
            "1.33 (1.33 to 1.33)",
            "0.75 (0.75 to 0.75)",
        ];
        assert_eq!(rows, [expected]);
    }
}
