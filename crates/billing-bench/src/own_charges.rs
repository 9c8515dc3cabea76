//! Measures own charges without a provider: Begin and Finish through the Rust client, beside the same
//! two steps as transactions on etcd. Each charge is of a new invoice.

use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::{ChargeOutcome, Client, OwnCharge, v1};
use serde::Serialize;

use crate::{
    cluster::{self, BenchCluster},
    common::CommonArgs,
    disk,
    load::{self, Caller, Measurement, Operation, Size},
    peers::etcd::{self, Etcd, Keys},
    report::{Report, number},
    stats::{Latencies, Median, Percentiles, median_of},
};

const CONNECTIONS: usize = 8;
const HEAD: [&str; 8] = [
    "callers",
    "billingd, charges/s",
    "etcd, charges/s",
    "x etcd",
    "p50 ms",
    "etcd's p50 ms",
    "server us",
    "etcd's server us",
];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// How many callers at once, one figure each
    #[arg(long, value_delimiter = ',', default_value = "1,16,64,256", value_name = "N,...", value_parser = clap::value_parser!(u16).range(1..=10_000))]
    callers: Vec<u16>,
}

/// One round with one number of callers.
struct Round {
    billingd: Measurement,
    etcd: Measurement,
}

/// One line of the table.
#[derive(Debug, Serialize)]
struct Figure {
    callers: u16,
    billingd: Side,
    etcd: Side,
    /// billingd's charges a second, divided by etcd's of the same round.
    ratio: Median,
}

#[derive(Debug, Serialize)]
struct Side {
    per_second: Median,
    latency: Percentiles,
    /// CPU time of a charge on all three servers together.
    server_us: Median,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let version = etcd::version()?;
    let mut cluster = BenchCluster::start(common).await?;
    let folder = cluster::folder(common)?;
    let mut etcd = Etcd::start(folder.path(), None).await?;
    let length = common.length();
    let mut syncs = Vec::new();
    let mut cells: Vec<(u16, Vec<Round>)> = args.callers.iter().map(|n| (*n, Vec::new())).collect();
    for round in common.each_round() {
        syncs.push(disk::measure(folder.path(), length)?);
        for (cell, (callers, rounds)) in cells.iter_mut().enumerate() {
            let size = Size::of((*callers).into(), CONNECTIONS);
            let prefix = format!("inv-{round}-{cell}");
            let endpoints = cluster.nodes.endpoints();
            let ids = prefix.clone();
            let open = async move || billingd_callers(&endpoints, &ids, size);
            rounds.push(Round {
                billingd: cluster.measure(open, length).await?,
                etcd: measure_etcd(&mut etcd, prefix, size, length).await?,
            });
        }
        eprintln!("round {round} of {} done", common.rounds);
    }
    cluster.stop().await?;

    let mut report = Report::default();
    disk::show(&syncs, &mut report);
    report.line(format!(
        "charges of new invoices, without a provider: medians (least to most) of {} rounds of {} s",
        common.rounds, common.seconds
    ));
    report.line(&version);
    let figures: Vec<_> = cells
        .iter()
        .map(|(callers, rounds)| Figure::of(*callers, rounds))
        .collect();
    report.table(&HEAD, &figures.iter().map(Figure::row).collect::<Vec<_>>());
    report.fact("figures", serde_json::to_value(&figures)?);
    Ok(report)
}

/// Opens callers of [`Client::charge_once`] with its default settings.
fn billingd_callers(
    endpoints: &[String],
    prefix: &str,
    size: Size,
) -> Result<Vec<impl Caller + use<>>> {
    let mut clients = Vec::new();
    for _ in 0..size.connections {
        clients.push(Client::builder().endpoints(endpoints.to_vec()).build()?);
    }
    let mut callers = Vec::new();
    for (number, client) in (0..size.callers).zip(clients.iter().cloned().cycle()) {
        let holder = format!("{prefix}-{number}");
        let mut charges = 0_u64;
        callers.push(async move || {
            charges += 1;
            let id = format!("{holder}-{charges}");
            let invoice = OwnCharge::new(&id, 4_900, "EUR", &format!("cus-{id}"));
            let outcome = ChargeOutcome::charged(&format!("pay-{id}"));
            let result = client
                .charge_once(&invoice, &holder, |_| async { Ok(outcome) })
                .await?;
            ensure!(
                result.outcome.is_some() && result.state.reason() == v1::ChargeReason::Paid,
                "{id}: {}",
                result.state.message
            );
            anyhow::Ok(Operation::Done(1))
        });
    }
    Ok(callers)
}

async fn measure_etcd(
    etcd: &mut Etcd,
    prefix: String,
    size: Size,
    length: Duration,
) -> Result<Measurement> {
    let leader = etcd.leader().await?;
    let endpoint = etcd.endpoint(leader);
    let open = move || etcd_callers(endpoint, prefix, size);
    let measured = load::measure(open, length, &etcd.pids()).await?;
    ensure!(
        etcd.leader().await? == leader,
        "etcd's leader changed during a measurement: the machine is too busy"
    );
    Ok(measured)
}

/// Opens callers that record "begun" if the invoice has no key, and then "paid" if the key is still
/// theirs. They call the leader, and take no lease, so etcd does the least that is safe.
async fn etcd_callers(leader: String, prefix: String, size: Size) -> Result<Vec<impl Caller>> {
    let mut channels = Vec::new();
    for _ in 0..size.connections {
        channels.push(etcd::connect(&leader).await?);
    }
    let mut callers = Vec::new();
    for (number, channel) in (0..size.callers).zip(channels.iter().cycle()) {
        let holder = format!("{prefix}-{number}");
        let mut keys = Keys::new(channel.clone());
        let mut charges = 0_u64;
        callers.push(async move || {
            charges += 1;
            let id = format!("{holder}-{charges}");
            let begun = format!("begun 4900 EUR cus-{id} {holder}");
            let paid = format!("paid 4900 EUR cus-{id} pay-{id}");
            ensure!(
                etcd::swap(&mut keys, &id, None, &begun).await?
                    && etcd::swap(&mut keys, &id, Some(&begun), &paid).await?,
                "another caller has changed {id}"
            );
            anyhow::Ok(Operation::Done(1))
        });
    }
    Ok(callers)
}

impl Figure {
    fn of(callers: u16, rounds: &[Round]) -> Figure {
        Figure {
            callers,
            billingd: Side::of(rounds, |round| &round.billingd),
            etcd: Side::of(rounds, |round| &round.etcd),
            ratio: median_of(rounds, |round| {
                round.billingd.per_second() / round.etcd.per_second()
            }),
        }
    }

    fn row(&self) -> Vec<String> {
        let Median {
            middle,
            least,
            most,
        } = self.ratio;
        vec![
            self.callers.to_string(),
            self.billingd.per_second.to_string(),
            self.etcd.per_second.to_string(),
            format!("{middle:.2} ({least:.2} to {most:.2})"),
            format!("{:.2}", self.billingd.latency.p50_ms),
            format!("{:.2}", self.etcd.latency.p50_ms),
            number(self.billingd.server_us.middle),
            number(self.etcd.server_us.middle),
        ]
    }
}

impl Side {
    fn of(rounds: &[Round], side: fn(&Round) -> &Measurement) -> Side {
        let latencies = rounds.iter().map(|round| &side(round).latencies);
        Side {
            per_second: median_of(rounds, |round| side(round).per_second()),
            latency: Latencies::merged(latencies).figures(),
            server_us: median_of(rounds, |round| {
                let measured = side(round);
                measured.us_each(measured.watched_cpu.iter().sum())
            }),
        }
    }
}
