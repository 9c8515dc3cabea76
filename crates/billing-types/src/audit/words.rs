//! The name and the details of each audit event, as text. `audit verify` compares them, so a
//! released text never changes.

use std::fmt;

use super::AuditEvent;
use crate::command::Resolution;
use crate::ids::{AmountMinor, Evidence, MetadataName};
use crate::money::Money;
use crate::row_question::VoidRowAnswer;

impl AuditEvent {
    /// Returns the name of the event, for programs and people. A released name never changes.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::Bootstrapped { .. } => "bootstrapped",
            Self::Restored { .. } => "restored",
            Self::ChargesAllowed { .. } => "charges allowed",
            Self::ProviderPaused { .. } => "provider paused",
            Self::ProviderResumed { .. } => "provider resumed",
            Self::SessionOpened { .. } => "session opened",
            Self::SessionClosed { .. } => "session closed",
            Self::SessionExpired { .. } => "session expired",
            Self::Acquired { .. } => "acquired",
            Self::Released { .. } => "released",
            Self::LeaseExpired { .. } => "lease expired",
            Self::SessionLost { .. } => "lease ended with its session",
            Self::ForceReleased { .. } => "force-released",
            Self::Submitted { .. } => "submitted",
            Self::InvoiceCancelled { .. } => "cancelled",
            Self::Requeued { .. } => "requeued",
            Self::Begun => "begun",
            Self::TakenOver => "taken over",
            Self::ObjectAttached { .. } => "object attached",
            Self::Charged { .. } => "charged",
            Self::Declined { .. } => "declined",
            Self::LookedUpNone { .. } => "looked up",
            Self::ObjectCancelled { .. } => "object cancelled",
            Self::Pending { .. } => "pending",
            Self::Unknown { .. } => "unknown",
            Self::Resolved { .. } => "resolved",
            Self::WaitingEnded => "waiting ended",
            Self::PutInReview { .. } => "put in review",
            Self::Paid => "paid",
            Self::Failed => "failed",
            Self::LeaseEnded { .. } => "lease ended",
            Self::Corrected { .. } => "corrected",
            Self::Postponed { .. } => "postponed",
            Self::RetriedNow { .. } => "retry asked",
            Self::MarkedPaid { .. } => "marked paid",
            Self::WithdrawalAsked { .. } => "withdrawal asked",
            Self::PaymentStruck { .. } => "payment struck",
            Self::ObjectForgotten { .. } => "object forgotten",
            // The same word as for `Declined`, which programs already know.
            Self::NotCharged { counted: true, .. } => "declined",
            Self::NotCharged { counted: false, .. } => "not charged",
            Self::UpgradeFinished { .. } => "upgrade finished",
            Self::EntryRecorded { .. } => "entry recorded",
            Self::RowChanged { .. } => "row changed",
            Self::AttemptOutdated => "attempt outdated",
            Self::ChargeRequested => "charge requested",
            Self::CustomerAttemptOpened => "customer attempt opened",
            Self::PaymentSplit { .. } => "payment split",
            Self::SourceRegistered { .. } => "source registered",
            Self::DefaultMethodChosen => "default method chosen",
            Self::DebtTakenBack => "debt taken back",
            Self::DisputeOpened { .. } => "dispute opened",
            Self::DisputeWon { .. } => "dispute won",
            Self::OtherCustomerPaid { .. } => "paid by another customer",
            Self::PaymentDisowned { .. } => "payment disowned",
            Self::Undone { .. } => "undone",
            Self::EntryCorrected { .. } => "entry corrected",
            Self::RiseAccepted { .. } => "rise accepted",
            Self::VoidRowDecided { .. } => "void row decided",
            Self::RefundExplained { .. } => "refund explained",
            Self::NewRulesAccepted => "new rules accepted",
            Self::RepeatDiffered { .. } => "repeat differed",
            Self::RepeatsAccepted => "repeats accepted",
            Self::LostChangeFound(_) => "lost change found",
            Self::DueConfirmed { .. } => "due confirmed",
        }
    }

    /// Returns the event's details as a text for people. It may be empty.
    #[must_use]
    pub fn detail(&self) -> String {
        match self {
            Self::Bootstrapped {
                ledger_id,
                no_prior_charges: true,
            } => format!("{ledger_id}, no prior charges"),
            Self::Bootstrapped {
                ledger_id,
                no_prior_charges: false,
            } => ledger_id.to_string(),
            Self::Restored { reason } => reason.to_string(),
            Self::ForceReleased { reason, holder } => format!("held by {holder}: {reason}"),
            Self::ChargesAllowed { evidence } => evidence.to_string(),
            Self::ProviderPaused { provider, reason }
            | Self::ProviderResumed { provider, reason } => {
                format!("{provider}: {reason}")
            }
            Self::SessionOpened { session, holder } | Self::SessionLost { session, holder } => {
                format!("{session} by {holder}")
            }
            Self::SessionClosed { session } | Self::SessionExpired { session } => {
                session.to_string()
            }
            Self::Acquired { holder, .. } | Self::Released { holder } => format!("by {holder}"),
            Self::LeaseExpired { holder } | Self::LeaseEnded { holder } => {
                format!("held by {holder}")
            }
            Self::Submitted {
                customer,
                amount,
                currency,
            }
            | Self::Corrected {
                customer,
                amount,
                currency,
            } => format!("{amount} {currency} owed by {customer}"),
            Self::InvoiceCancelled { reason }
            | Self::Requeued { reason }
            | Self::RetriedNow { reason }
            | Self::WithdrawalAsked { reason } => {
                reason.as_ref().map(ToString::to_string).unwrap_or_default()
            }
            Self::ObjectAttached { object } | Self::ObjectCancelled { object } => {
                object.to_string()
            }
            Self::Charged { reference } | Self::MarkedPaid { reference } => reference.to_string(),
            Self::PaymentSplit {
                payment,
                to,
                amount,
            } => format!("{amount} of {payment} to {to}"),
            Self::SourceRegistered { source, identity } => format!("{source}: {identity}"),
            Self::Postponed { reason } => reason.to_string(),
            Self::PaymentStruck {
                reference,
                evidence,
            } => format!("{reference}: {evidence}"),
            Self::ObjectForgotten { object, evidence } => format!("{object}: {evidence}"),
            Self::NotCharged {
                code,
                reason,
                proven,
                retry_in,
                counted,
                ..
            } => {
                let words = reason
                    .as_ref()
                    .map_or(String::new(), |words| format!(": {words}"));
                let next = match (proven, retry_in, counted) {
                    (false, ..) => "proves nothing".to_owned(),
                    (true, None, _) => "final".to_owned(),
                    (true, Some(wait), true) => format!("next try in {} s", wait.get() / 1_000),
                    (true, Some(wait), false) => {
                        format!("not counted, next try in {} s", wait.get() / 1_000)
                    }
                };
                format!("{code}{words} ({next})")
            }
            Self::Declined {
                code,
                retryable,
                finality,
                proven,
            } => {
                let retry = if *retryable { "retryable" } else { "final" };
                let proof = if *proven { "" } else { ", proves nothing" };
                format!("{code}, {retry}, {finality:?}{proof}")
            }
            Self::LookedUpNone { counts: true } => "found nothing".to_owned(),
            Self::LookedUpNone { counts: false } => "found nothing, too early to count".to_owned(),
            Self::Pending { expected_by } => format!("expected by {} ms", expected_by.0),
            Self::Unknown { detail } => {
                detail.as_ref().map(ToString::to_string).unwrap_or_default()
            }
            Self::Resolved {
                verdict: Resolution::Charged(charged),
                evidence,
            } => {
                format!("charged {}: {evidence}", charged.reference)
            }
            Self::Resolved {
                verdict: Resolution::NotCharged,
                evidence,
            } => format!("not charged: {evidence}"),
            Self::PutInReview { reason } => reason.to_string(),
            Self::UpgradeFinished { release } => format!("release {release}"),
            Self::EntryRecorded {
                id,
                kind,
                amount,
                currency,
            } => {
                let currency = currency.map_or(String::new(), |currency| format!(" {currency}"));
                let of = kind
                    .payment()
                    .map_or(String::new(), |payment| format!(" of {payment}"));
                format!("{} {id}{of}: {amount}{currency}", kind.word())
            }
            Self::DisputeOpened {
                id,
                payment,
                amount,
                currency,
            } => {
                format!("{id} of {payment}: {}", sum(*amount, *currency))
            }
            Self::OtherCustomerPaid { payment, customer } => format!("{payment} by {customer}"),
            Self::PaymentDisowned { payment, evidence } => format!("{payment}: {evidence}"),
            Self::DisputeWon { id } => id.to_string(),
            Self::RepeatDiffered { payment, keys } => {
                let keys: Vec<_> = keys.iter().map(MetadataName::as_str).collect();
                format!("{payment}: {}", keys.join(", "))
            }
            Self::Undone {
                action,
                entry,
                reason,
            } => {
                let entry = entry
                    .as_ref()
                    .map_or(String::new(), |entry| format!(" {entry}"));
                format!("{}{entry}{}", action.word(), because(reason.as_ref()))
            }
            Self::EntryCorrected {
                id,
                amount,
                currency,
                reason,
            } => {
                format!(
                    "{id} to {}{}",
                    sum(*amount, *currency),
                    because(reason.as_ref())
                )
            }
            Self::RefundExplained {
                refund,
                gift,
                returned,
            } => {
                format!("{refund}: {gift} minor units as a gift, {returned} of an overpayment")
            }
            Self::RiseAccepted { open, .. } => format!("{open} open"),
            Self::LostChangeFound(change) => change.to_string(),
            Self::DueConfirmed { amount } => sum(*amount, None),
            Self::VoidRowDecided { answer } => match answer {
                VoidRowAnswer::Move { to } => format!("move to {to}"),
                VoidRowAnswer::Refund => "refund".to_owned(),
                VoidRowAnswer::Archived => "archived".to_owned(),
            },
            Self::RowChanged { open: 0 } => "closed".to_owned(),
            Self::RowChanged { open } => format!("{open} open"),
            Self::Begun
            | Self::TakenOver
            | Self::WaitingEnded
            | Self::Paid
            | Self::Failed
            | Self::AttemptOutdated
            | Self::ChargeRequested
            | Self::DefaultMethodChosen
            | Self::DebtTakenBack
            | Self::NewRulesAccepted
            | Self::RepeatsAccepted
            | Self::CustomerAttemptOpened => String::new(),
        }
    }
}

fn sum(amount: AmountMinor, currency: Option<crate::currency::Currency>) -> String {
    match currency {
        Some(currency) => Money::new(amount.get(), currency).to_string(),
        None => format!("{amount} minor units"),
    }
}

fn because(reason: Option<&Evidence>) -> String {
    reason.map_or(String::new(), |reason| format!(": {reason}"))
}

impl fmt::Display for AuditEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let detail = self.detail();
        if detail.is_empty() {
            f.write_str(self.word())
        } else {
            write!(f, "{}: {detail}", self.word())
        }
    }
}
