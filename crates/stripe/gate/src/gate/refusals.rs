//! Remembers the provider's recent refusals. They give an application the provider's own error
//! message, and show whether the whole account is refused. No money depends on this memory.

use std::collections::{BTreeSet, VecDeque};

use billing_types::{AttemptNumber, CustomerId, Detail, InvoiceId};
use http::StatusCode;
use parking_lot::Mutex;

use super::{ChargeJob, Gate};
use crate::provider::{ProviderError, Refusal, ResponseHints, RetryAdvice};

/// Unexplained rejections of this many customers in a row count as an error of the account.
const CUSTOMERS_IN_A_ROW_MAX: usize = 10;
/// The most errors that the gate remembers. Beyond this it forgets the oldest.
const ERRORS_KEPT_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct RecentRefusals {
    errors: Mutex<VecDeque<(InvoiceId, ProviderError)>>,
    customers_in_a_row: Mutex<BTreeSet<CustomerId>>,
    logged: Mutex<Option<Detail>>,
}

impl RecentRefusals {
    /// Logs the provider's error message, unless it equals the last one that was logged.
    pub fn log_message(&self, status: StatusCode, hints: &ResponseHints) {
        if let Some(words) = &hints.message
            && self.logged.lock().replace(words.clone()).as_ref() != Some(words)
        {
            let status = status.as_u16();
            let request = hints.request_id.as_deref();
            tracing::warn!(status, request, "the provider says: {words}");
        }
    }

    /// Forgets the run of rejected customers. Call it when a charge has reached a bank, which shows
    /// that the account works.
    pub fn reset_streak(&self) {
        self.customers_in_a_row.lock().clear();
    }

    /// Notes a refusal, and returns whether the provider would refuse other customers' charges too.
    /// That holds for an error of the account, and once `CUSTOMERS_IN_A_ROW_MAX` customers in a row
    /// were rejected without an explanation. Only first attempts that no application has asked for
    /// count. The count starts again at that limit, and after a bank's decline.
    ///
    /// Keeps the provider's error for `Gate::last_error` only if an application has asked for the
    /// charge.
    pub fn add<L>(&self, job: &ChargeJob<'_, L>, refusal: &Refusal) -> bool {
        let number = job.attempt.key.number;
        if let Some(error) = refusal.error.clone().filter(|_| job.params.by_application) {
            let attempt = number.get();
            let mut errors = self.errors.lock();
            errors.push_front((
                job.bill.invoice.clone(),
                ProviderError { attempt, ..*error },
            ));
            errors.truncate(ERRORS_KEPT_MAX);
        }
        let mut customers = self.customers_in_a_row.lock();
        // Only first attempts count, because the retries of bad invoices come one after the other.
        // An application's charge does not count, because its input may be wrong.
        let may_be_account = number == AttemptNumber::FIRST && !job.params.by_application;
        if refusal.retry == RetryAdvice::Unexplained && may_be_account {
            customers.insert(job.bill.customer.clone());
        }
        let is_streak = customers.len() >= CUSTOMERS_IN_A_ROW_MAX;
        if is_streak || refusal.by_bank {
            customers.clear();
        }
        is_streak || refusal.retry == RetryAdvice::CorrectAccount
    }
}

impl Gate {
    /// Returns the provider's newest refusal of an application's charge request or of a customer
    /// attempt for the invoice, if this gate has received it. Its message may quote personal data,
    /// so neither store nor log it.
    pub fn last_error(&self, invoice: &InvoiceId) -> Option<ProviderError> {
        let errors = self.refusals.errors.lock();
        let (_, error) = errors.iter().find(|(id, _)| id == invoice)?;
        Some(error.clone())
    }
}
