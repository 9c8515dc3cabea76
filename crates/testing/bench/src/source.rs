//! Measures a live worker that charges a large table of PostgreSQL at Stripe's rate limits, beside
//! one that charges submitted invoices. The times of scans and charges come from the worker's log.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{Postgres, Process, Release, binary, invoice, wait_until};
use serde::Serialize;

use crate::{
    cluster::BenchCluster,
    common::{CommonArgs, release},
    cpu,
    pace::SANDBOX_FLAGS,
    provider::{LOG_CHARGES, Shop, charged, stop_worker},
    report::{Report, number},
};

/// The default of `--source-poll`. The rescan and the count of charges begin after it.
const WARM_UP: Duration = Duration::from_secs(5);
const FIRST_SCAN_TIMEOUT: Duration = Duration::from_mins(30);
const SCANNED: &str = " scanned ";
const CHARGED: &str = " charged invoice=";
/// The sandbox creates customers whose ids have Stripe's form.
const TABLES: &str = "
    CREATE TABLE invoices AS SELECT id, 'cus_' || lpad(id::text, 14, '0') AS customer,
        19.99 AS total, 0.00 AS paid, current_date AS due_date FROM generate_series(1, {rows}) AS id;
    ALTER TABLE invoices ADD PRIMARY KEY (id);
    CREATE TABLE payments (invoice_id integer PRIMARY KEY, reference text,
        at timestamp DEFAULT (clock_timestamp() AT TIME ZONE 'UTC'));
    ANALYZE invoices";
/// In the seconds of [`charged`].
const BOOKED_AT: &str =
    "SELECT invoice_id, extract(day FROM at) * 86400 + extract(epoch FROM at::time) FROM payments";
/// `state` and `payments` are as `source init` drafts them.
const CONFIG: &str = r#"version = 2
amounts = "decimal"
owed = """SELECT id, customer, total - paid AS amount, 'EUR' AS currency, due_date + {days} AS due
    FROM invoices WHERE total > paid"""
state = """SELECT CASE WHEN total > paid THEN 'open' ELSE 'paid' END AS state
    FROM invoices WHERE id = :id"""
payments = """SELECT coalesce(reference, 'unnamed') AS reference FROM payments
    WHERE invoice_id = (SELECT id FROM invoices WHERE id = :id)"""
on_paid = ["UPDATE invoices SET paid = paid + :amount WHERE id = :id",
    "INSERT INTO payments VALUES (:id, :reference)"]
database.url_env = "DATABASE_URL"
"#;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Rows in the table, one run for each number. The file has as many invoices as the first
    #[arg(long, value_delimiter = ',', default_values_t = [20_000, 200_000], value_name = "N,...", value_parser = clap::value_parser!(u32).range(2_000..))]
    invoices: Vec<u32>,
    /// Count each run's charges for at least this time
    #[arg(long, default_value_t = 20, value_name = "SECONDS")]
    count_for: u64,
    /// Count on until a rescan has ended, up to this time
    #[arg(long, default_value_t = 60, value_name = "SECONDS")]
    count_for_max: u64,
    /// Also measure each table with the worker of this release, such as 0.4. The first run builds
    /// it from the history, which takes minutes
    #[arg(long, value_name = "VERSION", value_parser = release)]
    against: Option<&'static Release>,
}

/// The figures of one run by their titles, in the order of the report.
#[derive(Default, Serialize)]
struct Figures(Vec<(&'static str, f64)>);

impl Figures {
    fn add(&mut self, title: &'static str, value: f64) {
        self.0.push((title, value));
    }

    fn get(&self, title: &str) -> Option<f64> {
        self.0
            .iter()
            .find(|figure| figure.0 == title)
            .map(|figure| figure.1)
    }

    fn add_ratio(&mut self, title: &'static str, of: &str, base: Option<f64>) {
        self.0.extend(
            self.get(of)
                .zip(base)
                .map(|(own, base)| (title, own / base)),
        );
    }
}

const PACE: &str = "charges/s";
const FIRST_SCAN: &str = "start to the first scan's end, s";
const MEMORY: &str = "worker's peak MB";

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let own_worker = binary("billing-worker")?;
    let released = match args.against {
        Some(release) => Some((release.version, release.optimized("billing-worker")?)),
        None => None,
    };
    let mut runs = vec![from_file(common, args).await?];
    let mut head = vec![String::new(), "file".to_owned()];
    for &rows in &args.invoices {
        eprintln!("charging from a table of {rows} rows");
        let mut figures = from_table(common, args, rows, &own_worker).await?;
        figures.add_ratio("charges/s, times the file's", PACE, runs[0].get(PACE));
        let first = runs.get(1).unwrap_or(&figures).get(MEMORY);
        figures.add_ratio("peak MB, times the first table's", MEMORY, first);
        let title = format!("{} rows", number(rows.into()));
        head.push(title.clone());
        let Some((version, worker)) = &released else {
            runs.push(figures);
            continue;
        };
        eprintln!("the same with the worker of {version}");
        let earlier = from_table(common, args, rows, worker).await?;
        let base = earlier.get(FIRST_SCAN);
        figures.add_ratio("first scan, times the release's", FIRST_SCAN, base);
        runs.extend([figures, earlier]);
        head.push(format!("{title}, {version}"));
    }
    let line = |(title, _): &(&str, f64)| {
        let cells = runs
            .iter()
            .map(|run| run.get(title).map_or("-".to_owned(), number));
        [(*title).to_owned()]
            .into_iter()
            .chain(cells)
            .collect::<Vec<_>>()
    };
    let mut report = Report::default();
    report.line("one worker at Stripe's live limits; pace and pauses count from the start of the first rescan; one run each");
    report.table(
        &head.iter().map(String::as_str).collect::<Vec<_>>(),
        &runs[1].0.iter().map(line).collect::<Vec<_>>(),
    );
    for (name, figures) in head[1..].iter().zip(&runs) {
        report.fact(name, serde_json::to_value(figures)?);
    }
    Ok(report)
}

async fn from_file(common: &CommonArgs, args: &Args) -> Result<Figures> {
    let cluster = BenchCluster::start(common).await?;
    let shop = Shop::open(cluster.folder(), &SANDBOX_FLAGS).await?;
    let due =
        (0..args.invoices[0]).map(|id| invoice(id.to_string(), &format!("cus_{id:014}"), 1_999));
    cluster.nodes.submit(due).await?;
    let mut worker = shop.start_worker(0, shop.live_worker(&cluster, LOG_CHARGES)?)?;
    let mut figures = Figures::default();
    count_charges(&mut worker, args, 0, &mut figures).await?;
    cluster.stop().await?;
    Ok(figures)
}

async fn from_table(common: &CommonArgs, args: &Args, rows: u32, worker: &Path) -> Result<Figures> {
    let postgres = Postgres::start_with_defaults()
        .await?
        .context("PostgreSQL is not installed")?;
    postgres.psql(&TABLES.replace("{rows}", &rows.to_string()))?;
    let cluster = BenchCluster::start(common).await?;
    let mut shop = Shop::open(cluster.folder(), &SANDBOX_FLAGS).await?;
    worker.clone_into(&mut shop.worker_program);
    let first_scan = async |due_in_days: &str| {
        let file = cluster.folder().join("billing.toml");
        fs::write(&file, CONFIG.replace("{days}", due_in_days))?;
        let mut command = shop.live_worker(&cluster, LOG_CHARGES)?;
        command.args(["--yes", "--source"]).arg(file);
        command.env("DATABASE_URL", postgres.url("admin"));
        let mut worker = shop.start_worker(0, command)?;
        wait_until("the first scan ends", FIRST_SCAN_TIMEOUT, async || {
            worker.check_running()?;
            Ok(worker.printed().contains(SCANNED))
        })
        .await?;
        anyhow::Ok(worker)
    };
    let mut figures = Figures::default();
    let idle_log = stop_worker(&mut first_scan("30").await?).await?;
    figures.add(
        "rows read in a scan while none is due",
        field(&idle_log, " scanned rows=")?.parse()?,
    );

    let began = Instant::now();
    let mut worker = first_scan("0").await?;
    figures.add(FIRST_SCAN, began.elapsed().as_secs_f64());
    let log = count_charges(&mut worker, args, 2, &mut figures).await?;
    figures.add("slowest booking, s", slowest_booking_s(&log, &postgres)?);
    let rescan = lines(&log, SCANNED).filter_map(charged).nth(1);
    if rescan.is_none() {
        eprintln!(
            "the rescan has outlasted --count-for-max, so the figures cover only a part of it"
        );
    }
    figures
        .0
        .extend(rescan.map(|(_, took)| ("rescan, s", took.as_secs_f64())));
    cluster.stop().await?;
    Ok(figures)
}

/// Watches a worker whose invoices are submitted, until it has made `scans` scans. Returns its log.
async fn count_charges(
    worker: &mut Process,
    args: &Args,
    scans: usize,
    figures: &mut Figures,
) -> Result<String> {
    let ready = Instant::now();
    worker.wait_for_words(CHARGED).await?;
    let first_after = ready.elapsed();
    tokio::time::sleep(WARM_UP.saturating_sub(first_after)).await;
    let counting = Instant::now();
    tokio::time::sleep(Duration::from_secs(args.count_for)).await;
    while lines(&worker.printed(), SCANNED).count() < scans
        && counting.elapsed().as_secs() < args.count_for_max
    {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let length = counting.elapsed();
    let peak_bytes = cpu::resident_peak(worker.pid())?;
    let log = stop_worker(worker).await?;

    let mut ends: Vec<_> = lines(&log, CHARGED)
        .filter_map(charged)
        .map(|(end, _)| end)
        .collect();
    let from = *ends.first().context("no charge was logged")? + WARM_UP.saturating_sub(first_after);
    ends.retain(|end| (from..from + length).contains(end));
    let marks = [&[from], &ends[..], &[from + length]].concat();
    let pause = marks
        .windows(2)
        .map(|pair| pair[1].saturating_sub(pair[0]))
        .max();
    figures.add(
        "from there to the first payment, s",
        first_after.as_secs_f64(),
    );
    figures.add(PACE, ends.len() as f64 / length.as_secs_f64());
    figures.add(
        "longest pause of charges, s",
        pause.unwrap_or(length).as_secs_f64(),
    );
    figures.add(MEMORY, peak_bytes as f64 / 1e6);
    Ok(log)
}

/// The longest time from a charge's end to its `on_paid`. Fails if a charge is not booked.
fn slowest_booking_s(log: &str, postgres: &Postgres) -> Result<f64> {
    let listing = postgres.psql(BOOKED_AT)?;
    let mut booked: BTreeMap<_, _> = listing
        .lines()
        .filter_map(|row| row.split_once('|'))
        .collect();
    let mut slowest_s = 0.0_f64;
    for line in lines(log, CHARGED) {
        let id = field(line, " invoice=")?;
        let (end, _) = charged(line).context("no time")?;
        let at = booked
            .remove(id)
            .with_context(|| format!("{id} is not booked"))?;
        slowest_s = slowest_s.max(at.parse::<f64>()? - end.as_secs_f64());
    }
    ensure!(booked.is_empty(), "booked without a charge: {booked:?}");
    Ok(slowest_s)
}

fn lines<'a>(log: &'a str, message: &'a str) -> impl Iterator<Item = &'a str> {
    log.lines().filter(move |line| line.contains(message))
}

/// The word after `prefix`.
fn field<'a>(log: &'a str, prefix: &str) -> Result<&'a str> {
    let rest = log.split_once(prefix).map(|(_, rest)| rest);
    rest.and_then(|rest| rest.split_whitespace().next())
        .with_context(|| format!("the log lacks {prefix:?}"))
}
