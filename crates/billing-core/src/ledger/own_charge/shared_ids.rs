//! Remembers which audit records have own payments whose ids the leader has not checked, and answers
//! the reads of that check. `apply` compares no ids itself, because it reads no archive.

use crate::audit::AuditEvent;
use crate::entry::EntryKind;
use crate::ids::{Evidence, FencingToken, IdempotencyKey, InvoiceId, Reference};
use crate::journal::FactKind;
use crate::ledger::Ledger;
use crate::ledger::legacy::Addition;
use crate::ledger::query::listing::SearchKey;
use crate::ledger::record::context::Context;
use crate::ledger::record::packed::unpack;
use crate::ledger::record::state::Invoice;
use crate::payment_check::{HeldPayment, UncheckedPayments};
use crate::reply::Reply;

/// Notes that the newest audit record has a payment of this invoice, if that has own charges.
pub(crate) fn note_unchecked_payment(cx: &mut Context, invoice: &Invoice) {
    if invoice.has_own_charges() && cx.has(Addition::OwnPayments) {
        note_unchecked_from(cx, cx.audit.last_index());
    }
}

/// Notes that the audit records from the index `first` on have an own payment.
pub(super) fn note_unchecked_from(cx: &mut Context, first: u64) {
    let last = cx.audit.last_index();
    let first = cx
        .extension
        .unchecked_payments
        .map_or(first, |known| known.first);
    cx.extension.unchecked_payments = Some(UncheckedPayments { first, last });
}

/// Audits that a report has named the provider's id of the payment with this `entry`, so that
/// the leader checks that id. Older workers cannot read a new kind of record, so it is a
/// correction to the same amount.
pub(super) fn audit_named_payment(cx: &mut Context, invoice: &Invoice, entry: &Reference) {
    let charge = invoice
        .charges
        .iter()
        .find(|charge| charge.reference == *entry);
    if let Some(charge) = charge.filter(|_| cx.has(Addition::OwnPayments))
        && let Some(amount) = charge.amount
    {
        let named = invoice.provider_id_of(entry);
        let what = AuditEvent::EntryCorrected {
            id: entry.clone(),
            amount,
            currency: charge.currency.or(invoice.currency()),
            reason: Evidence::new(&format!("the provider's id is {named}")).ok(),
        };
        cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, None);
        note_unchecked_payment(cx, invoice);
    }
}

/// Records that the leader has checked the payments up to the audit record with this index.
pub(crate) fn note_payments_checked(cx: &mut Context, index: u64) -> Reply {
    let left = cx
        .extension
        .unchecked_payments
        .filter(|known| known.last > index);
    cx.extension.unchecked_payments = left.map(|known| UncheckedPayments {
        first: known.first.max(index + 1),
        ..known
    });
    Reply::Done
}

impl Ledger {
    /// Returns the audit records that a new leader must search for own payments, if there are any.
    #[must_use]
    pub fn unchecked_payments(&self) -> Option<UncheckedPayments> {
        self.cx.extension.unchecked_payments
    }

    /// Returns the invoices in memory that have money under this id, in order, from the first one
    /// above `after`. The money may also be a transfer or a share. No rule may call this, because
    /// these keys change only at the end of a log entry.
    pub fn invoices_with_payment<'a>(
        &'a self,
        id: &Reference,
        after: Option<&'a InvoiceId>,
    ) -> impl Iterator<Item = &'a InvoiceId> + use<'a> {
        let key = SearchKey::Reference(id.clone());
        self.index.listings.ids_with(&key, after)
    }

    /// Returns the payments of an invoice, or None if it is unknown or archived.
    #[must_use]
    pub fn held_payments(&self, id: &InvoiceId) -> Option<Vec<HeldPayment>> {
        Some(self.invoices.peek(id)?.held_payments())
    }
}

impl HeldPayment {
    /// Returns the payments of an archived invoice, or None if the bytes are no archived record.
    #[must_use]
    pub fn in_record(record: &[u8]) -> Option<Vec<Self>> {
        unpack(record).as_ref().map(Invoice::held_payments)
    }
}

impl Invoice {
    /// Returns the provider's ids of the payments that were first recorded without one. Leaves out
    /// the attempts of release 6, because their archived records are indexed already.
    pub(crate) fn later_payment_ids(&self) -> impl Iterator<Item = &Reference> {
        self.slot
            .attempts()
            .iter()
            .filter(|attempt| attempt.extension.began_at.is_some())
            .filter_map(|attempt| attempt.own()?.alias.as_ref())
            .map(|alias| &alias.provider_id)
            .chain(self.joined_payments().into_iter().map(|(second, _)| second))
    }

    /// Returns the payments that count and have an id of the provider. Transfers and the shares of a
    /// split are left out, because several invoices may have their ids.
    fn held_payments(&self) -> Vec<HeldPayment> {
        let mut held: Vec<HeldPayment> = Vec::new();
        for fact in self.journal().iter() {
            let FactKind::Entry(posting) = &fact.kind else {
                continue;
            };
            let id = self.provider_id_of(&posting.id);
            let is_derived =
                IdempotencyKey::parse(id.as_str()).is_ok_and(|key| key.invoice == self.id);
            if posting.kind == EntryKind::Payment
                && posting.share_of.is_none()
                && self.holds(&posting.id)
                && !is_derived
                && held.iter().all(|known| known.id != *id)
            {
                let tracked = self.tracked(id);
                held.push(HeldPayment {
                    invoice: self.id.clone(),
                    id: id.clone(),
                    has_own_charges: self.has_own_charges(),
                    was_asked: tracked.is_some_and(|payment| payment.other_invoice.is_some()),
                    recorded_at: fact.recorded_at,
                    sequence: self.submission.as_ref().map_or(0, |debt| debt.sequence),
                });
            }
        }
        held
    }
}
