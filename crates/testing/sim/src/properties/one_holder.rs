//! Invariant I2: an invoice has one lease at a time in ClusterTime. While clocks keep the declared
//! drift this holds in true time, too: no client *acts* (uses a lease that it believes to hold)
//! after a client with a greater token did.
//!
//! `docs/internals/ledger.md` lists the numbered invariants.

use std::collections::BTreeMap;

use billing_core::AuditEvent;

use super::{Observation, Property, PropertyResult, on};
use crate::profile::Guarantees;
use crate::record::HolderAct;
use crate::replay::RecordStep;

#[derive(Default)]
pub struct OneHolder {
    /// By invoice: the last act with the greatest token.
    last: BTreeMap<String, HolderAct>,
}

impl Property for OneHolder {
    fn observe(&mut self, observation: &Observation<'_>) -> PropertyResult {
        for act in observation.acts {
            let last = self
                .last
                .entry(act.invoice.clone())
                .or_insert_with(|| act.clone());
            if act.token < last.token && observation.guarantees.clocks_keep_drift {
                let what = format!(
                    "{} acted with token {} at {:?}, after {} with token {} at {:?}",
                    act.who, act.token, act.at, last.who, last.token, last.at
                );
                return Err((Some(act.invoice.clone()), what));
            }
            if act.token >= last.token {
                *last = act.clone();
            }
        }
        Ok(())
    }

    fn step(&mut self, step: &RecordStep<'_>, _promises: &Guarantees) -> PropertyResult {
        match (&step.record.what, &step.before.lease) {
            (AuditEvent::Acquired { .. }, Some(lease)) => on(
                step.record,
                format!("granted while token {} holds it", lease.token),
            ),
            (AuditEvent::Acquired { .. }, None) if step.before.closed => on(
                step.record,
                "granted although nothing is left to do".to_owned(),
            ),
            _ => Ok(()),
        }
    }
}
