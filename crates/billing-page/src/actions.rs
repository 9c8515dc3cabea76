//! The operator's actions: for which invoices each has a form, and which ones answer an invoice's
//! next step. The ledger has the rules about money, and may still refuse an action.

use billing_core::Owner;
use billing_explain::decline::{self, Remedy};
use billing_explain::facts::{EntryFacts, InvoiceFacts};
use billing_proto::v1::{InvoiceStatus, NextStepKind};

use crate::visit::version_of;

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
    /// Resolves the open attempt: the provider has its payment.
    Charged,
    /// Resolves the open attempt: no money has moved.
    NotCharged,
    /// Keeps an overpayment instead of refunding it.
    Keep,
    /// Confirms that an entry belongs to the invoice.
    Confirm,
    /// Says that the row's open amount has a payment subtracted already.
    Counted,
    Split,
    StateDebt,
    /// Records a bank transfer of all that is open.
    MarkPaid,
    /// Records a bank transfer of a typed amount.
    Transfer,
    Credit,
    Refund,
    Strike,
    ForceRelease,
    Cancel,
}

impl Action {
    pub const ALL: [Action; 21] = [
        Action::Pause,
        Action::Resume,
        Action::Allow,
        Action::Retry,
        Action::RetryWithNewMethod,
        Action::RetryWithDefault,
        Action::Requeue,
        Action::Charged,
        Action::NotCharged,
        Action::Keep,
        Action::Confirm,
        Action::Counted,
        Action::Split,
        Action::StateDebt,
        Action::MarkPaid,
        Action::Transfer,
        Action::Credit,
        Action::Refund,
        Action::Strike,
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
            Action::Charged | Action::Keep | Action::Confirm => "charged",
            Action::NotCharged => "not-charged",
            Action::Counted => "counted",
            Action::Split => "split",
            Action::StateDebt => "state-debt",
            Action::MarkPaid => "paid",
            Action::Transfer => "transfer",
            Action::Credit => "credit",
            Action::Refund => "refund",
            Action::Strike => "strike",
            Action::ForceRelease => "force-release",
            Action::Cancel => "cancel",
        }
    }

    /// Whether the action is about one invoice, and not about the cluster.
    pub fn has_invoice(self) -> bool {
        !matches!(self, Action::Pause | Action::Resume | Action::Allow)
    }

    /// Whether its call has a reason or evidence for the audit log.
    pub fn has_reason(self) -> bool {
        !self.has_date() && !matches!(self, Action::Counted | Action::Split | Action::StateDebt)
    }

    /// Whether its form asks for the date of a new entry.
    pub fn has_date(self) -> bool {
        use Action::{Credit, MarkPaid, Refund, Transfer};
        matches!(self, MarkPaid | Transfer | Credit | Refund)
    }

    /// Whether it records a new entry. Only then does the operator type a reference.
    pub fn has_reference(self) -> bool {
        self.has_date() || self == Action::Charged
    }

    /// Whether its form asks for an amount.
    pub fn has_amount(self) -> bool {
        use Action::{Charged, Credit, Refund, Split, StateDebt, Transfer};
        matches!(
            self,
            Charged | Split | StateDebt | Transfer | Credit | Refund
        )
    }

    /// Whether it ends the wait before the invoice's next attempt.
    pub fn is_retry(self) -> bool {
        use Action::{Retry, RetryWithDefault, RetryWithNewMethod};
        matches!(self, Retry | RetryWithNewMethod | RetryWithDefault)
    }

    pub fn records_payment(self) -> bool {
        matches!(self, Action::Charged | Action::MarkPaid | Action::Transfer)
    }

    /// Returns the recorded entries of which the operator picks one. Empty: the action needs none,
    /// or none suits it.
    pub fn choices(self, state: &InvoiceFacts) -> Vec<&EntryFacts> {
        let asked = state.step().unwrap_or_default().entry;
        let standing = state.standing_entries();
        match self {
            Action::Strike => standing.collect(),
            Action::Keep => state.receipts().collect(),
            // The ledger would take the id of a refund or dispute for that of a new payment.
            Action::Confirm | Action::Counted => standing
                .filter(|entry| Some(&entry.id) == asked.as_ref() && entry.payment.is_none())
                .collect(),
            Action::Refund => state
                .receipts()
                .filter(|entry| state.kept_minor(entry) > 0)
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
        let asks_about_money = !state.payments.is_empty() || step.entry.is_some();
        // A requeue, a cancellation or "paid" would end such a review without an answer.
        let owed = is_open && !(status == Review && asks_about_money);
        let may_retry =
            owed && (matches!(status, Failed | Waiting) || state.next_attempt_in_ms > 0);
        let names_method = attempt.is_none() && state.named_method().is_some();
        let remedy = decline::remedy(state).filter(|_| attempt.is_none());
        let is_next = next_actions(state).contains(&self);
        let has_choice = !self.choices(state).is_empty();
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
            Action::Requeue if step.kind == NextStepKind::CheckDispute => true,
            Action::Requeue => owed && attempt.is_none() && matches!(status, Cancelled | Review),
            Action::Charged | Action::NotCharged => attempt.is_some() && !state.is_leased,
            // The ledger accepts too much money only from a single payment.
            Action::Keep => is_next && state.payments.len() == 1,
            Action::Confirm | Action::Counted => is_next && has_choice,
            // Our own payments are never meant for another invoice.
            Action::Split => {
                is_next
                    && !state
                        .receipts()
                        .any(|receipt| receipt.own && receipt.id.as_str() == step.entry_id())
            }
            Action::StateDebt => is_next,
            Action::MarkPaid => owed,
            Action::Transfer => state.is_submitted() || state.awaits_debt(),
            // A table lowers the amount of its row instead.
            Action::Credit => {
                state.source.is_none() && (state.uncovered_minor() > 0 || state.awaits_debt())
            }
            Action::Refund | Action::Strike => has_choice,
            Action::ForceRelease => state.is_leased,
            Action::Cancel => {
                owed && status != Cancelled
                    && attempt.is_none_or(|open| !open.withdrawn && status != Review)
            }
        }
    }
}

/// Returns the actions that answer the ledger's next step, or else the usual way to settle an open
/// invoice. The caller must still check [`Action::fits`].
pub fn next_actions(state: &InvoiceFacts) -> &'static [Action] {
    use Action::{
        Cancel, Charged, Confirm, Counted, Credit, Keep, NotCharged, Refund, Requeue, Retry,
        RetryWithDefault, Split, StateDebt, Strike, Transfer,
    };
    let Some(step) = state.step() else {
        return match decline::remedy(state) {
            Some(Remedy::Retry) => &[Retry, RetryWithDefault],
            Some(Remedy::OtherMethod | Remedy::PayNow) => &[Transfer],
            None if state.open_minor() == 0 || state.open_attempt.is_some() => &[],
            None => &[Transfer],
        };
    };
    // Only its owner corrects a debt.
    let may_correct = state.owner == Some(Owner::Operator);
    match step.kind {
        NextStepKind::ResolveAttempt if state.open_attempt.is_some() => &[Charged, NotCharged],
        NextStepKind::ResolveAttempt => &[Requeue, Cancel],
        NextStepKind::Refund => &[Refund, Keep, Split],
        NextStepKind::ConfirmOrStrike if state.partial_excess(&step).is_some() => {
            &[Refund, Confirm, Strike]
        }
        NextStepKind::ConfirmOrStrike => &[Confirm, Strike],
        NextStepKind::ListPayment if state.row_closed => &[Refund, Confirm],
        NextStepKind::ListPayment => &[Counted, Strike],
        NextStepKind::CheckDispute => &[Requeue],
        NextStepKind::RecordLostEntries if may_correct => &[Transfer, Credit, StateDebt],
        NextStepKind::RecordLostEntries => &[Transfer, Credit],
        NextStepKind::StateDebt if step.entry.is_none() => match state.last_typed_entry() {
            Some(_) => &[StateDebt, Strike],
            None => &[StateDebt],
        },
        NextStepKind::StateDebt if may_correct => &[StateDebt],
        NextStepKind::StateDebt => &[Confirm, Refund],
        NextStepKind::SplitPayment | NextStepKind::TakeShare => &[Split],
        _ => &[],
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
            state.open_minor(),
            entries.unwrap_or_default(),
            &message.next_step,
        ),
        sent.lease.as_ref().map(|lease| lease.token),
        // A search at the provider proves nothing if a request could still succeed after it.
        attempt.map(|open| (open.token, open.withdrawn, open.look_up_in_ms > 0)),
    ))
}
