//! Converts the money of a record that an earlier release has stored. A new invoice needs none of it.
//!
//! This file gives such a record its journal. `one_sum.rs` gives an own invoice of release 7 its waivers,
//! and `status.rs` sets the status of a record that has no journal yet.

pub(super) mod one_sum;
pub(crate) mod status;

use crate::ledger::record::state::{Invoice, Phase};
use crate::order::SuspendedSchedule;

/// Replaces the fields of releases 3 and 4 by the journal.
pub(super) fn convert_to_journal(invoice: &mut Invoice) {
    let journal = invoice.first_journal();
    let stated = invoice.stated();
    let may_have_failed = may_have_failed(invoice);
    let extension = &mut invoice.extension;
    extension.journal = Some(journal);
    extension.stated = stated;
    extension.entries = None;
    extension.decision = None;
    extension.gap = None;
    extension.kept_payments = None;
    if let Some(sharing) = &mut extension.sharing {
        sharing.was_failed = false;
        for offer in &mut sharing.offered {
            offer.shares.clear();
        }
    }
    if may_have_failed {
        extension.suspended = Some(Box::new(SuspendedSchedule {
            was_failed: true,
            ..SuspendedSchedule::default()
        }));
    }
}

/// Whether only an operator may charge this closed invoice again after an undo. An earlier
/// release has not kept its retry schedule, so a decline may have been the last one allowed.
fn may_have_failed(invoice: &Invoice) -> bool {
    let sharing = invoice.extension.sharing.as_ref();
    let newest = invoice
        .slot
        .attempts()
        .iter()
        .rfind(|attempt| attempt.terms.is_some());
    let decline = newest.and_then(|attempt| attempt.decline.as_ref());
    let is_declined = match invoice.phase {
        Phase::Ready | Phase::Failed => false,
        Phase::Review(_) => {
            decline.is_some_and(|decline| !decline.retryable) && invoice.retries > 0
        }
        Phase::Paid | Phase::Cancelled => decline.is_some(),
    };
    is_declined || sharing.is_some_and(|sharing| sharing.was_failed)
}
