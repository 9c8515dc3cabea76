//! Bootstraps a new cluster: initialises openraft, and proposes the first command of the ledger.
//!
//! A *hello* is the call in which two nodes check each other's cluster, id and data folder.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use billing_core::{Actor, BootstrapNamed, BootstrapWithin, Command};
use openraft::errors::{InitializeError, RaftError};
use tonic::Code;

use crate::node::config::BootstrapConfig;
use crate::node::peers::{HelloRequest, Peers, contradicted, is_banned};
use crate::node::upgrade;
use crate::node::write::commands::Commands;
use crate::raft::Peer;
use crate::raft::fail_stop::EndReason;

/// Pause before a step of the bootstrap is tried again.
const RETRY_EVERY: Duration = Duration::from_millis(250);

/// Bootstraps the cluster, unless that was done before. First every initial member sends a hello to
/// every other one, so that a machine which lost its disk is recognised by the members that knew
/// its old folder. Then each initialises openraft with the same members, which openraft allows. If
/// all members run this release, this node proposes `StartRelease`. Last, it proposes the
/// ledger's first command. Ends the node if a member refuses its id or data folder.
pub(crate) async fn run(peers: Arc<Peers>, commands: Arc<Commands>, config: BootstrapConfig) {
    let node = &*peers.node;
    let initialized = match node.raft.is_initialized().await {
        Ok(initialized) => initialized,
        Err(_) => return,
    };
    let mut upgraded = false;
    if !initialized {
        let hello = HelloRequest {
            initial_members: Some(node.config.members.clone()),
            ..HelloRequest::default()
        };
        let mut silent: BTreeMap<u64, Peer> = node.config.members.clone();
        silent.remove(&node.config.node);
        while !silent.is_empty() {
            for (to, peer) in silent.clone() {
                match peers.send_hello(to, &peer, &hello).await {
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
    propose_bootstrap(&commands, &config, drawn_name(&peers)).await;
}

/// Puts the new ledger on this release, which its first command needs. The leader does that too, but
/// only while every member answers.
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

/// Returns the random part of a new ledger's name. It comes from the id of this node's data folder,
/// which was drawn when the folder was made.
fn drawn_name(peers: &Peers) -> u64 {
    let mut drawn = [0; 8];
    let mut hasher = blake3::Hasher::new();
    hasher.update(peers.folders.own().to_string().as_bytes());
    hasher.finalize_xof().fill(&mut drawn);
    u64::from_le_bytes(drawn)
}

/// Proposes the first command of a new ledger. Every initial member does, and the ledger accepts
/// the first one.
async fn propose_bootstrap(commands: &Commands, config: &BootstrapConfig, drawn: u64) {
    let bootstrap = billing_core::Bootstrap {
        ledger_id: config.ledger_id.clone(),
        no_prior_charges: config.no_prior_charges,
    };
    let within = BootstrapWithin {
        bootstrap,
        ttl_max: config.ttl_max,
    };
    let command = Command::BootstrapNamed(Box::new(BootstrapNamed { within, drawn }));
    loop {
        match commands.propose(Actor::ledger(), command.clone()).await {
            Ok(Ok(_)) => {
                tracing::info!(ledger = %config.ledger_id, "bootstrapped");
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
