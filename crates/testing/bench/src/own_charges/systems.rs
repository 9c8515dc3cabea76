//! Starts and fills the measured systems, and gives each its turn.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use billing_testkit::harness::{TIMEOUT, wait_until};

use super::chargers::{Way, fill_etcd};
use super::postgres::ReplicatedPostgres;
use super::work::{Invoices, Work};
use crate::{
    cluster::{BenchCluster, NODES},
    common::CommonArgs,
    cpu,
    load::{self, Measurement},
    peers::etcd::Etcd,
    restart::{self, Restart},
};

/// A system is at rest when its servers together use less than [`REST_CPU_MAX`] in this time.
const REST_FOR: Duration = Duration::from_millis(400);
const REST_CPU_MAX: Duration = Duration::from_millis(40);

/// The servers of one system, and its invoices.
pub struct System {
    pub name: String,
    /// The version of an earlier release of billingd.
    pub release: Option<&'static str>,
    pub invoices: Invoices,
    servers: Servers,
    /// A folder on the measured disk.
    disk: File,
}

enum Servers {
    Billingd(Box<BenchCluster>),
    Etcd(Etcd),
    Postgres(Box<ReplicatedPostgres>),
}

impl System {
    /// Starts this build, or a release with this version and program.
    pub async fn billingd(
        common: &CommonArgs,
        nodes: usize,
        released: Option<(&'static str, PathBuf)>,
    ) -> Result<System> {
        let (release, program) = released.unzip();
        let cluster = BenchCluster::with_http(common, nodes, program).await?;
        let servers = Servers::Billingd(Box::new(cluster));
        Ok(System {
            release,
            ..System::new(billingd_name(release), servers, &common.folder)?
        })
    }

    pub async fn etcd(folder: &Path) -> Result<System> {
        let servers = Servers::Etcd(Etcd::start(folder, None).await?);
        System::new("etcd".to_owned(), servers, folder)
    }

    pub fn postgres(servers: ReplicatedPostgres, folder: &Path) -> Result<System> {
        let servers = Servers::Postgres(Box::new(servers));
        System::new("PostgreSQL".to_owned(), servers, folder)
    }

    fn new(name: String, servers: Servers, folder: &Path) -> Result<System> {
        Ok(System {
            name,
            release: None,
            invoices: Invoices::default(),
            servers,
            disk: File::open(folder)?,
        })
    }

    /// Whether `way` charges at this system.
    pub fn serves(&self, way: Way) -> bool {
        match self.servers {
            Servers::Billingd(_) => way.is_billingd(),
            Servers::Etcd(_) => matches!(way, Way::Etcd | Way::EtcdAnyNode),
            Servers::Postgres(_) => way == Way::Postgres,
        }
    }

    /// Gives the system its first `paid` invoices, and waits until it is at rest. etcd and
    /// PostgreSQL must be empty.
    pub async fn fill(&mut self, paid: u64) -> Result<()> {
        match &mut self.servers {
            Servers::Billingd(cluster) => {
                let endpoints = cluster.nodes.endpoints();
                self.invoices.fill(Way::Client, endpoints, paid).await?;
            }
            Servers::Etcd(etcd) => {
                let leader = etcd.leader().await?;
                fill_etcd(&etcd.endpoint(leader), paid).await?;
                self.invoices = Invoices::after(paid);
            }
            Servers::Postgres(postgres) => {
                postgres.fill(paid).await?;
                self.invoices = Invoices::after(paid);
            }
        }
        self.come_to_rest().await
    }

    /// Measures one turn, and waits until the system is at rest again.
    pub async fn measure(
        &mut self,
        way: Way,
        callers: usize,
        work: Work,
        length: Duration,
    ) -> Result<Measurement> {
        let invoices = self.invoices.clone();
        let open = |endpoints| move || invoices.callers(way, endpoints, callers, work);
        let measured = match &mut self.servers {
            Servers::Billingd(cluster) => {
                let endpoints = match way {
                    Way::Leader => vec![cluster.leader_endpoint().await?],
                    Way::Http => (1..=NODES)
                        .map(|id| cluster.nodes.http_address(id))
                        .collect(),
                    _ => cluster.nodes.endpoints(),
                };
                cluster.measure(open(endpoints), length).await?
            }
            Servers::Etcd(etcd) => {
                let leader = etcd.leader().await?;
                let endpoints = match way {
                    Way::EtcdAnyNode => etcd.endpoints(),
                    _ => vec![etcd.endpoint(leader)],
                };
                let measured = load::measure(open(endpoints), length, &etcd.pids()).await?;
                ensure!(
                    etcd.leader().await? == leader,
                    "etcd's leader changed during a measurement: the machine is too busy"
                );
                measured
            }
            Servers::Postgres(postgres) => {
                let open = open(vec![postgres.endpoint.clone()]);
                let pids = postgres.pids();
                let measured =
                    load::measure_with(open, length, &pids, cpu::used_with_children).await?;
                postgres.check_and_vacuum(self.invoices.paid()).await?;
                measured
            }
        };
        self.come_to_rest().await?;
        Ok(measured)
    }

    /// Fails for another system than billingd.
    pub fn cluster(&mut self) -> Result<&mut BenchCluster> {
        match &mut self.servers {
            Servers::Billingd(cluster) => Ok(cluster),
            Servers::Etcd(_) | Servers::Postgres(_) => bail!("{} has no nodes", self.name),
        }
    }

    /// Measures the start of a killed node of billingd, and waits until the system is at rest.
    pub async fn restart(&mut self) -> Result<Restart> {
        let cluster = self.cluster()?;
        let node = restart::follower(cluster).await?;
        let measured = restart::restart(cluster, node).await?;
        cluster.leader().await?;
        self.come_to_rest().await?;
        Ok(measured)
    }

    /// Lets the servers finish their snapshots and indexes, and the kernel write their files, so
    /// that the next system has the machine to itself.
    pub async fn come_to_rest(&mut self) -> Result<()> {
        let what = format!("{} is at rest", self.name);
        wait_until(&what, TIMEOUT, async || {
            let before = self.cpu_used()?;
            tokio::time::sleep(REST_FOR).await;
            Ok(self.cpu_used()?.saturating_sub(before) < REST_CPU_MAX)
        })
        .await?;
        Ok(rustix::fs::syncfs(&self.disk)?)
    }

    /// The CPU time of all servers together.
    pub fn cpu_used(&mut self) -> Result<Duration> {
        match &mut self.servers {
            Servers::Billingd(cluster) => cluster.pids()?.into_iter().map(cpu::used).sum(),
            Servers::Etcd(etcd) => etcd.pids().into_iter().map(cpu::used).sum(),
            Servers::Postgres(postgres) => postgres
                .pids()
                .into_iter()
                .map(cpu::used_with_children)
                .sum(),
        }
    }

    /// The most memory that a node of billingd has had so far, in bytes. `None` for other systems.
    pub fn resident_peak(&mut self) -> Result<Option<u64>> {
        let Servers::Billingd(cluster) = &mut self.servers else {
            return Ok(None);
        };
        let peaks = cluster.pids()?.into_iter().map(cpu::resident_peak);
        Ok(peaks.collect::<Result<Vec<_>>>()?.into_iter().max())
    }

    pub async fn stop(self) -> Result<()> {
        match self.servers {
            Servers::Billingd(cluster) => cluster.stop().await,
            Servers::Etcd(_) | Servers::Postgres(_) => Ok(()),
        }
    }
}

/// The name of this build, or of a release, in a report.
pub fn billingd_name(release: Option<&str>) -> String {
    release.map_or("billingd".to_owned(), |version| {
        format!("billingd {version}")
    })
}
