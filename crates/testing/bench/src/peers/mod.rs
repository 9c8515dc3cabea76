//! Runs etcd and NATS, and measures acquire and release pairs on them.

pub mod etcd;
mod nats;
mod nats_wire;
mod wire;

use std::{path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use self::{etcd::Etcd, nats::Nats};
use crate::{
    invoices::Invoices,
    load::{self, Measurement, Size},
};

/// Another system that can hold locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Peer {
    Etcd,
    Nats,
}

/// Three servers of each peer that is measured. They are killed when this is dropped.
#[derive(Default)]
pub struct Running {
    etcd: Option<Etcd>,
    nats: Option<Nats>,
    /// As the programs print them.
    pub versions: Vec<String>,
}

impl Running {
    pub async fn start(folder: &Path, peers: &[Peer]) -> Result<Running> {
        let mut running = Running::default();
        if peers.contains(&Peer::Etcd) {
            running.versions.push(etcd::version()?);
            running.etcd = Some(Etcd::start(&folder.join("etcd"), None).await?);
        }
        if peers.contains(&Peer::Nats) {
            running.versions.push(nats::version()?);
            running.nats = Some(Nats::start(&folder.join("nats")).await?);
        }
        Ok(running)
    }

    /// Measures pairs. Only etcd supports [`Invoices::Shared`].
    pub async fn measure(
        &mut self,
        peer: Peer,
        invoices: Invoices,
        size: Size,
        length: Duration,
    ) -> Result<Measurement> {
        match peer {
            Peer::Etcd => {
                let etcd = self.etcd.as_mut().context("etcd does not run")?;
                let leader = etcd.leader().await?;
                let endpoint = etcd.endpoint(leader);
                let open = move || etcd::callers(endpoint, invoices, size);
                let measured = load::measure(open, length, &etcd.pids()).await?;
                ensure!(
                    etcd.leader().await? == leader,
                    "etcd's leader changed during a measurement: the machine is too busy"
                );
                Ok(measured)
            }
            Peer::Nats => {
                let nats = self.nats.as_ref().context("NATS does not run")?;
                let endpoints = nats.endpoints();
                load::measure(move || nats::callers(endpoints, size), length, &nats.pids()).await
            }
        }
    }
}
