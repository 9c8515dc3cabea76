//! Measures invoices from PostgreSQL through the sandbox and back into the table, beside the same
//! requests sent straight to the sandbox. The worker's time runs from its start to its exit.

use std::{
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{Output, Postgres, Process, Signal};

use crate::{
    cluster::BenchCluster,
    common::Common,
    cpu,
    provider::Shop,
    report::{Report, number},
};

const READ_MEMORY_EVERY: Duration = Duration::from_millis(20);

const COUNT_EVERY: Duration = Duration::from_secs(5);
/// Sending more straight to the sandbox would only make the run longer.
const DIRECT_INVOICES_MAX: u32 = 100_000;
const CONFIG: &str = r#"version = 2
amounts = "decimal"
owed = """SELECT id, customer_id AS customer, total - paid AS amount, currency, due_date AS due,
    stripe_customer_id AS provider_customer, payment_method FROM invoices WHERE total > paid"""
on_paid = "UPDATE invoices SET paid = paid + :amount WHERE id = :id"
database.url_env = "DATABASE_URL"
"#;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Rows in the table, each for a customer of its own. One run for each number
    #[arg(long, value_delimiter = ',', default_values_t = [100_000], value_name = "N,...", value_parser = clap::value_parser!(u32).range(1..))]
    invoices: Vec<u32>,
    /// Stop the worker when it has submitted all rows and booked this many [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    charges: Option<u32>,
    /// Charges in flight
    #[arg(long, default_value_t = 64, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=64))]
    in_flight: u16,
}

pub async fn run(common: &Common, args: &Args) -> Result<Report> {
    let (mut report, mut rows, mut first_peak) = (Report::default(), Vec::new(), None);
    for &invoices in &args.invoices {
        eprintln!("charging {invoices} invoices");
        let mut cluster = BenchCluster::start(common).await?;
        let wanted = invoices.min(args.charges.unwrap_or(invoices));
        let sent = wanted.min(DIRECT_INVOICES_MAX);
        let direct = f64::from(sent) / directly(&cluster, sent, args).await?.as_secs_f64();
        let (paid, took, peak_bytes) = through_worker(&cluster, invoices, wanted, args).await?;
        cluster.nodes.all_running()?;
        cluster.stop().await?;
        let (through, peak) = (f64::from(paid) / took.as_secs_f64(), peak_bytes as f64);
        if first_peak.is_none() {
            report.fact("invoices", invoices);
            report.fact("direct_per_second", direct);
            report.fact("through_per_second", through);
            report.fact("ratio", through / direct);
            report.fact("worker_peak_bytes", peak_bytes);
        }
        let growth = peak / *first_peak.get_or_insert(peak);
        let row = [
            invoices.into(),
            paid.into(),
            direct,
            through,
            through / direct,
            peak / 1e6,
            growth,
        ];
        rows.push(row.map(number).to_vec());
    }
    report.line(format!(
        "invoices from PostgreSQL through the sandbox and back, and the same requests sent directly; one run, {} in flight, no rate limit",
        args.in_flight
    ));
    let head = [
        "rows",
        "charged",
        "directly/s",
        "from the table/s",
        "ratio",
        "worker's peak MB",
        "times the first",
    ];
    report.table(&head, &rows);
    Ok(report)
}

/// Each side gets a new sandbox, so that neither meets the other's payments.
async fn open_shop(cluster: &BenchCluster, side: &str, count: u32) -> Result<(Shop, Vec<String>)> {
    let folder = cluster.folder().join(side);
    fs::create_dir(&folder)?;
    let shop = Shop::open(&folder).await?;
    let customers = shop.direct.customers(count as usize).await?;
    Ok((shop, customers))
}

async fn directly(cluster: &BenchCluster, invoices: u32, args: &Args) -> Result<Duration> {
    let (shop, customers) = open_shop(cluster, "direct", invoices).await?;
    let began = Instant::now();
    shop.direct
        .charge_all(&customers, args.in_flight.into())
        .await?;
    Ok(began.elapsed())
}

/// Returns the paid rows, the worker's time and its peak memory in bytes.
async fn through_worker(
    cluster: &BenchCluster,
    invoices: u32,
    wanted: u32,
    args: &Args,
) -> Result<(u32, Duration, u64)> {
    let postgres = Postgres::start_with_defaults()
        .await?
        .context("PostgreSQL is not installed")?;
    let (shop, customers) = open_shop(cluster, "through", wanted).await?;
    fill(&postgres, &customers, invoices)?;
    let file = cluster.folder().join("billing.toml");
    fs::write(&file, CONFIG)?;

    let mut command = shop.worker(cluster, args.in_flight)?;
    command
        .args(["--yes", "--until-empty", "--source"])
        .arg(&file)
        .env("DATABASE_URL", postgres.url("admin"));
    let began = Instant::now();
    let mut worker = Process::start(
        "worker",
        command,
        &Output::File(cluster.folder().join("worker.log")),
    )?;
    let paid = || -> Result<u32> {
        Ok(postgres
            .psql("SELECT count(*) FROM invoices WHERE paid = total")?
            .trim()
            .parse()?)
    };
    let (mut peak_bytes, mut next_count) = (0, (wanted < invoices).then_some(began));
    while worker.exited()?.is_none() {
        if next_count.is_some_and(|due| due <= Instant::now()) {
            next_count = (paid()? < wanted).then(|| Instant::now() + COUNT_EVERY);
            if next_count.is_none() {
                worker.signal(Signal::TERM)?;
            }
        }
        // Fails if the worker has just ended.
        peak_bytes = cpu::resident_peak(worker.pid()).unwrap_or(peak_bytes);
        tokio::time::sleep(READ_MEMORY_EVERY).await;
    }
    let took = began.elapsed();
    worker.expect_exit(0, &[]).await?;
    let paid = paid()?;
    ensure!(paid >= wanted, "paid rows: {paid}");
    Ok((paid, took, peak_bytes))
}

/// The rows beyond `customers` pay with the test card, and are charged last.
fn fill(postgres: &Postgres, customers: &[String], invoices: u32) -> Result<()> {
    postgres.psql(
        "CREATE TABLE invoices (id bigserial PRIMARY KEY, customer_id bigserial,
            total numeric(12,2) DEFAULT 19.99, paid numeric(12,2) DEFAULT 0,
            currency text DEFAULT 'EUR', due_date date DEFAULT current_date,
            stripe_customer_id text, payment_method text DEFAULT 'pm_card_visa')",
    )?;
    // The statement is one argument of psql, which Linux limits to 128 KiB.
    for customers in customers.chunks(2_000) {
        let values = customers.join("'), ('");
        postgres.psql(&format!(
            "INSERT INTO invoices (stripe_customer_id) VALUES ('{values}')"
        ))?;
    }
    postgres.psql(&format!(
        "INSERT INTO invoices (paid) SELECT 0 FROM generate_series({}, {invoices})",
        customers.len() + 1
    ))?;
    postgres.psql("ANALYZE invoices").map(drop)
}
