//! States and corrects debts, by one rule for files, tables and the HTTP API. To *state* a debt is
//! to create the invoice with its customer, amount and currency, or to replace that version by a
//! newer one. Each version is a *statement*. See docs/internals/debts.md.

use billing_types::legacy_entry::Question;
use billing_types::{
    AmountMinor, DeclineCode, Owner, Rejection, Reply, StateDebt, Stated, SubmitInvoice, invalid,
};

use super::awaited::{admit_early_entries_v4, confirm_debt_v4};
use super::follow_ups::entries_mut_v4;
use super::rebalance::change_money_v4;
use crate::ledger::Ledger;
use crate::ledger::attempt::{
    check_not_charged, check_same_bill, close_object, end_request, reopen_invoice,
    store_submission, withdraw_outdated,
};
use crate::ledger::lease::held_by_other;
use crate::ledger::money::{
    MoneyChangeCauseV4, check_no_running_payment, check_owner, former_payers_after,
};
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, Submission, UNCHANGED};

/// The decline codes that refuse an amount or a currency. They say nothing about the payment
/// method.
const AMOUNT_REFUSALS: &[&str] = &[
    "amount_not_chargeable",
    "amount_too_large",
    "amount_too_small",
    "charge_exceeds_transaction_limit",
    "charge_exceeds_weekly_limit",
    "currency_not_supported",
    "invalid_amount",
    "invalid_charge_amount",
];

/// Creates or corrects an invoice for an operator or an application, and then counts the
/// entries that arrived before it. Refuses a table, which uses `report_row_v4` instead.
///
/// An application becomes the owner, unless the invoice is PAID or CANCELLED. A deliberate
/// correction, even to the same amount, ends the review of our payments above the debt.
pub(super) fn state_debt_v4(ledger: &mut Ledger, debt: &StateDebt) -> Result<Reply, Rejection> {
    if debt.owner == Owner::Source {
        return Err(invalid("owner", "OPERATOR or API: a source reports rows"));
    }
    ledger.on_invoice_or_new(&debt.submit.invoice, debt, |cx, invoice, debt| {
        let reply = apply_statement_v4(cx, invoice, debt)?;
        admit_early_entries_v4(cx, invoice);
        let is_asked = invoice
            .entries_v4()
            .iter()
            .any(|entry| entry.question == Some(Question::AboveDebt));
        if is_asked && invoice.stated().is_some_and(|stated| debt.replaces(stated)) {
            change_money_v4(cx, invoice, MoneyChangeCauseV4::Other, |_, invoice| {
                confirm_debt_v4(invoice.change())
            });
        }
        if debt.owner == Owner::Api && !invoice.is_settled() {
            invoice.adopt(Owner::Api);
        }
        Ok(reply)
    })
}

pub(super) fn submit_v4(ledger: &mut Ledger, submit: &SubmitInvoice) -> Result<Reply, Rejection> {
    let known = ledger.invoice(&submit.invoice);
    match known.and_then(|invoice| invoice.submission.as_ref()) {
        Some(known) => check_same_bill(known, submit, None).map(|()| UNCHANGED),
        None => state_debt_v4(ledger, &StateDebt::new(submit.clone(), Owner::Operator)),
    }
}

pub(super) fn apply_statement_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &StateDebt,
) -> Result<Reply, Rejection> {
    let submit = &debt.submit;
    let (Some(known), Some(stated)) = (&invoice.submission, invoice.stated()) else {
        invoice.change().extension.stated = Some(Stated {
            owner: debt.owner,
            // After a restore, the application may repeat a correction first.
            revision: debt.replaces_revision.saturating_add(1),
            has_due_date: Some(submit.due_at.is_some()),
        });
        cx.effects.newly_due.push(invoice.id.clone());
        return Ok(store_submission(cx, invoice, submit));
    };
    check_owner(invoice, debt.owner)?;
    let is_free =
        is_untouched_v4(invoice) && stated.owner != Owner::Api && debt.owner != Owner::Api;
    let may_correct = debt.replaces(stated) || is_free;
    // The same id for another customer is often a mistake: two systems use the same numbers.
    let has_payer =
        known.customer == submit.customer || debt.former_customer.as_ref() == Some(&known.customer);
    match check_same_bill(known, submit, submit.due_at.as_ref()) {
        Err(differs) if !(may_correct && has_payer) => return Err(differs),
        Err(differs) => check_correctable_v4(cx, invoice, known, debt, differs)?,
        Ok(()) if !is_free || invoice.is_leased() => return Ok(UNCHANGED),
        Ok(()) if known.priority == submit.priority => return Ok(UNCHANGED),
        Ok(()) => {}
    }
    let before = known.clone();
    if before.customer != submit.customer {
        let former = former_payers_after(invoice, &submit.customer)?;
        invoice.change().extension.former_payers = Some(former);
    }
    cx.effects.newly_due.push(invoice.id.clone());
    invoice.change().extension.stated_by_request = None;
    let mut submit = submit.clone();
    if !is_free {
        submit.priority = before.priority;
    }
    invoice.change().extension.stated = Some(Stated {
        revision: stated.revision.saturating_add(1),
        has_due_date: submit.due_at.map(|_| true).or(stated.has_due_date),
        ..stated
    });
    if is_untouched_v4(invoice) {
        return Ok(store_submission(cx, invoice, &submit));
    }
    correct_late_v4(cx, invoice, &before, &submit);
    Ok(Reply::Corrected)
}

fn check_correctable_v4(
    cx: &Context,
    invoice: &Invoice,
    known: &Submission,
    debt: &StateDebt,
    differs: Rejection,
) -> Result<(), Rejection> {
    let submit = &debt.submit;
    let is_same_payer = (&known.customer, known.currency) == (&submit.customer, submit.currency);
    let fall = known.amount.get().saturating_sub(submit.amount.get());
    let is_only_lower =
        is_same_payer && fall > 0 && submit.due_at.is_none_or(|at| at == known.due_at);
    // A PAID invoice accepts a correction that changes only its unexplained shortfall
    // (`Balance::gap`). For example, we charged 60 after 80 was corrected to 60, and a restore
    // has lost that correction. Nothing is due, so a higher amount only widens the gap.
    let gap = invoice.balance_v4().gap;
    let changes_gap = is_same_payer && gap > 0 && fall <= gap;
    // While a charge runs, the amount may only fall. Raising 80 to 85 would leave a rest of 5.
    let is_running = invoice.unresolved_attempt().is_some();
    let is_late = (invoice.phase == Phase::Paid && !changes_gap) || (is_running && !is_only_lower);
    // Until charges are allowed after a restore, a late correction is accepted, because it
    // repeats one that the backup lacks. For example, 80 fell to 50 after the backup and before
    // our debit of 80 succeeded, so 30 are to be refunded.
    if is_late && cx.scalars.charges_allowed {
        check_not_charged(invoice)?;
    }
    let is_cancelled = invoice.phase == Phase::Cancelled || invoice.is_given_up_v4();
    if is_cancelled && (debt.owner == Owner::Api || !is_untouched_v4(invoice)) {
        return Err(invoice.wrong_status("open for a correction"));
    }
    if invoice.is_leased() && !is_running {
        // The holder is about to charge the recorded amount.
        return Err(held_by_other(cx, invoice));
    }
    // An invoice with money keeps its customer and currency. If Ana has paid 30 of 80, Ben's
    // debt must not fall to 50 by her money. The exception is a new customer after a restore:
    // the 30 may be Ben's own, from the time after the lost correction.
    let has_money = !invoice.entries_v4().is_empty()
        || invoice.share_question().is_some()
        || check_no_running_payment(cx, invoice).is_err();
    let is_repeat = !cx.scalars.charges_allowed && known.currency == submit.currency;
    if has_money && !is_same_payer && !is_repeat {
        Err(differs)
    } else {
        Ok(())
    }
}

fn correct_late_v4(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    before: &Submission,
    submit: &SubmitInvoice,
) {
    let now = cx.scalars.now;
    // A waiting request ends, because a call that has asked for 80 must not get a charge of 85.
    end_request(cx, invoice);
    change_money_v4(cx, invoice, MoneyChangeCauseV4::Other, |cx, invoice| {
        pin_amounts_v4(invoice.change(), before.amount);
        invoice.change().extension.decision = None;
        if invoice.phase == Phase::Paid && invoice.entries_v4().iter().any(|entry| entry.own) {
            // `narrow_gap_v4` lowers it to the part that no entry covers.
            invoice.change().extension.gap = Some(submit.amount);
        }
        store_submission(cx, invoice, submit);
        withdraw_outdated(cx, invoice);
        close_object(cx, invoice);
    });
    let changed = invoice.change();
    // If we have charged nothing yet, the application may ask again. For example, a deposit of
    // 50 had overpaid a debt of 30, which is now 80. The next call gets the 30.
    if changed.entries_v4().iter().all(|entry| !entry.own) {
        changed.reopen_order();
    }
    if before.customer != submit.customer {
        // The payment method and its declines were the former payer's.
        changed.extension.order = None;
        changed.restart_schedule(now);
    } else if (before.amount, before.currency) != (submit.amount, submit.currency) {
        forget_amount_refusals_v4(cx, invoice, submit.amount < before.amount);
    }
}

/// Forgets the declines that a new amount makes obsolete, and requeues an operator's invoice
/// that failed because its amount was refused.
///
/// If the provider has refused 0.30 as too small, the same card may pay 30.00. A card that
/// lacked 80 may pay 40 at once. A stolen card and a returned debit stay refused.
fn forget_amount_refusals_v4(cx: &mut Context, invoice: &mut InvoiceHandle, is_lower: bool) {
    let is_about_amount = |code: &DeclineCode| AMOUNT_REFUSALS.contains(&code.as_str());
    let changed = invoice.change();
    if let Some(order) = &mut changed.extension.order {
        order.declines.retain(|decline| {
            let lacked_funds =
                decline.code.as_str() == "insufficient_funds" && decline.retry_at.is_some();
            !(is_about_amount(&decline.code) || (is_lower && lacked_funds))
        });
    }
    let decline = changed
        .slot
        .attempts()
        .last()
        .and_then(|attempt| attempt.decline.as_ref());
    // An application asks for the next attempt by itself.
    if decline.is_some_and(|decline| is_about_amount(&decline.code))
        && changed.phase == Phase::Failed
        && changed.owner() == Some(Owner::Operator)
    {
        reopen_invoice(cx, invoice);
    }
}

/// Whether the invoice has never had an attempt, and has no entry and no charge request.
pub(super) fn is_untouched_v4(invoice: &Invoice) -> bool {
    invoice.slot.number_last() == 0
        && !invoice.has_entries_v4()
        && invoice.extension.order.is_none()
}

/// Writes `amount` into the attempts and entries that have none, and so stand for the invoice's
/// amount. A payment of 80 must stay 80 when the debt becomes 85.
fn pin_amounts_v4(invoice: &mut Invoice, amount: AmountMinor) {
    for extension in invoice
        .slot
        .extensions_mut(|attempt| attempt.terms.is_some())
    {
        extension.amount.get_or_insert(amount);
    }
    for entry in entries_mut_v4(invoice) {
        entry.amount.get_or_insert(amount);
    }
}
