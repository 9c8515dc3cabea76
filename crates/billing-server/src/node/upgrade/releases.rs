//! Proposes no command that a member cannot read. Until the upgrade is finished, a command of a
//! release that is not in use yet is replaced by its older form, or refused. A ledger below
//! [`OLDEST_SERVED`] takes no command of a client.

use billing_core::release::{OLDEST_SERVED, RELEASE};
use billing_core::{Command, Ledger};
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::node::raft_node::RaftNode;
use crate::node::write::proposals::{QueuedCommand, refuse};
use crate::raft::error::CallError;

/// Whether the ledger is too old to be served before its upgrade is finished. An empty ledger is
/// not, because its node may only have to catch up.
pub(crate) fn awaits_upgrade(ledger: &Ledger) -> bool {
    ledger.release_in_use() < OLDEST_SERVED && ledger.ledger_id().is_some()
}

impl RaftNode {
    /// Records the release that `node` names in a call or an answer, and refuses one that is too
    /// old.
    pub fn check_release(&self, node: u64, metadata: &MetadataMap) -> Result<(), Status> {
        let is_member = |id| self.members().contains_key(&id);
        self.releases.record(node, metadata, is_member);
        self.releases.check(node)
    }

    /// Returns a message that names a member which runs an older release, or has not named its
    /// release. `None`: every member understands this program's commands.
    pub fn outdated_member(&self) -> Option<String> {
        let others = self.other_members();
        let release = |id: &u64| self.releases.of(*id);
        let is_older = |id: &&u64| release(id).is_some_and(|known| known < RELEASE);
        if let Some(older) = others.keys().find(is_older) {
            return Some(format!(
                "node {older} runs an older release: upgrade it first"
            ));
        }
        let silent = others.keys().find(|id| release(id).is_none())?;
        Some(format!(
            "node {silent} has not named its release: start it, or remove it from the cluster"
        ))
    }

    /// Returns the refusal of a call that must wait for the end of the upgrade.
    pub fn upgrade_unfinished(&self) -> CallError {
        let why = self.outdated_member();
        let why = why.as_deref().unwrap_or("try again in a moment");
        CallError::not_applied(format!(
            "this call works once the upgrade of the cluster is finished: {why}"
        ))
    }

    fn release_in_use(&self) -> u32 {
        self.replica.state().ledger.release_in_use()
    }
}

/// On the leader: returns the commands that may be proposed under the release in use, and refuses
/// the others. The leader has applied all entries of earlier leaders, so it knows whether the
/// upgrade is finished.
pub(crate) fn as_every_node_understands(
    node: &RaftNode,
    batch: Vec<QueuedCommand>,
) -> Vec<QueuedCommand> {
    let release = node.release_in_use();
    if release >= OLDEST_SERVED {
        return in_release(node, batch, release);
    }
    let (taken, refused) = batch.into_iter().partition(|queued| {
        matches!(
            queued.command,
            Command::StartRelease(_) | Command::Restore(_)
        )
    });
    refuse(refused, &node.upgrade_unfinished());
    taken
}

/// On a follower: returns the commands that `leader` can read, and refuses the others. The leader
/// decides whether they may be proposed, because this node may not know yet that the upgrade is
/// finished.
pub(crate) fn as_leader_understands(
    node: &RaftNode,
    leader: u64,
    batch: Vec<QueuedCommand>,
) -> Vec<QueuedCommand> {
    let named = node.releases.of(leader).unwrap_or(OLDEST_SERVED);
    in_release(node, batch, named.max(node.release_in_use()))
}

/// Replaces each command that `release` cannot read by its older form, and refuses a command
/// without one. `StartRelease` passes, because a node proposes it only if every member can read it.
fn in_release(node: &RaftNode, mut batch: Vec<QueuedCommand>, release: u32) -> Vec<QueuedCommand> {
    if release >= RELEASE {
        return batch;
    }
    for mut queued in std::mem::take(&mut batch) {
        if !matches!(queued.command, Command::StartRelease(_)) {
            let replaced = match queued.command.clone().in_release(release) {
                Some(readable) => queued.replace(readable),
                None => Err(node.upgrade_unfinished()),
            };
            if let Err(error) = replaced {
                queued.answer(Err(error));
                continue;
            }
        }
        batch.push(queued);
    }
    batch
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use billing_core::{Actor, BootstrapNamed, BootstrapWithin, LedgerId, TtlMs};
    use billing_env::Env;

    use super::*;
    use crate::node::FailStop;
    use crate::node::tests::start_without_leader;
    use crate::node::write::proposals::proposal_queue;

    #[tokio::test]
    async fn a_command_of_a_release_that_is_not_in_use_is_not_applied()
    -> Result<(), Box<dyn std::error::Error>> {
        let folder = tempfile::tempdir()?;
        let (node, _) = start_without_leader(folder.path(), FailStop::new(|_| {})).await?;
        let within = BootstrapWithin {
            bootstrap: billing_core::Bootstrap {
                ledger_id: LedgerId::new("demo")?,
                no_prior_charges: true,
            },
            ttl_max: TtlMs::MAX,
        };
        let newer = Command::BootstrapNamed(Box::new(BootstrapNamed { within, drawn: 7 }));
        let release = newer.min_release() - 1;
        let (queue, mut batches) = proposal_queue();
        let _tick = queue.push(Actor::ledger(), Command::Tick)?;
        let pending = queue.push(Actor::ledger(), newer)?;

        let batch = batches.next().await.unwrap_or_default();
        let left = in_release(&node.running.node, batch, release);
        let left: Vec<Command> = left.into_iter().map(|queued| queued.command).collect();
        assert_eq!(left, [Command::Tick]);
        assert_matches!(
            pending.answer(&Env::real(), node.call_timeout()).await,
            Err(CallError::NotApplied { reason }) if reason.contains("once the upgrade")
        );
        node.shutdown().await;
        Ok(())
    }
}
