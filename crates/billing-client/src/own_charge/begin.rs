//! Asks for the permission to charge. Draws the request's id, and marks only its own repeats.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use billing_core::limits::OWN_TTL_MS;
use billing_core::{FencingToken, Rejection};
use billing_proto::v1::begin_response;
use billing_proto::{Failure, v1};
use tokio::runtime::Handle;

use super::attempt::report;
use super::types::{ChargeOutcome, OwnCharge, Permission};
use crate::balances::{if_known, needs_upgrade};
use crate::calls::{Repeat, Reply, TimeLimits};
use crate::client::Client;
use crate::guard::REISSUES_MAX;
use crate::unary::{self, Unary, missing};

/// The cluster's answer to a Begin.
pub(super) enum Answer {
    Permitted(Permission),
    Refused(v1::ChargeState),
}

impl Client {
    /// Calls Begin. Asks again under a new id if the request's lease has ended before its response
    /// arrived, and the invoice is free again.
    pub(super) async fn begin_own_charge(
        &self,
        charge: &OwnCharge,
        holder: &str,
    ) -> Result<Answer, Failure> {
        let mut reissues = 0;
        loop {
            match self.begin_once(charge, holder).await {
                Err(Failure::Rejected(Rejection::LeaseEnded { .. }))
                    if charge.request.token == 0 && reissues < REISSUES_MAX =>
                {
                    reissues += 1;
                }
                answer => return answer,
            }
        }
    }

    async fn begin_once(&self, charge: &OwnCharge, holder: &str) -> Result<Answer, Failure> {
        let mut request = charge.request.clone();
        request.holder = holder.to_owned();
        request.request_id = self.inner.env.random.id().to_vec();
        let mut unanswered = UnansweredBegin {
            client: self.clone(),
            runtime: Handle::current(),
            request: Some(request.clone()),
        };
        let reply = self.send_begin(request, self.inner.deadline).await;
        if !matches!(reply, Err(Failure::Unknown(_))) {
            unanswered.request = None;
        }
        let reply = reply?;
        match reply.value.answer.ok_or_else(|| missing("answer"))? {
            begin_response::Answer::Refusal(state) => Ok(Answer::Refused(state)),
            begin_response::Answer::Permission(granted) => {
                // The cluster has measured both times when it applied the copy that was answered.
                let end = |ms| reply.sent_at + self.inner.margin.usable(Duration::from_millis(ms));
                Ok(Answer::Permitted(Permission {
                    clock: self.inner.env.clock.clone(),
                    send_until: end(granted.send_within_ms),
                    lease_until: end(granted.expires_in_ms),
                    granted,
                }))
            }
            _ => Err(missing("answer that this client knows")),
        }
    }

    /// Sends the request until it is answered or `limit` is over. Every copy after the first is
    /// marked as a repeat.
    async fn send_begin(
        &self,
        request: v1::BeginRequest,
        limit: Duration,
    ) -> Result<Reply<v1::BeginResponse>, Failure> {
        let was_sent = AtomicBool::new(request.repeat);
        let send = |channel, mut copy: v1::BeginRequest| {
            copy.repeat = was_sent.swap(true, Ordering::Relaxed);
            unary::call(channel, &copy)
        };
        let limits = TimeLimits {
            call: limit,
            ..self.time_limits()
        };
        let method = v1::BeginRequest::METHOD;
        let reply = self.call_with(method, Repeat::Freely, limits, request, send);
        if_known(reply.await)?.ok_or_else(|| needs_upgrade(method))
    }

    /// Gets the permission that an unanswered Begin may have caused, and reports it as not sent.
    /// The invoice would otherwise need a person. Returns false if the cluster has not answered.
    async fn take_begin_back(self, mut request: v1::BeginRequest) -> bool {
        request.repeat = true;
        let limit = Duration::from_millis(OWN_TTL_MS);
        let answer = match self.send_begin(request, limit).await {
            Ok(reply) => reply.value.answer,
            Err(failure) => return matches!(failure, Failure::Rejected(_)),
        };
        let Some(begin_response::Answer::Permission(granted)) = answer else {
            return true;
        };
        let outcome = ChargeOutcome::too_late().to_wire();
        let request = report(&granted.key, FencingToken(granted.token), outcome);
        self.finish_own_charge(request, limit).await.is_ok()
    }
}

/// When dropped with its request, takes that Begin back in the background.
struct UnansweredBegin {
    client: Client,
    runtime: Handle,
    request: Option<v1::BeginRequest>,
}

impl Drop for UnansweredBegin {
    fn drop(&mut self) {
        if let Some(request) = self.request.take() {
            let taking_back = self.client.clone().take_begin_back(request);
            let background = &self.client.inner.background;
            background.spawn(&self.runtime, taking_back);
        }
    }
}
