//! Proposes no command that a member cannot read. Until the upgrade is finished, a command of a
//! release that is not in use yet is replaced by its nearest older form, or refused.

use billing_core::Command;
use billing_core::limits::RELEASE;

use crate::node::raft_node::RaftNode;
use crate::node::write::proposals::QueuedCommand;
use crate::raft::error::CallError;

impl RaftNode {
    /// Records the release that a member has named. Forgets nodes that are members no more, so the
    /// map stays as small as the membership.
    pub fn record_release(&self, member: u64, release: u32) {
        let mut known = self.releases.lock();
        if known.insert(member, release).is_none() {
            let members = self.members();
            known.retain(|id, _| *id == member || members.contains_key(id));
        }
    }

    /// Returns the release that `member` named last, if this node has heard from it.
    pub fn release_of(&self, member: u64) -> Option<u32> {
        self.releases.lock().get(&member).copied()
    }

    /// Returns a message that names a member which runs an older release, or has not named its
    /// release. `None`: every member understands this program's commands.
    pub fn outdated_member(&self) -> Option<String> {
        let members = self.members();
        let others = || members.keys().filter(|id| **id != self.config.node);
        let release = |id: &u64| self.release_of(*id);
        if let Some(older) = others().find(|id| release(id).is_some_and(|known| known < RELEASE)) {
            return Some(format!(
                "node {older} runs an older release: upgrade it first"
            ));
        }
        let silent = others().find(|id| release(id).is_none())?;
        Some(format!(
            "node {silent} has not named its release: start it, or remove it from the cluster"
        ))
    }

    fn release_in_use(&self) -> u32 {
        self.replica.state().ledger.release_in_use()
    }
}

/// On the leader: replaces each command that is newer than the release in use by its older form.
/// Refuses one without such a form, and leaves it out of the returned batch. The commands that
/// finish an upgrade always pass. The leader has applied all entries of earlier leaders, so it
/// knows whether the upgrade is finished.
pub(crate) fn as_every_node_understands(
    node: &RaftNode,
    batch: Vec<QueuedCommand>,
) -> Vec<QueuedCommand> {
    // Only nodes that know every member's release propose the end of an upgrade. An initial member
    // of version 0.2 may forward `FinishUpgrade`.
    let is_checked = |command: &Command| {
        !matches!(
            command,
            Command::FinishUpgrade(_) | Command::StartRelease(_)
        )
    };
    in_release(node, batch, || node.release_in_use(), is_checked)
}

/// On a follower: replaces each command that `leader` cannot read by its older form. Refuses one
/// without such a form, and leaves it out of the returned batch. A leader that understands the
/// commands decides itself whether they may be proposed; this node may not know yet that the
/// upgrade is finished.
pub(crate) fn as_leader_understands(
    node: &RaftNode,
    leader: u64,
    batch: Vec<QueuedCommand>,
) -> Vec<QueuedCommand> {
    let understood = || {
        let named = node.release_of(leader).unwrap_or(1);
        named.max(node.release_in_use())
    };
    in_release(node, batch, understood, |_| true)
}

/// Replaces each checked command that `release` cannot read by its nearest older form. Refuses a
/// command without one.
fn in_release(
    node: &RaftNode,
    mut batch: Vec<QueuedCommand>,
    release: impl FnOnce() -> u32,
    is_checked: impl Fn(&Command) -> bool,
) -> Vec<QueuedCommand> {
    // Batches of leases take no lock here.
    if batch.iter().all(|queued| queued.command.min_release() == 1) {
        return batch;
    }
    let release = release();
    for mut queued in std::mem::take(&mut batch) {
        if queued.command.min_release() > release && is_checked(&queued.command) {
            let replaced = match queued.command.clone().in_release(release) {
                Some(older) => queued.replace(older),
                None => Err(CallError::not_applied(why_to_wait(node))),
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

fn why_to_wait(node: &RaftNode) -> String {
    let why = node
        .outdated_member()
        .unwrap_or_else(|| "try again in a moment".to_owned());
    format!("this call works once the upgrade of the cluster is finished: {why}")
}

#[cfg(test)]
mod tests {
    use billing_core::{Actor, Evidence, PauseProvider, ProviderId, SubmitInvoice};
    use billing_env::Env;

    use super::*;
    use crate::node::FailStop;
    use crate::node::tests::start_without_leader;
    use crate::node::write::proposals::proposal_queue;

    #[tokio::test]
    async fn an_old_leader_gets_only_commands_that_it_can_read()
    -> Result<(), Box<dyn std::error::Error>> {
        let folder = tempfile::tempdir()?;
        let (node, _) = start_without_leader(folder.path(), FailStop::new(|_| {})).await?;
        let raft_node = &*node.running.node;
        let submit = SubmitInvoice::try_from(billing_proto::v1::Invoice {
            invoice_id: "inv-7".to_owned(),
            customer_id: "cus-1".to_owned(),
            amount_minor: 500,
            currency: "EUR".to_owned(),
            ..Default::default()
        })?;
        let pause = Command::PauseCharges(PauseProvider {
            provider: ProviderId::new("*")?,
            paused: true,
            reason: Evidence::new("an outage")?,
        });
        let sent = [Command::SubmitOrCorrect(submit.clone()), pause];
        let (queue, mut batches) = proposal_queue();
        let mut batch = async || {
            let pending = sent.clone().map(|sent| queue.push(Actor::ledger(), sent));
            (pending, batches.next().await.unwrap_or_default())
        };
        let commands =
            |batch: Vec<QueuedCommand>| batch.into_iter().map(|queued| queued.command).collect();

        // A leader of release 2 reads both commands, even if this node is newer.
        raft_node.record_release(2, 2);
        let (_pending, queued) = batch().await;
        let left: Vec<Command> = commands(as_leader_understands(raft_node, 2, queued));
        assert_eq!(left, sent);

        // The operator has put the leader back to the first release.
        raft_node.record_release(2, 1);
        let ([_submitted, paused], queued) = batch().await;
        let left: Vec<Command> = commands(as_leader_understands(raft_node, 2, queued));
        assert_eq!(left, [Command::SubmitInvoice(submit)]);
        let refused = paused?.answer(&Env::real(), node.call_timeout()).await;
        assert!(
            matches!(&refused, Err(CallError::NotApplied { reason }) if reason.contains("node 2 runs an older release")),
            "{refused:?}"
        );
        node.shutdown().await;
        Ok(())
    }
}
