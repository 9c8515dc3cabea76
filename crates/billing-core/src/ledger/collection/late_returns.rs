//! Tells a person that money has gone back from a worker's cancelled invoice. Changes no money.
//!
//! A cancellation gives up all that is unpaid, so no sum shows such a loss. For example, an invoice
//! of 49 is cancelled with 30 paid, and a bank then returns the 30. Nothing is due, although the
//! merchant has meant to give up only 19.

use billing_account::Account;

use crate::ledger::legacy::Addition;
use crate::ledger::own_charge::waivers::give_up_open_sum;
use crate::ledger::record::context::Context;
use crate::ledger::record::invoice_handle::InvoiceHandle;
use crate::ledger::record::state::{Invoice, Phase};
use crate::rejection::Rejection;
use crate::reply::Reply;

/// Lets a cancelled invoice need a person if a loss has lowered what it keeps. `account` is that
/// after the change of money, and `owed_before` is from before it.
pub(crate) fn note_late_return(
    cx: &Context,
    invoice: &mut InvoiceHandle,
    account: &Account,
    owed_before: u64,
) {
    if account.book.has_one_sum {
        return;
    }
    let owed = account.balance.owed;
    let kept = invoice.extension.kept_before_return;
    let is_late_return =
        account.is_cancelled_by_operator() && owed < owed_before && account.ends_with_loss();
    if is_late_return && cx.has(Addition::LateReturns) {
        invoice.change().extension.kept_before_return = kept.max(Some(owed_before));
    } else if kept.is_some_and(|kept| kept <= owed) {
        // The money has come back, as after a won dispute.
        invoice.change().extension.kept_before_return = None;
    }
}

/// Ends that need, or gives up the open sum of an own invoice. Changes nothing without either.
pub(crate) fn check_late_return(
    cx: &mut Context,
    invoice: &mut InvoiceHandle,
) -> Result<Reply, Rejection> {
    if invoice.has_one_sum() {
        give_up_open_sum(cx, invoice)?;
    } else if invoice.has_late_return() {
        invoice.change().extension.kept_before_return = None;
        cx.audit_decision(&invoice.id, "a person has given up the returned money");
    }
    invoice.status_reply()
}

impl Invoice {
    /// Whether a CANCELLED invoice still lacks money that it had kept, and no person has given that
    /// money up.
    pub(super) fn has_late_return(&self) -> bool {
        self.phase == Phase::Cancelled
            && self.extension.kept_before_return.is_some_and(|kept| {
                let account = self.account();
                account.is_cancelled_by_operator()
                    && account.balance.owed < kept.min(account.sums.whole)
            })
    }
}
