//! The places at which the money rules of later releases leave those of release 5. Each is one
//! named branch, so that the rules themselves ask for no release.

use super::Addition;
use crate::ledger::Ledger;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::Invoice;

impl Ledger {
    /// Whether an operator who keeps a part payment of a cancelled invoice leaves the rest cancelled.
    /// Release 5 takes that part for the whole debt, and keeps no second payment.
    pub(in crate::ledger) fn keeps_each_late_payment(&self) -> bool {
        self.has(Addition::OwedAfterCancellation)
    }

    /// Whether to record the cancellation of an own invoice that only credit notes have closed. It
    /// then also gives up a later version's total. Release 6 drops it.
    pub(in crate::ledger) fn cancels_credited(&self, invoice: &InvoiceHandle) -> bool {
        self.has(Addition::OwnPayments) && invoice.has_own_charges() && !invoice.is_cancelled()
    }

    /// Whether an overpayment of any size may be meant for this invoice, because the customer may have
    /// paid its former amount. Release 6 stops it only for one that covers all that is due.
    pub(in crate::ledger) fn waits_for_any_excess(&self, invoice: &Invoice) -> bool {
        self.has(Addition::ChangedDebtsWait) && invoice.has_changed_debt()
    }

    /// Whether an operator may correct the amount of this invoice's payment in question. Release 7
    /// lets an operator correct only typed entries.
    pub(in crate::ledger) fn corrects_guessed_amounts(&self, invoice: &InvoiceHandle) -> bool {
        self.has(Addition::GuessedAmounts) && invoice.has_own_charges()
    }

    /// Notes that the journal's next fact is a correction. Those under release 5 stay in their months.
    pub(in crate::ledger) fn note_correction(&self, invoice: &mut InvoiceHandle) {
        if self.has(Addition::SlipDates) {
            let position = invoice.journal().len() as u32;
            invoice
                .change()
                .extension
                .slips_from
                .get_or_insert(position);
        }
    }

    /// Counts an alarm about money in excess. Release 5 has no field for that.
    pub(in crate::ledger) fn count_excess_alarm(&mut self) {
        if self.has(Addition::ExcessAlarms) {
            *self.extension.excess_alarms.get_or_insert(0) += 1;
        }
    }
}
