//! Lets a higher version of an invoice correct its debt. See docs/internals/own-invoices.md.

use crate::ledger::money::decide_by_balance;
use billing_types::own_invoice::OwnVersion;
use billing_types::{
    AmountMinor, Origin, OwnChargeState, OwnDebt, Owner, Priority, Reply, StateDebt, SubmitInvoice,
};

use crate::ledger::collection::asks_only_about_version;
use crate::ledger::money::{
    MoneyChangeCause, adopt_one_sum_for_version, apply_statement, change_money, store_correction,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, submission_of};

/// Stores a new version, which must not be outdated, and corrects the debt if that is possible now.
pub(crate) fn raise_version(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &OwnDebt,
    number: u64,
) {
    if invoice.highest_version() == Some(number) {
        return;
    }
    adopt_one_sum_for_version(cx, invoice, debt);
    if let Some(submit) = total_under_waiting_customer(invoice, debt) {
        count_total(cx, invoice, &submit);
    }
    let next_debt = Some(debt.clone());
    let known = invoice.extension.version.as_deref();
    let is_accepted = known.is_some_and(|known| known.is_accepted && known.next_debt == next_debt);
    invoice.change().extension.version = Some(Box::new(OwnVersion {
        number,
        next_debt,
        is_accepted,
    }));
    follow_version(cx, invoice);
}

/// Returns the recorded debt with the total of a new version, if the version before it has changed
/// only the customer, and the new one only the total. That total is then about the recorded debt,
/// whoever owes it.
fn total_under_waiting_customer(invoice: &Invoice, new: &OwnDebt) -> Option<SubmitInvoice> {
    let (recorded, waiting) = invoice.debt().zip(invoice.next_debt())?;
    let counts = invoice.has_plain_sum()
        && !invoice.is_version_accepted()
        && (waiting.total, waiting.currency) == (recorded.total, recorded.currency)
        && (&new.customer, new.currency) == (&waiting.customer, waiting.currency)
        && new.total != recorded.total;
    let debt = OwnDebt {
        total: new.total,
        ..recorded
    };
    let priority = invoice.submission.as_ref()?.priority;
    counts.then(|| submission_of(&invoice.id, &debt, priority))
}

/// Records the debt of the highest version. Another total counts at once. Another customer or
/// currency counts only on an open invoice whose money neither is recorded nor may run.
///
/// For example, a fee raises 49 to 54 while a debit of 49 is pending. If the debit fails, 54 are
/// due. If it succeeds, the invoice is paid, and a person decides about the 5.
pub(crate) fn follow_version(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let Some(next) = invoice.next_debt().cloned() else {
        return;
    };
    if let Some(submit) = invoice.next_total().filter(|_| invoice.has_one_sum()) {
        count_total(cx, invoice, &submit);
    }
    if Some(&next) == invoice.debt().as_ref() || restate(cx, invoice, &next) {
        invoice.end_next_debt();
    }
}

/// Lets the total of a version count, unless the journal is full.
fn count_total(cx: &mut Context, invoice: &mut InvoiceHandle, submit: &SubmitInvoice) {
    let Some(recorded) = invoice.submission.clone() else {
        return;
    };
    let origin = std::mem::replace(&mut cx.origin, Origin::Ledger);
    if store_correction(cx, invoice, &recorded, submit).is_ok() {
        invoice.change().extension.open_amount_at = None;
    }
    cx.origin = origin;
    // Beside a waiver, a lower total can leave nothing due before any attempt.
    if invoice.has_plain_sum()
        && invoice.is_open()
        && !invoice.may_be_charged()
        && invoice.balance().due == 0
    {
        decide_by_balance(cx, invoice);
    }
}

/// Replaces the whole debt of an open invoice, and returns whether its money has allowed that.
fn restate(cx: &mut Context, invoice: &mut InvoiceHandle, next: &OwnDebt) -> bool {
    let Some((recorded, stated)) = invoice.debt().zip(invoice.stated()) else {
        return false;
    };
    // If a person has dealt with that version, it may be billed under another id.
    if !invoice.is_open() || invoice.may_be_charged() || invoice.is_version_accepted() {
        return false;
    }
    let submit = submission_of(&invoice.id, next, Priority::default());
    let mut correction = StateDebt::new(submit, Owner::Api);
    correction.replaces_revision = stated.revision;
    correction.former_customer = Some(recorded.customer);
    let is_restated = apply_statement(cx, invoice, &correction).is_ok();
    if is_restated {
        invoice.change().extension.open_amount_at = None;
        close_if_free(cx, invoice);
    }
    is_restated
}

/// Closes an invoice whose total has just become zero. Only its sum can do that, and an invoice
/// without money has none yet.
pub(crate) fn close_if_free(cx: &mut Context, invoice: &mut InvoiceHandle) {
    if invoice.stated_amount() == Some(AmountMinor::ZERO) {
        change_money(cx, invoice, MoneyChangeCause::Other, |_, _| {});
    }
}

pub(crate) fn with_total(invoice: &Invoice, state: OwnChargeState) -> OwnChargeState {
    match &invoice.submission {
        Some(debt) => OwnChargeState::WithTotal {
            state: Box::new(state),
            total: debt.amount,
        },
        None => state,
    }
}

/// Builds the reply with this state. With a version, the recorded total can differ from the
/// caller's, so the reply has it.
pub(crate) fn reply_with(invoice: &Invoice, state: OwnChargeState) -> Reply {
    let state = match invoice.extension.version {
        Some(_) => with_total(invoice, state),
        None => state,
    };
    Reply::OwnChargeState(Box::new(state))
}

/// Notes an operator's word that the recorded money stays, although the highest version has
/// another debt.
pub(crate) fn accept_version(invoice: &mut InvoiceHandle) {
    let is_asked = match invoice.phase {
        Phase::Paid => invoice.next_debt().is_some(),
        Phase::Review(_) => asks_only_about_version(invoice),
        Phase::Ready | Phase::Failed | Phase::Cancelled => false,
    };
    if is_asked && let Some(version) = &mut invoice.change().extension.version {
        version.is_accepted = true;
    }
}
