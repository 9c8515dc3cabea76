//! Calls the methods that newer ones have superseded. The programs of 0.8 still call them, so our
//! tests and the simulation do too. No program of today may use this feature.

use billing_proto::v1::resolve_charge_request::Charged;
use billing_proto::{Failure, v1};

use crate::client::Client;

crate::unary::unary! {
    InvoiceService {
        MarkInvoicePaid(MarkInvoicePaidRequest) -> MarkInvoicePaidResponse,
        WithdrawInvoice(WithdrawInvoiceRequest) -> WithdrawInvoiceResponse,
    }
}

crate::unary::unary! {
    ChargeService {
        ResolveCharge(ResolveChargeRequest) -> ResolveChargeResponse,
        StrikePayment(StrikePaymentRequest) -> StrikePaymentResponse,
    }
}

crate::unary::unary! {
    DebtService {
        SplitPayment(SplitPaymentRequest) -> SplitPaymentResponse,
    }
}

impl Client {
    /// Gives a part of a payment to another invoice, and returns the status of that invoice. Safe
    /// to repeat.
    pub async fn split_payment(
        &self,
        request: v1::SplitPaymentRequest,
    ) -> Result<v1::InvoiceStatus, Failure> {
        Ok(self.change(request).await?.status())
    }

    /// Records that the customer paid another way, such as by bank transfer: the invoice is PAID
    /// and not charged. `reference` names the payment. Refused while a charge attempt is open. Safe
    /// to repeat with the same reference.
    pub async fn mark_invoice_paid(
        &self,
        invoice_id: &str,
        reference: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let request = v1::MarkInvoicePaidRequest {
            invoice_id: invoice_id.to_owned(),
            reference: reference.to_owned(),
        };
        Ok(self.change(request).await?.status())
    }

    /// As [`Client::cancel_invoice`], also while a charge attempt is open: a worker then cancels
    /// the payment at the provider first. Until it has, the status is IN_DOUBT or CHARGING. The
    /// invoice ends CANCELLED, or PAID if the money moved before. After `Unknown`, read the
    /// invoice.
    pub async fn withdraw_invoice(
        &self,
        invoice_id: &str,
        reason: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let request = v1::WithdrawInvoiceRequest {
            invoice_id: invoice_id.to_owned(),
            reason: reason.to_owned(),
        };
        Ok(self.change(request).await?.status())
    }

    /// Records what an operator found out about an attempt with an unknown outcome. `charged` names
    /// the payment, its amount and its currency (0 and empty: as invoiced); `None`: the customer
    /// was not charged. `evidence` says where the operator saw it. After `Unknown`, read the
    /// invoice.
    pub async fn resolve_charge(
        &self,
        invoice_id: &str,
        idempotency_key: &str,
        charged: Option<Charged>,
        evidence: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        use v1::resolve_charge_request::{NotCharged, Word};
        let request = v1::ResolveChargeRequest {
            invoice_id: invoice_id.to_owned(),
            idempotency_key: idempotency_key.to_owned(),
            word: Some(charged.map_or(Word::NotCharged(NotCharged {}), Word::Charged)),
            evidence: evidence.to_owned(),
        };
        Ok(self.change(request).await?.status())
    }

    /// Removes a recorded payment that was refunded or entered by mistake. The remaining payments
    /// decide the invoice's status. Safe to repeat.
    pub async fn strike_payment(
        &self,
        invoice_id: &str,
        reference: &str,
        evidence: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let request = v1::StrikePaymentRequest {
            invoice_id: invoice_id.to_owned(),
            reference: reference.to_owned(),
            evidence: evidence.to_owned(),
        };
        Ok(self.change(request).await?.status())
    }
}
