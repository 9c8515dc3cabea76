//! Invariant I3: every lease has a greater token than all leases before it, whichever node leads.
//!
//! `docs/internals/ledger.md` lists the numbered invariants.

use billing_core::AuditEvent;

use super::{Property, PropertyResult, on};
use crate::profile::Guarantees;
use crate::replay::RecordStep;

#[derive(Default)]
pub struct TokensGrow;

impl Property for TokensGrow {
    fn step(&mut self, step: &RecordStep<'_>, _promises: &Guarantees) -> PropertyResult {
        if let AuditEvent::Acquired { .. } = &step.record.what
            && step.record.token.0 <= step.token_last
        {
            return on(
                step.record,
                format!("token {} after {}", step.record.token, step.token_last),
            );
        }
        Ok(())
    }
}
