//! Measures what billingd adds to a charge: `billing-worker` charges invoices through gate and
//! ledger, and in turns with it the same requests go straight to the same sandbox. Both use TLS and
//! kept-alive connections.

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{Output, Process, Provider, Signal, binary, invoice};
use serde::Serialize;

use crate::{
    cluster::BenchCluster,
    common::CommonArgs,
    direct::{Direct, KEY},
    disk,
    load::{self, WARM_UP},
    report::{Report, number},
    stats::{Latencies, Median, Percentiles, median_of},
};

/// Charges a second for which customers and invoices are created before the first round. Later
/// rounds go by the round before.
const FIRST_PER_SECOND: f64 = 4_000.0;
const SPARE: f64 = 1.5;
/// The filter with which a worker logs each charge, for [`charged`].
pub const LOG_CHARGES: &str = "warn,billing_worker=debug";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Charges in flight, one row each
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64], value_name = "N,...", value_parser = clap::value_parser!(u16).range(1..=64))]
    in_flight: Vec<u16>,
}

/// Charges of one round.
struct Charges {
    per_second: f64,
    latencies: Latencies,
}

impl Charges {
    /// `charges` has the end of each charge, counted from any common moment, and its duration.
    fn new(charges: &[(Duration, Duration)]) -> Result<Charges> {
        let ends = || charges.iter().map(|(end, _)| *end);
        let (first, last) = ends()
            .min()
            .zip(ends().max())
            .context("nothing was charged")?;
        let between = (last - first).as_secs_f64();
        ensure!(between > 0.0, "too few charges to tell how many a second");
        Ok(Charges {
            per_second: (charges.len() - 1) as f64 / between,
            latencies: charges.iter().map(|(_, took)| *took).collect(),
        })
    }
}

#[derive(Debug, Serialize)]
struct ChargeFigures {
    per_second: Median,
    latency: Percentiles,
}

impl ChargeFigures {
    fn of(rounds: &[Charges]) -> ChargeFigures {
        ChargeFigures {
            per_second: median_of(rounds, |round| round.per_second),
            latency: Latencies::merged(rounds.iter().map(|round| &round.latencies)).figures(),
        }
    }
}

#[derive(Debug, Serialize)]
struct Figure {
    in_flight: u16,
    direct: ChargeFigures,
    through: ChargeFigures,
    /// Charges a second through billingd, as a share of the direct ones.
    ratio: f64,
    added_p50_ms: f64,
    added_p99_ms: f64,
}

/// Measurements with one number of charges in flight.
struct Level {
    in_flight: u16,
    direct: Vec<Charges>,
    through: Vec<Charges>,
}

/// The sandbox behind TLS, and the files that the worker needs to charge there.
pub struct Shop {
    provider: Provider,
    pub direct: Direct,
    /// The worker's program. At first it is that of this build.
    pub worker_program: PathBuf,
    folder: PathBuf,
    payers: File,
    /// Invoices that were submitted and not charged yet.
    due: usize,
}

impl Shop {
    /// Starts the sandbox with a self-signed certificate and these further flags, and creates an
    /// empty `payers.csv`.
    pub async fn open(folder: &Path, flags: &[&str]) -> Result<Shop> {
        let key = rcgen::KeyPair::generate()?;
        let params = rcgen::CertificateParams::new(["localhost".to_owned()])?;
        let certificate = params.self_signed(&key)?;
        let cert_file = folder.join("cert.pem");
        let key_file = folder.join("key.pem");
        fs::write(&cert_file, certificate.pem())?;
        fs::write(&key_file, key.serialize_pem())?;
        let cert_file = cert_file.to_string_lossy();
        let key_file = key_file.to_string_lossy();
        let tls = ["--tls-cert", &cert_file, "--tls-key", &key_file];
        let flags = [&tls[..], &["--log", "warn"], flags].concat();
        let provider = Provider::start(folder, &flags).await?;
        let mut payers = File::create(folder.join("payers.csv"))?;
        writeln!(payers, "customer_id,provider_customer,payment_method")?;
        Ok(Shop {
            direct: Direct::to(provider.address(), certificate.der().clone())?,
            provider,
            worker_program: binary("billing-worker")?,
            folder: folder.to_owned(),
            payers,
            due: 0,
        })
    }

    /// Submits invoices until `wanted` are due, each for a customer of its own.
    async fn submit(&mut self, cluster: &BenchCluster, wanted: usize) -> Result<()> {
        let customers = self
            .direct
            .customers(wanted.saturating_sub(self.due))
            .await?;
        for customer in &customers {
            writeln!(self.payers, "{customer},{customer},pm_card_visa")?;
        }
        self.due += customers.len();
        let invoices = customers
            .iter()
            .map(|customer| invoice(format!("for-{customer}"), customer, 1_999));
        cluster.nodes.submit(invoices).await
    }

    /// The command for a worker that charges at this sandbox, with the log filter `log`.
    fn worker(&self, cluster: &BenchCluster, log: &str) -> Result<Command> {
        let (_, port) = self
            .provider
            .address()
            .rsplit_once(':')
            .context("no port")?;
        let mut command = Command::new(&self.worker_program);
        command
            .args(["--endpoints", &cluster.nodes.endpoints().join(",")])
            .args(["--provider-url", &format!("https://localhost:{port}")])
            .args(["--log", log, "--provider-ca"])
            .arg(self.folder.join("cert.pem"))
            .env("BILLING_PROVIDER_KEY", KEY);
        Ok(command)
    }

    /// The command for a worker with default settings and a live key. The worker asks the sandbox
    /// for each customer's payment method.
    pub fn live_worker(&self, cluster: &BenchCluster, log: &str) -> Result<Command> {
        let mut command = self.worker(cluster, log)?;
        command.args(["--live", "--payers", "stripe"]);
        command.env("BILLING_PROVIDER_KEY", "sk_live_bench");
        Ok(command)
    }

    /// Starts a worker. Workers that run at the same time need different numbers.
    pub fn start_worker(&self, number: u8, command: Command) -> Result<Process> {
        let output = Output::File(self.folder.join(format!("worker-{number}.log")));
        Process::start("worker", command, &output)
    }

    /// Runs a worker without a rate limit for `length`, and reads its charges from its log.
    async fn work(
        &mut self,
        cluster: &BenchCluster,
        in_flight: u16,
        length: Duration,
    ) -> Result<Charges> {
        let mut command = self.worker(cluster, LOG_CHARGES)?;
        command.args(["--concurrency", &in_flight.to_string(), "--rate", "1000000"]);
        command.arg("--payers").arg(self.folder.join("payers.csv"));
        let mut worker = self.start_worker(0, command)?;
        tokio::time::sleep(length).await;
        let text = stop_worker(&mut worker).await?;
        let charges: Vec<_> = text.lines().filter_map(charged).collect();
        self.due = self.due.saturating_sub(charges.len());
        let begun = charges
            .iter()
            .map(|(end, took)| end.saturating_sub(*took))
            .min();
        let counts_from = begun.context("nothing was charged")? + WARM_UP;
        let mut counted = charges;
        counted.retain(|(end, took)| end.saturating_sub(*took) >= counts_from);
        Charges::new(&counted)
    }
}

/// Stops the worker, and returns its log.
pub async fn stop_worker(worker: &mut Process) -> Result<String> {
    worker.signal(Signal::TERM)?;
    worker.expect_exit(0, &[]).await?;
    Ok(worker.printed())
}

/// Reads the end and the duration of a charge from a line of the worker's log. `None` for any other
/// line.
pub fn charged(line: &str) -> Option<(Duration, Duration)> {
    let (_, took) = line.split_once(" took_us=")?;
    let took = took.split_whitespace().next()?.parse().ok()?;
    // 2026-12-18T18:23:25.123456Z. The day counts, too: a round may end after midnight.
    let (date, clock) = line.split_once('T')?;
    let (_, day) = date.rsplit_once('-')?;
    let (clock, _) = clock.split_once('Z')?;
    let seconds = std::iter::once(day)
        .chain(clock.split(':'))
        .zip([86_400.0, 3_600.0, 60.0, 1.0])
        .try_fold(0.0, |sum, (part, each)| {
            Some(sum + part.parse::<f64>().ok()? * each)
        })?;
    Some((
        Duration::from_secs_f64(seconds),
        Duration::from_micros(took),
    ))
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let mut cluster = BenchCluster::start(common).await?;
    let mut shop = Shop::open(cluster.folder(), &[]).await?;
    let length = common.length() + WARM_UP;
    let wanted = |before: &[Charges]| {
        let rate = before
            .last()
            .map_or(FIRST_PER_SECOND, |round| round.per_second * SPARE);
        (rate * length.as_secs_f64()) as usize + 100
    };
    let mut levels: Vec<Level> = args
        .in_flight
        .iter()
        .map(|in_flight| Level {
            in_flight: *in_flight,
            direct: Vec::new(),
            through: Vec::new(),
        })
        .collect();
    let mut syncs = Vec::new();
    for round in common.each_round() {
        syncs.push(disk::measure(cluster.folder(), common.length())?);
        for level in &mut levels {
            let customers = shop.direct.customers(wanted(&level.direct)).await?;
            let direct = shop.direct.clone();
            let in_flight = usize::from(level.in_flight);
            let open = move || direct.callers(customers, in_flight);
            let measured = load::measure(open, common.length(), &[]).await?;
            level.direct.push(Charges {
                per_second: measured.per_second(),
                latencies: measured.latencies,
            });
            shop.submit(&cluster, wanted(&level.through)).await?;
            let charges = shop.work(&cluster, level.in_flight, length).await?;
            level.through.push(charges);
        }
        eprintln!("round {round} of {} done", common.rounds);
    }
    cluster.nodes.all_running()?;
    cluster.stop().await?;
    report(common, &levels, &syncs)
}

fn report(common: &CommonArgs, levels: &[Level], syncs: &[disk::Syncs]) -> Result<Report> {
    let mut report = Report::default();
    disk::show(syncs, &mut report);
    report.line(format!(
        "charges over TLS: through billing-worker, gate and ledger, and the same requests sent directly; in turns, medians (least to most) of {} rounds of {} s",
        common.rounds, common.seconds
    ));
    let mut rows = Vec::new();
    let mut figures = Vec::new();
    for level in levels {
        let direct = ChargeFigures::of(&level.direct);
        let through = ChargeFigures::of(&level.through);
        let figure = Figure {
            in_flight: level.in_flight,
            ratio: through.per_second.middle / direct.per_second.middle,
            added_p50_ms: through.latency.p50_ms - direct.latency.p50_ms,
            added_p99_ms: through.latency.p99_ms - direct.latency.p99_ms,
            direct,
            through,
        };
        let both = |side: &ChargeFigures| {
            format!("{:.2}, {:.2}", side.latency.p50_ms, side.latency.p99_ms)
        };
        rows.push(vec![
            figure.in_flight.to_string(),
            figure.direct.per_second.to_string(),
            figure.through.per_second.to_string(),
            number(figure.ratio),
            both(&figure.direct),
            both(&figure.through),
            format!("{:.2}", figure.added_p50_ms),
            format!("{:.2}", figure.added_p99_ms),
        ]);
        figures.push(figure);
    }
    let head = [
        "in flight",
        "directly/s",
        "through billingd/s",
        "ratio",
        "directly p50, p99 ms",
        "through p50, p99 ms",
        "added p50 ms",
        "added p99 ms",
    ];
    report.table(&head, &rows);
    report.fact("figures", serde_json::to_value(&figures)?);
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_charge_is_read_from_the_worker_s_log() {
        let line = "2026-12-01T01:00:02.500000Z DEBUG billing_worker::run: charged invoice=a reference=pi_1 status=PAID took_us=1500";
        let (end, took) = charged(line).expect("a charge");
        assert_eq!(end, Duration::from_millis(90_002_500));
        assert_eq!(took, Duration::from_micros(1_500));
        assert_eq!(charged("2026-12-18T01:00:02Z INFO session opened"), None);
    }
}
