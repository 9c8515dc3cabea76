//! The "pay now" call: opens a customer attempt, and returns the secret of the invoice's own object.

use billing_client::v1::{self, InvoiceStatus, Owner};
use billing_client::{Failure, LeaseGuard, Rejection};
use billing_core::{Bill, InvoiceId};
use billing_env::within;
use billing_gate::{
    Attempt, Closed, Outcome, PayerChoice, PaymentForm, bill_of, is_customer_attempt,
};

use super::call::{Call, due_invoice};
use super::error::{ApiError, NextStep, Reason, already_paid, from_table, processing};
use super::next_step::{check_open, is_held, status};
use crate::charger::end_lease;

impl Call {
    pub async fn pay_now(
        mut self,
        id: InvoiceId,
    ) -> Result<(PaymentForm, v1::InvoiceBalance), ApiError> {
        let _lock = self.lock_invoice(&id).await?;
        loop {
            let state = self.invoice(&id).await?;
            let about = |error: ApiError| error.about(&state);
            self.check_payable(&state).map_err(about)?;
            if state.customer_attempt && state.attempt_outdated {
                Box::pin(self.end_outdated(&state)).await.map_err(about)?;
            }
            if let Some(form) = self.offer(&id).await.map_err(about)? {
                return Ok((form, self.invoice(&id).await?));
            }
            self.pause().await.map_err(about)?;
        }
    }

    fn check_payable(&self, state: &v1::InvoiceBalance) -> Result<(), ApiError> {
        self.check_time()?;
        check_open(state)?;
        let charger = &self.worker.charger;
        match (status(state), due_invoice(state)) {
            (InvoiceStatus::Paid, _) => Err(already_paid()),
            (_, None) => Err(ApiError::new(Reason::NotFound, "this id has no debt yet")),
            _ if is_held(state) => Err(processing()),
            (InvoiceStatus::Waiting, _) if !state.customer_attempt => Err(processing()),
            _ if state.row_closed => Err(from_table()),
            _ if !state.source.is_empty() => match charger.source_name() == Some(&state.source) {
                true => Ok(()),
                false => Err(from_table().advise(NextStep::CallOtherWorker)),
            },
            // An attempt for an unknown payer would only cancel the invoice's object.
            (_, Some(invoice)) if state.owner() != Owner::Api => {
                let customer = charger
                    .gate
                    .provider_customer(&bill_of(&invoice)?, PayerChoice::Configured);
                customer.map(drop).map_err(no_payer)
            }
            _ => Ok(()),
        }
    }

    /// The customer has chosen a transfer of 80, got a credit note of 10, and is back to pay 70.
    async fn end_outdated(&self, state: &v1::InvoiceBalance) -> Result<(), ApiError> {
        let attempt = state.invoice.iter().flat_map(|it| &it.open_attempt).next();
        let Some(attempt) = attempt.filter(|it| !it.provider_object.is_empty()) else {
            return Ok(());
        };
        let mut object = v1::ObjectToClose::default();
        object.provider_object.clone_from(&attempt.provider_object);
        object.idempotency_key.clone_from(&attempt.idempotency_key);
        object.account = (attempt.terms.as_ref())
            .map(|it| v1::ProviderAccount::new(&it.provider, &it.account, it.live));
        match self.gate().replace_object(self.client(), &object).await? {
            Closed::NotYet(_) if state.debit_running => Err(processing()),
            _ => Ok(()),
        }
    }

    /// `None`: the invoice has changed, or will soon.
    async fn offer(&self, id: &InvoiceId) -> Result<Option<PaymentForm>, ApiError> {
        let terms = (&self.gate().customer_terms()).into();
        let opened = self.client().open_customer_attempt(id.as_str(), terms);
        match opened.await {
            Ok(()) => {}
            Err(Failure::Rejected(Rejection::AttemptsUsedUp { .. })) => {
                let why = "the customer has had five payment forms for this invoice in 24 hours";
                return Err(ApiError::new(Reason::TooManyAttempts, why).advise(NextStep::CallLater));
            }
            Err(Failure::Rejected(
                Rejection::HeldByOther { .. }
                | Rejection::AttemptOpen { .. }
                | Rejection::NotDue { .. }
                | Rejection::WrongStatus { .. },
            ))
            | Err(Failure::Unknown(_)) => return Ok(None),
            Err(failure) => return Err(failure.into()),
        }
        let Some(lease) = self.lease(id).await? else {
            return Ok(None);
        };
        let attempt = lease.open_attempt().map_or(0, |it| it.number);
        let prepared = self
            .holding(&lease, Box::pin(self.prepare(id, &lease)))
            .await?;
        let outcome = match prepared {
            // The invoice is WAITING again once the lease has ended.
            Some(Ok(form)) => return Ok(lease.release().await.is_ok().then_some(form)),
            Some(Err(outcome)) => outcome,
            None => return Ok(None),
        };
        self.count(&outcome);
        end_lease(lease, &outcome).await;
        match outcome {
            Outcome::Pending { .. } => Err(processing()),
            Outcome::Declined { code, reason, .. } => {
                let detail = reason.map_or(code.to_string(), |reason| reason.to_string());
                Err(ApiError {
                    decline_code: Some(code.to_string()),
                    provider: self.provider_error(id, attempt),
                    ..ApiError::new(Reason::PaymentRejected, detail).advise(NextStep::AskOperator)
                })
            }
            Outcome::NotHandled { why, .. } | Outcome::InDoubt { why, .. } => {
                Err(ApiError::new(Reason::Unavailable, why))
            }
            _ => Ok(None),
        }
    }

    /// `None`: the lease has no open customer attempt, or the invoice's row has changed.
    async fn prepare(
        &self,
        id: &InvoiceId,
        lease: &LeaseGuard,
    ) -> Result<Option<Result<PaymentForm, Outcome>>, ApiError> {
        let (client, gate) = (self.client(), self.gate());
        let state = self.state(id).await?;
        let attempt = lease.open_attempt();
        let attempt = attempt.filter(|it| is_customer_attempt(it) && !it.withdrawn);
        let (Some(attempt), Some(invoice)) = (attempt, due_invoice(&state)) else {
            return Ok(None);
        };
        let (attempt, bill) = (Attempt::try_from(attempt)?, bill_of(&invoice)?);
        let customer = match self.customer(&state, &bill, lease).await {
            Some(Ok(customer)) => customer,
            Some(Err(why)) => {
                gate.end_customer_attempt(client, lease, &bill, &attempt)
                    .await;
                return Err(no_payer(why));
            }
            None => return Ok(None),
        };
        let details = state.order.as_ref().map_or("", |order| &order.details);
        let offer = gate.offer_to_customer(client, lease, &bill, customer.as_deref(), details);
        Ok(Some(offer.await))
    }

    /// The provider's id of the customer, or why the invoice may not be paid. `None`: its row has
    /// changed, or cannot be read.
    async fn customer(
        &self,
        state: &v1::InvoiceBalance,
        bill: &Bill,
        lease: &LeaseGuard,
    ) -> Option<Result<Option<String>, String>> {
        let charger = &self.worker.charger;
        let payer = match state.owner() {
            Owner::Api => return Some(Ok(Some(bill.customer.to_string()))),
            Owner::Source => {
                within(self.clock(), self.time_left(), charger.payer(bill, lease)).await??
            }
            _ => PayerChoice::Configured,
        };
        Some(charger.gate.provider_customer(bill, payer))
    }
}

fn no_payer(why: String) -> ApiError {
    ApiError::new(Reason::NoPaymentMethod, why).advise(NextStep::AskOperator)
}
