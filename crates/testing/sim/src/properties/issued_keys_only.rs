//! Idempotency keys are issued by the ledger, never chosen by a client: every reported outcome
//! names a key under which an attempt was begun, in this log or in a part that a restore lost.

use std::collections::BTreeSet;

use billing_core::{AuditEvent, AuditRecord, FencingToken, IdempotencyKey};

use super::{Observation, Property, PropertyResult, on};
use crate::profile::Guarantees;
use crate::replay::RecordStep;

#[derive(Default)]
pub struct IssuedKeysOnly {
    /// A restore removes none of them, because requests were sent under them.
    issued: BTreeSet<IdempotencyKey>,
    /// A payment under an unknown key. The ledger numbers another program's payment like that, and
    /// says so in the next record.
    outside: Option<AuditRecord>,
    /// The keys of such payments and of transfers. Only an operator's decision may name them.
    numbered: BTreeSet<IdempotencyKey>,
    /// Keys and references that no permission has had, but for which a look-up has shown a payment.
    /// The ledger cannot tell that from an attempt which a restore has lost.
    misanswered: BTreeSet<String>,
}

impl IssuedKeysOnly {
    fn is_misanswered(&self, key: &IdempotencyKey) -> bool {
        self.misanswered.contains(&key.to_string()) || self.misanswered.contains(&key.reference())
    }
}

impl Property for IssuedKeysOnly {
    fn observe(&mut self, observation: &Observation<'_>) -> PropertyResult {
        self.misanswered
            .extend(observation.misanswered.iter().cloned());
        Ok(())
    }

    fn step(&mut self, step: &RecordStep<'_>, _promises: &Guarantees) -> PropertyResult {
        let record = step.record;
        if let Some(payment) = self.outside.take()
            && !matches!(record.what, AuditEvent::EntryRecorded { .. })
        {
            return on(&payment, "its key was never issued".to_owned());
        }
        let Some(key) = &record.key else {
            return Ok(());
        };
        if record.token == FencingToken::NONE && self.is_misanswered(key) {
            self.issued.insert(key.clone());
        }
        match &record.what {
            AuditEvent::Begun
            | AuditEvent::CustomerAttemptOpened
            | AuditEvent::WithdrawalAsked { .. } => {
                self.issued.insert(key.clone());
            }
            AuditEvent::Charged { .. }
                if record.token == FencingToken::NONE && !self.issued.contains(key) =>
            {
                self.outside = Some(record.clone());
                self.numbered.insert(key.clone());
            }
            AuditEvent::MarkedPaid { .. } => drop(self.numbered.insert(key.clone())),
            AuditEvent::Resolved { .. } if self.numbered.contains(key) => {}
            AuditEvent::TakenOver
            | AuditEvent::Charged { .. }
            | AuditEvent::Declined { .. }
            | AuditEvent::NotCharged { .. }
            | AuditEvent::LookedUpNone { .. }
            | AuditEvent::Pending { .. }
            | AuditEvent::Unknown { .. }
            | AuditEvent::Resolved { .. }
                if !self.issued.contains(key) =>
            {
                return on(record, format!("{key} was never issued"));
            }
            _ => {}
        }
        Ok(())
    }
}
