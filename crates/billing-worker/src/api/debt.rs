//! The calls that change what is owed and charge nothing: state or correct a debt, record a transfer
//! or credit note, cancel. The ledger decides each of them.

use std::time::Duration;

use billing_client::v1::{self, InvoiceStatus, Owner};
use billing_client::{Failure, Rejection};
use billing_core::{InvoiceId, release};
use billing_gate::{ModeConflict, PayerChoice, PayerPayments, bill_of};

use super::call::Call;
use super::error::{ApiError, NextStep, Reason, already_paid, from_table, processing};
use super::next_step::{
    Debt, check_mode, check_open, differs, due_minor, is_held, status, submitted,
};
use crate::admission::Barred;
use crate::charger::Charger;

/// For the audit log.
const CANCELLED_BY_API: &str = "an application has cancelled it";
/// How long a cancel call waits for the provider. The ledger has the cancellation before that.
const CANCEL_WAIT: Duration = Duration::from_secs(5);

impl Call {
    /// A worker with a test key needs no token, so it must not change real invoices.
    async fn check_may_correct(&self) -> Result<v1::GetLedgerResponse, ApiError> {
        let Charger { client, gate, .. } = &self.worker.charger;
        let ledger = client.ledger(false).await?;
        if ModeConflict::between(gate.is_live(), ledger.live) == Some(ModeConflict::TestOnLive) {
            return Err(ApiError::new(
                Reason::OtherAccount,
                Barred::TestOnLiveLedger.to_string(),
            ));
        }
        self.check_time().map(|()| ledger)
    }

    /// Waits while a worker has the invoice.
    pub async fn state_debt(
        &mut self,
        debt: &Debt,
        replaces_revision: u32,
    ) -> Result<v1::InvoiceBalance, ApiError> {
        let ledger = self.check_may_correct().await?;
        if ledger.release < release::DEBTS {
            return Err(needs_upgrade());
        }
        let mut state = self.state(&debt.invoice).await?;
        check_mode(&state, &self.gate().provider_account())?;
        // A table's customer need not be one of the provider.
        if state.owner() == Owner::Source {
            return Err(from_table().about(&state));
        }
        if state.owner() != Owner::Api || former_payer(&state, debt).is_some() {
            self.default_method(&debt.customer).await?;
        }
        loop {
            let mut statement = v1::DebtStatement::new(debt.to_invoice(), Owner::Api);
            statement.replaces_revision = replaces_revision;
            // No worker ends an attempt of a restored ledger before charges are allowed.
            let waits_for_worker = match status(&state) {
                InvoiceStatus::Processing | InvoiceStatus::Charging => true,
                InvoiceStatus::InDoubt => ledger.charges_allowed,
                _ => false,
            };
            if let Some(former) = former_payer(&state, debt)
                && state.revision == replaces_revision
                && !waits_for_worker
            {
                // After a restore the call repeats a lost correction, and `recover` has looked.
                if ledger.charges_allowed {
                    let looked = self.look_at_payments(former, state.owner()).await;
                    looked.map_err(|error| error.about(&state))?;
                }
                statement.former_customer_id.clone_from(&former.customer_id);
            }
            self.check_time()?;
            let stated = self.client().state_debt(statement).await;
            state = self.state(&debt.invoice).await?;
            let waited = match stated {
                Ok(()) => return Ok(state),
                Err(failure) => match refusal(failure, &state, debt, replaces_revision) {
                    Some(error) => Err(error),
                    None => self.pause().await,
                },
            };
            waited.map_err(|error| error.about(&state))?;
        }
    }

    /// Records the customer's payments if they may explain why a call asks for less than is due: the
    /// debt is 80, a job asks for 50, and only Stripe has the deposit of 30. False: they cannot.
    pub async fn look_for_deposit(
        &self,
        state: &v1::InvoiceBalance,
        asked: &Debt,
    ) -> Result<bool, ApiError> {
        let may_have_one = asked.amount.get().cast_signed() < due_minor(state)
            && matches!(
                status(state),
                InvoiceStatus::Pending | InvoiceStatus::Failed
            )
            && state.owner() == Owner::Api;
        let Some(invoice) = submitted(state).filter(|_| may_have_one) else {
            return Ok(false);
        };
        self.check_may_correct().await?;
        self.look_at_payments(invoice, Owner::Api).await?;
        Ok(true)
    }

    /// Records what the former payer has paid, because no later charge lists their payments. Ana has
    /// paid the 80 in the shop: with that entry the ledger refuses to charge Ben another 80.
    async fn look_at_payments(&self, former: &v1::Invoice, owner: Owner) -> Result<(), ApiError> {
        let Charger { client, gate, .. } = &self.worker.charger;
        let bill = bill_of(former)?;
        let customer = match owner {
            Owner::Api => Some(former.customer_id.clone()),
            Owner::Source => return Err(from_table()),
            _ => gate
                .provider_customer(&bill, PayerChoice::Configured)
                .map_err(|why| {
                    ApiError::new(Reason::InvoiceDiffers, why).advise(NextStep::AskOperator)
                })?,
        };
        // Only test cards are charged without a customer.
        let Some(customer) = customer else {
            return Ok(());
        };
        match gate.record_payments_of(client, &bill, &customer).await {
            Ok(PayerPayments::Nothing | PayerPayments::Recorded) => Ok(()),
            Ok(_) => {
                let why = "a payment for the invoice is running";
                Err(ApiError::new(Reason::PaymentProcessing, why))
            }
            Err(error) => Err(ApiError::new(Reason::Unavailable, error.to_string())),
        }
    }

    /// Answers when the invoice is CANCELLED, or its payment cannot be stopped now.
    pub async fn cancel(
        mut self,
        id: InvoiceId,
        even_if_unknown: bool,
    ) -> Result<v1::InvoiceBalance, ApiError> {
        if self.check_may_correct().await?.release < release::DEBTS && even_if_unknown {
            return Err(needs_upgrade());
        }
        let mut cancel = v1::CancelDebtRequest::default();
        cancel.invoice_id = id.to_string();
        cancel.reason = CANCELLED_BY_API.to_owned();
        cancel.even_if_unknown = even_if_unknown;
        let cancelled = self.client().cancel_debt(cancel).await;
        let refusal = cancelled.err().map(ApiError::from);
        let until = self.clock().monotonic() + CANCEL_WAIT;
        loop {
            let state = self.state(&id).await?;
            check_mode(&state, &self.gate().provider_account())?;
            let waited = match (status(&state), refusal.clone()) {
                (InvoiceStatus::Cancelled, _) | (InvoiceStatus::Waiting, None) => return Ok(state),
                (InvoiceStatus::Paid, _) => Err(already_paid()),
                (InvoiceStatus::Review, _) => check_open(&state),
                (_, Some(refusal)) if refusal.reason == Reason::NotFound => {
                    Err(refusal.advise(NextStep::ConfirmUnknownId))
                }
                (_, Some(refusal)) => Err(refusal),
                (_, None) if self.clock().monotonic() >= until => return Ok(state),
                (_, None) => self.pause().await,
            };
            waited.map_err(|error| error.about(&state))?;
        }
    }

    /// Records a transfer or a credit note. For an unknown id it waits for the debt: after a transfer
    /// of 30, the first charge call for 80 takes 50.
    pub async fn record(
        self,
        mut entry: v1::RecordEntryRequest,
    ) -> Result<v1::InvoiceBalance, ApiError> {
        let id = InvoiceId::new(&entry.invoice_id)?;
        if self.check_may_correct().await?.release >= release::DEBTS {
            entry.awaited.get_or_insert_default().set_owner(Owner::Api);
        }
        let refusal = match self.client().record_entry(entry).await {
            Ok(_) => return self.invoice(&id).await,
            Err(Failure::Rejected(
                refusal @ (Rejection::InvalidArgument { .. } | Rejection::Overloaded { .. }),
            )) => ApiError::new(Reason::EntryRefused, refusal.to_string()),
            Err(failure) => failure.into(),
        };
        Err(refusal.about(&self.state(&id).await?))
    }
}

fn needs_upgrade() -> ApiError {
    let why = "this call works once the upgrade of the cluster is finished";
    ApiError::new(Reason::Unavailable, why)
}

/// The recorded invoice, if `debt` names another customer.
fn former_payer<'a>(state: &'a v1::InvoiceBalance, debt: &Debt) -> Option<&'a v1::Invoice> {
    submitted(state).filter(|known| known.customer_id != debt.customer.as_str())
}

/// Explains why the ledger has not taken `debt`. `None`: it may take it in a moment.
fn refusal(
    failure: Failure,
    state: &v1::InvoiceBalance,
    debt: &Debt,
    replaces_revision: u32,
) -> Option<ApiError> {
    let Failure::Rejected(rejection) = failure else {
        return Some(failure.into());
    };
    match (rejection, status(state)) {
        _ if state.owner() == Owner::Source => Some(from_table()),
        // The customer has paid 80, and the debt is now 70. Only a person refunds the 10.
        (_, InvoiceStatus::Paid) => Some(already_paid().advise(NextStep::AskOperator)),
        (_, InvoiceStatus::Cancelled) => check_open(state).err(),
        (Rejection::WrongStatus { .. }, _) => Some(ApiError::new(
            Reason::Cancelled,
            "the invoice is being cancelled",
        )),
        (Rejection::SubmittedOtherwise { .. }, _) if state.revision != replaces_revision => {
            differs(state, debt)
        }
        (_, InvoiceStatus::Review) => check_open(state).err(),
        (Rejection::AttemptOpen { .. }, InvoiceStatus::Waiting) => {
            let why = "a payment is under way, so only a lower amount is taken now";
            Some(ApiError::new(Reason::PaymentProcessing, why))
        }
        (Rejection::AttemptOpen { .. } | Rejection::HeldByOther { .. }, _) => None,
        _ if is_held(state) => Some(processing()),
        // If a correction is possible, only the look at the former payer's payments was missing.
        (Rejection::SubmittedOtherwise { .. }, _) => {
            differs(state, debt).filter(|it| it.next_step != NextStep::CorrectDebt)
        }
        (rejection, _) => Some(rejection.into()),
    }
}
