//! The calls that change the amount owed and charge nothing: state or correct a debt, record a
//! transfer or credit note, cancel. The ledger decides each of them.

use std::time::Duration;

use billing_client::{Failure, Rejection, v1};
use billing_explain::facts::InvoiceFacts;
use billing_gate::{ModeConflict, PayerPayments, bill_of};
use billing_types::{Bill, InvoiceId, InvoiceStatus, Owner};

use super::call::RunningCall;
use super::charge_call::Debt;
use super::checks::{check_mode, check_open, check_same_debt, waits_for_lost_payment};
use super::error::{ApiError, CallerAdvice, Reason, already_paid, from_table, processing};
use crate::admission::Barred;
use crate::charger::Charger;

/// The reason of a cancellation in the audit log.
const CANCELLED_BY_API: &str = "an application has cancelled it";
/// How long a cancel call waits until a worker has stopped the payment at the provider. The ledger
/// has recorded the cancellation before that.
const CANCEL_WAIT: Duration = Duration::from_secs(5);

impl RunningCall {
    /// Reads the ledger's settings. Fails if this worker has a test key and the ledger is live:
    /// such a worker needs no token from its callers, so it must not change real invoices. Also
    /// fails if the call's time is over.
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

    /// Sets or lifts the deferral, and returns the invoice after that.
    pub async fn defer(
        self,
        id: InvoiceId,
        deferral: Option<v1::Deferral>,
    ) -> Result<InvoiceFacts, ApiError> {
        self.check_may_correct().await?;
        self.read_existing(&id).await?;
        let defer = v1::act_request::Action::Defer(v1::DeferAction::new(id.as_str(), deferral));
        let refusal = self.client().act(v1::ActRequest::new(defer)).await.err();
        let invoice = self.read(&id).await?;
        let outcome = match (refusal, invoice.status) {
            (None, _) => Ok(()),
            (Some(_), Some(InvoiceStatus::Paid)) => Err(already_paid()),
            (Some(_), Some(InvoiceStatus::Cancelled)) => check_open(&invoice),
            (Some(refusal), _) => Err(refusal.into()),
        };
        outcome.map_err(|error| error.about(&invoice))?;
        Ok(invoice)
    }

    /// States or corrects the debt, and returns the invoice after that. While a worker has the
    /// invoice, it pauses and tries again. Before it changes the customer, it records the former
    /// customer's payments.
    ///
    /// `replaces_revision` is the revision that a correction replaces, or 0. Fails if the invoice
    /// comes from a table, if the provider does not know a new customer, or if the worker's test or
    /// live mode does not fit.
    pub async fn state_debt(
        &mut self,
        debt: &Debt,
        replaces_revision: u32,
    ) -> Result<InvoiceFacts, ApiError> {
        let ledger = self.check_may_correct().await?;
        let mut invoice = self.read(&debt.invoice).await?;
        check_mode(&invoice, &self.gate().provider_account())?;
        // This comes before the read of the customer, because a table's customer ids need not be
        // the provider's.
        if invoice.owner == Some(Owner::Source) {
            return Err(from_table().about(&invoice));
        }
        // Checks that the provider knows the customer, if that customer is new to this invoice.
        if invoice.owner != Some(Owner::Api) || bill_of_other_customer(&invoice, debt).is_some() {
            self.default_method(&debt.customer).await?;
        }
        loop {
            let mut statement = v1::DebtStatement::new(debt.to_invoice(), v1::Owner::Api);
            statement.replaces_revision = replaces_revision;
            let waits_for_worker = match invoice.status {
                Some(InvoiceStatus::Processing | InvoiceStatus::Charging) => true,
                // No worker ends an attempt of a restored ledger before charges are allowed.
                Some(InvoiceStatus::InDoubt) => ledger.charges_allowed,
                _ => false,
            };
            if let Some(former) = bill_of_other_customer(&invoice, debt)
                && invoice.revision == replaces_revision
                && !waits_for_worker
            {
                // After a restore the call repeats a lost correction, and `recover` has searched
                // for the payments already.
                if ledger.charges_allowed {
                    self.record_payments(former, invoice.owner)
                        .await
                        .map_err(|error| error.about(&invoice))?;
                }
                statement.former_customer_id = former.customer.to_string();
            }
            self.check_time()?;
            let stated = self.client().state_debt(statement).await;
            invoice = self.read(&debt.invoice).await?;
            let waited = match stated {
                Ok(()) => return Ok(invoice),
                Err(failure) => match lasting_refusal(failure, &invoice, debt, replaces_revision) {
                    Some(error) => Err(error),
                    None => self.pause().await,
                },
            };
            waited.map_err(|error| error.about(&invoice))?;
        }
    }

    /// Tells the ledger that a charge call has found no payment method, and states the debt `asked`
    /// if the invoice has none. Does nothing if the cluster cannot take that from this worker. Fails
    /// if the cluster does not answer, so that the caller repeats its call.
    pub(super) async fn report_missing_method(
        &self,
        asked: &Debt,
        invoice: &InvoiceFacts,
    ) -> Result<(), ApiError> {
        let ledger = self.client().ledger(false).await?;
        let conflict = ModeConflict::between(self.gate().is_live(), ledger.live);
        if conflict == Some(ModeConflict::TestOnLive) {
            return Ok(());
        }
        let debt = invoice
            .bill
            .clone()
            .map_or_else(|| asked.to_invoice(), v1::Invoice::from);
        let mut statement = v1::DebtStatement::new(debt, v1::Owner::Api);
        statement.lacks_payment_method = true;
        match self.client().state_debt(statement).await {
            Err(Failure::Rejected(full @ Rejection::Overloaded { .. })) => Err(full.into()),
            // Any other refusal means that the invoice has changed since the read.
            Ok(()) | Err(Failure::Rejected(_)) => Ok(()),
            Err(failure) => Err(failure.into()),
        }
    }

    /// Searches the provider for the customer's payments of the invoice, and records them. Does so
    /// only if the call asks for less than is due, and the invoice is PENDING or FAILED and was
    /// stated through the API. Returns whether it has searched. Fails if such a payment is still
    /// running.
    ///
    /// For example, the debt is 80, a job asks for 50, and only Stripe knows of a deposit of 30.
    pub async fn record_deposits(
        &self,
        invoice: &InvoiceFacts,
        asked: &Debt,
    ) -> Result<bool, ApiError> {
        let may_have_one = asked.amount.get() < invoice.sums().due
            && matches!(
                invoice.status,
                Some(InvoiceStatus::Pending | InvoiceStatus::Failed)
            )
            && invoice.owner == Some(Owner::Api)
            && self.gate().checks_earlier_payments();
        let Some(bill) = invoice.bill.as_ref().filter(|_| may_have_one) else {
            return Ok(false);
        };
        self.check_may_correct().await?;
        self.record_payments(bill, invoice.owner).await?;
        Ok(true)
    }

    /// Searches the provider for the payments that the bill's customer has made for it, and records
    /// them. Fails if such a payment is still running.
    ///
    /// For example, Ana has paid the 80 in the shop, and a correction gives the invoice to Ben.
    /// With her payment recorded, the ledger refuses to charge Ben another 80.
    async fn record_payments(&self, bill: &Bill, owner: Option<Owner>) -> Result<(), ApiError> {
        let Charger { client, gate, .. } = &self.worker.charger;
        // Checks the bill against this version's bounds.
        let bill = bill_of(&bill.clone().into())?;
        let customer = match owner {
            Some(Owner::Api) => Some(bill.customer.to_string()),
            Some(Owner::Source) => return Err(from_table()),
            _ => gate
                .provider_customer(&bill, self.worker.charger.configured_payer())
                .map_err(|why| {
                    ApiError::new(Reason::InvoiceDiffers, why).advise(CallerAdvice::AskOperator)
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

    /// Cancels the invoice in the ledger, and returns it once it is CANCELLED. Returns it in
    /// another status if its payment cannot be stopped now, or was not stopped within
    /// `CANCEL_WAIT`.
    ///
    /// Fails if the invoice is paid or in review. An unknown id fails too, unless `even_if_unknown`
    /// is set, which cancels that id.
    pub async fn cancel(
        mut self,
        id: InvoiceId,
        even_if_unknown: bool,
    ) -> Result<InvoiceFacts, ApiError> {
        self.check_may_correct().await?;
        let cancel = v1::CancelDebtRequest {
            invoice_id: id.to_string(),
            reason: CANCELLED_BY_API.to_owned(),
            even_if_unknown,
            ..Default::default()
        };
        let refusal = self
            .client()
            .cancel_debt(cancel)
            .await
            .err()
            .map(ApiError::from);
        let until = self.clock().monotonic() + CANCEL_WAIT;
        loop {
            let invoice = self.read(&id).await?;
            check_mode(&invoice, &self.gate().provider_account())?;
            let waited = match (invoice.status, refusal.clone()) {
                (Some(InvoiceStatus::Cancelled), _) | (Some(InvoiceStatus::Waiting), None) => {
                    return Ok(invoice);
                }
                (Some(InvoiceStatus::Paid), _) => Err(already_paid()),
                (Some(InvoiceStatus::Review), _) => check_open(&invoice),
                (_, Some(refusal)) if refusal.reason == Reason::NotFound => {
                    Err(refusal.advise(CallerAdvice::ConfirmUnknownId))
                }
                (_, Some(refusal)) => Err(refusal),
                (_, None) if self.clock().monotonic() >= until => return Ok(invoice),
                (_, None) => self.pause().await,
            };
            waited.map_err(|error| error.about(&invoice))?;
        }
    }

    /// Records a transfer or a credit note, and returns the invoice after that. For an unknown id,
    /// the ledger keeps the entry until the debt is stated.
    ///
    /// For example, after a transfer of 30, the first charge call for 80 takes 50.
    ///
    /// A repeat changes nothing, and is refused if an operator has struck or undone the entry.
    pub async fn record(self, mut action: v1::RecordAction) -> Result<InvoiceFacts, ApiError> {
        let entry = action.entry.get_or_insert_default();
        let id = InvoiceId::new(&entry.invoice_id)?;
        self.check_may_correct().await?;
        entry
            .awaited
            .get_or_insert_default()
            .set_owner(v1::Owner::Api);
        let request = v1::ActRequest::new(v1::act_request::Action::Record(action));
        let refusal = match self.client().act(request).await {
            Ok(_) => return self.read_existing(&id).await,
            Err(Failure::Rejected(Rejection::InvalidArgument { field, .. }))
                if field == "confirmed" =>
            {
                let why = "an operator has struck or undone the entry with this id";
                ApiError::new(Reason::EntryRefused, why)
            }
            Err(Failure::Rejected(
                refusal @ (Rejection::InvalidArgument { .. } | Rejection::Overloaded { .. }),
            )) => ApiError::new(Reason::EntryRefused, refusal.to_string()),
            Err(failure) => failure.into(),
        };
        Err(refusal.about(&self.read(&id).await?))
    }
}

/// Returns the recorded bill, if it has another customer than `debt`.
fn bill_of_other_customer<'a>(invoice: &'a InvoiceFacts, debt: &Debt) -> Option<&'a Bill> {
    invoice
        .bill
        .as_ref()
        .filter(|known| known.customer != debt.customer)
}

/// Returns the error for a statement of `debt` that has failed. Returns `None` if the ledger may
/// accept it in a moment. `invoice` was read after the failure.
fn lasting_refusal(
    failure: Failure,
    invoice: &InvoiceFacts,
    debt: &Debt,
    replaces_revision: u32,
) -> Option<ApiError> {
    let Failure::Rejected(rejection) = failure else {
        return Some(failure.into());
    };
    match (rejection, invoice.status) {
        _ if invoice.owner == Some(Owner::Source) => Some(from_table()),
        // A call cannot correct a paid invoice. If the customer has paid 80, and the debt is now
        // 70, only a person refunds the 10.
        (_, Some(InvoiceStatus::Paid)) => Some(already_paid().advise(CallerAdvice::AskOperator)),
        (_, Some(InvoiceStatus::Cancelled)) => check_open(invoice).err(),
        (Rejection::WrongStatus { .. }, _) => Some(ApiError::new(
            Reason::Cancelled,
            "the invoice is being cancelled",
        )),
        (Rejection::SubmittedOtherwise { .. }, _) if invoice.revision != replaces_revision => {
            check_same_debt(invoice, debt).err()
        }
        (_, Some(InvoiceStatus::Review)) => check_open(invoice).err(),
        (Rejection::AttemptOpen { .. }, Some(InvoiceStatus::Waiting)) => {
            let why = "a payment is under way, so only a lower amount is taken now";
            Some(ApiError::new(Reason::PaymentProcessing, why))
        }
        (Rejection::AttemptOpen { .. } | Rejection::HeldByOther { .. }, _) => None,
        _ if waits_for_lost_payment(invoice) => Some(processing()),
        // If a correction is possible, the statement has only lacked the search for the former
        // customer's payments. The next one has it.
        (Rejection::SubmittedOtherwise { .. }, _) => check_same_debt(invoice, debt)
            .err()
            .filter(|error| error.next_step != CallerAdvice::CorrectDebt),
        (rejection, _) => Some(rejection.into()),
    }
}
