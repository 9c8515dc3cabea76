//! Gives a job's call the id of its instalment, if the worker makes ids from several metadata keys.
//! The gate has the rules.

use billing_gate::InstalmentError;

use super::call::RunningCall;
use super::charge_call::ChargeCall;
use super::error::{ApiError, CallerAdvice, Reason};

impl RunningCall {
    /// Returns a job's call with the id under which it is charged. Any other call names its invoice
    /// by itself, and stays as it is.
    pub(super) async fn name_instalment(
        &self,
        mut call: ChargeCall,
    ) -> Result<ChargeCall, ApiError> {
        if call.exact_amount {
            call.debt.invoice = self
                .gate()
                .invoice_of_call(self.client(), &call.debt.invoice, &mut call.details)
                .await?;
        }
        Ok(call)
    }
}

impl From<InstalmentError> for ApiError {
    fn from(error: InstalmentError) -> ApiError {
        match error {
            InstalmentError::Invalid(why) => ApiError::new(Reason::InvalidRequest, why),
            InstalmentError::Unassigned(why) => {
                ApiError::new(Reason::InvoiceDiffers, why).advise(CallerAdvice::AskOperator)
            }
            InstalmentError::Ledger(failure) => failure.into(),
            other => ApiError::new(Reason::Unavailable, other.to_string()),
        }
    }
}
