//! The questions that a form asks before an action that the ledger would accept. Calls nothing.
//!
//! A *warning* follows from the preview, so the form shows it at once. A *suspicion* is about the
//! reference of a new entry, so it comes when the form is sent.

use billing_explain::balance::entry_amount;
use billing_explain::facts::EntryFacts;
use billing_explain::journal::undo_warning;
use billing_explain::own_charge::stop_question;
use billing_explain::text::{customer_name, folded};
use billing_proto::v1::NextStepKind;

use crate::actions::Action;
use crate::preview::Preview;
use crate::request::Request;

/// Returns the consequence that the operator must confirm, if the action has one.
pub fn warning(request: &Request<'_>, preview: &Preview) -> Option<String> {
    match request.action {
        Action::Undo => undo_warning(request.form.undone_action(request.state)?).map(str::to_owned),
        Action::NotCharged => stop_question(request.state),
        Action::Credit | Action::Correct => credit_after_payment(preview),
        Action::Split => part_for_unknown_invoice(request, preview),
        _ => None,
    }
}

fn credit_after_payment(preview: &Preview) -> Option<String> {
    let (before, after) = preview.first()?;
    let credit = after.sums().credited.cast_signed() - before.sums().credited.cast_signed();
    let open = match before.uncovered_minor() {
        open if credit <= open => return None,
        0 => "nothing is open".to_owned(),
        open => format!("only {} are open", before.amount_text(open)),
    };
    Some(format!(
        "This lowers the invoice by {}, and {open}. You then owe the customer any money that was \
         paid too much.",
        before.amount_text(credit)
    ))
}

fn part_for_unknown_invoice(request: &Request<'_>, preview: &Preview) -> Option<String> {
    let holder = &request.split?.holder;
    let (_, unknown) = preview.iter().find(|(_, after)| {
        after.invoice_id() == request.form.other_invoice
            && !after.is_submitted()
            && after.receipts().next().is_some()
    })?;
    Some(format!(
        "billingd has no invoice {} yet. Check that id: the part waits until customer {} gets an \
         invoice with exactly that id.",
        unknown.invoice_id(),
        customer_name(holder.customer_id())
    ))
}

/// Returns a sentence for each sign that the `new` entry is a mistake: it replaces a voided entry,
/// it resembles a recorded one, it may be a share of another invoice's payment, it is not the open
/// attempt's payment, or it is a refund that billingd also reads at Stripe.
pub fn suspicions(request: &Request<'_>, new: &EntryFacts) -> Vec<String> {
    let Request {
        action,
        form,
        state,
        ..
    } = *request;
    let typed = &form.reference;
    let object = state.object_id();
    let step = state.step().unwrap_or_default();
    let mut found = Vec::new();
    if let Some(old) = state.entry(typed).filter(|old| old.struck) {
        found.push(format!(
            "\"{typed}\" was recorded with {}, and then voided or undone. This entry replaces it.",
            entry_amount(old)
        ));
    }
    if step.kind == NextStepKind::TakeShare && new.is_receipt() {
        found.push(format!(
            "If this money is a part of \"{}\" on invoice {}, split that payment instead.",
            step.entry_id(),
            step.other_invoice_id()
        ));
    }
    if action == Action::Charged && !object.is_empty() && object != typed.as_str() {
        found.push(format!(
            "The open charge pays through {object}, not through {typed}."
        ));
    }
    if action == Action::Refund && state.is_at_stripe(&form.entry) {
        found.push(format!(
            "billingd reads the refunds of {} at Stripe. A refund there counts twice unless you \
             record it under Stripe's id, which begins with re_.",
            form.entry
        ));
    }
    for known in state.standing_entries() {
        let is_same_kind = known.kind == new.kind || (known.is_receipt() && new.is_receipt());
        // Two clerks name one transfer differently, but not its amount.
        let is_alike = known.amount == new.amount || resembles(known.id.as_str(), typed);
        if is_same_kind && is_alike {
            let id = &known.id;
            let amount = entry_amount(known);
            found.push(format!("\"{id}\" is recorded already, with {amount}."));
        }
    }
    found
}

/// `4715` resembles `Transfer 4715`.
fn resembles(one: &str, other: &str) -> bool {
    let one = folded(one);
    let other = folded(other);
    one.contains(&other) || other.contains(&one)
}
