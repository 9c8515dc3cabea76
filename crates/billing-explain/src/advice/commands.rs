//! The action of a choice for an operator: a `billingctl` command to copy, or else what to do.

use super::conditions::{find_part, refunded_part};
use crate::audience::Audience;
use crate::choices::{
    Action, Amount, ConfirmCall, Confirmation, Event, RefundRoute, Standing, Statement,
};
use crate::text::{decimal, flag, id_argument, quoted};

const RECONCILE: &str = "billing-worker reconcile --fix --since 30d";

/// An inquiry gets no decision. It becomes a chargeback, or closes after 120 days. A refund of a part
/// or by hand does not keep the bank from taking the whole payment.
pub(crate) const INQUIRY_STEP: &str = "answer the inquiry at the provider before its deadline; if \
    all of that payment should go back, refund it there instead, which ends the inquiry; refund \
    nothing else while it is open";

pub(super) const AWAIT_PAYMENT: &str = "wait for the payment's outcome, and ask your provider if \
    it is overdue; do not ask the customer to pay again";
pub(super) const AWAIT_SURPLUS: &str = "have your provider cancel a running payment that is not \
    owed, and then look again; if it succeeds all the same, billingd says what to refund";

/// Begins a `billingctl` command about the invoice, such as `billingctl invoice paid inv-7`.
fn command(verb: &str, invoice: &str) -> String {
    format!("billingctl {verb} {}", id_argument(invoice))
}

fn name(reference: &str) -> String {
    Audience::Operator.reference(reference)
}

fn answer(invoice: &str, flags: &str) -> String {
    format!("{} {flags}", command("invoice answer", invoice))
}

fn record_transfer(invoice: &str) -> String {
    let paid = command("invoice paid", invoice);
    format!("{paid} --reference TEXT --amount AMOUNT")
}

fn cancel(invoice: &str) -> String {
    format!("{} --reason TEXT", command("invoice cancel", invoice))
}

fn reopen(invoice: &str, amount: &str) -> String {
    let requeue = command("invoice requeue", invoice);
    format!("{requeue} --amount {amount} --reason TEXT")
}

pub(super) fn action(action: &Action, currency: &str) -> String {
    let sum = |minor: &u64| decimal(minor.cast_signed(), currency);
    let resolve = |invoice: &str, key: &str| {
        format!(
            "{} {}",
            command("charge resolve", invoice),
            flag("--key", key)
        )
    };
    match action {
        Action::ResolveCharged { invoice, key } => {
            format!(
                "{} --charged PAYMENT_ID --evidence TEXT",
                resolve(invoice, key)
            )
        }
        Action::ResolvePending {
            invoice,
            key,
            payment,
        } => record_pending(invoice, key.as_deref(), payment.as_deref()),
        Action::ResolveSucceeded { invoice, payment } => format!(
            "{} {} --evidence TEXT",
            command("charge resolve", invoice),
            flag("--charged", payment)
        ),
        Action::ResolveFailed { invoice, payment } => format!(
            "{} {} --evidence TEXT",
            command("charge resolve", invoice),
            flag("--failed", payment)
        ),
        Action::ResolveNotCharged { invoice, key } => {
            format!("{} --not-charged --evidence TEXT", resolve(invoice, key))
        }
        Action::Requeue { invoice } => {
            format!("{} --reason TEXT", command("invoice requeue", invoice))
        }
        Action::Cancel { invoice } => cancel(invoice),
        Action::Reopen { invoice, amount } => reopen(invoice, &sum(amount)) + repeat_call(true),
        Action::ReopenPart { invoice, .. } => {
            reopen(invoice, "AMOUNT") + "; that gives up the rest" + repeat_call(true)
        }
        Action::GiveUp { invoice, amount } => format!(
            "give it up: {}",
            answer(invoice, &format!("--give-up {}", sum(amount)))
        ),
        Action::RestateVersion { .. } => {
            "let the application state those under a higher version".to_owned()
        }
        Action::Confirm {
            invoice,
            entry,
            purpose,
            call,
        } => {
            let command = match call {
                ConfirmCall::Resolve => format!(
                    "{} {} --evidence TEXT",
                    command("charge resolve", invoice),
                    flag("--charged", entry)
                ),
                ConfirmCall::Stands => answer(invoice, &flag("--stands", entry)),
                ConfirmCall::Keep(amount) => answer(
                    invoice,
                    &format!("--keep {} {}", quoted(entry), sum(amount)),
                ),
            };
            format!("{}: {command}", confirmation(*purpose))
        }
        Action::Strike {
            invoice,
            entry,
            is_harmless,
        } => strike(invoice, entry, *is_harmless),
        Action::JoinPayments {
            invoice,
            entry,
            same_as,
        } => {
            let same_as = same_as.as_deref().unwrap_or("PAYMENT_ID");
            let flags = format!("--same-payment {} {}", quoted(entry), quoted(same_as));
            answer(invoice, &flags)
        }
        Action::LetStand {
            invoice,
            entry,
            meaning,
        } => format!(
            "say that {}: {}",
            standing(*meaning),
            answer(invoice, &flag("--stands", entry))
        ),
        Action::Reverse { invoice, entry } => answer(invoice, &flag("--reversed", entry)),
        Action::RecordMoneyBack {
            invoice,
            payment,
            is_refund,
            replaces,
        } => record_money_back(invoice, payment, *is_refund, replaces.as_deref()),
        Action::RecordRefunds { invoice } => format!(
            "record it, and do not refund it again: {} --payment PAYMENT_ID --amount AMOUNT \
             --date TIME --reference TEXT; TIME and TEXT are the provider's or the bank's date and \
             id of that refund",
            command("invoice refunded", invoice)
        ),
        Action::RecordMoneyBackOnOther { entry, is_refund } => format!(
            "first record it there: billingctl invoice {} OTHER_INVOICE --payment PAYMENT_ID \
             --amount AMOUNT {}; then answer here",
            if *is_refund { "refunded" } else { "returned" },
            flag("--reference", entry)
        ),
        Action::CheckNews { invoice, id } => format!(
            "mark the news as checked: {}",
            answer(invoice, &flag("--news-checked", id))
        ),
        Action::UndoStrike { invoice, action } => {
            format!("{} --action {action}", command("invoice undo", invoice))
        }
        Action::StrikeOnOther { invoice, payment } => strike(invoice, payment, true),
        Action::CorrectEntry { invoice, entry } => format!(
            "{} {} --amount AMOUNT",
            command("invoice correct", invoice),
            flag("--reference", entry)
        ),
        Action::ReplaceEntry { invoice, entry } => format!(
            "{}; then record what was really paid and not returned, if anything, under a new reference: {}",
            strike(invoice, entry, true),
            record_transfer(invoice)
        ),
        Action::RecordTransfers { invoice } => record_transfer(invoice),
        Action::RecordEntries { invoice } => format!(
            "{}, or invoice credit with the same flags",
            record_transfer(invoice)
        ),
        Action::Refund {
            invoice,
            payment,
            amount,
            route,
        } => refund(invoice, payment, *amount, *route, currency),
        Action::Split {
            invoice,
            payment,
            to,
            amount,
            then_call,
        } => format!(
            "{}, then: {} {} {} --amount AMOUNT, or --amount 0 if none of it is{}",
            find_part(*amount, &name(payment), to, currency),
            command("invoice split", invoice),
            flag("--payment", payment),
            flag("--to", to),
            repeat_call(*then_call)
        ),
        Action::StateGift { invoice, refund } => {
            answer(invoice, &format!("--part-gift {} AMOUNT", quoted(refund)))
        }
        Action::ExplainRefund {
            invoice,
            refund,
            was_gift: true,
        } => answer(invoice, &flag("--gift", refund)),
        Action::ExplainRefund {
            invoice,
            refund,
            was_gift: false,
        } => format!(
            "say that it has returned an overpayment: {}",
            answer(invoice, &flag("--overpayment", refund))
        ),
        Action::ConfirmDue {
            invoice,
            amount,
            then_call,
        } => answer(invoice, &format!("--still-owed {}", sum(amount))) + repeat_call(*then_call),
        Action::AcceptRise { invoice, amount } => {
            answer(invoice, &format!("--amount {}", sum(amount)))
        }
        Action::StateTotal { invoice, .. } => format!(
            "state what the customer must pay in all, and the money that has come without an entry in billingd: {}",
            answer(invoice, "--total AMOUNT --other-money AMOUNT")
        ),
        Action::RefundOtherMoney {
            invoice, amount, ..
        } => format!(
            "refund {} to the customer, and book that in the application. If its table takes no \
             refunds, state the other money that is left: {}",
            sum(amount),
            answer(invoice, "--total AMOUNT --other-money AMOUNT")
        ),
        Action::AcceptNewSums { invoice } => answer(invoice, "--new-sums"),
        Action::AcceptRepeats { invoice } => answer(invoice, "--repeats-checked"),
        Action::CountPayment { invoice, payment } => format!(
            "{} {}",
            command("source counted", invoice),
            flag("--reference", payment)
        ),
        Action::MoveMoney { void, copy } => answer(void, &flag("--move-to", copy)),
        Action::RefundVoidRow { void } => answer(void, "--refund"),
        Action::ArchiveVoidRow { void } => format!(
            "say that {void} is only archived, and keeps its money: {}",
            answer(void, "--archived")
        ),
        Action::Submit { .. } => "submit the invoice with its whole amount".to_owned(),
        Action::SubmitCancelled { invoice } => format!(
            "{}; only once that has succeeded, submit the invoice with its whole amount (if the \
             cancellation is refused, run billingctl cluster pause-charges, submit the invoice, \
             answer its question, cancel any open rest, and only then resume charges)",
            cancel(invoice)
        ),
        Action::StateDebt { invoice, by } => state_debt(invoice, by, currency),
        Action::LetOwnerState { or_worker, .. } => {
            let or_row = if *or_worker {
                ", or a worker read its row"
            } else {
                ""
            };
            format!("let the application repeat its call{or_row}")
        }
        Action::BookInTable { .. } => "book that, and a worker reads the new amount".to_owned(),
        Action::ListInTable { invoice, payment } => format!(
            "wait until a worker has read the row, and let the query `payments` in billing.toml list \
             {} if there is one. If it cannot, state the total, and leave this payment out of the \
             other money: {}",
            name(payment),
            answer(invoice, "--total AMOUNT --other-money AMOUNT")
        ),
        Action::ReopenRow { .. } => "open the row again".to_owned(),
        Action::CorrectRow { .. } => "correct the row".to_owned(),
        Action::RecordLoss { .. } => "record that first".to_owned(),
        Action::Reconcile => {
            format!("run {RECONCILE}, which records a payment once it has succeeded")
        }
        Action::MendEntries { .. } => {
            "first record missing entries, and undo wrong ones".to_owned()
        }
        Action::BillRest { stated } => format!(
            "wait until this invoice is paid, then charge only what exceeds {} under an invoice id \
             of its own",
            crate::text::money((*stated).into(), currency)
        ),
        Action::ChargeUnderOwnId => {
            "that debt is unpaid, so first charge it under an invoice id of its own".to_owned()
        }
        Action::AnswerOther { invoice } => format!(
            "the payment may only repeat another one, so answer the question of its own invoice: {}",
            command("invoice explain", invoice)
        ),
        Action::Wait(event) => wait(event),
        Action::UseNewerVersion { invoice } => format!(
            "use the billingctl of the cluster's version: {}",
            command("invoice get", invoice)
        ),
    }
}

/// Returns the command that records a running payment. Without `payment`, the operator types its id.
pub(crate) fn record_pending(invoice: &str, key: Option<&str>, payment: Option<&str>) -> String {
    let key = key.map(|key| format!(" {}", flag("--key", key)));
    format!(
        "{}{} {} --evidence TEXT",
        command("charge resolve", invoice),
        key.unwrap_or_default(),
        flag("--pending", payment.unwrap_or("PAYMENT_ID"))
    )
}

/// Returns the words that follow "say that".
pub(super) fn standing(meaning: Standing) -> &'static str {
    match meaning {
        Standing::FurtherPayment => "it is a further payment",
        Standing::NotReversed => "it stands",
        Standing::FurtherMoneyBack => "it stands, because both have gone back",
        Standing::OfOtherMoney => "it stands, and has taken no money of this invoice",
    }
}

/// Returns the command that records a new refund. Under the provider's id, its news is a repeat.
pub(crate) fn record_refund(invoice: &str, payment: &str, amount: &str) -> String {
    format!(
        "{} {} --amount {amount} --reference TEXT; TEXT is the provider's or the bank's \
         id of that refund",
        command("invoice refunded", invoice),
        flag("--payment", payment)
    )
}

fn record_money_back(
    invoice: &str,
    payment: &str,
    is_refund: bool,
    replaces: Option<&str>,
) -> String {
    let (verb, id) = if is_refund {
        ("invoice refunded", "REFUND_ID")
    } else {
        ("invoice returned", "RETURN_ID")
    };
    let record = format!(
        "{} {} --amount AMOUNT --reference {id}; {id} is the provider's id of it, with \
         -2 added if an entry here has that id",
        command(verb, invoice),
        flag("--payment", payment)
    );
    match replaces {
        Some(entry) => format!(
            "{}; then record its true amount: {record}",
            strike(invoice, entry, true)
        ),
        None => format!("record what is missing: {record}"),
    }
}

fn repeat_call(is_needed: bool) -> &'static str {
    if is_needed {
        "; then let the application repeat its charge call for what is due"
    } else {
        ""
    }
}

fn confirmation(purpose: Confirmation) -> &'static str {
    match purpose {
        Confirmation::Belongs => "confirm it",
        Confirmation::KeepsOverpayment => "keep the money, but only if all of it was owed",
        Confirmation::KeepsPayment => "keep the money",
        Confirmation::KeepsPayer => "leave the money where it is",
    }
}

/// Without `is_harmless`, the operator gets no command to copy, and must read the help first.
pub(super) fn strike(invoice: &str, entry: &str, is_harmless: bool) -> String {
    if is_harmless {
        let strike = command("charge strike", invoice);
        format!("{strike} {} --evidence TEXT", flag("--reference", entry))
    } else {
        "remove it from the balance, which moves no money (read billingctl charge strike --help first)"
            .to_owned()
    }
}

fn refund(
    invoice: &str,
    payment: &str,
    amount: Amount,
    route: RefundRoute,
    currency: &str,
) -> String {
    let part = refunded_part(amount, &name(payment), currency);
    let typed = match amount {
        Amount::Exact(minor) => decimal(minor.cast_signed(), currency),
        Amount::AtMost(_) | Amount::FromBooks => "AMOUNT".to_owned(),
    };
    match route {
        RefundRoute::AtStripe => {
            format!("refund {part} at Stripe; a webhook or {RECONCILE} records that")
        }
        RefundRoute::ByHand => format!(
            "refund {part} to the customer, then: {}",
            record_refund(invoice, payment, &typed)
        ),
        RefundRoute::OutsideStripe => format!(
            "refund {part} another way, because Stripe refunds no disputed payment, then: {} \
             {} --amount {typed} --reference TEXT --outside-stripe",
            command("invoice refunded", invoice),
            flag("--payment", payment)
        ),
    }
}

fn state_debt(invoice: &str, by: &Statement, currency: &str) -> String {
    match by {
        Statement::Put { revision } => {
            format!("let the application PUT the whole debt with the revision {revision}")
        }
        Statement::Submit { customer } => format!(
            "state the whole debt as your books have it, even if it is the same: {}",
            correct_total(invoice, customer, currency)
        ),
        Statement::Row => "correct the row".to_owned(),
    }
}

/// Returns the command that submits the invoice again with another total.
pub fn correct_total(invoice: &str, customer: &str, currency: &str) -> String {
    let cell = |text: &str| format!("\"{}\"", text.replace('"', "\"\""));
    let row = format!(
        "{},{},TOTAL_MINOR,{currency}",
        cell(invoice),
        cell(customer)
    );
    format!(
        "printf '%s\\n' invoice_id,customer_id,amount_minor,currency {} | billingctl invoice \
         submit - --correct-attempted",
        quoted(&row)
    )
}

/// Says that no refund is safe yet, and how the ledger learns of the bank's decision.
pub fn await_dispute(dispute: Option<&str>, needs_report: bool) -> String {
    let id = dispute
        .map(|id| format!(" {}", name(id)))
        .unwrap_or_default();
    let then = if needs_report {
        "the program that has reported it must also report the decision".to_owned()
    } else {
        format!("a webhook or {RECONCILE} records the decision")
    };
    format!("refund nothing until the bank has decided the dispute{id}; {then}")
}

fn wait(event: &Event) -> String {
    match event {
        Event::DisputeDecided { dispute: None, .. } => "wait for the bank's decision".to_owned(),
        Event::DisputeDecided {
            dispute,
            needs_report,
        } => await_dispute(dispute.as_deref(), *needs_report),
        Event::InquiryEnded => INQUIRY_STEP.to_owned(),
        Event::AttemptEnded => "wait, and then look again".to_owned(),
        Event::HolderStopped => "stop it, wait, and then search again".to_owned(),
        Event::PaymentEnded => AWAIT_PAYMENT.to_owned(),
        Event::SurplusEnded => AWAIT_SURPLUS.to_owned(),
        Event::RowRead => "wait until a worker has read the row's new amount".to_owned(),
    }
}
