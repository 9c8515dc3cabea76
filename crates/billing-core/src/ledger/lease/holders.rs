//! Lets the ledger's other rules read and end a lease, and passes a freed invoice on.

use billing_leases::LeaseEnd;

use crate::ids::{FencingToken, SessionId};
use crate::ledger::Ledger;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::rejection::Rejection;
use crate::reply::{LeaseView, ReviewReason, SessionView};

impl Ledger {
    /// Returns an open session as clients see it, or None if it is unknown or has ended.
    #[must_use]
    pub fn session_view(&self, id: SessionId) -> Option<SessionView> {
        self.sessions.session_view(id, self.scalars.now)
    }

    /// Returns the invoice's lease as clients see it, or None if the invoice is free.
    pub(crate) fn lease_view(&self, invoice: &Invoice) -> Option<LeaseView> {
        self.sessions
            .lease_view(&invoice.id, &invoice.slot, self.scalars.now)
    }

    /// Returns the rejection that names the invoice's holder, or `LeaseEnded` if it has none.
    pub(crate) fn held_by_other(&self, invoice: &Invoice) -> Rejection {
        self.sessions
            .held_by_other(&invoice.id, &invoice.slot, self.scalars.now)
    }

    /// Returns the rejection for a keep-alive of this session, or None if the session is open.
    /// Before the bootstrap and during a restore, every keep-alive is refused.
    pub(crate) fn keep_alive_refusal(&self, id: SessionId) -> Option<Rejection> {
        if self.awaits_restore() || self.scalars.ledger_id.is_none() {
            return Some(Rejection::NotBootstrapped);
        }
        (!self.sessions.is_open(id)).then(|| self.sessions.not_open(id))
    }

    /// Returns the rejection for an invoice whose status allows no lease, or None if it can be
    /// leased. Ignores whether it is leased now.
    pub(crate) fn lease_refusal(&self, invoice: &Invoice) -> Option<Rejection> {
        match (invoice.phase, invoice.charges.first()) {
            (Phase::Ready, _) => None,
            (Phase::Paid, Some(charge)) => Some(Rejection::AlreadyPaid {
                invoice: invoice.id.clone(),
                reference: charge.reference.clone(),
            }),
            (Phase::Paid, None) | (Phase::Failed | Phase::Review(_) | Phase::Cancelled, _) => {
                Some(Rejection::NotLeasable {
                    invoice: invoice.id.clone(),
                    status: invoice.status(),
                })
            }
        }
    }

    /// Ends the invoice's lease, if any.
    pub(crate) fn end_lease(&mut self, invoice: &mut InvoiceHandle, how: &LeaseEnd) {
        let id = invoice.id.clone();
        billing_leases::end_lease(self, &id, invoice, how);
    }

    /// Ends the invoice's lease, if any, as a side effect of the current command.
    /// `serve_freed_invoices` answers the waiters after the command.
    pub(crate) fn end_lease_by_command(&mut self, invoice: &mut InvoiceHandle) {
        self.end_lease(invoice, &LeaseEnd::ByCommand);
    }

    /// Passes each invoice whose lease has ended to its first waiter.
    ///
    /// First moves the invoice to REVIEW if only an operator can resolve its attempt. Removes the
    /// record of an id that was only leased and has no waiter.
    pub(crate) fn serve_freed_invoices(&mut self) {
        if self.context.freed.is_empty() {
            return;
        }
        let actor = std::mem::replace(&mut self.context.actor, self.context.ledger_actor.clone());
        for id in std::mem::take(&mut self.context.freed) {
            // An id that was freed twice may be removed already.
            if self.remove_if_unneeded(&id)
                || self.with_invoice(&id, Self::review_if_unanswered).is_none()
            {
                continue;
            }
            billing_leases::serve_waiters(self, &id);
            self.remove_if_unneeded(&id);
        }
        self.context.actor = actor;
    }

    /// Moves a free invoice to REVIEW if only an operator can resolve its attempt: the attempt has
    /// no answer, it cannot charge any more, and the provider offers no look-up.
    pub(crate) fn review_if_unanswered(&mut self, invoice: &mut InvoiceHandle) {
        let now = self.scalars.now;
        let free = invoice.phase == Phase::Ready && !invoice.is_leased();
        if free && invoice.review_at().is_some_and(|at| at <= now) {
            self.put_in_review(invoice, ReviewReason::Unanswered);
        }
    }
}

impl Invoice {
    /// Refuses every fencing token but that of the current lease.
    pub(crate) fn check_token(&self, token: FencingToken) -> Result<(), Rejection> {
        self.slot.check_token(&self.id, token)
    }
}
