//! What an invoice stores about its debt: its owner, its versions, and from when it is due.

use billing_types::{
    AmountMinor, Awaited, InvoiceId, OwnDebt, Owner, Priority, Rejection, Stated, SubmitInvoice,
    WallTime,
};

use super::invoice_handle::InvoiceHandle;
use super::state::{Invoice, Phase};

impl Invoice {
    /// Returns the amount of the newest statement, or None if the invoice was never submitted.
    pub(crate) fn stated_amount(&self) -> Option<AmountMinor> {
        Some(self.submission.as_ref()?.amount)
    }

    /// Builds the refusal of a command that needs the status `wanted`.
    pub(crate) fn wrong_status(&self, wanted: &'static str) -> Rejection {
        Rejection::WrongStatus {
            invoice: self.id.clone(),
            status: self.status(),
            wanted: wanted.into(),
        }
    }

    /// Whether the invoice has a debt that is neither PAID nor CANCELLED.
    pub(crate) fn is_open_debt(&self) -> bool {
        self.submission.is_some() && !self.is_settled()
    }

    /// Forgets why the invoice was unpaid, and who has asked for its charge.
    pub(super) fn forget_collection(&mut self) {
        self.extension.unpaid = None;
        self.extension.tried_methods = None;
        self.extension.retried_at = None;
        self.extension.called_at = None;
        self.extension.refused_begins = None;
        self.extension.recent_declines = None;
        self.forget_lost_attempts();
    }

    /// Returns the end of the deferral, which may have passed, or 0 without one.
    pub(crate) fn deferred_until(&self) -> WallTime {
        let deferral = self.extension.deferral.as_ref();
        deferral.map_or(WallTime(0), |deferral| deferral.until)
    }

    /// Returns the later of the due date and the end of the deferral, or 0 without a debt.
    pub(crate) fn not_before(&self) -> WallTime {
        let due_at = self.submission.as_ref().map(|debt| debt.due_at);
        due_at.unwrap_or_default().max(self.deferred_until())
    }

    /// Whether an entry, a hold or a cancellation has arrived for this id, and waits for the debt
    /// to be stated.
    pub(crate) fn awaits_debt(&self) -> bool {
        self.extension.awaited.is_some()
    }

    /// Notes which owner and customer the debt is expected to have, unless it is stated already.
    /// The first value of each stays.
    pub(crate) fn await_debt(&mut self, awaited: &Awaited) {
        if self.submission.is_none() {
            let known = self.extension.awaited.get_or_insert_default();
            known.owner = known.owner.or(awaited.owner);
            if known.customer.is_none() {
                known.customer.clone_from(&awaited.customer);
                known
                    .provider_customer
                    .clone_from(&awaited.provider_customer);
            }
        }
    }

    /// Returns the owner and the revision of the debt, or None if it was never submitted.
    pub(crate) fn stated(&self) -> Option<Stated> {
        let inferred = || self.submission.as_ref().map(|_| self.stated_by_release_3());
        self.extension.stated.or_else(inferred)
    }

    /// Returns who may correct the debt, or None if it was never submitted.
    pub(crate) fn owner(&self) -> Option<Owner> {
        self.stated().map(|stated| stated.owner)
    }

    /// Whether an application owns the invoice, and has not requested a charge yet. No worker
    /// charges such an invoice.
    pub(crate) fn waits_for_order(&self) -> bool {
        self.extension.order.is_none() && self.owner() == Some(Owner::Api)
    }

    pub(crate) fn is_settled(&self) -> bool {
        matches!(self.phase, Phase::Paid | Phase::Cancelled)
    }

    /// Whether the invoice's application charges it itself, and no worker may.
    pub(crate) fn has_own_charges(&self) -> bool {
        self.extension.own_charges.is_some()
    }

    /// Returns the recorded debt, if one is stated.
    pub(crate) fn debt(&self) -> Option<OwnDebt> {
        self.submission.as_ref().map(|debt| OwnDebt {
            customer: debt.customer.clone(),
            total: debt.amount,
            currency: debt.currency,
        })
    }

    /// Returns the debt of the highest version, as long as it differs from the recorded one.
    pub(crate) fn next_debt(&self) -> Option<&OwnDebt> {
        self.extension.version.as_ref()?.next_debt.as_ref()
    }

    /// Returns the highest version that a Begin has stated.
    pub(crate) fn highest_version(&self) -> Option<u64> {
        self.extension.version.as_ref().map(|known| known.number)
    }

    /// Whether an attempt or a pending payment may still take money.
    pub(crate) fn may_be_charged(&self) -> bool {
        self.unresolved_attempt().is_some() || self.has_pending_payment()
    }

    /// Returns the recorded debt with the total of the highest version, if that differs and counts.
    /// Under another customer, it counts only while the invoice is cancelled, because the ledger
    /// then does not ask about that version.
    pub(crate) fn next_total(&self) -> Option<SubmitInvoice> {
        let next = self.next_debt()?;
        let recorded = self.submission.as_ref()?;
        let is_cancelled = self.phase == Phase::Cancelled || self.is_cancelled();
        let counts = next.currency == recorded.currency
            && (next.customer == recorded.customer || is_cancelled);
        let debt = OwnDebt {
            customer: recorded.customer.clone(),
            ..next.clone()
        };
        (counts && next.total != recorded.amount)
            .then(|| submission_of(&self.id, &debt, recorded.priority))
    }

    pub(crate) fn is_version_accepted(&self) -> bool {
        let version = self.extension.version.as_deref();
        version.is_some_and(|version| version.is_accepted)
    }
}

impl InvoiceHandle {
    /// Makes `owner` the owner of a stated debt.
    pub(crate) fn adopt(&mut self, owner: Owner) {
        let stated = self.stated().map(|stated| Stated { owner, ..stated });
        if self.extension.stated != stated {
            self.change().extension.stated = stated;
        }
    }

    /// Notes that the recorded debt is that of the highest version.
    pub(crate) fn end_next_debt(&mut self) {
        if let Some(version) = &mut self.change().extension.version {
            version.next_debt = None;
            version.is_accepted = false;
        }
    }
}

/// Builds the statement of a version.
pub(crate) fn submission_of(id: &InvoiceId, debt: &OwnDebt, priority: Priority) -> SubmitInvoice {
    SubmitInvoice {
        invoice: id.clone(),
        customer: debt.customer.clone(),
        amount: debt.total,
        currency: debt.currency,
        due_at: None,
        priority,
    }
}
