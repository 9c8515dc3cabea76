//! Translates the messages of `JournalService`, and what an invoice shows of its journal, to and
//! from the types of the ledger.

use billing_types::{
    AcceptedAmount, Act, Action, CancelDebt, CancelInvoice, Command, CorrectEntry, Currency,
    CustomerId, Day, Deferral, DisputeStage, EntryAnswer, EntryDate, EntryKind, Evidence,
    InvoiceId, InvoiceMovements, JournalView, LostChange, LostChangeKind, LowerDispute,
    MovementFilter, OpenDispute, OutOfBounds, PaymentNews, Period, Reference, ReportDisputeStage,
    ReportLostChange, ReportOnPayment, Rise, RuleChange, SplitPayment, UndoAction, UndoableAction,
    VoidRowAnswer, WallTime,
};
use prost_types::Timestamp;

use crate::books::sum_from_wire;
use crate::convert::{
    WireEnum, amount_from_wire, amount_or_none, in_field, text_or_empty, timestamp, value_or_none,
    wall_time,
};
use crate::debt::record_money;
use crate::own_payment::refund_purpose;
use crate::v1::{self, act_request};

impl v1::ActRequest {
    /// Creates the request for an action, on any version of the invoice and not confirmed.
    #[must_use]
    pub fn new(action: act_request::Action) -> Self {
        Self {
            action: Some(action),
            ..Self::default()
        }
    }
}

impl v1::RecordAction {
    /// Creates the action that records this entry, without a typed day.
    #[must_use]
    pub fn new(entry: v1::RecordEntryRequest) -> Self {
        Self {
            entry: Some(entry),
            ..Self::default()
        }
    }
}

impl v1::CancelAction {
    /// Creates the action that cancels an invoice which the ledger knows.
    #[must_use]
    pub fn new(invoice_id: &str, reason: &str) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            reason: reason.to_owned(),
            even_if_unknown: false,
        }
    }
}

impl v1::SplitAction {
    /// Creates the action that gives `amount_minor` of the payment `entry_id` to `to_invoice_id`.
    #[must_use]
    pub fn new(invoice_id: &str, entry_id: &str, to_invoice_id: &str, amount_minor: i64) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            entry_id: entry_id.to_owned(),
            to_invoice_id: to_invoice_id.to_owned(),
            amount_minor,
            even_if_unknown: false,
        }
    }
}

impl v1::CorrectAction {
    /// Creates a correction of this entry. Set its new amount, its new date, or both.
    #[must_use]
    pub fn new(invoice_id: &str, entry_id: &str) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            entry_id: entry_id.to_owned(),
            ..Self::default()
        }
    }
}

impl v1::UndoAction {
    /// Creates the undo of an action that the invoice's journal lists.
    #[must_use]
    pub fn new(invoice_id: &str, action: &v1::UndoableAction, reason: &str) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            number: action.number,
            recorded_at: action.recorded_at,
            reason: reason.to_owned(),
        }
    }
}

impl v1::ExplainRefundAction {
    /// Creates the answer that the refund `entry_id` was a gift, or has returned an overpayment.
    #[must_use]
    pub fn new(invoice_id: &str, entry_id: &str, was_gift: bool) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            entry_id: entry_id.to_owned(),
            was_gift,
        }
    }
}

impl v1::AcceptRiseAction {
    /// Creates the answer that the amount `amount_minor` of the invoice's row is owed.
    #[must_use]
    pub fn new(invoice_id: &str, amount_minor: i64) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            amount_minor,
        }
    }
}

impl v1::DecideVoidRowAction {
    /// Creates an answer about the money of this invoice's void row. A move also needs
    /// `to_invoice_id`.
    #[must_use]
    pub fn new(invoice_id: &str, answer: v1::VoidRowAnswer) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            answer: answer.into(),
            to_invoice_id: String::new(),
        }
    }
}

impl v1::AcceptNewRulesAction {
    /// Creates the action that accepts the sums which an upgrade has given this invoice.
    #[must_use]
    pub fn new(invoice_id: &str) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
        }
    }
}

impl v1::AcceptRepeatsAction {
    /// Creates the answer that an operator has checked this invoice's repeats with other metadata.
    #[must_use]
    pub fn new(invoice_id: &str) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
        }
    }
}

impl v1::ConfirmDueAction {
    /// Creates the answer that the customer still owes `amount_minor` after a restore.
    #[must_use]
    pub fn new(invoice_id: &str, amount_minor: i64) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            amount_minor,
        }
    }
}

impl v1::ReportLostChangeRequest {
    /// Creates the report that a restore has lost this change of the invoice.
    #[must_use]
    pub fn new(invoice_id: &str, change: &LostChange) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            change: Some(change.into()),
        }
    }
}

impl v1::ReportOnPaymentRequest {
    /// Creates a report that is dated now. Set the id and the amount that this news needs.
    #[must_use]
    pub fn new(invoice_id: &str, payment_id: &str, news: v1::PaymentNews) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            payment_id: payment_id.to_owned(),
            news: news.into(),
            ..Self::default()
        }
    }
}

impl TryFrom<v1::ActRequest> for Act {
    type Error = OutOfBounds;
    fn try_from(request: v1::ActRequest) -> Result<Act, OutOfBounds> {
        let action = request.action.ok_or(OutOfBounds::new("action", "set"))?;
        Ok(Act {
            action: action.try_into()?,
            version: request.version,
            confirmed: request.confirmed,
        })
    }
}

impl TryFrom<act_request::Action> for Action {
    type Error = OutOfBounds;
    fn try_from(action: act_request::Action) -> Result<Action, OutOfBounds> {
        use act_request::Action as Wire;
        Ok(match action {
            Wire::Record(record) => {
                let entry = record.entry.ok_or(OutOfBounds::new("entry", "set"))?;
                let day = entry_date(entry.at, &record.day)?.and_then(|date| date.day);
                let money = record_money(&entry)?;
                let is_refund = matches!(money.record.kind, EntryKind::Refund { .. });
                match refund_purpose(record.purpose, is_refund)? {
                    Some(purpose) => Action::RecordRefund {
                        money,
                        day,
                        purpose,
                    },
                    None => Action::Record {
                        money,
                        day,
                        even_if_paid: record.even_if_paid,
                    },
                }
            }
            Wire::Strike(strike) => Action::Strike((&strike).try_into()?),
            Wire::Cancel(cancel) => Action::Cancel(CancelDebt {
                cancel: CancelInvoice {
                    invoice: InvoiceId::new(&cancel.invoice_id)?,
                    reason: reason(&cancel.reason)?,
                },
                stop_reason: None,
                even_if_unknown: cancel.even_if_unknown,
            }),
            Wire::Resolve(resolve) => Action::Resolve(resolve.try_into()?),
            Wire::Split(split) => Action::Split {
                split: SplitPayment {
                    invoice: InvoiceId::new(&split.invoice_id)?,
                    payment: entry_id(&split.entry_id)?,
                    to: InvoiceId::new(&split.to_invoice_id).map_err(in_field("to_invoice_id"))?,
                    amount: amount_or_none(split.amount_minor)?,
                },
                even_if_unknown: split.even_if_unknown,
            },
            Wire::Correct(correct) => Action::Correct(CorrectEntry {
                invoice: InvoiceId::new(&correct.invoice_id)?,
                entry: entry_id(&correct.entry_id)?,
                amount: amount_or_none(correct.amount_minor)?,
                date: entry_date(correct.at, &correct.day)?,
                reason: reason(&correct.reason)?,
            }),
            Wire::Undo(undo) => Action::Undo(UndoAction {
                invoice: InvoiceId::new(&undo.invoice_id)?,
                number: undo.number,
                recorded_at: time_or_none(undo.recorded_at, "recorded_at")?,
                reason: reason(&undo.reason)?,
            }),
            Wire::StateGift(gift) => Action::StateGift {
                invoice: InvoiceId::new(&gift.invoice_id)?,
                refund: entry_id(&gift.entry_id)?,
                gift: amount_from_wire(gift.amount_minor)?,
            },
            Wire::ExplainRefund(answer) => Action::ExplainRefund {
                invoice: InvoiceId::new(&answer.invoice_id)?,
                refund: entry_id(&answer.entry_id)?,
                was_gift: answer.was_gift,
            },
            Wire::AcceptRise(accept) => Action::AcceptRise {
                invoice: InvoiceId::new(&accept.invoice_id)?,
                open: amount_from_wire(accept.amount_minor)?,
            },
            Wire::DecideVoidRow(decision) => Action::DecideVoidRow {
                invoice: InvoiceId::new(&decision.invoice_id)?,
                answer: void_row_answer(&decision)?,
            },
            Wire::AcceptNewRules(accept) => Action::AcceptNewRules {
                invoice: InvoiceId::new(&accept.invoice_id)?,
            },
            Wire::ConfirmDue(confirm) => Action::ConfirmDue {
                invoice: InvoiceId::new(&confirm.invoice_id)?,
                amount: amount_from_wire(confirm.amount_minor)?,
            },
            Wire::StateTotal(stated) => Action::StateTotal {
                invoice: InvoiceId::new(&stated.invoice_id)?,
                total: sum_from_wire(stated.total_minor, "total_minor")?,
                other: sum_from_wire(stated.other_minor, "other_minor")?,
            },
            Wire::Defer(defer) => Action::Defer {
                invoice: InvoiceId::new(&defer.invoice_id)?,
                deferral: defer.deferral.as_ref().map(deferral).transpose()?,
            },
            Wire::CheckFailedRefunds(check) => Action::CheckFailedRefunds {
                invoice: InvoiceId::new(&check.invoice_id)?,
            },
            Wire::CheckLookUp(check) => Action::CheckLookUp {
                invoice: InvoiceId::new(&check.invoice_id)?,
            },
            Wire::CheckLateReturn(check) => Action::CheckLateReturn {
                invoice: InvoiceId::new(&check.invoice_id)?,
            },
            Wire::GiveUp(waiver) => Action::GiveUp {
                invoice: InvoiceId::new(&waiver.invoice_id)?,
                amount: amount_from_wire(waiver.amount_minor)?,
            },
            Wire::Keep(keep) => Action::Keep {
                invoice: InvoiceId::new(&keep.invoice_id)?,
                payment: entry_id(&keep.entry_id)?,
                amount: amount_from_wire(keep.amount_minor)?,
            },
            Wire::Reopen(reopen) => Action::Reopen {
                invoice: InvoiceId::new(&reopen.invoice_id)?,
                amount: amount_from_wire(reopen.amount_minor)?,
                reason: reason(&reopen.reason)?,
            },
            Wire::AnswerEntry(answer) => Action::AnswerEntry {
                invoice: InvoiceId::new(&answer.invoice_id)?,
                entry: entry_id(&answer.entry_id)?,
                answer: entry_answer(&answer)?,
            },
            Wire::ResolveOn(dated) => Action::ResolveOn {
                date: entry_date(dated.at, &dated.day)?.ok_or(OutOfBounds::new("at", "set"))?,
                resolve: dated
                    .resolve
                    .ok_or(OutOfBounds::new("resolve", "set"))?
                    .try_into()?,
            },
            Wire::AcceptRepeats(accept) => Action::AcceptRepeats {
                invoice: InvoiceId::new(&accept.invoice_id)?,
            },
        })
    }
}

fn entry_answer(action: &v1::AnswerEntryAction) -> Result<EntryAnswer, OutOfBounds> {
    match action.answer() {
        v1::EntryAnswer::SamePayment => Reference::new(&action.same_as_entry_id)
            .map(EntryAnswer::SameAs)
            .map_err(in_field("same_as_entry_id")),
        v1::EntryAnswer::Stands => Ok(EntryAnswer::Stands),
        v1::EntryAnswer::Reversed => Ok(entry_date(action.at, &action.day)?
            .map_or(EntryAnswer::Reversed, EntryAnswer::ReversedOn)),
        v1::EntryAnswer::NewsChecked => Ok(EntryAnswer::NewsChecked),
        v1::EntryAnswer::Unspecified => Err(OutOfBounds::new("answer", "set")),
    }
}

impl v1::AnswerEntryAction {
    /// Creates the answer about this entry. For `SamePayment`, also set `same_as_entry_id`.
    #[must_use]
    pub fn new(invoice_id: &str, entry_id: &str, answer: v1::EntryAnswer) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            entry_id: entry_id.to_owned(),
            answer: answer.into(),
            ..Self::default()
        }
    }
}

impl v1::KeepAction {
    /// Creates the action that keeps `amount_minor` of the payment `entry_id`.
    #[must_use]
    pub fn new(invoice_id: &str, entry_id: &str, amount_minor: i64) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            entry_id: entry_id.to_owned(),
            amount_minor,
        }
    }
}

impl v1::StateGiftAction {
    /// Creates the answer that `amount_minor` of the refund `entry_id` were a gift.
    #[must_use]
    pub fn new(invoice_id: &str, entry_id: &str, amount_minor: i64) -> Self {
        Self {
            invoice_id: invoice_id.to_owned(),
            entry_id: entry_id.to_owned(),
            amount_minor,
        }
    }
}

fn deferral(deferral: &v1::Deferral) -> Result<Deferral, OutOfBounds> {
    Ok(Deferral {
        day: Day::new(&deferral.day)?,
        until: time_or_none(deferral.until, "until")?.ok_or(OutOfBounds::new("until", "set"))?,
        note: Evidence::new(&deferral.note).map_err(in_field("note"))?,
    })
}

/// Returns the command for a report on a payment.
pub fn payment_report(request: v1::ReportOnPaymentRequest) -> Result<Command, OutOfBounds> {
    match request.news() {
        v1::PaymentNews::DisputeLowered => lower_dispute(&request),
        v1::PaymentNews::Inquiry => dispute_stage(&request, DisputeStage::Inquiry),
        v1::PaymentNews::Chargeback => dispute_stage(&request, DisputeStage::Chargeback),
        _ => Ok(Command::ReportOnPayment(Box::new(request.try_into()?))),
    }
}

fn dispute_stage(
    request: &v1::ReportOnPaymentRequest,
    stage: DisputeStage,
) -> Result<Command, OutOfBounds> {
    Ok(Command::ReportDisputeStage(Box::new(ReportDisputeStage {
        invoice: InvoiceId::new(&request.invoice_id)?,
        payment: Reference::new(&request.payment_id).map_err(in_field("payment_id"))?,
        dispute: entry_id(&request.entry_id)?,
        stage,
        amount: amount_from_wire(request.amount_minor)?,
        at: time_or_none(request.at, "at")?,
    })))
}

fn lower_dispute(request: &v1::ReportOnPaymentRequest) -> Result<Command, OutOfBounds> {
    Ok(Command::LowerDispute(Box::new(LowerDispute {
        invoice: InvoiceId::new(&request.invoice_id)?,
        payment: Reference::new(&request.payment_id).map_err(in_field("payment_id"))?,
        dispute: entry_id(&request.entry_id)?,
        amount: amount_from_wire(request.amount_minor)?,
    })))
}

impl TryFrom<v1::ReportOnPaymentRequest> for ReportOnPayment {
    type Error = OutOfBounds;
    fn try_from(request: v1::ReportOnPaymentRequest) -> Result<ReportOnPayment, OutOfBounds> {
        let id = entry_id(&request.entry_id);
        let news = match request.news() {
            v1::PaymentNews::Unspecified
            | v1::PaymentNews::DisputeLowered
            | v1::PaymentNews::Inquiry
            | v1::PaymentNews::Chargeback => {
                return Err(OutOfBounds::new("news", "one of PaymentNews"));
            }
            v1::PaymentNews::IsDebit => PaymentNews::IsDebit,
            v1::PaymentNews::DisputeOpened => PaymentNews::DisputeOpened {
                id: id?,
                amount: amount_from_wire(request.amount_minor)?,
            },
            v1::PaymentNews::DisputeWon => PaymentNews::DisputeWon { id: id? },
            v1::PaymentNews::RefundFailed => PaymentNews::RefundFailed { id: id? },
            v1::PaymentNews::Failed => PaymentNews::Failed,
        };
        Ok(ReportOnPayment {
            invoice: InvoiceId::new(&request.invoice_id)?,
            payment: Reference::new(&request.payment_id).map_err(in_field("payment_id"))?,
            news,
            at: time_or_none(request.at, "at")?,
        })
    }
}

impl TryFrom<v1::ReportLostChangeRequest> for ReportLostChange {
    type Error = OutOfBounds;
    fn try_from(request: v1::ReportLostChangeRequest) -> Result<Self, OutOfBounds> {
        let change = request.change.ok_or(OutOfBounds::new("change", "set"))?;
        Ok(Self {
            invoice: InvoiceId::new(&request.invoice_id)?,
            change: LostChange::try_from(&change)?,
        })
    }
}

impl TryFrom<&v1::LostChange> for LostChange {
    type Error = OutOfBounds;
    fn try_from(change: &v1::LostChange) -> Result<Self, OutOfBounds> {
        let kind = match change.kind() {
            v1::LostChangeKind::Unspecified => {
                return Err(OutOfBounds::new("kind", "one of LostChangeKind"));
            }
            v1::LostChangeKind::Cancelled => LostChangeKind::Cancelled,
            v1::LostChangeKind::Unpaid => LostChangeKind::Unpaid {
                customer: CustomerId::new(&change.customer_id)?,
                amount: amount_from_wire(change.amount_minor)?,
                currency: Currency::new(&change.currency)?,
            },
            v1::LostChangeKind::DebitRefused => LostChangeKind::DebitRefused,
            v1::LostChangeKind::Unsettled => LostChangeKind::Unsettled,
        };
        let reference = Reference::new(&change.reference)?;
        Ok(Self { reference, kind })
    }
}

impl From<&LostChange> for v1::LostChange {
    fn from(change: &LostChange) -> Self {
        let of_kind = |kind: v1::LostChangeKind| Self {
            kind: kind.into(),
            reference: change.reference.to_string(),
            ..Self::default()
        };
        match &change.kind {
            LostChangeKind::Cancelled => of_kind(v1::LostChangeKind::Cancelled),
            LostChangeKind::Unpaid {
                customer,
                amount,
                currency,
            } => Self {
                customer_id: customer.to_string(),
                amount_minor: amount.get().cast_signed(),
                currency: currency.to_string(),
                ..of_kind(v1::LostChangeKind::Unpaid)
            },
            LostChangeKind::DebitRefused => of_kind(v1::LostChangeKind::DebitRefused),
            LostChangeKind::Unsettled => of_kind(v1::LostChangeKind::Unsettled),
        }
    }
}

fn void_row_answer(decision: &v1::DecideVoidRowAction) -> Result<VoidRowAnswer, OutOfBounds> {
    let to = &decision.to_invoice_id;
    match decision.answer() {
        v1::VoidRowAnswer::Unspecified => Err(OutOfBounds::new("answer", "one of VoidRowAnswer")),
        v1::VoidRowAnswer::Move => Ok(VoidRowAnswer::Move {
            to: InvoiceId::new(to).map_err(in_field("to_invoice_id"))?,
        }),
        _ if !to.is_empty() => Err(OutOfBounds::new("to_invoice_id", "set only for MOVE")),
        v1::VoidRowAnswer::Refund => Ok(VoidRowAnswer::Refund),
        v1::VoidRowAnswer::Archived => Ok(VoidRowAnswer::Archived),
    }
}

fn entry_id(text: &str) -> Result<Reference, OutOfBounds> {
    Reference::new(text).map_err(in_field("entry_id"))
}

fn reason(text: &str) -> Result<Option<Evidence>, OutOfBounds> {
    value_or_none(text, Evidence::new).map_err(in_field("reason"))
}

fn time_or_none(
    at: Option<Timestamp>,
    field: &'static str,
) -> Result<Option<WallTime>, OutOfBounds> {
    at.map(|at| wall_time(&at, field)).transpose()
}

/// Refuses a day without its time.
fn entry_date(at: Option<Timestamp>, day: &str) -> Result<Option<EntryDate>, OutOfBounds> {
    let day = value_or_none(day, Day::new)?;
    match time_or_none(at, "at")? {
        None if day.is_some() => Err(OutOfBounds::new("at", "set together with day")),
        at => Ok(at.map(|at| EntryDate { at, day })),
    }
}

impl TryFrom<&v1::ListMovementsRequest> for MovementFilter {
    type Error = OutOfBounds;

    fn try_from(request: &v1::ListMovementsRequest) -> Result<Self, OutOfBounds> {
        let period = request.period.as_ref().map(Period::try_from).transpose()?;
        Ok(Self { period })
    }
}

impl TryFrom<&v1::Period> for Period {
    type Error = OutOfBounds;

    fn try_from(period: &v1::Period) -> Result<Self, OutOfBounds> {
        let first = period_bound(&period.first_day, "first_day", period.since, "since")?;
        let last = period_bound(&period.last_day, "last_day", period.until, "until")?;
        let (first_day, since) = first.unwrap_or((Day::MIN, WallTime(0)));
        let (last_day, until) = last.unwrap_or((Day::MAX, WallTime(u64::MAX)));
        if last_day < first_day || until <= since {
            return Err(OutOfBounds::new("period", "at least one day long"));
        }
        Ok(Self {
            days: first_day..=last_day,
            times: since..until,
        })
    }
}

/// Reads one end of a period. Refuses a day without its time, and a time without its day.
fn period_bound(
    day: &str,
    day_field: &'static str,
    at: Option<Timestamp>,
    at_field: &'static str,
) -> Result<Option<(Day, WallTime)>, OutOfBounds> {
    let day = value_or_none(day, Day::new).map_err(in_field(day_field))?;
    let at = time_or_none(at, at_field)?;
    if day.is_some() != at.is_some() {
        return Err(OutOfBounds::new(at_field, "set together with its day"));
    }
    Ok(day.zip(at))
}

/// Converts the movements of one invoice to the rows of `ListMovements`.
pub fn movements_to_wire(found: &InvoiceMovements) -> impl Iterator<Item = v1::Movement> {
    found.movements.iter().map(|movement| v1::Movement {
        invoice_id: found.invoice.to_string(),
        customer_id: text_or_empty(found.customer.as_ref()),
        entry_id: movement.entry.to_string(),
        kind: v1::EntryKind::from(&movement.kind).into(),
        is_reversal: movement.is_reversal,
        amount_minor: movement.amount,
        currency: movement.currency.to_string(),
        at: movement.date.map(|date| timestamp(date.at)),
        day: text_or_empty(movement.date.and_then(|date| date.day).as_ref()),
        payment_id: text_or_empty(movement.kind.payment()),
        test: movement.test,
        by_transfer: movement.by_transfer,
        recorded_at: movement.recorded_at.map(timestamp),
    })
}

fn open_dispute(dispute: &OpenDispute, stage: Option<DisputeStage>) -> v1::OpenDispute {
    let mut open = v1::OpenDispute::from(dispute);
    open.set_stage(match stage {
        Some(DisputeStage::Inquiry) => v1::DisputeStage::Inquiry,
        Some(DisputeStage::Chargeback) => v1::DisputeStage::Chargeback,
        _ => v1::DisputeStage::Unspecified,
    });
    open
}

impl From<&JournalView> for v1::Journal {
    fn from(journal: &JournalView) -> Self {
        Self {
            version: journal.version,
            undoable: journal.undoable.iter().map(Into::into).collect(),
            open_disputes: journal
                .open_disputes
                .iter()
                .zip(&journal.dispute_stages)
                .map(|(dispute, stage)| open_dispute(dispute, *stage))
                .collect(),
            grace_ms: journal.grace_ms,
            rule_change: journal.rule_change.map(Into::into),
            rise: journal.rise.as_ref().map(Into::into),
            void_row_decided: journal.is_void_row_decided,
            lost_change: journal.lost_change.as_ref().map(Into::into),
            books: journal.books.as_ref().map(Into::into),
            highest_accepted: journal.highest_accepted.as_ref().map(Into::into),
        }
    }
}

impl From<&AcceptedAmount> for v1::AcceptedAmount {
    fn from(accepted: &AcceptedAmount) -> Self {
        let earlier = accepted.earlier_entries.iter();
        Self {
            amount_minor: accepted.amount.get().cast_signed(),
            earlier_entry_ids: earlier.map(ToString::to_string).collect(),
        }
    }
}

impl From<&Rise> for v1::Rise {
    fn from(rise: &Rise) -> Self {
        Self {
            amount_minor: rise.open.get().cast_signed(),
            accepted_rise_minor: rise.accepted_max.cast_signed(),
        }
    }
}

impl From<&UndoableAction> for v1::UndoableAction {
    fn from(action: &UndoableAction) -> Self {
        Self {
            number: action.number,
            recorded_at: action.recorded_at.map(timestamp),
            kind: action.kind.number(),
            entry_id: text_or_empty(action.entry.as_ref()),
            amount_minor: action.amount.cast_signed(),
            other_invoice_id: text_or_empty(action.other_invoice.as_ref()),
            warning: action.warning.map_or(0, WireEnum::number),
        }
    }
}

impl From<&OpenDispute> for v1::OpenDispute {
    fn from(dispute: &OpenDispute) -> Self {
        Self {
            entry_id: dispute.id.to_string(),
            payment_id: dispute.payment.to_string(),
            amount_minor: dispute.amount.get().cast_signed(),
            opened_at: Some(timestamp(dispute.opened_at)),
            stage: v1::DisputeStage::Unspecified.into(),
        }
    }
}

impl From<RuleChange> for v1::RuleChange {
    fn from(change: RuleChange) -> Self {
        Self {
            old_due_minor: change.old_due.cast_signed(),
            old_to_refund_minor: change.old_to_refund.cast_signed(),
            new_due_minor: change.new_due.cast_signed(),
            new_to_refund_minor: change.new_to_refund.cast_signed(),
        }
    }
}
