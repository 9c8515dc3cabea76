//! Damages a slot through its stored bytes, because its fields are private.

use billing_leases::{Attempt, Lease};
use serde::{Deserialize, Serialize};

use crate::ids::FencingToken;
use crate::ledger::record::Invoice;

/// The stored fields of a slot.
#[derive(Serialize, Deserialize)]
pub(crate) struct SlotFields {
    pub lease: Option<Lease>,
    pub token_last: FencingToken,
    pub last_expired: bool,
    pub attempts: Vec<Attempt>,
    pub number_last: u32,
}

/// Returns a function that makes this change in an invoice's slot. The slot loses its queue.
pub(crate) fn in_slot(change: impl Fn(&mut SlotFields)) -> impl Fn(&mut Invoice) {
    move |invoice| {
        let bytes = postcard::to_vec(&invoice.slot).unwrap();
        let mut fields: SlotFields = postcard::from_bytes(&bytes).unwrap();
        fields.attempts = invoice.slot.attempts().to_vec();
        change(&mut fields);
        invoice.slot = postcard::from_bytes(&postcard::to_vec(&fields).unwrap()).unwrap();
        for attempt in fields.attempts {
            assert!(
                invoice
                    .slot
                    .load_extension(attempt.number, attempt.extension)
            );
        }
    }
}
