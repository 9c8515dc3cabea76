//! Idempotency keys are issued by the ledger, never chosen by a client: every reported outcome
//! names a key under which an attempt was begun, in this log or in a part that a restore lost.

use std::collections::BTreeSet;

use billing_core::{AuditRecord, FencingToken, IdempotencyKey, What};

use super::{Property, PropertyResult, on};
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
}

impl Property for IssuedKeysOnly {
    fn step(&mut self, step: &RecordStep<'_>, _promises: &Guarantees) -> PropertyResult {
        let record = step.record;
        if let Some(payment) = self.outside.take()
            && !matches!(record.what, What::EntryRecorded { .. })
        {
            return on(&payment, "its key was never issued".to_owned());
        }
        let Some(key) = &record.key else {
            return Ok(());
        };
        match &record.what {
            What::Begun | What::CustomerAttemptOpened | What::WithdrawalAsked { .. } => {
                self.issued.insert(key.clone());
            }
            What::Charged { .. }
                if record.token == FencingToken::NONE && !self.issued.contains(key) =>
            {
                self.outside = Some(record.clone());
                self.numbered.insert(key.clone());
            }
            What::MarkedPaid { .. } => drop(self.numbered.insert(key.clone())),
            What::Resolved { .. } if self.numbered.contains(key) => {}
            What::TakenOver
            | What::Charged { .. }
            | What::Declined { .. }
            | What::NotCharged { .. }
            | What::LookedUpNone { .. }
            | What::Pending { .. }
            | What::Unknown { .. }
            | What::Resolved { .. }
                if !self.issued.contains(key) =>
            {
                return on(record, format!("{key} was never issued"));
            }
            _ => {}
        }
        Ok(())
    }
}
