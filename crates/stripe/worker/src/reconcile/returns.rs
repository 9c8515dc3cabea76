//! Compares the refunds and disputes of one charge (together: its returns) with the ledger's
//! entries. Does no I/O.

use billing_client::v1::{self, EntryKind, VoidReason};
use billing_gate::{ProviderReturn, ReturnState};

use super::case::{ChargeWithReturns, InvoiceCase};
use super::ledger::ComparedInvoice;

/// How the ids of Stripe's refunds begin.
const REFUND_PREFIXES: [&str; 2] = ["re_", "pyr_"];

impl InvoiceCase {
    /// Returns what the merchant has of the charge, less the refunds that went another way.
    pub fn kept(&self, known: &ChargeWithReturns) -> u64 {
        let by_hand: u64 = self
            .ledger
            .returns_of(&known.charge)
            .filter(|entry| !entry.struck && is_refund_by_hand(entry, known))
            .map(|entry| entry.amount_minor.unsigned_abs())
            .sum();
        known.kept().saturating_sub(by_hand)
    }

    /// Returns the charge's refunds and lost disputes that `--fix` makes the ledger count: it lacks
    /// them, or an operator has typed and undone them.
    pub fn unrecorded_returns<'a>(
        &self,
        known: &'a ChargeWithReturns,
    ) -> impl Iterator<Item = &'a ProviderReturn> {
        self.final_returns(known)
            .filter(|(returned, entry)| match entry {
                Some(entry) => self.counts_again(known, entry),
                None => !self.ledger.has_struck_payment(returned.id.as_str()),
            })
            .map(|(returned, _)| returned)
    }

    /// Returns the charge's lost disputes of which the bank has given a part back since the ledger
    /// has recorded them.
    pub fn lowered_disputes<'a>(
        &self,
        known: &'a ChargeWithReturns,
    ) -> impl Iterator<Item = &'a ProviderReturn> {
        self.final_returns(known)
            .filter(|(returned, entry)| {
                entry.is_some_and(|entry| {
                    entry.kind() == EntryKind::Dispute
                        && !(entry.struck || entry.is_typed)
                        && entry.amount_minor.unsigned_abs() > returned.amount_minor
                })
            })
            .map(|(returned, _)| returned)
    }

    /// Says that a lost dispute of the charge has taken more than the charge. `None` also if an
    /// operator has struck the dispute. A later charge collects only this invoice's part of the loss.
    pub fn unanswered_loss(&self, known: &ChargeWithReturns) -> Option<String> {
        self.final_returns(known).find_map(|(dispute, entry)| {
            let is_counted = entry?.void_reason() == VoidReason::Unspecified;
            dispute.loss_above(&known.charge).filter(|_| is_counted)
        })
    }

    /// Returns the charge's refunds and lost disputes that count only by an operator's word. Once
    /// the ledger hears that the provider shows one, it can no longer be undone.
    pub fn unconfirmed_returns<'a>(
        &self,
        known: &'a ChargeWithReturns,
    ) -> impl Iterator<Item = &'a ProviderReturn> {
        self.final_returns(known)
            .filter(|(_, entry)| {
                entry.is_some_and(|entry| !entry.struck && self.can_confirm(known, entry))
            })
            .map(|(returned, _)| returned)
    }

    /// Returns the charge's refunds and lost disputes that the ledger has, but does not count as
    /// the provider shows them: an operator has struck them, or has typed another amount. `--fix`
    /// records the provider's amount, but never overrules a strike.
    pub fn miscounted_returns<'a>(
        &self,
        known: &'a ChargeWithReturns,
    ) -> impl Iterator<Item = &'a ProviderReturn> {
        self.final_returns(known)
            .filter(|(returned, entry)| {
                entry.is_some_and(|entry| {
                    if entry.void_reason() == VoidReason::Unspecified {
                        entry.is_typed && entry.amount_minor.unsigned_abs() != returned.amount_minor
                    } else {
                        !self.counts_again(known, entry)
                    }
                })
            })
            .map(|(returned, _)| returned)
    }

    /// Returns the entries that the ledger counts, although the provider shows a refund that has
    /// failed, a dispute that the merchant has won, or no such return.
    pub fn void_returns(&self, known: &ChargeWithReturns) -> impl Iterator<Item = &v1::Entry> {
        self.ledger.returns_of(&known.charge).filter(|entry| {
            let is_void = match known.returned(&entry.entry_id) {
                Some(returned) => returned.state == ReturnState::Void,
                // A charge shows no trace of a failed refund.
                None => known.kept() == known.charge.amount_minor,
            };
            is_void && !entry.struck && !is_refund_by_hand(entry, known)
        })
    }

    /// Returns the charge's open disputes that the ledger would show, and has not heard of.
    pub fn unheard_disputes<'a>(
        &self,
        known: &'a ChargeWithReturns,
    ) -> impl Iterator<Item = &'a ProviderReturn> {
        let ledger = &self.ledger;
        let would_show = ledger.id.is_some() && !ledger.has_struck(&known.charge);
        known.returns.iter().filter(move |dispute| {
            let id = dispute.id.as_str();
            let mut shown = ledger.open_disputes_of(&known.charge);
            let is_known = ledger.entry(id).is_some() || shown.any(|open| open.entry_id == id);
            would_show && dispute.is_open_dispute() && !is_known
        })
    }

    /// Returns the disputes that both sides show as open, and the provider in a later stage.
    pub fn unheard_stages<'a>(
        &self,
        known: &'a ChargeWithReturns,
    ) -> impl Iterator<Item = &'a ProviderReturn> {
        self.ledger
            .open_disputes_of(&known.charge)
            .filter_map(|open| {
                let dispute = known.returned(&open.entry_id);
                dispute
                    .filter(|dispute| dispute.is_open_dispute() && dispute.is_beyond(open.stage()))
            })
    }

    /// Returns the disputes that the ledger shows as open, although the merchant has won them.
    pub fn unheard_wins(
        &self,
        known: &ChargeWithReturns,
    ) -> impl Iterator<Item = &v1::OpenDispute> {
        self.ledger.open_disputes_of(&known.charge).filter(|open| {
            let dispute = known.returned(&open.entry_id);
            dispute.is_some_and(|dispute| dispute.state == ReturnState::Void)
        })
    }

    /// Whether the ledger or the provider shows an open dispute of the charge.
    pub fn is_disputed(&self, known: &ChargeWithReturns) -> bool {
        known.has_open_dispute() || self.ledger.open_disputes_of(&known.charge).next().is_some()
    }

    /// Returns the charge's refunds and lost disputes, each with its entry if it has one.
    fn final_returns<'a>(
        &self,
        known: &'a ChargeWithReturns,
    ) -> impl Iterator<Item = (&'a ProviderReturn, Option<&v1::Entry>)> {
        known
            .returns
            .iter()
            .filter(|returned| returned.state == ReturnState::Final)
            .map(|returned| (returned, self.ledger.sent_entry(returned.id.as_str())))
    }

    /// Whether the provider's report makes an undone entry count again.
    fn counts_again(&self, known: &ChargeWithReturns, entry: &v1::Entry) -> bool {
        entry.void_reason() == VoidReason::Undone && self.can_confirm(known, entry)
    }

    /// Whether the ledger takes the provider's report as the proof of a typed entry. It does not
    /// for the returns of a payment that an operator has recorded as a transfer.
    fn can_confirm(&self, known: &ChargeWithReturns, entry: &v1::Entry) -> bool {
        let is_of_payment = self.ledger.entry_of(&known.charge).is_some_and(|payment| {
            payment.kind() == EntryKind::Payment && payment.entry_id == entry.payment_id
        });
        entry.is_typed && is_of_payment
    }
}

/// Whether an operator has recorded a refund that did not go through the provider, such as a bank
/// transfer to the customer. Its id decides, because older clients do not mark an entry as typed.
fn is_refund_by_hand(entry: &v1::Entry, known: &ChargeWithReturns) -> bool {
    let id = &entry.entry_id;
    let names_provider =
        known.returned(id).is_some() || REFUND_PREFIXES.iter().any(|prefix| id.starts_with(prefix));
    entry.kind() == EntryKind::Refund && !names_provider
}
