//! The questions that a form asks before an action that the ledger would accept. Calls nothing.
//!
//! A *warning* follows from the preview, so the form shows it at once. A *suspicion* is about the
//! reference of a new entry, so it comes when the form is sent.

use billing_explain::entry::{Mistake, check_credit};
use billing_explain::facts::EntryFacts;
use billing_explain::journal::undo_warning;
use billing_explain::own_charge::stop_question;
use billing_explain::slips::{NewMoney, Slip, slips};
use billing_explain::text::customer_name;

use crate::actions::Action;
use crate::preview::Preview;
use crate::request::Request;
use crate::words::sentence;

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
    let Err(Mistake::CreditAboveOpen { credit, open }) = check_credit(before, credit) else {
        return None;
    };
    let open = match open.as_str() {
        "" => "nothing is open".to_owned(),
        open => format!("only {open} are open"),
    };
    Some(format!(
        "This lowers the invoice by {credit}, and {open}. You then owe the customer any money that \
         was paid too much."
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

/// Returns the words for each sign that the `new` entry is a mistake.
pub fn suspicions(request: &Request<'_>, new: &EntryFacts) -> Vec<String> {
    let new = NewMoney {
        kind: new.kind,
        reference: &request.form.reference,
        amount: new.amount,
        payment: &request.form.entry,
    };
    slips(request.state, new).iter().map(suspicion).collect()
}

/// Describes a slip, and what follows from it.
pub fn suspicion(slip: &Slip) -> String {
    // An id that begins a sentence must keep its letter case.
    match slip {
        Slip::PaysOtherInvoice { .. } | Slip::GoneBackOnOtherInvoice { .. } => {
            format!("The reference {slip}.")
        }
        Slip::RefundAtStripe { .. } => format!(
            "{slip}. A refund there counts twice unless you record it under Stripe's id, which \
             begins with re_."
        ),
        Slip::Replaces { .. } => format!("{slip}. This entry replaces it."),
        Slip::MayBeShare { .. } => {
            format!(
                "{} If it is, split that payment instead.",
                sentence(&slip.to_string())
            )
        }
        Slip::MayBeOtherMoney { .. } => {
            format!("{slip}. If your application has booked it, do not record it here.")
        }
        Slip::OtherObject { .. }
        | Slip::DebitRunning
        | Slip::Resembles { .. }
        | Slip::OtherLetterCase { .. }
        | Slip::SameTransfer { .. } => sentence(&slip.to_string()),
    }
}
