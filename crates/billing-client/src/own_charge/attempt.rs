//! Keeps the lease of a permitted attempt, and reports its outcome even if the caller is gone.
//!
//! A lost lease does not stop the caller's function: its request may be on its way, and its outcome
//! still counts.

use std::sync::Arc;
use std::time::Duration;

use billing_proto::v1::finish_request::{NoAnswer, Outcome, Unknown};
use billing_proto::{Failure, v1};
use billing_types::FencingToken;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use super::types::{ChargeError, ChargeOutcome, ChargeResult, OwnCharge, Permission, Usage};
use crate::calls::Repeat;
use crate::client::Client;
use crate::lanes::Lane;
use crate::unary::missing;

const RENEWALS_PER_TTL: u32 = 3;
/// The shortest pause between two renewals, also after a failed one.
const RENEWAL_PAUSE_MIN: Duration = Duration::from_millis(100);

/// An attempt for which this process has a permission.
pub(super) struct OwnAttempt {
    client: Client,
    runtime: Handle,
    renewals: AbortHandle,
    report_for: Duration,
    key: String,
    token: FencingToken,
    sends_reference: bool,
    usage: Arc<Usage>,
    /// The report that `drop` sends in the background. None: nothing is left to report.
    unreported: Option<v1::FinishRequest>,
}

impl OwnAttempt {
    /// Starts to renew the lease, in a task of its own because the caller's function may block.
    pub fn start(client: &Client, charge: &OwnCharge, permission: &Permission) -> Self {
        let runtime = Handle::current();
        let renewing = client.clone().keep_renewing(
            charge.request.invoice_id.clone(),
            permission.token(),
            Duration::from_millis(permission.granted.expires_in_ms),
        );
        let interrupted = "the application's function has panicked, or was cancelled";
        let unknown = ChargeOutcome::Unknown(interrupted.to_owned()).to_wire();
        let key = &permission.granted.key;
        Self {
            client: client.clone(),
            renewals: runtime.spawn(renewing).abort_handle(),
            runtime,
            report_for: charge.report_for,
            key: key.clone(),
            token: permission.token(),
            sends_reference: charge.request.sends_reference,
            usage: Arc::clone(&permission.usage),
            unreported: Some(report(key, permission.token(), unknown)),
        }
    }

    /// Reports the outcome of a function that has returned. If this future is dropped, the report
    /// goes on in the background.
    pub async fn finish(mut self, outcome: ChargeOutcome) -> Result<ChargeResult, ChargeError> {
        let has_sent_other_name = self.usage.has_read_only_other_name(self.sends_reference);
        if has_sent_other_name {
            tracing::warn!(
                key = self.key,
                "send the reference with sends_reference, and the key without it: no look-up can \
                 find this attempt"
            );
        }
        let stated = match outcome.to_wire() {
            // A look-up would search for a name that was not sent, so its "no payment" needs a
            // person.
            Outcome::NoAnswer(NoAnswer { detail }) if has_sent_other_name => {
                Outcome::Unknown(Unknown { detail })
            }
            stated => stated,
        };
        let request = v1::FinishRequest {
            function_ended: !has_sent_other_name && !matches!(stated, Outcome::Unknown(_)),
            ..report(&self.key, self.token, stated)
        };
        self.unreported = Some(request.clone());
        let reported = self
            .client
            .finish_own_charge(request, self.report_for)
            .await;
        self.unreported = None;
        let outcome = outcome.shown();
        match reported {
            Ok(state) => Ok(ChargeResult {
                outcome: Some(outcome),
                state,
            }),
            Err(failure) => Err(ChargeError::NotReported {
                key: self.key.clone(),
                outcome: Box::new(outcome),
                failure,
            }),
        }
    }
}

impl Drop for OwnAttempt {
    fn drop(&mut self) {
        self.renewals.abort();
        if let Some(request) = self.unreported.take() {
            let client = self.client.clone();
            let limit = self.report_for;
            let reporting = async move { client.finish_own_charge(request, limit).await.is_ok() };
            self.client.inner.background.spawn(&self.runtime, reporting);
        }
    }
}

/// Builds the request for Finish.
pub(super) fn report(key: &str, token: FencingToken, outcome: Outcome) -> v1::FinishRequest {
    v1::FinishRequest {
        key: key.to_owned(),
        token: token.0,
        outcome: Some(outcome),
        ..Default::default()
    }
}

impl Client {
    /// Calls Finish until it is answered or `limit` is over.
    pub(super) async fn finish_own_charge(
        &self,
        request: v1::FinishRequest,
        limit: Duration,
    ) -> Result<v1::ChargeState, Failure> {
        let open = self.open_call(Lane::Reports, limit).await?;
        let reply = self.call_pipelined(Repeat::Freely, open.limits, request);
        reply.await?.value.state.ok_or_else(|| missing("state"))
    }

    /// Renews the lease with the TTL that it has, until the cluster refuses. `left` is its time
    /// left.
    async fn keep_renewing(self, invoice_id: String, token: FencingToken, mut left: Duration) {
        loop {
            let pause = (left / RENEWALS_PER_TTL).max(RENEWAL_PAUSE_MIN);
            self.inner.env.clock.sleep(pause).await;
            // A renewal is urgent, so it keeps the plain limits and needs no budget of copies.
            let renewing = async {
                let _open = self.open_call(Lane::Renewals, self.inner.deadline).await?;
                self.renew(&invoice_id, token, Duration::ZERO).await
            };
            left = match renewing.await {
                Ok(renewed) => Duration::from_millis(renewed.value.expires_in_ms),
                Err(Failure::Rejected(_)) => return,
                Err(Failure::NotApplied(_) | Failure::Unknown(_)) => Duration::ZERO,
            };
        }
    }
}
