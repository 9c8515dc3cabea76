//! Asks for the permission to charge. Draws the request's id, and marks only its own repeats.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use billing_proto::v1::{ChargeReason, begin_response};
use billing_proto::{Failure, v1};
use billing_types::Rejection;
use billing_types::limits::OWN_TTL_MS;
use prost::Message;
use tokio::runtime::Handle;

use super::types::{OwnCharge, Permission};
use crate::calls::{Repeat, Reply};
use crate::client::Client;
use crate::guard::REISSUES_MAX;
use crate::lanes::Lane;
use crate::open_call::OpenCall;
use crate::request_size::check_size;
use crate::unary::missing;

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
        let mut open = self.open_call(Lane::Begins, self.inner.deadline).await?;
        open.limits.waits_for_room = true;
        let mut request = charge.request.clone();
        request.holder = holder.to_owned();
        if request.provider.is_empty() {
            request.provider.clone_from(&self.inner.provider);
        }
        request.request_id = self.inner.env.random.id().to_vec();
        check_size(request.encoded_len())?;
        let mut unanswered = UnansweredBegin {
            client: self.clone(),
            runtime: Handle::current(),
            request: Some(request.clone()),
            copies: AtomicU32::new(0),
        };
        let copies = &unanswered.copies;
        let reply = self.send_begin(request.clone(), copies, open).await;
        if copies.load(Ordering::Relaxed) > 1 && may_hide_permission(&reply) {
            match self.give_back(&request, self.inner.deadline).await {
                Ok(Some(state)) => {
                    unanswered.request = None;
                    return Ok(Answer::Refused(state));
                }
                Ok(None) => unanswered.request = None,
                Err(_) => {}
            }
        } else if !matches!(reply, Err(Failure::Unknown(_))) {
            unanswered.request = None;
        }
        let reply = reply?;
        match reply.value.answer.ok_or_else(|| missing("answer"))? {
            begin_response::Answer::Refusal(state) => Ok(Answer::Refused(state)),
            begin_response::Answer::Permission(mut granted) => {
                // A node of version 0.8 leaves these empty.
                if granted.invoice_id.is_empty() {
                    granted.invoice_id = request.invoice_id;
                    granted.customer_id = request.customer_id;
                    granted.currency = request.currency;
                }
                // The cluster has measured both times when it applied the copy that was answered.
                let end = |ms| reply.sent_at + self.inner.margin.usable(Duration::from_millis(ms));
                Ok(Answer::Permitted(Permission {
                    clock: self.inner.env.clock.clone(),
                    send_until: end(granted.send_within_ms),
                    lease_until: end(granted.expires_in_ms),
                    usage: Default::default(),
                    granted,
                }))
            }
        }
    }

    /// Sends the request until it is answered or its time is over. Every copy after the first is
    /// marked as a repeat. `copies` counts them.
    async fn send_begin(
        &self,
        request: v1::BeginRequest,
        copies: &AtomicU32,
        open: OpenCall<'_>,
    ) -> Result<Reply<v1::BeginResponse>, Failure> {
        let next_copy = || {
            let mut copy = request.clone();
            copy.repeat = copies.fetch_add(1, Ordering::Relaxed) > 0;
            copy
        };
        let reply = self.call_copies::<v1::BeginRequest, _>(Repeat::Freely, open.limits, next_copy);
        reply.await
    }

    /// Gives back any permission that a copy of this Begin has got, and returns the invoice's new
    /// state. Returns None if it has got none. No later copy gets one.
    async fn give_back(
        &self,
        begin: &v1::BeginRequest,
        limit: Duration,
    ) -> Result<Option<v1::ChargeState>, Failure> {
        let request = v1::GiveBackRequest {
            invoice_id: begin.invoice_id.clone(),
            request_id: begin.request_id.clone(),
        };
        let open = self.open_call(Lane::Reports, limit).await?;
        let reply = self.call(Repeat::Freely, open.limits, request).await?;
        Ok(reply.value.state)
    }

    /// Gives back the permission that an unanswered Begin may have caused. The invoice would
    /// otherwise need a person. Returns false if the cluster has not answered.
    async fn take_begin_back(self, request: v1::BeginRequest) -> bool {
        let limit = Duration::from_millis(OWN_TTL_MS);
        let given_back = self.give_back(&request, limit).await;
        matches!(given_back, Ok(_) | Err(Failure::Rejected(_)))
    }
}

/// Whether an earlier copy of the request may have got a permission, although this one has none. Its
/// lease or its send window can have ended since.
fn may_hide_permission(reply: &Result<Reply<v1::BeginResponse>, Failure>) -> bool {
    match reply {
        Ok(reply) => matches!(
            &reply.value.answer,
            Some(begin_response::Answer::Refusal(state))
                if !matches!(state.reason(), ChargeReason::Paid | ChargeReason::Cancelled)
        ),
        Err(failure) => matches!(failure, Failure::Rejected(_)),
    }
}

/// When dropped with its request, takes that Begin back in the background if it was sent.
struct UnansweredBegin {
    client: Client,
    runtime: Handle,
    request: Option<v1::BeginRequest>,
    /// How often the request was sent.
    copies: AtomicU32,
}

impl Drop for UnansweredBegin {
    fn drop(&mut self) {
        if let Some(request) = self.request.take()
            && *self.copies.get_mut() > 0
        {
            let taking_back = self.client.clone().take_begin_back(request);
            let background = &self.client.inner.background;
            background.spawn(&self.runtime, taking_back);
        }
    }
}
