//! Implements the gate's `LedgerPort` and `HeldLease` with `billing-client`. If the cluster's reply
//! is unreadable, the outcome of the command is unknown.

use std::time::Duration;

use billing_client::{Client, LeaseGuard};
use billing_core::{
    AccountId, Bill, Detail, FencingToken, Fingerprint, IdempotencyKey, InvoiceId, InvoiceStatus,
    ObjectId, OutOfBounds, Outcome, ProviderId, Rejection, SubmitInvoice, Terms, WallTime,
};
use billing_proto::{Failure, convert, v1};
use tonic::Status;

use crate::port::{Account, Attempt, BegunAttempt, HeldLease, LedgerPort};

impl LedgerPort for Client {
    async fn begin(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        terms: &Terms,
    ) -> Result<BegunAttempt, Failure> {
        let begun = self
            .begin_charge(invoice.as_str(), token, Some(terms.into()))
            .await?;
        let attempt = Attempt::try_from(&begun.attempt).map_err(unreadable)?;
        let send_until = begun.sent_at + Duration::from_millis(begun.attempt.send_within_ms);
        Ok(BegunAttempt {
            attempt,
            send_until,
        })
    }

    async fn attach(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        object: &ObjectId,
    ) -> Result<ObjectId, Failure> {
        let recorded = self
            .attach_provider_object(invoice.as_str(), token, object.as_str())
            .await?;
        ObjectId::new(&recorded).map_err(unreadable)
    }

    async fn settle(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        key: &IdempotencyKey,
        outcome: Outcome,
    ) -> Result<InvoiceStatus, Failure> {
        let key = key.to_string();
        let id = invoice.as_str();
        let status = match self.settle_charge(id, token, &key, &outcome).await {
            // A node of the first release finds no outcome in the request.
            Err(Failure::Rejected(Rejection::InvalidArgument { field, .. }))
                if field == "outcome" && outcome.needs_second_release() =>
            {
                let older = outcome.in_first_release();
                self.settle_charge(id, token, &key, &older).await?
            }
            settled => settled?,
        };
        convert::status_from_wire(status.into()).map_err(unreadable)
    }

    async fn is_struck(&self, invoice: &InvoiceId, payment: &ObjectId) -> Result<bool, Failure> {
        let read = self.get_invoice(invoice.as_str(), false).await?;
        Ok(read.struck_references.contains(&payment.to_string()))
    }

    async fn postpone(
        &self,
        invoice: &InvoiceId,
        token: FencingToken,
        reason: &Detail,
        retry_in: Duration,
    ) -> Result<InvoiceStatus, Failure> {
        let status = self
            .postpone_invoice(invoice.as_str(), token, reason.as_str(), retry_in)
            .await?;
        convert::status_from_wire(status.into()).map_err(unreadable)
    }
}

impl HeldLease for LeaseGuard {
    fn token(&self) -> FencingToken {
        self.token()
    }

    fn is_valid(&self) -> bool {
        self.is_valid()
    }

    fn nothing_in_flight(&self) -> bool {
        self.open_attempt()
            .is_some_and(|attempt| attempt.look_up_in_ms == 0)
    }
}

impl TryFrom<&v1::ChargeAttempt> for Attempt {
    type Error = OutOfBounds;

    fn try_from(attempt: &v1::ChargeAttempt) -> Result<Attempt, OutOfBounds> {
        let object = attempt.provider_object.as_str();
        Ok(Attempt {
            key: IdempotencyKey::parse(&attempt.idempotency_key)?,
            closing: attempt.state() == v1::AttemptState::Closing && !attempt.withdrawn,
            withdrawn: attempt.withdrawn,
            object: if object.is_empty() {
                None
            } else {
                Some(ObjectId::new(object)?)
            },
            taken_over: attempt.taken_over,
            keeps_declines: attempt.terms.as_ref().is_some_and(|terms| terms.sticky),
            account: attempt.terms.as_ref().map(account).transpose()?,
        })
    }
}

fn account(terms: &v1::ChargeTerms) -> Result<Account, OutOfBounds> {
    Ok(Account::new(
        ProviderId::new(&terms.provider)?,
        AccountId::new(&terms.account)?,
        terms.live,
        &Fingerprint::new(&terms.fingerprint)?,
    ))
}

/// Reads the bill out of a gRPC message.
pub fn bill_of(invoice: &v1::Invoice) -> Result<Bill, OutOfBounds> {
    let submitted = SubmitInvoice::try_from(invoice.clone())?;
    Ok(Bill {
        invoice: submitted.invoice,
        customer: submitted.customer,
        amount: submitted.amount,
        currency: submitted.currency,
        due_at: submitted.due_at.unwrap_or(WallTime(0)),
        priority: submitted.priority,
    })
}

fn unreadable(error: OutOfBounds) -> Failure {
    Failure::Unknown(Status::data_loss(format!(
        "the cluster's reply is unreadable: {error}"
    )))
}
