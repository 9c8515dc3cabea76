//! The charge call: asks the ledger for an attempt, makes it, and waits for one that another worker
//! makes. Its answer always comes from the ledger.

use billing_client::{Failure, Rejection, v1};
use billing_core::{InvoiceId, MethodId, What, release};
use billing_env::within;
use billing_gate::{LedgerPort, Outcome};

use super::call::{Call, due_invoice};
use super::error::{ApiError, Reason};
use super::exact;
use super::next_step::{
    ChargeCall, Charged, Debt, Progress, Step, ended_attempts, next_step, status, submitted,
};
use crate::charger::{Handled, end_lease};

/// The attempts that one call may get. It asks for another only after one without a decline, as when
/// the provider was not reached.
const REQUESTS_MAX: u32 = 3;

impl Call {
    pub async fn charge(mut self, call: ChargeCall) -> Result<Charged, ApiError> {
        self.check_one_invoice(&call)?;
        let id = &call.debt.invoice;
        let mut state = self.state(id).await?;
        if call.exact_amount && Box::pin(self.look_for_deposit(&state, &call.debt)).await? {
            state = self.state(id).await?;
        }
        let method = call.method.clone().map(|it| call.with_mandate(it));
        let mut progress = Progress {
            method: method.transpose()?,
            ended_before: ended_attempts(&state),
            ..Progress::default()
        };
        let answered = async {
            self.charge_until_answered(&call, &mut state, &mut progress)
                .await?;
            match call.exact_amount && status(&state) == v1::InvoiceStatus::Paid {
                true => Box::pin(self.check_payment_is_for(&call, &state)).await,
                false => Ok(()),
            }
        };
        match answered.await {
            Ok(()) => Ok(Charged {
                replayed: match progress.granted_after {
                    Some(attempt) => !self.is_only_request(id, &state, attempt).await,
                    None => true,
                },
                payment: exact::payment_of(&state, call.debt.amount).map(|it| it.entry_id.clone()),
                invoice: state,
            }),
            Err(mut error) => {
                error.replayed =
                    error.reason == Reason::Declined && progress.granted_after.is_none();
                if let Some(decline) = progress.decline(state.order.as_ref())
                    && error.decline_code.is_some()
                {
                    error.provider = self.provider_error(id, decline.attempt);
                }
                Err(error.about(&state))
            }
        }
    }

    /// Our 80 for `inv-1` with `order_id=18` would not count for invoice 18, which a job may charge too.
    fn check_one_invoice(&self, call: &ChargeCall) -> Result<(), ApiError> {
        let Some(key) = &self.gate().looks().invoice_key else {
            return Ok(());
        };
        let named = call.details.metadata(key);
        if named.is_none_or(|id| id == call.debt.invoice.as_str()) {
            return Ok(());
        }
        let why = format!(
            "metadata.{} names another invoice: the workers take this key for an invoice's id, so rename it or use its value as the id",
            key.as_str()
        );
        Err(ApiError::new(Reason::InvalidRequest, why))
    }

    /// Fails unless the paid invoice has a payment of the call's exact amount.
    async fn check_payment_is_for(
        &self,
        call: &ChargeCall,
        state: &v1::InvoiceBalance,
    ) -> Result<(), ApiError> {
        if exact::payment_of(state, call.debt.amount).is_some() {
            return Ok(());
        }
        let history = self.client().history(&call.debt.invoice).await?;
        let is_whole = exact::is_whole_debt(state, &history);
        Err(exact::paid_otherwise(state, call.debt.amount, is_whole))
    }

    /// Whether the ledger has granted only this call's request since attempt `after`. If our card was
    /// declined and another call's card has then paid the 80, only that call may report them as new.
    async fn is_only_request(
        &self,
        id: &InvoiceId,
        state: &v1::InvoiceBalance,
        after: u32,
    ) -> bool {
        if state.invoice.iter().any(|it| it.attempts == after + 1) {
            return true;
        }
        let history = self.client().history(id);
        let Some(Ok(history)) = within(self.clock(), self.time_left() / 2, history).await else {
            return false;
        };
        let requests = history
            .iter()
            .skip_while(|record| record.key.as_ref().map_or(0, |key| key.number.get()) < after)
            .fold(0, |requests, record| match record.what {
                What::ChargeRequested => requests + 1,
                What::DebtTakenBack => 0,
                _ => requests,
            });
        requests == 1
    }

    /// Keeps `state` and `progress` up to date.
    async fn charge_until_answered(
        &mut self,
        call: &ChargeCall,
        state: &mut v1::InvoiceBalance,
        progress: &mut Progress,
    ) -> Result<(), ApiError> {
        let (id, account) = (&call.debt.invoice, self.gate().provider_account());
        let (mut lock, mut turn, mut requests) = (None, None, 0);
        let (mut has_payer, mut has_acted) = (false, false);
        loop {
            let debt = match call.exact_amount {
                true => exact::debt_for(state, call.debt.clone())?,
                false => call.debt.clone(),
            };
            let step = next_step(state, &debt, &account, progress)?;
            progress.got_no_attempt = false;
            match step {
                Step::Answer => return Ok(()),
                Step::StateDebt => drop(Box::pin(self.state_debt(&debt, 0)).await?),
                Step::Request | Step::Charge | Step::Wait if lock.is_none() => {
                    let (taken, has_waited) = self.lock_invoice(id).await?;
                    lock = Some(taken);
                    if !has_waited {
                        continue;
                    }
                }
                Step::Request if turn.is_none() => {
                    let (taken, has_waited) = self.wait_for_turn().await?;
                    turn = Some(taken);
                    if !has_waited {
                        continue;
                    }
                }
                Step::Request
                    if !has_payer && self.must_read_customer(call, state, requests).await? =>
                {
                    progress.method = Some(self.method_at_provider(call).await?);
                    has_payer = true;
                }
                Step::Request if requests == REQUESTS_MAX => {
                    let why = state.invoice.as_ref().map_or("", |read| &read.reason);
                    let why = format!("no attempt has reached the customer's bank: {why}");
                    return Err(ApiError::new(Reason::Unavailable, why));
                }
                Step::Request if !has_acted => {
                    self.check_time()?;
                    match self.request(call, &debt, progress.method.as_ref()).await {
                        Ok(true) => {
                            requests += 1;
                            progress.granted_after = Some(ended_attempts(state));
                            self.attempt(id).await?;
                        }
                        Ok(false) => progress.got_no_attempt = true,
                        // The next read shows whether it was applied, or how the debt has changed.
                        Err(
                            Failure::Unknown(_)
                            | Failure::Rejected(Rejection::SubmittedOtherwise { .. }),
                        ) => requests += 1,
                        Err(failure) => return Err(failure.into()),
                    }
                    has_acted = true;
                }
                Step::Charge if !has_acted => {
                    self.check_time()?;
                    self.attempt(id).await?;
                    has_acted = true;
                }
                // A step that has changed nothing must not be repeated without a pause.
                Step::Request | Step::Charge | Step::Wait => {
                    turn = turn.filter(|_| keeps_turn(&step, status(state), requests));
                    self.pause().await?;
                    has_acted = false;
                }
            }
            *state = self.state(id).await?;
        }
    }

    /// The ledger must keep no customer whom the provider does not know. A first attempt needs no
    /// read for that: if its creation is refused for the customer, the ledger takes the debt back.
    async fn must_read_customer(
        &self,
        call: &ChargeCall,
        state: &v1::InvoiceBalance,
        requests: u32,
    ) -> Result<bool, ApiError> {
        let is_new = submitted(state).is_none() && requests == 0;
        Ok(match call.method {
            None => true,
            Some(_) if is_new => self.client().ledger(false).await?.release < release::DEBTS,
            Some(_) => state.owner() != v1::Owner::Api,
        })
    }

    /// The call's payment method, or else the default. Fails if the provider does not know the customer.
    async fn method_at_provider(&self, call: &ChargeCall) -> Result<MethodId, ApiError> {
        let customer = &call.debt.customer;
        let default = self.default_method(customer).await?;
        let method = call.method.clone().or(default).ok_or_else(|| {
            let why = format!("customer {customer} has no default payment method at the provider");
            ApiError::new(Reason::NoPaymentMethod, why)
        })?;
        Ok(call.with_mandate(method)?)
    }

    /// False: the invoice is closed or being charged, or an earlier decline of this method stands.
    async fn request(
        &self,
        call: &ChargeCall,
        debt: &Debt,
        method: Option<&MethodId>,
    ) -> Result<bool, Failure> {
        let mut request = v1::RequestChargeRequest::default();
        request.invoice = Some(debt.to_invoice());
        request.account = Some(self.gate().provider_account());
        request.payment_method = method.map(MethodId::to_string).unwrap_or_default();
        request.is_default = call.follows_default();
        if call.exact_amount {
            request.only_amount_minor = call.debt.amount.get().cast_signed();
        }
        request.caller_retries = call.caller_retries;
        request.details = call.details.encode();
        request.after_attempt = call.after_attempt.map_or(0, |number| number.get());
        self.client().request_charge(request).await
    }

    /// Makes or continues the attempt, unless another worker does.
    async fn attempt(&self, id: &InvoiceId) -> Result<(), ApiError> {
        let Some(lease) = self.lease(id).await? else {
            return Ok(());
        };
        // Only now can the amount and the order no longer change unnoticed.
        let state = self.state(id).await?;
        // Another worker may have ended the attempt since the last read.
        let is_wanted = |order: &v1::Order| order.requested || lease.open_attempt().is_some();
        let follows_order = state.order.as_ref().is_some_and(is_wanted) && !state.customer_attempt;
        let Some(invoice) = due_invoice(&state).filter(|_| follows_order) else {
            return Ok(());
        };
        let order = state.order.as_ref();
        let charge = Box::pin(self.worker.charger.charge(&lease, &invoice, order));
        let Handled::ByGate(outcome) = self.holding(&lease, charge).await else {
            return Ok(());
        };
        self.count(&outcome);
        end_lease(lease, &outcome).await;
        match outcome {
            Outcome::Refused(
                refusal @ (Rejection::ProviderPaused { .. }
                | Rejection::ChargesNotAllowed
                | Rejection::ClocksDisagree { .. }),
            ) => Err(refusal.into()),
            _ => Ok(()),
        }
    }
}

/// Whether a call that pauses still counts as a running charge. A run may have claimed this call's
/// order, and that charge uses the rate limit too. A wait for another call or a later attempt does not.
fn keeps_turn(step: &Step, status: v1::InvoiceStatus, requests: u32) -> bool {
    let is_leased = matches!(
        status,
        v1::InvoiceStatus::Processing | v1::InvoiceStatus::Charging
    );
    !matches!(step, Step::Wait) || (requests > 0 && is_leased)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_keeps_its_turn_only_while_its_own_order_is_charged() {
        use v1::InvoiceStatus::*;
        for (step, status, requests, keeps) in [
            (Step::Wait, Processing, 1, true),
            (Step::Wait, Charging, 1, true),
            (Step::Charge, Pending, 1, true),
            (Step::Wait, Charging, 0, false),
            (Step::Wait, InDoubt, 1, false),
            (Step::Wait, Failed, 1, false),
        ] {
            let found = keeps_turn(&step, status, requests);
            assert_eq!(found, keeps, "{step:?}, {status:?}, {requests}");
        }
    }
}
