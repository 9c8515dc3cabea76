//! Refuses new invoices before the leader's memory is full. Open invoices are in memory on every
//! node, so otherwise all nodes of a cluster would end at the same time.
//!
//! Ended leases, audit records, the log and the newest settled invoices take memory too, but each
//! has a bound of its own, and no payment would free it. So they alone never keep an invoice out.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use billing_core::Command;

use super::proposals::{QueuedCommand, refuse};
use crate::memory;
use crate::node::raft_node::RaftNode;
use crate::raft::error::CallError;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// What an open invoice with short ids takes in memory, and the key of an archived one.
const OPEN_INVOICE_BYTES: u64 = 1_000;
const ARCHIVED_INVOICE_BYTES: u64 = 16;
/// Invoices may always take this share of the limit. The default limit leaves twice as much of the
/// machine's memory free.
const INVOICE_SHARE_PERCENT: u64 = 10;

/// The limit, and whether the leader's memory is above it. Clones share both.
#[derive(Clone)]
pub(crate) struct MemoryLimit {
    /// `None`: no limit, as in a simulation.
    max: Option<u64>,
    is_exceeded: Arc<AtomicBool>,
}

impl MemoryLimit {
    pub fn new(max: Option<u64>) -> MemoryLimit {
        MemoryLimit {
            max,
            is_exceeded: Arc::default(),
        }
    }

    /// Compares the memory of this process with the limit every second, for
    /// [`MemoryLimit::refuse_if_full`], and logs each change. Returns if there is no limit, or the
    /// kernel does not report the memory.
    pub async fn watch(self, node: Arc<RaftNode>) {
        let Some(max) = self.max else {
            return;
        };
        let mut was_full = false;
        while let Some(used) = memory::used() {
            self.is_exceeded.store(used > max, Ordering::Relaxed);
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

    /// Whether the process is above the limit `max`, and invoices take their share of it.
    fn is_full(&self, node: &RaftNode, max: u64) -> bool {
        if !self.is_exceeded.load(Ordering::Relaxed) {
            return false;
        }
        let ledger = &node.replica.state().ledger;
        let invoice_bytes = ledger.unarchivable_count() * OPEN_INVOICE_BYTES
            + ledger.archived_count() * ARCHIVED_INVOICE_BYTES;
        invoice_bytes >= max / 100 * INVOICE_SHARE_PERCENT
    }

    /// While the memory is full, answers `Overloaded` to every submission, and to the commands that
    /// state a debt or request a charge for an unknown invoice. Returns the other commands.
    pub fn refuse_if_full(&self, node: &RaftNode, batch: Vec<QueuedCommand>) -> Vec<QueuedCommand> {
        let Some(max) = self.max.filter(|max| self.is_full(node, *max)) else {
            return batch;
        };
        let is_unknown = |id: &billing_core::InvoiceId| {
            let ledger = &node.replica.state().ledger;
            ledger.invoice_view(id).is_none() && ledger.archived_number(id).is_none()
        };
        let is_new = |queued: &QueuedCommand| match &queued.command {
            Command::SubmitInvoice(_) | Command::SubmitOrCorrect(_) => true,
            // A worker must be able to lower and close known invoices, or it cannot charge them.
            Command::ReportRow(row) => is_unknown(&row.submit.invoice),
            Command::StateDebt(debt) => is_unknown(&debt.submit.invoice),
            Command::RequestAmount(asked) => is_unknown(&asked.request.submit.invoice),
            Command::RequestCharge(request) => is_unknown(&request.submit.invoice),
            // Payments, settlements and cancellations pass for unknown ids, too. If a payment of 80
            // or a cancellation were lost, a worker would charge the 80 once the debt is stated.
            _ => false,
        };
        let (refused, passed): (Vec<_>, Vec<_>) = batch.into_iter().partition(is_new);
        let error = CallError::Overloaded {
            bound: "bytes of memory in use on the leader, so new invoices are refused until others are paid".to_owned(),
            max,
        };
        refuse(refused, &error);
        passed
    }
}
