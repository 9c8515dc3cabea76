//! Measures each main call through one process of each shipped client, on the filled clusters.

mod driver;
mod kinds;
mod rust;
mod tables;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use billing_testkit::harness::{Release, TIMEOUT};
use clap::ValueEnum;

use self::driver::Driver;
use self::kinds::{Call, Language};
use self::rust::RustCalls;
use self::tables::Cell;
use super::invoice::Invoice;
use super::systems::System;
use crate::{common::CommonArgs, cpu, load::Measurement, report::Report, stats::Latencies};

/// The length of a turn that does not count.
const WARM_UP_TURN: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
#[group(id = "main-calls")]
pub struct Args {
    /// The clients that make each of --calls. The others than Rust need `node`, `javac` with Gson,
    /// and a `PYTHON` with grpcio
    #[arg(
        long,
        value_delimiter = ',',
        value_enum,
        default_value = "rust",
        value_name = "CLIENT,..."
    )]
    clients: Vec<Language>,
    /// The calls of each of --clients, one figure each
    #[arg(long, value_delimiter = ',', value_enum, default_values_t = Call::value_variants().to_vec(), value_name = "CALL,...")]
    calls: Vec<Call>,
}

/// One client of one cluster.
pub struct Application {
    language: Language,
    /// The cluster's place among the systems.
    system: usize,
    client: Client,
}

enum Client {
    Rust(RustCalls),
    Driver(Driver),
}

/// Starts each client for each of billingd's clusters. A release's cluster gets that release's
/// clients, except for Rust.
pub async fn start(
    args: &Args,
    systems: &mut [System],
    against: Option<&Release>,
    folder: &Path,
) -> Result<Vec<Application>> {
    let mut applications = Vec::new();
    for &language in &args.clients {
        for (place, system) in systems.iter_mut().enumerate() {
            let release = system.release.and(against);
            let Ok(cluster) = system.cluster() else {
                continue;
            };
            let grpc = cluster.nodes.endpoints();
            let http: Vec<_> = (1..=grpc.len())
                .map(|id| format!("http://{}", cluster.nodes.http_address(id)))
                .collect();
            let started = async |command, endpoints| {
                let driver = Driver::start(command, endpoints).await;
                driver.map(Client::Driver).context(language)
            };
            let client = match language {
                Language::Rust => Client::Rust(RustCalls::new(grpc.clone())?),
                Language::Python => started(Driver::python(release, folder)?, &grpc).await?,
                Language::Typescript => started(Driver::node(release, folder)?, &http).await?,
                Language::Java => started(Driver::java(release, folder)?, &http).await?,
            };
            applications.push(Application {
                language,
                system: place,
                client,
            });
        }
    }
    Ok(applications)
}

/// Measures the calls, and adds their tables. The clusters were filled with `paid` invoices.
pub async fn measure(
    common: &CommonArgs,
    args: &Args,
    mut applications: Vec<Application>,
    systems: &mut [System],
    paid: u64,
    report: &mut Report,
) -> Result<()> {
    // A release's turn directly follows the same turn of this build.
    let mut cells = Vec::new();
    for &call in &args.calls {
        for (place, application) in applications.iter().enumerate() {
            let release = systems[application.system].release;
            if call != Call::Run || release.is_none() {
                cells.push((place, Cell::new(call, application.language, release)));
            }
        }
    }
    for (place, cell) in &mut cells {
        let application = &mut applications[*place];
        let system = &mut systems[application.system];
        let began = Instant::now();
        while began.elapsed() < warm_up(cell.client) {
            application.turn(cell, system, paid, WARM_UP_TURN).await?;
        }
    }
    for system in systems.iter_mut() {
        system.come_to_rest().await?;
    }
    for round in common.each_round() {
        for (place, cell) in &mut cells {
            let application = &mut applications[*place];
            let system = &mut systems[application.system];
            let before = system.cpu_used()?;
            let mut measured = application
                .turn(cell, system, paid, common.length())
                .await?;
            // What the nodes do after their answers counts too.
            system.come_to_rest().await?;
            measured.watched_cpu = vec![system.cpu_used()? - before];
            cell.rounds.push(measured);
        }
        eprintln!("the clients' round {round} of {} done", common.rounds);
    }
    let cells: Vec<_> = cells.into_iter().map(|(_, cell)| cell).collect();
    tables::show(common, &cells, report)
}

/// Every client must connect, and show its rate. Node and Java also compile their hot code.
fn warm_up(language: Language) -> Duration {
    match language {
        Language::Rust | Language::Python => Duration::from_millis(500),
        Language::Typescript => Duration::from_millis(1_500),
        Language::Java => Duration::from_secs(4),
    }
}

impl Application {
    /// Makes as many calls as took `length` in the cell's last turn. Counts no CPU time of nodes.
    async fn turn(
        &mut self,
        cell: &mut Cell,
        system: &System,
        paid: u64,
        length: Duration,
    ) -> Result<Measurement> {
        let call = cell.call;
        let count = (cell.last_rate * length.as_secs_f64()) as u64;
        let count = count.max(call.callers() as u64);
        let invoices = match call {
            Call::Charge | Call::Run => system.invoices.next_new(count),
            // `events` only counts them.
            Call::Repeat | Call::News | Call::Read | Call::Events => {
                system.invoices.next_archived(count, paid)
            }
        };
        let before = self.client.cpu_used()?;
        let began = Instant::now();
        tokio::time::timeout(TIMEOUT, self.client.turn(call, &invoices))
            .await
            .context("the turn does not end")
            .flatten()
            .with_context(|| format!("{}: {call} through {}", system.name, self.language))?;
        let measured = Measurement {
            length: began.elapsed(),
            client_cpu: self.client.cpu_used()? - before,
            done: count,
            latencies: Latencies::default(),
            each: Vec::new(),
            watched_cpu: Vec::new(),
        };
        cell.last_rate = measured.per_second();
        Ok(measured)
    }
}

impl Client {
    async fn turn(&mut self, call: Call, invoices: &[Invoice]) -> Result<()> {
        match self {
            Client::Rust(calls) => calls.turn(call, invoices).await,
            Client::Driver(driver) => driver.turn(call, invoices).await,
        }
    }

    fn cpu_used(&self) -> Result<Duration> {
        match self {
            Client::Rust(_) => cpu::used_by_us(),
            Client::Driver(driver) => cpu::used(driver.pid()),
        }
    }
}
