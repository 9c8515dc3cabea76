//! Adds to and reads the journals of invoices: an operator's actions, news about payments, and the
//! movements of money. If a node runs a release (a cluster version) without journals, the client
//! uses the calls of that release where they mean the same.

use billing_proto::v1::act_request::Action;
use billing_proto::{Failure, v1};
use billing_types::ReportOnPayment;

use crate::{
    balances::{if_known, needs_upgrade, out_of_bounds},
    calls::Repeat,
    client::Client,
};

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
    ///
    /// Until the cluster is upgraded, it keeps no typed day, and refuses a version, an undo, a
    /// correction, an answer, `even_if_paid`, and a split with `even_if_unknown`.
    pub async fn act(&self, request: v1::ActRequest) -> Result<v1::InvoiceStatus, Failure> {
        if let Some(response) = if_known(self.change(request.clone()).await)? {
            return Ok(response.status());
        }
        match request.action.filter(|_| request.version.is_none()) {
            Some(Action::Record(record)) if !record.even_if_paid => {
                self.record_entry(record.entry.unwrap_or_default()).await
            }
            Some(Action::Strike(strike)) => Ok(self.change(strike).await?.status()),
            Some(Action::Resolve(resolve)) => Ok(self.change(resolve).await?.status()),
            Some(Action::Cancel(cancel)) => {
                let reason = v1::StopReason::Unspecified;
                let mut debt =
                    v1::CancelDebtRequest::new(&cancel.invoice_id, &cancel.reason, reason);
                debt.even_if_unknown = cancel.even_if_unknown;
                self.cancel_debt(debt).await
            }
            Some(Action::Split(split)) if !split.even_if_unknown => {
                let request = v1::SplitPaymentRequest::new(
                    &split.invoice_id,
                    &split.entry_id,
                    &split.to_invoice_id,
                    split.amount_minor,
                );
                self.split_payment(request).await
            }
            _ => Err(needs_upgrade("this action")),
        }
    }

    /// Records what the provider shows about a recorded payment, and returns the invoice's new
    /// status. Safe to repeat.
    ///
    /// Until the cluster is upgraded, a win or a failure strikes its entry, and other news is
    /// refused. Send that only for an invoice whose `journal` is set.
    pub async fn report_on_payment(
        &self,
        request: v1::ReportOnPaymentRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        if let Some(response) = if_known(self.change(request.clone()).await)? {
            return Ok(response.status());
        }
        let report = ReportOnPayment::try_from(request).map_err(out_of_bounds)?;
        let reversal = report.news.reversal(&report.payment);
        let (entry, evidence) = reversal.ok_or_else(|| needs_upgrade("ReportOnPayment"))?;
        self.strike_payment(report.invoice.as_str(), entry.as_str(), evidence.as_str())
            .await
    }

    /// Records the provider's sign that a restore has lost a change of an invoice, and returns the
    /// invoice's new status. Safe to repeat. Fails until the cluster is upgraded.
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
        let reply = self.call_upgraded(Repeat::Freely, request).await;
        Ok(reply.map_err(Failure::of_read)?.value)
    }
}
