//! Handles customer attempts, in which the customer confirms the payment in a form. The gate
//! prepares the invoice's payment object (PaymentIntent) and hands out its client secret. It
//! cancels the object if the customer does not pay in time, and never confirms it in such an
//! attempt.

use std::fmt;

use billing_proto::v1;
use billing_types::{Bill, CUSTOMER_FINGERPRINT, Finality, Fingerprint, ObjectId, Terms, rule};

use super::{ChargeJob, Finding, Gate};
use crate::obstacle::{Obstacle, ObstacleKind};
use crate::outcome::ChargeOutcome;
use crate::payers::{Payer, PayerChoice};
use crate::port::{Account, Attempt, HeldLease, LedgerPort};
use crate::provider::{ChargeDetails, ChargeParams, ReadQuery};

/// What a payment form needs. The secret must be neither stored nor logged, so `Debug` hides it.
#[derive(Clone)]
pub struct PaymentForm {
    pub object: ObjectId,
    pub client_secret: String,
}

impl fmt::Debug for PaymentForm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PaymentForm({})", self.object)
    }
}

/// Whether a gate has opened this attempt so that the customer can pay in a form.
pub fn is_customer_attempt(attempt: &v1::ChargeAttempt) -> bool {
    let terms = attempt.terms.as_ref();
    terms.is_some_and(|terms| terms.fingerprint == CUSTOMER_FINGERPRINT)
}

impl Gate {
    /// Returns the terms with which the ledger opens a customer attempt: the gate's own, with the
    /// fingerprint that marks such an attempt.
    pub fn customer_terms(&self) -> Terms {
        Terms {
            fingerprint: Fingerprint::new(CUSTOMER_FINGERPRINT).expect("a short word"),
            ..self.terms.clone()
        }
    }

    /// Returns the provider's id of the customer who pays this bill. None: the payer is a test card
    /// without a customer. Fails if no payer is known, or if the payer has no such id in live mode.
    pub fn provider_customer(
        &self,
        bill: &Bill,
        payer: PayerChoice,
    ) -> Result<Option<String>, String> {
        match self.chosen_payer(&bill.customer, payer)?.provider_customer {
            // Without the id, the gate could not search for the customer's earlier payments.
            None if self.is_live() => Err(format!(
                "customer {} has no id at the provider: add it to the payers file",
                bill.customer
            )),
            customer => Ok(customer),
        }
    }

    /// Continues the open customer attempt: creates or reuses its payment object, checks for other
    /// payments of the invoice, and returns the object with its client secret. If the customer
    /// cannot pay now, reports the reason to the ledger and returns the outcome as `Err`.
    /// `customer` is the provider's id. `details` are those of the application's charge request
    /// (the order).
    ///
    /// After `Ok` the caller releases the lease. It handles an `Err` like the outcome of
    /// [`Gate::charge`].
    pub async fn offer_to_customer<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        customer: Option<&str>,
        details: &str,
    ) -> Result<PaymentForm, ChargeOutcome> {
        let begun = self
            .begin(ledger, lease, bill, &self.customer_terms())
            .await?;
        let payer = Payer {
            provider_customer: customer.map(str::to_owned),
            ..Payer::NONE
        };
        let (mut params, refusal) = match self.provider.params(bill, &payer) {
            Ok(params) => (params, None),
            Err(refusal) => (ChargeParams::of_any_amount(bill), Some(refusal)),
        };
        let details = ChargeDetails::decode(details).unwrap_or_default();
        self.add_details(bill, Some(&details.without_line_items()), &mut params);
        params.confirm.clear();
        let job = ChargeJob {
            ledger,
            lease,
            bill,
            params: &params,
            customer,
            method: None,
            attempt: &begun.attempt,
            send_until: begun.send_until,
        };
        let finding = match refusal.or_else(|| self.above_maximum(bill, &params)) {
            Some(refusal) => Finding::Refused(refusal, self.finality_unsent(&job)),
            None => match self.payment_form(&job).await {
                Ok(form) => return Ok(form),
                Err(finding) => finding,
            },
        };
        Err(self.settle(&job, finding).await)
    }

    /// Prepares the attempt's object, and reads its client secret.
    async fn payment_form(
        &self,
        job: &ChargeJob<'_, impl LedgerPort>,
    ) -> Result<PaymentForm, Finding> {
        let object = match (self.prepare_object(job).await, &job.attempt.object) {
            (Ok((object, _)), _) => object,
            // The customer has come back: during 3-D Secure, after the send window, or to pay in
            // another way than by transfer. Offer the same object again, because at most one
            // payment succeeds on it.
            (
                Err(
                    Finding::AwaitsCustomer(..)
                    | Finding::AwaitsTransfer(..)
                    | Finding::Confirmable(_),
                ),
                Some(object),
            ) => {
                self.check_no_other_payment(job, Some(object)).await?;
                self.check_still_due(job, None).await?;
                object.clone()
            }
            (Err(Finding::ChargedEarlier(other)), _) => {
                return Err(self.cancel_for_other_payment(job, other).await);
            }
            (Err(finding), _) => return Err(finding),
        };
        let query = ReadQuery::payment_intent(object.as_str());
        let read = self.read_with_secrets(&query).await;
        let secret = read.map_err(Finding::Unclear)?.body["client_secret"].take();
        let missing = || Finding::Unclear(format!("the provider shows no secret of {object}"));
        Ok(PaymentForm {
            client_secret: secret.as_str().ok_or_else(missing)?.to_owned(),
            object,
        })
    }

    /// Ends a customer attempt whose time is over: records its payment, or else cancels its object.
    /// A bank debit that has begun continues, and the gate waits a week for a bank transfer. An
    /// attempt of another provider account stays in doubt.
    pub async fn end_customer_attempt<L: LedgerPort, H: HeldLease>(
        &self,
        ledger: &L,
        lease: &H,
        bill: &Bill,
        attempt: &Attempt,
    ) -> ChargeOutcome {
        if attempt.withdrawn || attempt.account != Some(Account::from(&self.terms)) {
            let why = super::NoSend::Because("only the customer confirms this payment");
            return self.look_up_only(ledger, lease, bill, attempt, why).await;
        }
        let params = ChargeParams::of_any_amount(bill);
        let job = ChargeJob::without_sends(ledger, lease, bill, &params, attempt);
        let found = self.look_up_recorded(attempt, job.context()).await;
        let finding = match (found, &attempt.object) {
            (_, None) => without_object(),
            (Finding::Confirmable(_) | Finding::AwaitsCustomer(..), Some(object)) => {
                if rule!(CustomerObjectCancelledAtProvider) {
                    self.cancel(object, job.context()).await
                } else {
                    Finding::Cancelled(object.clone())
                }
            }
            (finding, Some(_)) => finding,
        };
        self.settle(&job, finding).await
    }
}

/// Returns the finding for a customer attempt without a recorded object. No gate has handed out a
/// client secret then, so no customer can pay.
fn without_object() -> Finding {
    let why = "the customer's payment was not prepared in time";
    Finding::NotHandled(
        Obstacle::brief(ObstacleKind::NotPrepared, why),
        Finality::NoObject,
    )
}
