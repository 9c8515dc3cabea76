//! The "pay now" call. It opens an attempt that the customer confirms in a payment form, and
//! returns the client secret of the invoice's own PaymentIntent.

use billing_client::{Failure, LeaseGuard, Rejection, v1};
use billing_env::within;
use billing_explain::facts::InvoiceFacts;
use billing_explain::question::question;
use billing_gate::{Attempt, ChargeOutcome, Closed, PaymentForm, bill_of, is_customer_attempt};
use billing_types::{Bill, InvoiceId, InvoiceStatus, Owner};

use super::call::{RunningCall, due_invoice};
use super::checks::{
    check_grace_is_over, check_no_own_charges, check_open, waits_for_lost_payment,
};
use super::error::{ApiError, CallerAdvice, Reason, already_paid, from_table, processing};
use crate::charger::end_lease;

/// What has come of preparing a payment form under the lease.
enum FormPreparation {
    Ready(PaymentForm),
    /// The gate has an outcome instead of a form, such as an earlier payment.
    Ended(ChargeOutcome),
    /// The lease has no open customer attempt, or the invoice's row has changed.
    InvoiceChanged,
}

/// Who pays in a payment form.
enum FormPayer {
    /// The provider's id of the customer. `None`: a test payment without a customer.
    Known(Option<String>),
    /// The worker knows no customer at the provider for this invoice.
    Unknown { why: String },
    /// The invoice's row has changed, or cannot be read in time.
    RowChanged,
}

impl RunningCall {
    /// Opens or continues the customer's attempt, and returns its payment form with the invoice.
    /// While a worker has the invoice, it pauses and tries again.
    ///
    /// If the amount has changed since the customer's last form, it first cancels that
    /// PaymentIntent. Fails if the invoice is paid, cancelled or in review, or if a bank debit is
    /// running.
    pub async fn pay_now(mut self, id: InvoiceId) -> Result<(PaymentForm, InvoiceFacts), ApiError> {
        let _lock = self.lock_invoice(&id).await?;
        loop {
            let invoice = self.read_existing(&id).await?;
            let about = |error: ApiError| error.about(&invoice);
            self.check_payable(&invoice).map_err(about)?;
            if invoice.customer_attempt && invoice.attempt_outdated {
                Box::pin(self.end_outdated_attempt(&invoice))
                    .await
                    .map_err(about)?;
            }
            if let Some(form) = self.open_form(&id).await.map_err(about)? {
                return Ok((form, self.read_existing(&id).await?));
            }
            self.pause().await.map_err(about)?;
        }
    }

    /// Fails unless this worker may offer the customer a payment form for the invoice now.
    fn check_payable(&self, invoice: &InvoiceFacts) -> Result<(), ApiError> {
        self.check_time()?;
        check_no_own_charges(invoice)?;
        check_open(invoice)?;
        check_grace_is_over(invoice)?;
        if invoice.status == Some(InvoiceStatus::Paid) {
            return Err(already_paid());
        }
        if invoice.awaits_total() {
            let why = format!("the invoice waits for a person: {}", question(invoice));
            return Err(ApiError::new(Reason::InReview, why));
        }
        let Some(due) = due_invoice(invoice) else {
            return Err(ApiError::new(Reason::NotFound, "this id has no debt yet"));
        };
        let has_running_debit =
            invoice.status == Some(InvoiceStatus::Waiting) && !invoice.customer_attempt;
        if waits_for_lost_payment(invoice) || has_running_debit {
            return Err(processing());
        }
        if invoice.row_closed {
            return Err(from_table());
        }
        let charger = &self.worker.charger;
        let has_row = invoice.source.is_some() || invoice.owner == Some(Owner::Source);
        if has_row && charger.check.as_ref().is_some_and(|check| !check.is_open()) {
            let why = "the invoice comes from a table, and this worker waits for its database, or for the confirmation of its billing.toml";
            return Err(ApiError::new(Reason::Unavailable, why));
        }
        if let Some(source) = &invoice.source {
            if charger.source_name() != Some(source.as_str()) {
                return Err(from_table().advise(CallerAdvice::CallOtherWorker));
            }
        } else if invoice.owner != Some(Owner::Api) {
            // An attempt for an unknown payer would only cancel the invoice's PaymentIntent.
            charger
                .gate
                .provider_customer(&bill_of(&due)?, self.worker.charger.configured_payer())
                .map_err(no_payer)?;
        }
        Ok(())
    }

    /// Cancels the PaymentIntent of a customer attempt whose amount is outdated, so that a new one
    /// can begin. Fails if its bank debit is running.
    ///
    /// For example, the customer has chosen a bank transfer of 80, has got a credit note of 10, and
    /// is back to pay 70.
    async fn end_outdated_attempt(&self, invoice: &InvoiceFacts) -> Result<(), ApiError> {
        let Some(attempt) = &invoice.open_attempt else {
            return Ok(());
        };
        let Some(object_id) = &attempt.object else {
            return Ok(());
        };
        let mut object = v1::ObjectToClose {
            provider_object: object_id.to_string(),
            ..Default::default()
        };
        object.idempotency_key.clone_from(&attempt.idempotency_key);
        object.account = attempt.account.as_ref().map(v1::ProviderAccount::from);
        match self.gate().replace_object(self.client(), &object).await? {
            Closed::NotYet(_) if invoice.debit_running => Err(processing()),
            _ => Ok(()),
        }
    }

    /// Opens the customer attempt in the ledger, and gets its payment form under the lease. Returns
    /// `None` if the invoice has changed or will soon, so that the caller reads it again.
    async fn open_form(&self, id: &InvoiceId) -> Result<Option<PaymentForm>, ApiError> {
        let terms = (&self.gate().customer_terms()).into();
        let opened = self.client().open_customer_attempt(id.as_str(), terms);
        match opened.await {
            Ok(()) => {}
            Err(Failure::Rejected(Rejection::AttemptsUsedUp { .. })) => {
                let why = "the customer has had five payment forms for this invoice in 24 hours";
                return Err(
                    ApiError::new(Reason::TooManyAttempts, why).advise(CallerAdvice::CallLater)
                );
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
        let attempt = lease.open_attempt().map_or(0, |open| open.number);
        let prepared = self
            .while_renewing(&lease, Box::pin(self.prepare_form(id, &lease)))
            .await?;
        let outcome = match prepared {
            // The invoice is WAITING again once the lease has ended.
            FormPreparation::Ready(form) => {
                return Ok(lease.release().await.is_ok().then_some(form));
            }
            FormPreparation::Ended(outcome) => outcome,
            FormPreparation::InvoiceChanged => return Ok(None),
        };
        self.count(&outcome);
        end_lease(lease, &outcome).await;
        match outcome {
            ChargeOutcome::Pending { .. } => Err(processing()),
            ChargeOutcome::Declined { code, reason, .. } => {
                let detail = reason.map_or(code.to_string(), |reason| reason.to_string());
                Err(ApiError {
                    decline_code: Some(code.to_string()),
                    provider: self.provider_error(id, attempt),
                    ..ApiError::new(Reason::PaymentRejected, detail)
                        .advise(CallerAdvice::AskOperator)
                })
            }
            ChargeOutcome::NotHandled { why, .. } | ChargeOutcome::InDoubt { why, .. } => {
                Err(ApiError::new(Reason::Unavailable, why))
            }
            _ => Ok(None),
        }
    }

    /// Lets the gate continue the lease's customer attempt until only the customer's confirmation
    /// is missing. If the payer is unknown, it ends the attempt and fails.
    async fn prepare_form(
        &self,
        id: &InvoiceId,
        lease: &LeaseGuard,
    ) -> Result<FormPreparation, ApiError> {
        let client = self.client();
        let gate = self.gate();
        let invoice = self.read(id).await?;
        let attempt = lease
            .open_attempt()
            .filter(|open| is_customer_attempt(open) && !open.withdrawn);
        let Some(attempt) = attempt else {
            return Ok(FormPreparation::InvoiceChanged);
        };
        let Some(due) = due_invoice(&invoice) else {
            return Ok(FormPreparation::InvoiceChanged);
        };
        let attempt = Attempt::try_from(attempt)?;
        let bill = bill_of(&due)?;
        let customer = match self.form_payer(&invoice, &bill, lease).await {
            FormPayer::Known(customer) => customer,
            FormPayer::Unknown { why } => {
                gate.end_customer_attempt(client, lease, &bill, &attempt)
                    .await;
                return Err(no_payer(why));
            }
            FormPayer::RowChanged => return Ok(FormPreparation::InvoiceChanged),
        };
        let details = invoice.order.as_ref().map_or("", |order| &order.details);
        let offer = gate.offer_to_customer(client, lease, &bill, customer.as_deref(), details);
        Ok(match offer.await {
            Ok(form) => FormPreparation::Ready(form),
            Err(outcome) => FormPreparation::Ended(outcome),
        })
    }

    /// Finds the invoice's customer at the provider. For an invoice from a table, it first checks
    /// the row.
    async fn form_payer(
        &self,
        invoice: &InvoiceFacts,
        bill: &Bill,
        lease: &LeaseGuard,
    ) -> FormPayer {
        let charger = &self.worker.charger;
        let payer = match invoice.owner {
            Some(Owner::Api) => return FormPayer::Known(Some(bill.customer.to_string())),
            Some(Owner::Source) => {
                let checked =
                    within(self.clock(), self.time_left(), charger.payer(bill, lease)).await;
                let Some(payer) = checked.flatten() else {
                    return FormPayer::RowChanged;
                };
                payer
            }
            _ => charger.configured_payer(),
        };
        match charger.gate.provider_customer(bill, payer) {
            Ok(customer) => FormPayer::Known(customer),
            Err(why) => FormPayer::Unknown { why },
        }
    }
}

fn no_payer(why: String) -> ApiError {
    ApiError::new(Reason::NoPaymentMethod, why).advise(CallerAdvice::AskOperator)
}
