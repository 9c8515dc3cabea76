//! Tells the ledger the typed cause for which the gate leaves an invoice unpaid, and postpones an
//! invoice that cannot be charged yet. See
//! docs/stripe/internals/providers.md#the-cause-of-an-unpaid-invoice.

use std::time::Duration;

use billing_proto::Failure;
use billing_types::{
    AttemptOutcome, Bill, FencingToken, IdempotencyKey, MethodId, PostponeInvoice, ReportUnpaid,
    SettleCharge, UnpaidCause, UnpaidStep,
};

use super::Gate;
use super::waits::{self, WAIT_MIN};
use crate::outcome::ChargeOutcome;
use crate::port::{HeldLease, LedgerPort};
use crate::provider::bounded_detail;

/// Why the gate begins no attempt now, and when a worker tries again.
pub(super) struct Postponement {
    pub cause: UnpaidCause,
    pub why: String,
    pub wait: Duration,
}

impl Postponement {
    /// Creates a postponement by `WAIT_MIN`.
    pub fn new(cause: UnpaidCause, why: String) -> Postponement {
        Postponement {
            cause,
            why,
            wait: WAIT_MIN,
        }
    }
}

/// Returns the step that reports an outcome without a payment for the attempt with this key.
pub(super) fn settle_step(
    key: &IdempotencyKey,
    token: FencingToken,
    outcome: AttemptOutcome,
) -> UnpaidStep {
    UnpaidStep::Settle(SettleCharge {
        invoice: key.invoice.clone(),
        token,
        key: key.clone(),
        outcome,
    })
}

impl Gate {
    /// Builds the ledger's command for a step with a cause. Every decline and every postponement of
    /// the gate passes through here. `method` is the payment method that has not paid.
    pub(super) fn unpaid_report(
        &self,
        step: UnpaidStep,
        cause: UnpaidCause,
        method: Option<MethodId>,
    ) -> ReportUnpaid {
        ReportUnpaid {
            step,
            cause,
            replaceable_method: self.replaceable(method),
        }
    }

    /// Ends the lease without an attempt. The invoice shows the reason and is tried again later.
    pub(super) async fn postpone<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        postponement: Postponement,
    ) -> ChargeOutcome {
        let Postponement { cause, why, wait } = postponement;
        let Some(reason) = bounded_detail(&why) else {
            return ChargeOutcome::LeaseLost;
        };
        let step = UnpaidStep::Postpone(PostponeInvoice {
            invoice: bill.invoice.clone(),
            token: lease.token(),
            reason,
            retry_in: waits::bounded(wait),
        });
        let report = self.unpaid_report(step, cause, None);
        match ledger.report_unpaid(report).await {
            Ok(_) => ChargeOutcome::Postponed { why },
            Err(Failure::Rejected(rejection)) => {
                tracing::debug!(invoice = %bill.invoice, %rejection, "not postponed");
                ChargeOutcome::LeaseLost
            }
            Err(failure) => ChargeOutcome::NotBegun(failure),
        }
    }
}
