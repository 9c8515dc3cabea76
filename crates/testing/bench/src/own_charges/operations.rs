//! Measures an operator's commands on one node, with a small ledger and with a large one.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use billing_testkit::harness::{Output, Process, Release, binary, free_ports};
use serde::Serialize;

use super::invoice::{CURRENCY, Invoice, TOTAL_MINOR};
use super::systems::System;
use crate::{
    cluster::{self, tested_billingd},
    common::{CommonArgs, release},
    cpu,
    report::{Report, megabytes, number},
    stats::median_of,
};

/// The large ledger has this many times the invoices of the small one.
const GROWTH: u64 = 10;
const SHORT_LIST_ROWS: u64 = 500;
/// `billingctl` refuses a longer export.
const EXPORT_LINES_MAX: u64 = 100_000;
/// A command's memory is read at this interval.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The paid invoices of the small ledger. The large one has ten times as many
    #[arg(long, default_value_t = 10_000, value_name = "N", value_parser = clap::value_parser!(u64).range(SHORT_LIST_ROWS..=EXPORT_LINES_MAX / GROWTH))]
    paid: u64,
    /// Also measure this release's billingd and billingctl, such as 0.8 or `last`. The first run
    /// builds them from the history, which takes minutes
    #[arg(long, value_name = "VERSION", value_parser = release)]
    against: Option<&'static Release>,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Operation {
    ShortList,
    List,
    Movements,
    Events,
    Export,
    Backup,
    Restore,
    Start,
}

/// Each with its name in the table. The restore reads the backup.
const OPERATIONS: [(Operation, &str); 8] = [
    (Operation::ShortList, "list, 500 invoices"),
    (Operation::List, "list, whole"),
    (Operation::Movements, "movements"),
    (Operation::Events, "events"),
    (Operation::Export, "export"),
    (Operation::Backup, "backup"),
    (Operation::Restore, "restore"),
    (Operation::Start, "start after a kill"),
];

/// The programs of one version, and its node.
struct Version {
    billingd: PathBuf,
    billingctl: PathBuf,
    system: System,
    /// The commands run in it.
    folder: tempfile::TempDir,
}

/// What an operation has cost. For a start, the memory is the node's, and otherwise the command's.
#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Cost {
    command_cpu_seconds: f64,
    node_cpu_seconds: f64,
    resident_bytes_peak: u64,
}

/// The medians of one operation in one version.
#[derive(Debug, Serialize)]
struct Figure {
    operation: Operation,
    release: Option<&'static str>,
    /// With the small ledger, and with the large one.
    costs: Vec<Cost>,
}

pub async fn run(common: &CommonArgs, args: &Args) -> Result<Report> {
    let mut programs = vec![(None, tested_billingd()?, binary("billingctl")?)];
    if let Some(release) = args.against {
        let billingd = release.optimized("billingd")?;
        let billingctl = release.optimized("billingctl")?;
        programs.push((Some(release.version), billingd, billingctl));
    }
    let mut versions = Vec::new();
    for (release, billingd, billingctl) in programs {
        let released = release.map(|version| (version, billingd.clone()));
        versions.push(Version {
            billingd,
            billingctl,
            system: System::billingd(common, 1, released).await?,
            folder: cluster::folder(common)?,
        });
    }
    // For each operation, a figure of each version.
    let mut figures = OPERATIONS.map(|(operation, _)| {
        let figure = |version: &Version| Figure {
            operation,
            release: version.system.release,
            costs: Vec::new(),
        };
        versions.iter().map(figure).collect::<Vec<_>>()
    });
    let sizes = [args.paid, args.paid * GROWTH];
    for paid in sizes {
        for version in &mut versions {
            version.system.fill(paid).await?;
            write_export(&version.folder.path().join("export.csv"), paid)?;
        }
        for figures in &mut figures {
            let mut rounds = vec![Vec::new(); versions.len()];
            for _ in common.each_round() {
                for (version, rounds) in versions.iter_mut().zip(&mut rounds) {
                    rounds.push(version.measure(figures[0].operation, paid).await?);
                }
            }
            for (figure, rounds) in figures.iter_mut().zip(rounds) {
                figure.costs.push(Cost::median(&rounds));
            }
        }
        eprintln!("measured with {paid} paid invoices");
    }
    for version in versions {
        version.system.stop().await?;
    }
    show(&figures, sizes)
}

impl Version {
    async fn measure(&mut self, operation: Operation, paid: u64) -> Result<Cost> {
        let short_list = format!("invoice list --limit {SHORT_LIST_ROWS} -o csv");
        // The command, and how many of its lines must at least name an invoice.
        let (command, rows) = match operation {
            Operation::ShortList => (self.billingctl(&short_list)?, SHORT_LIST_ROWS),
            Operation::List => (self.billingctl("invoice list -o csv")?, paid),
            Operation::Movements => (self.billingctl("invoice movements -o csv")?, paid),
            Operation::Events => (self.billingctl("events")?, paid),
            Operation::Export => {
                let line = "charge resolve --file export.csv --yes";
                (self.billingctl(line)?, 0)
            }
            Operation::Backup => {
                let line = "cluster backup --out ledger.backup --force";
                (self.billingctl(line)?, 0)
            }
            Operation::Restore => (self.restore()?, 0),
            Operation::Start => {
                let start = self.system.restart().await?;
                return Ok(Cost {
                    command_cpu_seconds: 0.0,
                    node_cpu_seconds: start.cpu_seconds,
                    resident_bytes_peak: start.resident_bytes,
                });
            }
        };
        let (cost, printed) = self
            .execute(command)
            .await
            .with_context(|| format!("{}: {operation:?}", self.system.name))?;
        let found = printed.lines().filter(|line| line.contains("in_")).count();
        ensure!(
            found as u64 >= rows,
            "{operation:?} has printed {found} of {rows} invoices"
        );
        if let Operation::Export = operation {
            let counts = printed.replace(',', "");
            let mut unchanged = counts.lines().filter(|line| line.contains("unchanged"));
            let has_all = unchanged.any(|line| line.contains(&paid.to_string()));
            ensure!(has_all, "the export has {paid} known payments: {printed}");
        }
        Ok(cost)
    }

    fn billingctl(&mut self, line: &str) -> Result<Command> {
        let mut command = Command::new(&self.billingctl);
        command.args(["--endpoints", &self.system.cluster()?.nodes.endpoint(1)]);
        // A slow answer must not be asked for again, and so count twice.
        command.args(["--timeout", "2m"]).args(line.split(' '));
        Ok(command)
    }

    /// The command that restores the backup to a new folder. That node never starts.
    fn restore(&self) -> Result<Command> {
        let restored = self.folder.path().join("restored");
        if restored.exists() {
            fs::remove_dir_all(restored)?;
        }
        let ports = free_ports(2)?;
        let peers = format!("1=127.0.0.1:{}/127.0.0.1:{}", ports[0], ports[1]);
        let mut command = Command::new(&self.billingd);
        command.args("restore ledger.backup --node-id 1 --data-dir restored".split(' '));
        command.args(["--peers", &peers]);
        Ok(command)
    }

    /// Runs a command that must succeed. Also returns what it has printed.
    async fn execute(&mut self, mut command: Command) -> Result<(Cost, String)> {
        let output = tempfile::NamedTempFile::new_in(&self.folder)?;
        command.current_dir(&self.folder);
        let node_before = self.system.cpu_used()?;
        let command_before = cpu::used_by_our_ended_children()?;
        let destination = Output::File(output.path().to_owned());
        let mut process = Process::start("the command", command, &destination)?;
        let mut resident_bytes_peak = 0;
        while process.exited()?.is_none() {
            // A process that has just ended has no memory to read.
            resident_bytes_peak = cpu::resident_peak(process.pid()).unwrap_or(resident_bytes_peak);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let command_cpu = cpu::used_by_our_ended_children()? - command_before;
        process.expect_exit(0, &[]).await?;
        self.system.come_to_rest().await?;
        let cost = Cost {
            command_cpu_seconds: command_cpu.as_secs_f64(),
            node_cpu_seconds: (self.system.cpu_used()? - node_before).as_secs_f64(),
            resident_bytes_peak,
        };
        Ok((cost, process.printed()))
    }
}

/// Writes a provider's export with the payments of the first `paid` invoices. It has no dates,
/// because whether one is news depends on the time of day.
fn write_export(path: &Path, paid: u64) -> Result<()> {
    let amount = format!("{}.{:02}", TOTAL_MINOR / 100, TOTAL_MINOR % 100);
    let mut file = BufWriter::new(File::create(path)?);
    writeln!(file, "payment_id,status,amount,currency,invoice_id")?;
    for Invoice { id, payment, .. } in (0..paid).map(Invoice::numbered) {
        writeln!(file, "{payment},succeeded,{amount},{CURRENCY},{id}")?;
    }
    Ok(file.flush()?)
}

impl Cost {
    fn median(rounds: &[Cost]) -> Cost {
        let peak = median_of(rounds, |cost| cost.resident_bytes_peak as f64);
        Cost {
            command_cpu_seconds: median_of(rounds, |cost| cost.command_cpu_seconds).middle,
            node_cpu_seconds: median_of(rounds, |cost| cost.node_cpu_seconds).middle,
            resident_bytes_peak: peak.middle as u64,
        }
    }

    fn cpu_seconds(self) -> f64 {
        self.command_cpu_seconds + self.node_cpu_seconds
    }

    /// Shows no ratio of a time below ten steps of the kernel's count.
    fn divided_by(self, other: Cost) -> String {
        if self.cpu_seconds().min(other.cpu_seconds()) < 10.0 * cpu::TICK.as_secs_f64() {
            return "-".to_owned();
        }
        format!("{:.2}", self.cpu_seconds() / other.cpu_seconds())
    }

    fn as_sum(self) -> String {
        format!(
            "{:.2} + {:.2}",
            self.command_cpu_seconds, self.node_cpu_seconds
        )
    }
}

fn show(figures: &[Vec<Figure>], sizes: [u64; 2]) -> Result<Report> {
    let mut rows = Vec::new();
    let mut ratios = Vec::new();
    for ((_, name), figures) in OPERATIONS.iter().zip(figures) {
        for figure in figures {
            let [small, large] = [figure.costs[0], figure.costs[1]];
            rows.push(vec![
                format!("{name} {}", figure.release.unwrap_or_default()),
                small.as_sum(),
                large.as_sum(),
                large.divided_by(small),
                megabytes(small.resident_bytes_peak),
                megabytes(large.resident_bytes_peak),
            ]);
        }
        if let [own, released] = &figures[..] {
            let [small, large] =
                [0, 1].map(|size| own.costs[size].divided_by(released.costs[size]));
            ratios.push(vec![(*name).to_owned(), small, large]);
        }
    }
    let [few, many] = sizes.map(|paid| number(paid as f64));
    let [few_mb, many_mb] = [&few, &many].map(|paid| format!("MB with {paid}"));
    let mut report = Report::default();
    report.line("CPU seconds of the command + one node, by paid invoices. MB: the command's peak, or the started node's memory");
    let head = ["operation", &few, &many, "large / small", &few_mb, &many_mb];
    report.table(&head, &rows);
    if !ratios.is_empty() {
        report.line("\nthis build's CPU time, divided by the release's");
        report.table(&head[..3], &ratios);
    }
    report.fact("paid", sizes.to_vec());
    report.fact("figures", serde_json::to_value(figures)?);
    Ok(report)
}
