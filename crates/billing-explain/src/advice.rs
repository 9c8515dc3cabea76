//! Puts the next step of an invoice into words. It names a command for each choice that the
//! operator has, because operators follow it to the letter.

use billing_core::{LostChangeKind, Owner};
use billing_proto::v1::{self, EntryKind, NextStepKind};

use crate::audience::Audience;
use crate::facts::{EntryFacts, InvoiceFacts, StepFacts};
use crate::journal::{debit_warning, rule_change_clause};
use crate::own_charge;
use crate::text::{customer_name, decimal, quoted};

/// Returns what an operator does for this step, with the `billingctl` commands. The text begins in
/// lower case and has no full stop.
pub fn advice(invoice_id: &str, currency: &str, step: &v1::NextStep) -> String {
    let mut invoice = v1::GetInvoiceResponse::default();
    let bill = invoice.invoice.get_or_insert_default();
    bill.invoice_id = invoice_id.to_owned();
    bill.currency = currency.to_owned();
    sentence(&invoice.into(), &step.into())
}

/// As [`advice`], for the invoice's own next step and with the details that only the invoice has.
/// Empty: it needs no operator.
pub fn advice_for(state: &InvoiceFacts) -> String {
    state
        .step()
        .map_or_else(String::new, |step| sentence(state, &step))
}

/// Returns how an operator strikes this entry.
///
/// Only an entry that a person has typed gets a command to copy, because only such an entry can be
/// a slip. A provider's payment is money that has moved. If a payment of 80 is struck, the customer
/// gets nothing back, and a retry takes 80 again. So the operator must read the help first.
pub fn strike_advice(state: &InvoiceFacts, entry_id: &str) -> String {
    let kind = state.entry(entry_id).map(|entry| entry.kind);
    if matches!(kind, Some(EntryKind::Transfer | EntryKind::CreditNote)) {
        format!(
            "billingctl charge strike {} --reference {} --evidence TEXT",
            quoted(state.invoice_id()),
            quoted(entry_id)
        )
    } else {
        "remove it from the balance, which moves no money (read billingctl charge strike --help first)"
            .to_owned()
    }
}

fn sentence(state: &InvoiceFacts, step: &StepFacts) -> String {
    if let Some(own) = own_charge::step(Audience::Operator, state, step) {
        return own;
    }
    let invoice_id = state.invoice_id();
    let entry = step.entry_id();
    let id = quoted(invoice_id);
    let reference = quoted(entry);
    let sum = state.amount_text(step.amount.cast_signed());
    let strike = strike_advice(state, entry);
    let confirm = format!("billingctl charge resolve {id} --charged {reference} --evidence TEXT");
    let requeue = format!("billingctl invoice requeue {id} --reason TEXT");
    let answer = format!("billingctl invoice answer {id}");
    let is_read = state.status.is_some();
    // A lost dispute would take the money a second time.
    let may_refund = state.open_disputes().is_empty();
    if let Some(other) = state.other_customer(step) {
        // This strike is safe to copy: the payment has never counted, and pays another debt.
        return format!(
            "find out whether {other} has paid {entry} for customer {}; if so: {confirm}; if not, \
             leave the money where it is, and the whole debt stays owed: billingctl charge strike \
             {id} --reference {reference} --evidence TEXT",
            customer_name(state.customer_id())
        );
    }
    match step.kind {
        NextStepKind::ResolveAttempt if is_read && state.open_attempt.is_none() => {
            format!("{requeue}, or billingctl invoice cancel {id} --reason TEXT")
        }
        NextStepKind::ResolveAttempt => {
            let attempt = state.open_attempt.as_ref();
            format!(
                "look for this key at the provider, then: billingctl charge resolve {id} --key {} \
                 --not-charged --evidence TEXT, or --charged REFERENCE if money moved",
                quoted(attempt.map_or("KEY", |attempt| &attempt.idempotency_key))
            )
        }
        // A node without balances knows no amounts and no refunds.
        NextStepKind::Refund if sum.is_empty() => format!("refund {entry}, then: {strike}"),
        // The ledger accepts too much money only from a single payment.
        NextStepKind::Refund if state.payments.len() == 1 => {
            format!("{}; to keep the money: {confirm}", refund(state, step))
        }
        NextStepKind::Refund => refund(state, step),
        NextStepKind::ConfirmOrStrike => {
            // An early transfer of 30 then counts as 30. A charge of another sum closes the invoice.
            let is_early = |entry: &EntryFacts| !entry.own && entry.currency == state.currency;
            let asked = state.entry(entry);
            let does = match (asked, state.partial_excess(step).filter(|_| may_refund)) {
                (Some(entry), _) if is_early(entry) => "belongs to this invoice".to_owned(),
                (_, Some(excess)) => format!(
                    "is for this invoice, refund up to {} that your books show as not owed, and \
                     if the review stays",
                    state.amount_text(excess)
                ),
                (_, None) => "pays the invoice".to_owned(),
            };
            let rest = match state.open_minor() {
                open if open == 0 || open == state.amount_minor() => String::new(),
                _ => format!(
                    "if the rest came another way: billingctl invoice paid {id} --reference TEXT; "
                ),
            };
            let or_refund = if may_refund {
                ", or refund it if it pays nothing"
            } else {
                "; refund nothing while a dispute is open"
            };
            // Stripe may show another amount under this id. A confirmation would make a slip final.
            let check = if state.is_typed_transfer(entry) {
                format!(
                    "if the bank or the provider shows another amount: billingctl invoice correct \
                     {id} --reference {reference} --amount AMOUNT; "
                )
            } else {
                String::new()
            };
            format!(
                "{check}{rest}if {entry} {does}: {confirm}; if not: {strike}, then record it where it \
                 belongs{or_refund}"
            )
        }
        // The answer depends on whether the row is closed.
        NextStepKind::ListPayment if !is_read => {
            format!(
                "say whether the table counts {entry}; the commands: billingctl invoice get {id}"
            )
        }
        NextStepKind::ListPayment if state.row_closed && !may_refund => format!(
            "the row is closed: if your books show that {entry} was owed: {confirm}; if not, refund \
             nothing while a dispute is open"
        ),
        NextStepKind::ListPayment if state.row_closed && state.sums().disputed > 0 => format!(
            "the row is closed, and a bank has taken money back: if your books show that the \
             customer still owes it, open the row again; if not, compare {entry} with your books \
             and refund only what was not owed, then: {confirm}"
        ),
        NextStepKind::ListPayment if state.row_closed => format!(
            "the row is closed: compare {entry} with your books and refund only what was not owed, \
             then: {confirm}"
        ),
        NextStepKind::ListPayment => format!(
            "book {entry} and any dispute in the table unless its open amount counts them already, \
             and let the query `payments` in billing.toml list it; without that query, and only if \
             the customer still owes the row's whole amount: billingctl source counted {id} \
             --reference {reference}; if it pays something else: {strike}"
        ),
        NextStepKind::CheckDispute if state.row_closed => format!(
            "if the table has booked the dispute {entry}, and the row is paid all the same: \
             {requeue}; if not, book it in the table, and a worker reads the new amount"
        ),
        NextStepKind::CheckDispute => format!(
            "if the row's amount includes the dispute {entry}: {requeue}; if not, book it in the \
             table, and a worker reads the new amount"
        ),
        NextStepKind::RecordLostEntries => format!(
            "no entry covers {sum}, which billingd does not charge; if a restore has lost entries, \
             record each again: billingctl invoice paid {id} --reference TEXT --amount AMOUNT, or \
             invoice credit with the same flags; if the debt was lowered instead, repeat that \
             correction; if it has risen since billingd's charge, as by a late fee: {}",
            still_owed(state, step)
        ),
        NextStepKind::CheckLostChange => lost_change(state, step),
        NextStepKind::StateDebt if state.lost_change().is_some() && state.entries.is_empty() => {
            format!(
                "a restore has lost this invoice, which billingd has not collected; state its debt \
                 again: repeat the application's call, submit the invoice with its whole amount, or \
                 let a worker read its row; if it was given up: billingctl invoice cancel {id} \
                 --reason TEXT"
            )
        }
        NextStepKind::StateDebt if state.is_from_outside(step.entry_id()) => format!(
            "a job has lowered the debt, and may have subtracted {entry} already; refund nothing, \
             and state the whole debt before any payment or credit, even if it is the same: by a \
             PUT with the present revision"
        ),
        NextStepKind::StateDebt if !entry.is_empty() => format!(
            "{entry} took more than the debt, so a restore may have lost a correction; state the \
             debt as your books have it, even if it is the same: by a PUT with the present \
             revision, by billingctl invoice submit --correct-attempted, or in its row"
        ),
        NextStepKind::StateDebt => {
            let typed = state.last_typed_entry();
            let mistake = typed.map(|typed_entry| {
                format!(
                    "; if the id is a mistake: {}",
                    strike_advice(state, typed_entry.id.as_str())
                )
            });
            format!(
                "state the debt under this id: repeat the application's call, submit the invoice \
                 with its whole amount, or let a worker read its row{}",
                mistake.unwrap_or_default()
            )
        }
        NextStepKind::SplitPayment => split(invoice_id, entry, step.other_invoice_id()),
        NextStepKind::TakeShare if state.owner == Some(Owner::Api) => format!(
            "{}; if a rest is due, let the application repeat its charge call",
            split(step.other_invoice_id(), entry, invoice_id)
        ),
        NextStepKind::TakeShare => split(step.other_invoice_id(), entry, invoice_id),
        NextStepKind::KeepOrRefund if !may_refund || sum.is_empty() => {
            format!("to keep {entry}: {confirm}; refund nothing while a dispute is open")
        }
        NextStepKind::KeepOrRefund => format!(
            "if the cancellation only gave up the unpaid rest, keep {entry}: {confirm}; if not, {}",
            refund(state, step)
        ),
        NextStepKind::ExplainRefund => format!(
            "if {sum} of {entry} was a gift, which the customer never owes: {answer} --gift \
             {reference}; if it has returned an overpayment: {answer} --overpayment {reference}"
        ),
        NextStepKind::AwaitDispute => format!(
            "refund nothing until the bank has decided the dispute {entry}; a webhook or \
             billing-worker reconcile --fix records the decision"
        ),
        NextStepKind::AcceptNewRules => {
            let change = state.rule_change();
            let sums = change.map(|change| format!(" ({})", rule_change_clause(state, change)));
            format!(
                "compare the sums with your books{}, record missing entries and undo wrong ones, \
                 then: {answer} --new-sums",
                sums.unwrap_or_default()
            )
        }
        NextStepKind::CheckRepeats => format!(
            "compare the application's books with {entry}; if a call was for another debt, such as \
             a further instalment, that debt is unpaid, so charge it under an invoice id of its \
             own; then: {answer} --repeats-checked"
        ),
        NextStepKind::AcceptRise => rise(state, step),
        NextStepKind::DecideVoidRow => void_row(invoice_id, step.other_invoice_id()),
        NextStepKind::AwaitVoidRow => void_row(step.other_invoice_id(), invoice_id),
        _ => format!("use the billingctl of the cluster's version: billingctl invoice get {id}"),
    }
}

fn refund(state: &InvoiceFacts, step: &StepFacts) -> String {
    let (payment, minor) = state.refund_for(step);
    if state.has_own_charges() {
        return own_charge::refund(Audience::Operator, state, payment, minor);
    }
    let how = if state.is_at_stripe(payment) {
        "at Stripe; a webhook or billing-worker reconcile --fix records that".to_owned()
    } else {
        format!(
            "to the customer, then: billingctl invoice refunded {} --payment {} --amount {} --reference TEXT",
            quoted(state.invoice_id()),
            quoted(payment),
            decimal(minor, state.currency_code())
        )
    };
    let check = if state.may_be_rest() {
        "if the application has stated only a rest, let it PUT the whole debt; otherwise "
    } else if state.may_be_unseen_fee() {
        "unless your books show that it was owed, as after a late fee, "
    } else {
        ""
    };
    let wait = if !state.is_at_stripe(payment) && state.may_lose_payment() {
        "unless Stripe shows an open dispute, "
    } else {
        ""
    };
    let warning = debit_warning(state, payment).map(|warning| format!("; note that {warning}"));
    let warning = warning.unwrap_or_default();
    format!(
        "{check}{wait}refund {} of {payment} {how}{warning}",
        state.amount_text(minor)
    )
}

/// Returns the command which says that the step's amount is still owed.
fn still_owed(state: &InvoiceFacts, step: &StepFacts) -> String {
    let answer = format!(
        "billingctl invoice answer {} --still-owed {}",
        quoted(state.invoice_id()),
        decimal(step.amount.cast_signed(), state.currency_code())
    );
    if state.owner == Some(Owner::Api) && state.order.is_none() {
        format!("{answer}, and let the application repeat its charge call")
    } else {
        answer
    }
}

fn lost_change(state: &InvoiceFacts, step: &StepFacts) -> String {
    let id = quoted(state.invoice_id());
    let reference = step.entry_id();
    let sum = state.amount_text(step.amount.cast_signed());
    let answer = still_owed(state, step);
    let first = match state.lost_change().map(|change| &change.kind) {
        Some(LostChangeKind::Unsettled) => {
            return format!(
                "look {reference} up at the provider; if it has paid the invoice or still may, \
                 repeat the lost correction of the customer, if any, and run billing-worker \
                 reconcile --fix; only if it never will, and {sum} is still owed: {answer}"
            );
        }
        Some(LostChangeKind::DebitRefused) => {
            "see at the provider whether the bank allows another debit, and if not, get another \
             payment method first; "
        }
        Some(LostChangeKind::Cancelled | LostChangeKind::Unpaid { .. }) | None => "",
    };
    let row = match state.source {
        Some(_) => "; a worker ends this question if the row is closed",
        None => "",
    };
    format!(
        "{first}repeat each change that your books show since the backup: billingctl invoice paid \
         {id} --reference TEXT --amount AMOUNT, invoice credit, invoice cancel, or a correction; \
         if {sum} is still owed: {answer}{row}"
    )
}

fn rise(state: &InvoiceFacts, step: &StepFacts) -> String {
    let id = quoted(state.invoice_id());
    let minor = step.amount.cast_signed();
    let if_not = if state.row_closed {
        "refund what was paid too much, and record that refund".to_owned()
    } else if state.open_minor() == 0 {
        "correct the row".to_owned()
    } else {
        format!("correct the row, or billingctl invoice cancel {id} --reason TEXT")
    };
    // A lost payment also raises a row. Once the ledger knows of it, no question is left.
    let lost = match state.payments.as_slice() {
        [] => "",
        _ => "if a payment was taken back, record that first; ",
    };
    format!(
        "{lost}if your books ask for {} under this id: billingctl invoice answer {id} --amount {}; \
         if not, {if_not}",
        state.amount_text(minor),
        decimal(minor, state.currency_code())
    )
}

fn void_row(void: &str, copy: &str) -> String {
    let answer = format!("billingctl invoice answer {}", quoted(void));
    format!(
        "if {copy} replaces {void}: {answer} --move-to {}; if the customer gets the money of {void} \
         back: {answer} --refund; if {void} is only archived, or the amount of {copy} has that money \
         deducted already: {answer} --archived",
        quoted(copy)
    )
}

fn split(from: &str, payment: &str, to: &str) -> String {
    format!(
        "find out how much of {payment} is for invoice {to}, then: billingctl invoice split {} \
         --payment {} --to {} --amount AMOUNT, or --amount 0 if none of it is",
        quoted(from),
        quoted(payment),
        quoted(to)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receipt(id: &str, kind: v1::EntryKind, dollars: i64) -> v1::Entry {
        let mut entry = v1::Entry::default();
        entry.entry_id = id.to_owned();
        entry.currency = "USD".to_owned();
        entry.amount_minor = dollars * 100;
        entry.own = kind == v1::EntryKind::Payment;
        entry.set_kind(kind);
        entry
    }

    /// The advice about the last of these receipts, for a debt of `owed` dollars.
    fn advice_about(kind: NextStepKind, owed: i64, receipts: &[v1::Entry]) -> String {
        let mut message = v1::InvoiceBalance::default();
        let balance = message.balance.get_or_insert_default();
        balance.owed_minor = owed * 100;
        balance.paid_minor = receipts.iter().map(|receipt| receipt.amount_minor).sum();
        balance.entries = receipts.to_vec();
        let last = &receipts[receipts.len() - 1];
        let step = v1::NextStep::new(kind, &last.entry_id, last.amount_minor);
        sentence(&message.into(), &StepFacts::from(&step))
    }

    #[test]
    fn a_confirmation_names_the_excess_that_it_would_keep() {
        let charged = [receipt("pi_1", v1::EntryKind::Payment, 90)];
        let advice_if_owed = |owed| advice_about(NextStepKind::ConfirmOrStrike, owed, &charged);
        assert!(
            advice_if_owed(2).contains("refund up to 88.00 USD"),
            "{}",
            advice_if_owed(2)
        );
        assert!(
            !advice_if_owed(90).contains("refund up to"),
            "{}",
            advice_if_owed(90)
        );
    }

    #[test]
    fn only_a_typed_entry_gets_a_strike_to_copy() {
        let has_command = |kind| {
            advice_about(
                NextStepKind::ConfirmOrStrike,
                80,
                &[receipt("r1", kind, 70)],
            )
            .contains("--reference r1 --evidence")
        };
        assert!(has_command(v1::EntryKind::Transfer));
        assert!(!has_command(v1::EntryKind::Payment));
    }

    #[test]
    fn a_transfer_goes_back_only_if_no_bank_may_take_the_other_payment() {
        let transfer = |id| receipt(id, v1::EntryKind::Transfer, 80);
        let waits = |first| {
            advice_about(NextStepKind::Refund, 80, &[first, transfer("t2")])
                .starts_with("unless Stripe shows an open dispute, refund 80.00 USD of t2")
        };
        assert!(waits(receipt("pi_1", v1::EntryKind::Payment, 80)));
        assert!(!waits(transfer("t1")));
    }
}
