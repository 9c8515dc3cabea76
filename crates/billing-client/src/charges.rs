//! Charge attempts as single calls, and what an operator records about charges. Applications use
//! [`crate::LeaseGuard::begin_charge`], which builds on them.

use billing_env::BootTime;
use billing_proto::{Failure, v1};
use billing_types::{AttemptOutcome, FencingToken};

use crate::{calls::Repeat, client::Client, unary::missing};

crate::unary::unary! {
    ChargeService {
        BeginCharge(BeginChargeRequest) -> BeginChargeResponse,
        AttachProviderObject(AttachProviderObjectRequest) -> AttachProviderObjectResponse,
        SettleCharge(SettleChargeRequest) -> SettleChargeResponse,
        ForgetProviderObject(ForgetProviderObjectRequest) -> ForgetProviderObjectResponse,
    }
}

/// A charge attempt, and the instant from which its time limit for sending counts.
#[derive(Clone, Debug)]
pub struct Begun {
    /// The attempt as the ledger recorded it.
    pub attempt: v1::ChargeAttempt,
    /// The instant before BeginCharge was sent. No request may go to the provider later than
    /// `attempt.send_within_ms` after it.
    pub sent_at: BootTime,
}

impl Client {
    /// Opens the next charge attempt of an invoice, or continues the open one. Without `terms`, the
    /// ledger uses the default [`Terms`](crate::Terms).
    ///
    /// After `Unknown` the attempt may be open. A further call then returns it as *taken over*: a
    /// decline no longer proves by itself that no other request with its key succeeded.
    pub async fn begin_charge(
        &self,
        invoice_id: &str,
        token: FencingToken,
        terms: Option<v1::ChargeTerms>,
    ) -> Result<Begun, Failure> {
        let request = v1::BeginChargeRequest {
            invoice_id: invoice_id.to_owned(),
            token: token.0,
            terms,
        };
        // Never repeated here: the repeat of an applied request would take over its own attempt.
        let reply = self
            .call_pipelined(Repeat::Never, self.time_limits(), request)
            .await?;
        let attempt = reply.value.attempt.ok_or_else(|| missing("attempt"))?;
        Ok(Begun {
            attempt,
            sent_at: reply.sent_at,
        })
    }

    /// Records the provider's single-use object, such as a PaymentIntent, before it is confirmed.
    /// Returns the recorded object, which may be one that another worker recorded first: confirm
    /// only that one. Safe to repeat.
    pub async fn attach_provider_object(
        &self,
        invoice_id: &str,
        token: FencingToken,
        object: &str,
    ) -> Result<String, Failure> {
        let request = v1::AttachProviderObjectRequest {
            invoice_id: invoice_id.to_owned(),
            token: token.0,
            object: object.to_owned(),
        };
        let reply = self
            .call_pipelined(Repeat::DoubtingRefusals, self.time_limits(), request)
            .await?;
        Ok(reply.value.object)
    }

    /// Records the outcome of a charge attempt and ends the lease. Safe to repeat with the same
    /// outcome. After `Unknown` it may have been recorded: repeat it, or read the invoice.
    pub async fn settle_charge(
        &self,
        invoice_id: &str,
        token: FencingToken,
        idempotency_key: &str,
        outcome: &AttemptOutcome,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let request = v1::SettleChargeRequest {
            invoice_id: invoice_id.to_owned(),
            token: token.0,
            idempotency_key: idempotency_key.to_owned(),
            outcome: Some(outcome.into()),
        };
        let reply = self
            .call_pipelined(Repeat::DoubtingRefusals, self.time_limits(), request)
            .await?;
        Ok(reply.value.status())
    }

    /// Removes the recorded single-use object, because the provider no longer knows it. The next
    /// attempt creates a new one. Refused while a request that was sent may still succeed. Safe to
    /// repeat.
    pub async fn forget_provider_object(
        &self,
        invoice_id: &str,
        object: &str,
        evidence: &str,
    ) -> Result<v1::InvoiceStatus, Failure> {
        let request = v1::ForgetProviderObjectRequest {
            invoice_id: invoice_id.to_owned(),
            object: object.to_owned(),
            evidence: evidence.to_owned(),
        };
        Ok(self.change(request).await?.status())
    }
}
