//! Advances cluster time, ends everything whose deadline has passed, and says how often the leader
//! must tick. No write is safe because of a clock. See docs/internals/time.md.

use billing_leases::LeaseEnd;
use billing_types::limits::{TICK_MS_DISTANT, TICK_MS_IDLE, TICK_MS_MIN};
use billing_types::{AuditEvent, ClusterTime, InvoiceStatus, Rejection, SessionId};

use crate::ledger::Ledger;
use crate::ledger::attempt::review_if_unanswered;
use crate::ledger::lease::end_lease;
use crate::ledger::record::{Context, InvoiceHandle};

/// Advances the cluster time to `proposed`, and never turns it back. The stamp of a new leader
/// may be lower than the time applied so far.
pub(crate) fn advance(cx: &mut Context, proposed: ClusterTime) {
    cx.scalars.now = cx.scalars.now.max(proposed);
}

impl Ledger {
    /// Ends everything whose deadline has passed: waiters, then sessions, then the leases with a
    /// TTL of their own and the other deadlines of invoices. Grants the freed leases only after all
    /// of that. Last, forgets the ids of sessions that ended long ago.
    ///
    /// The other deadlines end a back-off or a wait for the provider, or move an unanswered attempt
    /// to REVIEW.
    pub(crate) fn expire(&mut self) {
        let now = self.cx.scalars.now;
        billing_leases::expire(self);
        while let Some(((at, invoice), ())) = self.index.invoice_deadlines.first() {
            let invoice = invoice.clone();
            if *at > now {
                break;
            }
            self.with_existing_invoice(&invoice, end_invoice_deadline);
        }
        self.serve_freed_invoices();
        billing_leases::prune_ended_sessions(self);
    }

    /// Returns how many milliseconds after the last log entry the leader must propose a tick, or
    /// None if no deadline is pending. A change of the leader loses the time since that entry, so
    /// this also limits how late a deadline can be.
    ///
    /// Each deadline of an invoice needs a tick after a tenth of the time that is left, within 1
    /// and 10 s. Waiters, invoices in doubt, and the wait for the first lease after a bootstrap or
    /// restore need one tick a second.
    #[must_use]
    pub fn tick_needed(&self) -> Option<u64> {
        let now = self.cx.scalars.now;
        let for_invoices = self
            .index
            .invoice_deadlines
            .first()
            .map(|((at, _), ())| (now.ms_until(*at) / 10).clamp(TICK_MS_IDLE, TICK_MS_DISTANT));
        let is_awaited = self.cx.sessions.waiter_count() > 0
            || self.index.count(InvoiceStatus::InDoubt) > 0
            || self.cx.scalars.grants_from > now;
        let for_waits = is_awaited.then_some(TICK_MS_IDLE);
        [self.tick_needed_for_ttls(), for_invoices, for_waits]
            .into_iter()
            .flatten()
            .min()
    }

    /// While any lease is held or awaited, returns a tenth of the shortest TTL. Otherwise no client
    /// waits for the end of a session, and one tick at its deadline is enough. At least 100 ms.
    fn tick_needed_for_ttls(&self) -> Option<u64> {
        let index = &self.index;
        let has_leases = index.count(InvoiceStatus::Processing) > 0
            || index.count(InvoiceStatus::Charging) > 0
            || self.cx.sessions.waiter_count() > 0;
        let after_ms = if has_leases {
            self.cx.sessions.shortest_ttl()?.get() / 10
        } else {
            self.cx
                .scalars
                .now
                .ms_until(self.cx.sessions.next_deadline()?)
        };
        Some(after_ms.max(TICK_MS_MIN))
    }

    /// Returns the rejection for a keep-alive of this session, or None if the session is open.
    /// Before the bootstrap and during a restore, every keep-alive is refused.
    pub(crate) fn keep_alive_refusal(&self, id: SessionId) -> Option<Rejection> {
        if self.awaits_restore() || self.cx.scalars.ledger_id.is_none() {
            return Some(Rejection::NotBootstrapped);
        }
        (!self.cx.sessions.is_open(id)).then(|| self.cx.sessions.not_open(id))
    }

    /// Passes each invoice whose lease has ended to its first waiter.
    ///
    /// First moves the invoice to REVIEW if only an operator can resolve its attempt. Removes the
    /// record of an id that was only leased and has no waiter.
    pub(crate) fn serve_freed_invoices(&mut self) {
        if self.cx.effects.freed.is_empty() {
            return;
        }
        let actor = std::mem::replace(&mut self.cx.actor, self.cx.ledger_actor.clone());
        for id in std::mem::take(&mut self.cx.effects.freed) {
            // An id that was freed twice may be removed already.
            if self.remove_if_unneeded(&id)
                || self.with_invoice(&id, review_if_unanswered).is_none()
            {
                continue;
            }
            billing_leases::serve_waiters(self, &id);
            self.remove_if_unneeded(&id);
        }
        self.cx.actor = actor;
    }
}

/// Handles an invoice whose `IndexEntries::deadline` has passed. Depending on the status, that
/// ends its lease, its wait for the provider or its back-off, or moves it to REVIEW.
fn end_invoice_deadline(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let now = cx.scalars.now;

    match invoice.status() {
        InvoiceStatus::Processing | InvoiceStatus::Charging => {
            end_lease(cx, invoice, &LeaseEnd::OwnTtlExpired)
        }
        InvoiceStatus::Waiting => {
            let changed = invoice.change();
            changed.waiting_until = None;
            // No back-off, because the provider has named this time.
            changed.next_try = now;
            cx.audit_invoice(&invoice.id, AuditEvent::WaitingEnded);
            review_if_unanswered(cx, invoice);
        }
        InvoiceStatus::InDoubt => review_if_unanswered(cx, invoice),
        // Only the index entries change.
        InvoiceStatus::Pending
        | InvoiceStatus::Review
        | InvoiceStatus::Paid
        | InvoiceStatus::Failed
        | InvoiceStatus::Cancelled => {}
    }
}
