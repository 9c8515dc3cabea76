//! Measures the worker's HTTP API: how long a caller waits for a charge, beside one request that
//! creates and confirms, and how fast three workers answer a burst of calls. The workers have default
//! settings and a live key, and the sandbox has Stripe's rate limits.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{
    Process, TIMEOUT, binary, free_ports, invoice, run as run_command, wait_until,
};
use bytes::Bytes;
use futures::future::try_join_all;
use http_body_util::Full;
use hyper::{Request, header};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::{
    cluster::BenchCluster,
    common::CommonArgs,
    direct::Connection,
    pace,
    provider::Shop,
    report::{Report, number},
    stats::{Latencies, Percentiles},
};

const SANDBOX_FLAGS: [&str; 3] = ["--live", "--stripe-limits", "--delay-ms=250"];
/// From one call to the next, whether or not it has ended.
const INTERVAL: Duration = Duration::from_secs(1);
/// Calls before each row that do not count. They open the worker's connections.
const WARM_UP_CALLS: u32 = 2;
const BURST_WORKERS: u8 = 3;
/// One more failure of the same call ends the measurement.
const REPEATS_MAX: u32 = 10;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Calls to the idle worker, one a second
    #[arg(long, default_value_t = 30, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=3_600))]
    idle_calls: u32,
    /// Calls while the worker charges the queue, one a second
    #[arg(long, default_value_t = 300, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=3_600))]
    busy_calls: u32,
    /// Due invoices in the queue. The worker charges up to 25 a second, and must not finish them
    #[arg(long, default_value_t = 100_000, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    queued: u32,
}

#[derive(Debug, clap::Args)]
pub struct BurstArgs {
    /// Calls that arrive at once, in equal parts at three workers
    #[arg(long, default_value_t = 750, value_name = "N", value_parser = clap::value_parser!(u32).range(3..=768))]
    calls: u32,
}

/// A way to charge one invoice.
#[derive(Clone, Copy, Debug)]
enum Way {
    Api,
    OneRequest,
}

#[derive(Debug, Serialize)]
struct Figure {
    api: Percentiles,
    one_request: Percentiles,
}

/// The application, with the worker's API and the sandbox.
struct Caller<'a> {
    shop: &'a Shop,
    api: String,
    token: String,
}

/// Measures how long a charge takes, at an idle worker and at one with a long queue.
pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let mut cluster = BenchCluster::start(common).await?;
    let shop = Shop::open(cluster.folder(), &SANDBOX_FLAGS).await?;
    let (caller, mut worker) = Caller::start(&cluster, &shop, 0).await?;
    eprintln!("{} calls to the idle worker", args.idle_calls);
    let idle = caller.measure("idle", args.idle_calls).await?;

    eprintln!("{} calls beside {} invoices", args.busy_calls, args.queued);
    let due =
        (0..args.queued).map(|n| invoice(format!("queued-{n}"), &customer("queued", n), 1_999));
    cluster.nodes.submit(due).await?;
    let before = caller.charged_of_queue().await?;
    let began = Instant::now();
    let busy = caller.measure("busy", args.busy_calls).await?;
    let after = caller.charged_of_queue().await?;
    let took = began.elapsed();
    ensure!(
        before < after && after < args.queued as usize,
        "the worker was not busy all the time: it has charged {after} of --queued {}",
        args.queued
    );
    worker.check_running()?;
    cluster.nodes.all_running()?;
    worker.kill()?;
    cluster.stop().await?;
    let queue_per_second = (after - before) as f64 / took.as_secs_f64();
    report(args, &idle, &busy, queue_per_second)
}

/// Measures how fast three workers answer calls that all arrive at once.
pub async fn run_burst(common: &CommonArgs, args: &BurstArgs) -> Result<Report> {
    let cluster = BenchCluster::start(common).await?;
    let shop = Shop::open(cluster.folder(), &pace::SANDBOX_FLAGS).await?;
    let workers = (0..BURST_WORKERS).map(|nth| Caller::start(&cluster, &shop, nth));
    let workers = try_join_all(workers).await?;
    let began = Instant::now();
    let first_failure = std::sync::Once::new();
    let calls = (0..args.calls)
        .zip(workers.iter().cycle())
        .map(async |(call, (caller, _))| {
            let mut repeats = 0;
            while let Err(error) = caller.charge(Way::Api, "burst", call).await {
                repeats += 1;
                first_failure.call_once(|| eprintln!("after {:.1?}: {error:#}", began.elapsed()));
                ensure!(repeats <= REPEATS_MAX, "call {call}: {error:#}");
                tokio::time::sleep(INTERVAL).await;
            }
            anyhow::Ok((began.elapsed(), repeats))
        });
    let (ends, repeats): (Vec<_>, Vec<u32>) = try_join_all(calls).await?.into_iter().unzip();
    let took = began.elapsed();
    let repeats = repeats.iter().sum::<u32>();
    let figure = pace::Figure::new(&shop, BURST_WORKERS, args.calls, &ends).await?;
    drop(workers);
    cluster.stop().await?;
    let mut report = pace::report(args.calls, &[figure])?;
    report.line(format!(
        "all calls came at once, and were answered in {took:.1?}; {repeats} failed and were repeated"
    ));
    report.fact("seconds", took.as_secs_f64());
    report.fact("calls_repeated", repeats);
    Ok(report)
}

/// The sandbox creates customers whose ids have Stripe's form.
fn customer(group: &str, number: u32) -> String {
    format!("cus_{group}{number:014}")
}

impl<'a> Caller<'a> {
    /// Returns the worker too, once it is ready.
    async fn start(cluster: &BenchCluster, shop: &'a Shop, nth: u8) -> Result<(Self, Process)> {
        let hashes = cluster.folder().join(format!("tokens-{nth}"));
        let mut create = Command::new(binary("billingctl")?);
        create.args(["token", "create", "--name", "bench"]);
        create.args(["--roles", "application", "--hashes"]);
        let token = run_command(create.arg(&hashes))?.expect(0, &[])?;
        let api = format!("127.0.0.1:{}", free_ports(1)?[0]);
        let mut command = shop.live_worker(cluster, "warn")?;
        command
            .args(["--api-listen", &api, "--api-token-hashes"])
            .arg(&hashes);
        let mut worker = shop.start_worker(nth, command)?;
        let token = token.trim().to_owned();
        let url = format!("http://{api}/readyz");
        wait_until("the worker is ready", TIMEOUT, async || {
            worker.check_running()?;
            let ready = billing_testkit::http::get(&url).await;
            Ok(ready.is_ok_and(|response| response.status == 200))
        })
        .await?;
        Ok((Caller { shop, api, token }, worker))
    }

    async fn connect(&self) -> Result<Connection> {
        let stream = TcpStream::connect(&self.api).await?;
        stream.set_nodelay(true)?;
        Connection::over(stream).await
    }

    /// Charges in both ways at the same time, so that they meet the same load of the machine.
    async fn measure(&self, group: &str, calls: u32) -> Result<Figure> {
        let measure = async |way| {
            let timed = try_join_all((0..WARM_UP_CALLS + calls).map(|call| async move {
                tokio::time::sleep(INTERVAL * call).await;
                self.charge(way, group, call).await
            }));
            let counted = timed.await?.into_iter().skip(WARM_UP_CALLS as usize);
            anyhow::Ok(counted.collect::<Latencies>().figures())
        };
        let (api, one_request) = tokio::try_join!(measure(Way::Api), measure(Way::OneRequest))?;
        Ok(Figure { api, one_request })
    }

    /// Charges a new customer, and returns how long that took on an open connection.
    async fn charge(&self, way: Way, group: &str, call: u32) -> Result<Duration> {
        let customer = customer(&format!("{group}{way:?}"), call);
        let mut connection = match way {
            Way::Api => self.connect().await?,
            Way::OneRequest => self.shop.direct.connect().await?,
        };
        let began = Instant::now();
        match way {
            Way::Api => self.call_api(&mut connection, &customer).await?,
            Way::OneRequest => connection.charge_at_once(&customer).await?,
        }
        Ok(began.elapsed())
    }

    async fn call_api(&self, connection: &mut Connection, customer: &str) -> Result<()> {
        let order = json!({
            "amount_minor": 1_999, "currency": "EUR", "customer": customer, "payment_method": "pm_card_visa",
        });
        let request = Request::post(format!("/v1/invoices/for-{customer}/charge"))
            .header(header::HOST, &self.api)
            .header(header::AUTHORIZATION, format!("Bearer {}", self.token))
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(order.to_string())))?;
        let answer: Value = serde_json::from_slice(&connection.exchange(request).await?)?;
        ensure!(answer["status"] == "paid", "{answer}");
        Ok(())
    }

    /// Fails if any invoice was charged twice.
    async fn charged_of_queue(&self) -> Result<usize> {
        let books = self.shop.direct.get("/_config/books").await?;
        ensure!(books["totals"]["charged_twice"] == 0, "{}", books["totals"]);
        Ok(books["invoices"]
            .as_object()
            .context("no books")?
            .keys()
            .filter(|id| id.starts_with("queued-"))
            .count())
    }
}

fn report(args: &Args, idle: &Figure, busy: &Figure, queue_per_second: f64) -> Result<Report> {
    let mut report = Report::default();
    report.line("one charge a second through the HTTP API, and directly; each request to the provider takes 250 ms");
    let row = |name: String, figure: &Figure, pick: fn(&Percentiles) -> f64| {
        let [api, one] = [&figure.api, &figure.one_request].map(pick);
        vec![
            name,
            figure.api.count.to_string(),
            number(api),
            number(one),
            format!("{:.2}", api / one),
        ]
    };
    let queued = number(args.queued.into());
    let rows = [
        row("idle, median".to_owned(), idle, |latency| latency.p50_ms),
        row(format!("{queued} queued, median"), busy, |latency| {
            latency.p50_ms
        }),
        row(format!("{queued} queued, p99"), busy, |latency| {
            latency.p99_ms
        }),
    ];
    let head = ["worker", "calls", "API ms", "one request ms", "ratio"];
    report.table(&head, &rows);
    let per_second = number(queue_per_second);
    report.line(format!(
        "meanwhile the worker charged {per_second} queued invoices a second"
    ));
    report.fact("idle", serde_json::to_value(idle)?);
    report.fact("busy", serde_json::to_value(busy)?);
    report.fact("queued", args.queued);
    report.fact("queue_per_second", queue_per_second);
    Ok(report)
}
