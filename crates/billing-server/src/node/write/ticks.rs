//! Moves cluster time forward while the ledger waits for a time-out and no other command does so.

use std::sync::Arc;
use std::time::Duration;

use billing_core::limits::{TICK_MS_IDLE, TICK_MS_MIN};
use billing_core::{Actor, Command};

use super::commands::Commands;

/// While this node leads, proposes a `Tick`, a command that only carries the time, whenever the
/// ledger's time is as old as the ledger allows. An idle cluster with no session, attempt or
/// deadline writes nothing.
pub(crate) async fn run(commands: Arc<Commands>) {
    let node = &*commands.node;
    let mut applied = node.replica.applied();
    let mut ready = node.replica.clock.ready();
    loop {
        // Marked before the state is read, so that an entry applied meanwhile ends the wait below.
        applied.mark_unchanged();
        let time = node
            .leadership()
            .and_then(|own| node.replica.clock.time(own));
        let (needed, ledger_time) = {
            let state = node.replica.state();
            (state.ledger.tick_needed(), state.ledger.now())
        };
        let Some((time, after_ms)) = time.zip(needed) else {
            tokio::select! {
                changed = applied.changed() => if changed.is_err() { return },
                changed = ready.changed() => if changed.is_err() { return },
            }
            continue;
        };
        let left_ms = time.ms_until(ledger_time.plus(after_ms));
        let pause_ms = if left_ms > 0 {
            // A lease with a shorter TTL may be granted meanwhile.
            left_ms.min(TICK_MS_MIN)
        } else if let Err(error) = commands.propose(Actor::ledger(), Command::Tick).await {
            tracing::debug!(%error, "no tick");
            after_ms.min(TICK_MS_IDLE)
        } else {
            continue;
        };
        node.env.clock.sleep(Duration::from_millis(pause_ms)).await;
    }
}
