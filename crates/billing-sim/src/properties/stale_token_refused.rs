//! Changes that only the lease holder may make were made with the token of the current lease.

use billing_core::{FencingToken, What};

use super::{Property, PropertyResult, on};
use crate::profile::Guarantees;
use crate::replay::RecordStep;

#[derive(Default)]
pub struct StaleTokenRefused;

impl Property for StaleTokenRefused {
    fn step(&mut self, step: &RecordStep<'_>, _promises: &Guarantees) -> PropertyResult {
        let may_decline_late = step
            .before
            .attempt
            .iter()
            .any(|attempt| attempt.withdrawn || attempt.was_pending);
        let holders_only = match &step.record.what {
            // This decline ends no attempt, and can only delay the next one.
            What::NotCharged { proven: false, .. }
                if may_decline_late && step.record.token == FencingToken::NONE =>
            {
                false
            }
            What::Begun
            | What::TakenOver
            | What::ObjectAttached { .. }
            | What::Declined { .. }
            | What::NotCharged { .. }
            | What::Postponed { .. }
            | What::LookedUpNone { .. }
            | What::Pending { .. }
            | What::Unknown { .. }
            | What::Released { .. } => true,
            What::Bootstrapped { .. }
            | What::Restored { .. }
            | What::ChargesAllowed { .. }
            | What::ProviderPaused { .. }
            | What::ProviderResumed { .. }
            | What::SessionOpened { .. }
            | What::SessionClosed { .. }
            | What::SessionExpired { .. }
            | What::Acquired { .. }
            | What::LeaseExpired { .. }
            | What::SessionLost { .. }
            | What::ForceReleased { .. }
            | What::Submitted { .. }
            | What::Corrected { .. }
            | What::RetriedNow { .. }
            | What::MarkedPaid { .. }
            | What::WithdrawalAsked { .. }
            | What::PaymentStruck { .. }
            | What::ObjectForgotten { .. }
            | What::UpgradeFinished { .. }
            | What::EntryRecorded { .. }
            | What::PaymentSplit { .. }
            | What::SourceRegistered { .. }
            | What::DefaultMethodChosen
            | What::DebtTakenBack
            | What::RowChanged { .. }
            | What::AttemptOutdated
            | What::ChargeRequested
            | What::CustomerAttemptOpened
            | What::InvoiceCancelled { .. }
            | What::Requeued { .. }
            | What::Charged { .. }
            | What::ObjectCancelled { .. }
            | What::Resolved { .. }
            | What::WaitingEnded
            | What::PutInReview { .. }
            | What::Paid
            | What::Failed
            | What::LeaseEnded { .. } => false,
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
