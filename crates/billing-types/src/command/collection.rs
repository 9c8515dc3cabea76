//! The commands that say why an invoice is unpaid, and restart it with a new payment method. See
//! docs/internals/collection.md.

use serde::{Deserialize, Serialize};

use super::{Command, PostponeInvoice, SettleCharge};
use crate::ids::{InvoiceId, MethodId};
use crate::unpaid_cause::UnpaidCause;

/// A settlement without a payment, or a postponement, with its typed cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportUnpaid {
    pub step: UnpaidStep,
    pub cause: UnpaidCause,
    /// The payment method that has not paid, if the sender tries a new method by itself. None: the
    /// invoice keeps its schedule, or waits for an operator.
    pub replaceable_method: Option<MethodId>,
}

/// How the lease holder leaves the invoice. The log stores a variant by its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnpaidStep {
    Settle(SettleCharge),
    Postpone(PostponeInvoice),
}

impl UnpaidStep {
    #[must_use]
    pub fn invoice(&self) -> &InvoiceId {
        match self {
            Self::Settle(settle) => &settle.invoice,
            Self::Postpone(postpone) => &postpone.invoice,
        }
    }

    /// Returns the command that takes this step without a cause.
    #[must_use]
    pub fn command(&self) -> Command {
        match self {
            Self::Settle(settle) => Command::SettleCharge(Box::new(settle.clone())),
            Self::Postpone(postpone) => Command::PostponeInvoice(postpone.clone()),
        }
    }
}

/// Restarts a declined invoice, because its customer has a method that it has not tried. Changes
/// nothing otherwise, so it is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetryWithNewMethod {
    pub invoice: InvoiceId,
    pub method: MethodId,
}
