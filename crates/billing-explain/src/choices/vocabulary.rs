//! The types of a choice. Each amount is in minor units of the invoice's currency, unless its type
//! has a currency. Ids are as the ledger has them.

use crate::facts::{ActionId, RuleChangeFacts};

/// One answer to an invoice's question.
#[derive(Clone, Debug, PartialEq)]
pub struct Choice {
    /// The choice is right if this is true, and the condition of no earlier choice is.
    pub when: Condition,
    pub action: Action,
    pub warnings: Vec<Warning>,
}

/// A statement about the world outside billingd, which a person can look up: in the merchant's
/// books, in the table, at the bank or at the provider. It is about the invoice that asks, unless it
/// names another.
#[derive(Clone, Debug, PartialEq)]
pub enum Condition {
    /// True. The last choice of each question has it, and no other.
    Always,

    /// The provider has a successful payment under this idempotency key.
    AttemptCharged { key: String },
    /// The provider is still processing a payment under the open attempt's key, or a request with
    /// that key can still reach it. That is so for `for_ms` at least.
    AttemptMaySucceed { for_ms: u64 },
    /// The application's provider has a payment for the invoice that has succeeded and is none of
    /// `recorded`, under any idempotency key or none.
    PaymentUnrecorded { recorded: Vec<Receipt> },
    /// The application's provider has not decided about a payment for the invoice that is none of
    /// `known`.
    PaymentRunning { known: Vec<String> },
    /// The pending payment has succeeded for this invoice. With `is_again`, it has failed or was
    /// returned before, and only a later success counts, whose money has not gone back.
    PendingSucceeded { payment: String, is_again: bool },
    /// The pending payment has failed, was cancelled, or is not for this invoice. With `is_again`,
    /// a return counts too.
    PendingEnded { payment: String, is_again: bool },
    /// The provider has not decided about the pending payment.
    PendingRuns { payment: String },
    /// The provider does not show that this returned or struck payment has succeeded since.
    NotCollectedAgain { payment: String },
    /// The provider is collecting or has collected money for the invoice that does not count here,
    /// such as a returned debit that it has presented again.
    CollectedAgain,
    /// The invoice `other` has a payment with the same id, and it was not made for this invoice.
    PaysOnlyOther { payment: String, other: String },
    /// The invoice `other` still counts the payment, which was not made for it.
    OtherCountsWrongly { payment: String, other: String },
    /// The holder of the permission was running at some time in the `in_flight_ms` before the
    /// person searched the provider's records, or `for_ms` is not over yet.
    HolderMaySend {
        holder: String,
        in_flight_ms: u64,
        for_ms: u64,
    },
    /// The provider's payment or object has paid the invoice, or still can.
    PaymentMayPay { payment: String },
    /// Stripe shows an open dispute of one of the invoice's payments.
    DisputeOpen,
    /// A bank has taken back a payment or a part of it, and that loss is none of `recorded`.
    LossUnrecorded { recorded: Vec<String> },

    /// The entry is not for this invoice: it is for another debt, or it never happened. A payment
    /// that was made for this invoice, and is too much, is for this invoice.
    EntryNotForInvoice { entry: String },
    /// The provider's customer `payer` has made the payment for this invoice of `customer`.
    PaidForCustomer {
        payment: String,
        payer: String,
        customer: String,
    },
    /// The bank or the provider shows the entry with another amount than it is recorded with, or
    /// does not show it. For an entry that never happened, `EntryNotForInvoice` comes first
    /// wherever the action is a correction.
    EntryAmountDiffers { entry: Receipt },
    /// The entry is one of `others` under another id.
    SamePayment {
        entry: Receipt,
        others: Vec<Receipt>,
    },
    /// The entry is no money of its own: it has failed, is still running or was never paid. An entry
    /// such as `pay_7#2`, whose id no provider has, may also repeat one of `others`.
    NoSeparateMoney {
        entry: Receipt,
        others: Vec<Receipt>,
    },
    /// The provider has collected this struck payment for the invoice, even if it went back later.
    WasCollected { payment: Receipt },
    /// The provider shows that the money of this return or refund has come back to the merchant, and
    /// was not taken again since.
    Reversed { entry: Receipt },
    /// Another invoice counts this struck payment, under any id, and lacks its return or refund.
    OtherLacksMoneyBack { payment: Receipt, entry: Receipt },
    /// The provider shows this typed return or refund as one of `others`.
    SameMoneyBack {
        entry: Receipt,
        others: Vec<Receipt>,
    },
    /// The provider shows that more of the payment was returned, or with `is_refund` refunded, than
    /// the `recorded` entries have. Money that has come back to the merchant does not count.
    MoreWentBack {
        payment: Receipt,
        is_refund: bool,
        recorded: Vec<Receipt>,
    },
    /// The provider or the bank shows a refund for the invoice that is none of `recorded`, and has
    /// not failed.
    RefundUnrecorded { recorded: Vec<Receipt> },
    /// The provider shows this return or refund with a lower amount.
    LessWentBack { entry: Receipt },
    /// The books have a transfer or a credit note for the invoice that is none of `recorded`. With
    /// `open`, they also show less than that amount as unpaid. So a transfer that a row's open
    /// amount has deducted already is not missing, nor is the credit note of an open row that a
    /// worker will read. Before [`Action::RecordTransfers`], only transfers count.
    EntriesMissing {
        recorded: Vec<String>,
        open: Option<u64>,
    },

    /// By the books, the customer has paid more than is owed, after all refunds and lost disputes.
    PaidTooMuch,
    /// The books show at least this amount as unpaid, beyond any payment that is still running.
    StillOwed { amount: u64 },
    /// The books show at least this amount as unpaid, and none of it is billed under another id.
    OwedHere { amount: u64 },
    /// The books show a part of `open` as unpaid, and that part is not billed under another id.
    PartOwedHere { open: u64 },
    /// By the books, the invoice is for this customer and in this currency, as billingd has it.
    RecordedPayerIsRight { customer: String, currency: String },
    /// The books show some amount as unpaid.
    AnythingOwed,
    /// By the books, the whole debt before any payment or credit note is not `stated`. For a row,
    /// which has its payments deducted: it asks for another amount than the books show as unpaid.
    DebtDiffers { stated: u64 },
    /// The merchant has cancelled the invoice, or given up its unpaid rest.
    DebtCancelled,
    /// An application still asks for the debt. With `or_open_row`, an open row in the table is
    /// enough.
    DebtHasOwner { or_open_row: bool },
    /// The cancellation gave up only the unpaid rest: the books count the payment, or a part of it,
    /// as owed.
    CancelledOnlyRest { payment: String },
    /// Money was given up that this payment has brought after all, and the books count it as owed.
    OwedAlthoughGivenUp { payment: String },
    /// At least this much of the refund was a gift, and has not returned an overpayment.
    WasGift { refund: String, amount: u64 },
    /// A part of the refund was a gift, but less than this amount.
    OtherPartWasGift { refund: String, amount: u64 },
    /// The books do not agree with the new sums. `None`: the node has not sent them.
    SumsDiffer { change: Option<RuleChangeFacts> },
    /// One of the calls that got this payment as its answer was for another debt, and that debt has
    /// no invoice id of its own yet.
    CallWasForOtherDebt { payment: String },
    /// The invoice is for more than this amount in the merchant's books, and the difference has no
    /// invoice id of its own yet.
    RestUnbilled { stated: u64 },

    /// The row's amount does not count this payment or dispute, under any text. It is also true if
    /// the table has not booked a loss of any of the invoice's payments.
    RowLacks { entry: String },
    /// The row's open amount is `open` now, as billingd has last read it. 0: the row is closed.
    RowShows { open: u64 },
    /// The table has no query `payments`. The row's open amount is `open` now and has the payment
    /// deducted, so the customer still owes all of `open`.
    RowCounts { payment: String, open: u64 },
    /// The row lacks a payment or a loss, or has another total than the books.
    RowIsWrong,
    /// The row's higher amount is right by the books, as after a late fee. It is the row's open
    /// amount, so it may include a payment that the table has not booked yet.
    BooksAskFor { amount: u64 },
    /// The invoice `copy` replaces `void`, still lacks money, and its amount does not have the money
    /// of `void` deducted.
    CopyReplaces { void: String, copy: String },
    /// Nothing is owed for the void invoice, and the customer gets its money back.
    MoneyGoesBack { void: String },
}

/// A recorded payment, transfer, return or refund, with all by which a person finds it at the provider or bank.
#[derive(Clone, Debug, PartialEq)]
pub struct Receipt {
    pub id: String,
    /// In minor units of `currency`. 0: it was never reported.
    pub amount: u64,
    pub currency: String,
    pub name: ReceiptName,
}

/// What the id of a [`Receipt`] is.
#[derive(Clone, Debug, PartialEq)]
pub enum ReceiptName {
    /// The provider's id, or a person's reference.
    Reference,
    /// The key of its attempt, because the application has reported no id.
    Key,
    /// As `Key`, and a later report has named this id of the provider.
    KeyOf(String),
}

/// How much an action moves.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Amount {
    /// billingd advises exactly this amount.
    Exact(u64),
    /// The person takes the amount from the books, and no more than this.
    AtMost(u64),
    /// The person takes the amount from the books, and billingd knows no bound in the invoice's
    /// currency.
    FromBooks,
}

/// What a person does. Afterwards, the person reads the invoice's choices again.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Records the payment that the provider shows as the result of the attempt.
    ResolveCharged {
        invoice: String,
        key: String,
    },
    /// Records that a payment is still running, which keeps the invoice from being charged.
    ResolvePending {
        invoice: String,
        /// The open attempt, if the payment is to join it.
        key: Option<String>,
        /// `None`: the person takes the id from the provider.
        payment: Option<String>,
    },
    /// Records the money of a pending payment.
    ResolveSucceeded {
        invoice: String,
        payment: String,
    },
    /// Ends a pending payment without money.
    ResolveFailed {
        invoice: String,
        payment: String,
    },
    /// Ends the attempt without a payment.
    ResolveNotCharged {
        invoice: String,
        key: String,
    },
    /// Lets billingd collect the invoice again. After a question about a dispute, it says that the
    /// row's amount includes the dispute.
    Requeue {
        invoice: String,
    },
    Cancel {
        invoice: String,
    },
    /// Makes the open sum of a paid or cancelled own invoice due.
    Reopen {
        invoice: String,
        amount: u64,
    },
    /// Makes the part of `open` due that the books show as owed here, and gives up the rest.
    ReopenPart {
        invoice: String,
        open: u64,
    },
    /// Gives up the open sum of a paid or cancelled own invoice. That also confirms a cancellation
    /// which may be a late repeat.
    GiveUp {
        invoice: String,
        amount: u64,
    },
    /// Lets the application state the recorded customer and currency under a higher version.
    RestateVersion {
        invoice: String,
    },

    /// Confirms a recorded entry.
    Confirm {
        invoice: String,
        entry: String,
        purpose: Confirmation,
        call: ConfirmCall,
    },
    /// Takes the entry out of the balance, which moves no money.
    Strike {
        invoice: String,
        entry: String,
        /// False for a payment that has moved money. If that is struck by mistake, a retry takes
        /// the money again, so the person gets no command to copy.
        is_harmless: bool,
    },
    /// Makes one payment of two entries, with the returns and refunds of both.
    JoinPayments {
        invoice: String,
        entry: String,
        /// `None`: the person picks it.
        same_as: Option<String>,
    },
    /// Says that an entry in question is what it seems to be.
    LetStand {
        invoice: String,
        entry: String,
        meaning: Standing,
    },
    /// Says that the return or the refund is reversed.
    Reverse {
        invoice: String,
        entry: String,
    },
    /// Records money of the payment that has gone back, with its amount from the provider.
    RecordMoneyBack {
        invoice: String,
        payment: String,
        is_refund: bool,
        /// The entry to strike first, because its amount is too high.
        replaces: Option<String>,
    },
    /// Records each refund that is missing, with its payment, amount and id from the provider.
    RecordRefunds {
        invoice: String,
    },
    /// Records this return or refund on the invoice that counts its payment. The person picks that
    /// invoice, and takes the amount from the provider.
    RecordMoneyBackOnOther {
        entry: String,
        is_refund: bool,
    },
    /// Says that a person has dealt with the news under this id, which the ledger could not record.
    CheckNews {
        invoice: String,
        id: String,
    },
    /// Lets a struck payment count again.
    UndoStrike {
        invoice: String,
        action: ActionId,
    },
    /// Takes the payment out of the balance of this other invoice.
    StrikeOnOther {
        invoice: String,
        payment: String,
    },
    /// Gives the entry the amount that the bank or the provider shows.
    CorrectEntry {
        invoice: String,
        entry: String,
    },
    /// Strikes the entry, and records the customer's real payment, if any, under a new reference.
    ReplaceEntry {
        invoice: String,
        entry: String,
    },
    /// Records each payment that is missing as a transfer, with its amount from the books.
    RecordTransfers {
        invoice: String,
    },
    /// Records each transfer and credit note that is missing, with its amount from the books.
    RecordEntries {
        invoice: String,
    },
    /// Gives money of this payment back. Unless the amount is exact, it is what the customer has
    /// paid too much by the books.
    Refund {
        invoice: String,
        payment: String,
        amount: Amount,
        route: RefundRoute,
    },
    /// Gives the part of `invoice`'s payment that is meant for the invoice `to` to that invoice. The
    /// part may be 0.
    Split {
        invoice: String,
        payment: String,
        to: String,
        amount: Amount,
        /// If a rest is then due on `to`, its application must repeat its charge call.
        then_call: bool,
    },
    /// Says what a refund was for.
    ExplainRefund {
        invoice: String,
        refund: String,
        was_gift: bool,
    },
    /// Says how much of a refund was a gift.
    StateGift {
        invoice: String,
        refund: String,
    },
    /// Says that exactly this amount is still owed.
    ConfirmDue {
        invoice: String,
        amount: u64,
        /// The application must then repeat its charge call.
        then_call: bool,
    },
    /// Accepts exactly this amount of the row.
    AcceptRise {
        invoice: String,
        amount: u64,
    },
    /// States what the customer must pay in all, and the money that is none of `recorded`, from the
    /// books.
    StateTotal {
        invoice: String,
        recorded: Vec<String>,
    },
    /// Gives this much of a row's other money back, and books that in the application.
    RefundOtherMoney {
        invoice: String,
        recorded: Vec<String>,
        amount: u64,
    },
    /// Accepts the sums of an upgrade.
    AcceptNewSums {
        invoice: String,
    },
    /// Says that a job's calls with other metadata are checked.
    AcceptRepeats {
        invoice: String,
    },
    /// Says that the row's open amount has the payment deducted.
    CountPayment {
        invoice: String,
        payment: String,
    },
    /// Moves the money of a void row to its copy.
    MoveMoney {
        void: String,
        copy: String,
    },
    /// Makes the money of a void row an overpayment. Its refund is the next question.
    RefundVoidRow {
        void: String,
    },
    /// Says that a void row keeps its money.
    ArchiveVoidRow {
        void: String,
    },

    /// States the debt for the first time, with its whole amount from the books.
    Submit {
        invoice: String,
    },
    /// Cancels the id, and then submits it with its whole amount from the books. Its entries then
    /// count, and nothing is charged. The ledger refuses that cancellation for a payment in REVIEW.
    /// The operator then pauses charges, submits first, and cancels the rest before resuming.
    SubmitCancelled {
        invoice: String,
    },
    /// States the whole debt again as the books have it, even if it is the same.
    StateDebt {
        invoice: String,
        by: Statement,
    },
    /// Lets the application repeat its call. With `or_worker`, a worker may read the open row instead.
    LetOwnerState {
        invoice: String,
        or_worker: bool,
    },

    /// Books the payment or dispute in the table, and each loss that the table lacks.
    BookInTable {
        invoice: String,
        entry: String,
    },
    /// Lets the query `payments` list the payment under this id, if the table has that query, and
    /// waits until a worker has read the row.
    ListInTable {
        invoice: String,
        payment: String,
    },
    /// Opens the row again with the amount that is still owed, by booking its losses.
    ReopenRow {
        invoice: String,
    },
    /// Gives the row the amount of the books.
    CorrectRow {
        invoice: String,
    },
    /// Records the loss: `reconcile --fix` for a dispute at Stripe, a strike for a transfer.
    RecordLoss {
        invoice: String,
    },
    /// Runs `billing-worker reconcile --fix`, which records a payment once it has succeeded.
    Reconcile,
    /// Records the entries that are missing, and undoes the wrong ones.
    MendEntries {
        invoice: String,
    },
    /// Charges the other debt under an invoice id of its own.
    ChargeUnderOwnId,
    /// Bills what the customer owes above this amount under an invoice id of its own.
    BillRest {
        stated: u64,
    },
    /// Answers the question of this other invoice first.
    AnswerOther {
        invoice: String,
    },
    /// Does nothing until this has happened.
    Wait(Event),
    /// Reads the invoice with the programs of the cluster's version.
    UseNewerVersion {
        invoice: String,
    },
}

/// What the confirmation of an entry says.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Confirmation {
    /// The entry is for this invoice.
    Belongs,
    /// The merchant keeps all that was paid, although it is more than the debt.
    KeepsOverpayment,
    /// The merchant keeps a payment from before the cancellation.
    KeepsPayment,
    /// The money stays with its customer and currency, although the highest version has others.
    KeepsPayer,
}

/// The call that makes an [`Action::Confirm`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ConfirmCall {
    /// `ResolveCharge`, for every purpose on a worker's invoice.
    Resolve,
    /// The answer that the entry stands.
    Stands,
    /// The decision to keep this amount.
    Keep(u64),
}

/// What [`Action::LetStand`] says of its entry. All are one answer to the ledger.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Standing {
    /// It is a further payment, and no second id.
    FurtherPayment,
    /// The return or the refund is not reversed.
    NotReversed,
    /// The typed return or refund has gone back besides the provider's.
    FurtherMoneyBack,
    /// The return or the refund has taken no money of this invoice.
    OfOtherMoney,
}

/// How money goes back, and how the ledger learns of that.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum RefundRoute {
    /// The person refunds at Stripe. A webhook or a reconciliation records that.
    AtStripe,
    /// The person pays the money back, and records the refund.
    ByHand,
    /// As `ByHand`, for a payment that Stripe does not refund, because a bank has taken a part back.
    OutsideStripe,
}

/// Who states a debt again, and how.
#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    /// The application sends a `PUT` with this revision.
    Put { revision: u32 },
    /// An operator submits the invoice of this customer with `--correct-attempted`.
    Submit { customer: String },
    /// The merchant corrects the row.
    Row,
}

/// What a person waits for.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The bank decides a dispute.
    DisputeDecided {
        /// `None`: the ledger does not know of it yet.
        dispute: Option<String>,
        /// No worker reads the provider, so the program that has reported the dispute must also
        /// report the decision.
        needs_report: bool,
    },
    /// The open attempt can no longer succeed. The person then searches the provider again.
    AttemptEnded,
    /// An inquiry has become a chargeback, or was closed. A refund of its whole payment closes it.
    InquiryEnded,
    /// The holder of the permission has been stopped for long enough. The person stops it, and then
    /// searches the provider again.
    HolderStopped,
    /// The provider decides about a pending payment. The person asks it why that takes so long.
    PaymentEnded,
    /// As `PaymentEnded`, for a payment that may be one too many. The person tries to cancel it.
    SurplusEnded,
    /// A worker reads the row's new amount.
    RowRead,
}

/// What a person must know besides the action.
#[derive(Clone, Debug, PartialEq)]
pub enum Warning {
    /// The attempt is a bank debit, which the provider shows for days before it fails.
    DebitCanFail,
    /// The application may have charged another amount, or more than once.
    PaymentsMayDiffer,
    /// The payment may have been returned or refunded since, which is recorded next.
    ReturnMayFollow,
    /// An export of the provider resolves many attempts at once.
    ExportResolvesMany,
    /// The struck payment may still be running, so the invoice's next advice comes before a retry.
    AdviceBeforeRetry,
    /// The customer's bank can still return this debit. `is_refunded`: the refund is of that debit.
    DebitCanReturn { debit: String, is_refunded: bool },
    /// As `DebitCanReturn`, for a payment of an application's provider, whose kind billingd does not
    /// know. `was_pending`: it is most likely a debit.
    PaymentCanReturn {
        payment: String,
        is_refunded: bool,
        was_pending: bool,
    },
    /// A bank has taken money back, so the customer must agree to a new charge.
    NeedsConsent,
    /// The invoice keeps this total, so the merchant settles any difference outside of it.
    VersionDoesNotCount { total: u64 },
    /// A bank has refused a debit, and may allow no further one.
    DebitRefused,
    /// The confirmation closes the invoice, although this amount is unpaid.
    GivesUpRest { amount: u64 },
    /// As `GivesUpRest`, unless the ledger counts the entry as a part, which a client cannot tell.
    MayGiveUpRest { amount: u64 },
    /// The struck entry must be recorded on the invoice that it is for. Money that pays no debt
    /// goes back, unless it is disputed.
    RecordElsewhere,
    /// The money stays with its payer's own debt, and this whole debt stays owed.
    DebtStaysOwed,
    /// The invoice has no room for another entry, so only the merchant's books can have it.
    InvoiceIsFull,
    /// The row is closed, so the action starts no charge.
    ChargesNothing,
    /// If the restore has lost a correction of the customer, that must be repeated first.
    CustomerMayDiffer,
}

impl Choice {
    pub(super) fn new(when: Condition, action: Action) -> Choice {
        Choice {
            when,
            action,
            warnings: Vec::new(),
        }
    }

    /// Builds the last choice of a question.
    pub(super) fn otherwise(action: Action) -> Choice {
        Choice::new(Condition::Always, action)
    }

    pub(super) fn warn(mut self, warnings: impl IntoIterator<Item = Warning>) -> Choice {
        self.warnings.extend(warnings);
        self
    }
}
