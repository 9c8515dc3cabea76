//! Opens the attempts in which the customer pays in the browser.

use billing_leases::{Attempt, Proof};
use billing_types::limits::{CUSTOMER_ATTEMPT_MS, CUSTOMER_ATTEMPTS_A_DAY_MAX, DAY_MS};
use billing_types::order::BeforeCustomer;
use billing_types::{
    AmountMinor, AttemptState, AuditEvent, BeginCharge, ClusterTime, FencingToken,
    OpenCustomerAttempt, ProviderAccount, Rejection, Reply, invalid,
};

use crate::ledger::attempt::add_open_attempt;
use crate::ledger::lease::held_by_other;
use crate::ledger::money::check_no_running_payment;
use crate::ledger::record::{Context, InvoiceHandle, Phase};
use crate::ledger::worker::begin::CLOSING_OBJECT_MS;
use crate::ledger::worker::terms::{
    check_may_charge, check_no_own_charges, check_object_account, check_order_account,
};

/// Opens an attempt for the amount due in which the customer confirms the payment, or gives the
/// open one more time. Needs no lease. The invoice is WAITING meanwhile.
///
/// Refuses an invoice that is not open for a payment, is leased, or has another unresolved
/// attempt or a waiting charge request. Also refuses an account that may not charge it, and a
/// new attempt after [`CUSTOMER_ATTEMPTS_A_DAY_MAX`] cancelled ones in a day.
pub(crate) fn open_customer_attempt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    open: &OpenCustomerAttempt,
) -> Result<Reply, Rejection> {
    let now = cx.scalars.now;
    let id = &open.invoice;
    let account = ProviderAccount::from(&*open.terms);
    if !open.terms.are_for_customer() {
        return Err(invalid("terms.fingerprint", "`customer`"));
    }
    let due = AmountMinor::new(invoice.balance().due).ok();
    let is_open = matches!(invoice.phase, Phase::Ready | Phase::Failed);
    let Some(due) = due.filter(|_| is_open && !invoice.has_closed_row()) else {
        return Err(invoice.wrong_status("open for a payment"));
    };
    check_no_own_charges(invoice)?;
    check_may_charge(cx, id, &account)?;
    check_no_running_payment(cx, invoice)?;
    check_order_account(invoice, &account)?;
    check_object_account(invoice, &open.terms)?;
    if invoice.is_leased() {
        return Err(held_by_other(cx, invoice));
    }
    let until = now.plus(CUSTOMER_ATTEMPT_MS);
    if let Some(attempt) = invoice.unresolved_attempt() {
        let is_same = attempt.terms.as_deref().map(ProviderAccount::from) == Some(account);
        if !(attempt.is_by_customer() && attempt.state == AttemptState::Open && is_same) {
            let invoice = id.clone();
            let number = attempt.number;
            return Err(Rejection::AttemptOpen { invoice, number });
        }
        // The caller looks at the object next. A debit may have failed.
        *invoice.attempt_extension().debit_running = None;
        let changed = invoice.change();
        changed.waiting_until = changed.waiting_until.max(Some(until));
        changed.next_try = now;
        return invoice.status_reply();
    }
    if let Some(until) = invoice.extension.grace_until.filter(|until| *until > now) {
        let invoice = id.clone();
        let due_in_ms = now.ms_until(until);
        return Err(Rejection::NotDue { invoice, due_in_ms });
    }
    if invoice.object_to_close().is_some() || invoice.is_requested() {
        let invoice = id.clone();
        let due_in_ms = CLOSING_OBJECT_MS;
        return Err(Rejection::NotDue { invoice, due_in_ms });
    }
    let today = invoice
        .attempts()
        .filter(|attempt| is_recent_cancelled_customer_attempt(attempt, now));
    if today.count() >= CUSTOMER_ATTEMPTS_A_DAY_MAX {
        let invoice = id.clone();
        return Err(Rejection::AttemptsUsedUp { invoice });
    }
    let begin = BeginCharge {
        invoice: id.clone(),
        token: FencingToken::NONE,
        terms: open.terms.clone(),
    };
    let number = add_open_attempt(cx, invoice, &begin, due)?;
    *invoice.attempt_extension().by_customer = Some(());
    let changed = invoice.change();
    changed.extension.before_customer = Some(BeforeCustomer {
        was_failed: changed.phase == Phase::Failed,
        next_try: changed.next_try,
    });
    changed.phase = Phase::Ready;
    changed.next_try = now;
    changed.waiting_until = Some(until);
    let what = AuditEvent::CustomerAttemptOpened;
    cx.append_audit(what, Some(id), FencingToken::NONE, Some(number));
    invoice.status_reply()
}

/// Whether this is a customer attempt that was opened in the last 24 hours, and ended with the
/// cancellation of its provider object.
fn is_recent_cancelled_customer_attempt(attempt: &Attempt, now: ClusterTime) -> bool {
    let valid_for_ms = attempt
        .terms
        .as_ref()
        .map_or(0, |terms| terms.valid_for.get());
    attempt.is_by_customer()
        && matches!(attempt.proof, Some(Proof::ObjectCancelled { .. }))
        && attempt.not_after.plus(DAY_MS) > now.plus(valid_for_ms)
}
