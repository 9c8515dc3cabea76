//! Lists an invoice for a person when a job asks for more than a call has lowered its debt to.
//!
//! For example, 68 are declined, a queue delivers an older call for 51, and that call pays. The
//! job's next call for 68 is refused, and 17 stay unpaid. But after a real discount, a late copy of
//! the call for 68 looks the same, so only a person knows which amount is owed.

use billing_client::v1;
use billing_explain::facts::InvoiceFacts;
use billing_gate::ChargeDetails;
use billing_types::InvoiceStatus;
use billing_types::order::HIGHER_AMOUNT_KEY;

use super::call::RunningCall;
use super::charge_call::Debt;
use super::error::ApiError;

impl RunningCall {
    /// Reports a job's refused call to the ledger if it asks for more than a lowered debt that is
    /// paid, or is being paid. The ledger asks once for each amount.
    pub(super) async fn report_higher_call(
        &self,
        asked: &Debt,
        invoice: &InvoiceFacts,
    ) -> Result<(), ApiError> {
        let Some(payment) = lower_payment(invoice, asked) else {
            return Ok(());
        };
        let call = format!("{HIGHER_AMOUNT_KEY} {}", asked.amount.get());
        let report = v1::ReportRepeatRequest {
            invoice_id: asked.invoice.to_string(),
            payment_id: payment.to_owned(),
            digest: ChargeDetails::default().metadata_digest(&call),
            metadata_keys: vec![HIGHER_AMOUNT_KEY.to_owned()],
        };
        self.client().report_repeat(report).await?;
        Ok(())
    }
}

/// Returns the payment of a debt that a job has lowered below `asked`. It may still be running.
fn lower_payment<'a>(invoice: &'a InvoiceFacts, asked: &Debt) -> Option<&'a str> {
    let known = invoice.bill.as_ref()?;
    // Only a job's lower amount gives a debt that calls have stated a second revision.
    let is_lowered = invoice.message().order.as_ref()?.stated_by_request && invoice.revision > 1;
    let is_higher = known.customer == asked.customer
        && known.currency == asked.currency
        && known.amount < asked.amount;
    if !is_lowered || !is_higher {
        return None;
    }
    if invoice.status == Some(InvoiceStatus::Paid) {
        invoice.payments.last().map(|payment| payment.as_str())
    } else {
        let attempt = invoice.open_attempt.as_ref()?;
        let object = attempt.object.as_ref().map(|object| object.as_str());
        Some(object.unwrap_or(&attempt.idempotency_key))
    }
}
