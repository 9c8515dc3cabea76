//! What a clerk does next about an invoice, in words and as buttons. `billing-explain` has the same
//! steps as commands.

use billing_core::LostChangeKind;
use billing_explain::audience::Audience;
use billing_explain::facts::{InvoiceFacts, StepFacts};
use billing_explain::journal::debit_warning;
use billing_explain::text::{clean, span};
use billing_explain::{own_charge, story};
use billing_proto::v1::{ActionKind, NextStepKind};
use maud::{Markup, html};

use super::buttons::{button, form_url, primary_button, undo_url, wording};
use crate::actions::{Action, is_debit_running, next_actions};
use crate::offers::Offers;
use crate::visit::{Visit, invoice_url};

/// Renders what happens next or what to do. Also renders the buttons of the `offers`, except the
/// technical ones.
pub fn advice(visit: &Visit<'_>, state: &InvoiceFacts, offers: &Offers) -> Markup {
    let text = match state.step() {
        Some(step) => {
            let open = story::open_at_provider(state).unwrap_or_default();
            format!("{open} {}", step_in_words(state, &step))
        }
        None => story::next_step(Audience::Clerk, state, visit.now_ms, &visit.zone),
    };
    let step = state.step().unwrap_or_default();
    let other_invoice = step.other_invoice_id();
    let id = state.invoice_id();
    let newest = state.undoable().last().filter(|_| visit.is_clerk());
    let void = newest.filter(|action| action.kind == ActionKind::Strike);
    // The right answer may be the operator's, so the page then recommends none of the others.
    // Nor does it where only the records of an application's provider have the answer.
    let is_open_question = state.has_own_charges() && state.step().is_some();
    let recommended = offers
        .next
        .first()
        .filter(|_| offers.for_operator.is_empty() && !is_open_question);
    html! {
        p.outlook {
            (clean(text.trim_start()))
            @if !other_invoice.is_empty() {
                " " a href=(invoice_url(other_invoice)) { "Show " (other_invoice) }
            }
        }
        @for action in &offers.for_operator {
            p.note { "Only an operator can choose \"" (wording(*action).0) "\"." }
        }
        div #next-actions .buttons {
            @for action in &offers.next {
                @if Some(action) == recommended { (primary_button(*action, id)) }
                @else { (button(visit, *action, id)) }
            }
            @if let Some(void) = void { a.button href=(undo_url(id, void)) { "Undo the void" } }
        }
        @for action in &offers.if_refunded {
            details #refunded {
                summary { "Has money gone back to the customer already?" }
                div.buttons { a.button href=(form_url(*action, id)) { "Enter that refund" } }
            }
        }
        @if !offers.with_new_method.is_empty() {
            details #new-method {
                summary { "Has the customer given you another payment method?" }
                div.buttons {
                    @for action in &offers.with_new_method { (button(visit, *action, id)) }
                }
            }
        }
        div #other-actions .buttons {
            @for action in &offers.others { (button(visit, *action, id)) }
        }
    }
}

fn step_in_words(state: &InvoiceFacts, step: &StepFacts) -> String {
    if let Some(own) = own_charge::step(Audience::Clerk, state, step) {
        return own;
    }
    // A reference may be a customer's text from a bank statement. It must not read as advice.
    let entry = format!("\"{}\"", step.entry_id());
    let offers = |action| next_actions(state).contains(&action);
    // A lost dispute would take the money a second time.
    let may_refund = state.open_disputes().is_empty();
    match step.kind {
        NextStepKind::ResolveAttempt if is_debit_running(state) => {
            "A bank debit was begun, and can still fail. If the provider shows that it has failed, \
             resolve it as not charged. If it has succeeded, ask an operator to record that."
                .into()
        }
        NextStepKind::ResolveAttempt if offers(Action::Requeue) => {
            "Reopen the invoice to charge it, or cancel it.".into()
        }
        NextStepKind::ResolveAttempt => look_up(state),
        NextStepKind::Refund if may_refund => refund(state, step),
        NextStepKind::Refund | NextStepKind::AwaitDispute => {
            "Wait for the bank's decision. If you lose the dispute, the bank takes that money \
             back. Otherwise this page then says how much to refund."
                .into()
        }
        NextStepKind::KeepOrRefund => {
            let keep = format!("If the cancellation gave up only the unpaid rest, keep {entry}.");
            if may_refund && step.amount > 0 {
                format!("{keep} If nothing was owed: {}", refund(state, step))
            } else {
                format!("{keep} If nothing was owed, wait for the bank's decision.")
            }
        }
        NextStepKind::ExplainRefund => format!(
            "Find out why {} of refund {entry} went back. The customer never owes a gift. A \
             returned overpayment is open again if that overpayment is gone.",
            state.amount_text(step.amount.cast_signed())
        ),
        NextStepKind::CheckRepeats => format!(
            "{} Compare that payment with your books. If a call was for another debt, such as a \
             further instalment, that debt is unpaid and needs an invoice id of its own.",
            story::repeats_sentence(state).unwrap_or_default()
        ),
        NextStepKind::AcceptNewRules => {
            "Compare both sums with your books. Record an entry that is missing, and undo a wrong \
             one. Then accept the new sums. Until then nothing is charged."
                .into()
        }
        NextStepKind::ConfirmOrStrike if state.other_customer(step).is_some() => format!(
            "The provider's customer {} has made {entry}, and is not known as this invoice's \
             customer. If it is for this invoice all the same, confirm it. If not, void it and \
             leave the money where it is. The whole debt then stays owed.",
            state.other_customer(step).unwrap_or_default()
        ),
        NextStepKind::ConfirmOrStrike if state.is_typed_transfer(step.entry_id()) => format!(
            "First compare the amount of {entry} with the bank's or the provider's, and correct it \
             if it differs. If the amount is right and {entry} belongs to this invoice, confirm it. \
             If it does not belong here, void it, and record it where it belongs."
        ),
        NextStepKind::ConfirmOrStrike if !may_refund => format!(
            "If {entry} belongs to this invoice, confirm it. If it does not, void it, and record \
             it where it belongs. If it is more than was owed, first wait for the bank's decision."
        ),
        NextStepKind::StateDebt if state.is_from_outside(step.entry_id()) => format!(
            "A job has lowered the invoice amount, and may have subtracted {entry} already. If it \
             has, the application must correct the invoice to its whole amount. Only if the lower \
             amount is the whole invoice, confirm {entry}."
        ),
        NextStepKind::ListPayment | NextStepKind::StateDebt
            if offers(Action::Confirm) && !may_refund =>
        {
            format!(
                "If your books show that {entry} was owed, confirm it. If not, wait for the bank's \
                 decision."
            )
        }
        NextStepKind::ConfirmOrStrike => {
            let first = match state.partial_excess(step) {
                Some(excess) => format!(
                    "That can keep {} too much, so first refund what your books show as not owed.",
                    state.amount_text(excess)
                ),
                None => "After that, billingd might not charge the rest, so first record money \
                         that came another way."
                    .to_owned(),
            };
            format!(
                "If {entry} belongs to this invoice, confirm it. {first} If it does not belong \
                 here, void it, and record it where it belongs or pay it back."
            )
        }
        NextStepKind::ListPayment if offers(Action::Confirm) => format!(
            "Your database has closed this invoice. Compare {entry} with your books, and refund only \
             what was not owed. Then confirm it."
        ),
        NextStepKind::ListPayment => format!(
            "Book {entry} and any chargeback in your database, unless its open amount counts them \
             already. If the database lists no payments, say here that the payment is already \
             deducted. If it pays something else, void it."
        ),
        NextStepKind::CheckDispute if state.row_closed => format!(
            "Book the chargeback {entry} in your database, and billingd reads the new amount. Only \
             if it is booked there, and the invoice is paid all the same, reopen the invoice. That \
             charges nothing."
        ),
        NextStepKind::CheckDispute => format!(
            "If the amount in your database includes the chargeback {entry}, reopen the invoice. \
             If not, book it there, and billingd reads the new amount."
        ),
        NextStepKind::RecordLostEntries => format!(
            "No entry covers {}, which billingd does not charge. If a restore has lost transfers or \
             credit notes, record each of them again. If the invoice was lowered instead, repeat \
             that correction. If it has risen, as by a late fee, confirm that this is still owed.",
            state.amount_text(step.amount.cast_signed())
        ),
        NextStepKind::CheckLostChange => lost_change(state, step),
        NextStepKind::StateDebt if step.entry.is_none() => {
            let typed = state.last_typed_entry();
            let void = typed
                .map(|typed_entry| format!(" If the id is wrong, void \"{}\".", typed_entry.id));
            format!(
                "If the invoice comes from an application or is open in your database, wait for \
                 it. Otherwise enter its whole amount here.{}",
                void.unwrap_or_default()
            )
        }
        NextStepKind::StateDebt => format!(
            "{entry} took more than the invoice amount, so a restore may have lost a \
             correction. {}",
            if offers(Action::StateDebt) {
                "Enter the invoice amount as your books have it, even if it is the same."
            } else {
                "If your books ask for more, the application must correct the invoice. If they \
                     ask for less, refund the overpayment. If they agree with the payments, confirm it."
            }
        ),
        NextStepKind::SplitPayment => format!(
            "Find out how much of {entry} is for invoice {}, and split the payment.",
            step.other_invoice_id()
        ),
        NextStepKind::TakeShare => format!(
            "Find out how much of {entry} is for invoice {}, and split the payment.",
            state.invoice_id()
        ),
        NextStepKind::AcceptRise => rise(state, step),
        NextStepKind::DecideVoidRow | NextStepKind::AwaitVoidRow => {
            let (void, copy) = state.void_row_and_copy().unwrap_or_default();
            format!(
                "If invoice {copy} replaces {void}, move the money. If the customer gets the money \
                 of {void} back, or if {void} is only archived, say so. Also call it archived if \
                 the amount of {copy} has that money deducted already. Until then {copy} is not \
                 charged."
            )
        }
        _ => "This node does not know the next step. Open the page of an upgraded node.".into(),
    }
}

/// Asks whether the amount due is still owed after a restore.
fn lost_change(state: &InvoiceFacts, step: &StepFacts) -> String {
    let first = match state.lost_change().map(|change| &change.kind) {
        Some(LostChangeKind::Unsettled) => {
            "The customer may have paid already, so first ask your operator to look that up at the \
             provider. "
        }
        Some(LostChangeKind::DebitRefused) => {
            "If the bank allows no further debit, first get another payment method. "
        }
        Some(LostChangeKind::Cancelled | LostChangeKind::Unpaid { .. }) | None => "",
    };
    format!(
        "{first}Compare the invoice with your books, and repeat each transfer, credit note, \
         correction or cancellation that is missing here. If {} is still owed, confirm that. Until \
         then nothing is charged.",
        state.amount_text(step.amount.cast_signed())
    )
}

/// Asks whether the higher amount of a row is owed.
fn rise(state: &InvoiceFacts, step: &StepFacts) -> String {
    let lost = match state.payments.as_slice() {
        [] => "",
        _ => "If a payment was taken back, record that first. ",
    };
    let if_not = if state.row_closed {
        "pay back what was too much, and record that refund"
    } else if Action::Cancel.fits(state) {
        "correct the amount in your database, or cancel the invoice"
    } else {
        "correct the amount in your database"
    };
    format!(
        "{lost}If your books ask for {}, accept the higher amount. If not, {if_not}.",
        state.amount_text(step.amount.cast_signed())
    )
}

/// Asks for the outcome of a charge that got no answer.
fn look_up(state: &InvoiceFacts) -> String {
    let attempt = state.open_attempt.as_ref();
    let key = attempt.map_or("", |open| &open.idempotency_key);
    let wait = match attempt.map_or(0, |open| open.look_up_in_ms) {
        0 => String::new(),
        ms => format!(" The charge may still succeed for another {}.", span(ms)),
    };
    format!(
        "Search the provider's records for the key {key}. Then say whether the customer was \
         charged.{wait}"
    )
}

fn refund(state: &InvoiceFacts, step: &StepFacts) -> String {
    let (payment, minor) = state.refund_for(step);
    if state.has_own_charges() {
        return own_charge::refund(Audience::Clerk, state, payment, minor);
    }
    let sum = state.amount_text(minor);
    let mut sentences = Vec::new();
    if state.may_be_rest() {
        let check = "First check that the amount here is the whole invoice, and not what was left \
                     after a payment.";
        sentences.push(check.to_owned());
    }
    if state.may_be_unseen_fee() {
        let check = "First check in your books that it was not owed, as after a late fee.";
        sentences.push(check.to_owned());
    }
    // Without a webhook, billingd hears of a dispute only at the next reconciliation.
    if !state.is_at_stripe(payment) && state.may_lose_payment() {
        sentences.push("If Stripe shows an open dispute, wait for its end.".to_owned());
    }
    sentences.push(if state.is_at_stripe(payment) {
        format!(
            "Refund {sum} of \"{payment}\" at Stripe, unless Stripe shows that refund already. If \
             the refund does not appear here by itself, record it with Stripe's id of the refund."
        )
    } else {
        format!("Pay {sum} of \"{payment}\" back to the customer, then record the refund.")
    });
    sentences.extend(debit_warning(state, payment).map(|warning| format!("Note that {warning}.")));
    if Action::Keep.fits(state) {
        sentences.push("Or keep the overpayment.".to_owned());
    }
    sentences.join(" ")
}
