//! Every change that was acknowledged to a client is in the audit log at the end, except for
//! changes that a restore lost.

use std::collections::BTreeMap;

use billing_core::{AuditEvent, AuditRecord, LeaseEventKind};

use super::{FinalState, Property, PropertyResult};
use crate::record::Acknowledgement;

#[derive(Default)]
pub struct AckedSurvives;

impl Property for AckedSurvives {
    fn lost(&mut self, end: &FinalState<'_>) -> PropertyResult {
        self.end(end)
    }

    fn end(&mut self, end: &FinalState<'_>) -> PropertyResult {
        let mut records: BTreeMap<&str, Vec<&AuditRecord>> = BTreeMap::new();
        for seen in end.records {
            if let Some(invoice) = &seen.record.invoice {
                let records = records.entry(invoice.as_str()).or_default();
                records.push(&seen.record);
            }
        }
        let forgotten = end.record.forgotten();
        for (invoice, acknowledgements) in end.record.acknowledgements() {
            let of_invoice = records.remove(invoice.as_str()).unwrap_or_default();
            for (at, acknowledgement) in acknowledgements {
                if forgotten.heard_at(at) || forgotten.is_over_with_it(&acknowledgement) {
                    continue;
                }
                let mut of_invoice = of_invoice.iter();
                if !of_invoice.any(|record| is_evidence_of(record, &acknowledgement)) {
                    let what = format!(
                        "{acknowledgement:?} was acknowledged at {at:?}, and the log knows nothing of it"
                    );
                    return Err((Some(invoice), what));
                }
            }
        }
        Ok(())
    }
}

/// Whether this audit record shows the change that was acknowledged.
pub(super) fn is_evidence_of(record: &AuditRecord, acknowledgement: &Acknowledgement) -> bool {
    match acknowledgement {
        Acknowledgement::Submitted => matches!(record.what, AuditEvent::Submitted { .. }),
        Acknowledgement::Granted { token } => {
            matches!(record.what, AuditEvent::Acquired { .. }) && record.token.0 == *token
        }
        Acknowledgement::Begun { token, key } => {
            matches!(record.what, AuditEvent::Begun | AuditEvent::TakenOver)
                && record.token.0 == *token
                && record.key.as_ref() == Some(key)
        }
        Acknowledgement::Charged { reference } => {
            matches!(&record.what, AuditEvent::Charged { reference: kept } if kept.as_str() == reference)
        }
        Acknowledgement::Declined { token } => {
            matches!(record.what, AuditEvent::Declined { .. }) && record.token.0 == *token
        }
        // Releasing a lease that has ended is answered with OK.
        Acknowledgement::Released { token, was_current } => {
            let ended = if *was_current {
                matches!(record.what, AuditEvent::Released { .. })
            } else {
                matches!(record.what.lease(), Some((LeaseEventKind::Ended, _)))
            };
            ended && record.token.0 == *token
        }
    }
}
