//! Refuses new invoices before the leader's memory is full. Open invoices are in memory on every
//! node, so otherwise all nodes of a cluster would end at the same time.
//!
//! Ended leases, audit records, the log and the newest settled invoices take memory too, but each
//! has a bound of its own, and no payment would free it. So they alone keep an invoice out only
//! when the kernel is about to kill the process.

use std::sync::Arc;
use std::time::Duration;

use billing_core::{InvoiceId, Rejection};
use parking_lot::Mutex;

use super::proposals::{QueuedCommand, refuse};
use crate::memory;
use crate::node::raft_node::RaftNode;
use crate::raft::error::CallError;

/// The bound that a refusal names, and so the end of its message. It has no [`CallError`] of its
/// own, because a follower of 0.8 could not read that.
pub(crate) const MEMORY_FULL: &str = "bytes of memory in use on the leader (--memory-max), so new \
    invoices are refused until others are paid; nothing was charged or recorded";

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// What an open invoice with short ids takes in memory, and the key of an archived one.
const OPEN_INVOICE_BYTES: u64 = 1_000;
const ARCHIVED_INVOICE_BYTES: u64 = 16;
/// Invoices may take this share of the limit although the process is above the limit.
const INVOICE_SHARE_PERCENT: u64 = 10;
/// Invoices have no such share once the process uses this much of the machine's or container's
/// memory. An invoice with long details takes several times [`OPEN_INVOICE_BYTES`], and a settled
/// one is not counted.
const CRITICAL_PERCENT: u64 = 90;

/// How much memory the process uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Usage {
    #[default]
    WithinLimit,
    AboveLimit,
    /// Above the limit, and above [`CRITICAL_PERCENT`].
    Critical,
}

impl Usage {
    /// `total` is the machine's or container's memory, if the kernel reports it.
    fn of(used: u64, max: u64, total: Option<u64>) -> Usage {
        if used <= max {
            Usage::WithinLimit
        } else if total.is_some_and(|total| used > total / 100 * CRITICAL_PERCENT) {
            Usage::Critical
        } else {
            Usage::AboveLimit
        }
    }
}

/// The limit, and the usage at the last check. Clones share both.
#[derive(Clone)]
pub(crate) struct MemoryLimit {
    /// `None`: no limit, as in a simulation.
    max: Option<u64>,
    usage: Arc<Mutex<Usage>>,
}

impl MemoryLimit {
    pub fn new(max: Option<u64>) -> MemoryLimit {
        MemoryLimit {
            max,
            usage: Arc::default(),
        }
    }

    /// Compares the memory of this process with the limit every second, for
    /// [`MemoryLimit::refuse_if_full`], and logs each change. Returns if there is no limit, or the
    /// kernel does not report the memory.
    pub async fn watch(self, node: Arc<RaftNode>) {
        let Some(max) = self.max else {
            return;
        };
        let total = memory::total();
        let mut was_full = false;
        while let Some(used) = memory::used() {
            *self.usage.lock() = Usage::of(used, max, total);
            let is_full = self.is_full(&node, max);
            if is_full != was_full {
                if is_full {
                    tracing::warn!(
                        used,
                        max,
                        "new invoices are refused: this node uses too much memory"
                    )
                } else {
                    tracing::info!(used, max, "new invoices are accepted again")
                }
            }
            was_full = is_full;
            node.env.clock.sleep(CHECK_EVERY).await;
        }
    }

    /// Whether the usage is critical, or is above the limit `max` while invoices take their share.
    fn is_full(&self, node: &RaftNode, max: u64) -> bool {
        let usage = *self.usage.lock();
        if usage != Usage::AboveLimit {
            return usage == Usage::Critical;
        }
        let ledger = &node.replica.state().ledger;
        let invoice_bytes = ledger.unarchivable_count() * OPEN_INVOICE_BYTES
            + ledger.archived_count() * ARCHIVED_INVOICE_BYTES;
        invoice_bytes >= max / 100 * INVOICE_SHARE_PERCENT
    }

    /// While the memory is full, answers `Overloaded` to the commands that add an invoice, and
    /// returns the others.
    pub fn refuse_if_full(&self, node: &RaftNode, batch: Vec<QueuedCommand>) -> Vec<QueuedCommand> {
        let Some(max) = self.max.filter(|max| self.is_full(node, *max)) else {
            return batch;
        };
        // A lease alone does not make an id an invoice.
        let is_unknown = |id: &InvoiceId| {
            let ledger = &node.replica.state().ledger;
            ledger.archived_number(id).is_none()
                && matches!(
                    ledger.own_invoice(id, None),
                    Err(Rejection::NotFound { .. })
                )
        };
        let (refused, passed): (Vec<_>, Vec<_>) = batch
            .into_iter()
            .partition(|queued| queued.command.adds_invoice(is_unknown));
        let error = CallError::Overloaded {
            bound: MEMORY_FULL.to_owned(),
            max,
        };
        refuse(refused, &error);
        passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_critical_only_above_the_limit_and_near_the_end_of_the_memory() {
        let total = Some(1_000);
        assert_eq!(Usage::of(800, 800, total), Usage::WithinLimit);
        assert_eq!(Usage::of(900, 800, total), Usage::AboveLimit);
        assert_eq!(Usage::of(901, 800, total), Usage::Critical);
        assert_eq!(Usage::of(901, 950, total), Usage::WithinLimit);
        assert_eq!(Usage::of(901, 800, None), Usage::AboveLimit);
    }
}
