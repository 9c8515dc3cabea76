//! Asks an operator about a job's calls that have got a payment with other metadata than their own.
//! Changes no status and no sum.
//!
//! For example, a job sends three instalments of 40 under one invoice id. It gets the first payment
//! three times, and books 120. A job that only numbers its attempts sends the same calls, so only a
//! person can tell the two apart.

use billing_types::limits::{REPEAT_KEYS_MAX, REPEATS_KEPT_MAX};
use billing_types::order::UncheckedRepeats;
use billing_types::{AuditEvent, InvoiceNextStep, NextStepKind, Rejection, Reply, ReportRepeat};

use crate::ledger::collection::repeats_to_check;
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

/// Records a repeat with other metadata, so that the invoice needs a person. A repeat that the
/// invoice knows changes nothing, even after an operator has accepted it.
pub(crate) fn report_repeat(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    report: &ReportRepeat,
) -> Result<Reply, Rejection> {
    let known = invoice.extension.repeats.as_deref();
    if known.is_some_and(|repeats| repeats.digests.contains(&report.digest)) {
        return invoice.status_reply();
    }
    let repeats = invoice.change().extension.repeats.get_or_insert_default();
    if repeats.digests.len() >= REPEATS_KEPT_MAX {
        repeats.digests.remove(0);
    }
    repeats.digests.push(report.digest);
    repeats.count = repeats.count.saturating_add(1);
    let earlier = repeats.unchecked.take();
    let mut keys = earlier.map_or_else(Vec::new, |earlier| earlier.keys);
    for key in &report.keys {
        if !keys.contains(key) && keys.len() < REPEAT_KEYS_MAX {
            keys.push(key.clone());
        }
    }
    repeats.unchecked = Some(UncheckedRepeats {
        payment: report.payment.clone(),
        keys,
    });
    let what = AuditEvent::RepeatDiffered {
        payment: report.payment.clone(),
        keys: report.keys.clone(),
    };
    cx.audit_invoice(&invoice.id, what);
    invoice.status_reply()
}

/// Ends the need for a person, because an operator has checked the repeats so far. Changes
/// nothing unless the ledger asks.
pub(crate) fn accept_repeats(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
) -> Result<Reply, Rejection> {
    if repeats_to_check(invoice).is_some()
        && let Some(repeats) = &mut invoice.change().extension.repeats
    {
        repeats.unchecked = None;
        let what = AuditEvent::RepeatsAccepted;
        cx.audit_invoice(&invoice.id, what);
    }
    invoice.status_reply()
}

/// Returns the step that checks the repeats, or None if an operator has checked all of them.
pub(crate) fn step_about_repeats(invoice: &Invoice) -> Option<InvoiceNextStep> {
    Some(InvoiceNextStep {
        kind: NextStepKind::CheckRepeats,
        entry: Some(repeats_to_check(invoice)?.payment.clone()),
        amount: 0,
        other_invoice: None,
    })
}
