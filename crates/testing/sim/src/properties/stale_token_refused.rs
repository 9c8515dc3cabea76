//! Changes that only the lease holder may make were made with the token of the current lease. The
//! outcome of an own charge may come later from a holder of its attempt, or without any token from
//! news or a look-up.

use billing_core::{AuditEvent, FencingToken, Finality};

use super::{Property, PropertyResult, on};
use crate::profile::Guarantees;
use crate::replay::RecordStep;

#[derive(Default)]
pub struct StaleTokenRefused;

impl Property for StaleTokenRefused {
    fn step(&mut self, step: &RecordStep<'_>, guarantees: &Guarantees) -> PropertyResult {
        let may_decline_late = step
            .before
            .attempt
            .iter()
            .any(|attempt| attempt.withdrawn || attempt.was_pending);
        let token = step.record.token.0;
        let may_report_late = guarantees.own_charges
            && step
                .before
                .attempts()
                .filter(|attempt| Some(&attempt.key) == step.record.key.as_ref())
                .any(|attempt| attempt.token == token || attempt.earlier_tokens.contains(&token));
        let holders_only = match &step.record.what {
            AuditEvent::NotCharged { .. } | AuditEvent::Unknown { .. } if may_report_late => false,
            AuditEvent::NotCharged {
                finality: Finality::Sticky,
                ..
            }
            | AuditEvent::Pending { .. }
            | AuditEvent::LookedUpNone { .. }
            | AuditEvent::Unknown { .. }
                if guarantees.own_charges && step.record.token == FencingToken::NONE =>
            {
                false
            }
            // The ledger announces a need, or its own stop, by itself.
            AuditEvent::Postponed { .. } if step.record.invoice.is_none() => false,
            // An operator needs no lease to state a total.
            _ if step.record.decision().is_some() => false,
            // This decline ends no attempt, and can only delay the next one.
            AuditEvent::NotCharged { proven: false, .. }
                if may_decline_late && step.record.token == FencingToken::NONE =>
            {
                false
            }
            AuditEvent::Begun
            | AuditEvent::TakenOver
            | AuditEvent::ObjectAttached { .. }
            | AuditEvent::Declined { .. }
            | AuditEvent::NotCharged { .. }
            | AuditEvent::Postponed { .. }
            | AuditEvent::LookedUpNone { .. }
            | AuditEvent::Pending { .. }
            | AuditEvent::Unknown { .. }
            | AuditEvent::Released { .. } => true,
            AuditEvent::Bootstrapped { .. }
            | AuditEvent::Restored { .. }
            | AuditEvent::ChargesAllowed { .. }
            | AuditEvent::ProviderPaused { .. }
            | AuditEvent::ProviderResumed { .. }
            | AuditEvent::SessionOpened { .. }
            | AuditEvent::SessionClosed { .. }
            | AuditEvent::SessionExpired { .. }
            | AuditEvent::Acquired { .. }
            | AuditEvent::LeaseExpired { .. }
            | AuditEvent::SessionLost { .. }
            | AuditEvent::ForceReleased { .. }
            | AuditEvent::Submitted { .. }
            | AuditEvent::Corrected { .. }
            | AuditEvent::RetriedNow { .. }
            | AuditEvent::MarkedPaid { .. }
            | AuditEvent::WithdrawalAsked { .. }
            | AuditEvent::PaymentStruck { .. }
            | AuditEvent::ObjectForgotten { .. }
            | AuditEvent::UpgradeFinished { .. }
            | AuditEvent::EntryRecorded { .. }
            | AuditEvent::DisputeOpened { .. }
            | AuditEvent::OtherCustomerPaid { .. }
            | AuditEvent::PaymentDisowned { .. }
            | AuditEvent::DisputeWon { .. }
            | AuditEvent::Undone { .. }
            | AuditEvent::EntryCorrected { .. }
            | AuditEvent::RiseAccepted { .. }
            | AuditEvent::VoidRowDecided { .. }
            | AuditEvent::RefundExplained { .. }
            | AuditEvent::NewRulesAccepted
            | AuditEvent::PaymentSplit { .. }
            | AuditEvent::SourceRegistered { .. }
            | AuditEvent::DefaultMethodChosen
            | AuditEvent::DebtTakenBack
            | AuditEvent::RepeatDiffered { .. }
            | AuditEvent::RepeatsAccepted
            | AuditEvent::LostChangeFound(_)
            | AuditEvent::DueConfirmed { .. }
            | AuditEvent::RowChanged { .. }
            | AuditEvent::AttemptOutdated
            | AuditEvent::ChargeRequested
            | AuditEvent::CustomerAttemptOpened
            | AuditEvent::InvoiceCancelled { .. }
            | AuditEvent::Requeued { .. }
            | AuditEvent::Charged { .. }
            | AuditEvent::ObjectCancelled { .. }
            | AuditEvent::Resolved { .. }
            | AuditEvent::WaitingEnded
            | AuditEvent::PutInReview { .. }
            | AuditEvent::Paid
            | AuditEvent::Failed
            | AuditEvent::LeaseEnded { .. } => false,
        };
        let holder = step.before.lease.map(|lease| lease.token);
        if holders_only && holder != Some(step.record.token.0) {
            return on(
                step.record,
                format!(
                    "{} with token {}, while {} holds it",
                    step.record.what,
                    step.record.token,
                    holder.map_or("no client".to_owned(), |token| format!("token {token}"))
                ),
            );
        }
        Ok(())
    }
}
