//! A charge attempt as an application uses it: begun under a lease, before the payment provider is
//! called, and settled with the provider's response.

use std::time::Duration;

use billing_env::BootTime;
use billing_proto::{Failure, v1};
use billing_types::{AttemptOutcome, Terms};

use crate::{charges::Begun, deadline::Loss, guard::LeaseGuard};

/// The recorded intent to charge an invoice.
///
/// Send its [`idempotency_key`](ChargeAttempt::idempotency_key) with every request to the payment
/// provider that can move money, and check [`may_send`](ChargeAttempt::may_send) right before each.
///
/// Dropping the attempt sends nothing, and the attempt stays open. After the lease has ended, the
/// next holder continues it with the same key.
#[derive(Debug)]
#[must_use = "an attempt that is not settled stays open"]
pub struct ChargeAttempt<'lease> {
    lease: &'lease LeaseGuard,
    record: v1::ChargeAttempt,
    send_until: BootTime,
}

impl LeaseGuard {
    /// Records that the invoice is about to be charged, or continues the attempt that is open.
    ///
    /// `terms` say what the ledger may conclude about the payment provider. The default assumes
    /// little: requests may be sent for an hour, and an unknown outcome goes to an operator. A
    /// later holder must present the same provider, account, mode and fingerprint.
    ///
    /// Fails without a call if the lease is lost. After a failure send nothing to the provider.
    /// After `NotApplied` or `Unknown` call this again: an attempt that was recorded is continued.
    ///
    /// The attempt is for the invoice's whole amount, and is refused if only a part of it is due.
    pub async fn begin_charge(&self, terms: Terms) -> Result<ChargeAttempt<'_>, Failure> {
        let id = self.invoice_id();
        let terms = Some((&terms).into());
        self.begin(self.client().begin_charge(id, self.token(), terms))
            .await
    }

    /// As [`LeaseGuard::begin_charge`], for a charge of `amount_minor`. Refused with
    /// [`WrongTerms`](crate::Rejection::WrongTerms) unless exactly that amount is due.
    /// [`Session::claim_work`](crate::Session::claim_work) and
    /// [`Client::get_balance`](crate::Client::get_balance) return it.
    pub async fn begin_payment(
        &self,
        terms: Terms,
        amount_minor: u64,
    ) -> Result<ChargeAttempt<'_>, Failure> {
        let id = self.invoice_id();
        let terms = Some((&terms).into());
        self.begin(
            self.client()
                .begin_payment(id, self.token(), terms, amount_minor),
        )
        .await
    }

    async fn begin(
        &self,
        call: impl Future<Output = Result<Begun, Failure>>,
    ) -> Result<ChargeAttempt<'_>, Failure> {
        if let Some(loss) = self.loss() {
            return Err(loss.failure("lease"));
        }
        let Begun { attempt, sent_at } = call.await?;
        Ok(ChargeAttempt {
            lease: self,
            send_until: sent_at + Duration::from_millis(attempt.send_within_ms),
            record: attempt,
        })
    }
}

impl ChargeAttempt<'_> {
    /// The key under which the provider recognises a repeated request. The same for every holder
    /// that continues this attempt.
    #[must_use]
    pub fn idempotency_key(&self) -> &str {
        &self.record.idempotency_key
    }

    /// No request may go to the provider after this instant, on
    /// [`Client::env`](crate::Client::env)'s `boottime` clock.
    #[must_use]
    pub fn send_until(&self) -> BootTime {
        self.send_until
    }

    /// Whether a request may go to the provider now: the lease is valid, and the attempt is not too
    /// old. Connect first, then check this, then send.
    #[must_use]
    pub fn may_send(&self) -> bool {
        let clock = &self.lease.client().env().clock;
        self.lease.is_valid() && clock.boottime() < self.send_until
    }

    /// The attempt as the ledger recorded it. `taken_over` says whether another request may have
    /// been sent with its key.
    #[must_use]
    pub fn record(&self) -> &v1::ChargeAttempt {
        &self.record
    }

    /// Records the provider's single-use object, such as a PaymentIntent, before it is confirmed.
    /// Returns the recorded object, which may be one that an earlier holder created: confirm only
    /// that one. Safe to repeat.
    pub async fn attach_object(&self, object: &str) -> Result<String, Failure> {
        let invoice_id = self.lease.invoice_id();
        let token = self.lease.token();
        self.lease
            .client()
            .attach_provider_object(invoice_id, token, object)
            .await
    }

    /// Records the provider's answer, which ends the lease, and returns the invoice's new status. A
    /// payment is also accepted after the lease is lost.
    ///
    /// After `NotApplied` or `Unknown` call this again with the same outcome: it is recorded once.
    pub async fn settle(&self, outcome: AttemptOutcome) -> Result<v1::InvoiceStatus, Failure> {
        let invoice_id = self.lease.invoice_id();
        let token = self.lease.token();
        let status = self
            .lease
            .client()
            .settle_charge(invoice_id, token, self.idempotency_key(), &outcome)
            .await?;
        // The guard still releases the lease when it is dropped: the ledger does not end it for an
        // outcome that was recorded before.
        self.lease.end(Loss::GivenUp);
        Ok(status)
    }
}
