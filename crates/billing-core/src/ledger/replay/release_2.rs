//! Payments in releases 1 and 2: an invoice has no balance, and exactly one whole payment pays it.

use billing_types::extension::LedgerExtension;
use billing_types::limits::CHARGES_PER_INVOICE_MAX;
use billing_types::release::BALANCES;
use billing_types::{
    AttemptNumber, AttemptOutcome, AuditEvent, Bound, Charged, Command, FencingToken,
    MarkInvoicePaid, Rejection, Reply, Resolution, ResolveCharge, ReviewReason, StrikePayment,
    invalid,
};

use super::release_3::run_release_3;
use super::release_4::entries::unstrike_v4;
use crate::ledger::Ledger;
use crate::ledger::attempt::{
    check_key, check_not_charged, close_invoice, note_mode, put_in_review, strike_charge,
};
use crate::ledger::money::raise_alarm;
use crate::ledger::record::{Charge, Context, InvoiceHandle, Phase};

/// Runs a command under the rules of releases 1 and 2. They differ from release 3 only in how
/// payments are recorded and struck.
pub(super) fn run_release_2(ledger: &mut Ledger, command: &Command) -> Result<Reply, Rejection> {
    if let Command::SettleCharge(settle) = command
        && let AttemptOutcome::Charged(charged) | AttemptOutcome::LookedUp(Some(charged)) =
            &settle.outcome
    {
        check_key(&ledger.cx, &settle.invoice, &settle.key)?;
        return ledger.with_invoice_or_new(&settle.invoice, |cx, invoice| {
            record_whole(cx, invoice, settle.key.number, settle.token, charged)
        });
    }
    if let Command::ResolveCharge(resolve) = command
        && let Resolution::Charged(charged) = &resolve.verdict
    {
        check_key(&ledger.cx, &resolve.invoice, &resolve.key)?;
        return ledger.with_invoice_or_new(&resolve.invoice, |cx, invoice| {
            resolve_whole(cx, invoice, resolve, charged)
        });
    }
    match command {
        Command::MarkInvoicePaid(mark) => ledger.on_invoice(&mark.invoice, mark, mark_whole),
        Command::StrikePayment(strike) => ledger.on_invoice(&strike.invoice, strike, strike_whole),
        _ => run_release_3(ledger, command),
    }
}

/// Records a payment. The invoice becomes PAID if it is the expected one for the whole amount,
/// and goes to REVIEW otherwise.
fn record_whole(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    number: AttemptNumber,
    token: FencingToken,
    charged: &Charged,
) -> Result<Reply, Rejection> {
    if invoice.has_charge(&charged.reference) {
        let by_holder = token != FencingToken::NONE && invoice.lease_token() == token;
        // The provider still shows a payment that an operator has struck. An operator must
        // compare them before the next charge.
        if by_holder && invoice.struck(&charged.reference) {
            put_in_review(cx, invoice, ReviewReason::AttemptNotOpen);
        }
        return invoice.status_reply();
    }
    let changed = invoice.change();
    Bound::ChargesPerInvoice.check(changed.charges.len(), CHARGES_PER_INVOICE_MAX)?;
    let unresolved = changed.unresolved_attempt().map(|attempt| attempt.number);
    // The object belongs to the invoice: a report may still carry the key of the attempt that
    // created it.
    let object = changed
        .uncancelled_object()
        .is_some_and(|object| object.id.as_str() == charged.reference.as_str());
    let settled = unresolved
        .filter(|unresolved| *unresolved == number || object)
        .unwrap_or(number);
    let foreseen = unresolved == Some(settled);
    let charge = Charge::new(charged, settled);
    let verdict = match (&changed.submission, changed.phase) {
        _ if !changed.charges.is_empty() => Err(ReviewReason::SecondCharge),
        (None, _) => Err(ReviewReason::NotSubmitted),
        (Some(submission), _) if !charge.pays(submission) => Err(ReviewReason::OtherSum),
        (Some(_), Phase::Cancelled) => Err(ReviewReason::WasCancelled),
        (Some(_), Phase::Review(_)) if foreseen || unresolved.is_none() => Ok(()),
        (Some(_), Phase::Ready | Phase::Failed) if foreseen => Ok(()),
        (Some(_), Phase::Ready | Phase::Failed | Phase::Review(_) | Phase::Paid) => {
            Err(ReviewReason::AttemptNotOpen)
        }
    };
    changed.charges.push(charge);
    changed.slot.settle(settled, &charged.reference);
    let what = AuditEvent::Charged {
        reference: charged.reference.clone(),
    };
    cx.append_audit(what, Some(&invoice.id), token, Some(settled));
    match verdict {
        Ok(()) => {
            close_invoice(cx, invoice, Phase::Paid, AuditEvent::Paid);
        }
        Err(reason) => {
            raise_alarm(cx, &invoice.id, &charged.reference, reason);
            put_in_review(cx, invoice, reason);
        }
    }
    invoice.status_reply()
}

fn resolve_whole(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    resolve: &ResolveCharge,
    charged: &Charged,
) -> Result<Reply, Rejection> {
    let number = resolve.key.number;
    unstrike_v4(invoice.change(), &charged.reference);
    let confirmed = invoice.has_charge(&charged.reference);
    if !confirmed {
        record_whole(cx, invoice, number, FencingToken::NONE, charged)?;
    }
    let what = AuditEvent::Resolved {
        verdict: resolve.verdict.clone(),
        evidence: resolve.evidence.clone(),
    };
    cx.append_audit(what, Some(&invoice.id), FencingToken::NONE, Some(number));
    if confirmed
        && matches!(invoice.phase, Phase::Review(_))
        && invoice.unresolved_attempt().is_none()
        && invoice.submission.is_some()
        && invoice.charges.len() == 1
    {
        close_invoice(cx, invoice, Phase::Paid, AuditEvent::Paid);
    }
    invoice.status_reply()
}

fn mark_whole(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    mark: &MarkInvoicePaid,
) -> Result<Reply, Rejection> {
    let id = &mark.invoice;
    let reference = &mark.reference;
    let mut paid_by = invoice.charges.iter().map(|charge| &charge.reference);
    if invoice.phase == Phase::Paid && paid_by.any(|recorded| recorded == reference) {
        return invoice.status_reply();
    }
    check_not_charged(invoice)?;
    let number = invoice.next_number()?;
    let changed = invoice.change();
    let charged = Charged {
        reference: reference.clone(),
        amount: None,
        currency: None,
    };
    changed.charges.push(Charge::new(&charged, number));
    changed.slot.settle(number, reference);
    unstrike_v4(changed, reference);
    let what = AuditEvent::MarkedPaid {
        reference: reference.clone(),
    };
    cx.append_audit(what, Some(id), FencingToken::NONE, Some(number));
    close_invoice(cx, invoice, Phase::Paid, AuditEvent::Paid);
    invoice.status_reply()
}

/// Voids a payment. The remaining payments decide the new status.
fn strike_whole(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    strike: &StrikePayment,
) -> Result<Reply, Rejection> {
    let id = &strike.invoice;
    let reference = &strike.reference;
    if invoice.struck(reference) {
        return invoice.status_reply();
    }
    if !invoice.has_charge(reference) {
        return Err(invalid(
            "reference",
            "that of a payment which is recorded for the invoice",
        ));
    }
    let number = strike_charge(invoice.change(), reference, &strike.evidence);
    let what = AuditEvent::PaymentStruck {
        reference: reference.clone(),
        evidence: strike.evidence.clone(),
    };
    cx.append_audit(what, Some(id), FencingToken::NONE, number);
    close_by_payments(cx, invoice);
    invoice.status_reply()
}

fn close_by_payments(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let was_cancelled = invoice.phase == Phase::Review(ReviewReason::WasCancelled);
    let open = invoice.unresolved_attempt().is_some();
    let payments = invoice.charges.as_slice();
    match (open, payments, &invoice.submission) {
        (false, [], _) if was_cancelled => {
            let what = AuditEvent::InvoiceCancelled { reason: None };
            close_invoice(cx, invoice, Phase::Cancelled, what);
        }
        (false, [], _) => close_invoice(cx, invoice, Phase::Failed, AuditEvent::Failed),
        (false, [payment], Some(submission)) if payment.pays(submission) => {
            close_invoice(cx, invoice, Phase::Paid, AuditEvent::Paid);
        }
        // An operator must still decide about the remaining payments.
        (true, _, _) | (false, [_], _) | (false, [_, _, ..], _) => {}
    }
}

/// Works out whether the ledger has made live or test attempts. Releases 1 and 2 do not store
/// that, so the upgrade reads it from the newest invoices, which are in memory.
pub(super) fn derive_mode(ledger: &mut Ledger) {
    let totals_since = ledger.cx.extension.totals_since;
    ledger.cx.extension = LedgerExtension::default();
    ledger.cx.extension.totals_since = totals_since;
    if ledger.cx.release >= BALANCES {
        for invoice in ledger.invoices.values() {
            let attempts = invoice.attempts();
            for terms in attempts.filter_map(|attempt| attempt.terms.as_ref()) {
                note_mode(&mut ledger.cx.extension, terms);
            }
        }
    }
}
