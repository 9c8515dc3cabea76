//! The action of a choice for a clerk, in the words of the web UI's buttons. It leaves out workers,
//! attempts and commands.

use super::commands::standing;
use super::conditions::{find_part, refunded_part};
use crate::audience::Audience;
use crate::choices::{Action, Amount, Confirmation, Event, RefundRoute, Statement};
use crate::text::money;

fn name(reference: &str) -> String {
    Audience::Clerk.reference(reference)
}

pub(super) fn action(action: &Action, currency: &str) -> String {
    let sum = |minor: &u64| money((*minor).into(), currency);
    match action {
        Action::ResolveCharged { .. } => "resolve it as charged".to_owned(),
        Action::ResolvePending { .. } => "mark it as still running".to_owned(),
        Action::ResolveSucceeded { .. } => "mark it as succeeded".to_owned(),
        Action::ResolveFailed { .. } => "mark it as failed".to_owned(),
        Action::ResolveNotCharged { .. } => "resolve it as not charged".to_owned(),
        Action::Requeue { .. } => "reopen the invoice".to_owned(),
        Action::Cancel { .. } => "cancel the invoice".to_owned(),
        Action::Reopen { amount, .. } => format!("reopen the invoice for {}{}", sum(amount), repeat_call(true)),
        Action::ReopenPart { .. } => format!("reopen it for that part, which gives up the rest{}", repeat_call(true)),
        Action::GiveUp { amount, .. } => format!("give up {}", sum(amount)),
        Action::RestateVersion { .. } => {
            "have the application state those under a higher version".to_owned()
        }
        Action::Confirm { entry, purpose, .. } => match purpose {
            Confirmation::Belongs => format!("confirm {}", name(entry)),
            Confirmation::KeepsOverpayment => {
                "keep the overpayment, but only if all of it was owed".to_owned()
            }
            Confirmation::KeepsPayment => "keep the payment".to_owned(),
            Confirmation::KeepsPayer => "leave the money where it is".to_owned(),
        },
        Action::Strike { .. } => "void it".to_owned(),
        Action::JoinPayments { .. } => "say that it is the same payment".to_owned(),
        Action::LetStand { meaning, .. } => format!("say that {}", standing(*meaning)),
        Action::Reverse { .. } => "say that it is reversed".to_owned(),
        Action::RecordMoneyBack {
            is_refund,
            replaces,
            ..
        } => {
            let first = match replaces {
                Some(_) => "void it, and record its true amount",
                None => "record what is missing",
            };
            let kind = if *is_refund { "refund" } else { "return" };
            format!(
                "{first} as a {kind} under the provider's id, with -2 added if an entry here has \
                 that id"
            )
        }
        Action::RecordRefunds { .. } => {
            "record it with its id and date at the provider or the bank, and do not refund it again".to_owned()
        }
        Action::RecordMoneyBackOnOther { is_refund, .. } => {
            let kind = if *is_refund { "refund" } else { "return" };
            format!("first record it as a {kind} on that invoice, and then answer here")
        }
        Action::CheckNews { .. } => "mark the news as checked".to_owned(),
        Action::UndoStrike { .. } => "undo its void".to_owned(),
        Action::StrikeOnOther { invoice, .. } => format!("first void it on invoice {invoice}"),
        Action::CorrectEntry { .. } => "correct the entry to the amount that came".to_owned(),
        Action::ReplaceEntry { entry, .. } => format!(
            "void {}, and record what was really paid and not returned as a transfer with a new reference",
            name(entry)
        ),
        Action::RecordTransfers { .. } => "record each missing payment as a transfer".to_owned(),
        Action::RecordEntries { .. } => "record each such entry".to_owned(),
        Action::Refund {
            payment,
            amount,
            route,
            ..
        } => refund(payment, *amount, *route, currency),
        Action::Split {
            payment,
            to,
            amount,
            then_call,
            ..
        } => format!(
            "{}, and split the payment{}",
            find_part(*amount, &name(payment), to, currency),
            repeat_call(*then_call)
        ),
        Action::StateGift { .. } => "explain the refund as a gift of that amount".to_owned(),
        Action::ExplainRefund { was_gift: true, .. } => "explain the refund as a gift".to_owned(),
        Action::ExplainRefund {
            was_gift: false, ..
        } => {
            "explain that it has returned an overpayment, which is open again if that overpayment \
              is gone"
                .to_owned()
        }
        Action::ConfirmDue { then_call, .. } => {
            format!("confirm that amount{}", repeat_call(*then_call))
        }
        Action::AcceptRise { .. } => "accept the higher amount".to_owned(),
        Action::StateTotal { .. } => {
            "enter what the customer must pay in all, and the money that has come but is not listed here"
                .to_owned()
        }
        Action::RefundOtherMoney { amount, .. } => format!(
            "pay {} back to the customer, and book that in your database. If it takes no refunds, \
             enter the total with the other money that is left",
            sum(amount)
        ),
        Action::AcceptNewSums { .. } => "accept the new sums".to_owned(),
        Action::AcceptRepeats { .. } => "mark the calls as checked".to_owned(),
        Action::CountPayment { .. } => "say that the payment is already deducted".to_owned(),
        Action::MoveMoney { .. } => "move the money".to_owned(),
        Action::RefundVoidRow { .. } => "say that the money goes back".to_owned(),
        Action::ArchiveVoidRow { void } => {
            format!("say that {void} is only archived, so it keeps its money")
        }
        Action::Submit { .. } => "enter the whole invoice amount here".to_owned(),
        Action::SubmitCancelled { .. } => {
            "ask an operator to record it as cancelled, because entering its amount here could \
             charge the rest"
                .to_owned()
        }
        Action::StateDebt { by, .. } => match by {
            Statement::Put { .. } => "have the application correct the invoice to its whole amount",
            Statement::Submit { .. } => {
                "enter the whole invoice amount as your books have it, even if it is the same"
            }
            Statement::Row => "correct the amount in your database",
        }
        .to_owned(),
        Action::LetOwnerState { .. } => {
            "wait for the invoice, or have the application repeat its call".to_owned()
        }
        Action::BookInTable { .. } => "book that, and billingd reads the new amount".to_owned(),
        Action::ListInTable { payment, .. } => format!(
            "wait until billingd has read your database, which must list the payment as {} if it \
             lists any. If it cannot, enter the total, and leave this payment out of the other money",
            name(payment)
        ),
        Action::ReopenRow { .. } => "open the invoice again in your database".to_owned(),
        Action::CorrectRow { .. } => "correct the amount in your database".to_owned(),
        Action::RecordLoss { .. } => "have that recorded first".to_owned(),
        Action::Reconcile => {
            "ask your operator to look for a payment at the provider, and to record it".to_owned()
        }
        Action::MendEntries { .. } => {
            "first record missing entries, and undo wrong ones".to_owned()
        }
        Action::BillRest { stated } => format!(
            "wait until this invoice is paid, then have only what exceeds {} billed as a new invoice",
            sum(stated)
        ),
        Action::ChargeUnderOwnId => {
            "that debt is unpaid, and first needs an invoice id of its own".to_owned()
        }
        Action::AnswerOther { invoice } => format!(
            "first answer the question of invoice {invoice}, because its payment may only repeat \
             another one there"
        ),
        Action::Wait(event) => wait(event).to_owned(),
        Action::UseNewerVersion { .. } => {
            "open the page of an upgraded node, because this one does not know the next step"
                .to_owned()
        }
    }
}

fn repeat_call(is_needed: bool) -> &'static str {
    if is_needed {
        "; the application must then ask for the charge of what is open"
    } else {
        ""
    }
}

fn refund(payment: &str, amount: Amount, route: RefundRoute, currency: &str) -> String {
    let payment = name(payment);
    let part = refunded_part(amount, &payment, currency);
    match route {
        RefundRoute::AtStripe => format!(
            "refund {part} at Stripe, unless Stripe shows that refund already; if it does not \
             appear here by itself, record it with Stripe's id of the refund"
        ),
        RefundRoute::ByHand => format!(
            "pay {part} back to the customer, then record the refund with its id at the provider \
             or the bank"
        ),
        RefundRoute::OutsideStripe => format!(
            "pay {part} back another way, because Stripe refunds no disputed payment, and then \
             record the refund"
        ),
    }
}

fn wait(event: &Event) -> &'static str {
    match event {
        Event::DisputeDecided { .. } => {
            "wait for the bank's decision, because a lost dispute takes that money back"
        }
        Event::InquiryEnded => super::commands::INQUIRY_STEP,
        Event::AttemptEnded => "wait, and then look again",
        Event::HolderStopped => "have it stopped, wait, and then search again",
        Event::PaymentEnded => super::commands::AWAIT_PAYMENT,
        Event::SurplusEnded => super::commands::AWAIT_SURPLUS,
        Event::RowRead => "wait until billingd has read the new amount",
    }
}
