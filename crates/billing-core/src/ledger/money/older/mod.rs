//! Converts the money of a record that an earlier release has stored. No new invoice needs this.
//!
//! This file prepares such a record for its journal. `one_sum.rs` converts the waiting version of
//! an own invoice of release 7, and `status.rs` sets the status of a record that has no journal
//! yet.

pub(super) mod one_sum;
pub(super) mod status;

use crate::ledger::record::Invoice;

/// Drops the fields of releases 3 and 4, whose content the record's first journal has taken over.
pub(super) fn drop_older_fields(invoice: &mut Invoice) {
    invoice.assert_is_older();
    let stated = invoice.stated();
    let extension = &mut invoice.extension;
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
}

/// Whether only an operator may charge this closed invoice again after an undo. An earlier
/// release has not kept its retry schedule, so a decline may have been the last one allowed.
pub(super) fn may_have_failed(invoice: &Invoice) -> bool {
    let sharing = invoice.extension.sharing.as_ref();
    let newest = invoice.newest_begun_attempt();
    let is_declined = newest.is_some_and(|attempt| attempt.decline.is_some());
    (invoice.is_settled() && is_declined) || sharing.is_some_and(|sharing| sharing.was_failed)
}
