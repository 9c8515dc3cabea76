//! The commands that create, correct, stop and split debts. To *state* a debt is to create the
//! invoice, or to replace its previous version. See docs/internals/debts.md.

use serde::{Deserialize, Serialize};

use super::{CancelInvoice, PostponeInvoice, RecordEntry, SubmitInvoice};
use crate::debt::{Awaited, Owner, ROW_CLOSED, RegisteredSource, Stated, StopReason};
use crate::ids::*;
use crate::rule;

/// Creates an invoice, or corrects it. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateDebt {
    pub submit: SubmitInvoice,
    /// A source states its debts with [`super::ReportRow`] instead.
    pub owner: Owner,
    /// For an application: the revision that it corrects. 0: it corrects nothing.
    pub replaces_revision: u32,
    /// For an operator: correct the debt also after an attempt or an entry.
    pub correct_attempted: bool,
    /// To change the payer: the present one. The sender has just recorded that customer's payments.
    pub former_customer: Option<CustomerId>,
}

impl StateDebt {
    /// Creates the command with every option off. Only an operator or a table can correct a debt
    /// with it, and only before the first attempt or entry.
    #[must_use]
    pub fn new(submit: SubmitInvoice, owner: Owner) -> Self {
        Self {
            submit,
            owner,
            replaces_revision: 0,
            correct_attempted: false,
            former_customer: None,
        }
    }

    /// Whether this command is a deliberate correction of `stated`. An application must name the
    /// current revision. An operator must set `correct_attempted`, and own the debt.
    pub fn replaces(&self, stated: Stated) -> bool {
        match self.owner {
            // The revision stops a delayed copy. If 80 became 85 and then 70, a late copy of the
            // first correction must not charge 85.
            Owner::Api => {
                self.replaces_revision == stated.revision || !rule!(CorrectionNamesRevision)
            }
            Owner::Operator => self.correct_attempted && stated.owner == Owner::Operator,
            Owner::Source => false,
        }
    }
}

/// A [`RecordEntry`] that may come before its debt, or be meant for several invoices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordMoney {
    pub record: RecordEntry,
    /// If the id has no debt yet, the entry waits for a debt with this owner and customer.
    pub awaited: Option<Awaited>,
    /// The other ids that the payment lists: at most [`crate::limits::LISTED_INVOICES_MAX`].
    pub other_invoices: Vec<InvoiceId>,
}

/// Like [`super::Command::WithdrawInvoice`], with a typed reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelDebt {
    pub cancel: CancelInvoice,
    /// None: a person or an application has decided.
    pub stop_reason: Option<StopReason>,
    /// An unknown id becomes CANCELLED, and stays so when its debt is stated.
    pub even_if_unknown: bool,
}

/// Like [`PostponeInvoice`], with a typed reason. Such a postponement is called a *hold*.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldInvoice {
    pub postpone: PostponeInvoice,
    pub stop_reason: StopReason,
    /// If the id has no debt yet, the hold waits for a debt with this owner and customer.
    pub awaited: Awaited,
}

/// An operator says how much of a payment is for another invoice. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitPayment {
    /// The invoice on which the payment is recorded.
    pub invoice: InvoiceId,
    pub payment: Reference,
    pub to: InvoiceId,
    /// None: nothing of it is for that invoice.
    pub amount: Option<AmountMinor>,
}

/// Ties a source's name to its table, so that no other table can use the name. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterSource {
    pub source: RegisteredSource,
    /// If the table has moved: the identity that the ledger has stored for this name.
    pub replaces_identity: Option<Reference>,
}

/// Gives the cancellation a typed reason. Workers of 0.2 and 0.3 give theirs as a sentence.
impl From<&CancelInvoice> for CancelDebt {
    fn from(cancel: &CancelInvoice) -> Self {
        let is_by_row = cancel
            .reason
            .iter()
            .any(|reason| reason.as_str() == ROW_CLOSED);
        Self {
            cancel: cancel.clone(),
            stop_reason: is_by_row.then_some(StopReason::RowClosed),
            even_if_unknown: false,
        }
    }
}
