//! Founds a new cluster, and proposes the first command of a new or a restored ledger.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use billing_core::{Actor, BootstrapWithin, Command, Evidence, TtlMs};
use openraft::errors::{InitializeError, RaftError};
use tonic::Code;

use super::commands::Commands;
use super::config::Founding;
use super::peers::{Greeting, Peers, contradicted, is_banned};
use super::raft_node::until_true;
use super::upgrade;
use crate::raft::Peer;
use crate::raft::fail_stop::EndReason;

/// Pause before a step of the founding or of a restore is tried again.
const RETRY_EVERY: Duration = Duration::from_millis(250);

/// Founds the cluster, unless it was founded before. First every founding member greets every other
/// one, so that a machine which lost its disk is recognised by the members that knew its old
/// folder. Then each initialises openraft with the same members, which openraft allows.
pub(crate) async fn found(peers: Arc<Peers>, commands: Arc<Commands>, founding: Founding) {
    let node = &*peers.node;
    let initialized = match node.raft.is_initialized().await {
        Ok(initialized) => initialized,
        Err(_) => return,
    };
    let mut upgraded = false;
    if !initialized {
        let greeting = Greeting {
            founding: Some(node.config.members.clone()),
            farewell: false,
        };
        let mut silent: BTreeMap<u64, Peer> = node.config.members.clone();
        silent.remove(&node.config.node);
        while !silent.is_empty() {
            for (to, peer) in silent.clone() {
                match peers.greet(to, &peer, &greeting).await {
                    Ok(_) => {
                        silent.remove(&to);
                    }
                    Err(status) if is_banned(&status) => {
                        node.fail_stop.trip(contradicted(&status));
                        return;
                    }
                    Err(status) if status.code() == Code::FailedPrecondition => {
                        tracing::error!(
                            node = to,
                            reason = status.message(),
                            "an initial member refuses"
                        );
                    }
                    Err(status) => {
                        tracing::info!(
                            node = to,
                            reason = status.message(),
                            "waiting for an initial member"
                        );
                    }
                }
            }
            if !silent.is_empty() {
                node.env.clock.sleep(RETRY_EVERY).await;
            }
        }
        upgraded = node.outdated_member().is_none();
        match node.raft.initialize(node.config.members.clone()).await {
            Ok(()) => tracing::info!(members = node.config.members.len(), "bootstrapped"),
            // Another member was quicker and has replicated the membership to this node.
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
            Err(error) => {
                node.fail_stop.trip(EndReason::Contradicted(format!(
                    "the cluster cannot be bootstrapped: {error}: check that this node is among its peers"
                )));
                return;
            }
        }
    }
    if upgraded {
        finish_upgrade(&commands).await;
    }
    bootstrap(&commands, &founding).await;
}

/// Before the bootstrap, so that no client of a new cluster is told to wait for an upgrade.
async fn finish_upgrade(commands: &Commands) {
    let node = &*commands.node;
    while !upgrade::is_finished(node) && !node.is_closing() {
        match upgrade::propose(commands).await {
            Ok(_) => return,
            Err(error) => {
                tracing::debug!(%error, "not bootstrapped yet");
                node.env.clock.sleep(RETRY_EVERY).await;
            }
        }
    }
}

/// Proposes the first command of a new ledger. Every founding member does, and the ledger accepts
/// the first one.
async fn bootstrap(commands: &Commands, founding: &Founding) {
    let bootstrap = billing_core::Bootstrap {
        ledger_id: founding.ledger_id.clone(),
        no_prior_charges: founding.no_prior_charges,
    };
    let command = match founding.ttl_max {
        TtlMs::MAX => Command::Bootstrap(bootstrap),
        ttl_max => Command::BootstrapWithin(BootstrapWithin { bootstrap, ttl_max }),
    };
    loop {
        match commands.propose(Actor::ledger(), command.clone()).await {
            Ok(Ok(_)) => {
                tracing::info!(ledger = %founding.ledger_id, "bootstrapped");
                return;
            }
            Ok(Err(refused)) => {
                tracing::debug!(%refused, "bootstrapped by another member");
                return;
            }
            Err(error) => {
                if commands.node.is_closing() {
                    return;
                }
                tracing::debug!(%error, "not bootstrapped yet");
                commands.node.env.clock.sleep(RETRY_EVERY).await;
            }
        }
    }
}

/// Proposes `Restore` while this node leads a ledger that awaits it. Every node runs this, so that
/// the next leader proposes it when one loses the leadership too early.
pub(crate) async fn restore(commands: Arc<Commands>) {
    let node = &*commands.node;
    let mut applied = node.replica.applied();
    let mut ready = node.replica.clock.ready();
    let mut closing = node.closing.subscribe();
    loop {
        applied.mark_unchanged();
        if !node.replica.state().ledger.awaits_restore() {
            return;
        }
        if node.leadership().is_some() {
            match propose_restore(&commands).await {
                Ok(()) => continue,
                Err(why) => tracing::info!(why, "not restored yet"),
            }
        }
        tokio::select! {
            biased;
            () = until_true(&mut closing) => return,
            changed = applied.changed() => if changed.is_err() { return },
            changed = ready.changed() => if changed.is_err() { return },
            () = node.env.clock.sleep(RETRY_EVERY) => {}
        }
    }
}

async fn propose_restore(commands: &Commands) -> Result<(), String> {
    let node = &*commands.node;
    let reason = {
        let state = node.replica.state();
        let index = state.applied_index().unwrap_or(0);
        Evidence::new(&format!(
            "cluster {}, put back at entry {index}",
            node.me.cluster
        ))
    };
    let reason = reason.map_err(|error| error.to_string())?;
    let restore = Command::Restore(billing_core::Restore { reason });
    match commands.propose(Actor::ledger(), restore).await {
        Ok(Ok(_)) => {
            tracing::info!("restored: grants wait for the longest TTL, charges for AllowCharges");
            Ok(())
        }
        Ok(Err(refused)) => Err(refused.to_string()),
        Err(error) => Err(error.to_string()),
    }
}
