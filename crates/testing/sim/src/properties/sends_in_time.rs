//! A request that can move money reaches the provider within the time window of its attempt, and
//! its sender's lease has not expired before. Checked only where a stall between the gate's check
//! and its send is excluded: with single-use objects such a stall is harmless, so the scenarios
//! include it.

use std::collections::BTreeMap;
use std::time::Duration;

use billing_core::{AuditEvent, ClusterTime, IdempotencyKey, InvoiceId, LeaseEventKind};

use super::{Observation, Property, PropertyResult};
use crate::profile::Guarantees;
use crate::replay::RecordStep;

/// From the gate's check until the provider receives the request: a short stall, the slowest
/// network, and the time between two checks.
const ON_ITS_WAY_MAX: Duration = Duration::from_millis(3_500);

#[derive(Default)]
pub struct SendsInTime {
    /// By key: the index of the record, and when it was seen.
    begun: BTreeMap<IdempotencyKey, (u64, Duration)>,
    /// By invoice and holder: when the lease ended. `None`: it has not ended.
    leases: BTreeMap<(InvoiceId, String), Option<Duration>>,
}

impl Property for SendsInTime {
    fn step(&mut self, step: &RecordStep<'_>, _promises: &Guarantees) -> PropertyResult {
        let record = step.record;
        if let (AuditEvent::Begun, Some(key)) = (&record.what, &record.key) {
            self.begun.insert(key.clone(), (record.index, step.seen));
        }
        if let (Some((kind, holder)), Some(invoice)) = (record.what.lease(), &record.invoice) {
            let ended = (kind == LeaseEventKind::Ended).then_some(step.seen);
            let lease = (invoice.clone(), holder.as_str().to_owned());
            // The lease was ended by an operator or with the invoice. The holder learns that with
            // its next call, and may send until then.
            if matches!(
                record.what,
                AuditEvent::ForceReleased { .. } | AuditEvent::LeaseEnded { .. }
            ) {
                self.leases.remove(&lease);
            } else {
                self.leases.insert(lease, ended);
            }
        }
        Ok(())
    }

    fn observe(&mut self, observation: &Observation<'_>) -> PropertyResult {
        if !observation.guarantees.sends_are_prompt || !observation.guarantees.clocks_keep_drift {
            return Ok(());
        }
        for send in observation.sends {
            let Ok(key) = IdempotencyKey::parse(&send.key) else {
                continue;
            };
            let wrong = |what: String| Err((Some(key.invoice.as_str().to_owned()), what));
            // The record of its attempt has not been read yet, so the request came early enough.
            let Some((_, begun)) = self.begun.get(&key) else {
                continue;
            };
            let window = observation.guarantees.valid_for.mul_f64(1.02) + ON_ITS_WAY_MAX;
            if send.at > *begun + window {
                return wrong(format!(
                    "{} sent {key} at {:?}, begun at {begun:?}: later than {window:?}",
                    send.from, send.at
                ));
            }
            let lease = (key.invoice.clone(), send.from.clone());
            if let Some(Some(ended)) = self.leases.get(&lease)
                && send.at > *ended + ON_ITS_WAY_MAX
            {
                return wrong(format!(
                    "{} sent {key} at {:?}, and its lease had ended at {ended:?}",
                    send.from, send.at
                ));
            }
        }
        Ok(())
    }

    fn restored(&mut self, kept: u64, _last: ClusterTime) {
        // A lost attempt may be begun again under the same key.
        self.begun.retain(|_, (index, _)| *index <= kept);
        self.leases.clear();
    }
}
