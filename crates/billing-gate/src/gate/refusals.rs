//! Remembers what the provider has refused lately: its own words for the caller, and whether the
//! refusals concern the whole account. No money depends on this memory.

use std::collections::{BTreeSet, VecDeque};

use billing_core::{AttemptNumber, CustomerId, Detail, InvoiceId};
use http::StatusCode;
use parking_lot::Mutex;

use super::{ChargeJob, Gate};
use crate::provider::{ProviderError, Refusal, ResponseHints, RetryAdvice};

/// Unexplained rejections of this many customers in a row count as an error of the account.
const CUSTOMERS_IN_A_ROW_MAX: usize = 10;
/// Beyond this the oldest error is forgotten.
const ERRORS_KEPT_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct RecentRefusals {
    errors: Mutex<VecDeque<(InvoiceId, ProviderError)>>,
    customers_in_a_row: Mutex<BTreeSet<CustomerId>>,
    logged: Mutex<Option<Detail>>,
}

impl RecentRefusals {
    /// Logs the provider's words about an error, unless they repeat the last ones.
    pub fn log_message(&self, status: StatusCode, hints: &ResponseHints) {
        if let Some(words) = &hints.message
            && self.logged.lock().replace(words.clone()).as_ref() != Some(words)
        {
            let (status, request) = (status.as_u16(), hints.request_id.as_deref());
            tracing::warn!(status, request, "the provider says: {words}");
        }
    }

    /// A charge has reached a bank, so the account works.
    pub fn end_row(&self) {
        self.customers_in_a_row.lock().clear();
    }

    /// Returns whether other customers' charges would be refused too.
    pub fn add<L>(&self, job: &ChargeJob<'_, L>, refusal: &Refusal) -> bool {
        let number = job.attempt.key.number;
        if let Some(error) = refusal.error.clone().filter(|_| job.params.by_application) {
            let (attempt, mut errors) = (number.get(), self.errors.lock());
            errors.push_front((
                job.bill.invoice.clone(),
                ProviderError { attempt, ..*error },
            ));
            errors.truncate(ERRORS_KEPT_MAX);
        }
        let mut customers = self.customers_in_a_row.lock();
        // Retries of bad invoices come one after the other. An application's input may be wrong.
        let may_be_account = number == AttemptNumber::FIRST && !job.params.by_application;
        if refusal.retry == RetryAdvice::Unexplained && may_be_account {
            customers.insert(job.bill.customer.clone());
        }
        let is_row = customers.len() >= CUSTOMERS_IN_A_ROW_MAX;
        if is_row || refusal.by_bank {
            customers.clear();
        }
        is_row || refusal.retry == RetryAdvice::CorrectAccount
    }
}

impl Gate {
    /// The provider's newest refusal of an order or a customer attempt, if this gate has received
    /// it. Its message may quote personal data, so neither store nor log it.
    pub fn last_error(&self, invoice: &InvoiceId) -> Option<ProviderError> {
        let errors = self.refusals.errors.lock();
        let (_, error) = errors.iter().find(|(id, _)| id == invoice)?;
        Some(error.clone())
    }
}
