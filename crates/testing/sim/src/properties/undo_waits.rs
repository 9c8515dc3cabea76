//! After an undo or a correction has reopened an invoice, no attempt begins for an hour, so that the
//! operator can finish. Only an operator's retry or requeue ends that wait early.

use billing_core::AuditEvent;

use super::{Property, PropertyResult, on};
use crate::profile::Guarantees;
use crate::replay::RecordStep;

const WAIT_MS: u64 = 3_600_000;

#[derive(Default)]
pub struct UndoWaits;

impl Property for UndoWaits {
    fn step(&mut self, step: &RecordStep<'_>, _promises: &Guarantees) -> PropertyResult {
        let record = step.record;
        match step.before.reopened_by_undo_at {
            Some(at) if record.what == AuditEvent::Begun && record.at < at.plus(WAIT_MS) => {
                let waited_ms = at.ms_until(record.at);
                on(record, format!("begun {waited_ms} ms after an undo"))
            }
            _ => Ok(()),
        }
    }
}
