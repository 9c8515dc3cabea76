//! The charge call. It asks the ledger for an attempt and makes it, or waits for the attempt of
//! another worker. Its answer always comes from the ledger. `charge_state.rs` decides each action,
//! and this file performs it.

use billing_client::{Failure, Rejection, v1};
use billing_env::within;
use billing_explain::facts::{InvoiceFacts, OrderFacts};
use billing_explain::text::customer_name;
use billing_gate::{ChargeOutcome, LedgerPort, UNKNOWN_CUSTOMER};
use billing_types::{
    AttemptNumber, AuditEvent, IdempotencyKey, InvoiceId, InvoiceStatus, LedgerId, MethodId,
};

use super::call::{RunningCall, due_invoice};
use super::charge_call::{ChargeCall, Charged, Debt};
use super::charge_state::{ChargeAction, ChargeEvent, ChargeState};
use super::checks::check_no_own_charges;
use super::error::{ApiError, Reason, payment_returned};
use super::exact;
use crate::charger::{Handled, end_lease};

impl RunningCall {
    /// Charges the invoice, or waits for the attempt that is running. States the debt if the ledger
    /// lacks it. Succeeds when the invoice is paid, now or before, or its bank debit is running.
    /// Fails after a decline, if the ledger has another debt, or if the call's time ends.
    ///
    /// A call for an exact amount first records what has become of the invoice's payments, and may
    /// search for the customer's deposits. It fails if the invoice is paid, but by no payment of
    /// that amount which the merchant still has.
    pub async fn charge(mut self, call: ChargeCall) -> Result<Charged, ApiError> {
        self.check_metadata_names_no_other_invoice(&call)?;
        let named = call.debt.invoice.clone();
        let call = Box::pin(self.name_instalment(call)).await?;
        let id = &call.debt.invoice;
        let is_instalment = *id != named;
        let mut invoice = self.read(id).await?;
        check_no_own_charges(&invoice).map_err(|error| error.about(&invoice))?;
        if call.exact_amount && Box::pin(self.refresh(id, &invoice)).await? {
            invoice = self.read(id).await?;
        }
        let has_searched =
            call.exact_amount && Box::pin(self.record_deposits(&invoice, &call.debt)).await?;
        if has_searched {
            invoice = self.read(id).await?;
        }
        let mut state = ChargeState::new(&call, &invoice)?;
        if has_searched {
            state.note_search();
        }
        let mut result = self.drive(&call, &mut state, &mut invoice).await;
        if result.is_ok() && invoice.status == Some(InvoiceStatus::Paid) {
            result = if call.exact_amount {
                Box::pin(self.check_exact_payment(&call, &invoice, is_instalment)).await
            } else {
                exact::check_other_money_is_kept(&invoice, call.debt.amount)
            };
        }
        match result {
            Ok(()) => Ok(Charged {
                replayed: match state.granted_after() {
                    Some(attempt) => !self.is_only_request(id, &invoice, attempt).await,
                    None => true,
                },
                payment: exact::payment_of(&invoice, call.debt.amount)
                    .map(|entry| entry.id.to_string()),
                invoice: invoice.into_message(),
            }),
            Err(mut error) => {
                if call.exact_amount && error.reason == Reason::InvoiceDiffers {
                    Box::pin(self.report_higher_call(&call.debt, &invoice)).await?;
                }
                error.replayed =
                    error.reason == Reason::Declined && state.granted_after().is_none();
                if let Some(decline) = state.progress().decline(&invoice)
                    && error.decline_code.is_some()
                {
                    error.provider = self.provider_error(id, decline.attempt.get());
                }
                Err(error.about(&invoice))
            }
        }
    }

    /// Records the refunds and disputes of a paid invoice, or the end of its running debit. Without
    /// webhooks, the ledger may know neither. Returns whether the invoice may have changed.
    async fn refresh(&self, id: &InvoiceId, invoice: &InvoiceFacts) -> Result<bool, ApiError> {
        // After a restore, a payment may wait for the call that states its debt again.
        if invoice.status != Some(InvoiceStatus::Paid) && !invoice.awaits_debt() {
            return self.check_debit(invoice).await;
        }
        self.gate()
            .refresh_payments(self.client(), id, invoice.message())
            .await
            .map_err(|why| {
                let why = format!("cannot read whether the invoice's payment has gone back: {why}");
                ApiError::new(Reason::Unavailable, why)
            })?;
        Ok(true)
    }

    /// Performs the actions of the state machine until the call has its answer. Leaves the last
    /// state in `state` and the last read in `invoice`, also after an error.
    async fn drive(
        &mut self,
        call: &ChargeCall,
        state: &mut ChargeState,
        invoice: &mut InvoiceFacts,
    ) -> Result<(), ApiError> {
        let id = &call.debt.invoice;
        let account = self.gate().provider_account();
        // The call holds each of these until it drops it.
        let mut lock = None;
        let mut slot = None;
        loop {
            // An application may have begun its own charge since the last read.
            check_no_own_charges(invoice)?;
            let event = match state.decide(call, &account, invoice)? {
                ChargeAction::Answer => return Ok(()),
                ChargeAction::StateDebt(debt) => {
                    Box::pin(self.state_debt(&debt, 0)).await?;
                    ChargeEvent::DebtStated
                }
                ChargeAction::LockInvoice => {
                    let (taken, has_waited) = self.lock_invoice(id).await?;
                    lock.replace(taken);
                    ChargeEvent::Locked { has_waited }
                }
                ChargeAction::WaitForSlot => {
                    let (taken, has_waited) = self.wait_for_slot().await?;
                    slot.replace(taken);
                    ChargeEvent::GotSlot { has_waited }
                }
                ChargeAction::ReadCustomer => {
                    ChargeEvent::CustomerRead(self.method_at_provider(call, invoice).await?)
                }
                ChargeAction::Request(debt) => {
                    self.check_time()?;
                    self.request(call, &debt, state, invoice).await?
                }
                ChargeAction::AttemptGranted => {
                    if invoice.object.is_some() {
                        Box::pin(self.close_replaced_object(id)).await?;
                    }
                    self.attempt(id).await?;
                    ChargeEvent::Attempted
                }
                ChargeAction::AttemptStored => {
                    self.check_time()?;
                    self.attempt(id).await?;
                    ChargeEvent::Attempted
                }
                ChargeAction::Pause { keeps_slot } => {
                    if !keeps_slot {
                        drop(slot.take());
                    }
                    self.pause().await?;
                    ChargeEvent::Paused { keeps_slot }
                }
            };
            let must_read = event.outdates_invoice();
            state.apply(event);
            if must_read {
                *invoice = self.read(id).await?;
            }
        }
    }

    /// Fails if the call's metadata has another id than the call under the key of
    /// `--invoice-metadata-key`.
    ///
    /// For example, our payment of 80 for `inv-1` with `order_id=18` would not count for invoice
    /// 18, which another call may then charge too.
    fn check_metadata_names_no_other_invoice(&self, call: &ChargeCall) -> Result<(), ApiError> {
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

    /// Fails unless the paid invoice has a payment of the call's exact amount. Another program's
    /// payment may be a deposit of half, so it counts only if the debt is known to be whole, or if
    /// it names the same instalment as the call.
    async fn check_exact_payment(
        &self,
        call: &ChargeCall,
        invoice: &InvoiceFacts,
        is_instalment: bool,
    ) -> Result<(), ApiError> {
        let payment = exact::payment_of(invoice, call.debt.amount);
        if payment.is_some_and(|payment| payment.own || is_instalment) {
            return Ok(());
        }
        let history = self.client().history(&call.debt.invoice).await?;
        let is_whole = exact::is_whole_debt(invoice, &history);
        if is_whole && payment.is_some() {
            return Ok(());
        }
        Err(exact::paid_otherwise(invoice, call.debt.amount, is_whole))
    }

    /// Whether this call's request is the only one that the ledger has granted since attempt
    /// `after`. False also if the worker cannot read the invoice's history in time.
    ///
    /// For example, our card was declined, and another call's card has then paid the 80. Only that
    /// call may report the payment as new.
    async fn is_only_request(&self, id: &InvoiceId, invoice: &InvoiceFacts, after: u32) -> bool {
        if invoice.attempts == after + 1 {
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
                AuditEvent::ChargeRequested => requests + 1,
                AuditEvent::DebtTakenBack => 0,
                _ => requests,
            });
        requests == 1
    }

    /// Reads the customer at the provider. Returns the call's payment method or else the customer's
    /// default, with the call's mandate. Fails if the provider does not know the customer. Also
    /// fails if there is no method, and the invoice then needs a person.
    async fn method_at_provider(
        &self,
        call: &ChargeCall,
        invoice: &InvoiceFacts,
    ) -> Result<MethodId, ApiError> {
        let customer = &call.debt.customer;
        let default = self.default_method(customer).await?;
        let Some(method) = call.method.clone().or(default) else {
            Box::pin(self.report_missing_method(&call.debt, invoice)).await?;
            let why = format!(
                "customer {} has no default payment method at the provider",
                customer_name(customer.as_str())
            );
            return Err(ApiError::new(Reason::NoPaymentMethod, why));
        };
        Ok(call.with_mandate(method)?)
    }

    /// Asks the ledger for an attempt, and returns its answer as an event. `invoice` is the last
    /// read.
    async fn request(
        &self,
        call: &ChargeCall,
        debt: &Debt,
        state: &ChargeState,
        invoice: &InvoiceFacts,
    ) -> Result<ChargeEvent, ApiError> {
        let method = state.progress().method.as_ref();
        let mut request = v1::RequestChargeRequest {
            invoice: Some(debt.to_invoice()),
            account: Some(self.gate().provider_account()),
            payment_method: method.map(MethodId::to_string).unwrap_or_default(),
            is_default: call.follows_default(),
            ..Default::default()
        };
        if call.exact_amount {
            request.only_amount_minor = call.debt.amount.get().cast_signed();
        }
        request.lowers_debt = state.debt_to_lower(call, invoice).is_some();
        request.caller_retries = call.caller_retries;
        request.details = call.details.encode();
        request.after_attempt = call.after_attempt.map_or(0, |number| number.get());
        match self.client().request_charge(request).await {
            Ok(true) => Ok(ChargeEvent::RequestGranted {
                after: invoice.ended_attempts(),
            }),
            Ok(false) => Ok(ChargeEvent::RequestGotNoAttempt),
            Err(Failure::Unknown(_) | Failure::Rejected(Rejection::SubmittedOtherwise { .. })) => {
                Ok(ChargeEvent::RequestUnclear)
            }
            Err(Failure::Rejected(Rejection::WrongStatus { .. })) => {
                Err(payment_returned(&debt.invoice))
            }
            Err(failure) => Err(failure.into()),
        }
    }

    /// Cancels the invoice's object if the ledger has replaced it, as after a request with other
    /// details or a lower amount. If that fails, the call waits until a worker has cancelled it.
    ///
    /// This must run without the lease: the gate spares an object that awaits a bank transfer only
    /// while the invoice is PENDING or FAILED.
    async fn close_replaced_object(&self, id: &InvoiceId) -> Result<(), ApiError> {
        let invoice = self.read(id).await?;
        if !invoice.closing_object {
            return Ok(());
        }
        let key = IdempotencyKey {
            ledger: LedgerId::new(&self.client().ledger(false).await?.ledger_id)?,
            number: AttemptNumber::new(invoice.attempts.into())?,
            invoice: id.clone(),
        };
        let object = v1::ObjectToClose {
            provider_object: invoice.object_id().to_owned(),
            idempotency_key: key.to_string(),
            account: invoice.last_account.as_ref().map(v1::ProviderAccount::from),
            ..Default::default()
        };
        let closed = self.gate().close_object(self.client(), &object).await;
        tracing::debug!(invoice = %id, ?closed, "tried to cancel the replaced payment");
        Ok(())
    }

    /// Acquires the lease, and makes or continues the attempt of the invoice's order. Does nothing
    /// if another worker has the invoice, if the order needs no attempt any more, or if an object
    /// must be cancelled first. The caller learns the result from the ledger. Fails if the ledger
    /// refuses all charges now.
    async fn attempt(&self, id: &InvoiceId) -> Result<(), ApiError> {
        let Some(lease) = self.lease(id).await? else {
            return Ok(());
        };
        // Reads again, because only under the lease can the amount and the order not change
        // unnoticed. Another worker may also have ended the attempt since the last read.
        let invoice = self.read(id).await?;
        let is_wanted = |order: &OrderFacts| order.requested || lease.open_attempt().is_some();
        let awaits_closing = invoice.closing_object && lease.open_attempt().is_none();
        let follows_order = invoice.order.as_ref().is_some_and(is_wanted)
            && !invoice.customer_attempt
            && !awaits_closing;
        let Some(due) = due_invoice(&invoice).filter(|_| follows_order) else {
            return Ok(());
        };
        let order = invoice.message().order.as_ref();
        let charge = Box::pin(self.worker.charger.charge(&lease, &due, order));
        let Handled::ByGate(outcome) = self.while_renewing(&lease, charge).await else {
            return Ok(());
        };
        self.count(&outcome);
        end_lease(lease, &outcome).await;
        match outcome {
            ChargeOutcome::Refused(
                refusal @ (Rejection::ProviderPaused { .. }
                | Rejection::ChargesNotAllowed
                | Rejection::ClocksDisagree { .. }),
            ) => Err(refusal.into()),
            ChargeOutcome::Declined { code, .. } if code.as_str() == UNKNOWN_CUSTOMER => {
                self.check_debt_is_kept(id, &due.customer_id).await
            }
            _ => Ok(()),
        }
    }

    /// Fails if the ledger has taken the debt back, and with it the refusal of its customer. A read
    /// of the customer would not repeat that refusal, because Stripe still shows a deleted one.
    async fn check_debt_is_kept(&self, id: &InvoiceId, customer: &str) -> Result<(), ApiError> {
        if self.read(id).await?.bill.is_some() {
            return Ok(());
        }
        let why = format!("the provider knows no customer {customer}");
        Err(ApiError::new(Reason::NoPaymentMethod, why))
    }
}
