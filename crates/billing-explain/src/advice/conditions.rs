//! The words for the conditions and warnings of choices, which operators and clerks share.

use crate::audience::Audience;
use crate::choices::{
    Action, Amount, Choice, Condition, Confirmation, Receipt, ReceiptName, Statement, Warning,
};
use crate::journal::rule_change_clause;
use crate::text::{customer_name, in_quotes, money, span};

/// Returns the words that follow "if". `None`: the condition is always true. `all` are the choices
/// of the same question.
pub(super) fn clause(
    audience: Audience,
    choice: &Choice,
    all: &[Choice],
    currency: &str,
) -> Option<String> {
    let name = |id: &str| audience.reference(id);
    let sum = |minor: &u64| money((*minor).into(), currency);
    let (table, row) = match audience {
        Audience::Clerk => ("your database", "your database"),
        Audience::Operator => ("the table", "the row"),
    };
    // The command that records a transfer would turn a credit note into money.
    let records_only_transfers = matches!(choice.action, Action::RecordTransfers { .. });
    let entry_kinds = if records_only_transfers {
        "transfer"
    } else {
        "transfer or credit note"
    };
    let may_be_read = all
        .iter()
        .any(|other| other.when == Condition::DebtHasOwner { or_open_row: true });
    let corrects_row = matches!(
        choice.action,
        Action::StateDebt {
            by: Statement::Row,
            ..
        }
    );
    Some(match &choice.when {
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
            "your provider shows that a payment for this invoice has succeeded, under any key or \
             none"
                .to_owned()
        }
        Condition::PaymentUnrecorded { recorded } => format!(
            "your provider shows that another payment for this invoice than {} has succeeded",
            receipt_names(recorded)
        ),
        Condition::PaymentRunning { known } if known.is_empty() => {
            "your provider shows a payment for this invoice that is still running".to_owned()
        }
        Condition::PaymentRunning { known } => format!(
            "your provider shows that another payment for this invoice than {} is still running",
            known
                .iter()
                .map(|id| name(id))
                .collect::<Vec<_>>()
                .join(" and ")
        ),
        Condition::PendingSucceeded {
            payment,
            is_again: false,
        } => format!(
            "your provider shows that {} has succeeded for this invoice, even if it came back later",
            name(payment)
        ),
        Condition::PendingSucceeded {
            payment,
            is_again: true,
        } => format!(
            "your provider shows that {} was collected, and has not failed or been returned since",
            name(payment)
        ),
        Condition::PendingEnded { payment, is_again } => format!(
            "your provider shows that {} is not for this invoice, or has failed or was {}, and no \
             further try of it is scheduled",
            name(payment),
            if *is_again {
                "cancelled or returned"
            } else {
                "cancelled before it was collected"
            }
        ),
        Condition::PendingRuns { payment } => {
            format!(
                "your provider shows that {} is still running",
                name(payment)
            )
        }
        Condition::NotCollectedAgain { payment } => format!(
            "your provider does not show that {} was collected after it was returned or voided (a \
             running debit is not collected yet)",
            name(payment)
        ),
        Condition::CollectedAgain => {
            "your provider is collecting or has collected money for this invoice that does not \
             count here, such as a debit that it presents again"
                .to_owned()
        }
        Condition::PaysOnlyOther { payment, other } => format!(
            "your provider shows that {} was made for invoice {other}, and not for this one",
            name(payment)
        ),
        Condition::OtherCountsWrongly { payment, other } => format!(
            "invoice {other} still counts {}, and your provider shows that it was not made for \
             that invoice",
            name(payment)
        ),
        Condition::HolderMaySend {
            holder,
            in_flight_ms,
            for_ms,
        } => holder_may_send(holder, *in_flight_ms, *for_ms),
        Condition::PaymentMayPay { payment } => {
            format!(
                "the provider shows that {} has paid the invoice or still may",
                name(payment)
            )
        }
        Condition::DisputeOpen => "Stripe shows an open dispute".to_owned(),
        Condition::LossUnrecorded { .. } => {
            "a payment was taken back, and billingd does not show that".to_owned()
        }
        Condition::EntryNotForInvoice { entry } => {
            format!(
                "{} is not for this invoice (a payment that is too much is still for it)",
                name(entry)
            )
        }
        Condition::PaidForCustomer {
            payment,
            payer,
            customer,
        } => format!(
            "customer {payer} has paid {} for customer {}",
            name(payment),
            customer_name(customer)
        ),
        Condition::EntryAmountDiffers { entry } => format!(
            "the bank or the provider does not show {} with that amount",
            receipt_name(entry)
        ),
        Condition::SamePayment { entry, others } => format!(
            "your provider or bank shows that {} is the same payment as {}",
            receipt_name(entry),
            one_of(others)
        ),
        Condition::NoSeparateMoney { entry, others } => no_separate_money(entry, others),
        Condition::WasCollected { payment } => format!(
            "your provider shows that {} was collected for this invoice, even if it came back later",
            receipt_name(payment)
        ),
        Condition::Reversed { entry } => format!(
            "your provider shows that you have the money of {} again, as after a won dispute or a \
             failed refund, and that it was not taken again since",
            receipt_name(entry)
        ),
        Condition::OtherLacksMoneyBack { payment, entry } => format!(
            "another invoice counts the money of {}, and does not show {} yet",
            receipt_name(payment),
            receipt_name(entry)
        ),
        Condition::SameMoneyBack { entry, others } => format!(
            "your provider shows that {} is the same money as {}",
            receipt_name(entry),
            one_of(others)
        ),
        Condition::MoreWentBack {
            payment,
            is_refund,
            recorded,
        } => more_went_back(payment, *is_refund, recorded),
        Condition::RefundUnrecorded { recorded } if recorded.is_empty() => {
            "your provider or bank shows a refund for this invoice already (a failed one does not count)".to_owned()
        }
        Condition::RefundUnrecorded { recorded } => format!(
            "your provider or bank shows another refund for this invoice than {} (a failed one does \
             not count)",
            receipt_names(recorded)
        ),
        Condition::LessWentBack { entry } => format!(
            "your provider shows {} only with a lower amount",
            receipt_name(entry)
        ),
        // A row has its credit notes deducted, so billingd would subtract them twice.
        Condition::EntriesMissing { open: None, .. } if may_be_read && !records_only_transfers => {
            format!(
                "your books have a transfer that billingd lacks, or such a credit note unless \
                 billingd will read this invoice's open amount from {table}"
            )
        }
        Condition::EntriesMissing { open: None, .. } => {
            format!("your books have a {entry_kinds} that billingd lacks")
        }
        Condition::EntriesMissing {
            open: Some(open), ..
        } => format!(
            "a {entry_kinds} that billingd lacks covers any of the open {}",
            sum(open)
        ),
        // The ledger knows of this overpayment, so it goes back even if the books lack the payment.
        Condition::PaidTooMuch if confirms(all, Confirmation::KeepsOverpayment) => {
            "your books do not show that the customer owed all the money that you still hold"
                .to_owned()
        }
        Condition::PaidTooMuch if confirms(all, Confirmation::KeepsPayer) => {
            "you still hold more than its payer owes, as when the wrong customer has paid"
                .to_owned()
        }
        Condition::PaidTooMuch => {
            "you still hold more than is owed, after all refunds and chargebacks".to_owned()
        }
        Condition::StillOwed { amount } => format!("{} is still owed", sum(amount)),
        Condition::OwedHere { amount } => format!(
            "your books show {} as owed, and that is not billed under another id",
            sum(amount)
        ),
        Condition::PartOwedHere { open } => {
            format!("that is so only for a part of the {}", sum(open))
        }
        Condition::RecordedPayerIsRight { customer, currency } => format!(
            "your books have the invoice for customer {} in {currency}",
            customer_name(customer)
        ),
        Condition::AnythingOwed => "your books show that the customer still owes money".to_owned(),
        Condition::DebtDiffers { .. } if corrects_row => {
            format!("{row} asks for another amount than your books show as unpaid")
        }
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
            "{} was owed although the invoice was cancelled",
            name(payment)
        ),
        Condition::OwedAlthoughGivenUp { payment } => format!(
            "{} was owed although the invoice was cancelled or its rest given up",
            name(payment)
        ),
        Condition::WasGift { refund, amount } => format!(
            "at least {} of {} was a gift, which the customer never owes",
            sum(amount),
            name(refund)
        ),
        Condition::OtherPartWasGift { refund, .. } => format!("a smaller part of {} was a gift", name(refund)),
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
        Condition::RestUnbilled { stated } => format!(
            "your books ask for more than {} for this invoice, and the rest is not billed yet",
            sum(stated)
        ),
        Condition::RowLacks { entry } => {
            format!(
                "the amount in {table} does not yet count {} or one of the invoice's chargebacks",
                name(entry)
            )
        }
        Condition::RowShows { open: 0 } => {
            format!("{row} counts the chargeback, and still asks for nothing")
        }
        Condition::RowShows { open } => {
            format!(
                "{row} counts the chargeback, and now asks for {}",
                sum(open)
            )
        }
        Condition::RowCounts { payment, open } => {
            let has_no_query = match audience {
                Audience::Clerk => "billingd is not set up to read payments from your database",
                Audience::Operator => "billing.toml has no query `payments`",
            };
            format!(
                "{has_no_query}, and the customer still owes {} after {}",
                sum(open),
                name(payment)
            )
        }
        Condition::RowIsWrong => {
            format!("{row} lacks a payment or a chargeback, or has the wrong total")
        }
        Condition::BooksAskFor { amount } => {
            format!("your books ask for {} under this id", sum(amount))
        }
        Condition::CopyReplaces { void, copy } => {
            format!("{copy} replaces {void}, and does not have its money deducted already")
        }
        Condition::MoneyGoesBack { void } => format!("the customer gets the money of {void} back"),
    })
}

/// Whether one of the choices is a confirmation with this purpose.
fn confirms(choices: &[Choice], wanted: Confirmation) -> bool {
    choices
        .iter()
        .any(|choice| matches!(choice.action, Action::Confirm { purpose, .. } if purpose == wanted))
}

/// The holder is an application's text, so it is quoted.
fn holder_may_send(holder: &str, in_flight_ms: u64, for_ms: u64) -> String {
    let is_running = format!(
        "{} was not stopped at least {} before your search",
        in_quotes(holder),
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
    let repeats = match others {
        [] => String::new(),
        [other] => format!("only repeats {}, ", receipt_name(other)),
        _ => "only repeats another payment, ".to_owned(),
    };
    format!(
        "your provider or bank shows that {entry} {repeats}has failed, is still running or was \
         never paid"
    )
}

fn more_went_back(payment: &Receipt, is_refund: bool, recorded: &[Receipt]) -> String {
    let verb = if is_refund { "refunded" } else { "returned" };
    let payment = receipt_name(payment);
    match recorded {
        [] => format!("your provider shows that money of {payment} was {verb}, and not reversed"),
        _ => format!(
            "your provider shows that more of {payment} was {verb} than {}, and not reversed",
            receipt_names(recorded)
        ),
    }
}

fn one_of(receipts: &[Receipt]) -> String {
    let names: Vec<_> = receipts.iter().map(receipt_name).collect();
    names.join(" or ")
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
        ReceiptName::KeyOf(id) => remarks.push(format!("the provider's {}", in_quotes(id))),
    }
    if remarks.is_empty() {
        in_quotes(&receipt.id)
    } else {
        format!("{} ({})", in_quotes(&receipt.id), remarks.join(", "))
    }
}

fn receipt_names(receipts: &[Receipt]) -> String {
    let names: Vec<_> = receipts.iter().map(receipt_name).collect();
    names.join(" and ")
}

/// Returns what a person must do before the action, as the words that follow "first".
pub(super) fn first_step(choice: &Choice) -> Option<&'static str> {
    if choice.warnings.contains(&Warning::DebitRefused) {
        Some("get another payment method if the bank allows no further debit")
    } else if choice.warnings.contains(&Warning::NeedsConsent) {
        Some("get the customer's consent to a new charge")
    } else if choice.warnings.contains(&Warning::CustomerMayDiffer) {
        Some("repeat a lost correction of the customer if there was one")
    } else if choice.warnings.contains(&Warning::InvoiceIsFull) {
        Some(
            "book that money in your own books, and bill what is owed again under a new invoice \
             id, because this invoice takes no further entry",
        )
    } else if choice.when == Condition::Always
        && matches!(choice.action, Action::RecordTransfers { .. })
    {
        // No condition has said that such a payment exists.
        Some("find the real payment that billingd lacks at your provider or bank")
    } else {
        None
    }
}

/// Returns the words that follow the action, in lower case and without a full stop. `None`:
/// [`first_step`] has the words, or this reader needs none.
pub(super) fn warning(audience: Audience, warning: &Warning, currency: &str) -> Option<String> {
    let sum = |minor: &u64| money((*minor).into(), currency);
    Some(match warning {
        Warning::DebitRefused
        | Warning::NeedsConsent
        | Warning::CustomerMayDiffer
        | Warning::InvoiceIsFull => return None,
        Warning::DebitCanFail => "note that a bank debit can fail days after it shows".to_owned(),
        Warning::PaymentsMayDiffer => match audience {
            Audience::Clerk => "record any further successful payment as a transfer".to_owned(),
            Audience::Operator => "add --amount AMOUNT if it took another amount, \
                                   add --date DAY if it was not paid today, and record any further \
                                   successful one with billingctl invoice paid --amount"
                .to_owned(),
        },
        Warning::ReturnMayFollow => match audience {
            Audience::Clerk => "then record any return or refund of it",
            Audience::Operator => {
                "record any return or refund of it with billingctl charge resolve --file EXPORT"
            }
        }
        .to_owned(),
        Warning::ExportResolvesMany if audience == Audience::Clerk => return None,
        Warning::ExportResolvesMany => {
            "for many invoices at once, use your provider's export: billingctl charge resolve \
             --file EXPORT"
                .to_owned()
        }
        Warning::AdviceBeforeRetry => "then read the new advice before any retry".to_owned(),
        Warning::DebitCanReturn { .. } | Warning::PaymentCanReturn { .. } => {
            format!("note that {}", can_return(audience, warning)?)
        }
        Warning::VersionDoesNotCount { total } => format!(
            "the invoice keeps its customer and its total of {}, so refund what its payer does \
             not owe, and bill only what is still unpaid under an id of its own",
            sum(total)
        ),
        Warning::GivesUpRest { amount } => format!("that gives up the open {}", sum(amount)),
        Warning::MayGiveUpRest { amount } => format!("that may give up the open {}", sum(amount)),
        Warning::RecordElsewhere => {
            "then record it where it belongs, or pay it back if that money \
                                     has arrived, pays no debt and is not disputed"
                .to_owned()
        }
        Warning::DebtStaysOwed => {
            "leave the money where it is, and the whole debt stays owed".to_owned()
        }
        Warning::ChargesNothing => "that charges nothing".to_owned(),
    })
}

/// Warns that a bank can still take a payment back, in lower case and without a full stop. `None`:
/// the warning is about something else.
pub(super) fn can_return(audience: Audience, warning: &Warning) -> Option<String> {
    let (payment, what, is_refunded) = match warning {
        Warning::DebitCanReturn { debit, is_refunded } => (debit, "is a bank debit", is_refunded),
        Warning::PaymentCanReturn {
            payment,
            is_refunded,
            was_pending,
        } => {
            let what = if *was_pending {
                "was pending, so it is probably a bank debit"
            } else {
                "is a payment at your provider"
            };
            (payment, what, is_refunded)
        }
        _ => return None,
    };
    let payment = audience.reference(payment);
    let consequence = if *is_refunded {
        "even after its refund, and you would then lose the money twice"
    } else {
        "and the refunded amount would then be missing"
    };
    Some(format!(
        "{payment} {what}: the customer's bank can still return it, {consequence}"
    ))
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
