//! Remembers that a later restore has replaced this cluster. The leader then refuses most commands
//! before they reach the log: see [`crate::Command::is_taken_when_replaced`].

use billing_types::{
    AuditEvent, Detail, Evidence, Rejection, Reply, Restore, RestoredCluster, rule,
};

use crate::ledger::Ledger;

impl Ledger {
    /// The later restore for which this cluster has stopped.
    #[must_use]
    pub fn replaced_by(&self) -> Option<&RestoredCluster> {
        self.cx.extension.replaced_by.as_deref()
    }

    /// Whether `other` was restored after this cluster began, or is back after an operator has
    /// given it up. A ledger that awaits its own bootstrap or restore has not begun yet.
    #[must_use]
    pub fn must_stop_for(&self, other: &RestoredCluster) -> bool {
        let is_back = self.cx.extension.given_up_cluster.as_ref() == Some(&other.name);
        self.ledger_id().is_some()
            && !self.awaits_restore()
            && (other.token_last > self.token_last() || is_back)
            && rule!(ReplacedClusterStops)
    }

    /// Records the stop, and ends all sessions, so that no waiter gets a lease.
    pub(super) fn stop_as_replaced(&mut self, other: &RestoredCluster) -> Reply {
        if self.must_stop_for(other) && self.replaced_by().is_none() {
            let words = format!("the cluster has stopped, because {other} has replaced it");
            let reason = Detail::stored(&words);
            // The token tells `recover` when the other cluster began.
            self.cx.append_audit(
                AuditEvent::Postponed { reason },
                None,
                other.token_last,
                None,
            );
            self.cx.scalars.charges_allowed = false;
            self.cx.extension.replaced_by = Some(Box::new(other.clone()));
            billing_leases::end_all_sessions(self);
        }
        Reply::Done
    }

    /// Puts a stopped cluster back into service as a restore does, because it does not know the
    /// other cluster's leases and charges.
    pub(super) fn lift_stop(&mut self, evidence: &Evidence) -> Result<Reply, Rejection> {
        if let Some(other) = self.cx.extension.replaced_by.take() {
            self.cx.scalars.token_last = other.token_last.max(self.token_last());
            self.restore(&Restore {
                reason: evidence.clone(),
            })?;
            self.cx.extension.given_up_cluster = Some(other.name);
        }
        Ok(Reply::Done)
    }
}
