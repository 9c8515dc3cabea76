//! The column `creates` of the commands' table: which commands a leader refuses at its memory limit.

use super::{Action, CancelDebt, ChangeOwnInvoice, Command, OwnChange, RecordMoney};
use crate::EntryKind;
use crate::ids::InvoiceId;

/// Whether a command may create an invoice.
pub(super) enum Creates<'a> {
    Nothing,
    /// This invoice, if its id is unknown.
    Invoice(&'a InvoiceId),
    /// An invoice of a stream. It always counts as new, because a stream that is refused only in
    /// part has an unknown outcome.
    Submission,
    /// An invoice for money that has moved. It never counts as new: if a payment of 80 were lost,
    /// the customer would be charged the 80 again once the debt is stated.
    ForMoney,
}

impl Command {
    /// Returns whether the command adds an invoice that its sender can bring again later. A report
    /// or news of money never does.
    #[must_use]
    pub fn adds_invoice(&self, is_unknown: impl Fn(&InvoiceId) -> bool) -> bool {
        match self.creates() {
            Creates::Nothing | Creates::ForMoney => false,
            Creates::Invoice(id) => is_unknown(id),
            Creates::Submission => true,
        }
    }
}

impl RecordMoney {
    pub(super) fn creates(&self) -> Creates<'_> {
        match self.record.kind {
            EntryKind::CreditNote if self.awaited.is_some() => {
                Creates::Invoice(&self.record.invoice)
            }
            EntryKind::Payment | EntryKind::Transfer => Creates::ForMoney,
            EntryKind::CreditNote | EntryKind::Refund { .. } | EntryKind::Dispute { .. } => {
                Creates::Nothing
            }
        }
    }
}

impl CancelDebt {
    pub(super) fn creates(&self) -> Creates<'_> {
        if self.even_if_unknown {
            Creates::Invoice(&self.cancel.invoice)
        } else {
            Creates::Nothing
        }
    }
}

impl Action {
    pub(super) fn creates(&self) -> Creates<'_> {
        match self {
            Action::Record { money, .. } => money.creates(),
            Action::Cancel(debt) => debt.creates(),
            // An operator's other actions create an invoice only to give it a payment.
            _ => Creates::ForMoney,
        }
    }
}

impl ChangeOwnInvoice {
    pub(super) fn creates(&self) -> Creates<'_> {
        match self.change {
            OwnChange::Submit(_) | OwnChange::Cancel { .. } | OwnChange::CreditNote(_) => {
                Creates::Invoice(&self.invoice)
            }
            OwnChange::Transfer(_) => Creates::ForMoney,
            OwnChange::Retry { .. } | OwnChange::ChargeRise { .. } => Creates::Nothing,
        }
    }
}
