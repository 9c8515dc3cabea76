//! Declares all that the rules need of the ledger.

use billing_types::{
    AttemptNumber, AuditEvent, Bound, ChargeAttempt, ClusterTime, FencingToken, InvoiceId,
    Rejection, TtlMs, rule,
};

use crate::session_table::SessionTable;
use crate::slot::{Now, Slot};

/// All that the end of one lease needs. It reaches no other slot.
pub trait SlotHost {
    /// An invoice that the host has lent. A rule calls `as_mut` only to change it.
    type Invoice: AsRef<Slot> + AsMut<Slot>;

    /// Returns the time of the current log entry.
    fn time(&self) -> Now;

    /// Returns the sessions for a change.
    fn sessions_mut(&mut self) -> &mut SessionTable;

    /// Hears that the invoice's lease has ended.
    fn lease_ended(&mut self, invoice: &mut Self::Invoice);

    /// Appends a record to the audit log.
    fn audit(
        &mut self,
        event: AuditEvent,
        invoice: Option<&InvoiceId>,
        token: FencingToken,
        attempt: Option<AttemptNumber>,
    );
}

/// Stores the sessions and the slots.
///
/// When its time advances, the host calls [`crate::expire`], and then [`crate::end_lease`] for each
/// slot whose [`Slot::own_deadline`] has passed. After that, and after each command, it calls
/// [`crate::serve_waiters`] for each invoice whose lease has ended. Once in each log entry, it
/// calls [`crate::prune_ended_sessions`], and last [`SessionTable::finish_entry`].
pub trait Host: SlotHost + Sized {
    /// Returns the limits and switches in force.
    fn settings(&self) -> Settings;

    /// Lends the counters for a grant or a new waiter.
    fn counters(&mut self) -> Counters<'_>;

    /// Returns the sessions.
    fn sessions(&self) -> &SessionTable;

    /// Returns the invoice's slot, or None if the id is unknown or is lent now.
    fn slot(&self, id: &InvoiceId) -> Option<&Slot>;

    /// Lends an invoice to `rule`. An unknown id gets an empty slot.
    fn lend<T>(
        &mut self,
        id: &InvoiceId,
        rule: impl FnOnce(&mut Self, &mut Self::Invoice) -> T,
    ) -> T;

    /// Refuses an invoice that no client may lease, such as a paid one. Ignores whether it is
    /// leased.
    fn check_leasable(&self, id: &InvoiceId) -> Result<(), Rejection>;

    /// Returns the invoice's unresolved attempt as its next holder sees it.
    fn unresolved_view(&self, id: &InvoiceId) -> Option<ChargeAttempt>;
}

/// Two counters of the whole cluster. The host may raise them, as a restore does, and never lowers
/// them.
pub struct Counters<'a> {
    /// The newest fencing token.
    pub token_last: &'a mut FencingToken,
    /// The newest waiter's number in the order of arrival.
    pub ticket_last: &'a mut u64,
}

/// Limits and switches. They must be equal on every replica.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub ttl_max: TtlMs,
    pub answers_kept_max: usize,
    pub leases_per_session_max: usize,
    pub waiters_per_invoice_max: usize,
    pub waiters_per_session_max: usize,
    pub sessions_open_max: usize,
    pub sessions_ended_max: usize,
    /// No lease is granted before this time.
    pub grants_from: ClusterTime,
    /// A waiter whose client has disconnected can return to its place. False only for old logs.
    pub has_absent_waiters: bool,
    /// A repeated `HeldByOther` has the holder's present time left. False only for old logs.
    pub has_aged_refusals: bool,
}

impl Settings {
    /// Refuses a TTL above the cluster's limit. After a restore the ledger grants no lease for that
    /// long, and a longer lease of the lost cluster could outlast the pause.
    pub fn check_ttl(&self, ttl: Option<TtlMs>) -> Result<(), Rejection> {
        let max = self.ttl_max;
        match ttl {
            Some(ttl) if ttl > max => Err(Rejection::InvalidArgument {
                field: "ttl_ms".into(),
                bound: format!("at most {max}, the --ttl-max of this cluster").into(),
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Refuses a new lease while leases from before a bootstrap or restore may still be in use.
    pub fn check_grants_allowed(&self, now: ClusterTime) -> Result<(), Rejection> {
        match now.ms_until(self.grants_from) {
            0 => Ok(()),
            _ if !rule!(RestoreDelaysLeases) => Ok(()),
            in_ms => Err(Rejection::GrantsNotYet { in_ms }),
        }
    }

    /// Refuses one more session if the maximum is open.
    pub fn check_session_bound(&self, sessions: &SessionTable) -> Result<(), Rejection> {
        Bound::SessionsOpen.check(sessions.open_count(), self.sessions_open_max)
    }
}
