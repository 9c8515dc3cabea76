//! States and corrects debts, by one rule for files, tables and the HTTP API. To *state* a debt is
//! to create the invoice with its customer, amount and currency, or to replace that version by a
//! newer one. Each version is a *statement*. See docs/internals/debts.md.

use billing_account::Question;
use billing_types::limits::FORMER_PAYERS_MAX;
use billing_types::{
    CustomerId, FactKind, FormerPayer, Owner, Rejection, Reply, StateDebt, Stated, StopReason,
    SubmitInvoice, invalid,
};

use super::after_attempt::forget_amount_refusals;
use super::awaited::admit_early_entries;
use super::change::{append_facts, change_money};
use super::journal::{append_fact, check_room};
use super::status::MoneyChangeCause;
use crate::ledger::attempt::{
    check_not_charged, check_same_bill, close_object, end_request, note_new_payer, pin_amounts,
    store_submission, withdraw_outdated,
};
use crate::ledger::lease::held_by_other;
use crate::ledger::record::{Context, Invoice, InvoiceHandle, Phase, Submission, UNCHANGED};

/// What the amount of a statement is.
#[derive(Clone, Copy)]
enum StatedAmount {
    /// The debt before all of its entries.
    Whole,
    /// What remains after the payments that the sender knows.
    Open,
}

/// Creates or corrects an invoice for an operator or an application, and then counts the
/// entries that arrived before it. Refuses a table, which uses `report_row` instead.
///
/// An application becomes the owner, unless the invoice is PAID or CANCELLED. A deliberate
/// correction, even to the same amount, ends the questions about that amount.
pub(crate) fn state_debt(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &StateDebt,
) -> Result<Reply, Rejection> {
    state_amount(cx, invoice, debt, StatedAmount::Whole)
}

/// States a debt like `state_debt`. Each entry from outside with an earlier date is then a
/// question, because the amount may have it deducted.
///
/// For example, an export has 50 open of 80. If the provider then shows last week's deposit of
/// 30, only a person knows whether 50 or 20 are due.
pub(crate) fn state_open_amount(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &StateDebt,
) -> Result<Reply, Rejection> {
    state_amount(cx, invoice, debt, StatedAmount::Open)
}

fn state_amount(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    debt: &StateDebt,
    kind: StatedAmount,
) -> Result<Reply, Rejection> {
    if debt.owner == Owner::Source {
        return Err(invalid("owner", "OPERATOR or API: a source reports rows"));
    }
    let is_confirmed = is_corrected_by(invoice, debt);
    let reply = apply_statement(cx, invoice, debt)?;
    let open_amount_at = match (kind, reply == UNCHANGED) {
        (StatedAmount::Open, false) => Some(cx.wall_earliest()),
        (StatedAmount::Whole, true) if is_confirmed && !invoice.is_settled() => None,
        (StatedAmount::Whole, false) => None,
        (_, true) => invoice.extension.open_amount_at,
    };
    if invoice.extension.open_amount_at != open_amount_at {
        invoice.change().extension.open_amount_at = open_amount_at;
    }
    // Even the same amount says that it is the whole debt, which no job may lower.
    if invoice.extension.stated_by_request.is_some() && !invoice.is_settled() {
        invoice.change().extension.stated_by_request = None;
    }
    admit_early_entries(cx, invoice);
    if invoice.has_journal() && is_corrected_by(invoice, debt) {
        confirm_debt(cx, invoice);
    }
    if debt.owner == Owner::Api && !invoice.is_settled() {
        invoice.adopt(Owner::Api);
    }
    Ok(reply)
}

/// Ends the questions about the debt's amount, because the owner has repeated the debt on
/// purpose. An overpayment is then to be refunded, and a rest to be collected.
fn confirm_debt(cx: &mut Context, invoice: &mut InvoiceHandle) {
    let account = invoice.account();
    let confirmed: Vec<_> = account
        .asked(Question::AboveDebt)
        .chain(account.asked(Question::MaybeSubtracted))
        .cloned()
        .map(|entry| FactKind::Confirmed { entry })
        .collect();
    if !confirmed.is_empty() {
        let _ = append_facts(cx, invoice, MoneyChangeCause::Answer, confirmed);
    }
}

/// Stores a version of the debt, also in the journal if the invoice has one.
fn store_debt(cx: &mut Context, invoice: &mut InvoiceHandle, submit: &SubmitInvoice) -> Reply {
    if invoice.has_balance() {
        let amount = submit.amount;
        append_fact(cx, invoice, FactKind::Debt { amount });
    }
    store_submission(cx, invoice, submit)
}

/// Creates an invoice for an operator, and never corrects one. A repeat changes nothing, and
/// another amount, currency or customer is refused.
pub(crate) fn submit_invoice(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    submit: &SubmitInvoice,
) -> Result<Reply, Rejection> {
    match &invoice.submission {
        Some(known) => check_same_bill(known, submit, None).map(|()| UNCHANGED),
        None => state_debt(
            cx,
            invoice,
            &StateDebt::new(submit.clone(), Owner::Operator),
        ),
    }
}

/// Stores the first version of a debt, or a correction that the sender may make. Never refuses
/// the first version. The caller must then call `admit_early_entries`. A repeat changes
/// nothing.
///
/// A correction raises the revision, and remembers a replaced customer. It withdraws an open
/// attempt, and ends a charge request that waits for its attempt. `check_correctable` has the
/// states that allow no correction.
pub(crate) fn apply_statement(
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
        return Ok(store_debt(cx, invoice, submit));
    };
    check_owner(invoice, debt.owner)?;
    let is_free = is_untouched(invoice) && stated.owner != Owner::Api && debt.owner != Owner::Api;
    let may_correct = is_corrected_by(invoice, debt) || is_free;
    // The same id for another customer is often a mistake: two systems use the same numbers.
    let has_payer =
        known.customer == submit.customer || debt.former_customer.as_ref() == Some(&known.customer);
    match check_same_bill(known, submit, submit.due_at.as_ref()) {
        Err(differs) if !(may_correct && has_payer) => return Err(differs),
        Err(differs) => check_correctable(cx, invoice, known, debt, differs)?,
        Ok(()) if !is_free || invoice.is_leased() => return Ok(UNCHANGED),
        Ok(()) if known.priority == submit.priority => return Ok(UNCHANGED),
        Ok(()) => {}
    }
    let before = known.clone();
    let mut submit = submit.clone();
    if !is_free {
        submit.priority = before.priority;
    }
    store_correction(cx, invoice, &before, &submit)
}

/// Replaces the debt `before`. The caller must have checked that the change is allowed.
pub(crate) fn store_correction(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    before: &Submission,
    submit: &SubmitInvoice,
) -> Result<Reply, Rejection> {
    check_room(invoice)?;
    if before.customer != submit.customer {
        let former = former_payers_after(invoice, &submit.customer)?;
        invoice.change().extension.former_payers = Some(former);
    }
    cx.effects.newly_due.push(invoice.id.clone());
    invoice.change().extension.stated_by_request = None;
    invoice.change().extension.stated = invoice.stated().map(|stated| Stated {
        revision: stated.revision.saturating_add(1),
        has_due_date: submit.due_at.map(|_| true).or(stated.has_due_date),
        ..stated
    });
    if is_untouched(invoice) {
        return Ok(store_debt(cx, invoice, submit));
    }
    correct_late(cx, invoice, before, submit);
    Ok(Reply::Corrected)
}

/// Refuses a correction that the state of the invoice rules out. `differs` is the rejection for
/// another customer or currency on an invoice that has received money.
fn check_correctable(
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
    let account = invoice.account();
    let gap = account.balance.gap;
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
    if !is_only_lower && cx.scalars.charges_allowed {
        invoice.check_nothing_pending()?;
    }
    // A credit note in question gives up no debt. A job may have lowered 80 to 40 for that 40.
    let is_credit_asked =
        account.book.cancellation.is_none() && account.asks(Question::MaybeSubtracted);
    let is_cancelled =
        invoice.phase == Phase::Cancelled || (account.is_given_up() && !is_credit_asked);
    if is_cancelled && (debt.owner == Owner::Api || !is_untouched(invoice)) {
        return Err(invoice.wrong_status("open for a correction"));
    }
    // The holder is about to charge the recorded amount. Begin refuses that for an old version.
    if invoice.is_leased() && !is_running && invoice.next_debt().is_none() {
        return Err(held_by_other(cx, invoice));
    }
    // An invoice with money keeps its customer and currency. If Ana has paid 30 of 80, Ben's
    // debt must not fall to 50 by her money. The exception is a new customer after a restore:
    // the 30 may be Ben's own, from the time after the lost correction. An application's version
    // gets no such exception, because no person has checked it.
    let book = &account.book;
    let has_money = !book
        .lines
        .iter()
        .all(|line| book.is_of_other_customer(line))
        || invoice.share_question().is_some()
        || check_no_running_payment(cx, invoice).is_err();
    let is_repeat = !cx.scalars.charges_allowed
        && known.currency == submit.currency
        && invoice.next_debt().is_none();
    if has_money && !is_same_payer && !is_repeat {
        Err(differs)
    } else {
        Ok(())
    }
}

/// Corrects a debt that has attempts, entries or a charge request. Withdraws the open attempt,
/// and ends a charge request that waits for its attempt.
fn correct_late(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
    before: &Submission,
    submit: &SubmitInvoice,
) {
    let now = cx.scalars.now;
    // A waiting request ends, because a call that has asked for 80 must not get a charge of 85.
    end_request(cx, invoice);
    let is_same_payer = (&before.customer, before.currency) == (&submit.customer, submit.currency);
    if !is_same_payer {
        note_new_payer(cx, invoice);
    }
    // The whole debt answers the question about an open amount, and workers go on.
    let is_answer = invoice.extension.open_amount_at.is_some()
        && invoice.account().asks(Question::MaybeSubtracted);
    let cause = if is_answer {
        MoneyChangeCause::Answer
    } else {
        MoneyChangeCause::Other
    };
    change_money(cx, invoice, cause, |cx, invoice| {
        pin_amounts(invoice.change(), before.amount);
        store_debt(cx, invoice, submit);
        withdraw_outdated(cx, invoice);
        close_object(cx, invoice);
    });
    let has_charged = invoice
        .account()
        .book
        .lines
        .iter()
        .any(|line| line.posting.own);
    let changed = invoice.change();
    // If we have charged nothing yet, the application may ask again. For example, a deposit of
    // 50 had overpaid a debt of 30, which is now 80. The next call gets the 30.
    if !has_charged {
        changed.reopen_order();
    }
    if before.customer != submit.customer {
        // The payment method and its declines were the former payer's.
        changed.extension.order = None;
        changed.restart_schedule(now);
        changed.extension.unpaid = None;
        changed.extension.tried_methods = None;
    } else if before.currency != submit.currency {
        forget_amount_refusals(cx, invoice, false);
    }
}

/// Whether the statement is a deliberate correction by a sender who may make one. An operator
/// also corrects the total of own charges, because their application may run no worker.
fn is_corrected_by(invoice: &Invoice, debt: &StateDebt) -> bool {
    let is_by_operator = debt.owner == Owner::Operator && debt.correct_attempted;
    invoice.stated().is_some_and(|stated| debt.replaces(stated))
        || (is_by_operator && invoice.has_own_charges())
}

/// Refuses a table's command on an application's invoice, and an application's on a table's.
pub(crate) fn check_owner(invoice: &Invoice, sender: Owner) -> Result<(), Rejection> {
    match (invoice.owner(), sender) {
        // Only a worker that reads the row knows whether it is still owed.
        (Some(Owner::Source), Owner::Api) => {
            Err(invalid("source", "unset: a table has this invoice"))
        }
        (Some(Owner::Api), Owner::Source) => Err(invalid(
            "invoice_id",
            "one that no application has charged through the HTTP API",
        )),
        _ => Ok(()),
    }
}

/// Returns the invoice's former customers as they will be once `next` is its customer. Refuses
/// the change if there would be too many, because the ledger must not forget one.
///
/// For example, Ana's debt of 80 goes to Ben, and Ana then pays it in the shop. A worker must
/// find her payment before it charges Ben.
pub(crate) fn former_payers_after(
    invoice: &Invoice,
    next: &CustomerId,
) -> Result<Vec<FormerPayer>, Rejection> {
    let mut former = invoice.extension.former_payers.clone().unwrap_or_default();
    former.retain(|payer| payer.customer != *next);
    if former.len() >= FORMER_PAYERS_MAX {
        return Err(invalid(
            "customer_id",
            "a former payer: this invoice has had too many",
        ));
    }
    if let (Some(submission), Some(owner)) = (&invoice.submission, invoice.owner()) {
        let customer = submission.customer.clone();
        former.push(FormerPayer { customer, owner });
    }
    Ok(former)
}

/// Whether the invoice has never had an attempt, and has no charge request and no fact about
/// its money other than a cancellation.
pub(crate) fn is_untouched(invoice: &Invoice) -> bool {
    let is_about_money = |kind: &FactKind| match kind {
        FactKind::Entry(_) => true,
        FactKind::RowReported(row) => row.closed_by.is_some(),
        _ => false,
    };
    let has_money = match &invoice.extension.journal {
        Some(journal) => journal.iter().any(|fact| is_about_money(&fact.kind)),
        None => invoice.has_balance(),
    };
    let extension = &invoice.extension;
    invoice.slot.number_last() == 0
        && !has_money
        && !invoice.has_pending_payment()
        && extension.order.is_none()
        && extension.sharing.is_none()
}

/// Refuses a new charge with `NotDue` while the invoice is postponed because a payment from
/// before a restore is still running. For example, while such a debit of 80 is running, a call
/// must not take 80 from a card.
pub(crate) fn check_no_running_payment(cx: &Context, invoice: &Invoice) -> Result<(), Rejection> {
    let due_in_ms = cx.scalars.now.ms_until(invoice.next_try);
    if invoice.extension.stop_reason == Some(StopReason::PaymentRunning) && due_in_ms > 0 {
        let invoice = invoice.id.clone();
        return Err(Rejection::NotDue { invoice, due_in_ms });
    }
    Ok(())
}
