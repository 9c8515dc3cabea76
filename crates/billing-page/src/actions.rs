//! The operator's actions: for which invoices each has a form, and which ones answer an invoice's
//! next step. The ledger has the rules about money, and may still refuse an action.

use billing_explain::cause::Cause;
use billing_explain::choices::{self, Confirmation, RefundRoute, Standing, Statement, choices};
use billing_explain::decline::{self, Remedy};
use billing_explain::facts::{ActionFacts, EntryFacts, InvoiceFacts};
use billing_proto::v1::{ActionKind, EntryKind, InvoiceStatus, PersonReason, VoidReason};

use crate::visit::{Visit, version_of};

/// What an operator can do in the web UI. `views::buttons::wording` has the effect of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Pause,
    Resume,
    /// Allows charges after a bootstrap or restore.
    Allow,
    Retry,
    /// A retry after a decline that only another payment method can overcome.
    RetryWithNewMethod,
    RetryWithDefault,
    Requeue,
    /// Makes an amount due on a paid or cancelled invoice that its application charges.
    Reopen,
    /// Gives up the open sum of such an invoice.
    GiveUp,
    /// Resolves the open attempt: the provider has its payment.
    Charged,
    /// Resolves the open attempt: no money has moved.
    NotCharged,
    /// Says that the provider has not decided about an application's payment.
    MarkPending,
    /// Records the money of a pending payment.
    MarkSucceeded,
    /// Ends a pending payment without money.
    MarkFailed,
    /// Keeps an overpayment instead of refunding it.
    Keep,
    /// Keeps a payment that was reported after the cancellation, because it was owed.
    KeepPayment,
    /// Leaves the money with its customer and currency, although a version has others.
    KeepPayer,
    /// Confirms that an entry belongs to the invoice.
    Confirm,
    /// Says that two entries are one payment.
    Join,
    /// Says that a second id is a further payment.
    FurtherPayment,
    /// Says that a return or a refund is money of its own, and is not reversed.
    Stands,
    /// Says that a return or a refund is reversed.
    Reverse,
    /// Says that a person has dealt with news that the ledger could not record.
    CheckNews,
    /// Says that the row's open amount has a payment subtracted already.
    Counted,
    Split,
    StateDebt,
    Transfer,
    /// Keeps the invoice from being charged before a day.
    Defer,
    LiftDeferral,
    /// Says that a person has dealt with a failed refund.
    CheckFailedRefunds,
    /// Says that a person has searched for the payments that look-ups may have missed.
    CheckLookUp,
    /// Gives up the money that has gone back after a cancellation.
    CheckLateReturn,
    Credit,
    Refund,
    /// Records that a bank has taken back an application's payment.
    Return,
    /// Says whether a refund was a gift, or has returned an overpayment.
    ExplainRefund,
    /// Accepts the sums that an upgrade has given the invoice.
    AcceptNewRules,
    /// Says that a job's calls with other metadata were compared with the books.
    AcceptRepeats,
    /// Accepts the higher amount of the invoice's row.
    AcceptRise,
    /// States the total and the other money of an invoice from a table.
    StateTotal,
    /// Says that the amount in question after a restore is still owed.
    ConfirmDue,
    /// Moves the money of a void row to its copy. This and the next two fit both invoices.
    MoveToCopy,
    /// Makes the money of a void row an overpayment.
    RefundVoidRow,
    /// Says that a void row is only archived.
    KeepVoidRow,
    /// Voids an entry. If a person has typed it, that is an undo.
    Strike,
    /// Gives a typed entry another amount or date.
    Correct,
    Undo,
    ForceRelease,
    Cancel,
}

impl Action {
    pub const ALL: [Action; 49] = [
        Action::Pause,
        Action::Resume,
        Action::Allow,
        Action::Retry,
        Action::RetryWithNewMethod,
        Action::RetryWithDefault,
        Action::Requeue,
        Action::Reopen,
        Action::GiveUp,
        Action::Charged,
        Action::NotCharged,
        Action::MarkPending,
        Action::MarkSucceeded,
        Action::MarkFailed,
        Action::Keep,
        Action::KeepPayment,
        Action::KeepPayer,
        Action::Confirm,
        Action::Join,
        Action::FurtherPayment,
        Action::Stands,
        Action::Reverse,
        Action::CheckNews,
        Action::Counted,
        Action::Split,
        Action::StateDebt,
        Action::Transfer,
        Action::Defer,
        Action::LiftDeferral,
        Action::CheckFailedRefunds,
        Action::CheckLookUp,
        Action::CheckLateReturn,
        Action::Credit,
        Action::Refund,
        Action::Return,
        Action::ExplainRefund,
        Action::AcceptNewRules,
        Action::AcceptRepeats,
        Action::AcceptRise,
        Action::StateTotal,
        Action::ConfirmDue,
        Action::MoveToCopy,
        Action::RefundVoidRow,
        Action::KeepVoidRow,
        Action::Strike,
        Action::Correct,
        Action::Undo,
        Action::ForceRelease,
        Action::Cancel,
    ];

    /// The name in a URL. Of the actions that share one, at most one fits an invoice.
    pub fn name(self) -> &'static str {
        match self {
            Action::Pause => "pause",
            Action::Resume => "resume",
            Action::Allow => "allow",
            Action::Retry | Action::RetryWithNewMethod => "retry",
            Action::RetryWithDefault => "retry-default",
            Action::Requeue => "requeue",
            Action::Reopen => "reopen",
            Action::GiveUp => "give-up",
            Action::Charged
            | Action::Keep
            | Action::KeepPayment
            | Action::KeepPayer
            | Action::Confirm => "charged",
            Action::NotCharged => "not-charged",
            Action::MarkPending => "pending",
            Action::MarkSucceeded => "succeeded",
            Action::MarkFailed => "failed",
            Action::Join => "same-payment",
            Action::FurtherPayment => "further-payment",
            Action::Stands => "stands",
            Action::Reverse => "reversed",
            Action::CheckNews => "news-checked",
            Action::Return => "return",
            Action::Counted => "counted",
            Action::Split => "split",
            Action::StateDebt => "state-debt",
            Action::Defer => "defer",
            Action::LiftDeferral => "lift",
            Action::CheckFailedRefunds => "refund-checked",
            Action::CheckLookUp => "look-up-checked",
            Action::CheckLateReturn => "return-checked",
            Action::Transfer => "transfer",
            Action::Credit => "credit",
            Action::Refund => "refund",
            Action::ExplainRefund => "explain-refund",
            Action::AcceptNewRules => "accept-sums",
            Action::AcceptRepeats => "accept-repeats",
            Action::AcceptRise => "accept-rise",
            Action::StateTotal => "total",
            Action::ConfirmDue => "still-owed",
            Action::MoveToCopy => "move-money",
            Action::RefundVoidRow => "refund-void",
            Action::KeepVoidRow => "archived",
            Action::Strike => "strike",
            Action::Correct => "correct",
            Action::Undo => "undo",
            Action::ForceRelease => "force-release",
            Action::Cancel => "cancel",
        }
    }

    /// Whether the action is about one invoice, and not about the cluster.
    pub fn has_invoice(self) -> bool {
        !matches!(self, Action::Pause | Action::Resume | Action::Allow)
    }

    /// Whether the viewer's roles allow its call. `Counted` and `StateDebt` send an amount that is
    /// owed, which a clerk may not do. [`crate::preview`] checks the amount of `StateTotal`.
    pub fn is_allowed(self, visit: &Visit<'_>) -> bool {
        use Action::{Counted, ForceRelease, StateDebt};
        if self.has_invoice() && !matches!(self, Counted | ForceRelease | StateDebt) {
            visit.is_clerk()
        } else {
            visit.is_operator()
        }
    }

    /// Whether its call has a reason or evidence for the audit log.
    pub fn has_reason(self) -> bool {
        use Action::{AcceptNewRules, AcceptRepeats, Counted, ExplainRefund, Split, StateDebt};
        !self.is_typed_entry()
            && !self.is_about_row()
            && !self.answers_entry()
            && !matches!(
                self,
                Action::ConfirmDue
                    | Action::LiftDeferral
                    | Action::CheckFailedRefunds
                    | Action::CheckLookUp
                    | Action::CheckLateReturn
                    | Action::GiveUp
            )
            && !matches!(
                self,
                Counted | Split | StateDebt | ExplainRefund | AcceptNewRules | AcceptRepeats
            )
    }

    /// Whether the operator picks one of the invoice's pending payments.
    pub fn picks_pending(self) -> bool {
        matches!(self, Action::MarkSucceeded | Action::MarkFailed)
    }

    /// Whether it answers a question about a row that has risen, is void, or needs its total.
    fn is_about_row(self) -> bool {
        use Action::{AcceptRise, KeepVoidRow, MoveToCopy, RefundVoidRow, StateTotal};
        matches!(
            self,
            AcceptRise | StateTotal | MoveToCopy | RefundVoidRow | KeepVoidRow
        )
    }

    /// Whether it is an answer about an application's entry or news.
    fn answers_entry(self) -> bool {
        use Action::{CheckNews, FurtherPayment, Join, Reverse, Stands};
        matches!(self, Join | FurtherPayment | Stands | Reverse | CheckNews)
    }

    /// Whether its form lets the operator name the day on which the provider took the money.
    pub fn has_payment_date(self) -> bool {
        matches!(self, Action::Charged | Action::MarkSucceeded)
    }

    /// Whether it records an entry that only the operator knows of.
    fn is_typed_entry(self) -> bool {
        use Action::{Credit, Refund, Return, Transfer};
        matches!(self, Transfer | Credit | Refund | Return)
    }

    /// Whether its form asks for the date of an entry.
    pub fn has_date(self) -> bool {
        self.is_typed_entry() || matches!(self, Action::Correct | Action::Reverse)
    }

    /// Whether it records a new entry or a running payment. Only then does the operator type a
    /// reference.
    pub fn has_reference(self) -> bool {
        self.is_typed_entry() || matches!(self, Action::Charged | Action::MarkPending)
    }

    /// Whether its form asks for one amount. A split has one for each invoice.
    pub fn has_amount(self) -> bool {
        use Action::{Charged, Correct, Reopen, StateDebt, StateTotal};
        self.is_typed_entry() || matches!(self, Charged | StateDebt | StateTotal | Correct | Reopen)
    }

    /// Whether it ends the wait before the invoice's next attempt.
    pub fn is_retry(self) -> bool {
        use Action::{Retry, RetryWithDefault, RetryWithNewMethod};
        matches!(self, Retry | RetryWithNewMethod | RetryWithDefault)
    }

    /// Returns the kind of money that it records. None: it records no money that has moved.
    pub fn recorded_money(self) -> Option<EntryKind> {
        match self {
            Action::Charged => Some(EntryKind::Payment),
            Action::Transfer => Some(EntryKind::Transfer),
            Action::Refund => Some(EntryKind::Refund),
            Action::Return => Some(EntryKind::Dispute),
            _ => None,
        }
    }

    /// Returns the recorded entries of which the operator picks one. Empty: the action needs none,
    /// or none suits it.
    pub fn entries_to_pick(self, state: &InvoiceFacts) -> Vec<&EntryFacts> {
        let asked = state.step().unwrap_or_default().entry;
        // Another customer's payment is void while it is in question.
        let standing = state
            .entries
            .iter()
            .filter(|entry| !entry.struck || entry.doubtful);
        match self {
            Action::Strike => standing.collect(),
            Action::Keep => state.receipts().collect(),
            // Each payment gives the same answer.
            Action::KeepPayer => state.receipts().take(1).collect(),
            // The ledger would take the id of a refund or dispute for that of a new payment.
            Action::KeepPayment | Action::Confirm | Action::Counted => standing
                .filter(|entry| Some(&entry.id) == asked.as_ref() && entry.payment.is_none())
                .collect(),
            Action::Refund => state
                .receipts()
                .filter(|entry| state.kept_minor(entry) > 0)
                .collect(),
            _ if state.has_own_charges() => self.own_entries_to_pick(state),
            _ => Vec::new(),
        }
    }

    /// As [`Action::entries_to_pick`], for the actions that only an application's invoice has.
    fn own_entries_to_pick(self, state: &InvoiceFacts) -> Vec<&EntryFacts> {
        let entries = state.entries.iter();
        let asked = state.step().and_then(|step| state.entry(step.entry_id()));
        match (self, state.cause()) {
            (Action::Return, _) => state.receipts().collect(),
            (Action::Join, _) => entries
                .filter(|entry| entry.is_receipt() && entry.void_reason != VoidReason::SamePayment)
                .collect(),
            (Action::FurtherPayment, Some(Cause::SecondId))
            | (Action::Reverse, Some(Cause::UnclearReversal))
            | (
                Action::Stands,
                Some(Cause::UnclearReversal | Cause::OfStruckPayment | Cause::MayRepeatNews),
            ) => asked.into_iter().collect(),
            (Action::Reverse, _) => state.money_back().collect(),
            // This corrects a wrong "reversed".
            (Action::Stands, _) => entries
                .filter(|entry| {
                    entry.payment.is_some() && entry.void_reason == VoidReason::Reversed
                })
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Whether this action has a form for the invoice. [`crate::offers`] decides about its button.
    pub fn fits(self, state: &InvoiceFacts) -> bool {
        use InvoiceStatus::{Cancelled, Failed, Review, Waiting};
        let status = state.api_status();
        let attempt = state.open_attempt.as_ref();
        let is_open = state.is_submitted() && state.uncancelled_minor() > 0;
        let step = state.step().unwrap_or_default();
        let cause = state.cause();
        let asks_about_row = state.rise().is_some() || state.void_row_and_copy().is_some();
        let asks_about_debt = asks_about_row || cause == Some(Cause::LostChange);
        let asks_about_money = state.has_money() || step.entry.is_some() || asks_about_debt;
        // A requeue or a cancellation would end such a review without an answer.
        let owed = is_open && !(status == Review && asks_about_money);
        let pending = state.pending_payments();
        let may_retry = owed
            && pending.is_empty()
            && state.unrecorded_news().is_empty()
            && (matches!(status, Failed | Waiting) || state.next_attempt_in_ms > 0);
        let names_method = attempt.is_none() && state.named_method().is_some();
        // The retry that answers a question must be offered after any decline.
        let remedy = decline::remedy(state)
            .filter(|_| attempt.is_none() && state.payments_in_question().is_empty());
        let is_next = next_actions(state).contains(&self);
        let has_choice = !self.entries_to_pick(state).is_empty();
        match self {
            Action::Pause | Action::Resume | Action::Allow => false,
            Action::Retry => match remedy {
                None | Some(Remedy::Retry) => may_retry,
                Some(Remedy::PayNow) => may_retry && !names_method,
                Some(Remedy::OtherMethod) => false,
            },
            // A retry would charge the method that the application has named.
            Action::RetryWithNewMethod => {
                may_retry && remedy == Some(Remedy::OtherMethod) && !names_method
            }
            Action::RetryWithDefault => may_retry && names_method,
            Action::Requeue if cause == Some(Cause::DisputeMayBeCounted) => true,
            Action::Requeue if state.own_sum().is_some() && status == Cancelled => false,
            Action::Reopen => {
                state.uncollected_minor() > 0 || (status == Cancelled && state.given_up_minor() > 0)
            }
            Action::GiveUp => state.uncollected_minor() > 0,
            Action::Requeue => owed && attempt.is_none() && matches!(status, Cancelled | Review),
            Action::Charged if state.is_debit_running() => false,
            Action::NotCharged if !pending.is_empty() => false,
            Action::MarkPending => {
                let is_unknown = attempt.is_some() && status != Waiting && !state.is_leased;
                let is_unclear = pending.iter().any(|payment| payment.unclear);
                let may_run_again = (status == Failed || is_next) && pending.is_empty();
                state.has_own_charges() && (is_unknown || is_unclear || may_run_again)
            }
            Action::MarkSucceeded | Action::MarkFailed => !pending.is_empty(),
            Action::Charged | Action::NotCharged => attempt.is_some() && !state.is_leased,
            Action::Keep
            | Action::KeepPayment
            | Action::KeepPayer
            | Action::Confirm
            | Action::Counted => is_next && has_choice,
            Action::Split if cause == Some(Cause::MayBePaidByOther) => true,
            Action::Split => {
                let may_split = is_next || state.sums().to_refund > 0 || state.is_submitted();
                may_split && divisible(state).next().is_some()
            }
            Action::AcceptRepeats if state.refuses_other_payer() => true,
            Action::StateDebt
            | Action::ExplainRefund
            | Action::AcceptNewRules
            | Action::AcceptRepeats
            | Action::AcceptRise
            | Action::MoveToCopy
            | Action::RefundVoidRow
            | Action::KeepVoidRow
            | Action::ConfirmDue => is_next,
            Action::StateTotal => state.books().is_some(),
            Action::Defer => is_open && status != Cancelled,
            Action::LiftDeferral => state.deferral().is_some(),
            Action::CheckFailedRefunds => !state.failed_refunds().is_empty(),
            Action::CheckLookUp => state.person_reason() == Some(PersonReason::NoPaymentFound),
            Action::CheckLateReturn => {
                state.person_reason() == Some(PersonReason::LateReturn) && state.own_sum().is_none()
            }
            Action::Transfer => state.is_submitted() || state.awaits_debt(),
            // A table lowers the amount of its row instead.
            Action::Credit => {
                let may_lower_paid = state.sums().owed > 0;
                state.source.is_none()
                    && (state.uncovered_minor() > 0 || state.awaits_debt() || may_lower_paid)
            }
            Action::Refund
            | Action::Return
            | Action::Strike
            | Action::FurtherPayment
            | Action::Stands
            | Action::Reverse => has_choice,
            Action::Join => self.entries_to_pick(state).len() > 1,
            Action::CheckNews => state.asked_news().is_some(),
            Action::Correct => state
                .entries
                .iter()
                .any(|entry| state.is_correctable(entry)),
            Action::Undo => !state.undoable().is_empty(),
            Action::ForceRelease => state.is_leased,
            Action::Cancel if cause == Some(Cause::OtherVersion) && is_next => true,
            Action::Cancel if status == Review && asks_about_debt => is_open && attempt.is_none(),
            Action::Cancel => {
                owed && status != Cancelled
                    && attempt.is_none_or(|open| !open.withdrawn && status != Review)
            }
        }
    }
}

/// Returns the payments of this invoice that can be split, the oldest first. Our own payments are
/// never meant for another invoice, and a part changes only with the split that has made it.
pub fn divisible(state: &InvoiceFacts) -> impl DoubleEndedIterator<Item = &EntryFacts> {
    state.receipts().filter(|receipt| {
        let has_money = state.kept_minor(receipt) > 0 || receipt.moved > 0;
        !receipt.own && receipt.split_from.is_none() && has_money
    })
}

/// Returns the undoable action by which a person has recorded this entry.
pub fn recording_of<'a>(state: &'a InvoiceFacts, entry_id: &str) -> Option<&'a ActionFacts> {
    use ActionKind::{Charged, CreditNote, Dispute, MarkPaid, Refund, Transfer};
    state.undoable().iter().find(|action| {
        matches!(
            action.kind,
            Transfer | MarkPaid | CreditNote | Refund | Dispute | Charged
        ) && action
            .entry
            .as_ref()
            .is_some_and(|id| id.as_str() == entry_id)
    })
}

/// Returns the actions that answer the invoice's question, in the order of its choices, or else the
/// usual way to settle an open invoice. The caller must still check [`Action::fits`].
pub fn next_actions(state: &InvoiceFacts) -> Vec<Action> {
    let choices = choices(state);
    if choices.is_empty() {
        return match decline::remedy(state) {
            _ if has_steps_after_return(state) => {
                vec![Action::Reverse, Action::MarkPending, Action::Retry]
            }
            _ if state.person_reason() == Some(PersonReason::NoPaymentFound) => {
                vec![Action::CheckLookUp]
            }
            _ if state.person_reason() == Some(PersonReason::LateReturn) => {
                vec![Action::CheckLateReturn]
            }
            _ if !state.failed_refunds().is_empty() => {
                vec![Action::CheckFailedRefunds]
            }
            _ if !state.payments_in_question().is_empty() && state.source.is_some() => {
                vec![Action::Retry]
            }
            _ if !state.payments_in_question().is_empty() => vec![Action::Transfer, Action::Retry],
            Some(Remedy::Retry) if state.deferral().is_none() => {
                vec![Action::Retry, Action::RetryWithDefault]
            }
            _ if !state.pending_payments().is_empty() => Vec::new(),
            // A table's transfers are booked in the application.
            _ if state.source.is_some() => Vec::new(),
            Some(_) => vec![Action::Transfer],
            None if state.open_minor() == 0 || state.open_attempt.is_some() => Vec::new(),
            None => vec![Action::Transfer],
        };
    }
    let mut actions = Vec::new();
    for action in choices.iter().flat_map(|choice| forms_of(&choice.action)) {
        if !actions.contains(action) {
            actions.push(*action);
        }
    }
    actions
}

/// Whether money of an application's invoice has gone back, and its advice has several steps. Only
/// the provider's records say which of them applies.
pub fn has_steps_after_return(state: &InvoiceFacts) -> bool {
    state.has_own_charges()
        && state.person_reason() == Some(PersonReason::MoneyReturned)
        && state.sums().disputed > 0
        && state.open_attempt.is_none()
        && state.pending_payments().is_empty()
}

/// Returns the forms with which a viewer takes the action of a choice. Empty: a person takes it
/// outside of billingd.
fn forms_of(action: &choices::Action) -> &'static [Action] {
    use choices::Action as Chosen;
    match action {
        Chosen::ResolveCharged { .. } => &[Action::Charged],
        Chosen::ResolveNotCharged { .. } => &[Action::NotCharged],
        Chosen::ResolvePending { .. } => &[Action::MarkPending],
        Chosen::ResolveSucceeded { .. } => &[Action::MarkSucceeded],
        Chosen::ResolveFailed { .. } => &[Action::MarkFailed],
        Chosen::Requeue { .. } => &[Action::Requeue],
        Chosen::Cancel { .. } => &[Action::Cancel],
        Chosen::Reopen { .. } | Chosen::ReopenPart { .. } => &[Action::Reopen],
        Chosen::GiveUp { .. } => &[Action::GiveUp],
        Chosen::RecordRefunds { .. } => &[Action::Refund],
        Chosen::Confirm { purpose, .. } => match purpose {
            Confirmation::Belongs => &[Action::Confirm],
            Confirmation::KeepsOverpayment => &[Action::Keep],
            Confirmation::KeepsPayment => &[Action::KeepPayment],
            Confirmation::KeepsPayer => &[Action::KeepPayer],
        },
        Chosen::Strike { .. } | Chosen::ReplaceEntry { .. } => &[Action::Strike],
        Chosen::JoinPayments { .. } => &[Action::Join],
        Chosen::LetStand { meaning, .. } => match meaning {
            Standing::FurtherPayment => &[Action::FurtherPayment],
            Standing::NotReversed | Standing::FurtherMoneyBack | Standing::OfOtherMoney => {
                &[Action::Stands]
            }
        },
        Chosen::Reverse { .. } => &[Action::Reverse],
        Chosen::RecordMoneyBack {
            is_refund,
            replaces,
            ..
        } => match (is_refund, replaces) {
            (_, Some(_)) => &[Action::Strike],
            (true, None) => &[Action::Refund],
            (false, None) => &[Action::Return],
        },
        Chosen::CheckNews { .. } => &[Action::CheckNews],
        Chosen::UndoStrike { .. } => &[Action::Undo],
        Chosen::CorrectEntry { .. } => &[Action::Correct],
        Chosen::RecordTransfers { .. } => &[Action::Transfer],
        Chosen::RecordEntries { .. } => &[Action::Transfer, Action::Credit],
        Chosen::Refund { route, .. } => match route {
            RefundRoute::AtStripe | RefundRoute::ByHand | RefundRoute::OutsideStripe => {
                &[Action::Refund]
            }
        },
        Chosen::Split { .. } => &[Action::Split],
        Chosen::ExplainRefund { .. } | Chosen::StateGift { .. } => &[Action::ExplainRefund],
        Chosen::ConfirmDue { .. } => &[Action::ConfirmDue],
        Chosen::AcceptRise { .. } => &[Action::AcceptRise],
        Chosen::StateTotal { .. } | Chosen::RefundOtherMoney { .. } => &[Action::StateTotal],
        Chosen::AcceptNewSums { .. } => &[Action::AcceptNewRules],
        Chosen::AcceptRepeats { .. } => &[Action::AcceptRepeats],
        Chosen::CountPayment { .. } => &[Action::Counted],
        Chosen::MoveMoney { .. } => &[Action::MoveToCopy],
        Chosen::RefundVoidRow { .. } => &[Action::RefundVoidRow],
        Chosen::ArchiveVoidRow { .. } => &[Action::KeepVoidRow],
        Chosen::Submit { .. } => &[Action::StateDebt],
        Chosen::StateDebt { by, .. } => match by {
            Statement::Submit { .. } => &[Action::StateDebt],
            Statement::Put { .. } | Statement::Row => &[],
        },
        Chosen::SubmitCancelled { .. }
        | Chosen::LetOwnerState { .. }
        | Chosen::RestateVersion { .. }
        | Chosen::BookInTable { .. }
        | Chosen::ListInTable { .. }
        | Chosen::ReopenRow { .. }
        | Chosen::CorrectRow { .. }
        | Chosen::RecordLoss { .. }
        | Chosen::Reconcile
        | Chosen::MendEntries { .. }
        | Chosen::ChargeUnderOwnId
        | Chosen::BillRest { .. }
        | Chosen::StrikeOnOther { .. }
        | Chosen::RecordMoneyBackOnOther { .. }
        | Chosen::AnswerOther { .. }
        | Chosen::Wait(_)
        | Chosen::UseNewerVersion { .. } => &[],
    }
}

/// Returns a hash that changes with every fact on which an operator bases a decision. It hashes the
/// node's messages, so that it also changes with a value that this version cannot name.
pub fn invoice_version(state: &InvoiceFacts) -> String {
    let message = state.message();
    let sent = state.invoice_message();
    let attempt = sent.open_attempt.as_ref();
    let entries = message
        .balance
        .as_ref()
        .map(|balance| balance.entries.as_slice());
    version_of((
        (
            &sent.invoice,
            sent.status,
            sent.attempts,
            state.named_method(),
        ),
        (&sent.charge_references, &sent.struck_references),
        (
            state.deferral(),
            state.failed_refunds(),
            state.unrecorded_news(),
        ),
        // These two answers change nothing but the reason.
        [Action::CheckLookUp, Action::CheckLateReturn].map(|check| check.fits(state)),
        (state.pending_payments(), state.running_holders()),
        state.own_charge().map(|own| &own.next_debt),
        (
            state.open_minor(),
            entries.unwrap_or_default(),
            &message.next_step,
            state.journal.as_ref().map(|journal| journal.version),
        ),
        sent.lease.as_ref().map(|lease| lease.token),
        // A search at the provider proves nothing if a request could still succeed after it.
        attempt.map(|open| (open.token, open.withdrawn, open.look_up_in_ms > 0)),
    ))
}
