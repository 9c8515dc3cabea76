//! `billing-bench` measures three durable nodes on this machine, and the disk's fdatasync rate in
//! the same run. Each measurement is a module with its own `Args` and a `run` that returns a
//! [`report::Report`].

mod api;
mod charges;
mod cluster;
mod common;
mod cpu;
mod crowd;
mod direct;
mod disk;
mod failover;
mod idle;
mod invoices;
mod join;
mod large;
mod load;
mod look_ups;
mod machine;
mod own_charges;
mod pace;
mod pages;
mod pairs;
mod peers;
mod plain;
mod provider;
mod report;
mod restart;
mod short_leases;
mod source;
mod stats;
mod tls;
mod ways;
mod wire;

use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;

use common::CommonArgs;
use report::Report;

/// The same allocator as billingd: the load generator shares the cores with the nodes.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures three durable nodes on this machine, and the disk's fdatasync rate in the same run.
///
/// Every measurement starts its own nodes on free ports, and prints medians over interleaved
/// rounds. The machine is shared with its own load generator: run it when nothing else runs, and
/// compare only figures of one run. TESTED_BILLINGD names another billingd than the one beside this
/// program.
#[derive(Debug, Parser)]
#[command(name = "billing-bench", version = billing_env::VERSION)]
struct Args {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    command: Bench,
}

#[derive(Debug, Parser)]
enum Bench {
    /// Every figure of the manual, in about an hour. Needs etcd, NATS, PostgreSQL, Python, Node and Java
    All,
    /// Acquire and release pairs: by plain calls, over the Pipeline, and a hundred at once
    Pairs(pairs::Args),
    /// The same load on billingd, etcd and NATS, turn by turn
    Peers(pairs::ArgsWithPeers),
    /// Begin and Finish around no provider call on a filled ledger, beside two transactions on etcd and PostgreSQL; each main call through each client
    OwnCharges(own_charges::Args),
    /// What an own charge costs the nodes while the ledger grows
    Growth(own_charges::growth::Args),
    /// List, movements, events, export, backup, restore and start, with a ledger and one of ten times its size
    Operations(own_charges::operations::Args),
    /// Live workers with default settings at a sandbox with Stripe's rate limits; one round
    Pace(pace::Args),
    /// A charge through the HTTP API, idle and beside a long queue, and as one request sent directly
    Api(api::Args),
    /// Many calls at once to the HTTP APIs of three workers, at a sandbox with Stripe's rate limits
    Burst(api::BurstArgs),
    /// Charges over TLS through worker, gate and ledger, beside the same requests sent directly
    Provider(provider::Args),
    /// A large table of PostgreSQL at Stripe's rate limits, beside invoices from a file
    Source(source::Args),
    /// A leader killed, stopped or cut off: how long no client can acquire, beside etcd
    Failover(failover::Args),
    /// Millions of invoices: the cost of a charge, memory, disk, and the start of a killed node
    Large(large::Args),
    /// The web UI's lists and searches: a node's CPU time with few invoices and with many
    Pages(pages::Args),
    /// Millions of leases that have ended: where memory and disk level off
    ShortLeases(short_leases::Args),
    /// A worker without work: the log entries, and the bytes that each node writes in a day
    Idle(idle::Args),
    /// Very many sessions, waiters and expiring leases: order, losses, memory
    Crowd(crowd::Args),
    /// A node that joins a cluster of many invoices by snapshot, while acquires go on
    Join(join::Args),
}

/// The measurements of `all`, as their command lines.
const ALL: [&str; 14] = [
    "own-charges --callers 1,64,256 --clients rust,python,typescript,java",
    "growth --paid 100000,300000,1000000",
    "operations --paid 10000",
    "pace --workers 1 --invoices 1200",
    "api --idle-calls 10 --busy-calls 50",
    "burst --calls 750",
    "failover --kind kill,stop --runs 5",
    "peers --callers 1,16,64,256 --tls",
    "short-leases --leases 3000000",
    "idle --window 30",
    "provider --in-flight 1,64",
    "source --invoices 20000,200000",
    "large --paid 500000 --open 100000",
    "pages",
];

// One thread: the kernel kills each node when the thread that started it ends. The load has a
// thread of its own.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match run(&Args::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("billing-bench: {error:#}");
            ExitCode::from(2)
        }
    }
}

async fn run(args: &Args) -> Result<()> {
    // Our allocator has switched huge pages off for this process. etcd and the other programs that
    // we compare with would inherit that.
    #[cfg(target_os = "linux")]
    rustix::thread::disable_transparent_huge_pages(false).context("cannot allow huge pages")?;
    let common = &args.common;
    std::fs::create_dir_all(&common.folder)
        .with_context(|| format!("cannot make {}", common.folder.display()))?;
    let machine = machine::Machine::now()?;
    let before = machine::load_averages()?;
    println!("{machine}; load average {}", machine::show_load(&before));
    let billingd = cluster::tested_billingd()?;
    println!("the nodes of this build run {}", billingd.display());
    let mut figures = serde_json::Map::new();
    let mut failed = Vec::new();
    if let Bench::All = args.command {
        // A missing tool or a busy moment must not cost the other figures.
        for line in ALL {
            println!("\n## {line}");
            let name = line.split_once(' ').map_or(line, |(name, _)| name);
            match measure(common, &parse(line)?).await {
                Ok(report) => {
                    print!("{}", report.text);
                    figures.insert(name.to_owned(), report.json.into());
                }
                Err(error) => {
                    eprintln!("billing-bench: {name}: {error:#}");
                    failed.push(name);
                }
            }
        }
    } else {
        let report = measure(common, &args.command).await?;
        print!("\n{}", report.text);
        figures = report.json;
    }
    let after = machine::load_averages()?;
    println!("\nload average {}", machine::show_load(&after));
    if let Some(path) = &common.json {
        let whole = serde_json::json!({
            "machine": machine,
            "billingd": billingd,
            "load_before": before,
            "load_after": after,
            "figures": figures,
        });
        std::fs::write(path, serde_json::to_vec_pretty(&whole)?)
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    ensure!(failed.is_empty(), "not measured: {}", failed.join(", "));
    Ok(())
}

/// Parses a line of [`ALL`].
fn parse(line: &str) -> Result<Bench, clap::Error> {
    Bench::try_parse_from(["billing-bench"].into_iter().chain(line.split(' ')))
}

async fn measure(common: &CommonArgs, bench: &Bench) -> Result<Report> {
    match bench {
        Bench::All => bail!("`all` is no single measurement"),
        Bench::Pairs(args) => pairs::run(common, args, &[]).await,
        Bench::Peers(args) => pairs::run(common, &args.load, &args.peers).await,
        Bench::OwnCharges(args) => own_charges::run(common, args).await,
        Bench::Growth(args) => own_charges::growth::run(common, args).await,
        Bench::Operations(args) => own_charges::operations::run(common, args).await,
        Bench::Pace(args) => pace::run(common, args).await,
        Bench::Api(args) => api::run(common, args).await,
        Bench::Burst(args) => api::run_burst(common, args).await,
        Bench::Provider(args) => provider::run(common, args).await,
        Bench::Source(args) => source::run(common, args).await,
        Bench::Failover(args) => failover::run(common, args).await,
        Bench::Large(args) => large::run(common, args).await,
        Bench::Pages(args) => pages::run(common, args).await,
        Bench::ShortLeases(args) => short_leases::run(common, args).await,
        Bench::Idle(args) => idle::run(common, args).await,
        Bench::Crowd(args) => crowd::run(common, args).await,
        Bench::Join(args) => join::run(common, args).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_names_each_command_of_all() -> Result<()> {
        let pages = [
            include_str!("../../../../docs/performance.md"),
            include_str!("../../../../docs/stripe/performance.md"),
        ]
        .concat();
        for line in ALL {
            parse(line)?;
            assert!(pages.contains(&format!("`{line}`")), "{line}");
        }
        Ok(())
    }
}
