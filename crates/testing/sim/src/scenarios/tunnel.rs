//! A client reaches one node through a tunnel. On the client's machine, the addresses of all nodes
//! lead to another cluster with the same ledger id. No call may take effect there. Reports
//! `client_stays_with_cluster`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use billing_client::{AcquireOptions, Client, Failure, Rejection};
use billing_core::{Ledger, LedgerId, TtlMs};
use billing_env::{BoxFuture, BoxIo, Env, Listener, Net};
use billing_server::node::{BootstrapConfig, Consistency, FailStop, Node, NodeConfig};
use billing_server::raft::Offload;
use billing_server::server::{ClientLimits, Serving};
use billing_store::Identity;
use billing_store::sim::SimDisk;

use super::queue::hold_silently;
use super::steps::{finish_run, pick};
use crate::machines::node::{LEDGER, SYNC_TAKES, peer};
use crate::machines::{CLIENT_PORT, OPERATOR};
use crate::properties::broken;
use crate::world::World;

const TUNNEL: &str = "tunnel:1";
const INVOICE: &str = "job";
const TTL: Duration = Duration::from_secs(10);
/// The calls go on for longer than the client avoids an address that has failed.
const CALLS: u32 = 8;
const CALL_EVERY: Duration = Duration::from_millis(300);

/// The network of the client's machine.
struct Tunnelled {
    net: Arc<dyn Net>,
    far_end: String,
}

impl Net for Tunnelled {
    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<BoxIo>> {
        match address {
            TUNNEL => self.net.connect(&self.far_end),
            _ => self.net.connect(&format!("{OPERATOR}:{CLIENT_PORT}")),
        }
    }

    fn listen(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        self.net.listen(address)
    }
}

/// Runs the scenario described at the top of this file. Fails if a check or a property fails.
pub fn run(world: &mut World) -> Result<()> {
    let node = pick(world, &world.node_ids())?;
    hold_silently(world, INVOICE.to_owned(), TTL)?;
    world
        .run_as_operator("use the tunnel", async move |operator| {
            let env = operator.env();
            let local = start_local_cluster(env, node).await?;
            let net = env.net.clone();
            let far_end = peer(node).client;
            let net = Arc::new(Tunnelled { net, far_end });
            for unary_only in [false, true] {
                let env = Env {
                    net: net.clone(),
                    ..env.clone()
                };
                let builder = Client::builder().endpoints([TUNNEL]).env(env);
                use_tunnel(&builder.unary_only(unary_only).build()?, node).await?;
            }
            let (sessions, _) = local
                .node()
                .read(Consistency::Stale, Ledger::sessions_count)
                .await?;
            ensure!(sessions == 0, "the other cluster has {sessions} sessions");
            Ok(())
        })?
        .map_err(|error| {
            broken(
                "client_stays_with_cluster",
                Some(INVOICE),
                error.to_string(),
            )
        })?;
    finish_run(world)
}

/// Each request must get the answer of the tunnel's cluster, in which the lease is held.
async fn use_tunnel(client: &Client, node: u64) -> Result<()> {
    for _ in 0..CALLS {
        let answer = client
            .acquire(INVOICE, "second", AcquireOptions::default())
            .await;
        let is_held = matches!(
            answer,
            Err(Failure::Rejected(Rejection::HeldByOther { .. }))
        );
        ensure!(is_held, "the second holder heard {answer:?}");
        client.env().clock.sleep(CALL_EVERY).await;
    }
    let status = client.status_of(&peer(node).client).await;
    ensure!(status.is_err(), "the other cluster passes for a member");
    Ok(())
}

/// Starts a cluster of one node with this id, and waits until it serves.
async fn start_local_cluster(env: &Env, id: u64) -> Result<Serving> {
    let disk = SimDisk::new(env.clock.clone(), SYNC_TAKES).create(&Identity {
        cluster: LEDGER.into(),
        node: id,
        created_unix_ms: env.clock.wall_ms(),
    })?;
    let config = NodeConfig {
        bootstrap: Some(BootstrapConfig {
            ledger_id: LedgerId::new(LEDGER)?,
            no_prior_charges: true,
            ttl_max: TtlMs::MAX,
        }),
        offload: Offload::Inline,
        ..NodeConfig::new(id, [(id, peer(id))].into())
    };
    let peers = env.net.listen(&peer(id).raft).await?;
    let clients = env.net.listen(&peer(id).client).await?;
    let node = Node::start(config, env.clone(), disk, peers, FailStop::new(|_| {})).await?;
    let serving = Serving::start(env.clone(), node, clients, ClientLimits::default()).await?;
    serving.readiness().wait_for(Result::is_ok).await?;
    Ok(serving)
}
