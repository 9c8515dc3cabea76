//! What an invoice's journal shows besides the balance, in sentences for a clerk: open disputes,
//! the wait after an undo, the actions that can be undone, and why money is to be refunded.

use billing_proto::v1::{ActionKind, EntryKind, UndoWarning};
use billing_types::{InvoiceStatus, Reference, StopReason};
use jiff::tz::TimeZone;

use crate::balance::kind_name;
use crate::books::origin;
use crate::cause::Cause;
use crate::facts::{ActionFacts, DisputeFacts, EntryFacts, InvoiceFacts, RuleChangeFacts};
use crate::text::{local, money, span};

/// Names an action as the object of "undo", such as `the transfer "t1" of 40.00 EUR`. A reference
/// is quoted, because it may be a customer's text from a bank statement.
pub fn action_name(state: &InvoiceFacts, action: &ActionFacts) -> String {
    let id = action.entry.as_ref().map_or("", Reference::as_str);
    let entry = state.entry(id);
    let currency = entry.and_then(|entry| entry.currency).or(state.currency);
    let code = currency.as_ref().map_or("", |currency| currency.as_str());
    let sum = money(action.amount.into(), code);
    let kind = match entry.map_or(EntryKind::Unspecified, |entry| entry.kind) {
        EntryKind::Dispute if state.has_own_charges() => "return",
        kind => kind_name(kind),
    };
    let named = format!("{kind} \"{id}\"");
    let of_sum = match action.amount {
        0 => String::new(),
        _ => format!(" of {sum}"),
    };
    if let Some(first) = state.joined_to(id)
        && action.kind == ActionKind::Answer
    {
        return format!("the answer that \"{id}\" is the same payment as \"{first}\"");
    }
    match action.kind {
        ActionKind::Transfer
        | ActionKind::CreditNote
        | ActionKind::Refund
        | ActionKind::Dispute => {
            format!("the {named}{of_sum}")
        }
        ActionKind::MarkPaid => format!("the marking as paid by {named}{of_sum}"),
        ActionKind::Split => format!(
            "the split that gave {sum} of {named} to invoice {}",
            action.other_invoice_id()
        ),
        ActionKind::Strike => format!("the voiding of {named}{of_sum}"),
        ActionKind::Keep if entry.is_some() && state.own_sum().is_some() => {
            format!("the decision to keep {sum} of {named}")
        }
        ActionKind::Keep if entry.is_some() => format!("the decision to keep {named}{of_sum}"),
        ActionKind::Keep => "the decision to keep what was paid".to_owned(),
        ActionKind::Cancellation if action.amount > 0 => format!("the decision to give up {sum}"),
        ActionKind::Cancellation => "the cancellation".to_owned(),
        ActionKind::Correction => format!("the correction of {named}, now {sum}"),
        ActionKind::Answer if entry.is_some() => format!("the answer about {named}"),
        ActionKind::Answer if is_stated_total(state, action) => {
            format!("the statement of {sum} as the total")
        }
        ActionKind::Answer => "the acceptance of the new sums".to_owned(),
        ActionKind::Charged => format!("the resolution as charged by {named}{of_sum}"),
        ActionKind::Reopening => "the reopening".to_owned(),
        ActionKind::StillOwed => format!("the answer that {sum} is still owed"),
        ActionKind::Rise => format!("the acceptance of the higher amount{of_sum}"),
        ActionKind::VoidRow => match action.other_invoice_id() {
            "" => "the answer about the void row".to_owned(),
            other => format!("the move of the void row's money to invoice {other}"),
        },
        _ => "an action that this version does not know".to_owned(),
    }
}

/// Whether an answer without an entry is a person's total. Only the newest total can be undone.
fn is_stated_total(state: &InvoiceFacts, answer: &ActionFacts) -> bool {
    let total = state.row_total();
    total.is_some_and(|total| total.is_by_person && total.total == answer.amount)
}

/// Says why the undo of this action must be confirmed. `None`: it need not be.
pub fn undo_warning(action: &ActionFacts) -> Option<&'static str> {
    Some(match action.warning? {
        UndoWarning::MoneyMovedSince => {
            "Money was charged, refunded or marked as paid afterwards, perhaps because of this \
             action. The undo does not take that back."
        }
        UndoWarning::NotByOperator => {
            "A program or an earlier version has voided this entry, perhaps because a refund has \
             failed or a dispute was won. Check at the provider that the entry still holds."
        }
        _ => "The cluster asks for a confirmation, for a reason that this version does not know.",
    })
}

/// Says that a dispute is open, and what that means for refunds.
pub fn dispute_sentence(state: &InvoiceFacts, dispute: &DisputeFacts) -> String {
    if dispute.is_inquiry {
        return format!(
            "The bank inquires about {} of payment {} ({}), and has taken no money. Refund either \
             all of that payment at the provider, or nothing.",
            dispute_amount(state, dispute),
            dispute.payment,
            dispute.id
        );
    }
    format!(
        "The customer disputes {} of payment {} ({}). Refund nothing until the bank has decided.",
        dispute_amount(state, dispute),
        dispute.payment,
        dispute.id
    )
}

/// Formats the disputed amount in the currency of its payment.
pub fn dispute_amount(state: &InvoiceFacts, dispute: &DisputeFacts) -> String {
    let payment = state.entry(dispute.payment.as_str());
    let currency = payment.map_or(state.currency_code(), |payment| payment.currency_code());
    money(dispute.amount.into(), currency)
}

impl InvoiceFacts {
    /// Whether this entry is a transfer whose amount a person can correct.
    pub fn is_typed_transfer(&self, entry_id: &str) -> bool {
        let entry = self.entry(entry_id);
        entry.is_some_and(|entry| entry.is_typed && entry.kind == EntryKind::Transfer)
    }

    /// Whether a person may give the entry another amount or date: one that a person has typed, or
    /// an application's payment that is in question.
    pub fn is_correctable(&self, entry: &EntryFacts) -> bool {
        let is_open_to_change = match entry.kind {
            EntryKind::Payment => {
                self.has_own_charges()
                    && (entry.doubtful || entry.is_typed)
                    && entry.split_from.is_none()
                    && entry.currency == self.currency
            }
            _ => entry.is_typed,
        };
        is_open_to_change && !entry.struck
    }

    /// Whether a person has marked the invoice as paid by this entry, and the ledger could not work
    /// out its amount. For example, a card payment had paid all 80 when the debt was stated.
    pub fn lacks_amount(&self, entry_id: &str) -> bool {
        self.undoable().iter().any(|action| {
            let entry = action.entry.as_ref();
            matches!(action.kind, ActionKind::MarkPaid | ActionKind::Transfer)
                && action.amount == 0
                && entry.is_some_and(|id| id.as_str() == entry_id)
        })
    }

    /// Whether the invoice has this entry, and billingd has not made it.
    pub fn is_from_outside(&self, entry_id: &str) -> bool {
        self.entry(entry_id).is_some_and(|entry| !entry.own)
    }
}

/// Says how long nothing is charged after an undo or a correction. `None`: no money waits for that.
pub fn grace_sentence(state: &InvoiceFacts, now_ms: u64, zone: &TimeZone) -> Option<String> {
    let wait_ms = state.grace_ms();
    let is_collected = state.status != Some(InvoiceStatus::Failed);
    (wait_ms > 0 && state.open_minor() > 0 && is_collected).then(|| {
        format!(
            "An undo or a correction has made money due, so nothing is charged for {}, until {}.",
            span(wait_ms),
            local(now_ms.saturating_add(wait_ms), zone)
        )
    })
}

/// Says why money is to be refunded, with the sums that lead to it. `None`: nothing is to be
/// refunded, or another question comes first.
pub fn refund_reason(state: &InvoiceFacts) -> Option<String> {
    let sums = state.sums();
    let is_asked = matches!(state.cause()?, Cause::Overpaid | Cause::ReportedTooMuch);
    if sums.to_refund == 0 || !is_asked {
        return None;
    }
    let sum = |minor: u64| money(minor.into(), state.currency_code());
    let mut paid = match state.receipts().count() {
        count @ 2.. if state.other_money() == 0 => {
            format!("{count} payments have brought {}", sum(sums.paid))
        }
        _ => format!("{} were paid", sum(sums.paid)),
    };
    if sums.refunded > 0 {
        paid += &format!(", of which {} were refunded", sum(sums.refunded));
    }
    let goodwill = state
        .own_sum()
        .map_or(0, |own| own.goodwill_minor.unsigned_abs());
    let owed = match sums.owed.saturating_sub(goodwill) {
        0 => "nothing is owed".to_owned(),
        minor => format!("only {} are owed", sum(minor)),
    };
    let is_cancelled = state.stop_reason == Some(StopReason::RowClosed)
        || state
            .undoable()
            .iter()
            .any(|action| action.kind == ActionKind::Cancellation && action.amount == 0);
    // A row with a total is also closed once it is paid, which lowers no debt.
    let is_closed = state
        .row_total()
        .map_or(state.row_closed, |total| total.is_void);
    let cause = if is_closed {
        ", because your database has closed the invoice".to_owned()
    } else if is_cancelled {
        ", because the invoice was cancelled".to_owned()
    } else if state.given_up_minor() > 0 {
        let given_up = state.amount_text(state.given_up_minor());
        format!(", because {given_up} were given up")
    } else if goodwill > 0 {
        format!(", because {} were refunded as goodwill", sum(goodwill))
    } else if let Some(total) = state.row_total() {
        format!(" by the total that was {}", origin(total))
    } else if sums.credited > 0 {
        format!(" after credit notes of {}", sum(sums.credited))
    } else if state.revision > 1 {
        " since the invoice was corrected".to_owned()
    } else {
        String::new()
    };
    Some(format!("{paid}, but {owed}{cause}."))
}

/// Compares the sums before and after an upgrade, in lower case and without a full stop.
pub fn rule_change_clause(currency: &str, change: &RuleChangeFacts) -> String {
    let sum = |minor: u64| money(minor.into(), currency);
    let sums = |due, to_refund| match (due, to_refund) {
        (0, 0) => "nothing to charge or to refund".to_owned(),
        (due, 0) => format!("{} open", sum(due)),
        (0, to_refund) => format!("{} to refund", sum(to_refund)),
        (due, to_refund) => format!("{} open and {} to refund", sum(due), sum(to_refund)),
    };
    format!(
        "the earlier rules gave {}, and the new ones give {}",
        sums(change.old_due, change.old_to_refund),
        sums(change.new_due, change.new_to_refund)
    )
}
