//! Returns the PaymentIntent that answers a job's charge call. A job books every such answer as its
//! money, so Stripe must show that it is the payment for which the job has asked.

use std::collections::BTreeSet;

use billing_client::v1;
use billing_explain::facts::InvoiceFacts;
use billing_gate::{ReadQuery, amount_from_stripe};
use billing_types::limits::REPEAT_KEYS_MAX;
use billing_types::{InvoiceStatus, Money};
use serde_json::Value;

use super::call::RunningCall;
use super::charge_call::{ChargeCall, Charged, Debt};
use super::error::{ApiError, CallerAdvice, Reason};
use super::job_reads::AnswerForm;

/// The statuses of a payment that may still succeed. API versions before 2019-02-11 say
/// `requires_source_action`.
const RUNNING: [&str; 3] = ["processing", "requires_action", "requires_source_action"];
/// Stripe's limit for a metadata key, in characters.
const KEY_CHARS_MAX: usize = 40;
/// Stands for the description among the keys that differ.
const DESCRIPTION: &str = "description";

impl RunningCall {
    /// Reads the PaymentIntent of a charge call that has succeeded. Fails unless it has succeeded
    /// or is running, for the call's customer and amount. If it has other metadata than the call,
    /// or is another program's and has another description, the ledger records that first.
    pub async fn payment_for_job(
        &self,
        call: &ChargeCall,
        charged: Charged,
        form: &AnswerForm,
    ) -> Result<Value, ApiError> {
        let invoice = InvoiceFacts::from(charged.invoice);
        let is_paid = invoice.status == Some(InvoiceStatus::Paid);
        let id = if is_paid {
            charged.payment
        } else {
            invoice.object.as_ref().map(ToString::to_string)
        };
        let id = id.ok_or_else(not_shown)?;
        let read = self.read_in_form(ReadQuery::payment_intent(&id), form);
        let intent = read.await.map_err(|_| not_shown())?.body;
        check_payment(&intent, &id, &call.debt, is_paid)?;
        let is_ours = invoice.entry(&id).is_none_or(|payment| payment.own);
        let keys = self.differing_keys(call, &intent, &id, is_ours).await?;
        if keys.is_empty() {
            return Ok(intent);
        }
        let report = v1::ReportRepeatRequest {
            invoice_id: invoice.invoice_id().to_owned(),
            digest: match call.details.description().filter(|_| !is_ours) {
                Some(description) => call.details.metadata_digest(&format!("{id} {description}")),
                None => call.details.metadata_digest(&id),
            },
            payment_id: id,
            metadata_keys: keys
                .iter()
                .take(REPEAT_KEYS_MAX)
                .map(|key| printable(key))
                .collect(),
        };
        self.client().report_repeat(report).await?;
        Ok(intent)
    }

    /// Returns the metadata keys under which the call differs from the call that has paid.
    ///
    /// The merchant may have changed the PaymentIntent's metadata since. Its charge keeps the
    /// earlier values, so a key counts only if it differs there too.
    ///
    /// For another program's payment, the description counts as a key. For example, the shop has
    /// taken 40 as "Deposit", and the job asks for the other 40 as "Balance".
    async fn differing_keys(
        &self,
        call: &ChargeCall,
        intent: &Value,
        id: &str,
        is_ours: bool,
    ) -> Result<BTreeSet<String>, ApiError> {
        let differing = |payment: &Value| {
            let mut keys = call.details.differing_metadata(payment);
            let asked = call.details.description().unwrap_or_default();
            if !is_ours && asked != payment[DESCRIPTION].as_str().unwrap_or_default() {
                keys.insert(DESCRIPTION.to_owned());
            }
            keys
        };
        let mut keys = differing(intent);
        // The call has this key or `invoice_id`, and both name the invoice.
        if let Some(key) = &self.gate().looks().invoice_key {
            keys.remove(key.as_str());
        }
        if keys.is_empty() {
            return Ok(keys);
        }
        let query = ReadQuery::payment_intent(id).expanding(&["latest_charge"]);
        let charge = self.forward(&query).await?.body["latest_charge"].take();
        if charge.is_object() {
            let of_charge = differing(&charge);
            keys.retain(|key| of_charge.contains(key));
        }
        Ok(keys)
    }
}

/// Fails unless the PaymentIntent is the call's own: it has succeeded or is running, belongs to no
/// other customer, and has the call's amount. `is_paid`: the ledger shows it as succeeded.
fn check_payment(intent: &Value, id: &str, asked: &Debt, is_paid: bool) -> Result<(), ApiError> {
    let status = intent["status"].as_str().unwrap_or_default();
    if status != "succeeded" && (is_paid || !RUNNING.contains(&status)) {
        return Err(not_shown());
    }
    // A guest's payment has no customer.
    let customer = &intent["customer"];
    let payer = customer.as_str().or(customer["id"].as_str());
    if let Some(payer) = payer.filter(|payer| *payer != asked.customer.as_str()) {
        let why = format!(
            "the invoice's payment {id} is by {payer}, and this call is for {}. If that payment is \
             meant for this invoice, book the invoice as paid. If it is for another debt with the \
             same id, charge this debt under an id that only it has",
            asked.customer
        );
        return Err(ApiError::new(Reason::AlreadyPaid, why).advise(CallerAdvice::AskOperator));
    }
    // For example, a debit of the remaining 50 is running, and this call asks for all 80.
    let amount = intent["amount"].as_u64().unwrap_or(0);
    let paid = amount_from_stripe(amount, asked.currency.as_str());
    if paid != Some(asked.amount.get()) {
        let paid = paid.map_or("another amount".to_owned(), |minor| {
            Money::new(minor, asked.currency).to_string()
        });
        let why = format!("the invoice's payment \"{id}\" is for {paid}");
        return Err(ApiError::new(Reason::PaymentProcessing, why));
    }
    Ok(())
}

fn not_shown() -> ApiError {
    let why = "Stripe does not show the payment as succeeded or processing now";
    ApiError::new(Reason::Unresolved, why)
}

/// Returns a metadata key within the ledger's bounds.
fn printable(key: &str) -> String {
    key.chars()
        .take(KEY_CHARS_MAX)
        .map(|letter| if letter.is_control() { '?' } else { letter })
        .collect()
}
