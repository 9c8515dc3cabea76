//! The details of audit records for people. A record's own `detail` has minor units, customer ids
//! and milliseconds. It never changes, because `audit verify` compares it, so this file formats the
//! record's fields instead.

use billing_proto::{convert::timestamp, note::review_reason, v1};
use billing_types::{AuditEvent, AuditRecord, CHAIN_START, Currency, Resolution};

use crate::prose::{with_customer_names, with_span};
use crate::text::{customer_name, date, money, time};

/// Returns the record's detail with amounts, names and dates as people write them. `currency` is
/// the invoice's. Without it, an amount whose record names no currency is shown in minor units.
pub fn description(record: &v1::AuditRecord, currency: Option<Currency>) -> String {
    let Ok(decoded) = AuditRecord::from_canonical(&record.canonical, CHAIN_START) else {
        return record.detail.clone();
    };
    match decoded.decision() {
        Some(words) => words.to_string(),
        None => describe(&decoded.what, currency),
    }
}

/// Returns the currency in which this record states the invoice's debt. It holds for the later
/// records of the invoice, until a correction states another one.
pub fn stated_currency(record: &v1::AuditRecord) -> Option<Currency> {
    match event(record)? {
        AuditEvent::Submitted { currency, .. } | AuditEvent::Corrected { currency, .. } => {
            Some(currency)
        }
        _ => None,
    }
}

/// Returns the column `detail` of the audit's CSV: the record's own detail, with a date or a span
/// in place of a number of milliseconds or seconds.
pub fn csv_detail(record: &v1::AuditRecord) -> String {
    match event(record) {
        Some(pending @ AuditEvent::Pending { .. }) => describe(&pending, None),
        Some(AuditEvent::NotCharged { retry_in, .. }) => with_span(&record.detail, retry_in),
        _ => record.detail.clone(),
    }
}

/// None: a newer server has written a kind of record that this program cannot decode. The hash is
/// not checked.
pub(crate) fn event(record: &v1::AuditRecord) -> Option<AuditEvent> {
    let decoded = AuditRecord::from_canonical(&record.canonical, CHAIN_START);
    decoded.ok().map(|record| record.what)
}

/// Has no wildcard, so that a new kind of record does not compile until it is listed here.
pub(crate) fn describe(event: &AuditEvent, invoiced: Option<Currency>) -> String {
    let sum = |minor: u64, named: Option<Currency>| {
        let currency = named.or(invoiced);
        money(minor.into(), currency.as_ref().map_or("", Currency::as_str))
    };
    match event {
        AuditEvent::Submitted {
            customer,
            amount,
            currency,
        }
        | AuditEvent::Corrected {
            customer,
            amount,
            currency,
        } => format!(
            "{} owed by {}",
            sum(amount.get(), Some(*currency)),
            customer_name(customer.as_str())
        ),
        AuditEvent::EntryRecorded {
            id,
            kind,
            amount,
            currency,
        } => {
            let of = kind.payment().map(|payment| format!(" of {payment}"));
            let amount = match amount {
                0 => "an unknown amount".to_owned(),
                minor => sum(*minor, *currency),
            };
            format!("{} {id}{}: {amount}", kind.word(), of.unwrap_or_default())
        }
        AuditEvent::PaymentSplit {
            payment,
            to,
            amount,
        } => format!("{} of {payment} to {to}", sum(*amount, None)),
        AuditEvent::DisputeOpened {
            id,
            payment,
            amount,
            currency,
        } => format!("{id} of {payment}: {}", sum(amount.get(), *currency)),
        AuditEvent::EntryCorrected {
            id,
            amount,
            currency,
            reason,
        } => {
            let because = reason.as_ref().map(|reason| format!(": {reason}"));
            let amount = sum(amount.get(), *currency);
            format!("{id} to {amount}{}", because.unwrap_or_default())
        }
        AuditEvent::RefundExplained {
            refund,
            gift,
            returned,
        } => format!(
            "{refund}: {} as a gift, {} of an overpayment",
            sum(*gift, None),
            sum(*returned, None)
        ),
        AuditEvent::RowChanged { open: open @ 1.. } => format!("{} open", sum(*open, None)),
        AuditEvent::DueConfirmed { amount } => sum(amount.get(), None),
        AuditEvent::RiseAccepted { open, .. } => format!("{} open", sum(open.get(), None)),
        AuditEvent::Resolved {
            verdict: Resolution::Charged(charged),
            evidence,
        } => match charged.amount {
            Some(amount) => format!(
                "charged {} as {}: {evidence}",
                sum(amount.get(), charged.currency),
                charged.reference
            ),
            None => event.detail(),
        },
        AuditEvent::Pending { expected_by } => {
            format!("expected by {}", date(&time(&timestamp(*expected_by))))
        }
        AuditEvent::NotCharged { retry_in, .. } => {
            with_customer_names(&with_span(&event.detail(), *retry_in))
        }
        AuditEvent::Postponed { .. } | AuditEvent::Unknown { .. } => {
            with_customer_names(&event.detail())
        }
        // The record's own words call a transfer a charge.
        AuditEvent::PutInReview { reason } => review_reason(*reason),
        AuditEvent::RowChanged { open: 0 }
        | AuditEvent::Resolved {
            verdict: Resolution::NotCharged,
            ..
        }
        | AuditEvent::Bootstrapped { .. }
        | AuditEvent::Restored { .. }
        | AuditEvent::ChargesAllowed { .. }
        | AuditEvent::ProviderPaused { .. }
        | AuditEvent::ProviderResumed { .. }
        | AuditEvent::SessionOpened { .. }
        | AuditEvent::SessionClosed { .. }
        | AuditEvent::SessionExpired { .. }
        | AuditEvent::Acquired { .. }
        | AuditEvent::Released { .. }
        | AuditEvent::LeaseExpired { .. }
        | AuditEvent::SessionLost { .. }
        | AuditEvent::ForceReleased { .. }
        | AuditEvent::LeaseEnded { .. }
        | AuditEvent::InvoiceCancelled { .. }
        | AuditEvent::Requeued { .. }
        | AuditEvent::Begun
        | AuditEvent::TakenOver
        | AuditEvent::ObjectAttached { .. }
        | AuditEvent::Charged { .. }
        | AuditEvent::Declined { .. }
        | AuditEvent::LookedUpNone { .. }
        | AuditEvent::ObjectCancelled { .. }
        | AuditEvent::WaitingEnded
        | AuditEvent::Paid
        | AuditEvent::Failed
        | AuditEvent::RetriedNow { .. }
        | AuditEvent::MarkedPaid { .. }
        | AuditEvent::WithdrawalAsked { .. }
        | AuditEvent::PaymentStruck { .. }
        | AuditEvent::ObjectForgotten { .. }
        | AuditEvent::UpgradeFinished { .. }
        | AuditEvent::AttemptOutdated
        | AuditEvent::ChargeRequested
        | AuditEvent::CustomerAttemptOpened
        | AuditEvent::SourceRegistered { .. }
        | AuditEvent::OtherCustomerPaid { .. }
        | AuditEvent::PaymentDisowned { .. }
        | AuditEvent::DisputeWon { .. }
        | AuditEvent::Undone { .. }
        | AuditEvent::NewRulesAccepted
        | AuditEvent::VoidRowDecided { .. }
        | AuditEvent::DefaultMethodChosen
        | AuditEvent::RepeatDiffered { .. }
        | AuditEvent::RepeatsAccepted
        | AuditEvent::LostChangeFound(_)
        | AuditEvent::DebtTakenBack => event.detail(),
    }
}
