//! The charge call. It asks the ledger for an attempt and makes it, or waits for the attempt of
//! another worker. Its answer always comes from the ledger. `charge_state.rs` decides each action,
//! and this file performs it.

use billing_client::{Failure, Rejection, v1};
use billing_core::{AuditEvent, InvoiceId, InvoiceStatus, MethodId};
use billing_env::within;
use billing_explain::facts::{InvoiceFacts, OrderFacts};
use billing_explain::text::customer_name;
use billing_gate::{ChargeOutcome, LedgerPort};

use super::call::{RunningCall, due_invoice};
use super::charge_call::{ChargeCall, Charged, Debt};
use super::charge_state::{ChargeAction, ChargeEvent, ChargeState};
use super::error::{ApiError, Reason};
use super::exact;
use crate::charger::{Handled, end_lease};

impl RunningCall {
    /// Charges the invoice, or waits for the attempt that is running. States the debt if the ledger
    /// lacks it. Succeeds when the invoice is paid, now or before, or its bank debit is running.
    /// Fails after a decline, if the ledger has another debt, or if the call's time ends.
    ///
    /// A call for an exact amount may first record the customer's deposits. It fails if the invoice
    /// is paid, but by no payment of that amount.
    pub async fn charge(mut self, call: ChargeCall) -> Result<Charged, ApiError> {
        self.check_metadata_names_no_other_invoice(&call)?;
        let call = Box::pin(self.name_instalment(call)).await?;
        let id = &call.debt.invoice;
        let mut invoice = self.read(id).await?;
        if call.exact_amount && Box::pin(self.record_deposits(&invoice, &call.debt)).await? {
            invoice = self.read(id).await?;
        }
        let mut state = ChargeState::new(&call, &invoice)?;
        let mut result = self.drive(&call, &mut state, &mut invoice).await;
        if result.is_ok() && call.exact_amount && invoice.status == Some(InvoiceStatus::Paid) {
            result = Box::pin(self.check_exact_payment(&call, &invoice)).await;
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
                ChargeAction::ReadRelease => {
                    ChargeEvent::ReleaseRead(self.client().ledger(false).await?.release)
                }
                ChargeAction::ReadCustomer => {
                    ChargeEvent::CustomerRead(self.method_at_provider(call).await?)
                }
                ChargeAction::Request(debt) => {
                    self.check_time()?;
                    let method = state.progress().method.as_ref();
                    self.request(call, &debt, method, invoice.ended_attempts())
                        .await?
                }
                ChargeAction::AttemptGranted => {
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

    /// Fails unless the paid invoice has a payment of the call's exact amount.
    async fn check_exact_payment(
        &self,
        call: &ChargeCall,
        invoice: &InvoiceFacts,
    ) -> Result<(), ApiError> {
        if exact::payment_of(invoice, call.debt.amount).is_some() {
            return Ok(());
        }
        let history = self.client().history(&call.debt.invoice).await?;
        let is_whole = exact::is_whole_debt(invoice, &history);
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
    /// default, with the call's mandate. Fails if the provider does not know the customer.
    async fn method_at_provider(&self, call: &ChargeCall) -> Result<MethodId, ApiError> {
        let customer = &call.debt.customer;
        let default = self.default_method(customer).await?;
        let method = call.method.clone().or(default).ok_or_else(|| {
            let why = format!(
                "customer {} has no default payment method at the provider",
                customer_name(customer.as_str())
            );
            ApiError::new(Reason::NoPaymentMethod, why)
        })?;
        Ok(call.with_mandate(method)?)
    }

    /// Asks the ledger for an attempt, and returns its answer as an event. `ended_attempts` is the
    /// newest attempt that had ended at the last read.
    async fn request(
        &self,
        call: &ChargeCall,
        debt: &Debt,
        method: Option<&MethodId>,
        ended_attempts: u32,
    ) -> Result<ChargeEvent, ApiError> {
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
        match self.client().request_charge(request).await {
            Ok(true) => Ok(ChargeEvent::RequestGranted {
                after: ended_attempts,
            }),
            Ok(false) => Ok(ChargeEvent::RequestGotNoAttempt),
            Err(Failure::Unknown(_) | Failure::Rejected(Rejection::SubmittedOtherwise { .. })) => {
                Ok(ChargeEvent::RequestUnclear)
            }
            Err(failure) => Err(failure.into()),
        }
    }

    /// Acquires the lease, and makes or continues the attempt of the invoice's order. Does nothing
    /// if another worker has the invoice, or if the order needs no attempt any more. The caller
    /// learns the result from the ledger. Fails if the ledger refuses all charges now.
    async fn attempt(&self, id: &InvoiceId) -> Result<(), ApiError> {
        let Some(lease) = self.lease(id).await? else {
            return Ok(());
        };
        // Reads again, because only under the lease can the amount and the order not change
        // unnoticed. Another worker may also have ended the attempt since the last read.
        let invoice = self.read(id).await?;
        let is_wanted = |order: &OrderFacts| order.requested || lease.open_attempt().is_some();
        let follows_order =
            invoice.order.as_ref().is_some_and(is_wanted) && !invoice.customer_attempt;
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
            _ => Ok(()),
        }
    }
}
