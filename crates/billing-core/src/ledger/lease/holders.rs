//! Lets the ledger's other rules read and end a lease, and passes a freed invoice on.

use billing_leases::LeaseEnd;

use crate::ids::{FencingToken, SessionId};
use crate::ledger::Ledger;
use crate::ledger::attempt::invoices::put_in_review;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::rejection::Rejection;
use crate::reply::{LeaseView, ReviewReason, SessionView};

impl Ledger {
    /// Returns an open session as clients see it, or None if it is unknown or has ended.
    #[must_use]
    pub fn session_view(&self, id: SessionId) -> Option<SessionView> {
        self.cx.sessions.session_view(id, self.cx.scalars.now)
    }
}

/// Returns the invoice's lease as clients see it, or None if the invoice is free.
pub(crate) fn lease_view(cx: &Context, invoice: &Invoice) -> Option<LeaseView> {
    cx.sessions
        .lease_view(&invoice.id, &invoice.slot, cx.scalars.now)
}

/// Returns the rejection that names the invoice's holder, or `LeaseEnded` if it has none.
pub(crate) fn held_by_other(cx: &Context, invoice: &Invoice) -> Rejection {
    cx.sessions
        .held_by_other(&invoice.id, &invoice.slot, cx.scalars.now)
}

impl Ledger {
    /// Returns the rejection for a keep-alive of this session, or None if the session is open.
    /// Before the bootstrap and during a restore, every keep-alive is refused.
    pub(crate) fn keep_alive_refusal(&self, id: SessionId) -> Option<Rejection> {
        if self.awaits_restore() || self.cx.scalars.ledger_id.is_none() {
            return Some(Rejection::NotBootstrapped);
        }
        (!self.cx.sessions.is_open(id)).then(|| self.cx.sessions.not_open(id))
    }
}

/// Returns the rejection for an invoice whose status allows no lease, or None if it can be
/// leased. Ignores whether it is leased now.
pub(crate) fn lease_refusal(invoice: &Invoice) -> Option<Rejection> {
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
pub(crate) fn end_lease(cx: &mut Context, invoice: &mut InvoiceHandle, how: &LeaseEnd) {
    let id = invoice.id.clone();
    billing_leases::end_lease(cx, &id, invoice, how);
}

/// Ends the invoice's lease, if any, as a side effect of the current command.
/// `serve_freed_invoices` answers the waiters after the command.
pub(crate) fn end_lease_by_command(cx: &mut Context, invoice: &mut InvoiceHandle) {
    end_lease(cx, invoice, &LeaseEnd::ByCommand);
}

impl Ledger {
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

/// Moves a free invoice to REVIEW if only an operator can resolve its attempt: the attempt has
/// no answer, it cannot charge any more, and the provider offers no look-up.
pub(crate) fn review_if_unanswered(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let now = cx.scalars.now;
    let free = invoice.phase == Phase::Ready && !invoice.is_leased();
    if free && invoice.review_at().is_some_and(|at| at <= now) {
        put_in_review(cx, invoice, ReviewReason::Unanswered);
    }
}

impl Invoice {
    /// Refuses every fencing token but that of the current lease.
    pub(crate) fn check_token(&self, token: FencingToken) -> Result<(), Rejection> {
        self.slot.check_token(&self.id, token)
    }
}
