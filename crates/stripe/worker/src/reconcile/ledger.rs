//! Answers the questions that a comparison with the provider has about an invoice in the ledger.
//! Each answer follows from its [`InvoiceFacts`] alone.

use billing_client::v1::{self, EntryKind, NextStepKind, VoidReason};
use billing_explain::facts::InvoiceFacts;
use billing_gate::{ProviderCharge, struck_id};
use billing_types::{Currency, InvoiceStatus, Money, ObjectId, Reference};

use super::next_step::OperatorStep;

/// What follows from an invoice's facts for a comparison with the provider.
pub trait ComparedInvoice {
    /// Returns the status as users see it, such as `PAID`, or `nothing` for an unknown id or
    /// status.
    fn status_name(&self) -> &'static str;

    /// Returns the provider's object that the ledger has recorded and that can still be paid: that
    /// of the open attempt if there is one.
    fn recorded_object(&self) -> Option<&ObjectId>;

    /// Whether the ledger asks for no more money: the invoice is PAID, CANCELLED or in REVIEW, and
    /// has no open attempt.
    fn is_closed(&self) -> bool;

    /// Whether only an operator starts another charge: the invoice is FAILED, or in REVIEW without
    /// an open attempt. The ledger would refuse to postpone it.
    fn waits_for_operator(&self) -> bool;

    /// Whether a worker may charge the invoice, now or once its debt is stated.
    fn may_be_charged(&self) -> bool;

    /// Whether the ledger asks an operator for a refund, or offers one.
    fn advises_refund(&self) -> bool;

    /// Returns what the ledger asks an operator to do. `None`: the invoice needs no decision, or
    /// the node is too old to name one. Also `None` if its application charges it, because that
    /// advice needs the whole invoice.
    fn advice(&self) -> Option<OperatorStep>;

    /// Returns the invoice's currency. `None`: the debt is not stated, or this version does not
    /// know its currency.
    fn known_currency(&self) -> Option<Currency>;

    /// Returns a sum in the invoice's currency. `None`: it is zero, or no currency is known.
    fn money(&self, minor: u64) -> Option<Money>;

    /// Returns what the customer must pay in all. Without a balance that is the submitted amount.
    fn owed(&self) -> u64;

    /// Returns the id under which the ledger counts the charge: its own, or that of its object.
    fn id_of(&self, charge: &ProviderCharge) -> Option<&str>;

    /// Whether the ledger counts the charge as a payment of this invoice.
    fn counts(&self, charge: &ProviderCharge) -> bool;

    /// Whether the ledger has struck the charge, and has not recorded it again since.
    fn has_struck(&self, charge: &ProviderCharge) -> bool;

    /// Returns the amount of a recorded payment. Without an entry that is the submitted amount.
    fn amount_of(&self, payment: &str) -> u64;

    /// Returns the amount of a recorded payment less its recorded refunds and disputes.
    fn kept_of(&self, payment: &str) -> u64;

    /// Returns the part of a payment that an operator has given to other invoices.
    fn moved_from(&self, payment: &str) -> u64;

    /// Whether the entry is a part of another invoice's payment.
    fn is_share(&self, id: &str) -> bool;

    /// Whether the entry is a transfer: a payment that was recorded by hand.
    fn is_transfer(&self, id: &str) -> bool;

    /// Returns the entry with this id as the node has sent it, even a struck one.
    fn sent_entry(&self, id: &str) -> Option<&v1::Entry>;

    /// Returns the entry of the charge, even a struck one.
    fn entry_of(&self, charge: &ProviderCharge) -> Option<&v1::Entry>;

    /// Returns the refunds and lost disputes that the ledger has for the charge, even void ones.
    fn returns_of(&self, charge: &ProviderCharge) -> impl Iterator<Item = &v1::Entry>;

    /// Returns the disputes of the charge that the ledger shows as open.
    fn open_disputes_of(&self, charge: &ProviderCharge) -> impl Iterator<Item = &v1::OpenDispute>;

    /// Whether an operator has said that the charge does not belong to this invoice.
    fn has_disowned(&self, charge: &ProviderCharge) -> bool;

    /// Whether this payment counts only because an operator has resolved it as charged.
    fn is_unconfirmed(&self, payment: &str) -> bool;

    /// Returns what the customer has paid too much by the ledger, even if an open dispute holds the
    /// refund back.
    fn overpaid(&self) -> u64;
}

impl ComparedInvoice for InvoiceFacts {
    fn status_name(&self) -> &'static str {
        self.status.map_or("nothing", InvoiceStatus::as_str)
    }

    fn recorded_object(&self) -> Option<&ObjectId> {
        match &self.open_attempt {
            Some(open) => open.object.as_ref(),
            None => self.object.as_ref(),
        }
    }

    fn is_closed(&self) -> bool {
        use InvoiceStatus::{Cancelled, Paid, Review};
        matches!(self.status, Some(Paid | Cancelled | Review)) && self.open_attempt.is_none()
    }

    fn waits_for_operator(&self) -> bool {
        self.status == Some(InvoiceStatus::Failed)
            || (self.status == Some(InvoiceStatus::Review) && self.open_attempt.is_none())
    }

    fn may_be_charged(&self) -> bool {
        !self.is_closed() && !self.waits_for_operator()
    }

    fn advises_refund(&self) -> bool {
        self.names_step(NextStepKind::Refund) || self.names_step(NextStepKind::KeepOrRefund)
    }

    fn advice(&self) -> Option<OperatorStep> {
        if self.has_own_charges() {
            return None;
        }
        // The report passes the step on as the node sent it, even one that this version cannot
        // name.
        let step = self.message().next_step.clone()?;
        let currency = self.bill.as_ref().map(|bill| bill.currency.to_string());
        Some(OperatorStep::Ledger {
            step,
            currency: currency.unwrap_or_default(),
        })
    }

    fn known_currency(&self) -> Option<Currency> {
        Currency::new(self.bill.as_ref()?.currency.as_str()).ok()
    }

    fn money(&self, minor: u64) -> Option<Money> {
        let currency = self.known_currency()?;
        (minor > 0).then(|| Money::new(minor, currency))
    }

    fn owed(&self) -> u64 {
        self.balance
            .map_or(submitted_amount(self), |sums| sums.owed)
    }

    fn id_of(&self, charge: &ProviderCharge) -> Option<&str> {
        self.payments
            .iter()
            .map(Reference::as_str)
            .find(|id| charge.has_reference(id))
    }

    fn counts(&self, charge: &ProviderCharge) -> bool {
        self.id_of(charge).is_some()
    }

    fn has_struck(&self, charge: &ProviderCharge) -> bool {
        !self.counts(charge) && struck_id(self.message(), charge).is_some()
    }

    fn amount_of(&self, payment: &str) -> u64 {
        self.entry(payment)
            .map_or(submitted_amount(self), |entry| entry.amount)
    }

    fn kept_of(&self, payment: &str) -> u64 {
        let returned = self
            .standing_entries()
            .filter(|entry| entry.takes_from(payment))
            .map(|entry| entry.amount)
            .sum();
        self.amount_of(payment).saturating_sub(returned)
    }

    fn moved_from(&self, payment: &str) -> u64 {
        self.entry(payment).map_or(0, |entry| entry.moved)
    }

    fn is_share(&self, id: &str) -> bool {
        self.entry(id)
            .is_some_and(|entry| entry.split_from.is_some())
    }

    fn is_transfer(&self, id: &str) -> bool {
        self.entry(id)
            .is_some_and(|entry| entry.kind == EntryKind::Transfer)
    }

    fn sent_entry(&self, id: &str) -> Option<&v1::Entry> {
        sent_entries(self).find(|entry| entry.entry_id == id)
    }

    fn entry_of(&self, charge: &ProviderCharge) -> Option<&v1::Entry> {
        sent_entries(self)
            .filter(|entry| charge.has_reference(&entry.entry_id))
            .min_by_key(|entry| entry.struck)
    }

    fn returns_of(&self, charge: &ProviderCharge) -> impl Iterator<Item = &v1::Entry> {
        sent_entries(self).filter(|entry| charge.has_reference(&entry.payment_id))
    }

    fn open_disputes_of(&self, charge: &ProviderCharge) -> impl Iterator<Item = &v1::OpenDispute> {
        let journal = self.message().journal.iter();
        journal
            .flat_map(|journal| &journal.open_disputes)
            .filter(|open| charge.has_reference(&open.payment_id))
    }

    fn has_disowned(&self, charge: &ProviderCharge) -> bool {
        self.entry_of(charge)
            .is_some_and(|entry| match entry.void_reason() {
                VoidReason::Struck | VoidReason::Undone => true,
                VoidReason::OtherCustomer => !entry.doubtful,
                _ => false,
            })
    }

    fn is_unconfirmed(&self, payment: &str) -> bool {
        self.sent_entry(payment)
            .is_some_and(|entry| entry.kind() == EntryKind::Payment && entry.is_typed)
    }

    fn overpaid(&self) -> u64 {
        match &self.named_step {
            Some(step) if step.kind == NextStepKind::AwaitDispute => step.amount,
            // The ledger names no refund before the split, but the invoice has too much.
            Some(step) if step.kind == NextStepKind::SplitPayment => {
                let sums = self.sums();
                sums.paid.saturating_sub(sums.refunded + sums.owed)
            }
            _ => self.sums().to_refund,
        }
    }
}

fn sent_entries(facts: &InvoiceFacts) -> impl Iterator<Item = &v1::Entry> {
    let balance = facts.message().balance.iter();
    balance.flat_map(|balance| &balance.entries)
}

/// 0 if the invoice was never submitted.
fn submitted_amount(facts: &InvoiceFacts) -> u64 {
    facts.bill.as_ref().map_or(0, |bill| bill.amount.get())
}
