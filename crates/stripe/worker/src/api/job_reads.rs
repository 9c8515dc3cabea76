//! Reads Stripe's objects for a job, in the form that the job would get from Stripe itself.

use std::iter::successors;
use std::time::Duration;

use billing_env::within;
use billing_gate::{ProviderRead, ReadQuery};
use hyper::header::HeaderValue;

use super::call::RunningCall;
use super::error::{ApiError, Reason};

/// The most reads, and the longest time, to find the expansions that Stripe accepts.
const EXPANSION_READS_MAX: usize = 12;
const EXPANSIONS_WITHIN: Duration = Duration::from_secs(4);
/// How long the answer to a read waits until the ledger has the failed debits in it.
const DEBITS_WITHIN: Duration = Duration::from_secs(5);

/// How a job wants Stripe's objects.
#[derive(Clone, Debug, Default)]
pub struct AnswerForm {
    /// The job's version of Stripe's API. `None`: the account's own version.
    pub version: Option<HeaderValue>,
    /// The paths of its `expand` parameters, such as `latest_charge.balance_transaction`.
    pub expand: Vec<String>,
}

impl RunningCall {
    /// Forwards a job's read, and ends the debits that the answer shows as failed.
    pub async fn read_for_job(
        &self,
        query: ReadQuery,
        form: &AnswerForm,
    ) -> Result<ProviderRead, ApiError> {
        let read = self.read_in_form(query, form).await?;
        let ending = Box::pin(self.end_failed_debits(&read.body));
        if let Some(Err(error)) = within(self.clock(), DEBITS_WITHIN, ending).await {
            tracing::info!(%error, "cannot record a failed debit now; the next call does");
        }
        Ok(read)
    }

    /// Reads at the provider in the job's API version. Leaves out the expansions that Stripe
    /// refuses, because they must not hide a payment.
    pub async fn read_in_form(
        &self,
        query: ReadQuery,
        form: &AnswerForm,
    ) -> Result<ProviderRead, ApiError> {
        let query = query.in_version(form.version.clone());
        let whole = self.forward(&query.clone().expanding(&form.expand)).await?;
        if form.expand.is_empty() || !whole.status.is_client_error() {
            return Ok(whole);
        }
        let mut answer = self.forward(&query).await?;
        if answer.status.is_success() {
            let expanding = self.expand_as_far_as_allowed(&query, &form.expand, &mut answer);
            within(self.clock(), EXPANSIONS_WITHIN, expanding).await;
        }
        Ok(answer)
    }

    /// Adds the longest part of each path that Stripe accepts, and keeps the fullest `answer`.
    ///
    /// For example, a restricted key may read charges and no balance transactions. The job has
    /// asked for `latest_charge.balance_transaction`, and gets `latest_charge`.
    async fn expand_as_far_as_allowed(
        &self,
        query: &ReadQuery,
        paths: &[String],
        answer: &mut ProviderRead,
    ) {
        let mut accepted = Vec::new();
        let mut reads = 0;
        for path in paths {
            for part in successors(Some(path.as_str()), without_last_level) {
                if reads == EXPANSION_READS_MAX {
                    return;
                }
                reads += 1;
                let wider = query.clone().expanding(&accepted).expanding(&[part]);
                if let Ok(read) = self.forward(&wider).await
                    && read.status.is_success()
                {
                    *answer = read;
                    accepted.push(part);
                    break;
                }
            }
        }
    }

    /// Sends the read to the provider as it is.
    pub async fn forward(&self, query: &ReadQuery) -> Result<ProviderRead, ApiError> {
        let read = self.gate().read(query).await;
        read.map_err(|why| ApiError::new(Reason::Unavailable, why))
    }
}

fn without_last_level<'a>(path: &&'a str) -> Option<&'a str> {
    path.rsplit_once('.').map(|(shorter, _)| shorter)
}
