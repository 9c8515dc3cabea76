//! Invariant I5: an open or closing attempt ends only with evidence that is valid by the ledger's
//! rules. Whether a declined request was really the only one under its key is counted at the
//! provider, before and after the decline.
//!
//! A *closing* attempt was declined without proof that the decline is final.
//!
//! `docs/internals/ledger.md` lists the numbered invariants.

use std::collections::{BTreeMap, BTreeSet};

use billing_core::{AuditEvent, ClusterTime, FencingToken, Finality, IdempotencyKey};

use super::{Observation, Property, PropertyResult, on};
use crate::profile::Guarantees;
use crate::replay::RecordStep;

#[derive(Default)]
pub struct DoubtNeedsEvidence {
    /// Requests that reached the provider, by key.
    sends: BTreeMap<String, u32>,
    /// Keys whose attempt ended because the only request under them was declined.
    sole: BTreeSet<String>,
}

impl Property for DoubtNeedsEvidence {
    fn observe(&mut self, observation: &Observation<'_>) -> PropertyResult {
        for send in observation.sends {
            let sends = self.sends.entry(send.key.clone()).or_default();
            *sends += 1;
            if *sends > 1 && self.sole.contains(&send.key) {
                let invoice = IdempotencyKey::parse(&send.key)
                    .ok()
                    .map(|key| key.invoice.to_string());
                let what = format!(
                    "{} ended because its only request was declined, but {} sent another one",
                    send.key, send.from
                );
                return Err((invoice, what));
            }
        }
        Ok(())
    }

    fn step(&mut self, step: &RecordStep<'_>, guarantees: &Guarantees) -> PropertyResult {
        let record = step.record;
        let before = step.before;
        // Only the failure of an own pending payment is a decline without a token.
        let is_failed_payment = guarantees.own_charges && record.token == FencingToken::NONE;
        let Some(attempt) = before.open_attempt_for(record) else {
            return match &record.what {
                AuditEvent::NotCharged { .. } if is_failed_payment => Ok(()),
                // After "not sent", the next holder may send the same key.
                AuditEvent::Begun => {
                    if let Some(key) = &record.key {
                        self.sole.remove(&key.to_string());
                    }
                    Ok(())
                }
                AuditEvent::Declined { .. }
                | AuditEvent::NotCharged { .. }
                | AuditEvent::LookedUpNone { .. } => on(record, "nothing is open".to_owned()),
                _ => Ok(()),
            };
        };
        match &record.what {
            AuditEvent::Declined {
                finality,
                proven: true,
                ..
            }
            | AuditEvent::NotCharged {
                finality,
                proven: true,
                ..
            } => {
                let holds = match finality {
                    Finality::None => false,
                    Finality::Sticky if is_failed_payment => {
                        record.key.as_ref() == Some(&attempt.key)
                    }
                    Finality::Sticky => guarantees.sticky && attempt.key_is_new,
                    Finality::SoleSend => !attempt.taken_over && attempt.token == record.token.0,
                    Finality::Object => before.object.is_some(),
                    Finality::NoObject => before.unpaid_object().is_none(),
                };
                if !holds {
                    return on(record, format!("{finality:?} proves nothing here"));
                }
                if *finality == Finality::SoleSend {
                    let key = attempt.key.to_string();
                    let sends = self.sends.get(&key).copied().unwrap_or(0);
                    if sends > 1 {
                        return on(record, format!("SOLE_SEND, and {sends} came under {key}"));
                    }
                    self.sole.insert(key);
                }
            }
            AuditEvent::LookedUpNone { counts: true } if guarantees.own_charges => {
                if attempt.is_pending {
                    return on(record, "nothing was found of a pending payment".to_owned());
                }
                if record.at.0 < attempt.begun_at.0 + guarantees.quiet_after_ms() {
                    return on(record, "nothing was found, too early".to_owned());
                }
            }
            AuditEvent::LookedUpNone { counts: true } if !guarantees.nothing_found_proves => {
                let what = "nothing was found, and the provider may still complete the charge";
                return on(record, what.to_owned());
            }
            AuditEvent::LookedUpNone { counts: true } => {
                let quiet = guarantees.quiet_after_ms();
                let late = before.lease.as_ref().is_some_and(|lease| {
                    let by_wall = |begun: u64| lease.granted_wall_ms > begun + quiet;
                    lease.granted_at.0 > attempt.begun_at.0 + quiet
                        && attempt.begun_wall_ms.is_none_or(by_wall)
                });
                if !late {
                    return on(
                        record,
                        format!(
                            "its lease was granted before {quiet} ms had passed: begun at {:?}, wall {:?}; granted at {:?}",
                            attempt.begun_at,
                            attempt.begun_wall_ms,
                            before
                                .lease
                                .as_ref()
                                .map(|lease| (lease.granted_at, lease.granted_wall_ms)),
                        ),
                    );
                }
            }
            AuditEvent::Resolved { verdict, .. } => {
                let charged = matches!(verdict, billing_core::Resolution::Charged(_));
                let quiet = guarantees.quiet_after_ms();
                if !charged && record.at.0 < attempt.begun_at.0 + quiet {
                    return on(record, "not charged, said too early".to_owned());
                }
            }
            AuditEvent::Failed => {
                return on(record, format!("failed while {} is open", attempt.key));
            }
            _ => {}
        }
        Ok(())
    }

    fn restored(&mut self, _kept: u64, _last: ClusterTime) {
        // A lost attempt may be begun again under the same key.
        self.sends.clear();
        self.sole.clear();
    }
}
