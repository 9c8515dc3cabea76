//! Lets the ledger announce the invoices that need a person although no command has changed them:
//! their worker has gone, or their application has been silent for too long.

use std::sync::Arc;
use std::time::Duration;

use billing_core::limits::PAGE_MAX;
use billing_core::release::JOURNAL;
use billing_core::{Actor, Collection, Command, InvoiceId, Ledger, Stamp, WallTime};
use billing_env::MonoTime;

use super::commands::Commands;

/// The pause between two looks at the ledger.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// A further pause for each page of records that a look has read: 50 s for a million invoices.
const PAUSE_PER_PAGE: Duration = Duration::from_millis(50);
/// How long a cluster-wide reason must last before it is announced for each invoice. A worker's
/// restart takes less.
const CLUSTER_WIDE_AFTER: Duration = Duration::from_secs(300);
/// The most invoices of one command. The longest ids then take 13 of a log entry's 48 KiB.
const COMMAND_INVOICES_MAX: usize = 100;
/// The most invoices of one look. The next look finds the others.
const LOOK_INVOICES_MAX: usize = 10_000;

/// The invoices that one look has found.
#[derive(Default)]
struct Found {
    ready: Vec<InvoiceId>,
    cluster_wide: Vec<InvoiceId>,
    /// The due date of one of `cluster_wide` has passed while the ledger's time stood still.
    is_ledger_behind: bool,
    pages: u32,
}

/// While this node leads, looks for such invoices and proposes `AnnounceNeeds`. Writes nothing while
/// there is no news.
pub(crate) async fn run(commands: Arc<Commands>) {
    let node = &*commands.node;
    let clock = &node.env.clock;
    let mut pause = LOOK_EVERY;
    let mut cluster_wide_since: Option<MonoTime> = None;
    loop {
        clock.sleep(pause).await;
        let stamp = node
            .leadership()
            .and_then(|own| node.replica.clock.stamp(own));
        let copy = stamp.and_then(|stamp| {
            let state = node.replica.state();
            let is_upgraded = state.ledger.release_in_use() >= JOURNAL;
            is_upgraded.then(|| (state.ledger.clone(), wall_earliest(&stamp)))
        });
        let mut found = match copy {
            Some((ledger, wall)) => look(&ledger, wall).await,
            None => Found::default(),
        };
        pause = LOOK_EVERY + PAUSE_PER_PAGE * found.pages;
        let now = clock.monotonic();
        cluster_wide_since =
            (!found.cluster_wide.is_empty()).then(|| cluster_wide_since.unwrap_or(now));
        if cluster_wide_since.is_some_and(|since| now.since(since) >= CLUSTER_WIDE_AFTER) {
            found.ready.append(&mut found.cluster_wide);
        }
        let announcements = found
            .ready
            .chunks(COMMAND_INVOICES_MAX)
            .map(|ids| Command::AnnounceNeeds(ids.to_vec()));
        let tick = found.is_ledger_behind.then_some(Command::Tick);
        for command in announcements.chain(tick) {
            if let Err(error) = commands.propose(Actor::ledger(), command).await {
                tracing::debug!(%error, "needs are not announced");
                break;
            }
        }
    }
}

/// Returns the time by which the ledger would judge a command with this stamp. By a later time, the
/// leader would propose the same needs again and again, and the ledger would see none of them.
fn wall_earliest(stamp: &Stamp) -> WallTime {
    let ahead_ms = stamp.wall_jumped_ms.max(0).unsigned_abs();
    WallTime(stamp.wall.0.saturating_sub(ahead_ms))
}

async fn look(ledger: &Ledger, wall: WallTime) -> Found {
    let mut found = Found::default();
    for (nth, news) in ledger.unannounced(wall).enumerate() {
        if let Some((id, case)) = news {
            let reason = case.and_then(Collection::reason);
            let list = if reason.is_some_and(|reason| reason.is_cluster_wide()) {
                found.is_ledger_behind |= ledger.is_due_later(id);
                &mut found.cluster_wide
            } else {
                &mut found.ready
            };
            if list.len() < LOOK_INVOICES_MAX {
                list.push(id.clone());
            }
        }
        if (nth + 1).is_multiple_of(PAGE_MAX) {
            found.pages += 1;
            tokio::task::yield_now().await;
        }
    }
    found
}
