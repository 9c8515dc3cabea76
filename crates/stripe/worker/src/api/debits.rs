//! Ends the wait for a bank debit as soon as a job's call or read shows that the debit is over. The
//! job can then charge another payment method at once, also without webhooks.

use billing_explain::facts::InvoiceFacts;
use billing_gate::{ATTEMPT_METADATA_KEYS, Attempt, ReadQuery, bill_of};
use billing_types::{IdempotencyKey, InvoiceId, InvoiceStatus, ObjectId};
use serde_json::Value;

use super::call::{RunningCall, due_invoice};
use super::error::ApiError;
use crate::charger::end_lease;

/// The statuses of a PaymentIntent whose payment has failed, and that of a failed charge. API
/// versions before 2019-02-11 say `requires_source`.
const FAILED: [&str; 4] = [
    "requires_payment_method",
    "requires_source",
    "canceled",
    "failed",
];
/// Stripe's largest page.
const LISTED_MAX: usize = 100;

impl RunningCall {
    /// Reads the invoice's running debit at the provider, and records its end. Returns whether the
    /// invoice may have changed. After a failed read, the debit counts as running.
    pub async fn check_debit(&self, invoice: &InvoiceFacts) -> Result<bool, ApiError> {
        let Some(object) = running_debit(invoice) else {
            return Ok(false);
        };
        let query = ReadQuery::payment_intent(object.as_str());
        let has_ended = self
            .gate()
            .read(&query)
            .await
            .is_ok_and(|read| has_failed(&read.body) || read.body["status"] == "succeeded");
        if has_ended {
            self.end_debit(invoice).await?;
        }
        Ok(has_ended)
    }

    /// Ends each running debit that the answer to a read shows as failed. The answer is a
    /// PaymentIntent, a charge, or a list of them.
    pub async fn end_failed_debits(&self, answer: &Value) -> Result<(), ApiError> {
        let listed = answer["data"].as_array().into_iter().flatten();
        let (objects, invoices): (Vec<_>, Vec<_>) = listed
            .take(LISTED_MAX)
            .chain([answer])
            .filter_map(failed_payment)
            .unzip();
        let ids: Vec<_> = invoices.iter().map(InvoiceId::as_str).collect();
        let known = self.client().get_balances(&ids, false).await?;
        for message in known.into_iter().flatten() {
            let invoice = InvoiceFacts::from(message);
            if running_debit(&invoice).is_some_and(|object| objects.contains(&object.as_str())) {
                self.end_debit(&invoice).await?;
            }
        }
        Ok(())
    }

    /// Looks the debit up again under the invoice's lease, and reports its end. An earlier read
    /// proves nothing, because the next attempt may have confirmed the same PaymentIntent since.
    ///
    /// Does nothing if another worker has the invoice, or until a restored cluster allows charges.
    async fn end_debit(&self, waiting: &InvoiceFacts) -> Result<(), ApiError> {
        let (Some(id), Some(awaited)) = (&waiting.id, &waiting.open_attempt) else {
            return Ok(());
        };
        if !self.client().ledger(false).await?.charges_allowed {
            return Ok(());
        }
        let Some(lease) = self.lease(id).await? else {
            return Ok(());
        };
        let invoice = self.read(id).await?;
        // The customer may have come back to the payment form, to try another method.
        let open = lease
            .open_attempt()
            .filter(|open| open.number == awaited.number.get() && !invoice.has_payment_form());
        let (Some(open), Some(due)) = (open, due_invoice(&invoice)) else {
            return Ok(());
        };
        let attempt = Attempt::try_from(open)?;
        let bill = bill_of(&due)?;
        let gate = self.gate();
        let client = self.client();
        let ending = Box::pin(async {
            if invoice.customer_attempt {
                Some(
                    gate.end_customer_attempt(client, &lease, &bill, &attempt)
                        .await,
                )
            } else {
                gate.end_debit(client, &lease, &bill, &attempt).await
            }
        });
        match self.while_renewing(&lease, ending).await {
            Some(outcome) => {
                self.count(&outcome);
                end_lease(lease, &outcome).await;
            }
            None => {
                lease.release().await?;
            }
        }
        Ok(())
    }
}

/// Returns the PaymentIntent of the bank debit for which the invoice is WAITING.
fn running_debit(invoice: &InvoiceFacts) -> Option<&ObjectId> {
    let is_running = invoice.status == Some(InvoiceStatus::Waiting) && !invoice.has_payment_form();
    let attempt = invoice.open_attempt.as_ref().filter(|_| is_running)?;
    attempt.object.as_ref()
}

fn has_failed(payment: &Value) -> bool {
    FAILED.iter().any(|status| payment["status"] == *status)
}

/// Returns the id of the PaymentIntent and that of the invoice, for a PaymentIntent or a charge of
/// billingd that has failed.
fn failed_payment(payment: &Value) -> Option<(&str, InvoiceId)> {
    let intent = payment.get("payment_intent").unwrap_or(payment);
    let object = intent.as_str().or(intent["id"].as_str())?;
    let mut names = ATTEMPT_METADATA_KEYS.into_iter();
    let key = names.find_map(|name| payment["metadata"][name].as_str())?;
    let key = IdempotencyKey::parse(key).ok()?;
    has_failed(payment).then_some((object, key.invoice))
}
