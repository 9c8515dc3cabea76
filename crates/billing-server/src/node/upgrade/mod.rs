//! Finishes an upgrade: the leader proposes `StartRelease` once every member runs this release.
//! Until then, `releases.rs` keeps commands that a member cannot read out of the log.

pub(super) mod releases;

use std::sync::Arc;
use std::time::Duration;

use billing_core::limits::RELEASE;
use billing_core::{Actor, Command, FinishUpgrade};

use crate::node::peers::Peers;
use crate::node::raft_node::{RaftNode, until_true};
use crate::node::write::commands::Commands;
use crate::node::write::proposals::Answer;

/// Pause before the leader asks the members for their releases again.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// Proposes the end of the upgrade once this node leads and every member runs this release. Runs on
/// every node until then, so that the next leader continues.
pub(crate) async fn run(peers: Arc<Peers>, commands: Arc<Commands>) {
    let node = &*peers.node;
    let mut ready = node.replica.clock.ready();
    let mut closing = node.closing.subscribe();
    let mut last_reason = None;
    loop {
        let leads = ready.borrow_and_update().is_some() && node.leadership().is_some();
        if is_finished(node) {
            return;
        }
        if leads {
            let reason = match outdated_member(&peers).await {
                Some(reason) => reason,
                None => match propose(&commands).await {
                    Ok(Ok(_)) => {
                        tracing::info!(release = RELEASE, "every node is upgraded");
                        return;
                    }
                    Ok(Err(refused)) => refused.to_string(),
                    Err(error) => error.to_string(),
                },
            };
            if last_reason.as_ref() != Some(&reason) {
                tracing::info!(reason, "the upgrade is not finished");
                last_reason = Some(reason);
            }
        }
        tokio::select! {
            biased;
            () = until_true(&mut closing) => return,
            changed = ready.changed() => if changed.is_err() { return },
            () = node.env.clock.sleep(ASK_EVERY), if leads => {}
        }
    }
}

/// Whether the ledger uses this program's release.
pub(crate) fn is_finished(node: &RaftNode) -> bool {
    node.replica.state().ledger.release_in_use() >= RELEASE
}

/// Proposes `StartRelease` for this release, with this node's numbers of invoices and audit records
/// to keep in memory. Call this only if every member runs it.
pub(crate) async fn propose(commands: &Commands) -> Answer {
    let config = &commands.node.config;
    let finish = Command::StartRelease(FinishUpgrade {
        release: RELEASE,
        settled_kept: config.settled_kept,
        audit_kept: config.audit_kept,
    });
    commands.propose(Actor::ledger(), finish).await
}

/// Asks every member. One that does not answer may have been put back to an older release.
async fn outdated_member(peers: &Peers) -> Option<String> {
    let node = &*peers.node;
    for (id, answer) in peers.send_hello_to_each(&node.other_members()).await {
        if let Err(status) = answer {
            let why = status.message();
            return Some(format!("node {id} does not answer: {why}"));
        }
    }
    node.outdated_member()
}
