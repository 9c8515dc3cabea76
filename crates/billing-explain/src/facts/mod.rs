//! The typed view of an invoice. [`InvoiceFacts`] is parsed once from a node's answer, so that code
//! which decides about money reads the ledger's types and not the fields of a protobuf message.
//!
//! The view only states facts. What follows from them for a row, a charge call or a comparison with
//! the provider is decided by its readers. What follows for an operator is in [`crate::balance`].

mod action_id;
mod parse;
#[cfg(test)]
mod tests;

use std::sync::LazyLock;

use billing_proto::v1::{self, EntryKind};
use billing_types::{
    AttemptNumber, Awaited, Balance, Bill, BooksView, Currency, CustomerId, Day, DeclineCode,
    InvoiceId, InvoiceStatus, LostChange, MethodId, ObjectId, Owner, ProviderAccount, Reference,
    ReviewReason, RowTotal, SourceId, StopReason, SubmitInvoice, WallTime,
};

pub use action_id::ActionId;

/// What the ledger knows under one invoice id. The default is an id that it does not know.
///
/// Parsing never fails, because a worker must go on while the cluster is upgraded:
///
/// - An enum value that only a newer node knows is `None`, or [`EntryKind::Unspecified`].
/// - Ids, amounts and currencies are not checked against this version's bounds. The ledger has
///   accepted them, and reads its own stored values in the same way.
#[derive(Clone, Debug, Default)]
pub struct InvoiceFacts {
    /// `None`: the ledger does not know the id.
    pub id: Option<InvoiceId>,
    /// `None`: the ledger does not know the id, or this version does not know the status.
    pub status: Option<InvoiceStatus>,
    /// The debt as it was submitted or last corrected, before payments and credit notes. `None`:
    /// the id was only leased, cancelled or named by a payment.
    pub bill: Option<Bill>,
    /// The currency of the debt, or else of the first entry that has one.
    pub currency: Option<Currency>,
    /// The owner that has stated the debt. `None`: no owner has, or this version does not know the
    /// owner.
    pub owner: Option<Owner>,
    /// 1 for the first statement of the debt, and one more for each correction. 0: not stated.
    pub revision: u32,
    /// Whether the owner has named the bill's due date. `None`: the debt is not stated, or a
    /// version before 0.4 has stored it.
    pub has_due_date: Option<bool>,
    /// Set while entries, a hold (which puts off charges) or a cancellation wait for the first
    /// statement of the debt. It says from which owner and for which customer the ledger expects
    /// that statement.
    pub awaited: Option<Awaited>,

    /// `None`: the ledger does not know the id. See also [`InvoiceFacts::sums`].
    pub balance: Option<Balance>,
    /// All entries of the balance, also the struck ones, the oldest first.
    pub entries: Vec<EntryFacts>,
    /// The ids of the payments and transfers that count, the oldest first.
    pub payments: Vec<Reference>,
    /// The ids of the payments that were struck, the newest last.
    pub struck_payments: Vec<Reference>,
    /// `None`: the ledger does not know the id.
    pub journal: Option<JournalFacts>,

    /// Whether a client holds the lease.
    pub is_leased: bool,
    /// The id that the lease names. A node may send no other id for an invoice without a debt.
    pub leased_id: Option<InvoiceId>,
    /// The number of the newest attempt. 0: there was none.
    pub attempts: u32,
    /// The attempt that has no final outcome yet.
    pub open_attempt: Option<AttemptFacts>,
    /// The account of the newest attempt. `None`: there was none.
    pub last_account: Option<ProviderAccount>,
    /// The time until the next attempt may begin. 0: it may begin now, or none follows.
    pub next_attempt_in_ms: u64,
    /// The provider's object, such as a PaymentIntent, through which the invoice can still be paid.
    pub object: Option<ObjectId>,
    /// A worker must cancel `object`. No charge begins until then.
    pub closing_object: bool,
    /// The open attempt was withdrawn because the amount has changed, not by a cancellation.
    pub attempt_outdated: bool,
    /// In the open attempt the customer confirms the payment, in a payment form.
    pub customer_attempt: bool,
    /// With `customer_attempt`: the customer has begun a bank debit.
    pub debit_running: bool,
    /// Set if an application has requested the charge.
    pub order: Option<OrderFacts>,

    /// The table that the invoice comes from.
    pub source: Option<SourceId>,
    /// The last open amount that the invoice's row has shown, in minor units.
    pub row_open: u64,
    /// The last report of the row has said that it owes nothing.
    pub row_closed: bool,

    /// Why a worker has cancelled or postponed the invoice. `None` also if a version before 0.4 has
    /// stored that only in `reason`.
    pub stop_reason: Option<StopReason>,
    /// The step that the ledger asks an operator to take, even if this version does not know its
    /// kind. Each invoice in REVIEW has one.
    pub named_step: Option<StepFacts>,
    /// Why the invoice is in REVIEW. `None` also if this version does not know the reason.
    pub review_reason: Option<ReviewReason>,
    /// The code of the newest decline.
    pub decline_code: Option<DeclineCode>,
    /// What an operator should know, in the ledger's words. May be empty. Only to be shown.
    pub note: String,
    /// Why the last attempt failed or the invoice was postponed, in a worker's words. May be empty.
    pub reason: String,

    message: v1::InvoiceBalance,
}

/// A payment, transfer, credit note, refund or dispute in the balance of an invoice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryFacts {
    pub id: Reference,
    /// `Unspecified`: a kind that this version does not know.
    pub kind: EntryKind,
    /// In minor units of `currency`. 0: neither the report nor the invoice had an amount.
    pub amount: u64,
    /// `None`: neither the report nor the invoice had a currency.
    pub currency: Option<Currency>,
    /// When the money moved. `None`: a version before 0.3 recorded the payment, or it is from
    /// before billingd and only its refund or return was reported.
    pub at: Option<WallTime>,
    /// The day that a person has typed for `at`. It is that day in every time zone.
    pub day: Option<Day>,
    /// For a refund or dispute: the payment from which it takes money.
    pub payment: Option<Reference>,
    /// The provider was in test mode, so no money moved.
    pub test: bool,
    /// A payment that this ledger started.
    pub own: bool,
    /// It does not count: an operator has struck it, or the bank took all of it back.
    pub struck: bool,
    /// Why it is `struck`. `Unspecified` if the bank took all of it back.
    pub void_reason: v1::VoidReason,
    /// The invoice is in REVIEW because of this entry.
    pub doubtful: bool,
    /// The open amount of the invoice's row has this entry subtracted already.
    pub counted_by_source: bool,
    /// The part of `amount` that an operator has given to other invoices.
    pub moved: u64,
    /// For a share of another invoice's payment: that invoice.
    pub split_from: Option<InvoiceId>,
    /// The payment is a bank debit, which the customer's bank can return even after a refund. For an
    /// application's payment that is a guess, because it was pending.
    pub is_debit: bool,
    /// A person has recorded it, and the provider has not reported it.
    pub is_typed: bool,
    /// The provider's id of the paying customer, if the ledger has compared it with the payer.
    pub provider_customer: Option<CustomerId>,
}

/// What the facts about an invoice's money show besides the balance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalFacts {
    /// Rises with each fact, and with each correction of the debt.
    pub version: u32,
    /// The operators' actions that can be undone, the oldest first.
    pub undoable: Vec<ActionFacts>,
    pub open_disputes: Vec<DisputeFacts>,
    /// How long nothing is charged, after an undo or a correction that has made money due.
    pub grace_ms: u64,
    /// Set until an operator has accepted the sums that an upgrade has given the invoice.
    pub rule_change: Option<RuleChangeFacts>,
    /// Set while the invoice's row asks for more than was accepted.
    pub rise: Option<RiseFacts>,
    /// An operator has decided about the money of the invoice's void row.
    pub is_void_row_decided: bool,
    /// Set while a lost change is in question, or will be once the debt is stated.
    pub lost_change: Option<LostChange>,
    /// `None`: the invoice comes from no table.
    pub books: Option<BooksView>,
}

/// A higher amount of a row than its invoice's entries explain, in minor units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RiseFacts {
    /// The row's open amount.
    pub amount: u64,
    /// The total rise that `billing.toml` accepted when the row was reported.
    pub accepted_max: u64,
}

/// An operator's action that can be undone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionFacts {
    pub id: ActionId,
    /// `Unspecified`: a kind that this version does not know.
    pub kind: v1::ActionKind,
    pub entry: Option<Reference>,
    /// In minor units. 0: the action has no amount.
    pub amount: u64,
    /// For a split or a move: the invoice that has got the money.
    pub other_invoice: Option<InvoiceId>,
    /// Set if the undo must be confirmed. `Unspecified`: this version does not know why.
    pub warning: Option<v1::UndoWarning>,
}

/// A dispute that the bank has not decided yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DisputeFacts {
    pub id: Reference,
    pub payment: Reference,
    /// In minor units of the payment's currency.
    pub amount: u64,
    pub opened_at: Option<WallTime>,
    /// The bank only asks, and has taken no money.
    pub is_inquiry: bool,
}

/// The sums of an invoice by the rules before an upgrade, and by today's, in minor units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RuleChangeFacts {
    pub old_due: u64,
    pub old_to_refund: u64,
    pub new_due: u64,
    pub new_to_refund: u64,
}

/// A charge attempt without a final outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttemptFacts {
    pub number: AttemptNumber,
    /// As the ledger wrote it. Readers only compare it or send it back.
    pub idempotency_key: String,
    /// The provider's object that was recorded for the attempt.
    pub object: Option<ObjectId>,
    /// The account through which the attempt charges.
    pub account: Option<ProviderAccount>,
    /// A worker must cancel the payment at the provider, and send no charge.
    pub withdrawn: bool,
    /// The attempt is OPEN: it is neither withdrawn nor declined by the provider.
    pub is_open: bool,
    /// The time in which the lease holder may still send the charge.
    pub send_within_ms: u64,
    /// The time until a look-up at the provider can prove that no money has moved.
    pub look_up_in_ms: u64,
    /// False: the attempt's terms say that its provider cannot be asked about a charge.
    pub can_look_up: bool,
}

/// What the ledger asks an operator to do. The default is no step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepFacts {
    /// `Unspecified`: a kind that this version does not know.
    pub kind: v1::NextStepKind,
    /// The entry that the step is about.
    pub entry: Option<Reference>,
    /// In minor units. 0: the step names no amount.
    pub amount: u64,
    /// For a split: the other invoice that the payment may pay.
    pub other_invoice: Option<InvoiceId>,
    /// For a job's repeats: the metadata keys whose values differ from the payment's.
    pub metadata_keys: Vec<String>,
}

/// An application's request to charge an invoice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderFacts {
    /// Only the workers of this account charge the invoice.
    pub account: Option<ProviderAccount>,
    /// The payment method that the application has named for the next attempt.
    pub method: Option<MethodId>,
    /// A request waits for its attempt to begin or to end.
    pub requested: bool,
    /// Form-encoded parameters for the provider, such as a description. May be empty.
    pub details: String,
    /// The payment methods whose last attempt did not charge, the newest last.
    pub declines: Vec<DeclineFacts>,
}

/// Why the last attempt with one payment method did not charge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeclineFacts {
    pub method: MethodId,
    pub attempt: AttemptNumber,
    pub code: DeclineCode,
    /// The code in words. May be empty.
    pub reason: String,
    /// False: no bank was asked, so a request may try again at once.
    pub counted: bool,
    /// No request tries this method again.
    pub is_final: bool,
    /// The time until the schedule tries this method again.
    pub retry_in_ms: u64,
}

impl InvoiceFacts {
    /// Returns the node's answer, to print it or pass it on unchanged. Decisions read the typed
    /// fields.
    pub fn message(&self) -> &v1::InvoiceBalance {
        &self.message
    }

    /// Returns the part of [`InvoiceFacts::message`] that `GetInvoice` also answers.
    pub fn invoice_message(&self) -> &v1::GetInvoiceResponse {
        static NO_INVOICE: LazyLock<v1::GetInvoiceResponse> = LazyLock::new(Default::default);
        self.message.invoice.as_ref().unwrap_or(&NO_INVOICE)
    }

    /// As [`InvoiceFacts::message`], without a copy.
    pub fn into_message(self) -> v1::InvoiceBalance {
        self.message
    }

    /// Returns the invoice's id, or else the id in its lease. Empty: the ledger knows neither.
    pub fn invoice_id(&self) -> &str {
        let id = self.id.as_ref().or(self.leased_id.as_ref());
        id.map_or("", InvoiceId::as_str)
    }

    /// Returns the status as the API's enum, in which a status that this version does not know is
    /// `Unspecified`.
    pub fn api_status(&self) -> v1::InvoiceStatus {
        self.status
            .map_or(v1::InvoiceStatus::Unspecified, Into::into)
    }

    /// Returns the code of [`InvoiceFacts::currency`]. May be empty.
    pub fn currency_code(&self) -> &str {
        self.currency.as_ref().map_or("", Currency::as_str)
    }

    /// Returns the id of [`InvoiceFacts::object`]. May be empty.
    pub fn object_id(&self) -> &str {
        self.object.as_ref().map_or("", ObjectId::as_str)
    }

    /// Returns the id of [`InvoiceFacts::source`]. May be empty.
    pub fn source_id(&self) -> &str {
        self.source.as_ref().map_or("", SourceId::as_str)
    }

    /// Returns the ids of [`InvoiceFacts::payments`] as text.
    pub fn payment_ids(&self) -> Vec<&str> {
        self.payments.iter().map(Reference::as_str).collect()
    }

    /// Whether a payment or transfer with this id counts.
    pub fn has_payment(&self, id: &str) -> bool {
        self.payments.iter().any(|known| known.as_str() == id)
    }

    /// Whether a payment with this id was struck.
    pub fn has_struck_payment(&self, id: &str) -> bool {
        self.struck_payments
            .iter()
            .any(|known| known.as_str() == id)
    }

    /// Returns the account of the open attempt, or else of the last one.
    pub fn newest_account(&self) -> Option<&ProviderAccount> {
        self.open_attempt
            .as_ref()
            .and_then(|attempt| attempt.account.as_ref())
            .or(self.last_account.as_ref())
    }

    /// Returns the bill if it is within this version's bounds. A newer node may have accepted a
    /// currency or an id that this version would refuse.
    pub fn bill_within_bounds(&self) -> Option<&Bill> {
        let bill = self.bill.as_ref()?;
        let checked = SubmitInvoice::try_from(v1::Invoice::from(bill.clone()));
        checked.is_ok().then_some(bill)
    }

    /// Returns the sums of the balance. All are 0 for an unknown id.
    pub fn sums(&self) -> Balance {
        self.balance.unwrap_or_default()
    }

    /// Whether the debt is not stated yet, and entries, a hold or a cancellation wait for it.
    pub fn awaits_debt(&self) -> bool {
        self.awaited.is_some()
    }

    /// Whether the node has named a next step of this kind.
    pub fn names_step(&self, kind: v1::NextStepKind) -> bool {
        self.named_step
            .as_ref()
            .is_some_and(|step| step.kind == kind)
    }

    /// Returns the number of the newest attempt that has ended, or 0.
    pub fn ended_attempts(&self) -> u32 {
        match &self.open_attempt {
            Some(open) => open.number.get().saturating_sub(1),
            None => self.attempts,
        }
    }

    /// Returns the actions that can be undone, the oldest first.
    pub fn undoable(&self) -> &[ActionFacts] {
        self.journal
            .as_ref()
            .map_or(&[], |journal| &journal.undoable)
    }

    /// Returns the disputes that the bank has not decided yet.
    pub fn open_disputes(&self) -> &[DisputeFacts] {
        self.journal
            .as_ref()
            .map_or(&[], |journal| &journal.open_disputes)
    }

    /// Returns how long nothing is charged after an undo or a correction, or 0.
    pub fn grace_ms(&self) -> u64 {
        self.journal.as_ref().map_or(0, |journal| journal.grace_ms)
    }

    /// Returns both sums while an upgrade's change of them is not accepted.
    pub fn rule_change(&self) -> Option<&RuleChangeFacts> {
        self.journal.as_ref()?.rule_change.as_ref()
    }

    /// Returns the higher amount of the invoice's row that is not accepted yet, if there is one.
    pub fn rise(&self) -> Option<RiseFacts> {
        self.journal.as_ref()?.rise
    }

    /// Returns both books of an invoice from a table.
    pub fn books(&self) -> Option<&BooksView> {
        self.journal.as_ref()?.books.as_ref()
    }

    /// Returns the total that the invoice's row or a person has stated.
    pub fn row_total(&self) -> Option<&RowTotal> {
        self.books()?.total.as_ref()
    }

    /// Returns the money that the invoice's row has got without an entry.
    pub fn other_money(&self) -> u64 {
        self.row_total().map_or(0, |total| total.other)
    }

    /// Returns the provider's sign that a restore has lost a change, while that is in question.
    pub fn lost_change(&self) -> Option<&LostChange> {
        self.journal.as_ref()?.lost_change.as_ref()
    }

    /// Whether an operator has decided about the money of the invoice's void row.
    pub fn is_void_row_decided(&self) -> bool {
        self.journal
            .as_ref()
            .is_some_and(|journal| journal.is_void_row_decided)
    }

    /// While the next step is about a void row: the id of that row, and of its possible copy.
    pub fn void_row_and_copy(&self) -> Option<(&str, &str)> {
        let step = self.named_step.as_ref()?;
        match step.kind {
            v1::NextStepKind::DecideVoidRow => Some((self.invoice_id(), step.other_invoice_id())),
            v1::NextStepKind::AwaitVoidRow => Some((step.other_invoice_id(), self.invoice_id())),
            _ => None,
        }
    }

    /// Returns the entry with this id, even if it is struck.
    pub fn entry(&self, id: &str) -> Option<&EntryFacts> {
        self.entries.iter().find(|entry| entry.id.as_str() == id)
    }

    /// Returns the entries that are not struck, the oldest first.
    pub fn standing_entries(&self) -> impl DoubleEndedIterator<Item = &EntryFacts> {
        self.entries.iter().filter(|entry| !entry.struck)
    }

    /// Returns the payments and transfers that are not struck, the oldest first.
    pub fn receipts(&self) -> impl DoubleEndedIterator<Item = &EntryFacts> {
        self.standing_entries().filter(|entry| entry.is_receipt())
    }
}

impl StepFacts {
    /// Returns the id of the step's entry. May be empty.
    pub fn entry_id(&self) -> &str {
        self.entry.as_ref().map_or("", Reference::as_str)
    }

    /// Returns the id of the other invoice. May be empty.
    pub fn other_invoice_id(&self) -> &str {
        self.other_invoice.as_ref().map_or("", InvoiceId::as_str)
    }
}

impl ActionFacts {
    /// Returns the id of the other invoice. May be empty.
    pub fn other_invoice_id(&self) -> &str {
        self.other_invoice.as_ref().map_or("", InvoiceId::as_str)
    }
}

impl EntryFacts {
    /// Returns the code of the entry's currency. May be empty.
    pub fn currency_code(&self) -> &str {
        self.currency.as_ref().map_or("", Currency::as_str)
    }

    /// Whether the entry is a payment or a transfer.
    pub fn is_receipt(&self) -> bool {
        matches!(self.kind, EntryKind::Payment | EntryKind::Transfer)
    }

    /// Whether it is a payment that does not count because another customer has made it. It is
    /// `doubtful` until an operator has decided.
    pub fn is_of_other_customer(&self) -> bool {
        self.void_reason == v1::VoidReason::OtherCustomer
    }

    /// Whether the entry is a refund or dispute of the payment with this id.
    pub fn takes_from(&self, payment: &str) -> bool {
        self.payment.as_ref().map(Reference::as_str) == Some(payment)
    }
}

impl OrderFacts {
    /// Whether the workers of this account charge the invoice.
    pub fn is_for(&self, account: &v1::ProviderAccount) -> bool {
        let own = self.account.as_ref().map(v1::ProviderAccount::from);
        own.as_ref() == Some(account)
    }
}
