//! The three servers whose leader fails: billingd's nodes, or etcd's members.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result};
use billing_client::Client;
use billing_testkit::harness::{
    Cluster, ClusterOptions, NodeView, Process, VirtualNetwork, wait_for,
};

use super::callers::Callers;
use crate::{cluster::NODES, load::Size, peers::etcd::Etcd};

/// The run fails when the cluster has not recovered after this time.
pub const RECOVERED_WITHIN: Duration = Duration::from_secs(60);
/// The next fault waits until every server is at most this many entries behind.
const BEHIND_MAX: u64 = 1_000;

/// Three running servers, numbered from 1.
pub enum Servers {
    Billingd(Box<Cluster>),
    Etcd(Etcd),
}

impl Servers {
    /// Starts billingd's nodes, on the machines of `lan` if there is one.
    pub async fn billingd(
        mut options: ClusterOptions,
        lan: Option<&VirtualNetwork>,
    ) -> Result<Servers> {
        if let Some(lan) = lan {
            options.hosts = lan.hosts();
            // Plain text is acceptable: no other machine is in that network.
            options.flags.push("--insecure".to_owned());
        }
        let mut cluster = Cluster::start(options).await?;
        // Short, because a stopped node does not answer.
        cluster.client = Client::builder()
            .endpoints(cluster.endpoints())
            .attempt(Duration::from_millis(500))
            .build()?;
        Ok(Servers::Billingd(Box::new(cluster)))
    }

    /// Starts etcd's members, on the machines of `lan` if there is one.
    pub async fn etcd(folder: &Path, lan: Option<&VirtualNetwork>) -> Result<Servers> {
        let hosts = lan.map(VirtualNetwork::hosts);
        Ok(Servers::Etcd(Etcd::start(folder, hosts).await?))
    }

    /// Starts the load on these servers. With `python`, the path of an interpreter, billingd's
    /// callers use the Python client.
    pub async fn start_callers(&self, size: Size, python: Option<&Path>) -> Result<Callers> {
        match self {
            Servers::Billingd(cluster) => match python {
                Some(python) => Callers::of_python(python, &cluster.endpoints(), size),
                None => Callers::of_billingd(cluster.endpoints(), size).await,
            },
            Servers::Etcd(etcd) => Callers::of_etcd(etcd.endpoints(), size).await,
        }
    }

    pub fn process(&mut self, id: usize) -> Result<&mut Process> {
        match self {
            Servers::Billingd(cluster) => cluster.node(id),
            Servers::Etcd(etcd) => Ok(etcd.member(id)),
        }
    }

    /// Starts a server again that was killed.
    pub fn restart(&mut self, id: usize) -> Result<()> {
        match self {
            Servers::Billingd(cluster) => cluster.start_node(id),
            Servers::Etcd(etcd) => etcd.restart(id),
        }
    }

    /// Waits until every server follows one leader and has nearly caught up. Returns the leader and
    /// its term.
    pub async fn settled(&mut self) -> Result<(usize, u64)> {
        wait_for("all follow one leader", RECOVERED_WITHIN, async || {
            let answers = match &*self {
                Servers::Billingd(cluster) => cluster.views().await,
                Servers::Etcd(etcd) => etcd.views().await,
            };
            let views: Vec<NodeView> = answers.into_iter().flatten().collect();
            let furthest = views.iter().map(|view| view.applied_index).max();
            if let Some((first, furthest)) = views.first().zip(furthest)
                && first.leader_id != 0
                && views.len() == NODES
                && views.iter().all(|view| {
                    (view.leader_id, view.term) == (first.leader_id, first.term)
                        && view.applied_index + BEHIND_MAX >= furthest
                })
            {
                let leader = views
                    .iter()
                    .position(|view| view.node_id == view.leader_id)
                    .context("the leader is no member")?;
                return Ok(Some((leader + 1, first.term)));
            }
            (1..=NODES).try_for_each(|id| self.process(id)?.check_running())?;
            Ok(None)
        })
        .await
    }
}
