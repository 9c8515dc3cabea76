//! A table of invoices with their choices, and what the words of each choice must show.

use billing_proto::v1::{self, EntryKind, NextStepKind};

use super::{Action, Amount, Choice, Condition, choices};
use crate::advice::Advice;
use crate::audience::Audience;
use crate::facts::InvoiceFacts;
use crate::prose::is_technical;

/// The step with its entry and amount, the facts as [`given`] reads them, and the choices.
#[rustfmt::skip]
const TABLE: &[(NextStepKind, &str, &str, &[&str])] = {
    use NextStepKind::*;
    &[
        (ResolveAttempt, "", "attempt", &[
            "AttemptCharged: ResolveCharged",
            "AttemptMaySucceed: Wait",
            "Always: ResolveNotCharged",
        ]),
        (ResolveAttempt, "", "attempt, debit running", &[
            "AttemptCharged: ResolveCharged, DebitCanFail",
            "AttemptMaySucceed: Wait",
            "Always: ResolveNotCharged",
        ]),
        (ResolveAttempt, "", "attempt, own charges", &[
            "PaymentUnrecorded: ResolveCharged, PaymentsMayDiffer",
            "PaymentRunning: ResolvePending",
            "HolderMaySend: Wait",
            "Always: ResolveNotCharged, ExportResolvesMany",
        ]),
        (ResolveAttempt, "", "attempt, own charges, holders ended", &[
            "PaymentUnrecorded: ResolveCharged, PaymentsMayDiffer",
            "PaymentRunning: ResolvePending",
            "Always: ResolveNotCharged, ExportResolvesMany",
        ]),
        (ResolveAttempt, "", "attempt, own charges, holders ended, in flight", &[
            "PaymentUnrecorded: ResolveCharged, PaymentsMayDiffer",
            "PaymentRunning: ResolvePending",
            "AttemptMaySucceed: Wait",
            "Always: ResolveNotCharged, ExportResolvesMany",
        ]),
        (ResolveAttempt, "", "attempt, own charges, pending p1", &[
            "PaymentRunning: ResolvePending",
            "PendingSucceeded: ResolveSucceeded, PaymentsMayDiffer, ReturnMayFollow",
            "PendingEnded: ResolveFailed",
            "PaymentUnrecorded: ResolveCharged, PaymentsMayDiffer",
            "Always: Wait",
        ]),
        (ResolveAttempt, "", "own charges, unclear p1", &[
            "PendingSucceeded: ResolveSucceeded, ReturnMayFollow",
            "PendingEnded: ResolveFailed",
            "PendingRuns: ResolvePending",
            "Always: Wait",
        ]),
        (ResolveAttempt, "", "", &[
            "EntriesMissing: RecordEntries",
            "StillOwed: Requeue",
            "AnythingOwed: StateDebt Submit",
            "Always: Cancel",
        ]),
        (Refund, "pi_1 20", "ours pi_1 100", &[
            "PaidTooMuch: Refund 20 of pi_1 AtStripe",
            "Always: Confirm KeepsOverpayment",
        ]),
        (Refund, "t1 80", "transfer t0 80, transfer t1 80", &["Always: Refund 80 of t1 ByHand"]),
        (Refund, "t1 80", "ours pi_1 80, transfer t1 80", &[
            "DisputeOpen: Wait",
            "Always: Refund 80 of t1 ByHand",
        ]),
        (Refund, "pi_2 50", "transfer t1 100, ours pi_2 30, debit", &[
            "Always: Refund 30 of pi_2 AtStripe, DebitCanReturn",
        ]),
        (Refund, "pi_1 10", "ours pi_1 100, lost 10", &[
            "DisputeOpen: Wait",
            "PaidTooMuch: Refund 10 of pi_1 OutsideStripe",
            "Always: Confirm KeepsOverpayment",
        ]),
        (Refund, "pi_2 50", "application, outside pi_1 50, ours pi_2 80", &[
            "DebtDiffers: StateDebt Put",
            "Always: Refund 50 of pi_2 AtStripe",
        ]),
        (Refund, "pi_1 5", "closed row, outside pi_1 85, counted", &[
            "PaidTooMuch: Refund up to 5 of pi_1 AtStripe",
            "Always: Confirm KeepsOverpayment",
        ]),
        (Refund, "pi_2 80", "own charges, ours pi_1 80, ours pi_2 80", &[
            "SamePayment: JoinPayments",
            "NoSeparateMoney: Strike pi_1",
            "NoSeparateMoney: Strike pi_2",
            "PaidTooMuch: Refund 80 of pi_2 ByHand",
            "Always: StateDebt Submit",
        ]),
        (AwaitDispute, "du_1 80", "ours pi_1 80, transfer t1 80, open dispute", &["Always: Wait"]),
        (ConfirmOrStrike, "pi_1 90", "ours pi_1 90", &[
            "EntryNotForInvoice: Strike pi_1 without a command, RecordElsewhere",
            "PaidTooMuch: Refund up to 10 of pi_1 AtStripe",
            "Always: Confirm Belongs",
        ]),
        (ConfirmOrStrike, "pi_1 90", "ours pi_1 90, open dispute", &[
            "EntryNotForInvoice: Strike pi_1 without a command, RecordElsewhere",
            "PaidTooMuch: Wait",
            "Always: Confirm Belongs",
        ]),
        (ConfirmOrStrike, "pi_1 70", "ours pi_1 70", &[
            "EntryNotForInvoice: Strike pi_1 without a command, RecordElsewhere",
            "EntriesMissing: RecordEntries",
            "PaidTooMuch: Refund up to 70 of pi_1 AtStripe",
            "Always: Confirm Belongs, GivesUpRest",
        ]),
        (ConfirmOrStrike, "t1 30", "transfer t1 30", &[
            "EntryNotForInvoice: Strike t1, RecordElsewhere",
            "EntryAmountDiffers: CorrectEntry",
            "EntriesMissing: RecordEntries",
            "PaidTooMuch: Refund up to 30 of t1 ByHand",
            "Always: Confirm Belongs, MayGiveUpRest",
        ]),
        (ConfirmOrStrike, "t1 80", "outside pi_1 80, transfer t1 80, no amount", &[
            "EntryNotForInvoice: Strike t1, RecordElsewhere",
            "Always: CorrectEntry",
        ]),
        (ConfirmOrStrike, "pi_1 30", "ours pi_1 30, before debt", &[
            "EntryNotForInvoice: Strike pi_1 without a command, RecordElsewhere",
            "EntriesMissing: RecordEntries",
            "PaidTooMuch: Refund up to 30 of pi_1 AtStripe",
            "Always: Confirm Belongs, MayGiveUpRest",
        ]),
        (ConfirmOrStrike, "pi_1 80", "ours pi_1 80, dollars", &[
            "EntryNotForInvoice: Strike pi_1 without a command, RecordElsewhere",
            "PaidTooMuch: Refund an unknown part of pi_1 AtStripe",
            "Always: Confirm Belongs, GivesUpRest",
        ]),
        (ConfirmOrStrike, "pi_1 80", "outside pi_1 80, other payer", &[
            "PaidForCustomer: Confirm Belongs",
            "Always: Strike pi_1, DebtStaysOwed",
        ]),
        (ConfirmOrStrike, "p1 70", "own charges, ours p1 70", &[
            "NoSeparateMoney: Strike p1, AdviceBeforeRetry",
            "PaymentUnrecorded: RecordTransfers",
            "EntryAmountDiffers: CorrectEntry",
            "StillOwed: ReplaceEntry",
            "Always: Confirm Belongs, GivesUpRest",
        ]),
        (ConfirmOrStrike, "p1#2 80", "own charges, ours p2 80, outside p1#2 80, repeats p1", &[
            "NotCollectedAgain: Strike p1#2, AdviceBeforeRetry",
            "EntryNotForInvoice: Strike p1#2 without a command, RecordElsewhere",
            "PaidTooMuch: Refund up to 80 of p1#2 ByHand",
            "Always: Confirm Belongs",
        ]),
        (ConfirmOrStrike, "p1 80", "own charges, outside p1 80", &[
            "NoSeparateMoney: Strike p1, AdviceBeforeRetry",
            "EntryNotForInvoice: Strike p1 without a command, RecordElsewhere",
            "EntryAmountDiffers: CorrectEntry",
            "PaidTooMuch: Refund up to 80 of p1 ByHand",
            "Always: Confirm Belongs",
        ]),
        (ConfirmOrStrike, "p1 80", "own charges, ours p1 80, shared", &[
            "PaysOnlyOther: Strike p1, AdviceBeforeRetry",
            "OtherCountsWrongly: StrikeOnOther",
            "NoSeparateMoney: Strike p1, AdviceBeforeRetry",
            "PaymentUnrecorded: RecordTransfers",
            "EntryAmountDiffers: CorrectEntry",
            "Always: Confirm Belongs",
        ]),
        (ConfirmOrStrike, "p2 30", "own charges, ours p1 80, ours p2 30", &[
            "SamePayment: JoinPayments",
            "NoSeparateMoney: Strike p1",
            "NoSeparateMoney: Strike p2",
            "PaidTooMuch: Refund 30 of p2 ByHand",
            "Always: StateDebt Submit",
        ]),
        (ConfirmOrStrike, "c1 80", "own charges, ours p1 80, ours c1 80, doubt SECOND_ID", &[
            "SamePayment: JoinPayments",
            "NoSeparateMoney: Strike c1",
            "Always: LetStand",
        ]),
        (ConfirmOrStrike, "du_1 80", "own charges, ours p1 80, lost 80, doubt UNCLEAR_REVERSAL", &[
            "Reversed: Reverse",
            "Always: LetStand",
        ]),
        (Refund, "p1#2 80", "own charges, ours p1 80, outside p1#2 80, repeats p1", &[
            "NotCollectedAgain: Strike p1#2, AdviceBeforeRetry",
            "NoSeparateMoney: Strike p1",
            "NoSeparateMoney: Strike p1#2",
            "PaidTooMuch: Refund 80 of p1#2 ByHand",
            "Always: StateDebt Submit",
        ]),
        (Refund, "p1 20", "own charges, ours p1 100, unrecorded return", &[
            "MoreWentBack: RecordMoneyBack",
            "Always: CheckNews",
        ]),
        (ConfirmOrStrike, "p1 70", "one sum, ours p1 70", &[
            "NoSeparateMoney: Strike p1, AdviceBeforeRetry",
            "PaymentUnrecorded: RecordTransfers",
            "EntryAmountDiffers: CorrectEntry",
            "Always: Confirm Belongs",
        ]),
        (ConfirmOrStrike, "p1 90", "one sum, outside p1 90", &[
            "NoSeparateMoney: Strike p1, AdviceBeforeRetry",
            "EntryNotForInvoice: Strike p1 without a command, RecordElsewhere",
            "EntryAmountDiffers: CorrectEntry",
            "Always: Confirm Belongs",
        ]),
        (ConfirmOrStrike, "p2 30", "one sum, ours p1 80, ours p2 30", &[
            "SamePayment: JoinPayments",
            "NoSeparateMoney: Strike p2, AdviceBeforeRetry",
            "PaymentUnrecorded: RecordTransfers",
            "EntryAmountDiffers: CorrectEntry",
            "Always: Confirm Belongs",
        ]),
        (ConfirmOrStrike, "p1 80", "one sum, ours p1 80, dollars", &[
            "NoSeparateMoney: Strike p1, AdviceBeforeRetry",
            "PaymentUnrecorded: RecordTransfers",
            "EntryAmountDiffers: ReplaceEntry",
            "RefundUnrecorded: RecordRefunds",
            "PaidTooMuch: Refund an unknown part of p1 ByHand, PaymentCanReturn",
            "Always: Confirm Belongs",
        ]),
        (Refund, "p1 20", "one sum, ours p1 100", &[
            "NoSeparateMoney: Strike p1",
            "RefundUnrecorded: RecordRefunds",
            "PaidTooMuch: Refund 20 of p1 ByHand, PaymentCanReturn",
            "Always: Confirm KeepsOverpayment",
        ]),
        (KeepOrRefund, "p1 30", "one sum, transfer t1 30, ours p1 80", &[
            "OwedAlthoughGivenUp: Confirm KeepsPayment",
            "SamePayment: JoinPayments",
            "NoSeparateMoney: Strike t1",
            "NoSeparateMoney: Strike p1",
            "RefundUnrecorded: RecordRefunds",
            "Always: Refund 30 of t1 ByHand",
        ]),
        (Unspecified, "", "one sum, ours p1 75, listed PAID", &[
            "EntriesMissing: RecordEntries",
            "OwedHere: Reopen 5",
            "PartOwedHere: ReopenPart",
            "Always: GiveUp 5",
        ]),
        (Unspecified, "", "one sum, ours p1 80, lost 30, listed CANCELLED", &[
            "Reversed: Reverse",
            "CollectedAgain: ResolvePending",
            "EntriesMissing: RecordEntries",
            "OwedHere: Reopen 30, NeedsConsent",
            "PartOwedHere: ReopenPart, NeedsConsent",
            "Always: GiveUp 30",
        ]),
        (Unspecified, "", "one sum, ours p1 75, other customer, listed PAID", &[
            "RecordedPayerIsRight: RestateVersion",
            "RefundUnrecorded: RecordRefunds",
            "PaidTooMuch: Refund up to 75 of p1 ByHand, PaymentCanReturn",
            "Always: Confirm KeepsPayer, VersionDoesNotCount",
        ]),
        (Refund, "p1 20", "one sum, ours p1 100, other customer, listed REVIEW", &[
            "RecordedPayerIsRight: RestateVersion",
            "Always: Confirm KeepsPayer, VersionDoesNotCount",
        ]),
        (Unspecified, "", "one sum, transfer t1 30, other customer, listed PENDING", &[
            "RecordedPayerIsRight: RestateVersion",
            "Always: Cancel, VersionDoesNotCount",
        ]),
        (Unspecified, "", "one sum, pending p1, other customer, listed WAITING", &[
            "PendingSucceeded: ResolveSucceeded, ReturnMayFollow",
            "PendingEnded: ResolveFailed",
            "RecordedPayerIsRight: RestateVersion",
            "Always: Wait",
        ]),
        (ListPayment, "t1 30", "open row, transfer t1 30", &[
            "EntryNotForInvoice: Strike t1, RecordElsewhere",
            "RowLacks: BookInTable",
            "RowCounts: CountPayment",
            "Always: ListInTable",
        ]),
        (ListPayment, "pi_1 30", "open row, ours pi_1 30", &[
            "EntryNotForInvoice: Strike pi_1 without a command, RecordElsewhere",
            "RowLacks: BookInTable",
            "Always: ListInTable",
        ]),
        (ListPayment, "t1 30", "closed row, transfer t1 30", &[
            "EntryNotForInvoice: Strike t1, RecordElsewhere",
            "PaidTooMuch: Refund up to 30 of t1 ByHand",
            "Always: Confirm Belongs",
        ]),
        (ListPayment, "p1 80", "closed row, outside p1 80, lost 30", &[
            "EntryNotForInvoice: Strike p1 without a command, RecordElsewhere",
            "AnythingOwed: ReopenRow",
            "PaidTooMuch: Refund up to 50 of p1 ByHand",
            "Always: Confirm Belongs",
        ]),
        (CheckDispute, "du_1 30", "open row, outside pi_1 80, lost 30", &[
            "RowLacks: BookInTable",
            "RowShows: Requeue",
            "Always: Wait",
        ]),
        (CheckDispute, "du_1 30", "closed row, outside pi_1 80, lost 30", &[
            "RowLacks: BookInTable",
            "RowShows: Requeue, ChargesNothing",
            "Always: Wait",
        ]),
        (RecordLostEntries, "pi_1 20", "ours pi_1 60", &[
            "EntriesMissing: RecordEntries",
            "DebtDiffers: StateDebt Submit",
            "StillOwed: ConfirmDue 20",
            "Always: Reconcile",
        ]),
        (RecordLostEntries, "pi_1 20", "open row, ours pi_1 60", &[
            "EntriesMissing: RecordTransfers",
            "StillOwed: ConfirmDue 20",
            "DebtDiffers: StateDebt Row",
            "Always: Reconcile",
        ]),
        (RecordLostEntries, "p1 20", "own charges, ours p1 60", &[
            "EntriesMissing: RecordEntries",
            "DebtDiffers: StateDebt Submit",
            "StillOwed: ConfirmDue 20",
            "Always: RecordTransfers",
        ]),
        (CheckLostChange, "pi_1 80", "open row, debit refused", &[
            "EntriesMissing: RecordTransfers",
            "DebtCancelled: Cancel",
            "StillOwed: ConfirmDue 80, DebitRefused",
            "DebtDiffers: StateDebt Row",
            "Always: Reconcile",
        ]),
        (CheckLostChange, "pi_1 80", "application, unsettled", &[
            "PaymentMayPay: Reconcile, CustomerMayDiffer",
            "EntriesMissing: RecordEntries",
            "DebtDiffers: StateDebt Put",
            "DebtCancelled: Cancel",
            "StillOwed: ConfirmDue 80 and a call",
            "Always: Reconcile",
        ]),
        (StateDebt, "", "transfer t1 30", &[
            "EntryNotForInvoice: Strike t1, RecordElsewhere",
            "EntriesMissing: RecordEntries",
            "DebtHasOwner: LetOwnerState",
            "DebtCancelled: SubmitCancelled",
            "Always: Submit",
        ]),
        (StateDebt, "", "unsettled", &[
            "EntriesMissing: RecordEntries",
            "DebtHasOwner: LetOwnerState",
            "DebtCancelled: Cancel",
            "Always: Submit",
        ]),
        (StateDebt, "t1 30", "application, transfer t1 30", &[
            "DebtDiffers: StateDebt Put",
            "Always: Confirm Belongs",
        ]),
        (StateDebt, "pi_1 30", "outside pi_1 30", &[
            "EntriesMissing: RecordEntries",
            "Always: StateDebt Submit",
        ]),
        (StateDebt, "pi_1 85", "ours pi_1 85", &["Always: StateDebt Submit"]),
        (StateDebt, "pi_1 85", "application, ours pi_1 85", &[
            "DebtDiffers: StateDebt Put",
            "PaidTooMuch: Refund up to 5 of pi_1 AtStripe",
            "Always: Confirm Belongs",
        ]),
        (SplitPayment, "t1 50", "transfer t1 130", &["Always: Split up to 50 from inv-1 to inv-2"]),
        (SplitPayment, "t1 50", "own charges, transfer t1 130", &[
            "NoSeparateMoney: Strike t1",
            "Always: Split up to 50 from inv-1 to inv-2",
        ]),
        (TakeShare, "t1 80", "application", &[
            "Always: Split up to 80 from inv-2 to inv-1 and a call",
        ]),
        (TakeShare, "t1 80", "own charges", &["Always: AnswerOther"]),
        (KeepOrRefund, "t1 30", "transfer t1 30", &[
            "CancelledOnlyRest: Confirm KeepsPayment",
            "Always: Refund 30 of t1 ByHand",
        ]),
        (KeepOrRefund, "t1", "transfer t1 30, open dispute", &[
            "CancelledOnlyRest: Confirm KeepsPayment",
            "Always: Wait",
        ]),
        (ExplainRefund, "re_1 30", "", &[
            "WasGift: ExplainRefund true",
            "Always: ExplainRefund false",
        ]),
        (AcceptNewRules, "", "", &["SumsDiffer: MendEntries", "Always: AcceptNewSums"]),
        (CheckRepeats, "pi_1", "ours pi_1 80", &[
            "CallWasForOtherDebt: ChargeUnderOwnId",
            "Always: AcceptRepeats",
        ]),
        (AcceptRise, " 85", "open row", &[
            "BooksAskFor: AcceptRise 85",
            "DebtCancelled: Cancel",
            "Always: CorrectRow",
        ]),
        (AcceptRise, " 85", "closed row, outside pi_1 85", &[
            "LossUnrecorded: RecordLoss",
            "BooksAskFor: AcceptRise 85",
            "PaidTooMuch: Refund up to 5 of pi_1 AtStripe",
            "Always: CorrectRow",
        ]),
        (DecideVoidRow, " 80", "", &[
            "CopyReplaces: MoveMoney from inv-1 to inv-2",
            "MoneyGoesBack: RefundVoidRow",
            "Always: ArchiveVoidRow",
        ]),
        (AwaitVoidRow, " 80", "", &[
            "CopyReplaces: MoveMoney from inv-2 to inv-1",
            "MoneyGoesBack: RefundVoidRow",
            "Always: ArchiveVoidRow",
        ]),
        (StateTotal, "", "closed row", &["Always: StateTotal"]),
        (StateTotal, "", "open row, ours pi_1 80, transfer t1 30", &[
            "LossUnrecorded: RecordLoss",
            "EntryNotForInvoice: Strike t1, RecordElsewhere",
            "Always: StateTotal",
        ]),
        (Unspecified, "", "", &["Always: UseNewerVersion"]),
    ]
};

fn minor(euros: &str) -> i64 {
    euros.parse::<i64>().unwrap() * 100
}

fn entry(kind: EntryKind, id: &str, euros: &str) -> v1::Entry {
    let mut entry = v1::Entry::default();
    entry.set_kind(kind);
    entry.entry_id = id.to_owned();
    entry.amount_minor = minor(euros);
    entry.currency = "EUR".to_owned();
    entry.is_typed = kind == EntryKind::Transfer;
    entry
}

fn own_charge(message: &mut v1::InvoiceBalance) -> &mut v1::OwnCharge {
    let collection = message.collection.get_or_insert_default();
    collection.own_charge.get_or_insert_default()
}

/// Builds the invoice `inv-1` of 80 euros in REVIEW. A fact about an entry refers to the last one.
/// `listed STATUS` gives it that status and the reason `invoice_changed`, and a step only in REVIEW.
fn given(kind: NextStepKind, step: &str, facts: &str) -> InvoiceFacts {
    let mut message = v1::InvoiceBalance::default();
    let mut invoice = v1::GetInvoiceResponse::default();
    let mut journal = v1::Journal::default();
    let mut entries: Vec<v1::Entry> = Vec::new();
    message.set_owner(v1::Owner::Operator);
    invoice.set_status(v1::InvoiceStatus::Review);
    for fact in facts.split_terminator(", ") {
        let last = entries.len().saturating_sub(1);
        match fact.split(' ').collect::<Vec<_>>()[..] {
            ["transfer", id, euros] => entries.push(entry(EntryKind::Transfer, id, euros)),
            [by @ ("ours" | "outside"), id, euros] => {
                let mut payment = entry(EntryKind::Payment, id, euros);
                payment.own = by == "ours";
                entries.push(payment);
            }
            ["lost", euros] => {
                let mut dispute = entry(EntryKind::Dispute, "du_1", euros);
                dispute.payment_id.clone_from(&entries[last].entry_id);
                entries.push(dispute);
            }
            ["no", "amount"] => {
                let mut action = v1::UndoableAction::default();
                action.set_kind(v1::ActionKind::MarkPaid);
                action.entry_id.clone_from(&entries[last].entry_id);
                journal.undoable.push(action);
            }
            ["debit"] => entries[last].is_debit = true,
            ["dollars"] => entries[last].currency = "USD".to_owned(),
            ["before", "debt"] => message.set_review_reason(v1::ReviewReason::NotSubmitted),
            ["debit", "refused"] => {
                let change = journal.lost_change.get_or_insert_default();
                change.set_kind(v1::LostChangeKind::DebitRefused);
                change.reference = "pi_1".to_owned();
            }
            ["counted"] => entries[last].counted_by_source = true,
            ["other", "payer"] => {
                entries[last].struck = true;
                entries[last].provider_customer_id = "cus_ben".to_owned();
                entries[last].set_void_reason(v1::VoidReason::OtherCustomer);
            }
            ["open", "dispute"] => journal.open_disputes.push(v1::OpenDispute::default()),
            [row @ ("open" | "closed"), "row"] => {
                message.set_owner(v1::Owner::Source);
                message.source = "shop".to_owned();
                message.row_open_minor = minor("80");
                message.row_closed = row == "closed";
            }
            ["application"] => message.set_owner(v1::Owner::Api),
            ["own", "charges"] => own_charge(&mut message).holder = "app/1".to_owned(),
            ["one", "sum"] => own_charge(&mut message).sum = Some(v1::OwnSum::default()),
            ["other", "customer"] => {
                let version = own_charge(&mut message).next_debt.get_or_insert_default();
                version.customer_id = "ben".to_owned();
            }
            ["listed", name] => {
                let status = v1::InvoiceStatus::from_str_name(&format!("INVOICE_STATUS_{name}"));
                invoice.set_status(status.unwrap());
                let collection = message.collection.get_or_insert_default();
                collection.set_case(v1::CollectionCase::NeedsPerson);
                collection.set_reason(v1::PersonReason::InvoiceChanged);
            }
            ["holders", "ended"] => own_charge(&mut message).holders_ended = true,
            ["in", "flight"] => invoice.open_attempt.get_or_insert_default().look_up_in_ms = 1_000,
            [status @ ("pending" | "unclear"), id] => {
                let pending = v1::PendingPayment {
                    payment_id: id.to_owned(),
                    unclear: status == "unclear",
                    ..Default::default()
                };
                own_charge(&mut message).pending.push(pending);
            }
            ["repeats", id] => {
                let mut doubted = v1::DoubtedPayment::default();
                doubted.entry_id.clone_from(&entries[last].entry_id);
                doubted.payment_id = id.to_owned();
                own_charge(&mut message).doubted.push(doubted);
            }
            ["shared"] => {
                let mut doubted = v1::DoubtedPayment::default();
                doubted.entry_id.clone_from(&entries[last].entry_id);
                doubted.payment_id.clone_from(&entries[last].entry_id);
                doubted.other_invoice_id = "inv-2".to_owned();
                own_charge(&mut message).doubted.push(doubted);
            }
            ["doubt", name] => {
                let doubt = v1::EntryDoubt::from_str_name(&format!("ENTRY_DOUBT_{name}"));
                let mut question = v1::EntryQuestion::default();
                question.entry_id.clone_from(&entries[last].entry_id);
                question.set_doubt(doubt.unwrap());
                own_charge(&mut message).questions.push(question);
            }
            ["unrecorded", "return"] => {
                let mut news = v1::UnrecordedNews::default();
                news.payment_id.clone_from(&entries[last].entry_id);
                news.id.clone_from(&entries[last].entry_id);
                news.set_kind(EntryKind::Dispute);
                own_charge(&mut message).unrecorded.push(news);
            }
            ["attempt"] => invoice.open_attempt = Some(v1::ChargeAttempt::default()),
            ["debit", "running"] => message.attempt_was_pending = true,
            ["unsettled"] => {
                let change = journal.lost_change.get_or_insert_default();
                change.set_kind(v1::LostChangeKind::Unsettled);
                change.reference = "pi_1".to_owned();
            }
            _ => panic!("{fact} is no fact"),
        }
    }
    let (asked, euros) = step.split_once(' ').unwrap_or((step, "0"));
    let mut next_step = v1::NextStep::new(kind, asked, minor(euros));
    next_step.other_invoice_id = "inv-2".to_owned();
    let balance = message.balance.get_or_insert_default();
    for entry in &mut entries {
        entry.doubtful = entry.entry_id == asked;
        if entry.kind() == EntryKind::Dispute {
            balance.disputed_minor += entry.amount_minor;
            balance.paid_minor -= entry.amount_minor;
        } else if !entry.struck {
            if entry.currency == "EUR" {
                balance.paid_minor += entry.amount_minor;
            }
            invoice.charge_references.push(entry.entry_id.clone());
        }
    }
    balance.owed_minor = minor("80");
    balance.due_minor = (balance.owed_minor - balance.paid_minor).max(0);
    balance.to_refund_minor = (balance.paid_minor - balance.owed_minor).max(0);
    balance.entries = entries;
    let open_minor = balance.owed_minor - balance.paid_minor;
    let status = invoice.status();
    let own = message
        .collection
        .as_mut()
        .and_then(|collection| collection.own_charge.as_mut());
    if let Some(sum) = own.and_then(|own| own.sum.as_mut()) {
        sum.open_minor = open_minor;
        if matches!(
            status,
            v1::InvoiceStatus::Paid | v1::InvoiceStatus::Cancelled
        ) {
            sum.uncollected_minor = std::mem::take(&mut balance.due_minor);
        }
    }
    invoice.invoice = Some(v1::Invoice {
        invoice_id: "inv-1".to_owned(),
        customer_id: "ana".to_owned(),
        amount_minor: minor("80"),
        currency: "EUR".to_owned(),
        ..v1::Invoice::default()
    });
    message.revision = 1;
    // Only beside this field does a node send `review_reason`.
    message.decline_code = Some(String::new());
    message.invoice = Some(invoice);
    message.journal = Some(journal);
    message.next_step = (status == v1::InvoiceStatus::Review).then_some(next_step);
    message.into()
}

/// Returns the name of an enum's variant.
fn name(value: &impl std::fmt::Debug) -> String {
    let debug = format!("{value:?}");
    debug
        .chars()
        .take_while(char::is_ascii_alphabetic)
        .collect()
}

fn summary(choice: &Choice) -> String {
    let euros = |amount: &Amount| match amount {
        Amount::Exact(minor) => format!("{}", minor / 100),
        Amount::AtMost(minor) => format!("up to {}", minor / 100),
        Amount::FromBooks => "an unknown part".to_owned(),
    };
    let call = |is_needed: &bool| if *is_needed { " and a call" } else { "" };
    let details = match &choice.action {
        Action::Refund {
            payment,
            amount,
            route,
            ..
        } => format!(" {} of {payment} {route:?}", euros(amount)),
        Action::Split {
            invoice,
            to,
            amount,
            then_call,
            ..
        } => format!(
            " {} from {invoice} to {to}{}",
            euros(amount),
            call(then_call)
        ),
        Action::Strike {
            entry,
            is_harmless: true,
            ..
        } => format!(" {entry}"),
        Action::Strike { entry, .. } => format!(" {entry} without a command"),
        Action::Confirm { purpose, .. } => format!(" {purpose:?}"),
        Action::StateDebt { by, .. } => format!(" {}", name(by)),
        Action::ConfirmDue {
            amount, then_call, ..
        } => format!(" {}{}", amount / 100, call(then_call)),
        Action::AcceptRise { amount, .. }
        | Action::Reopen { amount, .. }
        | Action::GiveUp { amount, .. } => format!(" {}", amount / 100),
        Action::ExplainRefund { was_gift, .. } => format!(" {was_gift}"),
        Action::MoveMoney { void, copy } => format!(" from {void} to {copy}"),
        _ => String::new(),
    };
    let mut parts = vec![format!(
        "{}: {}{details}",
        name(&choice.when),
        name(&choice.action)
    )];
    parts.extend(choice.warnings.iter().map(name));
    parts.join(", ")
}

#[test]
fn each_question_has_its_choices_in_a_safe_order() {
    for (kind, step, facts, wanted) in TABLE {
        let choices = choices(&given(*kind, step, facts));
        let found: Vec<_> = choices.iter().map(summary).collect();
        assert_eq!(found, *wanted, "{kind:?} {step}: {facts}");
        let always = choices
            .iter()
            .position(|choice| choice.when == Condition::Always);
        assert_eq!(always, Some(choices.len() - 1), "{kind:?} {step}: {facts}");
    }
}

#[test]
fn the_table_has_every_kind_of_step() {
    for kind in (0..).map_while(|number| NextStepKind::try_from(number).ok()) {
        assert!(TABLE.iter().any(|row| row.0 == kind), "{kind:?}");
    }
}

#[test]
fn an_invoice_without_a_step_has_no_choices() {
    let mut message = given(NextStepKind::Refund, "", "").into_message();
    message.next_step = None;
    let invoice = message.invoice.get_or_insert_default();
    invoice.set_status(v1::InvoiceStatus::Pending);
    assert_eq!(choices(&message.into()), []);
}

/// Returns the whole euros of each amount in the text, such as `80` of `80.00`.
fn amounts_in(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split([' ', '(', ')', ',', ';', ':']);
    words.filter_map(|word| word.strip_suffix(".00"))
}

#[test]
fn both_readers_get_each_choice_with_no_other_amount_than_it_has() {
    for (kind, step, facts, _) in TABLE {
        let state = given(*kind, step, facts);
        let choices = choices(&state);
        for audience in [Audience::Operator, Audience::Clerk] {
            let texts = Advice::new(audience, &state).choices;
            assert_eq!(texts.len(), choices.len());
            for (position, (choice, text)) in choices.iter().zip(&texts).enumerate() {
                let fields = format!("{choice:?}");
                let numbers: Vec<_> = fields.split(|c: char| !c.is_ascii_digit()).collect();
                for euros in amounts_in(text) {
                    let minor = minor(euros).to_string();
                    assert!(numbers.contains(&minor.as_str()), "{text}: {fields}");
                }
                let lead = if position > 0 && audience == Audience::Operator {
                    "otherwise, if "
                } else {
                    "if "
                };
                assert_eq!(
                    text.starts_with(lead),
                    choice.when != Condition::Always,
                    "{text}"
                );
                assert!(
                    audience == Audience::Operator || !is_technical(text),
                    "{text}"
                );
            }
        }
    }
}

#[test]
fn the_words_name_each_check_before_its_command() {
    use NextStepKind::{CheckLostChange, ConfirmOrStrike, RecordLostEntries, Refund, StateDebt};
    #[rustfmt::skip]
    let rows = [
        (Refund, "pi_1 20", "ours pi_1 100", "if your books do not show that the customer owed all"),
        (ConfirmOrStrike, "pi_1 90", "ours pi_1 90", "more than is owed, after all refunds"),
        (ConfirmOrStrike, "pi_1 90", "ours pi_1 90", "pays no debt and is not disputed"),
        (RecordLostEntries, "pi_1 20", "open row, ours pi_1 60", "if a transfer that billingd"),
        (RecordLostEntries, "p1 20", "own charges, ours p1 60", "provider or bank, then: billingctl"),
        (CheckLostChange, "pi_1 80", "debit refused", "no further debit, then: billingctl"),
        (CheckLostChange, "pi_1 80", "unsettled", "customer if there was one, then run"),
        (StateDebt, "", "transfer t1 30", "refused, run billingctl cluster pause-charges"),
    ];
    for (kind, step, facts, words) in rows {
        let advice = crate::advice_for(&given(kind, step, facts));
        assert!(advice.contains(words), "{advice}");
    }
}

#[test]
fn the_sum_has_a_result_only_if_no_answer_changes_it() {
    use NextStepKind::{ConfirmOrStrike, Refund, Unspecified};
    #[rustfmt::skip]
    let rows = [
        (Unspecified, "", "one sum, ours p1 75, listed PAID", "5.00 EUR"),
        (Refund, "p1 20", "one sum, ours p1 100", "-20.00 EUR"),
        (Refund, "p1 20", "one sum, ours p1 100, other customer, listed REVIEW", "in question"),
        (Refund, "p1 20", "one sum, ours p1 100, unrecorded return", "in question"),
        (ConfirmOrStrike, "p1 70", "one sum, ours p1 70", "in question"),
    ];
    for (kind, step, facts, wanted) in rows {
        let lines = crate::own_sum::sum_lines(&given(kind, step, facts));
        assert_eq!(lines.last().unwrap().1, wanted, "{facts}");
    }
}

#[test]
fn only_a_holder_that_may_still_send_must_be_stopped() {
    let question = |running: &str, have_ended| {
        let facts = "attempt, own charges";
        let mut message = given(NextStepKind::ResolveAttempt, "", facts).into_message();
        let own = own_charge(&mut message);
        own.holder = "app/1, app/2".to_owned();
        own.running_holders = running.to_owned();
        own.holders_ended = have_ended;
        let question = crate::own_charge::stop_question(&message.into())?;
        Some(question.split_once(" was ")?.0.to_owned())
    };
    assert_eq!(question("", true), None);
    assert_eq!(question("app/2", false).unwrap(), r#""app/2""#);
}

#[test]
fn an_overdue_payment_is_awaited_and_one_too_many_is_cancelled() {
    use v1::InvoiceStatus::{Cancelled, Failed, Paid, Waiting};
    use v1::PersonReason::{MoneyReturned, PendingPayment};
    #[rustfmt::skip]
    let rows = [
        (Waiting, PendingPayment, "pending p1", "ask your provider if it is overdue"),
        (Failed, MoneyReturned, "pending p1", "wait for the payment's outcome"),
        (Waiting, PendingPayment, "pending p1, pending p2", "have your provider cancel"),
        (Paid, PendingPayment, "pending p1", "have your provider cancel"),
        (Cancelled, PendingPayment, "pending p1", "have your provider cancel"),
    ];
    for (status, reason, facts, words) in rows {
        let mut message = given(NextStepKind::Refund, "", facts).into_message();
        message.next_step = None;
        message.invoice.get_or_insert_default().set_status(status);
        let collection = message.collection.get_or_insert_default();
        collection.set_case(v1::CollectionCase::NeedsPerson);
        collection.set_reason(reason);
        let step = crate::collection::invoice_step(Audience::Operator, &message.into()).unwrap();
        assert!(
            step.contains(words) && step.contains("--failed p1"),
            "{step}"
        );
        assert!(!step.contains("invoice retry"), "{step}");
    }
}

#[test]
fn a_reference_cannot_end_its_quotes() {
    for audience in [Audience::Operator, Audience::Clerk] {
        assert_eq!(audience.reference(r#"a\"; pay "b"#), r#""a\\\"; pay \"b""#);
    }
}

#[test]
fn a_reference_stays_text_in_a_sentence_and_in_a_command() {
    let mut message = given(NextStepKind::KeepOrRefund, "t1 30", "transfer t1 30").into_message();
    let reference = "a; then $(reboot)";
    message.balance.get_or_insert_default().entries[0].entry_id = reference.to_owned();
    message.next_step.get_or_insert_default().entry_id = reference.to_owned();
    let advice = crate::advice_for(&message.into());
    let unquoted = advice
        .replace(&format!("\"{reference}\""), "")
        .replace(&format!(" '{reference}' --"), "");
    assert!(
        advice.contains("reboot") && !unquoted.contains("reboot"),
        "{advice}"
    );
}

#[test]
fn a_payment_in_question_may_repeat_one_that_a_bank_has_returned() {
    let facts = "own charges, outside p1 80, lost 80, ours p2 80";
    let state = given(NextStepKind::ConfirmOrStrike, "p2 80", facts);
    let Condition::SamePayment { entry, others } = &choices(&state)[0].when else {
        panic!("the first check is another one");
    };
    let others: Vec<&str> = others.iter().map(|other| other.id.as_str()).collect();
    assert_eq!((entry.id.as_str(), others), ("p2", vec!["p1"]));
}
