//! Adds to and reads the journals of invoices: an operator's actions, news about payments, and the
//! movements of money.

use billing_proto::{Failure, v1};

use crate::client::Client;

crate::unary::unary! {
    JournalService {
        Act(ActRequest) -> ActResponse,
        ReportOnPayment(ReportOnPaymentRequest) -> ReportOnPaymentResponse,
        ReportLostChange(ReportLostChangeRequest) -> ReportLostChangeResponse,
        ListMovements(ListMovementsRequest) -> ListMovementsResponse,
    }
}

impl Client {
    /// Records an operator's action on an invoice's money, and returns the invoice's new status.
    /// Safe to repeat.
    pub async fn act(&self, request: v1::ActRequest) -> Result<v1::InvoiceStatus, Failure> {
        Ok(self.change(request).await?.status())
    }

    /// Records what the provider shows about a recorded payment, and returns the invoice's new
    /// status. Safe to repeat.
    pub async fn report_on_payment(
        &self,
        request: v1::ReportOnPaymentRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        Ok(self.change(request).await?.status())
    }

    /// Records the provider's sign that a restore has lost a change of an invoice, and returns the
    /// invoice's new status. Safe to repeat.
    pub async fn report_lost_change(
        &self,
        request: v1::ReportLostChangeRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        Ok(self.change(request).await?.status())
    }

    /// One page of the movements of money, in order of invoice id. Only an empty `next_page_token`
    /// ends the list.
    pub async fn list_movements(
        &self,
        request: v1::ListMovementsRequest,
    ) -> Result<v1::ListMovementsResponse, Failure> {
        self.read(request).await
    }
}
