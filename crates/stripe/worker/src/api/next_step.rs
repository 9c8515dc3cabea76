//! Decides what an invoice needs before a charge call can answer, or why the call fails. Pure.
//! `charge_state.rs` turns that into the call's next action.

use billing_client::v1;
use billing_explain::facts::{DeclineFacts, InvoiceFacts};
use billing_gate::{METHOD_BLOCKED, RefusalKind, UNKNOWN_CUSTOMER, refusal_kind};
use billing_types::{InvoiceStatus, MethodId, Owner, rule, unnamed};

use super::charge_call::{Debt, split_mandate};
use super::checks::{
    check_grace_is_over, check_mode, check_open_or_awaits_debt, check_same_debt,
    waits_for_lost_payment,
};
use super::error::{ApiError, CallerAdvice, Reason, from_table, processing};

/// A call waits for an attempt that begins within this time. Otherwise it answers at once.
const WAIT_FOR_ATTEMPT_MS_MAX: u64 = 15_000;

/// Declines for a missing or withdrawn consent of the customer, which a new mandate can give. See
/// the failure codes in docs.stripe.com/payments/sepa-debit and /india-recurring-payments.
const LIFTED_BY_MANDATE: [&str; 9] = [
    "authentication_required",
    "authorization_revoked",
    "debit_authorization_not_match",
    "debit_not_authorized",
    "incorrect_account_holder_name",
    "india_recurring_payment_mandate_canceled",
    "recurring_authorization_revoked",
    "revocation_of_authorization",
    "transaction_not_approved",
];

/// Declines that the customer can overcome by authenticating in a payment form.
const NEEDS_AUTHENTICATION: [&str; 2] = ["authentication_required", "authentication_not_handled"];

/// What an invoice needs next from a charge call.
#[derive(Clone, Copy, Debug)]
pub enum ChargeStep {
    /// Nothing: the invoice is paid, or its bank debit is running.
    Answer,
    /// A statement of its debt. Money has come before the debt, and may have paid it.
    StateDebt,
    /// A charge request, which the ledger stores as an order.
    Request,
    /// A worker that makes or continues its attempt. It has an order for this worker's account.
    Charge,
    /// Time: another worker has the invoice, or its next attempt is not due yet.
    Wait,
}

/// The facts about a call that decide which of the invoice's declines is its answer.
#[derive(Default)]
pub struct CallProgress {
    /// The call's payment method with its mandate, once it is known.
    pub method: Option<MethodId>,
    /// The newest attempt that had ended when the call arrived. The result of any later attempt
    /// with the call's method is the call's result.
    pub ended_before: u32,
    /// The ledger has just answered that the call's request gets no attempt.
    pub got_no_attempt: bool,
}

impl CallProgress {
    /// Returns the decline that the invoice's order has stored for the call's payment method.
    /// `None`: it has none, or the call does not know its method yet.
    pub fn decline<'a>(&self, invoice: &'a InvoiceFacts) -> Option<&'a DeclineFacts> {
        let method = self.method.as_ref()?;
        invoice
            .order
            .as_ref()?
            .declines
            .iter()
            .find(|decline| decline.method == *method)
    }

    /// Returns the newest decline by a bank that blocks the call's payment method under another
    /// mandate or none, unless the call's mandate can lift it.
    ///
    /// The ledger treats each mandate as a method of its own, and would grant an attempt. But a
    /// card that was declined for 80 as stolen is stolen under every mandate.
    fn decline_under_other_mandate<'a>(
        &self,
        invoice: &'a InvoiceFacts,
    ) -> Option<&'a DeclineFacts> {
        let (method, mandate) = split_mandate(self.method.as_ref()?);
        invoice.order.as_ref()?.declines.iter().rfind(|decline| {
            let (declined, declined_mandate) = split_mandate(&decline.method);
            let code = decline.code.as_str();
            let is_lifted = !mandate.is_empty() && LIFTED_BY_MANDATE.contains(&code);
            declined == method
                && declined_mandate != mandate
                && refusal_kind(code, decline.counted) == RefusalKind::Bank
                && blocks_method(decline)
                && !is_lifted
        })
    }
}

/// Whether the decline still keeps its payment method from another attempt: it is final, or the
/// wait after it is not over.
fn blocks_method(decline: &DeclineFacts) -> bool {
    decline.counted && (decline.is_final || decline.retry_in_ms > 0)
}

/// Returns what the invoice needs next from a call for `debt`, or the error that ends the call.
/// `account` is this worker's provider account.
pub fn next_step(
    invoice: &InvoiceFacts,
    debt: &Debt,
    account: &v1::ProviderAccount,
    progress: &CallProgress,
) -> Result<ChargeStep, ApiError> {
    // The worker compares the debt too, because a call that is answered from a read sends the
    // ledger no request to compare. A paid invoice of 80 must not answer a call for 85 with "paid".
    if let Err(differs) = check_same_debt(invoice, debt)
        && rule!(RequestComparedWithInvoice)
    {
        return Err(differs);
    }
    check_mode(invoice, account)?;
    check_open_or_awaits_debt(invoice)?;
    if invoice.awaits_debt() {
        return Ok(ChargeStep::StateDebt);
    }
    check_grace_is_over(invoice)?;
    let Some(status) = invoice.status else {
        return step_after_attempts(invoice, progress);
    };
    let own_order = invoice.order.as_ref().filter(|order| order.is_for(account));
    match status {
        InvoiceStatus::Paid => Ok(ChargeStep::Answer),
        InvoiceStatus::Waiting => {
            if invoice.customer_attempt && !invoice.debit_running {
                let why = "the customer is paying the invoice";
                Err(ApiError::new(Reason::Unresolved, why))
            } else {
                Ok(ChargeStep::Answer)
            }
        }
        InvoiceStatus::Processing | InvoiceStatus::Charging => Ok(ChargeStep::Wait),
        InvoiceStatus::InDoubt => {
            if invoice.next_attempt_in_ms > WAIT_FOR_ATTEMPT_MS_MAX {
                Err(ApiError::unresolved())
            } else if own_order.is_some() && invoice.next_attempt_in_ms == 0 {
                Ok(ChargeStep::Charge)
            } else {
                Ok(ChargeStep::Wait)
            }
        }
        InvoiceStatus::Pending => {
            if invoice.owner == Some(Owner::Source) {
                Err(from_table())
            } else if waits_for_lost_payment(invoice) {
                Err(processing())
            } else if !own_order.is_some_and(|order| order.requested) {
                step_after_attempts(invoice, progress)
            } else if invoice.closing_object {
                Ok(ChargeStep::Wait)
            } else {
                Ok(ChargeStep::Charge)
            }
        }
        InvoiceStatus::Failed => {
            if invoice.owner == Some(Owner::Source) {
                Err(from_table())
            } else {
                step_after_attempts(invoice, progress)
            }
        }
        // The checks above have refused both.
        InvoiceStatus::Review | InvoiceStatus::Cancelled => step_after_attempts(invoice, progress),
    }
}

/// Decides for an invoice that has no open attempt, and no waiting request of this account. The
/// call fails if a decline answers it. Otherwise it requests an attempt, at once or after a short
/// wait.
fn step_after_attempts(
    invoice: &InvoiceFacts,
    progress: &CallProgress,
) -> Result<ChargeStep, ApiError> {
    // A decline from before the call answers it only once the ledger has refused a new attempt.
    let own = progress.decline(invoice).filter(|decline| {
        decline.attempt.get() > progress.ended_before
            || (blocks_method(decline) && progress.got_no_attempt)
    });
    let Some(decline) = progress.decline_under_other_mandate(invoice).or(own) else {
        return Ok(ChargeStep::Request);
    };
    let code = decline.code.as_str();
    let detail = if decline.reason.is_empty() {
        code
    } else {
        &decline.reason
    };
    let reason = match (refusal_kind(code, decline.counted), decline.retry_in_ms) {
        _ if code == UNKNOWN_CUSTOMER => Reason::NoPaymentMethod,
        (RefusalKind::Bank, _) => Reason::Declined,
        (RefusalKind::Request, _) => Reason::PaymentRejected,
        (RefusalKind::Obstacle, 0) => return Ok(ChargeStep::Request),
        (RefusalKind::Obstacle, ..=WAIT_FOR_ATTEMPT_MS_MAX) => return Ok(ChargeStep::Wait),
        _ => return Err(ApiError::new(Reason::Unavailable, detail)),
    };
    let error = ApiError {
        decline_code: Some(code.to_owned()),
        retry_in_ms: (reason == Reason::Declined && !decline.is_final)
            .then_some(decline.retry_in_ms),
        ..ApiError::new(reason, detail)
    };
    if NEEDS_AUTHENTICATION.contains(&code) {
        Err(error.advise(CallerAdvice::PayNow))
    } else if code == METHOD_BLOCKED {
        Err(error.advise(CallerAdvice::UseOtherMethod))
    } else if code == unnamed::CODE {
        Err(error.advise(CallerAdvice::AskOperator))
    } else {
        Err(error)
    }
}

#[cfg(test)]
mod tests {
    use billing_client::v1::{InvoiceStatus, Owner};
    use billing_types::{AmountMinor, Currency, CustomerId, InvoiceId};

    use super::*;

    /// A debt of 80.00 with these facts. The call has come after attempt 1.
    fn given(status: InvoiceStatus, facts: &str, debt: &Debt) -> (InvoiceFacts, CallProgress) {
        let mut progress = CallProgress {
            method: MethodId::new("pm").ok(),
            ended_before: 1,
            got_no_attempt: false,
        };
        let mut state = v1::InvoiceBalance::default();
        let mut read = v1::GetInvoiceResponse::default();
        let mut invoice = debt.to_invoice();
        let mut decline = v1::MethodDecline {
            payment_method: "pm".into(),
            attempt: 1,
            ..Default::default()
        };
        let mut order = v1::Order {
            account: Some(v1::ProviderAccount::default()),
            ..Default::default()
        };
        state.set_owner(Owner::Api);
        for fact in facts.split_terminator(", ") {
            match fact {
                "for 85.00" => invoice.amount_minor = 8500,
                "of Ben" => invoice.customer_id = "cus_ben".into(),
                "in USD" => invoice.currency = "USD".into(),
                "no debt" => {
                    state.awaits_debt = true;
                    invoice = v1::Invoice::default();
                }
                "file" => state.set_owner(Owner::Operator),
                "table" => state.set_owner(Owner::Source),
                "entry" => state.balance.get_or_insert_default().entries = vec![Default::default()],
                "gap of 5.00" => state.balance.get_or_insert_default().gap_minor = 500,
                "held" => state.set_stop_reason(v1::StopReason::PaymentRunning),
                "form" => state.customer_attempt = true,
                "closing" => state.closing_object = true,
                "requested" => order.requested = true,
                "other account" => order.account = None,
                "declined" => decline.counted = true,
                "rate limit" => decline.code = "rate_limited".into(),
                "too small" => decline.code = "amount_too_small".into(),
                "inactive" => decline.code = "testmode_charges_only".into(),
                "revoked" => decline.code = "authorization_revoked".into(),
                "final" => {
                    decline.counted = true;
                    decline.is_final = true;
                }
                "had mandate" => decline.payment_method = "pm+mandate_1".into(),
                "new mandate" => progress.method = MethodId::new("pm+mandate_2").ok(),
                "just now" => decline.attempt = 2,
                "1 s" => {
                    read.next_attempt_in_ms = 1_000;
                    decline.retry_in_ms = 1_000;
                }
                "60 s" => {
                    read.next_attempt_in_ms = 60_000;
                    decline.retry_in_ms = 60_000;
                }
                "got no attempt" => progress.got_no_attempt = true,
                other => panic!("{other} is no fact"),
            }
        }
        read.status = status.into();
        read.invoice = Some(invoice);
        order.declines = vec![decline];
        state.invoice = Some(read);
        state.order = Some(order);
        (state.into(), progress)
    }

    #[test]
    fn a_call_for_80_euros_of_ana_goes_on_or_says_what_to_do() -> anyhow::Result<()> {
        use InvoiceStatus::*;
        let id = InvoiceId::new("inv-1")?;
        let ana = CustomerId::new("cus_ana")?;
        let debt = Debt::new(id, ana, AmountMinor::new(8000)?, Currency::new("EUR")?);
        for (status, facts, wanted) in [
            (Paid, "", "Answer"),
            (Waiting, "", "Answer"),
            (Waiting, "no debt, entry", "StateDebt"),
            (Waiting, "form", "Unresolved: RepeatCall"),
            (Cancelled, "no debt", "Cancelled: StopCollecting"),
            (Review, "", "InReview: AskOperator"),
            (Review, "no debt, entry", "StateDebt"),
            (Charging, "", "Wait"),
            (InDoubt, "", "Charge"),
            (InDoubt, "other account", "Wait"),
            (InDoubt, "60 s", "Unresolved: RepeatCall"),
            (Pending, "requested", "Charge"),
            (Pending, "requested, closing", "Wait"),
            (Pending, "held, 60 s", "PaymentProcessing: CallLater"),
            (Pending, "table", "InvoiceFromTable: LeaveToTable"),
            (Pending, "held", "Request"),
            (Pending, "declined, 60 s", "Request"),
            (Pending, "declined, got no attempt", "Request"),
            (
                Pending,
                "declined, 60 s, got no attempt",
                "Declined: UseOtherMethod",
            ),
            (Failed, "declined, just now", "Declined: UseOtherMethod"),
            (
                Failed,
                "declined, too small, just now",
                "PaymentRejected: FixRequest",
            ),
            (Failed, "final, new mandate", "Declined: UseOtherMethod"),
            (Failed, "declined, new mandate", "Request"),
            (
                Failed,
                "final, revoked, had mandate, new mandate",
                "Request",
            ),
            (
                Failed,
                "final, revoked, had mandate",
                "Declined: UseOtherMethod",
            ),
            (Pending, "inactive, just now", "Unavailable: RepeatCall"),
            (Failed, "just now", "PaymentRejected: FixRequest"),
            (Pending, "rate limit, just now, 1 s", "Wait"),
            (
                Pending,
                "rate limit, just now, 60 s",
                "Unavailable: RepeatCall",
            ),
            (Pending, "for 85.00, entry", "InvoiceDiffers: CorrectDebt"),
            (Pending, "for 85.00, file", "InvoiceDiffers: CorrectDebt"),
            (Pending, "for 85.00, table", "InvoiceDiffers: LeaveToTable"),
            (
                Paid,
                "for 85.00, gap of 5.00",
                "InvoiceDiffers: CorrectDebt",
            ),
            (Paid, "for 85.00", "InvoiceDiffers: AskOperator"),
            (Cancelled, "for 85.00", "InvoiceDiffers: AskOperator"),
            (Failed, "of Ben", "InvoiceDiffers: CorrectDebt"),
            (Failed, "of Ben, file", "InvoiceDiffers: AskOperator"),
            (Failed, "of Ben, entry", "InvoiceDiffers: AskOperator"),
            (Failed, "in USD, entry", "InvoiceDiffers: AskOperator"),
        ] {
            let (invoice, progress) = given(status, facts, &debt);
            let found = match next_step(&invoice, &debt, &Default::default(), &progress) {
                Ok(step) => format!("{step:?}"),
                Err(error) => format!("{:?}: {:?}", error.reason, error.next_step),
            };
            assert_eq!(found, wanted, "{status:?}, {facts}");
        }
        Ok(())
    }
}
