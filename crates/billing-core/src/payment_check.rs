//! What the leader reads to find one payment id on two invoices. The rules are in
//! `ledger/money/unchecked.rs`. See docs/internals/own-payments.md.

use crate::command::QuestionPayment;
use crate::ids::{InvoiceId, Reference, WallTime};
pub use crate::own_payment::UncheckedPayments;

/// A provider's payment that counts on an invoice.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HeldPayment {
    pub invoice: InvoiceId,
    /// The provider's id.
    pub id: Reference,
    /// The invoice's application charges it.
    pub has_own_charges: bool,
    /// The ledger has asked about this id before.
    pub was_asked: bool,
    /// None: release 4 or an earlier one has recorded it.
    pub(crate) recorded_at: Option<WallTime>,
    /// Orders two payments of one millisecond by the submission of their invoices.
    pub(crate) sequence: u64,
}

impl HeldPayment {
    /// Whether the ledger asks about this payment, and not about `other`, which has the same id. It
    /// asks about the later one, unless only the earlier one's invoice has own charges.
    #[must_use]
    pub fn is_asked_before(&self, other: &Self) -> bool {
        self.rank() > other.rank()
    }

    fn rank(&self) -> (bool, Option<WallTime>, u64, &InvoiceId) {
        (
            self.has_own_charges,
            self.recorded_at,
            self.sequence,
            &self.invoice,
        )
    }

    /// Builds the question about this payment, whose id `other` has too.
    #[must_use]
    pub fn question(&self, other: &Self) -> QuestionPayment {
        QuestionPayment {
            invoice: self.invoice.clone(),
            payment: self.id.clone(),
            other_invoice: other.invoice.clone(),
        }
    }
}
