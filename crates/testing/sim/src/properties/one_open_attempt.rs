//! Invariants I1 and I6: an attempt begins only when no other one is open or closing, charges are
//! allowed and the invoice is leased. An attempt that an operator withdrew is not continued.
//!
//! A *closing* attempt was declined without proof that the decline is final.
//!
//! `docs/internals/ledger.md` lists the numbered invariants.

use billing_core::AuditEvent;

use super::{Property, PropertyResult, on};
use crate::profile::Guarantees;
use crate::replay::RecordStep;

#[derive(Default)]
pub struct OneOpenAttempt;

impl Property for OneOpenAttempt {
    fn step(&mut self, step: &RecordStep<'_>, guarantees: &Guarantees) -> PropertyResult {
        let record = step.record;
        let before = step.before;
        match (&record.what, &before.attempt) {
            (AuditEvent::Begun | AuditEvent::CustomerAttemptOpened, Some(open)) => {
                on(record, format!("begun while {} is open", open.key))
            }
            (AuditEvent::Begun | AuditEvent::CustomerAttemptOpened | AuditEvent::TakenOver, _)
                if !step.charges_allowed =>
            {
                on(record, "begun while charging is closed".to_owned())
            }
            (AuditEvent::Begun, None) if before.closed => {
                on(record, "begun although nothing is left to do".to_owned())
            }
            (AuditEvent::TakenOver, Some(open)) if open.withdrawn => on(
                record,
                format!("{} was withdrawn, and is begun again", open.key),
            ),
            (AuditEvent::TakenOver, None) => on(record, "nothing is open to take over".to_owned()),
            (AuditEvent::TakenOver, Some(open)) if record.key.as_ref() != Some(&open.key) => on(
                record,
                format!("taken over under another key than {}", open.key),
            ),
            // An own attempt leaves REVIEW when its payment is pending, or a look-up can end it.
            (AuditEvent::Requeued { reason: None }, Some(_)) if guarantees.own_charges => Ok(()),
            (
                AuditEvent::Requeued { .. }
                | AuditEvent::ChargeRequested
                | AuditEvent::InvoiceCancelled { .. },
                Some(open),
            ) => on(record, format!("while {} is open", open.key)),
            (AuditEvent::ObjectAttached { object }, _)
                if before.unpaid_object().is_some_and(|first| first != object) =>
            {
                on(record, "a second object was attached".to_owned())
            }
            _ => Ok(()),
        }
    }
}
