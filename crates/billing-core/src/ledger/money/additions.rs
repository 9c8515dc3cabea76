//! The places at which the money rules of later releases leave those of release 5. Each is one
//! named branch, so that the rules themselves ask for no release.

use billing_types::Addition;

use crate::ledger::record::{Context, InvoiceHandle};

/// Whether an operator who keeps a part payment of a cancelled invoice leaves the rest cancelled.
/// Release 5 takes that part for the whole debt, and keeps no second payment.
pub(super) fn keeps_each_late_payment(cx: &Context) -> bool {
    cx.has(Addition::OwedAfterCancellation)
}

/// Whether to record the cancellation of an own invoice that only credit notes have closed. It
/// then also gives up a later version's total. Release 6 drops it.
pub(super) fn cancels_credited(cx: &Context, invoice: &InvoiceHandle) -> bool {
    cx.has(Addition::OwnPayments) && invoice.has_own_charges() && !invoice.is_cancelled()
}

/// Whether an operator may correct the amount of this invoice's payment in question. Release 7
/// lets an operator correct only typed entries.
pub(super) fn corrects_guessed_amounts(cx: &Context, invoice: &InvoiceHandle) -> bool {
    cx.has(Addition::GuessedAmounts) && invoice.has_own_charges()
}

/// Notes that the journal's next fact is a correction. Those under release 5 stay in their months.
pub(super) fn note_correction(cx: &Context, invoice: &mut InvoiceHandle) {
    if cx.has(Addition::SlipDates) {
        let position = invoice.journal().len() as u32;
        invoice
            .change()
            .extension
            .slips_from
            .get_or_insert(position);
    }
}

/// Counts an alarm about money in excess. Release 5 has no field for that.
pub(super) fn count_excess_alarm(cx: &mut Context) {
    if cx.has(Addition::ExcessAlarms) {
        *cx.extension.excess_alarms.get_or_insert(0) += 1;
    }
}

/// Whether every node knows rows with a total.
pub(crate) fn takes_totals(cx: &Context) -> bool {
    cx.extension.totals_since.is_some()
}
