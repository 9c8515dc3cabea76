//! Reports what has become of an own payment after its request, as a webhook or an export tells it.

use std::time::{Duration, SystemTime};

use billing_proto::v1::report_payment_request::{
    Day, Failed, MoneyBack, Pending, Reversed, Status, Succeeded,
};
use billing_proto::{Failure, v1};

use super::status::PaymentStatus;
use super::types::{PaymentFailure, wait_ms};
use crate::calls::Repeat;
use crate::client::Client;
use crate::lanes::Lane;
use crate::unary::{Unary, missing};

crate::unary::unary! {
    OwnPaymentService {
        ReportPayment(ReportPaymentRequest) -> ChargeStateResponse,
        AnswerLookUp(AnswerLookUpRequest) -> ChargeStateResponse,
        GiveBack(GiveBackRequest) -> GiveBackResponse,
        ResolveByExport(ResolveByExportRequest) -> ChargeStateResponse,
    }
}

/// News about one payment of an invoice, for [`Client::report_payment`].
#[derive(Clone, Debug)]
#[must_use]
pub struct PaymentNews(pub(super) v1::ReportPaymentRequest);

impl PaymentNews {
    fn new(invoice_id: &str, payment_id: &str, status: Status) -> Self {
        let request = v1::ReportPaymentRequest {
            invoice_id: invoice_id.to_owned(),
            payment_id: payment_id.to_owned(),
            status: Some(status),
            ..Default::default()
        };
        Self(request)
    }

    /// The payment has this status now.
    pub fn of(invoice_id: &str, status: PaymentStatus) -> Self {
        match status {
            PaymentStatus::Charged {
                payment_id,
                amount_minor,
            } => Self::succeeded(invoice_id, &payment_id, amount_minor),
            PaymentStatus::Pending {
                payment_id,
                expected_in,
            } => Self::pending(invoice_id, &payment_id, expected_in),
            PaymentStatus::Failed {
                payment_id,
                failure,
            } => Self::failed(invoice_id, &payment_id, failure),
        }
    }

    /// The provider has the money. Without `amount_minor`, it is the amount of the permission.
    pub fn succeeded(invoice_id: &str, payment_id: &str, amount_minor: Option<i64>) -> Self {
        let succeeded = Succeeded {
            amount_minor,
            ..Default::default()
        };
        Self::new(invoice_id, payment_id, Status::Succeeded(succeeded))
    }

    /// The provider has accepted the payment or presents it again, and has not decided yet.
    pub fn pending(invoice_id: &str, payment_id: &str, expected_in: Option<Duration>) -> Self {
        let pending = Pending {
            expected_in_ms: wait_ms(expected_in),
            ..Default::default()
        };
        Self::new(invoice_id, payment_id, Status::Pending(pending))
    }

    /// The payment has failed for good. While the provider may retry it, it is pending.
    pub fn failed(invoice_id: &str, payment_id: &str, failure: PaymentFailure) -> Self {
        let failed = Failed {
            code: failure.code,
            retry_in_ms: wait_ms(failure.retry_in),
            never: failure.never,
        };
        Self::new(invoice_id, payment_id, Status::Failed(failed))
    }

    /// The bank has taken money back. The invoice is unpaid and needs a person. If `return_id`
    /// is the payment's id, that person must record the return.
    pub fn returned(
        invoice_id: &str,
        payment_id: &str,
        return_id: &str,
        amount_minor: i64,
    ) -> Self {
        let back = money_back(return_id, amount_minor);
        Self::new(invoice_id, payment_id, Status::Returned(back))
    }

    /// You have given money back. It returns an overpayment, is goodwill, or needs a person.
    pub fn refunded(
        invoice_id: &str,
        payment_id: &str,
        refund_id: &str,
        amount_minor: i64,
    ) -> Self {
        let back = money_back(refund_id, amount_minor);
        Self::new(invoice_id, payment_id, Status::Refunded(back))
    }

    /// A return or a refund is undone: the dispute is won, or the refund has failed. `reversed_id`
    /// is the id of that return or refund. Give both a date with [`PaymentNews::at`], or a person
    /// must say which is newer.
    pub fn reversed(invoice_id: &str, payment_id: &str, reversed_id: &str) -> Self {
        let reversed = Reversed {
            id: reversed_id.to_owned(),
        };
        Self::new(invoice_id, payment_id, Status::Reversed(reversed))
    }

    /// Names the reference or the key that the provider shows with the payment. With it, news also
    /// settles an attempt whose outcome is unknown.
    pub fn reference(mut self, reference: &str) -> Self {
        self.0.reference = reference.to_owned();
        self
    }

    /// States the ISO 4217 code of a successful or pending payment, as the provider shows it.
    pub fn currency(mut self, code: &str) -> Self {
        if let Some(
            Status::Succeeded(Succeeded { currency, .. })
            | Status::Pending(Pending { currency, .. }),
        ) = &mut self.0.status
        {
            code.clone_into(currency);
        }
        self
    }

    /// Says what a refund was for, so that the cluster need not ask a person.
    pub fn purpose(mut self, purpose: v1::RefundPurpose) -> Self {
        self.0.set_purpose(purpose);
        self
    }

    /// Says when the payment got this status, by the provider's clock. It tells late news from a
    /// debit that is presented again. Without it, the cluster may have to ask a person.
    pub fn at(mut self, at: SystemTime) -> Self {
        self.0.at_unix_ms = unix_ms(at);
        self
    }

    /// States that the provider shows only a day, from its `first` to its `last` millisecond. Other
    /// news of that day may then be earlier or later. [`PaymentNews::at`] must lie in that day.
    pub fn day(mut self, first: SystemTime, last: SystemTime) -> Self {
        let day = Day {
            first_unix_ms: unix_ms(first),
            last_unix_ms: unix_ms(last),
        };
        self.0.day = Some(day);
        self
    }

    /// States that a person has just seen this status at the provider, so that it is newer than
    /// all other news, unless it has a date. Needs the role `operator` or `clerk`.
    pub fn checked(mut self) -> Self {
        self.0.checked = true;
        self
    }

    /// Says where that person has looked. The audit log keeps it.
    pub fn evidence(mut self, evidence: &str) -> Self {
        self.0.evidence = evidence.to_owned();
        self
    }
}

/// For a request with fields that no method here sets.
impl From<v1::ReportPaymentRequest> for PaymentNews {
    fn from(request: v1::ReportPaymentRequest) -> Self {
        Self(request)
    }
}

impl From<PaymentNews> for v1::ReportPaymentRequest {
    fn from(news: PaymentNews) -> Self {
        news.0
    }
}

pub(super) fn unix_ms(at: SystemTime) -> i64 {
    let at = prost_types::Timestamp::from(at);
    let ms = i64::from(at.nanos / 1_000_000);
    at.seconds.saturating_mul(1_000).saturating_add(ms)
}

fn money_back(id: &str, amount_minor: i64) -> MoneyBack {
    MoneyBack {
        id: id.to_owned(),
        amount_minor,
    }
}

impl Client {
    /// Records news about a payment, and returns the invoice's new state. Any process may send it,
    /// twice, late and in any order, also before the invoice's first charge. After a failure, let
    /// the provider repeat its webhook.
    pub async fn report_payment(&self, news: PaymentNews) -> Result<v1::ChargeState, Failure> {
        self.state_after(news.0).await
    }

    /// Ends an attempt that a complete export of the provider's payments lacks, and returns the
    /// invoice's new state. Needs the role `operator`. Safe to repeat.
    pub async fn resolve_by_export(
        &self,
        request: v1::ResolveByExportRequest,
    ) -> Result<v1::ChargeState, Failure> {
        self.state_after(request).await
    }

    /// Sends a request that is safe to repeat, and returns the state in its response.
    pub(super) async fn state_after<R>(&self, request: R) -> Result<v1::ChargeState, Failure>
    where
        R: Unary<Response = v1::ChargeStateResponse> + Clone,
    {
        let open = self.open_call(Lane::Reports, self.inner.deadline).await?;
        let reply = self.call(Repeat::Freely, open.limits, request).await?;
        reply.value.state.ok_or_else(|| missing("state"))
    }
}
