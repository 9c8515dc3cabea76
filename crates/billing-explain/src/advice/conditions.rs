//! The words for the conditions and warnings of choices, which operators and clerks share.

use crate::audience::Audience;
use crate::choices::{Amount, Condition, Receipt, ReceiptName, Warning};
use crate::journal::rule_change_clause;
use crate::text::{customer_name, money, span};

/// Returns the words that follow "if". `None`: the condition is always true.
pub(super) fn clause(audience: Audience, when: &Condition, currency: &str) -> Option<String> {
    let name = |id: &str| audience.reference(id);
    let sum = |minor: &u64| money((*minor).into(), currency);
    let (table, row) = match audience {
        Audience::Clerk => ("your database", "your database"),
        Audience::Operator => ("the table", "the row"),
    };
    Some(match when {
        Condition::Always => return None,
        Condition::AttemptCharged { key } => {
            format!("the provider shows a successful payment under the key {key}")
        }
        Condition::AttemptMaySucceed { for_ms: 0 } => "the payment is still running".to_owned(),
        Condition::AttemptMaySucceed { for_ms } => format!(
            "the charge may still succeed, as it can for another {}",
            span(*for_ms)
        ),
        Condition::PaymentUnrecorded { recorded } if recorded.is_empty() => {
            "your provider shows any payment for this invoice, under any key or none".to_owned()
        }
        Condition::PaymentUnrecorded { recorded } => format!(
            "your provider shows another payment for this invoice than {}",
            receipt_names(recorded)
        ),
        Condition::HolderMaySend {
            holder,
            in_flight_ms,
            for_ms,
        } => holder_may_send(holder, *in_flight_ms, *for_ms),
        Condition::PaymentMayPay { payment } => {
            format!("the provider shows that {payment} has paid the invoice or still may")
        }
        Condition::DisputeOpen => "Stripe shows an open dispute".to_owned(),
        Condition::LossUnrecorded { .. } => {
            "a payment was taken back, and billingd does not show that".to_owned()
        }
        Condition::EntryNotForInvoice { entry } => {
            format!("{} is not for this invoice", name(entry))
        }
        Condition::PaidForCustomer {
            payment,
            payer,
            customer,
        } => format!(
            "the provider's customer {payer} has paid {} for customer {}",
            name(payment),
            customer_name(customer)
        ),
        Condition::EntryAmountDiffers { entry } => format!(
            "the bank or the provider does not show {} with that amount",
            receipt_name(entry)
        ),
        Condition::NoSeparateMoney { entry, others } => no_separate_money(entry, others),
        Condition::EntriesMissing { open: None, .. } => {
            "your books have a transfer or credit note that billingd lacks".to_owned()
        }
        Condition::EntriesMissing {
            open: Some(open), ..
        } => format!(
            "a transfer or credit note that billingd lacks covers any of the open {}",
            sum(open)
        ),
        Condition::PaidTooMuch => "your books show that too much was paid".to_owned(),
        Condition::StillOwed { amount } => format!("{} is still owed", sum(amount)),
        Condition::AnythingOwed => "your books show that the customer still owes money".to_owned(),
        Condition::DebtDiffers { stated } => format!(
            "the whole debt, before any payment or credit note, is not {}",
            sum(stated)
        ),
        Condition::DebtCancelled => "the debt was given up".to_owned(),
        Condition::DebtHasOwner { or_open_row: true } => {
            format!("an application still asks for it, or it is open in {table}")
        }
        Condition::DebtHasOwner { or_open_row: false } => {
            "an application still asks for it".to_owned()
        }
        Condition::CancelledOnlyRest { payment } => format!(
            "the cancellation gave up only what was unpaid after {}",
            name(payment)
        ),
        Condition::WasGift { refund, amount } => format!(
            "{} of {} was a gift, which the customer never owes",
            sum(amount),
            name(refund)
        ),
        Condition::SumsDiffer { change: None } => "the new sums differ from your books".to_owned(),
        Condition::SumsDiffer {
            change: Some(change),
        } => format!(
            "the new sums differ from your books ({})",
            rule_change_clause(currency, change)
        ),
        Condition::CallWasForOtherDebt { .. } => {
            "a call was for another debt, such as a further instalment".to_owned()
        }
        Condition::RowLacks { entry } => {
            format!(
                "the amount in {table} does not yet count {} or one of the invoice's chargebacks",
                name(entry)
            )
        }
        Condition::RowShows { open: 0 } => format!("{row} is paid all the same"),
        Condition::RowShows { open } => format!("{row} asks for {} with it", sum(open)),
        Condition::RowCounts { payment, open } => format!(
            "{table} lists no payments, and the customer still owes all its {} after {}",
            sum(open),
            name(payment)
        ),
        Condition::BooksAskFor { amount } => {
            format!("your books ask for {} under this id", sum(amount))
        }
        Condition::CopyReplaces { void, copy } => {
            format!("{copy} replaces {void}, and does not have its money deducted already")
        }
        Condition::MoneyGoesBack { void } => format!("the customer gets the money of {void} back"),
    })
}

/// The holder is an application's text, so it is quoted.
fn holder_may_send(holder: &str, in_flight_ms: u64, for_ms: u64) -> String {
    let is_running = format!(
        "\"{holder}\" was not stopped at least {} before your search",
        span(in_flight_ms)
    );
    match for_ms {
        0 => is_running,
        ms => format!(
            "the charge may still succeed, as it can for another {}, or {is_running}",
            span(ms)
        ),
    }
}

fn no_separate_money(entry: &Receipt, others: &[Receipt]) -> String {
    let entry = receipt_name(entry);
    match others {
        [] => format!("your provider or bank shows that {entry} was never paid"),
        [other] => format!(
            "your provider or bank shows that {entry} only repeats {} or was never paid",
            receipt_name(other)
        ),
        _ => format!(
            "your provider or bank shows that {entry} only repeats another payment or was never paid"
        ),
    }
}

/// Names an entry so that a person finds it at the provider: `"pay_1" (80.00 EUR)`.
fn receipt_name(receipt: &Receipt) -> String {
    let mut remarks = Vec::new();
    if receipt.amount > 0 {
        remarks.push(money(receipt.amount.into(), &receipt.currency));
    }
    match &receipt.name {
        ReceiptName::Reference => {}
        ReceiptName::Key => remarks.push("a key in place of the provider's id".to_owned()),
        ReceiptName::KeyOf(id) => remarks.push(format!("the provider's \"{id}\"")),
    }
    if remarks.is_empty() {
        format!("\"{}\"", receipt.id)
    } else {
        format!("\"{}\" ({})", receipt.id, remarks.join(", "))
    }
}

fn receipt_names(receipts: &[Receipt]) -> String {
    let names: Vec<_> = receipts.iter().map(receipt_name).collect();
    names.join(" and ")
}

/// Returns the words that follow the action, in lower case and without a full stop.
pub(super) fn warning(audience: Audience, warning: &Warning, currency: &str) -> String {
    match warning {
        Warning::DebitCanFail => "note that a bank debit can fail days after it shows".to_owned(),
        Warning::PaymentsMayDiffer => match audience {
            Audience::Clerk => "record any further payment as a transfer".to_owned(),
            Audience::Operator => "add --amount MINOR --currency CODE if it took another amount, \
                                   and record any further one with billingctl invoice paid --amount"
                .to_owned(),
        },
        Warning::DebitCanReturn { debit, is_refunded } => {
            format!("note that {}", debit_can_return(debit, *is_refunded))
        }
        Warning::DebitRefused => {
            "but first get another payment method if the bank allows no further debit".to_owned()
        }
        Warning::GivesUpRest { amount } => format!(
            "that gives up the other {}",
            money((*amount).into(), currency)
        ),
        Warning::RecordElsewhere => "then record it where it belongs".to_owned(),
        Warning::DebtStaysOwed => {
            "leave the money where it is, and the whole debt stays owed".to_owned()
        }
        Warning::ChargesNothing => "that charges nothing".to_owned(),
        Warning::CustomerMayDiffer => {
            "but first repeat a lost correction of the customer, if there was one".to_owned()
        }
    }
}

/// Warns that a bank can still return this debit, in lower case and without a full stop.
pub(super) fn debit_can_return(debit: &str, is_refunded: bool) -> String {
    let consequence = if is_refunded {
        "even after its refund, and you would then lose the money twice"
    } else {
        "and the refunded amount would then be missing"
    };
    format!("{debit} is a bank debit: the customer's bank can still return it, {consequence}")
}

/// Names the money that a refund gives back, as the object of a verb. `payment` is quoted already if
/// it must be.
pub(super) fn refunded_part(amount: Amount, payment: &str, currency: &str) -> String {
    let sum = |minor: u64| money(minor.into(), currency);
    match amount {
        Amount::Exact(minor) => format!("{} of {payment}", sum(minor)),
        Amount::AtMost(minor) => {
            format!("only what was not owed (up to {} of {payment})", sum(minor))
        }
        Amount::FromBooks => format!("only what was not owed of {payment}"),
    }
}

/// Asks for the part of a payment that another invoice gets.
pub(super) fn find_part(amount: Amount, payment: &str, to: &str, currency: &str) -> String {
    let find_out = format!("find out how much of {payment} is for invoice {to}");
    match amount {
        Amount::Exact(minor) | Amount::AtMost(minor) => {
            format!("{find_out}, which lacks {}", money(minor.into(), currency))
        }
        Amount::FromBooks => find_out,
    }
}
