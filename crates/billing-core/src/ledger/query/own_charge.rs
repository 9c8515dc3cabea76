//! Answers an application's reads of its invoice, and the leader's questions about own charges.

use std::borrow::Cow;

use billing_types::event_view::EventInvoiceView;
use billing_types::limits::DAY_MS;
use billing_types::own_charge::BeginRefusal;
use billing_types::{
    BeginOwnCharge, EntryKind, FactKind, FencingToken, IdempotencyKey, InvoiceId, LookUpProof,
    LostEntries, OwnInvoiceView, Reference, Rejection, WallTime,
};

use crate::ledger::Ledger;
use crate::ledger::collection::standing_refusals;
use crate::ledger::own_charge::{
    check_is_own, event_view_of, holds_entry, is_troubled, own_invoice_of, own_refusal,
};
use crate::ledger::record::Invoice;
use crate::ledger::tables::{SearchKey, unpack};
use crate::payment_check::{HeldPayment, UncheckedPayments};
use crate::providers::Candidate;

/// The time in which a webhook or a daily export is expected to follow a payment.
const NEWS_EXPECTED_WITHIN_MS: u64 = 2 * DAY_MS;

impl Ledger {
    /// Returns since when no webhook and no export has arrived. If none ever has, that is the first
    /// own payment. None: none is overdue, because no invoice was paid since the last one, or only
    /// in the two days before `now`.
    #[must_use]
    pub fn news_missing_since(&self, now: WallTime) -> Option<WallTime> {
        let paid_at = self.cx.extension.paid_without_news_at?;
        let since = self.cx.extension.last_news_at.unwrap_or(paid_at);
        (paid_at.ms_until(now) >= NEWS_EXPECTED_WITHIN_MS).then_some(since)
    }

    /// Returns when an application has last called Begin, for any invoice.
    #[must_use]
    pub fn last_begin_at(&self) -> Option<WallTime> {
        self.cx.extension.last_begin_at
    }

    /// Returns the providers whose look-up has found or missed a payment.
    #[must_use]
    pub fn look_up_proofs(&self) -> &[LookUpProof] {
        let proofs = self.cx.extension.look_up_proofs.as_deref();
        proofs.unwrap_or_default()
    }

    /// Returns the newest sign that the ledger has lost entries, until a person has answered.
    #[must_use]
    pub fn lost_entries(&self) -> Option<&LostEntries> {
        self.cx.extension.lost_entries.as_deref()
    }

    /// Whether the invoice's next permission waits for the answer of a look-up.
    #[must_use]
    pub fn awaits_look_up_answer(&self, id: &InvoiceId) -> bool {
        let refused = self.invoice(id).and_then(standing_refusals);
        refused.is_some_and(|refused| refused.cause == BeginRefusal::LookUpUnanswered)
    }

    /// Refuses an invoice in memory that workers charge, or may charge.
    pub fn check_not_of_workers(&self, id: &InvoiceId) -> Result<(), Rejection> {
        let known = self.invoices.peek(id);
        known.map_or(Ok(()), |invoice| check_is_own(&invoice))
    }

    /// Returns what an application sees of its invoice. `archived` is its record, if it has left
    /// the memory. Refuses an unknown invoice, and one that workers may charge.
    pub fn own_invoice(
        &self,
        id: &InvoiceId,
        archived: Option<&[u8]>,
    ) -> Result<OwnInvoiceView, Rejection> {
        let archived = archived.and_then(unpack).map(Cow::Owned);
        let known = archived.or_else(|| self.invoices.peek(id));
        let Some(invoice) =
            known.filter(|invoice| !invoice.is_lease_only() || invoice.has_own_charges())
        else {
            let invoice = id.clone();
            return Err(Rejection::NotFound { invoice });
        };
        check_is_own(&invoice)?;
        Ok(own_invoice_of(
            &self.cx,
            &invoice,
            self.sum_to_refund(&invoice),
        ))
    }

    /// Returns what an event shows of the invoice, or None if the id is no invoice. `archived` is
    /// its record, if it has left the memory.
    #[must_use]
    pub fn event_invoice(
        &self,
        id: &InvoiceId,
        archived: Option<&[u8]>,
    ) -> Option<EventInvoiceView> {
        let archived = archived.and_then(unpack).map(Cow::Owned);
        let invoice = archived.or_else(|| self.invoices.peek(id))?;
        let is_invoice = !invoice.is_lease_only() || invoice.has_own_charges();
        is_invoice.then(|| event_view_of(&invoice, self.sum_to_refund(&invoice)))
    }

    /// Tells the leader whether this Begin can be a probe. None: it would open no attempt. A wrong
    /// forecast only delays the probe.
    #[must_use]
    pub fn probe_candidate(&self, begin: &BeginOwnCharge) -> Option<Candidate> {
        let known = self.invoice(&begin.invoice);
        let Some(invoice) = known.filter(|invoice| invoice.submission.is_some()) else {
            let is_new = self.archived_number(&begin.invoice).is_none();
            return is_new.then_some(Candidate::Fresh);
        };
        if own_refusal(&self.cx, invoice, begin.token(), false).is_some()
            || invoice.balance().due > begin.amount.get()
        {
            return None;
        }
        Some(if is_troubled(invoice) {
            Candidate::Troubled
        } else {
            Candidate::Fresh
        })
    }

    /// Whether this token's lease has ended while its attempt has neither an outcome nor a pending
    /// payment.
    #[must_use]
    pub fn has_left_no_outcome(&self, key: &IdempotencyKey, token: FencingToken) -> bool {
        self.invoices
            .get_plain(&key.invoice)
            .is_some_and(|invoice| {
                let open = invoice.unresolved_attempt();
                open.is_some_and(|attempt| attempt.number == key.number)
                    && invoice.awaited_payment().is_none()
                    && invoice.check_token(token).is_err()
            })
    }

    /// Returns the audit records that a new leader must search for own payments, if there are any.
    #[must_use]
    pub fn unchecked_payments(&self) -> Option<UncheckedPayments> {
        self.cx.extension.unchecked_payments
    }

    /// Returns the invoices in memory that have money under this id, in order, from the first one
    /// above `after`. The money may also be a transfer or a share. No rule may call this.
    pub fn invoices_with_payment<'a>(
        &'a self,
        id: &Reference,
        after: Option<&'a InvoiceId>,
    ) -> impl Iterator<Item = &'a InvoiceId> + use<'a> {
        let key = SearchKey::Reference(id.clone());
        self.listings().ids_with(&key, after)
    }

    /// Returns the payments of an invoice, or None if it is unknown or archived.
    #[must_use]
    pub fn held_payments(&self, id: &InvoiceId) -> Option<Vec<HeldPayment>> {
        self.invoices.peek(id).as_deref().map(payments_held_by)
    }
}

impl HeldPayment {
    /// Returns the payments of an archived invoice, or None if the bytes are no archived record.
    #[must_use]
    pub fn in_record(record: &[u8]) -> Option<Vec<Self>> {
        unpack(record).as_ref().map(payments_held_by)
    }
}

/// Returns the payments that count and have an id of the provider. Transfers and the shares of a
/// split are left out, because several invoices may have their ids.
fn payments_held_by(invoice: &Invoice) -> Vec<HeldPayment> {
    let mut held: Vec<HeldPayment> = Vec::new();
    for fact in invoice.journal().iter() {
        let FactKind::Entry(posting) = &fact.kind else {
            continue;
        };
        let id = invoice.provider_id_of(&posting.id);
        let is_derived =
            IdempotencyKey::parse(id.as_str()).is_ok_and(|key| key.invoice == invoice.id);
        if posting.kind == EntryKind::Payment
            && posting.share_of.is_none()
            && holds_entry(invoice, &posting.id)
            && !is_derived
            && held.iter().all(|known| known.id != *id)
        {
            let tracked = invoice.tracked(id);
            held.push(HeldPayment {
                invoice: invoice.id.clone(),
                id: id.clone(),
                has_own_charges: invoice.has_own_charges(),
                was_asked: tracked.is_some_and(|payment| payment.other_invoice.is_some()),
                recorded_at: fact.recorded_at,
                sequence: invoice.submission.as_ref().map_or(0, |debt| debt.sequence),
            });
        }
    }
    held
}
