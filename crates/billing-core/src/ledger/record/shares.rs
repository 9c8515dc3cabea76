//! Reads and changes an invoice's part in shared payments.

use billing_types::debt::{SharedPayment, Sharing};
use billing_types::{InvoiceId, Reference};

use super::state::Invoice;

/// The invoice on which a payment is recorded, and the payment's id.
pub(crate) type RecordedPayment = (InvoiceId, Reference);

impl Invoice {
    pub(crate) fn offer_mut(&mut self, id: &Reference) -> &mut SharedPayment {
        let offered = &mut self.extension.sharing.get_or_insert_default().offered;
        let at = offered
            .iter()
            .position(|offer| offer.id == *id)
            .unwrap_or(offered.len());
        if at == offered.len() {
            offered.push(SharedPayment {
                id: id.clone(),
                listed: None,
                shares: Vec::new(),
            });
        }
        &mut offered[at]
    }

    pub(crate) fn awaits_split(&self, payment: &RecordedPayment) -> bool {
        self.extension
            .sharing
            .iter()
            .any(|sharing| sharing.questions.contains(payment))
    }

    /// Returns this invoice's payments that are, or may be, shared with other invoices.
    pub(crate) fn offers(&self) -> impl Iterator<Item = &SharedPayment> {
        self.extension
            .sharing
            .iter()
            .flat_map(|sharing| &sharing.offered)
    }

    /// Returns the first payment that an operator must split before this invoice is charged: the
    /// invoice on which it is recorded, and its id.
    pub(crate) fn share_question(&self) -> Option<&RecordedPayment> {
        self.extension.sharing.as_ref()?.questions.first()
    }

    /// Changes the invoice's [`Sharing`], and removes it if it is then empty. An empty one would
    /// keep the invoice out of the archive.
    pub(crate) fn change_sharing(&mut self, change: impl FnOnce(&mut Sharing)) {
        let sharing = self.extension.sharing.get_or_insert_default();
        change(sharing);
        self.extension
            .sharing
            .take_if(|sharing| **sharing == Sharing::default());
    }
}
