//! Records a holder's word that its attempt has charged the customer.

use billing_leases::Attempt;
use billing_types::{
    Addition, EntryKind, FencingToken, FinishOwnCharge, IdempotencyKey, OwnPayment, RecordEntry,
    Reference, Rejection,
};

use crate::ledger::attempt::ReportedAttempt;
use crate::ledger::money::{posting_of, record_money_in};
use crate::ledger::own_charge::payment::life_cycle::record_status;
use crate::ledger::own_charge::payment::outcome::{id_of, record_attempts_payment};
use crate::ledger::own_charge::payment::questions::{
    claim_doubted_payment, is_second_id_in_question,
};
use crate::ledger::own_charge::payment::tracked::{
    Report, Source, attempt_of, entry_of, loss_of, succeeded,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle};

pub(super) fn record_own_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    finish: &FinishOwnCharge,
    payment: &OwnPayment,
) -> Result<(), Rejection> {
    let number = finish.key.number;
    if is_from_lost_log(cx, invoice, finish) {
        return record_lost_payment(cx, invoice, finish, payment);
    }
    let is_holder = |attempt: &Attempt| attempt.was_permitted_to(finish.token);
    if let Some(id) = &payment.id
        && invoice.attempt(number).is_some_and(is_holder)
    {
        claim_doubted_payment(cx, invoice, number, id);
    }
    if cx.has(Addition::OwnPayments)
        && let Some(id) = id_of(invoice, number, payment)
        && let Ok(report) = report_of(invoice, finish, &id)
        && has_history(invoice, &report)
    {
        return record_status(
            cx,
            invoice,
            report,
            &succeeded(payment.amount, payment.currency),
        );
    }
    let keyed = ReportedAttempt {
        number,
        token: finish.token,
        as_outcome: true,
    };
    record_attempts_payment(cx, invoice, keyed, payment, None, None)
}

/// Returns the own attempt with this key, whether or not it has ended.
pub(super) fn own_attempt<'a>(
    invoice: &'a Invoice,
    key: &IdempotencyKey,
) -> Result<&'a Attempt, Rejection> {
    invoice
        .attempt(key.number)
        .filter(|attempt| attempt.own().is_some())
        .ok_or_else(|| Rejection::WrongKey {
            invoice: invoice.id.clone(),
            presented: key.clone(),
        })
}

/// Builds the report of a Finish about this payment. Only the holder of the unresolved attempt
/// can take a payment from an earlier one, because its request may have presented it again.
pub(super) fn report_of<'a>(
    invoice: &Invoice,
    finish: &FinishOwnCharge,
    payment: &'a Reference,
) -> Result<Report<'a>, Rejection> {
    let attempt = own_attempt(invoice, &finish.key)?;
    let is_holder = attempt.was_permitted_to(finish.token);
    let earlier = attempt_of(invoice, payment).filter(|_| !is_holder || !attempt.is_unresolved());
    let source = if is_holder {
        Source::Holder
    } else {
        Source::News
    };
    Ok(Report::new(
        payment,
        earlier.or(Some(attempt.number)),
        source,
    ))
}

/// Whether the sender's permission is older than the attempt with its key. A restore has then
/// lost the sender's attempt, and the ledger has used the number again.
fn is_from_lost_log(cx: &Context, invoice: &Invoice, finish: &FinishOwnCharge) -> bool {
    let attempt = invoice.attempt(finish.key.number);
    cx.scalars.now < cx.scalars.old_keys_until
        && finish.token != FencingToken::NONE
        && attempt.is_some_and(|attempt| finish.token < attempt.first_token())
}

/// Records a payment that no known attempt has made. Its derived id includes the token, because
/// the key alone names the other attempt's payment.
fn record_lost_payment(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    finish: &FinishOwnCharge,
    payment: &OwnPayment,
) -> Result<(), Rejection> {
    let derived = || Reference::or_hash(&format!("{}.{}", finish.key, finish.token));
    let id = payment.id.clone().unwrap_or_else(derived);
    let mut record = RecordEntry::new(&invoice.id, &id, EntryKind::Payment);
    record.amount = payment.amount;
    record.currency = payment.currency;
    record_money_in(cx, invoice, posting_of(cx, &record), None)?;
    Ok(())
}

/// Whether the payment was pending, has failed or has lost money. A holder's word against a strike
/// does not count, because it opens the attempt again: see `contradict_person`.
fn has_history(invoice: &Invoice, report: &Report<'_>) -> bool {
    let is_lost = loss_of(invoice, report.payment).is_some();
    let is_against_strike = || {
        let entry = entry_of(invoice, report.payment);
        report.source == Source::Holder && invoice.account().book.is_void(&entry)
    };
    invoice.tracked(report.payment).is_some()
        || (is_lost && !is_against_strike())
        || is_second_id_in_question(invoice, report.payment)
}
