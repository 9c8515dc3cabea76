//! Advances cluster time, ends everything whose deadline has passed, and says how often the leader
//! must tick. No write is safe because of a clock. See docs/internals/time.md.

use super::leases::LeaseEnd;
use crate::audit::AuditEvent;
use crate::digest::{Tag, digest};
use crate::ids::{ClusterTime, FencingToken, Seq, SessionId};
use crate::ledger::Ledger;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Lease, Session};
use crate::limits::{IMPLICIT_REMEMBERED_MS, TICK_MS_DISTANT, TICK_MS_IDLE, TICK_MS_MIN};
use crate::rejection::Rejection;
use crate::reply::InvoiceStatus;
use crate::rule;

impl Ledger {
    /// Advances the cluster time to `proposed`, and never turns it back. The stamp of a new leader
    /// may be lower than the time applied so far.
    pub(crate) fn advance(&mut self, proposed: ClusterTime) {
        self.scalars.now = self.scalars.now.max(proposed);
    }

    /// Ends everything whose deadline has passed: waiters, then sessions, then the leases with a
    /// TTL of their own and the other deadlines of invoices. Grants the freed leases only after all
    /// of that. Last, forgets the ids of sessions that ended long ago.
    ///
    /// The other deadlines end a back-off or a wait for the provider, or move an unanswered attempt
    /// to REVIEW. A waiter without a session of its own only leaves its queue when its TTL is over,
    /// and a retry returns to the same place.
    pub(crate) fn expire(&mut self) {
        let now = self.scalars.now;
        while let Some(((deadline, _), (session, seq))) = self.index.waiter_deadlines.first() {
            let session = *session;
            let seq = *seq;
            if *deadline > now {
                break;
            }
            self.time_out_waiter(session, seq);
        }
        let due = if rule!(SessionsLastTheirTtl) {
            now
        } else {
            now.plus(1_000)
        };
        while let Some(((deadline, session), ())) = self.index.session_deadlines.first() {
            let session = *session;
            if *deadline > due {
                break;
            }
            if self.is_implicit_waiter(session) {
                self.mark_absent(session, Seq::FIRST);
                continue;
            }
            self.append_ledger_audit(AuditEvent::SessionExpired { session });
            self.end_session(session, &LeaseEnd::SessionExpired);
        }
        while let Some(((at, invoice), ())) = self.index.invoice_deadlines.first() {
            let invoice = invoice.clone();
            if *at > now {
                break;
            }
            self.with_existing_invoice(&invoice, Self::end_invoice_deadline);
        }
        self.serve_freed_invoices();
        self.prune_ended_sessions();
    }

    /// Handles an invoice whose `IndexEntries::deadline` has passed. Depending on the status, that
    /// ends its lease, its wait for the provider or its back-off, or moves it to REVIEW.
    fn end_invoice_deadline(&mut self, invoice: &mut InvoiceHandle) {
        let now = self.scalars.now;

        match invoice.status() {
            InvoiceStatus::Processing | InvoiceStatus::Charging => {
                self.end_lease(invoice, &LeaseEnd::OwnTtlExpired)
            }
            InvoiceStatus::Waiting => {
                let changed = invoice.change();
                changed.waiting_until = None;
                // No back-off, because the provider has named this time.
                changed.next_try = now;
                self.append_audit(
                    AuditEvent::WaitingEnded,
                    Some(&invoice.id),
                    FencingToken::NONE,
                    None,
                );
                self.review_if_unanswered(invoice);
            }
            InvoiceStatus::InDoubt => self.review_if_unanswered(invoice),
            // Only the index entries change.
            InvoiceStatus::Pending
            | InvoiceStatus::Review
            | InvoiceStatus::Paid
            | InvoiceStatus::Failed
            | InvoiceStatus::Cancelled => {}
        }
    }

    /// Forgets the ids of implicit sessions, which the ledger opens for a single lease, 10 minutes
    /// after their end. Also forgets the oldest ids of each kind of session if there are too many.
    fn prune_ended_sessions(&mut self) {
        let now = self.scalars.now;
        let max = self.config.sessions_ended_max;
        while let Some(oldest) = self.ended.implicit.oldest()
            && (oldest.at.plus(IMPLICIT_REMEMBERED_MS) <= now || self.ended.implicit.len() > max)
        {
            self.forget_ended_session(oldest.id);
        }
        while self.ended.opened.len() > max
            && let Some(oldest) = self.ended.opened.oldest()
        {
            self.forget_ended_session(oldest.id);
        }
    }

    /// Removes an ended session from its queue and from the state hash.
    pub(super) fn forget_ended_session(&mut self, session: SessionId) {
        if let Some(ended) = self.ended.remove(&session) {
            let old = digest(Tag::Ended, &ended, &mut self.context.scratch);
            self.digests = self.digests.wrapping_sub(old);
        }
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
        let now = self.scalars.now;
        let for_invoices = self
            .index
            .invoice_deadlines
            .first()
            .map(|((at, _), ())| (now.ms_until(*at) / 10).clamp(TICK_MS_IDLE, TICK_MS_DISTANT));
        let is_awaited = !self.index.waiter_deadlines.is_empty()
            || self.index.count(InvoiceStatus::InDoubt) > 0
            || self.scalars.grants_from > now;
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
            || !index.waiter_deadlines.is_empty();
        let after_ms = if has_leases {
            let (shortest, _) = index.ttls.first_key_value()?;
            shortest.get() / 10
        } else {
            let ((deadline, _), ()) = index.session_deadlines.first()?;
            self.scalars.now.ms_until(*deadline)
        };
        Some(after_ms.max(TICK_MS_MIN))
    }

    /// Returns the rejection that names the invoice's holder, or `LeaseEnded` if it has none.
    pub(crate) fn held_by_other(&self, invoice: &Invoice) -> Rejection {
        match self.lease_view(invoice) {
            Some(view) => Rejection::HeldByOther {
                invoice: view.invoice,
                holder: view.holder,
                expires_in_ms: view.expires_in_ms,
            },
            None => Rejection::LeaseEnded {
                invoice: invoice.id.clone(),
                token: invoice.token_last,
            },
        }
    }

    /// Returns when the lease expires: at its own deadline or its session's, whichever is first.
    pub(super) fn lease_deadline(&self, lease: &Lease, session: &Session) -> ClusterTime {
        match (session.deadline, lease.own) {
            (Some(session), Some(own)) => session.min(own.deadline),
            (Some(session), None) => session,
            (None, Some(own)) => own.deadline,
            (None, None) => self.scalars.now,
        }
    }
}
