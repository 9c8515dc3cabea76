//! Proposes the first command of a ledger that was restored from a backup.

use std::sync::Arc;
use std::time::Duration;

use billing_core::{Actor, Command, Evidence};

use crate::node::raft_node::until_true;
use crate::node::write::commands::Commands;

/// Pause before the command is proposed again.
const RETRY_EVERY: Duration = Duration::from_millis(250);

/// Proposes `Restore` while this node leads a ledger that was read from a backup. Returns once the
/// command is applied, and at once for any other ledger. Every node runs this, so that the next
/// leader proposes it when one loses the leadership too early.
pub(crate) async fn run(commands: Arc<Commands>) {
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
