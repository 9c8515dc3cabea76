//! Writes the `note` of an invoice: what an operator should know, in words.

use billing_types::{
    Doubt, EntryKind, EntryView, InvoiceStatus, InvoiceView, Money, NextStepKind, OwnChargeView,
    Reference, ReviewReason, VoidReason,
};

use crate::v1::EntryDoubt;

/// Returns the invoice's note: its facts, separated by `; `.
pub(crate) fn note(view: &InvoiceView) -> String {
    let mut notes = Vec::new();
    // Such a payment may have exactly the sum that the row showed.
    let waits_for_table = view.entries.iter().any(|entry| is_for_table(view, entry));
    let asks_about_payer = view.entries.iter().any(is_payer_asked);
    let step = view.next_step.as_ref();
    // The reason of the review is too coarse for these. It calls a second id a second charge.
    let has_own_cause = step
        .and_then(|step| own_cause(view, step.entry.as_ref()?))
        .is_some();
    let is_transfer = |entry: &EntryView| entry.kind == EntryKind::Transfer && !entry.struck;
    let has_transfer = view.entries.iter().any(is_transfer);
    if let Some(question) = about_row(view) {
        notes.push(question);
    } else if let Some(other) = step.and_then(|step| step.other_invoice.as_ref()) {
        notes.push(format!(
            "one payment may be meant for this invoice and for {other}"
        ));
    } else if view.awaits_debt && view.status == InvoiceStatus::Waiting {
        notes.push("waits for its invoice".to_owned());
        if own_charge(view).is_some() && view.attempts > 0 && view.entries.is_empty() {
            notes.push(NEWS_OF_LOST_ATTEMPT.to_owned());
        }
    } else if let Some(reason) = view.review
        && !((waits_for_table || asks_about_payer) && reason == ReviewReason::OtherSum)
        && !has_own_cause
    {
        notes.push(if has_transfer {
            review_reason(reason)
        } else {
            reason.to_string()
        });
    }
    let journal = view.journal.as_ref();
    if let Some(change) = journal.and_then(|journal| journal.lost_change.as_ref())
        && view.status != InvoiceStatus::Cancelled
    {
        notes.push(change.to_string());
    }
    if let [_, others @ ..] = view.charge_references.as_slice()
        && !others.is_empty()
        && view.status == InvoiceStatus::Review
    {
        let kind = if has_transfer { "payments" } else { "charges" };
        notes.push(format!("other {kind}: {}", list(others)));
    }
    notes.extend(about_balance(view));
    let unrecorded = own_charge(view).into_iter().flat_map(|own| &own.unrecorded);
    notes.extend(unrecorded.map(|news| format!("news about {} is not recorded", news.id())));
    if let Some(object) = view.object.as_ref().filter(|_| view.closing_object) {
        notes.push(format!(
            "{object} can be paid until a worker has cancelled it at the provider"
        ));
    }
    if view.attempt_outdated && view.own_attempt_minor() != Some(view.balance.due) {
        notes.push("the amount has changed since the open charge began".to_owned());
    }
    let mut struck = view.struck_references.clone();
    struck.retain(|id| !is_second_id(view, id));
    if !struck.is_empty() {
        notes.push(format!("struck payments: {}", list(&struck)));
    }
    if let Some(code) = &view.declined {
        notes.push(format!("declined: {code}"));
    }
    notes.join("; ")
}

/// Describes why an invoice is in REVIEW, in words that hold for a bank transfer as well as for a
/// charge.
#[must_use]
pub fn review_reason(reason: ReviewReason) -> String {
    match reason {
        ReviewReason::SecondCharge => "overpaid by several payments".into(),
        ReviewReason::OtherSum => "paid with another sum than invoiced".into(),
        ReviewReason::WasCancelled => "paid although cancelled".into(),
        ReviewReason::NotSubmitted => "paid although never submitted".into(),
        ReviewReason::Unanswered
        | ReviewReason::AttemptNotOpen
        | ReviewReason::RowRaised
        | ReviewReason::LostChange
        | ReviewReason::VoidRow => reason.to_string(),
    }
}

/// Why an invoice that no one has stated needs a person.
pub const NEWS_OF_LOST_ATTEMPT: &str =
    "the provider reports a charge that billingd has permitted, and that a restore may have lost";

/// Says why this entry of an application's invoice is in question. None: the reason of the review
/// says it, as it did in version 0.7.
#[must_use]
pub fn doubt_clause(doubt: EntryDoubt, entry: &str) -> Option<String> {
    let why = match doubt {
        EntryDoubt::SharedId => "is also recorded on another invoice",
        EntryDoubt::AlsoFailed => "was reported both as succeeded and as failed",
        EntryDoubt::SucceededAgain => {
            "records a success that was reported after a return or a void"
        }
        EntryDoubt::NotStated => {
            "was found without a reference of this invoice, and does not state its customer, its currency and the amount due"
        }
        EntryDoubt::ForeignReference => "has a reference that no charge of this invoice has",
        EntryDoubt::FormerPayer => "was charged for a former customer or currency of the invoice",
        EntryDoubt::OtherReportedSum => "was reported with two different amounts or currencies",
        EntryDoubt::MayHaveOtherId => "may be the payment that other news names by another id",
        EntryDoubt::SecondId => "may be a second id of a recorded payment, or a further payment",
        EntryDoubt::UnclearReversal => {
            "may have been reversed, and the provider's news cannot tell"
        }
        EntryDoubt::OfStruckPayment => "has taken money back under the id of a voided payment",
        EntryDoubt::MayRepeatNews => "was typed by a person, and the provider may report the same",
        EntryDoubt::Unspecified | EntryDoubt::AttemptNotOpen | EntryDoubt::OtherSum => return None,
    };
    Some(format!("{entry} {why}"))
}

fn own_charge(view: &InvoiceView) -> Option<&OwnChargeView> {
    view.collection.as_ref()?.own_charge.as_ref()
}

fn own_cause(view: &InvoiceView, entry: &Reference) -> Option<String> {
    let mut questions = own_charge(view)?.questions.iter();
    let (_, doubt) = questions.find(|(asked, _)| asked == entry)?;
    doubt_clause(entry_doubt(*doubt), entry.as_str())
}

pub(crate) fn entry_doubt(doubt: Doubt) -> EntryDoubt {
    match doubt {
        Doubt::AttemptNotOpen => EntryDoubt::AttemptNotOpen,
        Doubt::SharedId => EntryDoubt::SharedId,
        Doubt::AlsoFailed => EntryDoubt::AlsoFailed,
        Doubt::SucceededAgain => EntryDoubt::SucceededAgain,
        Doubt::ForeignReference => EntryDoubt::ForeignReference,
        Doubt::NotStated => EntryDoubt::NotStated,
        Doubt::FormerPayer => EntryDoubt::FormerPayer,
        Doubt::OtherReportedSum => EntryDoubt::OtherReportedSum,
        Doubt::MayHaveOtherId => EntryDoubt::MayHaveOtherId,
        Doubt::SecondId => EntryDoubt::SecondId,
        Doubt::UnclearReversal => EntryDoubt::UnclearReversal,
        Doubt::OfStruckPayment => EntryDoubt::OfStruckPayment,
        Doubt::MayRepeatNews => EntryDoubt::MayRepeatNews,
        Doubt::OtherSum => EntryDoubt::OtherSum,
        Doubt::NotSubmitted
        | Doubt::OtherDebt
        | Doubt::Unexpected
        | Doubt::UnexplainedAmount
        | Doubt::Uncounted
        | Doubt::MaybeSubtracted => EntryDoubt::Unspecified,
    }
}

/// Whether the entry is a second id of a payment, or may be one. No operator has struck it.
fn is_second_id(view: &InvoiceView, id: &Reference) -> bool {
    view.entries.iter().any(|entry| {
        entry.id == *id
            && matches!(
                entry.void,
                Some(VoidReason::SecondId | VoidReason::SamePayment)
            )
    })
}

/// Describes the question about a row that keeps the invoice in REVIEW, if there is one.
fn about_row(view: &InvoiceView) -> Option<String> {
    let step = view.next_step.as_ref()?;
    match (step.kind, &step.other_invoice) {
        (NextStepKind::AcceptRise, _) => {
            let open = Money::new(step.amount, view.bill.as_ref()?.currency);
            Some(format!("its row now asks for {open}"))
        }
        (NextStepKind::DecideVoidRow, Some(copy)) => {
            Some(format!("its row is void, and {copy} may replace it"))
        }
        (NextStepKind::AwaitVoidRow, Some(void)) => {
            Some(format!("it may replace {void}, whose row is paid and void"))
        }
        _ => None,
    }
}

fn about_balance(view: &InvoiceView) -> Vec<String> {
    let mut notes = Vec::new();
    let Some(bill) = &view.bill else { return notes };
    let balance = &view.balance;
    let money = |minor| Money::new(minor, bill.currency);
    // An invoice with only undated payments keeps the note that their release gave it.
    let is_dated = view.entries.iter().any(|entry| entry.at.is_some());
    // 130 were paid for 80. The other 50 are not refunded while they may pay another invoice.
    let step = view.next_step.as_ref().map(|step| step.kind);
    if balance.to_refund > 0 && is_dated && step == Some(NextStepKind::Refund) {
        notes.push(format!("refund {}", money(balance.to_refund)));
    }
    if let Some(asked) = view
        .next_step
        .as_ref()
        .filter(|_| is_dated && step == Some(NextStepKind::KeepOrRefund))
    {
        notes.push(format!("keep or refund {}", money(asked.amount)));
    }
    if balance.gap > 0 {
        notes.push(format!("no entry covers {}", money(balance.gap)));
    }
    let open_disputes = view
        .journal
        .iter()
        .flat_map(|journal| &journal.open_disputes);
    notes.extend(open_disputes.map(|dispute| format!("the dispute {} is open", dispute.id)));
    if step == Some(NextStepKind::AcceptNewRules) {
        notes.push("an upgrade has changed its sums".to_owned());
    }
    let in_question = view
        .entries
        .iter()
        .filter(|entry| entry.in_question && (is_dated || own_charge(view).is_some()));
    notes.extend(in_question.map(|entry| question(view, entry)));
    if balance.disputed > 0 && view.status != InvoiceStatus::Paid {
        notes.push(format!("the bank took back {}", money(balance.disputed)));
    }
    if balance.due > 0 && balance.due != bill.amount.get() {
        notes.push(format!("still due: {}", money(balance.due)));
    }
    notes
}

/// Whether the entry keeps the invoice in REVIEW, and a report of the invoice's row can end that.
fn is_for_table(view: &InvoiceView, entry: &EntryView) -> bool {
    let invoiced = view.bill.as_ref().map(|bill| bill.currency);
    let is_refund = matches!(entry.kind, EntryKind::Refund { .. });
    let step = view.next_step.as_ref().map(|step| step.kind);
    let is_gap = view.balance.gap > 0 && step == Some(NextStepKind::RecordLostEntries);
    entry.in_question
        && !is_refund
        && !is_gap
        && view.source.is_some()
        && entry.currency == invoiced
}

fn is_payer_asked(entry: &EntryView) -> bool {
    entry.in_question && entry.void == Some(VoidReason::OtherCustomer)
}

/// Describes an entry that keeps the invoice in REVIEW. `billing-explain` says what to do about it.
fn question(view: &InvoiceView, entry: &EntryView) -> String {
    let id = &entry.id;
    if let Some(cause) = own_cause(view, id) {
        return cause;
    }
    if let Some((paid_by, bill)) = entry.provider_customer.as_ref().zip(view.bill.as_ref())
        && is_payer_asked(entry)
    {
        let payer = &bill.customer;
        return format!(
            "{id} is a payment by the provider's customer {paid_by}, who is not known as customer {payer}"
        );
    }
    match (is_for_table(view, entry), entry.kind.is_money_in()) {
        (true, true) => format!("the table may or may not count {id}"),
        (true, false) => format!("the table may or may not count the dispute {id}"),
        (false, _) => format!("check {id}"),
    }
}

fn list(references: &[Reference]) -> String {
    references
        .iter()
        .map(Reference::as_str)
        .collect::<Vec<_>>()
        .join(", ")
}
